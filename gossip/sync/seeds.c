/* seeds.c - contacts seeds and former peers. Start reading at seeds_tick().
 *
 * A node may open only a few streams at a time, and a stream to a host that is down takes seconds
 * to fail. So the node also sends every seed a datagram, called a knock, and starts an exchange as
 * soon as a seed responds.
 *
 * A node that has joined still knocks at seeds where no member is alive. That is how a rebuilt
 * first node finds its mesh, and how two parts of a mesh that do not know each other merge. */
#include "gossip/sync/seeds.h"

#include "gossip/core.h"

#define RETRY_MAX_MS 1000
#define WAIT_MAX_MS 10000 /* see seeds_waited() */
#define CONTACTS_MAX 4
#define FOLLOW_EVERY_MS 200
/* Each second, about this many members of the whole mesh send a datagram (a knock) to a seed
 * address at which no member is alive. */
#define KNOCKERS 8

static bool
is_self(const struct gossip *g, const struct seed *s)
{
    return gs_addr_eq(&s->address, &g->address) || s->node == short_id(&g->self);
}

static bool
is_live(const struct gossip *g, uint64_t node)
{
    const struct member *m = members_find_short_id(&g->members, node);

    return m && member_is_live(&g->members, m);
}

static bool
is_vacant(const struct gossip *g, const struct seed *s)
{
    return !is_self(g, s) && !is_live(g, s->node) && !members_at_address(&g->members, &s->address);
}

static struct seed *
find(struct seeds *s, const struct gs_addr *address)
{
    for (size_t i = 0; i < s->count; i++) {
        if (gs_addr_eq(&s->items[i].address, address))
            return &s->items[i];
    }
    return NULL;
}

void
seeds_retry(struct gossip *g, uint64_t now_ms)
{
    g->seeds.retry_ms = now_ms;
    g->seeds.backoff_ms = SEEDS_RETRY_MS;
}

/* A seed that is down costs nothing to try again, so that is done every second or two. But if
 * hundreds of new nodes did that to a seed that is merely busy, it would spend its time on
 * handshakes that are abandoned. They cannot know its lag yet (lag.h), so they leave it alone for
 * twice as long as they have had to wait for it, and then wait longer. Other seeds are contacted as
 * usual, so one that hangs does not delay joining. */
void
seeds_waited(struct gossip *g, uint64_t now_ms, const struct gs_addr *address, uint64_t waited_ms)
{
    struct seed *seed = find(&g->seeds, address);

    if (!seed)
        return;
    seed->wait_ms = waited_ms < WAIT_MAX_MS ? waited_ms : WAIT_MAX_MS;
    seed->quiet_ms = now_ms + 2 * seed->wait_ms;
}

uint64_t
seeds_wait_ms(const struct gossip *g, const struct gs_addr *address)
{
    for (size_t i = 0; i < g->seeds.count && !g->readiness.ready; i++) {
        if (gs_addr_eq(&g->seeds.items[i].address, address))
            return g->seeds.items[i].wait_ms;
    }
    return 0;
}

/* Is there a seed at this address that should be left alone for now? */
static bool
is_busy(struct gossip *g, uint64_t now_ms, const struct gs_addr *address)
{
    const struct seed *seed = g->readiness.ready ? NULL : find(&g->seeds, address);

    return seed && (now_ms < seed->quiet_ms || syncs_are_connected(g, address));
}

void
gossip_set_seeds(struct gossip *g, uint64_t now_ms, const struct gs_addr *seeds, size_t count)
{
    struct seeds *s = &g->seeds, former = *s;

    s->count = 0;
    for (size_t i = 0; i < count && s->count < GOSSIP_SEEDS_MAX; i++) {
        const struct seed *known = find(&former, &seeds[i]);

        if (!find(s, &seeds[i]))
            s->items[s->count++] = known ? *known : (struct seed){ .address = seeds[i] };
        find(s, &seeds[i])->is_remote = false;
        if (!known)
            seeds_retry(g, now_ms);
    }
}

void
gossip_set_seed_remote(struct gossip *g, const struct gs_addr *address)
{
    struct seed *seed = find(&g->seeds, address);

    if (seed)
        seed->is_remote = true;
}

size_t
gossip_other_seeds(const struct gossip *g)
{
    size_t count = 0;

    for (size_t i = 0; i < g->seeds.count; i++)
        count += !is_self(g, &g->seeds.items[i]);
    return count;
}

void
gossip_set_seed_nodes(struct gossip *g, size_t count)
{
    g->seeds.nodes = count;
}

/* The short id of the live full node at a seed; 0: there is none. */
static uint64_t
node_at(const struct gossip *g, const struct seed *s)
{
    const struct member *m = members_at_address(&g->members, &s->address);

    if (is_self(g, s))
        return short_id(&g->self);
    if (!m && is_live(g, s->node))
        m = members_find_short_id(&g->members, s->node);
    return m && !terms_are_limited(&m->terms) ? short_id(&m->id) : 0;
}

struct gossip_quorum
gossip_quorum(const struct gossip *g)
{
    struct gossip_quorum q = { 0 };
    uint64_t seen[GOSSIP_SEEDS_MAX];

    for (size_t i = 0; i < g->seeds.count; i++) {
        uint64_t node = node_at(g, &g->seeds.items[i]);
        size_t at = 0;

        while (at < q.responded && seen[at] != node)
            at++;
        q.nodes += at == q.responded;
        if (node != 0 && at == q.responded)
            seen[q.responded++] = node;
    }
    if (g->seeds.nodes != 0 && g->seeds.nodes < q.nodes)
        q.nodes = g->seeds.nodes;
    return q;
}

bool
seeds_all_responded(const struct gossip *g)
{
    return !GS_ANY(i, g->seeds.count, is_vacant(g, &g->seeds.items[i]));
}

/* Has this node found the mesh, so that it can stop contacting seeds? Suppose that this node has
 * found peers, but its wait for one that is ready (has the mesh's policy) has timed out. It then
 * keeps contacting seeds, so that it notices at once when one of them becomes ready. */
static bool
has_joined(const struct gossip *g)
{
    const struct readiness *r = &g->readiness;
    bool has_response = r->peer_seen || (r->ready && r->limited_seen);

    return has_response && members_live(&g->members) > 0 && (r->ready || r->timeouts == 0);
}

void
seeds_heard(struct gossip *g, uint64_t now_ms, const struct source *from)
{
    struct seed *seed = find(&g->seeds, &from->address);

    if (seed && seed->is_remote && from->sender == short_id(&g->self))
        return;
    if (from->role == ROLE_LIMITED && from->kind != SOURCE_DATAGRAM)
        g->readiness.limited_seen = true;
    if (seed)
        seed->node = from->sender;
    if (seed && from->kind == SOURCE_DATAGRAM)
        seed->datagram_ms = now_ms;
    if (from->kind != SOURCE_DATAGRAM || (!seed && has_joined(g)) || now_ms < g->seeds.follow_ms)
        return;
    if (from->sender == short_id(&g->self) || is_live(g, from->sender))
        return;
    g->seeds.follow_ms = now_ms + lag_pause(&g->lag, FOLLOW_EVERY_MS, 4);
    sync_now(g, now_ms, &from->address);
}

/* Sends a knock, which is a datagram to which any node at that address responds. The knock carries
 * this node's record, which lets the seed detect a clone. That matters because this machine may
 * have been cloned from the seed. */
static void
knock(struct gossip *g, uint64_t now_ms, const struct gs_addr *to)
{
    /* To prevent amplification attacks, the seed's response may not be much longer than this
     * datagram. So if this node's record does not fit, the datagram is padded instead. */
    static const char pad[32];
    struct packet_builder room;

    packet_init(&room);
    room.p.flags = WIRE_KNOCK;
    if (!packet_record(&room, self_record(g)))
        room.p.pad = gs_slice(pad, sizeof(pad));
    transmit_packet(g, now_ms, 0, to, &room);
}

static void
knock_at_vacant(struct gossip *g, uint64_t now_ms, size_t most)
{
    struct seeds *s = &g->seeds;

    for (size_t i = 0; i < s->count && most > 0; i++) {
        const struct seed *seed = &s->items[s->knock_at++ % s->count];

        if (seed->address.family != 0 && is_vacant(g, seed) &&
            !is_busy(g, now_ms, &seed->address)) {
            knock(g, now_ms, &seed->address);
            most--;
        }
    }
}

static void
contact_seeds(struct gossip *g, uint64_t now_ms, size_t most)
{
    struct seeds *s = &g->seeds;

    for (size_t i = 0; i < s->count && most > 0; i++) {
        const struct seed *seed = &s->items[s->stream_at++ % s->count];

        if (seed->address.family != 0 && !is_self(g, seed) && !is_busy(g, now_ms, &seed->address) &&
            sync_start(g, now_ms, &seed->address, true) == GS_E_OK)
            most--;
    }
}

/* Starts exchanges with up to `most` known members. Full members come first, because only they can
 * make this node ready. */
static void
contact_members(struct gossip *g, uint64_t now_ms, size_t most)
{
    struct members *t = &g->members;
    size_t start = t->count ? gs_rng_below(&g->rng, (uint32_t)t->count) : 0;
    size_t contacted = 0;

    for (size_t i = 0; i / 2 < t->count && contacted < most; i++) {
        const struct member_hot *h = &t->items[(start + i) % t->count];
        bool is_member = h->has_record && h->state != GOSSIP_LEFT;
        bool has_turn = h->limited == (i >= t->count); /* limited ones in the second pass */

        if (is_member && has_turn && !is_busy(g, now_ms, &h->cold->address) &&
            sync_start(g, now_ms, &h->cold->address, true) == GS_E_OK)
            contacted++;
    }
}

void
seeds_tick(struct gossip *g, uint64_t now_ms)
{
    struct seeds *s = &g->seeds;
    uint64_t pause_ms;

    if (now_ms < s->retry_ms)
        return;
    if (has_joined(g)) {
        if (gs_rng_below(&g->rng, (uint32_t)members_live_shares(&g->members)) < KNOCKERS)
            knock_at_vacant(g, now_ms, CONTACTS_MAX);
        s->retry_ms = now_ms + RETRY_MAX_MS;
        s->backoff_ms = SEEDS_RETRY_MS;
        return;
    }
    contact_seeds(g, now_ms, CONTACTS_MAX / 2);
    contact_members(g, now_ms, CONTACTS_MAX);
    /* If an earlier attempt over TCP has found no peer, also send a datagram to each seed at which
     * no member is alive. */
    if (s->backoff_ms > SEEDS_RETRY_MS)
        knock_at_vacant(g, now_ms, GOSSIP_SEEDS_MAX);
    pause_ms = lag_pause(&g->lag, s->backoff_ms, 2);
    s->retry_ms = now_ms + pause_ms + gs_rng_below(&g->rng, (uint32_t)pause_ms);
    s->backoff_ms = s->backoff_ms * 2 > RETRY_MAX_MS ? RETRY_MAX_MS : s->backoff_ms * 2;
}

/* ---- diagnosis ---- */

bool
gossip_next_vacant_seed(const struct gossip *g, size_t *at, struct gs_addr *out)
{
    while (*at < g->seeds.count) {
        const struct seed *seed = &g->seeds.items[(*at)++];

        if (seed->address.family != 0 && is_vacant(g, seed)) {
            *out = seed->address;
            return true;
        }
    }
    return false;
}

void
gossip_ping(struct gossip *g, uint64_t now_ms, const struct gs_id *id,
            const struct gs_addr *address)
{
    const struct member *m = id ? members_find(&g->members, id) : NULL;

    if (g->clone.state == CLONE_SILENT || g->members.leaving)
        return;
    if (m)
        probe_now(g, now_ms, m);
    else if (!id)
        knock(g, now_ms, address);
}

uint64_t
gossip_responded_ms(struct gossip *g, const struct gs_id *id, const struct gs_addr *address)
{
    const struct member *m = id ? members_find(&g->members, id) : NULL;
    const struct seed *seed = id ? NULL : find(&g->seeds, address);

    if (m)
        return m->acked_ms;
    return seed ? seed->datagram_ms : 0;
}
