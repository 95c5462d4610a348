/* cgroup.h - finds a cgroup in the v2 hierarchy. Needs no privilege; any thread. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>

/* Which of the named cgroups is the one with this id (struct gs_owner), or contains it?
 * names     each is a path such as "/system.slice/web.service", or the name of a unit of the system
 *           such as "web.service". Units of users do not match, because users choose their names.
 * returns   GS_E_OK with the index of the innermost one; GS_E_NOT_FOUND: none; GS_E_IO: the search
 *           was not complete, so the result is unknown */
gs_err gs_cgroup_match(uint64_t id, const char *const *names, size_t count, size_t *index)
    GS_MUST_CHECK;
/* GS_E_UNSUPPORTED: this machine cannot tell cgroups apart. */
gs_err gs_cgroup_available(struct gs_why *why) GS_MUST_CHECK;
