/* rollout_changes.c - rollouts whose canary gets other instances or other labels. The mesh is that
 * of rollouts.c. */
#include <stdio.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/rollouts.h"

#define BY_COMMAND ROLLOUT("tools, annotations: { gossamer.dev/generated: 'true' }", "")
#define ONE_STEP                                                                                   \
    "apiVersion: gossamer.dev/v1\nkind: Rollout\nmetadata: { name: tools }\n"                      \
    "spec: { host: tools, to: v2, steps: [50], stepTime: 40s }\n"

/* Only these nodes run a canary. Those that start one now give it the template, as a pod has. */
static void
run_canaries(struct mesh *m, unsigned nodes, const char *template)
{
    for (uint32_t i = NODES; i < m->instance_count; i++) {
        if (!m->instances[i].listed)
            m->instances[i].template = template;
    }
    keep_instances(m, 2, nodes);
    mesh_run(m, 3 * SECOND);
}

static struct instance *
canary_on(struct mesh *m, uint32_t node)
{
    struct instance *at = &m->instances[NODES];

    while (at->machine->index != node)
        at++;
    return at;
}

/* The only canary is on node 4. It gets enough requests in the first 20 s of the only step, and
 * then the callers fall silent. */
static void
judge_one_canary(struct mesh *m, const char *template)
{
    converge_within(m, 10 * SECOND);
    run_canaries(m, 0, NULL);
    run_canaries(m, 0x10, template);
    start_rollout(m, ONE_STEP);
    start_traffic(m, ALL);
    mesh_run(m, 20 * SECOND);
    stop_traffic(m);
}

static bool
is_promoted_after(struct mesh *m, uint64_t seconds)
{
    mesh_run(m, seconds * SECOND);
    return are_all(m, ALL, "promoted");
}

/* No process that has seen the replacement is left, so only the history can show it. */
static void
a_replaced_canary_is_judged_again(struct mesh *m)
{
    judge_one_canary(m, m->setup.seed % 2 ? "a" : NULL);
    run_canaries(m, 0x08, m->setup.seed % 2 ? "b" : NULL);
    for (uint32_t i = 0; i < NODES; i++) {
        whole_restart(&m->nodes[i]);
        mesh_run(m, 3 * SECOND);
    }
    expect(m, !is_promoted_after(m, 60));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/rollouts"), "finished 0 of the 100"));
    start_traffic(m, ALL);
    expect(m, is_promoted_after(m, 20));
    stop_traffic(m);
}

/* A pod moves to another node, or an instance without a template gets a second one beside it. */
static void
moving_and_scaling_delay_no_step(struct mesh *m)
{
    const char *template = m->setup.seed % 2 ? "a" : NULL;

    judge_one_canary(m, template);
    run_canaries(m, template ? 0x08 : 0x18, template);
    expect(m, is_promoted_after(m, 24));
}

/* The new pod has its 100 requests long before its own 40 s are over. */
static void
a_rolling_update_gets_a_whole_step(struct mesh *m)
{
    judge_one_canary(m, "a");
    run_canaries(m, 0x18, "b");
    start_traffic(m, ALL);
    run_canaries(m, 0x08, "b");
    expect(m, !is_promoted_after(m, 29));
    expect(m, is_promoted_after(m, 15));
    stop_traffic(m);
}

/* The new pod is broken. It is either not ready, or the old pod hides its failures. */
static void
a_step_waits_for_a_rolling_update(struct mesh *m)
{
    struct instance *new_pod = canary_on(m, 3);

    judge_one_canary(m, "a");
    instance_listen(new_pod, m->setup.seed % 2);
    run_canaries(m, 0x18, "b");
    expect(m, !is_promoted_after(m, 60));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/rollouts"), "v2 is being updated"));
    set_mood(m, 2, "503");
    instance_listen(new_pod, true);
    run_canaries(m, 0x08, "b");
    start_traffic(m, ALL);
    mesh_until(m, are_all(m, ALL, "rolled-back"));
    stop_traffic(m);
}

/* The canary returns at the same address and with the same labels, perhaps with another build. */
static void
a_restarted_canary_is_judged_again(struct mesh *m)
{
    judge_one_canary(m, NULL);
    instance_listen(canary_on(m, 4), false);
    mesh_run(m, 3 * SECOND);
    instance_listen(canary_on(m, 4), true);
    expect(m, !is_promoted_after(m, 40));
    start_traffic(m, ALL);
    expect(m, is_promoted_after(m, 20));
    stop_traffic(m);
}

/* Gives the subsets v1 and v2 of a DestinationRule these labels. */
static void
relabel(struct mesh *m, const char *rule, const char *stable, const char *canary)
{
    char text[512];

    (void)snprintf(text, sizeof(text),
                   "apiVersion: networking.istio.io/v1\nkind: DestinationRule\n"
                   "metadata: { name: %s }\nspec:\n  host: tools\n  subsets:\n"
                   "  - { name: v1, labels: { %s } }\n  - { name: v2, labels: { %s } }\n",
                   rule, stable, canary);
    expect(m, post(m, 0, "/api/v1/apply?force=true", text) == 200);
}

/* A run that creates its own subsets starts without labels, like one of an older build. */
static void
a_run_gets_the_labels_that_it_lacks(struct mesh *m)
{
    start_rollout(m, BY_COMMAND);
    mesh_run(m, 5 * SECOND);
    relabel(m, "tools-versions", "version: v2", "version: v1");
    mesh_run(m, 15 * SECOND);
    expect(m, are_all(m, ALL, "ended"));
}

/* The Rollout never changes. Its runs are promoted, aborted, aborted before their start, replaced
 * while they run, and rolled back. */
static void
new_labels_start_the_next_run(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(90, 10)) == 200);
    start_rollout(m, ROLLOUT("tools", ""));
    expect(m, COMMAND(m, 0, "promote") == 200);
    relabel(m, "tools", "version: v2", "version: v1");
    mesh_until(m, are_all(m, ALL, "running"));
    expect(m, COMMAND(m, 1, "abort") == 200);
    whole_restart(&m->nodes[0]);
    mesh_run(m, 15 * SECOND);
    relabel(m, "tools", "version: v2", "version: v2");
    mesh_run(m, 15 * SECOND);
    expect(m, are_all(m, ALL, "rolled-back"));
    relabel(m, "tools", "version: v2", "version: v3");
    mesh_until(m, are_all(m, ALL, "pending"));
    expect(m, COMMAND(m, 2, "abort") == 200);
    mesh_until(m, are_all(m, ALL, "ended"));
    relabel(m, "tools", "version: v2", "version: v1");
    mesh_until(m, are_all(m, ALL, "running"));
    relabel(m, "tools", "version: v1", "version: v2");
    set_mood(m, 2, "503");
    start_traffic(m, ALL);
    mesh_until(m, are_all(m, ALL, "rolled-back"));
    stop_traffic(m);
    expect_version(m, 1);
}

static void
a_command_starts_only_one_run(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(90, 10)) == 200);
    start_rollout(m, BY_COMMAND);
    expect(m, COMMAND(m, 0, "promote") == 200);
    relabel(m, "tools", "version: v2", "version: v1");
    expect(m, is_promoted_after(m, 15));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/rollouts"), "\"outdated\":true"));
}

static void
renaming_the_canary_ends_the_run(struct mesh *m)
{
    char text[1024];

    (void)snprintf(text, sizeof(text), "%s", whole_split(90, 10));
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], text) == 200);
    start_rollout(m, ROLLOUT("tools", ""));
    *strstr(text, "v2, labels") = *strstr(text, "v2 }, weight") = 'w';
    expect(m, apply(&m->nodes[0], text) == 200);
    mesh_until(m, are_all(m, ALL, "ended"));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/rollouts"), "has renamed or deleted"));
}

static void
promote_over_a_route(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(90, 10)) == 200);
    start_rollout(m, ROLLOUT("tools", ""));
    expect(m, COMMAND(m, 0, "promote") == 200);
    mesh_until(m, are_all(m, ALL, "promoted"));
}

#define SPLIT(m, version)                                                                          \
    post(m, 0, "/api/v1/split",                                                                    \
         "{\"service\":\"tools\",\"weights\":[{\"subset\":\"" version "\",\"weight\":100}]}")

/* An edit of the Rollout makes a run pending. The operator then goes back to v1: with a split that
 * is faster than the deciding node, or later with other weights in the file. */
static void
an_edited_rollout_undoes_no_rollback(struct mesh *m)
{
    char text[2048];

    promote_over_a_route(m);
    (void)snprintf(text, sizeof(text), "%s---\n" ONE_STEP, whole_split(90, 10));
    expect(m, apply(&m->nodes[0], text) == 200);
    if (m->setup.seed % 2) {
        expect(m, SPLIT(m, "v1") == 200);
    } else {
        mesh_run(m, 10 * SECOND);
        expect(m, apply(&m->nodes[0], whole_split(100, 0)) == 200);
    }
    mesh_run(m, 15 * SECOND);
    expect(m, are_all(m, ALL, "ended"));
    relabel(m, "tools", "version: v2", "version: v1");
    mesh_until(m, are_all(m, ALL, "running"));
}

/* The first run has enough good requests for a promotion. Its spec returns after another one, and
 * with it the run's id, but nobody calls the service any more. */
static void
a_spec_that_returns_inherits_no_counts(struct mesh *m)
{
    judge_one_canary(m, "a");
    expect(m, COMMAND(m, 0, "abort") == 200);
    start_rollout(m, ROLLOUT("tools", ""));
    expect(m, COMMAND(m, 0, "abort") == 200);
    mesh_run(m, 10 * SECOND);
    start_rollout(m, ONE_STEP);
    mesh_run(m, 60 * SECOND);
    expect(m, are_all(m, ALL, "running"));
}

#define AGAIN(name) ROLLOUT(name ", annotations: { gossamer.dev/run: '2' }", "")

/* The operator repeats a run by hand, and the next sync from git removes that annotation. */
static void
a_removed_annotation_starts_no_run(struct mesh *m)
{
    promote_over_a_route(m);
    expect(m, SPLIT(m, "v1") == 200);
    start_rollout(m, AGAIN("tools"));
    mesh_run(m, 10 * SECOND);
    if (m->setup.seed % 2)
        expect(m, apply(&m->nodes[0], ROLLOUT("tools", "")) == 200);
    expect(m, COMMAND(m, 0, "abort") == 200);
    expect(m, apply(&m->nodes[0], ROLLOUT("tools", "")) == 200);
    mesh_run(m, 15 * SECOND);
    expect(m, are_all(m, ALL, "rolled-back"));
    start_rollout(m, ONE_STEP);
}

/* The Rollout under its former name is deleted first, or stays. The new one still judges the next
 * release, or the same one on request. */
static void
a_renamed_rollout_undoes_no_rollback(struct mesh *m)
{
    promote_over_a_route(m);
    expect(m, SPLIT(m, "v1") == 200);
    mesh_run(m, 30 * SECOND); /* an idle decider looks at a new Rollout at once */
    if (m->setup.seed % 2)
        expect(m, post(m, 0, "/api/v1/delete", ROLLOUT("tools", "")) == 200);
    expect(m, apply(&m->nodes[0], ROLLOUT("renamed", "")) == 200);
    mesh_run(m, 15 * SECOND);
    expect(m, are_all(m, ALL, "ended"));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/rollouts"), "had already decided"));
    if (m->setup.seed % 2)
        relabel(m, "tools", "version: v2", "version: v1");
    else
        expect(m, apply(&m->nodes[0], AGAIN("renamed")) == 200);
    mesh_until(m, are_all(m, ALL, "running"));
}

/* The route gives the canary 10 %, and the steps are 20 % and 50 %. */
static void
the_next_run_begins_with_the_routes_weight(struct mesh *m)
{
    promote_over_a_route(m);
    relabel(m, "tools", "version: v2", "version: v1");
    mesh_until(m, are_all(m, ALL, "running"));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/rollouts"), "\"steps\":[10,20,50]"));
    start_traffic(m, ALL);
    mesh_run(m, 150 * SECOND);
    stop_traffic(m);
    expect(m, are_all(m, ALL, "promoted"));
}

/* The commit in between starts no run, because its canary has no instance, or is the stable version
 * too. But it ends the promotion. */
static void
a_reverted_canary_is_judged_again(struct mesh *m)
{
    promote_over_a_route(m);
    relabel(m, "tools", "version: v1", m->setup.seed % 2 ? "version: v9" : "version: v1");
    mesh_run(m, 10 * SECOND);
    relabel(m, "tools", "version: v1", "version: v2");
    mesh_until(m, are_all(m, ALL, "running"));
}

/* The next canary has no instance, so its run is pending while the route gives it 10 %. */
static void
a_pending_canary_fails_no_request(struct mesh *m)
{
    promote_over_a_route(m);
    relabel(m, "tools", "version: v1", "version: v9");
    mesh_run(m, 5 * SECOND);
    expect(m, are_all(m, ALL, "pending"));
    for (int i = 0; i < 60; i++)
        expect(m, ask(m, &(struct ask){ .node = &m->nodes[1] })->status == 200);
    expect(m, (m->setup.seed % 2 ? COMMAND(m, 0, "abort") : SPLIT(m, "v1")) == 200);
    mesh_run(m, 5 * SECOND);
    expect(m, are_all(m, ALL, "ended"));
    for (int i = 0; i < 60; i++)
        expect(m, ask(m, &(struct ask){ .node = &m->nodes[1] })->status == 200);
}

/* The next stable version has no instance, so only the canary can respond. */
static void
a_pending_run_is_aborted_only_to_a_healthy_version(struct mesh *m)
{
    promote_over_a_route(m);
    relabel(m, "tools", "version: v9", "version: v2");
    mesh_until(m, are_all(m, ALL, "pending"));
    expect(m, COMMAND(m, 0, "abort") == 422);
    expect(m, strstr(operator_response(), "version v1 has no healthy instance"));
    expect(m, post(m, 0, "/api/v1/rollouts/abort?force=true", "{\"service\":\"tools\"}") == 200);
    mesh_until(m, are_all(m, ALL, "ended"));
}

#define WEIGHTS(stable, canary)                                                                    \
    "route: [{ destination: { host: tools, subset: v1 }, weight: " #stable " }, "                  \
    "{ destination: { host: tools, subset: v2 }, weight: " #canary " }]"

/* The stable version stands in for the canary only until the run ends. */
static void
an_abort_covers_rules_with_different_weights(struct mesh *m)
{
    promote_over_a_route(m);
    relabel(m, "tools", "version: v1", "version: v9");
    expect(m, post(m, 0, "/api/v1/apply?force=true",
                   "apiVersion: networking.istio.io/v1\nkind: VirtualService\n"
                   "metadata: { name: tools }\nspec:\n  hosts: [tools]\n  http:\n"
                   "  - { match: [{ uri: { prefix: /other } }], " WEIGHTS(
                       80, 20) " }\n"
                               "  - { " WEIGHTS(50, 50) " }\n") == 200);
    mesh_until(m, are_all(m, ALL, "pending"));
    expect(m, (m->setup.seed % 2 ? COMMAND(m, 0, "abort") : SPLIT(m, "v1")) == 200);
    mesh_run(m, 5 * SECOND);
    expect(m, are_all(m, ALL, "ended"));
    for (int i = 0; i < 20; i++)
        expect(m, ask(m, &(struct ask){ .node = &m->nodes[1] })->status == 200);
}

#define DOTTED(labels)                                                                             \
    "apiVersion: networking.istio.io/v1\nkind: DestinationRule\nmetadata: { name: tools }\n"       \
    "spec: { host: tools, subsets: [{ name: v1, labels: { version: v1 } }, "                       \
    "{ name: v1-2, labels: { " labels " } }] }\n---\n"                                             \
    "apiVersion: networking.istio.io/v1\nkind: VirtualService\nmetadata: { name: tools }\n"        \
    "spec: { hosts: [tools], http: [{ route: ["                                                    \
    "{ destination: { host: tools, subset: v1 }, weight: 50 }, "                                   \
    "{ destination: { host: tools, subset: v1-2 }, weight: 50 }] }] }\n"
#define TO_DOTTED                                                                                  \
    "apiVersion: gossamer.dev/v1\nkind: Rollout\nmetadata: { name: tools }\n"                      \
    "spec: { host: tools, to: v1.2 }\n"

/* `to: v1.2` means the subset v1-2. */
static void
a_version_with_a_dot_gets_a_stand_in(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], DOTTED("version: v2")) == 200);
    start_rollout(m, TO_DOTTED);
    expect(m, post(m, 0, "/api/v1/apply?force=true", DOTTED("version: v9")) == 200);
    mesh_run(m, 5 * SECOND);
    expect(m, are_all(m, ALL, "pending"));
    for (int i = 0; i < 20; i++)
        expect(m, ask(m, &(struct ask){ .node = &m->nodes[1] })->status == 200);
    expect(m, post(m, 0, "/api/v1/apply?force=true", DOTTED("")) == 200);
    mesh_until(m, are_all(m, ALL, "running"));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/rollouts"), "being judged"));
}

/* The new stable version ends the split, so the route gives the canary its 10 % again. */
static void
a_hotfix_follows_the_split_of_a_pending_run(struct mesh *m)
{
    promote_over_a_route(m);
    relabel(m, "tools", "version: v1", "version: v9");
    mesh_until(m, are_all(m, ALL, "pending"));
    expect(m, SPLIT(m, "v1") == 200);
    mesh_until(m, are_all(m, ALL, "ended"));
    relabel(m, "tools", "version: v2", "version: v9");
    mesh_run(m, 5 * SECOND);
    expect(m, are_all(m, ALL, "pending"));
}

static bool
warns(const char *text)
{
    return strstr(operator_response(), text) != NULL;
}

static void
a_canary_without_a_version_gets_a_warning(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(90, 10)) == 200);
    expect(m, post(m, 0, "/api/v1/apply?dry_run=true", ONE_STEP) == 200 && !warns("being judged"));
    relabel(m, "tools", "version: v1", "");
    expect(m, post(m, 0, "/api/v1/apply?dry_run=true", ONE_STEP) == 200 && warns("being judged"));
    start_rollout(m, ONE_STEP);
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/rollouts"), "being judged"));
}

static void
a_split_names_the_other_routes_that_move(struct mesh *m)
{
    char text[1024];

    promote_over_a_route(m);
    (void)snprintf(text, sizeof(text), "%s", strstr(whole_split(90, 10), "---"));
    memcpy(strstr(text, "name: tools"), "name: other", strlen("name: other"));
    memcpy(strstr(text, "[tools]"), "[other]", strlen("[other]"));
    expect(m, apply(&m->nodes[0], text) == 200);
    expect(m, SPLIT(m, "v1") == 200 && warns("same rule in VirtualService default/other"));
    expect(m, SPLIT(m, "v1") == 200 && !warns("same rule in"));
}

static void
adding_a_port_warns_of_the_version_that_returns(struct mesh *m)
{
    promote_over_a_route(m);
    expect(
        m,
        post(
            m, 0, "/api/v1/apply",
            "apiVersion: networking.istio.io/v1\nkind: VirtualService\n"
            "metadata: { name: tools }\nspec:\n  hosts: [tools]\n  http:\n  - route:\n"
            "    - { destination: { host: tools, port: { number: 80 }, subset: v1 }, weight: 90 }\n"
            "    - { destination: { host: tools, port: { number: 80 }, subset: v2 }, weight: 10 "
            "}\n") == 200);
    expect(m, warns("v1 gets requests again"));
}

#define ROUTE(rules)                                                                               \
    "apiVersion: networking.istio.io/v1\nkind: VirtualService\nmetadata: { name: tools }\n"        \
    "spec: { hosts: [tools], http: [" rules "] }\n"
#define RULE(match, stable, canary) "{ " match WEIGHTS(stable, canary) " }, "
#define FOR_PATH(path) "match: [{ uri: { prefix: " path " } }], "
#define FOR_TESTERS "match: [{ headers: { x-tester: { exact: a } } }], "
#define ENDS "this ends the rollout of tools to v2"

static void
a_new_rule_ends_no_run(struct mesh *m)
{
    static const char *const routes[] = {
        ROUTE(RULE(FOR_PATH("/admin"), 100, 0) RULE("", 90, 10)),
        ROUTE(RULE(FOR_PATH("/"), 90, 10) RULE(FOR_PATH("/admin"), 50, 50)),
        ROUTE(RULE("match: [{ port: 9999 }], ", 50, 50) RULE("", 90, 10)),
        ROUTE(RULE("", 90, 10) RULE("", 50, 50)),
        ROUTE(RULE(FOR_TESTERS, 0, 100) RULE("", 90, 10)),
    };

    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(90, 10)) == 200);
    start_rollout(m, ONE_STEP);
    for (size_t i = 0; i < GS_COUNT(routes); i++) {
        expect(m, post(m, 0, "/api/v1/apply", routes[i]) == 200 && !warns(ENDS));
        mesh_run(m, 15 * SECOND);
        expect(m, are_all(m, ALL, "running"));
    }
    set_mood(m, 2, "503");
    start_traffic(m, ALL);
    mesh_run(m, 20 * SECOND);
    expect(m, are_all(m, ALL, "rolled-back"));
    stop_traffic(m);
    expect_version(m, 1);
}

/* In two of these, the run could still steer the rule for /api. */
static void
a_change_that_ends_a_run_gets_a_warning(struct mesh *m)
{
    static const char *const routes[] = {
        ROUTE(RULE("", 80, 20)),
        ROUTE(RULE(FOR_PATH("/api"), 90, 10) RULE("", 80, 20)),
        ROUTE(RULE(FOR_PATH("/api"), 90, 10) RULE(FOR_PATH("/"), 80, 20)),
        ROUTE("{ route: [{ destination: { host: tools, subset: v1 } }] }"),
    };
    const char *route = routes[m->setup.seed % GS_COUNT(routes)];
    char text[1024];

    (void)snprintf(text, sizeof(text), "%s", whole_split(90, 10));
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], text) == 200);
    start_rollout(m, ONE_STEP);
    expect(m, post(m, 0, "/api/v1/apply", text) == 200 && !warns(ENDS));
    expect(m, post(m, 0, "/api/v1/delete?dry_run=true", ONE_STEP) == 200 && warns(ENDS));
    expect(m, post(m, 0, "/api/v1/delete?dry_run=true", route) == 200 && warns(ENDS));
    strstr(text, "version: v2")[strlen("version: v")] = '1';
    expect(m, post(m, 0, "/api/v1/apply?dry_run=true", text) == 200 && warns(ENDS));
    expect(m, post(m, 0, "/api/v1/apply", route) == 200 && warns(ENDS));
    expect(m, !warns("a Rollout overrides its weights"));
    mesh_run(m, 15 * SECOND);
    expect(m, are_all(m, ALL, "ended"));
}

#define ONLY_V1(match) "{ " match "route: [{ destination: { host: tools, subset: v1 } }] }, "
#define API FOR_PATH("/api")
#define REPORT FOR_PATH("/report")

static void
expect_end_by(struct mesh *m, const char *path, const char *route)
{
    expect(m, post(m, 0, path, route) == 200 && warns(ENDS));
    mesh_run(m, 15 * SECOND);
    expect(m, are_all(m, ALL, "ended"));
}

/* The run starts from 100/0, which a split or the start itself has put over the file's 90/10. So
 * the last commit changes no weight that is in effect. */
static void
a_file_that_drops_the_canary_ends_the_run(struct mesh *m)
{
    const char *path = m->setup.seed % 2 ? "/api/v1/apply?applyset=git" : "/api/v1/apply";
    bool has_testers = m->setup.seed / 2 % 2;
    const char *route =
        has_testers ? ROUTE(RULE(FOR_TESTERS, 0, 100) RULE("", 90, 10)) : ROUTE(RULE("", 90, 10));

    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(90, 10)) == 200);
    expect(m, post(m, 0, path, route) == 200);
    expect(m, has_testers || SPLIT(m, "v1") == 200);
    start_rollout(m, ONE_STEP);
    expect(m, post(m, 0, path, route) == 200 && !warns(ENDS));
    mesh_run(m, 10 * SECOND);
    expect(m, are_all(m, ALL, "running"));
    expect_end_by(m, path,
                  has_testers ? ROUTE(RULE(FOR_TESTERS, 0, 100) RULE("", 100, 0))
                              : ROUTE(RULE("", 100, 0)));
    expect_version(m, 1);
}

/* The run could go on in the other rule, but its promotion would move the edited one too. In the
 * last case, the edited rule is younger than the run. */
static void
a_rule_that_drops_the_canary_ends_the_run(struct mesh *m)
{
    static const char *const routes[][3] = {
        { ROUTE(RULE(REPORT, 90, 10) RULE("", 90, 10)), NULL,
          ROUTE(RULE(REPORT, 90, 10) ONLY_V1("")) },
        { ROUTE(RULE(REPORT, 90, 10) RULE(API, 90, 10)), NULL,
          ROUTE(RULE(REPORT, 90, 10) RULE(API, 100, 0)) },
        { ROUTE(RULE("", 90, 10)), ROUTE(RULE(API, 90, 10) RULE("", 90, 10)),
          ROUTE(ONLY_V1(API) RULE("", 90, 10)) },
    };
    const char *const *route = routes[m->setup.seed % GS_COUNT(routes)];

    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], whole_split(90, 10)) == 200);
    expect(m, apply(&m->nodes[0], route[0]) == 200);
    start_rollout(m, ONE_STEP);
    if (route[1]) {
        expect(m, post(m, 0, "/api/v1/apply", route[1]) == 200 && !warns(ENDS));
        mesh_run(m, 10 * SECOND);
    }
    expect_end_by(m, "/api/v1/apply", route[2]);
}

static void
deleting_the_route_warns_of_the_version_that_returns(struct mesh *m)
{
    promote_over_a_route(m);
    expect(m, post(m, 0, "/api/v1/delete", ROUTE(RULE("", 90, 10))) == 200);
    expect(m, warns("v1 gets requests again"));
}

/* Neither the file's 100/0 nor a generated route needs an override for the rollback. */
static void
deleting_the_route_warns_of_a_rolled_back_version(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m,
           (m->setup.seed % 2 ? apply(&m->nodes[0], whole_split(100, 0)) : SPLIT(m, "v1")) == 200);
    start_rollout(m, BY_COMMAND);
    expect(m, COMMAND(m, 0, "abort") == 200);
    mesh_run(m, 5 * SECOND);
    expect(m, post(m, 0, "/api/v1/delete", ROUTE(RULE("", 100, 0))) == 200);
    expect(m, warns("v2 gets requests again"));
}

const struct scenario_of_path rollout_change_scenarios[] = {
    { "rollout.a_replaced_canary_is_judged_again", a_replaced_canary_is_judged_again, FIVE,
      .seeds = 2 },
    { "rollout.moving_and_scaling_delay_no_step", moving_and_scaling_delay_no_step, FIVE,
      .seeds = 2 },
    { "rollout.a_rolling_update_gets_a_whole_step", a_rolling_update_gets_a_whole_step, FIVE },
    { "rollout.a_step_waits_for_a_rolling_update", a_step_waits_for_a_rolling_update, FIVE,
      .seeds = 2 },
    { "rollout.a_restarted_canary_is_judged_again", a_restarted_canary_is_judged_again, FIVE },
    { "rollout.a_run_gets_the_labels_that_it_lacks", a_run_gets_the_labels_that_it_lacks, FIVE },
    { "rollout.new_labels_start_the_next_run", new_labels_start_the_next_run, FIVE },
    { "rollout.a_command_starts_only_one_run", a_command_starts_only_one_run, FIVE },
    { "rollout.renaming_the_canary_ends_the_run", renaming_the_canary_ends_the_run, FIVE },
    { "rollout.an_edited_rollout_undoes_no_rollback", an_edited_rollout_undoes_no_rollback, FIVE,
      .seeds = 2 },
    { "rollout.a_spec_that_returns_inherits_no_counts", a_spec_that_returns_inherits_no_counts,
      FIVE },
    { "rollout.a_removed_annotation_starts_no_run", a_removed_annotation_starts_no_run, FIVE,
      .seeds = 2 },
    { "rollout.a_renamed_rollout_undoes_no_rollback", a_renamed_rollout_undoes_no_rollback, FIVE,
      .seeds = 4 },
    { "rollout.the_next_run_begins_with_the_routes_weight",
      the_next_run_begins_with_the_routes_weight, FIVE },
    { "rollout.a_reverted_canary_is_judged_again", a_reverted_canary_is_judged_again, FIVE,
      .seeds = 2 },
    { "rollout.a_pending_canary_fails_no_request", a_pending_canary_fails_no_request, FIVE,
      .seeds = 2 },
    { "rollout.a_pending_run_is_aborted_only_to_a_healthy_version",
      a_pending_run_is_aborted_only_to_a_healthy_version, FIVE },
    { "rollout.an_abort_covers_rules_with_different_weights",
      an_abort_covers_rules_with_different_weights, FIVE, .seeds = 2 },
    { "rollout.a_version_with_a_dot_gets_a_stand_in", a_version_with_a_dot_gets_a_stand_in, FIVE },
    { "rollout.a_hotfix_follows_the_split_of_a_pending_run",
      a_hotfix_follows_the_split_of_a_pending_run, FIVE },
    { "rollout.a_canary_without_a_version_gets_a_warning",
      a_canary_without_a_version_gets_a_warning, FIVE },
    { "rollout.a_split_names_the_other_routes_that_move", a_split_names_the_other_routes_that_move,
      FIVE },
    { "rollout.adding_a_port_warns_of_the_version_that_returns",
      adding_a_port_warns_of_the_version_that_returns, FIVE },
    { "rollout.a_new_rule_ends_no_run", a_new_rule_ends_no_run, FIVE },
    { "rollout.a_change_that_ends_a_run_gets_a_warning", a_change_that_ends_a_run_gets_a_warning,
      FIVE, .seeds = 4 },
    { "rollout.a_file_that_drops_the_canary_ends_the_run",
      a_file_that_drops_the_canary_ends_the_run, FIVE, .seeds = 4 },
    { "rollout.a_rule_that_drops_the_canary_ends_the_run",
      a_rule_that_drops_the_canary_ends_the_run, FIVE, .seeds = 3 },
    { "rollout.deleting_the_route_warns_of_the_version_that_returns",
      deleting_the_route_warns_of_the_version_that_returns, FIVE },
    { "rollout.deleting_the_route_warns_of_a_rolled_back_version",
      deleting_the_route_warns_of_a_rolled_back_version, FIVE, .seeds = 2 },
    { NULL },
};
