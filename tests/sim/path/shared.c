/* shared.c - HTTP/2 connections that carry the requests of many callers. One caller, or one
 * response, must not end the others. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>
#include <gossamer/limits/requests.h>

#include "proxy/mesh.h"
#include "proxy/upstream/upstream.h"
#include "proxy/worker.h"
#include "tests/sim/path/scenarios.h"
#include "tests/sim/path/translator.h"

#define ONE_INSTANCE .protocol = WORKLOAD_HTTP2, .clients = HTTP2_CLIENTS, .instances = 1

/* Returns when the instance has the request, and holds back its response. */
static struct call *
hold(struct mesh *m, struct ask a)
{
    struct call *c;

    a.how = "hold";
    c = ask_start(m, &a);
    mesh_until(m, c->arrived > 0);
    return c;
}

static void
expect_complete(struct mesh *m, const struct call *held)
{
    instance_release(&m->instances[0]);
    mesh_until(m, held->over);
    expect(m, held->status == 200 && !held->cut && held->arrived == 1);
}

/* RFC 9113 5.1.2 allows a limit below the number of open streams. */
static void
a_lower_limit_of_streams(struct mesh *m)
{
    struct call *first = hold(m, (struct ask){ 0 }), *late;

    (void)hold(m, (struct ask){ 0 });
    late = ask_start(m, &(struct ask){ .how = "late:100" });
    mesh_until(m, late->arrived > 0);
    translator_set(m, &m->instances[0], SETTING_STREAMS, 1);
    mesh_until(m, late->over);
    expect(m, get(m)->status == 200 && m->instances[0].accepted == 2);
    expect_complete(m, first);
}

static void
set(struct mesh *m, struct instance *i, enum translator_setting id, uint32_t value)
{
    translator_set(m, i, id, value);
    mesh_run(m, 10 * MS);
}

static void
a_head_above_the_announced_limit_fails_alone(struct mesh *m)
{
    struct call *held = hold(m, (struct ask){ 0 }), *large;

    /* An upload of unknown length has a connection of its own. */
    (void)ask(m, &(struct ask){ .method = "POST", .body = 10, .chunked = true });
    set(m, &m->instances[0], SETTING_HEAD_BYTES, 4000);
    for (int i = 0; i < 2 * OUTLIER_ERRORS; i++) {
        large = ask(m, &(struct ask){ .fields = "x-pad: 5000\r\n" });
        expect(m, large->status == 431 && large->arrived == 0);
    }
    expect(m, strstr(large->proxy_status, "SETTINGS_MAX_HEADER_LIST_SIZE"));
    large = ask(m, &(struct ask){ .method = "POST",
                                  .body = 10,
                                  .chunked = true,
                                  .fields = "x-pad-trailers: 5000\r\n" });
    expect(m, large->status == 431);
    expect(m, ask(m, &(struct ask){ .fields = "x-pad: 3000\r\n" })->status == 200);
    expect(m, m->instances[0].accepted == 2 && node_stat(&m->nodes[0]).failed == 0);
    expect_complete(m, held);
}

static void
large_heads_get_other_connections(struct mesh *m)
{
    struct call *held = hold(m, (struct ask){ 0 });
    struct call *large = hold(m, (struct ask){ .fields = "x-pad: 10000\r\n" });

    expect(m, ask(m, &(struct ask){ .fields = "x-pad: 10000\r\n" })->status == 200);
    expect(m, m->instances[0].accepted == 2);
    expect(m, ask(m, &(struct ask){ .fields = "x-pad: 30000\r\n" })->status == 503);
    expect_complete(m, held);
    expect_complete(m, large);
}

static void
a_response_above_the_clients_limit_fails_alone(struct mesh *m)
{
    struct call *held = hold(m, (struct ask){ 0 });

    set(m, NULL, SETTING_HEAD_BYTES, 4000);
    m->response_headers = "x-pad: 5000\r\n";
    expect(m, count_of(m, 2 * OUTLIER_ERRORS, 406) == 2 * OUTLIER_ERRORS);
    m->response_headers = "x-pad-trailers: 5000\r\n";
    expect(m, ask(m, &(struct ask){ .method = "POST", .fields = GRPC_FIELDS })->grpc_status == 8);
    m->response_headers = NULL;
    expect(m, node_stat(&m->nodes[0]).failed == 0);
    expect_complete(m, held);
}

static void
cancelled_requests_end_no_others(struct mesh *m)
{
    struct call *held = hold(m, (struct ask){ 0 });

    for (int i = 0; i < 450; i++) {
        (void)ask(m, &(struct ask){ .how = "hang", .leaves_ms = 10 });
        expect(m, get(m)->status == 200); /* a silent connection would be replaced anyway */
    }
    expect_complete(m, held);
}

static void
many_cancelled_at_once_end_no_others(struct mesh *m)
{
    struct call *held = hold(m, (struct ask){ 0 });

    set(m, &m->instances[0], SETTING_STREAMS, 1000);
    for (int i = 0; i < 250; i++)
        (void)ask_start(m, &(struct ask){ .how = "hang", .leaves_ms = 500 });
    mesh_until(m, m->calls_open == 1);
    mesh_run(m, SECOND);
    expect_complete(m, held);
}

/* Some requests reach the node in the same turn as the SETTINGS. */
static void
no_request_waits_behind_a_lower_limit(struct mesh *m)
{
    for (int i = 0; i < 40; i++) {
        struct call *held = hold(m, (struct ask){ 0 });
        struct call *next = ask_start(m, &(struct ask){ .method = "POST", .body = 10 });

        translator_set(m, &m->instances[0], SETTING_STREAMS, 1);
        mesh_run(m, SECOND);
        expect(m, next->over && next->status == 200);
        expect_complete(m, held);
        set(m, &m->instances[0], SETTING_STREAMS, 100);
    }
}

/* The memory fills while the instance works on the request. */
static struct call *
ask_with_full_memory(struct mesh *m, struct ask a, bool is_overrun)
{
    struct call *held = hold(m, a);

    nodes_set_full(m, true);
    node_set_overrun(m, is_overrun);
    instance_release(&m->instances[0]);
    mesh_until(m, held->over);
    node_set_overrun(m, false);
    nodes_set_full(m, false);
    return held;
}

/* Also on the calling node, which gets only an error response from the instance's node. */
static void
a_lack_of_memory_ejects_nobody(struct mesh *m)
{
    struct call *c;

    m->response_headers = "x-pad: 5000\r\n";
    c = hold(m, (struct ask){ .method = "POST" });
    nodes_set_full(m, true);
    for (uint32_t i = 0; i < m->node_count; i++)
        m->nodes[i].loop->blocks.overrun = true;
    for (uint32_t i = 0; i < 2; i++)
        instance_release(&m->instances[i]);
    mesh_until(m, c->over);
    for (uint32_t i = 0; i < m->node_count; i++)
        m->nodes[i].loop->blocks.overrun = false;
    nodes_set_full(m, false);
    expect(m, c->status == 503 && strstr(c->proxy_status, "buffer_mb"));
    for (uint32_t i = 0; i < 2; i++)
        expect(m, node_tracker(&m->nodes[0], &m->instances[i])->faults == 0);
}

/* The last node closes its connection to the instance, as if that held the most memory. */
static void
shed_connection(struct mesh *m)
{
    struct worker *w = m->nodes[m->node_count - 1].proxy->workers[0];
    struct consumers consumers = { .late_ms = 0 };

    set(m, &m->instances[0], SETTING_STREAMS, 100);
    loop_freeze(m->instances[0].loop, true);
    for (int i = 0; i < 80; i++) /* heads have no flow control, so they fill the queue */
        (void)ask_start(m, &(struct ask){ .method = "POST", .fields = "x-pad: 7000\r\n" });
    mesh_run(m, 100 * MS);
    loop_touch(w->loop);
    client_h2_list_consumers(w, &consumers);
    expect(m, consumers.all.count == 1);
    if (consumers.all.count > 0)
        consumers.all.items[0].shed(consumers.all.items[0].link);
    gs_free(consumers.all.items);
    loop_freeze(m->instances[0].loop, false);
}

static void
a_connection_that_is_shed_blames_no_endpoint(struct mesh *m)
{
    struct call *post = hold(m, (struct ask){ .method = "POST" });

    shed_connection(m);
    mesh_until(m, post->over);
    expect(m, post->status == 503 && strstr(post->proxy_status, "buffer_mb"));
}

struct call *
shed_links_after(struct mesh *m, uint32_t sender, uint64_t pause_ns)
{
    struct worker *w = m->nodes[sender].proxy->workers[0];
    struct consumers consumers = { .late_ms = 0 };
    struct call *post = hold(m, (struct ask){ .method = "POST" }), *large[64];

    for (size_t i = 0; i < GS_COUNT(large); i++) {
        large[i] = ask_start(m, sender == 0 ? &(struct ask){ "POST", .body = 1000000 }
                                            : &(struct ask){ .how = "bytes:1000000" });
    }
    mesh_until(m, large[GS_COUNT(large) - 1]->arrived > 0);
    loop_freeze(m->nodes[!sender].loop, true);
    mesh_run(m, pause_ns);
    loop_touch(w->loop);
    inbound_list_consumers(w->peers.inbound, &consumers);
    mesh_out_list_consumers(w->upstream.mesh_out, &consumers);
    GS_VEC_EACH(const struct consumer, c, &consumers.all) {
        if (c->usage.shared)
            c->shed(c->link);
    }
    gs_free(consumers.all.items);
    loop_freeze(m->nodes[!sender].loop, false);
    instance_release(&m->instances[0]);
    mesh_until(m, post->over && !GS_ANY(i, GS_COUNT(large), !large[i]->over));
    return post;
}

/* A busy link can hold most of a worker's memory for a moment. But all callers share it. */
static void
only_a_stalled_link_is_shed(struct mesh *m)
{
    for (uint32_t sender = 0; sender < 2; sender++) {
        expect(m, shed_links_after(m, sender, 300 * MS)->status == 200);
        expect(m, shed_links_after(m, sender, 900 * MS)->status == 503);
    }
}

static const struct retry_policy on_reset = { .count = 1, .on.failures = RETRY_ON_RESET };

/* If a server answers others, and closes the connection of a call that is far too late, that call
 * is not retried. But here it is the instance's node that closes the connection. */
static void
a_connection_that_is_shed_is_no_hang_up(struct mesh *m)
{
    const struct ask usual = { .how = "late:100" };
    struct call *late;

    for (int i = 0; i < 20; i++)
        (void)ask(m, &usual);
    late = hold(m, (struct ask){ .then = "ok" });
    for (int i = 0; i < 20; i++)
        (void)ask(m, &usual);
    shed_connection(m);
    mesh_until(m, late->over);
    expect(m, late->status == 200 && late->arrived == 2);
}

/* As after any lost connection, because another caller may have filled the memory. */
static void
a_lack_of_memory_allows_a_retry(struct mesh *m)
{
    m->response_headers = "x-pad: 5000\r\n";
    expect(m, ask_with_full_memory(m, (struct ask){ .then = "ok" }, true)->arrived == 2);
    expect(m, ask_with_full_memory(m, (struct ask){ .method = "POST" }, true)->arrived == 1);
}

static void
large_heads_with_full_memory(struct mesh *m)
{
    const struct ask plain = { 0 }, grpc = { .method = "POST", .fields = GRPC_FIELDS };
    const struct ask large = { .fields = "x-pad: 5000\r\n" };

    m->response_headers = "x-pad: 5000\r\n";
    node_set_overrun(m, true);
    expect(m, get(m)->status == 200); /* the memory is not full */
    node_set_overrun(m, false);
    expect(m, ask_with_full_memory(m, plain, false)->status == 200);
    expect(m, ask_with_full_memory(m, plain, true)->status == 503);
    m->response_headers = "x-pad-trailers: 5000\r\n";
    expect(m, ask_with_full_memory(m, grpc, false)->grpc_status == 0);
    expect(m, ask_with_full_memory(m, grpc, true)->grpc_status == 14);
    m->response_headers = NULL;
    /* For trailers, another node reports only the status of gRPC. */
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_MEMORY] == (m->node_count > 1 ? 1 : 2));
    expect(m, ask(m, &large)->status == 200);
    nodes_set_full(m, true);
    expect(m, ask(m, &large)->status == 503);
    nodes_set_full(m, false);
}

static void
a_huge_response_head_fails_alone(struct mesh *m)
{
    struct call *held = hold(m, (struct ask){ 0 });

    m->response_headers = "x-pad: 60000\r\nx-pad: 60000\r\nx-pad: 60000\r\nx-pad: 60000\r\n";
    expect(m, get(m)->status == 502);
    m->response_headers = NULL;
    expect_complete(m, held);
}

/* One read can bring hundreds of requests, whose work must not look like a hang. */
static void
each_request_shows_progress(struct mesh *m)
{
    uint32_t beats;

    expect(m, get(m)->status == 200);
    gs_pulse_set("sim", GS_PULSE_LOOP);
    beats = gs_pulse_own->beats;
    (void)get(m);
    beats = gs_pulse_own->beats - beats;
    gs_pulse_end();
    expect(m, beats > 0);
}

/* The instance reads nothing, so the first upload takes the whole window of the connection. */
static void
a_closed_window_stalls_no_later_request(struct mesh *m)
{
    struct call *stalled;

    m->instances[0].keeps_windows_closed = true;
    stalled = ask_start(m, &(struct ask){ .method = "POST", .body = 200000, .leaves_ms = 5000 });
    mesh_run(m, SECOND);
    expect(m, ask(m, &(struct ask){ .method = "POST", .body = 10 })->status == 200);
    expect(m, !stalled->over);
    mesh_until(m, stalled->over);
}

const struct scenario_of_path shared_scenarios[] = {
    { "shared.a_lower_limit_of_streams", a_lower_limit_of_streams, .setup = { ONE_INSTANCE } },
    { "shared.a_head_above_the_announced_limit_fails_alone",
      a_head_above_the_announced_limit_fails_alone, .setup = { ONE_INSTANCE } },
    { "shared.large_heads_get_other_connections", large_heads_get_other_connections,
      .setup = { ONE_INSTANCE } },
    { "shared.a_response_above_the_clients_limit_fails_alone",
      a_response_above_the_clients_limit_fails_alone, .setup = { ONE_INSTANCE } },
    { "shared.cancelled_requests_end_no_others", cancelled_requests_end_no_others,
      .setup = { ONE_INSTANCE } },
    { "shared.cancelled_requests_use_up_no_connections", cancelled_requests_end_no_others,
      .setup = { ONE_INSTANCE,
                 .connections = &(const struct connection_policy){ .max_connections = 1 } } },
    { "shared.many_cancelled_at_once_end_no_others", many_cancelled_at_once_end_no_others,
      .setup = { ONE_INSTANCE } },
    { "shared.no_request_waits_behind_a_lower_limit", no_request_waits_behind_a_lower_limit,
      .where = ONLY_HERE, .setup = { ONE_INSTANCE } },
    { "shared.a_huge_response_head_fails_alone", a_huge_response_head_fails_alone,
      .where = ONLY_HERE, .setup = { ONE_INSTANCE } },
    { "shared.large_heads_with_full_memory", large_heads_with_full_memory,
      .setup = { ONE_INSTANCE } },
    { "shared.a_lack_of_memory_ejects_nobody", a_lack_of_memory_ejects_nobody,
      .setup = { .protocol = WORKLOAD_HTTP2, .instances = 2 } },
    { "shared.a_connection_that_is_shed_blames_no_endpoint",
      a_connection_that_is_shed_blames_no_endpoint, .where = ONLY_THERE,
      .setup = { ONE_INSTANCE } },
    { "shared.a_connection_that_is_shed_is_no_hang_up", a_connection_that_is_shed_is_no_hang_up,
      .where = ONLY_THERE, .setup = { ONE_INSTANCE, .retries = &on_reset } },
    { "shared.only_a_stalled_link_is_shed", only_a_stalled_link_is_shed, .where = ONLY_THERE,
      .setup = { .instances = 1 } },
    { "shared.a_lack_of_memory_allows_a_retry", a_lack_of_memory_allows_a_retry, .where = ONLY_HERE,
      .setup = { ONE_INSTANCE } },
    { "shared.each_request_shows_progress", each_request_shows_progress, .where = ONLY_HERE,
      .setup = { ONE_INSTANCE } },
    { "shared.a_closed_window_stalls_no_later_request", a_closed_window_stalls_no_later_request,
      .setup = { ONE_INSTANCE } },
    { NULL },
};
