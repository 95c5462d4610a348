/* keepers.c - chooses the keepers, sends them reports, and receives the reports of other nodes.
 * Start reading at start_round(). */
#include "mesh/features/budgets/keepers.h"

#include <gossamer/base/cursor.h>
#include <gossamer/limits/requests.h>

#include "mesh/node/api/limited.h"
#include "mesh/model/config/config.h"
#include "mesh/model/records/codec.h"
#include "mesh/node/node.h"

/* The interval of the fast pace. It grows with the mesh, so that a keeper gets at most 500 rounds a
 * second. */
#define FAST_MS 500
#define FAST_MS_PER_MEMBER 2
#define SLOW_FACTOR 20
#define WAIT_MS 2000      /* for one response */
#define HAND_OVER_MS 3000 /* for all last reports, so that a silent keeper can be replaced once */
#define OTHERS_MS 200     /* for the other keepers, once one has got the last report */

/* ---- who the keepers are ---- */

static bool
can_be_keeper(const struct keepers *k, const struct roster_node *r)
{
    uint64_t needs = META_KEEPS | k->topic->needs;

    return gossip_is_live(r->state) && (r->features & needs) == needs &&
           !terms_are_limited(&r->terms);
}

/* Finds the lowest id above k->highest that can be a keeper, and raises k->highest to it. Returns
 * an unused item if there is none. */
static struct keeper
next_candidate(struct keepers *k)
{
    const struct roster_node *r;
    struct gs_addr address;

    for (size_t at = 0; k->node->peers.calls && roster_next(k->node->peers.members, &at, &r);) {
        if (memcmp(&r->id, &k->highest, sizeof(r->id)) > 0 && can_be_keeper(k, r) &&
            r->is_in_other_site == k->is_beyond_site &&
            gs_addr_parse(&address, r->inbound, NULL) == GS_E_OK) {
            k->highest = r->id;
            return (struct keeper){ k, r->id, address };
        }
    }
    if (k->state == KEEPERS_HANDING_OVER && k->topic->spans_sites && !k->is_beyond_site) {
        k->is_beyond_site = true;
        k->highest = (struct gs_id){ { 0 } };
        return next_candidate(k);
    }
    memset(&k->highest, 0xff, sizeof(k->highest));
    return (struct keeper){ NULL };
}

static void
replace(struct keeper *p, struct keeper by)
{
    peer_query_fini(&p->query);
    gs_buf_fini(&p->report);
    *p = by;
}

struct keeper *
keepers_find(struct keepers *k, const struct gs_id *id)
{
    for (struct keeper *p = k->items; p < k->items + KEEPERS; p++) {
        if (p->of && gs_id_eq(&p->id, id))
            return p;
    }
    return NULL;
}

/* A node that hands over does not count itself, so the node that follows it gets its entries. */
static void
choose(struct keepers *k)
{
    struct keeper chosen[KEEPERS], *p;
    bool stays[KEEPERS] = { false };

    k->highest = (struct gs_id){ { 0 } };
    k->is_beyond_site = false;
    for (size_t i = 0; i < KEEPERS; i++)
        chosen[i] = next_candidate(k);
    k->is_keeper = k->state == KEEPERS_OPEN && !terms_are_limited(&k->node->config->invite) &&
                   memcmp(&k->node->id, &k->highest, sizeof(k->highest)) < 0;
    if (k->is_keeper)
        chosen[KEEPERS - 1].of = NULL;
    for (size_t i = 0; i < KEEPERS; i++) {
        if (chosen[i].of && (p = keepers_find(k, &chosen[i].id))) {
            p->address = chosen[i].address;
            stays[p - k->items] = true;
        }
    }
    /* The other items get the new keepers. An item cannot move, because its query may be
     * running. */
    for (size_t i = 0, next = 0; i < KEEPERS; i++) {
        while (next < KEEPERS && chosen[next].of && keepers_find(k, &chosen[next].id))
            next++;
        if (!stays[i])
            replace(&k->items[i], next < KEEPERS ? chosen[next++] : (struct keeper){ NULL });
    }
}

void
keepers_choose(struct keepers *k)
{
    if (k->state == KEEPERS_OPEN)
        choose(k);
}

/* ---- reporting ---- */

bool
keepers_have_passed(const struct keepers *k, uint64_t position)
{
    bool is_alone = true;

    for (const struct keeper *p = k->items; p < k->items + KEEPERS; p++) {
        if (p->of && p->acknowledged >= position)
            return true;
        is_alone &= !p->of || p->has_failed;
    }
    return is_alone;
}

static void on_response(struct peer_query *q);

static void
send_report(struct keeper *p)
{
    struct keepers *k = p->of;

    p->has_more = true;
    if (!k || p->report.len > 0)
        return;
    gs_buf_init(&p->report, CALL_BODY_MAX);
    (void)gs_buf_put(&p->report, &k->node->id, sizeof(k->node->id));
    cursor_put_be(&p->report, p->epoch, 8);
    cursor_put_be(&p->report, p->heard, 8);
    p->sent = p->acknowledged;
    p->has_more = k->topic->write(k, &p->sent, &p->report);
    GS_ASSERT(!p->report.failed);
    p->query.done = on_response;
    p->query.bytes_max = CALL_BODY_MAX;
    p->query.post = gs_buf_slice(&p->report);
    peer_query_ask(k->node->peers.calls, &p->query, &p->id, &p->address,
                   gs_slice_str(k->topic->path), WAIT_MS);
}

/* The machines of one invite share a few places for requests, and a scale-in stops many at once. So
 * if all full nodes have refused, a limited node tries again. */
static void
close_if_handed_over(struct keepers *k, bool has_failed)
{
    for (struct keeper *p = k->items; p < k->items + KEEPERS; p++) {
        if (p->report.len > 0 || k->state != KEEPERS_HANDING_OVER)
            return;
        has_failed &= !p->of;
    }
    if (has_failed && terms_are_limited(&k->node->config->invite))
        gs_loop_arm(k->node->loop, &k->timer, 1 + gs_rng_below(&k->node->loop->rng, FAST_MS));
    else
        keepers_close(k);
}

/* A node serves nobody while it hands over. So it must not wait long for a keeper that has frozen,
 * once another one has its entries. That one passes them on, at the latest when it stops itself. */
static void
close_soon(struct keepers *k)
{
    uint64_t now_ms = k->node->loop->now_ms;

    if (k->state == KEEPERS_HANDING_OVER && now_ms + OTHERS_MS < k->close_ms) {
        k->close_ms = now_ms + OTHERS_MS;
        gs_loop_arm(k->node->loop, &k->timer, OTHERS_MS);
    }
}

/* Many machines may stop at once, and the keepers among them. So if a keeper fails to take a last
 * report, the node with the next id gets it, and passes it on later. */
static void
on_response(struct peer_query *q)
{
    struct keeper *p = GS_CONTAINER(q, struct keeper, query);
    struct keepers *k = p->of;
    struct cursor c = { gs_buf_slice(&q->body), q->status != 200 };
    uint64_t epoch = cursor_be(&c, 8), heard = cursor_be(&c, 8);
    bool starts_over = epoch != p->epoch && p->acknowledged > 0;

    gs_buf_fini(&p->report);
    k->failed += c.failed;
    p->has_failed = c.failed;
    if (c.failed || starts_over || heard != p->heard)
        keepers_hurry(k);
    if (!c.failed) {
        p->epoch = epoch;
        p->heard = heard;
        p->acknowledged = starts_over ? 0 : p->sent;
        k->passed = GS_MAX(k->passed, p->acknowledged);
        if (k->topic->hear)
            k->topic->hear(k, c.rest);
        /* To start over waits for the next round, so that a lying keeper cannot cause a loop. */
        if (starts_over ? k->state == KEEPERS_HANDING_OVER : p->has_more)
            send_report(p);
        else
            close_soon(k);
    } else if (k->state == KEEPERS_HANDING_OVER && peer_queries_open(k->node->peers.calls)) {
        replace(p, next_candidate(k));
        send_report(p);
    }
    close_if_handed_over(k, c.failed);
    if (k->topic->on_response)
        k->topic->on_response(k);
}

static uint64_t
fast_ms(const struct keepers *k)
{
    uint64_t ms = FAST_MS_PER_MEMBER * roster_count(k->node->peers.members);

    return ms > FAST_MS ? ms : FAST_MS;
}

static void
start_round(struct keepers *k)
{
    enum keepers_pace pace = k->node->duty == NODE_RETIRED ? KEEPERS_OFF : k->topic->prepare(k);

    if (pace == KEEPERS_OFF)
        return;
    choose(k);
    k->round_ms = k->node->loop->now_ms;
    for (struct keeper *p = k->items; p < k->items + KEEPERS; p++)
        send_report(p);
    gs_loop_arm(k->node->loop, &k->timer, fast_ms(k) * (pace == KEEPERS_FAST ? 1 : SLOW_FACTOR));
}

static void
on_timer(struct gs_timer *t)
{
    struct keepers *k = GS_CONTAINER(t, struct keepers, timer);

    if (k->state == KEEPERS_OPEN) {
        start_round(k);
    } else if (k->node->loop->now_ms < k->close_ms) {
        start_round(k);
        gs_loop_arm(k->node->loop, t, k->close_ms - k->node->loop->now_ms);
        close_if_handed_over(k, false);
    } else {
        keepers_close(k);
    }
}

void
keepers_hurry(struct keepers *k)
{
    if (k->state == KEEPERS_OPEN) {
        uint64_t past_ms = k->node->loop->now_ms - k->round_ms;

        gs_loop_arm(k->node->loop, &k->timer, past_ms < fast_ms(k) ? fast_ms(k) - past_ms : 0);
    }
}

void
keepers_report_now(struct keepers *k)
{
    if (k->state == KEEPERS_OPEN)
        start_round(k);
}

void
keepers_on_event(struct keepers *k, const struct gossip_event *e)
{
    if (e->type == GOSSIP_EVENT_NODE && memcmp(&e->node.id, &k->highest, sizeof(k->highest)) <= 0)
        keepers_hurry(k);
}

/* ---- keeping ---- */

static bool
may_report(const struct keepers *k, const struct roster_node *sender, const struct admin_request *r)
{
    bool is_in_scope = !sender->is_in_other_site || k->topic->spans_sites;

    return is_in_scope && terms_are_limited(&sender->terms) == !!r->limited;
}

/* Any full node takes reports, because the sender's list of members may differ from ours. A process
 * that is about to end takes none, because it might not pass them on. */
void
keepers_serve(struct keepers *k, struct admin_call *c, const struct admin_request *r)
{
    struct keepers_report report = { .response = { .max = CALL_BODY_MAX } };
    struct cursor in = { r->body };
    const struct node *n = k->node;
    bool may_keep = k->state == KEEPERS_OPEN && gs_fsm_is(&n->phase, NODE_READY) &&
                    n->duty == NODE_ACTIVE && !terms_are_limited(&n->config->invite);
    const struct roster_node *sender;
    uint64_t epoch, heard;
    struct gs_id id;

    cursor_copy(&in, &id, sizeof(id));
    epoch = cursor_be(&in, 8);
    heard = cursor_be(&in, 8);
    if (may_keep && !limited_may_name(n, c, r, &id))
        return;
    sender = may_keep && !in.failed ? roster_find(n->peers.members, &id) : NULL;
    report.bytes = in.rest;
    report.limited = r->limited ? sender : NULL;
    report.heard = epoch == k->epoch ? heard : 0;
    cursor_put_be(&report.response, k->epoch, 8);
    cursor_put_be(&report.response, 0, 8);
    if (sender && may_report(k, sender, r) && k->topic->take(k, &report)) {
        (void)gs_put_be(report.response.ptr + 8, report.heard, 8);
        admin_reply(c, 200, "application/octet-stream", &report.response);
    } else {
        admin_error(c, 503, "GS0503", NULL, "this node cannot take the report");
    }
    gs_buf_fini(&report.response);
}

/* ---- start and end ---- */

void
keepers_open(struct keepers *k, struct node *n, const struct keepers_topic *topic)
{
    *k = (struct keepers){ n, topic, KEEPERS_OPEN, .epoch = gs_rng_seed_from_system() };
    gs_timer_init(&k->timer, on_timer);
    keepers_hurry(k);
}

void
keepers_hand_over(struct keepers *k)
{
    GS_ASSERT(k->state == KEEPERS_OPEN);
    k->state = KEEPERS_HANDING_OVER;
    k->close_ms = k->node->loop->now_ms + HAND_OVER_MS;
    on_timer(&k->timer);
}

void
keepers_close(struct keepers *k)
{
    gs_loop_disarm(k->node->loop, &k->timer);
    for (struct keeper *p = k->items; p < k->items + KEEPERS; p++)
        replace(p, (struct keeper){ NULL });
    if (k->state == KEEPERS_HANDING_OVER)
        features_handed_over(k->node);
    k->state = KEEPERS_CLOSED;
}
