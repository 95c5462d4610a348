/* test_mux.c - the mux over a pair of memory streams: streams, windows, ends and limits. See also
 * test_mux_get.c (requests), test_mux_random.c (random use) and test_mux_hostile.c (hostile
 * peers). */
#include "tests/unit/mux_pair.h"

#include <gossamer/base/dropped.h>
#include <gossamer/limits/http.h>

#include "proxy/state/consumers.h"

/* Given  a client and a server
 * When   a stream is opened, accepted and written to from both sides
 * Then   the server learns its purpose, all bytes arrive in order, and a clean close leaves nothing
 * behind */
static void
test_stream(void **state)
{
    struct pair *p = pair_new(NULL);
    struct tap t;

    (void)state;
    pair_open(p, &t);
    tap_write(&t, "early "); /* before it was accepted */
    pair_run(p);
    assert_int_equal(p->opened, 1);
    assert_string_equal(p->authority, "10.0.0.7:9001");
    assert_string_equal(p->service, "ai/tools:80");
    assert_string_equal(p->caller, "ai/agent");
    assert_int_equal(t.connected, 1);
    tap_write(&t, "late");
    tap_write(&p->taps[0], "answer");
    pair_run(p);
    assert_string_equal(gs_buf_cstr(&p->taps[0].got), "early late");
    assert_string_equal(gs_buf_cstr(&t.got), "answer");
    assert_false(stream_stale(t.s));
    tap_close(&t);
    pair_run(p);
    assert_int_equal(t.closed, 1);
    assert_int_equal(p->taps[0].eof, 1);
    assert_int_equal(p->taps[0].reset, 0);
    tap_close(&p->taps[0]);
    pair_run(p);
    assert_int_equal(h2_streams(p->client.mux), 0);
    assert_int_equal(h2_streams(p->server.mux), 0);
    gs_buf_fini(&t.got);
    pair_free(p);
}

static void
test_refused(void **state)
{
    struct pair *p = pair_new(NULL);
    struct tap t;

    (void)state;
    p->refuse_status = 421;
    pair_open(p, &t);
    tap_write(&t, "GET / HTTP/1.1\r\n\r\n");
    pair_run(p);
    assert_int_equal(t.refused, 1);
    assert_int_equal(t.connected, 0);
    assert_int_equal(t.refusal.status, 421);
    assert_int_equal(t.refusal.outcome, OUTCOME_NOT_PROCESSED);
    tap_close(&t);
    pair_run(p);
    assert_int_equal(h2_streams(p->client.mux), 0);
    assert_int_equal(h2_streams(p->server.mux), 0);
    p->opened = 0; /* it has no tap yet */
    pair_free(p);
}

/* The output of one turn to many streams is sent in one write. */
static void
test_one_write_per_turn(void **state)
{
    struct pair *p = pair_new(NULL);
    struct tap t[10];
    unsigned before;

    (void)state;
    for (unsigned i = 0; i < GS_COUNT(t); i++)
        pair_open(p, &t[i]);
    pair_run(p);
    before = p->client.end->writes;
    for (unsigned i = 0; i < GS_COUNT(t); i++) {
        tap_write(&t[i], "GET / HTTP/1.1\r\n");
        tap_write(&t[i], "host: x\r\n\r\n");
    }
    mem_loop_turn(&p->loop);
    assert_int_equal(p->client.end->writes, before + 1);
    pair_run(p);
    for (unsigned i = 0; i < GS_COUNT(t); i++) {
        assert_string_equal(gs_buf_cstr(&p->taps[i].got), "GET / HTTP/1.1\r\nhost: x\r\n\r\n");
        tap_close(&t[i]);
    }
    pair_run(p);
    for (unsigned i = 0; i < GS_COUNT(t); i++)
        gs_buf_fini(&t[i].got);
    pair_free(p);
}

static void
fill(struct gs_buf *b, size_t bytes)
{
    for (size_t i = 0; i < bytes; i++) {
        char c = (char)('a' + i * 7 % 26 + i / 1000 % 3);

        assert_int_equal(gs_buf_put(b, &c, 1), GS_E_OK);
    }
}

/* Given  a slow connection, and eight older streams that always have more to send
 * When   a newer stream sends a few bytes, in either direction
 * Then   they wait for only one frame of each other stream, and the eight get equal shares */
static void
test_streams_take_turns(void **state)
{
    enum { LARGE = 8, STEP = 16384 };
    static const char block[STEP];

    (void)state;
    for (int is_upload = 0; is_upload <= 1; is_upload++) {
        struct pair *p = pair_new(NULL);
        struct tap t[LARGE + 1];
        struct tap *from = is_upload ? t : p->taps, *to = is_upload ? p->taps : t;
        struct mem_end *wire = is_upload ? p->client.end : p->server.end;
        size_t waited_bytes = 0;

        GS_EACH(struct tap, tap, t, GS_COUNT(t))
            pair_open(p, tap);
        pair_run(p);
        for (int step = 0; step < 1000; step++) {
            wire->window = STEP;
            for (int i = 0; i < LARGE; i++) {
                while (stream_room(from[i].s) > 0)
                    stream_write_slice(from[i].s, gs_slice(block, STEP));
            }
            if (step == 500)
                tap_write(&from[LARGE], "small");
            pair_run(p);
            waited_bytes += step >= 500 && to[LARGE].got.len == 0 ? STEP : 0;
        }
        assert_in_range(waited_bytes, 0,
                        H2_OUT_HIGH_BYTES + LOOP_SCRATCH_BYTES + (LARGE + 1) * STEP);
        for (int i = 0; i < LARGE; i++)
            assert_in_range(to[i].got.len, 900 * STEP / LARGE, 1100 * STEP / LARGE);
        wire->window = SIZE_MAX;
        GS_EACH(struct tap, tap, t, GS_COUNT(t))
            tap_end(p, tap);
        pair_free(p);
    }
}

/* Lets 10 ms pass on a link of 13 Mbit/s, over which `count` streams upload as much as they can. */
static void
upload_slowly(struct pair *p, struct tap *t, int count)
{
    static const char block[16384];

    p->client.end->window = sizeof(block);
    for (int i = 0; i < count; i++) {
        while (stream_room(t[i].s) > 0)
            stream_write_slice(t[i].s, gs_slice(block, sizeof(block)));
    }
    pair_run(p);
    mem_loop_advance(&p->loop, 10);
}

/* The client's PING would wait behind its upload, so the server must not wait for one. */
static void
test_an_upload_is_confirmed(void **state)
{
    struct pair *p = pair_new(NULL);
    struct tap t;

    (void)state;
    pair_open(p, &t);
    pair_run(p);
    for (int step = 0; step < 500; step++) {
        upload_slowly(p, &t, 1);
        assert_in_range(p->loop.now_ms - h2_heard_ms(p->client.mux), 0, 2 * REACH_CONFIRM_MS);
    }
    p->client.end->window = SIZE_MAX;
    tap_end(p, &t);
    pair_free(p);
}

static void
test_a_slow_link_has_a_short_queue(void **state)
{
    struct pair *p = pair_new(NULL);
    struct tap t[3];
    int steps = 0;

    (void)state;
    GS_EACH(struct tap, tap, t, GS_COUNT(t))
        pair_open(p, tap);
    pair_run(p);
    for (int step = 0; step < 200; step++) {
        upload_slowly(p, t, 2);
        if (step >= 100)
            assert_in_range(p->client.end->base.queue.bytes, 0, STREAM_HIGH_BYTES);
    }
    tap_write(&t[2], "small");
    for (; p->taps[2].got.len == 0; steps++)
        upload_slowly(p, t, 2);
    assert_in_range(steps, 1, 6);
    p->client.end->window = SIZE_MAX;
    GS_EACH(struct tap, tap, t, GS_COUNT(t))
        tap_end(p, tap);
    pair_free(p);
}

/* Given  a stream whose reader consumes nothing
 * When   a megabyte is written to it, and other streams are used
 * Then   at most its window is sent, the others are not affected, and the rest arrives once it is
 * read */
static void
test_stalled(void **state)
{
    struct pair *p = pair_new(NULL);
    struct gs_buf all;
    struct tap a, b;

    (void)state;
    gs_buf_init(&all, 4u << 20);
    fill(&all, 1u << 20);
    p->room = 0;
    pair_open(p, &a);
    pair_run(p);
    p->room = SIZE_MAX;
    pair_open(p, &b);
    stream_write_slice(a.s, gs_buf_slice(&all));
    pair_run(p);
    assert_int_equal(p->taps[0].got.len, 0);
    assert_int_equal(a.s->sent, H2_WINDOW_BYTES);
    assert_int_equal(stream_room(a.s), 0);
    assert_int_equal(a.drained, 0);
    for (int i = 0; i < 100; i++) {
        gs_buf_clear(&p->taps[1].got);
        stream_write_slice(b.s, gs_slice(all.ptr, 60000));
        pair_run(p);
        assert_int_equal(p->taps[1].got.len, 60000);
    }
    p->taps[0].room = SIZE_MAX;
    stream_resume(p->taps[0].s);
    pair_run(p);
    assert_int_equal(p->taps[0].got.len, all.len);
    assert_memory_equal(p->taps[0].got.ptr, all.ptr, all.len);
    assert_true(a.drained > 0);
    tap_end(p, &a);
    tap_end(p, &b);
    gs_buf_fini(&all);
    pair_free(p);
}

/* A reader that keeps up gets a larger window, unless memory is short. */
static void
test_window_grows(void **state)
{
    (void)state;
    for (int tight = 0; tight < 2; tight++) {
        struct pair *p = pair_new(NULL);
        struct gs_buf all;
        struct tap t;

        gs_buf_init(&all, 8u << 20);
        fill(&all, 6u << 20);
        pair_open(p, &t);
        pair_run(p);
        if (tight)
            p->loop.blocks.pressure = GS_PRESSURE_TIGHT;
        stream_write_slice(t.s, gs_buf_slice(&all));
        pair_run(p);
        assert_int_equal(p->taps[0].got.len, all.len);
        p->taps[0].room = 0;
        stream_write_slice(t.s, gs_buf_slice(&all));
        pair_run(p);
        /* as much as the window allows now */
        assert_in_range(t.s->sent - all.len, tight ? 1 : H2_WINDOW_NEAR_MAX / 2 + 1,
                        tight ? STREAM_TIGHT_BYTES : H2_WINDOW_NEAR_MAX);
        tap_end(p, &t);
        gs_buf_fini(&all);
        pair_free(p);
    }
}

/* With a round trip of 80 ms, the window outgrows that of a near peer. */
static void
test_window_follows_the_round_trip(void **state)
{
    struct pair *p = pair_new(NULL);
    const struct gs_block_pool *memory = &p->loop.blocks;
    struct gs_buf all;
    struct tap t;

    (void)state;
    p->loop.blocks.promised_max = 128u << 20;
    mem_loop_advance(&p->loop, 80);
    gs_buf_init(&all, 8u << 20);
    fill(&all, 6u << 20);
    pair_open(p, &t);
    pair_run(p);
    stream_write_slice(t.s, gs_buf_slice(&all));
    pair_run(p);
    assert_in_range(memory->promised_bytes, 2 * H2_WINDOW_NEAR_MAX, H2_WINDOW_MAX);
    p->taps[0].room = 0;
    stream_write_slice(t.s, gs_buf_slice(&all));
    pair_run(p);
    assert_true(t.s->sent - all.len > 2 * H2_WINDOW_NEAR_MAX);
    p->taps[0].room = SIZE_MAX;
    stream_resume(p->taps[0].s);
    pair_run(p);
    assert_int_equal(p->taps[0].got.len, 2 * all.len);
    assert_true(memory->promised_bytes <= H2_WINDOW_MAX);
    stream_shutdown(t.s); /* the response may take minutes, but no more input can arrive */
    pair_run(p);
    assert_int_equal(memory->promised_bytes, 0);
    tap_end(p, &t);
    gs_buf_fini(&all);
    pair_free(p);
}

/* Given  a loop without free buffers
 * When   data is sent to a reader that has no room
 * Then   the data waits for it, and other streams continue */
static void
test_overload(void **state)
{
    struct pair *p = pair_new(NULL);
    struct tap a, b;

    (void)state;
    p->room = 0;
    pair_open(p, &a);
    pair_run(p);
    p->room = SIZE_MAX;
    pair_open(p, &b);
    pair_run(p);
    tap_write(&a, "hello");
    mem_loop_turn(&p->loop);
    p->loop.blocks.pressure = GS_PRESSURE_FULL;
    pair_run(p);
    assert_int_equal(p->taps[0].got.len, 0);
    assert_int_equal(a.reset, 0);
    tap_write(&b, "still here");
    pair_run(p);
    assert_string_equal(gs_buf_cstr(&p->taps[1].got), "still here");
    p->taps[0].room = SIZE_MAX;
    stream_resume(p->taps[0].s);
    pair_run(p);
    assert_string_equal(gs_buf_cstr(&p->taps[0].got), "hello");
    tap_end(p, &a);
    tap_end(p, &b);
    pair_free(p);
}

/* ---- ends ---- */

enum how { ABORT, CLOSE_WITH_OUTPUT, CLOSE_UNREAD, SHUTDOWN, SHUTDOWN_AND_ABORT };

/* How one side ends a stream, and what the other side sees. Only a stream that ended cleanly may
 * look complete. */
static void
test_ends(void **state)
{
    static const struct {
        enum how how;
        unsigned eof, reset;
        const char *got;
    } cases[] = {
        { ABORT, 0, 1, NULL },
        { CLOSE_WITH_OUTPUT, 0, 1, NULL },
        { CLOSE_UNREAD, 0, 1, NULL },
        { SHUTDOWN, 1, 0, "answer" },
        { SHUTDOWN_AND_ABORT, 1, 1, "answer" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct pair *p = pair_new(NULL);
        struct tap *peer = &p->taps[0];
        struct tap t;

        pair_open(p, &t);
        pair_run(p);
        switch (cases[i].how) {
        case CLOSE_UNREAD:
            peer->room = 0;
            tap_write(&t, "more");
            pair_run(p);
            stream_close(peer->s);
            break;
        case ABORT:
            tap_write(peer, "answer");
            pair_run(p);
            stream_abort(peer->s);
            break;
        case CLOSE_WITH_OUTPUT:
            tap_write(peer, "answer");
            stream_close(peer->s);
            break;
        case SHUTDOWN:
            tap_write(peer, "answer");
            stream_shutdown(peer->s);
            break;
        case SHUTDOWN_AND_ABORT:
            tap_write(peer, "answer");
            stream_shutdown(peer->s);
            pair_run(p);
            stream_abort(peer->s);
            break;
        }
        pair_run(p);
        assert_int_equal(t.eof, cases[i].eof);
        assert_int_equal(t.reset, cases[i].reset);
        if (cases[i].got)
            assert_string_equal(gs_buf_cstr(&t.got), cases[i].got);
        tap_end(p, &t);
        pair_free(p);
    }
}

/* A complete response is delivered to a slow reader even if the stream was reset after it (an early
 * response to a request that was not read). */
static void
test_end_after_unread_data(void **state)
{
    struct tap t;
    struct pair *p = pair_opened(&t);

    (void)state;
    t.room = 3;
    tap_write(&p->taps[0], "answer");
    stream_shutdown(p->taps[0].s);
    pair_run(p);
    /* The client has not ended its side: RST_STREAM is sent, but only after its end. */
    stream_close(p->taps[0].s);
    pair_run(p);
    assert_string_equal(gs_buf_cstr(&t.got), "ans");
    assert_int_equal(t.eof + t.reset, 0);
    assert_true(stream_stale(t.s));
    t.room = SIZE_MAX;
    stream_resume(t.s);
    pair_run(p);
    assert_string_equal(gs_buf_cstr(&t.got), "answer");
    assert_int_equal(t.eof, 1);
    tap_end(p, &t);
    pair_free(p);
}

/* A stream that is kept for reuse is stale once any unexpected data has arrived. */
static void
test_stale(void **state)
{
    struct pair *p = pair_new(NULL);
    struct tap t;

    (void)state;
    pair_open(p, &t);
    assert_true(stream_stale(t.s)); /* not accepted yet */
    pair_run(p);
    assert_false(stream_stale(t.s));
    t.room = 0;
    tap_write(&p->taps[0], "unasked");
    pair_run(p);
    assert_true(stream_stale(t.s));
    tap_close(&t);
    pair_run(p);
    assert_int_equal(p->taps[0].reset, 1); /* unread data: not a clean end */
    gs_buf_fini(&t.got);
    pair_free(p);
}

/* The connection breaks: open streams are reset, and those that were not accepted yet are
 * refused. */
static void
test_broken_connection(void **state)
{
    struct tap a, b;
    struct pair *p = pair_opened(&a);

    (void)state;
    pair_open(p, &b);
    h2_abort(p->server.mux, REASON_NONE);
    pair_run(p);
    assert_int_equal(a.reset, 1);
    assert_int_equal(b.refused, 1);
    assert_int_equal(p->taps[0].reset, 1);
    assert_non_null(p->client.mux); /* its streams are not closed yet */
    tap_close(&a);
    tap_close(&b);
    pair_run(p);
    assert_null(p->client.mux);
    gs_buf_fini(&a.got);
    gs_buf_fini(&b.got);
    pair_free(p);
}

/* A node that knows only version 1 would ignore the account, and so miss a DENY of it. */
static void
test_a_stream_with_an_account_has_version_2(void **state GS_UNUSED)
{
/* The name gossamer-stream in the Huffman code of HPACK, and then the length of its value. */
#define VERSION_FIELD "\x8b\x98\xe8\x40\xe9\x2d\x8b\x21\x36\x14\x74\xff\x01"
    const char *const accounts[] = { "", "ai/agent" };
    const char *const fields[] = { VERSION_FIELD "1", VERSION_FIELD "2" };

    for (size_t i = 0; i < GS_COUNT(accounts); i++) {
        struct mux_request r = { GS_SLICE("a"), GS_SLICE("b/c:1"), GS_SLICE("d"),
                                 .account = gs_slice_str(accounts[i]) };
        struct pair *p = pair_new(NULL);
        struct iovec sent;
        struct tap t;

        pair_run(p);
        tap_init(&t);
        t.s = mux_open(p->client.mux, &r, &tap_ops, &t);
        mem_loop_turn(&p->loop);
        assert_int_equal(gs_blocks_iov(&p->client.end->base.queue, &sent, 1), 1);
        assert_non_null(memmem(sent.iov_base, sent.iov_len, fields[i], strlen(fields[i])));
        pair_run(p);
        assert_int_equal(p->opened, 1);
        tap_close(&t);
        pair_free(p);
        gs_buf_fini(&t.got);
    }
}

/* ---- limits and time ---- */

static void
test_stream_limit(void **state)
{
    struct pair *p = pair_new(NULL);
    struct tap *t = gs_calloc(H2_STREAMS_MAX, sizeof(*t));
    struct mux_request r = { GS_SLICE("a"), GS_SLICE("b/c:1"), GS_SLICE("d") };
    struct tap more;

    (void)state;
    for (unsigned i = 0; i < H2_STREAMS_MAX; i++)
        pair_open(p, &t[i]);
    assert_int_equal(h2_open_room(p->client.mux), 0);
    assert_null(mux_open(p->client.mux, &r, &tap_ops, &more));
    pair_run(p);
    assert_int_equal(p->opened, H2_STREAMS_MAX);
    assert_int_equal(h2_streams(p->server.mux), H2_STREAMS_MAX);
    tap_close(&t[0]);
    pair_run(p);
    tap_close(&p->taps[0]);
    pair_run(p);
    assert_int_equal(h2_open_room(p->client.mux), 1);
    pair_open(p, &more);
    pair_run(p);
    assert_int_equal(more.connected, 1);
    tap_close(&more);
    for (unsigned i = 0; i < H2_STREAMS_MAX; i++)
        tap_close(&t[i]);
    pair_run(p);
    for (unsigned i = 0; i < H2_STREAMS_MAX; i++)
        gs_buf_fini(&t[i].got);
    gs_buf_fini(&more.got);
    gs_free(t);
    pair_free(p);
}

static void
test_idle(void **state)
{
    struct tap t;
    struct pair *p = pair_opened(&t);

    (void)state;
    mem_loop_advance(&p->loop, MUX_IDLE_MS * 2);
    h2_sweep(p->client.mux, MUX_IDLE_MS, 1000);
    pair_run(p);
    assert_non_null(p->client.mux); /* it has a stream */
    tap_close(&t);
    tap_close(&p->taps[0]);
    pair_run(p);
    mem_loop_advance(&p->loop, MUX_IDLE_MS - 1);
    h2_sweep(p->client.mux, MUX_IDLE_MS, 1000);
    pair_run(p);
    assert_non_null(p->client.mux);
    mem_loop_advance(&p->loop, 1);
    h2_sweep(p->client.mux, MUX_IDLE_MS, 1000);
    pair_run(p);
    assert_null(p->client.mux);
    assert_null(p->server.mux);
    assert_int_equal(p->client.why, REASON_NONE);
    assert_int_equal(p->server.why, REASON_NONE);
    gs_buf_fini(&t.got);
    pair_free(p);
}

/* A peer that reads nothing: output waits, a second connection is suggested after 100 ms, and the
 * connection is closed after H2_STALLED_MS. */
static void
test_congested(void **state)
{
    struct pair *p = pair_new(NULL);
    struct gs_buf all;
    struct tap t[20];

    (void)state;
    gs_buf_init(&all, 1u << 20);
    fill(&all, 60000);
    for (unsigned i = 0; i < GS_COUNT(t); i++)
        pair_open(p, &t[i]);
    pair_run(p);
    p->client.end->window = 0;
    for (unsigned i = 0; i < GS_COUNT(t); i++)
        stream_write_slice(t[i].s, gs_buf_slice(&all));
    pair_run(p);
    assert_true(p->client.end->base.queue.bytes >= H2_OUT_HIGH_BYTES);
    assert_true(p->client.end->base.queue.bytes < H2_OUT_HIGH_BYTES + LOOP_SCRATCH_BYTES + 1000);
    assert_false(h2_congested(p->client.mux));
    mem_loop_advance(&p->loop, H2_CONGESTED_MS);
    assert_true(h2_congested(p->client.mux));
    h2_sweep(p->client.mux, MUX_IDLE_MS, 1000);
    p->client.end->window = SIZE_MAX;
    pair_run(p);
    assert_false(h2_congested(p->client.mux));
    for (unsigned i = 0; i < GS_COUNT(t); i++)
        assert_int_equal(p->taps[i].got.len, all.len);
    p->client.end->window = 0;
    tap_write(&t[0], "x");
    pair_run(p);
    h2_sweep(p->client.mux, MUX_IDLE_MS, 1000);
    mem_loop_advance(&p->loop, H2_STALLED_MS - 1);
    h2_sweep(p->client.mux, MUX_IDLE_MS, 1000);
    assert_int_equal(p->client.refused[REASON_MUX_STALLED], 0);
    mem_loop_advance(&p->loop, 1);
    h2_sweep(p->client.mux, MUX_IDLE_MS, 1000);
    pair_run(p);
    assert_int_equal(p->client.refused[REASON_MUX_STALLED], 1);
    assert_int_equal(t[0].reset, 1);
    for (unsigned i = 0; i < GS_COUNT(t); i++) {
        tap_close(&t[i]);
        gs_buf_fini(&t[i].got);
    }
    pair_run(p);
    gs_buf_fini(&all);
    pair_free(p);
}

/* Given  a server that drains, with one open stream and one that is being opened
 * Then   the client opens no more streams, the open one continues to work, the server gets the
 *        other one and refuses it with a reason, and both muxes end with their last stream */
static void
test_drain(void **state)
{
    struct tap a, b;
    struct pair *p = pair_opened(&a);

    (void)state;
    pair_open(p, &b);
    h2_drain(p->server.mux);
    p->refuse_status = 503;
    pair_run(p);
    assert_int_equal(h2_open_room(p->client.mux), 0);
    assert_int_equal(b.refused, 1);
    assert_int_equal(b.refusal.status, 503);
    assert_int_equal(b.refusal.outcome, OUTCOME_NOT_PROCESSED);
    assert_true(stream_stale(a.s));
    tap_write(&a, "last words");
    pair_run(p);
    assert_string_equal(gs_buf_cstr(&p->taps[0].got), "last words");
    tap_close(&a);
    tap_close(&b);
    tap_close(&p->taps[0]);
    pair_run(p);
    assert_null(p->client.mux);
    assert_null(p->server.mux);
    p->opened = 1;
    gs_buf_fini(&a.got);
    gs_buf_fini(&b.got);
    pair_free(p);
}

/* A stream that its sink closed cleanly is freed even if the peer keeps its side open. */
static void
test_half_closed(void **state)
{
    struct tap t;
    struct pair *p = pair_opened(&t);

    (void)state;
    tap_close(&t);
    pair_run(p);
    assert_int_equal(h2_streams(p->client.mux), 1); /* the server's sink does not close it */
    mem_loop_advance(&p->loop, LINGER_MS);
    h2_sweep(p->client.mux, MUX_IDLE_MS, 1000);
    pair_run(p);
    assert_int_equal(h2_streams(p->client.mux), 0);
    assert_int_equal(p->taps[0].eof, 1);
    gs_buf_fini(&t.got);
    pair_free(p);
}

/* The stream has window, but other output blocks its connection. */
static void
test_a_writer_does_not_prolong_a_reset(void **state)
{
    uint64_t dropped = dropped_total(DROPPED_UNREAD);
    struct tap t;
    struct pair *p = pair_opened(&t);
    struct stream *below = &p->client.end->base;
    static char other[2 * LOOP_SCRATCH_BYTES];

    (void)state;
    p->client.end->window = 0;
    stream_write_slice(below, gs_slice(other, sizeof(other)));
    tap_write(&t, "last words");
    stream_end_on_exit(t.s, STREAM_RESET);
    stream_abort(t.s);
    for (uint64_t ms = 0; ms < H2_STALLED_MS; ms += 1000) {
        assert_int_equal(dropped_total(DROPPED_UNREAD), dropped);
        tap_write(&p->taps[0], "x");
        pair_run(p);
        below->sent++; /* the connection itself is not dead */
        mem_loop_advance(&p->loop, 1000);
        h2_sweep(p->client.mux, MUX_IDLE_MS, 1000);
    }
    assert_int_equal(dropped_total(DROPPED_UNREAD), dropped + 1);
    gs_buf_fini(&t.got);
    pair_free(p);
}

static void
test_a_reset_does_not_wait_while_memory_is_tight(void **state)
{
    uint64_t dropped = dropped_total(DROPPED_MEMORY);
    struct tap t;
    struct pair *p = pair_opened(&t);

    (void)state;
    tap_write(&t, "last words");
    p->loop.blocks.pressure = GS_PRESSURE_TIGHT;
    stream_end_on_exit(t.s, STREAM_RESET);
    stream_abort(t.s);
    pair_run(p);
    assert_int_equal(p->taps[0].reset, 1);
    assert_int_equal(dropped_total(DROPPED_MEMORY), dropped + 1);
    gs_buf_fini(&t.got);
    pair_free(p);
}

/* Given  an open stream, and one that was aborted while its last bytes wait for the peer's window
 * When   the node sheds the connection's memory, and later does so again
 * Then   the first time only the waiting stream ends, and the second time the connection does */
static void
test_streams_are_shed_before_their_connection(void **state)
{
    struct tap other, waiting;
    struct pair *p = pair_opened(&other);
    struct consumers listed = { .late_ms = 0 };
    GS_BUF_LOCAL(unread, 4u << 20);

    (void)state;
    fill(&unread, 1u << 20);
    p->room = 0;
    pair_open(p, &waiting);
    stream_write_slice(waiting.s, gs_buf_slice(&unread));
    pair_run(p);
    stream_end_on_exit(waiting.s, STREAM_RESET);
    stream_abort(waiting.s);
    pair_run(p);
    assert_true(h2_usage(p->client.mux).bytes > 500000);

    /* The connection has not stalled, so the overload manager may end only the waiting stream. */
    consumers_add_link(&listed, p->client.mux, NULL, conn_abort, conn_shed);
    assert_int_equal(listed.all.count, 1);
    assert_true(listed.all.items[0].usage.bytes > 500000 && listed.all.items[0].shed == conn_shed);
    gs_free(listed.all.items);

    h2_shed(p->client.mux);
    assert_int_equal(h2_waiting_bytes(p->client.mux), 0);
    tap_write(&other, "still here");
    pair_run(p);
    assert_true(h2_usage(p->client.mux).bytes < 100000);
    assert_string_equal(gs_buf_cstr(&p->taps[0].got), "still here");

    h2_shed(p->client.mux);
    assert_int_equal(h2_failure(p->client.mux), REASON_MEMORY);
    pair_run(p);
    tap_close(&other);
    gs_buf_fini(&other.got);
    gs_buf_fini(&waiting.got);
    pair_free(p);
}

/* A session leaves a node that refuses, but waits for one that the network cannot find. */
static void
test_no_route_is_no_refusal(void **state GS_UNUSED)
{
    for (uint8_t no_route = 0; no_route < 2; no_route++) {
        struct pair *p = pair_new(NULL);

        p->client.end->base.no_route = no_route;
        h2_sink_ops.ended(p->client.mux, STREAM_REFUSED);
        assert_int_equal(h2_failure(p->client.mux),
                         no_route ? REASON_CONNECT_TIMEOUT : REASON_CONNECT_REFUSED);
        pair_free(p);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_stream),
        cmocka_unit_test(test_refused),
        cmocka_unit_test(test_no_route_is_no_refusal),
        cmocka_unit_test(test_one_write_per_turn),
        cmocka_unit_test(test_streams_take_turns),
        cmocka_unit_test(test_an_upload_is_confirmed),
        cmocka_unit_test(test_a_slow_link_has_a_short_queue),
        cmocka_unit_test(test_stalled),
        cmocka_unit_test(test_window_grows),
        cmocka_unit_test(test_window_follows_the_round_trip),
        cmocka_unit_test(test_overload),
        cmocka_unit_test(test_ends),
        cmocka_unit_test(test_end_after_unread_data),
        cmocka_unit_test(test_stale),
        cmocka_unit_test(test_broken_connection),
        cmocka_unit_test(test_stream_limit),
        cmocka_unit_test(test_idle),
        cmocka_unit_test(test_congested),
        cmocka_unit_test(test_drain),
        cmocka_unit_test(test_half_closed),
        cmocka_unit_test(test_a_writer_does_not_prolong_a_reset),
        cmocka_unit_test(test_a_reset_does_not_wait_while_memory_is_tight),
        cmocka_unit_test(test_streams_are_shed_before_their_connection),
        cmocka_unit_test(test_a_stream_with_an_account_has_version_2),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
