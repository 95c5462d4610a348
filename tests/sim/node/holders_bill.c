/* holders_bill.c - who is billed for a call to a shared provider, and under which version.
 * holders_world.h describes the mesh. */
#include <gossamer/snapshot.h>
#include <gossamer/workload.h>

#include "tests/sim/node/holders_world.h"

#define STAT "/api/v1/history?samples=true&total=true&service=llm&direction=outbound"
#define BY_VERSION(caller)                                                                         \
    "/api/v1/history?samples=true&total=true&by=caller_version&caller=default/" caller
#define CHECK "/api/v1/check"

static void
each_call_is_billed_once(struct mesh *m)
{
    const struct answer *a;

    shared_begin(m, LIMITS("llm", EACH_CALLER(1000000)));
    expect(m, PROMPT(m, CODER, .fields = "authorization: Bearer none\r\n")->status == 200);
    a = PROMPT(m, CODER, .is_stream = true);
    expect(m, a->status == 200 && strstr(a->text, "[DONE]") && !strstr(a->text, "usage"));
    expect(m, !strstr(a->text, "gossamer-"));
    expect(m, strstr(PROMPT(m, CODER, .is_socket = true)->text, "response.completed"));
    shared_set_status(500, 0);
    expect(m, PROMPT(m, CODER)->status == 200);
    shared_set_status(0, 0);
    expect(m, PROMPT(m, GUEST)->status == 200);
    expect(m, shared_served() == 5 && billed_calls(m, NULL) == 5);
    expect(m, billed_calls(m, "default/coder") == 4 && billed_calls(m, "default/guest") == 1);
    expect(m, shared_number(m, STAT, "\"history\"", "\"requests\":") == 5);
    expect(m, shared_number(m, STAT, "\"history\"", "\"input_tokens\":") == 5 * 990);
    expect(m, budget_used(m, "llm", USED_BY("coder")) == 4 * CALL_TOKENS);
    expect(m, budget_used(m, "llm", USED_BY("guest")) == CALL_TOKENS);
    shared_end(m);
}

static void
a_mirror_is_billed_once(struct mesh *m)
{
    shared_begin(m, LIMITS("llm", EACH_CALLER(1000000))
                        ROUTE("llm", "{ " TO_LLM ", mirror: { host: llm } }"));
    expect(m, PROMPT(m, CODER)->status == 200);
    expect(m, billed_calls(m, "default/coder") == 2 && shared_served() == 2);
    expect(m, budget_used(m, "llm", USED_BY("coder")) == 2 * CALL_TOKENS);
    shared_end(m);
}

static void
a_gateway_does_not_bill_its_caller_too(struct mesh *m)
{
    shared_begin(m, "");
    expect(m, strstr(PROMPT(m, GUEST, .host = "gateway")->text, "usage"));
    expect(m, strstr(PROMPT(m, CODER, .host = "gateway")->text, "usage"));
    expect(m, billed_calls(m, NULL) == 2 && billed_calls(m, "default/gateway") == 2);
    shared_end(m);
}

static void
an_alias_has_a_budget_of_its_own(struct mesh *m)
{
    shared_begin(m, ROUTE("fast", "{ " TO_LLM " }") LIMITS("fast", EACH_CALLER(3000))
                        LIMITS("llm", EACH_CALLER(1000000)));
    expect(m, PROMPT(m, CODER, .host = "fast")->status == 200);
    expect(m, !strstr(PROMPT(m, CODER, .host = "fast", .is_stream = true)->text, "usage"));
    expect(m, PROMPT(m, CODER, .host = "fast", .is_socket = true)->status == 101);
    expect(m, budget_used(m, "fast", USED_BY("coder")) == 3 * CALL_TOKENS);
    expect(m, budget_used(m, "llm", USED_BY("coder")) == 3 * CALL_TOKENS);
    expect(m, PROMPT(m, CODER, .host = "fast")->status == 429 && billed_calls(m, NULL) == 3);
    shared_end(m);
}

static void
a_used_up_budget_stops_only_its_caller(struct mesh *m)
{
    const struct answer *a;

    shared_begin(m, LIMITS("llm",
                           "{ name: small, tokens: 1000, reset: daily, caller: default/looper },"
                           "{ name: users, tokens: 1000, reset: daily, caller: default/coder,"
                           "  per: { baggage: user.id } }"));
    expect(m, PROMPT(m, LOOPER)->status == 200);
    expect(m, PROMPT(m, CODER, .fields = "baggage: user.id=ann\r\n")->status == 200);
    shared_run(m, 5 * SECOND);
    expect(m, prompts_with(m, 429, 20, (struct prompt){ LOOPER }) == 20);
    a = PROMPT(m, LOOPER);
    expect(m, strstr(a->text, "insufficient_quota") && !strstr(a->text, "gossamer-"));
    expect(m, PROMPT(m, CODER, .fields = "baggage: user.id=ann\r\n")->status == 429);
    expect(m, PROMPT(m, CODER, .fields = "baggage: user.id=bob\r\n")->status == 200);
    expect(m, shared_asked() == 3 && !avoids_a_holder(m));
    expect(m, node_counters(&m->nodes[2]).retries[RETRY_REFUSED] == 0);
    expect(m, node_counters(&m->nodes[2]).retries[RETRY_STATUS] == 0);
    expect(m, node_shows(m, 2, CHECK, "default/looper"));
    a = PROMPT(m, LOOPER, .is_socket = true); /* its model begins a response by itself */
    expect(m, memmem(a->text, a->len, "insufficient_quota", strlen("insufficient_quota")));
    shared_end(m);
}

static char spans[16384];

static void
on_spans(struct server_conn *c)
{
    for (size_t i = 0, at = strlen(spans); i < c->request.length && at + 1 < sizeof(spans); i++)
        spans[at++] = c->body[i] ?: ' ';
    server_head(c, 200, "connection: close\r\n");
    server_end(c);
}

static void
only_the_holders_span_has_the_usage(struct mesh *m)
{
    const char *usage;
    struct server collector;

    memset(spans, 0, sizeof(spans));
    server_start(&collector, m, 2, 4318, on_spans);
    m->more_config = "tracing: { endpoint: 'http://2.test:4318', sample: 100% }\n";
    shared_begin(m, "");
    shared_set_status(500, 0);
    expect(m, PROMPT(m, CODER)->status == 200);
    shared_run(m, 20 * SECOND);
    usage = strstr(spans, "gen_ai.usage.input_tokens");
    expect(m, usage && !strstr(usage + 1, "gen_ai.usage.input_tokens"));
    expect(m, strstr(spans, "http.request.resend_count") && !strstr(spans, "0.0.0.1"));
    server_stop(&collector);
    shared_end(m);
}

/* Each call comes from a new version, which takes counters as a new caller does. */
static void
a_holder_counts_for_many_callers_and_users(struct mesh *m)
{
    const struct workload_table *t;
    static char version[8];
    char field[64];

    shared_begin(m, "");
    shared.external[1] = NULL;
    shared_reload(m);
    t = snapshot_current(m->nodes[2].hub)->workloads;
    for (uint32_t i = 0; i < t->listener_count; i++) {
        const struct caller *c = &t->listeners[i].caller;

        GS_EACH(const struct label, l, c->labels, c->label_count) {
            if (gs_slice_eq(l->value, GS_SLICE("v2")))
                ((struct label *)(uintptr_t)l)->value = gs_slice(version, 4);
        }
    }
    for (uint32_t i = 0; i < 150; i++) {
        (void)snprintf(version, sizeof(version), "v%03u", i);
        (void)snprintf(field, sizeof(field), "baggage: user.id=u%u\r\n", i);
        expect(m, PROMPT(m, CANARY, .fields = field)->status == 200);
    }
    expect(m, shared_number(m, BY_VERSION("coder"), "\"v149\"", "\"input_tokens\":") == 990);
    expect(m, node_shows(m, 2, "/api/v1/cost?since=2000-01&by=user", "\"u1"));
    expect(m, !strstr(operator_response(), "(others)"));
    shared_end(m);
}

static void
a_limited_nodes_calls_count_under_their_version(struct mesh *m)
{
    static const struct label version = { { "version", 7 }, { "v7", 2 } };
    const struct workload_table *t;

    shared_begin(m, "");
    t = snapshot_current(m->nodes[3].hub)->workloads;
    for (uint32_t i = 0; i < t->listener_count; i++) {
        struct caller *c = (struct caller *)(uintptr_t)&t->listeners[i].caller;

        c->labels = &version;
        c->label_count = 1;
    }
    expect(m, PROMPT(m, GUEST)->status == 200);
    expect(m, shared_number(m, BY_VERSION("guest"), "\"v7\"", "\"input_tokens\":") == 990);
    shared_end(m);
}

static void
a_holder_knows_the_labels_of_a_full_node(struct mesh *m)
{
    shared_begin(m, LIMITS("llm", "{ name: blue, tokens: 1000000, reset: daily,"
                                  "  match: [{ sourceLabels: { team: blue } }] }"));
    expect(m, prompts_with(m, 200, 3, (struct prompt){ CODER }) == 3);
    expect(m, PROMPT(m, CANARY, .fields = "gossamer-from: default\r\n")->status == 200);
    expect(m, budget_used(m, "llm", "blue") == CALL_TOKENS);
    expect(m, shared_number(m, BY_VERSION("coder"), "\"v2\"", "\"input_tokens\":") == 990);
    expect(m, shared_number(m, BY_VERSION("coder"), "\"v1\"", "\"input_tokens\":") == 3 * 990);
    expect(m, PROMPT(m, GUEST)->status == 200); /* its node might hide that label */
    expect(m, budget_used(m, "llm", "blue") == 2 * CALL_TOKENS);
    shared_end(m);
}

const struct scenario_of_path holder_bill_scenarios[] = {
    HOLDERS(each_call_is_billed_once),
    HOLDERS(a_mirror_is_billed_once),
    HOLDERS(a_gateway_does_not_bill_its_caller_too),
    HOLDERS(an_alias_has_a_budget_of_its_own),
    HOLDERS(a_used_up_budget_stops_only_its_caller),
    HOLDERS(only_the_holders_span_has_the_usage),
    HOLDERS(a_holder_counts_for_many_callers_and_users),
    HOLDERS(a_limited_nodes_calls_count_under_their_version),
    HOLDERS(a_holder_knows_the_labels_of_a_full_node),
    { NULL },
};
