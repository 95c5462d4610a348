/* traces.c - sends batches of spans to a collector, as in the section "OTLP/HTTP" of the OTLP
 * specification. One timer drives it: the timer takes a batch from the workers, limits the time of
 * the request, and waits before a retry. */
#include "mesh/node/history/traces.h"

#include <errno.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>
#include <gossamer/base/resolve.h>
#include <gossamer/limits/io.h>
#include <gossamer/proxy.h>

#include "mesh/node/fetch/fetch.h"
#include "mesh/node/host/build_text.h"
#include "mesh/node/history/otlp.h"

#define BATCH_SPANS 512
#define POLL_MS 100 /* how often to check whether a batch is full or due */
#define BATCH_MS 1000
#define TIMEOUT_MS 10000
#define PAUSE_MAX_MS 30000
#define CLOSE_MS 1000
#define NEWS_MS 60000
#define RESPONSE_BYTES_MAX 65536
/* The traceparent header of our own requests, with the flag "not sampled". Otherwise a collector
 * inside the mesh would cause new spans by receiving spans. */
#define NOT_SAMPLED "00-676f7373616d6572676f7373616d6572-676f7373616d6572-00"

struct traces {
    struct gs_loop *loop;
    const struct config *config;
    struct proxy *proxy;
    struct h1_pool *pool;
    struct gs_timer timer, deadline;
    struct gs_buf body; /* of the current batch */
    size_t count;       /* the spans in that batch; 0: there is no batch */
    /* The current request. */
    struct gs_arena arena;
    struct config_collector collector;
    struct corporate_proxy through; /* the corporate proxy, in the arena; host NULL: none */
    struct gs_resolve resolve;
    struct fetch_tls tls;
    struct fetch *fetch;
    bool is_busy;
    unsigned status;
    struct gs_buf response;
    uint64_t retry_after_ms;
    /* State that outlasts a request. */
    uint64_t sent_ms, dropped, dropping_until_ms, exported, rejected;
    /* The address that we last chose for the host name in `resolve`. Its family is 0 if there is
     * none. */
    struct gs_addr known;
    unsigned failures; /* failed requests in a row */
    char error[200];
    void (*closed)(void *arg); /* not NULL while closing */
    void *closed_arg;
};

static void
finish_closing(struct traces *t)
{
    gs_loop_disarm(t->loop, &t->timer);
    gs_loop_disarm(t->loop, &t->deadline);
    t->closed(t->closed_arg);
}

/* ---- the result of a request ---- */

static void
note_error(struct traces *t, const char *error)
{
    if (error && !t->error[0])
        LOG_WARN("traces.failed", "collector=%s why=\"%s\"", t->collector.authority, error);
    else if (!error && t->error[0])
        LOG_INFO("traces.recovered", "collector=%s", t->collector.authority);
    (void)snprintf(t->error, sizeof(t->error), "%s", error ? error : "");
}

/* Handles the end of a request: the batch is done, or is retried after a pause. If there was no
 * response, `error` has the reason. */
static void
on_result(struct traces *t, const char *error)
{
    unsigned s = t->status;
    bool repeats = s == 0 || s == 429 || s == 502 || s == 503 || s == 504;
    uint64_t pause_ms = 0, rejected = t->count;
    struct gs_why why = { "" };
    char text[48];

    t->is_busy = false;
    t->fetch = NULL;
    gs_loop_disarm(t->loop, &t->timer);
    (void)snprintf(text, sizeof(text), "it responds with status %u", s);
    if (s / 100 == 2)
        rejected = GS_MIN(otlp_rejected(gs_buf_slice(&t->response), &why), rejected);
    gs_buf_fini(&t->response);
    if (s / 100 == 2)
        note_error(t, rejected > 0 ? why.text : NULL);
    else if (s > 0)
        note_error(t, text);
    else
        note_error(t, error ?: "it does not respond");
    t->failures = repeats ? t->failures + 1 : 0;
    if (repeats) {
        pause_ms = t->failures < 6 ? BATCH_MS / 2 << t->failures : PAUSE_MAX_MS;
        pause_ms -= gs_rng_below(&t->loop->rng, (uint32_t)pause_ms / 2);
        pause_ms = pause_ms > t->retry_after_ms ? pause_ms : t->retry_after_ms;
    } else {
        t->exported += t->count - rejected;
        t->rejected += rejected;
        t->count = 0;
        gs_buf_fini(&t->body);
    }
    if (t->closed && (repeats || !gs_timer_armed(&t->deadline)))
        finish_closing(t);
    else
        gs_loop_arm(t->loop, &t->timer, pause_ms);
}

static void
on_head(void *arg, const struct head *h)
{
    const struct field *after = head_find(h, GS_SLICE("retry-after"));
    struct traces *t = arg;
    uint64_t s;

    t->status = h->status;
    if (after && gs_slice_to_u64(after->value, &s))
        t->retry_after_ms = s < PAUSE_MAX_MS / 1000 ? s * 1000 : PAUSE_MAX_MS;
}

static void
on_data(void *arg, struct gs_slice bytes)
{
    struct traces *t = arg;

    (void)gs_buf_put_slice(&t->response, bytes);
}

static void
on_closed(void *arg, const struct fetch_result *r)
{
    on_result(arg, r->error);
}

static void
cancel(struct traces *t)
{
    gs_resolve_cancel(&t->resolve);
    if (t->fetch)
        fetch_cancel(t->fetch);
    else
        on_result(t, "its name cannot be resolved in time");
}

/* ---- a request ---- */

/* Changes the request so that it goes through the corporate proxy. A request with TLS uses a
 * CONNECT tunnel, and any other is sent to the proxy with its full URL.
 * o->request.fields must have room for one more field. */
static void
address_proxy(struct traces *t, struct fetch_options *o)
{
    const struct config_collector *c = &t->collector;

    if (o->tls) {
        o->connect = corporate_connect(
            &t->through, corporate_authority(c->server.host, c->server.port, &t->arena), &t->arena);
        return;
    }
    o->request.path = GS_ARENA_SLICE(&t->arena, "http://%s%s", c->authority, c->path);
    if (t->through.authorization)
        o->request.fields[o->request.count++] =
            (struct field){ GS_SLICE("proxy-authorization"),
                            gs_slice_str(t->through.authorization) };
}

static void
send_to(struct traces *t, const struct gs_addr *address)
{
    static const struct fetch_events events = { .head = on_head,
                                                .data = on_data,
                                                .closed = on_closed };
    const struct config_pairs *headers = &t->config->tracing.headers;
    struct field *fields = gs_arena_alloc(&t->arena, (headers->count + 4) * sizeof(*fields));
    struct fetch_options o = { t->loop,
                               FETCH_HTTP1,
                               *address,
                               .pool = t->pool,
                               .tls = t->collector.server.tls ? &t->tls : NULL,
                               .request = { .method = GS_SLICE("POST"),
                                            .authority = gs_slice_str(t->collector.authority),
                                            .path = gs_slice_str(t->collector.path),
                                            .fields = fields,
                                            .count = headers->count + 3 },
                               .body = gs_buf_slice(&t->body),
                               .timeout_ms = TIMEOUT_MS,
                               .events = &events,
                               .arg = t };
    const struct gs_slice system_roots[TLS_FILES] = { { NULL } };
    struct gs_why why = { "" };
    enum tls_file wrong;

    /* The timeout also covers the body of the response. */
    gs_loop_arm(t->loop, &t->timer, TIMEOUT_MS);
    *fields++ = (struct field){ GS_SLICE("content-type"), GS_SLICE("application/x-protobuf") };
    *fields++ = (struct field){ GS_SLICE("user-agent"), GS_SLICE("gossamer") };
    *fields++ = (struct field){ GS_SLICE("traceparent"), GS_SLICE(NOT_SAMPLED) };
    for (size_t i = 0; i < headers->count; i++)
        fields[i] = (struct field){ headers->items[i].name, headers->items[i].value };
    if (t->through.host)
        address_proxy(t, &o);
    t->tls.name = t->collector.server.host;
    if (!o.tls || t->tls.context ||
        tls_context_new(system_roots, &t->tls.context, &wrong, &why) == GS_E_OK)
        t->fetch = fetch_start(&o);
    if (!t->fetch)
        on_result(t, why.text[0] ? why.text : strerror(errno));
}

/* Chooses among the collector's addresses. It keeps the one that has worked, and takes the next one
 * after a failure. */
static struct gs_addr
choose_address(const struct traces *t, const struct gs_resolve *r)
{
    for (uint32_t i = 0; i < r->count; i++) {
        if (gs_addr_eq(&r->addrs[i], &t->known))
            return r->addrs[(i + (t->failures > 0)) % r->count];
    }
    return r->addrs[t->failures % r->count];
}

static void
on_resolved(struct gs_resolve *r)
{
    struct traces *t = GS_CONTAINER(r, struct traces, resolve);

    if (r->result == GS_RESOLVED && r->count > 0)
        t->known = choose_address(t, r);
    if (r->result != GS_RESOLVE_UNKNOWN && t->known.family != 0)
        send_to(t, &t->known);
    else
        on_result(t, "its name cannot be resolved");
}

/* Returns the server to connect to: the corporate proxy if the collector is reached through one,
 * and otherwise the collector itself. Sets t->through to that proxy, if any. */
static struct config_target
first_hop(struct traces *t)
{
    const struct corporate_proxies *all = &t->config->corporate;
    const struct config_target *to = &t->collector.server;
    const struct corporate_proxy *p = to->tls ? &all->https : &all->http;

    t->through = (struct corporate_proxy){ NULL };
    if (!p->host || corporate_is_bypassed(all->exceptions, gs_slice_str(to->host), to->port))
        return *to;
    t->through.host = gs_arena_strdup(&t->arena, gs_slice_str(p->host));
    if (p->authorization)
        t->through.authorization = gs_arena_strdup(&t->arena, gs_slice_str(p->authorization));
    return (struct config_target){ .host = t->through.host, .port = p->port };
}

static void
send_batch(struct traces *t)
{
    struct config_target server;
    struct gs_addr address;

    gs_arena_reset(&t->arena);
    GS_ASSERT(config_collector(t->config->tracing.endpoint, &t->arena, &t->collector));
    server = first_hop(t);
    t->is_busy = true;
    t->status = 0;
    gs_buf_init(&t->response, RESPONSE_BYTES_MAX);
    t->retry_after_ms = 0;
    t->sent_ms = t->loop->now_ms;
    if (gs_addr_parse_ip(&address, gs_slice_str(server.host))) {
        address.port = server.port;
        send_to(t, &address);
        return;
    }
    if (t->resolve.port != server.port || strcmp(t->resolve.host, server.host) != 0)
        t->known.family = 0;
    t->resolve = (struct gs_resolve){ .done = on_resolved,
                                      .port = server.port,
                                      .known = &t->known,
                                      .known_count = t->known.family != 0 };
    (void)snprintf(t->resolve.host, sizeof(t->resolve.host), "%s", server.host);
    gs_resolve_start(t->loop, &t->resolve);
    /* A lookup may take as long as resolv.conf allows, unless we have an address that works. */
    if (t->known.family != 0 && t->failures == 0)
        gs_loop_arm(t->loop, &t->timer, RESOLVE_WAIT_PLAIN_MS);
}

static void
free_spans(struct span *list)
{
    for (struct span *next; list; list = next) {
        next = list->next;
        gs_free(list);
    }
}

static void
take_batch(struct traces *t)
{
    struct otlp_source from = { t->config->node, build_version(), t->config->tracing.resource,
                                gs_clock_wall_ns() - gs_clock_ns() };
    struct span *list = spans_take(t->proxy, BATCH_SPANS);

    for (const struct span *s = list; s; s = s->next)
        t->count++;
    gs_buf_init(&t->body, 4 * SPANS_QUEUED_BYTES);
    otlp_encode(&from, list, t->count, &t->body);
    GS_ASSERT(!t->body.failed);
    free_spans(list);
}

static void
note_drops(struct traces *t)
{
    struct proxy_counters c;

    proxy_counters(t->proxy, &c);
    if (c.spans_dropped > t->dropped)
        t->dropping_until_ms = t->loop->now_ms + NEWS_MS;
    t->dropped = c.spans_dropped;
}

static void
on_timer(struct gs_timer *timer)
{
    struct traces *t = GS_CONTAINER(timer, struct traces, timer);
    size_t waiting = spans_waiting(t->proxy);
    bool is_due = t->closed || waiting >= BATCH_SPANS || t->loop->now_ms >= t->sent_ms + BATCH_MS;

    if (t->resolve.lookup) {
        gs_resolve_cancel(&t->resolve);
        send_to(t, &t->known);
        return;
    }
    if (t->is_busy) {
        cancel(t);
        return;
    }
    if (!t->config->tracing.endpoint) { /* a reload has turned tracing off */
        free_spans(spans_take(t->proxy, SIZE_MAX));
        gs_buf_fini(&t->body);
        t->count = waiting = 0;
        t->error[0] = '\0';
    }
    if (t->count == 0 && waiting > 0 && is_due)
        take_batch(t);
    if (t->count > 0) {
        note_drops(t);
        send_batch(t);
    } else if (t->closed) {
        finish_closing(t);
    } else if (t->config->tracing.endpoint) {
        gs_loop_arm(t->loop, timer, POLL_MS);
    }
}

static void
on_deadline(struct gs_timer *timer)
{
    struct traces *t = GS_CONTAINER(timer, struct traces, deadline);

    if (t->is_busy)
        cancel(t);
    else
        finish_closing(t);
}

/* ---- public ---- */

struct traces *
traces_new(struct gs_loop *loop, const struct config *c, struct proxy *p)
{
    struct traces *t = gs_alloc(sizeof(*t));

    *t = (struct traces){ .loop = loop, .config = c, .proxy = p, .pool = h1_pool_new() };
    gs_arena_init(&t->arena, NULL, 0, 1024);
    gs_timer_init(&t->timer, on_timer);
    gs_timer_init(&t->deadline, on_deadline);
    traces_configure(t);
    return t;
}

void
traces_configure(struct traces *t)
{
    /* Cancel a request that still waits for DNS. Otherwise it would send the new configuration's
     * headers to the former collector. */
    if (t && t->resolve.lookup) {
        gs_resolve_cancel(&t->resolve);
        t->is_busy = false;
        gs_loop_arm(t->loop, &t->timer, POLL_MS);
    }
    if (t && !t->is_busy && !t->closed && t->config->tracing.endpoint)
        gs_loop_arm(t->loop, &t->timer, POLL_MS);
}

struct traces_status
traces_status(const struct traces *t)
{
    if (!t)
        return (struct traces_status){ 0 };
    return (struct traces_status){ t->exported, t->rejected, t->error[0] ? t->error : NULL,
                                   t->loop->now_ms < t->dropping_until_ms };
}

void
traces_close(struct traces *t, void (*closed)(void *arg), void *arg)
{
    if (!t) {
        closed(arg);
        return;
    }
    t->closed = closed;
    t->closed_arg = arg;
    gs_loop_arm(t->loop, &t->deadline, CLOSE_MS);
    if (t->is_busy)
        return;
    gs_loop_disarm(t->loop, &t->timer);
    on_timer(&t->timer);
}

void
traces_free(struct traces *t)
{
    if (!t)
        return;
    tls_context_free(t->tls.context);
    h1_pool_free(t->pool);
    gs_buf_fini(&t->body);
    gs_buf_fini(&t->response);
    gs_arena_fini(&t->arena);
    gs_free(t);
}
