/* direct.h - finds the hosts that are connected straight to an instance on this machine. MongoDB's
 * drivers do that, for example, once a server has told them its address. No proxy sees such a
 * connection, but the guard would refuse the next one. */
#pragma once

#include <gossamer/seen.h>

/* For capture_feature.each_direct. It asks the kernel, and needs no privilege. */
bool direct_each(const void *capture, seen_call_cb each, void *arg);
