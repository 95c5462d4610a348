/* rulesets.c - compiles AuthorizationPolicies, PeerAuthentications and RequestAuthentications into
 * the *ruleset* of an endpoint, which is the access policy that the proxy enforces for it. A node
 * builds rulesets for the endpoints that it connects to itself: its local instances, and servers
 * outside the mesh.
 *
 * If this node cannot read the newest version of an object, only the object's kind and namespace
 * are known. Then a PeerAuthentication counts as STRICT, and the other two kinds deny all requests
 * in that namespace.
 *
 * An object that has crashed the node is *quarantined*, and is not read again. A quarantined
 * RateLimit, DestinationRule or ServiceEntry also denies some requests; see quarantine_closes(). */
#include <gossamer/authn.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/path.h>
#include <gossamer/base/pulse.h>
#include <gossamer/cluster.h>
#include <gossamer/mcp_call.h>

#include "mesh/model/compile/build.h"
#include "mesh/model/records/security.h"

#define NAMES_SHOWN 3

struct candidate {
    const struct object *o;
    /* The compiled forms of the object. They are built on first use, and all instances share
     * them. */
    const struct authz_policy *built;
    const struct authn_rule **jwt_rules;
};

struct building {
    const struct model *m;
    const struct service *service;
    struct gs_arena *arena;
    GS_VEC(struct candidate) candidates;
};

/* ---- which objects apply ---- */

static struct gs_subject
subject_of(const struct object *o)
{
    return object_subject(object_is_unreadable(o) ? NULL : o);
}

static bool
is_lost_entry(const struct object *o)
{
    return o->kind == POLICY_SERVICE_ENTRY && !o->active && object_is_quarantined(o);
}

static bool
covers(const struct model *m, const struct object *o, struct gs_slice ns)
{
    return gs_slice_eq(o->ns, ns) || gs_slice_eq(o->ns, m->o.root_ns);
}

static bool
may_apply(const struct model *m, const struct object *o, struct gs_slice ns)
{
    if (policy_kind_is_security(o->kind))
        return (o->active || object_is_unreadable(o)) && covers(m, o, ns);
    if (o->kind == POLICY_RATE_LIMIT || o->kind == POLICY_DESTINATION_RULE)
        return object_is_quarantined(o);
    return is_lost_entry(o);
}

/* Must requests to the endpoint be denied while the object o is quarantined?
 *
 * A quarantined object has crashed the node, so the node does not read it and must assume the
 * worst. A RateLimit may be all that keeps an agent within its budget, and a DestinationRule may
 * add TLS. Either can name a host of any namespace, so both deny requests to all servers outside
 * the mesh. A RateLimit also denies requests to the instances in its namespace, or in all
 * namespaces if it is in the root namespace.
 *
 * A ServiceEntry ties such policy to a host. Without the entry, the wildcard of another entry could
 * let the requests for that host through. So a quarantined entry denies requests to the endpoints
 * of all other entries. */
static bool
quarantine_closes(const struct building *b, const struct object *o, const struct endpoint *e)
{
    if (o->kind == POLICY_SERVICE_ENTRY)
        return e->origin && !e->origin->is_target;
    return e->origin || (o->kind == POLICY_RATE_LIMIT && covers(b->m, o, b->service->ns));
}

bool
rulesets_lack_entry(const struct model *m)
{
    return GS_ANY(i, m->objects.security.count, is_lost_entry(m->objects.security.items[i]));
}

/* Calls each() for the active RequestAuthentications that may apply in a namespace. Every node does
 * this for every service, so the function looks the objects up by the prefix of their keys, and
 * does not scan all objects. */
static void
each_authentication(const struct model *m, struct gs_slice ns,
                    void (*each)(const struct object *o, void *arg), void *arg)
{
    char text[POLICY_KEY_TEXT];
    struct gs_slice prefix =
        gs_slice_str(policy_key(POLICY_REQUEST_AUTHENTICATION, ns, GS_SLICE(""), text));

    for (size_t i = objects_lower_bound(&m->objects, prefix);
         i < m->objects.count && gs_slice_starts(m->objects.items[i]->key, prefix); i++) {
        if (m->objects.items[i]->active)
            each(m->objects.items[i], arg);
    }
    if (!gs_slice_eq(ns, m->o.root_ns))
        each_authentication(m, m->o.root_ns, each, arg);
}

/* Adds a RequestAuthentication to the hashed input of a service's blob, if it makes headers from
 * claims. A node that has no instance of the service needs only these RequestAuthentications. */
static void
put_claim_input(const struct object *o, void *out)
{
    if (!security_claim_header(&o->active->object->authn, 0))
        return;
    (void)gs_buf_put_slice(out, o->key);
    (void)gs_buf_put(out, &o->active->hash, sizeof(o->active->hash));
}

/* Returns the positions in objects.security that may matter to the service, and frees the keys. A
 * service with a workloadSelector has the rulesets of other services, so all matter to it. */
static struct selection
find_selecting(const struct model *m, struct selection_keys *keys, bool wants_all)
{
    struct selection found = { 0 };

    for (uint32_t i = 0; wants_all && i < m->objects.security.count; i++)
        *GS_VEC_PUSH(&found) = i;
    if (!wants_all)
        found = selection_find(&m->objects.selecting, keys);
    gs_free(keys->items);
    return found;
}

void
rulesets_input(const struct model *m, const struct catalog_service *s, struct gs_buf *out)
{
    struct selection_keys keys = { 0 };
    const struct catalog_instance *i;
    struct selection found;

    each_authentication(m, s->ns, put_claim_input, out);
    if (!offers_find(s, m->catalog.self) && !external_offer(s))
        return;
    selection_of_name(s->ns, s->name, &keys);
    for (struct catalog_cursor at = { 0 }; (i = catalog_next(s, &at, NULL));)
        selection_of_labels(s->ns, i->labels, i->label_count, &keys);
    found = find_selecting(m, &keys, catalog_selector(s) != NULL);
    GS_VEC_EACH(const uint32_t, at, &found) {
        const struct object *o = m->objects.security.items[*at];
        const struct object_version *v = object_is_unreadable(o) ? o->latest : o->active;

        if (!may_apply(m, o, s->ns))
            continue;
        (void)gs_buf_put_slice(out, o->key);
        (void)gs_buf_put(out, &v->hash, sizeof(v->hash));
        (void)gs_buf_put_str(out, object_is_unreadable(o) ? "!" : "");
    }
    gs_free(found.items);
}

uint64_t
rulesets_policy_hash(const struct model *m)
{
    uint64_t hash = 0;

    GS_VEC_EACH_POINTER(const struct object, o, &m->objects.security) {
        const struct object_version *v = object_is_unreadable(o) ? o->latest : o->active;

        if (may_apply(m, o, o->ns))
            hash = gs_hash(&v->hash, sizeof(v->hash),
                           gs_hash(o->key.ptr, o->key.len, hash + object_is_unreadable(o)));
    }
    return hash;
}

/* Returns the service whose policy protects the endpoint. That is s, unless a workloadSelector has
 * taken the endpoint from another service. */
static const struct service *
service_of(const struct model *m, const struct service *s, const struct endpoint *e)
{
    const struct catalog_service *of = NULL;
    struct endpoints_key key;

    if (endpoints_key_parse(e->service, &key, NULL) == GS_E_OK &&
        (key.port != s->port || !gs_slice_eq(key.name, s->name) || !gs_slice_eq(key.ns, s->ns)))
        of = catalog_find(&m->catalog, &key);
    return of && of->blob ? &of->blob->service : s;
}

bool
rulesets_select(const struct model *m, const struct policy_object *o, const struct service *s,
                const struct endpoint *e)
{
    const struct az_selector *selector = security_selector(o);
    struct dr_subset subset = { .labels = { .items = selector->labels.items,
                                            .count = selector->labels.count } };
    bool authorizes = o->kind != POLICY_PEER_AUTHENTICATION, same_ns = gs_slice_eq(o->ns, s->ns);
    bool mesh_wide =
        gs_slice_eq(o->ns, m->o.root_ns) && (authorizes || selector->labels.count == 0);
    size_t count = 0;
    const struct az_target *targets = authorizes ? security_targets(&o->authz, &count) : NULL;

    if (service_of(m, s, e) != s)
        return false;
    for (size_t i = 0; same_ns && i < count; i++) {
        if (gs_slice_eq(targets[i].name.text, s->name))
            return true;
    }
    /* As in Istio, an endpoint of a ServiceEntry is not a workload, so policy that selects
     * workloads does not apply to it. */
    if (e->origin && !e->origin->is_target)
        return false;
    return count == 0 && (same_ns || mesh_wide) &&
           catalog_selects(&subset, e->labels, e->label_count, e->site);
}

bool
rulesets_select_any(const struct model *m, const struct policy_object *o, const struct service *s)
{
    gs_pulse_beat();
    for (const struct endpoint *e = s->endpoints; e < s->endpoints + s->endpoint_count; e++) {
        if (rulesets_select(m, o, service_of(m, s, e), e))
            return true;
    }
    return false;
}

struct selection
rulesets_services(const struct model *m, const struct policy_object *o)
{
    const struct snapshot *root = snapshot_current(m->o.hub);
    struct selected_services *all = m->selected;
    struct selection_keys keys = { 0 };
    struct selection found;

    if (all->seq != m->services_seq) {
        all->seq = m->services_seq;
        all->index.count = 0;
        SNAPSHOT_EACH_SERVICE(s, root) {
            gs_pulse_beat();
            selection_of_service(s, &keys);
            selection_add(&all->index, &keys, s->id);
        }
        selection_sort(&all->index);
    }
    selection_of_policy(o, m->o.root_ns, &keys);
    found = selection_find(&all->index, &keys);
    gs_free(keys.items);
    return found;
}

void
rulesets_selection_fini(struct selection *s)
{
    gs_free(s->items);
}

/* ---- AuthorizationPolicy ---- */

static struct authz_name
name_of(const struct building *b, const struct object *o, const char *rule)
{
    const struct service *s = b->service;
    struct authz_name n = { "", rule, gs_hash(rule, strlen(rule), s->port) };

    n.id = gs_hash(s->name.ptr, s->name.len, gs_hash(s->ns.ptr, s->ns.len, n.id));
    if (o) {
        n.policy =
            gs_arena_printf(b->arena, "%.*s/%.*s", GS_SLICE_FMT(o->ns), GS_SLICE_FMT(o->name));
        n.id = gs_hash(o->key.ptr, o->key.len, n.id);
        n.kind = policy_kind_name(o->kind);
    }
    return n;
}

/* The state while one policy is being compiled. */
struct compiling {
    struct gs_arena *arena;
    struct gs_slice ns;
    bool reads_path;
    uint8_t reads_body;
    GS_VEC(struct authz_condition) conditions; /* of the current clause */
};

static struct authz_value
build_value(const struct compiling *c, enum authz_key key, struct gs_slice text)
{
    struct gs_slice ns = c->ns;
    struct authz_value v;

    GS_ASSERT(!security_value(key, text, &v)); /* active objects are valid */
    v.escaped = key == AUTHZ_PATH && !path_is_plain(v.text);
    if (key == AUTHZ_ACCOUNT) {
        if (gs_slice_find(text, '/') >= 0)
            (void)gs_slice_cut(&text, '/', &ns);
        v.text = GS_ARENA_SLICE(c->arena, "%.*s/sa/%.*s", GS_SLICE_FMT(ns), GS_SLICE_FMT(text));
    } else {
        v.text = gs_arena_copy(c->arena, v.text);
    }
    return v;
}

static void
add_condition(struct compiling *c, struct authz_condition condition,
              const struct policy_text *items, size_t count)
{
    struct authz_value *values;

    if (count == 0)
        return;
    condition.values = values = gs_arena_alloc(c->arena, count * sizeof(*values));
    for (size_t i = 0; i < count; i++)
        values[condition.count++] = build_value(c, condition.key, items[i].text);
    if (condition.key == AUTHZ_HEADER)
        condition.header = build_lower(c->arena, condition.header);
    if (condition.key == AUTHZ_CLAIM)
        jwt_rules_claim(&condition, condition.header, c->arena);
    c->reads_path = c->reads_path || condition.key == AUTHZ_PATH;
    if (condition.key == AUTHZ_HEADER)
        c->reads_body |= mcp_reading_of(mcp_key_of(condition.header));
    *GS_VEC_PUSH(&c->conditions) = condition;
}

static void
add_fields(struct compiling *c, enum field_type type, const void *message)
{
    struct security_field fields[SECURITY_FIELDS_MAX];
    size_t count = security_fields(type, message, fields);

    GS_ASSERT(count > 0);
    for (const struct security_field *f = fields; f < fields + count; f++) {
        struct authz_condition condition = { .key = f->key, .header = f->header };

        add_condition(c, condition, f->values->any.items, f->values->any.count);
        condition.negated = true;
        add_condition(c, condition, f->values->none.items, f->values->none.count);
    }
}

static struct authz_clause
end_clause(struct compiling *c)
{
    size_t bytes = c->conditions.count * sizeof(struct authz_condition);
    struct authz_clause out = { .count = (uint32_t)c->conditions.count };

    if (bytes > 0)
        out.conditions = memcpy(gs_arena_alloc(c->arena, bytes), c->conditions.items, bytes);
    c->conditions.count = 0;
    return out;
}

static struct authz_rule
build_rule(struct compiling *c, const struct az_rule *r)
{
    struct authz_clause *next =
        gs_arena_alloc(c->arena, (r->from.count + r->to.count + 1) * sizeof(*next));
    struct authz_rule out = { .from = next, .to = next + r->from.count };

    while (out.from_count < r->from.count) {
        add_fields(c, TYPE_az_source, &r->from.items[out.from_count++].source);
        *next++ = end_clause(c);
    }
    while (out.to_count < r->to.count) {
        add_fields(c, TYPE_az_operation, &r->to.items[out.to_count++].operation);
        *next++ = end_clause(c);
    }
    for (size_t i = 0; i < r->when.count; i++)
        add_fields(c, TYPE_az_when, &r->when.items[i]);
    out.when = end_clause(c);
    return out;
}

static const struct authz_policy *
build_deny_all(const struct building *b, const struct object *o)
{
    struct authz_policy *p = gs_arena_alloc(b->arena, sizeof(*p));
    struct authz_rule *rule = gs_arena_zalloc(b->arena, sizeof(*rule));

    rule->name = name_of(b, o, object_is_unreadable(o) ? "unreadable" : "refused");
    *p = (struct authz_policy){ .action = AUTHZ_DENY, .rules = rule, .rule_count = 1 };
    return p;
}

static enum authz_action
action_of(const struct authorization *a)
{
    if (gs_slice_eq(a->action.text, GS_SLICE("DENY")))
        return AUTHZ_DENY;
    if (gs_slice_eq(a->action.text, GS_SLICE("AUDIT")))
        return AUTHZ_AUDIT;
    return AUTHZ_ALLOW;
}

static const struct authz_policy *
build_policy(const struct building *b, const struct object *o)
{
    const struct authorization *a = &o->active->object->authz;
    struct authz_policy *p = gs_arena_alloc(b->arena, sizeof(*p));
    struct authz_rule *rules = gs_arena_alloc(b->arena, (a->rules.count + 1) * sizeof(*rules));
    struct compiling c = { .arena = b->arena, .ns = o->ns };
    size_t targets;

    gs_pulse_beat();
    for (size_t i = 0; i < a->rules.count; i++) {
        rules[i] = build_rule(&c, &a->rules.items[i]);
        rules[i].name = name_of(b, o, gs_arena_printf(b->arena, "rules[%zu]", i));
    }
    gs_free(c.conditions.items);
    (void)security_targets(a, &targets);
    *p = (struct authz_policy){
        .action = action_of(a),
        .dry_run = security_is_dry_run(o->active->object),
        .reads_path = c.reads_path,
        .reads_body = c.reads_body,
        .port = targets > 0 ? b->service->port : 0,
        .rules = rules,
        .rule_count = (uint32_t)a->rules.count,
    };
    return p;
}

/* Must the object deny all requests? It must if it is unreadable, or if it stands in for a
 * RequestAuthentication from Kubernetes that was refused. A RequestAuthentication has no rule that
 * could deny requests, so the stand-in is marked with POLICY_SOURCE_CLOSED instead. */
static bool
denies_all(const struct object *o)
{
    if (o->kind == POLICY_PEER_AUTHENTICATION)
        return false;
    return object_is_unreadable(o) ||
           (o->kind == POLICY_REQUEST_AUTHENTICATION &&
            gs_slice_eq(policy_source(o->active->object), GS_SLICE(POLICY_SOURCE_CLOSED)));
}

/* Returns true if the object adds an authorization policy to the ruleset of this endpoint. The
 * ruleset is the compiled access policy that the proxy enforces for it. */
static bool
authorizes_endpoint(const struct building *b, const struct object *o, const struct endpoint *e)
{
    if (o->kind != POLICY_AUTHORIZATION && !denies_all(o))
        return false;
    if (!policy_kind_is_security(o->kind) && !quarantine_closes(b, o, e))
        return false;
    return object_is_unreadable(o) || rulesets_select(b->m, o->active->object, b->service, e);
}

static void
add_policies(struct building *b, const struct endpoint *e, struct authz_ruleset *g)
{
    const struct authz_policy **all =
        gs_arena_alloc(b->arena, b->candidates.count * sizeof(const struct authz_policy *));
    unsigned allowing = 0;

    g->policies = all;
    GS_VEC_EACH(struct candidate, c, &b->candidates) {
        GS_WORK_ON(subject_of(c->o));
        if (!authorizes_endpoint(b, c->o, e))
            continue;
        if (!c->built)
            c->built = denies_all(c->o) ? build_deny_all(b, c->o) : build_policy(b, c->o);
        all[g->policy_count++] = c->built;
        g->reads_path = g->reads_path || c->built->reads_path;
        g->reads_body |= c->built->reads_body;
        g->has_dry_run = g->has_dry_run || c->built->dry_run;
        if (c->built->action == AUTHZ_ALLOW && allowing++ <= NAMES_SHOWN) {
            const char *name = allowing > NAMES_SHOWN ? "..." : name_of(b, c->o, "").policy;

            g->allowing =
                gs_arena_printf(b->arena, "%s%s%s%s", g->allowing, allowing > 1 ? ", " : "", name,
                                c->built->dry_run ? " (dry run)" : "");
        }
    }
}

/* ---- RequestAuthentication ---- */

static const struct authn_rule **
build_jwt_rules(const struct building *b, const struct object *o)
{
    const struct request_authentication *a = &o->active->object->authn;
    const struct authn_rule **all = gs_arena_alloc(b->arena, (a->rules.count + 1) * sizeof(void *));

    gs_pulse_beat();
    for (size_t i = 0; i < a->rules.count; i++) {
        struct authn_rule *rule = jwt_rules_build(o, &a->rules.items[i], b->arena);

        rule->name = name_of(b, o, gs_arena_printf(b->arena, "jwtRules[%zu]", i));
        all[i] = rule;
    }
    return all;
}

/* Adds the JWT rules of all RequestAuthentications that select the endpoint to its ruleset g. The
 * rules of several such objects apply together. */
static void
add_jwt_rules(struct building *b, const struct endpoint *e, struct authz_ruleset *g)
{
    GS_VEC(const struct authn_rule *) all = { NULL };

    GS_VEC_EACH(struct candidate, c, &b->candidates) {
        GS_WORK_ON(subject_of(c->o));
        if (c->o->kind != POLICY_REQUEST_AUTHENTICATION || denies_all(c->o) ||
            !rulesets_select(b->m, c->o->active->object, b->service, e))
            continue;
        if (!c->jwt_rules)
            c->jwt_rules = build_jwt_rules(b, c->o);
        for (size_t k = 0; k < c->o->active->object->authn.rules.count; k++)
            *GS_VEC_PUSH(&all) = c->jwt_rules[k];
    }
    if (all.count > 0)
        g->jwt_rules = memcpy(gs_arena_alloc(b->arena, all.count * sizeof(void *)), all.items,
                              all.count * sizeof(void *));
    g->jwt_rule_count = (uint32_t)all.count;
    gs_free(all.items);
}

struct claim_headers {
    const struct building *b;
    GS_VEC(struct gs_slice) names;
};

static void
add_claim_headers(const struct object *o, void *arg)
{
    const struct policy_object *a = o->active->object;
    struct claim_headers *all = arg;
    const struct policy_text *name;

    GS_WORK_ON(object_subject(o));
    if (!security_claim_header(&a->authn, 0) || !rulesets_select_any(all->b->m, a, all->b->service))
        return;
    for (size_t i = 0; (name = security_claim_header(&a->authn, i)); i++)
        *GS_VEC_PUSH(&all->names) = build_lower(all->b->arena, name->text);
}

/* Lists the headers that RequestAuthentications make from claims for this service. If a client
 * sends such a header itself, the instance's node removes it. But the caller's node routes the
 * request and applies rate limits before that, so it needs the names of these headers to ignore a
 * forged one too. */
static void
find_claim_headers(const struct building *b, struct service *out)
{
    struct claim_headers all = { b };
    size_t bytes;

    each_authentication(b->m, out->ns, add_claim_headers, &all);
    bytes = all.names.count * sizeof(*all.names.items);
    if (bytes > 0)
        out->claim_headers = memcpy(gs_arena_alloc(b->arena, bytes), all.names.items, bytes);
    out->claim_header_count = (uint32_t)all.names.count;
    gs_free(all.names.items);
}

/* ---- PeerAuthentication ---- */

static bool
is_set(const struct pa_mtls *m)
{
    return m->mode.place.given && !gs_slice_eq(m->mode.text, GS_SLICE("UNSET"));
}

static const struct pa_mtls *
mtls_of(const struct peer_authentication *p, uint16_t port)
{
    for (size_t i = 0; i < p->ports.count; i++) {
        uint64_t n;

        if (gs_slice_to_u64(p->ports.items[i].name, &n) && n == port &&
            is_set(&p->ports.items[i].value))
            return &p->ports.items[i].value;
    }
    return &p->mtls;
}

/* Returns the PeerAuthentication that requires mutual TLS at this port, or NULL. The narrowest
 * scope that sets a mode decides. Within a scope, only the oldest object counts. */
static const struct object *
find_strict(const struct building *b, const struct endpoint *e, uint16_t port)
{
    enum { WORKLOAD, NAMESPACE, MESH, SCOPES };
    const struct object *oldest[SCOPES] = { NULL };

    for (size_t i = 0; i < b->candidates.count; i++) {
        const struct object *o = b->candidates.items[i].o, **at;

        GS_WORK_ON(subject_of(o));
        if (o->kind != POLICY_PEER_AUTHENTICATION)
            continue;
        if (object_is_unreadable(o))
            return o;
        if (!rulesets_select(b->m, o->active->object, b->service, e))
            continue;
        if (o->active->object->peer.selector.labels.count > 0)
            at = &oldest[WORKLOAD];
        else if (gs_slice_eq(o->ns, b->service->ns))
            at = &oldest[NAMESPACE];
        else
            at = &oldest[MESH];
        if (!*at || object_precedence(o->active->object, o->active->born_hlc, (*at)->active->object,
                                      (*at)->active->born_hlc) < 0)
            *at = o;
    }
    for (size_t i = 0; i < SCOPES; i++) {
        const struct pa_mtls *m =
            oldest[i] ? mtls_of(&oldest[i]->active->object->peer, port) : NULL;

        if (m && is_set(m))
            return gs_slice_eq(m->mode.text, GS_SLICE("STRICT")) ? oldest[i] : NULL;
    }
    return NULL;
}

static const struct authz_name *
strict_at(const struct building *b, const struct endpoint *e, uint16_t port)
{
    const struct object *o = find_strict(b, e, port);
    struct authz_name *name = o ? gs_arena_alloc(b->arena, sizeof(*name)) : NULL;

    if (o)
        *name = name_of(b, o, object_is_unreadable(o) ? "unreadable" : "STRICT");
    return name;
}

/* Lists the ports at which the requirement for mutual TLS differs from the ruleset's default. */
static void
add_port_modes(const struct building *b, const struct endpoint *e, struct authz_ruleset *g)
{
    GS_VEC(struct authz_port_mode) modes = { NULL };

    for (size_t i = 0; i < b->candidates.count; i++) {
        const struct object *o = b->candidates.items[i].o;

        GS_WORK_ON(subject_of(o));
        if (o->kind != POLICY_PEER_AUTHENTICATION || object_is_unreadable(o) ||
            !rulesets_select(b->m, o->active->object, b->service, e))
            continue;
        for (size_t k = 0; k < o->active->object->peer.ports.count; k++) {
            uint64_t port;

            if (gs_slice_to_u64(o->active->object->peer.ports.items[k].name, &port) &&
                !find_strict(b, e, (uint16_t)port) != !g->strict)
                *GS_VEC_PUSH(&modes) =
                    (struct authz_port_mode){ (uint16_t)port, strict_at(b, e, (uint16_t)port) };
        }
    }
    if (modes.count > 0)
        g->modes = memcpy(gs_arena_alloc(b->arena, modes.count * sizeof(*modes.items)), modes.items,
                          modes.count * sizeof(*modes.items));
    g->mode_count = (uint32_t)modes.count;
    gs_free(modes.items);
}

/* ---- rulesets ---- */

/* `e` may be made up, and so be none of the service's endpoints. If it is NULL, those all count. */
static void
find_candidates(struct building *b, const struct endpoint *e)
{
    struct selection_keys keys = { 0 };
    struct selection found;

    if (e) {
        selection_of_name(b->service->ns, b->service->name, &keys);
        selection_of_labels(b->service->ns, e->labels, e->label_count, &keys);
    } else {
        selection_of_service(b->service, &keys);
    }
    found = find_selecting(b->m, &keys, false);
    GS_VEC_EACH(const uint32_t, at, &found) {
        const struct object *o = b->m->objects.security.items[*at];

        if (may_apply(b->m, o, b->service->ns))
            *GS_VEC_PUSH(&b->candidates) = (struct candidate){ o, NULL };
    }
    gs_free(found.items);
}

static const struct authz_ruleset *
build_ruleset(struct building *b, const struct endpoint *e)
{
    struct authz_ruleset g = { .instance = e->addr, .allowing = "" };

    if (b->candidates.count == 0)
        return NULL;
    add_policies(b, e, &g);
    add_jwt_rules(b, e, &g);
    g.strict = strict_at(b, e, e->addr.port);
    if (cluster_is_pod_service(b->service->name, b->service->port))
        add_port_modes(b, e, &g);
    if (!g.strict && g.policy_count + g.mode_count + g.jwt_rule_count == 0)
        return NULL;
    g.fallback = name_of(b, NULL, "default");
    return memcpy(gs_arena_alloc(b->arena, sizeof(g)), &g, sizeof(g));
}

/* As in Istio, policy does not protect pods that are not in the mesh. */
bool
rulesets_apply_to(const struct model *m, const struct endpoint *e)
{
    return (e->local || e->origin) && !gs_id_eq(&e->owner, &m->catalog.cluster->id) &&
           slices_unmeshed(e->labels, e->label_count).len == 0;
}

void
rulesets_build(const struct model *m, struct service_blob *blob, struct endpoint *endpoints)
{
    struct building b = { m, &blob->service, &blob->arena };
    uint32_t local = 0;

    find_claim_headers(&b, &blob->service);
    for (uint32_t i = 0; i < blob->service.endpoint_count; i++) {
        gs_pulse_beat();
        if (!rulesets_apply_to(m, &endpoints[i]))
            continue;
        if (local++ == 0)
            find_candidates(&b, NULL);
        endpoints[i].ruleset = service_of(m, b.service, &endpoints[i]) == b.service
                                   ? build_ruleset(&b, &endpoints[i])
                                   : model_ruleset(m, b.service, &endpoints[i], b.arena);
        blob->service.has_rulesets = blob->service.has_rulesets || endpoints[i].ruleset;
    }
    gs_free(b.candidates.items);
}

const struct authz_ruleset *
model_ruleset(const struct model *m, const struct service *s, const struct endpoint *e,
              struct gs_arena *a)
{
    struct building b = { m, service_of(m, s, e), a };
    const struct authz_ruleset *g;

    find_candidates(&b, e);
    g = build_ruleset(&b, e);
    gs_free(b.candidates.items);
    return g;
}

static bool
is_found(const struct selection *found, uint32_t number)
{
    return GS_ANY(i, found->count, found->items[i] == number);
}

void
rulesets_check(const struct model *m)
{
    SNAPSHOT_EACH_ENDPOINT(s, e, snapshot_current(m->o.hub)) {
        struct building b = { m, s };

        find_candidates(&b, e);
        GS_VEC_EACH_POINTER(const struct object, o, &m->objects.security) {
            struct selection found;

            if (!policy_kind_is_security(o->kind) || !o->active || object_is_unreadable(o) ||
                !rulesets_select(m, o->active->object, s, e))
                continue;
            found = rulesets_services(m, o->active->object);
            GS_ASSERT(is_found(&found, s->id));
            GS_ASSERT(GS_ANY(i, b.candidates.count, b.candidates.items[i].o == o));
            gs_free(found.items);
        }
        gs_free(b.candidates.items);
    }
}
