/* background.c - remembers the calls that await their usage, and queues the usages that polls
 * show. */
#include "proxy/agents/budgets/background.h"

#include <pthread.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/limits/spending.h>

#include "proxy/agents/budgets/cost.h"
#include "proxy/agents/budgets/recording.h"

#define DAY_MS UINT64_C(86400000)

struct pending {
    struct background_call call; /* it owns the row and the receipt */
    bool is_saved;
};

struct background {
    pthread_mutex_t lock;
    GS_VEC(struct pending) pending; /* oldest first */
    GS_VEC(uint64_t) forgotten;     /* the keys of saved calls, until they are taken as changes */
    bool has_unsaved;
    GS_VEC(struct background_usage) polls;
    uint64_t polled[BACKGROUND_POLLS_MAX]; /* the keys of recent polls, each at its remainder */
    struct gs_wake *wake;
};

struct background *
background_new(void)
{
    struct background *b = gs_zalloc(sizeof(*b));

    (void)pthread_mutex_init(&b->lock, NULL);
    return b;
}

static void
call_fini(const struct background_call *call)
{
    gs_free(call->row);
    gs_free((void *)(uintptr_t)call->receipt.ptr);
}

static struct gs_slice
copy_of(struct gs_slice bytes)
{
    char *copy = gs_alloc(bytes.len + 1);

    (void)gs_slice_copy(copy, bytes);
    return gs_slice(copy, bytes.len);
}

/* These two need the lock. The caller owns the result. */
static struct background_call
forget(struct background *b, size_t at)
{
    struct background_call call = b->pending.items[at].call;

    if (b->forgotten.count < 2 * (size_t)BACKGROUND_CALLS_MAX)
        *GS_VEC_PUSH(&b->forgotten) = call.key;
    GS_VEC_REMOVE(&b->pending, at);
    return call;
}

static void
remember(struct background *b, struct pending p)
{
    if (b->pending.count == BACKGROUND_CALLS_MAX) {
        struct background_call oldest = forget(b, 0);

        call_fini(&oldest);
    }
    *GS_VEC_PUSH(&b->pending) = p;
    b->has_unsaved |= !p.is_saved;
}

void
background_free(struct background *b)
{
    if (!b)
        return;
    GS_VEC_EACH(const struct pending, p, &b->pending)
        call_fini(&p->call);
    gs_free(b->forgotten.items);
    gs_free(b->pending.items);
    gs_free(b->polls.items);
    (void)pthread_mutex_destroy(&b->lock);
    gs_free(b);
}

/* ---- workers ---- */

/* The key has the service, or a caller could poll a server of its own for a cheaper usage. */
static uint64_t
key_of(const struct exchange *x, uint64_t id)
{
    struct gs_slice service = recording_service_of(x);

    return gs_hash(service.ptr, service.len, id);
}

/* Returns the index of the newest call with this key, or the count. It needs the lock. */
static size_t
find(const struct background *b, uint64_t key)
{
    for (size_t i = b->pending.count; i > 0; i--) {
        if (b->pending.items[i - 1].call.key == key)
            return i - 1;
    }
    return b->pending.count;
}

void
background_remember(struct exchange *x, uint64_t id, const struct model_use *u)
{
    struct background *b = x->worker->proxy->background;
    const struct spending *clock = x->worker->proxy->opts.spending;
    struct background_call call = {
        .key = key_of(x, id),
        .wall_ms = clock ? spending_wall_ms(clock, x->worker->loop->now_ms) : 0,
        .row = cost_copy_row(x, u)
    };
    GS_BUF_LOCAL(receipt, SIZE_MAX);

    memset(call.row->n, 0, sizeof(call.row->n));
    if (x->route.charge)
        spending_receipt(x->route.charge, cost_for_budgets(x, u).estimated, &receipt);
    call.receipt = copy_of(gs_buf_slice(&receipt));
    (void)pthread_mutex_lock(&b->lock);
    remember(b, (struct pending){ call });
    (void)pthread_mutex_unlock(&b->lock);
}

void
background_on_counted(struct exchange *x, uint64_t id, const struct model_use *u)
{
    struct background *b = x->worker->proxy->background;
    struct call_row *row = cost_copy_row(x, u);
    size_t at;

    (void)pthread_mutex_lock(&b->lock);
    at = find(b, key_of(x, id));
    if (at < b->pending.count) {
        memcpy(b->pending.items[at].call.row->n, row->n, sizeof(row->n));
        b->pending.items[at].is_saved = false;
        b->has_unsaved = true;
    }
    (void)pthread_mutex_unlock(&b->lock);
    gs_free(row);
}

void
background_on_poll(struct exchange *x, uint64_t id, const struct model_use *u)
{
    struct background *b = x->worker->proxy->background;
    struct background_usage usage = { .key = key_of(x, id),
                                      .tier = u->tier,
                                      .tokens = u->exact,
                                      .is_passed_on = x->attempt.is_inner };
    uint64_t *polled = &b->polled[usage.key % BACKGROUND_POLLS_MAX];
    bool is_news;

    (void)snprintf(usage.model, sizeof(usage.model), "%s", u->model);
    (void)pthread_mutex_lock(&b->lock);
    is_news =
        find(b, usage.key) < b->pending.count || (*polled != usage.key && !usage.is_passed_on);
    if (is_news && b->wake && b->polls.count < BACKGROUND_POLLS_MAX) {
        *polled = usage.key;
        *GS_VEC_PUSH(&b->polls) = usage;
        gs_wake_send(b->wake);
    }
    (void)pthread_mutex_unlock(&b->lock);
}

/* ---- the control thread ---- */

void
background_set_wake(struct proxy *p, struct gs_wake *wake)
{
    (void)pthread_mutex_lock(&p->background->lock);
    p->background->wake = wake;
    (void)pthread_mutex_unlock(&p->background->lock);
}

bool
background_next_poll(struct proxy *p, struct background_usage *out)
{
    struct background *b = p->background;
    bool has_one;

    (void)pthread_mutex_lock(&b->lock);
    has_one = b->polls.count > 0;
    if (has_one)
        *out = b->polls.items[--b->polls.count];
    (void)pthread_mutex_unlock(&b->lock);
    return has_one;
}

/* The correction belongs to the day of the estimate, which it would otherwise not replace. */
static void
correct_totals(struct proxy *p, const struct background_call *call, const struct price *price,
               const struct model_use *u)
{
    struct call_row row = cost_correction(p, call->row, price, u);
    char time[GS_TIME_TEXT];

    recording_add(p, &row, gs_slice_before(gs_slice_str(gs_time_text(call->wall_ms, time)), 'T'));
}

bool
background_correct(struct proxy *p, const struct price_table *prices,
                   const struct background_usage *u)
{
    const struct model_use use = { .model = u->model, .exact = u->tokens, .tier = u->tier };
    struct background *b = p->background;
    struct background_call call = { .row = NULL };
    struct price assumed = { .above = 0 };
    const struct price *price;
    struct gs_slice model;
    size_t at;

    (void)pthread_mutex_lock(&b->lock);
    at = find(b, u->key);
    if (at < b->pending.count)
        call = forget(b, at);
    (void)pthread_mutex_unlock(&b->lock);
    if (!call.row)
        return false;
    model = u->model[0] ? gs_slice_str(u->model) : call.row->texts[CALL_NAME];
    price = prices_find(prices, call.row->texts[CALL_PROVIDER], model);
    if (prices && !price)
        assumed = prices_assume(prices, gs_slice_str(u->model));
    if (call.row->n[TOTAL_CALLS] > 0)
        correct_totals(p, &call, price, &use);
    if (call.receipt.len > 0)
        spending_correct(p->opts.spending, call.receipt, cost_at(price ?: &assumed, &use).counted);
    call_fini(&call);
    return true;
}

void
background_take_changes(struct proxy *p,
                        void (*visit)(void *arg, const struct background_call *call), void *arg)
{
    struct background *b = p->background;

    (void)pthread_mutex_lock(&b->lock);
    for (size_t i = 0; i < b->forgotten.count; i++)
        visit(arg, &(struct background_call){ b->forgotten.items[i] });
    for (size_t i = 0; b->has_unsaved && i < b->pending.count; i++) {
        if (!b->pending.items[i].is_saved)
            visit(arg, &b->pending.items[i].call);
        b->pending.items[i].is_saved = true;
    }
    b->forgotten.count = 0;
    b->has_unsaved = false;
    (void)pthread_mutex_unlock(&b->lock);
}

void
background_restore(struct proxy *p, const struct background_call *call)
{
    struct background *b = p->background;

    (void)pthread_mutex_lock(&b->lock);
    if (find(b, call->key) == b->pending.count)
        remember(b, (struct pending){ { call->key, call->wall_ms, call_row_copy(call->row),
                                        copy_of(call->receipt) },
                                      true });
    (void)pthread_mutex_unlock(&b->lock);
}
