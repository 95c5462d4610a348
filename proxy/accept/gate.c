/* gate.c - holds the connections on the port for nodes until their peer is authenticated. Each one
 * is a struct arrival, which moves through these states:
 *
 *   SILENT ──first byte──▶ QUEUED ──a free place──▶ HANDSHAKE ──▶ inbound_open
 *      └──not TLS──▶ inbound_open, if plaintext is allowed    └──▶ KEYDIST
 *
 * A connection is in KEYDIST if its peer has come for the key service, the protocol in which nodes
 * exchange the mesh key. A connection that is refused in any state is CLOSING until its stream has
 * closed.
 *
 * A TLS handshake costs memory and CPU, so only a few run at a time. Connections from the addresses
 * of full members go first, then those from the addresses of limited members, and last those from
 * unknown addresses. Within each group, the address with the fewest connections waiting in this
 * file goes first. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>
#include <gossamer/tls.h>

#include "proxy/mesh.h"
#include "proxy/state/secure.h"

#define TLS_HANDSHAKE_RECORD "\x16" /* RFC 8446 5.1 */
/* The most connections that may wait in this file (the gate) for their peer to be authenticated,
 * summed over all workers. */
#define ARRIVALS_MAX 1024
/* The most handshakes at once, summed over all workers. A hostile handshake can hold up to 200
 * KiB. */
#define HANDSHAKES_MAX 128
#define HANDSHAKES_MIN 8 /* each worker may run at least so many */
/* A connection has this long from its accept to the end of its handshake. */
#define ARRIVAL_MS 5000
/* A handshake that has run for this long may be ended to make room for any waiting connection. */
#define HANDSHAKE_SAFE_MS 1000
#define TICK_MS 100
/* After this many failed handshakes in one tick, connections from addresses of no known node wait
 * for the next tick. */
#define FAILURES_PER_TICK 10
#define BUCKETS 1024
/* The most connections that a worker keeps in the state KEYDIST, in which nodes exchange the mesh
 * key, for the nodes that use one invite. Each connection holds a copy of the key message until the
 * peer has read it. */
#define KEYDIST_PER_INVITE 8

enum arrival_state { SILENT, QUEUED, HANDSHAKE, KEYDIST, CLOSING, ARRIVAL_STATES };

struct gate {
    struct worker *worker;
    struct gs_list lists[ARRIVAL_STATES]; /* oldest first */
    uint32_t counts[ARRIVAL_STATES];
    uint32_t by_address[BUCKETS];
    uint32_t failures; /* failed handshakes in this tick */
    struct gs_timer tick;
    struct gs_defer schedule;
};

struct arrival {
    struct gs_list link;
    struct gate *gate;
    struct stream *stream;
    enum arrival_state state;
    struct gs_addr from;
    uint32_t bucket;
    /* Whether the peer's address is that of a full node, of a limited node, or of no known node. */
    enum { AT_FULL, AT_LIMITED, AT_STRANGER } at;
    /* In the state KEYDIST, a key that identifies the invite of a limited peer
     * (trust_peer_share()). It is 0 for any other peer. */
    uint64_t invite;
    uint64_t accepted_ms, state_ms;
    struct keydist_session session;
};

static const struct stream_sink_ops arrival_ops;

static void
enter(struct arrival *a, enum arrival_state state)
{
    a->state = state;
    a->state_ms = a->gate->worker->loop->now_ms;
    a->gate->counts[state]++;
    gs_list_push_back(&a->gate->lists[state], &a->link);
}

static void
leave(struct arrival *a)
{
    GS_ASSERT(a->gate->counts[a->state] > 0);
    a->gate->counts[a->state]--;
    gs_list_remove(&a->link);
}

static void
move(struct arrival *a, enum arrival_state state)
{
    GS_ASSERT(state > a->state);
    leave(a);
    enter(a, state);
}

static uint32_t
count_open(const struct gate *g)
{
    return g->counts[SILENT] + g->counts[QUEUED] + g->counts[HANDSHAKE] + g->counts[KEYDIST];
}

bool
gate_empty(const struct gate *g)
{
    return count_open(g) + g->counts[CLOSING] == 0;
}

static void
arrival_free(struct arrival *a)
{
    struct gate *g = a->gate;

    leave(a);
    g->by_address[a->bucket]--;
    gs_free(a);
    if (g->counts[QUEUED] > 0)
        gs_loop_defer(g->worker->loop, &g->schedule);
}

static void
refuse(struct arrival *a, enum reason why)
{
    if (why != REASON_NONE)
        secure_refused(a->gate->worker, &a->from, why, tls_failure(a->stream));
    a->gate->failures += a->state == HANDSHAKE;
    move(a, CLOSING);
    stream_close(a->stream);
}

/* ---- whose turn it is ---- */

/* Lower ranks are served first. */
static uint32_t
rank(const struct arrival *a)
{
    return a->gate->by_address[a->bucket] + a->at * 4 * ARRIVALS_MAX;
}

/* Returns the connection to close, among those in the states `from` to `to`. It is the one with the
 * highest rank(), which would be served last, or the oldest of them if there is a tie. */
static struct arrival *
pick_victim(struct gate *g, enum arrival_state from, enum arrival_state to)
{
    struct arrival *victim = NULL;

    for (enum arrival_state s = from; s <= to; s++) {
        GS_LIST_EACH_ENTRY(struct arrival, a, &g->lists[s], link) {
            if (!victim || rank(a) > rank(victim) ||
                (rank(a) == rank(victim) && a->state_ms < victim->state_ms))
                victim = a;
        }
    }
    GS_ASSERT(victim);
    return victim;
}

/* Returns the queued connection that is served next: the newest one of the lowest rank. Under
 * overload, the older ones would time out anyway. */
static struct arrival *
pick_next(struct gate *g)
{
    struct arrival *next = NULL;

    GS_LIST_EACH_ENTRY(struct arrival, a, &g->lists[QUEUED], link) {
        if (!next || rank(a) <= rank(next))
            next = a;
    }
    return next;
}

static bool
make_place(struct gate *g, const struct arrival *next)
{
    uint32_t running = g->counts[HANDSHAKE] + g->counts[KEYDIST];
    struct arrival *victim;

    if (next->at == AT_STRANGER && g->failures >= FAILURES_PER_TICK)
        return false;
    if (running < HANDSHAKES_MIN || running < HANDSHAKES_MAX / g->worker->opts->workers)
        return true;
    victim = pick_victim(g, HANDSHAKE, KEYDIST);
    if (rank(victim) < rank(next) + HANDSHAKES_MAX / 2 &&
        g->worker->loop->now_ms - victim->state_ms < HANDSHAKE_SAFE_MS)
        return false;
    refuse(victim, REASON_TLS_BUSY);
    return true;
}

static void
on_schedule(struct gs_defer *d)
{
    struct gate *g = GS_CONTAINER(d, struct gate, schedule);
    struct arrival *a;

    while ((a = pick_next(g)) && make_place(g, a)) {
        move(a, HANDSHAKE);
        a->stream =
            mutual_accept(a->stream, g->worker->secure.trust, GS_SLICE(TLS_HANDSHAKE_RECORD));
        stream_attach(a->stream, &arrival_ops, a);
    }
}

static void
refuse_older(struct gate *g, uint64_t age_ms, enum reason why)
{
    for (enum arrival_state s = SILENT; s < CLOSING; s++) {
        GS_LIST_EACH_ENTRY_SAFE(struct arrival, a, &g->lists[s], link) {
            if (g->worker->loop->now_ms - a->accepted_ms >= age_ms)
                refuse(a, why);
        }
    }
}

static void
on_tick(struct gs_timer *t)
{
    struct gate *g = GS_CONTAINER(t, struct gate, tick);

    refuse_older(g, ARRIVAL_MS, REASON_TLS_TIMEOUT);
    g->failures = g->failures > FAILURES_PER_TICK ? g->failures - FAILURES_PER_TICK : 0;
    g->failures = GS_MIN(g->failures, HANDSHAKES_MAX);
    on_schedule(&g->schedule);
    if (count_open(g) > 0 || g->failures > 0)
        gs_loop_arm(g->worker->loop, t, TICK_MS);
}

/* ---- one connection ---- */

static bool
is_trusted(const struct arrival *a, const struct trust_peer *peer)
{
    return trust_judge(a->gate->worker->secure.trust, peer, gs_clock_wall_ms()) == TRUST_KEEP;
}

static void
on_closed(void *sink)
{
    struct inbound *in = ((struct arrival *)sink)->gate->worker->peers.inbound;

    arrival_free(sink);
    inbound_lost(in);
}

static const struct trust *
on_keydist_trust(struct keydist_session *d)
{
    return GS_CONTAINER(d, struct arrival, session)->gate->worker->secure.trust;
}

static void
on_keydist_closed(struct keydist_session *d, struct gs_slice received)
{
    struct arrival *a = GS_CONTAINER(d, struct arrival, session);
    const struct proxy_options *o = a->gate->worker->opts;
    const struct trust_member *m = trust_find(on_keydist_trust(d), &d->peer);

    /* Log the use of the invite here, because the machine may never show up in gossip. */
    if (d->limited && !(m && m->listing == TRUST_LISTED))
        LOG_INFO("invite.used", "id=%s why=\"a new machine has got a grant at the key service\"",
                 GS_ID_TEXT_OF(&d->peer));
    if (received.len > 0 && !d->limited)
        o->on_key_bundle(o->identity_arg, &d->peer, received);
    else if (received.len > CRYPTO_KEY_BYTES)
        /* A limited node normally sends only flags, so anything longer is worth a warning. */
        LOG_WARN("peer.denied",
                 "id=%s invite=%.*s why=\"a limited node may not ban nodes or change the key\"",
                 GS_ID_TEXT_OF(&d->peer), GS_SLICE_FMT(m ? m->terms.name : GS_SLICE_NONE));
    on_closed(a);
}

/* A node on 127.0.0.2 connects from 127.0.0.1, so all addresses of loopback count as one. */
static bool
is_same_machine(const struct gs_addr *a, const struct gs_addr *b)
{
    return gs_addr_cmp_ip(a, b) == 0 || (gs_addr_is_loopback(a) && gs_addr_is_loopback(b));
}

/* Whoever has a copy of a full node's node.key gets every later key here, and the address is the
 * only sign of that. It is no proof, because an honest member may be behind NAT. So the peer is
 * served all the same, and the operator gets an event. A limited node does not get the mesh key,
 * and must not be able to displace that event with many of its own. */
static void
report_other_address(const struct arrival *a, const struct trust_peer *peer)
{
    const struct proxy_options *o = a->gate->worker->opts;
    const struct trust_member *m = trust_find(a->gate->worker->secure.trust, &peer->node);

    if (m && m->listing == TRUST_LISTED && !m->limited && !is_same_machine(&a->from, &m->inbound) &&
        !is_same_machine(&a->from, &m->gossip))
        o->on_key_fetched(o->identity_arg, &m->id, &a->from);
}

static void
start_keydist(struct arrival *a, const struct trust_peer *peer)
{
    size_t open = 0;

    a->invite = trust_peer_share(a->gate->worker->secure.trust, peer);
    GS_LIST_EACH(n, &a->gate->lists[KEYDIST])
        open += a->invite != 0 && GS_LIST_ENTRY(n, struct arrival, link)->invite == a->invite;
    if (open >= KEYDIST_PER_INVITE) {
        refuse(a, REASON_TLS_BUSY);
        return;
    }
    move(a, KEYDIST);
    report_other_address(a, peer);
    a->session = (struct keydist_session){ .trust = on_keydist_trust, .closed = on_keydist_closed };
    keydist_session_start(&a->session, a->stream);
}

static void
on_connected(void *sink)
{
    struct arrival *a = sink;
    struct worker *w = a->gate->worker;
    const struct trust_peer *peer = mutual_peer(a->stream);

    counter_add(&w->counters.tls_handshakes, 1);
    if (!is_trusted(a, peer)) { /* the peer was banned during the handshake */
        refuse(a, REASON_TLS_NOT_MEMBER);
    } else if (peer->is_keydist) {
        start_keydist(a, peer);
    } else if (trust_lacks_invite(w->secure.trust, peer) &&
               !w->opts->on_invite(w->opts->identity_arg, mutual_grant(a->stream))) {
        refuse(a, REASON_TLS_BUSY);
    } else {
        inbound_open(w->peers.inbound, a->stream, peer);
        arrival_free(a);
    }
}

static size_t
on_room(void *sink)
{
    return ((struct arrival *)sink)->state == SILENT ? 1 : 0;
}

static void
on_first_byte(void *sink, struct gs_slice first)
{
    struct arrival *a = sink;
    struct worker *w = a->gate->worker;
    struct trust_peer peer = { .level = TRUST_PLAINTEXT, .address = a->from };

    if (gs_slice_eq(first, GS_SLICE(TLS_HANDSHAKE_RECORD))) {
        move(a, QUEUED);
        gs_loop_defer(w->loop, &a->gate->schedule);
    } else if (is_trusted(a, &peer)) {
        counter_add(&w->counters.mesh_plaintext, 1);
        inbound_open(w->peers.inbound, a->stream, &peer);
        a->stream->sink_ops->data(a->stream->sink, first);
        arrival_free(a);
    } else {
        refuse(a, REASON_TLS_PLAINTEXT);
    }
}

static void
on_ended(void *sink, enum stream_end how GS_UNUSED)
{
    struct arrival *a = sink;

    refuse(a, mutual_refusal(a->stream));
}

/* `drained` is NULL, because nothing is written to a connection at the gate. */
static const struct stream_sink_ops arrival_ops = { on_room, on_first_byte, on_ended,
                                                    NULL,    on_connected,  on_closed };

void
gate_accept(struct gate *g, struct stream *s)
{
    struct worker *w = g->worker;
    struct arrival *a = gs_zalloc(sizeof(*a));

    a->gate = g;
    a->stream = s;
    a->from = stream_peer_addr(s);
    /* Hash only 8 bytes of the address, because an IPv6 host can choose any address of its /64. */
    a->bucket = (uint32_t)(gs_hash(a->from.ip, 8, w->opts->seed) % BUCKETS);
    if (!trust_has_full_address(w->secure.trust, &a->from))
        a->at =
            trust_has_address(w->secure.trust, &a->from, TRUST_ISSUED) ? AT_LIMITED : AT_STRANGER;
    a->accepted_ms = w->loop->now_ms;
    g->by_address[a->bucket]++;
    stream_attach(s, &arrival_ops, a);
    enter(a, SILENT);
    if (count_open(g) > ARRIVALS_MAX / w->opts->workers)
        refuse(pick_victim(g, SILENT, KEYDIST), REASON_TLS_BUSY);
    gs_loop_arm_once(w->loop, &g->tick, TICK_MS);
}

void
gate_close(struct gate *g)
{
    refuse_older(g, 0, REASON_NONE);
    gs_loop_disarm(g->worker->loop, &g->tick);
    gs_defer_cancel(&g->schedule);
}

struct gate *
gate_new(struct worker *w)
{
    struct gate *g = gs_zalloc(sizeof(*g));

    g->worker = w;
    for (size_t i = 0; i < ARRIVAL_STATES; i++)
        gs_list_init(&g->lists[i]);
    gs_timer_init(&g->tick, on_tick);
    gs_defer_init(&g->schedule, on_schedule);
    return g;
}

void
gate_free(struct gate *g)
{
    GS_ASSERT(gate_empty(g));
    gs_free(g);
}
