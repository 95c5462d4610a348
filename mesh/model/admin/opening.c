/* opening.c - finds the deletions that open a service. With --prune, a file that was moved or
 * forgotten deletes its policy, although nobody has named that policy. A missing route is soon
 * noticed, but a missing DENY makes no request fail. Start reading at opening_check().
 *
 * For an endpoint, we build the ruleset that the proxy would enforce after the change, once with
 * the deleted objects and once without them. So whatever the files themselves allow is no reason to
 * refuse the change.
 *
 * This node does not see every endpoint: a service may be scaled to zero, and only the node that
 * has a provider's key knows that provider. So we also make up an endpoint that has only what the
 * deleted object asks for, such as the labels of its selector. A policy that protects this endpoint
 * also protects all others that the object could select.
 *
 * RateLimits and routes refuse requests too. They are not in a ruleset, so for them we only look
 * for the same text under another name. The same holds for a DestinationRule that adds TLS, without
 * which requests and their keys would cross the network in plaintext. And the last route of a host
 * may be all that leads its requests to the port with TLS, or to the instances with a policy. */
#include <gossamer/authn.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>
#include <gossamer/cluster.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/admin/sets.h"
#include "mesh/model/admin/shares.h"
#include "mesh/model/compile/build.h"
#include "mesh/model/compile/compare.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"
#include "mesh/model/records/security.h"

/* The made-up endpoints decide, and real ones mainly give the message a service to name. So a few
 * of them are enough. */
#define ENDPOINTS_TRIED_MAX 32

#define LOSES_TLS "requests to that host, and any keys in them, are then sent without TLS"

struct pruning {
    const struct model *m;
    const struct model_change *change;
    /* The policy after the change, with and without the deleted objects. NULL: as it is now. */
    struct model_trial *kept, *pruned;
    const struct analyze_set *routes;    /* those that are left after the change */
    const struct policy_object *deleted; /* the one that is being checked */
    const char *name;                    /* of that object, as in authz_name.policy */
};

/* ---- what a ruleset loses ---- */

static bool
is_strict_at(const struct authz_ruleset *g, uint16_t port)
{
    GS_EACH(const struct authz_port_mode, mode, g->modes, g->mode_count) {
        if (mode->port == port)
            return mode->strict;
    }
    return g->strict;
}

static bool
loses_strict(const struct authz_ruleset *with, const struct authz_ruleset *without)
{
    GS_EACH(const struct authz_port_mode, mode, with->modes, with->mode_count) {
        if (mode->strict && !is_strict_at(without, mode->port))
            return true;
    }
    GS_EACH(const struct authz_port_mode, mode, without->modes, without->mode_count) {
        if (!mode->strict && is_strict_at(with, mode->port))
            return true;
    }
    return with->strict && !without->strict;
}

static bool
looks_at(const struct authn_rule *r, const struct authn_location *at)
{
    GS_EACH(const struct authn_location, l, r->locations, r->location_count) {
        if (l->place == at->place && gs_slice_eq(l->name, at->name) &&
            gs_slice_eq(l->prefix, at->prefix))
            return true;
    }
    return false;
}

static bool
sets_header(const struct authn_rule *r, struct gs_slice header)
{
    return GS_ANY(i, r->output_count, gs_slice_eq(r->outputs[i].header, header));
}

static bool
accepts_audience(const struct authn_rule *r, struct gs_slice audience)
{
    return GS_ANY(i, r->audience_count, gs_slice_eq(r->audiences[i], audience));
}

/* Does `heir` require a token, and accept only those that r accepts? */
static bool
requires_as_much(const struct authn_rule *heir, const struct authn_rule *r)
{
    bool has_no_other_audience =
        heir->audience_count > 0 &&
        GS_ALL(i, heir->audience_count, accepts_audience(r, heir->audiences[i]));

    return heir->is_required && gs_slice_eq(heir->issuer, r->issuer) &&
           gs_slice_eq(heir->source, r->source) &&
           (r->audience_count == 0 || has_no_other_audience) &&
           GS_ALL(i, heir->location_count, looks_at(r, &heir->locations[i]));
}

/* Returns what the rule r does and no rule of g does, or NULL. */
static const char *
find_lost_login(const struct authn_rule *r, const struct authz_ruleset *g)
{
    if (r->is_required && !GS_ANY(i, g->jwt_rule_count, requires_as_much(g->jwt_rules[i], r)))
        return "its login is then no longer required";
    GS_EACH(const struct authn_location, l, r->locations, r->location_count) {
        if (!GS_ANY(i, g->jwt_rule_count, looks_at(g->jwt_rules[i], l)))
            return "tokens are then no longer verified";
    }
    GS_EACH(const struct authn_output, o, r->outputs, r->output_count) {
        if (!GS_ANY(i, g->jwt_rule_count, sets_header(g->jwt_rules[i], o->header)))
            return "clients can then forge a header that it fills from their tokens";
    }
    return NULL;
}

static bool
is_enforced_allow(const struct policy_object *o)
{
    return o->kind == POLICY_AUTHORIZATION && !security_is_dry_run(o) &&
           !gs_slice_among(o->authz.action.text, "DENY AUDIT");
}

static bool
is_of_deleted(const struct pruning *p, const struct authz_name *rule)
{
    return strcmp(rule->policy, p->name) == 0 &&
           strcmp(rule->kind, policy_kind_name(p->deleted->kind)) == 0;
}

static struct authz_ruleset
ruleset_in(const struct pruning *p, const struct model_trial *t, const struct service *s,
           const struct endpoint *e, struct gs_arena *a)
{
    const struct authz_ruleset *g =
        t ? model_trial_ruleset(t, s, e, a) : model_ruleset(p->m, s, e, a);

    return g ? *g : (struct authz_ruleset){ .policy_count = 0 };
}

/* Returns how the endpoint is opened by the loss of the deleted object, or NULL if it is not. We
 * cannot tell whether other rules deny all that a DENY has denied, so only the same rule counts. */
static const char *
find_loss(const struct pruning *p, const struct service *s, const struct endpoint *e)
{
    GS_ARENA_LOCAL(a, 4096);
    struct authz_ruleset with = ruleset_in(p, p->kept, s, e, &a);
    struct authz_ruleset without = ruleset_in(p, p->pruned, s, e, &a);
    struct authz_ruleset denials = compare_select(&with, AUTHZ_DENY, &without, &a);
    struct authz_ruleset allowing = compare_select(&with, AUTHZ_ALLOW, NULL, &a);
    const char *loss = NULL;

    gs_pulse_beat();
    if (p->deleted->kind == POLICY_PEER_AUTHENTICATION)
        return loses_strict(&with, &without) ? "mutual TLS is then no longer required" : NULL;
    if (is_enforced_allow(p->deleted) && !compare_allows_all(&allowing) &&
        compare_select(&without, AUTHZ_ALLOW, NULL, &a).policy_count == 0)
        return "it is the last ALLOW, and without one all callers are allowed";
    for (uint32_t i = 0; i < denials.policy_count; i++) {
        if (is_of_deleted(p, &denials.policies[i]->rules[0].name))
            return "the requests that it denies may then be allowed";
    }
    for (uint32_t i = 0; i < with.jwt_rule_count && !loss; i++) {
        if (is_of_deleted(p, &with.jwt_rules[i]->name))
            loss = find_lost_login(with.jwt_rules[i], &without);
    }
    return loss;
}

/* ---- where it loses that ---- */

/* Returns the loss at an endpoint that this node sees, and sets *opened to its service. */
static const char *
find_seen_loss(const struct pruning *p, const struct service **opened)
{
    unsigned tried = 0;
    const char *loss;

    RULESETS_EACH_SELECTED(s, e, p->m, p->deleted) {
        gs_pulse_beat();
        if ((loss = find_loss(p, s, e)))
            *opened = s;
        if (loss || ++tried == ENDPOINTS_TRIED_MAX)
            return loss;
    }
    return NULL;
}

/* Makes up an endpoint of this service, with the labels of the deleted object's selector and those
 * of `more`. Without a name, it stands for all ports of a pod, so that portLevelMtls counts. */
static const char *
find_made_up_loss(const struct pruning *p, struct gs_slice service, const struct az_selector *more)
{
    static const struct origin of_entry = { .is_target = false };
    const struct az_selector *own = security_selector(p->deleted);
    struct service s = { .id = NO_ID, .ns = p->deleted->ns, .port = POD_INBOUND_PORT };
    struct endpoint e = { .site = model_own_site(p->m) };
    GS_ARENA_LOCAL(a, 1024);
    struct label *labels =
        gs_arena_alloc(&a, (own->labels.count + more->labels.count + 1) * sizeof(*labels));

    s.name = service.len > 0 ? service : GS_SLICE(POD_SERVICE);
    e.origin = gs_slice_find(service, '.') >= 0 ? &of_entry : NULL;
    e.labels = labels;
    GS_VEC_EACH(const struct policy_pair, l, &own->labels)
        labels[e.label_count++] = (struct label){ l->name, l->value };
    GS_VEC_EACH(const struct policy_pair, l, &more->labels) {
        const struct gs_slice *value = label_find(labels, e.label_count, l->name);

        if (value && !gs_slice_eq(*value, l->value))
            return NULL; /* no endpoint has both */
        labels[e.label_count++] = (struct label){ l->name, l->value };
    }
    return find_loss(p, &s, &e);
}

/* Of two PeerAuthentications that select an instance by its labels, only the older one counts. So
 * the deleted one may have kept `other` from allowing plaintext at the instances of both. */
static const char *
find_uncovered(const struct pruning *p, const struct policy_object *other)
{
    if (p->deleted->kind != POLICY_PEER_AUTHENTICATION || other->kind != p->deleted->kind ||
        !gs_slice_eq(other->ns, p->deleted->ns) || p->deleted->peer.selector.labels.count == 0)
        return NULL;
    return find_made_up_loss(p, GS_SLICE(""), &other->peer.selector);
}

static const char *
find_unseen_loss(const struct pruning *p)
{
    static const struct az_selector none;
    size_t count = 0;
    const struct az_target *targets = p->deleted->kind == POLICY_PEER_AUTHENTICATION
                                          ? NULL
                                          : security_targets(&p->deleted->authz, &count);
    const char *loss = count == 0 ? find_made_up_loss(p, GS_SLICE(""), &none) : NULL;

    for (size_t i = 0; i < count && !loss; i++)
        loss = find_made_up_loss(p, targets[i].name.text, &none);
    for (size_t i = 0; i < p->change->object_count && !loss; i++)
        loss = find_uncovered(p, p->change->objects[i]);
    GS_VEC_EACH_POINTER(const struct object, o, &p->m->objects.security) {
        if (!loss && o->active)
            loss = find_uncovered(p, o->active->object);
    }
    return loss;
}

/* ---- RateLimits, and routes that refuse requests ---- */

/* Are the two objects equal, apart from their names and their metadata? */
static bool
has_same_spec(struct policy_object a, struct policy_object b)
{
    GS_BUF_LOCAL(left, OBJECT_BYTES_MAX);
    GS_BUF_LOCAL(right, OBJECT_BYTES_MAX);

    gs_pulse_beat();
    a.name = b.name;
    a.metadata = b.metadata = (struct policy_metadata){ .place.given = false };
    return a.kind == b.kind && gs_slice_eq(a.ns, b.ns) && policy_encode(&a, &left) == GS_E_OK &&
           policy_encode(&b, &right) == GS_E_OK &&
           gs_slice_eq(gs_buf_slice(&left), gs_buf_slice(&right));
}

/* A budget's usage belongs to the name of its object. So even a renamed one starts at 0, and admits
 * the callers that had used it up. */
static const char *
find_limit_loss(const struct pruning *p)
{
    const struct rate_limits *rate = &p->deleted->rate;

    if (GS_ANY(i, rate->limits.count, rate->limits.items[i].reset.text.len > 0))
        return "its budget then no longer applies, and under a new name it starts at 0";
    if (GS_ANY(i, p->change->object_count, has_same_spec(*p->deleted, *p->change->objects[i])))
        return NULL;
    return "its limits then no longer apply";
}

static bool
refuses(const struct vs_rule *r)
{
    return r->response.status.n >= 400 && r->response.status.n < 500;
}

static struct policy_object
with_only_rule(const struct policy_object *route, size_t i)
{
    struct policy_object o = *route;

    o.vs.rules.items += i;
    o.vs.rules.count = 1;
    o.vs.tls.count = o.vs.tcp.count = 0;
    return o;
}

static bool
has_rule(const struct policy_object *o, struct policy_object wanted)
{
    return o->kind == POLICY_VIRTUAL_SERVICE &&
           GS_ANY(i, o->vs.rules.count,
                  refuses(&o->vs.rules.items[i]) && has_same_spec(with_only_rule(o, i), wanted));
}

static const char *
find_refusal_loss(const struct pruning *p)
{
    for (size_t i = 0; p->deleted->kind == POLICY_VIRTUAL_SERVICE && i < p->deleted->vs.rules.count;
         i++) {
        if (refuses(&p->deleted->vs.rules.items[i]) &&
            !GS_ANY(k, p->change->object_count,
                    has_rule(p->change->objects[k], with_only_rule(p->deleted, i))))
            return "the requests that its directResponse refuses may then be served";
    }
    return NULL;
}

/* ---- routes that choose where requests go ---- */

static bool
is_pruned(const struct model_change *c, const struct object *o)
{
    return GS_ANY(i, c->delete_count,
                  c->deletes[i].kind == o->kind && gs_slice_eq(c->deletes[i].ns, o->ns) &&
                      gs_slice_eq(c->deletes[i].name, o->name));
}

static bool
is_replaced(const struct model_change *c, const struct object *o)
{
    return GS_ANY(i, c->object_count,
                  c->objects[i]->kind == o->kind && gs_slice_eq(c->objects[i]->ns, o->ns) &&
                      gs_slice_eq(c->objects[i]->name, o->name));
}

static void
add_remaining_routes(struct analyze_set *out, const struct model_change *c)
{
    GS_VEC_EACH_POINTER(const struct object, o, &out->m->objects) {
        gs_pulse_beat();
        if (policy_kind_is_route(o->kind) && object_exists(o) && !is_pruned(c, o) &&
            !is_replaced(c, o))
            analyze_add_object(out, o);
    }
    for (size_t i = 0; i < c->object_count; i++) {
        if (policy_kind_is_route(c->objects[i]->kind))
            analyze_add(out, c->objects[i], UINT64_MAX, false);
    }
}

/* Would the requests for the host go to the same place without a route? */
static bool
is_plain(const struct pruning *p, const struct route_share *to, struct gs_slice host)
{
    struct service_range ports = catalog_host(&p->m->catalog, host, p->deleted->ns);

    return to->subset.len == 0 && gs_slice_eq(to->host, host) &&
           (to->port == 0 || (ports.count == 1 && ports.items[0]->port == to->port));
}

/* Whether the new destinations have the same policy and TLS may depend on instances that this node
 * cannot see. So we refuse any such move, which also protects a version that was rolled back. */
static const char *
find_destination_loss(const struct pruning *p)
{
    struct route_shares all = { 0 };
    struct analyze_set own;
    bool moves = false;

    analyze_init(&own, p->m);
    analyze_add(&own, p->deleted, UINT64_MAX, false);
    shares_add(&all, p->deleted, &own.arena);
    for (size_t i = 0; own.count > 0 && i < own.items->own_count && !moves; i++) {
        struct gs_slice host = own.items->hosts[i];

        gs_pulse_beat();
        moves = !analyze_has_route(p->routes, p->deleted->ns, host) &&
                !GS_ALL(k, all.count, is_plain(p, &all.items[k], host));
    }
    gs_free(all.items);
    analyze_fini(&own);
    return moves ? "it is the last route of its host, so requests then go to other instances or "
                   "ports, which may lack the policy or the TLS of its destinations"
                 : NULL;
}

/* ---- DestinationRules that add TLS ---- */

static bool
adds_tls(const struct dr_traffic *t, const struct dr_subset *subset, uint16_t port)
{
    const struct dr_tls *tls = resolve_traffic(t, subset, port).tls;

    return tls && gs_slice_among(tls->mode.text, "SIMPLE MUTUAL");
}

static bool
covers_callers(const struct az_selector *heir, const struct az_selector *was)
{
    const struct policy_labels a = { .items = heir->labels.items, .count = heir->labels.count };
    const struct policy_labels b = { .items = was->labels.items, .count = was->labels.count };

    return a.count == 0 || policy_labels_equal(&a, &b);
}

/* Returns the rule in the files that takes the place of the deleted one, or one without settings.
 * Of several rules for one host, only one trafficPolicy counts. */
static const struct destination_rule *
find_heir(const struct pruning *p)
{
    static const struct destination_rule none;
    const struct destination_rule *heir = &none;
    char text[HOST_TEXT], other[HOST_TEXT];
    struct gs_slice host = host_canonical(p->deleted->dr.host.text, p->deleted->ns, text);

    for (size_t i = 0; i < p->change->object_count && !heir->traffic.place.given; i++) {
        const struct policy_object *o = p->change->objects[i];

        if (o->kind == POLICY_DESTINATION_RULE && gs_slice_eq(o->ns, p->deleted->ns) &&
            gs_slice_eq(host_canonical(o->dr.host.text, o->ns, other), host) &&
            covers_callers(&o->dr.selector, &p->deleted->dr.selector))
            heir = &o->dr;
    }
    return heir;
}

/* Does the subset, or the whole service if that is NULL, lose TLS on some port? */
static bool
loses_tls(const struct destination_rule *was, const struct dr_subset *subset,
          const struct destination_rule *is)
{
    const struct dr_traffic *all[4] = { &was->traffic, &is->traffic };
    const struct dr_subset *namesake = NULL;

    gs_pulse_beat();
    for (size_t i = 0; subset && i < is->subsets.count; i++) {
        if (gs_slice_eq(is->subsets.items[i].name.text, subset->name.text))
            namesake = &is->subsets.items[i];
    }
    all[2] = subset ? &subset->traffic : NULL;
    all[3] = namesake ? &namesake->traffic : NULL;
    for (size_t i = 0; i < GS_COUNT(all); i++) {
        /* The last round is for port 0, which stands for those that have no settings. */
        for (size_t k = 0; all[i] && k <= all[i]->ports.count; k++) {
            uint16_t port = k < all[i]->ports.count ? all[i]->ports.items[k].port.number.n : 0;

            if (adds_tls(&was->traffic, subset, port) && !adds_tls(&is->traffic, namesake, port))
                return true;
        }
    }
    return false;
}

static const char *
find_tls_loss(const struct pruning *p)
{
    const struct destination_rule *was = &p->deleted->dr, *is = find_heir(p);

    if (loses_tls(was, NULL, is) ||
        GS_ANY(i, was->subsets.count, loses_tls(was, &was->subsets.items[i], is)))
        return LOSES_TLS;
    return NULL;
}

/* ---- ServiceEntries ---- */

static bool
has_rate_limit(const struct model *m, const struct catalog_service *s)
{
    struct object_list found = { 0 };

    resolve_objects(m, &m->objects.rate_limits, s, GS_SLICE_NONE, &found);
    gs_free(found.items);
    return found.count > 0;
}

static bool
has_host(const struct service_entry *entry, struct gs_slice host)
{
    return GS_ANY(i, entry->hosts.count, gs_slice_eq(entry->hosts.items[i].text, host));
}

static bool
has_port(const struct service_entry *entry, uint16_t port)
{
    return GS_ANY(i, entry->ports.count, entry->ports.items[i].number.n == port);
}

static bool
is_renamed_entry(const struct policy_object *deleted, const struct policy_object *o)
{
    return o->kind == POLICY_SERVICE_ENTRY && gs_slice_eq(o->ns, deleted->ns) &&
           GS_ALL(i, deleted->entry.hosts.count,
                  has_host(&o->entry, deleted->entry.hosts.items[i].text)) &&
           GS_ALL(i, deleted->entry.ports.count,
                  has_port(&o->entry, deleted->entry.ports.items[i].number.n));
}

/* Policy applies to a host outside the mesh only while a ServiceEntry makes it a service. */
static const char *
find_entry_loss(const struct pruning *p, const struct service **opened)
{
    if (GS_ANY(i, p->change->object_count, is_renamed_entry(p->deleted, p->change->objects[i])))
        return NULL;
    SNAPSHOT_EACH_SERVICE(s, snapshot_current(p->m->o.hub)) {
        const struct catalog_service *known = p->m->catalog.by_id[s->id];
        const struct catalog_offer *offer = known ? external_offer(known) : NULL;
        struct authz_ruleset g, allowing;
        GS_ARENA_LOCAL(a, 4096);

        if (!offer || !offer->entry || s->endpoint_count == 0 ||
            offer->entry != objects_named(&p->m->objects, POLICY_SERVICE_ENTRY, p->deleted->ns,
                                          p->deleted->name))
            continue;
        g = ruleset_in(p, p->kept, s, s->endpoints, &a);
        allowing = compare_select(&g, AUTHZ_ALLOW, NULL, &a);
        if (g.jwt_rule_count > 0 || !compare_allows_all(&allowing) ||
            compare_select(&g, AUTHZ_DENY, NULL, &a).policy_count > 0 ||
            has_rate_limit(p->m, known)) {
            *opened = s;
            return "its policy then no longer applies to calls to that host";
        }
        if (adds_tls(resolve_service_traffic(p->m, known), NULL, s->port)) {
            *opened = s;
            return LOSES_TLS;
        }
    }
    return NULL;
}

/* ---- the change ---- */

static void
check_deleted(const struct pruning *p, struct gs_problems *problems)
{
    enum gs_severity severity = p->change->force ? GS_SEV_WARNING : GS_SEV_ERROR;
    const char *kind = policy_kind_name(p->deleted->kind), *loss;
    const struct service *opened = NULL;

    if (p->deleted->kind == POLICY_SERVICE_ENTRY)
        loss = find_entry_loss(p, &opened);
    else if (p->deleted->kind == POLICY_RATE_LIMIT)
        loss = find_limit_loss(p);
    else if (policy_kind_is_route(p->deleted->kind))
        loss = find_refusal_loss(p) ?: find_destination_loss(p);
    else if (p->deleted->kind == POLICY_DESTINATION_RULE)
        loss = find_tls_loss(p);
    else
        loss = find_seen_loss(p, &opened) ?: find_unseen_loss(p);
    if (!loss)
        return;
    if (opened)
        GS_PROBLEM(problems, severity, CODE_POLICY_OPENS,
                   "pruning %s %s opens the service %.*s.%.*s: %s", kind, p->name,
                   GS_SLICE_FMT(opened->name), GS_SLICE_FMT(opened->ns), loss);
    else if (!policy_kind_is_security(p->deleted->kind))
        GS_PROBLEM(problems, severity, CODE_POLICY_OPENS, "pruning %s %s opens a service: %s", kind,
                   p->name, loss);
    else
        GS_PROBLEM(problems, severity, CODE_POLICY_OPENS,
                   "pruning %s %s may open a service that this node cannot see, such as another "
                   "node's provider or one that is scaled to zero: %s",
                   kind, p->name, loss);
    if (!p->change->force)
        gs_problem_hint(problems, "put it back into the files, or use --force");
}

static bool
may_refuse(enum policy_kind kind)
{
    return policy_kind_is_security(kind) || kind == POLICY_SERVICE_ENTRY ||
           kind == POLICY_RATE_LIMIT || policy_kind_is_route(kind) ||
           kind == POLICY_DESTINATION_RULE;
}

void
opening_check(const struct model *m, const struct model_change *c, struct gs_problems *problems)
{
    struct analyze_set routes;
    struct pruning p = { m, c, .routes = &routes };
    GS_ARENA_LOCAL(a, 1024);

    analyze_init(&routes, m);
    if (GS_ANY(i, c->delete_count, policy_kind_is_route(c->deletes[i].kind)))
        add_remaining_routes(&routes, c);
    p.kept = model_trial_new(m, &(struct model_change){ c->objects, c->object_count });
    p.pruned = model_trial_new(m, c);
    GS_EACH(const struct model_key, k, c->deletes, c->delete_count) {
        struct model_object stored;

        if (!may_refuse(k->kind) || !model_find_object(m, k->kind, k->ns, k->name, &stored) ||
            !stored.active)
            continue;
        p.deleted = stored.active;
        p.name = gs_arena_printf(&a, "%.*s/%.*s", GS_SLICE_FMT(k->ns), GS_SLICE_FMT(k->name));
        check_deleted(&p, problems);
    }
    analyze_fini(&routes);
    model_trial_free(p.kept);
    model_trial_free(p.pruned);
}
