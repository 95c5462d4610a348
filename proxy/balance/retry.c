/* retry.c - whether a request is sent again, and the retry budget of a service. */
#include "proxy/balance/retry.h"

#include <gossamer/limits/requests.h>

/* ---- the decision ---- */

const char *
retry_limit_text(enum retry_limit limit)
{
    static const char *const texts[] = {
        [RETRY_TOO_LARGE] = "the request body was too large to send again",
        [RETRY_NO_MEMORY] = "proxy.buffer_mb had no room to keep the request body",
        [RETRY_OVER_BUDGET] = "the retry budget or maxRetries was used up",
        [RETRY_IN_TROUBLE] = "no instance does well, so proxy.overload_protection withheld it",
        [RETRY_SUSPECT] = "the request has lost two connections, so it may crash instances",
    };

    return texts[limit];
}

/* Is it safe to send the request again? This ignores how many attempts are left. */
static bool
may_repeat(const struct retry_facts *f)
{
    return f->progress == REQUEST_UNPROCESSED || (f->progress == REQUEST_SENT && f->idempotent);
}

static bool
may_retry(const struct retry_facts *f)
{
    return f->policy ? f->listed : may_repeat(f);
}

static bool
has_retries_left(const struct retry_facts *f)
{
    return f->policy ? f->retries < f->policy->count : f->others && f->retries + 1 < ATTEMPTS_MAX;
}

static enum retry_action
choose(const struct retry_facts *f)
{
    bool unprocessed = f->progress == REQUEST_UNPROCESSED;

    if (f->stale && unprocessed && f->resent < ATTEMPTS_MAX)
        return RETRY_SAME;
    if (may_retry(f) && has_retries_left(f) && f->refused_by == RETRY_UNLIMITED)
        return RETRY_OTHER;
    /* After a stale connection, send an idempotent request again, but only once, because the
     * instance may have processed it. If the request is from another node, that node decides. */
    if (f->stale && !unprocessed && may_repeat(f) && !f->inbound && f->resent == 0)
        return RETRY_SAME;
    return RETRY_GIVE_UP;
}

struct retry_decision
retry_decide(const struct retry_facts *f)
{
    struct retry_decision d = { .action = choose(f) };

    if (d.action == RETRY_GIVE_UP) {
        d.exhausted =
            may_retry(f) && f->body == BODY_KEPT && f->retries > 0 && !has_retries_left(f);
        d.limit = f->refused_by;
    } else if (f->body != BODY_KEPT) {
        d.action = RETRY_GIVE_UP;
        if (f->body == BODY_TOO_LARGE)
            d.limit = RETRY_TOO_LARGE;
        else if (f->body == BODY_NO_MEMORY)
            d.limit = RETRY_NO_MEMORY;
        else
            d.limit = RETRY_UNLIMITED;
    }
    return d;
}

static bool
lists_grpc_status(const struct retry_policy *p, const struct head *h)
{
    const struct field *f = p->on.grpc ? head_find(h, GS_SLICE("grpc-status")) : NULL;
    uint64_t status;

    return f && gs_slice_to_u64(f->value, &status) && status < 32 && (p->on.grpc >> status & 1);
}

bool
retry_lists_response(const struct retry_policy *p, const struct head *h)
{
    /* 508 reports a loop. With retries, each round of that loop would multiply the requests. */
    if (!p || h->status == 508)
        return false;
    return retry_on_has(&p->on, h->status) || lists_grpc_status(p, h) ||
           ((p->on.failures & RETRY_ON_RATELIMITED) &&
            head_find(h, GS_SLICE("x-envoy-ratelimited")));
}

bool
retry_lists_failure(const struct retry_policy *p, enum reason r)
{
    uint32_t failure = RETRY_ON_RESET;

    if (r == REASON_CONNECT_REFUSED || r == REASON_CONNECT_TIMEOUT || r == REASON_DNS ||
        r == REASON_TLS || r == REASON_UPSTREAM_NOT_HTTP2)
        failure = RETRY_ON_CONNECT;
    else if (r == REASON_PEER_REFUSED || r == REASON_MISDIRECTED)
        failure = RETRY_ON_CONNECT | RETRY_ON_REFUSED; /* the other node has refused it */
    else if (r == REASON_UPSTREAM_UNREAD)
        failure = RETRY_ON_REFUSED | RETRY_ON_RESET;
    else if (r == REASON_LIMIT)
        return false; /* a limit of this node is not retried */
    return p && (p->on.failures & failure);
}

uint64_t
retry_pause_ms(const struct retry_policy *p, unsigned retry, uint64_t random)
{
    uint64_t steps = retry < 4 ? (1u << retry) - 1 : 10;

    GS_ASSERT(retry > 0);
    return (p->waits_backoff ? p->backoff_ms : 0) + random % (p->backoff_ms * steps + 1);
}

/* ---- the budget ---- */

/* The credit that one retry costs. retry_share.credit counts hundredths of a retry. */
#define RETRY_COST 100
/* After this many seconds without a request, a worker's credit for retries has decayed to 0. */
#define DECAY_ALL_S 200
#define FLOOR_COST_MS (1000 / RETRY_BUDGET_FLOOR_PER_S)
#define FLOOR_SAVED_MS (FLOOR_COST_MS * RETRY_BUDGET_FLOOR_MAX)

static void
decay(struct retry_share *s, uint64_t now_s)
{
    uint64_t steps = now_s - s->decayed_s;

    GS_ASSERT(now_s >= s->decayed_s);
    s->decayed_s = now_s;
    if (steps >= DECAY_ALL_S)
        s->credit = 0;
    for (; steps > 0 && s->credit > 0; steps--)
        s->credit -= (s->credit + 9) / 10;
}

void
retry_earn(struct retry_share *s, uint64_t now_ms)
{
    uint64_t now_s = now_ms / 1000;

    if (now_s != s->decayed_s)
        decay(s, now_s);
    s->credit += RETRY_BUDGET_PERCENT;
}

/* A token bucket: full if used_ms is FLOOR_SAVED_MS ago or earlier, empty if it is now. */
static bool
take_of_floor(struct retry_floor *floor, uint64_t now_ms)
{
    uint64_t full = now_ms > FLOOR_SAVED_MS ? now_ms - FLOOR_SAVED_MS : 0;
    uint64_t used = atomic_load_explicit(&floor->used_ms, memory_order_relaxed);
    uint64_t next;

    do {
        next = (used > full ? used : full) + FLOOR_COST_MS;
        if (next > now_ms)
            return false;
    } while (!atomic_compare_exchange_weak_explicit(&floor->used_ms, &used, next,
                                                    memory_order_relaxed, memory_order_relaxed));
    GS_ASSERT(next > used);
    return true;
}

bool
retry_spend(struct retry_share *s, struct retry_floor *floor, uint64_t now_ms)
{
    uint64_t now_s = now_ms / 1000;

    if (now_s != s->decayed_s)
        decay(s, now_s);
    if (s->credit < RETRY_COST)
        return take_of_floor(floor, now_ms);
    s->credit -= RETRY_COST;
    return true;
}
