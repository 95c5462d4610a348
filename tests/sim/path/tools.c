/* tools.c - calls of MCP tools, whose failures arrive inside a 200 response. */
#include <string.h>

#include <gossamer/limits/services.h>

#include "tests/sim/path/scenarios.h"

struct tool_sum {
    uint64_t names, results[RESULT_FAILURE + 1], errors, us;
};

/* On all nodes, in both directions. name: NULL for all tools. */
static struct tool_sum
sum_of(const struct mesh *m, const char *name)
{
    struct tool_sum sum = { 0 };

    for (const struct node *n = m->nodes; n < m->nodes + m->node_count; n++) {
        for (uint32_t id = 0; id < 2 * (VERSIONS + 1); id++) {
            const struct stat_cell *c = stat_table_peek(proxy_stat_table(n->proxy, 0), id);

            for (; c; c = stat_cell_next(c)) {
                for (const struct stat_part *t = c->parts[STAT_TOOL]; t; t = t->next) {
                    if (name && strcmp(t->name, name) != 0)
                        continue;
                    for (size_t i = 0; i < GS_COUNT(sum.results); i++)
                        sum.results[i] += t->results[i];
                    sum.names++;
                    sum.errors += t->errors;
                    sum.us += t->time.sum_us;
                }
            }
        }
    }
    return sum;
}

static struct call *
call(struct mesh *m, const char *text, const char *how)
{
    return ask(m, &(struct ask){ "POST", .how = how, .fields = MCP_FIELDS, .text = text });
}

static void
bad_arguments_eject_nothing(struct mesh *m)
{
    struct stat_sum inbound = { 0 };

    for (int i = 0; i < 1000; i++) {
        const struct call *c = call(m, MCP_CALL("add"), i % 2 ? "tool_error" : "rpc_error");

        expect(m, c->status == 200 && c->arrived == 1);
    }
    (void)call(m, MCP_CALL("add"), "tool_result");
    mesh_run(m, SECOND);
    for (size_t i = 0; i < PROXY_EJECTION_CAUSES; i++)
        expect(m, node_counters(&m->nodes[0]).ejections[i] == 0);
    for (const struct node *n = m->nodes; n < m->nodes + m->node_count; n++) {
        const struct service *s = snapshot_current(n->hub)->services[0];

        for (uint32_t i = 0; i < s->subset_count; i++)
            cell_add(n->proxy, s->subsets[i].stat_in, &inbound);
    }
    expect(m, inbound.failed == 1000 && node_stat(&m->nodes[0]).failed == 1000);
    expect(m, inbound.reasons[REASON_TOOL_ERROR] == 500);
    expect(m, sum_of(m, "add").results[RESULT_FAILURE] == 1000 && sum_of(m, "add").errors == 1000);
    expect(m, sum_of(m, "add").results[RESULT_SUCCESS] == 1);
}

static void
only_tool_calls_count(struct mesh *m)
{
    (void)call(m, "{\"method\":\"prompts/list\"}", "rpc_error"); /* clients try that */
    (void)ask(m, &(struct ask){ "POST", .how = "rpc_error", .text = MCP_CALL("add") });
    (void)ask(m, &(struct ask){ "POST", .how = "rpc_error", .fields = MCP_FIELDS, .body = 100 });
    mesh_run(m, SECOND);
    expect(m, sum_of(m, NULL).names == 0 && node_stat(&m->nodes[0]).failed == 0);
    (void)call(m, "{\"method\":\"prompts/get\",\"params\":{\"name\":\"add\"}}", "rpc_error");
    mesh_run(m, SECOND);
    expect(m, sum_of(m, NULL).names == 0 && node_stat(&m->nodes[0]).failed == 1);
    (void)call(m, MCP_CALL("add"), "500");
    (void)call(m, MCP_CALL("add"), "404");
    (void)call(m, MCP_CALL("add"), "body_cut");
    mesh_run(m, SECOND);
    expect(m, sum_of(m, "add").results[RESULT_FAILURE] == 2 && sum_of(m, "add").errors == 0);
    expect(m, sum_of(m, "add").results[RESULT_CLIENT_ERROR] == 1);
}

/* Both kinds of clients accept events, but the node reads only the responses of MCP. */
static void
graphql_keeps_its_compression(struct mesh *m)
{
    static const struct {
        const char *fields, *coding;
    } rows[] = {
        { MCP_FIELDS "accept-encoding: gzip\r\n", "identity" },
        { "accept: application/graphql-response+json, text/event-stream\r\n"
          "accept-encoding: gzip\r\n",
          "gzip" },
    };

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        (void)ask(m, &(struct ask){ "POST", .fields = rows[i].fields, .text = "{}" });
        expect(m, gs_slice_eq(message_field(&m->last_request, "accept-encoding"),
                              gs_slice_str(rows[i].coding)));
    }
}

static void
names_are_capped(struct mesh *m)
{
    char text[128];

    for (int i = 0; i < 100; i++) {
        (void)snprintf(text, sizeof(text), MCP_CALL("t%d"), i);
        (void)ask(m, &(struct ask){ "POST", .how = "tool_result", .fields = MCP_FIELDS,
                                    .text = text, .caller = (uint32_t)i % 2 });
    }
    (void)call(m, MCP_CALL("t0"), "tool_result");
    (void)call(m, MCP_CALL("<b>"), "tool_result");
    mesh_run(m, SECOND);
    expect(m, sum_of(m, NULL).names - sum_of(m, STAT_OTHER).names == STAT_NAMES_MAX);
    expect(m, sum_of(m, STAT_OTHER).results[RESULT_SUCCESS] == 101 - STAT_NAMES_MAX);
    expect(m, sum_of(m, "t0").results[RESULT_SUCCESS] == 2);
}

static void
invented_names_displace_no_tool(struct mesh *m)
{
    char text[128];

    for (int i = 0; i < 100; i++) {
        (void)snprintf(text, sizeof(text), MCP_CALL("t%d"), i);
        (void)call(m, text, i % 2 ? "tool_error" : "no_result");
    }
    (void)call(m, MCP_CALL("add"), "tool_result");
    (void)call(m, MCP_CALL("add"), "tool_error");
    mesh_run(m, SECOND);
    expect(m, sum_of(m, "add").results[RESULT_SUCCESS] == 1 && sum_of(m, "add").errors == 1);
    expect(m, sum_of(m, STAT_OTHER).errors == (100 - STAT_NAMES_MAX / 2) / 2);
}

static void
a_broken_tool_among_many_has_its_name(struct mesh *m)
{
    char text[128];

    for (int i = 0; i < STAT_NAMES_MAX - 1; i++) {
        (void)snprintf(text, sizeof(text), MCP_CALL("t%d"), i);
        (void)call(m, text, "tool_result");
    }
    (void)call(m, MCP_CALL("add"), "tool_error");
    mesh_run(m, SECOND);
    expect(m, sum_of(m, "add").errors == 1);
}

/* The stream begins at once, has this event after 3 s, and stays open until the caller leaves. */
static void
call_slowly(struct mesh *m, const char *text, const char *event)
{
    struct call *c = ask_start(m, &(struct ask){ "POST", .how = "hold", .fields = MCP_FIELDS,
                                                 .text = text, .leaves_ms = 10000 });
    char chunk[128];

    m->instances[0].held = 0;
    mesh_until(m, m->instances[0].held == 1);
    instance_say(
        &m->instances[0],
        "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n");
    mesh_run(m, 3 * SECOND);
    (void)snprintf(chunk, sizeof(chunk), "%zx\r\n%s\r\n", strlen(event), event);
    instance_say(&m->instances[0], chunk);
    mesh_until(m, c->over);
    mesh_run(m, SECOND);
}

static void
time_ends_with_the_result(struct mesh *m)
{
    call_slowly(m, MCP_CALL("a"), "data: {\"result\":{}}\n\n");
    expect(m, sum_of(m, "a").results[RESULT_SUCCESS] == 1 && sum_of(m, "a").us / 100000 == 30);
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_CLIENT_LEFT] == 0);
    call_slowly(m, MCP_CALL("b"), "data: {\"result\":{\"isError\":true}}\n\n");
    expect(m, sum_of(m, "b").errors == 1 && sum_of(m, "b").us / 100000 == 30);
    call_slowly(m, MCP_CALL("c"), "data: {\"method\":\"notifications/progress\"}\n\n");
    expect(m, sum_of(m, "c").results[RESULT_CANCELLED] == 1 && sum_of(m, "c").us > 9000000);
}

const struct scenario_of_path tool_scenarios[] = {
    { "tools.bad_arguments_eject_nothing", bad_arguments_eject_nothing },
    { "tools.bad_arguments_with_http2", bad_arguments_eject_nothing,
      .setup = { .protocol = WORKLOAD_HTTP2, .clients = HTTP2_CLIENTS } },
    { "tools.only_tool_calls_count", only_tool_calls_count },
    { "tools.graphql_keeps_its_compression", graphql_keeps_its_compression },
    { "tools.names_are_capped", names_are_capped, .setup = { .two_callers = true } },
    { "tools.invented_names_displace_no_tool", invented_names_displace_no_tool },
    { "tools.a_broken_tool_among_many_has_its_name", a_broken_tool_among_many_has_its_name },
    { "tools.time_ends_with_the_result", time_ends_with_the_result, .setup = { .instances = 1 } },
    { NULL },
};
