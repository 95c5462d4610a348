/* test_work.c - a small object of a tenant, or a small preview of a viewer, costs only limited work
 * and memory. The linker lets these tests count the calls of functions that are in inner loops. */
#include "tests/unit/models.h"

#include <gossamer/base/map.h>
#include <gossamer/base/regex.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/admin/reapply.h"
#include "mesh/model/catalog/catalog.h"

static size_t compiles, lookups, comparisons, builds;

typeof(gs_regex_compile) __real_gs_regex_compile, __wrap_gs_regex_compile;
typeof(gs_replace_compile) __real_gs_replace_compile, __wrap_gs_replace_compile;
typeof(gs_map_find) __real_gs_map_find, __wrap_gs_map_find;
typeof(objects_subset) __real_objects_subset, __wrap_objects_subset;
typeof(policy_labels_within) __real_policy_labels_within, __wrap_policy_labels_within;
typeof(service_blob_new) __real_service_blob_new, __wrap_service_blob_new;

gs_err
__wrap_gs_regex_compile(struct gs_slice pattern, struct gs_arena *a, const struct gs_regex **out,
                        struct gs_why *why)
{
    compiles++;
    return __real_gs_regex_compile(pattern, a, out, why);
}

gs_err
__wrap_gs_replace_compile(struct gs_slice pattern, struct gs_slice by, struct gs_arena *a,
                          const struct gs_replace **out, struct gs_why *why)
{
    compiles++;
    return __real_gs_replace_compile(pattern, by, a, out, why);
}

void *
__wrap_gs_map_find(const struct gs_map *m, struct gs_slice key)
{
    lookups++;
    return __real_gs_map_find(m, key);
}

const struct dr_subset *
__wrap_objects_subset(const struct object_index *rules, struct gs_slice ns, struct gs_slice host,
                      struct gs_slice subset)
{
    lookups++;
    return __real_objects_subset(rules, ns, host, subset);
}

bool
__wrap_policy_labels_within(const struct policy_pair *part, size_t part_count,
                            const struct policy_pair *all, size_t all_count)
{
    comparisons++;
    return __real_policy_labels_within(part, part_count, all, all_count);
}

struct service_blob *
__wrap_service_blob_new(struct trackers *trackers, struct stat_names *names)
{
    builds++;
    return __real_service_blob_new(trackers, names);
}

/* ---- manifests ---- */

#define ISTIO "networking.istio.io/v1"
#define TO_WEB "route: [{destination: {host: web}}]"

static struct gs_arena texts;
#define TEXT(...) gs_arena_printf(&texts, __VA_ARGS__)

/* Returns `count` copies of the item, with commas. A '#' in it becomes the number of the copy. */
static const char *
many(size_t count, const char *item)
{
    GS_BUF_LOCAL(out, TREE_TEXT_MAX);

    for (size_t i = 0; i < count; i++) {
        for (const char *c = item; *c; c++)
            (void)(*c == '#' ? gs_buf_printf(&out, "%zu", i) : gs_buf_put(&out, c, 1));
        (void)gs_buf_put_str(&out, i + 1 < count ? "," : "");
    }
    assert_false(out.failed);
    return gs_arena_strdup(&texts, gs_buf_slice(&out));
}

/* Adds `count` files to r, each with one object. Its name begins with `name`. */
static void
add(struct reading *r, size_t count, const char *api, const char *kind, const char *name,
    const char *spec)
{
    for (size_t i = 0; i < count; i++) {
        struct manifest_options o = { .file = "f.yaml", .ns = GS_SLICE("default") };
        GS_ARENA_LOCAL(a, 4096);
        struct gs_slice text =
            GS_ARENA_SLICE(&a, "{apiVersion: %s, kind: %s, metadata: {name: %s%zu}, spec: {%s}}",
                           api, kind, name, i, spec);
        struct tree_docs docs;

        assert_int_equal(tree_parse_yaml(text, o.file, &a, &docs, &r->problems), GS_E_OK);
        (void)!manifest_read(&r->m, &docs, &o, &r->problems);
    }
}

static void
add_routes(struct reading *r, size_t count, const char *rules)
{
    add(r, count, ISTIO, "VirtualService", "r", TEXT("hosts: [web], http: [%s]", rules));
}

static void
add_subsets(struct reading *r, size_t count)
{
    add(r, count, ISTIO, "DestinationRule", "d",
        TEXT("host: web, subsets: [%s]", many(127, "{name: s#, labels: {v: s#}}")));
}

static const char *
rules_with(size_t rules, size_t matches, const char *regex)
{
    return many(rules, TEXT("{match: [%s], " TO_WEB "}",
                            many(matches, TEXT("{uri: {regex: '%s'}}", regex))));
}

static void
begin(struct reading *r)
{
    reading_init(r, "", 0);
    compiles = lookups = comparisons = 0;
}

/* Returns the change with the objects of r, which must be valid. The counts start again. */
static struct model_change
change_of(const struct reading *r)
{
    assert_int_equal(r->problems.errors, 0);
    compiles = lookups = comparisons = 0;
    return (struct model_change){ (const struct policy_object *const *)r->m.objects, r->m.count };
}

/* The only error must have these words, and a field that begins with `field`. */
static void
assert_refused(const struct reading *r, const char *words, const char *field)
{
    assert_int_equal(r->problems.errors, 1);
    GS_VEC_EACH(const struct gs_problem, p, &r->problems) {
        if (p->severity != GS_SEV_ERROR)
            continue;
        assert_non_null(strstr(p->message, words));
        assert_true(gs_slice_starts(gs_slice_str(p->field ?: ""), gs_slice_str(field)));
    }
}

/* ---- regexes ---- */

static void
a_refused_object_compiles_no_further_regex(void **state GS_UNUSED)
{
    const char *headers = many(16, "{name: h#, type: RegularExpression, value: '(a?){500}'}");
    struct reading r;

    begin(&r);
    add_routes(&r, 1, rules_with(8, 64, "(a?){500}"));
    assert_refused(&r, "too complex in total", "spec.http[0].match[8].uri.regex");
    assert_int_equal(compiles, 9);
    reading_fini(&r);

    begin(&r);
    add(&r, 1, "gateway.networking.k8s.io/v1", "HTTPRoute", "r",
        TEXT("parentRefs: [{group: '', kind: Service, name: web}], rules: [%s]",
             many(16, TEXT("{matches: [{headers: [%s]}]}", headers))));
    assert_refused(&r, "too complex in total", "spec.rules[0].matches[0].headers[8].value");
    assert_in_range(compiles, 9, 10); /* the checks use a regex of their own */
    reading_fini(&r);
}

static void
a_refused_record_compiles_no_further_regex(void **state GS_UNUSED)
{
    struct model_record record = { .key = GS_SLICE("VirtualService/default/r0") };
    GS_BUF_LOCAL(value, OBJECT_BYTES_MAX);
    struct object_version *v;
    struct reading r;

    begin(&r);
    add_routes(&r, 1, rules_with(8, 64, "(a?){500}"));
    compiles = 0;
    assert_int_equal(policy_encode(r.m.objects[0], &value), GS_E_OK);
    record.value = gs_buf_slice(&value);
    v = object_version_new(&record);
    assert_non_null(strstr(v->rejected, "too complex in total"));
    assert_int_equal(compiles, 9);
    object_version_unref(v);
    reading_fini(&r);
}

static void
regexes_without_many_positions_count_too(void **state GS_UNUSED)
{
    static const char *const regexes[] = { "a{999}(", "(^){999}", "(a{999}){0}", "(){999}",
                                           "(){999}(){999}(){999}(){999}(){999}" };

    for (size_t i = 0; i < GS_COUNT(regexes); i++) {
        struct reading r;

        begin(&r);
        add_routes(&r, 1, rules_with(8, 64, regexes[i]));
        assert_true(r.problems.errors > 0);
        assert_in_range(compiles, 1, 65);
        reading_fini(&r);
    }
}

static void
one_apply_has_one_budget_for_regexes(void **state GS_UNUSED)
{
    struct reading r;

    begin(&r);
    add_routes(&r, TRANSACTION_OBJECTS_MAX,
               rules_with(20, 1, "/api/v[0-9]+/users/[a-z0-9-]{1,36}/.*"));
    assert_int_equal(r.problems.errors, 0);
    reading_fini(&r);

    begin(&r);
    add_routes(&r, TRANSACTION_OBJECTS_MAX, rules_with(1, 8, "(a?){500}"));
    assert_refused(&r, "apply fewer objects", "spec.http[0].match[");
    assert_in_range(compiles, 1, APPLY_REGEX_STATES_MAX / 500);
    reading_fini(&r);

    begin(&r);
    add_routes(
        &r, 40,
        many(256, "{rewrite: {uriRegexRewrite: {match: 'a{999}', rewrite: b}}, " TO_WEB "}"));
    assert_refused(&r, "apply fewer objects", "spec.http[");
    assert_in_range(compiles, 1, APPLY_REGEX_STATES_MAX / 64);
    reading_fini(&r);
}

static void
the_checks_compile_their_own_regexes_once(void **state GS_UNUSED)
{
    struct reading r;

    begin(&r);
    add(&r, 4, "gateway.networking.k8s.io/v1", "HTTPRoute", "r",
        TEXT("parentRefs: [{group: '', kind: Service, name: web}], rules: [{matches: [%s]}]",
             many(64, "{path: {value: /a#}}")));
    assert_int_equal(r.problems.errors, 0);
    assert_in_range(compiles, 0, 3);
    reading_fini(&r);
}

/* ---- aliases ---- */

/* Each file has 400 bytes, and expands to 90,000 values that take no memory. */
static void
one_apply_has_one_budget_for_aliases(void **state GS_UNUSED)
{
    const char *spec =
        TEXT("a: &a [%s], b: &b [%s], c: [%s]", many(44, "1"), many(44, "*a"), many(44, "*b"));
    struct reading r;

    begin(&r);
    add(&r, 100, "v1", "ConfigMap", "c", spec);
    assert_refused(&r, "with aliases expanded", "");
    assert_in_range(r.m.skipped_count, 1, APPLY_VALUES_MAX / 80000);
    reading_fini(&r);
}

/* ---- WeightOverrides ---- */

/* Plans a change whose splits all have the key of all its rules, but fit none. Returns the bytes
 * that the plan has taken. */
static size_t
plan_misfits(const struct world *w, struct reading *r, size_t overrides, size_t routes)
{
    struct model_change c, in_effect;
    GS_ARENA_LOCAL(a, 4096);

    begin(r);
    add(r, overrides, "gossamer.dev/v1", "WeightOverride", "o",
        TEXT("splits: [%s]",
             many(64,
                  "{destinations: [{host: web.default, subset: x, ownWeight: 100, weight: 1}]}")));
    add_routes(r, routes, many(64, "{route: [{destination: {host: web, subset: v1}}]}"));
    c = change_of(r);
    reapply_plan(w->model, &c, false, &in_effect, &a, &r->problems);
    return a.total;
}

static void
a_split_that_does_not_fit_takes_no_memory(void **state)
{
    struct reading r;

    assert_in_range(plan_misfits(*state, &r, 5, 5), 1, 1 << 20);
    assert_int_equal(r.problems.errors, 0);
    reading_fini(&r);
}

static void
the_search_for_splits_has_a_budget(void **state)
{
    struct model_change c, in_effect;
    struct reading r;
    GS_ARENA_LOCAL(a, 4096);

    (void)plan_misfits(*state, &r, 16, 64);
    assert_refused(&r, "too many routes, subsets and splits", "spec.splits");
    assert_in_range(lookups, 1, 64 * 64 - 1); /* one for each rule that it has reached */
    reading_fini(&r);

    /* Here it is the search for each destination's subset that takes the time. */
    begin(&r);
    add(&r, 1, "gossamer.dev/v1", "WeightOverride", "o",
        "splits: [{destinations: [{host: a.b, ownWeight: 100, weight: 1}]}]");
    add_subsets(&r, 100);
    add_routes(&r, 64, many(128, "{route: [{destination: {host: web, subset: none}}]}"));
    c = change_of(&r);
    reapply_plan(((struct world *)*state)->model, &c, false, &in_effect, &a, &r.problems);
    assert_refused(&r, "too many routes, subsets and splits", "spec.splits");
    assert_in_range(lookups, 1, APPLY_OVERRIDE_STEPS_MAX / (100 * 127));
    reading_fini(&r);
}

/* ---- the checks of a change ---- */

static void
the_checks_of_a_change_have_a_budget(void **state)
{
    struct world *w = *state;
    struct model_change c;
    struct reading r;

    begin(&r);
    add_subsets(&r, 32);
    add_routes(&r, 8, many(256, "{route: [{destination: {host: web, subset: none}}]}"));
    c = change_of(&r);
    assert_int_equal(model_check_change(w->model, &c, &r.problems), GS_E_INVALID);
    assert_refused(&r, "too much to compare", "spec");
    assert_in_range(lookups, 1, APPLY_CHECK_STEPS_MAX / 9);
    c.force = true;
    assert_int_equal(model_check_change(w->model, &c, &r.problems), GS_E_OK);
    reading_fini(&r);
}

static void
a_large_ordinary_change_is_within_the_budgets(void **state)
{
    struct world *w = *state;
    struct model_change c, in_effect;
    struct reading r;
    GS_ARENA_LOCAL(a, 4096);

    begin(&r);
    for (size_t i = 0; i < TRANSACTION_OBJECTS_MAX / 3; i++) {
        const char *name = TEXT("s%zu-", i);
        const char *to = many(4, TEXT("{destination: {host: s%zu, subset: v#}, weight: 25}", i));
        const char *split =
            many(4, TEXT("{host: s%zu.default, subset: v#, ownWeight: 25, weight: #}", i));

        add(&r, 1, ISTIO, "DestinationRule", name,
            TEXT("host: s%zu, subsets: [%s]", i, many(16, "{name: v#, labels: {version: v#}}")));
        add(&r, 1, ISTIO, "VirtualService", name,
            TEXT("hosts: [s%zu], http: [%s]", i,
                 many(50, TEXT("{match: [{uri: {regex: '/p#/[a-z]+'}}], route: [%s]}", to))));
        add(&r, 1, "gossamer.dev/v1", "WeightOverride", name,
            TEXT("splits: [{destinations: [%s]}]", split));
    }
    c = change_of(&r);
    reapply_plan(w->model, &c, false, &in_effect, &a, &r.problems);
    assert_int_equal(r.problems.errors, 0);
    assert_int_equal(model_check_change(w->model, &in_effect, &r.problems), GS_E_OK);
    reading_fini(&r);
}

/* The search for rules that are never used compares each match with all earlier ones. */
static void
comparing_matches_costs_what_it_takes(void **state GS_UNUSED)
{
    const char *exact = many(64, "{uri: {exact: ''}}");
    const char *headers = many(31, "h#: {}");
    struct model_change c;
    struct reading r;

    begin(&r);
    add_routes(&r, 1,
               TEXT("%s, %s", rules_with(1, 4, "(a?){499}b"),
                    many(16, TEXT("{match: [%s], " TO_WEB "}", exact))));
    c = change_of(&r);
    model_analyze_files(c.objects, c.object_count, &r.problems);
    assert_in_range(compiles, 1, ANALYZE_STEPS_MAX / (500 * 100));
    reading_fini(&r);

    begin(&r);
    add_routes(
        &r, 8,
        many(200, TEXT("{match: [{headers: {%s, z: {exact: 'a#'}}}], " TO_WEB "}", headers)));
    c = change_of(&r);
    model_analyze_files(c.objects, c.object_count, &r.problems);
    assert_in_range(comparisons, 1, ANALYZE_STEPS_MAX / (32 * 32));
    reading_fini(&r);
}

/* ---- large meshes ---- */

static void
a_policy_rebuilds_only_the_service_that_it_selects(void **state)
{
    struct world *w = *state;

    for (size_t i = 0; i < 100; i++)
        set_service(w, "default", TEXT("s%zu", i), 80, &(const char *){ TEXT("v%zu", i) }, 1);
    (void)model_flush(w->model, 0);
    builds = 0;
    (void)put_text(w,
                   "{apiVersion: security.istio.io/v1, kind: AuthorizationPolicy,"
                   " metadata: {name: p}, spec: {selector: {matchLabels: {version: v7}}}}",
                   (struct deed){ 0 });
    (void)model_flush(w->model, 0);
    assert_int_equal(builds, 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)

int
main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_refused_object_compiles_no_further_regex),
        TEST(a_refused_record_compiles_no_further_regex),
        TEST(regexes_without_many_positions_count_too),
        TEST(one_apply_has_one_budget_for_regexes),
        TEST(the_checks_compile_their_own_regexes_once),
        TEST(one_apply_has_one_budget_for_aliases),
        TEST(a_split_that_does_not_fit_takes_no_memory),
        TEST(the_search_for_splits_has_a_budget),
        TEST(the_checks_of_a_change_have_a_budget),
        TEST(a_large_ordinary_change_is_within_the_budgets),
        TEST(comparing_matches_costs_what_it_takes),
        TEST(a_policy_rebuilds_only_the_service_that_it_selects),
    };
    int failed;

    gs_arena_init(&texts, NULL, 0, 4096);
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    gs_arena_fini(&texts);
    return failed;
}
