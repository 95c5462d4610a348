/* test_rotation.c - key records that a hostile member forges. tests/sim/node/trust.c has the
 * honest ones. It also tests a damaged keys.state, a changed key file, and full tables. */
#include "mesh/node/identity/keychain.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include <gossamer/gossip.h>
#include <gossamer/limits/gossip.h>

#include "mesh/node/host/state.h"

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
        struct recipient *h = recipients_put(&chain, &nodes[i].id);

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
bundle(unsigned writer, struct gs_digest ancestor, struct gs_digest ban_key)
{
    struct gs_id ids[] = {
        { { 0 } }, nodes[SELF].id, nodes[FOE].id, nodes[ALIAS].id, nodes[FRIEND].id
    };
    size_t count = GS_COUNT(ids) - (writer != FRIEND);
    struct key_bundle o = { .key = KEY(9) };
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
    recipients_find(&chain, &nodes[FOE].id)->member.listing = TRUST_BANNED;
    rotation_write(&chain, 1, 1, KEY(1));
}

static void
assert_only_friend_is_listed(void)
{
    assert_int_equal(recipients_listed(&chain), 1);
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
            assert_false(bundle(writer, known[i / GS_COUNT(known)], known[i % GS_COUNT(known)]));
    }
    assert_only_friend_is_listed();
}

static void
a_member_cannot_prepare_for_its_ban(void **state)
{
    (void)state;
    assert_true(bundle(FOE, chain.keys[0].hash, chain.record.ban_key));
    assert_null(recipients_find(&chain, &(struct gs_id){ { 0 } }));
    recipients_find(&chain, &nodes[FRIEND].id)->member.listing =
        TRUST_LISTED; /* by `keys export` */
    ban_foe();
    assert_only_friend_is_listed();
}

static void
a_ban_wins_against_a_rotation_that_does_not_list_its_writer(void **state)
{
    (void)state;
    rotation_write(&chain, 1, 1, KEY(1));
    assert_true(bundle(ALIAS, key_record_hash(KEY(0)), key_record_hash(KEY(9))));
    assert_int_equal(recipients_find(&chain, &nodes[FRIEND].id)->member.listing, TRUST_UNLISTED);
    assert_true(chain.revoking);
}

static void
a_retired_key_never_returns(void **state)
{
    (void)state;
    keychain_install(&chain, 1, 1, KEY(9));
    rotation_write(&chain, 1, 1, KEY(1));
    chain.record.ancestors.len = 0; /* as if a node that joined later had written it */
    assert_false(bundle(FRIEND, key_record_hash(KEY(0)), key_record_hash(KEY(9))));
}

static void
a_member_with_unreadable_metadata_is_far(void **state)
{
    struct gossip_node n = { .id = nodes[FRIEND].id, .state = GOSSIP_ALIVE };
    struct trust *t = trust_new(1);

    (void)state;
    t->place = site_place_of(GS_SLICE(""), 0);
    for (int is_damaged = 0; is_damaged < 2; is_damaged++) {
        n.meta = is_damaged ? GS_SLICE("\xc1") : GS_SLICE_NONE;
        recipients_on_node(&chain, &n);
        t->items[0] = recipients_find(&chain, &n.id)->member;
        assert_int_equal(trust_is_far(t, &(struct trust_peer){ TRUST_MESH, .node = n.id }),
                         is_damaged);
    }
    trust_unref(t);
}

/* ---- concurrent bans of invites ---- */

static struct invite_entry
entry_of(uint8_t number, const char *terms)
{
    struct invite_entry e = { .key = { number } };

    memcpy(e.ca, chain.keys[0].share.ca, sizeof(e.ca));
    assert_int_equal(terms_read(gs_slice_str(terms), &e.terms, NULL), GS_E_OK);
    return e;
}

/* A new limited node shows a grant under our newest key. Returns its id. */
static struct gs_id
join(uint8_t number, const struct terms *terms)
{
    struct crypto_node_key key = { .seed = { number } }, ca;
    struct grant g = { GRANT_RENEWED, keychain_key_id(&chain.keys[0]), .terms = *terms };
    struct gs_digest hash = crypto_digest(terms->text);
    struct gs_buf bytes;

    crypto_node_key_derive(&key);
    crypto_ca_key(chain.keys[0].bytes, &ca);
    grant_sign(&ca, GRANT_RENEWED, key.public_key, &hash, g.signature);
    gs_buf_init(&bytes, GRANT_BYTES_MAX);
    grant_write(&g, &bytes);
    recipients_on_node(&chain, &(struct gossip_node){ .id = key.id,
                                                      .state = GOSSIP_ALIVE,
                                                      .public_key = key.public_key,
                                                      .grant = gs_buf_slice(&bytes),
                                                      .terms = *terms });
    gs_buf_fini(&bytes);
    return key.id;
}

static void
ban_invite(struct keychain *k, const struct invite_entry *e, const uint8_t *key)
{
    invite_table_end(&k->invites, invite_table_find(&k->invites, e->key), 1);
    k->must_revoke = true;
    rotation_write(k, 1, 1, key);
}

static bool
merges_after_restart(void)
{
    struct keychain restarted = { .self = chain.self };
    struct gs_buf bytes = { .max = KEY_BUNDLE_MAX };
    struct state_frame frame = { .kind = STATE_FRAME_KEYS };
    bool is_merging;

    keychain_write(&chain, &bytes);
    frame.bytes = gs_buf_slice(&bytes);
    assert_int_equal(
        keychain_restore(&restarted, 1, &(struct state_file){ .frames = &frame, .count = 1 }),
        GS_E_OK);
    is_merging = restarted.merging;
    keychain_fini(&restarted);
    gs_buf_fini(&bytes);
    return is_merging;
}

/* FRIEND bans a4, of which it knows no member. We ban b4, and then merge both bans. */
static void
a_ban_holds_for_machines_that_its_writer_has_not_seen(void **state)
{
    struct invite_entry invites[] = { entry_of(1, "a4 9 a/a"), entry_of(2, "b4 9 a/b"),
                                      entry_of(3, "c4 9 a/c") };
    struct keychain other = { .self = &nodes[FRIEND] };
    struct gs_id thief, late_thief, honest;
    struct recipient *alias;
    struct key_bundle o;
    struct gs_buf bytes;

    (void)state;
    keychain_set_file(&other, 1, 1, &(struct crypto_keyring){ .count = 1 });
    recipients_put(&other, &nodes[SELF].id)->member.listing = TRUST_LISTED;
    other.recipients.items[0].in_gossip = true;
    for (size_t i = 0; i < GS_COUNT(invites); i++)
        assert_true(invite_table_put(&chain.invites, &invites[i]));
    invite_table_merge(&other.invites, &chain.invites);
    ban_invite(&other, &invites[0], KEY(1));
    thief = join(10, &invites[0].terms);
    honest = join(11, &invites[2].terms);
    ban_invite(&chain, &invites[1], KEY(2));
    assert_true(key_record_admits(&chain.record, &thief));

    gs_buf_init(&bytes, KEY_BUNDLE_MAX);
    rotation_bundle(&other, &bytes);
    rotation_appendix(&other, &bytes);
    assert_int_equal(key_bundle_read(gs_buf_slice(&bytes), &o), GS_E_OK);
    rotation_take(&chain, 1, 1, &nodes[FRIEND].id, &o);
    late_thief = join(12, &invites[0].terms);
    /* A full node that FRIEND has banned could start another id with our key. */
    alias = recipients_put(&chain, &nodes[ALIAS].id);
    alias->proofs[0] = keychain_proof(KEY(2), &nodes[ALIAS].id);
    recipients_on_keys(&chain);
    assert_true(recipient_has(alias, KEY_NEWEST) && alias->member.listing == TRUST_UNLISTED);
    assert_true(merges_after_restart());
    assert_true(rotation_is_needed(&chain));
    rotation_write(&chain, 1, 1, KEY(3));
    assert_true(key_record_lists(chain.record.banned, &thief));
    assert_false(key_record_admits(&chain.record, &late_thief));
    assert_true(key_record_admits(&chain.record, &honest));
    gs_buf_fini(&bytes);
    keychain_fini(&other);
}

/* ---- key files and full tables ---- */

/* Otherwise a restart would bring that key back, although a banned node may have it. */
static void
the_key_in_the_file_stays_retired_when_the_list_is_full(void **state)
{
    struct gs_digest first = { { 1 } }, other = first;

    (void)state;
    keychain_retire(&chain, &chain.file_key);
    for (unsigned i = 0; i < KEY_ANCESTORS_MAX; i++) {
        other.bytes[1] = (uint8_t)(i >> 8);
        other.bytes[2] = (uint8_t)i;
        keychain_retire(&chain, &other);
    }
    assert_int_equal(chain.retired.count, KEY_ANCESTORS_MAX);
    assert_true(keychain_is_retired(&chain, &chain.file_key));
    assert_true(keychain_is_retired(&chain, &other) && !keychain_is_retired(&chain, &first));
}

static void
a_full_key_ring_drops_its_oldest_key(void **state)
{
    (void)state;
    for (uint8_t i = 1; i <= GOSSIP_KEYS_MAX; i++)
        keychain_install(&chain, 1, 1, KEY(i));
    assert_int_equal(chain.key_count, GOSSIP_KEYS_MAX);
    assert_int_equal(chain.keys[0].bytes[0], GOSSIP_KEYS_MAX);
    assert_int_equal(chain.keys[GOSSIP_KEYS_MAX - 1].bytes[0], 1);
}

/* In a mesh, the key of a changed file is only the next one. A node that is alone takes it at once,
 * because its first file may have had a wrong key. */
static void
a_changed_key_file_replaces_the_keys_of_the_former_one(void **state)
{
    struct crypto_keyring file = { .count = 1 };

    (void)state;
    for (uint8_t i = 1; i <= 2; i++) {
        crypto_mesh_key_derive(KEY(i), &file.keys[0]);
        keychain_set_file(&chain, 1, 1, &file);
        assert_true(chain.key_count == 2 && chain.keys[0].bytes[0] == 0);
        assert_true(chain.keys[1].role == KEY_NEXT && chain.keys[1].bytes[0] == i);
    }
    for (unsigned i = FRIEND; i <= FOE; i++)
        recipients_find(&chain, &nodes[i].id)->member.listing = TRUST_UNLISTED;
    keychain_set_file(&chain, 1, 1, &file);
    assert_true(chain.key_count == 1 && chain.keys[0].bytes[0] == 2);
}

static void
an_absent_member_is_listed_for_90_days(void **state)
{
    (void)state;
    recipients_on_forgotten(&chain,
                            &(struct gossip_node){ .id = nodes[FOE].id, .state = GOSSIP_DEAD });
    for (int hour = 0; hour < 90 * 24; hour++)
        recipients_on_hour(&chain);
    assert_int_equal(recipients_listed(&chain), 2);
    recipients_on_hour(&chain);
    assert_int_equal(recipients_listed(&chain), 1);
}

static void
a_member_that_a_plain_rotation_does_not_list_gets_no_key_here(void **state)
{
    (void)state;
    assert_true(bundle(FOE, chain.keys[0].hash, chain.record.ban_key));
    assert_int_equal(recipients_find(&chain, &nodes[FRIEND].id)->member.listing, TRUST_UNLISTED);
}

static void
an_inconsistent_record_is_malformed(void **state)
{
    struct gs_digest key = key_record_hash(KEY(9));
    struct gs_slice foe = gs_slice(&nodes[FOE].id, GS_ID_BYTES);
    const struct key_record rows[] = {
        { .number = 1, .key = key, .members = foe }, /* the only valid one */
        { .number = 0, .key = key, .members = foe },
        { .number = 1, .key = key, .members = gs_slice(&nodes[FRIEND].id, GS_ID_BYTES) },
        { .number = 1, .key = key, .members = foe, .ancestors = gs_slice(&key, sizeof(key)) },
        { .number = 1, .key = key, .members = foe, .banned = GS_SLICE("short") },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct gs_buf bytes = { .max = 4096 };
        struct key_record r;

        key_record_write(&rows[i], &nodes[FOE], &bytes);
        assert_int_equal(key_record_read(gs_buf_slice(&bytes), &r),
                         i == 0 ? GS_E_OK : GS_E_MALFORMED);
        gs_buf_fini(&bytes);
    }
}

/* All nodes must choose the same one of two records, even if those were written at once. */
static void
records_are_ordered_by_number_time_and_key(void **state)
{
    static const struct key_record ascending[] = {
        { .number = 1, .time_ms = 2, .key = { { 3 } } },
        { .number = 2, .time_ms = 1, .key = { { 3 } } },
        { .number = 2, .time_ms = 2, .key = { { 1 } } },
        { .number = 2, .time_ms = 2, .key = { { 2 } } },
    };

    (void)state;
    for (size_t a = 0; a < GS_COUNT(ascending); a++) {
        for (size_t b = 0; b < GS_COUNT(ascending); b++) {
            int order = key_record_cmp(&ascending[a], &ascending[b]);

            assert_true((order < 0) == (a < b) && (order > 0) == (a > b));
        }
    }
}

static gs_err
restore(struct gs_slice bytes)
{
    struct state_frame frame = { STATE_FRAME_KEYS, bytes };
    struct keychain k = { .self = &nodes[SELF] };
    gs_err e = keychain_restore(&k, 1, &(struct state_file){ .frames = &frame, .count = 1 });

    assert_int_equal(k.key_count > 0, e == GS_E_OK);
    assert_int_equal(k.recipients.count > 0, e == GS_E_OK);
    keychain_fini(&k);
    return e;
}

static void
a_damaged_state_restores_nothing(void **state)
{
    struct gs_buf bytes = { .max = 4096 };
    struct gs_slice parts[2];

    (void)state;
    recipients_find(&chain, &nodes[FRIEND].id)->member.inbound =
        (struct gs_addr){ 4, 4143, { 10, 0, 0, 1 } };
    ban_foe();
    keychain_write(&chain, &bytes);
    assert_int_equal(restore(gs_buf_slice(&bytes)), GS_E_OK);
    parts[0] = chain.record.bytes;
    parts[1] = GS_SLICE("10.0.0.1:4143");
    for (size_t i = 0; i < GS_COUNT(parts); i++) {
        char *at = memmem(bytes.ptr, bytes.len, parts[i].ptr, parts[i].len);

        assert_non_null(at);
        at[parts[i].len - 1] ^= 0x40;
        assert_int_equal(restore(gs_buf_slice(&bytes)), GS_E_CORRUPT);
        at[parts[i].len - 1] ^= 0x40;
    }
    for (size_t len = 0; len < bytes.len; len++)
        assert_int_equal(restore(gs_slice(bytes.ptr, len)), GS_E_CORRUPT);
    gs_buf_fini(&bytes);
}

static void
a_full_table_drops_only_the_member_that_is_absent_longest(void **state)
{
    struct gossip_node newcomer = { .state = GOSSIP_ALIVE, .name = GS_SLICE("new") };

    (void)state;
    newcomer.id = nodes[ALIAS].id;
    for (uint32_t i = 1; chain.recipients.count < MEMBERS_MAX; i++) {
        struct gs_id id = { { 0xff, 0xff, (uint8_t)(i >> 8), (uint8_t)i } };

        recipients_put(&chain, &id)->in_gossip = true;
    }
    recipients_on_node(&chain, &newcomer);
    assert_null(recipients_find(&chain, &newcomer.id));
    for (unsigned i = FOE; i >= FRIEND; i--) {
        recipients_on_forgotten(&chain,
                                &(struct gossip_node){ .id = nodes[i].id, .state = GOSSIP_DEAD });
        recipients_on_hour(&chain);
    }
    recipients_on_node(&chain, &newcomer);
    assert_non_null(recipients_find(&chain, &newcomer.id));
    assert_non_null(recipients_find(&chain, &nodes[FRIEND].id));
    assert_null(recipients_find(&chain, &nodes[FOE].id));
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
        TEST(a_member_with_unreadable_metadata_is_far),
        TEST(a_ban_holds_for_machines_that_its_writer_has_not_seen),
        TEST(a_member_that_a_plain_rotation_does_not_list_gets_no_key_here),
        TEST(the_key_in_the_file_stays_retired_when_the_list_is_full),
        TEST(a_full_key_ring_drops_its_oldest_key),
        TEST(a_changed_key_file_replaces_the_keys_of_the_former_one),
        TEST(an_absent_member_is_listed_for_90_days),
        TEST(an_inconsistent_record_is_malformed),
        TEST(records_are_ordered_by_number_time_and_key),
        TEST(a_damaged_state_restores_nothing),
        TEST(a_full_table_drops_only_the_member_that_is_absent_longest),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
