/* test_forget.c - members that were dead for a day or left an hour ago are removed with their
 * records, and one event reports that. */
#include "tests/unit/cores.h"
#include "tests/unit/live_memory.h"

/* Probe only once a minute, so that simulating a day is fast. */
static struct cores *
slow_cores(unsigned count)
{
    struct cores *c = cores_new(count);

    c->tuning.probe_ms = 60000;
    cores_start(c);
    assert_until(c, is_settled, 0, 600000);
    return c;
}

static bool
all_have_forgotten(const struct cores *c, unsigned subject)
{
    struct gossip_node n;

    for (unsigned i = 0; i < c->count; i++) {
        if (c->at[i].g && i != subject && gossip_find_node(c->at[i].g, &c->at[subject].id, &n))
            return false;
    }
    return true;
}

/* Given  three nodes, one of which has been dead for a day
 * When   it returns with another boot
 * Then   the others have reported once that it was removed, and report it as a new node */
static void
test_removal_is_reported_once(void **state)
{
    struct cores *c = slow_cores(3);
    struct gossip_node n;

    (void)state;
    core_put_own(c, 2, "ep", "v");
    cores_run(c, 60000);
    core_kill(c, 2, false);
    assert_until(c, all_say_dead, 2, 600000);
    assert_int_equal(c->at[0].forgotten, 0);
    assert_until(c, all_have_forgotten, 2, DEAD_KEPT_MS + 120000);
    assert_int_equal(c->at[0].forgotten, 1);
    assert_int_equal(c->at[1].forgotten, 1);
    core_new(c, 2, 101);
    core_join(c, 2, 0);
    assert_until(c, is_settled, 0, 600000);
    assert_true(gossip_find_node(c->at[0].g, &c->at[2].id, &n));
    assert_int_equal(n.boot, 101);
    cores_run(c, DEAD_KEPT_MS);
    assert_int_equal(c->at[0].forgotten, 1);
    cores_free(c);
}

static struct gossip_event
next_event(struct core *n)
{
    struct gossip_event e = { .type = GOSSIP_EVENT_READY };

    assert_true(gossip_next_event(n->g, &e));
    gossip_check(n->g);
    return e;
}

/* Given  a member that is due to be removed, with its event still queued
 * When   it is heard of as alive
 * Then   it is not removed, and the event is an ordinary one */
static void
test_member_returns_before_its_removal(void **state)
{
    struct cores *c = slow_cores(3);
    struct core *me = &c->at[0];
    struct wire_claim alive = {
        .id = c->at[2].id, .state = GOSSIP_ALIVE, .boot = 101, .incarnation = 1
    };
    struct gossip_event e;
    struct gossip_record r;

    (void)state;
    core_kill(c, 2, false);
    assert_until(c, all_say_dead, 2, 600000);
    for (uint64_t end = c->now_ms + DEAD_KEPT_MS + 60001; c->now_ms < end; c->now_ms += 1000)
        gossip_tick(me->g, c->now_ms); /* without draining events */
    assert_int_equal(state_at(c, 0, 2), GOSSIP_DEAD);
    assert_true(gossip_has_event(me->g));
    assert_int_equal(member_merge(me->g, c->now_ms, &alive, BY_DATAGRAM), MEMBER_NEWS);
    e = next_event(me);
    while (e.type != GOSSIP_EVENT_NODE || !gs_id_eq(&e.node.id, &c->at[2].id)) {
        assert_int_not_equal(e.type, GOSSIP_EVENT_FORGOTTEN);
        e = next_event(me);
    }
    assert_int_equal(e.former, GOSSIP_DEAD);
    assert_int_equal(e.node.boot, 101);
    assert_true(gossip_find(me->g, GOSSIP_OWNER, &c->at[2].id, GS_SLICE("node"), &r));
    cores_free(c);
}

/* The node may have published records before its own record arrived, so its removal is reported
 * too. */
static void
test_removal_of_member_without_node_record(void **state)
{
    struct cores *c = cores_settled(2);
    struct core *me = &c->at[0];
    struct wire_claim claim = {
        .id = core_id(9), .state = GOSSIP_ALIVE, .boot = 5, .incarnation = 1
    };

    (void)state;
    assert_int_equal(member_merge(me->g, c->now_ms, &claim, BY_DATAGRAM), MEMBER_NEWS);
    core_drain(c, 0);
    cores_run(c, 600000);
    assert_int_equal(me->forgotten, 1);
    assert_int_equal(me->g->members.count, 1);
    cores_free(c);
}

/* Given  a node that joins long after another one has died
 * Then   it removes the dead one when the others do, so that no new node passes it on for ever */
static void
test_late_joiner_removes_dead_member_on_time(void **state)
{
    struct cores *c = slow_cores(4);

    (void)state;
    core_kill(c, 3, false);
    core_kill(c, 2, false);
    assert_until(c, all_say_dead, 3, 600000);
    cores_run(c, DEAD_KEPT_MS - 3600000);
    assert_true(all_say_dead(c, 3));
    core_new(c, 2, 101);
    core_join(c, 2, 0);
    assert_until(c, all_say_dead, 3, 600000);
    assert_until(c, all_have_forgotten, 3, 3600000 + 600000);
    cores_free(c);
}

/* Given  two nodes that consider a third one dead
 * When   both restart 23 hours later, so that no running node saw it die
 * Then   they remove it one hour later, because their disks have the time of its death */
static void
test_restarts_do_not_delay_removal(void **state)
{
    struct cores *c = slow_cores(3);

    (void)state;
    core_kill(c, 2, false);
    assert_until(c, all_say_dead, 2, 600000);
    cores_run(c, DEAD_KEPT_MS - 3600000);
    for (unsigned i = 0; i < 2; i++)
        core_kill(c, i, false);
    for (unsigned i = 0; i < 2; i++) {
        core_new(c, i, 101);
        core_restore(c, i);
        core_join(c, i, 1 - i);
    }
    cores_run(c, 60000);
    assert_false(all_have_forgotten(c, 2));
    assert_until(c, all_have_forgotten, 2, 3600000 + 600000);
    assert_true(all_say_alive(c, 0));
    cores_free(c);
}

/* Given  a node that has left
 * When   both other nodes restart, twice
 * Then   they do not take it for dead, and remove it an hour after it has left */
static void
test_restarts_do_not_turn_left_into_dead(void **state)
{
    struct cores *c = slow_cores(3);

    (void)state;
    gossip_leave(c->at[2].g, c->now_ms);
    core_drain(c, 2);
    assert_until(c, all_say_left, 2, 600000);
    core_kill(c, 2, false);
    for (uint64_t boot = 101; boot <= 102; boot++) {
        for (unsigned i = 0; i < 2; i++)
            core_kill(c, i, false);
        for (unsigned i = 0; i < 2; i++) {
            core_new(c, i, boot);
            core_restore(c, i);
            core_join(c, i, 1 - i);
        }
        cores_run(c, 1000);
    }
    assert_until(c, all_say_left, 2, 600000);
    assert_until(c, all_have_forgotten, 2, LEFT_KEPT_MS + 600000);
    cores_free(c);
}

/* Given  a member that has left, and the only other node, which then restarts
 * When   a new node joins, and that node restarts again before it has listed the member as left
 * Then   both list it as left, although the new node has first guessed that it is dead */
static void
test_a_leave_outlasts_the_guess_of_a_new_node(void **state)
{
    struct cores *c = cores_settled(3);

    (void)state;
    core_kill(c, 1, false);
    gossip_leave(c->at[2].g, c->now_ms);
    core_drain(c, 2);
    assert_until(c, all_say_left, 2, 60000);
    core_kill(c, 2, false);
    for (uint64_t boot = 101; boot <= 102; boot++) {
        core_kill(c, 0, false);
        core_new(c, 0, boot);
        core_restore(c, 0);
        core_join(c, 0, 1);
        if (boot == 101) {
            core_new(c, 1, boot);
            core_join(c, 1, 0);
        }
        cores_run(c, 10000);
    }
    assert_until(c, all_say_left, 2, 120000);
    cores_free(c);
}

/* Given  a member that an operator has removed while node 1 was down
 * When   node 1 returns, and meets only a node that has joined and restarted since
 * Then   the member does not come back, and its entry ends after a day */
static void
test_a_removal_outlives_the_nodes_that_saw_it(void **state)
{
    struct cores *c = slow_cores(4);

    (void)state;
    for (unsigned i = 1; i < 4; i++)
        core_kill(c, i, false);
    assert_until(c, all_say_dead, 3, 3600000);
    assert_int_equal(gossip_forget(c->at[0].g, c->now_ms, &c->at[3].id), GS_E_OK);
    core_drain(c, 0);
    cores_run(c, DEAD_KEPT_MS / 2);
    core_new(c, 2, 101);
    core_join(c, 2, 0);
    cores_run(c, 60000);
    core_kill(c, 0, false);
    core_kill(c, 2, false);
    for (unsigned i = 1; i <= 2; i++) {
        core_new(c, i, 102);
        core_restore(c, i);
        core_join(c, i, 3 - i);
    }
    cores_run(c, 600000);
    assert_true(all_have_forgotten(c, 3));
    cores_run(c, DEAD_KEPT_MS / 2);
    for (unsigned i = 1; i <= 2; i++)
        assert_null(members_find(&c->at[i].g->members, &c->at[3].id));
    cores_free(c);
}

/* The state file lists dead members. Invalid data in it does no harm. */
static void
test_state_file_lists_dead_members(void **state)
{
    struct cores *c = slow_cores(4);
    struct gossip_frozen *frozen;
    struct gossip_frame f;
    struct gs_why why;
    size_t at = 0, gone = 0;

    (void)state;
    core_kill(c, 2, false);
    core_kill(c, 3, false);
    assert_until(c, all_say_dead, 2, 600000);
    assert_until(c, all_say_dead, 3, 600000);
    frozen = gossip_freeze(c->at[0].g);
    while (gossip_frozen_next(frozen, &at, &f))
        gone += f.kind == GOSSIP_FRAME_DEAD;
    assert_int_equal(gone, 2);
    gossip_frozen_free(frozen);

    core_save(c, 0);
    core_kill(c, 0, false);
    core_new(c, 0, 101);
    core_restore(c, 0);
    assert_int_equal(gossip_restore(c->at[0].g, c->now_ms, cores_wall(c), GOSSIP_FRAME_DEAD,
                                    GS_SLICE("short"), &why),
                     GS_E_MALFORMED);
    assert_int_equal(gossip_restore(c->at[0].g, c->now_ms, cores_wall(c), GOSSIP_FRAME_DEAD,
                                    GS_SLICE("an id of nobody, 24 byte"), &why),
                     GS_E_OK);
    gossip_check(c->at[0].g);
    cores_free(c);
}

/* ---- memory ---- */

static struct gs_id
stranger(unsigned n)
{
    struct gs_id id = { { (uint8_t)(n * 37), (uint8_t)(n >> 8), (uint8_t)n, 1 } };

    return id;
}

static void
give_record(struct gossip *g, uint64_t now_ms, const struct gs_id *id, uint16_t kind,
            struct gs_slice key, struct gs_slice value)
{
    struct wire_record w = { .r = { .class = GOSSIP_OWNER,
                                    .kind = kind,
                                    .key = key,
                                    .value = value,
                                    .version = { 7, kind, *id } } };
    struct version *v;

    assert_int_equal(version_make(&w, &v), GS_E_OK);
    gossip_process(g, now_ms, CORES_WALL + now_ms, BY_DATAGRAM,
                   &(struct wire_packet){ .records = &v->r.bytes, .record_count = 1 });
    version_free(v);
}

/* A machine joins, publishes its records, and leaves. */
static void
come_and_go(struct gossip *g, uint64_t now_ms, unsigned n)
{
    struct wire_node node = { GS_SLICE("passing"), core_address(n % 200 + 20), GS_SLICE("about") };
    struct wire_claim c = { .id = stranger(n), .state = GOSSIP_ALIVE, .boot = 7 };
    struct gs_buf value;

    gs_buf_init(&value, 1024);
    assert_int_equal(wire_put_node(&value, &node), GS_E_OK);
    assert_non_null(admission_add(g, now_ms, NULL, &c.id)); /* at any rate, like real ones */
    give_record(g, now_ms, &c.id, GOSSIP_KIND_NODE, GS_SLICE("node"), gs_buf_slice(&value));
    give_record(g, now_ms, &c.id, CORES_KIND, GS_SLICE("ep"), GS_SLICE("127.0.0.1:1"));
    gs_buf_fini(&value);
    assert_int_equal(member_merge(g, now_ms, &c, BY_DATAGRAM), MEMBER_NEWS);
    c.state = GOSSIP_LEFT;
    assert_int_equal(member_merge(g, now_ms, &c, BY_DATAGRAM), MEMBER_NEWS);
}

static size_t
drain(struct gossip *g)
{
    struct gossip_action a;
    struct gossip_event e;
    size_t forgotten = 0;

    while (gossip_next_action(g, &a))
        ;
    while (gossip_next_event(g, &e))
        forgotten += e.type == GOSSIP_EVENT_FORGOTTEN;
    return forgotten;
}

/* Given  a core, and a hundred machines per hour that join and leave
 * When   10,000 have done so, over four days
 * Then   the removal of each was reported, and members, records and memory have not grown */
static void
test_short_lived_members_leak_nothing(void **state)
{
    struct cores *c = cores_new(1);
    struct core *me = &c->at[0];
    size_t forgotten = 0, used = 0;
    unsigned n = 0;

    (void)state;
    c->tuning.probe_ms = 600000;
    core_new(c, 0, 100);
    core_join(c, 0, CORES_MAX);
    while (n < 10000) {
        for (unsigned i = 0; i < 100; i++)
            come_and_go(me->g, c->now_ms, n++);
        for (uint64_t end = c->now_ms + LEFT_KEPT_MS + 120000; c->now_ms < end;) {
            uint64_t due = gossip_deadline_ms(me->g);

            c->now_ms = due < end ? due : end;
            gossip_tick(me->g, c->now_ms);
            forgotten += drain(me->g);
        }
        assert_int_equal(forgotten, n);
        assert_int_equal(me->g->members.count, 0);
        assert_int_equal(me->g->records.store.count, 1); /* its own */
        gossip_check(me->g);
        if (n == 5000) /* half of the time, with a full day of removed members */
            used = live_memory();
    }
    assert_int_equal(live_memory(), used);
    cores_free(c);
}

static bool
only_they_are_left(const struct cores *c, unsigned unused)
{
    (void)unused;
    for (unsigned i = 0; i < c->count; i++) {
        if (c->at[i].g->members.count != c->count - 1)
            return false;
    }
    return true;
}

/* Given  three nodes, and two thousand others that leave at once
 * When   the three remove them at different times
 * Then   none of them is added again from a node that still has it */
static void
test_removed_members_are_not_added_again(void **state)
{
    struct cores *c = slow_cores(3);
    size_t records;

    (void)state;
    records = c->at[0].g->records.store.count;
    for (unsigned i = 0; i < 3; i++) {
        for (unsigned n = 0; n < 2000; n++)
            come_and_go(c->at[i].g, c->now_ms, n);
        core_drain(c, i);
    }
    assert_until(c, roots_equal, 0, 600000);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(c->at[i].g->members.count, 2 + 2000);
        c->at[i].g->members.reap_ms = c->now_ms + i * 20000;
    }
    cores_run(c, LEFT_KEPT_MS / 2);
    assert_false(only_they_are_left(c, 0));
    assert_until(c, only_they_are_left, 0, LEFT_KEPT_MS);
    cores_run(c, 600000);
    assert_true(only_they_are_left(c, 0));
    assert_int_equal(c->at[0].g->records.store.count, records);
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(c->at[i].forgotten, 2000);
    cores_free(c);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_removal_is_reported_once),
        cmocka_unit_test(test_member_returns_before_its_removal),
        cmocka_unit_test(test_removal_of_member_without_node_record),
        cmocka_unit_test(test_late_joiner_removes_dead_member_on_time),
        cmocka_unit_test(test_restarts_do_not_delay_removal),
        cmocka_unit_test(test_restarts_do_not_turn_left_into_dead),
        cmocka_unit_test(test_a_leave_outlasts_the_guess_of_a_new_node),
        cmocka_unit_test(test_a_removal_outlives_the_nodes_that_saw_it),
        cmocka_unit_test(test_state_file_lists_dead_members),
        cmocka_unit_test(test_short_lived_members_leak_nothing),
        cmocka_unit_test(test_removed_members_are_not_added_again),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
