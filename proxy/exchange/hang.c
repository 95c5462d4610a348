/* hang.c - steers a caller away from the endpoints at which it has timed out, and decides whether
 * such a timeout also concerns other callers. */
#include "proxy/exchange/hang.h"

#include "proxy/agents/agents.h"
#include "proxy/balance/peers.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/sample.h"

/* hang_key() distinguishes the clients of one caller by headers such as User-Agent, but only into
 * this many kinds. Otherwise a caller could fill the table of silence.h by changing those
 * headers. */
#define CLIENT_KINDS 64
#define UNUSUAL_RATIO 1.25 /* a wait of this many times the endpoint's usual latency is unusual */
/* A wait below SILENCE_MIN_MS is still a timeout if it was this many times the usual latency, as
 * with a deadline of 100 ms for a cache. */
#define EXTREME_RATIO 20

static struct tracker_evidence *
evidence_of(const struct exchange *x, const struct endpoint *e)
{
    return trackers_evidence(x->worker->root->trackers, e->tracker);
}

/* Applications without an identity share one name, although one may wait much longer than another.
 * So the key includes the User-Agent, and the magnitude of the timeout that the SDKs of OpenAI and
 * Anthropic send in a header. */
uint64_t
hang_key(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    const struct field *agent = head_find(&x->head, GS_SLICE("user-agent"));
    const struct field *timeout = head_find(&x->head, GS_SLICE("x-stainless-read-timeout"));
    uint64_t kind = agent ? gs_hash(agent->value.ptr, agent->value.len, 0) : 0, seconds = 0;
    const char *name = exchange_billed_name(x) ?: "";
    struct gs_slice rest, whole;

    if (!timeout)
        timeout = head_find(&x->head, GS_SLICE("x-stainless-timeout"));
    rest = timeout ? timeout->value : GS_SLICE_NONE;
    if (gs_slice_cut(&rest, '.', &whole) && gs_slice_to_u64(whole, &seconds))
        kind += 64 - (uint64_t)__builtin_clzll(seconds | 1);
    return gs_hash(name, strlen(name), x->worker->opts->seed + endpoint->id + kind % CLIENT_KINDS);
}

/* ---- the caller's own calls ---- */

uint32_t
hang_load(const struct exchange *x, const struct endpoint *e)
{
    const struct tracker_evidence *evidence = evidence_of(x, e);
    uint64_t now_ms = x->worker->loop->now_ms;

    if (!silence_is_possible(evidence, now_ms))
        return 0;
    return silence_load(&x->worker->proxy->silences, hang_key(x, evidence), now_ms);
}

/* ---- calls through a holder ---- */

/* Calls that were open at the same time may have been silent at several holders. The caller then
 * stays at the first of those, so that its further calls all teach the same one. */
const struct endpoint *
hang_find_holder(const struct exchange *x, const struct tried *tried)
{
    const struct subset *s = x->route.subset;
    struct worker *w = x->worker;

    for (uint32_t i = 0; i < s->count; i++) {
        const struct tracker_evidence *evidence = evidence_of(x, s->endpoints[i]);

        if (silence_is_possible(evidence, w->loop->now_ms) &&
            silence_stays(&w->proxy->silences, hang_key(x, evidence), w->loop->now_ms) &&
            worker_may_use(w, s->endpoints[i], tried))
            return s->endpoints[i];
    }
    return NULL;
}

/* Returns how long the attempt has waited since its request was sent. until_ns: 0 for now. */
static uint64_t
waited_until_ms(const struct exchange *x, uint64_t until_ns)
{
    uint64_t sent_ns = GS_MAX(x->attempt.started_ns, attempt_uploaded_ns(x));

    return (GS_MAX(until_ns ?: x->worker->loop->now_ns, sent_ns) - sent_ns) / 1000000;
}

/* Returns for how long the attempt had been waiting in vain when it ended with r, or 0 if it has
 * not ended in silence. If a timeout of the holder expires first, the holder responds with 504, or
 * cuts the response. */
static uint64_t
silent_ms(const struct exchange *x, enum reason r, bool is_answered)
{
    bool is_given_up = r == REASON_RESPONSE_TIMEOUT || r == REASON_CLIENT_LEFT ||
                       r == REASON_UPSTREAM_CUT || x->result.status == 504;
    bool is_due_to_caller = body_waits_for_caller(x) || x->time.blocked_since_ms != 0;

    if (!is_given_up || is_due_to_caller || x->attempt.waiter.ticket ||
        tracker_is_unreachable(x->attempt.tracker))
        return 0;
    return is_answered && x->result.sent > 0 ? x->worker->loop->now_ms - x->time.moved_ms
                                             : waited_until_ms(x, 0);
}

/* An error ends the stay, because another holder may have a working key, room in its limits, or an
 * address that the provider does not block. */
void
hang_on_holder_end(struct exchange *x, const struct endpoint *holder, enum reason r,
                   bool is_answered)
{
    struct silences *all = &x->worker->proxy->silences;
    struct tracker_evidence *evidence = evidence_of(x, holder);
    uint64_t now_ms = x->worker->loop->now_ms, waited_ms = silent_ms(x, r, is_answered);
    unsigned status = x->result.status;

    if (x->head.idempotent || x->affinity.session)
        return;
    if (waited_ms >= SILENCE_MIN_MS) {
        evidence->timed_out_ms = now_ms;
        silence_on_holder(all, hang_key(x, evidence), waited_ms, now_ms);
    } else if (!silence_is_possible(evidence, now_ms)) {
        return;
    } else if (status >= 400 || (status == 0 && r != REASON_CLIENT_LEFT)) {
        silence_end_stay(all, hang_key(x, evidence));
    } else if (is_answered) {
        silence_on_content(all, hang_key(x, evidence),
                           waited_until_ms(x, x->time.content_ns ?: x->time.answered_ns), now_ms);
    }
}

/* ---- everybody's calls ---- */

/* Returns when the endpoint last gave anybody what this request has waited for. A server that hangs
 * may still send the headers of a stream, so these count only if this request has got none. */
static uint64_t
answered_ms(const struct exchange *x, const struct endpoint *e)
{
    uint64_t answer_ms = evidence_of(x, e)->answered_ms;
    uint64_t headers_ms =
        x->time.responded_ns == 0 ? worker_tracker(x->worker, e)->succeeded_ms : 0;

    return GS_MAX(answer_ms, headers_ms);
}

/* A caller can make its calls slow at will, and so give up wherever it likes. So unlike an error, a
 * timeout counts only while the other endpoints do well, and one of them has lately had none. */
static bool
is_alone(const struct exchange *x, const struct subset *s, const struct endpoint *e,
         uint64_t waited_ms)
{
    uint64_t now_ms = x->worker->loop->now_ms;
    uint64_t since_ms = now_ms - GS_MIN(OUTLIER_ERRORS * waited_ms, now_ms);

    return !peers_struggle(BALANCER(x->worker, s), e) &&
           GS_ANY(i, s->count, evidence_of(x, s->endpoints[i])->timed_out_ms <= since_ms);
}

/* A client that is bound to the endpoint returns there after each long poll that it has ended. That
 * keeps the endpoint busy, so the balancer may send nobody else whom it could answer. A real hang
 * also meets the calls that begin sessions, or those with other hash keys, and these count. */
static bool
may_be_same_client(const struct exchange *x, const struct tracker_evidence *endpoint)
{
    return x->affinity.key != 0 ? x->affinity.key == endpoint->hung_key
                                : affinity_binds(&x->affinity);
}

/* Suppose that calls take 4 s, and that a gateway's own queue leaves them only 2 s. They are then
 * given up at every endpoint, and to avoid the first of those would only overload the others. But
 * a service with long calls may also have quick ones, for which the same wait is enough. */
static bool
is_too_short_anywhere(const struct exchange *x, const struct subset *s, const struct endpoint *e,
                      uint64_t waited_ns)
{
    return !sample_outlasts_baseline(x, evidence_of(x, e)) &&
           GS_ALL(i, s->count,
                  (double)waited_ns <
                      1e6 * evidence_of(x, s->endpoints[i])->record.latency.first_ms);
}

static void
steer_caller_away(struct exchange *x, struct tracker_evidence *endpoint, uint64_t waited_ms)
{
    uint64_t now_ms = x->worker->loop->now_ms;

    endpoint->timed_out_ms = now_ms;
    silence_on_nothing(&x->worker->proxy->silences, hang_key(x, endpoint), waited_ms, now_ms);
}

enum hang_verdict
hang_on_timeout(struct exchange *x, const struct subset *s, const struct endpoint *e,
                uint64_t waited_ns)
{
    struct tracker_evidence *evidence = evidence_of(x, e);
    uint64_t now_ms = x->worker->loop->now_ms, waited_ms = waited_ns / 1000000;
    uint64_t began_ms = now_ms - waited_ms;
    double usual_ns = 1e6 * evidence->record.latency.first_ms;
    bool is_extreme = usual_ns > 0 && (double)waited_ns > EXTREME_RATIO * usual_ns;

    if ((waited_ms < SILENCE_MIN_MS && !is_extreme) || is_too_short_anywhere(x, s, e, waited_ns))
        return HANG_NONE;
    steer_caller_away(x, evidence, waited_ms);
    if ((double)waited_ns <= UNUSUAL_RATIO * usual_ns)
        return HANG_NONE;
    if (answered_ms(x, e) > began_ms)
        return HANG_UNCLEAR;
    if (!is_alone(x, s, e, waited_ms))
        return judgement_covers(e) ? HANG_SHARED : HANG_UNCLEAR;
    /* A worker that stops ends all its long polls in one moment, which counts only once. */
    if (now_ms < evidence->hung_ms + SILENCE_MIN_MS || may_be_same_client(x, evidence))
        return HANG_UNCLEAR;
    evidence->hung_ms = now_ms;
    evidence->hung_key = x->affinity.key;
    return HANG_LIKELY;
}

bool
hang_on_own_timeout(struct exchange *x, const struct endpoint *e, uint64_t waited_ns)
{
    uint64_t now_ms = x->worker->loop->now_ms, began_ms = now_ms - waited_ns / 1000000;

    evidence_of(x, e)->timed_out_ms = now_ms;
    return answered_ms(x, e) <= began_ms && (x->affinity.session == 0 || x->retries.attempts == 1);
}

void
hang_on_lost_wait(struct exchange *x, const struct endpoint *e, uint64_t waited_ns)
{
    uint64_t waited_ms = waited_ns / 1000000;

    if (waited_ms >= BASELINE_MIN_MS && exchange_is_balanced(x) && !agents_call_provider(x) &&
        !exchange_is_to_holder(x))
        steer_caller_away(x, evidence_of(x, e), waited_ms);
}

bool
hang_may_be_stall(const struct exchange *x)
{
    return x->result.is_event_stream && !x->head.idempotent && !agents_call_provider(x) &&
           !hang_is_at_shared_target(x);
}

/* ---- shared targets ---- */

bool
hang_is_at_shared_target(const struct exchange *x)
{
    const struct service *s;

    if (exchange_is_at_holder(x))
        return true;
    s = snapshot_service(x->worker->root, x->service_id);
    return s && s->is_shared && exchange_is_balanced(x);
}

void
hang_on_shared_timeout(struct exchange *x, const struct endpoint *e, enum reason r)
{
    uint64_t waited_ms = waited_until_ms(x, 0);

    if (!x->failover && (r == REASON_RESPONSE_TIMEOUT || waited_ms >= SILENCE_MIN_MS))
        steer_caller_away(x, evidence_of(x, e), waited_ms);
}
