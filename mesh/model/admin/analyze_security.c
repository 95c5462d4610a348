/* analyze_security.c - warns about security policy that protects less, or denies more, than it
 * seems to. For example, a policy may select no instance, name an identity that no workload has, or
 * use HTTP conditions for a TCP service. */
#include <gossamer/base/pulse.h>
#include <gossamer/limits/api.h>
#include <gossamer/mcp_call.h>
#include <gossamer/workload.h>

#include "mesh/model/compile/build.h"
#include "mesh/model/admin/analyze.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"
#include "mesh/model/records/kinds.h"
#include "mesh/model/records/security.h"

#define VISIT_STEPS 40 /* for analyze_spend(): the cost of one message in field_visit() */

struct selected {                        /* the instances that an object applies to */
    uint8_t ports[(UINT16_MAX + 1) / 8]; /* a bitmap of their ports */
    uint16_t example;                    /* one of these ports; 0: there is no instance */
    /* How many targetRefs the object has. If it has any, `ports` are the ports of services. */
    size_t targets;
    const struct service *tcp; /* one of their services that is TCP; NULL: none is */
};

static void
find_selected(const struct model *m, const struct policy_object *o, struct selected *out)
{
    if (o->kind != POLICY_PEER_AUTHENTICATION)
        (void)security_targets(&o->authz, &out->targets);
    RULESETS_EACH_SELECTED(s, e, m, o) {
        if (e->protocol == WORKLOAD_TCP)
            out->tcp = s;
        out->example = out->targets > 0 ? s->port : e->addr.port;
        out->ports[out->example / 8] |= (uint8_t)(1U << out->example % 8);
    }
}

static void
check_port(struct reader *r, const struct selected *s, const char *field, struct gs_slice text,
           struct policy_place at)
{
    struct authz_value v;

    if (security_value(AUTHZ_PORT, text, &v) || (s->ports[v.addr.port / 8] >> v.addr.port % 8 & 1))
        return;
    reader_warning(r, field, CODE_POLICY_UNREACHED, at,
                   "nothing that this object applies to has this port");
    gs_problem_hint(r->problems, "write the port %s, such as %u",
                    s->targets > 0 ? "of the service" : "that the instance listens on", s->example);
}

static void
check_ports(struct reader *r, enum field_type type, const void *message, void *selected)
{
    struct security_field fields[SECURITY_FIELDS_MAX];
    size_t count = security_fields(type, message, fields);

    for (const struct security_field *f = fields; f < fields + count; f++) {
        const struct az_values *v = f->values;

        for (size_t i = 0; f->key == AUTHZ_PORT && i < v->any.count; i++)
            check_port(r, selected, f->name, v->any.items[i].text, v->any.items[i].place);
        for (size_t i = 0; f->key == AUTHZ_PORT && i < v->none.count; i++)
            check_port(r, selected, f->not_name, v->none.items[i].text, v->none.items[i].place);
    }
}

/* ---- principals ---- */

/* Returns true if an instance of the offer might have this service account. If the offer names no
 * accounts, its instances could have any. */
static bool
may_have(const struct catalog_offer *offer, uint32_t account)
{
    for (size_t i = 0; i < offer->count; i++) {
        if (offer->instances[i].account == account || offer->instances[0].account == 0)
            return !offer->instances[i].external && !offer->instances[i].host;
    }
    return false;
}

static bool
has_account(const struct model *m, struct gs_slice ns, struct gs_slice name)
{
    const struct workload_table *own = snapshot_current(m->o.hub)->workloads;

    /* Check this node's own workloads, including those that have no instance. */
    for (size_t i = 0; own && i < own->count; i++) {
        if (gs_slice_eq(gs_slice_str(own->items[i].ns), ns) &&
            gs_slice_eq(gs_slice_str(own->items[i].account), name))
            return true;
    }
    GS_VEC_EACH_POINTER(const struct catalog_service, s, &m->catalog) {
        for (size_t k = 0; gs_slice_eq(s->ns, ns) && k < s->offers.count; k++) {
            if (may_have(s->offers.items[k], endpoints_account(name)))
                return true;
        }
    }
    return false;
}

static bool
has_namespace(const struct catalog *c, struct gs_slice ns)
{
    return GS_ANY(i, c->count, gs_slice_eq(c->items[i]->ns, ns));
}

/* Does the principal, DOMAIN/ns/NS/sa/NAME or DOMAIN/node/NAME, name an identity that this mesh
 * lacks? A domain other than cluster.local may belong to another mesh, so it is reported only if
 * its namespace exists here. */
static bool
is_unknown_principal(const struct model *m, const struct authz_value *v)
{
    struct gs_slice rest = v->text, parts[6];
    size_t count = 0;

    while (count < GS_COUNT(parts) && gs_slice_cut(&rest, '/', &parts[count]))
        count++;
    if (count == 5 && gs_slice_eq(parts[1], GS_SLICE("ns")) &&
        gs_slice_eq(parts[3], GS_SLICE("sa")))
        return !has_account(m, parts[2], parts[4]) &&
               (v->own_domain || has_namespace(&m->catalog, parts[2]));
    if (count == 3 && gs_slice_eq(parts[1], GS_SLICE("node")))
        return v->own_domain && !owners_have_name(&m->catalog, parts[2]);
    return v->own_domain;
}

struct policy_of {
    const struct model *m;
    struct gs_slice ns;
    enum gs_severity severity;
};

/* Some findings may be intended. For example, a principal may be unknown because its agent only
 * calls others, and so is known only to its own machine. Such a finding is a warning when the
 * operator writes the policy, but only a note once it is stored. A policy from Kubernetes has had
 * no such moment. */
static enum gs_severity
severity_if_intended(const struct analyze_set *s, const struct policy_object *o)
{
    GS_BUF_LOCAL(given, OBJECT_BYTES_MAX);
    const struct object *stored = objects_named(&s->m->objects, o->kind, o->ns, o->name);
    bool is_unchanged =
        s->is_stored || (stored && stored->latest && policy_encode(o, &given) == GS_E_OK &&
                         gs_slice_eq(gs_buf_slice(&given), stored->latest->value));

    return is_unchanged && policy_source(o).len == 0 ? GS_SEV_NOTE : GS_SEV_WARNING;
}

static void
check_caller(struct reader *r, const struct policy_of *of, enum authz_key key,
             const struct policy_text *text)
{
    struct gs_slice name = text->text, ns = of->ns;
    struct authz_value v;

    if ((key != AUTHZ_PRINCIPAL && key != AUTHZ_ACCOUNT) || security_value(key, text->text, &v) ||
        v.form != AUTHZ_EXACT)
        return;
    if (key == AUTHZ_ACCOUNT && gs_slice_find(name, '/') >= 0)
        (void)gs_slice_cut(&name, '/', &ns);
    if (key == AUTHZ_ACCOUNT ? has_account(of->m, ns, name) : !is_unknown_principal(of->m, &v))
        return;
    reader_problem(r, of->severity, CODE_POLICY_NO_CALLER, text->place, "no known workload is %.*s",
                   GS_SLICE_FMT(text->text));
    gs_problem_hint(
        r->problems,
        "check the spelling, unless it is not running, or only calls from another node");
}

static void
check_callers(struct reader *r, enum field_type type, const void *message, void *of)
{
    struct security_field fields[SECURITY_FIELDS_MAX];
    size_t count = security_fields(type, message, fields);

    gs_pulse_beat();
    for (const struct security_field *f = fields; f < fields + count; f++) {
        for (size_t i = 0; i < f->values->any.count; i++)
            check_caller(r, of, f->key, &f->values->any.items[i]);
        for (size_t i = 0; i < f->values->none.count; i++)
            check_caller(r, of, f->key, &f->values->none.items[i]);
    }
}

/* ---- TCP services ---- */

/* Records whether a rule has fields that need HTTP, and whether it names ports. */
struct http_field {
    const char *name; /* the first field that only HTTP has; NULL: none */
    struct policy_place place;
    bool has_port;
};

static void
find_http_field(enum field_type type, const void *message, struct http_field *out)
{
    struct security_field fields[SECURITY_FIELDS_MAX];
    size_t count = security_fields(type, message, fields);

    for (const struct security_field *f = fields; f < fields + count; f++) {
        const struct az_values *v = f->values;

        if (v->any.count + v->none.count == 0)
            continue;
        out->has_port = out->has_port || f->key == AUTHZ_PORT;
        if (out->name || !authz_key_needs_http(f->key))
            continue;
        if (type == TYPE_az_when)
            out->name = "this condition";
        else
            out->name = v->any.count > 0 ? f->name : f->not_name;
        out->place = (v->any.count > 0 ? v->any.items : v->none.items)->place;
    }
}

/* Warns if a rule with HTTP conditions applies to the TCP service s. A rule that names ports gets
 * no warning, because it was written for those ports. */
static void
check_on_tcp(struct reader *r, const struct authorization *a, const struct az_rule *rule,
             const struct service *s)
{
    bool denies = gs_slice_eq(a->action.text, GS_SLICE("DENY"));
    struct http_field found = { .name = NULL };

    for (size_t i = 0; i < rule->from.count; i++)
        find_http_field(TYPE_az_source, &rule->from.items[i].source, &found);
    for (size_t i = 0; i < rule->to.count; i++)
        find_http_field(TYPE_az_operation, &rule->to.items[i].operation, &found);
    for (size_t i = 0; i < rule->when.count; i++)
        find_http_field(TYPE_az_when, &rule->when.items[i], &found);
    if (!found.name || found.has_port || gs_slice_eq(a->action.text, GS_SLICE("AUDIT")))
        return;
    reader_problem(r, GS_SEV_WARNING, CODE_POLICY_PARTLY, found.place,
                   "%s needs HTTP, but %.*s:%u is a TCP service: %s", found.name,
                   GS_SLICE_FMT(s->name), s->port,
                   denies ? "the rule denies its connections without looking at this"
                          : "the rule allows none of its connections");
    gs_problem_hint(r->problems,
                    "limit the rule to HTTP services with ports, or the policy with a selector");
}

/* ---- rules by MCP tool ---- */

/* Finds the rule's first condition on `key` that has `values`, and returns the first of these
 * values. With `negated`, it looks for `notValues` instead. Returns NULL if there is no such
 * condition. */
static const struct policy_text *
find_condition(const struct az_rule *rule, enum mcp_key key, bool negated)
{
    struct security_field f[SECURITY_FIELDS_MAX];

    for (size_t i = 0; i < rule->when.count; i++) {
        if (security_fields(TYPE_az_when, &rule->when.items[i], f) > 0 && f->key == AUTHZ_HEADER &&
            mcp_key_of(f->header) == key &&
            (negated ? f->values->none.count : f->values->any.count) > 0)
            return negated ? f->values->none.items : f->values->any.items;
    }
    return NULL;
}

static bool
allows(const struct policy_object *o)
{
    return o->kind == POLICY_AUTHORIZATION && !gs_slice_among(o->authz.action.text, "DENY AUDIT");
}

/* Returns true if some ALLOW rule might admit the MCP requests that name no tool, such as
 * `initialize`. To avoid false warnings, every rule without a condition on tool names counts,
 * whichever instances its policy selects. */
static bool
may_allow_sessions(const struct analyze_set *s, const struct policy_object *o)
{
    for (const struct analyze_object *b = s->items; b < s->items + s->count; b++) {
        if (!allows(b->o) ||
            (!gs_slice_eq(b->o->ns, o->ns) && !gs_slice_eq(b->o->ns, s->m->o.root_ns)))
            continue;
        for (size_t i = 0; i < b->o->authz.rules.count; i++) {
            if (!find_condition(&b->o->authz.rules.items[i], MCP_NAME, false))
                return true;
        }
    }
    return false;
}

static void
check_tools(const struct analyze_set *s, struct reader *r, const struct policy_object *o,
            const struct selected *selected)
{
    bool denies = gs_slice_eq(o->authz.action.text, GS_SLICE("DENY"));

    GS_VEC_EACH(const struct az_rule, rule, &o->authz.rules) {
        const struct policy_text *names = find_condition(rule, MCP_NAME, false);
        const struct policy_text *models =
            find_condition(rule, MCP_MODEL, false) ?: find_condition(rule, MCP_MODEL, true);

        if (models && denies &&
            selected->targets + o->authz.selector.labels.count + rule->to.count == 0) {
            reader_warning(r, NULL, CODE_POLICY_PARTLY, models->place,
                           "this rule also denies each POST to all other services, "
                           "because its model is unreadable");
            gs_problem_hint(r->problems,
                            "limit the policy to the services of models with targetRefs");
        }
        if (!names)
            continue;
        if (allows(o) && !may_allow_sessions(s, o)) {
            reader_warning(r, NULL, CODE_POLICY_PARTLY, names->place,
                           "no rule allows initialize or tools/list, which have "
                           "no mcp-name, so clients cannot start a session");
            gs_problem_hint(
                r->problems,
                "add a rule for mcp-name with notValues: [\"*\"], and the server's path");
        } else if (denies &&
                   selected->targets + o->authz.selector.labels.count + rule->to.count == 0) {
            reader_warning(r, NULL, CODE_POLICY_PARTLY, names->place,
                           "this rule also denies uploads, gRPC and WebSockets of "
                           "all other services, which are unreadable as MCP");
            gs_problem_hint(r->problems,
                            "limit the policy to MCP servers with targetRefs or a selector");
        } else {
            continue;
        }
        return;
    }
}

/* Warns about two mistakes with paths in rules for MCP tools. A DENY rule that is limited to
 * certain paths can be bypassed, because the server decides which paths lead to a tool: Express
 * ignores the case of a path, and the Go SDK serves every path. And an ALLOW rule that only
 * excludes some tools, and names no path, also allows requests that are not MCP. */
static void
check_tool_paths(struct reader *r, const struct policy_object *o, const struct az_rule *rule)
{
    const struct policy_text *names = find_condition(rule, MCP_NAME, false);
    const struct policy_text *others = find_condition(rule, MCP_NAME, true);
    const struct policy_text *methods = find_condition(rule, MCP_METHOD, false);
    const struct policy_text *path = NULL;
    bool has_any_path = rule->to.count == 0;
    bool is_about_mcp = names || others || methods || find_condition(rule, MCP_METHOD, true);
    bool has_only_not_names = others && !names && !methods;

    for (size_t i = 0; i < rule->to.count; i++) {
        const struct az_values *paths = &rule->to.items[i].operation.paths;

        if (paths->any.count > 0 && !gs_slice_among(paths->any.items->text, "* /*"))
            path = paths->any.items;
        else
            has_any_path = true;
    }
    if (gs_slice_eq(o->authz.action.text, GS_SLICE("DENY")) && !has_any_path && is_about_mcp) {
        reader_warning(r, NULL, CODE_POLICY_PARTLY, path->place,
                       "a denied tool still runs at other paths: many MCP servers "
                       "also serve /MCP, or every path");
        gs_problem_hint(r->problems,
                        "remove paths, and list the server's other endpoints in notPaths");
    }
    if (allows(o) && has_any_path && has_only_not_names) {
        reader_warning(r, NULL, CODE_POLICY_PARTLY, others->place,
                       "this rule also allows requests that are not MCP, such as "
                       "GET /admin, because they have no mcp-name");
        gs_problem_hint(r->problems,
                        "add the path of the MCP server: to: [{ operation: { paths: [/mcp] } }]");
    }
}

/* ---- tokens ---- */

/* Does a value of requestPrincipals seem to have a slash in its subject? As in Istio, a value is
 * split at its last slash, so "https://ci/repo:shop/web" means the issuer "https://ci/repo:shop".
 * Returns true if no RequestAuthentication has that issuer, but one has a shorter part of it. */
static bool
has_slash_in_subject(const struct analyze_set *s, const struct authz_value *v)
{
    ptrdiff_t last = gs_slice_rfind(v->text, '/');
    bool found = false;

    gs_pulse_beat();
    for (const struct analyze_object *b = s->items; last > 0 && b < s->items + s->count; b++) {
        bool has_issuers = b->o->kind == POLICY_REQUEST_AUTHENTICATION;

        if (!analyze_spend(s, 1 + (has_issuers ? 4 * b->o->authn.rules.count : 0)))
            break;
        for (size_t i = 0; has_issuers && i < b->o->authn.rules.count; i++) {
            struct gs_slice issuer = b->o->authn.rules.items[i].issuer.text;
            struct gs_slice meant = gs_slice_head(v->text, (size_t)last);

            if (v->form == AUTHZ_SUFFIX ? gs_slice_ends(issuer, meant) : gs_slice_eq(issuer, meant))
                return false;
            found = found || (issuer.len > 0 &&
                              (v->form == AUTHZ_SUFFIX ? gs_slice_find(meant, '/') >= 0
                                                       : gs_slice_starts(meant, issuer) &&
                                                             meant.ptr[issuer.len] == '/'));
        }
    }
    return found;
}

static void
check_user(struct reader *r, const struct analyze_set *s, const struct policy_text *user)
{
    struct authz_value v;

    if (!security_value(AUTHZ_USER, user->text, &v) && has_slash_in_subject(s, &v)) {
        reader_warning(r, NULL, CODE_POLICY_UNREACHED, user->place,
                       "no token matches this value: all before its last slash "
                       "counts as the issuer, so the subject cannot have one");
        gs_problem_hint(r->problems,
                        "use conditions on request.auth.claims[iss] and request.auth.claims[sub]");
    }
}

static void
check_users(struct reader *r, enum field_type type, const void *message, void *set)
{
    struct security_field fields[SECURITY_FIELDS_MAX];
    size_t count = security_fields(type, message, fields);

    for (const struct security_field *f = fields; f < fields + count; f++) {
        for (size_t i = 0; f->key == AUTHZ_USER && i < f->values->any.count; i++)
            check_user(r, set, &f->values->any.items[i]);
        for (size_t i = 0; f->key == AUTHZ_USER && i < f->values->none.count; i++)
            check_user(r, set, &f->values->none.items[i]);
    }
}

static void
find_token_field(struct reader *r GS_UNUSED, enum field_type type, const void *message, void *found)
{
    struct security_field fields[SECURITY_FIELDS_MAX];
    size_t count = security_fields(type, message, fields);

    for (const struct security_field *f = fields; f < fields + count; f++) {
        if (f->key == AUTHZ_USER || f->key == AUTHZ_CLAIM)
            *(bool *)found |= f->values->any.count + f->values->none.count > 0;
    }
}

static bool
reads_tokens(struct reader *r, const struct policy_object *o)
{
    bool found = false;

    if (o->kind == POLICY_AUTHORIZATION)
        field_visit(r, TYPE_authorization, &o->authz, find_token_field, &found);
    return found;
}

static bool
requires_token(struct reader *r, const struct policy_object *o)
{
    for (size_t i = 0; o->kind == POLICY_REQUEST_AUTHENTICATION && i < o->authn.rules.count; i++) {
        if (gs_slice_eq(o->authn.rules.items[i].presence.text, GS_SLICE("REQUIRED")))
            return true;
    }
    return reads_tokens(r, o) && !security_is_dry_run(o) &&
           !gs_slice_eq(o->authz.action.text, GS_SLICE("AUDIT"));
}

static bool
share_instance(const struct model *m, const struct policy_object *a, const struct policy_object *b)
{
    gs_pulse_beat();
    if (!gs_slice_eq(a->ns, b->ns) && !gs_slice_eq(a->ns, m->o.root_ns) &&
        !gs_slice_eq(b->ns, m->o.root_ns))
        return false;
    RULESETS_EACH_SELECTED(s, e, m, a) {
        if (rulesets_select(m, b, s, e))
            return true;
    }
    return false;
}

/* Warns if tokens are verified but no policy requires one, or if an AuthorizationPolicy has
 * conditions on tokens but no RequestAuthentication verifies them for the same instances. */
static void
check_partner(const struct analyze_set *s, struct reader *r, const struct policy_object *o)
{
    bool verifies = o->kind == POLICY_REQUEST_AUTHENTICATION;

    if (!verifies && !reads_tokens(r, o))
        return;
    for (const struct analyze_object *b = s->items; b < s->items + s->count; b++) {
        if (verifies && b->o->kind == POLICY_AUTHORIZATION &&
            !analyze_spend(s, 4 * VISIT_STEPS * b->o->authz.rules.count))
            return;
        if ((verifies ? requires_token(r, b->o) : b->o->kind == POLICY_REQUEST_AUTHENTICATION) &&
            share_instance(s->m, o, b->o))
            return;
    }
    reader_warning(r, NULL, CODE_POLICY_TOKENS, o->place,
                   verifies ? "requests without a token pass, because no policy requires one"
                            : "no request has a token's principal or claims, because no "
                              "RequestAuthentication selects the same instances");
    gs_problem_hint(r->problems, verifies
                                     ? "add an AuthorizationPolicy with requestPrincipals: [\"*\"]"
                                     : "add a RequestAuthentication with the issuer");
}

/* ---- the two layers of Istio's ambient mode ---- */

static size_t
count_targets(const struct policy_object *o)
{
    size_t count;

    (void)security_targets(&o->authz, &count);
    return count;
}

/* Does a policy without targetRefs seem to select the instances of the service `name` in `ns`? If
 * the instances are not known, a label such as `app: NAME` is the best sign. */
static bool
selects_service(const struct model *m, const struct policy_object *o, struct gs_slice ns,
                struct gs_slice name)
{
    const struct az_selector *selector = &o->authz.selector;
    struct service_range ports = { 0 };
    char host[HOST_TEXT];

    if (!gs_slice_eq(o->ns, ns) && !(m && gs_slice_eq(o->ns, m->o.root_ns)))
        return false;
    if (m)
        ports = catalog_host(&m->catalog, host_canonical(name, ns, host), ns);
    for (size_t i = 0; i < ports.count; i++) {
        if (ports.items[i]->blob && rulesets_select_any(m, o, &ports.items[i]->blob->service))
            return true;
    }
    return ports.count == 0 &&
           (selector->labels.count == 0 ||
            GS_ANY(i, selector->labels.count, gs_slice_eq(selector->labels.items[i].value, name)));
}

/* Returns a target of `outer` whose instances `inner` opens, or NULL. A policy without rules opens
 * nothing: it is the usual way to deny whatever no other policy allows. */
static const struct az_target *
find_opened_target(const struct model *m, const struct policy_object *outer,
                   const struct policy_object *inner)
{
    size_t count;
    const struct az_target *targets = security_targets(&outer->authz, &count);

    if (count_targets(inner) > 0 || inner->authz.rules.count == 0 || security_is_dry_run(outer) ||
        security_is_dry_run(inner))
        return NULL;
    for (size_t i = 0; i < count; i++) {
        if (selects_service(m, inner, outer->ns, targets[i].name.text))
            return &targets[i];
    }
    return NULL;
}

/* The keys under which a policy with targets meets those without that may select the same. */
static void
add_layer_keys(const struct model *m, const struct policy_object *o, struct selection_keys *keys)
{
    struct gs_slice root_ns = m ? m->o.root_ns : GS_SLICE("");
    size_t count;
    const struct az_target *targets = security_targets(&o->authz, &count);
    char host[HOST_TEXT];

    if (count == 0) {
        selection_of_policy(o, root_ns, keys);
        selection_of_guesses(o, root_ns, keys);
    }
    GS_EACH(const struct az_target, t, targets, count) {
        struct service_range ports = { 0 };

        selection_of_name(o->ns, t->name.text, keys);
        if (m)
            ports = catalog_host(&m->catalog, host_canonical(t->name.text, o->ns, host), o->ns);
        for (size_t i = 0; i < ports.count; i++) {
            if (ports.items[i]->blob)
                selection_of_service(&ports.items[i]->blob->service, keys);
        }
    }
}

/* Returns the positions of the policies of the other kind that may select what `o` selects. */
static struct selection
find_other_layer(const struct analyze_set *s, const struct policy_object *o, bool is_outer)
{
    enum analyze_group group = is_outer ? ANALYZE_NO_TARGETS : ANALYZE_WITH_TARGETS;
    struct analyze_layer *layer = &s->layers[is_outer];
    struct selection_keys keys = { 0 };
    struct selection found = { 0 };

    if (layer->indexed < s->groups[group].count) {
        for (; layer->indexed < s->groups[group].count; layer->indexed++) {
            size_t at = s->groups[group].items[layer->indexed];

            add_layer_keys(s->m, s->items[at].o, &keys);
            selection_add(&layer->index, &keys, (uint32_t)at);
        }
        selection_sort(&layer->index);
    }
    if (layer->indexed > 0) {
        add_layer_keys(s->m, o, &keys);
        found = selection_find(&layer->index, &keys);
    }
    gs_free(keys.items);
    return found;
}

/* In ambient mode, a waypoint enforces the ALLOW policies with targetRefs, and ztunnel the others,
 * so a call must pass one of each kind. Here any one of them admits the call. An operator may add
 * the two in either order, so `a` may be of either kind. */
static void
check_layers(const struct analyze_set *s, struct reader *r, const struct analyze_object *a)
{
    bool is_outer = count_targets(a->o) > 0;
    struct selection others GS_CLEANUP(rulesets_selection_fini) =
        find_other_layer(s, a->o, is_outer);

    GS_VEC_EACH(const uint32_t, at, &others) {
        const struct analyze_object *b = &s->items[*at];
        const struct policy_object *outer = is_outer ? a->o : b->o, *inner = is_outer ? b->o : a->o;
        const struct az_target *target;
        bool is_known; /* the operator has had the warning */

        if (!allows(b->o) || (!is_outer && b->report) ||
            !(target = find_opened_target(s->m, outer, inner)))
            continue;
        is_known = s->m && severity_if_intended(s, outer) == GS_SEV_NOTE &&
                   severity_if_intended(s, inner) == GS_SEV_NOTE;
        reader_problem(r, is_known ? GS_SEV_NOTE : GS_SEV_WARNING, CODE_POLICY_PARTLY, a->o->place,
                       "a call to %.*s passes if either %.*s or %.*s/%.*s allows it, but in "
                       "Istio's ambient mode it must pass both",
                       GS_SLICE_FMT(target->name.text), GS_SLICE_FMT(outer->name),
                       GS_SLICE_FMT(inner->ns), GS_SLICE_FMT(inner->name));
        gs_problem_hint(r->problems, "if both must hold, put their conditions into one rule");
        return;
    }
}

/* ---- headers that are made from claims ---- */

struct header_use {
    struct gs_slice name;
    const struct policy_place *at; /* where a match or a key reads the header; NULL: nowhere */
    size_t visited;                /* how many messages of the object were searched */
};

static void
note_use(struct header_use *u, struct gs_slice name, const struct policy_place *at)
{
    if (gs_slice_eq_nocase(name, u->name))
        u->at = at;
}

static void
find_use(struct reader *r GS_UNUSED, enum field_type type, const void *message, void *use)
{
    const struct policy_text *key = NULL;
    const struct vs_match *vs = message;
    const struct hr_match *hr = message;

    ((struct header_use *)use)->visited++;
    if (type == TYPE_rl_per)
        key = &((const struct rl_per *)message)->header;
    else if (type == TYPE_dr_hash)
        key = &((const struct dr_hash *)message)->header;
    if (key)
        note_use(use, key->text, &key->place);
    for (size_t i = 0; type == TYPE_vs_match && i < vs->headers.count; i++)
        note_use(use, vs->headers.items[i].name, &vs->headers.items[i].name_place);
    for (size_t i = 0; type == TYPE_vs_match && i < vs->without.count; i++)
        note_use(use, vs->without.items[i].name, &vs->without.items[i].name_place);
    for (size_t i = 0; type == TYPE_hr_match && i < hr->headers.count; i++)
        note_use(use, hr->headers.items[i].name.text, &hr->headers.items[i].name.place);
}

static bool
selects_host(const struct model *m, const struct policy_object *o, const struct analyze_object *of)
{
    for (size_t i = 0; i < of->host_count; i++) {
        struct service_range ports = catalog_host(&m->catalog, of->hosts[i], of->o->ns);

        for (size_t k = 0; k < ports.count; k++) {
            if (ports.items[k]->blob && rulesets_select_any(m, o, &ports.items[k]->blob->service))
                return true;
        }
    }
    return false;
}

/* Warns if a policy object reads a header that a RequestAuthentication makes from a token's claim.
 * The object never sees that header, because the header is added only later, on the instance's
 * node. An operator may add the two objects in either order, so `a` may be the
 * RequestAuthentication, or the object that reads the header. */
void
analyze_claim_headers(const struct analyze_set *s, struct reader *r, const struct analyze_object *a)
{
    bool verifies = a->o->kind == POLICY_REQUEST_AUTHENTICATION;

    if (!s->m)
        return;
    GS_VEC_EACH(const size_t, at, &s->groups[verifies ? ANALYZE_ALL : ANALYZE_ISSUERS]) {
        const struct analyze_object *b = &s->items[*at], *maker = verifies ? a : b,
                                    *user = verifies ? b : a;
        const struct policy_text *header;

        if (user->host_count == 0 || (verifies && user->report))
            continue;
        for (size_t i = 0; (header = security_claim_header(&maker->o->authn, i)); i++) {
            struct header_use use = { header->text };

            gs_pulse_beat();
            field_visit(&(struct reader){ 0 }, kind_get(user->o->kind)->spec, &user->o->vs,
                        find_use, &use);
            if (!analyze_spend(s, VISIT_STEPS * use.visited))
                return;
            if (!use.at || !selects_host(s->m, maker->o, user))
                continue;
            reader_problem(
                r, GS_SEV_WARNING, CODE_POLICY_TOKENS, verifies ? header->place : *use.at,
                "%s %.*s never sees the header %.*s: RequestAuthentication %.*s makes it "
                "from the token, but only later, on the instance's node",
                policy_kind_name(user->o->kind), GS_SLICE_FMT(user->o->name),
                GS_SLICE_FMT(header->text), GS_SLICE_FMT(maker->o->name));
            gs_problem_hint(
                r->problems,
                "routes and limits cannot depend on claims; use the caller, or another header");
            return;
        }
    }
}

/* ---- PeerAuthentications ---- */

/* Returns true if `wide` selects every instance that `narrow` selects. Both must also have the same
 * scope, so an empty selector, which is for a whole namespace, does not cover one with labels. */
static bool
covers(const struct az_selector *wide, const struct az_selector *narrow)
{
    return (wide->labels.count > 0 || narrow->labels.count == 0) &&
           policy_labels_within(wide->labels.items, wide->labels.count, narrow->labels.items,
                                narrow->labels.count);
}

bool
analyze_peer_precedes(const struct policy_object *a, uint64_t a_born_hlc,
                      const struct policy_object *b, uint64_t b_born_hlc)
{
    return a->kind == b->kind && gs_slice_eq(a->ns, b->ns) && !gs_slice_eq(a->name, b->name) &&
           object_precedence(a, a_born_hlc, b, b_born_hlc) < 0 &&
           covers(&a->peer.selector, &b->peer.selector);
}

static void
check_shadowed(const struct analyze_set *s, struct reader *r, const struct analyze_object *a)
{
    for (const struct analyze_object *b = s->items; b < s->items + s->count; b++) {
        if (analyze_peer_precedes(b->o, b->born_hlc, a->o, a->born_hlc))
            reader_problem(
                r, GS_SEV_WARNING, CODE_POLICY_SHADOWED, a->o->place,
                "no effect: the older PeerAuthentication %.*s applies to the same instances",
                GS_SLICE_FMT(b->o->name));
    }
}

void
analyze_security(const struct analyze_set *s, struct reader *r, const struct analyze_object *a)
{
    const struct policy_object *o = a->o;
    struct selected selected = { .example = 0 };

    if (o->kind == POLICY_PEER_AUTHENTICATION)
        check_shadowed(s, r, a);
    if (o->kind == POLICY_AUTHORIZATION) {
        field_visit(r, TYPE_authorization, &o->authz, check_users, (void *)(uintptr_t)s);
        for (size_t i = 0; i < o->authz.rules.count; i++)
            check_tool_paths(r, o, &o->authz.rules.items[i]);
    }
    if (allows(o))
        check_layers(s, r, a);
    if (!s->m)
        return;
    if (o->kind == POLICY_AUTHORIZATION)
        field_visit(r, TYPE_authorization, &o->authz, check_callers,
                    &(struct policy_of){ s->m, o->ns, severity_if_intended(s, o) });
    find_selected(s->m, o, &selected);
    if (selected.example == 0) {
        reader_warning(r, NULL, CODE_POLICY_EMPTY, o->place,
                       "it applies to no instance, so it protects nothing yet");
        gs_problem_hint(r->problems,
                        "compare its namespace and %s with: gossamer endpoints -o wide",
                        selected.targets > 0 ? "targets" : "labels");
    } else if (o->kind == POLICY_AUTHORIZATION) {
        check_partner(s, r, o);
        field_visit(r, TYPE_authorization, &o->authz, check_ports, &selected);
        check_tools(s, r, o, &selected);
        for (size_t i = 0; selected.tcp && i < o->authz.rules.count; i++)
            check_on_tcp(r, &o->authz, &o->authz.rules.items[i], selected.tcp);
    } else if (o->kind == POLICY_REQUEST_AUTHENTICATION) {
        check_partner(s, r, o);
    } else {
        for (size_t i = 0; i < o->peer.ports.count; i++)
            check_port(r, &selected, "portLevelMtls", o->peer.ports.items[i].name,
                       o->peer.ports.items[i].name_place);
    }
}
