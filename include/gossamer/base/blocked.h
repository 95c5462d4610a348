/* blocked.h - addresses that this process does not reach, so that tests and the demo can partition
 * a mesh without root: `gossamer debug block`. Checked where TCP connections are opened and
 * datagrams are sent. Any thread. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/limits.h>

/* Replaces the list. Open TCP connections to these addresses are shut down.
 * count: at most BLOCKED_MAX */
void gs_blocked_set(const struct gs_addr *addresses, size_t count);

bool gs_blocked(const struct gs_addr *to);
