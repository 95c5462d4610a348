/* agent.c - makes the calls of a sample agent to other services, one after the other. Each call
 * goes through the node's outbound port, as HTTP, A2A, gRPC, a chat completion or plain TCP. A
 * timer starts the next call when one has ended. The first call that fails for good ends the
 * sequence. */
#include "mesh/cli/demo/agent.h"

#define BODY_BYTES_MAX (64 * 1024)
#define CALL_MS 60000
/* By default, the mesh does not retry a POST or TCP data that the server may already have
 * processed. In the demo, it is harmless to repeat a call to a tool, a model or a store. So the
 * agent retries those calls itself, as SDKs do. */
#define ATTEMPTS 6
#define PAUSE_MS 50 /* doubles with each attempt */

enum kind { KIND_GRPC, KIND_MODEL, KIND_TCP, KIND_A2A, KIND_HTTP };

static enum kind
kind_of(const struct calls *c, const char **service)
{
    static const char *const prefixes[] = { "grpc:", "model:", "tcp:", "a2a:", "" };
    const char *text = c->o->services.items[c->at];
    enum kind k = 0;

    while (strncmp(text, prefixes[k], strlen(prefixes[k])) != 0)
        k++;
    *service = text + strlen(prefixes[k]);
    return k;
}

/* Appends a call's result to c->results. Those become part of the agent's own response, so that a
 * client sees the whole path of its request. */
static void
put_result(struct calls *c, enum kind k, const char *service)
{
    const char *body = gs_buf_cstr(&c->body), *model = strstr(body, "\"model\":");

    (void)gs_buf_put_str(&c->results, c->at > 0 ? "," : "[");
    if (k >= KIND_A2A)
        (void)gs_buf_put(&c->results, body, strcspn(body, "\n"));
    else if (model)
        (void)gs_buf_printf(&c->results, "{\"service\":\"%s\",%.*s}", service,
                            (int)strcspn(model, ",}"), model);
    else
        (void)gs_buf_printf(&c->results, "{\"service\":\"%s\"}", service);
}

static void
on_ended(struct calls *c, const char *error)
{
    const char *service, *body = gs_buf_cstr(&c->body);
    enum kind k = kind_of(c, &service);
    uint64_t pause_ms = 0;

    if (k != KIND_GRPC && k != KIND_TCP)
        c->is_complete =
            k == KIND_HTTP || strstr(body, k == KIND_A2A ? AGENT_COMPLETED : "data: [DONE]");
    if (!error && c->status == 200 && c->is_complete) {
        put_result(c, k, service);
        c->at++;
        c->attempts = 0;
    } else if (k < KIND_A2A && c->attempts < ATTEMPTS) {
        pause_ms = PAUSE_MS << (c->attempts - 1);
    } else if (error) {
        (void)snprintf(c->failure, sizeof(c->failure), "%.60s: %.90s", service, error);
    } else {
        (void)snprintf(c->failure, sizeof(c->failure), "%.60s responded %u: %.*s", service,
                       c->status, (int)strcspn(body, "\r\n"), body);
    }
    gs_loop_arm(c->o->loop, &c->timer, pause_ms);
}

/* ---- HTTP, A2A, gRPC and models ---- */

static struct field
optional_field(const char *name, const char *value)
{
    return (struct field){ gs_slice_str(name), gs_slice_str(value), .dropped = !value[0] };
}

struct gs_slice
agent_ask(struct agent_message *m, struct gs_rng *rng, const char *service,
          const struct agent_context *context)
{
    *m = (struct agent_message){
        .head = { .method = GS_SLICE("POST"),
                  .authority = gs_slice_str(service),
                  .path = GS_SLICE(AGENT_PATH),
                  .fields = m->fields,
                  .count = GS_COUNT(m->fields) },
        .fields = { { GS_SLICE("content-type"), GS_SLICE("application/json") },
                    { GS_SLICE("a2a-version"), GS_SLICE("1.0") },
                    optional_field("traceparent", context->traceparent),
                    optional_field("baggage", context->baggage) },
    };
    (void)snprintf(m->body, sizeof(m->body),
                   "{\"message\":{\"messageId\":\"%016llx\",\"role\":\"ROLE_USER\","
                   "\"parts\":[{\"text\":\"Where is my refund?\"}]}}",
                   (unsigned long long)gs_rng_next(rng));
    return gs_slice_str(m->body);
}

static void
on_trailers(void *arg, const struct head *t)
{
    const struct field *f = head_find(t, GS_SLICE("grpc-status"));

    ((struct calls *)arg)->is_complete = f && gs_slice_eq(f->value, GS_SLICE("0"));
}

static void
on_head(void *arg, const struct head *h)
{
    ((struct calls *)arg)->status = h->status;
}

static void
on_data(void *arg, struct gs_slice bytes)
{
    (void)gs_buf_put_slice(&((struct calls *)arg)->body, bytes);
}

static void
on_closed(void *arg, const struct fetch_result *r)
{
    on_ended(arg, r->error);
}

static bool
start_request(struct calls *c, enum kind k, const char *service)
{
    static const struct fetch_events events = { on_head, on_data, on_trailers, on_closed };
    struct field fields[] = {
        { GS_SLICE("content-type"),
          gs_slice_str(k == KIND_GRPC ? "application/grpc" : "application/json"),
          .dropped = k == KIND_HTTP },
        optional_field("traceparent", c->context.traceparent),
        optional_field("baggage", c->context.baggage),
    };
    struct fetch_options o = { .loop = c->o->loop,
                               .protocol = k == KIND_GRPC ? FETCH_HTTP2 : FETCH_HTTP1,
                               .address = c->o->via,
                               .pool = c->o->pool,
                               .request = { .method = gs_slice_str(k == KIND_HTTP ? "GET" : "POST"),
                                            .authority = gs_slice_str(service),
                                            .path = GS_SLICE("/"),
                                            .te_trailers = k == KIND_GRPC,
                                            .fields = fields,
                                            .count = GS_COUNT(fields) },
                               .timeout_ms = CALL_MS,
                               .events = &events,
                               .arg = c };
    struct agent_message message;

    if (k == KIND_A2A) {
        o.body = agent_ask(&message, &o.loop->rng, service, &c->context);
        o.request = message.head;
    } else if (k == KIND_GRPC) {
        o.request.path = GS_SLICE("/demo.Search/Find");
        /* One gRPC message: a 5-byte prefix, and a protobuf whose field 1 is "refund". */
        o.body = GS_SLICE("\0\0\0\0\10\n\6refund");
    } else if (k == KIND_MODEL) {
        o.request.path = GS_SLICE("/v1/chat/completions");
        o.body =
            GS_SLICE("{\"stream\":true,\"stream_options\":{\"include_usage\":true},"
                     "\"messages\":[{\"role\":\"user\",\"content\":\"Where is my refund?\"}]}");
    }
    return fetch_start(&o) != NULL;
}

/* ---- TCP, through CONNECT: one command, and one line in response ---- */

static void
tcp_connected(void *sink)
{
    struct calls *c = sink;
    const char *service;
    char text[600];

    (void)kind_of(c, &service);
    (void)snprintf(text, sizeof(text), "CONNECT %.260s HTTP/1.1\r\nHost: %.260s\r\n\r\n", service,
                   service);
    stream_write_slice(c->stream, gs_slice_str(text));
}

static void
tcp_data(void *sink, struct gs_slice bytes)
{
    struct calls *c = sink;

    (void)gs_buf_put_slice(&c->body, bytes);
    if (c->status == 0 && strstr(gs_buf_cstr(&c->body), "\r\n\r\n")) {
        c->status = gs_slice_starts(gs_buf_slice(&c->body), GS_SLICE("HTTP/1.1 200")) ? 200 : 502;
        if (c->status != 200) {
            stream_close(c->stream);
            return;
        }
        gs_buf_clear(&c->body);
        stream_write_slice(c->stream, GS_SLICE("INCR answers\r\n"));
    } else if (c->status == 200 && gs_slice_find(bytes, '\n') >= 0) {
        c->is_complete = true;
        stream_close(c->stream);
    }
}

static void
tcp_ended(void *sink, enum stream_end how GS_UNUSED)
{
    stream_close(((struct calls *)sink)->stream);
}

static void
tcp_closed(void *sink)
{
    struct calls *c = sink;

    c->stream = NULL;
    on_ended(c, c->is_complete || c->status > 200 ? NULL : "the connection has ended");
}

static bool
start_tcp(struct calls *c)
{
    static const struct stream_sink_ops ops = { stream_sink_any_bytes, tcp_data,      tcp_ended,
                                                stream_sink_ignore,    tcp_connected, tcp_closed };

    c->stream = stream_tcp_connect(c->o->loop, &c->o->via, &ops, c);
    if (c->stream)
        gs_loop_arm(c->o->loop, &c->timer, CALL_MS);
    return c->stream != NULL;
}

/* ---- one call after the other ---- */

static void
on_timer(struct gs_timer *t)
{
    struct calls *c = GS_CONTAINER(t, struct calls, timer);
    const char *service;
    enum kind k;

    if (c->stream) {
        stream_close(c->stream);
        return;
    }
    if (c->failure[0] || c->at == c->o->services.count) {
        (void)gs_buf_put_str(&c->results, c->at > 0 ? "]" : "");
        c->done(c);
        return;
    }
    k = kind_of(c, &service);
    gs_buf_clear(&c->body);
    c->status = 0;
    c->is_complete = false;
    c->attempts++;
    if (!(k == KIND_TCP ? start_tcp(c) : start_request(c, k, service)))
        on_ended(c, "no socket is available");
}

void
agent_start(struct calls *c)
{
    gs_buf_init(&c->results, 2 * BODY_BYTES_MAX);
    gs_buf_init(&c->body, BODY_BYTES_MAX);
    gs_timer_init(&c->timer, on_timer);
    gs_loop_arm(c->o->loop, &c->timer, 0);
}

void
agent_fini(struct calls *c)
{
    gs_buf_fini(&c->results);
    gs_buf_fini(&c->body);
}
