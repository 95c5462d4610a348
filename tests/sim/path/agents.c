/* agents.c - agents that speak A2A, and keep their tasks in memory, and their clients. */
#include "tests/sim/path/agents.h"

#include <inttypes.h>
#include <string.h>

#include "tests/sim/path/scenarios.h"
#include "tests/sim/path/visit.h"

/* ---- the agent ---- */

#define SHARED_STORE "\"shared\":1" /* in a request: any instance knows its task */

void
agent_serve(struct visit *v)
{
    static const char *const states[] = { "COMPLETED", "FAILED", "WORKING", "INPUT_REQUIRED",
                                          "CANCELED" };
    const char *text = v->call->text ? v->call->text : "", *named = strstr(text, "\"t-");
    const char *context = strstr(text, "\"c-");
    char id[32], body[256];

    (void)snprintf(id, sizeof(id), "t-%s%" PRIu64, v->at->name, v->call->id);
    if (named)
        (void)snprintf(id, sizeof(id), "%.*s", (int)strcspn(named + 1, "\""), named + 1);
    v->arrival->executed = id[2] == v->at->name[0] || strstr(text, SHARED_STORE);
    if (!v->arrival->executed || v->deed.number == GS_COUNT(states))
        (void)snprintf(body, sizeof(body), "{\"error\":{\"code\":%d}}",
                       v->deed.number == GS_COUNT(states) ? -32603 : -32001);
    else
        (void)snprintf(body, sizeof(body),
                       "{\"result\":{\"id\":\"%s\",\"contextId\":\"c%.*s\",\"status\":{\"state\":"
                       "\"TASK_STATE_%s\"}}}",
                       id, (int)strcspn(context ? context + 2 : id + 1, "\""),
                       context ? context + 2 : id + 1, states[v->deed.number]);
    visit_write_text(v, 200, "", body);
}

/* ---- its client ---- */

struct instance *
served_by(const struct call *c)
{
    return c->arrived > 0 ? c->arrivals[c->arrived - 1].at : NULL;
}

/* a: the other settings of the request. The id is in the middle of the params. */
static struct call *
rpc(struct mesh *m, struct ask a, const char *method, const char *before, const char *id,
    const char *after)
{
    char text[256];

    (void)snprintf(text, sizeof(text), "{\"method\":\"%s\",\"params\":%s%s%s}", method, before, id,
                   after);
    a.method = "POST";
    a.text = text;
    a.fields = method[0] < 'a'
                   ? A2A
                   : "content-type: application/json\r\n"; /* version 0.3 has no header */
    a.then = a.how;
    return ask(m, &a);
}

struct task
start_task(struct mesh *m, struct ask a)
{
    const struct call *c = rpc(m, a, "SendMessage", "{}", "", "");
    struct task t = { .at = served_by(c) };

    expect(m, c->status == 200 && c->arrived == 1);
    (void)snprintf(t.id, sizeof(t.id), "t-%s%" PRIu64, t.at ? t.at->name : "", c->id);
    return t;
}

struct call *
poll_task(struct mesh *m, const struct task *t, struct ask a)
{
    return rpc(m, a, "GetTask", "{\"id\":\"", t->id, "\"}");
}

static struct stat_sum
inbound_stat(const struct mesh *m)
{
    struct stat_sum sum = { 0 };

    for (const struct node *n = m->nodes; n < m->nodes + m->node_count; n++) {
        const struct service *s = snapshot_current(n->hub)->services[0];

        for (uint32_t i = 0; i < s->subset_count; i++)
            cell_add(n->proxy, s->subsets[i].stat_in, &sum);
    }
    return sum;
}

/* The caller's node and those of the instances must agree. */
static bool
has_failures(struct mesh *m, uint64_t count)
{
    mesh_run(m, SECOND);
    return node_stat(&m->nodes[0]).failed == count && inbound_stat(m).failed == count;
}

/* ---- results ---- */

static void
a_call_fails_if_its_task_does(struct mesh *m)
{
    static const char *const good[] = { COMPLETES, WORKS, ASKS, CANCELS };

    for (size_t i = 0; i < GS_COUNT(good); i++)
        (void)start_task(m, (struct ask){ .how = good[i] });
    expect(m, has_failures(m, 0));
    (void)start_task(m, (struct ask){ .how = FAILS });
    (void)start_task(m, (struct ask){ .how = CRASHES });
    expect(m, has_failures(m, 2) && node_stat(&m->nodes[0]).reasons[REASON_TASK_FAILED] == 1);
}

static void
version_0_3_needs_no_header(struct mesh *m)
{
    (void)rpc(m, (struct ask){ .how = FAILS }, "eth_call", "{}", "", "");
    expect(m, has_failures(m, 0));
    (void)rpc(m, (struct ask){ .how = FAILS }, "message/send", "{}", "", "");
    expect(m, has_failures(m, 1));
}

/* An agent without such a card responds with an error, and a client may ask before each job. */
static void
an_extended_card_is_optional(struct mesh *m)
{
    (void)rpc(m, (struct ask){ .how = "agent" }, "GetExtendedAgentCard", "{\"x\":\"", "t-z", "\"}");
    (void)rpc(m, (struct ask){ .how = "agent" }, "agent/getAuthenticatedExtendedCard", "{\"x\":\"",
              "t-z", "\"}");
    expect(m, has_failures(m, 0));
}

static void
a_failed_task_counts_once(struct mesh *m)
{
    struct task t = start_task(m, (struct ask){ .how = WORKS });

    for (int i = 0; i < 10; i++)
        (void)poll_task(m, &t, (struct ask){ .how = i < 5 ? WORKS : FAILS });
    expect(m, has_failures(m, 1));
    t = start_task(m, (struct ask){ .how = FAILS });
    (void)poll_task(m, &t, (struct ask){ .how = FAILS });
    expect(m, has_failures(m, 2));
}

#define UPDATE(state)                                                                              \
    "data: {\"result\":{\"statusUpdate\":{\"taskId\":\"t-a0\",\"status\":{\"state\":\"" state      \
    "\"}}}}\n\n"

static void
send_event(struct mesh *m, const char *event)
{
    char chunk[256];

    (void)snprintf(chunk, sizeof(chunk), "%zx\r\n%s\r\n", strlen(event), event);
    instance_say(&m->instances[0], chunk);
}

/* The stream begins at once, and stays open until its caller leaves after 10 s. */
static struct call *
open_stream(struct mesh *m, const char *path, const char *text, const char *first_event)
{
    struct call *c = ask_start(m, &(struct ask){ "POST", path, .how = "hold", .fields = A2A,
                                                 .text = text, .leaves_ms = 10000 });
    char head[160];

    m->instances[0].held = 0;
    mesh_until(m, m->instances[0].held == 1);
    (void)snprintf(head, sizeof(head),
                   "HTTP/1.1 200 OK\r\nx-call: %" PRIu64 "\r\nx-arrival: 1\r\nconnection: close\r\n"
                   "content-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n",
                   c->id);
    instance_say(&m->instances[0], head);
    send_event(m, first_event);
    return c;
}

static void
latency_ends_with_the_answer(struct mesh *m)
{
    struct call *c =
        open_stream(m, "/", "{\"method\":\"SendStreamingMessage\"}", UPDATE("working"));
    struct stat_sum sum;

    mesh_run(m, 3 * SECOND);
    send_event(m, UPDATE("input-required"));
    mesh_until(m, c->over);
    expect(m, has_failures(m, 0));
    sum = node_stat(&m->nodes[0]);
    expect(m, sum.latency.sum_us / 100000 == 30 && inbound_stat(m).latency.sum_us / 100000 == 30);
    expect(m, sum.cancelled == 0 && sum.reasons[REASON_CLIENT_LEFT] == 0);

    c = open_stream(m, "/", "{\"method\":\"SendStreamingMessage\"}", UPDATE("working"));
    mesh_until(m, c->over);
    expect(m, has_failures(m, 0) && node_stat(&m->nodes[0]).cancelled == 1);

    c = open_stream(m, "/", "{\"method\":\"SubscribeToTask\",\"params\":{\"id\":\"t-a0\"}}",
                    UPDATE("working"));
    mesh_until(m, c->over);
    expect(m, has_failures(m, 0) && node_stat(&m->nodes[0]).reasons[REASON_CLIENT_LEFT] == 1);
}

static void
a_stream_that_ends_too_early_fails(struct mesh *m)
{
    static const char send[] = "{\"method\":\"SendStreamingMessage\"}";
    static const struct {
        const char *request, *last_event;
        bool fails;
    } cases[] = {
        { send, UPDATE("completed") },
        { send, UPDATE("input-required") },
        { send, UPDATE("canceled") },
        { send, "data: {\"result\":{\"message\":{\"messageId\":\"m\"}}}\n\n" },
        { send, "id: 1\n" UPDATE("working"), true },
        { send, "data: {\"result\":{\"artifactUpdate\":{}}}\n\n", true },
        { "{\"method\":\"SubscribeToTask\",\"params\":{\"id\":\"t-a0\"}}", ": ping\n\n", true },
    };
    uint64_t failures = 0;

    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct call *c = open_stream(m, "/", cases[i].request, UPDATE("working"));

        mesh_run(m, 2 * SECOND);
        send_event(m, cases[i].last_event);
        c->arrivals[0].answered = c->arrivals[0].is_text = true; /* for the oracle */
        c->arrivals[0].status = 200;
        c->arrivals[0].length = strlen(UPDATE("working")) + strlen(cases[i].last_event);
        send_event(m, ""); /* the last chunk */
        mesh_until(m, c->over);
        failures += cases[i].fails;
        expect(m, has_failures(m, failures));
    }
    (void)poll_task(m, &(struct task){ "t-a0" }, (struct ask){ .how = FAILS });
    expect(m, has_failures(m, failures));
}

static void
count_models(void *count, const struct stat_caller *c)
{
    *(size_t *)count += c->models.count;
}

static size_t
models_of(const struct mesh *m)
{
    const struct node *n = &m->nodes[0];
    size_t count = 0;

    proxy_stat_cells(n->proxy, snapshot_current(n->hub)->services[0]->subsets[0].stat_out,
                     count_models, &count);
    return count;
}

/* A stream with one event, whose caller leaves after 10 s. Returns the sum of all latencies so far,
 * in s. */
static uint64_t
stream_once(struct mesh *m, const char *path, const char *text, const char *event)
{
    struct call *c = open_stream(m, path, text, event);

    mesh_until(m, c->over);
    mesh_run(m, SECOND);
    return node_stat(&m->nodes[0]).latency.sum_us / 1000000;
}

static void
only_models_count_as_models(struct mesh *m)
{
    expect(m,
           stream_once(m, "/mcp", "{\"method\":\"tools/list\"}", "data: {\"result\":{}}\n\n") == 0);
    /* The caller has waited in vain for the rest of this stream, so that wait is its latency. */
    expect(m, stream_once(m, "/news", "{}", "data: {\"text\":\"a\"}\n\n") <= 10);
    expect(m, node_stat(&m->nodes[0]).cancelled == 1 && models_of(m) == 0);
    expect(m, stream_once(m, "/v1/chat/completions", "{}",
                          "data: {\"model\":\"m\",\"text\":\"a\"}\n\n") >= 18);
    expect(m, models_of(m) == 1);
}

static void
a_stream_that_is_left_after_its_end_is_complete(struct mesh *m)
{
    (void)stream_once(
        m, "/v1/chat/completions", "{}",
        "data: {\"model\":\"m\",\"usage\":{\"prompt_tokens\":1,\"completion_tokens\":1}}\n\ndata: "
        "[DONE]\n\n");
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_CLIENT_LEFT] == 0 &&
                  inbound_stat(m).reasons[REASON_CLIENT_LEFT] == 0);
}

/* ---- follow-ups ---- */

bool
went_straight_to(const struct call *c, const struct instance *at)
{
    return c->status == 200 && c->arrived == 1 && served_by(c) == at;
}

static struct call *
continue_with(struct mesh *m, const char *method, const char *key, const char *id)
{
    return rpc(m, (struct ask){ .how = COMPLETES }, method, key, id, "\"}}");
}

#define TASK_ID "{\"message\":{\"taskId\":\""
#define CONTEXT_ID "{\"message\":{\"contextId\":\"c"

struct call *
continue_conversation(struct mesh *m, const struct task *t)
{
    return continue_with(m, "message/send", CONTEXT_ID, t->id + 1);
}

static void
follow_ups_return_to_their_instance(struct mesh *m)
{
    uint32_t started[3] = { 0 };

    m->weights[0] = m->weights[1] = 50;
    mesh_publish(m);
    for (int i = 0; i < 40; i++) {
        struct task t = start_task(m, (struct ask){ .how = ASKS });

        started[t.at->version]++;
        expect(m, went_straight_to(poll_task(m, &t, (struct ask){ .how = ASKS }), t.at));
        expect(m, went_straight_to(continue_with(m, "SendMessage", TASK_ID, t.id), t.at));
        expect(m, went_straight_to(continue_conversation(m, &t), t.at));
    }
    expect(m, started[1] >= 10 && started[2] >= 10 && has_failures(m, 0));
}

/* The task is neither lost nor started twice. Its conversation moves on. */
static void
a_task_outlasts_a_drain_and_a_split(struct mesh *m)
{
    struct task t;

    m->weights[0] = 100;
    mesh_publish(m);
    t = start_task(m, (struct ask){ .how = WORKS });
    t.at->tier = TIER_DRAINING;
    m->weights[0] = 0;
    m->weights[1] = 100;
    mesh_publish(m);
    mesh_run(m, SECOND);
    expect(m, went_straight_to(poll_task(m, &t, (struct ask){ .how = WORKS }), t.at));
    expect(m, served_by(continue_conversation(m, &t)) != t.at);
}

/* A pod that is not ready is pending. The other node has to search for each task. */
static void
a_task_stays_at_an_instance_that_is_not_ready(struct mesh *m)
{
    for (int i = 0; i < 8; i++) {
        struct task t = start_task(m, (struct ask){ .how = WORKS });

        t.at->tier = i % 2 ? TIER_PENDING : TIER_UNHEALTHY;
        mesh_publish(m);
        mesh_run(m, SECOND);
        expect(m, went_straight_to(poll_task(m, &t, (struct ask){ .how = WORKS }), t.at));
        expect(m, served_by(poll_task(m, &t, (struct ask){ .how = WORKS, .node = &m->nodes[1] })) ==
                      t.at);
        expect(m, served_by(continue_conversation(m, &t)) != t.at);
        t.at->tier = TIER_HEALTHY;
        mesh_publish(m);
        mesh_run(m, SECOND);
    }
}

static void
another_node_searches_once(struct mesh *m)
{
    struct node *other = &m->nodes[1];
    uint32_t searches = 0;

    m->weights[0] = m->weights[1] = 50;
    mesh_publish(m);
    for (int i = 0; i < 30; i++) {
        struct task t = start_task(m, (struct ask){ .how = WORKS });
        const struct call *c = rpc(m, (struct ask){ .how = WORKS, .node = other },
                                   i == 0 ? "tasks/get" : "GetTask", "{\"id\":\"", t.id, "\"}");

        searches += c->arrived > 1;
        expect(m, c->status == 200 && served_by(c) == t.at);
        expect(m, went_straight_to(poll_task(m, &t, (struct ask){ .how = WORKS, .node = other }),
                                   t.at));
    }
    expect(m, searches > 0 && has_failures(m, 0));
    expect(m, node_stat(other).failed == 0 && node_counters(other).retries[RETRY_UNHEALTHY] == 0);
}

/* Second turns come through another node while all instances throw exceptions. */
static void
an_exception_does_not_move_a_task(struct mesh *m)
{
    for (int i = 0; i < 20; i++) {
        struct task t = start_task(m, (struct ask){ .how = ASKS });
        struct ask other = { .how = CRASHES, .node = &m->nodes[1] };

        (void)rpc(m, other, "SendMessage", TASK_ID, t.id, "\"}}");
        other.how = ASKS;
        expect(m, served_by(poll_task(m, &t, other)) == t.at);
        expect(m, went_straight_to(poll_task(m, &t, (struct ask){ .how = ASKS }), t.at));
    }
}

static void
other_nodes_do_not_move_a_conversation(struct mesh *m)
{
    for (int i = 0; i < 20; i++) {
        struct task t = start_task(m, (struct ask){ .how = COMPLETES });

        (void)rpc(m, (struct ask){ .how = COMPLETES, .node = &m->nodes[1] }, "SendMessage",
                  CONTEXT_ID, t.id + 1, "\"}}");
        expect(m, went_straight_to(continue_conversation(m, &t), t.at));
    }
}

static void
a_poll_of_a_shared_store_does_not_move_a_task(struct mesh *m)
{
    for (int i = 0; i < 20; i++) {
        struct task t = start_task(m, (struct ask){ .how = WORKS });

        (void)rpc(m, (struct ask){ .how = WORKS, .node = &m->nodes[1] }, "GetTask",
                  "{" SHARED_STORE ",\"id\":\"", t.id, "\"}");
        expect(m, went_straight_to(poll_task(m, &t, (struct ask){ .how = WORKS }), t.at));
    }
}

static void
each_turn_can_fail(struct mesh *m)
{
    struct task t = start_task(m, (struct ask){ .how = ASKS });

    for (int i = 0; i < 3; i++)
        (void)rpc(m, (struct ask){ .how = CRASHES }, "SendMessage", TASK_ID, t.id, "\"}}");
    (void)poll_task(m, &t, (struct ask){ .how = FAILS });
    expect(m, has_failures(m, 3));
}

/* An attempt may take a second. The node holds the headers for longer, in case the first event says
 * that this instance lacks the task. */
static void
held_headers_have_come_in_time(struct mesh *m)
{
    const struct call *c = ask(
        m, &(struct ask){ "POST", "/", "dribble:300", "dribble:300", .fields = A2A,
                          .text = "{\"method\":\"SendMessage\",\"params\":" TASK_ID "t-z1\"}}}" });

    expect(m, c->status == 200 && c->arrived == 1);
}

/* A flood makes the node drop the body while it holds the headers. So it cannot ask the other
 * instance any more, and "not found" might be wrong. */
static void
a_search_ends_if_its_body_was_dropped(struct mesh *m)
{
    static char text[900000]; /* the node keeps small bodies in any case */
    const struct call *c;

    (void)snprintf(text, sizeof(text),
                   "{\"method\":\"SendMessage\",\"params\":" TASK_ID "t-z1\",\"text\":\"%0*d\"}}}",
                   (int)sizeof(text) - 100, 0);
    c = ask_start(m, &(struct ask){ "POST", "/", "hold", "hold", .fields = A2A, .text = text });
    mesh_until(m, m->instances[0].held + m->instances[1].held == 1);
    instance_say(served_by(c), "HTTP/1.1 200 OK\r\ncontent-length: 25\r\n\r\n");
    lines_flood(m, ON_NEW_LINES);
    instance_say(served_by(c), "{\"error\":{\"code\":-32001}}");
    mesh_until(m, c->over);
    expect(m, c->arrived == 1 && c->status == 503 && strstr(c->proxy_status, "may not ask"));
}

/* The node holds a response until it shows whether the instance has the task. This one never does,
 * so the caller gets it as it is, with its trailers or with its error. */
static void
a_held_response_ends_as_it_was_sent(struct mesh *m)
{
    static const char poll[] = "{\"method\":\"GetTask\",\"params\":{\"id\":\"t-z1\"}}";
    char text[256];

    for (uint32_t breaks = 0; breaks < 2; breaks++) {
        const struct call *c = call_new(m, &(struct ask){ "POST", .how = "hold", .text = poll });
        struct line *l = line_open(m, &m->nodes[0]);

        (void)snprintf(text, sizeof(text),
                       "POST / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n" A2A
                       "content-length: %zu\r\n\r\n%s",
                       (unsigned long long)c->id, strlen(poll), poll);
        line_say(l, text);
        mesh_until(m, m->instances[0].held + m->instances[1].held == breaks + 1);
        instance_say(served_by(c), "HTTP/1.1 200 OK\r\nconnection: close\r\n"
                                   "transfer-encoding: chunked\r\n\r\n2\r\n{}\r\n");
        mesh_run(m, 10 * MS);
        expect(m, l->heard == 0);
        instance_say(served_by(c), breaks ? "no chunk\r\n" : "0\r\nx-sum: 7\r\n\r\n");
        mesh_until(m, l->answers == 1 || l->ended);
        expect(m, c->arrived == 1 && l->answers == !breaks);
        expect(m, breaks || (l->answer.length == 2 && l->answer.trailer == 7));
        line_close(l);
    }
}

static void
an_unknown_task_fails_and_ejects_nothing(struct mesh *m)
{
    for (int i = 0; i < 20; i++) {
        const struct call *c = poll_task(m, &(struct task){ "t-z1" }, (struct ask){ .how = WORKS });

        expect(m, c->status == 200 && c->arrived == m->instance_count);
    }
    mesh_run(m, SECOND);
    expect(m, node_stat(&m->nodes[0]).reasons[REASON_TASK_UNKNOWN] == 20 &&
                  node_stat(&m->nodes[0]).failed == 20);
    for (uint32_t i = 0; i < m->instance_count; i++)
        expect(m, !node_ejects(&m->nodes[0], &m->instances[i]));
}

/* "Not found" would make the client give up a task that is still running. */
static void
a_task_whose_instance_is_away_is_not_unknown(struct mesh *m)
{
    struct task t = start_task(m, (struct ask){ .how = WORKS });

    t.at->tier = TIER_UNHEALTHY;
    instance_listen(t.at, false);
    mesh_publish(m);
    mesh_run(m, SECOND);
    for (int i = 0; i < 2; i++)
        expect(m, poll_task(m, &t, (struct ask){ .how = WORKS })->status == 503);
    instance_listen(t.at, true);
    t.at->tier = TIER_HEALTHY;
    mesh_publish(m);
    mesh_run(m, SECOND);
    expect(m, went_straight_to(poll_task(m, &t, (struct ask){ .how = WORKS }), t.at));
}

/* Until one of its responses shows that it is no agent, a 404 may mean that another instance has
 * the task. Either way, that is an error of the client. */
static void
an_ordinary_api_may_have_tasks(struct mesh *m)
{
    const struct ask missing = { .path = "/v1/tasks/7", .how = "404", .then = "404" };

    expect(m, ask(m, &missing)->arrived == 2);
    (void)ask(m, &(struct ask){ .path = "/v1/tasks/8", .how = "no_result" });
    expect(m, ask(m, &missing)->arrived == 1 && has_failures(m, 0));
}

/* The node waits for the JSON of a task or a prompt. Any other body may be a stream whose sender
 * waits for the response, so its first byte must end the wait. */
static void
an_upload_is_not_held(struct mesh *m)
{
    static const char *const paths[] = { "/", "/v1/chat/completions" };

    (void)start_task(m, (struct ask){ .how = COMPLETES });
    for (size_t i = 0; i < 2 * GS_COUNT(paths); i++) {
        const struct call *c = ask(
            m, &(struct ask){ "POST", paths[i / 2], .text = i % 2 ? "\1b" : "ab", .pauses_ms = 5000,
                              .fields = "content-type: application/json\r\n" });

        expect(m, c->status == 200 && c->arrivals[0].at_ns - c->asked_ns < 2 * SECOND);
    }
}

/* The instance that the balancer picks does not have the response. */
static void
a_stored_response_is_searched(struct mesh *m)
{
    struct ask a = { "POST", "/v1/responses", "not_stored:400", "ok",
                     .text = "{\"previous_response_id\":\"resp_1\"}" };

    expect(m, ask(m, &a)->status == 200);
    a.text = "{\"input\":\"hello\"}";
    expect(m, ask(m, &a)->status == 400);
}

/* ---- balancing and ejection ---- */

/* Each question first reads the card, which any instance serves. Returns how many went to the first
 * instance. With `polls`, the result comes only with the fifth poll. */
static uint32_t
ask_questions(struct mesh *m, uint32_t count, bool polls)
{
    uint32_t at_first = 0;

    for (uint32_t i = 0; i < count; i++) {
        struct task t;

        (void)ask(m, &(struct ask){ .path = "/.well-known/agent-card.json", .how = "ok" });
        t = start_task(m, (struct ask){ .how = polls ? WORKS : NULL });
        for (int k = 1; polls && k <= 5; k++)
            (void)poll_task(m, &t, (struct ask){ .how = k < 5 ? WORKS : NULL });
        at_first += t.at == &m->instances[0];
        mesh_run(m, SECOND / 2);
    }
    return at_first;
}

static void
set_moods(struct mesh *m, const char *first, const char *others)
{
    for (uint32_t i = 0; i < m->instance_count; i++)
        instance_mood(&m->instances[i], i == 0 ? first : others);
}

static void
a_crashing_instance_is_ejected(struct mesh *m)
{
    set_moods(m, CRASHES, COMPLETES);
    (void)ask_questions(m, 30, false);
    expect(m, ask_questions(m, 100, false) <= 5 && node_ejects(&m->nodes[0], &m->instances[0]));
    set_moods(m, COMPLETES, COMPLETES);
    mesh_run(m, 120 * SECOND);
    expect(m, ask_questions(m, 100, false) >= 15);
}

static void
failed_tasks_attract_no_traffic(struct mesh *m)
{
    set_moods(m, FAILS, COMPLETES);
    (void)ask_questions(m, 30, true);
    expect(m, ask_questions(m, 100, true) <= 15);
}

static uint64_t
ejections_of(const struct mesh *m)
{
    uint64_t count = 0;

    for (size_t i = 0; i < PROXY_EJECTION_CAUSES; i++)
        count += node_counters(&m->nodes[0]).ejections[i];
    return count;
}

/* One caller mostly succeeds. The inputs of another one crash any instance. The first one also
 * has bursts of such inputs, which it sends anywhere, or to one instance by naming a
 * conversation. */
static void
a_bad_input_ejects_nothing(struct mesh *m)
{
    struct task t = start_task(m, (struct ask){ .how = COMPLETES });

    for (int i = 0; i < 100; i++) {
        (void)start_task(m, (struct ask){ .how = COMPLETES });
        for (int k = 0; k < 6; k++)
            (void)rpc(m, (struct ask){ .how = CRASHES }, "SendMessage",
                      i % 2 ? CONTEXT_ID : "{\"x\":{\"y\":\"", t.id + 1, "\"}}");
        for (int k = 0; k < 12; k++)
            (void)start_task(m, (struct ask){ .how = COMPLETES });
        (void)start_task(m, (struct ask){ .how = CRASHES, .caller = 1 });
        (void)ask(m, &(struct ask){ "POST", "/message:send", "500", .text = "{}", .caller = 1 });
    }
    expect(m, ejections_of(m) == 0);
}

/* The good inputs stay in one conversation, so they say nothing about the other instances. */
static void
a_conversation_blames_no_sibling(struct mesh *m)
{
    struct task t = start_task(m, (struct ask){ .how = COMPLETES });

    for (int i = 0; i < 60; i++) {
        for (int k = 0; k < 11; k++)
            (void)continue_conversation(m, &t);
        (void)start_task(m, (struct ask){ .how = CRASHES });
    }
    expect(m, ejections_of(m) == 0);
}

/* The forged calls fail, because the service is no agent. Its rare errors must stay harmless. */
static void
a_forged_call_ejects_no_ordinary_service(struct mesh *m)
{
    for (int i = 0; i < 20; i++)
        (void)rpc(m, (struct ask){ .how = "ok" }, "SendMessage", "{}", "", "");
    for (int i = 1; i <= 400; i++)
        (void)ask(m, &(struct ask){ "POST", .how = i % 10 ? "ok" : "500" });
    expect(m, ejections_of(m) == 0);
}

const struct scenario_of_path agent_scenarios[] = {
    { "agents.a_call_fails_if_its_task_does", a_call_fails_if_its_task_does },
    { "agents.a_call_fails_with_http2", a_call_fails_if_its_task_does,
      .setup = { .protocol = WORKLOAD_HTTP2, .clients = HTTP2_CLIENTS } },
    { "agents.version_0_3_needs_no_header", version_0_3_needs_no_header },
    { "agents.an_extended_card_is_optional", an_extended_card_is_optional },
    { "agents.a_failed_task_counts_once", a_failed_task_counts_once, .setup = { .instances = 1 } },
    { "agents.latency_ends_with_the_answer", latency_ends_with_the_answer,
      .setup = { .instances = 1 } },
    { "agents.a_stream_that_ends_too_early_fails", a_stream_that_ends_too_early_fails,
      .setup = { .instances = 1 } },
    { "agents.only_models_count_as_models", only_models_count_as_models,
      .setup = { .instances = 1 } },
    { "agents.a_stream_that_is_left_after_its_end_is_complete",
      a_stream_that_is_left_after_its_end_is_complete, .setup = { .instances = 1 } },
    { "agents.follow_ups_return_to_their_instance", follow_ups_return_to_their_instance,
      .setup = { .instances = 4 } },
    { "agents.a_task_outlasts_a_drain_and_a_split", a_task_outlasts_a_drain_and_a_split },
    { "agents.a_task_stays_at_an_instance_that_is_not_ready",
      a_task_stays_at_an_instance_that_is_not_ready, .where = ONLY_EVERYWHERE,
      .setup = { .instances = 3, .nodes = 2 } },
    { "agents.another_node_searches_once", another_node_searches_once, .where = ONLY_EVERYWHERE,
      .seeds = 3, .setup = { .instances = 4, .nodes = 3, .clients = MIXED_CLIENTS } },
    { "agents.an_exception_does_not_move_a_task", an_exception_does_not_move_a_task,
      .where = ONLY_EVERYWHERE, .setup = { .instances = 4, .nodes = 2, NO_EJECTION } },
    { "agents.other_nodes_do_not_move_a_conversation", other_nodes_do_not_move_a_conversation,
      .where = ONLY_EVERYWHERE, .setup = { .instances = 4, .nodes = 2 } },
    { "agents.a_poll_of_a_shared_store_does_not_move_a_task",
      a_poll_of_a_shared_store_does_not_move_a_task, .where = ONLY_EVERYWHERE,
      .setup = { .instances = 4, .nodes = 2 } },
    { "agents.each_turn_can_fail", each_turn_can_fail, .setup = { .instances = 1 } },
    { "agents.held_headers_have_come_in_time", held_headers_have_come_in_time,
      .setup = { .retries =
                     &(const struct retry_policy){ 1, .on.failures = ~0U, .attempt_ms = 1000 } } },
    { "agents.a_search_ends_if_its_body_was_dropped", a_search_ends_if_its_body_was_dropped,
      .setup = { .timeouts.buffer_mb = 8 } },
    { "agents.a_held_response_ends_as_it_was_sent", a_held_response_ends_as_it_was_sent },
    { "agents.an_unknown_task_fails_and_ejects_nothing", an_unknown_task_fails_and_ejects_nothing,
      .setup = { .instances = 4 } },
    { "agents.a_task_whose_instance_is_away_is_not_unknown",
      a_task_whose_instance_is_away_is_not_unknown },
    { "agents.an_ordinary_api_may_have_tasks", an_ordinary_api_may_have_tasks },
    { "agents.an_upload_is_not_held", an_upload_is_not_held },
    { "agents.an_upload_is_not_held_after_a_delay", an_upload_is_not_held,
      .setup = { .actions =
                     &(const struct route_actions){ .delay_share = SHARE_ALL, .delay_ms = 300 } } },
    { "agents.a_stored_response_is_searched", a_stored_response_is_searched },
    { "agents.a_crashing_instance_is_ejected", a_crashing_instance_is_ejected, .seeds = 5,
      .setup = { .instances = 3 } },
    { "agents.failed_tasks_attract_no_traffic", failed_tasks_attract_no_traffic,
      .setup = { .instances = 3 } },
    { "agents.a_bad_input_ejects_nothing", a_bad_input_ejects_nothing,
      .setup = { .instances = 3, .two_callers = true } },
    { "agents.a_conversation_blames_no_sibling", a_conversation_blames_no_sibling,
      .setup = { .instances = 4 } },
    { "agents.a_forged_call_ejects_no_ordinary_service", a_forged_call_ejects_no_ordinary_service },
    { NULL },
};
