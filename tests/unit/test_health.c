/* test_health.c - health checks that are added, changed and removed while others run. Uses real
 * connections on loopback, to a listener that responds as the test tells it. */
#include "panics.h"

#include <sys/socket.h>
#include <unistd.h>

#include <uv.h>

#include <gossamer/base/listener.h>

#include "mesh/base/os/loop_uv.h"
#include "mesh/node/instances/health.h"
#include "mesh/node/instances/health_grpc.h"

#define CONNS_MAX 64

struct told {
    enum health_verdict verdict;
    char http[32]; /* of the check that was reported */
    unsigned rise;
};

static struct {
    struct gs_loop *loop;
    struct h1_pool *pool;
    struct health *health;
    struct gs_listener *listener;
    struct gs_addr addr;
    int conns[CONNS_MAX]; /* accepted and kept open */
    size_t accepted, checked;
    const char *answer; /* NULL: no response */
    char why[256];      /* the last one */
    struct told told[32];
    size_t told_count;
    bool closed;
} b;

static void
on_accepted(void *arg, int fd)
{
    (void)arg;
    assert_true(b.accepted < CONNS_MAX);
    b.conns[b.accepted++] = fd;
    if (b.answer)
        assert_int_equal(send(fd, b.answer, strlen(b.answer), MSG_NOSIGNAL), strlen(b.answer));
}

static void
on_changed(void *arg, const struct health_check *check, enum health_verdict verdict,
           const char *why)
{
    struct told *t = &b.told[b.told_count++];

    assert_ptr_equal(arg, &b);
    assert_non_null(why);
    assert_string_equal(check->service, "web");
    assert_true(b.told_count <= GS_COUNT(b.told));
    (void)snprintf(b.why, sizeof(b.why), "%s", why);
    t->verdict = verdict;
    t->rise = check->rise;
    (void)snprintf(t->http, sizeof(t->http), "%s", check->http ? check->http : "");
}

static const char *
on_checked(void *arg, const struct health_check *check, bool passed)
{
    (void)arg;
    (void)check;
    (void)passed;
    b.checked++;
    return NULL;
}

static void
turn(void)
{
    (void)gs_loop_turn(b.loop, true);
}

/* Process what is ready now, without waiting. */
static void
pump(void)
{
    for (int i = 0; i < 5; i++)
        (void)gs_loop_turn(b.loop, false);
}

/* Run the loop until the condition is true. An alarm ends a test that hangs. */
#define UNTIL(condition)                                                                           \
    while (!(condition))                                                                           \
    turn()

/* A check of the listener. The strings are freed at once, because they must be copied. */
static void
put(const char *http, uint64_t interval_ms, uint64_t timeout_ms, uint32_t rise)
{
    char ns[] = "default", service[] = "web", path[32];
    struct health_check c = { .ns = ns,
                              .service = service,
                              .port = 80,
                              .address = b.addr,
                              .interval_ms = interval_ms,
                              .timeout_ms = timeout_ms,
                              .rise = rise,
                              .fall = 1 };

    if (http) {
        (void)snprintf(path, sizeof(path), "%s", http);
        c.http = path;
    }
    health_put(b.health, &c);
    memset(ns, '#', sizeof(ns) - 1);
    memset(service, '#', sizeof(service) - 1);
    memset(path, '#', sizeof(path));
}

static void
drop(void)
{
    health_remove(b.health, &(struct health_check){
                                .ns = "default", .service = "web", .port = 80, .address = b.addr });
}

static int
health_setup(void **state)
{
    struct gs_listener_events events = { on_accepted, NULL, NULL };
    struct gs_addr any;
    int fd;

    (void)state;
    (void)alarm(20);
    memset(&b, 0, sizeof(b));
    b.loop = gs_loop_new("test", 1);
    b.pool = h1_pool_new();
    b.health = health_new(b.loop, b.pool, on_changed, &b);
    health_on_checked(b.health, on_checked);
    assert_int_equal(gs_addr_parse(&any, GS_SLICE("127.0.0.1:0"), NULL), GS_E_OK);
    fd = gs_listen_tcp(&any, false, NULL);
    assert_true(fd >= 0);
    assert_int_equal(gs_listen_addr(fd, &b.addr), GS_E_OK);
    b.listener = gs_listener_new(b.loop, fd, &events);
    return 0;
}

static void
on_closed(void *arg)
{
    assert_ptr_equal(arg, &b);
    b.closed = true;
}

static int
health_teardown(void **state)
{
    (void)state;
    health_close(b.health, on_closed);
    UNTIL(b.closed);
    gs_listener_close(b.listener);
    gs_loop_stop(b.loop);
    gs_loop_run(b.loop);
    gs_loop_free(b.loop);
    h1_pool_free(b.pool);
    for (size_t i = 0; i < b.accepted; i++)
        close(b.conns[i]);
    (void)alarm(0);
    return 0;
}

static const char well[] = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
static const char ill[] = "HTTP/1.1 503 No\r\ncontent-length: 0\r\n\r\n";

/* ---- cases ---- */

/* Given  an instance that was found healthy
 * When   it is set again with the same settings
 * Then   nothing happens; with other settings, it is checked at once and stays healthy */
static void
new_settings_apply_at_once_and_keep_the_verdict(void **state)
{
    size_t before;

    (void)state;
    put(NULL, 3600000, 1000, 1);
    UNTIL(b.told_count == 1 && b.checked == 1);
    assert_int_equal(b.told[0].verdict, HEALTH_UP);
    put(NULL, 3600000, 1000, 1);
    for (int i = 0; i < 3; i++)
        put(NULL, 20, 1000, 1);
    before = b.checked;
    UNTIL(b.checked >= before + 3); /* it continues at the new interval */
    b.answer = ill;
    put("/ill", 20, 1000, 1);
    UNTIL(b.told_count == 2);
    assert_int_equal(b.told[1].verdict, HEALTH_DOWN);
    assert_string_equal(b.told[1].http, "/ill");
}

/* Given  a check without a response
 * When   its settings change
 * Then   the running check is ignored, and the next one starts without waiting for it */
static void
a_running_check_is_ignored_after_new_settings(void **state)
{
    (void)state;
    put("/silent", 3600000, 600000, 1);
    UNTIL(b.accepted >= 1);
    pump();
    b.answer = well;
    put("/well", 3600000, 600000, 1);
    UNTIL(b.told_count == 1);
    assert_int_equal(b.told[0].verdict, HEALTH_UP);
    assert_string_equal(b.told[0].http, "/well");
    b.answer = NULL;
    put("/silent", 3600000, 600000, 1);
    UNTIL(b.accepted == 3);
    put(NULL, 3600000, 600000, 1); /* without a path: another type of check */
    UNTIL(b.checked == 2);
    put("/silent", 3600000, 600000, 1);
    put("/again", 3600000, 600000, 1); /* the later one counts */
    UNTIL(b.accepted >= 4);
    assert_int_equal(b.told_count, 1);
}

/* Given  some results that count towards a verdict
 * When   the settings change
 * Then   the count starts again */
static void
new_settings_reset_the_count(void **state)
{
    (void)state;
    b.answer = ill;
    put("/x", 20, 1000, 1);
    UNTIL(b.told_count == 1);
    assert_int_equal(b.told[0].verdict, HEALTH_NEVER);
    b.answer = well;
    put("/x", 20, 1000, 4);
    b.accepted = 0;
    UNTIL(b.told_count == 2);
    assert_int_equal(b.told[1].verdict, HEALTH_UP);
    assert_int_equal(b.told[1].rise, 4);
    assert_true(b.accepted >= 4);
}

/* An instance that was removed is not reported any more, whatever the state of its check. */
static void
removed_instances_are_not_reported(void **state)
{
    (void)state;
    drop(); /* no listener */
    put(NULL, 3600000, 1000, 1);
    drop(); /* while it connects */
    put("/silent", 3600000, 600000, 1);
    UNTIL(b.accepted >= 1);
    pump();
    drop(); /* while it waits for the response */
    b.answer = well;
    put("/well", 3600000, 1000, 1); /* it was added again before the old connection was closed */
    UNTIL(b.told_count == 1);
    assert_int_equal(b.told[0].verdict, HEALTH_UP);
    assert_string_equal(b.told[0].http, "/well");
    pump();
    drop(); /* between two checks */
    b.answer = ill;
    put("/ill", 3600000, 1000, 1);
    UNTIL(b.told_count == 2);
    assert_int_equal(b.told[1].verdict, HEALTH_NEVER); /* the former results are forgotten */
}

static void
the_last_failure_is_kept(void **state)
{
    static const char service[] = "default/web:80";

    (void)state;
    b.answer = ill;
    put("/ill", 20, 600000, 1);
    assert_null(health_failure(b.health, gs_slice_str(service), &b.addr)); /* not checked yet */
    UNTIL(b.told_count == 1);
    assert_string_equal(health_failure(b.health, gs_slice_str(service), &b.addr),
                        "GET /ill: status 503");
    assert_null(health_failure(b.health, GS_SLICE("default/web:81"), &b.addr));
    b.answer = well;
    UNTIL(b.told_count == 2);
    assert_int_equal(b.told[1].verdict, HEALTH_UP);
    assert_null(health_failure(b.health, gs_slice_str(service), &b.addr));
    b.answer = NULL;
    put("/silent", 20, 250, 1);
    UNTIL(b.told_count == 3);
    assert_string_equal(health_failure(b.health, gs_slice_str(service), &b.addr),
                        "GET /silent: no response within 0.25 s");
    drop();
    b.addr.port = 1; /* nobody listens there */
    put(NULL, 20, 600000, 1);
    UNTIL(b.told_count == 4);
    assert_string_equal(health_failure(b.health, gs_slice_str(service), &b.addr),
                        "connect: connection refused");
}

static void
many_instances_are_added_and_removed(void **state)
{
    struct gs_rng rng;

    (void)state;
    gs_rng_init(&rng, 7);
    b.answer = well;
    for (int i = 0; i < 300; i++) {
        switch (gs_rng_below(&rng, 4)) {
        case 0:
            put("/a", 3600000, 1000, 1 + gs_rng_below(&rng, 2));
            break;
        case 1:
            put(NULL, 3600000, 1000, 1);
            break;
        case 2:
            drop();
            break;
        default:
            (void)gs_loop_turn(b.loop, false);
        }
        while (b.accepted > CONNS_MAX / 2)
            close(b.conns[--b.accepted]);
        b.told_count = 0;
    }
    drop();
    put("/last", 3600000, 1000, 1);
    b.told_count = 0;
    UNTIL(b.told_count == 1);
    assert_string_equal(b.told[0].http, "/last");
}

/* MariaDB blocks a host after 100 connections without a login. A check reaches accept() only if
 * this process is paused in the middle of it. */
static void
the_server_does_not_see_a_tcp_check(void **state)
{
    (void)state;
    put(NULL, 1, 600000, 1);
    UNTIL(b.checked >= 20);
    assert_int_equal(b.told[0].verdict, HEALTH_UP);
    assert_in_range(b.accepted, 0, 2);
}

static void
a_check_can_ask_another_port_or_be_off(void **state)
{
    struct health_check c = {
        "default", "web",    80, b.addr, "/primary", .interval_ms = 20, .timeout_ms = 600000,
        .rise = 1, .fall = 1
    };
    char expected[64];

    (void)state;
    b.answer = ill;
    c.address.port = 1; /* nobody listens there */
    c.other_port = b.addr.port;
    health_put(b.health, &c);
    UNTIL(b.told_count == 1);
    (void)snprintf(expected, sizeof(expected), "GET /primary on port %u: status 503", b.addr.port);
    assert_string_equal(b.why, expected);
    c.is_off = true;
    health_put(b.health, &c);
    UNTIL(b.checked >= 4);
    assert_int_equal(health_get(b.health, &c), HEALTH_UP);
    assert_int_equal(b.accepted, 1);
    c.is_off = false;
    health_put(b.health, &c);
    UNTIL(health_get(b.health, &c) == HEALTH_DOWN);
}

/* An application may refuse names that it does not know. */
static void
the_host_is_that_of_callers(void **state)
{
    static const struct {
        const char *host;
        uint16_t port;
        const char *sent;
    } rows[] = { { NULL, 80, "\r\nhost: web\r\n" },
                 { NULL, 8080, "\r\nhost: web:8080\r\n" },
                 { "api.example.com", 8080, "\r\nhost: api.example.com\r\n" } };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct health_check c = { .ns = "default",
                                  .service = "web",
                                  .port = rows[i].port,
                                  .address = b.addr,
                                  .http = "/",
                                  .host = rows[i].host,
                                  .interval_ms = 600000,
                                  .timeout_ms = 600000,
                                  .rise = 1,
                                  .fall = 1 };
        size_t before = b.accepted;
        char got[512] = "";

        b.answer = NULL;
        health_put(b.health, &c);
        UNTIL(b.accepted > before);
        UNTIL(recv(b.conns[before], got, sizeof(got) - 1, MSG_DONTWAIT) > 0);
        assert_non_null(strstr(got, rows[i].sent));
        health_remove(b.health, &c);
    }
}

/* HTTP/2 frames for stream 1. The fields are literals without Huffman coding. */
#define SETTINGS "\0\0\0\4\0\0\0\0\0"
#define HEAD_200 "\0\0\1\1\4\0\0\0\1\x88"
#define MESSAGE(status)                                                                            \
    "\0\0\7\0\0\0\0\0\1"                                                                           \
    "\0\0\0\0\2\x08" status
#define TRAILERS(status)                                                                           \
    "\0\0\x0f\1\5\0\0\0\1"                                                                         \
    "\0\x0bgrpc-status\1" status
#define FRAMES(text) SETTINGS text, sizeof(SETTINGS text) - 1

static void
grpc_and_http2_checks_report_their_reason(void **state)
{
    static const struct {
        const char *grpc, *frames;
        size_t len;
        const char *why;
        enum health_verdict verdict;
    } rows[] = {
        { "", FRAMES(HEAD_200 MESSAGE("\1") TRAILERS("0")), "gRPC health: SERVING", HEALTH_UP },
        { "a.B", FRAMES(HEAD_200 MESSAGE("\2") TRAILERS("0")), "gRPC health of a.B: NOT_SERVING",
          HEALTH_NEVER },
        { "a.B", FRAMES(HEAD_200 TRAILERS("5")), "gRPC health of a.B: NOT_FOUND", HEALTH_NEVER },
        { "", FRAMES(HEAD_200 MESSAGE("\1") TRAILERS("2")), "gRPC health: gRPC status 2",
          HEALTH_NEVER },
        { "", FRAMES(HEAD_200 TRAILERS("0")), "gRPC health: the response is not valid",
          HEALTH_NEVER },
        { "", FRAMES(HEAD_200 MESSAGE("\1")), "gRPC health: the response did not end",
          HEALTH_NEVER },
        { NULL, FRAMES(HEAD_200), "GET /ready: status 200", HEALTH_UP },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        char request[512];
        size_t len = 0;

        health_put(b.health,
                   &(struct health_check){
                       "default", "web", 80, b.addr, .http = rows[i].grpc ? NULL : "/ready",
                       .http2 = true, .grpc = rows[i].grpc, .interval_ms = 3600000,
                       .timeout_ms = strstr(rows[i].why, "did not end") ? 500 : 10000, .rise = 1,
                       .fall = 1 });
        UNTIL(b.accepted == i + 1);
        while (len <= 24) { /* the request follows the preface at once */
            ssize_t n = recv(b.conns[i], request + len, sizeof(request) - len, MSG_DONTWAIT);

            len += n > 0 ? (size_t)n : 0;
            pump();
        }
        assert_memory_equal(request, "PRI * HTTP/2.0", 14);
        assert_int_equal(send(b.conns[i], rows[i].frames, rows[i].len, MSG_NOSIGNAL), rows[i].len);
        UNTIL(b.told_count == i + 1);
        assert_memory_equal(b.why, rows[i].why, strlen(rows[i].why));
        assert_int_equal(b.told[i].verdict, rows[i].verdict);
        drop();
    }
}

static void
a_grpc_request_names_its_service(void **state)
{
    struct gs_buf out;

    (void)state;
    gs_buf_init(&out, 64);
    health_grpc_request("", &out);
    health_grpc_request("a.B", &out);
    assert_true(gs_slice_eq(gs_buf_slice(&out), GS_SLICE("\0\0\0\0\0"
                                                         "\0\0\0\0\5\n\3a.B")));
    gs_buf_fini(&out);
}

int
main(void)
{
#define HEALTH(name) cmocka_unit_test_setup_teardown(name, health_setup, health_teardown)
    const struct CMUnitTest tests[] = {
        HEALTH(new_settings_apply_at_once_and_keep_the_verdict),
        HEALTH(grpc_and_http2_checks_report_their_reason),
        HEALTH(a_grpc_request_names_its_service),
        HEALTH(a_running_check_is_ignored_after_new_settings),
        HEALTH(new_settings_reset_the_count),
        HEALTH(removed_instances_are_not_reported),
        HEALTH(the_last_failure_is_kept),
        HEALTH(many_instances_are_added_and_removed),
        HEALTH(the_server_does_not_see_a_tcp_check),
        HEALTH(a_check_can_ask_another_port_or_be_off),
        HEALTH(the_host_is_that_of_callers),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
