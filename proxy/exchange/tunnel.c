/* tunnel.c - prepares, counts and times out an exchange that carries a TCP connection. One timer
 * per connection covers the idle timeout, the maximum lifetime, and the reports in the access log
 * that the connection is still open. */
#include "proxy/exchange/tunnel.h"

#include <gossamer/limits/http.h>
#include <gossamer/workload.h>

#include "proxy/accept/callers.h"
#include "proxy/tcp/detect.h"
#include "proxy/exchange/sample.h"

#define HANG_UP_MS 1000 /* a server that closes a connection this soon may have refused it */

struct tunnel_state { /* in the arena of its exchange */
    struct exchange *x;
    struct endpoint_state *balanced; /* its endpoint if this node has chosen it, or else NULL */
    /* The statistics counters of the exchange and of its attempt. Each may be NULL. */
    struct stat_cell *cells[2];
    struct gs_timer timer; /* for the earliest of the times below */
    uint64_t opened_ms, active_ms;
    uint64_t idle_ms, lifetime_ms; /* limits; 0: none */
    uint64_t report_ms;            /* when the access log next reports the connection as open */
    bool reported;
    /* The connection leaves the mesh unencrypted, so it counts as plaintext unless the client
     * begins with TLS. */
    bool may_be_plaintext;
    bool awaits_server; /* `disguise` is in use, and has not seen the server's first bytes */
    /* Detects HTTP requests among the bytes, if they go to a local instance that may accept
     * HTTP. */
    struct detect_disguise disguise;
};

/* ---- connecting ---- */

/* Returns the policy without connectionPool.http, which does not apply to TCP, as in Istio. */
static const struct connection_policy *
without_http_limits(const struct connection_policy *from, struct gs_arena *arena)
{
    struct connection_policy *p = gs_arena_alloc(arena, sizeof(*p));

    *p = *from;
    p->max_pending = p->max_requests = 0;
    return p;
}

static bool
needs_http(const struct subset *s)
{
    if (s->connections && (s->connections->max_pending > 0 || s->connections->max_requests > 0))
        return true;
    return s->balance &&
           (s->balance->hash.source == HASH_FIELD || s->balance->hash.source == HASH_COOKIE);
}

static bool
is_probed_in_plaintext(const struct snapshot *root, const struct endpoint *e)
{
    const struct workload_pod *pod =
        e->local ? workload_table_pod_at(root->workloads, &e->addr) : NULL;

    return pod && GS_ANY(i, pod->plain_port_count, pod->plain_ports[i] == e->addr.port);
}

/* May TLS pass to a port whose name suggests HTTP? It may not if the instance serves plain HTTP
 * there, or gets claims in headers, because it would trust such a header that a client has hidden
 * inside TLS. */
bool
tunnel_may_be_tls(const struct exchange *x)
{
    if (trackers_evidence(x->root->trackers, x->attempt.endpoint->tracker)->speaks_http)
        x->worker->upstream.failure =
            "it has responded to plain HTTP; for TLS, set appProtocol: https";
    else if (is_probed_in_plaintext(x->root, x->attempt.endpoint))
        x->worker->upstream.failure = "its probe uses plain HTTP; for TLS, set appProtocol: https";
    else if (x->route.service->claim_header_count > 0)
        x->worker->upstream.failure = "it gets claims in headers; for TLS, set appProtocol: https";
    else if (x->route.subset->tls || (!x->route.inbound && needs_http(x->route.subset)))
        x->worker->upstream.failure =
            "its DestinationRule needs HTTP; for TLS, set appProtocol: https";
    else
        return true;
    return false;
}

void
tunnel_prepare(struct exchange *x)
{
    struct upstream_options *o = &x->attempt.waiter.options;
    struct gs_slice client = GS_SLICE("");

    if (x->route.source.anonymous && !x->attempt.endpoint->local && !x->attempt.endpoint->origin)
        client =
            callers_write_client(&x->route.source, gs_arena_bytes(&x->arena, CALLERS_CLIENT_TEXT));
    o->protocol = &upstream_http1;
    o->client = client;
    o->tunnel_key = gs_hash(client.ptr, client.len, x->worker->opts->seed) | 1;
    if (o->policy)
        o->policy = without_http_limits(o->policy, &x->arena);
}

/* ---- time ---- */

static void
arm(struct tunnel_state *t)
{
    struct gs_loop *loop = t->x->worker->loop;
    uint64_t due_ms = t->report_ms;

    if (t->idle_ms > 0 && t->active_ms + t->idle_ms < due_ms)
        due_ms = t->active_ms + t->idle_ms;
    if (t->lifetime_ms > 0 && t->opened_ms + t->lifetime_ms < due_ms)
        due_ms = t->opened_ms + t->lifetime_ms;
    gs_loop_arm(loop, &t->timer, due_ms - loop->now_ms);
}

/* Ends the connection with a reset to both sides, because neither side has finished sending. */
static void
cut(struct exchange *x, enum reason r)
{
    x->result.reason = r;
    side_reset(x->downstream, r);
    side_reset(&x->request, r);
}

static void
on_timer(struct gs_timer *timer)
{
    struct tunnel_state *t = GS_CONTAINER(timer, struct tunnel_state, timer);
    struct worker *w = t->x->worker;
    uint64_t now_ms = w->loop->now_ms;

    if (t->idle_ms > 0 && now_ms - t->active_ms >= t->idle_ms) {
        cut(t->x, REASON_TCP_IDLE);
        return;
    }
    if (t->lifetime_ms > 0 && now_ms - t->opened_ms >= t->lifetime_ms) {
        cut(t->x, REASON_TCP_EXPIRED);
        return;
    }
    if (now_ms >= t->report_ms) {
        access_log_open(w->access, t->x, t->reported ? ACCESS_STILL_OPEN : ACCESS_OPEN);
        t->reported = true;
        t->report_ms = now_ms + TCP_REPORT_AGAIN_MS;
    }
    arm(t);
}

/* ---- counting ---- */

static void
count(struct tunnel_state *t, enum stat_tcp which, uint64_t n)
{
    for (size_t i = 0; i < GS_COUNT(t->cells); i++) {
        if (t->cells[i])
            stat_add(&t->cells[i]->tcp[which], n);
    }
}

void
tunnel_open(struct exchange *x, struct upstream *conn)
{
    const struct connection_policy *policy = x->route.inbound ? NULL : x->route.subset->connections;
    const struct endpoint *e = x->attempt.endpoint;
    struct tunnel_state *t = x->tunnel = gs_arena_alloc(&x->arena, sizeof(*t));
    uint64_t now_ms = x->worker->loop->now_ms;
    bool in_clear = !e->local && !upstream_is_encrypted(conn);

    *t = (struct tunnel_state){ .x = x,
                                .cells = { x->cell, x->attempt.cell },
                                .opened_ms = now_ms,
                                .active_ms = now_ms,
                                .idle_ms = policy ? policy->tcp_idle_ms : 0,
                                .lifetime_ms = policy ? policy->lifetime_ms : 0,
                                .report_ms = now_ms + TCP_REPORT_MS,
                                .may_be_plaintext = x->cell && in_clear && e->origin };
    t->balanced = exchange_is_balanced(x) ? worker_endpoint(x->worker, e) : NULL;
    t->awaits_server = e->local && e->protocol != WORKLOAD_TCP;
    if (!t->awaits_server)
        t->disguise.state = DISGUISE_NONE;
    count(t, STAT_TCP_OPENED, 1);
    if (x->cell && (source_is_plaintext(&x->route.source) || (in_clear && !e->origin)))
        stat_add(&x->cell->plaintext, 1);
    gs_timer_init(&t->timer, on_timer);
    arm(t);
    side_head(&x->response, &(struct head){ .status = 200,
                                            .phrase = GS_SLICE("Connection established"),
                                            .tunnel = TUNNEL_BYTES });
}

/* Returns true if these bytes might be an HTTP request with forged claim headers, which are the
 * headers in which an instance gets the claims of a verified token. The caller's node already
 * watches TCP connections for forged identity headers, but it cannot look for claim headers,
 * because it does not have their names. */
static bool
may_forge_claims(struct tunnel_state *t, struct gs_slice bytes)
{
    bool may_be_request;

    if (t->disguise.state == DISGUISE_NONE)
        return false;
    may_be_request = detect_disguise(&t->disguise, bytes) || t->disguise.state == DISGUISE_NAME ||
                     t->disguise.state == DISGUISE_REST;
    return may_be_request && t->x->user;
}

bool
tunnel_received(struct tunnel_state *t, struct gs_slice bytes)
{
    if (may_forge_claims(t, bytes)) {
        t->x->result.details = "these bytes may be a request, whose tokens cannot be verified";
        cut(t->x, REASON_DENIED);
        return false;
    }
    if (t->may_be_plaintext && bytes.ptr[0] != TLS_HANDSHAKE)
        stat_add(&t->x->cell->plaintext, 1);
    t->may_be_plaintext = false;
    t->active_ms = t->x->worker->loop->now_ms;
    count(t, STAT_TCP_RECEIVED, bytes.len);
    result_tunnel_moved(t->x);
    return true;
}

void
tunnel_sent(struct tunnel_state *t, struct gs_slice bytes)
{
    if (t->awaits_server)
        detect_disguise_on_server(&t->disguise, bytes);
    t->awaits_server = false;
    t->active_ms = t->x->worker->loop->now_ms;
    count(t, STAT_TCP_SENT, bytes.len);
    result_tunnel_moved(t->x);
}

/* A database at its limit accepts a connection, sends "too many clients" and closes it. It then has
 * the fewest connections, and so would attract all new ones. A server that ends each connection
 * after one answer looks the same, but then so do its peers, and no traffic moves. */
void
tunnel_hung_up(struct tunnel_state *t)
{
    if (t->balanced && t->x->worker->loop->now_ms < t->opened_ms + HANG_UP_MS)
        sample_result(t->x, t->balanced->evidence, BALANCE_CLIENT_ERROR);
}

void
tunnel_close(struct exchange *x, enum reason r)
{
    struct tunnel_state *t = x->tunnel;

    x->tunnel = NULL;
    gs_loop_disarm(x->worker->loop, &t->timer);
    count(t, STAT_TCP_CLOSED, 1);
    count(t, STAT_TCP_CLOSED_MS, x->worker->loop->now_ms - t->opened_ms);
    if (r == REASON_UPSTREAM_CUT)
        x->result.details = "the connection to the endpoint was reset or lost";
}
