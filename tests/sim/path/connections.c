/* connections.c - connectionPool of a DestinationRule: limits of a subset on one node. */
#include <gossamer/limits/io.h>
#include <gossamer/limits/requests.h>

#include "proxy/state/local.h"
#include <string.h>

#include "tests/sim/path/scenarios.h"

#define MANY 20
#define BURST 600

/* Send many requests that each take 100 ms. Returns how many were refused because of a
 * limit; all others succeed. */
static uint32_t
refused_of_many(struct mesh *m)
{
    struct call *calls[MANY];
    uint32_t refused = 0;

    for (int i = 0; i < MANY; i++) {
        calls[i] =
            ask_start(m, &(struct ask){ .method = i % 2 ? "GET" : "POST", .how = "late:100" });
        mesh_run(m, MS); /* a connection is soon established */
    }
    mesh_run(m, 50 * MS);
    for (int i = 0; i < MANY; i++)
        refused += calls[i]->over;
    mesh_until(m, m->calls_open == 0);
    for (int i = 0; i < MANY; i++) {
        bool early = calls[i]->over_ns - calls[i]->asked_ns < 50 * MS;

        expect(m, calls[i]->status == (early ? 503 : 200));
        expect(m, !early || strstr(calls[i]->proxy_status, "UO"));
    }
    return refused;
}

static uint32_t
conns_of_all(const struct mesh *m)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < m->instance_count; i++)
        count += instance_conns(&m->instances[i]);
    return count;
}

/* All requests succeed, but no more than four at a time are sent. */
static void
connections_are_limited(struct mesh *m)
{
    uint64_t began_ns = machines.now_ns;
    uint32_t most = 0;

    for (int i = 0; i < MANY; i++)
        (void)ask_start(m, &(struct ask){ .how = "late:100" });
    while (m->calls_open > 0 && machines_step())
        most = conns_of_all(m) > most ? conns_of_all(m) : most;
    expect(m, most == 4);
    expect(m, machines.now_ns - began_ns >= MANY / 4 * 100 * MS);
    expect(m, count_of(m, 10, 200) == 10);
}

/* Four connections, and three requests that wait for one. A new snapshot changes nothing. */
static void
waiting_is_limited(struct mesh *m)
{
    expect(m, refused_of_many(m) == MANY - 7);
    mesh_publish(m);
    mesh_run(m, 5 * SECOND);
    expect(m, refused_of_many(m) == MANY - 7);
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_OVERFLOW] == 2 * (MANY - 7));
}

static void
requests_are_limited(struct mesh *m)
{
    expect(m, refused_of_many(m) == MANY - 5);
    expect(m, refused_of_many(m) == MANY - 5); /* on kept connections */
}

/* Of several failures at once, only one is retried. */
static void
retries_are_limited(struct mesh *m)
{
    struct call *calls[5];
    uint32_t retried = 0;

    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = ask_start(m, &(struct ask){ .how = "reset", .then = "late:100" });
    mesh_until(m, m->calls_open == 0);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        retried += calls[i]->arrived == 2;
    expect(m, retried == 1);
    expect(m, ask(m, &(struct ask){ .how = "reset" })->status == 200);
}

static void
connections_are_replaced(struct mesh *m)
{
    uint32_t accepted = 0;

    expect(m, count_of(m, 30, 200) == 30);
    for (uint32_t i = 0; i < m->instance_count; i++)
        accepted += m->instances[i].accepted;
    expect(m, accepted >= 10 && accepted <= 11); /* three requests each */
}

/* An HTTP/2 connection that may carry only one request is no reason for the others to wait. */
static void
replacements_connect_together(struct mesh *m)
{
    struct call *calls[MANY];

    expect(m, get(m)->status == 200);
    machines.delay_ns = 10 * MS;
    for (int i = 0; i < MANY; i++)
        calls[i] = ask_start(m, &(struct ask){ .how = "ok" });
    mesh_until(m, m->calls_open == 0);
    for (int i = 0; i < MANY; i++) /* a few round trips */
        expect(m, calls[i]->status == 200 && calls[i]->over_ns - calls[i]->asked_ns < 100 * MS);
}

/* Each HTTP/2 connection needs 30 KiB, so a burst must not open one for each request at once. */
static void
a_burst_connects_in_turns(struct mesh *m)
{
    struct call *calls[BURST];
    uint64_t most = 0;

    machines.delay_ns = 10 * MS;
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = ask_start(m, &(struct ask){ .how = "ok" });
    while (m->calls_open > 0 && machines_step()) {
        uint64_t open = node_counters(&m->nodes[0]).upstream_open;

        most = open > most ? open : most;
    }
    expect(m, most > MANY && most < 200);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, calls[i]->status == 200);
}

/* Sends requests at once to an instance that drops all packets. Each must get an error. */
static uint64_t
longest_failure_ns(struct mesh *m, int count)
{
    struct call *calls[BURST];
    uint64_t longest_ns = 0;

    instance_listen(&m->instances[0], false);
    m->instances[0].machine->silent = true;
    for (int i = 0; i < count; i++)
        calls[i] = ask_start(m, &(struct ask){ .how = "ok" });
    mesh_until(m, m->calls_open == 0);
    for (int i = 0; i < count; i++) {
        uint64_t ns = calls[i]->over_ns - calls[i]->asked_ns;

        expect(m, calls[i]->status == 503);
        longest_ns = ns > longest_ns ? ns : longest_ns;
    }
    return longest_ns;
}

static void
waiters_fail_together(struct mesh *m)
{
    expect(m, longest_failure_ns(m, MANY) < 1500 * MS);
    expect(m, node_counters(&m->nodes[0]).upstream_connects == 1);
}

/* There are more requests than connects, but no request waits for many timeouts in turn. */
static void
a_burst_fails_soon(struct mesh *m)
{
    expect(m, longest_failure_ns(m, BURST) < 2500 * MS);
}

/* The first connect times out while those of the later requests still have time. */
static void
a_failed_connect_fails_alone(struct mesh *m)
{
    struct call *first;

    instance_listen(&m->instances[0], false);
    m->instances[0].machine->silent = true;
    first = ask_start(m, &(struct ask){ .how = "ok" });
    mesh_run(m, 500 * MS);
    for (int i = 0; i < MANY; i++)
        (void)ask_start(m, &(struct ask){ .how = "ok" });
    mesh_run(m, 700 * MS);
    expect(m, first->over && first->status == 503);
    expect(m, m->calls_open == MANY);
    mesh_until(m, m->calls_open == 0);
}

static void
connecting_is_limited(struct mesh *m)
{
    instance_listen(&m->instances[0], false);
    m->instances[0].machine->silent = true;
    for (int i = 0; i < 12; i++) {
        struct call *c = get(m);

        expect(m, c->status == 200 && c->over_ns - c->asked_ns < 250 * MS);
    }
    expect(m, node_counters(&m->nodes[0]).upstream_connect_failures > 0);
}

/* ---- two callers ---- */

static void
ask_greedily(struct mesh *m, struct ask *a)
{
    (void)m;
    a->how = "late:100";
}

/* One caller has 40 clients. The other has 3, which is less than its share. Once it is known, none
 * of its requests fails, and none takes more than twice its usual time. */
static void
a_greedy_caller_harms_only_itself(struct mesh *m)
{
    struct load greedy = { m, ask_greedily, UINT32_MAX, 100 * MS };
    struct call *polite[3] = { NULL };
    uint32_t served = 0;

    calls_start(&greedy, 40);
    mesh_run(m, 500 * MS);
    for (int ms = 0; ms < 4000; ms++) {
        struct call *c = polite[ms % 3];

        mesh_run(m, MS);
        if (c && !c->over)
            continue;
        if (ms > 1500) {
            expect(m,
                   c->status == 200 && c->over_ns - c->asked_ns <= 2 * (100 + LOOP_TICK_MS) * MS);
            served++;
        }
        polite[ms % 3] = ask_start(m, &(struct ask){ .how = "late:100", .caller = 1 });
    }
    greedy.left = 0;
    calls_wait(&greedy);
    expect(m, served >= 30 && m->instances[0].asked >= 270); /* of at most 8 x 45 */
}

/* A place is kept for the other caller only once the limit has refused a request. */
static void
a_share_expires(struct mesh *m)
{
    (void)ask(m, &(struct ask){ .caller = 1 });
    expect(m, refused_of_many(m) == MANY - 5);
    expect(m, refused_of_many(m) == MANY - 4);
    mesh_run(m, FAIR_ACTIVE_MS * MS);
    expect(m, refused_of_many(m) == MANY - 5);
    expect(m, node_counters(&m->nodes[0]).upstream_connects <= 11); /* none for a refused request */
}

/* Starts the calls together, and returns how many of them have failed. */
static uint32_t
failed_of_burst(struct mesh *m, uint32_t count, uint32_t caller)
{
    struct call *calls[MANY];
    uint32_t failed = 0;

    for (uint32_t i = 0; i < count; i++)
        calls[i] = ask_start(m, &(struct ask){ .how = "late:500", .caller = caller });
    mesh_run(m, 2 * SECOND);
    for (uint32_t i = 0; i < count; i++)
        failed += calls[i]->status != 200;
    return failed;
}

/* Given  one burst that has exceeded the limits, so that the callers now have shares
 * When   two callers take turns with bursts that each fit into the limits
 * Then   the calls that a share refuses do not prolong the shares, so soon none fails */
static void
one_overflow_does_not_last(struct mesh *m)
{
    const struct connection_policy *p = m->setup.connections;
    uint32_t fitting = p->max_requests + p->max_pending - 1;

    expect(m, failed_of_burst(m, MANY, 0) == MANY - fitting - 1);
    for (uint64_t ms = 0; ms < 3 * FAIR_ACTIVE_MS; ms += 4000) {
        uint32_t failed = failed_of_burst(m, 4, 1) + failed_of_burst(m, fitting, 0);

        expect(m, failed == 0 || ms < FAIR_ACTIVE_MS);
    }
}

static const struct rate_limit ten_a_second = {
    .text = GS_SLICE("ten"), .interval_ns = 100 * MS, .burst = 5, .per_caller = true
};

static void
rates_are_limited(struct mesh *m)
{
    uint64_t end_ns = machines.now_ns + 3050 * MS;
    uint32_t passed = 0;

    while (machines.now_ns < end_ns) {
        struct call *c = ask(m, &(struct ask){ .method = "POST", .body = 2000 });

        passed += c->status == 200;
        expect(m, c->status == 200 ||
                      (c->status == 429 && c->arrived == 0 && strstr(c->proxy_status, "RL ten")));
        mesh_publish(m);
        mesh_run(m, 10 * MS);
    }
    expect(m, passed == 5 + 30);
    expect(m, ask(m, &(struct ask){ .caller = 1 })->status == 200);
}

/* ---- times and budgets ---- */

/* With a pause that is longer than the default allows. */
static void
idle_time_is_limited(struct mesh *m)
{
    expect(m, get(m)->status == 200);
    mesh_run(m, 4 * SECOND);
    expect(m, conns_of_all(m) == 1);
    mesh_run(m, 2 * SECOND);
    expect(m, conns_of_all(m) == 0 && node_counters(&m->nodes[0]).upstream_open == 0);
}

static void
age_is_limited(struct mesh *m)
{
    for (int i = 0; i < 9; i++)
        expect(m, ask(m, &(struct ask){ .how = "late:400" })->status == 200);
    expect(m, m->instances[0].accepted == 3);
}

/* With 20 other requests in flight, a tenth is two retries. */
static void
retries_have_a_budget(struct mesh *m)
{
    uint32_t before;

    expect(m, ask(m, &(struct ask){ .how = "reset" })->status == 503);
    for (int i = 0; i < 20; i++)
        (void)ask_start(m, &(struct ask){ .how = "late:500" });
    mesh_run(m, 100 * MS);
    before = m->instances[0].asked + m->instances[1].asked;
    for (int i = 0; i < 5; i++)
        (void)ask_start(m, &(struct ask){ .how = "reset", .then = "late:100" });
    mesh_until(m, m->calls_open == 0);
    expect(m, m->instances[0].asked + m->instances[1].asked == before + 5 + 2);
}

#define TWO_CALLERS .two_callers = true, .instances = 1
#define LIMITS(...) .connections = &(const struct connection_policy){ __VA_ARGS__ }, NO_EJECTION

/* Once for each message whose body follows later. Complete ones cost no system call. */
static void
headers_are_acknowledged(struct mesh *m)
{
    uint64_t before = stream_sim_acks[STREAM_ACK_NOW];

    (void)get(m);
    expect(m, stream_sim_acks[STREAM_ACK_NOW] == before);
    (void)ask(m, &(struct ask){ .method = "POST", .body = 10, .pauses_ms = 50 });
    expect(m, stream_sim_acks[STREAM_ACK_NOW] == before + 1);
    (void)ask(m, &(struct ask){ .how = "dribble:10" });
    expect(m, stream_sim_acks[STREAM_ACK_NOW] == before + 2);
}

/* Once in a response, and only if the next packet is likely to arrive before the kernel's timer. */
static void
a_steady_stream_is_acknowledged_less_often(struct mesh *m)
{
    uint64_t before = stream_sim_acks[STREAM_ACK_DELAYED];

    (void)ask(m, &(struct ask){ .how = "bytes:1000000" });
    (void)ask(m, &(struct ask){ .how = "dribble:50" });
    expect(m, stream_sim_acks[STREAM_ACK_DELAYED] == before);
    (void)ask(m, &(struct ask){ .how = "dribble:20" });
    (void)ask(m, &(struct ask){ .how = "dribble:20" });
    expect(m, stream_sim_acks[STREAM_ACK_DELAYED] == before + 2);
}

/* In the other cases, more input may arrive, and would then cause a reset. */
static void
a_last_request_needs_no_lingering(struct mesh *m)
{
    static const struct {
        const char *how, *rest;
        bool lingers;
        const char *later;
    } rows[] = { { "ok", "\r\n", false },
                 { "ok", "\r\nGET /", true },
                 { "ok", "content-length: 1\r\n\r\na", true },
                 { "late:200", "\r\n", true, "\r\n" },
                 { "bytes:5000", "\r\n", true } };
    struct worker *w = m->nodes[0].proxy->workers[0];

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const struct call *c = call_new(
            m, &(struct ask){ .how = rows[i].how, .text = i == 2 ? "a" : NULL, .body = i == 2 });
        struct line *l = line_open(m, &m->nodes[0]);
        char text[128];

        (void)snprintf(text, sizeof(text),
                       "GET / HTTP/1.1\r\nhost: tools\r\nconnection: close\r\nx-call: %llu\r\n%s",
                       (unsigned long long)c->id, rows[i].rest);
        line_say(l, text);
        if (rows[i].later) {
            mesh_run(m, 50 * MS);
            line_say(l, rows[i].later);
        }
        mesh_until(m, l->ended);
        expect(m, l->answers == 1 && l->answer.status == 200 && l->how == STREAM_EOF);
        expect(m, gs_list_empty(&w->clients.conns) == !rows[i].lingers);
        line_close(l);
        mesh_until(m, gs_list_empty(&w->clients.conns));
    }
}

const struct scenario_of_path connection_scenarios[] = {
    { "pool.connections_are_limited", connections_are_limited,
      .setup = { LIMITS(.max_connections = 4) } },
    { "pool.waiting_is_limited", waiting_is_limited,
      .setup = { LIMITS(.max_connections = 4, .max_pending = 3) } },
    { "pool.requests_are_limited", requests_are_limited, .setup = { LIMITS(.max_requests = 5) } },
    { "fair.connections", a_greedy_caller_harms_only_itself,
      .setup = { TWO_CALLERS, LIMITS(.max_connections = 8) } },
    { "fair.waiting", a_greedy_caller_harms_only_itself,
      .setup = { TWO_CALLERS, LIMITS(.max_connections = 8, .max_pending = 16) } },
    { "fair.requests", a_greedy_caller_harms_only_itself,
      .setup = { TWO_CALLERS, LIMITS(.max_requests = 8) } },
    { "fair.a_share_expires", a_share_expires,
      .setup = { TWO_CALLERS, LIMITS(.max_requests = 5) } },
    { "fair.one_overflow_does_not_last", one_overflow_does_not_last,
      .setup = { TWO_CALLERS, LIMITS(.max_requests = 10) } },
    { "fair.one_overflow_of_the_line_does_not_last", one_overflow_does_not_last,
      .setup = { TWO_CALLERS,
                 LIMITS(.max_connections = 10, .max_pending = 5, .max_requests = 10) } },
    { "fair.all_three_limits", a_greedy_caller_harms_only_itself,
      .setup = { TWO_CALLERS,
                 LIMITS(.max_connections = 8, .max_pending = 16, .max_requests = 8) } },
    { "rate.per_caller", rates_are_limited, .setup = { TWO_CALLERS, .rate = &ten_a_second } },
    { "pool.retries_are_limited", retries_are_limited, .setup = { LIMITS(.max_retries = 1) } },
    { "pool.connections_are_replaced", connections_are_replaced,
      .setup = { LIMITS(.requests_per_connection = 3) } },
    { "pool.replacements_connect_together", replacements_connect_together, .where = ONLY_THERE,
      .setup = { LIMITS(.requests_per_connection = 1), .protocol = WORKLOAD_HTTP2,
                 .instances = 1 } },
    { "pool.a_burst_connects_in_turns", a_burst_connects_in_turns, .where = ONLY_THERE,
      .setup = { LIMITS(.requests_per_connection = 1), .protocol = WORKLOAD_HTTP2,
                 .instances = 1 } },
    { "pool.waiters_fail_together", waiters_fail_together, .where = ONLY_HERE,
      .setup = { LIMITS(.connect_ms = 1000, .max_connections = 1, .requests_per_connection = 1),
                 .protocol = WORKLOAD_HTTP2, .instances = 1 } },
    { "pool.a_burst_fails_soon", a_burst_fails_soon, .where = ONLY_HERE,
      .setup = { LIMITS(.connect_ms = 1000, .requests_per_connection = 1),
                 .protocol = WORKLOAD_HTTP2, .instances = 1 } },
    { "pool.a_failed_connect_fails_alone", a_failed_connect_fails_alone, .where = ONLY_HERE,
      .setup = { LIMITS(.connect_ms = 1000, .requests_per_connection = 1),
                 .protocol = WORKLOAD_HTTP2, .instances = 1 } },
    { "pool.idle_time_is_limited", idle_time_is_limited, .setup = { LIMITS(.idle_ms = 5000) } },
    { "pool.age_is_limited", age_is_limited,
      .setup = { LIMITS(.lifetime_ms = 1000), .instances = 1 } },
    { "pool.retries_have_a_budget", retries_have_a_budget,
      .setup = { LIMITS(.has_budget = true, .budget_share = SHARE_ALL / 10) } },
    { "pool.connecting_is_limited", connecting_is_limited, .where = ONLY_HERE,
      .setup = { LIMITS(.connect_ms = 200) } },
    { "connections.headers_are_acknowledged", headers_are_acknowledged },
    { "connections.a_steady_stream_is_acknowledged_less_often",
      a_steady_stream_is_acknowledged_less_often },
    { "connections.a_last_request_needs_no_lingering", a_last_request_needs_no_lingering },
    { NULL },
};
