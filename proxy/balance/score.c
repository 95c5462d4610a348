/* score.c - turns an endpoint's errors and its age into factors of its weight. Errors are fast and
 * keep few requests in flight, so load alone would favor a broken endpoint. */
#include <math.h>

#include "proxy/balance/picking.h"

#define SCORE_MIN (1.0 / 64) /* a broken endpoint gets a few requests, which detect its repair */
#define SCORE_IGNORED 0.75   /* in an auction; that is the score after two errors in a row */
#define LASTING_POWER 96     /* each recent failure about halves the reliability */
#define RELIABILITY_MIN (1.0 / 8)

/* An operator who turns ejection off wants failing endpoints to keep their share of the traffic. */
static double
unless_disabled(const struct balancer *b, double factor)
{
    return factor < 1 && outlier_is_disabled(outlier_policy_of(b->subset)) ? 1 : factor;
}

double
score_recent(const struct balancer *b, const struct endpoint *e)
{
    struct error_rates r = record_rates(b, e);
    double score = 1 - r.of[BALANCE_CLIENT_ERROR] - r.of[BALANCE_REJECTED] - r.of[BALANCE_FAILURE];

    return GS_MAX(score, SCORE_MIN);
}

/* The recent score hardly shows an endpoint that fails one request in 20. Without this,
 * 11 % more calls fail in the kinds `failing`.
 *
 * A fault that all endpoints share must move no traffic. So only the part of the lasting rate
 * counts that is above the best rate of the others, plus their mean as a margin for chance. The
 * operator chooses between providers, so those are not compared. Nor may a few errors move calls
 * into a queue, which costs the flaky finds 5 to 9 points. */
double
score_reliability(const struct balancer *b, const struct endpoint *e)
{
    const struct subset *s = b->subset;
    double rate = record_rates(b, e).lasting, best = rate, sum = 0, count = 0;
    uint32_t step = s->count / COMPARED_MAX + 1;

    if (rate == 0 || (e->origin && e->origin->is_target))
        return 1;
    for (uint32_t i = e->tracker % step; i < s->count; i += step) {
        const struct endpoint *other = s->endpoints[i];
        uint64_t answered_ms = balancer_evidence(b, other)->answered_ms;
        double lasting = record_rates(b, other).lasting;

        if (other != e && record_is_slowed(b, other))
            return 1;
        if (other == e || answered_ms == 0 || answered_ms + LATELY_MS < b->now_ms)
            continue;
        best = fmin(best, lasting);
        sum += lasting;
        count++;
    }
    rate = fmax(rate - best - sum / fmax(count, 1), 0);
    return unless_disabled(b, fmax(pow(1 - rate, LASTING_POWER), RELIABILITY_MIN));
}

double
score_health(const struct balancer *b, const struct endpoint *e)
{
    struct error_rates r = record_rates(b, e);
    double health = OVERPROVISIONED * (1 - r.of[BALANCE_REJECTED] - r.of[BALANCE_FAILURE]);

    return health >= 1 ? 1 : unless_disabled(b, fmax(health, SCORE_MIN));
}

double
score_warmth(const struct balancer *b, const struct endpoint *e)
{
    const struct warmup_policy *u = b->subset->balance ? &b->subset->balance->warmup : NULL;
    uint64_t since_ms, age_ms;

    if (!u || u->duration_ms == 0)
        return 1;
    since_ms = balancer_healthy_since_ms(b->ages, e);
    age_ms = b->now_ms > since_ms ? b->now_ms - since_ms : 0;
    if (age_ms >= u->duration_ms)
        return 1;
    return fmax(pow((double)age_ms / (double)u->duration_ms, 1 / u->aggression), u->minimum);
}

/* Algorithms that compare loads avoid an endpoint after any recent error, and the others only after
 * frequent failures. One that is due for a trial counts fully, so that it gets the trial. */
double
score_chance(const struct picking *p, const struct endpoint *e)
{
    const struct balancer *b = p->b;
    double score;

    if (!balancer_evidence(b, e)->record.has_errors || outlier_is_ejected(balancer_tracker(b, e)))
        return score_warmth(b, e);
    if (p->kind != BALANCE_LATENCY && p->kind != BALANCE_LEAST_REQUEST)
        return score_warmth(b, e) * score_health(b, e);
    score = unless_disabled(b, score_recent(b, e)) * score_reliability(b, e);
    return score_warmth(b, e) * fmax(score, SCORE_MIN);
}

/* An auction has no element of chance, so the smallest difference would lose every tie. */
double
pick_weight_factor(const struct balancer *b, const struct endpoint *e)
{
    double score = unless_disabled(b, score_recent(b, e));

    return fmax(score_warmth(b, e), 0.001) * (score >= SCORE_IGNORED ? 1 : score);
}
