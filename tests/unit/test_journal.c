/* test_journal.c - which events are kept, their readers, and the format of events. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include <gossamer/model.h>
#include <gossamer/policy.h>
#include <gossamer/limits/api.h>

#include "mesh/node/peers/record_log.h"
#include "mesh/node/history/journal.h"
#include "mesh/node/peers/roster.h"

static struct journal *journal;

static int
setup(void **state)
{
    (void)state;
    gs_log_set_level(GS_LOG_ERROR); /* test_log.c tests the log itself */
    journal = journal_new();
    return 0;
}

static int
teardown(void **state)
{
    (void)state;
    journal_free(journal);
    return 0;
}

static void
assert_last(const char *expected)
{
    struct journal_line line = { .json = GS_SLICE("") };

    for (uint64_t at = 0; journal_next(journal, &at, &line);)
        ;
    assert_string_equal(line.json.ptr, expected);
}

static size_t
count_lines(const char *with)
{
    struct journal_line line;
    size_t count = 0;

    for (uint64_t at = 0; journal_next(journal, &at, &line);)
        count += strstr(line.json.ptr, with) != NULL;
    return count;
}

static void
say(uint64_t number)
{
    const struct journal_field f = journal_number("n", number);

    journal_add(journal, 1000 + number, GS_LOG_INFO, "a.b", &f, 1);
}

static void
the_journal_is_bounded(void **state)
{
    struct journal_line oldest;

    (void)state;
    assert_false(journal_next(journal, &(uint64_t){ 0 }, &oldest));
    for (uint64_t i = 0; i < 3 * JOURNAL_MAX; i++) {
        say(i);
        assert_true(journal_next(journal, &(uint64_t){ 0 }, &oldest));
        assert_int_equal(oldest.number, i < JOURNAL_MAX ? 0 : i + 1 - JOURNAL_MAX);
    }
    assert_last("{\"time\":4.071,\"event\":\"a.b\",\"n\":3071}");
    assert_non_null(strstr(oldest.json.ptr, "\"n\":2048"));
    assert_int_equal(journal_latest(journal, 10), 3 * JOURNAL_MAX - 10);
}

static void
cause(const char *invite, const char *event, size_t times)
{
    const struct journal_field f = journal_text("invite", gs_slice_str(invite));

    while (times-- > 0)
        journal_add(journal, 5000, GS_LOG_INFO, event, &f, invite != NULL);
}

static void
a_flood_displaces_only_its_own_kind(void **state)
{
    (void)state;
    cause(NULL, "keys.rotated", 1);
    cause(NULL, "policy.arrived", 2 * JOURNAL_MAX);
    cause("honest", "member.up", 5);
    cause("a4", "invite.denied", 1);
    cause("a4", "member.update", 2 * JOURNAL_MAX);
    assert_int_equal(count_lines("a4"), JOURNAL_INVITE_MAX);
    cause("a5", "member.update", 2 * JOURNAL_MAX);
    for (int i = 0; i < 2 * JOURNAL_MAX; i++) /* a restart changes nothing about that */
        journal_restore(journal, 6000,
                        GS_SLICE("{\"time\":6,\"event\":\"member.up\",\"invite\":\"a6\"}"), true);
    assert_int_equal(count_lines("\"invite\""), JOURNAL_LIMITED_MAX);
    assert_int_equal(count_lines("keys.rotated"), 1);
    assert_int_equal(count_lines("policy.arrived"), JOURNAL_MAX - 1);
    assert_int_equal(count_lines("honest"), 5);
    assert_int_equal(count_lines("invite.denied"), 1);
    assert_int_equal(journal_latest(journal, 1), 2 * JOURNAL_MAX); /* the flood hides nothing */
}

/* Text from a peer: quotes, newlines, invalid UTF-8, too long. */
static void
control_characters_are_escaped(void **state)
{
    char huge[9000];
    struct journal_field f = journal_text("t", GS_SLICE("a\" b=\"c\"\n\x1b[31m\xff"));

    (void)state;
    journal_add(journal, 0, GS_LOG_INFO, "x", &f, 1);
    assert_last(
        "{\"time\":0,\"event\":\"x\",\"t\":\"a\\\" b=\\\"c\\\"\\n\\u001b[31m\xef\xbf\xbd\"}");
    memset(huge, 'h', sizeof(huge));
    f = journal_text("t", gs_slice(huge, sizeof(huge)));
    journal_add(journal, 0, GS_LOG_INFO, "x", &f, 1);
    assert_last("{\"time\":0,\"event\":\"x\"}");
    journal_add(NULL, 0, GS_LOG_INFO, "x", &f, 1); /* written only to the log */
}

struct reader {
    struct journal_follower f;
    unsigned told;
    bool stops;
};

static void
on_told(struct journal_follower *f)
{
    struct reader *r = GS_CONTAINER(f, struct reader, f);

    r->told++;
    if (r->stops)
        journal_unfollow(f);
}

static void
followers_get_new_lines(void **state)
{
    struct reader a = { .f.on_line = on_told }, b = { .f.on_line = on_told, .stops = true };

    (void)state;
    journal_follow(journal, &b.f);
    journal_follow(journal, &a.f);
    say(1);
    say(2);
    assert_int_equal(a.told, 2);
    assert_int_equal(b.told, 1);
    journal_unfollow(&a.f);
    say(3);
    assert_int_equal(a.told, 2);
    a.f.at = 1;
    journal_follow(journal, &a.f);
    for (uint64_t i = 0; i < JOURNAL_MAX; i++)
        say(i);
    assert_int_equal(a.f.lost, 2); /* of the three dropped lines, it had read the first */
    journal_unfollow(&a.f);
}

/* ---- gossip events ---- */

static void
on_record(const char *key, struct gs_slice value, bool tombstone)
{
    struct gossip_event e = { .type = GOSSIP_EVENT_RECORD,
                              .record = { .class = GOSSIP_OPERATOR,
                                          .kind = POLICY_NOTE,
                                          .key = gs_slice_str(key),
                                          .value = value,
                                          .tombstone = tombstone,
                                          .version = { 2, 0x10000, { { 1 } } } } };

    record_log_event(journal, &e, NULL, 1000);
}

#define VERSION "2.0000000000010000.01000000000000000000000000000000"
#define WRITER "01000000000000000000000000000000"

static void
record_events_are_logged(void **state)
{
    struct gossip_event e = { .type = GOSSIP_EVENT_RECORD,
                              .record = { .class = GOSSIP_OWNER,
                                          .kind = 40,
                                          .key = GS_SLICE("k"),
                                          .version = { 2, 1, { { 1 } } } } };

    (void)state;
    on_record("Note/default/a", GS_SLICE("\x82\x01\x80\x02\x81\x01\xa2hi"), false);
    assert_last("{\"time\":1,\"event\":\"note.arrived\",\"kind\":\"Note\",\"ns\":\"default\","
                "\"name\":\"a\",\"version\":\"" VERSION "\",\"origin\":\"" WRITER
                "\",\"text\":\"hi\"}");
    on_record("Note/default/a", GS_SLICE("junk"), false);
    assert_last("{\"time\":1,\"event\":\"note.arrived\",\"kind\":\"Note\",\"ns\":\"default\","
                "\"name\":\"a\",\"version\":\"" VERSION "\",\"origin\":\"" WRITER
                "\",\"text\":\"\"}");
    on_record("VirtualService/default/a", GS_SLICE(""), true);
    assert_last("{\"time\":1,\"event\":\"policy.arrived\",\"kind\":\"VirtualService\",\"ns\":"
                "\"default\",\"name\":\"a\",\"version\":\"" VERSION "\",\"origin\":\"" WRITER
                "\",\"deleted\":1}");
    on_record("Novelty/default/a", GS_SLICE("x"), false); /* a kind from a newer version */
    assert_last("{\"time\":1,\"event\":\"policy.arrived\",\"kind\":\"?\",\"ns\":\"\",\"name\":"
                "\"Novelty/default/a\",\"version\":\"" VERSION "\",\"origin\":\"" WRITER "\"}");
    record_log_event(journal, &e, NULL, 1000); /* leaves no line, except at debug level */
    assert_last("{\"time\":1,\"event\":\"policy.arrived\",\"kind\":\"?\",\"ns\":\"\",\"name\":"
                "\"Novelty/default/a\",\"version\":\"" VERSION "\",\"origin\":\"" WRITER "\"}");
    gs_log_set_level(GS_LOG_DEBUG);
    record_log_event(journal, &e, NULL, 1000);
    assert_last("{\"time\":1,\"event\":\"record.arrived\",\"owner\":\"" WRITER
                "\",\"kind\":40,\"key\":\"k\"}");
    e.record.kind = MODEL_KIND_ENDPOINTS;
    record_log_event(journal, &e, NULL, 1000);
    assert_last("{\"time\":1,\"event\":\"record.arrived\",\"owner\":\"" WRITER
                "\",\"kind\":\"endpoints\",\"key\":\"k\"}");
    gs_log_set_level(GS_LOG_ERROR);
}

static void
notices_are_logged(void **state)
{
    struct gossip_event e = { .type = GOSSIP_EVENT_CONFLICT,
                              .key = GS_SLICE("Note/default/a"),
                              .version = { 2, 0x10000, { { 1 } } },
                              .sender = { { 2 } } };

    (void)state;
    record_log_event(journal, &e, NULL, 1000);
    assert_last("{\"time\":1,\"event\":\"policy.conflict\",\"key\":\"Note/default/a\",\"version\":"
                "\"" VERSION "\",\"origin\":\"" WRITER "\"}");
    e.type = GOSSIP_EVENT_REFUSED;
    record_log_event(journal, &e, NULL, 1000);
    assert_last("{\"time\":1,\"event\":\"record.refused\",\"key\":\"Note/default/a\",\"version\":"
                "\"" VERSION "\",\"origin\":\"" WRITER
                "\",\"from\":\"02000000000000000000000000000000\"}");
    e = (struct gossip_event){ .type = GOSSIP_EVENT_CLOCK_AHEAD,
                               .version = { 2, 0x10000, { { 1 } } },
                               .ahead_ms = 90000 };
    record_log_event(journal, &e, NULL, 1000);
    assert_last("{\"time\":1,\"event\":\"clock.ahead\",\"version\":\"" VERSION
                "\",\"origin\":\"" WRITER "\",\"ahead_ms\":90000}");
    e = (struct gossip_event){ .type = GOSSIP_EVENT_READY };
    record_log_event(journal, &e, NULL, 1000);
    assert_last("{\"time\":1,\"event\":\"mesh.ready\"}");
    e.type = GOSSIP_EVENT_TRANSACTION;
    record_log_event(journal, &e, NULL, 1000);
    assert_last("{\"time\":1,\"event\":\"mesh.ready\"}");
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_journal_is_bounded, setup, teardown),
        cmocka_unit_test_setup_teardown(a_flood_displaces_only_its_own_kind, setup, teardown),
        cmocka_unit_test_setup_teardown(control_characters_are_escaped, setup, teardown),
        cmocka_unit_test_setup_teardown(followers_get_new_lines, setup, teardown),
        cmocka_unit_test_setup_teardown(record_events_are_logged, setup, teardown),
        cmocka_unit_test_setup_teardown(notices_are_logged, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
