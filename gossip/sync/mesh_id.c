/* mesh_id.c - chooses and compares mesh ids. When two ids meet:
 *
 *     both sides have policy    they stay apart, unless one has no id yet; but between nodes that
 *                               are members of each other, the lower id wins
 *     one side has policy       the other one adopts its id
 *     neither has policy        the lower id wins
 *
 * Nodes of the previous version have no id and fit every mesh. */
#include "gossip/sync/mesh_id.h"

#include "gossip/core.h"

/* For a mesh that the previous version created. If two of its nodes drew random ids, it would be
 * split for good. */
#define INHERITED_ID 1
#define INHERIT_WAIT_MS 10000 /* for an id that another node may have */
#define REPORT_EVERY_MS 10000

uint32_t
gossip_mesh(const struct gossip *g)
{
    return g->mesh.id;
}

void
mesh_id_set(struct gossip *g, uint32_t id)
{
    g->mesh.id = id;
    g->mesh.inherit_ms = 0;
    if (g->sessions)
        sessions_set_mesh(g->sessions, id);
    notices_report(&g->records.notices, GOSSIP_EVENT_MESH, &(struct report){ .mesh = id });
}

void
mesh_id_create(struct gossip *g)
{
    uint32_t drawn = INHERITED_ID + 1 + gs_rng_below(&g->rng, UINT32_MAX - INHERITED_ID);

    mesh_id_set(g, g->mesh.preset != 0 ? g->mesh.preset : drawn);
}

bool
mesh_id_accepts(struct gossip *g, uint64_t now_ms, const struct gs_addr *from, uint32_t theirs,
                uint32_t flags)
{
    bool our_policy = gossip_flags(g) & WIRE_POLICY, their_policy = flags & WIRE_POLICY;
    uint32_t ours = g->mesh.id;

    if (theirs == ours)
        return true;
    if (our_policy && their_policy && ours != 0 && theirs != 0) {
        g->n.refused_packets[GOSSIP_REFUSAL_MESH]++;
        if (now_ms >= g->mesh.report_ms) {
            g->mesh.report_ms = now_ms + REPORT_EVERY_MS;
            notices_report(&g->records.notices, GOSSIP_EVENT_OTHER_MESH,
                           &(struct report){ .address = *from, .mesh = theirs });
        }
        return false;
    }
    if (our_policy != their_policy ? their_policy : ours == 0 || (theirs != 0 && theirs < ours))
        mesh_id_set(g, theirs);
    return true;
}

/* Nodes of separate meshes never become members of each other. So these two were in one mesh, and
 * a false claim has split it. A ping with this node's id shows that the sender lists this node. */
void
mesh_id_reunite(struct gossip *g, uint64_t sender, uint32_t theirs, const struct wire_packet *p)
{
    if (theirs != 0 && theirs < g->mesh.id && (p->flags & WIRE_POLICY) &&
        !(p->flags & WIRE_KNOCK) && p->probe.type == WIRE_PING &&
        short_id(&p->probe.target) == short_id(&g->self) &&
        members_find_short_id(&g->members, sender))
        mesh_id_set(g, theirs);
}

/* No member may hold an id that this node has not heard of: all are alive and send format 2. */
static bool
may_inherit(const struct members *t)
{
    for (size_t i = 0; i < t->count; i++) {
        const struct member_hot *h = &t->items[i];

        if (h->state != GOSSIP_LEFT &&
            (h->state != GOSSIP_ALIVE || h->cold->format != PACKET_FORMAT_2))
            return false;
    }
    return true;
}

void
mesh_id_tick(struct gossip *g, uint64_t now_ms)
{
    struct mesh_id *m = &g->mesh;

    if (m->id != 0 || !g->readiness.ready)
        return;
    if (!may_inherit(&g->members))
        m->inherit_ms = 0;
    else if (m->inherit_ms == 0)
        m->inherit_ms = now_ms + INHERIT_WAIT_MS;
    else if (now_ms >= m->inherit_ms)
        mesh_id_set(g, INHERITED_ID);
}
