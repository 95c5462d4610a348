/* conn.h - a client's connection, whatever its protocol. Each protocol embeds `struct conn` and
 * implements its operations. So routing can find out who the client is, and drains, take-overs and
 * the overload manager can treat all connections alike. A connection belongs to one thread. */
#pragma once

#include <gossamer/base/stream.h>
#include <gossamer/reason.h>

struct conn;
struct http_handler;

/* What the overload manager needs in order to choose which connection to close. */
struct conn_usage {
    size_t bytes;        /* the memory that closing it would free */
    uint64_t stalled_ms; /* how long it has waited for its peer to read, or to complete a head */
    /* How long no data has been transferred. Unlike a stall, this may be the server's fault. */
    uint64_t quiet_ms;
    bool idle;          /* no request is in flight */
    bool shared;        /* it carries the requests of many clients */
    uintptr_t endpoint; /* identifies where its request goes; see side_endpoint() */
};

typedef void (*conn_shed_cb)(struct gs_list *link);
/* The callback with which a connection reports the memory use of one of its streams. The receiver
 * can end that stream by calling shed(link), at any time until the end of the loop's turn. */
typedef void (*conn_stream_cb)(struct conn_usage u, struct gs_list *link, conn_shed_cb shed,
                               void *arg);

/* None of these operations frees the connection before the end of the loop's turn. */
struct conn_protocol {
    /* Closes the connection now if it is idle, or else after the responses in flight, which
     * announce the close. */
    void (*drain)(struct conn *c);
    /* Passes the descriptor to the next process as soon as nothing is in flight. If that is not
     * possible, it drains the connection. */
    void (*hand_over)(struct conn *c);
    void (*abort)(struct conn *c, enum reason why); /* the requests in flight end with `why` */
    void (*shed)(struct conn *c); /* closes it to free memory, with a 503 if possible */
    struct conn_usage (*usage)(struct conn *c);
    /* Reports the streams that can be closed on their own to free memory. `usage` leaves those out.
     * May be NULL. */
    void (*list_streams)(struct conn *c, conn_stream_cb on_stream, void *arg);
    /* Is the connection waiting for its client, and not for a response? */
    bool (*waits_for_client)(struct conn *c);
    /* How long a TCP connection has been quiet while it awaits no response. May be NULL. */
    uint64_t (*unused_ms)(struct conn *c);
};

struct conn {
    const struct conn_protocol *protocol;
    struct stream *stream;
    struct http_handler *handler; /* gets its requests */
    struct gs_list link;          /* in its owner's list of connections */
    /* The "HOST:PORT" that the client wants to reach, as given by CONNECT, a forwarded port or
     * capture. The connection owns the text. NULL: the client has simply connected to this node. */
    char *destination;
    /* Set if the connection was captured, which means that the kernel has redirected it to the
     * proxy. The host and port of `destination` then decide where its requests go, instead of their
     * Host headers. */
    struct {
        uint16_t port; /* 0: the connection was not captured */
        /* The length of the host in `destination`. */
        uint16_t host_bytes;
        /* In a pod, the address that the client has connected to. host_bytes is 0 unless that is
         * the address of a Service. */
        struct gs_addr original;
        /* What a client in a pod has chosen for its socket. Connections that leave the pod on its
         * behalf use the same. `source` has family 0 if it is the pod's main address, and `device`
         * is 0 if the socket is not bound to one. */
        struct gs_addr source;
        uint32_t device;
        /* This node reads the connection's HTTP requests, and passes them to the one pod at
         * `original`, which is on another node. */
        bool is_for_remote_pod;
    } captured;
    /* If the client has called the address of a pod on this node, that pod's network namespace;
     * otherwise 0. */
    uint64_t to_netns;
    /* `gossamer exec` gives a command a password for the proxy. This is the hash (workload.lease in
     * workload.h) of the password in the current request, or in the CONNECT that has opened the
     * tunnel. 0: there was none. */
    uint64_t lease;
    /* The container that has opened the connection: a host_caller.key, CONTAINER_NONE or
     * CONTAINER_UNKNOWN (workload.h). */
    uint64_t container;
    /* The client has connected to a port of `gossamer exec`, so `lease` holds for all requests. */
    bool has_fixed_lease;
    bool draining;
    /* The connection is relayed as plain bytes only if it begins like TLS. Anything else is treated
     * as HTTP. See tcp_options.only_tls. */
    bool only_tls;
    /* Private to conn.c, which caches here what it has asked the kernel about the client. */
    bool here_asked, here, owner_asked;
    struct gs_owner owner;
    struct gs_addr peer;
};

static inline struct conn *
conn_of_link(struct gs_list *link)
{
    return GS_LIST_ENTRY(link, struct conn, link);
}

struct gs_addr conn_peer(struct conn *c); /* family 0: unknown */
bool conn_is_local(struct conn *c);       /* the client is on this host */
/* Returns the user and the cgroup of the process that created the client's socket. GS_OWNER_NONE:
 * unknown. */
struct gs_owner conn_owner(struct conn *c);

/* Switches a connection to another protocol. `to` is the new protocol's connection, and has already
 * attached to the stream. `from` leaves its list without an event. `to` gets all that is known
 * about the client, and then the input that was read but not used. */
void conn_replace(struct conn *from, struct conn *to, struct gs_slice input, bool eof);
/* Inside a CONNECT tunnel, a client may omit the port from its Host. If the authority names the
 * tunnel's host, this replaces it with the tunnel's destination, which has the port. */
void conn_complete_authority(const struct conn *c, struct gs_slice *authority);

/* These call the operation of the same name in struct conn_protocol, for the connection whose
 * conn.link is `link`. */
void conn_drain(struct gs_list *link);
void conn_hand_over(struct gs_list *link);
void conn_abort(struct gs_list *link); /* with REASON_DRAINING */
void conn_shed(struct gs_list *link);
struct conn_usage conn_usage(struct gs_list *link);

/* Makes room for a new connection by closing one that is waiting for its client. It prefers the
 * client address that has the most such connections. If `only` is not NULL, only connections of
 * that handler are considered. Returns false if no room was made. */
bool conn_evict(struct gs_list *conns, const struct http_handler *only);
