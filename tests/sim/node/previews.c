/* previews.c - the preview of security policy, and `gossamer authz suggest`. Node 0 has the callers
 * ann and bob and the instance v1. Node 1 has v2. */
#include <gossamer/base/clock.h>
#include <gossamer/limits/access.h>
#include <gossamer/limits/services.h>
#include <gossamer/seen.h>

#include "mesh/node/api/preview/predict.h"
#include "mesh/model/config/json.h"
#include "mesh/node/history/departure.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/flow.h"
#include "tests/sim/path/trouble.h"

#define OBJECT(kind, metadata, spec)                                                               \
    "---\n{ apiVersion: security.istio.io/v1, kind: " kind ", metadata: { name: " metadata         \
    " }, spec: { " spec " } }\n"
#define POLICY(metadata, spec) OBJECT("AuthorizationPolicy", metadata, spec)
#define ONLY(name) "rules: [{ from: [{ source: { serviceAccounts: [" name "] } }] }]"
#define DRY ", annotations: { istio.io/dry-run: 'true' }"
#define STRICT OBJECT("PeerAuthentication", "tools", "mtls: { mode: STRICT }")
#define CALL(tool) "{\"id\":1,\"method\":\"tools/call\",\"params\":{\"name\":\"" tool "\"}}"
#define HOUR (3600 * SECOND)

enum { ANN = 1000, BOB, EVE };

/* The program would ask the kernel of the machine that runs the simulation. */
bool __wrap_direct_each(const void *capture, seen_call_cb each, void *arg);

bool
__wrap_direct_each(const void *capture GS_UNUSED, seen_call_cb each GS_UNUSED, void *arg GS_UNUSED)
{
    return true;
}

/* Simulated work takes no time. So a scenario can make each decision of a suggestion advance the
 * clock that deadlines read. */
static uint64_t decision_ns, worked_ns;
typeof(gs_clock_ns) __real_gs_clock_ns, __wrap_gs_clock_ns;
typeof(predict_is_admitted) __real_predict_is_admitted, __wrap_predict_is_admitted;

uint64_t
__wrap_gs_clock_ns(void)
{
    return __real_gs_clock_ns() + worked_ns;
}

bool
__wrap_predict_is_admitted(struct predictor *p, const struct seen_call *c, enum predict_path path)
{
    worked_ns += decision_ns;
    return __real_predict_is_admitted(p, c, path);
}

static bool
says(const char *text)
{
    return strstr(operator_response(), text) != NULL;
}

static void
post(struct mesh *m, const char *path, const char *yaml)
{
    struct apply a = { NULL };

    operator_post(&a, &m->nodes[0], path, yaml);
    mesh_until(m, a.over);
    expect(m, a.status == 200);
}

static void
put(struct mesh *m, const char *yaml)
{
    post(m, "/api/v1/apply", yaml);
}

static bool
preview_says(struct mesh *m, const char *yaml, const char *text)
{
    post(m, "/api/v1/apply?dry_run=true", yaml);
    return says(text);
}

/* All calls go to the instance on that node. */
static void
set_up(struct mesh *m, uint32_t node)
{
    converge_within(m, 10 * SECOND);
    m->more_services = "- { name: ann, identity: { uid: 1000 } }\n"
                       "- { name: bob, identity: { uid: 1001 } }\n"
                       "- { name: eve, identity: { uid: 1002 } }\n";
    node_publish(&m->nodes[0]);
    mesh_run(m, SECOND);
    if (m->instance_count > 1)
        put(m, whole_split(100 - 100 * node, 100 * node));
}

/* The status that the caller gets, or 403 for a refusal inside a 200. */
static unsigned
call(struct mesh *m, uint32_t uid, const char *method, const char *path, const char *body)
{
    struct line *l;
    unsigned status;
    char text[512];
    struct call *c = call_new(m, &(struct ask){ .method = method, .how = "ok", .text = body });

    machines.at[0].client_uid = uid;
    l = line_open(m, &m->nodes[0]);
    (void)snprintf(
        text, sizeof(text),
        "%s %s HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n%scontent-length: %zu\r\n\r\n%s", method,
        path, (unsigned long long)c->id, body ? MCP_FIELDS : "", body ? strlen(body) : 0,
        body ?: "");
    line_say(l, text);
    mesh_until(m, l->answers == 1);
    status = message_field(&l->answer, "proxy-status").len > 0 ? 403 : l->answer.status;
    line_close(l);
    return status;
}

static unsigned
get_as(struct mesh *m, uint32_t uid)
{
    return call(m, uid, "GET", "/", NULL);
}

static unsigned
send_as(struct mesh *m, uint32_t uid, const char *body)
{
    return call(m, uid, "POST", "/mcp", body);
}

/* ---- previews ---- */

/* Given  a caller that called once, nearly a day ago, before the instance's node restarted
 * Then   each kind of change that would deny it says so, until its call is older than a day */
static void
a_rare_caller_is_not_forgotten(struct mesh *m)
{
    const char *warning = "would have denied 1 call of default/bob to default/tools:80";
    uint32_t node = (uint32_t)gs_rng_below(&m->rng, 2);

    set_up(m, node);
    expect(m, get_as(m, BOB) == 200 && get_as(m, ANN) == 200 && get_as(m, ANN) == 200);
    whole_restart(&m->nodes[node]);
    converge_within(m, 30 * SECOND);
    machines.at[0].clock_ns = machines.at[1].clock_ns = 23 * (int64_t)HOUR;
    mesh_run(m, 20 * SECOND);
    expect(m, preview_says(m, POLICY("a", ONLY("ann")), warning) && !says("calls of default/ann"));
    expect(
        m,
        says("\"result\":\"denied\",\"tested\":{\"calls\":3,\"open\":0},\"denied\":{\"calls\":1,"));
    put(m, POLICY("a", ONLY("ann")) POLICY("b", ONLY("bob")));
    expect(m, says("\"preview\":{\"result\":\"allowed\""));
    post(m, "/api/v1/delete", POLICY("b", ""));
    expect(m, says(warning) && get_as(m, BOB) == 403);
    expect(m, preview_says(m, POLICY("b", ONLY("bob")), "would have allowed 1 refused call"));
    expect(m, !preview_says(m, POLICY("a", ONLY("ann")), "\"preview\""));
    put(m, whole_split(50, 50));
    expect(m, !says("\"preview\""));
    machines.at[0].clock_ns = machines.at[1].clock_ns = 48 * (int64_t)HOUR;
    mesh_run(m, 20 * SECOND);
    expect(m, preview_says(m, POLICY("a", ""), "\"result\":\"allowed\",\"tested\":{\"calls\":0,"));
}

/* A pool's connections are older than the history, and the process that carries them has been
 * replaced. */
static void
open_connections_count(struct mesh *m)
{
    const char *warning = "would end 2 open connections of default/bob";
    struct process *new;
    struct flow *pool[2];

    set_up(m, 0);
    machines.at[0].client_uid = BOB;
    for (size_t i = 0; i < GS_COUNT(pool); i++)
        pool[i] = flow_hold(m, (struct flow_plan){ .client.bytes = 10 });
    put(m, POLICY("a" DRY, ONLY("ann")));
    put(m, POLICY("other" DRY, ""));
    (void)operator_get(&m->nodes[1], "/api/v1/authz");
    expect(m, says("\"result\":\"would_deny\",\"client\":\"default/bob\",\"requests\":2}"));
    expect(m, preview_says(m, POLICY("a", ONLY("ann")), warning));
    new = whole_take_over(&m->nodes[0]);
    mesh_until(m, m->nodes[0].process == new);
    mesh_run(m, 3 * SECOND);
    (void)operator_get(&m->nodes[1], "/api/v1/authz/suggest");
    expect(m, says("sa/bob") && !says("methods"));
    expect(m, flow_works(m, pool[0]));
    put(m, POLICY("a", ONLY("ann")));
    expect(m, says(warning));
    mesh_until(m, pool[0]->over && pool[1]->over);
    mesh_run(m, 25 * SECOND);
    expect(m, preview_says(m, POLICY("a", ""), "\"tested\":{\"calls\":2,\"open\":0}"));
}

/* The node opens a connection for a client that is silent at first, and drops it when the request
 * arrives. */
static void
a_slow_client_needs_no_tcp(struct mesh *m)
{
    struct line *l;
    char text[128];

    set_up(m, 0);
    l = line_open_from(m, &m->nodes[0], &m->nodes[0].outbounds[1]);
    mesh_run(m, 5 * SECOND);
    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                   (unsigned long long)call_new(m, &(struct ask){ .how = "ok" })->id);
    line_say(l, text);
    mesh_until(m, l->answers == 1);
    line_close(l);
    expect(m, preview_says(m, POLICY("a", "rules: [{ to: [{ operation: { methods: [GET] } }] }]"),
                           "\"result\":\"allowed\",\"tested\":{\"calls\":1,"));
}

static const char *const views_of_the_past[] = { "/api/v1/why",
                                                 "/api/v1/why?since=5m",
                                                 "/api/v1/why?slow=true",
                                                 "/api/v1/why?id=8df1f354",
                                                 "/api/v1/events?mesh=true",
                                                 "/api/v1/stat?mesh=true&until=1s",
                                                 NULL };
static const char *const views_of_the_present[] = { "/api/v1/why?open=true", "/api/v1/tap?id=1",
                                                    NULL };

/* Each view must name n1 as missing for this reason. If `why` is NULL, it must name no node. */
static void
expect_named(struct mesh *m, const char *const *views, const char *why)
{
    char text[64] = "\"missing\":[]";

    if (why)
        (void)snprintf(text, sizeof(text), "\"n1\",\"why\":\"%s", why);
    for (; *views; views++)
        expect(m, strstr(operator_get(&m->nodes[0], *views), text));
}

static void
a_silent_node_delays_no_change(struct mesh *m)
{
    uint64_t began_ns;

    set_up(m, 1);
    expect(m, get_as(m, BOB) == 200);
    trouble_hang(m, 1, true);
    began_ns = machines.now_ns;
    post(m, "/api/v1/apply?wait=0ms", POLICY("a", ONLY("ann")));
    /* The rest is the time of the disk, and one tick for the confirmation. */
    expect(m, machines.now_ns - began_ns < (PREVIEW_MS + 50) * MS);
    expect(m, says("\"preview\":{\"result\":\"unknown\"") && says("on these nodes: n1"));
    trouble_hang(m, 1, false);
    converge_within(m, 30 * SECOND);
    node_kill(&m->nodes[1]);
    mesh_run(m, 60 * SECOND);
    expect(m, preview_says(m, STRICT, "n1 (it is not running)"));
    (void)operator_get(&m->nodes[0], "/api/v1/authz/suggest");
    expect(m, says("Missing: the calls to instances on node n1") && says("\"objects\":0"));
    expect_named(m, views_of_the_past, "is not running");
    expect_named(m, views_of_the_present, "is not running");
    node_start(&m->nodes[1]);
}

#define BOB_IS_DENIED "would have denied 1 call of default/bob to default/tools:80"
#define ONLY_ANN_AT_V2 POLICY("a", "selector: { matchLabels: { version: v2 } }, " ONLY("ann"))
#define TO(subset) "route: [{ destination: { host: tools, subset: " subset " } }]"
#define V2_FOR_TESTERS                                                                             \
    "apiVersion: networking.istio.io/v1\nkind: VirtualService\nmetadata: { name: tools }\n"        \
    "spec: { hosts: [tools], http: [{ match: [{ headers: { x-tester: { exact: a } } }], " TO(      \
        "v2") " }, { " TO("v1") " }] }\n"

/* Given  bob's only call went to v1
 * Then   a policy for v2 denies it in the preview, if and only if his next call may go there */
static void
the_next_call_reaches_the_present_instances(struct mesh *m)
{
    const char *allowed = "\"preview\":{\"result\":\"allowed\"";

    set_up(m, 0);
    expect(m, get_as(m, BOB) == 200);
    expect(m, preview_says(m, ONLY_ANN_AT_V2, allowed));
    put(m, V2_FOR_TESTERS);
    expect(m, preview_says(m, ONLY_ANN_AT_V2, allowed));
    put(m, whole_split(90, 10));
    expect(m, preview_says(m, ONLY_ANN_AT_V2, BOB_IS_DENIED));
    put(m, whole_split(0, 100));
    expect(m, preview_says(m, ONLY_ANN_AT_V2, BOB_IS_DENIED) && says("labels version=v2"));
    m->instances[0].listed = false;
    mesh_publish(m);
    mesh_run(m, 3 * SECOND);
    expect(m, preview_says(m, ONLY_ANN_AT_V2, BOB_IS_DENIED));
    post(m, "/api/v1/apply?force=true", V2_FOR_TESTERS);
    expect(m, preview_says(m, ONLY_ANN_AT_V2, "\"preview\":{\"result\":\"unknown\""));
    post(m, "/api/v1/delete", V2_FOR_TESTERS);
    expect(m, preview_says(m, ONLY_ANN_AT_V2, BOB_IS_DENIED));
    /* Once he has called v2, only that call is counted. */
    expect(m, get_as(m, BOB) == 200 && preview_says(m, ONLY_ANN_AT_V2, BOB_IS_DENIED));
}

/* ---- machines that are gone ---- */

static void
pass_hours(struct mesh *m, int64_t hours)
{
    mesh_run(m, 11 * SECOND); /* the history takes the latest calls */
    for (uint32_t i = 0; i < m->node_count; i++)
        machines.at[i].clock_ns += hours * (int64_t)HOUR;
    mesh_run(m, 20 * SECOND);
}

static void
replace(struct mesh *m, struct node *n)
{
    uint32_t starts = n->starts;

    whole_replace(n);
    mesh_until(m, n->starts > starts);
    converge_within(m, 30 * SECOND);
    mesh_run(m, 3 * SECOND);
}

/* Given  bob's only call was ten hours before its instance's machine left
 * When   all other machines are replaced too, one after the other
 * Then   previews and suggestions have that call once, until it is a day old. `stat` and `edges`
 *        name the machine for the periods in which it ran */
static void
a_node_that_leaves_hands_over_its_calls(struct mesh *m)
{
    set_up(m, 1);
    expect(m, get_as(m, BOB) == 200);
    pass_hours(m, 10);
    replace(m, &m->nodes[1]);
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/edges"), "\"n1\",\"why\":\"has left"));
    expect_named(m, views_of_the_past, "has left");
    expect_named(m, views_of_the_present, NULL);
    pass_hours(m, 2);
    for (uint32_t i = 0; i < m->node_count; i++)
        replace(m, &m->nodes[i]);
    node_stop(&m->nodes[0]);
    node_start(&m->nodes[0]);
    converge_within(m, 30 * SECOND);
    expect(m, preview_says(m, POLICY("a", ONLY("ann")), BOB_IS_DENIED) && says("\"missing\":[]"));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/authz/suggest"), "sa/bob"));
    expect(m, !strstr(operator_get(&m->nodes[0], "/api/v1/authz/suggest?since=11h"), "sa/bob"));
    pass_hours(m, 13);
    expect(m, preview_says(m, POLICY("a", ONLY("ann")), "\"result\":\"allowed\""));
    expect(m, !strstr(operator_get(&m->nodes[0], "/api/v1/stat?mesh=true&since=1h"), "has left"));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/stat?mesh=true&since=20h"), "has left"));
}

/* On Kubernetes, a machine that is removed only gets SIGTERM. If it does return, its calls must not
 * count twice. */
static void
a_node_that_stops_hands_over_its_calls(struct mesh *m)
{
    set_up(m, 1);
    expect(m, get_as(m, BOB) == 200);
    node_stop(&m->nodes[1]);
    mesh_run(m, 60 * SECOND);
    expect(m, preview_says(m, POLICY("a", ONLY("ann")), BOB_IS_DENIED) && says("\"missing\":[]"));
    node_start(&m->nodes[1]);
    converge_within(m, 30 * SECOND);
    expect(m, preview_says(m, POLICY("a", ONLY("ann")), BOB_IS_DENIED));
    node_kill(&m->nodes[1]);
    mesh_run(m, 60 * SECOND);
    expect(m, preview_says(m, POLICY("a", ONLY("ann")), "n1 (it is not running)"));
    node_start(&m->nodes[1]);
}

static void
a_silent_keeper_delays_no_stop(struct mesh *m)
{
    uint64_t began_ns;

    set_up(m, 1);
    expect(m, get_as(m, BOB) == 200);
    mesh_run(m, 1200 * SECOND); /* the other nodes close their idle connections */
    trouble_cut_off(m, 2, true);
    began_ns = machines.now_ns;
    node_stop(&m->nodes[1]);
    expect(m, machines.now_ns - began_ns < 3 * SECOND); /* two of them are for its announcement */
    trouble_cut_off(m, 2, false);
    mesh_run(m, 60 * SECOND);
    expect(m, preview_says(m, POLICY("a", ONLY("ann")), BOB_IS_DENIED));
    node_start(&m->nodes[1]);
}

/* The machine vanishes, and is forgotten at once, as when its Node is deleted. The node that is
 * asked starts only afterwards. */
static void
a_forgotten_node_is_named_for_a_day(struct mesh *m)
{
    struct apply forget = { NULL };

    set_up(m, 1);
    expect(m, get_as(m, BOB) == 200);
    node_kill(&m->nodes[1]);
    mesh_until(m, process_members(m->nodes[0].process) == 1);
    for (int tries = 0; tries < 60 && forget.status != 200; tries++) {
        mesh_run(m, SECOND);
        operator_post(&forget, &m->nodes[0], "/api/v1/forget?node=n1", "{}");
        mesh_until(m, forget.over);
    }
    expect(m, forget.status == 200);
    disk_lose(m->nodes[1].machine);
    node_start(&m->nodes[1]);
    converge_within(m, 30 * SECOND);
    replace(m, &m->nodes[0]);
    expect(m,
           preview_says(m, POLICY("a", ""), "\"result\":\"unknown\"") && says("n1 (it has left)"));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/authz/suggest"), "on node n1, because"));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/edges?since=1h"), "\"n1\""));
    pass_hours(m, 25);
    expect(m, preview_says(m, POLICY("a", ""), "\"result\":\"allowed\""));
}

/* Node 1 is limited. It reports this call as that of a full node, and then vanishes. */
static bool
is_believed(struct mesh *m, const char *key)
{
    struct departure d = { .name = GS_SLICE("n9"), .has_calls = true };
    struct gs_id id = process_id(m->nodes[1].process);
    struct seen_call c = { .allowed = 1, .last_s = UINT32_MAX };
    GS_BUF_LOCAL(calls, 1024);
    GS_BUF_LOCAL(report, 2048);

    expect(m, seen_read_key(gs_slice_str(key), &c));
    departure_put_call(&c, &(struct seen_call){ .open = 0 }, &calls);
    d.calls = gs_buf_slice(&calls);
    (void)gs_buf_put(&report, &id, sizeof(id));
    (void)gs_buf_put(&report, (char[16]){ 0 }, 16);
    departure_write(&d, &report);
    expect(m, process_post(m->nodes[1].process, m->nodes[0].process, "/api/v1/departure-report",
                           gs_buf_slice(&report), NULL) == 200);
    node_kill(&m->nodes[1]);
    mesh_run(m, 60 * SECOND);
    (void)operator_get(&m->nodes[0], "/api/v1/authz/suggest");
    node_start(&m->nodes[1]);
    converge_within(m, 30 * SECOND);
    return says("sa/eve");
}

static void
a_limited_node_hands_over_only_its_own_calls(struct mesh *m)
{
#define BY_EVE " 80  verified GET empty  spiffe://cluster.local/ns/default/sa/eve"
    set_up(m, 0);
    expect(m, is_believed(m, "default/tools:80 instance" BY_EVE));
    expect(m, !is_believed(m, "default/pay:80 instance" BY_EVE));
    expect(m, !is_believed(m, "default/llm:80 target" BY_EVE));
}

static void
strict_names_plaintext_clients(struct mesh *m)
{
    struct line *l;
    char text[128];

    set_up(m, (uint32_t)gs_rng_below(&m->rng, 2));
    l = line_open_from(m, &m->nodes[1], &m->nodes[0].outbounds[0]);
    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                   (unsigned long long)call_new(m, &(struct ask){ .how = "ok" })->id);
    line_say(l, text);
    mesh_until(m, l->answers == 1);
    line_close(l);
    expect(m, get_as(m, ANN) == 200);
    expect(m, preview_says(m, STRICT, "1 call of a client at 10.0.0.2 without mutual TLS"));
    (void)operator_get(&m->nodes[0], "/api/v1/authz/suggest");
    expect(m, says("only an address could name the caller") && !says("ipBlocks:"));
}

/* ---- suggestions ---- */

/* Returns the suggested policy, with its dry runs turned off if `is_enforced`. */
static const char *
suggestion(struct mesh *m, bool is_enforced)
{
    static char yaml[32768];
    GS_ARENA_LOCAL(arena, 4096);
    const char *json = strchr(operator_get(&m->nodes[0], "/api/v1/authz/suggest"), '{');
    char *flag = yaml;

    (void)snprintf(yaml, sizeof(yaml), "%s",
                   tree_text_or(tree_from_json(gs_slice_str(json), &arena), "suggestion", ""));
    while (is_enforced && (flag = strstr(flag, "\"true\"")))
        memcpy(flag, "\"0\"   ", 6);
    return yaml;
}

static void
use_tools(struct mesh *m)
{
    expect(m, send_as(m, ANN, "{\"id\":1,\"method\":\"initialize\"}") == 200);
    expect(m, send_as(m, ANN, CALL("search")) == 200 && send_as(m, ANN, CALL("fetch")) == 200);
    expect(m, send_as(m, ANN, "{\"id\":1,\"result\":{}}") == 200);
    expect(m, send_as(m, BOB, CALL("search")) == 200);
}

static void
a_suggestion_allows_only_what_was_seen(struct mesh *m)
{
    set_up(m, (uint32_t)gs_rng_below(&m->rng, 2));
    use_tools(m);
    expect(m, send_as(m, BOB, CALL("*")) == 200 && send_as(m, BOB, CALL("f*")) == 200);
    put(m, POLICY("d", "action: DENY, rules: [{ when: [{ key: 'request.headers[mcp-name]', "
                       "values: [drop] }] }]"));
    expect(m, send_as(m, BOB, CALL("drop")) == 403 && send_as(m, BOB, CALL("fe*")) == 200);
    post(m, "/api/v1/delete", POLICY("d", ""));
    expect(m, !strstr(suggestion(m, false), "*\"") &&
                  says("Not allowed: some tool calls of default/bob"));
    put(m, suggestion(m, false));
    use_tools(m);
    expect(m, !strstr(operator_get(&m->nodes[0], "/api/v1/authz"), "would_deny"));
    put(m, suggestion(m, true));
    expect(m, !says("default/ann to") && !says("GS0229"));
    use_tools(m);
    expect(m, call(m, BOB, "DELETE", "/mcp", NULL) == 200 && get_as(m, BOB) == 200);
    expect(m, send_as(m, BOB, CALL("fetch")) == 403 && send_as(m, BOB, CALL("drop")) == 403);
    expect(m,
           send_as(m, ANN, "{\"method\":\"prompts/get\",\"params\":{\"name\":\"search\"}}") == 403);
    expect(m, get_as(m, EVE) == 403 && call(m, ANN, "PUT", "/", NULL) == 403);
    put(m, suggestion(m, false)); /* it must not turn the enforced policy into a dry run */
    expect(m, says("allow-tools.2") && get_as(m, EVE) == 403);
}

/* An honest node gives a principal only to a caller that it has verified. With another source, the
 * text would be printed among the addresses, although nothing has checked that it is one. */
static void
a_suggestion_names_only_verified_callers(struct mesh *m)
{
    set_up(m, 1);
    process_respond_with(m->nodes[1].process,
                         "{\"seen\":[{\"allowed\":1,\"key\":\"default/tools:80 instance 80  "
                         "unidentified GET   spiffe://example.org/ns/default/sa/eve\"}]}");
    expect(m, !strstr(suggestion(m, false), "/sa/eve") && says("no rule could name the caller"));
    process_respond_with(m->nodes[1].process, NULL);
}

static void
a_suggestion_opens_nothing(struct mesh *m)
{
    set_up(m, 1);
    expect(m, get_as(m, EVE) == 200);
    put(m, POLICY("a", "rules: [{ from: [{ source: { serviceAccounts: [ann] } }] }, "
                       "{ from: [{ source: { serviceAccounts: [bob] } }], "
                       "to: [{ operation: { paths: [/] } }] }]"));
    expect(m, get_as(m, ANN) == 200 && get_as(m, BOB) == 200);
    expect(m, strstr(suggestion(m, true), "sa/ann") && says("narrower: some calls of default/bob"));
    put(m, suggestion(m, true));
    expect(m, get_as(m, BOB) == 200 && call(m, BOB, "GET", "/admin", NULL) == 403);
    expect(m, get_as(m, EVE) == 403);
}

/* Only ann may call v2, which nobody has called yet. */
static void
a_suggestion_opens_no_other_version(struct mesh *m)
{
    set_up(m, 0);
    put(m, POLICY("a", "selector: { matchLabels: { version: v2 } }, " ONLY("ann")));
    expect(m, get_as(m, ANN) == 200 && get_as(m, BOB) == 200);
    expect(m, strstr(suggestion(m, true), "sa/ann") && says("selector: the calls of default/bob"));
    put(m, suggestion(m, true));
    put(m, whole_split(0, 100));
    expect(m, get_as(m, ANN) == 200 && get_as(m, BOB) == 403);
}

/* Only ann may call the canary, which does not run. No rule can spare it, so a note has to warn. */
static void
a_suggestion_names_the_policy_of_an_absent_version(struct mesh *m)
{
    set_up(m, 0);
    put(m, POLICY("trial" DRY, "selector: { matchLabels: { version: v4 } }, " ONLY("ann")));
    put(m,
        POLICY("deny", "selector: { matchLabels: { version: v5 } }, action: DENY, " ONLY("eve")));
    expect(m, get_as(m, ANN) == 200);
    expect(m, suggestion(m, true) && !says("may protect a version"));
    put(m, POLICY("absent", "selector: { matchLabels: { track: canary } }, " ONLY("ann")));
    expect(m, suggestion(m, true) && says("default/absent may protect a version"));
    /* This one selects an instance, but another service may have a v2 too. */
    put(m, POLICY("shared", "selector: { matchLabels: { version: v2 } }, " ONLY("ann")));
    expect(m, suggestion(m, true) && says("default/shared may protect a version"));
}

/* Ann has read the card before the records begin. The second suggestion has to keep it readable,
 * although it finds a GET that the first one allows only for some paths. */
static void
a_suggestion_lets_a_client_read_the_card(struct mesh *m)
{
    set_up(m, 1);
    expect(m, send_as(m, ANN, "{\"id\":1,\"method\":\"SendMessage\"}") == 200);
    for (int round = 0; round < 2; round++) {
        const char *yaml = suggestion(m, true);

        expect(m, says("# More than was seen: an agent's card") && !says("Left to the present"));
        expect(m,
               says("before the records begin, so restart them during the dry run: default/ann"));
        put(m, yaml);
        if (round == 1)
            post(m, "/api/v1/delete", POLICY("allow-tools", ""));
        expect(m, call(m, ANN, "GET", "/.well-known/agent-card.json", NULL) == 200);
        expect(m, call(m, ANN, "GET", "/a2a/planner/.well-known/agent.json", NULL) == 200);
        expect(m, get_as(m, ANN) == 403);
        expect(m, call(m, BOB, "GET", "/.well-known/agent-card.json", NULL) == 403);
    }
}

/* Node 1 reports the accounts ann, bob and eve, whose oldest workloads have started in 2001, at an
 * unknown time, and in 2096. The account web is as old as ann, and has made no call since. */
static void
a_suggestion_names_old_callers(struct mesh *m)
{
#define GET_BY(name)                                                                               \
    "{\"allowed\":1,\"key\":\"default/tools:80 instance 80  verified GET empty  "                  \
    "spiffe://cluster.local/ns/default/sa/" name "\"},"
    converge_within(m, 10 * SECOND);
    process_respond_with(
        m->nodes[1].process,
        "{\"seen\":[" GET_BY("ann") GET_BY("bob") GET_BY(
            "eve") "{\"account\":\"default/ann\",\"started\":4000000000000},"
                   "{\"account\":\"default/ann\",\"started\":1000000000000},"
                   "{\"account\":\"default/web\",\"started\":1000000000000},"
                   "{\"account\":\"default/eve\",\"started\":4000000000000},{\"since\":0}]}");
    expect(m, suggestion(m, false) &&
                  says("reach, so restart them during the dry run: default/ann, default/web."));
    expect(m, says("begin, so restart them during the dry run: default/bob"));
    process_respond_with(m->nodes[1].process, NULL);
}

/* The instances of tools have no declared identity, unlike ann. Node 1 reports that bob is like
 * them, and that all three have called. */
static void
a_suggestion_names_callers_that_are_known_by_their_port(struct mesh *m)
{
    set_up(m, 0);
    (void)suggestion(m, false);
    expect(m, !says("until they listen")); /* tools has made no call */
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/seen?workloads=true"),
                     "\"default/tools\",\"started\":0,\"needs_listener\":true"));
    process_respond_with(
        m->nodes[1].process,
        "{\"seen\":[" GET_BY("ann") GET_BY("bob") GET_BY(
            "tools") "{\"account\":\"default/bob\",\"needs_listener\":true},{\"since\":0}]}");
    expect(m,
           suggestion(m, false) && says("identity.cgroup for them: default/bob, default/tools."));
    process_respond_with(m->nodes[1].process, NULL);
}

/* Only node 1 has the provider. If that node is limited, it could have made up the name. */
static void
a_suggestion_covers_uncalled_providers(struct mesh *m)
{
    set_up(m, 0);
    m->more_config = "external: [{ name: spare, targets: ['http://10.0.0.1:9'] }]\n";
    node_publish(&m->nodes[1]);
    mesh_run(m, SECOND);
    put(m, suggestion(m, true));
    (void)suggestion(m, false);
    m->nodes[1].raw_requests++;
    if (m->setup.limited)
        expect(m, says("Left open, because no call was seen: default/spare."));
    else
        expect(m, says("Closed, because") && operator_call(&m->nodes[1], "spare") == 403);
}

static void
a_suggestion_names_a_wider_allow(struct mesh *m)
{
    set_up(m, 1);
    put(m, POLICY("trial" DRY, ONLY("ann")));
    put(m, POLICY("nothing", ""));
    put(m, POLICY("wide", "rules: [{ from: [{ source: { namespaces: [default] } }] }]"));
    expect(m, suggestion(m, true) && says("all that default/wide allows"));
    expect(m, !says("default/trial") && !says("default/nothing"));
}

static void
a_suggestion_leaves_a_standby_open(struct mesh *m)
{
    set_up(m, 0);
    m->more_services = "- { name: spare, port: 80, instances: [{ address: '127.0.0.1:9100', "
                       "health: { enabled: false } }] }\n";
    node_publish(&m->nodes[1]);
    mesh_run(m, SECOND);
    expect(m, strstr(suggestion(m, true), "allow-spare"));
    put(m, "apiVersion: networking.istio.io/v1\nkind: VirtualService\nmetadata: { name: both }\n"
           "spec: { hosts: [both], http: [{ route: [{ destination: { host: tools }, weight: 100 }, "
           "{ destination: { host: spare }, weight: 0 }] }] }\n");
    expect(m, !strstr(suggestion(m, true), "allow-spare") && says("of a route: default/spare."));
}

#define TO_NEXT_RELEASE                                                                            \
    "apiVersion: gateway.networking.k8s.io/v1\nkind: HTTPRoute\nmetadata: { name: tools }\n"       \
    "spec: { parentRefs: [{ group: '', kind: Service, name: tools }], rules: [{ backendRefs: "     \
    "[{ name: tools, port: 80 }, { name: tools-v2, port: 80, weight: 0 }] }] }\n"
#define TARGET(name) "{ kind: Service, name: " name " }"

static void
a_backend_without_the_policy_gets_a_warning(struct mesh *m)
{
    const char *warning = "does not apply to the calls that the route sends to tools";

    set_up(m, 0);
    expect(m, get_as(m, ANN) == 200);
    put(m, suggestion(m, false));
    expect(m, !preview_says(m, TO_NEXT_RELEASE, warning));
    put(m, suggestion(m, true));
    expect(m, preview_says(m, TO_NEXT_RELEASE, warning) && says("sends to tools-v2"));
    put(m, POLICY("allow-tools", "targetRefs: [" TARGET("tools") ", " TARGET("tools-v2") "]"));
    expect(m, !preview_says(m, TO_NEXT_RELEASE, warning));
}

#define BY_VIRTUAL_SERVICE                                                                         \
    "apiVersion: networking.istio.io/v1\nkind: VirtualService\nmetadata: { name: tools }\n"        \
    "spec: { hosts: [tools], http: [{ route: [{ destination: { host: tools }, weight: 100 }, "     \
    "{ destination: { host: tools-v2 }, weight: 0 }] }] }\n"
#define AT(name) "targetRefs: [" TARGET(name) "], "
#define DENY(name, at, who) POLICY(name, AT(at) "action: DENY, " ONLY(who))
#define LOGIN(at)                                                                                  \
    OBJECT("RequestAuthentication", at,                                                            \
           AT(at) "jwtRules: [{ issuer: a, jwksUri: 'https://a.test/k', presence: REQUIRED }]")

static void
a_backend_needs_each_kind_of_policy(struct mesh *m)
{
    const char *warning = "does not apply to the calls that the route sends to tools-v2";

    set_up(m, 0);
    expect(m, preview_says(m, BY_VIRTUAL_SERVICE POLICY("a", AT("tools") ONLY("ann")), warning));
    put(m, BY_VIRTUAL_SERVICE DENY("b", "tools-v2", "eve"));
    expect(m, preview_says(m, POLICY("a", AT("tools") ONLY("ann")), warning));
    expect(m, preview_says(m, DENY("a", "tools", "bob"), warning));
    expect(m, !preview_says(m, DENY("a", "tools", "eve"), warning));
    expect(m, preview_says(m, LOGIN("tools"), warning));
    expect(m, !preview_says(m, LOGIN("tools") LOGIN("tools-v2"), warning));
}

#define IS_UNKNOWN "\"preview\":{\"result\":\"unknown\""
#define IS_ALLOWED "\"preview\":{\"result\":\"allowed\""
#define V1_ON_REQUEST                                                                              \
    "apiVersion: networking.istio.io/v1\nkind: VirtualService\nmetadata: { name: tools }\n"        \
    "spec: { hosts: [tools], http: [{ match: [{ headers: { x-version: { exact: v1 } } }], " TO(    \
        "v1") " }, { " TO("v2") " }] }\n"

/* Bob's only call went to v1. The route leads to v2 with the same change, or before it. */
static void
a_preview_doubts_what_a_route_may_lead_to(struct mesh *m)
{
    set_up(m, 0);
    expect(m, get_as(m, BOB) == 200);
    put(m, V2_FOR_TESTERS);
    expect(m, preview_says(m, V2_FOR_TESTERS ONLY_ANN_AT_V2, IS_ALLOWED));
    expect(m, preview_says(m, V1_ON_REQUEST ONLY_ANN_AT_V2, IS_UNKNOWN));
    put(m, V1_ON_REQUEST);
    expect(m, preview_says(m, V1_ON_REQUEST ONLY_ANN_AT_V2, IS_UNKNOWN));
}

#define BETWEEN(old, new)                                                                          \
    "apiVersion: networking.istio.io/v1\nkind: VirtualService\nmetadata: { name: both }\n"         \
    "spec: { hosts: [both], http: [{ route: [{ destination: { host: tools }, weight: " #old " }, " \
    "{ destination: { host: spare }, weight: " #new " }] }] }\n"

static void
a_preview_follows_a_route_to_another_service(struct mesh *m)
{
    set_up(m, 0);
    expect(m, get_as(m, BOB) == 200);
    m->more_services = "- { name: spare, port: 80, instances: [{ address: '127.0.0.1:9100', "
                       "health: { enabled: false } }] }\n";
    node_publish(&m->nodes[1]);
    mesh_run(m, SECOND);
    put(m, BETWEEN(100, 0));
    expect(m, preview_says(m, POLICY("a", AT("spare") ONLY("ann")), IS_ALLOWED));
    put(m, BETWEEN(0, 100));
    expect(m, preview_says(m, POLICY("a", AT("spare") ONLY("ann")), IS_UNKNOWN));
    expect(m, says("1 call of default/bob to default/spare:80"));
    expect(m, preview_says(m, POLICY("a", AT("spare") ONLY("bob")), IS_ALLOWED));
}

/* Each decision takes 1 ms, and the service "big" needs 2,000 of them. */
static void
a_suggestion_has_a_deadline(struct mesh *m)
{
    GS_BUF_LOCAL(json, 1 << 20);

    set_up(m, 0);
    expect(m, get_as(m, ANN) == 200);
    gs_buf_put_str(&json, "{\"seen\":[");
    for (int i = 0; i < 2000; i++)
        gs_buf_printf(&json,
                      "{\"allowed\":1,\"key\":\"default/big:80 instance 80  verified GET empty  "
                      "spiffe://example.org/ns/default/sa/c%d\"},",
                      i);
    gs_buf_put_str(&json, "{}]}");
    process_respond_with(m->nodes[1].process, gs_buf_cstr(&json));
    decision_ns = MS;
    expect(m, !strstr(suggestion(m, false), "allow-big") && says("allow-tools"));
    expect(m, says("took too long to test: default/big."));
    expect(m, worked_ns < (SUGGEST_SERVICE_MS + 10) * MS);
    decision_ns = worked_ns = 0;
    process_respond_with(m->nodes[1].process, NULL);
}

static void
invented_tools_are_bounded(struct mesh *m)
{
    char body[128];
    unsigned names = 0;

    set_up(m, 1);
    for (unsigned i = 0; i < 3 * STAT_NAMES_MAX; i++) {
        (void)snprintf(body, sizeof(body), CALL("t%u"), i);
        expect(m, send_as(m, EVE, body) == 200);
    }
    expect(m, get_as(m, ANN) == 200);
    for (const char *at = suggestion(m, false); (at = strstr(at, "- \"t")); at++)
        names++;
    expect(m, names > 0 && names <= STAT_NAMES_MAX && says("beyond the limit") && says("sa/ann"));
}

static void
a_limited_node_speaks_only_of_its_services(struct mesh *m)
{
    set_up(m, 0);
    process_respond_with(m->nodes[1].process,
                         "{\"seen\":[{\"key\":\"default/pay:80 instance 80  verified GET empty  "
                         "spiffe://cluster.local/node/n1\",\"allowed\":1},"
                         "{\"key\":\"default/llm:80 target 80  verified GET empty  "
                         "spiffe://cluster.local/node/n1\",\"allowed\":1},"
                         "{\"key\":\"default/tools:80 instance 80  verified GET empty  "
                         "spiffe://cluster.local/ns/default/sa/ann\",\"allowed\":1}]}");
    expect(m, !strstr(suggestion(m, false), "node/n1") && says("sa/ann") && says("\"left_out\":2"));
    process_respond_with(m->nodes[1].process, "{\"seen\":[{\"key\":\"default/tools:80\"}]}");
    expect(m, preview_says(m, STRICT, "n1 (it has sent an invalid response)"));
    process_respond_with(m->nodes[1].process, NULL);
}

#define SCENARIO(name, ...) SCENARIO_OF(2, name, __VA_ARGS__)
#define SCENARIO_OF(count, name, ...)                                                              \
    {                                                                                              \
        "preview." #name, name, .where = ONLY_EVERYWHERE, .setup = {                               \
            WHOLE,                                                                                 \
            .nodes = count,                                                                        \
            .identity = "mode: mesh",                                                              \
            __VA_ARGS__                                                                            \
        }                                                                                          \
    }

const struct scenario_of_path preview_scenarios[] = {
    SCENARIO(a_rare_caller_is_not_forgotten, .instances = 2),
    SCENARIO(open_connections_count, .instances = 1, .protocol = WORKLOAD_TCP),
    SCENARIO(a_slow_client_needs_no_tcp, .instances = 1, .protocol = WORKLOAD_AUTO),
    SCENARIO(a_silent_node_delays_no_change, .instances = 2),
    SCENARIO(the_next_call_reaches_the_present_instances, .instances = 2),
    SCENARIO_OF(4, a_node_that_leaves_hands_over_its_calls, .instances = 2),
    SCENARIO(a_node_that_stops_hands_over_its_calls, .instances = 2),
    SCENARIO_OF(3, a_silent_keeper_delays_no_stop, .instances = 2),
    SCENARIO_OF(3, a_forgotten_node_is_named_for_a_day, .instances = 2),
    SCENARIO(a_limited_node_hands_over_only_its_own_calls, .instances = 1, .limited = 1),
    SCENARIO(strict_names_plaintext_clients, .instances = 2),
    SCENARIO(a_suggestion_allows_only_what_was_seen, .instances = 2),
    SCENARIO(a_suggestion_names_only_verified_callers, .instances = 2),
    SCENARIO(a_suggestion_opens_nothing, .instances = 2),
    SCENARIO(a_suggestion_opens_no_other_version, .instances = 2),
    SCENARIO(a_suggestion_names_the_policy_of_an_absent_version, .instances = 2),
    SCENARIO(a_suggestion_lets_a_client_read_the_card, .instances = 2),
    SCENARIO(a_suggestion_names_old_callers, .instances = 2),
    SCENARIO(a_suggestion_names_callers_that_are_known_by_their_port, .instances = 2),
    SCENARIO(a_suggestion_covers_uncalled_providers, .instances = 2),
    { "preview.a_limited_nodes_provider_is_only_named", a_suggestion_covers_uncalled_providers,
      .where = ONLY_EVERYWHERE, .setup = { WHOLE, .nodes = 2, .instances = 1, .limited = 1 } },
    SCENARIO(a_suggestion_names_a_wider_allow, .instances = 2),
    SCENARIO(a_suggestion_leaves_a_standby_open, .instances = 2),
    SCENARIO(a_backend_without_the_policy_gets_a_warning, .instances = 2),
    SCENARIO(a_backend_needs_each_kind_of_policy, .instances = 2),
    SCENARIO(a_preview_doubts_what_a_route_may_lead_to, .instances = 2),
    SCENARIO(a_preview_follows_a_route_to_another_service, .instances = 2),
    SCENARIO(a_suggestion_has_a_deadline, .instances = 2),
    SCENARIO(invented_tools_are_bounded, .instances = 2),
    SCENARIO(a_limited_node_speaks_only_of_its_services, .instances = 1, .limited = 1),
    { NULL },
};
