/* affinity.c - see affinity.h. Clients see the session id "ID.gs0123456789abcdef", servers "ID".
 * The tag only chooses among endpoints that the rule allows, so it needs no signature. */
#include "proxy/route/affinity.h"

#include <inttypes.h>

#include "proxy/exchange/exchange.h"

#define TAG_PREFIX ".gs"
#define TAG_DIGITS 16
#define TAG_BYTES (sizeof(TAG_PREFIX) - 1 + TAG_DIGITS)

/* ---- MCP sessions ---- */

static struct field *
find_session(const struct head *h)
{
    for (size_t i = 0; h->has_mcp_session && i < h->count; i++) {
        if (h->fields[i].id == FIELD_MCP_SESSION)
            return &h->fields[i];
    }
    return NULL;
}

/* 0: there is no valid tag. */
static uint64_t
tag_of(const struct field *f)
{
    uint64_t tag = 0;

    if (!f || f->value.len <= TAG_BYTES ||
        !gs_slice_starts(gs_slice_from(f->value, f->value.len - TAG_BYTES), GS_SLICE(TAG_PREFIX)))
        return 0;
    for (size_t i = f->value.len - TAG_DIGITS; i < f->value.len; i++) {
        ptrdiff_t digit = gs_slice_find(GS_SLICE("0123456789abcdef"), f->value.ptr[i]);

        if (digit < 0)
            return 0;
        tag = tag << 4 | (uint64_t)digit;
    }
    return tag;
}

const struct endpoint *
affinity_endpoint(const struct subset *s, uint64_t session)
{
    for (uint32_t i = 0; i < s->count; i++) {
        if (s->endpoints[i]->hash == session)
            return s->endpoints[i];
    }
    for (uint32_t i = 0; i < s->other_count; i++) {
        const struct endpoint *e = s->others[i];

        if (e->hash == session && (e->tier == TIER_HEALTHY || e->tier == TIER_DRAINING) &&
            !(e->maintenance && e->maintenance->closed))
            return e;
    }
    return NULL;
}

const struct route_backend *
affinity_backend(const struct snapshot *s, const struct route_rule *r, const struct head *h)
{
    uint64_t session = tag_of(find_session(h));

    for (uint32_t i = 0; session != 0 && i < r->backend_count; i++) {
        const struct route_backend *b = &r->backends[i];
        const struct service *to = snapshot_service(s, b->service);

        if (to && b->subset < to->subset_count &&
            affinity_endpoint(&to->subsets[b->subset], session))
            return b;
    }
    return NULL;
}

/* ---- keys of the consistent hash; all nodes compute the same ones ---- */

static uint64_t
key_of(struct gs_slice value)
{
    return value.len > 0 ? gs_hash(value.ptr, value.len, 0) : 0;
}

static struct gs_slice
find_cookie(const struct head *h, struct gs_slice name)
{
    struct gs_slice rest, pair, key;

    for (size_t at = 0; route_value(h, GS_SLICE("cookie"), &at, &rest);) {
        while (gs_slice_cut(&rest, ';', &pair)) {
            if (gs_slice_cut(&pair, '=', &key) && pair.ptr && gs_slice_eq(gs_slice_trim(key), name))
                return gs_slice_trim(pair);
        }
    }
    return GS_SLICE_NONE;
}

static uint64_t
key_of_cookie(struct exchange *x, const struct hash_policy *p)
{
    struct gs_slice value = find_cookie(&x->head, p->name);

    if (value.len == 0 && p->cookie_attributes) {
        value = gs_slice_str(
            gs_arena_printf(&x->arena, "%016" PRIx64, gs_rng_next(&x->worker->loop->rng)));
        x->affinity.cookie = gs_arena_printf(&x->arena, "%.*s=%s%s", GS_SLICE_FMT(p->name),
                                             value.ptr, p->cookie_attributes);
    }
    return key_of(value);
}

/* A loopback address is the same on every machine, so the node counts as well. */
static uint64_t
key_of_source(const struct exchange *x)
{
    const struct gs_id *node = &x->worker->opts->id;
    struct conn *client = side_conn(x->downstream);
    struct gs_addr from = client ? conn_peer(client) : (struct gs_addr){ 0 };

    return gs_hash(from.ip, from.family == 4 ? 4 : sizeof(from.ip),
                   gs_addr_is_loopback(&from) ? gs_hash(node, sizeof(*node), 0) : 0);
}

static uint64_t
key_of_request(struct exchange *x, const struct hash_policy *p)
{
    struct gs_slice value;
    size_t at = 0;

    switch (p->source) {
    case HASH_NONE:
        return 0;
    case HASH_FIELD:
        return route_value(&x->head, p->name, &at, &value) ? key_of(value) : 0;
    case HASH_COOKIE:
        return key_of_cookie(x, p);
    case HASH_SOURCE:
        return key_of_source(x);
    }
    GS_UNREACHABLE("source of a hash");
}

/* ---- sessionAffinity of Kubernetes ----
 *
 * A hash alone would move clients when an endpoint is added. So a table remembers each choice, with
 * half of the client's hash and half of the endpoint's in one word. A collision replaces it. */

static uint64_t
client_hash(const struct exchange *x)
{
    return gs_hash(&x->affinity.key, sizeof(x->affinity.key), x->route.subset->stat_out);
}

const struct endpoint *
affinity_recall(const struct exchange *x)
{
    const struct subset *s = x->route.subset;
    uint64_t client = client_hash(x);
    uint64_t word = atomic_load(&x->worker->proxy->sticky[client % STICKY_CLIENTS_MAX]);

    for (uint32_t i = 0; word >> 32 == client >> 32 && i < s->count; i++) {
        const struct endpoint *e = s->endpoints[i];
        const struct slot *slot = worker_slot(x->worker, e);

        if ((uint32_t)e->hash == (uint32_t)word && !tried_has(&x->tried, e) &&
            !outlier_is_ejected(slot) && !slot_is_unreachable(slot))
            return e;
    }
    return NULL;
}

void
affinity_remember(const struct exchange *x)
{
    uint64_t client = client_hash(x);

    atomic_store(&x->worker->proxy->sticky[client % STICKY_CLIENTS_MAX],
                 client >> 32 << 32 | (uint32_t)x->attempt.endpoint->hash);
}

void
affinity_on_request(struct exchange *x)
{
    struct field *session = find_session(&x->head);

    x->affinity.session = tag_of(session);
    if (x->affinity.session != 0)
        session->value.len -= TAG_BYTES;
    if (x->route.subset->balance)
        x->affinity.key = key_of_request(x, &x->route.subset->balance->hash);
}

void
affinity_on_response(struct exchange *x, struct head *h)
{
    struct field *session = find_session(h);

    if (session && session->value.len > 0)
        session->value =
            gs_slice_str(gs_arena_printf(&x->arena, "%.*s" TAG_PREFIX "%016" PRIx64,
                                         GS_SLICE_FMT(session->value), x->attempt.endpoint->hash));
    if (x->affinity.cookie) {
        head_keep(h, &x->arena);
        h->fields[h->count++] = (struct field){ .name = GS_SLICE("set-cookie"),
                                                .value = gs_slice_str(x->affinity.cookie) };
    }
}
