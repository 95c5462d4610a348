/* announce.c - publishes changes of local services, and waits for the other nodes. It collects the
 * versions of the records that gossip writes, asks all nodes to confirm those versions, and logs
 * the nodes that do not confirm in time. */
#include "mesh/node/instances/announce.h"

#include <gossamer/base/alloc.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/base/log.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/http.h>

#include "mesh/node/peers/confirm.h"
#include "mesh/node/instances/health.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"

/* WRITING ──records are in the store──▶ CONFIRMING ──all nodes have──▶ DRAINING ──▶ DONE
 *    │ │                                   └────────────timeout────────────────────▲ │
 *    │ └────────────────────────────────timeout────────────────────────────────────┘ │
 *    └─────announce_free() during the call to the gossip thread──▶ FREED ◀───────────┘
 *
 * DRAINING waits for this node: its workers must use the change, and finish their requests to the
 * draining instances. It comes last, because other nodes reach the instances through this one. */
enum announce_state {
    ANNOUNCE_WRITING,
    ANNOUNCE_CONFIRMING,
    ANNOUNCE_DRAINING,
    ANNOUNCE_DONE,
    ANNOUNCE_FREED
};

/* One batch of records, which the other nodes are asked to confirm in a single request. */
struct batch {
    struct announce *announce;
    /* The wait for the other nodes to confirm these records; NULL if there is no other node. */
    struct confirm *confirm;
    bool confirmed;
};

struct announce {
    struct announce_options o;
    struct node *node;
    enum announce_state state;
    struct own_watch watch;
    /* A call to the gossip thread that marks a point in its queue. Calls run in order, so when this
     * one is done, all earlier records have been written. */
    struct gossip_call fence;
    bool fence_done;
    /* False if the fence was sent while this announcement still had to wait for the first health
     * check of an instance. The fence must then be sent again; see send_fence(). */
    bool checked;
    struct gs_timer deadline;
    /* In DRAINING, waits until this node's workers use the change and have ended their requests. */
    struct node_commit workers;
    struct gs_defer reported;
    /* The versions of the gossip records that the other nodes must confirm. If `key` is NULL, they
     * are collected as the records are written. Otherwise the gossip thread looks them up by `key`
     * when it runs the call `fence`. */
    GS_VEC(struct confirm_item) items;
    char *key;
    struct batch *batches;
    size_t batch_count, pending;
    uint64_t until_ms;
};

static void send_fence(struct announce *a);

static void
on_written(struct own_watch *w, struct gs_slice key, const struct gs_version *v, bool removed)
{
    struct announce *a = GS_CONTAINER(w, struct announce, watch);

    if (!a->key)
        *GS_VEC_PUSH(&a->items) = confirm_item(key, v, removed ? CONFIRM_DELETED : 0);
    if (a->state == ANNOUNCE_WRITING && a->fence_done)
        send_fence(a);
}

/* ---- the end ---- */

static void
log_unconfirmed(const struct announce *a)
{
    struct gs_slice name;
    const char *why;

    for (size_t i = 0; i < a->batch_count; i++) {
        for (size_t at = 0; confirm_next_lagging(a->batches[i].confirm, &at, &name, &why);)
            GS_LOG_AT_MOST(GS_LOG_MANY, GS_LOG_WARN, "announce.not_confirmed",
                           "what=%s node=%.*s why=\"%s\"", a->o.what, GS_SLICE_FMT(name), why);
    }
}

static void
report(struct gs_defer *d)
{
    struct announce *a = GS_CONTAINER(d, struct announce, reported);

    a->o.done(a->o.arg);
}

static void
finish(struct announce *a)
{
    a->state = ANNOUNCE_DONE;
    gs_loop_disarm(a->node->loop, &a->deadline);
    gs_list_remove(&a->workers.link);
    gs_list_remove(&a->watch.link);
    log_unconfirmed(a);
    gs_loop_defer(a->node->loop, &a->reported);
}

static void
on_deadline(struct gs_timer *t)
{
    finish(GS_CONTAINER(t, struct announce, deadline));
}

/* ---- the workers of this node ---- */

static void
on_drained(struct node_commit *c)
{
    struct announce *a = GS_CONTAINER(c, struct announce, workers);

    GS_ASSERT(a->state == ANNOUNCE_DRAINING);
    finish(a);
}

/* Called when all workers use the new snapshot. From now on, none of them sends a request to a
 * draining instance. */
static void
on_adopted(struct node_commit *c)
{
    c->done = on_drained;
    if (GS_CONTAINER(c, struct announce, workers)->o.until == ANNOUNCE_ANSWERED)
        node_when_drained(c->node, &c->node->id, c);
    else if (GS_CONTAINER(c, struct announce, workers)->o.until == ANNOUNCE_NAMED)
        features_when_named(c->node, c);
    else
        on_drained(c);
}

static void
all_confirmed(struct announce *a)
{
    GS_ASSERT(a->state == ANNOUNCE_CONFIRMING);
    GS_ASSERT(a->pending == 0);
    if (a->o.until == ANNOUNCE_ROUTED) {
        finish(a);
        return;
    }
    a->state = ANNOUNCE_DRAINING;
    a->workers.done = on_adopted;
    node_when_adopted(a->node, &a->workers);
}

/* ---- other nodes ---- */

static void
on_confirmed(void *arg)
{
    struct batch *p = arg;

    GS_ASSERT(!p->confirmed);
    GS_ASSERT(p->announce->pending > 0);
    p->confirmed = true;
    if (--p->announce->pending == 0 && p->announce->state == ANNOUNCE_CONFIRMING)
        all_confirmed(p->announce);
}

static void
confirm_all(struct announce *a)
{
    uint64_t now_ms = a->node->loop->now_ms;

    a->state = ANNOUNCE_CONFIRMING;
    /* In a large mesh, pods stop all the time. If each one made its node ask all others, the
     * requests would grow with the square of the nodes. So we only wait for the deadline. */
    if (!a->o.asks_all && a->items.count > 0 &&
        roster_count_live(a->node->peers.members) > ANNOUNCE_NODES_MAX)
        return;
    a->batch_count = (a->items.count + TRANSACTION_OBJECTS_MAX - 1) / TRANSACTION_OBJECTS_MAX;
    a->batches = gs_calloc(a->batch_count + 1, sizeof(*a->batches));
    for (size_t i = 0; i < a->batch_count; i++) {
        struct batch *p = &a->batches[i];
        size_t first = i * TRANSACTION_OBJECTS_MAX, rest = a->items.count - first;

        p->announce = a;
        p->confirm = confirm_start(
            &a->node->peers,
            &(struct confirm_options){
                .items = &a->items.items[first],
                .count = rest < TRANSACTION_OBJECTS_MAX ? rest : TRANSACTION_OBJECTS_MAX,
                .owner = &a->node->id,
                .answered = a->o.until == ANNOUNCE_ANSWERED,
                .named = a->o.until == ANNOUNCE_NAMED,
                .wait_ms = a->until_ms > now_ms ? a->until_ms - now_ms : 0,
                .done = on_confirmed,
                .arg = p });
        a->pending += p->confirm != NULL;
    }
    if (a->pending == 0)
        all_confirmed(a);
}

/* ---- writing ---- */

static void
free_memory(struct announce *a)
{
    gs_free(a->items.items);
    gs_free(a->key);
    gs_free(a);
}

static void
list_records(struct gossip_call *c, struct gossip *g, uint64_t now_ms GS_UNUSED,
             uint64_t wall_ms GS_UNUSED)
{
    struct announce *a = GS_CONTAINER(c, struct announce, fence);
    struct gs_id self = gossip_self(g).id;
    struct gossip_record r;

    a->items.count = 0;
    for (size_t at = 0; gossip_next_record(g, &at, &r);) {
        bool is_own_offer = r.class == GOSSIP_OWNER && r.kind == MODEL_KIND_ENDPOINTS &&
                            gs_id_eq(&r.version.writer, &self);

        if (is_own_offer && (!a->key[0] || gs_slice_eq(r.key, gs_slice_str(a->key))))
            *GS_VEC_PUSH(&a->items) =
                confirm_item(r.key, &r.version, r.tombstone ? CONFIRM_DELETED : 0);
    }
}

static void
on_fence(struct gossip_call *c)
{
    struct announce *a = GS_CONTAINER(c, struct announce, fence);

    GS_ASSERT(a->state != ANNOUNCE_CONFIRMING);
    GS_ASSERT(a->state != ANNOUNCE_DRAINING);
    a->fence_done = true;
    if (a->state == ANNOUNCE_WRITING && a->checked)
        confirm_all(a);
    else if (a->state == ANNOUNCE_WRITING && health_is_known(a->node->health))
        send_fence(a);
    else if (a->state == ANNOUNCE_FREED)
        free_memory(a);
}

/* Queues a->fence, a marker call, on the gossip thread. When that call is done, all earlier records
 * have been written.
 *
 * If one instance replaces another, the old one must stay until all nodes use the new one. But the
 * record with the new one is written only after its first health check. So for ANNOUNCE_ANSWERED,
 * the fence is sent again once all instances have been checked. */
static void
send_fence(struct announce *a)
{
    a->checked = a->o.until != ANNOUNCE_ANSWERED || health_is_known(a->node->health);
    a->fence_done = false;
    a->fence = (struct gossip_call){ .run = a->key ? list_records : NULL, .done = on_fence };
    gossip_loop_call(a->node->peers.gossip, &a->fence);
}

struct announce *
announce_start(struct node *n, const struct announce_options *o)
{
    struct announce *a = gs_zalloc(sizeof(*a));

    GS_ASSERT(n->peers.gossip);
    a->o = *o;
    a->node = n;
    a->key = o->key ? gs_strdup(o->key) : NULL;
    a->watch.written = on_written;
    gs_list_init(&a->watch.link);
    gs_timer_init(&a->deadline, on_deadline);
    gs_list_init(&a->workers.link);
    gs_defer_init(&a->reported, report);
    a->until_ms = n->loop->now_ms + ANNOUNCE_MS;
    gs_loop_arm(n->loop, &a->deadline, ANNOUNCE_MS);
    node_records_watch_own(n->records, &a->watch);
    (void)node_records_flush(n->records);
    send_fence(a);
    return a;
}

void
announce_free(struct announce *a)
{
    if (!a)
        return;
    for (size_t i = 0; i < a->batch_count; i++)
        confirm_free(a->batches[i].confirm);
    gs_free(a->batches);
    a->batch_count = 0;
    gs_list_remove(&a->watch.link);
    gs_loop_disarm(a->node->loop, &a->deadline);
    gs_list_remove(&a->workers.link);
    gs_defer_cancel(&a->reported);
    if (a->fence_done)
        free_memory(a);
    else
        a->state = ANNOUNCE_FREED;
}

/* ---- the result ---- */

size_t
announce_asked(const struct announce *a)
{
    return a->batch_count > 0 ? confirm_asked(a->batches[0].confirm) : 0;
}

size_t
announce_confirmed(const struct announce *a)
{
    size_t least = announce_asked(a);

    for (size_t i = 0; i < a->batch_count; i++) {
        size_t n = confirm_confirmed(a->batches[i].confirm);

        least = n < least ? n : least;
    }
    return least;
}

bool
announce_next_lagging(const struct announce *a, size_t *at, struct gs_slice *name, const char **why)
{
    return a->batch_count > 0 && confirm_next_lagging(a->batches[0].confirm, at, name, why);
}
