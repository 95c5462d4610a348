/* server_time.c - the parts of a client's HTTP/1 connection that do not parse or write messages:
 * its timeouts, the refusal of malformed requests, its drain and hand-over to the next process, and
 * what it charges to the memory limit. The connection has one timer, whose meaning depends on the
 * state. */
#include "proxy/http/server_parts.h"

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/limits/io.h>
#include <gossamer/limits/requests.h>

#define LEFT_AT_ONCE_MS 20

/* Handles the timer after the request has ended. Closes the connection if output waits and the
 * client has read none of it for body_idle_ms. */
static void
slow_client_timer(struct server_conn *c)
{
    uint64_t most = c->opts->body_idle_ms;
    bool waits = c->conn.stream->queue.bytes > 0 && most > 0;

    if (!waits || c->conn.stream->sent != c->sent_before) {
        c->sent_before = c->conn.stream->sent;
        c->input_ms = c->loop->now_ms;
    } else if (c->loop->now_ms - c->input_ms >= most) {
        server_close(c, REASON_CLIENT_STALLED, true);
        return;
    }
    /* If no output waits, the timer is not needed for this check. watch_client() arms it again when
     * output waits. */
    server_arm_busy(c, waits ? c->input_ms + most - c->loop->now_ms : 0);
}

/* Returns true if the request has only just arrived. A client that closes its connection right
 * after sending has not given up waiting. It simply needs no response, so its request is still
 * served. */
static bool
has_just_sent(const struct server_conn *c)
{
    return gs_fsm_is(&c->fsm, CONN_BUSY) && c->response_state == RESPONSE_AWAITED &&
           c->loop->now_ms - c->input_ms < LEFT_AT_ONCE_MS;
}

void
server_watch_leaving(struct server_conn *c)
{
    c->has_left = has_just_sent(c) && stream_peer_left(c->conn.stream);
    server_arm(c, has_just_sent(c) ? LEFT_CHECK_MS : LEFT_FIRST_MS);
}

/* A client that gives up and one that only half-closes send the same FIN. The kernel can show the
 * difference, but not for a client in a container, in a pod or on another host. The time is a
 * sign: a program such as `nc -N` half-closes as soon as it has sent its request, while a client
 * that gives up has waited first. */
bool
server_fin_is_late(const struct server_conn *c)
{
    bool waits = gs_fsm_is(&c->fsm, CONN_BUSY) && c->request_state == REQUEST_ENDED &&
                 c->response_state != RESPONSE_ENDED && !c->switched;

    return waits && !c->shut && c->loop->now_ms - c->request_end_ms > HALF_CLOSE_MS;
}

/* Every response begins alike, so its first bytes can be sent before it is known. A closed socket
 * answers them with a reset. They go one at a time, because a relay in between, such as Docker's
 * for a published port, notices that its client has left only at a later write. */
static void
send_early_byte(struct server_conn *c)
{
    const struct gs_slice start = GS_SLICE("HTTP/1.");

    if (c->is_in_doubt && c->response_state == RESPONSE_AWAITED && c->early_bytes < start.len)
        stream_write_slice(c->conn.stream, gs_slice(start.ptr + c->early_bytes++, 1));
}

bool
server_test_client(struct server_conn *c)
{
    /* Another node never half-closes, and a response that has begun has no bytes to spare. */
    c->is_in_doubt = !c->opts->client_drains && c->response_state == RESPONSE_AWAITED;
    send_early_byte(c);
    return c->is_in_doubt;
}

bool
server_is_abandoned(const struct server_conn *c)
{
    bool owes = (gs_fsm_is(&c->fsm, CONN_BUSY) && c->response_state != RESPONSE_ENDED) ||
                c->conn.stream->queue.bytes > 0;

    return owes && !c->switched && !has_just_sent(c) && stream_peer_left(c->conn.stream);
}

bool
http_waits_for_upstream(const struct http_server_options *o, uint64_t blocked_ms)
{
    return o->stream_idle_ms == 0 && blocked_ms < UPLOAD_BLOCKED_MS;
}

static void
body_timer(struct server_conn *c)
{
    uint64_t idle = c->loop->now_ms - c->input_ms;
    enum reason why = REASON_BODY_TIMEOUT;

    if (c->shut && server_is_abandoned(c)) {
        server_close(c, REASON_CLIENT_LEFT, true);
        return;
    }
    send_early_byte(c);
    if (c->request_state == REQUEST_ENDED || (c->switched && c->response_state != RESPONSE_ENDED)) {
        slow_client_timer(c);
        return;
    }
    if (c->expects_100 || c->opts->body_idle_ms == 0)
        idle = 0;
    if (idle < c->opts->body_idle_ms || c->opts->body_idle_ms == 0) {
        server_arm_busy(c, c->opts->body_idle_ms - idle);
        return;
    }
    /* If the handler has no room, the upstream has stopped reading, so the client is not to
     * blame. That also holds if it has a little room again, but too little to resume. */
    if (c->request && (c->is_paused || side_room(c->request) == 0))
        why = REASON_RESPONSE_TIMEOUT;
    if (why == REASON_RESPONSE_TIMEOUT && http_waits_for_upstream(c->opts, idle)) {
        server_arm_busy(c, c->opts->body_idle_ms);
        return;
    }
    if (c->response_state == RESPONSE_AWAITED)
        server_reset_request(c, why);
    else
        server_close(c, why, true);
}

/* No request is in flight. If the end of a response still waits in the queue, give the client time
 * to read it, because closing would drop it. */
static void
idle_timer(struct server_conn *c)
{
    if (c->handing_over && gs_fsm_is(&c->fsm, CONN_IDLE) && c->conn.stream->queue.bytes == 0) {
        server_try_hand_over(c);
        return;
    }
    if (c->conn.stream->queue.bytes == 0) {
        server_close(c, REASON_IDLE, false);
        return;
    }
    if (c->conn.stream->sent != c->sent_before || c->relays)
        c->input_ms = c->loop->now_ms;
    else if (c->loop->now_ms - c->input_ms >= c->opts->body_idle_ms) {
        server_close(c, REASON_CLIENT_STALLED, true);
        return;
    }
    c->sent_before = c->conn.stream->sent;
    server_arm(c, LINGER_MS);
}

void
server_on_timer(struct gs_timer *t)
{
    struct server_conn *c = GS_CONTAINER(t, struct server_conn, timer);

    switch ((enum conn_state)c->fsm.state) {
    case CONN_IDLE:
    case CONN_LINGER:
        idle_timer(c);
        break;
    case CONN_HEAD:
        server_refuse(c, REASON_HEAD_TIMEOUT, NULL);
        break;
    case CONN_BUSY:
        if (!c->relays)
            body_timer(c);
        break;
    default:
        break;
    }
}

void
server_refuse_silently(struct server_conn *c, enum reason r)
{
    h1_fini(&c->codec);
    if (c->conn.handler->refused)
        c->conn.handler->refused(&c->conn, r, "neither HTTP/1 nor HTTP/2", GS_SLICE_NONE);
    server_linger(c);
}

/* Closes the connection without lingering, if that is safe. A client sends nothing after a request
 * with `Connection: close` (RFC 9112 9.6), so a small response need not wait for the client's FIN.
 * This applies only to a plain socket. */
void
server_close_if_last(struct server_conn *c)
{
    struct stream *s = c->conn.stream;

    if (!c->is_last || !gs_fsm_is(&c->fsm, CONN_LINGER) || c->feeding || c->pipelined.len > 0)
        return;
    if (!s->ops->detach || s->sent + s->queue.bytes > STREAM_JOIN_BYTES)
        return;
    stream_flush(s);
    if (s->queue.bytes == 0)
        server_close(c, REASON_NONE, false);
}

/* ---- drain ---- */

static struct server_conn *
of_conn(struct conn *c)
{
    return GS_CONTAINER(c, struct server_conn, conn);
}

static void
abort_conn(struct conn *base, enum reason why)
{
    server_close(of_conn(base), why, true);
}

static void
drain(struct conn *base)
{
    struct server_conn *c = of_conn(base);

    c->handing_over = false;
    if (c->opts->client_drains) {
        if (gs_fsm_is(&c->fsm, CONN_IDLE))
            server_arm(c, DRAIN_PEER_MS);
        return;
    }
    if (!gs_fsm_is(&c->fsm, CONN_IDLE) || c->pipelined.len > 0 || stream_stale(c->conn.stream))
        return; /* A request is in progress or has just arrived, and it will be the last one. */
    if (c->conn.stream->queue.bytes > 0)
        server_linger(c); /* a response is still being sent */
    else if (c->opts->drain_idle_ms > 0)
        server_arm(c, c->opts->drain_idle_ms);
    else
        server_close(c, REASON_DRAINING, false);
}

/* ---- passing a connection on ---- */

int
server_detach(struct side *response)
{
    struct server_conn *c = GS_CONTAINER(response, struct server_conn, response);
    int fd;

    if (c->conn.stream->queue.bytes > 0)
        return -1;
    fd = stream_detach(c->conn.stream);
    server_close(c, REASON_NONE, false);
    return fd;
}

/* Passes the socket to the next process. For a tunnel, that process also gets the text "HOST:PORT".
 * A blank and conn.lease follow if that holds for the connection's further requests. */
static void
pass_descriptor(struct server_conn *c)
{
    const char *tunnel = c->conn.destination ? c->conn.destination : "";
    char text[HOST_BYTES_MAX + 40];

    if ((tunnel[0] || c->conn.has_fixed_lease) && c->conn.lease != 0) {
        (void)snprintf(text, sizeof(text), "%s %" PRIu64, tunnel, c->conn.lease);
        tunnel = text;
    }
    c->opts->hand_over(c->conn.handler, server_detach(&c->response), tunnel);
}

/* Hands an idle connection over to the next process, once its output is sent. If the client has
 * already pipelined its next request, the connection is drained instead, because such a client may
 * never pause between two requests. */
void
server_try_hand_over(struct server_conn *c)
{
    stream_flush(c->conn.stream);
    if (c->pipelined.len > 0 || c->conn.stream->failed) {
        conn_drain(&c->conn.link);
    } else if (c->conn.stream->queue.bytes > 0) {
        c->input_ms = c->loop->now_ms;
        server_arm(c, LINGER_MS);
    } else {
        pass_descriptor(c);
    }
}

static void
hand_over(struct conn *base)
{
    struct server_conn *c = of_conn(base);

    c->handing_over = true;
    if (gs_fsm_is(&c->fsm, CONN_IDLE))
        server_try_hand_over(c);
}

struct conn *
server_conn_base(struct server_conn *c)
{
    return &c->conn;
}

void
server_conn_resume(struct server_conn *c, const char *tunnel)
{
    const char *blank = strchr(tunnel, ' ');

    c->is_adopted = true;
    if (blank)
        (void)gs_slice_to_u64(gs_slice_str(blank + 1), &c->conn.lease);
    c->conn.has_fixed_lease = blank == tunnel;
    if (tunnel[0] != '\0' && blank != tunnel)
        c->conn.destination = gs_slice_dup(gs_slice_before(gs_slice_str(tunnel), ' '));
    server_arm(c, c->opts->idle_ms);
}

/* ---- rejected requests ---- */

/* Malformed input: respond with the reason, and close. */
void
server_refuse(struct server_conn *c, enum reason r, const char *details)
{
    char id[REQUEST_ID_BYTES];

    h1_fini(&c->codec);
    local_reply_make_id(&c->loop->rng, id);
    if (c->conn.handler->refused)
        c->conn.handler->refused(&c->conn, r, details, gs_slice(id, sizeof(id)));
    if (gs_fsm_is(&c->fsm, CONN_IDLE))
        gs_fsm_move(&c->fsm, CONN_HEAD);
    c->keep_alive = false;
    c->minor = 1;
    c->is_head = false;
    c->response_state = RESPONSE_AWAITED;
    local_reply_send(&c->response, &(struct local_reply){ .reason = r,
                                                          .details = details,
                                                          .via = c->opts->via,
                                                          .id = gs_slice(id, sizeof(id)),
                                                          .outcome = c->opts->refused_outcome });
    server_linger(c);
}

/* ---- the memory limit ---- */

static struct conn_usage
usage(struct conn *base)
{
    struct server_conn *c = of_conn(base);
    struct stream *s = base->stream;
    struct conn_usage u = { .idle = !gs_fsm_is(&c->fsm, CONN_BUSY) };
    /* `input` is what the connection holds of a later request. That request may be for another
     * endpoint, so the last response's endpoint is not used then. */
    size_t input = c->charged + h1_held(&c->codec);

    if (gs_fsm_is(&c->fsm, CONN_CLOSING))
        return (struct conn_usage){ 0 };
    u.bytes = input + stream_held(s) + side_held(c->request);
    u.endpoint = side_endpoint(c->request);
    if (!u.endpoint && input == 0)
        u.endpoint = c->endpoint;
    u.stalled_ms = stream_stalled_ms(s);
    u.quiet_ms = side_waits_for_memory(c->request) ? 0 : stream_quiet_ms(s, c->input_ms);
    /* Without a request in flight, no server is involved, so the whole wait is the client's. */
    if (u.idle && u.bytes > 0 && u.stalled_ms < u.quiet_ms)
        u.stalled_ms = u.quiet_ms;
    return u;
}

static void
shed(struct conn *base)
{
    struct server_conn *c = of_conn(base);
    bool can_respond =
        c->charged == 0 && !stream_has_unsent(c->conn.stream) && !c->opts->client_drains;

    if (can_respond && gs_fsm_is(&c->fsm, CONN_HEAD))
        server_refuse(c, REASON_MEMORY, NULL);
    else if (can_respond && c->request && c->response_state == RESPONSE_AWAITED)
        server_reset_request(c, REASON_MEMORY);
    else
        server_close(c, REASON_MEMORY, true);
}

static bool
waits_for_client(struct conn *base)
{
    struct server_conn *c = of_conn(base);

    if (gs_fsm_is(&c->fsm, CONN_CLOSING) || (c->relays && gs_fsm_is(&c->fsm, CONN_BUSY)))
        return false;
    if (c->conn.stream->queue.bytes > 0)
        return stream_stalled_ms(base->stream) >= OVERLOAD_CHECK_MS;
    if (!gs_fsm_is(&c->fsm, CONN_BUSY) || c->has_left)
        return true;
    return c->request_state == REQUEST_RECEIVING && !c->switched &&
           c->loop->now_ms - c->input_ms >= OVERLOAD_CHECK_MS;
}

const struct conn_protocol server_protocol = {
    .drain = drain,
    .hand_over = hand_over,
    .abort = abort_conn,
    .shed = shed,
    .usage = usage,
    .waits_for_client = waits_for_client,
};
