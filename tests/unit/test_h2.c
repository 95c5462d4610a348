/* test_h2.c - requests with bodies and trailers, as gRPC sends them, between two sessions. The
 * test_mux*.c files cover tunnels, flow control and hostile peers. */
#include <malloc.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/path.h>
#include <gossamer/h2.h>

#include "tests/unit/mem_loop.h"

#define FIELD(n, v) (&(struct field){ .name = GS_SLICE(n), .value = GS_SLICE(v) })

struct party { /* one end of a session, and of its only request */
    struct h2 *session;
    struct mem_end *end;
    bool gone;
    struct side side;
    struct side *other;
    struct gs_buf events; /* all but data, as text */
    size_t bytes, room;
    enum reason why;
};

static struct gs_loop loop;
static struct party client, server;
static bool forwards;         /* both sessions belong to a proxy */
static unsigned not_found;    /* requests that its server has got; each gets 404 */
static size_t examined_bytes; /* of their paths */

static struct party *
party_of(struct side *s)
{
    return GS_CONTAINER(s, struct party, side);
}

static void
put_fields(struct party *p, const struct head *h)
{
    for (size_t i = 0; i < h->count; i++) {
        struct gs_slice value = h->fields[i].value;

        value.len = value.len < 8 ? value.len : 8;
        if (!h->fields[i].dropped)
            gs_buf_printf(&p->events, " %.*s=%.*s", GS_SLICE_FMT(h->fields[i].name),
                          GS_SLICE_FMT(value));
    }
    gs_buf_put_str(&p->events, ";");
}

static void
on_head(struct side *to, struct head *h)
{
    static const char *const framings[] = { "none", "length", "stream" };

    assert_true(!h->is_request || gs_slice_eq(h->method, GS_SLICE("POST")));
    gs_buf_printf(&party_of(to)->events, "%s%.0u %s", h->is_request ? "POST" : "", h->status,
                  framings[h->framing]);
    put_fields(party_of(to), h);
}

static void
on_data(struct side *to, struct gs_slice bytes)
{
    assert_true(bytes.len <= party_of(to)->room);
    party_of(to)->room -= bytes.len;
    party_of(to)->bytes += bytes.len;
}

static void
on_trailers(struct side *to, struct head *t)
{
    gs_buf_printf(&party_of(to)->events, "trailers after %zu", party_of(to)->bytes);
    put_fields(party_of(to), t);
}

static void
on_end(struct side *to)
{
    gs_buf_printf(&party_of(to)->events, "end after %zu;", party_of(to)->bytes);
}

static void
on_reset(struct side *to, enum reason why)
{
    (void)why;
    gs_buf_put_str(&party_of(to)->events, "reset;");
}

static size_t
on_room(struct side *to)
{
    return party_of(to)->room;
}

static struct side *
on_begin(struct http_handler *handler, struct side *response, struct head *h)
{
    (void)handler;
    server.other = response;
    on_head(&server.side, h);
    return &server.side;
}

static void
on_request(void *arg, struct stream *s, struct head *h)
{
    static struct http_handler handler = { .begin = on_begin };
    struct path_readings all;
    struct gs_slice reading;

    (void)arg;
    for (path_readings_init(&all, h->path); path_next_reading(&all, &reading);) /* as policy does */
        examined_bytes += reading.len;
    not_found += forwards;
    if (forwards)
        h2_refuse(s, &(struct head){ .status = 404 });
    else
        h2_serve(s, h, &handler);
}

static void
on_closed(void *arg, enum reason why)
{
    struct party *p = arg;

    p->session = NULL;
    p->why = why;
}

static void
run(void)
{
    for (bool moved = true; moved;) {
        mem_loop_turn(&loop);
        moved = !client.gone && mem_carry(client.end);
        moved = (!server.gone && mem_carry(server.end)) || moved;
        moved = (!client.gone && mem_tell(client.end)) || moved;
        moved = (!server.gone && mem_tell(server.end)) || moved;
    }
}

static void
party_init(struct party *p, enum h2_role role)
{
    static const struct h2_events events = { .request = on_request, .closed = on_closed };
    static const struct side_ops ops = { .head = on_head,
                                         .data = on_data,
                                         .trailers = on_trailers,
                                         .end = on_end,
                                         .reset = on_reset,
                                         .room = on_room };

    *p = (struct party){ .side.ops = &ops, .room = SIZE_MAX };
    gs_buf_init(&p->events, 1u << 20);
    p->session = h2_new(&(struct h2_options){
        .loop = &loop, .role = role, .events = &events, .arg = p, .forwards = forwards });
    p->end = mem_end_new(&loop, &h2_sink_ops, p->session, &p->gone);
}

static int
setup(void **state)
{
    forwards = *state != NULL;
    not_found = 0;
    examined_bytes = 0;
    mem_loop_init(&loop);
    party_init(&client, H2_CLIENT);
    party_init(&server, H2_SERVER);
    mem_join(client.end, server.end);
    h2_start(client.session, &client.end->base);
    h2_start(server.session, &server.end->base);
    return 0;
}

static int
teardown(void **state)
{
    (void)state;
    if (client.session) {
        assert_int_equal(h2_streams(client.session), 0);
        h2_check(client.session);
        h2_abort(client.session, REASON_NONE);
    }
    run();
    assert_null(server.session);
    gs_buf_fini(&client.events);
    gs_buf_fini(&server.events);
    mem_loop_fini(&loop);
    return 0;
}

static void
post(struct head h)
{
    h.method = GS_SLICE("POST");
    h.authority = GS_SLICE("tools");
    h.path = GS_SLICE("/Tools/Call");
    h.framing = h.has_length ? FRAMING_LENGTH : FRAMING_CHUNKED;
    client.other = h2_request(client.session, &h, &client.side);
    run();
}

static void
send_bytes(struct party *from, size_t bytes)
{
    static const char block[1000];

    for (; bytes > 0; bytes -= sizeof(block))
        side_data(from->other, gs_slice(block, sizeof(block)));
    run();
}

static void
respond(unsigned status, enum framing framing, struct field *f)
{
    side_head(server.other,
              &(struct head){ .status = status, .framing = framing, .fields = f, .count = !!f });
}

static void
finish(struct party *from, struct field *trailer)
{
    if (trailer)
        side_trailers(from->other, &(struct head){ .fields = trailer, .count = 1 });
    side_end(from->other);
    run();
}

static void
expect(struct party *p, const char *events)
{
    assert_string_equal(gs_buf_cstr(&p->events), events);
}

static void
both_directions_stream_and_end_with_trailers(void **state)
{
    (void)state;
    post((struct head){ .te_trailers = true, .fields = FIELD("X-Upper", "1"), .count = 1 });
    respond(103, FRAMING_NONE, NULL);
    respond(200, FRAMING_CHUNKED, NULL);
    for (size_t round = 1; round <= 3; round++) {
        send_bytes(&client, 300000);
        send_bytes(&server, 1000);
        assert_int_equal(server.bytes, round * 300000);
        assert_int_equal(client.bytes, round * 1000);
    }
    finish(&client, FIELD("checksum", "7"));
    finish(&server, FIELD("grpc-status", "0"));
    expect(&server,
           "POST stream x-upper=1 te=trailers;trailers after 900000 checksum=7;end after 900000;");
    expect(&client, "103 none;200 stream;trailers after 3000 grpc-status=0;end after 3000;");
}

/* nghttp2 has its own limit for sending, and adds 12 bytes to each field when it applies that. */
static void
the_largest_head_is_sent(void **state)
{
    static char value[HEAD_BYTES_MAX / 90 - 2];
    struct field fields[90];

    (void)state;
    memset(value, '~', sizeof(value));
    for (size_t i = 0; i < GS_COUNT(fields); i++)
        fields[i] =
            (struct field){ .name = GS_SLICE("x"), .value = gs_slice(value, sizeof(value)) };
    post((struct head){ .fields = fields, .count = GS_COUNT(fields) });
    finish(&client, NULL);
    assert_non_null(server.other);
    side_head(server.other,
              &(struct head){ .status = 200, .fields = fields, .count = GS_COUNT(fields) });
    finish(&server, NULL);
    assert_true(gs_slice_ends(gs_buf_slice(&client.events), GS_SLICE("x=~~~~~~~~;end after 0;")));
}

static void
trailers_wait_behind_unread_data(void **state)
{
    (void)state;
    post((struct head){ .has_length = true, .length = 1000 });
    send_bytes(&client, 1000);
    finish(&client, NULL);
    expect(&server, "POST length;end after 1000;");
    client.room = 0;
    respond(200, FRAMING_CHUNKED, NULL);
    send_bytes(&server, 5000);
    finish(&server, FIELD("grpc-status", "0"));
    expect(&client, "200 stream;");
    client.room = SIZE_MAX;
    side_resume(client.other);
    run();
    expect(&client, "200 stream;trailers after 5000 grpc-status=0;end after 5000;");
}

static void
an_error_without_a_body_ends_a_request_that_is_still_being_sent(void **state)
{
    (void)state;
    post((struct head){ 0 });
    respond(200, FRAMING_NONE, FIELD("grpc-status", "12"));
    finish(&server, NULL);
    expect(&client, "200 none grpc-status=12;end after 0;");
    expect(&server, "POST stream;reset;");
}

static void
a_slow_server_stops_the_client(void **state)
{
    (void)state;
    server.room = 0;
    post((struct head){ 0 });
    send_bytes(&client, 1000000);
    assert_int_equal(side_room(client.other), 0);
    side_reset(client.other, REASON_NONE);
    run();
    expect(&server, "POST stream;reset;");
}

static void
a_body_that_is_shorter_than_its_length_is_reset(void **state)
{
    (void)state;
    post((struct head){ .has_length = true, .length = 2000 });
    send_bytes(&client, 1000);
    finish(&client, NULL);
    expect(&server, "POST length;reset;");
    expect(&client, "reset;");
}

static void
a_head_may_be_as_large_as_in_http1(void **state)
{
    static char value[HEAD_BYTES_MAX / 2];
    struct field f = { .name = GS_SLICE("cookie"), .value = gs_slice(value, sizeof(value)) };

    (void)state;
    memset(value, '~', sizeof(value));
    post((struct head){ .fields = &f, .count = 1 });
    expect(&server, "POST stream cookie=~~~~~~~~;");
    side_reset(server.other, REASON_OWN_FAULT);
    run();
    expect(&client, "reset;");
}

static void
endless_interim_responses_end_their_stream(void **state)
{
    (void)state;
    post((struct head){ 0 });
    for (unsigned i = 0; i <= INTERIM_MAX; i++)
        respond(103, FRAMING_NONE, NULL);
    run();
    assert_non_null(strstr(gs_buf_cstr(&client.events), "103 none;reset;"));
    assert_true(h2_idle(client.session));
}

static void
submit_requests(unsigned count, size_t field_bytes)
{
    static char value[60000];
    struct field f = { .name = GS_SLICE("x-large"), .value = gs_slice(value, field_bytes) };
    struct head h = { .method = GS_SLICE("POST"),
                      .authority = GS_SLICE("tools"),
                      .path = GS_SLICE("/"),
                      .fields = &f,
                      .count = 1 };

    memset(value, '~', sizeof(value));
    run();
    for (unsigned i = 0; i < count; i++)
        side_end(h2_request(client.session, &h, &client.side));
}

/* HPACK repeats the field for one byte, so all requests arrive in one read, before the FIN. */
static void
compressed_heads_do_not_keep_the_loop(void **state)
{
    const unsigned at_once = H2_HEADS_AT_ONCE_BYTES / 2000;

    (void)state;
    submit_requests(200, 2000);
    server.end->eof_due = true;
    run();
    assert_in_range(not_found, at_once - 2, at_once);
    for (unsigned turns = 0, before; server.session; turns++) {
        assert_in_range(turns, 0, 1000);
        before = not_found;
        mem_loop_advance(&loop, 1);
        run();
        assert_in_range(not_found - before, 0, at_once + 1);
    }
    assert_int_equal(not_found, 200);
    assert_int_equal(client.events.len, 200 * strlen("404 none;end after 0;"));
}

static void
ambiguous_paths_do_not_keep_the_loop(void **state)
{
    static char path[8000] = "//a/%61;b/%2f\\c/";
    struct head h = { .method = GS_SLICE("GET"),
                      .authority = GS_SLICE("tools"),
                      .path = gs_slice(path, sizeof(path)) };

    (void)state;
    memset(path + strlen(path), 'a', sizeof(path) - strlen(path));
    run();
    for (int i = 0; i < 4; i++)
        side_end(h2_request(client.session, &h, &client.side));
    run();
    assert_int_equal(not_found, 1);
    assert_in_range(examined_bytes, sizeof(path), PATH_READINGS_BYTES_MAX);
    for (int turns = 0; turns < 100; turns++) {
        mem_loop_advance(&loop, 1);
        run();
    }
    assert_int_equal(not_found, 4);
}

static void
trailers_have_no_length(void **state)
{
    struct head t = { .has_length = true, .length = 7 };

    (void)state;
    head_check_trailers(&t);
    assert_false(t.has_length);
}

/* nghttp2 decodes and checks trailers even if the request was refused. */
static void
trailers_of_refused_requests_count_too(void **state)
{
    static char value[2000];
    struct field fields[25];
    struct head h = { .method = GS_SLICE("POST"),
                      .authority = GS_SLICE("tools"),
                      .path = GS_SLICE("/"),
                      .framing = FRAMING_CHUNKED };

    (void)state;
    memset(value, '~', sizeof(value));
    for (size_t i = 0; i < GS_COUNT(fields); i++)
        fields[i] =
            (struct field){ .name = GS_SLICE("x-large"), .value = gs_slice(value, sizeof(value)) };
    run();
    for (int i = 0; i < 2; i++) {
        struct side *request = h2_request(client.session, &h, &client.side);

        side_trailers(request, &(struct head){ .fields = fields, .count = GS_COUNT(fields) });
        side_end(request);
    }
    run();
    assert_int_equal(h2_sink_ops.room(server.session), 0);
    mem_loop_advance(&loop, 100);
    run();
    assert_int_not_equal(h2_sink_ops.room(server.session), 0);
}

static void
drop_output(struct stream *s)
{
    gs_blocks_clear(&s->queue, &loop.blocks);
}

/* The kernel takes all output at once, but only after the session has stopped for lack of room. */
static void
requests_that_wait_for_room_are_not_withdrawn(void **state)
{
    struct stream_ops ops = mem_ops;

    (void)state;
    submit_requests(3 * H2_OUT_HIGH_BYTES / 60000, 60000);
    ops.flush = drop_output;
    client.end->base.ops = &ops;
    mem_loop_turn(&loop);
    client.end->base.ops = &mem_ops;
    expect(&client, "");
    h2_abort(client.session, REASON_NONE);
    run();
}

/* The sessions are not charged for their transport streams. With a sanitizer, mallinfo2() does not
 * see the allocations. */
static void
idle_sessions_are_charged_for_all_their_memory(void **state)
{
    size_t charged, heap;

    (void)state;
    submit_requests(1, 1);
    run();
    gs_block_pool_trim(&loop.blocks);
    charged = loop.blocks.state_bytes + loop.blocks.held_bytes;
    heap = mallinfo2().uordblks;
    h2_abort(client.session, REASON_NONE);
    run();
    gs_block_pool_trim(&loop.blocks);
    assert_in_range(heap - mallinfo2().uordblks, 0,
                    charged + charged / 16 /* malloc's headers */ + 2 * sizeof(struct mem_end));
}

static void
a_trickle_does_not_hide_a_stall(void **state)
{
    struct stream *s = &client.end->base;

    (void)state;
    submit_requests(3 * H2_OUT_HIGH_BYTES / 60000, 60000);
    mem_loop_turn(&loop);
    for (uint64_t ms = 100; ms <= 300; ms += 100) {
        mem_loop_advance(&loop, 100);
        s->sent += 1000;
        assert_int_equal(h2_own_usage(client.session).stalled_ms, ms);
    }
    s->sent += STREAM_HIGH_BYTES;
    assert_int_equal(h2_own_usage(client.session).stalled_ms, 0);
    assert_true(h2_own_usage(client.session).shared);
    h2_abort(client.session, REASON_NONE);
    run();
}

/* The connection is blocked, so RST_STREAM waits behind a frame that nghttp2 has prepared. */
static void
a_reset_frees_the_queue_at_once(void **state)
{
    static char body[60000];
    struct head h = { .method = GS_SLICE("POST"),
                      .authority = GS_SLICE("tools"),
                      .path = GS_SLICE("/"),
                      .framing = FRAMING_CHUNKED };
    struct side *requests[20];

    (void)state;
    run();
    for (size_t i = 0; i < GS_COUNT(requests); i++) {
        requests[i] = h2_request(client.session, &h, &client.side);
        side_data(requests[i], gs_slice(body, sizeof(body)));
        side_end(requests[i]);
    }
    mem_loop_turn(&loop);
    assert_true(loop.blocks.used_bytes > client.end->base.queue.bytes);
    for (size_t i = 0; i < GS_COUNT(requests); i++)
        side_reset(requests[i], REASON_MEMORY);
    mem_loop_turn(&loop);
    assert_int_equal(loop.blocks.used_bytes, client.end->base.queue.bytes);
    run();
    assert_non_null(client.session);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
#define PROXY_TEST(name) cmocka_unit_test_prestate_setup_teardown(name, setup, teardown, &loop)

int
main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(both_directions_stream_and_end_with_trailers),
        TEST(the_largest_head_is_sent),
        TEST(trailers_wait_behind_unread_data),
        cmocka_unit_test(trailers_have_no_length),
        TEST(an_error_without_a_body_ends_a_request_that_is_still_being_sent),
        TEST(a_slow_server_stops_the_client),
        TEST(a_body_that_is_shorter_than_its_length_is_reset),
        TEST(a_head_may_be_as_large_as_in_http1),
        TEST(endless_interim_responses_end_their_stream),
        PROXY_TEST(compressed_heads_do_not_keep_the_loop),
        PROXY_TEST(trailers_of_refused_requests_count_too),
        PROXY_TEST(idle_sessions_are_charged_for_all_their_memory),
        PROXY_TEST(a_trickle_does_not_hide_a_stall),
        PROXY_TEST(a_reset_frees_the_queue_at_once),
        PROXY_TEST(ambiguous_paths_do_not_keep_the_loop),
        PROXY_TEST(requests_that_wait_for_room_are_not_withdrawn),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
