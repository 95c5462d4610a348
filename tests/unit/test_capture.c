/* test_capture.c - the pure parts of capture, the hosts file, and options of sockets. The kernel's
 * part is in tests/net/test_capture.py. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/base/stream.h>

#include "mesh/features/capture/process/guard.h"
#include "mesh/features/capture/process/hosts_file.h"
#include "mesh/node/host/state.h"
#include "mesh/features/capture/address_book.h"

#define RANGE "range 240.66.0.0/16\n"
#define WEB "240.66.1.1 web.mesh web # gossamer\n"

static struct gs_addr
addr(const char *text)
{
    struct gs_addr a;

    assert_int_equal(gs_addr_parse(&a, gs_slice_str(text), NULL), GS_E_OK);
    return a;
}

/* ---- the plan ---- */

static void
a_plan_adds_no_foreign_name_or_address(void **state)
{
    static const char *const refused[] = {
        "",
        "range 240.66.0.0/16",
        "range 10.0.0.0/16\n",
        "range 0.0.0.0/0\n",
        "range 255.0.0.0/8\n", /* has the broadcast address */
        "range 198.18.0.0/14\n",
        "range 240.66.0.1/16\n",
        "range f000::/16\n",
        "host 240.66.1.1 web\n" RANGE,
        RANGE "range 241.0.0.0/8\n",
        RANGE "host 240.67.1.1 web\n",
        RANGE "host ::ffff:8.8.8.8 web\n",
        RANGE "host 240.66.1.1\n",
        RANGE "host 240.66.1.1 api.dev\n",
        RANGE "host 240.66.1.1 bank.example .mesh\n",
        RANGE "host 240.66.1.1 bank.example\tx.mesh\n",
        RANGE "host 240.66.1.1 bank.example#.mesh\n",
        RANGE "host 240.66.1.1 web\r8.8.8.8\n",
        RANGE "host 240.66.1.1 web.\n",
        RANGE "host 240.66.1.1 134744072\n",
        RANGE "host 240.66.1.1 a b c d e\n",
        RANGE "listener [::1]:4140\n",
        RANGE "guard 127.0.0.1:0\n",
        RANGE "owner 1\n",
        RANGE "guard 127.0.0.1:1\nowner 4294967295\n",
        RANGE "user a\tb\n",
    };
    struct plan p;

    (void)state;
    for (size_t i = 0; i < GS_COUNT(refused); i++) {
        if (plan_read(gs_slice_str(refused[i]), &p, NULL) != GS_E_MALFORMED)
            fail_msg("accepted: %s", refused[i]);
    }
    assert_int_equal(plan_read(GS_SLICE("range 198.19.0.0/16\nof a later version\n"
                                        "host 198.19.0.2 a a.mesh a.b.svc.cluster.local\n"),
                               &p, NULL),
                     GS_E_OK);
    assert_int_equal(p.hosts.items[0].name_count, 3);
    plan_fini(&p);
}

/* ---- the hosts file ---- */

static char *
edited(const char *old, const char *plan_text)
{
    struct gs_buf out, omitted;
    struct plan p;
    char *text;

    gs_buf_init(&out, 4096);
    gs_buf_init(&omitted, 4096);
    assert_int_equal(plan_read(gs_slice_str(plan_text), &p, NULL), GS_E_OK);
    hosts_file_edit(gs_slice_str(old), &(struct hosts_edit){ &p, "Here", &omitted }, &out);
    text = gs_strdup(gs_buf_cstr(&out));
    plan_fini(&p);
    gs_buf_fini(&out);
    gs_buf_fini(&omitted);
    return text;
}

static void
only_marked_lines_change(void **state)
{
    static const struct {
        const char *old, *with, *without; /* without: NULL if it is the old text */
    } rows[] = {
        { "", WEB },
        { "::1 a\r\n\n# web\n", "::1 a\r\n\n# web\n" WEB },
        { "::1 a\n::2 b", "::1 a\n" WEB "::2 b" },
        { "::1 a # gossamer is great\n", "::1 a # gossamer is great\n" WEB },
        { "10.0.0.5 seed # gossamer\n", "10.0.0.5 seed # gossamer\n" WEB },
        { "# set up for # gossamer\n", "# set up for # gossamer\n" WEB },
        { "::1 web.corp web2 #web\n", "::1 web.corp web2 #web\n" WEB },
        { "::1\ta\tWEB.\n", "::1\ta\tWEB.\n240.66.1.1 web.mesh # gossamer\n" },
        { "::1 web web.mesh", "::1 web web.mesh" },
        { "::1 a\n240.66.9.9 old # gossamer\n::2 b\n240.66.9.8 web # gossamer \r",
          "::1 a\n" WEB "::2 b\n", "::1 a\n::2 b\n" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        char *with = edited(rows[i].old, RANGE "host 240.66.1.1 web.mesh web here\n"
                                               "host 240.66.1.2 web localhost wpad\n");
        char *without = edited(with, RANGE);

        assert_string_equal(with, rows[i].with);
        assert_string_equal(without, rows[i].without ? rows[i].without : rows[i].old);
        gs_free(with);
        gs_free(without);
    }
}

static void
no_line_is_too_long_for_musl(void **state)
{
    char plan[1024], name[256];
    struct gs_slice rest, line;
    size_t lines = 0;
    char *text;

    (void)state;
    (void)snprintf(name, sizeof(name), "%060d.%060d.%060d.%060d.mesh", 1, 2, 3, 4);
    (void)snprintf(plan, sizeof(plan), RANGE "host 240.66.1.1 a%s b%s c%s d\n", name, name, name);
    text = edited("", plan);
    for (rest = gs_slice_str(text); gs_slice_cut(&rest, '\n', &line) && line.len > 0; lines++)
        assert_true(line.len < 500 && gs_slice_starts(line, GS_SLICE("240.66.1.1 ")));
    assert_int_equal(lines, 3);
    gs_free(text);
}

static void
the_file_is_replaced_and_never_while_another_program_writes_it(void **state)
{
    char dir[] = "/tmp/gossamer-hosts-XXXXXX", path[64], link[64];
    struct gs_buf omitted, text;
    struct plan p;
    const struct hosts_edit edit = { &p, "here", &omitted };
    struct stat before, after;
    int writer;
    bool has_leases;

    (void)state;
    assert_non_null(mkdtemp(dir));
    (void)snprintf(path, sizeof(path), "%s/real", dir);
    (void)snprintf(link, sizeof(link), "%s/hosts", dir);
    assert_int_equal(symlink("real", link), 0);
    assert_int_equal(plan_read(GS_SLICE(RANGE "host 240.66.1.1 web.mesh web\n"), &p, NULL),
                     GS_E_OK);
    gs_buf_init(&omitted, 64);
    gs_buf_init(&text, 256);
    assert_int_equal(hosts_file_update(link, &edit, NULL), GS_E_IO);

    writer = open(path, O_RDONLY | O_CREAT, 0600);
    has_leases = fcntl(writer, F_SETLEASE, F_RDLCK) == 0;
    close(writer);
    writer = open(path, O_WRONLY);
    if (has_leases)
        assert_int_equal(hosts_file_update(link, &edit, NULL), GS_E_AGAIN);
    assert_int_equal(write(writer, "::1 a\n", 6), 6);
    assert_int_equal(fchmod(writer, 0664) | fstat(writer, &before) | close(writer), 0);
    assert_int_equal(hosts_file_update(link, &edit, NULL), GS_E_OK);
    assert_int_equal(gs_file_read(path, GS_FILE_REGULAR, &text, NULL), GS_E_OK);
    assert_string_equal(gs_buf_cstr(&text), "::1 a\n" WEB);
    assert_int_equal(stat(path, &after), 0);
    assert_true(after.st_mode == before.st_mode && after.st_ino != before.st_ino);

    assert_int_equal(hosts_file_update(link, &edit, NULL), GS_E_OK); /* changes nothing */
    assert_int_equal(stat(path, &before), 0);
    assert_true(after.st_ino == before.st_ino);
    assert_int_equal(unlink(link) | unlink(path) | rmdir(dir), 0);
    gs_buf_fini(&text);
    gs_buf_fini(&omitted);
    plan_fini(&p);
}

/* ---- addresses ---- */

static uint32_t
book(struct address_book *b, unsigned number)
{
    const struct booking *k;
    char host[32];

    (void)snprintf(host, sizeof(host), "s%u.default.mesh", number);
    k = address_book_get(b, gs_slice_str(host));
    return k ? k->ip : 0;
}

static void
restart(struct address_book *b)
{
    struct state_file file = { NULL };
    struct gs_addr range = b->range;
    struct gs_buf bytes;

    address_book_write(b, &bytes);
    address_book_fini(b);
    address_book_init(b, &range, 24);
    assert_int_equal(state_parse(gs_buf_slice(&bytes), STATE_ADDRESSES, &file, NULL), GS_E_OK);
    for (size_t i = 0; i < file.count; i++)
        address_book_restore(b, file.frames[i].bytes);
    state_file_fini(&file);
    gs_buf_fini(&bytes);
}

static void
addresses_never_move_and_are_reused_last(void **state)
{
    const struct gs_addr range = addr("240.66.0.0:0");
    struct address_book b;
    uint32_t ips[252];

    (void)state;
    address_book_init(&b, &range, 24);
    for (unsigned i = 0; i < 251; i++) {
        ips[i] = book(&b, i);
        assert_in_range(ips[i], 0xf0420003, 0xf04200fe);
        for (unsigned k = 0; k < i; k++)
            assert_int_not_equal(ips[i], ips[k]);
    }
    address_book_sweep(&b);
    for (unsigned gone = 3; gone-- > 0;) { /* first s2, then s1, then s0 */
        restart(&b);
        for (unsigned i = 251; i-- > 0;) {
            if (i < gone || i > 2)
                assert_int_equal(book(&b, i), ips[i]);
        }
        address_book_sweep(&b);
    }
    restart(&b);
    ips[251] = book(&b, 251);
    assert_true(ips[251] != ips[0] && ips[251] != ips[1] && ips[251] != ips[2]);
    assert_int_equal(book(&b, 1000), ips[2]);
    assert_int_equal(book(&b, 1), ips[1]);
    assert_int_equal(book(&b, 1001), ips[0]);
    assert_int_equal(book(&b, 1002), 0);
    address_book_fini(&b);
}

/* ---- the guard ---- */

/* A listener has a mark: "i" the instance, "d" the same with both families, "u" another user,
 * "c" another cgroup, "r" root. "?" alone: the listeners cannot be read. */
static void
expect_guard(const char *instance, const char *const listeners[3], struct guard_set *last,
             const char *expected)
{
    struct plan_guard address = { addr(instance), GS_UID_NONE };
    struct guard_set found = { { NULL } };
    struct guard_host h = { .is_unknown = listeners[0] && listeners[0][0] == '?' };
    char text[GS_ADDR_TEXT];
    struct gs_buf all;

    *GS_VEC_PUSH(&h.addresses) = addr("10.0.0.1:0");
    for (const char *const *l = listeners; l < listeners + 3 && *l && !h.is_unknown; l++)
        *GS_VEC_PUSH(&h.listeners) =
            (struct guard_listener){ addr(*l + 1), **l == 'd', **l == 'r' ? 0 : 1u + (**l == 'u'),
                                     **l == 'c' };
    guard_find(&h, &address, last, &found);
    gs_buf_init(&all, 256);
    for (size_t k = 0; k < found.addresses.count; k++)
        gs_buf_printf(&all, "%s ", gs_addr_text(&found.addresses.items[k], text));
    assert_string_equal(gs_buf_cstr(&all), expected);
    gs_buf_fini(&all);
    guard_host_fini(&h);
    guard_set_fini(last);
    *last = found;
}

/* setup.c searches them by port, to notice a new listener that may be sshd's. */
static void
guarded_addresses_are_sorted_by_port(void **state)
{
    const struct gs_addr instances[] = { addr("10.0.0.1:9090"), addr("10.0.0.2:2222") };
    struct guard_set last = { { NULL } }, found = { { NULL } };
    struct guard_host h = { .is_unknown = false };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(instances); i++) {
        *GS_VEC_PUSH(&h.listeners) = (struct guard_listener){ instances[i], .uid = 1 };
        *GS_VEC_PUSH(&h.addresses) = instances[i];
    }
    for (size_t i = 0; i < GS_COUNT(instances); i++)
        guard_find(&h, &(struct plan_guard){ instances[i], GS_UID_NONE }, &last, &found);
    assert_int_equal(found.addresses.count, 2);
    assert_int_equal(found.addresses.items[0].port, 2222);
    guard_set_fini(&found);
    guard_host_fini(&h);
}

static void
the_guard_covers_only_the_addresses_of_the_instance(void **state)
{
    static const struct {
        const char *instance, *listeners[3], *guarded;
        const char *when_down; /* afterwards; NULL: not tested */
    } rows[] = {
        { "127.0.0.1:80",
          { "i127.0.0.1:80", "u10.0.0.1:80", "c[::]:80" },
          "127.0.0.1:80 ",
          "127.0.0.1:80 " },
        { "127.0.0.1:80",
          { "i0.0.0.0:80", "u[::]:80", "i0.0.0.0:81" },
          "0.0.0.0:80 ",
          "0.0.0.0:80 " },
        { "127.0.0.1:80", { "d[::]:80" }, "0.0.0.0:80 [::]:80 " },
        { "127.0.0.1:80",
          { "i127.0.0.1:80", "i10.0.0.1:80", "i[::]:80" },
          "10.0.0.1:80 127.0.0.1:80 [::]:80 " },
        { "10.0.0.1:80", { "u0.0.0.0:80", "i10.0.0.1:80" }, "10.0.0.1:80 ", "10.0.0.1:80 " },
        { "[::1]:80", { "u0.0.0.0:80", "i[::]:80" }, "[::]:80 " },
        /* Ports that Docker publishes: of two containers, and of one. */
        { "127.0.0.1:80", { "r127.0.0.1:80", "r10.0.0.1:80", "r127.0.0.2:80" }, "127.0.0.1:80 " },
        { "127.0.0.1:80", { "r127.0.0.1:80", "r[::1]:80" }, "127.0.0.1:80 [::1]:80 " },
        { "127.0.0.1:80", { "r0.0.0.0:80", "r[::]:80" }, "0.0.0.0:80 [::]:80 " },
        /* It does not listen, or not on this host. */
        { "127.0.0.1:80", { "u0.0.0.0:81" }, "0.0.0.0:80 [::]:80 " },
        { "127.0.0.1:80", { "u10.0.0.1:80" }, "127.0.0.1:80 " },
        { "10.0.0.1:80", { "u10.0.0.2:80" }, "10.0.0.1:80 " },
        { "10.0.0.1:80", { "?" }, "10.0.0.1:80 " },
        { "172.17.0.2:80", { "u0.0.0.0:80" }, "172.17.0.2:80 " },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct guard_set last = { { NULL } };

        expect_guard(rows[i].instance, rows[i].listeners, &last, rows[i].guarded);
        for (int again = 0; again < 2 && rows[i].when_down; again++)
            expect_guard(rows[i].instance, (const char *[3]){ NULL }, &last, rows[i].when_down);
        guard_set_fini(&last);
    }
}

static void
a_user_owns_only_the_addresses_of_its_instance_also_while_that_is_down(void **state)
{
    const struct plan_guard instances[] = { { addr("127.0.0.1:80"), GS_UID_NONE },
                                            { addr("127.0.0.2:80"), 7 } };
    struct guard_set sets[3] = { 0 };
    struct guard_host h = { .is_unknown = false };

    (void)state;
    *GS_VEC_PUSH(&h.listeners) = (struct guard_listener){ instances[0].address, .uid = 5 };
    *GS_VEC_PUSH(&h.listeners) = (struct guard_listener){ instances[1].address, .uid = 0 };
    for (size_t round = 1; round < GS_COUNT(sets); round++) {
        const struct guard_owners *owners = &sets[round].owners;

        for (size_t i = 0; i < GS_COUNT(instances); i++)
            guard_find(&h, &instances[i], &sets[round - 1], &sets[round]);
        assert_int_equal(owners->count, 2);
        for (size_t i = 0; i < owners->count; i++) {
            assert_true(gs_addr_eq(&owners->items[i].address, &instances[i].address));
            assert_int_equal(owners->items[i].uid, i == 0 ? 5 : 7);
        }
        h.listeners.count = 0;
    }
    for (size_t i = 0; i < GS_COUNT(sets); i++)
        guard_set_fini(&sets[i]);
    guard_host_fini(&h);
}

static void
the_ports_of_sshd_are_found(void **state)
{
    struct guard_ports ports = { { 0 } };

    (void)state;
    guard_scan_ssh(
        GS_SLICE("#Port 100\nport\t1 # Port 101\nListenAddress [::1]:2\nMaxStartups 102\n"
                 "ListenAddress fd00::105\n"
                 "ListenAddress 10.0.0.103\nListenStream=\nListenStream=0.0.0.0:3\n"),
        &ports);
    guard_scan_ssh(GS_SLICE("sshd\0-p\0"
                            "4\0-p5\0-oPort=6\0-o\0Port 7\0[listener] 104 of 10-100"),
                   &ports);
    for (uint16_t port = 0; port < 200; port++)
        assert_int_equal(guard_ports_has(&ports, port), port >= 1 && port <= 7);
    guard_read_ssh(&(struct guard_host){ 0 }, &ports);
    assert_true(guard_ports_has(&ports, 22));
}

/* ---- connections that look idle ---- */

static int
option(int fd, int level, int name)
{
    int value = -1;

    assert_int_equal(getsockopt(fd, level, name, &value, &(socklen_t){ sizeof(value) }), 0);
    return value;
}

static void
on_closed(void *loop)
{
    gs_loop_stop(loop);
}

/* Linux's NAT forgets a half-closed connection after 60 s. Without a user timeout, TCP sends data
 * to a vanished host again for 15 minutes. */
static void
keep_alive_comes_before_nat_forgets_and_a_vanished_node_times_out(void **state)
{
    static const struct stream_sink_ops ops = { .closed = on_closed };
    struct gs_loop *loop = gs_loop_new("test", 1);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    struct stream *s = stream_tcp_accept(loop, fd, &ops, loop);

    (void)state;
    stream_keep_alive(s, NULL);
    assert_true(option(fd, SOL_SOCKET, SO_KEEPALIVE));
    assert_in_range(option(fd, IPPROTO_TCP, TCP_KEEPIDLE), 1, 50);
    stream_tcp_watch_peer(s);
    assert_in_range(option(fd, IPPROTO_TCP, TCP_USER_TIMEOUT), 1, 30000);
    stream_close(s);
    gs_loop_run(loop);
    gs_loop_free(loop);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_plan_adds_no_foreign_name_or_address),
        cmocka_unit_test(only_marked_lines_change),
        cmocka_unit_test(no_line_is_too_long_for_musl),
        cmocka_unit_test(the_file_is_replaced_and_never_while_another_program_writes_it),
        cmocka_unit_test(addresses_never_move_and_are_reused_last),
        cmocka_unit_test(guarded_addresses_are_sorted_by_port),
        cmocka_unit_test(the_guard_covers_only_the_addresses_of_the_instance),
        cmocka_unit_test(a_user_owns_only_the_addresses_of_its_instance_also_while_that_is_down),
        cmocka_unit_test(the_ports_of_sshd_are_found),
        cmocka_unit_test(keep_alive_comes_before_nat_forgets_and_a_vanished_node_times_out),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
