/* month_releases.c - draws what a team does with its routes, and watches the weights that result.
 *
 * The oracles read the weights from the snapshots of all nodes, by the versions of the instances:
 *
 *   weight   No version ever gets more than the files, an operator or a rollout gave that version.
 *            While a commit is on its way, it may still get what it had before.
 *   kept     A commit that changes no destination, label or weight leaves the weights of every rule
 *            that is not pinned, at every moment. A new rule gets them too.
 *   served   While a run waits for a canary without instances, the stable version stands in for it.
 *            No abort sends requests to a version without instances. */
#include "tests/sim/generator/month_releases.h"

#include <gossamer/base/buf.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/catalog/catalog.h"
#include "tests/sim/generator/month_files.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"

#define NODES 3
#define EMPTY 6 /* the instances have the versions v0 to v5, and none has this one */
#define RELEASES (EMPTY + 1)
#define DEEDS 40
#define STEP_PERCENT 20
#define SETTLE_NS (15 * SECOND) /* for a commit to take effect, and an override to be deleted */
#define LOOK_NS (20 * MS)
#define RULES KUBE_POLICY
#define ROUTES (KUBE_POLICY + (team.uses_services ? 5 : 1))
#define ROLLOUTS (KUBE_POLICY + 8)

struct release_counts release_counts;

static struct team {
    struct mesh *mesh;
    bool uses_kubectl;
    bool uses_services; /* the route is an HTTPRoute, and each version is a Service's selector */
    bool has_no_set;    /* the team runs a plain `apply`, so `split` edits its route */
    bool adds_rules;    /* during a run, it adds a rule with weights of its own */
    struct node *vm;    /* does not watch the API, although the others do; may be NULL */
    struct files files, former; /* the last commit, and the one before it */
    struct files judged;        /* the commit with which the last run started */
    uint32_t runs;
    bool is_rolling_out;
    uint32_t step_percent;       /* of the last run */
    uint32_t granted[RELEASES];  /* in percent, by an operator or a rollout */
    uint32_t before[RELEASES];   /* what each version had before the change that is on its way */
    uint32_t at_start[RELEASES]; /* what each version had when the last rollout started */
    bool is_changing, must_stay, may_lack_route;
} team;

static uint32_t
below(uint32_t limit)
{
    return gs_rng_below(&team.mesh->rng, limit);
}

static struct node *
any_node(void)
{
    return &team.mesh->nodes[below(NODES)];
}

static void
note(const char *what)
{
    const struct files *f = &team.files;

    if (team.mesh->setup.trace)
        (void)fprintf(team.mesh->setup.trace, "%12.6f team: %s; the files have v%u %u, v%u\n",
                      machines_seconds(), what, f->versions[STABLE], f->stable_weight,
                      f->versions[CANARY]);
}

/* ---- the oracles ---- */

static uint32_t
percent_in_files(const struct files *f, uint32_t version)
{
    return (f->versions[STABLE] == version ? f->stable_weight : 0) +
           (f->versions[CANARY] == version ? 100 - f->stable_weight : 0);
}

/* Returns the version whose pods the node finds behind a Service, or EMPTY while the node's
 * records disagree, or are newer than its snapshot. The instances here are no pods, so we read the
 * selector that was published with them. */
static uint32_t
selected_version(const struct node *n, uint32_t service)
{
    const struct catalog_service *s = process_model(n->process)->catalog.by_id[service];
    uint32_t found = RELEASES;

    if (!process_is_flushed(n->process))
        return EMPTY;
    GS_VEC_EACH_POINTER(const struct catalog_offer, o, &s->offers) {
        if (slices_offer(s) ? o != slices_offer(s) : o->owner->state != MODEL_NODE_UP)
            continue;
        for (uint32_t v = 0; v < EMPTY; v++) {
            const char value[] = { 'v', (char)('0' + v) };

            if (o->selector == gs_hash(value, 2, gs_hash("version", strlen("version"), 0)))
                found = found == RELEASES || found == v ? v : EMPTY;
        }
    }
    return GS_MIN(found, (uint32_t)EMPTY);
}

static uint32_t
version_of(const struct node *n, const struct snapshot *root, const struct route_backend *b)
{
    const struct subset *s;

    if (team.uses_services)
        return selected_version(n, b->service);
    s = &snapshot_service(root, b->service)->subsets[b->subset];
    if (s->count == 0)
        return EMPTY;
    return (uint32_t)(label_version(s->endpoints[0]->labels, s->endpoints[0]->label_count).ptr[1] -
                      '0');
}

static void
read_rule(const struct node *n, const struct snapshot *root, const struct route_rule *rule,
          uint32_t out[RELEASES])
{
    memset(out, 0, RELEASES * sizeof(*out));
    GS_EACH(const struct route_backend, b, rule->backends, rule->backend_count) {
        uint32_t percent = rule->backend_count == 1 ? 100 : 100 * b->weight / rule->weight_total;

        if (b->subset == UINT32_MAX) {
            if (percent > 0)
                mesh_fail(team.mesh, PATH_EXPECTED, "kept: an undefined subset gets requests");
            continue;
        }
        out[version_of(n, root, b)] += percent;
    }
}

/* Returns NULL while the node has no process that serves, or no route. */
static const struct route_table *
routes_of(const struct node *n, const struct snapshot **root)
{
    if (!n->process || !process_is_ready(n->process) || process_is_stopping(n->process))
        return NULL;
    *root = snapshot_current(process_parts(n->process).hub);
    return snapshot_find(*root, GS_SLICE("web"), 80, GS_SLICE("shop")).routes;
}

static void
judge_rule(const struct node *n, const struct route_rule *rule, const uint32_t percents[RELEASES])
{
    for (uint32_t v = 0; v < RELEASES; v++) {
        uint32_t most = GS_MAX(percent_in_files(&team.files, v), team.granted[v]);

        if (team.must_stay && percents[v] != team.before[v])
            mesh_fail(team.mesh, PATH_EXPECTED,
                      "kept: on n%u, v%u gets %u %% of %.*s instead of %u", n->machine->index, v,
                      percents[v], GS_SLICE_FMT(rule->name), team.before[v]);
        if (percents[v] > GS_MAX(most, team.before[v]))
            mesh_fail(team.mesh, PATH_EXPECTED,
                      "weight: on n%u, v%u gets %u %% of %.*s, and not %u", n->machine->index, v,
                      percents[v], GS_SLICE_FMT(rule->name), most);
    }
}

static void
judge(void)
{
    GS_EACH(const struct node, n, team.mesh->nodes, NODES) {
        const struct snapshot *root = NULL;
        const struct route_table *t = routes_of(n, &root);
        uint32_t percents[RELEASES];

        if (root && !t && !team.may_lack_route)
            mesh_fail(team.mesh, PATH_EXPECTED, "kept: n%u has no route", n->machine->index);
        for (uint32_t i = 0; t && i < t->rule_count; i++) {
            if (gs_slice_eq(t->rules[i].name, GS_SLICE("testers"))) {
                expect(team.mesh, t->rules[i].backend_count == 1);
                continue;
            }
            if (gs_slice_eq(t->rules[i].name, GS_SLICE("own")))
                continue;
            read_rule(n, root, &t->rules[i], percents);
            if (!team.uses_services || percents[EMPTY] == 0 || !team.is_changing)
                judge_rule(n, &t->rules[i], percents);
        }
    }
}

static void
watch(uint64_t ns)
{
    for (uint64_t until_ns = machines.now_ns + ns; machines.now_ns < until_ns;) {
        uint64_t step_ns = GS_MIN(ns > SETTLE_NS ? SECOND : LOOK_NS, until_ns - machines.now_ns);

        if (team.uses_kubectl)
            cluster_run(team.mesh, step_ns);
        else
            mesh_run(team.mesh, step_ns);
        judge();
    }
}

static void
read_weights(uint32_t out[RELEASES])
{
    const struct snapshot *root;
    const struct route_table *t = routes_of(&team.mesh->nodes[0], &root);

    if (t)
        read_rule(&team.mesh->nodes[0], root, &t->rules[t->rule_count - 1], out);
}

static void
expect_served(void)
{
    GS_EACH(const struct node, n, team.mesh->nodes, NODES) {
        const struct snapshot *root = NULL;
        const struct route_table *t = routes_of(n, &root);
        uint32_t percents[RELEASES];

        for (uint32_t i = 0; t && i < t->rule_count; i++) {
            const struct route_rollout *r = t->rules[i].rollout;

            read_rule(n, root, &t->rules[i], percents);
            if (percents[EMPTY] > 0 && !(r && r->has_fallback))
                mesh_fail(team.mesh, PATH_EXPECTED,
                          "served: on n%u, %u %% of %.*s find no instance", n->machine->index,
                          percents[EMPTY], GS_SLICE_FMT(t->rules[i].name));
        }
    }
}

/* A node may learn that a rollout has ended a moment before it learns of the split that has ended
 * it. Meanwhile it has the weights from which the rollout started. */
static void
begin_change(bool must_stay)
{
    read_weights(team.before);
    for (uint32_t v = 0; v < RELEASES && team.is_rolling_out && !must_stay; v++)
        team.before[v] = GS_MAX(team.before[v], team.at_start[v]);
    team.is_changing = true;
    team.must_stay = must_stay;
}

static void
end_change(void)
{
    watch(SETTLE_NS);
    memset(team.before, 0, sizeof(team.before));
    team.is_changing = team.must_stay = team.may_lack_route = false;
    judge();
}

static void
grant(uint32_t canary_percent)
{
    memset(team.granted, 0, sizeof(team.granted));
    team.granted[team.files.versions[STABLE]] = 100 - canary_percent;
    team.granted[team.files.versions[CANARY]] = canary_percent;
}

/* ---- the files ---- */

static const char *
route_name(const struct files *f)
{
    return f->route_name == 0 ? "web" : "shop-web";
}

static void
put_rollout(const struct files *f, struct gs_buf *out)
{
    /* On Kubernetes, only a new spec starts a new run. */
    gs_buf_printf(out,
                  "\"spec\":{\"host\":\"web\",\"to\":\"%s\",\"steps\":[%d],\"stepTime\":\"%um\"}",
                  month_files_subset(f, CANARY), STEP_PERCENT, team.runs);
}

static void
put_document(struct gs_buf *out, const char *group, const char *kind, const char *name,
             void (*put_spec)(const struct files *, struct gs_buf *))
{
    gs_buf_printf(out,
                  "---\n{\"apiVersion\":\"%s/v1\",\"kind\":\"%s\","
                  "\"metadata\":{\"name\":\"%s\",\"namespace\":\"shop\"},",
                  group, kind, name);
    put_spec(&team.files, out);
    gs_buf_put_str(out, "}\n");
}

static unsigned
post(const char *path, const char *body)
{
    struct apply a = { NULL };

    operator_post(&a, any_node(), path, body);
    while (!a.over)
        watch(MS);
    return a.status;
}

static bool
has_empty_version(const struct files *f)
{
    return f->versions[STABLE] == EMPTY || f->versions[CANARY] == EMPTY;
}

static void
sync_with_apply(bool has_rollout)
{
    const char *path = "/api/v1/apply?applyset=git&prune=true";
    GS_BUF_LOCAL(text, 8192);

    put_document(&text, "networking.istio.io", "DestinationRule", "web", month_files_put_subsets);
    put_document(&text, "networking.istio.io", "VirtualService", route_name(&team.files),
                 month_files_put_route);
    if (has_rollout)
        put_document(&text, "gossamer.dev", "Rollout", "web", put_rollout);
    /* A Rollout stays in the mesh when it leaves the files, because it is in no set then. */
    if (has_rollout)
        path = "/api/v1/apply";
    else if (team.has_no_set)
        path = has_empty_version(&team.files) ? "/api/v1/apply?force=true" : "/api/v1/apply";
    else if (has_empty_version(&team.files))
        path = "/api/v1/apply?applyset=git&prune=true&force=true";
    if (post(path, gs_buf_cstr(&text)) != 200)
        mesh_fail(team.mesh, PATH_EXPECTED, "a commit was refused: %s", operator_response());
}

/* kubectl leaves an object alone that has not changed. */
static void
kubectl_apply(unsigned kind, const char *name,
              void (*put_spec)(const struct files *, struct gs_buf *))
{
    const struct api_version *present = apiserver_find(kind, name);
    GS_BUF_LOCAL(text, 8192);

    put_spec(&team.files, &text);
    if (!present || !strstr(present->text, gs_buf_cstr(&text)))
        apiserver_put(kind, name, "", gs_buf_cstr(&text));
}

/* As the manual advises, the stable Service comes first. */
static void
apply_services(void)
{
    kubectl_apply(KUBE_SERVICE, "web-stable", month_files_put_stable);
    watch((1 + below(200)) * MS);
    kubectl_apply(KUBE_SERVICE, "web-canary", month_files_put_canary);
}

/* The objects arrive in any order. A route that is only renamed may be missing for minutes. */
static void
sync_with_kubectl(bool has_rollout)
{
    const char *name = route_name(&team.files), *old_name = route_name(&team.former);
    bool is_renamed = strcmp(name, old_name) != 0, deletes_first = is_renamed && below(2) == 0;
    uint32_t first = below(3), stride = 1 + below(2);

    team.may_lack_route |= deletes_first;
    if (deletes_first) {
        apiserver_delete(ROUTES, old_name);
        watch(below(2) == 0 ? SECOND : OVERRIDE_UNUSED_MS * MS * 4 / 5);
    }
    for (uint32_t i = 0; i < 3; i++) {
        uint32_t object = (first + i * stride) % 3;

        if (object == 0 && team.uses_services)
            apply_services();
        else if (object == 0)
            kubectl_apply(RULES, "web", month_files_put_subsets);
        else if (object == 1)
            kubectl_apply(ROUTES, name,
                          team.uses_services ? month_files_put_http_route : month_files_put_route);
        else if (has_rollout)
            kubectl_apply(ROLLOUTS, "web", put_rollout);
        watch((1 + below(600)) * MS);
    }
    if (is_renamed && !deletes_first)
        apiserver_delete(ROUTES, old_name);
}

static bool
has_same_subject(const struct files *a, const struct files *b)
{
    return a->versions[STABLE] == b->versions[STABLE] && a->stable_weight == b->stable_weight &&
           a->versions[CANARY] == b->versions[CANARY] && a->lists_canary == b->lists_canary;
}

/* If the rule lacks the canary, a decision that gives it nothing is not about that version. */
static bool
keeps_decision(const struct files *next)
{
    struct files same_canary = *next;

    if (!next->lists_canary && team.granted[team.files.versions[CANARY]] == 0)
        same_canary.versions[CANARY] = team.files.versions[CANARY];
    return has_same_subject(&team.files, &same_canary);
}

/* Without an override, kubectl's objects take effect one by one, as they do in Istio. So between
 * two of them, the old weights can meet the new labels, or the other way round. Services never
 * wait, and a VM may get their changes in either order. */
static void
allow_half_a_commit(const struct files *next)
{
    for (unsigned arrived = 0; arrived < 8; arrived++) {
        bool has_stable = arrived & 1, has_canary = arrived & 2, has_route = arrived & 4;
        struct files half = { { (has_stable ? next : &team.files)->versions[STABLE],
                                (has_canary ? next : &team.files)->versions[CANARY] },
                              (has_route ? next : &team.files)->stable_weight };

        if (!team.uses_services && (has_stable != has_canary || has_stable == has_route))
            continue;
        for (uint32_t v = 0; v < RELEASES; v++)
            team.before[v] = GS_MAX(team.before[v], percent_in_files(&half, v));
    }
}

static bool
is_overridden(void)
{
    struct model_object o;

    return model_find_object(process_model(team.mesh->nodes[0].process),
                             team.uses_services ? POLICY_HTTP_ROUTE : POLICY_VIRTUAL_SERVICE,
                             GS_SLICE("shop"), gs_slice_str(route_name(&team.files)), &o) &&
           o.overridden;
}

static void
forget_decision(void)
{
    memset(team.granted, 0, sizeof(team.granted));
    team.is_rolling_out = false;
}

/* The last Rollout is still in the mesh, and starts again if its subset gets other labels. */
static bool
restarts_rollout(const struct files *next)
{
    return team.runs > 0 && next->subset_names == team.judged.subset_names &&
           (next->versions[CANARY] != team.judged.versions[CANARY] ||
            next->versions[STABLE] != team.judged.versions[STABLE]);
}

/* A run that new labels start begins with the route's own weight, if that is lower. */
static uint32_t
first_percent(const struct files *f)
{
    return f->stable_weight < 100 ? GS_MIN(100 - f->stable_weight, (uint32_t)STEP_PERCENT)
                                  : STEP_PERCENT;
}

static void
commit(const char *what, struct files next, bool has_rollout)
{
    bool keeps = keeps_decision(&next);
    bool starts = !has_empty_version(&next) && (has_rollout || restarts_rollout(&next));
    uint32_t now[RELEASES] = { 0 };

    begin_change(keeps && !starts);
    if (!keeps && team.uses_kubectl && (team.uses_services || !is_overridden()))
        allow_half_a_commit(&next);
    release_counts.commits++;
    release_counts.harmless += keeps && (is_overridden() || team.is_rolling_out);
    if (!keeps)
        forget_decision();
    team.former = team.files;
    team.files = next;
    note(what);
    if (starts) {
        team.before[next.versions[STABLE]] = 100; /* until the first step has arrived */
        grant(STEP_PERCENT);
    }
    (team.uses_kubectl ? sync_with_kubectl : sync_with_apply)(has_rollout);
    end_change();
    read_weights(now);
    if (!starts)
        return;
    team.step_percent = now[next.versions[CANARY]];
    /* If the Rollout arrives well before the labels, those start the run. */
    expect(team.mesh, team.step_percent == first_percent(&next) ||
                          (has_rollout && team.step_percent == STEP_PERCENT));
    if (!has_rollout)
        memset(team.at_start, 0, sizeof(team.at_start));
    team.judged = next;
    team.is_rolling_out = true;
    release_counts.rollouts++;
}

/* ---- what the team does ---- */

static void
edit_beside(void)
{
    struct files next = team.files;

    if (below(2) == 0)
        next.paths ^= 1u << below(PATHS);
    if (below(4) == 0)
        next.has_testers = !next.has_testers;
    if (below(4) == 0)
        next.is_canary_first = !next.is_canary_first;
    if (below(4) == 0)
        next.timeout_s = 1 + below(60);
    if (below(4) == 0 && !team.has_no_set) /* nothing would prune the former route */
        next.route_name = !next.route_name;
    else if (below(4) == 0 && !team.is_rolling_out &&
             !team.uses_services) /* a Rollout names its subset */
        next.subset_names = !next.subset_names;
    if (restarts_rollout(&next))
        next.subset_names = team.files.subset_names;
    commit("edits something else", next, false);
}

/* The new canary is a version that neither subset has. */
static struct files
next_release(void)
{
    struct files next = team.files;

    if (below(2) == 0)
        next.versions[STABLE] = team.files.versions[CANARY];
    do
        next.versions[CANARY] = below(EMPTY);
    while (next.versions[CANARY] == team.files.versions[STABLE] ||
           next.versions[CANARY] == team.files.versions[CANARY]);
    return next;
}

static struct files
with_other_weights(struct files next)
{
    static const uint32_t weights[] = { 100, 90, 50 };

    next.stable_weight = weights[below(GS_COUNT(weights))];
    next.lists_canary = next.stable_weight < 100 || team.uses_services || below(2) == 0;
    return next;
}

static void
relabel(void)
{
    commit("relabels", below(3) == 0 ? with_other_weights(next_release()) : next_release(), false);
}

static void
fix_stable(void)
{
    struct files next = team.files;

    while (next.versions[STABLE] == team.files.versions[STABLE] ||
           next.versions[STABLE] == team.files.versions[CANARY])
        next.versions[STABLE] = below(EMPTY);
    commit("replaces the stable version", next, false);
}

static void
reweigh(void)
{
    commit("changes the weights", with_other_weights(team.files), false);
}

static void
revert(void)
{
    struct files next = team.former;

    next.route_name = team.files.route_name;
    next.subset_names = team.files.subset_names;
    commit("reverts", next, false);
}

/* The oracles ignore the new rule, and require that the run keeps its weights in all others. */
static void
try_own_weights(void)
{
    struct files next = team.files, former = team.former;

    next.has_own_rule = true;
    commit("adds a rule with other weights", next, false);
    next.has_own_rule = false;
    commit("removes that rule", next, false);
    team.former = former;
}

static void
start_run(bool relabels)
{
    uint32_t now[RELEASES] = { 0 };

    read_weights(now);
    if (team.is_rolling_out || (!relabels && now[team.files.versions[STABLE]] == 0))
        return;
    team.runs++;
    for (uint32_t v = 0; v < RELEASES; v++)
        team.at_start[v] = relabels ? 0 : now[v];
    commit("starts a rollout", relabels ? next_release() : team.files, true);
    if (!team.uses_kubectl)
        sync_with_apply(false);
    read_weights(now);
    expect(team.mesh, now[team.files.versions[CANARY]] == team.step_percent);
    if (team.adds_rules)
        try_own_weights();
}

static void
start_rollout(void)
{
    start_run(below(2) == 0);
}

/* The canary has all requests, so the new run has nothing to release, now or after a later
 * split. */
static void
edit_rollout(void)
{
    uint32_t now[RELEASES] = { 0 };

    read_weights(now);
    if (team.is_rolling_out || team.runs == 0 || now[team.files.versions[CANARY]] < 100)
        return;
    note("edits the Rollout");
    team.runs++;
    team.former.route_name = team.files.route_name;
    team.judged = team.files;
    begin_change(true);
    (team.uses_kubectl ? sync_with_kubectl : sync_with_apply)(true);
    if (!team.uses_kubectl)
        sync_with_apply(false);
    end_change();
}

static void
decide(const char *what, const char *path, const char *body, uint32_t canary_percent)
{
    uint32_t now[RELEASES] = { 0 };

    note(what);
    begin_change(false);
    grant(canary_percent);
    team.is_rolling_out = false;
    expect(team.mesh, post(path, body) == 200);
    end_change();
    read_weights(now);
    expect(team.mesh, memcmp(now, team.granted, sizeof(now)) == 0);
}

static void
end_rollout(void)
{
    const char *body = "{\"service\":\"web\",\"namespace\":\"shop\"}";

    if (team.is_rolling_out && below(3) > 0) {
        decide("promotes", "/api/v1/rollouts/promote", body, 100);
        release_counts.promotions++;
        if (below(3) == 0)
            edit_rollout();
    } else if (team.is_rolling_out) {
        decide("aborts", "/api/v1/rollouts/abort", body, 0);
        release_counts.rollbacks++;
    }
}

static void
split_to(uint32_t percent)
{
    char body[256];

    (void)snprintf(body, sizeof(body),
                   "{\"service\":\"web\",\"namespace\":\"shop\",\"weights\":[{\"subset\":\"%s\","
                   "\"weight\":%u},{\"subset\":\"%s\",\"weight\":%u}]}",
                   month_files_subset(&team.files, STABLE), 100 - percent,
                   month_files_subset(&team.files, CANARY), percent);
    decide("splits", "/api/v1/split", body, percent);
    release_counts.splits++;
}

static void
split(void)
{
    split_to(50 * below(3));
}

/* A pipeline pins the stable version before it starts a run. So the last commit sets the weights
 * that an override has already set. Random deeds rarely come in this order. */
static void
withdraw_a_canary(void)
{
    struct files next = team.files;

    next.stable_weight = 90;
    next.lists_canary = true;
    commit("changes the weights", next, false);
    split_to(0);
    start_run(false);
    next.stable_weight = 100;
    commit("withdraws the canary", next, false);
}

/* The commit changes both the labels and the weights, so kubectl delivers it in halves. Those can
 * do most harm while an override holds. */
static void
release_over_a_split(void)
{
    struct files next;

    if (!is_overridden())
        split();
    do
        next = with_other_weights(next_release());
    while (next.stable_weight == team.files.stable_weight);
    commit("relabels and changes the weights", next, false);
}

static void
commit_pending(const char *what, struct files next)
{
    commit(what, next, false);
    team.judged = next;
    release_counts.pending++;
}

/* One version has a bad image, so the next run cannot start. The team may react, and then corrects
 * the files. */
static void
release_a_bad_image(void)
{
    const char *abort = "/api/v1/rollouts/abort",
               *body = "{\"service\":\"web\",\"namespace\":\"shop\"}";
    enum role bad = below(3) == 0 ? STABLE : CANARY;
    struct files next = next_release();

    next.versions[bad] = EMPTY;
    next.stable_weight = below(2) == 0 ? 90 : 50;
    next.lists_canary = true;
    if (team.uses_services || !restarts_rollout(&next))
        return;
    commit_pending("releases a version without instances", next);
    if (bad == STABLE && post(abort, body) == 200)
        mesh_fail(team.mesh, PATH_EXPECTED, "served: an abort has chosen an empty version");
    for (uint32_t i = below(3); bad == CANARY && i > 0; i--) {
        expect_served();
        if (below(2) == 0)
            decide("aborts", abort, body, 0);
        else
            split_to(0);
        next.versions[STABLE] = (next.versions[STABLE] + 1) % EMPTY;
        commit_pending("replaces the stable version", next);
    }
    if (bad == CANARY)
        expect_served();
    next.versions[bad] = (next.versions[!bad] + 1 + below(EMPTY - 1)) % EMPTY;
    commit("corrects that version", next, false);
    team.former = team.files; /* nobody reverts to the bad image */
}

/* A node reads its configuration when it starts. */
static void
configure(const struct node *n)
{
    if (n == team.vm)
        team.mesh->more_config = NULL;
    else if (team.uses_kubectl)
        cluster_configure(team.mesh, "");
}

static void
replace_machine(void)
{
    struct node *n = any_node();

    note("replaces or restarts a machine");
    begin_change(true);
    configure(n);
    (below(2) == 0 ? whole_replace : whole_restart)(n);
    watch(SETTLE_NS);
    if (team.uses_kubectl)
        cluster_mount_account(n); /* the new machine has an empty disk */
    mesh_until(team.mesh, n->process && process_is_ready(n->process));
    end_change();
}

static void
wait_a_while(void)
{
    note("waits");
    begin_change(true);
    watch(OVERRIDE_UNUSED_MS * MS + SETTLE_NS);
    end_change();
}

/* ---- one month ---- */

static const char *
services(void)
{
    static char text[2048];
    size_t len = (size_t)snprintf(text, sizeof(text),
                                  "- name: web\n  namespace: shop\n  port: 80\n  instances:\n");

    for (unsigned v = 0; v < EMPTY; v++)
        len += (size_t)snprintf(text + len, sizeof(text) - len,
                                "  - { address: '127.0.0.1:910%u', labels: { version: v%u }, "
                                "health: { enabled: false } }\n",
                                v, v);
    for (enum role r = 0; team.uses_services && r < ROLES; r++)
        len += (size_t)snprintf(text + len, sizeof(text) - len,
                                "- { name: web-%s, namespace: shop, port: 80, instances: [{ "
                                "address: '127.0.0.1:920%u', health: { enabled: false } }] }\n",
                                month_files_subset(&team.files, r), r);
    return text;
}

static void
add_vm(struct node *n)
{
    char name[16];

    team.vm = n;
    configure(n);
    whole_restart(n);
    cluster_until(team.mesh,
                  n->process && !process_view(n->process) && process_is_ready(n->process));
    (void)snprintf(name, sizeof(name), "n%u", n->machine->index);
    apiserver_delete(KUBE_NODE, name);
}

static void
month(struct mesh *m)
{
    static void (*const deeds[])(void) = {
        edit_beside,
        edit_beside,
        edit_beside,
        edit_beside,
        relabel,
        relabel,
        reweigh,
        revert,
        start_rollout,
        start_rollout,
        end_rollout,
        end_rollout,
        end_rollout,
        split,
        split,
        replace_machine,
        edit_rollout,
        fix_stable,
        release_over_a_split,
        release_over_a_split,
        release_a_bad_image,
        release_a_bad_image,
    };

    team = (struct team){ .mesh = m,
                          .uses_kubectl = m->setup.seed % 2 == 0,
                          .uses_services = m->setup.seed % 4 == 0,
                          .has_no_set = m->setup.seed % 4 == 1,
                          .adds_rules = m->setup.seed % 3 != 1 };
    team.files = (struct files){ { 0, 1 }, 90, true, .timeout_s = 30 };
    team.former = team.files;
    m->more_services = services();
    converge_within(m, 10 * SECOND);
    whole_publish(m);
    if (team.uses_kubectl) {
        apiserver_init(m);
        cluster_start(m, "");
        cluster_converge_within(m, 20 * SECOND);
    }
    if (team.uses_services && m->setup.seed % 12 != 0)
        add_vm(any_node());
    team.is_changing = team.may_lack_route = true;
    if (team.uses_services)
        apply_services();
    (team.uses_kubectl ? sync_with_kubectl : sync_with_apply)(false);
    end_change();
    for (uint32_t i = 0, wait_at = below(DEEDS); i < DEEDS && !m->failed; i++)
        (i == wait_at ? wait_a_while : deeds[below(GS_COUNT(deeds))])();
    if (!m->failed)
        withdraw_a_canary();
    if (team.uses_kubectl)
        apiserver_fini();
}

struct path_result
month_releases_run(uint64_t seed, FILE *trace)
{
    static const struct scenario_of_path scenario = {
        "month.releases", month, .where = ONLY_EVERYWHERE,
        .setup = { WHOLE, .nodes = NODES, .instances = NODES }
    };

    return path_run(&(struct path_run){ .scenario = &scenario, .place = EVERYWHERE, .seed = seed },
                    trace);
}
