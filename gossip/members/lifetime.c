/* lifetime.c - runs the timers of members, which end suspicions and remove dead members, and
 * delivers the events about members. Start reading at members_tick().
 *
 *     members_add ─▶ [table, by id] ─▶ queue `changed` ─▶ members_next_event: a NODE event
 *                        └─ dead for a day, or left for an hour ─▶ a FORGOTTEN event ─▶ removed
 *
 * A member is removed only after its FORGOTTEN event was delivered, through the same queue as all
 * other changes. So no event is lost, and a member that comes back before that event is delivered
 * stays in the table. */
#include "gossip/core.h"

/* If more than this many members are not live, those of them that have never responded to this
 * process are removed after only a minute. For the removal of a full member, only the full members
 * that are not live are compared with this number. For a limited member, all members that are not
 * live count. */
#define GONE_MAX (MEMBERS_MAX / 4)
/* The shortest time between two GOSSIP_EVENT_UNKNOWN_KEY events about the same member. */
#define KEY_NOTICE_MS 1000
#define KEY_SEARCH_MS 100
/* How long members that are only known from disk have to respond, once this node is ready. */
#define MISSING_MS 15000
/* How long a member is kept while its node record is missing. Without that record the member has no
 * address, so it cannot be probed. */
#define UNPLACED_MS 60000

/* ---- time ---- */

/* Extends usual_ms by the time that the mesh's lag (lag.h) adds to a refutation: a suspicion has to
 * reach the suspect, and its denial has to reach this node. Each way takes several rounds of
 * rumors. The extension also grows with the mesh, because there a busy node has more packets
 * queued, and a false death causes more work. */
static uint64_t
with_refutation(const struct gossip *g, uint64_t usual_ms)
{
    size_t turns = 20 + members_live(&g->members) / 2;

    return lag_extend(&g->lag, usual_ms, turns < 200 ? (unsigned)turns : 200);
}

/* Returns how long the member may stay in its present state, or UINT64_MAX if there is no limit. A
 * member that was read from disk and has not been heard of since gets the same limit as a dead one.
 * Otherwise this node would keep it, and send it to peers that have already removed it. */
static uint64_t
kept_ms(const struct gossip *g, const struct member_hot *h)
{
    const struct members *t = &g->members;
    size_t gone = t->count - members_live(t) - (h->limited ? 0 : t->limited - t->shares.live);

    if (!member_is_presumed_alive(h) && !h->cold->proven && gone > GONE_MAX && members_live(t) > 0)
        return UNPLACED_MS;
    if (member_is_dismissed(h))
        return DEAD_KEPT_MS;
    if (!h->has_record)
        return with_refutation(g, UNPLACED_MS);
    if (member_is_presumed_alive(h))
        return UINT64_MAX;
    return h->state == GOSSIP_LEFT ? LEFT_KEPT_MS : DEAD_KEPT_MS;
}

static void
reap(struct gossip *g, uint64_t now_ms)
{
    struct members *t = &g->members;
    bool more = false;

    t->reaped_ms = now_ms;
    forgotten_tick(&t->forgotten, now_ms);
    GS_VEC_EACH(struct member_hot, h, t) {
        struct member *m = h->cold;
        uint64_t kept = kept_ms(g, h);

        more = more || kept != UINT64_MAX;
        if (now_ms - h->since_ms < kept || gs_list_linked(&m->changed))
            continue;
        if (member_is_presumed_alive(h))
            member_suspect(g, now_ms, m); /* a live member will refute the suspicion */
        else
            members_remove_soon(t, m);
    }
    t->reap_ms = more ? now_ms + REAP_EVERY_MS : UINT64_MAX;
}

/* Declares dead (or left) all members that were read from disk and have not been heard of since.
 * This happens MISSING_MS after this node became ready. Such a member is not probed regularly, so
 * it would never be suspected and declared dead in the usual way. */
static void
give_up_missing(struct gossip *g, uint64_t now_ms)
{
    struct members *t = &g->members;

    if (t->missing_ms == 0)
        t->missing_ms = now_ms + MISSING_MS;
    if (now_ms < with_refutation(g, t->missing_ms))
        return;
    t->missing_ms = 0;
    for (size_t i = 0; i < t->count; i++) {
        if (t->items[i].state == GOSSIP_UNKNOWN && t->items[i].has_record &&
            !t->items[i].cold->removing)
            member_missing(g, now_ms, t->items[i].cold);
    }
}

/* Declares a member dead whose suspicion has timed out, unless the mesh lags so much that a
 * refutation could not have arrived yet. In that case it looks again soon, because the lag may
 * end. A node that is still waiting for a busy seed knows too few peers to have heard of their
 * lag, so it goes by that wait. */
static void
end_suspicion(struct gossip *g, uint64_t now_ms, struct member *m)
{
    if (now_ms - m->suspicion->since_ms < with_refutation(g, 20 * seeds_wait_ms(g, &m->address)))
        m->suspicion->deadline_ms = now_ms + g->tuning.probe_ms;
    else
        member_dead(g, now_ms, m);
}

void
members_tick(struct gossip *g, uint64_t now_ms)
{
    GS_LIST_EACH_ENTRY_SAFE(struct member, m, &g->members.suspects, suspect) {
        GS_ASSERT(m->suspicion);
        if (now_ms >= m->suspicion->deadline_ms)
            end_suspicion(g, now_ms, m);
    }
    GS_LIST_EACH_ENTRY_SAFE(struct member, m, &g->members.restarts, restart) {
        if (now_ms >= m->grace_ms)
            member_end_grace(g, now_ms, m);
    }
    if (g->members.by_state[GOSSIP_UNKNOWN] > 0 && g->readiness.ready)
        give_up_missing(g, now_ms);
    if (now_ms >= g->members.reap_ms)
        reap(g, now_ms);
}

uint64_t
members_deadline_ms(const struct gossip *g)
{
    uint64_t due = g->members.reap_ms;

    GS_LIST_EACH_ENTRY(const struct member, m, &g->members.suspects, suspect) {
        due = GS_MIN(due, m->suspicion->deadline_ms);
    }
    GS_LIST_EACH_ENTRY(const struct member, m, &g->members.restarts, restart) {
        due = GS_MIN(due, m->grace_ms);
    }
    return due;
}

void
members_stalled(struct gossip *g, uint64_t late_ms)
{
    GS_LIST_EACH(at, &g->members.suspects) {
        struct suspicion *s = GS_LIST_ENTRY(at, struct member, suspect)->suspicion;

        s->since_ms += late_ms;
        s->deadline_ms += late_ms;
    }
    GS_LIST_EACH(at, &g->members.restarts)
        GS_LIST_ENTRY(at, struct member, restart)->grace_ms += late_ms;
}

/* ---- events ---- */

/* Finds the member that probably sent a packet under an unknown key, by its short id or else by its
 * address. Anyone can send such packets, so the whole table is searched at most once in
 * KEY_SEARCH_MS. */
static struct member *
unknown_key_sender(struct members *t, uint64_t now_ms, const struct gs_addr *from, uint64_t sender)
{
    struct member *m = members_find_short_id(t, sender);

    /* Compare only the IP address, because a TCP connection can come from any port. */
    if (m && m->record && same_host(&m->address, from))
        return m;
    if (now_ms < t->key_search_ms)
        return NULL;
    t->key_search_ms = now_ms + KEY_SEARCH_MS;
    for (size_t i = 0; i < t->count; i++) {
        if (t->items[i].has_record && gs_addr_eq(&t->items[i].cold->address, from))
            return t->items[i].cold;
    }
    return NULL;
}

void
members_unknown_key(struct gossip *g, uint64_t now_ms, const struct gs_addr *from, uint64_t sender)
{
    struct member *m = unknown_key_sender(&g->members, now_ms, from, sender);

    g->n.unknown_key_ms = now_ms;
    if (!m || now_ms < m->key_notice_ms)
        return;
    if (m->share && g->records.notices.count >= GOSSIP_NOTICES_MAX / 2) {
        /* Drop this notice about a limited node, because half of the queue of notices is reserved
         * for those about full nodes. */
        g->records.notices.dropped++;
        return;
    }
    m->key_notice_ms = now_ms + KEY_NOTICE_MS;
    notices_put(&g->records.notices, GOSSIP_EVENT_UNKNOWN_KEY, GS_SLICE(""), &m->record->r.version,
                &m->id, 0);
}

/* Builds the FORGOTTEN event. It has no name, because the name is in the member's record, which is
 * removed together with the member. */
static struct gossip_event
forgotten_event(const struct gossip *g, const struct member *m)
{
    const struct member_hot *h = member_hot(&g->members, m);

    GS_ASSERT(!member_is_presumed_alive(h));
    return (struct gossip_event){
        .type = GOSSIP_EVENT_FORGOTTEN,
        .node = { .id = m->id, .state = h->state, .boot = h->boot, .incarnation = h->incarnation },
        .former = m->reported_state,
    };
}

bool
members_next_event(struct gossip *g, struct gossip_event *out)
{
    struct gs_list *link = gs_list_pop_front(&g->members.changed);
    struct member *m;

    if (!link)
        return false;
    m = GS_LIST_ENTRY(link, struct member, changed);
    if (m->removing) {
        *out = forgotten_event(g, m);
        members_remove(g, m);
        return true;
    }
    GS_ASSERT(m->record);
    *out = (struct gossip_event){ .type = GOSSIP_EVENT_NODE,
                                  .node = member_node(g, m),
                                  .former = m->reported_state };
    if (m->suspicion)
        out->sender = m->suspicion->accusers[0];
    m->reported_state = (uint8_t)out->node.state;
    return true;
}
