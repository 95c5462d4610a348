/* test_sync.c - streams: digest exchanges, fetching records, and peers that misuse them. */
#include "tests/unit/intruder.h"

/* ---- one end of a stream, controlled by the test ---- */

struct caller {
    struct cores *c;
    unsigned node; /* index of the attacker */
    unsigned to;
    uint32_t stream; /* number at the other end; 0: not accepted */
    struct session_stream sessions;
    bool closed; /* by the other end */
    size_t frames;
    uint32_t flags; /* of the last frame */
    size_t records; /* in all frames */
};

static void
caller_look(struct caller *k, struct gs_slice bytes)
{
    static struct gs_slice records[WIRE_PACKET_RECORDS_MAX];
    struct core *n = &k->c->at[k->node];
    char *plain = gs_alloc(bytes.len + 1);
    struct session_packet o = session_decrypt(n->sessions, bytes, &k->sessions, plain);
    struct wire_packet p;

    assert_int_not_equal(o.verdict, PACKET_REJECTED);
    assert_int_equal(wire_read_packet(o.body, &p, records), GS_E_OK);
    (void)!session_stream_verify(n->sessions, k->c->now_ms, &k->sessions, &o,
                                 &(struct session_tokens){ p.challenge, p.echo });
    k->frames++;
    k->flags = p.flags;
    k->records += p.record_count;
    gs_free(plain);
}

/* Read what the other end sends on this stream. Other messages are delivered normally. */
static void
caller_drain(struct caller *k)
{
    struct gossip *g = k->c->at[k->to].g;
    struct gossip_action a;

    while (gossip_next_action(g, &a)) {
        if (a.stream != k->stream || a.type < GOSSIP_STREAM_SEND) {
            core_act(k->c, k->to, &a);
            continue;
        }
        k->closed = k->closed || a.type == GOSSIP_STREAM_CLOSE;
        if (a.type == GOSSIP_STREAM_SEND) {
            caller_look(k, a.bytes);
            gossip_stream_sent(g, k->c->now_ms, k->stream);
        }
    }
    core_drain(k->c, k->to);
}

static struct caller
call(struct cores *c, unsigned to)
{
    struct caller k = { .c = c, .node = c->count - 1, .to = to };

    session_stream_init(c->at[k.node].sessions, &k.sessions);
    k.sessions.pair = *session_pair(c->at[k.node].sessions, short_id(&c->at[to].id));
    k.stream = gossip_stream_accept(c->at[to].g, c->now_ms, &c->at[k.node].address);
    return k;
}

static void
say_bytes(struct caller *k, struct gs_slice bytes)
{
    gossip_stream_frame(k->c->at[k->to].g, k->c->now_ms, cores_wall(k->c), k->stream, bytes);
    caller_drain(k);
}

static void
say(struct caller *k, const struct wire_packet *said)
{
    struct session_tokens t = session_stream_tokens(&k->sessions);
    struct wire_packet p = *said;
    struct gs_buf body;
    char *sealed;
    size_t len;

    p.challenge = t.challenge;
    p.echo = t.echo;
    p.public_key = k->c->at[k->node].key->public_key;
    gs_buf_init(&body, FRAME_BYTES_MAX - PACKET_OVERHEAD);
    assert_int_equal(wire_put_packet(&body, &p), GS_E_OK);
    len = gs_buf_slice(&body).len + PACKET_OVERHEAD;
    sealed = gs_alloc(len);
    session_encrypt(k->c->at[k->node].sessions, &(struct session_to){ .stream = &k->sessions },
                    gs_buf_slice(&body), sealed);
    gs_buf_fini(&body);
    say_bytes(k, gs_slice(sealed, len));
    gs_free(sealed);
}

/* Verify both sessions with two frames. The second one has the first content. */
static void
introduce(struct caller *k)
{
    assert_int_not_equal(k->stream, 0);
    say(k, &(struct wire_packet){ 0 });
    assert_int_equal(k->frames, 1);
    assert_false(k->closed);
}

static struct gs_slice
some_buckets(void)
{
    static const char buckets[8 * DIGEST_BUCKETS * WIRE_CLASSES];

    return gs_slice(buckets, sizeof(buckets));
}

/* ---- digests ---- */

static struct gs_version last_put;

static bool
all_have_the_last(const struct cores *c, unsigned unused)
{
    (void)unused;
    for (unsigned i = 0; i < c->count; i++) {
        if (c->at[i].g && !core_has(c, i, "key199", &last_put))
            return false;
    }
    return roots_equal(c, 0);
}

static void
put_keys(struct cores *c, unsigned at, unsigned from, unsigned to, size_t bytes)
{
    char *value = calloc(1, bytes);

    for (unsigned i = from; i < to; i++) {
        char key[16];

        (void)snprintf(key, sizeof(key), "key%u", i);
        memcpy(value, &c->now_ms, sizeof(c->now_ms));
        last_put = core_put(c, at, key, gs_slice(value, bytes), false);
    }
    free(value);
}

/* Given  three nodes with 200 records of 400 bytes, a tenth of which changes while one node is cut
 *        off for less than the suspicion timeout
 * When   it can be reached again
 * Then   a digest exchange sends it the missing records, and hardly more */
static void
test_sync_sends_only_missing_records(void **state)
{
    struct cores *c = cores_settled(3);
    size_t bytes;

    (void)state;
    put_keys(c, 0, 0, 200, 400);
    assert_until(c, is_settled, 0, 20000);
    isolate(c, 2, CUT_ALL);
    put_keys(c, 0, 180, 200, 400);
    cores_run(c, 900);
    isolate(c, 2, 0);
    bytes = c->bytes;
    assert_until(c, all_have_the_last, 0, 5000);
    /* A record has about 520 bytes in total. Versions that differ are sent in both directions, and
     * new records are forwarded. Unchanged records (104,000 bytes) are not sent. */
    assert_true(c->bytes - bytes <= 4 * 20 * 520);
    assert_until(c, is_settled, 0, 20000);
    cores_free(c);
}

/* Given  a node with many records, none of which fits into a datagram
 * When   another node joins
 * Then   it gets all of them in one exchange with many frames */
static void
test_many_frames(void **state)
{
    struct cores *c = cores_new(2);

    (void)state;
    core_new(c, 0, 100);
    core_join(c, 0, CORES_MAX);
    put_keys(c, 0, 0, 200, 3000);
    core_new(c, 1, 100);
    core_join(c, 1, 0);
    assert_until(c, all_have_the_last, 0, 1000);
    assert_int_equal(counters(c, 1).syncs, 1);
    assert_int_equal(counters(c, 1).syncs_failed, 0);
    assert_true(gossip_is_ready(c->at[1].g));
    cores_free(c);
}

#define OWNERS 10
#define OWNED_EACH (OWNER_RECORDS_MAX - 1)
_Static_assert(OWNERS *OWNED_EACH > SYNC_ENTRIES_MAX && OWNERS * OWNED_EACH > RECORDS_MAX,
               "too few");

static bool
has_all_owned(const struct cores *c, unsigned node)
{
    return counters(c, node).records >= OWNERS * OWNED_EACH;
}

static bool
is_ready(const struct cores *c, unsigned node)
{
    return gossip_is_ready(c->at[node].g);
}

/* Given  a node with more records of other nodes than one frame can list, or policy may have
 * When   another node joins
 * Then   it is ready after one exchange, with all of them, and policy can still be written */
static void
test_entries_span_frames(void **state)
{
    struct cores *c = cores_new(2);
    struct records *all;
    struct gs_version v;

    (void)state;
    core_new(c, 0, 100);
    core_join(c, 0, CORES_MAX);
    all = &c->at[0].g->records;
    for (unsigned i = 0; i < OWNERS * OWNED_EACH; i++) {
        struct wire_record w = { .r = { .class = GOSSIP_OWNER,
                                        .kind = CORES_KIND,
                                        .version = { 1, i + 1, core_id(2 + i / OWNED_EACH) } } };
        struct source from = { SOURCE_OPENED, c->at[1].address, .role = ROLE_FULL };
        struct version *made;
        char key[16];

        (void)snprintf(key, sizeof(key), "service%05u", i);
        w.r.key = gs_slice_str(key);
        assert_int_equal(version_make(&w, &made), GS_E_OK);
        gossip_process(c->at[0].g, c->now_ms, cores_wall(c), &from,
                       &(struct wire_packet){ .records = &made->r.bytes, .record_count = 1 });
        version_free(made);
    }
    assert_int_equal(all->store.use[GOSSIP_OWNER].records, OWNERS * OWNED_EACH + 1);
    core_new(c, 1, 100);
    core_join(c, 1, 0);
    assert_until(c, is_ready, 1, 5000);
    assert_true(has_all_owned(c, 1));
    assert_int_equal(counters(c, 1).syncs, 1);
    v = core_put(c, 1, "route", GS_SLICE("x"), false);
    cores_run(c, 2000);
    assert_true(core_has(c, 0, "route", &v));
    assert_int_equal(counters(c, 1).no_room_ms, 0);
    cores_free(c);
}

/* Given  a mesh that was split for ten minutes, with writes on both sides
 * When   the links work again
 * Then   within seconds, all nodes list each other and have all records */
static void
test_partition_heals(void **state)
{
    struct cores *c = cores_settled(6);

    (void)state;
    for (unsigned a = 0; a < 3; a++) {
        for (unsigned b = 3; b < 6; b++)
            cut(c, a, b, CUT_ALL);
    }
    cores_run(c, 600000);
    assert_int_equal(state_at(c, 0, 4), GOSSIP_DEAD);
    assert_int_equal(state_at(c, 4, 0), GOSSIP_DEAD);
    put_keys(c, 0, 0, 20, 100);
    put_keys(c, 4, 180, 200, 100);
    memset(c->cut, 0, sizeof(c->cut));
    assert_until(c, all_know_all, 0, 15000);
    assert_until(c, is_settled, 0, 15000);
    assert_int_equal(counters(c, 0).records, 40 + 6);
    cores_free(c);
}

/* ---- misuse of streams ---- */

/* Given  a server
 * When   a client sends junk, a forged frame, one that is too long, or content before verification
 * Then   the stream is closed and counted, and nothing else changes */
static void
test_invalid_data_closes_a_stream(void **state)
{
    struct cores *c = cores_with_intruder(2);
    char *long_one = calloc(1, FRAME_BYTES_MAX + 1);
    char forged[64] = { (char)0xc1 };
    uint64_t before[WIRE_CLASSES], after[WIRE_CLASSES];
    const struct gs_slice bad[] = { GS_SLICE("x"),
                                    GS_SLICE("junk that is long enough to be a packet "
                                             "of ours, but is none at all"),
                                    gs_slice(forged, sizeof(forged)),
                                    gs_slice(long_one, FRAME_BYTES_MAX + 1), GS_SLICE("") };
    struct gossip_counters n = counters(c, 0), m;

    (void)state;
    gossip_roots(c->at[0].g, before);
    for (size_t i = 0; i < GS_COUNT(bad); i++) {
        struct caller k = call(c, 0);

        say_bytes(&k, bad[i]);
        assert_true(k.closed);
        assert_int_equal(k.frames, 0);
    }
    m = counters(c, 0);
    assert_int_equal(
        m.refused_packets[GOSSIP_REFUSAL_JUNK] + m.refused_packets[GOSSIP_REFUSAL_KEY] +
            m.refused_packets[GOSSIP_REFUSAL_FORGED],
        n.refused_packets[GOSSIP_REFUSAL_JUNK] + n.refused_packets[GOSSIP_REFUSAL_KEY] +
            n.refused_packets[GOSSIP_REFUSAL_FORGED] + GS_COUNT(bad));
    gossip_roots(c->at[0].g, after);
    assert_memory_equal(before, after, sizeof(before));
    free(long_one);
    cores_free(c);
}

/* Given  a server
 * When   a client does not echo the challenge
 * Then   the stream is closed after the second frame */
static void
test_unverified_client_is_not_served(void **state)
{
    struct cores *c = cores_with_intruder(2);
    struct caller k = call(c, 0);

    (void)state;
    introduce(&k);
    k.sessions.echo = 4711;
    say(&k, &(struct wire_packet){ .buckets = some_buckets() });
    assert_true(k.closed);
    assert_int_equal(k.frames, 1);
    assert_true(counters(c, 0).refused_packets[GOSSIP_REFUSAL_UNKNOWN] > 0);
    cores_free(c);
}

/* Given  a server
 * When   a verified client sends messages in the wrong order: masks, the end first, everything
 *        twice, requests for missing records, a ping in between
 * Then   nothing breaks, and the stream's slot is free afterwards */
static void
test_wrong_order(void **state)
{
    struct cores *c = cores_with_intruder(2);
    char notes[1000 * WIRE_NOTE_BYTES];
    char entries[1000 * WIRE_ENTRY_BYTES];

    (void)state;
    memset(notes, 0x5a, sizeof(notes));
    memset(entries, 0xa5, sizeof(entries));
    for (unsigned round = 0; round < 20; round++) {
        struct caller k = call(c, 0);
        const struct wire_packet all[] = {
            { .has_masks = true,
              .masks = { UINT64_MAX, UINT64_MAX, UINT64_MAX },
              .entries = { GS_SLICE_NONE, gs_slice(entries, sizeof(entries)),
                           gs_slice(entries, sizeof(entries)) } },
            { .flags = WIRE_DONE },
            { .buckets = some_buckets() },
            { .pull = gs_slice(notes, sizeof(notes)) },
            { .flags = WIRE_BUSY },
            { .probe = { .type = WIRE_PING, .target = c->at[0].id } },
            { .probe = { .type = WIRE_PING, .target = c->at[1].id } },
            { .buckets = some_buckets(), .flags = WIRE_DONE },
        };

        introduce(&k);
        for (unsigned i = 0; i < GS_COUNT(all) && !k.closed; i++)
            say(&k, &all[(i * 3 + round) % GS_COUNT(all)]);
        if (!k.closed)
            gossip_stream_closed(c->at[0].g, c->now_ms, k.stream, false);
        caller_drain(&k);
    }
    for (size_t i = 0; i < SYNCS_MAX; i++)
        assert_false(c->at[0].g->syncs.all[i].used);
    cores_free(c);
}

/* Given  clients that connect and send nothing
 * When   SYNC_TIMEOUT_MS have passed
 * Then   they are closed and others can connect; their number is always limited */
static void
test_silent_stream_times_out(void **state)
{
    struct cores *c = cores_with_intruder(2);
    struct caller k[SYNC_ACCEPTED_MAX + 1];
    unsigned i;

    (void)state;
    for (i = 0; i < GS_COUNT(k); i++) {
        k[i] = call(c, 0);
        assert_int_not_equal(k[i].stream, 0);
    }
    assert_null(streams_find(c->at[0].g, k[0].stream));
    assert_non_null(streams_find(c->at[0].g, k[1].stream));
    for (i = 0; i < SYNC_TIMEOUT_MS / 10; i++)
        cores_run(c, 10);
    cores_run(c, 10);
    for (i = 0; i < SYNCS_MAX; i++)
        assert_false(c->at[0].g->syncs.all[i].used);
    assert_int_not_equal(call(c, 0).stream, 0);
    cores_free(c);
}

/* Given  a server with the maximum number of exchanges
 * When   another peer requests one
 * Then   it learns that the server is busy; a probe by TCP still succeeds */
static void
test_busy_server_reports_it(void **state)
{
    struct cores *c = cores_with_intruder(2);
    struct caller k[SYNC_IN_MAX], more, probe;

    (void)state;
    for (unsigned i = 0; i < SYNC_IN_MAX; i++) {
        k[i] = call(c, 0);
        introduce(&k[i]);
        say(&k[i], &(struct wire_packet){ .buckets = some_buckets() });
        assert_false(k[i].flags & WIRE_BUSY);
    }
    more = call(c, 0);
    introduce(&more);
    say(&more, &(struct wire_packet){ .buckets = some_buckets() });
    assert_true(more.flags & WIRE_BUSY);
    assert_int_equal(more.records, 0);
    probe = call(c, 0);
    introduce(&probe);
    say(&probe, &(struct wire_packet){ .probe = { .type = WIRE_PING, .target = c->at[0].id } });
    assert_false(probe.flags & WIRE_BUSY);
    assert_int_equal(probe.frames, 2);
    cores_free(c);
}

/* Given  twenty nodes that start at once
 * When   all join through one seed
 * Then   some find it busy and retry: all have joined within seconds */
static void
test_many_nodes_join_through_one_seed(void **state)
{
    struct cores *c = cores_new(20);

    (void)state;
    cores_start(c);
    assert_until(c, all_know_all, 0, 2000);
    assert_until(c, is_settled, 0, 10000);
    cores_free(c);
}

/* Given  a member that repeatedly announces records that do not exist, as too large for datagrams
 * When   a node tries to fetch them
 * Then   only a few streams are opened, and they end */
static void
test_flood_of_announcements(void **state)
{
    struct cores *c = cores_with_intruder(2);
    char notes[80 * WIRE_NOTE_BYTES];
    size_t used = 0, heard = c->at[2].heard;

    (void)state;
    for (unsigned i = 0; i < 200; i++) {
        memset(notes, (int)i + 1, sizeof(notes));
        notes[0] = (char)(i >> 8);
        intruder_send(c, 2, 0,
                      &(struct wire_packet){ .announce = gs_slice(notes, sizeof(notes)),
                                             .flags = i % 2 ? WIRE_LARGE : 0 });
    }
    cores_run(c, 2);
    for (size_t i = 0; i < SYNCS_MAX; i++)
        used += c->at[0].g->syncs.all[i].used;
    assert_true(used <= SYNC_OUT_MAX + 2);
    cores_run(c, 10);
    assert_true(c->at[2].heard - heard <= 100 + 20); /* one request for each of the small ones */
    cores_run(c, 2 * SYNC_TIMEOUT_MS);
    for (size_t i = 0; i < SYNCS_MAX; i++)
        assert_false(c->at[0].g->syncs.all[i].used);
    cores_free(c);
}

/* ---- only TCP works ---- */

static uint64_t
exchanges(const struct cores *c)
{
    uint64_t n = 0;

    for (unsigned i = 0; i < c->count; i++)
        n += counters(c, i).syncs;
    return n;
}

/* Given  two nodes, then five, one of which can only be reached by TCP
 * When   it and another node write
 * Then   each has the other's record within two periods, because the probe by TCP detects the
 *        difference. While there is none, no exchange is started */
static void
test_records_arrive_over_tcp_only(void **state)
{
    static const unsigned sizes[] = { 2, 5 };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(sizes); i++) {
        struct cores *c = cores_settled(sizes[i]);
        struct gs_version there, here;
        uint64_t before;

        isolate(c, 1, CUT_UDP);
        there = core_put(c, 1, "there", GS_SLICE("v"), false);
        here = core_put(c, 0, "here", GS_SLICE("v"), false);
        assert_until(c, roots_equal, 0, 2 * (PROBE_MS + PROBE_TIMEOUT_MS));
        assert_true(core_has(c, 0, "there", &there));
        assert_true(core_has(c, 1, "here", &here));
        cores_run(c, 2000);
        before = exchanges(c);
        cores_run(c, 60000);
        assert_int_equal(exchanges(c), before);
        assert_true(all_know_all(c, 0));
        cores_free(c);
    }
}

static void
split(struct cores *c, unsigned what)
{
    for (unsigned a = 0; a < c->count / 2; a++) {
        for (unsigned b = c->count / 2; b < c->count; b++)
            cut(c, a, b, what);
    }
}

static bool
halves_are_apart(const struct cores *c, unsigned unused)
{
    (void)unused;
    for (unsigned i = 0; i < c->count; i++) {
        if (members_live(&c->at[i].g->members) != c->count / 2 - 1)
            return false;
    }
    return true;
}

/* Given  four nodes in two halves that were cut off until they declared each other dead
 * When   TCP works again, but UDP does not
 * Then   they find each other, and all have what was written meanwhile */
static void
test_partition_heals_over_tcp_only(void **state)
{
    struct cores *c = cores_settled(4);
    struct gs_version there;

    (void)state;
    split(c, CUT_ALL);
    assert_until(c, halves_are_apart, 0, 120000);
    there = core_put(c, 1, "there", GS_SLICE("v"), false);
    split(c, CUT_UDP);
    assert_until(c, all_know_all, 0, 300000);
    assert_until(c, roots_equal, 0, 10000);
    assert_true(core_has(c, 3, "there", &there));
    cores_free(c);
}

/* Given  eight nodes, two of which cannot exchange datagrams, and one that writes continuously
 * When   others can reach both, so that indirect pings succeed before the TCP probe
 * Then   fewer than one change in fifty causes an exchange */
static void
test_broken_link_causes_few_exchanges(void **state)
{
    struct cores *c = cores_settled(8);
    uint64_t before;

    (void)state;
    cut(c, 2, 5, CUT_UDP);
    before = exchanges(c);
    for (unsigned i = 0; i < 600; i++) {
        (void)core_put(c, 0, "changing", gs_slice((const char *)&i, sizeof(i)), false);
        cores_run(c, 100);
    }
    assert_until(c, roots_equal, 0, 1000);
    assert_in_range(exchanges(c) - before, 0, 600 / 50);
    assert_true(counters(c, 2).sent[GOSSIP_STREAM] > 10); /* probes by TCP were made */
    cores_free(c);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_sync_sends_only_missing_records),
        cmocka_unit_test(test_many_frames),
        cmocka_unit_test(test_entries_span_frames),
        cmocka_unit_test(test_partition_heals),
        cmocka_unit_test(test_invalid_data_closes_a_stream),
        cmocka_unit_test(test_unverified_client_is_not_served),
        cmocka_unit_test(test_wrong_order),
        cmocka_unit_test(test_silent_stream_times_out),
        cmocka_unit_test(test_busy_server_reports_it),
        cmocka_unit_test(test_many_nodes_join_through_one_seed),
        cmocka_unit_test(test_flood_of_announcements),
        cmocka_unit_test(test_records_arrive_over_tcp_only),
        cmocka_unit_test(test_partition_heals_over_tcp_only),
        cmocka_unit_test(test_broken_link_causes_few_exchanges),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
