/* overload.c - what a node does when no instance of a service does well. ../baseline searches for
 * the workloads in which that matters; these scenarios pin each rule. */
#include <stdio.h>

#include <gossamer/judgement.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/requests.h>

#include "proxy/state/local.h"
#include "tests/sim/node/holders_world.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/sessions.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/trouble.h"

#define POST(...) (&(struct ask){ .method = "POST", __VA_ARGS__ })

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
start_calls(struct mesh *m, uint32_t count, uint64_t gap_ns, const struct ask *a)
{
    for (uint32_t i = 0; i < count; i++) {
        (void)ask_start(m, a);
        mesh_run(m, gap_ns);
    }
}

static bool
is_ejected(const struct mesh *m, uint32_t index)
{
    return node_ejects(&m->nodes[0], &m->instances[index]);
}

static bool
have_all_succeeded(struct mesh *m)
{
    mesh_until(m, m->calls_open == 0);
    GS_LIST_EACH_ENTRY(const struct call, c, &m->calls, link) {
        if (c->status != 200)
            return false;
    }
    return true;
}

static void
use_retries(struct mesh *m)
{
    static const struct retry_policy any;

    m->setup.retries = &any; /* so that the oracles let a POST be repeated */
    converge_within(m, 10 * SECOND);
    expect(m,
           apply(&m->nodes[0],
                 "apiVersion: networking.istio.io/v1\nkind: VirtualService\n"
                 "metadata: { name: tools }\nspec: { hosts: [tools], http: [{\n"
                 "  route: [{ destination: { host: tools } }],\n"
                 "  retries: { attempts: 3, perTryTimeout: 30s, retryOn: '5xx,reset' } }] }\n") ==
               200);
}

/* ---- ejection ---- */

static void
a_shared_fault_ends_an_ejection(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, "500", "ok");
    ask_until(m, is_ejected(m, 0));
    set_moods(m, "500", "500");
    start_calls(m, 30, 10 * MS, POST());
    for (int i = 0; i < 100; i++) {
        expect(m, !is_ejected(m, 0) && !is_ejected(m, 1));
        (void)ask(m, POST());
    }
    expect(m, node_counters(&m->nodes[0]).ejections_withheld > 0);
}

/* One call in five fails everywhere. The other instance might be refusing those for lack of room,
 * so the ejected one is tested sooner. */
static void
an_outlier_among_errors_is_ejected(struct mesh *m)
{
    uint64_t began_ns;

    converge_within(m, 10 * SECOND);
    for (int i = 0; i < 1000 && !is_ejected(m, 0); i++) {
        set_moods(m, "500", i % 5 == 0 ? "500" : "ok");
        (void)ask(m, POST());
    }
    expect(m, is_ejected(m, 0));
    began_ns = machines.now_ns;
    for (int i = 0; i < 1000 && is_ejected(m, 0); i++) {
        set_moods(m, "ok", i % 5 == 0 ? "500" : "ok");
        start_calls(m, 1, 100 * MS, POST());
    }
    expect(m, machines.now_ns - began_ns < 10 * SECOND);
}

/* A path takes 3 s at every instance. A caller gives such calls up, and makes quick ones in between
 * under another User-Agent, so that some instance always seems to answer while another does not. */
static void
a_caller_is_not_its_own_witness(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, count_of(m, 30, 200) == 30);
    for (int round = 0; round < 250; round++) {
        char fields[2][32];

        for (int i = 0; i < 2; i++) {
            (void)snprintf(fields[i], sizeof(fields[i]), "user-agent: poll%d-%d\r\n", round, i);
            (void)ask_start(m, POST(.how = "late:3000", .leaves_ms = 350, .fields = fields[i]));
        }
        mesh_run(m, 100 * MS);
        (void)ask(m, POST(.fields = "user-agent: quick\r\n"));
        mesh_run(m, 260 * MS);
        expect(m, !GS_ANY(i, m->instance_count, is_ejected(m, (uint32_t)i)));
    }
}

/* ---- retries ---- */

static uint32_t
count_tries(struct mesh *m, uint32_t calls)
{
    uint32_t tries = 0;

    while (calls-- > 0)
        tries += ask(m, POST())->arrived;
    return tries;
}

static void
an_outage_gets_few_retries(struct mesh *m)
{
    use_retries(m);
    set_moods(m, "503", "503");
    expect(m, count_tries(m, 1) == 4);
    (void)count_tries(m, 30);
    expect(m, count_tries(m, 100) == 100 + 100 / RETRY_SCARCE_CALLS);
    expect(m, gs_slice_contains(message_field(&m->last_response, "proxy-status"), "not retried"));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/why"), "proxy.overload_protection"));
    expect(m, node_counters(&m->nodes[0]).retries_withheld > 100);
}

/* The first waits are worth a try, because the service may be back in a second. */
static void
an_outage_with_retry_after_gets_few_retries(struct mesh *m)
{
    use_retries(m);
    set_moods(m, "busy:1", "busy:1");
    expect(m, count_tries(m, 2) == 8);
    (void)count_tries(m, 30);
    expect(m, count_tries(m, 100) == 100 + 100 / RETRY_SCARCE_CALLS);
    expect(m, !is_ejected(m, 0) && !is_ejected(m, 1));
}

/* By their shares alone, four instances would count as failing only after 24 calls. */
static void
futile_retries_end_soon(struct mesh *m)
{
    use_retries(m);
    set_moods(m, "503", "503");
    expect(m, count_tries(m, 20) < 20 + 20);
    set_moods(m, "ok", "ok");
    (void)count_tries(m, 20);
    expect(m, ask(m, POST(.how = "503", .then = "ok"))->status == 200);
}

static void
a_take_over_keeps_the_judgement(struct mesh *m)
{
    struct process *next;

    use_retries(m);
    set_moods(m, "503", "503");
    (void)count_tries(m, 30);
    next = whole_take_over(&m->nodes[0]);
    mesh_until(m, m->nodes[0].process == next);
    mesh_run(m, SECOND);
    expect(m, count_tries(m, 10) <= 10 + RETRY_SCARCE_SAVED + 1);
}

/* Errors are quick, so they are the first 20 results of the burst. */
static void
errors_in_a_burst_are_retried(struct mesh *m)
{
    use_retries(m);
    for (int i = 0; i < 100; i++)
        (void)ask_start(m, POST(.how = i < 80 ? "late:4000" : "503", .then = "late:4000"));
    expect(m, have_all_succeeded(m));
}

static void
retries_that_work_cost_nothing(struct mesh *m)
{
    use_retries(m);
    start_calls(m, 100, SECOND, POST(.how = "503", .then = "ok"));
    expect(m, have_all_succeeded(m));
}

/* A third of the calls have bad input. With their retries, they make two thirds of the attempts. */
static void
bad_input_weighs_only_its_share(struct mesh *m)
{
    use_retries(m);
    for (int i = 0; i < 50; i++) {
        expect(m, ask(m, POST(.how = "500", .then = "500"))->arrived == 4);
        expect(m, count_tries(m, 2) == 2);
    }
}

static void
a_request_loses_two_connections_at_most(struct mesh *m)
{
    struct call *c;

    converge_within(m, 10 * SECOND);
    c = ask(m, &(struct ask){ .how = "reset", .then = "reset" });
    expect(m, c->status == 503 && c->arrived == 2);
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/why"), "has lost two connections"));
}

/* Returns the status of a call whose connection its instance closes after 2.5 times the usual time.
 * That may be a crash, or a server's own timeout. */
static unsigned
hang_up(struct mesh *m, const char *fields)
{
    struct call *c =
        ask_start(m, &(struct ask){ .how = "hold", .then = "late:200", .fields = fields });
    struct instance *at;

    mesh_run(m, 500 * MS);
    at = &m->instances[c->arrivals[0].at->index];
    instance_listen(at, false);
    instance_listen(at, true);
    mesh_until(m, c->over);
    return c->status;
}

/* One call in three always needs longer than the server allows. */
static void
expect_few_retried_hang_ups(struct mesh *m, const char *fields)
{
    const struct ask usual = { .how = "late:200", .fields = fields };
    uint32_t retried = 0;

    start_calls(m, 40, SECOND, &usual);
    expect(m, hang_up(m, fields) == 200);
    for (int i = 0; i < 40; i++) {
        start_calls(m, 2, SECOND, &usual);
        retried += hang_up(m, fields) == 200;
    }
    expect(m, retried > 0 && retried <= RETRY_SCARCE_SAVED + 120 / RETRY_SCARCE_CALLS);
}

static void
few_hang_ups_are_retried(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect_few_retried_hang_ups(m, NULL);
}

static void
a_session_gets_no_more_retries_after_hang_ups(struct mesh *m)
{
    char field[128];

    (void)sessions_begin(m, field);
    expect_few_retried_hang_ups(m, field);
}

/* llama.cpp closes its connection after each stream, although it announces keep-alive. The call
 * that has waited behind that stream is late when it finds out, but the server has not read it. */
static void
expect_stale_connections_to_be_retried(struct mesh *m)
{
    const struct ask usual = { .how = "late:200" }, next = { .how = "close", .then = "late:200" };

    start_calls(m, 20, SECOND, &usual);
    for (int i = 0; i < 3; i++) {
        start_calls(m, 3, 10 * MS, &usual);
        expect(m, ask(m, &next)->status == 200);
        start_calls(m, 9, SECOND, &usual);
    }
}

static void
a_wait_for_a_connection_is_no_hang_up(struct mesh *m)
{
    whole_use_policy(m, "connectionPool: { tcp: { maxConnections: 1 } }");
    expect_stale_connections_to_be_retried(m);
}

static void
a_wait_for_a_slot_is_no_hang_up(struct mesh *m)
{
    m->instances[0].slots = 1;
    whole_publish(m);
    expect_stale_connections_to_be_retried(m);
}

/* Calls usually take 16 s. One of 40 s is only slow, but one that is still open after 60 s is
 * stuck. */
static void
a_slow_call_runs_on(struct mesh *m)
{
    struct call *slow, *stuck;

    use_retries(m);
    start_calls(m, 20, 4 * SECOND, POST(.how = "late:16000"));
    slow = ask_start(m, POST(.how = "late:40000"));
    stuck = ask_start(m, POST(.how = "hang", .then = "late:16000"));
    start_calls(m, 8, 4 * SECOND, POST(.how = "late:16000"));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/why?open=true"), "runs_on"));
    start_calls(m, 12, 4 * SECOND, POST(.how = "late:16000"));
    expect(m, have_all_succeeded(m) && slow->arrived == 1 && stuck->arrived == 2);
}

static void
expect_a_long_call_to_arrive(struct mesh *m, uint32_t times)
{
    const struct call *c = ask_start(m, POST(.how = "late:35000", .then = "late:35000"));

    mesh_run(m, 130 * SECOND);
    expect(m, c->status == 200 && c->arrived == times);
}

/* Nothing else is in flight, so the instance looks as if it hung. */
static void
a_call_to_the_only_instance_runs_on(struct mesh *m)
{
    const struct call *c;

    use_retries(m);
    start_calls(m, 1, 2 * SECOND, POST(.how = "late:1000"));
    expect_a_long_call_to_arrive(m, 1);
    c = ask_start(m, POST(.how = "hang"));
    mesh_run(m, 130 * SECOND);
    expect(m, c->status == 504 && c->arrived == 1 && (c->over_ns - c->asked_ns) / SECOND == 120);
}

static void
a_call_runs_on_at_the_last_untried_instance(struct mesh *m)
{
    use_retries(m);
    expect_a_long_call_to_arrive(m, 2);
}

static void
a_call_runs_on_beside_an_ejected_instance(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, "500", "ok");
    ask_until(m, is_ejected(m, 0));
    use_retries(m);
    expect(m, is_ejected(m, 0));
    expect_a_long_call_to_arrive(m, 1);
}

static void
a_call_runs_on_beside_a_drained_instance(struct mesh *m)
{
    struct call *c;

    use_retries(m);
    expect(m, node_post(m, 0, "/api/v1/drain", "{\"target\":\"n1\"}") == 200);
    mesh_run(m, 5 * SECOND);
    expect_a_long_call_to_arrive(m, 1);
    c = ask_start(m, POST(.how = "hang", .then = "ok"));
    mesh_run(m, 40 * SECOND);
    expect(m, !c->over && c->arrived == 1);
    expect(m, node_post(m, 0, "/api/v1/undrain", "{\"target\":\"n1\"}") == 200);
    mesh_run(m, 10 * SECOND);
    expect(m, c->status == 200 && c->arrived == 2);
}

/* Among calls of a second, one of 40 s looks stuck. Its retry then shows that it is only long. */
static void
a_long_call_is_cut_only_once(struct mesh *m)
{
    struct call *c;

    use_retries(m);
    start_calls(m, 20, SECOND, POST(.how = "late:1000"));
    c = ask_start(m, POST(.how = "late:40000", .then = "late:40000"));
    start_calls(m, 130, SECOND, POST(.how = "late:1000"));
    expect(m, c->status == 200 && c->arrived == 2);
}

static void
a_long_call_is_cut_only_once_after_an_error(struct mesh *m)
{
    struct call *c;

    use_retries(m);
    start_calls(m, 20, SECOND, POST(.how = "late:1000"));
    c = ask_start(m, POST(.how = "503", .then = "late:40000"));
    start_calls(m, 520, 250 * MS, POST(.how = "late:1000"));
    expect(m, c->status == 200 && c->arrived == 3);
}

/* Most calls take a second, but one has taken 25 s. So one of 40 s need not be stuck. */
static void
a_long_answer_protects_the_next_long_call(struct mesh *m)
{
    struct call *c;

    use_retries(m);
    (void)ask_start(m, POST(.how = "late:25000"));
    start_calls(m, 100, SECOND, POST(.how = "late:1000"));
    c = ask_start(m, POST(.how = "late:40000", .then = "late:40000"));
    start_calls(m, 80, SECOND, POST(.how = "late:1000"));
    expect(m, c->status == 200 && c->arrived == 1);
}

static void
running_on_keeps_the_total_time(struct mesh *m)
{
    struct call *c;

    use_retries(m);
    start_calls(m, 40, SECOND, POST(.how = "late:1000"));
    start_calls(m, 40, SECOND, POST(.how = "late:25000"));
    c = ask_start(m, POST(.how = "hang", .then = "hang"));
    start_calls(m, 130, SECOND, POST(.how = "late:25000"));
    expect(m, c->over && c->status == 504 && c->arrived == 1);
    expect(m, (c->over_ns - c->asked_ns) / SECOND == 120);
    expect(m, strstr(c->proxy_status, "not retried"));
}

/* Calls take 12 s, so at perTryTimeout this one may only be slow. Its caller waits for 60 s. */
static void
a_stuck_call_is_retried_in_time(struct mesh *m)
{
    struct call *stuck;

    use_retries(m);
    start_calls(m, 40, SECOND, POST(.how = "late:12000"));
    stuck = ask_start(m, POST(.how = "hang", .then = "late:12000", .leaves_ms = 60000));
    start_calls(m, 60, SECOND, POST(.how = "late:12000"));
    expect(m, stuck->status == 200 && stuck->arrived == 2);
}

/* One call in ten fails at once, and one in ten takes five times as long as the others. */
static void
a_heavy_tail_costs_no_retries(struct mesh *m)
{
    use_retries(m);
    for (int i = 0; i < 400; i++) {
        const char *how = i % 10 == 3 ? "500" : i % 5 == 0 ? "late:12000" : "late:500";

        start_calls(m, 1, 500 * MS,
                    POST(.how = i > 60 || i % 10 != 3 ? how : "late:500", .then = "ok"));
    }
    expect(m, have_all_succeeded(m));
}

/* ---- balancing ---- */

static void
a_few_quick_calls_set_no_pace(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    start_calls(m, 12, 100 * MS, POST());
    set_moods(m, "late:3000", "late:3000");
    start_calls(m, 60, 500 * MS, POST());
    set_moods(m, "500", "late:3000");
    start_calls(m, 100, 500 * MS, POST());
    expect(m, m->instances[0].asked < 15);
}

static void
all_take_turns_while_the_good_one_is_late(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, "500", "late:1000");
    start_calls(m, 200, 500 * MS, POST());
    expect(m, is_ejected(m, 0) && m->instances[0].asked < 10);
    set_moods(m, "500", "late:10000");
    start_calls(m, 30, 500 * MS, POST());
    set_moods(m, "500", "late:10000");
    start_calls(m, 40, 500 * MS, POST());
    expect(m, m->instances[0].asked == 20);
    /* Once the queue has drained, the broken instance is avoided again, also by a burst. */
    mesh_run(m, 15 * SECOND);
    set_moods(m, "500", "late:1000");
    start_calls(m, 40, MS, POST());
    expect(m, m->instances[0].asked <= 1);
}

/* The new process gets only answers from the queue. */
static void
a_take_over_keeps_the_pace(struct mesh *m)
{
    struct process *next;

    converge_within(m, 10 * SECOND);
    set_moods(m, "500", "late:1000");
    start_calls(m, 200, 500 * MS, POST());
    next = whole_take_over(&m->nodes[0]);
    mesh_until(m, m->nodes[0].process == next);
    set_moods(m, "500", "late:10000");
    start_calls(m, 80, 500 * MS, POST());
    set_moods(m, "500", "late:10000");
    start_calls(m, 40, 500 * MS, POST());
    expect(m, m->instances[0].asked == 20);
}

/* Returns how many of 40 such calls reach the broken instance while the other one is late. */
static uint32_t
count_turns(struct mesh *m, const struct ask *a)
{
    set_moods(m, "500", "late:1000");
    start_calls(m, 200, 500 * MS, a);
    set_moods(m, "500", "late:10000");
    start_calls(m, 30, 500 * MS, a);
    set_moods(m, "500", "late:10000");
    start_calls(m, 40, 500 * MS, a);
    return m->instances[0].asked;
}

static void
a_post_with_a_timeout_is_no_poll(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, count_turns(m, POST(.path = "/invoke?timeout=30")) == 20);
}

static void
quick_polls_hide_no_overload(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, "500", "ok");
    for (int i = 0; i < 300; i++) {
        if (i == 260)
            set_moods(m, "500", "ok");
        (void)ask_start(m, POST(.how = i < 200 ? "late:1000" : "late:10000"));
        start_calls(m, 10, 50 * MS, &(struct ask){ .path = "/status" });
    }
    expect(m, m->instances[0].asked > 100);
}

/* At first the good instance ends each stream at once. Then its callers give up without an
 * event. */
static void
answers_to_a_get_can_be_late(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, "500", "error_event");
    start_calls(m, 100, 500 * MS, &(struct ask){ .path = "/chat" });
    set_moods(m, "500", "open_events");
    start_calls(m, 60, 500 * MS, &(struct ask){ .path = "/chat", .leaves_ms = 10000 });
    expect(m, m->instances[0].asked > 15);
}

static void
sticky_clients_return_while_the_good_one_is_late(struct mesh *m)
{
    char fields[32];

    whole_use_policy(m, "loadBalancer: { consistentHash: { httpHeaderName: x-user } }");
    for (int user = 0; user < 50 && m->instances[0].asked == 0; user++) {
        (void)snprintf(fields, sizeof(fields), "x-user: %d\r\n", user);
        (void)ask(m, POST(.fields = fields));
    }
    expect(m, count_turns(m, POST(.fields = fields)) > 10);
}

/* One caller asks twelve hard questions at once, and gives them up. */
static void
one_batch_is_no_collapse(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, "500", "late:1000");
    start_calls(m, 100, 500 * MS, POST());
    (void)ask_start(m, POST(.how = "late:25000"));
    start_calls(m, 12, MS, POST(.how = "late:60000", .leaves_ms = 30000));
    mesh_run(m, 40 * SECOND);
    set_moods(m, "500", "late:1000");
    start_calls(m, 100, 500 * MS, POST());
    expect(m, m->instances[0].asked < 10);
}

static const char *const zones[] = { "eu/a", "eu/b", "us/a" };

static void
a_late_zone_shares_with_the_next(struct mesh *m)
{
    whole_use_policy(m, "outlierDetection: {}");
    set_moods(m, "late:1000", "late:1000");
    start_calls(m, 20, SECOND, POST());
    expect(m, m->instances[0].asked == 20);
    set_moods(m, "late:10000", "late:1000");
    start_calls(m, 40, SECOND, POST());
    expect(m, m->instances[1].asked > 20 && m->instances[2].asked == 0);
    set_moods(m, "late:1000", "late:1000");
    mesh_run(m, 70 * SECOND);
    start_calls(m, 20, SECOND, POST());
    expect(m, m->instances[0].asked == 20);
}

static void
a_zone_proves_that_it_takes_bursts(struct mesh *m)
{
    whole_use_policy(m, "outlierDetection: {}");
    for (int round = 0; round < 5; round++) {
        set_moods(m, "late:4000", "late:4000");
        start_calls(m, 30, MS, POST());
        mesh_run(m, 10 * SECOND);
        expect(m, round > 0 || m->instances[0].asked < 24);
    }
    expect(m, m->instances[0].asked == 30);
}

/* Agents keep 24 calls open, whose times differ widely. Returns how many of them have failed. */
static uint32_t
keep_busy(struct mesh *m, uint32_t calls, uint32_t failing_one_in)
{
    static const char *const times[] = { "late:100", "late:150", "late:200", "late:400",
                                         "late:2000" };
    uint32_t failed = 0;
    struct gs_rng rng;

    gs_rng_init(&rng, 1);
    for (uint32_t i = 0; i < calls; i++) {
        const char *how = times[gs_rng_below(&rng, GS_COUNT(times))];

        (void)ask_start(
            m, POST(.how = gs_rng_below(&rng, failing_one_in) == 0 ? "503" : how, .then = how));
        mesh_until(m, m->calls_open < 24);
    }
    mesh_until(m, m->calls_open == 0);
    GS_LIST_EACH_ENTRY(const struct call, c, &m->calls, link)
        failed += c->status != 200;
    return failed;
}

static void
a_zone_with_room_keeps_its_calls(struct mesh *m)
{
    whole_use_policy(m, "outlierDetection: {}");
    expect(m, keep_busy(m, 1500, UINT32_MAX) == 0 && m->instances[0].asked >= 1500 * 95 / 100);
}

/* A load test holds the instances at the highest load that they have had, which is no queue. */
static void
a_steady_load_keeps_its_retries(struct mesh *m)
{
    use_retries(m);
    expect(m, keep_busy(m, 1500, 20) == 0);
}

static void
a_written_round_robin_stays_even(struct mesh *m)
{
    whole_use_policy(m, "loadBalancer: { simple: ROUND_ROBIN }");
    set_moods(m, "late:20000", "late:1000");
    start_calls(m, 300, 50 * MS, POST());
    expect(m, GS_ALL(i, 3, m->instances[i].asked == 100));
}

static void
a_burst_moves_no_hash(struct mesh *m)
{
    whole_use_policy(m, "loadBalancer: { consistentHash: { httpHeaderName: x-user } }");
    set_moods(m, "late:4000", "late:4000");
    start_calls(m, 60, 100 * MS, POST(.fields = "x-user: a\r\n"));
    expect(m, GS_ANY(i, 3, m->instances[i].asked == 60));
}

/* Streams that stay open exceed the limit, but show no queue. */
static void
open_streams_feed_no_broken_instance(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    set_moods(m, "500", "ok");
    ask_until(m, is_ejected(m, 0));
    set_moods(m, "500", "hang");
    start_calls(m, 50, 500 * MS, POST(.path = "/feed", .leaves_ms = 60000));
    expect(m, m->instances[0].asked == 0);
    mesh_until(m, m->calls_open == 0);
}

/* The servers have no limit, and their calls begin to take twice as long. Returns how many of the
 * calls from then on have failed. With is_flaky, one call in ten gets a 503 at first. */
static uint32_t
lost_after_slowdown(struct mesh *m, unsigned usual_ms, const char *first, bool is_flaky)
{
    uint32_t lost = 0, count = 0;
    char how[32];

    for (unsigned i = 0; i < 900; i++) {
        (void)snprintf(how, sizeof(how), "late:%u", i < 300 ? usual_ms : 2 * usual_ms);
        set_moods(m, first ?: how, how);
        start_calls(m, 1, usual_ms * MS / 6, POST(.how = is_flaky && i % 10 == 0 ? "503" : NULL));
    }
    mesh_until(m, m->calls_open == 0);
    GS_LIST_EACH_ENTRY(const struct call, c, &m->calls, link)
        lost += count++ >= 300 && c->status != 200;
    return lost;
}

static void
slower_quick_calls_feed_no_broken_instance(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, lost_after_slowdown(m, 200, "500", false) <= 2); /* its trials */
}

/* At first, that looks just like a queue. */
static void
slower_long_calls_soon_become_usual(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, lost_after_slowdown(m, 4000, "500", false) <= 30);
}

static void
slower_calls_keep_their_retries(struct mesh *m)
{
    use_retries(m);
    expect(m, lost_after_slowdown(m, 200, NULL, true) == 0);
}

/* No other instance could take the calls that begin meanwhile. */
static void
the_only_instance_may_pause(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    (void)get(m);
    trouble_cut_off(m, 1, true);
    start_calls(m, 12, SECOND, POST());
    trouble_cut_off(m, 1, false);
    expect(m, have_all_succeeded(m));
}

/* ---- services with quick and long calls ---- */

/* The many polls make both instances seem quick. But a report is known to take seconds, so it is
 * not worth repeating after a stall of half a second. */
static void
a_stall_repeats_no_get_of_a_long_kind(struct mesh *m)
{
    const struct ask report = { .path = "/report", .how = "late:5000" };
    struct call *c;

    converge_within(m, 10 * SECOND);
    start_calls(m, 8, SECOND, &report);
    mesh_until(m, m->calls_open == 0);
    start_calls(m, 400, 20 * MS, &(struct ask){ .path = "/status" });
    c = ask_start(m, &report);
    mesh_until(m, c->arrived == 1);
    trouble_cut_off(m, c->arrivals[0].at->machine->index, true);
    mesh_run(m, 500 * MS);
    trouble_cut_off(m, c->arrivals[0].at->machine->index, false);
    expect(m, have_all_succeeded(m) && c->arrived == 1);
}

/* Two seconds are too short for the usual call at any instance, but plenty for a lookup. So a
 * lookup that is lost after that time steers its caller away. */
static void
a_quick_kind_finds_a_hang_among_long_calls(struct mesh *m)
{
    whole_use_policy(m, "loadBalancer: { simple: ROUND_ROBIN }");
    start_calls(m, 12, SECOND, POST(.path = "/lookup", .how = "late:100"));
    start_calls(m, 200, SECOND, POST(.path = "/ask", .how = "late:60000"));
    mesh_until(m, m->calls_open == 0);
    set_moods(m, "hang", "late:100");
    start_calls(m, 6, 3 * SECOND, POST(.path = "/lookup", .leaves_ms = 2000));
    expect(m, m->instances[0].asked == 1);
}

/* Each worker has kept the buffer of a large prompt, which the memory limit does not count. Then
 * one of them gets much traffic, and the others have no events. */
static void
spare_buffers_yield_to_traffic(struct mesh *m)
{
    struct proxy *p = m->nodes[0].proxy;
    struct gs_loop *busy = p->workers[0]->loop;
    uint32_t charged = 0;

    mesh_run(m, SECOND);
    for (uint32_t i = 0; i < m->setup.workers; i++) {
        gs_buf_init(&p->workers[i]->loop->blocks.spare, 1000);
        expect(m, gs_buf_reserve(&p->workers[i]->loop->blocks.spare, 1000));
    }
    loop_touch(busy);
    gs_block_pool_charge(&busy->blocks, &charged, overload_limit(p->workers[0]) / 6);
    mesh_run(m, MS);
    expect(m, !GS_ANY(i, m->setup.workers, p->workers[i]->loop->blocks.spare.cap > 0));
    loop_touch(busy);
    gs_block_pool_charge(&busy->blocks, &charged, 0);
    mesh_run(m, MS);
    expect(m, !GS_ANY(i, m->setup.workers, p->workers[i]->loop->blocks.frugal));
}

#define SCENARIO(run, place, ...)                                                                  \
    {                                                                                              \
        "overload." #run, run, .where = place, .setup = { WHOLE, __VA_ARGS__ }                     \
    }

const struct scenario_of_path overload_scenarios[] = {
    SCENARIO(a_shared_fault_ends_an_ejection, ANYWHERE, .workers = 4),
    SCENARIO(an_outlier_among_errors_is_ejected, ONLY_THERE),
    SCENARIO(a_caller_is_not_its_own_witness, ONLY_THERE, .instances = 3),
    SCENARIO(an_outage_gets_few_retries, ANYWHERE, .workers = 4),
    SCENARIO(an_outage_with_retry_after_gets_few_retries, ONLY_THERE),
    SCENARIO(futile_retries_end_soon, ONLY_THERE, .instances = 4),
    SCENARIO(spare_buffers_yield_to_traffic, ONLY_HERE, .workers = 4),
    SCENARIO(a_take_over_keeps_the_judgement, ONLY_THERE),
    SCENARIO(errors_in_a_burst_are_retried, ONLY_THERE, .instances = 1, .workers = 4),
    SCENARIO(retries_that_work_cost_nothing, ONLY_THERE),
    SCENARIO(bad_input_weighs_only_its_share, ONLY_THERE, .instances = 1),
    SCENARIO(a_request_loses_two_connections_at_most, ANYWHERE, .instances = 3),
    SCENARIO(few_hang_ups_are_retried, ANYWHERE),
    SCENARIO(a_session_gets_no_more_retries_after_hang_ups, ONLY_THERE),
    SCENARIO(a_wait_for_a_connection_is_no_hang_up, ANYWHERE, .instances = 1),
    SCENARIO(a_wait_for_a_slot_is_no_hang_up, ANYWHERE, .instances = 1),
    SCENARIO(a_slow_call_runs_on, ANYWHERE),
    SCENARIO(a_call_to_the_only_instance_runs_on, ANYWHERE, .instances = 1),
    SCENARIO(a_call_runs_on_at_the_last_untried_instance, ANYWHERE),
    SCENARIO(a_call_runs_on_beside_an_ejected_instance, ONLY_THERE),
    SCENARIO(a_call_runs_on_beside_a_drained_instance, ONLY_EVERYWHERE, .nodes = 2),
    SCENARIO(a_long_call_is_cut_only_once, ANYWHERE, .instances = 3),
    SCENARIO(a_long_call_is_cut_only_once_after_an_error, ONLY_THERE, .instances = 4),
    SCENARIO(a_long_answer_protects_the_next_long_call, ONLY_THERE),
    SCENARIO(running_on_keeps_the_total_time, ONLY_THERE, .instances = 1, .workers = 4),
    SCENARIO(all_take_turns_while_the_good_one_is_late, ANYWHERE, .workers = 4),
    SCENARIO(a_stuck_call_is_retried_in_time, ONLY_THERE),
    SCENARIO(a_heavy_tail_costs_no_retries, ONLY_THERE),
    SCENARIO(a_few_quick_calls_set_no_pace, ONLY_THERE),
    SCENARIO(quick_polls_hide_no_overload, ONLY_THERE),
    SCENARIO(answers_to_a_get_can_be_late, ONLY_THERE),
    SCENARIO(a_post_with_a_timeout_is_no_poll, ONLY_THERE),
    SCENARIO(sticky_clients_return_while_the_good_one_is_late, ONLY_THERE),
    SCENARIO(a_take_over_keeps_the_pace, ONLY_THERE),
    SCENARIO(one_batch_is_no_collapse, ONLY_THERE),
    SCENARIO(a_late_zone_shares_with_the_next, ONLY_EVERYWHERE, .nodes = 3, .instances = 3,
             .zones = zones),
    SCENARIO(a_zone_proves_that_it_takes_bursts, ONLY_EVERYWHERE, .nodes = 3, .instances = 3,
             .zones = zones),
    SCENARIO(a_zone_with_room_keeps_its_calls, ONLY_EVERYWHERE, .nodes = 3, .instances = 3,
             .zones = zones),
    SCENARIO(a_steady_load_keeps_its_retries, ONLY_HERE),
    SCENARIO(a_written_round_robin_stays_even, ONLY_HERE, .instances = 3),
    SCENARIO(a_burst_moves_no_hash, ONLY_HERE, .instances = 3),
    SCENARIO(open_streams_feed_no_broken_instance, ONLY_HERE),
    SCENARIO(slower_quick_calls_feed_no_broken_instance, ONLY_HERE, .instances = 3),
    SCENARIO(slower_long_calls_soon_become_usual, ONLY_HERE, .instances = 3),
    SCENARIO(slower_calls_keep_their_retries, ONLY_HERE, .instances = 3),
    SCENARIO(the_only_instance_may_pause, ONLY_THERE, .instances = 1),
    SCENARIO(a_stall_repeats_no_get_of_a_long_kind, ONLY_THERE),
    SCENARIO(a_quick_kind_finds_a_hang_among_long_calls, ONLY_THERE),
    { NULL },
};
