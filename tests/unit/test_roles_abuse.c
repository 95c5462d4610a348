/* test_roles_abuse.c - a limited node gains nothing by abusing what it is allowed to do. */
#include "tests/unit/roles.h"

/* A full node relays both in one packet: a new node of the invite, and that the former is alive. */
static void
a_claim_does_not_return_a_lost_place(void **state)
{
    struct cores *c = five_nodes(evil_terms[0]);
    struct wire_claim alive = member_own_claim(c->at[EVIL].g);
    char claim[WIRE_CLAIM_BYTES];
    struct gs_slice record;
    unsigned second;

    (void)state;
    core_kill(c, EVIL, false);
    assert_until(c, all_say_dead, EVIL, 10000);
    second = add_node(c, evil_terms[0], F0);
    isolate(c, second, CUT_ALL);
    record = self_record(c->at[second].g);
    alive.incarnation++;
    wire_put_claim(claim, &alive);
    send_as(c, F1, F0,
            (struct wire_packet){
                .records = &record, .record_count = 1, .claims = gs_slice(claim, sizeof(claim)) });
    cores_run(c, 2);
    assert_non_null(members_find(&c->at[F0].g->members, &c->at[second].id));
    assert_int_equal(c->at[F0].g->members.limited, 3);
    cores_free(c);
}

static void
forged_datagrams_keep_no_node_out(void **state)
{
    struct cores *c = five_nodes(evil_terms[0]);

    (void)state;
    for (unsigned i = 0; i < SENDER_HOSTS; i++) /* as after a flood from all addresses */
        c->at[F0].g->senders.full_ms[false][i] = c->now_ms + 60000;
    assert_until(c, is_ready, add_node(c, "n5 1 ", F0), 1000);
    cores_free(c);
}

static void
pings_go_only_to_the_address_of_their_target(void **state)
{
    (void)state;
    for (unsigned is_full = 0; is_full < 2; is_full++) {
        struct cores *c = five_nodes(evil_terms[is_full]);
        struct wire_probe p = { WIRE_PING_REQ, .sequence = 7, .target = c->at[L2].id,
                                .address = c->at[EVIL].address };

        send_as(c, EVIL, F0, (struct wire_packet){ .probe = p });
        cores_run(c, 1);
        assert_int_equal(c->at[F0].g->probes.relays_end, is_full);
        assert_int_equal(counters(c, F0).hints_dropped, !is_full);
        cores_free(c);
    }
}

static void
old_roots_do_not_delay_the_comparison(void **state)
{
    struct cores *c = five_nodes(evil_terms[0]);
    struct gossip *g = c->at[L2].g;
    uint64_t due_ms = g->hints.compare_ms, roots[WIRE_CLASSES];

    (void)state;
    gossip_roots(g, roots);
    assert_true(g->hints.asked == 0 && due_ms > c->now_ms);
    hints_on_full_roots(g, due_ms - 1, short_id(&c->at[F0].id), roots);
    assert_int_equal(g->hints.compare_ms, due_ms);
    cores_free(c);
}

static void
pulls_of_a_limited_node_have_a_rate(void **state)
{
    static const char note[WIRE_NOTE_BYTES];
    struct cores *c = five_nodes(evil_terms[0]);

    (void)state;
    for (unsigned i = 0; i < 200; i++)
        send_as(c, EVIL, F0, (struct wire_packet){ .pull = gs_slice(note, sizeof(note)) });
    cores_run(c, 1);
    assert_in_range(counters(c, F0).hints_dropped, 50, 100);
    for (unsigned i = 0; i < 200; i++)
        send_as(c, EVIL, F1, (struct wire_packet){ .flags = WIRE_ASK_RECORD });
    cores_run(c, 1);
    assert_in_range(counters(c, F1).hints_dropped, 50, 100);
    cores_free(c);
}

/* F1 has admitted a second node of the invite, and relays its records in either order. */
static void
a_node_without_a_place_leaves_no_records(void **state)
{
    struct cores *c = five_nodes(evil_terms[0]);
    unsigned second = add_node(c, evil_terms[0], F0);
    struct gs_slice record = self_record(c->at[second].g);
    struct wire_claim alive = member_own_claim(c->at[second].g);
    char claim[WIRE_CLAIM_BYTES];
    uint64_t hlc = cores_wall(c) << 16;
    struct gossip_record offer = { GOSSIP_OWNER,
                                   CORES_KIND,
                                   false,
                                   GS_SLICE("shop/evil"),
                                   GS_SLICE("x"),
                                   { c->at[second].g->records.boot, hlc, c->at[second].id },
                                   hlc };

    (void)state;
    isolate(c, second, CUT_ALL);
    send_record(c, F1, F0, offer);
    cores_run(c, 1);
    assert_true(has_offer(c, F0, second, "shop/evil"));
    wire_put_claim(claim, &alive);
    send_as(c, F1, F0,
            (struct wire_packet){
                .records = &record, .record_count = 1, .claims = gs_slice(claim, sizeof(claim)) });
    cores_run(c, 2);
    assert_false(has_offer(c, F0, second, "shop/evil"));
    send_claim(c, F1, F0, alive);
    send_record(c, F1, F0, offer);
    cores_run(c, 1);
    assert_null(members_find(&c->at[F0].g->members, &c->at[second].id));
    cores_free(c);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_claim_does_not_return_a_lost_place),
        cmocka_unit_test(forged_datagrams_keep_no_node_out),
        cmocka_unit_test(pings_go_only_to_the_address_of_their_target),
        cmocka_unit_test(old_roots_do_not_delay_the_comparison),
        cmocka_unit_test(pulls_of_a_limited_node_have_a_rate),
        cmocka_unit_test(a_node_without_a_place_leaves_no_records),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
