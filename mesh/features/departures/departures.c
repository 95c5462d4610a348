/* departures.c - notes which nodes stop or leave, and hands this node's calls to the keepers
 * (mesh/features/budgets/keepers.h) when it stops. Start reading at hand_over().
 *
 *     a node that stops ── its calls ──▶ keepers ── who has left ──▶ a node that starts
 *     gossip ── who is dead or has left ──▶ every node */
#include "mesh/features/departures/departures.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/limits/access.h>
#include <gossamer/limits/spending.h>

#include "mesh/model/config/config.h"
#include "mesh/features/budgets/keepers.h"
#include "mesh/features/departures/departure_table.h"
#include "mesh/node/history/recorder.h"
#include "mesh/model/records/codec.h"
#include "mesh/model/records/endpoints.h"
#include "mesh/node/node.h"

#define KEPT_MS (HISTORY_KEPT_S * UINT64_C(1000))

struct departures {
    struct node *node;
    struct departure_table table;
    struct keepers keepers;
    struct gs_id changed; /* the member of the last event, until note_changed() has looked at it */
    uint64_t saved;       /* the position up to which the table is in the history's files */
    bool may_hear_more;   /* a keeper has sent departures in the last round of reports */
    struct gs_buf last;   /* this node's own departure, once it hands over */
};

/* ---- who has left ---- */

/* Is the departure too old to matter, or has its node returned? A process that hands over is still
 * alive at that moment, so only a later one ends its departure. */
static bool
is_over(const struct departures *all, const struct departure *d)
{
    const struct roster_node *r = roster_find(all->node->peers.members, &d->id);

    if (gs_id_eq(&d->id, &all->node->id) || d->time_ms + KEPT_MS < gs_clock_wall_ms())
        return true;
    return r && gossip_is_live(r->state) && (d->has_calls ? r->boot > d->boot : r->boot >= d->boot);
}

static bool
put(struct departures *all, struct departure d)
{
    d.time_ms = GS_MIN(d.time_ms, gs_clock_wall_ms());
    return !is_over(all, &d) && departure_table_put(&all->table, d);
}

static struct departure
departure_of(const struct roster_node *r)
{
    return (struct departure){ .id = r->id,
                               .name = r->name,
                               .boot = r->boot,
                               .time_ms = r->since_ms,
                               .invite = terms_share(&r->terms),
                               .is_in_other_site = r->is_in_other_site };
}

/* A node without a proxy has recorded nothing. */
static void
note_changed(struct departures *all)
{
    const struct roster_node *r = roster_find(all->node->peers.members, &all->changed);

    if (r && !gossip_is_live(r->state) && r->inbound.len > 0)
        (void)put(all, departure_of(r));
    all->changed = (struct gs_id){ { 0 } };
}

/* Brings the table up to date with the list of members. */
static void
update(struct departures *all)
{
    for (size_t i = all->table.entries.count; i-- > 0;) {
        if (is_over(all, &all->table.entries.items[i]->d))
            departure_table_remove(&all->table, i);
    }
    note_changed(all);
}

/* The list of members gets an event only after the features, so we look at the member later, but
 * before the next event. That one may be that the member is forgotten, as a deleted Node of
 * Kubernetes is within seconds. It may even be forgotten before we have seen it die. */
static bool
on_event(void *self, const struct gossip_event *e)
{
    struct departures *all = self;
    const struct roster_node *r;

    if (e->type != GOSSIP_EVENT_NODE && e->type != GOSSIP_EVENT_FORGOTTEN)
        return false;
    note_changed(all);
    all->changed = e->node.id;
    r = roster_find(all->node->peers.members, &e->node.id);
    if (e->type == GOSSIP_EVENT_FORGOTTEN && r && gossip_is_live(r->state) && r->inbound.len > 0) {
        struct departure d = departure_of(r);

        d.time_ms = gs_clock_wall_ms();
        (void)departure_table_put(&all->table, d);
    }
    keepers_on_event(&all->keepers, e);
    return false;
}

static void
each_departure(void *self, uint64_t since_ms, departure_cb each, void *arg)
{
    struct departures *all = self;

    update(all);
    GS_VEC_EACH_POINTER(const struct departure_entry, e, &all->table.entries) {
        const struct roster_node *r = roster_find(all->node->peers.members, &e->d.id);
        struct departure d = e->d;

        d.is_member = r && r->state == GOSSIP_DEAD;
        if (d.time_ms >= since_ms && !(r && gossip_is_live(r->state)))
            each(arg, &d);
    }
    if (all->table.lost_ms > 0 && all->table.lost_ms >= since_ms)
        each(arg, &(struct departure){ .name = GS_SLICE("(unnamed)") });
}

/* ---- reports ---- */

static bool
has_calls(const struct departures *all)
{
    return GS_ANY(i, all->table.entries.count, all->table.entries.items[i]->d.has_calls);
}

static bool
have_all_responded(const struct keepers *k)
{
    return GS_ANY(i, KEEPERS, k->items[i].of) &&
           GS_ALL(i, KEEPERS, !k->items[i].of || k->items[i].epoch != 0);
}

/* Every node notices a departure by itself. So a node that keeps no calls reports only until it has
 * heard of the nodes that left before it started. */
static enum keepers_pace
prepare_reports(struct keepers *k)
{
    struct departures *all = GS_CONTAINER(k, struct departures, keepers);
    bool has_heard = have_all_responded(k) && !all->may_hear_more;

    update(all);
    all->may_hear_more = false;
    return has_heard && !has_calls(all) && all->last.len == 0 ? KEEPERS_OFF : KEEPERS_SLOW;
}

/* This node's own departure has the position after all others. A keeper would not believe a limited
 * node about those. */
static bool
write_report(struct keepers *k, uint64_t *position, struct gs_buf *out)
{
    struct departures *all = GS_CONTAINER(k, struct departures, keepers);
    size_t start = out->len;

    if (!terms_are_limited(&all->node->config->invite) &&
        departure_table_write(&all->table, DEPARTURE_WITH_CALLS, position, KEEPERS_REPORT_BYTES,
                              out))
        return true;
    if (all->last.len == 0 || *position == UINT64_MAX)
        return false;
    if (out->len > start)
        return true;
    (void)gs_buf_put_slice(out, gs_buf_slice(&all->last));
    *position = UINT64_MAX;
    return false;
}

static bool
lists_only_own_instances(const struct terms *terms, struct gs_slice calls)
{
    struct seen_call c = { .open = 0 };
    struct gs_slice checked = GS_SLICE_NONE;
    struct endpoints_key k;

    while (departure_next_call(&calls, &c)) {
        if (!seen_is(&c, SEEN_PLACE, SEEN_AT_INSTANCE) || c.texts[SEEN_SERVICE].ptr == checked.ptr)
            continue;
        checked = c.texts[SEEN_SERVICE];
        if (endpoints_key_parse(checked, &k, NULL) != GS_E_OK || !terms_list(terms, k.ns, k.name))
            return false;
    }
    return true;
}

/* Takes the calls that a node reports about itself. Its name, its boot and its invite are those in
 * our list of members, and the time is ours. */
static bool
take_own_report(struct departures *all, const struct roster_node *r, const struct departure *sent)
{
    struct departure d = departure_of(r);

    d.time_ms = gs_clock_wall_ms();
    d.has_calls = true;
    d.since_ms = sent->since_ms;
    d.calls = sent->calls;
    return sent->has_calls && (d.invite == 0 || lists_only_own_instances(&r->terms, d.calls)) &&
           put(all, d);
}

static bool
take_report(struct keepers *k, struct keepers_report *report)
{
    struct departures *all = GS_CONTAINER(k, struct departures, keepers);
    bool has_changed = false;
    struct departure d;

    for (struct gs_slice rest = report->bytes; departure_read(&rest, &d);) {
        const struct roster_node *r =
            report->limited ?: roster_find(all->node->peers.members, &d.id);

        if (d.boot == 0 && r)
            has_changed |= take_own_report(all, r, &d);
        else if (!report->limited)
            has_changed |= put(all, d);
        if (report->limited)
            break;
    }
    if (has_changed)
        keepers_hurry(k);
    /* A limited node asks no other node for figures, so it need not know who has left. */
    if (!report->limited)
        (void)departure_table_write(&all->table, DEPARTURE_WITHOUT_CALLS, &report->heard,
                                    KEEPERS_REPORT_BYTES, &report->response);
    return true;
}

static void
hear(struct keepers *k, struct gs_slice response)
{
    struct departures *all = GS_CONTAINER(k, struct departures, keepers);

    all->may_hear_more |= response.len > 0;
    for (struct departure d; departure_read(&response, &d);)
        (void)put(all, d);
}

static const struct keepers_topic topic = { .path = "/api/v1/departure-report",
                                            .prepare = prepare_reports,
                                            .write = write_report,
                                            .take = take_report,
                                            .hear = hear };

void
api_departure_report(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    keepers_serve(&((struct departures *)feature_state(n, departures_feature.name))->keepers, c, r);
}

/* ---- this node stops ---- */

struct own_calls {
    GS_VEC(struct seen_call) all; /* their texts are in the recorder */
};

static void
add_own_call(void *calls, const struct seen_call *c)
{
    struct seen_call *copy = GS_VEC_PUSH(&((struct own_calls *)calls)->all);

    *copy = *c;
    copy->allowed += c->open; /* only a replaced process can still have some */
    copy->last_s = c->open > 0 ? gs_clock_wall_ms() / 1000 : c->last_s;
}

/* In this order, a call has most of its texts in common with the previous one. */
static int
compare_calls(const void *x, const void *y)
{
    const struct seen_call *a = x, *b = y;
    int order = 0;

    for (size_t i = 0; i < SEEN_FIELDS && order == 0; i++)
        order = gs_slice_cmp(a->texts[i], b->texts[i]);
    return order;
}

/* A node cannot know whether it will return: on Kubernetes, a Node that is removed gets the same
 * SIGTERM as one that is upgraded. So it hands over at every stop. If its calls do not fit, it
 * sends none, and is named as missing. */
static void
hand_over(void *self)
{
    struct departures *all = self;
    struct node *n = all->node;
    struct departure d = { .id = n->id, .name = gs_slice_str(n->config->node), .has_calls = true };
    struct seen_call previous = { .open = 0 };
    struct own_calls own = { { NULL } };
    GS_BUF_LOCAL(calls, DEPARTURE_CALLS_BYTES_MAX);

    d.since_ms = recorder_each_seen(n->recorder, gs_clock_wall_ms() - KEPT_MS, add_own_call, &own);
    GS_VEC_SORT(&own.all, compare_calls);
    GS_VEC_EACH(const struct seen_call, c, &own.all) {
        departure_put_call(c, &previous, &calls);
        previous = *c;
    }
    gs_free(own.all.items);
    d.calls = gs_buf_slice(&calls);
    if (!calls.failed)
        departure_write(&d, &all->last);
    keepers_hand_over(&all->keepers);
}

/* ---- start and end ---- */

static void *
create(struct node *n)
{
    struct departures *all = gs_zalloc(sizeof(*all));

    all->node = n;
    gs_buf_init(&all->last, KEEPERS_REPORT_BYTES);
    return all;
}

static void
start(void *self)
{
    struct departures *all = self;

    keepers_open(&all->keepers, all->node, &topic);
}

static void
save(void *self, bool is_whole, struct gs_buf *out)
{
    struct departures *all = self;

    update(all);
    all->saved = is_whole ? 0 : all->saved;
    (void)departure_table_write(&all->table, DEPARTURE_WITH_CALLS, &all->saved, out->max - out->len,
                                out);
}

/* When the node starts, it has no list of members yet. The next update() drops what is over. */
static void
load(void *self, struct gs_slice bytes, bool is_saved)
{
    struct departures *all = self;

    for (struct departure d; departure_read(&bytes, &d);) {
        if (d.time_ms + KEPT_MS >= gs_clock_wall_ms())
            (void)departure_table_put(&all->table, d);
    }
    all->saved = is_saved ? all->table.last : all->saved;
}

static uint64_t
on_drained(void *self)
{
    keepers_close(&((struct departures *)self)->keepers);
    return 0;
}

static void
free_all(void *self)
{
    struct departures *all = self;

    departure_table_fini(&all->table);
    gs_buf_fini(&all->last);
    gs_free(all);
}

const struct feature departures_feature = {
    .name = "departures",
    .stage = FEATURE_HAS_MODEL,
    .create = create,
    .start = start,
    .on_event = on_event,
    .hand_over = hand_over,
    .on_drained = on_drained,
    .free = free_all,
    .save = save,
    .load = load,
    .each_departure = each_departure,
};
