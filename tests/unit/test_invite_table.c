/* test_invite_table.c - when a recorded invite admits a machine, and what survives a rotation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>
#include <gossamer/gossip.h>
#include <gossamer/limits/gossip.h>

#include "mesh/model/config/config.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/peers/peers.h"

#define HOUR UINT64_C(3600000)
#define DAY (24 * HOUR)
#define NOW (1000 * DAY)
#define KEY(n) ((const uint8_t[CRYPTO_PUBLIC_BYTES]){ n })
#define ID(n) (&(struct gs_id){ { n } })

static struct crypto_node_key
authority(uint8_t number)
{
    struct crypto_node_key key = { .seed = { number } };

    crypto_node_key_derive(&key);
    return key;
}

static struct invite_entry
entry(uint8_t key, uint8_t ca, const char *terms, uint64_t expires_ms)
{
    struct invite_entry e = { { key }, .made_ms = NOW, .expires_ms = expires_ms };

    memcpy(e.ca, authority(ca).public_key, sizeof(e.ca));
    assert_int_equal(terms_read(gs_slice_str(terms), &e.terms, NULL), GS_E_OK);
    return e;
}

static void
make(struct invite_table *t, uint8_t key, uint8_t ca, const char *terms, uint64_t expires_ms)
{
    struct invite_entry e = entry(key, ca, terms, expires_ms);

    assert_true(invite_table_put(t, &e));
}

/* key 0: the member has a grant from the key service. */
static void
join(struct invite_table *t, uint64_t wall_ms, uint8_t key, const char *terms, uint8_t node)
{
    struct grant g = { key ? GRANT_INVITED : GRANT_RENEWED, .invite_key = { key },
                       .terms = entry(key, 1, terms, 0).terms };
    bool has_noted = invite_table_has_noted(t, &g, ID(node));
    uint64_t before = invite_table_digest(t);

    assert_true(invite_table_note(t, wall_ms, &g, authority(1).public_key, ID(node)));
    assert_int_equal(has_noted, invite_table_digest(t) == before);
    assert_true(invite_table_has_noted(t, &g, ID(node)));
}

static bool
admits(const struct invite_table *t, uint64_t wall_ms, uint8_t key, uint8_t node)
{
    struct invite_rules rules = { NULL };
    const struct invite_entry *e = invite_table_find(t, KEY(key));
    bool result;

    invite_table_rules(t, wall_ms, &rules);
    result = e && invite_rules_judge(&rules, ID(node), e->key, &e->terms_hash, NULL, true) ==
                      INVITE_ADMITS;
    gs_free(rules.items);
    return result;
}

static void
rotate(struct invite_table *t, uint64_t wall_ms, uint8_t from)
{
    struct crypto_node_key former = authority(from);

    invite_table_rotate(t, wall_ms, &former, authority((uint8_t)(from + 1)).public_key);
}

static bool
leads(const struct invite_table *t, uint8_t from, uint8_t to)
{
    return invite_table_leads(t, authority(from).public_key, authority(to).public_key);
}

/* As between nodes. */
static void
send_to(const struct invite_table *from, struct invite_table *to)
{
    struct invite_table copy;
    struct gs_buf bytes;

    gs_buf_init(&bytes, 2 * INVITES_BYTES_MAX);
    invite_table_write(from, &bytes);
    assert_false(invite_table_read(gs_slice(bytes.ptr, bytes.len - 1), &copy));
    invite_table_clear(&copy);
    assert_true(invite_table_read(gs_buf_slice(&bytes), &copy));
    invite_table_merge(to, &copy);
    invite_table_clear(&copy);
    gs_buf_fini(&bytes);
}

static void
an_expired_invite_admits_only_machines_that_have_joined(void **state)
{
    struct invite_table t = { 0 };

    (void)state;
    make(&t, 1, 1, "a4 1 shop/web", NOW + HOUR);
    join(&t, NOW, 1, "a4 1 shop/web", 7);
    join(&t, NOW, 0, "a4 1 shop/web", 8);
    join(&t, NOW, 0, "a5 1 shop/web", 9);
    assert_true(admits(&t, NOW + HOUR - 1, 1, 9));
    assert_false(admits(&t, NOW + HOUR, 1, 9));
    rotate(&t, NOW + 500 * DAY, 1);
    assert_true(admits(&t, NOW + 500 * DAY, 1, 7) && admits(&t, NOW + 500 * DAY, 1, 8));
    invite_table_end(&t, invite_table_find(&t, KEY(1)), NOW + 500 * DAY);
    assert_false(admits(&t, NOW + 500 * DAY, 1, 7));
    invite_table_clear(&t);
}

static void
an_offline_invite_is_recorded_at_its_first_use(void **state)
{
    struct invite_table a = { 0 }, b = { 0 };

    (void)state;
    join(&a, NOW + HOUR, 1, "a4 1 shop/web", 7);
    join(&a, NOW + HOUR, 2, "agents 9 ai/coder", 8);
    join(&a, NOW + HOUR, 3, "a5 1 shop/web", 9);
    join(&b, NOW + 2 * HOUR, 1, "a4 1 shop/web", 6);
    make(&b, 3, 1, "a5 1 shop/web", 0); /* a has taken it for an offline one */
    send_to(&a, &b);
    send_to(&b, &a);
    assert_int_equal(invite_table_digest(&a), invite_table_digest(&b));
    assert_true(admits(&b, NOW + DAY, 1, 5) && !admits(&b, NOW + DAY + HOUR, 1, 5));
    assert_true(admits(&a, NOW + 9 * DAY, 1, 6) && admits(&b, NOW + 9 * DAY, 1, 7));
    assert_true(admits(&b, NOW + 9 * DAY, 2, 5) && admits(&a, NOW + 9 * DAY, 3, 5));
    invite_table_clear(&a);
    invite_table_clear(&b);
}

static void
new_ids_change_the_table_only_so_often(void **state)
{
    struct invite_table t = { 0 };
    unsigned changes = 0;

    (void)state;
    for (uint8_t node = 200; node > 0; node--) {
        t.is_changed = false;
        join(&t, NOW, 1, "a4 1 shop/web", node);
        changes += t.is_changed;
    }
    assert_int_equal(changes, 8);
    invite_table_clear(&t);
}

static void
the_chain_leads_from_each_living_invite(void **state)
{
    struct invite_table t = { 0 }, follower = { 0 };

    (void)state;
    make(&t, 1, 1, "a4 1 shop/web", 0);
    rotate(&t, NOW, 1);
    make(&t, 2, 2, "agents 9 ai/coder", 0);
    rotate(&t, NOW, 2);
    assert_true(leads(&t, 1, 3) && leads(&t, 2, 3) && leads(&t, 3, 3));
    assert_false(leads(&t, 1, 4) || leads(&t, 9, 3));
    invite_table_end(&t, invite_table_find(&t, KEY(1)), NOW);
    for (uint8_t from = 3; from < 12; from++) /* recent links stay in any case */
        rotate(&t, NOW, from);
    send_to(&t, &follower);
    assert_true(leads(&follower, 2, 12) && !leads(&follower, 1, 12));
    assert_true(admits(&follower, NOW, 2, 7) && !admits(&follower, NOW, 1, 7));
    follower.chain.items[0].signature[0] ^= 1;
    assert_false(leads(&follower, 2, 12));
    t.has_lost_full_node = true;
    send_to(&t, &follower); /* either node may write the next rotation */
    assert_true(follower.has_lost_full_node);
    rotate(&t, NOW, 12);
    assert_false(admits(&t, NOW, 2, 7) || leads(&t, 12, 13) || t.has_lost_full_node);
    rotate(&t, NOW + (INVITE_KEPT_DAYS + 1) * DAY, 13);
    assert_int_equal(t.entries.count, 2); /* they can still be banned */
    t.entries.items[0].is_banned = t.entries.items[1].is_banned = true;
    rotate(&t, NOW + (INVITE_KEPT_DAYS + 1) * DAY, 14);
    assert_int_equal(t.entries.count + t.bytes, 0);
    invite_table_clear(&t);
    invite_table_clear(&follower);
}

static void
an_invite_ends_when_its_link_leaves_the_chain(void **state)
{
    struct invite_table t = { 0 };

    (void)state;
    make(&t, 1, 1, "agents 9 ai/coder", 0);
    rotate(&t, NOW, 1);
    while (t.chain.count < INVITE_ROTATIONS_MAX - 1) /* in place of that many rotations */
        *GS_VEC_PUSH(&t.chain) = (struct invite_link){ .ca = { 0 } };
    make(&t, 2, 2, "a4 1 shop/web", 0);
    rotate(&t, NOW, 2);
    assert_true(admits(&t, NOW, 1, 7));
    rotate(&t, NOW, 3);
    assert_true(!admits(&t, NOW, 1, 7) && admits(&t, NOW, 2, 7) && leads(&t, 2, 4));
    invite_table_clear(&t);
}

/* Nodes a and b each end another invite at the same time. */
static void
no_table_brings_an_ended_invite_back(void **state)
{
    struct invite_table a = { 0 }, b = { 0 }, before = { 0 };

    (void)state;
    for (uint8_t key = 1; key <= 3; key++)
        make(&before, key, 1, "agents 9 ai/coder", 0);
    send_to(&before, &a);
    send_to(&before, &b);
    invite_table_end(&a, invite_table_find(&a, KEY(1)), NOW);
    invite_table_end(&b, invite_table_find(&b, KEY(2)), NOW);
    invite_table_intersect(&a, NOW, authority(1).public_key, &b);
    send_to(&before, &a);
    assert_true(!admits(&a, NOW, 1, 7) && !admits(&a, NOW, 2, 7) && admits(&a, NOW, 3, 7));
    invite_table_follow(&b, NOW + HOUR, authority(1).public_key, &before);
    assert_false(admits(&b, NOW, 3, 7));
    send_to(&before, &b);
    assert_true(!admits(&b, NOW, 2, 7) && admits(&b, NOW, 3, 7));
    invite_table_clear(&a);
    invite_table_clear(&b);
    invite_table_clear(&before);
}

static void
a_ban_also_hits_a_concurrent_renewal(void **state)
{
    struct invite_table ours = { 0 }, theirs = { 0 };

    (void)state;
    make(&ours, 1, 1, "bad 9 a/b", 0);
    send_to(&ours, &theirs);
    make(&ours, 2, 1, "bad 9 a/b", 0);
    invite_table_end(&theirs, theirs.entries.items, NOW);
    theirs.entries.items[0].is_banned = true;
    invite_table_intersect(&ours, NOW, authority(1).public_key, &theirs);
    assert_true(ours.entries.items[0].is_banned && ours.entries.items[1].is_banned);
    ours.entries.items[1].is_banned = false; /* it has ended here, and another node has merged */
    invite_table_follow(&ours, NOW, authority(1).public_key, &theirs);
    assert_true(ours.entries.count == 2 && ours.entries.items[1].is_banned);
    invite_table_clear(&ours);
    invite_table_clear(&theirs);
}

static void
a_wrong_clock_does_not_reopen_a_banned_invite(void **state)
{
    struct invite_table banning = { 0 }, away = { 0 };

    (void)state;
    make(&banning, 1, 1, "bad 9 a/b", 0);
    send_to(&banning, &away);
    invite_table_end(&banning, invite_table_find(&banning, KEY(1)), NOW);
    banning.entries.items[0].is_banned = true;
    rotate(&banning, NOW, 1);
    rotate(&banning, NOW + (INVITE_KEPT_DAYS + 1) * DAY, 2);
    invite_table_follow(&away, NOW + HOUR, authority(1).public_key, &banning);
    assert_false(admits(&away, NOW + HOUR, 1, 7));
    invite_table_clear(&banning);
    invite_table_clear(&away);
}

/* While another node bans the invite "bad", this one makes an invite. */
static void
an_invite_survives_the_concurrent_ban_of_another(void **state)
{
    static const struct {
        const char *terms;
        uint64_t healed_ms;
        bool survives, is_offline, ends_all, is_planted;
    } rows[] = {
        { "good 9 a/b", NOW + HOUR, .survives = true },
        { "bad 9 a/c", NOW + HOUR },
        { "good 9 a/b", NOW + INVITE_KEPT_DAYS * DAY },
        { "good 9 a/b", NOW + HOUR, .is_offline = true },
        { "good 9 a/b", NOW + HOUR, .ends_all = true },
        { "good 9 a/b", NOW + HOUR, .ends_all = true, .is_planted = true },
    };

    (void)state;
    for (size_t n = 0; n < 2 * GS_COUNT(rows); n++) {
        struct invite_table ours = { 0 }, theirs = { 0 };
        size_t i = n / 2;

        make(&ours, 1, 1, "bad 9 a/b", 0);
        send_to(&ours, &theirs);
        invite_table_end(&theirs, invite_table_find(&theirs, KEY(1)), NOW);
        theirs.has_lost_full_node = rows[i].ends_all;
        rotate(&theirs, NOW, 1);
        rotate(&theirs, NOW, 2);
        if (rows[i].is_offline)
            join(&ours, NOW, 2, rows[i].terms, 7);
        else
            make(&ours, 2, rows[i].is_planted ? 2 : 1, rows[i].terms, 0);
        (n % 2 ? invite_table_intersect : invite_table_follow)(&ours, rows[i].healed_ms,
                                                               authority(1).public_key, &theirs);
        assert_int_equal(admits(&ours, rows[i].healed_ms, 2, 7), rows[i].survives);
        assert_false(admits(&ours, rows[i].healed_ms, 1, 7));
        invite_table_clear(&ours);
        invite_table_clear(&theirs);
    }
}

static void
invites_that_ended_long_ago_end_no_new_one(void **state)
{
    struct invite_entry e = entry(0, 9, "a4 1 shop/web", HOUR);
    struct invite_table ours = { 0 }, theirs = { 0 };

    (void)state;
    e.ended_ms = NOW - 365 * DAY;
    for (uint32_t i = 0; i < 1500; i++) {
        gs_put_be(e.key, i, 4);
        assert_true(invite_table_put(&theirs, &e));
    }
    rotate(&theirs, NOW, 1);
    make(&ours, 2, 1, "a4 1 shop/web", 0);
    invite_table_follow(&ours, NOW, authority(1).public_key, &theirs);
    assert_true(theirs.entries.count > 500 && admits(&ours, NOW, 2, 7));
    invite_table_clear(&ours);
    invite_table_clear(&theirs);
}

static void
a_rotation_makes_room_in_a_full_table(void **state)
{
    struct invite_entry e = entry(0, 1, "a4 1 shop/web", NOW + HOUR);
    struct invite_table t = { 0 }, copy = { 0 };
    uint32_t count = 0;

    (void)state;
    make(&t, 255, 1, "agents 9 ai/coder", 0);
    do
        gs_put_be(e.key, count++, 4);
    while (invite_table_put(&t, &e));
    assert_in_range(count, 3500, 4000);
    send_to(&t, &copy);
    assert_int_equal(invite_table_digest(&copy), invite_table_digest(&t));
    invite_table_end(&t, &t.entries.items[0], NOW + DAY); /* the ban that causes the rotation */
    rotate(&t, NOW + DAY, 1);
    assert_non_null(invite_table_find(&t, KEY(0)));
    assert_true(t.bytes <= INVITES_BYTES_MAX / 2 && admits(&t, NOW + DAY, 255, 7));
    invite_table_clear(&t);
    invite_table_clear(&copy);
}

/* The member is listed with the terms of a4, and then announces no grant of a4. */
static void
a_ban_finds_a_member_that_hides_its_invite(void **state)
{
    struct recipient h = { .member = { .id = *ID(1), .listing = TRUST_LISTED, .limited = true },
                           .announced = entry(2, 1, "decoy 1 a/b", 0).terms,
                           .in_gossip = true };
    struct gs_slice name = GS_SLICE("a4");
    struct identity_rotation ban = { .invites = &name, .invite_count = 1 };
    struct identity i = { .phase = IDENTITY_NEW };

    (void)state;
    make(&i.keychain.invites, 1, 1, "a4 1 a/b", 0);
    h.member.terms_hash = i.keychain.invites.entries.items[0].terms_hash;
    assert_int_equal(identity_rotation_listing(&i, &ban, &h), TRUST_BANNED);
    name = GS_SLICE("other");
    assert_int_equal(identity_rotation_listing(&i, &ban, &h), TRUST_LISTED);
    invite_table_clear(&i.keychain.invites);
}

/* The member is listed with the terms of another invite, so it is no machine of a4. */
static void
announcing_a_banned_invite_restores_no_claims(void **state)
{
    struct recipient h = { .member = { .listing = TRUST_LISTED, .limited = true },
                           .announced = entry(1, 1, "a4 1 a/b", 0).terms };
    struct identity i = { .o.config = &(struct config){ 0 }, .keychain.recipients = { &h, 1 } };
    struct invite_bans bans;

    (void)state;
    make(&i.keychain.invites, 1, 1, "a4 1 a/b", 0);
    i.keychain.invites.entries.items[0].is_banned = true;
    bans = invites_banned(&i, terms_share);
    assert_int_equal(bans.count, 1);
    gs_free(bans.items);
    invite_table_clear(&i.keychain.invites);
}

static size_t
count_bans(const struct identity *i)
{
    struct invite_bans bans = invites_banned(i, terms_share);

    gs_free(bans.items);
    return bans.count;
}

/* The other full node may know that the name was invited again. */
static void
a_node_that_may_be_behind_voids_no_claims(void **state)
{
    struct recipient h = { .member.listing = TRUST_LISTED,
                           .in_gossip = true,
                           .state = GOSSIP_DEAD };
    struct peers peers = { .loop = &(struct gs_loop){ .now_ms = 5000 } };
    struct identity i = { .o = { &peers, &(struct config){ 0 } },
                          .keychain.recipients = { &h, 1 } };

    (void)state;
    make(&i.keychain.invites, 1, 1, "a4 1 a/b", 0);
    i.keychain.invites.entries.items[0].is_banned = true;
    i.keychain.invites_digest = h.invites = 7;
    assert_int_equal(count_bans(&i), 0); /* it cannot be reached */
    h.state = GOSSIP_ALIVE;
    assert_int_equal(count_bans(&i), 1);
    h.invites = 8;
    assert_int_equal(count_bans(&i), 0);
    i.fresh_until_ms = 5001; /* this node has just got the ban */
    assert_int_equal(count_bans(&i), 1);
    invite_table_clear(&i.keychain.invites);
}

/* Otherwise an invite for one node would serve two machines: one that has left, and a guest. */
static void
a_member_has_a_place_or_leaves_it_free(void **state)
{
    struct grant g = { GRANT_INVITED, .terms = entry(1, 1, "a4 1 a/b", 0).terms };
    struct trust_grant shown = trust_grant_of(&g);
    struct trust_peer peer = { .node = *ID(1),
                               .principal = GS_SLICE("spiffe://x/ns/a/sa/b"),
                               .limited = true,
                               .grant = shown };
    struct trust *t = trust_new(1);

    (void)state;
    for (int is_live = 0; is_live <= 1; is_live++) {
        t->items[0] = (struct trust_member){
            .id = *ID(1), .live = is_live, .limited = true, .terms = g.terms
        };
        assert_int_equal(trust_has_place(t, ID(1), &shown), is_live);
        assert_int_equal(trust_free_places(t, &shown), !is_live);
    }
    t->items[0].terms = entry(1, 1, "a4 5 a/c", 0).terms; /* its place is not one for a/b */
    assert_true(trust_is_guest(t, &peer));
    t->items[0].terms = entry(1, 1, "a4 5 a/b", 0).terms; /* the group was only enlarged */
    assert_false(trust_is_guest(t, &peer));
    trust_unref(t);
}

/* A rotation may leave out a member of which this node knows nothing but its id. */
static void
only_a_listed_key_makes_an_issued_certificate_full(void **state)
{
    struct trust_peer peer = { .level = TRUST_ISSUED, .node = *ID(1) };
    struct trust *t = trust_new(1);

    (void)state;
    t->items[0] = (struct trust_member){ .id = *ID(1), .listing = TRUST_UNLISTED };
    assert_false(trust_is_full(t, &peer));
    t->items[0].listing = TRUST_LISTED;
    assert_true(trust_is_full(t, &peer));
    trust_unref(t);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_expired_invite_admits_only_machines_that_have_joined),
        cmocka_unit_test(an_offline_invite_is_recorded_at_its_first_use),
        cmocka_unit_test(new_ids_change_the_table_only_so_often),
        cmocka_unit_test(the_chain_leads_from_each_living_invite),
        cmocka_unit_test(an_invite_ends_when_its_link_leaves_the_chain),
        cmocka_unit_test(no_table_brings_an_ended_invite_back),
        cmocka_unit_test(a_ban_also_hits_a_concurrent_renewal),
        cmocka_unit_test(a_wrong_clock_does_not_reopen_a_banned_invite),
        cmocka_unit_test(an_invite_survives_the_concurrent_ban_of_another),
        cmocka_unit_test(invites_that_ended_long_ago_end_no_new_one),
        cmocka_unit_test(a_rotation_makes_room_in_a_full_table),
        cmocka_unit_test(a_ban_finds_a_member_that_hides_its_invite),
        cmocka_unit_test(announcing_a_banned_invite_restores_no_claims),
        cmocka_unit_test(a_node_that_may_be_behind_voids_no_claims),
        cmocka_unit_test(a_member_has_a_place_or_leaves_it_free),
        cmocka_unit_test(only_a_listed_key_makes_an_issued_certificate_full),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
