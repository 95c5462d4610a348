/* cases.c - runs scenarios as cmocka tests. With GOSSAMER_THOROUGH=1, each runs with all its
 * seeds, and short ones and chaos run twice and must have the same hash. With the value `seeds`,
 * only chaos runs twice. */
#include "tests/sim/path/cases.h"

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define CASES_MAX 1024
#define SHORT_LINES 30000 /* of the trace */

static struct path_run runs[CASES_MAX];
static struct CMUnitTest tests[CASES_MAX];
static char names[CASES_MAX][PATH_NAME_MAX];
static size_t test_count;

static bool
runs_twice(const struct path_run *r, const struct path_result *first)
{
    const char *thorough = getenv("GOSSAMER_THOROUGH");

    if (!thorough || r->seed > 1)
        return false;
    if (strstr(r->scenario->name, "chaos"))
        return true; /* it uses most of what the long ones use */
    return first->lines <= SHORT_LINES && strcmp(thorough, "seeds") != 0;
}

static void
run_case(void **state)
{
    const struct path_run *r = *state;
    struct path_result first = path_run(r, NULL);
    struct path_result again;
    char name[PATH_NAME_MAX];

    if (first.failed)
        print_error("%s\nagain: ./run sim --scenario %s --seed %" PRIu64 " --trace\n", first.why,
                    path_name(r, name), r->seed);
    assert_false(first.failed);
    if (!runs_twice(r, &first))
        return;
    again = path_run(r, NULL);
    assert_int_equal(first.hash, again.hash);
    assert_int_equal(first.lines, again.lines);
}

static void
add_case(const struct path_run *r)
{
    size_t len;

    GS_ASSERT(test_count < CASES_MAX);
    runs[test_count] = *r;
    len = strlen(path_name(r, names[test_count]));
    if (r->seed > 1)
        (void)snprintf(names[test_count] + len, PATH_NAME_MAX - len, "#%" PRIu64, r->seed);
    tests[test_count] =
        (struct CMUnitTest){ names[test_count], run_case, NULL, NULL, &runs[test_count] };
    test_count++;
}

int
run_cases(const char *name, const struct scenario_of_path *const *lists, char **arguments)
{
    struct path_run r = { .lists = lists };
    uint64_t part = 1, parts = 1;

    if (arguments[0]) {
        GS_ASSERT(gs_slice_to_u64(gs_slice_str(arguments[0]), &part));
        GS_ASSERT(gs_slice_to_u64(gs_slice_str(arguments[1]), &parts));
        GS_ASSERT(part >= 1 && part <= parts);
    }
    for (uint64_t i = 0; path_next(&r); i++) {
        uint64_t seeds = getenv("GOSSAMER_THOROUGH") ? r.scenario->seeds : 1;

        if (i % parts != part - 1)
            continue;
        r.seed = 1;
        do {
            add_case(&r);
        } while (r.seed++ < seeds);
    }
    return _cmocka_run_group_tests(name, tests, test_count, NULL, NULL);
}
