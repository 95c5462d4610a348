/* server_time.c - timeouts of a client's connection, and its part in a drain and in budgets. */
#include "proxy/http/server_parts.h"

#include <gossamer/base/alloc.h>

/* The request has ended, and the client should be reading the response. */
static void
slow_client_timer(struct server_conn *c)
{
    uint64_t most = c->opts->body_idle_ms;
    bool waits = c->stream->queue.bytes > 0 && most > 0;

    if (!waits || c->stream->sent != c->sent_before) {
        c->sent_before = c->stream->sent;
        c->input_ms = c->loop->now_ms;
    } else if (c->loop->now_ms - c->input_ms >= most) {
        server_close(c, REASON_CLIENT_STALLED, true);
        return;
    }
    /* While nothing waits, watch_client() arms the timer again. */
    server_arm_busy(c, waits ? c->input_ms + most - c->loop->now_ms : 0);
}

static void
body_timer(struct server_conn *c)
{
    uint64_t idle = c->loop->now_ms - c->input_ms;
    enum reason why = REASON_BODY_TIMEOUT;

    if (c->shut && !c->switched && stream_peer_left(c->stream)) {
        server_close(c, REASON_CLIENT_LEFT, true);
        return;
    }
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
    /* If there is no room, the upstream does not read. */
    if (c->request && side_room(c->request) == 0)
        why = REASON_RESPONSE_TIMEOUT;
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
    if (c->handing_over && gs_fsm_is(&c->fsm, CONN_IDLE) && c->stream->queue.bytes == 0) {
        server_try_hand_over(c);
        return;
    }
    if (c->stream->queue.bytes == 0) {
        server_close(c, REASON_IDLE, false);
        return;
    }
    if (c->stream->sent != c->sent_before)
        c->input_ms = c->loop->now_ms;
    else if (c->loop->now_ms - c->input_ms >= c->opts->body_idle_ms) {
        server_close(c, REASON_CLIENT_STALLED, true);
        return;
    }
    c->sent_before = c->stream->sent;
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
        body_timer(c);
        break;
    default:
        break;
    }
}

/* ---- drain ---- */

void
server_conn_drain(struct gs_list *link)
{
    struct server_conn *c = GS_LIST_ENTRY(link, struct server_conn, link);

    c->draining = true;
    c->handing_over = false;
    if (c->opts->client_drains) {
        if (gs_fsm_is(&c->fsm, CONN_IDLE))
            server_arm(c, DRAIN_PEER_MS);
        return;
    }
    if (!gs_fsm_is(&c->fsm, CONN_IDLE) || c->pipelined.len > 0 || stream_stale(c->stream))
        return; /* the next request has arrived, and will be the last */
    if (c->stream->queue.bytes > 0)
        server_linger(c); /* a response is still being sent */
    else if (c->opts->drain_idle_ms > 0)
        server_arm(c, c->opts->drain_idle_ms);
    else
        server_close(c, REASON_DRAINING, false);
}

void
server_conn_abort(struct gs_list *link)
{
    server_close(GS_LIST_ENTRY(link, struct server_conn, link), REASON_DRAINING, true);
}

bool
server_conn_is_draining(struct gs_list *link)
{
    return GS_LIST_ENTRY(link, struct server_conn, link)->draining;
}

/* ---- passing a connection on ---- */

int
server_detach(struct side *response)
{
    struct server_conn *c = GS_CONTAINER(response, struct server_conn, response);
    int fd;

    if (c->stream->queue.bytes > 0)
        return -1;
    fd = stream_detach(c->stream);
    server_close(c, REASON_NONE, false);
    return fd;
}

/* A client that pipelines may never be between two requests, so it drains instead. */
void
server_try_hand_over(struct server_conn *c)
{
    stream_flush(c->stream);
    if (c->pipelined.len > 0) {
        server_conn_drain(&c->link);
    } else if (c->stream->queue.bytes > 0) {
        c->input_ms = c->loop->now_ms;
        server_arm(c, LINGER_MS);
    } else {
        c->opts->hand_over(c->opts->handler, server_detach(&c->response),
                           c->tunnel ? c->connected : "");
    }
}

void
server_conn_hand_over(struct gs_list *link)
{
    struct server_conn *c = GS_LIST_ENTRY(link, struct server_conn, link);

    c->handing_over = true;
    if (gs_fsm_is(&c->fsm, CONN_IDLE))
        server_try_hand_over(c);
}

void
server_conn_resume(struct server_conn *c, const char *tunnel)
{
    c->tunnel = tunnel[0] != '\0';
    c->connected = c->tunnel ? gs_strdup(tunnel) : NULL;
    server_arm(c, c->opts->idle_ms);
}

/* ---- budgets ---- */

#define EVICT_SAMPLE 64    /* connections that are compared */
#define EVICT_SCAN_MAX 512 /* and looked at to find them */

struct conn_usage
server_conn_usage(struct gs_list *link)
{
    struct server_conn *c = GS_LIST_ENTRY(link, struct server_conn, link);
    uint64_t progress;

    if (gs_fsm_is(&c->fsm, CONN_CLOSING))
        return (struct conn_usage){ 0 };
    progress = c->stream->sent + c->input_ms;
    if (progress != c->progress || c->progress_ms == 0)
        c->progress_ms = c->loop->now_ms;
    c->progress = progress;
    return (struct conn_usage){ .bytes = c->charged + h1_held(&c->codec) + stream_held(c->stream) +
                                         side_held(c->request),
                                .stalled = gs_fsm_is(&c->fsm, CONN_HEAD) ||
                                           c->loop->now_ms - c->progress_ms >= BUDGET_CHECK_MS,
                                .idle = !gs_fsm_is(&c->fsm, CONN_BUSY) };
}

struct http_handler *
server_conn_handler(struct gs_list *link)
{
    return GS_LIST_ENTRY(link, struct server_conn, link)->opts->handler;
}

void
server_conn_shed(struct gs_list *link)
{
    struct server_conn *c = GS_LIST_ENTRY(link, struct server_conn, link);
    bool can_respond = c->charged == 0 && stream_held(c->stream) == 0 && !c->opts->client_drains;

    if (can_respond && gs_fsm_is(&c->fsm, CONN_HEAD))
        server_refuse(c, REASON_MEMORY, NULL);
    else if (can_respond && c->request && c->response_state == RESPONSE_AWAITED)
        server_reset_request(c, REASON_MEMORY);
    else
        server_close(c, REASON_MEMORY, true);
}

/* Does it wait for its client, and not for a response? */
static bool
waits_for_client(struct server_conn *c)
{
    if (gs_fsm_is(&c->fsm, CONN_CLOSING))
        return false;
    if (c->stream->queue.bytes > 0)
        return server_conn_usage(&c->link).stalled;
    return !gs_fsm_is(&c->fsm, CONN_BUSY) ||
           (c->request_state == REQUEST_RECEIVING && !c->switched &&
            c->loop->now_ms - c->input_ms >= BUDGET_CHECK_MS);
}

/* Of equal ones, the first. One that has never got a response goes before one that has. */
static struct server_conn *
pick_victim(struct server_conn *const *sample, size_t count)
{
    size_t best = 0, best_rank = 0;

    for (size_t i = 0; i < count; i++) {
        size_t rank = sample[i]->stream->sent == 0 && i < count / 2;

        for (size_t k = 0; k < count; k++)
            rank += memcmp(sample[i]->client.ip, sample[k]->client.ip,
                           sizeof(sample[i]->client.ip)) == 0
                        ? 2
                        : 0;
        if (rank > best_rank) {
            best = i;
            best_rank = rank;
        }
    }
    return sample[best];
}

bool
server_evict(struct gs_list *conns, const struct http_handler *only)
{
    struct server_conn *sample[EVICT_SAMPLE], *victim;
    size_t count = 0, scanned = 0, closing = 0;
    struct gs_list busy; /* they go to the end, so that the next call looks at others */

    gs_list_init(&busy);
    GS_LIST_EACH_SAFE(n, conns) {
        struct server_conn *c = GS_LIST_ENTRY(n, struct server_conn, link);

        if (count == EVICT_SAMPLE || scanned++ == EVICT_SCAN_MAX)
            break;
        closing += (!only || c->opts->handler == only) && c->stream->closing;
        if ((!only || c->opts->handler == only) && waits_for_client(c)) {
            (void)server_client_addr(&c->response);
            sample[count++] = c;
        } else {
            gs_list_remove(n);
            gs_list_push_back(&busy, n);
        }
    }
    gs_list_splice(conns, &busy);
    victim = count > 0 ? pick_victim(sample, count) : NULL;
    /* So few regular clients are not the problem. */
    if (!victim || (victim->stream->sent > 0 && count < EVICT_SAMPLE / 4))
        return closing >= EVICT_SAMPLE / 4; /* their places are free at the end of the turn */
    server_close(victim, REASON_LIMIT, true);
    return true;
}
