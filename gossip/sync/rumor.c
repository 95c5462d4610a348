/* rumor.c - spreads news by gossip. Start reading at rumor_tick().
 *
 *     NEWS ──▶ begin() ──▶ [queue] ──▶ rumor_fill ──▶ packets to a few peers
 *                                               └─ removed after enough sends
 *
 * News is first sent after RUMOR_COALESCE_MS, without waiting for the next regular tick. It is
 * repeated every RUMOR_REPEAT_MS until it was sent 4 * ceil(log10(n + 1)) + 4 times, where n is the
 * number of live members. Once other nodes have sent this node the same record RUMOR_DUPLICATES
 * times, it no longer sends the whole record. It only announces the record by its hashes, and nodes
 * that lack it request it. Losing a rumor is safe, because the digest exchanges in sync.c deliver
 * whatever a node has missed. */
#include "gossip/sync/rumor.h"

#include "gossip/core.h"

#define KNOWN_DRAWS 48 /* see prefer_known() */

void
rumors_init(struct rumors *r)
{
    gs_list_init(&r->claims);
    gs_list_init(&r->records);
    gs_list_init(&r->backlog);
    gs_list_init(&r->late_claims);
    rumor_init(&r->own);
    r->flush_ms = UINT64_MAX;
}

void
rumors_fini(struct rumors *r)
{
    while (gs_list_pop_front(&r->claims) || gs_list_pop_front(&r->late_claims))
        ;
    while (gs_list_pop_front(&r->records) || gs_list_pop_front(&r->backlog))
        ;
}

static uint8_t
sends_for(size_t peers)
{
    unsigned sends = 4 * 2;

    for (size_t n = peers + 1; n > 10; n = (n + 9) / 10)
        sends += 4;
    return (uint8_t)sends;
}

static void
begin(struct gossip *g, uint64_t now_ms, struct rumor *r, struct gs_list *line)
{
    size_t peers = members_live(&g->members);
    uint64_t soon_ms = now_ms + lag_pause(&g->lag, RUMOR_COALESCE_MS, 2);

    if (!g->sessions || peers == 0) {
        gs_list_remove(&r->link); /* no peers; a digest exchange will send it later */
        return;
    }
    r->sends = sends_for(peers);
    GS_ASSERT(r->sends >= RUMOR_FANOUT);
    r->duplicates = 0;
    gs_list_remove(&r->link);
    gs_list_push_back(line, &r->link);
    g->rumors.flush_ms = GS_MIN(g->rumors.flush_ms, soon_ms);
}

void
rumor_claim(struct gossip *g, uint64_t now_ms, struct member *m)
{
    begin(g, now_ms, &m->rumor,
          share_allows(m->share, now_ms, SHARE_RUMORS) ? &g->rumors.claims
                                                       : &g->rumors.late_claims);
}

/* A node that is short of CPU sends this at once. Even the shortest timer would make it wait for
 * its next turn, which may come after the others have declared it dead. */
void
rumor_own(struct gossip *g, uint64_t now_ms)
{
    struct rumors *r = &g->rumors;
    uint64_t soon_ms = g->lag.own_ms > 0 ? 0 : now_ms + RUMOR_COALESCE_MS;

    begin(g, now_ms, &r->own, &r->claims);
    if (gs_list_linked(&r->own.link) && r->flush_ms > soon_ms && r->flush_ms > now_ms)
        r->flush_ms = soon_ms;
}

void
rumor_heard(struct rumor *r)
{
    if (gs_list_linked(&r->link) && r->duplicates < RUMOR_DUPLICATES)
        r->duplicates++;
}

/* ---- filling packets ---- */

/* Move the rumor to the end of its queue, or remove it after its last send. */
static void
count_send(struct rumor *r, struct gs_list *line)
{
    GS_ASSERT(r->sends > 0);
    gs_list_remove(&r->link);
    if (--r->sends > 0)
        gs_list_push_back(line, &r->link);
}

static struct wire_claim
claim_of(struct gossip *g, struct rumor *r)
{
    return r == &g->rumors.own ? member_own_claim(g)
                               : member_claim(g, GS_CONTAINER(r, struct member, rumor));
}

/* Claims use at most two thirds of a packet while records are waiting. */
static void
fill_claims(struct gossip *g, struct gs_list *line, struct packet_builder *room)
{
    size_t keep = gs_list_empty(&g->rumors.records) ? 0 : room->left / 3;
    struct gs_list *stop = line->prev;
    bool last = gs_list_empty(line);

    while (!last && room->left > keep) {
        struct gs_list *link = line->next;
        struct rumor *r = GS_CONTAINER(link, struct rumor, link);
        struct wire_claim c = claim_of(g, r);

        last = link == stop;
        if (!packet_claim(room, &c))
            return;
        count_send(r, line);
    }
}

/* Adds the current version of r to the packet, and its conflicts if they fit. Returns false if the
 * current version does not fit. */
static bool
put_record(struct packet_builder *room, const struct record *r)
{
    if (!packet_record(room, r->current->r.bytes))
        return false;
    for (unsigned i = 0; i < r->former_count; i++) {
        if (r->former[i].conflict)
            /* A conflict that does not fit is left out. */
            (void)packet_record(room, r->former[i].v->r.bytes);
    }
    return true;
}

static bool
is_large(const struct record *r)
{
    return !packet_fits(r->current->r.bytes.len) ||
           GS_ANY(i, r->former_count,
                  r->former[i].conflict && !packet_fits(r->former[i].v->r.bytes.len));
}

static bool
put_note(struct packet_builder *room, const struct record *r)
{
    if (is_large(r))
        room->p.flags |= WIRE_LARGE;
    return packet_announce(room, r->key_hash, record_digest(r));
}

static bool
is_burst(const struct gossip *g)
{
    size_t count = 0;

    GS_LIST_EACH(at, &g->rumors.records) {
        if (++count > RUMOR_BURST)
            return true;
    }
    return false;
}

/* Adds the records of one queue to the packet. In a burst of many records, they are only announced,
 * not sent whole. Each receiver then pulls each record once. */
static void
fill_records(struct gs_list *line, bool burst, struct packet_builder *room)
{
    struct gs_list *stop = line->prev;
    bool last = gs_list_empty(line);

    while (!last) {
        struct gs_list *link = line->next;
        struct rumor *rumor = GS_CONTAINER(link, struct rumor, link);
        const struct record *r = GS_CONTAINER(rumor, struct record, rumor);
        bool whole =
            !burst && rumor->duplicates < RUMOR_DUPLICATES && packet_fits(r->current->r.bytes.len);
        bool in;

        last = link == stop;
        in = whole && put_record(room, r);
        if (!in && !put_note(room, r))
            return;
        count_send(rumor, line);
    }
}

void
rumor_fill(struct gossip *g, struct packet_builder *room)
{
    fill_claims(g, &g->rumors.claims, room);
    fill_records(&g->rumors.records, is_burst(g), room);
    fill_records(&g->rumors.backlog, true, room);
    fill_claims(g, &g->rumors.late_claims, room);
}

/* ---- sending ---- */

static bool
is_empty(const struct rumors *r)
{
    return gs_list_empty(&r->claims) && gs_list_empty(&r->records) && gs_list_empty(&r->backlog) &&
           gs_list_empty(&r->late_claims);
}

/* Moves the oldest rumors about records to the queue of low priority, until RUMOR_RECENT_MAX are
 * left. So a new record does not wait behind a flood of earlier ones. */
static void
move_to_backlog(struct rumors *r)
{
    size_t count = 0;

    GS_LIST_EACH(at, &r->records)
        count++;
    for (; count > RUMOR_RECENT_MAX; count--)
        gs_list_push_back(&r->backlog, gs_list_pop_front(&r->records));
}

static void
queue_unsent(struct gossip *g, uint64_t now_ms)
{
    struct record *r;

    if (gs_list_empty(&g->records.unsent))
        return;
    while ((r = records_next_unsent(&g->records))) {
        const struct gossip_record *news = &r->current->r;
        const struct member *owner =
            news->class == GOSSIP_OWNER ? members_find(&g->members, &news->version.writer) : NULL;
        bool is_late = owner && !share_allows(owner->share, now_ms, SHARE_RUMORS);

        begin(g, now_ms, &r->rumor, is_late ? &g->rumors.backlog : &g->rumors.records);
    }
    move_to_backlog(&g->rumors);
}

/* If this node lists the receiver as suspect or dead, add that claim, so that the receiver can
 * refute it. */
static void
add_claim_about(const struct gossip *g, const struct member *to, struct packet_builder *room)
{
    struct wire_claim c = member_claim(g, to);

    if (c.state == GOSSIP_SUSPECT || c.state == GOSSIP_DEAD)
        (void)packet_claim(room, &c);
}

static void
send_round_to(struct gossip *g, uint64_t now_ms, const struct member *to)
{
    struct packet_builder room;

    packet_init(&room);
    add_claim_about(g, to, &room);
    rumor_fill(g, &room);
    transmit_packet(g, now_ms, short_id(&to->id), &to->address, &room);
}

/* Makes sure that a full member is among the nodes in `to`, which get the next rumors. Limited
 * nodes fetch policy from full ones. So in a mesh with many limited nodes, the few full nodes must
 * get new policy first. */
static void
put_full_first(struct gossip *g, struct member **to, size_t count)
{
    struct member *full = members_pick_full(g);

    if (GS_ANY(i, count, to[i] == full))
        return;
    if (full)
        to[0] = full;
}

/* The first packet to a member costs both nodes a key agreement and the check of a signature, which
 * is far more work than the packet itself. A new node would do that with the whole mesh within
 * seconds. So while the mesh is short of CPU, this replaces members in `to` with ones that this
 * node has talked to before, as far as a few more draws find any. Probes still meet all members in
 * time. */
static void
prefer_known(struct gossip *g, struct member **to, size_t count)
{
    struct member *other;
    size_t draws = 0;

    for (size_t i = 0; i < count; i++) {
        while (!session_is_verified(g->sessions, short_id(&to[i]->id)) && draws++ < KNOWN_DRAWS &&
               members_pick(g, NULL, &other, 1) == 1) {
            bool is_chosen = GS_ANY(k, count, to[k] == other);

            if (!is_chosen)
                to[i] = other;
        }
    }
}

/* News about this node itself is not slowed down by lag. It says that the node leaves, restarts or
 * is alive after all, and is useless if it comes late. */
static uint64_t
round_pause_ms(const struct gossip *g)
{
    return lag_pause(&g->lag, RUMOR_REPEAT_MS, gs_list_linked(&g->rumors.own.link) ? 0 : 2);
}

void
rumor_tick(struct gossip *g, uint64_t now_ms)
{
    struct rumors *r = &g->rumors;
    struct member *to[RUMOR_FANOUT];
    size_t count;

    queue_unsent(g, now_ms);
    if (now_ms < r->flush_ms)
        return;
    r->sent_ms = now_ms;
    count = members_pick(g, NULL, to, RUMOR_FANOUT);
    if (lag_of_mesh(&g->lag) > 0 && g->members.limited == 0)
        prefer_known(g, to, count);
    if (count > 0 && g->members.limited > 0 && !gossip_is_limited(g))
        put_full_first(g, to, count);
    for (size_t i = 0; i < count && !is_empty(r); i++)
        send_round_to(g, now_ms, to[i]);
    if (count == 0)
        rumors_fini(r); /* No live peer is left to send the rumors to, so drop them. */
    r->flush_ms = is_empty(r) ? UINT64_MAX : now_ms + round_pause_ms(g);
}

void
rumors_check(const struct rumors *r)
{
    GS_ASSERT(r->flush_ms != UINT64_MAX || is_empty(r));
    for (int line = 0; line < 2; line++) {
        GS_LIST_EACH_ENTRY(const struct rumor, one, line ? &r->records : &r->claims, link) {
            GS_ASSERT(one->sends > 0);
            GS_ASSERT(one->duplicates <= RUMOR_DUPLICATES);
        }
    }
}
