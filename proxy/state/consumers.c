/* consumers.c - chooses which connections and streams to close first when memory is short. */
#include "proxy/state/consumers.h"

#include <stdlib.h>

#include <gossamer/limits/requests.h>

/* This is added to each wait, so that consumers with short waits are ranked by their size. */
#define WAIT_MIN_MS 10
/* A longer wait counts as this long, so that bytes times wait cannot overflow. */
#define WAIT_MAX_MS 3600000
/* When we choose what to close, time spent waiting for the server is divided by this number. It
 * counts less than time spent waiting for the client, because other callers may be keeping the
 * server busy. */
#define QUIET_DIVISOR 8
/* A wait for the server counts only up to this time, because a longer wait may be normal, as for a
 * model's first token. */
#define QUIET_MAX_MS 2000
/* A shared connection carries many callers' requests, so its rank is divided by this number, and it
 * is closed late. */
#define SHARED_DIVISOR 1024

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

void
consumers_add(struct consumers *to, uint64_t caller, struct conn_usage u, struct gs_list *link,
              conn_shed_cb shed)
{
    struct consumer h = { u, caller, link, shed, .order = to->all.count };

    h.usage.stalled_ms -= u.stalled_ms < to->late_ms ? u.stalled_ms : to->late_ms;
    h.usage.quiet_ms -= u.quiet_ms < to->late_ms ? u.quiet_ms : to->late_ms;
    h.has_stalled =
        h.usage.stalled_ms >= OVERLOAD_CHECK_MS || h.usage.quiet_ms >= OVERLOAD_QUIET_MS;
    if (u.bytes > 0)
        *GS_VEC_PUSH(&to->all) = h;
}

static void
on_stream(struct conn_usage u, struct gs_list *link, conn_shed_cb shed, void *consumers)
{
    consumers_add(consumers, 0, u, link, shed);
}

void
consumers_add_conn(struct consumers *to, struct conn *c, struct conn_usage u,
                   uint64_t (*caller_of)(struct conn *c))
{
    size_t first = to->all.count;

    consumers_add(to, 0, u, &c->link, conn_shed);
    if (c->protocol->list_streams)
        c->protocol->list_streams(c, on_stream, to);
    for (size_t i = first; i < to->all.count; i++)
        to->all.items[i].caller = i == first ? caller_of(c) : to->all.items[first].caller;
}

void
consumers_add_link(struct consumers *to, const struct h2 *m, struct gs_list *link,
                   conn_shed_cb shed, conn_shed_cb shed_waiting)
{
    struct conn_usage u = h2_usage(m);
    bool has_stalled = u.stalled_ms >= OVERLOAD_CHECK_MS + to->late_ms;

    if (!has_stalled)
        u.bytes = h2_waiting_bytes(m);
    consumers_add(to, CONSUMER_NODE, u, link, has_stalled ? shed : shed_waiting);
}

struct conn_usage
consumers_add_waiting(struct consumers *to, uint64_t caller, const struct h2 *m,
                      struct gs_list *link, conn_shed_cb shed_waiting)
{
    struct conn_usage rest = h2_usage(m), waiting = rest;

    waiting.bytes = h2_waiting_bytes(m);
    waiting.shared = false;
    waiting.stalled_ms = GS_MAX(rest.stalled_ms, OVERLOAD_CHECK_MS + to->late_ms);
    consumers_add(to, caller, waiting, link, shed_waiting);
    rest.bytes -= waiting.bytes;
    return rest;
}

static uint64_t
quiet_ms_of(const struct conn_usage *u)
{
    return u->quiet_ms < QUIET_MAX_MS ? u->quiet_ms : QUIET_MAX_MS;
}

static uint64_t
rank_of(const struct conn_usage *u)
{
    uint64_t wait_ms = u->stalled_ms < WAIT_MAX_MS ? u->stalled_ms : WAIT_MAX_MS;

    if (u->bytes > OVERLOAD_WAITING_BYTES && u->quiet_ms >= OVERLOAD_CHECK_MS)
        wait_ms += quiet_ms_of(u) / QUIET_DIVISOR;
    return u->bytes * (WAIT_MIN_MS + wait_ms) / (u->shared ? SHARED_DIVISOR : 1);
}

static int
by_caller_and_endpoint(const void *a, const void *b)
{
    const struct consumer *x = a, *y = b;

    return COMPARE(x->caller, y->caller) ?: COMPARE(x->usage.endpoint, y->usage.endpoint);
}

static int
by_set_bytes(const void *a, const void *b)
{
    const struct consumer *x = a, *y = b;

    return COMPARE(x->set_bytes, y->set_bytes) ?: COMPARE(x->set_order, y->set_order);
}

static int
by_rank(const void *a, const void *b)
{
    const struct consumer *x = a, *y = b;
    uint64_t x_rank = rank_of(&x->usage), y_rank = rank_of(&y->usage);

    if (x->group != y->group)
        return COMPARE(x->group, y->group);
    return COMPARE(y_rank, x_rank) ?: COMPARE(x->order, y->order);
}

enum set_key { SAME_CALLER, SAME_ENDPOINT, ALONE };

static void
sum_set(struct consumer *set, size_t count, enum set_key key)
{
    size_t bytes = 0, stalled = 0, order = SIZE_MAX;
    uint64_t waited = 0; /* bytes times milliseconds */

    for (const struct consumer *h = set; h < set + count; h++) {
        bytes += h->usage.bytes;
        stalled += h->usage.stalled_ms > 0 ? h->usage.bytes : 0;
        waited += h->usage.stalled_ms > 0 ? 0 : h->usage.bytes * quiet_ms_of(&h->usage);
        order = h->order < order ? h->order : order;
    }
    for (struct consumer *h = set; h < set + count; h++) {
        h->set_bytes = bytes;
        h->set_order = order;
        if (h->usage.stalled_ms > 0)
            continue;
        if (key == SAME_CALLER && stalled > bytes / 4)
            h->usage.quiet_ms = 0;
        else if (key == SAME_ENDPOINT && h->usage.endpoint != 0)
            h->usage.quiet_ms = waited / (bytes - stalled);
    }
}

/* Groups the consumers into sets by `key`, and spares the smallest sets from being closed, as long
 * as those hold at most `most` bytes together. */
static void
spare_small_sets(struct consumer *items, size_t count, enum set_key key, size_t most)
{
    size_t so_far = 0;

    qsort(items, count, sizeof(*items), by_caller_and_endpoint);
    for (size_t first = 0, end; first < count; first = end) {
        for (end = first; end < count && items[end].caller == items[first].caller; end++) {
            if ((key == ALONE && end > first) ||
                (key == SAME_ENDPOINT && items[end].usage.endpoint != items[first].usage.endpoint))
                break;
        }
        sum_set(items + first, end - first, key);
    }
    qsort(items, count, sizeof(*items), by_set_bytes);
    for (struct consumer *h = items; h < items + count; h++) {
        if (h->group != GROUP_LARGE || (key == SAME_ENDPOINT && h->usage.endpoint == 0))
            continue;
        if (h == items || h->set_order != h[-1].set_order)
            so_far += h->set_bytes;
        if (so_far <= most)
            h->group = GROUP_SMALL;
    }
}

size_t
consumers_sort(struct consumers *h, size_t held_bytes)
{
    struct consumer *items = h->all.items;
    size_t count = h->all.count, spared = 0;

    if (count == 0)
        return 0;
    for (size_t i = 0; i < count; i++)
        items[i].group = items[i].caller == CONSUMER_STRANGER ? GROUP_STRANGERS : GROUP_LARGE;
    spare_small_sets(items, count, SAME_CALLER, held_bytes / 4);
    spare_small_sets(items, count, SAME_ENDPOINT, held_bytes / 8);
    spare_small_sets(items, count, ALONE, held_bytes / 16);
    qsort(items, count, sizeof(*items), by_rank);
    for (size_t i = 0; i < count; i++)
        spared += items[i].group == GROUP_SMALL;
    return count - spared;
}
