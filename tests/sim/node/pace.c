/* pace.c - pools, balancing, ejection and retries at the pace of agents: calls are rare or come in
 * bursts, and take seconds or minutes. Each node has four workers. ../baseline draws such traffic
 * at random; these scenarios pin each rule. */
#include <stdio.h>

#include <gossamer/limits/requests.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/agents.h"

#define BREAKER                                                                                    \
    "connectionPool: { tcp: { maxConnections: 100 }, "                                             \
    "http: { http1MaxPendingRequests: 50, http2MaxRequests: 100 } }"
#define POST(...) (&(struct ask){ .method = "POST", __VA_ARGS__ })

/* Starts calls at the same moment. Afterwards, `asked` of each instance is its share. */
static void
burst(struct mesh *m, uint32_t count, const struct ask *a)
{
    GS_EACH(struct instance, i, m->instances, m->instance_count)
        i->asked = 0;
    for (uint32_t i = 0; i < count; i++)
        (void)ask_start(m, a);
    mesh_run(m, 50 * MS);
}

static uint32_t
count_arrived(const struct mesh *m)
{
    uint32_t count = 0;

    GS_EACH(const struct instance, i, m->instances, m->instance_count)
        count += i->asked;
    return count;
}

/* Waits for all calls, and returns how many have failed in the whole scenario. */
static uint32_t
finish(struct mesh *m)
{
    uint32_t failed = 0;

    mesh_until(m, m->calls_open == 0);
    GS_LIST_EACH_ENTRY(struct call, c, &m->calls, link)
        failed += c->status != 200 || c->cut;
    return failed;
}

/* ---- pools ---- */

/* First with a cold pool, and then with idle connections on other workers than the calls. */
static void
a_limit_counts_what_is_in_use(struct mesh *m)
{
    whole_use_policy(m, BREAKER);
    for (int round = 0; round < 3; round++) {
        burst(m, 100, POST(.how = "late:2000"));
        expect(m, count_arrived(m) == 100);
        expect(m, finish(m) == 0);
    }
    burst(m, 160, POST(.how = "late:2000"));
    expect(m, count_arrived(m) == 100);
    mesh_run(m, 2 * SECOND);
    expect(m, count_arrived(m) == 150);
    expect(m, finish(m) == 10);
}

static void
waiters_of_all_workers_take_turns(struct mesh *m)
{
    struct call *calls[20];

    whole_use_policy(m, "connectionPool: { tcp: { maxConnections: 1 } }");
    for (size_t i = 0; i < GS_COUNT(calls); i++) {
        calls[i] = ask_start(m, POST(.how = "late:1000"));
        (void)ask(m, POST(.leaves_ms = 20)); /* one that gives up must leave nothing behind */
    }
    expect(m, finish(m) == GS_COUNT(calls));
    for (size_t i = 1; i < GS_COUNT(calls); i++) {
        uint64_t gap_ns = calls[i]->arrivals[0].at_ns - calls[i - 1]->arrivals[0].at_ns;

        expect(m, gap_ns >= SECOND && gap_ns < SECOND + 20 * MS);
    }
}

static void
a_raised_limit_reaches_waiters(struct mesh *m)
{
    whole_use_policy(m, "connectionPool: { tcp: { maxConnections: 2 } }");
    burst(m, 20, POST(.how = "late:20000"));
    whole_use_policy(m, "connectionPool: { tcp: { maxConnections: 12 } }");
    mesh_run(m, 50 * MS);
    expect(m, count_arrived(m) == 12);
    expect(m, finish(m) == 0);
}

/* Node 1 also has idle streams to the other instance's node, which it keeps much longer. */
static void
idle_connections_close_on_time(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    for (int round = 0; round < 3; round++) {
        burst(m, 40, POST(.how = "late:10", .node = &m->nodes[1]));
        expect(m, instance_conns(&m->instances[0]) > 1);
        mesh_run(m, POOL_IDLE_MS * MS);
        expect(m, instance_conns(&m->instances[0]) == 0);
    }
}

/* ---- balancing ---- */

static void
set_moods(struct mesh *m, const char *first, const char *others)
{
    GS_EACH(struct instance, i, m->instances, m->instance_count) {
        instance_mood(i, i->index == 0 ? first : others);
        i->asked = 0;
    }
}

/* Starts calls at regular gaps, without waiting for their ends. */
static void
trickle(struct mesh *m, uint32_t count, uint64_t gap_ns, const struct ask *a)
{
    for (uint32_t i = 0; i < count; i++) {
        (void)ask_start(m, a);
        mesh_run(m, gap_ns);
    }
}

static void
expect_even_burst(struct mesh *m, uint32_t each, const struct ask *a)
{
    burst(m, each * m->instance_count, a);
    GS_EACH(const struct instance, i, m->instances, m->instance_count)
        expect(m, i->asked == each);
    (void)finish(m);
}

static void
a_fan_out_is_even(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    for (uint32_t each = 8; each > 0; each--) {
        expect_even_burst(m, each, POST(.how = "late:1000"));
        (void)ask(m, POST(.how = "late:12000"));
    }
}

/* Node 1 sees the calls of node 0 at its own instance, but not those at the other one. */
static void
calls_of_other_nodes_skew_nothing(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    burst(m, 20, POST(.how = "late:5000"));
    expect_even_burst(m, 10, POST(.how = "late:1000", .node = &m->nodes[1]));
}

static void
a_slower_instance_gets_less(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, "late:10000", "late:1000");
    trickle(m, 80, 30 * SECOND, POST());
    expect(m, m->instances[0].asked <= 20);
    burst(m, 30, POST());
    expect(m, m->instances[0].asked > 0 && m->instances[0].asked <= 11);
    (void)finish(m);
    set_moods(m, "late:1000", "late:1000");
    burst(m, 30, POST());
    (void)finish(m);
    expect_even_burst(m, 15, POST());
}

static void
a_slow_spell_is_forgotten(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, "late:10000", "late:2000");
    trickle(m, 45, SECOND, POST());
    mesh_run(m, 115 * SECOND);
    expect_even_burst(m, 20, POST(.how = "late:1000"));
}

/* ---- ejection ---- */

#define OTHER_CLIENT .fields = "user-agent: other\r\n"

static bool
is_ejected(const struct mesh *m)
{
    return node_ejects(&m->nodes[0], &m->instances[0]);
}

static void
eject(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, "500", "ok");
    ask_until(m, is_ejected(m));
}

/* No other call runs meanwhile, so nothing shows that the other instance would have answered. */
static void
a_timeout_steers_its_caller(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, "hang", "late:1000");
    trickle(m, 14, 40 * SECOND, POST(.leaves_ms = 30000));
    expect(m, finish(m) == 1 && !is_ejected(m));
    expect_even_burst(m, 10, POST(.how = "late:1000", OTHER_CLIENT));
    burst(m, 20, POST(.how = "late:1000"));
    expect(m, m->instances[0].asked >= 9);
}

static void
expect_ejection(struct mesh *m, const char *hang)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, hang, "late:10000");
    trickle(m, 30, 300 * MS, POST(.leaves_ms = 29000));
    expect(m, finish(m) >= OUTLIER_ERRORS && is_ejected(m));
}

static void
a_hang_is_ejected(struct mesh *m)
{
    expect_ejection(m, "hang");
}

static void
a_hang_after_the_headers_is_ejected(struct mesh *m)
{
    expect_ejection(m, "open_events");
}

/* In the first round, the first instance answers others. In the second, it is known to take longer
 * than the caller waits. */
static void
an_impatient_caller_ejects_nothing(struct mesh *m)
{
    whole_use_policy(m, "loadBalancer: { simple: ROUND_ROBIN }");
    set_moods(m, "late:20000", "late:1000");
    for (int i = 0; i < 20; i++) {
        trickle(m, 2, 300 * MS, POST(.leaves_ms = 10000));
        burst(m, 4, POST(.how = "late:10", OTHER_CLIENT));
        expect(m, node_tracker(&m->nodes[0], &m->instances[0])->faults == 0);
    }
    trickle(m, 200, 100 * MS, POST(OTHER_CLIENT));
    (void)finish(m);
    trickle(m, 30, 300 * MS, POST(.leaves_ms = 10000, .fields = "user-agent: third\r\n"));
    (void)finish(m);
    expect(m, m->instances[0].asked > 100 && !is_ejected(m));
}

static void
ended_long_polls_eject_nothing(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, "hang", "late:5000");
    burst(m, 40, POST(.leaves_ms = 20000));
    expect(m, finish(m) == 20 && !is_ejected(m));
}

static void
find_user_of(struct mesh *m, const struct instance *i, char field[static 32])
{
    int user = 0;

    do
        (void)snprintf(field, 32, "x-user: %d\r\n", user++);
    while (served_by(ask(m, POST(.fields = field))) != i && user < 100);
}

/* The first instance answers nobody, but only because nobody else calls it. */
static void
polls_of_a_bound_client_eject_nothing(struct mesh *m)
{
    char poller[32], other[32];

    whole_use_policy(m, "loadBalancer: { consistentHash: { httpHeaderName: x-user } }");
    find_user_of(m, &m->instances[0], poller);
    find_user_of(m, &m->instances[1], other);
    for (int i = 0; i < 2 * OUTLIER_ERRORS; i++) {
        burst(m, 1, POST(.how = "hang", .leaves_ms = 2000, .fields = poller));
        (void)ask(m, POST(.fields = other));
        (void)finish(m);
        expect(m, !is_ejected(m));
    }
}

static void
an_abandoned_trial_is_not_repeated(struct mesh *m)
{
    eject(m);
    mesh_run(m, OUTLIER_BASE_MS * MS);
    set_moods(m, "hang", "ok");
    for (int i = 0; i < 40 && m->instances[0].asked == 0; i++)
        (void)ask(m, POST(.leaves_ms = 20000));
    trickle(m, 20, SECOND, POST(.leaves_ms = 20000, OTHER_CLIENT));
    expect(m, m->instances[0].asked == 1);
}

static void
trials_take_a_normal_share(struct mesh *m)
{
    static const char *const policies[] = {
        "outlierDetection: { baseEjectionTime: 1ms }, loadBalancer: { simple: LEAST_REQUEST }",
        "outlierDetection: { baseEjectionTime: 1ms }, "
        "loadBalancer: { localityLbSetting: { enabled: false } }",
    };

    for (size_t i = 0; i < GS_COUNT(policies); i++) {
        whole_use_policy(m, policies[i]);
        eject(m);
        set_moods(m, "500", "late:5000");
        trickle(m, 100, SECOND, POST());
        expect(m, m->instances[0].asked > 0 && m->instances[0].asked <= 65);
    }
}

static void
a_trial_of_minutes_readmits(struct mesh *m)
{
    eject(m);
    set_moods(m, "late:120000", "late:120000");
    trickle(m, 180, SECOND, POST());
    expect(m, !is_ejected(m));
}

/* Five nodes together make one call in ten seconds. */
static void
rare_failures_are_shared(struct mesh *m)
{
    whole_use_policy(m, "outlierDetection: { baseEjectionTime: 1h }");
    set_moods(m, "503", "ok");
    for (uint32_t i = 0; i < 150; i++)
        trickle(m, 1, 10 * SECOND, POST(.node = &m->nodes[i % m->node_count]));
    expect(m, finish(m) <= 10);
}

/* ---- retries ---- */

static void
use_retries(struct mesh *m, const char *more)
{
    static const struct retry_policy any;
    char yaml[512];

    m->setup.retries = &any; /* so that the oracles let a POST be repeated */
    (void)snprintf(yaml, sizeof(yaml),
                   "apiVersion: networking.istio.io/v1\nkind: VirtualService\n"
                   "metadata: { name: tools }\nspec: { hosts: [tools], http: [{ %s\n"
                   "  route: [{ destination: { host: tools } }],\n"
                   "  retries: { attempts: 3, perTryTimeout: 500ms,\n"
                   "    retryOn: '5xx,reset,retriable-4xx' } }] }\n",
                   more);
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], yaml) == 200);
}

static void
a_retry_prefers_what_works(struct mesh *m)
{
    eject(m);
    use_retries(m, "");
    set_moods(m, "hang", "ok");
    expect(m, ask(m, POST(.how = "503"))->status == 200);
    expect(m, ask(m, POST(.how = "reset"))->status == 200);
    expect(m, ask(m, POST(.how = "limited:1"))->status == 200);
    expect(m, m->instances[0].asked == 0);
}

static void
a_short_retry_after_is_awaited(struct mesh *m)
{
    static const struct {
        const char *rule, *how, *then;
        unsigned status;
        uint32_t arrivals;
        uint64_t least_ms, most_ms;
    } rows[] = {
        { "", "limited:1", "ok", 200, 2, 1000, 1550 },
        { "", "busy:2", "ok", 200, 2, 2000, 3050 },
        { "", "limited:10", "ok", 200, 2, 10000, 10050 },
        { "", "limited:1", "limited:1", 429, 4, 3000, 6100 },
        { "", "limited:4", "limited:4", 429, 3, 8000, 10050 },
        { "", "limited:11", "ok", 429, 1, 0, 20 },
        { "", "busy:11", "ok", 503, 1, 0, 20 },
        { "timeout: 3s,", "limited:2", "ok", 200, 2, 2000, 2550 },
        { "timeout: 3s,", "limited:3", "ok", 429, 1, 0, 20 },
    };

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const struct call *c;
        uint64_t took_ms;

        use_retries(m, rows[i].rule);
        c = ask(m, POST(.how = rows[i].how, .then = rows[i].then));
        took_ms = (c->over_ns - c->asked_ns) / MS;
        if (c->status != rows[i].status || c->arrived != rows[i].arrivals ||
            took_ms < rows[i].least_ms || took_ms > rows[i].most_ms)
            mesh_fail(m, PATH_EXPECTED, "row %zu: %u after %u arrivals and %u ms", i, c->status,
                      c->arrived, (unsigned)took_ms);
        mesh_run(m, 11 * SECOND);
    }
}

/* The other instance has asked for a minute. The calls return spread out, and none earlier than it
 * was asked to. */
static void
a_burst_awaits_the_first_endpoint(struct mesh *m)
{
    use_retries(m, "");
    set_moods(m, "limited:2", "limited:60");
    burst(m, 40, POST());
    set_moods(m, "ok", "limited:60");
    mesh_run(m, 1940 * MS);
    expect(m, count_arrived(m) == 0);
    mesh_run(m, 500 * MS);
    expect(m, count_arrived(m) > 0 && count_arrived(m) < 35);
    expect(m, finish(m) == 0 && m->instances[1].asked == 0);
}

/* The instances share a provider's quota, so they all send Retry-After, and all recover. */
static void
a_burst_is_spread_if_all_cool_down(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, "limited:30", "limited:30");
    trickle(m, m->instance_count, 100 * MS, POST());
    expect_even_burst(m, 8, POST(.how = "late:3000"));
}

static void
a_wait_for_the_pool_shortens_no_attempt(struct mesh *m)
{
    whole_use_policy(m, "connectionPool: { tcp: { maxConnections: 10 } }");
    use_retries(m, "");
    burst(m, 20, POST(.how = "late:400"));
    expect(m, finish(m) == 0 && count_arrived(m) == 20);
}

static void
a_wait_for_retry_after_blocks_no_retry(struct mesh *m)
{
    whole_use_policy(m, "connectionPool: { http: { maxRetries: 1 } }");
    use_retries(m, "");
    trickle(m, 4, 100 * MS, POST(.how = "limited:2"));
    expect(m, finish(m) == 0);
}

static void
timeouts_at_a_busy_instance_eject_nothing(struct mesh *m)
{
    use_retries(m, "");
    set_moods(m, "hang", "ok");
    burst(m, 40, POST());
    burst(m, 100, POST(.how = "late:100"));
    expect(m, m->instances[0].asked > 0 && finish(m) == 0 && !is_ejected(m));
}

static void
a_timeout_moves_no_session(struct mesh *m)
{
    struct task t;

    use_retries(m, "");
    t = start_task(m, (struct ask){ .how = COMPLETES });
    set_moods(m, "hang", "hang");
    for (uint32_t i = 1; i <= 2; i++) {
        expect(m, poll_task(m, &t, (struct ask){ .how = NULL })->status == 504);
        expect(m, t.at->asked == i && !node_ejects(&m->nodes[0], t.at));
    }
}

static void
a_cool_down_moves_no_conversation(struct mesh *m)
{
    struct task t;

    converge_within(m, 10 * SECOND);
    t = start_task(m, (struct ask){ .how = COMPLETES });
    instance_mood(t.at, "limited:1");
    ask_until(m, node_counters(&m->nodes[0]).coolings > 0);
    expect(m, went_straight_to(continue_conversation(m, &t), t.at));
}

/* ---- the node's own time limits ---- */

/* The server is busy with another call, and reads nothing for minutes. */
static void
a_prompt_waits_for_a_busy_server(struct mesh *m)
{
    struct gs_loop *server = m->instances[0].loop;
    const struct call *c;

    converge_within(m, 10 * SECOND);
    loop_freeze(server, true);
    c = ask_start(m, POST(.body = 8 << 20));
    mesh_run(m, (UPLOAD_BLOCKED_MS - 300000) * MS);
    burst(m, 4, POST(.body = 8 << 20));
    mesh_run(m, 400 * SECOND);
    expect(m, c->status == 504);
    loop_freeze(server, false);
    expect(m, finish(m) == 1);
}

static void
a_fan_out_waits_for_one_slot(struct mesh *m)
{
    m->instances[0].slots = 1;
    whole_publish(m);
    burst(m, 50, POST(.how = "late:2000"));
    mesh_run(m, 90 * SECOND);
    expect(m, m->calls_open > 0 && finish(m) == 0);
}

#define SCENARIO(run, place, ...)                                                                  \
    {                                                                                              \
        "pace." #run, run, .where = place, .setup = { WHOLE, .workers = 4, __VA_ARGS__ }           \
    }

const struct scenario_of_path pace_scenarios[] = {
    SCENARIO(a_limit_counts_what_is_in_use, ANYWHERE),
    SCENARIO(waiters_of_all_workers_take_turns, ANYWHERE),
    SCENARIO(a_raised_limit_reaches_waiters, ANYWHERE),
    SCENARIO(idle_connections_close_on_time, ONLY_THERE),
    SCENARIO(a_fan_out_is_even, ANYWHERE, .instances = 3),
    SCENARIO(calls_of_other_nodes_skew_nothing, ONLY_THERE),
    SCENARIO(a_slower_instance_gets_less, ONLY_HERE),
    SCENARIO(a_slow_spell_is_forgotten, ONLY_HERE, .instances = 3),
    SCENARIO(a_timeout_steers_its_caller, ANYWHERE),
    SCENARIO(a_hang_is_ejected, ANYWHERE),
    SCENARIO(a_hang_after_the_headers_is_ejected, ANYWHERE),
    SCENARIO(an_impatient_caller_ejects_nothing, ONLY_THERE),
    SCENARIO(ended_long_polls_eject_nothing, ONLY_THERE),
    SCENARIO(polls_of_a_bound_client_eject_nothing, ONLY_THERE),
    SCENARIO(an_abandoned_trial_is_not_repeated, ONLY_THERE),
    SCENARIO(trials_take_a_normal_share, ONLY_THERE),
    SCENARIO(a_trial_of_minutes_readmits, ONLY_THERE),
    SCENARIO(rare_failures_are_shared, ONLY_EVERYWHERE, .nodes = 5, .instances = 3),
    SCENARIO(a_retry_prefers_what_works, ANYWHERE),
    SCENARIO(a_short_retry_after_is_awaited, ANYWHERE, .instances = 1),
    SCENARIO(a_burst_awaits_the_first_endpoint, ONLY_THERE),
    SCENARIO(a_burst_is_spread_if_all_cool_down, ANYWHERE, .instances = 3),
    SCENARIO(a_wait_for_the_pool_shortens_no_attempt, ANYWHERE),
    SCENARIO(a_wait_for_retry_after_blocks_no_retry, ONLY_THERE, .instances = 1),
    SCENARIO(timeouts_at_a_busy_instance_eject_nothing, ONLY_THERE),
    SCENARIO(a_timeout_moves_no_session, ONLY_THERE),
    SCENARIO(a_cool_down_moves_no_conversation, ONLY_THERE),
    SCENARIO(a_prompt_waits_for_a_busy_server, ONLY_THERE, .instances = 1,
             .clients = MIXED_CLIENTS),
    SCENARIO(a_fan_out_waits_for_one_slot, ONLY_THERE, .instances = 1),
    { NULL },
};
