/* test_snapshot.c - publishing, adopting, pinning and freeing snapshots; first in one thread, then
 * at random in several. CI runs this with ThreadSanitizer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/rng.h>
#include <gossamer/snapshot.h>
#include <gossamer/stats.h>
#include <gossamer/limits/services.h>

static struct service_blob *
blob(struct trackers *trackers, uint32_t id, const char *addr, uint64_t mark)
{
    struct service_blob *b = service_blob_new(trackers, NULL);
    struct endpoint *e = gs_arena_zalloc(&b->arena, sizeof(*e));
    struct subset *all = gs_arena_zalloc(&b->arena, sizeof(*all));
    const struct endpoint **list = gs_arena_alloc(&b->arena, sizeof(*list));

    assert_int_equal(trackers_get(trackers, gs_slice_str(addr), &e->tracker), GS_E_OK);
    e->generation = atomic_load(&trackers_at(trackers, e->tracker)->generation);
    *list = e;
    all->endpoints = list;
    all->count = 1;
    b->service.id = id;
    b->service.name = gs_slice(gs_arena_printf(&b->arena, "%llu", (unsigned long long)mark), 1);
    b->service.subsets = all;
    b->service.subset_count = 1;
    b->service.endpoints = e;
    b->service.endpoint_count = 1;
    service_blob_seal(b);
    return b;
}

/* Given  a root that an exchange was routed by
 * When   later roots are published and adopted
 * Then   it stays until the exchange releases it, and roots between it and the newest are
 * freed */
static void
test_pins(void **state)
{
    struct trackers *trackers = trackers_new();
    struct snapshot_hub *hub = snapshot_hub_new(trackers, 1);
    struct service_blob *kept = blob(trackers, 0, "a", 1);
    struct service_blob *blobs[2] = { kept, NULL };
    struct snapshot *old;

    (void)state;
    snapshot_publish(hub, &(struct snapshot_parts){ blobs, 1 });
    old = snapshot_adopt(hub, 0);
    snapshot_pin(old, 0);
    for (int i = 0; i < 10; i++) {
        blobs[1] = blob(trackers, 1, "b", 2);
        snapshot_publish(hub, &(struct snapshot_parts){ blobs, 2 });
        snapshot_adopt(hub, 0);
        snapshot_reap(hub);
    }
    assert_int_equal(snapshot_live_roots(hub), 2); /* the pinned one and the newest */
    assert_int_equal(old->service_count, 1);
    assert_ptr_equal(snapshot_service(old, 0), &kept->service);
    snapshot_unpin(old, 0);
    snapshot_reap(hub);
    assert_int_equal(snapshot_live_roots(hub), 1);
    snapshot_hub_free(hub);
    trackers_free(trackers);
}

/* A worker that has not adopted a root yet protects all roots that it may adopt. */
static void
test_slow_worker(void **state)
{
    struct trackers *trackers = trackers_new();
    struct snapshot_hub *hub = snapshot_hub_new(trackers, 2);
    struct service_blob *b = blob(trackers, 0, "a", 1);
    uint64_t seq;

    (void)state;
    snapshot_adopt(hub, 0);
    snapshot_adopt(hub, 1);
    seq = snapshot_publish(hub, &(struct snapshot_parts){ &b, 1 });
    snapshot_adopt(hub, 0);
    snapshot_reap(hub);
    assert_int_equal(snapshot_live_roots(hub), 2);
    assert_true(snapshot_adopted_by_all(hub) < seq);
    snapshot_adopt(hub, 1);
    assert_int_equal(snapshot_adopted_by_all(hub), seq);
    snapshot_reap(hub);
    assert_int_equal(snapshot_live_roots(hub), 1);
    snapshot_hub_free(hub);
    trackers_free(trackers);
}

static void
test_trackers(void **state)
{
    struct trackers *trackers = trackers_new();
    struct service_blob *b = blob(trackers, 0, "a", 1);
    uint32_t first, second;
    uint32_t generation;

    (void)state;
    assert_int_equal(trackers_get(trackers, GS_SLICE("a"), &first), GS_E_OK);
    generation = atomic_load(&trackers_at(trackers, first)->generation);
    service_blob_free(b);
    atomic_store(&trackers_at(trackers, first)->pooled, 1); /* a pool has a connection to it */
    atomic_store(&trackers_at(trackers, first)->succeeded_ms, 7);
    trackers_reap(trackers);
    assert_int_equal(trackers_used(trackers), 1);
    atomic_store(&trackers_at(trackers, first)->pooled, 0);
    trackers_reap(trackers);
    assert_int_equal(trackers_used(trackers), 0);
    assert_int_equal(trackers_get(trackers, GS_SLICE("b"), &second), GS_E_OK);
    assert_int_equal(second, first); /* the number is reused with another generation */
    assert_int_equal(atomic_load(&trackers_at(trackers, second)->generation), generation + 2);
    assert_int_equal(atomic_load(&trackers_at(trackers, second)->succeeded_ms), 0);
    trackers_free(trackers);
}

static void
test_names(void **state)
{
    struct trackers *trackers = trackers_new();
    struct snapshot_hub *hub = snapshot_hub_new(trackers, 1);
    struct service_blob *b = blob(trackers, 0, "a", 1);
    struct names *names = names_new();
    char host[32];

    (void)state;
    assert_int_equal(names_put(names, GS_SLICE("Tools.AI"), 80, 0, NO_ID), GS_E_OK);
    assert_int_equal(names_put(names, GS_SLICE("tools.ai"), 80, 0, NO_ID), GS_E_OK);
    assert_int_equal(names_put(names, GS_SLICE("tools.ai"), 80, 1, NO_ID), GS_E_EXISTS);
    for (int i = 0; i < 5000; i++) {
        snprintf(host, sizeof(host), "svc-%d", i);
        assert_int_equal(names_put(names, gs_slice_str(host), 80, 0, NO_ID), GS_E_OK);
    }
    snapshot_publish(hub, &(struct snapshot_parts){ &b, 1, .names = names });
    assert_ptr_equal(
        snapshot_find(snapshot_current(hub), GS_SLICE("tools.ai"), 80, GS_SLICE_NONE).service,
        &b->service);
    assert_ptr_equal(
        snapshot_find(snapshot_current(hub), GS_SLICE("svc-4999"), 80, GS_SLICE_NONE).service,
        &b->service);
    assert_null(
        snapshot_find(snapshot_current(hub), GS_SLICE("tools.ai"), 81, GS_SLICE_NONE).service);
    assert_null(snapshot_find(snapshot_current(hub), GS_SLICE("tools"), 80, GS_SLICE_NONE).service);
    assert_null(snapshot_find(snapshot_current(hub), GS_SLICE(""), 80, GS_SLICE_NONE).service);
    snapshot_hub_free(hub);
    trackers_free(trackers);
}

/* ---- threads ---- */

#define WORKERS 3
#define SERVICES 16
#define PINS 32

static struct snapshot_hub *shared_hub;
static _Atomic int stop;
static _Atomic uint64_t operations;

static void *
worker_main(void *arg)
{
    uint32_t w = (uint32_t)(uintptr_t)arg;
    struct snapshot *pins[PINS] = { NULL };
    struct gs_rng rng;
    uint64_t done = 0;

    gs_rng_init(&rng, w + 1);
    while (!atomic_load(&stop)) {
        struct snapshot *now = snapshot_adopt(shared_hub, w);

        for (int i = 0; i < 8; i++) {
            uint32_t k = gs_rng_below(&rng, PINS);

            if (pins[k]) { /* a pinned root must be unchanged */
                uint32_t s = gs_rng_below(&rng, SERVICES);
                const struct service *svc = snapshot_service(pins[k], s);

                if (svc && (svc->id != s || svc->name.ptr[0] < '0' || svc->name.ptr[0] > '9'))
                    abort();
                snapshot_unpin(pins[k], w);
                pins[k] = NULL;
            } else {
                pins[k] = now;
                snapshot_pin(now, w);
            }
            done++;
        }
    }
    for (int k = 0; k < PINS; k++) {
        if (pins[k])
            snapshot_unpin(pins[k], w);
    }
    atomic_fetch_add(&operations, done);
    return NULL;
}

/* Given  workers that adopt, pin and unpin at random
 * When   100,000 snapshots are published, each with one new blob, and old ones are freed
 * Then   no worker reads a freed blob, and one root is left */
static void
test_threads(void **state)
{
    const char *env = getenv("GOSSAMER_SNAPSHOTS");
    uint64_t rounds = 100000;
    struct trackers *trackers = trackers_new();
    struct service_blob *blobs[SERVICES];
    pthread_t threads[WORKERS];
    struct gs_rng rng;
    size_t most = 0;

    (void)state;
    if (env)
        assert_true(gs_slice_to_u64(gs_slice_str(env), &rounds));
    gs_rng_init(&rng, 99);
    shared_hub = snapshot_hub_new(trackers, WORKERS);
    for (uint32_t i = 0; i < SERVICES; i++)
        blobs[i] = blob(trackers, i, "a", 1);
    snapshot_publish(shared_hub, &(struct snapshot_parts){ blobs, SERVICES });
    for (uint32_t w = 0; w < WORKERS; w++)
        pthread_create(&threads[w], NULL, worker_main, (void *)(uintptr_t)w);
    for (uint64_t i = 0; i < rounds; i++) {
        uint32_t k = gs_rng_below(&rng, SERVICES);

        blobs[k] = blob(trackers, k, i % 2 ? "a" : "b", i % 10);
        snapshot_publish(shared_hub, &(struct snapshot_parts){ blobs, SERVICES });
        if (i % 4 == 0)
            snapshot_reap(shared_hub);
        if (snapshot_live_roots(shared_hub) > most)
            most = snapshot_live_roots(shared_hub);
    }
    atomic_store(&stop, 1);
    for (uint32_t w = 0; w < WORKERS; w++) {
        pthread_join(threads[w], NULL);
        snapshot_adopt(shared_hub, w);
    }
    snapshot_reap(shared_hub);
    print_message("%llu published, %llu pins and unpins, at most %zu roots alive\n",
                  (unsigned long long)rounds, (unsigned long long)atomic_load(&operations), most);
    assert_true(atomic_load(&operations) > 0);
    assert_int_equal(snapshot_live_roots(shared_hub), 1);
    snapshot_hub_free(shared_hub);
    trackers_free(trackers);
}

static struct stat_cell *
cell_of(struct stat_table *t, uint32_t id, const char *caller)
{
    return stat_table_get(t, id, &(struct stat_key){ caller });
}

static struct stat_cell *
cell_of_version(struct stat_table *t, const char *caller, int number)
{
    struct stat_cell *c;
    struct gs_arena a;

    gs_arena_init(&a, NULL, 0, 256);
    c = stat_table_get(
        t, 0,
        &(struct stat_key){
            caller, NULL,
            stat_callee_new(&a, &(struct stat_callee){ .version = gs_slice_str(gs_arena_printf(
                                                           &a, "v%d", number)) }) });
    gs_arena_fini(&a);
    return c;
}

static void
test_expired_versions_make_room(void **state)
{
    struct stat_table *t = stat_table_new();
    struct stat_cell *busy = cell_of_version(t, "a", 0);

    (void)state;
    stat_active(busy, 1);
    for (int i = 1; i < STAT_CALLERS_MAX; i++)
        assert_string_equal(cell_of_version(t, "a", i)->caller, "a");
    assert_string_equal(cell_of_version(t, "a", 9999)->caller, "other");
    assert_string_equal(cell_of_version(t, "a", 9999)->version, "v9999");
    for (struct stat_cell *c = stat_table_peek(t, 0); c; c = stat_cell_next(c))
        stat_expire(c);
    assert_null(stat_table_peek(t, 0));
    assert_string_equal(cell_of_version(t, "a", 100)->caller, "a");
    stat_table_sweep(t);
    assert_true(stat_table_is_used(t, 0));
    stat_active(busy, -1); /* it was not freed */
    assert_false(stat_table_is_used(t, 0));
    stat_table_free(t);
}

/* A cell that is reused for another service starts at zero, in the same memory. */
static void
test_reused_cell_is_cleared(void **state)
{
    struct stat_table *t = stat_table_new();
    struct stat_cell *c = cell_of(t, 7, "a");
    struct stat_sum sum = { 0 };

    (void)state;
    stat_active(c, 1);
    stat_cell_response(c, 503, REASON_NONE, 1000, 1000);
    stat_cell_response(c, 429, REASON_BUDGET, 7, 7); /* has no latency */
    stat_active(c, -1);
    stat_sum_add(&sum, c);
    assert_int_equal(sum.requests, 2);
    assert_int_equal(sum.failed, 1);
    assert_int_equal(sum.latency.sum_us + sum.total.sum_us, 2000);
    assert_int_equal(sum.active, 0);
    stat_table_clear(t, 7);
    stat_table_clear(t, 8); /* never used */
    sum = (struct stat_sum){ 0 };
    stat_sum_add(&sum, cell_of(t, 7, "a"));
    assert_int_equal(sum.requests + sum.failed + sum.latency.count, 0);
    assert_int_equal(sum.codes[0].status, 0);
    assert_null(stat_table_peek(t, 8));
    stat_table_free(t);
}

static void
test_labels_are_capped(void **state)
{
    struct stat_table *t = stat_table_new();
    static char names[STAT_CALLERS_MAX + 100][16];

    (void)state;
    for (int i = 0; i < STAT_CALLERS_MAX + 100; i++) {
        (void)snprintf(names[i], sizeof(names[i]), "n%d", i);
        assert_string_equal(cell_of(t, 0, names[i])->caller,
                            i < STAT_CALLERS_MAX ? names[i] : "other");
        assert_string_equal(stat_table_model(t, cell_of(t, 0, names[0]), names[i])->name,
                            i < STAT_MODELS_MAX ? names[i] : "other");
    }
    for (int i = 0; i < STAT_CALLERS_MAX; i++)
        assert_ptr_equal(cell_of(t, 0, names[i])->caller, names[i]);
    for (uint32_t i = 0; i < 2 * STAT_LABELS_MAX; i++)
        (void)cell_of(t, 1 + i / 2, names[i % 2]);
    assert_string_equal(cell_of(t, 1, names[2])->caller, "other");
    for (uint32_t i = 0; i < STAT_PARTS_MAX; i++)
        assert_string_equal(stat_table_part(t, cell_of(t, i, names[0]), STAT_TOOL, "a")->name, "a");
    assert_string_equal(stat_table_part(t, cell_of(t, 0, names[0]), STAT_TOOL, "b")->name, "other");
    stat_table_clear(t, 0);
    assert_string_equal(stat_table_part(t, cell_of(t, 0, names[0]), STAT_TOOL, "b")->name, "b");
    stat_table_free(t);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_pins),
        cmocka_unit_test(test_slow_worker),
        cmocka_unit_test(test_trackers),
        cmocka_unit_test(test_names),
        cmocka_unit_test(test_threads),
        cmocka_unit_test(test_reused_cell_is_cleared),
        cmocka_unit_test(test_labels_are_capped),
        cmocka_unit_test(test_expired_versions_make_room),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
