/* test_bid.c - bids and claims as text, and which of two bids wins. A bid is written as on the
 * wire: in flight, slots, position, seen hashes, unread blocks, blocks of a call, idle time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proxy/agents/inference/bid.h"

#define HASHES 20 /* of the request */
#define MOST "4294967295"

static struct bid
parse(const char *text)
{
    struct bid b;

    assert_true(bid_parse(gs_slice_str(text), HASHES, &b));
    return b;
}

static void
assert_bid(struct bid b, const char *expected)
{
    char text[BID_TEXT];

    assert_string_equal(bid_text(&b, text).ptr, expected);
}

static void
bids_are_parsed(void **state)
{
    static const char *const invalid[] = {
        "",
        "1 2 3 4 5 6",
        "1 2 3 4 5 6 ",
        "1  2 3 4 5 6 7",
        "1 2 3 4 5 6 x",
        "-1 2 3 4 5 6 7",
        "4294967296 2 3 4 5 6 7",
        "1 65536 3 4 5 6 7", /* more slots than the setting allows */
        "1 0 3 4 5 6 7",     /* a queue without slots */
        "1 2 3 21 5 6 7",    /* more hashes than the request has */
    };
    const char *longest = MOST " 65535 " MOST " 20 " MOST " " MOST " " MOST " " MOST;
    struct bid b = parse("1 2 3 4 5 6 7 8 later");

    (void)state;
    assert_memory_equal(&b,
                        &((struct bid){ .in_flight = 1,
                                        .slots = 2,
                                        .position = 3,
                                        .seen = 4,
                                        .unread_blocks = 5,
                                        .call_blocks = 6,
                                        .idle_ms = 7,
                                        .model = 8 }),
                        sizeof(b));
    assert_bid(parse(longest), longest);
    for (size_t i = 0; i < GS_COUNT(invalid); i++)
        assert_false(bid_parse(gs_slice_str(invalid[i]), HASHES, &b));
    assert_bid(b, "1 2 3 4 5 6 7 8");
}

static void
own_requests_are_added(void **state)
{
    static const struct {
        const char *before;
        uint32_t count;
        const char *after;
    } rows[] = {
        { "1 4 0 0 0 0 9", 0, "1 4 0 0 0 0 9" },
        { "1 4 0 0 0 0 9", 2, "3 4 0 0 0 0 0" },
        { "1 4 0 0 0 0 9", 3, "4 4 1 0 0 0 0" },
        { "1 4 0 0 0 0 9", 5, "4 4 3 0 0 0 0" },
        { "4 4 2 0 0 0 9", 5, "4 4 7 0 0 0 0" },
        { "1 0 0 0 0 0 9", 5, "6 0 0 0 0 0 0" },
        { MOST " 0 0 0 0 0 0", 5, MOST " 0 0 0 0 0 0" },
        { "1 1 " MOST " 0 0 0 0", 5, "1 1 " MOST " 0 0 0 0" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct bid b = parse(rows[i].before);

        bid_add_requests(&b, rows[i].count);
        assert_bid(b, rows[i].after);
    }
}

static void
the_better_instance_is_cheaper(void **state)
{
    static const struct {
        const char *why, *winner, *loser;
    } rows[] = {
        { "fewer requests", "1 4 0 0 0 0 0", "2 4 0 0 0 0 0" },
        { "more slots", "2 8 0 0 0 0 0", "2 4 0 0 0 0 0" },
        { "no limit counts as the usual slots", "1 0 0 0 0 0 0", "2 4 0 0 0 0 0" },
        { "no limit is not infinite", "1 4 0 0 0 0 0", "2 0 0 0 0 0 0" },
        { "a free slot", "0 1 0 0 0 0 0", "1 1 1 0 0 0 0" },
        { "a shorter queue", "4 4 1 0 0 0 0", "4 4 2 0 0 0 0" },
        { "more of the prompt", "0 4 0 11 0 0 0", "0 4 0 10 0 0 0" },
        { "less to read", "1 4 0 0 5 0 0", "1 4 0 0 6 0 0" },
        { "the prompt outweighs some load", "3 4 0 19 0 0 0", "0 4 0 0 0 0 0" },
        { "but not any load", "0 64 0 0 0 0 0", "12 64 0 20 0 0 0" },
        { "a little of it does not", "0 4 0 0 0 0 0", "3 4 0 2 0 0 0" },
        { "the prompt is worth a short wait", "1 1 1 20 0 30 0", "0 1 0 0 0 30 0" },
        { "but no long call", "0 1 0 0 0 300 0", "1 1 1 20 0 300 0" },
        { "nor a long queue", "0 1 0 0 0 30 0", "1 1 10 20 0 30 0" },
        { "nor a wait of unknown length", "0 1 0 0 0 0 0", "1 1 1 20 0 0 0" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct bid winner = parse(rows[i].winner), loser = parse(rows[i].loser);

        if (!(bid_cost(&winner, HASHES, 4) < bid_cost(&loser, HASHES, 4)))
            fail_msg("%s: %s has not won", rows[i].why, rows[i].winner);
    }
}

static void
claims_are_parsed(void **state)
{
    static const char *const rows[][2] = {
        { "0", "0" },
        { "3 000000abfedc0123", "3 000000abfedc0123" },
        { "- 000000ab", "- 000000ab" },
        { MOST " 000000ab later", MOST " 000000ab" },
        { "3 - 90 7 later", "3 - 90 7" },
        { "- 000000ab 90", "- 000000ab 90 0" },
        { "- - 0 0 7 later", "- - 0 0 7" },
        { "3 000000a", "3" },
        { "4294967296", "-" },
        { "", "-" },
    };
    struct claim c = {
        true, UINT32_MAX, UINT32_MAX, UINT32_MAX, { PREFIX_HASHES_MAX }, UINT32_MAX
    };
    char text[CLAIM_TEXT];

    (void)state;
    assert_int_equal(claim_text(&c, text).len, 4 * strlen(MOST " ") + PREFIX_TEXT);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        claim_parse(gs_slice_str(rows[i][0]), &c);
        assert_true(gs_slice_eq(claim_text(&c, text), gs_slice_str(rows[i][1])));
    }
}

static void
a_claim_is_missed_if_the_wait_has_doubled(void **state)
{
    static const struct {
        const char *claim;
        uint32_t position;
        bool is_missed;
    } rows[] = { { "0", 0, false }, { "0", 1, true },     { "3", 6, false },
                 { "3", 7, true },  { "-", 1000, false }, { "2147483648", 1000, false } };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct claim c;

        claim_parse(gs_slice_str(rows[i].claim), &c);
        assert_int_equal(claim_is_missed(&c, rows[i].position), rows[i].is_missed);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bids_are_parsed),
        cmocka_unit_test(own_requests_are_added),
        cmocka_unit_test(the_better_instance_is_cheaper),
        cmocka_unit_test(claims_are_parsed),
        cmocka_unit_test(a_claim_is_missed_if_the_wait_has_doubled),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
