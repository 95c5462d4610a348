/* judgement.c - keeps the two shares of each endpoint, and compares them with its peers'. Two
 * workers that write at once can lose one sample, which does no harm. */
#include "proxy/upstream/judgement.h"

#include <math.h>

#include "proxy/balance/outlier.h"
#include "proxy/upstream/pace.h"

#define SAMPLES 8       /* a share covers about this many calls */
#define SHARE_MIN 0.01f /* a lower share counts as none, so that successes need not write */
/* Without further calls, a share halves in this time. An agent may call once a minute, and its
 * calls must still add up. But last night's overload must not decide about this morning's burst. */
#define HALF_LIFE_MS 300000.0f
#define OUTLIER_MARGIN 0.35f /* if its peers fail too, an outlier fails this much more often */
/* From this share of late calls on, the next zone helps. That costs little, so three such calls in
 * a row are enough. It also holds for errors, because a server that refuses calls is never late. */
#define STRAINED 0.3f
#define DOWN 0.9f        /* an endpoint with this share of failures is down */
#define REST_PATIENCES 4 /* the longest rest after a collapse, in units of the callers' patience */
#define QUEUED_RATIO                                                                               \
    1.5 /* a call that takes this many times as long as a calm one may have waited */
#define QUICKER_RATIO 10 /* a kind of call that is this much quicker probably has no queue */
#define TOGETHER_MS 3000 /* calls that begin within this time may be one batch */
#define PEERS_MAX 16     /* of a larger subset, we compare only a sample */

/* ---- the shares ---- */

struct judgement_shares
judgement_shares(const struct judgement_record *r, uint64_t now_ms)
{
    uint64_t at_ms = r->at_ms;
    float kept = now_ms < at_ms + 1000 ? 1 : exp2f(-(float)(now_ms - at_ms) / HALF_LIFE_MS);

    return (struct judgement_shares){ r->failing * kept, r->late * kept, r->refused * kept };
}

static float
next_share(float share, bool is_bad, uint32_t samples)
{
    share += ((float)is_bad - share) / (float)samples;
    return share < SHARE_MIN && !is_bad ? 0 : share;
}

void
judgement_set(struct judgement_record *r, struct judgement_shares shares, uint64_t now_ms)
{
    r->failing = shares.failing;
    r->late = shares.late;
    r->refused = shares.refused;
    r->at_ms = now_ms;
}

/* Suppose that an agent starts 50 calls at once, and 10 of them fail. Errors are quick, so those 10
 * are the first results, and eight samples would show an instance that fails nearly always. So the
 * share covers at least as many calls as are in flight. */
void
judgement_add_result(struct judgement_record *r, bool has_failed, uint32_t in_flight,
                     uint64_t now_ms)
{
    struct judgement_shares shares = judgement_shares(r, now_ms);

    shares.failing = next_share(shares.failing, has_failed, GS_MAX(in_flight, (uint32_t)SAMPLES));
    judgement_set(r, shares, now_ms);
    if (has_failed && shares.failing >= DOWN)
        r->down_ms = now_ms;
    /* One error is enough if the endpoint has more calls than it has ever been seen to handle. */
    if (has_failed && (shares.failing >= STRAINED || in_flight > GS_MAX(r->proven_load, 1u)))
        r->strained_ms = now_ms;
}

/* A server whose workers are all busy may still answer polls of a status at once. So a call that is
 * on time does not outweigh late ones of a much longer kind. */
void
judgement_add_time(struct judgement_record *r, bool is_late, double calm_ms, uint64_t now_ms)
{
    struct judgement_shares shares = judgement_shares(r, now_ms);

    if (is_late)
        r->late_calm_ms = (float)calm_ms;
    else if (calm_ms > 0 && QUICKER_RATIO * calm_ms < r->late_calm_ms)
        return;
    shares.late = next_share(shares.late, is_late, SAMPLES);
    judgement_set(r, shares, now_ms);
    if (is_late && shares.late >= STRAINED)
        r->strained_ms = now_ms;
}

/* A burst makes an instance late until its queue has drained. If it has then been idle for as long
 * as a call takes, that shows nothing about the next burst. */
static bool
has_drained(const struct tracker_evidence *endpoint, uint32_t in_flight, uint64_t now_ms)
{
    return in_flight <= endpoint->listeners &&
           (double)now_ms > (double)endpoint->judgement.at_ms + endpoint->pace.calm_ms;
}

void
judgement_add_call(struct tracker_evidence *endpoint, uint32_t others, uint64_t now_ms)
{
    if (has_drained(endpoint, others, now_ms))
        endpoint->judgement.late = 0;
}

/* A 429 is no fault, because it may be meant for one caller. But it is also how many servers report
 * that they are full. Then the next zone should help, and so should a peer that fails some
 * calls. */
void
judgement_add_admission(struct judgement_record *r, bool is_refused, uint64_t now_ms)
{
    struct judgement_shares shares = judgement_shares(r, now_ms);

    shares.refused = next_share(shares.refused, is_refused, SAMPLES);
    judgement_set(r, shares, now_ms);
    if (is_refused)
        r->strained_ms = now_ms;
}

/* An endpoint that hangs loses its callers too. But its last answer came as quickly as ever,
 * whereas the answers from a growing queue take longer and longer before they stop.
 *
 * One caller's batch of hard questions looks just like such a queue, and must not decide for
 * minutes about the calls of all others. So calls that began together count as one, and two are
 * needed. A call that began after the first one was lost is never of its batch. */
void
judgement_add_loss(struct judgement_record *r, const struct pace_record *pace, uint64_t waited_ms,
                   uint64_t now_ms)
{
    uint64_t began_ms = now_ms - waited_ms;
    uint64_t together_ms = GS_MIN(waited_ms, (uint64_t)TOGETHER_MS);
    double calm_ms = pace_usual_ms(pace);

    if (r->lost_call_ms == 0 || began_ms > r->lost_call_ms + REST_PATIENCES * waited_ms)
        r->lost_call_ms = began_ms;
    if (!judgement_is_full(r, now_ms) && began_ms < r->lost_call_ms + together_ms)
        return;
    if (judgement_shares(r, now_ms).late < JUDGEMENT_BAD ||
        pace->last_ms < (calm_ms + (double)waited_ms) / 2 ||
        (double)now_ms < (double)pace->at_ms + calm_ms / 2)
        return;
    r->collapsed_ms = now_ms;
    r->patience_ms = waited_ms;
}

/* A single long answer may belong to a hard question, so the mean must have risen too. */
bool
judgement_has_queue(const struct tracker_evidence *endpoint)
{
    const struct pace_record *p = &endpoint->pace;
    double calm_ms = p->calm_ms;

    return calm_ms > 0 && p->mean_ms > calm_ms &&
           p->last_ms > fmax(QUEUED_RATIO * calm_ms, JUDGEMENT_LATE_MIN_MS);
}

bool
judgement_shows_strain(const struct tracker_evidence *endpoint, uint32_t load, uint64_t now_ms)
{
    const struct judgement_record *r = &endpoint->judgement;

    return (r->strained_ms != 0 && now_ms < r->strained_ms + TROUBLE_SPILL_MS) ||
           judgement_is_full(r, now_ms) || (load > 1 && judgement_has_queue(endpoint));
}

/* All calls of a burst arrive before the first one can be late. So an endpoint whose calls are long
 * also counts as strained at a load far above any that it has been seen to handle. If it has been
 * strained a few minutes ago, that load is probably its limit, and finding that out again would
 * cost further calls. */
bool
judgement_is_strained(const struct tracker_evidence *endpoint, uint32_t load, uint64_t now_ms)
{
    const struct judgement_record *r = &endpoint->judgement;
    double calm_ms = endpoint->pace.calm_ms;

    if (judgement_shows_strain(endpoint, load, now_ms))
        return true;
    if (r->strained_ms != 0 && now_ms < r->strained_ms + TROUBLE_FULL_MAX_MS && r->proven_load > 0)
        return load >= r->proven_load;
    return load >= TROUBLE_BURST_CALLS && load > r->proven_load + r->proven_load / 2 &&
           (calm_ms == 0 || JUDGEMENT_LATE_RATIO * calm_ms > JUDGEMENT_LATE_MIN_MS);
}

/* If the endpoint stays silent for longer, the pause does not help it. */
bool
judgement_needs_rest(const struct tracker_evidence *endpoint, uint64_t now_ms)
{
    const struct judgement_record *r = &endpoint->judgement;

    return r->collapsed_ms > endpoint->pace.at_ms &&
           now_ms < endpoint->pace.at_ms + REST_PATIENCES * r->patience_ms;
}

struct judgement_pace
judgement_pace(const struct trackers *t, const struct endpoint *e)
{
    const struct pace_record *r = &trackers_evidence(t, e->tracker)->pace;

    return (struct judgement_pace){ r->calm_ms / 1e3, r->last_ms / 1e3 };
}

/* ---- the peers ---- */

struct sample { /* of the usable peers */
    struct peer {
        struct judgement_shares shares;
        bool is_full;
        bool is_flooded; /* it has just been down, and is at its proven load */
    } items[PEERS_MAX];
    uint32_t count;
    bool lacks_some; /* an endpoint was left out, for example because it is ejected */
};

/* An endpoint with a cool-down takes no calls, so it cannot show that the service does well. But it
 * counts if it fails, because many servers send Retry-After with each 503. */
static struct sample
sample_peers(const struct trackers *t, const struct subset *s, const struct endpoint *except,
             uint64_t now_ms)
{
    struct endpoint_group peers = judgement_peers(s);
    struct sample sample = { .count = 0 };

    for (uint32_t i = 0; i < peers.count; i += (peers.count + PEERS_MAX - 1) / PEERS_MAX) {
        const struct endpoint *e = peers.endpoints[i];
        const struct tracker *tracker = trackers_at(t, e->tracker);
        const struct tracker_evidence *evidence = trackers_evidence(t, e->tracker);
        const struct judgement_record *r = &evidence->judgement;
        struct peer p = { judgement_shares(r, now_ms), judgement_is_full(r, now_ms),
                          judgement_was_down(r, now_ms) && tracker->active >= r->proven_load };

        if (p.shares.late > 0 && has_drained(evidence, tracker->active, now_ms))
            p.shares.late = 0;
        if (e != except && !outlier_is_ejected(tracker) && !tracker_is_unreachable(tracker) &&
            (evidence->cooling_until_ms <= now_ms || p.shares.failing >= JUDGEMENT_OFTEN))
            sample.items[sample.count++] = p;
        else
            sample.lacks_some = true;
    }
    return sample;
}

/* The lower quartile reaches a value if fewer than a quarter of the peers stay below it. */
static bool
is_nearly_all(uint32_t count, const struct sample *sample)
{
    return sample->count > 0 && 4 * (sample->count - count) < sample->count;
}

bool
judgement_peers_reach(const struct trackers *t, const struct subset *s, const struct endpoint *e,
                      struct judgement_shares least, uint64_t now_ms)
{
    struct sample sample = sample_peers(t, s, e, now_ms);
    uint32_t count = 0;

    GS_EACH(const struct peer, p, sample.items, sample.count)
        count += p->shares.failing >= least.failing || p->shares.late >= least.late;
    return is_nearly_all(count, &sample);
}

bool
judgement_is_like_peers(const struct trackers *t, const struct subset *s, const struct endpoint *e,
                        uint64_t now_ms)
{
    struct judgement_shares least = PEERS_FAIL;
    float own = judgement_shares(&trackers_evidence(t, e->tracker)->judgement, now_ms).failing;

    least.failing = fmaxf(own - OUTLIER_MARGIN, least.failing);
    return judgement_covers(e) && judgement_peers_reach(t, s, e, least, now_ms);
}

/* A peer does badly if one of its shares reaches bad_share. */
static enum judgement
judge(const struct sample *sample, float bad_share)
{
    uint32_t bad = 0, late = 0;

    GS_EACH(const struct peer, p, sample->items, sample->count) {
        bad += p->shares.late >= bad_share || p->shares.failing >= bad_share;
        late += p->shares.late >= bad_share;
    }
    if (!is_nearly_all(bad, sample))
        return JUDGED_FINE;
    return late > 0 ? JUDGED_OVERLOADED : JUDGED_FAILING;
}

enum judgement
judgement_of(const struct trackers *t, const struct subset *s, uint64_t now_ms)
{
    struct sample sample = sample_peers(t, s, NULL, now_ms);

    return judge(&sample, JUDGEMENT_BAD);
}

/* A refusal often starts a cool-down, so unlike sample_peers(), this leaves no endpoint out. */
bool
judgement_refuses_calls(const struct trackers *t, const struct subset *s, uint64_t now_ms)
{
    struct endpoint_group peers = judgement_peers(s);
    uint32_t refusing = 0;

    GS_EACH(const struct endpoint *const, e, peers.endpoints, peers.count) {
        const struct judgement_record *r = &trackers_evidence(t, (*e)->tracker)->judgement;

        refusing += r->refused > 0 && judgement_shares(r, now_ms).refused >= JUDGEMENT_OFTEN;
    }
    return 2 * refusing > peers.count;
}

/* Suppose that one instance fails three calls in ten. To avoid those errors is a bad trade long
 * before half of the calls are late at the others. So the share of late calls that counts falls
 * with the worst share of errors: it is a half for an endpoint that always fails, and an eighth for
 * one that fails half of the time. An ejected endpoint counts as failing always.
 *
 * Suppose that a database was down, and that its clients reconnect a few seconds apart. The first
 * one that is back would get all calls, and its queue would be too long before any call is late. So
 * an endpoint that has just been down counts as late from the highest load that it has handled. */
bool
judgement_lacks_room(const struct trackers *t, const struct subset *s, uint64_t now_ms)
{
    struct sample sample = sample_peers(t, s, NULL, now_ms);
    float worst = sample.lacks_some ? 1 : 0;

    GS_EACH(struct peer, p, sample.items, sample.count) {
        p->shares.late = p->is_full || p->is_flooded ? 1 : fmaxf(p->shares.late, p->shares.refused);
        worst = fmaxf(worst, p->shares.failing);
    }
    return judge(&sample, worst < JUDGEMENT_OFTEN
                              ? JUDGEMENT_BAD
                              : fmaxf(worst * worst / 2, JUDGEMENT_OFTEN)) == JUDGED_OVERLOADED;
}

bool
judgement_is_saturated(const struct trackers *t, const struct subset *s, uint64_t now_ms)
{
    struct sample sample = sample_peers(t, s, NULL, now_ms);

    GS_EACH(struct peer, p, sample.items, sample.count)
        p->shares.late = p->is_full ? 1 : p->shares.late;
    return judge(&sample, JUDGEMENT_BAD) == JUDGED_OVERLOADED;
}
