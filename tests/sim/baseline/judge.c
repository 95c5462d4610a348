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
#define EJECTION_NS (60 * SECOND) /* baseEjectionTime of RULE_BREAKER */

/* ---- harm that a written rule demands; examples/concepts/balancing.md has the same list ---- */

static bool
is_excepted(const struct plan *p, const struct outcome *o)
{
    /* connectionPool makes calls beyond its limit wait or fail. */
    if (p->kind.rule == RULE_BREAKER)
        return o->met_overload;
    /* perTryTimeout ends an attempt even if the server would have answered. */
    return p->kind.rule == RULE_RETRIES && o->exceeded_a_try;
}

/* These calls must keep the rules below, but may wait longer at their server. perTryTimeout makes
 * servers do work twice. While a machine is silent, new calls go to the other ones. And Retry-After
 * and baseEjectionTime keep a server out for their whole time, even after an outage of seconds. */
static bool
may_queue_longer(const struct run *mesh, const struct outcome *o)
{
    const struct plan *p = mesh->plan;
    uint64_t at_ns = o->began_ns - mesh->start_ns;

    GS_EACH(const struct stall, s, p->stalls, p->stall_count) {
        if (at_ns >= s->at_ns && at_ns < s->at_ns + s->length_ns)
            return true;
    }
    if (p->kind.rule == RULE_BREAKER && p->kind.trouble == RECOVERING)
        return at_ns >= p->trouble_until_ns && at_ns < p->trouble_until_ns + EJECTION_NS;
    return o->met_cool_down || (p->kind.rule == RULE_RETRIES && o->met_repeats);
}

/* Suppose that perTryTimeout ends a long poll while the quota is used up. The next poll then begins
 * at once and is refused, whereas the control's begins after the outage. */
static bool
follows_cut_call(const struct run *mesh, uint32_t call)
{
    const struct plan *p = mesh->plan;

    for (uint32_t i = p->calls[call].chain; p->kind.trouble == THROTTLED && i < call; i++) {
        if (mesh->outcomes[i].exceeded_a_try && is_excepted(p, &mesh->outcomes[i]))
            return true;
    }
    return false;
}

/* ---- rules for each call ---- */

static const char *
find_broken_rule(const struct plan *p, const struct outcome *o)
{
    enum trouble t = p->kind.trouble;
    bool has_good_links = t != STALLS && t != SLOW_LINKS;
    bool has_good_servers = t == HEALTHY || !has_good_links;

    if (is_excepted(p, o))
        return NULL;
    if (has_good_servers && (o->ending == ERROR_STATUS || o->ending == CUT))
        return "has failed, although all servers are healthy";
    if (has_good_servers && o->ending == LOST_SESSION)
        return "has moved its session, although all servers are healthy";
    if (has_good_links && (o->arrivals == 0 || o->arrived_ns - o->began_ns > HOP_NS))
        return "was held back, although its limit had room";
    if (p->kind.rule == RULE_RETRIES && t == LIMITED && o->status == 429 && o->arrivals <= RETRIES)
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
    return p->kind.pace == LOOPS && (p->kind.trouble == HANGING || p->kind.trouble == DYING) &&
           p->server_count > 1;
}

void
judge_add(struct tally *t, const struct run *mesh, const struct run *control)
{
    const struct plan *p = mesh->plan;
    uint64_t limits[MEASURES];

    find_limits(control, limits);
    for (uint32_t i = 0; i < p->call_count; i++) {
        uint64_t mesh_ns = duration_of(&mesh->outcomes[i]);
        uint64_t control_ns = duration_of(&control->outcomes[i]);

        if (is_excepted(p, &mesh->outcomes[i]) || may_queue_longer(mesh, &mesh->outcomes[i]) ||
            follows_cut_call(mesh, i)) {
            t->excepted++;
            continue;
        }
        t->calls++;
        t->failed_with_mesh += mesh_ns == NEVER;
        t->failed_without += control_ns == NEVER;
        /* If the call would have taken its agent too long anywhere, no balancer can save it. */
        if (must_avoid_hangs(p) && p->calls[i].work_ns < p->calls[i].patience_ns) {
            t->avoidable_with_mesh += mesh_ns == NEVER;
            t->avoidable_without += control_ns == NEVER;
        }
        for (enum measure m = 0; m < MEASURES; m++) {
            int sign = compare_call(p, mesh_ns, control_ns, limits[m]);

            t->worse[m] += sign > 0;
            t->better[m] += sign < 0;
        }
    }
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
