/* mesh_out.c - a worker's connections to other nodes, which are called links. Each link belongs to
 * one node and address of that node. A second link to the same node is opened only if the first one
 * is full or congested.
 *
 * A node that has the mesh key presents its own certificate, and names the service account in each
 * stream. A node that cannot issue certificates must prove each account, so it needs a link for
 * each one.
 *
 *   mesh_out_open ─▶ peer ─▶ a link of (account, address) with room ─▶ mux_open
 *                         └▶ a new link: TCP, TLS, mux
 *
 * One timer checks all links: it drains idle ones (GOAWAY) and aborts those without progress.
 * Another one runs while requests wait for responses, and detects links whose packets vanish. */
#include "proxy/mesh.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/map.h>
#include <gossamer/limits/http.h>

#include "proxy/state/secure.h"
#include "proxy/upstream/pool.h"

struct peer { /* another node, for as long as there is a link to it */
    struct gs_list links;
    struct gs_id node;
    struct gs_list in_tested;
    /* When the newest request began to wait for this node, or 0 if none waits. It is valid only
     * during on_watch(). */
    uint64_t asked_ms;
    /* How often missing acknowledgements have recently made the node unreachable, and when that
     * last happened. */
    uint32_t alarms;
    uint64_t alarm_ms;
};

struct link { /* one connection to another node */
    struct gs_list in_peer, in_all;
    struct mesh_out *out;
    struct peer *peer;
    uint32_t caller; /* the caller whose identity this node presents */
    struct gs_addr mesh;
    struct h2 *mux;
    struct stream *tcp; /* below TLS; valid only while h2_running() */
    /* The invite with which the peer has joined (a "limited" node), or 0 for a full node. This
     * connection and its memory count for that invite. */
    uint64_t invite;
    struct invited_link invited;
    bool is_evicted;       /* it drains, and has already given its place to another connection */
    uint32_t idle_streams; /* valid only during mesh_out_close_idle() */
    enum trust_level level;
    uint64_t principal;  /* hash of the SPIFFE ID that this node has presented on the link */
    uint64_t pinged_ms;  /* when the PING was sent that has no response yet; 0: there is none */
    uint64_t waited_ms;  /* since that PING, without the pauses of this process */
    uint64_t alarmed_ms; /* when the first alarm was raised for that PING; 0: not yet */
    enum mesh_silence silence; /* of the latest such alarm */
    bool is_probe;             /* it was opened to test the node, and no request has used it yet */
    bool has_served_callers;   /* and not only this node's own questions */
    bool has_asked_twice;      /* for the acknowledgement that is owed */
    uint64_t owed_ms; /* since when the peer's kernel owes an acknowledgement; 0: it owes none */
    uint64_t acked_bytes; /* tcp->sent when it last owed none */
};

struct mesh_out {
    struct worker *worker;
    mesh_silent_cb on_silent;
    struct gs_map peers; /* node id -> struct peer */
    struct gs_list links;
    /* The remote endpoints for which requests may be waiting, linked by endpoint_state.watched. */
    struct gs_list watched;
    struct gs_list
        tested; /* the peers that requests wait for, or that owe the response to a PING */
    struct gs_timer sweep, watch;
    uint64_t watched_ms; /* when `watch` last fired */
    bool closing;
};

static struct peer *
find_peer(const struct mesh_out *o, const struct gs_id *node)
{
    return gs_map_find(&o->peers, gs_slice(node, sizeof(*node)));
}

/* Returns the links to the node, which are linked by link.in_peer. */
static struct gs_list *
links_to(const struct mesh_out *o, const struct gs_id *node)
{
    static struct gs_list none = { &none, &none };
    struct peer *p = find_peer(o, node);

    return p ? &p->links : &none;
}

static bool
works(const struct link *l)
{
    return h2_heard_ms(l->mux) > 0 && h2_open_room(l->mux) > 0 && !h2_is_suspect(l->mux);
}

static void
sweep_later(struct mesh_out *o)
{
    if (!gs_list_empty(&o->links) && !gs_timer_armed(&o->sweep))
        gs_loop_arm(o->worker->loop, &o->sweep, MESH_SWEEP_MS);
}

static uint64_t
principal_of(const struct link *l)
{
    struct gs_slice id = secure_principal(l->out->worker, l->caller);

    return gs_hash(id.ptr, id.len, 0);
}

static enum trust_verdict
judge(const struct link *l, uint64_t wall_ms)
{
    const struct trust *t = l->out->worker->secure.trust;
    const struct trust_member *m = trust_find(t, &l->peer->node);
    struct stream *below = h2_below(l->mux);
    const struct trust_peer *verified = below ? mutual_peer(below) : NULL;
    enum trust_verdict verdict = verified ? trust_judge(t, verified, wall_ms) : TRUST_KEEP;

    if (verdict == TRUST_CLOSE || (m && m->listing == TRUST_BANNED))
        return TRUST_CLOSE;
    if (l->level != trust_level_to(t, &l->peer->node) || l->principal != principal_of(l))
        return TRUST_DRAIN;
    return verdict;
}

void
mesh_out_on_trust(struct mesh_out *o)
{
    uint64_t wall_ms = gs_clock_wall_ms();

    GS_LIST_EACH_ENTRY_SAFE(struct link, l, &o->links, in_all) {
        enum trust_verdict verdict = judge(l, wall_ms);

        if (verdict == TRUST_CLOSE)
            h2_abort(l->mux, REASON_UPSTREAM_CLOSED);
        else if (verdict == TRUST_DRAIN)
            h2_drain(l->mux);
    }
}

/* Returns `ms`, or more if the link's round trip is so long that the node may need more. */
static uint64_t
patience_ms(const struct link *l, uint64_t ms)
{
    uint64_t rtt_ms = h2_running(l->mux) ? stream_tcp_acks(l->tcp).rtt_ms : 0;

    rtt_ms = GS_MIN(rtt_ms, REACH_ROUND_TRIP_MAX_MS);
    return GS_MAX(ms, REACH_ROUND_TRIPS * rtt_ms);
}

static void
on_sweep(struct gs_timer *t)
{
    struct mesh_out *o = GS_CONTAINER(t, struct mesh_out, sweep);

    GS_LIST_EACH_ENTRY_SAFE(struct link, l, &o->links, in_all) {
        uint64_t hello_ms = o->worker->root->settings.connect_ms;

        if (hello_ms > 0 && h2_heard_ms(l->mux) == 0)
            hello_ms = patience_ms(l, hello_ms);
        GS_DEBUG_ASSERT((h2_check(l->mux), true));
        h2_sweep(l->mux, o->closing ? 0 : MUX_IDLE_MS, hello_ms);
        if (!secure_is_live(o->worker, &l->peer->node, &l->mesh))
            h2_sweep_dead(l->mux);
    }
    mesh_out_on_trust(o); /* check the links again, because certificates expire */
    sweep_later(o);
}

/* Marks the node as unreachable, and makes gossip probe it. The hint to gossip is given only the
 * first time, not for each failed connection. Returns false if the node was already marked. */
static bool
node_unreachable(struct mesh_out *o, const struct gs_id *node)
{
    if (!reach_set_unreachable(o->worker->upstream.reach, node))
        return false;
    proxy_suspect_hint(o->worker->proxy, node);
    return true;
}

/* ---- links whose packets vanish ----
 *
 * TCP needs STREAM_DEAD_MS to detect lost packets, and never detects a process that hangs. A PING
 * distinguishes both cases from an instance that is only slow, because the other node responds to
 * the PING itself. A busy node may need most of a second for that. But its kernel acknowledges the
 * bytes within 40 ms, whereas a machine that is gone acknowledges nothing. So a link gets a short
 * time for the acknowledgement, and a long one for the response.
 *
 * Either alarm may be false, and on a slow network a new link would take several round trips. So
 * the link is only suspect, and works as before once it receives something. Meanwhile a request
 * needs a new stream, and is not sent until the node has accepted that. So even a POST can still go
 * elsewhere if the node turns out to be gone. */

static void
start_testing(struct mesh_out *o, struct peer *p)
{
    if (!gs_list_linked(&p->in_tested))
        gs_list_push_back(&o->tested, &p->in_tested);
}

static void
ping(struct link *l)
{
    /* A link that has received nothing yet needs no PING, because the connect timeout covers it. */
    if (l->pinged_ms > h2_heard_ms(l->mux) || h2_heard_ms(l->mux) == 0)
        return;
    l->pinged_ms = l->out->worker->loop->now_ms;
    l->waited_ms = 0;
    l->alarmed_ms = 0;
    l->silence = MESH_SILENCE_NONE;
    h2_ping(l->mux);
    start_testing(l->out, l->peer);
}

static void
find_awaited_peers(struct mesh_out *o)
{
    GS_LIST_EACH_SAFE(n, &o->watched) {
        struct endpoint_state *at = GS_LIST_ENTRY(n, struct endpoint_state, watched);
        struct peer *p;

        if (gs_list_empty(&at->awaiting)) {
            gs_list_remove(n);
        } else if ((p = find_peer(o, &at->owner)) && p->asked_ms < at->asked_ns / 1000000) {
            p->asked_ms = at->asked_ns / 1000000;
            start_testing(o, p);
        }
    }
}

/* Has the node responded on another link since the first alarm about this one? Then only this link
 * is lost, for example because a NAT has forgotten it. */
static bool
is_lost_alone(const struct link *l)
{
    return h2_is_suspect(l->mux) && l->alarmed_ms != 0 &&
           mesh_out_heard_ms(l->out, &l->peer->node) > l->alarmed_ms;
}

/* Returns true if the node had counted as reachable until now. If only this link is lost, the
 * requests that were not sent before the first alarm stay where they are. */
static bool
raise_alarm(struct link *l, enum mesh_silence silence)
{
    struct mesh_out *o = l->out;
    bool is_replaced = is_lost_alone(l);
    bool was_reachable = is_replaced || node_unreachable(o, &l->peer->node);

    l->alarmed_ms = l->alarmed_ms ?: o->worker->loop->now_ms;
    l->silence = silence;
    h2_suspect(l->mux);
    if (silence == MESH_SILENCE_CERTAIN) {
        /* Drain the link instead of aborting it, because requests that cannot be retried may still
         * get a response. */
        h2_drain(l->mux);
        if (!is_replaced)
            reach_confirm(o->worker->upstream.reach, &l->peer->node, TRACKER_SILENT);
    }
    GS_LIST_EACH_ENTRY(struct endpoint_state, at, &o->watched, watched) {
        if (gs_id_eq(&at->owner, &l->peer->node))
            o->on_silent(at, silence, is_replaced ? l->alarmed_ms : UINT64_MAX);
    }
    return was_reachable;
}

/* Has the peer's kernel owed an acknowledgement for too long? This counts real time, because our
 * kernel receives acknowledgements even while this process is paused. A pause may also fall into
 * this function, so a wait ends before the kernel is asked, and begins after that. */
static bool
lacks_ack(struct link *l)
{
    uint64_t now_ms = l->out->worker->loop->now_ms, limit_ms;
    struct stream_acks acks;

    if (l->pinged_ms == 0 && l->tcp->sent == l->acked_bytes)
        return false;
    acks = stream_tcp_acks(l->tcp);
    if (!acks.is_owed) {
        l->acked_bytes = l->tcp->sent;
        l->owed_ms = 0;
        return false;
    }
    if (l->owed_ms == 0 || l->owed_ms + acks.quiet_ms < now_ms) {
        l->owed_ms = gs_clock_ns() / 1000000;
        l->has_asked_twice = false;
    }
    if (now_ms - l->peer->alarm_ms >= REACH_ALARMS_MS)
        l->peer->alarms = 0;
    limit_ms = (REACH_ACK_MS + 2 * acks.rtt_ms) << (l->peer->alarms / REACH_ALARMS);
    /* Linux repeats a single lost packet only after 200 ms. A second packet gets an acknowledgement
     * sooner, so that one loss raises no alarm. */
    if (!l->has_asked_twice && now_ms >= l->owed_ms + limit_ms / 2) {
        l->has_asked_twice = true;
        h2_ping(l->mux);
        return false;
    }
    return now_ms >= l->owed_ms + limit_ms;
}

/* Is it time for a PING on a link to a node that requests wait for? The pause is as long as the
 * newest request had waited when the node was last heard, so it doubles with each PING. One link is
 * enough to test the machine, so the node's other links always get the longest pause. */
static bool
needs_ping(const struct link *l, uint64_t node_heard_ms)
{
    uint64_t heard_ms = h2_heard_ms(l->mux), quiet_ms = l->out->worker->loop->now_ms - heard_ms;

    return quiet_ms >= REACH_WATCH_MS || (heard_ms == node_heard_ms && quiet_ms >= REACH_QUIET_MS &&
                                          l->peer->asked_ms + quiet_ms >= heard_ms);
}

enum link_test { LINK_SETTLED, LINK_PINGED, LINK_OVERDUE };

/* Returns LINK_OVERDUE once for a link that has become suspect, and otherwise whether the link
 * still waits for the response to a PING. */
static enum link_test
test_link(struct link *l, uint64_t passed_ms, uint64_t node_heard_ms)
{
    const struct worker *w = l->out->worker;
    uint64_t connect_ms = w->root->settings.connect_ms, heard_ms = h2_heard_ms(l->mux);
    uint64_t limit_ms = connect_ms > REACH_SILENT_MS ? connect_ms : REACH_SILENT_MS;
    bool is_awaited = l->peer->asked_ms != 0, was_early = l->waited_ms < limit_ms / 2;
    bool has_open_alarm;

    if (l->pinged_ms != 0 && heard_ms >= l->pinged_ms) {
        l->pinged_ms = 0;
        if (works(l))
            reach_on_input(w->upstream.reach, &l->peer->node, heard_ms);
    }
    if (heard_ms == 0 || !h2_running(l->mux) ||
        (l->pinged_ms != 0 && l->silence == MESH_SILENCE_CERTAIN))
        return LINK_SETTLED;
    has_open_alarm = l->pinged_ms != 0 && l->alarmed_ms != 0;
    if (is_awaited && !has_open_alarm && w->loop->now_ms - heard_ms >= REACH_TICK_MS &&
        lacks_ack(l)) {
        ping(l); /* its response shows when the link works again */
        /* If the node is reachable at each alarm, the alarms before have proved false. */
        l->peer->alarms += raise_alarm(l, MESH_SILENCE_BRIEF);
        l->peer->alarm_ms = w->loop->now_ms;
        return LINK_OVERDUE;
    }
    if (l->pinged_ms == 0) {
        if (is_awaited && needs_ping(l, node_heard_ms))
            ping(l);
        return l->pinged_ms != 0 ? LINK_PINGED : LINK_SETTLED;
    }
    if (is_lost_alone(l))
        h2_withdraw_tunnels(l->mux); /* their pools open them again, on another link */
    l->waited_ms += passed_ms;
    if (l->waited_ms >= limit_ms && l->waited_ms >= patience_ms(l, 0)) {
        if (l->silence < MESH_SILENCE_LONG)
            (void)raise_alarm(l, MESH_SILENCE_LONG);
        else if (l->waited_ms >= REACH_CERTAIN_MS)
            (void)raise_alarm(l, MESH_SILENCE_CERTAIN);
    }
    return was_early && l->waited_ms >= limit_ms / 2 ? LINK_OVERDUE : LINK_PINGED;
}

static void
on_watch(struct gs_timer *t)
{
    struct mesh_out *o = GS_CONTAINER(t, struct mesh_out, watch);
    uint64_t passed_ms = o->worker->loop->now_ms - o->watched_ms;
    bool overdue = false;

    o->watched_ms += passed_ms;
    if (passed_ms > REACH_WATCH_MS) /* do not blame a pause of this process on another node */
        passed_ms = REACH_WATCH_MS;
    find_awaited_peers(o);
    GS_LIST_EACH_SAFE(n, &o->tested) {
        struct peer *p = GS_LIST_ENTRY(n, struct peer, in_tested);
        uint64_t heard_ms = mesh_out_heard_ms(o, &p->node);
        bool pending = false;

        GS_LIST_EACH_ENTRY(struct link, l, &p->links, in_peer) {
            enum link_test result = test_link(l, passed_ms, heard_ms);

            pending |= result != LINK_SETTLED;
            overdue |= result == LINK_OVERDUE;
        }
        p->asked_ms = 0;
        if (!pending)
            gs_list_remove(n);
    }
    /* If a link is overdue, it may be this node that is cut off from the network. So ping all links
     * now, before requests run into their failures. */
    for (struct gs_list *n = o->links.next; overdue && n != &o->links; n = n->next)
        ping(GS_LIST_ENTRY(n, struct link, in_all));
    if (!gs_list_empty(&o->links) && !(gs_list_empty(&o->tested) && gs_list_empty(&o->watched)))
        gs_loop_arm(o->worker->loop, t, REACH_TICK_MS);
}

/* Arms the watch timer, unless there is no link. Then there is nothing to test, and the timer would
 * keep the loop from ending. */
static void
watch_later(struct mesh_out *o)
{
    if (!gs_list_empty(&o->links) && !gs_timer_armed(&o->watch))
        gs_loop_arm(o->worker->loop, &o->watch, REACH_TICK_MS);
}

void
mesh_out_watch(struct mesh_out *o, struct endpoint_state *at)
{
    GS_ASSERT(at->remote);
    gs_list_push_back(&o->watched, &at->watched);
    watch_later(o);
}

/* ---- start and stop ---- */

struct mesh_out *
mesh_out_new(struct worker *w, mesh_silent_cb on_silent)
{
    struct mesh_out *o = gs_zalloc(sizeof(*o));

    o->worker = w;
    o->on_silent = on_silent;
    gs_map_init(&o->peers, gs_rng_next(&w->loop->rng));
    gs_list_init(&o->links);
    gs_list_init(&o->watched);
    gs_list_init(&o->tested);
    gs_timer_init(&o->sweep, on_sweep);
    gs_timer_init(&o->watch, on_watch);
    return o;
}

void
mesh_out_free(struct mesh_out *o)
{
    if (!o)
        return;
    GS_ASSERT(gs_list_empty(&o->links));
    GS_ASSERT(o->peers.count == 0);
    gs_map_fini(&o->peers);
    gs_free(o);
}

bool
mesh_out_empty(const struct mesh_out *o)
{
    return gs_list_empty(&o->links);
}

void
mesh_out_close(struct mesh_out *o)
{
    o->closing = true;
    GS_LIST_EACH_ENTRY_SAFE(struct link, l, &o->links, in_all) {
        /* A drain waits for the other node to close too, which a frozen one never does. But only
         * that shows that it has read the end of a caller's last upload. */
        if (h2_idle(l->mux) && !l->has_served_callers)
            h2_close(l->mux);
        else
            h2_drain(l->mux);
    }
    if (gs_list_empty(&o->links))
        gs_loop_disarm(o->worker->loop, &o->sweep);
}

void
mesh_out_abort(struct mesh_out *o)
{
    GS_LIST_EACH_SAFE(n, &o->links)
        h2_abort(GS_LIST_ENTRY(n, struct link, in_all)->mux, REASON_DRAINING);
}

static void
shed_link(struct gs_list *link)
{
    h2_shed(GS_LIST_ENTRY(link, struct link, in_all)->mux);
}

static void
shed_waiting(struct gs_list *link)
{
    h2_shed_waiting(GS_LIST_ENTRY(link, struct link, in_all)->mux);
}

/* A stream can wait for its own window while its link is not congested, so waiting streams are
 * always listed. A link to a limited node may be closed as soon as it is congested, because that
 * node could read just enough to keep it from stalling. */
void
mesh_out_list_consumers(struct mesh_out *o, struct consumers *to)
{
    GS_LIST_EACH(n, &o->links) {
        const struct link *l = GS_LIST_ENTRY(n, struct link, in_all);
        struct conn_usage rest;

        if (l->invite == 0) {
            consumers_add_link(to, l->mux, n, shed_link, shed_waiting);
            continue;
        }
        rest = consumers_add_waiting(to, l->invite, l->mux, n, shed_waiting);
        if (h2_congested(l->mux))
            consumers_add(to, l->invite, rest, n, shed_link);
    }
}

/* ---- peers ---- */

static struct peer *
peer_of(struct mesh_out *o, const struct mesh_target *to)
{
    struct peer *p = find_peer(o, &to->node);

    if (p)
        return p;
    p = gs_zalloc(sizeof(*p));
    p->node = to->node;
    gs_list_init(&p->links);
    gs_list_init(&p->in_tested);
    gs_map_put(&o->peers, gs_slice(&p->node, sizeof(p->node)), p);
    return p;
}

/* ---- links ---- */

/* The end of an established link, or a timeout, is only a reason to suspect the node. It is certain
 * that the node cannot be used if it refuses a new link, and no other link works. A node at its
 * limit of connections still serves the links that it has, so a PING tests those. */
static void
on_failure(const struct link *l, enum reason why)
{
    struct mesh_out *o = l->out;

    /* The alarm that has started this probe has proved false meanwhile. */
    if (l->is_probe && mesh_out_is_connected(o, &l->peer->node))
        return;
    node_unreachable(o, &l->peer->node);
    if (mesh_out_is_connected(o, &l->peer->node)) {
        GS_LIST_EACH_ENTRY(struct link, other, &l->peer->links, in_peer) {
            if (works(other))
                ping(other);
        }
        watch_later(o);
    } else if (h2_heard_ms(l->mux) == 0 && why != REASON_CONNECT_TIMEOUT) {
        reach_confirm(o->worker->upstream.reach, &l->peer->node, TRACKER_GONE);
    }
}

static void
on_changed(void *arg)
{
    struct link *l = arg;
    struct worker *w = l->out->worker;

    if (h2_failure(l->mux) != REASON_NONE)
        on_failure(l, h2_failure(l->mux));
    else if (!h2_is_suspect(l->mux))
        reach_on_input(w->upstream.reach, &l->peer->node, h2_heard_ms(l->mux));
    if (h2_open_room(l->mux) == 0 || h2_is_suspect(l->mux))
        pool_drop_stale_streams(w->upstream.pool);
}

static void
on_refused(void *arg, enum reason why)
{
    struct link *l = arg;
    const char *failure = h2_tls_failure(l->mux);

    if (failure)
        secure_refused(l->out->worker, &l->mesh, why, failure);
    else
        worker_count_refusal(l->out->worker, why);
}

/* Frees the link, and stops counting it against the limit on connections. */
static void
release_connection(struct link *l)
{
    if (l->invite != 0)
        invited_remove(l->out->worker, &l->invited);
    else if (!l->is_evicted)
        proxy_mesh_release(l->out->worker->proxy);
    gs_free(l);
}

static void
on_closed(void *arg, enum reason why)
{
    struct link *l = arg;
    struct mesh_out *o = l->out;
    struct worker *w = o->worker;

    GS_ASSERT(h2_streams(l->mux) == 0);
    GS_ASSERT(gs_list_linked(&l->in_all));
    GS_ASSERT(gs_list_linked(&l->in_peer));
    if (!o->closing && why != REASON_NONE) {
        on_failure(l, why);
        reach_on_failure(w->upstream.reach, &l->peer->node, why, h2_heard_ms(l->mux));
    } else if (!o->closing) {
        proxy_suspect_hint(w->proxy, &l->peer->node);
    }
    gs_list_remove(&l->in_all);
    gs_list_remove(&l->in_peer);
    if (gs_list_empty(&l->peer->links)) {
        gs_map_remove(&o->peers, gs_slice(&l->peer->node, sizeof(l->peer->node)));
        gs_list_remove(&l->peer->in_tested);
        gs_free(l->peer);
    }
    release_connection(l);
    counter_sub(&w->counters.mesh_open, 1);
    if (gs_list_empty(&o->links)) {
        gs_loop_disarm(w->loop, &o->sweep);
        gs_loop_disarm(w->loop, &o->watch);
    }
    worker_part_closed(w);
}

static const struct mux_events link_events = { NULL, on_changed, on_refused, on_closed };

static void
count_idle_stream(struct stream *s)
{
    ((struct link *)mux_arg_of(s))->idle_streams++;
}

/* A link keeps its streams for later requests, so it is idle if all of those rest in the pool. */
bool
mesh_out_close_idle(struct mesh_out *o)
{
    struct link *oldest = NULL;

    GS_LIST_EACH_ENTRY(struct link, l, &o->links, in_all)
        l->idle_streams = 0;
    pool_each_idle_stream(o->worker->upstream.pool, count_idle_stream);
    GS_LIST_EACH_ENTRY(struct link, l, &o->links, in_all) {
        bool may_close = l->invite == 0 && !l->is_evicted && h2_is_resting(l->mux, l->idle_streams);

        if (may_close && (!oldest || h2_heard_ms(l->mux) < h2_heard_ms(oldest->mux)))
            oldest = l;
    }
    if (!oldest)
        return false;
    oldest->is_evicted = true;
    h2_drain(oldest->mux); /* on_changed() then closes its streams */
    proxy_mesh_release(o->worker->proxy);
    counter_add(&o->worker->counters.mesh_evicted, 1);
    return true;
}

/* Takes a place among the process's connections between nodes. */
static bool
reserve_connection(struct mesh_out *o)
{
    struct proxy *p = o->worker->proxy;

    if (proxy_mesh_reserve(p) || (mesh_out_close_idle(o) && proxy_mesh_reserve(p)))
        return true;
    counter_add(&o->worker->counters.mesh_refused, 1);
    return false;
}

/* Returns the caller whose certificate a link for this target presents. Caller 0 is the node. */
static uint32_t
identity_for(const struct mesh_out *o, const struct mesh_target *to)
{
    const struct trust *t = o->worker->secure.trust;
    bool can_name_accounts = t->level == TRUST_MESH && !t->limited;

    if (can_name_accounts || trust_level_to(t, &to->node) == TRUST_PLAINTEXT)
        return 0;
    return worker_caller(o->worker, to->caller)->identity;
}

static struct link *
link_new(struct mesh_out *o, const struct mesh_target *to)
{
    struct worker *w = o->worker;
    uint64_t invite = trust_member_share(trust_find(w->secure.trust, &to->node));
    struct link *l;
    struct stream *below;

    if (to->mesh.family == 0)
        return NULL;
    if (invite != 0 ? !invited_make_room(w, invite) : !reserve_connection(o))
        return NULL;
    l = gs_zalloc(sizeof(*l));
    l->invite = invite;
    l->out = o;
    l->caller = identity_for(o, to);
    l->mesh = to->mesh;
    l->mux = mux_new(&(struct mux_options){
        .loop = w->loop, .role = H2_CLIENT, .events = &link_events, .arg = l });
    below = stream_tcp_connect(w->loop, &l->mesh, &h2_sink_ops, l->mux);
    if (!below) {
        mux_free(l->mux);
        release_connection(l);
        return NULL;
    }
    if (l->invite != 0)
        invited_add(w, &l->invited, invite, l->mux);
    stream_tcp_watch_peer(below);
    l->tcp = below;
    l->peer = peer_of(o, to);
    l->level = trust_level_to(w->secure.trust, &to->node);
    l->principal = principal_of(l);
    if (l->level != TRUST_PLAINTEXT) {
        below =
            mutual_connect(below, w->secure.trust, &to->node, worker_caller(w, l->caller)->account);
        stream_attach(below, &h2_sink_ops, l->mux);
    }
    h2_start(l->mux, below);
    GS_ASSERT(!o->closing || o->worker->draining);
    gs_list_push_back(&o->links, &l->in_all);
    gs_list_push_back(&l->peer->links, &l->in_peer);
    counter_add(&w->counters.mesh_connects, 1);
    counter_add(&w->counters.mesh_open, 1);
    sweep_later(o);
    watch_later(o);
    return l;
}

static bool
suits(const struct link *l, const struct mesh_target *to)
{
    return gs_addr_eq(&l->mesh, &to->mesh) && l->caller == identity_for(l->out, to);
}

/* Returns a link for one more stream. It prefers a link that has room and is not congested, and
 * otherwise opens a new one. But if several links have room and all of them are congested, it
 * returns the one with the fewest streams. A suspect link is used until the node responds on
 * another one, of any account, because it will probably respond sooner than a new link. */
static struct link *
link_to(struct mesh_out *o, const struct mesh_target *to)
{
    struct gs_list *links = links_to(o, &to->node);
    struct link *least_loaded = NULL, *unproven = NULL, *lost = NULL;
    uint32_t usable = 0;
    struct link *l;

    GS_LIST_EACH(n, links) {
        l = GS_LIST_ENTRY(n, struct link, in_peer);
        if (!suits(l, to) || h2_open_room(l->mux) == 0)
            continue;
        if (is_lost_alone(l)) {
            lost = l;
            continue;
        }
        if (h2_is_suspect(l->mux) || h2_heard_ms(l->mux) == 0) {
            unproven = unproven ?: l; /* the oldest link comes first */
            continue;
        }
        if (!h2_congested(l->mux))
            return l;
        usable++;
        if (!least_loaded || h2_streams(l->mux) < h2_streams(least_loaded->mux))
            least_loaded = l;
    }
    GS_ASSERT(usable == 0 || least_loaded);
    if (unproven)
        return unproven;
    if (usable > 1)
        return least_loaded;
    l = link_new(o, to);
    if (l)
        return l;
    return least_loaded ?: lost;
}

static struct link *
use_link(struct mesh_out *o, const struct mesh_target *to)
{
    struct link *l = link_to(o, to);

    if (l)
        l->is_probe = false;
    return l;
}

bool
mesh_out_probe(struct mesh_out *o, const struct mesh_target *to)
{
    struct gs_list *links = links_to(o, &to->node);
    struct link *probe;

    GS_LIST_EACH_ENTRY(const struct link, l, links, in_peer) {
        if (suits(l, to) && h2_heard_ms(l->mux) == 0)
            return true;
    }
    probe = link_new(o, to);
    if (probe)
        probe->is_probe = true;
    return probe != NULL;
}

uint64_t
mesh_out_patience_ms(const struct mesh_out *o, const struct gs_id *node)
{
    struct gs_list *links = links_to(o, node);
    uint64_t ms = 0;

    GS_LIST_EACH_ENTRY(const struct link, l, links, in_peer)
        ms = patience_ms(l, ms);
    return ms;
}

uint64_t
mesh_out_heard_ms(const struct mesh_out *o, const struct gs_id *node)
{
    struct gs_list *links = links_to(o, node);
    uint64_t heard_ms = 0;

    GS_LIST_EACH_ENTRY(const struct link, l, links, in_peer) {
        if (h2_heard_ms(l->mux) > heard_ms)
            heard_ms = h2_heard_ms(l->mux);
    }
    return heard_ms;
}

bool
mesh_out_is_connected(const struct mesh_out *o, const struct gs_id *node)
{
    struct gs_list *links = links_to(o, node);

    GS_LIST_EACH_ENTRY(const struct link, l, links, in_peer) {
        if (works(l))
            return true;
    }
    return false;
}

void
mesh_out_timed_out(struct mesh_out *o, const struct gs_id *node, uint64_t since_ms)
{
    bool silent = false;

    GS_LIST_EACH_ENTRY(struct link, l, &o->links, in_all) {
        if (!gs_id_eq(&l->peer->node, node) || h2_heard_ms(l->mux) > since_ms)
            continue;
        silent = true;
        if (h2_heard_ms(l->mux) == 0)
            continue;
        ping(l);
        h2_suspect(l->mux);
        l->alarmed_ms = l->alarmed_ms ?: o->worker->loop->now_ms;
        watch_later(o);
    }
    if (silent)
        node_unreachable(o, node);
}

static struct mux_request
request_on(const struct link *l, const struct mesh_target *to)
{
    const struct caller_name *caller = worker_caller(l->out->worker, to->caller);
    bool names_account = l->level != TRUST_PLAINTEXT && l->caller != caller->identity;

    return (struct mux_request){ .authority = to->authority,
                                 .service = to->service,
                                 .caller = gs_slice_str(caller->name),
                                 .account = gs_slice_str(names_account ? caller->account : NULL),
                                 .is_tcp = to->is_tcp,
                                 .client = to->client,
                                 .source = to->source,
                                 .withdraw = to->withdraw };
}

struct stream *
mesh_out_open(struct mesh_out *o, const struct mesh_target *to, const struct stream_sink_ops *ops,
              void *sink)
{
    struct link *l = use_link(o, to);
    struct mux_request r;

    if (!l)
        return NULL;
    l->has_served_callers = true;
    r = request_on(l, to);
    return mux_open(l->mux, &r, ops, sink);
}

struct side *
mesh_out_ask_bid(struct mesh_out *o, const struct mesh_target *to, struct gs_slice hashes,
                 struct side *reply)
{
    const struct link *l = use_link(o, to);
    struct mux_request r;

    if (!l)
        return NULL;
    r = request_on(l, to);
    return mux_ask_bid(l->mux, &r, hashes, reply);
}

struct side *
mesh_out_call(struct mesh_out *o, const struct mesh_target *to, const struct head *h,
              struct side *reply)
{
    const struct link *l = use_link(o, to);

    return l ? mux_call(l->mux, h->method, gs_slice_str(GS_ID_TEXT_OF(&to->node)), h->path, reply)
             : NULL;
}
