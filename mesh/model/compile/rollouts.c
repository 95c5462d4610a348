/* rollouts.c - applies a Rollout to a virtual host, by overriding the weights of the rules that
 * have both of its versions. It does so only while a rule's own weights, and the labels of its
 * subsets, are still those from the start of the rollout. So if an operator changes them, that
 * takes effect on each node at once, before any node has recorded that the rollout has ended. */
#include "mesh/model/compile/build.h"

#include <gossamer/base/alloc.h>
#include <gossamer/stats.h>

#include "mesh/model/catalog/progress.h"

void
rollouts_of(const struct model *m, const struct catalog_service *s, struct object_list *out)
{
    resolve_objects(m, &m->objects.rollouts, s, GS_SLICE_NONE, out);
    for (size_t i = out->count; i-- > 0;) {
        if (!gs_slice_eq(out->items[i]->ns, s->ns) || object_is_confined(out->items[i], s))
            GS_VEC_REMOVE(out, i);
    }
}

bool
rollouts_current(const struct model *m, const struct catalog_service *s, struct rollout *out)
{
    struct object_list all = { 0 };
    bool found = false;
    struct rollout r;

    rollouts_of(m, s, &all);
    for (size_t i = 0; i < all.count && !(found && out->state == ROLLOUT_RUNNING); i++) {
        progress_read(m, all.items[i], &r);
        if (!r.last->stable.place.given || r.state == ROLLOUT_REFUSED)
            continue;
        if (found && r.state != ROLLOUT_RUNNING && r.decided_ms < out->decided_ms)
            continue;
        *out = r;
        found = true;
    }
    gs_free(all.items);
    return found;
}

struct pending_canary { /* of a run that has not started yet */
    struct gs_slice to; /* as the Rollout writes it; empty if there is no such run */
    bool is_proven;
};

static struct pending_canary
pending_canary(const struct model *m, const struct catalog_service *s)
{
    struct object_list all = { 0 };
    struct pending_canary canary = { GS_SLICE_NONE };
    struct rollout r;

    rollouts_of(m, s, &all);
    for (size_t i = 0; i < all.count && canary.to.len == 0; i++) {
        progress_read(m, all.items[i], &r);
        if (r.state != ROLLOUT_PENDING)
            continue;
        canary.to = r.object->rollout.to.text;
        canary.is_proven = progress_has_proven_canary(m, &r);
    }
    gs_free(all.items);
    return canary;
}

void
rollouts_input(const struct model *m, const struct catalog_service *s, struct gs_buf *out)
{
    struct pending_canary pending = pending_canary(m, s);
    char series[ROLLOUT_SERIES_TEXT];
    struct rollout r;

    (void)gs_buf_printf(out, "%.*s %d ", GS_SLICE_FMT(pending.to), pending.is_proven);
    if (rollouts_current(m, s, &r) && !progress_is_relabeled(m, &r))
        (void)gs_buf_printf(out, "%s %d %u %u %u %u %u %.*s %.*s", progress_series(&r, series),
                            r.state, r.step, r.settled, r.promotions, r.last->stable_weight.n,
                            r.last->canary_weight.n, GS_SLICE_FMT(r.last->stable.text),
                            GS_SLICE_FMT(r.last->canary.text));
}

const struct route_rule *
rollouts_rule_at(const struct virtual_host *v, size_t i)
{
    for (uint32_t k = 0; k < v->table_count + v->connection_table_count; k++) {
        const struct route_table *t =
            k < v->table_count ? &v->tables[k] : &v->connection_tables[k - v->table_count];

        if (i < t->rule_count)
            return &t->rules[i];
        i -= t->rule_count;
    }
    return NULL;
}

/* Is the name "SERVICE-VERSION"? */
static bool
is_service_version(struct gs_slice name, struct gs_slice service, struct gs_slice version)
{
    return name.len == service.len + 1 + version.len && gs_slice_starts(name, service) &&
           name.ptr[service.len] == '-' && gs_slice_ends(name, version);
}

/* Finds the rule's backend for a version. As in `gossamer split`, the version "v2" names the subset
 * v2, or the backend "v2" or "SERVICE-v2" of an HTTPRoute. */
uint32_t
rollouts_backend(const struct route_rule *rule, const struct catalog_service *s,
                 struct gs_slice version)
{
    for (uint32_t i = 0; i < rule->backend_count; i++) {
        const struct route_backend *b = &rule->backends[i];
        struct gs_slice name = b->subset_name.len > 0 ? b->subset_name : b->host;

        if (gs_slice_eq(name, version) ||
            (b->subset_name.len == 0 && is_service_version(name, s->name, version)))
            return i;
    }
    return UINT32_MAX;
}

bool
rollouts_match_rule(const struct rollout *r, const struct route_rule *rule,
                    const struct catalog_service *s, struct route_rollout *out)
{
    uint32_t stable = rollouts_backend(rule, s, r->last->stable.text);
    uint32_t canary = rollouts_backend(rule, s, r->last->canary.text);
    bool is_as_found;

    if (stable == UINT32_MAX || canary == UINT32_MAX || stable == canary)
        return false;
    *out = (struct route_rollout){
        .backends = { stable, canary },
        .own_weights = { rule->backends[stable].weight, rule->backends[canary].weight },
        .stats = { NO_ID, NO_ID },
        .braked = { NO_ID, NO_ID },
        .has_fallback = r->state == ROLLOUT_RUNNING,
        .is_rolled_back = r->state == ROLLOUT_ROLLED_BACK,
        .slow_ms = r->object->rollout.max_latency.ms,
        .step_id = gs_hash(r->run, strlen(r->run), r->started_ms + r->step),
    };
    if ((uint64_t)out->own_weights[0] + out->own_weights[1] != rule->weight_total)
        return false;
    is_as_found = out->own_weights[ROLLOUT_STABLE] == r->last->stable_weight.n &&
                  out->own_weights[ROLLOUT_CANARY] == r->last->canary_weight.n;
    if (out->is_rolled_back && out->own_weights[ROLLOUT_CANARY] == 0)
        return r->settled != ROLLOUT_RELEASED;
    if (!progress_is_unsettled(r))
        return r->state == ROLLOUT_RUNNING && is_as_found;
    if (r->promotions == 0 || out->own_weights[ROLLOUT_STABLE] > 0)
        return is_as_found;
    /* One node has promoted the canary while another has rolled it back. The rollback wins, but
     * after the promotion the old version may be gone, so requests need a fallback. */
    out->has_fallback = true;
    return true;
}

/* Returns the counter cell for the stable version or the canary. `series` is the number of the
 * rollout's step. After failures in a row, a node sends the canary fewer requests (the *brake*, see
 * proxy/exchange/canary.h), and counts in separate cells meanwhile. For those cells, `series` is
 * the step plus ROLLOUT_STEPS_MAX. */
static uint32_t
stat_cell(const struct model *m, const struct rollout *r, enum rollout_role role, uint32_t series)
{
    char name[ROLLOUT_SERIES_TEXT];
    struct stat_label label = { .ns = r->object->ns,
                                .service = gs_slice_str(progress_series(r, name)),
                                .subset = gs_slice_str(role == ROLLOUT_CANARY ? "1" : "0"),
                                .port = (uint16_t)series,
                                .direction = STAT_ROLLOUT };

    return stat_names_get(m->o.stat_names, &label);
}

/* Gives the tables their own copies of the rules before a rollout changes them, because other hosts
 * may share the originals. */
static void
copy_rules(const struct route_table *tables, uint32_t count, struct gs_arena *a)
{
    for (struct route_table *t = (struct route_table *)(uintptr_t)tables; count > 0; t++, count--) {
        size_t bytes = t->rule_count * sizeof(*t->rules);

        t->rules = memcpy(gs_arena_alloc(a, bytes + sizeof(*t->rules)), t->rules, bytes);
    }
}

/* A run waits until its canary is healthy, which one with a bad image never is. Meanwhile the route
 * may give it a tenth of the requests, so the rule's other version stands in for it.
 *
 * After a revert, it is the stable version whose instances must start first, while the canary is
 * the version that has had the requests so far. Such a canary stands in too, even if its weight is
 * 0. Any other canary does not, because it would get all requests while nothing judges it. */
static void
guard_pending(const struct catalog_service *s, struct pending_canary pending, struct gs_arena *a,
              struct virtual_host *out)
{
    struct gs_slice version = subsets_name_of(pending.to, a);

    copy_rules(out->tables, out->table_count, a);
    copy_rules(out->connection_tables, out->connection_table_count, a);
    for (size_t i = 0; rollouts_rule_at(out, i); i++) {
        struct route_rule *rule = (struct route_rule *)(uintptr_t)rollouts_rule_at(out, i);
        uint32_t canary = rollouts_backend(rule, s, version);
        struct route_rollout with = { .stats = { NO_ID, NO_ID },
                                      .braked = { NO_ID, NO_ID },
                                      .has_fallback = true,
                                      .is_pending = true,
                                      .is_unproven = !pending.is_proven };

        if (rule->rollout || rule->backend_count != 2 || canary == UINT32_MAX ||
            rule->backends[1 - canary].weight == 0 ||
            (rule->backends[canary].weight == 0 && with.is_unproven))
            continue;
        with.backends[ROLLOUT_CANARY] = canary;
        with.backends[ROLLOUT_STABLE] = 1 - canary;
        for (enum rollout_role k = 0; k < ROLLOUT_ROLES; k++)
            with.own_weights[k] = rule->backends[with.backends[k]].weight;
        rule->rollout = memcpy(gs_arena_alloc(a, sizeof(with)), &with, sizeof(with));
    }
}

static void
set_weights(const struct model *m, const struct catalog_service *s, struct gs_arena *a,
            struct virtual_host *out)
{
    struct route_rollout with;
    struct rollout r;

    if (!rollouts_current(m, s, &r) || progress_is_relabeled(m, &r))
        return;
    GS_WORK_ON(object_subject(r.stored));
    copy_rules(out->tables, out->table_count, a);
    copy_rules(out->connection_tables, out->connection_table_count, a);
    for (size_t i = 0; rollouts_rule_at(out, i); i++) {
        struct route_rule *rule = (struct route_rule *)(uintptr_t)rollouts_rule_at(out, i);
        size_t bytes = rule->backend_count * sizeof(*rule->backends);
        struct route_backend *backends;

        if (!rollouts_match_rule(&r, rule, s, &with))
            continue;
        for (enum rollout_role k = 0; k < ROLLOUT_ROLES && r.state == ROLLOUT_RUNNING; k++) {
            with.stats[k] = stat_cell(m, &r, k, r.step);
            with.braked[k] = stat_cell(m, &r, k, ROLLOUT_STEPS_MAX + r.step);
        }
        /* Copy the backends too, because other rules may share them. */
        backends = memcpy(gs_arena_alloc(a, bytes), rule->backends, bytes);
        backends[with.backends[ROLLOUT_CANARY]].weight = progress_percent(&r);
        backends[with.backends[ROLLOUT_STABLE]].weight = 100 - progress_percent(&r);
        rule->backends = backends;
        rule->weight_total = 100;
        out->rollout = rule->rollout = memcpy(gs_arena_alloc(a, sizeof(with)), &with, sizeof(with));
    }
}

void
rollouts_apply(const struct model *m, const struct catalog_service *s, struct gs_arena *a,
               struct virtual_host *out)
{
    struct pending_canary canary = pending_canary(m, s);

    set_weights(m, s, a, out);
    if (canary.to.len > 0)
        guard_pending(s, canary, a, out);
}
