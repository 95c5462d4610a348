/* test_floor.c - a deletion of policy holds when a node returns, with or without its tombstone. */
#include "tests/unit/cores.h"

#include "gossip/sync/floor.h"

#define DAY_MS (24 * UINT64_C(3600000))

enum { FIRST, AWAY, HEIR, NEW, NODES };
enum holding { ABSENT, DELETED, DOUBTFUL, LIVE };

static enum holding
holding(const struct cores *c, unsigned i, const char *key)
{
    struct store_key k = { .class = GOSSIP_OPERATOR, .key = gs_slice_str(key) };
    const struct record *r = store_find(&c->at[i].g->records.store, &k);

    if (!r)
        return ABSENT;
    return r->current->r.tombstone ? DELETED : record_is_doubtful(r) ? DOUBTFUL : LIVE;
}

static void
start(struct cores *c, unsigned i, unsigned seed)
{
    core_new(c, i, 100 + c->at[i].life);
    core_restore(c, i);
    core_join(c, i, seed);
}

/* Lets two minutes pass, after which the nodes must agree, and must have stopped to send news. */
static void
settle(struct cores *c)
{
    cores_run(c, 120000);
    assert_true(roots_equal(c, 0));
    for (unsigned i = 0; i < NODES; i++)
        assert_true(!c->at[i].g || (gossip_is_ready(c->at[i].g) && counters(c, i).rumors == 0));
}

static void
delete_many(struct cores *c, unsigned at, unsigned count, uint64_t ahead_ms)
{
    struct gossip_put_result result;
    char key[32];

    for (unsigned i = 0; i < 2 * count; i++) {
        struct gossip_op op = { .kind = CORES_KIND, .value = GS_SLICE("v"), .remove = i % 2 };

        (void)snprintf(key, sizeof(key), "junk%u-%u", at, i / 2);
        op.key = gs_slice_str(key);
        assert_int_equal(
            gossip_put(c->at[at].g, c->now_ms, cores_wall(c) + ahead_ms, &op, 1, &result, NULL),
            GS_E_OK);
    }
    core_drain(c, at);
}

/* While AWAY is off, "allow" is deleted, "deny" is created, and more deletions follow. After 100
 * days, HEIR replaces FIRST. */
static struct cores *
after_absence(unsigned deletions)
{
    struct cores *c = cores_new(NODES);

    start(c, FIRST, AWAY);
    start(c, AWAY, FIRST);
    settle(c);
    (void)core_put(c, FIRST, "stays", GS_SLICE("v"), false);
    (void)core_put(c, FIRST, "allow", GS_SLICE("v"), false);
    settle(c);
    core_kill(c, AWAY, false);
    (void)core_put(c, FIRST, "deny", GS_SLICE("v"), false);
    (void)core_put(c, FIRST, "allow", GS_SLICE_NONE, true);
    cores_run(c, 60000);
    delete_many(c, FIRST, deletions, 0);
    c->now_ms += 100 * DAY_MS;
    cores_run(c, 5000);
    core_kill(c, FIRST, false); /* the deletion must also outlive a restart */
    start(c, FIRST, HEIR);
    cores_run(c, 10000);
    start(c, HEIR, FIRST);
    settle(c);
    core_kill(c, FIRST, false);
    return c;
}

static void
a_tombstone_outlives_months_and_machines(void **state)
{
    struct cores *c = after_absence(TOMBSTONES_MIN - 1);

    (void)state;
    start(c, AWAY, HEIR);
    settle(c);
    assert_int_equal(holding(c, AWAY, "allow"), DELETED);
    cores_free(c);
}

/* NEW starts at the same time as AWAY, and at first reaches only that node. */
static struct cores *
with_doubt(void)
{
    struct cores *c = after_absence(TOMBSTONES_MIN);

    cut(c, AWAY, HEIR, CUT_ALL);
    start(c, AWAY, HEIR);
    start(c, NEW, AWAY);
    cores_run(c, 100);
    cut(c, AWAY, HEIR, 0);
    sync_now(c->at[AWAY].g, c->now_ms, &c->at[HEIR].address);
    core_drain(c, AWAY);
    settle(c);
    for (unsigned i = AWAY; i < NODES; i++) {
        assert_int_equal(holding(c, i, "allow"), i == AWAY ? DOUBTFUL : ABSENT);
        assert_int_equal(holding(c, i, "stays"), LIVE);
        assert_int_equal(holding(c, i, "deny"), LIVE);
    }
    return c;
}

static void
a_doubt_lasts_over_a_restart_until_the_object_is_deleted(void **state)
{
    struct cores *c = with_doubt();

    (void)state;
    core_kill(c, AWAY, false);
    start(c, AWAY, HEIR);
    assert_int_equal(holding(c, AWAY, "allow"), DOUBTFUL);
    settle(c);
    (void)core_put(c, AWAY, "allow", GS_SLICE_NONE, true);
    settle(c);
    assert_int_equal(holding(c, NEW, "allow"), DELETED);
    cores_free(c);
}

static void
a_doubtful_object_can_be_applied_again_on_any_node(void **state)
{
    (void)state;
    for (unsigned at = AWAY; at <= HEIR; at++) {
        struct cores *c = with_doubt();

        (void)core_put(c, at, "allow", GS_SLICE("v"), false);
        settle(c);
        for (unsigned i = AWAY; i < NODES; i++)
            assert_int_equal(holding(c, i, "allow"), LIVE);
        cores_free(c);
    }
}

/* Two nodes get the deletions in different orders. Even those of a clock that is years ahead must
 * not make anyone refuse a new object. */
static void
all_nodes_keep_the_same_tombstones(void **state)
{
    (void)state;
    for (uint64_t years = 0; years <= 10; years += 10) {
        struct cores *c = cores_new(NODES);

        start(c, FIRST, HEIR);
        start(c, HEIR, FIRST);
        settle(c);
        delete_many(c, FIRST, TOMBSTONES_MIN + 10, years * 365 * DAY_MS);
        delete_many(c, HEIR, 100, 0);
        settle(c);
        assert_int_equal(counters(c, HEIR).tombstones, TOMBSTONES_MIN);
        cores_run(c, HLC_AHEAD_MS);
        (void)core_put(c, HEIR, "new", GS_SLICE("v"), false);
        settle(c);
        assert_int_equal(holding(c, FIRST, "new"), LIVE);
        cores_free(c);
    }
}

static void
a_floor_of_a_limited_node_or_in_the_future_is_ignored(void **state)
{
    struct wire_packet p = { .floor_hlc = UINT64_C(1000) << 16 };

    (void)state;
    assert_int_equal(floor_of_peer(&(struct source){ .role = ROLE_FULL }, &p, 1000), p.floor_hlc);
    assert_int_equal(floor_of_peer(&(struct source){ .role = ROLE_FULL }, &p, 999), 0);
    assert_int_equal(floor_of_peer(&(struct source){ .role = ROLE_LIMITED }, &p, 1000), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_tombstone_outlives_months_and_machines),
        cmocka_unit_test(a_doubt_lasts_over_a_restart_until_the_object_is_deleted),
        cmocka_unit_test(a_doubtful_object_can_be_applied_again_on_any_node),
        cmocka_unit_test(all_nodes_keep_the_same_tombstones),
        cmocka_unit_test(a_floor_of_a_limited_node_or_in_the_future_is_ignored),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
