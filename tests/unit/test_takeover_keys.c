/* test_takeover_keys.c - a replaced process follows the keys of the newest one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "mesh/node/takeover/parts.h"
#include "tests/unit/mem_loop.h"

static struct gs_loop loop;
static struct running running;
static struct link newest;
static unsigned installs;
static char installed; /* the first byte of the last keys */

bool __wrap_identity_follow(struct identity *i, struct gs_slice exported);

bool
__wrap_identity_follow(struct identity *i, struct gs_slice exported)
{
    (void)i;
    installs++;
    installed = exported.ptr[0];
    return true;
}

static int
set_up(void **state)
{
    static struct config config;

    (void)state;
    installs = 0;
    mem_loop_init(&loop);
    running.node.loop = &loop;
    running.node.config = &config;
    newest.of = takeover_new(&running);
    newest.of->other = &newest;
    return 0;
}

static int
tear_down(void **state)
{
    (void)state;
    takeover_free(newest.of);
    mem_loop_fini(&loop);
    return 0;
}

static void
receive_keys(char keys)
{
    int fd = -1;

    newer_ops.received(&newest, &(struct message){ MESSAGE_KEYS, .keys = gs_slice(&keys, 1) }, &fd);
}

static void
only_the_last_keys_of_a_turn_are_installed(void **state)
{
    (void)state;
    for (char keys = 'a'; keys <= 'z'; keys++)
        receive_keys(keys);
    mem_loop_turn(&loop);
    assert_true(installs == 1 && installed == 'z');
    receive_keys('A');
    mem_loop_turn(&loop);
    assert_true(installs == 2 && installed == 'A');
}

static void
on_closed(struct running *r)
{
    assert_ptr_equal(r, &running);
}

/* The node closes its identity next, so nothing may use that afterwards. */
static void
keys_are_not_installed_after_the_end(void **state)
{
    (void)state;
    receive_keys('a');
    newest.of->other = NULL;
    takeover_close(newest.of, on_closed);
    mem_loop_turn(&loop);
    assert_int_equal(installs, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(only_the_last_keys_of_a_turn_are_installed, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(keys_are_not_installed_after_the_end, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
