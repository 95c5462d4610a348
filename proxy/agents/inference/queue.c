/* queue.c - a round robin over the lines of the callers. A line exists only while it has a ticket,
 * so there are at most SLOT_WAITING_MAX, and a linear search is fast enough. */
#include "proxy/agents/inference/queue.h"

#include <gossamer/base/alloc.h>

struct line {
    struct gs_list link;
    struct gs_list tickets; /* the oldest first */
    uint64_t caller;
    uint32_t count;
    /* When this caller last gave a request up, and after how long. Each line has its own, so that
     * an impatient caller does not change the order for others. */
    uint64_t gave_up_ms, patience_ms;
};

static struct line *
line_of(const struct gs_list *link)
{
    return GS_LIST_ENTRY((struct gs_list *)(uintptr_t)link, struct line, link);
}

static struct line *
find_line(const struct queue *q, uint64_t caller)
{
    GS_LIST_EACH(n, &q->lines) {
        if (line_of(n)->caller == caller)
            return line_of(n);
    }
    return NULL;
}

static bool
has_free_slot(const struct queue *q)
{
    return q->slots == 0 || q->in_flight < q->slots;
}

void
queue_init(struct queue *q)
{
    *q = (struct queue){ .slots = 0 };
    gs_list_init(&q->lines);
}

/* The request is served in its line's turn number `turn`. Until then, every other line has at most
 * as many turns. */
uint32_t
queue_position(const struct queue *q, uint64_t caller)
{
    const struct line *own = find_line(q, caller);
    uint32_t turn = own ? own->count + 1 : 1, position = 1;

    if (q->waiting == 0 && has_free_slot(q))
        return 0;
    GS_LIST_EACH(n, &q->lines)
        position += line_of(n)->count < turn ? line_of(n)->count : turn;
    return position;
}

static void
stop_waiting(struct queue *q, struct ticket *t, enum ticket_state next)
{
    struct line *l = t->line;

    GS_ASSERT(t->state == TICKET_WAITING);
    GS_ASSERT(q->waiting >= l->count);
    gs_list_remove(&t->link);
    t->line = NULL;
    t->state = next;
    q->waiting--;
    if (--l->count > 0)
        return;
    GS_ASSERT(gs_list_empty(&l->tickets));
    gs_list_remove(&l->link);
    gs_free(l);
}

/* In a tie the newcomer's own line loses, so that no request is displaced by an equal one. */
static struct ticket *
drop_from_longest(struct queue *q, struct line *longest)
{
    struct ticket *newest;

    GS_LIST_EACH(n, &q->lines)
        longest = line_of(n)->count > longest->count ? line_of(n) : longest;
    newest = GS_LIST_ENTRY(longest->tickets.prev, struct ticket, link);
    stop_waiting(q, newest, TICKET_DROPPED);
    return newest;
}

struct ticket *
queue_enter(struct queue *q, struct ticket *t, uint64_t caller, uint64_t now_ms)
{
    struct line *l;

    GS_ASSERT(t->state == TICKET_OUTSIDE);
    gs_list_init(&t->link);
    t->caller = caller;
    t->since_ms = now_ms;
    if (q->waiting == 0 && has_free_slot(q)) {
        t->state = TICKET_SERVED;
        q->in_flight++;
        return NULL;
    }
    if (!(l = find_line(q, caller))) {
        l = gs_zalloc(sizeof(*l));
        l->caller = caller;
        gs_list_init(&l->tickets);
        gs_list_push_back(&q->lines, &l->link);
    }
    gs_list_push_back(&l->tickets, &t->link);
    t->line = l;
    t->state = TICKET_WAITING;
    l->count++;
    return ++q->waiting > SLOT_WAITING_MAX ? drop_from_longest(q, l) : NULL;
}

void
queue_on_gave_up(struct queue *q, const struct ticket *t, uint64_t now_ms)
{
    struct line *l = find_line(q, t->caller);

    if (!l || now_ms <= t->since_ms)
        return;
    l->gave_up_ms = now_ms;
    l->patience_ms = now_ms - t->since_ms;
}

void
queue_leave(struct queue *q, struct ticket *t)
{
    if (t->state == TICKET_WAITING) {
        stop_waiting(q, t, TICKET_OUTSIDE);
    } else if (t->state == TICKET_SERVED) {
        GS_ASSERT(q->in_flight > 0);
        q->in_flight--;
    }
    t->state = TICKET_OUTSIDE;
}

struct ticket *
queue_withdraw(struct queue *q, uint64_t caller, uint32_t id)
{
    struct line *l = find_line(q, caller);

    if (!l)
        return NULL;
    GS_LIST_EACH_ENTRY(struct ticket, t, &l->tickets, link) {
        if (t->id == id) {
            stop_waiting(q, t, TICKET_WITHDRAWN);
            return t;
        }
    }
    return NULL;
}

/* A request that has used up a quarter of the caller's patience may not be answered in time. But
 * one that has waited twice as long as that patience evidently has more, and keeps its place. */
static struct ticket *
next_of_line(struct line *l, uint64_t now_ms)
{
    struct ticket *oldest = GS_LIST_ENTRY(l->tickets.next, struct ticket, link);
    bool is_at_risk = now_ms > oldest->since_ms + l->patience_ms / 4 &&
                      now_ms < oldest->since_ms + 2 * l->patience_ms;

    if (is_at_risk && now_ms < l->gave_up_ms + 2 * l->patience_ms)
        return GS_LIST_ENTRY(l->tickets.prev, struct ticket, link);
    return oldest;
}

struct ticket *
queue_next(struct queue *q, uint64_t now_ms)
{
    struct ticket *next;
    struct line *l;

    GS_ASSERT((q->waiting == 0) == gs_list_empty(&q->lines));
    if (q->waiting == 0 || !has_free_slot(q))
        return NULL;
    l = line_of(gs_list_pop_front(&q->lines));
    gs_list_push_back(&q->lines, &l->link);
    next = next_of_line(l, now_ms);
    stop_waiting(q, next, TICKET_SERVED);
    q->in_flight++;
    return next;
}
