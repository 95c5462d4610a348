/* pace.c - pools, balancing, ejection and retries at the pace of agents: calls are rare or come in
 * bursts, and take seconds or minutes. Each node has four workers. ../baseline draws such traffic
 * at random; these scenarios pin each rule. */
#include <gossamer/limits/requests.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/whole.h"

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

#define SCENARIO(run, place, ...)                                                                  \
    {                                                                                              \
        "pace." #run, run, .where = place, .setup = { WHOLE, .workers = 4, __VA_ARGS__ }           \
    }

const struct scenario_of_path pace_scenarios[] = {
    SCENARIO(a_limit_counts_what_is_in_use, ANYWHERE),
    SCENARIO(waiters_of_all_workers_take_turns, ANYWHERE),
    SCENARIO(a_raised_limit_reaches_waiters, ANYWHERE),
    SCENARIO(idle_connections_close_on_time, ONLY_THERE),
    { NULL },
};
