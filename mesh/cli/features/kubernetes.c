/* kubernetes.c - the commands of `gossamer pods`, which run in the container of the DaemonSet.
 * `run` starts the privileged parent, `ready` is the pod's probe, and `uninstall` takes the pods
 * out of the mesh. */
#include <poll.h>
#include <stdlib.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>
#include <gossamer/limits/http.h>

#include "mesh/cli/command.h"
#include "mesh/node/host/watchdog.h"
#include "mesh/cli/features/kubernetes_check.h"
#include "mesh/features/kubernetes/parent/parent.h"

#define UNINSTALL_NS UINT64_C(20000000000)
#define UNINSTALL_AGAIN_MS 100

static struct {
    struct cli_config config;
    struct parent_options parent;
    bool all;
} given = { .parent = { .cni_conf_dir = PARENT_HOST CNI_CONF_DIR,
                        .cni_bin_dir = PARENT_HOST CNI_BIN_DIR } };

/* clang-format off */
#define CONF_DIR_OPTION                                                                            \
    { 0, "cni-conf-dir", CLI_TEXT, &given.parent.cni_conf_dir, "DIR",                              \
      "the host's CNI configuration" }
/* clang-format on */

/* Builds the command line of the node. It names state_dir and the admin socket explicitly, because
 * the node runs as another user, whose default paths differ. */
static const char *const *
node_arguments(const struct cli_config *options, const struct config *c, struct gs_arena *arena)
{
    const char **all = gs_arena_zalloc(arena, (CLI_TEXTS_MAX + 10) * sizeof(*all)), **at = all;

    *at++ = "gossamer";
    *at++ = "run";
    *at++ = "--take-over";
    *at++ = "--pods";
    if (c->file)
        *at++ = gs_arena_printf(arena, "--config=%s", c->file);
    if (options->node)
        *at++ = gs_arena_printf(arena, "--node=%s", options->node);
    for (size_t i = 0; i < options->sets.count; i++)
        *at++ = gs_arena_printf(arena, "--set=%s", options->sets.items[i]);
    *at++ = gs_arena_printf(arena, "--set=state_dir=%s", c->state_dir);
    *at++ = gs_arena_printf(arena, "--set=admin.socket=%s", c->admin.socket);
    return all;
}

static const struct cli_option run_options[] = {
    CLI_CONFIG_OPTIONS(given.config),
    CONF_DIR_OPTION,
    { 0, "cni-bin-dir", CLI_TEXT, &given.parent.cni_bin_dir, "DIR", "the host's CNI plugins" },
    { 0, "trust-cni-bin-dir", CLI_SWITCH, &given.parent.trusts_bin_dir, NULL,
      "use it even without the network's plugins" },
    { 0, "fail-open", CLI_SWITCH, &given.parent.fails_open, NULL,
      "let pods start and connect without the mesh" },
};

static int
run(struct invocation *in)
{
    struct parent_options o = given.parent;
    struct gs_why why = { "" };
    struct config *c;
    int code = cli_config_need(&given.config, &c);

    if (code != CLI_GO_ON)
        return code;
    cli_ignore_signals();
    gs_log_setup(c->log.level, c->log.format);
    o.node_arguments = node_arguments(&given.config, c, &in->ask.arena);
    o.state_dir = c->state_dir;
    o.admin_socket = c->admin.socket;
    o.spire_socket = c->identity.admin_socket;
    o.pod_uid = getenv("POD_UID");
    watchdog_start(WATCHDOG_LIMIT_MS);
    code = parent_run(&o, &why) == GS_E_OK ? CLI_GOOD : cli_fail(CLI_REFUSED, NULL, "%s", why.text);
    watchdog_stop();
    config_free(c);
    return code;
}

static const struct command run_command = {
    .name = "pods run",
    .summary = "run a node that captures pods",
    .help = "Run a node that captures the pods of a Kubernetes node. This process needs root.\n"
            "It writes the rules in each pod, installs the CNI plugin, and runs the node as a\n"
            "user without privileges. If another pod serves this node, it takes over. While\n"
            "none runs, the connections of meshed pods wait or are refused.",
    .example = "gossamer pods run -c /etc/gossamer/gossamer.yaml",
    CLI_OPTIONS(run_options),
    .shared = CLI_NEITHER,
    .run = run,
};

static int
ready(struct invocation *in)
{
    struct gs_why why = { "" };
    gs_err e = parent_ask_ready(in->ask.socket ? in->ask.socket : CONFIG_SYSTEM_SOCKET, &why);

    if (e != GS_E_OK)
        return cli_fail(e == GS_E_AGAIN ? CLI_REFUSED : CLI_UNREACHABLE, NULL, "%s", why.text);
    return CLI_GOOD;
}

static const struct command ready_command = {
    .name = "pods ready",
    .summary = "test whether this container is ready",
    .help = "Exit with 0 if this container serves the pods of its node, or has handed them\n"
            "over. Use it as the probe: during an update, the old pod responds to /ready.",
    .example = "gossamer pods ready",
    .shared = CLI_ONLY_SOCKET,
    .run = ready,
};

/* Counts the nodes that are not done, and prints them unless `to` is NULL. */
static size_t
list_pending(const struct ask *a, FILE *to)
{
    static const char *const lists[] = { "uninstall", "missing" };
    size_t count = 0;

    for (size_t i = 0; i < GS_COUNT(lists); i++) {
        const struct tree *nodes = tree_list(a->root, lists[i]);

        for (size_t k = 0; k < nodes->count; k++) {
            if (tree_is(nodes->items[k], "done", "true"))
                continue;
            count++;
            if (to)
                (void)fprintf(to, "node %s: %s\n", tree_text_or(nodes->items[k], "node", "?"),
                              tree_text_or(nodes->items[k], "why", "?"));
        }
    }
    return count;
}

/* Names the Nodes that could not be reached. They do not fail the command, because a Node that is
 * gone for good must not block `helm uninstall`. */
static void
warn_of_unreached(const struct ask *a)
{
    GS_VEC_EACH_POINTER(const struct tree, node, tree_list(a->root, "uninstall")) {
        if (tree_text(node, "unreached"))
            (void)fprintf(
                stderr,
                "warning: no gossamer responds on these Nodes, so their meshed pods stay "
                "closed: %s\n"
                "To free the pods of such a Node, run: kubectl -n kube-system debug node/NODE "
                "--profile=sysadmin --image=IMAGE -- gossamer pods uninstall\n",
                tree_text(node, "unreached"));
    }
}

static int
await_uninstall(struct ask *a, const char *path)
{
    uint64_t until_ns = gs_clock_ns() + UNINSTALL_NS;
    size_t freed = 0;
    int code;

    while ((code = ask_node(a, "POST", path, GS_SLICE_NONE, SURVEY_MS + ASK_MS)) == CLI_GO_ON &&
           list_pending(a, NULL) > 0 && gs_clock_ns() < until_ns)
        (void)poll(NULL, 0, UNINSTALL_AGAIN_MS);
    if (code != CLI_GO_ON)
        return code;
    warn_of_unreached(a);
    if (list_pending(a, NULL) > 0)
        return cli_fail(CLI_REFUSED, "repair these nodes, then run this again",
                        "nodes that are not uninstalled: %zu", list_pending(a, stderr));
    GS_VEC_EACH_POINTER(const struct tree, node, tree_list(a->root, "uninstall"))
        freed += !tree_is(node, "vm", "true");
    (void)printf("nodes whose pods have left the mesh: %zu\n", freed);
    return code;
}

static const struct cli_option uninstall_options[] = {
    { 0, "all", CLI_SWITCH, &given.all, NULL, "on all Nodes of this cluster" },
    CONF_DIR_OPTION,
};

static int
uninstall(struct invocation *in)
{
    struct ask *a = &in->ask;
    struct gs_why why = { "" };
    int code = CLI_GO_ON;

    if (given.all)
        code = await_uninstall(a, "/api/v1/pods/uninstall-all");
    else if (ask_try(a, "GET", "/live", GS_SLICE_NONE, ASK_MS, &why) != GS_E_NOT_FOUND)
        code = await_uninstall(a, "/api/v1/pods/uninstall");
    else if (parent_clean(a->socket ? a->socket : CONFIG_SYSTEM_SOCKET, given.parent.cni_conf_dir,
                          &why) != GS_E_OK)
        code = cli_fail(CLI_REFUSED, NULL, "%s", why.text);
    else
        (void)puts("removed the guards, the routes and the CNI entry from this node");
    return code;
}

static const struct command uninstall_command = {
    .name = "pods uninstall",
    .summary = "take all pods out of the mesh, before deleting the DaemonSet",
    .help = "Take all pods of this node out of the mesh, and remove their guards and the CNI\n"
            "entry. Run this before you delete the DaemonSet. Open connections continue. The\n"
            "routes that they need are removed with the last one, or with this pod. A new\n"
            "DaemonSet pod installs everything again. If none runs, this removes its remains.",
    .example = "gossamer pods uninstall --all",
    CLI_OPTIONS(uninstall_options),
    .shared = CLI_ONLY_SOCKET,
    .run = uninstall,
};

const struct command cmd_pods = {
    .name = "pods",
    .summary = "run on a Kubernetes node, and capture its pods",
    .commands = CLI_COMMANDS(&pods_check_command, &run_command, &ready_command, &uninstall_command),
};
