/* http2.c - HTTP/2 and gRPC on both sides of a node, and the known floods. */
#include <string.h>

#include "proxy/state/local.h"
#include "tests/sim/path/scenarios.h"
#include "tests/sim/path/translator.h"

#define GRPC .protocol = WORKLOAD_GRPC, .clients = HTTP2_CLIENTS
#define WITH_DEADLINE GRPC_FIELDS "grpc-timeout: 200m\r\n"

static struct call *
call(struct mesh *m, const char *how)
{
    return ask(m, &(struct ask){ .method = "POST", .body = 10, .how = how });
}

static struct stat_sum
stat_now(struct mesh *m)
{
    mesh_run(m, 10 * MS);
    return node_stat(&m->nodes[0]);
}

static const struct row rows[] = {
    { "GET HEAD PUT POST", "200 204 304 404 503", .arrivals = 1 },
    { "PUT POST", "ok chunked until_close last bytes:500000", 200, .arrivals = 1, .body = 300000 },
    { "GET", "reset", 200, .arrivals = 2, .by = RETRY_RESET },
    { "POST", "reset", 503, "connection_terminated", 1 },
    { NULL },
};

/* The reset may overtake a head that is not sent yet. */
static void
cuts_show(struct mesh *m)
{
    struct call *a = call(m, "body_cut"), *b = call(m, "chunked_cut");

    expect(m, (a->cut || a->status == 503) && (b->cut || b->status == 503));
}

/* ---- gRPC ---- */

static void
the_status_decides(struct mesh *m)
{
    for (unsigned code = 1; code <= 16; code++) {
        bool fails = code == 2 || code == 4 || code == 13 || code == 14 || code == 15;
        struct stat_sum before = stat_now(m), after;
        char how[32];

        for (int late = 0; late < 2; late++) {
            (void)snprintf(how, sizeof(how), "%s:%u", late ? "grpc_trailer" : "grpc_head", code);
            expect(m, call(m, how)->grpc_status == code);
        }
        after = stat_now(m);
        expect(m, after.failed - before.failed == (fails ? 2 : 0));
        expect(m, after.client_errors - before.client_errors == (fails ? 0 : 2));
        expect(m, after.reasons[REASON_GRPC_CANCELLED + code - 1] == 2);
    }
    (void)call(m, "ok");
    expect(m, stat_now(m).failed == 10);
    (void)call(m, "grpc_trailer:0");
    expect(m, stat_now(m).failed == 11);
}

static void
eject_by(struct mesh *m, const char *mood)
{
    instance_mood(&m->instances[0], mood);
    for (int i = 0; i < 400 && !node_ejects(&m->nodes[0], &m->instances[0]); i++)
        (void)call(m, NULL);
    expect(m, node_ejects(&m->nodes[0], &m->instances[0]));
}

static void
a_status_in_the_head_ejects(struct mesh *m)
{
    eject_by(m, "grpc_head:14");
}

static void
a_status_in_the_trailers_ejects(struct mesh *m)
{
    eject_by(m, "grpc_trailer:13");
}

static void
callers_eject_nobody(struct mesh *m)
{
    for (int i = 0; i < 30; i++) {
        struct call *c = ask(m, &(struct ask){ .method = "POST",
                                               .how = i % 2 ? "hang" : "dribble:100",
                                               .fields = WITH_DEADLINE });

        expect(m, c->grpc_status == 4 && c->over_ns - c->asked_ns >= 200 * MS &&
                      c->over_ns - c->asked_ns < 220 * MS);
    }
    expect(m, stat_now(m).reasons[REASON_DEADLINE] == 30 && stat_now(m).failed == 30);
    for (int i = 0; i < 30; i++)
        (void)ask(m, &(struct ask){ .method = "POST", .how = "hang", .leaves_ms = 100 });
    expect(m, stat_now(m).cancelled == 30);
    expect(m, instance_conns(&m->instances[0]) + instance_conns(&m->instances[1]) == 0);
    for (int i = 0; i < 30; i++)
        (void)call(m, "grpc_head:5");
    expect(m, !node_ejects(&m->nodes[0], &m->instances[0]) &&
                  !node_ejects(&m->nodes[0], &m->instances[1]));
}

static void
own_errors_have_a_status(struct mesh *m)
{
    struct call *c = ask_start(m, &(struct ask){ .method = "POST", .how = "dribble:1000" });

    mesh_run(m, 1500 * MS);
    translator_abort(c->arrivals[0].at);
    mesh_until(m, c->over);
    expect(m, c->status == 200 && c->cut && c->grpc_status == 14);
    instance_listen(&m->instances[0], false);
    instance_listen(&m->instances[1], false);
    mesh_run(m, 10 * MS);
    c = call(m, NULL);
    expect(m, c->status == 200 && c->grpc_status == 14);
    expect(m, gs_slice_starts(message_field(&m->last_response, "grpc-message"),
                              GS_SLICE("gossamer: connection refused")));
    expect(m, stat_now(m).failed == 2);
}

static void
a_reset_keeps_its_meaning(struct mesh *m)
{
    static const uint32_t statuses[][2] = { { 0x1, 13 }, { 0x2, 13 }, { 0x8, 1 },
                                            { 0xb, 8 },  { 0xc, 7 },  { 0x107, 13 } };

    for (size_t i = 0; i < GS_COUNT(statuses); i++) {
        m->instances[0].reset_code = m->instances[1].reset_code = statuses[i][0];
        expect(m, call(m, "reset")->grpc_status == statuses[i][1]);
        expect(m, call(m, "body_cut")->grpc_status == statuses[i][1]);
    }
    expect(m, stat_now(m).failed == 2 * GS_COUNT(statuses));
}

static const struct retry_policy on_unavailable = { .count = 2,
                                                    .on.grpc = 1u << 14,
                                                    .backoff_ms = 25 };

static void
unavailable_is_retried(struct mesh *m)
{
    struct call *c = call(m, "grpc_head:14");

    expect(m, c->grpc_status == 0 && c->arrived == 2 && stat_now(m).failed == 0);
    expect(m, call(m, "grpc_head:13")->arrived == 1);
    expect(m, call(m, "grpc_trailer:14")->arrived == 1); /* the client has got the messages */
}

/* ---- connections and streams ---- */

static void
each_call_is_balanced(struct mesh *m)
{
    m->weights[0] = 90;
    m->weights[1] = 10;
    mesh_publish(m);
    mesh_run(m, MS);
    expect(m, count_of(m, 500, 200) == 500);
    expect(m, m->instances[1].asked >= 48 && m->instances[1].asked <= 52);
    expect(m, node_counters(&m->nodes[0]).connections_total == 1);
    expect(m, m->instances[0].accepted == 1 && m->instances[1].accepted == 1);
}

static void
full_connections_get_company(struct mesh *m)
{
    for (int i = 0; i < 5 * INSTANCE_STREAMS; i++)
        (void)ask_start(m, &(struct ask){ .method = "POST", .how = "hold" });
    mesh_until(m, m->instances[0].held == 5 * INSTANCE_STREAMS);
    expect(m, m->instances[0].accepted == 5);
}

static void
one_channel_carries_many_streams(struct mesh *m)
{
    expect(m, get(m)->status == 200);
    for (int i = 0; i < 3 * H2_STREAMS_MAX; i++)
        (void)ask_start(m, &(struct ask){ .how = "hold" });
    mesh_until(m, m->instances[0].held == 3 * H2_STREAMS_MAX);
    expect(m, node_counters(&m->nodes[0]).connections_total == 1);
}

static void
a_refused_stream_gets_all_attempts(struct mesh *m)
{
    m->instances[0].refuses_streams = true;
    instance_mood(&m->instances[0], "early_reset");
    expect(m, call(m, NULL)->status == 503 && m->instances[0].asked == ATTEMPTS_MAX);
}

#define UPGRADE(to) "connection: upgrade\r\nupgrade: " to "\r\n"

static void
an_optional_upgrade_is_dropped(struct mesh *m)
{
    static const char *const offers[] = { UPGRADE("TLS/1.2"), UPGRADE("tls"), UPGRADE("h2") };

    for (size_t i = 0; i < GS_COUNT(offers); i++)
        expect(m, ask(m, &(struct ask){ .fields = offers[i] })->status == 200);
    for (int i = 0; i < 30; i++) /* one that cannot work ejects nothing */
        expect(m, ask(m, &(struct ask){ .fields = UPGRADE("websocket") })->status >= 500);
    expect(m, !node_ejects(&m->nodes[0], &m->instances[0]) &&
                  !node_ejects(&m->nodes[0], &m->instances[1]));
}

static void
many_fields_pass(struct mesh *m)
{
    static char fields[200 * 6 + 1];
    uint32_t accepted;

    for (size_t at = 0; at + 1 < sizeof(fields); at += 6)
        memcpy(fields + at, "a: b\r\n", 6);
    m->response_headers = fields;
    expect(m, ask(m, &(struct ask){ .fields = fields })->status == 200);
    fields[95 * 6] = '\0'; /* more than 100, with those that HTTP/2 and the nodes add */
    for (int i = 0; i < 30; i++)
        (void)ask(
            m, &(struct ask){ .method = "PUT", .how = "reset", .then = "reset", .fields = fields });
    expect(m, !node_ejects(&m->nodes[0], &m->instances[0]) &&
                  !node_ejects(&m->nodes[0], &m->instances[1]));
    accepted = m->instances[0].accepted + m->instances[1].accepted;
    expect(m, get(m)->status == 200 &&
                  m->instances[0].accepted + m->instances[1].accepted == accepted + 1);
}

/* The client pauses for 5 minutes, while the response comes or does not. */
static void
silence_ends_no_call(struct mesh *m)
{
    struct call *grpc =
        ask_start(m, &(struct ask){ .method = "POST", .body = 10, .pauses_ms = 300000 });
    struct call *put =
        ask_start(m, &(struct ask){ .method = "PUT", .body = 10, .pauses_ms = 300000 });

    mesh_run(m, 301 * SECOND);
    expect(m, grpc->over && !grpc->cut && grpc->grpc_status == 0 && !grpc->proxy_status[0]);
    expect(m, put->status == 408);
}

/* No idle limit ends such a call, so the route's timeout must. */
static void
a_quiet_call_times_out(struct mesh *m)
{
    struct call *c = ask(m, &(struct ask){ .method = "POST", .body = 10, .pauses_ms = 300000 });

    expect(m, c->grpc_status == 4 && c->over_ns - c->asked_ns < 600 * MS);
}

static void
a_flowing_response_times_out(struct mesh *m)
{
    struct call *c =
        ask(m, &(struct ask){
                   .method = "PUT", .body = 10, .pauses_ms = 300000, .how = "early_dribble:100" });

    expect(m, c->cut && c->over_ns - c->asked_ns < 600 * MS);
}

static const struct retry_policy on_refusal = { .count = 2, .on.failures = RETRY_ON_REFUSED };

static void
a_refusal_after_an_interim_response_is_a_reset(struct mesh *m)
{
    for (int i = 0; i < 4; i++) { /* on new and on reused connections */
        struct call *c = call(m, "hint:50");

        expect(m, c->status == 503 && c->arrived == 1);
    }
}

static void
a_flowing_response_keeps_a_quiet_request(struct mesh *m)
{
    struct call *c = ask_start(
        m, &(struct ask){
               .method = "PUT", .body = 10, .pauses_ms = 300000, .how = "early_dribble:1000" });

    mesh_run(m, 110 * SECOND);
    expect(m, c->over && !c->cut && c->status == 200);
}

static void
a_stalled_response_is_cut_if_wanted(struct mesh *m)
{
    struct call *c = ask(m, &(struct ask){ .how = "dribble:2000" });

    expect(m, c->cut && c->over_ns - c->asked_ns < 1100 * MS);
    expect(m, call(m, "dribble:2000")->cut);
    expect(m, !call(m, "dribble:500")->cut);
}

/* ---- floods ---- */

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

static void
flood(struct line *l, unsigned kind, uint32_t id)
{
    static const struct gs_slice zeros = { "\0\0\0\0\0\0\0\0", 8 };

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
    for (unsigned kind = 0; kind < 8; kind++) {
        struct line *l = http2_line(m);

        m->nodes[0].raw_requests += 3000;
        for (uint32_t id = 1; id < 6000; id += 2)
            flood(l, kind, id);
        mesh_run(m, 100 * MS);
        expect(m, l->ended);
        expect(m, node_counters(&m->nodes[0]).exchanges_open == 0);
        line_close(l);
    }
    expect(m, node_counters(&m->nodes[0]).refused[REASON_HTTP2_FLOOD] >= 7);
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

    for (size_t i = 0; i < GS_COUNT(blocks); i++, id += 2) {
        frame(l, HEADERS, END_HEADERS | END_STREAM, id, blocks[i]);
        mesh_run(m, MS);
        expect(m, node_counters(&m->nodes[0]).refused[REASON_BAD_HEAD] == i + 1);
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
begin_call(struct line *l, const struct call *c, const char *method, uint8_t flags, uint32_t id)
{
    char block[64];

    l->to->raw_requests++;
    (void)snprintf(block, sizeof(block), "%s%s\x10\x06x-call\x03%03u", method, &GET[1],
                   (unsigned)c->id);
    frame(l, HEADERS, END_HEADERS | flags, id, gs_slice_str(block));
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
        expect(m, l->ended == has_many);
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
zero_windows_stay_within_the_budget(struct mesh *m)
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
unread_heads_stay_within_the_budget(struct mesh *m)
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
complete_responses_stay_within_the_budget(struct mesh *m)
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

/* Only END_STREAM waits for the window. One open request on each line keeps its session in use. */
static void
ended_streams_stay_within_the_budget(struct mesh *m)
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
sessions_stay_within_the_budget(struct mesh *m)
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

const struct scenario_of_path http2_scenarios[] = {
    { "http2.on_both_sides", cuts_show, .rows = rows,
      .setup = { NO_EJECTION, .protocol = WORKLOAD_HTTP2, .clients = HTTP2_CLIENTS } },
    { "http2.to_the_instance", cuts_show, .rows = rows,
      .setup = { NO_EJECTION, .protocol = WORKLOAD_HTTP2 } },
    { "http2.from_the_client", cuts_show, .rows = rows,
      .setup = { NO_EJECTION, .clients = HTTP2_CLIENTS } },
    { "grpc.the_status_decides", the_status_decides, .setup = { GRPC, NO_EJECTION } },
    { "grpc.a_status_in_the_head_ejects", a_status_in_the_head_ejects, .setup = { GRPC } },
    { "grpc.a_status_in_the_trailers_ejects", a_status_in_the_trailers_ejects, .setup = { GRPC } },
    { "grpc.callers_eject_nobody", callers_eject_nobody, .setup = { GRPC } },
    { "grpc.own_errors_have_a_status", own_errors_have_a_status, .setup = { GRPC } },
    { "grpc.a_reset_keeps_its_meaning", a_reset_keeps_its_meaning, .setup = { GRPC, NO_EJECTION } },
    { "grpc.unavailable_is_retried", unavailable_is_retried,
      .setup = { GRPC, .retries = &on_unavailable } },
    { "grpc.each_call_is_balanced", each_call_is_balanced, .setup = { GRPC } },
    { "grpc.full_connections_get_company", full_connections_get_company,
      .setup = { GRPC, .instances = 1 } },
    { "grpc.one_channel_carries_many_streams", one_channel_carries_many_streams,
      .setup = { GRPC, .instances = 1 } },
    { "http2.a_refused_stream_gets_all_attempts", a_refused_stream_gets_all_attempts,
      .setup = { .protocol = WORKLOAD_HTTP2, .instances = 1 } },
    { "http2.an_optional_upgrade_is_dropped", an_optional_upgrade_is_dropped,
      .setup = { .protocol = WORKLOAD_HTTP2 } },
    { "http2.many_fields_pass", many_fields_pass, .setup = { GRPC } },
    { "grpc.silence_ends_no_call", silence_ends_no_call, .setup = { GRPC } },
    { "grpc.a_quiet_call_times_out", a_quiet_call_times_out,
      .setup = { GRPC, .rule_timeout_ms = 500 } },
    { "http2.a_flowing_response_times_out", a_flowing_response_times_out,
      .setup = { .clients = HTTP2_CLIENTS, .rule_timeout_ms = 500 } },
    { "http2.a_refusal_after_an_interim_response_is_a_reset",
      a_refusal_after_an_interim_response_is_a_reset,
      .setup = { NO_EJECTION, .protocol = WORKLOAD_HTTP2, .retries = &on_refusal } },
    { "http2.a_flowing_response_keeps_a_quiet_request", a_flowing_response_keeps_a_quiet_request,
      .setup = { GRPC } },
    { "http1.a_flowing_response_keeps_a_quiet_request", a_flowing_response_keeps_a_quiet_request,
      .seeds = 1 },
    { "http2.a_stalled_response_is_cut_if_wanted", a_stalled_response_is_cut_if_wanted,
      .setup = { GRPC, .timeouts.stream_idle_ms = 1000 } },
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
    { "grpc.pings_work_while_the_client_sends", pings_work_while_the_client_sends,
      .where = ONLY_THERE, .setup = { GRPC, .instances = 1 } },
    { "grpc.pings_find_a_frozen_client", pings_find_a_frozen_client,
      .setup = { GRPC, .instances = 1 } },
    { "http2.many_streams_allow_fewer_costly_frames", many_streams_allow_fewer_costly_frames,
      .where = ONLY_HERE },
    { "http2.padding_does_not_use_up_the_window", padding_does_not_use_up_the_window,
      .where = ONLY_HERE },
    { "http2.zero_windows_stay_within_the_budget", zero_windows_stay_within_the_budget,
      .where = ONLY_HERE, .setup = { GRPC, .timeouts.buffer_mb = 4 } },
    { "http2.streams_are_shed_one_by_one", streams_are_shed_one_by_one, .where = ONLY_HERE,
      .setup = { .timeouts.buffer_mb = 2 } },
    { "http2.idle_connections_are_shed_without_harm", idle_connections_are_shed_without_harm,
      .where = ONLY_HERE, .setup = { .protocol = WORKLOAD_HTTP2, .timeouts.buffer_mb = 2 } },
    { "http2.ended_streams_stay_within_the_budget", ended_streams_stay_within_the_budget,
      .where = ONLY_HERE, .setup = { .timeouts.buffer_mb = 1 } },
    { "http2.unread_heads_stay_within_the_budget", unread_heads_stay_within_the_budget,
      .where = ONLY_HERE, .setup = { .timeouts.buffer_mb = 2 } },
    { "http2.sessions_stay_within_the_budget", sessions_stay_within_the_budget, .where = ONLY_HERE,
      .setup = { .timeouts.buffer_mb = 2 } },
    { "http2.complete_responses_stay_within_the_budget", complete_responses_stay_within_the_budget,
      .where = ONLY_HERE, .setup = { .timeouts.buffer_mb = 2 } },
    { "http2.the_limits_of_http1_apply", the_limits_of_http1_apply,
      .setup = { .protocol = WORKLOAD_HTTP2, .clients = HTTP2_CLIENTS, .instances = 1 } },
    { NULL },
};
