/* statuses.c - what the nodes write into the status of gossamer's own kinds, and their Events
 * about inactive objects and budgets. The objects are in the namespace "default", where the service
 * `tools` is. */
#include <stdio.h>

#include <gossamer/base/clock.h>

#include "mesh/model/config/json.h"
#include "mesh/features/kubernetes/watch/client.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"

#define NODES 3
#define SUBSETS(stable, canary)                                                                    \
    "\"spec\":{\"host\":\"tools\",\"subsets\":["                                                   \
    "{\"name\":\"stable\",\"labels\":{\"version\":\"" stable "\"}},"                               \
    "{\"name\":\"canary\",\"labels\":{\"version\":\"" canary "\"}}]}"
#define ROUTE(stable, canary)                                                                      \
    "\"spec\":{\"hosts\":[\"tools\"],\"http\":[{\"route\":["                                       \
    "{\"destination\":{\"host\":\"tools\",\"subset\":\"stable\"},\"weight\":" #stable "},"         \
    "{\"destination\":{\"host\":\"tools\",\"subset\":\"canary\"},\"weight\":" #canary "}]}]}"
#define ROLLOUT(steps) "\"spec\":{\"host\":\"tools\",\"to\":\"canary\",\"steps\":[" steps "]}"
#define LIMIT(host, more) "\"spec\":{\"host\":\"" host "\",\"limits\":[{\"requests\":5" more "}]}"
#define INACTIVE "\"reason\":\"Inactive\""
#define BUDGET(more)                                                                               \
    "\"spec\":{\"host\":\"tools\",\"scope\":\"mesh\",\"limits\":[{\"name\":\"all\","               \
    "\"requests\":2,\"reset\":\"monthly\"" more "}]}"

static unsigned
kind_of(enum policy_kind policy)
{
    unsigned kind = KUBE_POLICY;

    while (kube_resources[kind].policy != policy)
        kind++;
    return kind;
}

static void
put(enum policy_kind kind, const char *body)
{
    apiserver_put(kind_of(kind), "tools", "", body);
}

static void
start(struct mesh *m)
{
    apiserver_init(m);
    api.ns = "default";
    cluster_start(m, "");
    cluster_converge_within(m, 20 * SECOND);
    cluster_run(m, 5 * SECOND);
}

static const char *
status_of(enum policy_kind kind)
{
    return apiserver_find(kind_of(kind), "tools")->status ?: "";
}

/* Is the status about the latest generation, and does it have this phase and only this
 * condition? */
static bool
has_status(enum policy_kind kind, const char *phase, const char *condition)
{
    GS_ARENA_LOCAL(arena, 8192);
    const struct tree *t = tree_from_json(gs_slice_str(status_of(kind)), &arena);
    uint64_t generation = apiserver_find(kind_of(kind), "tools")->generation;
    bool is_right = t && kube_is(t, "phase", phase) && kube_list(t, "conditions")->count == 3 &&
                    kube_number(t, "observedGeneration") == generation;

    if (!is_right)
        return false;
    KUBE_EACH(c, t, "conditions") {
        is_right = is_right && kube_number(*c, "observedGeneration") == generation &&
                   kube_is(*c, "status", kube_is(*c, "type", condition) ? "True" : "False");
    }
    return is_right;
}

static void
await_status(struct mesh *m, enum policy_kind kind, const char *phase, const char *condition)
{
    for (int i = 0; i < 300 && !has_status(kind, phase, condition); i++)
        cluster_run(m, 100 * MS);
    if (!has_status(kind, phase, condition))
        mesh_fail(m, PATH_DIVERGED, "the status is not %s and %s: %s", phase, condition,
                  status_of(kind));
}

/* Annotates the Rollout with the id of the run that its status shows. */
static void
request_end(const char *annotation)
{
    const char *run = strstr(status_of(POLICY_ROLLOUT), "\"run\":\"");
    char text[80];

    (void)snprintf(text, sizeof(text), "\"%s\":\"%.16s\"", annotation,
                   run ? run + strlen("\"run\":\"") : "");
    apiserver_annotate(kind_of(POLICY_ROLLOUT), "tools", text);
}

static void
start_rollout(struct mesh *m)
{
    start(m);
    m->has_rollout = true;
    put(POLICY_ROLLOUT, ROLLOUT("25,50"));
    put(POLICY_DESTINATION_RULE, SUBSETS("v1", "v9"));
    put(POLICY_VIRTUAL_SERVICE, ROUTE(100, 0));
    await_status(m, POLICY_ROLLOUT, "Pending", "Reconciling");
    put(POLICY_DESTINATION_RULE, SUBSETS("v1", "v2"));
    await_status(m, POLICY_ROLLOUT, "Running", "Reconciling");
    expect(m, strstr(status_of(POLICY_ROLLOUT), "\"weights\":\"stable=75 canary=25\""));
}

/* The index of the node that writes, which is the one with the lowest id. */
static uint32_t
writer(struct mesh *m)
{
    uint32_t before = api.patches;

    apiserver_set_status(kind_of(POLICY_RATE_LIMIT), "tools", "{}");
    cluster_until(m, api.patches > before);
    return api.last_patcher;
}

/* ---- scenarios ---- */

static void
a_rollout_is_steered_with_kubectl(struct mesh *m)
{
    unsigned rollouts = kind_of(POLICY_ROLLOUT);

    start_rollout(m);
    apiserver_annotate(rollouts, "tools", "\"" ROLLOUT_PAUSED "\":\"true\"");
    await_status(m, POLICY_ROLLOUT, "Paused", "Reconciling");
    apiserver_annotate(rollouts, "tools", "\"" ROLLOUT_ABORT "\":\"true\"");
    await_status(m, POLICY_ROLLOUT, "Refused", "Stalled");
    request_end(ROLLOUT_ABORT);
    await_status(m, POLICY_ROLLOUT, "RolledBack", "Stalled");
    expect(m, strstr(status_of(POLICY_ROLLOUT), "stable=100 canary=0"));
    apiserver_annotate(rollouts, "tools", "\"" ROLLOUT_RUN "\":\"2\"");
    await_status(m, POLICY_ROLLOUT, "Running", "Reconciling");
    apiserver_fini();
}

static void
the_abort_of_a_pending_run_waits(struct mesh *m)
{
    start(m);
    m->has_rollout = true;
    put(POLICY_DESTINATION_RULE, SUBSETS("v9", "v2"));
    put(POLICY_VIRTUAL_SERVICE, ROUTE(90, 10));
    put(POLICY_ROLLOUT, ROLLOUT("25,50"));
    await_status(m, POLICY_ROLLOUT, "Pending", "Reconciling");
    request_end(ROLLOUT_ABORT);
    cluster_run(m, 20 * SECOND);
    expect(m, has_status(POLICY_ROLLOUT, "Pending", "Reconciling"));
    expect(m, strstr(status_of(POLICY_ROLLOUT), "the abort waits, because version stable has no"));
    put(POLICY_DESTINATION_RULE, SUBSETS("v1", "v2"));
    await_status(m, POLICY_ROLLOUT, "Ended", "Stalled");
    apiserver_fini();
}

/* Argo CD and Flux must not report a failure between two releases. */
static void
a_finished_release_stays_ready(struct mesh *m)
{
    start_rollout(m);
    request_end(ROLLOUT_PROMOTE);
    await_status(m, POLICY_ROLLOUT, "Promoted", "Ready");
    expect(m, strstr(status_of(POLICY_ROLLOUT), "stable=0 canary=100"));
    put(POLICY_ROLLOUT, ROLLOUT("10"));
    await_status(m, POLICY_ROLLOUT, "Ended", "Ready");
    apiserver_fini();
}

static void
a_refused_release_is_no_success(struct mesh *m)
{
    unsigned routes = kind_of(POLICY_VIRTUAL_SERVICE);

    start_rollout(m);
    request_end(ROLLOUT_PROMOTE);
    await_status(m, POLICY_ROLLOUT, "Promoted", "Ready");
    put(POLICY_DESTINATION_RULE, "\"spec\":{\"hots\":\"tools\"}");
    await_status(m, POLICY_ROLLOUT, "Refused", "Stalled");
    expect(m, strstr(status_of(POLICY_ROLLOUT), "DestinationRule tools is refused: spec"));
    put(POLICY_DESTINATION_RULE, SUBSETS("v1", "v2"));
    apiserver_put(routes, "other", "", "\"spec\":{\"hosts\":[\"other\"],\"htpp\":[]}");
    await_status(m, POLICY_ROLLOUT, "Promoted", "Ready");
    apiserver_put(routes, "new", "", "\"spec\":{\"hosts\":[\"tools\"],\"htpp\":[]}");
    await_status(m, POLICY_ROLLOUT, "Refused", "Stalled");
    apiserver_delete(routes, "new");
    await_status(m, POLICY_ROLLOUT, "Promoted", "Ready");
    put(POLICY_VIRTUAL_SERVICE, "\"spec\":{\"hosts\":[\"tools\"],\"http\":[{\"route\":["
                                "{\"destination\":{\"host\":\"tools\",\"subset\":\"typo\"}}]}]}");
    await_status(m, POLICY_ROLLOUT, "Pending", "Reconciling");
    apiserver_fini();
}

static void
a_revert_ends_the_failure(struct mesh *m)
{
    start_rollout(m);
    request_end(ROLLOUT_ABORT);
    await_status(m, POLICY_ROLLOUT, "RolledBack", "Stalled");
    put(POLICY_DESTINATION_RULE, SUBSETS("v1", "v1"));
    await_status(m, POLICY_ROLLOUT, "Idle", "Ready");
    cluster_run(m, 5 * SECOND); /* until the deciding node has recorded that */
    put(POLICY_DESTINATION_RULE, SUBSETS("v1", "v2"));
    await_status(m, POLICY_ROLLOUT, "Running", "Reconciling");
    put(POLICY_VIRTUAL_SERVICE, ROUTE(90, 10));
    await_status(m, POLICY_ROLLOUT, "Ended", "Stalled");
    apiserver_fini();
}

/* The commit that tidies up after a promotion also ends its override. So after a revert, the route
 * has its own weights again. */
static void
a_promoted_version_becomes_the_stable_one(struct mesh *m)
{
    start_rollout(m);
    request_end(ROLLOUT_PROMOTE);
    await_status(m, POLICY_ROLLOUT, "Promoted", "Ready");
    put(POLICY_DESTINATION_RULE, SUBSETS("v2", "v2"));
    await_status(m, POLICY_ROLLOUT, "Idle", "Ready");
    cluster_run(m, 10 * SECOND);
    expect(m, !strstr(operator_get(&m->nodes[0], "/api/v1/rollouts"), "\"outdated\""));
    put(POLICY_DESTINATION_RULE, SUBSETS("v1", "v2"));
    await_status(m, POLICY_ROLLOUT, "Running", "Reconciling");
    apiserver_fini();
}

/* The edit ends its run at once, because the canary has all requests. */
static void
an_edit_before_tidying_up_stalls_nothing(struct mesh *m)
{
    start_rollout(m);
    request_end(ROLLOUT_PROMOTE);
    await_status(m, POLICY_ROLLOUT, "Promoted", "Ready");
    put(POLICY_ROLLOUT, ROLLOUT("50"));
    await_status(m, POLICY_ROLLOUT, "Ended", "Ready");
    put(POLICY_DESTINATION_RULE, SUBSETS("v2", "v2"));
    await_status(m, POLICY_ROLLOUT, "Idle", "Ready");
    apiserver_fini();
}

static void
no_version_is_compared_with_itself(struct mesh *m)
{
    start(m);
    m->has_rollout = true;
    put(POLICY_DESTINATION_RULE, SUBSETS("v1", "v1"));
    put(POLICY_VIRTUAL_SERVICE, ROUTE(90, 10));
    put(POLICY_ROLLOUT, ROLLOUT("25,50"));
    await_status(m, POLICY_ROLLOUT, "Idle", "Ready");
    put(POLICY_DESTINATION_RULE, SUBSETS("v1", "v2"));
    await_status(m, POLICY_ROLLOUT, "Running", "Reconciling");
    apiserver_fini();
}

static void
a_rollout_waits_for_a_route_with_versions(struct mesh *m)
{
    struct model_object o;

    start(m);
    m->has_rollout = true;
    put(POLICY_DESTINATION_RULE, SUBSETS("v1", "v2"));
    put(POLICY_ROLLOUT, ROLLOUT("25,50"));
    for (int has_route = 0; has_route <= 1; has_route++) {
        cluster_run(m, 20 * SECOND);
        expect(m, has_status(POLICY_ROLLOUT, "Pending", "Reconciling"));
        expect(m, strstr(status_of(POLICY_ROLLOUT), "apply one with the stable subset"));
        expect(m, model_find_object(process_model(m->nodes[0].process), POLICY_VIRTUAL_SERVICE,
                                    GS_SLICE("default"), GS_SLICE("tools"), &o) == has_route);
        put(POLICY_VIRTUAL_SERVICE, "\"spec\":{\"hosts\":[\"tools\"],\"http\":[{\"route\":["
                                    "{\"destination\":{\"host\":\"tools\"}}]}]}");
    }
    put(POLICY_VIRTUAL_SERVICE, ROUTE(100, 0));
    await_status(m, POLICY_ROLLOUT, "Running", "Reconciling");
    apiserver_fini();
}

static void
a_result_is_shown_only_while_it_holds(struct mesh *m)
{
    start_rollout(m);
    request_end(ROLLOUT_PROMOTE);
    await_status(m, POLICY_ROLLOUT, "Promoted", "Ready");
    put(POLICY_DESTINATION_RULE, SUBSETS("v2", "v1"));
    cluster_run(m, 2 * SECOND);
    expect(m, has_status(POLICY_ROLLOUT, "Pending", "Reconciling"));
    await_status(m, POLICY_ROLLOUT, "Running", "Reconciling");
    request_end(ROLLOUT_ABORT);
    await_status(m, POLICY_ROLLOUT, "RolledBack", "Stalled");
    put(POLICY_VIRTUAL_SERVICE, ROUTE(0, 100));
    await_status(m, POLICY_ROLLOUT, "RolledBack", "Ready");
    expect(m, !strstr(status_of(POLICY_ROLLOUT), "canary=") &&
                  strstr(status_of(POLICY_ROLLOUT), "have been changed since"));
    apiserver_fini();
}

static void
one_node_writes_each_change_once(struct mesh *m)
{
    start(m);
    put(POLICY_RATE_LIMIT, LIMIT("typo", ""));
    await_status(m, POLICY_RATE_LIMIT, "Inactive", "Reconciling");
    put(POLICY_RATE_LIMIT, LIMIT("tools", ""));
    await_status(m, POLICY_RATE_LIMIT, "Active", "Ready");
    put(POLICY_RATE_LIMIT, LIMIT("tools", ",\"peroid\":\"1s\""));
    await_status(m, POLICY_RATE_LIMIT, "Refused", "Stalled");
    expect(m, strstr(status_of(POLICY_RATE_LIMIT), "last good version stays"));
    put(POLICY_PRICING, "\"spec\":{\"models\":[{\"names\":[\"a\"],\"input\":1,\"output\":1}]}");
    await_status(m, POLICY_PRICING, "Inactive", "Stalled");
    expect(m, strstr(status_of(POLICY_PRICING), "the namespace shop"));
    put(POLICY_VIRTUAL_SERVICE, ROUTE(100, 0)); /* another controller owns its status */
    for (uint32_t i = 0; i < NODES; i++) {
        whole_restart(&m->nodes[i]);
        cluster_run(m, 30 * SECOND);
    }
    expect(m, api.patches == 4);
    apiserver_fini();
}

static void
a_forged_status_changes_nothing(struct mesh *m)
{
    start_rollout(m);
    apiserver_set_status(kind_of(POLICY_ROLLOUT), "tools",
                         "{\"phase\":\"Promoted\",\"canaryWeight\":100,\"conditions\":[1,{}]}");
    await_status(m, POLICY_ROLLOUT, "Running", "Reconciling");
    for (uint32_t i = 0; i < NODES; i++)
        expect(m, strcmp(process_rollout(m->nodes[i].process, NULL), "running") == 0);
    apiserver_fini();
}

static void
another_node_takes_over(struct mesh *m)
{
    uint32_t first;

    start(m);
    put(POLICY_RATE_LIMIT, LIMIT("tools", ""));
    await_status(m, POLICY_RATE_LIMIT, "Active", "Ready");
    first = writer(m);
    node_kill(&m->nodes[first]);
    put(POLICY_RATE_LIMIT, LIMIT("typo", ""));
    await_status(m, POLICY_RATE_LIMIT, "Inactive", "Reconciling");
    expect(m, api.last_patcher != first);
    node_start(&m->nodes[first]);
    cluster_converge_within(m, 20 * SECOND);
    apiserver_fini();
}

/* The nodes miss the second version. So their status is about the first one, and the server refuses
 * it. The oracle for busy loops would only notice 4 attempts a second. */
static void
a_stale_node_writes_nothing(struct mesh *m)
{
    start(m);
    api.faults[API_OTHER] = API_BROKEN;
    put(POLICY_RATE_LIMIT, LIMIT("tools", ""));
    cluster_run(m, 2 * SECOND);
    apiserver_strike(kind_of(POLICY_RATE_LIMIT), API_HANGS);
    put(POLICY_RATE_LIMIT, LIMIT("typo", ""));
    api.faults[API_OTHER] = API_NO_FAULT;
    cluster_run(m, 60 * SECOND);
    expect(m, !status_of(POLICY_RATE_LIMIT)[0]);
    expect(m, api.patches > 0 && api.patches <= 4 * NODES);
    cluster_converge_within(m, 180 * SECOND);
    await_status(m, POLICY_RATE_LIMIT, "Inactive", "Reconciling");
    apiserver_fini();
}

static bool
lacks_permission(struct mesh *m)
{
    for (uint32_t i = 0; i < NODES; i++) {
        if (strstr(operator_get(&m->nodes[i], "/api/v1/check"), "may not patch the status"))
            return true;
    }
    return false;
}

static void
a_missing_permission_is_reported(struct mesh *m)
{
    start(m);
    api.faults[API_OTHER] = API_FORBIDDEN;
    put(POLICY_RATE_LIMIT, LIMIT("tools", ""));
    cluster_run(m, 30 * SECOND);
    expect(m, lacks_permission(m) && api.writes <= NODES);
    api.faults[API_OTHER] = API_NO_FAULT;
    cluster_run(m, 50 * SECOND);
    expect(m, has_status(POLICY_RATE_LIMIT, "Active", "Ready") && !lacks_permission(m));
    apiserver_fini();
}

static void
create_namespace(struct mesh *m)
{
    static char now[GS_TIME_TEXT];

    cluster_run(m, 2 * SECOND);
    api.now = gs_time_text(gs_clock_wall_ms() / 1000 * 1000, now);
    apiserver_put(KUBE_NAMESPACE, "default", "", "\"spec\":{}");
    api.now = NULL;
}

/* Gives the canary all requests, and lets the other nodes learn of that. */
static void
override(struct mesh *m)
{
    struct apply a = { NULL };

    operator_post(&a, &m->nodes[1], "/api/v1/split",
                  "{\"service\":\"tools\",\"weights\":[{\"subset\":\"canary\",\"weight\":100}]}");
    cluster_until(m, a.over);
    expect(m, a.status == 200);
    cluster_run(m, 3 * SECOND);
}

static bool
has_override(struct mesh *m)
{
    struct model_object o;

    return model_find_object(process_model(m->nodes[0].process), POLICY_WEIGHT_OVERRIDE,
                             GS_SLICE("default"), GS_SLICE("tools"), &o);
}

static void
a_new_namespace_inherits_no_override(struct mesh *m)
{
    start(m);
    for (int life = 0; life < 2; life++) {
        create_namespace(m);
        put(POLICY_DESTINATION_RULE, SUBSETS("v1", "v2"));
        put(POLICY_VIRTUAL_SERVICE, ROUTE(90, 10));
        cluster_run(m, 3 * SECOND);
        expect(m, !has_override(m));
        override(m);
        apiserver_delete(kind_of(POLICY_VIRTUAL_SERVICE), "tools");
        cluster_run(m, 10 * SECOND);
        expect(m, has_override(m));
        apiserver_delete(KUBE_NAMESPACE, "default");
    }
    apiserver_fini();
}

static void
a_new_namespace_leaves_the_override_of_a_vm(struct mesh *m)
{
    struct apply a = { NULL };

    start(m);
    operator_post(
        &a, &m->nodes[0], "/api/v1/apply?applyset=git",
        "{\"apiVersion\":\"networking.istio.io/v1\",\"kind\":\"DestinationRule\","
        "\"metadata\":{\"name\":\"tools\"}," SUBSETS(
            "v1", "v2") "}\n---\n"
                        "{\"apiVersion\":\"networking.istio.io/v1\",\"kind\":\"VirtualService\","
                        "\"metadata\":{\"name\":\"tools\"}," ROUTE(90, 10) "}\n");
    cluster_until(m, a.over);
    override(m);
    create_namespace(m);
    cluster_run(m, 20 * SECOND);
    expect(m, has_override(m));
    apiserver_fini();
}

static void
a_new_namespace_keeps_its_usage(struct mesh *m)
{
    start(m);
    for (unsigned life = 0; life < 2; life++) {
        create_namespace(m);
        put(POLICY_RATE_LIMIT, BUDGET(""));
        cluster_run(m, 5 * SECOND);
        for (int i = 0; i < 2; i++)
            expect(m, ask(m, &(struct ask){ NULL })->status == (life == 0 ? 200 : 429));
        apiserver_delete(kind_of(POLICY_RATE_LIMIT), "tools");
        apiserver_delete(KUBE_NAMESPACE, "default");
        cluster_run(m, 60 * SECOND);
    }
    put(POLICY_RATE_LIMIT, "\"spec\":{\"host\":\"tools\",\"scope\":\"mesh\",\"limits\":[{"
                           "\"name\":\"fresh\",\"requests\":2,\"reset\":\"monthly\"}]}");
    cluster_run(m, 5 * SECOND);
    expect(m, ask(m, &(struct ask){ NULL })->status == 200);
    apiserver_fini();
}

/* Removes all annotations, as Flux does, and expects that the status stays as it is. */
static void
remove_annotations(struct mesh *m)
{
    const char *before = status_of(POLICY_ROLLOUT);

    apiserver_annotate(kind_of(POLICY_ROLLOUT), "tools", "");
    cluster_run(m, 10 * SECOND);
    expect(m, strcmp(status_of(POLICY_ROLLOUT), before) == 0);
}

static void
request_run(struct mesh *m, const char *annotation, const char *phase)
{
    apiserver_annotate(kind_of(POLICY_ROLLOUT), "tools", annotation);
    cluster_run(m, 10 * SECOND);
    expect(m, has_status(POLICY_ROLLOUT, phase, "Reconciling"));
}

/* The first run is replaced while it is running. The restarts come after its decisions have
 * expired. */
static void
removing_an_annotation_changes_no_run(struct mesh *m)
{
    const char *status;

    start_rollout(m);
    request_run(m, "\"" ROLLOUT_RUN "\":\"2\"", "Running");
    remove_annotations(m);
    request_end(ROLLOUT_ABORT);
    await_status(m, POLICY_ROLLOUT, "RolledBack", "Stalled");
    remove_annotations(m);
    request_run(m, "\"" ROLLOUT_RUN "\":\"3\"", "Running");
    request_end(ROLLOUT_PROMOTE);
    await_status(m, POLICY_ROLLOUT, "Promoted", "Ready");
    remove_annotations(m);
    status = status_of(POLICY_ROLLOUT);
    cluster_run(m, 700 * SECOND);
    for (uint32_t i = 0; i < NODES; i++) {
        whole_restart(&m->nodes[i]);
        cluster_run(m, 20 * SECOND);
    }
    expect(m, strcmp(status_of(POLICY_ROLLOUT), status) == 0);
    apiserver_fini();
}

static void
list_stable(struct mesh *m, bool is_listed)
{
    GS_EACH(struct instance, i, m->instances, m->instance_count)
        i->listed = is_listed || i->version != 1;
    mesh_publish(m);
    cluster_run(m, 5 * SECOND);
}

/* Without a stable instance, a run can neither start nor be aborted. */
static void
a_waiting_request_outlives_its_annotation(struct mesh *m)
{
    start_rollout(m);
    list_stable(m, false);
    request_run(m, "\"" ROLLOUT_RUN "\":\"2\"", "Pending");
    remove_annotations(m);
    list_stable(m, true);
    await_status(m, POLICY_ROLLOUT, "Running", "Reconciling");
    list_stable(m, false);
    request_end(ROLLOUT_ABORT);
    cluster_run(m, 10 * SECOND);
    expect(m, strstr(status_of(POLICY_ROLLOUT), "the abort waits"));
    remove_annotations(m);
    list_stable(m, true);
    await_status(m, POLICY_ROLLOUT, "RolledBack", "Stalled");
    apiserver_fini();
}

/* ---- Events ---- */

static size_t
events_with(const char *text)
{
    size_t count = 0;

    for (size_t i = 0; i < api.events.count; i++)
        count += strstr(api.events.items[i], text) != NULL;
    return count;
}

static void
an_inactive_object_gets_an_event(struct mesh *m)
{
    start(m);
    put(POLICY_RATE_LIMIT, LIMIT("typo", "")); /* like one that comes before its Service */
    put(POLICY_PRICING, "\"spec\":{\"models\":[{\"names\":[\"a\"],\"input\":1,\"output\":1}]}");
    put(POLICY_AUTHORIZATION, "\"spec\":{\"selector\":{\"matchLabels\":{\"app\":\"typo\"}}}");
    put(POLICY_DESTINATION_RULE, "\"spec\":{\"host\":\"tools\"}");
    cluster_run(m, 10 * SECOND);
    expect(m,
           events_with(INACTIVE) == 1 && events_with("Move the object to the namespace shop") == 1);
    put(POLICY_RATE_LIMIT, LIMIT("tools", ""));
    cluster_run(m, 60 * SECOND);
    expect(m, events_with(INACTIVE) == 3);
    expect(m, events_with("it selects no instance") == 1 && events_with("neither subsets") == 1);
    apiserver_fini();
}

static void
each_rollback_gets_an_event(struct mesh *m)
{
    start_rollout(m);
    for (size_t count = 1; count <= 2; count++) {
        request_end(ROLLOUT_ABORT);
        await_status(m, POLICY_ROLLOUT, "RolledBack", "Stalled");
        cluster_run(m, 5 * SECOND);
        expect(m, events_with("\"reason\":\"RolledBack\"") == count);
        request_run(m, count == 1 ? "\"" ROLLOUT_RUN "\":\"2\"" : "\"" ROLLOUT_RUN "\":\"3\"",
                    "Running");
    }
    apiserver_fini();
}

/* Returns how many of 60 requests succeed. */
static unsigned
count_served(struct mesh *m)
{
    unsigned count = 0;

    for (unsigned i = 0; i < 60; i++)
        count += ask(m, &(struct ask){ .node = &m->nodes[i % NODES] })->status == 200;
    return count;
}

static void
await_pending(struct mesh *m, const char *subsets)
{
    put(POLICY_DESTINATION_RULE, subsets);
    cluster_run(m, 15 * SECOND);
    expect(m, has_status(POLICY_ROLLOUT, "Pending", "Reconciling"));
}

/* v0 is a former stable version, whose pods are gone. First a commit returns to it from a release
 * that has failed, and then from one that never started. A canary that was rolled back, or was
 * never judged, gets no further requests. */
static void
revert_to_a_missing_version(struct mesh *m, const char *route)
{
    start(m);
    m->has_rollout = true;
    put(POLICY_DESTINATION_RULE, SUBSETS("v1", "v2"));
    put(POLICY_VIRTUAL_SERVICE, route);
    put(POLICY_ROLLOUT, ROLLOUT("25,50"));
    await_status(m, POLICY_ROLLOUT, "Running", "Reconciling");
    request_end(ROLLOUT_ABORT);
    await_status(m, POLICY_ROLLOUT, "RolledBack", "Stalled");
    await_pending(m, SUBSETS("v0", "v2"));
    expect(m, count_served(m) < 20);
    await_pending(m, SUBSETS("v0", "v1"));
    expect(m, count_served(m) == 60);

    put(POLICY_DESTINATION_RULE, SUBSETS("v1", "v2"));
    await_status(m, POLICY_ROLLOUT, "Running", "Reconciling");
    request_end(ROLLOUT_PROMOTE);
    await_status(m, POLICY_ROLLOUT, "Promoted", "Ready");
    await_pending(m, SUBSETS("v2", "v3"));
    await_pending(m, SUBSETS("v0", "v2"));
    expect(m, count_served(m) == 60);
    await_pending(m, SUBSETS("v0", "v1"));
    expect(m, count_served(m) < 20);
    apiserver_fini();
}

static void
a_revert_fails_no_request(struct mesh *m)
{
    revert_to_a_missing_version(m, ROUTE(90, 10));
}

static void
a_revert_uses_a_canary_without_weight(struct mesh *m)
{
    revert_to_a_missing_version(m, ROUTE(100, 0));
}

/* The second release ends the override of the first, and its promotion writes the next one. */
static void
a_new_route_repeats_no_event(struct mesh *m)
{
    static char now[GS_TIME_TEXT];

    start_rollout(m);
    request_end(ROLLOUT_PROMOTE);
    await_status(m, POLICY_ROLLOUT, "Promoted", "Ready");
    put(POLICY_DESTINATION_RULE, SUBSETS("v2", "v1"));
    await_status(m, POLICY_ROLLOUT, "Running", "Reconciling");
    cluster_run(m, 10 * SECOND);
    request_end(ROLLOUT_PROMOTE);
    await_status(m, POLICY_ROLLOUT, "Promoted", "Ready");
    expect(m, events_with("\"reason\":\"OverrideEnded\"") == 1);
    apiserver_delete(kind_of(POLICY_VIRTUAL_SERVICE), "tools");
    api.now = gs_time_text(gs_clock_wall_ms() / 1000 * 1000, now);
    put(POLICY_VIRTUAL_SERVICE, ROUTE(100, 0));
    api.now = NULL;
    cluster_run(m, 15 * SECOND);
    expect(m, events_with("\"reason\":\"OverrideEnded\"") == 1);
    apiserver_fini();
}

#define PRICES "\"spec\":{\"models\":[{\"names\":[\"a\"],\"input\":1,\"output\":1}]}"

static void
a_budget_in_money_needs_prices(struct mesh *m)
{
    start(m);
    put(POLICY_RATE_LIMIT, "\"spec\":{\"host\":\"tools\",\"scope\":\"mesh\",\"limits\":["
                           "{\"name\":\"all\",\"cost\":2,\"reset\":\"monthly\"}]}");
    put(POLICY_PRICING, PRICES); /* a tenant's prices do not count */
    cluster_run(m, 10 * SECOND);
    expect(m, has_status(POLICY_RATE_LIMIT, "NoPrices", "Reconciling"));
    expect(m, events_with("\"reason\":\"NoPrices\"") == 1);
    expect(m, apply(&m->nodes[0], "{\"apiVersion\":\"gossamer.dev/v1\",\"kind\":\"Pricing\","
                                  "\"metadata\":{\"name\":\"all\"}," PRICES "}") == 200);
    await_status(m, POLICY_RATE_LIMIT, "Active", "Ready");
    apiserver_fini();
}

#define SERVICE(ip, protocol)                                                                      \
    "\"spec\":{\"clusterIPs\":[\"" ip "\"],\"ports\":[{\"port\":80,\"name\":\"" protocol "\"}]}"

static void
some_services_pass_no_limit(struct mesh *m)
{
    start(m);
    apiserver_put(KUBE_SERVICE, "llm", "", SERVICE("None", "http"));
    put(POLICY_RATE_LIMIT, LIMIT("llm", ""));
    put(POLICY_VIRTUAL_SERVICE, "\"spec\":{\"hosts\":[\"llm\"],\"http\":[{\"timeout\":\"1s\","
                                "\"route\":[{\"destination\":{\"host\":\"llm\"}}]}]}");
    cluster_run(m, 40 * SECOND);
    expect(m, has_status(POLICY_RATE_LIMIT, "Inactive", "Reconciling"));
    expect(m, events_with("its Service is headless") == 2);
    apiserver_put(KUBE_SERVICE, "llm", "", SERVICE("10.96.0.9", "http"));
    await_status(m, POLICY_RATE_LIMIT, "Active", "Ready");
    put(POLICY_RATE_LIMIT, "\"spec\":{\"host\":\"db\",\"scope\":\"mesh\",\"limits\":["
                           "{\"name\":\"all\",\"tokens\":2,\"reset\":\"monthly\"}]}");
    apiserver_put(KUBE_SERVICE, "db", "", SERVICE("10.96.0.8", "tcp"));
    cluster_run(m, 10 * SECOND);
    expect(m, strstr(status_of(POLICY_RATE_LIMIT), "no tokens are counted"));
    apiserver_fini();
}

static void
an_external_name_has_only_the_calls_of_routes(struct mesh *m)
{
    start(m);
    apiserver_put(KUBE_SERVICE, "llm", "",
                  "\"spec\":{\"type\":\"ExternalName\",\"externalName\":\"tools.default.svc\","
                  "\"ports\":[{\"port\":80,\"name\":\"http\"}]}");
    put(POLICY_RATE_LIMIT, "\"spec\":{\"host\":\"llm\",\"scope\":\"mesh\",\"limits\":["
                           "{\"name\":\"all\",\"requests\":2,\"reset\":\"monthly\"}]}");
    cluster_run(m, 40 * SECOND);
    expect(m, has_status(POLICY_RATE_LIMIT, "Inactive", "Reconciling"));
    expect(m, events_with("its Service is an ExternalName") == 1);
    put(POLICY_VIRTUAL_SERVICE, "\"spec\":{\"hosts\":[\"tools\"],\"http\":[{\"route\":[{"
                                "\"destination\":{\"host\":\"llm\"}}]}]}");
    await_status(m, POLICY_RATE_LIMIT, "Active", "Ready");
    put(POLICY_RATE_LIMIT, LIMIT("llm", ""));
    await_status(m, POLICY_RATE_LIMIT, "Inactive", "Reconciling");
    apiserver_fini();
}

static void
a_rollout_claims_only_what_callers_get(struct mesh *m)
{
    start_rollout(m);
    request_end(ROLLOUT_ABORT);
    await_status(m, POLICY_ROLLOUT, "RolledBack", "Stalled");
    cluster_run(m, 5 * SECOND);
    expect(m, strstr(status_of(POLICY_ROLLOUT), "only to callers in the mesh"));
    expect(m, events_with("Other callers still reach all pods") == 1);
    apiserver_put(KUBE_SERVICE, "tools", "", SERVICE("None", "http"));
    cluster_run(m, 2 * SECOND);
    request_run(m, "\"" ROLLOUT_RUN "\":\"2\"", "Pending");
    expect(m, strstr(status_of(POLICY_ROLLOUT), "its Service is headless"));
    apiserver_fini();
}

#define SELECTS(app) "\"spec\":{\"selector\":{\"matchLabels\":{\"app\":\"" app "\"}}}"

static void
a_policy_for_a_pod_without_a_service_is_not_inactive(struct mesh *m)
{
    start(m);
    apiserver_put(KUBE_NAMESPACE, "default", "\"" KUBE_MESH_LABEL "\":\"enabled\"", "\"spec\":{}");
    apiserver_put(kind_of(POLICY_AUTHORIZATION), "job", "", SELECTS("job"));
    apiserver_put(kind_of(POLICY_AUTHORIZATION), "typo", "", SELECTS("jbo"));
    cluster_run(m, 10 * SECOND);
    apiserver_put(KUBE_POD, "job", "\"app\":\"job\"", "\"spec\":{}");
    apiserver_put(KUBE_POD, "outside", "\"app\":\"jbo\",\"" KUBE_MESH_LABEL "\":\"disabled\"",
                  "\"spec\":{}");
    cluster_run(m, 60 * SECOND);
    expect(m, events_with(INACTIVE) == 1 && events_with("\"name\":\"typo\"") == 1);
    apiserver_delete(KUBE_POD, "job");
    cluster_run(m, 610 * SECOND);
    expect(m, events_with(INACTIVE) == 2);
    apiserver_fini();
}

static void
a_used_up_budget_gets_an_event(struct mesh *m)
{
    start(m);
    put(POLICY_RATE_LIMIT, BUDGET(""));
    cluster_run(m, 5 * SECOND);
    expect(m, ask(m, &(struct ask){ NULL })->status == 200);
    cluster_run(m, 20 * SECOND);
    expect(m, api.events.count == 0);
    expect(m, ask(m, &(struct ask){ NULL })->status == 200);
    cluster_run(m, 60 * SECOND);
    expect(m, api.events.count == 1 && events_with("the budget all (requests: 2) is used up") == 1);
    apiserver_fini();
}

static void
users_share_an_event_without_their_names(struct mesh *m)
{
    static const char *const users[] = { "x-user: ann\r\n", "x-user: bob\r\n" };

    start(m);
    put(POLICY_RATE_LIMIT, BUDGET(",\"per\":{\"header\":\"x-user\"}"));
    cluster_run(m, 5 * SECOND);
    for (uint32_t i = 0; i < 4; i++)
        (void)ask(m, &(struct ask){ .node = &m->nodes[i / 2], .fields = users[i / 2] });
    cluster_run(m, 60 * SECOND);
    expect(m, api.events.count == 1 && events_with("for at least one user") == 1);
    expect(m, events_with("ann") + events_with("bob") == 0);
    apiserver_fini();
}

#define SCENARIO(name)                                                                             \
    {                                                                                              \
        "statuses." #name, name, .where = ONLY_EVERYWHERE, .seeds = 1, .setup = {                  \
            WHOLE,                                                                                 \
            .nodes = NODES,                                                                        \
            .instances = 2 * NODES                                                                 \
        }                                                                                          \
    }

const struct scenario_of_path status_scenarios[] = {
    SCENARIO(a_rollout_is_steered_with_kubectl),
    SCENARIO(the_abort_of_a_pending_run_waits),
    SCENARIO(a_finished_release_stays_ready),
    SCENARIO(a_refused_release_is_no_success),
    SCENARIO(a_revert_ends_the_failure),
    SCENARIO(a_revert_fails_no_request),
    SCENARIO(a_revert_uses_a_canary_without_weight),
    SCENARIO(a_promoted_version_becomes_the_stable_one),
    SCENARIO(an_edit_before_tidying_up_stalls_nothing),
    SCENARIO(no_version_is_compared_with_itself),
    SCENARIO(a_rollout_waits_for_a_route_with_versions),
    SCENARIO(a_result_is_shown_only_while_it_holds),
    SCENARIO(one_node_writes_each_change_once),
    SCENARIO(a_forged_status_changes_nothing),
    SCENARIO(another_node_takes_over),
    SCENARIO(a_stale_node_writes_nothing),
    SCENARIO(a_missing_permission_is_reported),
    SCENARIO(an_inactive_object_gets_an_event),
    SCENARIO(a_new_namespace_inherits_no_override),
    SCENARIO(a_new_namespace_leaves_the_override_of_a_vm),
    SCENARIO(a_new_namespace_keeps_its_usage),
    SCENARIO(removing_an_annotation_changes_no_run),
    SCENARIO(a_waiting_request_outlives_its_annotation),
    SCENARIO(each_rollback_gets_an_event),
    SCENARIO(a_new_route_repeats_no_event),
    SCENARIO(a_budget_in_money_needs_prices),
    SCENARIO(a_rollout_claims_only_what_callers_get),
    SCENARIO(some_services_pass_no_limit),
    SCENARIO(an_external_name_has_only_the_calls_of_routes),
    SCENARIO(a_policy_for_a_pod_without_a_service_is_not_inactive),
    SCENARIO(a_used_up_budget_gets_an_event),
    SCENARIO(users_share_an_event_without_their_names),
    { NULL },
};
