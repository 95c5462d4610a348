/* sim_month_releases_bites.c - puts faults back that the program once had. The months of
 * month_releases.h must find each of them by themselves. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "mesh/model/admin/reapply.h"
#include "mesh/model/admin/rollout.h"
#include "mesh/model/catalog/catalog.h"
#include "mesh/model/compile/build.h"
#include "tests/sim/generator/month_releases.h"

#define SEEDS 20 /* one of them must detect the fault */

enum fault {
    SOUND,
    IGNORES_LABELS,
    FIRST_RULE_ONLY,
    DOES_NOT_WAIT,
    RUN_STAYS_PENDING,
    NO_STAND_IN,
    ABORTS_BLINDLY,
    VM_LACKS_SELECTORS,
    OVERWRITES_SPLIT
};

static const struct bite {
    const char *name;
    enum fault fault;
    const char *oracle;
} bites[] = {
    { "the next release inherits a promotion", IGNORES_LABELS, "weight:" },
    { "a new rule takes the override", FIRST_RULE_ONLY, "kept:" },
    { "half a commit ends an override", DOES_NOT_WAIT, "weight:" },
    { "an edited Rollout undoes a rollback", RUN_STAYS_PENDING, "weight:" },
    { "a pending canary has no stand-in", NO_STAND_IN, "served:" },
    { "an abort chooses a version without instances", ABORTS_BLINDLY, "served:" },
    { "a VM sees no selectors", VM_LACKS_SELECTORS, "weight:" },
    { "a file in no set undoes a split", OVERWRITES_SPLIT, "kept:" },
};

static enum fault fault;

typeof(objects_subset) __real_objects_subset, __wrap_objects_subset;
typeof(overrides_match) __real_overrides_match, __wrap_overrides_match;
typeof(overrides_mark_waiting) __real_overrides_mark_waiting, __wrap_overrides_mark_waiting;
typeof(rollout_why_needless) __real_rollout_why_needless, __wrap_rollout_why_needless;
typeof(rollouts_apply) __real_rollouts_apply, __wrap_rollouts_apply;
typeof(rollout_why_unsafe) __real_rollout_why_unsafe, __wrap_rollout_why_unsafe;
typeof(catalog_update_selectors) __real_catalog_update_selectors, __wrap_catalog_update_selectors;
typeof(reapply_plan) __real_reapply_plan, __wrap_reapply_plan;

const struct dr_subset *
__wrap_objects_subset(const struct object_index *rules, struct gs_slice ns, struct gs_slice host,
                      struct gs_slice subset)
{
    static const struct dr_subset without_labels;
    const struct dr_subset *found = __real_objects_subset(rules, ns, host, subset);

    return found && fault == IGNORES_LABELS ? &without_labels : found;
}

struct override_matches
__wrap_overrides_match(const struct override_table *t, const struct policy_object *route,
                       struct gs_arena *a)
{
    struct override_matches all = __real_overrides_match(t, route, a);

    for (size_t i = all.count; fault == FIRST_RULE_ONLY && i-- > 0 && all.overridden > 1;) {
        all.overridden -= all.items[i].entry != NULL;
        all.items[i].entry = NULL;
    }
    return all;
}

uint64_t
__wrap_overrides_mark_waiting(struct objects *s, uint64_t now_ms)
{
    return fault == DOES_NOT_WAIT ? UINT64_MAX : __real_overrides_mark_waiting(s, now_ms);
}

const char *
__wrap_rollout_why_needless(const struct model *m, const struct rollout *r)
{
    return fault == RUN_STAYS_PENDING ? NULL : __real_rollout_why_needless(m, r);
}

void
__wrap_rollouts_apply(const struct model *m, const struct catalog_service *s, struct gs_arena *a,
                      struct virtual_host *out)
{
    struct rollout r;

    if (fault != NO_STAND_IN || rollouts_current(m, s, &r))
        __real_rollouts_apply(m, s, a, out);
}

const char *
__wrap_rollout_why_unsafe(const struct model *m, const struct rollout *r, enum rollout_state end,
                          struct gs_arena *a)
{
    return fault == ABORTS_BLINDLY && r->state == ROLLOUT_PENDING
               ? NULL
               : __real_rollout_why_unsafe(m, r, end, a);
}

void
__wrap_catalog_update_selectors(struct model *m)
{
    if (fault != VM_LACKS_SELECTORS)
        __real_catalog_update_selectors(m);
}

void
__wrap_reapply_plan(const struct model *m, struct model_change *c, bool is_deliberate,
                    struct model_change *in_effect, struct gs_arena *a,
                    struct gs_problems *problems)
{
    __real_reapply_plan(m, c, is_deliberate || fault == OVERWRITES_SPLIT, in_effect, a, problems);
}

static void
bites_and_only_then(void **state)
{
    const struct bite *b = *state;
    uint64_t seed = 1;

    for (fault = b->fault; seed <= SEEDS; seed++) {
        if (strstr(month_releases_run(seed, NULL).why, b->oracle))
            break;
    }
    print_message("found with seed %u\n", (unsigned)seed);
    assert_true(seed <= SEEDS);
    fault = SOUND;
    assert_false(month_releases_run(seed, NULL).failed);
}

int
main(void)
{
    struct CMUnitTest tests[GS_COUNT(bites)];

    for (size_t i = 0; i < GS_COUNT(bites); i++)
        tests[i] = (struct CMUnitTest){ bites[i].name, bites_and_only_then,
                                        .initial_state = (void *)(uintptr_t)&bites[i] };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
