/* test_fetch.c - the HTTP client, against a listener on loopback that sends fixed bytes. */
#include "panics.h"

#include <sys/socket.h>
#include <unistd.h>

#include <uv.h>

#include <gossamer/base/listener.h>

#include "mesh/base/os/loop_uv.h"
#include "mesh/node/fetch/fetch.h"

#define OK "HTTP/1.1 200 OK\r\n"
#define CHUNKED OK "transfer-encoding: chunked\r\n\r\n"
/* Frames of HTTP/2, on stream 1. */
#define SETTINGS "\0\0\0\4\0\0\0\0\0"
#define STATUS_200 "\0\0\1\1\4\0\0\0\1\x88"
#define DATA(flags) "\0\0\2\0" flags "\0\0\0\1hi"
#define TRAILERS "\0\0\5\1\5\0\0\0\1\0\1k\1v"
#define RST_STREAM "\0\0\4\3\0\0\0\0\1\0\0\0\2"

enum server { SERVER_CLOSES, SERVER_STAYS, SERVER_ABSENT };

static const struct row {
    enum fetch_protocol protocol;
    enum server server;
    struct gs_slice response;
    const char *events;
    bool cancels; /* at the first data */
} * row;

static struct gs_buf events;
static struct fetch *fetch;
static int accepted;

static void
on_accepted(void *arg, int fd)
{
    (void)arg;
    accepted = fd;
}

static void
on_head(void *arg, const struct head *h)
{
    (void)arg;
    gs_buf_printf(&events, "%u ", h->status);
}

static void
on_data(void *arg, struct gs_slice bytes)
{
    (void)arg;
    gs_buf_printf(&events, "%.*s ", GS_SLICE_FMT(bytes));
    if (row->cancels)
        fetch_cancel(fetch);
}

static void
on_trailers(void *arg, const struct head *t)
{
    (void)arg;
    gs_buf_printf(&events, "k=%.*s ", GS_SLICE_FMT(head_find(t, GS_SLICE("k"))->value));
}

static void
on_closed(void *arg, const struct fetch_result *r)
{
    (void)arg;
    gs_buf_printf(&events, "[%s]", r->error ? r->error : "");
    fetch = NULL;
}

/* Responds once the whole request has arrived. Both protocols send its body last. */
static void
serve(struct gs_loop *loop)
{
    char request[1024];
    size_t len = 0;

    while (!memmem(request, len, "body", 4)) {
        ssize_t n = accepted < 0 ? 0 : read(accepted, request + len, sizeof(request) - len);

        len += n > 0 ? (size_t)n : 0;
        (void)gs_loop_turn(loop, false);
    }
    assert_int_equal(write(accepted, row->response.ptr, row->response.len), row->response.len);
    if (row->server == SERVER_CLOSES)
        assert_int_equal(shutdown(accepted, SHUT_WR), 0);
}

static void
run_row(struct gs_loop *loop, struct h1_pool *pool)
{
    static const struct fetch_events ops = { on_head, on_data, on_trailers, on_closed };
    struct gs_listener_events accept = { on_accepted, NULL, NULL };
    bool is_silent = row->server == SERVER_STAYS && row->response.len == 0;
    struct fetch_options o = { .loop = loop,
                               .protocol = row->protocol,
                               .pool = pool,
                               .request = { .method = GS_SLICE("POST"),
                                            .authority = GS_SLICE("x"),
                                            .path = GS_SLICE("/") },
                               .body = GS_SLICE("body"),
                               .timeout_ms = is_silent ? 10 : 60000,
                               .events = &ops };
    struct gs_listener *listener;
    int fd;

    assert_int_equal(gs_addr_parse(&o.address, GS_SLICE("127.0.0.1:0"), NULL), GS_E_OK);
    fd = gs_listen_tcp(&o.address, false, NULL);
    assert_int_equal(gs_listen_addr(fd, &o.address), GS_E_OK);
    if (row->server == SERVER_ABSENT)
        assert_int_equal(shutdown(fd, SHUT_RD), 0); /* stops listening */
    listener = row->server == SERVER_ABSENT ? NULL : gs_listener_new(loop, fd, &accept);
    accepted = -1;
    fetch = fetch_start(&o);
    assert_non_null(fetch);
    if (listener && !is_silent && row->protocol != FETCH_TCP)
        serve(loop);
    while (fetch)
        (void)gs_loop_turn(loop, false);
    if (listener)
        gs_listener_close(listener);
    else
        (void)close(fd);
    if (accepted >= 0)
        (void)close(accepted);
}

static void
test_responses(void **state)
{
    const struct row rows[] = {
        { FETCH_TCP, SERVER_CLOSES, GS_SLICE(""), "[]" },
        { FETCH_TCP, SERVER_ABSENT, GS_SLICE(""), "[connection refused]" },
        { FETCH_HTTP1, SERVER_ABSENT, GS_SLICE(""), "[connection refused]" },
        { FETCH_HTTP1, SERVER_STAYS, GS_SLICE(""), "[no response within 0.01 s]" },
        { FETCH_HTTP1, SERVER_CLOSES, GS_SLICE(""), "[connection closed]" },
        { FETCH_HTTP1, SERVER_STAYS,
          GS_SLICE("HTTP/1.1 100 Continue\r\n\r\n" OK "content-length: 2\r\n\r\nhi"), "200 hi []" },
        { FETCH_HTTP1, SERVER_CLOSES, GS_SLICE(OK "\r\nhi"), "200 hi []" },
        { FETCH_HTTP1, SERVER_STAYS, GS_SLICE(CHUNKED "2\r\nhi\r\n0\r\nk: v\r\n\r\n"),
          "200 hi k=v []" },
        { FETCH_HTTP1, SERVER_CLOSES, GS_SLICE(CHUNKED "2\r\nhi\r\n"),
          "200 hi [connection closed]" },
        { FETCH_HTTP1, SERVER_STAYS, GS_SLICE(CHUNKED "2\r\nhi\r\n2\r\nho\r\n"), "200 hi []",
          true },
        { FETCH_HTTP2, SERVER_ABSENT, GS_SLICE(""), "[connection refused]" },
        { FETCH_HTTP2, SERVER_STAYS, GS_SLICE(""), "[no response within 0.01 s]" },
        { FETCH_HTTP2, SERVER_STAYS, GS_SLICE(SETTINGS STATUS_200 DATA("\1")), "200 hi []" },
        { FETCH_HTTP2, SERVER_STAYS, GS_SLICE(SETTINGS STATUS_200 DATA("\0") TRAILERS),
          "200 hi k=v []" },
        { FETCH_HTTP2, SERVER_CLOSES, GS_SLICE(SETTINGS STATUS_200 DATA("\0")),
          "200 hi [connection closed]" },
        { FETCH_HTTP2, SERVER_STAYS, GS_SLICE(SETTINGS RST_STREAM),
          "[the server reset the request]" },
        { FETCH_HTTP2, SERVER_STAYS, GS_SLICE(SETTINGS STATUS_200 DATA("\0") DATA("\0") TRAILERS),
          "200 hi []", true },
        { FETCH_HTTP2, SERVER_STAYS, GS_SLICE(OK "\r\n"), "[the response is not valid HTTP/2]" },
    };
    struct gs_loop *loop = gs_loop_new("test", 1);
    struct h1_pool *pool = h1_pool_new();

    (void)state;
    (void)alarm(60); /* ends a test that hangs */
    gs_buf_init(&events, 1024);
    for (row = rows; row < rows + GS_COUNT(rows); row++) {
        gs_buf_clear(&events);
        run_row(loop, pool);
        if (strcmp(gs_buf_cstr(&events), row->events) != 0)
            fail_msg("row %td: %s", row - rows, events.ptr);
    }
    gs_buf_fini(&events);
    gs_loop_stop(loop);
    gs_loop_run(loop);
    gs_loop_free(loop);
    h1_pool_free(pool);
}

int
main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(test_responses) };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
