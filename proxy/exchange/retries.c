/* retries.c - decides whether a failed attempt is retried. It finds the endpoints that a retry may
 * use and how far the attempt had come, and counts the retry against its limits. A retry stays in
 * the subset that the rule has chosen, but moves to the newest snapshot, so that it sees the
 * current endpoints. */
#include <gossamer/base/clock.h>
#include <gossamer/limits/io.h>

#include "proxy/agents/agents.h"
#include "proxy/exchange/canary.h"
#include "proxy/exchange/exchange.h"
#include "proxy/exchange/request.h"
#include "proxy/exchange/sample.h"
#include "proxy/route/rate.h"
#include "proxy/telemetry/details.h"
#include "proxy/telemetry/overdue.h"

/* Returns the exchange's subset in the newest snapshot, and sets *service. Returns NULL if the
 * exchange should keep the subset that it has. A retry changes to another subset in one case only:
 * a canary whose nodes are unreachable is replaced by the stable version.
 *
 * A reload can turn a service of the mesh into an external one of the same name. A request that
 * began earlier stays with the former endpoints, because much was decided by the kind of its
 * service: for example, whether it may keep its caller's credentials. */
const struct subset *
retries_newest_subset(const struct exchange *x, const struct service **service)
{
    const struct service *previous = x->route.service, *s;
    struct gs_slice instead = x->canary ? canary_replacement(x) : GS_SLICE_NONE;
    const struct subset *now;
    uint32_t at;

    GS_ASSERT(x->worker->root);
    if (x->root == x->worker->root && instead.len == 0)
        return NULL;
    s = snapshot_service(x->worker->root, previous->id);
    if (!s || (s == previous && instead.len == 0))
        return NULL;
    if (!same_service(s, previous) || s->kind != previous->kind)
        return NULL;
    at = service_subset(s, instead.len > 0 ? instead : x->route.subset->name);
    now = at < s->subset_count ? subset_variant(&s->subsets[at], x->route.subset->selector) : NULL;
    if (!now || now->count == 0)
        return NULL;
    *service = s;
    return now;
}

/* The budgets of the called host apply wherever the request goes, so they do not count here. */
static bool
adds_budget(const struct exchange *x, const struct service *s)
{
    const struct service *called =
        snapshot_service(x->first_root ?: x->root, x->route.called_service);

    return !(called && same_service(called, s)) &&
           rate_has_budget(x->worker->root, s,
                           source_may_hide(&x->route.source) ? NULL : x->route.from);
}

/* Three decisions depend on the service. Its kind decides whether the caller's credentials are
 * removed. A target's key may go only to the service for which it was added. And a service's own
 * budgets are charged once, so they stand in the way unless STEP_LIMITS is still to come. */
bool
retries_may_enter(const struct exchange *x, const struct service *s)
{
    const struct service *now = x->route.service;

    if (same_service(s, now))
        return s->kind == now->kind;
    if (now->kind != SERVICE_MESH || s->kind != SERVICE_MESH || x->route.has_node_key)
        return false;
    return x->limits || !(adds_budget(x, now) || adds_budget(x, s));
}

/* This is the only function that changes the service of an exchange. */
static void
use_subset(struct exchange *x, const struct service *service, const struct subset *subset)
{
    uint32_t stat = x->route.inbound ? subset->stat_in : subset->stat_out;

    GS_ASSERT(retries_may_enter(x, service));
    if (stat != x->stat) {
        stat_table_use(x->worker->stats, stat, 1);
        stat_table_use(x->worker->stats, x->stat, -1);
        x->stat = stat;
    }
    x->service_id = service->id;
    x->route.service = service;
    x->route.subset = subset;
    x->attempt.endpoint = NULL;
}

void
retries_use_newest(struct exchange *x)
{
    struct worker *w = x->worker;
    const struct service *service = NULL;
    const struct subset *newest = retries_newest_subset(x, &service);

    if (!newest)
        return;
    GS_ASSERT(!x->route.only);
    use_subset(x, service, newest);
    snapshot_pin(w->root, w->index);
    if (!x->first_root)
        x->first_root = x->root;
    else
        snapshot_unpin(x->root, w->index);
    x->root = w->root;
}

/* Moves the exchange to another backend of its rule. Each backend may have its own edits of request
 * headers, so the request may have to be built again. */
void
retries_use_backend(struct exchange *x, const struct route_backend *b,
                    const struct service *service, const struct subset *subset)
{
    bool edits_differ =
        b != x->route.backend && (b->edits[EDIT_REQUEST] || x->route.backend->edits[EDIT_REQUEST]);

    x->route.backend = b;
    use_subset(x, service, subset);
    if (edits_differ)
        (void)request_use_route(x);
}

void
retries_undo_attempt(struct exchange *x)
{
    x->retries.attempts--;
    x->retries.tried.count -= x->retries.attempts < TRIED_MAX;
}

/* While the request was held (for example for its body), the chosen endpoint may have become
 * unhealthy, or may be gone. So if the subset has changed, a new attempt is needed. */
bool
retries_take_back(struct exchange *x)
{
    const struct service *service;

    if (!exchange_is_balanced(x) || !retries_newest_subset(x, &service))
        return false;
    retries_undo_attempt(x);
    retries_use_newest(x);
    return true;
}

static bool
has_untried(const struct exchange *x, bool usable, enum endpoint_tier worst)
{
    const struct service *service;
    const struct subset *s = retries_newest_subset(x, &service);

    if (x->route.only)
        return false;
    if (!s)
        s = x->route.subset;
    for (size_t i = 0; i < s->count; i++) {
        const struct endpoint *e = s->endpoints[i];

        if (e->tier > worst || tried_has(&x->retries.tried, e))
            continue;
        if (!usable || !worker_avoids(x->worker, e, &x->retries.tried))
            return true;
    }
    return false;
}

bool
retries_have_endpoint(const struct exchange *x)
{
    return has_untried(x, false, TIER_PENDING);
}

bool
retries_have_usable(const struct exchange *x)
{
    return has_untried(x, true, TIER_PENDING);
}

static bool
was_cut_before(const struct exchange *x)
{
    const struct access_try *t = x->retries.tries;

    while (t && t->reason != REASON_RESPONSE_TIMEOUT)
        t = t->next;
    return t != NULL;
}

/* An alternative is not drained, and as healthy as the present endpoint. A session has none. */
bool
retries_may_cut(struct exchange *x)
{
    struct worker *w = x->worker;
    const struct endpoint *e = x->attempt.endpoint;
    const struct tracker_evidence *evidence = worker_endpoint(w, e)->evidence;
    struct retry_timeout t;

    if (!exchange_is_balanced(x) || x->route.egress || !exchange_written_retries(x))
        return true;
    t = (struct retry_timeout){
        .endpoint = e,
        .has_alternative = !affinity_is_at_home(x) && !agents_lack_other_target(x) &&
                           has_untried(x, true, GS_MIN(e->tier, TIER_UNHEALTHY)),
        .answers_others = evidence->answered_ms > x->attempt.started_ns / 1000000,
        .was_cut_before = was_cut_before(x),
        .waited_ms = sample_waited_ms(x),
        .usual_ms = sample_usual_ms(x, evidence),
        .longest_ms = (double)overdue_longest_ms(x),
    };
    return retry_may_cut(BALANCER(w, x->route.subset), &worker_usage(w, x->route.subset)->budget,
                         &t);
}

/* Returns the time until any endpoint accepts the request again, given that the current one has
 * asked for delay_ms. An ejected endpoint does not count, because a short wait is the better
 * bet. */
static uint64_t
shortest_delay_ms(const struct exchange *x, uint64_t delay_ms)
{
    const struct service *service;
    const struct subset *s = retries_newest_subset(x, &service) ?: x->route.subset;
    const struct tried *tried = &x->retries.tried;
    uint64_t now_ms = x->worker->loop->now_ms;

    if (x->affinity.session != 0 || x->route.only)
        return delay_ms;
    for (uint32_t i = 0; i < s->count && delay_ms > 0; i++) {
        const struct endpoint *e = s->endpoints[i];
        const struct tracker *tracker = worker_tracker(x->worker, e);
        uint64_t until_ms = balancer_cooling_ms(BALANCER(x->worker, s), e, tried, 0);

        if (tracker == x->attempt.tracker || outlier_is_ejected(tracker) ||
            tracker_is_unreachable(tracker))
            continue;
        if (until_ms > 0 && (!tried->model || endpoint_serves(e, tried->model)))
            delay_ms = GS_MIN(delay_ms, until_ms - now_ms);
        else if (!tried_has(tried, e))
            delay_ms = 0;
    }
    return delay_ms;
}

/* Call this before the retry of a 429 or 503. If every endpoint has asked for a pause, it sets
 * x->retries.wait_ms. Returns false if the request cannot wait for that long. */
static bool
plan_wait(struct exchange *x, const struct head *response)
{
    struct gs_loop *loop = x->worker->loop;
    uint64_t wait_ms =
        shortest_delay_ms(x, cooling_delay_ms(response, gs_clock_wall_ms())
                                 ?: GS_MIN(x->attempt.asked_delay_ms, (uint32_t)COOLING_MAX_MS));
    uint64_t left_ms = RETRY_AFTER_MAX_MS - x->retries.waited_ms, jitter_ms;

    if (wait_ms == 0)
        return true;
    if (gs_timer_armed(&x->time.timer)) { /* the rule's timeout, or the deadline of a gRPC call */
        if (x->time.timer.due_ms <= loop->now_ms + wait_ms + LOOP_TICK_MS)
            return false;
        left_ms = GS_MIN(left_ms, x->time.timer.due_ms - loop->now_ms);
    }
    if (wait_ms > left_ms)
        return false;
    /* The calls of a burst all get the same Retry-After, and must not return in one moment. */
    jitter_ms = GS_MIN(wait_ms * x->retries.attempts / 2, (left_ms - wait_ms) / 2);
    x->retries.wait_ms = (uint16_t)(wait_ms + gs_rng_below(&loop->rng, (uint32_t)jitter_ms + 1));
    return true;
}

/* A request is normally sent to the same endpoint again only once. If there is no other endpoint,
 * it may use all its attempts there. */
bool
retries_may_resend(const struct exchange *x)
{
    return x->retries.resent == 0 ||
           (x->retries.resent + x->retries.attempts < ATTEMPTS_MAX && !retries_have_endpoint(x));
}

struct access_try
retries_record(struct exchange *x, enum reason r)
{
    struct access_try t = details_retried_try(x, r), **end = &x->retries.tries;

    if (x->retries.tries_ended++ < ACCESS_TRIES_MAX) {
        while (*end)
            end = &(*end)->next;
        *end = memcpy(gs_arena_alloc(&x->arena, sizeof(t)), &t, sizeof(t));
        (*end)->to = memcpy(gs_arena_alloc(&x->arena, sizeof(x->to)), &x->to, sizeof(x->to));
    }
    if (!x->retries.first_failure)
        x->retries.first_failure = details_of_failure(x, r);
    x->result.details = NULL;
    return t;
}

void
retries_end(struct exchange *x)
{
    if (x->retries.usage)
        usage_release(&x->retries.usage->retries);
    x->retries.usage = NULL;
}

/* Counts the retry against maxRetries of the connection pool. Returns false at that limit. */
static bool
begin_retry(struct exchange *x)
{
    const struct upstream_options *l = &x->attempt.waiter.options;

    GS_ASSERT(!x->retries.usage);
    if (!l->usage)
        return true;
    if (!usage_take_retry(l->usage, l->policy))
        return false;
    x->retries.usage = l->usage;
    return true;
}

static void
count_denied(struct exchange *x, _Atomic uint64_t *counter)
{
    counter_add(counter, 1);
    if (x->cell)
        stat_add(&x->cell->retries_denied, 1);
}

void
retries_count_withheld(struct exchange *x)
{
    count_denied(x, &x->worker->counters.retries_withheld);
}

/* The other limits are those that Envoy has too, so they surprise nobody. */
const char *
retries_withheld(const struct exchange *x)
{
    enum retry_limit limit = x->retries.limit;

    return limit == RETRY_IN_TROUBLE || limit == RETRY_SUSPECT ? retry_limit_text(limit) : NULL;
}

enum retry_cause
retries_cause(enum reason r)
{
    switch (r) {
    case REASON_CONNECT_REFUSED:
    case REASON_CONNECT_TIMEOUT:
    case REASON_DNS:
    case REASON_TLS:
    case REASON_UPSTREAM_NOT_HTTP2:
    case REASON_LIMIT:
        return RETRY_CONNECT;
    case REASON_PEER_REFUSED:
    case REASON_MISDIRECTED:
        return RETRY_REFUSED;
    case REASON_RESPONSE_TIMEOUT:
        return RETRY_TIMEOUT;
    case REASON_MOVED:
        return RETRY_UNHEALTHY;
    case REASON_NONE:
    case REASON_KEY_REFUSED:
    case REASON_NO_CREDIT:
    case REASON_ACCOUNT_REFUSED:
    case REASON_STREAM_ERROR:
        return RETRY_STATUS;
    default:
        return RETRY_RESET;
    }
}

enum request_progress
retries_progress(const struct exchange *x, enum reason r)
{
    if (gs_fsm_is(&x->fsm, X_WAITING) || r == REASON_UPSTREAM_UNREAD ||
        (r == REASON_CONNECT_REFUSED && x->attempt.proxied_to))
        return x->attempt.got_interim ? REQUEST_SENT : REQUEST_UNPROCESSED;
    if (r == REASON_UPSTREAM_CLOSED || r == REASON_UPSTREAM_RESET)
        return REQUEST_SENT;
    if (r != REASON_RESPONSE_TIMEOUT && r != REASON_MOVED && r != REASON_UPSTREAM_BROKE)
        return REQUEST_PROCESSED;
    if (x->attempt.got_interim || x->attempt.held_for != WAIT_NONE)
        return REQUEST_SENT;
    return r == REASON_UPSTREAM_BROKE ||
                   x->attempt.protocol->has_responded(agents_connection_side(x))
               ? REQUEST_PROCESSED
               : REQUEST_SENT;
}

enum reason
retries_credible_reason(const struct exchange *x, enum reason r)
{
    bool denies = r == REASON_UPSTREAM_UNREAD || retries_cause(r) == RETRY_CONNECT ||
                  retries_cause(r) == RETRY_REFUSED;

    return denies && gs_fsm_is(&x->fsm, X_SENT) && x->attempt.got_interim ? REASON_UPSTREAM_RESET
                                                                          : r;
}

/* ---- the decision ---- */

static bool
is_lost_connection(const struct failure *why)
{
    return why->progress != REQUEST_UNPROCESSED &&
           (why->reason == REASON_UPSTREAM_CLOSED || why->reason == REASON_UPSTREAM_RESET);
}

bool
retries_may_be_accident(const struct exchange *x, const struct failure *why)
{
    const struct retry_policy *policy = exchange_retries(x);

    if (why->is_listed || (policy && policy == x->route.subset->failover))
        return false;
    return why->reason == REASON_NONE ||
           (x->retries.attempts == 1 && why->progress != REQUEST_UNPROCESSED);
}

/* Would this holder hand the call back with a 429, if it gave up now (holder.h)? */
static bool
would_hand_back(const struct exchange *x)
{
    return exchange_is_at_holder(x) && !x->route.is_last_holder && !x->retries.was_accepted &&
           !x->attempt.caller_erred;
}

bool
retries_are_wanted(struct exchange *x, const struct retry_policy *policy, const struct head *h)
{
    bool is_listed = retry_lists_response(policy, h);

    if (!is_listed && !(h->status == 429 && (policy->on.failures & RETRY_ON_429_ELSEWHERE)))
        return false;
    /* Only the holder that keeps the call waits and asks a target again. Otherwise each holder
     * would repeat all retries of the rule. */
    if (h->status == 429 && policy != x->route.subset->failover && would_hand_back(x))
        return retries_have_usable(x);
    if ((h->status == 429 || h->status == 503) && policy != x->route.subset->failover &&
        !plan_wait(x, h))
        return false;
    x->retries.tried.limited |= x->retries.wait_ms > 0;
    return is_listed || x->retries.wait_ms > 0 ||
           pick_has_usable(BALANCER(x->worker, x->route.subset), &x->retries.tried);
}

/* Has a holder handed the call back, while another one is still untried? `tried` forgets the oldest
 * attempts, so the count needs a limit of its own. */
static bool
goes_to_next_holder(const struct exchange *x, const struct failure *why)
{
    return exchange_is_to_holder(x) && gs_fsm_is(&x->fsm, X_SENT) && !why->stale &&
           why->progress == REQUEST_UNPROCESSED && x->retries.hand_backs < TRIED_MAX &&
           retries_have_endpoint(x);
}

/* May the next target get a request although this one may have acted on it? Calling a model twice
 * only costs tokens, whereas any other POST may book a payment. A 4xx is a refusal. */
static bool
may_fail_over(const struct exchange *x, const struct failure *why)
{
    bool is_refused = why->progress == REQUEST_UNPROCESSED || x->attempt.is_unprocessed ||
                      (why->progress == REQUEST_PROCESSED && x->result.status / 100 == 4);

    return is_refused || x->head.idempotent || agents_call_model(x);
}

static bool
is_listed(const struct exchange *x, const struct retry_policy *policy, const struct failure *why)
{
    if (policy && policy == x->route.subset->failover && !may_fail_over(x, why))
        return false;
    return why->reason == REASON_NONE || why->is_listed || retry_lists_failure(policy, why->reason);
}

/* If a model call has no other usable target, it goes to the same one once more. llama.cpp needs
 * this, because it closes its connection after each stream, although it announces keep-alive.
 *
 * An instance that has only closed one connection still has the state of a session, which no other
 * one has. A crash looks the same, so a new connection finds out which it was, without spending one
 * of the rule's retries. */
static bool
stays(const struct exchange *x, const struct failure *why)
{
    if (why->stale)
        return x->affinity.session || agents_lack_other_target(x);
    return x->affinity.session &&
           (why->reason == REASON_UPSTREAM_CLOSED || why->reason == REASON_UPSTREAM_RESET);
}

static struct retry_facts
facts_of(const struct exchange *x, const struct failure *why, const struct balancer *b)
{
    const struct retry_policy *policy = exchange_retries(x);
    bool has_response = why->reason == REASON_NONE;

    return (struct retry_facts){
        .policy = policy,
        .listed = is_listed(x, policy, why),
        .retries = x->retries.attempts - 1 + x->retries.extensions - x->retries.hand_backs,
        .progress = why->progress,
        .body = x->body.state,
        .idempotent = x->head.idempotent,
        .stale = why->stale,
        .inbound = exchange_is_for_node(x) && !exchange_is_at_holder(x),
        .others = retries_have_endpoint(x),
        .resent = x->retries.resent,
        .stays = stays(x, why),
        .losses = x->retries.losses + is_lost_connection(why),
        .is_endpoints_error = exchange_is_balanced(x) && !why->stale &&
                              why->reason != REASON_MOVED && why->reason != REASON_RESPONSE_TIMEOUT,
        .is_504 = has_response && x->result.status == 504,
        .is_late = has_response ? sample_is_late(x) : why->is_hang_up,
        .is_asked_for = x->retries.tried.limited,
        .endpoint = x->attempt.endpoint,
        .balancer = b,
        .budget = &worker_usage(x->worker, b->subset)->budget,
    };
}

struct retry_decision
retries_decide(struct exchange *x, const struct failure *why)
{
    struct balancer balancer = worker_balancer(x->worker, x->route.subset);
    struct retry_facts f = facts_of(x, why, &balancer);
    bool is_handed_back = goes_to_next_holder(x, why);
    /* The search for a holder or for a slot does not count for maxRetries. If one of two holders
     * has lost its key, half of a burst needs such a retry at once. */
    bool is_search = (exchange_is_to_holder(x) && why->progress == REQUEST_UNPROCESSED) ||
                     agents_waited_in_vain(x, why->progress);
    struct retry_decision d;

    if (is_handed_back) { /* the search for a holder is no retry of the rule */
        f.policy = NULL;
        f.retries = 0;
    }
    retries_end(x);
    d = retry_decide(&f);
    if (d.action == RETRY_OTHER && !is_search && !begin_retry(x)) {
        f.refused_by = RETRY_OVER_BUDGET;
        d = retry_decide(&f);
    }
    if (d.limit == RETRY_OVER_BUDGET)
        count_denied(x, &x->worker->counters.retries_denied);
    else if (d.limit == RETRY_IN_TROUBLE || d.limit == RETRY_SUSPECT)
        retries_count_withheld(x);
    x->retries.losses = (uint8_t)f.losses;
    x->retries.refundable += d.is_refundable && x->retries.refundable < RETRY_SCARCE_SAVED;
    x->retries.hand_backs += is_handed_back && d.action == RETRY_OTHER;
    x->retries.ended_unprocessed =
        d.action == RETRY_GIVE_UP && why->progress == REQUEST_UNPROCESSED;
    return d;
}
