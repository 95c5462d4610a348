/* contained.c - what a compromised limited node cannot do above gossip and TLS. Most attacks run
 * twice: they must succeed when the attackers are full nodes.
 *
 * Node 0 is full, and has the first instance.
 * Nodes 1 and 2 are the attackers, and share an invite.
 * With four nodes, node 0 has another invite, and node 3 is full. */
#include <stdlib.h>

#include <gossamer/base/cursor.h>
#include <gossamer/base/clock.h>
#include <gossamer/gossip.h>
#include <gossamer/model.h>
#include <gossamer/spending.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/requests.h>
#include <gossamer/limits/spending.h>

#include "mesh/features/cost/ledger.h"
#include "mesh/model/config/config.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/evidence_wire.h"
#include "mesh/node/peers/survey.h"
#include "proxy/mesh.h"
#include "proxy/state/local.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/server.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/node/wiretap.h"
#include "tests/sim/path/flow.h"

#define TERMS "agents 2 default/tools,default/agent"
#define OBJECT(api, kind, spec)                                                                    \
    "---\n{ apiVersion: " api "/v1, kind: " kind ", metadata: { name: tools }, spec: { " spec      \
    " } }\n"
#define FROM(fields)                                                                               \
    OBJECT("security.istio.io", "AuthorizationPolicy",                                             \
           "rules: [{ from: [{ source: { " fields " } }] }]")
#define BUDGET                                                                                     \
    OBJECT("gossamer.dev", "RateLimit",                                                            \
           "host: tools, scope: mesh, limits: [{ name: all, requests: 10, reset: monthly, "        \
           "per: { caller: true } }]")
#define OUTLIERS                                                                                   \
    OBJECT("networking.istio.io", "DestinationRule",                                               \
           "host: tools, trafficPolicy: { outlierDetection: { consecutive5xxErrors: 2, "           \
           "maxEjectionPercent: 100 } }")
#define LIST "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA" /* of one version */
#define TEXT(...) text_of((char[512]){ 0 }, __VA_ARGS__)

enum role { FULL, LIMITED };

static const char *text_of(char out[512], const char *fmt, ...) GS_PRINTF(2, 3);

static const char *
text_of(char out[512], const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(out, 512, fmt, ap);
    va_end(ap);
    return out;
}

static struct process *
at(const struct mesh *m, uint32_t node)
{
    return m->nodes[node].process;
}

static const char *
id_of(const struct mesh *m, uint32_t node, char out[GS_ID_TEXT])
{
    struct gs_id id = process_id(at(m, node));

    return gs_id_text(&id, out);
}

static bool
shows(struct mesh *m, uint32_t node, const char *path, const char *text)
{
    return strstr(operator_get(&m->nodes[node], path), text) != NULL;
}

static unsigned
post(struct mesh *m, uint32_t node, const char *path, const char *body)
{
    struct apply a = { NULL };

    operator_post(&a, &m->nodes[node], path, body);
    mesh_until(m, a.over);
    return a.status;
}

static unsigned
call_from(struct mesh *m, uint32_t node)
{
    return ask(m, &(struct ask){ .node = &m->nodes[node] })->status;
}

static uint32_t
full_node(const struct mesh *m)
{
    return m->node_count == 4 ? 3 : 0;
}

static unsigned
change(struct mesh *m, const char *yaml)
{
    return apply(&m->nodes[full_node(m)], yaml);
}

/* Returns the role of the attackers. */
static enum role
begin(struct mesh *m)
{
    if (strcmp(m->setup.identity, WHOLE_FILES) == 0) {
        for (uint32_t i = 0; i < m->node_count; i++)
            whole_issue(i, (uint8_t)(2 + i), 0);
        mesh_run(m, 2 * SECOND); /* they had refused to start without certificates */
    }
    converge_within(m, 20 * SECOND);
    return m->nodes[1].terms ? LIMITED : FULL;
}

/* ---- evidence and usage ---- */

/* Both attackers publish it about the first instance. */
static void
report(struct mesh *m, struct observation o)
{
    struct gs_buf value;

    o.endpoint =
        trackers_evidence(m->nodes[0].trackers, node_tracker_number(&m->nodes[0], &m->instances[0]))
            ->id;
    gs_buf_init(&value, 256);
    evidence_wire_put(&value, &o, 0);
    wiretap_start();
    for (uint32_t i = 1; i <= 2; i++)
        process_put_own(at(m, i), MODEL_KIND_EVIDENCE, "evidence", gs_buf_slice(&value));
    mesh_run(m, SECOND);
    expect(m, wiretap_has(0, value.ptr, value.len));
    expect(m, process_has_record(at(m, 0), at(m, 1), "evidence"));
    expect(m, process_has_record(at(m, 0), at(m, 2), "evidence"));
    wiretap_stop();
    gs_buf_fini(&value);
}

static bool
uses_first_instance(struct mesh *m, uint32_t node)
{
    uint32_t before = m->instances[0].asked;

    for (int i = 0; i < 40 && m->instances[0].asked == before; i++)
        (void)call_from(m, node);
    return m->instances[0].asked > before;
}

static void
cool_downs_and_recoveries(struct mesh *m)
{
    enum role role = begin(m);

    expect(m, change(m, OUTLIERS) == 200);
    report(m, (struct observation){ OBSERVED_COOLING, .until_ms = 5000 });
    expect(m, uses_first_instance(m, 0) == (role == LIMITED) && !uses_first_instance(m, 2));
    mesh_run(m, 5 * SECOND);
    instance_mood(&m->instances[0], "503");
    for (int i = 0; i < 100 && !node_ejects(&m->nodes[0], &m->instances[0]); i++)
        (void)call_from(m, 0);
    expect(m, !uses_first_instance(m, 0));
    report(m, (struct observation){ OBSERVED_RECOVERY, .until_ms = 5000 });
    expect(m, uses_first_instance(m, 0) == (role == FULL));
}

static void
evidence(struct mesh *m)
{
    enum role role = begin(m);

    expect(m, change(m, OUTLIERS) == 200);
    report(m, (struct observation){ OBSERVED_FAILURE, { 2, 2, 2 }, .until_ms = 20000 });
    expect(m, node_ejects(&m->nodes[0], &m->instances[0]) == (role == FULL));
    instance_mood(&m->instances[0], "503"); /* it counts beside a failure on the same invite */
    for (int i = 0; i < 100 && m->instances[0].asked == 0; i++)
        (void)call_from(m, 1);
    mesh_run(m, SECOND);
    expect(m, node_ejects(&m->nodes[1], &m->instances[0]));
}

/* Node 2 publishes a share of node 0's account. */
static void
forge_usage(struct mesh *m, uint64_t source, uint64_t requests)
{
    const struct snapshot *root = snapshot_current(m->nodes[0].hub);
    struct spending_window w = spending_window(BUDGET_MONTHLY, gs_clock_wall_ms());
    struct gs_buf value;

    gs_buf_init(&value, 256);
    cursor_put_be(&value, 14 + strlen("node/n0"), 2);
    cursor_put_be(&value, root->vhosts[0]->limits[0].id, 8);
    cursor_put_be(&value, w.start_ms / 3600000, 4);
    cursor_put_be(&value, (w.end_ms - w.start_ms) / 3600000, 2);
    (void)gs_buf_put_str(&value, "node/n0");
    cursor_put_be(&value, source, 8);
    for (int i = 0; i < 5; i++)
        cursor_put_be(&value, i == 0 ? requests : 0, 6);
    process_put_own(at(m, 2), GOSSIP_KIND_SAVED, "usage", gs_buf_slice(&value));
    gs_buf_fini(&value);
    mesh_run(m, SECOND);
    expect(m, process_has_record(at(m, 0), at(m, 2), "usage"));
}

static void
usage_of_others(struct mesh *m)
{
    enum role role = begin(m);
    struct terms terms;

    GS_ASSERT(terms_read(GS_SLICE(TERMS), &terms, NULL) == GS_E_OK);
    expect(m, apply(&m->nodes[0], BUDGET) == 200);
    forge_usage(m, spending_source(&terms, 1), 10);
    node_kill(&m->nodes[0]); /* the record is no better when it comes from the disk */
    node_start(&m->nodes[0]);
    converge_within(m, 20 * SECOND);
    expect(m, call_from(m, 0) == (role == FULL ? 429 : 200));
    expect(m, count_of(m, 12, 429) > 0);
    forge_usage(m, 0, 1000); /* a reset */
    expect(m, call_from(m, 0) == (role == FULL ? 200 : 429));
}

/* Node 2 reports a call for each of these callers, in a block that names no invite and no node. */
static void
totals_of_others(struct mesh *m)
{
    static const char *const callers[] = { "default/agent", "default/billing", "node/n0" };
    enum role role = begin(m);
    struct ledger *l = process_feature(at(m, 2), "cost");
    struct own_day *day = GS_VEC_PUSH(&l->own);

    *day = (struct own_day){ { gs_clock_wall_ms() / DAY_MS } };
    totals_init(&day->all, COST_ROWS_MAX, 0);
    for (size_t i = 0; i < GS_COUNT(callers); i++)
        totals_add(&day->all, &(struct totals_row){ { gs_slice_str(callers[i]) }, { 1 } });
    expect(m, shows(m, 0, "/api/v1/cost", "\"caller\":\"default/agent\",\"calls\":1,"));
    expect(m, shows(m, 0, "/api/v1/cost", TEXT("\"total\":{\"calls\":%d,", role == FULL ? 3 : 1)));
    expect(m, shows(m, 1, "/api/v1/cost", "only_this_node") == (role == LIMITED));
    day->id.invite = role == LIMITED;
    for (unsigned i = 0; i < 2000; i++) /* with their users, these exceed the share of an invite */
        totals_add(&day->all, &(struct totals_row){ { gs_slice_str(callers[0]), GS_SLICE(""),
                                                      gs_slice_str(TEXT("%060u", i % 20)),
                                                      gs_slice_str(TEXT("%u", i / 20)) },
                                                    { 1 } });
    expect(m, shows(m, 0, "/api/v1/cost", "\"caller\":\"default/agent\",\"calls\":2001,"));
}

/* No full node is there to keep the shares of its former processes. */
static void
its_usage_outlives_its_processes(struct mesh *m)
{
    (void)begin(m);
    expect(m, apply(&m->nodes[0], BUDGET) == 200);
    for (int i = 0; i < 2; i++)
        expect(m, call_from(m, 1) == 200);
    mesh_run(m, SECOND);
    expect(m, shows(m, 0, "/api/v1/limits", "\"used\":2,"));
    for (uint32_t i = 0; i <= 2; i += 2)
        machines_cut(&machines.at[1], &machines.at[i], true);
    for (int i = 0; i < 3; i++) {
        if (i == 1)
            (void)whole_take_over(&m->nodes[1]);
        else
            whole_restart(&m->nodes[1]);
        mesh_run(m, 15 * SECOND);
        expect(m, shows(m, 1, "/api/v1/limits", "\"used\":2,"));
    }
    for (uint32_t i = 0; i <= 2; i += 2)
        machines_cut(&machines.at[1], &machines.at[i], false);
    converge_within(m, 60 * SECOND);
    expect(m, !process_has_record(at(m, 1), at(m, 1), "usage/1"));
    expect(m, post(m, 0, "/api/v1/limits/reset?service=tools&limit=all", "") == 200);
    expect(m, shows(m, 1, "/api/v1/limits", "\"used\":0,"));
}

static void
clocks(struct mesh *m)
{
    enum role role = begin(m);

    expect(m, apply(&m->nodes[0], BUDGET) == 200);
    for (uint32_t i = 1; i <= 2; i++)
        m->nodes[i].machine->clock_ns += 3600 * (int64_t)SECOND;
    expect(m, call_from(m, 0) == 200);
    mesh_run(m, 3 * SECOND);
    expect(m, shows(m, 0, "/api/v1/check", "budget-clock") == (role == FULL));
    expect(m, call_from(m, 1) == 200); /* it may ask a full node for the time */
    expect(m, process_ask(at(m, 1), at(m, 0), "/api/v1/usage", NULL) == 200);
}

/* ---- port 4143 ---- */

/* A client on machine 2 calls through the port of node 1, which reports the client's address. */
static unsigned
call_of_another_host(struct mesh *m)
{
    struct line *l = line_open_from(m, &m->nodes[2], &m->nodes[1].outbounds[0]);
    unsigned status;

    line_say(l, TEXT("GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                     (unsigned long long)call_new(m, &(struct ask){ NULL })->id));
    mesh_until(m, l->answers == 1);
    status = l->answer.status;
    line_close(l);
    return status;
}

static void
addresses_and_names_of_callers(struct mesh *m)
{
    enum role role = begin(m);
    char ip[GS_ADDR_TEXT];

    process_name_caller(at(m, 2), "shop/billing");
    expect(m, change(m, FROM("principals: ['cluster.local/node/*']")) == 200);
    expect(m, call_from(m, 1) == 200 && call_from(m, 2) == 200);
    expect(m, call_of_another_host(m) == 403); /* it must not get the node's principal */
    expect(m, shows(m, 0, "/metrics", "shop/billing") == (role == FULL));
    expect(m, shows(m, 0, "/metrics", role == FULL ? "\"node/n1\"" : "\"node/agents\""));
    expect(m, change(m, TEXT(FROM("ipBlocks: [%s]"),
                             gs_addr_ip_text(&machines.at[2].address, ip))) == 200);
    expect(m, call_of_another_host(m) == (role == FULL ? 200 : 403));
}

/* Otherwise one node could keep plaintext open. The port shows that the record has arrived. */
static void
announcing_plaintext(struct mesh *m)
{
    enum role role = begin(m);
    struct identity *i = (struct identity *)(uintptr_t)process_identity(at(m, 2));
    struct gs_addr port = machines.at[2].address;
    const struct trust_member *seen;

    port.port = 1;
    i->level = TRUST_PLAINTEXT;
    process_announce_inbound(at(m, 2), &port);
    i->level = TRUST_MESH;
    mesh_run(m, SECOND);
    seen = trust_find(process_identity(at(m, 0))->trust, &i->keychain.self->id);
    expect(m, seen && gs_addr_eq(&seen->inbound, &port) &&
                  seen->level == (role == FULL ? TRUST_PLAINTEXT : TRUST_MESH));
}

/* ---- routes ---- */

static const struct {
    const char *method, *path, *access;
} routes[] = {
#define X(method, path, handler, access) { method, path, #access },
#include "mesh/node/api/routes.def"
#undef X
};

static bool
is_among(const char *path, const char *list)
{
    return strstr(list, TEXT(" %s ", path + strlen("/api/v1/"))) != NULL;
}

/* A new route fails this test, unless it is closed to limited nodes or is added here. */
static void
peer_routes(struct mesh *m)
{
    enum role role = begin(m);

    for (size_t i = 0; i < 2 * GS_COUNT(routes); i++) {
        const char *path = routes[i / 2].path, *access = routes[i / 2].access;
        bool is_open =
            role == FULL
                ? !strcmp(access, "FULL") || !strcmp(access, "PEER")
                : strlen(path) > strlen("/api/v1/") &&
                      is_among(path, " confirm ports digest usage issuer-keys "
                                     "reservations user-report cost-report departure-report ");
        bool is_post = strcmp(routes[i / 2].method, "POST") == 0;
        struct gs_id id = process_id(at(m, 2)); /* a report begins with it */
        unsigned status;

        if (!is_post && strcmp(routes[i / 2].method, "GET") != 0)
            continue;
        status = process_post(at(m, 2), at(m, i % 2),
                              TEXT("%s%s", path, path[strlen(path) - 1] == '/' ? "x" : ""),
                              gs_slice(&id, is_post ? sizeof(id) : 0), NULL);
        if (status == 0 || (status != 403) != is_open)
            mesh_fail(m, PATH_EXPECTED, "%s has status %u", path, status);
    }
}

static void
questions_about_others(struct mesh *m)
{
    enum role role = begin(m);
    static const char *const paths[] = { "/api/v1/ports?node=",
                                         "/api/v1/confirm?wait=1&list=" LIST "&owner=" };
    struct gs_addr other;
    char id[GS_ID_TEXT];
    struct gs_buf body;

    for (size_t i = 0; i < GS_COUNT(paths); i++) {
        for (uint32_t of = 0; of < 3; of++)
            expect(m, process_ask(at(m, 2), at(m, 0), TEXT("%s%s", paths[i], id_of(m, of, id)),
                                  NULL) == (role == FULL || of == 2 ? 200 : 403));
    }
    expect(m, process_ask(at(m, 2), at(m, 0), "/api/v1/confirm?wait=1&list=" LIST, NULL) ==
                  (role == FULL ? 200 : 403));
    other = machines.at[1].address;
    other.port = 4191;
    process_announce_inbound(at(m, 2), &other);
    mesh_run(m, SECOND);
    gs_buf_init(&body, 4096);
    expect(m,
           process_ask(at(m, 2), at(m, 0), TEXT("%s%s", paths[0], id_of(m, 2, id)), &body) == 200);
    expect(m, strstr(gs_buf_cstr(&body), "\"gossip_tcp\":\"open\""));
    expect(m, !strstr(gs_buf_cstr(&body), "\"inbound\":\"open\"") == (role == LIMITED));
    gs_buf_fini(&body);
}

/* The questions wait in vain. If each new one made the node look again for all others, their cost
 * would grow with the square of their number, whoever sends them. */
static void
a_question_costs_the_same_while_others_wait(struct mesh *m)
{
    const uint32_t count = 30;
    char id[GS_ID_TEXT];

    (void)begin(m);
    mesh_run(m, 10 * SECOND);
    process_offer_walks = 0;
    expect(m, process_ask_at_once(
                  at(m, 2), at(m, 0),
                  TEXT("/api/v1/confirm?wait=500&list=" LIST "&owner=%s", id_of(m, 2, id)),
                  count) == count);
    expect(m, process_offer_walks >= count && process_offer_walks <= 2 * count);
}

/* ---- false responses ---- */

static void
a_lost_write(struct mesh *m)
{
    enum role role = begin(m);

    process_respond_with(at(m, 2), "{\"state\":\"active\",\"key\":\"RateLimit/default/tools\"}");
    expect(m, apply(&m->nodes[0], BUDGET) == (role == FULL ? 409 : 200));
    expect(m, process_false_responses(at(m, 2)) == 1);
}

static void
the_receiver_names_the_node_of_an_item(struct mesh *m)
{
    const char *list, *name;

    (void)begin(m);
    name = process_identity(at(m, 2))->o.config->node;
    process_respond_with(at(m, 2), "{\"why\":[{\"at\":\"n0\",\"id\":\"a\"},{\"id\":\"b\"},0]}");
    list = operator_get(&m->nodes[0], "/api/v1/why");
    expect(m, strstr(list, TEXT("[{\"at\":\"%s\",\"id\":\"a\"},{\"id\":\"b\",\"at\":\"%s\"}]", name,
                                name)));
    expect(m,
           strstr(list, TEXT("{\"node\":\"%s\",\"why\":\"has sent an invalid response\"}", name)));
}

/* The node responds to `gossamer authz` with tiny items, which take this much once parsed. */
static void
flood_authz(struct mesh *m, uint32_t node, size_t bytes, struct gs_buf *flood)
{
    gs_buf_init(flood, PEER_QUERY_BYTES_MAX);
    (void)gs_buf_put_str(flood, "{\"authz\":[{}");
    for (size_t i = 0; i < bytes / 256; i++)
        (void)gs_buf_put_str(flood, ",{}");
    (void)gs_buf_put_str(flood, "]}");
    process_respond_with(at(m, node), gs_buf_cstr(flood));
}

/* With a buffer_mb of 64, an invite may use 2 MiB. */
static void
a_small_node_gives_an_invite_less(struct mesh *m)
{
    enum role role = begin(m);

    for (size_t mib = 1; mib <= 3; mib += 2) {
        bool fits = role == FULL || mib < 2;
        struct gs_buf flood;

        flood_authz(m, 2, mib << 20, &flood);
        expect(m, strstr(operator_get(&m->nodes[3], "/api/v1/authz"),
                         fits ? "\"missing\":[]" : "or raise proxy.buffer_mb"));
        process_respond_with(at(m, 2), NULL);
        gs_buf_fini(&flood);
    }
}

static enum survey_piece
read_3_mib(void *arg GS_UNUSED, const struct survey_answer *a GS_UNUSED, size_t *at, size_t *cost)
{
    *cost = *at == 0 ? 3u << 20 : 0;
    return (*at)++ == 0 ? SURVEY_PIECE : SURVEY_END;
}

static void
set_flag(void *flag)
{
    *(bool *)flag = true;
}

/* The totals of cost are read in this way. They go into tables that have limits of their own. */
static void
a_small_node_gives_an_invite_the_usual_time(struct mesh *m)
{
    struct survey_answer a;
    struct survey *s;
    bool is_done = false;
    size_t count = 0;

    (void)begin(m);
    loop_touch(m->nodes[3].loop);
    s = survey_start(process_peers(at(m, 3)),
                     &(struct survey_options){ "/api/v1/decisions", 2000, .done = set_flag,
                                               .arg = &is_done, .costs_time = true,
                                               .read = read_3_mib });
    mesh_until(m, is_done);
    for (size_t i = 0; survey_next(s, &i, &a);)
        count += a.is_limited && a.status == 200;
    expect(m, count == 3);
    survey_free(s);
}

/* An honest limited node reports the calls of six earlier processes, in about 60 KiB each. That is
 * more than a small node would take from an invite, if the cost of those rows counted as memory. */
static void
a_small_node_takes_all_totals_of_an_invite(struct mesh *m)
{
    struct ledger *l;

    (void)begin(m);
    l = process_feature(at(m, 2), "cost");
    for (unsigned process = 1; process <= 6; process++) {
        struct own_day *day = GS_VEC_PUSH(&l->own);

        *day = (struct own_day){ { gs_clock_wall_ms() / DAY_MS, .nonce = process, .invite = 1 },
                                 .is_closed = true };
        totals_init(&day->all, COST_ROWS_MAX, 0);
        for (unsigned i = 0; i < 700; i++)
            totals_add(&day->all, &(struct totals_row){ { GS_SLICE("default/agent"), GS_SLICE(""),
                                                          gs_slice_str(TEXT("%060u", i)) },
                                                        { 1 } });
    }
    expect(m, shows(m, 0, "/api/v1/cost", "\"total\":{\"calls\":4200,"));
}

/* Each of the two responses is small, and fits into the share of an invite. Both together do not,
 * because each item has a cost. The response of node 0, which has another invite, is not
 * affected. */
static void
an_invite_has_one_share_of_a_question(struct mesh *m)
{
    enum role role = begin(m);
    struct gs_buf flood;
    const char *sums;

    flood_authz(m, 1, SURVEY_INVITE_BYTES / 4 * 3, &flood);
    process_respond_with(at(m, 2), gs_buf_cstr(&flood));
    process_respond_with(at(m, 0), "{\"authz\":[{\"service\":\"honest\",\"requests\":7}]}");
    sums = operator_get(&m->nodes[3], "/api/v1/authz");
    expect(m, strstr(sums, "\"service\":\"honest\""));
    expect(m, strstr(sums, role == FULL ? "\"missing\":[]" : "has sent more than fits"));
    for (uint32_t i = 0; i <= 2; i++)
        process_respond_with(at(m, i), NULL);
    gs_buf_fini(&flood);
}

static bool
rollout_is(struct mesh *m, const char *state)
{
    return strcmp(process_rollout(at(m, 0), NULL), state) == 0;
}

/* Whatever the order of the ids, a full node decides at once. */
static void
rollout_decisions(struct mesh *m)
{
    enum role role = begin(m);
    char lie[512];
    const char *run;

    m->has_rollout = true;
    expect(m, apply(&m->nodes[0], OBJECT("gossamer.dev", "Rollout", "host: tools, to: v2")) == 200);
    mesh_run(m, SECOND);
    expect(m, rollout_is(m, "running"));
    mesh_run(m, 20 * SECOND);
    expect(m, role == FULL || shows(m, 1, "/api/v1/rollouts", "\"decider\":\"n0\""));
    run = strstr(operator_command(&m->nodes[0], "/api/v1/rollout-counts"), "\"run\":");
    (void)text_of(lie, "{\"counts\":[{%.*s,\"decisions\":99}]}", (int)strcspn(run, ","), run);
    for (uint32_t i = 1; i <= 2; i++)
        process_respond_with(at(m, i), lie);
    expect(m, post(m, 0, "/api/v1/apply?force=true&wait=0s", whole_split(7, 93)) == 200);
    mesh_run(m, 20 * SECOND);
    expect(m, process_false_responses(at(m, 1)) + process_false_responses(at(m, 2)) > 0);
    expect(m, rollout_is(m, role == FULL ? "running" : "ended"));
    for (uint32_t i = 1; i <= 2; i++)
        process_respond_with(at(m, i), NULL);
}

static void
on_keys_request(struct server_conn *c)
{
    server_head(c, 200, "connection: close\r\n");
    server_chunk(c, GS_SLICE("{\"keys\":[{\"kty\":\"EC\",\"crv\":\"P-256\",\"x\":\"Z75vw0dQA-WO-8Y"
                             "Btli1RXNYHEWQuZL2xRQrx8YOEdM\",\"y\":\"rBtuEis2m4xq8u925-FKDNbmjnP6"
                             "JY6K146y99zUHPg\"}]}"));
    server_end(c);
}

/* Only node 1 reaches the issuer. */
static void
keys_of_issuers(struct mesh *m)
{
    enum role role = begin(m);
    static struct server issuer;

    server_start(&issuer, m, 2, 8443, on_keys_request);
    machines_cut(&machines.at[0], &machines.at[2], true);
    machines_cut(&machines.at[full_node(m)], &machines.at[2], true);
    (void)post(m, full_node(m), "/api/v1/apply?wait=0s",
               OBJECT("security.istio.io", "RequestAuthentication",
                      "jwtRules: [{ issuer: i, jwksUri: 'http://2.test:8443/' }]"));
    mesh_run(m, 30 * SECOND);
    expect(m, shows(m, 1, "/api/v1/check", "keys are current"));
    expect(m, shows(m, 0, "/api/v1/check", "has no keys of") == (role == LIMITED));
    server_stop(&issuer);
}

/* ---- an honest limited node ---- */

static void
its_operator_gets_clear_answers(struct mesh *m)
{
    char agent[512], address[GS_ADDR_TEXT];

    (void)begin(m);
    for (size_t i = 0; i < GS_COUNT(routes); i++) {
        const char *path = routes[i].path;

        if (strcmp(routes[i].method, "POST") == 0 &&
            is_among(path,
                     " apply delete split rollouts/ limits/reset drain undrain weight forget "))
            expect(m, post(m, 1, TEXT("%s%s", path, path[strlen(path) - 1] == '/' ? "x" : ""),
                           "") == 403);
    }
    expect(m, post(m, 1, "/api/v1/register", "{\"name\":\"billing\"}") / 100 == 4);
    expect(m, post(m, 1, "/api/v1/register",
                   "{\"name\":\"agent\",\"identity\":{\"service_account\":\"billing\"}}") /
                      100 ==
                  4);
    (void)text_of(agent, "{\"name\":\"agent\",\"instances\":[{\"address\":\"%s\"}]}",
                  gs_addr_text(&m->instances[0].address, address));
    for (int i = 0; i < 2; i++) {
        struct apply a = { NULL };

        operator_post(&a, &m->nodes[1], i == 0 ? "/api/v1/register" : "/api/v1/deregister", agent);
        mesh_until(m, a.over);
        expect(m, a.status == 200 && a.confirmed == 3);
    }
    expect(m, shows(m, 1, "/api/v1/stat?mesh=true", "\"missing\":[],\"only_this_node\":true"));
    expect(m, !shows(m, 0, "/api/v1/stat?mesh=true", "only_this_node"));
    expect(m, shows(m, 0, "/api/v1/stat?mesh=true", "\"missing\":[]"));
    expect(m, shows(m, 0, "/api/v1/members", "\"runs\":[\"default/tools\",\"default/agent\"]"));
    expect(m, shows(m, 0, "/api/v1/check", "2 of 3 nodes are limited"));
    expect(m, shows(m, 0, "/api/v1/check", "\"full-nodes\""));
    expect(m, shows(m, 0, "/api/v1/check", "\"no-authorization\""));
    expect(m, apply(&m->nodes[0], FROM("principals: ['*']")) == 200);
    expect(m, !shows(m, 1, "/api/v1/check", "\"no-authorization\""));
    expect(m, shows(m, 1, "/api/v1/check", "all nodes use the same routing policy"));
}

/* A node that reads slowly keeps the memory of its link, unless it is limited. */
static void
slow_reading(struct mesh *m)
{
    converge_within(m, 30 * SECOND);
    expect(m, shed_links_after(m, 0, 300 * MS)->status == (m->setup.limited ? 503 : 200));
}

/* A connection is reset at node 0, but the other node has no window for the last bytes. They no
 * longer belong to any caller, and the link is not congested. Still the overload manager must find
 * them, charge them to a limited node's invite, and be able to drop them alone. They are an upload
 * if the instance is elsewhere, and otherwise a download. */
static void
bytes_that_are_not_read(struct mesh *m)
{
    const struct script writes = { .bytes = 5000000 }, deaf = { .deaf_ms = 20000, .holds = true };
    bool is_server = m->instances[0].machine->index == 0;
    struct flow_plan plan = { .node = &m->nodes[is_server ? 1 : 0] };
    struct consumers listed = { .late_ms = 0 };
    struct flow *other, *left;
    uint32_t found = 0;
    struct worker *w;
    size_t before;

    converge_within(m, 30 * SECOND);
    other = flow_hold(m, plan);
    plan.client = is_server ? deaf : writes;
    plan.server = is_server ? writes : deaf;
    left = flow_start(m, &plan);
    mesh_run(m, SECOND);
    w = m->nodes[0].proxy->workers[0];
    loop_touch(w->loop);
    if (is_server) /* the node would first pass on what the server has sent before a reset */
        conn_abort(w->peers.stream_conns.prev);
    else
        stream_abort(left->client.stream);
    mesh_run(m, 2 * SECOND);

    before = w->loop->blocks.held_bytes;
    loop_touch(w->loop);
    inbound_list_consumers(w->peers.inbound, &listed);
    mesh_out_list_consumers(w->upstream.mesh_out, &listed);
    GS_VEC_EACH(const struct consumer, c, &listed.all) {
        if (c->shed == conn_shed || (m->setup.limited && c->usage.shared))
            continue; /* the open flow, or the rest of the link */
        found++;
        expect(m, (c->caller == CONSUMER_NODE) == !m->setup.limited);
        expect(m, (c->usage.stalled_ms >= OVERLOAD_CHECK_MS) == (m->setup.limited > 0));
        c->shed(c->link);
    }
    gs_free(listed.all.items);
    expect(m, found == 1 && w->loop->blocks.held_bytes < before && flow_works(m, other));
    flow_finish(m, other);
    expect(m, flows_wait(m) == 1);
}

/* clang-format off */
#define SCENARIO(run, suffix, count, mode, ...)                                                    \
    { "contained." #run suffix, run, .where = ONLY_EVERYWHERE,                                     \
      .setup = { WHOLE, .instances = count, .identity = mode, __VA_ARGS__ } }
#define THREE(attackers) .nodes = 3, .limited = attackers, .terms = TERMS
#define FOUR(terms)                                                                                \
    .nodes = 4, .invites = (const char *const[]){ "n0 1 default/tools", terms, terms, NULL }
#define SMALL .timeouts.buffer_mb = 64
#define HONEST(run) SCENARIO(run, "", 1, "mode: mesh", THREE(2))
#define ATTACK(run, count)                                                                         \
    SCENARIO(run, "", count, "mode: mesh", THREE(2)),                                              \
    SCENARIO(run, "_as_full", count, "mode: mesh", THREE(0))
#define ATTACK_ON_BOTH(run, count)                                                                 \
    ATTACK(run, count),                                                                            \
    SCENARIO(run, "_on_limited", count, "mode: mesh", FOUR(TERMS)),                                \
    SCENARIO(run, "_on_limited_as_full", count, "mode: mesh", FOUR(NULL))
#define ATTACK_WITH_FILES(run)                                                                     \
    SCENARIO(run, "_with_files", 1, WHOLE_FILES, THREE(2)),                                        \
    SCENARIO(run, "_with_files_as_full", 1, WHOLE_FILES, THREE(0))
/* clang-format on */

const struct scenario_of_path contained_scenarios[] = {
    ATTACK_ON_BOTH(evidence, 2),
    ATTACK_ON_BOTH(cool_downs_and_recoveries, 2),
    ATTACK(usage_of_others, 1),
    ATTACK(totals_of_others, 1),
    ATTACK(clocks, 1),
    ATTACK_ON_BOTH(addresses_and_names_of_callers, 1),
    ATTACK_ON_BOTH(announcing_plaintext, 1),
    ATTACK(peer_routes, 1), /* node 1 is asked too */
    ATTACK_WITH_FILES(peer_routes),
    ATTACK_ON_BOTH(questions_about_others, 1),
    ATTACK_WITH_FILES(questions_about_others),
    ATTACK(a_question_costs_the_same_while_others_wait, 1),
    ATTACK(a_lost_write, 1),
    ATTACK(the_receiver_names_the_node_of_an_item, 1),
    SCENARIO(an_invite_has_one_share_of_a_question, "", 1, "mode: mesh", FOUR(TERMS)),
    SCENARIO(an_invite_has_one_share_of_a_question, "_as_full", 1, "mode: mesh", FOUR(NULL)),
    SCENARIO(a_small_node_gives_an_invite_less, "", 1, "mode: mesh", FOUR(TERMS), SMALL),
    SCENARIO(a_small_node_gives_an_invite_less, "_as_full", 1, "mode: mesh", FOUR(NULL), SMALL),
    SCENARIO(a_small_node_gives_an_invite_the_usual_time, "", 1, "mode: mesh", FOUR(TERMS), SMALL),
    SCENARIO(a_small_node_takes_all_totals_of_an_invite, "", 1, "mode: mesh", THREE(2), SMALL),
    ATTACK(rollout_decisions, 2),
    ATTACK_ON_BOTH(keys_of_issuers, 2),
    { "contained.slow_reading", slow_reading, .where = ONLY_THERE,
      .setup = { WHOLE, .instances = 1, .identity = "mode: mesh", .limited = 1 } },
    { "contained.slow_reading_as_full", slow_reading, .where = ONLY_THERE,
      .setup = { WHOLE, .instances = 1, .identity = "mode: mesh" } },
    { "contained.bytes_that_are_not_read", bytes_that_are_not_read, .where = ONLY_THERE,
      .setup = { WHOLE, .protocol = WORKLOAD_TCP, .instances = 1, .identity = "mode: mesh",
                 .limited = 1 } },
    { "contained.bytes_that_are_not_read_as_full", bytes_that_are_not_read, .where = ONLY_THERE,
      .setup = { WHOLE, .protocol = WORKLOAD_TCP, .instances = 1, .identity = "mode: mesh" } },
    SCENARIO(bytes_that_are_not_read, "_by_a_caller", 1, "mode: mesh", THREE(2),
             .protocol = WORKLOAD_TCP),
    HONEST(its_usage_outlives_its_processes),
    HONEST(its_operator_gets_clear_answers),
    { NULL },
};
