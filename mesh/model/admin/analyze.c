/* analyze.c - finds settings that are allowed but probably a mistake. Start reading at
 * analyze_run(). If no node is known (`gossamer analyze FILE`), nothing is reported about
 * services. */
#include "mesh/model/admin/analyze.h"

#include <gossamer/limits/api.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>

#include "mesh/model/admin/effect.h"
#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/fields.h"
#include "mesh/model/records/host.h"

void
analyze_init(struct analyze_set *s, const struct model *m)
{
    *s = (struct analyze_set){ .m = m };
    gs_arena_init(&s->arena, NULL, 0, 4096);
    gs_map_init(&s->by_host, 0);
    gs_map_init(&s->by_destination, 0);
    s->layers = gs_arena_zalloc(&s->arena, 2 * sizeof(*s->layers));
    s->match_budget = gs_arena_alloc(&s->arena, sizeof(*s->match_budget));
    *s->match_budget = ANALYZE_STEPS_MAX;
}

void
analyze_fini(struct analyze_set *s)
{
    gs_free(s->items);
    gs_map_fini(&s->by_host);
    gs_map_fini(&s->by_destination);
    for (size_t i = 0; i < ANALYZE_GROUPS; i++)
        gs_free(s->groups[i].items);
    for (size_t i = 0; s->layers && i < 2; i++)
        gs_free(s->layers[i].index.items);
    gs_arena_fini(&s->arena);
    *s = (struct analyze_set){ 0 };
}

/* ---- the limit on work ---- */

bool
analyze_begin_object(const struct analyze_set *s, const struct analyze_object *a)
{
    if (s->work && s->work->left > 0)
        s->work->current = a->o;
    return analyze_spend(s, 0);
}

void
analyze_work_end(const struct analyze_work *w, enum gs_severity severity)
{
    struct reader r = { .problems = w->problems };

    if (w->left > 0)
        return;
    w->problems->count = w->count;
    w->problems->errors = w->errors;
    w->problems->warnings = w->warnings;
    w->problems->dropped = w->dropped;
    if (w->current)
        analyze_reader(&r, w->current, w->problems);
    reader_problem(&r, severity, CODE_POLICY_LIMIT,
                   w->current ? w->current->place : (struct policy_place){ .line = 0 },
                   "the checks of this change end here, because there is too much to compare");
    if (severity == GS_SEV_ERROR)
        gs_problem_hint(w->problems, "apply fewer objects at once, or skip the rest with --force");
}

static uint64_t
steps_of(const struct policy_object *o)
{
    uint64_t steps = 0;

    if (o->kind == POLICY_DESTINATION_RULE)
        return o->dr.subsets.count;
    if (o->kind == POLICY_VIRTUAL_SERVICE)
        return o->vs.hosts.count + o->vs.rules.count + o->vs.exported.count * o->vs.exported.count;
    if (!policy_kind_has_parents(o->kind))
        return 0;
    GS_VEC_EACH(const struct hr_rule, rule, &o->route.rules) {
        steps += ANALYZE_LOOKUP_STEPS;
        GS_VEC_EACH(const struct hr_match, m, &rule->matches)
            steps += ANALYZE_LOOKUP_STEPS + m->headers.count * m->headers.count +
                     m->query.count * m->query.count;
    }
    return steps + ANALYZE_LOOKUP_STEPS * o->route.parents.count * o->route.parents.count;
}

/* ---- the set ---- */

size_t
analyze_visit_next(const struct analyze_set *s, struct gs_slice host, size_t at)
{
    at = analyze_next_of(s, host, at);
    return at < s->count && analyze_spend(s, s->items[at].steps) ? at : s->count;
}

/* `v` is the stored version whose object is o, and which has its hosts already. It may be NULL. */
static void
add(struct analyze_set *s, const struct policy_object *o, const struct object_version *v,
    uint64_t born_hlc, bool report)
{
    struct analyze_object *at;

    if (!policy_kind_routes(o->kind) ||
        (o->kind == POLICY_VIRTUAL_SERVICE && !vs_is_for_mesh(&o->vs)))
        return; /* it has no effect */
    at = GS_VEC_PUSH(s);
    *at = (struct analyze_object){ .o = o, .born_hlc = born_hlc, .report = report };
    /* `gossamer split` writes a DestinationRule of its own for a service without subsets. Such a
     * rule has the lowest precedence, and gets no findings, because no operator maintains it. */
    if (object_is_version_rule(o))
        *at = (struct analyze_object){ .o = o, .born_hlc = UINT64_MAX };
    at->steps = steps_of(o);
    at->host_count = v ? v->host_count : 0;
    at->hosts = v ? v->hosts : object_hosts(o, &s->arena, &at->host_count);
    GS_ASSERT(at->host_count > 0 || o->kind != POLICY_DESTINATION_RULE);
    at->own_count = o->kind == POLICY_VIRTUAL_SERVICE ? o->vs.hosts.count : at->host_count;
    analyze_index_last(s);
}

void
analyze_add(struct analyze_set *s, const struct policy_object *o, uint64_t born_hlc, bool report)
{
    add(s, o, NULL, born_hlc, report);
}

void
analyze_add_object(struct analyze_set *s, const struct object *o)
{
    const struct object_version *shown = o->latest && !o->latest->deleted ? o->latest : o->active;
    const struct object_version *v = shown && shown->object ? shown : o->active;

    if (v && v->object)
        add(s, v->object, v, shown->born_hlc, false);
}

void
analyze_add_copy(struct analyze_set *s, const struct analyze_object *a)
{
    *GS_VEC_PUSH(s) = *a;
    analyze_index_last(s);
}

void
analyze_add_stored(struct analyze_set *s)
{
    struct model_object o;

    for (size_t at = 0; model_next_object(s->m, &at, &o);) {
        if (o.object || o.active)
            analyze_add(s, o.object ? o.object : o.active, o.born_hlc, false);
    }
}

void
analyze_reader(struct reader *r, const struct policy_object *o, struct gs_problems *problems)
{
    char key[POLICY_KEY_TEXT];

    *r = (struct reader){ .file = o->file, .problems = problems };
    if (o->file)
        (void)reader_enter(r, GS_SLICE("spec"));
    else
        r->path_len = (size_t)snprintf(r->path, sizeof(r->path), "%s spec",
                                       policy_key(o->kind, o->ns, o->name, key));
}

bool
analyze_is_rule_of(const struct analyze_object *a, struct gs_slice host)
{
    return a->o->kind == POLICY_DESTINATION_RULE && gs_slice_eq(a->hosts[0], host);
}

const struct dr_subset *
analyze_next_subset(const struct analyze_set *s, struct gs_slice host, struct analyze_cursor *at)
{
    bool is_first_call = at->object == 0 && at->subset == 0;
    struct gs_slice key;

    for (size_t i = 0;
         is_first_call && !at->is_exact && (i = analyze_next_of(s, host, i)) < s->count; i++)
        at->is_exact = analyze_is_rule_of(&s->items[i], host);
    key = at->is_exact ? host : GS_SLICE("*");
    for (; (at->object = analyze_next_of(s, key, at->object)) < s->count;
         at->object++, at->subset = 0) {
        const struct analyze_object *a = &s->items[at->object];
        bool applies = at->is_exact ? analyze_is_rule_of(a, host)
                                    : a->o->kind == POLICY_DESTINATION_RULE &&
                                          host_includes(a->hosts[0], host);

        if (applies && at->subset < a->o->dr.subsets.count)
            return &a->o->dr.subsets.items[at->subset++];
    }
    return NULL;
}

const struct dr_subset *
analyze_find_subset(const struct analyze_set *s, struct gs_slice host, struct gs_slice name)
{
    const struct dr_subset *d;

    for (struct analyze_cursor at = { 0 };
         name.len > 0 && (d = analyze_next_subset(s, host, &at));) {
        if (gs_slice_eq(d->name.text, name))
            return d;
    }
    return NULL;
}

/* ---- hosts ---- */

/* The service with the most similar name, in any namespace. NULL: none is similar. */
static const struct catalog_service *
nearest_service(const struct catalog *c, struct gs_slice canonical)
{
    ptrdiff_t dot = gs_slice_rfind(canonical, '.');
    struct gs_slice name = dot > 0 ? gs_slice_head(canonical, (size_t)dot) : canonical;
    const struct catalog_service *found = NULL;
    unsigned max = name.len <= 3 ? 1 : 2;

    for (size_t i = 0; i < c->count; i++) {
        unsigned part = gs_slice_distance(c->items[i]->name, name, max);
        unsigned whole = gs_slice_distance(c->items[i]->name, canonical, max);
        unsigned distance = part < whole ? part : whole;

        if (distance <= max && (!found || distance < max)) {
            found = c->items[i];
            max = distance;
        }
    }
    return found;
}

/* Does a ServiceEntry of the set have this host? One that is part of the same change is not in the
 * catalog yet. */
static bool
has_entry(const struct analyze_set *s, struct gs_slice canonical)
{
    char text[HOST_TEXT];

    for (size_t i = 0; i < s->groups[ANALYZE_ENTRIES].count && analyze_spend(s, 1); i++) {
        const struct policy_object *o = s->items[s->groups[ANALYZE_ENTRIES].items[i]].o;

        for (size_t h = 0; h < o->entry.hosts.count; h++) {
            (void)analyze_spend(s, ANALYZE_LOOKUP_STEPS);
            if (gs_slice_eq(host_canonical(o->entry.hosts.items[h].text, o->ns, text), canonical))
                return true;
        }
    }
    return false;
}

bool
analyze_is_known(const struct analyze_set *s, struct gs_slice canonical, struct gs_slice ns)
{
    return !s->m || canonical.ptr[0] == '*' ||
           catalog_host(&s->m->catalog, canonical, ns).count > 0 || has_entry(s, canonical);
}

void
analyze_host(const struct analyze_set *s, struct reader *r, const struct policy_object *o,
             const struct policy_text *host, struct gs_slice canonical, const char *effect,
             bool needed)
{
    const struct catalog_service *near;

    gs_pulse_beat();
    if (analyze_is_known(s, canonical, o->ns))
        return;
    GS_ASSERT(s->m); /* without a model, every host counts as known */
    if (!analyze_spend(s, ANALYZE_LOOKUP_STEPS * s->m->catalog.count))
        return;
    near = nearest_service(&s->m->catalog, canonical);
    if (!near && !needed)
        return;
    reader_problem(r, GS_SEV_WARNING, CODE_POLICY_HOST, host->place,
                   "there is no service \"%.*s\" (%.*s)%s", GS_SLICE_FMT(host->text),
                   GS_SLICE_FMT(canonical), effect);
    if (near)
        gs_problem_hint(r->problems, "did you mean %.*s.%.*s?", GS_SLICE_FMT(near->name),
                        GS_SLICE_FMT(near->ns));
    else
        gs_problem_hint(r->problems, "it takes effect as soon as there is a service of that name");
}

/* ---- VirtualService ---- */

static struct gs_slice
exported_at(const struct policy_object *o, size_t i)
{
    struct gs_slice ns = o->vs.exported.count > 0 ? o->vs.exported.items[i].text : GS_SLICE("*");

    return gs_slice_eq(ns, GS_SLICE(".")) ? o->ns : ns;
}

/* Is `wide` exported to all namespaces that `o` is exported to? */
static bool
has_all_callers(const struct policy_object *wide, const struct policy_object *o)
{
    for (size_t i = 0; i == 0 || i < o->vs.exported.count; i++) {
        bool found = gs_slice_eq(exported_at(wide, 0), GS_SLICE("*")) ||
                     GS_ANY(k, wide->vs.exported.count,
                            gs_slice_eq(exported_at(wide, k), exported_at(o, i)));

        if (!found)
            return false;
    }
    return true;
}

/* Do both VirtualServices have rules for requests, or do both have rules for connections? */
static bool
compete(const struct virtual_service *a, const struct virtual_service *b)
{
    return (a->rules.count > 0 && b->rules.count > 0) ||
           (a->tls.count + a->tcp.count > 0 && b->tls.count + b->tcp.count > 0);
}

/* Warns if the VirtualService has rules that suit the protocol of none of the host's ports. */
static void
check_protocol(const struct analyze_set *s, struct reader *r, const struct analyze_object *a,
               size_t host)
{
    struct service_range range = catalog_host(&s->m->catalog, a->hosts[host], a->o->ns);
    const struct virtual_service *vs = &a->o->vs;
    bool http = GS_ANY(i, range.count, offers_carry_http(range.items[i]));
    bool bytes = GS_ANY(i, range.count, offers_carry_bytes(range.items[i]));

    if (vs->rules.count > 0 && bytes && !http)
        reader_warning(r, NULL, CODE_POLICY_NO_EFFECT, vs->hosts.items[host].place,
                       "the http rules have no effect: this service has the protocol tcp");
    if (vs->tls.count + vs->tcp.count > 0 && http && !bytes)
        reader_warning(r, NULL, CODE_POLICY_NO_EFFECT, vs->hosts.items[host].place,
                       "the tcp and tls rules have no effect: this is an HTTP service");
}

/* Returns true if the object `b` has no effect on the callers that `a` is for. That is so if `b`
 * belongs to a tenant (an untrusted Kubernetes namespace) other than a's namespace, and the host is
 * not a service of that tenant. */
static bool
is_confined(const struct analyze_set *s, const struct policy_object *b,
            const struct analyze_object *a, size_t host)
{
    struct service_range ports;

    if (!s->m || !policy_is_of_tenant(b, s->m->o.root_ns) || gs_slice_eq(b->ns, a->o->ns))
        return false;
    ports = catalog_host(&s->m->catalog, a->hosts[host], a->o->ns);
    return ports.count == 0 || !catalog_is_owned_by(ports.items[0], b->ns);
}

/* Warns if another route has the same host and takes precedence over this VirtualService. */
static void
check_taken(const struct analyze_set *s, struct reader *r, const struct analyze_object *a,
            size_t host)
{
    const struct policy_object *route = analyze_find_http_route(s, a->hosts[host]);

    if (route && a->o->vs.rules.count > 0)
        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_TAKEN, a->o->vs.hosts.items[host].place,
                       "%s %.*s/%.*s takes precedence over these routes",
                       policy_kind_name(route->kind), GS_SLICE_FMT(route->ns),
                       GS_SLICE_FMT(route->name));
    ANALYZE_EACH_OF(i, s, a->hosts[host]) {
        const struct analyze_object *b = &s->items[i];

        if (b == a || b->o->kind != POLICY_VIRTUAL_SERVICE)
            continue;
        if (!has_all_callers(b->o, a->o) || !compete(&a->o->vs, &b->o->vs) ||
            is_confined(s, b->o, a, host) ||
            object_precedence(b->o, b->born_hlc, a->o, a->born_hlc) > 0)
            continue;
        for (size_t h = 0; h < b->o->vs.hosts.count; h++) {
            if (!gs_slice_eq(b->hosts[h], a->hosts[host]))
                continue;
            reader_problem(
                r, GS_SEV_WARNING, CODE_POLICY_TAKEN, a->o->vs.hosts.items[host].place,
                "VirtualService %.*s/%.*s already has this host, so these routes have no effect",
                GS_SLICE_FMT(b->o->ns), GS_SLICE_FMT(b->o->name));
            gs_problem_hint(r->problems,
                            "the older one has the host: put all its routes into one object");
            return;
        }
    }
}

void
analyze_hint_subset(const struct analyze_set *s, struct gs_problems *problems, struct gs_slice host,
                    struct gs_slice subset)
{
    const char *names[SUBSETS_MAX];
    const struct dr_subset *d;
    size_t count = 0;

    for (struct analyze_cursor at = { 0 };
         count < SUBSETS_MAX && (d = analyze_next_subset(s, host, &at));)
        names[count++] = d->name.text.ptr;
    if (!gs_problem_suggest(problems, subset, names, count, "subsets"))
        gs_problem_hint(problems, "apply a DestinationRule with this subset");
}

/* Returns true if the DestinationRule can apply to calls through this node. A rule usually must be
 * in the namespace of the node, in that of the service, or in the root namespace. A rule from
 * Kubernetes or with a workloadSelector always counts, because it also applies to callers in its
 * own namespace. */
static bool
rule_applies(const struct analyze_set *s, const struct analyze_object *dr, struct gs_slice host)
{
    struct service_range range = catalog_host(&s->m->catalog, host, dr->o->ns);

    if (dr->o->dr.selector.labels.count > 0 || policy_source(dr->o).len > 0)
        return true;
    return gs_slice_eq(dr->o->ns, s->m->o.ns) || gs_slice_eq(dr->o->ns, s->m->o.root_ns) ||
           (range.count > 0 && gs_slice_eq(dr->o->ns, range.items[0]->ns));
}

static void
check_rule_applies(const struct analyze_set *s, struct reader *r, const struct vs_destination *d,
                   struct gs_slice host)
{
    const struct policy_object *other = NULL;

    ANALYZE_EACH_OF(i, s, host) {
        const struct analyze_object *dr = &s->items[i];

        if (!s->m || !analyze_is_rule_of(dr, host) ||
            !object_has_subset(&dr->o->dr, d->to.subset.text))
            continue;
        if (rule_applies(s, dr, host))
            return;
        other = dr->o;
    }
    if (other)
        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_SUBSET, d->to.subset.place,
                       "subset \"%.*s\" is defined in namespace %.*s only, whose rules do "
                       "not apply to this node: requests get 503",
                       GS_SLICE_FMT(d->to.subset.text), GS_SLICE_FMT(other->ns));
}

static bool
has_endpoints(const struct analyze_set *s, struct gs_slice host, struct gs_slice ns)
{
    struct service_range range = catalog_host(&s->m->catalog, host, ns);
    size_t count = 0;

    for (size_t i = 0; i < range.count; i++)
        count += catalog_count(range.items[i]);
    return count > 0;
}

/* An error in a stored object makes `gossamer check` fail on every node. A tenant must not have
 * that power. */
static enum gs_severity
severity_of_mistake(const struct analyze_set *s, const struct analyze_object *a)
{
    return s->is_stored && policy_is_of_tenant(a->o, s->m->o.root_ns) ? GS_SEV_WARNING
                                                                      : GS_SEV_ERROR;
}

/* An undefined subset is an error if it fails requests that could be served. Without a weight it is
 * only a warning, so that `split` can move the requests away from it. */
static void
check_subset(const struct analyze_set *s, struct reader *r, const struct analyze_object *a,
             const struct vs_rule *rule, const struct vs_destination *d, struct gs_slice host)
{
    bool has_share = rule->destinations.count == 1 || d->weight.n > 0;
    bool is_error;

    if (d->to.subset.text.len == 0)
        return;
    if (analyze_find_subset(s, host, d->to.subset.text)) {
        check_rule_applies(s, r, d, host);
        return;
    }
    is_error = has_share && !s->is_forced && s->m && has_endpoints(s, host, a->o->ns);
    reader_problem(r, is_error ? severity_of_mistake(s, a) : GS_SEV_WARNING, CODE_POLICY_SUBSET,
                   d->to.subset.place,
                   "no DestinationRule defines subset \"%.*s\" of %.*s: requests for it %s",
                   GS_SLICE_FMT(d->to.subset.text), GS_SLICE_FMT(d->to.host.text),
                   is_error && !s->is_stored ? "would get 503, so this needs --force" : "get 503");
    analyze_hint_subset(s, r->problems, host, d->to.subset.text);
}

static void
hint_ports(struct reader *r, struct service_range range)
{
    char text[128] = "";
    size_t len = 0;

    for (size_t i = 0; i < range.count; i++) {
        int more = snprintf(text + len, sizeof(text) - len, "%s%u", i > 0 ? ", " : "",
                            range.items[i]->port);

        if (more < 0 || (size_t)more >= sizeof(text) - len)
            break;
        len += (size_t)more;
    }
    gs_problem_hint(r->problems, "it has %s", text);
}

/* Checks the port of a destination. If the destination names a port, its service must have that
 * port. If it names none, the port is chosen by the port of the request. So that choice must
 * succeed for every port of the VirtualService's hosts. */
static void
check_port(const struct analyze_set *s, struct reader *r, const struct analyze_object *a,
           const struct vs_destination *d, struct gs_slice host)
{
    struct service_range range = catalog_host(&s->m->catalog, host, a->o->ns);

    if (range.count == 0)
        return;
    if (d->to.port.number.n != 0 && !catalog_port(range, d->to.port.number.n, 0)) {
        reader_problem(r, severity_of_mistake(s, a), CODE_POLICY_PORT, d->to.port.number.place,
                       "service %.*s has no port %u", GS_SLICE_FMT(d->to.host.text),
                       d->to.port.number.n);
        hint_ports(r, range);
    }
    for (size_t h = 0; d->to.port.number.n == 0 && h < a->o->vs.hosts.count; h++) {
        struct service_range from = catalog_host(&s->m->catalog, a->hosts[h], a->o->ns);

        if (!analyze_spend(s, ANALYZE_LOOKUP_STEPS + from.count * range.count))
            return;
        for (size_t i = 0; i < from.count; i++) {
            if (catalog_port(range, 0, from.items[i]->port))
                continue;
            reader_problem(r, GS_SEV_WARNING, CODE_POLICY_PORT, d->to.host.place,
                           "the port of %.*s is ambiguous for requests to port %u, which get 503",
                           GS_SLICE_FMT(d->to.host.text), from.items[i]->port);
            hint_ports(r, range);
            return;
        }
    }
}

static void
check_destination(const struct analyze_set *s, struct reader *r, const struct analyze_object *a,
                  const struct vs_rule *rule, const struct vs_destination *d, struct gs_slice host)
{
    READER_IN(r, GS_SLICE("destination"));
    size_t inner = reader_enter(r, GS_SLICE("host"));

    analyze_host(s, r, a->o, &d->to.host, host, ": requests for it get 503", true);
    reader_leave(r, inner);
    inner = reader_enter(r, GS_SLICE("subset"));
    check_subset(s, r, a, rule, d, host);
    reader_leave(r, inner);
    inner = reader_enter(r, GS_SLICE("port"));
    if (s->m)
        check_port(s, r, a, d, host);
    reader_leave(r, inner);
}

static void
check_rule(const struct analyze_set *s, struct reader *r, const struct analyze_object *a,
           const struct vs_rule *rule, const struct gs_slice *hosts)
{
    READER_IN(r, GS_SLICE("route"));

    for (size_t k = 0; k < rule->destinations.count; k++) {
        const struct vs_destination *d = &rule->destinations.items[k];
        READER_IN_INDEX(r, k);

        check_destination(s, r, a, rule, d, hosts[k]);
        if (rule->destinations.count > 1 && !d->weight.place.given && !d->weight.place.reported) {
            reader_warning(r, NULL, CODE_POLICY_UNREACHED, d->to.host.place,
                           "this destination is never used: it has no weight");
            gs_problem_hint(r->problems, "add a weight; write weight: 0 if that is intended");
        }
        if (rule->destinations.count == 1 && d->weight.place.given && d->weight.n != 100) {
            (void)reader_enter(r, GS_SLICE("weight"));
            reader_problem(r, GS_SEV_WARNING, CODE_POLICY_ONE_WEIGHT, d->weight.place,
                           "the weight (%u) has no effect: there is only one destination",
                           d->weight.n);
        }
    }
}

static void
check_match_ports(const struct analyze_set *s, struct reader *r, const struct analyze_object *a,
                  const struct vs_rule *rule)
{
    GS_VEC_EACH(const struct vs_match, m, &rule->matches) {
        bool is_possible = m->port.n == 0 || m->gateways.count + a->o->vs.gateways.count > 0;

        if (!is_possible && !analyze_spend(s, ANALYZE_LOOKUP_STEPS * a->o->vs.hosts.count))
            return;
        for (size_t h = 0; !is_possible && h < a->o->vs.hosts.count; h++) {
            struct service_range range = catalog_host(&s->m->catalog, a->hosts[h], a->o->ns);

            is_possible = range.count == 0 || catalog_port(range, m->port.n, 0);
        }
        if (!is_possible)
            reader_problem(r, GS_SEV_WARNING, CODE_POLICY_UNREACHED, m->port.place,
                           "no request matches: no host has port %u", m->port.n);
    }
}

/* If a DestinationRule hashes by the caller's address, the weights divide the callers instead of
 * the requests. With only a few callers, the shares can then be far from the weights. */
void
analyze_split_by_source(const struct analyze_set *s, struct reader *r, const char *field,
                        struct policy_place at, struct gs_slice host)
{
    ANALYZE_EACH_OF(i, s, host) {
        if (!analyze_is_rule_of(&s->items[i], host) ||
            !s->items[i].o->dr.traffic.balancer.hash.source.yes)
            continue;
        reader_warning(r, field, CODE_POLICY_PARTLY, at,
                       "consistentHash by source address keeps each caller at one destination, "
                       "so the weights are met only with many callers");
        return;
    }
}

/* Warns about mirrors whose host, port or subset does not exist. A broken mirror makes no request
 * fail. So unlike in a destination, an undefined subset in a mirror is only a warning. */
static void
check_mirrors(const struct analyze_set *s, struct reader *r, const struct analyze_object *a,
              const struct vs_rule *rule)
{
    const struct vs_mirror *m;
    char text[HOST_TEXT];

    for (size_t i = 0; (m = vs_mirror_at(rule, i)); i++) {
        struct gs_slice host = host_canonical(m->to.host.text, a->o->ns, text);
        size_t mark = reader_enter(r, gs_slice_str(m == &rule->mirror ? "mirror" : "mirrors"));

        if (m != &rule->mirror)
            (void)reader_enter_index(r, i);
        analyze_host(s, r, a->o, &m->to.host, host, ": nothing is mirrored", true);
        if (s->m)
            check_port(s, r, a, &(struct vs_destination){ .to = m->to }, host);
        if (m->to.subset.text.len > 0 && !analyze_find_subset(s, host, m->to.subset.text)) {
            reader_warning(r, NULL, CODE_POLICY_SUBSET, m->to.subset.place,
                           "no DestinationRule defines this subset: nothing is mirrored");
            analyze_hint_subset(s, r->problems, host, m->to.subset.text);
        }
        reader_leave(r, mark);
    }
}

static void
check_vs(const struct analyze_set *s, struct reader *r, const struct analyze_object *a)
{
    const struct virtual_service *vs = &a->o->vs;
    const struct gs_slice *hosts = a->hosts + vs->hosts.count;
    size_t mark = reader_enter(r, GS_SLICE("hosts"));

    for (size_t i = 0; i < vs->hosts.count; i++) {
        READER_IN_INDEX(r, i);

        analyze_host(s, r, a->o, &vs->hosts.items[i], a->hosts[i],
                     vs->rules.count > 0 ? ": the routes are for requests to this name on port 80"
                                         : ": the routes have no effect",
                     vs->rules.count == 0);
        if (s->m)
            check_protocol(s, r, a, i);
        check_taken(s, r, a, i);
    }
    reader_leave(r, mark);
    for (size_t i = 0; vs_rule_at(vs, i); i++) {
        mark = enter_vs_rule(r, vs, i);
        check_rule(s, r, a, vs_rule_at(vs, i), hosts);
        check_mirrors(s, r, a, vs_rule_at(vs, i));
        if (s->m)
            check_match_ports(s, r, a, vs_rule_at(vs, i));
        if (vs_rule_at(vs, i)->destinations.count > 1)
            analyze_split_by_source(s, r, "route", vs_rule_at(vs, i)->place, hosts[0]);
        analyze_rule_settings(r, vs_rule_at(vs, i));
        hosts += vs_rule_at(vs, i)->destinations.count;
        reader_leave(r, mark);
    }
    GS_ASSERT(hosts == a->hosts + a->host_count);
    analyze_matches(r, vs, s->match_budget);
}

/* ---- all objects ---- */

void
analyze_run(const struct analyze_set *s, struct gs_problems *problems)
{
    GS_VEC_EACH(const struct analyze_object, a, s) {
        struct reader r;

        gs_pulse_beat();
        if (!a->report || a->o->kind == POLICY_MAINTENANCE)
            continue;
        if (!analyze_begin_object(s, a))
            return;
        analyze_reader(&r, a->o, problems);
        analyze_claim_headers(s, &r, a);
        analyze_guards(s, &r, a);
        if (a->o->kind == POLICY_VIRTUAL_SERVICE)
            check_vs(s, &r, a);
        else if (policy_kind_has_parents(a->o->kind))
            analyze_http_route(s, &r, a);
        else if (a->o->kind == POLICY_RATE_LIMIT)
            analyze_rate_limits(s, &r, a);
        else if (a->o->kind == POLICY_PRICING)
            analyze_pricing(&r, a);
        else if (a->o->kind == POLICY_DESTINATION_RULE)
            analyze_destination_rule(s, &r, a);
        else if (policy_kind_is_security(a->o->kind))
            analyze_security(s, &r, a);
    }
    analyze_maintenances(s, problems);
}

void
model_analyze_files(const struct policy_object *const *objects, size_t count,
                    struct gs_problems *problems)
{
    struct analyze_set s;

    analyze_init(&s, NULL);
    for (size_t i = 0; i < count; i++)
        analyze_add(&s, objects[i], UINT64_MAX, true);
    analyze_run(&s, problems);
    analyze_fini(&s);
}

void
model_analyze(const struct model *m, struct gs_problems *problems)
{
    struct model_object o;
    struct analyze_set s;

    analyze_init(&s, m);
    s.is_stored = true;
    for (size_t at = 0; model_next_object(m, &at, &o);) {
        const char *left_out = effect_why_left_out(m, o.kind, o.ns, o.name, &s.arena);

        if (o.object)
            analyze_add(&s, o.object, o.born_hlc, true);
        if (left_out)
            gs_problems_add(problems, GS_SEV_WARNING, CODE_POLICY_NO_EFFECT, NULL, 0, 0,
                            policy_kind_name(o.kind), "%.*s/%.*s does not fit: %s",
                            GS_SLICE_FMT(o.ns), GS_SLICE_FMT(o.name), left_out);
        if (o.state != MODEL_ACTIVE)
            gs_problems_add(problems, GS_SEV_WARNING, CODE_POLICY_PENDING, NULL, 0, 0,
                            policy_kind_name(o.kind), "%.*s/%.*s is %s: %s", GS_SLICE_FMT(o.ns),
                            GS_SLICE_FMT(o.name), model_state_text(o.state), o.why);
    }
    analyze_run(&s, problems);
    analyze_services(m, problems);
    analyze_fini(&s);
}
