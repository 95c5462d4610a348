/* test_setup.c - when the capture process tries again. Nothing here reaches the kernel. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "mesh/features/capture/process/hosts_file.h"
#include "mesh/features/capture/process/routes.h"
#include "mesh/features/capture/process/setup.h"

#define PLAN "range 240.66.0.0/16\nlistener 127.0.0.1:4140\n"

static gs_err commit_error;
static unsigned commits;

typeof(nft_claim) __wrap_nft_claim;
typeof(nft_commit) __wrap_nft_commit;
typeof(routes_set) __wrap_routes_set, __wrap_routes_check_free;
typeof(hosts_file_update) __wrap_hosts_file_update;

gs_err
__wrap_nft_claim(int fd, const char *table, struct gs_why *why)
{
    (void)fd, (void)table, (void)why;
    return GS_E_OK;
}

gs_err
__wrap_nft_commit(struct nft *t, int fd, struct gs_why *why)
{
    (void)fd;
    commits++;
    netlink_request_fini(&t->request);
    return commit_error == GS_E_OK ? GS_E_OK : gs_refuse(why, commit_error, "the kernel refuses");
}

gs_err
__wrap_routes_check_free(int fd, const struct route *range, struct gs_why *why)
{
    (void)fd, (void)range, (void)why;
    return GS_E_OK;
}

gs_err
__wrap_routes_set(int fd, const struct route *range, struct gs_why *why)
{
    (void)fd, (void)range, (void)why;
    return GS_E_OK;
}

gs_err
__wrap_hosts_file_update(const char *path, const struct hosts_edit *e, struct gs_why *why)
{
    (void)path, (void)e, (void)why;
    return GS_E_OK;
}

static void
start(struct setup *s, gs_err error)
{
    assert_int_equal(setup_init(s, -1, &(struct gs_why){ "" }), GS_E_OK);
    assert_true(setup_set_plan(s, GS_SLICE(PLAN)));
    commit_error = error;
    commits = 0;
}

static void
the_table_is_written_again_after_a_transient_error(void **state)
{
    struct setup s;

    (void)state;
    start(&s, GS_E_IO);
    assert_true(setup_apply(&s));
    assert_int_equal(commits, 1); /* no smaller table replaces the rules */
    assert_false(setup_is_capturing(&s));
    commit_error = GS_E_OK;
    assert_false(setup_apply(&s));
    assert_true(setup_is_capturing(&s));
    assert_string_equal(s.problems[SETUP_RULES].text, "");
    setup_fini(&s);
}

static void
a_missing_module_is_not_tried_again(void **state)
{
    struct setup s;

    (void)state;
    start(&s, GS_E_UNSUPPORTED);
    assert_false(setup_apply(&s));
    assert_string_equal(s.problems[SETUP_RULES].text, "the kernel refuses");
    setup_fini(&s);
}

/* The process may have been stopped for an hour in the middle of setup_apply(). */
static void
the_pause_has_a_limit(void **state)
{
    (void)state;
    assert_int_equal(setup_pause_ms(10), 40);
    assert_int_equal(setup_pause_ms(3600000), 2000);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_table_is_written_again_after_a_transient_error),
        cmocka_unit_test(a_missing_module_is_not_tried_again),
        cmocka_unit_test(the_pause_has_a_limit),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
