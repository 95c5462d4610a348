/* netns.h - sockets in the network namespaces of pods. The node has no privilege, so its parent
 * process creates them. A namespace is identified by its inode. */
#pragma once

#include <gossamer/base/addr.h>

#define POD_OUTBOUND_PORT 4141 /* on loopback in each captured pod */
#define POD_INBOUND_PORT 4142
#define KNOCK_PORT_FIRST 400 /* a connection from these source ports only tests NetworkPolicy */
#define KNOCK_PORT_LAST 431

enum gs_netns_use {
    GS_NETNS_OUTBOUND, /* leaves the pod without being captured: mark 0x4140 */
    GS_NETNS_KNOCK,    /* the same, and bound to one of the ports above, with SO_REUSEADDR */
    /* Reaches the pod's own application: mark 0x4142 and IP_TRANSPARENT. It is not bound yet, so
     * the caller may bind it to a client's address. */
    GS_NETNS_INBOUND,
};

/* Returns a new TCP socket that is non-blocking and close-on-exec, or -1 with errno. ENOENT: the
 * pod is not captured. family: 4 or 6. Blocks for one round trip. Any thread. */
int gs_netns_socket(uint64_t netns, uint8_t family, enum gs_netns_use use);
