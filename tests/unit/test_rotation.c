/* test_rotation.c - key records that a hostile member forges. tests/sim/node/trust.c has the
 * honest ones. */
#include "mesh/identity/keychain.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include <gossamer/gossip.h>

enum { SELF, FRIEND, FOE, ALIAS, NODES }; /* only FOE knows of ALIAS */

#define KEY(number) ((const uint8_t[CRYPTO_KEY_BYTES]){ number })

static struct crypto_node_key nodes[NODES];
static struct keychain chain;

static int
setup(void **state)
{
    (void)state;
    chain.self = &nodes[SELF];
    keychain_set_file(&chain, 1, 1, &(struct crypto_keyring){ .count = 1 });
    for (unsigned i = 0; i < NODES; i++) {
        nodes[i].seed[0] = (uint8_t)i;
        crypto_node_key_derive(&nodes[i]);
    }
    for (unsigned i = FRIEND; i <= FOE; i++) {
        struct holder *h = holders_put(&chain, &nodes[i].id);

        h->member.listing = TRUST_LISTED;
        h->in_gossip = true;
    }
    return 0;
}

static int
teardown(void **state)
{
    (void)state;
    keychain_fini(&chain);
    return 0;
}

static int
compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, GS_ID_BYTES);
}

/* A record for KEY(9) that lists the id zero, the writer, and all nodes but FRIEND. True: its
 * key was taken. */
static bool
handout(unsigned writer, struct gs_digest ancestor, struct gs_digest ban_key)
{
    struct gs_id ids[] = {
        { { 0 } }, nodes[SELF].id, nodes[FOE].id, nodes[ALIAS].id, nodes[FRIEND].id
    };
    size_t count = GS_COUNT(ids) - (writer != FRIEND);
    struct key_handout o = { .key = KEY(9) };
    struct key_record r = { .number = UINT64_MAX,
                            .key = key_record_hash(o.key),
                            .ban_key = ban_key,
                            .ancestors = gs_slice(&ancestor, sizeof(ancestor)),
                            .members = gs_slice(ids, count * GS_ID_BYTES) };
    struct gs_buf bytes;

    qsort(ids, count, GS_ID_BYTES, compare_ids);
    gs_buf_init(&bytes, 4096);
    key_record_write(&r, &nodes[writer], &bytes);
    assert_int_equal(key_record_read(gs_buf_slice(&bytes), &o.record), GS_E_OK);
    rotation_take(&chain, 1, 1, &nodes[FRIEND].id, &o);
    bytes.ptr[30] ^= 1;
    assert_int_equal(key_record_read(gs_buf_slice(&bytes), &o.record), GS_E_MALFORMED);
    gs_buf_fini(&bytes);
    return gs_digest_eq(&chain.keys[0].hash, &r.key);
}

static void
ban_foe(void)
{
    holders_find(&chain, &nodes[FOE].id)->member.listing = TRUST_BANNED;
    rotation_write(&chain, 1, 1, KEY(1));
}

static void
assert_only_friend_is_listed(void)
{
    assert_int_equal(holders_listed(&chain), 1);
    assert_true(key_record_lists(chain.record.members, &nodes[FRIEND].id));
    assert_int_equal(chain.record.members.len, 2 * GS_ID_BYTES);
}

static void
nothing_that_a_banned_node_knows_undoes_its_ban(void **state)
{
    struct gs_digest known[] = {
        { { 0 } }, { { 0 } }, key_record_hash(KEY(0)), key_record_hash(KEY(9))
    };

    (void)state;
    ban_foe();
    known[1] = chain.keys[0].share.fingerprint;
    for (unsigned writer = FRIEND; writer < NODES; writer++) {
        for (size_t i = 0; i < 3 * GS_COUNT(known); i++)
            assert_false(handout(writer, known[i / GS_COUNT(known)], known[i % GS_COUNT(known)]));
    }
    assert_only_friend_is_listed();
}

static void
a_member_cannot_prepare_for_its_ban(void **state)
{
    (void)state;
    assert_true(handout(FOE, chain.keys[0].hash, chain.record.ban_key));
    assert_null(holders_find(&chain, &(struct gs_id){ { 0 } }));
    holders_find(&chain, &nodes[FRIEND].id)->member.listing = TRUST_LISTED; /* by `keys export` */
    ban_foe();
    assert_only_friend_is_listed();
}

static void
a_ban_wins_against_a_rotation_that_does_not_list_its_writer(void **state)
{
    (void)state;
    rotation_write(&chain, 1, 1, KEY(1));
    assert_true(handout(ALIAS, key_record_hash(KEY(0)), key_record_hash(KEY(9))));
    assert_int_equal(holders_find(&chain, &nodes[FRIEND].id)->member.listing, TRUST_UNLISTED);
    assert_true(chain.revoking);
}

static void
a_retired_key_never_returns(void **state)
{
    (void)state;
    keychain_install(&chain, 1, 1, KEY(9));
    rotation_write(&chain, 1, 1, KEY(1));
    chain.record.ancestors.len = 0; /* as if a node that joined later had written it */
    assert_false(handout(FRIEND, key_record_hash(KEY(0)), key_record_hash(KEY(9))));
}

static void
an_absent_member_is_listed_for_90_days(void **state)
{
    (void)state;
    holders_on_forgotten(&chain,
                         &(struct gossip_node){ .id = nodes[FOE].id, .state = GOSSIP_DEAD });
    for (int hour = 0; hour < 90 * 24; hour++)
        holders_on_hour(&chain);
    assert_int_equal(holders_listed(&chain), 2);
    holders_on_hour(&chain);
    assert_int_equal(holders_listed(&chain), 1);
}

static void
a_member_that_a_plain_rotation_does_not_list_gets_no_key_here(void **state)
{
    (void)state;
    assert_true(handout(FOE, chain.keys[0].hash, chain.record.ban_key));
    assert_int_equal(holders_find(&chain, &nodes[FRIEND].id)->member.listing, TRUST_UNLISTED);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int
main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(nothing_that_a_banned_node_knows_undoes_its_ban),
        TEST(a_member_cannot_prepare_for_its_ban),
        TEST(a_ban_wins_against_a_rotation_that_does_not_list_its_writer),
        TEST(a_retired_key_never_returns),
        TEST(a_member_that_a_plain_rotation_does_not_list_gets_no_key_here),
        TEST(an_absent_member_is_listed_for_90_days),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
