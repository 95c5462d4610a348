/* queue.h - the slots of one instance, and the requests that wait for them. Callers take turns, so
 * that a batch job cannot starve a chat: each caller has a line of its own, and a free slot goes to
 * the oldest request of the next line.
 *
 *     batch: 200 requests ─┐
 *     chat:    1 request  ─┼─▶ in turn ─▶ slots       the chat's request gets the second free slot
 *
 * Suppose that a caller gives up after 30 s, and that its line is that long. Each slot then goes to
 * a request that is about to be given up, so the instance works all the time, and answers nobody.
 * So once a caller has given up, its line serves the newest request first for a while. That is the
 * adaptive LIFO of Maurer, "Fail at Scale" (ACM Queue, 2015).
 *
 * The functions take no lock and read no clock; load.c does that. */
#pragma once

#include <stdint.h>

#include <gossamer/base/list.h>
#include <gossamer/limits/inference.h>

/*     OUTSIDE ──queue_enter──▶ WAITING ──queue_next──▶ SERVED ──queue_leave──▶ OUTSIDE
 *                                 ├── the queue is full ──▶ DROPPED
 *                                 └── queue_withdraw ─────▶ WITHDRAWN */
enum ticket_state {
    TICKET_OUTSIDE,
    TICKET_WAITING,
    TICKET_SERVED,
    TICKET_DROPPED,
    TICKET_WITHDRAWN
};

struct ticket {          /* one request's place; its owner embeds it */
    struct gs_list link; /* in its line while it waits. At other times the owner may use it */
    struct line *line;
    enum ticket_state state;
    uint32_t id;               /* set by the owner, for queue_withdraw() */
    uint64_t caller, since_ms; /* as given to queue_enter() */
};

struct queue {
    uint32_t slots; /* 0: no limit. It may be changed at any time; call queue_next() then */
    uint32_t in_flight, waiting;
    struct gs_list lines; /* the first one has the next turn */
};

void queue_init(struct queue *q);
/* Returns the place that a new request of this caller would get, from 1, or 0 if a slot is free.
 * `caller` is any number that identifies the caller. */
uint32_t queue_position(const struct queue *q, uint64_t caller);
/* Gives the ticket a slot, or lets it wait. If more than SLOT_WAITING_MAX tickets would wait, the
 * caller with the most of them loses its newest one, which may be t. Returns that ticket, or
 * NULL. */
struct ticket *queue_enter(struct queue *q, struct ticket *t, uint64_t caller, uint64_t now_ms);
/* The ticket's caller has given up before it got an answer. Call this before queue_leave(). */
void queue_on_gave_up(struct queue *q, const struct ticket *t, uint64_t now_ms);
void queue_leave(struct queue *q, struct ticket *t); /* in any state; call queue_next() then */
/* Ends the wait of the caller's ticket with this id, and returns it. NULL: no such ticket waits. */
struct ticket *queue_withdraw(struct queue *q, uint64_t caller, uint32_t id);
/* If a slot is free, gives it to the ticket that has the turn, and returns that. Otherwise NULL. */
struct ticket *queue_next(struct queue *q, uint64_t now_ms);
