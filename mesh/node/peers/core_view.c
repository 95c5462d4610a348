/* core_view.c - queues a call that runs on the gossip thread, and copies the core's counters and
 * members into a struct core_view. The caller's callback then gets that copy on the control
 * thread. */
#include "mesh/node/peers/core_view.h"

#include <stdlib.h>
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/policy.h>

#include "mesh/model/records/codec.h"
#include "mesh/node/peers/peers.h"

#define DELETION_SETTLED_MS (24 * 3600 * 1000)

static bool
is_from_kubernetes(const struct gossip_record *r)
{
    GS_BUF_LOCAL(unused, 0);

    return codec_read_copy(r->value, &unused) != 0;
}

bool
core_view_is_security_conflict(const struct gossip_record *current,
                               const struct gossip_record *lost)
{
    return policy_kind_is_security(lost->kind) && !gs_slice_eq(current->value, lost->value) &&
           !is_from_kubernetes(current) && !is_from_kubernetes(lost);
}

bool
core_view_is_settled(const struct gossip_record *current, uint64_t wall_ms)
{
    return current->tombstone && (current->version.hlc >> 16) + DELETION_SETTLED_MS <= wall_ms;
}

static uint64_t
count_security_conflicts(const struct gossip *g, uint64_t wall_ms)
{
    struct gossip_former former[RECORD_HISTORY_MAX];
    struct gossip_record r;
    uint64_t count = 0;

    for (size_t at = 0; gossip_next_record(g, &at, &r) && r.class == GOSSIP_OPERATOR;) {
        if (core_view_is_settled(&r, wall_ms))
            continue;
        for (size_t i = gossip_history(g, r.key, former, GS_COUNT(former)); i-- > 0;)
            count += former[i].conflict && core_view_is_security_conflict(&r, &former[i].record);
    }
    return count;
}

static void
run(struct gossip_call *c, struct gossip *g, uint64_t now_ms, uint64_t wall_ms)
{
    struct core_view *v = GS_CONTAINER(c, struct core_view, call);
    struct gossip_node n;
    size_t cap = 0;

    gossip_counters(g, &v->counters);
    gossip_fill(g, &v->fill);
    v->security_conflicts = count_security_conflicts(g, wall_ms);
    v->ready = gossip_is_ready(g);
    v->mesh = gossip_mesh(g);
    v->other_seeds = gossip_other_seeds(g);
    v->lacks_majority = gossip_lacks_majority(g);
    v->has_policy_source = gossip_find_policy_source(g, &v->policy_source);
    v->quorum = gossip_quorum(g);
    v->incarnation = gossip_self(g).incarnation;
    v->restarting = gossip_self(g).restarting;
    for (size_t at = 0; gossip_next_node(g, &at, &n);) {
        v->nodes = gs_vec_open(v->nodes, v->count, &cap, v->count, sizeof(*v->nodes));
        v->nodes[v->count++] = (struct core_view_node){ .id = n.id,
                                                        .state = n.state,
                                                        .restarting = n.restarting,
                                                        .incarnation = n.incarnation,
                                                        .since_ms = wall_ms - (now_ms - n.since_ms),
                                                        .rtt_us = n.rtt_us };
    }
}

static void
on_done(struct gossip_call *c)
{
    struct core_view *v = GS_CONTAINER(c, struct core_view, call);

    v->done(v);
}

void
core_view_get(struct peers *peers, struct core_view *v, void (*done)(struct core_view *v))
{
    v->done = done;
    v->stopped = !peers->gossip;
    if (v->stopped) {
        done(v);
        return;
    }
    v->call = (struct gossip_call){ .run = run, .done = on_done };
    gs_list_init(&v->call.link);
    gossip_loop_call(peers->gossip, &v->call);
}

void
core_view_fini(struct core_view *v)
{
    gs_free(v->nodes);
    v->nodes = NULL;
    v->count = 0;
}

static int
compare(const void *id, const void *item)
{
    const struct core_view_node *n = item;

    return memcmp(id, n->id.bytes, GS_ID_BYTES);
}

const struct core_view_node *
core_view_find(const struct core_view *v, const struct gs_id *id)
{
    return v->count > 0 ? bsearch(id->bytes, v->nodes, v->count, sizeof(*v->nodes), compare) : NULL;
}
