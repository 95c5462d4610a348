/* fair.c - computes each caller's share of a subset's limits (see fair.h). Workers read each
 * other's counts without a lock, so a share may be off by one for a moment. The limits themselves
 * are exact. Only the line of waiting requests has a lock, so traffic within the limits takes
 * none. */
#include "proxy/upstream/fair.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/requests.h>

#include "proxy/state/local.h"

enum fair_count { FAIR_PENDING, FAIR_REQUESTS, FAIR_COUNTS };

struct fair_ticket {     /* needs proxy.line_lock */
    struct gs_list link; /* in share.line, or in its worker's list once it is granted */
    struct worker *worker;
    struct pool_waiter *waiter;
    struct subset_usage *usage;
    uint32_t caller, max_connections, max_requests;
    bool is_granted;
};

struct share {
    struct gs_list line; /* the caller's tickets, oldest first; needs proxy.line_lock */
    _Atomic uint32_t held[FAIR_COUNTS];
    _Atomic uint32_t turn; /* the value of fair.turns when the caller was last served */
    _Atomic uint32_t peak; /* the most requests that the caller recently had or wanted at once */
    /* How many of its requests the share has refused since the caller last had none in flight. */
    _Atomic uint32_t refused;
    _Atomic uint64_t asked_ms, peak_ms;
};

struct fair {
    _Atomic uint64_t known; /* Bit i is set once a caller has used shares[i]. */
    _Atomic uint32_t turns;
    _Atomic uint64_t scarce_until_ms; /* shares apply until then, because a request was refused */
    struct share shares[FAIR_CALLERS];
};

static struct share *
share_of(const struct subset_usage *u, uint32_t caller)
{
    return &u->fair->shares[caller % FAIR_CALLERS];
}

static _Atomic uint32_t *
total_of(struct subset_usage *u, enum fair_count what)
{
    return what == FAIR_PENDING ? &u->pending : &u->requests;
}

void
fair_arrive(struct subset_usage *u, uint32_t caller, uint64_t now_ms)
{
    uint64_t bit = UINT64_C(1) << caller % FAIR_CALLERS;
    struct share *own;
    uint32_t wanted;

    if (!u->fair) {
        struct fair *none = NULL, *made = gs_zalloc(sizeof(*made));

        GS_EACH(struct share, s, made->shares, FAIR_CALLERS)
            gs_list_init(&s->line);
        if (!atomic_compare_exchange_strong(&u->fair, &none, made))
            gs_free(made);
    }
    if (!(u->fair->known & bit))
        u->fair->known |= bit;
    own = share_of(u, caller);
    wanted = own->held[FAIR_PENDING] + own->held[FAIR_REQUESTS] + 1;
    if (wanted == 1 && own->refused > 0)
        own->refused = 0;
    if (wanted >= own->peak || own->peak_ms + FAIR_ACTIVE_MS <= now_ms) {
        atomic_store_explicit(&own->peak, wanted, memory_order_relaxed);
        atomic_store_explicit(&own->peak_ms, now_ms, memory_order_relaxed);
    }
    atomic_store_explicit(&own->asked_ms, now_ms, memory_order_relaxed);
}

void
fair_free(struct subset_usage *all, size_t count)
{
    for (size_t i = 0; all && i < count; i++) {
        if (all[i].fair)
            gs_free(all[i].fair);
    }
}

/* Returns the limit for this caller. That is `max`, less the places that are kept free for other
 * active callers. The result is at least 1, unless max is 0.
 *
 * Places are kept only while they are scarce. Suppose that one agent has just finished 50 calls,
 * and another now starts 90 under a limit of 100. Nobody would gain if 40 of those were refused. */
static uint32_t
limit_for(const struct subset_usage *u, enum fair_count what, uint32_t max, uint32_t caller)
{
    const struct share *own = share_of(u, caller);
    const struct share *active[FAIR_CALLERS];
    uint32_t others = 0, share;

    if (max == 0 || own->asked_ms >= u->fair->scarce_until_ms)
        return max;
    for (uint64_t rest = u->fair->known; rest != 0; rest &= rest - 1) {
        const struct share *s = share_of(u, (uint32_t)__builtin_ctzll(rest));

        if (s != own && s->asked_ms + FAIR_ACTIVE_MS > own->asked_ms)
            active[others++] = s;
    }
    share = max > others ? max / (others + 1) : 1;
    if (own->held[what] < share)
        return max;
    for (uint32_t i = 0; i < others && max > 1; i++) {
        uint32_t peak = active[i]->peak, held = active[i]->held[what];
        uint32_t kept = peak < share ? peak : share;

        max -= kept > held ? kept - held : 0;
    }
    return max;
}

static bool
take(struct subset_usage *u, enum fair_count what, uint32_t max, uint32_t caller)
{
    struct share *own = share_of(u, caller);

    if (!usage_take(total_of(u, what), max))
        return false;
    own->held[what]++;
    if (what == FAIR_REQUESTS && u->pending > 0)
        own->turn = ++u->fair->turns;
    return true;
}

/* A refusal shows that places are scarce only if the refused requests would have exceeded the limit
 * itself. Otherwise the shares would prolong themselves with their own refusals, and one overflow
 * would make every later burst lose calls. */
static bool
take_of_share(struct subset_usage *u, enum fair_count what, uint32_t max, uint32_t caller)
{
    struct share *own = share_of(u, caller);

    if (take(u, what, limit_for(u, what, max, caller), caller))
        return true;
    if (*total_of(u, what) + ++own->refused > max) {
        own->refused = 0;
        u->fair->scarce_until_ms = own->asked_ms + FAIR_ACTIVE_MS;
    }
    return false;
}

static void
release(struct subset_usage *u, enum fair_count what, uint32_t caller)
{
    usage_release(&share_of(u, caller)->held[what]);
    usage_release(total_of(u, what));
}

bool
fair_take(struct subset_usage *u, uint32_t max, uint32_t caller)
{
    return take_of_share(u, FAIR_REQUESTS, max, caller);
}

bool
fair_take_any(struct subset_usage *u, uint32_t max, uint32_t caller)
{
    return take(u, FAIR_REQUESTS, max, caller);
}

void
fair_release(struct subset_usage *u, uint32_t caller)
{
    release(u, FAIR_REQUESTS, caller);
}

bool
fair_others_wait(const struct subset_usage *u, uint32_t caller)
{
    return u->pending > share_of(u, caller)->held[FAIR_PENDING];
}

/* The caller with the fewest requests in flight goes first, then the one whose last turn is
 * oldest. */
uint64_t
fair_rank(const struct subset_usage *u, uint32_t caller)
{
    const struct share *s = share_of(u, caller);
    uint32_t turn = s->turn;

    return (uint64_t)s->held[FAIR_REQUESTS] << 32 | (UINT32_MAX - (u->fair->turns - turn));
}

/* ---- the line ----
 *
 * No wake-up is lost, because both sides write before they read, in sequential consistency. A
 * request first counts itself as pending, and then looks for room. Whoever frees room does that
 * first, and then looks for pending requests. So at least one of them sees the other. */

static bool
has_room(const struct fair_ticket *t)
{
    return (t->max_connections == 0 || t->usage->connections < t->max_connections) &&
           (t->max_requests == 0 || t->usage->requests < t->max_requests);
}

/* Returns the ticket whose turn it is, or NULL if there is room for none. Each has its own limits,
 * because a DestinationRule may apply to only some callers. */
static struct fair_ticket *
find_next(const struct subset_usage *u)
{
    struct fair_ticket *best = NULL;

    for (uint64_t rest = u->fair->known; rest != 0; rest &= rest - 1) {
        const struct gs_list *line = &share_of(u, (uint32_t)__builtin_ctzll(rest))->line;
        struct fair_ticket *t;

        if (gs_list_empty(line))
            continue;
        t = GS_LIST_ENTRY(line->next, struct fair_ticket, link);
        if (has_room(t) && (!best || fair_rank(u, t->caller) < fair_rank(u, best->caller)))
            best = t;
    }
    return best;
}

/* Takes each free place for a waiting request before it wakes that request's worker. Otherwise the
 * new requests of a busy worker would always be faster. The caller holds the lock. */
static void
grant_places(struct subset_usage *u)
{
    struct fair_ticket *t;

    while ((t = find_next(u))) {
        if (!usage_take(&u->connections, t->max_connections))
            continue;
        if (!take(u, FAIR_REQUESTS, t->max_requests, t->caller)) {
            usage_release(&u->connections);
            continue;
        }
        release(u, FAIR_PENDING, t->caller);
        t->is_granted = true;
        gs_list_remove(&t->link);
        gs_list_push_back(&t->worker->upstream.granted, &t->link);
        worker_wake(t->worker);
    }
}

void
fair_serve_line(struct proxy *p, struct subset_usage *u)
{
    if (u->pending == 0)
        return;
    (void)pthread_mutex_lock(&p->line_lock);
    grant_places(u);
    (void)pthread_mutex_unlock(&p->line_lock);
}

struct fair_ticket *
fair_join_line(struct worker *w, struct subset_usage *u, const struct connection_policy *policy,
               uint32_t caller, struct pool_waiter *waiter)
{
    struct fair_ticket *t;

    if (!take_of_share(u, FAIR_PENDING, policy->max_pending, caller))
        return NULL;
    t = gs_alloc(sizeof(*t));
    *t = (struct fair_ticket){ .worker = w,
                               .waiter = waiter,
                               .usage = u,
                               .caller = caller,
                               .max_connections = policy->max_connections,
                               .max_requests = policy->max_requests };
    (void)pthread_mutex_lock(&w->proxy->line_lock);
    gs_list_push_back(&share_of(u, caller)->line, &t->link);
    grant_places(u);
    (void)pthread_mutex_unlock(&w->proxy->line_lock);
    return t;
}

bool
fair_leave_line(struct fair_ticket *t)
{
    bool is_granted;

    (void)pthread_mutex_lock(&t->worker->proxy->line_lock);
    gs_list_remove(&t->link);
    is_granted = t->is_granted;
    if (!is_granted)
        release(t->usage, FAIR_PENDING, t->caller);
    (void)pthread_mutex_unlock(&t->worker->proxy->line_lock);
    gs_free(t);
    return is_granted;
}

void
fair_set_policy(struct fair_ticket *t, const struct connection_policy *policy)
{
    (void)pthread_mutex_lock(&t->worker->proxy->line_lock);
    t->max_connections = policy ? policy->max_connections : 0;
    t->max_requests = policy ? policy->max_requests : 0;
    grant_places(t->usage);
    (void)pthread_mutex_unlock(&t->worker->proxy->line_lock);
}

struct pool_waiter *
fair_next_granted(struct worker *w)
{
    struct pool_waiter *waiter = NULL;

    (void)pthread_mutex_lock(&w->proxy->line_lock);
    if (!gs_list_empty(&w->upstream.granted))
        waiter = GS_LIST_ENTRY(w->upstream.granted.next, struct fair_ticket, link)->waiter;
    (void)pthread_mutex_unlock(&w->proxy->line_lock);
    return waiter;
}
