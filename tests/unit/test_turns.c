/* test_turns.c - requests of other nodes take turns on the control thread. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/clock.h>

#include "mesh/node/api/server.h"
#include "mesh/node/api/server_peers.h"
#include "tests/unit/mem_loop.h"

#define COST_NS 25000000 /* more than a burst, so a rest follows every turn */

static struct admin_turn *order[8];
static size_t done;

static void
work(struct admin_turn *t)
{
    for (uint64_t until_ns = gs_clock_ns() + COST_NS; gs_clock_ns() < until_ns;)
        ;
    order[done++] = t;
}

static void
a_flood_does_not_delay_others(void **state)
{
    struct admin_turn turns[6]; /* only the last one has another origin */
    struct gs_loop loop;
    struct admin_peers p = { .loop = &loop };
    uint64_t rest_ns = gs_clock_ns();

    (void)state;
    mem_loop_init(&loop);
    admin_peers_init(&p);
    p.rest_until_ns = rest_ns;
    for (size_t i = 0; i < GS_COUNT(turns); i++) {
        turns[i] = (struct admin_turn){ .origin = i == 5, .run = work };
        gs_list_init(&turns[i].link);
        admin_peers_take_turn(&p, &turns[i]);
        assert_true(done == 1 && p.rest_until_ns >= rest_ns + 2 * COST_NS);
        p.rest_until_ns = loop.now_ns = gs_clock_ns() + UINT64_C(3600000000000); /* still resting */
    }
    gs_list_remove(&turns[2].link);
    /* A loop's clock is never ahead of the real one, which times the turns. */
    for (int round = 0; done < 5 && round < 1000; round++) {
        p.rest_until_ns = 0;
        loop.now_ns = gs_clock_ns() - UINT64_C(100000000);
        mem_loop_advance(&loop, 100);
    }
    assert_int_equal(done, 5);
    assert_ptr_equal(order[1], &turns[5]);
    assert_ptr_equal(order[2], &turns[1]);
    assert_ptr_equal(order[3], &turns[3]);
    mem_loop_fini(&loop);
}

static void
an_invite_never_shares_its_turns_with_a_full_node(void **state)
{
    struct gs_slice full = GS_SLICE("263+full+id"), limited = GS_SLICE("263+x+id");
    struct admin_limited sender;
    uint32_t origins[2];

    (void)state;
    assert_false(admin_peers_cut_sender(&full, &origins[0], &sender));
    assert_true(admin_peers_cut_sender(&limited, &origins[1], &sender));
    assert_true(origins[0] < ADMIN_ORIGINS / 2 && origins[1] >= ADMIN_ORIGINS / 2);
    assert_true(gs_slice_eq(full, GS_SLICE("id")) && gs_slice_eq(limited, full));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_flood_does_not_delay_others),
        cmocka_unit_test(an_invite_never_shares_its_turns_with_a_full_node),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
