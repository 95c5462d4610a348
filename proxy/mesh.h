/* mesh.h - a worker's connections to and from other nodes. */
#pragma once

#include <gossamer/mux.h>

#include "proxy/worker.h"

/* ---- mesh_out.c: connections to other nodes ---- */

struct mesh_out;

struct mesh_target { /* destination of a stream; borrowed */
    uint32_t caller; /* callers.h */
    struct gs_id node;
    struct gs_addr mesh;
    struct gs_slice authority, service;
};

struct mesh_out *mesh_out_new(struct worker *w);
void mesh_out_free(struct mesh_out *o);
/* Open a stream. Like stream_tcp_connect(): the sink gets connected(), or ended(REFUSED). NULL: a
 * limit is reached, or the node's address is not known. */
struct stream *mesh_out_open(struct mesh_out *o, const struct mesh_target *to,
                             const struct stream_sink_ops *ops, void *sink);
/* Send a GET to the node itself (mux_get). response: receives the response. NULL: no connection. */
struct side *mesh_out_get(struct mesh_out *o, const struct mesh_target *to, struct gs_slice path,
                          struct side *response);
/* Test whether a node can be reached: connect without a request, unless a connect is in progress.
 * False: a limit is reached, or the node's address is not known. */
bool mesh_out_probe(struct mesh_out *o, const struct mesh_target *to);
/* The node did not accept a stream in time. Drain all connections to it on which nothing was
 * received since then. */
void mesh_out_timed_out(struct mesh_out *o, const struct gs_id *node, uint64_t since_ms);
void
mesh_out_on_trust(struct mesh_out *o);   /* end the connections that the worker's trust forbids */
void mesh_out_close(struct mesh_out *o); /* each connection closes when it has no streams left */
void mesh_out_abort(struct mesh_out *o);
bool mesh_out_empty(const struct mesh_out *o);

/* ---- reach.c: nodes that cannot be reached ---- */

struct reach *reach_new(struct worker *w);
void reach_free(struct reach *r);
void reach_stop(struct reach *r);
bool reach_set_unreachable(struct reach *r, const struct gs_id *node); /* false: it already was */
void reach_set_reachable(struct reach *r, const struct gs_id *node);

/* ---- gate.c: connections that are not authenticated yet ---- */

struct gate *gate_new(struct worker *w);
void gate_free(struct gate *g); /* when it is closed and empty */
/* Takes ownership of s. Later calls mesh_in_open() or mesh_in_lost(). */
void gate_accept(struct gate *g, struct stream *s);
void gate_close(struct gate *g); /* closes all its connections */
bool gate_empty(const struct gate *g);

/* ---- mesh_in.c: connections from other nodes ---- */

struct mesh_in;

struct mesh_in *mesh_in_new(struct worker *w);
void mesh_in_free(struct mesh_in *in);
/* On the listening worker: pass an accepted connection to the worker with the fewest streams. */
void mesh_in_accepted(struct mesh_in *in, int fd);
void mesh_in_take(struct mesh_in *in); /* start the connections that were passed to this worker */
/* Serve a connection that has passed the gate. Takes ownership of s. */
void mesh_in_open(struct mesh_in *in, struct stream *s, const struct trust_peer *peer);
void mesh_in_lost(struct mesh_in *in);     /* a connection has ended at the gate */
void mesh_in_on_trust(struct mesh_in *in); /* like mesh_out_on_trust() */
void mesh_in_drain(struct mesh_in *in);    /* send GOAWAY; the peers finish their streams */
/* The same, but finish handshakes, and serve streams that cross the GOAWAY. */
void mesh_in_retire(struct mesh_in *in);
void mesh_in_abort(struct mesh_in *in);
void mesh_in_list_holders(struct mesh_in *in); /* calls budget_add_holder() */
bool mesh_in_empty(const struct mesh_in *in);
/* For comparisons between workers: the number of streams, then of connections. Any thread. */
uint64_t mesh_in_load(const struct mesh_in *in);

/* ---- mesh_call.c: requests between the control threads of nodes ---- */

struct mesh_calls;

/* The descriptors are this worker's ends of socket pairs (proxy_options.control_fds); -1: none.
 * They are closed with the connections. incoming: for requests of other nodes. outgoing: for
 * requests to other nodes. */
struct mesh_calls *mesh_calls_new(struct worker *w, int incoming_fd, int outgoing_fd);
void mesh_calls_free(struct mesh_calls *c); /* when it is empty; or NULL */
struct call_places {                        /* of one connection; zeroed to start */
    uint32_t open;
    uint32_t cancelled; /* they keep their places until the owner clears this, once a second */
    bool member;        /* its requests displace those of others */
};
/* http_handler.begin for requests of other nodes. places: must outlive the request. */
struct side *mesh_calls_begin(struct mesh_calls *c, struct call_places *places,
                              struct side *downstream, struct head *h);
struct side *mesh_calls_refuse(struct mesh_calls *c, struct side *downstream, enum reason why);
void mesh_calls_stop_outgoing(struct mesh_calls *c);
void mesh_calls_close(struct mesh_calls *c);
bool mesh_calls_empty(const struct mesh_calls *c);

/* ---- proxy.c: the number of connections between nodes, of all workers ---- */

/* Count one more. False: there are MUX_CONNECTIONS_MAX already. */
bool proxy_mesh_reserve(struct proxy *p);
void proxy_mesh_add(struct proxy *p); /* count one more even at the limit: another is closing */
void proxy_mesh_release(struct proxy *p);
