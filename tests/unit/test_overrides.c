/* test_overrides.c - which rules a WeightOverride applies to after their files have changed, and
 * when it is due to be deleted. */
#include "tests/unit/models.h"

#include <gossamer/limits/policy.h>

#include "mesh/model/admin/moves.h"
#include "mesh/model/admin/reapply.h"
#include "mesh/model/catalog/catalog.h"

#define NOW_MS 1000

#define NAMED(name, version) "{name: " name ", labels: {version: " version "}},"
#define DR(subsets) DR_HEAD("web") "  host: web\n  subsets: [" subsets "]\n---\n"
#define RELEASE(stable, canary) DR(NAMED("stable", stable) NAMED("canary", canary))
#define D(subset, weight) "{destination: {host: web, subset: " subset "}, weight: " weight "},"
#define MIX(stable, canary) "route: [" D("stable", stable) D("canary", canary) "]},"
#define ONLY(subset) "route: [{destination: {host: web, subset: " subset "}}]},"
#define PATH(prefix) "{match: [{uri: {prefix: " prefix "}}], "
#define TESTERS "{match: [{headers: {x: {exact: a}}}], "
#define REST "{"
#define VS(rules) VS_HEAD("web") "  hosts: [web]\n  http: [" rules "]\n---\n"
/* The promotion of MIX("90", "10"), in the form without splits. */
#define STORED_RULES                                                                               \
    "{ apiVersion: gossamer.dev/v1, kind: WeightOverride, metadata: { name: web }, spec: {"        \
    "  rules: [{ basis: h022d9045c9db6ff6, weights: { stable: 0, canary: 100 } }] } }"

/* Returns the WeightOverride that gives the subset `canary` all requests. */
static struct policy_object
plan_promotion(const struct world *w, struct gs_arena *a)
{
    const struct object *route = objects_named(&w->model->objects, POLICY_VIRTUAL_SERVICE,
                                               GS_SLICE("default"), GS_SLICE("web"));
    struct model_change edit = { .force = true }, override = { .force = true };
    GS_PROBLEMS_LOCAL(problems);

    assert_int_equal(model_split_change(w->model, GS_SLICE("web"), GS_SLICE("default"),
                                        &(struct split_weight){ GS_SLICE("canary"), 100 }, 1, a,
                                        &edit, &problems),
                     GS_E_OK);
    reapply_override(w->model, route->active->object, edit.objects[0], a, &override);
    assert_int_equal(override.object_count, 1);
    return *override.objects[0];
}

static void
apply(struct world *w, const char *manifests)
{
    put_text(w, manifests, (struct deed){ .generation = w->hlc });
    (void)model_flush(w->model, NOW_MS);
}

static void
start_promoted(struct world *w, const char *route, bool by_earlier_build)
{
    struct policy_object override;
    GS_ARENA_LOCAL(a, 4096);

    world_init(w);
    set_web(w);
    apply(w, RELEASE("v1", "v2"));
    apply(w, route);
    override = plan_promotion(w, &a);
    if (by_earlier_build)
        put_text(w, STORED_RULES, (struct deed){ .generation = 1 });
    else
        put_object(w, &override, (struct deed){ .generation = 1 });
    (void)model_flush(w->model, NOW_MS);
}

/* For each rule, the versions that get requests, with their shares: "v1=90,v2=10 v2=100". */
static const char *
shares(const struct world *w)
{
    static char text[256];
    const struct route_table *t = find_routes(w, "web", 80);
    size_t len = 0;

    GS_EACH(const struct route_rule, r, t->rules, t->rule_count) {
        const char *separator = len > 0 ? " " : "";

        GS_EACH(const struct route_backend, b, r->backends, r->backend_count) {
            uint32_t percent = r->backend_count == 1 ? 100 : 100 * b->weight / r->weight_total;
            const struct endpoint *e;

            if (percent == 0)
                continue;
            assert_int_not_equal(b->subset, UINT32_MAX);
            assert_true(b->subset_name.len > 0); /* otherwise all versions get requests */
            e = find_service(w, "web", 80)->subsets[b->subset].endpoints[0];
            len +=
                (size_t)snprintf(text + len, sizeof(text) - len, "%s%.*s=%u", separator,
                                 GS_SLICE_FMT(label_version(e->labels, e->label_count)), percent);
            separator = ",";
        }
    }
    return text;
}

static const struct override_entry *
only_entry(const struct world *w)
{
    assert_int_equal(w->model->objects.overrides.table.count, 1);
    return &w->model->objects.overrides.table.items[0];
}

static void
a_promotion_is_about_versions(void **state)
{
    static const struct {
        const char *route, *commit, *shares;
    } rows[] = {
        /* The same subject, elsewhere or under other names. */
        { VS(REST MIX("90", "10")), VS(PATH("/a") MIX("90", "10") REST MIX("90", "10")),
          "v2=100 v2=100" },
        { VS(REST ONLY("stable")), VS(PATH("/a") ONLY("stable") REST ONLY("stable")),
          "v2=100 v2=100" },
        { VS(REST MIX("90", "10")), VS(REST "route: [" D("canary", "10") D("stable", "90") "]}"),
          "v2=100" },
        { VS(REST MIX("90", "10")),
          DR(NAMED("old", "v1") NAMED("new", "v2"))
              VS(REST "route: [" D("old", "90") D("new", "10") "]}"),
          "v2=100" },
        { VS(REST ONLY("stable")), DR(NAMED("old", "v1") NAMED("new", "v2")) VS(REST ONLY("old")),
          "v2=100" },
        /* The retired version loses its subset. */
        { VS(REST MIX("90", "10")), DR(NAMED("canary", "v2")), "v2=100" },
        /* Rules that the decision was not about. */
        { VS(REST ONLY("stable")), VS(TESTERS ONLY("stable") REST ONLY("stable")),
          "v1=100 v2=100" },
        { VS(REST MIX("90", "10")), VS(PATH("/a") MIX("50", "50") REST MIX("90", "10")),
          "v1=50,v2=50 v2=100" },
        { VS(PATH("/2") ONLY("canary") PATH("/1") ONLY("stable") REST ONLY("stable")),
          RELEASE("v1", "v2"), "v2=100 v1=100 v2=100" },
        { VS(PATH("/2") ONLY("canary") PATH("/1") ONLY("stable") REST ONLY("stable")),
          VS(PATH("/2") ONLY("canary") PATH("/1") ONLY("stable") PATH("/") ONLY("stable")),
          "v2=100 v1=100 v2=100" },
        /* Other labels, weights or destinations. */
        { VS(REST MIX("90", "10")), RELEASE("v2", "v3"), "v2=90,v3=10" },
        { VS(REST MIX("90", "10")), RELEASE("v1", "v3"), "v1=90,v3=10" },
        { VS(REST ONLY("stable")), RELEASE("v1", "v3"), "v1=100" },
        { VS(REST ONLY("stable")), DR(NAMED("stable", "v1")), "v1=100" },
        { VS(REST MIX("90", "10")), VS(REST MIX("80", "20")), "v1=80,v2=20" },
        { VS(REST MIX("90", "10")), VS(REST ONLY("stable")), "v1=100" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct world w;

        start_promoted(&w, rows[i].route, false);
        apply(&w, rows[i].commit);
        if (strcmp(shares(&w), rows[i].shares) != 0)
            fail_msg("row %zu: %s", i, shares(&w));
        model_check(w.model);
        world_fini(&w);
    }
}

static void
its_end_names_the_shares(void **state)
{
    const struct override_end *end;
    uint64_t after = 0;
    struct world w;

    (void)state;
    start_promoted(&w, VS(REST MIX("90", "10")), false);
    assert_null(overrides_next_end(w.model, &after));
    assert_int_equal(overrides_due_ms(only_entry(&w)), UINT64_MAX);
    apply(&w, RELEASE("v2", "v3"));
    end = overrides_next_end(w.model, &after);
    assert_non_null(end);
    assert_string_equal(end->text, "stable (version=v2) gets 90 % and canary (version=v3) 10 %");
    assert_int_equal(overrides_due_ms(only_entry(&w)), NOW_MS + OVERRIDE_COMMIT_MS);
    world_fini(&w);
}

static void
it_waits_ten_minutes_for_a_renamed_route(void **state)
{
    uint64_t after = 0;
    struct world w;

    (void)state;
    start_promoted(&w, VS(REST MIX("90", "10")), false);
    put_text(&w, VS(REST MIX("90", "10")), (struct deed){ .generation = w.hlc, .deleted = true });
    (void)model_flush(w.model, NOW_MS);
    assert_int_equal(overrides_due_ms(only_entry(&w)), NOW_MS + 10 * 60 * 1000);
    apply(&w, VS_HEAD("front") "  hosts: [web]\n  http: [" REST MIX("90", "10") "]\n");
    assert_string_equal(shares(&w), "v2=100");
    assert_int_equal(overrides_due_ms(only_entry(&w)), UINT64_MAX);
    assert_null(overrides_next_end(w.model, &after));
    world_fini(&w);
}

static void
one_of_an_earlier_build_gets_its_labels(void **state)
{
    struct model_change c;
    struct world w;
    GS_ARENA_LOCAL(a, 4096);

    (void)state;
    start_promoted(&w, VS(REST MIX("90", "10")), true);
    assert_string_equal(shares(&w), "v2=100");
    assert_true(only_entry(&w)->is_derived);
    reapply_tidy(w.model, only_entry(&w), overrides_due_ms(only_entry(&w)), true, &a, &c);
    assert_int_equal(c.object_count, 1);
    assert_int_equal(c.objects[0]->override.rules.count, 0);
    put_object(&w, c.objects[0], (struct deed){ .generation = 2 });
    (void)model_flush(w.model, NOW_MS);
    assert_string_equal(shares(&w), "v2=100");
    apply(&w, RELEASE("v2", "v3"));
    assert_string_equal(shares(&w), "v2=90,v3=10");
    world_fini(&w);
}

/* ---- files that are applied over a split ---- */

#define ANY "route: [{destination: {host: web}}]},"
#define SLOW "{timeout: 9s, "

static void
store(struct world *w, const struct model_change *c)
{
    GS_ARENA_LOCAL(a, 4096);
    struct policy_object *copies[8];

    for (size_t i = 0; i < c->object_count; i++) /* c borrows from the model */
        copies[i] = policy_copy(c->objects[i], &a);
    for (size_t i = 0; i < c->object_count; i++)
        put_object(w, copies[i], (struct deed){ .generation = w->hlc });
    (void)model_flush(w->model, NOW_MS);
}

static void
split_all_to(struct world *w, const char *subset)
{
    struct model_change c = { .force = true };
    GS_PROBLEMS_LOCAL(problems);
    GS_ARENA_LOCAL(a, 4096);

    assert_int_equal(model_split_change(w->model, GS_SLICE("web"), GS_SLICE("default"),
                                        &(struct split_weight){ gs_slice_str(subset), 100 }, 1, &a,
                                        &c, &problems),
                     GS_E_OK);
    store(w, &c);
}

/* Does what `gossamer apply` does. Returns whether it warns that a version gets requests again. */
static bool
apply_files(struct world *w, const char *text, bool is_deliberate)
{
    struct model_change c = { .force = true }, in_effect;
    struct manifest files;
    struct tree_docs docs;
    GS_PROBLEMS_LOCAL(problems);
    GS_ARENA_LOCAL(a, 4096);

    manifest_init(&files);
    assert_int_equal(tree_parse_yaml(gs_slice_str(text), NULL, &a, &docs, &problems), GS_E_OK);
    assert_int_equal(manifest_read(&files, &docs,
                                   &(struct manifest_options){ .ns = GS_SLICE("default") },
                                   &problems),
                     GS_E_OK);
    c.objects = (const struct policy_object *const *)files.objects;
    c.object_count = files.count;
    reapply_plan(w->model, &c, is_deliberate, &in_effect, &a, &problems);
    store(w, &c);
    manifest_fini(&files);
    return GS_ANY(i, problems.count, strstr(problems.items[i].message, "gets requests again"));
}

/* The route is in no set, so `split` edits it, or makes one up. It takes v2 out, in two steps. */
static void
a_split_outlasts_its_file(void **state)
{
    static const struct {
        const char *route, *file, *shares;
        bool warns, is_deliberate;
    } rows[] = {
        { VS(REST MIX("90", "10")), RELEASE("v1", "v2") VS(REST MIX("90", "10")), "v1=100" },
        { VS(REST MIX("90", "10")), VS(PATH("/a") MIX("90", "10") SLOW MIX("90", "10")),
          "v1=100 v1=100" },
        { VS(REST MIX("90", "10")),
          DR(NAMED("old", "v1") NAMED("new", "v2"))
              VS(REST "route: [" D("new", "10") D("old", "90") "]}"),
          "v1=100" },
        { VS(REST ONLY("canary")), VS(SLOW ONLY("canary")), "v1=100" },
        { VS(TESTERS ONLY("canary") REST ANY), VS(TESTERS ONLY("canary") SLOW ANY),
          "v2=100 v1=100" },
        { "", VS(SLOW ANY), "v1=100" },
        { VS(REST ANY), VS(TESTERS ANY REST ANY), "v1=100 v1=100" },
        /* The file wins if it has other weights, destinations or labels. */
        { VS(REST MIX("90", "10")), VS(REST MIX("80", "20")), "v1=80,v2=20", true },
        { VS(REST MIX("90", "10")), VS(PATH("/a") MIX("50", "50") REST MIX("90", "10")),
          "v1=50,v2=50 v1=100", true },
        { VS(REST MIX("90", "10")), RELEASE("v1", "v3") VS(REST MIX("90", "10")), "v1=90,v3=10" },
        { "", VS(REST MIX("90", "10")), "v1=90,v2=10", true },
        /* And so does `rollback`. */
        { VS(REST MIX("90", "10")), VS(REST MIX("90", "10")), "v1=90,v2=10", false, true },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct world w;

        world_init(&w);
        set_web(&w);
        apply(&w, RELEASE("v1", "v2"));
        apply(&w, rows[i].route);
        split_all_to(&w, "canary");
        split_all_to(&w, "stable");
        if (apply_files(&w, rows[i].file, rows[i].is_deliberate) != rows[i].warns ||
            strcmp(shares(&w), rows[i].shares) != 0)
            fail_msg("row %zu: %s", i, shares(&w));
        assert_false(apply_files(&w, rows[i].file, false));
        assert_string_equal(shares(&w), rows[i].shares);
        model_check(w.model);
        world_fini(&w);
    }
}

/* The new rule has a header, but it pins nobody to a version. */
static void
a_new_rule_for_all_versions_gets_a_warning(void **state)
{
    struct world w;

    (void)state;
    start_promoted(&w, VS(REST MIX("90", "10")), false);
    assert_true(apply_files(&w, VS(TESTERS ANY REST MIX("90", "10")), false));
    world_fini(&w);
}

/* The edited route gives the new canary what was meant for the old one, until its file follows. */
static void
a_file_ends_a_split_whose_labels_have_changed(void **state)
{
    struct world w;

    (void)state;
    world_init(&w);
    set_web(&w);
    apply(&w, RELEASE("v1", "v2") VS(REST MIX("90", "10")));
    split_all_to(&w, "canary");
    (void)apply_files(&w, RELEASE("v2", "v3"), false);
    (void)apply_files(&w, VS(REST MIX("90", "10")), false);
    assert_string_equal(shares(&w), "v2=90,v3=10");
    world_fini(&w);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_promotion_is_about_versions),
        cmocka_unit_test(its_end_names_the_shares),
        cmocka_unit_test(it_waits_ten_minutes_for_a_renamed_route),
        cmocka_unit_test(one_of_an_earlier_build_gets_its_labels),
        cmocka_unit_test(a_split_outlasts_its_file),
        cmocka_unit_test(a_new_rule_for_all_versions_gets_a_warning),
        cmocka_unit_test(a_file_ends_a_split_whose_labels_have_changed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
