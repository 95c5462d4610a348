/* rule.c - what a rule does with a request and its response, besides choosing a destination: edits,
 * redirects, responses of its own, and CORS (the fetch standard, 3.2). */
#include "proxy/route/rule.h"

#include <stdio.h>

#include <gossamer/base/buf.h>
#include <gossamer/limits/http.h>

#include "proxy/exchange/begin.h"
#include "proxy/route/match.h"
#include "proxy/route/secrets.h"

/* ---- headers ---- */

/* Does an edit of the header `wanted` apply to `name`? In a request, an edit of x-user also applies
 * to x_user, which a server could take for it. But a rule that names x_user means only that
 * spelling. */
static bool
names_header(struct gs_slice wanted, const struct head *h, struct gs_slice name)
{
    if (gs_slice_eq_nocase(wanted, name))
        return true;
    return h->is_request && field_names_alike(wanted, name) && gs_slice_find(wanted, '_') < 0 &&
           gs_slice_find(wanted, '.') < 0;
}

static bool
is_replaced(const struct header_edits *e, const struct head *h, struct gs_slice name)
{
    return GS_ANY(i, e->removed_count, names_header(e->removed[i], h, name)) ||
           GS_ANY(i, e->set_count, names_header(e->set[i].name, h, name));
}

/* Returns the value of the first header in `names` that is present. "a?b" means a, or else b. */
static struct gs_slice
first_header(const struct head *h, struct gs_slice names)
{
    struct gs_slice name, value;

    for (size_t at = 0; gs_slice_cut(&names, '?', &name); at = 0) {
        if (route_value(h, name, &at, &value))
            return value;
    }
    return GS_SLICE("");
}

struct editing {
    const struct head *request, *response; /* before the edits; response: may be NULL */
    struct gs_arena *arena;
    size_t room_bytes; /* what is left for values with variables, whose size the client controls */
};

/* Replaces the variables in a header's value. The result is empty if it would be too long. */
static struct gs_slice
expand(struct editing *e, const struct header_value *v)
{
    struct gs_slice value = GS_SLICE_NONE;
    GS_BUF_LOCAL(b, HEAD_BYTES_MAX);

    for (const struct value_part *p = v->parts; p < v->parts + v->part_count; p++) {
        if (p->source == VALUE_LITERAL)
            (void)gs_buf_put_slice(&b, p->text);
        else if (p->source == VALUE_OF_REQUEST)
            (void)gs_buf_put_slice(&b, first_header(e->request, p->text));
        else if (p->source == VALUE_OF_PROTOCOL && e->request->http2)
            (void)gs_buf_put_str(&b, "HTTP/2");
        else if (p->source == VALUE_OF_PROTOCOL)
            (void)gs_buf_printf(&b, "HTTP/1.%u", e->request->minor);
        else if (p->source == VALUE_OF_RESPONSE && e->response)
            (void)gs_buf_put_slice(&b, first_header(e->response, p->text));
        else if (e->response)
            (void)gs_buf_printf(&b, "%u", e->response->status);
    }
    if (!b.failed && b.len > 0 && b.len <= e->room_bytes)
        value = gs_arena_copy(e->arena, gs_buf_slice(&b));
    e->room_bytes -= value.len;
    return value;
}

/* The texts are copied, because a response may outlive the snapshot. */
static void
put_headers(struct head *h, const struct header_value *values, uint32_t count, struct editing *e)
{
    GS_EACH(const struct header_value, v, values, count) {
        struct gs_slice value;

        if (v->parts)
            value = expand(e, v);
        else if (v->is_secret)
            value = gs_arena_copy_secret(e->arena, v->value);
        else
            value = gs_arena_copy(e->arena, v->value);
        if (v->parts && value.len == 0)
            continue; /* an empty value adds no header, as in Envoy */
        if (h->is_request && gs_slice_eq(v->name, GS_SLICE("host")))
            h->authority = value;
        else
            h->fields[h->count++] = (struct field){ .name = gs_arena_copy(e->arena, v->name),
                                                    .value = value,
                                                    .id = field_id_of(v->name) };
    }
}

/* `request` is the request that h responds to, or h itself if that is a request. */
void
rule_edit_headers(struct head *h, const struct head *request, const struct header_edits *e,
                  struct gs_arena *arena)
{
    struct editing editing;
    struct head before;

    if (!e)
        return;
    before = *h;
    editing = (struct editing){ h == request ? &before : request, h == request ? NULL : &before,
                                arena, HEAD_BYTES_MAX };
    h->fields = gs_arena_alloc(arena, (before.count + e->set_count + e->added_count + 1) *
                                          sizeof(*h->fields));
    h->count = 0;
    for (size_t i = 0; i < before.count; i++) {
        if (!is_replaced(e, h, before.fields[i].name))
            h->fields[h->count++] = before.fields[i];
    }
    put_headers(h, e->set, e->set_count, &editing);
    put_headers(h, e->added, e->added_count, &editing);
}

/* ---- requests ---- */

/* How much of the path did the match compare? A rule without a condition for the path has the
 * prefix "/", as in Istio. */
static size_t
matched_bytes(const struct route_match *m, struct gs_slice path)
{
    size_t whole = gs_slice_before(path, '?').len;

    if (m && (m->uri.kind == MATCH_PREFIX || m->uri.kind == MATCH_SEGMENTS))
        return m->uri.text.len < whole ? m->uri.text.len : whole;
    if (m && (m->uri.kind == MATCH_EXACT || m->uri.kind == MATCH_REGEX))
        return whole;
    return whole > 0 ? 1 : 0;
}

static struct gs_slice
join_path(struct gs_slice first, struct gs_slice rest, struct gs_arena *arena)
{
    bool rooted = gs_slice_starts(first.len > 0 ? first : rest, GS_SLICE("/"));

    if (gs_slice_ends(first, GS_SLICE("/")) && gs_slice_starts(rest, GS_SLICE("/")))
        rest = gs_slice_from(rest, 1); /* avoid "//x" when "/" replaces "/api" in "/api/x" */
    return GS_ARENA_SLICE(arena, "%s%.*s%.*s", rooted ? "" : "/", GS_SLICE_FMT(first),
                          GS_SLICE_FMT(rest));
}

/* Returns the path after the rule's rewrite, or an empty slice if a regex makes it too long. */
static struct gs_slice
changed_path(const struct exchange_route *r, struct gs_slice path, struct gs_arena *arena)
{
    const struct route_actions *a = r->rule->actions;
    struct gs_slice query;
    GS_BUF_LOCAL(b, HEAD_LINE_MAX);
    ptrdiff_t mark;

    if (a->path_change == PATH_KEPT)
        return path;
    path = route_matched_path(r->match, path, arena);
    mark = gs_slice_find(path, '?');
    query = gs_slice_from(path, mark < 0 ? path.len : (size_t)mark);
    if (a->path_change == PATH_MATCHED)
        return join_path(a->path, gs_slice_from(path, matched_bytes(r->match, path)), arena);
    if (a->path_change == PATH_WHOLE)
        return join_path(a->path, gs_slice_find(a->path, '?') < 0 ? query : GS_SLICE(""), arena);
    (void)gs_replace_all(a->replace,
                         mark == 0 ? GS_SLICE("/") : gs_slice_head(path, path.len - query.len), &b);
    if (b.failed)
        return GS_SLICE_NONE;
    return join_path(b.len > 0 ? gs_buf_slice(&b) : GS_SLICE("/"), query, arena);
}

bool
rule_edit_request(const struct exchange_route *r, struct head *h, struct gs_arena *arena)
{
    const struct route_actions *a = r->rule ? r->rule->actions : NULL;
    struct gs_slice path;

    /* Remove the caller's credentials first, before the rule can copy them or set its own. */
    if (r->foreign)
        secrets_remove(h, arena);
    if (r->backend)
        rule_edit_headers(h, h, r->backend->edits[EDIT_REQUEST], arena);
    if (a)
        rule_edit_headers(h, h, a->edits[EDIT_REQUEST], arena);
    /* The Host is copied, because the access log outlives the rule. */
    if (a && a->authority.len > 0)
        h->authority = gs_arena_copy(arena, a->authority);
    if (!a)
        return true;
    path = changed_path(r, h->path, arena);
    if (path.len > 0)
        h->path = path;
    return path.len > 0;
}

/* ---- CORS ---- */

static bool
allows_origin(const struct cors_policy *p, struct gs_slice origin)
{
    return GS_ANY(i, p->origin_count, route_text_matches(&p->origins[i], origin));
}

bool
rule_allows_origin(const struct route_rule *r, struct gs_slice origin)
{
    return r && r->actions && r->actions->cors && allows_origin(r->actions->cors, origin);
}

/* The value of Origin, if the policy allows it. */
static struct gs_slice
allowed_origin(const struct cors_policy *p, const struct head *request)
{
    const struct field *origin = p ? head_find(request, GS_SLICE("origin")) : NULL;

    return origin && allows_origin(p, origin->value) ? origin->value : GS_SLICE_NONE;
}

static bool
is_preflight(const struct cors_policy *p, const struct head *request)
{
    if (!p || !gs_slice_eq(request->method, GS_SLICE("OPTIONS")) ||
        !head_find(request, GS_SLICE("access-control-request-method")))
        return false;
    return allowed_origin(p, request).len > 0 ||
           (p->answers_all && head_find(request, GS_SLICE("origin")));
}

/* Returns the list of allowed methods or headers. Browsers take "*" literally in requests with
 * credentials, so it is replaced by what the preflight request asks for. */
static struct gs_slice
allowed(struct gs_slice list, const struct head *request, const char *asked)
{
    return gs_slice_eq(list, GS_SLICE("*")) ? first_header(request, gs_slice_str(asked)) : list;
}

/* Fills `out` with the CORS headers, and returns their number. That is 0 if the origin is not
 * allowed. */
static uint32_t
cors_headers(const struct cors_policy *p, const struct head *request, bool preflight,
             struct header_value out[6])
{
    const struct label all[] = {
        { GS_SLICE("access-control-allow-origin"), allowed_origin(p, request) },
        { GS_SLICE("access-control-allow-credentials"),
          p->credentials ? GS_SLICE("true") : GS_SLICE_NONE },
        { GS_SLICE("access-control-expose-headers"), p->exposed },
        { GS_SLICE("access-control-allow-methods"),
          preflight ? allowed(p->methods, request, "access-control-request-method")
                    : GS_SLICE_NONE },
        { GS_SLICE("access-control-allow-headers"),
          preflight ? allowed(p->headers, request, "access-control-request-headers")
                    : GS_SLICE_NONE },
        { GS_SLICE("access-control-max-age"), preflight ? p->max_age : GS_SLICE_NONE },
    };
    uint32_t count = 0;

    for (size_t i = 0; i < GS_COUNT(all) && all[0].value.len > 0; i++) {
        if (all[i].value.len > 0)
            out[count++] = (struct header_value){ .name = all[i].name, .value = all[i].value };
    }
    return count;
}

/* ---- responses ---- */

static bool
varies_by(const struct head *h, struct gs_slice name)
{
    struct gs_slice rest, item;

    for (size_t at = 0; route_value(h, GS_SLICE("vary"), &at, &rest);) {
        while (gs_slice_cut(&rest, ',', &item)) {
            if (gs_slice_eq_nocase(gs_slice_trim(item), name))
                return true;
        }
    }
    return false;
}

/* Adds the header's name to Vary, so that no cache gives this response to a request with another
 * value. */
static void
vary_by(struct head *h, struct gs_slice name, struct gs_arena *arena)
{
    const struct header_value vary = { GS_SLICE("vary"), name };

    if (name.len > 0 && name.ptr[0] != ':' && !varies_by(h, name))
        rule_edit_headers(h, NULL, &(struct header_edits){ .added = &vary, .added_count = 1 },
                          arena);
}

/* Adds the request headers that these values are made from to Vary. Request and trace ids are left
 * out: they differ for each request, so nothing could be cached. */
static void
vary_by_variables(struct head *h, const struct header_value *values, uint32_t count,
                  struct gs_arena *arena)
{
    for (const struct header_value *v = values; count > 0; v++, count--) {
        for (uint32_t i = 0; i < v->part_count; i++) {
            struct gs_slice names = v->parts[i].text, name;

            while (v->parts[i].source == VALUE_OF_REQUEST && gs_slice_cut(&names, '?', &name)) {
                if (!gs_slice_eq(name, GS_SLICE("x-request-id")) &&
                    !gs_slice_eq(name, GS_SLICE("traceparent")))
                    vary_by(h, name, arena);
            }
        }
    }
}

static void
edit_response(struct head *h, const struct head *request, const struct header_edits *e,
              struct gs_arena *arena)
{
    if (!e)
        return;
    rule_edit_headers(h, request, e, arena);
    vary_by_variables(h, e->set, e->set_count, arena);
    vary_by_variables(h, e->added, e->added_count, arena);
}

void
rule_edit_response(const struct exchange_route *r, const struct head *request, struct head *h,
                   struct gs_arena *arena)
{
    const struct route_actions *a = r->rule ? r->rule->actions : NULL;
    struct header_value cors[6];
    struct header_edits e = { .set = cors };

    if (r->backend)
        edit_response(h, request, r->backend->edits[EDIT_RESPONSE], arena);
    if (!a)
        return;
    edit_response(h, request, a->edits[EDIT_RESPONSE], arena);
    if (!a->cors)
        return;
    /* Vary is needed even if the request has no Origin (the fetch standard, 3.2.5). */
    vary_by(h, GS_SLICE("Origin"), arena);
    e.set_count = cors_headers(a->cors, request, false, cors);
    if (e.set_count > 0)
        rule_edit_headers(h, request, &e, arena);
}

bool
rule_answers_preflight(const struct route_rule *r, const struct head *request)
{
    return r->actions && is_preflight(r->actions->cors, request);
}

bool
rule_responds(const struct route_rule *r, const struct head *request)
{
    return r->actions && (r->actions->status > 0 || rule_answers_preflight(r, request));
}

unsigned
route_response_status(const struct route_rule *r, const struct head *request)
{
    return is_preflight(r->actions->cors, request) ? 200 : r->actions->status;
}

/* Without a port, `authority` is returned as it is. */
static struct gs_slice
without_port(struct gs_slice authority)
{
    ptrdiff_t colon = gs_slice_rfind(authority, ':');

    return colon > 0 && gs_slice_find(gs_slice_from(authority, (size_t)colon), ']') < 0
               ? gs_slice_head(authority, (size_t)colon)
               : authority;
}

/* Returns the URL for a redirect. Any part that the rule does not set is taken from the request. A
 * scheme's default port is left out, and port 80 of the request is not carried over to another
 * scheme. If the client has called a port of this node, the URL keeps that port as long as it leads
 * to the same service. */
static struct gs_slice
redirect_target(const struct exchange_route *r, const struct head *request, struct gs_arena *arena)
{
    const struct route_actions *a = r->rule->actions;
    struct gs_slice scheme = a->to_scheme.len > 0 ? a->to_scheme : GS_SLICE("http");
    struct gs_slice host = a->to_authority.len > 0 ? a->to_authority : request->authority;
    struct gs_slice path = changed_path(r, request->path, arena);
    bool secure = gs_slice_eq(scheme, GS_SLICE("https"));
    uint16_t to_port = a->to_service_port ? r->service_port : a->to_port;
    char port[8] = "";
    bool keeps_port = r->called.len > 0 && gs_slice_eq(scheme, GS_SLICE("http")) &&
                      (to_port == 0 || to_port == r->service_port);
    bool stays =
        keeps_port && (a->to_authority.len == 0 ||
                       gs_slice_eq_nocase(a->to_authority, without_port(request->authority)));

    if (stays)
        host = r->called;
    else if (to_port > 0 || gs_slice_ends(host, GS_SLICE(":80")) || gs_slice_eq(host, r->called))
        host = without_port(host);
    if (!stays && to_port > 0 && to_port != (secure ? 443 : 80))
        (void)snprintf(port, sizeof(port), ":%u", to_port);
    return GS_ARENA_SLICE(arena, "%.*s://%.*s%s%s%.*s", GS_SLICE_FMT(scheme), GS_SLICE_FMT(host),
                          port, path.ptr[0] == '/' ? "" : "/", GS_SLICE_FMT(path));
}

struct rule_response
rule_response(const struct exchange_route *r, const struct head *request, struct gs_slice id,
              struct gs_arena *arena)
{
    const struct route_actions *a = r->rule->actions;
    bool preflight = is_preflight(a->cors, request);
    struct header_value headers[7];
    struct header_edits e = { .set = headers };
    struct head h = { .status = route_response_status(r->rule, request),
                      .framing = request->is_head ? FRAMING_NONE : FRAMING_LENGTH,
                      .has_length = true,
                      .length = preflight ? 0 : a->body.len };

    GS_ASSERT(h.status >= 200);
    if (preflight)
        e.set_count = cors_headers(a->cors, request, true, headers);
    else if (a->redirects)
        headers[e.set_count++] =
            (struct header_value){ .name = GS_SLICE("location"),
                                   .value = redirect_target(r, request, arena) };
    else if (a->body.len > 0)
        headers[e.set_count++] = (struct header_value){ .name = GS_SLICE("content-type"),
                                                        .value = GS_SLICE("text/plain") };
    if (id.len > 0)
        headers[e.set_count++] =
            (struct header_value){ .name = GS_SLICE("x-request-id"), .value = id };
    if (h.status == 204 || h.status == 304) {
        h.framing = FRAMING_NONE;
        h.has_length = false;
    }
    h.phrase = gs_slice_str(status_phrase(h.status));
    rule_edit_headers(&h, request, &e, arena);
    if (preflight)
        vary_by(&h,
                GS_SLICE("Origin, Access-Control-Request-Method, Access-Control-Request-Headers"),
                arena);
    return (struct rule_response){ h, preflight ? GS_SLICE_NONE : a->body, preflight };
}

/* ---- faults ---- */

bool
rule_is_hit(struct gs_rng *rng, uint32_t share)
{
    return share > 0 && gs_rng_below(rng, SHARE_ALL) < share;
}

struct rule_fault
rule_fault(const struct route_rule *r, struct gs_rng *rng)
{
    const struct route_actions *a = r ? r->actions : NULL;
    struct rule_fault f = { 0 };

    if (!a)
        return f;
    if (rule_is_hit(rng, a->delay_share))
        f.delay_ms = a->delay_ms;
    if (rule_is_hit(rng, a->abort_share))
        f.status = a->abort_status;
    return f;
}
