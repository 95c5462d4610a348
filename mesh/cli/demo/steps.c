/* steps.c - the steps of the demo's tour. Each step changes or breaks something while clients send
 * requests, and waits until the mesh has dealt with it. It then records what it has measured, and
 * what it promises about those figures (report.h). The table of steps is at the end. */
#include "mesh/cli/demo/steps.h"

#include <gossamer/head.h>

#include "mesh/cli/demo/agent.h"
#include "mesh/cli/demo/query.h"
#include "mesh/cli/demo/view.h"
#include "mesh/model/records/codes.h"

#define EDITOR 1 /* The number of the node to which the demo sends its changes of the policy. */
#define RATE 30  /* requests a second */
#define RATE_COUNTED 100
#define COUNTED 200
/* By how many percentage points a version's share of the COUNTED requests may differ from its
 * weight. The tolerance can be small, because each caller spreads its requests evenly, not at
 * random. */
#define POINTS 3
#define AROUND_MS 500
#define REASON_BYTES 1024
#define EJECT_FAILURES 5 /* so many failures in a row eject an instance */

/* The longest wait for a condition. If it does not hold by then, the step fails. */
#define LIMIT_MS 120000

static bool
has_offered(struct tour *t, unsigned requests)
{
    struct load_count c;

    load_read(&t->load, &c);
    return c.offered >= requests;
}

/* ---- changes ---- */

struct change {
    double ms;
    unsigned confirmed; /* how many nodes have confirmed the change */
    char version[QUERY_VERSION_BYTES];
};

static void
post(struct tour *t, unsigned node, const char *path, const char *body, struct result *r,
     struct change *out)
{
    uint64_t began = cluster_now_us();
    struct gs_why why = { "" };
    const struct tree *applied;
    struct ask a;

    *out = (struct change){ .ms = 0 };
    if (query(&a, &t->cluster, node, "POST", path, gs_slice_str(body), &why)) {
        applied = tree_list(a.root, "applied");
        out->confirmed = (unsigned)tree_number(a.root, "confirmed");
        if (applied->count > 0) /* the route is the last object */
            (void)snprintf(out->version, sizeof(out->version), "%s",
                           tree_text_or(applied->items[applied->count - 1], "version", ""));
    } else {
        (void)snprintf(r->failure, sizeof(r->failure), "%s", why.text);
    }
    out->ms = (double)(cluster_now_us() - began) / 1000;
    (void)ask_close(&a, CLI_GOOD);
}

/* Does what `gossamer split specialist v1=X v2=Y` does, on this node: it sends v2_percent of the
 * requests for the service "specialist" to version v2, and the rest to v1. */
static void
split(struct tour *t, unsigned node, unsigned v2_percent, const char *wait, struct result *r,
      struct change *out)
{
    char path[64], body[160];

    (void)snprintf(path, sizeof(path), "/api/v1/split?wait=%s", wait);
    (void)snprintf(body, sizeof(body),
                   "{\"service\":\"specialist\",\"weights\":[{\"subset\":\"v1\",\"weight\":%u},"
                   "{\"subset\":\"v2\",\"weight\":%u}]}",
                   100 - v2_percent, v2_percent);
    tour_command(t, node, "split specialist v1=%u v2=%u%s", 100 - v2_percent, v2_percent,
                 strcmp(wait, "0") == 0 ? " --no-wait" : "");
    post(t, node, path, body, r, out);
}

/* The policy of the tour. A message to an agent is a POST, which the mesh retries only if a rule
 * allows that. The route of the specialist comes last, because post() reads the version of the last
 * object. */
#define RETRIES "retries: { attempts: 3, retryOn: \"reset,connect-failure\" }\n"
static const char manifest[] =
    "apiVersion: networking.istio.io/v1\n"
    "kind: VirtualService\n"
    "metadata: { name: triage }\n"
    "spec:\n"
    "  hosts: [triage]\n"
    "  http:\n"
    "  - route: [{ destination: { host: triage } }]\n"
    "    " RETRIES "---\n"
    "apiVersion: networking.istio.io/v1\n"
    "kind: DestinationRule\n"
    "metadata: { name: specialist }\n"
    "spec:\n"
    "  host: specialist\n"
    "  subsets:\n"
    "  - { name: v1, labels: { version: v1 } }\n"
    "  - { name: v2, labels: { version: v2 } }\n"
    "---\n"
    "apiVersion: networking.istio.io/v1\n"
    "kind: VirtualService\n"
    "metadata: { name: specialist }\n"
    "spec:\n"
    "  hosts: [specialist]\n"
    "  http:\n"
    "  - route:\n"
    "    - { destination: { host: specialist, subset: v1 }, weight: 100 }\n"
    "    - { destination: { host: specialist, subset: v2 }, weight: 0 }\n"
    "    " RETRIES;

/* Writes a manifest into the demo's folder, so that the user can read it, and apply it again. */
static void
write_manifest(struct tour *t, const char *name, const char *text)
{
    gs_err e =
        cluster_write(cluster_path(&t->cluster, "%s", name).text, gs_slice_str(text), &t->why);

    if (e != GS_E_OK)
        tour_fail(t, e);
}

static void
apply(struct tour *t, struct result *r, struct change *out)
{
    write_manifest(t, "specialist.yaml", manifest);
    tour_command(t, EDITOR, "apply -f specialist.yaml");
    post(t, EDITOR, "/api/v1/apply?name=specialist.yaml&wait=30s", manifest, r, out);
}

static const char prices[] =
    "apiVersion: gossamer.dev/v1\n"
    "kind: Pricing\n"
    "metadata: { name: providers }\n"
    "spec:\n"
    "  currency: USD\n"
    "  models: # for a million tokens; these prices are made up\n"
    "  - { target: acme-ai, names: [primary-llm], input: 2.5, cachedInput: 0.25, output: 10 }\n"
    "  - { target: globex-ai, names: [backup-llm], input: 4, cachedInput: 0.4, output: 20 }\n";

/* A call gets its price when it ends, so all nodes must have the prices before the first call. */
static void
apply_prices(struct tour *t, struct result *r)
{
    struct change change;

    write_manifest(t, "prices.yaml", prices);
    tour_command(t, EDITOR, "apply -f prices.yaml");
    post(t, EDITOR, "/api/v1/apply?name=prices.yaml&wait=30s", prices, r, &change);
    report_add(r, "priced_on", change.confirmed, IS, t->cluster.nodes);
    tour_print(t, "  %u nodes have the prices of the two model providers.\n", change.confirmed);
}

/* ---- requests ---- */

static void
print_load(const struct tour *t, const struct load_count *c)
{
    if (c->failed == 0)
        tour_print(t, "  All %llu requests of this step succeeded.\n",
                   (unsigned long long)c->offered);
    else
        tour_print(t, "  %llu of %llu requests failed.\n", (unsigned long long)c->failed,
                   (unsigned long long)c->offered);
}

static void
note_failure(struct result *r, const struct load_count *c)
{
    if (!r->failure[0] && c->failure[0])
        (void)snprintf(r->failure, sizeof(r->failure), "the first failed request: %s", c->failure);
}

/* Adds the counts of the step's requests to its result, with the promise that none has failed. */
static void
add_load(struct tour *t, struct result *r, const struct load_count *c)
{
    report_add(r, "requests", (double)c->offered, MEASURED, 0);
    report_add(r, "failed", (double)c->failed, IS, 0);
    note_failure(r, c);
    print_load(t, c);
}

/* ---- steps ---- */

static void
meet(struct tour *t, struct result *r, unsigned unused)
{
    uint64_t began = cluster_node(&t->cluster, 1)->started_us;
    double met_ms, ready_ms;

    (void)tour_wait(t, view_all_alive, 0, LIMIT_MS);
    met_ms = (double)(cluster_now_us() - began) / 1000;
    if (tour_wait(t, steps_ready, unused, LIMIT_MS) >= LIMIT_MS && t->error == GS_E_OK)
        tour_fail(t, gs_refuse(&t->why, GS_E_TIMEOUT, "nodes and services were not ready in %d s",
                               LIMIT_MS / 1000));
    t->ready_ms = ready_ms = (double)(cluster_now_us() - began) / 1000;
    report_add(r, "nodes", cluster_running(&t->cluster), IS, t->cluster.nodes);
    report_add(r, "met_ms", met_ms, MEASURED, 0);
    report_add(r, "ready_ms", ready_ms, MEASURED, 0);
    tour_command(t, 1, "members");
    tour_print(t,
               "  %u nodes found each other in %.0f ms. All instances of the services were healthy "
               "after %.0f ms.\n",
               t->cluster.nodes, met_ms, ready_ms);
    apply_prices(t, r);
}

static void
canary(struct tour *t, struct result *r, unsigned v2_percent)
{
    struct load_count during, c;
    struct change change;
    unsigned seen;

    load_start(&t->load, RATE_COUNTED);
    if (v2_percent == 0)
        apply(t, r, &change);
    else
        split(t, EDITOR, v2_percent, "30s", r, &change);
    load_stop(&t->load, &during);
    seen = view_active_on(&t->cluster, change.version, 1, t->cluster.nodes);
    load_start(&t->load, RATE_COUNTED);
    (void)tour_wait(t, has_offered, COUNTED, LIMIT_MS);
    load_stop(&t->load, &c);
    report_add(r, "apply_ms", change.ms, MEASURED, 0);
    report_add(r, "confirmed", change.confirmed, IS, t->cluster.nodes);
    report_add(r, "seen_on", seen, IS, t->cluster.nodes);
    report_add_near(r, "v1_percent", 100.0 * (double)c.v1 / (double)c.offered, 100 - v2_percent,
                    POINTS);
    report_add_near(r, "v2_percent", 100.0 * (double)c.v2 / (double)c.offered, v2_percent, POINTS);
    tour_print(t, "  %u nodes used the split after %.0f ms. v1 got %llu requests, v2 got %llu.\n",
               change.confirmed, change.ms, (unsigned long long)c.v1, (unsigned long long)c.v2);
    note_failure(r, &during);
    c.offered += during.offered;
    c.completed += during.completed;
    c.failed += during.failed;
    add_load(t, r, &c);
}

/* ---- an instance that fails ---- */

/* How many of the nodes that run the triage agent have ejected this instance? */
static unsigned
ejected_by(struct tour *t, const struct cluster_process *p)
{
    struct gs_addr at = cluster_address(&t->cluster, p);
    const char *address = GS_ADDR_TEXT_OF(&at);
    unsigned count = 0;

    for (unsigned i = 2; i <= 3; i++)
        count += query_count(&t->cluster, i, "endpoints", "endpoints", "address", address, "state",
                             "ejected", NULL);
    return count;
}

/* Returns how many requests may fail before the broken instance is ejected. Each of the two calling
 * nodes needs EJECT_FAILURES in a row, and further requests may be in flight when the last of those
 * fails. */
static uint64_t
failures_at_most(const struct load_count *c)
{
    return 2 * (EJECT_FAILURES + (c->at_once > 2 ? c->at_once - 1 : 1));
}

static bool
is_ejected(struct tour *t, unsigned arg GS_UNUSED)
{
    struct load_count c;

    load_read(&t->load, &c);
    return ejected_by(t, cluster_last(&t->cluster, "v2")) > 0 || c.failed > failures_at_most(&c);
}

/* Makes one instance of v2 respond 500. Its health check still passes, so only the requests reveal
 * the fault. Two nodes call the instance, but the step requires only one of them to eject it. The
 * other node may never see enough failures, because it already avoids an instance that was slow or
 * has failed. */
static void
eject(struct tour *t, struct result *r, unsigned arg GS_UNUSED)
{
    struct cluster_process *p = cluster_last(&t->cluster, "v2");
    struct load_count then, c;
    unsigned by;
    double ms;

    tour_print(t, "  $ kill -USR1 %ld    # it responds 500 from now on; -USR2 repairs it\n",
               (long)p->pid);
    tour_command(t, EDITOR, "endpoints specialist");
    load_start(&t->load, RATE_COUNTED);
    tour_sleep(t, AROUND_MS);
    (void)kill(p->pid, SIGUSR1);
    ms = tour_wait(t, is_ejected, 0, LIMIT_MS);
    load_read(&t->load, &then);
    (void)tour_wait(t, has_offered, (unsigned)then.offered + COUNTED, LIMIT_MS);
    by = ejected_by(t, p);
    load_stop(&t->load, &c);
    (void)kill(p->pid, SIGUSR2);
    report_add(r, "eject_ms", ms, MEASURED, 0);
    report_add(r, "ejected_by", by, AT_LEAST, 1);
    report_add(r, "requests", (double)c.offered, MEASURED, 0);
    report_add(r, "at_once", (double)c.at_once, MEASURED, 0);
    report_add(r, "failed", (double)c.failed, AT_MOST, (double)failures_at_most(&c));
    report_add(r, "failed_after", (double)(c.failed - then.failed), MEASURED, 0);
    tour_print(t, "  The instance was ejected after %.0f ms, by %u of the 2 nodes that call it.\n",
               ms, by);
    print_load(t, &c);
}

/* ---- a node that dies and returns ---- */

static unsigned
victim(const struct tour *t)
{
    /* This is n2 or n3. Each of the two runs both of the demo's agents, triage and specialist. */
    return 2 + t->o->seed % 2;
}

static void
kill_node(struct tour *t, struct result *r, unsigned arg GS_UNUSED)
{
    unsigned node = victim(t);
    struct load_count c;
    double ms;

    tour_print(t, "  $ kill -9 $(cat n%u/lock)\n", node);
    tour_command(t, 1, "members");
    load_start(&t->load, RATE);
    tour_sleep(t, AROUND_MS);
    cluster_kill(cluster_node(&t->cluster, node));
    ms = tour_wait(t, view_dead_to_all, node, LIMIT_MS);
    tour_sleep(t, AROUND_MS);
    load_stop(&t->load, &c);
    report_add(r, "known_ms", ms, MEASURED, 0);
    report_add(r, "known", view_dead_to_all(t, node), IS, 1);
    tour_print(t, "  All other nodes detected that n%u was dead after %.0f ms.\n", node, ms);
    add_load(t, r, &c);
}

static void
return_node(struct tour *t, struct result *r, unsigned arg GS_UNUSED)
{
    unsigned node = victim(t);
    struct load_count c;
    gs_err e;
    double ms;

    tour_command(t, 0, "run --allow-faults -c n%u.yaml", node);
    load_start(&t->load, RATE);
    tour_sleep(t, AROUND_MS);
    e = cluster_start_process(&t->cluster, cluster_node(&t->cluster, node), &t->why);
    if (e != GS_E_OK)
        tour_fail(t, e);
    ms = tour_wait(t, steps_ready, 0, LIMIT_MS);
    tour_sleep(t, AROUND_MS);
    load_stop(&t->load, &c);
    report_add(r, "back_ms", ms, MEASURED, 0);
    report_add(r, "back", steps_ready(t, 0), IS, 1);
    report_add(r, "agreed", view_agreed(t, 0), IS, 1);
    tour_print(t, "  n%u and its services were back after %.0f ms, with the current routes.\n",
               node, ms);
    add_load(t, r, &c);
}

/* ---- partition ---- */

/* Sends `command`, which is block or unblock, to every node, once for each node of the other side.
 * The nodes before `cut` are one side, and the rest are the other. */
static void
block(struct tour *t, unsigned cut, const char *command, struct result *r)
{
    struct change ignored;
    char path[64];

    for (unsigned i = 1; i <= t->cluster.nodes; i++) {
        for (unsigned k = 1; k <= t->cluster.nodes; k++) {
            (void)snprintf(path, sizeof(path), "/api/v1/debug/%s?node=n%u", command, k);
            if ((i < cut) != (k < cut))
                post(t, i, path, "", r, &ignored);
        }
    }
}

/* Prints a shell loop that does what block() does, for the nodes of one side. */
static void
print_block(const struct tour *t, const char *nodes, const char *command, const char *others)
{
    tour_print(t, "  $ for n in%s; do gossamer debug %s%s --socket $n.sock; done\n", nodes, command,
               others);
}

/* Changes the split on one side of the partition, the nodes `first` to `last`. Returns how many
 * milliseconds it took until all of those used the change. */
static double
edit_side(struct tour *t, unsigned first, unsigned last, unsigned v2_percent, struct result *r)
{
    struct change change;
    uint64_t began = cluster_now_us();
    double ms;

    split(t, last, v2_percent, "0", r, &change);
    while (t->error == GS_E_OK && cluster_now_us() - began < LIMIT_MS * 1000 &&
           view_active_on(&t->cluster, change.version, first, last) <= last - first)
        tour_sleep(t, 5);
    ms = (double)(cluster_now_us() - began) / 1000;
    report_add(r, first == 1 ? "edit_near_seen_on" : "edit_far_seen_on",
               view_active_on(&t->cluster, change.version, first, last), IS, last - first + 1);
    return ms;
}

/* Returns how many nodes report the edit that has lost the conflict. */
static unsigned
lost_write_listed_on(const struct cluster *c)
{
    unsigned count = 0;

    for (unsigned i = 1; i <= c->nodes; i++)
        count += query_count(c, i, "analyze", "warnings", "code", CODE_POLICY_CONFLICT, NULL) == 1;
    return count;
}

static bool
healed(struct tour *t, unsigned unused)
{
    return steps_ready(t, unused) && view_agreed(t, unused) &&
           lost_write_listed_on(&t->cluster) == t->cluster.nodes;
}

/* Both sides of the partition have edited the same route, and the nodes report that as a conflict.
 * This ends the conflict as an operator would: it rolls back to the later edit, which is the one in
 * effect. */
static void
settle(struct tour *t, struct result *r)
{
    struct gs_why why = { "" };
    struct change change;
    struct ask a;

    if (query(&a, &t->cluster, EDITOR, "GET", "/api/v1/objects/VirtualService/default/specialist",
              GS_SLICE_NONE, &why)) {
        tour_command(t, EDITOR, "rollback vs specialist --to %s",
                     ask_short_version(&a.arena, tree_text_or(tree_find(a.root, "metadata"),
                                                              "resourceVersion", "?")));
        post(t, EDITOR, "/api/v1/apply?settle=true", gs_arena_strdup(&a.arena, a.body), r, &change);
    }
    (void)ask_close(&a, CLI_GOOD);
    report_add(r, "lost_write_still_listed_on", lost_write_listed_on(&t->cluster), IS, 0);
}

/* Splits the mesh into a near side, which is the larger one and has n1, and a far side. Each side
 * changes the route, and then the partition heals. The step waits only until the near side has
 * detected the partition. The far side takes longer, because a node that loses most other nodes
 * assumes that it may be slow itself, and extends its timeouts (Lifeguard). */
static void
partition(struct tour *t, struct result *r, unsigned arg GS_UNUSED)
{
    unsigned nodes = t->cluster.nodes, cut = nodes - nodes / 2 + 1;
    double cut_ms, near_ms, far_ms, heal_ms;
    char near[64] = "", far[64] = "";
    struct load_count c;

    for (unsigned i = 1; i <= nodes; i++) {
        char *side = i < cut ? near : far;

        (void)snprintf(side + strlen(side), sizeof(near) - strlen(side), " n%u", i);
    }
    print_block(t, near, "block", far);
    print_block(t, far, "block", near);
    load_start(&t->load, RATE);
    tour_sleep(t, AROUND_MS);
    block(t, cut, "block", r);
    cut_ms = tour_wait(t, view_cut_off, cut, LIMIT_MS);
    report_add(r, "cut_known", view_cut_off(t, cut), IS, 1);
    near_ms = edit_side(t, 1, cut - 1, 20, r);
    far_ms = edit_side(t, cut, nodes, 70, r);
    tour_sleep(t, AROUND_MS);
    print_block(t, near, "unblock --all", "");
    print_block(t, far, "unblock --all", "");
    block(t, cut, "unblock", r);
    heal_ms = tour_wait(t, healed, 0, LIMIT_MS);
    tour_command(t, 1, "get vs specialist --history");
    tour_sleep(t, AROUND_MS);
    load_stop(&t->load, &c);
    report_add(r, "cut_known_ms", cut_ms, MEASURED, 0);
    report_add(r, "edit_near_ms", near_ms, MEASURED, 0);
    report_add(r, "edit_far_ms", far_ms, MEASURED, 0);
    report_add(r, "heal_ms", heal_ms, MEASURED, 0);
    report_add(r, "agreed", view_agreed(t, 0), IS, 1);
    report_add(r, "lost_write_listed_on", lost_write_listed_on(&t->cluster), IS, nodes);
    tour_print(
        t,
        "  The larger side detected the partition after %.0f ms. Both sides accepted a change.\n"
        "  %.0f ms after it healed, all nodes used the later change and reported the "
        "conflict.\n",
        cut_ms, heal_ms);
    settle(t, r);
    add_load(t, r, &c);
}

/* ---- rotation ---- */

static void
rotate(struct tour *t, struct result *r, unsigned arg GS_UNUSED)
{
    struct change change;
    struct load_count c;

    load_start(&t->load, RATE_COUNTED);
    tour_sleep(t, AROUND_MS);
    tour_command(t, EDITOR, "keys rotate");
    post(t, EDITOR, "/api/v1/keys/rotate", "", r, &change);
    tour_sleep(t, AROUND_MS);
    load_stop(&t->load, &c);
    report_add(r, "rotate_ms", change.ms, MEASURED, 0);
    report_add(r, "confirmed", change.confirmed, IS, t->cluster.nodes);
    tour_print(t, "  %u nodes had the new key after %.0f ms, without a restart.\n",
               change.confirmed, change.ms);
    add_load(t, r, &c);
}

/* ---- rollouts ---- */

static unsigned
rollout_is_on(const struct cluster *c, const char *states)
{
    unsigned count = 0;

    for (unsigned i = 1; i <= c->nodes; i++)
        count += query_count(c, i, "rollouts", "rollouts", "state", states, NULL);
    return count;
}

static bool
has_ended(struct tour *t, unsigned arg GS_UNUSED)
{
    /* Poll slowly, because for each status a node asks all other nodes. */
    tour_sleep(t, 100);
    return rollout_is_on(&t->cluster, "promoted rolled-back ended") == t->cluster.nodes;
}

/* Returns why the nodes have ended the rollout. */
static const char *
rollout_reason(const struct tour *t, char out[static REASON_BYTES])
{
    struct gs_why why;
    const struct tree *all;
    struct ask a;

    (void)query(&a, &t->cluster, EDITOR, "GET", "/api/v1/rollouts", GS_SLICE_NONE, &why);
    all = tree_list(a.root, "rollouts");
    (void)snprintf(out, REASON_BYTES, "%s",
                   all->count > 0 ? tree_text_or(all->items[0], "reason", "") : "");
    (void)ask_close(&a, CLI_GOOD);
    return out;
}

static void
print_reason(const struct tour *t)
{
    char text[REASON_BYTES];
    struct gs_slice part, rest = gs_slice_str(rollout_reason(t, text));

    while (rest.len > 0 && gs_slice_cut(&rest, ';', &part))
        tour_print(t, "    %.*s\n", GS_SLICE_FMT(gs_slice_trim(part)));
}

/* Starts a rollout to v2, and sends requests until the nodes have promoted v2 or rolled it back.
 * `state` is the expected outcome, and the demo step fails unless all nodes report it. */
static void
roll_out(struct tour *t, struct result *r, const char *options, const char *state,
         struct load_count *c)
{
    struct change change;
    char body[256];
    double ms;

    (void)snprintf(body, sizeof(body),
                   "apiVersion: gossamer.dev/v1\nkind: Rollout\nmetadata: { name: specialist }\n"
                   "spec: { host: specialist, to: v2%s }\n",
                   options);
    post(t, EDITOR, "/api/v1/apply?wait=30s", body, r, &change);
    load_start(&t->load, RATE_COUNTED);
    ms = r->failure[0] ? 0 : tour_wait(t, has_ended, 0, LIMIT_MS);
    load_stop(&t->load, c);
    report_add(r, "decided_ms", ms, MEASURED, 0);
    report_add(r, "decided_on", rollout_is_on(&t->cluster, state), IS, t->cluster.nodes);
    tour_print(t, "  The nodes %s after %.0f ms:\n",
               rollout_is_on(&t->cluster, "promoted") > 0 ? "promoted v2" : "rolled v2 back", ms);
    print_reason(t);
}

static void
signal_v2(struct tour *t, int signum)
{
    const struct cluster *c = &t->cluster;

    for (unsigned i = c->nodes; i < c->count; i++) {
        if (c->processes[i].pid > 0 && strcmp(c->processes[i].app->version, "v2") == 0)
            (void)kill(c->processes[i].pid, signum);
    }
}

static void
release_bad(struct tour *t, struct result *r, unsigned arg GS_UNUSED)
{
    struct change change;
    struct load_count c;

    split(t, EDITOR, 0, "30s", r, &change);
    tour_print(
        t,
        "  Now v2 has a bug: its tasks fail. But it responds 200, and its health checks pass.\n");
    signal_v2(t, SIGALRM);
    tour_command(t, EDITOR, "rollout start specialist --to v2");
    roll_out(t, r, "", "rolled-back", &c);
    signal_v2(t, SIGUSR2);
    report_add(r, "requests", (double)c.offered, MEASURED, 0);
    report_add(r, "failed", (double)c.failed, AT_LEAST, 1);
    print_load(t, &c);
}

/* Rolls out v2 with a worse prompt. No request fails, so only the scores can reveal that. v2 gets
 * half of the requests, for the same reasons as in release_good(). */
static void
release_prompt(struct tour *t, struct result *r, unsigned arg GS_UNUSED)
{
    char reason[REASON_BYTES];
    struct load_count c;

    tour_print(t, "  Now v2 has a new prompt. Its tasks complete, but their x-gossamer-score is "
                  "lower.\n");
    signal_v2(t, SIGURG);
    tour_command(t, EDITOR, "rollout start specialist --to v2 --steps 50");
    roll_out(t, r, ", steps: [50]", "rolled-back", &c);
    signal_v2(t, SIGUSR2);
    report_add(r, "for_score", strstr(rollout_reason(t, reason), "mean score") != NULL, IS, 1);
    add_load(t, r, &c);
}

/* Rolls out v2 with its old prompt. The rollout's steps send large shares of the requests to v2,
 * for two reasons. First, the steps end sooner. Second, a slow machine may stall one instance for a
 * moment, and the rollout must not conclude that v2 hangs. With a large share, that conclusion
 * would need more stalled requests than the demo's clients ever have in flight. */
static void
release_good(struct tour *t, struct result *r, unsigned arg GS_UNUSED)
{
    struct load_count c;

    tour_command(t, EDITOR, "rollout start specialist --to v2 --steps 50,75 --step-time 1s");
    roll_out(t, r, ", steps: [50, 75], stepTime: 1s", "promoted", &c);
    add_load(t, r, &c);
}

/* ---- a preview of security policy ---- */

static const char search_policy[] =
    "apiVersion: security.istio.io/v1\n"
    "kind: AuthorizationPolicy\n"
    "metadata: { name: search }\n"
    "spec:\n"
    "  targetRefs: [{ kind: Service, name: search }]\n"
    "  rules:\n"
    "  - from: [{ source: { principals: [cluster.local/ns/default/sa/triage] } }]\n";

/* Tries a policy that names the wrong agent. The nodes test it against the calls of the earlier
 * steps, so this step needs no requests of its own. */
static void
preview(struct tour *t, struct result *r, unsigned arg GS_UNUSED)
{
    struct gs_why why = { "" };
    double tested, denied;
    struct ask a;

    write_manifest(t, "search.yaml", search_policy);
    tour_command(t, EDITOR, "apply --dry-run -f search.yaml    # only triage may search");
    if (!query(&a, &t->cluster, EDITOR, "POST", "/api/v1/apply?name=search.yaml&dry_run=true",
               gs_slice_str(search_policy), &why))
        (void)snprintf(r->failure, sizeof(r->failure), "%s", why.text);
    GS_VEC_EACH_POINTER(const struct tree, warning, tree_list(a.root, "warnings"))
        tour_print(t, "    %s\n", tree_text_or(warning, "message", ""));
    tested = tree_number(tree_at(a.root, "preview.tested"), "calls");
    denied = tree_number(tree_at(a.root, "preview.denied"), "calls");
    (void)ask_close(&a, CLI_GOOD);
    report_add(r, "tested", tested, MEASURED, 0);
    report_add(r, "denied", denied, AT_LEAST, 1);
    tour_print(t, "  The policy has forgotten the specialist. Nothing was changed, so no call "
                  "failed.\n");
}

/* ---- an agent that loops ---- */

static const char budget[] = "apiVersion: gossamer.dev/v1\n"
                             "kind: RateLimit\n"
                             "metadata: { name: model }\n"
                             "spec:\n"
                             "  host: model\n"
                             "  scope: mesh\n"
                             "  limits:\n"
                             "  - { name: triage, caller: triage, tokens: 20000, reset: daily }\n";

static const struct cluster_process *
find_triage(const struct tour *t)
{
    const struct cluster_process *p = &t->cluster.processes[t->cluster.nodes];

    while (strcmp(p->app->service, "triage") != 0)
        p++;
    return p;
}

/* Calls the model again and again through the outbound port of the agent p, so that the calls count
 * as that agent's. It stops at the first failure or after COUNTED calls, and returns the last
 * status. */
static unsigned
loop_as(struct tour *t, const struct cluster_process *p, unsigned *calls)
{
    struct field user = { GS_SLICE("baggage"), GS_SLICE("user.id=dave") };
    const struct head chat = { .method = GS_SLICE("POST"),
                               .authority = GS_SLICE("model"),
                               .path = GS_SLICE("/v1/chat/completions"),
                               .fields = &user,
                               .count = 1 };
    struct cli_answer answer = { 200 };
    struct gs_addr port = addresses_get(&t->cluster.addresses, p->node, p->app->outbound);

    for (*calls = 0; answer.status == 200 && *calls < COUNTED && t->error == GS_E_OK; ++*calls) {
        if (cli_http_tcp(NULL, &port, &chat,
                         GS_SLICE("{\"messages\":[{\"role\":\"user\",\"content\":\"Again.\"}]}"),
                         LIMIT_MS, &answer, &(struct gs_why){ "" }) != GS_E_OK)
            return 0;
        gs_buf_fini(&answer.body);
        tour_sleep(t, 1);
    }
    return answer.status;
}

static void
stop_loop(struct tour *t, struct result *r, unsigned arg GS_UNUSED)
{
    struct change change;
    struct load_count c;
    const struct cluster_process *triage = find_triage(t);
    unsigned calls, status;

    write_manifest(t, "budget.yaml", budget);
    tour_command(t, EDITOR, "apply -f budget.yaml    # triage may use 20,000 tokens a day");
    post(t, EDITOR, "/api/v1/apply?name=budget.yaml&wait=30s", budget, r, &change);
    load_start(&t->load, RATE);
    status = loop_as(t, triage, &calls);
    tour_sleep(t, AROUND_MS);
    load_stop(&t->load, &c);
    report_add(r, "loop_calls", calls, AT_LEAST, 2);
    report_add(r, "loop_status", status, IS, 429);
    tour_print(t,
               "  Triage called the model in a loop, and call %u got %u. The specialist went on.\n",
               calls, status);
    add_load(t, r, &c);
    tour_command(t, triage->node, "budgets model");
    tour_command(t, triage->node, "budgets reset model triage");
    post(t, triage->node, "/api/v1/limits/reset?service=model&limit=triage", "", r, &change);
}

/* ---- a run that loops ---- */

#define LOOPING_RUN "5ca1ab1e5ca1ab1e5ca1ab1e5ca1ab1e"

static const char run_budget[] =
    "apiVersion: gossamer.dev/v1\n"
    "kind: RateLimit\n"
    "metadata: { name: model }\n"
    "spec:\n"
    "  host: model\n"
    "  scope: mesh\n"
    "  limits:\n"
    "  - { name: triage, caller: triage, tokens: 20000, reset: daily }\n"
    "  - { name: each-run, cost: 0.05, reset: daily, per: { run: true } }\n";

/* Asks the specialist the same question as triage, in one run, until a task fails. Returns how many
 * have completed. */
static unsigned
loop_in_run(struct tour *t)
{
    const struct agent_context context = { "00-" LOOPING_RUN "-0000000000000001-00",
                                           "user.id=dave" };
    const struct cluster_process *triage = find_triage(t);
    struct gs_addr port = addresses_get(&t->cluster.addresses, triage->node, triage->app->outbound);
    bool is_complete = true;
    unsigned completed = 0;
    struct gs_rng rng;

    gs_rng_init(&rng, t->o->seed);
    while (is_complete && completed < COUNTED && t->error == GS_E_OK) {
        struct agent_message m;
        struct gs_slice question = agent_ask(&m, &rng, "specialist", &context);
        struct cli_answer answer;

        if (cli_http_tcp(NULL, &port, &m.head, question, LIMIT_MS, &answer,
                         &(struct gs_why){ "" }) != GS_E_OK)
            break;
        is_complete = strstr(gs_buf_cstr(&answer.body), AGENT_COMPLETED);
        completed += is_complete;
        gs_buf_fini(&answer.body);
    }
    return completed;
}

/* Counts what `gossamer why` shows about the run, and prints that. */
static void
explain_run(struct tour *t, struct result *r)
{
    double messages = 0, refused = 0;
    struct gs_why why = { "" };
    struct ask a;

    tour_command(t, EDITOR, "cost --by run");
    tour_command(t, EDITOR, "why " LOOPING_RUN);
    if (!query(&a, &t->cluster, EDITOR, "GET", "/api/v1/run?id=" LOOPING_RUN, GS_SLICE_NONE, &why))
        (void)snprintf(r->failure, sizeof(r->failure), "%s", why.text);
    GS_VEC_EACH_POINTER(const struct tree, line, tree_list(a.root, "calls")) {
        messages += tree_is(line, "kind", "agent") ? tree_number(line, "count") : 0;
        refused += tree_is(line, "status", "429") ? tree_number(line, "count") : 0;
    }
    report_add(r, "shown_messages", messages, AT_LEAST, 3);
    report_add(r, "shown_refusals", refused, AT_LEAST, 1);
    tour_print(t,
               "  The cause: triage sent the specialist %.0f messages in this run, for %.3f USD.\n",
               messages, tree_number(tree_find(a.root, "total"), "cost"));
    (void)ask_close(&a, CLI_GOOD);
}

static void
stop_run(struct tour *t, struct result *r, unsigned arg GS_UNUSED)
{
    struct change change;
    struct load_count c;
    unsigned completed;

    write_manifest(t, "budget.yaml", run_budget);
    tour_command(t, EDITOR, "apply -f budget.yaml    # each run may cost 0.05 USD");
    post(t, EDITOR, "/api/v1/apply?name=budget.yaml&wait=30s", run_budget, r, &change);
    load_start(&t->load, RATE);
    completed = loop_in_run(t);
    load_stop(&t->load, &c);
    report_add(r, "loop_tasks", completed, AT_MOST, COUNTED - 1);
    tour_print(
        t, "  One run of triage looped, and was stopped after %u tasks. Its other runs went on.\n",
        completed);
    add_load(t, r, &c);
    explain_run(t, r);
}

/* ---- a provider that is rate limited ---- */

/* Makes the first provider respond 429. It is not repaired afterwards, so that the dashboard still
 * shows the failover. */
static void
limit_provider(struct tour *t, struct result *r, unsigned arg GS_UNUSED)
{
    struct cluster_process *p = cluster_last(&t->cluster, "primary-llm");
    struct load_count c;

    tour_print(t, "  $ kill -USR1 %ld    # it responds 429 from now on; -USR2 repairs it\n",
               (long)p->pid);
    tour_command(t, 1, "stat model");
    load_start(&t->load, RATE_COUNTED);
    tour_sleep(t, AROUND_MS);
    (void)kill(p->pid, SIGUSR1);
    load_read(&t->load, &c);
    (void)tour_wait(t, has_offered, (unsigned)c.offered + COUNTED / 2, LIMIT_MS);
    load_stop(&t->load, &c);
    report_add(r, "by_backup", (double)c.backup, AT_LEAST, 1);
    tour_print(t, "  The mesh sent %llu model calls to the second provider. No agent saw a 429.\n",
               (unsigned long long)c.backup);
    add_load(t, r, &c);
}

void
steps_skip(struct tour *t)
{
    struct result r = { .step = "" };
    struct change change;

    meet(t, &r, 0);
    apply(t, &r, &change);
    split(t, EDITOR, 10, "30s", &r, &change);
    if (r.failure[0] && t->error == GS_E_OK)
        tour_fail(t, gs_refuse(&t->why, GS_E_IO, "%s", r.failure));
}

const struct step steps[TOUR_STEPS] = {
    { "meet", "The nodes find each other", meet, 0 },
    { "canary-0", "Define two versions of the specialist, and send all requests to v1", canary, 0 },
    { "canary-10", "Canary release: send 10 % of the requests to v2", canary, 10 },
    { "canary-100", "Canary release: send all requests to v2", canary, 100 },
    { "eject", "One instance of v2 fails", eject, 0 },
    { "kill", "A node is killed under load", kill_node, 0 },
    { "return", "The node returns", return_node, 0 },
    { "partition", "The network splits the mesh in two, and heals", partition, 0 },
    { "rotate", "The mesh key and all certificates are replaced under load", rotate, 0 },
    { "release-bad", "A bad release is rolled back automatically", release_bad, 0 },
    { "release-prompt", "A worse prompt is rolled back for its score", release_prompt, 0 },
    { "release-good", "Both faults are fixed, and the next release is promoted", release_good, 0 },
    { "preview", "A preview shows which calls a policy would deny", preview, 0 },
    { "budget", "An agent loops, and its budget stops it", stop_loop, 0 },
    { "run", "One run loops, and is stopped while the others go on", stop_run, 0 },
    { "provider", "The first model provider starts to respond 429", limit_provider, 0 },
};
