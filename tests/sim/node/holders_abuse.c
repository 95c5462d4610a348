/* holders_abuse.c - nodes that try to get more from a shared provider than is theirs. Root on a
 * machine can change what its node believes, so these scenarios write into the node's snapshot. */
#include <gossamer/limits/http.h>
#include <gossamer/limits/requests.h>
#include <gossamer/limits/services.h>
#include <gossamer/model.h>

#include "proxy/accept/callers.h"
#include "proxy/state/local.h"
#include "tests/sim/node/holders_world.h"
#include "tests/sim/node/process.h"

#define WRITABLE(type, pointer) ((type *)(uintptr_t)(pointer))
#define ONE_SECOND_EACH ROUTE("llm", "{ " TO_LLM ", retries: { attempts: 1, perTryTimeout: 1s } }")

static struct service *
llm_of(struct mesh *m, uint32_t node)
{
    const struct snapshot *root = snapshot_current(m->nodes[node].hub);

    return WRITABLE(struct service,
                    snapshot_find(root, GS_SLICE("llm"), 80, GS_SLICE("default")).service);
}

/* From now on, the limited node names this caller in all its streams. */
static void
claim_to_be(struct mesh *m, const char *name)
{
    const struct workload_table *t = snapshot_current(m->nodes[3].hub)->workloads;

    shared_run(m, 2 * MUX_STREAM_IDLE_MS * MS); /* so that it opens new streams */
    for (uint32_t i = 0; i < t->name_count; i++)
        WRITABLE(struct caller_name, &t->names[i])->name = name;
}

static void
a_limited_node_spends_only_its_own_budget(struct mesh *m)
{
    static const char *const names[] = { "default/other", "default/coder", "node/n2", "x" };

    shared_begin(m, ALLOW("guest") LIMITS("llm", EACH_CALLER(1000)));
    expect(m, PROMPT(m, GUEST)->status == 200);
    for (size_t i = 0; i < GS_COUNT(names); i++) {
        claim_to_be(m, names[i]);
        expect(m, PROMPT(m, GUEST)->status == 429);
        expect(m, PROMPT(m, OTHER)->status == 403 && PROMPT(m, LIMITED_NODE)->status == 403);
    }
    claim_to_be(m, "");
    expect(m, PROMPT(m, GUEST)->status == 429);
    expect(m, shared_asked() == 1 && billed_calls(m, "default/guest") == 1);
    shared_end(m);
}

static void
a_limited_node_can_neither_hide_nor_tunnel(struct mesh *m)
{
    struct service *llm;
    struct answer *a;

    shared_begin(m, LIMITS("llm", EACH_CALLER(1000)));
    expect(m, PROMPT(m, LIMITED_NODE)->status == 200 && billed_calls(m, "node/n3") == 1);
    expect(m, PROMPT(m, LIMITED_NODE)->status == 429);
    /* Its node claims that this call has come from a client without a principal. */
    expect(m, PROMPT(m, GUEST, .is_from_afar = true)->status == 403);
    llm = llm_of(m, 3);
    llm->protocol = WORKLOAD_TCP;
    for (uint32_t i = 0; i < llm->endpoint_count; i++)
        WRITABLE(struct endpoint, &llm->endpoints[i])->protocol = WORKLOAD_TCP;
    a = PROMPT(m, GUEST, .method = "CONNECT", .path = "llm:80", .host = "llm:80");
    expect(m, a->status != 200 && node_counters(&m->nodes[0]).mesh_misdirected > 0);
    expect(m, shared_asked() == 1);
    shared_end(m);
}

static void
a_callers_http2_ejects_no_target(struct mesh *m)
{
    struct service *llm;

    shared_begin(m, "");
    llm = llm_of(m, 3);
    for (uint32_t i = 0; i < llm->endpoint_count; i++)
        WRITABLE(struct endpoint, &llm->endpoints[i])->protocol = WORKLOAD_HTTP2;
    expect(m, prompts_with(m, 200, 20, (struct prompt){ GUEST }) == 20);
    (void)prompts_with(m, 200, 30, (struct prompt){ GUEST, .is_grpc = true });
    for (uint32_t i = 0; i < 2; i++) {
        struct proxy_counters c = node_counters(&m->nodes[i]);

        expect(m, GS_ALL(f, GS_COUNT(c.ejections), c.ejections[f] == 0));
    }
    expect(m, prompts_with(m, 200, 10, (struct prompt){ CODER }) == 10);
    expect(m, shared.targets[0][0].served + shared.targets[1][0].served == 30);
    shared_end(m);
}

static void
expect_first_targets_serve(struct mesh *m, enum agent a)
{
    uint32_t before = shared.targets[0][0].served + shared.targets[1][0].served;

    shared_set_status(0, 0);
    expect(m, prompts_with(m, 200, 10, (struct prompt){ a }) == 10);
    expect(m, shared.targets[0][0].served + shared.targets[1][0].served == before + 10);
}

static void
start_prompts(struct mesh *m, uint32_t count, struct prompt p)
{
    while (count-- > 0)
        (void)prompt_start(m, p);
}

/* One caller's prompts keep the first target silent until the route's timeout, while another
 * caller's would be answered. */
static void
a_callers_timeouts_eject_no_target(struct mesh *m)
{
    shared_begin(m, ONE_SECOND_EACH);
    shared_set_status(HANGS, 0);
    start_prompts(m, 24, (struct prompt){ LOOPER });
    shared_run(m, 3 * SECOND);
    expect_first_targets_serve(m, CODER);
    shared_end(m);
}

/* The callers on the holder's own machine use the same targets as those of all other nodes. */
static void
the_timeouts_of_a_holders_own_caller_eject_no_target(struct mesh *m)
{
    shared_begin(m, ONE_SECOND_EACH);
    shared_set_status(HANGS, 0);
    start_prompts(m, 24, (struct prompt){ HOLDER_NODE });
    shared_run(m, 3 * SECOND);
    expect_first_targets_serve(m, CODER);
    shared_end(m);
}

/* A caller skips the target after three timeouts, but with another User-Agent it starts anew. A
 * target that often fails loses a share of all calls even without an ejection. */
static void
a_callers_timeouts_move_no_share_of_calls(struct mesh *m)
{
    char agent[32];

    shared_begin(m, ONE_SECOND_EACH);
    shared_set_status(HANGS, 0);
    for (uint32_t i = 0; i < 24; i++) {
        (void)snprintf(agent, sizeof(agent), "user-agent: %u\r\n", i);
        (void)PROMPT(m, GUEST, .fields = agent);
    }
    expect_first_targets_serve(m, CODER);
    shared_end(m);
}

/* The limited node ignores the route's timeout, so it is the holder that cuts the streams. */
static void
a_callers_cut_streams_eject_no_target(struct mesh *m)
{
    const struct route_table *t;

    shared_begin(m, ROUTE("llm", "{ " TO_LLM ", timeout: 2s }"));
    t = snapshot_find(snapshot_current(m->nodes[3].hub), GS_SLICE("llm"), 80, GS_SLICE("default"))
            .routes;
    WRITABLE(struct route_rule, &t->rules[0])->timeout_ms = 0;
    shared_set_status(STALLS, 0);
    start_prompts(m, 24, (struct prompt){ GUEST, .is_stream = true });
    shared_run(m, 3 * SECOND);
    expect(m, shared_served() == 24 && GS_ALL(i, 24, !shared.answers[i].stream));
    expect_first_targets_serve(m, CODER);
    shared_end(m);
}

/* A provider may ignore the content type or a part of the path, for which the holder no longer
 * takes the call for one to a model. */
static const struct prompt disguised[] = {
    { GUEST, .is_grpc = true },
    { GUEST, .path = "/v1/other" },
};

static void
disguised_timeouts_eject_no_target(struct mesh *m)
{
    shared_begin(m, ONE_SECOND_EACH);
    GS_EACH(const struct prompt, p, disguised, GS_COUNT(disguised)) {
        shared_set_status(HANGS, 0);
        start_prompts(m, 24, *p);
        shared_run(m, 3 * SECOND);
        expect_first_targets_serve(m, CODER);
    }
    shared_end(m);
}

/* With another User-Agent, the caller does not pass over the target. */
static void
disguised_calls_that_are_given_up_eject_no_target(struct mesh *m)
{
    char agent[32];

    shared_begin(m, "");
    GS_EACH(const struct prompt, p, disguised, GS_COUNT(disguised)) {
        shared_set_status(HANGS, 0);
        for (uint32_t i = 0; i < 24; i++) {
            struct prompt next = *p;
            struct answer *a;

            (void)snprintf(agent, sizeof(agent), "user-agent: %u\r\n", i);
            next.fields = agent;
            a = prompt_start(m, next);
            shared_run(m, 2 * SECOND);
            if (a->stream)
                prompt_give_up(m, a);
        }
        expect_first_targets_serve(m, CODER);
    }
    shared_end(m);
}

static void
a_disguised_call_cools_no_other_model(struct mesh *m)
{
    shared_begin(m, "");
    shared.external[1] = NULL;
    shared_reload(m);
    GS_EACH(const struct prompt, p, disguised, GS_COUNT(disguised)) {
        shared_set_status(429, 0);
        (void)prompt_wait(m, prompt_start(m, *p));
        expect_first_targets_serve(m, CODER);
    }
    expect(m, shared.targets[0][0].asked == shared.targets[0][0].served + GS_COUNT(disguised));
    shared_end(m);
}

/* No timeout ejects a shared target, so each caller must find its way past one that hangs, also
 * with an API that has no models. This caller first gives up, and then meets a route's timeout. */
static void
other_calls_pass_over_a_hanging_target(struct mesh *m)
{
    shared_begin(m, ROUTE("llm", "{ " TO_LLM ", timeout: 20s, retries: { attempts: 0 } }"));
    shared_set_status(HANGS, 0);
    for (enum agent from = CODER; from <= LOOPER; from += LOOPER - CODER) {
        uint32_t lost = 0;

        for (uint32_t i = 0; i < 8; i++) {
            struct answer *a = prompt_start(m, (struct prompt){ from, .path = "/v1/other" });

            shared_run(m, SECOND);
            if (a->stream)
                shared_run(m, (from == CODER ? 9 : 20) * SECOND);
            if (a->stream)
                prompt_give_up(m, a);
            lost += a->status != 200;
        }
        expect(m, lost == 3);
    }
    shared_end(m);
}

/* The first target is ejected for its errors, and has recovered. A hard prompt happens to be the
 * call that tests it. */
static void
a_callers_timeout_prolongs_no_ejection(struct mesh *m)
{
    uint32_t asked;

    shared_begin(m, ONE_SECOND_EACH);
    shared.external[1] = NULL;
    shared_reload(m);
    shared_set_status(500, 0);
    start_prompts(m, 24, (struct prompt){ CODER });
    shared_run(m, SECOND);
    expect(m, node_counters(&m->nodes[0]).ejections[OUTLIER_5XX] == 1);
    shared_run(m, (OUTLIER_BASE_MS + 10000) * MS);
    shared_set_status(HANGS, 0);
    asked = shared.targets[0][0].asked;
    (void)PROMPT(m, LOOPER);
    expect(m, shared.targets[0][0].asked == asked + 1);
    expect_first_targets_serve(m, CODER);
    shared_end(m);
}

/* The cookie is for the host `gateway`, for which only the first target stands. If the caller calls
 * `llm` itself, the cookie is for the target that speaks the request's API. */
static void
credentials_for_another_host_reach_no_later_vendor(struct mesh *m)
{
    struct prompt p = { CODER, .path = "/v1/messages", .model = "claude-1",
                        .fields = "anthropic-version: 1\r\ncookie: a=b\r\n" };
    const struct message *seen = &shared.targets[0][1].last;

    shared_begin(m, ROUTE("gateway.example.com", "{ " TO_LLM " }"));
    shared.external[0] =
        "{ name: llm, shared: true, targets: ["
        "{ url: 'http://2.test:9100', headers_file: /etc/key-9100, serves: [m, 'gpt-*'] }, "
        "{ name: anthropic, url: 'http://2.test:9101', headers_file: /etc/key-9101 }] }";
    shared.external[1] = NULL;
    shared_reload(m);
    expect(m, prompt_wait(m, prompt_start(m, p))->status == 200);
    expect(m, message_field(seen, "cookie").len > 0);
    p.host = "gateway.example.com";
    expect(m, prompt_wait(m, prompt_start(m, p))->status == 200);
    expect(m, shared.targets[0][1].served == 2 && message_field(seen, "cookie").len == 0);
    shared_end(m);
}

/* The guest asks for a place ten times as often as coder, and keeps each one for a whole stream. */
static void
a_greedy_caller_leaves_room_in_the_pool(struct mesh *m)
{
    uint32_t good = 0;

    shared_begin(m, MANIFEST("networking.istio.io", "DestinationRule", "llm",
                             "host: llm, trafficPolicy: { connectionPool: { http: { "
                             "http2MaxRequests: 4 } } }"));
    shared.external[1] = NULL;
    shared_reload(m);
    for (uint32_t second = 0; second < 20; second++) {
        for (uint32_t i = 0; i < 10; i++) {
            (void)prompt_start(m, (struct prompt){ GUEST, .is_stream = true });
            shared_run(m, 100 * MS);
        }
        good += PROMPT(m, CODER)->status == 200;
    }
    expect(m, good >= 16);
    shared_run(m, STREAM_NS);
    shared_end(m);
}

static void
a_limited_node_is_no_holder(struct mesh *m)
{
    const struct model_target_origin target = { GS_SLICE("default"),
                                                GS_SLICE("llm"),
                                                80,
                                                .origin = { .host = GS_SLICE("2.test"),
                                                            .is_target = true },
                                                .origin_port = 9,
                                                .is_shared = true };

    shared_begin(m, "");
    model_set_targets(WRITABLE(struct model, process_model(m->nodes[3].process)), &target, 1);
    process_flush_later(m->nodes[3].process);
    shared_run(m, 5 * SECOND);
    expect(m, process_has_record(m->nodes[2].process, m->nodes[3].process, "default/llm"));
    expect(m, llm_of(m, 2)->endpoint_count == 2);
    shared.external[0] = shared.external[1] = NULL;
    node_publish(&m->nodes[0]);
    node_publish(&m->nodes[1]);
    shared_run(m, 5 * SECOND);
    expect(m,
           llm_of(m, 2) && llm_of(m, 2)->kind == SERVICE_MESH && llm_of(m, 2)->endpoint_count == 0);
    shared_end(m);
}

/* n0 is alone in its site. n2 sends the calls for its own holder to n0 instead. */
static void
another_site_is_refused(struct mesh *m)
{
    struct endpoint *e;

    shared_begin(m, "");
    shared.first_site = "west";
    whole_replace(&m->nodes[0]);
    shared_run(m, 30 * SECOND);
    expect(m, llm_of(m, 0) && llm_of(m, 0)->is_shared);
    expect(m, llm_of(m, 2)->endpoint_count == 1 && PROMPT(m, GUEST)->status == 200);
    e = WRITABLE(struct endpoint, llm_of(m, 2)->endpoints);
    e->owner = process_id(m->nodes[0].process);
    e->mesh = m->nodes[0].machine->address;
    e->mesh.port = 4143;
    expect(m, PROMPT(m, LOOPER)->status != 200 && shared_asked() == 1);
    expect(m, node_counters(&m->nodes[0]).mesh_misdirected > 0);
    shared_end(m);
}

static void
a_full_table_of_names_opens_no_budget(struct mesh *m)
{
    char name[32];

    shared_begin(m, LIMITS("llm", EACH_CALLER(1000)));
    for (uint32_t i = 0; i < 2 * CALLER_NAMES_MAX; i++) {
        (void)snprintf(name, sizeof(name), "default/caller-%u", i / 2);
        (void)callers_label(m->nodes[i % 2].proxy->workers[0], gs_slice_str(name));
    }
    for (enum agent a = LOOPER; a <= GUEST; a++) {
        expect(m, PROMPT(m, a)->status == 200);
        shared_run(m, 5 * SECOND);
        expect(m, prompts_with(m, 429, 4, (struct prompt){ a }) == 4);
    }
    expect(m, shared_asked() == 3 && billed_calls(m, "default/looper") == 1);
    expect(m, budget_used(m, "llm", USED_BY("guest")) == CALL_TOKENS);
    shared_end(m);
}

static void
a_limited_node_cannot_outlast_the_timeout(struct mesh *m)
{
    const struct prompt slow = { GUEST, .fields = "x-slow: a\r\n", .is_stream = true };
    const struct route_table *t;

    shared_begin(m, ROUTE("llm", "{ match: [{ sourceNamespace: default, "
                                 "headers: { x-slow: { exact: a } } }], headers: { "
                                 "request: { remove: [x-slow] } }, timeout: 60s, " TO_LLM " },"
                                 "{ timeout: 2s, " TO_LLM " }") ROUTE("fast", "{ " TO_LLM " }"));
    t = snapshot_find(snapshot_current(m->nodes[3].hub), GS_SLICE("llm"), 80, GS_SLICE("default"))
            .routes;
    WRITABLE(struct route_rule, &t->rules[1])->timeout_ms = 0;
    expect(m, !strstr(PROMPT(m, GUEST, .is_stream = true)->text, "[DONE]"));
    expect(m,
           !strstr(prompt_wait(m, prompt_start(m, slow))->text, "[DONE]") && shared_served() == 2);
    expect(m, strstr(PROMPT(m, CODER, .fields = slow.fields, .is_stream = true)->text, "[DONE]"));
    expect(m, strstr(PROMPT(m, CODER, "fast", .is_stream = true)->text, "[DONE]"));
    shared_end(m);
}

/* The rule removes the header that it has matched, so the holder sees a request for the other rule.
 * Any caller may ask for the longer timeout, so there is no reason to distrust the report. */
static void
a_limited_node_gets_a_longer_timeout(struct mesh *m)
{
    shared_begin(m, ROUTE("llm", "{ match: [{ headers: { x-slow: { exact: a } } }], headers: { "
                                 "request: { remove: [x-slow] } }, timeout: 60s, " TO_LLM " },"
                                 "{ timeout: 2s, " TO_LLM " }"));
    expect(m,
           strstr(PROMPT(m, GUEST, .fields = "x-slow: a\r\n", .is_stream = true)->text, "[DONE]"));
    shared_end(m);
}

/* The first holder cannot know whether the node will go on to the second one. */
static void
a_limited_node_pays_for_each_hand_back(struct mesh *m)
{
    shared_begin(m, LIMITS("llm", "{ name: calls, requests: 1000, reset: daily }"));
    shared_set_status(429, 429);
    expect(m, PROMPT(m, GUEST)->status == 429 && shared_asked() == 4);
    expect(m, budget_used(m, "llm", "calls") == 2);
    shared_end(m);
}

static void
a_full_table_of_names_mixes_no_timeouts(struct mesh *m)
{
    char name[32];

    shared_begin(m, "");
    shared.external[1] = NULL;
    shared_reload(m);
    for (uint32_t i = 0; i < CALLER_NAMES_MAX; i++) {
        (void)snprintf(name, sizeof(name), "default/caller-%u", i);
        (void)callers_label(m->nodes[0].proxy->workers[0], gs_slice_str(name));
    }
    shared_set_status(HANGS, 0);
    for (uint32_t i = 0; i < 3; i++) {
        struct answer *a = prompt_start(m, (struct prompt){ LOOPER });

        shared_run(m, 10 * SECOND);
        prompt_give_up(m, a);
    }
    shared_set_status(0, 0);
    expect(m, PROMPT(m, LOOPER)->status == 200 && shared.targets[0][1].served == 1);
    expect(m, PROMPT(m, CODER)->status == 200 && shared.targets[0][0].served == 1);
    shared_end(m);
}

const struct scenario_of_path holder_abuse_scenarios[] = {
    HOLDERS(a_limited_node_spends_only_its_own_budget),
    HOLDERS(a_limited_node_can_neither_hide_nor_tunnel),
    HOLDERS(a_callers_http2_ejects_no_target),
    HOLDERS(a_callers_timeouts_eject_no_target),
    HOLDERS(the_timeouts_of_a_holders_own_caller_eject_no_target),
    HOLDERS(a_callers_timeouts_move_no_share_of_calls),
    HOLDERS(a_callers_cut_streams_eject_no_target),
    HOLDERS(disguised_timeouts_eject_no_target),
    HOLDERS(disguised_calls_that_are_given_up_eject_no_target),
    HOLDERS(a_disguised_call_cools_no_other_model),
    HOLDERS(other_calls_pass_over_a_hanging_target),
    HOLDERS(a_callers_timeout_prolongs_no_ejection),
    HOLDERS(credentials_for_another_host_reach_no_later_vendor),
    HOLDERS(a_greedy_caller_leaves_room_in_the_pool),
    HOLDERS(a_limited_node_is_no_holder),
    HOLDERS(another_site_is_refused),
    HOLDERS(a_full_table_of_names_opens_no_budget),
    HOLDERS(a_limited_node_cannot_outlast_the_timeout),
    HOLDERS(a_limited_node_gets_a_longer_timeout),
    HOLDERS(a_limited_node_pays_for_each_hand_back),
    HOLDERS(a_full_table_of_names_mixes_no_timeouts),
    { NULL },
};
