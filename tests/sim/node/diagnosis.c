/* diagnosis.c - what operators see when something is wrong: `check`, and changes on a full disk. */
#include <stdlib.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/agents.h"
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
    for (unsigned n = 1; n <= 2; n++)
        expect(m, reports(m, n, "failing. In the last minute: 3 of 3 to default/tools (from n1)"));
    mesh_run(m, 11 * SECOND);
    expect(m, !reports(m, 1, ERROR) && !reports(m, 2, ERROR));
}

static bool
all_show(struct mesh *m, const char *path, const char *text)
{
    return GS_ALL(i, 3, strstr(operator_get(&m->nodes[i], path), text) != NULL);
}

/* n0 never calls the service, and of its callers, only n1 is there when the instance fails. */
static void
an_ejection_shows_on_all_nodes(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    for (int i = 0; i < 20; i++)
        expect(m, ask(m, &(struct ask){ .node = &m->nodes[2] })->status == 200);
    instance_mood(&m->instances[0], "500");
    for (int i = 0; i < 60; i++)
        (void)ask(m, &(struct ask){ .node = &m->nodes[1] });
    mesh_run(m, 120 * SECOND);
    expect(m,
           all_show(m, "/api/v1/endpoints", "\"ejected\",\"callers\":2,\"ejected_by\":[\"n1\"]"));
    expect(m, all_show(m, "/api/v1/services", "\"endpoints\":2,\"healthy\":1,\"ejected\":1"));
    expect(m, all_show(m, "/api/v1/problems", "\"text\":\"1 of 2 endpoints ejected\""));
    expect(m, all_show(m, "/api/v1/check", "(by 1 of 2 callers)"));
    expect(m, !strstr(operator_get(&m->nodes[0], "/api/v1/endpoints?mesh=false"), "\"ejected\","));
    mesh_run(m, 3700 * SECOND); /* nobody calls it any more */
    expect(m, all_show(m, "/api/v1/problems", "\"problems\":[]"));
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
    expect(m, ask(m, &(struct ask){ .path = "/other", .node = quick.node })->status == 200);
    mesh_run(m, 2 * SECOND);
    expect(m, is_overdue(m));
    expect(m, ask(m, &quick)->status == 200);
    mesh_run(m, 2 * SECOND);
    expect(m, !is_overdue(m));
    mesh_run(m, 150 * SECOND);
}

static void
pings_are_no_progress_of_a_tool(struct mesh *m)
{
    static const char *const events[] = {
        ": ping\n\n", "data: {\"jsonrpc\":\"2.0\",\"method\":\"notifications/progress\"}\n\n"
    };

    converge_within(m, 5 * SECOND);
    for (size_t i = 0; i < GS_COUNT(events); i++) {
        char chunk[100];

        ask_start(m, &(struct ask){ "POST", "/mcp", "open_events", .text = MCP_CALL("add"),
                                    .fields = MCP_FIELDS, .leaves_ms = 140000 });
        (void)snprintf(chunk, sizeof(chunk), "%zx\r\n%s\r\n", strlen(events[i]), events[i]);
        for (int k = 0; k < 9; k++) {
            mesh_run(m, 15 * SECOND);
            instance_say(&m->instances[0], chunk);
        }
        expect(m, is_overdue(m) == (i == 0));
        mesh_until(m, m->calls_open == 0);
    }
}

/* Without knowing how long such calls take, the new process would wait for two minutes. Two calls
 * end in the same moment, as those of a chain do, and it must have learned of both. */
static void
a_take_over_keeps_how_long_calls_take(struct mesh *m)
{
    struct ask inner = { .path = "/inner", .how = "late:50", .node = &m->nodes[1] }, outer = inner;

    outer.path = "/outer";
    outer.how = "late:52";
    converge_within(m, 5 * SECOND);
    ask_start(m, &inner);
    expect(m, ask(m, &outer)->status == 200);
    (void)whole_take_over(&m->nodes[1]);
    mesh_run(m, 5 * SECOND);
    outer.how = "hang";
    outer.leaves_ms = 30000;
    ask_start(m, &outer);
    mesh_run(m, 23 * SECOND);
    expect(m, is_overdue(m));
    mesh_until(m, m->calls_open == 0);
}

static void
only_content_is_progress_of_a_model(struct mesh *m)
{
    static const struct {
        const char *how, *first, *each;
        bool is_overdue;
    } rows[] = {
        { "open_events", ":\n\n", ": wait\n\n", true },
        { "open_events", "data: {\"model\":\"m\"}\n\n", "data: {\"type\":\"ping\"}\n\n", true },
        { "open_events", "data: {\"model\":\"m\"}\n\n", "data: {\"text\":\"a\"}\n\n", false },
        { "open_events", "data: {\"model\":\"m\"}\n\n", "data: {}\n\n", true },
        { "open_events", "data: {\"model\":\"m\"}\n\n", "data: {\"audio\":\"a\"}\n\n", false },
        { "open_json", "\n", "\n", true },
        { "open_json", "{\"text\":\"", "a", false },
    };

    converge_within(m, 5 * SECOND);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        ask_start(m, &(struct ask){ "POST", "/v1/chat/completions", rows[i].how,
                                    .text = "{\"model\":\"m\",\"messages\":[]}",
                                    .leaves_ms = 140000 });
        for (int k = 0; k < 27; k++) {
            const char *text = k == 0 ? rows[i].first : rows[i].each;
            char chunk[64];

            (void)snprintf(chunk, sizeof(chunk), "%zx\r\n%s\r\n", strlen(text), text);
            mesh_run(m, 5 * SECOND);
            instance_say(&m->instances[0], chunk);
        }
        expect(m, is_overdue(m) == rows[i].is_overdue);
        mesh_until(m, m->calls_open == 0);
    }
}

/* The stream lasts for 30 s, but never pauses for more than 2 s. Its caller leaves at [DONE]. */
static void
a_stream_shows_how_long_a_model_usually_takes(struct mesh *m)
{
    struct ask call = { "POST", "/v1/chat/completions", "open_events",
                        .text = "{\"model\":\"m\",\"messages\":[]}", .leaves_ms = 32000 };

    converge_within(m, 5 * SECOND);
    ask_start(m, &call);
    for (int i = 0; i < 15; i++) {
        mesh_run(m, 2 * SECOND);
        instance_say(&m->instances[0], "14\r\ndata: {\"text\":\"a\"}\n\n\r\n");
    }
    instance_say(&m->instances[0], "e\r\ndata: [DONE]\n\n\r\n");
    mesh_until(m, m->calls_open == 0);
    mesh_run(m, SECOND);
    call.how = "hang";
    ask_start(m, &call);
    mesh_run(m, 23 * SECOND);
    expect(m, is_overdue(m));
    mesh_until(m, m->calls_open == 0);
}

static void
a_quiet_grpc_stream_is_not_overdue(struct mesh *m)
{
    struct ask call = { "POST", "/feed.Feed/Events", "hang", .leaves_ms = 140000 };

    converge_within(m, 5 * SECOND);
    for (int has_deadline = 0; has_deadline <= 1; has_deadline++) {
        call.fields = has_deadline ? GRPC_FIELDS "grpc-timeout: 600S\r\n" : GRPC_FIELDS;
        ask_start(m, &call);
        mesh_run(m, 130 * SECOND);
        expect(m, is_overdue(m) == has_deadline);
        mesh_until(m, m->calls_open == 0);
    }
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

/* ---- overload. Nodes 0 and 1 call the service, and node 2 is asked. ---- */

#define OVERLOADED "default/tools is overloaded: calls take "
#define CALLED_BY "\"called_by\":\",node/n1,\""

static unsigned
count_events(struct mesh *m, const char *event)
{
    const char *at = operator_get(&m->nodes[1], "/api/v1/events");
    unsigned count = 0;

    for (; (at = strstr(at, event)); at++)
        count++;
    return count;
}

static void
start_call(struct mesh *m, uint32_t node, uint64_t takes_ms, uint64_t patience_ms)
{
    char how[32];

    (void)snprintf(how, sizeof(how), "late:%u", (unsigned)takes_ms);
    ask_start(m, &(struct ask){ .how = takes_ms > patience_ms ? "hang" : how,
                                .node = &m->nodes[node],
                                .leaves_ms = takes_ms > patience_ms ? patience_ms : 0 });
}

/* Plays a server with a queue, which finishes one call a second. A call takes 4 s without the wait,
 * and is given up after 30 s. *queue_ms is the work that the server has left. */
static void
call_queue(struct mesh *m, uint64_t *queue_ms, unsigned calls, uint64_t every_ms)
{
    for (unsigned i = 0; i < calls; i++) {
        start_call(m, i % 2, *queue_ms + 4000, 30000);
        *queue_ms += 1000;
        *queue_ms -= GS_MIN(*queue_ms, every_ms);
        mesh_run(m, every_ms * MS);
    }
}

static bool
is_overloaded(struct mesh *m)
{
    bool in_why =
        strstr(operator_get(&m->nodes[2], "/api/v1/why?open=true&overdue=true"), OVERLOADED);

    expect(m, reports(m, 2, OVERLOADED) == in_why);
    return in_why;
}

static void
an_overload_is_named_while_it_lasts(struct mesh *m)
{
    uint64_t queue_ms = 0;

    converge_within(m, 5 * SECOND);
    call_queue(m, &queue_ms, 60, 1100);
    call_queue(m, &queue_ms, 20, 10); /* a burst, which drains */
    call_queue(m, &queue_ms, 30, 2000);
    expect(m, count_events(m, "service.") == 0);
    call_queue(m, &queue_ms, 180, 666);
    expect(m, is_overloaded(m) && reports(m, 2, "If it works on a limited number at once"));
    expect(m, reports(m, 2, "`slots: 11`") || reports(m, 2, "`slots: 12`"));
    expect(m, !strstr(operator_get(&m->nodes[2], "/api/v1/edges"), "\"overloaded\":0"));
    expect(m, !strstr(operator_get(&m->nodes[1], "/api/v1/endpoints"), "\"late_share\":0,"));
    call_queue(m, &queue_ms, 600, 666); /* its last answer is now beyond the history that is read */
    expect(m, is_overloaded(m) && count_events(m, "service.") == 1);
    mesh_run(m, 65 * SECOND);
    expect(m, !is_overloaded(m));
    mesh_run(m, 100 * SECOND);
    expect(m, count_events(m, "service.") == 2 && count_events(m, "service.not_overloaded") == 1);
}

/* Every second, a call of 4 s begins. With a period, each that-many-th one is refused instead. */
static void
call_shedding_server(struct mesh *m, unsigned seconds, unsigned period)
{
    for (unsigned i = 0; i < seconds; i++) {
        ask_start(m, &(struct ask){ .how = period > 0 && i % period == 0 ? "429" : "late:4000",
                                    .node = &m->nodes[1] });
        mesh_run(m, SECOND);
    }
}

static void
refused_calls_are_an_overload(struct mesh *m)
{
    const char *finding = "default/tools is overloaded: its instances refuse calls with 429";

    converge_within(m, 5 * SECOND);
    call_shedding_server(m, 120, 20);
    expect(m, count_events(m, "service.") == 0);
    call_shedding_server(m, 90, 3);
    expect(m, reports(m, 2, finding) && count_events(m, "service.overloaded") == 1);
    call_shedding_server(m, 90, 0);
    expect(m, !reports(m, 2, finding) && count_events(m, "service.not_overloaded") == 1);
}

struct late_calls {
    uint64_t quick_ms, quick_every_ms, late_ms, late_every_ms;
    bool quick_go_on;
    uint64_t event_every_ms; /* how often a late call is answered after 9.5 s; 0: never */
};

/* Calls are quick for a minute. Then they become late, as the proxy sees it. */
static void
expect_no_overload(struct mesh *m, struct late_calls c)
{
    converge_within(m, 5 * SECOND);
    for (uint64_t ms = 0; ms < 200000; ms += 100) {
        bool has_event = c.event_every_ms > 0 && ms % c.event_every_ms == 0;

        if ((ms < 60000 || c.quick_go_on) && ms % c.quick_every_ms == 0)
            start_call(m, 1, c.quick_ms, 30000);
        if (ms >= 60000 && ms % c.late_every_ms == 0)
            start_call(m, 1, has_event ? 9500 : c.late_ms, 30000);
        mesh_run(m, 100 * MS);
    }
    expect(m, count_events(m, "service.") == 0);
    mesh_run(m, 40 * SECOND);
}

/* Twenty workers each get a job every 2 s, until the jobs run out. */
static void
idle_workers_are_no_overload(struct mesh *m)
{
    expect_no_overload(m, (struct late_calls){ 2000, 100, 40000, 1500, .event_every_ms = 3000 });
}

static void
answered_polls_are_no_overload(struct mesh *m)
{
    expect_no_overload(m, (struct late_calls){ 1000, 1000, 20000, 500 });
}

static void
cancelled_polls_are_no_overload(struct mesh *m)
{
    expect_no_overload(m, (struct late_calls){ 10, 500, 40000, 500, .event_every_ms = 2000 });
}

static void
polls_beside_quick_calls_are_no_overload(struct mesh *m)
{
    expect_no_overload(m, (struct late_calls){ 1000, 1000, 40000, 200, true, 1000 });
}

static void
a_hang_is_no_overload(struct mesh *m)
{
    expect_no_overload(m, (struct late_calls){ 1000, 1000, 40000, 1000 });
}

/* Calls every 500 ms. Returns the reports from which `why` and `check` find the end of a chain. */
static const char *
reports_after_calls(struct mesh *m, unsigned seconds, uint64_t takes_ms)
{
    for (unsigned i = 0; i < 2 * seconds; i++) {
        start_call(m, 1, takes_ms, 30000);
        mesh_run(m, 500 * MS);
    }
    return operator_get(&m->nodes[2], "/api/v1/why?open=true&overdue=true");
}

/* Four quick polls beside each call hide the slow ones from any mean, and the node has seen too few
 * calls to know the pace of each instance. */
static void
polls_hide_no_slow_service(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    for (unsigned i = 0; i < 5 * 40; i++) {
        uint64_t takes_ms = i < 5 * 20 ? 1000 : 5000;

        start_call(m, 1, i % 5 == 0 ? takes_ms : 1, 30000);
        mesh_run(m, 500 * MS);
    }
    expect(m, strstr(reports_after_calls(m, 0, 0), "\"slow\":\"calls take 5"));
}

/* A service that takes 2.5 times as long has no late calls, but can fill its caller's places. */
static void
a_slow_service_is_only_a_possible_cause(struct mesh *m)
{
    converge_within(m, 5 * SECOND);
    expect(m, !strstr(reports_after_calls(m, 60, 1000), "\"slow\""));
    expect(m, !strstr(reports_after_calls(m, 60, 1400), "\"slow\""));
    expect(m, strstr(reports_after_calls(m, 60, 2500), "\"slow\":\"calls take 2."));
    expect(m, strstr(reports_after_calls(m, 60, 5000), "\"slow\":\"calls take 5"));
    expect(m, strstr(reports_after_calls(m, 1, 5000), CALLED_BY));
    expect(m, !reports(m, 2, "service-") && count_events(m, "service.") == 0);
    expect(m, !strstr(reports_after_calls(m, 40, 1000), "\"slow\""));
}

/* The histogram has no length for a call of more than 67 minutes. */
static void
an_endless_call_makes_no_service_slow(struct mesh *m)
{
    struct call *endless;

    converge_within(m, 5 * SECOND);
    expect(m, apply(&m->nodes[0],
                    "{ apiVersion: networking.istio.io/v1, kind: VirtualService, "
                    "metadata: { name: tools }, spec: { hosts: [tools], http: [{ "
                    "route: [{ destination: { host: tools } }], timeout: 2h }] } }") == 200);
    endless = ask_start(m, &(struct ask){ .how = "late:4400000", .node = &m->nodes[1] });
    mesh_run(m, 4300 * SECOND);
    expect(m, !strstr(reports_after_calls(m, 120, 1000), "\"slow\"") && endless->status == 200);
}

/* Calls the subsets `first` and `last` once a second. The calls that succeed take a second. */
static void
call_subsets(struct mesh *m, unsigned seconds, const char *first, const char *last)
{
    for (unsigned i = 0; i < seconds; i++) {
        (void)ask_start(m, &(struct ask){ "POST", .how = first, .node = &m->nodes[1] });
        if (last)
            (void)ask_start(m, &(struct ask){ "POST", "/last", last, .node = &m->nodes[1] });
        mesh_run(m, SECOND);
    }
}

/* A node examines only 64 subsets. Here that many select the same instance, so they get into
 * trouble together. Afterwards they would all still be of interest, as their calls are long. */
static void
subsets_that_have_recovered_leave_room(struct mesh *m)
{
    GS_BUF_LOCAL(yaml, 8192);

    (void)gs_buf_put_str(&yaml, "apiVersion: networking.istio.io/v1\nkind: VirtualService\n"
                                "metadata: { name: tools }\nspec:\n  hosts: [tools]\n  http:\n"
                                "  - match: [{ uri: { exact: /last } }]\n"
                                "    route: [{ destination: { host: tools, subset: last } }]\n"
                                "  - route: [{ destination: { host: tools, subset: s0 } }]\n---\n"
                                "apiVersion: networking.istio.io/v1\nkind: DestinationRule\n"
                                "metadata: { name: tools }\nspec:\n  host: tools\n  subsets:\n"
                                "  - { name: last, labels: { version: v2 } }\n");
    for (int i = 0; i < 64; i++)
        (void)gs_buf_printf(&yaml, "  - { name: s%d, labels: { version: v1 } }\n", i);
    converge_within(m, 5 * SECOND);
    expect(m, apply(&m->nodes[0], gs_buf_cstr(&yaml)) == 200);
    call_subsets(m, 20, "late:1000", NULL);
    call_subsets(m, 60, "500", NULL);
    expect(m, count_events(m, "service.failing") == 1);
    call_subsets(m, 60, "late:1000", NULL);
    call_subsets(m, 60, "late:1000", "500");
    expect(m, reports(m, 2, "default/tools subset last fails at all instances"));
}

static void
all_instances_fail(struct mesh *m)
{
    const struct ask a = { .method = "POST", .node = &m->nodes[1] };

    converge_within(m, 5 * SECOND);
    instance_mood(&m->instances[0], "500");
    for (int i = 0; i < 1000 && count_events(m, "endpoint.ejected") == 0; i++) {
        (void)ask(m, &a);
        mesh_run(m, SECOND);
    }
    instance_mood(&m->instances[1], "500");
    for (int i = 0; i < 60; i++) {
        (void)ask(m, &a);
        mesh_run(m, SECOND);
    }
    expect(m, count_events(m, "endpoint.readmitted") > 0);
    expect(m, count_events(m, "endpoint.readmitted") == count_events(m, "instances fail too"));
    expect(m, count_events(m, "service.failing") == 1);
    expect(m, reports(m, 2, "default/tools fails at all instances"));
    expect(m, strstr(reports_after_calls(m, 0, 0), CALLED_BY)); /* although no call is open */
    instance_mood(&m->instances[0], "ok");
    instance_mood(&m->instances[1], "ok");
    for (int i = 0; i < 45; i++) {
        (void)ask(m, &a);
        mesh_run(m, SECOND);
    }
    expect(m, !reports(m, 2, "service-failing") && count_events(m, "service.not_failing") == 1);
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
    CASE(pings_are_no_progress_of_a_tool),
    CASE(a_take_over_keeps_how_long_calls_take),
    CASE(only_content_is_progress_of_a_model),
    { "diagnosis.a_quiet_grpc_stream_is_not_overdue", a_quiet_grpc_stream_is_not_overdue,
      .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 3, .instances = 1, .protocol = WORKLOAD_GRPC } },
    CASE(a_stream_shows_how_long_a_model_usually_takes),
    CASE(a_long_poll_is_not_overdue),
    CASE(an_overload_is_named_while_it_lasts),
    CASE(idle_workers_are_no_overload),
    CASE(answered_polls_are_no_overload),
    CASE(cancelled_polls_are_no_overload),
    CASE(polls_beside_quick_calls_are_no_overload),
    CASE(a_hang_is_no_overload),
    CASE(refused_calls_are_an_overload),
    CASE(a_slow_service_is_only_a_possible_cause),
    CASE(polls_hide_no_slow_service),
    { "diagnosis.an_endless_call_makes_no_service_slow", an_endless_call_makes_no_service_slow,
      .where = ONLY_EVERYWHERE, .seeds = 1, .setup = { WHOLE, .nodes = 3, .instances = 1 } },
    { "diagnosis.subsets_that_have_recovered_leave_room", subsets_that_have_recovered_leave_room,
      .where = ONLY_EVERYWHERE, .setup = { WHOLE, .nodes = 3, .instances = 2 } },
    { "diagnosis.all_instances_fail", all_instances_fail, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 3, .instances = 2 } },
    { "diagnosis.an_ejection_shows_on_all_nodes", an_ejection_shows_on_all_nodes,
      .where = ONLY_EVERYWHERE, .seeds = 1, .setup = { WHOLE, .nodes = 3, .instances = 2 } },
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
