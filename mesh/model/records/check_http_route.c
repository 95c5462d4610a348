/* check_http_route.c - validates an HTTPRoute or GRPCRoute in two passes. The first refuses what
 * the CRD of the Gateway API refuses. The second refuses what the mesh does not support, and is
 * skipped for a route that is only for gateways. */
#include <stdatomic.h>

#include <gossamer/base/regex.h>

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/http_route.h"

#define MATCHES_MAX 128 /* of all rules together */
#define METHODS "GET HEAD POST PUT DELETE CONNECT OPTIONS TRACE PATCH"

static void
wrong(struct reader *r, const char *field, struct policy_place at, const char *text)
{
    reader_error(r, field, CODE_POLICY_VALUE, at, text);
}

/* ---- single fields ---- */

enum pattern {
    PATTERN_KIND,
    PATTERN_DURATION,
    PATTERN_ORIGIN,
    PATTERN_PATH,
    PATTERN_AMBIGUOUS_PATH,
    PATTERN_GRPC_SERVICE,
    PATTERN_GRPC_METHOD,
};

static const char *const patterns[] = {
    [PATTERN_KIND] = "(?i)[a-z](-*[a-z\\d])*",
    [PATTERN_DURATION] = "(\\d{1,5}(ms|[hms])){1,4}",
    [PATTERN_ORIGIN] = "\\*|https?://(\\*|[[:alnum:]-]+)(\\.[[:alnum:]-]+)*(:\\d{1,5})?",
    [PATTERN_PATH] = "/([\\w/.~!$&'()*+,;=:@-]|%[[:xdigit:]]{2})*",
    [PATTERN_AMBIGUOUS_PATH] = ".*(//|%2[fF]|/\\.\\.?(/|$)).*",
    [PATTERN_GRPC_SERVICE] = "\\.?[A-Za-z_]\\w*(\\.[A-Za-z_]\\w*)*",
    [PATTERN_GRPC_METHOD] = "[A-Za-z_]\\w*",
};

/* With aliases, a small file can have a million values to check. So each pattern is compiled only
 * once, and is kept for as long as the process runs. */
static bool
matches(enum pattern which, struct gs_slice s)
{
    static const struct gs_regex *_Atomic compiled[GS_COUNT(patterns)];
    const struct gs_regex *re = atomic_load(&compiled[which]), *fresh;
    struct gs_arena arena = { .chunk_bytes = 4096 };

    if (re)
        return gs_regex_match(re, s, NULL);
    GS_ASSERT(gs_regex_compile(gs_slice_str(patterns[which]), &arena, &fresh, NULL) == GS_E_OK);
    if (atomic_compare_exchange_strong(&compiled[which], &re, fresh))
        re = fresh;
    else /* another thread was faster */
        gs_arena_fini(&arena);
    return gs_regex_match(re, s, NULL);
}

static bool
is_not_empty(struct gs_slice s)
{
    return s.len > 0;
}

static bool
is_group(struct gs_slice s)
{
    return s.len == 0 || name_is_subdomain(s);
}

static bool
is_kind(struct gs_slice s)
{
    return matches(PATTERN_KIND, s);
}

static bool
is_hostname(struct gs_slice s)
{
    return name_is_subdomain(gs_slice_starts(s, GS_SLICE("*.")) ? gs_slice_from(s, 2) : s);
}

static bool
is_duration(struct gs_slice s)
{
    return matches(PATTERN_DURATION, s);
}

static bool
is_origin(struct gs_slice s)
{
    return s.len <= 253 && matches(PATTERN_ORIGIN, s);
}

#define DNS_NAME name_is_subdomain, "a DNS name in lower case"
#define TOKEN is_header_name, "a name without blanks and separators"
#define ANY_TEXT is_not_empty, "a text that is not empty"
#define DURATION is_duration, "a duration in whole units, such as 10s, 1h30m or 500ms"

static const struct form {
    enum field_type message;
    const char *field;
    enum { OPTIONAL, REQUIRED, UNIQUE /* a list without duplicates */ } need;
    /* If this is NULL, the text must be one of the words in `expected`. */
    bool (*is_valid)(struct gs_slice s);
    const char *expected;
} forms[] = {
    { TYPE_http_route, "hostnames", OPTIONAL, is_hostname, "a DNS name in lower case" },
    { TYPE_hr_parent, "sectionName", OPTIONAL, DNS_NAME },
    { TYPE_hr_ref, "group", OPTIONAL, is_group, "an API group without a version, or \"\"" },
    { TYPE_hr_ref, "kind", OPTIONAL, is_kind, "a kind, such as Service" },
    { TYPE_hr_ref, "namespace", OPTIONAL, name_is_label, "a namespace" },
    { TYPE_hr_ref, "name", REQUIRED, ANY_TEXT },
    { TYPE_hr_extension, "group", REQUIRED, is_group, "an API group without a version" },
    { TYPE_hr_extension, "kind", REQUIRED, is_kind, "a kind" },
    { TYPE_hr_extension, "name", REQUIRED, ANY_TEXT },
    { TYPE_hr_rule, "name", OPTIONAL, DNS_NAME },
    { TYPE_hr_match, "method", OPTIONAL, NULL, METHODS },
    { TYPE_hr_path, "type", OPTIONAL, NULL, "Exact PathPrefix RegularExpression" },
    { TYPE_hr_condition, "type", OPTIONAL, NULL, "Exact RegularExpression" },
    { TYPE_hr_condition, "name", REQUIRED, TOKEN },
    { TYPE_hr_condition, "value", REQUIRED, ANY_TEXT },
    { TYPE_hr_timeouts, "request", OPTIONAL, DURATION },
    { TYPE_hr_timeouts, "backendRequest", OPTIONAL, DURATION },
    { TYPE_hr_retry, "backoff", OPTIONAL, DURATION },
    { TYPE_hr_filter, "type", REQUIRED, NULL,
      "RequestHeaderModifier ResponseHeaderModifier RequestMirror RequestRedirect URLRewrite CORS "
      "ExtensionRef" },
    { TYPE_gr_filter, "type", REQUIRED, NULL,
      "RequestHeaderModifier ResponseHeaderModifier RequestMirror ExtensionRef" },
    { TYPE_gr_method, "type", OPTIONAL, NULL, "Exact RegularExpression" },
    { TYPE_hr_edits, "remove", UNIQUE, ANY_TEXT },
    { TYPE_hr_header, "name", REQUIRED, TOKEN },
    { TYPE_hr_header, "value", REQUIRED, ANY_TEXT },
    { TYPE_hr_redirect, "scheme", OPTIONAL, NULL, "http https" },
    { TYPE_hr_redirect, "hostname", OPTIONAL, DNS_NAME },
    { TYPE_hr_rewrite, "hostname", OPTIONAL, DNS_NAME },
    { TYPE_hr_new_path, "type", REQUIRED, NULL, "ReplaceFullPath ReplacePrefixMatch" },
    { TYPE_hr_cors, "allowOrigins", UNIQUE, is_origin,
      "* or an origin, such as https://*.example.com" },
    { TYPE_hr_cors, "allowMethods", UNIQUE, NULL, METHODS " *" },
    { TYPE_hr_cors, "allowHeaders", UNIQUE, TOKEN },
    { TYPE_hr_cors, "exposeHeaders", UNIQUE, TOKEN },
};

static void
check_text(struct reader *r, const struct form *f, const struct policy_text *t)
{
    if (f->need == REQUIRED)
        (void)reader_missing(r, NULL, t->place, "is required");
    if (t->place.given &&
        !(f->is_valid ? f->is_valid(t->text) : gs_slice_among(t->text, f->expected)))
        reader_problem(r, GS_SEV_ERROR, CODE_POLICY_VALUE, t->place, "must be %s%s",
                       f->is_valid ? "" : "one of: ", f->expected);
}

static void
check_texts(struct reader *r, const struct form *f, const struct field_list *list)
{
    const struct policy_text *items = list->items;

    for (size_t i = 0; i < list->count; i++) {
        size_t mark = reader_enter_index(r, i), first = 0;

        check_text(r, f, &items[i]);
        while (!gs_slice_eq(items[first].text, items[i].text))
            first++;
        if (f->need == UNIQUE && first < i)
            reader_error(r, NULL, CODE_POLICY_DUPLICATE, items[i].place, "is already in the list");
        if (list->count > 1 && gs_slice_among(items[i].text, "*") &&
            gs_slice_among(gs_slice_str(f->field), "allowOrigins allowMethods allowHeaders"))
            wrong(r, NULL, items[i].place, "\"*\" must be the only item");
        reader_leave(r, mark);
    }
}

static void
check_forms(struct reader *r, enum field_type type, const void *message)
{
    for (const struct form *f = forms; f < forms + GS_COUNT(forms); f++) {
        const struct field *field;

        if (f->message != type)
            continue;
        field = field_find(type, gs_slice_str(f->field));
        READER_IN(r, gs_slice_str(f->field));
        if (field->shape == SHAPE_ONE)
            check_text(r, f, field_member(field, message));
        else
            check_texts(r, f, field_member(field, message));
    }
}

/* ---- fields that depend on each other ---- */

/* Reports items that have the same name within one list of the message. */
static void
check_names(struct reader *r, enum field_type type, const void *message)
{
    struct fields fields = fields_of(type);

    for (const struct field *f = fields.items; f < fields.items + fields.count; f++) {
        const struct field_list *list = field_member(f, message);
        const struct field *name;

        if (f->shape != SHAPE_LIST || !field_is_message(f->type))
            continue;
        name = field_find(f->type, GS_SLICE("name"));
        for (size_t i = 0; i < list->count; i++) {
            for (size_t k = 0; k < i; k++) {
                const struct policy_text *a = field_member(name, field_item(f, list, i));
                const struct policy_text *b = field_member(name, field_item(f, list, k));

                if (a->place.given && gs_slice_eq(a->text, b->text))
                    reader_error(r, f->name, CODE_POLICY_DUPLICATE, a->place,
                                 "this name is already in the list");
            }
        }
    }
}

/* Checks a message whose first field, `type`, selects one of its other fields. That field is
 * required, and the others are not allowed. */
static void
check_union(struct reader *r, enum field_type type, const void *message)
{
    struct fields fields = fields_of(type);
    const struct policy_text *chosen = field_member(&fields.items[0], message);

    for (size_t i = 1; chosen->place.given && i < fields.count; i++) {
        const struct field *f = &fields.items[i];
        struct policy_place at;

        if (f->status != FIELD_USED)
            continue;
        at = *field_place(f, field_member(f, message));
        if (gs_slice_eq_nocase(chosen->text, gs_slice_str(f->name)))
            (void)reader_missing(r, f->name, at, "is required for this type");
        else if (at.given)
            wrong(r, f->name, at, "is not allowed for this type");
    }
}

static void
check_path(struct reader *r, const struct hr_path *p)
{
    if (!p->value.place.given || gs_slice_among(p->type.text, "RegularExpression"))
        return;
    if (!matches(PATTERN_PATH, p->value.text))
        wrong(r, "value", p->value.place,
              "must begin with / and have only the characters of a path");
    else if (matches(PATTERN_AMBIGUOUS_PATH, p->value.text))
        wrong(r, "value", p->value.place, "must not contain //, %2F, or the segments . and ..");
}

static void
check_method(struct reader *r, const struct gr_method *m)
{
    if (!m->service.place.given && !m->service.place.reported)
        (void)reader_missing(r, NULL, m->method.place, "service or method is required");
    if (gs_slice_among(m->type.text, "RegularExpression"))
        return;
    if (m->service.place.given && !matches(PATTERN_GRPC_SERVICE, m->service.text))
        wrong(r, "service", m->service.place, "must be a name such as shop.v1.Cart");
    if (m->method.place.given && !matches(PATTERN_GRPC_METHOD, m->method.text))
        wrong(r, "method", m->method.place, "must be a name such as AddItem, without its service");
}

static void
check_filters(struct reader *r, const struct hr_rule *rule, const struct hr_filter *items,
              size_t count)
{
    bool one_prefix =
        !rule->matches.place.given ||
        (rule->matches.count == 1 &&
         !gs_slice_among(rule->matches.items[0].path.type.text, "Exact RegularExpression"));

    for (const struct hr_filter *f = items; count-- > 0; f++) {
        for (const struct hr_filter *before = items; before < f; before++) {
            if (gs_slice_eq(before->type.text, f->type.text) &&
                !gs_slice_among(f->type.text, "RequestMirror ExtensionRef"))
                reader_error(r, "filters", CODE_POLICY_DUPLICATE, f->place,
                             "a filter of this type is already in the list");
            else if (gs_slice_among(before->type.text, "RequestRedirect URLRewrite") &&
                     gs_slice_among(f->type.text, "RequestRedirect URLRewrite"))
                wrong(r, "filters", f->place, "RequestRedirect and URLRewrite exclude each other");
        }
        if (!one_prefix &&
            (f->redirect.path.prefix.place.given || f->rewrite.path.prefix.place.given))
            wrong(r, "filters", f->place,
                  "replacePrefixMatch needs exactly one match, of type PathPrefix");
        if (items == rule->filters.items && f->redirect.place.given && rule->backends.count > 0)
            wrong(r, "filters", f->place,
                  "a rule cannot have both RequestRedirect and backendRefs");
    }
}

static void
check_filter(struct reader *r, enum field_type type, const struct hr_filter *f)
{
    const struct hr_fraction *part = &f->mirror.fraction;
    uint32_t whole = part->denominator.place.given ? part->denominator.n : 100;
    uint32_t status = f->redirect.status.n;
    bool is_redirect = (status >= 301 && status <= 303) || status == 307 || status == 308;

    check_union(r, type, f);
    if (f->mirror.place.given)
        (void)reader_missing(r, "requestMirror.backendRef", f->mirror.to.place, "is required");
    if (part->place.given)
        (void)reader_missing(r, "requestMirror.fraction.numerator", part->numerator.place,
                             "is required");
    if (part->place.given && f->mirror.percent.place.given)
        wrong(r, "requestMirror", part->place, "percent and fraction exclude each other");
    if (whole == 0 || part->numerator.n > whole)
        wrong(r, "requestMirror.fraction", part->place, "must be from 0 to 1");
    if (f->redirect.status.place.given && !is_redirect)
        wrong(r, "requestRedirect.statusCode", f->redirect.status.place,
              "must be 301, 302, 303, 307 or 308");
    if (f->cors.max_age_s.place.given && f->cors.max_age_s.n == 0)
        wrong(r, "cors.maxAge", f->cors.max_age_s.place, "must be at least 1");
}

static void
check_rule(struct reader *r, const struct hr_rule *rule)
{
    uint64_t request_ms = http_route_ms(&rule->timeouts.request);

    check_filters(r, rule, rule->filters.items, rule->filters.count);
    if (request_ms > 0 && http_route_ms(&rule->timeouts.backend) > request_ms)
        wrong(r, "timeouts.backendRequest", rule->timeouts.backend.place,
              "must not be longer than request");
    GS_VEC_EACH(const struct policy_int, code, &rule->retry.codes) {
        if (!code->place.reported && (code->n < 400 || code->n > 599))
            wrong(r, "retry.codes", code->place, "must be a status from 400 to 599");
    }
}

struct checking {
    const struct hr_rule *rule; /* the rule that is being visited */
    size_t matches, states;
};

static void
check_as_crd(struct reader *r, enum field_type exact, const void *message, void *arg)
{
    enum field_type type = field_base(exact);
    const struct hr_ref *to = http_route_backend(type, message);
    struct checking *c = arg;

    check_forms(r, exact == TYPE_gr_filter ? exact : type, message);
    if (to && to->group.text.len == 0 &&
        (!to->kind.place.given || gs_slice_among(to->kind.text, "Service")))
        (void)reader_missing(r, "port", to->port.place, "a reference to a Service needs a port");
    if (type == TYPE_hr_parent) {
        check_forms(r, TYPE_hr_ref, &((const struct hr_parent *)message)->to);
    } else if (type == TYPE_hr_rule) {
        c->rule = message;
        c->matches += c->rule->matches.count;
        check_rule(r, c->rule);
    } else if (type == TYPE_hr_backend) {
        const struct hr_backend *b = message;

        check_forms(r, TYPE_hr_ref, to);
        check_filters(r, c->rule, b->filters.items, b->filters.count);
    } else if (type == TYPE_hr_match || type == TYPE_hr_edits) {
        check_names(r, type, message);
    } else if (type == TYPE_hr_path) {
        check_path(r, message);
    } else if (type == TYPE_hr_filter) {
        check_filter(r, exact, message);
    } else if (type == TYPE_gr_method) {
        check_method(r, message);
    } else if (type == TYPE_hr_new_path) {
        check_union(r, type, message);
    }
}

/* ---- in the mesh ---- */

static void
check_edits(struct reader *r, const char *field, const struct hr_edits *e, bool request)
{
    READER_IN(r, gs_slice_str(field));

    for (size_t i = 0; i < e->set.count + e->add.count; i++) {
        const struct hr_header *h =
            i < e->set.count ? &e->set.items[i] : &e->add.items[i - e->set.count];

        if (is_header_name(h->name.text)) /* an invalid name was reported by check_forms() */
            check_edit(
                r,
                &(struct policy_pair){ h->name.text, h->name.place, h->value.text, h->value.place },
                request && i < e->set.count);
    }
    for (size_t i = 0; i < e->remove.count; i++)
        check_edit(r,
                   &(struct policy_pair){ .name = e->remove.items[i].text,
                                          .name_place = e->remove.items[i].place },
                   false);
}

static void
check_backend_filters(struct reader *r, const struct hr_backend *b)
{
    for (size_t i = 0; i < b->filters.count; i++) {
        if (gs_slice_among(b->filters.items[i].type.text,
                           "RequestMirror RequestRedirect URLRewrite CORS"))
            reader_error(
                r, "filters", CODE_POLICY_UNSUPPORTED, b->filters.items[i].place,
                "a backend can only change headers in this version: move this filter to the rule");
    }
}

static void
check_in_mesh(struct reader *r, enum field_type type, const void *message, void *arg)
{
    const struct hr_condition *condition = message;
    const struct hr_new_path *new_path = message;
    const struct hr_filter *filter = message;
    const struct hr_path *path = message;
    const struct gr_method *method = message;
    struct checking *c = arg;

    type = field_base(type);
    if (type == TYPE_gr_method && gs_slice_among(method->type.text, "RegularExpression")) {
        check_regex(r, "service", &method->service, &c->states);
        check_regex(r, "method", &method->method, &c->states);
    } else if (type == TYPE_hr_path && gs_slice_among(path->type.text, "RegularExpression")) {
        check_regex(r, "value", &path->value, &c->states);
    } else if (type == TYPE_hr_condition &&
               gs_slice_among(condition->type.text, "RegularExpression")) {
        check_regex(r, "value", &condition->value, &c->states);
    } else if (type == TYPE_hr_new_path) {
        check_url(r, "replaceFullPath", &new_path->whole);
        check_url(r, "replacePrefixMatch", &new_path->prefix);
    } else if (type == TYPE_hr_backend) {
        check_backend_filters(r, message);
    } else if (type == TYPE_hr_filter) {
        check_edits(r, "requestHeaderModifier", &filter->request, true);
        check_edits(r, "responseHeaderModifier", &filter->response, false);
        if (filter->extension.place.given)
            reader_error(r, "extensionRef", CODE_POLICY_UNSUPPORTED, filter->extension.place,
                         "filters of other projects are not supported");
    }
}

/* ---- parents ---- */

/* Do two parentRefs refer to the same parent? References with different ports do not, as in the
 * experimental channel of the Gateway API. */
static bool
overlaps(const struct hr_parent *a, const struct hr_parent *b)
{
    bool is_same_object = gs_slice_eq(a->to.kind.text, b->to.kind.text) &&
                          gs_slice_eq(a->to.group.text, b->to.group.text) &&
                          gs_slice_eq(a->to.ns.text, b->to.ns.text) &&
                          gs_slice_eq(a->to.name.text, b->to.name.text);
    bool share_section = a->section.text.len == 0 || b->section.text.len == 0 ||
                         gs_slice_eq(a->section.text, b->section.text);
    bool share_port = a->to.port.n == 0 || b->to.port.n == 0 || a->to.port.n == b->to.port.n;

    return is_same_object && share_section && share_port;
}

static void
check_parent(struct reader *r, const struct http_route *route, const struct hr_parent *p)
{
    for (const struct hr_parent *before = route->parents.items; before < p; before++) {
        if (overlaps(before, p))
            reader_error(r, NULL, CODE_POLICY_DUPLICATE, p->place,
                         "this parent is already in the list");
    }
    if (gs_slice_among(p->to.kind.text, "ServiceEntry"))
        reader_error(
            r, "kind", CODE_POLICY_UNSUPPORTED, p->to.kind.place,
            "a ServiceEntry as parent is not supported in this version: use a VirtualService");
    else if (http_route_is_service(p) && p->section.place.given && p->to.port.n == 0)
        reader_error(r, "sectionName", CODE_POLICY_UNSUPPORTED, p->section.place,
                     "ports have no names here: write the number as `port`");
    else if (!http_route_is_service(p) && http_route_is_for_mesh(route))
        reader_warning(r, NULL, CODE_POLICY_GATEWAY, p->place,
                       "this parent is ignored: the rules apply to the mesh only");
}

void
check_http_route(struct reader *r, const struct policy_object *o)
{
    const struct http_route *route = &o->route;
    struct checking c = { NULL };

    field_visit(r, kind_get(o->kind)->spec, route, check_as_crd, &c);
    if (route->rules.place.given && route->rules.count == 0 && o->kind == POLICY_HTTP_ROUTE)
        reader_error(r, "rules", CODE_POLICY_MISSING, route->rules.place, "must not be empty");
    if (c.matches > MATCHES_MAX)
        reader_error(r, "rules", CODE_POLICY_LIMIT, route->rules.place,
                     "all rules together may have 128 matches");
    for (size_t i = 0; i < route->parents.count; i++) {
        READER_IN(r, GS_SLICE("parentRefs"));

        (void)reader_enter_index(r, i);
        check_parent(r, route, &route->parents.items[i]);
    }
    if (!http_route_is_for_mesh(route)) {
        reader_warning(r, "parentRefs", CODE_POLICY_GATEWAY, route->parents.place,
                       "no effect in the mesh: no parent is a Service");
        gs_problem_hint(
            r->problems,
            "to route requests to a service, add { group: \"\", kind: Service, name: NAME }");
        return;
    }
    field_visit(r, kind_get(o->kind)->spec, route, check_in_mesh, &c);
    if (route->hostnames.count > 0)
        reader_warning(r, "hostnames", CODE_POLICY_NO_EFFECT, route->hostnames.place,
                       "has no effect: the rules apply to all names of the Service");
}
