/* holders.c - see holders.h. */
#include "proxy/state/holders.h"

#include <stdlib.h>

#include <gossamer/limits.h>

#define WAIT_MIN_MS 10      /* shorter waits mean nothing, so the size decides */
#define WAIT_MAX_MS 3600000 /* prevents an overflow */
#define QUIET_DIVISOR 8     /* a wait for the server counts less: others may keep the server busy */
#define QUIET_MAX_MS 2000   /* and a longer one may be usual, as for a model's first token */
#define SHARED_DIVISOR 1024 /* closing such a connection ends the requests of many callers */

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

void
holders_add(struct holders *to, uint64_t caller, struct conn_usage u, struct gs_list *link,
            conn_shed_cb shed)
{
    struct holder h = { u, caller, link, shed, .order = to->all.count };

    if (u.bytes > 0)
        *GS_VEC_PUSH(&to->all) = h;
}

static void
on_stream(struct conn_usage u, struct gs_list *link, conn_shed_cb shed, void *holders)
{
    holders_add(holders, 0, u, link, shed);
}

void
holders_add_conn(struct holders *to, struct conn *c, struct conn_usage u,
                 uint64_t (*caller_of)(struct conn *c))
{
    size_t first = to->all.count;

    holders_add(to, 0, u, &c->link, conn_shed);
    if (c->protocol->list_streams)
        c->protocol->list_streams(c, on_stream, to);
    for (size_t i = first; i < to->all.count; i++)
        to->all.items[i].caller = i == first ? caller_of(c) : to->all.items[first].caller;
}

static uint64_t
rank_of(const struct conn_usage *u)
{
    uint64_t wait_ms = u->stalled_ms < WAIT_MAX_MS ? u->stalled_ms : WAIT_MAX_MS;

    if (u->bytes > BUDGET_WAITING_BYTES && u->quiet_ms >= BUDGET_CHECK_MS)
        wait_ms += (u->quiet_ms < QUIET_MAX_MS ? u->quiet_ms : QUIET_MAX_MS) / QUIET_DIVISOR;
    return u->bytes * (WAIT_MIN_MS + wait_ms) / (u->shared ? SHARED_DIVISOR : 1);
}

static int
by_caller(const void *a, const void *b)
{
    const struct holder *x = a, *y = b;

    return COMPARE(x->caller, y->caller) ?: COMPARE(x->order, y->order);
}

static int
by_caller_bytes(const void *a, const void *b)
{
    const struct holder *x = a, *y = b;

    return COMPARE(x->caller_bytes, y->caller_bytes) ?: COMPARE(x->caller_order, y->caller_order);
}

static int
by_rank(const void *a, const void *b)
{
    const struct holder *x = a, *y = b;
    uint64_t x_rank = rank_of(&x->usage), y_rank = rank_of(&y->usage);

    if (x->group != y->group)
        return COMPARE(x->group, y->group);
    return COMPARE(y_rank, x_rank) ?: COMPARE(x->order, y->order);
}

static void
sum_by_caller(struct holder *items, size_t count)
{
    qsort(items, count, sizeof(*items), by_caller);
    for (size_t first = 0, end; first < count; first = end) {
        size_t bytes = 0, stalled = 0;

        for (end = first; end < count && items[end].caller == items[first].caller; end++) {
            bytes += items[end].usage.bytes;
            stalled += items[end].usage.stalled_ms > 0 ? items[end].usage.bytes : 0;
        }
        for (size_t i = first; i < end; i++) {
            items[i].caller_bytes = bytes;
            items[i].caller_order = items[first].order;
            if (stalled > bytes / 2 && items[i].usage.stalled_ms == 0)
                items[i].usage.quiet_ms = 0;
        }
    }
}

size_t
holders_sort(struct holders *h, size_t held_bytes)
{
    struct holder *items = h->all.items;
    size_t count = h->all.count, spared = 0, so_far = 0;

    if (count == 0)
        return 0;
    sum_by_caller(items, count);
    qsort(items, count, sizeof(*items), by_caller_bytes);
    for (size_t i = 0; i < count; i++) {
        if (i == 0 || items[i].caller != items[i - 1].caller)
            so_far += items[i].caller_bytes;
        items[i].group = items[i].caller == HOLDER_STRANGER ? GROUP_STRANGERS
                         : so_far > held_bytes / 4          ? GROUP_LARGE
                                                            : GROUP_SMALL;
        spared += items[i].group == GROUP_SMALL;
    }
    qsort(items, count, sizeof(*items), by_rank);
    return count - spared;
}
