/* test_memory.c - allocation, buffers, arenas and maps, and their limits. */
#include "panics.h"

#include <inttypes.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>
#include <gossamer/base/arena.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/blocks.h>
#include <gossamer/base/map.h>
#include <gossamer/base/poison.h>
#include <gossamer/base/thread.h>
#include <gossamer/base/trim.h>

static void
overflowing_calloc(void)
{
    volatile size_t count = SIZE_MAX / 2; /* otherwise the compiler reports it */

    gs_free(gs_calloc(count, 4));
}

static void
underflowed_alloc(void)
{
    volatile size_t bytes = (size_t)-16;

    gs_free(gs_alloc(bytes));
}

static void
test_alloc(void **state)
{
    char *p = gs_strdup("text");
    unsigned char *z = gs_zalloc(32);

    (void)state;
    assert_string_equal(p, "text");
    p = gs_realloc(p, 100);
    assert_string_equal(p, "text");
    for (int i = 0; i < 32; i++)
        assert_int_equal(z[i], 0);
    gs_free(p);
    gs_free(z);
    gs_free(NULL);
    p = gs_alloc(0);
    assert_non_null(p);
    gs_free(p);
    assert_panics(overflowing_calloc, "size overflows");
    assert_panics(underflowed_alloc, "ALLOC_BYTES_MAX");
}

static void
test_buf_grows_to_its_maximum(void **state)
{
    struct gs_buf b;

    (void)state;
    gs_buf_init(&b, 100);
    assert_null(b.ptr);
    for (int i = 0; i < 10; i++)
        assert_int_equal(gs_buf_put(&b, "0123456789", 10), GS_E_OK);
    assert_int_equal(b.len, 100);
    assert_int_equal(strlen(gs_buf_cstr(&b)), 100); /* the NUL does not count */
    assert_false(b.failed);
    assert_int_equal(gs_buf_put(&b, "x", 1), GS_E_LIMIT);
    assert_true(b.failed);
    gs_buf_consume(&b, 50);
    assert_int_equal(gs_buf_put(&b, "x", 1), GS_E_LIMIT); /* sticky, so that the text has no gap */
    assert_int_equal(b.len, 50);
    gs_buf_clear(&b);
    assert_int_equal(gs_buf_put_str(&b, "again"), GS_E_OK);
    assert_string_equal(gs_buf_cstr(&b), "again");
    gs_buf_fini(&b);
    assert_int_equal(gs_buf_put_str(&b, "after fini"), GS_E_OK);
    gs_buf_fini(&b);
    gs_buf_fini(NULL);
}

/* While it is set: the buffer whose memory must be wiped before it returns to the heap. */
static const struct gs_buf *watched;

void __real_gs_free(void *p);
void __wrap_gs_free(void *p);
void *__real_gs_realloc(void *p, size_t bytes);
void *__wrap_gs_realloc(void *p, size_t bytes);

void
__wrap_gs_free(void *p)
{
    for (size_t i = 0; watched && p && i < watched->cap; i++)
        assert_int_equal(((const char *)p)[i], 0);
    __real_gs_free(p);
}

void *
__wrap_gs_realloc(void *p, size_t bytes)
{
    assert_false(watched && p);
    return __real_gs_realloc(p, bytes);
}

static void
test_buf_leaves_no_copy_of_a_secret(void **state)
{
    struct gs_buf b;

    (void)state;
    gs_buf_init_secret(&b, 1000);
    watched = &b;
    for (int round = 0; round < 2; round++) { /* it stays secret after fini */
        for (int i = 0; i < 100; i++)
            assert_int_equal(gs_buf_put(&b, "0123456789", 10), GS_E_OK);
        gs_buf_consume(&b, 5);
        assert_memory_equal(b.ptr, "567890", 6);
        GS_UNPOISON(b.ptr + b.len, 5);
        assert_memory_equal(b.ptr + b.len, "\0\0\0\0\0", 5);
        gs_buf_fini(&b);
    }
    watched = NULL;
}

static void
test_buf_printf_at_the_edge(void **state)
{
    struct gs_buf b;

    (void)state;
    gs_buf_init(&b, 5);
    assert_int_equal(gs_buf_printf(&b, "%d", 12345), GS_E_OK);
    assert_string_equal(gs_buf_cstr(&b), "12345");
    assert_int_equal(gs_buf_printf(&b, "%s", ""), GS_E_OK);
    assert_int_equal(gs_buf_printf(&b, "%d", 6), GS_E_LIMIT);
    assert_int_equal(b.len, 5);
    gs_buf_fini(&b);
    gs_buf_init(&b, SIZE_MAX / 8);
    assert_string_equal(gs_buf_cstr(&b), ""); /* nothing was added yet */
    assert_int_equal(gs_buf_put(&b, NULL, 0), GS_E_OK);
    assert_int_equal(gs_buf_put_slice(&b, GS_SLICE("ab")), GS_E_OK);
    gs_buf_consume(&b, 0);
    gs_buf_consume(&b, 1);
    assert_true(gs_slice_eq(gs_buf_slice(&b), GS_SLICE("b")));
    gs_buf_fini(&b);
}

static void
test_buf_reserve(void **state)
{
    struct gs_buf b;
    char *at;

    (void)state;
    gs_buf_init(&b, 1000);
    at = gs_buf_reserve(&b, 600);
    assert_non_null(at);
    memset(at, 'r', 600);
    gs_buf_commit(&b, 400);
    assert_int_equal(b.len, 400);
    assert_non_null(gs_buf_reserve(&b, 600));
    assert_null(gs_buf_reserve(&b, 601));
    assert_true(b.failed);
    gs_buf_fini(&b);
}

#if GS_ASAN
/* Are the bytes readable, and is the next one not? */
static bool
ends_in_poison(void *bytes, size_t len)
{
    return __asan_region_is_poisoned(bytes, len + 1) == (char *)bytes + len;
}

static void
test_the_room_after_the_content_is_poisoned(void **state)
{
    struct gs_block_pool pool;
    struct gs_blocks queue = { NULL };
    GS_BUF_LOCAL(b, 1000);

    (void)state;
    gs_block_pool_init(&pool);
    for (size_t len = 3; len < 200; len += 3) {
        (void)gs_buf_put(&b, "abc", 3);
        gs_blocks_put(&queue, &pool, "abc", 3);
        assert_true(ends_in_poison(b.ptr, len) && ends_in_poison(queue.head->bytes, len));
    }
    gs_buf_consume(&b, b.len - 11);
    assert_true(ends_in_poison(b.ptr, 11));
    memset(gs_buf_reserve(&b, 600), 'r', 600);
    gs_buf_commit(&b, 10);
    assert_true(ends_in_poison(b.ptr, 21));
    assert_int_equal(strlen(gs_buf_cstr(&b)), 21);
    gs_buf_clear(&b);
    (void)gs_buf_put(&b, "0123456789abcdefg", 17);
    assert_true(ends_in_poison(b.ptr, 17));
    gs_blocks_clear(&queue, &pool);
    gs_block_pool_fini(&pool);
}
#endif

static void
test_a_large_buf_grows_by_a_quarter(void **state)
{
    struct gs_buf b;

    (void)state;
    gs_buf_init(&b, 4500000);
    assert_non_null(gs_buf_reserve(&b, 256 * 1024));
    while (b.cap < b.max) {
        size_t before = b.cap;

        gs_buf_commit(&b, b.cap - b.len);
        assert_non_null(gs_buf_reserve(&b, 1));
        assert_int_equal(b.cap, before + before / 4 < b.max ? before + before / 4 : b.max);
    }
    gs_buf_fini(&b);
}

static void
test_buf_grows_by_single_bytes(void **state)
{
    struct gs_buf b;

    (void)state;
    gs_buf_init(&b, 1000);
    for (unsigned i = 0; i < 1000; i++) {
        char c = (char)('a' + i % 26);

        assert_int_equal(gs_buf_put(&b, &c, 1), GS_E_OK);
    }
    for (unsigned i = 0; i < 1000; i++)
        assert_int_equal(b.ptr[i], 'a' + i % 26);
    gs_buf_fini(&b);
}

static void
test_arena(void **state)
{
    _Alignas(16) char own[128];
    struct gs_arena a;
    char *bytes;

    (void)state;
    gs_arena_init(&a, own, sizeof(own), 1024);
    for (unsigned round = 0; round < 3; round++) {
        for (unsigned i = 1; i < 200; i++) {
            char *p = gs_arena_alloc(&a, i);

            assert_int_equal((uintptr_t)p % 16, 0);
            memset(p, 0xaa, i);
            bytes = gs_arena_bytes(&a, i % 7 + 1);
            memset(bytes, 0xbb, i % 7 + 1);
        }
        memset(gs_arena_alloc(&a, 5000), 0xcc, 5000); /* larger than a chunk */
        assert_true(a.total > 5000);
        gs_arena_reset(&a);
        assert_int_equal(a.total, 0);
        assert_null(a.chunks);
    }
    assert_int_equal(((char *)gs_arena_zalloc(&a, 64))[63], 0);
    assert_string_equal(gs_arena_strdup(&a, gs_slice("abcdef", 3)), "abc");
    assert_string_equal(gs_arena_strdup(&a, GS_SLICE_NONE), "");
    assert_int_equal(gs_arena_copy(&a, GS_SLICE("a\0b")).len, 3);
    assert_string_equal(gs_arena_printf(&a, "%s-%d", "x", 42), "x-42");
    gs_arena_fini(&a);
    gs_arena_fini(&a); /* accepts a zeroed one */
    gs_arena_fini(NULL);
}

static void
use_arena_without_init(void)
{
    struct gs_arena a = { 0 };

    (void)gs_arena_alloc(&a, 1);
}

static void
test_arena_must_be_initialised(void **state)
{
    (void)state;
    assert_panics(use_arena_without_init, "chunk_bytes > 0");
}

/* Compare many puts and removes with a plain array. */
static void
test_map_against_an_array(void **state)
{
    static char names[500][8];
    bool in[500] = { false };
    size_t count = 0;
    struct gs_map m;
    uint32_t step = 1;

    (void)state;
    gs_map_init(&m, 42);
    for (unsigned i = 0; i < 500; i++)
        (void)snprintf(names[i], sizeof(names[i]), "n%u", i);
    for (unsigned round = 0; round < 20000; round++) {
        unsigned i;
        struct gs_slice key;

        step = step * 1664525u + 1013904223u;
        i = (step >> 8) % 500;
        key = gs_slice_str(names[i]);
        assert_ptr_equal(gs_map_find(&m, key), in[i] ? names[i] : NULL);
        if (in[i])
            assert_ptr_equal(gs_map_remove(&m, key), names[i]);
        else
            assert_null(gs_map_put(&m, key, names[i]));
        in[i] = !in[i];
        count += in[i] ? 1 : (size_t)-1;
        assert_int_equal(m.count, count);
    }
    assert_true(m.cap <= 2048); /* deleted cells are reused */
    gs_map_fini(&m);
}

/* An attacker can compute the hashes for the seed 0, and search for keys that collide. */
static void
test_a_zeroed_map_has_a_secret_seed(void **state GS_UNUSED)
{
    GS_MAP_LOCAL(m, 0);

    (void)gs_map_put(&m, GS_SLICE("key"), &m);
    assert_ptr_equal(gs_map_find(&m, GS_SLICE("key")), &m);
    assert_false(GS_ANY(i, m.cap, m.cells[i].hash == gs_hash("key", 3, 0)));
}

static void
test_map_basics(void **state)
{
    char first[] = "key";
    char second[] = "key";
    int one, two;
    struct gs_map m;

    (void)state;
    gs_map_init(&m, 7);
    assert_null(gs_map_find(&m, GS_SLICE("key")));
    assert_null(gs_map_remove(&m, GS_SLICE("key")));
    assert_null(gs_map_put(&m, gs_slice_str(first), &one));
    assert_ptr_equal(gs_map_put(&m, gs_slice_str(second), &two), &one);
    first[0] = 'x'; /* the key is now the second string */
    assert_ptr_equal(gs_map_find(&m, GS_SLICE("key")), &two);
    assert_null(gs_map_put(&m, GS_SLICE_NONE, &one)); /* the empty key is valid */
    assert_ptr_equal(gs_map_find(&m, GS_SLICE("")), &one);
    assert_int_equal(m.count, 2);
    gs_map_fini(&m);
    assert_null(gs_map_find(&m, GS_SLICE("key")));
    gs_map_fini(NULL);
}

static long
resident_kib(void)
{
    FILE *f = fopen("/proc/self/statm", "r");
    char line[128], *rest;

    GS_ASSERT(f && fgets(line, sizeof(line), f));
    (void)fclose(f);
    (void)strtol(line, &rest, 10);
    return strtol(rest, NULL, 10) * (sysconf(_SC_PAGESIZE) / 1024);
}

struct unused_memory {
    long held_kib, freed_kib; /* while the bodies are held, and after they are freed */
};

/* Like a worker that gets a large body, and then three at the same time. */
static void *
hold_bodies(void *result)
{
    static const char piece[16384];
    const long body_kib = 2048, before = resident_kib();
    struct unused_memory *unused = result;
    struct gs_buf bodies[3];

    gs_buf_init(&bodies[0], 4u << 20);
    (void)gs_buf_reserve(&bodies[0], 4u << 20);
    gs_buf_fini(&bodies[0]);
    for (size_t i = 0; i < GS_COUNT(bodies); i++)
        gs_buf_init(&bodies[i], 4u << 20);
    while (bodies[0].len < (size_t)body_kib * 1024) {
        for (size_t i = 0; i < GS_COUNT(bodies); i++)
            (void)gs_buf_put(&bodies[i], piece, sizeof(piece));
    }
    unused->held_kib = resident_kib() - before - (long)GS_COUNT(bodies) * body_kib;
    for (size_t i = 0; i < GS_COUNT(bodies); i++)
        gs_buf_fini(&bodies[i]);
    gs_trim_heap();
    unused->freed_kib = resident_kib() - before;
    return NULL;
}

static void
test_large_buffers_leave_no_unused_memory(void **state)
{
    struct unused_memory unused;
    pthread_t worker;

    (void)state;
    if (GS_ASAN || mallinfo2().arena == 0)
        skip(); /* a sanitizer has its own malloc() */
    (void)prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0);
    gs_trim_large_buffers();
    gs_thread_start(&worker, hold_bodies, &unused);
    assert_int_equal(pthread_join(worker, NULL), 0);
    if (unused.held_kib > 1536 || unused.freed_kib > 1536)
        fail_msg("unused KiB: %ld with bodies, %ld after them", unused.held_kib, unused.freed_kib);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_alloc),
        cmocka_unit_test(test_buf_grows_to_its_maximum),
        cmocka_unit_test(test_buf_leaves_no_copy_of_a_secret),
        cmocka_unit_test(test_buf_printf_at_the_edge),
        cmocka_unit_test(test_buf_reserve),
#if GS_ASAN
        cmocka_unit_test(test_the_room_after_the_content_is_poisoned),
#endif
        cmocka_unit_test(test_a_large_buf_grows_by_a_quarter),
        cmocka_unit_test(test_buf_grows_by_single_bytes),
        cmocka_unit_test(test_large_buffers_leave_no_unused_memory),
        cmocka_unit_test(test_arena),
        cmocka_unit_test(test_arena_must_be_initialised),
        cmocka_unit_test(test_map_against_an_array),
        cmocka_unit_test(test_map_basics),
        cmocka_unit_test(test_a_zeroed_map_has_a_secret_seed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
