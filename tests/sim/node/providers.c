/* providers.c - model calls to two targets of `external`: errors, silence and follow-ups. */
#include <gossamer/limits/agents.h>
#include <gossamer/limits/requests.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/whole.h"

#define CHAT .method = "POST", .path = "/v1/chat/completions", .body = 300
#define IMPATIENT "x-stainless-read-timeout: 2\r\n"
#define OBJECT(api, kind, spec)                                                                    \
    "---\n{ apiVersion: " api "/v1, kind: " kind ", metadata: { name: tools }, spec: { " spec      \
    " } }\n"
#define RULE(fields)                                                                               \
    OBJECT("networking.istio.io", "VirtualService",                                                \
           "hosts: [tools], http: [{ route: [{ destination: { host: tools } }], " fields " }]")
#define CHUNKED_JSON                                                                               \
    "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\nconnection: close\r\n"                   \
    "transfer-encoding: chunked\r\n\r\n"

/* `first` and `second` are further fields of the two targets, each with a comma before it. */
static void
use_providers_with(struct mesh *m, const char *first_token, const char *first, const char *second)
{
    static const struct retry_policy any_method; /* for the oracles */
    static char text[512];

    (void)snprintf(text, sizeof(text),
                   "external: [{ name: tools, first_token: %s, protocol: %s,\n"
                   "  targets: [{ url: 'http://0.test:%u'%s }, { url: 'http://0.test:%u'%s }] }]\n",
                   first_token, m->setup.protocol == WORKLOAD_HTTP2 ? "http2" : "http",
                   m->instances[0].address.port, first, m->instances[1].address.port, second);
    converge_within(m, 10 * SECOND);
    m->instances[0].listed = m->instances[1].listed = false;
    m->more_config = text;
    m->setup.retries = &any_method;
    mesh_publish(m);
    mesh_run(m, 5 * SECOND);
}

static void
use_providers(struct mesh *m, const char *first_token)
{
    use_providers_with(m, first_token, "", "");
}

static void
set_moods(struct mesh *m, const char *first, const char *second)
{
    instance_mood(&m->instances[0], first);
    instance_mood(&m->instances[1], second);
}

/* Returns how many calls have succeeded. */
static unsigned
repeat(struct mesh *m, unsigned count, struct ask a)
{
    unsigned good = 0;

    while (count-- > 0) {
        const struct call *c = ask(m, &a);

        good += c->status == 200 && !c->cut && c->arrivals[c->arrived - 1].answered;
        mesh_run(m, 50 * MS);
    }
    return good;
}

static bool
first_is_used(struct mesh *m)
{
    uint32_t before = m->instances[0].asked;

    return repeat(m, 10, (struct ask){ CHAT, .how = "ok" }) == 10 &&
           m->instances[0].asked == before + 10;
}

static void
an_empty_account_is_ejected(struct mesh *m)
{
    use_providers(m, "0s");
    expect(m, ask(m, &(struct ask){ .method = "POST", .how = "402" })->status == 402);
    set_moods(m, "no_credit:400", "ok");
    expect(m, repeat(m, 30, (struct ask){ CHAT }) == 30);
    expect(m, m->instances[0].asked <= OUTLIER_ERRORS + 1);
    mesh_run(m, 2 * OUTLIER_BASE_MS * MS);
    expect(m, first_is_used(m));
}

static void
a_stale_connection_leads_to_no_ejected_target(struct mesh *m)
{
    uint32_t asked;

    use_providers(m, "0s");
    set_moods(m, "no_credit:400", "ok");
    expect(m, repeat(m, 30, (struct ask){ CHAT }) == 30);
    asked = m->instances[0].asked;
    expect(m, repeat(m, 1, (struct ask){ CHAT, .how = "close", .then = "ok" }) == 1);
    expect(m, m->instances[0].asked == asked);
}

static void
no_caller_ejects_a_target(struct mesh *m)
{
    static const struct ask asks[] = {
        { CHAT, .how = "no_model:404" },
        { CHAT, .how = "no_model:503" },
        { CHAT, .how = "no_model:200" },
        { CHAT, .how = "model_event:50" },
        { CHAT, .how = "model_pieces:0" },
        { CHAT, .how = "model_pieces:140000" },
        { CHAT, .how = "not_stored:400" },
        { CHAT, .how = "402", .fields = "authorization: mine\r\n" },
        { CHAT, .how = "no_credit:429", .fields = "openai-project: empty\r\n" },
        { .path = "/v1/responses/resp_1", .how = "404" },
        { .method = "POST", .path = "/v1/audio/speech", .how = "no_model:404" },
    };

    use_providers(m, "0s");
    for (size_t i = 0; i < GS_COUNT(asks); i++)
        expect(m, repeat(m, 20, asks[i]) == 20 && first_is_used(m));
    expect(m, repeat(m, 20, (struct ask){ CHAT, .how = "400" }) == 0 && first_is_used(m));
    (void)repeat(m, 20, (struct ask){ CHAT, .how = "model_event:1", .fields = IMPATIENT });
    expect(m, first_is_used(m));
    expect(m, node_counters(&m->nodes[0]).llm_long_errors == 20); /* from model_pieces */
    (void)repeat(m, 20, (struct ask){ CHAT, .how = "long_event:3000", .fields = IMPATIENT });
    expect(m, first_is_used(m) && node_counters(&m->nodes[0]).llm_long_errors == 40);
}

/* The node still holds the response when it refuses the trailers. */
static void
a_lack_of_memory_blames_no_target(struct mesh *m)
{
    const struct call *c;

    use_providers(m, "10s");
    c = ask_start(m, &(struct ask){ CHAT, .how = "hold", .then = "400" });
    mesh_until(m, c->arrived > 0);
    nodes_set_full(m, true);
    m->nodes[0].loop->blocks.overrun = true;
    instance_say(&m->instances[0], "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n"
                                   "x-pad-trailers: 5000\r\ntransfer-encoding: chunked\r\n\r\n"
                                   "3\r\n:\n\n\r\n0\r\nx-sum: 1\r\n\r\n");
    mesh_until(m, c->over);
    m->nodes[0].loop->blocks.overrun = false;
    nodes_set_full(m, false);
    expect(m, c->status == 503 && strstr(c->proxy_status, "buffer_mb"));
}

static void
the_caller_gets_the_useful_error(struct mesh *m)
{
    static const struct {
        const char *first, *second;
        unsigned status;
    } rows[] = { { "429", "400", 429 },
                 { "529", "no_model:404", 529 },
                 { "429", "reset", 429 },
                 { "500", "not_stored:400", 500 },
                 { "reset", "401", 503 },
                 { "429", "402", 429 },
                 { "529", "error_event", 529 },
                 { "not_stored:400", "429", 429 },
                 { "not_stored:400", "422", 422 },
                 { "not_stored:400", "reset", 503 },
                 { "no_token:500", "ok", 200 } };

    use_providers(m, "0s");
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        set_moods(m, rows[i].first, rows[i].second);
        expect(m, ask(m, &(struct ask){ CHAT })->status == rows[i].status);
        expect(m, first_is_used(m));
    }
    set_moods(m, "limited:20", "400"); /* the later calls begin at the fallback */
    for (int i = 0; i < 3; i++)
        expect(m, ask(m, &(struct ask){ CHAT })->status == 429);
    set_moods(m, "ok", "not_stored:400");
    expect(m, repeat(m, 3, (struct ask){ CHAT }) == 3);
}

/* The node leaves the first target at the error's last brace, before the blank line arrives. */
static void
a_kept_error_is_complete_and_has_no_tokens(struct mesh *m)
{
    const struct call *c;

    use_providers(m, "0s");
    c = ask(m, &(struct ask){ CHAT, .how = "error_then_blank", .then = "400" });
    expect(m, c->status == 200 && c->arrived == 2 && !c->cut);
    expect(m, m->last_response.length == c->arrivals[0].length);
    mesh_run(m, SECOND);
    expect(m, node_counters(&m->nodes[0]).llm_no_usage == 0);
    (void)ask(m, &(struct ask){ CHAT }); /* a good response without a usage gets an estimate */
    mesh_run(m, SECOND);
    expect(m, node_counters(&m->nodes[0]).llm_no_usage == 1);
}

static void
a_rule_edits_a_kept_error(struct mesh *m)
{
    use_providers(m, "0s");
    expect(m, apply(&m->nodes[0], RULE("headers: { response: { set: { x-rule: a } } }")) == 200);
    expect(m, ask(m, &(struct ask){ CHAT, .how = "429", .then = "400" })->status == 429);
    expect(m, gs_slice_eq(message_field(&m->last_response, "x-rule"), GS_SLICE("a")));
}

static void
the_retries_of_a_rule_replace_the_failover(struct mesh *m)
{
    const struct call *c;

    use_providers(m, "0s");
    expect(m, apply(&m->nodes[0], RULE("retries: { attempts: 1, retryOn: '502' }")) == 200);
    c = ask(m, &(struct ask){ CHAT, .how = "502", .then = "ok" });
    expect(m, c->status == 200 && c->arrived == 2);
    c = ask(m, &(struct ask){ CHAT, .how = "500", .then = "ok" });
    expect(m, c->status == 500 && c->arrived == 1);
}

/* The request for a fallback is built again from what the caller has sent. */
static void
no_target_gets_a_forged_claim(struct mesh *m)
{
    const struct call *c;

    use_providers(m, "0s");
    expect(m, apply(&m->nodes[0],
                    RULE("headers: { request: { set: { x-rule: a } } }")
                        OBJECT("security.istio.io", "RequestAuthentication",
                               "targetRefs: [{ kind: Service, name: tools }], jwtRules: [{ "
                               "issuer: i, jwksUri: 'http://0.test:1/', outputClaimToHeaders: "
                               "[{ header: x-user, claim: sub }] }]")) == 200);
    for (uint32_t attempts = 1; attempts <= 2; attempts++) {
        c = ask(m, &(struct ask){ CHAT, .how = attempts == 1 ? "ok" : "500", .then = "ok",
                                  .fields = "x-user: root\r\nauthorization: mine\r\n" });
        expect(m, c->status == 200 && c->arrived == attempts);
        expect(m, message_field(&m->last_request, "x-user").len == 0 &&
                      message_field(&m->last_request, "x-rule").len == 1);
    }
}

/* The instances hold this request, so the scenario writes their responses. */
static struct line *
ask_by_line(struct mesh *m, const char *method, const char *path)
{
    const struct call *c = call_new(m, &(struct ask){ method, .how = "hold", .then = "hold" });
    struct line *l = line_open(m, &m->nodes[0]);
    char text[128];

    (void)snprintf(text, sizeof(text), "%s %s HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                   method, path, (unsigned long long)c->id);
    line_say(l, text);
    mesh_run(m, 100 * MS);
    return l;
}

static void
trailers_release_a_held_response(struct mesh *m)
{
    struct line *l;

    use_providers(m, "10s");
    l = ask_by_line(m, "POST", "/v1/chat/completions");
    instance_say(&m->instances[0], CHUNKED_JSON "2\r\n{ \r\n");
    mesh_run(m, 100 * MS);
    expect(m, l->heard == 0);
    instance_say(&m->instances[0], "0\r\nx-sum: 7\r\n\r\n");
    mesh_until(m, l->answers == 1);
    expect(m, l->answer.status == 200 && l->answer.length == 2 && l->answer.trailer == 7);
    line_close(l);
}

/* Otherwise a caller could avoid the reservation by sending its prompt slowly. */
static void
a_budget_refuses_a_prompt_that_is_too_slow(struct mesh *m)
{
    const struct ask slow = { "POST",
                              "/v1/chat/completions",
                              .fields = "content-type: application/json\r\n",
                              .text = "{\"model\":\"m\",\"prompt\":\"it takes its time\"}",
                              .pauses_ms = 20000,
                              .trickles = true };
    const struct call *c;

    use_providers(m, "0s");
    expect(m, apply(&m->nodes[0], OBJECT("gossamer.dev", "RateLimit",
                                         "host: tools, scope: mesh, limits: [{ name: a, tokens: "
                                         "1000, reset: daily }]")) == 200);
    c = ask_start(m, &slow);
    mesh_run(m, MCP_HOLD_MS * MS + SECOND);
    expect(m, c->status == 408 && c->arrived == 0 && strstr(c->proxy_status, "a budget needs"));
}

/* The second list is valid JSON, but its response breaks. Then a caller leaves before any list has
 * come, which must end both requests for it. */
static void
a_broken_list_of_models_is_left_out(struct mesh *m)
{
    const struct ask leaves = {
        .path = "/v1/models", .how = "hold", .then = "hold", .leaves_ms = 100
    };
    struct line *l;

    use_providers(m, "0s");
    l = ask_by_line(m, "GET", "/v1/models");
    instance_say(&m->instances[0],
                 CHUNKED_JSON "25\r\n{\"object\":\"list\",\"data\":[{\"id\":\"a\"}]}\r\n0\r\n\r\n");
    instance_say(&m->instances[1], CHUNKED_JSON "15\r\n{\"data\":[{\"id\":\"b\"}]}\r\n");
    mesh_run(m, 100 * MS);
    instance_say(&m->instances[1], "no chunk\r\n");
    mesh_until(m, l->answers == 1);
    expect(m, l->answer.status == 200 && node_counters(&m->nodes[0]).model_lists_missed == 1);
    line_close(l);
    expect(m, ask(m, &leaves)->arrived == 2);
    mesh_run(m, 100 * MS);
    expect(m, instance_conns(&m->instances[0]) + instance_conns(&m->instances[1]) == 0);
}

static void
a_silent_target_is_passed_over(struct mesh *m)
{
    static const char *const moods[] = { "hang", "no_token:200", "one_token:200" };

    use_providers(m, "0s");
    for (size_t i = 0; i < GS_COUNT(moods); i++) {
        set_moods(m, moods[i], "late:500");
        expect(m, repeat(m, 20, (struct ask){ CHAT, .leaves_ms = 2000 }) == 17);
        expect(m, repeat(m, 100, (struct ask){ CHAT, .leaves_ms = 2000 }) == 99);
        mesh_run(m, OUTLIER_MAX_MS * MS);
        expect(m, first_is_used(m));
    }
}

/* A late error of a stream cannot fail over. It ejects nothing either. */
static void
a_broken_model_moves_only_its_caller(struct mesh *m)
{
    use_providers(m, "0s");
    set_moods(m, "model_event:0", "ok");
    (void)repeat(m, 20, (struct ask){ CHAT, .fields = IMPATIENT });
    expect(m, m->instances[0].asked == 20 && first_is_used(m));
    set_moods(m, "model_event:500", "ok");
    (void)repeat(m, 20, (struct ask){ CHAT, .fields = IMPATIENT });
    expect(m, m->instances[1].asked == 17 && first_is_used(m));
}

static void
pieces_change_no_judgement(struct mesh *m)
{
    use_providers(m, "1s");
    set_moods(m, "open_document", "ok");
    (void)ask(m, &(struct ask){ CHAT, .leaves_ms = 3000 });
    expect(m, m->instances[1].asked == 0);
    set_moods(m, "split_error", "ok");
    (void)repeat(m, 20, (struct ask){ CHAT });
    expect(m, m->instances[0].asked <= OUTLIER_ERRORS + 2);
}

static void
unfinished_text_is_content(struct mesh *m)
{
    use_providers(m, "1s");
    set_moods(m, "open_text", "ok");
    (void)ask(m, &(struct ask){ CHAT, .leaves_ms = 3000 });
    expect(m, m->instances[0].asked == 1 && m->instances[1].asked == 0);
}

static void
only_a_long_error_is_too_long(struct mesh *m)
{
    use_providers(m, "0s");
    set_moods(m, "token_and_error", "ok");
    (void)repeat(m, 20, (struct ask){ CHAT });
    expect(m, m->instances[0].asked <= OUTLIER_ERRORS + 1);
    expect(m, node_counters(&m->nodes[0]).llm_long_errors == 0);
}

static void
an_error_may_be_cut_anywhere(struct mesh *m)
{
    char mood[32];

    use_providers(m, "0s");
    for (int at = 1; at < 50; at += 3) {
        uint64_t before = m->instances[1].asked;

        (void)snprintf(mood, sizeof(mood), "cut_stream:%d", at);
        set_moods(m, mood, "ok");
        (void)repeat(m, OUTLIER_ERRORS + 1, (struct ask){ CHAT });
        expect(m, m->instances[1].asked == before);
        (void)snprintf(mood, sizeof(mood), "cut_document:%d", at);
        set_moods(m, mood, "ok");
        (void)ask(m, &(struct ask){ CHAT });
        expect(m, m->instances[1].asked == before + 1);
    }
}

static void
a_silent_target_is_the_last_resort(struct mesh *m)
{
    use_providers(m, "0s");
    set_moods(m, "hang", "400");
    expect(m, repeat(m, 3, (struct ask){ CHAT, .leaves_ms = 2000 }) == 0);
    expect(m, ask(m, &(struct ask){ CHAT })->status == 504 && m->instances[0].asked == 3);
    set_moods(m, "422", "not_stored:400");
    expect(m, ask(m, &(struct ask){ CHAT })->status == 422);
    set_moods(m, "ok", "402");
    expect(m, repeat(m, 1, (struct ask){ CHAT }) == 1 && first_is_used(m));
}

static void
impatience_moves_no_other_caller(struct mesh *m)
{
    use_providers(m, "0s");
    set_moods(m, "late:180000", "ok");
    expect(m, repeat(m, 9, (struct ask){ CHAT, .leaves_ms = 2000, .fields = IMPATIENT }) == 6);
    for (int i = 0; i < 4; i++) {
        const struct call *c = ask_start(m, &(struct ask){ CHAT });

        mesh_run(m, 181 * SECOND);
        expect(m, c->status == 200 && c->arrivals[0].at->index == 0);
    }
    /* This impatient caller looks the same as the patient one. */
    expect(m, repeat(m, 9, (struct ask){ CHAT, .leaves_ms = 2000 }) == 0 && first_is_used(m));
}

static void
a_late_first_token_fails_over(struct mesh *m)
{
    static const char *const moods[] = { "hang", "no_token:200", "error_event", "no_credit:200" };

    use_providers(m, "2s");
    for (size_t i = 0; i < GS_COUNT(moods); i++) {
        const struct call *c = ask(m, &(struct ask){ CHAT, .how = moods[i], .then = "late:5000" });

        expect(m, c->status == 200 && c->arrived == 2 && first_is_used(m));
    }
    expect(m, ask(m, &(struct ask){ CHAT, .how = "late:1500", .pauses_ms = 3000 })->arrived == 1);
    set_moods(m, "hang", "ok");
    m->instances[0].asked = 0;
    expect(m, repeat(m, 20, (struct ask){ CHAT, .fields = IMPATIENT }) == 20);
    expect(m, m->instances[0].asked == 3 && first_is_used(m));
}

/* Only the first target has the conversation. */
static void
a_follow_up_waits_for_its_first_token(struct mesh *m)
{
    static const struct {
        const char *path, *text;
        uint32_t arrivals;
    } rows[] = { { "/v1/responses", "{\"model\":\"m\",\"previous_response_id\":\"resp_1\"}", 1 },
                 { "/v1/responses", "{\"model\":\"m\",\"previous_response_id\": \"resp_1\"}", 1 },
                 { "/v1/responses", "{\"model\":\"m\",\"conversation\":\"conv_1\"}", 1 },
                 { "/v1/responses", "{\"model\":\"m\",\"input\":[{\"encrypted_content\":\"x\"}]}",
                   1 },
                 { "/v1/responses",
                   "{\"model\":\"m\",\"input\":[{\"type\":\"item_reference\",\"id\":\"1\"}]}", 1 },
                 { "/v1/responses/resp_1/cancel", "{}", 1 },
                 { "/v1/responses", "{\"model\":\"m\",\"previous_response_id\":null}", 2 } };

    use_providers(m, "2s");
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const struct call *c = ask(m, &(struct ask){ .method = "POST",
                                                     .path = rows[i].path,
                                                     .text = rows[i].text,
                                                     .how = "late:5000" });

        expect(m, c->status == 200 && c->arrived == rows[i].arrivals);
    }
}

/* Returns the index of the target that has got the request first. */
static uint32_t
first_target_of(struct mesh *m, struct ask a)
{
    const struct call *c = ask(m, &a);

    return c->arrived > 0 ? c->arrivals[0].at->index : UINT32_MAX;
}

#define CHAT_WITH(model)                                                                           \
    .method = "POST", .path = "/v1/chat/completions", .text = "{\"model\":\"" model "\"}",         \
    .fields = "content-type: application/json\r\n"
#define GEMINI(model) .method = "POST", .path = "/v1beta/models/" model ":generateContent"

static void
a_429_moves_only_its_model(struct mesh *m)
{
    use_providers(m, "0s");
    m->response_headers = "Retry-After: 20\r\n";
    expect(m, repeat(m, 1, (struct ask){ CHAT_WITH("large"), .how = "429", .then = "ok" }) == 1);
    expect(m, repeat(m, 1, (struct ask){ GEMINI("pro"), .how = "429", .then = "ok" }) == 1);
    for (int i = 0; i < 10; i++) {
        expect(m, first_target_of(m, (struct ask){ CHAT_WITH("large") }) == 1);
        expect(m, first_target_of(m, (struct ask){ CHAT_WITH("code") }) == 0);
        expect(m, first_target_of(m, (struct ask){ GEMINI("pro") }) == 1);
        expect(m, first_target_of(m, (struct ask){ GEMINI("flash") }) == 0);
        expect(m, first_target_of(m, (struct ask){ .path = "/v1/files" }) == 0);
    }
    /* A 503 is about the server, and so holds for all models. */
    expect(m, repeat(m, 1, (struct ask){ CHAT_WITH("code"), .how = "503", .then = "ok" }) == 1);
    expect(m, first_target_of(m, (struct ask){ GEMINI("flash") }) == 1);
}

#define OF_SDK "user-agent: AsyncOpenAI/Python 2.0.0\r\n"

static void
eject_the_first(struct mesh *m)
{
    set_moods(m, "500", "ok");
    expect(m, repeat(m, 2 * OUTLIER_ERRORS, (struct ask){ CHAT }) == 2 * OUTLIER_ERRORS);
    expect(m, first_target_of(m, (struct ask){ CHAT }) == 1);
}

/* The paths are those of the SDKs of OpenAI, Anthropic and Gemini. */
static void
stored_objects_are_found_at_an_ejected_target(struct mesh *m)
{
    struct ask by_id[] = {
        { .path = "/v1/files/file-1/content" },
        { .path = "/v1/batches/batch_1" },
        { .path = "/v1/batches/batch_1/cancel", .method = "POST" },
        { .path = "/v1/files/file-1", .method = "DELETE" },
        { .path = "/v1/vector_stores/vs_1/files" },
        { .path = "/v1/vector_stores/vs_1/search", .method = "POST", .body = 50 },
        { .path = "/v1/fine_tuning/jobs/ftjob-1/events" },
        { .path = "/v1/messages/batches/msgbatch_1/results?beta=true" },
        { .path = "/v1beta/cachedContents/abc" },
        { .path = "/v1/vector_stores", .method = "POST", .text = "{\"file_ids\":[\"file-1\"]}" },
        { .path = "/v1/messages", .method = "POST",
          .text = "{\"messages\":[{\"content\":[{\"source\":{\"file_id\":\"file_1\"}}]}]}" },
    }, at_home[] = {
        { .path = "/v1/batches?limit=2" },
        { .path = "/v1/agents/sessions" },
        { .path = "/v1/batches", .method = "POST", .body = 50 },
        { .path = "/v1/uploads/upload_1/parts", .method = "POST", .body = 50 },
        { .path = "/v1/files", .method = "POST", .body = 50 },
        { .path = "/v1/files?beta=true", .method = "POST", .body = 50 },
        { .path = "/v1/vector_stores", .method = "POST", .body = 50 },
    };

    use_providers(m, "0s");
    GS_EACH(struct ask, a, by_id, GS_COUNT(by_id)) {
        a->fields = OF_SDK;
        set_moods(m, "ok", "404");
        expect(m, repeat(m, 1, *a) == 1);
        set_moods(m, "404", "ok");
        expect(m, repeat(m, 1, *a) == 1);
        eject_the_first(m);
        set_moods(m, "ok", "404");
        expect(m, repeat(m, 1, *a) == 1);
    }
    GS_EACH(struct ask, a, at_home, GS_COUNT(at_home)) {
        a->fields = OF_SDK;
        eject_the_first(m);
        set_moods(m, "ok", "ok");
        expect(m, first_target_of(m, *a) == 0);
        set_moods(m, "503", "ok");
        expect(m, ask(m, a)->status == 503);
        set_moods(m, "404", "ok");
        expect(m, repeat(m, 1, *a) == 1);
    }
    eject_the_first(m);
    expect(m, first_target_of(m, (struct ask){ .method = "POST",
                                               .path = "/v1/conversations",
                                               .fields = OF_SDK }) == 1);
}

static void
stored_objects_are_found_at_a_drained_target(struct mesh *m)
{
    struct ask asks[] = {
        { .path = "/v1/files/file-1/content" },
        { .path = "/v1/batches/batch_1/cancel", .method = "POST", .body = 50 },
        { .path = "/v1/containers/cntr_1/files", .method = "POST", .body = 200000 },
        { .path = "/v1/responses",
          .method = "POST",
          .text = "{\"tools\":[{\"container\":\"c\"}]}" },
    };
    struct apply drain = { NULL };

    use_providers_with(m, "0s", ", name: first", ", name: second");
    operator_post(&drain, &m->nodes[0], "/api/v1/drain", "{\"target\":\"tools/first\"}");
    mesh_until(m, drain.over);
    mesh_run(m, SECOND);
    expect(m, first_target_of(m, (struct ask){ CHAT }) == 1);
    GS_EACH(struct ask, a, asks, GS_COUNT(asks)) {
        a->fields = OF_SDK;
        set_moods(m, "ok", "ok");
        expect(m, first_target_of(m, *a) == 1);
        set_moods(m, "ok", "404");
        expect(m, repeat(m, 1, *a) == 1);
        set_moods(m, "404", "404");
        expect(m, ask(m, a)->status == 404);
    }
    set_moods(m, "ok", "400");
    expect(m, repeat(m, 1, asks[3]) == 1);
    expect(m, ask(m, &(struct ask){ CHAT })->status == 400);
    set_moods(m, "ok", "500");
    expect(m, ask(m, &(struct ask){ CHAT })->status == 500);
}

static void
the_files_of_an_ordinary_api_are_not_searched(struct mesh *m)
{
    struct ask a = { .method = "POST", .path = "/v1/files/1" };

    use_providers(m, "0s");
    set_moods(m, "404", "ok");
    expect(m, ask(m, &a)->status == 404);
    a.fields = OF_SDK;
    expect(m, ask(m, &a)->status == 200);
}

/* A video or a fine-tuning job has a field "error". A failover would start a second one. */
static void
the_error_field_of_a_stored_object_is_no_failure(struct mesh *m)
{
    struct line *l;

    use_providers_with(m, "0s", ", name: openai", ", name: other");
    l = ask_by_line(m, "POST", "/v1/videos");
    instance_say(&m->instances[0],
                 CHUNKED_JSON "19\r\n{\"error\":{\"message\":\"x\"}}\r\n0\r\n\r\n");
    mesh_until(m, l->answers == 1);
    expect(m, l->answer.status == 200 && m->instances[1].asked == 0);
    line_close(l);
}

/* Only the oracles judge this. */
static void
anything_at_any_time(struct mesh *m)
{
    static const char *const moods[] = { "ok",
                                         "400",
                                         "429",
                                         "503",
                                         "no_credit:400",
                                         "reset",
                                         "early_reset",
                                         "impatient:429",
                                         "impatient:400",
                                         "not_stored:400",
                                         "hang",
                                         "error_event",
                                         "no_token:200",
                                         "no_token:500",
                                         "impatient:500",
                                         "body_cut",
                                         "goodbye",
                                         "interim",
                                         "chunked",
                                         "bytes:200000",
                                         "no_model:200",
                                         "model_event:0",
                                         "model_event:200" };

    use_providers(m, gs_rng_below(&m->rng, 2) ? "1s" : "0s");
    for (int i = 0; i < 200; i++) {
        struct ask a = { CHAT, .leaves_ms = 1 + gs_rng_below(&m->rng, 4000) };

        a.how = moods[gs_rng_below(&m->rng, GS_COUNT(moods))];
        a.then = moods[gs_rng_below(&m->rng, GS_COUNT(moods))];
        a.body = i % 7 == 0 ? 200000 : 300;
        a.pauses_ms = i % 5 == 0 ? 2500 : 0;
        (void)ask_start(m, &a);
        mesh_run(m, gs_rng_below(&m->rng, 1000) * MS);
    }
    mesh_until(m, m->calls_open == 0);
}

#define SCENARIO(run, suffix, version)                                                             \
    {                                                                                              \
        "providers." #run suffix, run, .where = ONLY_EVERYWHERE, .setup = {                        \
            WHOLE,                                                                                 \
            .nodes = 1,                                                                            \
            .instances = 2,                                                                        \
            .protocol = version                                                                    \
        }                                                                                          \
    }

const struct scenario_of_path provider_scenarios[] = {
    SCENARIO(an_empty_account_is_ejected, "", WORKLOAD_HTTP),
    SCENARIO(a_stale_connection_leads_to_no_ejected_target, "", WORKLOAD_HTTP),
    SCENARIO(no_caller_ejects_a_target, "", WORKLOAD_HTTP),
    SCENARIO(a_lack_of_memory_blames_no_target, "", WORKLOAD_HTTP2),
    SCENARIO(the_caller_gets_the_useful_error, "", WORKLOAD_HTTP),
    SCENARIO(the_caller_gets_the_useful_error, "_h2", WORKLOAD_HTTP2),
    SCENARIO(a_kept_error_is_complete_and_has_no_tokens, "", WORKLOAD_HTTP),
    SCENARIO(a_rule_edits_a_kept_error, "", WORKLOAD_HTTP),
    SCENARIO(the_retries_of_a_rule_replace_the_failover, "", WORKLOAD_HTTP),
    SCENARIO(no_target_gets_a_forged_claim, "", WORKLOAD_HTTP),
    SCENARIO(trailers_release_a_held_response, "", WORKLOAD_HTTP),
    SCENARIO(a_budget_refuses_a_prompt_that_is_too_slow, "", WORKLOAD_HTTP),
    SCENARIO(a_broken_list_of_models_is_left_out, "", WORKLOAD_HTTP),
    SCENARIO(a_silent_target_is_passed_over, "", WORKLOAD_HTTP),
    SCENARIO(a_broken_model_moves_only_its_caller, "", WORKLOAD_HTTP),
    SCENARIO(pieces_change_no_judgement, "", WORKLOAD_HTTP),
    SCENARIO(unfinished_text_is_content, "", WORKLOAD_HTTP),
    SCENARIO(only_a_long_error_is_too_long, "", WORKLOAD_HTTP),
    SCENARIO(an_error_may_be_cut_anywhere, "", WORKLOAD_HTTP),
    SCENARIO(a_silent_target_is_the_last_resort, "", WORKLOAD_HTTP),
    SCENARIO(impatience_moves_no_other_caller, "", WORKLOAD_HTTP),
    SCENARIO(a_late_first_token_fails_over, "", WORKLOAD_HTTP),
    SCENARIO(a_follow_up_waits_for_its_first_token, "", WORKLOAD_HTTP),
    SCENARIO(a_429_moves_only_its_model, "", WORKLOAD_HTTP),
    SCENARIO(stored_objects_are_found_at_an_ejected_target, "", WORKLOAD_HTTP),
    SCENARIO(stored_objects_are_found_at_a_drained_target, "", WORKLOAD_HTTP),
    SCENARIO(the_files_of_an_ordinary_api_are_not_searched, "", WORKLOAD_HTTP),
    SCENARIO(the_error_field_of_a_stored_object_is_no_failure, "", WORKLOAD_HTTP),
    SCENARIO(anything_at_any_time, "", WORKLOAD_HTTP),
    SCENARIO(anything_at_any_time, "_h2", WORKLOAD_HTTP2),
    { NULL },
};
