/* test_roles.c - what gossip believes of a limited node. The attacker is a member whose core sends
 * any packet. Each attack is also made with the mesh key, to show that it works then. */
#include "tests/unit/roles.h"

/* ---- the table of rights ---- */

struct attack {
    struct cores *c;
    unsigned to, victim;
};

static struct gossip_record
forged(const struct attack *a, enum gossip_class class, unsigned writer, const char *key,
       const char *value)
{
    uint64_t hlc = cores_wall(a->c) << 16;

    return (struct gossip_record){ class,
                                   CORES_KIND,
                                   !value,
                                   gs_slice_str(key),
                                   gs_slice_str(value),
                                   { class == GOSSIP_OWNER ? 500 : cores_wall(a->c), hlc,
                                     a->c->at[writer].id },
                                   hlc };
}

static bool
delivers(const struct attack *a, struct gossip_record r)
{
    struct gossip_record found;

    send_record(a->c, EVIL, a->to, r);
    cores_run(a->c, 1);
    return gossip_find(a->c->at[a->to].g, r.class,
                       r.class == GOSSIP_OWNER ? &r.version.writer : NULL, r.key, &found) &&
           found.version.generation == r.version.generation;
}

static bool
writes_policy(const struct attack *a)
{
    return delivers(a, forged(a, GOSSIP_OPERATOR, EVIL, "allow", "all"));
}

static bool
writes_policy_as_another(const struct attack *a)
{
    return delivers(a, forged(a, GOSSIP_OPERATOR, F1, "allow", "all"));
}

static bool
deletes_policy(const struct attack *a)
{
    (void)core_put(a->c, F0, "deny", GS_SLICE("all"), false);
    cores_run(a->c, 500);
    return delivers(a, forged(a, GOSSIP_OPERATOR, F0, "deny", NULL));
}

static bool
offers_another_service(const struct attack *a)
{
    assert_true(delivers(a, forged(a, GOSSIP_OWNER, EVIL, "shop/evil", "x")));
    return delivers(a, forged(a, GOSSIP_OWNER, EVIL, "shop/web", "x"));
}

static bool
offers_for_another_node(const struct attack *a)
{
    return delivers(a, forged(a, GOSSIP_OWNER, a->victim, "shop/db", "x"));
}

static bool
changes_node_record(const struct attack *a, unsigned of, void (*change)(struct wire_node *n))
{
    struct gossip_record r;
    struct wire_node n;
    struct gs_buf value;
    bool delivered;

    assert_true(gossip_find(a->c->at[of].g, GOSSIP_OWNER, &a->c->at[of].id, GS_SLICE("node"), &r));
    assert_int_equal(wire_read_node(r.value, &n), GS_E_OK);
    change(&n);
    gs_buf_init(&value, NODE_RECORD_BYTES_MAX);
    assert_int_equal(wire_put_node(&value, &n), GS_E_OK);
    r.value = gs_buf_slice(&value);
    r.version.generation = 500;
    delivered = delivers(a, r);
    gs_buf_fini(&value);
    return delivered;
}

static void
rename_node(struct wire_node *n)
{
    n->name = GS_SLICE("n0");
}

static void
move_node(struct wire_node *n)
{
    n->address = core_address(EVIL);
}

static void
drop_grant(struct wire_node *n)
{
    n->grant = GS_SLICE_NONE;
}

static void
copy_grant(struct wire_node *n)
{
    static char bytes[5 + CRYPTO_SIGNATURE_BYTES] = { GRANT_FULL };

    gs_put_be(bytes + 1, grants[F0].key, 4);
    memcpy(bytes + 5, grants[F0].signature, CRYPTO_SIGNATURE_BYTES);
    n->grant = gs_slice(bytes, sizeof(bytes));
}

static bool
takes_another_name(const struct attack *a)
{
    return changes_node_record(a, EVIL, rename_node);
}

static bool
drops_its_grant(const struct attack *a)
{
    return changes_node_record(a, EVIL, drop_grant);
}

static bool
copies_a_grant(const struct attack *a)
{
    return changes_node_record(a, EVIL, copy_grant);
}

static bool
moves_another_node(const struct attack *a)
{
    return changes_node_record(a, a->victim, move_node);
}

static bool
forges_a_record_of_the_receiver(const struct attack *a)
{
    (void)delivers(a, forged(a, GOSSIP_OWNER, a->to, "shop/web", "x"));
    return gossip_self(a->c->at[a->to].g).boot > 500;
}

static bool
claims(const struct attack *a, enum gossip_state state, uint64_t boot, uint32_t incarnation)
{
    struct gossip_node n;

    send_claim(a->c, EVIL, a->to,
               (struct wire_claim){ a->c->at[a->victim].id, state, boot, incarnation });
    cores_run(a->c, 1);
    return !gossip_find_node(a->c->at[a->to].g, &a->c->at[a->victim].id, &n) ||
           n.state != GOSSIP_ALIVE || n.boot != 100;
}

static bool
suspects(const struct attack *a)
{
    return claims(a, GOSSIP_SUSPECT, 100, 9);
}

static bool
reports_a_death(const struct attack *a)
{
    return claims(a, GOSSIP_DEAD, 100, 9);
}

static bool
reports_a_leave(const struct attack *a)
{
    return claims(a, GOSSIP_LEFT, 100, 9);
}

static bool
forgets(const struct attack *a)
{
    return claims(a, GOSSIP_LEFT, 100, INCARNATION_MAX);
}

static bool
claims_the_highest_boot(const struct attack *a)
{
    return claims(a, GOSSIP_ALIVE, records_ceiling(cores_wall(a->c)), 1);
}

static bool
accuses_the_receiver(const struct attack *a)
{
    struct gossip *g = a->c->at[a->to].g;
    uint32_t before = gossip_self(g).incarnation;

    send_claim(a->c, EVIL, a->to, (struct wire_claim){ g->self, GOSSIP_DEAD, 100, before });
    cores_run(a->c, 1);
    return gossip_self(g).incarnation != before || g->probes.health > 0;
}

static bool
invents_a_member(const struct attack *a)
{
    struct gs_id id = core_id(20);

    send_claim(a->c, EVIL, a->to, (struct wire_claim){ id, GOSSIP_ALIVE, 1, 1 });
    cores_run(a->c, 1);
    return members_find(&a->c->at[a->to].g->members, &id) != NULL;
}

static bool
changes_the_mesh_id(const struct attack *a)
{
    sessions_set_mesh(a->c->at[EVIL].g->sessions, 77);
    send_as(a->c, EVIL, a->to, (struct wire_packet){ .flags = WIRE_POLICY });
    cores_run(a->c, 1);
    return gossip_mesh(a->c->at[a->to].g) == 77;
}

static bool
sets_the_flags_of_policy(const struct attack *a)
{
    const struct readiness *s = &a->c->at[a->to].g->readiness;

    send_as(a->c, EVIL, a->to,
            (struct wire_packet){ .flags = WIRE_POLICY | WIRE_LOST, .has_roots = true });
    cores_run(a->c, 1);
    return s->policy_seen || s->lost_seen;
}

static bool
reports_another_address(const struct attack *a)
{
    struct gossip *g = a->c->at[a->to].g;
    uint64_t syncs = counters(a->c, a->to).syncs;

    g->address.ip[0]++; /* so the attacker sees it elsewhere */
    assert_int_equal(sync_start(g, a->c->now_ms, &a->c->at[EVIL].address, true), GS_E_OK);
    core_drain(a->c, a->to);
    cores_run(a->c, 20);
    assert_true(counters(a->c, a->to).syncs > syncs);
    g->address.ip[0]--;
    return g->syncs.seen_as_ms != 0;
}

static void
each_attack_needs_the_mesh_key(void **state)
{
#define ROW(attack)                                                                                \
    {                                                                                              \
#attack, attack                                                                            \
    }
    static const struct {
        const char *name;
        bool (*succeeds)(const struct attack *a);
    } rows[] = {
        ROW(writes_policy),
        ROW(writes_policy_as_another),
        ROW(deletes_policy),
        ROW(offers_another_service),
        ROW(offers_for_another_node),
        ROW(takes_another_name),
        ROW(drops_its_grant),
        ROW(copies_a_grant),
        ROW(moves_another_node),
        ROW(forges_a_record_of_the_receiver),
        ROW(suspects),
        ROW(reports_a_death),
        ROW(reports_a_leave),
        ROW(forgets),
        ROW(claims_the_highest_boot),
        ROW(accuses_the_receiver),
        ROW(invents_a_member),
        ROW(changes_the_mesh_id),
        ROW(sets_the_flags_of_policy),
        ROW(reports_another_address),
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows) * 4; i++) {
        bool has_key = i % 2;
        struct attack a = { five_nodes(evil_terms[has_key]), i / 2 % 2 ? L2 : F0,
                            i / 4 % 2 ? L3 : F1 };
        struct gossip_counters before = counters(a.c, a.to), after;

        if (rows[i / 4].succeeds(&a) != has_key)
            fail_msg("%s, against n%u, %s the mesh key", rows[i / 4].name, a.to,
                     has_key ? "with" : "without");
        after = counters(a.c, a.to);
        assert_true(after.received[GOSSIP_DATAGRAM] + after.received[GOSSIP_STREAM] >
                    before.received[GOSSIP_DATAGRAM] + before.received[GOSSIP_STREAM]);
        assert_memory_equal(after.refused_packets, before.refused_packets,
                            GOSSIP_REFUSAL_SENDER * sizeof(after.refused_packets[0]));
        cores_free(a.c);
    }
}

static void
a_full_node_counts_what_it_denies(void **state)
{
    struct attack a = { five_nodes(evil_terms[0]), F0, F1 };
    struct gossip_put_result result;

    (void)state;
    assert_false(writes_policy(&a) || offers_another_service(&a) || copies_a_grant(&a));
    for (enum gossip_denial d = 0; d < GOSSIP_DENIAL_NODES; d++)
        assert_int_equal(counters(a.c, F0).denied[d], 1);
    assert_int_equal(gossip_put(a.c->at[L2].g, 1, 1,
                                &(struct gossip_op){ CORES_KIND, GS_SLICE("x") }, 1, &result, NULL),
                     GS_E_DENIED);
    assert_int_equal(gossip_put_own(a.c->at[L2].g, 1,
                                    &(struct gossip_op){ CORES_KIND, GS_SLICE("shop/db") }, &result,
                                    NULL),
                     GS_E_DENIED);
    /* No invite allows a key list. */
    assert_false(self_write_list(a.c->at[L2].g, a.c->now_ms));
    assert_false(terms_allow_record(&a.c->at[L2].g->senders.terms, KEY_LIST_KEY));
    assert_int_equal(gossip_forget(a.c->at[L2].g, 1, &a.c->at[L3].id), GS_E_DENIED);
    cores_free(a.c);
}

/* ---- senders ---- */

/* A ping in the victim's name and session, with the highest sequence number. */
static void
forge_sender(struct cores *c, unsigned victim, unsigned to)
{
    struct envelope e = { c->keys.keys[0].id, gossip_mesh(c->at[to].g), short_id(&c->at[victim].id),
                          1000 * (victim + 1) + c->at[victim].life, PACKET_SEQUENCE_MAX };
    char packet[PACKET_OVERHEAD + 1] = { 0 };
    struct crypto_aead *aead = crypto_aead_new();
    uint8_t key[CRYPTO_KEY_BYTES];

    envelope_derive(&e, &c->keys.keys[0], key);
    (void)envelope_encrypt(aead, &e, key, key, GS_SLICE("\x80"), packet);
    cores_post(c, (struct letter){ .type = DATAGRAM, .from = EVIL, .to = to },
               gs_slice(packet, sizeof(packet)));
    crypto_aead_free(aead);
}

/* Given  a member that lies about all others to all others for 30 s, also in their names
 * Then   nobody is suspected, and no boot, incarnation or address changes */
static void
a_storm_of_lies_evicts_nobody(void **state)
{
    struct cores *c = five_nodes(evil_terms[0]);

    (void)state;
    for (unsigned round = 0; round < 300; round++) {
        struct attack a = { c, round % EVIL, (round + 1 + round / EVIL % 3) % EVIL };

        forge_sender(c, a.victim, a.to);
        assert_false(suspects(&a) || reports_a_death(&a) || reports_a_leave(&a) || forgets(&a) ||
                     claims_the_highest_boot(&a) || accuses_the_receiver(&a) ||
                     moves_another_node(&a) || forges_a_record_of_the_receiver(&a));
        cores_run(c, 92);
    }
    for (unsigned i = 0; i < EVIL; i++) {
        assert_true(counters(c, i).refused_packets[GOSSIP_REFUSAL_SENDER] >= 10);
        assert_true(counters(c, i).hints >= 30);
        assert_int_equal(counters(c, i).refused_packets[GOSSIP_REFUSAL_REPLAYED], 0);
        assert_int_equal(c->at[i].suspects + c->at[i].deaths, 0);
        assert_int_equal(gossip_self(c->at[i].g).boot, 100);
    }
    assert_true(is_settled(c, 0));
    cores_free(c);
}

/* A relay on the path has the gossip key, so it can read the frames, and see which have policy. */
static void
no_frame_of_a_stream_can_be_left_out(void **state)
{
    static char large[20000];
    struct cores *c = MESH_OF(FULL);
    unsigned late, dropped = 0;

    (void)state;
    for (char key[] = "a"; key[0] < 'k'; key[0]++)
        (void)core_put(c, F0, key, gs_slice(large, sizeof(large)), false);
    late = add_node(c, FULL, F0);
    while (counters(c, late).syncs + counters(c, late).syncs_failed == 0) {
        for (struct letter *l = c->mail + c->first; l < c->mail + c->last; l++) {
            if (l->type == FRAME && l->len > sizeof(large) && dropped++ == 0)
                l->life++; /* it is not delivered */
        }
        cores_run(c, 1);
    }
    assert_true(dropped > 1);
    assert_false(is_ready(c, late));
    assert_int_equal(counters(c, late).refused_packets[GOSSIP_REFUSAL_SENDER], 1);
    cores_free(c);
}

/* ---- replay ---- */

static void
replayed_records_bring_nothing_back(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 4; i++) {
        bool has_key = i % 2;
        struct cores *c = five_nodes(evil_terms[has_key]);
        struct wire_claim alive = member_own_claim(c->at[L3].g);
        struct attack a = { c };
        struct gossip_frozen *recorded;
        struct gossip_frame f;
        unsigned fresh;

        (void)core_put(c, F0, "allow", GS_SLICE("all"), false);
        core_put_own(c, L2, "shop/web", "x");
        cores_run(c, 500);
        recorded = gossip_freeze(c->at[EVIL].g);
        (void)core_put(c, F0, "allow", GS_SLICE_NONE, true);
        core_put_own(c, L2, "shop/web", NULL);
        core_kill(c, L3, false);
        assert_until(c, all_say_dead, L3, 10000);
        assert_int_equal(gossip_forget(c->at[F0].g, c->now_ms, &c->at[L3].id), GS_E_OK);
        cores_run(c, 40000);
        for (int hour = 0; hour < 49; hour++) {
            c->now_ms += 3600000;
            cores_run(c, 1500);
        }
        a.to = fresh = add_node(c, i / 2 ? "new 1 " : FULL, F0);
        cores_run(c, 8000);
        for (size_t at = 0; gossip_frozen_next(recorded, &at, &f);) {
            if (f.kind == GOSSIP_FRAME_RECORD)
                send_as(c, EVIL, fresh,
                        (struct wire_packet){ .records = &f.bytes, .record_count = 1 });
        }
        send_claim(c, EVIL, fresh, alive);
        cores_run(c, 3000);
        assert_false(has_object(c, fresh, "allow"));
        assert_int_equal(members_find(&c->at[fresh].g->members, &c->at[L3].id) != NULL, has_key);
        assert_true(has_key ||
                    (counters(c, fresh).hints >= 1 && !has_offer(c, fresh, L2, "shop/web")));
        /* An offer's tombstone stays, so even a full node must raise the version. */
        assert_int_equal(delivers(&a, forged(&a, GOSSIP_OWNER, L2, "shop/web", "x")), has_key);
        gossip_frozen_free(recorded);
        cores_free(c);
    }
}

/* ---- readiness ---- */

static void
only_a_full_node_makes_a_new_node_ready(void **state)
{
    static const char *const newcomers[] = { FULL, "new 1 " };

    (void)state;
    for (unsigned i = 0; i < 4; i++) {
        bool has_key = i % 2;
        struct cores *c = five_nodes(evil_terms[has_key]);
        unsigned fresh, other;

        (void)core_put(c, F0, "deny", GS_SLICE("all"), false);
        cores_run(c, 500);
        core_kill(c, F0, true);
        core_kill(c, F1, true);
        other = add_node(c, "other 1 ", c->count + 1);
        fresh = add_node(c, newcomers[i / 2], EVIL);
        gossip_set_seeds(c->at[other].g, c->now_ms, &c->at[fresh].address, 1);
        cores_run(c, 60000);
        core_kill(c, fresh, false);
        start_again(c, fresh, EVIL);
        cores_run(c, 10000);
        assert_int_equal(state_at(c, fresh, EVIL), GOSSIP_ALIVE);
        assert_int_equal(is_ready(c, fresh), has_key);
        assert_int_equal(gossip_mesh(c->at[fresh].g) != 0, has_key);
        assert_int_equal(is_ready(c, other), has_key);
        start_again(c, F0, F0);
        assert_until(c, is_ready, fresh, 20000);
        assert_true(has_object(c, fresh, "deny"));
        assert_until(c, is_ready, other, 20000);
        cores_free(c);
    }
}

/* Otherwise a node would take its only seed for itself, and create a mesh without policy. */
static void
a_seed_cannot_send_the_knocks_back(void **state)
{
    (void)state;
    for (unsigned is_remote = 0; is_remote < 2; is_remote++) {
        struct cores *c = cores_new(1);
        unsigned fresh = add_node(c, FULL, 0);

        c->at[0].silent = true;
        if (is_remote)
            gossip_set_seed_remote(c->at[fresh].g, &c->at[0].address);
        for (int ms = 0; ms < 10000; ms++) {
            for (struct letter *l = c->mail + c->first; l < c->mail + c->last; l++) {
                if (l->type == DATAGRAM)
                    *l = (struct letter){
                        DATAGRAM, 0, fresh, .at_ms = l->at_ms, .bytes = l->bytes, .len = l->len
                    };
            }
            cores_run(c, 1);
        }
        assert_true(counters(c, fresh).refused_packets[GOSSIP_REFUSAL_OWN] > 0);
        assert_int_equal(is_ready(c, fresh), !is_remote);
        cores_free(c);
    }
}

/* Given  limited nodes whose full node is down; L3 cannot be reached by L2's rumors
 * Then   offers spread, a restart is no failure, and a kill is detected */
static void
limited_nodes_go_on_alone(void **state)
{
    struct cores *c = MESH_OF(FULL, "n1 1 ", "n2 1 shop/web", "n3 1 ", "n4 1 ");

    (void)state;
    (void)core_put(c, F0, "deny", GS_SLICE("all"), false);
    cores_run(c, 500);
    core_kill(c, F0, false);
    assert_until(c, all_say_dead, F0, 5000);
    c->cut[L2][L3] = CUT_UDP;
    core_put_own(c, L2, "shop/web", "x");
    cores_run(c, 200);
    assert_true(has_offer(c, F1, L2, "shop/web") && !has_offer(c, L3, L2, "shop/web"));
    c->cut[L2][L3] = 0;
    assert_until(c, is_settled, 0, 5000);
    gossip_restart(c->at[L2].g, c->now_ms);
    core_drain(c, L2);
    cores_run(c, 2); /* no rumor has left */
    core_kill(c, L2, false);
    cores_run(c, 4000);
    start_again(c, L2, F0);
    assert_until(c, is_ready, L2, 2 * READY_WAIT_MS);
    cores_run(c, 5000);
    assert_true(all_say_alive(c, L2) && has_object(c, L2, "deny"));
    assert_int_equal(c->at[F1].deaths + c->at[L3].deaths + c->at[EVIL].deaths, 3); /* of F0 */
    core_kill(c, L3, true);
    assert_until(c, all_say_dead, L3, 15000);
    cores_free(c);
}

/* A limited node's suspicion spreads to nobody, so the suspect keeps its incarnation. */
static void
a_suspect_answers_a_limited_node_directly(void **state)
{
    struct cores *c = five_nodes(evil_terms[0]);
    struct gossip *g = c->at[L2].g;

    (void)state;
    member_dead(g, c->now_ms, members_find(&g->members, &c->at[L3].id));
    core_drain(c, L2);
    assert_until(c, is_settled, 0, 10000);
    assert_int_equal(c->at[F0].deaths + c->at[F0].suspects, 0);
    assert_int_equal(gossip_self(c->at[L3].g).incarnation, 1);
    cores_free(c);
}

static void
an_operator_takes_the_policy_of_a_limited_node_once(void **state)
{
    struct cores *c = MESH_OF(FULL, "n1 1 ", "n2 1 ");
    struct attack a = { c, F0 };

    (void)state;
    (void)core_put(c, F0, "deny", GS_SLICE("all"), false);
    cores_run(c, 500);
    core_kill(c, F0, false);
    c->at[F0].heard++; /* a new disk, with a new key */
    give_terms(c, F0, FULL);
    core_new(c, F0, 100);
    gossip_join(c->at[F0].g, c->now_ms, &c->at[F0].address, 1);
    cores_run(c, 30000);
    assert_false(is_ready(c, F0));
    assert_int_equal(gossip_open_from(c->at[F0].g, c->now_ms, &c->at[1].id), GS_E_OK);
    assert_int_equal(gossip_opened_from(c->at[F0].g), GS_E_AGAIN);
    core_drain(c, F0);
    cores_run(c, 100);
    assert_int_equal(gossip_opened_from(c->at[F0].g), GS_E_OK);
    assert_true(is_ready(c, F0) && has_object(c, F0, "deny"));
    assert_int_equal(gossip_mesh(c->at[F0].g), gossip_mesh(c->at[1].g));
    send_record(c, 1, F0, forged(&a, GOSSIP_OPERATOR, 1, "allow", "all"));
    cores_run(c, 20000);
    assert_false(has_object(c, F0, "allow"));
    cores_free(c);
}

/* ---- invites ---- */

static void
an_invite_has_only_so_many_nodes(void **state)
{
    static const char group[] = "agents 2 ai/coder";
    struct cores *c = MESH_OF(FULL, "n1 1 ", group, group);
    unsigned third = add_node(c, group, F0), other;

    (void)state;
    cores_run(c, 10000);
    assert_false(is_ready(c, third));
    assert_true(all_say(c, third, GOSSIP_UNKNOWN));
    assert_true(counters(c, F0).denied[GOSSIP_DENIAL_NODES] > 0);
    other = add_node(c, "other 1 ", F0);
    assert_until(c, is_ready, other, 1000);
    core_kill(c, 2, false);
    assert_until(c, is_ready, third, 15000);
    assert_until(c, all_say_alive, third, 15000);
    assert_true(all_say(c, 2, GOSSIP_UNKNOWN));
    cores_free(c);
}

static void
a_group_can_be_enlarged(void **state)
{
    struct cores *c = MESH_OF(FULL, "agents 2 ai/coder", "agents 2 ai/coder", "agents 4 ai/coder");
    unsigned third;

    (void)state;
    assert_int_equal(counters(c, 3).denied[GOSSIP_DENIAL_NODES], 0);
    third = add_node(c, "agents 2 ai/coder", F0);
    cores_run(c, 3000);
    assert_false(is_ready(c, third));
    /* Nor can a member of the larger invite change to the smaller one. */
    core_kill(c, 3, false);
    give_terms(c, 3, "agents 2 ai/coder");
    start_again(c, 3, F0);
    cores_run(c, 1000);
    assert_int_equal(members_find(&c->at[F0].g->members, &c->at[3].id)->terms.nodes, 4);
    cores_free(c);
}

static void
a_rotation_ends_grants_that_no_record_vouches_for(void **state)
{
    struct cores *c = MESH_OF(FULL);
    unsigned late;

    (void)state;
    gossip_set_invites(c->at[F0].g, &(struct invite_rules){ .newest_key = c->keys.keys[0].id + 1 });
    late = add_node(c, "spare 1 shop/web", F0);
    cores_run(c, 3000);
    assert_false(is_ready(c, late));
    gossip_set_invites(c->at[F0].g, &(struct invite_rules){ .newest_key = c->keys.keys[0].id });
    assert_until(c, is_ready, late, 40000);
    cores_free(c);
}

static void
a_group_cannot_fill_the_store(void **state)
{
    static const char group[] = "agents 4096 ai/a,ai/b,ai/c,ai/d,ai/e,ai/f,ai/g,ai/h,ai/i,ai/j,"
                                "ai/k,ai/l,ai/m,ai/n,ai/o,ai/p,ai/q,ai/r,ai/s,ai/t";
    static char value[900];

    (void)state;
    memset(value, 'x', sizeof(value) - 1);
    for (unsigned has_key = 0; has_key < 2; has_key++) {
        struct cores *c = five_nodes(has_key ? FULL : group);
        struct attack a = { c, F0 };
        unsigned stored = 0;

        for (unsigned i = 0; i < EVIL; i++)
            c->cut[i][EVIL] = CUT_ALL; /* its core would withdraw them */
        for (char key[] = "ai/a"; key[3] <= 't'; key[3]++)
            stored += delivers(&a, forged(&a, GOSSIP_OWNER, EVIL, key, value));
        assert_true(stored >= 10 && (stored == 20) == has_key);
        assert_true(has_key || stored <= LIMITED_RECORD_BYTES_MIN / sizeof(value));
        core_put_own(c, L2, "shop/web", value);
        (void)core_put(c, F1, "deny", gs_slice_str(value), false);
        assert_until(c, is_ready, add_node(c, "other 1 ", F0), 1000);
        cores_run(c, 500);
        assert_true(has_offer(c, F0, L2, "shop/web") && has_object(c, F0, "deny"));
        cores_free(c);
    }
}

static void
new_terms_apply_to_former_offers(void **state)
{
    static char many[INVITE_BYTES_MAX] = "n2 1 shop/web";
    struct cores *c = five_nodes(evil_terms[0]);
    struct gossip_node n;

    (void)state;
    for (int i = 0; i < 60; i++) /* its record does not fit into a datagram then */
        (void)snprintf(many + strlen(many), 64, ",a-long-namespace/and-a-long-name-%d", i);
    core_put_own(c, L2, "shop/web", "x");
    cores_run(c, 500);
    for (unsigned shrinks = 0; shrinks < 2; shrinks++) {
        core_kill(c, L2, false);
        give_terms(c, L2, shrinks ? "n2 1 shop/other" : many);
        start_again(c, L2, F0);
        if (!shrinks)
            core_put_own(c, L2, "shop/web", "x");
        assert_until(c, is_settled, 0, 40000);
        assert_true(gossip_find_node(c->at[L3].g, &c->at[L2].id, &n));
        assert_true(gs_slice_eq(n.terms.text, grants[L2].terms.text));
        assert_int_equal(has_offer(c, L3, L2, "shop/web"), !shrinks);
        assert_int_equal(has_offer(c, F1, L2, "shop/web"), !shrinks);
    }
    cores_free(c);
}

/* The banned node can sign a full grant for an accomplice that gets the new gossip key. */
static void
during_a_ban_only_the_newest_key_gives_a_role(void **state)
{
    struct attack a = { five_nodes(FULL), F0 };
    struct crypto_keyring ring = { .count = 0 };

    (void)state;
    assert_int_equal(crypto_keyring_add(&ring, (uint8_t[CRYPTO_KEY_BYTES]){ 8 }, NULL), GS_E_OK);
    ring.keys[ring.count++] = a.c->keys.keys[0];
    gossip_set_keys(a.c->at[F0].g, a.c->now_ms, &ring);
    gossip_set_keys(a.c->at[EVIL].g, a.c->now_ms, &ring);
    gossip_revoke_keys(a.c->at[F0].g, ring.keys[0].id, &a.c->at[EVIL].id, 1);
    assert_false(writes_policy(&a));
    gossip_revoke_keys(a.c->at[F0].g, ring.keys[0].id, NULL, 0);
    assert_true(writes_policy(&a));
    cores_free(a.c);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_attack_needs_the_mesh_key),
        cmocka_unit_test(a_full_node_counts_what_it_denies),
        cmocka_unit_test(a_storm_of_lies_evicts_nobody),
        cmocka_unit_test(no_frame_of_a_stream_can_be_left_out),
        cmocka_unit_test(replayed_records_bring_nothing_back),
        cmocka_unit_test(only_a_full_node_makes_a_new_node_ready),
        cmocka_unit_test(a_seed_cannot_send_the_knocks_back),
        cmocka_unit_test(limited_nodes_go_on_alone),
        cmocka_unit_test(a_suspect_answers_a_limited_node_directly),
        cmocka_unit_test(an_operator_takes_the_policy_of_a_limited_node_once),
        cmocka_unit_test(an_invite_has_only_so_many_nodes),
        cmocka_unit_test(a_group_can_be_enlarged),
        cmocka_unit_test(a_rotation_ends_grants_that_no_record_vouches_for),
        cmocka_unit_test(a_group_cannot_fill_the_store),
        cmocka_unit_test(new_terms_apply_to_former_offers),
        cmocka_unit_test(during_a_ban_only_the_newest_key_gives_a_role),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
