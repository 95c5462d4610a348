/* spenders.c - lists the names under which each version's instances appear in the history, and adds
 * up the series that have them. */
#include "mesh/features/rollout/spenders.h"

#include <gossamer/base/alloc.h>
#include <gossamer/prices.h>

#include "mesh/model/admin/rollout_rules.h"

struct spender { /* the instances of one version that have the same workload and label */
    enum rollout_role role;
    const struct service *service;
    struct gs_slice subset, workload, label;
};

struct counting {
    GS_VEC(struct spender) spenders;
    uint64_t first_s;
    struct tally tally;
    struct costs *costs;
};

static void
add_spender(struct counting *c, struct spender s)
{
    GS_VEC_EACH(const struct spender, known, &c->spenders) {
        if (known->role == s.role && known->service == s.service &&
            gs_slice_eq(known->workload, s.workload) && gs_slice_eq(known->label, s.label))
            return;
    }
    *GS_VEC_PUSH(&c->spenders) = s;
}

static void
add_backend(struct counting *c, const struct snapshot *root, const struct route_backend *b,
            enum rollout_role role)
{
    const struct service *to = snapshot_service(root, b->service);
    const struct subset *s = to && b->subset < to->subset_count ? &to->subsets[b->subset] : NULL;

    for (uint32_t i = 0; s && i < s->count + s->other_count; i++) {
        const struct endpoint *e = i < s->count ? s->endpoints[i] : s->others[i - s->count];

        add_spender(c, (struct spender){ .role = role,
                                         .service = to,
                                         .subset = b->subset_name,
                                         .workload = endpoint_workload(to, e),
                                         .label = label_version(e->labels, e->label_count) });
    }
}

static bool
has_called(const struct spender *s, const struct history_key *key)
{
    struct gs_slice name = key->texts[HISTORY_CALLER], ns;

    return key->direction == STAT_OUTBOUND && gs_slice_cut(&name, '/', &ns) &&
           gs_slice_eq(ns, s->service->ns) &&
           (gs_slice_eq(name, s->workload) || gs_slice_eq(name, s->service->name)) &&
           gs_slice_eq(key->texts[HISTORY_CALLER_VERSION], s->label);
}

static bool
has_served(const struct spender *s, const struct history_key *key)
{
    return gs_slice_eq(key->texts[HISTORY_SERVICE], s->service->name) &&
           gs_slice_eq(key->texts[HISTORY_NAMESPACE], s->service->ns) &&
           (s->label.len > 0 ? gs_slice_eq(key->texts[HISTORY_VERSION], s->label)
                             : gs_slice_eq(key->texts[HISTORY_SUBSET], s->subset));
}

/* Requests are counted at the instances, because those that passed no route cost money too. */
static bool
has_requests(const struct spender *s, const struct history_key *key)
{
    return key->direction == (s->service->kind == SERVICE_MESH ? STAT_INBOUND : STAT_OUTBOUND) &&
           has_served(s, key);
}

static bool
has_cost(const struct spender *s, const struct history_key *key)
{
    return has_called(s, key) || (key->direction == STAT_OUTBOUND && has_served(s, key));
}

/* Returns ROLLOUT_ROLES if the series is of neither version, or of both. */
static enum rollout_role
role_of(const struct counting *c, const struct history_key *key,
        bool (*fits)(const struct spender *, const struct history_key *))
{
    bool found[ROLLOUT_ROLES] = { false };

    GS_VEC_EACH(const struct spender, s, &c->spenders)
        found[s->role] |= fits(s, key);
    if (found[ROLLOUT_STABLE] == found[ROLLOUT_CANARY])
        return ROLLOUT_ROLES;
    return found[ROLLOUT_CANARY] ? ROLLOUT_CANARY : ROLLOUT_STABLE;
}

static double
count_of(const struct counting *c, unsigned id)
{
    return (double)tally_get(&c->tally, id);
}

static void
add_entry(void *arg, const struct history_entry *e)
{
    struct counting *c = arg;
    enum rollout_role served = role_of(c, e->key, has_requests),
                      paid = role_of(c, e->key, has_cost);
    double requests[COST_COUNTS] = { 0 }, calls[COST_COUNTS] = { 0 };

    if ((served == ROLLOUT_ROLES && paid == ROLLOUT_ROLES) || !tally_decode(&c->tally, e->tally))
        return;
    requests[COST_REQUESTS] = count_of(c, TALLY_REQUESTS);
    calls[COST_CALLS] = count_of(c, TALLY_MODEL_RESPONSES);
    calls[COST_MONEY] = (count_of(c, TALLY_TOKENS + TOKENS_COST) +
                         count_of(c, TALLY_TOKENS + TOKENS_ESTIMATED_COST)) /
                        NANOS_PER_MILLIONTH;
    calls[COST_SQUARES] = count_of(c, TALLY_SQUARES + SQUARE_COST);
    calls[COST_UNPRICED] = count_of(c, TALLY_TOKENS + TOKENS_UNPRICED);
    if (served != ROLLOUT_ROLES)
        costs_add(c->costs, e->time_s - c->first_s, served, requests);
    if (paid != ROLLOUT_ROLES)
        costs_add(c->costs, e->time_s - c->first_s, paid, calls);
}

void
spenders_count(const struct model *m, const struct rollout *r, const struct history *h,
               struct costs *out)
{
    struct service_range of = services_of(m, r->object->rollout.host.text, r->object->ns);
    struct counting c = { .first_s = r->started_ms / 1000 / HISTORY_FINE_S * HISTORY_FINE_S,
                          .costs = out };
    const struct route_rule *rule;

    for (struct rule_cursor at = { 0 }; (rule = next_rule(m, of, &at));) {
        for (enum rollout_role role = 0; is_steered(rule) && role < ROLLOUT_ROLES; role++)
            add_backend(&c, snapshot_current(m->o.hub),
                        &rule->backends[rule->rollout->backends[role]], role);
    }
    history_each(h, c.first_s, UINT64_MAX, add_entry, &c);
    gs_free(c.spenders.items);
    gs_free(c.tally.items);
}
