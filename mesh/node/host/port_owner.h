/* port_owner.h - explains why a port is in use. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/buf.h>

/* Append to "cannot listen on 127.0.0.1:4140: Address already in use" which process has the port,
 * if this can be found out, and which configuration key to change. */
void port_owner_explain(const struct gs_addr *addr, const char *key, struct gs_why *why);
