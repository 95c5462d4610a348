/* test_outlier.c - outlier ejection with a simulated clock: what counts as a failure, for how long
 * and how many endpoints are ejected, and how they return. With single trackers, and with several
 * workers that use the same trackers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <pthread.h>

#include <gossamer/base/rng.h>
#include <gossamer/limits/requests.h>

#include "proxy/balance/outlier.h"

#define ENDPOINTS_MAX 16
#define START_MS UINT64_C(5000000)

struct bench {
    struct trackers *trackers;
    struct endpoint endpoints[ENDPOINTS_MAX];
    const struct endpoint *list[ENDPOINTS_MAX];
    struct subset subset;
    struct outlier_policy policy;
    _Atomic bool busy;
    struct balancer pool;
};

static void
bench_init(struct bench *b, uint32_t count)
{
    memset(b, 0, sizeof(*b));
    b->trackers = trackers_new();
    for (uint32_t i = 0; i < count; i++) {
        char key[2] = { (char)('a' + i), 0 };

        assert_int_equal(trackers_get(b->trackers, gs_slice_str(key), &b->endpoints[i].tracker),
                         GS_E_OK);
        b->list[i] = &b->endpoints[i];
    }
    b->policy = outlier_policy_default;
    b->subset = (struct subset){ .endpoints = b->list, .count = count, .outliers = &b->policy };
    b->pool = (struct balancer){ b->trackers, &b->subset, &b->busy, START_MS };
}

static void
bench_fini(struct bench *b)
{
    assert_false(atomic_load(&b->busy));
    trackers_free(b->trackers);
}

static struct tracker *
tracker(const struct bench *b, uint32_t i)
{
    return trackers_at(b->trackers, b->endpoints[i].tracker);
}

static enum outlier_result
fault(struct bench *b, uint32_t i, enum outlier_fault f)
{
    return outlier_fault(&b->pool, b->list[i], f);
}

/* Reports this many faults in a row. Returns the last verdict. */
static enum outlier_result
faults(struct bench *b, uint32_t i, enum outlier_fault f, unsigned n)
{
    enum outlier_result v = OUTLIER_COUNTED;

    while (n-- > 0) {
        v = fault(b, i, f);
        if (n > 0)
            assert_int_equal(v, OUTLIER_COUNTED);
    }
    return v;
}

static uint64_t
out_for(const struct bench *b, uint32_t i)
{
    return ejection_until_ms(atomic_load(&tracker(b, i)->ejection)) - b->pool.now_ms;
}

/* ---- what counts ---- */

static void
test_five_consecutive_failures(void **state)
{
    static struct bench b;

    (void)state;
    for (enum outlier_fault f = OUTLIER_5XX; f < OUTLIER_FAULTS; f++) {
        bench_init(&b, 4);
        assert_int_equal(faults(&b, 0, f, 4), OUTLIER_COUNTED);
        outlier_success(tracker(&b, 0)); /* the same again after its return */
        assert_int_equal(faults(&b, 0, f, 4), OUTLIER_COUNTED);
        assert_false(outlier_is_ejected(tracker(&b, 0)));
        assert_int_equal(fault(&b, 0, f), OUTLIER_EJECTED);
        assert_true(outlier_is_ejected(tracker(&b, 0)));
        assert_int_equal(out_for(&b, 0), OUTLIER_BASE_MS);
        assert_int_equal(fault(&b, 0, f), OUTLIER_COUNTED); /* it is ejected already */
        assert_int_equal(out_for(&b, 0), OUTLIER_BASE_MS);
        assert_false(outlier_is_ejected(tracker(&b, 1)));
        bench_fini(&b);
    }
}

/* Thresholds and faults, and when the endpoint is ejected. */
static void
test_what_counts(void **state)
{
    static const struct {
        uint32_t errors_5xx, errors_gateway, errors_local;
        bool split;
        const char *faults; /* x 5xx, g gateway, l local, + good */
        bool out;
    } cases[] = {
        { 3, 0, 0, false, "xgl", true },     /* not split: all failures count the same */
        { 3, 0, 0, false, "xx+x", false },   /* a success in between resets the count */
        { 3, 0, 0, true, "xgl", false },     /* split: local errors do not count as 5xx */
        { 3, 0, 0, true, "llllll", false },  /* and there is no threshold for them */
        { 3, 0, 2, true, "ll", true },       /* unless one is set */
        { 3, 0, 2, true, "lxl", false },     /* it responded in between, although with an error */
        { 0, 2, 0, false, "xxxxxx", false }, /* 5xx off, gateway errors on */
        { 0, 2, 0, false, "gg", true },      /* 502 to 504 */
        { 0, 2, 0, false, "gxg", false },    /* 500 is not a gateway error and resets the count */
        { 0, 2, 0, false, "gl", true },      /* a local error counts as 503 */
        { 0, 2, 0, true, "gl", false },      /* unless they are split */
        { 5, 2, 0, false, "xgg", true },     /* the threshold that is reached first */
        { 2, 5, 0, false, "gg", true },      /* a gateway error is a 5xx too */
        { 0, 0, 0, false, "xgxlgxxxxxxxx", false },
        { 0, 0, 3, false, "lllll", false }, /* not split: there is no separate count */
        { 1, 0, 0, false, "x", true },
    };
    static struct bench b;

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        bench_init(&b, 4);
        b.policy.errors_5xx = cases[i].errors_5xx;
        b.policy.errors_gateway = cases[i].errors_gateway;
        b.policy.errors_local = cases[i].errors_local;
        b.policy.split = cases[i].split;
        for (const char *p = cases[i].faults; *p; p++) {
            assert_false(outlier_is_ejected(tracker(&b, 2)));
            if (*p == '+')
                outlier_success(tracker(&b, 2));
            else
                (void)fault(&b, 2,
                            *p == 'x'   ? OUTLIER_5XX
                            : *p == 'g' ? OUTLIER_GATEWAY
                                        : OUTLIER_LOCAL);
        }
        if (outlier_is_ejected(tracker(&b, 2)) != cases[i].out)
            fail_msg("case %zu: %s", i, cases[i].faults);
        assert_int_equal(outlier_is_disabled(&b.policy), cases[i].errors_5xx == 0 &&
                                                             cases[i].errors_gateway == 0 &&
                                                             !cases[i].split);
        bench_fini(&b);
    }
}

/* Counters do not overflow into each other, however many failures there are. */
static void
test_many_failures(void **state)
{
    static struct bench b;

    (void)state;
    bench_init(&b, 4);
    b.policy.errors_5xx = 0;
    b.policy.errors_gateway = 70000; /* above the highest count */
    for (unsigned i = 0; i < 200000; i++)
        assert_int_equal(fault(&b, 0, OUTLIER_GATEWAY), OUTLIER_COUNTED);
    b.policy.errors_gateway = 65535;
    assert_int_equal(fault(&b, 0, OUTLIER_GATEWAY), OUTLIER_EJECTED);
    bench_fini(&b);
}

/* ---- how many ---- */

static void
test_limits(void **state)
{
    static const struct {
        uint32_t count, percent, out;
    } cases[] = {
        { 1, 30, 0 }, { 1, 100, 0 }, { 2, 30, 1 },  { 2, 100, 1 },  { 3, 30, 1 },  { 4, 30, 1 },
        { 4, 50, 2 }, { 10, 30, 3 }, { 10, 10, 1 }, { 10, 100, 9 }, { 16, 30, 4 }, { 16, 1, 1 },
    };
    static struct bench b;

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        uint32_t out = 0;

        bench_init(&b, cases[i].count);
        b.policy.max_percent = cases[i].percent;
        for (uint32_t k = 0; k < cases[i].count; k++) {
            enum outlier_result v = faults(&b, k, OUTLIER_5XX, OUTLIER_ERRORS);

            assert_int_equal(v, out < cases[i].out ? OUTLIER_EJECTED : OUTLIER_AT_LIMIT);
            out += v == OUTLIER_EJECTED;
            assert_int_equal(outlier_over_threshold(&b.policy, tracker(&b, k)),
                             v == OUTLIER_AT_LIMIT);
        }
        assert_int_equal(out, cases[i].out);
        bench_fini(&b);
    }
}

/* An endpoint that was kept in use because of the limit is ejected at its next fault, once the
 * limit allows it. */
static void
test_ejected_when_the_limit_allows_it(void **state)
{
    struct outlier_trial trial = { .token = 0 };
    static struct bench b;

    (void)state;
    bench_init(&b, 3);
    assert_int_equal(faults(&b, 0, OUTLIER_5XX, 5), OUTLIER_EJECTED);
    assert_int_equal(faults(&b, 1, OUTLIER_5XX, 5), OUTLIER_AT_LIMIT);
    assert_int_equal(fault(&b, 1, OUTLIER_5XX), OUTLIER_AT_LIMIT);
    b.pool.now_ms += OUTLIER_BASE_MS;
    assert_true(outlier_trial_start(&b.pool, tracker(&b, 0), false, &trial));
    assert_int_equal(fault(&b, 1, OUTLIER_5XX),
                     OUTLIER_AT_LIMIT); /* one endpoint is being tested */
    assert_true(outlier_trial_succeeded(tracker(&b, 0), &trial, b.pool.now_ms));
    assert_int_equal(fault(&b, 1, OUTLIER_5XX), OUTLIER_EJECTED);
    bench_fini(&b);
}

/* ---- return ---- */

static void
test_one_request_tests_an_endpoint(void **state)
{
    struct outlier_trial trial = { .token = 0 }, other = { .token = 0 };
    static struct bench b;

    (void)state;
    bench_init(&b, 3);
    assert_false(outlier_trial_start(&b.pool, tracker(&b, 0), true, &trial)); /* it is in use */
    (void)faults(&b, 0, OUTLIER_5XX, 5);
    b.pool.now_ms += OUTLIER_BASE_MS - 1;
    assert_false(outlier_trial_start(&b.pool, tracker(&b, 0), false, &trial));
    b.pool.now_ms += 1;
    assert_true(outlier_trial_start(&b.pool, tracker(&b, 0), false, &trial));
    assert_true(outlier_is_ejected(tracker(&b, 0)));
    assert_false(outlier_trial_start(&b.pool, tracker(&b, 0), false, &other));
    assert_false(outlier_trial_start(&b.pool, tracker(&b, 0), true, &other));
    assert_true(outlier_trial_succeeded(tracker(&b, 0), &trial, b.pool.now_ms));
    assert_false(outlier_is_ejected(tracker(&b, 0)));
    assert_int_equal(trial.token, 0);
    assert_int_equal(faults(&b, 0, OUTLIER_5XX, 4), OUTLIER_COUNTED); /* its count starts at zero */
    bench_fini(&b);
}

/* The n-th ejection lasts n times as long, at most 300 s. The factor decreases again with time. */
static void
test_ejections_get_longer(void **state)
{
    struct outlier_trial trial = { .token = 0 };
    static struct bench b;

    (void)state;
    bench_init(&b, 3);
    assert_int_equal(faults(&b, 0, OUTLIER_5XX, 5), OUTLIER_EJECTED);
    for (unsigned n = 2; n <= 14; n++) {
        b.pool.now_ms += out_for(&b, 0);
        assert_true(outlier_trial_start(&b.pool, tracker(&b, 0), false, &trial));
        assert_true(outlier_trial_failed(&b.pool, tracker(&b, 0), &trial, OUTLIER_5XX));
        assert_int_equal(out_for(&b, 0), n <= 10 ? n * OUTLIER_BASE_MS : OUTLIER_MAX_MS);
    }
    b.pool.now_ms += out_for(&b, 0);
    assert_true(outlier_trial_start(&b.pool, tracker(&b, 0), false, &trial));
    assert_true(outlier_trial_succeeded(tracker(&b, 0), &trial, b.pool.now_ms));
    b.pool.now_ms += 12 * OUTLIER_INTERVAL_MS + OUTLIER_INTERVAL_MS / 2; /* 14 - 12 are left */
    assert_int_equal(faults(&b, 0, OUTLIER_5XX, 5), OUTLIER_EJECTED);
    assert_int_equal(out_for(&b, 0), 3 * OUTLIER_BASE_MS);
    b.pool.now_ms += out_for(&b, 0);
    assert_true(outlier_trial_start(&b.pool, tracker(&b, 0), false, &trial));
    assert_true(outlier_trial_succeeded(tracker(&b, 0), &trial, b.pool.now_ms));
    b.pool.now_ms += 1000 * OUTLIER_INTERVAL_MS;
    assert_int_equal(faults(&b, 0, OUTLIER_5XX, 5), OUTLIER_EJECTED);
    assert_int_equal(out_for(&b, 0), OUTLIER_BASE_MS);
    bench_fini(&b);
}

static void
test_trial_that_ends_without_a_verdict(void **state)
{
    struct outlier_trial trial = { .token = 0 }, other = { .token = 0 };
    static struct bench b;

    (void)state;
    bench_init(&b, 3);
    (void)faults(&b, 0, OUTLIER_5XX, 5);
    b.pool.now_ms += OUTLIER_BASE_MS;
    assert_true(outlier_trial_start(&b.pool, tracker(&b, 0), false, &trial));
    /* The client disconnected, so the next request may test it. */
    outlier_trial_cancelled(tracker(&b, 0), &trial);
    assert_true(outlier_trial_start(&b.pool, tracker(&b, 0), false, &trial));
    b.pool.now_ms += OUTLIER_BASE_MS - 1;
    assert_false(outlier_trial_start(&b.pool, tracker(&b, 0), false, &other));
    /* No result for as long as the ejection lasted: another request may test it. */
    b.pool.now_ms += 1;
    assert_true(outlier_trial_start(&b.pool, tracker(&b, 0), false, &other));
    assert_true(outlier_trial_failed(&b.pool, tracker(&b, 0), &other, OUTLIER_LOCAL));
    assert_false(outlier_trial_succeeded(tracker(&b, 0), &trial, b.pool.now_ms)); /* too late */
    assert_true(outlier_is_ejected(tracker(&b, 0)));
    assert_int_equal(out_for(&b, 0), 2 * OUTLIER_BASE_MS);
    bench_fini(&b);
}

/* Used early, because there is no better endpoint: a success returns it, but a failure changes
 * nothing. */
static void
test_early_trial(void **state)
{
    struct outlier_trial trial = { .token = 0 };
    static struct bench b;

    (void)state;
    bench_init(&b, 3);
    (void)faults(&b, 0, OUTLIER_5XX, 5);
    b.pool.now_ms += 1000;
    for (int i = 0; i < 3; i++) {
        assert_true(outlier_trial_start(&b.pool, tracker(&b, 0), true, &trial));
        assert_false(outlier_trial_failed(&b.pool, tracker(&b, 0), &trial, OUTLIER_LOCAL));
        assert_int_equal(out_for(&b, 0), OUTLIER_BASE_MS - 1000);
        assert_int_equal(atomic_load(&tracker(&b, 0)->ejections), 1);
    }
    assert_true(outlier_trial_start(&b.pool, tracker(&b, 0), true, &trial));
    assert_true(outlier_trial_succeeded(tracker(&b, 0), &trial, b.pool.now_ms));
    assert_false(outlier_is_ejected(tracker(&b, 0)));
    bench_fini(&b);
}

/* Its owner reports that it is healthy again: the next request tests it. */
static void
test_owner_reports_recovery(void **state)
{
    struct outlier_trial trial = { .token = 0 }, other = { .token = 0 };
    static struct bench b;

    (void)state;
    bench_init(&b, 3);
    trackers_allow_trial(b.trackers, b.endpoints[0].tracker, b.pool.now_ms);
    assert_false(outlier_is_ejected(tracker(&b, 0)));
    (void)faults(&b, 0, OUTLIER_5XX, 5);
    assert_false(outlier_trial_start(&b.pool, tracker(&b, 0), false, &trial));
    trackers_allow_trial(b.trackers, b.endpoints[0].tracker, b.pool.now_ms);
    assert_true(outlier_is_ejected(tracker(&b, 0)));
    assert_true(outlier_trial_start(&b.pool, tracker(&b, 0), false, &trial));
    /* A request is testing it already. */
    trackers_allow_trial(b.trackers, b.endpoints[0].tracker, b.pool.now_ms);
    assert_false(outlier_trial_start(&b.pool, tracker(&b, 0), false, &other));
    assert_true(outlier_trial_failed(&b.pool, tracker(&b, 0), &trial, OUTLIER_5XX));
    assert_int_equal(out_for(&b, 0), 2 * OUTLIER_BASE_MS);
    bench_fini(&b);
}

/* A failure that the policy does not count is a response, too. */
static void
test_trial_under_another_policy(void **state)
{
    struct outlier_trial trial = { .token = 0 };
    static struct bench b;

    (void)state;
    bench_init(&b, 3);
    (void)faults(&b, 0, OUTLIER_5XX, 5);
    b.policy.errors_5xx = 0;
    b.policy.errors_gateway = 5;
    b.pool.now_ms += OUTLIER_BASE_MS;
    assert_true(outlier_trial_start(&b.pool, tracker(&b, 0), false, &trial));
    assert_false(outlier_trial_failed(&b.pool, tracker(&b, 0), &trial, OUTLIER_5XX));
    assert_false(outlier_is_ejected(tracker(&b, 0)));
    bench_fini(&b);
}

/* ---- several workers ---- */

#define WORKERS 4
#define PHASES 1000
#define PHASE_ROUNDS 20

struct party {
    pthread_t thread;
    pthread_barrier_t *phase;
    struct bench *b;
    unsigned number;
    unsigned ejected, trials, readmitted, failed_trials, overlaps;
};

static _Atomic unsigned trying[ENDPOINTS_MAX]; /* requests that test it now */

static void
try(struct party *p, const struct balancer *pool, unsigned i, unsigned draw)
{
    struct outlier_trial trial = { .token = 0 };
    struct tracker *s = tracker(p->b, i);

    if (!outlier_trial_start(pool, s, draw % 7 == 0, &trial))
        return;
    p->trials++;
    p->overlaps += atomic_fetch_add(&trying[i], 1);
    (void)sched_yield(); /* a test takes some time */
    atomic_fetch_sub(&trying[i], 1);
    if (draw % 3 == 0)
        outlier_trial_cancelled(s, &trial);
    else if (draw % 3 == 1)
        p->readmitted += outlier_trial_succeeded(s, &trial, pool->now_ms);
    else
        p->failed_trials += outlier_trial_failed(pool, s, &trial, OUTLIER_LOCAL);
}

/* The clock advances only between phases, and the workers' clocks differ by less than the longest
 * test. So a thread that is not scheduled for a while does not make its test expire. */
static void *
work(void *arg)
{
    struct party *p = arg;
    struct balancer pool = p->b->pool;
    uint64_t began_ms = pool.now_ms;
    struct gs_rng rng;

    gs_rng_init(&rng, p->number);
    for (unsigned n = 0; n < PHASES * PHASE_ROUNDS; n++) {
        unsigned i = gs_rng_below(&rng, p->b->subset.count);
        unsigned draw = gs_rng_below(&rng, 100);

        if (n % PHASE_ROUNDS == 0)
            (void)pthread_barrier_wait(p->phase);
        pool.now_ms = began_ms + 200 * (n / PHASE_ROUNDS) + p->number;
        if (draw < 70)
            p->ejected += outlier_fault(&pool, p->b->list[i], OUTLIER_5XX) == OUTLIER_EJECTED;
        else if (draw < 80)
            outlier_success(tracker(p->b, i));
        else
            try(p, &pool, i, draw);
    }
    return NULL;
}

/* When   several workers report results and test the same endpoints at the same time
 * Then   each ejection and each return is counted by one worker, and the limit is kept */
static void
test_workers_agree(void **state)
{
    struct party parties[WORKERS] = { 0 };
    static struct bench b;
    pthread_barrier_t phase;
    unsigned ejected = 0, readmitted = 0, trials = 0, overlaps = 0, out = 0;

    (void)state;
    bench_init(&b, 8);
    assert_int_equal(pthread_barrier_init(&phase, NULL, WORKERS), 0);
    b.policy.errors_5xx = 2;
    b.policy.base_ms = 100;
    b.policy.max_percent = 50;
    for (unsigned i = 0; i < WORKERS; i++) {
        parties[i] = (struct party){ .b = &b, .number = i + 1, .phase = &phase };
        assert_int_equal(pthread_create(&parties[i].thread, NULL, work, &parties[i]), 0);
    }
    for (unsigned i = 0; i < WORKERS; i++) {
        assert_int_equal(pthread_join(parties[i].thread, NULL), 0);
        ejected += parties[i].ejected;
        readmitted += parties[i].readmitted;
        trials += parties[i].trials;
        overlaps += parties[i].overlaps;
    }
    for (unsigned i = 0; i < b.subset.count; i++)
        out += outlier_is_ejected(tracker(&b, i));
    assert_true(ejected > 100);
    assert_true(trials > 100);
    assert_int_equal(ejected, readmitted + out);
    assert_true(out <= 4);
    assert_int_equal(overlaps, 0); /* one request tests it, and no other is sent to it */
    assert_int_equal(pthread_barrier_destroy(&phase), 0);
    bench_fini(&b);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_five_consecutive_failures),
        cmocka_unit_test(test_what_counts),
        cmocka_unit_test(test_many_failures),
        cmocka_unit_test(test_limits),
        cmocka_unit_test(test_ejected_when_the_limit_allows_it),
        cmocka_unit_test(test_one_request_tests_an_endpoint),
        cmocka_unit_test(test_ejections_get_longer),
        cmocka_unit_test(test_trial_that_ends_without_a_verdict),
        cmocka_unit_test(test_early_trial),
        cmocka_unit_test(test_owner_reports_recovery),
        cmocka_unit_test(test_trial_under_another_policy),
        cmocka_unit_test(test_workers_agree),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
