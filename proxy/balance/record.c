/* record.c - keeps an endpoint's error rates and its adaptive concurrency limit. That limit holds
 * no call back, and refuses none. Two workers that write at once can lose one sample, which does no
 * harm. */
#include "proxy/balance/record.h"

#include <math.h>

#include "proxy/balance/latency.h"
#include "proxy/balance/outlier.h"

#define SAMPLES 8 /* the error rates and the delay cover about this many calls */
#define LASTING_SAMPLES 128
#define LASTING_MAX (1.0f / 16) /* a higher rate would only delay the return after a repair */
/* Without further calls, a rate halves in this time. An agent may call once a minute, and its calls
 * must still add up. But last night's errors must not decide about this morning's burst. */
#define HALF_LIFE_MS 300000.0f
#define LIMIT_INITIAL 8
#define DELAY_MAX 3     /* no answer counts for more baselines, so that a heavy tail is no queue */
#define DELAY_TIMEOUT 5 /* a timeout counts for so many baselines */
#define BASELINE_UNKNOWN_MS 30000
#define HARMLESS_RATIO 2 /* see expected_ms() */
#define LOST_KEPT_MS 600000
#define QUICKER_RATIO 10 /* a kind of call that is this much quicker probably has no queue */

/* ---- error rates ---- */

/* A 429 of an instance shows that it sheds load. That of a provider limits only one credential,
 * which has a cool-down instead. */
enum balance_result
record_result_of(const struct subset *s, const struct endpoint *e, unsigned status)
{
    if (outlier_fault_of(s, status) != OUTLIER_FAULTS)
        return BALANCE_FAILURE;
    if (status == 429 && !e->origin)
        return BALANCE_REJECTED;
    return status >= 400 ? BALANCE_CLIENT_ERROR : BALANCE_SUCCESS;
}

static struct error_rates
faded_rates(const struct balance_record *r, uint64_t now_ms)
{
    uint64_t at_ms = r->rated_ms;
    float kept = now_ms < at_ms + 1000 ? 1 : exp2f(-(float)(now_ms - at_ms) / HALF_LIFE_MS);
    struct error_rates rates = { .lasting = now_ms < at_ms + LATELY_MS ? r->lasting_rate : 0 };

    for (size_t i = 0; i < BALANCE_ERRORS; i++)
        rates.of[i] = r->rates[i] * kept;
    return rates;
}

void
record_set_rates(struct balance_record *r, struct error_rates rates, uint64_t now_ms)
{
    for (size_t i = 0; i < BALANCE_ERRORS; i++)
        r->rates[i] = rates.of[i];
    r->lasting_rate = rates.lasting;
    r->has_errors = rates.lasting > 0 || GS_ANY(i, BALANCE_ERRORS, rates.of[i] > 0);
    r->rated_ms = now_ms;
}

/* An endpoint that has passed a trial, or has become healthy again, starts without errors. */
struct error_rates
record_rates(const struct balancer *b, const struct endpoint *e)
{
    struct balance_record *r = &balancer_evidence(b, e)->record;

    if (!r->has_errors)
        return (struct error_rates){ .lasting = 0 };
    if (e->healthy_since_ms > r->rated_ms || balancer_tracker(b, e)->readmitted_ms >= r->rated_ms)
        record_set_rates(r, (struct error_rates){ .lasting = 0 }, b->now_ms);
    return faded_rates(r, b->now_ms);
}

static bool
has_failed(const struct balance_sample *s)
{
    return s->result == BALANCE_FAILURE || s->result == BALANCE_REJECTED;
}

/* A rate far below that of one error counts as none, so that successes need not write. */
static float
next_rate(float rate, bool is_hit, uint32_t samples)
{
    rate += ((float)is_hit - rate) / (float)samples;
    return !is_hit && rate * (float)samples * SAMPLES < 1 ? 0 : rate;
}

/* Suppose that an agent starts 50 calls at once, and 10 of them fail. Errors are quick, so those 10
 * are the first results, and eight samples would show an instance that fails nearly always. So a
 * rate covers at least as many calls as are in flight.
 *
 * For the lasting rate, failures in a row count as one. They are an outage, such as a restart,
 * which should not be held against the endpoint once it is over. */
static void
add_result(struct balance_record *r, const struct balance_sample *s, uint64_t now_ms)
{
    struct error_rates rates = faded_rates(r, now_ms);

    for (size_t i = 0; i < BALANCE_ERRORS; i++)
        rates.of[i] = next_rate(rates.of[i], s->result == i, GS_MAX(s->load, (uint32_t)SAMPLES));
    if (!has_failed(s) || !r->has_just_failed || !r->has_errors)
        rates.lasting =
            fminf(next_rate(rates.lasting, has_failed(s), LASTING_SAMPLES), LASTING_MAX);
    r->has_just_failed = has_failed(s);
    record_set_rates(r, rates, now_ms);
}

/* ---- the limit ---- */

static uint32_t
limit_of(const struct balance_record *r)
{
    return r->limit ?: LIMIT_INITIAL;
}

bool
record_is_late(double waited_ms, double baseline_ms)
{
    return baseline_ms > 0 && waited_ms > DELAYED * fmax(baseline_ms, BASELINE_MIN_MS);
}

static double
window_ms(const struct balance_record *r)
{
    return fmax(r->latency.baseline_ms ?: BASELINE_UNKNOWN_MS, BASELINE_MIN_MS);
}

/* Returns how much of the saturation at the last update is left. */
static double
kept_share(const struct balance_record *r, uint64_t now_ms)
{
    return exp(fmin((double)r->passed_ms - (double)now_ms, 0) / window_ms(r));
}

/* `load` stands for all the time since the last update, so this needs no timer. Streams that stay
 * open for hours reach the limit too, so it counts only while calls are answered or given up. */
static double
saturation_at(const struct balance_record *r, uint32_t load, uint64_t now_ms)
{
    bool is_full =
        load >= limit_of(r) &&
        (now_ms < r->queued_until_ms ||
         (r->latency.baseline_ms > 0 && (double)now_ms < (double)r->latency.at_ms + window_ms(r)));
    double saturation = r->saturation;

    if (r->passed_ms == 0 || (saturation == 0 && !is_full))
        return 0;
    return is_full + (saturation - is_full) * kept_share(r, now_ms);
}

/* An idle endpoint works off its queue, so its delay shows nothing about the next burst. */
void
record_pass_time(struct balance_record *r, uint32_t load, uint64_t now_ms)
{
    if (now_ms <= r->passed_ms)
        return;
    r->saturation = (float)saturation_at(r, load, now_ms);
    if (load == 0 && r->delay > 1)
        r->delay = (float)(r->delay * kept_share(r, now_ms));
    r->passed_ms = now_ms;
}

/* A server whose workers are all busy may still answer polls of a status at once. So while the
 * calls of a far longer kind are delayed, such an answer shows nothing. Without this, ten polls
 * beside each call hide any overload (quick_polls_hide_no_overload). */
static bool
passes_the_queue(struct balance_record *r, const struct balance_sample *s, double delay,
                 uint64_t now_ms)
{
    if (delay > DELAYED) {
        r->queued_baseline_ms = (float)s->baseline_ms;
        r->queued_until_ms = now_ms + (uint64_t)s->waited_ms;
    }
    return delay <= DELAYED && now_ms < r->queued_until_ms &&
           QUICKER_RATIO * fmax(s->baseline_ms, s->waited_ms) < r->queued_baseline_ms;
}

/* Returns the time with which an answer is compared. A server whose database has become slow has no
 * queue, and a queue that stays short does no harm. So until calls are lost, this follows the
 * recent mean for some way, and a delay of under a second is none. */
static double
expected_ms(const struct balance_record *r, const struct balance_sample *s, uint64_t now_ms)
{
    if (r->lost_ms != 0 && now_ms < r->lost_ms + LOST_KEPT_MS)
        return fmax(s->baseline_ms, BASELINE_MIN_MS);
    return fmax(fmax(s->baseline_ms, HARMLESS_MS / DELAYED),
                fmin(s->mean_ms, HARMLESS_RATIO * s->baseline_ms));
}

/* An answer on time proves the load at which its call began, so the next one is the limit. A slow
 * answer may belong to a hard question, so it lowers the limit only if the delay shows a queue. */
static void
add_to_limit(struct balance_record *r, const struct balance_sample *s, uint64_t now_ms)
{
    double delay = s->baseline_ms > 0 ? s->waited_ms / expected_ms(r, s, now_ms) : 1;
    bool is_lost = s->is_timeout || (s->result == BALANCE_FAILURE && delay > DELAYED);
    uint32_t limit = limit_of(r);

    record_pass_time(r, s->load, now_ms);
    delay = is_lost ? DELAY_TIMEOUT : fmin(delay, DELAY_MAX);
    if (is_lost || s->is_measured) {
        if (passes_the_queue(r, s, delay, now_ms))
            return;
        r->delay = (float)(r->delay + (delay - r->delay) / SAMPLES);
    }
    if (is_lost && r->delay > DELAYED)
        r->lost_ms = now_ms;
    if (is_lost)
        limit /= 2;
    else if (s->is_measured && delay <= ON_TIME)
        limit = GS_MAX(limit, s->began_load + 1);
    else if (has_failed(s) || (s->is_measured && r->delay > DELAYED))
        limit--;
    r->limit = GS_MAX(limit, 1U);
}

void
record_add(struct balance_record *r, const struct balance_sample *s, uint64_t now_ms)
{
    if (!s->is_retry &&
        (s->result < BALANCE_ERRORS || (s->result == BALANCE_SUCCESS && r->has_errors)))
        add_result(r, s, now_ms);
    if (s->began_load > 0)
        add_to_limit(r, s, now_ms);
    if (!s->is_measured)
        return;
    latency_add(&r->latency, s->took_ms, s->first_ms, now_ms);
    if (s->kind)
        latency_add(s->kind, s->took_ms, s->first_ms, now_ms);
}

/* ---- what follows from the record ---- */

static uint32_t
work_of(const struct balancer *b, const struct endpoint *e)
{
    return balancer_load_of(balancer_tracker(b, e), balancer_evidence(b, e), false, b->now_ms);
}

bool
record_is_at_limit(const struct balancer *b, const struct endpoint *e)
{
    return balancer_protects(b, e) && work_of(b, e) >= limit_of(&balancer_evidence(b, e)->record);
}

/* A server that refuses what exceeds its capacity is below its limit again a moment later, and
 * would then get further sessions. Without this, the find with sessions in zones loses 4 points. */
bool
record_fails_under_load(const struct balancer *b, const struct endpoint *e)
{
    struct error_rates r = record_rates(b, e);

    return r.of[BALANCE_FAILURE] + r.of[BALANCE_REJECTED] >= OFTEN && work_of(b, e) > 1 &&
           2 * work_of(b, e) >= limit_of(&balancer_evidence(b, e)->record);
}

bool
record_is_slowed(const struct balancer *b, const struct endpoint *e)
{
    return balancer_evidence(b, e)->record.delay > ON_TIME;
}

double
record_saturation(const struct balancer *b, const struct endpoint *e)
{
    return balancer_protects(b, e)
               ? saturation_at(&balancer_evidence(b, e)->record, work_of(b, e), b->now_ms)
               : 0;
}

double
record_risk(const struct balancer *b, const struct endpoint *e)
{
    return fmax(record_rates(b, e).of[BALANCE_FAILURE], record_saturation(b, e));
}

/* Only timeouts take the delay beyond DELAY_MAX. */
bool
record_has_collapsed(const struct balancer *b, const struct endpoint *e)
{
    const struct balance_record *r = &balancer_evidence(b, e)->record;
    double baseline_ms = r->latency.baseline_ms;

    return r->delay > DELAY_MAX && baseline_ms > 0 && record_is_at_limit(b, e) &&
           (double)b->now_ms >= (double)r->latency.at_ms + baseline_ms / 2;
}

bool
record_has_room(const struct balancer *b, const struct endpoint *e, uint32_t ending)
{
    return work_of(b, e) < limit_of(&balancer_evidence(b, e)->record) + ending ||
           !record_is_slowed(b, e) || record_saturation(b, e) < SATURATED;
}
