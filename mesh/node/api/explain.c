/* explain.c - shows where a request would go, and why. It builds the request from the query, and
 * passes it to the proxy's own functions for routing (route.h) and authorization, with the current
 * snapshot. No request is sent or counted.
 *
 *     GET /api/v1/explain?method=GET&url=http://tools/x&header=x-experiment:%20promptv2
 *     GET /api/v1/explain?method=CONNECT&url=tcp://db:5432&sni=db.example.com
 *
 *     {"request": {...},
 *      "explain": [{"step": "caller" | "host" | "egress" | "rule" | "mcp" | "limit" | "token" |
 *                           "authz" | "problem" | "try", "text": ...}, ...],
 *      "route": explain_json() of the service and rule,
 *      "answers": [{"percent": 90, "status": null},
 *                  {"percent": 10, "status": 503, "flag": "UH", "why": ...}]}
 *
 * "answers" is empty if the response cannot be predicted. A step then has the reason. */
#include <gossamer/authn.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/path.h>
#include <gossamer/cluster.h>
#include <gossamer/head.h>
#include <gossamer/base/json_out.h>
#include <gossamer/mcp_call.h>
#include <gossamer/proxy.h>
#include <gossamer/route.h>
#include <gossamer/spending.h>
#include <gossamer/trust.h>
#include <gossamer/limits/agents.h>

#include "mesh/node/api/check/check_parts.h"
#include "mesh/node/api/explain_caller.h"
#include "mesh/node/api/preview/siblings.h"
#include "mesh/model/config/config.h"
#include "mesh/node/node.h"
#include "mesh/node/instances/services.h"

#define VALUE_SHOWN_MAX 80

struct asked {
    struct head head;
    struct field fields[HEAD_FIELDS_MAX];
    char host[HOST_BYTES_MAX + 1];
    struct gs_slice host_text;
    uint16_t port;
    /* What the proxy would read from the body. There is no body here, so assume_call() takes these
     * values from headers. */
    struct mcp_call call;
    bool is_bytes; /* the URL begins with tcp:// */
    struct gs_arena *arena;
};

struct question { /* in the arena of its call */
    struct node *node;
    struct asked asked;
    bool has_sni;
    struct gs_slice sni;
    struct explain_caller from;
};

struct report { /* the response, and what is needed to write it */
    struct json_out j;
    const struct snapshot *root;
    const struct caller *from;
    const struct asked *a;
    struct route_query query;
    struct route_decision decision;
    /* The routes that were consulted. Unlike decision.to.routes, this is also set if no tcp or tls
     * rule matched. */
    const struct route_table *routes;
    const struct node *node;
    struct authz_source source;
    struct gs_slice domain;
    /* For each reason, the percentage of the requests that would end with it. */
    double percents[REASON_COUNT];
    /* The last line that was written for each of the three verdicts: enforced, dry-run and audit.
     * Most instances decide alike, so a line that equals the previous one is not repeated. */
    char last_authz[3][AUTHZ_TEXT];
    /* What explain_body() has reported so far, as bits of enum body_reading. */
    unsigned explained_body;
    bool has_shown_list, has_shown_scopes;
    /* The last line that was written about tokens, kept so that an equal line is not repeated. */
    const char *last_token;
    struct authn_cache *tokens;
};

/* ---- the request ---- */

static bool
bad(struct admin_call *c, const char *hint, const char *text)
{
    admin_error(c, 400, "GS0400", hint, "%s", text);
    return false;
}

/* Reads ?url= into the request. Its target gets the form that a client sends to a proxy: the whole
 * URL, or for CONNECT only the host and port. */
static bool
read_url(struct admin_call *c, const struct admin_request *r, struct asked *a)
{
    struct gs_slice url, authority;
    size_t len = 0;

    if (!admin_query(r, "url", &url))
        return bad(c, NULL, "url is missing: ?url=http://SERVICE/PATH");
    if (gs_slice_starts(url, GS_SLICE("https://")))
        return bad(c, "use http://, or CONNECT HOST:443", "the node cannot route https requests");
    if (gs_slice_starts(url, GS_SLICE("http://")))
        url = gs_slice_from(url, 7);
    a->is_bytes = gs_slice_starts(url, GS_SLICE("tcp://"));
    if (a->is_bytes && !gs_slice_eq(a->head.method, GS_SLICE("CONNECT")))
        return bad(c, "write CONNECT tcp://SERVICE:PORT", "tcp:// needs the method CONNECT");
    if (a->is_bytes)
        url = gs_slice_from(url, 6);
    if (gs_slice_find(url, '#') >= 0)
        url.len = (size_t)gs_slice_find(url, '#');
    for (authority = gs_slice_head(url, 0);
         authority.len < url.len && !strchr("/?", url.ptr[authority.len]);)
        authority.len++;
    if (!head_split_authority(authority, a->host, &len, &a->port))
        return bad(c, NULL, "url has no valid host: ?url=http://SERVICE[:PORT]/PATH");
    a->host_text = gs_slice(a->host, len);
    a->head.target =
        gs_slice_str(gs_slice_eq(a->head.method, GS_SLICE("CONNECT"))
                         ? gs_arena_printf(r->arena, "%.*s:%u", GS_SLICE_FMT(a->host_text), a->port)
                         : gs_arena_printf(r->arena, "http://%.*s", GS_SLICE_FMT(url)));
    a->fields[a->head.count++] = (struct field){ GS_SLICE("host"), authority, FIELD_HOST };
    return true;
}

static bool
read_header(struct admin_call *c, struct asked *a, struct gs_slice text)
{
    ptrdiff_t colon = gs_slice_find(text, ':');
    struct field f;

    if (colon <= 0)
        return bad(c, NULL, "a header is not valid: ?header=NAME:%20VALUE");
    if (a->head.count == HEAD_FIELDS_MAX)
        return bad(c, NULL, "there are more than 500 headers");
    f = (struct field){ .name = gs_slice_trim(gs_slice_head(text, (size_t)colon)),
                        .value = gs_slice_trim(gs_slice_from(text, (size_t)colon + 1)) };
    f.id = field_id_of(f.name);
    if (f.id == FIELD_HOST)
        return bad(c, NULL, "omit the Host header: the URL has the host");
    a->fields[a->head.count++] = f;
    return true;
}

static void
assume_call(struct asked *a)
{
    struct gs_slice *values = a->call.values;

    values[MCP_METHOD] = head_value(&a->head, GS_SLICE("mcp-method"));
    values[MCP_NAME] = head_value(&a->head, GS_SLICE("mcp-name"));
    if (values[MCP_NAME].ptr && !values[MCP_METHOD].ptr)
        values[MCP_METHOD] = GS_SLICE("tools/call");
    if (a->head.is_connect || a->head.upgrade.len > 0)
        a->call = (struct mcp_call){ .unreadable = "it switches to another protocol" };
    values[MCP_MODEL] = head_value(&a->head, GS_SLICE(MODEL_HEADER));
    a->head.mcp = &a->call;
}

static bool
read_asked(struct admin_call *c, const struct admin_request *r, struct asked *a)
{
    struct gs_slice rest = r->query;
    struct gs_why why = { "" };
    struct gs_slice part;

    *a = (struct asked){ .head = { .method = GS_SLICE("GET"), .minor = 1 }, .arena = r->arena };
    a->head.fields = a->fields;
    (void)admin_query(r, "method", &a->head.method);
    if (a->head.method.len == 0)
        return bad(c, NULL, "method is empty: ?method=GET");
    if (!read_url(c, r, a))
        return false;
    while (gs_slice_cut(&rest, '&', &part)) {
        if (gs_slice_starts(part, GS_SLICE("header=")) &&
            !read_header(c, a, admin_percent_decode(r->arena, gs_slice_from(part, 7))))
            return false;
    }
    return head_check_request(&a->head, &why) == REASON_NONE ||
           bad(c, NULL, gs_arena_printf(r->arena, "the node refuses this request: %s", why.text));
}

static void
asked_json(struct report *t)
{
    const struct head *h = &t->a->head;

    json_kobj(&t->j, "request");
    json_kslice(&t->j, "method", h->method);
    json_kslice(&t->j, "host", t->a->host_text);
    json_ku64(&t->j, "port", t->a->port);
    json_kslice(&t->j, "path", h->path);
    json_karr(&t->j, "headers");
    for (size_t i = 1; i < h->count; i++) { /* field 0 is the Host header, which is left out */
        json_obj(&t->j);
        json_kslice(&t->j, "name", h->fields[i].name);
        json_kslice(&t->j, "value", h->fields[i].value);
        json_obj_end(&t->j);
    }
    json_arr_end(&t->j);
    json_obj_end(&t->j);
}

static void
step(struct report *t, const char *what, const char *text)
{
    json_obj(&t->j);
    json_kstr(&t->j, "step", what);
    json_kstr(&t->j, "text", text);
    json_obj_end(&t->j);
}

/* ---- the host ---- */

/* Returns a hint for a host that is no service: the same host on another port, or a service with a
 * similar name. Returns NULL if there is neither. */
static const char *
near_service(const struct report *t)
{
    const struct asked *a = t->a;
    unsigned best = a->host_text.len <= 3 ? 2 : 3;
    const char *near = NULL;

    SNAPSHOT_EACH_SERVICE(s, t->root) {
        bool is_domain = s->has_entry && gs_slice_find(s->name, '.') >= 0;
        struct gs_slice whole =
            is_domain
                ? s->name
                : GS_ARENA_SLICE(a->arena, "%.*s.%.*s", GS_SLICE_FMT(s->name), GS_SLICE_FMT(s->ns));
        unsigned distance = gs_slice_distance(s->name, a->host_text, 2);

        if (snapshot_find(t->root, a->host_text, s->port, t->from->ns).service == s)
            return gs_arena_printf(a->arena, "did you mean port %u: http://%.*s:%u?", s->port,
                                   GS_SLICE_FMT(a->host_text), s->port);
        if (distance >= best && (distance = gs_slice_distance(whole, a->host_text, 2)) >= best)
            continue;
        best = distance;
        near =
            gs_arena_printf(a->arena, "did you mean http://%.*s:%u?", GS_SLICE_FMT(whole), s->port);
    }
    return near;
}

/* Returns t->policy without its version, such as "VirtualService ai/tools". */
static struct gs_slice
policy_name(const struct route_table *t)
{
    ptrdiff_t blank = gs_slice_rfind(t->policy, ' ');

    return blank > 0 ? gs_slice_head(t->policy, (size_t)blank) : t->policy;
}

/* Predicts why the proxy would refuse a request to a host outside the mesh, or returns REASON_NONE.
 * The proxy checks the address after it has resolved the name. Nothing is resolved here, so only an
 * IP address can be checked. A name without a dot counts as a mistyped service. */
static enum reason
pass_through_reason(const struct report *t)
{
    struct gs_slice host = t->a->host_text;
    struct gs_addr addr;

    if (gs_addr_parse(&addr, GS_ARENA_SLICE(t->a->arena, "%.*s:%u", GS_SLICE_FMT(host), t->a->port),
                      NULL) != GS_E_OK)
        return gs_slice_find(host, '.') < 0 && !gs_slice_eq(host, GS_SLICE("localhost"))
                   ? REASON_NO_ROUTE
                   : REASON_NONE;
    if (gs_addr_is_metadata(&addr))
        return REASON_EGRESS;
    return route_is_protected(t->root, &addr, gs_addr_is_loopback(&addr)) ? REASON_DENIED
                                                                          : REASON_NONE;
}

static void
explain_host(struct report *t)
{
    const struct service *s = t->decision.to.service;
    const struct route_table *routes = t->routes;
    const struct asked *a = t->a;
    const char *near;

    if (t->decision.refused == REASON_NO_POLICY) {
        step(t, "problem", t->decision.details);
        return;
    }
    if (!s && !routes) {
        near = near_service(t);
        step(t, "host",
             gs_arena_printf(a->arena, "there is no service \"%.*s\" on port %u: %s",
                             GS_SLICE_FMT(a->host_text), a->port,
                             near ? near : "gossamer services lists them"));
        if (t->decision.action == ROUTE_PASS_THROUGH)
            step(t, "egress",
                 "allow: a proxy request leaves the mesh; one with only a Host header gets 404");
        else if (t->decision.refused == REASON_EGRESS)
            step(t, "egress",
                 "deny: a proxy request gets 403; one with only a Host header gets 404");
        else if (snapshot_has_served(t->root, a->host_text, t->from->ns))
            step(t, "egress", "a name of the mesh leaves it only with a ServiceEntry");
        return;
    }
    if (routes)
        near = gs_arena_printf(a->arena, "routed by %.*s", GS_SLICE_FMT(policy_name(routes)));
    else
        near = "without a VirtualService";
    step(t, "host",
         s ? gs_arena_printf(a->arena, "\"%.*s\" on port %u is service %.*s.%.*s:%u, %s",
                             GS_SLICE_FMT(a->host_text), a->port, GS_SLICE_FMT(s->name),
                             GS_SLICE_FMT(s->ns), s->port, near)
           : gs_arena_printf(a->arena, "\"%.*s\" on port %u is no service, but %s",
                             GS_SLICE_FMT(a->host_text), a->port, near));
}

/* ---- the rules ---- */

/* Would the request match a rule that has only this match? The proxy's own matcher decides. */
static bool
holds(const struct report *t, const struct route_match *m)
{
    const struct route_rule rule = { .matches = m, .match_count = 1 };
    const struct route_table table = { .rules = &rule, .rule_count = 1 };
    int which;

    if (t->a->head.is_connect)
        return route_match_connection(&table, &t->query, &which) == 0;
    return route_match(&table, t->from, &t->a->head, &which) == 0;
}

static const char *
condition(const struct text_match *m)
{
    switch (m->kind) {
    case MATCH_PREFIX:
        return "does not begin with";
    case MATCH_SEGMENTS:
        return "is not at or below";
    case MATCH_REGEX:
        return "does not match";
    case MATCH_ANY:
    case MATCH_EXACT:
    case MATCH_PRESENT:
        break;
    }
    return "is not";
}

static int
shown(struct gs_slice s)
{
    return s.len < VALUE_SHOWN_MAX ? (int)s.len : VALUE_SHOWN_MAX;
}

static const char *
uri_reason(struct report *t, const struct text_match *m)
{
    struct gs_slice path = path_without_query(t->a->head.path);

    return gs_arena_printf(t->a->arena, "path \"%.*s\" %s \"%.*s\"", shown(path), path.ptr,
                           condition(m), shown(m->text), m->text.ptr);
}

static const char *
field_reason(struct report *t, const struct field_match *m)
{
    /* The name is "?NAME" for a query parameter, ":method", or that of a header. */
    const char *what = m->name.ptr;
    struct gs_slice value;
    size_t at = 0;

    if (*what == '?')
        what = gs_arena_printf(t->a->arena, "query parameter %s", what + 1);
    else
        what = *what == ':' ? what + 1 : gs_arena_printf(t->a->arena, "header %s", what);
    if (m->without)
        return gs_arena_printf(t->a->arena, "%s has a value that is excluded", what);
    if (route_value(&t->a->head, m->name, &at, &value))
        return gs_arena_printf(t->a->arena, "%s: \"%.*s\" %s \"%.*s\"", what, shown(value),
                               value.ptr, condition(&m->value), shown(m->value.text),
                               m->value.text.ptr);
    return gs_arena_printf(t->a->arena, "the request has no %s", what);
}

/* Describes the first condition of the match that the request does not meet. */
static const char *
match_reason(struct report *t, const struct route_match *m)
{
    const struct route_match uri = { .uri = m->uri };
    const struct route_match sni = { .sni_hosts = m->sni_hosts,
                                     .sni_host_count = m->sni_host_count };
    const struct route_match subnet = { .subnets = m->subnets, .subnet_count = m->subnet_count };

    if (m->other.len > 0)
        return gs_arena_printf(t->a->arena, "it is for %.*s", GS_SLICE_FMT(m->other));
    if (!holds(t, &uri))
        return uri_reason(t, &m->uri);
    if (!holds(t, &sni))
        return t->query.sni.len == 0 ? "the connection has no SNI: see --sni"
                                     : "the SNI is not among its sniHosts";
    if (!holds(t, &subnet))
        return "the connection is not for an address in its destinationSubnets";
    for (uint32_t i = 0; i < m->field_count; i++) {
        const struct route_match field = { .fields = &m->fields[i], .field_count = 1 };

        if (!holds(t, &field))
            return field_reason(t, &m->fields[i]);
    }
    return "it is for other callers (sourceNamespace, sourceLabels): see --from";
}

static const char *
rule_name(struct report *t, const struct route_rule *r, uint32_t index)
{
    const char *place =
        r->origin.len > 0 ? r->origin.ptr : gs_arena_printf(t->a->arena, "rule %u", index);

    if (r->name.len == 0)
        return place;
    return gs_arena_printf(t->a->arena, "%s \"%.*s\"", place, GS_SLICE_FMT(r->name));
}

static void
explain_unmatched(struct report *t, const struct route_rule *r, uint32_t index)
{
    for (uint32_t m = 0; m < r->match_count; m++) {
        const char *why = match_reason(t, &r->matches[m]);

        step(t, "rule",
             r->match_count == 1 ? gs_arena_printf(t->a->arena, "%s does not match: %s",
                                                   rule_name(t, r, index), why)
                                 : gs_arena_printf(t->a->arena, "%s, match %u does not match: %s",
                                                   rule_name(t, r, index), m, why));
    }
}

static void
explain_rules(struct report *t, const struct route_table *r, int rule, int match)
{
    uint32_t earlier = rule < 0 ? r->rule_count : (uint32_t)rule;

    for (uint32_t i = 0; i < earlier; i++)
        explain_unmatched(t, &r->rules[i], i);
    if (rule < 0)
        step(t, "rule",
             r->for_connections ? "no rule matches, so all endpoints of the service are used"
                                : "no rule matches");
    else if (r->gateway_api)
        step(t, "rule",
             gs_arena_printf(t->a->arena, "%s is the most specific match",
                             rule_name(t, &r->rules[rule], (uint32_t)rule)));
    else if (match < 0)
        step(t, "rule",
             gs_arena_printf(t->a->arena, "%s matches every %s",
                             rule_name(t, &r->rules[rule], (uint32_t)rule),
                             r->for_connections ? "connection" : "request"));
    else
        step(t, "rule",
             gs_arena_printf(t->a->arena, "%s matches (match %d)",
                             rule_name(t, &r->rules[rule], (uint32_t)rule), match));
}

/* Adds a step that shows what is assumed about the body: the model, or the MCP method and name.
 * `reads` has bits of enum body_reading. Each is explained only once, before the first limit or
 * policy that depends on it. */
static void
explain_body(struct report *t, unsigned reads)
{
    const struct mcp_call *c = &t->a->call;
    const struct gs_slice *v = c->values;
    const char *call = "the request has neither; add them as headers to try a call";

    reads &= ~t->explained_body;
    t->explained_body |= reads;
    if (reads & READS_MODEL)
        step(t, "model",
             v[MCP_MODEL].ptr
                 ? gs_arena_printf(t->a->arena, MODEL_HEADER " comes from the body: assuming %.*s",
                                   shown(v[MCP_MODEL]), v[MCP_MODEL].ptr)
                 : MODEL_HEADER " comes from the body; add it as a header to try a model");
    if (!(reads & READS_MCP))
        return;
    if (c->unreadable)
        call = gs_arena_printf(t->a->arena, "the request is unreadable, because %s", c->unreadable);
    else if (v[MCP_METHOD].ptr)
        call =
            gs_arena_printf(t->a->arena, "assuming %.*s%s%.*s, whose refusal is a JSON-RPC error",
                            shown(v[MCP_METHOD]), v[MCP_METHOD].ptr, v[MCP_NAME].ptr ? " " : "",
                            shown(v[MCP_NAME]), v[MCP_NAME].ptr ?: "");
    step(t, "mcp",
         gs_arena_printf(t->a->arena, "mcp-method and mcp-name come from the body: %s", call));
}

/* Adds a step for each limit that applies. Returns false if the request would be refused because a
 * budget is used up. Of a route's destination, only the budgets apply. */
static bool
explain_limits(struct report *t, struct host_target to)
{
    bool admits = true;

    if (to.vhost && to.vhost->reads_body)
        explain_body(t, to.vhost->reads_body);
    for (uint32_t i = 0; to.vhost && i < to.vhost->limit_count; i++) {
        const struct rate_limit *l = &to.vhost->limits[i];
        char value[SPENDING_VALUE_MAX + 1];

        if ((to.vhost != t->decision.to.vhost && l->allowance == 0) ||
            !rate_applies(l, t->from, to.routes, &t->a->head))
            continue;
        step(t, "limit",
             gs_arena_printf(t->a->arena, "%s, %s; further ones get 429", l->text.ptr,
                             l->allowance > 0 ? "in the whole mesh (gossamer budgets)"
                                              : "on each node"));
        if (l->allowance > 0 && spending_state(t->node->spending, l, t->from->name,
                                               rate_value(l, t->from, &t->a->head, value),
                                               t->node->loop->now_ms) >= SPENDING_USED_UP)
            admits = false;
    }
    return admits || t->decision.action == ROUTE_REFUSE;
}

/* Adds a problem and a hint for each share of the requests that has no healthy endpoint. */
static void
explain_problems(struct report *t, int rule)
{
    struct check_share at = { .rule = 0 };

    while (check_next_share(t->root, &t->decision.to, t->from->ns, &at)) {
        if (t->decision.to.routes && at.rule != (uint32_t)rule)
            continue;
        step(t, "problem", at.text);
        step(t, "try", at.hint);
    }
}

/* ---- authorization ---- */

/* The most instances of a subset for which the result of authorization is predicted. */
#define RULESETS_MAX 64

static void
read_source(struct report *t)
{
    struct trust *trust = t->node->proxy ? proxy_trust(t->node->proxy) : NULL;
    const struct credentials *own = trust ? trust->credentials[trust->level] : NULL;

    t->source.addr = t->root->settings.address;
    if (own) {
        t->source.principal = gs_slice_str(credentials_principal(
            own, t->from->account, gs_arena_bytes(t->a->arena, SPIFFE_ID_MAX + 1)));
        t->domain = gs_arena_copy(t->a->arena, gs_slice_str(credentials_domain(own)));
    }
    trust_unref(trust);
}

/* Verifies the request's tokens, and returns why they would be refused, or REASON_NONE. A node has
 * an issuer's keys only if the policy selects one of its own instances. Without the keys, this
 * assumes that the signature is right, and shows what a genuine token would get. */
static enum reason
explain_tokens(struct report *t, const struct authz_ruleset *g, struct head *h,
               struct authn_result *r)
{
    struct authn_proof assumed[JWT_TOKENS_MAX];
    struct authn_query q = { .ruleset = g,
                             .head = h,
                             .sources = t->root->keys,
                             .cache = t->tokens,
                             .wall_ms = gs_clock_wall_ms(),
                             .proofs = assumed };
    char text[AUTHZ_TEXT];
    const char *line;

    authn_verify(&q, r);
    while (r->fault == JWT_NO_KEYS && r->lacking.source_id == 0 && q.proof_count < JWT_TOKENS_MAX) {
        assumed[q.proof_count++] = r->lacking;
        authn_verify(&q, r);
    }
    if (r->fault == JWT_VALID && r->is_for_login)
        line = "clients need this document to log in, so it needs no token, and conditions on "
               "tokens do not apply";
    else if (r->fault == JWT_VALID && r->count == 0)
        line = "the request has no token where a RequestAuthentication looks for one";
    else
        line = gs_arena_printf(t->a->arena, "%s%s",
                               q.proof_count > 0 ? "if its signature is right, which only the "
                                                   "instance's node can check: "
                                                 : "",
                               authn_describe(r, text));
    if (!t->last_token || strcmp(line, t->last_token) != 0) {
        t->last_token = line;
        step(t, "token", line);
    }
    if (r->fault != JWT_VALID)
        return authn_reason(r);
    return authn_edit(g, r, h, t->a->arena) ? REASON_NONE : REASON_HEAD_TOO_LARGE;
}

static void
explain_scopes(struct report *t, const struct authz_ruleset *g, const struct authz_source *from,
               const struct head *h)
{
    GS_BUF_LOCAL(scopes, LOGIN_SCOPES_BYTES_MAX);

    if (!t->has_shown_scopes && authz_needed_scopes(g, from, t->domain, h, &scopes))
        step(t, "token",
             gs_arena_printf(
                 t->a->arena,
                 "the response is a real 403, which asks the client to log in with the scopes: %s",
                 gs_buf_cstr(&scopes)));
    t->has_shown_scopes |= scopes.len > 0;
}

/* Returns why the instance's node refuses the request, or REASON_NONE. */
static enum reason
explain_ruleset(struct report *t, const struct authz_ruleset *g, struct head h)
{
    struct authz_source from = t->source;
    struct authn_result tokens = { .count = 0 };
    enum reason r = g->jwt_rule_count > 0 ? explain_tokens(t, g, &h, &tokens) : REASON_NONE;
    struct authz_decision d;

    if (r != REASON_NONE)
        return r;
    authn_vouch(&tokens, &from);
    d = authz_decide(g, &from, t->domain, &h);
    for (size_t k = 0; k < GS_COUNT(t->last_authz); k++) {
        const struct authz_verdict all[] = { d.enforced, d.dry_run, { AUTHZ_AUDITED, d.audit } };
        char text[AUTHZ_TEXT];

        if (all[k].by && strcmp(authz_describe(g, all[k], &from, text), t->last_authz[k]) != 0)
            step(t, "authz", memcpy(t->last_authz[k], text, sizeof(text)));
    }
    if (d.enforced.result == AUTHZ_DENIED)
        explain_scopes(t, g, &from, &h);
    return d.enforced.result == AUTHZ_ALLOWED ? REASON_NONE : REASON_DENIED;
}

/* Predicts the result of authorization at each instance of a subset. The subset gets `percent` of
 * all requests, and each instance counts for an equal part of that. Each part is added to
 * t->percents under the reason for which the instance would refuse the request, or under
 * REASON_NONE. */
static void
explain_rulesets(struct report *t, const struct service *s, const struct subset *of,
                 const struct head *h, double percent)
{
    uint32_t count = of->count < RULESETS_MAX ? of->count : RULESETS_MAX,
             ends[REASON_COUNT] = { 0 };
    GS_ARENA_LOCAL(arena, 4096);

    for (uint32_t i = 0; i < count; i++, gs_arena_reset(&arena)) {
        const struct authz_ruleset *g = model_ruleset(t->node->model, s, of->endpoints[i], &arena);

        if (g && g->reads_body)
            explain_body(t, g->reads_body);
        if (g && (authz_restricts_body(g) & READS_MCP) && !t->has_shown_list &&
            gs_slice_ends(t->a->call.values[MCP_METHOD], GS_SLICE("/list"))) {
            step(t, "mcp",
                 "the list has only what this caller may use; explain a call of an item to see why "
                 "it is missing");
            t->has_shown_list = true;
        }
        ends[g ? explain_ruleset(t, g, *h) : REASON_NONE]++;
    }
    for (enum reason r = REASON_NONE; count > 0 && r < REASON_COUNT; r++)
        t->percents[r] += percent * ends[r] / count;
    t->percents[REASON_NO_ENDPOINT] += count == 0 ? percent : 0;
}

/* ---- calls to the address of a pod ---- */

#define NOT_PREDICTED "so the response cannot be predicted"

/* Returns true if the host is an address in the cluster, or a name such as db-0.db-headless, which
 * the cluster's DNS resolves to a pod. */
static bool
names_a_pod(const struct report *t)
{
    struct gs_slice rest = t->a->host_text, first;
    struct gs_addr ip;

    if (t->decision.to.service || t->routes || t->decision.refused == REASON_NO_POLICY)
        return false;
    if (gs_addr_parse_ip(&ip, rest))
        return cluster_contains(t->root->cluster, &ip);
    if (!gs_slice_cut(&rest, '.', &first) || rest.len == 0)
        return false;
    SNAPSHOT_EACH_SERVICE(s, t->root) {
        if (cluster_is_headless(t->root->cluster, s) &&
            snapshot_find(t->root, rest, s->port, t->from->ns).service == s)
            return true;
    }
    return false;
}

/* The clients of a headless Service call the address of a pod, so another Service of that pod may
 * decide about their calls (siblings.h). Returns true if that is so, after it has added a step. */
static bool
explain_sibling(struct report *t)
{
    const struct service *s = t->decision.to.service;
    const struct service *other = s && cluster_is_headless(t->root->cluster, s)
                                      ? siblings_find_other_policy(t->node->model, t->root, s)
                                      : NULL;

    if (other)
        step(t, "authz",
             gs_arena_printf(
                 t->a->arena,
                 "clients call the address of a pod, which is also in the Service %.*s. "
                 "The two Services have different policies, and either may apply, " NOT_PREDICTED,
                 GS_SLICE_FMT(other->name)));
    return other != NULL;
}

/* ---- the responses ---- */

/* Adds the outcome of `percent` of the requests, which are forwarded, to t->percents. The order is
 * the proxy's: first rewrites, then injected faults, then authorization. */
static void
predict_forward(struct report *t, const struct route_decision *d, double percent)
{
    const struct route_actions *a = d->rule ? d->rule->actions : NULL;
    double aborted = a ? percent * a->abort_share / SHARE_ALL : 0;
    struct head h = t->a->head;

    if (d->rule && d->service != d->to.service &&
        !explain_limits(t, rate_destination(t->root, d->service))) {
        t->percents[REASON_BUDGET] += percent;
        return;
    }
    if (!route_preview(d, &h, t->a->arena)) {
        t->percents[REASON_LINE_TOO_LONG] += percent;
        return;
    }
    t->percents[REASON_FAULT] += aborted;
    if (d->service->kind == SERVICE_HELD)
        step(t, "holder",
             "a holder applies the service's limits and policies, and chooses the target; run "
             "explain on a holder to see the targets");
    explain_rulesets(t, d->service, d->subset, &h, percent - aborted);
}

static void
predict(struct report *t, const struct route_decision *d, double percent)
{
    switch (d->action) {
    case ROUTE_REFUSE:
        t->percents[d->refused] += percent;
        break;
    case ROUTE_PASS_THROUGH:
        t->percents[pass_through_reason(t)] += percent;
        break;
    case ROUTE_FORWARD:
        predict_forward(t, d, percent);
        break;
    case ROUTE_SPLIT:
        GS_EACH(const struct route_backend, b, d->rule->backends, d->rule->backend_count) {
            struct route_decision followed = *d;

            route_follow(&t->query, b, &followed);
            if (b->weight > 0)
                predict(t, &followed, percent * (double)b->weight / (double)d->rule->weight_total);
        }
        break;
    case ROUTE_RESPOND:
    case ROUTE_ACCEPT_CONNECT:
        t->percents[REASON_NONE] += percent;
        break;
    }
}

static void
predict_all(struct report *t)
{
    if (explain_limits(t, t->decision.to))
        predict(t, &t->decision, 100);
    else
        t->percents[REASON_BUDGET] = 100;
}

/* Without an endpoint or a route, the kernel refuses the connection, and the proxy never gets the
 * request (features/capture/unserved.h). */
static void
explain_refusal(struct report *t)
{
    const struct service *s = t->decision.to.service;

    if (s && s->kind == SERVICE_MESH && !t->routes && t->percents[REASON_NO_ENDPOINT] > 0 &&
        t->node->config->kubernetes.enabled && !cluster_is_headless(t->root->cluster, s))
        step(t, "problem",
             "a pod gets \"connection refused\" instead of the response below, because the Service "
             "has no ready endpoint; such calls are not counted");
}

/* Writes one item of "answers". If `status` is 0, the item gets the usual status of the reason. */
static void
answer_json(struct report *t, double percent, enum reason r, unsigned status)
{
    const struct reason_info *info = reason_info(r);

    if (percent <= 0)
        return;
    json_obj(&t->j);
    json_kdouble(&t->j, "percent", percent);
    json_key(&t->j, "status");
    /* The service itself responds, so the status cannot be predicted. */
    if (r == REASON_NONE && status == 0) {
        json_nil(&t->j);
    } else {
        json_u64(&t->j, status > 0 ? status : info->status);
        if (r != REASON_NONE) {
            json_kstr(&t->j, "flag", info->flag);
            json_kstr(&t->j, "why", info->text);
        } else if (t->decision.rule) {
            json_kstr(&t->j, "why", "the response of the rule");
        } else {
            json_kstr(&t->j, "why", "the node accepts the tunnel, and routes the requests in it");
        }
    }
    json_obj_end(&t->j);
}

/* Returns the HTTP status for the requests that end with reason r, if the routing rule or the node
 * chooses one, as for an injected fault. Returns 0 if the status is the usual one for that reason,
 * or if the response comes from the service. */
static unsigned
status_of(const struct report *t, enum reason r)
{
    const struct route_decision *d = &t->decision;

    if (r == REASON_FAULT && d->rule && d->rule->actions)
        return d->rule->actions->abort_status;
    if (r == REASON_NONE && d->action == ROUTE_RESPOND)
        return route_response_status(d->rule, &t->a->head);
    return r == REASON_NONE && d->action == ROUTE_ACCEPT_CONNECT ? 200 : 0;
}

static void
answers_json(struct report *t)
{
    json_karr(&t->j, "answers");
    for (enum reason r = REASON_NONE; r < REASON_COUNT; r++)
        answer_json(t, t->percents[r], r, status_of(t, r));
    json_arr_end(&t->j);
}

/* Routes the request. Some headers may be filled only from the claims of a verified token, and not
 * by the client. Like the proxy, this function drops those headers, and then routes again. Returns
 * true if the request had one of them. */
static bool
decide(struct report *t, struct head *h)
{
    struct gs_slice plain =
        route_without_localhost(&t->query, gs_arena_bytes(t->a->arena, HOST_BYTES_MAX + 8));
    bool found = false;

    h->authority = plain.len > 0 ? plain : h->authority;
    route_decide(&t->query, &t->decision);
    for (; route_drop_claims(t->root, &t->decision, h); found = true)
        route_decide(&t->query, &t->decision);
    return found;
}

/* Writes the members of the response into the open object of j. */
static void
write_report(void *arg, struct json_out *j)
{
    struct question *q = GS_CONTAINER((struct explain_caller *)arg, struct question, from);
    struct node *n = q->node;
    struct asked *a = &q->asked;
    struct report t = { .j = *j,
                        .root = snapshot_current(n->hub),
                        .from = &snapshot_current(n->hub)->workloads->listeners[0].caller,
                        .node = n,
                        .a = a };
    struct model_runtime runtime = node_runtime(n);
    const struct route_decision *d = &t.decision;
    bool has_claims, is_pod;

    runtime.from = t.from = q->from.caller.name ? &q->from.caller : t.from;
    runtime.subset_for = route_subset_for;
    t.query =
        (struct route_query){ .root = t.root,
                              .head = &a->head,
                              .from = t.from,
                              .listener_port = n->proxy ? proxy_outbound_addr(n->proxy, 0).port : 0,
                              .is_ready = !n->proxy || proxy_is_ready(n->proxy) };
    t.query.sni = q->sni;
    t.query.is_bytes = q->has_sni || a->is_bytes;
    t.query.session = route_take_session(&a->head);
    has_claims = decide(&t, &a->head);
    t.routes = a->head.is_connect && d->action == ROUTE_FORWARD
                   ? snapshot_connection_routes(d->to.vhost, t.from->ns)
                   : d->to.routes;
    asked_json(&t);
    json_karr(&t.j, "explain");
    if (q->from.is_elsewhere)
        step(&t, "caller", explain_caller_text(&q->from));
    is_pod = names_a_pod(&t);
    if (is_pod)
        step(&t, "host",
             "this is an address in the cluster, or the name of a pod. Its policies depend on "
             "that address, " NOT_PREDICTED ": use the name of a Service");
    else
        explain_host(&t);
    if (has_claims)
        step(&t, "token",
             "the node drops the headers that a RequestAuthentication makes from claims, so rules "
             "and limits do not see them");
    if (t.routes && d->action != ROUTE_ACCEPT_CONNECT && d->refused != REASON_LOOP)
        explain_rules(&t, t.routes, d->rule_index, d->match_index);
    read_source(&t);
    t.tokens = authn_cache_new(0);
    if (!is_pod && !explain_sibling(&t))
        predict_all(&t);
    authn_cache_free(t.tokens);
    explain_refusal(&t);
    if (d->to.service || d->to.routes)
        explain_problems(&t, d->rule_index);
    json_arr_end(&t.j);
    if (d->to.service || d->to.routes) {
        json_key(&t.j, "route");
        explain_json(t.root, &d->to, d->rule ? (uint32_t)d->rule_index : UINT32_MAX, &runtime,
                     &t.j);
    }
    answers_json(&t);
    *j = t.j;
}

void
api_explain(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct question *q = gs_arena_zalloc(r->arena, sizeof(*q));

    if (!read_asked(c, r, &q->asked))
        return;
    assume_call(&q->asked);
    q->node = n;
    q->has_sni = admin_query(r, "sni", &q->sni);
    explain_caller_find(&q->from, n, c, r, write_report);
}
