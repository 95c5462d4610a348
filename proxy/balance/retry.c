/* retry.c - whether a request is sent again, and the retry budget of a subset. */
#include "proxy/balance/retry.h"

#include <gossamer/limits/requests.h>

#include "proxy/balance/peers.h"

#define STUCK_USUAL 3   /* a call may take this many times as long as usual, */
#define STUCK_LONGEST 2 /* and this many times as long as the longest one */

/* ---- the budget ---- */

static bool
borrow(struct retry_budget *b, uint32_t price, uint32_t saved)
{
    int32_t was = b->debt;

    do {
        if (was > (int64_t)(saved - 1) * price)
            return false;
    } while (!atomic_compare_exchange_weak(&b->debt, &was, was + (int32_t)price));
    return true;
}

static void
repay(struct retry_budget *b, uint64_t calls)
{
    int32_t was = b->debt;

    while (was > 0 && !atomic_compare_exchange_weak(
                          &b->debt, &was, calls < (uint64_t)was ? was - (int32_t)calls : 0))
        continue;
}

bool
retry_spend(struct retry_budget *b, uint32_t load, uint64_t now_ms)
{
    const uint64_t step_ms = 1000 / RETRY_BUDGET_FLOOR_PER_S;
    uint64_t was_ms = b->repaid_ms, steps = now_ms > was_ms ? (now_ms - was_ms) / step_ms : 0;

    if (steps > 0 &&
        atomic_compare_exchange_strong(&b->repaid_ms, &was_ms, was_ms + steps * step_ms))
        repay(b, steps * RETRY_BUDGET_CALLS);
    return borrow(b, RETRY_BUDGET_CALLS, RETRY_BUDGET_SAVED + load);
}

/* The floor of ten retries a second exceeds all the traffic of a service that agents call. */
static bool
spend_scarce(struct retry_budget *b, uint64_t now_ms)
{
    b->repaid_ms = now_ms;
    return borrow(b, RETRY_SCARCE_CALLS, RETRY_SCARCE_SAVED);
}

void
retry_refund(struct retry_budget *b, uint32_t retries)
{
    repay(b, (uint64_t)retries * RETRY_SCARCE_CALLS);
}

/* Has the outage lasted for longer than a call waits for Retry-After in all? A server that keeps
 * asking for one more second is then simply down. */
static bool
outlasts_waits(struct retry_budget *b, uint64_t now_ms)
{
    if (now_ms > b->failing_ms + RETRY_AFTER_MAX_MS)
        b->failing_since_ms = now_ms;
    b->failing_ms = now_ms;
    return now_ms > b->failing_since_ms + RETRY_AFTER_MAX_MS;
}

/* ---- whether a retry can help ---- */

/* If no other endpoint is usable, the retry returns to the same one, in place of this attempt. */
static bool
finds_room(const struct balancer *b, const struct endpoint *failed)
{
    struct peers others = peers_survey(b, failed);

    return others.count > 0 ? others.has_room : record_has_room(b, failed, 1);
}

/* A 504 that comes late is the server's own timeout, while the work goes on. Any other late error
 * may be one too, as when Go's servers close the connection after WriteTimeout. But it may also be
 * a crash, or come at the end of the work, and then there was no queue before it. */
static bool
feeds_a_queue(const struct retry_facts *f)
{
    const struct balancer *b = f->balancer;

    if (f->is_late && (f->is_504 || record_is_slowed(b, f->endpoint) ||
                       record_saturation(b, f->endpoint) >= SATURATED / 2))
        return true;
    return !finds_room(b, f->endpoint);
}

static struct retry_decision
pay(const struct retry_facts *f, enum retry_action action)
{
    const struct balancer *b = f->balancer;
    const struct retry_decision withheld = { .limit = RETRY_IN_TROUBLE };
    struct peers all;

    if (f->losses >= LOST_CONNECTIONS_MAX)
        return (struct retry_decision){ .limit = RETRY_SUSPECT };
    if (!f->budget || f->progress == REQUEST_UNPROCESSED)
        return (struct retry_decision){ action };
    all = peers_survey(b, NULL);
    if (f->is_endpoints_error && balancer_protects(b, f->endpoint)) {
        bool is_scarce = f->is_asked_for
                             ? peers_are_failing(&all) && outlasts_waits(f->budget, b->now_ms)
                             : peers_are_failing(&all) || f->is_late;

        if ((!f->is_asked_for && feeds_a_queue(f)) ||
            (is_scarce && !spend_scarce(f->budget, b->now_ms)))
            return withheld;
        if (is_scarce)
            return (struct retry_decision){ action, .is_refundable = !f->is_late };
    }
    if (f->policy || retry_spend(f->budget, all.load, b->now_ms))
        return (struct retry_decision){ action };
    return (struct retry_decision){ .limit = RETRY_OVER_BUDGET };
}

/* A retry helps a call that is stuck. But one that is only slow would begin again, at the end of
 * another queue, while its instance may well go on with the first copy. And a call that needs 40 s
 * anywhere would start one more copy with each retry, and 64 in a chain of three services. */
bool
retry_may_cut(const struct balancer *b, struct retry_budget *budget, const struct retry_timeout *t)
{
    bool is_stuck =
        !t->answers_others || (!t->was_cut_before && t->waited_ms >= STUCK_USUAL * t->usual_ms &&
                               t->waited_ms >= STUCK_LONGEST * t->longest_ms);
    struct peers all;

    if (b->is_unprotected)
        return true;
    if (!t->has_alternative || !judgement_covers(t->endpoint))
        return t->has_alternative;
    all = peers_survey(b, NULL);
    return is_stuck && finds_room(b, t->endpoint) &&
           (!peers_are_failing(&all) || spend_scarce(budget, b->now_ms));
}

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

/* Decides as if no limit of pay() applied. `refused_by` is one that does. */
static struct retry_decision
choose(const struct retry_facts *f, enum retry_limit refused_by)
{
    bool unprocessed = f->progress == REQUEST_UNPROCESSED;

    if (f->stale && unprocessed && f->resent < ATTEMPTS_MAX)
        return (struct retry_decision){ RETRY_SAME };
    if (may_retry(f) && has_retries_left(f) && refused_by == RETRY_UNLIMITED)
        return (struct retry_decision){ RETRY_OTHER };
    /* After a stale connection, send an idempotent request again, but only once, because the
     * instance may have processed it. If the request is from another node, that node decides. */
    if (f->stale && !unprocessed && may_repeat(f) && !f->inbound && f->resent == 0)
        return (struct retry_decision){ RETRY_SAME };
    return (struct retry_decision){
        .exhausted = may_retry(f) && f->body == BODY_KEPT && f->retries > 0 && !has_retries_left(f),
        .limit = refused_by,
    };
}

struct retry_decision
retry_decide(const struct retry_facts *f)
{
    static const enum retry_limit of_body[] = { [BODY_TOO_LARGE] = RETRY_TOO_LARGE,
                                                [BODY_NO_MEMORY] = RETRY_NO_MEMORY,
                                                [BODY_GONE] = RETRY_UNLIMITED };
    struct retry_decision d = choose(f, f->refused_by);
    bool stays = f->stays && f->resent == 0;

    if (d.action != RETRY_GIVE_UP && f->body != BODY_KEPT)
        return (struct retry_decision){ .limit = of_body[f->body] };
    if (d.action != RETRY_OTHER)
        return d;
    if (stays && !f->is_late)
        return (struct retry_decision){ RETRY_SAME };
    d = pay(f, stays ? RETRY_SAME : RETRY_OTHER);
    return d.action == RETRY_GIVE_UP ? choose(f, d.limit) : d;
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
