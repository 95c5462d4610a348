/* test_rollout_costs.c - whether a canary is dearer than a rollout's maxCost allows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/rng.h>

#include "mesh/model/config/json.h"
#include "mesh/features/rollout/costs.h"

#define LIMIT 1.5

/* Adds requests that each make so many calls, which each cost so many millionths. */
static void
serve(struct costs *c, uint64_t age_s, enum rollout_role role, double requests, double calls,
      double each)
{
    costs_add(c, age_s, role,
              (double[COST_COUNTS]){ requests, requests * calls, requests * calls * each,
                                     requests * calls * each * each });
}

static enum cost_verdict
verdict_of(const struct costs *c, double open)
{
    struct cost_figures f = costs_figures(c);

    return costs_judge(&f, LIMIT, open);
}

static void
a_cold_cache_does_not_count(void **state)
{
    struct costs c = { 0 };

    (void)state;
    assert_int_equal(verdict_of(&c, 0), COSTS_UNSEEN);
    for (uint64_t age_s = 0; age_s < 80; age_s += 10) {
        assert_int_equal(verdict_of(&c, 0), age_s == 0   ? COSTS_UNSEEN
                                            : age_s < 50 ? COSTS_TOO_FEW
                                                         : COSTS_WITHIN);
        serve(&c, age_s, ROLLOUT_STABLE, 200, 1, 100);
        serve(&c, age_s, ROLLOUT_CANARY, 10, 1, age_s < 20 ? 1000 : 100);
    }
    costs_add(&c, 80, ROLLOUT_CANARY, (double[COST_COUNTS]){ [COST_UNPRICED] = 1 });
    assert_int_equal(verdict_of(&c, 0), COSTS_UNPRICED);
}

static void
only_a_clear_excess_rolls_back(void **state)
{
    static const struct {
        double calls, open;
        enum cost_verdict verdict;
    } rows[] = { { 1.4, 0, COSTS_WITHIN },
                 { 1.6, 0, COSTS_IN_DOUBT },
                 { 3, 0, COSTS_DEARER },
                 { 3, 200, COSTS_IN_DOUBT } };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct costs c = { 0 };

        for (uint64_t age_s = 0; age_s < 60; age_s += 10) {
            serve(&c, age_s, ROLLOUT_STABLE, 400, 1, 100);
            serve(&c, age_s, ROLLOUT_CANARY, 20, rows[i].calls, 100);
        }
        assert_int_equal(verdict_of(&c, rows[i].open), rows[i].verdict);
    }
}

/* One request in 20 makes 40 calls, and the others make one. The judge looks after each period. */
static bool
is_rolled_back(struct gs_rng *rng, double factor)
{
    struct costs c = { 0 };

    for (uint64_t age_s = 0; age_s < 3600; age_s += 10) {
        for (int i = 0; i < 20; i++)
            serve(&c, age_s, i < 2 ? ROLLOUT_CANARY : ROLLOUT_STABLE, 1,
                  gs_rng_below(rng, 20) == 0 ? 40 : 1, i < 2 ? 100 * factor : 100);
        if (verdict_of(&c, 0) == COSTS_DEARER)
            return true;
    }
    return false;
}

static void
rare_long_runs_are_not_taken_for_a_dear_version(void **state)
{
    unsigned equal = 0, dear = 0;
    struct gs_rng rng;

    (void)state;
    gs_rng_init(&rng, 1);
    for (int i = 0; i < 300; i++) {
        equal += is_rolled_back(&rng, 1);
        dear += is_rolled_back(&rng, 4);
    }
    assert_in_range(equal, 0, 3);
    assert_in_range(dear, 290, 300);
}

static void
the_periods_of_nodes_add_up(void **state)
{
    struct costs young = { 0 }, old = { 0 }, both = { 0 };
    GS_BUF_LOCAL(text, 4096);
    GS_ARENA_LOCAL(arena, 4096);
    GS_PROBLEMS_LOCAL(problems);
    struct json_out j = { &text };
    struct tree *root;

    (void)state;
    serve(&young, 30, ROLLOUT_STABLE, 5, 2, 3e6);
    serve(&both, 30, ROLLOUT_STABLE, 5, 2, 3e6);
    serve(&old, 1000, ROLLOUT_CANARY, 7, 1, 1234567);
    serve(&both, 1000, ROLLOUT_CANARY, 7, 1, 1234567);
    json_obj(&j);
    costs_write(&old, &j);
    json_obj_end(&j);
    assert_int_equal(tree_parse_json(gs_buf_slice(&text), NULL, &arena, &root, &problems), GS_E_OK);
    costs_merge(&young, tree_list(root, "costs"));
    assert_int_equal(young.doublings, both.doublings);
    assert_memory_equal(young.periods, both.periods, sizeof(both.periods));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_cold_cache_does_not_count),
        cmocka_unit_test(only_a_clear_excess_rolls_back),
        cmocka_unit_test(rare_long_runs_are_not_taken_for_a_dear_version),
        cmocka_unit_test(the_periods_of_nodes_add_up),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
