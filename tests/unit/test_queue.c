/* test_queue.c - the slots of an instance, and the turns of its callers. Each letter is a request.
 * Its caller is the same for both cases of the letter. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <ctype.h>
#include <string.h>

#include <gossamer/base/check.h>

#include "proxy/agents/inference/queue.h"

static struct queue q;
static struct ticket tickets[SLOT_WAITING_MAX + 8];
static size_t count; /* of the tickets in use */
static uint64_t now_ms;

static struct ticket *
enter(char letter)
{
    return queue_enter(&q, &tickets[count++], (uint64_t)tolower(letter), now_ms);
}

static void
start(uint32_t slots, const char *requests)
{
    queue_init(&q);
    q.slots = slots;
    for (; *requests; requests++)
        assert_null(enter(*requests));
}

static void
finish(void)
{
    while (count > 0)
        queue_leave(&q, &tickets[--count]);
    assert_true(q.in_flight == 0 && q.waiting == 0 && gs_list_empty(&q.lines));
}

static void
callers_take_turns(void **state)
{
    static const char *const rows[][2] = {
        { "xaA", "xaA" }, { "xaAaAb", "xabAaA" }, { "xaAabBc", "xabcABa" }, { "aAb", "aAb" }
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        char order[16] = "";

        start(1, rows[i][0]);
        for (struct ticket *t = tickets; t; t = queue_next(&q, now_ms)) {
            order[strlen(order)] = rows[i][0][t - tickets];
            assert_int_equal(t->state, TICKET_SERVED);
            assert_null(queue_next(&q, now_ms));
            queue_leave(&q, t);
        }
        assert_string_equal(order, rows[i][1]);
        finish();
    }
}

static void
the_position_depends_on_the_caller(void **state)
{
    static const struct {
        uint32_t slots;
        const char *requests;
        uint32_t of_a, of_others;
    } rows[] = { { 0, "aaa", 0, 0 },
                 { 2, "a", 0, 0 },
                 { 2, "aa", 1, 1 },
                 { 1, "xaaaa", 5, 2 },
                 { 1, "xabbbbc", 5, 4 } };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        start(rows[i].slots, rows[i].requests);
        assert_int_equal(queue_position(&q, 'a'), rows[i].of_a);
        assert_int_equal(queue_position(&q, 'z'), rows[i].of_others);
        finish();
    }
}

static void
a_free_slot_goes_to_those_that_wait(void **state)
{
    (void)state;
    start(1, "xab");
    queue_leave(&q, &tickets[1]);
    assert_null(queue_next(&q, now_ms));
    queue_leave(&q, &tickets[0]);
    assert_null(enter('c'));
    assert_int_equal(tickets[3].state, TICKET_WAITING);
    assert_ptr_equal(queue_next(&q, now_ms), &tickets[2]);
    finish();
}

static void
the_slots_can_change(void **state)
{
    (void)state;
    start(2, "xxab");
    q.slots = 1;
    queue_leave(&q, &tickets[0]);
    assert_null(queue_next(&q, now_ms));
    q.slots = 0;
    assert_ptr_equal(queue_next(&q, now_ms), &tickets[2]);
    assert_ptr_equal(queue_next(&q, now_ms), &tickets[3]);
    finish();
}

static void
a_full_queue_drops_from_the_busiest_caller(void **state)
{
    struct ticket *newest_of_a = &tickets[SLOT_WAITING_MAX / 2 + 1], *dropped;

    (void)state;
    start(1, "x");
    while (q.waiting < SLOT_WAITING_MAX)
        assert_null(enter(&tickets[count] <= newest_of_a ? 'a' : 'b'));
    dropped = enter('a');
    assert_ptr_equal(dropped, &tickets[count - 1]);
    assert_ptr_equal(enter('c'), newest_of_a);
    assert_int_equal(newest_of_a->state, TICKET_DROPPED);
    assert_int_equal(tickets[count - 1].state, TICKET_WAITING);
    dropped = enter('b'); /* now it has as many as a */
    assert_ptr_equal(dropped, &tickets[count - 1]);
    assert_int_equal(q.waiting, SLOT_WAITING_MAX);
    finish();
}

static void
only_its_caller_withdraws_a_request_that_waits(void **state)
{
    (void)state;
    start(1, "aAb");
    for (uint32_t i = 0; i < count; i++)
        tickets[i].id = i + 1;
    assert_null(queue_withdraw(&q, 'a', 1)); /* it has its slot */
    assert_null(queue_withdraw(&q, 'b', 2));
    assert_ptr_equal(queue_withdraw(&q, 'a', 2), &tickets[1]);
    assert_true(tickets[1].state == TICKET_WITHDRAWN && q.waiting == 1);
    finish();
}

/* Given  one slot, and a caller whose request has the slot from 0 s on, while three more wait
 * When   a caller gives up a request after some time, and the slot is freed
 * Then   the newest request gets it, but only if the oldest one is at risk with that patience */
static void
the_newest_goes_first_after_a_caller_has_given_up(void **state)
{
    static const struct {
        char who;
        uint64_t oldest_ms, gave_up_ms, free_ms;
        size_t next;
    } rows[] = {
        { 'a', 1000, 30000, 30000, 3 },  /* the oldest has waited for 29 s of 30 */
        { 'a', 25000, 30000, 30000, 1 }, /* it has waited for 5 s, and has time */
        { 'a', 1000, 30000, 62000, 1 },  /* it has waited for 61 s, so it is more patient */
        { 'a', 29000, 30000, 88000, 3 },
        { 'b', 1000, 30000, 30000, 1 }, /* another caller's patience does not count */
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        now_ms = 0;
        start(1, (char[]){ rows[i].who, '\0' });
        now_ms = rows[i].oldest_ms;
        for (int k = 0; k < 3; k++)
            assert_null(enter('a'));
        queue_on_gave_up(&q, &tickets[0], rows[i].gave_up_ms);
        queue_leave(&q, &tickets[0]);
        assert_ptr_equal(queue_next(&q, rows[i].free_ms), &tickets[rows[i].next]);
        finish();
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(callers_take_turns),
        cmocka_unit_test(the_position_depends_on_the_caller),
        cmocka_unit_test(a_free_slot_goes_to_those_that_wait),
        cmocka_unit_test(the_newest_goes_first_after_a_caller_has_given_up),
        cmocka_unit_test(the_slots_can_change),
        cmocka_unit_test(only_its_caller_withdraws_a_request_that_waits),
        cmocka_unit_test(a_full_queue_drops_from_the_busiest_caller),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
