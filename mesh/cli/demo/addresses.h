/* addresses.h - finds free addresses for the nodes of the demo. All of 127.0.0.0/8 is this machine,
 * so each node has an address of its own and the standard ports, as on a real machine. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/err.h>

#define ADDRESSES_MAX 10 /* a block of consecutive addresses, one for each node */

struct addresses {
    unsigned first;      /* 127.0.0.FIRST is node 1 */
    unsigned port_shift; /* added to every port, if the standard ones are in use */
    int claim;           /* a socket that keeps other demos off this block, or -1 */
};

/* Finds and claims a block of addresses on which all these ports are free. Returns GS_E_IN_USE if
 * there is none. */
gs_err addresses_find(struct addresses *a, const uint16_t *ports, size_t count, struct gs_why *why)
    GS_MUST_CHECK;
void addresses_release(struct addresses *a);
struct gs_addr addresses_get(const struct addresses *a, unsigned node, uint16_t port);
