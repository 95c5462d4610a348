/* test_timers.c - compares the timer wheel with a plain list, in simulated time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/blocks.h>
#include <gossamer/base/rng.h>
#include <gossamer/base/timers.h>
#include <gossamer/limits/io.h>

#define TIMERS 200

struct item {
    struct gs_timer timer;
    uint64_t fired_ms;
    uint64_t want_ms;
};

static struct item items[TIMERS];
static uint64_t now;

static void
on_fire(struct gs_timer *t)
{
    struct item *i = GS_CONTAINER(t, struct item, timer);

    i->fired_ms = now;
}

/* Given  timers that are armed, moved and stopped at random, up to 60 s ahead
 * When   time advances to gs_wheel_next_ms() or beyond it
 * Then   each fires once, never early, and at most one tick late */
static void
test_against_model(void **state)
{
    struct gs_wheel w;
    struct gs_rng rng;
    unsigned fired = 0;

    (void)state;
    gs_rng_init(&rng, 7);
    now = 123456;
    gs_wheel_init(&w, now);
    for (int i = 0; i < TIMERS; i++)
        gs_timer_init(&items[i].timer, on_fire);
    for (int round = 0; round < 20000; round++) {
        struct item *i = &items[gs_rng_below(&rng, TIMERS)];
        uint64_t step = gs_rng_below(&rng, 40);

        if (gs_rng_below(&rng, 5) == 0) {
            gs_wheel_stop(&w, &i->timer);
            i->want_ms = 0;
        } else {
            i->want_ms = now + 1 + gs_rng_below(&rng, 60000);
            gs_wheel_arm(&w, &i->timer, i->want_ms);
        }
        if (round % 1000 == 0) /* no advance for several rounds */
            step = 30000;
        now += step;
        gs_wheel_advance(&w, now);
        for (int k = 0; k < TIMERS; k++) {
            if (items[k].fired_ms > 0) {
                assert_true(items[k].want_ms > 0);
                assert_true(items[k].fired_ms >= items[k].want_ms);
                items[k].fired_ms = items[k].want_ms = 0;
                fired++;
            } else if (items[k].want_ms > 0) {
                assert_true(items[k].want_ms + LOOP_TICK_MS > now);
                assert_true(gs_wheel_next_ms(&w) < items[k].want_ms + LOOP_TICK_MS);
            }
        }
    }
    assert_true(fired > 1000);
}

static void
test_empty(void **state)
{
    struct gs_wheel w;

    (void)state;
    gs_wheel_init(&w, 5);
    assert_true(gs_wheel_next_ms(&w) == UINT64_MAX);
    gs_timer_init(&items[0].timer, on_fire);
    gs_wheel_stop(&w, &items[0].timer);
    gs_wheel_arm(&w, &items[0].timer, 1); /* in the past: fires at the next tick */
    assert_true(gs_wheel_next_ms(&w) <= 20);
    gs_wheel_stop(&w, &items[0].timer);
    assert_true(gs_wheel_next_ms(&w) == UINT64_MAX);
}

static void
test_blocks(void **state)
{
    struct gs_block_pool pool;
    struct gs_blocks q;
    struct gs_rng rng;
    uint64_t in = 0, out = 0;
    unsigned char piece[50000];

    (void)state;
    gs_rng_init(&rng, 3);
    gs_block_pool_init(&pool);
    gs_blocks_init(&q);
    for (int round = 0; round < 3000; round++) {
        struct iovec iov[4];
        size_t n = gs_rng_below(&rng, round % 10 ? (round < 1500 ? 3000 : 600) : sizeof(piece));
        size_t take = 0;
        int pieces;

        for (size_t i = 0; i < n; i++)
            piece[i] = (unsigned char)((in + i) * 31);
        gs_blocks_put(&q, &pool, piece, n);
        in += n;
        pieces = gs_blocks_iov(&q, iov, 4);
        for (int i = 0; i < pieces; i++) {
            for (size_t k = 0; k < iov[i].iov_len; k++)
                assert_int_equal(((unsigned char *)iov[i].iov_base)[k],
                                 (unsigned char)((out + take + k) * 31));
            take += iov[i].iov_len;
        }
        take = take > 0 ? gs_rng_below(&rng, (uint32_t)take + 1) : 0;
        gs_blocks_consume(&q, &pool, take);
        out += take;
        assert_int_equal(q.bytes, in - out);
        assert_int_equal(pool.used_bytes, in - out);
        assert_int_equal(pool.held_bytes, gs_blocks_held(&q));
    }
    gs_blocks_clear(&q, &pool);
    assert_int_equal(pool.free_count == 0, GS_ASAN);

    gs_block_pool_trim(
        &pool); /* spare blocks are not counted, so none is kept when memory is tight */
    pool.pressure = GS_PRESSURE_TIGHT;
    gs_blocks_put(&q, &pool, piece, sizeof(piece));
    gs_blocks_clear(&q, &pool);
    assert_int_equal(pool.free_count, 0);
    gs_block_pool_fini(&pool);
}

static void
test_a_large_buffer_is_reused(void **state)
{
    static char piece[300000];
    struct gs_block_pool pool;
    struct gs_buf b;
    const char *first;

    (void)state;
    gs_block_pool_init(&pool);
    gs_buf_init(&b, 4 * SPARE_BYTES_MAX);
    assert_int_equal(gs_block_pool_append(&pool, &b, gs_slice(piece, sizeof(piece))), GS_E_OK);
    first = b.ptr;
    gs_block_pool_recycle(&pool, &b);
    if (GS_ASAN) {
        assert_null(pool.spare.ptr);
        return;
    }

    assert_int_equal(gs_block_pool_append(&pool, &b, GS_SLICE("start")), GS_E_OK);
    assert_ptr_equal(pool.spare.ptr, first); /* a small buffer does not take it */
    assert_int_equal(gs_block_pool_append(&pool, &b, gs_slice(piece, sizeof(piece))), GS_E_OK);
    assert_true(b.ptr == first && !pool.spare.ptr && b.len == 5 + sizeof(piece));
    assert_memory_equal(b.ptr, "start", 5);

    pool.frugal = true;
    gs_block_pool_recycle(&pool, &b);
    assert_null(pool.spare.ptr);
    pool.frugal = false;
    assert_non_null(gs_buf_reserve(&b, SPARE_BYTES_MAX + 1));
    gs_block_pool_recycle(&pool, &b);
    assert_null(pool.spare.ptr);
    gs_block_pool_fini(&pool);
}

/* Whatever it returns is large enough and has one owner, and it keeps no more than its limit. */
static void
test_cache_reuses_memory_within_its_limit(void **state)
{
    enum { COUNT = 6000 };
    static unsigned char *pieces[COUNT];
    struct gs_cache cache = { 0 };

    (void)state;
    for (size_t round = 0; round < 3; round++) {
        for (size_t i = 0; i < COUNT; i++) {
            size_t bytes = (i * 7 + round) % 1200;

            pieces[i] = gs_cache_zalloc(&cache, bytes);
            for (size_t k = 0; k < bytes; k++)
                assert_int_equal(pieces[i][k], 0);
            memset(pieces[i], (int)i, bytes);
        }
        assert_true(cache.bytes < CACHE_KEPT_BYTES / 10);
        for (size_t i = 0; i < COUNT; i++) {
            for (size_t k = 0; k < (i * 7 + round) % 1200; k++)
                assert_int_equal(pieces[i][k], (unsigned char)i);
            gs_cache_free(&cache, pieces[i], (i * 7 + round) % 1200);
        }
        assert_in_range(cache.bytes, GS_ASAN ? 0 : CACHE_KEPT_BYTES / 2, CACHE_KEPT_BYTES);
    }
    gs_cache_trim(&cache);
    assert_int_equal(cache.bytes, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_against_model),
        cmocka_unit_test(test_empty),
        cmocka_unit_test(test_blocks),
        cmocka_unit_test(test_a_large_buffer_is_reused),
        cmocka_unit_test(test_cache_reuses_memory_within_its_limit),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
