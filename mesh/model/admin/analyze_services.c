/* analyze_services.c - warns about services instead of policy objects: nodes disagree about the
 * protocol, there are too many endpoints, or a workloadSelector selects none or too many. It also
 * describes the holders of a shared service, for `gossamer check`. */
#include "mesh/model/admin/analyze.h"
#include "mesh/model/admin/holders.h"

#include <gossamer/base/pulse.h>
#include <gossamer/limits/services.h>

#include "mesh/model/compile/compare.h"
#include "mesh/model/records/codes.h"

static size_t
count_protocol(const struct catalog_service *s, struct gs_slice protocol)
{
    size_t n = 0;

    for (size_t i = 0; i < s->offers.count; i++)
        n += gs_slice_eq(s->offers.items[i]->protocol, protocol);
    return n;
}

static void
check_protocol(const struct catalog_service *s, struct gs_problems *problems)
{
    const struct catalog_offer *other = NULL;
    struct gs_slice protocol = offers_protocol(s, &other);

    if (!other)
        return;
    GS_ASSERT(!gs_slice_eq(other->protocol, protocol));
    gs_problems_add(
        problems, GS_SEV_WARNING, CODE_POLICY_PROTOCOL, NULL, 0, 0, "services",
        "%.*s.%.*s:%u is %.*s for callers, but node %.*s reports %.*s (%zu of %zu nodes do)",
        GS_SLICE_FMT(s->name), GS_SLICE_FMT(s->ns), s->port, GS_SLICE_FMT(protocol),
        GS_SLICE_FMT(other->owner->name), GS_SLICE_FMT(other->protocol),
        count_protocol(s, other->protocol), s->offers.count);
    gs_problem_hint(problems,
                    other->owner->is_far
                        ? "calls that fail over to that site will fail: use one protocol in both"
                        : "the majority decides: set the same services[].protocol on all nodes");
}

static void
check_room(const struct catalog_service *s, struct gs_problems *problems)
{
    if (s->left_out == 0)
        return;
    GS_ASSERT(s->shown == SERVICE_ENDPOINTS_MAX);
    gs_problems_add(problems, GS_SEV_WARNING, CODE_POLICY_TOO_MANY, NULL, 0, 0, "services",
                    "%.*s.%.*s:%u has %zu endpoints, only %d of them are used",
                    GS_SLICE_FMT(s->name), GS_SLICE_FMT(s->ns), s->port, s->shown + s->left_out,
                    SERVICE_ENDPOINTS_MAX);
    gs_problem_hint(problems, "divide it into two services and split the traffic");
}

static void
check_selection(const struct catalog_service *s, struct gs_problems *problems)
{
    const struct policy_object *o = catalog_selector(s);
    size_t count = catalog_count(s);

    if (!o || (count > 0 && count < SERVICE_ENDPOINTS_MAX))
        return;
    gs_problems_add(problems, GS_SEV_WARNING, count > 0 ? CODE_POLICY_TOO_MANY : CODE_POLICY_EMPTY,
                    NULL, 0, 0, "services",
                    "for port %u, the workloadSelector of ServiceEntry %.*s/%.*s selects %s",
                    s->port, GS_SLICE_FMT(o->ns), GS_SLICE_FMT(o->name),
                    count > 0 ? "too many instances; the rest is not used" : "no instance");
    gs_problem_hint(
        problems,
        "it selects the instances of its namespace that have its labels and its targetPort");
}

static void
add_holder(struct model_holders *all, uint32_t *first_digest, struct gs_slice node, uint32_t digest)
{
    if (all->live++ == 0) {
        all->first = node;
        *first_digest = digest;
    } else if (digest != *first_digest) {
        all->differing = node;
    }
}

static bool
is_open(const struct model *m, const struct service *s)
{
    GS_ARENA_LOCAL(a, 4096);
    const struct authz_ruleset *g = model_ruleset(m, s, s->endpoints, &a);
    struct authz_ruleset allowing = { .policy_count = 0 };

    if (g)
        allowing = compare_select(g, AUTHZ_ALLOW, NULL, &a);
    return compare_allows_all(&allowing);
}

bool
model_holders(const struct model *m, const struct service *of, struct model_holders *out)
{
    const struct catalog_service *s = m->catalog.by_id[of->id];
    uint32_t digest = 0;

    if (!s || (of->kind != SERVICE_HELD && !of->is_shared))
        return false;
    *out = (struct model_holders){ .is_open = of->endpoint_count > 0 && is_open(m, of) };
    if (holders_own_offer(s))
        add_holder(out, &digest, m->catalog.self->name,
                   holders_own_offer(s)->as_holder.targets_digest);
    GS_VEC_EACH_POINTER(const struct catalog_offer, o, &s->offers) {
        bool is_up = o->owner->state == MODEL_NODE_UP && !o->owner->withdrawn;

        if (holders_accept(o) && is_up)
            add_holder(out, &digest, o->owner->name, o->instances[0].serving.targets_digest);
        else if (o->count > 0 && !o->owner->outside &&
                 !serving_is_holder(&o->instances[0].serving) &&
                 (is_up || o->owner->self || o->owner == m->catalog.cluster))
            out->hidden = o->owner == m->catalog.cluster ? GS_SLICE("Kubernetes") : o->owner->name;
    }
    return true;
}

/* A hidden holder has no tier in effect, so this goes by what the holder has reported. */
bool
holders_are_ready(const struct model *m, const struct endpoints_key *k)
{
    const struct catalog_service *s = catalog_find(&m->catalog, k);

    if (!s)
        return false;
    GS_VEC_EACH_POINTER(const struct catalog_offer, o, &s->offers) {
        bool is_reachable = o->owner->state == MODEL_NODE_UP && o->owner->mesh.family != 0;

        if (is_reachable && holders_accept(o) && o->instances[0].reported == TIER_HEALTHY)
            return true;
    }
    return false;
}

void
analyze_services(const struct model *m, struct gs_problems *problems)
{
    for (size_t i = 0; i < m->catalog.count; i++) {
        gs_pulse_beat();
        check_protocol(m->catalog.items[i], problems);
        check_room(m->catalog.items[i], problems);
        check_selection(m->catalog.items[i], problems);
    }
}
