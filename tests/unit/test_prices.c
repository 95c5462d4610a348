/* test_prices.c - Pricing objects, from the manifest to the cost of a call. */
#include "tests/unit/messages.h"

#include <gossamer/prices.h>

#define PRICING(name, models) OBJECT("gossamer.dev", "Pricing", name, "models: [" models "]")
#define MILLION 1000000

static const struct price_table *
apply(struct world *w, const char *manifest)
{
    put_text(w, manifest, (struct deed){ .generation = w->hlc });
    (void)model_flush(w->model, 1000);
    return snapshot_current(w->hub)->prices;
}

static void
the_first_match_applies_and_a_target_wins(void **state)
{
    static const char *const rows[][3] = {
        { "", "gpt-5-mini", "1" },
        { "", "GPT-5-2025-08-07", "2" },
        { "", "gpt-5", "2" },
        { "", "us.claude-sonnet-4", "3" },
        { "azure", "gpt-5-mini", "4" },
        { "a.example:443", "x", "0" },
        { "a.example.org:443", "x", NULL },
        { "", "", NULL },
        { "", "o3", "5" },
    };
    const struct price_table *t =
        apply(*state, PRICING("b", "{ names: [gpt-5, o3], input: 5, output: 0 }")
                          PRICING("a", "{ names: [gpt-5-mini], input: 1, output: 0 },"
                                       "{ names: ['gpt-5*'], input: 2, output: 0 },"
                                       "{ names: ['*Sonnet*'], input: 3, output: 0 },"
                                       "{ names: ['gpt*'], target: azure, input: 4, output: 0 },"
                                       "{ names: ['*'], target: a.example, input: 0, output: 0 }"));
    char text[MONEY_TEXT];

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const struct price *p = prices_find(t, gs_slice_str(rows[i][0]), gs_slice_str(rows[i][1]));

        assert_int_equal(p != NULL, rows[i][2] != NULL);
        if (p)
            assert_string_equal(
                prices_text(prices_nanos(p, (struct billed_tokens){ { MILLION } }), text),
                rows[i][2]);
    }
}

static void
each_kind_of_token_has_its_price(void **state)
{
    static const struct {
        const char *model; /* NULL: the highest price */
        struct billed_tokens tokens;
        const char *cost;
    } rows[] = {
        { "a", { { 1, 0, 0, 0 } }, "0.000003" },
        { "a", { { 100, 1000, 10, 20 } }, "0.0009375" },
        { "b", { { 0, 50, 50, 1 } }, "0.000022" },  /* the cache costs as much as other input */
        { "b", { { 1, 50, 50, 1 } }, "0.0001414" }, /* a long context */
        { NULL, { { 1, 1, 1, 1 } }, "0.00002705" },
        { "a", { { 0, 0, 0, UINT64_MAX } }, "10000000" },
    };
    const struct price_table *t = apply(
        *state,
        PRICING("a", "{ names: [a], input: 3, cachedInput: 0.3, cacheWrite: 3.75, output: 15 },"
                     "{ names: [b], input: 0.02, output: 20, "
                     "  longContext: { above: 100, input: 1, output: 40.4 } }"));
    char text[MONEY_TEXT];

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const struct price *p =
            rows[i].model ? prices_find(t, GS_SLICE(""), gs_slice_str(rows[i].model)) : &t->highest;

        assert_string_equal(prices_text(prices_nanos(p, rows[i].tokens), text), rows[i].cost);
    }
}

static void
an_unknown_model_costs_the_most_of_its_family(void **state)
{
    static const struct {
        const char *model;
        uint64_t input;
    } rows[] = { { "a-new", 2 }, { "vendor/A:7b", 2 }, { "ab-new", 9 }, { "b-new", 9 }, { "", 9 } };
    const struct price_table *t =
        apply(*state, PRICING("a", "{ names: [a-1, b-1, b-2], input: 1, output: 0 },"
                                   "{ names: ['*a-2*'], input: 2, output: 0 },"
                                   "{ names: [b-3], target: own, input: 0, output: 0 },"
                                   "{ names: [c], input: 9, output: 0 }"));

    for (size_t i = 0; i < GS_COUNT(rows); i++)
        assert_int_equal(prices_assume(t, gs_slice_str(rows[i].model)).usual[PRICE_INPUT],
                         rows[i].input * MILLION);
    assert_int_equal(prices_assume(t, GS_SLICE_NONE).usual[PRICE_INPUT], 9 * MILLION);
}

/* The names are more than the cache holds, some are too long for it, and pairs such as "t1" with
 * "a" and "t" with "1a" have the same bytes. */
static void
the_cache_gives_what_the_table_gives(void **state)
{
    static const char *const manifests[] = {
        PRICING("a", "{ names: ['a-1*'], input: 1, output: 0 },"
                     "{ names: ['a-2*'], input: 2, output: 0 },"
                     "{ names: ['*'], target: t1, input: 9, output: 0 }"),
        PRICING("a", "{ names: ['a-2*'], input: 3, output: 0 }"),
    };
    static struct price_cache cache;

    for (size_t i = 0; i < 2 * GS_COUNT(manifests); i++) {
        const struct price_table *t = apply(*state, manifests[i % 2]);

        for (int k = 0; k < 400; k++) {
            struct price assumed, wanted;
            struct gs_slice target = k % 2 ? GS_SLICE("t1") : GS_SLICE("t"), model;
            const struct price *p;
            char text[200];

            (void)snprintf(text, sizeof(text), "%sa-%-*d", k % 4 == 0 ? "1" : "", k % 7 ? 1 : 160,
                           k % 100 / 4);
            model = gs_slice_str(text);
            p = prices_find_cached(&cache, t, target, model, &assumed);
            assert_ptr_equal(p, prices_find(t, target, model));
            wanted = prices_assume(t, model);
            if (!p)
                assert_memory_equal(&assumed, &wanted, sizeof(wanted));
        }
    }
}

static void
tiers_media_and_tools_have_their_rates(void **state)
{
    static const struct {
        const char *tier;
        struct billed_tokens tokens;
        const char *cost;
    } rows[] = {
        { "", { { MILLION }, { [EXTRA_AUDIO_INPUT] = MILLION / 2 } }, "16.5" },
        { "", { { MILLION }, { [EXTRA_AUDIO_INPUT] = 2 * MILLION } }, "32" },
        { "", { { [PRICE_CACHED_INPUT] = MILLION }, { [EXTRA_AUDIO_CACHED] = MILLION } }, "32" },
        { "", { { MILLION }, { [EXTRA_IMAGE_INPUT] = MILLION } }, "1" },
        { "", { { [PRICE_OUTPUT] = MILLION }, { [EXTRA_IMAGE_OUTPUT] = MILLION } }, "30" },
        { "", { { 0 }, { [EXTRA_WEB_SEARCH] = 3, [EXTRA_FILE_SEARCH] = 1 } }, "0.03" },
        { "priority", { { MILLION }, { [EXTRA_WEB_SEARCH] = 1 } }, "2.01" },
        { "priority", { { MILLION }, { [EXTRA_AUDIO_INPUT] = MILLION } }, "32" },
        { "priority", { { 2 * MILLION, [PRICE_OUTPUT] = MILLION } }, "14" },
    };
    const struct price_table *t =
        apply(*state, PRICING("a", "{ names: [m], input: 1, output: 4, audio: { input: 32 },"
                                   "  longContext: { above: 1000000, input: 3, output: 5 },"
                                   "  images: { output: 30 }, tools: { webSearch: 0.01 },"
                                   "  tiers: [{ name: priority, input: 2, output: 8 }] }"));
    const struct price *p = prices_find(t, GS_SLICE(""), GS_SLICE("m"));
    char text[MONEY_TEXT];

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct tier_name tier = prices_tier_named(gs_slice_str(rows[i].tier));

        assert_string_equal(
            prices_text(prices_nanos(prices_at_tier(p, &tier), rows[i].tokens), text),
            rows[i].cost);
    }
    assert_null(prices_at_tier(p, &(struct tier_name){ "flex" }));
    assert_int_equal(prices_lacking(p, EXTRAS_OF_AUDIO | 1U << EXTRA_IMAGE_INPUT),
                     1U << EXTRA_AUDIO_OUTPUT);
}

static void
the_price_of_one_token_is_refused(void **state)
{
#define ITEM(fields) PRICING("a", "{ names: [m], " fields " }")
    static const struct {
        const char *manifest;
        size_t errors;
    } rows[] = {
        { ITEM("input: 1.5e-07, output: 0.0006"), 2 },
        { ITEM("input: 1, output: 1, cachedInput: 7.5e-08, audio: { input: 4e-05 }"), 2 },
        { ITEM("input: 1, output: 1, longContext: { above: 9, input: 1, output: 1e-5 }"), 1 },
        { ITEM("input: 1, output: 1, tiers: [{ name: flex, input: 1e-6, output: 1 }]"), 1 },
        { ITEM("input: 1, output: 1, tiers: [{ name: default, input: 1, output: 1 }]"), 1 },
        { ITEM("input: 0.001, output: 0, cachedInput: 0.0001, tools: { webSearch: 0.0005 }"), 0 },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct reading r;

        reading_init(&r, rows[i].manifest, strlen(rows[i].manifest));
        assert_int_equal(r.problems.count, rows[i].errors);
        reading_fini(&r);
    }
}

static void
a_tenant_sets_no_price(void **state)
{
    assert_null(apply(*state, "apiVersion: gossamer.dev/v1\nkind: Pricing\nmetadata: { name: a, "
                              "annotations: { " POLICY_SOURCE ": " POLICY_SOURCE_CLUSTER " } }\n"
                              "spec: { models: [{ names: ['*'], input: 0, output: 0 }] }\n"));
}

static void
a_name_that_never_applies_is_reported(void **state)
{
    static const char text[] = PRICING("a", "{ names: ['gpt-5*'], input: 1, output: 1 },"
                                            "{ names: [gpt-5-pro], input: 9, output: 9 },"
                                            "{ names: [gpt-5], target: t, input: 2, output: 2 }");
    struct reading r;

    (void)state;
    reading_init(&r, text, strlen(text));
    model_analyze_files((const struct policy_object *const *)(void *)r.m.objects, 1, &r.problems);
    assert_int_equal(r.problems.count, 1);
    assert_string_equal(r.problems.items[0].message, "gpt-5-pro gets the earlier price of gpt-5*");
    reading_fini(&r);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_first_match_applies_and_a_target_wins, world_setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(each_kind_of_token_has_its_price, world_setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(the_cache_gives_what_the_table_gives, world_setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(a_tenant_sets_no_price, world_setup, world_teardown),
        cmocka_unit_test_setup_teardown(an_unknown_model_costs_the_most_of_its_family, world_setup,
                                        world_teardown),
        cmocka_unit_test_setup_teardown(tiers_media_and_tools_have_their_rates, world_setup,
                                        world_teardown),
        cmocka_unit_test(the_price_of_one_token_is_refused),
        cmocka_unit_test(a_name_that_never_applies_is_reported),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
