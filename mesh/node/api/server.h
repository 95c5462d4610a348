/* server.h - the server of the admin API. It serves HTTP and JSON on a unix socket, and /live,
 * /ready and /metrics on TCP. A second unix socket, for viewers, serves only the routes that change
 * nothing. Each row of routes.def maps a request to a handler, which responds at once or later, or
 * streams its response. Everything runs on the control thread. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/buf.h>
#include <gossamer/h1.h>
#include <gossamer/base/loop.h>
#include <gossamer/base/problem.h>
#include <gossamer/base/version.h>

struct node;
struct admin;
struct admin_call;

struct admin_limited { /* a limited node that sends a request, as authenticated by TLS */
    struct gs_id id;
    /* If an outside issuer has issued the sender's certificate, trust_principal_hash() of its
     * SPIFFE ID; otherwise 0. */
    uint64_t principal;
    struct gs_addr address; /* of its connection */
};

struct admin_request {
    struct gs_slice method;
    struct gs_slice path; /* no query */
    /* If the route's path ends in '/', this is the part of the request's path after it. */
    struct gs_slice rest;
    struct gs_slice query;
    struct gs_slice body;
    struct gs_arena *arena; /* lives as long as the call */
    /* The sender if it is a limited node. NULL for an operator or a full node. */
    const struct admin_limited *limited;
    bool is_viewer; /* it has come through the viewers' socket */
};

typedef void (*admin_fn)(struct node *n, struct admin_call *c, const struct admin_request *r);

struct admin_route { /* a row of routes.def */
    struct gs_slice method, path;
    admin_fn fn;
    enum { ACCESS_OPEN, ACCESS_VIEW, ACCESS_LOCAL, ACCESS_WRITE, ACCESS_FULL, ACCESS_PEER } access;
};

struct admin_routes {
    const struct admin_route *items;
    size_t count;
    /* Is this a handler whose response is small, and must be sent even if memory is short? */
    bool (*is_urgent)(admin_fn fn);
};
extern const struct admin_routes api_routes;

struct admin_options {
    struct node *node;
    const struct admin_routes *routes;
    struct gs_loop *loop;
    struct h1_pool *pool;
    /* Listening sockets, of which admin_start() takes ownership. viewer_fd may be -1. */
    int unix_fd, tcp_fd, viewer_fd;
};

struct admin *admin_start(const struct admin_options *o);
/* Stops accepting on the unix sockets, so that new commands wait in their backlog. Calls
 * quiet(arg), unless that is NULL, once only streamed responses are left on the operators' socket.
 * It does not wait for viewers. */
void admin_pause(struct admin *a, void (*quiet)(void *arg), void *arg);
void admin_resume(struct admin *a);
void admin_release(struct admin *a); /* like admin_close(), but other nodes are still served */
/* Serves the requests of other nodes, which a worker relays over this socket as HTTP/2. They may
 * use only the routes that routes.def opens to other nodes: FULL (for full nodes) and PEER (for
 * limited nodes, too). Takes ownership of the descriptor. */
void admin_serve_peers(struct admin *a, int fd);
/* Stops listening and ends streamed responses. Connections end with their last response, or
 * after a second. Calls closed when the object is freed. */
void admin_close(struct admin *a, void (*closed)(void *arg), void *arg);

/* ---- for handlers ---- */

/* The decoded value of ?name=..., in the arena of the request. False: absent. */
bool admin_query(const struct admin_request *r, const char *name, struct gs_slice *value);
struct gs_slice admin_percent_decode(struct gs_arena *arena, struct gs_slice s);
/* Is this Host header "localhost" or an IP address? With any other name, a web page could point its
 * own DNS name at this machine (DNS rebinding). Any port is accepted, because tunnels change it. */
bool admin_host_is_fixed(struct gs_slice authority);
/* For a handler that responds later: left(arg) is called if the client disconnects first. The
 * handler must still respond to the call, and may do so from inside left(). */
void admin_on_left(struct admin_call *c, void (*left)(void *arg), void *arg);
/* For a handler that has more work later. Other nodes take turns on the control thread
 * (server_peers.h), and t->run is called from the loop when the node that sent c has its next turn.
 * Remove t->link before the response is sent. */
struct admin_turn;
void admin_continue(struct admin_call *c, struct admin_turn *t);
/* Takes the descriptor of the call's connection away from the server, or returns -1 if that is not
 * possible. The call still needs a response, which is dropped if the descriptor was taken. */
int admin_detach(struct admin_call *c);
/* Sends the response, and empties `body`. Each admin_call must get exactly one response. */
void admin_reply(struct admin_call *c, unsigned status, const char *content_type,
                 struct gs_buf *body);
void admin_reply_json(struct admin_call *c, unsigned status, struct gs_buf *body);
/* Opens the JSON object of a response with status 200. admin_json_send() ends and sends it. */
struct json_out *admin_json(struct admin_call *c);
void admin_json_send(struct admin_call *c);
/* Responds with {"errors": [{code, message, hint}]}. hint may be NULL. */
void admin_error(struct admin_call *c, unsigned status, const char *code, const char *hint,
                 const char *fmt, ...) GS_PRINTF(5, 6);
/* A streamed response with status 200. Its call lives until admin_stream_end(), or until the server
 * calls `gone`. */
struct admin_stream {
    void (*resume)(struct admin_stream *s); /* there is room for more */
    void (*gone)(struct admin_stream *s);   /* the client has left: write no more */
    void (*stop)(struct admin_stream *s);   /* the node stops: end the stream */
    struct admin_call *call;
    struct gs_list link;
};

/* Sends the response headers. Returns false if the client has left, the request was a HEAD, or too
 * many streams are open. In that case the call has ended, and needs no further response. */
bool admin_stream_begin(struct admin_call *c, const char *content_type, struct admin_stream *s)
    GS_MUST_CHECK;
/* Can the client take more bytes now? If not, `resume` is called once it can. Bytes that are
 * written without room are buffered, not lost. */
bool admin_stream_room(const struct admin_stream *s);
void admin_stream_write(struct admin_stream *s, struct gs_slice bytes);
void admin_stream_end(struct admin_stream *s);
/* Responds with {"errors": [...], "warnings": [...], "notes": [...]}. */
void admin_error_problems(struct admin_call *c, unsigned status, const struct gs_problems *p);
/* Writes the lists "errors", "warnings" and "notes" into an open JSON object. */
void admin_problems_json(struct json_out *j, const struct gs_problems *p);

/* The handlers of all routes. */
#define X(method, path, fn, access)                                                                \
    void fn(struct node *, struct admin_call *, const struct admin_request *);
#include "mesh/node/api/routes.def"
#undef X

/* Refuses the request of a limited node with 403, and logs that. `route` goes into the log, so it
 * must not be a text that the sender has chosen. */
void admin_refuse_peer(const struct node *n, struct admin_call *c, const struct admin_request *r,
                       struct gs_slice route);
/* Returns true after it has responded with 403, if this node is a limited one. */
bool admin_refuse_if_limited(const struct node *n, struct admin_call *c);
