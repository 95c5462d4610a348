/* origin.c - see origin.h. */
#include "proxy/exchange/origin.h"

#include "proxy/route/rule.h"
#include "proxy/route/secrets.h"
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

/* The node's own file decides how a target is verified, because that protects its key. Any node can
 * write a DestinationRule, so that only adds a client certificate and revocations. */
static const struct tls_policy *
merge_tls(const struct tls_policy *rule, const struct tls_policy *target, struct gs_arena *a)
{
    struct tls_policy *both;

    if (!rule || !target)
        return rule ? rule : target;
    both = gs_arena_alloc(a, sizeof(*both));
    *both = *target;
    both->files[TLS_CERTIFICATE] = rule->files[TLS_CERTIFICATE];
    both->files[TLS_KEY] = rule->files[TLS_KEY];
    both->files[TLS_REVOKED] = rule->files[TLS_REVOKED];
    return both;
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
    t->tls = merge_tls(x->route.subset->tls, own, &x->arena);
    if (o && e->addr.family == 0)
        t->host = o->host.len > 0 ? o->host.ptr : host_of_request(x);
    if (o && o->follows_address &&
        gs_addr_parse_ip(&(struct gs_addr){ 0 }, gs_slice_str(host_of_request(x))))
        t->host = host_of_request(x);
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
    const struct origin *o = x->attempt.endpoint->origin;
    struct head *h = gs_arena_alloc(&x->arena, sizeof(*h));

    *h = x->head;
    if (o->is_foreign)
        secrets_remove(h, &x->arena);
    if (o->authority.len > 0)
        h->authority = o->authority;
    if (o->header_count > 0 && !secrets_are_echoed(h))
        rule_edit_headers(h, &x->head,
                          &(struct header_edits){ .set = o->headers, .set_count = o->header_count },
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

void
origin_reserve_replay(struct exchange *x)
{
    uint64_t bytes = x->head.framing == FRAMING_CHUNKED ? FAILOVER_CHUNKED_BYTES : x->head.length;
    struct worker *w = x->worker;

    if (bytes <= REPLAY_BYTES_MAX || bytes > FAILOVER_BYTES_MAX ||
        w->replay_extra_bytes + bytes > FAILOVER_BUDGET_BYTES)
        return;
    x->replay_extra_bytes = (uint32_t)bytes - REPLAY_BYTES_MAX;
    w->replay_extra_bytes += x->replay_extra_bytes;
    gs_buf_init(&x->body, bytes + LOOP_SCRATCH_BYTES);
}
