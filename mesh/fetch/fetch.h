/* fetch.h - a streaming HTTP client: one request on a connection of its own. Loop thread.
 *
 *     fetch_start ─▶ head ─▶ data ... ─▶ trailers ─▶ closed
 *          └──────────┴── error, timeout or fetch_cancel ──▲
 *
 * Events come only from the loop. fetch_cancel() may be called inside any but `closed`. */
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

struct fetch_tls { /* read when the connection is made, so its members may change */
    struct tls_context *context;
    const char *name; /* or the IP address, that the server's certificate must have */
};

struct fetch_result {
    bool connected;
    /* Such as "connection refused". NULL: the response was complete, or the caller cancelled. */
    const char *error;
    gs_err kind; /* of the error: GS_E_TIMEOUT, GS_E_MALFORMED if it is not HTTP/1, or GS_E_IO */
    unsigned tunnel_status; /* of the response to `connect`; 0: none */
};

struct fetch_events { /* their arguments are borrowed; all but `closed` may be NULL */
    void (*head)(void *arg, const struct head *h); /* of the final response */
    void (*data)(void *arg, struct gs_slice bytes);
    void (*trailers)(void *arg, const struct head *t);
    void (*closed)(void *arg, const struct fetch_result *r); /* always; the fetch is freed next */
    /* For FETCH_HTTP1: how many bytes `data` accepts now. 0 pauses until fetch_resume(). */
    size_t (*room)(void *arg);
};

struct fetch_options { /* borrowed until fetch_start() returns, except for events, pool and tls */
    struct gs_loop *loop;
    enum fetch_protocol protocol;
    struct gs_addr address;
    const char *socket;   /* the path of a unix socket instead; NULL: use the address */
    const int *fd;        /* for FETCH_HTTP1: an open connection instead, which it takes; or NULL */
    struct h1_pool *pool; /* for FETCH_HTTP1 */
    const struct fetch_tls *tls; /* for FETCH_HTTP1, not with `socket`; NULL: plaintext */
    const char *connect;         /* with tls: corporate_connect(), if the address is a proxy */
    /* Uses method, authority, path, fields and te_trailers. Not CONNECT. */
    struct head request;
    struct gs_slice body;
    uint64_t timeout_ms; /* until the head of the final response; must not be 0 */
    bool times_body;     /* the timeout lasts until the end of the response */
    const struct fetch_events *events;
    void *arg;
};

struct fetch *fetch_start(const struct fetch_options *o); /* NULL: no socket; see errno */
void fetch_resume(struct fetch *f);
void fetch_cancel(struct fetch *f); /* only `closed` follows; may be called twice */
