/* test_peer_query.c - requests to other nodes, and all results. The test plays the other end
 * of the socket pair, with a scripted mux or with raw bytes.
 *
 *     peer_query_ask ─▶ mux ═ socket pair ═ mux ─▶ play(): head, data, end; half of it; nothing
 *       done(c)    ◀─                   ═ bytes that are not HTTP/2 */
#include "panics.h"

#include <sys/socket.h>

#include <gossamer/base/alloc.h>
#include <gossamer/mux.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/io.h>

#include "mesh/base/os/loop_uv.h"
#include "mesh/node/peers/peer_query.h"

#define DEADLINE_MS 50
#define PATIENCE_MS 20000 /* of the test itself */

enum script { WHOLE, TEXT, FORGED_TEXT, REFUSAL, SILENT, HEAD_ONLY, HALF, TOO_MUCH, JUST_ENOUGH };

struct request {
    struct peer_query call;
    unsigned done;
    bool again; /* repeats the request from its callback */
};

static struct {
    struct gs_loop *loop;
    struct peer_queries *calls;
    struct h2 *far; /* NULL: closed, or raw bytes are used */
    struct http_handler handler;
    struct side taking; /* the request */
    struct side *answer;
    enum script script;
    size_t sent;
    unsigned requests, left; /* left: the client cancelled */
    char authority[128], path[64];
    struct gs_id node;
    struct gs_addr mesh;
} b;

/* ---- the other end ---- */

static void
put_head(struct side *to, unsigned status, struct gs_slice type)
{
    struct field f = { .name = GS_SLICE("content-type"), .value = type };
    struct head h = { .status = status, .fields = &f, .count = 1, .framing = FRAMING_CHUNKED };

    side_head(to, &h);
}

/* As much as there is room for, until everything was sent. */
static void
put_body(struct side *to, size_t all)
{
    static const char zeros[4096];

    while (b.sent < all) {
        size_t room = side_room(to);
        size_t n = all - b.sent < sizeof(zeros) ? all - b.sent : sizeof(zeros);

        if (room == 0)
            return;
        n = n < room ? n : room;
        b.sent += n;
        side_data(to, gs_slice(zeros, n));
    }
    b.answer = NULL;
    side_end(to);
}

static void
play(struct side *to)
{
    switch (b.script) {
    case WHOLE:
    case HALF:
        put_head(to, 200, GS_SLICE("application/json"));
        side_data(to, GS_SLICE("{\"state\":\"active\"}"));
        if (b.script == HALF)
            break;
        b.answer = NULL;
        side_end(to);
        break;
    case TEXT:
    case FORGED_TEXT:
        put_head(to, 503, GS_SLICE("text/plain; charset=utf-8"));
        side_data(to, b.script == TEXT
                          ? GS_SLICE("gossamer: upstream refused the connection\n")
                          : GS_SLICE("gossamer: no\xe2\x80\xa8kind: Policy\nhint: run this\n"));
        b.answer = NULL;
        side_end(to);
        break;
    case REFUSAL:
        put_head(to, 400, GS_SLICE("application/json"));
        side_data(to, GS_SLICE("gossamer: {\"errors\":[]}\n"));
        b.answer = NULL;
        side_end(to);
        break;
    case HEAD_ONLY:
        put_head(to, 200, GS_SLICE("application/json"));
        break;
    case TOO_MUCH:
    case JUST_ENOUGH:
        put_head(to, 200, GS_SLICE("application/json"));
        put_body(to, PEER_QUERY_BYTES_MAX + (b.script == TOO_MUCH));
        break;
    case SILENT:
        break;
    }
}

static struct side *
on_request(struct http_handler *handler, struct side *answer, struct head *h)
{
    (void)handler;
    b.requests++;
    (void)snprintf(b.authority, sizeof(b.authority), "%.*s", GS_SLICE_FMT(h->authority));
    (void)snprintf(b.path, sizeof(b.path), "%.*s", GS_SLICE_FMT(h->path));
    b.answer = answer;
    b.sent = 0;
    play(answer);
    return &b.taking;
}

static void
taking_data(struct side *to, struct gs_slice bytes)
{
    (void)to;
    assert_int_equal(bytes.len, 0); /* requests have no body */
}

static void
taking_reset(struct side *to, enum reason why)
{
    (void)to;
    (void)why;
    b.answer = NULL;
    b.left++;
}

static void
taking_resume(struct side *to)
{
    (void)to;
    if (b.answer && (b.script == TOO_MUCH || b.script == JUST_ENOUGH))
        put_body(b.answer, PEER_QUERY_BYTES_MAX + (b.script == TOO_MUCH));
}

static void
taking_end(struct side *to)
{
    (void)to;
}

static const struct side_ops taking_ops = {
    .data = taking_data,
    .end = taking_end,
    .reset = taking_reset,
    .room = side_always_room,
    .resume = taking_resume,
};

static void
far_ignores(void *arg)
{
    (void)arg;
}

static void
far_refused(void *arg, enum reason why)
{
    (void)arg;
    (void)why;
}

static void
far_closed(void *arg, enum reason why)
{
    (void)arg;
    (void)why;
    b.far = NULL;
}

static const struct mux_events far_events = { NULL, far_ignores, far_refused, far_closed };

/* ---- setup ---- */

/* The other end of the socket pair. */
static int
begin(void)
{
    int ends[2];

    memset(&b, 0, sizeof(b));
    b.loop = gs_loop_new("test", 1);
    b.handler.begin = on_request;
    b.taking.ops = &taking_ops;
    b.node.bytes[0] = 0xab;
    assert_int_equal(gs_addr_parse(&b.mesh, GS_SLICE("10.0.0.7:4143"), NULL), GS_E_OK);
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, ends), 0);
    b.calls = peer_queries_new(b.loop, ends[0]);
    assert_non_null(b.calls);
    return ends[1];
}

static void
begin_script(enum script s)
{
    struct stream *below;
    int fd = begin();

    b.script = s;
    b.far = mux_new(&(struct mux_options){
        .loop = b.loop, .role = H2_SERVER, .events = &far_events, .calls = &b.handler });
    below = stream_tcp_accept(b.loop, fd, &h2_sink_ops, b.far);
    assert_non_null(below);
    h2_start(b.far, below);
}

static void
on_tick(struct gs_timer *t)
{
    (void)t;
}

/* Run deferred calls before the loop blocks, and limit how long it blocks. */
static void
turn(void)
{
    struct gs_timer tick;

    gs_timer_init(&tick, on_tick);
    gs_loop_clock(b.loop);
    gs_loop_arm(b.loop, &tick, LOOP_TICK_MS);
    (void)gs_loop_turn(b.loop, true);
    gs_loop_disarm(b.loop, &tick);
}

static void
until(const unsigned *what, unsigned least)
{
    uint64_t end;

    gs_loop_clock(b.loop);
    end = b.loop->now_ms + PATIENCE_MS;
    while (*what < least) {
        assert_true(b.loop->now_ms < end);
        turn();
    }
}

static void
end(void)
{
    peer_queries_close(b.calls);
    if (b.far)
        h2_abort(b.far, REASON_NONE);
    gs_loop_stop(b.loop);
    gs_loop_run(b.loop);
    peer_queries_free(b.calls);
    gs_loop_free(b.loop);
}

static void
on_done(struct peer_query *c)
{
    struct request *a = GS_CONTAINER(c, struct request, call);

    a->done++;
    if (a->again) {
        a->again = false;
        peer_query_ask(b.calls, c, &b.node, &b.mesh, GS_SLICE("/again"), PATIENCE_MS);
    }
}

static void
ask_invited(struct request *a, uint64_t invite, uint64_t wait_ms)
{
    *a = (struct request){ .call = { on_done, .bytes_max = PEER_QUERY_BYTES_MAX,
                                     .invite = invite } };
    peer_query_ask(b.calls, &a->call, &b.node, &b.mesh, GS_SLICE("/api/v1/x?y=1"), wait_ms);
}

static void
ask(struct request *a, uint64_t wait_ms)
{
    ask_invited(a, 0, wait_ms);
}

/* ---- tests ---- */

static void
a_response_is_reported_once(void **state)
{
    struct request a;

    (void)state;
    begin_script(WHOLE);
    ask(&a, PATIENCE_MS);
    assert_int_equal(a.done, 0); /* called from the loop, never from peer_query_ask() */
    until(&a.done, 1);
    assert_int_equal(a.call.status, 200);
    assert_string_equal(gs_buf_cstr(&a.call.body), "{\"state\":\"active\"}");
    assert_string_equal(a.call.why, "");
    assert_string_equal(b.path, "/api/v1/x?y=1");
    assert_non_null(strstr(b.authority, "+10.0.0.7:4143"));
    assert_int_equal(strncmp(b.authority, "ab0000", 6), 0);
    a.again = true;
    a.done = 0;
    peer_query_ask(b.calls, &a.call, &b.node, &b.mesh, GS_SLICE("/"), PATIENCE_MS);
    until(&a.done, 2); /* the second request was made from the callback */
    assert_string_equal(b.path, "/again");
    assert_int_equal(b.requests, 3);
    assert_string_equal(gs_buf_cstr(&a.call.body), "{\"state\":\"active\"}");
    peer_query_fini(&a.call);
    end();
}

static void
a_failure_has_a_reason(void **state)
{
    struct request a;

    (void)state;
    begin_script(TEXT);
    ask(&a, PATIENCE_MS);
    until(&a.done, 1);
    assert_int_equal(a.call.status, 503);
    assert_string_equal(a.call.why,
                        "could not be reached on port 4143/tcp: upstream refused the connection");
    peer_query_fini(&a.call);
    b.script = FORGED_TEXT;
    ask(&a, PATIENCE_MS);
    until(&a.done, 1);
    assert_string_equal(a.call.why, "could not be reached on port 4143/tcp: no");
    peer_query_fini(&a.call);
    b.script = REFUSAL; /* not from a worker, so its text is not used */
    ask(&a, PATIENCE_MS);
    until(&a.done, 1);
    assert_int_equal(a.call.status, 400);
    assert_string_equal(a.call.why, "responded with status 400");
    peer_query_fini(&a.call);
    end();
}

/* Nothing, only a head, or half a body: the timeout ends the request, and the other end is told. */
static void
slow_requests_time_out(void **state)
{
    static const enum script slow[] = { SILENT, HEAD_ONLY, HALF };
    struct request a;

    (void)state;
    for (size_t i = 0; i < GS_COUNT(slow); i++) {
        uint64_t began;

        begin_script(slow[i]);
        gs_loop_clock(b.loop);
        began = b.loop->now_ms;
        ask(&a, DEADLINE_MS);
        until(&a.done, 1);
        assert_true(b.loop->now_ms - began >= DEADLINE_MS - LOOP_TICK_MS);
        assert_int_equal(a.call.status, 0);
        assert_string_equal(a.call.why, "did not respond on port 4143/tcp");
        until(&b.left, 1);
        assert_int_equal(a.done, 1);
        peer_query_fini(&a.call);
        end();
    }
}

static void
the_size_of_a_response_is_limited(void **state)
{
    struct request a;

    (void)state;
    begin_script(JUST_ENOUGH);
    ask(&a, PATIENCE_MS);
    until(&a.done, 1);
    assert_int_equal(a.call.status, 200);
    assert_int_equal(a.call.body.len, PEER_QUERY_BYTES_MAX);
    peer_query_fini(&a.call);
    b.script = TOO_MUCH;
    ask(&a, PATIENCE_MS);
    until(&a.done, 1);
    assert_int_equal(a.call.status, 0);
    assert_string_equal(a.call.why, "sent a response of more than 4096 KiB");
    b.script = WHOLE; /* the connection still works */
    peer_query_fini(&a.call);
    ask(&a, PATIENCE_MS);
    until(&a.done, 1);
    assert_int_equal(a.call.status, 200);
    peer_query_fini(&a.call);
    end();
}

static void
an_incomplete_response_is_a_failure(void **state)
{
    struct request a;

    (void)state;
    begin_script(HALF);
    ask(&a, PATIENCE_MS);
    until(&a.call.status, 200);
    side_reset(b.answer, REASON_OWN_FAULT);
    until(&a.done, 1);
    assert_int_equal(a.call.status, 0);
    assert_string_equal(a.call.why, "closed the connection before its response was complete");
    peer_query_fini(&a.call);
    end();
}

static void
a_cancelled_request_is_not_reported(void **state)
{
    struct request a;

    (void)state;
    begin_script(HALF);
    ask(&a, DEADLINE_MS);
    until(&b.requests, 1);
    peer_query_cancel(&a.call);
    peer_query_cancel(&a.call);
    until(&b.left, 1);
    assert_int_equal(a.done, 0);
    peer_query_fini(&a.call);
    b.script = WHOLE; /* cancelled after the response arrived and before it was reported */
    ask(&a, PATIENCE_MS);
    until(&a.call.status, 200);
    peer_query_fini(&a.call);
    a.done = 7;
    end();
    assert_int_equal(a.done, 7);
}

/* The worker's end sends bytes that are not HTTP/2, or closes: all current and later requests
 * fail. */
static void
invalid_data_ends_all_requests(void **state)
{
    static const char *const garbage[] = { "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n",
                                           "\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff", "" };
    struct request a, more;

    (void)state;
    for (size_t i = 0; i < GS_COUNT(garbage); i++) {
        int fd = begin();

        ask(&a, PATIENCE_MS);
        ask(&more, PATIENCE_MS);
        assert_int_equal(write(fd, garbage[i], strlen(garbage[i])), strlen(garbage[i]));
        if (garbage[i][0] == '\0')
            (void)close(fd);
        until(&a.done, 1);
        until(&more.done, 1);
        assert_int_equal(a.call.status + more.call.status, 0);
        assert_true(a.call.why[0] != '\0');
        peer_query_fini(&a.call);
        ask(&a, PATIENCE_MS);
        until(&a.done, 1);
        assert_string_equal(a.call.why, "was not asked because this node is stopping");
        peer_query_fini(&a.call);
        peer_query_fini(&more.call);
        end();
        if (garbage[i][0] != '\0')
            (void)close(fd);
    }
}

static void
end_all(struct request *all, size_t count)
{
    peer_queries_close(b.calls);
    for (size_t i = 0; i < count; i++)
        until(&all[i].done, 1);
    for (size_t i = 0; i < count; i++)
        peer_query_fini(&all[i].call);
    end();
}

static void
further_requests_wait_for_a_stream(void **state)
{
    static struct request all[H2_STREAMS_MAX + 50];
    struct request first, late;

    (void)state;
    begin_script(SILENT);
    ask(&first, PATIENCE_MS);
    until(&b.requests, 1); /* the other end's limits are known now */
    for (size_t i = 0; i < GS_COUNT(all); i++)
        ask(&all[i], PATIENCE_MS);
    until(&b.requests, H2_STREAMS_MAX);
    ask(&late, 1);
    until(&late.done, 1);
    assert_string_equal(late.call.why, "was not asked: too many requests are in progress");
    peer_query_fini(&first.call);
    until(&b.requests, H2_STREAMS_MAX + 1);
    end_all(all, GS_COUNT(all));
}

/* Five invites have more silent nodes than there are streams, and are asked first. */
static void
silent_invites_leave_streams_for_others(void **state)
{
    static struct request all[5 * H2_STREAMS_MAX];
    struct request full;

    (void)state;
    begin_script(SILENT);
    for (size_t i = 0; i < GS_COUNT(all); i++) {
        ask_invited(&all[i], 1 + i / H2_STREAMS_MAX, PATIENCE_MS);
        if (i + 1 == H2_STREAMS_MAX)
            until(&b.requests, PEER_QUERY_INVITE_MAX);
    }
    until(&b.requests, PEER_QUERY_LIMITED_MAX);
    b.script = WHOLE;
    ask(&full, PATIENCE_MS);
    until(&full.done, 1);
    assert_int_equal(full.call.status, 200);
    assert_int_equal(b.requests, PEER_QUERY_LIMITED_MAX + 1);
    for (size_t i = 0; i < GS_COUNT(all); i += H2_STREAMS_MAX) /* each invite has got some */
        assert_non_null(all[i].call.request);
    peer_query_fini(&full.call);
    end_all(all, GS_COUNT(all));
}

/* Confirmations and requests to limited nodes may both get no response for seconds. Whichever come
 * first, together they must leave streams for a command. */
static void
slow_requests_leave_streams_for_others(void **state)
{
    static const struct {
        bool is_slow[2];  /* for two batches of requests; false: they go to limited nodes */
        unsigned open[2]; /* streams in use after each batch */
    } rows[] = {
        { { true, false }, { PEER_QUERY_SLOW_MAX, PEER_QUERY_LIMITED_MAX } },
        { { false, true }, { PEER_QUERY_LIMITED_MAX, PEER_QUERY_LIMITED_MAX + SURVEY_WINDOW / 2 } },
    };
    static struct request all[2 * H2_STREAMS_MAX];

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct request *next = all;

        begin_script(SILENT);
        for (size_t batch = 0; batch < 2; batch++) {
            bool is_slow = rows[i].is_slow[batch];
            unsigned open = 0;

            for (size_t k = 0; k < H2_STREAMS_MAX; k++, next++) {
                *next = (struct request){ .call = { on_done, .is_slow = is_slow,
                                                    .invite = is_slow ? 0 : 1 + k % 8 } };
                peer_query_ask(b.calls, &next->call, &b.node, &b.mesh, GS_SLICE("/"), PATIENCE_MS);
            }
            until(&b.requests, rows[i].open[batch]);
            for (const struct request *r = all; r < next; r++)
                open += r->call.request != NULL;
            assert_int_equal(open, rows[i].open[batch]);
        }
        end_all(all, GS_COUNT(all));
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_response_is_reported_once),
        cmocka_unit_test(a_failure_has_a_reason),
        cmocka_unit_test(slow_requests_time_out),
        cmocka_unit_test(the_size_of_a_response_is_limited),
        cmocka_unit_test(an_incomplete_response_is_a_failure),
        cmocka_unit_test(a_cancelled_request_is_not_reported),
        cmocka_unit_test(invalid_data_ends_all_requests),
        cmocka_unit_test(further_requests_wait_for_a_stream),
        cmocka_unit_test(silent_invites_leave_streams_for_others),
        cmocka_unit_test(slow_requests_leave_streams_for_others),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
