/* test_route.c - matching and weights, on a worker without sockets. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include <gossamer/base/alloc.h>
#include <gossamer/head.h>
#include <gossamer/limits/services.h>

#include "proxy/route/match.h"
#include "proxy/state/local.h"

struct bench {
    struct worker worker;
    struct gs_loop loop;
    struct proxy shared;
    struct snapshot root; /* last, because its pins would follow */
};

static void
bench_init(struct bench *b)
{
    memset(b, 0, sizeof(*b));
    b->worker.loop = &b->loop;
    b->worker.root = &b->root;
    b->worker.proxy = &b->shared;
    b->worker.tables.hosts = test_calloc(VIRTUAL_HOSTS_MAX, sizeof(*b->worker.tables.hosts));
    b->loop.now_ms = 1000;
    b->loop.now_ns = 1000000000;
    gs_rng_init(&b->loop.rng, 1);
}

static void
bench_fini(struct bench *b)
{
    gs_free(b->worker.tables.hosts[0]);
    test_free(b->worker.tables.hosts);
}

/* ---- matching ---- */

static struct text_match
text(enum match_kind kind, const char *s)
{
    return (struct text_match){ .kind = kind, .text = gs_slice_str(s) };
}

static void
test_match(void **state)
{
    struct field_match field = { GS_SLICE("x-experiment"), text(MATCH_EXACT, "promptv2") };
    struct field_match present = { GS_SLICE("x-any"), text(MATCH_PRESENT, "") };
    struct route_match both = { .uri = text(MATCH_PREFIX, "/api"),
                                .fields = &field,
                                .field_count = 1 };
    struct route_match either[2] = {
        { .uri = text(MATCH_EXACT, "/one") },
        { .uri = text(MATCH_ANY, ""), .fields = &present, .field_count = 1 }
    };
    struct route_rule rules[3] = { { .matches = &both, .match_count = 1 },
                                   { .matches = either, .match_count = 2 },
                                   { .match_count = 0 } };
    struct route_table t = { .rules = rules, .rule_count = 3 };
    const struct caller from = { .name = "" };
    struct field fields[2] = { { .name = GS_SLICE("X-Experiment"), .value = GS_SLICE("v1") },
                               { .name = GS_SLICE("x-experiment"),
                                 .value = GS_SLICE("promptv2") } };
    struct head h = { .path = GS_SLICE("/apis?x=/one"), .fields = fields, .count = 2 };
    int match;

    (void)state;
    assert_int_equal(route_match(&t, &from, &h, &match), 0); /* any line of the header, by prefix */
    assert_int_equal(match, 0);
    h.count = 1;
    assert_int_equal(route_match(&t, &from, &h, &match),
                     2); /* the last rule, without a condition */
    assert_int_equal(match, -1);
    h.path = GS_SLICE("/one?q");
    assert_int_equal(route_match(&t, &from, &h, &match), 1); /* the query is ignored */
    h.path = GS_SLICE("/other");
    fields[0].name = GS_SLICE("X-ANY");
    assert_int_equal(route_match(&t, &from, &h, &match), 1);
    assert_int_equal(match, 1);
    t.rule_count = 1;
    assert_int_equal(route_match(&t, &from, &h, &match), -1);
}

/* ---- weights ---- */

/* Given  weights 90/10
 * When   10,000 requests are sent by clients that alternate between 1 to 16 kinds of request
 * Then   each kind is split 90/10 within a thousandth of all requests */
static void
test_weights(void **state)
{
    struct route_backend backends[3] = { { .weight = 90 }, { .weight = 0 }, { .weight = 10 } };
    struct route_rule rule = { .backends = backends, .backend_count = 3, .weight_total = 100 };
    struct route_table t = { .rules = &rule, .rule_count = 1 };
    struct virtual_host vhost = { .id = 0 };
    static struct bench b; /* not on the stack, because it is aligned to cache lines */

    (void)state;
    bench_init(&b);
    for (unsigned kinds = 1; kinds <= 16; kinds++) {
        unsigned hits[16] = { 0 };

        for (unsigned i = 0; i < 10000 * kinds; i++) {
            const struct route_backend *got = route_pick_backend(&b.worker, &vhost, &t, 0);

            assert_ptr_not_equal(got, &backends[1]); /* weight 0 gets no requests */
            hits[i % kinds] += got == &backends[2];
        }
        for (unsigned k = 0; k < kinds; k++)
            assert_in_range(hits[k], 990, 1010);
    }
    bench_fini(&b);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_match),
        cmocka_unit_test(test_weights),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
