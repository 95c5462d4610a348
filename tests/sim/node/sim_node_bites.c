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
#include <gossamer/authz.h>
#include <gossamer/base/listener.h>
#include <gossamer/model.h>

#include "gossip/records/record.h"
#include "mesh/node/host/state.h"
#include "mesh/features/kubernetes/watch/view.h"
#include "mesh/features/kubernetes/watch/watch.h"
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
    SHOWS_NODE_CERT, /* gives every caller the node's identity */
    TRUSTS_ALL,      /* keeps connections with banned nodes */
    ALLOWS_ALL,      /* ignores AuthorizationPolicy */
    KEEPS_STREAMS,   /* a new policy does not apply to requests in flight */
    DROPS_CLIENTS,   /* closes the connections that the old process hands over */
    FORGETS_OLD,     /* the old process ignores new policy */
    COUNTS_TWICE,    /* each request */
    COUNTS_HALF,     /* of the requests */
    LEAKS_TRACKER,   /* of a service other than the first */
    TRUSTS_ERRORS,   /* an error counts as a good latency */
    NEVER_SWEEPS,    /* a list keeps the objects that it lacks */
    KEEPS_POLICY,    /* the model keeps a policy that the API has deleted */
    NEVER_WAITS,     /* a watch does not back off */
};

static enum mutation mutation;

#define WRAP(type, name, ...)                                                                      \
    type __real_##name(__VA_ARGS__);                                                               \
    type __wrap_##name(__VA_ARGS__)

struct identity;
struct kube;
struct node_records;
struct ssl_st;

WRAP(void, attempt_failed, struct exchange *x, enum reason r);
WRAP(gs_err, model_on_endpoints, struct model *m, const struct model_record *r, struct gs_why *why);
WRAP(gs_err, state_save_list, struct state_saver *s, const char *dir, const char *name,
     const struct state_list *list, struct gs_why *why);
WRAP(bool, reach_set_unreachable, struct reach *r, const struct gs_id *node);
WRAP(void, mesh_out_watch, struct mesh_out *o, struct endpoint_state *at);
WRAP(size_t, snapshot_drain_active, const struct snapshot_hub *h, const struct gs_id *self,
     const struct gs_id *owner);
WRAP(void, identity_close, struct identity *i);
WRAP(struct record_merged, record_merge, struct record *r, struct version *v,
     enum record_origin origin);
WRAP(bool, model_next_own, struct model *m, struct model_own *out);
WRAP(bool, credentials_present, const struct credentials *c, const char *caller,
     struct ssl_st *ssl);
WRAP(struct gs_slice, trust_account_principal, const struct trust *t, const struct trust_peer *p,
     struct gs_slice account, char *out);
WRAP(enum trust_verdict, trust_judge, const struct trust *t, const struct trust_peer *p,
     uint64_t wall_ms);
WRAP(struct authz_decision, authz_decide, const struct authz_ruleset *g,
     const struct authz_source *from, struct gs_slice domain, const struct head *h);
WRAP(void, enforce_on_snapshot, struct worker *w, const struct snapshot *previous);
WRAP(void, proxy_adopt, struct proxy *p, int fd, const char *tunnel);
WRAP(void, node_records_follow, struct node_records *r, const struct gossip_event *e);
WRAP(void, cell_add, const struct proxy *p, uint32_t cell, struct stat_sum *sum);
WRAP(void, snapshot_reap, struct snapshot_hub *h);
WRAP(enum balance_result, record_result_of, const struct subset *s, const struct endpoint *e,
     unsigned status);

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
__wrap_state_save_list(struct state_saver *s, const char *dir, const char *name,
                       const struct state_list *list, struct gs_why *why)
{
    return mutation == SAVES_NOTHING ? GS_E_OK : __real_state_save_list(s, dir, name, list, why);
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

bool
__wrap_credentials_present(const struct credentials *c, const char *caller, struct ssl_st *ssl)
{
    return __real_credentials_present(c, mutation == SHOWS_NODE_CERT ? NULL : caller, ssl);
}

struct gs_slice
__wrap_trust_account_principal(const struct trust *t, const struct trust_peer *p,
                               struct gs_slice account, char *out)
{
    return mutation == SHOWS_NODE_CERT ? p->principal
                                       : __real_trust_account_principal(t, p, account, out);
}

enum trust_verdict
__wrap_trust_judge(const struct trust *t, const struct trust_peer *p, uint64_t wall_ms)
{
    return mutation == TRUSTS_ALL ? TRUST_KEEP : __real_trust_judge(t, p, wall_ms);
}

struct authz_decision
__wrap_authz_decide(const struct authz_ruleset *g, const struct authz_source *from,
                    struct gs_slice domain, const struct head *h)
{
    struct authz_decision d = __real_authz_decide(g, from, domain, h);

    if (mutation == ALLOWS_ALL)
        d.enforced.result = AUTHZ_ALLOWED;
    return d;
}

void
__wrap_enforce_on_snapshot(struct worker *w, const struct snapshot *previous)
{
    if (mutation != KEEPS_STREAMS)
        __real_enforce_on_snapshot(w, previous);
}

void
__wrap_proxy_adopt(struct proxy *p, int fd, const char *tunnel)
{
    if (mutation == DROPS_CLIENTS)
        gs_fd_close(fd);
    else
        __real_proxy_adopt(p, fd, tunnel);
}

void
__wrap_node_records_follow(struct node_records *r, const struct gossip_event *e)
{
    if (mutation != FORGETS_OLD)
        __real_node_records_follow(r, e);
}

void
__wrap_cell_add(const struct proxy *p, uint32_t cell, struct stat_sum *sum)
{
    uint64_t before = sum->requests;

    __real_cell_add(p, cell, sum);
    if (mutation == COUNTS_TWICE)
        sum->requests += sum->requests - before;
    if (mutation == COUNTS_HALF)
        sum->requests -= (sum->requests - before) / 2;
}

void
__wrap_snapshot_reap(struct snapshot_hub *h)
{
    const struct snapshot *s = snapshot_current(h);

    for (uint32_t i = 1; mutation == LEAKS_TRACKER && i < s->service_count; i++) {
        if (s->services[i] && s->services[i]->endpoint_count > 0)
            atomic_fetch_add(
                &trackers_at(s->trackers, s->services[i]->endpoints[0].tracker)->pending, 1);
    }
    __real_snapshot_reap(h);
}

enum balance_result
__wrap_record_result_of(const struct subset *s, const struct endpoint *e, unsigned status)
{
    return mutation == TRUSTS_ERRORS ? BALANCE_SUCCESS : __real_record_result_of(s, e, status);
}

WRAP(void, view_sweep, struct view *v, enum kube_kind kind, uint32_t epoch);
WRAP(void, kube_delete_policy, struct kube *k, enum kube_kind kind, const struct kube_object *o);
WRAP(void, kube_request_start, struct kube_request *r, const char *method, const char *path,
     struct gs_slice body);

void
__wrap_view_sweep(struct view *v, enum kube_kind kind, uint32_t epoch)
{
    if (mutation != NEVER_SWEEPS)
        __real_view_sweep(v, kind, epoch);
}

void
__wrap_kube_delete_policy(struct kube *k, enum kube_kind kind, const struct kube_object *o)
{
    if (mutation != KEEPS_POLICY)
        __real_kube_delete_policy(k, kind, o);
}

void
__wrap_kube_request_start(struct kube_request *r, const char *method, const char *path,
                          struct gs_slice body)
{
    if (mutation == NEVER_WAITS && strchr(path, '?')) /* a list or a watch */
        GS_CONTAINER(r, struct kube_watch, request)->failures = 0;
    __real_kube_request_start(r, method, path, body);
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
        bites(scenario, mutation, oracle);                                                         \
    }

CASE(killed, "node.one_after_the_other_is_killed", GIVES_UP, PATH_KILLED)
CASE(apart, "node.an_apply_is_for_all", HEARS_NOTHING, PATH_DIVERGED)
CASE(lost, "node.chaos", SAVES_NOTHING, PATH_LOST)
CASE(restarted, "node.a_restarted_node_is_used_at_once", BLAMES_ALL, PATH_EXPECTED)
CASE(cut_off, "node.a_node_is_cut_off", BLAMES_ALL, PATH_EXPECTED)
CASE(cable, "node.a_node_is_cut_off", NEVER_PINGS, PATH_EXPECTED)
CASE(settled, "node.a_reload_is_settled_when_all_is_answered", SETTLES_EARLY, PATH_EXPECTED)
CASE(races, "node.no_lost_race_vanishes", FORGETS_RACES, PATH_EXPECTED)
CASE(unchecked, "node.a_service_that_is_not_ready_is_known", HIDES_UNCHECKED, PATH_EXPECTED)
CASE(certificate, "authz.the_principal_has_the_service_account", SHOWS_NODE_CERT, PATH_EXPECTED)
CASE(banned, "takeover.bans_and_policy_reach_old_processes", TRUSTS_ALL, PATH_EXPECTED)
CASE(denied, "authz.no_rule_leads_around_it", ALLOWS_ALL, PATH_EXPECTED)
CASE(revoked, "authz.a_new_policy_closes_what_it_forbids", KEEPS_STREAMS, PATH_EXPECTED)
CASE(handed_over, "takeover.connections_move_on", DROPS_CLIENTS, PATH_EXPECTED)
CASE(old_process, "takeover.bans_and_policy_reach_old_processes", FORGETS_OLD, PATH_EXPECTED)
CASE(too_many, "takeover.the_old_process_goes_on", COUNTS_TWICE, PATH_COUNTS)
CASE(too_few, "takeover.the_old_process_goes_on", COUNTS_HALF, PATH_COUNTS)
CASE(tracker, "authz.another_user_listens", LEAKS_TRACKER, PATH_REST)
CASE(attracts, "broken.other_balancers@here", TRUSTS_ERRORS, PATH_EXPECTED)
CASE(view, "kubernetes.changes_during_an_outage", NEVER_SWEEPS, PATH_DIVERGED)
CASE(model, "kubernetes.changes_during_an_outage", KEEPS_POLICY, PATH_DIVERGED)
CASE(busy, "kubernetes.a_crd_comes_and_goes", NEVER_WAITS, PATH_BUSY)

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
        cmocka_unit_test(killed),      cmocka_unit_test(apart),       cmocka_unit_test(lost),
        cmocka_unit_test(restarted),   cmocka_unit_test(cut_off),     cmocka_unit_test(settled),
        cmocka_unit_test(races),       cmocka_unit_test(refused),     cmocka_unit_test(unchecked),
        cmocka_unit_test(cable),       cmocka_unit_test(certificate), cmocka_unit_test(banned),
        cmocka_unit_test(denied),      cmocka_unit_test(revoked),     cmocka_unit_test(handed_over),
        cmocka_unit_test(old_process), cmocka_unit_test(too_many),    cmocka_unit_test(too_few),
        cmocka_unit_test(tracker),     cmocka_unit_test(attracts),    cmocka_unit_test(view),
        cmocka_unit_test(model),       cmocka_unit_test(busy),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
