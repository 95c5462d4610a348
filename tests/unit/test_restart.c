/* test_restart.c - announced restarts: how long other nodes wait, and how that could be abused. */
#include "tests/unit/intruder.h"

static struct gossip_node
node_at(const struct cores *c, unsigned observer, unsigned subject)
{
    struct gossip_node n;

    assert_true(gossip_find_node(c->at[observer].g, &c->at[subject].id, &n));
    return n;
}

static bool
all_say_restarting(const struct cores *c, unsigned subject)
{
    for (unsigned i = 0; i < c->count; i++) {
        if (c->at[i].g && i != subject &&
            (!node_at(c, i, subject).restarting || state_at(c, i, subject) != GOSSIP_ALIVE))
            return false;
    }
    return true;
}

static bool
nobody_says_restarting(const struct cores *c, unsigned subject)
{
    for (unsigned i = 0; i < c->count; i++) {
        if (c->at[i].g && i != subject && node_at(c, i, subject).restarting)
            return false;
    }
    return true;
}

static bool
nobody_was_accused(const struct cores *c)
{
    for (unsigned i = 0; i < c->count; i++) {
        if (c->at[i].deaths + c->at[i].suspects > 0)
            return false;
    }
    return true;
}

/* Restart like the real program: announce it, wait until that is done, and stop. */
static void
stop_for_restart(struct cores *c, unsigned i, bool silent)
{
    uint64_t began = c->now_ms;

    assert_false(gossip_restart_announced(c->at[i].g));
    gossip_restart(c->at[i].g, c->now_ms);
    gossip_restart(c->at[i].g, c->now_ms);
    core_drain(c, i);
    while (!gossip_restart_announced(c->at[i].g))
        cores_step(c, began + RESTART_ANNOUNCE_MS);
    assert_in_range(c->now_ms - began, 1, 300);
    assert_true(gossip_self(c->at[i].g).restarting);
    core_kill(c, i, silent);
}

static void
start_again(struct cores *c, unsigned i, uint64_t boot, bool with_disk)
{
    core_new(c, i, boot);
    if (with_disk)
        core_restore(c, i);
    core_join(c, i, i == 0 ? 1 : 0);
}

/* Given  ten nodes
 * When   one announces a restart and returns just in time, with or without its disk
 * Then   all list it as alive and restarting, none suspects it, and finally it is alive at its new
 *        boot */
static void
test_return_within_the_grace_period(void **state)
{
    for (unsigned with_disk = 0; with_disk < 2; with_disk++) {
        struct cores *c = cores_settled(10);

        (void)state;
        stop_for_restart(c, 3, false);
        cores_run(c, 50);
        assert_true(all_say_restarting(c, 3));
        cores_run(c, RESTART_GRACE_MS - 60);
        assert_true(all_say_restarting(c, 3));
        start_again(c, 3, 101, with_disk > 0);
        assert_until(c, nobody_says_restarting, 3, 300);
        assert_until(c, is_settled, 0, 5000);
        assert_int_equal(node_at(c, 0, 3).boot, 101);
        cores_run(c, 20000);
        assert_true(nobody_was_accused(c));
        cores_free(c);
    }
}

/* Given  two nodes, so that no third one can help
 * Then   the result is the same */
static void
test_restart_in_a_mesh_of_two(void **state)
{
    struct cores *c = cores_settled(2);

    (void)state;
    stop_for_restart(c, 1, false);
    cores_run(c, RESTART_GRACE_MS - 20);
    assert_true(all_say_restarting(c, 1));
    start_again(c, 1, 101, true);
    assert_until(c, nobody_says_restarting, 1, 300);
    cores_run(c, 10000);
    assert_true(nobody_was_accused(c));
    assert_int_equal(node_at(c, 0, 1).boot, 101);
    cores_free(c);
}

/* Given  ten nodes
 * When   one announces a restart, and does not return
 * Then   it stays alive for five seconds, and is dead on all nodes within another two, because
 *        failed probes are repeated at once and no suspicion has to time out */
static void
test_node_that_does_not_return_is_dead(void **state)
{
    struct cores *c = cores_settled(10);

    (void)state;
    stop_for_restart(c, 3, false);
    cores_run(c, RESTART_GRACE_MS - 10);
    assert_true(all_say_alive(c, 3));
    assert_until(c, all_say_dead, 3, RESTART_ANNOUNCE_MS + 1500);
    assert_true(nobody_says_restarting(c, 3));
    start_again(c, 3, 101, true);
    assert_until(c, all_know_all, 0, 500);
    cores_free(c);
}

/* The whole host is down, so there are no ICMP errors: after the grace period, it is suspected as
 * usual. */
static void
test_silent_host_is_suspected_after_the_grace_period(void **state)
{
    struct cores *c = cores_settled(5);
    uint64_t took;

    (void)state;
    stop_for_restart(c, 3, true);
    cores_run(c, RESTART_GRACE_MS - 10);
    assert_true(nobody_was_accused(c));
    assert_until(c, some_suspect, 3, RESTART_ANNOUNCE_MS + 20);
    took = cores_until(c, all_say_dead, 3, 60000);
    assert_in_range(took, SUSPECT_MIN_MS / 2, SUSPECT_MIN_MS * SUSPECT_MAX_FACTOR + 10000);
    cores_free(c);
}

/* Given  a restarting node
 * When   another node joins, which did not hear the announcement
 * Then   it knows about the restart, because streams include the mark */
static void
test_joining_node_learns_of_a_restart(void **state)
{
    struct cores *c = cores_settled(5);

    (void)state;
    core_kill(c, 4, false);
    assert_until(c, all_say_dead, 4, 10000);
    stop_for_restart(c, 3, false);
    core_new(c, 4, 101);
    core_join(c, 4, 0);
    cores_run(c, 300);
    assert_true(node_at(c, 4, 3).restarting);
    assert_true(all_say_restarting(c, 3));
    cores_free(c);
}

/* Given  a node that announced a restart and keeps running for a long time
 * Then   all others list it as alive; when it is killed later, there is no second grace
 * period */
static void
test_long_drain_uses_up_the_grace_period(void **state)
{
    struct cores *c = cores_settled(5);

    (void)state;
    gossip_restart(c->at[3].g, c->now_ms);
    core_drain(c, 3);
    cores_run(c, 30000);
    assert_true(all_say_alive(c, 3));
    assert_true(gossip_restart_announced(c->at[3].g));
    assert_true(nobody_was_accused(c));
    cores_run(c, 1000);
    core_kill(c, 3, false);
    assert_until(c, all_say_dead, 3, RESTART_GRACE_MS + 3000);
    cores_free(c);
}

/* Leaving replaces the announced restart. */
static void
test_restarting_node_may_leave(void **state)
{
    struct cores *c = cores_settled(3);

    (void)state;
    gossip_restart(c->at[2].g, c->now_ms);
    core_drain(c, 2);
    cores_run(c, 100);
    gossip_leave(c->at[2].g, c->now_ms);
    assert_false(gossip_self(c->at[2].g).restarting);
    core_drain(c, 2);
    cores_run(c, 300);
    assert_true(all_say_left(c, 2));
    assert_true(nobody_says_restarting(c, 2));
    gossip_restart(c->at[2].g, c->now_ms);
    cores_free(c);
}

/* Given  a node that was killed
 * When   an attacker repeatedly claims, at higher incarnations, that it restarts
 * Then   that counts only once, because there is one grace period per boot */
static void
test_one_grace_period_per_boot(void **state)
{
    struct cores *c = cores_with_intruder(3);
    struct wire_claim lie = {
        .id = c->at[2].id, .state = GOSSIP_ALIVE, .boot = 100, .incarnation = 2, .restarting = true
    };

    (void)state;
    core_kill(c, 2, false);
    intruder_claim(c, 3, 0, &lie);
    cores_run(c, 20);
    assert_true(all_say_restarting(c, 2));
    assert_until(c, all_say_dead, 2, RESTART_ANNOUNCE_MS + RESTART_GRACE_MS + 1500);
    for (lie.incarnation = 3; lie.incarnation < 8; lie.incarnation++) {
        intruder_claim(c, 3, 0, &lie);
        cores_run(c, 5);
        assert_true(nobody_says_restarting(c, 2));
        assert_until(c, all_say_dead, 2, 5000);
    }
    cores_free(c);
}

/* Given  a node that was killed
 * When   an attacker repeatedly claims, at higher boots, that it restarts
 * Then   claims about a boot without a record are ignored */
static void
test_no_grace_period_for_an_invented_boot(void **state)
{
    struct cores *c = cores_with_intruder(3);
    struct wire_claim lie = {
        .id = c->at[2].id, .state = GOSSIP_ALIVE, .boot = 101, .incarnation = 1, .restarting = true
    };

    (void)state;
    core_kill(c, 2, false);
    assert_until(c, all_say_dead, 2, 5000);
    for (; lie.boot < 106; lie.boot++) {
        intruder_claim(c, 3, 0, &lie);
        cores_run(c, 5);
        assert_true(nobody_says_restarting(c, 2));
        assert_until(c, all_say_dead, 2, RESTART_GRACE_MS / 2);
    }
    cores_free(c);
}

/* Given  a live node
 * When   another one is told that it restarts, and cannot reach it until that rumor has ended
 * Then   the node learns of it with the next probe and refutes it */
static void
test_restart_claim_reaches_its_subject(void **state)
{
    struct cores *c = cores_with_intruder(2);
    struct wire_claim lie = {
        .id = c->at[1].id, .state = GOSSIP_ALIVE, .boot = 100, .incarnation = 1, .restarting = true
    };

    (void)state;
    c->cut[0][1] = CUT_UDP;
    intruder_claim(c, 2, 0, &lie);
    cores_run(c, 4000);
    assert_true(node_at(c, 0, 1).restarting);
    assert_true(gs_list_empty(&c->at[0].g->rumors.claims));
    c->cut[0][1] = 0;
    assert_until(c, nobody_says_restarting, 1, 2 * PROBE_MS);
    assert_true(all_say_alive(c, 1));
    assert_int_equal(gossip_self(c->at[1].g).incarnation, 2);
    cores_free(c);
}

/* Given  a live node
 * When   an attacker tells all nodes, including the node itself, that it restarts
 * Then   it refutes that, and is believed */
static void
test_false_restart_claim_is_refuted(void **state)
{
    struct cores *c = cores_with_intruder(3);
    struct wire_claim lie = {
        .id = c->at[1].id, .state = GOSSIP_ALIVE, .boot = 100, .incarnation = 1, .restarting = true
    };

    (void)state;
    intruder_claim(c, 3, 0, &lie);
    intruder_claim(c, 3, 1, &lie);
    cores_run(c, 200);
    assert_true(nobody_says_restarting(c, 1));
    assert_int_equal(node_at(c, 0, 1).incarnation, 2);
    assert_int_equal(gossip_self(c->at[1].g).incarnation, 2);
    cores_free(c);
}

static enum member_merged
hear(struct cores *c, enum gossip_state s, uint32_t incarnation, bool restarting)
{
    struct wire_claim claim = { .id = c->at[2].id,
                                .state = s,
                                .boot = 100,
                                .incarnation = incarnation,
                                .accuser =
                                    s == GOSSIP_ALIVE ? (struct gs_id){ { 0 } } : c->at[1].id,
                                .restarting = restarting };
    enum member_merged m = member_merge(c->at[0].g, c->now_ms, &claim, BY_DATAGRAM);

    gossip_check(c->at[0].g);
    return m;
}

/* Claims in any order. The announcement may arrive after the same claim without the mark, or after
 * a suspicion. During the grace period, claims against the node are ignored. */
static void
test_restart_claims_in_any_order(void **state)
{
    struct cores *c = cores_settled(3);

    (void)state;
    assert_int_equal(hear(c, GOSSIP_ALIVE, 2, false), MEMBER_NEWS);
    assert_int_equal(hear(c, GOSSIP_SUSPECT, 2, false), MEMBER_NEWS);
    assert_int_equal(hear(c, GOSSIP_ALIVE, 2, true), MEMBER_NEWS);
    assert_true(node_at(c, 0, 2).restarting);
    assert_int_equal(state_at(c, 0, 2), GOSSIP_ALIVE);
    assert_int_equal(hear(c, GOSSIP_ALIVE, 2, true), MEMBER_STALE);
    assert_int_equal(hear(c, GOSSIP_SUSPECT, 2, false), MEMBER_STALE);
    assert_int_equal(hear(c, GOSSIP_DEAD, 7, false), MEMBER_STALE);
    assert_int_equal(hear(c, GOSSIP_ALIVE, 2, false), MEMBER_STALE);
    assert_true(node_at(c, 0, 2).restarting);
    /* Its own claims at a later incarnation are accepted. */
    assert_int_equal(hear(c, GOSSIP_ALIVE, 3, false), MEMBER_NEWS);
    assert_false(node_at(c, 0, 2).restarting);
    assert_int_equal(hear(c, GOSSIP_ALIVE, 3, true), MEMBER_NEWS);
    assert_true(node_at(c, 0, 2).restarting);
    /* The grace period has ended, and there is no second one. */
    isolate(c, 2, CUT_ALL);
    core_drain(c, 0);
    cores_run(c, RESTART_ANNOUNCE_MS + RESTART_GRACE_MS + 10);
    assert_false(node_at(c, 0, 2).restarting);
    assert_int_equal(hear(c, GOSSIP_ALIVE, 3, true), MEMBER_STALE);
    cores_free(c);
}

/* A process that stalled for the whole grace period has missed the return of the node. */
static void
test_own_stall_extends_the_grace_period(void **state)
{
    struct cores *c = cores_settled(3);
    struct core *me = &c->at[0];

    (void)state;
    assert_int_equal(hear(c, GOSSIP_ALIVE, 2, true), MEMBER_NEWS);
    member_suspect(me->g, c->now_ms, members_find(&me->g->members, &c->at[2].id));
    assert_int_equal(state_at(c, 0, 2), GOSSIP_ALIVE);
    gossip_tick(me->g, c->now_ms + 60000);
    assert_int_equal(state_at(c, 0, 2), GOSSIP_ALIVE);
    assert_true(node_at(c, 0, 2).restarting);
    cores_free(c);
}

/* Given  a node that has missed all rumors of a restart
 * When   it finds the port closed and asks two others
 * Then   they report the restart, and it does not declare the node dead */
static void
test_helpers_report_a_restart(void **state)
{
    struct cores *c = cores_settled(4);

    (void)state;
    isolate(c, 0, CUT_ALL);
    gossip_restart(c->at[1].g, c->now_ms);
    cores_run(c, 150);
    core_kill(c, 1, false);
    isolate(c, 0, 0);
    gossip_suspect_hint(c->at[0].g, c->now_ms, &c->at[1].id);
    core_drain(c, 0);
    cores_run(c, 100);
    assert_int_equal(c->at[0].deaths, 0);
    cores_free(c);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_helpers_report_a_restart),
        cmocka_unit_test(test_return_within_the_grace_period),
        cmocka_unit_test(test_restart_in_a_mesh_of_two),
        cmocka_unit_test(test_node_that_does_not_return_is_dead),
        cmocka_unit_test(test_silent_host_is_suspected_after_the_grace_period),
        cmocka_unit_test(test_joining_node_learns_of_a_restart),
        cmocka_unit_test(test_long_drain_uses_up_the_grace_period),
        cmocka_unit_test(test_restarting_node_may_leave),
        cmocka_unit_test(test_one_grace_period_per_boot),
        cmocka_unit_test(test_no_grace_period_for_an_invented_boot),
        cmocka_unit_test(test_restart_claim_reaches_its_subject),
        cmocka_unit_test(test_false_restart_claim_is_refuted),
        cmocka_unit_test(test_restart_claims_in_any_order),
        cmocka_unit_test(test_own_stall_extends_the_grace_period),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
