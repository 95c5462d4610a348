/* sim_path_bites.c - tests the oracles. Each case breaks one function of the data path, or a value
 * that an oracle reads, and the oracle for it must fail. The product's object files are unchanged:
 * the linker (--wrap, see meson.build) replaces these functions. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proxy/exchange/exchange.h"
#include "proxy/http/body_writer.h"
#include "tests/sim/path/scenarios.h"

enum mutation {
    SOUND,
    MIXES_UP,      /* a request is sent with the head of the previous one */
    SWALLOWS,      /* each piece of a body loses its last byte */
    REPEATS_ALL,   /* a POST counts as idempotent */
    FORGETS_RULE,  /* a retry goes to any version */
    GIVES_UP,      /* failed requests are not retried */
    KEEPS_PINS,    /* previous snapshots are never unpinned */
    COUNTS_NONE,   /* retries are not counted */
    FORGIVES_ALL,  /* faults are not counted */
    FAILS_STREAMS, /* contained assertions fail, on all kinds of streams */
    DIES_QUIETLY,  /* the TCP connections of a killed process end with FIN */
};

static enum mutation mutation;

#define WRAP(type, name, ...)                                                                      \
    type __real_##name(__VA_ARGS__);                                                               \
    type __wrap_##name(__VA_ARGS__)

WRAP(struct side *, upstream_open, struct upstream *u, const struct upstream_request *r,
     struct side *reply);
WRAP(void, body_writer_data, struct body_writer *w, struct stream *s, struct gs_slice bytes);
WRAP(struct side *, exchange_begin, struct worker *w, struct side *answer, struct head *h,
     const struct exchange_route *route);
WRAP(void, stream_end_on_exit, struct stream *s, enum stream_end how);
WRAP(void, stream_write_slice, struct stream *s, struct gs_slice bytes);
WRAP(void, attempt_failed, struct exchange *x, enum reason r);
WRAP(struct snapshot *, snapshot_adopt, struct snapshot_hub *h, uint32_t worker);
WRAP(uint32_t, service_subset, const struct service *s, struct gs_slice name);
WRAP(void, proxy_counters, const struct proxy *p, struct proxy_counters *out);
WRAP(enum outlier_result, outlier_fault, const struct balancer *p, const struct endpoint *e,
     enum outlier_fault f);

struct side *
__wrap_upstream_open(struct upstream *u, const struct upstream_request *r, struct side *reply)
{
    const struct head *h = r->head;
    static struct gs_arena arena;
    static struct head former;
    struct head sent = former.method.len > 0 && mutation == MIXES_UP ? former : *h;
    struct side *request =
        __real_upstream_open(u, &(struct upstream_request){ &sent, r->identity }, reply);

    gs_arena_fini(&arena);
    gs_arena_init(&arena, NULL, 0, 4096);
    former = mutation == MIXES_UP ? *h : (struct head){ 0 };
    if (mutation == MIXES_UP)
        head_keep(&former, &arena);
    return request;
}

void
__wrap_body_writer_data(struct body_writer *w, struct stream *s, struct gs_slice bytes)
{
    if (mutation == SWALLOWS && w->chunked && bytes.len > 1)
        bytes.len--;
    __real_body_writer_data(w, s, bytes);
}

struct side *
__wrap_exchange_begin(struct worker *w, struct side *answer, struct head *h,
                      const struct exchange_route *route)
{
    h->idempotent = h->idempotent || mutation == REPEATS_ALL;
    return __real_exchange_begin(w, answer, h, route);
}

void
__wrap_attempt_failed(struct exchange *x, enum reason r)
{
    if (mutation == GIVES_UP)
        exchange_fail(x, r, NULL);
    else
        __real_attempt_failed(x, r);
}

struct snapshot *
__wrap_snapshot_adopt(struct snapshot_hub *h, uint32_t worker)
{
    struct snapshot *s = __real_snapshot_adopt(h, worker);

    if (mutation == KEEPS_PINS)
        snapshot_pin(s, worker);
    return s;
}

uint32_t
__wrap_service_subset(const struct service *s, struct gs_slice name)
{
    return mutation == FORGETS_RULE ? SUBSET_ALL : __real_service_subset(s, name);
}

void
__wrap_proxy_counters(const struct proxy *p, struct proxy_counters *out)
{
    __real_proxy_counters(p, out);
    if (mutation == COUNTS_NONE)
        memset(out->retries, 0, sizeof(out->retries));
}

enum outlier_result
__wrap_outlier_fault(const struct balancer *p, const struct endpoint *e, enum outlier_fault f)
{
    return mutation == FORGIVES_ALL ? OUTLIER_COUNTED : __real_outlier_fault(p, e, f);
}

void
__wrap_stream_end_on_exit(struct stream *s, enum stream_end how)
{
    __real_stream_end_on_exit(s, mutation == DIES_QUIETLY ? STREAM_EOF : how);
}

#define FAILED_STREAMS 200

static uint32_t writes, failed_streams;

void
__wrap_stream_write_slice(struct stream *s, struct gs_slice bytes)
{
    bool is_of_node = s->loop->blocks.on_change != NULL;

    if (mutation == FAILS_STREAMS && is_of_node && failed_streams < FAILED_STREAMS &&
        ++writes % 13 == 0) {
        failed_streams++;
        stream_fail(s);
    }
    __real_stream_write_slice(s, bytes);
}

/* ---- the cases ---- */

static void
bites(const char *scenario, enum mutation m, enum path_oracle oracle)
{
    struct path_run r = { .lists = path_scenarios, .seed = 1 };
    struct path_result result;

    assert_true(path_find(scenario, &r));
    assert_false(path_run(&r, NULL).failed);
    mutation = m;
    result = path_run(&r, NULL);
    mutation = SOUND;
    assert_true(result.failed);
    if (result.oracle != oracle)
        print_error("%s\n", result.why);
    assert_int_equal(result.oracle, oracle);
}

#define CASE(name, scenario, mutation, oracle)                                                     \
    static void name(void **state)                                                                 \
    {                                                                                              \
        (void)state;                                                                               \
        bites(scenario, mutation, oracle);                                                         \
    }

CASE(crossed, "eject.unhealthy_ones_are_used_when_there_is_no_other@here", MIXES_UP, PATH_CROSSED)
CASE(truncated, "retry.bodies_in_chunks@there", SWALLOWS, PATH_TRUNCATED)
CASE(early_fin, "tcp.a_killed_node_resets_both_sides@there", DIES_QUIETLY, PATH_TRUNCATED)
CASE(twice, "retry.rows@here", REPEATS_ALL, PATH_TWICE)
CASE(rule, "retry.it_stays_in_its_version@here", FORGETS_RULE, PATH_RULE)
CASE(gave_up, "retry.rows@here", GIVES_UP, PATH_GAVE_UP)
CASE(rest, "retry.the_catalog_changes@here", KEEPS_PINS, PATH_REST)
CASE(counts, "retry.rows@there", COUNTS_NONE, PATH_COUNTS)
CASE(expected, "eject.out_after_five_in_a_row@there", FORGIVES_ALL, PATH_EXPECTED)

/* Here no oracle may fail: nothing is misdelivered, looks complete, or stays behind. */
static void
failed_streams_do_no_harm(void **state)
{
    static const char *const scenarios[] = { "path.chaos_with_rules", "path.chaos_with_detection",
                                             "path.chaos_with_odd_servers" };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(scenarios); i++) {
        struct path_run r = { .lists = path_scenarios, .seed = 1 };
        struct path_result result;

        assert_true(path_find(scenarios[i], &r));
        mutation = FAILS_STREAMS;
        failed_streams = 0;
        result = path_run(&r, NULL);
        mutation = SOUND;
        assert_string_equal(result.why, "");
        assert_int_equal(failed_streams, FAILED_STREAMS);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(crossed),   cmocka_unit_test(truncated),
        cmocka_unit_test(twice),     cmocka_unit_test(rule),
        cmocka_unit_test(gave_up),   cmocka_unit_test(rest),
        cmocka_unit_test(counts),    cmocka_unit_test(expected),
        cmocka_unit_test(early_fin), cmocka_unit_test(failed_streams_do_no_harm),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
