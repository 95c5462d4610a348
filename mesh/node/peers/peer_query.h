/* peer_query.h - a request to another node: a GET or POST over the mesh transport, to a route of
 * its admin API that is marked FULL or PEER in api/routes.def. Control thread.
 *
 *     peer_query_ask ─▶ mux over a socket pair ─▶ a worker ─▶ mesh_out ─▶ the other node
 *       done(c) ◀──── head, data, end; or a reset, a timeout, too many bytes
 *
 * Responses are untrusted: they may have any bytes, up to the size that the caller allows.
 *
 * The connection to the worker has H2_STREAMS_MAX streams, and further requests wait for one.
 * Requests to nodes that never respond could occupy all streams. So the limited nodes that joined
 * with one invite get only some of the streams, and requests to full nodes go first. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/buf.h>
#include <gossamer/http.h>
#include <gossamer/base/loop.h>
#include <gossamer/base/version.h>

struct peer_queries;

#define PEER_QUERY_REPLACED 421 /* status: another node has this address now */

/* One request. Embedded by the caller; must stay valid until done was called or the call was
 * cancelled. */
struct peer_query {
    /* Called once, from the loop. May free the call or start it again. */
    void (*done)(struct peer_query *c);
    /* Called whenever the response body has grown; may be NULL. It may call peer_query_drop() on
     * any request. */
    void (*grown)(struct peer_query *c);
    size_t bytes_max; /* limit for the response body; 0: PEER_QUERY_SMALL_BYTES */
    /* Identifies the invite with which the other node has joined, or is 0 for a full node. It is
     * the terms_share() of that node. */
    uint64_t invite;
    bool is_slow; /* the other node may hold the request back; see PEER_QUERY_SLOW_MAX */
    /* If this is not empty, the request is a POST with this body of at most CALL_BODY_MAX bytes. It
     * must stay valid until the request has ended. */
    struct gs_slice post;

    /* HTTP status of the response; 0 if there was none, and then `why` has the reason. */
    unsigned status;
    struct gs_buf body; /* of the response; valid until the next request or peer_query_fini() */
    /* If the status is not 200, the reason. It is worded to follow the node's name, as in "did not
     * respond on port 4143/tcp". */
    char why[160];

    /* private to peer_query.c */
    struct side reply;
    struct gs_id node;
    struct gs_addr mesh;
    struct gs_slice path;
    struct side *request; /* its stream; NULL while it waits for one, and after it has ended */
    /* The queue that the request belongs to, or NULL after the request has ended. The nodes that
     * joined with the same invite share one queue, and all full nodes share another. */
    struct lane *lane;
    struct gs_list in_lane; /* in lane->waiting, while it waits for a stream */
    struct peer_queries *calls;
    struct gs_list link;
    struct gs_timer deadline;
    struct gs_defer report;
    bool plain; /* the body is plain text, which a worker sends if it could not reach the node */
};

/* Takes ownership of fd. The proxy has the other end (proxy_options.control_fds). */
struct peer_queries *peer_queries_new(struct gs_loop *loop, int fd);
/* Ends pending requests without a response. Call before the loop ends. Accepts NULL. */
void peer_queries_close(struct peer_queries *m);
void peer_queries_free(struct peer_queries *m);       /* after the loop has ended */
bool peer_queries_open(const struct peer_queries *m); /* are requests still possible? */

/* Send a request for `path` to a node at address `mesh`, and wait at most wait_ms. m must not be
 * NULL, so a node without a proxy cannot ask. `path` must stay valid until the request has ended.
 * The fields of c from `status` on must be zero, unless it was used before. */
void peer_query_ask(struct peer_queries *m, struct peer_query *c, const struct gs_id *node,
                    const struct gs_addr *mesh, struct gs_slice path, uint64_t wait_ms);
/* Frees the body, also of a complete response, and makes the request count as failed. If it is in
 * progress, done follows as usual. */
void peer_query_drop(struct peer_query *c, const char *why);
/* Ends the request without calling done. Does nothing if no request is in progress. */
void peer_query_cancel(struct peer_query *c);
void peer_query_fini(struct peer_query *c); /* cancels the request, and frees the body */
