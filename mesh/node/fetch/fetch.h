/* fetch.h - a streaming HTTP client that sends one request on a connection of its own. Call it only
 * on the thread of its loop. The events come in this order:
 *
 *     fetch_start ─▶ head ─▶ data ... ─▶ trailers ─▶ closed
 *          └──────────┴── error, timeout or fetch_cancel ──▲
 *
 * Events come only from the loop. fetch_cancel() may be called inside any event but `closed`. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/loop.h>
#include <gossamer/h1.h>
#include <gossamer/tls.h>

struct fetch;

enum fetch_protocol {
    FETCH_TCP,   /* only test the port: see stream_tcp_test() */
    FETCH_HTTP1, /* HTTP/1.1 */
    FETCH_HTTP2, /* with prior knowledge, as gRPC */
};

struct fetch_tls { /* the members are read only when the TLS handshake starts */
    struct tls_context *context;
    const char *name; /* the name or IP address that the server's certificate must have */
};

struct fetch_result {
    bool connected;
    /* Why the fetch failed, such as "connection refused". NULL if the response was complete, or if
     * the caller cancelled. */
    const char *error;
    /* The kind of that error: GS_E_TIMEOUT, GS_E_MALFORMED if the response is not HTTP/1, or
     * GS_E_IO. */
    gs_err kind;
    unsigned tunnel_status; /* the corporate proxy's status for our CONNECT; 0: none */
};

struct fetch_events { /* their arguments are borrowed; all but `closed` may be NULL */
    void (*head)(void *arg, const struct head *h); /* not for 1xx responses */
    void (*data)(void *arg, struct gs_slice bytes);
    void (*trailers)(void *arg, const struct head *t);
    /* Always called, as the last event. The fetch is freed right after it. */
    void (*closed)(void *arg, const struct fetch_result *r);
    /* For FETCH_HTTP1: how many bytes `data` accepts now. 0 pauses until fetch_resume(). */
    size_t (*room)(void *arg);
};

struct fetch_options { /* borrowed until fetch_start() returns, except for events, pool and tls */
    struct gs_loop *loop;
    enum fetch_protocol protocol;
    struct gs_addr address;
    const struct gs_netns_path *path; /* connect from inside a pod; NULL: from this host */
    const char *socket;               /* the path of a unix socket instead; NULL: use the address */
    /* For FETCH_HTTP1: an open connection to use instead of `address`, or NULL. The fetch takes
     * ownership of it. */
    const int *fd;
    struct h1_pool *pool;        /* for FETCH_HTTP1 */
    const struct fetch_tls *tls; /* for FETCH_HTTP1, not with `socket`; NULL: plaintext */
    /* With `tls`, if `address` is a corporate proxy: the CONNECT request that opens a tunnel to the
     * server, from corporate_connect(). Otherwise NULL. */
    const char *connect;
    /* Only method, authority, path, fields and te_trailers are used. The method must not be
     * CONNECT. */
    struct head request;
    struct gs_slice body;
    uint64_t timeout_ms; /* until the head of the final response; must not be 0 */
    bool times_body;     /* the timeout lasts until the end of the response */
    const struct fetch_events *events;
    void *arg;
};

/* Starts the request. Returns NULL and sets errno if there is no socket for it. */
struct fetch *fetch_start(const struct fetch_options *o);
void fetch_resume(struct fetch *f);
void fetch_cancel(struct fetch *f); /* only `closed` follows; may be called twice */
