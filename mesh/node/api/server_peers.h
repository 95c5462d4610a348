/* server_peers.h - serves the admin API to other nodes. Their requests arrive at a worker, which
 * relays them to the control thread as HTTP/2 over a socket pair. There they take turns, so that no
 * node can keep that thread busy. These functions run on the control thread. */
#pragma once

#include <gossamer/http.h>

/* Requests are queued by their origin. The origin of a full node is its address, and that of a
 * limited node is the invite that it joined with. Each origin is hashed to one of this many queues,
 * so some origins share a queue. Invites use only the upper half of the queues, so a full node
 * never shares a queue with limited nodes. */
#define ADMIN_ORIGINS 512
#define ADMIN_ORIGIN_OF_VIEWERS ADMIN_ORIGINS /* this node's viewers take turns too */

/* A piece of work for another node's request, which waits for its turn on the control thread. */
struct admin_turn {
    struct gs_list link;
    uint32_t origin;
    void (*run)(struct admin_turn *t);
};

struct admin_origin {
    struct gs_list turns;
    /* Grows with the time that the origin's turns take. The origin with the lowest value is
     * next. */
    uint64_t used_until_ns;
    /* While the memory for unread responses is full, the origin gets no further response before
     * this time. See admin_peers_may_respond(). */
    uint64_t extra_until_ms;
};

struct admin_peers {
    struct admin_origin origins[ADMIN_ORIGINS + 1];
    struct gs_timer next_turn;
    struct gs_defer queued;
    /* No handler for another node's request (a turn) starts before this time. */
    uint64_t rest_until_ns;
    struct gs_list conns;         /* one per worker */
    struct http_handler *handler; /* handles the requests on those connections */
    struct gs_loop *loop;
    void (*ended)(void *arg); /* called from the loop when a connection has ended */
    void *arg;
};

void admin_peers_init(struct admin_peers *p);
/* Call this only when all connections have ended, and no request waits for its turn. */
void admin_peers_fini(struct admin_peers *p);
/* Serves the requests that a worker relays on this socket. Takes ownership of fd. */
void admin_peers_serve(struct admin_peers *p, int fd);
/* Aborts all connections now. p->ended() is then called for each of them. */
void admin_peers_abort(struct admin_peers *p);
/* Responses take memory until the other nodes have read them. Returns true if there is still enough
 * for another response to this origin (a full node's address, or the invite of limited nodes). */
bool admin_peers_may_respond(struct admin_peers *p, uint32_t origin);
/* Runs the request now, or later from the loop. Remove t->link to cancel it. All such requests
 * together get at most half of the thread's time, and the origin that has used the least time goes
 * first. */
void admin_peers_take_turn(struct admin_peers *p, struct admin_turn *t);
/* Like admin_peers_take_turn(), but t never runs before this returns. Does nothing if t already
 * waits. */
void admin_peers_queue_turn(struct admin_peers *p, struct admin_turn *t);
struct admin_limited;
/* When a worker relays another node's request, it identifies the sender by putting "ORIGIN+ROLE+"
 * before the authority (proxy/accept/api_relay.c). ORIGIN selects the sender's queue, and ROLE is
 * "full" or describes a limited node. This function removes that prefix and parses it. Returns
 * true, and fills in *out, if the sender is a limited node. *origin is always set. */
bool admin_peers_cut_sender(struct gs_slice *authority, uint32_t *origin,
                            struct admin_limited *out);
