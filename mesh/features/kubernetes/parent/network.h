/* network.h - reads the state of a pod's network: its addresses and its listening ports. It also
 * notices when a program in the pod changes addresses or routes. Unless stated otherwise, the
 * calling thread must be inside the pod's network namespace. */
#pragma once

#include "mesh/features/kubernetes/parent/wire.h"

#define POD_ADDRESSES_MAX 64

/* The pod's addresses, except 127.0.0.0/8 and ::1. Compared as bytes, so the padding is zero. */
struct pod_addresses {
    uint32_t count;
    uint32_t omitted; /* how many more addresses the pod has */
    struct pod_address {
        struct gs_addr ip;
        uint32_t device; /* the index of the device that has the address */
    } items[POD_ADDRESSES_MAX];
};

/* Lists the pod's addresses. Those in `main` always get a place, however many others there are.
 * Returns false with errno, and leaves *out as it is, if the kernel cannot list them. */
bool network_list_addresses(const struct gs_addr main[2], struct pod_addresses *out);
/* Finds out which of `ports` have no listener that would accept a connection to `ip`. It looks at
 * the first POD_PORTS_MAX ports. Returns false, with an empty result, if the kernel cannot list
 * sockets. */
bool network_find_closed(const struct gs_addr *ip, const struct port_ranges *ports,
                         struct port_ranges *closed);

/* Returns a descriptor that is readable while any pod has a change that network_take_changes() has
 * not taken yet. It is borrowed, and works in every namespace. */
int network_changes_fd(void);
/* Starts to watch the pod's addresses, routes and routing rules. Returns a socket, or -1 with
 * errno. Close the socket to stop. */
int network_watch(void);
/* Returns whether something has changed since the last call. Works in every namespace. */
bool network_take_changes(int watch);
