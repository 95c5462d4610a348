/* reach.c - nodes that this node cannot connect to. All endpoints of such a node are marked as
 * unreachable together. They do not count as ejected, and are used again as soon as a connection to
 * the node succeeds.
 *
 *   a connection fails, or the node does not respond ─▶ its endpoints are `unreachable`
 *        every REACH_PROBE_MS a new connection is tried ─▶ the node responds ─▶ usable again
 *
 * At first that is only a suspicion (TRACKER_SUSPECT), which steers the requests that could go
 * anywhere. Sticky clients stay until the node has been silent for REACH_CERTAIN_MS
 * (TRACKER_SILENT). Sessions and tasks have no other place, so they stay until the node refuses a
 * new connection, or has been silent for as long as an open connection survives (TRACKER_GONE).
 *
 * Unreachable endpoints are picked only if there is no other. A request then waits as a session
 * does, which gets it through a pause or a short partition. But once the node is gone, and connects
 * to it have timed out for REACH_LOST_MS, requests to its endpoints fail at once. */
#include <gossamer/base/alloc.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/io.h>

#include "proxy/mesh.h"

struct unreachable_node {
    struct gs_list link;
    struct gs_id node;
    uint64_t since_ms;
    enum tracker_reach mark;
    uint32_t probes; /* they measure the silence, so that a pause of this process does not count */
    bool was_silent; /* a connection has broken after a long silence */
    /* The trackers that were marked for this node. They are remembered because a tracker may leave
     * the snapshot and return with its mark still set. */
    GS_VEC(uint32_t) trackers;
};

struct reach {
    struct worker *worker;
    struct gs_list nodes;
    struct gs_timer probe_timer;
};

static struct unreachable_node *
find_node(const struct reach *r, const struct gs_id *node)
{
    GS_LIST_EACH_ENTRY(struct unreachable_node, u, &r->nodes, link) {
        if (gs_id_eq(&u->node, node))
            return u;
    }
    return NULL;
}

/* All workers share the mark, so the suspicion of one must not replace the certainty of another. */
static void
set_mark(const struct reach *r, uint32_t tracker, enum tracker_reach mark)
{
    _Atomic uint8_t *shared = &trackers_at(r->worker->root->trackers, tracker)->unreachable;
    uint8_t former = TRACKER_REACHABLE;

    while (former < mark && !atomic_compare_exchange_strong(shared, &former, (uint8_t)mark))
        continue;
    if (mark == TRACKER_REACHABLE) {
        atomic_store_explicit(shared, TRACKER_REACHABLE, memory_order_relaxed);
        trackers_evidence(r->worker->root->trackers, tracker)->lost_until_ms = 0;
    }
}

static void
remember_tracker(struct unreachable_node *u, uint32_t tracker)
{
    if (GS_ANY(i, u->trackers.count, u->trackers.items[i] == tracker))
        return;
    *GS_VEC_PUSH(&u->trackers) = tracker;
}

/* Mark all endpoints of the node. Returns one of them; NULL if it has none. */
static const struct endpoint *
mark_endpoints(const struct reach *r, struct unreachable_node *u)
{
    const struct snapshot *root = r->worker->root;
    const struct endpoint *any = NULL;

    for (uint32_t i = 0; i < root->service_count; i++) {
        const struct service *s = root->services[i];

        for (uint32_t k = 0; s && k < s->endpoint_count; k++) {
            const struct endpoint *e = &s->endpoints[k];

            if (e->local || e->origin || !gs_id_eq(&e->owner, &u->node))
                continue;
            set_mark(r, e->tracker, u->mark);
            remember_tracker(u, e->tracker);
            any = e;
        }
    }
    return any;
}

/* Clears the marks of the node's trackers, and forgets the node. If a tracker belongs to another
 * unreachable node by now, the next probe of that node marks it again. */
static void
remove_node(const struct reach *r, struct unreachable_node *u)
{
    for (size_t i = 0; i < u->trackers.count && !r->worker->draining; i++)
        set_mark(r, u->trackers.items[i], TRACKER_REACHABLE);
    gs_list_remove(&u->link);
    gs_free(u->trackers.items);
    gs_free(u);
}

/* Tries a new connection to an unreachable node. The node's endpoints are looked up again first,
 * because its address may have changed, and it may have new endpoints. If no connection can be
 * started, the endpoints stop counting as unreachable, so the next request tests the node. */
static void
probe(struct reach *r, struct unreachable_node *u)
{
    uint64_t patience_ms = mesh_out_patience_ms(r->worker->upstream.mesh_out, &u->node);
    uint64_t silent_ms = (uint64_t)u->probes++ * REACH_PROBE_MS;
    const struct endpoint *e;

    if (silent_ms >= GS_MAX(patience_ms, REACH_CERTAIN_MS))
        u->mark = GS_MAX(u->mark, silent_ms >= STREAM_DEAD_MS ? TRACKER_GONE : TRACKER_SILENT);
    e = mark_endpoints(r, u);
    if (!e || !mesh_out_probe(r->worker->upstream.mesh_out,
                              &(struct mesh_target){ .node = e->owner, .mesh = e->mesh }))
        remove_node(r, u);
}

static void
on_probe_timer(struct gs_timer *t)
{
    struct reach *r = GS_CONTAINER(t, struct reach, probe_timer);

    GS_LIST_EACH_SAFE(n, &r->nodes)
        probe(r, GS_LIST_ENTRY(n, struct unreachable_node, link));
    if (!gs_list_empty(&r->nodes))
        gs_loop_arm(r->worker->loop, t, REACH_PROBE_MS);
}

struct reach *
reach_new(struct worker *w)
{
    struct reach *r = gs_zalloc(sizeof(*r));

    r->worker = w;
    gs_list_init(&r->nodes);
    gs_timer_init(&r->probe_timer, on_probe_timer);
    return r;
}

void
reach_stop(struct reach *r)
{
    gs_loop_disarm(r->worker->loop, &r->probe_timer);
    GS_LIST_EACH_SAFE(n, &r->nodes)
        remove_node(r, GS_LIST_ENTRY(n, struct unreachable_node, link));
}

void
reach_free(struct reach *r)
{
    GS_ASSERT(!r || gs_list_empty(&r->nodes));
    gs_free(r);
}

bool
reach_set_unreachable(struct reach *r, const struct gs_id *node)
{
    struct unreachable_node *u;

    if (find_node(r, node))
        return false;
    if (r->worker->draining)
        return true;
    u = gs_zalloc(sizeof(*u));
    u->node = *node;
    u->mark = TRACKER_SUSPECT;
    u->since_ms = r->worker->loop->now_ms;
    gs_list_push_back(&r->nodes, &u->link);
    if (!mark_endpoints(r, u)) {
        remove_node(r, u);
        return true;
    }
    /* Probe at once, because the failure may have been brief. */
    gs_loop_arm_once(r->worker->loop, &r->probe_timer, 1);
    return true;
}

void
reach_confirm(struct reach *r, const struct gs_id *node, enum tracker_reach mark)
{
    struct unreachable_node *u = find_node(r, node);

    if (!u || u->mark >= mark)
        return;
    u->mark = mark;
    (void)mark_endpoints(r, u);
}

void
reach_on_input(struct reach *r, const struct gs_id *node, uint64_t heard_ms)
{
    struct unreachable_node *u = find_node(r, node);

    if (u && heard_ms >= u->since_ms)
        remove_node(r, u);
}

/* Only connects that time out make a node lost. If it refuses connections or certificates, requests
 * fail quickly anyway, and with the exact reason. So the mark lapses unless a timeout renews it. */
void
reach_on_failure(struct reach *r, const struct gs_id *node, enum reason why, uint64_t heard_ms)
{
    const struct snapshot *root = r->worker->root;
    struct unreachable_node *u = find_node(r, node);
    uint64_t now_ms = r->worker->loop->now_ms;

    if (!u)
        return;
    /* When TCP's keep-alive ends an idle connection, the node has been gone for a while. */
    u->was_silent |= heard_ms != 0 && now_ms - heard_ms >= STREAM_DEAD_MS / 2;
    if (heard_ms != 0 && now_ms - heard_ms >= STREAM_DEAD_MS)
        reach_confirm(r, node, TRACKER_GONE);
    if (why != REASON_CONNECT_TIMEOUT || (!u->was_silent && now_ms - u->since_ms < REACH_LOST_MS))
        return;
    reach_confirm(r, node, TRACKER_SILENT);
    for (size_t i = 0; i < u->trackers.count; i++)
        trackers_evidence(root->trackers, u->trackers.items[i])->lost_until_ms =
            now_ms + root->settings.connect_ms + REACH_LOST_MS;
}

/* A firewall may drop new connections and let an established one work, so that is checked too. */
bool
reach_is_lost(const struct reach *r, const struct endpoint *e)
{
    const struct worker *w = r->worker;

    return trackers_evidence(w->root->trackers, e->tracker)->lost_until_ms > w->loop->now_ms &&
           !mesh_out_is_connected(w->upstream.mesh_out, &e->owner);
}
