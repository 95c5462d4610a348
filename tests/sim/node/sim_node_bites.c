/* sim_node_bites.c - breaks the program on purpose. Each oracle, and each scenario of
 * regressions.c, must detect its mutation. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>
#include <gossamer/model.h>

#include "gossip/records/record.h"
#include "mesh/host/state.h"
#include "mesh/model/records/codec.h"
#include "mesh/model/records/endpoints.h"
#include "proxy/exchange/exchange.h"
#include "tests/sim/node/whole.h"

enum mutation {
    SOUND,
    GIVES_UP,        /* no request is retried */
    HEARS_NOTHING,   /* ignores the endpoints of other nodes */
    SAVES_NOTHING,   /* but reports success */
    BLAMES_ALL,      /* an unreachable node counts as a failure of each endpoint */
    NEVER_PINGS,     /* leaves it to TCP to detect that packets vanish */
    SETTLES_EARLY,   /* ignores open requests */
    KEEPS_WAKE,      /* leaves a handle open after a failed start */
    FORGETS_RACES,   /* drops a conflict with each edit */
    HIDES_UNCHECKED, /* does not publish instances that were never healthy */
};

static enum mutation mutation;

#define WRAP(type, name, ...)                                                                      \
    type __real_##name(__VA_ARGS__);                                                               \
    type __wrap_##name(__VA_ARGS__)

struct identity;

WRAP(void, attempt_failed, struct exchange *x, enum reason r);
WRAP(gs_err, model_on_endpoints, struct model *m, const struct model_record *r, struct gs_why *why);
WRAP(gs_err, state_save, const char *dir, const char *name, struct gs_slice bytes,
     struct gs_why *why);
WRAP(bool, reach_set_unreachable, struct reach *r, const struct gs_id *node);
WRAP(void, mesh_out_watch, struct mesh_out *o, struct endpoint_state *at);
WRAP(size_t, snapshot_drain_active, const struct snapshot_hub *h, const struct gs_id *self,
     const struct gs_id *owner);
WRAP(void, identity_close, struct identity *i);
WRAP(struct record_merged, record_merge, struct record *r, struct version *v,
     enum record_origin origin);
WRAP(bool, model_next_own, struct model *m, struct model_own *out);

void
__wrap_attempt_failed(struct exchange *x, enum reason r)
{
    if (mutation == GIVES_UP)
        exchange_fail(x, r, NULL);
    else
        __real_attempt_failed(x, r);
}

gs_err
__wrap_model_on_endpoints(struct model *m, const struct model_record *r, struct gs_why *why)
{
    return mutation == HEARS_NOTHING ? GS_E_OK : __real_model_on_endpoints(m, r, why);
}

gs_err
__wrap_state_save(const char *dir, const char *name, struct gs_slice bytes, struct gs_why *why)
{
    return mutation == SAVES_NOTHING ? GS_E_OK : __real_state_save(dir, name, bytes, why);
}

bool
__wrap_reach_set_unreachable(struct reach *r, const struct gs_id *node)
{
    return mutation != BLAMES_ALL && __real_reach_set_unreachable(r, node);
}

void
__wrap_mesh_out_watch(struct mesh_out *o, struct endpoint_state *at)
{
    if (mutation != NEVER_PINGS)
        __real_mesh_out_watch(o, at);
}

size_t
__wrap_snapshot_drain_active(const struct snapshot_hub *h, const struct gs_id *self,
                             const struct gs_id *owner)
{
    return mutation == SETTLES_EARLY ? 0 : __real_snapshot_drain_active(h, self, owner);
}

void
__wrap_identity_close(struct identity *i)
{
    if (mutation != KEEPS_WAKE)
        __real_identity_close(i);
}

struct record_merged
__wrap_record_merge(struct record *r, struct version *v, enum record_origin origin)
{
    struct record_merged m = __real_record_merge(r, v, origin);

    if (mutation == FORGETS_RACES && r->former_count == RECORD_HISTORY_MAX) {
        struct version *last = r->former[--r->former_count].v;

        m.bytes_freed += version_bytes(last);
        version_free(last);
    }
    return m;
}

static bool
was_never_healthy(const struct model_own *own)
{
    struct gs_arena arena;
    struct endpoints e = { .count = 0 };
    bool never = true;

    gs_arena_init(&arena, NULL, 0, 1024);
    assert_int_equal(codec_read_endpoints(own->value, &arena, &e), GS_E_OK);
    for (size_t i = 0; i < e.count; i++)
        never = never && e.instances[i].tier == TIER_PENDING;
    gs_arena_fini(&arena);
    return never;
}

bool
__wrap_model_next_own(struct model *m, struct model_own *out)
{
    while (__real_model_next_own(m, out)) {
        if (mutation != HIDES_UNCHECKED || out->removed || !was_never_healthy(out))
            return true;
    }
    return false;
}

/* ---- the cases ---- */

static struct path_result
run(const char *scenario, enum mutation m)
{
    struct path_run r = { .lists = whole_scenarios, .seed = 1 };
    struct path_result result;

    assert_true(path_find(scenario, &r));
    mutation = m;
    result = path_run(&r, NULL);
    mutation = SOUND;
    return result;
}

static void
bites(const char *scenario, enum mutation m, enum path_oracle oracle)
{
    struct path_result result;

    assert_false(run(scenario, SOUND).failed);
    result = run(scenario, m);
    assert_true(result.failed);
    if (result.oracle != oracle)
        print_error("%s\n", result.why);
    assert_int_equal(result.oracle, oracle);
}

#define CASE(name, scenario, mutation, oracle)                                                     \
    static void name(void **state)                                                                 \
    {                                                                                              \
        (void)state;                                                                               \
        bites("node." scenario, mutation, oracle);                                                 \
    }

CASE(killed, "one_after_the_other_is_killed", GIVES_UP, PATH_KILLED)
CASE(apart, "an_apply_is_for_all", HEARS_NOTHING, PATH_DIVERGED)
CASE(lost, "chaos", SAVES_NOTHING, PATH_LOST)
CASE(restarted, "a_restarted_node_is_used_at_once", BLAMES_ALL, PATH_EXPECTED)
CASE(cut_off, "a_node_is_cut_off", BLAMES_ALL, PATH_EXPECTED)
CASE(cable, "a_node_is_cut_off", NEVER_PINGS, PATH_EXPECTED)
CASE(settled, "a_reload_is_settled_when_all_is_answered", SETTLES_EARLY, PATH_EXPECTED)
CASE(races, "no_lost_race_vanishes", FORGETS_RACES, PATH_EXPECTED)
CASE(unchecked, "a_service_that_is_not_ready_is_known", HIDES_UNCHECKED, PATH_EXPECTED)

/* The simulator aborts if a process does not end. */
static void
refused(void **state)
{
    int status = 0;
    pid_t child;

    (void)state;
    assert_false(run("node.a_refused_start_ends", SOUND).failed);
    child = fork();
    if (child == 0) {
        (void)close(STDERR_FILENO);
        (void)run("node.a_refused_start_ends", KEEPS_WAKE);
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(killed),    cmocka_unit_test(apart),   cmocka_unit_test(lost),
        cmocka_unit_test(restarted), cmocka_unit_test(cut_off), cmocka_unit_test(settled),
        cmocka_unit_test(races),     cmocka_unit_test(refused), cmocka_unit_test(unchecked),
        cmocka_unit_test(cable),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
