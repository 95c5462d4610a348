/* judge.c - decides whether the mesh has done harm. README.md explains the rules and their
 * tolerance. */
#include <math.h>
#include <stdlib.h>

#include "tests/sim/baseline/baseline.h"

#define NEVER UINT64_MAX  /* the duration of a call that has failed */
#define HOP_NS (20 * MS)  /* the time that a call may spend in the nodes */
#define EXTRA_TRIPS 4     /* a first call to a node also opens TLS, HTTP/2 and a stream */
#define LONGER_PERCENT 10 /* a call that takes less than this much longer counts as equal */
#define DEVIATIONS 4
#define RETRY_AFTER_NS (30 * SECOND) /* of a throttled server */
#define AFTER_CALLS_MIN 100          /* in each workload; fewer show only their luck */

/* ---- rules for each call ---- */

/* An operator who writes connectionPool or perTryTimeout asks for such calls to be ended. They
 * count as failed like any other, but no rule for single calls is about them. */
static bool
meets_written_limit(const struct plan *p, const struct outcome *o)
{
    return (p->shape.rule == RULE_BREAKER && o->met_breaker) ||
           (p->shape.rule == RULE_RETRIES && o->ended_ns - o->began_ns > PER_TRY_NS);
}

static const char *
find_broken_rule(const struct plan *p, const struct outcome *o)
{
    enum trouble t = p->shape.trouble;
    bool has_good_links = t != STALLS && t != SLOW_LINKS;
    bool has_good_servers = t == HEALTHY || !has_good_links;

    if (meets_written_limit(p, o))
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
count_call(struct losses *l, uint64_t mesh_ns, uint64_t control_ns)
{
    l->calls++;
    l->with_mesh += mesh_ns == NEVER;
    l->without += control_ns == NEVER;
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

/* Has the operator, or a server with its Retry-After, asked the mesh to treat this call worse than
 * round robin does? Only the control decides that, so the mesh cannot excuse its own collapse. The
 * call still counts among the failed ones, but not in the pairs of a kind. */
static bool
is_asked_for(const struct run *control, uint32_t call)
{
    const struct plan *p = control->plan;
    const struct outcome *all = control->outcomes, *o = &all[call];
    uint64_t from_ns = control->start_ns + p->trouble_until_ns;

    if (p->shape.rule == RULE_BREAKER && o->met_breaker)
        return true;
    /* A call that a cool-down has sent to the other servers delays later ones too. */
    return p->shape.trouble == THROTTLED &&
           GS_ANY(i, p->call_count,
                  all[i].began_ns >= from_ns && all[i].began_ns - from_ns < RETRY_AFTER_NS &&
                      all[i].began_ns <= o->began_ns && o->began_ns <= all[i].ended_ns);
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
        bool is_compared = !is_asked_for(control, i);

        count_call(&t->all, mesh_ns, control_ns);
        if (after >= AFTER_CALLS_MIN && is_after_trouble(mesh, control, i))
            count_call(&t->after, mesh_ns, control_ns);
        /* If the call would have taken its agent too long anywhere, no balancer can save it. */
        if (must_avoid_hangs(p) && p->calls[i].work_ns < p->calls[i].patience_ns) {
            t->avoidable_with_mesh += mesh_ns == NEVER;
            t->avoidable_without += control_ns == NEVER;
        }
        for (enum measure m = 0; m < MEASURES && is_compared; m++) {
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

double
judge_points(const struct losses *l)
{
    return 100 * ((double)l->with_mesh - (double)l->without) / (double)l->calls;
}

double
judge_harm(const struct tally *t)
{
    return fmax(judge_points(&t->all), t->after.calls > 0 ? judge_points(&t->after) : -100);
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
