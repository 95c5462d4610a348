/* serve.c - `gossamer demo serve` runs the sample service in one of four roles. It uses the proxy's
 * HTTP server.
 *
 *     agent   calls other services, and then responds with its name and version; for a message
 *             of A2A, the response is a task that has those as its artifact
 *     tool    responds to any gRPC method
 *     model   streams a response in the shape of OpenAI's chat completions
 *     store   plain TCP: responds to each line with a counter, as Redis does to INCR
 *
 * Signals break the service on purpose. After SIGUSR1, every role but the store fails its requests,
 * while health checks still pass. After SIGALRM, an agent responds 200, but with a failed task.
 * After SIGURG, its tasks complete, but with lower scores. SIGUSR2 repairs all three. */
#include <signal.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/h1.h>
#include <gossamer/http.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/work.h>

#include "mesh/cli/command.h"
#include "mesh/cli/demo/agent.h"

#define BODY_BYTES_MAX (256 * 1024)
#define IDLE_MS 60000
#define TOKEN_MS 3 /* The pause between two events in the response stream of the sample model. */
#define HEALTH_PATH "/healthz"
#define CARD_PATH "/.well-known/agent-card.json"

enum role { ROLE_AGENT, ROLE_TOOL, ROLE_MODEL, ROLE_STORE };
static const char *const roles[] = { "agent", "tool", "model", "store" };

struct serve {
    struct http_handler handler;
    struct http_server_options server;
    struct gs_loop *loop;
    struct gs_list conns;
    const char *name, *version, *node;
    enum role role;
    struct gs_addr listen;
    struct calls_options calls;
    /* The status to respond with now, and the one of --status, which SIGUSR2 restores. */
    uint32_t status, configured;
    uint32_t context_tokens;
    bool fails_tasks, scores_low;
    uint64_t latency_ms, requests;
};

struct call { /* one request */
    struct side side;
    struct side *client; /* NULL if the client has left */
    struct serve *serve;
    struct gs_timer timer;
    char path[256];
    bool is_head, calling;
    unsigned events; /* how many events a model has sent in this response */
    struct calls calls;
};

static void
call_free(struct call *c)
{
    gs_loop_disarm(c->serve->loop, &c->timer);
    agent_fini(&c->calls);
    gs_free(c);
}

/* ---- the response ---- */

static bool
is_message(const struct call *c)
{
    return strcmp(c->path, AGENT_PATH) == 0;
}

static void
write_result(const struct call *c, struct gs_buf *out)
{
    const struct serve *s = c->serve;

    struct json_out j = { out };
    json_obj(&j);
    json_kstr(&j, "service", s->name);
    json_kstr(&j, "version", s->version);
    json_kstr_optional(&j, "node", s->node);
    json_kstr(&j, "path", c->path);
    json_ku64(&j, "requests", s->requests);
    if (c->calls.failure[0])
        json_kstr(&j, "error", c->calls.failure);
    if (c->calls.results.len > 0) {
        json_key(&j, "calls");
        json_raw(&j, gs_buf_slice(&c->calls.results));
    }
    json_obj_end(&j);
}

static void
write_task(const struct call *c, struct gs_buf *out)
{
    unsigned long long id = gs_rng_next(&c->serve->loop->rng);

    (void)gs_buf_printf(out,
                        "{\"task\":{\"id\":\"%016llx\",\"contextId\":\"c%016llx\",\"status\":{%s},"
                        "\"artifacts\":[{\"artifactId\":\"answer\",\"parts\":[{\"data\":",
                        id, id,
                        c->calls.failure[0] ? "\"state\":\"TASK_STATE_FAILED\"" : AGENT_COMPLETED);
    write_result(c, out);
    (void)gs_buf_put_str(out, "}]}]}}");
}

/* Writes the agent card. With that card, a client of the A2A SDK can call the demo, if it enables
 * the binding HTTP+JSON. */
static void
write_card(const struct serve *s, struct gs_buf *out)
{
    (void)gs_buf_printf(out,
                        "{\"name\":\"%s\",\"description\":\"A sample agent.\",\"version\":\"%s\","
                        "\"supportedInterfaces\":[{\"url\":\"http://%s\",\"protocolBinding\":"
                        "\"HTTP+JSON\",\"protocolVersion\":\"1.0\"}],\"capabilities\":{},"
                        "\"defaultInputModes\":[\"text/plain\"],"
                        "\"defaultOutputModes\":[\"application/json\"],\"skills\":[]}",
                        s->name, s->version, s->name);
}

static void
write_body(const struct call *c, unsigned status, struct gs_buf *out)
{
    if (status == 200 && is_message(c))
        write_task(c, out);
    else if (strcmp(c->path, CARD_PATH) == 0)
        write_card(c->serve, out);
    else
        write_result(c, out);
    (void)gs_buf_put_str(out, "\n");
}

/* Rates a completed task, as a real agent's validator would: about 0.9, or 0.4 after SIGURG. */
static struct field
score_field(const struct call *c, unsigned status, char text[static 8])
{
    struct serve *s = c->serve;
    unsigned percent = (s->scores_low ? 35 : 85) + (unsigned)gs_rng_below(&s->loop->rng, 11);
    bool has_completed = status == 200 && is_message(c) && !c->calls.failure[0];

    (void)snprintf(text, 8, "0.%02u", percent % 100);
    return (struct field){ GS_SLICE("x-gossamer-score"), gs_slice_str(text),
                           .dropped = !has_completed };
}

static void
respond(struct call *c, unsigned status)
{
    char score[8];
    struct field fields[] = { { GS_SLICE("content-type"), GS_SLICE("application/json") },
                              { GS_SLICE("retry-after"), GS_SLICE("2"), .dropped = status != 429 },
                              score_field(c, status, score) };
    struct head h = { .status = status,
                      .phrase =
                          gs_slice_str(status_phrase(status) ? status_phrase(status) : "Error"),
                      .fields = fields,
                      .count = GS_COUNT(fields),
                      .framing = c->is_head ? FRAMING_NONE : FRAMING_LENGTH,
                      .has_length = true };
    struct side *to = c->client;

    if (to) {
        GS_BUF_LOCAL(body, BODY_BYTES_MAX);

        write_body(c, status, &body);
        h.length = body.len;
        side_head(to, &h);
        if (!c->is_head)
            side_data(to, gs_buf_slice(&body));
        side_end(to);
    }
    call_free(c);
}

/* ---- the roles ---- */

static void
begin_stream(struct call *c, const char *type)
{
    struct field field = { GS_SLICE("content-type"), gs_slice_str(type) };

    side_head(c->client, &(struct head){ .status = 200,
                                         .phrase = GS_SLICE("OK"),
                                         .fields = &field,
                                         .count = 1,
                                         .framing = FRAMING_CHUNKED });
}

static void
respond_grpc(struct call *c)
{
    bool good = c->serve->status == 200;
    struct field status = { GS_SLICE("grpc-status"), gs_slice_str(good ? "0" : "14") };

    begin_stream(c, "application/grpc");
    /* Send one gRPC message: a 5-byte prefix, and a protobuf whose field 1 is "order 1042". */
    if (good)
        side_data(c->client, GS_SLICE("\0\0\0\0\14\n\12order 1042"));
    side_trailers(c->client, &(struct head){ .fields = &status, .count = 1 });
    side_end(c->client);
    call_free(c);
}

static void
send_token(struct call *c)
{
    static const char *const words[] = { "Your", " refund", " is", " on", " its way." };
    struct gs_loop *loop = c->serve->loop;
    unsigned context = c->serve->context_tokens;
    bool is_last = c->events == GS_COUNT(words);
    GS_BUF_LOCAL(event, BODY_BYTES_MAX);

    if (c->events == 0)
        begin_stream(c, "text/event-stream");
    (void)gs_buf_printf(&event, "data: {\"object\":\"chat.completion.chunk\",\"model\":\"%s\",",
                        c->serve->version);
    if (is_last)
        (void)gs_buf_printf(&event,
                            "\"choices\":[],\"usage\":{\"prompt_tokens\":%u,"
                            "\"prompt_tokens_details\":{\"cached_tokens\":%u},"
                            "\"completion_tokens\":%u}}\n\ndata: [DONE]\n\n",
                            context + 20 + (unsigned)gs_rng_below(&loop->rng, 40), context * 3 / 4,
                            c->events + 2);
    else
        (void)gs_buf_printf(&event,
                            "\"choices\":[{\"index\":0,\"delta\":{\"content\":\"%s\"}}]}\n\n",
                            words[c->events++]);
    side_data(c->client, gs_buf_slice(&event));
    if (!is_last) {
        gs_loop_arm(loop, &c->timer, TOKEN_MS);
        return;
    }
    side_end(c->client);
    call_free(c);
}

static void
on_called(struct calls *calls)
{
    struct call *c = GS_CONTAINER(calls, struct call, calls);

    respond(c, calls->failure[0] && !is_message(c) ? 502 : 200);
}

static void
on_latency(struct gs_timer *t)
{
    struct call *c = GS_CONTAINER(t, struct call, timer);
    struct serve *s = c->serve;

    if (s->role == ROLE_TOOL && !c->is_head) {
        respond_grpc(c);
    } else if (s->role == ROLE_MODEL && !c->is_head && (s->status == 200 || c->events > 0)) {
        send_token(c);
    } else if (s->fails_tasks && is_message(c)) {
        (void)snprintf(c->calls.failure, sizeof(c->calls.failure), "the new code has a bug");
        respond(c, 200);
    } else if (s->calls.services.count == 0 || s->status != 200) {
        respond(c, s->status);
    } else {
        c->calling = true;
        agent_start(&c->calls);
    }
}

struct store_client {
    struct serve *serve;
    struct stream *stream;
};

static size_t
store_room(void *sink)
{
    return stream_room(((struct store_client *)sink)->stream);
}

static void
store_data(void *sink, struct gs_slice bytes)
{
    struct store_client *c = sink;
    char line[32];

    for (size_t i = 0; i < bytes.len; i++) {
        if (bytes.ptr[i] != '\n')
            continue;
        (void)snprintf(line, sizeof(line), ":%llu\r\n", (unsigned long long)++c->serve->requests);
        stream_write_slice(c->stream, gs_slice_str(line));
    }
}

static void
store_ended(void *sink, enum stream_end how)
{
    if (how != STREAM_FIN)
        stream_close(((struct store_client *)sink)->stream);
}

static void
store_drained(void *sink)
{
    stream_resume(((struct store_client *)sink)->stream);
}

static void
store_accept(struct serve *s, int fd)
{
    static const struct stream_sink_ops ops = { store_room,    store_data, store_ended,
                                                store_drained, NULL,       gs_free };
    struct store_client *c = gs_alloc(sizeof(*c));

    *c = (struct store_client){ s, stream_tcp_accept(s->loop, fd, &ops, c) };
    if (!c->stream)
        gs_free(c);
}

/* ---- the request ---- */

static void
on_end(struct side *side)
{
    struct call *c = GS_CONTAINER(side, struct call, side);

    if (strcmp(c->path, HEALTH_PATH) == 0 || strcmp(c->path, CARD_PATH) == 0) {
        respond(c, 200);
        return;
    }
    c->serve->requests++;
    if (c->serve->latency_ms > 0)
        gs_loop_arm(c->serve->loop, &c->timer, c->serve->latency_ms);
    else
        on_latency(&c->timer);
}

static void
on_reset(struct side *side, enum reason why GS_UNUSED)
{
    struct call *c = GS_CONTAINER(side, struct call, side);

    c->client = NULL;
    /* While the agent's own calls to other services are in flight, c must not be freed. on_called()
     * frees it when they have ended. */
    if (!c->calling)
        call_free(c);
}

static const struct side_ops call_ops = {
    .data = side_ignore_data,
    .end = on_end,
    .reset = on_reset,
    .room = side_always_room,
};

static void
copy_field(const struct head *h, const char *name, char *out, size_t size)
{
    const struct field *f = head_find(h, gs_slice_str(name));

    if (f)
        (void)snprintf(out, size, "%.*s", GS_SLICE_FMT(f->value));
}

static struct side *
begin(struct http_handler *handler, struct side *client, struct head *h)
{
    struct call *c = gs_zalloc(sizeof(*c));
    struct agent_context *context = &c->calls.context;

    c->side.ops = &call_ops;
    c->client = client;
    c->serve = GS_CONTAINER(handler, struct serve, handler);
    c->is_head = h->is_head;
    gs_timer_init(&c->timer, on_latency);
    c->calls = (struct calls){ .o = &c->serve->calls, .done = on_called };
    copy_field(h, "traceparent", context->traceparent, sizeof(context->traceparent));
    copy_field(h, "baggage", context->baggage, sizeof(context->baggage));
    (void)snprintf(c->path, sizeof(c->path), "%.*s", GS_SLICE_FMT(h->path));
    return &c->side;
}

/* ---- start and stop ---- */

static void
on_accepted(void *arg, int fd)
{
    struct serve *s = arg;

    /* If server_accept() fails, it has closed the descriptor. */
    if (s->role == ROLE_STORE)
        store_accept(s, fd);
    else
        (void)server_accept(s->loop, fd, &s->server, &s->conns);
}

static void
on_signal(void *arg, int signum)
{
    struct serve *s = arg;

    if (signum == SIGTERM || signum == SIGINT)
        _exit(CLI_GOOD); /* without waiting for calls: there is nothing to save */
    s->fails_tasks = signum == SIGALRM;
    s->scores_low = signum == SIGURG;
    if (signum == SIGUSR1)
        s->status = s->role == ROLE_MODEL ? 429 : 500;
    else
        s->status = s->configured;
}

static int
run(struct serve *s)
{
    static const int signals[] = { SIGTERM, SIGINT, SIGUSR1, SIGUSR2, SIGALRM, SIGURG };
    struct gs_listener_events events = { on_accepted, NULL, s, 0 };
    struct gs_why why = { "" };
    int fd = gs_listen_tcp(&s->listen, false, &why);

    if (fd < 0)
        return cli_fail(CLI_REFUSED, NULL, "demo serve: %s", why.text);
    (void)signal(SIGPIPE, SIG_IGN);
    s->loop = gs_loop_new("serve", gs_rng_seed_from_system());
    s->handler.begin = begin;
    s->server = (struct http_server_options){ .handler = &s->handler,
                                              .pool = h1_pool_new(),
                                              .head_ms = IDLE_MS,
                                              .idle_ms = IDLE_MS,
                                              .body_idle_ms = IDLE_MS,
                                              .http2 = s->role == ROLE_TOOL,
                                              .via = "gossamer-demo" };
    s->calls.loop = s->loop;
    s->calls.pool = s->server.pool;
    gs_list_init(&s->conns);
    for (size_t i = 0; i < GS_COUNT(signals); i++)
        (void)gs_signal_watch(s->loop, signals[i], on_signal, s);
    (void)gs_listener_new(s->loop, fd, &events);
    (void)printf("%s %s listens on %s\n", s->name, s->version, GS_ADDR_TEXT_OF(&s->listen));
    (void)fflush(stdout);
    gs_loop_run(s->loop);
    return CLI_GOOD;
}

static struct serve given = { .name = "tools", .version = "v1", .status = 200, .latency_ms = 1 };
static const char *role_name; /* NULL: agent */

static const struct cli_option options[] = {
    { 0, "role", CLI_TEXT, &role_name, "ROLE", "agent, tool (gRPC), model or store (TCP)" },
    { 0, "name", CLI_TEXT, &given.name, "NAME", "name of the service (tools)" },
    { 0, "version", CLI_TEXT, &given.version, "VERSION", "version in the responses (v1)" },
    { 0, "node", CLI_TEXT, &given.node, "NAME", "node in the responses" },
    { 0, "listen", CLI_VALUE, &given.listen, "ADDRESS", "address to listen on", CLI_ADDRESS(1) },
    { 0, "call", CLI_TEXTS, &given.calls.services, "SERVICE",
      "call NAME, a2a:, grpc: or model:NAME, or tcp:NAME:PORT" },
    { 0, "via", CLI_VALUE, &given.calls.via, "ADDRESS", "outbound port of the node, for --call",
      CLI_ADDRESS(1) },
    { 0, "latency", CLI_VALUE, &given.latency_ms, "TIME", "time before each response (1ms)",
      CLI_DURATION(0, 60000) },
    { 0, "context", CLI_VALUE, &given.context_tokens, "N",
      "as a model, bill N more input tokens, most of them cached", CLI_NUMBER(0, 1000000) },
    { 0, "status", CLI_VALUE, &given.status, "N",
      "respond with this error; " HEALTH_PATH " stays healthy", CLI_NUMBER(400, 599) },
};

static int
serve(struct invocation *in GS_UNUSED)
{
    struct serve *s = &given;

    if (s->listen.family == 0)
        return cli_fail(CLI_USAGE, "gossamer demo serve --listen 127.0.0.1:9001",
                        "demo serve: --listen is missing");
    while (role_name && strcmp(role_name, roles[s->role]) != 0) {
        if (++s->role == GS_COUNT(roles))
            return cli_fail(CLI_USAGE, "use agent, tool, model or store",
                            "demo serve: there is no role %s", role_name);
    }
    if ((s->calls.services.count > 0) != (s->calls.via.family != 0))
        return cli_fail(CLI_USAGE, "gossamer demo serve ... --call tools --via 127.0.0.1:4140",
                        "demo serve: --call and --via need each other");
    s->configured = s->status;
    return run(s);
}

const struct command cmd_demo_serve = {
    .name = "demo serve",
    .summary = "run only the sample service",
    .help = "Run a sample service that responds with its name and version, as JSON. As an\n"
            "agent, it also speaks A2A. SIGUSR1 makes it respond 500, or 429 as a model. SIGALRM\n"
            "makes its tasks fail, and SIGURG lowers their scores. SIGUSR2 repairs it.",
    .example = "gossamer demo serve --name web --version v1 --listen 127.0.0.1:8080",
    CLI_OPTIONS(options),
    .shared = CLI_NEITHER,
    .run = serve,
};
