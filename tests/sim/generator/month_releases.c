/* month_releases.c - draws what a team does with its routes, and watches the weights that result.
 *
 * The oracles read the weights from the snapshots of all nodes, by the versions of the instances:
 *
 *   weight   No version ever gets more than the files, an operator or a rollout gave that version.
 *            While a commit is on its way, it may still get what it had before.
 *   kept     A commit that changes no destination, label or weight leaves the weights of every rule
 *            that is not pinned, at every moment. A new rule gets them too. */
#include "tests/sim/generator/month_releases.h"

#include <gossamer/base/buf.h>
#include <gossamer/limits/policy.h>

#include "tests/sim/node/cluster.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"

#define NODES 3
#define RELEASES 6 /* the instances have the versions v0 to v5 */
#define DEEDS 40
#define PATHS 3
#define STEP_PERCENT 20
#define SETTLE_NS (15 * SECOND) /* for a commit to take effect, and an override to be deleted */
#define LOOK_NS (20 * MS)
#define RULES KUBE_POLICY
#define ROUTES (KUBE_POLICY + 1)
#define ROLLOUTS (KUBE_POLICY + 8)

enum role { STABLE, CANARY, ROLES };

struct files {
    /* What a decision is about. With 100, the rules may also lack the canary. */
    uint32_t versions[ROLES], stable_weight;
    bool lists_canary;
    /* All else. */
    uint32_t route_name, subset_names, timeout_s;
    unsigned paths; /* one bit for each rule that stands before the general one */
    bool has_testers, is_canary_first;
};

struct release_counts release_counts;

static struct team {
    struct mesh *mesh;
    bool uses_kubectl;
    struct files files, former; /* the last commit, and the one before it */
    struct files judged;        /* the commit with which the last run started */
    uint32_t runs;
    bool is_rolling_out;
    uint32_t step_percent;       /* of the last run */
    bool has_edited_rollout;     /* that run has never started, so it has no stable version */
    uint32_t granted[RELEASES];  /* in percent, by an operator or a rollout */
    uint32_t before[RELEASES];   /* what each version had before the change that is on its way */
    uint32_t at_start[RELEASES]; /* what each version had when the last rollout started */
    bool must_stay, may_lack_route;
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

static void
read_rule(const struct snapshot *root, const struct route_rule *rule, uint32_t out[RELEASES])
{
    memset(out, 0, RELEASES * sizeof(*out));
    GS_EACH(const struct route_backend, b, rule->backends, rule->backend_count) {
        uint32_t percent = rule->backend_count == 1 ? 100 : 100 * b->weight / rule->weight_total;
        const struct endpoint *e;

        if (b->subset == UINT32_MAX) {
            if (percent > 0)
                mesh_fail(team.mesh, PATH_EXPECTED, "kept: an undefined subset gets requests");
            continue;
        }
        e = snapshot_service(root, b->service)->subsets[b->subset].endpoints[0];
        out[label_version(e->labels, e->label_count).ptr[1] - '0'] += percent;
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
            read_rule(root, &t->rules[i], percents);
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
        read_rule(root, &t->rules[t->rule_count - 1], out);
}

/* A node may learn that a rollout has ended a moment before it learns of the split that has ended
 * it. Meanwhile it has the weights from which the rollout started. */
static void
begin_change(bool must_stay)
{
    read_weights(team.before);
    for (uint32_t v = 0; v < RELEASES && team.is_rolling_out && !must_stay; v++)
        team.before[v] = GS_MAX(team.before[v], team.at_start[v]);
    team.must_stay = must_stay;
}

static void
end_change(void)
{
    watch(SETTLE_NS);
    memset(team.before, 0, sizeof(team.before));
    team.must_stay = team.may_lack_route = false;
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
subset_name(const struct files *f, enum role role)
{
    static const char *const names[][ROLES] = { { "stable", "canary" }, { "blue", "green" } };

    return names[f->subset_names][role];
}

static const char *
route_name(const struct files *f)
{
    return f->route_name == 0 ? "web" : "shop-web";
}

static void
put_subsets(struct gs_buf *out)
{
    const struct files *f = &team.files;

    gs_buf_put_str(out, "\"spec\":{\"host\":\"web\",\"subsets\":[");
    for (enum role r = 0; r < ROLES; r++)
        gs_buf_printf(out, "%s{\"name\":\"%s\",\"labels\":{\"version\":\"v%u\"}}", r > 0 ? "," : "",
                      subset_name(f, r), f->versions[r]);
    gs_buf_put_str(out, "]}");
}

static void
put_destinations(struct gs_buf *out)
{
    const struct files *f = &team.files;

    gs_buf_put_str(out, "\"route\":[");
    for (uint32_t i = 0; i < 1u + f->lists_canary; i++) {
        enum role r = f->lists_canary && f->is_canary_first ? CANARY - i : i;

        gs_buf_printf(out, "%s{\"destination\":{\"host\":\"web\",\"subset\":\"%s\"},\"weight\":%u}",
                      i > 0 ? "," : "", subset_name(f, r),
                      r == STABLE ? f->stable_weight : 100 - f->stable_weight);
    }
    gs_buf_put_str(out, "]}");
}

static void
put_route(struct gs_buf *out)
{
    const struct files *f = &team.files;

    gs_buf_put_str(out, "\"spec\":{\"hosts\":[\"web\"],\"http\":[");
    if (f->has_testers)
        gs_buf_printf(out,
                      "{\"name\":\"testers\",\"match\":[{\"headers\":{\"x\":{\"exact\":\"y\"}}}],"
                      "\"route\":[{\"destination\":{\"host\":\"web\",\"subset\":\"%s\"}}]},",
                      subset_name(f, STABLE));
    for (unsigned i = 0; i < PATHS; i++) {
        if (!(f->paths >> i & 1))
            continue;
        gs_buf_printf(out, "{\"name\":\"path%u\",\"match\":[{\"uri\":{\"prefix\":\"/%u\"}}],", i,
                      i);
        put_destinations(out);
        gs_buf_put_str(out, ",");
    }
    gs_buf_printf(out, "{\"name\":\"rest\",\"timeout\":\"%us\",", f->timeout_s);
    put_destinations(out);
    gs_buf_put_str(out, "]}");
}

static void
put_rollout(struct gs_buf *out)
{
    /* On Kubernetes, only a new spec starts a new run. */
    gs_buf_printf(out,
                  "\"spec\":{\"host\":\"web\",\"to\":\"%s\",\"steps\":[%d],\"stepTime\":\"%um\"}",
                  subset_name(&team.files, CANARY), STEP_PERCENT, team.runs);
}

static void
put_document(struct gs_buf *out, const char *group, const char *kind, const char *name,
             void (*put_spec)(struct gs_buf *))
{
    gs_buf_printf(out,
                  "---\n{\"apiVersion\":\"%s/v1\",\"kind\":\"%s\","
                  "\"metadata\":{\"name\":\"%s\",\"namespace\":\"shop\"},",
                  group, kind, name);
    put_spec(out);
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

static void
sync_with_apply(bool has_rollout)
{
    GS_BUF_LOCAL(text, 8192);

    put_document(&text, "networking.istio.io", "DestinationRule", "web", put_subsets);
    put_document(&text, "networking.istio.io", "VirtualService", route_name(&team.files),
                 put_route);
    if (has_rollout)
        put_document(&text, "gossamer.dev", "Rollout", "web", put_rollout);
    /* A Rollout stays in the mesh when it leaves the files, because it is in no set then. */
    if (post(has_rollout ? "/api/v1/apply" : "/api/v1/apply?applyset=git&prune=true",
             gs_buf_cstr(&text)) != 200)
        mesh_fail(team.mesh, PATH_EXPECTED, "a commit was refused: %s", operator_response());
}

/* kubectl leaves an object alone that has not changed. */
static void
kubectl_apply(unsigned kind, const char *name, void (*put_spec)(struct gs_buf *))
{
    const struct api_version *present = apiserver_find(kind, name);
    GS_BUF_LOCAL(text, 8192);

    put_spec(&text);
    if (!present || !strstr(present->text, gs_buf_cstr(&text)))
        apiserver_put(kind, name, "", gs_buf_cstr(&text));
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

        if (object == 0)
            kubectl_apply(RULES, "web", put_subsets);
        else if (object == 1)
            kubectl_apply(ROUTES, name, put_route);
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
 * two of them, the old weights can meet the new labels, or the other way round. */
static void
allow_half_a_commit(const struct files *next)
{
    struct files halves[] = { team.files, *next };

    halves[0].stable_weight = next->stable_weight;
    halves[1].stable_weight = team.files.stable_weight;
    for (uint32_t v = 0; v < RELEASES; v++) {
        GS_EACH(const struct files, f, halves, GS_COUNT(halves))
            team.before[v] = GS_MAX(team.before[v], percent_in_files(f, v));
    }
}

static bool
is_overridden(void)
{
    struct model_object o;

    return model_find_object(process_model(team.mesh->nodes[0].process), POLICY_VIRTUAL_SERVICE,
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
            (next->versions[STABLE] != team.judged.versions[STABLE] && !team.has_edited_rollout));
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
    bool keeps = keeps_decision(&next), starts = has_rollout || restarts_rollout(&next);
    /* A rollout goes on if the weights are only written in another way, or were so by a split. */
    bool may_go_on = !keeps && team.is_rolling_out &&
                     memcmp(next.versions, team.files.versions, sizeof(next.versions)) == 0;
    uint32_t now[RELEASES] = { 0 };

    begin_change(keeps && !starts);
    if (!keeps && team.uses_kubectl && !is_overridden())
        allow_half_a_commit(&next);
    release_counts.commits++;
    release_counts.harmless += keeps && (is_overridden() || team.is_rolling_out);
    if (!keeps && !may_go_on)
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
    if (may_go_on && now[next.versions[CANARY]] != team.step_percent)
        forget_decision();
    if (!starts)
        return;
    team.step_percent = now[next.versions[CANARY]];
    /* If the Rollout arrives well before the labels, those start the run. */
    expect(team.mesh, team.step_percent == first_percent(&next) ||
                          (has_rollout && team.step_percent == STEP_PERCENT));
    if (!has_rollout)
        memset(team.at_start, 0, sizeof(team.at_start));
    team.judged = next;
    team.has_edited_rollout = false;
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
    if (below(4) == 0)
        next.route_name = !next.route_name;
    else if (below(4) == 0 && !team.is_rolling_out) /* a Rollout names its subset */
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
        next.versions[CANARY] = below(RELEASES);
    while (next.versions[CANARY] == team.files.versions[STABLE] ||
           next.versions[CANARY] == team.files.versions[CANARY]);
    return next;
}

static struct files
with_other_weights(struct files next)
{
    static const uint32_t weights[] = { 100, 90, 50 };

    next.stable_weight = weights[below(GS_COUNT(weights))];
    next.lists_canary = next.stable_weight < 100 || below(2) == 0;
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
        next.versions[STABLE] = below(RELEASES);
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

static void
start_rollout(void)
{
    uint32_t now[RELEASES] = { 0 };
    bool relabels = below(2) == 0;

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
    team.has_edited_rollout = true;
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
    } else if (team.is_rolling_out) {
        decide("aborts", "/api/v1/rollouts/abort", body, 0);
        release_counts.rollbacks++;
    }
}

static void
split(void)
{
    uint32_t percent = 50 * below(3);
    char body[256];

    (void)snprintf(body, sizeof(body),
                   "{\"service\":\"web\",\"namespace\":\"shop\",\"weights\":[{\"subset\":\"%s\","
                   "\"weight\":%u},{\"subset\":\"%s\",\"weight\":%u}]}",
                   subset_name(&team.files, STABLE), 100 - percent,
                   subset_name(&team.files, CANARY), percent);
    decide("splits", "/api/v1/split", body, percent);
    release_counts.splits++;
}

static void
replace_machine(void)
{
    struct node *n = any_node();

    note("replaces or restarts a machine");
    begin_change(true);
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
    static char text[1024];
    size_t len = (size_t)snprintf(text, sizeof(text),
                                  "- name: web\n  namespace: shop\n  port: 80\n  instances:\n");

    for (unsigned v = 0; v < RELEASES; v++)
        len += (size_t)snprintf(text + len, sizeof(text) - len,
                                "  - { address: '127.0.0.1:910%u', labels: { version: v%u }, "
                                "health: { enabled: false } }\n",
                                v, v);
    return text;
}

static void
month(struct mesh *m)
{
    static void (*const deeds[])(void) = {
        edit_beside, edit_beside, edit_beside,   edit_beside,     relabel,      relabel,
        reweigh,     revert,      start_rollout, start_rollout,   end_rollout,  end_rollout,
        end_rollout, split,       split,         replace_machine, edit_rollout, fix_stable,
    };

    team = (struct team){ .mesh = m, .uses_kubectl = m->setup.seed % 2 == 0 };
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
    team.may_lack_route = true;
    (team.uses_kubectl ? sync_with_kubectl : sync_with_apply)(false);
    end_change();
    for (uint32_t i = 0, wait_at = below(DEEDS); i < DEEDS && !m->failed; i++)
        (i == wait_at ? wait_a_while : deeds[below(GS_COUNT(deeds))])();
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
