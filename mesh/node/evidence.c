/* evidence.c - shares the health of endpoints with other nodes. Start reading at update(): it
 * collects the workers' observations, applies the reports of other nodes to the endpoints, and
 * writes this node's record if that is due. */
#include "mesh/node/evidence.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>

#include "mesh/node/evidence_wire.h"

/* An observation that this node has already published is published again at once only if the time
 * at which it expires has moved by more than this. Retry-After has whole seconds, so smaller
 * differences mean nothing. */
#define EXTENDED_MS 1000

struct own_item {
    struct observation seen;
    /* The version of the observation that this node has published. Its kind is 0 if it is not in
     * the node's record. */
    struct observation published;
};

struct report {
    struct observation seen;
    struct gs_id observer;
};

struct evidence {
    struct evidence_options o;
    struct gs_wake *wake;  /* NULL: closed */
    struct gs_timer pause; /* while it is armed, workers do not wake this thread */
    struct gs_timer due;   /* the next write of the record */
    GS_VEC(struct own_item) own;
    GS_VEC(struct report) reports; /* sorted by endpoint, and grouped by observer within that */
    bool withdrawn;                /* an item was removed from `own`, but is still in the record */
    int64_t published_ms;
    /* Limits the rate of writes, as a token bucket. The record is not written before this time, and
     * each write moves it by EVIDENCE_PAUSE_MS. */
    int64_t paid_ms;
    struct evidence_counters counters;
};

static int64_t
now_ms(const struct evidence *e)
{
    return (int64_t)e->o.loop->now_ms;
}

static struct trackers *
trackers_of(const struct evidence *e)
{
    return snapshot_current(e->o.hub)->trackers;
}

static bool
succeeded_since(const struct evidence *e, uint32_t tracker, int64_t at_ms)
{
    int64_t ms = (int64_t)atomic_load(&trackers_at(trackers_of(e), tracker)->succeeded_ms);

    return ms > 0 && ms > at_ms;
}

/* ---- this node's observations ---- */

static struct own_item *
find_own(struct evidence *e, enum observation_kind kind, uint64_t endpoint, uint64_t credential)
{
    for (size_t i = 0; i < e->own.count; i++) {
        const struct observation *o = &e->own.items[i].seen;

        if (o->kind == kind && o->endpoint == endpoint && o->credential == credential)
            return &e->own.items[i];
    }
    return NULL;
}

static void
remove_own(struct evidence *e, struct own_item *item)
{
    if (!item)
        return;
    e->withdrawn = e->withdrawn || item->published.kind != 0;
    *item = e->own.items[--e->own.count];
}

static void
add_own(struct evidence *e, struct observation o)
{
    /* A cool-down (the wait that a Retry-After asks for) is recorded for each credential, and
     * clients choose their credentials, so they can cause any number of cool-downs. These may
     * therefore fill only 3/4 of the record, which leaves room for failures. */
    size_t max = o.kind == OBSERVED_COOLING ? EVIDENCE_ITEMS_MAX * 3 / 4 : EVIDENCE_ITEMS_MAX;
    struct own_item *item;

    switch (o.kind) {
    case OBSERVED_SUCCESS:
        remove_own(e, find_own(e, OBSERVED_FAILURE, o.endpoint, 0));
        return;
    case OBSERVED_RECOVERY:
        remove_own(e, find_own(e, OBSERVED_FAILURE, o.endpoint, 0));
        trackers_evidence(trackers_of(e), o.tracker)->next_trial_ms = 0;
        o.until_ms = o.at_ms + EVIDENCE_REFRESH_MS;
        break;
    case OBSERVED_FAILURE:
        remove_own(e, find_own(e, OBSERVED_RECOVERY, o.endpoint, 0));
        o.until_ms = o.at_ms + EVIDENCE_TTL_MS;
        break;
    case OBSERVED_COOLING:
        break;
    }
    item = find_own(e, o.kind, o.endpoint, o.credential);
    if (!item) {
        if (e->own.count < max)
            *GS_VEC_PUSH(&e->own) = (struct own_item){ .seen = o };
        return;
    }
    /* The endpoint already has an item. Keep the higher of the two counts of failures in a row,
     * because the workers' counts restart from 0 when the endpoint is ejected. */
    for (size_t i = 0; i < GS_COUNT(o.failures); i++) {
        if (o.failures[i] > 0 && item->seen.failures[i] > o.failures[i])
            o.failures[i] = item->seen.failures[i];
    }
    item->seen = o;
}

/* Moves the workers' new observations into `own`, and drops the items that have expired or that a
 * success has refuted. Returns false if the workers had no new observation. */
static bool
take_observations(struct evidence *e)
{
    struct observation o;
    bool any = false;

    for (uint32_t w = 0; w < snapshot_current(e->o.hub)->workers; w++) {
        for (int i = 0; i < OBSERVATIONS_MAX && observe_next(*e->o.proxy, w, &o); i++) {
            add_own(e, o);
            any = true;
        }
    }
    for (size_t i = e->own.count; i > 0; i--) {
        o = e->own.items[i - 1].seen;
        if (o.until_ms <= now_ms(e) ||
            (o.kind == OBSERVED_FAILURE && succeeded_since(e, o.tracker, o.at_ms)))
            remove_own(e, &e->own.items[i - 1]);
    }
    return any;
}

/* ---- this node's record ---- */

/* Returns true if the observation should be published in this node's record. Failures are published
 * only after EVIDENCE_FAILURES in a row, or if this node has ejected the endpoint. */
static bool
is_public(const struct evidence *e, const struct observation *o)
{
    return o->kind != OBSERVED_FAILURE ||
           memchr(o->failures, EVIDENCE_FAILURES, sizeof(o->failures)) ||
           atomic_load(&trackers_at(trackers_of(e), o->tracker)->ejection) != 0;
}

static int64_t
refresh_ms(const struct evidence *e, const struct observation *published)
{
    int64_t age_ms = published->kind == OBSERVED_FAILURE ? e->published_ms - published->at_ms : 0;

    return GS_MAX(age_ms / 4, EVIDENCE_REFRESH_MS);
}

/* When the record should be written again; INT64_MAX: never. */
static int64_t
due_ms(const struct evidence *e)
{
    int64_t due = e->withdrawn ? 0 : INT64_MAX;

    for (size_t i = 0; i < e->own.count && due > 0; i++) {
        const struct observation *is = &e->own.items[i].seen, *was = &e->own.items[i].published;

        if (was->kind != 0)
            due = GS_MIN(due, e->published_ms + refresh_ms(e, was));
        if (is_public(e, is) && (was->kind == 0 || is->until_ms > was->until_ms + EXTENDED_MS ||
                                 memcmp(is->failures, was->failures, sizeof(is->failures)) != 0))
            due = 0;
    }
    return due > e->paid_ms ? due : e->paid_ms;
}

static void
publish(struct evidence *e)
{
    int64_t full_ms = now_ms(e) - EVIDENCE_BURST * EVIDENCE_PAUSE_MS;
    GS_BUF_LOCAL(value, EVIDENCE_ITEMS_MAX * EVIDENCE_ITEM_BYTES);

    GS_VEC_EACH(struct own_item, item, &e->own) {
        item->published = is_public(e, &item->seen) ? item->seen : (struct observation){ 0 };
        if (item->published.kind != 0)
            evidence_wire_put(&value, &item->seen, now_ms(e));
    }
    GS_ASSERT(!value.failed);
    e->o.publish(e->o.arg, gs_buf_slice(&value));
    e->withdrawn = false;
    e->published_ms = now_ms(e);
    e->paid_ms = (e->paid_ms > full_ms ? e->paid_ms : full_ms) + EVIDENCE_PAUSE_MS;
}

/* ---- reports of other nodes ---- */

static size_t
first_report(const struct evidence *e, uint64_t endpoint)
{
    return GS_VEC_LOWER_BOUND(&e->reports, r, r->seen.endpoint < endpoint);
}

/* Removes the reports that have expired, and all reports of `observer` unless that is NULL. */
static void
remove_reports(struct evidence *e, const struct gs_id *observer)
{
    size_t kept = 0;

    GS_VEC_EACH(const struct report, r, &e->reports) {
        if (r->seen.until_ms > now_ms(e) && !(observer && gs_id_eq(&r->observer, observer)))
            e->reports.items[kept++] = *r;
    }
    e->reports.count = kept;
}

/* Another node has reported that an endpoint has recovered. If it is ejected here, allow an early
 * trial request. That happens only once per ejection time, so that false reports cannot send more
 * requests to a failing endpoint. */
static void
allow_trial(struct evidence *e, uint32_t tracker)
{
    struct tracker_evidence *s = trackers_evidence(trackers_of(e), tracker);
    uint64_t ejection = atomic_load(&trackers_at(trackers_of(e), tracker)->ejection);

    if (ejection == 0 || e->o.loop->now_ms < s->next_trial_ms)
        return;
    s->next_trial_ms = ejection_until_ms(ejection);
    trackers_allow_trial(trackers_of(e), tracker, e->o.loop->now_ms);
}

static void
apply_reports(struct evidence *e, const struct service *s, const struct endpoint *to)
{
    uint64_t id = trackers_evidence(trackers_of(e), to->tracker)->id;
    const struct gs_id *counted = NULL;
    const struct own_item *own;
    struct reported sum = { 0 };

    for (size_t i = first_report(e, id);
         i < e->reports.count && e->reports.items[i].seen.endpoint == id; i++) {
        struct report *r = &e->reports.items[i];

        if (r->seen.kind == OBSERVED_COOLING)
            observe_cooling(*e->o.proxy, to->tracker, r->seen.credential,
                            (uint64_t)r->seen.until_ms);
        if (r->seen.kind == OBSERVED_RECOVERY)
            allow_trial(e, to->tracker);
        if (r->seen.kind != OBSERVED_FAILURE || succeeded_since(e, to->tracker, r->seen.at_ms)) {
            r->seen.until_ms = 0; /* expire the report, so that it is not applied again */
        } else if (!counted || !gs_id_eq(counted, &r->observer)) {
            counted = &r->observer;
            for (size_t k = 0; k < GS_COUNT(sum.failures); k++) {
                sum.failures[k] += r->seen.failures[k];
                sum.observers[k] += r->seen.failures[k] > 0;
            }
        }
    }
    if (!counted)
        return;
    own = find_own(e, OBSERVED_FAILURE, id, 0);
    e->counters.ejections += observe_failures(*e->o.proxy, s, to, own ? own->seen.subset : NO_ID,
                                              &sum, e->o.loop->now_ms);
}

void
evidence_put(struct evidence *e, const struct gs_id *observer, const struct terms *terms,
             struct gs_slice value)
{
    struct observation items[EVIDENCE_ITEMS_MAX];
    size_t count;

    if (!e || !e->wake)
        return;
    if (evidence_wire_read(value, now_ms(e), items, &count) != GS_E_OK) {
        e->counters.refused++;
        return;
    }
    remove_reports(e, observer);
    if (count > 0 &&
        e->reports.count + count > EVIDENCE_REPORTS_MAX / (terms_are_limited(terms) ? 2 : 1)) {
        e->counters.refused++;
        return;
    }
    for (size_t i = 0; i < count; i++) {
        size_t at = first_report(e, items[i].endpoint);

        *GS_VEC_INSERT(&e->reports, at) = (struct report){ items[i], *observer };
    }
    if (count > 0)
        gs_wake_send(e->wake);
}

/* ---- both directions ---- */

static void
update(void *arg)
{
    struct evidence *e = arg;
    const struct snapshot *root = snapshot_current(e->o.hub);
    bool paused = gs_timer_armed(&e->pause);

    /* observe_listen() lets the workers wake this thread again. We skip it while the timer `pause`
     * runs. So each worker wakes this thread at most twice per tick of the loop, however many
     * requests fail. */
    if (!paused)
        observe_listen(*e->o.proxy);
    if (take_observations(e) && !paused)
        gs_loop_arm(e->o.loop, &e->pause, 1);
    remove_reports(e, NULL);
    for (uint32_t i = 0; e->reports.count > 0 && i < root->service_count; i++) {
        const struct service *s = root->services[i];

        for (uint32_t k = 0; s && k < s->endpoint_count; k++)
            apply_reports(e, s, &s->endpoints[k]);
    }
    if (due_ms(e) <= now_ms(e))
        publish(e);
    gs_loop_disarm(e->o.loop, &e->due);
    if (due_ms(e) != INT64_MAX)
        gs_loop_arm(e->o.loop, &e->due,
                    due_ms(e) > now_ms(e) ? (uint64_t)(due_ms(e) - now_ms(e)) : 1);
}

static void
on_pause_over(struct gs_timer *t)
{
    update(GS_CONTAINER(t, struct evidence, pause));
}

static void
on_due(struct gs_timer *t)
{
    update(GS_CONTAINER(t, struct evidence, due));
}

struct evidence *
evidence_new(const struct evidence_options *o)
{
    struct evidence *e = gs_zalloc(sizeof(*e));

    e->o = *o;
    e->paid_ms = INT64_MIN;
    e->wake = gs_wake_new(o->loop, update, e);
    gs_timer_init(&e->pause, on_pause_over);
    gs_timer_init(&e->due, on_due);
    return e;
}

struct gs_wake *
evidence_wake(struct evidence *e)
{
    return e->wake;
}

struct evidence_counters
evidence_counters(const struct evidence *e)
{
    return e->counters;
}

void
evidence_close(struct evidence *e)
{
    if (!e)
        return;
    gs_loop_disarm(e->o.loop, &e->pause);
    gs_loop_disarm(e->o.loop, &e->due);
    gs_wake_close(e->wake);
    e->wake = NULL;
}

void
evidence_free(struct evidence *e)
{
    if (!e)
        return;
    GS_ASSERT(!e->wake);
    gs_free(e->own.items);
    gs_free(e->reports.items);
    gs_free(e);
}
