/* burst.c - large uploads wait for memory, and only what has stalled is closed. */
#include <stdio.h>
#include <string.h>

#include <gossamer/limits/http.h>

#include "proxy/state/local.h"
#include "tests/sim/path/scenarios.h"

#define BURST 40
#define CALL_BYTES 400000

static const struct rate_limit by_tool = {
    .text = GS_SLICE("by tool"), .interval_ns = MS, .burst = 999, .reads_body = true
};

/* A call that the limit by tool makes the node read whole. */
static struct ask
large_call(void)
{
    static char text[CALL_BYTES + 100];

    (void)snprintf(text, sizeof(text), "%s%*s", MCP_CALL("a"), CALL_BYTES, "");
    return (struct ask){ "POST", .fields = MCP_FIELDS, .text = text };
}

static struct worker *
worker_of(const struct mesh *m, uint32_t node)
{
    return m->nodes[node].proxy->workers[0];
}

static void
expect_all_succeed(struct mesh *m, struct call **calls, size_t count)
{
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < count; i++)
        expect(m, calls[i]->status == 200 && calls[i]->arrived == 1);
    for (uint32_t i = 0; i < m->node_count; i++) {
        expect(m, node_counters(&m->nodes[i]).shed == 0);
        expect(m, worker_of(m, i)->intake.admitted_bytes == 0);
    }
    expect(m, node_counters(&m->nodes[0]).uploads_waited > 0);
}

/* Given  bodies that are read whole, with and without a length, and twice the memory limit together
 * When   they are sent at once, to a server that reads slowly
 * Then   all succeed, and nothing is closed */
static void
held_bodies_wait(struct mesh *m)
{
    struct call *calls[BURST];

    for (int chunked = 0; chunked < 2; chunked++) {
        for (size_t i = 0; i < GS_COUNT(calls); i++) {
            struct ask a = large_call();

            a.how = "slow_read:20";
            a.chunked = chunked && i % 2;
            calls[i] = ask_start(m, &a);
        }
        expect_all_succeed(m, calls, GS_COUNT(calls));
    }
}

static void
streamed_bodies_wait(struct mesh *m)
{
    struct call *calls[2 * BURST];

    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = ask_start(m, &(struct ask){ "POST", .body = 300000, .how = "slow_read:50" });
    /* The rest is for the sockets of uploads that come later, however many those are. */
    for (int ms = 0; ms < 100; ms++) {
        mesh_run(m, MS);
        expect(m, worker_of(m, 0)->intake.admitted_bytes <= overload_limit(worker_of(m, 0)) / 4);
    }
    expect_all_succeed(m, calls, GS_COUNT(calls));
}

/* Given  uploads without a length, which begin while memory is plentiful
 * When   they turn out to be large
 * Then   they take turns too */
static void
unsized_bodies_wait(struct mesh *m)
{
    struct ask a = { "POST", .body = 1000000, .chunked = true, .how = "slow_read:50" };
    struct call *calls[BURST / 2];

    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = ask_start(m, &a);
    expect_all_succeed(m, calls, GS_COUNT(calls));
}

/* Given  a caller whose uploads wait for memory
 * When   another caller sends one
 * Then   it overtakes most of them */
static void
callers_take_turns(struct mesh *m)
{
    struct ask a = large_call();
    struct call *calls[BURST], *other;

    a.how = "slow_read:100";
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = ask_start(m, &a);
    mesh_until(m, node_counters(&m->nodes[0]).uploads_waited > BURST / 2);
    a.caller = 1;
    a.how = NULL;
    other = ask(m, &a);
    expect(m, other->status == 200 && m->calls_open > BURST / 2);
    expect_all_succeed(m, calls, GS_COUNT(calls));
}

/* Given  uploads that have taken all turns, and then send nothing for a minute
 * When   their caller sends a further one
 * Then   it succeeds long before they do */
static void
a_slow_upload_gives_up_its_turn(struct mesh *m)
{
    struct ask a = large_call();
    struct call *calls[12], *quick;

    a.pauses_ms = 50000;
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = ask_start(m, &a);
    mesh_run(m, 100 * MS);
    a.pauses_ms = 0;
    quick = ask(m, &a);
    expect(m, quick->status == 200 && quick->over_ns - quick->asked_ns < 10 * SECOND);
    expect_all_succeed(m, calls, GS_COUNT(calls));
}

static void
clients_leave_the_queue(struct mesh *m)
{
    struct ask a = large_call();

    a.how = "slow_read:100";
    for (size_t i = 0; i < BURST; i++) {
        a.leaves_ms = 1 + gs_rng_below(&m->rng, 500);
        (void)ask_start(m, &a);
    }
    mesh_until(m, m->calls_open == 0);
    mesh_run(m, 10 * SECOND);
    expect(m, node_counters(&m->nodes[0]).uploads_waited > 0);
    expect(m, !worker_of(m, 0)->intake.has_waiting && worker_of(m, 0)->intake.admitted_bytes == 0);
}

/* Holds the node's use at this many 32nds of its limit, as other traffic would. */
static void
occupy(struct mesh *m, uint32_t node, uint32_t *charged, size_t part)
{
    struct worker *w = worker_of(m, node);

    loop_touch(w->loop);
    gs_block_pool_charge(&w->loop->blocks, charged, overload_limit(w) / 32 * part);
}

/* Given  an upload that moves
 * When   the use exceeds the level for closing, but not the urgent one
 * Then   the upload succeeds */
static void
what_moves_is_not_closed(struct mesh *m)
{
    struct call *upload =
        ask_start(m, &(struct ask){ "POST", .body = 9000000, .how = "slow_read:5" });
    uint32_t charged = 0;

    mesh_run(m, 100 * MS);
    occupy(m, 0, &charged, 24);
    mesh_run(m, 200 * MS);
    expect(m, overload_excess(worker_of(m, 0)) > 0 && !upload->over);
    mesh_until(m, upload->over);
    expect(m, upload->status == 200 && node_counters(&m->nodes[0]).shed == 0);
    occupy(m, 0, &charged, 0);
}

static void
the_other_node_says_why(struct mesh *m)
{
    struct call *c =
        ask_start(m, &(struct ask){ "POST", .body = 9000000, .how = "slow_read:9000" });
    struct worker *w = worker_of(m, 1);

    mesh_run(m, 2 * SECOND);
    loop_touch(w->loop);
    conn_shed(w->peers.stream_conns.next);
    mesh_until(m, c->over);
    expect(m, c->status >= 500 && strstr(c->proxy_status, "proxy.buffer_mb"));
    nodes_set_full(m, true);
    c = get(m);
    expect(m, c->status == 503 && strstr(c->proxy_status, "proxy.buffer_mb"));
    nodes_set_full(m, false);
}

static void
a_prompt_that_is_shed_costs_nothing(struct mesh *m)
{
    static char text[CALL_BYTES + 100];
    struct worker *w = worker_of(m, 0);
    struct call *c;

    (void)snprintf(text, sizeof(text), "{\"model\":\"m\",\"messages\":\"%*s\"}", CALL_BYTES, "");
    c = ask_start(m, &(struct ask){ "POST", "/v1/chat/completions", .text = text, .pauses_ms = 9000,
                                    .fields = "content-type: application/json\r\n" });
    mesh_run(m, SECOND);
    loop_touch(w->loop);
    conn_shed(w->clients.conns.next);
    mesh_until(m, c->over);
    expect(m, c->status == 503 && node_counters(&m->nodes[0]).llm_no_usage == 0);
}

/* The link is slow enough to count as distant. */
static void
unread_streams_keep_their_window(struct mesh *m)
{
    struct line *lines[20];
    char text[100];

    loop_freeze(m->nodes[1].loop, true);
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        lines[i] = line_open(m, &m->nodes[0]);
        line_stops_reading(lines[i]);
        (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                       (unsigned long long)call_new(m, &(struct ask){ .how = "bytes:900000" })->id);
        line_say(lines[i], text);
    }
    mesh_run(m, 20 * MS);
    loop_freeze(m->nodes[1].loop, false);
    mesh_run(m, 2 * SECOND);
    expect(m, m->nodes[0].loop->blocks.used_bytes > GS_COUNT(lines) * H2_WINDOW_BYTES);
    expect(m, m->nodes[0].loop->blocks.promised_bytes == 0);
    for (size_t i = 0; i < GS_COUNT(lines); i++)
        line_close(lines[i]);
}

#define EIGHT_MIB .timeouts.buffer_mb = 8
#define HELD EIGHT_MIB, .rate = &by_tool

const struct scenario_of_path burst_scenarios[] = {
    { "burst.held_bodies_wait", held_bodies_wait, .where = ONLY_HERE, .setup = { HELD } },
    { "burst.held_streams_wait", held_bodies_wait, .where = ONLY_HERE,
      .setup = { HELD, .clients = HTTP2_CLIENTS } },
    { "burst.streamed_bodies_wait", streamed_bodies_wait, .setup = { EIGHT_MIB } },
    { "burst.unsized_bodies_wait", unsized_bodies_wait, .setup = { EIGHT_MIB } },
    { "burst.callers_take_turns", callers_take_turns, .where = ONLY_HERE,
      .setup = { HELD, .two_callers = true } },
    { "burst.a_slow_upload_gives_up_its_turn", a_slow_upload_gives_up_its_turn, .where = ONLY_HERE,
      .setup = { HELD } },
    { "burst.clients_leave_the_queue", clients_leave_the_queue, .where = ONLY_HERE,
      .setup = { HELD, .clients = MIXED_CLIENTS } },
    { "burst.what_moves_is_not_closed", what_moves_is_not_closed, .where = ONLY_HERE,
      .setup = { .timeouts.buffer_mb = 4 } },
    { "burst.the_other_node_says_why", the_other_node_says_why, .where = ONLY_THERE,
      .setup = { .instances = 1 } },
    { "burst.a_prompt_that_is_shed_costs_nothing", a_prompt_that_is_shed_costs_nothing,
      .where = ONLY_HERE },
    { "burst.unread_streams_keep_their_window", unread_streams_keep_their_window,
      .where = ONLY_THERE, .setup = { .instances = 1 } },
    { NULL },
};
