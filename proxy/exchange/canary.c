/* canary.c - counts the requests of a rollout, and limits the traffic to a canary that fails (see
 * canary.h). All workers share the state of the brake and of hash keys. It is packed into atomic
 * 64-bit words in two tables, proxy.brakes and proxy.counted, so it needs no lock. */
#include "proxy/exchange/canary.h"

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/limits/http.h>
#include <gossamer/limits/services.h>

#include "proxy/exchange/body.h"

/* A tunnel may last for days, so it counts as a success once it has been open for this time. */
#define TUNNEL_MS 1000

struct canary_watch { /* in the arena of the exchange */
    struct exchange *exchange;
    /* Where the request is counted; NULL once the first attempt has ended. */
    struct stat_cell *cell;
    struct gs_timer timer;
    struct gs_id node;
    uint64_t started_ms, slow_ms;
    /* The request's session or hash key, hashed together with the step of the rollout and the
     * version that gets the request (canary or stable). 0 if the request has no key. */
    uint64_t key;
    uint64_t step_id;
    /* The id under which count_for_key() counts the consecutive failures of `key`. It is set only
     * if the request has a key. */
    uint64_t streak_id;
    /* on_still_open() counts the requests that are still open after certain times. This is the
     * index in stat_cell.marks of the next such time. */
    unsigned mark;
    bool is_remote, has_response, is_tunnel;
    bool is_canary, is_braked; /* as they were when the request began */
    bool has_failed_over;      /* see is_failover() */
};

/* ---- the brake ---- */

#define BRAKE_FAILURES 3
/* How long the brake, which limits the traffic to a failing canary, stays on. The judge of the
 * rollout runs twice in this time. */
#define BRAKE_MS 4000
/* If calls are rare, nothing is learnt in that time. So the brake also stays on for this many
 * requests, of which the canary gets about 10. */
#define BRAKE_REQUESTS 1000
/* Each failure of the stable version shortens the brake by an eighth. */
#define BRAKE_RELIEF_MS (BRAKE_MS / 8)
#define BRAKE_RELIEF_REQUESTS (BRAKE_REQUESTS / 8)

/* Each word of proxy.brakes has two parts. The bits of this mask hold a state, and the bits above
 * them hold the upper bits of the id of the rollout's step. A state below BRAKE_FAILURES is the
 * number of failures in a row. Any other state means that the brake is on, and its value is then
 * the time at which the brake ends. */
#define BRAKE_STATE ((UINT64_C(1) << 44) - 1)

/* Each step of a rollout has these words in proxy.brakes. The state of WORD_HELD + i is the
 * number of requests for which the brake of word i still stays on. WORD_SILENCE counts the requests
 * that have got no response, and there is one such word for each version. */
enum brake_word {
    WORD_FAILURES,
    WORD_CLIENT_ERRORS,
    WORD_HELD,
    WORD_SILENCE = 2 * WORD_HELD,
    WORDS = WORD_SILENCE + ROLLOUT_ROLES
};

static _Atomic uint64_t *
brake_word(const struct worker *w, uint64_t step_id, enum brake_word which)
{
    return &w->proxy->brakes[step_id % (ROLLOUT_BRAKES_MAX / WORDS) * WORDS + which];
}

static uint64_t
brake_state(const struct worker *w, uint64_t word, uint64_t step_id)
{
    uint64_t state = word & BRAKE_STATE;
    bool is_over = state >= BRAKE_FAILURES && state <= w->loop->now_ms;

    return is_over || (word ^ step_id) > BRAKE_STATE ? 0 : state;
}

static uint64_t
held_state(uint64_t word, uint64_t step_id)
{
    return (word ^ step_id) > BRAKE_STATE ? 0 : word & BRAKE_STATE;
}

static void
shorten_hold(const struct worker *w, uint64_t step_id, enum brake_word which, uint64_t requests)
{
    _Atomic uint64_t *word = brake_word(w, step_id, WORD_HELD + which);
    uint64_t was = atomic_load(word), left;

    do
        left = held_state(was, step_id);
    while (left > 0 && !atomic_compare_exchange_weak(word, &was, was - GS_MIN(left, requests)));
}

/* A silence is a period in which a version gets requests, but sends no response. It begins with a
 * request, and ends with any response of that version or after BRAKE_MS. It is stored in the state
 * bits of a word: the lowest SILENCE_BITS count the requests, and the bits above them hold the time
 * at which the silence began. */
#define SILENCE_MS 40
#define SILENCE_BITS 3
#define SILENCE_REQUESTS ((1u << SILENCE_BITS) - 1)

static uint64_t
silence_state(const struct worker *w, uint64_t word, uint64_t step_id)
{
    uint64_t state = word & BRAKE_STATE;
    bool is_over = (state >> SILENCE_BITS) + BRAKE_MS <= w->loop->now_ms;

    return is_over || (word ^ step_id) > BRAKE_STATE ? 0 : state;
}

/* Adds a request to the version's silence, the period in which it gets requests but sends no
 * response. If two workers race, one request is not counted, which does no harm. */
static void
extend_silence(const struct worker *w, uint64_t step_id, enum rollout_role role)
{
    _Atomic uint64_t *word = brake_word(w, step_id, WORD_SILENCE + role);
    uint64_t was = atomic_load(word), state = silence_state(w, was, step_id);

    if (state == 0)
        state = w->loop->now_ms << SILENCE_BITS & BRAKE_STATE;
    if ((state & SILENCE_REQUESTS) < SILENCE_REQUESTS)
        (void)atomic_compare_exchange_strong(word, &was, (step_id & ~BRAKE_STATE) | (state + 1));
}

/* A silence is a period in which a version of a rollout gets requests, but sends no response.
 * Returns the number of requests in this version's silence, or 0 until it has lasted SILENCE_MS. */
static uint64_t
count_silent(const struct worker *w, uint64_t step_id, enum rollout_role role)
{
    uint64_t state = silence_state(w, *brake_word(w, step_id, WORD_SILENCE + role), step_id);

    return (state >> SILENCE_BITS) + SILENCE_MS <= w->loop->now_ms ? state & SILENCE_REQUESTS : 0;
}

static bool
is_braked(const struct worker *w, const struct route_rollout *r)
{
    for (enum brake_word i = 0; i < WORD_HELD; i++) {
        if (brake_state(w, *brake_word(w, r->step_id, i), r->step_id) >= BRAKE_FAILURES ||
            held_state(*brake_word(w, r->step_id, WORD_HELD + i), r->step_id) > 0)
            return true;
    }
    return count_silent(w, r->step_id, ROLLOUT_CANARY) == SILENCE_REQUESTS &&
           count_silent(w, r->step_id, ROLLOUT_STABLE) == 0;
}

/* Updates the brake, which limits the traffic to a failing canary, with the result of one request.
 * A success of the canary releases the brake, unless the request began before the brake came on.
 * Each failure of the stable version makes the brake end sooner. That matters when both versions
 * fail: the rollout's judge would otherwise see only the start of the outage, where the canary
 * looks worst. */
static void
update_brake(const struct canary_watch *c, enum brake_word which, bool is_bad)
{
    const struct worker *w = c->exchange->worker;
    _Atomic uint64_t *word = brake_word(w, c->step_id, which);
    uint64_t was = atomic_load(word), next;

    if (!c->is_canary || (!is_bad && c->is_braked))
        shorten_hold(w, c->step_id, which, c->is_canary ? BRAKE_REQUESTS : BRAKE_RELIEF_REQUESTS);
    do {
        uint64_t state = brake_state(w, was, c->step_id);

        if (!c->is_canary)
            next = state > w->loop->now_ms + BRAKE_RELIEF_MS ? state - BRAKE_RELIEF_MS : 0;
        else if (!is_bad)
            next = state < BRAKE_FAILURES || c->is_braked ? 0 : state;
        else if (state + 1 == BRAKE_FAILURES)
            next = (w->loop->now_ms + BRAKE_MS) & BRAKE_STATE;
        else
            next = state + (state < BRAKE_FAILURES);
        if (next == state)
            return;
    } while (!atomic_compare_exchange_weak(word, &was, (c->step_id & ~BRAKE_STATE) | next));
    if (c->is_canary && next >= BRAKE_FAILURES)
        *brake_word(w, c->step_id, WORD_HELD + which) =
            (c->step_id & ~BRAKE_STATE) | BRAKE_REQUESTS;
}

/* While the brake is on, a failing canary gets only ROLLOUT_BRAKE_PERCENT of all requests. This
 * decides whether a request that was assigned to the canary still goes there. The canary's `weight`
 * is the percentage of all requests that are assigned to it. So out of every `weight` assigned
 * requests, ROLLOUT_BRAKE_PERCENT must pass. */
static bool
passes_brake(struct worker *w, const struct route_backend *canary, uint64_t key)
{
    uint64_t draw =
        key != 0 ? gs_hash(&key, sizeof(key), w->opts->seed) : gs_rng_next(&w->loop->rng);

    return canary->weight == 0 || draw % canary->weight < ROLLOUT_BRAKE_PERCENT;
}

/* ---- hash keys that keep failing ----
 *
 * All requests with one hash key count as one, so a few failing keys neither start the brake nor
 * bring a verdict. Instead, a key that keeps failing leaves the canary for the rest of the step. By
 * then the judge has counted its failure. */

#define KEY_FAILURES 3

/* Returns an id for a session or hash key in this step of the rollout. The key's word in
 * proxy.counted stores the sum of this id and the number of the key's requests that have failed in
 * a row. */
static uint64_t
streak_id(const struct worker *w, uint64_t step_id, uint64_t key)
{
    return gs_hash(&key, sizeof(key), ~step_id + w->opts->seed);
}

static bool
has_left(const struct worker *w, const struct route_rollout *r, uint64_t key)
{
    uint64_t id = key != 0 ? streak_id(w, r->step_id, key) : 0;

    return key != 0 && w->proxy->counted[id % ROLLOUT_KEYS_MAX] - id == KEY_FAILURES;
}

static void
count_for_key(const struct worker *w, uint64_t id, bool has_failed)
{
    _Atomic uint64_t *word = &w->proxy->counted[id % ROLLOUT_KEYS_MAX];
    uint64_t was = atomic_load(word), streak = was - id <= KEY_FAILURES ? was - id : 0;

    if (streak < KEY_FAILURES && (has_failed || streak > 0))
        (void)atomic_compare_exchange_strong(word, &was, has_failed ? id + streak + 1 : 0);
}

/* ---- versions without a usable endpoint ---- */

static bool
is_usable(struct worker *w, const struct route_backend *b, uint64_t key)
{
    const struct service *to = snapshot_service(w->root, b->service);
    const struct subset *s = to && b->subset < to->subset_count ? &to->subsets[b->subset] : NULL;

    for (uint32_t i = 0; s && i < s->count && s->endpoints[i]->tier == TIER_HEALTHY; i++) {
        if (!tracker_is_out_of_reach(worker_tracker(w, s->endpoints[i]), key != 0))
            return true;
    }
    return false;
}

const struct route_backend *
canary_divert(struct worker *w, const struct route_rule *rule, const struct route_backend *chosen,
              uint64_t key)
{
    const struct route_rollout *r = rule->rollout;
    bool is_canary = chosen == &rule->backends[r->backends[ROLLOUT_CANARY]];
    const struct route_backend *other = &rule->backends[r->backends[!is_canary]];
    bool is_held =
        is_canary && (has_left(w, r, key) || (is_braked(w, r) && !passes_brake(w, chosen, key)));

    if (r->is_unproven && !is_canary)
        return NULL;
    return r->has_fallback && (is_held || !is_usable(w, chosen, key)) && is_usable(w, other, key)
               ? other
               : NULL;
}

/* A retry moves to the stable version if all endpoints of the canary are unreachable. The headers
 * were already edited for the canary's backend, so this works only if neither backend edits any. */
struct gs_slice
canary_replacement(const struct exchange *x)
{
    const struct route_rule *rule = x->route.rule;
    const struct subset *s = x->route.subset;
    const struct route_backend *stable, *canary;

    if (!rule || x->affinity.session)
        return GS_SLICE_NONE;
    stable = &rule->backends[rule->rollout->backends[ROLLOUT_STABLE]];
    canary = &rule->backends[rule->rollout->backends[ROLLOUT_CANARY]];
    if (!gs_slice_eq(s->name, canary->subset_name) || stable->service != canary->service ||
        stable->edits[EDIT_REQUEST] || canary->edits[EDIT_REQUEST])
        return GS_SLICE_NONE;
    for (uint32_t i = 0; i < s->count; i++) {
        if (!tracker_is_out_of_reach(worker_tracker(x->worker, s->endpoints[i]),
                                     x->affinity.key != 0))
            return GS_SLICE_NONE;
    }
    return stable->subset_name;
}

/* ---- counting ---- */

enum event {
    EVENT_STARTED,
    EVENT_FINISHED,
    EVENT_FAILED,
    EVENT_CLIENT_ERROR,
    EVENT_SCORED,
    EVENT_MARKS
};
#define EVENT_BITS (EVENT_MARKS + STAT_MARKS)
_Static_assert(EVENT_BITS <= 32, "the rest of a word identifies the key");

/* Increments `counter` and returns true, unless this event was already counted for the request's
 * session or hash key. Each key counts only once because all its requests go to the same version,
 * so they are not independent samples. To remember what was counted, a word in proxy.counted holds
 * the upper bits of the key, and one bit for each event. */
static bool
count_once(const struct canary_watch *c, unsigned event, _Atomic uint64_t *counter)
{
    _Atomic uint64_t *word = &c->exchange->worker->proxy->counted[c->key % ROLLOUT_KEYS_MAX];
    uint64_t was = c->key != 0 ? atomic_load(word) : 0, bits;

    do {
        bits = was >> EVENT_BITS == c->key >> EVENT_BITS ? was : c->key >> EVENT_BITS << EVENT_BITS;
        if (bits >> event & 1)
            return false;
    } while (c->key != 0 && !atomic_compare_exchange_weak(word, &was, bits | UINT64_C(1) << event));
    stat_add(counter, 1);
    return true;
}

/* Returns true if the endpoint's node might be cut off from this node. In that case, a missing
 * response is not the fault of the version. It takes a second or two to detect a partition, so
 * until then we check whether the node has sent anything recently. A node that can be reached
 * always has, because we send it a PING while a request waits. */
static bool
is_node_missing(const struct canary_watch *c)
{
    const struct worker *w = c->exchange->worker;
    uint64_t heard_ms;

    if (!c->is_remote)
        return false;
    if (tracker_is_unreachable(c->exchange->attempt.tracker))
        return true;
    if (c->has_response)
        return false;
    heard_ms = mesh_out_heard_ms(w->upstream.mesh_out, &c->node);
    return heard_ms < c->started_ms || w->loop->now_ms - heard_ms >= REACH_SILENT_MS;
}

static void
on_still_open(struct gs_timer *t)
{
    struct canary_watch *c = GS_CONTAINER(t, struct canary_watch, timer);
    struct exchange *x = c->exchange;

    if (is_node_missing(c) && STAT_OPEN_MS << c->mark >= REACH_SILENT_MS) {
        /* The endpoint's node seems to be cut off, so do not count this request, even if that node
         * becomes reachable again. */
        canary_ignore(x);
        return;
    }
    if (c->is_tunnel && STAT_OPEN_MS << c->mark >= TUNNEL_MS) {
        canary_end(x, RESULT_SUCCESS);
        return;
    }
    if (!c->is_tunnel && !is_node_missing(c) && !body_waits_for_caller(x) &&
        x->time.blocked_since_ms == 0)
        count_once(c, EVENT_MARKS + c->mark, &c->cell->marks[c->mark]);
    if (++c->mark < STAT_MARK_SLOW)
        gs_loop_arm(x->worker->loop, t, (uint64_t)STAT_OPEN_MS << (c->mark - 1));
}

static void
use_key(struct canary_watch *c, uint64_t key)
{
    const struct worker *w = c->exchange->worker;

    c->streak_id = streak_id(w, c->step_id, key);
    c->key =
        gs_hash(&key, sizeof(key), c->step_id + c->is_canary + 2u * c->is_braked + w->opts->seed);
}

/* Does the request go to another site, because its version's endpoints in ours are not usable? For
 * the canary, it then counts as a failure. Otherwise the other site's successes would promote a
 * version that is broken here. For the stable version it does not, because failures that no caller
 * has seen would hide real ones of the canary. */
static bool
is_failover(const struct exchange *x, const struct endpoint *e)
{
    const struct subset *s = x->route.subset;
    bool has_near = false, distributes = s->balance && s->balance->distributes;

    for (uint32_t i = 0; e->is_far && i < s->count + s->other_count; i++) {
        const struct endpoint *at = i < s->count ? s->endpoints[i] : s->others[i - s->count];
        const struct tracker *tracker = worker_tracker(x->worker, at);
        bool is_open =
            i < s->count && !outlier_is_ejected(tracker) && !tracker_is_unreachable(tracker);

        if (at->is_far)
            continue;
        if (distributes && is_open)
            return false; /* the policy has sent it there on purpose */
        has_near = true;
    }
    return has_near;
}

uint64_t
proxy_revision(const struct proxy *p, const struct endpoint *e)
{
    uint64_t revision = endpoint_revision(e);
    uint64_t since_ms = p ? balancer_healthy_since_ms(p->ages, e) : e->healthy_since_ms;

    if (revision & REVISION_OF_TEMPLATE)
        return revision;
    return gs_hash(&since_ms, sizeof(since_ms), revision) & ~REVISION_OF_TEMPLATE;
}

/* Each revision of the canary has its own cell of counters, so that the judge can tell which counts
 * are about the instances that run now. The cell's version holds the revision as a number. */
static struct stat_cell *
canary_cell(const struct exchange *x, uint32_t id)
{
    struct stat_callee callee = { .hash = proxy_revision(x->worker->proxy, x->attempt.endpoint) };
    char text[24];

    (void)snprintf(text, sizeof(text), "%" PRIu64, callee.hash);
    callee.version = gs_slice_str(text);
    return stat_table_get(x->worker->stats, id, &(struct stat_key){ "", .callee = &callee });
}

void
canary_begin(struct exchange *x)
{
    const struct route_rollout *r = x->route.rule->rollout;
    const struct endpoint *e = x->attempt.endpoint;
    bool is_canary = x->route.backend == &x->route.rule->backends[r->backends[ROLLOUT_CANARY]];
    bool braked = is_braked(x->worker, r);
    uint32_t id = (braked ? r->braked : r->stats)[is_canary];
    struct stat_cell *cell = is_canary
                                 ? canary_cell(x, id)
                                 : stat_table_get(x->worker->stats, id, &(struct stat_key){ "" });

    for (enum brake_word i = 0; braked && i < WORD_HELD; i++)
        shorten_hold(x->worker, r->step_id, i, 1);
    /* Do not count a request while the other version is unusable, because both versions must be
     * counted over the same period. Also skip a session or hash key that was moved from the canary
     * to the stable version after repeated failures, because it would count for both. */
    if (!cell || x->canary || has_left(x->worker, r, x->route.steered_by) ||
        !is_usable(x->worker, &x->route.rule->backends[r->backends[!is_canary]], 0))
        return;
    atomic_store_explicit(&cell->is_weighted, true, memory_order_relaxed);
    stat_active(cell, 1);
    x->canary = gs_arena_alloc(&x->arena, sizeof(*x->canary));
    *x->canary = (struct canary_watch){ .exchange = x,
                                        .cell = cell,
                                        .node = e->owner,
                                        .started_ms = x->worker->loop->now_ms,
                                        .slow_ms = r->slow_ms,
                                        .step_id = r->step_id,
                                        .is_canary = is_canary,
                                        .is_braked = braked,
                                        .has_failed_over = is_canary && is_failover(x, e),
                                        .is_remote = !e->local && !e->origin };
    if (x->route.steered_by != 0)
        use_key(x->canary, x->route.steered_by);
    if (count_once(x->canary, EVENT_STARTED, &cell->first_attempts))
        extend_silence(x->worker, r->step_id, is_canary);
    gs_timer_init(&x->canary->timer, on_still_open);
    gs_loop_arm(x->worker->loop, &x->canary->timer, STAT_OPEN_MS);
}

void
canary_name(struct exchange *x, uint64_t key)
{
    struct canary_watch *c = x->canary;
    _Atomic uint64_t counted_before = 0;

    if (!c->cell || c->key != 0)
        return;
    use_key(c, key);
    count_once(c, EVENT_STARTED, &counted_before);
}

void
canary_on_latency(struct exchange *x, uint64_t latency_ns)
{
    struct canary_watch *c = x->canary;

    if (!c->cell || c->slow_ms == 0 || latency_ns / 1000000 < c->slow_ms)
        return;
    count_once(c, EVENT_MARKS + STAT_MARK_SLOW, &c->cell->marks[STAT_MARK_SLOW]);
    c->slow_ms = 0;
}

void
canary_on_response(struct exchange *x, unsigned status, uint64_t latency_ns)
{
    struct canary_watch *c = x->canary;

    canary_on_latency(x, latency_ns);
    if (c->cell)
        *brake_word(x->worker, c->step_id, WORD_SILENCE + c->is_canary) = 0;
    c->has_response = true;
    c->is_tunnel = x->tunnel || status == 101;
}

/* Returns true if this result should count for or against the version. A failure does not count
 * while the endpoint's node might be cut off. A cancellation does not count if the caller has
 * waited less than STAT_OPEN_MS (c->mark is still 0), because that is too short to blame the
 * version. */
static bool
is_due_to_version(const struct canary_watch *c, enum request_result result)
{
    return (result == RESULT_SUCCESS || !is_node_missing(c)) &&
           (result != RESULT_CANCELLED || c->mark > 0);
}

/* Counts the score of the response, if it has a valid one. Of a session or hash key, only the first
 * score counts, so that one busy session cannot decide the mean. */
static void
count_score(const struct canary_watch *c)
{
    uint16_t score = c->exchange->result.score;
    _Atomic uint64_t unused = 0;

    if (score != NO_SCORE && score != INVALID_SCORE && count_once(c, EVENT_SCORED, &unused))
        result_count_score(c->cell, score);
}

void
canary_end(struct exchange *x, enum request_result result)
{
    struct canary_watch *c = x->canary;

    if (c->has_failed_over)
        result = RESULT_FAILURE;
    if (c->cell && is_due_to_version(c, result)) {
        bool has_failed = result == RESULT_FAILURE || result == RESULT_CANCELLED;

        count_once(c, EVENT_FINISHED, &c->cell->requests);
        count_score(c);
        if (has_failed && count_once(c, EVENT_FAILED, &c->cell->failed))
            update_brake(c, WORD_FAILURES, true);
        if (!has_failed && c->is_canary)
            update_brake(c, WORD_FAILURES, false);
        if (result == RESULT_CLIENT_ERROR &&
            count_once(c, EVENT_CLIENT_ERROR, &c->cell->client_errors))
            update_brake(c, WORD_CLIENT_ERRORS, true);
        if (result == RESULT_SUCCESS && c->is_canary)
            update_brake(c, WORD_CLIENT_ERRORS, false);
        if (c->key != 0 && c->is_canary)
            count_for_key(x->worker, c->streak_id, has_failed);
    }
    canary_ignore(x);
}

void
canary_ignore(struct exchange *x)
{
    struct canary_watch *c = x->canary;

    if (!c->cell)
        return;
    gs_loop_disarm(x->worker->loop, &c->timer);
    stat_active(c->cell, -1);
    c->cell = NULL;
}
