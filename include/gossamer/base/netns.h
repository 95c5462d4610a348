/* netns.h - creates sockets inside the network namespaces of Kubernetes pods. The node lacks the
 * privilege for that, so it asks its parent process, which passes the socket back. A namespace is
 * identified by its inode.
 *
 *     node ── gs_netns_request {serial, netns, family, use} ──▶ parent
 *     node ◀── the same request with `error`, and the socket ── parent
 *  */
#pragma once

#include <gossamer/base/addr.h>

/* The ports of the node's two listeners inside each pod whose traffic is redirected to the node. */
#define POD_OUTBOUND_PORT 4141
#define POD_INBOUND_PORT 4142
/* A connection from one of these source ports is a knock: a handshake that only tests whether
 * NetworkPolicy allows the connection. */
#define KNOCK_PORT_FIRST 400
#define KNOCK_PORT_LAST 431

enum gs_netns_use {
    /* For connecting out of the pod. The socket has the firewall mark 0x4140, so its connection is
     * not redirected to the node (captured). */
    GS_NETNS_OUTBOUND,
    GS_NETNS_KNOCK, /* like OUTBOUND, but bound to a knock port, with SO_REUSEADDR */
    /* For connecting to the pod's own application. The socket has mark 0x4142 and IP_TRANSPARENT.
     * It is not bound yet, so the caller may bind it to a client's address. */
    GS_NETNS_INBOUND,
};

struct gs_netns_path { /* how to connect from inside a pod */
    uint64_t netns;    /* the pod's namespace; 0: connect from this host instead */
    enum gs_netns_use use;
    /* The source address that the server should see; may be unset. If it is of another family than
     * the destination, GS_NETNS_INBOUND uses a dummy address, and the other uses ignore it. */
    struct gs_addr source;
    uint32_t device; /* the index of the pod's device to which the socket is bound; 0: none */
};

struct gs_netns_ends { /* the addresses of a connection that was redirected inside a pod */
    struct gs_addr client, original;
    uint16_t listener_port;
    /* For a connection that leaves the pod: the index of the device to which the client has bound
     * its socket (SO_BINDTODEVICE); 0: none. */
    uint32_t device;
};
/* Gets the client's address, the original destination and the listener's port for an accepted
 * socket. Returns false if the connection is gone already, or was not redirected. */
bool gs_netns_ends(int fd, struct gs_netns_ends *out);
enum gs_netns_client {
    GS_NETNS_CLIENT_OTHER,
    GS_NETNS_CLIENT_HOST_ROOT, /* a process of root in this host's own namespace, as kubelet is */
    /* A process in that namespace that has closed its socket without sending a byte. The kernel no
     * longer knows its user. */
    GS_NETNS_CLIENT_HOST_GONE,
};
/* Who is the client of the accepted socket `fd`, which has these ends? */
enum gs_netns_client gs_netns_client_of(int fd, const struct gs_netns_ends *ends);

/* Returns a new TCP socket inside the pod's network namespace `netns`, or -1 with errno. The socket
 * is non-blocking and close-on-exec. errno is ENOENT if the pod's traffic is not redirected to the
 * node (captured). `family` is 4 or 6. This blocks for one round trip to the parent process, which
 * creates the socket. Any thread may call it. */
int gs_netns_socket(uint64_t netns, uint8_t family, enum gs_netns_use use);

/* ---- the connection to the parent: a socket pair of SOCK_SEQPACKET ---- */

/* A request for a socket. The reply is a copy with `error` filled in. If `error` is 0, the socket
 * comes with it. */
struct gs_netns_request {
    uint64_t serial, netns;
    uint32_t family, use;
    int64_t error;
};

/* Sets the socket to the parent process, which creates sockets inside pods for the node. Call it
 * before any thread starts. In a process that never calls it, gs_netns_socket() fails with ENOENT
 * for every pod, as it does for a pod whose traffic is not redirected to the node (captured). */
void gs_netns_attach(int fd);
/* Send or receive one request or reply over the socket between the node and its parent process.
 * `fd` is the descriptor that is passed along with the message, or -1 if there is none. Both return
 * false and set errno on failure. */
bool gs_netns_send(int socket, const struct gs_netns_request *r, int fd);
bool gs_netns_receive(int socket, struct gs_netns_request *r, int *fd);
