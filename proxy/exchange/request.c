/* request.c - builds x->head and the head of each attempt. It is the only file that writes x->head
 * once the exchange has begun. Each edit writes a new array of fields and copies no text, so the
 * head that it started from stays as it was. */
#include "proxy/exchange/request.h"

#include "proxy/agents/agents.h"
#include "proxy/agents/read/api_paths.h"
#include "proxy/authz/end_user.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/grpc_call.h"
#include "proxy/exchange/origin.h"
#include "proxy/route/rule.h"
#include "proxy/route/secrets.h"

/* ---- x->head ---- */

static void
keep_asked(struct exchange *x)
{
    if (x->asked == &x->head)
        x->asked = memcpy(gs_arena_alloc(&x->arena, sizeof(x->head)), &x->head, sizeof(x->head));
}

static const struct authn_edits *
claims_of(const struct exchange *x)
{
    return x->user ? x->user->claims : NULL;
}

static bool
apply_rule(const struct exchange *x, const struct exchange_route *route, struct head *h,
           struct gs_arena *arena)
{
    if (x->wishes & REQUEST_NO_UPGRADE)
        h->upgrade = GS_SLICE_NONE;
    return rule_edit_request(route, h, arena);
}

/* Only the first call for an exchange can fail, because each call rewrites the same path. */
static bool
build(struct exchange *x, const struct mcp_call *call)
{
    bool fits;

    GS_ASSERT(x->root); /* which has the rule */
    keep_asked(x);
    x->head = *x->asked;
    fits = apply_rule(x, &x->route, &x->head, &x->arena);
    if (claims_of(x)) {
        x->user->with_tokens = x->head;
        authn_apply_edits(claims_of(x), &x->head, &x->arena);
    }
    x->head.mcp = call;
    exchange_charge(x);
    return fits;
}

bool
request_use_route(struct exchange *x)
{
    return build(x, NULL);
}

void
request_set_claims(struct exchange *x, const struct authn_edits *claims)
{
    if (x->user->claims == claims)
        return;
    x->user->claims = claims;
    (void)build(x, x->head.mcp);
}

void
request_set_call(struct exchange *x, const struct mcp_call *call)
{
    keep_asked(x);
    x->head.mcp = call;
}

void
request_drop_upgrade(struct exchange *x)
{
    request_wish(x, REQUEST_NO_UPGRADE);
    (void)build(x, x->head.mcp);
}

/* ---- the heads that are sent ---- */

/* Tokens and credentials are removed before the rule is applied, because the rule might copy one to
 * another place, such as another header. They are removed once more afterwards, because the rule or
 * a claim may have added one that is meant for the original recipient. */
struct head
request_without_secrets(const struct exchange *x, struct gs_arena *arena)
{
    struct exchange_route route = x->route;
    struct head h = *x->asked;

    route.foreign = true;
    if (claims_of(x))
        authn_apply_edits(claims_of(x), &h, arena);
    if (!apply_rule(x, &route, &h, arena))
        h.path = GS_SLICE("/");
    if (claims_of(x))
        authn_apply_edits(claims_of(x), &h, arena);
    secrets_remove(&h, arena);
    return h;
}

/* Is the attempt's target the only one that serves the request's model? */
static bool
is_only_target(const struct exchange *x)
{
    const struct service *s = x->route.service;

    if (!x->model || !x->model->name.ptr)
        return false;
    GS_EACH(const struct endpoint, e, s->endpoints, s->endpoint_count) {
        bool is_attempted = e->tracker == x->attempt.endpoint->tracker;

        if (endpoint_serves(e, x->model) != is_attempted)
            return false;
    }
    return true;
}

/* Providers find the cache of a conversation by these headers. They are removed with the
 * credentials, because a session at one target is no business of its fallback. But if only one
 * target serves the model, the caller has written them for that one. A value that a rule has
 * changed stays out, because it may be a copy of a credential. */
static void
restore_session(const struct exchange *x, struct head *h, struct gs_arena *arena)
{
    static const char *const names[] = { "x-session-affinity", "x-session-id", "session_id" };
    struct field *fields = gs_arena_alloc(arena, (h->count + GS_COUNT(names)) * sizeof(*fields));

    h->fields = memcpy(fields, h->fields, h->count * sizeof(*fields));
    for (size_t i = 0; i < GS_COUNT(names); i++) {
        const struct field *f = head_find(&x->head, gs_slice_str(names[i]));

        if (f && gs_slice_eq(f->value, head_value(x->asked, f->name)) &&
            !secrets_is_in_header(f->name, f->value))
            h->fields[h->count++] = *f;
    }
}

static bool
must_read_response(const struct exchange *x)
{
    return x->attempt.has_key &&
           (x->failover || x->route.counts_tokens || origin_has_key(x->attempt.endpoint->origin));
}

/* If the node has added an API key, it must read the response even if the request is signed: the
 * response may quote that key, and a budget needs the tokens in it. */
static bool
wants_uncompressed(const struct exchange *x, const struct head *h)
{
    if ((x->wishes & REQUEST_UNCOMPRESSED_IF_SIGNED) || must_read_response(x))
        return true;
    return (x->wishes & REQUEST_UNCOMPRESSED) && !llm_is_signed(h);
}

/* The same address means another server in another site, or on the loopback of another node. */
static bool
is_server_at(const struct endpoint *e, const struct gs_addr *addr)
{
    return gs_addr_eq(&e->addr, addr) && !e->is_far &&
           (e->local || e->origin || !gs_addr_is_loopback(addr));
}

/* Is the attempt's instance also an endpoint of another service? The search covers the whole mesh,
 * so its result is kept until the snapshot changes. */
static bool
is_shared_server(const struct exchange *x)
{
    const struct endpoint *e = x->attempt.endpoint;
    struct endpoint_state *at = worker_endpoint(x->worker, e);

    if (at->shared_seq == x->root->seq)
        return at->is_shared;
    at->shared_seq = x->root->seq;
    at->is_shared = false;
    for (uint32_t i = 0; i < x->root->service_count && !at->is_shared; i++) {
        const struct service *s = x->root->services[i];

        at->is_shared = s && !same_service(s, x->route.service) &&
                        GS_ANY(k, s->endpoint_count, is_server_at(&s->endpoints[k], &e->addr));
    }
    return at->is_shared;
}

/* One server may be an instance of two services, and tell them apart by the Host. The client of one
 * must not reach the other in that way, past its policies. A server may listen on several
 * addresses, and may ignore the port in a Host, so no instance gets the name of another service.
 * If we know that the server is shared, we cannot list the further names that it takes for the
 * other service. So it then gets only an address, or a name of the port's service. */
static bool
may_get_client_host(const struct exchange *x)
{
    const struct service *own = x->route.service, *named;
    char host[HOST_BYTES_MAX + 1];
    uint16_t port;
    size_t len;

    if (!head_split_authority(x->route.client_host, host, &len, &port))
        return false;
    named = snapshot_find(x->root, gs_slice(host, len), port, own->ns).service;
    if (!named)
        named = snapshot_find(x->root, gs_slice(host, len), own->port, own->ns).service;
    if (!named)
        named = snapshot_find_on_any_port(x->root, gs_slice(host, len), own->ns);
    if (named)
        return same_service(named, own);
    return origin_host_is_address(x->route.client_host) || !is_shared_server(x);
}

/* Gives an instance the Host that its client has sent to a forwarded port, unless a rule or
 * origin_instance_host() has chosen one. Another node gets it in a header, because its policies
 * must see the port's service. */
static void
restore_host(const struct exchange *x, struct head *h)
{
    if (h->authority.ptr != x->asked->authority.ptr)
        return;
    if (x->attempt.mesh)
        h->fields[h->count++] =
            (struct field){ GS_SLICE(FIELD_CLIENT_HOST), x->route.client_host, FIELD_GOSSAMER };
    else if (x->attempt.endpoint->local && may_get_client_host(x))
        h->authority = x->route.client_host;
}

/* The new array has room for the claim, and for the header of restore_host(). */
static void
edit_fields(const struct exchange *x, struct head *h, struct field claim, struct gs_arena *scratch)
{
    const struct field *from = h->fields, *end = from + h->count;
    struct gs_slice timeout = grpc_call_timeout_left(x, scratch);
    bool is_uncompressed = wants_uncompressed(x, h);

    h->fields = gs_arena_alloc(scratch, (h->count + 2) * sizeof(*h->fields));
    for (h->count = 0; from < end; from++) {
        struct field *f = &h->fields[h->count++];

        *f = *from;
        if (is_uncompressed && gs_slice_eq_nocase(f->name, GS_SLICE("accept-encoding")))
            f->value = GS_SLICE("identity");
        else if (timeout.len > 0 && gs_slice_eq_nocase(f->name, GS_SLICE("grpc-timeout")))
            f->value = timeout;
        else if (((x->wishes & REQUEST_NO_EXTENSIONS) || x->attempt.has_key) &&
                 gs_slice_eq_nocase(f->name, GS_SLICE("sec-websocket-extensions")))
            h->count--;
    }
    if (claim.name.len > 0)
        h->fields[h->count++] = claim;
}

struct request_of_attempt
request_for_attempt(struct exchange *x, struct field claim, struct gs_arena *scratch)
{
    const struct origin *o = x->attempt.endpoint->origin;
    struct request_of_attempt r = { x->head };

    if (o && origin_is_foreign(x)) {
        r.head = request_without_secrets(x, scratch);
        if (is_only_target(x))
            restore_session(x, &r.head, scratch);
    }
    if (o)
        origin_edit(x, &r.head, scratch);
    else if (x->placement)
        r.head.authority = origin_instance_host(x, scratch);
    edit_fields(x, &r.head, claim, scratch);
    if (!o && x->route.client_host.len > 0)
        restore_host(x, &r.head);
    /* The length comes last. It follows from the caller's, and from this attempt's two edits of the
     * body, so it cannot be that of an earlier attempt. */
    if (r.head.has_length)
        r.head.length += agents_added_bytes(x);
    r.names = agents_map_models(x, o, &r.head);
    return r;
}
