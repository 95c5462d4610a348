/* test_retry.c - the truth table of retry_decide(), and the retry budget in simulated time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <pthread.h>

#include <gossamer/limits/requests.h>

#include "proxy/balance/retry.h"
#include "proxy/upstream/cooling.h"

#define FLOOR_MS (1000 / RETRY_BUDGET_FLOOR_PER_S)
#define LONG_MS UINT64_C(1000000) /* longer than the budget is saved */

static unsigned
spend_all(struct retry_budget *b, uint64_t now_ms)
{
    unsigned n = 0;

    while (retry_spend(b, 0, now_ms)) {
        n++;
        assert_true(n < 1000000);
    }
    return n;
}

/* Given  a service whose requests all fail, at several rates
 * When   each request asks for a retry
 * Then   a fifth of them get one, plus ten per second and the saved budget */
static void
test_share_and_minimum(void **state)
{
    static const unsigned rates[] = { 10, 100, 1000, 50000 };

    (void)state;
    for (size_t r = 0; r < sizeof(rates) / sizeof(rates[0]); r++) {
        struct retry_budget b = { 0 };
        unsigned seconds = 30, retries = 0;
        unsigned requests = rates[r] * seconds;

        for (unsigned i = 0; i < requests; i++) {
            uint64_t now_ms = LONG_MS + (uint64_t)i * 1000 / rates[r];

            retry_earn(&b);
            retries += retry_spend(&b, 0, now_ms);
        }
        if (rates[r] <= 10) { /* the minimum of ten per second is enough for all */
            assert_int_equal(retries, requests);
            continue;
        }
        assert_true(retries <=
                    requests / 5 + RETRY_BUDGET_SAVED + RETRY_BUDGET_FLOOR_PER_S * seconds);
        assert_true(retries >= requests / 5 + RETRY_BUDGET_SAVED +
                                   RETRY_BUDGET_FLOOR_PER_S * (seconds - 1) - 2);
    }
}

/* An instance may crash with thousands of requests in flight. But the budget saves up no more than
 * those, however long it was not needed. */
static void
test_saved_budget(void **state)
{
    struct retry_budget b = { 0 };
    unsigned retries = 0;

    (void)state;
    for (unsigned i = 0; i < 120000; i++)
        retry_earn(&b);
    while (retries < 10000 && retry_spend(&b, 2000, LONG_MS))
        retries++;
    assert_int_equal(retries, 2000 + RETRY_BUDGET_SAVED);
}

static void
test_minimum(void **state)
{
    struct retry_budget b = { 0 };

    (void)state;
    assert_int_equal(spend_all(&b, LONG_MS), RETRY_BUDGET_SAVED);
    assert_false(retry_spend(&b, 0, LONG_MS + FLOOR_MS - 1));
    assert_true(retry_spend(&b, 0, LONG_MS + FLOOR_MS));
    assert_false(retry_spend(&b, 0, LONG_MS + FLOOR_MS));
    assert_int_equal(spend_all(&b, LONG_MS + FLOOR_MS + 1000), RETRY_BUDGET_FLOOR_PER_S);
    assert_int_equal(spend_all(&b, 2 * LONG_MS), RETRY_BUDGET_SAVED);
}

/* ---- several workers ---- */

struct worker_of {
    pthread_t thread;
    struct retry_budget *budget;
    unsigned retries;
};

static void *
ask(void *arg)
{
    struct worker_of *w = arg;

    for (unsigned i = 0; i < 20000; i++)
        w->retries += retry_spend(w->budget, 0, LONG_MS + i / 10);
    return NULL;
}

/* The minimum is per node, however many workers it has. */
static void
test_minimum_is_per_node(void **state)
{
    struct worker_of workers[4] = { 0 };
    struct retry_budget b = { 0 };
    unsigned retries = 0;

    (void)state;
    for (size_t i = 0; i < 4; i++) {
        workers[i].budget = &b;
        assert_int_equal(pthread_create(&workers[i].thread, NULL, ask, &workers[i]), 0);
    }
    for (size_t i = 0; i < 4; i++) {
        assert_int_equal(pthread_join(workers[i].thread, NULL), 0);
        retries += workers[i].retries;
    }
    /* Two seconds: a worker may read a slightly old clock, so a few retries may be lost, but none
     * is granted twice. */
    assert_in_range(retries, RETRY_BUDGET_SAVED + 1,
                    RETRY_BUDGET_SAVED + 2 * RETRY_BUDGET_FLOOR_PER_S);
}

/* ---- the decision ---- */

#define NEW REQUEST_UNPROCESSED
#define SENT REQUEST_SENT
#define ANSWERED REQUEST_PROCESSED

static const struct retry_policy twice = { .count = 2 };

static void
test_truth_table(void **state)
{
    static const struct {
        const char *what;
        struct retry_facts facts;
        struct retry_decision expected;
    } rows[] = {
        { "not processed: any method goes elsewhere",
          { .progress = NEW, .others = true },
          { RETRY_OTHER } },
        { "sent: an idempotent one",
          { .progress = SENT, .idempotent = true, .others = true },
          { RETRY_OTHER } },
        { "sent: a POST does not", { .progress = SENT, .others = true }, { RETRY_GIVE_UP } },
        { "a response has started",
          { .progress = ANSWERED, .idempotent = true, .others = true },
          { RETRY_GIVE_UP } },
        { "no other endpoint, at the first failure", { .progress = NEW }, { RETRY_GIVE_UP } },
        { "no other endpoint, after a retry",
          { .progress = NEW, .retries = 1 },
          { RETRY_GIVE_UP, .exhausted = true } },
        { "all attempts are used up",
          { .progress = NEW, .others = true, .retries = ATTEMPTS_MAX - 1 },
          { RETRY_GIVE_UP, .exhausted = true } },
        { "a POST after a retry is not exhausted",
          { .progress = SENT, .retries = 1 },
          { RETRY_GIVE_UP } },
        { "no budget",
          { .progress = NEW, .others = true, .refused_by = RETRY_OVER_BUDGET },
          { RETRY_GIVE_UP, .limit = RETRY_OVER_BUDGET } },
        { "no budget, after a retry",
          { .progress = NEW, .others = true, .retries = 1, .refused_by = RETRY_OVER_BUDGET },
          { RETRY_GIVE_UP, .limit = RETRY_OVER_BUDGET } },
        { "the body was too large",
          { .progress = NEW, .body = BODY_TOO_LARGE, .others = true },
          { RETRY_GIVE_UP, .limit = RETRY_TOO_LARGE } },
        { "there was no room for the body",
          { .progress = NEW, .body = BODY_NO_MEMORY, .others = true },
          { RETRY_GIVE_UP, .limit = RETRY_NO_MEMORY } },
        { "the body was not kept",
          { .progress = NEW, .body = BODY_GONE, .others = true },
          { RETRY_GIVE_UP } },
        { "a large body that would not be sent again anyway",
          { .progress = ANSWERED, .body = BODY_TOO_LARGE, .others = true },
          { RETRY_GIVE_UP } },
        { "a stale connection that never read it",
          { .progress = NEW, .stale = true },
          { RETRY_SAME } },
        { "even without budget",
          { .progress = NEW, .stale = true, .others = true, .refused_by = RETRY_OVER_BUDGET },
          { RETRY_SAME } },
        { "one stale connection after the other",
          { .progress = NEW, .stale = true, .others = true, .resent = ATTEMPTS_MAX },
          { RETRY_OTHER } },
        { "a connection that is probably stale: elsewhere first",
          { .progress = SENT, .idempotent = true, .stale = true, .others = true },
          { RETRY_OTHER } },
        { "else once more to the same endpoint",
          { .progress = SENT, .idempotent = true, .stale = true },
          { RETRY_SAME } },
        { "but only once",
          { .progress = SENT, .idempotent = true, .stale = true, .resent = 1 },
          { RETRY_GIVE_UP } },
        { "for another node, that node decides",
          { .progress = SENT, .idempotent = true, .stale = true, .inbound = true },
          { RETRY_GIVE_UP } },
        { "a POST on a connection that is probably stale",
          { .progress = SENT, .stale = true, .others = true },
          { RETRY_GIVE_UP } },
        { "retries of the rule: any method, and any endpoint",
          { .policy = &twice, .listed = true, .progress = ANSWERED },
          { RETRY_OTHER } },
        { "not in retryOn",
          { .policy = &twice, .progress = NEW, .idempotent = true, .others = true },
          { RETRY_GIVE_UP } },
        { "used up",
          { .policy = &twice, .listed = true, .progress = NEW, .others = true, .retries = 2 },
          { RETRY_GIVE_UP, .exhausted = true } },
        { "a stale connection, although retryOn does not have it",
          { .policy = &twice, .progress = SENT, .idempotent = true, .stale = true },
          { RETRY_SAME } },
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct retry_decision d = retry_decide(&rows[i].facts);

        if (d.action != rows[i].expected.action || d.exhausted != rows[i].expected.exhausted ||
            d.limit != rows[i].expected.limit)
            fail_msg("%s: action %d, exhausted %d, limit %d", rows[i].what, d.action, d.exhausted,
                     d.limit);
    }
}

static void
test_retry_after(void **state)
{
    static const struct {
        const char *value, *other, *other_value;
        uint64_t ms;
    } rows[] = {
        { "7", "x", "", 7000 },
        { "18446744073709551615", "x", "", COOLING_MAX_MS },
        { "-1", "x", "", 0 },
        { "", "x", "", 0 },
        { "1", "retry-after-ms", "250", 250 },
        { "Thu, 01 Jan 1970 00:02:00 GMT", "x", "", 60000 },
        { "Thursday, 01-Jan-70 00:02:00 GMT", "x", "", 60000 },
        { "Thu Jan  1 00:02:00 1970", "x", "", 60000 },
        { "Thu, 01 Jan 1970 00:00:30 GMT", "x", "", 0 },
        { "Fri, 01 Jan 2027 00:00:09 GMT", "Date", "Fri, 01 Jan 2027 00:00:00 GMT", 9000 },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct field fields[] = {
            { .name = GS_SLICE("Retry-After"), .value = gs_slice_str(rows[i].value) },
            { .name = gs_slice_str(rows[i].other), .value = gs_slice_str(rows[i].other_value) },
        };

        assert_int_equal(cooling_delay_ms(&(struct head){ .fields = fields, .count = 2 }, 60000),
                         rows[i].ms);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_truth_table),         cmocka_unit_test(test_share_and_minimum),
        cmocka_unit_test(test_saved_budget),        cmocka_unit_test(test_minimum),
        cmocka_unit_test(test_minimum_is_per_node), cmocka_unit_test(test_retry_after),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
