/* explain.c - where a request would go, and why. It calls the functions of the data path
 * (snapshot_find, route_match) on the current snapshot. No request is sent or counted.
 *
 *     GET /api/v1/explain?method=GET&url=http://tools/x&header=x-experiment:%20promptv2
 *
 *     {"request": {...},
 *      "explain": [{"step": "host" | "egress" | "rule" | "limit" | "authz" | "problem" | "try",
 *                   "text": ...}, ...],
 *      "route": explain_json() of the service and rule,
 *      "answers": [{"percent": 90, "status": null},
 *                  {"percent": 10, "status": 503, "flag": "UH", "why": ...}]} */
#include <gossamer/authz.h>
#include <gossamer/head.h>
#include <gossamer/base/json_out.h>
#include <gossamer/proxy.h>
#include <gossamer/trust.h>

#include "mesh/api/check/check_parts.h"
#include "mesh/api/server.h"
#include "mesh/config/config.h"
#include "mesh/node/node.h"
#include "mesh/node/services.h"

#define NEAR_SHOWN_MAX 3
#define VALUE_SHOWN_MAX 80

struct asked {
    struct head head;
    struct field fields[HEAD_FIELDS_MAX];
    char host[HOST_BYTES_MAX + 1];
    struct gs_slice host_text;
    uint16_t port;
    struct gs_arena *arena;
};

struct report { /* the response */
    struct json_out j;
    const struct snapshot *root;
    const struct caller *from;
    const struct asked *a;
    struct host_target to;
    const struct node *node;
    struct authz_source source;
    struct gs_slice domain;
    double denied;                  /* percent of the requests */
    char last_authz[3][AUTHZ_TEXT]; /* most instances decide alike, which is shown once */
};

/* ---- the request ---- */

static bool
bad(struct admin_call *c, const char *hint, const char *text)
{
    admin_error(c, 400, "GS0400", hint, "%s", text);
    return false;
}

static bool
read_url(struct admin_call *c, const struct admin_request *r, struct asked *a)
{
    struct gs_slice url;
    size_t len = 0, end = 0;

    if (!admin_query(r, "url", &url))
        return bad(c, NULL, "url is missing: ?url=http://SERVICE/PATH");
    a->head.target = url; /* as it is sent to a proxy */
    if (gs_slice_starts(url, GS_SLICE("https://")))
        return bad(c, "use http://", "the node cannot route https requests");
    if (gs_slice_starts(url, GS_SLICE("http://")))
        url = gs_slice_from(url, 7);
    while (end < url.len && !strchr("/?#", url.ptr[end]))
        end++;
    a->head.authority = gs_slice_head(url, end);
    url = gs_slice_from(url, end);
    end = gs_slice_find(url, '#') < 0 ? url.len : (size_t)gs_slice_find(url, '#');
    url = gs_slice_head(url, end);
    if (url.len == 0 || url.ptr[0] != '/')
        url = gs_slice_str(gs_arena_printf(r->arena, "/%.*s", GS_SLICE_FMT(url)));
    a->head.path = url;
    if (!head_split_authority(a->head.authority, a->host, &len, &a->port))
        return bad(c, NULL, "url has no valid host: ?url=http://SERVICE[:PORT]/PATH");
    a->host_text = gs_slice(a->host, len);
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
        return bad(c, NULL, "there are more than 100 headers");
    f = (struct field){ .name = gs_slice_trim(gs_slice_head(text, (size_t)colon)),
                        .value = gs_slice_trim(gs_slice_from(text, (size_t)colon + 1)) };
    f.id = field_id_of(f.name);
    if (f.id == FIELD_HOST)
        return bad(c, NULL, "omit the Host header: the URL has the host");
    a->fields[a->head.count++] = f;
    return true;
}

static bool
read_asked(struct admin_call *c, const struct admin_request *r, struct asked *a)
{
    struct gs_slice rest = r->query;
    struct gs_slice part;

    *a = (struct asked){ .head = { .method = GS_SLICE("GET"), .is_request = true },
                         .arena = r->arena };
    a->head.fields = a->fields;
    (void)admin_query(r, "method", &a->head.method);
    if (!read_url(c, r, a))
        return false;
    while (gs_slice_cut(&rest, '&', &part)) {
        if (gs_slice_starts(part, GS_SLICE("header=")) &&
            !read_header(c, a, admin_percent_decode(r->arena, gs_slice_from(part, 7))))
            return false;
    }
    return true;
}

static void
asked_json(struct report *t)
{
    const struct head *h = &t->a->head;

    json_key(&t->j, "request");
    json_obj(&t->j);
    json_kslice(&t->j, "method", h->method);
    json_kslice(&t->j, "host", t->a->host_text);
    json_ku64(&t->j, "port", t->a->port);
    json_kslice(&t->j, "path", h->path);
    json_key(&t->j, "headers");
    json_arr(&t->j);
    for (size_t i = 0; i < h->count; i++) {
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

/* ---- the caller ---- */

/* ?from=[NS/]SERVICE. It has the labels that all of its instances on this node have. */
static const struct caller *
read_caller(const struct report *t, const struct admin_request *r)
{
    struct caller *c = gs_arena_zalloc(r->arena, sizeof(*c));
    struct gs_slice name;

    if (!admin_query(r, "from", &name))
        return t->from;
    c->ns = t->from->ns;
    if (gs_slice_find(name, '/') >= 0)
        (void)gs_slice_cut(&name, '/', &c->ns);
    *c = workload_table_named(t->root->workloads, c->ns, name, r->arena);
    return c;
}

/* ---- the host ---- */

/* A service with this host on another port, or one with a similar name. */
static const char *
near_service(const struct report *t)
{
    const struct asked *a = t->a;
    unsigned best = a->host_text.len <= 3 ? 2 : 3;
    const char *near = NULL;

    for (uint32_t i = 0; i < t->root->service_count; i++) {
        const struct service *s = t->root->services[i];
        unsigned distance;

        if (!s)
            continue;
        if (snapshot_find(t->root, a->host_text, s->port, t->from->ns).service == s)
            return gs_arena_printf(a->arena, "did you mean port %u: http://%.*s:%u?", s->port,
                                   GS_SLICE_FMT(a->host_text), s->port);
        distance = gs_slice_distance(s->name, a->host_text, 2);
        if (distance >= best) {
            struct gs_slice whole = gs_slice_str(
                gs_arena_printf(a->arena, "%.*s.%.*s", GS_SLICE_FMT(s->name), GS_SLICE_FMT(s->ns)));

            distance = gs_slice_distance(whole, a->host_text, 2);
        }
        if (distance >= best)
            continue;
        best = distance;
        near = gs_arena_printf(a->arena, "did you mean http://%.*s.%.*s:%u?", GS_SLICE_FMT(s->name),
                               GS_SLICE_FMT(s->ns), s->port);
    }
    return near;
}

/* `policy` without its version: "VirtualService ai/tools". */
static struct gs_slice
policy_name(const struct route_table *t)
{
    ptrdiff_t blank = gs_slice_rfind(t->policy, ' ');

    return blank > 0 ? gs_slice_head(t->policy, (size_t)blank) : t->policy;
}

/* The result for a host that is no service. A name without a dot counts as a mistyped service. */
static enum reason
unknown_host_reason(const struct report *t)
{
    struct gs_slice host = t->a->host_text;

    if (!egress_is_wanted(&t->a->head) ||
        (gs_slice_find(host, '.') < 0 && gs_slice_find(host, ':') < 0 &&
         !gs_slice_eq(host, GS_SLICE("localhost"))))
        return REASON_NO_ROUTE;
    return t->root->settings.egress_denied ? REASON_EGRESS : REASON_NONE;
}

static void
tell_host(struct report *t)
{
    const struct service *s = t->to.service;
    const struct route_table *routes = t->to.routes;
    const struct asked *a = t->a;
    const char *near;

    if (!s && !routes) {
        near = near_service(t);
        step(t, "host",
             gs_arena_printf(a->arena, "there is no service \"%.*s\" on port %u: %s",
                             GS_SLICE_FMT(a->host_text), a->port,
                             near ? near : "gossamer services lists them"));
        if (egress_is_wanted(&a->head))
            step(t, "egress",
                 t->root->settings.egress_denied
                     ? "deny: a proxy request gets 403; one with only a Host header gets 404"
                     : "allow: a proxy request leaves the mesh; one with only a Host header gets "
                       "404");
        return;
    }
    near = gs_arena_printf(a->arena, "%s%.*s", routes ? "routed by " : "without a VirtualService",
                           routes ? (int)policy_name(routes).len : 0,
                           routes ? policy_name(routes).ptr : "");
    step(t, "host",
         s ? gs_arena_printf(a->arena, "\"%.*s\" on port %u is service %.*s.%.*s:%u, %s",
                             GS_SLICE_FMT(a->host_text), a->port, GS_SLICE_FMT(s->name),
                             GS_SLICE_FMT(s->ns), s->port, near)
           : gs_arena_printf(a->arena, "\"%.*s\" on port %u is no service, but %s",
                             GS_SLICE_FMT(a->host_text), a->port, near));
}

/* ---- the rules ---- */

/* Would the request match if this were the only condition? Calls the data path. */
static bool
holds(const struct report *t, const struct route_match *m)
{
    const struct route_rule rule = { .matches = m, .match_count = 1 };
    const struct route_table table = { .rules = &rule, .rule_count = 1 };
    int which;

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
    ptrdiff_t query = gs_slice_find(t->a->head.path, '?');
    struct gs_slice path =
        query < 0 ? t->a->head.path : gs_slice_head(t->a->head.path, (size_t)query);

    return gs_arena_printf(t->a->arena, "path \"%.*s\" %s \"%.*s\"", shown(path), path.ptr,
                           condition(m), shown(m->text), m->text.ptr);
}

static const char *
field_reason(struct report *t, const struct field_match *m)
{
    const char *what = m->name.ptr; /* snapshot.h: "?v", ":method" or a header */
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

/* The first condition that the request does not meet. */
static const char *
match_reason(struct report *t, const struct route_match *m)
{
    const struct route_match uri = { .uri = m->uri };

    if (m->other.len > 0)
        return gs_arena_printf(t->a->arena, "it is for %.*s", GS_SLICE_FMT(m->other));
    if (!holds(t, &uri))
        return uri_reason(t, &m->uri);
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
tell_unmatched(struct report *t, const struct route_rule *r, uint32_t index)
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
tell_rules(struct report *t, int rule, int match)
{
    const struct route_table *r = t->to.routes;
    uint32_t earlier = rule < 0 ? r->rule_count : (uint32_t)rule;

    for (uint32_t i = 0; i < earlier; i++)
        tell_unmatched(t, &r->rules[i], i);
    if (rule < 0)
        step(t, "rule", r->rule_count > 0 ? "no rule matches" : "the VirtualService has no rules");
    else if (r->gateway_api)
        step(t, "rule",
             gs_arena_printf(t->a->arena, "%s is the most specific match",
                             rule_name(t, &r->rules[rule], (uint32_t)rule)));
    else if (match < 0)
        step(t, "rule",
             gs_arena_printf(t->a->arena, "%s matches every request",
                             rule_name(t, &r->rules[rule], (uint32_t)rule)));
    else
        step(t, "rule",
             gs_arena_printf(t->a->arena, "%s matches (match %d)",
                             rule_name(t, &r->rules[rule], (uint32_t)rule), match));
}

static void
tell_limits(struct report *t)
{
    for (uint32_t i = 0; t->to.vhost && i < t->to.vhost->limit_count; i++) {
        const struct rate_limit *l = &t->to.vhost->limits[i];

        if (rate_applies(l, t->from, t->to.routes, &t->a->head))
            step(t, "limit",
                 gs_arena_printf(t->a->arena, "%s, on each node; further ones get 429",
                                 l->text.ptr));
    }
}

/* Shares of the requests that have no healthy endpoint, and what to do. */
static void
tell_problems(struct report *t, int rule)
{
    struct check_share at = { .rule = 0 };

    while (check_next_share(t->root, &t->to, t->from->ns, &at)) {
        if (t->to.routes && at.rule != (uint32_t)rule)
            continue;
        step(t, "problem", at.text);
        step(t, "try", at.hint);
    }
}

/* ---- authorization ---- */

#define GUARDS_MAX 64 /* instances of a subset that are examined */

static void
read_source(struct report *t)
{
    struct trust *trust = t->node->proxy ? proxy_trust(t->node->proxy) : NULL;
    const struct credentials *own = trust ? trust->credentials[trust->level] : NULL;

    t->source.addr = t->root->settings.address;
    if (own) {
        t->source.principal = gs_slice_str(credentials_principal(
            own, t->from->name, gs_arena_bytes(t->a->arena, SPIFFE_ID_MAX + 1)));
        t->domain = gs_arena_copy(t->a->arena, gs_slice_str(credentials_domain(own)));
    }
    trust_unref(trust);
}

/* Returns the share of the instances that deny the request. */
static double
explain_guards(struct report *t, const struct service *s, const struct subset *of,
               const struct head *h)
{
    uint32_t count = of->count < GUARDS_MAX ? of->count : GUARDS_MAX, denied = 0;
    struct gs_arena arena;

    gs_arena_init(&arena, NULL, 0, 4096);
    for (uint32_t i = 0; i < count; i++, gs_arena_reset(&arena)) {
        const struct authz_guard *g = model_guard(t->node->model, s, of->endpoints[i], &arena);
        struct authz_decision d = g ? authz_decide(g, &t->source, t->domain, h)
                                    : (struct authz_decision){ .audit = NULL };
        const struct authz_verdict all[] = { d.enforced, d.dry_run, { AUTHZ_AUDITED, d.audit } };
        char text[AUTHZ_TEXT];

        denied += d.enforced.result != AUTHZ_ALLOWED;
        for (size_t k = 0; k < GS_COUNT(all); k++) {
            if (all[k].by &&
                strcmp(authz_describe(g, all[k], &t->source, text), t->last_authz[k]) != 0)
                step(t, "authz", memcpy(t->last_authz[k], text, sizeof(text)));
        }
    }
    gs_arena_fini(&arena);
    return count > 0 ? (double)denied / count : 0;
}

static void
explain_authorization(struct report *t, int rule, int match)
{
    const struct route_rule *r = rule < 0 ? NULL : &t->to.routes->rules[rule];

    read_source(t);
    if (t->to.service && !t->to.routes)
        t->denied = 100 * explain_guards(t, t->to.service, &t->to.service->subsets[SUBSET_ALL],
                                         &t->a->head);
    for (uint32_t i = 0; r && i < r->backend_count; i++) {
        const struct route_backend *b = &r->backends[i];
        const struct service *s = snapshot_service(t->root, b->service);
        struct head h = t->a->head;

        if (!s || b->subset >= s->subset_count || b->weight == 0)
            continue;
        rule_preview(r, match, b, &h, t->a->arena);
        t->denied += 100.0 * (double)b->weight / (double)r->weight_total *
                     explain_guards(t, s, &s->subsets[b->subset], &h);
    }
}

/* ---- the responses ---- */

/* status 0: that of the reason. */
static void
answer_json(struct report *t, double percent, enum reason r, unsigned status)
{
    const struct reason_info *info = reason_info(r);

    if (percent <= 0)
        return;
    json_obj(&t->j);
    json_kdouble(&t->j, "percent", percent);
    json_key(&t->j, "status");
    if (r == REASON_NONE && status == 0) { /* the response of the service */
        json_nil(&t->j);
    } else {
        json_u64(&t->j, status > 0 ? status : info->status);
        if (r != REASON_NONE)
            json_kstr(&t->j, "flag", info->flag);
        json_kstr(&t->j, "why", r == REASON_NONE ? "the response of the rule" : info->text);
    }
    json_obj_end(&t->j);
}

static bool
usable(const struct report *t, const struct route_backend *b)
{
    const struct service *s = snapshot_service(t->root, b->service);

    return s && b->subset < s->subset_count && s->subsets[b->subset].count > 0;
}

static void
shares_json(struct report *t, const struct route_rule *r)
{
    const struct route_actions *a = r->actions;
    double aborted = a ? (double)a->abort_share / SHARE_ALL : 0, left = 1 - aborted;
    double forwarded = 0, refused = 0, invalid = r->backend_count == 0 ? 100 : 0;

    if (a && a->status > 0) {
        answer_json(t, 100, REASON_NONE, a->status);
        return;
    }
    for (uint32_t i = 0; i < r->backend_count; i++) {
        double share = 100.0 * (double)r->backends[i].weight / (double)r->weight_total;

        if (usable(t, &r->backends[i]))
            forwarded += share;
        else if (t->to.routes->gateway_api && r->backends[i].service == NO_ID)
            invalid += share;
        else
            refused += share;
    }
    answer_json(t, left * (forwarded - t->denied), REASON_NONE, 0);
    answer_json(t, left * t->denied, REASON_DENIED, 0);
    answer_json(t, left * refused, REASON_NO_ENDPOINT, 0);
    answer_json(t, invalid, REASON_NO_BACKEND, 0);
    answer_json(t, 100 * aborted, REASON_FAULT, a ? a->abort_status : 0);
}

static void
answers_json(struct report *t, int rule)
{
    const struct service *s = t->to.service;

    json_key(&t->j, "answers");
    json_arr(&t->j);
    if (rule >= 0)
        shares_json(t, &t->to.routes->rules[rule]);
    else if (!s && !t->to.routes)
        answer_json(t, 100, unknown_host_reason(t), 0);
    else if (t->to.routes)
        answer_json(t, 100, REASON_NO_ROUTE, 0);
    else
        answer_json(t, 100 - t->denied,
                    s->subsets[SUBSET_ALL].count > 0 ? REASON_NONE : REASON_NO_ENDPOINT, 0);
    if (rule < 0)
        answer_json(t, t->denied, REASON_DENIED, 0);
    json_arr_end(&t->j);
}

void
api_explain(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct asked a;
    struct report t = { .root = snapshot_current(n->hub),
                        .from = &snapshot_current(n->hub)->workloads->listeners[0].caller,
                        .node = n,
                        .a = &a };
    struct model_runtime runtime = node_runtime(n);
    int rule = -1, match = -1;
    struct gs_buf out;

    if (!read_asked(c, r, &a))
        return;
    t.from = read_caller(&t, r);
    t.to = snapshot_find(t.root, a.host_text, a.port, t.from->ns);
    if (t.to.routes)
        rule = route_match(t.to.routes, t.from, &a.head, &match);
    gs_buf_init(&out, 16u << 20);
    json_init(&t.j, &out);
    json_obj(&t.j);
    asked_json(&t);
    json_key(&t.j, "explain");
    json_arr(&t.j);
    tell_host(&t);
    if (t.to.routes)
        tell_rules(&t, rule, match);
    tell_limits(&t);
    explain_authorization(&t, rule, match);
    if (t.to.service || t.to.routes)
        tell_problems(&t, rule);
    json_arr_end(&t.j);
    if (t.to.service || t.to.routes) {
        json_key(&t.j, "route");
        explain_json(t.root, &t.to, rule < 0 ? UINT32_MAX : (uint32_t)rule, &runtime, &t.j);
    }
    answers_json(&t, rule);
    json_obj_end(&t.j);
    admin_reply_json(c, 200, &out);
}
