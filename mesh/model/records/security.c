/* security.c - parses and checks the values in an AuthorizationPolicy or PeerAuthentication, and
 * the scope of a RequestAuthentication. */
#include "mesh/model/records/security.h"

#include <gossamer/base/label.h>

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/mistakes.h"

#define DRY_RUN "istio.io/dry-run"
#define TRUE_WORDS "true True TRUE t T 1" /* as Istio reads the annotation */
#define FALSE_WORDS "false False FALSE f F 0"

/* ---- fields ---- */

static const char *const when_names[] = { "source.principal",
                                          "source.namespace",
                                          "source.serviceAccount",
                                          "source.trustDomain",
                                          "source.ip",
                                          "remote.ip",
                                          "destination.ip",
                                          "destination.port",
                                          "request.auth.principal",
                                          "request.auth.audiences",
                                          "request.auth.presenter",
                                          "request.auth.claims[NAME]",
                                          "request.headers[NAME]" };
static const enum authz_key when_keys[] = { AUTHZ_PRINCIPAL,   AUTHZ_NAMESPACE, AUTHZ_ACCOUNT,
                                            AUTHZ_DOMAIN,      AUTHZ_SOURCE_IP, AUTHZ_SOURCE_IP,
                                            AUTHZ_INSTANCE_IP, AUTHZ_PORT,      AUTHZ_USER };

static bool
read_claim(struct gs_slice key, struct security_field *out)
{
    const struct gs_slice start = GS_SLICE("request.auth.claims[");

    out->key = AUTHZ_CLAIM;
    if (gs_slice_eq(key, GS_SLICE("request.auth.audiences")))
        out->header = GS_SLICE("[aud]");
    else if (gs_slice_eq(key, GS_SLICE("request.auth.presenter")))
        out->header = GS_SLICE("[azp]");
    else if (gs_slice_starts(key, start) && gs_slice_ends(key, GS_SLICE("]")) &&
             key.len > start.len + 1)
        out->header = gs_slice_from(key, start.len - 1);
    else
        return false;
    return true;
}

static bool
read_key(struct gs_slice key, struct security_field *out)
{
    const struct gs_slice start = GS_SLICE("request.headers[");

    for (size_t i = 0; i < GS_COUNT(when_keys); i++) {
        out->key = when_keys[i];
        if (gs_slice_eq(key, gs_slice_str(when_names[i])))
            return true;
    }
    if (!gs_slice_starts(key, start) || !gs_slice_ends(key, GS_SLICE("]")))
        return read_claim(key, out);
    out->header = gs_slice(key.ptr + start.len, key.len - start.len - 1);
    if (gs_slice_eq_nocase(out->header, GS_SLICE("host")) ||
        gs_slice_among(out->header, ":authority"))
        out->key = AUTHZ_HOST;
    else
        out->key = gs_slice_among(out->header, ":method") ? AUTHZ_METHOD : AUTHZ_HEADER;
    return true;
}

size_t
security_fields(enum field_type type, const void *message,
                struct security_field out[SECURITY_FIELDS_MAX])
{
    if (type == TYPE_az_source) {
        const struct az_source *s = message;
        const struct security_field all[] = {
            { "principals", "notPrincipals", AUTHZ_PRINCIPAL, &s->principals },
            { "namespaces", "notNamespaces", AUTHZ_NAMESPACE, &s->namespaces },
            { "serviceAccounts", "notServiceAccounts", AUTHZ_ACCOUNT, &s->accounts },
            { "trustDomains", "notTrustDomains", AUTHZ_DOMAIN, &s->domains },
            { "ipBlocks", "notIpBlocks", AUTHZ_SOURCE_IP, &s->ips },
            { "remoteIpBlocks", "notRemoteIpBlocks", AUTHZ_SOURCE_IP, &s->remote_ips },
            { "requestPrincipals", "notRequestPrincipals", AUTHZ_USER, &s->users },
        };

        memcpy(out, all, sizeof(all));
        return GS_COUNT(all);
    }
    if (type == TYPE_az_operation) {
        const struct az_operation *o = message;
        const struct security_field all[] = {
            { "hosts", "notHosts", AUTHZ_HOST, &o->hosts },
            { "ports", "notPorts", AUTHZ_PORT, &o->ports },
            { "methods", "notMethods", AUTHZ_METHOD, &o->methods },
            { "paths", "notPaths", AUTHZ_PATH, &o->paths },
        };

        memcpy(out, all, sizeof(all));
        return GS_COUNT(all);
    }
    if (type == TYPE_az_when) {
        const struct az_when *w = message;

        *out = (struct security_field){ "values", "notValues", .values = &w->values };
        return read_key(w->key.text, out);
    }
    return 0;
}

const struct policy_text *
security_claim_header(const struct request_authentication *a, size_t index)
{
    GS_VEC_EACH(const struct ra_rule, r, &a->rules) {
        if (r->payload_header.text.len > 0 && index-- == 0)
            return &r->payload_header;
        if (index < r->outputs.count)
            return &r->outputs.items[index].header;
        index -= r->outputs.count;
    }
    return NULL;
}

bool
security_is_dry_run(const struct policy_object *o)
{
    const struct policy_pair *p = policy_annotation(o, DRY_RUN);

    return p && gs_slice_among(p->value, TRUE_WORDS);
}

const struct az_target *
security_targets(const struct authorization *a, size_t *count)
{
    *count = a->target.place.given ? 1 : a->targets.count;
    return a->target.place.given ? &a->target : a->targets.items;
}

const struct az_selector *
security_selector(const struct policy_object *o)
{
    return o->kind == POLICY_PEER_AUTHENTICATION ? &o->peer.selector : &o->authz.selector;
}

/* ---- values ---- */

static const char *
read_network(struct gs_slice rest, struct authz_value *out)
{
    if (!gs_addr_parse_range(&out->addr, &out->bits, rest))
        return "must be an IP address, or a range such as 10.0.0.0/8";
    return NULL;
}

static const char *
read_port(struct gs_slice text, struct authz_value *out)
{
    uint64_t n;

    if (!gs_slice_to_u64(text, &n) || n == 0 || n > UINT16_MAX)
        return "must be a port from 1 to 65535";
    out->addr.port = (uint16_t)n;
    return NULL;
}

static const char *
read_template(struct gs_slice rest, struct authz_value *out)
{
    struct gs_slice part;
    bool ended = false;

    out->form = AUTHZ_TEMPLATE;
    while (gs_slice_cut(&rest, '/', &part)) {
        if (!gs_slice_contains(part, "*") && !gs_slice_contains(part, "{") &&
            !gs_slice_contains(part, "}"))
            continue;
        if (!gs_slice_among(part, "{*} {**}"))
            return "in a path template, '*', '{' and '}' may only form a whole segment {*} or {**}";
        if (ended)
            return "{**} must be the last operator of a path template";
        ended = gs_slice_among(part, "{**}");
    }
    return NULL;
}

static void
read_pattern(enum authz_key key, struct authz_value *v)
{
    const struct gs_slice scheme = GS_SLICE("spiffe://"), alias = GS_SLICE("cluster.local");

    if (key == AUTHZ_PRINCIPAL && gs_slice_starts(v->text, scheme))
        v->text = gs_slice_from(v->text, scheme.len);
    v->own_domain = key == AUTHZ_PRINCIPAL ? gs_slice_starts(v->text, GS_SLICE("cluster.local/"))
                                           : key == AUTHZ_DOMAIN && gs_slice_eq(v->text, alias);
    if (v->own_domain)
        v->text = gs_slice_from(v->text, alias.len);
    if (gs_slice_starts(v->text, GS_SLICE("*"))) {
        v->form = AUTHZ_SUFFIX;
        v->text = gs_slice_from(v->text, 1);
    } else if (gs_slice_ends(v->text, GS_SLICE("*"))) {
        v->form = AUTHZ_PREFIX;
        v->text.len--;
    }
}

/* Is it NAME or NAMESPACE/NAME, without a wildcard? The text must not be empty. */
static bool
is_account(struct gs_slice text)
{
    return !gs_slice_contains(text, "*") && text.ptr[0] != '/' && text.ptr[text.len - 1] != '/' &&
           gs_slice_find(text, '/') == gs_slice_rfind(text, '/');
}

const char *
security_value(enum authz_key key, struct gs_slice text, struct authz_value *out)
{
    *out = (struct authz_value){ .form = AUTHZ_EXACT, .text = text };
    if (text.len == 0)
        return "must not be empty";
    if (key == AUTHZ_SOURCE_IP || key == AUTHZ_INSTANCE_IP)
        return read_network(text, out);
    if (key == AUTHZ_PORT)
        return read_port(text, out);
    if (key == AUTHZ_PATH && (gs_slice_contains(text, "{*}") || gs_slice_contains(text, "{**}")))
        return read_template(text, out);
    if (key == AUTHZ_ACCOUNT && !is_account(text))
        return "must be NAME or NAMESPACE/NAME, without '*'";
    read_pattern(key, out);
    /* Istio allows a '*' in the middle of a value only for namespaces. */
    if (key == AUTHZ_NAMESPACE && gs_slice_contains(out->text, "*"))
        *out = (struct authz_value){ .form = AUTHZ_GLOB, .text = text };
    if (key == AUTHZ_DOMAIN && gs_slice_contains(out->text, "*"))
        return "may have one '*', at the beginning or at the end";
    return NULL;
}

/* ---- checks ---- */

static void
check_values(struct reader *r, const struct security_field *f, bool is_negated, bool allows)
{
    const struct policy_text *items = is_negated ? f->values->none.items : f->values->any.items;
    size_t count = is_negated ? f->values->none.count : f->values->any.count;

    for (size_t i = 0; i < count; i++) {
        struct authz_value v;
        const char *wrong = security_value(f->key, items[i].text, &v);
        const char *mistake =
            wrong ? NULL : mistakes_in_value(f, items[i].text, &v, allows == is_negated);
        READER_IN(r, gs_slice_str(is_negated ? f->not_name : f->name));

        (void)reader_enter_index(r, i);
        reader_require(r, !wrong, NULL, items[i].place, wrong);
        if (mistake)
            reader_warning(r, NULL, CODE_POLICY_NO_MATCH, items[i].place, mistake);
    }
}

static void
check_fields(struct reader *r, enum field_type type, const void *message, bool allows)
{
    struct security_field fields[SECURITY_FIELDS_MAX];
    size_t count = security_fields(type, message, fields);
    bool empty = count > 0;

    for (const struct security_field *f = fields; f < fields + count; f++) {
        const struct az_values *v = f->values;

        check_values(r, f, false, allows);
        check_values(r, f, true, allows);
        if (v->any.count + v->none.count > 0 || v->any.place.reported || v->none.place.reported)
            empty = false;
    }
    reader_require(r, !empty, NULL, *(const struct policy_place *)message,
                   "needs at least one value; leave it out to match all requests");
}

/* Can a security policy compare this header? It cannot if the proxy removes the header or writes it
 * itself. */
static bool
is_visible(struct gs_slice name)
{
    if (gs_slice_eq_nocase(name, GS_SLICE("upgrade")))
        return true;
    return is_header_name(name) && !is_proxy_header(name) &&
           !gs_slice_eq_nocase(name, GS_SLICE("proxy-authorization")) &&
           !gs_slice_eq_nocase(name, GS_SLICE("x-forwarded-client-cert"));
}

static void
check_key(struct reader *r, const struct policy_text *key)
{
    struct security_field f;

    (void)reader_missing(r, "key", key->place, "a key is required");
    if (!key->place.given)
        return;
    if (read_key(key->text, &f) && (f.key != AUTHZ_HEADER || is_visible(f.header))) {
        if (mistakes_in_key(&f))
            reader_warning(r, "key", CODE_POLICY_NO_MATCH, key->place, mistakes_in_key(&f));
        return;
    }
    READER_IN(r, GS_SLICE("key"));
    reader_problem(r, GS_SEV_ERROR, CODE_POLICY_UNSUPPORTED, key->place,
                   "the key %.*s is not supported in this version", GS_SLICE_FMT(key->text));
    (void)gs_problem_suggest(r->problems, key->text, when_names, GS_COUNT(when_names), "keys");
}

static void
check_target(struct reader *r, const struct az_target *t, struct gs_slice ns)
{
    if (!gs_slice_among(t->kind.text, "Service") ||
        (t->group.text.len > 0 && !gs_slice_among(t->group.text, "core"))) {
        reader_error(r, "kind", CODE_POLICY_UNSUPPORTED, t->kind.place,
                     "a target other than a Service is not supported in this version");
        gs_problem_hint(r->problems, "write { kind: Service, name: NAME }, or use `selector`");
    }
    reader_require(r, name_is_subdomain(t->name.text), "name", t->name.place,
                   "must be the name of a service");
    reader_require(r, t->ns.text.len == 0 || gs_slice_eq(t->ns.text, ns), "namespace", t->ns.place,
                   "the service must be in the namespace of the policy");
}

static void
check_rule(struct reader *r, const struct az_rule *rule)
{
    static const char empty[] = "must not be empty; leave it out to match all requests";

    reader_require(r, !rule->from.place.given || rule->from.count > 0, "from", rule->from.place,
                   empty);
    reader_require(r, !rule->to.place.given || rule->to.count > 0, "to", rule->to.place, empty);
}

static bool
is_given(const struct az_values *v)
{
    return v->any.count + v->none.count > 0;
}

/* Refuses serviceAccounts together with namespaces or principals, as Istio does. The check applies
 * only to manifest files, not to objects from Kubernetes or to stored records. */
static void
check_source(struct reader *r, const struct az_source *s)
{
    reader_require(r,
                   !r->file || !is_given(&s->accounts) ||
                       (!is_given(&s->namespaces) && !is_given(&s->principals)),
                   NULL, s->place,
                   "serviceAccounts cannot be combined with namespaces or principals");
}

static void
check_mtls(struct reader *r, const struct pa_mtls *m)
{
    reader_require_word(r, "mode", &m->mode, "STRICT, PERMISSIVE, DISABLE, UNSET");
    if (gs_slice_among(m->mode.text, "DISABLE"))
        reader_warning(r, "mode", CODE_POLICY_PARTLY, m->mode.place,
                       "DISABLE acts like PERMISSIVE: traffic between nodes stays encrypted");
}

static void
check_selector(struct reader *r, const struct az_selector *s)
{
    check_pairs(r, "matchLabels", s->labels.items, s->labels.count, label_check_value);
}

struct scope { /* of the object that is checked */
    struct gs_slice ns;
    bool allows;
};

static void
check_part(struct reader *r, enum field_type type, const void *message, void *arg)
{
    const struct scope *s = arg;

    if (type == TYPE_az_selector)
        check_selector(r, message);
    else if (type == TYPE_az_target)
        check_target(r, message, s->ns);
    else if (type == TYPE_az_rule)
        check_rule(r, message);
    else if (type == TYPE_az_source)
        check_source(r, message);
    else if (type == TYPE_az_from)
        (void)reader_missing(r, "source", ((const struct az_from *)message)->source.place,
                             "a source is required");
    else if (type == TYPE_az_to)
        (void)reader_missing(r, "operation", ((const struct az_to *)message)->operation.place,
                             "an operation is required");
    else if (type == TYPE_az_when)
        check_key(r, &((const struct az_when *)message)->key);
    else if (type == TYPE_pa_mtls)
        check_mtls(r, message);
    check_fields(r, type, message, s->allows);
}

static void
check_dry_run(const struct reader *spec, const struct policy_object *o)
{
    struct reader r = { .file = spec->file, .problems = spec->problems };
    const struct policy_pair *p = policy_annotation(o, DRY_RUN);

    if (!p)
        return;
    (void)reader_enter(&r, GS_SLICE("metadata.annotations." DRY_RUN));
    reader_require(&r, gs_slice_among(p->value, TRUE_WORDS " " FALSE_WORDS), NULL, p->place,
                   "must be \"true\" or \"false\"");
    reader_require(
        &r, o->kind == POLICY_AUTHORIZATION && !gs_slice_among(o->authz.action.text, "AUDIT"), NULL,
        p->place, "only the actions ALLOW and DENY of an AuthorizationPolicy have a dry run");
}

void
security_check_scope(struct reader *r, const struct policy_object *o, enum field_type spec)
{
    const struct authorization *a = &o->authz;
    struct scope s = { o->ns, o->kind == POLICY_AUTHORIZATION &&
                                  !gs_slice_among(a->action.text, "DENY AUDIT") };

    check_dry_run(r, o);
    reader_require(r, a->selector.place.given + a->target.place.given + (a->targets.count > 0) <= 1,
                   NULL, a->place, "only one of selector, targetRef and targetRefs may be given");
    field_visit(r, spec, a, check_part, &s);
}

void
check_authorization(struct reader *r, const struct policy_object *o)
{
    const struct authorization *a = &o->authz;

    if (gs_slice_among(a->action.text, "CUSTOM"))
        reader_error(r, "action", CODE_POLICY_UNSUPPORTED, a->action.place,
                     "the action CUSTOM is not supported in this version");
    else
        reader_require_word(r, "action", &a->action, "ALLOW, DENY, AUDIT");
    reader_require(r, a->rules.count > 0 || !gs_slice_among(a->action.text, "DENY"), "rules",
                   a->rules.place,
                   "DENY without rules denies nothing; `rules: [{}]` denies everything");
    security_check_scope(r, o, TYPE_authorization);
}

void
check_peer_authentication(struct reader *r, const struct policy_object *o)
{
    const struct peer_authentication *p = &o->peer;
    struct scope s = { o->ns };

    check_dry_run(r, o);
    reader_require(r, !p->ports.place.given || (p->ports.count > 0 && p->selector.labels.count > 0),
                   "portLevelMtls", p->ports.place, "needs a selector and at least one port");
    for (size_t i = 0; i < p->ports.count; i++) {
        const char *wrong = read_port(p->ports.items[i].name, &(struct authz_value){ 0 });

        reader_require(r, !wrong, "portLevelMtls", p->ports.items[i].name_place, wrong);
    }
    field_visit(r, TYPE_peer_authentication, p, check_part, &s);
}
