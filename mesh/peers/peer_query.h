/* peer_query.h - a request to another node: a GET over the mesh transport, handled by the
 * read-only part of its admin API (api/routes.def, FULL and PEER). Control thread.
 *
 *     peer_query_ask ─▶ mux over a socket pair ─▶ a worker ─▶ mesh_out ─▶ the other node
 *       done(c) ◀──── head, data, end; or a reset, a timeout, too many bytes
 *
 * Responses are untrusted: at most PEER_QUERY_BYTES_MAX of any bytes. */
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
    unsigned status;    /* of the response; 0: none, see why */
    struct gs_buf body; /* of the response; valid until the next request or peer_query_fini() */
    char why[160]; /* if the status is not 200: a sentence about that node, without its subject */

    /* private to peer_query.c */
    struct side reply;
    uint16_t port;        /* of the other node */
    struct side *request; /* NULL: no request in progress */
    struct peer_queries *calls;
    struct gs_list link;
    struct gs_timer deadline;
    struct gs_defer report;
    bool plain; /* the body is a text from a worker: the node was not reached */
};

/* Takes ownership of fd. The proxy has the other end (proxy_options.control_fds). */
struct peer_queries *peer_queries_new(struct gs_loop *loop, int fd);
/* Ends pending requests without a response. Call before the loop ends. Accepts NULL. */
void peer_queries_close(struct peer_queries *m);
void peer_queries_free(struct peer_queries *m);       /* after the loop has ended */
bool peer_queries_open(const struct peer_queries *m); /* are requests still possible? */

/* Send a GET for `path` to a node at address `mesh`, and wait at most wait_ms. m: NULL without a
 * proxy. All fields of c except `done` must be zero, unless it was used before. */
void peer_query_ask(struct peer_queries *m, struct peer_query *c, const struct gs_id *node,
                    const struct gs_addr *mesh, struct gs_slice path, uint64_t wait_ms);
/* done is not called any more. Does nothing if no request is in progress. */
void peer_query_cancel(struct peer_query *c);
void peer_query_fini(struct peer_query *c); /* cancels */
