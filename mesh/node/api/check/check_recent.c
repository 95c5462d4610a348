/* check_recent.c - judges the most recent calls to a service, by the counts of all nodes.
 *
 * Suppose that agents on three nodes each call a service once a minute, and all calls fail. No node
 * ever has three failures in a minute, so check_traffic.c reports nothing. This file therefore
 * looks at the last RECENT_CALLS of the whole mesh, even if they took an hour. It also finds
 * callers that keep giving up. That takes two questions, so that the responses stay small:
 *
 *     GET /api/v1/digest             "troubled": the services whose recent calls on that node
 *                                    have gone wrong, as "NS/NAME:PERCENT,..."
 *     GET /api/v1/digest?calls=A,B   "calls": for the worst of those, that node's recent steps of
 *                                    the history, as "SERVICE:AGE:CALLS:FAILED:CANCELLED,..."
 *
 * SERVICE is an index into the question. AGE is in steps, so that the clocks need not agree. */
#include "mesh/node/api/check/check_recent.h"

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/limits/http.h>

#include "mesh/node/api/check/check_parts.h"
#include "mesh/model/config/json.h"
#include "mesh/node/history/recorder.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/survey.h"

#define GROUP "data plane"
#define STEPS(seconds) ((seconds) / HISTORY_FINE_S)
/* A service's recent calls are the last RECENT_CALLS, or those of the last RECENT_S if that has
 * more. */
#define RECENT_CALLS 20
#define RECENT_S 120
#define TROUBLED_PERCENT 5
#define FAILING_PERCENT 20
/* Timeouts recur if they are in this many steps, of which the first and the last are at least
 * RECUR_S apart. A worker that ends all its long polls causes one step, or two. */
#define RECUR_STEPS 3
#define RECUR_S 40
/* Trouble that is older than this is over, unless no call has succeeded since. */
#define CURRENT_S 600
#define COUNT_MAX 999999 /* bounds the size of a response, and what a node can claim */

/* ---- the verdict ---- */

static void
add_step(struct recent_step *to, struct recent_step more)
{
    to->calls += more.calls;
    to->failed += more.failed;
    to->cancelled += more.cancelled;
}

/* An outage is over with the first success. Calls that were cancelled neither prove nor end it.
 *
 * The operator may have mended the service, and only the next call can show that. So the error
 * becomes a warning once that call is overdue: after twice the usual time between the failures. */
static struct recent_verdict
judge_outage(const struct recent_step steps[static RECENT_STEPS])
{
    struct recent_verdict v = { .trouble = RECENT_OUTAGE };
    uint32_t oldest_s = 0;

    for (uint32_t age = 0; age < RECENT_STEPS; age++) {
        if (steps[age].calls > steps[age].failed + steps[age].cancelled)
            break;
        v.age_s = v.bad == 0 ? age * HISTORY_FINE_S : v.age_s;
        oldest_s = steps[age].failed > 0 ? age * HISTORY_FINE_S : oldest_s;
        v.bad += steps[age].failed;
    }
    if (v.bad >= CHECK_FAILURES_MIN)
        v.result = v.age_s <= HISTORY_FINE_S + 2 * (oldest_s - v.age_s) / (v.bad - 1)
                       ? CHECK_ERROR
                       : CHECK_WARNING;
    return v;
}

static struct recent_verdict
judge_timeouts(const struct recent_step steps[static RECENT_STEPS])
{
    struct recent_verdict v = { .trouble = RECENT_TIMEOUTS };
    uint32_t count = 0, oldest_s = 0;
    bool recurs;

    for (uint32_t age = 0; age < RECENT_STEPS && (v.calls < RECENT_CALLS || age <= STEPS(RECENT_S));
         age++) {
        v.calls += steps[age].calls;
        if (steps[age].cancelled == 0)
            continue;
        oldest_s = age * HISTORY_FINE_S;
        v.age_s = count++ == 0 ? oldest_s : v.age_s;
        v.bad += steps[age].cancelled;
    }
    recurs = count >= RECUR_STEPS && oldest_s - v.age_s >= RECUR_S;
    if (recurs && v.age_s <= CURRENT_S && 100 * v.bad >= TROUBLED_PERCENT * v.calls)
        v.result = 2 * v.bad >= v.calls && v.age_s <= RECENT_S ? CHECK_ERROR : CHECK_WARNING;
    return v;
}

static struct recent_verdict
judge_failures(const struct recent_step steps[static RECENT_STEPS])
{
    struct recent_verdict v = { .trouble = RECENT_FAILURES };

    for (uint32_t age = 0; age < RECENT_STEPS && v.calls < RECENT_CALLS; age++) {
        v.age_s = v.bad == 0 ? age * HISTORY_FINE_S : v.age_s;
        v.calls += steps[age].calls;
        v.bad += steps[age].failed;
    }
    if (v.bad >= CHECK_FAILURES_MIN && v.age_s <= CURRENT_S &&
        100 * v.bad >= FAILING_PERCENT * v.calls)
        v.result = CHECK_WARNING;
    return v;
}

struct recent_verdict
check_recent_judge(const struct recent_step steps[static RECENT_STEPS])
{
    struct recent_verdict all[] = { judge_outage(steps), judge_timeouts(steps),
                                    judge_failures(steps) };
    struct recent_verdict worst = all[0];

    for (size_t i = 1; i < GS_COUNT(all); i++)
        worst = all[i].result > worst.result ? all[i] : worst;
    return worst;
}

/* ---- this node's calls ---- */

struct aged_step {
    uint32_t age;
    struct recent_step counts;
};

struct service_calls {
    const struct history_key *key;
    GS_VEC(struct aged_step) steps; /* only the recent ones, oldest first */
    struct recent_step sum;
};

struct own_calls {
    const struct node *node;
    GS_VEC(struct service_calls) services;
    uint64_t now_step;
    struct tally tally;
};

static int
compare_services(const struct history_key *a, const struct history_key *b)
{
    return gs_slice_cmp(a->texts[HISTORY_NAMESPACE], b->texts[HISTORY_NAMESPACE])
               ?: gs_slice_cmp(a->texts[HISTORY_SERVICE], b->texts[HISTORY_SERVICE]);
}

static void
drop_old_steps(struct service_calls *s)
{
    while (s->steps.items[0].age > STEPS(RECENT_S) &&
           s->sum.calls - s->steps.items[0].counts.calls >= RECENT_CALLS) {
        s->sum.calls -= s->steps.items[0].counts.calls;
        s->sum.failed -= s->steps.items[0].counts.failed;
        s->sum.cancelled -= s->steps.items[0].counts.cancelled;
        GS_VEC_REMOVE(&s->steps, 0);
    }
}

/* A call that the mesh has refused has not reached the service, and is left out. A TCP connection
 * counts as a request only when it ends, so one that was opened counts as a success here. */
static struct recent_step
counts_of(const struct tally *t)
{
    uint64_t requests = tally_get(t, TALLY_REQUESTS);
    uint64_t unseen = tally_get(t, TALLY_REFUSED) + tally_get(t, TALLY_CHALLENGED);

    return (struct recent_step){
        .calls = GS_MAX(requests - GS_MIN(unseen, requests), tally_get(t, TALLY_OPENED)),
        .failed = tally_get(t, TALLY_FAILED),
        .cancelled = tally_get(t, TALLY_CANCELLED),
    };
}

static void
add_entry(void *own_calls, const struct history_entry *e)
{
    struct own_calls *c = own_calls;
    struct aged_step step = { (uint32_t)(c->now_step - STEPS(e->time_s)) };
    struct service_calls *s;
    size_t at;

    if (e->key->direction != STAT_OUTBOUND || !tally_decode(&c->tally, e->tally) ||
        (step.counts = counts_of(&c->tally)).calls == 0 || check_is_deleted(c->node, e->key))
        return;
    at = GS_VEC_LOWER_BOUND(&c->services, item, compare_services(item->key, e->key) < 0);
    if (at == c->services.count || compare_services(c->services.items[at].key, e->key) != 0)
        *GS_VEC_INSERT(&c->services, at) = (struct service_calls){ e->key };
    s = &c->services.items[at];
    if (s->steps.count == 0 || s->steps.items[s->steps.count - 1].age != step.age)
        *GS_VEC_PUSH(&s->steps) = (struct aged_step){ step.age };
    add_step(&s->steps.items[s->steps.count - 1].counts, step.counts);
    add_step(&s->sum, step.counts);
    drop_old_steps(s);
}

static struct own_calls
read_own_calls(const struct node *n)
{
    struct own_calls c = { n, .now_step = STEPS(gs_clock_wall_ms() / 1000) };
    uint64_t first_step = c.now_step - GS_MIN(c.now_step, (uint64_t)RECENT_STEPS - 1);

    if (n->proxy)
        history_each(recorder_history(n->recorder), first_step * HISTORY_FINE_S,
                     c.now_step * HISTORY_FINE_S + 1, add_entry, &c);
    return c;
}

static void
own_calls_fini(struct own_calls *c)
{
    GS_VEC_EACH(struct service_calls, s, &c->services)
        gs_free(s->steps.items);
    gs_free(c->services.items);
    gs_free(c->tally.items);
}

static struct gs_slice
name_of(const struct service_calls *s, char out[static RECENT_NAME_TEXT])
{
    (void)snprintf(out, RECENT_NAME_TEXT, "%.*s/%.*s",
                   GS_SLICE_FMT(s->key->texts[HISTORY_NAMESPACE]),
                   GS_SLICE_FMT(s->key->texts[HISTORY_SERVICE]));
    return gs_slice_str(out);
}

/* ---- the first question: which services? ---- */

/* The name goes into a URL and into a finding, and may come from another node. */
static bool
is_name(struct gs_slice name)
{
    if (name.len == 0 || name.len >= RECENT_NAME_TEXT)
        return false;
    for (size_t i = 0; i < name.len; i++) {
        if (!name.ptr[i] || !strchr("abcdefghijklmnopqrstuvwxyz0123456789-_./*", name.ptr[i]))
            return false;
    }
    return true;
}

/* Adds the service to the list. If that is full, it keeps those with the most bad calls, so that a
 * few stray failures of other services cannot hide an outage. */
static void
nominate(struct recent_services *all, struct gs_slice name, uint64_t percent)
{
    struct recent_service *place = NULL;

    if (!is_name(name) || percent < TROUBLED_PERCENT)
        return;
    GS_EACH(struct recent_service, s, all->items, RECENT_SERVICES_MAX) {
        if (gs_slice_eq(name, gs_slice_str(s->name))) {
            s->percent = GS_MAX(s->percent, percent);
            return;
        }
        if (s->percent < (place ? place->percent : percent))
            place = s;
    }
    if (place) {
        *gs_slice_copy(place->name, name) = '\0';
        place->percent = percent;
    }
}

/* A service that was removed after its outage gets no call that could end the finding. */
static void
nominate_own(const struct node *n, struct recent_services *all)
{
    struct own_calls c = read_own_calls(n);
    char name[RECENT_NAME_TEXT];

    GS_VEC_EACH(const struct service_calls, s, &c.services) {
        uint64_t percent = 100 * (s->sum.failed + s->sum.cancelled) / s->sum.calls;

        if (percent >= TROUBLED_PERCENT && !check_service_is_gone(n, s->key))
            nominate(all, name_of(s, name), percent);
    }
    own_calls_fini(&c);
}

void
check_recent_put_troubled(const struct node *n, struct json_out *j)
{
    struct recent_services all = { 0 };
    GS_BUF_LOCAL(text, PEER_QUERY_SMALL_BYTES);

    nominate_own(n, &all);
    GS_EACH(const struct recent_service, s, all.items, RECENT_SERVICES_MAX) {
        if (s->name[0])
            (void)gs_buf_printf(&text, "%s:%" PRIu64 ",", s->name, s->percent);
    }
    json_kstr(j, "troubled", gs_buf_cstr(&text));
}

static struct gs_slice
field_of(const struct survey_answer *a, const char *key, struct gs_arena *arena)
{
    return gs_slice_str(tree_text_or(tree_from_json(a->body, arena), key, ""));
}

bool
check_recent_choose(const struct node *n, const struct survey *digests, struct recent_services *out,
                    struct gs_buf *names)
{
    struct survey_answer a;

    nominate_own(n, out);
    for (size_t at = 0; survey_next(digests, &at, &a);) {
        GS_ARENA_LOCAL(arena, 1024);
        struct gs_slice rest = field_of(&a, "troubled", &arena), name, number;
        uint64_t percent;

        while (gs_slice_cut(&rest, ':', &name) && gs_slice_cut(&rest, ',', &number) &&
               gs_slice_to_u64(number, &percent))
            nominate(out, name, GS_MIN(percent, (uint64_t)100));
    }
    for (size_t i = 0; i < RECENT_SERVICES_MAX && out->items[i].name[0]; i++)
        (void)gs_buf_printf(names, "%s,", out->items[i].name);
    return out->items[0].name[0];
}

/* ---- the second question: their calls ---- */

/* A busy service's counts are divided, which keeps their proportions. */
static void
put_step(struct gs_buf *out, size_t service, const struct aged_step *s)
{
    uint64_t divisor = s->counts.calls / COUNT_MAX + 1;

    (void)gs_buf_printf(out, "%zu:%u:%" PRIu64 ":%" PRIu64 ":%" PRIu64 ",", service, s->age,
                        s->counts.calls / divisor, s->counts.failed / divisor,
                        s->counts.cancelled / divisor);
}

void
check_recent_write_calls(const struct node *n, struct gs_slice names, struct gs_buf *out)
{
    struct own_calls c = read_own_calls(n);
    char text[RECENT_NAME_TEXT];
    struct gs_slice name;

    for (size_t i = 0; i < RECENT_SERVICES_MAX && gs_slice_cut(&names, ',', &name); i++) {
        GS_VEC_EACH(const struct service_calls, s, &c.services) {
            if (!gs_slice_eq(name, name_of(s, text)))
                continue;
            GS_VEC_EACH(const struct aged_step, step, &s->steps)
                put_step(out, i, step);
        }
    }
    own_calls_fini(&c);
}

struct mesh_calls {
    struct recent_step steps[RECENT_STEPS];
    bool is_reported; /* one node has so many failures that check_traffic.c reports them */
};

/* Reads the next step of a response into its five numbers. */
static bool
take_numbers(struct gs_slice *rest, uint64_t out[static 5])
{
    struct gs_slice step, number;

    if (!gs_slice_cut(rest, ',', &step))
        return false;
    for (size_t i = 0; i < 5; i++) {
        if (!gs_slice_cut(&step, ':', &number) || !gs_slice_to_u64(number, &out[i]) ||
            out[i] > COUNT_MAX)
            return false;
    }
    return out[0] < RECENT_SERVICES_MAX && out[1] < RECENT_STEPS;
}

/* Adds the steps of one node. */
static void
merge(struct mesh_calls all[static RECENT_SERVICES_MAX], struct gs_slice text)
{
    struct check_count minute[RECENT_SERVICES_MAX] = { 0 }, seconds[RECENT_SERVICES_MAX] = { 0 };
    uint64_t n[5];

    while (take_numbers(&text, n)) {
        uint64_t service = n[0], age = n[1];
        struct recent_step step = { .calls = n[2], .failed = n[3], .cancelled = n[4] };

        add_step(&all[service].steps[age], step);
        minute[service].requests += age <= STEPS(60) ? step.calls : 0;
        minute[service].failed += age <= STEPS(60) ? step.failed : 0;
        seconds[service].requests += age <= 1 ? step.calls : 0;
        seconds[service].failed += age <= 1 ? step.failed : 0;
    }
    for (size_t i = 0; i < RECENT_SERVICES_MAX; i++)
        all[i].is_reported |= check_judge(minute[i], seconds[i]) == CHECK_ERROR;
}

/* ---- findings ---- */

static void
put_verdict(struct check_lines *l, const char *service, struct recent_verdict v)
{
    const char *name = strchr(service, '/') ? strchr(service, '/') + 1 : service;
    char hint[2 * RECENT_NAME_TEXT + 48], ago[48] = "";

    (void)snprintf(hint, sizeof(hint), "gossamer why --service %s -n %.*s --since 1h", name,
                   (int)strcspn(service, "/"), service);
    check_about(l, "requests to %s %s", service,
                v.trouble == RECENT_TIMEOUTS ? "time out" : "fail");
    if (v.age_s >= 120)
        (void)snprintf(ago, sizeof(ago), ", most recently %u minutes ago", v.age_s / 60);
    if (v.trouble == RECENT_OUTAGE)
        check_put(l, GROUP, "service-outage", v.result, hint,
                  "%" PRIu64 " calls to %s have failed%s, and none has succeeded since", v.bad,
                  service, ago);
    else if (v.trouble == RECENT_TIMEOUTS)
        check_put(l, GROUP, "service-timeouts", v.result, hint,
                  "callers keep giving up on %s: they have cancelled %" PRIu64
                  " of its last %" PRIu64 " calls%s",
                  service, v.bad, v.calls, ago);
    else
        check_put(l, GROUP, "service-failures", v.result, hint,
                  "%" PRIu64 " of the last %" PRIu64 " calls to %s have failed%s", v.bad, v.calls,
                  service, ago);
}

void
check_recent_put(struct check_lines *l, const struct node *n, const struct check_answers *found)
{
    struct mesh_calls *all = gs_calloc(RECENT_SERVICES_MAX, sizeof(*all));
    GS_BUF_LOCAL(own, PEER_QUERY_SMALL_BYTES);
    GS_BUF_LOCAL(names, PEER_QUERY_SMALL_BYTES);
    struct survey_answer a;

    GS_EACH(const struct recent_service, s, found->troubled.items, RECENT_SERVICES_MAX)
        (void)gs_buf_printf(&names, "%s,", s->name);
    if (found->calls)
        check_recent_write_calls(n, gs_buf_slice(&names), &own);
    merge(all, gs_buf_slice(&own));
    for (size_t at = 0; found->calls && survey_next(found->calls, &at, &a);) {
        GS_ARENA_LOCAL(arena, 1024);

        merge(all, field_of(&a, "calls", &arena));
    }
    for (size_t i = 0; i < RECENT_SERVICES_MAX && found->troubled.items[i].name[0]; i++) {
        struct recent_verdict v = check_recent_judge(all[i].steps);

        if (v.result != CHECK_OK && !all[i].is_reported)
            put_verdict(l, found->troubled.items[i].name, v);
    }
    gs_free(all);
}
