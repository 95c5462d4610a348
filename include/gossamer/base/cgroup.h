/* cgroup.h - finds a cgroup in the v2 hierarchy. Needs no privilege; any thread. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include <gossamer/base/addr.h>
#include <gossamer/base/check.h>
#include <gossamer/base/err.h>

/* Which of the named cgroups has the process, directly or further down?
 * names     each is a path such as "/system.slice/web.service", or the name of a unit of the system
 *           such as "web.service". Units of users do not match, because users choose their names.
 * returns   GS_E_OK with the index of the innermost one; GS_E_NOT_FOUND: none
 *           GS_E_DENIED: unknown, because its user controls one of them, and could hide it there
 *           GS_E_IO: unknown for now, for example without a free descriptor */
gs_err gs_cgroup_match(struct gs_owner process, const char *const *names, size_t count,
                       size_t *index) GS_MUST_CHECK;
/* The name of the system's service whose cgroup has this id: "web.service". False: it is none. */
#define GS_UNIT_TEXT 256
bool gs_cgroup_service(uint64_t id, char out[static GS_UNIT_TEXT]);
/* GS_E_UNSUPPORTED: this machine cannot tell cgroups apart. */
gs_err gs_cgroup_available(struct gs_why *why) GS_MUST_CHECK;
