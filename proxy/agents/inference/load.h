/* load.h - what this node knows about the load of each of its instances. Every request to an
 * instance passes its node, so the knowledge is exact: the requests in flight and in the queue, and
 * the prompts that the instance has been sent, whoever has called.
 *
 * All workers share this state, under one lock. It belongs to an address, not to an endpoint,
 * because one server may be an instance of several services. It is not passed on in a take-over. */
#pragma once

#include "proxy/agents/inference/bid.h"
#include "proxy/agents/inference/queue.h"
#include "proxy/state/local.h"

struct stay { /* one request at an instance. Zeroed at first; only load.c writes it */
    struct ticket ticket;
    struct load *load; /* NULL: the request is at no instance */
    struct worker *worker;
    uint32_t unread_blocks; /* its share of bid.unread_blocks */
    uint32_t new_blocks;    /* of its prompt, whether or not the instance has read them */
    uint64_t served_ns;     /* when it got its slot */
};

struct loads *loads_new(void);
void loads_free(struct loads *all);

/* In all of these, e is an instance on this node, and `caller` identifies a line of its queue. */
struct bid load_bid(struct worker *w, const struct endpoint *e, uint64_t caller,
                    const struct prefix *p);
/* Returns TICKET_SERVED, TICKET_WAITING or TICKET_DROPPED. When a wait ends, the worker is woken,
 * and load_take_ready() returns the stay. Call load_leave() in every case. */
enum ticket_state load_enter(struct worker *w, const struct endpoint *e, uint64_t caller,
                             const struct claim *c, struct stay *s);
/* Ends the wait of the caller's request with this claim.id, if it still waits. */
void load_withdraw(struct worker *w, const struct gs_addr *instance, uint64_t caller, uint32_t id);
/* Records the request's prompt, and returns how many of its blocks the instance had seen before. */
uint32_t load_add_prompt(struct stay *s, const struct prefix *p);
/* Forgets the blocks that were new in load_add_prompt(), for a request that was never sent. */
void load_forget_prompt(struct stay *s, const struct prefix *p);
/* Forgets the whole prompt, so that it does not draw the caller's retry to the same instance. Other
 * conversations with the same beginning are still found, by their later hashes. */
void load_on_refusal(struct stay *s, const struct prefix *p);
/* Returns the next stay of this worker that no longer waits, or NULL. Its ticket has the result. */
struct stay *load_take_ready(struct worker *w);
void load_set_slots(struct stay *s, uint32_t slots); /* for an instance whose setting has changed */
/* Returns after how many seconds a request that got no slot might have more luck; at least 1. */
uint32_t load_retry_after_s(const struct stay *s);

/* Call it at the first byte of the response's body. Only the time to that of a stream shows how
 * fast the instance reads, because any other response begins after the last token. */
void load_on_body(struct stay *s);
void load_on_stream(struct stay *s);
/* Call it before load_leave() if the instance has served the request well. */
void load_on_success(struct stay *s);
/* Call it before load_leave() if the caller has left, or its time is over, before the answer. */
void load_on_gave_up(struct stay *s);
void load_leave(struct stay *s); /* does nothing if s->load is NULL */

/* ---- lists of models that change ---- */

void loads_mark_stale(struct worker *w); /* see proxy_take_stale_models() */
/* A program pulls a model and calls it at once, but the instance's new list takes seconds to reach
 * this node. So for that time, the caller's node remembers where the pull went. `model` is a
 * claim.model, and `endpoint` an endpoint.hash. loads_find_pull() returns that, or 0. */
void loads_put_pull(struct worker *w, uint32_t model, uint64_t endpoint);
uint64_t loads_find_pull(struct worker *w, uint32_t model);
