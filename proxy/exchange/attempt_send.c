/* attempt_send.c - the step SEND: passes the head of an attempt to its connection, and then the
 * body that has arrived so far. */
#include "proxy/exchange/exchange.h"

#include "proxy/agents/agents.h"
#include "proxy/authz/enforce.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/egress.h"
#include "proxy/exchange/holder.h"
#include "proxy/exchange/inner.h"
#include "proxy/exchange/origin.h"
#include "proxy/exchange/request.h"
#include "proxy/exchange/tunnel.h"

/* Checks the address that a connection to an external server has reached. Returns false if that
 * address is forbidden, in which case the exchange has failed. */
static bool
admit_origin(struct exchange *x, struct upstream *conn)
{
    const char *details;
    enum reason r;

    x->attempt.peer = upstream_peer(conn);
    r = egress_check(x, &details);
    if (r == REASON_NONE)
        return true;
    pool_retire(x->worker->upstream.pool, conn);
    upstream_stream_ended(conn);
    x->worker->upstream.failure = details;
    attempt_give_up(x, r);
    return false;
}

static inline bool
leaves_unencrypted(const struct exchange *x, const struct upstream *conn)
{
    return !x->attempt.endpoint->local && conn && !upstream_is_encrypted(conn);
}

static inline struct side *
open_upstream(struct exchange *x, struct upstream *conn, const struct head *h)
{
    char identity[ENFORCE_IDENTITY_MAX] GS_UNINITIALIZED;
    struct upstream_request request = { h, enforce_identity(x, identity) };

    return conn ? upstream_open(conn, &request, agents_response_side(x))
                : inner_open(x, h, agents_response_side(x));
}

/* Connections copy what they need of a head. So the attempt's head, which may have a key, need not
 * outlive this function. */
static struct side *
open_with_own_head(struct exchange *x, struct upstream *conn)
{
    _Alignas(16) char bytes[EXCHANGE_ARENA_BYTES] GS_UNINITIALIZED;
    struct request_of_attempt r GS_UNINITIALIZED;
    struct gs_arena scratch;
    struct side *upstream;
    struct field claim;

    gs_arena_init(&scratch, bytes, sizeof(bytes), 2 * sizeof(bytes));
    claim = exchange_is_to_holder(x) ? holder_describe_call(x, retries_have_usable(x), &scratch)
                                     : agents_claim(x, &scratch);
    r = request_for_attempt(x, claim, &scratch);
    upstream = open_upstream(x, conn, &r.head);
    gs_arena_fini(&scratch);
    return agents_request_side(x, r.names, upstream);
}

struct step_result
attempt_send(struct exchange *x)
{
    struct attempt *a = &x->attempt;
    struct upstream *conn = a->connection; /* NULL if the target is a service of the mesh */

    if (!GS_HOLDS(x->body.state == BODY_KEPT)) {
        if (conn)
            upstream_stream_ended(conn);
        attempt_give_up(x, REASON_OWN_FAULT);
        return step_then(THEN_ENDED);
    }
    if (x->paced && !enforce_before_send(x)) {
        if (conn)
            upstream_stream_ended(conn);
        return step_then(THEN_ENDED);
    }
    if (a->endpoint->origin && conn && !admit_origin(x, conn))
        return step_then(THEN_ENDED);
    /* Other callers would inherit a login that holds for the whole connection. */
    if (conn && (a->endpoint->origin || a->endpoint->local) && origin_logs_in(&x->head))
        pool_retire(x->worker->upstream.pool, conn);
    gs_fsm_move(&x->fsm, X_SENT);
    a->connected_ns = x->worker->loop->now_ns;
    /* A reused connection may turn out to be stale, and then the request is sent again. A new
     * HTTP/2 connection counts as reused too, because it may get a GOAWAY before its first
     * response. */
    a->reused =
        conn && (conn->reused || (conn->protocol == &upstream_http2 && retries_may_resend(x)));
    a->mesh = conn && conn->mesh;
    a->is_inner = !conn || exchange_is_to_holder(x);
    a->is_full = a->got_429 = a->lacks_object = false;
    a->protocol = conn ? conn->protocol : &inner_protocol;
    agents_on_send(x);
    a->upstream = request_differs_for_attempt(x) ? open_with_own_head(x, conn)
                                                 : open_upstream(x, conn, &x->head);
    if (x->head.is_connect) {
        tunnel_open(x, conn);
        return step_then(THEN_NEXT);
    }
    if (x->cell && (source_is_plaintext(&x->route.source) || leaves_unencrypted(x, conn)))
        stat_add(&x->cell->plaintext, 1);
    x->body.unsent = (uint32_t)x->body.kept.len;
    body_send(x, false);
    /* Reading from the client may have stopped while there was no connection. */
    if (!x->request_ended)
        side_resume(x->downstream);
    return step_then(THEN_NEXT);
}
