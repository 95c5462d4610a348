/* test_lag.c - how nodes measure that the mesh is short of CPU, and how a new node treats a busy
 * seed. The scenario `starved` of the gossip simulator shows the effect on a whole mesh. */
#include "tests/unit/cores.h"

/* Passes a ping of `sender`, which has a lag of lag_ms, to l. */
static void
hear(struct lag *l, uint64_t now_ms, uint64_t sender, uint64_t lag_ms)
{
    struct wire_packet p = { .has_roots = true, .flags = WIRE_READY };

    lag_announce(&(struct lag){ .own_ms = lag_ms }, &p);
    assert_true(p.flags & WIRE_READY);
    lag_on_packet(l, now_ms, sender, &p);
}

/* Lets so many peers announce this lag that node i goes by it. */
static void
slow_down(struct cores *c, unsigned i, uint64_t lag_ms)
{
    for (uint64_t sender = 1; sender <= LAG_WITNESSES; sender++)
        hear(&c->at[i].g->lag, c->now_ms, sender, lag_ms);
}

static void
test_two_slow_nodes_do_not_slow_down_the_mesh(void **state)
{
    struct lag l = { 0 };

    (void)state;
    for (int i = 0; i < 10; i++) {
        hear(&l, 1000, 1, 6400);
        hear(&l, 1000, 2, 3200);
        hear(&l, 1000, 3, 0);
    }
    assert_int_equal(lag_extend(&l, 500, 4), 500);
    hear(&l, 1000, 4, 1600);
    assert_int_equal(lag_extend(&l, 500, 4), 500 + 4 * 1600);
    assert_int_equal(lag_pause(&l, 500, 4), 500 + 4 * 1000);
    hear(&l, 121000, 3, 0);
    assert_int_equal(lag_of_mesh(&l), 0);
}

static void
test_one_stall_counts_little_but_several_count_fully(void **state)
{
    struct lag l = { 0 };
    uint64_t now_ms = 60000;

    (void)state;
    lag_on_timer(&l, now_ms, now_ms - 4);
    assert_int_equal(lag_of_mesh(&l), 0);
    lag_on_timer(&l, now_ms, now_ms - 30000);
    assert_int_equal(lag_of_mesh(&l), 50);
    for (int i = 0; i < 4; i++) {
        now_ms += 2000;
        lag_on_timer(&l, now_ms, now_ms - 2000);
    }
    assert_int_equal(lag_of_mesh(&l), 2000);
}

static void
test_a_handshake_does_not_grow(void **state)
{
    struct wire_packet p = { .challenge = 1, .probe.type = WIRE_ACK };

    (void)state;
    lag_announce(&(struct lag){ .own_ms = 1000 }, &p);
    assert_int_equal(p.flags, 0);
}

/* Given  a new node with two seeds that never respond: the host of one accepts connections, and
 *        that of the other refuses them
 * When   it tries to join for two minutes
 * Then   it rarely contacts the first, but keeps contacting the second every second or two */
static void
test_a_busy_seed_is_asked_less_often_than_one_that_is_down(void **state)
{
    struct cores *c = cores_new(3);
    struct gs_addr seeds[] = { core_address(1), core_address(2) };
    struct gossip_action a;
    struct gossip *g;
    unsigned to_busy = 0, to_down = 0;

    (void)state;
    core_new(c, 0, 1);
    g = c->at[0].g;
    gossip_join(g, 1000, seeds, GS_COUNT(seeds));
    for (uint64_t now_ms = 1000; now_ms < 121000; now_ms++) {
        if (now_ms >= gossip_deadline_ms(g))
            gossip_tick(g, now_ms);
        while (gossip_next_action(g, &a)) {
            bool is_busy = gs_addr_eq(&a.address, &seeds[0]);

            if (a.type == GOSSIP_SEND || a.type == GOSSIP_STREAM_OPEN)
                (*(is_busy ? &to_busy : &to_down))++;
            if (a.type == GOSSIP_STREAM_OPEN && is_busy)
                gossip_stream_opened(g, now_ms, a.stream);
            else if (a.type == GOSSIP_STREAM_OPEN)
                gossip_stream_closed(g, now_ms, a.stream, true);
        }
    }
    assert_in_range(to_down, 120, 260);
    assert_in_range(to_busy, 5, 30);
    cores_free(c);
}

/* Given  a node whose peers all announce a lag of seconds
 * When   it announces a restart
 * Then   they hear of it at once, because it stops announcing after RESTART_ANNOUNCE_MS */
static void
test_lag_does_not_delay_news_about_the_node_itself(void **state)
{
    struct cores *c = cores_settled(3);
    struct gossip_node n;

    (void)state;
    slow_down(c, 0, 4000);
    gossip_restart(c->at[0].g, c->now_ms);
    cores_run(c, 50);
    assert_true(gossip_find_node(c->at[1].g, &c->at[0].id, &n));
    assert_true(n.restarting);
    cores_free(c);
}

/* A slow node has to refute suspicions often. If that lowered its lag, its peers would lose their
 * patience just when it needs it. */
static void
test_refuting_does_not_lower_the_lag(void **state)
{
    struct cores *c = cores_settled(3);
    struct gossip *g = c->at[0].g;

    (void)state;
    core_tick(c, 0);
    g->lag = (struct lag){ .own_ms = 4000, .faded_ms = c->now_ms };
    rumor_own(g, c->now_ms);
    core_tick(c, 0);
    assert_int_equal(g->rumors.sent_ms, c->now_ms);
    assert_int_equal(g->lag.own_ms, 4000);
    cores_free(c);
}

static bool
is_ready(const struct cores *c, unsigned i)
{
    return gossip_is_ready(c->at[i].g);
}

/* Restarts a node that has policy on its disk and cannot reach its seed. Only one
 * packet of a ready peer with other policy arrives. Returns how long the node then waits before it
 * serves its own policy. */
static uint64_t
wait_after_restart_ms(uint64_t lag_ms, uint64_t seed_wait_ms)
{
    struct cores *c = cores_settled(2);
    const uint64_t other_roots[WIRE_CLASSES] = { 0 };
    uint64_t ms;

    (void)core_put(c, 1, "k", GS_SLICE("old"), false);
    core_kill(c, 1, true);
    isolate(c, 1, CUT_ALL);
    core_new(c, 1, 200);
    core_restore(c, 1);
    core_join(c, 1, 0);
    slow_down(c, 1, lag_ms);
    seeds_waited(c->at[1].g, c->now_ms, &c->at[0].address, seed_wait_ms);
    readiness_heard(c->at[1].g, c->now_ms, WIRE_READY | WIRE_POLICY, other_roots);
    ms = cores_until(c, is_ready, 1, 120000);
    cores_free(c);
    return ms;
}

/* Given  a restarted node that has heard once from a ready peer
 * When   lag or a busy seed makes it ask less often
 * Then   it waits longer for that peer */
static void
test_a_slow_node_waits_longer_for_a_ready_peer(void **state)
{
    (void)state;
    assert_int_equal(wait_after_restart_ms(0, 0), 2 * READY_WAIT_MS);
    assert_int_equal(wait_after_restart_ms(4000, 0), 2 * READY_WAIT_MS + 16 * 1000);
    assert_int_equal(wait_after_restart_ms(0, 3000), 2 * READY_WAIT_MS + 4 * 3000);
}

static bool
suspects_two(const struct cores *c, unsigned i)
{
    return c->at[i].g->members.by_state[GOSSIP_SUSPECT] == 2;
}

/* Given  a node that suspects two members
 * When   one suspicion is confirmed so late that its shortened timeout has already passed
 * Then   that member is dead at once, and the other suspicion keeps its deadline */
static void
test_a_late_confirmation_is_no_stall(void **state)
{
    struct cores *c = cores_settled(3);
    struct gossip *g = c->at[0].g;
    struct member *one = members_find(&g->members, &c->at[1].id);
    struct member *other = members_find(&g->members, &c->at[2].id);
    uint64_t one_ms, other_ms;

    (void)state;
    core_kill(c, 1, true);
    core_kill(c, 2, true);
    assert_until(c, suspects_two, 0, 20000);
    one_ms = one->suspicion->deadline_ms;
    other_ms = other->suspicion->deadline_ms;
    cores_run(c, (one_ms < other_ms ? one_ms : other_ms) - 1 - c->now_ms);
    for (unsigned i = 0; i < SUSPECT_CONFIRMATIONS; i++)
        member_confirm(g, c->now_ms, one, &c->at[3 + i].id);
    core_tick(c, 0);
    assert_int_equal(counters(c, 0).stalls, 0);
    assert_int_equal(state_at(c, 0, 1), GOSSIP_DEAD);
    assert_int_equal(other->suspicion->deadline_ms, other_ms);
    cores_free(c);
}

/* Given  a mesh with a lag of seconds, in which a process is killed
 * When   the evidence that its ports are closed takes a second to arrive
 * Then   the death check is still waiting for it, so no suspicion has to time out */
static void
test_a_death_check_waits_longer_under_lag(void **state)
{
    struct cores *c = cores_settled(3);

    (void)state;
    slow_down(c, 0, 4000);
    slow_down(c, 1, 4000);
    cores_run(c, 2000); /* the next probes, which could also find the death, are now far away */
    core_kill(c, 2, false);
    gossip_unreachable(c->at[0].g, c->now_ms, &c->at[2].address);
    core_drain(c, 0);
    for (int hop = 0; hop < 4; hop++) { /* to the helper, to the closed port, and back */
        assert_int_equal(state_at(c, 0, 2), GOSSIP_ALIVE);
        c->mail[c->first].at_ms = c->now_ms + 250; /* all other messages queue behind this one */
        cores_run(c, 250);
    }
    assert_int_equal(state_at(c, 0, 2), GOSSIP_DEAD);
    cores_free(c);
}

/* Runs time until node 0 has declared node 2 dead, but for at most two minutes. Every timer fires
 * late_ms late. Returns how long that took. */
static uint64_t
run_late_until_death(struct cores *c, uint64_t late_ms)
{
    uint64_t start_ms = c->now_ms, tick_ms[2] = { 0 };

    while (state_at(c, 0, 2) != GOSSIP_DEAD && c->now_ms < start_ms + 120000) {
        c->now_ms++;
        while (c->first < c->last && c->mail[c->first].at_ms <= c->now_ms) {
            struct letter l = c->mail[c->first++];

            cores_deliver(c, &l);
            free(l.bytes);
        }
        for (unsigned i = 0; i < GS_COUNT(tick_ms); i++) {
            if (tick_ms[i] < c->now_ms && gossip_deadline_ms(c->at[i].g) <= c->now_ms)
                tick_ms[i] = c->now_ms + late_ms;
            if (tick_ms[i] == c->now_ms)
                core_tick(c, i);
        }
    }
    return c->now_ms - start_ms;
}

/* Given  nodes whose timers all fire half a second late
 * When   the host of another node loses power
 * Then   they declare it dead, because a lag that lasts does not count as a series of stalls */
static void
test_a_lasting_lag_does_not_hide_a_death(void **state)
{
    struct cores *c = cores_settled(3);

    (void)state;
    core_kill(c, 2, true);
    assert_in_range(run_late_until_death(c, 500), 10000, 90000);
    assert_int_equal(state_at(c, 0, 1), GOSSIP_ALIVE);
    cores_free(c);
}

#define LONG_PAUSE_MS 16000

/* Suppose that an exchange has just left a difference, so that a long pause begins. The node sends
 * its last rumor flood_ms after that moment, or before it if flood_ms is negative. Returns when it
 * begins the next exchange. */
static uint64_t
next_exchange_ms(int64_t flood_ms)
{
    struct cores *c = cores_settled(2);
    struct gossip *g = c->at[0].g;
    const uint64_t other_roots[WIRE_CLASSES] = { 1 };
    uint64_t start_ms = c->now_ms, ms = 0;

    g->syncs.begun_ms = start_ms;
    g->syncs.pause_ms = LONG_PAUSE_MS;
    g->syncs.digest_due_ms = start_ms + LONG_PAUSE_MS;
    while (g->syncs.begun_ms == start_ms && ms < 2 * LONG_PAUSE_MS) {
        ms += 100;
        g->rumors.sent_ms = start_ms + (uint64_t)((int64_t)ms < flood_ms ? (int64_t)ms : flood_ms);
        sync_roots(g, start_ms + ms, &c->at[1].address, other_roots);
    }
    cores_free(c);
    return ms;
}

/* Given  a long pause between exchanges, because they have left a difference
 * When   a flood of news has ended since the last exchange began
 * Then   an eighth of the pause is enough, but not if the difference had another cause */
static void
test_the_end_of_a_flood_shortens_the_pause_between_exchanges(void **state)
{
    (void)state;
    assert_int_equal(next_exchange_ms(500), LONG_PAUSE_MS / 8);
    assert_int_equal(next_exchange_ms(5000), 6000); /* after a second without rumors */
    assert_int_equal(next_exchange_ms(2 * LONG_PAUSE_MS), LONG_PAUSE_MS);
    assert_int_equal(next_exchange_ms(-2000), LONG_PAUSE_MS);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_two_slow_nodes_do_not_slow_down_the_mesh),
        cmocka_unit_test(test_one_stall_counts_little_but_several_count_fully),
        cmocka_unit_test(test_a_handshake_does_not_grow),
        cmocka_unit_test(test_a_busy_seed_is_asked_less_often_than_one_that_is_down),
        cmocka_unit_test(test_lag_does_not_delay_news_about_the_node_itself),
        cmocka_unit_test(test_refuting_does_not_lower_the_lag),
        cmocka_unit_test(test_a_slow_node_waits_longer_for_a_ready_peer),
        cmocka_unit_test(test_a_late_confirmation_is_no_stall),
        cmocka_unit_test(test_a_death_check_waits_longer_under_lag),
        cmocka_unit_test(test_a_lasting_lag_does_not_hide_a_death),
        cmocka_unit_test(test_the_end_of_a_flood_shortens_the_pause_between_exchanges),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
