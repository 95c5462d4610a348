/* holders.c - calls to a shared provider: what each node applies, and what happens
 * when a holder fails. holders_world.h describes the mesh, and holders_abuse.c has the cheats. */
#include <signal.h>

#include <gossamer/snapshot.h>
#include <gossamer/workload.h>

#include <gossamer/limits/requests.h>

#include "tests/sim/node/holders_world.h"

#define CHECK "/api/v1/check"
#define ALL_CALLS LIMITS("llm", "{ name: calls, requests: 1000, reset: daily }")

static uint32_t
served_by(uint32_t holder)
{
    return shared.targets[holder][0].served + shared.targets[holder][1].served;
}

/* ---- rules ---- */

static void
a_rule_applies_once(struct mesh *m)
{
    const struct target *t;

    shared_begin(
        m, ROUTE("llm", "{ match: [{ uri: { prefix: / } }], rewrite: { uri: /v1/ }, " TO_LLM
                        ", retries: { attempts: 0 } }")
               LIMITS("llm", "{ name: big, requests: 100, reset: daily,"
                             "  match: [{ headers: { x-gateway-model-name: { exact: big } } }] }"));
    expect(m, PROMPT(m, CODER, .path = "/chat/completions", .model = "big")->status == 200);
    t = &shared.targets[served_by(1)][0];
    expect(m, gs_slice_eq(message_word(&t->last, 1), GS_SLICE("/v1/chat/completions")));
    expect(m, PROMPT(m, CODER, .path = "/chat/completions")->status == 200);
    expect(m, budget_used(m, "llm", "big") == 1);
    shared_set_status(500, 0);
    expect(m, PROMPT(m, CODER, .path = "/chat/completions")->status == 500 && shared_asked() == 3);
    expect(m, apply(&m->nodes[0],
                    ROUTE("llm", "{ " TO_LLM ", retries: { attempts: 2, retryOn: 5xx } }")) == 200);
    shared_set_status(500, 500);
    expect(m, PROMPT(m, CODER)->status == 500 && shared_asked() == 3 + 3);
    shared_end(m);
}

static void
a_rule_that_edits_its_match_keeps_its_limits(struct mesh *m)
{
    shared_begin(
        m, ROUTE("llm", "{ name: costly, match: [{ uri: { prefix: /costly/ } }], "
                        "rewrite: { uri: /v1/ }, " TO_LLM " },"
                        "{ match: [{ headers: { x-once: { exact: a } } }], headers: { request: "
                        "{ remove: [x-once] } }, retries: { attempts: 0 }, " TO_LLM " },"
                        "{ name: rest, " TO_LLM " }")
               LIMITS("llm", "{ name: costly, route: costly, requests: 100, reset: daily },"
                             "{ name: rest, route: rest, requests: 100, reset: daily }"));
    expect(m, PROMPT(m, CODER, .path = "/costly/chat/completions")->status == 200);
    expect(m, budget_used(m, "llm", "costly") == 1 && budget_used(m, "llm", "rest") == 0);
    /* A limited node may lie, so the rule that its request matches at the holder counts too. */
    expect(m, PROMPT(m, GUEST, .path = "/costly/chat/completions")->status == 200);
    expect(m, budget_used(m, "llm", "costly") == 2 && budget_used(m, "llm", "rest") == 1);
    shared_set_status(500, 0);
    expect(m, PROMPT(m, CODER, .fields = "x-once: a\r\n")->status == 500);
    expect(m, PROMPT(m, GUEST, .fields = "x-once: a\r\n")->status == 500 && shared_asked() == 4);
    shared_end(m);
}

static void
the_holder_authorizes_the_real_caller(struct mesh *m)
{
    shared_begin(
        m,
        ALLOW("coder") POLICY(
            "big", "action: DENY, rules: [{ when: [{ key: 'request.headers[x-gateway-model-name]',"
                   " values: [big] }] }]"));
    expect(m, PROMPT(m, LOOPER)->status == 403 && PROMPT(m, GUEST)->status == 403);
    expect(m, PROMPT(m, CODER, .model = "big")->status == 403 && shared_asked() == 0);
    expect(m, PROMPT(m, CODER)->status == 200 &&
                  PROMPT(m, CODER, .is_from_afar = true)->status == 403);
    expect(m, PROMPT(m, LOOPER, .method = "GET", .path = "/v1/models")->status == 403);
    expect(m, node_shows(m, 2, "/api/v1/explain?url=http://llm/v1/models&from=looper", "(holder)"));
    expect(m, strstr(operator_response(), "403") && !strstr(operator_response(), "0.0.0.1"));
    shared_end(m);
}

/* The key and the token of the user "i/ann" are those of tokens.c. */
/* The guest port of docs/traffic/connect.md. The client is on 10.0.0.2, and uses the port
 * that n2 has for coder. */
static void
a_client_without_a_node_has_a_name_and_a_budget(struct mesh *m)
{
    shared_begin(m, LIMITS("llm", EACH_CALLER(1500)) POLICY(
                        "llm", "rules: [{ from: [{ source: { ipBlocks: [10.0.0.2/32] } }] }]"));
    expect(m, PROMPT(m, CODER)->status == 403);
    expect(m, prompts_with(m, 200, 2, (struct prompt){ CODER, .is_from_afar = true }) == 2);
    expect(m, budget_used(m, "llm", USED_BY("coder")) == 2 * CALL_TOKENS);
    expect(m, PROMPT(m, CODER, .is_from_afar = true)->status == 429);
    expect(m, PROMPT(m, LOOPER, .is_from_afar = true)->status == 200);
    expect(m, billed_calls(m, "default/coder") == 2 && billed_calls(m, "default/looper") == 1);
    shared_end(m);
}

static void
the_holder_verifies_a_users_token(struct mesh *m)
{
    static const char token[] =
        "x-token: eyJhbGciOiJFUzI1NiIsImtpZCI6ImEifQ.eyJpc3MiOiJpIiwic3ViIjoiYW5uIn0.qEJiCfTsYVDpE4"
        "MMQ2rFlC6ASFO1ef_mnftyMqJfyCtFuTPFU1gPUTUTWR4TfQ9CauOkG960CoUERFmNZ3IFBg\r\nx-user: "
        "bob\r\n";

    shared_begin(
        m,
        MANIFEST("security.istio.io", "RequestAuthentication", "llm",
                 "targetRefs: [{ group: '', kind: Service, name: llm }], jwtRules: [{ issuer: i, "
                 "fromHeaders: [{ name: x-token }], outputClaimToHeaders: [{ header: x-user, "
                 "claim: sub }], "
                 "jwks: '{\"keys\":[{\"kty\":\"EC\",\"crv\":\"P-256\",\"kid\":\"a\","
                 "\"x\":\"Z75vw0dQA-WO-8YBtli1RXNYHEWQuZL2xRQrx8YOEdM\","
                 "\"y\":\"rBtuEis2m4xq8u925-FKDNbmjnP6JY6K146y99zUHPg\"}]}' }]")
            POLICY("llm", "rules: [{ from: [{ source: { requestPrincipals: [i/ann] } }] }]"));
    expect(m, PROMPT(m, GUEST)->status == 403);
    expect(m,
           PROMPT(m, GUEST, .fields = "x-token: a.b.c\r\n")->status == 401 && shared_asked() == 0);
    expect(m, PROMPT(m, GUEST, .fields = token)->status == 200);
    expect(m, gs_slice_eq(message_field(&shared.targets[served_by(1)][0].last, "x-user"),
                          GS_SLICE("ann")));
    shared_end(m);
}

static void
the_last_allow_is_pruned_on_no_node(struct mesh *m)
{
    static const char sync[] = "/api/v1/apply?applyset=git&prune=true";

    shared_begin(m, "");
    expect(m, node_post(m, 2, sync, ALLOW("coder") ROUTE("fast", "{ " TO_LLM " }")) == 200);
    for (uint32_t i = 0; i < 3; i++) {
        expect(m, node_post(m, i, sync, ROUTE("fast", "{ " TO_LLM " }")) != 200);
        expect(m, strstr(operator_response(), "opens the service llm"));
    }
    expect(m, PROMPT(m, LOOPER)->status == 403);
    shared_end(m);
}

/* ---- targets ---- */

static void
a_hanging_target_is_left_in_time(struct mesh *m)
{
    shared_begin(m, "");
    shared_set_status(HANGS, 0);
    expect(m, PROMPT(m, CODER)->status == 200 && shared_asked() == 2);
    shared_set_status(HANGS, HANGS);
    expect(m, PROMPT(m, LOOPER)->status == 504 && shared_asked() == 4); /* at one holder only */
    shared_end(m);
}

static void
a_failing_provider_is_no_failing_holder(struct mesh *m)
{
    static const unsigned statuses[] = { 429, 500, 503 };

    shared_begin(m, "");
    for (size_t i = 0; i < GS_COUNT(statuses); i++) {
        uint32_t before = shared_asked();

        shared_set_status(statuses[i], statuses[i]);
        expect(m, prompts_with(m, statuses[i], 20, (struct prompt){ CODER }) == 20);
        expect(m,
               shared_asked() <= before + (statuses[i] == 429 ? 4 : 2) * 20 && !avoids_a_holder(m));
    }
    expect(m, !node_shows(m, 2, CHECK, "all instances") && !strstr(operator_response(), "slots"));
    shared_end(m);
}

static void
a_slow_model_is_no_hanging_holder(struct mesh *m)
{
    struct proxy_counters c;

    shared_begin(m, ROUTE("llm", "{ " TO_LLM ", timeout: 2s }"));
    expect(m, prompts_with(m, 200, 4, (struct prompt){ CODER }) == 4);
    shared.targets[0][0].status = HANGS;
    expect(m, prompts_with(m, 504, 200, (struct prompt){ CODER }) > 0);
    c = node_counters(&m->nodes[2]);
    expect(m, GS_ALL(f, GS_COUNT(c.ejections), c.ejections[f] == 0));
    shared_end(m);
}

/* Sends calls one after the other, and gives each up after 5 s. Returns how many were lost. */
static uint32_t
lost_calls(struct mesh *m, uint32_t count, struct prompt p)
{
    uint32_t lost = 0;

    while (count-- > 0) {
        struct answer *a = prompt_start(m, p);

        for (uint32_t i = 0; i < 50 && a->stream; i++)
            shared_run(m, 100 * MS);
        if (a->stream)
            prompt_give_up(m, a);
        lost += !strstr(a->text, p.is_stream ? "[DONE]" : "usage");
    }
    return lost;
}

static uint32_t
asked_at(uint32_t holder)
{
    return shared.targets[holder][0].asked + shared.targets[holder][1].asked;
}

/* With keys of its own, a node loses three calls too, and then one for each test of the target. */
static void
a_hanging_target_is_learned_once(struct mesh *m)
{
    uint32_t before[2];

    shared_begin(m, "");
    shared_set_status(HANGS, 0);
    expect(m, lost_calls(m, 14, (struct prompt){ CODER }) == 3);
    for (uint32_t i = 0; i < 5; i++) {
        shared_run(m, OUTLIER_MAX_MS * MS);
        expect(m, lost_calls(m, 6, (struct prompt){ CODER }) == 1);
    }
    shared_set_status(0, 0);
    expect(m, lost_calls(m, 20, (struct prompt){ LOOPER }) == 0); /* it is not affected */
    expect(m, shared.targets[0][0].served > 0 && shared.targets[1][0].served > 0);
    expect(m, shared.targets[0][0].served + shared.targets[1][0].served == 20);
    shared_run(m, 2 * OUTLIER_MAX_MS * MS);
    before[0] = asked_at(0);
    before[1] = asked_at(1);
    expect(m, lost_calls(m, 20, (struct prompt){ CODER }) == 0);
    expect(m, asked_at(0) > before[0] && asked_at(1) > before[1]);
    shared_end(m);
}

static void
a_hanging_target_is_learned_once_by_any_timeout(struct mesh *m)
{
    shared_begin(m, ROUTE("llm", "{ match: [{ headers: { x-each: { exact: a } } }], " TO_LLM
                                 ", retries: { attempts: 1, perTryTimeout: 1s, retryOn: '429' } },"
                                 "{ " TO_LLM ", timeout: 4s }"));
    shared_set_status(HANGS, 0);
    expect(m, lost_calls(m, 14, (struct prompt){ CODER }) == 3);
    expect(m, lost_calls(m, 14, (struct prompt){ GUEST, .fields = "x-each: a\r\n" }) == 3);
    shared_set_status(STALLS, 0);
    expect(m, lost_calls(m, 8, (struct prompt){ LOOPER, .is_stream = true }) == 3);
    shared_end(m);
}

/* The rule allows four attempts, but no target gets the call twice, be it HTTP or gRPC. */
static void
a_call_runs_on_at_the_last_target(struct mesh *m)
{
    shared_begin(m, ROUTE("llm", "{ " TO_LLM
                                 ", retries: { attempts: 3, perTryTimeout: 1s, retryOn: 5xx } }"));
    shared_set_status(HANGS, HANGS);
    expect(m, PROMPT(m, CODER)->status == 504 && shared_asked() == 2);
    expect(m, PROMPT(m, HOLDER_NODE)->status == 504 && shared_asked() == 4);
    expect(m, node_post(m, 2, "/api/v1/drain", "{\"target\":\"llm/second\"}") == 200);
    shared_run(m, 5 * SECOND);
    expect(m, PROMPT(m, LOOPER)->status == 504 && shared_asked() == 5);
    (void)PROMPT(m, GUEST, .is_grpc = true);
    expect(m, shared_asked() == 6);
    shared_end(m);
}

/* Returns the holder at which the agent has lost a call, and therefore stays. */
static uint32_t
lose_a_call(struct mesh *m, enum agent a)
{
    uint32_t before = asked_at(1);

    shared_set_status(HANGS, 0);
    expect(m, lost_calls(m, 1, (struct prompt){ a }) == 1);
    shared_set_status(0, 0);
    return asked_at(1) > before;
}

static void
a_caller_does_not_stay_at_a_broken_holder(struct mesh *m)
{
    uint32_t at;

    shared_begin(m, ROUTE("llm", "{ " TO_LLM ", timeout: 2s }"));
    at = lose_a_call(m, CODER);
    shared.targets[at][0].status = shared.targets[at][1].status = HANGS;
    expect(m, lost_calls(m, 20, (struct prompt){ CODER }) < 10);
    shared_run(m, 3 * 60 * SECOND);
    at = lose_a_call(m, LOOPER);
    shared.targets[at][0].status = shared.targets[at][1].status = 500;
    expect(m, lost_calls(m, 20, (struct prompt){ LOOPER }) < 10);
    shared_run(m, 3 * 60 * SECOND);
    at = lose_a_call(m, CODER);
    shared.targets[at][0].status = shared.targets[at][1].status = 403;
    expect(m, lost_calls(m, 20, (struct prompt){ CODER }) < 10);
    shared_run(m, 3 * 60 * SECOND);
    node_kill(&m->nodes[lose_a_call(m, GUEST)]);
    expect(m, lost_calls(m, 20, (struct prompt){ GUEST }) == 0);
    shared_end(m);
}

static void
the_holder_finds_stored_objects_and_sessions(struct mesh *m)
{
    const struct answer *a;
    const char *id;
    char field[128];
    uint32_t asked;

    shared_begin(m, "");
    shared.targets[0][1].has_file = shared.targets[1][1].has_file = true;
    expect(m, PROMPT(m, CODER, .method = "GET", .path = "/v1/responses/resp_1")->status == 200);
    a = PROMPT(m, GUEST, .method = "GET", .path = "/v1/models");
    expect(m, strstr(a->text, "m1") && strstr(a->text, "m2"));
    expect(m, node_post(m, 2, "/api/v1/drain", "{\"target\":\"llm/second\"}") == 200);
    expect(m, PROMPT(m, CODER, .method = "GET", .path = "/v1/responses/resp_1")->status == 200);
    id = strstr(PROMPT(m, CODER, .path = "/mcp")->text, "mcp-session-id: s1.gs");
    (void)snprintf(field, sizeof(field), "%.*s\r\n", id ? (int)strcspn(id, "\r") : 0, id ?: "");
    asked = shared.targets[0][0].asked;
    expect(m, prompts_with(m, 200, 10, (struct prompt){ CODER, .path = "/mcp", .fields = field }) ==
                  10);
    asked = shared.targets[0][0].asked - asked;
    expect(m, id && (asked == 0 || asked == 10));
    expect(m, gs_slice_eq(message_field(&shared.targets[asked == 0][0].last, "mcp-session-id"),
                          GS_SLICE("s1")));
    shared_end(m);
}

/* One holder's key for the first target is revoked. Its second target works, but has neither the
 * stored response, nor would a batch find a file there. */
static void
a_holder_without_the_first_key_hands_stored_objects_back(struct mesh *m)
{
    const struct prompt follow_up = { CODER, .method = "GET", .path = "/v1/responses/resp_1" };
    const struct prompt upload = { CODER, .path = "/v1/files",
                                   .fields = "user-agent: OpenAI/1\r\n" };

    shared_begin(m, "");
    shared.targets[0][0].has_file = shared.targets[1][0].has_file = true;
    shared.targets[0][0].status = 401;
    expect(m, prompts_with(m, 200, 10, follow_up) == 10 && shared.targets[0][1].asked > 0);
    expect(m, prompts_with(m, 200, 10, upload) == 10 && shared.targets[1][0].served == 10);
    shared_end(m);
}

static void
a_remote_call_skips_a_target_in_the_mesh(struct mesh *m)
{
    shared_begin(m, "");
    for (uint32_t i = 0; i < 2; i++)
        shared.external[i] = shared_llm(i, "shared: true,", "'http://gateway', ");
    shared_reload(m);
    expect(m, prompts_with(m, 200, 20, (struct prompt){ CODER }) == 20);
    expect(m, billed_calls(m, "default/coder") == 20 && billed_calls(m, NULL) == 20);
    shared_set_status(400, 400);
    expect(m, PROMPT(m, CODER)->status == 400);
    expect(m,
           !node_shows(m, 0, "/api/v1/endpoints?service=llm&mesh=false", "\"state\":\"ejected\""));
    expect(m, node_shows(m, 2, CHECK, "holder-targets"));
    shared_end(m);
}

static void
a_keyless_external_falls_back_to_the_holders(struct mesh *m)
{
    shared_begin(m, LIMITS("llm", EACH_CALLER(1000000)));
    shared.external[2] = "{ name: any, targets: ['http://2.test:9', 'http://llm'] }";
    shared_reload(m);
    expect(m, PROMPT(m, CODER, .host = "any", .is_stream = true)->status == 200);
    expect(m, billed_calls(m, NULL) == 1 && budget_used(m, "llm", USED_BY("coder")) == CALL_TOKENS);
    shared_end(m);
}

/* ---- holders that fail ---- */

/* A burst comes before the first holder is ejected, and needs more than the retry budget. */
static uint32_t
burst(struct mesh *m, uint32_t count, struct prompt p)
{
    struct answer *all[100];
    uint32_t good = 0;

    for (uint32_t i = 0; i < count; i++)
        all[i] = prompt_start(m, p);
    for (uint32_t i = 0; i < count; i++)
        good += prompt_wait(m, all[i])->status == 200;
    return good;
}

static void
a_holder_without_a_target_hands_calls_back(struct mesh *m)
{
    shared_begin(m, ALL_CALLS);
    server_stop(&shared.targets[0][0].server);
    server_stop(&shared.targets[0][1].server);
    expect(m, prompts_with(m, 200, 8, (struct prompt){ CODER, .padding = 300000 }) == 8);
    expect(m, node_counters(&m->nodes[2]).retries[RETRY_REFUSED] > 0);
    expect(m, budget_used(m, "llm", "calls") == 8 && shared_asked() == 8);
    shared_end(m);
}

static void
a_rate_limited_holder_hands_calls_back(struct mesh *m)
{
    const struct answer *a;

    shared_begin(m, ALL_CALLS);
    shared.targets[0][0].status = shared.targets[0][1].status = 429;
    expect(m, burst(m, 40, (struct prompt){ CODER }) == 40 && shared.targets[0][0].asked > 0);
    expect(m, budget_used(m, "llm", "calls") == 40 && !avoids_a_holder(m));
    shared_set_status(429, 429);
    a = PROMPT(m, CODER);
    expect(m,
           a->status == 429 && strstr(a->text, "retry-after: 1") && !strstr(a->text, "gossamer-"));
    expect(m, budget_used(m, "llm", "calls") == 41);
    shared_end(m);
}

/* The streams keep the good holder busy, while the other one always looks idle. */
static void
expect_no_attraction(struct mesh *m)
{
    struct answer *all[80];
    uint32_t good = 0;

    for (size_t i = 0; i < GS_COUNT(all); i++) {
        all[i] = prompt_start(m, (struct prompt){ CODER, .is_stream = true });
        shared_run(m, SECOND / 2);
    }
    for (size_t i = 0; i < GS_COUNT(all); i++)
        good += prompt_wait(m, all[i])->status == 200;
    expect(m, good >= 60 && !avoids_a_holder(m));
    shared_end(m);
}

static void
quick_errors_attract_no_calls(struct mesh *m)
{
    shared_begin(m, "");
    shared.targets[0][0].status = shared.targets[0][1].status = 502;
    expect_no_attraction(m);
}

/* A provider's firewall may block the address of one holder. */
static void
quick_client_errors_attract_no_calls(struct mesh *m)
{
    shared_begin(m, "");
    shared.targets[0][0].status = shared.targets[0][1].status = 403;
    expect_no_attraction(m);
}

/* An operator adds a model to one holder after the other. Until then, a holder refuses it. */
static void
a_holder_that_refuses_attracts_no_calls(struct mesh *m)
{
    shared_begin(m, "");
    shared.external[0] =
        "{ name: llm, shared: true, targets: [{ url: 'http://2.test', serves: [old] }] }";
    shared_reload(m);
    expect_no_attraction(m);
}

static void
a_holder_with_a_refused_key_hands_calls_back(struct mesh *m)
{
    const struct answer *a;

    shared_begin(m, ALL_CALLS);
    shared.targets[0][0].status = shared.targets[0][1].status = 401;
    expect(m, burst(m, 100, (struct prompt){ CODER }) == 100 && shared.targets[0][0].asked > 0);
    expect(m, budget_used(m, "llm", "calls") == 100 && billed_calls(m, NULL) == 100);
    expect(m, node_shows(m, 1, CHECK, "llm/first on n0, llm/second on n0"));
    shared_set_status(401, 401);
    a = PROMPT(m, CODER);
    expect(m, a->status == 401 && strstr(a->text, "invalid_api_key"));
    expect(m, !strstr(a->text, "gossamer-"));
    shared_end(m);
}

/* The first target has worked on the call, although the last one was not reached. */
static void
a_call_that_a_target_has_got_is_not_handed_back(struct mesh *m)
{
    shared_begin(m, "");
    shared_set_status(HANGS, 0);
    server_stop(&shared.targets[0][1].server);
    server_stop(&shared.targets[1][1].server);
    expect(m, PROMPT(m, CODER)->status >= 500 && shared_asked() == 1);
    shared_end(m);
}

static void
during_streams(struct mesh *m, void (*change)(struct mesh *m))
{
    uint32_t before = shared_served();
    struct answer *all[8];

    for (size_t i = 0; i < GS_COUNT(all); i++)
        all[i] = prompt_start(m, (struct prompt){ CODER, .is_stream = true });
    shared_run(m, SECOND / 2);
    change(m);
    for (size_t i = 0; i < GS_COUNT(all); i++)
        expect(m, strstr(prompt_wait(m, all[i])->text, "[DONE]"));
    expect(m, prompts_with(m, 200, 4, (struct prompt){ CODER }) == 4);
    shared_run(m, 20 * SECOND);
    expect(m, shared_served() == before + 12 && billed_calls(m, NULL) == shared_served());
    expect(m, budget_used(m, "llm", USED_BY("coder")) == shared_served() * CALL_TOKENS);
}

static void
reload_both(struct mesh *m)
{
    for (uint32_t i = 0; i < 2; i++)
        shared.external[i] = shared_llm(i, "shared: true, first_token: 9s,", "");
    mesh_publish(m);
}

static void
take_both_over(struct mesh *m)
{
    (void)whole_take_over(&m->nodes[0]);
    (void)whole_take_over(&m->nodes[1]);
}

static void
drain_first(struct mesh *m)
{
    expect(m, node_post(m, 0, "/api/v1/drain", "{\"target\":\"llm/n0\"}") == 200);
}

static void
stop_second(struct mesh *m)
{
    whole_signal(&m->nodes[1], SIGTERM);
}

static void
streams_outlast_planned_changes(struct mesh *m)
{
    uint32_t before;

    shared_begin(m, LIMITS("llm", EACH_CALLER(1000000)));
    during_streams(m, reload_both);
    during_streams(m, take_both_over);
    during_streams(m, drain_first);
    before = served_by(0);
    expect(m, prompts_with(m, 200, 10, (struct prompt){ CODER }) == 10 && served_by(0) == before);
    expect(m, node_post(m, 2, "/api/v1/undrain", "{\"target\":\"llm/n0\"}") == 200);
    during_streams(m, stop_second);
    shared_end(m);
}

/* The provider has the prompt already, so this call is no free refusal. */
static void
expect_cut_call_to_be_billed(struct mesh *m, const char *policy, unsigned status)
{
    struct answer *a;

    shared_begin(m, "");
    shared_set_status(HANGS, 0);
    a = prompt_start(m, (struct prompt){ LOOPER });
    shared_run(m, SECOND);
    expect(m, apply(&m->nodes[0], policy) == 200);
    expect(m, prompt_wait(m, a)->status == status && shared_asked() == 1);
    expect(m, PROMPT(m, LOOPER)->status == status);
    expect(m, billed_calls(m, NULL) == 1);
    shared_end(m);
}

static void
a_call_that_a_new_policy_cuts_is_billed(struct mesh *m)
{
    expect_cut_call_to_be_billed(m, ALLOW("coder"), 403);
}

static void
a_call_that_is_cut_for_lack_of_a_token_is_billed(struct mesh *m)
{
    expect_cut_call_to_be_billed(
        m,
        MANIFEST("security.istio.io", "RequestAuthentication", "llm",
                 "targetRefs: [{ group: '', kind: Service, name: llm }], jwtRules: [{ issuer: i, "
                 "jwksUri: 'https://0.test/keys', presence: REQUIRED }]"),
        401);
}

/* A holder that stops waits only 30 s for its calls. The provider bills the others all the same. */
static void
a_holder_that_stops_bills_the_calls_that_it_cuts(struct mesh *m)
{
    struct answer *all[10];
    uint32_t cut;

    shared_begin(m, "");
    shared.targets[1][0].status = HANGS;
    for (size_t i = 0; i < GS_COUNT(all); i++)
        all[i] = prompt_start(m, (struct prompt){ CODER });
    shared_run(m, SECOND);
    cut = shared.targets[1][0].asked;
    stop_second(m);
    for (size_t i = 0; i < GS_COUNT(all); i++)
        (void)prompt_wait(m, all[i]);
    expect(m, cut > 0 && shared_served() == GS_COUNT(all) - cut);
    expect(m, billed_calls(m, NULL) == GS_COUNT(all));
    shared_end(m);
}

static void
a_killed_holder_loses_only_its_open_calls(struct mesh *m)
{
    struct answer *all[10];
    uint32_t complete = 0, lost;

    shared_begin(m, "");
    for (size_t i = 0; i < GS_COUNT(all); i++)
        all[i] = prompt_start(m, (struct prompt){ CODER, .is_stream = true });
    shared_run(m, SECOND);
    lost = served_by(0);
    node_kill(&m->nodes[0]);
    for (size_t i = 0; i < GS_COUNT(all); i++)
        complete += strstr(prompt_wait(m, all[i])->text, "[DONE]") != NULL;
    expect(m, lost > 0 && complete == GS_COUNT(all) - lost && shared_asked() == GS_COUNT(all));
    expect(m, prompts_with(m, 200, 10, (struct prompt){ CODER }) == 10);
    expect(m, billed_calls(m, NULL) == shared_served() - lost);
    shared_end(m);
}

static void
expect_no_holder(struct mesh *m)
{
    const struct answer *a = PROMPT(m, CODER, .path = "http://llm/v1/chat/completions");

    expect(m, a->status == 503 && strstr(a->text, "no holder of llm is alive"));
    expect(m, !strstr(a->text, "0.0.0.1"));
}

static void
without_a_live_holder_calls_and_check_fail(struct mesh *m)
{
    shared_begin(m, "");
    node_kill(&m->nodes[0]);
    node_kill(&m->nodes[1]);
    expect_no_holder(m);
    shared_run(m, 60 * SECOND);
    expect_no_holder(m);
    expect(m, node_shows(m, 2, CHECK, "llm has no live holder"));
    expect(m,
           node_shows(m, 2, "/api/v1/why", "(holder)") && !strstr(operator_response(), "0.0.0.1"));
    node_start(&m->nodes[0]);
    shared_run(m, 30 * SECOND);
    expect(m, PROMPT(m, CODER)->status == 200);
    node_stop(&m->nodes[0]);
    expect_no_holder(m);
    (void)prompts_with(m, 503, 5, (struct prompt){ CODER });
    expect(m, node_shows(m, 2, CHECK, "all requests to llm"));
    expect(m, !strstr(operator_response(), "one-holder"));
    shared_run(m, 60 * SECOND);
    expect_no_holder(m);
    expect(m, node_shows(m, 2, CHECK, "llm has no live holder"));
    shared_end(m);
}

/* Each change comes while a call waits for its body, which a limit by model needs. */
static void
change_during_a_call(struct mesh *m, const char *host, uint32_t node, const char *external)
{
    struct answer *a = prompt_start(m, (struct prompt){ CODER, host, .holds_body = true });

    shared_run(m, SECOND / 2);
    shared.external[node] = external;
    shared_reload(m);
    prompt_finish(a);
    expect(m, prompt_wait(m, a)->status == 200);
    expect(m, prompts_with(m, 200, 4, (struct prompt){ CODER, host }) == 4);
    expect(m, billed_calls(m, NULL) == shared_served());
    expect(m, budget_used(m, "llm", "m") == shared_served() * CALL_TOKENS);
}

static void
no_change_of_external_loses_a_bill(struct mesh *m)
{
    static const char *const hosts[] = { "llm", "fast" };

    shared_begin(m, ROUTE("fast", "{ " TO_LLM " }")
                        LIMITS("fast", "{ name: f, requests: 1000, reset: daily, match: [{ "
                                       "headers: { x-gateway-model-name: { exact: m } } }] }")
                            LIMITS("llm", "{ name: m, tokens: 1000000, reset: daily, match: [{ "
                                          "headers: { x-gateway-model-name: { exact: m } } }] }"));
    for (size_t i = 0; i < GS_COUNT(hosts); i++) {
        change_during_a_call(m, hosts[i], 2, shared_llm(0, "", ""));
        change_during_a_call(m, hosts[i], 2, NULL);
        change_during_a_call(m, hosts[i], 0, shared_llm(0, "", ""));
        change_during_a_call(m, hosts[i], 0, shared_llm(0, "shared: true,", ""));
    }
    shared.external[0] = shared.external[1] = NULL;
    shared_reload(m);
    expect(m, PROMPT(m, CODER, .path = "http://llm/v1/chat/completions")->status == 404);
    shared_end(m);
}

/* ---- operators ---- */

static void
a_target_is_drained_from_any_node(struct mesh *m)
{
    shared_begin(m, "");
    expect(m, node_post(m, 2, "/api/v1/drain", "{\"target\":\"llm/frist\"}") != 200);
    expect(m, strstr(operator_response(), "first") && !strstr(operator_response(), "0.0.0.1"));
    expect(m, node_post(m, 2, "/api/v1/drain", "{\"target\":\"llm/first\"}") == 200);
    expect(m, !strstr(operator_response(), "matches no"));
    expect(m, prompts_with(m, 200, 10, (struct prompt){ CODER }) == 10);
    expect(m, shared.targets[0][0].asked + shared.targets[1][0].asked == 0);
    expect(m, !node_shows(m, 2, "/api/v1/analyze", "matches none"));
    shared_end(m);
}

static void
check_reports_what_is_wrong_with_holders(struct mesh *m)
{
    static const char *const findings[] = { "holders-differ", "one-holder",  "shared-open",
                                            "holders-hide",   "holder-keys", "holder-targets" };

    shared_begin(m, "");
    for (uint32_t i = 0; i < 3; i++) { /* the targets of the two have other ports */
        expect(m, node_shows(m, i, CHECK, "holders-differ"));
        expect(m, strstr(operator_response(), "shared-open"));
    }
    shared.external[1] = shared.external[0];
    shared_reload(m);
    expect(m, apply(&m->nodes[0], ALLOW("coder")) == 200);
    for (uint32_t i = 0; i < 3; i++) {
        (void)operator_get(&m->nodes[i], CHECK);
        expect(m, GS_ALL(k, GS_COUNT(findings), !strstr(operator_response(), findings[k])));
    }
    shared.external[1] = "{ name: tools, shared: true, targets: ['http://2.test:9'] }";
    shared_reload(m);
    expect(m, node_shows(m, 2, CHECK, "one-holder") && strstr(operator_response(), "holders-hide"));
    expect(m, strstr(operator_response(), "tools (on n0)"));
    shared_end(m);
}

static void
only_the_last_holder_repeats_a_limited_call(struct mesh *m)
{
    shared_begin(m, ROUTE("llm", "{ " TO_LLM ", retries: { attempts: 4, retryOn: '429' } }"));
    shared_set_status(429, 429);
    expect(m, PROMPT(m, CODER)->status == 429 && shared_asked() == 2 + 5);
    shared_end(m);
}

static void
a_hand_back_uses_up_no_retry(struct mesh *m)
{
    struct answer *a;

    shared_begin(m, ROUTE("fast", "{ " TO_LLM ", retries: { attempts: 1, retryOn: '429' } }")
                        ROUTE("once", "{ " TO_LLM ", retries: { attempts: 0 } }"));
    shared_set_status(429, 429);
    a = prompt_start(m, (struct prompt){ CODER, "fast" });
    shared_run(m, SECOND / 2);
    shared_set_status(0, 0);
    expect(m, prompt_wait(m, a)->status == 200);
    shared_run(m, 5 * SECOND);
    shared.targets[0][0].status = shared.targets[0][1].status = 429;
    expect(m, burst(m, 20, (struct prompt){ CODER, "once" }) == 20);
    shared_end(m);
}

static void
a_holder_does_not_wait_beyond_the_timeout(struct mesh *m)
{
    shared_begin(m, ROUTE("llm", "{ " TO_LLM
                                 ", timeout: 900ms, retries: { attempts: 4, retryOn: '429' } }"));
    shared_set_status(429, 429);
    expect(m, PROMPT(m, CODER)->status == 429);
    shared_end(m);
}

static void
a_call_that_all_providers_refuse_is_charged_once(struct mesh *m)
{
    shared_begin(m, ALL_CALLS);
    shared_set_status(401, 401);
    expect(m, prompts_with(m, 401, 12, (struct prompt){ CODER }) == 12);
    expect(m, budget_used(m, "llm", "calls") == 12);
    shared_end(m);
}

const struct scenario_of_path holder_scenarios[] = {
    HOLDERS(a_rule_applies_once),
    HOLDERS(a_rule_that_edits_its_match_keeps_its_limits),
    HOLDERS(the_holder_authorizes_the_real_caller),
    HOLDERS(a_client_without_a_node_has_a_name_and_a_budget),
    HOLDERS(the_holder_verifies_a_users_token),
    HOLDERS(the_last_allow_is_pruned_on_no_node),
    HOLDERS(a_hanging_target_is_left_in_time, .timeouts.response_ms = 5000),
    HOLDERS(a_failing_provider_is_no_failing_holder),
    HOLDERS(a_slow_model_is_no_hanging_holder),
    HOLDERS(the_holder_finds_stored_objects_and_sessions),
    HOLDERS(a_holder_without_the_first_key_hands_stored_objects_back),
    HOLDERS(a_remote_call_skips_a_target_in_the_mesh),
    HOLDERS(a_keyless_external_falls_back_to_the_holders),
    HOLDERS(a_holder_without_a_target_hands_calls_back),
    HOLDERS(a_rate_limited_holder_hands_calls_back),
    HOLDERS(quick_errors_attract_no_calls),
    HOLDERS(quick_client_errors_attract_no_calls),
    HOLDERS(a_holder_that_refuses_attracts_no_calls),
    HOLDERS(a_holder_with_a_refused_key_hands_calls_back),
    HOLDERS(a_call_that_a_target_has_got_is_not_handed_back, .timeouts.response_ms = 5000),
    HOLDERS(streams_outlast_planned_changes),
    HOLDERS(a_hanging_target_is_learned_once),
    HOLDERS(a_hanging_target_is_learned_once_by_any_timeout),
    HOLDERS(a_call_runs_on_at_the_last_target),
    HOLDERS(a_caller_does_not_stay_at_a_broken_holder),
    HOLDERS(a_call_that_a_new_policy_cuts_is_billed),
    HOLDERS(a_call_that_is_cut_for_lack_of_a_token_is_billed),
    HOLDERS(a_holder_that_stops_bills_the_calls_that_it_cuts),
    HOLDERS(a_killed_holder_loses_only_its_open_calls),
    HOLDERS(without_a_live_holder_calls_and_check_fail),
    HOLDERS(no_change_of_external_loses_a_bill),
    HOLDERS(a_target_is_drained_from_any_node),
    HOLDERS(check_reports_what_is_wrong_with_holders),
    HOLDERS(only_the_last_holder_repeats_a_limited_call),
    HOLDERS(a_hand_back_uses_up_no_retry),
    HOLDERS(a_holder_does_not_wait_beyond_the_timeout),
    HOLDERS(a_call_that_all_providers_refuse_is_charged_once),
    { NULL },
};
