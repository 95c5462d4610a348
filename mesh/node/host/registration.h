/* registration.h - manages the files of `gossamer register`, one per instance, in
 * state_dir/registered. Each is a JSON document for config_load_services(). The node writes them,
 * or the command does if the node is stopped. Any thread may call these functions. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/arena.h>
#include <gossamer/base/err.h>

#define REGISTRATION_DIR "registered"
/* Appending this suffix to the path of the admin socket gives the path of a file that holds the
 * node's `state_dir` and `namespace`. `gossamer register` reads that file if the node is
 * stopped. */
#define REGISTRATION_NOTE ".node"

/* Returns the file's name, NS_SERVICE_ADDRESS_PORT.json. With port 0, it returns the prefix that
 * the names for all ports share. An address of family 0 means that the service only calls
 * others. */
const char *registration_name(struct gs_arena *a, const char *ns, const char *service,
                              const struct gs_addr *address, uint16_t port);
static inline bool
registration_matches(const char *file, const char *name)
{
    return strncmp(file, name, strlen(name)) == 0;
}

/* Returns a copy of the document, in the arena, that reserves the instance's port for this user and
 * cgroup (listener_uid and listener_cgroup). GS_UID_NONE or NULL leaves out that key. */
struct gs_slice registration_reserve(struct gs_arena *a, struct gs_slice text, uint32_t uid,
                                     const char *cgroup);

/* These block, and return GS_E_OK when the change is on disk, or GS_E_IO. */
gs_err registration_write(const char *dir, const char *name, struct gs_slice text,
                          struct gs_why *why) GS_MUST_CHECK;
/* Like registration_write(), but it preserves the owner of the port. If `text` names no user or
 * cgroup that must own the instance's port, those of the existing file (listener_uid and
 * listener_cgroup) are kept. Otherwise, running `gossamer register` again would give the service to
 * another user's process that has taken the port meanwhile. */
gs_err registration_save(const char *dir, const char *name, struct gs_slice text,
                         struct gs_why *why) GS_MUST_CHECK;
/* Deletes all files that match the name. */
gs_err registration_delete(const char *dir, const char *name, struct gs_why *why) GS_MUST_CHECK;
