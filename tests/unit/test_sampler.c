/* test_sampler.c - /metrics keeps the counts of expired callers, and of replaced processes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/services.h>

#include "mesh/node/history/sampler.h"
#include "proxy/state/local.h"

#define WORKERS 2
#define RELEASES 100

static void
ignore(void *arg, const struct sample *s)
{
    (void)arg;
    (void)s;
}

static void
add(void *arg, const struct stat_caller *c)
{
    *(uint64_t *)arg += c->sum.requests;
}

/* Every five minutes, the caller has a new version. Its name then has a new address. */
static void
requests_of_expired_cells_still_count(void **state)
{
    static struct worker workers[WORKERS];
    static struct proxy proxy = { .opts.workers = WORKERS };
    static char callers[RELEASES][16], versions[RELEASES][8];
    struct sampler_source from = { stat_names_new(), &proxy };
    uint32_t id = stat_names_get(
        from.names, &(struct stat_label){ .ns = GS_SLICE("default"), .service = GS_SLICE("web") });

    (void)state;
    stat_names_ref(from.names, id);
    proxy.inherited = stat_table_new();
    for (size_t i = 0; i < WORKERS; i++) {
        proxy.workers[i] = &workers[i];
        workers[i].stats = stat_table_new();
    }
    for (unsigned release = 0; release < RELEASES; release++) {
        uint64_t now_ms = release * UINT64_C(300000), total = 0;

        (void)snprintf(callers[release], sizeof(callers[release]), "default/agent");
        (void)snprintf(versions[release], sizeof(versions[release]), "v%u", release);
        for (size_t i = 0; i < WORKERS; i++) {
            struct stat_cell *c = stat_table_get(
                workers[i].stats, id, &(struct stat_key){ callers[release], versions[release] });

            assert_string_equal(c->caller_version, versions[release]); /* old ones made room */
            stat_add(&c->requests, 1);
        }
        sampler_changes(&from, now_ms, ignore, NULL);
        sampler_sweep(&from, now_ms);
        sampler_requests(&proxy, id, add, &total);
        assert_int_equal(total, (release + 1) * WORKERS);
    }
    assert_in_range(stat_table_labels(workers[0].stats), 1, RELEASES / 4);
    for (size_t i = 0; i < WORKERS; i++)
        stat_table_free(workers[i].stats);
    stat_table_free(proxy.inherited);
    stat_names_unref(from.names, id);
    stat_names_free(from.names);
}

/* After a reload, the old process still counts, and passes its tallies to the new one. */
static void
denied_retries_are_inherited(void **state)
{
    static struct proxy proxy;
    struct sampler_source from = { stat_names_new(), &proxy };
    struct history_key key = {
        { [HISTORY_NAMESPACE] = GS_SLICE("default"), [HISTORY_SERVICE] = GS_SLICE("web") }
    };
    uint32_t id = stat_names_get(
        from.names, &(struct stat_label){ .ns = GS_SLICE("default"), .service = GS_SLICE("web") });
    struct inheritance names = { 0 };
    struct stat_sum sum = { 0 };
    struct tally t = { NULL };

    (void)state;
    stat_names_ref(from.names, id);
    proxy.inherited = stat_table_new();
    tally_put(&t, TALLY_REQUESTS, 5);
    tally_put(&t, TALLY_RETRIES_DENIED, 3);
    sampler_inherit(&from, &names, &key, &t);
    stat_sum_add(&sum, stat_table_peek(proxy_stat_inherited(&proxy), id));
    assert_int_equal(sum.requests, 5);
    assert_int_equal(sum.retries_denied, 3);
    gs_free(t.items);
    stat_table_free(proxy.inherited);
    sampler_inheritance_fini(&names);
    stat_names_unref(from.names, id);
    stat_names_free(from.names);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(requests_of_expired_cells_still_count),
        cmocka_unit_test(denied_retries_are_inherited),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
