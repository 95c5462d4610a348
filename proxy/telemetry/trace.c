/* trace.c - records the spans of an exchange. The names of attributes are those of OpenTelemetry's
 * semantic conventions. No span has a query, a body or the message of an application, and no header
 * but the request id and tracestate. */
#include "proxy/telemetry/trace.h"

#include <ctype.h>

#include <gossamer/base/alloc.h>
#include <gossamer/spans.h>

#include "proxy/agents/calls/call.h"
#include "proxy/agents/models/llm.h"
#include "proxy/agents/inference/placement.h"
#include "proxy/route/run.h"
#include "proxy/telemetry/details.h"
#include "proxy/telemetry/trace_context.h"

#define VALUE_BYTES 256 /* of one attribute */

/* The tracing state of one sampled request. It is allocated in the arena of the exchange. */
struct trace {
    struct trace_context context;
    struct trace_headers headers;
    uint8_t request[8]; /* the id of the span that contains all attempts, if there are several */
    uint8_t client[8], server[8]; /* the ids of the current attempt's spans */
    const char *callee; /* "NS/NAME" of that attempt's workload, if this node runs it; else NULL */
    const char *callee_version;
};

/* ---- the queue ---- */

static void
enqueue(struct worker *w, struct span *s)
{
    struct span_queue *q = &w->proxy->spans;
    bool fits;

    pthread_mutex_lock(&q->lock);
    fits = q->bytes + s->bytes <= SPANS_QUEUED_BYTES;
    if (fits) {
        *(q->first ? &q->last->next : &q->first) = s;
        q->last = s;
        q->bytes += s->bytes;
        q->count++;
    }
    pthread_mutex_unlock(&q->lock);
    counter_add(fits ? &w->counters.spans : &w->counters.spans_dropped, 1);
    if (!fits)
        gs_free(s);
}

struct span *
spans_take(struct proxy *p, size_t max)
{
    struct span_queue *q = &p->spans;
    struct span *taken = NULL, **end = &taken;

    pthread_mutex_lock(&q->lock);
    for (; q->first && max > 0; max--, q->count--) {
        *end = q->first;
        end = &q->first->next;
        q->bytes -= q->first->bytes;
        q->first = q->first->next;
    }
    *end = NULL;
    pthread_mutex_unlock(&q->lock);
    return taken;
}

size_t
spans_waiting(struct proxy *p)
{
    return p->spans.count;
}

/* ---- building a span ---- */

/* A span that is being built. It only points to its texts, until finish() copies them. */
struct draft {
    struct span *span;
    struct gs_arena *arena;
};

static const char *
text_of(const struct draft *d, struct gs_slice s)
{
    char *out = gs_arena_bytes(d->arena, (s.len < VALUE_BYTES ? s.len : VALUE_BYTES) + 1),
         *at = out;

    for (size_t i = 0; i < s.len && i < VALUE_BYTES; i++)
        *at++ = s.ptr[i] >= ' ' && s.ptr[i] <= '~' ? s.ptr[i] : '?';
    *at = '\0';
    return out;
}

static void
put_number(const struct draft *d, const char *key, uint64_t n)
{
    GS_ASSERT(d->span->count < SPAN_ATTRIBUTES_MAX);
    d->span->attributes[d->span->count++] = (struct span_attribute){ key, NULL, n };
}

static void
put_slice(const struct draft *d, const char *key, struct gs_slice s)
{
    if (s.len == 0)
        return;
    put_number(d, key, 0);
    d->span->attributes[d->span->count - 1].text = text_of(d, s);
}

static void
put_text(const struct draft *d, const char *key, const char *text)
{
    put_slice(d, key, gs_slice_str(text));
}

/* Copies the draft and its texts into one allocation. */
static struct span *
finish(const struct span *draft)
{
    struct span copy = *draft, *s;
    const char **texts[5 + SPAN_ATTRIBUTES_MAX] = { &copy.name, &copy.service, &copy.ns,
                                                    &copy.version, &copy.state };
    size_t count = 5;
    char *at;

    copy.bytes = sizeof(copy);
    for (size_t i = 0; i < copy.count; i++) {
        if (copy.attributes[i].text)
            texts[count++] = &copy.attributes[i].text;
    }
    for (size_t i = 0; i < count; i++)
        copy.bytes += strlen(*texts[i]) + 1;
    s = gs_alloc(copy.bytes);
    at = s->texts;
    for (size_t i = 0; i < count; i++) {
        const char *text = *texts[i];

        *texts[i] = at;
        at = stpcpy(at, text) + 1;
    }
    memcpy(s, &copy, sizeof(copy));
    return s;
}

/* ---- attributes ---- */

static struct gs_slice
path_of(const struct head *h)
{
    struct gs_slice rest = h->path, path = GS_SLICE("");

    (void)gs_slice_cut(&rest, '?', &path);
    return path;
}

static const char *
http_version(const struct head *h)
{
    if (h->http2)
        return "2";
    return h->minor == 0 ? "1.0" : "1.1";
}

static void
put_http(const struct draft *d, const struct head *h, unsigned status)
{
    static const char *const methods[] = { "GET",   "POST",    "PUT",   "DELETE", "HEAD",
                                           "PATCH", "OPTIONS", "TRACE", "QUERY",  "_OTHER" };
    char masked[ACCESS_TEXT_MAX];
    struct gs_slice path = access_masked_path(path_of(h), masked);
    size_t i = 0;

    while (i < GS_COUNT(methods) - 1 && !gs_slice_eq(h->method, gs_slice_str(methods[i])))
        i++;
    d->span->name = i < GS_COUNT(methods) - 1 ? methods[i] : "HTTP";
    put_text(d, "http.request.method", methods[i]);
    put_text(d, "network.protocol.version", http_version(h));
    if (status > 0)
        put_number(d, "http.response.status_code", status);
    if (d->span->kind == SPAN_SERVER) {
        put_slice(d, "url.path", path);
        put_text(d, "url.scheme", "http");
    } else {
        put_text(
            d, "url.full",
            gs_arena_printf(d->arena, "http://%s%s", text_of(d, h->authority), text_of(d, path)));
    }
}

/* Returns the name of a gRPC status, such as "NOT_FOUND". Its reason is called grpc_not_found. */
static const char *
grpc_name_of(const struct draft *d, unsigned code)
{
    const char *lower;
    char *name;

    if (code == 0)
        return "OK";
    lower = reason_info(REASON_GRPC_CANCELLED + code - 1)->name + strlen("grpc_");
    name = gs_arena_bytes(d->arena, strlen(lower) + 1);
    for (size_t i = 0; i <= strlen(lower); i++)
        name[i] = (char)toupper(lower[i]);
    return name;
}

static void
put_rpc(const struct draft *d, const struct head *h, const struct access_try *t)
{
    char bare[ACCESS_TEXT_MAX];
    struct gs_slice method = access_bare_path(path_of(h), bare);

    method = gs_slice_from(method, method.len > 0);
    d->span->name = text_of(d, method);
    put_text(d, "rpc.system.name", "grpc");
    put_slice(d, "rpc.method", method);
    put_text(d, "rpc.status_code", grpc_name_of(d, grpc_code_of(t->status, t->reason)));
}

/* Adds the attributes of a call to a model. The provider is the one whose API the request uses, and
 * the model is the one in the response. */
static void
put_model(const struct draft *d, const struct exchange *x, bool is_last)
{
    const struct llm_usage *usage = is_last ? x->usage : NULL;

    d->span->name = api_path_of(x->head.path)->operation ?: "chat";
    put_text(d, "gen_ai.operation.name", d->span->name);
    put_text(d, "gen_ai.provider.name", api_of(&x->head)->provider);
    if (!usage)
        return;
    if (usage->model[0])
        d->span->name = gs_arena_printf(d->arena, "%s %s", d->span->name, usage->model);
    put_text(d, "gen_ai.response.model", usage->model);
    put_number(d, "gen_ai.usage.input_tokens", usage->input);
    put_number(d, "gen_ai.usage.output_tokens", usage->output);
    if (usage->cache_read > 0)
        put_number(d, "gen_ai.usage.cache_read.input_tokens", usage->cache_read);
    if (usage->cache_written > 0)
        put_number(d, "gen_ai.usage.cache_write.input_tokens", usage->cache_written);
    if (!usage->is_unpriced)
        put_text(d, "gossamer.cost",
                 prices_text(usage->nanos, gs_arena_bytes(d->arena, MONEY_TEXT)));
    if (usage->is_estimated)
        put_text(d, "gossamer.usage", "estimated");
}

/* Names the span after an MCP tool call and adds the call's attributes, following OpenTelemetry's
 * semantic conventions for MCP. */
static void
put_tool(const struct draft *d, const char *tool)
{
    d->span->name = gs_arena_printf(d->arena, "tools/call %s", tool);
    put_text(d, "mcp.method.name", "tools/call");
    put_text(d, "gen_ai.operation.name", "execute_tool");
    put_text(d, "gen_ai.tool.name", tool);
}

static void
put_peer(const struct draft *d, const struct exchange *x, const struct access_try *t)
{
    const struct access_target *to = t->to;
    char host[HOST_BYTES_MAX + 1], ip[GS_ADDR_TEXT];
    uint16_t port;
    size_t len;

    if (head_split_authority(to && to->origin[0] ? gs_slice_str(to->origin) : x->head.authority,
                             host, &len, &port)) {
        put_slice(d, "server.address", gs_slice(host, len));
        put_number(d, "server.port", port);
    }
    if (d->span->kind == SPAN_SERVER)
        put_text(d, "gossamer.caller", x->caller);
    if (!to || d->span->kind != SPAN_CLIENT)
        return;
    if (!to->name[0]) {
        put_text(d, "network.peer.address", gs_addr_ip_text(&to->addr, ip));
        put_number(d, "network.peer.port", to->addr.port);
    }
    if (t->number > 1)
        put_number(d, "http.request.resend_count", t->number - 1);
    put_text(d, "gossamer.endpoint.node", to->node);
    put_text(d, "gossamer.endpoint.version", to->version);
}

static void
put_placement(const struct draft *d, const struct placement *p)
{
    if (p->queued_ns != 0)
        put_number(d, "gossamer.slot.wait_ms", wait_us(p, d->span->ended_ns) / 1000);
    if (p->cached_percent >= 0)
        put_number(d, "gossamer.prompt.cached_percent", (uint64_t)p->cached_percent);
}

/* Adds how long the request has waited, and for what. Waits of less than 1 ms are left out. */
static void
put_waits(const struct draft *d, const struct exchange *x)
{
    static const char *const keys[PHASES] = {
#define X(name, key, ...) "gossamer.wait." key "_ms",
#include <gossamer/phases.def>
#undef X
    };

    for (size_t i = 0; i < PHASES_OF_WAITS; i++) {
        if (x->time.waited_ns[i] >= 1000000)
            put_number(d, keys[i], x->time.waited_ns[i] / 1000000);
    }
}

/* Marks the span as failed if the attempt was an error. A 4xx response is an error for a client
 * span, but not for a server span. */
static void
put_error(const struct draft *d, const struct access_try *t)
{
    enum request_result result = result_classify(t->status, t->reason);
    bool is_grpc_status =
        t->reason >= REASON_GRPC_CANCELLED && t->reason <= REASON_GRPC_UNAUTHENTICATED;
    const char *type;

    if (!gs_slice_eq(t->flag, GS_SLICE("-")))
        put_slice(d, "gossamer.response_flags", t->flag);
    if (reason_is_refusal(t->reason))
        result = result_classify(reason_info(t->reason)->status, REASON_NONE);
    if (result != RESULT_FAILURE && (result != RESULT_CLIENT_ERROR || d->span->kind == SPAN_SERVER))
        return;
    d->span->error = t->reason != REASON_NONE ? reason_info(t->reason)->text : "";
    if (is_grpc_status)
        type = grpc_name_of(d, grpc_code_of(t->status, t->reason));
    else if (t->reason != REASON_NONE)
        type = reason_info(t->reason)->name;
    else if (t->status > 0)
        type = gs_arena_printf(d->arena, "%u", t->status);
    else
        type = "_OTHER";
    put_text(d, "error.type", type);
}

/* Sets the service that the span belongs to. `name` is "NS/NAME" or "node/NAME", or NULL for this
 * node. */
static void
put_workload(const struct draft *d, const struct exchange *x, const char *name)
{
    struct gs_slice rest = gs_slice_str(name), ns = GS_SLICE("");

    if (!name)
        name = gs_arena_printf(d->arena, "node/%s", x->worker->opts->node);
    (void)gs_slice_cut(&rest, '/', &ns);
    if (!rest.ptr || gs_slice_eq(ns, GS_SLICE("node")))
        rest = gs_slice_str(name), ns = GS_SLICE("");
    d->span->service = text_of(d, rest);
    d->span->ns = text_of(d, ns);
}

static void
record(struct exchange *x, const struct access_try *t, enum span_kind kind,
       const uint8_t id[static 8], const uint8_t parent[static 8])
{
    const struct field *state = head_find(&x->head, GS_SLICE("tracestate"));
    struct span s = { .started_ns = t->started_ns, .ended_ns = t->ended_ns, .kind = kind };
    _Alignas(16) char scratch[2048];
    struct gs_arena arena;
    const struct draft d = { &s, &arena };

    gs_arena_init(&arena, scratch, sizeof(scratch), sizeof(scratch));
    memcpy(s.trace, x->trace->context.trace, sizeof(s.trace));
    memcpy(s.id, id, sizeof(s.id));
    memcpy(s.parent, parent, sizeof(s.parent));
    s.state = state && state->value.len <= VALUE_BYTES ? text_of(&d, state->value) : "";
    s.version = text_of(
        &d, gs_slice_str(kind == SPAN_SERVER ? x->trace->callee_version : x->caller_version));
    put_workload(&d, x, kind == SPAN_SERVER ? x->trace->callee : x->caller);
    if (x->head.is_grpc)
        put_rpc(&d, &x->head, t);
    else
        put_http(&d, &x->head, t->status);
    if (call_tool(x))
        put_tool(&d, call_tool(x));
    else if (kind == SPAN_CLIENT && !exchange_is_to_holder(x) &&
             (x->usage ||
              (!x->head.idempotent && api_path_of(x->head.path)->kind == LLM_PATH_MODEL)))
        put_model(&d, x, gs_fsm_is(&x->fsm, X_DONE));
    if (x->route.account)
        put_text(&d, "gossamer.account", x->route.account);
    put_peer(&d, x, t);
    if (x->placement)
        put_placement(&d, x->placement);
    if (gs_fsm_is(&x->fsm, X_DONE) && t->started_ns == x->time.started_ns)
        put_waits(&d, x); /* this span covers the whole request */
    put_error(&d, t);
    put_slice(&d, "gossamer.request_id", exchange_id(x));
    enqueue(x->worker, finish(&s));
    gs_arena_fini(&arena);
}

/* ---- the events of an exchange ---- */

static void
make_id(struct exchange *x, uint8_t out[static 8])
{
    uint64_t n = gs_rng_next(&x->worker->loop->rng);

    n += n == 0;
    memcpy(out, &n, sizeof(n));
}

/* If the caller has decided about sampling, that decision applies. Otherwise the trace id decides,
 * so that all nodes agree. */
static bool
is_sampled(struct exchange *x, struct trace_context *c)
{
    uint32_t share = x->worker->root->settings.trace_share, n;

    if (c->decision != TRACE_UNDECIDED)
        return c->decision == TRACE_SAMPLED;
    if (exchange_is_for_node(x) || x->route.egress)
        return false;
    n = (uint32_t)(c->formats ? gs_hash(c->trace, sizeof(c->trace), 0)
                              : gs_rng_next(&x->worker->loop->rng));
    return (uint64_t)n * TRACE_SHARE_ALL >> 32 < share;
}

void
trace_begin(struct exchange *x)
{
    struct trace_context c = { 0 };
    struct trace *t;

    if (trace_context_is_likely(&x->head))
        trace_context_read(&x->head, &c);
    if (!is_sampled(x, &c) || x->head.is_connect || x->route.to_own_pod)
        return;
    t = x->trace = gs_arena_zalloc(&x->arena, sizeof(*t));
    if (c.formats == 0) {
        make_id(x, c.trace);
        make_id(x, c.trace + 8);
        x->head.has_node_trace = true;
        if (x->command != 0 && !x->head.idempotent)
            run_id_of_command(x->command, c.trace);
    }
    t->context = c;
    x->caller_span = t->context.span;
    make_id(x, t->request);
    make_id(x, t->client);
    make_id(x, t->server);
    /* Write the headers already now, because mirrors copy them before the first attempt. */
    trace_context_write(&c, x->route.inbound ? t->server : t->client, &t->headers);
    if (!x->route.egress && !llm_is_signed(&x->head))
        trace_context_attach(&c, &t->headers, &x->head, &x->arena);
}

void
trace_on_attempt(struct exchange *x)
{
    const struct endpoint *e = x->attempt.endpoint;
    struct trace *t = x->trace;

    if (x->retries.attempts > 1) {
        make_id(x, t->client);
        make_id(x, t->server);
    }
    t->callee = !e->local
                    ? NULL
                    : gs_arena_printf(&x->arena, "%.*s/%.*s", GS_SLICE_FMT(x->route.service->ns),
                                      GS_SLICE_FMT(endpoint_workload(x->route.service, e)));
    t->callee_version = e->callee ? gs_arena_strdup(&x->arena, e->callee->version) : NULL;
    trace_context_write(&t->context, e->local ? t->server : t->client, &t->headers);
}

static void
record_try(struct exchange *x, const struct access_try *attempt, const uint8_t parent[static 8])
{
    record(x, attempt, SPAN_CLIENT, x->trace->client, parent);
    if (x->trace->callee)
        record(x, attempt, SPAN_SERVER, x->trace->server, x->trace->client);
}

void
trace_on_retry(struct exchange *x, const struct access_try *failed)
{
    record_try(x, failed, x->trace->request);
}

void
trace_end(struct exchange *x)
{
    const struct trace *t = x->trace;
    struct access_try last = { NULL },
                      whole = { .started_ns = x->time.started_ns,
                                .ended_ns = x->worker->loop->now_ns,
                                .status = x->result.status,
                                .reason = x->result.reason,
                                .flag = gs_slice_str(reason_info(x->result.reason)->flag) };
    bool has_last = details_last_try(x, &last);

    if (exchange_is_at_holder(x)) { /* its attempts have the usage, as those of any provider do */
        if (has_last)
            record_try(x, &last, t->request);
        record(x, &whole, SPAN_SERVER, t->request, t->context.span);
    } else if (x->route.inbound) {
        record(x, &whole, SPAN_SERVER, t->server, t->context.span);
    } else if (x->retries.tries_ended > 0) {
        if (has_last)
            record_try(x, &last, t->request);
        record(x, &whole, SPAN_INTERNAL, t->request, t->context.span);
    } else {
        /* There is only one span, so let it also cover the time before the attempt, such as an
         * injected delay. */
        last.started_ns = x->time.started_ns;
        record_try(x, has_last ? &last : &whole, t->context.span);
    }
}
