/* tokens.c - when nodes fetch the keys of an issuer, and what requests with tokens get meanwhile.
 * Node 0 has the instance v1, node 1 has v2. The issuer runs on the machine of node 1. */
#include <signal.h>

#include <gossamer/limits/access.h>
#include <gossamer/limits/requests.h>

#include "tests/sim/node/cluster.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/server.h"
#include "tests/sim/node/whole.h"

#define PORT 8443
#define OBJECT(kind, spec)                                                                         \
    "---\n{ apiVersion: security.istio.io/v1, kind: " kind                                         \
    ", metadata: { name: a }, spec: { " spec " } }\n"
#define LOGIN                                                                                      \
    OBJECT("RequestAuthentication", "jwtRules: [{ issuer: i, jwksUri: 'http://1.test:8443/', "     \
                                    "outputClaimToHeaders: [{ header: x-user, claim: sub }] }]")
#define ALLOW(user)                                                                                \
    OBJECT("AuthorizationPolicy",                                                                  \
           "rules: [{ from: [{ source: { requestPrincipals: [" user "] } }] }]")

/* Two keys, and for each a token of the user "i/ann". */
static const char key_a[] =
    "{\"kty\":\"EC\",\"crv\":\"P-256\",\"x\":\"Z75vw0dQA-WO-8YBtli1RXNYHEWQuZL2xRQrx8Y"
    "OEdM\",\"y\":\"rBtuEis2m4xq8u925-FKDNbmjnP6JY6K146y99zUHPg\",\"kid\":\"a\"}";
static const char key_b[] =
    "{\"kty\":\"EC\",\"crv\":\"P-256\",\"x\":\"cziq5CPkJ0onJafp__Mn9usLHNCPGomuCuZxfH8"
    "Lxv4\",\"y\":\"ns83EW9paUbXx7Byz8zEszjKObBzinGnDnBtH6JteFc\",\"kid\":\"b\"}";
static const char token_a[] =
    "authorization: Bearer "
    "eyJhbGciOiJFUzI1NiIsImtpZCI6ImEifQ.eyJpc3MiOiJpIiwic3ViIjoiYW5uIn0.qEJiCfTsYVDpE4MMQ2rFlC6"
    "ASFO1ef_mnftyMqJfyCtFuTPFU1gPUTUTWR4TfQ9CauOkG960CoUERFmNZ3IFBg"
    "\r\n";
static const char token_b[] =
    "authorization: Bearer "
    "eyJhbGciOiJFUzI1NiIsImtpZCI6ImIifQ.eyJpc3MiOiJpIiwic3ViIjoiYW5uIn0.H24tHZgNQs5bewUCWPJOBE-"
    "G0LXioypdIWm6M4a-XokJ5omyKdeE0BT70riOE1GBoPdb-04q60oLxknqC45VnQ"
    "\r\n";

static struct {
    struct server server;
    const char *key; /* "": the set is empty; NULL: it does not respond */
    uint32_t requests;
} issuer;

static void
on_request(struct server_conn *c)
{
    issuer.requests++;
    if (!issuer.key)
        return;
    server_head(c, 200, "connection: close\r\n"); /* it reads one request */
    server_chunk(c, GS_SLICE("{\"keys\":["));
    if (issuer.key[0])
        server_chunk(c, gs_slice_str(issuer.key));
    server_chunk(c, GS_SLICE("]}"));
    server_end(c);
}

static void
start(struct mesh *m, uint32_t v1_percent)
{
    issuer.key = key_a;
    issuer.requests = 0;
    server_start(&issuer.server, m, 1, PORT, on_request);
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(v1_percent, 100 - v1_percent)) == 200);
}

static unsigned
status_with(struct mesh *m, const char *token)
{
    return ask(m, &(struct ask){ .method = "POST", .body = 100000, .fields = token })->status;
}

static uint64_t
refusal_ns(struct mesh *m, const char *token)
{
    const struct call *c = ask(m, &(struct ask){ .fields = token });

    expect(m, c->status == 401 && c->arrived == 0);
    return c->over_ns - c->asked_ns;
}

static void
an_unknown_key_causes_few_fetches(struct mesh *m)
{
    start(m, gs_rng_below(&m->rng, 2) * 100);
    expect(m, apply(&m->nodes[0], LOGIN ALLOW("i/ann")) == 200);
    expect(m, status_with(m, token_a) == 200);
    mesh_run(m, SECOND);
    expect(m, issuer.requests == 2);
    for (uint64_t end_ns = machines.now_ns + 25 * SECOND; machines.now_ns < end_ns;
         mesh_run(m, 500 * MS))
        expect(m, refusal_ns(m, token_b) < 5500 * MS);
    expect(m, issuer.requests >= 4 && issuer.requests <= 6);
    mesh_run(m, 20 * SECOND);
    for (int i = 0; i < 4; i++) { /* each change is followed at once */
        issuer.key = i % 2 ? key_a : key_b;
        expect(m, status_with(m, i % 2 ? token_a : token_b) == 200);
    }
    issuer.key = key_b; /* no token asks for it */
    mesh_run(m, 301 * SECOND);
    (void)refusal_ns(m, token_a);
    server_stop(&issuer.server);
}

static void
keys_last_for_seven_days(struct mesh *m)
{
    start(m, 100);
    expect(m, apply(&m->nodes[0], LOGIN) == 200 && status_with(m, token_a) == 200);
    issuer.key = "";
    (void)refusal_ns(m, token_b);
    expect(m, status_with(m, token_a) == 200);
    issuer.key = NULL;
    for (uint32_t i = 0; i < 2; i++)
        m->nodes[i].machine->clock_ns += (7 * 24 * 3600 - 200) * (int64_t)SECOND;
    for (uint32_t i = 0; i < 2; i++) /* so both have only their files */
        node_kill(&m->nodes[i]);
    for (uint32_t i = 0; i < 2; i++)
        node_start(&m->nodes[i]);
    converge_within(m, 30 * SECOND);
    expect(m, status_with(m, token_a) == 200);
    mesh_run(m, 300 * SECOND);
    expect(m, refusal_ns(m, token_a) < 5500 * MS);
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/check"), "has no keys of"));
    issuer.key = key_a;
    mesh_run(m, 10 * SECOND);
    expect(m, status_with(m, token_a) == 200);
    server_stop(&issuer.server);
}

/* Each node edits the request for its own instance. */
static void
a_retry_has_the_token_again(struct mesh *m)
{
    issuer.key = key_a;
    server_start(&issuer.server, m, 1, PORT, on_request);
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], LOGIN ALLOW("i/ann")) == 200);
    for (int i = 0; i < 4; i++) {
        const struct call *c =
            ask(m, &(struct ask){
                       .how = "reset", .then = "ok", .fields = token_a, .node = &m->nodes[i % 2] });

        expect(m, c->status == 200 && c->arrived == 2);
        expect(m, message_field(&m->last_request, "authorization").len == 0);
        expect(m, gs_slice_eq(message_field(&m->last_request, "x-user"), GS_SLICE("ann")));
    }
    server_stop(&issuer.server);
}

/* A new issuer's keys arrive after its policy. A change of keys is no change of policy. */
static void
only_policy_ends_an_open_request(struct mesh *m)
{
    struct call *valid, *forged;

    start(m, gs_rng_below(&m->rng, 2) * 100);
    valid = ask_start(m, &(struct ask){ .how = "hold", .fields = token_a });
    forged = ask_start(m, &(struct ask){ .how = "hold", .fields = token_b });
    mesh_until(m, valid->arrived + forged->arrived == 2);
    expect(m, apply(&m->nodes[0], LOGIN ALLOW("'*'")) == 200);
    mesh_until(m, forged->over);
    expect(m, forged->status == 401);
    mesh_run(m, 11 * SECOND); /* its key has caused a fetch in vain */
    issuer.key = key_b;
    expect(m, status_with(m, token_b) == 200);
    expect(m, apply(&m->nodes[0], ALLOW("i/ann")) == 200 && !valid->over);
    expect(m, apply(&m->nodes[0], ALLOW("i/bob")) == 200);
    mesh_until(m, valid->over);
    expect(m, valid->status == 403);
    server_stop(&issuer.server);
}

/* The caller's node gives up while the other one waits for keys. */
static void
forged_tokens_eject_nothing(struct mesh *m)
{
    start(m, 0);
    expect(m, apply(&m->nodes[0], LOGIN "---\n{ apiVersion: networking.istio.io/v1, kind: "
                                        "VirtualService, metadata: { name: tools }, "
                                        "spec: { hosts: [tools], http: [{ route: [{ destination: { "
                                        "host: tools } }], timeout: 1s }] } }\n") == 200);
    expect(m, status_with(m, token_a) == 200);
    issuer.key = NULL;
    for (int i = 0; i < 8 * OUTLIER_ERRORS; i++)
        (void)ask_start(m, &(struct ask){ .fields = token_b });
    mesh_run(m, 2 * SECOND);
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_RESPONSE_TIMEOUT] == 8 * OUTLIER_ERRORS);
    for (size_t i = 0; i < PROXY_EJECTION_CAUSES; i++)
        expect(m, node_counters(&m->nodes[0]).ejections[i] == 0);
    server_stop(&issuer.server);
}

/* The caller leaves before the instance's node refuses it. */
static void
forged_tokens_use_no_budget(struct mesh *m)
{
    start(m, m->setup.seed % 2 * 100);
    expect(m,
           apply(&m->nodes[0], LOGIN
                 "---\n{ apiVersion: gossamer.dev/v1, kind: RateLimit, metadata: { name: tools }, "
                 "spec: { host: tools, scope: mesh, limits: [{ name: a, requests: 2, reset: daily "
                 "}] } }\n") == 200);
    expect(m, status_with(m, token_a) == 200);
    issuer.key = NULL;
    (void)ask(m, &(struct ask){ .fields = token_b, .leaves_ms = 2000 });
    mesh_run(m, SECOND);
    expect(m, status_with(m, token_a) == 200 && status_with(m, token_a) == 429);
    server_stop(&issuer.server);
}

/* For 700 ms, further requests have to wait for a connection. */
static void
occupy_the_instance(struct mesh *m)
{
    expect(m, apply(&m->nodes[0], "{ apiVersion: networking.istio.io/v1, kind: DestinationRule, "
                                  "metadata: { name: tools }, "
                                  "spec: { host: tools, subsets: [{ name: v1, labels: { version: "
                                  "v1 } }, { name: v2, labels: { version: v2 } }], trafficPolicy: "
                                  "{ connectionPool: { tcp: { maxConnections: 1 } } } } }") == 200);
    (void)ask_start(m, &(struct ask){ .how = "late:700" });
    mesh_run(m, 10 * MS);
}

static void
a_waiting_request_loses_a_forged_claim(struct mesh *m)
{
    struct call *waiting;

    start(m, 100);
    occupy_the_instance(m);
    waiting = ask_start(/* its own trailer must arrive */
                        m, &(struct ask){ "POST", .body = 1, .chunked = true,
                                          .fields = "x-user: root\r\n" });
    mesh_run(m, 10 * MS);
    expect(m, apply(&m->nodes[0], LOGIN) == 200 && waiting->arrived == 0);
    mesh_until(m, waiting->over);
    expect(m, waiting->status == 200 && message_field(&m->last_request, "x-user").len == 0);
    server_stop(&issuer.server);
}

/* Instances read only one trailer, x-sum. */
#define SUM_IS_A_CLAIM                                                                             \
    OBJECT("RequestAuthentication", "jwtRules: [{ issuer: i, jwksUri: 'http://1.test:8443/', "     \
                                    "outputClaimToHeaders: [{ header: x-sum, claim: sub }] }]")

/* The call is not recorded as chunked, so its instance fails the scenario if it gets x-sum. */
static struct line *
forge_a_trailer(struct mesh *m, const struct call **c)
{
    struct line *l = line_open(m, &m->nodes[0]);
    char text[256];

    *c = call_new(m, &(struct ask){ "POST", .text = "a" });
    (void)snprintf(text, sizeof(text),
                   "POST / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n"
                   "transfer-encoding: chunked\r\n\r\n1\r\na\r\n0\r\nx-sum: 7\r\n\r\n",
                   (unsigned long long)(*c)->id);
    line_say(l, text);
    mesh_run(m, 10 * MS);
    return l;
}

/* The node already has the trailers when it first applies the policy to the request: because the
 * policy is new, or because the request was delayed. */
static void
a_kept_trailer_loses_a_forged_claim(struct mesh *m)
{
    const struct call *c;
    struct line *l;

    start(m, 100);
    occupy_the_instance(m);
    l = forge_a_trailer(m, &c);
    expect(m, apply(&m->nodes[0], SUM_IS_A_CLAIM) == 200 && c->arrived == 0);
    mesh_until(m, l->answers == 1);
    expect(m, l->answer.status == 200 && c->arrivals[0].complete);
    line_close(l);

    expect(m, apply(&m->nodes[0],
                    "{ apiVersion: networking.istio.io/v1, kind: VirtualService, metadata: { name: "
                    "tools }, spec: { hosts: [tools], http: [{ route: [{ destination: { host: "
                    "tools, subset: v1 } }], fault: { delay: { fixedDelay: 1s, percentage: { "
                    "value: 100 } } } }] } }") == 200);
    l = forge_a_trailer(m, &c);
    mesh_until(m, l->answers == 1);
    expect(m, l->answer.status == 200 && c->arrivals[0].complete);
    line_close(l);
    server_stop(&issuer.server);
}

/* Node 0 starts while the issuer is down. Without the setting, it gets the keys from node 1. */
static void
api_policy_only_takes_no_keys_from_peers(struct mesh *m)
{
    const unsigned authentications = KUBE_POLICY + 9;

    issuer.key = key_a;
    issuer.requests = 0;
    server_start(&issuer.server, m, 1, PORT, on_request);
    apiserver_init(m);
    m->more_services = "root_namespace: shop\n";
    cluster_start(m, "");
    cluster_converge_within(m, 20 * SECOND);
    node_kill(&m->nodes[0]);
    apiserver_put(
        authentications, "a", "",
        "\"spec\":{\"jwtRules\":[{\"issuer\":\"i\",\"jwksUri\":\"http://1.test:8443/\"}]}");
    cluster_until(m, issuer.requests == 1);
    cluster_run(m, SECOND);
    server_stop(&issuer.server);
    cluster_configure(m, ", api_policy_only: true");
    node_start(&m->nodes[0]);
    cluster_run(m, 20 * SECOND);
    node_kill(&m->nodes[1]); /* so that node 0 verifies the token */
    cluster_run(m, 20 * SECOND);
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/check"), "only from the API server"));
    expect(m, ask(m, &(struct ask){ .node = &m->nodes[0], .fields = token_a })->status == 401);
    cluster_configure(m, "");
    node_start(&m->nodes[1]);
    cluster_run(m, 5 * SECOND);
    whole_restart(&m->nodes[0]);
    cluster_run(m, 20 * SECOND);
    node_kill(&m->nodes[1]);
    cluster_run(m, 20 * SECOND);
    expect(m, ask(m, &(struct ask){ .node = &m->nodes[0], .fields = token_a })->status == 200);
    apiserver_fini();
}

/* ---- a process that drains ---- */

/* Makes the process of node 0 drain: in even rounds for a take-over, else for a restart. */
static void
begin_drain(struct mesh *m, uint32_t round)
{
    if (round % 2 == 0)
        (void)whole_take_over(&m->nodes[0]);
    else
        whole_restart(&m->nodes[0]);
}

static void
await_next_process(struct mesh *m)
{
    mesh_run(m, 2 * SECOND);
    expect(m, process_count(m->nodes[0].machine) == 1 && !process_is_stopping(m->nodes[0].process));
    converge_within(m, 10 * SECOND);
}

/* Lets a silent issuer respond again, also to the downloads that have been waiting for it. */
static void
release_issuer(const char *key)
{
    issuer.key = key;
    GS_LIST_EACH_ENTRY_SAFE(struct server_conn, c, &issuer.server.conns, link) {
        if (c->request.state == MESSAGE_WHOLE)
            on_request(c);
    }
}

/* Any of four workers gets the request, but the download always goes through the first one, which
 * may have no client of its own. The caller is on the same node, or on the other one. */
static void
a_download_outlasts_the_start_of_a_drain(struct mesh *m)
{
    start(m, 100);
    expect(m, apply(&m->nodes[0], LOGIN) == 200 && status_with(m, token_a) == 200);
    for (uint32_t round = 0; round < 8; round++) {
        const struct call *c;

        mesh_run(m, SECOND);
        issuer.key = NULL;
        c = ask_start(m, &(struct ask){ .fields = round % 2 ? token_a : token_b,
                                        .node = &m->nodes[round / 2 % 2] });
        mesh_until(m, !gs_list_empty(&issuer.server.conns));
        begin_drain(m, round);
        mesh_run(m, 2 * SECOND);
        expect(m, !c->over);
        release_issuer(round % 2 ? key_a : key_b);
        mesh_until(m, c->over);
        expect(m, c->status == 200);
        await_next_process(m);
    }
    server_stop(&issuer.server);
}

/* The request is delayed, so the node first sees its token when the drain has long begun. */
static void
a_download_begins_during_a_drain(struct mesh *m)
{
    start(m, 100);
    expect(m,
           apply(&m->nodes[0], LOGIN
                 "---\n{ apiVersion: networking.istio.io/v1, kind: VirtualService, metadata: { "
                 "name: tools }, spec: { hosts: [tools], http: [{ route: [{ destination: { host: "
                 "tools, subset: v1 } }], fault: { delay: { fixedDelay: 3s, percentage: { "
                 "value: 100 } } } }] } }") == 200);
    for (uint32_t round = 0; round < 4; round++) {
        const struct call *c =
            ask_start(m, &(struct ask){ .fields = round % 2 ? token_a : token_b });

        mesh_run(m, SECOND);
        issuer.key = round % 2 ? key_a : key_b;
        begin_drain(m, round);
        mesh_until(m, c->over);
        expect(m, c->status == 200);
        await_next_process(m);
    }
    server_stop(&issuer.server);
}

/* A node that stops still gets policy, and applies it to the requests in flight. */
static void
a_new_issuer_ends_no_request_of_a_drain(struct mesh *m)
{
    const struct call *c;

    start(m, 100);
    c = ask_start(m, &(struct ask){ .how = "late:10000", .fields = token_a });
    mesh_until(m, c->arrived == 1);
    whole_restart(&m->nodes[0]);
    mesh_run(m, 2 * SECOND);
    expect(m, apply(&m->nodes[1], LOGIN ALLOW("i/ann")) == 200);
    mesh_until(m, c->over);
    expect(m, c->status == 200);
    await_next_process(m);
    server_stop(&issuer.server);
}

/* Each process then begins with a download, which would last for a minute. */
static void
use_a_silent_issuer(struct mesh *m)
{
    start(m, 100);
    issuer.key = NULL;
    expect(m, apply(&m->nodes[0], OBJECT("RequestAuthentication",
                                         "jwtRules: [{ issuer: i, jwksUri: 'http://1.test:8443/', "
                                         "timeout: 60s }]")) == 200);
}

static void
a_silent_issuer_delays_no_drain(struct mesh *m)
{
    use_a_silent_issuer(m);
    for (uint32_t round = 0; round < 2; round++) {
        mesh_until(m, issuer.requests == 2 + round);
        begin_drain(m, round);
        await_next_process(m);
    }
    server_stop(&issuer.server);
}

/* The second signal aborts all that is open. `leave` warns its user if that has hit a request. */
static void
an_aborted_download_is_no_cut_request(struct mesh *m)
{
    struct node *n = &m->nodes[0];

    use_a_silent_issuer(m);
    mesh_until(m, issuer.requests == 2);
    whole_restart(n);
    mesh_run(m, MS); /* or the two signals would count as one */
    expect(m, proxy_may_connect(n->proxy));
    whole_signal(n, SIGTERM);
    mesh_until(m, !proxy_may_connect(n->proxy));
    expect(m, !proxy_has_cut(n->proxy));
    await_next_process(m);
    server_stop(&issuer.server);
}

/* In each round the issuer has a new key. Within the next 2 s, the seed chooses when it responds
 * again, when one of the nodes begins to drain, and when tokens with that key arrive. No call
 * begins once a node stops, because that node closes its port, and may have the only instance. */
static void
new_keys_and_drains_at_random(struct mesh *m)
{
    const uint32_t steps = 100;

    machines.jitter_ns = gs_rng_below(&m->rng, 3) * MS;
    start(m, gs_rng_below(&m->rng, 3) * 50);
    expect(m, apply(&m->nodes[0], LOGIN ALLOW("i/ann")) == 200 && status_with(m, token_a) == 200);
    for (uint32_t round = 0; round < 8; round++) {
        struct node *draining = &m->nodes[gs_rng_below(&m->rng, 2)];
        uint32_t release_at = gs_rng_below(&m->rng, steps), drain_at = gs_rng_below(&m->rng, steps);
        bool stops = gs_rng_below(&m->rng, 2);

        mesh_run(m, JWT_UNKNOWN_KEY_MS * MS);
        issuer.key = NULL;
        for (uint32_t step = 0; step < steps; step++, mesh_run(m, 20 * MS)) {
            struct ask a = { "POST", .fields = round % 2 ? token_a : token_b,
                             .node = &m->nodes[gs_rng_below(&m->rng, 2)] };

            if (step == release_at)
                release_issuer(round % 2 ? key_a : key_b);
            if (step == drain_at && stops)
                whole_restart(draining);
            else if (step == drain_at)
                (void)whole_take_over(draining);
            if (gs_rng_below(&m->rng, 10) == 0 && !(stops && step >= drain_at))
                (void)ask_start(m, &a);
        }
        mesh_until(m, m->calls_open == 0 && m->dying == 0);
        mesh_run(m, 10 * SECOND);
        converge_within(m, 10 * SECOND);
    }
    GS_LIST_EACH_ENTRY(const struct call, c, &m->calls, link) {
        if (c->status != 200 || c->arrived != 1)
            mesh_fail(m, PATH_EXPECTED, "request %llu: %u %s", (unsigned long long)c->id, c->status,
                      c->proxy_status);
    }
    server_stop(&issuer.server);
}

#define FOUR_WORKERS                                                                               \
    .where = ONLY_EVERYWHERE, .setup = { WHOLE, .nodes = 2, .instances = 2, .workers = 4 }
#define TWO .where = ONLY_EVERYWHERE, .setup = { WHOLE, .nodes = 2, .instances = 2 }

const struct scenario_of_path token_scenarios[] = {
    { "tokens.an_unknown_key_causes_few_fetches", an_unknown_key_causes_few_fetches, TWO },
    { "tokens.keys_last_for_seven_days", keys_last_for_seven_days, TWO },
    { "tokens.a_retry_has_the_token_again", a_retry_has_the_token_again, TWO },
    { "tokens.only_policy_ends_an_open_request", only_policy_ends_an_open_request, TWO },
    { "tokens.forged_tokens_eject_nothing", forged_tokens_eject_nothing, TWO },
    { "tokens.forged_tokens_use_no_budget", forged_tokens_use_no_budget, TWO },
    { "tokens.a_waiting_request_loses_a_forged_claim", a_waiting_request_loses_a_forged_claim,
      TWO },
    { "tokens.a_kept_trailer_loses_a_forged_claim", a_kept_trailer_loses_a_forged_claim, TWO },
    { "tokens.api_policy_only_takes_no_keys_from_peers", api_policy_only_takes_no_keys_from_peers,
      .seeds = 1, TWO },
    { "tokens.a_download_outlasts_the_start_of_a_drain", a_download_outlasts_the_start_of_a_drain,
      FOUR_WORKERS },
    { "tokens.a_download_begins_during_a_drain", a_download_begins_during_a_drain, FOUR_WORKERS },
    { "tokens.a_new_issuer_ends_no_request_of_a_drain", a_new_issuer_ends_no_request_of_a_drain,
      FOUR_WORKERS },
    { "tokens.a_silent_issuer_delays_no_drain", a_silent_issuer_delays_no_drain, FOUR_WORKERS },
    { "tokens.an_aborted_download_is_no_cut_request", an_aborted_download_is_no_cut_request, TWO },
    { "tokens.new_keys_and_drains_at_random", new_keys_and_drains_at_random, .seeds = 4,
      FOUR_WORKERS },
    { NULL },
};
