/* test_liars.c - limits for members and strangers, and how their victims recover. */
#include "gossip/wire/peers.h"
#include "tests/unit/intruder.h"

static void
deliver(struct cores *c, unsigned to, const struct wire_packet *p)
{
    gossip_process(c->at[to].g, c->now_ms, cores_wall(c),
                   &(struct source){ SOURCE_DATAGRAM, c->at[2].address, 666, 0, ROLE_FULL }, p);
}

static void
forge(struct cores *c, unsigned to, enum gossip_class class, const char *key, uint64_t generation,
      struct gs_id writer, struct gs_slice value)
{
    struct wire_record w = { .r = { .class = class,
                                    .kind = strcmp(key, "node") ? CORES_KIND : GOSSIP_KIND_NODE,
                                    .key = gs_slice_str(key),
                                    .value = value,
                                    .version = { generation, 7, writer } } };
    struct version *v;

    assert_int_equal(version_make(&w, &v), GS_E_OK);
    deliver(c, to, &(struct wire_packet){ .records = &v->r.bytes, .record_count = 1 });
    version_free(v);
}

static void
forge_node(struct cores *c, unsigned to, uint64_t boot, struct gs_id id, const struct wire_node *n)
{
    struct gs_buf value;

    gs_buf_init(&value, NODE_RECORD_BYTES_MAX);
    assert_int_equal(wire_put_node(&value, n), GS_E_OK);
    forge(c, to, GOSSIP_OWNER, "node", boot, id, gs_buf_slice(&value));
    gs_buf_fini(&value);
}

/* A live member at an address where nothing responds. */
static void
invent(struct cores *c, unsigned to, struct gs_id id)
{
    char claim[WIRE_CLAIM_BYTES];

    forge_node(c, to, 1, id, &(struct wire_node){ GS_SLICE("x"), core_address(99) });
    wire_put_claim(claim, &(struct wire_claim){ .id = id, .state = GOSSIP_ALIVE, .boot = 1 });
    deliver(c, to, &(struct wire_packet){ .claims = gs_slice(claim, sizeof(claim)) });
}

/* Given  a flood of invented members
 * Then   few are admitted, they die soon, and a real node joins meanwhile */
static void
invented_members(void **state)
{
    struct cores *c = cores_with_intruder(2);

    (void)state;
    for (unsigned i = 0; i < 500; i++)
        invent(c, 0, (struct gs_id){ { 1, (uint8_t)i, (uint8_t)(i >> 8) } });
    assert_int_equal(c->at[0].g->members.count, 2 + ADMIT_BURST); /* with the liar */
    sessions_free(c->at[2].sessions);
    c->at[2].sessions = NULL;
    c->at[2].id = core_id(3);
    c->at[2].key = core_key(3);
    core_new(c, 2, 100); /* at the address of the liar */
    core_join(c, 2, 0);
    assert_until(c, all_know_all, 0, 5000);
    cores_run(c, 60000);
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(members_live(&c->at[i].g->members), 2);
    cores_free(c);
}

/* Given  an invented member with the short id of a node that has not joined yet
 * Then   that node replaces it, because it has the public key of its id */
static void
reserved_short_id(void **state)
{
    struct cores *c = cores_with_intruder(2);
    struct crypto_node_key key = { .seed = { 1 } };
    struct gs_id impostor;

    (void)state;
    crypto_node_key_derive(&key);
    impostor = key.id;
    impostor.bytes[15] ^= 1;
    invent(c, 0, impostor);
    cores_run(c, 100);
    assert_non_null(members_find(&c->at[1].g->members, &impostor));
    c->at[c->count++] = (struct core){ .id = key.id, .key = &key, .address = core_address(3) };
    core_new(c, 3, 100);
    core_join(c, 3, 0);
    assert_until(c, all_know_all, 0, 10000);
    cores_free(c);
}

/* Given  an object at the highest generation that is accepted
 * Then   an edit still reaches all nodes */
static void
highest_generation(void **state)
{
    struct cores *c = cores_with_intruder(2);
    struct gs_version v;

    (void)state;
    forge(c, 0, GOSSIP_OPERATOR, "k", records_ceiling(cores_wall(c)), c->at[2].id, GS_SLICE("x"));
    v = core_put(c, 0, "k", GS_SLICE("honest"), false);
    assert_true(v.generation > GENERATION_AHEAD);
    cores_run(c, 100);
    assert_true(core_has(c, 1, "k", &v));
    cores_free(c);
}

/* Given  a flood of large records in the name of an honest writer
 * Then   the store stays bounded, and that writer can still add objects and services */
static void
full_store(void **state)
{
    static const char value[60000];
    struct cores *c = cores_with_intruder(2);
    struct gossip_record r;
    struct gs_version v;
    char key[16];

    (void)state;
    for (unsigned i = 0; i < 1200; i++) {
        (void)snprintf(key, sizeof(key), "junk%u", i / 2);
        forge(c, i % 2, GOSSIP_OPERATOR, key, 1, c->at[0].id,
              gs_slice(value, i < 600 ? sizeof(value) : 1));
    }
    assert_in_range(c->at[1].g->records.store.use[GOSSIP_OPERATOR].bytes,
                    RECORDS_SHARED_BYTES - 999, RECORDS_SHARED_BYTES + 999);
    v = core_put(c, 0, "k", gs_slice(value, 2000), false);
    core_put_own(c, 0, "service", "v");
    cores_run(c, 3000);
    assert_true(core_has(c, 1, "k", &v));
    assert_true(gossip_find(c->at[1].g, GOSSIP_OWNER, &c->at[0].id, GS_SLICE("service"), &r));
    cores_free(c);
}

/* Fills the store of node 0. Node 1 seems to be both writer and sender. */
static void
flood(struct cores *c, bool deletions)
{
    struct source from = { SOURCE_ACCEPTED, c->at[2].address, short_id(&c->at[1].id), 0,
                           ROLE_FULL };
    uint64_t tomorrow = (cores_wall(c) + 24 * 3600000) << 16;
    char key[16];

    for (unsigned i = 0; i < RECORDS_SHARED_MAX + WRITER_RECORDS_MAX; i++) {
        struct wire_record w = { .r = { .class = GOSSIP_OPERATOR,
                                        .kind = CORES_KIND,
                                        .tombstone = deletions,
                                        .version = { 2, tomorrow, c->at[1].id } } };
        struct version *v;

        (void)snprintf(key, sizeof(key), "junk%05u", i);
        w.r.key = gs_slice_str(key);
        assert_int_equal(version_make(&w, &v), GS_E_OK);
        gossip_process(c->at[0].g, c->now_ms, cores_wall(c), &from,
                       &(struct wire_packet){ .records = &v->r.bytes, .record_count = 1 });
        version_free(v);
    }
}

/* Given  a flood that uses up the quota of an honest node
 * Then   its objects still arrive, and news does not wait behind the flood */
static void
forged_sender(void **state)
{
    struct cores *c = cores_with_intruder(2);
    struct gs_version v, w;

    (void)state;
    cores_run(c, 2000);
    flood(c, false);
    v = core_put(c, 1, "v", GS_SLICE("x"), false);
    w = core_put(c, 0, "w", GS_SLICE("x"), false);
    cores_run(c, 250);
    assert_true(core_has(c, 0, "v", &v));
    assert_true(core_has(c, 1, "w", &w));
    cores_free(c);
}

/* Given  a full store
 * Then   a test for room costs no quota, and fails when a write would */
static void
a_test_for_room(void **state)
{
    struct cores *c = cores_with_intruder(2);
    struct gossip_op op = { .kind = CORES_KIND, .key = GS_SLICE("new"), .value = GS_SLICE("x") };
    char key[16];
    unsigned written = 0;

    (void)state;
    cores_run(c, 2000);
    flood(c, false);
    for (unsigned i = 0; i < WRITER_RECORDS_MAX; i++)
        assert_int_equal(gossip_check_room(c->at[0].g, &op, 1, NULL), GS_E_OK);
    while (gossip_check_room(c->at[0].g, &op, 1, NULL) == GS_E_OK) {
        (void)snprintf(key, sizeof(key), "own%u", written++);
        (void)core_put(c, 0, key, GS_SLICE("x"), false); /* it asserts success */
    }
    assert_int_equal(written, WRITER_RECORDS_MAX / 2);
    cores_free(c);
}

/* Given  an honest node that passes on lies in its own name to a full store
 * Then   deletions cost it no quota, and objects only for a while */
static void
relayed_lies(void **state)
{
    struct cores *c = cores_with_intruder(2);
    struct source from = { SOURCE_DATAGRAM, c->at[1].address, short_id(&c->at[1].id), 0,
                           ROLE_FULL };
    struct gossip_record r = { .class = GOSSIP_OPERATOR,
                               .key = GS_SLICE("k"),
                               .tombstone = true,
                               .version = { 1, cores_wall(c) << 16, c->at[1].id } };
    struct gossip *g = c->at[0].g;

    (void)state;
    cores_run(c, 2000);
    flood(c, false);
    assert_false(quota_admits(g, c->now_ms, &from, &r, r.key));
    r.tombstone = false;
    for (unsigned i = 0; i <= WRITER_RECORDS_MAX; i++)
        assert_int_equal(quota_admits(g, c->now_ms, &from, &r, r.key), i < WRITER_RECORDS_MAX);
    c->now_ms += 3 * HLC_AHEAD_MS;
    assert_false(quota_admits(g, c->now_ms, &from, &r, r.key));
    r.version.hlc = cores_wall(c) << 16;
    assert_true(quota_admits(g, c->now_ms, &from, &r, r.key));
    cores_free(c);
}

/* Given  a flood of deletions from the future
 * Then   they are dropped once they were sent, and the floor stays at the time of the flood */
static void
invented_deletions(void **state)
{
    struct cores *c = cores_with_intruder(2);
    struct records *r = &c->at[0].g->records;
    struct gossip_event e;

    (void)state;
    flood(c, true);
    while (records_next_unsent(r) || records_next_event(r, &e))
        ;
    records_tick(r, c->now_ms + 2000);
    assert_int_equal(r->store.use[GOSSIP_OPERATOR].tombstones, TOMBSTONES_MIN);
    assert_int_equal(r->store.floor_hlc >> 16, cores_wall(c));
    cores_free(c);
}

/* Given  forged records that fill the quota of a node
 * Then   that node removes them everywhere, and leaves no tombstones */
static void
forged_services(void **state)
{
    struct cores *c = cores_with_intruder(2);
    char key[16];

    (void)state;
    for (unsigned i = 0; i < OWNER_RECORDS_MAX + 10; i++) {
        (void)snprintf(key, sizeof(key), "junk%u", i);
        forge(c, 0, GOSSIP_OWNER, key, 100, c->at[1].id, GS_SLICE("x"));
    }
    assert_int_equal(counters(c, 0).records, 2 + OWNER_RECORDS_MAX);
    core_put_own(c, 1, "service", "v");
    cores_run(c, 15000);
    assert_non_null(key_list_find(&c->at[0].g->records.store, &c->at[1].id));
    assert_int_equal(counters(c, 0).records, 5); /* three nodes, the service and that list */
    assert_true(counters(c, 0).tombstones <= OWN_TOMBSTONES_MAX);
    assert_true(roots_equal(c, 0));
    cores_free(c);
}

/* Given  a node whose sequence numbers have fallen, as after a VM snapshot was restored
 * Then   the real packets count as replayed only until the next stream */
static void
fallen_sequence(void **state)
{
    struct cores *c = cores_settled(2);
    struct sessions *sessions = c->at[1].g->sessions;
    uint64_t replayed;

    (void)state;
    sessions->sequence += 1000000;
    gossip_ping(c->at[1].g, c->now_ms, &c->at[0].id, NULL);
    core_drain(c, 1);
    sessions->sequence -= 1000000;
    cores_run(c, 3000);
    replayed = counters(c, 0).refused_packets[GOSSIP_REFUSAL_REPLAYED];
    assert_true(replayed > 0);
    cores_run(c, 5000);
    assert_int_equal(counters(c, 0).refused_packets[GOSSIP_REFUSAL_REPLAYED], replayed);
    cores_free(c);
}

/* Given  a proof that an earlier process with a node's id has seen that node
 * Then   the node gives up its id only if its own key has signed the proof */
static void
forged_clone(void **state)
{
    struct crypto_node_key key = { .seed = { 1 } };
    struct wire_node n = { .name = GS_SLICE("x"), .address = core_address(9) };
    struct cores *c = cores_new(3);
    struct clone_proof proof;

    (void)state;
    crypto_node_key_derive(&key);
    c->at[1].id = key.id;
    c->at[1].key = &key;
    cores_start(c);
    assert_until(c, is_settled, 0, 5000);
    proof = c->at[1].g->clone.proof;
    proof.rival = proof.writer;
    proof.writer.boot[7] = proof.mutual = 1;
    n.public_key = key.public_key;
    n.proof = gs_slice(&proof, sizeof(proof));
    forge_node(c, 0, 200, key.id, &n);
    cores_run(c, 1000);
    assert_int_equal(gossip_self(c->at[1].g).boot, 201);
    assert_int_equal(c->at[1].g->clone.state, CLONE_UNIQUE);
    assert_int_equal(c->at[0].clones, 0);
    cores_free(c);
}

/* Given  a real clone that cannot reach the original
 * Then   their proofs travel by gossip */
static void
clone_behind_a_firewall(void **state)
{
    struct crypto_node_key key = { .seed = { 1 } };
    struct cores *c = cores_new(3);

    (void)state;
    crypto_node_key_derive(&key);
    c->at[1].id = c->at[2].id = key.id;
    c->at[1].key = c->at[2].key = &key;
    cut(c, 1, 2, CUT_ALL);
    cores_start(c);
    cores_run(c, 10000);
    assert_int_equal(c->at[1].g->clone.state, CLONE_RIVAL);
    assert_int_equal(c->at[2].g->clone.state, CLONE_SILENT);
    assert_int_equal(c->at[0].clones, 1);
    assert_non_null(members_at_address(&c->at[0].g->members, &c->at[1].address));
    cores_free(c);
}

/* Given  strangers that open streams without end
 * Then   they displace neither a member nor, from one address, another stranger */
static void
places_for_streams(void **state)
{
    struct cores *c = cores_settled(2);
    struct gossip *g = c->at[0].g;
    struct gs_addr from = core_address(9);
    uint32_t member, joiner = gossip_stream_accept(g, c->now_ms, &from);

    (void)state;
    from = core_address(10);
    for (unsigned i = 0; i < 100; i++)
        (void)gossip_stream_accept(g, c->now_ms, &from);
    assert_non_null(streams_find(g, joiner));
    assert_int_equal(gossip_stream_frame_max(g, joiner), PACKET_BYTES_MAX);
    member = gossip_stream_accept(g, c->now_ms, &c->at[1].address);
    for (unsigned i = 0; i < 100; i++) {
        from = core_address(11 + i);
        (void)gossip_stream_accept(g, c->now_ms, &from);
    }
    assert_non_null(streams_find(g, member));
    assert_true(counters(c, 0).streams_evicted >= 100);
    syncs_tick(g, c->now_ms + SYNC_TIMEOUT_MS);
    assert_int_equal(counters(c, 0).streams_timed_out, SYNC_ACCEPTED_MAX);
    cores_free(c);
}

/* Given  two of three nodes that switch to a new key, one after the other
 * Then   they do not suspect each other, and the third one reports the key that it lacks */
static void
a_new_key(void **state)
{
    static const uint8_t key[CRYPTO_KEY_BYTES] = { 8 };
    struct cores *c = cores_settled(3);
    struct crypto_keyring both = c->keys, swapped;

    (void)state;
    assert_int_equal(crypto_keyring_add(&both, key, NULL), GS_E_OK);
    swapped = (struct crypto_keyring){ { both.keys[1], both.keys[0] }, 2 };
    for (unsigned step = 0; step < 4; step++) {
        assert_int_equal(gossip_key_used_ms(c->at[1].g, crypto_keyring_id(key)) > 0, step == 3);
        gossip_set_keys(c->at[step % 2].g, c->now_ms, step < 2 ? &both : &swapped);
        cores_run(c, 3000);
        assert_true(state_at(c, 0, 1) == GOSSIP_ALIVE && state_at(c, 1, 0) == GOSSIP_ALIVE);
    }
    assert_int_equal(c->at[0].unknown_keys, 0);
    assert_in_range(c->at[2].unknown_keys, 2, 9);
    cores_free(c);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(invented_members),   cmocka_unit_test(reserved_short_id),
        cmocka_unit_test(highest_generation), cmocka_unit_test(full_store),
        cmocka_unit_test(forged_services),    cmocka_unit_test(fallen_sequence),
        cmocka_unit_test(forged_clone),       cmocka_unit_test(clone_behind_a_firewall),
        cmocka_unit_test(places_for_streams), cmocka_unit_test(a_new_key),
        cmocka_unit_test(a_test_for_room),    cmocka_unit_test(relayed_lies),
        cmocka_unit_test(forged_sender),      cmocka_unit_test(invented_deletions),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
