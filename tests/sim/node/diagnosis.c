/* diagnosis.c - what operators see when something is wrong: `check`, and changes on a full disk. */
#include <stdlib.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/trouble.h"

#define ERROR "\"result\":\"error\""
#define NOTE "apiVersion: gossamer.dev/v1\nkind: Note\nmetadata: { name: a }\nspec: { text: b }\n"
#define PORTS_OK "\"ports\",\"result\":\"ok\""

static bool
reports(struct mesh *m, uint32_t node, const char *text)
{
    uint64_t began_ns = machines.now_ns;
    const char *response = operator_get(&m->nodes[node], "/api/v1/check");

    expect(m, strstr(response, "{\"check\":[") != NULL);
    expect(m, machines.now_ns - began_ns < 2500 * MS);
    return strstr(response, text) != NULL;
}

static void
failing_requests(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    instance_mood(&m->instances[0], "503");
    for (int i = 0; i < 3; i++) {
        expect(m, !reports(m, 1, ERROR));
        expect(m, ask(m, &(struct ask){ .node = &m->nodes[1] })->status == 503);
    }
    mesh_run(m, 9 * SECOND);
    expect(m, reports(m, 1, "this node are failing. In the last minute: 3 of 3 to default/tools"));
    expect(m, reports(m, 2, "other nodes are failing. In the last minute: n1 (3 of 3"));
    mesh_run(m, 11 * SECOND);
    expect(m, !reports(m, 1, ERROR) && !reports(m, 2, ERROR));
}

/* No node has more than one failure in a minute. */
static void
a_quiet_outage(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    expect(m, ask(m, &(struct ask){ 0 })->status == 200);
    instance_mood(&m->instances[0], "500");
    for (uint32_t i = 0; i < 3; i++) {
        mesh_run(m, 150 * SECOND);
        expect(m, !reports(m, 0, "service-"));
        expect(m, ask(m, &(struct ask){ .node = &m->nodes[i] })->status == 500);
    }
    mesh_run(m, 200 * SECOND);
    expect(m, reports(m, 0, "\"service-outage\"," ERROR ",\"message\":\"3 calls to default/tools"));
    instance_mood(&m->instances[0], "ok");
    expect(m, ask(m, &(struct ask){ .node = &m->nodes[1] })->status == 200);
    expect(m, !reports(m, 0, ERROR) && reports(m, 2, "3 of the last 5 calls to default/tools"));
}

static void
timeouts_that_recur(struct mesh *m)
{
    const struct ask gives_up = { .how = "hang", .leaves_ms = 5000, .node = &m->nodes[1] };

    converge_within(m, 5 * SECOND);
    for (int i = 0; i < 50; i++) /* a worker ends its long polls */
        ask_start(m, &gives_up);
    mesh_run(m, 130 * SECOND);
    expect(m, !reports(m, 0, "service-timeouts"));
    for (int i = 0; i < 30; i++)
        expect(m, ask(m, &(struct ask){ 0 })->status == 200);
    for (int i = 0; i < 3; i++) {
        expect(m, !reports(m, 0, "service-timeouts"));
        ask_start(m, &gives_up);
        mesh_run(m, 30 * SECOND);
    }
    expect(m, reports(m, 0, "callers keep giving up on default/tools"));
    expect(m, strstr(operator_get(&m->nodes[2], "/api/v1/edges?since=60s"), "\"p99_ms\":5242."));
}

static bool
is_overdue(struct mesh *m)
{
    bool in_check = reports(m, 2, "far longer than usual: 1 to default/tools");
    bool in_why = strstr(operator_get(&m->nodes[2], "/api/v1/why?open=true&overdue=true"),
                         "\"overdue\":true");
    bool in_edges = strstr(operator_get(&m->nodes[2], "/api/v1/edges"), "\"overdue\":1");

    expect(m, in_check == in_edges && in_why == in_edges);
    expect(m, !in_edges || !strstr(operator_response(), "\"success_rate\":1,"));
    return in_edges;
}

static void
a_call_that_hangs_is_overdue(struct mesh *m)
{
    struct ask quick = { .node = &m->nodes[1] }, hangs = quick;

    hangs.how = "hang";
    hangs.leaves_ms = 150000;
    converge_within(m, 5 * SECOND);
    ask_start(m, &hangs); /* nothing shows yet how long the service usually takes */
    mesh_run(m, 110 * SECOND);
    expect(m, !is_overdue(m));
    mesh_run(m, 15 * SECOND);
    expect(m, is_overdue(m));
    mesh_run(m, 30 * SECOND);
    expect(m, !is_overdue(m) && ask(m, &quick)->status == 200);
    mesh_run(m, SECOND);
    ask_start(m, &hangs);
    mesh_run(m, 15 * SECOND);
    expect(m, !is_overdue(m));
    mesh_run(m, 7 * SECOND);
    expect(m, is_overdue(m) && reports(m, 1, "requests-overdue"));
    expect(m, ask(m, &quick)->status == 200);
    mesh_run(m, 2 * SECOND);
    expect(m, !is_overdue(m));
    mesh_run(m, 150 * SECOND);
}

static void
a_long_poll_is_not_overdue(struct mesh *m)
{
    static const struct {
        const char *quick_path; /* of a call that is answered at once, before the poll */
        struct ask poll;
        bool is_overdue;
    } rows[] = {
        { "/register", { .path = "/next" }, false },
        { "/Queue/PollTask", { .path = "/Queue/PollTask" }, false },
        { "/pods", { .path = "/pods?watch=1" }, false },
        { "/events", { .path = "/events", .fields = "accept: text/event-stream\r\n" }, false },
        { "/jobs/1", { .path = "/jobs/2" }, true },  /* nothing shows that it is a poll */
        { "/jobs/3", { .path = "/jobs/4" }, false }, /* but one like it has been answered now */
    };

    converge_within(m, 5 * SECOND);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct ask poll = rows[i].poll;

        expect(m, ask(m, &(struct ask){ .path = rows[i].quick_path })->status == 200);
        mesh_run(m, SECOND);
        poll.how = "late:60000";
        ask_start(m, &poll);
        mesh_run(m, 55 * SECOND);
        expect(m, is_overdue(m) == rows[i].is_overdue);
        mesh_run(m, 6 * SECOND);
        expect(m, !is_overdue(m));
    }
}

/* Node 0 has the instance, so it refuses the call of node 1 too. */
static void
refusals_are_no_success(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    expect(m, apply(&m->nodes[0], "{ apiVersion: security.istio.io/v1, kind: AuthorizationPolicy, "
                                  "metadata: { name: none }, spec: {} }") == 200);
    for (uint32_t i = 0; i < 2; i++)
        expect(m, ask(m, &(struct ask){ .node = &m->nodes[i] })->status == 403);
    expect(m,
           strstr(operator_get(&m->nodes[2], "/api/v1/history"),
                  "\"requests\":2,\"failed\":0,\"client_errors\":0,\"cancelled\":0,\"refused\":2"));
    expect(m, strstr(operator_response(), "\"success_rate\":0,"));
    expect(m, reports(m, 2, "on n1, 1 of 1 from node/n1 to default/tools (denied)"));
    expect(m, !reports(m, 2, ERROR));
    mesh_run(m, 620 * SECOND);
    expect(m, !reports(m, 2, "requests-refused"));
}

static void
only_repeated_challenges_are_reported(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    expect(m, ask(m, &(struct ask){ .node = &m->nodes[1] })->status == 200);
    expect(m,
           apply(&m->nodes[0], "{ apiVersion: security.istio.io/v1, kind: RequestAuthentication, "
                               "metadata: { name: login }, spec: { jwtRules: [{ issuer: me, "
                               "jwksUri: 'https://0.test/keys', presence: REQUIRED }] } }") == 200);
    for (int i = 0; i < 5; i++) {
        mesh_run(m, 30 * SECOND);
        expect(m, !reports(m, 2, "requests-refused"));
        expect(m, ask(m, &(struct ask){ .node = &m->nodes[1] })->status == 401);
    }
    expect(m, reports(m, 2, "5 of 6 from node/n1 to default/tools (it does not log in)"));
}

static void
unusable_instances(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    instance_listen(&m->instances[0], false);
    mesh_run(m, 15 * SECOND);
    expect(m, reports(m, 1, ERROR) && reports(m, 1, "has no healthy instance"));
    instance_listen(&m->instances[0], true);
    mesh_run(m, 15 * SECOND);
    expect(m, !reports(m, 1, ERROR));
    node_kill(&m->nodes[0]);
    mesh_run(m, 5 * SECOND);
    expect(m, reports(m, 1, ERROR));
    node_start(&m->nodes[0]);
    converge_within(m, 5 * SECOND);
}

/* The node behind the firewall reports the same as the one before it. */
static void
expect_blocked(struct mesh *m, uint16_t tcp, uint16_t udp, const char *text)
{
    machines.at[0].dropped_tcp = tcp;
    machines.at[0].dropped_udp = udp;
    mesh_run(m, 100 * MS);
    expect(m, reports(m, 0, text) && reports(m, 1, text));
    expect(m, reports(m, 1, ERROR) == (tcp == 4143));
}

static void
blocked_ports(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    expect_blocked(m, 0, 0, PORTS_OK);
    expect_blocked(m, 4143, 0, "n1 cannot reach n0 at 10.0.0.1 on 4143/tcp (timed out). Requests");
    expect_blocked(m, 4190, 0, "n1 cannot reach n0 at 10.0.0.1 on 4190/tcp (timed out)\"");
    expect_blocked(m, 0, 4190, "n1 cannot reach n0 at 10.0.0.1 on 4190/udp (no response)\"");
    expect_blocked(m, 0, 0, PORTS_OK);
}

static void
a_hung_peer(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    trouble_hang(m, 2, true);
    mesh_run(m, 100 * MS);
    expect(m, reports(m, 1, "the node hangs") && !reports(m, 1, ERROR));
    trouble_hang(m, 2, false);
    converge_within(m, 30 * SECOND);
}

static void
rebuild(struct mesh *m, uint32_t node, const char *key)
{
    node_kill(&m->nodes[node]);
    disk_lose(&machines.at[node]);
    if (key)
        disk_put(&machines.at[node], WHOLE_KEY_FILE, gs_slice_str(key));
    node_start(&m->nodes[node]);
    mesh_run(m, 15 * SECOND);
}

static void
a_wrong_key(struct mesh *m)
{
    const char *first = "[{\"group\":\"network\",\"name\":\"key\"," ERROR;
    struct apply open = { NULL };

    converge_within(m, 5 * SECOND);
    rebuild(m, 2, "QUFBQTQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n");
    expect(m, reports(m, 2, first) && !reports(m, 2, "gossamer node open"));
    operator_post(&open, &m->nodes[2], "/api/v1/open", "");
    mesh_until(m, open.over);
    expect(m, reports(m, 2, first) && !reports(m, 2, "Its key file"));
    expect(m, !reports(m, 1, ERROR));
    rebuild(m, 2, NULL);
    converge_within(m, 30 * SECOND);
}

static void
a_rebuilt_machine(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    rebuild(m, 2, NULL);
    expect(m, reports(m, 1, PORTS_OK) && reports(m, 2, PORTS_OK));
}

static void
a_dead_and_a_pending_instance(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    instance_listen(&m->instances[1], false);
    rebuild(m, 1, NULL);
    node_kill(&m->nodes[0]);
    mesh_run(m, 15 * SECOND);
    expect(m, reports(m, 1, "has no healthy instance"));
    instance_listen(&m->instances[1], true);
    node_start(&m->nodes[0]);
    converge_within(m, 30 * SECOND);
}

static double
last_death_s(struct mesh *m)
{
    const char *at = strstr(operator_get(&m->nodes[0], "/api/v1/members"), "\"state\":\"dead\"");

    at = at ? strstr(at, "\"since\":") : NULL;
    expect(m, at != NULL);
    return at ? strtod(at + strlen("\"since\":"), NULL) : 0;
}

static void
the_time_of_a_death_is_kept(struct mesh *m)
{
    double before_s;

    converge_within(m, 5 * SECOND);
    node_kill(&m->nodes[2]);
    mesh_run(m, 30 * SECOND);
    before_s = last_death_s(m);
    node_kill(&m->nodes[0]);
    node_start(&m->nodes[0]);
    mesh_run(m, 3 * SECOND);
    expect(m, abs((int)(last_death_s(m) - before_s)) < 2);
    node_start(&m->nodes[2]);
    converge_within(m, 10 * SECOND);
}

static void
a_full_disk_changes_nothing(struct mesh *m)
{
    const char *const writes[][2] = {
        { "/api/v1/apply", NOTE },
        { "/api/v1/drain", "{\"target\":\"n1\"}" },
        { "/api/v1/keys/rotate", "" },
        { "/api/v1/forget?node=n2", "" },
    };
    struct apply a[GS_COUNT(writes)] = { { NULL } };
    uint64_t before;

    converge_within(m, 5 * SECOND);
    before = process_policy(m->nodes[0].process);
    machines.at[0].disk_full = true;
    for (size_t i = 0; i < GS_COUNT(writes); i++)
        operator_post(&a[i], &m->nodes[0], writes[i][0], writes[i][1]);
    for (size_t i = 0; i < GS_COUNT(writes); i++)
        mesh_until(m, a[i].over);
    for (size_t i = 0; i < GS_COUNT(writes); i++)
        expect(m, a[i].status == 507);
    expect(m, reports(m, 0, "the disk is full"));
    machines.at[0].disk_full = false;
    mesh_run(m, 6 * SECOND);
    expect(m, !reports(m, 0, ERROR));
    for (uint32_t i = 0; i < m->node_count; i++)
        expect(m, process_policy(m->nodes[i].process) == before);

    /* A disk that fills up during a change cannot take its space any more. */
    apply_start(&a[0], &m->nodes[0], NOTE);
    mesh_until(m, machines.at[0].reserved_path != 0);
    machines.at[0].disk_full = true;
    mesh_until(m, a[0].over);
    machines.at[0].disk_full = false;
    expect(m, a[0].status == 200 && a[0].confirmed == 3);
}

#define CASE(run)                                                                                  \
    {                                                                                              \
        "diagnosis." #run, run, .where = ONLY_EVERYWHERE, .setup = {                               \
            WHOLE,                                                                                 \
            .nodes = 3,                                                                            \
            .instances = 1                                                                         \
        }                                                                                          \
    }

const struct scenario_of_path diagnosis_scenarios[] = {
    CASE(failing_requests),
    CASE(a_quiet_outage),
    CASE(timeouts_that_recur),
    CASE(a_call_that_hangs_is_overdue),
    CASE(a_long_poll_is_not_overdue),
    CASE(refusals_are_no_success),
    CASE(only_repeated_challenges_are_reported),
    CASE(unusable_instances),
    CASE(blocked_ports),
    CASE(a_hung_peer),
    CASE(a_wrong_key),
    CASE(a_rebuilt_machine),
    { "diagnosis.a_dead_and_a_pending_instance", a_dead_and_a_pending_instance,
      .where = ONLY_EVERYWHERE, .setup = { WHOLE, .nodes = 3, .instances = 2 } },
    CASE(the_time_of_a_death_is_kept),
    CASE(a_full_disk_changes_nothing),
    { NULL },
};
