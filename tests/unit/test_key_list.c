/* test_key_list.c - a node replaces its tombstones with the list of its live records. Node 1 is the
 * owner in all tests. */
#include "tests/unit/cores.h"

#define OWNER 1
#define LISTED_MS (KEY_LIST_AFTER_MS + 10000)

static bool
has(const struct cores *c, unsigned i, const char *key)
{
    struct gossip_record r;

    return gossip_find(c->at[i].g, GOSSIP_OWNER, &c->at[OWNER].id, gs_slice_str(key), &r) &&
           !r.tombstone;
}

static size_t
tombstones(const struct cores *c, unsigned i)
{
    return c->at[i].g->records.store.use[GOSSIP_OWNER].tombstones;
}

static struct cores *
begin(void)
{
    struct cores *c = cores_settled(3);

    core_put_own(c, OWNER, "stays", "v");
    core_put_own(c, OWNER, "goes", "v");
    cores_run(c, 1000);
    return c;
}

static void
end(struct cores *c)
{
    cores_run(c, LISTED_MS);
    for (unsigned i = 0; i < c->count; i++)
        assert_true(!c->at[i].g || (has(c, i, "stays") && !has(c, i, "goes") && !tombstones(c, i)));
    assert_true(roots_equal(c, 0));
    cores_free(c);
}

static void
start_again(struct cores *c, unsigned i, unsigned seed)
{
    core_new(c, i, 101);
    core_restore(c, i);
    core_join(c, i, seed);
}

/* Gives node 0 a record in the owner's name. Returns false if it is refused. */
static bool
give(struct cores *c, uint16_t kind, const char *key, uint64_t sequence, struct gs_slice value)
{
    struct wire_record w = { .r = { .class = GOSSIP_OWNER,
                                    .kind = kind,
                                    .key = gs_slice_str(key),
                                    .value = value,
                                    .version = { 100, sequence, c->at[OWNER].id } } };
    struct version *v;
    bool is_taken;

    assert_int_equal(version_make(&w, &v), GS_E_OK);
    is_taken = gossip_merge_record(c->at[0].g, c->now_ms, cores_wall(c), BY_DATAGRAM, v->r.bytes);
    version_free(v);
    return is_taken;
}

static void
many_tombstones_go_early_without_a_new_boot(void **state)
{
    struct cores *c = begin();
    char key[16];

    (void)state;
    core_put_own(c, OWNER, "goes", NULL);
    for (unsigned i = 0; i < OWN_TOMBSTONES_MAX; i++) {
        (void)snprintf(key, sizeof(key), "pod%u", i);
        core_put_own(c, OWNER, key, NULL);
    }
    cores_run(c, 10000);
    assert_int_equal(tombstones(c, 0), 0);
    assert_int_equal(c->at[OWNER].g->records.boot, 100);
    end(c);
}

static void
an_old_disk_revives_nothing_of_a_dead_owner(void **state)
{
    struct cores *c = begin();
    size_t events[3];

    (void)state;
    core_kill(c, 2, false);
    core_put_own(c, OWNER, "goes", NULL);
    cores_run(c, LISTED_MS);
    assert_int_equal(tombstones(c, 0), 0);
    core_kill(c, OWNER, false);
    start_again(c, 2, 0);
    assert_true(has(c, 2, "goes"));
    events[0] = c->at[0].records;
    events[2] = c->at[2].records;
    cores_run(c, 10000);
    assert_int_equal(c->at[0].records, events[0]);
    assert_int_equal(c->at[2].records, events[2] + 1); /* the deletion */
    end(c);
}

static void
an_old_disk_gives_the_owner_no_new_boot(void **state)
{
    struct cores *c = begin();

    (void)state;
    core_kill(c, 2, false);
    core_put_own(c, OWNER, "goes", NULL);
    cores_run(c, LISTED_MS);
    start_again(c, 2, OWNER);
    cores_run(c, 10000);
    assert_int_equal(c->at[OWNER].g->records.boot, 100);
    end(c);
}

static void
a_new_process_replaces_the_former_list(void **state)
{
    struct cores *c = begin();

    (void)state;
    core_put_own(c, OWNER, "goes", NULL);
    cores_run(c, LISTED_MS);
    core_kill(c, OWNER, false);
    start_again(c, OWNER, 0);
    core_put_own(c, OWNER, "stays", "v");
    for (int ms = 0; ms < 5000; ms++) {
        cores_run(c, 1);
        assert_true(has(c, 0, "keys") && has(c, 0, "stays"));
    }
    assert_true(roots_equal(c, 0));
    end(c);
}

static void
a_new_boot_keeps_a_key_that_the_former_list_lacks(void **state)
{
    struct cores *c = begin();

    (void)state;
    core_put_own(c, OWNER, "goes", NULL);
    cores_run(c, LISTED_MS);
    core_put_own(c, OWNER, "added", "v");
    self_exceed(c->at[OWNER].g, c->now_ms, 100);
    cores_run(c, 5000);
    assert_true(has(c, 0, "added") && has(c, OWNER, "added"));
    end(c);
}

static void
the_owner_corrects_a_forged_list(void **state)
{
    struct cores *c = begin();

    (void)state;
    core_put_own(c, OWNER, "goes", NULL);
    assert_false(give(c, GOSSIP_KIND_KEY_LIST, "keys", 1000, GS_SLICE("7 bytes")));
    assert_false(give(c, GOSSIP_KIND_KEY_LIST, "keys", 1000, GS_SLICE("unsorted_entries")));
    assert_true(give(c, GOSSIP_KIND_KEY_LIST, "keys", 1000, GS_SLICE("")));
    assert_true(has(c, 0, "node") && !has(c, 0, "stays"));
    cores_run(c, 5000);
    assert_true(has(c, 0, "stays"));
    end(c);
}

static void
a_list_frees_a_full_quota(void **state)
{
    struct cores *c = begin();
    unsigned count = 0;
    char key[16];

    (void)state;
    do
        (void)snprintf(key, sizeof(key), "pod%u", count++);
    while (count <= OWNER_RECORDS_MAX && give(c, CORES_KIND, key, 50, GS_SLICE("v")));
    assert_true(count < OWNER_RECORDS_MAX);
    assert_false(give(c, GOSSIP_KIND_KEY_LIST, "keys", 1, GS_SLICE("")));   /* it frees nothing */
    c->at[0].g->records.store.use[GOSSIP_OWNER].bytes += RECORDS_BYTES_MAX; /* and a full store */
    assert_true(give(c, GOSSIP_KIND_KEY_LIST, "keys", 51, GS_SLICE("")));
    c->at[0].g->records.store.use[GOSSIP_OWNER].bytes -= RECORDS_BYTES_MAX;
    assert_false(has(c, 0, "pod0"));
    cores_free(c);
}

/* The list leaves a tombstone with its own version, until the deletion is reported. Some of the
 * values lose against that tombstone. */
static void
a_record_with_the_version_of_the_list_leaves_no_tombstone(void **state)
{
    struct cores *c = begin();

    (void)state;
    core_kill(c, OWNER, false);
    for (uint64_t n = 1000; n < 1040; n += 2) {
        assert_true(give(c, CORES_KIND, "k", n, GS_SLICE("v")));
        assert_true(give(c, GOSSIP_KIND_KEY_LIST, "keys", n + 1, GS_SLICE("")));
        (void)give(c, CORES_KIND, "k", n + 1, gs_slice(&n, sizeof(n)));
        cores_run(c, 1000);
        assert_int_equal(tombstones(c, 0), 0);
    }
    cores_free(c);
}

static void
a_node_that_leaves_leaves_no_tombstones(void **state)
{
    struct cores *c = begin();

    (void)state;
    gossip_leave(c->at[OWNER].g, c->now_ms);
    core_drain(c, OWNER);
    cores_run(c, 5000);
    assert_true(!has(c, 0, "stays") && tombstones(c, 0) == 0);
    cores_free(c);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(many_tombstones_go_early_without_a_new_boot),
        cmocka_unit_test(an_old_disk_revives_nothing_of_a_dead_owner),
        cmocka_unit_test(an_old_disk_gives_the_owner_no_new_boot),
        cmocka_unit_test(a_new_process_replaces_the_former_list),
        cmocka_unit_test(a_new_boot_keeps_a_key_that_the_former_list_lacks),
        cmocka_unit_test(the_owner_corrects_a_forged_list),
        cmocka_unit_test(a_list_frees_a_full_quota),
        cmocka_unit_test(a_record_with_the_version_of_the_list_leaves_no_tombstone),
        cmocka_unit_test(a_node_that_leaves_leaves_no_tombstones),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
