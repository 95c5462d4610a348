/* download.h - downloads an issuer's key set through this node's own proxy. So a URL can name a
 * service of the mesh, and `egress` and the corporate proxy apply as they do for an application. It
 * runs on the control thread. */
#pragma once

#include <gossamer/jwt.h>

#include "mesh/node/fetch/fetch.h"

struct download;

/* What all downloads share. It must outlive the loop. */
struct download_context {
    struct gs_loop *loop;
    struct proxy *proxy;
    struct snapshot_hub *hub;
    struct h1_pool *pool;
    /* The system's root certificates. NULL until the first HTTPS download needs them. */
    struct tls_context *roots;
};

/* The callee owns the reference to `keys`. If the download has failed, `keys` is NULL and `why` has
 * the reason. */
typedef void (*download_cb)(void *arg, struct jwt_keys *keys, const char *why);

/* Starts a download. `source` is the name of a struct jwt_source, and must have a valid URL.
 * timeout_ms covers all requests together. The download calls done() once, from the loop, and then
 * frees itself. */
struct download *download_start(struct download_context *c, struct gs_slice source,
                                uint64_t timeout_ms, download_cb done, void *arg);
void download_cancel(struct download *d); /* done is not called; accepts NULL */
