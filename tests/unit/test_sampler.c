/* test_sampler.c - gossamer_requests_total does not fall when the counters of callers expire. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "mesh/history/sampler.h"
#include "proxy/state/local.h"

#define WORKERS 2
#define RELEASES (3 * STAT_CALLERS_MAX)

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
    for (size_t i = 0; i < WORKERS; i++)
        stat_table_free(workers[i].stats);
    stat_table_free(proxy.inherited);
    stat_names_unref(from.names, id);
    stat_names_free(from.names);
}

int
main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(requests_of_expired_cells_still_count) };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
