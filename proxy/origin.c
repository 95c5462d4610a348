/* origin.c - see origin.h. */
#include "proxy/origin.h"

#include "proxy/rule.h"
#include "proxy/upstream/dial.h"

/* Without the port and without brackets; empty if a rule has made it invalid. */
static const char *
host_of_request(struct exchange *x)
{
    char host[HOST_BYTES_MAX + 1];
    size_t len;
    uint16_t port;

    if (!head_split_authority(x->head.authority, host, &len, &port))
        return "";
    return gs_arena_strdup(&x->arena,
                           host[0] == '[' ? gs_slice(host + 1, len - 2) : gs_slice(host, len));
}

static uint64_t
hash_text(uint64_t hash, struct gs_slice text)
{
    return gs_hash(text.len > 0 ? text.ptr : "", text.len, hash);
}

/* The seed is secret, so that no client can find two hosts with the same key. */
static uint64_t
key_of(const struct dial_target *t, uint64_t seed)
{
    uint64_t key = hash_text(hash_text(seed, gs_slice_str(t->host)), gs_slice_str(t->sni));

    for (enum tls_file i = 0; t->tls && i < TLS_FILES; i++)
        key = hash_text(key, t->tls->files[i]);
    return (t->tls ? hash_text(key + t->tls->insecure, t->tls->names) : key) | 1;
}

const struct dial_target *
origin_target(struct exchange *x)
{
    const struct endpoint *e = x->attempt.endpoint;
    const struct origin *o = e->origin;
    const struct tls_policy *own = o ? o->tls : NULL;
    struct dial_target *t;

    if (!o && !e->local) /* its own node starts TLS */
        return NULL;
    t = gs_arena_zalloc(&x->arena, sizeof(*t));
    t->addr = e->addr;
    t->tls = x->route.subset->tls ? x->route.subset->tls : own;
    if (o && e->addr.family == 0)
        t->host = o->host.len > 0 ? o->host.ptr : host_of_request(x);
    if (t->tls && t->tls->sni.len > 0)
        t->sni = t->tls->sni.ptr;
    else if (t->tls)
        t->sni = o && o->is_target ? o->host.ptr : host_of_request(x);
    t->key = key_of(t, x->worker->opts->seed);
    return t;
}

const struct head *
origin_head(struct exchange *x)
{
    static const struct gs_slice credentials[] = { { "authorization", 13 },
                                                   { "x-api-key", 9 },
                                                   { "api-key", 7 },
                                                   { "x-goog-api-key", 14 },
                                                   { "cookie", 6 } };
    const struct origin *o = x->attempt.endpoint->origin;
    struct head *h = gs_arena_alloc(&x->arena, sizeof(*h));

    *h = x->head;
    if (o->authority.len > 0)
        h->authority = o->authority;
    rule_edit_headers(
        h, &x->head,
        &(struct header_edits){ .removed = credentials,
                                .removed_count = o->is_foreign ? GS_COUNT(credentials) : 0,
                                .set = o->headers,
                                .set_count = o->header_count },
        &x->arena);
    return h;
}

void
origin_tunnel(struct exchange *x, struct client_conn *conn)
{
    struct head ok = { .status = 200,
                       .phrase = GS_SLICE("Connection established"),
                       .tunnel = TUNNEL_BYTES };

    x->attempt.upstream = client_tunnel(conn, &x->response);
    side_head(&x->response, &ok);
}
