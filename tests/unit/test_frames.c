/* test_frames.c - streams of frames over loopback, with misbehaving peers.
 *
 *     client (this test, plain sockets) ─▶ frames_uv.c ─▶ fake_core.h
 *
 * This file includes frames_uv.c, to see how much memory a stream uses. */
#include "gossip/loop/frames_uv.c"

#include "fake_core.h"

struct bench {
    struct gs_loop *loop;
    struct gossip *core;
    struct gossip_io io;
    struct frames *frames;
    bool closed;
};

static struct bench b;

void
gossip_io_request_turn(struct gossip_io *io)
{
    (void)io;
}

void
gossip_io_handle_closed(struct gossip_io *io)
{
    if (--io->handles == 0)
        io->on_closed(io);
}

static void
on_all_closed(struct gossip_io *io)
{
    (void)io;
    b.closed = true;
}

static int
set_up(void **state)
{
    struct gs_addr any;
    int fd;

    (void)state;
    memset(&b, 0, sizeof(b));
    b.loop = gs_loop_new("test", 1);
    b.core = fake_new();
    assert_int_equal(gs_addr_parse(&any, GS_SLICE("127.0.0.1:0"), NULL), GS_E_OK);
    fd = gs_listen_tcp(&any, false, NULL);
    assert_true(fd >= 0);
    b.io = (struct gossip_io){ .loop = b.loop, .core = b.core, .on_closed = on_all_closed };
    assert_int_equal(gs_listen_addr(fd, &b.io.bound), GS_E_OK);
    b.frames = frames_new(&b.io, fd);
    return 0;
}

static int
tear_down(void **state)
{
    (void)state;
    b.io.handles++; /* so that the end is reported once, with or without streams */
    frames_close(b.frames);
    gossip_io_handle_closed(&b.io);
    gs_loop_stop(b.loop);
    gs_loop_run(b.loop);
    assert_true(b.closed);
    gs_loop_free(b.loop);
    gossip_free(b.core);
    return 0;
}

/* ---- a client ---- */

static int
dial(void)
{
    struct sockaddr_storage sa;
    socklen_t len = gs_addr_to_sockaddr(&b.io.bound, &sa);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int one = 1;

    assert_true(fd >= 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&sa, len), 0);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    return fd;
}

static int
dial_accepted(void)
{
    size_t before = fake_count(b.core, FAKE_ACCEPT);
    int fd = dial();

    while (fake_count(b.core, FAKE_ACCEPT) == before)
        turn(b.loop);
    return fd;
}

static void
give(int fd, const void *bytes, size_t len)
{
    const char *at = bytes;

    while (len > 0) {
        ssize_t n = send(fd, at, len, MSG_DONTWAIT | MSG_NOSIGNAL);

        if (n < 0) {
            assert_int_equal(errno, EAGAIN);
            turn(b.loop);
            continue;
        }
        at += n;
        len -= (size_t)n;
    }
}

static char *
framed(uint32_t length, char fill)
{
    char *f = gs_alloc(HEADER_BYTES + (size_t)length);
    uint32_t header = htonl(length);

    memcpy(f, &header, HEADER_BYTES);
    memset(f + HEADER_BYTES, fill, length);
    return f;
}

static void
wait_for(enum fake_type type, size_t count)
{
    while (fake_count(b.core, type) < count)
        turn(b.loop);
}

static void
wait_for_read(struct frame_stream *s, size_t bytes)
{
    while (s->in.len < bytes)
        turn(b.loop);
}

static void
assert_log(const char *want)
{
    char log[FAKE_MAX + 1];

    assert_string_equal(fake_log(b.core, log), want);
}

static struct frame_stream *
only_stream(void)
{
    assert_false(gs_list_empty(&b.frames->streams));
    return GS_LIST_ENTRY(b.frames->streams.next, struct frame_stream, link);
}

/* Read until the end. */
static size_t
read_to_end(int fd)
{
    size_t got = 0;

    for (;;) {
        char buf[65536];
        ssize_t n = recv(fd, buf, sizeof(buf), MSG_DONTWAIT);

        if (n > 0)
            got += (size_t)n;
        else if (n < 0 && errno == EAGAIN)
            turn(b.loop);
        else
            return got; /* closed or reset */
    }
}

/* ---- receiving frames ---- */

static void
a_frame_is_reassembled_from_any_pieces(void **state)
{
    char *f = framed(300, 'x');
    int fd = dial_accepted();

    (void)state;
    for (size_t i = 0; i < 304; i++) {
        give(fd, f + i, 1);
        if (i < 303)
            wait_for_read(only_stream(), i + 1);
    }
    wait_for(FAKE_FRAME, 1);
    assert_log("af");
    assert_int_equal(b.core->heard[1].len, 300);
    assert_true(b.core->heard[1].hash == gs_hash(f + HEADER_BYTES, 300, 1));
    gs_free(f);
    close(fd);
}

static void
several_frames_in_one_read_are_separated(void **state)
{
    static const char bytes[] = "\0\0\0\1a\0\0\0\2bc\0\0\0\3de"; /* the third frame is incomplete */
    int fd = dial_accepted();

    (void)state;
    give(fd, bytes, sizeof(bytes) - 1);
    wait_for(FAKE_FRAME, 2);
    wait_for_read(only_stream(), HEADER_BYTES + 2);
    give(fd, "f", 1);
    wait_for(FAKE_FRAME, 3);
    assert_log("afff");
    assert_true(b.core->heard[3].hash == gs_hash("def", 3, 1));
    close(fd);
    wait_for(FAKE_CLOSED, 1);
    assert_log("afffc");
}

static void
the_longest_frame_fits(void **state)
{
    char *f = framed(FRAME_BYTES_MAX, 'y');
    int fd = dial_accepted();

    (void)state;
    give(fd, f, HEADER_BYTES + (size_t)FRAME_BYTES_MAX);
    wait_for(FAKE_FRAME, 1);
    assert_int_equal(b.core->heard[1].len, FRAME_BYTES_MAX);
    assert_int_equal(only_stream()->in.cap, 0); /* the buffer was freed */
    gs_free(f);
    close(fd);
}

static void
an_incomplete_frame_is_not_delivered(void **state)
{
    int fd = dial_accepted();

    (void)state;
    give(fd, "\0\0\0\5abc", 7);
    close(fd);
    wait_for(FAKE_CLOSED, 1);
    assert_log("ac");
}

/* ---- rejected input ---- */

static void
refused_length(uint32_t length)
{
    uint32_t header = htonl(length);
    int fd = dial_accepted();

    give(fd, &header, HEADER_BYTES);
    wait_for(FAKE_CLOSED, fake_count(b.core, FAKE_CLOSED) + 1);
    assert_int_equal(read_to_end(fd), 0);
    close(fd);
}

static void
an_invalid_length_closes_the_stream(void **state)
{
    (void)state;
    refused_length(FRAME_BYTES_MAX + 1);
    refused_length(UINT32_MAX);
    refused_length(0);
    assert_int_equal(atomic_load(&b.io.n.frames_refused), 3);
    assert_true(gs_list_empty(&b.frames->streams));
}

/* Given  a peer that announces the largest frame
 * When   it sends a few bytes of it
 * Then   only a few bytes are allocated */
static void
memory_grows_with_received_bytes_only(void **state)
{
    char *f = framed(FRAME_BYTES_MAX, 'z');
    struct frame_stream *s;
    int fd = dial_accepted();

    (void)state;
    s = only_stream();
    give(fd, f, HEADER_BYTES);
    wait_for_read(s, HEADER_BYTES);
    assert_true(s->in.cap <= 64);
    for (size_t sent = HEADER_BYTES; sent < 100000;) {
        give(fd, f + sent, 1000);
        sent += 1000;
        wait_for_read(s, sent);
        assert_true(s->in.cap <= 2 * sent);
    }
    gs_free(f);
    close(fd);
}

static void
a_silent_stream_is_closed(void **state)
{
    int fd = dial_accepted();

    (void)state;
    give(fd, "\0\0\0\5abc", 7); /* an incomplete frame */
    wait_for_read(only_stream(), 7);
    gs_wheel_advance(&b.loop->wheel, b.loop->now_ms + SILENT_MS - 100);
    assert_log("a");
    gs_wheel_advance(&b.loop->wheel, b.loop->now_ms + SILENT_MS + 100);
    assert_log("ac");
    (void)read_to_end(fd);
    close(fd);
}

static void
a_stream_may_be_silent_after_its_first_frame(void **state)
{
    int fd = dial_accepted();

    (void)state;
    give(fd, "\0\0\0\1a", 5);
    wait_for(FAKE_FRAME, 1);
    gs_wheel_advance(&b.loop->wheel, b.loop->now_ms + 10 * SILENT_MS);
    assert_log("af"); /* the core handles the timeout */
    close(fd);
}

/* ---- actions of the core ---- */

static void
sent_frames_are_complete(void **state)
{
    char *out = framed(FRAME_BYTES_MAX, 'q');
    char *got = gs_alloc(HEADER_BYTES + (size_t)FRAME_BYTES_MAX);
    int fd = dial_accepted();
    size_t have = 0;

    (void)state;
    frames_send(b.frames, 1, gs_slice(out + HEADER_BYTES, FRAME_BYTES_MAX));
    while (have < HEADER_BYTES + (size_t)FRAME_BYTES_MAX) {
        ssize_t n =
            recv(fd, got + have, HEADER_BYTES + (size_t)FRAME_BYTES_MAX - have, MSG_DONTWAIT);

        if (n > 0)
            have += (size_t)n;
        else
            turn(b.loop);
    }
    wait_for(FAKE_SENT, 1);
    assert_memory_equal(got, out, HEADER_BYTES + (size_t)FRAME_BYTES_MAX);
    assert_log("as");
    gs_free(out);
    gs_free(got);
    close(fd);
}

/* Given  unread input
 * When   the core sends a last frame and closes the stream
 * Then   the peer receives the frame and a regular end, not a reset, and the core gets no more
 * input */
static void
a_closed_stream_sends_its_last_frame_first(void **state)
{
    char got[16];
    int fd = dial_accepted();

    (void)state;
    frames_send(b.frames, 1, GS_SLICE("busy"));
    frames_end(b.frames, 1);
    give(fd, "\0\0\0\1a", 5);
    while (recv(fd, got, sizeof(got), MSG_PEEK | MSG_DONTWAIT) < 8)
        turn(b.loop);
    assert_int_equal(recv(fd, got, sizeof(got), 0), 8);
    assert_memory_equal(got, "\0\0\0\4busy", 8);
    while (recv(fd, got, sizeof(got), MSG_DONTWAIT) != 0)
        turn(b.loop);
    close(fd);
    while (!gs_list_empty(&b.frames->streams))
        turn(b.loop);
    assert_log("a");
    /* The core could not know that the stream had ended: ignored. */
    frames_send(b.frames, 1, GS_SLICE("late"));
    frames_end(b.frames, 1);
}

static struct gs_addr
closed_port(void)
{
    struct gs_addr a;
    int fd;

    assert_int_equal(gs_addr_parse(&a, GS_SLICE("127.0.0.1:0"), NULL), GS_E_OK);
    fd = gs_listen_tcp(&a, false, NULL);
    assert_int_equal(gs_listen_addr(fd, &a), GS_E_OK);
    close(fd);
    return a;
}

static void
a_refused_connection_is_reported_as_refused(void **state)
{
    struct gs_addr nobody = closed_port();

    (void)state;
    frames_open(b.frames, 7, &nobody);
    wait_for(FAKE_REFUSED, 1);
    assert_log("x");
    assert_int_equal(b.core->heard[0].stream, 7);
    assert_true(gs_list_empty(&b.frames->streams));
}

static void
a_connect_timeout_is_not_a_refusal(void **state)
{
    (void)state;
    frames_open(b.frames, 7, &b.io.bound);
    gs_wheel_advance(&b.loop->wheel, b.loop->now_ms + CONNECT_MS + 100); /* before the loop runs */
    assert_log("c");
}

static void
a_node_can_connect_to_itself(void **state)
{
    (void)state;
    frames_open(b.frames, 7, &b.io.bound);
    wait_for(FAKE_OPENED, 1);
    wait_for(FAKE_ACCEPT, 1);
    frames_send(b.frames, 7, GS_SLICE("hello"));
    wait_for(FAKE_FRAME, 1);
    frames_end(b.frames, 7);
    wait_for(FAKE_CLOSED, 1);
    assert_int_equal(b.core->heard[b.core->count - 1].stream, 1); /* the accepted side */
    while (!gs_list_empty(&b.frames->streams))
        turn(b.loop);
}

/* Given  a stream to an address
 * When   the address is blocked
 * Then   the stream ends, and no other one is opened until it is unblocked */
static void
a_blocked_address_has_no_streams(void **state)
{
    (void)state;
    frames_open(b.frames, 7, &b.io.bound);
    wait_for(FAKE_OPENED, 1);
    wait_for(FAKE_ACCEPT, 1);
    gs_blocked_set(&b.io.bound, 1);
    wait_for(FAKE_CLOSED, 2); /* both ends are ours */
    frames_open(b.frames, 8, &b.io.bound);
    assert_int_equal(fake_count(b.core, FAKE_CLOSED), 3);
    assert_int_equal(fake_count(b.core, FAKE_REFUSED), 0);
    gs_blocked_set(NULL, 0);
    frames_open(b.frames, 9, &b.io.bound);
    wait_for(FAKE_OPENED, 2);
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

int
main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_frame_is_reassembled_from_any_pieces),
        CASE(several_frames_in_one_read_are_separated),
        CASE(the_longest_frame_fits),
        CASE(an_incomplete_frame_is_not_delivered),
        CASE(an_invalid_length_closes_the_stream),
        CASE(memory_grows_with_received_bytes_only),
        CASE(a_silent_stream_is_closed),
        CASE(a_stream_may_be_silent_after_its_first_frame),
        CASE(sent_frames_are_complete),
        CASE(a_closed_stream_sends_its_last_frame_first),
        CASE(a_refused_connection_is_reported_as_refused),
        CASE(a_connect_timeout_is_not_a_refusal),
        CASE(a_node_can_connect_to_itself),
        CASE(a_blocked_address_has_no_streams),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
