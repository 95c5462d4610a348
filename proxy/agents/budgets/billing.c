/* billing.c - admits or refuses calls under a budget of tokens or money. It also charges the
 * budgets for what an exchange starts later: the responses on a WebSocket, and the copies for
 * mirrors. Start reading at billing_admit(). */
#include "proxy/agents/budgets/billing.h"

#include "proxy/agents/calls/mcp_hold.h"
#include "proxy/agents/models/llm.h"
#include "proxy/agents/read/prompt_read.h"
#include "proxy/exchange/request.h"
#include "proxy/route/rate.h"

/* ---- admitting a call ---- */

enum reason
billing_check_prices(struct exchange *x, const char **details)
{
    const struct price_table *t = x->worker->root->prices;
    const char *budget = t && t->count > 0 ? NULL : spending_find_money(x->route.charge);

    if (!budget)
        return REASON_NONE;
    *details = gs_arena_printf(
        &x->arena, "denied: the cost cannot be counted for %s; apply a Pricing object", budget);
    return REASON_DENIED;
}

enum reason
billing_check_rates(struct exchange *x, const char *model, const struct prompt_rates *rates,
                    const char **details)
{
    unsigned kind;
    const char *budget = spending_find_money(x->route.charge);
    const char *missing = budget ? cost_find_missing_rate(x, model, rates, &kind) : NULL;

    if (!missing || !spending_forbids(x->route.charge, kind))
        return REASON_NONE;
    *details = gs_arena_printf(&x->arena,
                               "denied: the cost cannot be counted for %s; add %s to the prices "
                               "of this model in its Pricing object",
                               budget, missing);
    return REASON_DENIED;
}

/* Sets x->body.rates. The facts of the body exist only if it is complete and kept. */
static void
read_rates(struct exchange *x)
{
    struct prompt_rates *r = gs_arena_zalloc(&x->arena, sizeof(*r));

    if (x->body.facts && x->body.state == BODY_KEPT)
        *r = prompt_read_rates(gs_buf_slice(&x->body.kept), x->body.outline);
    GS_EACH(const struct field, f, x->head.fields, x->head.count) {
        if (api_has_word(API_TIER_HEADER, f->name) && prices_tier_is_cheap(&r->tier))
            r->tier = prices_tier_named(f->value);
    }
    x->body.rates = r;
}

/* With Google's APIs, a caller can leave the usage out, or ask for Protobuf. A percent-encoded
 * letter in the query could hide either choice, so such a query gives true as well. */
bool
billing_chooses_format(const struct head *h)
{
    struct gs_slice query = gs_slice_from(h->path, gs_slice_before(h->path, '?').len);

    for (size_t i = 0; i + 1 < query.len; i++) {
        if (query.ptr[i] == '%' && query.ptr[i + 1] >= '4' && query.ptr[i + 1] <= '7')
            return true;
    }
    return gs_slice_contains(query, "fields") || gs_slice_contains(query, "proto") ||
           head_find(h, GS_SLICE("x-goog-fieldmask"));
}

static bool
accepts_compression(const struct head *h)
{
    GS_EACH(const struct field, f, h->fields, h->count) {
        if (gs_slice_eq_nocase(f->name, GS_SLICE("accept-encoding")) &&
            !gs_slice_eq_nocase(f->value, GS_SLICE("identity")))
            return true;
    }
    return false;
}

#define SIGNED_ENCODING "a signed request without Accept-Encoding: identity"

/* Might a provider's response be compressed, so that the node cannot read its usage? That happens
 * with a signed request, whose Accept-Encoding the node cannot change. Bedrock's paths are admitted
 * anyway, because Anthropic's client for Bedrock signs "gzip" by default. If such a response is
 * compressed, its tokens are estimated. */
static bool
may_get_compressed(const struct head *h)
{
    return llm_is_signed(h) && !gs_slice_starts(h->path, GS_SLICE("/model/")) &&
           accepts_compression(h);
}

/* A provider verifies a signature, but a service in the mesh may ignore it. So any caller could add
 * "Signature: x" to get a response that the node cannot read. Therefore the node asks for an
 * uncompressed one all the same, unless that would break the signature. In that case it returns a
 * description for the error message, and otherwise NULL. */
static const char *
keep_readable_in_mesh(struct exchange *x)
{
    if (x->head.is_connect || (x->head.idempotent && !head_has_body(&x->head)))
        return NULL;
    if (llm_signs_encoding(&x->head))
        return accepts_compression(&x->head) ? SIGNED_ENCODING : NULL;
    request_wish(x, REQUEST_UNCOMPRESSED_IF_SIGNED);
    return NULL;
}

/* If the node cannot count this call, returns a description for the error message, and sets *kind
 * to an enum uncounted. Otherwise returns NULL. */
static const char *
find_uncounted(const struct exchange *x, const struct prompt_facts *facts, unsigned *kind)
{
    static const char *const texts[] = { [UNCOUNTED_BATCHES] = "a batch",
                                         [UNCOUNTED_AUDIO] = "audio",
                                         [UNCOUNTED_EMBEDDINGS] = "this kind of embeddings",
                                         [UNCOUNTED_OTHER] = "this request" };

    if ((*kind = billing_of(&x->head)) != BILLING_COUNTED && !billing_is_unknown(&x->head))
        return *kind < UNCOUNTED_KINDS ? texts[*kind] : NULL;
    *kind = UNCOUNTED_OTHER;
    if (!facts->is_readable)
        return "a body that is compressed, too large, or not plain JSON";
    if (facts->asked.len > 0 && !x->prompt)
        return "a signed stream without stream_options.include_usage";
    if (may_get_compressed(&x->head))
        return SIGNED_ENCODING;
    return billing_chooses_format(&x->head) ? "a request that selects the fields of its response"
                                            : NULL;
}

/* A request that only reads has no prompt, whatever the service is. One with a body is free only if
 * the service has the paths of a provider. */
static bool
needs_prices(const struct exchange *x)
{
    return head_has_body(&x->head) ? !billing_is_free(&x->head, x->route.service)
                                   : billing_of(&x->head) != BILLING_FREE;
}

/* If the node cannot count the tokens of a call, the budget refuses the call if it leaves the
 * mesh. A CONNECT tunnel is admitted even then, because the node adds no API key to it. `gossamer
 * analyze` warns about a budget on a port with such tunnels. */
enum reason
billing_admit(struct exchange *x, const struct prompt_facts *facts, const char **details)
{
    bool leaves = x->route.service->kind != SERVICE_MESH && !x->head.is_connect;
    unsigned kind = UNCOUNTED_OTHER;
    const char *what = leaves ? find_uncounted(x, facts, &kind) : keep_readable_in_mesh(x);
    const char *budget = what ? spending_forbids(x->route.charge, kind) : NULL;

    if (budget) {
        *details =
            gs_arena_printf(&x->arena,
                            "denied: the tokens of %s cannot be counted for %s; to admit it, "
                            "add %s to allowUncounted of that limit",
                            what, budget, uncounted_name(kind));
        return REASON_DENIED;
    }
    if (needs_prices(x) && billing_check_prices(x, details) != REASON_NONE)
        return REASON_DENIED;
    if (spending_find_money(x->route.charge) &&
        (billing_of(&x->head) == BILLING_COUNTED || (leaves && billing_is_unknown(&x->head)))) {
        read_rates(x);
        if (billing_check_rates(x, NULL, x->body.rates, details) != REASON_NONE)
            return REASON_DENIED;
    }
    return REASON_NONE;
}

const char *
billing_needs_turn(const struct exchange *x)
{
    bool may_be_unknown = x->route.service->kind != SERVICE_MESH && !x->llm;

    return may_be_unknown && billing_is_unknown(&x->head)
               ? spending_forbids(x->route.charge, UNCOUNTED_OTHER)
               : NULL;
}

/* ---- later charges ---- */

const struct caller *
billing_keep_caller(struct exchange *x)
{
    struct gs_arena *a = &x->arena;
    struct caller *from = memcpy(gs_arena_alloc(a, sizeof(*from)), x->route.from, sizeof(*from));
    struct label *labels = gs_arena_alloc(a, (from->label_count + 1) * sizeof(*labels));

    for (uint32_t i = 0; i < from->label_count; i++)
        labels[i] = (struct label){ gs_arena_copy(a, from->labels[i].name),
                                    gs_arena_copy(a, from->labels[i].value) };
    from->labels = labels;
    from->name =
        exchange_is_at_holder(x) ? gs_arena_strdup(a, gs_slice_str(from->name)) : x->caller;
    from->ns = gs_arena_copy(a, from->ns);
    if (from->has_rule)
        from->rule = gs_arena_copy(a, from->rule);
    from->account = worker_caller(x->worker, x->route.caller)->account;
    return from;
}

static const struct service *
keep_name(struct gs_arena *a, struct gs_slice ns, struct gs_slice name, uint16_t port)
{
    struct service s = { .ns = gs_arena_copy(a, ns), .name = gs_arena_copy(a, name), .port = port };

    return memcpy(gs_arena_alloc(a, sizeof(s)), &s, sizeof(s));
}

struct billing_parties
billing_keep_parties(struct exchange *x)
{
    const struct virtual_host *v = x->route.called_host;
    const struct snapshot *root = x->first_root ?: x->root;
    const struct service *s = v ? snapshot_service(root, v->service) : NULL;
    const struct service *to = x->route.service;
    struct billing_parties p = { .from = billing_keep_caller(x),
                                 .is_held = exchange_is_to_holder(x) };

    if (v)
        p.called = keep_name(&x->arena, s ? s->ns : GS_SLICE(""), s ? s->name : v->name, v->port);
    p.to = keep_name(&x->arena, to->ns, to->name, to->port);
    return p;
}

/* If the called host was no service, its name may lead elsewhere by now: to a wildcard, or to a
 * ServiceEntry that the caller has made. Those lack its budgets, so the host counts as gone. */
static struct host_target
find_called(const struct worker *w, struct billing_parties p)
{
    struct host_target t, none = { NULL };

    if (!p.called)
        return none;
    if (p.called->ns.len > 0)
        return snapshot_find_service(w->root, p.called, p.from->ns);
    t = snapshot_find(w->root, p.called->name, p.called->port, p.from->ns);
    return t.vhost && !t.service && gs_slice_eq(t.vhost->name, p.called->name) ? t : none;
}

enum parties_state
billing_find_parties(const struct worker *w, struct billing_parties p)
{
    struct host_target called = find_called(w, p);
    struct host_target to = snapshot_find_service(w->root, p.to, p.to->ns);

    if (!to.service || (p.called && !called.vhost && !called.service))
        return PARTIES_GONE;
    if (rate_traits(called.vhost, p.from) || (!p.is_held && rate_traits(to.vhost, p.from)))
        return PARTIES_LIMITED;
    return PARTIES_FREE;
}

enum reason
billing_take(struct exchange *x, struct billing_parties p, struct spending_charge **charge,
             const char **details)
{
    struct worker *w = x->worker;
    struct host_target called = find_called(w, p);
    struct head h = *x->asked;
    struct rate_request q = { .from = p.from,
                              .routes = called.routes,
                              .head = &h,
                              .now_ns = w->loop->now_ns,
                              .spending = w->proxy->opts.spending,
                              .charge = charge,
                              .destination = rate_destination(w->root, p.is_held ? NULL : p.to),
                              .in_flight = p.in_flight,
                              .output_nanos = p.output_nanos,
                              .is_exempt = p.is_exempt };
    uint32_t wait_s;
    char text[ROUTE_DETAILS_BYTES];
    const struct rate_limit *l;
    enum reason r = REASON_NONE;
    GS_ARENA_LOCAL(arena, 512);
    struct mcp_call call;

    h.mcp = NULL;
    if (source_may_hide(&x->route.source) && (rate_depends_on_caller(called, p.from, &h) ||
                                              rate_depends_on_caller(q.destination, p.from, &h))) {
        *details = RATE_UNKNOWN_CALLER;
        return REASON_DENIED;
    }
    /* The Realtime API names its model in the query. */
    call = mcp_hold_read_head(&h, READS_MODEL, &arena);
    call.user = x->body.facts ? x->body.facts->user : GS_SLICE_NONE;
    h.mcp = &call;
    if ((l = rate_take_budgets(called.vhost, &q, &wait_s))) {
        r = rate_explain(l, &q, text, &wait_s);
        *details = gs_arena_strdup(&x->arena, gs_slice_str(text));
    }
    return r;
}
