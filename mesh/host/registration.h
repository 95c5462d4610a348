/* registration.h - the files of `gossamer register`, one per instance, in state_dir/registered.
 * Each is a JSON document for config_load_services(). The node writes them, or the command if the
 * node is stopped. Any thread. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/arena.h>
#include <gossamer/base/err.h>

#define REGISTRATION_DIR "registered"
/* Appended to the path of the admin socket: a file with the node's `state_dir` and `namespace`. It
 * lets the command find a node that is stopped. */
#define REGISTRATION_NOTE ".node"

/* The name of the file. With port 0, the text that the names for all ports begin with.
 * address   family 0: the service only calls others */
const char *registration_name(struct gs_arena *a, const char *ns, const char *service,
                              const struct gs_addr *address, uint16_t port);
static inline bool
registration_matches(const char *file, const char *name)
{
    return strncmp(file, name, strlen(name)) == 0;
}

/* The document with listener_uid and listener_cgroup, in the arena. GS_UID_NONE and NULL leave
 * out the key. */
struct gs_slice registration_reserve(struct gs_arena *a, struct gs_slice text, uint32_t uid,
                                     const char *cgroup);

/* These block, and return GS_E_OK when the change is on disk, or GS_E_IO. */
gs_err registration_write(const char *dir, const char *name, struct gs_slice text,
                          struct gs_why *why) GS_MUST_CHECK;
/* The same, but the port stays reserved unless the text names an owner. Otherwise repeating the
 * command would give the service to a stranger who has taken the port. */
gs_err registration_save(const char *dir, const char *name, struct gs_slice text,
                         struct gs_why *why) GS_MUST_CHECK;
/* Deletes all files that match the name. */
gs_err registration_delete(const char *dir, const char *name, struct gs_why *why) GS_MUST_CHECK;
