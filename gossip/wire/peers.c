/* peers.c - keeps the table of peers, and the replay window of each. The table is bounded, so some
 * peers have to be evicted. For that, the peers are in three lists, each ordered by last use:
 * members, other peers whose session is verified, and other peers whose session is not. Members are
 * never evicted. */
#include "gossip/wire/peers.h"

#include <gossamer/base/alloc.h>

#define HANDSHAKES_KEPT ((SESSIONS_MAX - MEMBERS_MAX) / 2)

/* ---- replay window of a verified session ---- */

bool
window_has(const struct window *w, uint64_t sequence)
{
    uint64_t bit = sequence % REPLAY_WINDOW_BITS;

    if (sequence > w->top)
        return false;
    if (w->top - sequence >= REPLAY_WINDOW_BITS)
        return true; /* the packet is older than the window, so it counts as seen */
    return w->seen[bit / 64] >> bit % 64 & 1;
}

void
window_add(struct window *w, uint64_t sequence)
{
    uint64_t bit = sequence % REPLAY_WINDOW_BITS;

    GS_ASSERT(!window_has(w, sequence));
    if (sequence > w->top && sequence - w->top >= REPLAY_WINDOW_BITS)
        memset(w->seen, 0, sizeof(w->seen));
    for (uint64_t s = w->top + 1; s < sequence && s - w->top < REPLAY_WINDOW_BITS; s++)
        w->seen[s % REPLAY_WINDOW_BITS / 64] &= ~(UINT64_C(1) << s % 64);
    w->seen[bit / 64] |= UINT64_C(1) << bit % 64;
    w->top = GS_MAX(w->top, sequence);
}

/* A new session starts with this packet. All earlier sequence numbers count as seen. */
void
window_start(struct window *w, uint64_t sequence)
{
    memset(w->seen, 0xff, sizeof(w->seen));
    w->top = sequence;
}

/* ---- peers ---- */

static struct gs_slice
map_key(const uint64_t *short_id)
{
    return gs_slice(short_id, sizeof(*short_id));
}

struct peer *
sessions_find(const struct sessions *ss, uint64_t short_id)
{
    return gs_map_find(&ss->peers, map_key(&short_id));
}

bool
peer_is_verified(const struct peer *p)
{
    return p->key.session != 0;
}

void
sessions_touch(struct sessions *ss, struct peer *p)
{
    p->heard_ms = ss->now_ms;
    gs_list_remove(&p->link);
    ss->counts[p->list]--;
    if (p->is_member)
        p->list = PEERS_MEMBERS;
    else if (peer_is_verified(p))
        p->list = PEERS_VERIFIED;
    else
        p->list = PEERS_UNVERIFIED;
    ss->counts[p->list]++;
    gs_list_push_back(&ss->lists[p->list], &p->link);
}

void
sessions_remove(struct sessions *ss, struct peer *p)
{
    GS_ASSERT(gs_map_remove(&ss->peers, map_key(&p->short_id)) == p);
    gs_list_remove(&p->link);
    ss->counts[p->list]--;
    explicit_bzero(p, sizeof(*p));
    gs_free(p);
}

/* If the table is full, this evicts the least recently used peer that is not a member. An evicted
 * peer must be verified again.
 *
 * If more than HANDSHAKES_KEPT peers are unverified, one of them is evicted, so that a flood of
 * replayed packets displaces no verified peer. Otherwise a verified peer is evicted. Anyone with
 * the gossip key can get invented ids verified, and those ids must not take the room that new peers
 * need for their handshakes. */
static void
make_room(struct sessions *ss)
{
    enum peer_list from =
        ss->counts[PEERS_UNVERIFIED] > HANDSHAKES_KEPT ? PEERS_UNVERIFIED : PEERS_VERIFIED;

    if (ss->peers.count < SESSIONS_MAX)
        return;
    /* The list is not empty, because members, which are never evicted, can fill only a part of the
     * table. */
    GS_ASSERT(ss->counts[from] > 0);
    sessions_remove(ss, GS_LIST_ENTRY(ss->lists[from].next, struct peer, link));
}

struct peer *
sessions_get(struct sessions *ss, uint64_t short_id)
{
    struct peer *p = sessions_find(ss, short_id);

    GS_ASSERT(short_id != 0);
    GS_ASSERT(short_id != ss->short_id);
    if (!p) {
        make_room(ss);
        p = gs_zalloc(sizeof(*p));
        p->short_id = short_id;
        gs_list_init(&p->link);
        ss->counts[p->list]++;
        GS_ASSERT(!gs_map_put(&ss->peers, map_key(&p->short_id), p));
    }
    sessions_touch(ss, p);
    return p;
}

/* ---- invariants ---- */

size_t
sessions_count(const struct sessions *ss)
{
    return ss->peers.count;
}

static size_t
check_list(const struct sessions *ss, enum peer_list list)
{
    size_t count = 0;
    uint64_t heard_ms = 0;

    GS_LIST_EACH_ENTRY(const struct peer, p, &ss->lists[list], link) {
        bool verified = peer_is_verified(p);

        GS_ASSERT(sessions_find(ss, p->short_id) == p);
        GS_ASSERT(p->list == list);
        GS_ASSERT(p->is_member ? list == PEERS_MEMBERS : verified == (list == PEERS_VERIFIED));
        GS_ASSERT(p->short_id != ss->short_id);
        GS_ASSERT((p->window.top > 0) == verified);
        GS_ASSERT(p->window.top <= PACKET_SEQUENCE_MAX);
        GS_ASSERT(!verified || window_has(&p->window, p->window.top));
        GS_ASSERT(!verified || p->pending != p->key.session);
        GS_ASSERT(p->verified_at <= ss->events);
        GS_ASSERT(p->heard_ms >= heard_ms);
        GS_ASSERT(p->heard_ms <= ss->now_ms);
        heard_ms = p->heard_ms;
        count++;
    }
    GS_ASSERT(count == ss->counts[list]);
    return count;
}

void
sessions_check(const struct sessions *ss)
{
    size_t count = 0;

    for (enum peer_list list = 0; list < PEER_LISTS; list++)
        count += check_list(ss, list);
    GS_ASSERT(count == ss->peers.count);
    GS_ASSERT(count <= SESSIONS_MAX);
    GS_ASSERT(ss->sequence <= PACKET_SEQUENCE_MAX);
}
