/* confirm.c - confirms to another node that the workers of this node use what that node has
 * written. For policy, it also confirms that this node has saved it.
 *
 * For example, `gossamer apply` writes new versions of some objects on one node, the writer. Gossip
 * spreads them. Meanwhile, the writer sends the list of those versions to each member
 * (mesh/node/peers/confirm.c), and this file holds that request until the versions are in use here.
 * With owner=ID, the list names endpoint records of the node ID instead of policy objects.
 *
 *     writer ─▶ GET /api/v1/confirm?wait=MS[&owner=ID[&until=answered][&named=1]]&list=...
 *            ◀─ {"state": STATE, "why": ...}
 *
 *   active    all workers use these versions or higher ones; a higher one adds "superseded": true
 *   pending   like active, but some versions cannot take effect yet, neither here nor on the writer
 *   rejected  this node cannot use one of the versions
 *   unsaved   the workers use the versions, but this node cannot save them
 *   lacking   `wait` has run out before the versions were saved and used by all workers
 *   closed    `wait` has run out, and this node is not ready
 *   stopping  this node is shutting down
 *
 * Each request is a struct waiting, which goes through these states:
 *
 *   WAITING --all are in the snapshot--> ADOPTING --workers use it--> FINISHING --> responded
 *      +--rejected, stopping, time is up-------------------------------------------------^
 *
 * ADOPTING also waits for the disk, unless the request has owner=. That node would announce its
 * endpoints again.
 *
 * In FINISHING, a request with until=answered waits until no request to a draining instance of the
 * owner is in flight. One with named=1 waits until the hosts file has the names of the services. If
 * the time is up in this state, the response is still "active".
 *
 * The workers limit the number of these requests (proxy/accept/api_relay.c), but hundreds may wait.
 * Checking whether one of them is fulfilled may walk all objects or endpoints, so after a change
 * they are not all checked at once. Each check is queued separately for the control thread, and its
 * time counts against the sender's fair share of that thread (server_peers.h). */
#include "mesh/node/api/confirm.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>
#include <gossamer/limits/api.h>

#include "mesh/node/api/server.h"
#include "mesh/node/api/server_peers.h"
#include "mesh/node/peers/confirm.h"
#include "mesh/model/records/endpoints.h"
#include "mesh/node/node.h"
#include "mesh/node/api/limited.h"

#define WAIT_MS_MAX 600000

enum wait_state { WAIT_WAITING, WAIT_ADOPTING, WAIT_FINISHING };

struct waiting {
    struct gs_list link; /* of node->confirms */
    struct node *node;
    /* The request to respond to, or NULL once the response is sent. If that happens in
     * WAIT_ADOPTING, this struct is not freed until on_adopted() runs. */
    struct admin_call *call;
    struct gs_timer deadline;
    struct admin_turn turn;
    struct node_commit commit;
    /* Linked while we wait for the requests in flight to draining instances to end. */
    struct instance_watch use;
    enum wait_state state;
    /* The sender is a full node, so the request counts in node->urgent_confirms. While that count
     * is above 0, the node applies new records without the usual delay. */
    bool is_urgent;
    /* The request has owner=, so its versions are those of that node's endpoint records instead of
     * policy objects. */
    bool owned;
    /* The request has until=answered, so it also waits until no request to a draining instance of
     * `owner` is in flight. */
    bool answered;
    bool named;
    struct gs_id owner;
    struct confirm_item items[TRANSACTION_OBJECTS_MAX];
    size_t count;
    /* result of the last comparison with the model */
    bool met[TRANSACTION_OBJECTS_MAX];
    bool pends, rejected, superseded;
    char why[400];
};

static void
reply(struct waiting *w, const char *state, const char *why)
{
    struct admin_call *c = w->call;
    struct json_out *j;

    gs_loop_disarm(w->node->loop, &w->deadline);
    gs_list_remove(&w->turn.link);
    w->call = NULL;
    j = admin_json(c);
    json_kstr(j, "state", state);
    if (w->superseded)
        json_kbool(j, "superseded", true);
    json_kstr_optional(j, "why", why);
    admin_json_send(c);
}

static void
waiting_free(struct waiting *w)
{
    gs_list_remove(&w->link);
    gs_list_remove(&w->turn.link);
    gs_list_remove(&w->commit.link);
    gs_list_remove(&w->use.link);
    w->node->urgent_confirms -= w->is_urgent;
    gs_free(w);
}

static void
answer(struct waiting *w, const char *state, const char *why)
{
    reply(w, state, why);
    waiting_free(w);
}

/* ---- looking at the model ---- */

static bool
is_met(const struct confirm_item *item, const struct model_object_status *s)
{
    if (s->active_version.generation > 0)
        return confirm_item_met(item, &s->active_version);
    return s->deleted && confirm_item_met(item, &s->version);
}

static void
judge(struct waiting *w, size_t i, const struct model_object_status *s)
{
    const struct confirm_item *item = &w->items[i];

    w->superseded = w->superseded || confirm_item_superseded(item, &s->version);
    w->met[i] = is_met(item, s);
    if (w->met[i] || s->deleted || !confirm_item_met(item, &s->version) || s->state == MODEL_ACTIVE)
        return;
    if (s->state == MODEL_PENDING && (item->flags & CONFIRM_PENDING)) {
        w->met[i] = w->pends = true;
        return;
    }
    w->rejected = w->rejected || s->state == MODEL_REJECTED;
    (void)snprintf(w->why, sizeof(w->why), "%.*s is %s: %s", GS_SLICE_FMT(s->key),
                   model_state_text(s->state), s->why);
}

/* Sets w->met from the endpoint records of the node w->owner. A record that the model ignores does
 * not count, because the workers do not use it either. */
static void
look_at_owned(struct waiting *w)
{
    char text[ENDPOINTS_KEY_TEXT];
    struct model_endpoints_record s;

    for (const void *at = NULL; model_next_endpoints_record(w->node->model, &w->owner, &at, &s);) {
        struct endpoints_key k = { s.ns, s.name, s.port };
        struct gs_version v = { .generation = s.boot, .hlc = s.seq, .writer = w->owner };
        size_t i =
            confirm_list_find(w->items, w->count, gs_slice_str(endpoints_record_key(&k, text)));

        if (i < w->count)
            w->met[i] = confirm_item_met(&w->items[i], &v);
    }
}

static void
look_at_objects(struct waiting *w)
{
    struct model_object_status s;

    for (size_t at = 0; model_next_object_status(w->node->model, &at, &s);) {
        size_t i = confirm_list_find(w->items, w->count, s.key);

        if (i < w->count)
            judge(w, i, &s);
    }
}

static void
look(struct waiting *w)
{
    w->pends = w->rejected = false;
    w->why[0] = '\0';
    /* Each item starts as not met, except for deletions. The functions below visit only what the
     * model lists, so a deletion stays met if the model no longer lists its object. */
    for (size_t i = 0; i < w->count; i++)
        w->met[i] = w->items[i].flags & CONFIRM_DELETED;
    if (w->owned)
        look_at_owned(w);
    else
        look_at_objects(w);
}

static size_t
count_met(const struct waiting *w)
{
    size_t count = 0;

    for (size_t i = 0; i < w->count; i++)
        count += w->met[i];
    return count;
}

/* ---- responses ---- */

static void
finish(struct waiting *w)
{
    GS_ASSERT(w->state == WAIT_FINISHING);
    answer(w, w->pends ? "pending" : "active", NULL);
}

static void
on_named(struct node_commit *c)
{
    finish(GS_CONTAINER(c, struct waiting, commit));
}

static void
on_use_changed(struct instance_watch *watch)
{
    struct waiting *w = GS_CONTAINER(watch, struct waiting, use);

    admin_continue(w->call, &w->turn);
}

/* After this error, the asking node repeats its request, which then reaches the next process. */
static void
leave_to_successor(struct waiting *w)
{
    gs_loop_disarm(w->node->loop, &w->deadline);
    admin_error(w->call, 503, "GS0503", NULL, "a new process has taken over");
    waiting_free(w);
}

static void
refuse_unsaved(struct waiting *w)
{
    if (w->commit.saved != GS_E_CLOSED) {
        (void)snprintf(w->why, sizeof(w->why), "uses the change, but cannot save it: %s",
                       w->commit.why);
        answer(w, "unsaved", w->why);
    } else if (gs_fsm_is(&w->node->phase, NODE_DRAINING) && w->node->duty != NODE_RETIRED) {
        answer(w, "stopping", "is shutting down");
    } else {
        leave_to_successor(w);
    }
}

static void
on_adopted(struct node_commit *c)
{
    struct waiting *w = GS_CONTAINER(c, struct waiting, commit);

    if (!w->call) {
        waiting_free(w);
        return;
    }
    if (c->saved != GS_E_OK) {
        refuse_unsaved(w);
        return;
    }
    w->state = WAIT_FINISHING;
    if (w->answered) {
        gs_list_push_back(&w->node->instance_watches, &w->use.link);
        admin_continue(w->call, &w->turn);
    } else if (w->named) {
        c->done = on_named;
        features_when_named(w->node, c);
    } else {
        finish(w);
    }
}

/* If this node is stopping or was replaced, responds accordingly, frees w and returns true. */
static bool
refuse_stopping(struct waiting *w)
{
    if (w->node->duty == NODE_RETIRED) {
        leave_to_successor(w);
        return true;
    }
    if (!gs_fsm_is(&w->node->phase, NODE_DRAINING))
        return false;
    answer(w, "stopping", "is shutting down");
    return true;
}

static void
settle(struct waiting *w)
{
    look(w);
    if (w->rejected) {
        answer(w, "rejected", w->why);
    } else if (count_met(w) == w->count) {
        w->state = WAIT_ADOPTING;
        w->commit.done = on_adopted;
        if (w->owned)
            node_when_adopted(w->node, &w->commit);
        else
            node_when_saved(w->node, &w->commit);
    }
}

/* Continues a waiting request when its turn on the control thread has come (server_peers.h). We
 * first flush the model, which publishes its pending changes in a snapshot. Otherwise we would wait
 * for the workers to switch to a snapshot that lacks those changes. As a side effect, the flush
 * queues this request for another turn. That turn is not needed, so we remove it. */
static void
on_turn(struct admin_turn *t)
{
    struct waiting *w = GS_CONTAINER(t, struct waiting, turn);
    struct node *n = w->node;

    GS_ASSERT(w->state != WAIT_ADOPTING);
    if (refuse_stopping(w))
        return;
    if (w->state == WAIT_FINISHING) {
        if (snapshot_drain_active(n->hub, &n->id, &w->owner) == 0)
            finish(w);
        return;
    }
    node_records_flush_pending(n->records);
    gs_list_remove(&t->link);
    settle(w);
}

void
confirm_answer(struct node *n)
{
    GS_LIST_EACH_ENTRY_SAFE(struct waiting, w, &n->confirms, link) {
        if (w->state != WAIT_ADOPTING && !refuse_stopping(w) && w->state == WAIT_WAITING)
            admin_continue(w->call, &w->turn);
    }
}

static void
on_deadline(struct gs_timer *t)
{
    struct waiting *w = GS_CONTAINER(t, struct waiting, deadline);
    char why[128];

    if (w->state == WAIT_ADOPTING) { /* In this state, on_adopted() frees w later. */
        reply(w, "lacking",
              gs_list_linked(&w->commit.link) ? "has workers that do not use the change yet"
                                              : "has not saved the change yet");
        return;
    }
    if (w->state == WAIT_FINISHING) {
        answer(w, "active", NULL);
        return;
    }
    (void)snprintf(why, sizeof(why), "lacks %zu of the %zu versions", w->count - count_met(w),
                   w->count);
    if (gs_fsm_is(&w->node->phase, NODE_NOT_READY))
        answer(w, "closed", "is not ready");
    else
        answer(w, "lacking", w->why[0] ? w->why : why);
}

static void
on_left(void *arg)
{
    struct waiting *w = arg;

    reply(w, "lacking", NULL);
    if (w->state != WAIT_ADOPTING) /* in WAIT_ADOPTING, on_adopted() frees w later */
        waiting_free(w);
}

/* ---- the request ---- */

/* Reads the parameters of the request. Returns false if one of them is wrong. */
static bool
read_request(const struct admin_request *r, struct waiting *w, uint64_t *wait_ms)
{
    struct gs_slice list, wait, owner, until;

    w->owned = admin_query(r, "owner", &owner);
    w->named = admin_query(r, "named", &until);
    w->answered = admin_query(r, "until", &until);
    if (w->answered && (!w->owned || !gs_slice_eq(until, GS_SLICE("answered"))))
        return false;
    if (!admin_query(r, "list", &list) || !admin_query(r, "wait", &wait))
        return false;
    if (!gs_slice_to_u64(wait, wait_ms) || *wait_ms > WAIT_MS_MAX)
        return false;
    if (w->owned && gs_id_parse(&w->owner, owner) != GS_E_OK)
        return false;
    return confirm_list_read(list, w->items, &w->count) == GS_E_OK;
}

void
api_confirm(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct waiting *w = gs_zalloc(sizeof(*w));
    uint64_t wait_ms;

    if (!read_request(r, w, &wait_ms)) {
        gs_free(w);
        admin_error(c, 400, "GS0400", NULL,
                    "the parameters are wait=MS, list=, owner= and until=answered");
        return;
    }
    if (!limited_may_name(n, c, r, w->owned ? &w->owner : NULL)) {
        gs_free(w);
        return;
    }
    w->node = n;
    w->call = c;
    w->is_urgent = !r->limited;
    n->urgent_confirms += w->is_urgent;
    w->turn.run = on_turn;
    w->use.use_changed = on_use_changed;
    admin_on_left(c, on_left, w);
    gs_list_init(&w->turn.link);
    gs_list_init(&w->commit.link);
    gs_list_init(&w->use.link);
    gs_list_push_back(&n->confirms, &w->link);
    gs_timer_init(&w->deadline, on_deadline);
    gs_loop_arm(n->loop, &w->deadline, wait_ms > 0 ? wait_ms : 1);
    on_turn(&w->turn);
}
