/* server.h - a simulated HTTP/1.1 server that a node calls itself, such as a collector of traces.
 * Each connection has one request. */
#pragma once

#include "tests/sim/path/mesh.h"

struct server;

struct server_conn {
    struct gs_list link;
    struct server *server;
    struct stream *stream;
    struct message request;
    char body[8192]; /* of the request, if it has a Content-Length and fits */
    struct gs_defer deferred_free;
    /* For the handler; 0 at first. */
    bool is_watch;
    unsigned kind;
    uint64_t sent, ends_ns;
};

struct server { /* embedded by the caller */
    struct gs_loop *loop;
    struct gs_listener *listener; /* NULL: it is stopped */
    struct gs_list conns;         /* the open ones */
    void (*on_request)(struct server_conn *c);
};

void server_start(struct server *s, struct mesh *m, uint32_t machine, uint16_t port,
                  void (*on_request)(struct server_conn *c));
void server_stop(struct server *s); /* resets all connections; may be repeated */

/* A response is a head, any number of chunks, and an end. fields: lines, each with its CRLF. */
void server_head(struct server_conn *c, unsigned status, const char *fields);
void server_chunk(struct server_conn *c, struct gs_slice bytes);
void server_end(struct server_conn *c);
void server_reset(struct server_conn *c);
