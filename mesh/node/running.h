/* running.h - the parts of a node that only node.c, node_stop.c, reload.c and takeover/ use.
 * Control thread. */
#pragma once

#include <gossamer/gossip_loop.h>
#include <gossamer/crypto.h>

#include "mesh/node/node.h"
#include "mesh/node/supervisor.h"
#include "mesh/node/host/listeners.h"
#include "mesh/node/host/state.h"

struct admin;
struct announce;
struct suspect_hints;
struct ejections;
struct gs_signal;
struct h1_pool;
struct handed_state;
struct node_proxy;

/* A process stops in one of three ways. After SIGTERM, other nodes expect a *restart*. A node that
 * *leaves* withdraws its records for good. A process *retires* when a new one has taken over; it
 * announces and saves nothing, because the node itself keeps running.
 *
 * restart  ANNOUNCING ─▶ DRAINING ────────────▶ SAVING ─▶ CLOSING ─▶ RESTARTING ─▶ ENDING ─▶ ENDED
 * leave    ANNOUNCING ─▶ DRAINING ─▶ LEAVING ─▶ SAVING ─▶ CLOSING ───────────────▶ ENDING
 * retire                 DRAINING ──────────────────────▶ CLOSING ───────────────▶ ENDING */
enum stop_state {
    STOP_NOT,
    STOP_ANNOUNCING, /* waits until other nodes send no new requests */
    STOP_DRAINING,   /* requests finish, also those of old processes */
    STOP_LEAVING,    /* announces that this node leaves the mesh */
    STOP_SAVING,     /* writes the state files */
    STOP_CLOSING,    /* closes the admin API */
    STOP_RESTARTING, /* announces that this node will be back soon */
    STOP_ENDING,     /* stops gossip and health checks */
    STOP_ENDED,
};

struct node_stop {
    struct gs_fsm fsm; /* enum stop_state */
    bool leaving;      /* the node leaves the mesh; else it counts as a restart */
    /* Set by node_start_again(). A signal to stop clears it, so that the node then stays down. */
    bool again;
    struct gs_timer cut; /* aborts the requests that are still in flight at the time limit */
    /* Delays a leave until the last records of the features have reached other nodes. */
    struct gs_timer spread;
    unsigned signals; /* how many SIGTERMs and SIGINTs have arrived */
    struct announce *announce;
    struct gossip_call notice; /* announces the leave or the restart */
    struct gs_timer notice_timer;
    /* Enough other nodes have received the announcement of the leave or the restart. */
    bool notice_received;
    void (*on_left)(void *arg, bool has_left);
    void *on_left_arg;
    uint64_t begun_ms;
    uint64_t refused_before; /* node_proxy_refused() when the stop began */
};

struct running {
    struct node node;
    struct config *config; /* the same as node.config, but writable */
    struct h1_pool *h1;
    struct admin *admin;
    struct crypto_node_key key;
    struct gs_signal *term, *interrupt, *hangup;
    struct gs_timer sample;
    /* The content of mesh.state. After the restore, it lists only the frames of unknown kinds. */
    struct state_file state;
    struct gossip *core; /* NULL once the gossip thread owns it */
    const struct node_run_options *options;
    struct listeners listeners;
    struct takeover *takeover;
    struct supervisor supervisor;
    struct gs_why failure;       /* why it did not start, or gave up; may be empty */
    struct gossip_loop *stopped; /* keeps node.peers.gossip after its stop, to free it later */
    bool has_policy;             /* gossip has reported GOSSIP_EVENT_READY */
    /* Waits for the workers before the node becomes ready. Its `done` is set once that wait has
     * begun. */
    struct node_commit becoming_ready;
    struct node_proxy *proxy;
    struct ejections *ejections;         /* NULL: proxy.mode is off */
    struct suspect_hints *suspect_hints; /* NULL: proxy.mode is off */
    struct node_stop stop;
    int lock_fd;
};

static inline struct running *
running_of(struct node *n)
{
    return GS_CONTAINER(n, struct running, node);
}

/* ---- node.c ---- */

struct node_run_options;

/* Start a node on a loop of its own. The caller runs the loop, which ends after
 * node_stop_on_signal(). Frees everything if it fails. A take-over may also fail later: see
 * running.failure. o: borrowed. */
gs_err running_start(struct config *c, const struct node_run_options *o, struct running **out,
                     struct gs_why *why) GS_MUST_CHECK;
void running_free(struct running *r); /* after its loop has ended */
/* The three steps of a start, once state_dir is locked. running_prepare() loads the key and the
 * certificates. running_go() loads the state and starts the threads; `handed` is what the old
 * process has sent, or NULL without a take-over. running_commit() begins to accept connections and
 * to gossip. */
gs_err running_prepare(struct running *r, struct gs_why *why) GS_MUST_CHECK;
gs_err running_go(struct running *r, const struct handed_state *handed, struct gs_why *why)
    GS_MUST_CHECK;
void running_commit(struct running *r, enum supervisor_state state);
/* Ends a start that has failed, and stops the loop. */
void running_fail(struct running *r, const char *why);

/* ---- node_stop.c ---- */

void node_stop_init(struct running *r);
/* SIGTERM or SIGINT: drain. The second signal aborts the remaining requests, the third one exits at
 * once. */
void node_stop_on_signal(void *arg, int signum);
/* Abort the remaining requests after limit_ms, unless that is 0 or an earlier limit applies. */
void node_stop_within(struct running *r, uint64_t limit_ms);
/* Begins to drain this process, because a new one has taken over. */
void node_stop_retire(struct running *r);
/* Makes timeouts.drain apply to the remaining requests of a retired process, from now on. */
void node_stop_limit(struct running *r);
