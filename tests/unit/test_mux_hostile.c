/* test_mux_hostile.c - what a hostile member can send on a mesh connection. Each case ends that
 * connection or stream, is counted by reason, and does not grow memory. */
#include <time.h>

#include <gossamer/limits/http.h>

#include "tests/unit/mux_pair.h"

/* A server, and test data in place of a client. */
struct attack {
    struct gs_loop loop;
    struct pair_side server;
    struct pair *pair; /* only for what side_opened() records */
    struct mem_end *end;
    struct gs_buf out;  /* frames to send */
    struct gs_buf came; /* what the server sent */
    bool gone, reset, eof;
};

static size_t
raw_room(void *sink)
{
    (void)sink;
    return LOOP_SCRATCH_BYTES;
}

static void
raw_data(void *sink, struct gs_slice bytes)
{
    struct attack *a = sink;

    assert_int_equal(gs_buf_put_slice(&a->came, bytes), GS_E_OK);
}

static void
raw_ended(void *sink, enum stream_end how)
{
    struct attack *a = sink;

    a->eof = a->eof || how == STREAM_EOF;
    a->reset = a->reset || how == STREAM_RESET;
}

static void
raw_nothing(void *sink)
{
    (void)sink;
}

static const struct stream_sink_ops raw_ops = { raw_room,    raw_data,    raw_ended,
                                                raw_nothing, raw_nothing, raw_nothing };

#define PREFACE "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

enum {
    DATA,
    HEADERS,
    PRIORITY,
    RST_STREAM,
    SETTINGS,
    PUSH_PROMISE,
    PING,
    GOAWAY,
    WINDOW_UPDATE,
    CONTINUATION
};
#define END_STREAM 1
#define END_HEADERS 4

static void
put(struct attack *a, unsigned type, unsigned flags, uint32_t stream, struct gs_slice payload)
{
    unsigned char head[9] = { (unsigned char)(payload.len >> 16),
                              (unsigned char)(payload.len >> 8),
                              (unsigned char)payload.len,
                              (unsigned char)type,
                              (unsigned char)flags,
                              (unsigned char)(stream >> 24),
                              (unsigned char)(stream >> 16),
                              (unsigned char)(stream >> 8),
                              (unsigned char)stream };

    assert_int_equal(gs_buf_put(&a->out, head, sizeof(head)), GS_E_OK);
    assert_int_equal(gs_buf_put_slice(&a->out, payload), GS_E_OK);
}

static void
put_field(struct gs_buf *b, const char *name, const char *value)
{
    gs_buf_printf(b, "%c%c%s%c%s", 0, (int)strlen(name), name, (int)strlen(value), value);
}

static void
put_connect(struct attack *a, uint32_t stream, const char *more)
{
    struct gs_buf b;

    gs_buf_init(&b, 65536);
    put_field(&b, ":method", "CONNECT");
    put_field(&b, ":authority", "10.0.0.7:9001");
    put_field(&b, "gossamer-service", "ai/tools:80");
    if (more)
        put_field(&b, more, "x");
    else
        put_field(&b, "gossamer-stream", "1");
    put(a, HEADERS, END_HEADERS, stream, gs_buf_slice(&b));
    gs_buf_fini(&b);
}

/* Send the collected frames, and let the server process them. */
static void
strike(struct attack *a)
{
    bool moved = true;

    if (!a->gone)
        stream_write_slice(&a->end->base, gs_buf_slice(&a->out));
    gs_buf_clear(&a->out);
    while (moved) {
        mem_loop_turn(&a->loop);
        moved = !a->gone && mem_carry(a->end);
        moved = (!a->server.gone && mem_carry(a->server.end)) || moved;
        moved = (!a->gone && mem_tell(a->end)) || moved;
        moved = (!a->server.gone && mem_tell(a->server.end)) || moved;
        if (a->server.mux)
            h2_check(a->server.mux);
    }
}

static struct attack *
attack_new(bool hello)
{
    struct attack *a = gs_zalloc(sizeof(*a));

    mem_loop_init(&a->loop);
    gs_buf_init(&a->out, 64u << 20);
    gs_buf_init(&a->came, 64u << 20);
    a->pair = gs_zalloc(sizeof(*a->pair));
    a->pair->room = SIZE_MAX;
    a->server.pair = a->pair;
    a->server.mux = mux_new(&(struct mux_options){
        .loop = &a->loop, .role = H2_SERVER, .events = &side_events, .arg = &a->server });
    a->server.end = mem_end_new(&a->loop, &h2_sink_ops, a->server.mux, &a->server.gone);
    a->end = mem_end_new(&a->loop, &raw_ops, a, &a->gone);
    mem_join(a->end, a->server.end);
    h2_start(a->server.mux, &a->server.end->base);
    if (hello) {
        gs_buf_put_str(&a->out, PREFACE);
        put(a, SETTINGS, 0, 0, GS_SLICE_NONE);
        strike(a);
        assert_non_null(a->server.mux);
    }
    return a;
}

static void
attack_free(struct attack *a)
{
    if (a->server.mux)
        h2_abort(a->server.mux, REASON_NONE);
    for (unsigned i = 0; i < a->pair->opened && i < PAIR_TAPS; i++)
        tap_close(&a->pair->taps[i]);
    strike(a);
    assert_null(a->server.mux);
    if (!a->gone)
        stream_close(&a->end->base);
    mem_loop_turn(&a->loop);
    for (unsigned i = 0; i < a->pair->opened && i < PAIR_TAPS; i++)
        gs_buf_fini(&a->pair->taps[i].got);
    gs_buf_fini(&a->out);
    gs_buf_fini(&a->came);
    mem_loop_fini(&a->loop);
    gs_free(a->pair);
    gs_free(a);
}

/* The server has closed the connection for this reason. */
static void
assert_ended(struct attack *a, enum reason why)
{
    for (unsigned i = 0; i < a->pair->opened && i < PAIR_TAPS; i++)
        tap_close(&a->pair->taps[i]);
    strike(a);
    assert_null(a->server.mux);
    assert_int_equal(a->server.refused[why], 1);
    assert_true(a->server.gone);
    attack_free(a);
}

static void
assert_alive(const struct attack *a)
{
    assert_non_null(a->server.mux);
    assert_false(a->reset);
}

static void
test_no_preface(void **state)
{
    static const char *const texts[] = { "GET / HTTP/1.1\r\nhost: a\r\n\r\n", "\x16\x03\x01\x02",
                                         "PRI * HTTP/1.1\r\n\r\n", "\n" };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(texts); i++) {
        struct attack *a = attack_new(false);

        gs_buf_put_str(&a->out, texts[i]);
        strike(a);
        assert_ended(a, REASON_MUX_PREFACE);
    }
}

/* An empty or incomplete preface times out. */
static void
test_silence(void **state)
{
    (void)state;
    for (int half = 0; half < 2; half++) {
        struct attack *a = attack_new(false);

        if (half)
            gs_buf_put_str(&a->out, "PRI * HTTP");
        strike(a);
        mem_loop_advance(&a->loop, 9999);
        h2_sweep(a->server.mux, MUX_SERVER_IDLE_MS, 10000);
        assert_non_null(a->server.mux);
        mem_loop_advance(&a->loop, 1);
        h2_sweep(a->server.mux, MUX_SERVER_IDLE_MS, 10000);
        strike(a);
        assert_ended(a, REASON_HEAD_TIMEOUT);
    }
}

/* Endless frames without content. */
static void
test_floods(void **state)
{
    static const struct {
        unsigned type, flags;
        const char *payload;
        size_t len;
        bool stream;
    } floods[] = {
        { PING, 0, "12345678", 8, false },
        { SETTINGS, 0, "", 0, false },
        { DATA, 0, "", 0, true },
        { PRIORITY, 0, "\0\0\0\0\1", 5, true },
        { 0x42, 0, "unknown", 7, false },
        { PING, 1, "12345678", 8, false }, /* an ACK without a request */
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(floods); i++) {
        struct attack *a = attack_new(true);

        put_connect(a, 1, NULL);
        strike(a);
        assert_int_equal(a->pair->opened, 1);
        for (unsigned n = 0; n < 100; n++) { /* a small number is allowed */
            put(a, floods[i].type, floods[i].flags, floods[i].stream,
                gs_slice(floods[i].payload, floods[i].len));
        }
        strike(a);
        assert_alive(a);
        for (unsigned n = 0; n < H2_IDLE_FRAMES_BURST; n++)
            put(a, floods[i].type, floods[i].flags, floods[i].stream,
                gs_slice(floods[i].payload, floods[i].len));
        strike(a);
        assert_ended(a, REASON_MUX_FLOOD);
    }
}

/* Idle frames at a low rate are allowed for ever. */
static void
test_slow_pings(void **state)
{
    struct attack *a = attack_new(true);

    (void)state;
    for (unsigned s = 0; s < 60; s++) {
        for (unsigned n = 0; n < H2_IDLE_FRAMES_PER_S; n++)
            put(a, PING, 0, 0, GS_SLICE("12345678"));
        strike(a);
        assert_alive(a);
        mem_loop_advance(&a->loop, 1000);
    }
    attack_free(a);
}

/* Of the machine's clock, which nghttp2 uses for its rate limit. */
static uint64_t
seconds(void)
{
    struct timespec ts;

    clock_gettime(CLOCK_MONOTONIC, &ts);
    return (uint64_t)ts.tv_sec;
}

/* Streams that are opened and reset at once (CVE-2023-44487) do not accumulate, and above the rate
 * limit the connection ends. (A machine that needs a second for 5,000 of them stays below the
 * limit.) */
static void
test_rapid_reset(void **state)
{
    struct attack *a = attack_new(true);
    uint64_t began = seconds();
    uint32_t stream = 1;

    (void)state;
    a->pair->refuse_status = 421;
    for (unsigned turn = 0; a->server.mux && turn < 1000; turn++) {
        for (unsigned n = 0; n < 100; n++, stream += 2) {
            put_connect(a, stream, NULL);
            put(a, RST_STREAM, 0, stream, gs_slice("\0\0\0\x8", 4));
        }
        strike(a);
        if (a->server.mux)
            assert_int_equal(h2_streams(a->server.mux), 0);
        gs_buf_clear(&a->came);
    }
    a->pair->opened = 0;
#ifdef GS_NGHTTP2_LIMITS
    if (a->server.mux)
        assert_true(stream / 2 <= H2_RESETS_BURST + H2_RESETS_PER_S * (seconds() - began + 2));
    else
        assert_int_equal(a->server.refused[REASON_MUX_FLOOD], 1);
#else
    (void)began;
#endif
    attack_free(a);
}

/* More concurrent streams than allowed: the excess ones are refused, not opened. */
static void
test_too_many_streams(void **state)
{
    struct attack *a = attack_new(true);

    (void)state;
    put(a, SETTINGS, 1, 0, GS_SLICE_NONE); /* the client knows the limit */
    for (unsigned n = 0; n < PAIR_TAPS - 10; n++)
        put_connect(a, 2 * n + 1, NULL);
    strike(a);
    assert_int_equal(a->pair->opened, H2_STREAMS_MAX);
    if (a->server.mux)
        assert_true(h2_streams(a->server.mux) <= H2_STREAMS_MAX);
    attack_free(a);
}

static void
put_block(struct attack *a, uint32_t stream, unsigned fields, size_t value)
{
    struct gs_buf b;
    char text[100];

    memset(text, 'v', sizeof(text));
    text[value] = '\0';
    gs_buf_init(&b, 65536);
    put_field(&b, ":method", "CONNECT");
    put_field(&b, ":authority", "10.0.0.7:9001");
    for (unsigned i = 0; i < fields; i++)
        put_field(&b, "x-pad", text);
    put(a, HEADERS, END_HEADERS, stream, gs_buf_slice(&b));
    gs_buf_fini(&b);
}

/* The header is within its limits, so the reason is the memory limit. */
static void
test_large_header_with_full_memory(void **state)
{
    struct attack *a = attack_new(true);

    (void)state;
    a->loop.blocks.pressure = GS_PRESSURE_FULL;
    put_block(a, 1, 20, 99); /* 2 KB */
    strike(a);
    assert_alive(a);
    assert_int_equal(a->server.refused[REASON_MUX_OVERLOAD], 1);
    assert_int_equal(a->server.refused[REASON_MUX_HEADERS], 0);
    assert_int_equal(h2_streams(a->server.mux), 0);
    attack_free(a);
}

/* A header with too many fields or bytes, or without a required field. */
static void
test_headers(void **state)
{
    struct attack *a = attack_new(true);

    (void)state;
    put_block(a, 1, MUX_HEADER_FIELDS_MAX + 1, 1);
    put_block(a, 3, MUX_HEADER_FIELDS_MAX, 99);
    put_block(a, 5, 120, 99);     /* 12 KB */
    put_connect(a, 7, "x-other"); /* no gossamer-stream */
    strike(a);
    assert_alive(a);
    assert_int_equal(a->pair->opened, 0);
    assert_int_equal(a->server.refused[REASON_MUX_HEADERS], 4);
    assert_int_equal(h2_streams(a->server.mux), 0);
    put_connect(a, 9, NULL);
    strike(a);
    assert_int_equal(a->pair->opened, 1);
    attack_free(a);
}

/* A header that never ends blocks the connection until it is closed. */
static void
test_endless_header(void **state)
{
    struct attack *a = attack_new(true);

    (void)state;
    put(a, HEADERS, 0, 1, GS_SLICE_NONE);
    strike(a);
    assert_alive(a);
    mem_loop_advance(&a->loop, H2_STALLED_MS);
    h2_sweep(a->server.mux, MUX_SERVER_IDLE_MS, 10000);
    strike(a);
    assert_ended(a, REASON_HEAD_TIMEOUT);
}

static void
test_continuations(void **state)
{
#ifdef GS_NGHTTP2_LIMITS
    struct attack *a = attack_new(true);

    (void)state;
    put(a, HEADERS, 0, 1, GS_SLICE_NONE);
    for (unsigned i = 0; i < 1000; i++)
        put(a, CONTINUATION, 0, 1, GS_SLICE_NONE);
    strike(a);
    assert_null(a->server.mux);
    attack_free(a);
#else
    (void)state;
    skip();
#endif
}

/* More data than the windows allow. */
static void
test_window_overrun(void **state)
{
    struct attack *a = attack_new(true);
    static const char bytes[16384];

    (void)state;
    a->pair->room = 0;
    put(a, SETTINGS, 1, 0, GS_SLICE_NONE);
    put_connect(a, 1, NULL);
    for (unsigned i = 0; i < 10; i++)
        put(a, DATA, 0, 1, gs_slice(bytes, sizeof(bytes)));
    strike(a);
    for (unsigned i = 0; a->server.mux && i < a->pair->opened; i++)
        assert_true(a->loop.blocks.used_bytes <= 2 * H2_WINDOW_BYTES);
    assert_true(a->pair->taps[0].reset == 1 || !a->server.mux);
    attack_free(a);
}

/* The reset waits for the end of the turn. Until then, the stream holds more than its window. From
 * version 1.67 on, nghttp2 drops that frame and ends the connection instead. */
static void
test_the_frame_beyond_a_window_breaks_no_invariant(void **state)
{
    struct attack *a = attack_new(true);
    static const char bytes[16000];

    (void)state;
    a->pair->room = 0;
    put(a, SETTINGS, 1, 0, GS_SLICE_NONE);
    put_connect(a, 1, NULL);
    strike(a);
    for (unsigned i = 0; i < 10; i++)
        put(a, DATA, 0, 1, gs_slice(bytes, sizeof(bytes)));
    h2_sink_ops.data(a->server.mux, gs_buf_slice(&a->out));
    gs_buf_clear(&a->out);
    h2_check(a->server.mux);
    if (a->loop.blocks.used_bytes > H2_WINDOW_BYTES)
        attack_free(a);
    else
        assert_ended(a, REASON_MUX_FLOW);
}

/* A window that overflows (of a stream and of the connection), and an increment of zero. */
static void
test_window_updates(void **state)
{
    (void)state;
    for (uint32_t stream = 0; stream < 2; stream++) {
        for (int zero = 0; zero < 2; zero++) {
            struct attack *a = attack_new(true);

            put_connect(a, 1, NULL);
            strike(a);
            for (unsigned i = 0; i < 3; i++)
                put(a, WINDOW_UPDATE, 0, stream,
                    zero ? gs_slice("\0\0\0\0", 4) : gs_slice("\x7f\xff\xff\xff", 4));
            strike(a);
            assert_true(!a->server.mux || a->pair->taps[0].reset == 1);
            attack_free(a);
        }
    }
}

/* Plain violations of the protocol. */
static void
test_violations(void **state)
{
    static const struct {
        unsigned type, flags;
        uint32_t stream;
        const char *payload;
        size_t len;
        enum reason why;
    } cases[] = {
        { DATA, 0, 0, "x", 1, REASON_MUX_PROTOCOL }, /* on the connection itself */
        { DATA, 0, 7, "x", 1, REASON_MUX_PROTOCOL }, /* on a stream that was not opened */
        { HEADERS, END_HEADERS, 2, "", 0, REASON_MUX_PROTOCOL }, /* an even number */
        { HEADERS, END_HEADERS, 1, "\xff\xff\xff\xff\xff\xff", 6, REASON_MUX_COMPRESSION },
        /* An index that does not exist. */
        { HEADERS, END_HEADERS, 1, "\xc0", 1, REASON_MUX_COMPRESSION },
        { PUSH_PROMISE, END_HEADERS, 1, "\0\0\0\2", 4, REASON_MUX_PROTOCOL },
        { PING, 0, 0, "short", 5, REASON_MUX_PROTOCOL },
        { SETTINGS, 0, 0, "12345", 5, REASON_MUX_PROTOCOL },
        { SETTINGS, 1, 0, "\0\3\0\0\0\1", 6, REASON_MUX_PROTOCOL }, /* an ACK with content */
        { SETTINGS, 0, 1, "", 0, REASON_MUX_PROTOCOL },
        { CONTINUATION, END_HEADERS, 1, "", 0, REASON_MUX_PROTOCOL },
        { RST_STREAM, 0, 9, "\0\0\0\x8", 4, REASON_MUX_PROTOCOL }, /* idle */
        { WINDOW_UPDATE, 0, 9, "\0\0\0\x8", 4, REASON_MUX_PROTOCOL },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct attack *a = attack_new(true);

        put(a, cases[i].type, cases[i].flags, cases[i].stream,
            gs_slice(cases[i].payload, cases[i].len));
        strike(a);
        assert_ended(a, cases[i].why);
    }
}

/* A client that sends pings but does not read the responses. */
static void
test_unread_responses(void **state)
{
    struct attack *a = attack_new(true);

    (void)state;
    a->server.end->window = 0;
    for (unsigned turn = 0; a->server.mux && turn < 100; turn++) {
        for (unsigned n = 0; n < 100; n++)
            put(a, PING, 0, 0, GS_SLICE("12345678"));
        strike(a);
        assert_true(a->loop.blocks.used_bytes < 1u << 20);
    }
    assert_ended(a, REASON_MUX_FLOOD);
}

/* Streams of refused requests, while the peer reads nothing. */
static void
test_unread_refusals(void **state)
{
    struct attack *a = attack_new(true);
    uint32_t stream = 1;

    (void)state;
    a->pair->refuse_status = 421;
    a->server.end->window = 0;
    for (unsigned turn = 0; a->server.mux && turn < 2000; turn++) {
        for (unsigned n = 0; n < 50; n++, stream += 2)
            put_connect(a, stream, NULL);
        strike(a);
        assert_true(a->loop.blocks.used_bytes < 1u << 20);
        mem_loop_advance(&a->loop, 100);
        if (a->server.mux)
            h2_sweep(a->server.mux, MUX_SERVER_IDLE_MS, 10000);
    }
    a->pair->opened = 0;
    assert_null(a->server.mux); /* it counts as stalled by now */
    attack_free(a);
}

/* Data on a stream that was closed here is dropped, and does not use up the connection's window. */
static void
test_data_after_close(void **state)
{
    struct attack *a = attack_new(true);
    static const char bytes[16384];

    (void)state;
    put_connect(a, 1, NULL);
    strike(a);
    stream_abort(a->pair->taps[0].s);
    strike(a);
    for (unsigned i = 0; i < 2000; i++) { /* 32 MB: four times the connection's window */
        put(a, DATA, 0, 1, gs_slice(bytes, sizeof(bytes)));
        strike(a);
        if (!a->server.mux)
            break;
    }
    /* Both are correct: dropping it, or reporting a protocol error. */
    assert_int_equal(a->server.refused[REASON_MUX_FLOW], 0);
    assert_true(a->loop.blocks.used_bytes < H2_OUT_HIGH_BYTES);
    attack_free(a);
}

/* When callers cancel their calls, the frames that are in flight still arrive. Newer versions of
 * nghttp2 count those as suspicious, and would by default end the connection after 1,000 or 10,000.
 */
static void
test_frames_that_cross_a_reset_are_no_flood(void **state)
{
    struct attack *a = attack_new(true);

    (void)state;
    put_connect(a, 1, NULL);
    strike(a);
    stream_abort(a->pair->taps[0].s);
    strike(a);
    for (unsigned i = 0; i < 30000; i++) {
        put(a, DATA, 0, 1, GS_SLICE("x"));
        put(a, HEADERS, END_HEADERS, 1, GS_SLICE("\x40\1x\1y"));
    }
    strike(a);
    assert_alive(a);
    attack_free(a);
}

/* Many servers and clients keep the window of the whole connection at 64 KiB. That window, and not
 * the network, then decides when a stream can send. */
static void
test_streams_take_turns_in_a_small_window(void **state)
{
    enum { STREAMS = 3, FRAME = 16384 };
    static const char block[64 * FRAME];
    struct attack *a = attack_new(true);

    (void)state;
    for (uint32_t i = 0; i < STREAMS; i++) {
        put_connect(a, 1 + 2 * i, NULL);
        put(a, WINDOW_UPDATE, 0, 1 + 2 * i, GS_SLICE("\1\0\0\0"));
    }
    strike(a);
    GS_EACH(struct tap, t, a->pair->taps, STREAMS)
        stream_write_slice(t->s, gs_slice(block, sizeof(block)));
    for (int i = 0; i < 10 * STREAMS; i++) {
        put(a, WINDOW_UPDATE, 0, 0, GS_SLICE("\0\0\x40\0"));
        strike(a);
    }
    GS_EACH(struct tap, t, a->pair->taps, STREAMS)
        assert_in_range(t->s->sent, 9 * FRAME, 13 * FRAME);
    attack_free(a);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_no_preface),
        cmocka_unit_test(test_silence),
        cmocka_unit_test(test_floods),
        cmocka_unit_test(test_slow_pings),
        cmocka_unit_test(test_rapid_reset),
        cmocka_unit_test(test_too_many_streams),
        cmocka_unit_test(test_large_header_with_full_memory),
        cmocka_unit_test(test_headers),
        cmocka_unit_test(test_endless_header),
        cmocka_unit_test(test_continuations),
        cmocka_unit_test(test_window_overrun),
        cmocka_unit_test(test_the_frame_beyond_a_window_breaks_no_invariant),
        cmocka_unit_test(test_window_updates),
        cmocka_unit_test(test_streams_take_turns_in_a_small_window),
        cmocka_unit_test(test_violations),
        cmocka_unit_test(test_unread_responses),
        cmocka_unit_test(test_unread_refusals),
        cmocka_unit_test(test_data_after_close),
        cmocka_unit_test(test_frames_that_cross_a_reset_are_no_flood),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
