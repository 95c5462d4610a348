/* work.c - what counts as the load of an instance: running tasks do, streams that only listen do
 * not, and the work at a slow instance counts more. Node 0 calls. */
#include <gossamer/limits/agents.h>
#include <gossamer/limits/requests.h>

#include "tests/sim/node/slots.h"
#include "tests/sim/path/agents.h"

#define LISTENERS 30

static void
forget_shares(struct mesh *m)
{
    GS_EACH(struct instance, i, m->instances, m->instance_count)
        i->asked = 0;
}

static void
start_many(struct mesh *m, const struct ask *a, uint32_t count)
{
    forget_shares(m);
    for (uint32_t i = 0; i < count; i++) {
        (void)ask_start(m, a);
        mesh_run(m, 20 * MS);
    }
}

static void
set_listed(struct mesh *m, uint32_t instance, bool is_listed)
{
    converge_within(m, 20 * SECOND);
    m->instances[instance].listed = is_listed;
    mesh_publish(m);
    converge_within(m, 20 * SECOND);
}

/* Given  two instances with many idle streams, and a third that has just started
 * Then   it gets a third of a burst, but all new streams and sessions */
static void
expect_no_load(struct mesh *m, const struct ask *listen)
{
    const struct ask initialize = { "POST", "/mcp", .text = "{}", .fields = MCP_FIELDS };

    set_listed(m, 0, false);
    start_many(m, listen, LISTENERS);
    set_listed(m, 0, true);
    start_many(m, &(struct ask){ POST, .how = "late:2000" }, 24);
    expect(m, GS_ALL(i, 3, m->instances[i].asked >= 7));
    mesh_run(m, 3 * SECOND);
    start_many(m, &initialize, 20);
    expect(m, m->instances[0].asked > 10);
    start_many(m, listen, 10);
    expect(m, m->instances[0].asked == 10);
    mesh_until(m, m->calls_open == 0);
    mesh_run(m, SECOND);
    expect(m, m->nodes[0].proxy->listening_streams == 0);
}

static void
an_event_stream_is_no_load(struct mesh *m)
{
    expect_no_load(m,
                   &(struct ask){ .how = "open_events", .leaves_ms = 40000, .fields = MCP_FIELDS });
}

static void
a_subscription_is_no_load(struct mesh *m)
{
    expect_no_load(m, &(struct ask){ "POST", "/mcp", "open_events", .leaves_ms = 40000,
                                     .text = "{\"id\":1,\"method\":\"subscriptions/listen\"}",
                                     .fields = MCP_FIELDS "mcp-protocol-version: 2026-07-28\r\n"
                                                          "mcp-method: subscriptions/listen\r\n" });
}

static void
a_websocket_is_no_load(struct mesh *m)
{
    struct line *lines[LISTENERS];
    char head[200];

    set_listed(m, 0, false);
    for (size_t i = 0; i < LISTENERS; i++) {
        (void)snprintf(head, sizeof(head),
                       "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\nconnection: upgrade\r\n"
                       "upgrade: echo\r\n\r\n",
                       (unsigned long long)call_new(m, &(struct ask){ .how = "switch" })->id);
        lines[i] = line_open(m, &m->nodes[0]);
        line_say(lines[i], head);
        mesh_run(m, 20 * MS);
    }
    set_listed(m, 0, true);
    start_many(m, &(struct ask){ POST, .how = "late:2000" }, 24);
    expect(m, GS_ALL(i, 3, m->instances[i].asked >= 7));
    mesh_run(m, 3 * SECOND);
    for (size_t i = 0; i < LISTENERS; i++)
        line_close(lines[i]);
}

/* Returns how many of twelve calls a new instance gets, while the others have these streams. */
static uint32_t
share_beside_grpc_streams(struct mesh *m, const char *fields)
{
    uint32_t share;

    set_listed(m, 0, false);
    start_many(m, &(struct ask){ "POST", .how = "open_text", .leaves_ms = 40000, .fields = fields },
               LISTENERS);
    set_listed(m, 0, true);
    mesh_run(m, 25 * SECOND);
    start_many(m, &(struct ask){ POST, .how = "late:2000", .fields = GRPC_FIELDS }, 12);
    share = m->instances[0].asked;
    mesh_until(m, m->calls_open == 0);
    return share;
}

static void
a_quiet_grpc_stream_is_no_load(struct mesh *m)
{
    expect(m, share_beside_grpc_streams(m, GRPC_FIELDS) <= 5);
    expect(m, share_beside_grpc_streams(m, GRPC_FIELDS "grpc-timeout: 99S\r\n") == 12);
    mesh_run(m, SECOND);
    expect(m, m->nodes[0].proxy->listening_streams == 0);
}

static void
the_stream_of_an_answer_is_load(struct mesh *m)
{
    set_listed(m, 0, false);
    start_many(m, &(struct ask){ POST, .how = "open_events", .leaves_ms = 40000 }, LISTENERS);
    set_listed(m, 0, true);
    start_many(m, &(struct ask){ POST, .how = "late:2000" }, 10);
    expect(m, m->instances[0].asked == 10);
    mesh_until(m, m->calls_open == 0);
}

static void
listeners_leave_the_pool_to_calls(struct mesh *m)
{
    const struct ask listen = { .how = "open_events", .leaves_ms = 40000, .fields = MCP_FIELDS };

    whole_use_policy(m, "connectionPool: { tcp: { maxConnections: 10 }, "
                        "http: { http2MaxRequests: 10 } }");
    start_many(m, &listen, LISTENERS);
    expect(m, m->instances[0].asked == LISTENERS);
    start_many(m, &(struct ask){ POST, .how = "late:2000" }, 15);
    expect(m, m->instances[0].asked == 10);
    mesh_until(m, m->calls_open == 0);
    start_many(m, &listen, POOL_LISTENERS_MAX + 15);
    expect(m, m->instances[0].asked == POOL_LISTENERS_MAX + 10);
    mesh_until(m, m->calls_open == 0);
}

static uint32_t
tasks_at(const struct mesh *m, const struct instance *i)
{
    const struct worker *w = m->nodes[0].proxy->workers[0];

    return balancer_tasks(trackers_evidence(w->root->trackers, node_tracker_number(m->nodes, i)),
                          w->loop->now_ms);
}

static void
a_task_counts_once_while_it_runs(struct mesh *m)
{
    static const char *const ends[] = { COMPLETES, FAILS, ASKS, CANCELS, NULL };

    converge_within(m, 20 * SECOND);
    for (size_t i = 0; i < GS_COUNT(ends); i++) {
        struct task t = start_task(m, (struct ask){ .how = WORKS });

        for (int k = 0; k < 10; k++) {
            mesh_run(m, (TASK_LOAD_MS - 1000) * MS);
            expect(m, tasks_at(m, t.at) == 1);
            (void)poll_task(m, &t, (struct ask){ .how = WORKS });
        }
        if (ends[i])
            (void)poll_task(m, &t, (struct ask){ .how = ends[i] });
        mesh_run(m, (ends[i] ? 1 : 2 * TASK_LOAD_MS + 2000) * MS);
        expect(m, tasks_at(m, t.at) == 0);
    }
}

/* Six tasks keep running at one instance, so the next ones go to the other. */
static void
new_tasks_avoid_running_ones(struct mesh *m)
{
    for (uint32_t slots = 0; slots <= 4; slots += 4) {
        use_slots(m, slots);
        set_listed(m, 0, false);
        for (int i = 0; i < 6; i++)
            (void)start_task(m, (struct ask){ .how = WORKS });
        set_listed(m, 0, true);
        for (int i = 0; i < 6; i++)
            expect(m, start_task(m, (struct ask){ .how = WORKS }).at == &m->instances[0]);
        mesh_run(m, 2 * TASK_LOAD_MS * MS);
    }
}

/* The instance on the caller's node accepts a task much sooner than the others. */
static void
tasks_do_not_follow_the_round_trip(struct mesh *m)
{
    converge_within(m, 20 * SECOND);
    machines.delay_ns = 5 * MS;
    forget_shares(m);
    for (int i = 0; i < 150; i++) {
        (void)start_task(m, (struct ask){ .how = WORKS });
        mesh_run(m, SECOND);
    }
    expect(m, GS_ALL(i, 3, m->instances[i].asked >= 40));
}

static uint32_t
share_of_first(struct mesh *m, uint32_t calls)
{
    forget_shares(m);
    for (uint32_t i = 0; i < calls; i++)
        expect(m, ask(m, &(struct ask){ POST })->status == 200);
    return m->instances[0].asked;
}

static void
make_first_slow(struct mesh *m, uint32_t slots)
{
    use_slots(m, slots);
    instance_mood(&m->instances[0], "late:20000");
    instance_mood(&m->instances[1], "late:2000");
    (void)share_of_first(m, 30);
}

static void
a_slow_instance_loses_auctions_until_it_recovers(struct mesh *m)
{
    make_first_slow(m, 4);
    expect(m, share_of_first(m, 100) <= 15);
    instance_mood(&m->instances[0], "late:2000");
    (void)share_of_first(m, 100);
    expect(m, share_of_first(m, 100) >= 40);
}

/* Sends a long system prompt and a message of this role. Returns how many went to i. */
static uint32_t
share_of_chats(struct mesh *m, const struct instance *i, const char *role, uint32_t calls)
{
    static char text[8200];

    (void)snprintf(
        text, sizeof(text),
        "{\"messages\":[{\"role\":\"system\",\"content\":\"%8000s\"},{\"role\":\"%s\"}]}", "",
        role);
    forget_shares(m);
    for (uint32_t k = 0; k < calls; k++)
        expect(m, ask(m, &(struct ask){ "POST", "/v1/chat/completions", .text = text })->status ==
                      200);
    return i->asked;
}

static void
a_shared_prompt_keeps_no_slow_instance_busy(struct mesh *m)
{
    struct instance *warm;

    use_slots(m, 4);
    warm = &m->instances[share_of_chats(m, &m->instances[1], "user", 1)];
    instance_mood(warm, "late:20000");
    instance_mood(&m->instances[1 - warm->index], "late:2000");
    expect(m, share_of_chats(m, warm, "assistant", 10) == 10);
    expect(m, share_of_chats(m, warm, "user", 60) <= 15);
}

static void
long_answers_move_no_conversation(struct mesh *m)
{
    struct instance *home;

    use_slots(m, 4);
    home = &m->instances[share_of_chats(m, &m->instances[1], "assistant", 1)];
    instance_mood(home, "generates:20000");
    instance_mood(&m->instances[1 - home->index], "generates:200");
    (void)share_of_first(m, 30);
    expect(m, share_of_chats(m, home, "assistant", 20) == 20);
}

/* The second call of a pair is done sooner if it waits for the first. But a long queue needs both
 * instances. */
static void
a_short_wait_beats_a_slow_instance(struct mesh *m)
{
    make_first_slow(m, 1);
    (void)share_of_first(m, 100);
    forget_shares(m);
    for (int i = 0; i < 20; i++) {
        (void)ask_start(m, &(struct ask){ POST });
        mesh_run(m, 100 * MS);
        (void)ask(m, &(struct ask){ POST });
        mesh_until(m, m->calls_open == 0);
    }
    expect(m, m->instances[0].asked <= 8);
    start_many(m, &(struct ask){ POST }, 20);
    mesh_until(m, m->calls_open == 0);
    expect(m, m->instances[0].asked > 0);
}

/* Both instances send their first token at once. */
static void
a_stream_counts_with_its_whole_time(struct mesh *m)
{
    for (uint32_t slots = 0; slots <= 4; slots += 4) {
        use_slots(m, slots);
        instance_mood(&m->instances[0], "generates:20000");
        instance_mood(&m->instances[1], "generates:2000");
        expect(m, share_of_first(m, 100) <= 25);
    }
}

/* clang-format off */
#define SCENARIO(run, ...)                                                                         \
    { "work." #run, run, .where = ONLY_EVERYWHERE, .setup = { WHOLE, .nodes = 3, __VA_ARGS__ } }
/* clang-format on */

const struct scenario_of_path work_scenarios[] = {
    SCENARIO(an_event_stream_is_no_load, .instances = 3),
    SCENARIO(a_subscription_is_no_load, .instances = 3),
    SCENARIO(a_websocket_is_no_load, .instances = 3),
    SCENARIO(a_quiet_grpc_stream_is_no_load, .instances = 3, .protocol = WORKLOAD_GRPC),
    SCENARIO(the_stream_of_an_answer_is_load, .instances = 3),
    SCENARIO(listeners_leave_the_pool_to_calls, .instances = 1),
    SCENARIO(a_task_counts_once_while_it_runs, .instances = 2),
    SCENARIO(new_tasks_avoid_running_ones, .instances = 2),
    SCENARIO(tasks_do_not_follow_the_round_trip, .instances = 3),
    SCENARIO(a_slow_instance_loses_auctions_until_it_recovers, .instances = 2),
    SCENARIO(a_shared_prompt_keeps_no_slow_instance_busy, .instances = 2),
    SCENARIO(long_answers_move_no_conversation, .instances = 2),
    SCENARIO(a_short_wait_beats_a_slow_instance, .instances = 2),
    SCENARIO(a_stream_counts_with_its_whole_time, .instances = 2),
    { NULL },
};
