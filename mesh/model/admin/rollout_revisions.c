/* rollout_revisions.c - lists the revisions of a canary's instances, so that a rollout promotes
 * none that it has not judged. */
#include "mesh/model/admin/rollout.h"

#include <gossamer/base/alloc.h>

#include "mesh/model/admin/rollout_rules.h"

bool
rollout_has_revision(const struct revisions *all, uint64_t revision)
{
    size_t at = GS_VEC_LOWER_BOUND(all, item, *item < revision);

    return at < all->count && all->items[at] == revision;
}

static void
add_revision(struct revisions *all, uint64_t revision)
{
    size_t at = GS_VEC_LOWER_BOUND(all, item, *item < revision);

    if (!rollout_has_revision(all, revision))
        *GS_VEC_INSERT(all, at) = revision;
}

static const struct subset *
canary_subset(const struct model *m, const struct route_rule *rule)
{
    const struct route_backend *b = &rule->backends[rule->rollout->backends[ROLLOUT_CANARY]];
    const struct service *to = snapshot_service(snapshot_current(m->o.hub), b->service);

    return to && b->subset < to->subset_count ? &to->subsets[b->subset] : NULL;
}

/* Would a promotion send requests to this endpoint, now or as soon as it is ready? Another site has
 * its own rollouts, and its own templates. */
static bool
may_get_requests(const struct endpoint *e)
{
    return !e->is_far && e->weight > 0 && e->tier != TIER_DRAINING && e->tier != TIER_LOST;
}

struct revisions
rollout_revisions(const struct model *m, const struct rollout *r, revision_fn *revision_of,
                  const struct proxy *p)
{
    struct service_range of = services_of(m, r->object->rollout.host.text, r->object->ns);
    const struct subset *last = NULL;
    const struct route_rule *rule;
    struct revisions all = { 0 };
    uint64_t template = 0;

    for (struct rule_cursor at = { 0 }; (rule = next_rule(m, of, &at));) {
        const struct subset *s = rule->rollout ? canary_subset(m, rule) : NULL;

        if (!s || s == last) /* most rules of a port have the same subset */
            continue;
        for (uint32_t i = 0; i < s->count + s->other_count; i++) {
            const struct endpoint *e = i < s->count ? s->endpoints[i] : s->others[i - s->count];
            uint64_t revision = revision_of(p, e);

            if (i < s->count && e->tier == TIER_HEALTHY)
                add_revision(&all, revision);
            if (!(revision & REVISION_OF_TEMPLATE) || !may_get_requests(e))
                continue;
            all.is_updating |= template != 0 && template != revision;
            template = revision;
        }
        last = s;
    }
    all.is_updating |= template != 0 && !rollout_has_revision(&all, template);
    return all;
}
