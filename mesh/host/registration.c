/* registration.c - see registration.h. */
#include "mesh/host/registration.h"

#include <stdio.h>

#include <gossamer/base/file.h>
#include <gossamer/snapshot.h>

#define SERVICE_BYTES_MAX 100 /* a file name has at most 255 */
#define PATH_BYTES_MAX 4096

/* No part can contain "_". */
const char *
registration_name(struct gs_arena *a, const char *ns, const char *service,
                  const struct gs_addr *address, uint16_t port)
{
    char text[GS_ADDR_TEXT];

    if (strlen(service) > SERVICE_BYTES_MAX)
        service = gs_arena_printf(a, "%.80s+%016llx", service,
                                  (unsigned long long)names_hash(gs_slice_str(service)));
    return gs_arena_printf(a, "%s_%s_%s_%s", ns, service,
                           address->family != 0 ? gs_addr_text(address, text) : "caller",
                           port != 0 ? gs_arena_printf(a, "%u.json", port) : "");
}

gs_err
registration_write(const char *dir, const char *name, struct gs_slice text, struct gs_why *why)
{
    char path[PATH_BYTES_MAX];
    gs_err e = gs_dir_make(dir, 0700, why);

    (void)snprintf(path, sizeof(path), "%s/%s", dir, name);
    return e == GS_E_OK ? gs_file_write(path, text, why) : e;
}

struct search {
    const char *name;
    char found[256];
};

static void
on_name(void *arg, const char *file)
{
    struct search *s = arg;

    if (registration_matches(file, s->name))
        (void)snprintf(s->found, sizeof(s->found), "%s", file);
}

gs_err
registration_delete(const char *dir, const char *name, struct gs_why *why)
{
    char path[PATH_BYTES_MAX];
    gs_err e = GS_E_OK;

    for (unsigned ports = 0; e == GS_E_OK && ports <= UINT16_MAX; ports++) {
        struct search s = { name, "" };

        gs_dir_list(dir, on_name, &s);
        if (!s.found[0])
            break;
        (void)snprintf(path, sizeof(path), "%s/%s", dir, s.found);
        e = gs_file_delete(path, why);
    }
    return e;
}
