/* peers.c - compares the records of a subset's endpoints, for the rules and for the views. */
#include "proxy/balance/peers.h"

#include <math.h>

#include "proxy/balance/outlier.h"

#define OUTLIER_MARGIN 0.35f /* if its peers fail too, an outlier fails this much more often */

/* Inserts into an ascending list of `count` values. */
static void
insert(float *values, uint32_t count, float value)
{
    for (; count > 0 && values[count - 1] > value; count--)
        values[count] = values[count - 1];
    values[count] = value;
}

/* An endpoint with a cool-down takes no calls, so it cannot show that the service does well. But it
 * counts if it fails, because many servers send Retry-After with each 503. */
struct peers
peers_survey(const struct balancer *b, const struct endpoint *except)
{
    struct endpoint_group g = peers_of(b->subset);
    uint32_t step = (g.count + COMPARED_MAX - 1) / COMPARED_MAX;
    float failure_rates[COMPARED_MAX], saturations[COMPARED_MAX];
    struct peers p = { .count = 0 };
    bool all_have_faults = true;

    for (uint32_t i = 0; i < g.count; i += step) {
        const struct endpoint *e = g.endpoints[i];
        const struct tracker *tracker = balancer_tracker(b, e);
        float failure_rate = record_rates(b, e).of[BALANCE_FAILURE];

        if (e == except || !balancer_protects(b, e) || outlier_is_ejected(tracker) ||
            tracker_is_unreachable(tracker) ||
            (balancer_evidence(b, e)->cooling_until_ms > b->now_ms && failure_rate < OFTEN))
            continue;
        insert(failure_rates, p.count, failure_rate);
        insert(saturations, p.count++, (float)record_saturation(b, e));
        p.has_room |= record_has_room(b, e, 0);
        p.load += step * balancer_load(b, e);
        p.faults += outlier_faults_in_a_row(tracker);
        all_have_faults &= tracker->faults != 0;
    }
    if (p.count == 0)
        return p;
    p.failure_rate = failure_rates[(p.count - 1) / 4];
    p.saturation = saturations[(p.count - 1) / 4];
    p.faults *= all_have_faults;
    return p;
}

/* Without this, a fault that all share ejects whoever meets it first (three scenarios of
 * tests/sim/node/overload.c), and one find loses 1.6 points. */
bool
peers_fail_alike(const struct balancer *b, const struct endpoint *e)
{
    float own = record_rates(b, e).of[BALANCE_FAILURE];

    return balancer_protects(b, e) &&
           peers_survey(b, e).failure_rate >= fmaxf(own - OUTLIER_MARGIN, OFTEN);
}

bool
peers_struggle(const struct balancer *b, const struct endpoint *e)
{
    struct peers p = peers_survey(b, e);

    return p.failure_rate >= OFTEN || p.saturation >= SATURATED;
}

/* Each endpoint needs six first attempts for such a rate. With many instances or rare calls, that
 * takes long, and all those calls would get all their retries. So faults in a row count too. In a
 * burst, the errors come before the first success, so they must outnumber the calls in flight.
 * Without them, 20 calls into an outage get 60 retries (futile_retries_end_soon). */
bool
peers_are_failing(const struct peers *all)
{
    return all->failure_rate >= JUDGEMENT_BAD ||
           all->faults >= GS_MAX(all->load, (uint32_t)RETRY_FUTILE_FAULTS);
}

/* ---- for the views ---- */

static struct balancer
viewer_of(const struct snapshot *root, const struct subset *s, uint64_t now_ms)
{
    return (struct balancer){ root->trackers, s, NULL, now_ms, root->settings.is_unprotected };
}

enum judgement
judgement_of(const struct snapshot *root, const struct subset *s, uint64_t now_ms)
{
    struct balancer b = viewer_of(root, s, now_ms);
    struct peers all = peers_survey(&b, NULL);

    if (all.saturation >= SATURATED)
        return JUDGED_OVERLOADED;
    return all.failure_rate >= JUDGEMENT_BAD ? JUDGED_FAILING : JUDGED_FINE;
}

/* A refusal often starts a cool-down, so unlike the survey, this leaves no endpoint out. */
bool
judgement_refuses_calls(const struct snapshot *root, const struct subset *s, uint64_t now_ms)
{
    struct balancer b = viewer_of(root, s, now_ms);
    struct endpoint_group peers = peers_of(s);
    uint32_t refusing = 0;

    GS_EACH(const struct endpoint *const, e, peers.endpoints, peers.count)
        refusing += balancer_protects(&b, *e) && record_rates(&b, *e).of[BALANCE_REJECTED] >= OFTEN;
    return 2 * refusing > peers.count;
}

struct judgement_shares
judgement_shares(const struct snapshot *root, const struct endpoint *e, uint64_t now_ms)
{
    struct balancer b = viewer_of(root, NULL, now_ms);

    return (struct judgement_shares){ record_rates(&b, e).of[BALANCE_FAILURE],
                                      record_saturation(&b, e) };
}
