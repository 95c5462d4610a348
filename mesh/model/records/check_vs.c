/* check_vs.c - validates a VirtualService beyond the types and limits of fields.def. Like all
 * check_*.c, it runs on manifests and on records, so objects from other nodes obey the same
 * rules. */
#include <gossamer/base/regex.h>
#include <gossamer/limits/api.h>

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"
#include "mesh/model/records/retry_on.h"

#define SETUP_STATES 16 /* what compiling any regex costs, as a number of states */

void
check_host(struct reader *r, const char *field, const struct policy_text *host)
{
    struct gs_why why;
    gs_err e = host->place.given ? host_check(host->text, &why) : GS_E_OK;

    if (!host->place.given) {
        (void)reader_missing(r, field, host->place, "a host is required");
    } else if (e == GS_E_INVALID && gs_slice_find(host->text, ':') >= 0) {
        reader_error(r, field, CODE_POLICY_VALUE, host->place, why.text);
        gs_problem_hint(r->problems, "write only the name, without a scheme, a port or a path");
    } else if (e != GS_E_OK) {
        reader_error(r, field, e == GS_E_UNSUPPORTED ? CODE_POLICY_UNSUPPORTED : CODE_POLICY_VALUE,
                     host->place, why.text);
    }
}

void
check_hosts_of(struct reader *r, const char *field, const struct policy_text *host)
{
    struct policy_text rest = *host;

    if (gs_slice_starts(host->text, GS_SLICE("*.")))
        rest.text = gs_slice_from(host->text, 2);
    check_host(r, field, &rest);
}

static bool
is_namespace(struct gs_slice s)
{
    return s.len <= 63 && host_check(s, NULL) == GS_E_OK && gs_slice_find(s, '.') < 0;
}

void
check_exported(struct reader *r, const struct policy_text *items, size_t count)
{
    READER_IN(r, GS_SLICE("exportTo"));

    for (size_t i = 0; i < count; i++) {
        READER_IN_INDEX(r, i);
        struct gs_slice ns = items[i].text;

        if (items[i].place.reported)
            ns = GS_SLICE(".");
        for (size_t k = 0; k < i; k++) {
            if (items[i].place.given && gs_slice_eq(items[k].text, ns))
                reader_error(r, NULL, CODE_POLICY_DUPLICATE, items[i].place,
                             "this namespace is already in the list");
        }
        if (gs_slice_eq(ns, GS_SLICE("*")) && count > 1)
            reader_error(r, NULL, CODE_POLICY_VALUE, items[i].place,
                         "\"*\" stands for all namespaces, so it must be the only item");
        else if (gs_slice_eq(ns, GS_SLICE("~")))
            reader_error(r, NULL, CODE_POLICY_VALUE, items[i].place,
                         "\"~\" is only allowed in a ServiceEntry");
        else if (!gs_slice_eq(ns, GS_SLICE("*")) && !gs_slice_eq(ns, GS_SLICE(".")) &&
                 !is_namespace(ns))
            reader_error(r, NULL, CODE_POLICY_VALUE, items[i].place,
                         "must be a namespace, \".\" or \"*\"");
    }
}

void
check_pairs(struct reader *r, const char *field, const struct policy_pair *pairs, size_t count,
            gs_err (*check)(struct gs_slice value, struct gs_why *why))
{
    READER_IN(r, gs_slice_str(field));

    GS_EACH(const struct policy_pair, p, pairs, count) {
        struct gs_why why;

        if (label_check_key(p->name, &why) != GS_E_OK)
            reader_error(r, p->name.ptr, CODE_POLICY_VALUE, p->name_place, why.text);
        else if (check && !p->place.reported && check(p->value, &why) != GS_E_OK)
            reader_error(r, p->name.ptr, CODE_POLICY_VALUE, p->place, why.text);
    }
}

bool
is_subset_name(struct gs_slice s)
{
    return gs_slice_find(s, '.') < 0 && s.len <= 63 && label_check_value(s, NULL) == GS_E_OK &&
           gs_slice_find(s, '_') < 0;
}

static void
check_hosts(struct reader *r, const struct policy_object *o)
{
    const struct virtual_service *vs = &o->vs;
    char a[HOST_TEXT], b[HOST_TEXT];
    READER_IN(r, GS_SLICE("hosts"));

    if (vs->hosts.count == 0 && !vs->hosts.place.reported)
        reader_problem(
            r, vs->gateways.count > 0 ? GS_SEV_ERROR : GS_SEV_WARNING, CODE_POLICY_MISSING,
            vs->hosts.place,
            "at least one host is required; without one, this is a delegate and has no effect");
    for (size_t i = 0; i < vs->hosts.count; i++) {
        READER_IN_INDEX(r, i);
        struct gs_slice host = host_canonical(vs->hosts.items[i].text, o->ns, a);

        if (!gs_slice_eq(vs->hosts.items[i].text, GS_SLICE("*")))
            check_hosts_of(r, NULL, &vs->hosts.items[i]);
        else if (vs_is_for_mesh(vs))
            reader_error(r, NULL, CODE_POLICY_VALUE, vs->hosts.items[i].place,
                         "the wildcard * is only allowed for gateways, not in the mesh");
        for (size_t k = 0; k < i && vs->hosts.items[i].place.given; k++) {
            if (gs_slice_eq(host, host_canonical(vs->hosts.items[k].text, o->ns, b))) {
                /* Istio accepts two different names of one service, so that is only a warning. */
                bool same = gs_slice_eq(vs->hosts.items[i].text, vs->hosts.items[k].text);

                reader_problem(r, same ? GS_SEV_ERROR : GS_SEV_WARNING, CODE_POLICY_DUPLICATE,
                               vs->hosts.items[i].place, "this host is already in the list");
                break;
            }
        }
    }
}

/* "mesh" stands for all nodes. Other names are ingress or egress gateways, which do not exist
 * here. */
bool
vs_is_for_mesh(const struct virtual_service *vs)
{
    GS_VEC_EACH(const struct policy_text, gateway, &vs->gateways) {
        if (gateway->place.reported || gs_slice_eq(gateway->text, GS_SLICE("mesh")))
            return true;
    }
    return vs->gateways.count == 0 && vs->hosts.count > 0;
}

static bool
is_gateway_name(struct gs_slice name)
{
    struct gs_slice ns;

    (void)gs_slice_cut(&name, '/', &ns);
    if (!name.ptr) /* there is no slash, so ns is the whole text */
        return host_check(ns, NULL) == GS_E_OK;
    if (ns.len == 0 || name.len == 0)
        return false;
    return is_subset_name(name) && (is_subset_name(ns) || gs_slice_among(ns, "."));
}

static void
check_gateway_names(struct reader *r, const struct policy_text *items, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (items[i].place.given && !is_gateway_name(items[i].text))
            reader_error(r, "gateways", CODE_POLICY_VALUE, items[i].place,
                         "must be mesh, NAME or NAMESPACE/NAME");
    }
}

static void
check_gateways(struct reader *r, const struct virtual_service *vs)
{
    size_t mark = reader_enter(r, GS_SLICE("gateways"));
    const struct policy_text *other = NULL;

    for (size_t i = 0; i < vs->gateways.count && !other; i++) {
        if (!vs->gateways.items[i].place.reported &&
            !gs_slice_eq(vs->gateways.items[i].text, GS_SLICE("mesh")))
            other = &vs->gateways.items[i];
    }
    if (!other) {
        reader_leave(r, mark);
        return;
    }
    reader_problem(r, GS_SEV_WARNING, CODE_POLICY_GATEWAY, other->place,
                   vs_is_for_mesh(vs)
                       ? "gateway %.*s is ignored: the routes apply to the mesh only"
                       : "no effect in the mesh: the routes are for gateway %.*s only",
                   GS_SLICE_FMT(other->text));
    gs_problem_hint(r->problems,
                    vs_is_for_mesh(vs)
                        ? "gossamer has no gateways"
                        : "to route requests between services, add `mesh` to gateways");
    reader_leave(r, mark);
}

bool
check_may_compile(const struct reader *r)
{
    return !r->regex_states || *r->regex_states <= APPLY_REGEX_STATES_MAX;
}

void
check_compiled(struct reader *r, const char *field, struct policy_place at, size_t states)
{
    if (!r->regex_states)
        return;
    *r->regex_states += SETUP_STATES + states;
    if (!check_may_compile(r))
        reader_error(r, field, CODE_POLICY_LIMIT, at,
                     "the regexes up to here are too complex in total, so apply fewer objects at "
                     "once");
}

/* Compiles a regex to validate it, and adds the states of its automaton to *states. The limit is on
 * the sum for the whole object, because one request may be matched against all its regexes.
 * Once a limit is exceeded, the object is refused anyway, so its further regexes are not compiled.
 * Otherwise a refused object could take far more time than any valid one. */
void
check_regex(struct reader *r, const char *field, const struct policy_text *regex, size_t *states)
{
    const struct gs_regex *compiled = NULL;
    GS_ARENA_LOCAL(arena, 4096);
    struct gs_why why;
    size_t cost;
    gs_err e;

    if (!regex->place.given || *states > POLICY_REGEX_STATES_MAX || !check_may_compile(r))
        return;
    e = gs_regex_compile(regex->text, &arena, &compiled, &why);
    cost = compiled ? gs_regex_states(compiled) : CHECK_PARSE_STATES;
    *states += cost;
    check_compiled(r, field, regex->place, cost);
    if (e != GS_E_OK)
        reader_error(r, field, CODE_POLICY_REGEX, regex->place, why.text);
    else if (*states > POLICY_REGEX_STATES_MAX)
        reader_error(r, field, CODE_POLICY_LIMIT, regex->place,
                     "the regexes of this object are too complex in total");
    else
        return;
    if (gs_slice_eq(regex->text, GS_SLICE("*")))
        gs_problem_hint(r->problems, "write {} for any value, or regex: \".*\"");
    else if (e != GS_E_INVALID)
        gs_problem_hint(r->problems, "remove that part, or use exact or prefix");
}

void
check_text_match(struct reader *r, const char *field, const struct vs_text_match *m, size_t *states)
{
    size_t mark = field ? reader_enter(r, gs_slice_str(field)) : r->path_len;
    int forms = m->exact.place.given + m->prefix.place.given + m->regex.place.given;
    bool is_uri = field && strcmp(field, "uri") == 0;
    bool has_empty_regex = m->regex.place.given && m->regex.text.len == 0;
    bool has_empty_prefix = m->prefix.place.given && m->prefix.text.len == 0;

    if (forms > 1)
        reader_problem(r, GS_SEV_ERROR, CODE_POLICY_VALUE, m->place,
                       "must have one of exact, prefix, regex, has %d", forms);
    if (has_empty_regex || (has_empty_prefix && !is_uri))
        reader_error(r, NULL, CODE_POLICY_VALUE, m->place,
                     "a prefix or regex must not be empty: write {} for any value");
    check_regex(r, "regex", &m->regex, states);
    reader_leave(r, mark);
}

bool
is_header_name(struct gs_slice s)
{
    return s.len > 0 && GS_ALL(i, s.len, gs_is_tchar(s.ptr[i]));
}

static void
check_header(struct reader *r, const struct vs_named_match *h, size_t *states)
{
    static const char *const ignored[] = { "uri", "scheme", "method", "authority" };
    READER_IN(r, h->name);

    if (gs_slice_starts(h->name, GS_SLICE("@request.auth.claims")))
        reader_error(r, NULL, CODE_POLICY_UNSUPPORTED, h->name_place,
                     "only gateways can match claims of a JWT");
    else if (!is_header_name(h->name) &&
             !gs_slice_among(h->name, ":method :scheme :authority :path"))
        reader_error(r, NULL, CODE_POLICY_VALUE, h->name_place, "not a valid header name");
    for (size_t i = 0; i < GS_COUNT(ignored); i++) {
        if (!gs_slice_eq(h->name, gs_slice_str(ignored[i])))
            continue;
        reader_error(r, NULL, CODE_POLICY_VALUE, h->name_place,
                     "a header of this name is never matched");
        gs_problem_hint(r->problems, "write `%s` beside `headers`, not in it", ignored[i]);
    }
    check_text_match(r, NULL, &h->value, states);
}

/* Checks every field of type vs_text_match, and every map of them. */
void
check_match(struct reader *r, const struct vs_match *m, size_t *states)
{
    struct fields fields = fields_of(TYPE_vs_match);

    check_gateway_names(r, m->gateways.items, m->gateways.count);
    check_pairs(r, "sourceLabels", m->source_labels.items, m->source_labels.count,
                label_check_value);
    if (!is_subset_name(m->source_ns.text))
        reader_error(r, "sourceNamespace", CODE_POLICY_VALUE, m->source_ns.place,
                     "not a valid namespace");
    if (m->stat_prefix.place.given)
        reader_warning(r, "statPrefix", CODE_POLICY_NO_EFFECT, m->stat_prefix.place,
                       "only names the match: metrics are by service and subset, not by route");
    GS_VEC_EACH(const struct field, f, &fields) {
        const struct field_list *list;

        if (f->status != FIELD_USED || f->type != TYPE_vs_text_match)
            continue;
        if (f->shape == SHAPE_ONE) {
            check_text_match(r, f->name, field_member(f, m), states);
            continue;
        }
        list = field_member(f, m);
        READER_IN(r, gs_slice_str(f->name));
        for (size_t k = 0; k < list->count; k++) {
            const struct vs_named_match *item = field_item(f, list, k);

            if (f->member == offsetof(struct vs_match, query))
                check_text_match(r, item->name.ptr, &item->value, states);
            else
                check_header(r, item, states);
        }
    }
}

static void
check_target(struct reader *r, const char *field, const struct vs_target *t)
{
    READER_IN(r, gs_slice_str(field));

    check_hosts_of(r, "host", &t->host);
    if (t->subset.text.len > 0 && !is_subset_name(t->subset.text))
        reader_error(r, "subset", CODE_POLICY_VALUE, t->subset.place, SUBSET_NAME_WRONG);
    if (t->port.place.given)
        (void)reader_missing(r, "port.number", t->port.number.place, "the port number is missing");
}

static void
check_route(struct reader *r, const struct vs_rule *rule, const char *missing)
{
    READER_IN(r, GS_SLICE("route"));
    uint64_t total = 0;
    bool reported = rule->place.reported || rule->destinations.place.reported;
    bool responds = rule->redirect.place.given || rule->response.place.given;

    if (rule->destinations.count == 0 && !responds && !reported) {
        reader_error(r, NULL, CODE_POLICY_MISSING, rule->destinations.place, missing);
        gs_problem_hint(r->problems, "write route: [{ destination: { host: NAME } }]");
    }
    for (size_t i = 0; i < rule->destinations.count; i++) {
        const struct vs_destination *d = &rule->destinations.items[i];
        READER_IN_INDEX(r, i);

        if (!d->place.reported && !d->to.place.reported)
            check_target(r, "destination", &d->to);
        check_headers(r, &d->headers);
        total += d->weight.n;
        reported = reported || d->place.reported || d->weight.place.reported;
    }
    if (rule->destinations.count > 1 && total == 0 && !reported) {
        reader_error(r, NULL, CODE_POLICY_WEIGHT, rule->destinations.place,
                     "total destination weight = 0");
        gs_problem_hint(r->problems,
                        "a destination without a weight gets no requests: give each one a weight");
    }
}

static void
check_mirrors(struct reader *r, const struct vs_rule *rule)
{
    static const char old[] = "is deprecated: write mirrorPercentage: { value: N }";

    if (rule->mirror_percent.place.given)
        reader_warning(r, "mirrorPercent", CODE_POLICY_OLD, rule->mirror_percent.place, old);
    if (rule->mirror_percent_old.place.given)
        reader_warning(r, "mirror_percent", CODE_POLICY_OLD, rule->mirror_percent_old.place, old);
    if (rule->mirror.to.place.given)
        check_target(r, "mirror", &rule->mirror.to);
    else if (rule->mirror.percentage.place.given)
        reader_warning(r, "mirrorPercentage", CODE_POLICY_NO_EFFECT, rule->mirror.percentage.place,
                       "has no effect without `mirror`");
    READER_IN(r, GS_SLICE("mirrors"));
    if (rule->mirror.to.place.given && rule->mirrors.count > 0)
        reader_error(r, NULL, CODE_POLICY_VALUE, rule->mirrors.place,
                     "a rule cannot have both mirror and mirrors");
    for (size_t i = 0; i < rule->mirrors.count; i++) {
        READER_IN_INDEX(r, i);

        if (!rule->mirrors.items[i].place.reported && !rule->mirrors.items[i].to.place.reported)
            check_target(r, "destination", &rule->mirrors.items[i].to);
    }
}

static void
check_retries(struct reader *r, const struct vs_retries *retries)
{
    READER_IN(r, GS_SLICE("retries"));
    struct gs_slice wrong;
    struct retry_on on;

    if (retries->count.n == 0 && !retries->count.place.reported &&
        (retries->attempt.place.given || retries->on.place.given)) {
        reader_error(r, "attempts", CODE_POLICY_VALUE, retries->count.place,
                     "without attempts, the other fields have no effect");
        gs_problem_hint(r->problems, "add attempts: 2, or remove the other fields");
    }
    if (retries->on.text.len > 0 && retry_on_parse(retries->on.text, &on, &wrong) != GS_E_OK) {
        (void)reader_enter(r, GS_SLICE("retryOn"));
        reader_problem(r, GS_SEV_ERROR, CODE_POLICY_VALUE, retries->on.place,
                       "\"%.*s\" is not a condition", GS_SLICE_FMT(wrong));
        gs_problem_hint(r->problems,
                        "conditions and status codes, with commas and no blanks: 5xx,reset,429");
    }
}

const struct vs_rule *
vs_rule_at(const struct virtual_service *vs, size_t i)
{
    if (i < vs->rules.count)
        return &vs->rules.items[i];
    i -= vs->rules.count;
    if (i < vs->tls.count)
        return &vs->tls.items[i];
    i -= vs->tls.count;
    return i < vs->tcp.count ? &vs->tcp.items[i] : NULL;
}

const char *
vs_rule_section(const struct virtual_service *vs, size_t *i)
{
    if (*i < vs->rules.count)
        return "http";
    *i -= vs->rules.count;
    if (*i < vs->tls.count)
        return "tls";
    *i -= vs->tls.count;
    return "tcp";
}

size_t
enter_vs_rule(struct reader *r, const struct virtual_service *vs, size_t i)
{
    size_t mark = reader_enter(r, gs_slice_str(vs_rule_section(vs, &i)));

    (void)reader_enter_index(r, i);
    return mark;
}

static void
check_rule(struct reader *r, const struct virtual_service *vs, size_t at, size_t *states)
{
    const struct vs_rule *rule = vs_rule_at(vs, at);
    bool is_http = at < vs->rules.count, is_tls = !is_http && at < vs->rules.count + vs->tls.count;
    size_t mark = reader_enter(r, GS_SLICE("match"));

    if (is_tls && rule->matches.count == 0 && !rule->matches.place.reported &&
        !rule->place.reported)
        reader_error(r, NULL, CODE_POLICY_MISSING, rule->matches.place,
                     "at least one item is required");
    for (size_t i = 0; i < rule->matches.count; i++) {
        READER_IN_INDEX(r, i);

        check_match(r, &rule->matches.items[i], states);
        check_subnets(r, &rule->matches.items[i]);
        if (is_tls)
            check_sni_hosts(r, vs, &rule->matches.items[i]);
    }
    reader_leave(r, mark);
    check_route(r, rule,
                is_http ? "route, redirect or directResponse is required" : "route is required");
    check_mirrors(r, rule);
    check_retries(r, &rule->retries);
    check_actions(r, rule, states);
}

void
check_virtual_service(struct reader *r, const struct policy_object *o)
{
    const struct virtual_service *vs = &o->vs;
    size_t states = 0;

    check_hosts(r, o);
    check_gateway_names(r, vs->gateways.items, vs->gateways.count);
    check_gateways(r, vs);
    check_exported(r, vs->exported.items, vs->exported.count);
    if (!vs_rule_at(vs, 0) && !vs->place.reported && !vs->rules.place.reported &&
        !vs->tls.place.reported && !vs->tcp.place.reported)
        reader_error(r, "http", CODE_POLICY_MISSING, vs->rules.place,
                     "http, tcp or tls must be provided");
    for (size_t i = 0; vs_rule_at(vs, i); i++) {
        size_t mark = enter_vs_rule(r, vs, i);

        check_rule(r, vs, i, &states);
        reader_leave(r, mark);
    }
}
