/* dial.c - opens a connection to a host name, with TLS, or through an HTTP proxy.
 *
 *     resolve the name and load the TLS files ─▶ connect ─▶ handshake ─▶ the owner gets the stream
 *     (both are cached by dial_cache.c)           ▲  │
 *                                                 └──┘ on failure, the next address */
#include "proxy/upstream/dial.h"

#include <gossamer/base/alloc.h>
#include <gossamer/corporate.h>
#include <gossamer/limits/io.h>

#include "proxy/upstream/dial_cache.h"

/* A handshake may take this many times the connect timeout, because it needs two round trips and
 * some computation. */
#define HANDSHAKE_FACTOR 3
/* How long to wait for the addresses of a name that the corporate proxy will connect to. */
#define PROXIED_WAIT_MS 250

struct dial {
    struct worker *worker;
    struct dial_owner *owner;
    /* The host name to connect to, with its resolved addresses. NULL if the destination is the IP
     * address in `addr`. */
    struct cached_name *name;
    /* The name that a corporate proxy will connect to for us. It is first checked for forbidden
     * addresses, and is NULL after that. See dial_target.proxied_name. */
    struct cached_name *proxied;
    struct cached_tls *tls; /* NULL: plain TCP */
    /* The server name to send with TLS, and the names of which the server's certificate must have
     * one. See struct tls_server. */
    char *sni, *names;
    char *connect; /* The CONNECT request for a corporate proxy; NULL: none. */
    /* The corporate proxy's response to the request in `connect`. */
    struct corporate_response response;
    struct stream *stream; /* NULL: none yet, or the owner has it */
    struct gs_defer prepare;
    struct gs_timer timer; /* limits the connect to one address, or the wait for a lookup */
    uint64_t connect_ms;
    struct gs_addr addr; /* The address that is being tried, or that has connected. */
    struct gs_netns_path path;
    enum dial_choice choice;
    struct dial_peer peer;
    uint32_t first, tried; /* the index of the name's first address to try; how many were tried */
    bool offers_http2;
};

static void connect_next(struct dial *d, enum reason last);

static void
drop_stream(struct dial *d)
{
    gs_loop_disarm(d->worker->loop, &d->timer);
    if (d->stream)
        stream_close(d->stream);
    d->stream = NULL;
}

static void
hand_over(void *sink)
{
    struct dial *d = sink;
    struct stream *s = d->stream;

    gs_loop_disarm(d->worker->loop, &d->timer);
    if (d->name) {
        d->name->working = d->addr;
        d->name->working.port = 0;
    }
    d->stream = NULL;
    d->owner->connected(d->owner, s);
}

static void
on_handshake_failed(void *sink, enum stream_end how GS_UNUSED)
{
    struct dial *d = sink;

    connect_next(d, REASON_TLS);
}

static void
start_tls(struct dial *d)
{
    static const struct stream_sink_ops ops = { .connected = hand_over,
                                                .ended = on_handshake_failed,
                                                .closed = stream_sink_ignore };

    if (d->tls && d->connect_ms > 0)
        gs_loop_arm(d->worker->loop, &d->timer, HANDSHAKE_FACTOR * d->connect_ms);
    if (d->tls)
        d->stream =
            tls_connect(d->stream, d->tls->context,
                        &(struct tls_server){
                            .sni = d->sni, .names = d->names, .offers_http2 = d->offers_http2 },
                        &ops, d);
    else
        hand_over(d);
}

/* ---- through a corporate proxy (RFC 9110 9.3.6) ---- */

static void
tunnel_failed(struct dial *d, const char *details)
{
    drop_stream(d);
    d->owner->failed(d->owner, REASON_CONNECT_REFUSED, details);
}

static void
on_tunnel_byte(void *sink, struct gs_slice byte)
{
    struct dial *d = sink;
    char failure[CORPORATE_FAILURE_TEXT];

    if (!corporate_read(&d->response, byte, failure))
        return;
    if (failure[0])
        tunnel_failed(d, failure);
    else
        start_tls(d);
}

static void
on_tunnel_ended(void *sink, enum stream_end how GS_UNUSED)
{
    tunnel_failed(sink, "the corporate proxy has closed the connection");
}

static void
ask_for_tunnel(struct dial *d)
{
    /* Read one byte at a time, because the bytes after the response belong to the next sink. */
    static const struct stream_sink_ops ops = {
        stream_sink_one_byte, on_tunnel_byte, on_tunnel_ended,
        stream_sink_ignore,   NULL,           stream_sink_ignore
    };

    memset(&d->response, 0, sizeof(d->response));
    /* Allow more time, because the proxy has to look the name up and connect. */
    if (d->connect_ms > 0)
        gs_loop_arm(d->worker->loop, &d->timer, HANDSHAKE_FACTOR * d->connect_ms);
    stream_attach(d->stream, &ops, d);
    stream_write_slice(d->stream, gs_slice_str(d->connect));
    stream_resume(d->stream);
}

/* ---- connecting ---- */

static void
on_connected(void *sink)
{
    struct dial *d = sink;

    gs_loop_disarm(d->worker->loop, &d->timer);
    if (d->choice != DIAL_CONFIGURED && d->path.netns == 0) {
        /* Save the peer's address for egress_check(). A connection that is made from inside a pod
         * needs no check, because the pod could connect to that address by itself. */
        d->peer = (struct dial_peer){ stream_peer_addr(d->stream), stream_peer_is_here(d->stream),
                                      d->choice >= DIAL_BY_WILDCARD };
        d->peer.addr.port = d->addr.port;
        if (d->peer.addr.family == 0) {
            /* The connection was reset at once, so its peer cannot be checked. */
            connect_next(d, REASON_CONNECT_REFUSED);
            return;
        }
    }
    if (d->connect)
        ask_for_tunnel(d);
    else
        start_tls(d);
}

static void
on_refused(void *sink, enum stream_end how GS_UNUSED)
{
    connect_next(sink, REASON_CONNECT_REFUSED);
}

static void
on_timer(struct gs_timer *t)
{
    struct dial *d = GS_CONTAINER(t, struct dial, timer);
    struct cached_name *n = d->proxied ? d->proxied : d->name;

    if (d->stream) {
        connect_next(d, REASON_CONNECT_TIMEOUT);
        return;
    }
    /* The lookup is slow, so go on with the addresses that are known. */
    n->entry.outdated = n->entry.refreshing;
    gs_defer_cancel(&d->prepare);
    gs_loop_defer(d->worker->loop, &d->prepare);
}

static void
connect_next(struct dial *d, enum reason last)
{
    static const struct stream_sink_ops ops = { .connected = on_connected,
                                                .ended = on_refused,
                                                .closed = stream_sink_ignore };
    const char *details = d->stream ? tls_failure(d->stream) : NULL;
    uint32_t count = d->name ? d->name->count : 1;
    uint16_t port = d->addr.port;

    if (d->name && d->stream)
        dial_cache_expire(d->name);
    drop_stream(d);
    for (; !d->stream && d->tried < count; d->tried++) {
        if (d->name)
            d->addr = d->name->addrs[(d->first + d->tried) % count];
        d->addr.port = port;
        if (d->choice < DIAL_BY_WILDCARD || !gs_addr_is_metadata(&d->addr)) {
            d->stream = stream_tcp_connect_by(d->worker->loop, &d->path, &d->addr, &ops, d);
        } else if (last == REASON_LIMIT) {
            /* `last` still has its initial value, so no earlier address has failed. */
            last = REASON_EGRESS;
            details = "a link-local or metadata address needs a ServiceEntry that names it";
        }
    }
    if (!d->stream)
        d->owner->failed(d->owner, last, details);
    else if (d->connect_ms > 0)
        gs_loop_arm(d->worker->loop, &d->timer, d->connect_ms);
}

/* Looks up the name that the corporate proxy will be asked to connect to, and fails the dial if
 * that name has a forbidden address, such as loopback. Returns false if the dial waits for the
 * lookup, or has failed. In a network behind a proxy, public names often do not resolve. So if the
 * lookup fails or is slow, the dial goes on and leaves the decision to the proxy. */
static bool
check_proxied(struct dial *d)
{
    struct cached_name *n = d->proxied;

    if (dial_cache_wait(&n->entry, &d->prepare)) {
        gs_loop_arm(d->worker->loop, &d->timer, PROXIED_WAIT_MS);
        return false;
    }
    for (uint32_t i = 0; i < n->count; i++) {
        if (corporate_is_forbidden(&n->addrs[i])) {
            d->owner->failed(d->owner, REASON_EGRESS,
                             "a name with a loopback or metadata address does not go to the "
                             "corporate proxy; see no_proxy");
            return false;
        }
    }
    dial_cache_unref(&n->entry);
    d->proxied = NULL;
    return true;
}

static void
prepare(struct gs_defer *defer)
{
    struct dial *d = GS_CONTAINER(defer, struct dial, prepare);
    struct cached_name *n = d->name;

    gs_loop_disarm(d->worker->loop, &d->timer);
    if (d->proxied && !check_proxied(d))
        return;
    if (n && dial_cache_wait(&n->entry, defer)) {
        if (n->count > 0)
            gs_loop_arm(d->worker->loop, &d->timer,
                        d->choice == DIAL_CONFIGURED && !d->tls ? RESOLVE_WAIT_PLAIN_MS
                                                                : RESOLVE_WAIT_MS);
        return;
    }
    if (d->tls && dial_cache_wait(&d->tls->entry, defer))
        return;
    for (uint32_t i = 0; n && i < n->count; i++) {
        if (gs_addr_eq(&n->addrs[i], &n->working))
            d->first = i;
    }
    if (n && n->count == 0 && d->choice == DIAL_BY_CLIENT && n->lookup.result == GS_RESOLVE_UNKNOWN)
        d->owner->failed(d->owner, REASON_NO_ROUTE, NULL);
    else if (n && n->count == 0)
        d->owner->failed(d->owner, REASON_DNS,
                         n->lookup.result == GS_RESOLVE_UNKNOWN ? "no such name"
                                                                : "no name server responds");
    else if (d->tls && !d->tls->context)
        d->owner->failed(d->owner, REASON_TLS, d->tls->why.text);
    else
        connect_next(d, REASON_LIMIT); /* REASON_LIMIT is reported if no socket can be made */
}

struct dial *
dial_start(struct worker *w, const struct dial_target *to, uint64_t connect_ms,
           struct dial_owner *owner)
{
    struct dial *d = gs_alloc(sizeof(*d));

    *d = (struct dial){ .worker = w,
                        .owner = owner,
                        .connect_ms = connect_ms,
                        .addr = to->addr,
                        .path = to->path,
                        .choice = to->choice,
                        .offers_http2 = to->offers_http2 };
    if (to->connect)
        d->connect = gs_strdup(to->connect);
    if (to->proxied_name)
        d->proxied = dial_cache_name(w->upstream.dial_cache, to->proxied_name);
    if (to->host)
        d->name = dial_cache_name(w->upstream.dial_cache, to->host);
    if (to->tls) {
        d->tls = dial_cache_tls(w->upstream.dial_cache, to->tls);
        d->sni = gs_strdup(to->sni);
    }
    if (to->tls && !to->tls->insecure)
        d->names = to->tls->names.len > 0 ? gs_slice_dup(to->tls->names) : gs_strdup(to->sni);
    gs_timer_init(&d->timer, on_timer);
    gs_defer_init(&d->prepare, prepare);
    gs_loop_defer(w->loop, &d->prepare);
    return d;
}

struct dial_peer
dial_peer(const struct dial *d)
{
    return d->peer;
}

bool
dial_has_moved(struct dial *d)
{
    return d->name && dial_cache_has_moved(d->name, d->addr);
}

void
dial_free(struct dial *d)
{
    if (!d)
        return;
    drop_stream(d);
    gs_defer_cancel(&d->prepare);
    if (d->proxied)
        dial_cache_unref(&d->proxied->entry);
    if (d->name)
        dial_cache_unref(&d->name->entry);
    if (d->tls)
        dial_cache_unref(&d->tls->entry);
    gs_free(d->connect);
    gs_free(d->sni);
    gs_free(d->names);
    gs_free(d);
}
