/* test_balance.c - the record of an endpoint, and the pick. */
#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "proxy/balance/pick.h"
#include "proxy/balance/record.h"

#define ENDPOINTS 4

struct bench {
    struct trackers *trackers;
    struct endpoint endpoints[ENDPOINTS];
    const struct endpoint *list[ENDPOINTS];
    struct subset subset;
    struct gs_rng rng;
    _Atomic bool lock;
    _Atomic uint32_t turn;
    struct balancer balancer;
    unsigned panics;
};

static void
bench_init(struct bench *b)
{
    *b = (struct bench){ .trackers = trackers_new() };
    gs_rng_init(&b->rng, 1);
    for (uint32_t i = 0; i < ENDPOINTS; i++) {
        char key[2] = { (char)('a' + i), 0 };

        assert_int_equal(trackers_get(b->trackers, gs_slice_str(key), &b->endpoints[i].tracker), 0);
        b->endpoints[i].local = true;
        b->list[i] = &b->endpoints[i];
    }
    b->subset = (struct subset){ .endpoints = b->list, .count = ENDPOINTS };
    b->balancer = (struct balancer){ b->trackers, &b->subset,     &b->lock,
                                     1000,        .rng = &b->rng, .turn = &b->turn };
}

static void
bench_fini(struct bench *b)
{
    trackers_free(b->trackers);
}

static struct balance_record *
record_of(struct bench *b, uint32_t i)
{
    return &balancer_evidence(&b->balancer, b->list[i])->record;
}

static void
add(struct bench *b, uint32_t i, unsigned count, struct balance_sample s)
{
    while (count-- > 0)
        record_add(record_of(b, i), &s, b->balancer.now_ms);
}

/* An answer to a call that has begun at this load, at an endpoint whose baseline is a second. */
static struct balance_sample
answer(double ms, uint32_t load)
{
    return (struct balance_sample){ BALANCE_SUCCESS, .began_load = load,  .load = load,
                                    .waited_ms = ms, .baseline_ms = 1000, .is_measured = true,
                                    .took_ms = ms,   .first_ms = ms };
}

static void
measure(struct bench *b, uint32_t i, double ms)
{
    add(b, i, 32, answer(ms, 0));
}

static struct pick
pick_with_trial(struct bench *b, const struct tried *tried)
{
    static const struct tried none;
    struct pick p =
        pick_endpoint(&b->balancer, &(struct pick_request){ tried ?: &none, .may_overflow = true });

    b->panics += p.reason == PICK_PANIC;
    return p;
}

static const struct endpoint *
pick(struct bench *b, const struct tried *tried)
{
    struct pick p = pick_with_trial(b, tried);

    assert_int_equal(p.trial.token, 0); /* no endpoint is ejected */
    return p.endpoint;
}

/* ---- load and latency ---- */

static void
test_balance_prefers_fast_endpoints(void **state)
{
    static struct bench b;
    unsigned hits[ENDPOINTS] = { 0 };

    (void)state;
    bench_init(&b);
    for (uint32_t i = 0; i < ENDPOINTS; i++)
        measure(&b, i, i == 0 ? 50 : 0.2 + i * 0.1);
    for (int i = 0; i < 4000; i++)
        hits[pick(&b, NULL)->tracker]++;
    assert_in_range(hits[0], 1, 100); /* 50 ms against less than 1 ms: only to see a recovery */
    for (uint32_t i = 1; i < ENDPOINTS; i++) /* below 1 ms they count as equal */
        assert_in_range(hits[i], 1100, 1600);
    b.balancer.now_ms += 61000; /* a minute later the slow one is tried again */
    for (int i = 0; i < 4000; i++)
        hits[pick(&b, NULL)->tracker]++;
    assert_true(hits[0] > 500);
    bench_fini(&b);
}

/* One answer in ten takes 300 ms instead of one. */
static void
test_balance_avoids_an_endpoint_that_stalls(void **state)
{
    static struct bench b;
    unsigned hits = 0;

    (void)state;
    bench_init(&b);
    for (uint32_t i = 1; i < ENDPOINTS; i++)
        measure(&b, i, 1);
    for (int i = 0; i < 32; i++)
        add(&b, 0, 1, answer(i % 10 == 0 ? 300 : 1, 0));
    for (int i = 0; i < 4000; i++)
        hits += pick(&b, NULL)->tracker == 0;
    assert_in_range(hits, 1, 100);
    bench_fini(&b);
}

static void
test_balance_avoids_busy_and_tried_endpoints(void **state)
{
    static struct bench b;
    struct tried tried = { .trackers = { 0, 1 }, .count = 2 };
    unsigned busy = 0, failing = 0;

    (void)state;
    bench_init(&b);
    atomic_store(&trackers_at(b.trackers, 3)->active, 5);
    for (int i = 0; i < 1000; i++) {
        busy += pick(&b, NULL)->tracker == 3;
        assert_true(pick(&b, &tried)->tracker >= 2);
    }
    assert_int_equal(busy, 0);
    add(&b, 2, 40, (struct balance_sample){ BALANCE_FAILURE });
    for (int i = 0; i < 1000; i++)
        failing += pick(&b, NULL)->tracker == 2;
    assert_in_range(failing, 1, 20);
    b.subset.count = 0;
    assert_null(pick(&b, NULL));
    bench_fini(&b);
}

/* ---- weights of endpoints ---- */

struct crowd { /* active requests, so that each can be ended */
    const struct endpoint *on[64];
    unsigned count;
};

static void
set_weights(struct bench *b, const uint16_t weights[ENDPOINTS],
            uint32_t cumulative_weight[ENDPOINTS])
{
    uint32_t sum = 0;

    for (uint32_t i = 0; i < ENDPOINTS; i++) {
        cumulative_weight[i] = sum += weights[i];
        b->endpoints[i].weight = weights[i];
    }
    b->subset.cumulative_weight = cumulative_weight;
}

/* The next request replaces a random active one. While there are fewer than `busy`, none ends. */
static uint32_t
next_of(struct bench *b, struct crowd *c, unsigned busy)
{
    const struct endpoint *e;
    unsigned at = c->count;

    if (busy > 0 && c->count == busy) {
        at = gs_rng_below(&b->rng, busy);
        atomic_fetch_sub(&trackers_at(b->trackers, c->on[at]->tracker)->active, 1);
    }
    e = pick(b, NULL);
    if (busy > 0) {
        atomic_fetch_add(&trackers_at(b->trackers, e->tracker)->active, 1);
        c->on[at] = e;
        c->count += at == c->count;
    }
    return e->tracker;
}

#define DRAWS 40000

/* Given  endpoints that differ only in their weights
 * When   requests are sent, one at a time or many at once
 * Then   each endpoint gets its share within 1 % of all requests */
static void
test_weights_of_endpoints(void **state)
{
    static const uint16_t rows[][ENDPOINTS] = {
        { 100, 100, 100, 10 }, { 100, 10, 100, 100 }, { 100, 99, 100, 100 }, { 1, 1, 1, 1000 },
        { 10, 20, 30, 40 },    { 1000, 100, 10, 1 },  { 100, 1, 1, 1 },      { 200, 100, 100, 50 },
    };
    static const unsigned crowds[] = { 0, 1, 2, 4, 8, 16, 64 };
    static struct bench b;

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows) * GS_COUNT(crowds); i++) {
        const uint16_t *weights = rows[i / GS_COUNT(crowds)];
        unsigned busy = crowds[i % GS_COUNT(crowds)];
        unsigned hits[ENDPOINTS] = { 0 };
        uint32_t cumulative_weight[ENDPOINTS];
        struct crowd c = { .count = 0 };

        bench_init(&b);
        set_weights(&b, weights, cumulative_weight);
        for (unsigned k = 0; k < DRAWS; k++)
            hits[next_of(&b, &c, busy)]++;
        for (unsigned e = 0; e < ENDPOINTS; e++) {
            double share = (double)DRAWS * weights[e] / cumulative_weight[ENDPOINTS - 1];
            double off = hits[e] - share;

            if (fabs(off) > DRAWS / 100.0 || off * off > 25 * share) /* five standard deviations */
                fail_msg("%u busy: weight %u got %u of %.0f", busy, weights[e], hits[e], share);
        }
        bench_fini(&b);
    }
}

/* Given  an endpoint of high weight that responds slowly, and later fails When   requests are sent
 * to it and to others of low weight, one at a time Then   it keeps its share while it is slow,
 * loses most of it while it fails, and retries go to the others */
static void
test_weight_does_not_protect_a_failing_endpoint(void **state)
{
    static const uint16_t weights[ENDPOINTS] = { 10, 1000, 20, 10 };
    static struct bench b;
    unsigned hits[ENDPOINTS] = { 0 };
    struct tried tried = { .trackers = { 1, 2 }, .count = 2 };
    uint32_t cumulative_weight[ENDPOINTS];

    (void)state;
    bench_init(&b);
    set_weights(&b, weights, cumulative_weight);
    for (uint32_t i = 0; i < ENDPOINTS; i++)
        measure(&b, i, i == 1 ? 50 : 0.5);
    for (unsigned i = 0; i < DRAWS; i++)
        hits[pick(&b, NULL)->tracker]++;
    assert_in_range(hits[1], DRAWS * 95 / 100, DRAWS * 97 / 100); /* 1000 of 1040 */
    add(&b, 1, 40, (struct balance_sample){ BALANCE_FAILURE });
    memset(hits, 0, sizeof(hits));
    for (unsigned i = 0; i < 4000; i++) {
        hits[pick(&b, NULL)->tracker]++;
        assert_true(pick(&b, &tried)->tracker % 3 == 0);
    }
    assert_in_range(hits[1], 1000, 1250); /* a 64th of its weight: 16 of 56 */
    assert_in_range(hits[2], 1300, 1600); /* half of the rest */
    b.balancer.now_ms += 600000;          /* ten minutes later, its errors have faded */
    hits[1] = 0;
    for (unsigned i = 0; i < 1000; i++)
        hits[pick(&b, NULL)->tracker]++;
    assert_true(hits[1] > 900);
    bench_fini(&b);
}

/* Given  two endpoints of the same weight, one of them slow, and one of low weight
 * When   requests are sent
 * Then   the one of low weight gets its share, and the fast one gets the rest */
static void
test_balance_among_equal_weights(void **state)
{
    static const uint16_t weights[ENDPOINTS] = { 100, 100, 1, 10 };
    static struct bench b;
    unsigned hits[ENDPOINTS] = { 0 };
    uint32_t cumulative_weight[ENDPOINTS];

    (void)state;
    bench_init(&b);
    set_weights(&b, weights, cumulative_weight);
    for (uint32_t i = 0; i < ENDPOINTS; i++)
        measure(&b, i, i == 1 ? 50 : 0.5);
    for (unsigned i = 0; i < DRAWS; i++)
        hits[pick(&b, NULL)->tracker]++;
    assert_true(hits[1] < DRAWS / 10); /* when the second choice was the one of low weight */
    assert_in_range(hits[3], DRAWS * 10 / 211 - DRAWS / 100, DRAWS * 10 / 211 + DRAWS / 100);
    /* An endpoint with far more active requests than its weight justifies gets no more. */
    atomic_store(&trackers_at(b.trackers, 3)->active, 12);
    memset(hits, 0, sizeof(hits));
    for (unsigned i = 0; i < DRAWS; i++)
        hits[pick(&b, NULL)->tracker]++;
    assert_true(hits[3] < DRAWS / 1000);
    bench_fini(&b);
}

/* Given  an endpoint of low weight with a few active requests that still wait for a connection
 * When   requests are sent
 * Then   each active request counts once, so the endpoint keeps its share */
static void
test_request_waiting_for_a_connection_counts_once(void **state)
{
    static const uint16_t weights[ENDPOINTS] = { 100, 100, 100, 10 };
    static struct bench b;
    unsigned hits[ENDPOINTS] = { 0 };
    uint32_t cumulative_weight[ENDPOINTS];

    (void)state;
    bench_init(&b);
    set_weights(&b, weights, cumulative_weight);
    atomic_store(&trackers_at(b.trackers, 3)->active, 8);
    atomic_store(&trackers_at(b.trackers, 3)->pending, 8);
    for (unsigned i = 0; i < DRAWS; i++)
        hits[pick(&b, NULL)->tracker]++;
    assert_in_range(hits[3], DRAWS * 10 / 310 - DRAWS / 100, DRAWS * 10 / 310 + DRAWS / 100);
    bench_fini(&b);
}

/* ---- ejected endpoints ---- */

#define PICKS 4000

struct picks {
    unsigned hits[ENDPOINTS], trials[ENDPOINTS];
};

/* keep: tests stay active; otherwise they end without a result. */
static struct picks
picks(struct bench *b, const struct tried *tried, bool keep)
{
    struct picks p = { { 0 }, { 0 } };

    for (int i = 0; i < PICKS; i++) {
        struct pick picked = pick_with_trial(b, tried);
        const struct endpoint *e = picked.endpoint;
        struct outlier_trial trial = picked.trial;

        p.hits[e->tracker]++;
        p.trials[e->tracker] += trial.token != 0;
        if (trial.token != 0 && !keep)
            outlier_trial_cancelled(trackers_at(b->trackers, e->tracker), &trial);
    }
    return p;
}

static void
put_out(struct bench *b, uint32_t i, uint64_t for_ms)
{
    struct tracker *s = trackers_at(b->trackers, b->endpoints[i].tracker);

    atomic_store(&s->ejections, 1);
    atomic_store(&s->ejection, ejection_word(b->balancer.now_ms + for_ms, EJECTION_OUT));
}

static void
test_ejected_endpoint_is_not_picked(void **state)
{
    static struct bench b;
    struct tried tried = { .trackers = { 1 }, .count = 1 };
    struct picks p;

    (void)state;
    bench_init(&b);
    put_out(&b, 0, 1000);
    p = picks(&b, NULL, false);
    assert_int_equal(p.hits[0], 0);
    for (uint32_t i = 1; i < ENDPOINTS; i++)
        assert_in_range(p.hits[i], 1000, 1700);
    p = picks(&b, &tried, false); /* a retry avoids endpoints that were tried */
    assert_int_equal(p.hits[0] + p.hits[1], 0);
    assert_in_range(p.hits[2], 1500, 2500);
    b.subset.count = 1; /* only the ejected one */
    p = picks(&b, NULL, true);
    assert_int_equal(p.hits[0], PICKS);
    assert_int_equal(p.trials[0], 1);
    assert_int_equal(b.panics, PICKS - 1);
    bench_fini(&b);
}

static void
test_one_request_tests_it_after_the_ejection(void **state)
{
    static struct bench b;
    struct tried tried = { .trackers = { 1 }, .count = 1 };
    struct picks p;

    (void)state;
    bench_init(&b);
    put_out(&b, 0, 0);
    p = picks(&b, &tried, true);
    assert_int_equal(p.hits[0], 0); /* a retry does not test an ejected endpoint */
    p = picks(&b, NULL, true);
    assert_int_equal(p.hits[0], 1);
    assert_int_equal(p.trials[0], 1);
    bench_fini(&b);
}

/* If a retry has no other endpoint, it uses the one whose ejection ends first. */
static void
test_retry_may_use_an_ejected_endpoint(void **state)
{
    static struct bench b;
    struct tried tried = { .trackers = { 1, 2 }, .count = 2 };
    struct picks p;

    (void)state;
    bench_init(&b);
    put_out(&b, 0, 5000);
    put_out(&b, 3, 4000);
    p = picks(&b, &tried, true);
    assert_int_equal(p.hits[1] + p.hits[2], 0);
    /* One is being tested, the other one returns earlier. */
    assert_int_equal(p.trials[0] + p.trials[3], 2);
    assert_int_equal(p.hits[0] + p.hits[3], PICKS);
    bench_fini(&b);
}

/* Given  endpoints of different weight, one of which is ejected
 * When   requests and retries are sent, and its ejection ends
 * Then   the others share the requests by weight, one request tests it, and after its return it
 *        gets its share */
static void
test_weights_with_an_ejected_endpoint(void **state)
{
    static const uint16_t weights[ENDPOINTS] = { 10, 40, 20, 30 };
    static struct bench b;
    struct tried tried = { .trackers = { 1 }, .count = 1 };
    uint32_t cumulative_weight[ENDPOINTS];
    struct picks p;

    (void)state;
    bench_init(&b);
    set_weights(&b, weights, cumulative_weight);
    p = picks(&b, &tried, false);
    assert_int_equal(p.hits[1], 0);
    assert_in_range(p.hits[3], PICKS * 46 / 100, PICKS * 54 / 100); /* 30 of 60 */
    put_out(&b, 3, 1000);
    p = picks(&b, NULL, false);
    assert_int_equal(p.hits[3], 0);
    assert_in_range(p.hits[0], PICKS * 12 / 100, PICKS * 17 / 100); /* 10 of 70 */
    assert_in_range(p.hits[1], PICKS * 53 / 100, PICKS * 61 / 100); /* 40 of 70 */
    p = picks(&b, &tried, false);
    assert_int_equal(p.hits[1] + p.hits[3], 0);
    assert_in_range(p.hits[2], PICKS * 62 / 100, PICKS * 71 / 100); /* 20 of 30 */
    b.balancer.now_ms += 1000;
    p = picks(&b, NULL, true);
    assert_int_equal(p.hits[3], 1);
    assert_int_equal(p.trials[3], 1);
    atomic_store(&trackers_at(b.trackers, b.endpoints[3].tracker)->ejection, 0);
    p = picks(&b, NULL, false);
    assert_in_range(p.hits[3], PICKS * 27 / 100, PICKS * 33 / 100);
    bench_fini(&b);
}

static void
test_ejected_endpoints_are_used_when_few_are_left(void **state)
{
    struct outlier_policy policy = outlier_policy_default;
    static struct bench b;
    struct picks p;

    (void)state;
    bench_init(&b);
    b.subset.outliers = &policy;
    put_out(&b, 0, 1000);
    put_out(&b, 1, 1000);
    policy.min_health_percent = 50; /* this many remain */
    p = picks(&b, NULL, false);
    assert_int_equal(p.hits[0] + p.hits[1], 0);
    policy.min_health_percent = 51;
    p = picks(&b, NULL, false);
    for (uint32_t i = 0; i < ENDPOINTS; i++)
        assert_in_range(p.hits[i], 600, 1400);
    assert_int_equal(b.panics, p.hits[0] + p.hits[1]);
    policy = outlier_policy_default;
    policy.errors_5xx = 0; /* ejection is disabled: ejected endpoints are used */
    p = picks(&b, NULL, false);
    assert_true(p.hits[0] > 600 && p.hits[1] > 600);
    bench_fini(&b);
}

/* If all endpoints of a subset are reported as unhealthy by their owners, each selection counts as
 * a panic. */
static void
test_panic_is_counted(void **state)
{
    static struct bench b;

    (void)state;
    bench_init(&b);
    b.subset.panic = true;
    (void)picks(&b, NULL, false);
    assert_int_equal(b.panics, PICKS);
    bench_fini(&b);
}

/* ---- the limit ---- */

static void
test_the_limit_follows_the_answers(void **state)
{
    static struct bench b;
    const struct balance_record *r;

    (void)state;
    bench_init(&b);
    r = record_of(&b, 0);
    add(&b, 0, 30, answer(1000, 39));
    assert_int_equal(r->limit, 40);
    add(&b, 0, 1,
        answer(60000, 50)); /* one hard question neither proves a load nor shows a queue */
    assert_int_equal(r->limit, 40);
    add(&b, 0, 10, answer(3000, 50));
    assert_int_equal(r->limit, 31);
    add(&b, 0, 1, (struct balance_sample){ BALANCE_REJECTED, .began_load = 5 });
    assert_int_equal(r->limit, 30);
    add(&b, 0, 1, (struct balance_sample){ BALANCE_UNKNOWN, .is_timeout = true, .began_load = 5 });
    assert_int_equal(r->limit, 15);
    add(&b, 0, 1,
        (struct balance_sample){ BALANCE_FAILURE, .is_timeout = true, .began_load = 5,
                                 .waited_ms = 3000, .baseline_ms = 1000 });
    assert_int_equal(r->limit, 7);
    add(&b, 0, 20, (struct balance_sample){ BALANCE_FAILURE, .began_load = 5 });
    assert_int_equal(r->limit, 1);
    bench_fini(&b);
}

/* Given  two endpoints, of which one is broken and ejected
 * When   the other one gets a burst, and then keeps a queue for seconds
 * Then   the broken one gets its turns only for that queue, and only while the node protects */
static void
test_only_a_standing_queue_overflows(void **state)
{
    static struct bench b;

    (void)state;
    bench_init(&b);
    b.subset.count = 2;
    add(&b, 0, 40, (struct balance_sample){ BALANCE_FAILURE });
    put_out(&b, 0, 30000);
    add(&b, 1, 32, answer(1000, 4));
    balancer_tracker(&b.balancer, b.list[1])->active = 30;
    assert_int_equal(picks(&b, NULL, false).hits[0], 0);
    for (int i = 0; i < 4; i++) {
        b.balancer.now_ms += 1000;
        add(&b, 1, 1, answer(3000, 30));
    }
    assert_int_equal(picks(&b, NULL, false).hits[0], PICKS / 2);
    b.balancer.is_unprotected = true;
    assert_int_equal(picks(&b, NULL, false).hits[0], 0);
    bench_fini(&b);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_balance_prefers_fast_endpoints),
        cmocka_unit_test(test_balance_avoids_an_endpoint_that_stalls),
        cmocka_unit_test(test_balance_avoids_busy_and_tried_endpoints),
        cmocka_unit_test(test_weights_of_endpoints),
        cmocka_unit_test(test_weight_does_not_protect_a_failing_endpoint),
        cmocka_unit_test(test_balance_among_equal_weights),
        cmocka_unit_test(test_request_waiting_for_a_connection_counts_once),
        cmocka_unit_test(test_ejected_endpoint_is_not_picked),
        cmocka_unit_test(test_one_request_tests_it_after_the_ejection),
        cmocka_unit_test(test_retry_may_use_an_ejected_endpoint),
        cmocka_unit_test(test_weights_with_an_ejected_endpoint),
        cmocka_unit_test(test_ejected_endpoints_are_used_when_few_are_left),
        cmocka_unit_test(test_panic_is_counted),
        cmocka_unit_test(test_the_limit_follows_the_answers),
        cmocka_unit_test(test_only_a_standing_queue_overflows),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
