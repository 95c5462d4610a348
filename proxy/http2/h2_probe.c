/* h2_probe.c - keep-alive from end to end. A node answers a PING itself, so it must find out whether
 * the other end of each stream is alive. Both directions work alike:
 *
 *     client ──PING──▶ node ──PING──▶ node ──empty SETTINGS──▶ server
 *
 * An application gets SETTINGS, which it must acknowledge (RFC 9113 6.5.3). gRPC servers close a
 * connection after too many pings, so one caller could otherwise end the calls of all. */
#include "proxy/http2/h2_parts.h"

/* Streams whose other end sends no pings keep waiting, as they would without the mesh. */
static void
on_timeout(struct gs_timer *t)
{
    struct h2 *m = GS_CONTAINER(t, struct h2, probe);

    if (m->heard_ms >= m->probed_ms)
        return;
    GS_LIST_EACH(n, &m->streams) {
        struct h2_stream *hs = GS_LIST_ENTRY(n, struct h2_stream, link);

        if (hs->is_probed && hs->in_session &&
            (gs_fsm_is(&hs->fsm, HS_OPENING) || gs_fsm_is(&hs->fsm, HS_OPEN))) {
            hs->failure = REASON_UPSTREAM_RESET;
            h2_stream_lose(hs, H2_CODE_CANCEL);
        }
    }
    if (m->role == H2_CLIENT)
        h2_drain(m);
}

void
h2_probe_init(struct h2 *m)
{
    gs_timer_init(&m->probe, on_timeout);
}

/* gRPC also sends a PING whenever it gets data, to measure the path. That is no keep-alive. */
void
h2_probe_on_ping(struct h2 *m)
{
    uint64_t now_ms = m->loop->now_ms;

    if (!m->forwards || !h2_running(m) || now_ms - m->pinged_ms < H2_PROBE_QUIET_MS ||
        (!m->to_node && stream_quiet_ms(m->below, 0) < H2_PROBE_QUIET_MS))
        return;
    m->pinged_ms = now_ms;
    GS_LIST_EACH(n, &m->streams) {
        const struct h2_stream *hs = GS_LIST_ENTRY(n, struct h2_stream, link);

        if (now_ms - hs->moved_ms >= H2_PROBE_QUIET_MS)
            h2_request_probe_peer(hs);
    }
}

void
h2_probe_start(struct h2_stream *hs)
{
    struct h2 *m = hs->h2;
    uint64_t pause_ms = m->to_node ? H2_PROBE_QUIET_MS : H2_PROBE_PAUSE_MS;
    bool is_unanswered = gs_timer_armed(&m->probe) && m->heard_ms < m->probed_ms;

    hs->is_probed = true;
    if (!hs->in_session || is_unanswered || m->loop->now_ms - m->probed_ms < pause_ms)
        return;
    m->probed_ms = m->loop->now_ms;
    gs_loop_arm(m->loop, &m->probe, H2_PROBE_MS);
    h2_wire_probe(m);
}
