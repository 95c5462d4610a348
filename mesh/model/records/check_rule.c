/* check_rule.c - validates what a rule of a VirtualService does besides choosing a destination:
 * header edits, redirects, direct responses, rewrites, faults and CORS. It refuses what Istio
 * refuses. It also refuses control characters in texts that the proxy copies into an HTTP message,
 * because a line break there could inject a header. */
#include "mesh/model/records/checks.h"

#include <gossamer/base/base64.h>
#include "mesh/model/records/codes.h"
#include "mesh/model/records/texts.h"

/* ---- headers ---- */

static bool
is_host_header(struct gs_slice name)
{
    return gs_slice_among_nocase(name, "host :authority");
}

bool
is_proxy_header(struct gs_slice name)
{
    return gs_slice_among_nocase(name, "connection content-length transfer-encoding te trailer "
                                       "upgrade keep-alive http2-settings proxy-connection "
                                       "x-gossamer-hops") ||
           gs_slice_starts_nocase(name, GS_SLICE("gossamer-"));
}

static void
check_name(struct reader *r, struct gs_slice name, struct policy_place at, bool host_allowed)
{
    if (is_host_header(name)) {
        if (!host_allowed)
            reader_error(r, NULL, CODE_POLICY_VALUE, at,
                         "the host can only be set, and only in a request");
    } else if (!is_header_name(name)) {
        reader_error(r, NULL, CODE_POLICY_VALUE, at, "not a valid header name");
    } else if (is_proxy_header(name)) {
        reader_error(r, NULL, CODE_POLICY_VALUE, at,
                     "the proxy controls this header, so it cannot be changed");
    }
}

static void
check_variables(struct reader *r, const struct policy_pair *p)
{
    struct gs_slice rest = p->value;
    struct value_part part;
    gs_err e = GS_E_OK;

    while (e == GS_E_OK && rest.len > 0) {
        e = texts_value_part(&rest, &part);
        if (e == GS_E_OK && part.source != VALUE_LITERAL && is_host_header(p->name)) {
            reader_error(r, NULL, CODE_POLICY_VALUE, p->place, "the host cannot have variables");
            return;
        }
    }
    if (e == GS_E_INVALID) {
        reader_error(r, NULL, CODE_POLICY_VALUE, p->place, "a single % is not allowed");
        gs_problem_hint(r->problems, "write %%%% for a percent sign");
    } else if (e != GS_E_OK) {
        reader_problem(r, GS_SEV_ERROR, CODE_POLICY_UNSUPPORTED, p->place,
                       "the variable %.*s is not supported in this version",
                       GS_SLICE_FMT(part.text));
        gs_problem_hint(r->problems, "supported: REQ(NAME), RESP(NAME), PROTOCOL, RESPONSE_CODE");
    }
}

static void
check_value(struct reader *r, const struct policy_pair *p, bool host)
{
    bool good = !host || p->value.len > 0;

    for (size_t i = 0; i < p->value.len; i++) {
        unsigned char c = (unsigned char)p->value.ptr[i];
        bool is_blank = c == ' ' || c == '\t';
        bool is_visible = c > ' ' && c != 0x7f;

        good = good && (is_visible || (is_blank && !host));
    }
    if (!good)
        reader_error(r, NULL, CODE_POLICY_VALUE, p->place,
                     host ? "not a valid host" : "a header value has no control characters");
}

void
check_edit(struct reader *r, const struct policy_pair *p, bool host_allowed)
{
    check_name(r, p->name, p->name_place, host_allowed);
    reader_require(r, !gs_slice_eq_nocase(p->name, GS_SLICE("x-forwarded-client-cert")), NULL,
                   p->name_place, "only the node of the instance sets this header");
    if (p->place.given)
        check_value(r, p, is_host_header(p->name));
}

static void
check_pairs_of(struct reader *r, const char *field, const struct policy_pair *pairs, size_t count,
               bool host_allowed)
{
    READER_IN(r, gs_slice_str(field));

    for (size_t i = 0; i < count; i++) {
        size_t inner = reader_enter(r, pairs[i].name);

        check_edit(r, &pairs[i], host_allowed);
        check_variables(r, &pairs[i]);
        reader_leave(r, inner);
    }
}

static void
check_edits(struct reader *r, const char *field, const struct vs_edits *e, bool request)
{
    READER_IN(r, gs_slice_str(field));
    size_t inner;

    check_pairs_of(r, "set", e->set.items, e->set.count, request);
    check_pairs_of(r, "add", e->add.items, e->add.count, false);
    inner = reader_enter(r, GS_SLICE("remove"));
    for (size_t i = 0; i < e->remove.count; i++) {
        READER_IN_INDEX(r, i);

        if (!e->remove.items[i].place.reported)
            check_name(r, e->remove.items[i].text, e->remove.items[i].place, false);
    }
    reader_leave(r, inner);
}

void
check_headers(struct reader *r, const struct vs_headers *h)
{
    READER_IN(r, GS_SLICE("headers"));

    check_edits(r, "request", &h->request, true);
    check_edits(r, "response", &h->response, false);
}

/* ---- redirect, directResponse and rewrite ---- */

/* Checks a text that becomes part of a URL. An empty text counts as not given. */
void
check_url(struct reader *r, const char *field, const struct policy_text *t)
{
    for (size_t i = 0; i < t->text.len; i++) {
        unsigned char c = (unsigned char)t->text.ptr[i];

        if (c > ' ' && c != 0x7f)
            continue;
        reader_error(r, field, CODE_POLICY_VALUE, t->place,
                     "must not contain blanks or control characters");
        return;
    }
}

static void
check_redirect(struct reader *r, const struct vs_rule *rule)
{
    static const char schemes[] = "http https";
    static const char ports[] = "FROM_REQUEST_PORT FROM_PROTOCOL_DEFAULT";
    const struct vs_redirect *to = &rule->redirect;
    READER_IN(r, GS_SLICE("redirect"));
    uint32_t code = to->code.n;

    if (to->uri.text.len == 0 && to->authority.text.len == 0 && to->scheme.text.len == 0 &&
        to->prefix.text.len == 0 && !to->port.place.given && !to->derive_port.place.given &&
        !to->place.reported)
        reader_error(r, NULL, CODE_POLICY_MISSING, to->place,
                     "must have uri, authority, scheme, port or derivePort");
    if (to->port.place.given && to->derive_port.place.given)
        reader_error(r, "derivePort", CODE_POLICY_VALUE, to->derive_port.place,
                     "port and derivePort exclude each other");
    if (to->prefix.text.len > 0 && to->uri.text.len > 0)
        reader_error(r, "prefixRewrite", CODE_POLICY_VALUE, to->prefix.place,
                     "uri and prefixRewrite exclude each other");
    for (size_t i = 0; to->prefix.text.len > 0 && i < rule->matches.count; i++) {
        const struct vs_text_match *uri = &rule->matches.items[i].uri;

        if (uri->place.given && !uri->prefix.place.given)
            reader_error(r, "prefixRewrite", CODE_POLICY_VALUE, uri->place,
                         "needs matches of the uri by prefix");
    }
    check_url(r, "prefixRewrite", &to->prefix);
    check_url(r, "uri", &to->uri);
    check_url(r, "authority", &to->authority);
    if (to->scheme.text.len > 0 && !gs_slice_among(to->scheme.text, schemes))
        reader_error(r, "scheme", CODE_POLICY_VALUE, to->scheme.place, "must be http or https");
    if (to->derive_port.place.given && !gs_slice_among(to->derive_port.text, ports))
        reader_error(r, "derivePort", CODE_POLICY_VALUE, to->derive_port.place,
                     "must be FROM_REQUEST_PORT or FROM_PROTOCOL_DEFAULT");
    if (code != 0 && code != 301 && code != 302 && code != 303 && code != 307 && code != 308)
        reader_error(r, "redirectCode", CODE_POLICY_VALUE, to->code.place,
                     "must be 301, 302, 303, 307 or 308");
}

/* A status that the proxy responds with itself. */
static void
check_status(struct reader *r, const char *field, const struct policy_int *status)
{
    if (!status->place.given)
        (void)reader_missing(r, field, status->place, "a status is required");
    else if (status->n < 200 || status->n > 599)
        reader_error(r, field, CODE_POLICY_VALUE, status->place, "must be from 200 to 599");
}

static void
check_body(struct reader *r, const struct vs_body *b)
{
    if (b->string.place.given && b->base64.place.given)
        reader_error(r, "body", CODE_POLICY_VALUE, b->place, "string and bytes exclude each other");
    if (b->base64.place.given && base64_decode(b->base64.text, BASE64_STANDARD, NULL) <= 0)
        reader_error(r, "body.bytes", CODE_POLICY_VALUE, b->base64.place, "must be base64");
}

static void
check_replace(struct reader *r, const struct vs_replace *p)
{
    READER_IN(r, GS_SLICE("uriRegexRewrite"));
    const struct gs_replace *compiled;
    GS_ARENA_LOCAL(arena, 4096);
    struct gs_why why;
    gs_err e;

    if (!check_may_compile(r))
        return;
    e = gs_replace_compile(p->regex.text, p->by.text, &arena, &compiled, &why);
    check_compiled(r, "match", p->regex.place, CHECK_PARSE_STATES);
    if (p->regex.text.len == 0 || p->by.text.len == 0)
        reader_error(r, NULL, CODE_POLICY_MISSING, p->place, "must have match and rewrite");
    else if (e == GS_E_MALFORMED)
        reader_error(r, "rewrite", CODE_POLICY_VALUE, p->by.place, why.text);
    else if (e != GS_E_OK)
        reader_error(r, "match", CODE_POLICY_REGEX, p->regex.place, why.text);
    check_url(r, "rewrite", &p->by);
}

static bool
sets_host(const struct vs_edits *e)
{
    return GS_ANY(i, e->set.count, is_host_header(e->set.items[i].name)) ||
           GS_ANY(i, e->add.count, is_host_header(e->add.items[i].name));
}

/* Refuses a rule that both sets the Host header and rewrites the authority, as Istio does. The
 * check applies only to manifest files, not to objects from Kubernetes or to stored records. */
static void
check_one_host(struct reader *r, const struct vs_rule *rule)
{
    bool is_set = sets_host(&rule->headers.request) ||
                  GS_ANY(i, rule->destinations.count,
                         sets_host(&rule->destinations.items[i].headers.request));

    reader_require(r, !r->file || !is_set || rule->rewrite.authority.text.len == 0,
                   "rewrite.authority", rule->rewrite.authority.place,
                   "the rule also sets the Host header: keep only one of the two");
}

static void
check_rewrite(struct reader *r, const struct vs_rewrite *to)
{
    READER_IN(r, GS_SLICE("rewrite"));

    if (to->replace.place.given && to->uri.text.len > 0)
        reader_error(r, NULL, CODE_POLICY_VALUE, to->place,
                     "uri and uriRegexRewrite exclude each other");
    else if (to->replace.place.given)
        check_replace(r, &to->replace);
    else if (to->uri.text.len == 0 && to->authority.text.len == 0 && !to->place.reported)
        reader_error(r, NULL, CODE_POLICY_MISSING, to->place, "must have uri or authority");
    check_url(r, "uri", &to->uri);
    check_url(r, "authority", &to->authority);
}

/* ---- faults ---- */

/* Warns about a fault without a percentage, because as in Istio it affects no request. */
static void
check_share(struct reader *r, struct policy_place at, bool affects)
{
    if (affects)
        return;
    reader_problem(r, GS_SEV_WARNING, CODE_POLICY_NO_FAULT, at,
                   "without a percentage, no request is affected");
    gs_problem_hint(r->problems, "add percentage: { value: 100 } for all requests");
}

static void
check_fault(struct reader *r, const struct vs_fault *f)
{
    size_t mark = reader_enter(r, GS_SLICE("fault")), inner;

    if (!f->delay.place.given && !f->abort.place.given && !f->place.reported)
        reader_error(r, NULL, CODE_POLICY_MISSING, f->place, "must have delay or abort");
    if (f->delay.place.given && !f->delay.place.reported) {
        READER_IN(r, GS_SLICE("delay"));
        if (!f->delay.time.place.given)
            (void)reader_missing(r, "fixedDelay", f->delay.time.place, "fixedDelay is required");
        check_share(r, f->delay.place,
                    f->delay.percent.place.given || f->delay.percentage.place.given);
    }
    if (f->abort.place.given && !f->abort.place.reported) {
        inner = reader_enter(r, GS_SLICE("abort"));
        if (!f->abort.grpc.place.given)
            check_status(r, "httpStatus", &f->abort.status);
        else if (f->abort.status.place.given)
            reader_error(r, NULL, CODE_POLICY_VALUE, f->abort.place,
                         "httpStatus and grpcStatus exclude each other");
        else if (texts_grpc_status(f->abort.grpc.text) < 0)
            reader_error(r, "grpcStatus", CODE_POLICY_VALUE, f->abort.grpc.place,
                         "must be the name of a gRPC status, such as UNAVAILABLE");
        check_share(r, f->abort.place, f->abort.percentage.place.given);
        reader_leave(r, inner);
    }
    reader_leave(r, mark);
}

/* ---- corsPolicy ---- */

static void
check_list(struct reader *r, const char *field, const struct policy_text *items, size_t count,
           const char *allowed, const char *text)
{
    READER_IN(r, gs_slice_str(field));

    for (size_t i = 0; i < count; i++) {
        READER_IN_INDEX(r, i);

        if (items[i].place.given &&
            (allowed ? !gs_slice_among(items[i].text, allowed) : !is_header_name(items[i].text)))
            reader_error(r, NULL, CODE_POLICY_VALUE, items[i].place, text);
    }
}

static void
check_cors(struct reader *r, const struct vs_cors *c, size_t *states)
{
    static const char methods[] = "GET HEAD POST PUT PATCH DELETE CONNECT OPTIONS TRACE *";
    static const char unmatched[] = "UNSPECIFIED FORWARD IGNORE";
    size_t mark = reader_enter(r, GS_SLICE("corsPolicy")), inner;

    inner = reader_enter(r, GS_SLICE("allowOrigins"));
    for (size_t i = 0; i < c->origins.count; i++) {
        READER_IN_INDEX(r, i);

        check_text_match(r, NULL, &c->origins.items[i], states);
        if (c->origins.items[i].exact.text.len == 0 && !c->origins.items[i].prefix.place.given &&
            !c->origins.items[i].regex.place.given && !c->origins.items[i].place.reported)
            reader_error(r, NULL, CODE_POLICY_MISSING, c->origins.items[i].place,
                         "must have exact, prefix or regex");
    }
    reader_leave(r, inner);
    check_list(r, "allowMethods", c->methods.items, c->methods.count, methods,
               "not an HTTP method that can be allowed");
    check_list(r, "allowHeaders", c->headers.items, c->headers.count, NULL,
               "not a valid header name");
    check_list(r, "exposeHeaders", c->exposed.items, c->exposed.count, NULL,
               "not a valid header name");
    if (c->max_age.ms % 1000 != 0)
        reader_error(r, "maxAge", CODE_POLICY_VALUE, c->max_age.place, "must be whole seconds");
    if (c->unmatched.place.given && !gs_slice_among(c->unmatched.text, unmatched))
        reader_error(r, "unmatchedPreflights", CODE_POLICY_VALUE, c->unmatched.place,
                     "must be FORWARD or IGNORE");
    reader_leave(r, mark);
}

/* ---- a rule ---- */

/* A rule that responds itself cannot have anything that needs a destination. */
static void
check_alone(struct reader *r, const struct vs_rule *rule, const char *action,
            struct policy_place at)
{
    const struct {
        const char *name;
        bool given;
    } others[] = { { "route", rule->destinations.place.given },
                   { "fault", rule->fault.place.given },
                   { "rewrite", rule->rewrite.place.given },
                   { "directResponse", rule->response.place.given } };

    for (size_t i = 0; i < GS_COUNT(others); i++) {
        if (!others[i].given || strcmp(others[i].name, action) == 0)
            continue;
        READER_IN(r, gs_slice_str(action));
        reader_problem(r, GS_SEV_ERROR, CODE_POLICY_VALUE, at, "a rule cannot have both %s and %s",
                       action, others[i].name);
    }
}

void
check_actions(struct reader *r, const struct vs_rule *rule, size_t *states)
{
    size_t mark;

    if (rule->redirect.place.given) {
        check_redirect(r, rule);
        check_alone(r, rule, "redirect", rule->redirect.place);
    } else if (rule->response.place.given) {
        mark = reader_enter(r, GS_SLICE("directResponse"));
        check_status(r, "status", &rule->response.status);
        check_body(r, &rule->response.body);
        reader_leave(r, mark);
        check_alone(r, rule, "directResponse", rule->response.place);
    }
    if (rule->rewrite.place.given)
        check_rewrite(r, &rule->rewrite);
    check_one_host(r, rule);
    if (rule->fault.place.given)
        check_fault(r, &rule->fault);
    check_headers(r, &rule->headers);
    check_cors(r, &rule->cors, states);
}
