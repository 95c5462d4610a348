/* judge.c - decides whether the mesh has done harm. README.md explains the rules and their
 * tolerance. */
#include <math.h>
#include <stdlib.h>

#include <gossamer/limits/inference.h>

#include "tests/sim/baseline/baseline.h"

#define NEVER UINT64_MAX  /* the duration of a call that has failed */
#define HOP_NS (20 * MS)  /* the time that a call may spend in the nodes */
#define EXTRA_TRIPS 4     /* a first call to a node also opens TLS, HTTP/2 and a stream */
#define LONGER_PERCENT 10 /* a call that takes less than this much longer counts as equal */
#define DEVIATIONS 4
#define ALL_TRIES_NS ((RETRIES + 1) * PER_TRY_NS)
#define POST_WAITS_NS (16 * SECOND)  /* for a machine that is silent */
#define RETRY_AFTER_NS (30 * SECOND) /* of a throttled server */
#define SPEED_NS (300 * SECOND)      /* a node believes for so long that a server is quicker */
#define SHORT_PATIENCE 5             /* times the work of a call */
#define LATE_RATIO 3                 /* a call is late after so many times its work */
#define LEARNING_PATIENCES 5
#define RETURN_NS (60 * SECOND) /* until an ejected instance has its full share again */
#define AFTER_CALLS_MIN 100     /* in each workload; fewer show only their luck */

/* ---- known limits ---- */

/* Without a mesh, calls wait out a pause. With it, they go to the other servers, which matters if
 * those refuse them. */
static bool
meets_pause(const struct run *mesh, const struct outcome *o)
{
    const struct plan *p = mesh->plan;

    return p->shape.trouble == PAUSING &&
           (p->stalls[0].length_ns > POST_WAITS_NS || shape_has_no_queue(&p->shape)) &&
           o->began_ns - mesh->start_ns < p->trouble_until_ns &&
           o->ended_ns - mesh->start_ns > p->trouble_from_ns;
}

/* Has the call begun within length_ns after the end of the trouble? In a chain, an earlier call can
 * still be on its way to the last service then. */
static bool
follows_trouble(const struct run *mesh, const struct outcome *o, uint64_t length_ns)
{
    uint64_t at_ns = o->began_ns - mesh->start_ns, until_ns = mesh->plan->trouble_until_ns;

    if (at_ns < until_ns)
        return o->has_queued_in_chain && o->ended_ns - mesh->start_ns >= until_ns;
    return at_ns - until_ns < length_ns;
}

/* Does the call begin while one is still open that a cool-down has sent to the other servers? */
static bool
meets_queue_of_cool_down(const struct run *mesh, const struct outcome *call)
{
    GS_EACH(const struct outcome, o, mesh->outcomes, mesh->plan->call_count) {
        if (follows_trouble(mesh, o, RETRY_AFTER_NS) && o->began_ns <= call->began_ns &&
            call->began_ns <= o->ended_ns)
            return true;
    }
    return false;
}

/* Does a slow server need so long that its calls are lost, as if it hung? */
static bool
is_too_slow(const struct shape *s)
{
    double patience_s = s->when_full == TIMES_OUT
                            ? fmin(s->patience, (double)shape_timeout_ns(s) / SECOND)
                            : s->patience;

    return s->trouble == SLOW && s->slowdown * s->work >= patience_s;
}

static bool
loses_calls(const struct shape *s) /* at the troubled servers */
{
    return s->trouble == FAILING || s->trouble == RECOVERING || s->trouble == HANGING ||
           s->trouble == DYING || s->trouble == FLAKY || s->trouble == CRASHING || is_too_slow(s);
}

static bool
has_outage(const struct shape *s)
{
    bool fails = loses_calls(s);

    /* If all servers fail, only the calls that wait for a slot are worse off. Those in a server's
     * own queue were accepted before the outage. */
    if (s->slots > 0 && (fails || s->trouble == THROTTLED))
        return true;
    return s->trouble == LIMITED || s->trouble == PAUSING || s->trouble == RESTARTING ||
           (fails && s->troubled < s->servers);
}

static bool
is_series(const struct shape *s)
{
    return s->pace == LOOPS || s->pace == SESSIONS;
}

static double
peak_load(const struct shape *s)
{
    return s->load * (is_series(s) || s->pace == BURSTS ? 1 : s->surge);
}

/* Does the mesh give some servers more than their share, or let calls wait for them? The retries of
 * a refused call are such a wait too. */
static bool
concentrates_calls(const struct shape *s)
{
    return has_outage(s) || s->slots > 0 || (s->has_zones && s->rule == RULE_BREAKER) ||
           (shape_has_no_queue(s) && s->rule == RULE_RETRIES);
}

/* The time after which the call is lost, because its caller or its server gives it up. */
static uint64_t
patience_of(const struct plan *p, uint32_t call)
{
    uint64_t own_ns = p->shape.when_full == TIMES_OUT ? shape_timeout_ns(&p->shape) : NEVER;

    return GS_MIN(p->calls[call].patience_ns, own_ns);
}

/* A node learns that a server has no room only when calls are late there. If callers give up about
 * as soon, those that it has sent until then are lost. If they cannot even wait for one other call,
 * that recurs whenever the node tries again whether the server has room. */
static bool
is_lost_while_learning(const struct run *mesh, uint32_t call)
{
    const struct plan *p = mesh->plan;
    const struct outcome *o = &mesh->outcomes[call];
    uint64_t patience_ns = patience_of(p, call);
    uint64_t at_ns = o->began_ns - mesh->start_ns, length_ns = LEARNING_PATIENCES * patience_ns;
    uint64_t from_ns = GS_MAX(p->trouble_from_ns, p->meshed_from_ns);
    bool is_early = at_ns >= from_ns && at_ns < from_ns + length_ns;

    /* A server that shares its processor has no quick calls left once it is full. */
    if (shape_has_no_queue(&p->shape) ||
        patience_ns > (1 + (p->shape.when_full == SHARES)) * SHORT_PATIENCE * p->mean_work_ns)
        return false;
    /* A session stays where it has begun. And if callers give up before a call is even late, their
     * retries can keep that first queue alive. */
    if (p->shape.has_zones && p->shape.rule == RULE_BREAKER)
        return is_early || at_ns < p->meshed_from_ns + length_ns || p->shape.pace == SESSIONS ||
               (patience_ns <= LATE_RATIO * p->mean_work_ns && p->shape.load * p->shape.tries > 1);
    return (is_early || patience_ns < 2 * p->mean_work_ns) && has_outage(&p->shape);
}

/* A server that refuses calls shows its limit only with the first refusal. The sessions that have
 * begun in the near zone until then stay there. */
static bool
has_begun_before_refusals(const struct run *mesh, uint32_t call)
{
    const struct plan *p = mesh->plan;
    const struct shape *s = &p->shape;
    uint64_t began_ns = mesh->outcomes[p->calls[call].series].began_ns;

    return s->pace == SESSIONS && s->services == 1 && s->has_zones && s->rule == RULE_BREAKER &&
           shape_has_no_queue(s) &&
           !GS_ANY(i, p->call_count,
                   mesh->outcomes[i].ending == ERROR_STATUS &&
                       mesh->outcomes[i].ended_ns < began_ns);
}

/* Is the call lost as soon as its server is full? */
static bool
cannot_wait(const struct plan *p, uint32_t call)
{
    return shape_has_no_queue(&p->shape) ||
           patience_of(p, call) <= SHORT_PATIENCE * p->mean_work_ns;
}

/* Has a call of the control that began at about the same time waited for longer than all tries
 * together? It may be another call, because the two runs choose different servers. If callers
 * retry, any earlier call counts, because their copies of the calls that were cut keep that queue
 * alive. */
static bool
control_has_long_queue(const struct run *control, uint32_t call)
{
    uint64_t at_ns = control->outcomes[call].began_ns;

    GS_EACH(const struct outcome, o, control->outcomes, control->plan->call_count) {
        if (o->began_ns < at_ns + PER_TRY_NS &&
            (at_ns < o->began_ns + PER_TRY_NS || control->plan->shape.tries > 1) &&
            o->ended_ns - o->began_ns > ALL_TRIES_NS)
            return true;
    }
    return false;
}

/* Did the control have more open calls when this one began than a node lets wait for a slot? */
static bool
control_exceeds_queue(const struct run *control, uint32_t call)
{
    uint64_t at_ns = control->outcomes[call].began_ns;
    uint32_t open = 0;

    GS_EACH(const struct outcome, o, control->outcomes, control->plan->call_count)
        open += o->began_ns <= at_ns && at_ns < o->ended_ns;
    return open > SLOT_WAITING_MAX;
}

/* Were calls already late when the nodes got their first ones, or had the good servers been without
 * room since before then? The nodes then have no calm time with which they could compare. */
static bool
begins_in_a_queue(const struct run *control)
{
    const struct plan *p = control->plan;
    const struct shape *s = &p->shape;
    uint64_t at_ns = control->start_ns + p->meshed_from_ns;

    if (p->trouble_from_ns < p->meshed_from_ns && p->meshed_from_ns < p->trouble_until_ns &&
        loses_calls(s) && peak_load(s) * s->servers > s->servers - s->share * s->troubled)
        return true;
    GS_EACH(const struct outcome, o, control->outcomes, p->meshed_from_ns > 0 ? p->call_count : 0) {
        if (o->began_ns < at_ns && at_ns < o->ended_ns &&
            o->ended_ns - o->began_ns > LATE_RATIO * GS_MAX(p->mean_work_ns, o->work_ns))
            return true;
    }
    return false;
}

/* Returns the limit that a call has met, or LIMITS. A queue or a crowd counts only if the control
 * has it too. Otherwise a mesh that causes a collapse would be excused by that collapse. */
static enum limit
limit_of(const struct run *mesh, const struct run *control, uint32_t call)
{
    const struct outcome *with = &mesh->outcomes[call], *without = &control->outcomes[call];
    const struct shape *s = &mesh->plan->shape;
    enum rule rule = s->rule;

    if (rule == RULE_BREAKER && with->met_breaker && without->met_breaker)
        return LIMIT_BREAKER;
    /* If such calls are the usual ones, their copies also take the places of the others. So do
     * those of a long poll in a chain. */
    if (rule == RULE_RETRIES &&
        (with->work_ns > PER_TRY_NS || mesh->plan->mean_work_ns > PER_TRY_NS ||
         (s->pace == POLLS && with->has_queued_in_chain)))
        return LIMIT_LONG_CALL;
    if (rule == RULE_RETRIES &&
        (without->ended_ns - without->began_ns > ALL_TRIES_NS ||
         (with->ended_ns - with->began_ns >= ALL_TRIES_NS && with->arrivals <= s->tries &&
          control_has_long_queue(control, call))))
        return LIMIT_LONG_QUEUE;
    if (s->slots > 0 &&
        (s->pace == POLLS || s->errands > 0 || s->trouble == HANGING || s->trouble == DYING))
        return LIMIT_SLOTS;
    if (s->slots > 0 && with->ending == ERROR_STATUS && !with->arrivals &&
        control_exceeds_queue(control, call))
        return LIMIT_FULL_QUEUE;
    /* A short surge makes the queue outlast the patience, as a long call does. */
    if (s->slots > 0 && s->cancels &&
        (mesh->plan->has_hopeless_calls || (peak_load(s) > 1 && s->load < 1 && !with->arrivals)))
        return LIMIT_NEWEST_FIRST;
    /* The queue of a series cannot grow, so the oldest first would have served nearly all. */
    if (s->slots > 0 && is_series(s) && s->load > 1 && !with->arrivals)
        return LIMIT_NEWEST_FIRST;
    if ((s->trouble == LIMITED || s->asks_for_pause) && rule == RULE_RETRIES &&
        patience_of(mesh->plan, call) < mesh->plan->mean_work_ns + RETRIES * SECOND)
        return LIMIT_NO_TIME_TO_WAIT;
    if (s->trouble == THROTTLED && meets_queue_of_cool_down(mesh, with))
        return LIMIT_RETRY_AFTER;
    /* The limit is for each second of the clock, so `Retry-After: 1` is nearly always too long. */
    if (s->trouble == LIMITED && rule != RULE_RETRIES && is_series(s) && s->pause < 1 &&
        (with->status == 429 || without->status == 429))
        return LIMIT_RETRY_AFTER;
    /* In an overload, the queue of a slow server soon makes it too slow for its callers. */
    if ((has_outage(s) || (s->trouble == SLOW && s->troubled < s->servers)) && peak_load(s) > 1)
        return LIMIT_OUTAGE;
    /* Under `retries`, one call in ten is repeated even if all servers fail. */
    if (rule == RULE_RETRIES && loses_calls(s) && peak_load(s) > 1)
        return LIMIT_OUTAGE;
    if (has_outage(s) && begins_in_a_queue(control))
        return LIMIT_COLD_START;
    if (with->has_queued_in_chain && concentrates_calls(s))
        return LIMIT_CHAIN;
    if (s->places == 1 && s->servers > 1 &&
        patience_of(mesh->plan, call) < 2 * mesh->plan->mean_work_ns)
        return LIMIT_COLLISION;
    if (is_lost_while_learning(mesh, call) || has_begun_before_refusals(mesh, call))
        return LIMIT_FIRST_CALLS;
    if (has_outage(s) && follows_trouble(mesh, with, RETURN_NS) && cannot_wait(mesh->plan, call))
        return LIMIT_RETURN;
    /* Until the node has seen that a server is back, the others have more calls, which their next
     * crash takes with it. That does not explain a call which has reached no server, although one
     * of them never crashes. */
    if (s->trouble == CRASHING && s->troubled > 1 && s->slots == 0 &&
        (with->arrivals > 0 || s->troubled >= s->servers) &&
        mesh->most_crashes <= pow(s->tries, s->services))
        return LIMIT_RETURN;
    if (s->trouble == CRASHING && (s->uses_get || rule == RULE_RETRIES) &&
        mesh->most_crashes <= pow(2 * s->tries, s->services))
        return LIMIT_POISON;
    if (with->ending == WRONG_ANSWER ||
        (s->trouble == WRONG && follows_trouble(mesh, with, SPEED_NS)))
        return LIMIT_WRONG;
    return meets_pause(mesh, with) ? LIMIT_PAUSE : LIMITS;
}

/* ---- rules for each call ---- */

static const char *
find_broken_rule(const struct plan *p, const struct outcome *o)
{
    enum trouble t = p->shape.trouble;
    bool has_good_links = t != STALLS && t != SLOW_LINKS;
    bool has_good_servers = t == HEALTHY || !has_good_links;

    /* These rules are about calls that no written limit concerns. */
    if ((p->shape.rule == RULE_BREAKER && o->met_breaker) ||
        (p->shape.rule == RULE_RETRIES && o->ended_ns - o->began_ns > PER_TRY_NS))
        return NULL;
    if (has_good_servers && (o->ending == ERROR_STATUS || o->ending == CUT))
        return "has failed, although all servers are healthy";
    if (has_good_servers && o->ending == LOST_SESSION)
        return "has moved its session, although all servers are healthy";
    if (has_good_links && (o->arrivals == 0 || o->arrived_ns - o->began_ns > HOP_NS))
        return "was held back, although its limit had room";
    if (p->shape.rule == RULE_RETRIES && t == LIMITED && o->status == 429 && o->arrivals <= RETRIES)
        return "has got a 429 with a short Retry-After, although retries were left";
    return NULL;
}

const char *
judge_calls(const struct run *mesh, uint32_t *call)
{
    for (*call = 0; *call < mesh->plan->call_count; ++*call) {
        const char *rule = find_broken_rule(mesh->plan, &mesh->outcomes[*call]);

        if (rule)
            return rule;
    }
    return NULL;
}

/* ---- the comparison ---- */

static uint64_t
duration_of(const struct outcome *o)
{
    return o->ending == SERVED ? o->ended_ns - o->began_ns : NEVER;
}

static int
compare_durations(const void *left, const void *right)
{
    const uint64_t *a = left, *b = right;

    return GS_CMP(*a, *b);
}

/* A measure applies to the calls that take longer than its limit. */
static void
find_limits(const struct run *control, uint64_t limits[static MEASURES])
{
    uint32_t count = control->plan->call_count;
    uint64_t sorted[PLANNED_MAX];

    for (uint32_t i = 0; i < count; i++)
        sorted[i] = GS_MIN(duration_of(&control->outcomes[i]), NEVER - 1);
    qsort(sorted, count, sizeof(sorted[0]), compare_durations);
    limits[FAILED] = NEVER - 1;
    limits[OVER_P50] = sorted[count * 50 / 100];
    limits[OVER_P90] = sorted[count * 90 / 100];
    limits[OVER_P99] = sorted[count * 99 / 100];
}

/* Returns 1 if only the call with the mesh exceeds the limit, and -1 if only the control does. */
static int
compare_call(const struct plan *p, uint64_t mesh_ns, uint64_t control_ns, uint64_t limit_ns)
{
    uint64_t margin_ns =
        limit_ns / 100 * LONGER_PERCENT + HOP_NS + EXTRA_TRIPS * 2 * p->link_delay_ns;

    if (control_ns > limit_ns)
        return mesh_ns <= limit_ns ? -1 : 0;
    return mesh_ns == NEVER || (mesh_ns > limit_ns && mesh_ns - limit_ns > margin_ns);
}

/* An agent that makes one call after the other learns from each timeout. So if another server
 * works, it is not enough that the mesh loses as many calls as round robin. */
static bool
must_avoid_hangs(const struct plan *p)
{
    return p->shape.pace == LOOPS && (p->shape.trouble == HANGING || p->shape.trouble == DYING) &&
           p->shape.servers > 1;
}

static void
count_call(struct losses *l, uint64_t mesh_ns, uint64_t control_ns, enum limit limit)
{
    l->calls++;
    l->with_mesh += mesh_ns == NEVER;
    l->without += control_ns == NEVER;
    if (limit != LIMITS)
        l->known[limit] += (mesh_ns == NEVER) - (control_ns == NEVER);
}

/* A lasting overload has no time after it. In a series, the same call begins at different times in
 * the two runs. */
static bool
is_after_trouble(const struct run *mesh, const struct run *control, uint32_t call)
{
    return mesh->plan->shape.load < 1 &&
           GS_MIN(mesh->outcomes[call].began_ns - mesh->start_ns,
                  control->outcomes[call].began_ns - control->start_ns) >=
               mesh->plan->trouble_until_ns;
}

static void
add_runs(struct tally *t, const struct run *mesh, const struct run *control)
{
    const struct plan *p = mesh->plan;
    uint64_t limits[MEASURES];
    uint32_t after = 0;

    find_limits(control, limits);
    for (uint32_t i = 0; i < p->call_count; i++)
        after += is_after_trouble(mesh, control, i);
    for (uint32_t i = 0; i < p->call_count; i++) {
        uint64_t mesh_ns = duration_of(&mesh->outcomes[i]);
        uint64_t control_ns = duration_of(&control->outcomes[i]);
        enum limit limit = limit_of(mesh, control, i);

        count_call(&t->all, mesh_ns, control_ns, limit);
        if (after >= AFTER_CALLS_MIN && is_after_trouble(mesh, control, i))
            count_call(&t->after, mesh_ns, control_ns, limit);
        /* If the call would have taken its agent too long anywhere, no balancer can save it. */
        if (must_avoid_hangs(p) && p->calls[i].work_ns < p->calls[i].patience_ns &&
            limit == LIMITS) {
            t->avoidable_with_mesh += mesh_ns == NEVER;
            t->avoidable_without += control_ns == NEVER;
        }
        for (enum measure m = 0; m < MEASURES && limit == LIMITS; m++) {
            int sign = compare_call(p, mesh_ns, control_ns, limits[m]);

            t->worse[m] += sign > 0;
            t->better[m] += sign < 0;
        }
    }
}

static void
trace_plan(const struct plan *p, FILE *to)
{
    (void)fprintf(to, "plan: %s\n", shape_text(&p->shape));
    (void)fprintf(to, "plan: %u workers; trouble from %.1f to %.1f s\n", p->workers,
                  (double)p->trouble_from_ns / SECOND, (double)p->trouble_until_ns / SECOND);
    for (uint32_t i = 0; i < p->agent_count; i++)
        (void)fprintf(to, "plan: agent %u on n%u gives up after %.1f s\n", i, p->agents[i].machine,
                      (double)p->agents[i].patience_ns / SECOND);
    for (uint32_t i = 0; i < p->server_count; i++)
        (void)fprintf(to, "plan: server %u of %s on n%u has %u places%s\n", i,
                      run_service_name(p->servers[i].service), p->servers[i].machine,
                      p->servers[i].places,
                      p->servers[i].is_troubled ? ", and gets any trouble" : "");
}

const struct run *
judge_workload(struct tally *t, const struct shape *shape, uint64_t seed, FILE *trace)
{
    static struct plan plan;
    static struct run mesh, control;

    workload_draw(&plan, shape, seed);
    if (trace)
        trace_plan(&plan, trace);
    run_control(&control, &plan, trace);
    run_mesh(&mesh, &plan, trace);
    add_runs(t, &mesh, &control);
    return &mesh;
}

/* ---- verdicts ---- */

uint64_t
judge_known(const struct losses *l)
{
    uint64_t sum = 0;

    for (enum limit i = 0; i < LIMITS; i++)
        sum += (uint64_t)GS_MAX(l->known[i], (int64_t)0);
    return sum;
}

static double
unknown_points(const struct losses *l)
{
    return 100 * ((double)(l->with_mesh - judge_known(l)) - (double)l->without) / (double)l->calls;
}

double
judge_harm(const struct tally *t)
{
    return fmax(unknown_points(&t->all), t->after.calls > 0 ? unknown_points(&t->after) : -100);
}

/* McNemar's test: if the mesh made no difference, each call that differs would be as likely to be
 * better as to be worse. */
bool
judge_is_worse(const struct tally *t, enum measure m)
{
    double worse = (double)t->worse[m], better = (double)t->better[m];

    return worse - better > DEVIATIONS * sqrt(worse + better);
}

bool
judge_misses_hangs(const struct tally *t)
{
    double mesh = (double)t->avoidable_with_mesh, control = (double)t->avoidable_without;

    return mesh - control / 2 > DEVIATIONS * sqrt(mesh + control / 4);
}
