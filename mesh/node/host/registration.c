/* registration.c - names, writes and deletes the files of `gossamer register`. */
#include "mesh/node/host/registration.h"

#include <stdio.h>

#include <gossamer/base/file.h>
#include <gossamer/base/json_out.h>
#include <gossamer/snapshot.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/config/json.h"

/* The longest service name that goes into a file name unchanged. A longer one is shortened, because
 * a file name has at most 255 bytes. */
#define SERVICE_BYTES_MAX 100
#define PATH_BYTES_MAX 4096

/* The parts are joined with "_", which none of them can contain. */
const char *
registration_name(struct gs_arena *a, const char *ns, const char *service,
                  const struct gs_addr *address, uint16_t port)
{
    if (strlen(service) > SERVICE_BYTES_MAX)
        service = gs_arena_printf(a, "%.80s+%016llx", service,
                                  (unsigned long long)names_hash(gs_slice_str(service)));
    return gs_arena_printf(a, "%s_%s_%s_%s", ns, service,
                           address->family != 0 ? GS_ADDR_TEXT_OF(address) : "caller",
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

/* Returns NULL if the text is not a JSON object. */
static const struct tree *
parse(struct gs_slice text, struct gs_arena *a)
{
    const struct tree *root = tree_from_json(text, a);

    return root && root->kind == TREE_MAP ? root : NULL;
}

struct gs_slice
registration_reserve(struct gs_arena *a, struct gs_slice text, uint32_t uid, const char *cgroup)
{
    const struct tree *root = parse(text, a);
    GS_BUF_LOCAL(out, 2 * TREE_TEXT_MAX);

    if (!root)
        return text;
    struct json_out j = { &out };
    json_obj(&j);
    for (const struct tree_pair *p = root->pairs; p < root->pairs + root->count; p++) {
        if (gs_slice_starts(p->key, GS_SLICE("listener_")))
            continue;
        json_key(&j, p->key.ptr);
        json_tree(&j, p->value);
    }
    if (uid != GS_UID_NONE)
        json_ku64(&j, "listener_uid", uid);
    json_kstr_optional(&j, "listener_cgroup", cgroup);
    json_obj_end(&j);
    return gs_arena_copy(a, gs_buf_slice(&out));
}

static bool
names_owner(const struct tree *t)
{
    return !t || tree_find(t, "listener_uid") || tree_find(t, "listener_cgroup") ||
           tree_at(t, "identity.uid") || tree_at(t, "identity.cgroup");
}

gs_err
registration_save(const char *dir, const char *name, struct gs_slice text, struct gs_why *why)
{
    const struct tree *former, *uid, *cgroup;
    uint64_t number = GS_UID_NONE;
    GS_ARENA_LOCAL(a, 4096);
    GS_BUF_LOCAL(old, TREE_TEXT_MAX);
    gs_err e = gs_file_read(gs_arena_printf(&a, "%s/%s", dir, name), GS_FILE_REGULAR, &old, NULL);

    former = e == GS_E_OK && old.len > 0 ? parse(gs_buf_slice(&old), &a) : NULL;
    if (former && !names_owner(parse(text, &a))) {
        uid = tree_find(former, "listener_uid");
        cgroup = tree_find(former, "listener_cgroup");
        if (uid && !gs_slice_to_u64(uid->text, &number))
            number = GS_UID_NONE;
        text = registration_reserve(&a, text, (uint32_t)number, cgroup ? cgroup->text.ptr : NULL);
    }
    return registration_write(dir, name, text, why);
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
