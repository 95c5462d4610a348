/* tool_rules.c - policies and limits by MCP tool, which hold a request until its body is complete.
 * Node 0 has the caller and the instance v1, node 1 has v2. */
#include <gossamer/base/alloc.h>
#include <gossamer/limits/agents.h>
#include <gossamer/limits/requests.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/whole.h"

#define OBJECT(api, kind, spec)                                                                    \
    "---\n{ apiVersion: " api "/v1, kind: " kind ", metadata: { name: tools }, spec: { " spec      \
    " } }\n"
#define POLICY(spec) OBJECT("security.istio.io", "AuthorizationPolicy", spec)
#define NAMED(values) "when: [{ key: 'request.headers[mcp-name]', values: [" values "] }]"
#define DENY_DELETE POLICY("action: DENY, rules: [{ " NAMED("'delete_*'") " }]")
#define LIMITS(list) OBJECT("gossamer.dev", "RateLimit", "host: tools, limits: [" list "]")
#define RULE(fields)                                                                               \
    OBJECT("networking.istio.io", "VirtualService", "hosts: [tools], http: [{ " fields " }]")
#define CALL(tool) "{\"id\":1,\"method\":\"tools/call\",\"params\":{\"name\":\"" tool "\"}}"

static void
put(struct mesh *m, const char *yaml)
{
    expect(m, apply(&m->nodes[0], yaml) == 200);
}

/* Puts the instance of the next calls on that node. */
static void
use_node(struct mesh *m, uint32_t node)
{
    converge_within(m, 10 * SECOND);
    put(m, whole_split(100 - 100 * node, 100 * node));
}

static struct call *
start(struct mesh *m, struct ask a)
{
    a.method = a.method ?: "POST";
    a.fields = a.fields ?: MCP_FIELDS;
    return ask_start(m, &a);
}

static struct call *
finish(struct mesh *m, struct call *c)
{
    mesh_until(m, c->over);
    return c;
}

static bool
runs(struct mesh *m, struct ask a)
{
    const struct call *c = finish(m, start(m, a));

    return c->status == 200 && !c->proxy_status[0] && c->arrived > 0 &&
           c->arrivals[c->arrived - 1].complete;
}

static bool
is_refused(struct mesh *m, struct ask a, unsigned status, const char *why)
{
    const struct call *c = finish(m, start(m, a));

    return c->status == status && strstr(c->proxy_status, why) && c->arrived == 0;
}

/* The name follows that many bytes of arguments. The caller frees the result. */
static char *
large_call(const char *tool, int bytes)
{
    char *text = gs_alloc((size_t)bytes + 100);

    (void)snprintf(
        text, (size_t)bytes + 100,
        "{\"id\":1,\"method\":\"tools/call\",\"params\":{\"a\":\"%*s\",\"name\":\"%s\"}}", bytes,
        "", tool);
    return text;
}

static void
expect_no_blame(struct mesh *m)
{
    for (size_t i = 0; i < PROXY_EJECTION_CAUSES; i++)
        expect(m, node_counters(&m->nodes[0]).ejections[i] == 0);
}

static void
a_denied_tool_never_runs(struct mesh *m)
{
    static const struct ask ways[] = { { .chunked = false },
                                       { .chunked = true },
                                       { .expects = true },
                                       { .pauses_ms = 1000, .trickles = true } };
    char *large[] = { large_call("search", 300000), large_call("delete_all", 300000) };
    struct stat_sum sum;

    for (uint32_t node = 0; node < 2; node++) {
        use_node(m, node);
        put(m, DENY_DELETE);
        for (size_t i = 0; i < 2 * GS_COUNT(ways); i++) {
            struct ask a = ways[i / 2];

            a.text = i % 2 && !a.trickles ? large[0] : CALL("search");
            expect(m, runs(m, a));
            a.text = i % 2 && !a.trickles ? large[1] : CALL("delete_all");
            expect(m, is_refused(m, a, 200, "MCP tools/call delete_all"));
        }
        expect(m, runs(m, (struct ask){ "GET" }) && runs(m, (struct ask){ "DELETE" }));
        expect(m, runs(m, (struct ask){ .text = "{\"id\":1,\"result\":{}}" }));
        expect(m, is_refused(m, (struct ask){ .text = MCP_CALL("delete_all") }, 403, "denied"));
        expect(m, is_refused(m, (struct ask){ .text = "[" CALL("a") "]" }, 403, "a batch"));
    }
    sum = node_stat(&m->nodes[0]);
    expect(m, sum.refused == 20 && sum.reasons[REASON_DENIED] == 20 && retries_in(&sum) == 0);
    expect_no_blame(m);
    gs_free(large[0]);
    gs_free(large[1]);
}

/* A limit only counts such a body, so it must pass after its hold. */
static void
a_large_body_is_unreadable(struct mesh *m)
{
    char *text = large_call("search", MCP_BODY_BYTES_MAX + 600000);

    use_node(m, 0);
    put(m, LIMITS("{ requests: 2, period: 1h, match: [{ headers: { mcp-name: { exact: a } } }] }"));
    expect(m, runs(m, (struct ask){ .text = text, .chunked = true }));
    put(m, DENY_DELETE);
    expect(m, is_refused(m, (struct ask){ .text = text }, 200, "larger than 4 MiB"));
    expect(m, is_refused(m, (struct ask){ .text = CALL("a") }, 200, "RL "));
    gs_free(text);
}

static bool
is_held(struct mesh *m, const char *path)
{
    struct call *c = start(m, (struct ask){ .path = path, .text = CALL("a"), .pauses_ms = 2000 });
    bool held;

    mesh_run(m, SECOND);
    held = c->arrived == 0 && !c->over;
    (void)finish(m, c);
    return held;
}

static void
only_what_a_rule_concerns_is_held(struct mesh *m)
{
    use_node(m, 1);
    put(m,
        POLICY("action: DENY, rules: [{ to: [{ operation: { paths: [/mcp] } }], " NAMED("b") " }]")
            LIMITS("{ requests: 9, per: { header: mcp-name }, match: [{ uri: "
                   "{ exact: /limited } }] }"));
    expect(m, is_held(m, "/mcp") && is_held(m, "/limited") && !is_held(m, "/upload"));
    put(m, POLICY("rules: [{ from: [{ source: { namespaces: [other] } }], " NAMED("a") " }]"));
    expect(m, !is_held(m, "/mcp"));
    put(m, POLICY("action: AUDIT, rules: [{ " NAMED("b") " }]"));
    expect(m, is_held(m, "/mcp") && runs(m, (struct ask){ .text = CALL("b") }));
    expect(m, runs(m, (struct ask){ .text = "[]" }));
}

/* The node holds the list until its response ends, which may be with trailers or with an error. */
static void
a_list_is_filtered_however_it_ends(struct mesh *m)
{
    static const char list[] = "{\"id\":1,\"method\":\"tools/list\"}";
    char text[256];

    use_node(m, 0);
    put(m, DENY_DELETE);
    for (uint32_t breaks = 0; breaks < 2; breaks++) {
        const struct call *c = call_new(m, &(struct ask){ "POST", .how = "hold", .text = list });
        struct line *l = line_open(m, &m->nodes[0]);

        (void)snprintf(text, sizeof(text),
                       "POST / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n" MCP_FIELDS
                       "content-length: %zu\r\n\r\n%s",
                       (unsigned long long)c->id, strlen(list), list);
        line_say(l, text);
        mesh_until(m, m->instances[0].held == breaks + 1);
        instance_say(&m->instances[0],
                     "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\n"
                     "connection: close\r\ntransfer-encoding: chunked\r\n\r\n"
                     "2c\r\n{\"result\":{\"tools\":[{\"name\":\"delete_all\"}]}}\r\n");
        mesh_run(m, 100 * MS);
        instance_say(&m->instances[0], breaks ? "no chunk\r\n" : "0\r\nx-sum: 7\r\n\r\n");
        mesh_until(m, l->answers == 1 || l->ended);
        expect(m, l->answers == !breaks && l->answer.trailer == (breaks ? 0 : 7));
        expect(m, l->answer.length == (breaks ? 0 : strlen("{'result':{'tools':[]}}")));
        line_close(l);
    }
}

static void
a_dry_run_is_counted_but_denies_nothing(struct mesh *m)
{
    use_node(m, 0);
    put(m, "{ apiVersion: security.istio.io/v1, kind: AuthorizationPolicy, metadata: { name: a, "
           "annotations: { istio.io/dry-run: 'true' } }, spec: { action: DENY, rules: [{ " NAMED(
               "a") " }] } }");
    expect(m, runs(m, (struct ask){ .text = CALL("a") }) &&
                  runs(m, (struct ask){ .text = CALL("b") }));
    expect(m, strstr(operator_get(&m->nodes[0], "/metrics"),
                     "\"would_deny\",client=\"node/n0\"} 1\n"));
}

static void
a_new_policy_spares_other_tools(struct mesh *m)
{
    for (uint32_t node = 0; node < 2; node++) {
        char *large = large_call("search", 100000); /* it is not kept for a retry */
        struct call *good[2], *bad, *uploading, *held;

        use_node(m, node);
        put(m, POLICY("rules: [{}]"));
        good[0] = start(m, (struct ask){ .text = CALL("search"), .how = "late:3000" });
        good[1] = start(m, (struct ask){ .text = large, .how = "late:3000" });
        bad = start(m, (struct ask){ .text = CALL("delete_all"), .how = "late:3000" });
        uploading = start(m, (struct ask){ .text = CALL("delete_all"), .pauses_ms = 3000 });
        mesh_run(m, 500 * MS);
        put(m, DENY_DELETE);
        held = start(m, (struct ask){ .text = CALL("drop"), .pauses_ms = 2000 });
        mesh_run(m, 500 * MS);
        put(m, POLICY("action: DENY, rules: [{ " NAMED("drop") " }]"));
        expect(m, strstr(finish(m, bad)->proxy_status, "delete_all"));
        expect(m, finish(m, uploading)->status == 403 && !uploading->arrivals[0].complete);
        expect(m, strstr(finish(m, held)->proxy_status, "drop") && held->arrived == 0);
        for (size_t i = 0; i < GS_COUNT(good); i++)
            expect(m, finish(m, good[i])->status == 200 && !good[i]->proxy_status[0]);
        gs_free(large);
    }
}

/* The first instance has no policy, and fails before the body is complete. */
static void
a_retry_is_held(struct mesh *m)
{
    uint64_t retried = 0;

    converge_within(m, 10 * SECOND);
    put(m, POLICY("selector: { matchLabels: { version: v1 } }, action: DENY, rules: [{ " NAMED(
               "'delete_*'") " }]"));
    instance_listen(&m->instances[1], false);
    for (int i = 0; i < 10; i++) {
        struct ask a = { .text = i % 2 ? CALL("search") : CALL("delete_all"), .pauses_ms = 20 };
        struct stat_sum sum;

        expect(m, i % 2 ? runs(m, a) : is_refused(m, a, 200, "delete_all"));
        sum = node_stat(&m->nodes[0]);
        retried = retries_in(&sum);
    }
    expect(m, retried > 0);
}

/* The other node has read the request, but its instance has not. */
static void
a_held_request_fails_over(struct mesh *m)
{
    char *large = large_call("search", 200000);

    converge_within(m, 10 * SECOND);
    put(m, DENY_DELETE);
    instance_listen(&m->instances[1], false);
    for (int i = 0; i < 8; i++)
        expect(m, runs(m, (struct ask){ .text = m->setup.seed % 2 ? large : CALL("a"),
                                        .expects = m->setup.seed % 2 == 0 }));
    gs_free(large);
}

static void
a_hold_ends_with_the_newest_snapshot(struct mesh *m)
{
    static const char *const holds[] = {
        DENY_DELETE LIMITS("{ requests: 99 }"),
        LIMITS("{ requests: 99, per: { header: mcp-name } }"),
        LIMITS("{ requests: 99 }") RULE("route: [{ destination: { host: tools } }], fault: { "
                                        "delay: { fixedDelay: 25s, percentage: { value: 100 } } }"),
    };
    struct ask slow = { .text = CALL("a"), .pauses_ms = 20000 };
    struct call *calls[6];

    converge_within(m, 10 * SECOND);
    put(m, LIMITS("{ requests: 9, per: { header: mcp-name } }"));
    calls[0] = start(m, slow);
    mesh_run(m, SECOND);
    put(m, LIMITS("{ requests: 1, period: 1h, per: { header: mcp-name } }"));
    expect(m, runs(m, (struct ask){ .text = CALL("a") }));
    expect(m, strstr(finish(m, calls[0])->proxy_status, "1 request in 1h"));
    for (size_t k = 0; k < GS_COUNT(holds); k++) {
        put(m, holds[k]);
        for (size_t i = 0; i < GS_COUNT(calls); i++)
            calls[i] = start(m, slow);
        mesh_run(m, SECOND);
        m->instances[0].unready = true;
        for (size_t i = 0; i < GS_COUNT(calls); i++)
            expect(m, finish(m, calls[i])->arrived == 1 &&
                          calls[i]->arrivals[0].at == &m->instances[1]);
        m->instances[0].unready = false;
        mesh_run(m, 60 * SECOND);
    }
}

#define SUBSETS(a, b)                                                                              \
    OBJECT("networking.istio.io", "DestinationRule",                                               \
           "host: tools, subsets: [{ name: " a ", labels: { version: " a " } }, { name: " b        \
           ", labels: { version: " b " } }]")

static void
a_mirror_keeps_its_subset_during_a_hold(struct mesh *m)
{
    struct call *c;

    converge_within(m, 10 * SECOND);
    put(m, SUBSETS("v1", "v2") LIMITS("{ requests: 9, per: { header: mcp-name } }")
               RULE("route: [{ destination: { host: tools, subset: v1 } }], mirror: { host: tools, "
                    "subset: v2 }"));
    c = start(m, (struct ask){ .text = CALL("a"), .pauses_ms = 2000 });
    mesh_run(m, SECOND);
    put(m, SUBSETS("v2", "v1"));
    mesh_run(m, 3 * SECOND);
    expect(m, c->status == 200 && c->copies[0].at == &m->instances[1]);
}

static void
an_offer_of_tls_is_dropped(struct mesh *m)
{
    use_node(m, 1);
    put(m, DENY_DELETE);
    expect(m,
           runs(m, (struct ask){ "GET", .fields = "connection: upgrade\r\nupgrade: TLS/1.2\r\n" }));
    expect(m, message_field(&m->last_request, "upgrade").len == 0);
}

static void
a_slow_body_is_not_the_fault_of_the_instance(struct mesh *m)
{
    struct ask slow = { .text = CALL("search"), .pauses_ms = 20000, .trickles = true };
    struct call *calls[2 * OUTLIER_ERRORS];

    use_node(m, 0);
    put(m, DENY_DELETE);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        calls[i] = start(m, slow);
    mesh_run(m, MCP_HOLD_MS * MS + SECOND);
    for (size_t i = 0; i < GS_COUNT(calls); i++)
        expect(m, calls[i]->status == 408 && calls[i]->arrived == 0);
    put(m, RULE("route: [{ destination: { host: tools, subset: v1 } }], timeout: 1s"));
    expect(m, runs(m, (struct ask){ .text = CALL("search"), .pauses_ms = 3000 }));
    (void)start(m, (struct ask){ .text = CALL("search"), .pauses_ms = 500, .leaves_ms = 100 });
    mesh_run(m, SECOND);
    expect_no_blame(m);
}

static void
limits_count_by_the_body(struct mesh *m)
{
    char *large = large_call("other", 600000);
    struct ask search = { .text = CALL("search") }, other = { .text = large, .how = "503" };

    use_node(m, 1);
    put(m, LIMITS("{ requests: 3, period: 1h, match: [{ headers: { mcp-name: { exact: search } } "
                  "}] }, { requests: 1, period: 1h, match: [{ headers: { proxy-authorization: "
                  "{ exact: a } } }] }")
               RULE("route: [{ destination: { host: tools } }], retries: { attempts: 1, retryOn: "
                    "'503' }, headers: { request: { remove: [mcp-name] } }"));
    expect(m, runs(m, search) && runs(m, other) && runs(m, (struct ask){ "GET" }));
    expect(m, runs(m, (struct ask){ .text = "[]" }));
    expect(m, runs(m, (struct ask){ .text = CALL("a"), .fields = MCP_FIELDS "mcp-name: b\r\n" }));
    for (int i = 0; i < 2; i++, search.expects = true)
        expect(m, is_refused(m, search, 200, "3 requests in 1h; MCP tools/call search"));
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_RATE_LIMITED] == 2);
    other = (struct ask){ .text = CALL("a"), .fields = "proxy-authorization: a\r\n" };
    expect(m, runs(m, other) && is_refused(m, other, 429, "1 request in 1h"));
    put(m, LIMITS("{ requests: 1, period: 1h, per: { header: mcp-name } }"));
    expect(m, runs(m, search) && runs(m, (struct ask){ .text = CALL("a") }));
    expect(m, is_refused(m, search, 200, "per mcp-name"));
    gs_free(large);
}

static const struct retry_policy by_its_route; /* so the oracles accept a repeated POST */

/* ---- many large bodies at once ---- */

enum { CROWD = 16, CROWD_BYTES = TURN_HELD_BYTES / 3 };

/* Runs until the first node has ended all requests. Returns the most that one turn has ended. */
static uint64_t
most_ended_at_once(struct mesh *m)
{
    uint64_t open = node_counters(&m->nodes[0]).exchanges_open, most = 0;

    expect(m, open == CROWD);
    for (int i = 0; i < CROWD && open > 0; i++) {
        uint64_t before = open;

        mesh_until(m, (open = node_counters(&m->nodes[0]).exchanges_open) < before);
        most = GS_MAX(most, before - open);
    }
    return most;
}

/* The calls are denied, so each one ends in the turn in which its body is read. */
static void
bodies_that_end_together_take_turns(struct mesh *m)
{
    char *text = large_call("delete_all", CROWD_BYTES), head[200];
    struct line *lines[CROWD];

    use_node(m, 0);
    put(m, DENY_DELETE);
    (void)snprintf(head, sizeof(head),
                   "POST / HTTP/1.1\r\nhost: tools\r\ncontent-length: %zu\r\n\r\n",
                   strlen(text) + 1);
    for (int i = 0; i < CROWD; i++) {
        line_say(lines[i] = line_open(m, &m->nodes[0]), head);
        line_say(lines[i], text);
    }
    mesh_run(m, 2 * SECOND);
    loop_freeze(m->nodes[0].loop, true);
    for (int i = 0; i < CROWD; i++)
        line_say(lines[i], " ");
    mesh_run(m, 10 * MS);
    loop_freeze(m->nodes[0].loop, false);
    expect(m, most_ended_at_once(m) <= CROWD / 2);
    for (int i = 0; i < CROWD; i++) {
        mesh_until(m, lines[i]->answers == 1);
        line_close(lines[i]);
    }
    gs_free(text);
}

static void
a_new_policy_reads_bodies_in_turns(struct mesh *m)
{
    char *text = large_call("delete_all", CROWD_BYTES);
    struct call *calls[CROWD];
    struct apply change = { NULL };

    use_node(m, 0);
    put(m, RULE("route: [{ destination: { host: tools, subset: v1 } }], retries: { attempts: 1 }"));
    for (int i = 0; i < CROWD; i++)
        calls[i] = start(m, (struct ask){ .text = text, .how = "late:4000" });
    mesh_run(m, SECOND);
    apply_start(&change, &m->nodes[0], DENY_DELETE);
    expect(m, most_ended_at_once(m) <= CROWD / 2);
    for (int i = 0; i < CROWD; i++)
        expect(m, strstr(finish(m, calls[i])->proxy_status, "delete_all"));
    mesh_until(m, change.over);
    gs_free(text);
}

#define POOL(limit)                                                                                \
    OBJECT("networking.istio.io", "DestinationRule",                                               \
           "host: tools, subsets: [{ name: v1, labels: { version: v1 } }, "                        \
           "{ name: v2, labels: { version: v2 } }], trafficPolicy: { connectionPool: { "           \
           "tcp: { maxConnections: " limit " }, http: { idleTimeout: 60s } } }")

/* The calls wait for a connection when the policy arrives, and get one before they have had their
 * turn to be read. */
static void
a_call_is_read_before_it_is_sent(struct mesh *m)
{
    char *text = large_call("delete_all", REPLAY_BYTES_MAX / 2);
    struct call *calls[CROWD];

    use_node(m, 0);
    put(m, POOL("100"));
    for (int i = 0; i <= CROWD; i++)
        (void)start(m, (struct ask){ .text = CALL("search"), .how = "late:100" });
    mesh_until(m, m->calls_open == 0); /* these leave idle connections */
    put(m, POOL("1"));
    (void)start(m, (struct ask){ .text = CALL("search"), .how = "late:4000" });
    mesh_run(m, 100 * MS);
    for (int i = 0; i < CROWD; i++)
        calls[i] = start(m, (struct ask){ .text = text });
    mesh_run(m, SECOND);
    put(m, POOL("100") DENY_DELETE);
    for (int i = 0; i < CROWD; i++)
        expect(m, finish(m, calls[i])->arrived == 0);
    mesh_until(m, m->calls_open == 0);
    gs_free(text);
}

#define TWO                                                                                        \
    .where = ONLY_EVERYWHERE,                                                                      \
    .setup = { WHOLE, .nodes = 2, .instances = 2, .identity = "mode: mesh" }

const struct scenario_of_path tool_rule_scenarios[] = {
    { "tools.a_denied_tool_never_runs", a_denied_tool_never_runs, TWO },
    { "tools.a_denied_tool_with_http2", a_denied_tool_never_runs, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 2, .instances = 2, .identity = "mode: mesh",
                 .protocol = WORKLOAD_HTTP2, .clients = HTTP2_CLIENTS } },
    { "tools.a_large_body_is_unreadable", a_large_body_is_unreadable, TWO },
    { "tools.only_what_a_rule_concerns_is_held", only_what_a_rule_concerns_is_held, TWO },
    { "tools.a_list_is_filtered_however_it_ends", a_list_is_filtered_however_it_ends, TWO },
    { "tools.a_dry_run_is_counted_but_denies_nothing", a_dry_run_is_counted_but_denies_nothing,
      TWO },
    { "tools.a_new_policy_spares_other_tools", a_new_policy_spares_other_tools, TWO },
    { "tools.bodies_that_end_together_take_turns", bodies_that_end_together_take_turns, TWO },
    { "tools.a_new_policy_reads_bodies_in_turns", a_new_policy_reads_bodies_in_turns, TWO },
    { "tools.a_call_is_read_before_it_is_sent", a_call_is_read_before_it_is_sent, TWO },
    { "tools.a_retry_is_held", a_retry_is_held, TWO },
    { "tools.a_held_request_fails_over", a_held_request_fails_over, TWO },
    { "tools.a_hold_ends_with_the_newest_snapshot", a_hold_ends_with_the_newest_snapshot,
      .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 2, .instances = 2, .http_checks = true } },
    { "tools.a_mirror_keeps_its_subset_during_a_hold", a_mirror_keeps_its_subset_during_a_hold,
      TWO },
    { "tools.an_offer_of_tls_is_dropped", an_offer_of_tls_is_dropped, TWO },
    { "tools.a_slow_body_is_not_the_fault_of_the_instance",
      a_slow_body_is_not_the_fault_of_the_instance, TWO },
    { "tools.limits_count_by_the_body", limits_count_by_the_body, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 2, .instances = 2, .retries = &by_its_route } },
    { NULL },
};
