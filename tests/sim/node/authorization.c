/* authorization.c - policies hold on every way to an instance.
 * Node 0 has the instance v1, node 1 has v2. */
#include "tests/sim/node/operator.h"
#include "tests/sim/node/whole.h"

#define OBJECT(group, kind, spec)                                                                  \
    "---\n{ apiVersion: " group ".istio.io/v1, kind: " kind                                        \
    ", metadata: { name: tools }, spec: { " spec " } }\n"
#define POLICY(spec) OBJECT("security", "AuthorizationPolicy", spec)
#define FROM(fields) POLICY("rules: [{ from: [{ source: { " fields " } }] }]")
#define DENY(fields) POLICY("action: DENY, rules: [{ from: [{ source: { " fields " } }] }]")
#define RULE(fields)                                                                               \
    OBJECT("networking", "VirtualService", "hosts: [tools], http: [{ " fields " }]")
#define TO(subset) "route: [{ destination: { host: tools, subset: " subset " } }]"
#define UPGRADE "connection: upgrade\r\nupgrade: echo\r\n"

/* To node 0, from the machine of a node. Returns when the response begins. */
static struct line *
request_from(struct mesh *m, uint32_t machine, const char *how, const char *fields)
{
    struct line *l = line_open_from(m, &m->nodes[machine], &m->nodes[0].outbounds[0]);
    char text[256];

    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n%s\r\n",
                   (unsigned long long)call_new(m, &(struct ask){ .how = how })->id, fields);
    line_say(l, text);
    mesh_until(m, l->heard > 0);
    return l;
}

static unsigned
status_from(struct mesh *m, uint32_t machine)
{
    struct line *l = request_from(m, machine, "ok", "gossamer-client: 192.0.2.1\r\n");
    unsigned status;

    mesh_until(m, l->answers == 1);
    status = l->answer.status;
    line_close(l);
    return status;
}

static void
put(struct mesh *m, const char *yaml)
{
    expect(m, apply(&m->nodes[gs_rng_below(&m->rng, 2)], yaml) == 200);
}

static void
another_host_has_no_principal(struct mesh *m)
{
    char ip[GS_ADDR_TEXT], by_address[512];

    converge_within(m, 10 * SECOND);
    (void)snprintf(by_address, sizeof(by_address), FROM("ipBlocks: [%s]"),
                   gs_addr_ip_text(&m->nodes[1].machine->address, ip));
    for (uint32_t remote = 0; remote < 2; remote++) {
        put(m, whole_split(100 - 100 * remote, 100 * remote));
        put(m, OBJECT("security", "PeerAuthentication", "") FROM("principals: ['*']"));
        expect(m, status_from(m, 1) == 403 && status_from(m, 0) == 200);
        expect(m, message_field(&m->last_request, "x-forwarded-client-cert").len > 0);
        put(m, by_address);
        expect(m, status_from(m, 0) == 403 && status_from(m, 1) == 200);
        expect(m, message_field(&m->last_request, "x-forwarded-client-cert").len == 0);
        put(m, OBJECT("security", "PeerAuthentication", "mtls: { mode: STRICT }")
                   POLICY("rules: [{}]"));
        expect(m, status_from(m, 1) == 403 && status_from(m, 0) == 200);
    }
}

static void
add_services(struct mesh *m, const char *yaml)
{
    m->more_services = yaml;
    node_publish(&m->nodes[0]);
    mesh_run(m, SECOND);
}

/* The machine does not report the user of the client's socket. */
static unsigned
status_of_unknown_user(struct mesh *m, const char *policy)
{
    put(m, policy);
    add_services(m, "- { name: agent, identity: { uid: 1000 } }\n");
    machines.at[0].hides_clients = true;
    return status_from(m, 0);
}

static unsigned
status_of_user(struct mesh *m, uint32_t uid)
{
    machines.at[0].client_uid = uid;
    return status_from(m, 0);
}

static bool
check_reports(struct mesh *m, const char *text)
{
    return strstr(operator_get(&m->nodes[0], "/api/v1/check"), text) != NULL;
}

/* No file names the instance's user, and no health check fails in between. */
static void
the_first_listener_keeps_the_port(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    put(m, FROM("principals: [cluster.local/ns/default/sa/tools]"));
    machines.at[0].listener_uid = 2000;
    mesh_run(m, 3 * SECOND);
    expect(m, status_of_user(m, 2000) == 200 && status_of_user(m, 31337) == 403);
    machines.at[0].listener_uid = 31337;
    mesh_run(m, 10 * SECOND);
    expect(m, status_of_user(m, 31337) == 403 && check_reports(m, "(user 31337, not 2000)"));
    (void)whole_take_over(&m->nodes[0]); /* the operator accepts the new user */
    mesh_run(m, 10 * SECOND);
    expect(m, status_of_user(m, 31337) == 200 && status_of_user(m, 2000) == 403);
}

static void
another_user_listens(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    machines.at[0].listener_uid = 2000;
    add_services(m, "- { name: pay, identity: { uid: 2000 },\n"
                    "    instances: [{ address: '10.0.0.1:9000' }] }\n");
    expect(m, !check_reports(m, "another user"));
    machines.at[0].listener_uid = 31337;
    mesh_run(m, 3 * SECOND);
    expect(m, check_reports(m, "pay at 10.0.0.1:9000 (user 31337, not 2000)"));
}

/* At a local and a remote instance. After a reload, no stream of the old account is reused. */
static void
the_principal_has_the_service_account(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    put(m, FROM("principals: [cluster.local/ns/default/sa/robots]"));
    for (uint32_t remote = 0; remote < 2; remote++) {
        put(m, whole_split(100 - 100 * remote, 100 * remote));
        add_services(m, "- { name: agent, identity: { uid: 1000 } }\n");
        expect(m, status_of_user(m, 1000) == 403);
        add_services(m, "- { name: agent, identity: { uid: 1000, service_account: robots } }\n");
        expect(m, status_of_user(m, 1000) == 200 && status_of_user(m, 1001) == 403);
        add_services(m, "");
        expect(m, status_of_user(m, 1000) == 403);
    }
}

static void
an_unknown_user_may_be_anyone(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    for (uint32_t remote = 0; remote < 2; remote++) {
        put(m, whole_split(100 - 100 * remote, 100 * remote));
        expect(m, status_of_unknown_user(m, DENY("namespaces: [default]")) == 403);
        expect(m, status_from(m, 1) == 200);
        expect(m, status_of_unknown_user(m, FROM("notPrincipals: ['*/agent']")) == 403);
        expect(m, status_of_unknown_user(m, FROM("principals: ['*']")) == 403);
        expect(m, status_of_unknown_user(m, DENY("ipBlocks: [192.0.2.1]")) == 200);
    }
}

static void
no_rule_leads_around_it(struct mesh *m)
{
    static const char *const rules[] = {
        RULE(TO("v2") ", rewrite: { uri: /admin/ }"),
        RULE(TO("v1") ", rewrite: { uri: /admin/ }, mirror: { host: tools, subset: v2 }"),
        RULE("route: [{ destination: { host: tools } }], rewrite: { uri: /admin/ }"),
    };
    struct call *delayed;

    converge_within(m, 10 * SECOND);
    put(m, whole_split(50, 50));
    put(m, RULE(TO("v2") ", rewrite: { uri: /admin/ }, "
                         "fault: { delay: { fixedDelay: 2s, percentage: { value: 100 } } }"));
    delayed = ask_start(m, &(struct ask){ .node = &m->nodes[1] });
    mesh_run(m, 100 * MS);
    put(m, POLICY("selector: { matchLabels: { version: v2 } }, action: DENY, "
                  "rules: [{ to: [{ operation: { paths: [/admin/call] } }] }]"));
    mesh_until(m, delayed->over);
    expect(m, delayed->status == 403);
    for (size_t i = 0; i < GS_COUNT(rules); i++) {
        put(m, rules[i]);
        for (uint32_t k = 0; k < 6; k++) {
            struct ask a = { .node = &m->nodes[k % 2], .how = i == 2 ? "reset" : "ok" };

            expect(m, ask(m, &a)->status == (i == 1 ? 200 : 403));
        }
    }
    expect(m, node_counters(&m->nodes[1]).mirrors_total > 0 && m->instances[1].asked == 0);
    node_kill(&m->nodes[1]);
    node_start(&m->nodes[1]);
    converge_within(m, 30 * SECOND);
    put(m, rules[0]);
    expect(m, get(m)->status == 403);
}

static void
a_new_policy_closes_what_it_forbids(struct mesh *m)
{
    struct line *good[2], *bad[4];
    struct call *waiting[2];

    converge_within(m, 10 * SECOND);
    for (uint32_t i = 0; i < 2; i++) {
        put(m, whole_split(100 - 100 * i, 100 * i));
        good[i] = request_from(m, 0, "switch", UPGRADE);
        bad[i] = request_from(m, 0, "switch", UPGRADE "bad: 1\r\n");
        bad[2 + i] = request_from(m, 0, "dribble:400", "bad: 1\r\n");
        waiting[i] = ask_start(m, &(struct ask){ .how = "hang", .fields = "bad: 1\r\n" });
        mesh_until(m, waiting[i]->arrived == 1);
    }
    put(m, POLICY("rules: [{ when: [{ key: 'request.headers[bad]', notValues: ['*'] }] }]"));
    mesh_run(m, 100 * MS);
    for (size_t i = 0; i < GS_COUNT(bad); i++) {
        expect(m, bad[i]->ended && bad[i]->how == STREAM_RESET);
        line_close(bad[i]);
    }
    for (size_t i = 0; i < GS_COUNT(good); i++) {
        expect(m, !good[i]->ended && waiting[i]->status == 403);
        line_close(good[i]);
    }
    expect(m, node_stat(&m->nodes[0]).refused == 6 && node_stat(&m->nodes[0]).failed == 0);
}

/* The policy is on the other node, which can only reset the streams. */
static void
a_denial_ejects_nothing(struct mesh *m)
{
    struct line *streams[8];

    converge_within(m, 10 * SECOND);
    put(m, whole_split(0, 100));
    for (size_t i = 0; i < GS_COUNT(streams); i++)
        streams[i] = request_from(m, 0, "dribble:400", "");
    put(m, POLICY(""));
    mesh_run(m, 100 * MS);
    for (size_t i = 0; i < GS_COUNT(streams); i++) {
        expect(m, streams[i]->ended && status_from(m, 0) == 403);
        line_close(streams[i]);
    }
    expect(m, !node_ejects(&m->nodes[0], &m->instances[1]));
}

static bool
is_seen_as(struct mesh *m, uint32_t uid, const char *path)
{
    return status_of_user(m, uid) == 200 &&
           gs_slice_ends(message_field(&m->last_request, "x-forwarded-client-cert"),
                         gs_slice_str(path));
}

/* Given  two accounts and the node itself, which call an instance on another node in turns
 * Then   they share one connection, the instance sees each one's own principal, and a new policy
 *        ends the open call of only the account that it denies */
static void
accounts_share_a_connection(struct mesh *m)
{
    struct call *open[2];
    uint64_t connects;

    converge_within(m, 10 * SECOND);
    put(m, whole_split(0, 100));
    add_services(m, "- { name: ann, identity: { uid: 1000 } }\n"
                    "- { name: bob, namespace: other, identity: { uid: 1001 } }\n");
    expect(m, status_of_user(m, 1002) == 200);
    connects = node_counters(&m->nodes[0]).mesh_connects;
    for (int i = 0; i < 2; i++) {
        expect(m, is_seen_as(m, 1000, ";URI=spiffe://cluster.local/ns/default/sa/ann"));
        expect(m, is_seen_as(m, 1001, ";URI=spiffe://cluster.local/ns/other/sa/bob"));
        expect(m, is_seen_as(m, 1002, ";URI=spiffe://cluster.local/node/n0"));
    }
    for (uint32_t i = 0; i < 2; i++) {
        machines.at[0].client_uid = 1000 + i;
        open[i] = ask_start(m, &(struct ask){ .how = "late:5000" });
        mesh_until(m, open[i]->arrived == 1);
    }
    put(m, DENY("namespaces: [other]"));
    mesh_until(m, m->calls_open == 0);
    expect(m, open[0]->status == 200 && open[1]->status == 403);
    expect(m, node_counters(&m->nodes[0]).mesh_connects == connects);
}

#define TWO                                                                                        \
    .where = ONLY_EVERYWHERE,                                                                      \
    .setup = { WHOLE, .nodes = 2, .instances = 2, .identity = "mode: mesh" }

const struct scenario_of_path authorization_scenarios[] = {
    { "authz.another_host_has_no_principal", another_host_has_no_principal, TWO },
    { "authz.an_unknown_user_may_be_anyone", an_unknown_user_may_be_anyone, TWO },
    { "authz.the_first_listener_keeps_the_port", the_first_listener_keeps_the_port, TWO },
    { "authz.the_principal_has_the_service_account", the_principal_has_the_service_account, TWO },
    { "authz.accounts_share_a_connection", accounts_share_a_connection, TWO },
    { "authz.a_denial_ejects_nothing", a_denial_ejects_nothing, TWO },
    { "authz.another_user_listens", another_user_listens, TWO },
    { "authz.no_rule_leads_around_it", no_rule_leads_around_it, TWO },
    { "authz.a_new_policy_closes_what_it_forbids", a_new_policy_closes_what_it_forbids, TWO },
    { NULL },
};
