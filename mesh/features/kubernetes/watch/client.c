/* client.c - sends a request to the API server, and parses the response object by object. */
#include "mesh/features/kubernetes/watch/client.h"

#include <errno.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/file.h>
#include <gossamer/limits/io.h>

#include "mesh/model/config/json.h"

/* The timeout for the head of a response. It is long, because in a large cluster the server needs
 * seconds for one page of a list. */
#define HEAD_MS 30000
#define SILENCE_MS 30000
#define TOKEN_BYTES_MAX 16384
#define RETRY_AFTER_MAX_S 60

/* ---- reading objects ---- */

const char *
kube_text(const struct tree *t, const char *path)
{
    const struct tree *v = t ? tree_at(t, path) : NULL;

    return v && v->kind == TREE_SCALAR && !tree_is_null(v) ? v->text.ptr : "";
}

uint64_t
kube_number(const struct tree *t, const char *path)
{
    uint64_t n;

    return gs_slice_to_u64(gs_slice_str(kube_text(t, path)), &n) ? n : 0;
}

uint64_t
kube_time_ms(const struct tree *t, const char *path)
{
    return gs_time_parse_ms(kube_text(t, path));
}

bool
kube_is(const struct tree *t, const char *path, const char *text)
{
    return strcmp(kube_text(t, path), text) == 0;
}

const struct tree *
kube_list(const struct tree *t, const char *path)
{
    static struct tree *nothing[1];
    static const struct tree empty = { .kind = TREE_SEQ, .items = nothing };
    const struct tree *v = t ? tree_at(t, path) : NULL;

    return v && v->kind == TREE_SEQ && v->count > 0 ? v : &empty;
}

struct tree *
kube_parse_item(struct items *s, struct gs_arena *arena)
{
    struct tree *t = tree_from_json(gs_buf_slice(&s->item), arena);

    for (int i = 0; !t && i < 2; i++) {
        items_shorten(s);
        t = tree_from_json(gs_buf_slice(&s->item), arena);
    }
    return t ? t : tree_from_json(GS_SLICE("{}"), arena);
}

/* ---- the service account ---- */

static gs_err
read_file(const struct kube_client *c, const char *name, struct gs_buf *out, struct gs_why *why)
{
    struct gs_why reason;
    char path[4096];
    gs_err e;

    (void)snprintf(path, sizeof(path), "%s/%s", c->config->kubernetes.account_dir, name);
    e = gs_file_read(path, GS_FILE_REGULAR, out, &reason);
    while (out->len > 0 && (unsigned char)out->ptr[out->len - 1] <= ' ')
        out->len--;
    return e == GS_E_OK ? e : gs_refuse(why, e, "%.150s: %.100s", path, reason.text);
}

static gs_err
load_roots(struct kube_client *c, struct gs_why *why)
{
    struct gs_slice pem[TLS_FILES] = { { NULL } };
    struct tls_context *context;
    enum tls_file wrong;
    GS_BUF_LOCAL(text, PEM_FILE_BYTES_MAX);
    gs_err e = read_file(c, "ca.crt", &text, why);

    pem[TLS_ROOTS] = gs_slice(gs_buf_cstr(&text), text.len);
    if (e == GS_E_OK && c->roots_hash != gs_hash(text.ptr, text.len, 0) &&
        (e = tls_context_new(pem, &context, &wrong, why)) == GS_E_OK) {
        tls_context_free(c->tls.context);
        c->tls.context = context;
        c->roots_hash = gs_hash(text.ptr, text.len, 0);
    }
    return e;
}

void
kube_client_init(struct kube_client *c, struct gs_loop *loop, const struct config *config)
{
    GS_BUF_LOCAL(ns, 256);

    *c = (struct kube_client){ .loop = loop, .config = config, .pool = h1_pool_new() };
    gs_arena_init(&c->arena, NULL, 0, 512);
    /* Cannot fail, because the configuration was validated. */
    GS_ASSERT(config_api_server(config, &c->arena, &c->server));
    c->authority = gs_arena_printf(&c->arena, strchr(c->server.host, ':') ? "[%s]:%u" : "%s:%u",
                                   c->server.host, c->server.port);
    c->tls.name = c->server.host;
    c->ns = read_file(c, "namespace", &ns, NULL) == GS_E_OK
                ? gs_arena_strdup(&c->arena, gs_buf_slice(&ns))
                : "";
}

void
kube_client_fini(struct kube_client *c)
{
    tls_context_free(c->tls.context);
    h1_pool_free(c->pool);
    gs_arena_fini(&c->arena);
}

/* ---- the response ---- */

static bool
is_success(const struct kube_request *r)
{
    return r->status / 100 == 2;
}

static void
on_head(void *arg, const struct head *h)
{
    const struct field *after = head_find(h, GS_SLICE("retry-after"));
    struct kube_request *r = arg;
    uint64_t s;

    r->status = h->status;
    r->heard_ms = r->client->loop->now_ms;
    if (after && gs_slice_to_u64(after->value, &s))
        r->retry_after_ms = (s < RETRY_AFTER_MAX_S ? s : RETRY_AFTER_MAX_S) * 1000;
}

/* Passes an item or an envelope to the caller. False: the envelope is not JSON. */
static bool
deliver(struct kube_request *r, enum items_result what, struct gs_arena *a)
{
    struct tree *item = NULL, *envelope = NULL;

    if (what == ITEMS_ITEM && !r->items.in_list)
        return true; /* a watch's item is delivered with its envelope, which follows */
    if (r->items.item.len > 0)
        item = kube_parse_item(&r->items, a);
    gs_buf_clear(&r->items.item);
    if (what == ITEMS_ENVELOPE && !(envelope = tree_from_json(gs_buf_slice(&r->items.envelope), a)))
        return false;
    /* Distinguish a missing RBAC permission from other causes of a 403. RBAC refuses a POST before
     * the server reads the body, so the Status in the response has the object's kind but not its
     * name. Other refusals have the name too. */
    r->lacks_permission = r->status == 403 && kube_text(envelope, "details.kind")[0] &&
                          !kube_text(envelope, "details.name")[0];
    if (!is_success(r))
        (void)gs_refuse(&r->error, GS_E_IO, "status %u: %.230s", r->status,
                        kube_text(envelope, "message"));
    else if (envelope && r->on_envelope)
        r->on_envelope(r, envelope, item);
    else if (!envelope && r->on_item)
        r->on_item(r, item);
    return true;
}

static void
on_data(void *arg, struct gs_slice bytes)
{
    struct kube_request *r = arg;
    enum items_result what;
    GS_ARENA_LOCAL(arena, 16384);

    r->heard_ms = r->client->loop->now_ms;
    while (!r->error.text[0] && !r->is_stopped &&
           (what = items_feed(&r->items, &bytes)) != ITEMS_MORE) {
        if (what == ITEMS_INVALID || !deliver(r, what, &arena))
            kube_request_fail(r, is_success(r) ? "the response is not valid JSON" : "");
        gs_arena_reset(&arena);
        if (what == ITEMS_INVALID)
            break;
    }
}

static void
finish(struct kube_request *r)
{
    if (!r->error.text[0] && !is_success(r))
        (void)gs_refuse(&r->error, GS_E_IO, "status %u", r->status);
    else if (!r->error.text[0] && r->items.depth > 0)
        (void)gs_refuse(&r->error, GS_E_IO, "the response ends inside an object");
    r->client->failures += r->status == 0;
    r->is_active = false;
    r->fetch = NULL;
    items_fini(&r->items);
    gs_free(r->path);
    gs_free(r->body);
    gs_free(r->lookup);
    r->lookup = NULL;
    if (!r->is_stopped)
        r->done(r);
}

static void
on_closed(void *arg, const struct fetch_result *result)
{
    struct kube_request *r = arg;

    if (result->error && !r->error.text[0])
        (void)gs_refuse(&r->error, GS_E_IO, "%s", result->error);
    finish(r);
}

static void
on_failed(struct gs_defer *d)
{
    finish(GS_CONTAINER(d, struct kube_request, failed));
}

void
kube_request_fail(struct kube_request *r, const char *why)
{
    if (!r->error.text[0])
        (void)gs_refuse(&r->error, GS_E_IO, "%s", why);
    if (r->lookup)
        gs_resolve_cancel(r->lookup);
    if (r->fetch)
        fetch_cancel(r->fetch);
    else
        gs_loop_defer(r->client->loop, &r->failed);
}

static void send_to(struct kube_request *r, const struct gs_addr *address);

/* A lookup may take as long as resolv.conf allows, unless we have an address that works. */
void
kube_request_expire(struct kube_request *r)
{
    if (r->is_active && r->lookup && r->lookup->lookup) {
        if (r->client->known.family == 0 || r->client->failures > 0 ||
            r->client->loop->now_ms < r->heard_ms + RESOLVE_WAIT_PLAIN_MS)
            return;
        gs_resolve_cancel(r->lookup);
        r->heard_ms = r->client->loop->now_ms;
        send_to(r, &r->client->known);
    } else if (r->is_active && r->client->loop->now_ms > r->heard_ms + SILENCE_MS)
        kube_request_fail(r, "the server stopped sending");
}

void
kube_request_stop(struct kube_request *r)
{
    r->is_stopped = true;
    if (!r->is_active)
        return;
    kube_request_fail(r, "stopped");
    if (!r->fetch) {
        gs_defer_cancel(&r->failed);
        finish(r);
    }
}

/* ---- the request ---- */

static void
send_to(struct kube_request *r, const struct gs_addr *address)
{
    static const struct fetch_events events = { on_head, on_data, NULL, on_closed };
    struct kube_client *c = r->client;
    const char *type =
        strcmp(r->method, "PATCH") == 0 ? "application/json-patch+json" : "application/json";
    struct field fields[] = { { GS_SLICE("authorization") },
                              { GS_SLICE("user-agent"), GS_SLICE("gossamer") },
                              { GS_SLICE("accept"), GS_SLICE("application/json") },
                              { GS_SLICE("content-type"), gs_slice_str(type) } };
    struct fetch_options o = { c->loop,
                               FETCH_HTTP1,
                               *address,
                               .pool = c->pool,
                               .tls = c->server.tls ? &c->tls : NULL,
                               .body = gs_slice_str(r->body),
                               .timeout_ms = HEAD_MS,
                               .events = &events,
                               .arg = r };
    struct gs_buf token, bearer;
    struct gs_why why = { "" };

    gs_buf_init_secret(&token, TOKEN_BYTES_MAX);
    gs_buf_init_secret(&bearer, 2 * TOKEN_BYTES_MAX);
    if (read_file(c, "token", &token, &why) == GS_E_OK &&
        (!c->server.tls || load_roots(c, &why) == GS_E_OK)) {
        (void)gs_buf_printf(&bearer, "Bearer %s", gs_buf_cstr(&token));
        fields[0].value = gs_buf_slice(&bearer);
        o.request = (struct head){ .method = gs_slice_str(r->method),
                                   .authority = gs_slice_str(c->authority),
                                   .path = gs_slice_str(r->path),
                                   .fields = fields,
                                   .count = GS_COUNT(fields) - (o.body.len == 0) };
        r->fetch = fetch_start(&o);
    }
    if (!r->fetch)
        kube_request_fail(r, why.text[0] ? why.text : strerror(errno));
    gs_buf_wipe(&token);
    gs_buf_wipe(&bearer);
}

struct lookup {
    struct gs_resolve resolve; /* must be first, because the request frees the lookup through it */
    struct kube_request *request;
};

static void
on_resolved(struct gs_resolve *found)
{
    struct kube_request *r = GS_CONTAINER(found, struct lookup, resolve)->request;
    struct gs_addr *known = &r->client->known;

    r->heard_ms = r->client->loop->now_ms;
    if (found->result == GS_RESOLVED && found->count > 0)
        *known = found->addrs[r->client->failures % found->count];
    if (found->result != GS_RESOLVE_UNKNOWN && known->family != 0)
        send_to(r, known);
    else
        kube_request_fail(r, "the name of the server cannot be resolved");
}

void
kube_request_start(struct kube_request *r, const char *method, const char *path,
                   struct gs_slice body)
{
    const struct config_target *server = &r->client->server;
    struct gs_addr address;
    struct lookup *l;

    GS_ASSERT(!r->is_active && !r->is_stopped);
    *r = (struct kube_request){ r->client,
                                r->on_item,
                                r->on_envelope,
                                r->done,
                                .heard_ms = r->client->loop->now_ms,
                                .is_active = true,
                                .method = method,
                                .path = gs_strdup(path),
                                .body = body.len > 0 ? gs_slice_dup(body) : NULL };
    items_init(&r->items);
    gs_defer_init(&r->failed, on_failed);
    if (gs_addr_parse_ip(&address, gs_slice_str(server->host))) {
        address.port = server->port;
        send_to(r, &address);
        return;
    }
    l = gs_alloc(sizeof(*l));
    *l = (struct lookup){ { .done = on_resolved,
                            .port = server->port,
                            .known = &r->client->known,
                            .known_count = r->client->known.family != 0 },
                          r };
    (void)snprintf(l->resolve.host, sizeof(l->resolve.host), "%s", server->host);
    r->lookup = &l->resolve;
    gs_resolve_start(r->client->loop, r->lookup);
}
