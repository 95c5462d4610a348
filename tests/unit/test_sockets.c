/* test_sockets.c - the memory limit of a loop counts what the kernel and OpenSSL hold for its
 * streams. */
#include <errno.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include <gossamer/base/dropped.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/netns.h>
#include <gossamer/tls.h>
#include <gossamer/limits/io.h>

#include "mesh/base/os/loop_uv.h"

#define TURNS_MAX 1000 /* each waits at most until the next measurement */
#define RUN_UNTIL(condition)                                                                       \
    do {                                                                                           \
        for (int turn = 0; turn < TURNS_MAX && !(condition); turn++)                               \
            run_one_turn();                                                                        \
        assert_true(condition);                                                                    \
    } while (0)

static struct gs_loop *loop;
static struct gs_timer tick;
static struct stream *stream; /* NULL: closed */
static int peer, own;         /* `own` is the descriptor of the stream */
static size_t room;
static uint64_t dropped_before[DROPPED_CAUSES];
static char bytes[LOOP_SCRATCH_BYTES];

static void
on_tick(struct gs_timer *t)
{
    (void)t;
}

static void
run_one_turn(void)
{
    gs_loop_arm(loop, &tick, LOOP_TICK_MS);
    (void)gs_loop_turn(loop, true);
}

static size_t
on_room(void *sink)
{
    (void)sink;
    return room;
}

static void
on_data(void *sink, struct gs_slice data)
{
    (void)sink;
    (void)data;
}

static void
on_nothing(void *arg)
{
    (void)arg;
}

static void
on_closed(void *sink)
{
    (void)sink;
    stream = NULL;
}

static const struct stream_sink_ops ops = { on_room, on_data, NULL, on_nothing, NULL, on_closed };

static int
connect_peer(void)
{
    struct sockaddr_in at = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    int listener = socket(AF_INET, SOCK_STREAM, 0);

    peer = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(setsockopt(peer, SOL_SOCKET, SO_RCVBUF, &(int){ 32768 }, sizeof(int)), 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&at, sizeof(at)), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&at, &(socklen_t){ sizeof(at) }), 0);
    assert_int_equal(connect(peer, (struct sockaddr *)&at, sizeof(at)), 0);
    own = accept4(listener, NULL, NULL, SOCK_NONBLOCK);
    stream = stream_tcp_accept(loop, own, &ops, NULL);
    return close(listener);
}

static int
setup(void **state)
{
    (void)state;
    loop = gs_loop_new("test", 1);
    loop->blocks.on_change = on_nothing;
    gs_timer_init(&tick, on_tick);
    room = 0;
    for (enum dropped_cause i = 0; i < DROPPED_CAUSES; i++)
        dropped_before[i] = dropped_total(i);
    return connect_peer();
}

static int
teardown(void **state)
{
    (void)state;
    if (stream)
        stream_abort(stream);
    gs_loop_stop(loop);
    gs_loop_run(loop);
    gs_loop_free(loop); /* aborts if anything is still charged */
    return close(peer);
}

static uint64_t
dropped(enum dropped_cause cause)
{
    return dropped_total(cause) - dropped_before[cause];
}

static size_t
kernel_bytes(void)
{
    return loop->blocks.held_bytes - (stream ? gs_blocks_held(&stream->queue) : 0);
}

/* Returns how many bytes the peer has read; with its FIN or reset, *end is the result of recv(). */
static size_t
read_available(ssize_t *end)
{
    size_t total = 0;

    while ((*end = recv(peer, bytes, sizeof(bytes), MSG_DONTWAIT)) > 0)
        total += (size_t)*end;
    return total;
}

static void
output_that_nobody_reads_is_limited_and_counted(void **state)
{
    size_t got = 0;
    ssize_t end;

    (void)state;
    while (stream_room(stream) > 0)
        stream_write_slice(stream, gs_slice(bytes, SOCKET_STEP_BYTES));
    assert_in_range(stream->sent, SOCKET_UNSENT_BYTES, 4 * SOCKET_UNSENT_BYTES);
    RUN_UNTIL(kernel_bytes() >= SOCKET_UNSENT_BYTES / 2);
    assert_int_equal(stream_held(stream), loop->blocks.held_bytes);
    RUN_UNTIL((got += read_available(&end)) == stream->sent && loop->blocks.held_bytes == 0);
    assert_true(gs_list_empty(&loop->sockets));
}

static void
a_burst_gets_small_buffers(void **state)
{
    (void)state;
    loop->blocks.frugal = true;
    while (stream_room(stream) > 0)
        stream_write_slice(stream, gs_slice(bytes, stream_room(stream)));
    RUN_UNTIL(kernel_bytes() > 0);
    assert_in_range(stream->sent + stream->queue.bytes, 1, 3 * STREAM_HIGH_BYTES);
}

/* Otherwise hundreds of new connections could each hide 64 KiB from the memory limit. */
static void
tight_memory_is_measured_at_once(void **state)
{
    (void)state;
    loop->blocks.pressure = GS_PRESSURE_TIGHT;
    assert_int_equal(send(peer, bytes, 20000, 0), 20000);
    stream_write_slice(stream, gs_slice(bytes, STREAM_TIGHT_BYTES));
    assert_true(kernel_bytes() >= STREAM_TIGHT_BYTES);
}

static void
input_that_nobody_reads_is_limited_and_counted(void **state)
{
    (void)state;
    room = sizeof(bytes);
    for (ssize_t sent = 0, n; sent<64 << 20; sent += n> 0 ? n : 0) { /* the buffer would grow */
        n = send(peer, bytes, sizeof(bytes), MSG_DONTWAIT);
        (void)gs_loop_turn(loop, false);
    }
    room = 0;
    while (send(peer, bytes, sizeof(bytes), MSG_DONTWAIT) > 0)
        (void)gs_loop_turn(loop, false);
    RUN_UNTIL(kernel_bytes() >= SOCKET_RECEIVE_BYTES / 4);
    for (int i = 0; i < 2 * SOCKET_MEASURE_MS / LOOP_TICK_MS; i++)
        run_one_turn();
    assert_in_range(kernel_bytes(), 1, SOCKET_BULK_BYTES + 2 * SOCKET_RECEIVE_BYTES);
    room = sizeof(bytes);
    stream_resume(stream);
    RUN_UNTIL(kernel_bytes() == 0);
}

/* Lets the stream read so many bytes, and returns what its receive buffer was granted. */
static size_t
granted_after(size_t total)
{
    room = sizeof(bytes);
    stream_resume(stream);
    for (size_t sent = 0; sent < total; sent += SOCKET_STEP_BYTES / 2) {
        assert_int_equal(send(peer, bytes, SOCKET_STEP_BYTES / 2, 0), SOCKET_STEP_BYTES / 2);
        do {
            (void)gs_loop_turn(loop, false);
        } while (recv(own, bytes, 1, MSG_PEEK) > 0);
    }
    return loop->blocks.socket_granted_bytes;
}

static void
only_a_reader_that_keeps_up_gets_a_bulk_buffer(void **state)
{
    (void)state;
    for (int i = 0; i < 3; i++) {
        assert_in_range(granted_after(SOCKET_BULK_AFTER_BYTES / 2), 1, SOCKET_BULK_BYTES / 2);
        room = 0;
        assert_int_equal(send(peer, bytes, 1, 0), 1);
        for (uint64_t end_ms = loop->now_ms + 2 * SOCKET_MEASURE_MS; loop->now_ms < end_ms;)
            run_one_turn();
    }
    assert_true(granted_after(8 * SOCKET_BULK_AFTER_BYTES) > SOCKET_BULK_BYTES / 2);
}

static void
bulk_buffers_leave_room_for_the_others(void **state)
{
    (void)state;
    loop->blocks.promised_max = SOCKET_BULK_BYTES;
    assert_in_range(granted_after(8 * SOCKET_BULK_AFTER_BYTES), 1, SOCKET_BULK_BYTES / 2);
}

static struct stream_remains *
close_with_output(void)
{
    stream_write_slice(stream, gs_slice(bytes, SOCKET_UNSENT_BYTES));
    assert_int_equal(stream->sent, SOCKET_UNSENT_BYTES);
    stream_close(stream);
    RUN_UNTIL(!stream);
    assert_false(gs_list_empty(&loop->remains));
    assert_true(kernel_bytes() > 0);
    return GS_LIST_ENTRY(loop->remains.next, struct stream_remains, link);
}

static void
a_closed_socket_counts_until_its_output_is_read(void **state)
{
    size_t got = 0;
    ssize_t end = 1;

    (void)state;
    (void)close_with_output();
    RUN_UNTIL((got += read_available(&end), end == 0));
    assert_int_equal(got, SOCKET_UNSENT_BYTES);
    RUN_UNTIL(gs_list_empty(&loop->remains) && kernel_bytes() == 0);
}

static void
a_closed_socket_can_be_reset(void **state)
{
    struct gs_addr addr = stream_peer_addr(stream);
    uint64_t caller = gs_owner_hash(stream_peer_owner(stream), &addr);
    struct stream_remains *r = close_with_output();
    ssize_t end;

    (void)state;
    assert_int_equal(r->bytes, kernel_bytes());
    assert_int_equal(r->peer_hash(&r->link), caller);
    r->shed(&r->link);
    assert_int_equal(kernel_bytes(), 0);
    assert_true(read_available(&end) < SOCKET_UNSENT_BYTES);
    assert_int_equal(end, -1);
}

/* Returns the size of the output. */
static size_t
reset_with_output(void)
{
    size_t total;

    stream_end_on_exit(stream, STREAM_RESET);
    while (stream_room(stream) > 0)
        stream_write_slice(stream, gs_slice(bytes, SOCKET_STEP_BYTES));
    total = stream->sent + stream->queue.bytes;
    stream_abort(stream);
    RUN_UNTIL(!stream);
    return total;
}

static void
a_reset_follows_the_output(void **state)
{
    size_t total = reset_with_output(), got = 0;
    ssize_t end;

    (void)state;
    assert_true(loop->blocks.held_bytes > STREAM_HIGH_BYTES);
    for (int turn = 0; turn < TURNS_MAX && (got += read_available(&end), errno == EAGAIN); turn++)
        run_one_turn();
    assert_int_equal(errno, ECONNRESET);
    assert_int_equal(got, total);
    assert_int_equal(dropped(DROPPED_UNREAD) + dropped(DROPPED_MEMORY), 0);
    assert_int_equal(loop->blocks.held_bytes, 0);
}

static void
a_reset_does_not_wait_for_a_peer_that_only_writes(void **state)
{
    (void)state;
    (void)reset_with_output();
    RUN_UNTIL(send(peer, "x", 1, MSG_NOSIGNAL) < 0);
    assert_int_equal(dropped(DROPPED_UNREAD), 1);
}

static void
a_reset_does_not_wait_while_memory_is_tight(void **state)
{
    (void)state;
    loop->blocks.pressure = GS_PRESSURE_TIGHT;
    (void)reset_with_output();
    assert_int_equal(loop->blocks.held_bytes, 0);
    assert_int_equal(dropped(DROPPED_MEMORY), 1);
}

static void
input_before_a_reset_is_dropped_while_memory_is_tight(void **state)
{
    struct gs_slice rest;

    (void)state;
    loop->blocks.pressure = GS_PRESSURE_TIGHT;
    assert_false(stream_read_rest(stream, &rest));
    assert_int_equal(dropped(DROPPED_MEMORY), 0);
    assert_int_equal(send(peer, "x", 1, 0), 1);
    RUN_UNTIL(!stream_read_rest(stream, &rest) && dropped(DROPPED_MEMORY) == 1);
}

static void
closed_sockets_leave_descriptors_for_others(void **state)
{
    int first_peer = peer;
    struct rlimit usual;

    (void)state;
    (void)close_with_output();
    assert_int_equal(connect_peer(), 0);
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &usual), 0);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){ 8, usual.rlim_max }), 0);
    (void)close_with_output();
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &usual), 0);
    assert_ptr_equal(loop->remains.next, loop->remains.prev);
    assert_int_equal(close(first_peer), 0);

    first_peer = peer; /* but none is freed while the overload manager closes others */
    assert_int_equal(connect_peer(), 0);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){ 8, usual.rlim_max }), 0);
    stream_write_slice(stream, gs_slice(bytes, SOCKET_UNSENT_BYTES));
    loop->blocks.overrun = true;
    stream_close(stream);
    loop->blocks.overrun = false;
    RUN_UNTIL(!stream);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &usual), 0);
    assert_ptr_not_equal(loop->remains.next, loop->remains.prev);
    assert_int_equal(close(first_peer), 0);
}

static void
closed_sockets_get_a_quarter_of_the_descriptors(void **state)
{
    struct rlimit usual;
    int count = 0;

    (void)state;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &usual), 0);
    for (int i = 0; i < 30; i++) {
        assert_int_equal(dup2(peer, 200 + i), 200 + i); /* keeps the numbers of the loop low */
        assert_int_equal(close(peer), 0);
        assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){ 100, usual.rlim_max }), 0);
        (void)reset_with_output();
        assert_int_equal(setrlimit(RLIMIT_NOFILE, &usual), 0);
        assert_int_equal(connect_peer(), 0);
    }
    GS_LIST_EACH(n, &loop->remains)
        count++;
    assert_in_range(count, 1, 25);
    assert_int_equal(dropped(DROPPED_DESCRIPTORS), 30 - count);
    for (int i = 0; i < 30; i++)
        assert_int_equal(close(200 + i), 0);
}

static uint64_t
another_peer(struct gs_list *link)
{
    (void)link;
    return 1;
}

static void
a_flood_of_closed_sockets_spares_other_peers(void **state)
{
    int slow_peer = peer;
    size_t got = 0;
    struct rlimit usual;
    ssize_t end = 1;

    (void)state;
    close_with_output()->peer_hash = another_peer;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &usual), 0);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(connect_peer(), 0);
        assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){ 8, usual.rlim_max }), 0);
        (void)reset_with_output();
        assert_int_equal(setrlimit(RLIMIT_NOFILE, &usual), 0);
        assert_int_equal(close(peer), 0);
    }
    peer = slow_peer;
    RUN_UNTIL((got += read_available(&end), end == 0));
    assert_int_equal(got, SOCKET_UNSENT_BYTES);
}

static uint64_t
hoarding_peer(struct gs_list *link)
{
    (void)link;
    return 2;
}

/* Only the oldest socket of a peer can be reset, so the later ones need no descriptor. */
static void
add_remains(struct stream_remains *r, size_t count, uint64_t (*peer_hash)(struct gs_list *))
{
    for (size_t i = 0; i < count; i++) {
        r[i].peer_hash = peer_hash;
        gs_list_init(&r[i].link);
        gs_list_push_back(&loop->remains, &r[i].link);
    }
}

static bool
is_reset(int fd)
{
    struct pollfd p = { .fd = fd };

    return poll(&p, 1, 0) == 1 && p.revents & POLLERR;
}

/* The hoarder has most of the sockets, but neither the oldest nor the newest ones. */
static void
an_idle_hoarder_loses_its_own_socket(void **state)
{
    static struct stream_remains others[7000];
    int bystander = peer, hoarder;
    struct rlimit usual;

    (void)state;
    close_with_output()->peer_hash = another_peer;
    add_remains(others, 100, another_peer);
    assert_int_equal(connect_peer(), 0);
    hoarder = peer;
    (void)close_with_output();
    GS_LIST_ENTRY(loop->remains.prev, struct stream_remains, link)->peer_hash = hoarding_peer;
    add_remains(others + 100, 4000, hoarding_peer);
    add_remains(others + 4100, 2900, another_peer);
    assert_int_equal(connect_peer(), 0);
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &usual), 0);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){ 8, usual.rlim_max }), 0);
    (void)close_with_output();
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &usual), 0);
    for (size_t i = 0; i < GS_COUNT(others); i++)
        gs_list_remove(&others[i].link);
    assert_int_equal(dropped(DROPPED_DESCRIPTORS), 1);
    RUN_UNTIL(is_reset(hoarder) || is_reset(bystander));
    assert_false(is_reset(bystander));
    assert_int_equal(close(bystander) + close(hoarder), 0);
}

/* The handshake never ends, so OpenSSL keeps its buffers. */
static void
on_ended(void *out, enum stream_end how)
{
    *(enum stream_end *)out = how;
}

/* Callers report a missing stream as a limit of the proxy, so only a lack of resources may cause
 * that. This process has no parent, so every pod is gone. */
static void
a_pod_that_is_gone_refuses(void **state)
{
    static const struct stream_sink_ops connecting = { .ended = on_ended, .closed = on_nothing };
    const struct gs_netns_path path = { 1, GS_NETNS_INBOUND };
    const struct gs_addr to = { 4, 80, { 192, 0, 2, 1 } };
    enum stream_end how = STREAM_EOF;
    struct stream *s = stream_tcp_connect_by(loop, &path, &to, &connecting, &how);

    (void)state;
    assert_non_null(s);
    RUN_UNTIL(how == STREAM_REFUSED);
    stream_close(s);
}

static void
openssl_is_counted(void **state)
{
    struct gs_slice pem[TLS_FILES] = { 0 };
    struct tls_context *context;
    enum tls_file wrong;
    struct gs_why why;

    (void)state;
    assert_int_equal(tls_context_new(pem, &context, &wrong, &why), GS_E_OK);
    stream = tls_connect(stream, context, &(struct tls_server){ .sni = "a" }, &ops, NULL);
    tls_context_free(context);
    RUN_UNTIL(loop->blocks.state_bytes > 2 * BLOCK_BYTES);
    stream_abort(stream);
    RUN_UNTIL(!stream);
    assert_int_equal(loop->blocks.state_bytes, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

/* qemu-user cuts the value of a socket option to one int, unless it knows the option. */
static bool
is_meminfo_cut(void)
{
    uint32_t info[SK_MEMINFO_VARS];
    socklen_t len = sizeof(info);
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    bool cut = getsockopt(fd, SOL_SOCKET, SO_MEMINFO, info, &len) == 0 && len == sizeof(int);

    (void)close(fd);
    return cut;
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(tight_memory_is_measured_at_once),
        TEST(output_that_nobody_reads_is_limited_and_counted),
        TEST(input_that_nobody_reads_is_limited_and_counted),
        TEST(only_a_reader_that_keeps_up_gets_a_bulk_buffer),
        TEST(bulk_buffers_leave_room_for_the_others),
        TEST(a_closed_socket_counts_until_its_output_is_read),
        TEST(a_closed_socket_can_be_reset),
        TEST(a_burst_gets_small_buffers),
        TEST(a_reset_follows_the_output),
        TEST(a_reset_does_not_wait_for_a_peer_that_only_writes),
        TEST(a_reset_does_not_wait_while_memory_is_tight),
        TEST(closed_sockets_leave_descriptors_for_others),
        TEST(closed_sockets_get_a_quarter_of_the_descriptors),
        TEST(a_flood_of_closed_sockets_spares_other_peers),
        TEST(an_idle_hoarder_loses_its_own_socket),
        TEST(input_before_a_reset_is_dropped_while_memory_is_tight),
        TEST(a_pod_that_is_gone_refuses),
        TEST(openssl_is_counted),
    };

    if (is_meminfo_cut()) {
        print_message("SKIPPED the emulator does not report the memory of a socket\n");
        return 77;
    }
    tls_count_memory();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
