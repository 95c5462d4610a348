/* limits.c - each timeout, and the reason that it reports. */
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/http.h>

#include "proxy/state/local.h"
#include "tests/sim/path/scenarios.h"

#define LIMITED                                                                                    \
    .timeouts = { .connect_ms = 1000,                                                              \
                  .head_ms = 1000,                                                                 \
                  .body_idle_ms = 1000,                                                            \
                  .idle_ms = 1000,                                                                 \
                  .drain_ms = 5000 }

#define TICKS (30 * MS) /* timers may be late by one or two ticks, but never early */

static bool
took(uint64_t since_ns, uint64_t until_ns, uint64_t ms)
{
    return until_ns - since_ns >= ms * MS && until_ns - since_ns <= ms * MS + TICKS;
}

static uint64_t
refused(const struct mesh *m, enum reason r)
{
    return node_counters(&m->nodes[0]).refused[r];
}

/* An incomplete head gets a 408 after one second, and the connection is closed. */
static void
expect_timeout(struct mesh *m, struct line *l, uint64_t since_ns)
{
    uint32_t before = l->answers;

    mesh_until(m, l->answers == before + 1);
    expect(m, l->answer.status == 408);
    expect(m, took(since_ns, machines.now_ns, 1000));
    mesh_until(m, l->ended);
}

static void
a_slow_head(struct mesh *m)
{
    static const char *const parts[] = { "GET / HT", "GET / HTTP/1.1\r\nhost: tools\r\nx-a: b",
                                         "GET / HTTP/1.1\r\nhost: tools\r\n" };

    for (size_t i = 0; i < GS_COUNT(parts); i++) {
        struct line *l = line_open(m, &m->nodes[0]);
        uint64_t since_ns = machines.now_ns;

        line_say(l, parts[i]);
        expect_timeout(m, l, since_ns);
        line_close(l);
    }
    expect(m, refused(m, REASON_HEAD_TIMEOUT) == 3);
    expect(m, m->instances[0].accepted + m->instances[1].accepted == 0);
}

/* The timeout is for the whole head, not for each byte. */
static void
a_trickle_does_not_stretch_the_head(struct mesh *m)
{
    struct line *l = line_open(m, &m->nodes[0]);
    uint64_t since_ns = machines.now_ns;

    line_say(l, "GET / HTTP/1.1\r\nhost: tools\r\nx-a: ");
    while (l->answers == 0 && machines.now_ns < since_ns + 10 * SECOND) {
        line_say(l, "b");
        mesh_run(m, 10 * MS);
    }
    expect(m, l->answer.status == 408 && took(since_ns, machines.now_ns, 1000));
    line_close(l);
}

static void
a_second_head_has_its_own_time(struct mesh *m)
{
    struct line *l = line_open(m, &m->nodes[0]);
    uint64_t since_ns;

    line_say(l, "GET / HTTP/1.1\r\nhost: nobody\r\n\r\n");
    mesh_until(m, l->answers == 1);
    expect(m, l->answer.status == 404);
    mesh_run(m, 900 * MS);
    since_ns = machines.now_ns;
    line_say(l, "GET / HT");
    expect_timeout(m, l, since_ns);
    line_close(l);
}

static void
a_body_that_stops(struct mesh *m)
{
    struct call *c = ask(m, &(struct ask){ .method = "POST", .body = 10, .pauses_ms = 5000 });

    expect(m, c->status == 408 && took(c->asked_ns, c->over_ns, 1000));
    expect(m, c->arrived == 1 && !c->arrivals[0].complete);
    c = ask(m, &(struct ask){ .method = "POST", .body = 10, .pauses_ms = 5000, .chunked = true });
    expect(m, c->status == 408 && took(c->asked_ns, c->over_ns, 1000));
    /* the timeout starts again with each byte */
    c = ask(m, &(struct ask){ .method = "POST", .body = 10, .pauses_ms = 900 });
    expect(m, c->status == 200);
}

static void
idle_connections_are_closed(struct mesh *m)
{
    struct line *l = line_open(m, &m->nodes[0]);
    uint64_t since_ns = machines.now_ns;

    mesh_until(m, l->ended); /* it has never sent a request */
    expect(m, took(since_ns, l->over_ns, 1000));
    line_close(l);
    l = line_open(m, &m->nodes[0]);
    line_say(l, "GET / HTTP/1.1\r\nhost: nobody\r\n\r\n");
    mesh_until(m, l->answers == 1);
    since_ns = machines.now_ns;
    mesh_until(m, l->ended);
    expect(m, l->answers == 1 && took(since_ns, l->over_ns, 1000));
    line_close(l);
}

static uint32_t
conns(const struct mesh *m)
{
    return instance_conns(&m->instances[0]) + instance_conns(&m->instances[1]);
}

static void
a_response_that_does_not_come(struct mesh *m)
{
    struct call *c = ask(m, &(struct ask){ .method = "POST", .how = "hang", .body = 1 });

    expect(m, c->status == 504 && c->arrived == 1 && took(c->asked_ns, c->over_ns, 1000));
    mesh_run(m, 10 * MS);
    expect(m, conns(m) == 0); /* the silent connection is closed */
    c = ask(m, &(struct ask){ .how = "hang", .then = "hang" });
    expect(m, c->status == 504 && c->arrived == 2 && took(c->asked_ns, c->over_ns, 2000));
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_RESPONSE_TIMEOUT] == 2);
    /* the timeout ends with the response headers */
    c = ask(m, &(struct ask){ .how = "dribble:40" });
    expect(m, c->status == 200 && !c->cut && c->over_ns - c->asked_ns > 4 * SECOND);
}

/* 30 MB for a client that does not read: no other client waits, and little memory is used. */
static void
a_client_that_does_not_read(struct mesh *m)
{
    struct line *l = line_open(m, &m->nodes[0]);
    struct call *c = call_new(m, &(struct ask){ .how = "bytes:30000000" });
    char text[128];

    line_stops_reading(l);
    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                   (unsigned long long)c->id);
    line_say(l, text);
    mesh_run(m, SECOND);
    expect(m, c->arrived == 1);
    expect(m, count_of(m, 200, 200) == 200);
    for (uint32_t i = 0; i < m->node_count; i++)
        expect(m, m->nodes[i].loop->blocks.used_bytes < 2 * LOOP_SCRATCH_BYTES);
    line_close(l);
}

/* It half-closes when the instance has sent everything, but most of it waits in the node. */
static void
a_slow_client_that_half_closes(struct mesh *m)
{
    struct line *l = line_open(m, &m->nodes[0]);
    struct call *c = call_new(m, &(struct ask){ .how = "bytes:20000" });
    char text[128];

    line_stops_reading(l);
    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                   (unsigned long long)c->id);
    line_say(l, text);
    mesh_until(m, c->arrived == 1 && c->arrivals[0].answered);
    mesh_run(m, 100 * MS);
    loop_touch(l->loop);
    stream_shutdown(l->stream);
    mesh_run(m, 100 * MS);
    l->deaf = false;
    loop_touch(l->loop);
    stream_resume(l->stream);
    mesh_until(m, l->ended);
    expect(m, l->answers == 1 && l->how == STREAM_EOF);
    line_close(l);
}

/* The node cannot see the socket of a client in a container, so it gets only a FIN when that client
 * gives up. A client that has only half-closed looks the same, but must get its response. */
static void
a_late_fin_is_tested(struct mesh *m)
{
    static const struct {
        uint64_t upload, wait;
        bool cancels;
    } rows[] = {
        { 0, 900 * MS, false },          { 0, 1100 * MS, false },         { 0, 1100 * MS, true },
        { 3 * SECOND, 900 * MS, false }, { 3 * SECOND, 1100 * MS, true },
    };

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct call *c = call_new(m, &(struct ask){ .method = "POST", .text = "x", .how = "hold" });
        struct line *l = line_open(m, &m->nodes[0]);
        char text[128];

        (void)snprintf(
            text, sizeof(text),
            "POST / HTTP/1.1\r\nhost: tools\r\ncontent-length: 1\r\nx-call: %llu\r\n\r\n",
            (unsigned long long)c->id);
        line_say(l, text);
        mesh_run(m, rows[i].upload);
        line_say(l, "x");
        mesh_run(m, rows[i].wait);
        loop_touch(l->loop);
        stream_shutdown(l->stream);
        if (rows[i].cancels)
            line_close(l);
        mesh_run(m, 3 * SECOND);
        expect(m, c->arrived == 1);
        expect(m, node_counters(&m->nodes[0]).exchanges_open == !rows[i].cancels);
        if (!rows[i].cancels)
            line_close(l);
        mesh_run(m, 2 * SECOND);
    }
}

/* ---- a node that stood still ---- */

/* When the node continues, timers and sockets are due together. It must read the sockets first. */
static void
what_came_while_the_node_hung_is_in_time(struct mesh *m)
{
    static const char *const methods[] = { "GET", "POST" };

    for (size_t i = 0; i < GS_COUNT(methods); i++) {
        struct call *c = ask_start(m, &(struct ask){ .method = methods[i], .how = "hold" });

        mesh_until(m, c->arrived == 1 && c->arrivals[0].complete);
        loop_freeze(m->nodes[0].loop, true);
        instance_release(c->arrivals[0].at);
        mesh_run(m, 1500 * MS);
        loop_freeze(m->nodes[0].loop, false);
        mesh_until(m, c->over);
        expect(m, c->status == 200 && c->arrived == 1);
    }
}

static void
a_head_that_came_while_the_node_hung(struct mesh *m)
{
    struct line *l = line_open(m, &m->nodes[0]);

    line_say(l, "GET / HT");
    mesh_run(m, 10 * MS);
    loop_freeze(m->nodes[0].loop, true);
    line_say(l, "TP/1.1\r\nhost: nobody\r\n\r\n");
    mesh_run(m, 1500 * MS);
    loop_freeze(m->nodes[0].loop, false);
    mesh_until(m, l->answers == 1);
    expect(m, l->answer.status == 404);
    line_close(l);
}

#define HOARDERS 100
#define LARGE "bytes:900000"
#define SMALL_LIMIT .timeouts = { .buffer_mb = 2 }

/* Clients that never finish a large head, or never read a large response. Other requests succeed
 * meanwhile, and one that holds no memory outlasts them. */
static void
hoarders_are_closed(struct mesh *m)
{
    struct call *waiting = ask_start(m, &(struct ask){ .how = "late:20000" });
    struct line *lines[HOARDERS];
    static char text[60000];

    for (size_t i = 0; i < HOARDERS; i++) {
        lines[i] = line_open(m, &m->nodes[0]);
        if (gs_rng_below(&m->rng, 4) > 0) {
            (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nx: %030000d", 0);
        } else if (i % 2 == 0) { /* and behind a request that hangs */
            (void)snprintf(text, sizeof(text),
                           "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n%050000d",
                           (unsigned long long)call_new(m, &(struct ask){ .how = "hang" })->id, 0);
        } else {
            line_stops_reading(lines[i]);
            (void)snprintf(
                text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                (unsigned long long)call_new(m, &(struct ask){ .how = "bytes:300000" })->id);
        }
        line_say(lines[i], text);
        expect(m, get(m)->status == 200);
        for (uint32_t k = 0; k < m->node_count; k++)
            expect(m, m->nodes[k].loop->blocks.held_bytes <= 2 << 20);
    }
    mesh_until(m, waiting->over);
    expect(m, waiting->status == 200 && node_counters(&m->nodes[0]).shed > 0);
    for (size_t i = 0; i < HOARDERS; i++)
        line_close(lines[i]);
}

/* It keeps its body for a retry, and makes no progress. The hoarders are too new to be stalled. */
static void
a_small_request_may_wait(struct mesh *m)
{
    struct call *waiting =
        ask_start(m, &(struct ask){ .method = "PUT", .body = 4000, .how = "late:5000" });
    struct line *lines[HOARDERS];
    char text[100];

    for (size_t i = 0; i < HOARDERS; i++) {
        if (i % 25 == 0)
            mesh_run(m, 600 * MS);
        lines[i] = line_open(m, &m->nodes[0]);
        line_stops_reading(lines[i]);
        (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                       (unsigned long long)call_new(m, &(struct ask){ .how = "bytes:300000" })->id);
        line_say(lines[i], text);
    }
    mesh_until(m, waiting->over);
    expect(m, waiting->status == 200 && node_counters(&m->nodes[0]).shed > 0);
    for (size_t i = 0; i < HOARDERS; i++)
        line_close(lines[i]);
}

static struct line *
download_without_reading(struct mesh *m, uint32_t caller, const char *how)
{
    struct line *l = line_open_from(m, &m->nodes[0], &m->nodes[0].outbounds[caller]);
    char text[100];

    line_stops_reading(l);
    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                   (unsigned long long)call_new(m, &(struct ask){ .how = how })->id);
    line_say(l, text);
    return l;
}

static void
expect_whole_download(struct mesh *m, struct line *paused)
{
    paused->deaf = false;
    loop_touch(paused->loop);
    stream_resume(paused->stream);
    mesh_until(m, paused->answers == 1);
    line_close(paused);
}

/* Its download is the largest, and has waited longest. But another caller uses up the memory. */
static void
another_caller_may_pause(struct mesh *m)
{
    struct line *paused = download_without_reading(m, 1, LARGE), *lines[3 * HOARDERS];

    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        lines[i] = download_without_reading(m, 0, LARGE);
        mesh_run(m, 20 * MS);
    }
    expect(m, node_counters(&m->nodes[0]).shed > 0);
    expect_whole_download(m, paused);
    for (size_t i = 0; i < GS_COUNT(lines); i++)
        line_close(lines[i]);
}

/* The upload is the largest consumer, and waits for its server. The flood has the same caller. */
static void
an_upload_outlasts_a_flood_elsewhere(struct mesh *m)
{
    struct call *upload =
        ask_start(m, &(struct ask){ .method = "POST", .body = 900000, .how = "slow_read:3000" });

    mesh_run(m, 2 * SECOND);
    lines_flood(m, ON_NEW_LINES);
    expect(m, !upload->over);
    lines_flood(m, AFTER_A_RESPONSE);
    expect(m, !upload->over);
    mesh_until(m, upload->over);
    expect(m, upload->status == 200);
}

/* The client reads nothing at first, so the response has to wait in the nodes. */
static void
a_download_outlasts_an_overload(struct mesh *m)
{
    struct line *paused = download_without_reading(m, 0, LARGE);

    mesh_until(m, m->instances[0].asked == 1);
    nodes_set_full(m, true);
    mesh_run(m, SECOND);
    expect(m, node_counters(&m->nodes[0]).exchanges_open == 1);
    expect_whole_download(m, paused);
    nodes_set_full(m, false);
}

static const struct rate_limit by_tool = {
    .text = GS_SLICE("by tool"), .interval_ns = MS, .burst = 9, .reads_body = true
};

/* The limit needs the whole body, so the call has no endpoint yet. */
static void
a_held_call_outlasts_a_flood_elsewhere(struct mesh *m)
{
    static char text[400000];
    struct call *held;

    (void)snprintf(text, sizeof(text), "%s%390000s", MCP_CALL("a"), "");
    held = ask_start(
        m, &(struct ask){ "POST", .fields = MCP_FIELDS, .text = text, .pauses_ms = 10000 });
    mesh_run(m, 2 * SECOND);
    lines_flood(m, ON_NEW_LINES);
    expect(m, !held->over && held->arrived == 0);
    mesh_until(m, held->over);
    expect(m, held->status == 200);
}

/* The instance has sent all of it, so only the client's connection holds it. */
static void
a_complete_response_outlasts_a_flood_elsewhere(struct mesh *m)
{
    struct line *paused = download_without_reading(m, 0, "bytes:50000");

    mesh_run(m, 2 * SECOND);
    expect(m, node_counters(&m->nodes[0]).exchanges_open == 0 && paused->answers == 0);
    lines_flood(m, ON_NEW_LINES); /* the node measures the wait from here on */
    mesh_run(m, SECOND);
    lines_flood(m, ON_NEW_LINES);
    expect_whole_download(m, paused);
}

/* Each holds little more than its state. Together they use up the memory. */
static void
small_streams_cost_no_other_caller(struct mesh *m)
{
    struct line *paused = download_without_reading(m, 1, LARGE), *heads[30];

    for (int i = 0; i < 1500; i++) {
        (void)ask_start(m, &(struct ask){ .method = "PUT", .body = 400, .how = "late:5000" });
        mesh_run(m, MS);
    }
    expect(m, node_counters(&m->nodes[0]).requests_limited > 0);
    for (size_t i = 0; i < GS_COUNT(heads); i++) { /* too few buffers to be shed */
        heads[i] = line_open(m, &m->nodes[0]);
        line_say(heads[i], "GET / HTTP/1.1\r\nx: ");
    }
    mesh_run(m, 100 * MS);
    expect(m, ask(m, &(struct ask){ .caller = 1 })->status == 200);
    expect_whole_download(m, paused);
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < GS_COUNT(heads); i++)
        line_close(heads[i]);
}

/* Only the node of the instance has a small memory limit. */
static void
inbound_requests_are_admitted_by_caller(struct mesh *m)
{
    m->setup.timeouts.buffer_mb = 8;
    (void)snapshot_configure(m->nodes[1].hub, &m->setup.timeouts);
    for (int i = 0; i < 1500; i++) {
        (void)ask_start(m, &(struct ask){ .how = "late:5000" });
        mesh_run(m, MS);
    }
    expect(m, node_counters(&m->nodes[1]).requests_limited > 0);
    expect(m, ask(m, &(struct ask){ .caller = 1 })->status == 200);
    mesh_until(m, m->calls_open == 0);
}

/* The buffers are just below the level for closing. Then many new requests need room. */
static void
hoarders_make_room_for_requests(struct mesh *m)
{
    struct line *lines[HOARDERS];
    struct call *calls[400];

    for (size_t i = 0; i < HOARDERS; i++) {
        lines[i] = download_without_reading(m, 0, LARGE);
        mesh_run(m, 20 * MS);
    }
    for (size_t i = 0; i < GS_COUNT(calls); i++) {
        calls[i] = ask_start(m, &(struct ask){ .how = "late:2000" });
        mesh_run(m, MS);
    }
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, calls[i]->status == 200);
    expect(m, node_counters(&m->nodes[0]).shed > 0);
    for (size_t i = 0; i < HOARDERS; i++)
        line_close(lines[i]);
}

/* Together they are much larger than the memory limit, but their clients read. */
static void
large_transfers_share_the_memory(struct mesh *m)
{
    struct call *calls[8];

    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] =
            ask_start(m, &(struct ask){ .method = "PUT", .body = 300000, .how = "bytes:500000" });
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, calls[i]->status == 200 && !calls[i]->cut);
}

static void
hanging_requests_are_limited(struct mesh *m)
{
    const struct call *last = NULL;

    for (int i = 0; i < 500; i++) {
        last = ask_start(m, &(struct ask){ .method = "POST", .how = "late:2000" });
        mesh_run(m, MS);
    }
    expect(m, last->status == 503 && strstr(last->proxy_status, "buffer_mb"));
    expect(m, m->calls_open > 256 && m->calls_open < 400);
    mesh_until(m, m->calls_open == 0);
    expect(m, get(m)->status == 200);
}

/* The use of this worker does not fall here, which would be the other reason for a trim. */
static void
a_full_heap_is_trimmed_regularly(struct mesh *m)
{
    struct worker *w = m->nodes[0].proxy->workers[0];
    struct replay bodies[128] = { 0 };
    size_t kept = 0;

    (void)ask_start(m, &(struct ask){ .how = "late:500" });
    mesh_run(m, 100 * MS);
    overload_update(w);
    expect(m, !gs_timer_armed(&w->overload.trim));
    while (kept < GS_COUNT(bodies) && overload_keep(w, &bodies[kept], overload_limit(w) / 128))
        kept++;
    w->loop->blocks.held_bytes++; /* the bodies alone may use exactly half */
    overload_update(w);
    w->loop->blocks.held_bytes--;
    expect(m, gs_timer_armed(&w->overload.trim));
    while (kept > 0)
        overload_release(w, &bodies[--kept]);
    mesh_until(m, m->calls_open == 0);
}

/* Light traffic can leave the heap as large as it has ever been, and a flood is faster than a
 * timer. The spare buffer shows a trim, because that frees it too. Kept bodies do not make the
 * worker frugal, which would be the other reason to free it. */
static void
the_heap_is_trimmed_when_a_burst_begins(struct mesh *m)
{
    struct worker *w = m->nodes[0].proxy->workers[0];
    struct gs_buf *spare = &w->loop->blocks.spare;
    struct replay bodies[6] = { 0 };

    mesh_run(m, SECOND);
    loop_touch(w->loop);
    for (size_t i = 0; i < GS_COUNT(bodies); i++) {
        bool is_first_above_a_quarter = i == 3;

        gs_buf_fini(spare);
        gs_buf_init(spare, 1000);
        expect(m, gs_buf_reserve(spare, 1000));
        expect(m, overload_keep(w, &bodies[i], overload_limit(w) / 14));
        expect(m, (spare->cap == 0) == is_first_above_a_quarter);
    }
    mesh_run(m, 100 * MS);
    loop_touch(w->loop);
    overload_update(w);
    expect(m, spare->cap == 0);
    for (size_t i = 0; i < GS_COUNT(bodies); i++)
        overload_release(w, &bodies[i]);
}

/* The burst is too small for overload.timer. Its exchanges are kept until the heap is trimmed. */
static void
freed_memory_is_returned(struct mesh *m)
{
    const struct worker *w = m->nodes[0].proxy->workers[0];

    for (int i = 0; i < 100; i++)
        (void)ask_start(m, &(struct ask){ .how = "late:1500" });
    mesh_until(m, m->calls_open == 0);
    mesh_run(m, 10 * MS);
    expect(m, w->exchanges.spare_count > 0 || GS_ASAN); /* which keeps none */
    mesh_run(m, 3 * SECOND);
    expect(m, w->exchanges.spare_count == 0);
}

static void
idle_connections_to_instances_are_charged(struct mesh *m)
{
    struct worker *w = m->nodes[0].proxy->workers[0];

    expect(m, get(m)->status == 200);
    mesh_until(m, w->counters.connections_open == 0);
    overload_update(w);
    expect(m, w->counters.upstream_idle == 1 && w->overload.fixed_bytes > 0);
}

/* This queue simulates the queue of a mirror or of another node's stream. */
static void
queued_bytes_are_sampled_without_clients(struct mesh *m)
{
    struct gs_block_pool *pool = &m->nodes[0].proxy->workers[0]->loop->blocks;
    struct gs_blocks queue = { 0 };

    gs_blocks_put(&queue, pool, "x", 1);
    expect(m, get(m)->status == 200);
    mesh_run(m, 3 * SECOND);
    expect(m, node_counters(&m->nodes[0]).queued_bytes == 1);
    gs_blocks_clear(&queue, pool);
    mesh_run(m, 3 * SECOND);
    expect(m, node_counters(&m->nodes[0]).queued_bytes == 0);
}

/* They eject nothing, but the balancer still learns from them. */
static void
many_fields_avoid_a_broken_instance(struct mesh *m)
{
    static char fields[(HEAD_FIELDS_USUAL + 5) * 6 + 1];

    for (size_t at = 0; at + 1 < sizeof(fields); at += 6)
        memcpy(fields + at, "a: b\r\n", 6);
    instance_mood(&m->instances[0], "reset");
    for (int i = 0; i < 100; i++)
        (void)ask(m, &(struct ask){ .method = "POST", .fields = fields });
    expect(m, m->instances[0].asked < 20);
}

/* No connection to the instance is open yet. */
static void
a_client_that_needs_no_response(struct mesh *m)
{
    struct call *c = call_new(m, &(struct ask){ .method = "POST", .how = "hold" });
    struct line *l = line_open(m, &m->nodes[0]);
    char text[100];

    (void)snprintf(text, sizeof(text), "POST / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                   (unsigned long long)c->id);
    line_say(l, text);
    stream_flush(l->stream);
    line_close(l);
    mesh_run(m, 2 * SECOND);
    expect(m, c->arrived == 1 && node_counters(&m->nodes[0]).exchanges_open == 0);
}

/* Its request has a second to arrive. A client that only sends a FIN still waits for a response. */
static void
a_client_that_has_left_is_evicted(struct mesh *m)
{
    struct worker *w = m->nodes[0].proxy->workers[0];

    for (int leaves = 1; leaves >= 0; leaves--) {
        struct call *c = call_new(m, &(struct ask){ .method = "POST", .how = "hold" });
        struct line *l = line_open(m, &m->nodes[0]);
        char text[100];

        (void)snprintf(text, sizeof(text), "POST / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                       (unsigned long long)c->id);
        line_say(l, text);
        stream_flush(l->stream);
        (leaves ? stream_close : stream_shutdown)(l->stream);
        mesh_run(m, 100 * MS);
        expect(m, w->counters.exchanges_open == 1);
        loop_touch(w->loop);
        stream_sim_left_queries = 0;
        expect(m, conn_evict(&w->clients.conns, NULL) == leaves);
        expect(m, stream_sim_left_queries == 0); /* each would be a system call */
        mesh_run(m, 10 * MS);
        expect(m, w->counters.exchanges_open == !leaves);
        line_close(l);
    }
}

const struct scenario_of_path limit_scenarios[] = {
    { "limit.a_client_that_has_left_is_evicted", a_client_that_has_left_is_evicted },
    { "limit.many_fields_avoid_a_broken_instance", many_fields_avoid_a_broken_instance },
    { "limit.a_client_that_needs_no_response", a_client_that_needs_no_response },
    { "overload.freed_memory_is_returned", freed_memory_is_returned, .where = ONLY_HERE,
      .setup = { SMALL_LIMIT } },
    { "overload.a_full_heap_is_trimmed_regularly", a_full_heap_is_trimmed_regularly,
      .where = ONLY_HERE, .setup = { SMALL_LIMIT } },
    { "overload.the_heap_is_trimmed_when_a_burst_begins", the_heap_is_trimmed_when_a_burst_begins,
      .where = ONLY_HERE, .setup = { SMALL_LIMIT } },
    { "overload.idle_connections_to_instances_are_charged",
      idle_connections_to_instances_are_charged, .where = ONLY_HERE },
    { "overload.queued_bytes_are_sampled_without_clients", queued_bytes_are_sampled_without_clients,
      .where = ONLY_HERE },
    { "overload.hanging_requests_are_limited", hanging_requests_are_limited, .where = ONLY_HERE,
      .setup = { SMALL_LIMIT } },
    { "overload.hoarders_are_closed", hoarders_are_closed, .setup = { SMALL_LIMIT } },
    { "overload.a_small_request_may_wait", a_small_request_may_wait, .where = ONLY_HERE,
      .setup = { .timeouts.buffer_mb = 1, .clients = HTTP2_CLIENTS } },
    { "overload.another_caller_may_pause", another_caller_may_pause,
      .setup = { .timeouts.buffer_mb = 4, .two_callers = true, NO_EJECTION } },
    { "overload.an_upload_outlasts_a_flood_elsewhere", an_upload_outlasts_a_flood_elsewhere,
      .where = ONLY_HERE, .setup = { .instances = 1, .timeouts.buffer_mb = 8 } },
    { "overload.a_stream_outlasts_a_flood_elsewhere", an_upload_outlasts_a_flood_elsewhere,
      .where = ONLY_HERE,
      .setup = { .instances = 1, .timeouts.buffer_mb = 8, .clients = HTTP2_CLIENTS } },
    { "overload.a_download_outlasts_an_overload", a_download_outlasts_an_overload,
      .setup = { .protocol = WORKLOAD_HTTP2, .instances = 1 } },
    { "overload.a_held_call_outlasts_a_flood_elsewhere", a_held_call_outlasts_a_flood_elsewhere,
      .where = ONLY_HERE, .setup = { .timeouts.buffer_mb = 8, .rate = &by_tool } },
    { "overload.a_complete_response_outlasts_a_flood_elsewhere",
      a_complete_response_outlasts_a_flood_elsewhere, .where = ONLY_HERE,
      .setup = { .timeouts.buffer_mb = 8 } },
    { "overload.hoarders_make_room_for_requests", hoarders_make_room_for_requests,
      .where = ONLY_HERE, .setup = { .timeouts.buffer_mb = 4 } },
    { "overload.small_streams_cost_no_other_caller", small_streams_cost_no_other_caller,
      .where = ONLY_HERE,
      .setup = { .timeouts.buffer_mb = 8, .two_callers = true, .clients = HTTP2_CLIENTS } },
    { "overload.inbound_requests_are_admitted_by_caller", inbound_requests_are_admitted_by_caller,
      .where = ONLY_THERE,
      .setup = { .two_callers = true,
                 .instances = 1,
                 .protocol = WORKLOAD_HTTP2,
                 .clients = HTTP2_CLIENTS } },
    { "overload.large_transfers_share_it", large_transfers_share_the_memory,
      .setup = { SMALL_LIMIT } },
    { "limit.a_slow_head", a_slow_head, .setup = { LIMITED } },
    { "limit.a_trickle_does_not_stretch_the_head", a_trickle_does_not_stretch_the_head,
      .setup = { LIMITED } },
    { "limit.a_second_head_has_its_own_time", a_second_head_has_its_own_time,
      .setup = { LIMITED } },
    { "limit.a_body_that_stops", a_body_that_stops, .setup = { LIMITED, NO_EJECTION } },
    { "limit.idle_connections_are_closed", idle_connections_are_closed, .setup = { LIMITED } },
    { "limit.a_response_that_does_not_come", a_response_that_does_not_come,
      .setup = { .timeouts = { .response_ms = 1000 }, NO_EJECTION } },
    { "limit.a_client_that_does_not_read", a_client_that_does_not_read },
    { "limit.a_late_fin_is_tested", a_late_fin_is_tested },
    { "limit.a_slow_client_that_half_closes", a_slow_client_that_half_closes },
    { "limit.what_came_while_the_node_hung_is_in_time", what_came_while_the_node_hung_is_in_time,
      .setup = { .timeouts = { .response_ms = 1000 } } },
    { "limit.a_head_that_came_while_the_node_hung", a_head_that_came_while_the_node_hung,
      .setup = { LIMITED } },
    { NULL },
};
