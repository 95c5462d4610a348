/* download.c - sends the requests for one key set. If a rule names only the issuer, a first request
 * *discovers* the URL of the keys:
 *
 *     issuer ─▶ GET ISSUER/.well-known/openid-configuration ─▶ jwks_uri ─┐
 *     jwksUri ────────────────────────────────────────────────────────────┴▶ GET ─▶ keys
 *
 * Both requests may be redirected. Neither a redirect nor discovery may lead from HTTPS to HTTP. */
#include "mesh/features/issuers/download.h"

#include <gossamer/base/alloc.h>
#include <gossamer/corporate.h>
#include <gossamer/proxy.h>
#include <gossamer/workload.h>
#include <gossamer/limits/access.h>

#include "mesh/model/config/json.h"
#include "mesh/model/records/check_jwt.h"

#define DISCOVERY_PATH "/.well-known/openid-configuration" /* OpenID Connect Discovery 1.0, 4 */

struct download {
    struct download_context *context;
    download_cb done; /* NULL: it was cancelled */
    void *arg;
    struct gs_timer timer;
    uint64_t timeout_ms;
    struct gs_arena arena;
    struct jwt_source_parts source; /* in the arena */
    bool discovers; /* the current request is for the document that names the keys' URL */
    unsigned redirects;
    struct gs_why error; /* the first one; empty: none */
    /* The current request. */
    struct key_url url;
    struct fetch_tls tls;
    struct fetch *fetch;
    const char *location; /* of a redirect; else NULL */
    struct gs_buf body;
};

/* Records the first error. Unusual characters are replaced, because a server chooses parts of the
 * text, and the text goes to the log and to terminals. */
static void
set_error(struct download *d, const char *text)
{
    if (d->error.text[0])
        return;
    (void)gs_refuse(&d->error, GS_E_IO, "%s%s", d->discovers ? "discovery: " : "", text);
    for (char *at = d->error.text; *at; at++)
        *at = *at < ' ' || *at > '~' || *at == '"' || *at == '\\' ? '\'' : *at;
}

static void
finish(struct download *d, struct jwt_keys *keys)
{
    GS_ASSERT(!d->fetch); /* a running fetch would use the freed download */
    gs_loop_disarm(d->context->loop, &d->timer);
    if (d->done)
        d->done(d->arg, keys, d->error.text);
    gs_buf_fini(&d->body);
    gs_arena_fini(&d->arena);
    gs_free(d);
}

static void
fail(struct download *d, const char *text)
{
    set_error(d, text);
    if (d->fetch)
        fetch_cancel(d->fetch);
    else
        gs_loop_arm(d->context->loop, &d->timer, 0);
}

static void
on_timer(struct gs_timer *t)
{
    struct download *d = GS_CONTAINER(t, struct download, timer);

    if (d->fetch)
        fail(d,
             gs_arena_printf(&d->arena, "no response within %g s", (double)d->timeout_ms / 1000));
    else
        finish(d, NULL);
}

/* ---- responses ---- */

static void
on_head(void *arg, const struct head *h)
{
    struct download *d = arg;
    struct gs_slice location = head_value(h, GS_SLICE("location"));
    struct gs_slice details = head_value(h, GS_SLICE("proxy-status"));

    if (h->status / 100 == 3 && location.len > 0) {
        d->location = gs_arena_strdup(&d->arena, location);
        fetch_cancel(d->fetch);
    } else if (h->status != 200) {
        if (details.len > 0) /* only an error of the proxy has them */
            details = gs_slice_from(details, gs_slice_before(details, '"').len);
        fail(d, gs_arena_printf(&d->arena, "status %u%s%.*s", h->status, details.len > 0 ? " " : "",
                                (int)details.len, details.len > 0 ? details.ptr : ""));
    }
}

static void
on_data(void *arg, struct gs_slice bytes)
{
    struct download *d = arg;

    if (gs_buf_put_slice(&d->body, bytes) != GS_E_OK)
        fail(d, gs_arena_printf(&d->arena, "it is larger than %d KiB", JWT_KEYS_BYTES_MAX / 1024));
}

static void request(struct download *d, const char *url);

static void
follow_redirect(struct download *d)
{
    GS_ASSERT(d->redirects <= JWT_REDIRECTS_MAX);
    if (d->redirects++ == JWT_REDIRECTS_MAX)
        fail(d, "too many redirects");
    else if (d->location[0] == '/' && d->location[1] != '/')
        request(d, gs_arena_printf(&d->arena, "%.*s%s", GS_SLICE_FMT(d->url.origin), d->location));
    else
        request(d, d->location);
}

static void
read_body(struct download *d)
{
    struct jwt_keys *keys;
    struct gs_why why;
    const char *url;

    if (!d->discovers) {
        if (jwt_keys_parse(gs_buf_slice(&d->body), &keys, &why) == GS_E_OK)
            finish(d, keys);
        else
            fail(d, why.text);
    } else if ((url = tree_text(tree_from_json(gs_buf_slice(&d->body), &d->arena), "jwks_uri"))) {
        d->discovers = false;
        request(d, url);
    } else {
        fail(d, "it is not a JSON object with `jwks_uri`");
    }
}

static void
on_closed(void *arg, const struct fetch_result *r)
{
    struct download *d = arg;

    d->fetch = NULL;
    if (r->tunnel_status == 404)
        set_error(
            d, gs_arena_printf(&d->arena, "%s is unknown, or egress: deny hides it", d->url.host));
    if (r->tunnel_status >= 300)
        set_error(d, gs_arena_printf(&d->arena, "this node has refused a connection to %s with %u",
                                     d->url.host, r->tunnel_status));
    if (r->error)
        set_error(d, r->error);
    if (!d->done || d->error.text[0])
        finish(d, NULL);
    else if (d->location)
        follow_redirect(d);
    else
        read_body(d);
}

/* ---- requests ---- */

/* Returns the host name to send to the proxy. A short name such as "auth" means a service in the
 * namespace of the rule, but the proxy would look it up in the namespace of the node. So if the two
 * namespaces differ, the name is expanded to "auth.NS.svc". */
static const char *
full_host(struct download *d)
{
    const struct snapshot *root = snapshot_current(d->context->hub);
    const char *host = d->url.host;

    if (strpbrk(host, ".:") || gs_slice_eq_nocase(gs_slice_str(host), GS_SLICE("localhost")) ||
        gs_slice_eq(d->source.ns, root->workloads->listeners[0].caller.ns))
        return host;
    return gs_arena_printf(&d->arena, "%s.%.*s.svc", host, GS_SLICE_FMT(d->source.ns));
}

/* Starts a GET for the URL, which must be in the arena. HTTPS goes through a CONNECT tunnel of the
 * proxy, as it does for applications. */
static void
request(struct download *d, const char *url)
{
    static const struct fetch_events events = { on_head, on_data, .closed = on_closed };
    struct field fields[] = { { GS_SLICE("accept"), GS_SLICE("application/json, */*") },
                              { GS_SLICE("user-agent"), GS_SLICE("gossamer") },
                              { GS_SLICE(PROXY_TENANT_FIELD), d->source.ns } };
    struct download_context *c = d->context;
    int fd;
    struct fetch_options o = { c->loop,
                               FETCH_HTTP1,
                               .fd = &fd,
                               .pool = c->pool,
                               .request = { GS_SLICE("GET"), .fields = fields, .count = 2 },
                               .timeout_ms = 2 * d->timeout_ms,
                               .events = &events,
                               .arg = d };
    const struct gs_slice system_roots[TLS_FILES] = { { NULL } };
    struct key_url *u = &d->url;
    bool needs_https = u->is_https;
    struct gs_why why = { "" };
    enum tls_file wrong;
    const char *host, *slash;

    GS_ASSERT(!d->fetch);
    d->location = NULL;
    gs_buf_clear(&d->body);
    if (!key_url_parse(gs_slice_str(url), u) || (needs_https && !u->is_https)) {
        fail(d, gs_arena_printf(&d->arena, "it leads to %.100s, which is not an %s URL", url,
                                needs_https ? "HTTPS" : "HTTP or HTTPS"));
        return;
    }
    host = full_host(d);
    o.request.authority = host == u->host || u->is_https
                              ? u->authority
                              : GS_ARENA_SLICE(&d->arena, "%s:%u", host, u->port);
    o.request.count += d->source.is_of_tenant && !u->is_https;
    slash = gs_slice_starts(u->path, GS_SLICE("/")) ? "" : "/";
    if (u->is_https)
        o.request.path = GS_ARENA_SLICE(&d->arena, "%s%.*s", slash, GS_SLICE_FMT(u->path));
    else
        o.request.path =
            GS_ARENA_SLICE(&d->arena, "http://%.*s%s%.*s", GS_SLICE_FMT(o.request.authority), slash,
                           GS_SLICE_FMT(u->path));
    if (u->is_https &&
        (c->roots || tls_context_new(system_roots, &c->roots, &wrong, &why) == GS_E_OK)) {
        d->tls = (struct fetch_tls){ c->roots, u->host };
        o.tls = &d->tls;
        o.connect = corporate_connect(&(struct corporate_proxy){ NULL },
                                      corporate_authority(host, u->port, &d->arena), &d->arena);
    }
    if ((u->is_https && !o.tls) ||
        (fd = proxy_connect(c->proxy, d->source.is_of_tenant ? PROXY_FOR_TENANT : PROXY_FOR_NODE,
                            &why)) < 0)
        fail(d, why.text);
    else
        d->fetch = fetch_start(&o);
}

struct download *
download_start(struct download_context *c, struct gs_slice source, uint64_t timeout_ms,
               download_cb done, void *arg)
{
    struct download *d = gs_alloc(sizeof(*d));
    struct gs_slice url;

    *d = (struct download){ c, done, arg, .timeout_ms = timeout_ms };
    gs_arena_init(&d->arena, NULL, 0, 1024);
    d->source = jwt_source_parts(gs_arena_copy(&d->arena, source));
    d->discovers = d->source.kind == JWT_SOURCE_ISSUER;
    url = d->source.text;
    gs_buf_init(&d->body, JWT_KEYS_BYTES_MAX);
    gs_timer_init(&d->timer, on_timer);
    gs_loop_arm(c->loop, &d->timer, timeout_ms);
    url.len -= d->discovers && gs_slice_ends(url, GS_SLICE("/"));
    request(d, gs_arena_printf(&d->arena, "%.*s%s", GS_SLICE_FMT(url),
                               d->discovers ? DISCOVERY_PATH : ""));
    return d;
}

void
download_cancel(struct download *d)
{
    if (!d)
        return;
    d->done = NULL;
    gs_loop_disarm(d->context->loop, &d->timer);
    if (d->fetch)
        fetch_cancel(d->fetch);
    else
        finish(d, NULL);
}
