/* placement.h - places a request at the right instance of a service whose instances declare
 * `models` or `slots`. These are the hooks through which an exchange calls this folder, in the
 * order in which a request reaches them. The requests of other services have no x->placement.
 *
 *     the caller's node    read the body ─▶ keep the instances with its model ─▶ collect their bids
 *                                                      ▲                               │
 *                                                      └── handed back ◀──┐            ▼
 *     the instance's node                  send it ◀─ wait for a slot ◀───┴─── the cheapest one
 *
 * Both can be the same node. */
#pragma once

#include "proxy/exchange/exchange.h"
#include "proxy/agents/inference/load.h"

struct placement { /* in the arena of the exchange */
    struct exchange *exchange;
    /* What the node has read from the request's body, or what the caller's node has sent. */
    struct claim claim;
    struct named_model model; /* its name is NULL if the request names none that is readable */
    bool is_read;             /* the node no longer waits for the body */
    uint8_t moves;            /* how often an instance's node has handed the request back */
    struct auction *auction;  /* NULL until the first one */
    /* What the body of an MCP message has shown. POSTPONED: it had no turn to be read (pace.h), so
     * the request needs a slot for now. */
    enum { MESSAGE_UNREAD, MESSAGE_POSTPONED, MESSAGE_ASKS, MESSAGE_ASKS_NOTHING } message;

    /* The rest is about the current attempt. */
    bool lacks_model; /* the instance has responded that it does not have the model */
    struct stay stay;
    uint64_t endpoint;       /* its endpoint.hash, once the request is sent */
    bool takes_slot;         /* it has been sent to an instance with `slots`, and needs one there */
    bool has_responded;      /* the body of the response has begun */
    bool may_be_mcp_session; /* the request gives up its slot if result.is_mcp_session gets set */
    /* When the wait for a slot began and ended, at this node or at another one; 0: not yet. */
    uint64_t queued_ns, dequeued_ns;
    int cached_percent; /* of the prompt, as far as the instance's node can tell; -1: not known */
};

/* ---- request.c ---- */

/* Sets x->placement, unless it is set already. */
struct placement *placement_of(struct exchange *x);
bool placement_is_model_call(const struct head *h);
bool placement_manages_models(const struct head *h); /* such as Ollama's /api/pull */
/* These return the number that identifies a caller's line in the queues. */
uint32_t wait_line(const struct worker *w, struct gs_slice caller);
uint32_t wait_line_of(const struct exchange *x);
bool wait_needs_slot(struct exchange *x, const struct endpoint *e);

/* ---- placement.c ---- */

struct step_result placement_read(struct exchange *x); /* STEP_MODEL */
void placement_on_pick(struct exchange *x); /* call it each time before an endpoint is picked */
/* Returns the header with the claim, for a request that goes to another node. Its name is empty if
 * the request needs none, or stays on this node. */
struct field placement_on_send(struct exchange *x, struct gs_arena *arena);
void placement_on_attempt_end(struct exchange *x, enum reason r); /* may be called twice */

/* ---- models.c ---- */

/* Has this node chosen the instance because it lists the request's model? That list may be out of
 * date, so the request is kept for another instance. */
static inline bool
models_have_chosen(const struct exchange *x)
{
    return x->placement && x->placement->claim.model != 0 && exchange_is_balanced(x) &&
           x->affinity.session == 0;
}

/* Would the request remove its model from only one of several instances, as `ollama rm` does? */
bool models_is_partial_removal(const struct exchange *x);
/* Sets x->retries.tried so that the balancer skips the instances without the request's model. */
void models_narrow(struct exchange *x);
/* Corrects x->attempt.picked, because the balancer returns an unsuitable instance if it finds no
 * other. Refuses the request if no instance has its model. */
struct step_result models_insist(struct exchange *x);

/* ---- auction.c ---- */

/* STEP_BIDS: asks for bids, unless the balancer's choice stands. The winner becomes
 * x->attempt.picked. */
struct step_result auction_start(struct exchange *x);
/* Call it on the caller's node when the request begins to wait for a slot. */
void auction_on_wait(struct exchange *x);
void auction_cancel(struct auction *a);
/* Records how the attempt has ended. Both are false if, for example, the request has moved. */
void auction_on_result(struct auction *a, bool is_good, bool is_refused);
void auction_on_down(struct auction *a); /* instead, if the winner has refused the connection */
/* On an instance's node: computes the bid for the hashes that another node has sent, as text.
 * Returns an empty slice if they are not valid. */
struct gs_slice auction_answer(struct worker *w, const struct endpoint *e, uint64_t caller,
                               struct gs_slice hashes, char out[static BID_TEXT]);

/* ---- wait.c ---- */

/* Reads the claim of another node's request; h is its head as it has arrived. Returns false if the
 * request was handed back. */
bool wait_on_request(struct exchange *x, const struct head *h);
/* STEP_SLOT: takes a slot at the attempt's instance, which is on this node, or waits for one. */
struct step_result wait_for_slot(struct exchange *x);
/* Call it when a report of the instance's node has set x->wait. */
void wait_on_report(struct exchange *x);
/* An upload extends a rule's timeout by more_ms. This limits that extension, so that the request
 * has its slot no longer than the timeout. Returns 0 if that time is over. */
uint64_t wait_limit_extension(const struct exchange *x, uint64_t more_ms);
/* Call it when the body is complete during a wait here. It may show that no slot is needed. */
void wait_on_body_end(struct exchange *x);
/* Ends a wait, here or at another node, that has held up the body for timeouts.body_idle. */
void wait_on_stalled_upload(struct exchange *x);
void wait_on_response(struct exchange *x); /* the final headers have arrived */
void wait_on_data(struct exchange *x);     /* of the response's body */
void wait_on_wake(struct worker *w);
/* Call it for a new snapshot, and when the worker begins to drain. */
void wait_review(struct worker *w);

/* Does the request wait for a slot now? Another node may never report the end of a wait, for
 * example because it has died. So a wait also ends with its attempt, and with any response. */
static inline bool
wait_is_open(const struct exchange *x)
{
    if (!x->placement || !x->attempt.tracker || gs_fsm_is(&x->fsm, X_RESPONDING))
        return false;
    return x->placement->queued_ns != 0 && x->placement->dequeued_ns == 0;
}

/* Does the request have one of an instance's `slots` now, here or at another node? */
static inline bool
wait_has_slot(const struct exchange *x)
{
    return x->placement && x->placement->takes_slot && x->attempt.upstream && !wait_is_open(x);
}

/* Has the attempt waited for a slot, and then failed before the instance got it? That happens to
 * the whole queue of an instance that dies. No instance has worked on those requests, so their
 * retries add no load, and maxRetries must not refuse them. */
static inline bool
wait_was_in_vain(const struct exchange *x, enum request_progress progress)
{
    return x->placement && x->placement->queued_ns != 0 && progress == REQUEST_UNPROCESSED;
}

/* Returns how long the attempt has waited for a slot. If it has got none, the wait lasted until
 * end_ns. It requires p->queued_ns. */
static inline uint64_t
wait_us(const struct placement *p, uint64_t end_ns)
{
    end_ns = p->dequeued_ns ?: end_ns;
    return end_ns > p->queued_ns ? (end_ns - p->queued_ns) / 1000 : 0;
}
