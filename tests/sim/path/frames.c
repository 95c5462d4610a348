/* frames.c - HTTP/2 clients that write their own frames: floods, pings, and closed windows. */
#include <string.h>

#include <nghttp2/nghttp2.h>

#include <gossamer/h2_library.h>
#include <gossamer/limits/http.h>

#include "proxy/state/local.h"
#include "tests/sim/path/scenarios.h"
#include "tests/sim/path/translator.h"

#define GRPC .protocol = WORKLOAD_GRPC, .clients = HTTP2_CLIENTS

enum {
    DATA,
    HEADERS,
    PRIORITY,
    RST_STREAM,
    SETTINGS,
    PING = 6,
    GOAWAY,
    WINDOW_UPDATE,
    CONTINUATION
};
enum { END_STREAM = 1, ACK = 1, END_HEADERS = 4, PADDED = 8, HAS_PRIORITY = 32 };
#define FRAME_BYTES 16384
#define GET "\x82\x86\x84\x01\x05tools"
#define UNKNOWN "\x82\x86\x84\x01\x0ax.y.z.mesh"

static void
frame(struct line *l, uint8_t type, uint8_t flags, uint32_t id, struct gs_slice payload)
{
    const uint8_t head[] = {
        0, (uint8_t)(payload.len >> 8), (uint8_t)payload.len, type,       flags,
        0, (uint8_t)(id >> 16),         (uint8_t)(id >> 8),   (uint8_t)id
    };

    loop_touch(l->loop);
    stream_write_slice(l->stream, gs_slice(head, sizeof(head)));
    stream_write_slice(l->stream, payload);
}

static struct line *
http2_line(struct mesh *m)
{
    struct line *l = line_open(m, &m->nodes[0]);

    line_say(l, "PR"); /* the preface may arrive in pieces */
    mesh_run(m, MS);
    line_say(l, "I * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    frame(l, SETTINGS, 0, 0, GS_SLICE(""));
    return l;
}

/* The client's window is closed when an event arrives after a long silence. */
static void
a_stall_begins_with_the_data(struct mesh *m)
{
    struct call *c = call_new(m, &(struct ask){ .how = "hold" });
    struct line *l = http2_line(m);
    char fields[64];

    frame(l, SETTINGS, 0, 0, gs_slice("\0\4\0\0\0\0", 6));
    (void)snprintf(fields, sizeof(fields), GET "\x40\x06x-call\x08%08llu",
                   (unsigned long long)c->id);
    frame(l, HEADERS, END_STREAM | END_HEADERS, 1, gs_slice_str(fields));
    mesh_until(m, m->instances[0].held == 1);
    instance_say(&m->instances[0], "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n");
    mesh_run(m, 100 * SECOND); /* the limit is 60 s */
    instance_say(&m->instances[0], "1\r\na\r\n");
    mesh_run(m, 55 * SECOND);
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_CLIENT_STALLED] == 0);
    mesh_run(m, 10 * SECOND);
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_CLIENT_STALLED] == 1);
    line_close(l);
}

static bool
nghttp2_is_at_least(int minor)
{
    return nghttp2_version(0x010000 | minor << 8) != NULL;
}

static void
flood(struct line *l, unsigned kind, uint32_t id)
{
    static const struct gs_slice zeros = { "\0\0\0\0\0\0\0\0", 8 };

    if (kind == 8) { /* a reset that is provoked with an invalid field */
        frame(l, HEADERS, END_HEADERS, id, GS_SLICE(GET "\x00\x03x:y\x01z"));
        return;
    }
    if (kind <= 1 || id == 1)
        frame(l, HEADERS, kind == 2 ? 0 : END_HEADERS, id, GS_SLICE(GET));
    if (kind == 0) /* rapid reset */
        frame(l, RST_STREAM, 0, id, GS_SLICE("\0\0\0\x08"));
    else if (kind == 1) /* a provoked one */
        frame(l, WINDOW_UPDATE, 0, id, GS_SLICE("\x7f\xff\xff\xff"));
    else if (kind == 2)
        frame(l, CONTINUATION, 0, 1, GS_SLICE(""));
    else if (kind == 3)
        frame(l, PING, 0, 0, zeros);
    else if (kind == 4)
        frame(l, SETTINGS, 0, 0, GS_SLICE(""));
    else if (kind == 7)
        frame(l, DATA, PADDED, 1, gs_slice_head(zeros, 1));
    else if (kind == 5)
        frame(l, DATA, 0, 1, GS_SLICE(""));
    else
        frame(l, PRIORITY, 0, id, gs_slice_head(zeros, 5));
}

/* The instance is paused, so that the requests without a call do not reach it. */
static void
floods_end_the_connection(struct mesh *m)
{
    loop_freeze(m->outside[1], true);
    for (unsigned kind = 0; kind < 9; kind++) {
        /* nghttp2 ends the connection by itself for too many CONTINUATION frames, and from version
         * 1.67 on also for the first window that overflows. */
        bool is_protocol_error = kind == 2 || (kind == 1 && nghttp2_is_at_least(67));
        enum reason why = is_protocol_error ? REASON_HTTP2_PROTOCOL : REASON_HTTP2_FLOOD;
        uint64_t before = node_counters(&m->nodes[0]).refused[why];
        struct line *l = http2_line(m);

        m->nodes[0].raw_requests += 3000;
        for (uint32_t id = 1; id < 6000; id += 2)
            flood(l, kind, id);
        mesh_run(m, 100 * MS);
        expect(m, l->ended);
        expect(m, node_counters(&m->nodes[0]).exchanges_open == 0);
        expect(m, node_counters(&m->nodes[0]).refused[why] == before + 1);
        line_close(l);
    }
    loop_freeze(m->outside[1], false);
    expect(m, get(m)->status == 200);
}

static void
ambiguous_requests_are_refused(struct mesh *m)
{
    static const struct gs_slice blocks[] = {
        GS_SLICE(GET "\x00\x04host\x05other"),
        GS_SLICE(GET "\x00\x11transfer-encoding\x07"
                     "chunked"),
        GS_SLICE(GET "\x00\x11transfer_encoding\x07"
                     "chunked"),
        GS_SLICE(GET "\x00\x0e"
                     "content-length\x01"
                     "5"),
        GS_SLICE(GET "\x00\x01x\x06"
                     "a\r\nb:c"),
        GS_SLICE(GET "\x00\x03x:y\x01z"),
        GS_SLICE("\x02\x05GET /\x86\x84\x01\x05tools"),
        GS_SLICE("\x02\x03PRI\x86\x84\x01\x05tools"),
        GS_SLICE("\x82\x86\x04\x04/a b\x01\x05tools"),
        GS_SLICE("\x82\x06\x01x\x04\x0dhttp://other/\x01\x05tools"),
        GS_SLICE("\x82\x86\x84\x01\x07"
                 "a@tools"),
    };
    static char bomb[8000] = GET "\x40\x01x\x7f\x81\x1e"; /* a value of 3,968 bytes follows */
    struct line *l = http2_line(m);
    uint32_t id = 1;
    uint64_t ended = 0; /* connections */

    for (size_t i = 0; i < GS_COUNT(blocks); i++, id += 2) {
        frame(l, HEADERS, END_HEADERS | END_STREAM, id, blocks[i]);
        mesh_run(m, MS);
        if (l->ended) { /* only a library with that known fault may refuse the request this way */
            expect(m, h2_library().ends_connections);
            ended++;
            line_close(l);
            l = http2_line(m);
        }
        expect(m, node_counters(&m->nodes[0]).refused[REASON_HTTP2_PROTOCOL] == ended);
        expect(m, node_counters(&m->nodes[0]).refused[REASON_BAD_HEAD] == i + 1 - ended);
    }
    memset(bomb + 16, 'v', 3968);
    memset(bomb + 16 + 3968, 0xbe, sizeof(bomb) - 16 - 3968); /* each repeats that field */
    frame(l, HEADERS, END_HEADERS | END_STREAM, id, gs_slice(bomb, sizeof(bomb)));
    /* The refusal follows a pause in reading. */
    mesh_until(m, node_counters(&m->nodes[0]).refused[REASON_HEAD_TOO_LARGE] == 1);
    expect(m, !l->ended && m->instances[0].accepted == 0);
    line_close(l);
}

/* Begin a request on the line. method: its index in the static table of HPACK, as a field. */
static void
begin_call_with(struct line *l, const struct call *c, const char *method, const char *more,
                uint8_t flags, uint32_t id)
{
    char block[80];

    l->to->raw_requests++;
    (void)snprintf(block, sizeof(block), "%s%s\x10\x06x-call\x03%03u%s", method, &GET[1],
                   (unsigned)c->id, more);
    frame(l, HEADERS, END_HEADERS | flags, id, gs_slice_str(block));
}

static void
begin_call(struct line *l, const struct call *c, const char *method, uint8_t flags, uint32_t id)
{
    begin_call_with(l, c, method, "", flags, id);
}

/* The client may send it again, because the GOAWAY reports it as not processed. */
static void
a_request_behind_the_final_goaway_is_not_executed(struct mesh *m)
{
    struct call *before = call_new(m, &(struct ask){ .how = "hold" });
    struct call *behind = call_new(m, &(struct ask){ .method = "POST" });
    struct line *l = http2_line(m);

    begin_call(l, before, "\x82", END_STREAM, 1);
    mesh_until(m, before->arrived > 0);
    node_drain(&m->nodes[0]);
    mesh_run(m, 10 * MS);
    frame(l, PING, ACK, 0, GS_SLICE("\0\0\0\0\0\0\0\0"));
    begin_call(l, behind, "\x83", END_STREAM, 3);
    mesh_run(m, 100 * MS);
    expect(m, behind->arrived == 0 && !l->ended);
    line_close(l);
}

/* Each of these frames may cost work for every stream. Few streams allow hundreds of them. */
static void
many_streams_allow_fewer_costly_frames(struct mesh *m)
{
    for (unsigned kind = 0; kind < 6; kind++) {
        bool has_many = kind % 2 == 1;
        /* From version 1.65 on, nghttp2 has no tree of priorities, and skips PRIORITY frames. */
        bool is_costly = kind / 2 != 0 || !nghttp2_is_at_least(65);
        struct line *l = http2_line(m);

        frame(l, SETTINGS, 0, 0, GS_SLICE("\0\x04\0\0\0\0"));
        m->nodes[0].raw_requests += H2_STREAMS_MAX;
        for (uint32_t id = 1; id < (has_many ? 400 : 40); id += 2)
            frame(l, HEADERS, END_HEADERS | END_STREAM, id, GS_SLICE(UNKNOWN));
        if (kind / 2 == 0)
            frame(l, PRIORITY, 0, 3, GS_SLICE("\x80\0\0\0\0"));
        if (kind / 2 == 1)
            frame(l, HEADERS, END_HEADERS | HAS_PRIORITY, 401, GS_SLICE("\0\0\0\1\0" UNKNOWN));
        for (int i = 0; kind / 2 == 2 && i < H2_IDLE_FRAMES_BURST * 3 / 4; i++)
            frame(l, GOAWAY, 0, 0, GS_SLICE("\0\0\0\0\0\0\0\0"));
        mesh_run(m, 100 * MS);
        expect(m, l->ended == (has_many && is_costly));
        line_close(l);
    }
}

/* The instance closes its connection if it gets a PING. */
static void
pings_find_a_frozen_server(struct mesh *m)
{
    struct line *l = http2_line(m);

    begin_call(l, call_new(m, &(struct ask){ .how = "hold" }), "\x82", END_STREAM, 1);
    for (int i = 0; i < 30; i++) {
        mesh_run(m, 2 * SECOND);
        frame(l, PING, 0, 0, GS_SLICE("12345678"));
    }
    mesh_run(m, SECOND);
    loop_freeze(m->instances[0].loop, true);
    mesh_run(m, 60 * SECOND); /* without a ping, it may wait */
    frame(l, PING, 0, 0, GS_SLICE("12345678"));
    mesh_run(m, (H2_PROBE_MS - 100) * MS);
    expect(m, m->instances[0].asked == 1 && node_counters(&m->nodes[0]).exchanges_open == 1);
    mesh_run(m, 200 * MS);
    expect(m, node_stat(&m->nodes[0]).failed == 1 && !l->ended);
    loop_freeze(m->instances[0].loop, false);
    line_close(l);
}

/* Both streams share a connection between the nodes, but only one client uses keep-alive. */
static void
pings_spare_the_stream_of_a_neighbour(struct mesh *m)
{
    struct line *l = http2_line(m), *patient = http2_line(m);

    begin_call(patient, call_new(m, &(struct ask){ .how = "hold" }), "\x82", END_STREAM, 1);
    begin_call(l, call_new(m, &(struct ask){ .how = "hold" }), "\x82", END_STREAM, 1);
    mesh_run(m, 10 * SECOND);
    loop_freeze(m->instances[0].loop, true);
    frame(l, PING, 0, 0, GS_SLICE("12345678"));
    mesh_run(m, 2 * H2_PROBE_MS * MS);
    expect(m, node_stat(&m->nodes[0]).failed == 1);
    expect(m, node_counters(&m->nodes[0]).exchanges_open == 1);
    loop_freeze(m->instances[0].loop, false);
    line_close(l);
    line_close(patient);
}

static void
pings_work_while_the_client_sends(struct mesh *m)
{
    struct call *c = call_new(m, &(struct ask){ .method = "POST", .body = 1000 });
    struct line *l = http2_line(m);
    char byte;

    begin_call(l, c, "\x83", 0, 1);
    mesh_run(m, 10 * SECOND);
    loop_freeze(m->instances[0].loop, true);
    body_fill(&byte, 1, c->id * 8, 0);
    frame(l, DATA, 0, 1, gs_slice(&byte, 1));
    frame(l, PING, 0, 0, GS_SLICE("12345678"));
    mesh_run(m, (H2_PROBE_MS + 100) * MS);
    expect(m, node_stat(&m->nodes[0]).failed == 1);
    loop_freeze(m->instances[0].loop, false);
    line_close(l);
}

/* The line acknowledges nothing. The other client answers the probe. */
static void
pings_find_a_frozen_client(struct mesh *m)
{
    struct call *alive = ask_start(m, &(struct ask){ .how = "hold" });
    struct line *l = http2_line(m);

    begin_call(l, call_new(m, &(struct ask){ .how = "hold" }), "\x82", END_STREAM, 1);
    mesh_run(m, 40 * SECOND);
    expect(m, m->instances[0].held == 2);
    translator_ping(&m->instances[0]);
    mesh_run(m, (H2_PROBE_MS + 100) * MS);
    expect(m, node_stat(&m->nodes[0]).cancelled == 1);
    instance_release(&m->instances[0]);
    mesh_until(m, alive->over);
    expect(m, alive->status == 200);
    line_close(l);
}

static void
padding_does_not_use_up_the_window(struct mesh *m)
{
    struct call *c = call_new(m, &(struct ask){ .method = "POST", .body = 100000 });
    struct line *l = http2_line(m);
    char payload[1 + 100 + 255] = { (char)255 };

    begin_call(l, c, "\x83", 0, 1);
    for (uint64_t at = 0; at < c->body; at += 100) {
        body_fill(payload + 1, 100, c->id * 8, at);
        frame(l, DATA, PADDED | (at + 100 == c->body ? END_STREAM : 0), 1,
              gs_slice(payload, sizeof(payload)));
        mesh_run(m, MS);
    }
    expect(m, c->arrivals[0].complete); /* an exceeded window would reset the stream */
    line_close(l);
}

static void
zero_windows_stay_within_the_limit(struct mesh *m)
{
    struct line *l = http2_line(m);
    size_t most = 0;

    frame(l, SETTINGS, 0, 0, GS_SLICE("\0\x04\0\0\0\0"));
    for (uint32_t id = 1; id < 400; id += 2) {
        begin_call(l, call_new(m, &(struct ask){ .how = "bytes:1000000" }), "\x82", END_STREAM, id);
        mesh_run(m, 5 * MS);
        most =
            m->nodes[0].loop->blocks.held_bytes > most ? m->nodes[0].loop->blocks.held_bytes : most;
    }
    expect(m, most > 2u << 20 && most < 5u << 20);
    expect(m, count_of(m, 10, 200) == 10);
    line_close(l);
}

/* The flood is only milliseconds old. An upload on the same connection keeps its small body. */
static void
streams_are_shed_one_by_one(struct mesh *m)
{
    struct call *c = call_new(m, &(struct ask){ .method = "PUT", .body = 3000, .how = "hold" });
    struct line *l = http2_line(m);
    char body[3000];

    frame(l, SETTINGS, 0, 0, GS_SLICE("\0\x04\0\0\0\0"));
    begin_call(l, c, "\x02\x03PUT", 0, 1);
    body_fill(body, sizeof(body), c->id * 8, 0);
    frame(l, DATA, END_STREAM, 1, gs_slice(body, sizeof(body)));
    mesh_until(m, c->arrived == 1 && c->arrivals[0].complete);
    for (uint32_t id = 3; id < 300; id += 2)
        begin_call(l, call_new(m, &(struct ask){ .how = "bytes:1000000" }), "\x82", END_STREAM, id);
    mesh_until(m, node_counters(&m->nodes[0]).shed > 0);
    mesh_run(m, SECOND);
    instance_release(c->arrivals[0].at);
    mesh_until(m, c->arrivals[0].answered);
    line_close(l);
}

/* The error response repeats the request's id, and heads have no flow control. */
static void
unread_heads_stay_within_the_limit(struct mesh *m)
{
    static char block[15 + 14 + 3 + 16000] = "\x82\x86\x84\x01\x0a"
                                             "a.b.c.mesh"
                                             "\x00\x0cx-request-id\x7f\x81\x7c";
    struct line *l = http2_line(m);

    line_stops_reading(l);
    memset(block + sizeof(block) - 16000, '~', 16000);
    for (uint32_t id = 1; id < 2 * H2_STREAMS_MAX && !l->ended; id += 2) {
        frame(l, HEADERS, END_HEADERS | END_STREAM, id, gs_slice(block, sizeof(block)));
        mesh_run(m, MS);
    }
    expect(m, node_counters(&m->nodes[0]).shed == 1 &&
                  node_counters(&m->nodes[0]).connections_open == 0);
    line_close(l);
}

/* Their exchanges have ended, so only the streams hold them. */
static void
complete_responses_stay_within_the_limit(struct mesh *m)
{
    struct line *l = http2_line(m);

    frame(l, SETTINGS, 0, 0, GS_SLICE("\0\x04\0\0\0\0"));
    for (uint32_t id = 1; id < 2 * H2_STREAMS_MAX; id += 2) {
        begin_call(l, call_new(m, &(struct ask){ .how = "bytes:10000" }), "\x82", END_STREAM, id);
        mesh_run(m, 5 * MS);
        expect(m, m->nodes[0].loop->blocks.pressure != GS_PRESSURE_FULL);
    }
    expect(m, node_counters(&m->nodes[0]).shed > 0 && !l->ended);
    line_close(l);
}

static void
a_complete_response_outlasts_a_flood_elsewhere(struct mesh *m)
{
    struct line *l = http2_line(m);

    frame(l, SETTINGS, 0, 0, GS_SLICE("\0\x04\0\0\0\0"));
    begin_call(l, call_new(m, &(struct ask){ .how = "bytes:50000" }), "\x82", END_STREAM, 1);
    mesh_run(m, 2 * SECOND);
    expect(m, node_counters(&m->nodes[0]).exchanges_open == 0);
    lines_flood(m, ON_NEW_LINES);
    frame(l, WINDOW_UPDATE, 0, 1, GS_SLICE("\0\1\0\0"));
    mesh_until(m, l->heard > 50000);
    line_close(l);
}

static const struct rate_limit by_tool = {
    .text = GS_SLICE("by tool"), .interval_ns = MS, .burst = 1000, .reads_body = true
};

#define LENGTH_32769 "\x0f\x0d\00532769" /* so small a body takes no turn for memory */

/* The rate limit holds the bodies. Each fills its buffer, so one more byte doubles the buffer. */
static void
one_read_does_not_fill_the_memory(struct mesh *m)
{
    const struct worker *w = m->nodes[0].proxy->workers[0];
    struct line *l = http2_line(m);
    struct call *calls[140];
    static char text[2 * FRAME_BYTES + 2];
    uint64_t complete = 0;

    (void)snprintf(text, sizeof(text), "%-*s", 2 * FRAME_BYTES + 1, MCP_CALL("a"));
    for (uint32_t i = 0; i < GS_COUNT(calls); i++) {
        calls[i] = call_new(m, &(struct ask){ "POST", .text = text });
        begin_call_with(l, calls[i], "\x83", LENGTH_32769, 0, 2 * i + 1);
        frame(l, DATA, 0, 2 * i + 1, gs_slice(text, FRAME_BYTES));
        frame(l, DATA, 0, 2 * i + 1, gs_slice(text + FRAME_BYTES, FRAME_BYTES));
        mesh_run(m, 5 * MS);
    }
    mesh_run(m, SECOND);
    expect(m, node_counters(&m->nodes[0]).shed == 0 && w->loop->blocks.held_bytes > 4u << 20);
    loop_freeze(w->loop, true); /* so that one read has all the next frames */
    for (uint32_t i = 0; i < GS_COUNT(calls); i++)
        frame(l, DATA, 0, 2 * i + 1, GS_SLICE(" "));
    mesh_run(m, 100 * MS);
    loop_freeze(w->loop, false);
    mesh_run(m, 100 * MS);
    expect(m, node_counters(&m->nodes[0]).shed > 0 && w->overload.peak_bytes < overload_limit(w));
    for (uint32_t i = 0; i < GS_COUNT(calls); i++) {
        frame(l, DATA, END_STREAM, 2 * i + 1, GS_SLICE(""));
        mesh_run(m, 100 * MS);
        complete += calls[i]->arrived == 1 && calls[i]->arrivals[0].complete;
    }
    expect(m, complete > 0 && complete + node_counters(&m->nodes[0]).shed == GS_COUNT(calls));
    line_close(l);
}

/* The last frames of many uploads arrive together. The connection pauses at the last frame, or at
 * the one before it. */
static void
uploads_complete_during_an_overrun(struct mesh *m)
{
    struct call *calls[H2_OVERRUN_FRAMES + 2];

    for (uint32_t count = GS_COUNT(calls) - 1; count <= GS_COUNT(calls); count++) {
        struct line *l = http2_line(m);

        for (uint32_t i = 0; i < count; i++) {
            calls[i] = call_new(m, &(struct ask){ .method = "POST", .body = 1 });
            begin_call(l, calls[i], "\x83", 0, 2 * i + 1);
        }
        mesh_run(m, SECOND);
        node_set_overrun(m, true);
        for (uint32_t i = 0; i < count; i++) {
            char padded[] = { 1, 0, 0 };

            body_fill(padded + 1, 1, calls[i]->id * 8, 0);
            frame(l, DATA, PADDED | END_STREAM, 2 * i + 1, gs_slice(padded, sizeof(padded)));
        }
        mesh_run(m, SECOND);
        node_set_overrun(m, false);
        for (uint32_t i = 0; i < count; i++)
            expect(m, calls[i]->arrived == 1 && calls[i]->arrivals[0].complete);
        line_close(l);
    }
}

/* Only END_STREAM waits for the window. One open request on each line keeps its session in use. */
static void
ended_streams_stay_within_the_limit(struct mesh *m)
{
    struct line *lines[3];

    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        lines[i] = http2_line(m);
        frame(lines[i], SETTINGS, 0, 0, GS_SLICE("\0\x04\0\0\0\0"));
        for (uint32_t id = 1; id < 2 * H2_STREAMS_MAX && !lines[i]->ended; id += 2) {
            begin_call(lines[i], call_new(m, &(struct ask){ .how = id == 1 ? "hold" : "bytes:0" }),
                       "\x82", END_STREAM, id);
            mesh_run(m, 2 * MS);
        }
    }
    expect(m, node_counters(&m->nodes[0]).shed > 0);
    expect(m, m->nodes[0].loop->blocks.state_bytes + m->nodes[0].loop->blocks.held_bytes < 1 << 20);
    for (size_t i = 0; i < GS_COUNT(lines); i++)
        line_close(lines[i]);
}

/* Each has a stream whose head never ends. No exchange begins, so none can be refused. */
static void
sessions_stay_within_the_limit(struct mesh *m)
{
    struct line *lines[150];

    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        lines[i] = http2_line(m);
        frame(lines[i], HEADERS, 0, 1, GS_SLICE("\x82\x86\x84"));
        mesh_run(m, 5 * MS);
    }
    expect(m, m->nodes[0].loop->blocks.state_bytes < 1u << 20);
    expect(m, node_counters(&m->nodes[0]).shed > 0 && get(m)->status == 200);
    for (size_t i = 0; i < GS_COUNT(lines); i++)
        line_close(lines[i]);
}

/* Idle connections to instances go before any client. An idle client gets GOAWAY and a FIN. */
static void
idle_connections_are_shed_without_harm(struct mesh *m)
{
    const struct worker *w = m->nodes[0].proxy->workers[0];
    struct line *lines[150];
    uint64_t closed = 0;

    expect(m, get(m)->status == 200);
    mesh_until(m, w->counters.upstream_idle == 1);
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        lines[i] = http2_line(m);
        mesh_run(m, 5 * MS);
        expect(m, w->counters.shed == 0 || w->counters.upstream_idle == 0);
    }
    mesh_run(m, 100 * MS);
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        closed += lines[i]->ended && lines[i]->how == STREAM_EOF;
        line_close(lines[i]);
    }
    expect(m, closed > 0 && closed == w->counters.shed);
}

static void
the_limits_of_http1_apply(struct mesh *m)
{
    struct call *c = ask(m, &(struct ask){ .method = "POST",
                                           .body = 10,
                                           .chunked = true,
                                           .fields = "x-pad-trailers: 9000\r\n" });

    expect(m, c->status == 431);
    c = ask_start(m, &(struct ask){ .method = "POST", .how = "hold" });
    mesh_until(m, c->arrived > 0);
    for (int i = 0; i <= INTERIM_MAX; i++) {
        expect(m, !c->over);
        instance_say(&m->instances[0], "HTTP/1.1 103 Early Hints\r\n\r\n");
        mesh_run(m, 10 * MS);
    }
    expect(m, c->status == 502);
}

const struct scenario_of_path frame_scenarios[] = {
    { "http2.a_stall_begins_with_the_data", a_stall_begins_with_the_data, .where = ONLY_HERE,
      .setup = { .instances = 1 } },
    { "http2.floods_end_the_connection", floods_end_the_connection, .where = ONLY_THERE,
      .setup = { GRPC, .instances = 1 } },
    { "http2.ambiguous_requests_are_refused", ambiguous_requests_are_refused, .where = ONLY_HERE,
      .setup = { .instances = 1 } },
    { "http2.a_request_behind_the_final_goaway_is_not_executed",
      a_request_behind_the_final_goaway_is_not_executed, .where = ONLY_HERE,
      .setup = { GRPC, .instances = 1 } },
    { "grpc.pings_find_a_frozen_server", pings_find_a_frozen_server, .where = ONLY_THERE,
      .setup = { GRPC, .instances = 1 } },
    { "grpc.pings_spare_the_stream_of_a_neighbour", pings_spare_the_stream_of_a_neighbour,
      .where = ONLY_THERE, .setup = { GRPC, .instances = 1 } },
    { "grpc.pings_work_while_the_client_sends", pings_work_while_the_client_sends,
      .where = ONLY_THERE, .setup = { GRPC, .instances = 1 } },
    { "grpc.pings_find_a_frozen_client", pings_find_a_frozen_client,
      .setup = { GRPC, .instances = 1 } },
    { "http2.many_streams_allow_fewer_costly_frames", many_streams_allow_fewer_costly_frames,
      .where = ONLY_HERE },
    { "http2.padding_does_not_use_up_the_window", padding_does_not_use_up_the_window,
      .where = ONLY_HERE },
    { "http2.zero_windows_stay_within_the_limit", zero_windows_stay_within_the_limit,
      .where = ONLY_HERE, .setup = { GRPC, .timeouts.buffer_mb = 4 } },
    { "http2.streams_are_shed_one_by_one", streams_are_shed_one_by_one, .where = ONLY_HERE,
      .setup = { .timeouts.buffer_mb = 2 } },
    { "http2.idle_connections_are_shed_without_harm", idle_connections_are_shed_without_harm,
      .where = ONLY_HERE, .setup = { .protocol = WORKLOAD_HTTP2, .timeouts.buffer_mb = 2 } },
    { "http2.ended_streams_stay_within_the_limit", ended_streams_stay_within_the_limit,
      .where = ONLY_HERE, .setup = { .timeouts.buffer_mb = 1 } },
    { "http2.unread_heads_stay_within_the_limit", unread_heads_stay_within_the_limit,
      .where = ONLY_HERE, .setup = { .timeouts.buffer_mb = 2 } },
    { "http2.sessions_stay_within_the_limit", sessions_stay_within_the_limit, .where = ONLY_HERE,
      .setup = { .timeouts.buffer_mb = 2 } },
    { "http2.complete_responses_stay_within_the_limit", complete_responses_stay_within_the_limit,
      .where = ONLY_HERE, .setup = { .timeouts.buffer_mb = 2 } },
    { "http2.a_complete_response_outlasts_a_flood_elsewhere",
      a_complete_response_outlasts_a_flood_elsewhere, .where = ONLY_HERE,
      .setup = { .timeouts.buffer_mb = 8 } },
    { "http2.one_read_does_not_fill_the_memory", one_read_does_not_fill_the_memory,
      .where = ONLY_HERE, .setup = { .timeouts.buffer_mb = 8, .rate = &by_tool } },
    { "http2.uploads_complete_during_an_overrun", uploads_complete_during_an_overrun,
      .setup = { .protocol = WORKLOAD_HTTP2, .instances = 1 } },
    { "http2.the_limits_of_http1_apply", the_limits_of_http1_apply,
      .setup = { .protocol = WORKLOAD_HTTP2, .clients = HTTP2_CLIENTS, .instances = 1 } },
    { NULL },
};
