/* server_peers.h - the admin API for other nodes, reached through the workers of this node.
 * HTTP/2 on the ends of socket pairs. Control thread. */
#pragma once

#include <gossamer/http.h>

#define ADMIN_ORIGINS 256 /* addresses that hash alike share their turns */

struct admin_turn { /* a request that waits for the control thread */
    struct gs_list link;
    uint32_t origin;
    void (*run)(struct admin_turn *t);
};

struct admin_peers {
    struct gs_list turns;
    struct gs_timer next_turn;
    uint64_t rest_until_ns;                 /* no turn begins before this time */
    uint64_t used_until_ns[ADMIN_ORIGINS];  /* the origin with the lowest value is next */
    uint64_t extra_until_ms[ADMIN_ORIGINS]; /* see admin_peers_may_respond() */
    struct gs_list conns;                   /* one per worker */
    struct http_handler *handler;           /* of their requests */
    struct gs_loop *loop;
    void (*ended)(void *arg); /* a connection is gone; from the loop */
    void *arg;
};

void admin_peers_init(struct admin_peers *p);
/* fd: taken. */
void admin_peers_serve(struct admin_peers *p, int fd);
/* All connections end now; `ended` follows for each. */
void admin_peers_abort(struct admin_peers *p);
/* May the origin get a response now, beside those that wait to be read? */
bool admin_peers_may_respond(struct admin_peers *p, uint32_t origin);
/* Runs the request now, or later from the loop. Remove t->link to cancel it. These requests get at
 * most half of the thread's time, and the origin that has used the least is first. */
void admin_peers_take_turn(struct admin_peers *p, struct admin_turn *t);
/* Removes the origin from the authority that a worker has written, and returns it. */
uint32_t admin_peers_cut_origin(struct gs_slice *authority);
struct admin_limited;
/* The same for the role, which follows it. False: the sender is a full node. */
bool admin_peers_cut_role(struct gs_slice *authority, struct admin_limited *out);
