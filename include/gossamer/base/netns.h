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

struct gs_netns_path { /* how to connect from inside a pod */
    uint64_t netns;    /* 0: from this host instead */
    enum gs_netns_use use;
    struct gs_addr source; /* the address that the server sees, if its family fits; may be none */
};

struct gs_netns_ends { /* of a connection that was redirected inside a pod */
    struct gs_addr client, original;
    uint16_t listener_port;
};
/* False: the connection is gone already, or was not redirected. */
bool gs_netns_ends(int fd, struct gs_netns_ends *out);
/* Is the client a process of root in this host's own namespace, as kubelet is? */
bool gs_netns_is_from_host_root(const struct gs_netns_ends *ends);

/* Returns a new TCP socket that is non-blocking and close-on-exec, or -1 with errno. ENOENT: the
 * pod is not captured. family: 4 or 6. Blocks for one round trip. Any thread. */
int gs_netns_socket(uint64_t netns, uint8_t family, enum gs_netns_use use);

/* ---- the connection to the parent: a socket pair of SOCK_SEQPACKET ---- */

struct gs_netns_request { /* the reply is a copy with `error`, and with the socket if that is 0 */
    uint64_t serial, netns;
    uint32_t family, use;
    int64_t error;
};

void gs_netns_attach(int fd); /* before any thread starts; without it, no pod is captured */
/* Send or receive one request or reply, with a descriptor or -1. False: see errno. */
bool gs_netns_send(int socket, const struct gs_netns_request *r, int fd);
bool gs_netns_receive(int socket, struct gs_netns_request *r, int *fd);
