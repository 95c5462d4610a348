/* test_api_size.c - what the admin API does with large responses. Uses a real unix socket. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cmocka.h>

#include <gossamer/base/json_out.h>
#include <gossamer/base/listener.h>
#include <gossamer/limits/policy.h>

#include "mesh/node/api/server.h"
#include "mesh/base/os/loop_uv.h"
#include "mesh/node/node.h"

static size_t wanted_bytes;
static unsigned trims;

void __wrap_gs_trim_heap(void);

void
__wrap_gs_trim_heap(void)
{
    trims++;
}

static void
list_items(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static char item[4096];
    struct json_out *j = admin_json(c);

    (void)n;
    (void)r;
    memset(item, 'a', sizeof(item) - 1);
    json_key(j, "items");
    json_arr(j);
    for (size_t bytes = 0; bytes < wanted_bytes; bytes += sizeof(item) - 1)
        json_str(j, item);
    json_arr_end(j);
    admin_json_send(c);
}

static bool
is_urgent(admin_fn fn)
{
    (void)fn;
    return false;
}

static void
on_closed(void *is_closed)
{
    *(bool *)is_closed = true;
}

/* Asks for a list of that size. Returns the beginning of the response. */
static const char *
ask_for(size_t bytes)
{
    static const char request[] = "GET /list HTTP/1.1\r\nhost: localhost\r\n\r\n";
    static char response[1024];
    static struct node node;
    const struct admin_route route = { GS_SLICE("GET"), GS_SLICE("/list"), list_items,
                                       ACCESS_LOCAL };
    const struct admin_routes routes = { &route, 1, is_urgent };
    struct admin_options o = { &node, &routes, gs_loop_new("test", 1), h1_pool_new() };
    struct sockaddr_un to = { .sun_family = AF_UNIX };
    int client = socket(AF_UNIX, SOCK_STREAM, 0);
    bool is_closed = false;
    struct admin *a;

    wanted_bytes = bytes;
    trims = 0;
    (void)snprintf(to.sun_path, sizeof(to.sun_path), "/tmp/gossamer-api-size-%d", (int)getpid());
    o.unix_fd = gs_listen_unix(to.sun_path, 0600, NULL);
    o.tcp_fd = o.viewer_fd = -1;
    a = admin_start(&o);
    assert_int_equal(connect(client, (struct sockaddr *)&to, sizeof(to)), 0);
    assert_int_equal(unlink(to.sun_path), 0);
    assert_int_equal(write(client, request, strlen(request)), strlen(request));
    memset(response, 0, sizeof(response));
    while (recv(client, response, sizeof(response) - 1, MSG_DONTWAIT) <= 0)
        (void)gs_loop_turn(o.loop, false);
    (void)close(client);
    admin_close(a, on_closed, &is_closed);
    while (!is_closed)
        (void)gs_loop_turn(o.loop, false);
    gs_loop_stop(o.loop);
    gs_loop_run(o.loop);
    gs_loop_free(o.loop);
    h1_pool_free(o.pool);
    return response;
}

static void
a_response_beyond_the_limit_is_an_error(void **state)
{
    const char *response = ask_for(TREE_RESPONSE_MAX);

    (void)state;
    assert_memory_equal(response, "HTTP/1.1 507 ", 13);
    assert_non_null(strstr(response, "larger than 64 MiB"));
}

static void
only_a_large_response_returns_memory_to_the_system(void **state)
{
    (void)state;
    assert_memory_equal(ask_for(100000), "HTTP/1.1 200 ", 13);
    assert_int_equal(trims, 0);
    assert_memory_equal(ask_for(2000000), "HTTP/1.1 200 ", 13);
    assert_int_equal(trims, 1);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_response_beyond_the_limit_is_an_error),
        cmocka_unit_test(only_a_large_response_returns_memory_to_the_system),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
