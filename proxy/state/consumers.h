/* consumers.h - the order in which a worker closes connections and streams when memory is short. A
 * consumer is a connection or stream that holds memory and can be closed. The order is:
 *
 *     1. those of strangers (peers that are not members of the mesh) at the port for nodes
 *     2. those of the callers that hold most of the memory
 *
 * Three rules spare small users of memory. First, the smallest callers are spared, as long as they
 * hold at most a quarter of the memory together. Second, the consumers of each remaining caller are
 * grouped by endpoint, and the smallest groups are spared, up to an eighth. So a flood to one
 * endpoint does not end its caller's requests to others. Last, the smallest single consumers are
 * spared, up to a sixteenth, because closing them would free little.
 *
 * For the second rule, requests that wait without an endpoint are grouped by service instead. A
 * complete response that the client has not read still counts for its endpoint. An HTTP/1
 * connection counts as a whole, for the endpoint of its latest request. Between requests, it counts
 * for no endpoint if it holds input that the node has read, such as an incomplete head. The second
 * rule does not spare such a connection, a closed socket, or what an HTTP/2 connection holds apart
 * from its streams.
 *
 * Within each of the two classes above, consumers are closed by rank, highest first. The rank is
 * the consumer's bytes times the time that they have waited. So a flood is recognized after a few
 * milliseconds, and a large transfer that moves ranks low. Tor also closes by the age of queued
 * data (Jansen et al., "The Sniper Attack", NDSS 2014).
 *
 * If several requests of a caller wait for one endpoint, each is ranked by their mean wait, because
 * the oldest is no more to blame than the newest. If over a quarter of a caller's bytes wait for
 * the caller itself, its waits for endpoints do not count. */
#pragma once

#include <gossamer/base/vec.h>
#include <gossamer/conn.h>
#include <gossamer/h2.h>

enum { /* values of consumer.caller that stand for no single caller */
       CONSUMER_STRANGER,
       CONSUMER_NODE, /* a connection that all callers share */
};

struct consumer {
    struct conn_usage usage;
    uint64_t caller; /* CONSUMER_STRANGER, CONSUMER_NODE, or a hash that identifies the caller. */
    struct gs_list *link;
    conn_shed_cb shed; /* closes the consumer; its argument is `link` */
    bool has_stalled;  /* see OVERLOAD_CHECK_MS and OVERLOAD_QUIET_MS */
    /* Private to consumers.c. */
    size_t order;
    /* spare_small_sets() groups the consumers (connections and streams that hold memory) into sets,
     * by caller or by caller and endpoint. For the set that this consumer is in, these are the
     * lowest `order` of its members, and the sum of their bytes. */
    size_t set_order, set_bytes;
    enum { GROUP_STRANGERS, GROUP_LARGE, GROUP_SMALL } group;
};

struct consumers { /* zeroed at first; the owner frees all.items */
    GS_VEC(struct consumer) all;
    /* The time since the worker last polled its sockets. It is subtracted from each consumer's
     * wait, because the worker itself has caused that part. */
    uint64_t late_ms;
};

/* Adds a consumer, which is something that shed(link) can close to free u.bytes. Does nothing if
 * that is 0. */
void consumers_add(struct consumers *to, uint64_t caller, struct conn_usage u, struct gs_list *link,
                   conn_shed_cb shed);
/* Adds a client's connection, and each stream in it that can be closed alone. caller_of is called
 * only if there is something to add, so the connection is still open then. */
void consumers_add_conn(struct consumers *to, struct conn *c, struct conn_usage u,
                        uint64_t (*caller_of)(struct conn *c));
/* Adds a connection to a full node, which all callers share. Only if it has stalled may it be
 * closed, by shed(link). A busy one can have megabytes of input in the kernel, but the worker reads
 * those in its next turns. So then only its waiting streams count, which shed_waiting(link) resets.
 * Output that waits only below the connection's own queue is no stall; a dead peer's is freed by
 * the timeout of TCP. A peer could keep memory on purpose in that way, so connections to limited
 * nodes and to instances must not be added with this function. */
void consumers_add_link(struct consumers *to, const struct h2 *m, struct gs_list *link,
                        conn_shed_cb shed, conn_shed_cb shed_waiting);
/* Adds the waiting streams of a connection to a limited node or a stranger, which
 * shed_waiting(link) resets. Such a peer can keep them on purpose, by reading a byte now and then.
 * So they count for `caller`, always count as stalled, and do not get the low rank of a shared
 * connection. Returns the usage of the rest of the connection, which this function does not add. */
struct conn_usage consumers_add_waiting(struct consumers *to, uint64_t caller, const struct h2 *m,
                                        struct gs_list *link, conn_shed_cb shed_waiting);
/* Sorts all.items in the order in which they should be closed, and returns how many of them, from
 * the start, may be closed. The order does not depend on the numeric values of the hashes.
 * held_bytes is the size of all buffers of the worker, including those that closing a consumer
 * would not free. */
size_t consumers_sort(struct consumers *h, size_t held_bytes);
