/* overload.c - compares each subset that the proxy judges to be in trouble with its history. */
#include "mesh/node/overload.h"

#include <math.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/judgement.h>

#include "mesh/node/history/journal.h"
#include "mesh/node/history/recorder.h"
#include "mesh/node/history/sampler.h"
#include "mesh/node/node.h"

#define NAME_TEXT 256
#define CALLERS_TEXT 160
#define SUSPECTS_MAX 64 /* further subsets in trouble are not examined */
#define STEPS 30        /* the steps of the history that are read, the current one included */
#define SPAN 3          /* a rate is that of so many whole steps */
/* Trouble is shown once this many samples in a row have found it, until as many have not. */
#define CONFIRMATIONS 3
/* While the proxy's judgement holds, the event of the end waits for this many samples. Otherwise a
 * service that is called now and then would begin and end its trouble with each pause. */
#define MISSES_MAX 12
#define SLOWER 1.5 /* a call is quick if it takes less than this many times the calm latency */
/* A subset has become slow if its calls take this many times as long as usual, and this much
 * longer. Less than that is often chance. */
#define SLOWED_RATIO 2
#define SLOWED_MIN_S 0.1
#define USUAL_CALLS_MIN 8   /* fewer do not show what is usual */
#define USUAL_DOUBLES_S 600 /* a subset that stays slower soon has that as its usual time */

struct calls {
    double all, failed, cancelled, answered, quick;
    double client_errors; /* which include a server's 429 */
};

/* A subset whose calls are long enough to be slow, or that the proxy has lately judged to be in
 * trouble. */
struct suspect {
    char ns[NAME_TEXT], service[NAME_TEXT], subset[NAME_TEXT];
    uint16_t port;
    enum judgement logged; /* by the last event */
    enum judgement found;  /* by the last `streak` samples */
    uint32_t streak;
    uint32_t misses; /* the samples in a row that have not found the logged trouble */
    double best_rate,
        best_quick_rate;          /* the most answers a second so far, and the most quick ones */
    double open_before;           /* now.open of the previous sample */
    double usual_s;               /* the lowest typical_s() of the last minutes; 0: not known */
    double instance_rate, hold_s; /* see overload_write() */
    char why[256], callers[CALLERS_TEXT]; /* from the last sample that has found the trouble */
    /* The rest is collected anew for each sample, and `subset` is valid only during that. */
    struct sighting {
        const struct subset *subset; /* NULL: it no longer exists */
        enum judgement judged;
        bool refuses_calls, has_long_calls;
        double calm_s;             /* of its quickest endpoint */
        double open;               /* this node's calls in flight */
        struct calls steps[STEPS]; /* the newest first */
        struct gs_hist_sum slow;   /* the latencies of the recent calls that were not quick */
        struct gs_hist_sum recent, earlier; /* those of all recent calls, and of the ones before */
        char callers[CALLERS_TEXT];
        char slowness[64]; /* "" unless it has become slow */
    } now;
};

struct overload {
    GS_VEC(struct suspect) suspects;
    uint64_t step; /* the current one */
    struct tally tally;
};

/* ---- collecting ---- */

static bool
is_series_of(const struct suspect *t, const struct history_key *key)
{
    return key->direction == STAT_OUTBOUND && key->port == t->port &&
           gs_slice_eq(key->texts[HISTORY_SERVICE], gs_slice_str(t->service)) &&
           gs_slice_eq(key->texts[HISTORY_NAMESPACE], gs_slice_str(t->ns)) &&
           gs_slice_eq(key->texts[HISTORY_SUBSET], gs_slice_str(t->subset));
}

static void
add_caller(struct suspect *t, const struct history_key *key)
{
    char *callers = t->now.callers, caller[sizeof(t->now.callers)];

    (void)snprintf(caller, sizeof(caller), ",%.*s,", GS_SLICE_FMT(key->texts[HISTORY_CALLER]));
    if (!strstr(callers, caller) && strlen(callers) + strlen(caller) <= sizeof(caller))
        memcpy(callers + strlen(callers), caller + 1, strlen(caller));
}

static void
add_entry(void *overload, const struct history_entry *e)
{
    struct overload *o = overload;
    uint64_t age = o->step - e->time_s / HISTORY_FINE_S;

    GS_VEC_EACH(struct suspect, t, &o->suspects) {
        struct gs_hist_sum latency, *period;
        struct calls *c;

        if (age >= STEPS || !is_series_of(t, e->key) || !tally_decode(&o->tally, e->tally))
            continue;
        if (age <= SPAN) /* errors and refusals are quick, so their callers may have no open call */
            add_caller(t, e->key);
        c = &t->now.steps[age];
        latency = (struct gs_hist_sum){ .count = 0 };
        tally_histogram(&o->tally, TALLY_LATENCY, &latency);
        c->all += (double)latency.count; /* which leaves out the calls that the mesh has refused */
        c->failed += (double)tally_get(&o->tally, TALLY_FAILED);
        c->cancelled += (double)tally_get(&o->tally, TALLY_CANCELLED);
        c->client_errors += (double)tally_get(&o->tally, TALLY_CLIENT_ERRORS);
        period = age <= SPAN ? &t->now.recent : &t->now.earlier;
        period->count += latency.count;
        for (unsigned i = 0; i < HIST_BUCKETS; i++) {
            period->bucket[i] += latency.bucket[i];
            if ((double)gs_hist_upper_us(i) < SLOWER * t->now.calm_s * 1e6) {
                c->quick += (double)latency.bucket[i];
            } else if (age <= SPAN) {
                t->now.slow.bucket[i] += latency.bucket[i];
                t->now.slow.count += latency.bucket[i];
            }
        }
    }
}

static void
add_open(void *overload, const struct sample *s)
{
    GS_VEC_EACH(struct suspect, t, &((struct overload *)overload)->suspects) {
        if (s->active == 0 || !is_series_of(t, &s->key))
            continue;
        t->now.open += (double)s->active;
        add_caller(t, &s->key);
    }
}

static const struct latency_record *
latency_of(const struct node *n, const struct endpoint *e)
{
    return &trackers_evidence(n->trackers, e->tracker)->record.latency;
}

/* Only such a subset can have become slow, so the history of the others need not be read. A few
 * long calls among many quick ones show in the variance. */
static bool
has_long_calls(const struct node *n, const struct subset *s)
{
    for (uint32_t i = 0; i < s->count; i++) {
        const struct latency_record *p = latency_of(n, s->endpoints[i]);
        double mean_ms = p->mean_ms;

        if (mean_ms > 0 && p->at_ms + (SPAN + 1) * HISTORY_FINE_S * 1000 >= n->loop->now_ms &&
            mean_ms + p->variance / mean_ms > SLOWED_MIN_S * 1000)
            return true;
    }
    return false;
}

static void
look_at(struct node *n, const struct service *service, const struct subset *s)
{
    enum judgement judged = judgement_of(snapshot_current(n->hub), s, n->loop->now_ms);
    bool refuses_calls = judgement_refuses_calls(snapshot_current(n->hub), s, n->loop->now_ms);
    bool is_long = has_long_calls(n, s);
    const struct history_key key = { { service->ns, service->name, s->name },
                                     service->port,
                                     STAT_OUTBOUND };
    struct overload *o = n->overload;
    struct suspect *t = NULL;

    if (judged == JUDGED_FINE && refuses_calls)
        judged = JUDGED_OVERLOADED;
    GS_VEC_EACH(struct suspect, known, &o->suspects)
        t = is_series_of(known, &key) ? known : t;
    if (!t && judged == JUDGED_FINE && !is_long)
        return;
    /* Subsets that only have long calls leave room for those in trouble. */
    if (!t && o->suspects.count >= (judged == JUDGED_FINE ? SUSPECTS_MAX / 2 : SUSPECTS_MAX))
        return;
    if (!t)
        *(t = GS_VEC_PUSH(&o->suspects)) = (struct suspect){ .port = service->port };
    (void)snprintf(t->ns, NAME_TEXT, "%.*s", GS_SLICE_FMT(service->ns));
    (void)snprintf(t->service, NAME_TEXT, "%.*s", GS_SLICE_FMT(service->name));
    (void)snprintf(t->subset, NAME_TEXT, "%.*s", GS_SLICE_FMT(s->name));
    t->now = (struct sighting){ s, judged, refuses_calls, is_long, .callers = "," };
    for (uint32_t i = 0; i < s->count; i++) {
        double calm_s = latency_of(n, s->endpoints[i])->baseline_ms / 1e3;

        if (calm_s > 0 && (t->now.calm_s == 0 || calm_s < t->now.calm_s))
            t->now.calm_s = calm_s;
    }
}

/* ---- deciding ---- */

/* Returns the calls a second in `count` steps. Errors are often quick, but are no quick answers. */
static struct calls
rates_of(const struct calls *steps, unsigned count)
{
    struct calls sum = { 0 };

    GS_EACH(const struct calls, c, steps, count) {
        sum.all += c->all / (count * HISTORY_FINE_S);
        sum.failed += c->failed / (count * HISTORY_FINE_S);
        sum.cancelled += c->cancelled / (count * HISTORY_FINE_S);
        sum.client_errors += c->client_errors / (count * HISTORY_FINE_S);
        sum.quick += fmax(c->quick - c->failed, 0) / (count * HISTORY_FINE_S);
    }
    sum.answered = fmax(sum.all - sum.failed - sum.cancelled, 0);
    return sum;
}

struct instances {
    uint32_t working,
        slowed; /* those that do not fail, and those of them that last answered slowly */
    const struct endpoint *failing; /* one of the others, or NULL */
    bool have_slots;
};

static struct instances
count_instances(const struct node *n, const struct subset *s)
{
    struct instances all = { 0 };

    for (uint32_t i = 0; i < s->count; i++) {
        const struct endpoint *e = s->endpoints[i];
        struct judgement_shares shares =
            judgement_shares(snapshot_current(n->hub), e, n->loop->now_ms);
        const struct latency_record *latency = latency_of(n, e);
        bool fails = shares.failing >= JUDGEMENT_BAD && shares.saturation < JUDGEMENT_BAD;

        all.failing = fails ? e : all.failing;
        all.working += !fails;
        all.slowed +=
            !fails && latency->baseline_ms > 0 && latency->last_ms > SLOWER * latency->baseline_ms;
        all.have_slots |= e->serving.slots > 0;
    }
    return all;
}

/* Calls are also late if they are long polls, or if the service hangs. So this looks for the signs
 * of a queue. */
static bool
has_queue(const struct suspect *t, struct calls recent, struct instances instances)
{
    /* More calls are open than the service has ever been seen to work on. Workers whose polls only
     * take longer, because the jobs have run out, have as many open as before. */
    bool has_backlog = t->now.open > SLOWER * t->best_rate * t->now.calm_s;
    /* The calls are enough to keep a server busy. Twenty polls in 30 s are not, if a call usually
     * takes 10 ms. Long calls may all be open still, so those count as the calls of a minute. */
    bool is_busy = fmin(t->best_rate, fmax(recent.all, t->now.open / 60)) * t->now.calm_s >= 0.5;
    /* A queue delays all calls, whereas quick calls go on beside polls. And its last answers were
     * slow, whereas those before a hang were as quick as ever. But with `slots`, the newest calls
     * pass the queue. */
    bool delays_all = instances.have_slots ? recent.answered > 0
                                           : 2 * recent.quick < t->best_quick_rate &&
                                                 2 * instances.slowed >= instances.working;
    /* A constant number of callers who all get their answers is no trouble. */
    bool does_harm = t->logged == JUDGED_OVERLOADED || t->now.open > t->open_before ||
                     10 * (recent.failed + recent.cancelled) > recent.all;

    return has_backlog && is_busy && delays_all && does_harm && t->now.slow.count > 0;
}

/* A server that is full may refuse further calls instead, and then has no queue. The proxy's share
 * lasts for minutes without new calls, so the recent ones must show the refusals too. */
static bool
sheds_calls(const struct suspect *t)
{
    struct calls recent = rates_of(t->now.steps + 1, SPAN);

    return t->now.refuses_calls && 10 * recent.client_errors > recent.all;
}

static const char *
seconds_text(double s, char out[static 16])
{
    if (s < 1)
        (void)snprintf(out, 16, "%.0f ms", s * 1000);
    else if (s < 10)
        (void)snprintf(out, 16, "%.2g s", s);
    else
        (void)snprintf(out, 16, "%.0f s", s);
    return out;
}

/* Returns the length of the text. */
static size_t
describe_latency(double slow_s, double calm_s, char *out, size_t size)
{
    char slow[16], calm[16];

    return (size_t)snprintf(out, size, "calls take %s instead of %s", seconds_text(slow_s, slow),
                            seconds_text(calm_s, calm));
}

/* Returns the length of the calls in which the callers spend most of their time: the median, with
 * each call weighted by its length, so that quick polls do not decide it. The last bucket has no
 * upper bound, and is left out. */
static double
typical_s(const struct gs_hist_sum *calls)
{
    double total_us = 0, below_us = 0;

    for (unsigned i = 0; i < HIST_BUCKETS - 1; i++)
        total_us += (double)calls->bucket[i] * (double)gs_hist_upper_us(i);
    for (unsigned i = 0; total_us > 0 && i < HIST_BUCKETS - 1; i++) {
        below_us += (double)calls->bucket[i] * (double)gs_hist_upper_us(i);
        if (2 * below_us >= total_us)
            return (double)gs_hist_upper_us(i) / 1e6;
    }
    return 0;
}

/* Suppose that a database takes five times as long as before. The workers in front of it then fill
 * up, but their number caps the calls at the database, which so never gets a queue. Slowness alone
 * is no trouble, but the views need it to name the cause. It is measured against the service's
 * history, because a slow release has only new instances. */
static void
find_slowness(struct suspect *t)
{
    double recent_s = typical_s(&t->now.recent), earlier_s = typical_s(&t->now.earlier);

    t->usual_s *= exp2((double)HISTORY_FINE_S / USUAL_DOUBLES_S);
    if (t->now.earlier.count >= USUAL_CALLS_MIN && (t->usual_s == 0 || earlier_s < t->usual_s))
        t->usual_s = earlier_s;
    if (t->now.has_long_calls && t->usual_s > 0 &&
        recent_s > fmax(SLOWED_RATIO * t->usual_s, t->usual_s + SLOWED_MIN_S))
        (void)describe_latency(recent_s, t->usual_s, t->now.slowness, sizeof(t->now.slowness));
}

static void
describe_queue(struct suspect *t, struct instances instances)
{
    const struct endpoint *e = instances.failing;
    char address[GS_ADDR_TEXT];
    size_t len = describe_latency((double)gs_hist_quantile_us(&t->now.slow, 0.5) / 1e6,
                                  t->now.calm_s, t->why, sizeof(t->why));

    if (e)
        (void)snprintf(t->why + len, sizeof(t->why) - len,
                       ". %s%s%.*s fails, but gets its share, because the others have no room",
                       endpoint_address(e, address), e->origin ? "" : " on ",
                       e->origin ? 0 : (int)e->node.len, e->node.ptr);
}

/* Returns the trouble that this sample shows, and updates the figures. */
static enum judgement
examine(const struct node *n, struct suspect *t)
{
    struct calls recent = rates_of(t->now.steps + 1, SPAN), latest = rates_of(t->now.steps, 2);
    struct instances instances = count_instances(n, t->now.subset);
    double lost = recent.cancelled * SPAN * HISTORY_FINE_S, patience_s;

    for (unsigned age = 0; age + SPAN <= STEPS; age++) {
        t->best_rate = fmax(t->best_rate, rates_of(t->now.steps + age, SPAN).answered);
        t->best_quick_rate = fmax(t->best_quick_rate, rates_of(t->now.steps + age, SPAN).quick);
    }
    /* The calls that were given up are about the slowest ones. */
    patience_s = (double)gs_hist_quantile_us(
                     &t->now.slow, fmax(1 - lost / 2 / fmax((double)t->now.slow.count, 1), 0.5)) /
                 1e6;
    t->instance_rate = t->best_rate / GS_MAX(instances.working, 1u);
    /* With less than the calm latency, the slots would be fewer than the instance works on. */
    t->hold_s = 20 * recent.cancelled > recent.all && !instances.have_slots
                    ? fmax(patience_s / 3, t->now.calm_s)
                    : 0;
    find_slowness(t);
    if (t->now.judged == JUDGED_OVERLOADED && (sheds_calls(t) || has_queue(t, recent, instances)))
        return JUDGED_OVERLOADED;
    return t->now.judged != JUDGED_FINE && 2 * latest.failed > latest.all ? JUDGED_FAILING
                                                                          : JUDGED_FINE;
}

static const char *
event_of_change(enum judgement from, enum judgement to)
{
    if (to == JUDGED_FINE)
        return from == JUDGED_OVERLOADED ? "service.not_overloaded" : "service.not_failing";
    return to == JUDGED_OVERLOADED ? "service.overloaded" : "service.failing";
}

static void
log_change(struct node *n, struct suspect *t, enum judgement to)
{
    const char *event = event_of_change(t->logged, to);
    struct journal_field fields[5] = { journal_text("service", gs_slice_str(t->service)),
                                       journal_text("ns", gs_slice_str(t->ns)),
                                       journal_number("port", t->port) };
    size_t count = 3;

    if (t->subset[0])
        fields[count++] = journal_text("subset", gs_slice_str(t->subset));
    if (to != JUDGED_FINE)
        fields[count++] = journal_text("why", gs_slice_str(t->why));
    journal_add(n->journal, gs_clock_wall_ms(), to == JUDGED_FINE ? GS_LOG_INFO : GS_LOG_WARN,
                event, fields, count);
    t->logged = to;
}

static void
update(struct node *n, struct suspect *t)
{
    enum judgement found = examine(n, t);

    t->streak = found == t->found ? t->streak + 1 : 1;
    t->found = found;
    t->open_before = t->now.open;
    if (found != JUDGED_FINE && (found == t->logged || t->streak >= CONFIRMATIONS)) {
        t->misses = 0;
        memcpy(t->callers, t->now.callers, sizeof(t->callers));
        if (found == JUDGED_FAILING)
            (void)snprintf(t->why, sizeof(t->why), "so the mesh holds back ejections and retries");
        else if (sheds_calls(t))
            (void)snprintf(t->why, sizeof(t->why),
                           "its instances refuse calls with 429 or RESOURCE_EXHAUSTED");
        else
            describe_queue(t, count_instances(n, t->now.subset));
        if (found != t->logged)
            log_change(n, t, found);
    } else if (t->logged != JUDGED_FINE &&
               ++t->misses >= (t->now.judged == JUDGED_FINE ? CONFIRMATIONS : MISSES_MAX)) {
        log_change(n, t, JUDGED_FINE);
    }
}

void
overload_sample(struct node *n)
{
    struct overload *o = n->overload = n->overload ?: gs_zalloc(sizeof(*o));

    GS_VEC_EACH(struct suspect, t, &o->suspects)
        t->now.subset = NULL;
    SNAPSHOT_EACH_SERVICE(service, snapshot_current(n->hub)) {
        GS_EACH(const struct subset, s, service->subsets, service->subset_count)
            look_at(n, service, s);
    }
    for (size_t i = o->suspects.count; i-- > 0;) {
        struct suspect *t = &o->suspects.items[i];
        bool is_fine = t->now.judged == JUDGED_FINE && t->logged == JUDGED_FINE;

        if (is_fine) /* it may have had more instances an hour ago */
            t->best_rate = t->best_quick_rate = 0;
        /* As in look_at(), subsets that have recovered leave room for those in trouble. */
        if (!t->now.subset ||
            (is_fine && (!t->now.has_long_calls || o->suspects.count > SUSPECTS_MAX / 2)))
            GS_VEC_REMOVE(&o->suspects, i);
    }
    if (o->suspects.count == 0)
        return;
    o->step = gs_clock_wall_ms() / 1000 / HISTORY_FINE_S;
    /* The callers with open calls come first, because not all may fit into the text. */
    sampler_totals(&(struct sampler_source){ n->stat_names, n->proxy }, add_open, o);
    history_each(recorder_history(n->recorder),
                 (o->step - GS_MIN(o->step, (uint64_t)STEPS - 1)) * HISTORY_FINE_S,
                 o->step * HISTORY_FINE_S + 1, add_entry, o);
    GS_VEC_EACH(struct suspect, t, &o->suspects)
        update(n, t);
}

void
overload_free(struct overload *o)
{
    if (!o)
        return;
    gs_free(o->suspects.items);
    gs_free(o->tally.items);
    gs_free(o);
}

/* ---- for the views ---- */

static enum judgement
shown(const struct suspect *t)
{
    return t->misses < CONFIRMATIONS ? t->logged : JUDGED_FINE;
}

bool
overload_covers(const struct node *n, const struct history_key *key)
{
    const struct overload *o = n->overload;

    return o && GS_ANY(i, o->suspects.count,
                       shown(&o->suspects.items[i]) == JUDGED_OVERLOADED &&
                           is_series_of(&o->suspects.items[i], key));
}

static void
write_suspect(const struct suspect *t, struct json_out *j)
{
    char name[3 * NAME_TEXT + 16], trouble[sizeof(name) + sizeof(t->why) + 32] = "";

    (void)snprintf(name, sizeof(name), "%s/%s%s%s", t->ns, t->service,
                   t->subset[0] ? " subset " : "", t->subset);
    if (shown(t) != JUDGED_FINE)
        (void)snprintf(
            trouble, sizeof(trouble), "%s %s %s.", name,
            shown(t) == JUDGED_FAILING ? "fails at all instances," : "is overloaded:", t->why);
    json_obj(j);
    json_kstr(j, "name", name);
    json_kstr(j, "trouble", trouble);
    if (shown(t) != JUDGED_FINE) {
        json_kstr(j, shown(t) == JUDGED_OVERLOADED ? "callers" : "called_by", t->callers);
    } else if (t->now.slowness[0]) {
        json_kstr(j, "called_by", t->now.callers);
        json_kstr(j, "slow", t->now.slowness);
    }
    json_kdouble(j, "rate", t->instance_rate);
    json_kdouble(j, "hold_s", shown(t) == JUDGED_OVERLOADED ? t->hold_s : 0);
    json_obj_end(j);
}

/* Those that are shown come first, and then the slow ones, so that the others cannot take their
 * room. A subset that only has long calls gets a rank that is not written. */
static int
rank_of(const struct suspect *t)
{
    if (shown(t) != JUDGED_FINE)
        return 0;
    if (t->now.slowness[0])
        return 1;
    return t->now.judged != JUDGED_FINE || t->logged != JUDGED_FINE ? 2 : 3;
}

void
overload_write(const struct node *n, struct gs_slice ns, struct gs_slice service, size_t bytes_max,
               struct json_out *j)
{
    size_t end = j->out->len + bytes_max;

    for (int pass = 0; n->overload && pass < 3; pass++) {
        GS_VEC_EACH(const struct suspect, t, &n->overload->suspects) {
            if (rank_of(t) == pass && j->out->len < end &&
                (ns.len == 0 || gs_slice_eq(ns, gs_slice_str(t->ns))) &&
                (service.len == 0 || gs_slice_eq(service, gs_slice_str(t->service))))
                write_suspect(t, j);
        }
    }
}
