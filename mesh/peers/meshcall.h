/* meshcall.h - requests of this node to other nodes: a GET over the mesh transport, handled by the
 * read-only part of their admin API (api/routes.def, PEER). Control thread.
 *
 *     meshcall_ask ─▶ mux over a socket pair ─▶ a worker ─▶ mesh_out ─▶ the other node
 *       done(c) ◀──── head, data, end; or a reset, a timeout, too many bytes
 *
 * Responses are untrusted: at most MESHCALL_BYTES_MAX of any bytes. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/buf.h>
#include <gossamer/http.h>
#include <gossamer/base/loop.h>
#include <gossamer/base/version.h>

struct meshcalls;

#define MESHCALL_REPLACED 421 /* status: another node has this address now */

/* One request. Embedded by the caller; must stay valid until done was called or the call was
 * cancelled. */
struct meshcall {
    /* Called once, from the loop. May free the call or start it again. */
    void (*done)(struct meshcall *c);
    unsigned status;    /* of the response; 0: none, see why */
    struct gs_buf body; /* of the response; valid until the next request or meshcall_fini() */
    char why[160]; /* if the status is not 200: a sentence about that node, without its subject */

    /* private to meshcall.c */
    struct side reply;
    uint16_t port;        /* of the other node */
    struct side *request; /* NULL: no request in progress */
    struct meshcalls *calls;
    struct gs_list link;
    struct gs_timer deadline;
    struct gs_defer report;
    bool plain; /* the body is a text from a worker: the node was not reached */
};

/* Takes ownership of fd. The proxy has the other end (proxy_options.control_fds). */
struct meshcalls *meshcalls_new(struct gs_loop *loop, int fd);
/* Ends pending requests without a response. Call before the loop ends. Accepts NULL. */
void meshcalls_close(struct meshcalls *m);
void meshcalls_free(struct meshcalls *m);       /* after the loop has ended */
bool meshcalls_open(const struct meshcalls *m); /* are requests still possible? */

/* Send a GET for `path` to a node at address `mesh`, and wait at most wait_ms. m: NULL without a
 * proxy. All fields of c except `done` must be zero, unless it was used before. */
void meshcall_ask(struct meshcalls *m, struct meshcall *c, const struct gs_id *node,
                  const struct gs_addr *mesh, struct gs_slice path, uint64_t wait_ms);
/* done is not called any more. Does nothing if no request is in progress. */
void meshcall_cancel(struct meshcall *c);
void meshcall_fini(struct meshcall *c); /* cancels */
