/* streams.c - keeps the table of TCP streams, which has room for only a few. It decides which peer
 * may have a stream, which stream is closed to make room, and when a stream times out. Full nodes
 * are preferred to limited ones, and limited nodes to strangers, which have not shown a valid
 * grant. sync.c handles the content of the streams. Start reading at gossip_stream_accept(). */
#include "gossip/sync/sync.h"

#include <string.h>

#include <gossamer/base/alloc.h>

#include "gossip/core.h"

/* If digests differ for this long, the cause cannot be rumors that are still in transit. */
#define ROOT_PATIENCE_MS 1000
/* How many exchanges this node serves at once in a mesh with limited nodes. That is more than
 * SYNC_IN_MAX, because all limited nodes pull from the full ones. */
#define SYNC_IN_LIMITED_MAX (SYNC_ACCEPTED_MAX - SYNC_IN_MAX)
#define HANDSHAKE_MS 500 /* a stream with an authentic first frame has this long to be verified */

/* ---- the table ---- */

void
sync_compare_soon(struct gossip *g, uint64_t now_ms)
{
    uint64_t soon_ms = now_ms + 1 + gs_rng_below(&g->rng, COMPARE_AGAIN_MS);

    g->hints.policy_ms = 0;
    g->hints.compare_ms = GS_MIN(g->hints.compare_ms, soon_ms);
}

void
syncs_init(struct syncs *s)
{
    *s = (struct syncs){ .next_stream = 1, .pause_ms = ROOT_PAUSE_MS };
}

static void
end(struct sync *s)
{
    for (size_t i = 0; i < s->held_count; i++)
        gs_free(s->held[i].bytes);
    gs_free(s->queued.items);
    gs_free(s->pull);
    explicit_bzero(s, sizeof(*s));
}

void
syncs_fini(struct syncs *s)
{
    for (size_t i = 0; i < SYNCS_MAX; i++)
        end(&s->all[i]);
}

struct sync *
streams_find(struct gossip *g, uint32_t stream)
{
    for (size_t i = 0; i < SYNCS_MAX; i++) {
        if (g->syncs.all[i].used && g->syncs.all[i].stream == stream)
            return &g->syncs.all[i];
    }
    return NULL;
}

static size_t
count(const struct gossip *g, enum sync_purpose purpose)
{
    size_t n = 0;

    for (size_t i = 0; i < SYNCS_MAX; i++)
        n += g->syncs.all[i].used && g->syncs.all[i].purpose == purpose;
    return n;
}

bool
syncs_are_idle(const struct gossip *g)
{
    GS_EACH(const struct sync, s, g->syncs.all, SYNCS_MAX) {
        if (s->used && (s->state == SYNC_REQUESTED || s->state == SYNC_SENDING))
            return false;
    }
    return true;
}

bool
syncs_are_connected(const struct gossip *g, const struct gs_addr *to)
{
    GS_EACH(const struct sync, s, g->syncs.all, SYNCS_MAX) {
        if (s->used && s->state != SYNC_CONNECTING && gs_addr_eq(&s->address, to))
            return true;
    }
    return false;
}

static uint32_t
next_stream(struct syncs *s)
{
    if (s->next_stream == 0)
        s->next_stream = 1;
    return s->next_stream++;
}

static uint64_t
handshake_ms(const struct gossip *g)
{
    return lag_extend(&g->lag, HANDSHAKE_MS, 4);
}

/* Returns how long a stream may wait for the next frame. */
static uint64_t
frame_timeout_ms(const struct gossip *g, const struct sync *s)
{
    return lag_extend(&g->lag, SYNC_TIMEOUT_MS + (s->join ? seeds_wait_ms(g, &s->address) : 0), 8);
}

static struct sync *
take_slot(struct gossip *g, uint64_t now_ms, enum sync_purpose purpose)
{
    GS_EACH(struct sync, s, g->syncs.all, SYNCS_MAX) {
        if (s->used)
            continue;
        *s = (struct sync){ .used = true,
                            .stream = next_stream(&g->syncs),
                            .purpose = purpose,
                            .since_ms = now_ms,
                            .deadline_ms = now_ms + frame_timeout_ms(g, s) };
        session_stream_init(g->sessions, &s->session);
        return s;
    }
    return NULL;
}

void
streams_finish(struct gossip *g, struct sync *s)
{
    GS_ASSERT(s->used);
    GS_ASSERT(!s->is_current);
    outbox_close(&g->outbox, s->stream);
    end(s);
}

static void
note_wait(struct gossip *g, uint64_t now_ms, const struct sync *s)
{
    if (s->join && s->state != SYNC_CONNECTING)
        seeds_waited(g, now_ms, &s->address, now_ms - s->since_ms);
}

/* Counts a stream that ends before its work is done. */
static void
note_failure(struct gossip *g, uint64_t now_ms, const struct sync *s)
{
    g->n.syncs_failed += s->purpose != SYNC_SERVE && s->purpose != SYNC_PROBE;
    if (s->to_full)
        sync_compare_soon(g, now_ms);
    note_wait(g, now_ms, s);
}

void
streams_fail(struct gossip *g, uint64_t now_ms, struct sync *s)
{
    uint32_t stream = s->stream;
    bool probe = s->purpose == SYNC_PROBE;

    note_failure(g, now_ms, s);
    streams_finish(g, s);
    if (probe)
        probe_stream_done(g, now_ms, stream, false, false);
}

void
gossip_stream_closed(struct gossip *g, uint64_t now_ms, uint32_t stream, bool refused)
{
    struct sync *s = streams_find(g, stream);
    struct gs_addr address;
    bool probe, join;

    if (!s)
        return;
    probe = s->purpose == SYNC_PROBE;
    join = s->join;
    address = s->address;
    note_failure(g, now_ms, s);
    end(s);
    if (probe)
        probe_stream_done(g, now_ms, stream, false, refused);
    else if (refused && !join)
        probe_tcp_refused(g, now_ms, &address);
}

void
streams_progress(struct gossip *g, struct sync *s, uint64_t now_ms)
{
    if (s->state != SYNC_HELLO) /* until the peer responds, the earlier wait remains valid */
        note_wait(g, now_ms, s);
    if (now_ms + SYNC_TIMEOUT_MS <= s->since_ms + SYNC_LIFE_MS)
        s->deadline_ms = now_ms + frame_timeout_ms(g, s);
}

void
syncs_close(struct gossip *g)
{
    for (size_t i = 0; i < SYNCS_MAX; i++) {
        if (g->syncs.all[i].used)
            streams_finish(g, &g->syncs.all[i]);
    }
}

/* ---- accepting streams ---- */

static bool
is_accepted(const struct sync *s)
{
    return s->used && s->purpose == SYNC_SERVE;
}

/* Returns a member with this IP address, or NULL. A full member is preferred, because a limited
 * node can announce any address. */
static const struct member *
find_member_at_host(const struct members *t, const struct gs_addr *address)
{
    const struct member *found = NULL;

    for (size_t i = 0; i < t->count; i++) {
        if (!t->items[i].has_record || !same_host(&t->items[i].cold->address, address))
            continue;
        found = t->items[i].cold;
        if (!t->items[i].limited)
            break;
    }
    return found;
}

/* Counts the accepted streams that come from the same host as s, or from the same invite. */
static size_t
places_of(const struct gossip *g, const struct sync *s)
{
    size_t n = 0;

    GS_EACH(const struct sync, other, g->syncs.all, SYNCS_MAX) {
        n += is_accepted(other) && (same_host(&other->address, &s->address) ||
                                    (s->invite != 0 && other->invite == s->invite));
    }
    return n;
}

static size_t
places_of_limited(const struct gossip *g)
{
    size_t n = 0;

    for (size_t i = 0; i < SYNCS_MAX; i++)
        n += is_accepted(&g->syncs.all[i]) && g->syncs.all[i].role == ROLE_LIMITED;
    return n;
}

/* Ranks an accepted stream for eviction; the highest rank is closed first. Strangers rank highest,
 * then limited nodes, then full ones. Within a role, a peer with more streams ranks higher.
 *
 * There is one exception. While limited nodes have more than SYNC_IN_LIMITED_MAX streams, they rank
 * as high as strangers. A new full node is a stranger until its handshake is done, so it could
 * otherwise never displace them. */
static size_t
rank(const struct gossip *g, const struct sync *s)
{
    bool takes_all = s->role == ROLE_LIMITED && places_of_limited(g) > SYNC_IN_LIMITED_MAX;

    return (ROLE_FULL - (takes_all ? ROLE_STRANGER : s->role)) * SYNCS_MAX + places_of(g, s);
}

/* Returns true if the peer keeps this stream open without making progress. That is the case if the
 * peer has not sent its first frame, or if its handshake takes too long. It is also the case if the
 * handshake is done and the peer is still a stranger (it has no valid grant), because such a peer
 * has already got the only response that it will get. */
static bool
is_stalling(const struct gossip *g, const struct sync *s, uint64_t now_ms)
{
    bool is_verified_stranger = s->role == ROLE_STRANGER && s->session.verified;
    bool is_slow = s->state == SYNC_VERIFYING && now_ms - s->since_ms >= handshake_ms(g);

    return s->state == SYNC_HELLO || is_verified_stranger || is_slow;
}

/* Returns the accepted stream to close for a new one whose rank() is `newcomer`, or NULL if none
 * may be closed. A stream may be closed if its rank is at least `newcomer` + 2, or if it is
 * stalling and its rank is at least `newcomer`. Of those streams, this picks the oldest one of the
 * highest rank. */
static struct sync *
pick_victim(struct gossip *g, uint64_t now_ms, size_t newcomer)
{
    struct sync *victim = NULL;
    size_t worst = 0;

    GS_EACH(struct sync, s, g->syncs.all, SYNCS_MAX) {
        size_t r = is_accepted(s) ? rank(g, s) : 0;

        if (r == 0 || r < (is_stalling(g, s, now_ms) ? newcomer : newcomer + 2))
            continue;
        if (!victim || r > worst || (r == worst && (int32_t)(s->stream - victim->stream) < 0)) {
            victim = s;
            worst = r;
        }
    }
    return victim;
}

/* `m` is the member at the host that a stream comes from, or NULL if there is none. */
static enum role
role_of(const struct member *m)
{
    if (!m)
        return ROLE_STRANGER;
    return m->share ? ROLE_LIMITED : ROLE_FULL;
}

uint32_t
gossip_stream_accept(struct gossip *g, uint64_t now_ms, const struct gs_addr *from)
{
    const struct member *m = find_member_at_host(&g->members, from);
    struct sync newcomer = { .address = *from,
                             .invite = m ? invites_hash(g, &m->terms) : 0,
                             .role = role_of(m) };
    struct sync *s;

    if (!g->sessions || g->members.leaving || g->clone.state == CLONE_SILENT)
        return 0;
    if (count(g, SYNC_SERVE) >= SYNC_ACCEPTED_MAX) {
        s = pick_victim(g, now_ms, rank(g, &newcomer));
        if (!s)
            return 0;
        g->n.streams_evicted++;
        streams_finish(g, s);
    }
    s = take_slot(g, now_ms, SYNC_SERVE);
    /* A slot is free, because the table has room for the limits of all kinds of streams
     * together. */
    GS_ASSERT(s);
    s->address = *from;
    s->role = newcomer.role;
    s->invite = newcomer.invite;
    s->state = SYNC_HELLO;
    return s->stream;
}

/* Returns the size limit for the next frame of this stream. The peer's first frame carries only a
 * challenge, so it is limited to the size of a datagram. An attacker without the gossip key can
 * replay such a frame, and then make this node buffer one large frame for each stream. */
size_t
gossip_stream_frame_max(struct gossip *g, uint32_t stream)
{
    const struct sync *s = streams_find(g, stream);

    return s && s->state != SYNC_HELLO ? FRAME_BYTES_MAX : PACKET_BYTES_MAX;
}

bool
streams_may_serve(struct gossip *g, uint64_t now_ms, const struct sync *s)
{
    struct sync *victim = NULL;
    size_t serving = 0, most = gossip_has_limited(g) ? SYNC_IN_LIMITED_MAX : SYNC_IN_MAX;

    GS_EACH(struct sync, other, g->syncs.all, SYNCS_MAX) {
        if (!is_accepted(other) || other->state != SYNC_SENDING)
            continue;
        serving++;
        if (other->role > s->role || (victim && other->role > victim->role))
            continue;
        if (other->role < s->role || now_ms - other->since_ms > SYNC_TIMEOUT_MS ||
            places_of(g, other) > places_of(g, s) + 1)
            victim = other;
    }
    if (serving >= most && victim)
        streams_finish(g, victim);
    return serving < most || victim;
}

/* ---- opening streams ---- */

static uint64_t
invite_at(const struct gossip *g, const struct gs_addr *address)
{
    const struct member *m =
        g->members.limited > 0 ? members_at_address(&g->members, address) : NULL;

    return m ? invites_hash(g, &m->terms) : 0;
}

static bool
is_exchange(const struct sync *s)
{
    return s->used && (s->purpose == SYNC_DIGEST || s->purpose == SYNC_PULL);
}

/* Is s a further exchange with an invite that already has one? Returns true if an earlier entry of
 * the stream table is an exchange with a node that joined with the same invite as the peer of s.
 * All addresses at which no member is known count as one invite, because a limited node can send
 * from any address. Returns false if s is a stream for joining the mesh. */
static bool
is_second(const struct gossip *g, const struct sync *s)
{
    for (const struct sync *other = g->syncs.all; other < s; other++) {
        if (is_exchange(other) && !other->to_full && other->invite == s->invite)
            return !s->join;
    }
    return false;
}

static struct sync *
open_to(struct gossip *g, uint64_t now_ms, const struct gs_addr *to, enum sync_purpose purpose)
{
    struct sync *s = take_slot(g, now_ms, purpose);

    if (!s)
        return NULL;
    s->address = *to;
    s->state = SYNC_CONNECTING;
    s->invite = invite_at(g, to);
    s->to_full = purpose != SYNC_PROBE && gossip_has_limited(g) && members_full_at(&g->members, to);
    outbox_open(&g->outbox, s->stream, to);
    return s;
}

/* Returns true if this node may open another exchange, to the address `to`. If `most` exchanges are
 * open already, this tries to close one, because limited nodes could otherwise block all exchanges
 * by stalling their streams. If `to` is a full node, a stream to any limited node may be closed. If
 * `to` is a limited node, a stream may be closed only if it goes to a node of another invite, and
 * is not the first stream to that invite. */
static bool
make_room(struct gossip *g, const struct gs_addr *to, size_t most)
{
    uint64_t invite;
    bool to_full;

    if (count(g, SYNC_DIGEST) + count(g, SYNC_PULL) < most)
        return true;
    if (!gossip_has_limited(g))
        return false;
    to_full = members_full_at(&g->members, to);
    invite = invite_at(g, to);
    GS_EACH(struct sync, s, g->syncs.all, SYNCS_MAX) {
        bool may_close = is_exchange(s) && !s->to_full && s->donor == 0 && !s->is_current;
        bool to_other_invite = invite != 0 && invite != s->invite;

        if (may_close && (to_full || (to_other_invite && is_second(g, s)))) {
            streams_finish(g, s);
            return true;
        }
    }
    return false;
}

gs_err
sync_start(struct gossip *g, uint64_t now_ms, const struct gs_addr *to, bool join)
{
    size_t most = SYNC_OUT_MAX + (join ? 2 : 0);
    struct sync *s;

    for (size_t i = 0; i < SYNCS_MAX; i++) { /* one exchange per peer at a time */
        s = &g->syncs.all[i];
        if (s->used && s->purpose == SYNC_DIGEST && gs_addr_eq(&s->address, to))
            return GS_E_LIMIT;
    }
    if (!make_room(g, to, most) || !(s = open_to(g, now_ms, to, SYNC_DIGEST)))
        return GS_E_LIMIT;
    s->join = join;
    g->syncs.digest_due_ms = now_ms + ROOT_PAUSE_MS;
    g->syncs.begun_ms = now_ms;
    return GS_E_OK;
}

void
sync_now(struct gossip *g, uint64_t now_ms, const struct gs_addr *to)
{
    if (g->members.leaving)
        return;
    GS_EACH(struct sync, s, g->syncs.all, SYNCS_MAX) {
        bool full = count(g, SYNC_DIGEST) + count(g, SYNC_PULL) >= SYNC_OUT_MAX + 2;

        if (!s->used || s->purpose != SYNC_DIGEST || s->state != SYNC_CONNECTING)
            continue;
        if (gs_addr_eq(&s->address, to) ? now_ms - s->since_ms >= handshake_ms(g) : full)
            streams_finish(g, s);
    }
    (void)!sync_start(g, now_ms, to, true);
}

void
sync_contact(struct gossip *g, uint64_t now_ms, const struct gs_addr *to)
{
    if (count(g, SYNC_DIGEST) + count(g, SYNC_PULL) == 0)
        (void)!sync_start(g, now_ms, to, true);
}

void
sync_pull(struct gossip *g, uint64_t now_ms, const struct gs_addr *from, struct gs_slice notes)
{
    struct sync *s;

    if (!make_room(g, from, SYNC_OUT_MAX + 2) || !(s = open_to(g, now_ms, from, SYNC_PULL)))
        return; /* There is no free stream. A later digest exchange will fetch the records. */
    s->pull = gs_slice_dup(notes);
    s->pull_len = notes.len;
}

void
sync_with_donor(struct gossip *g, uint64_t now_ms, const struct member *m)
{
    GS_EACH(struct sync, s, g->syncs.all, SYNCS_MAX) {
        if (is_exchange(s))
            streams_finish(g, s);
    }
    open_to(g, now_ms, &m->address, SYNC_DIGEST)->donor = short_id(&m->id);
}

bool
syncs_have_donor(const struct gossip *g)
{
    return GS_ANY(i, SYNCS_MAX, g->syncs.all[i].donor != 0);
}

uint32_t
sync_probe(struct gossip *g, uint64_t now_ms, const struct gs_id *target, const struct gs_addr *to)
{
    struct sync *s;

    if (count(g, SYNC_PROBE) >= PROBE_STREAMS_MAX || !(s = open_to(g, now_ms, to, SYNC_PROBE)))
        return 0;
    s->target = *target;
    return s->stream;
}

void
sync_abandon(struct gossip *g, uint32_t stream)
{
    struct sync *s = streams_find(g, stream);

    if (s)
        streams_finish(g, s);
}

/* Has the pause after the last exchange ended? That pause grows while exchanges leave a difference.
 * They always do during a flood of news, as when many nodes start. So if the flood has ended since,
 * an eighth of the pause is enough, and the records that the rumors have missed arrive soon. */
static bool
is_pause_over(const struct gossip *g, uint64_t now_ms)
{
    const struct syncs *s = &g->syncs;
    uint64_t calm_ms = g->rumors.sent_ms + ROOT_PATIENCE_MS;
    bool has_calmed = now_ms >= calm_ms && calm_ms > s->begun_ms && s->pause_ms > ROOT_PAUSE_MS;

    return now_ms + (has_calmed ? s->pause_ms - s->pause_ms / 8 : 0) >= s->digest_due_ms;
}

void
sync_roots(struct gossip *g, uint64_t now_ms, const struct gs_addr *peer, const uint64_t *roots)
{
    struct syncs *s = &g->syncs;
    uint64_t ours[WIRE_CLASSES];
    bool moving = !gs_list_empty(&g->rumors.claims) || !gs_list_empty(&g->rumors.records);

    gossip_roots(g, ours);
    if (memcmp(ours, roots, sizeof(ours)) == 0) {
        s->differ_ms = 0;
        s->pause_ms = ROOT_PAUSE_MS;
        return;
    }
    if (s->differ_ms == 0)
        s->differ_ms = now_ms;
    /* Do not start an exchange too soon after the last one. Also wait while rumors are being
     * spread, because they will probably remove the difference. */
    if (!is_pause_over(g, now_ms) ||
        (moving && now_ms - s->differ_ms < lag_pause(&g->lag, ROOT_PATIENCE_MS, 20)))
        return;
    if (sync_start(g, now_ms, peer, false) == GS_E_OK)
        s->differ_ms = 0;
}

/* ---- time ---- */

void
syncs_tick(struct gossip *g, uint64_t now_ms)
{
    GS_EACH(struct sync, s, g->syncs.all, SYNCS_MAX) {
        if (!s->used || now_ms < s->deadline_ms)
            continue;
        g->n.streams_timed_out += is_accepted(s);
        streams_fail(g, now_ms, s);
    }
}

uint64_t
syncs_deadline_ms(const struct gossip *g)
{
    uint64_t due = UINT64_MAX;

    for (size_t i = 0; i < SYNCS_MAX; i++) {
        if (g->syncs.all[i].used && g->syncs.all[i].deadline_ms < due)
            due = g->syncs.all[i].deadline_ms;
    }
    return due;
}

void
syncs_check(const struct gossip *g)
{
    GS_EACH(const struct sync, s, g->syncs.all, SYNCS_MAX) {
        GS_ASSERT(s->used == (s->stream != 0));
        GS_ASSERT(s->queued_at <= s->queued.count);
        GS_ASSERT(s->held_count <= SYNC_HELD_MAX);
        GS_ASSERT(s->held_count == 0 || s->sending);
    }
}
