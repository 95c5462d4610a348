/* command.c - `gossamer pods`, which runs in the container of the DaemonSet. */
#include <poll.h>
#include <stdlib.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>

#include "mesh/cli/ask.h"
#include "mesh/host/watchdog.h"
#include "mesh/kubernetes/parent/parent.h"

#define CNI_CONF_DIR "/host/etc/cni/net.d"
#define CNI_BIN_DIR "/host/opt/cni/bin"
#define UNINSTALL_NS UINT64_C(20000000000)
#define UNINSTALL_AGAIN_MS 100

/* clang-format off */
#define CONF_DIR_OPTION(dir)                                                                       \
    { 0, "cni-conf-dir", CLI_TEXT, &(dir), "DIR", "the host's CNI configuration", { 0 } }
/* clang-format on */

/* The node is another user, for whom the paths would have other defaults. */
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

static int
run(int argc, char **argv)
{
    struct parent_options o = { .cni_conf_dir = CNI_CONF_DIR, .cni_bin_dir = CNI_BIN_DIR };
    struct cli_config options = { 0 };
    const struct cli_option table[] = {
        CLI_CONFIG_OPTIONS(options),
        CONF_DIR_OPTION(o.cni_conf_dir),
        { 0, "cni-bin-dir", CLI_TEXT, &o.cni_bin_dir, "DIR", "the host's CNI plugins", { 0 } },
        { 0,
          "fail-open",
          CLI_SWITCH,
          &o.fails_open,
          NULL,
          "start pods that cannot be captured",
          { 0 } },
    };
    const struct cli_command cmd = {
        .name = "pods run",
        .operands = "",
        .help = "Run a node that captures the pods of a Kubernetes node. This process needs root.\n"
                "It writes the rules in each pod, installs the CNI plugin, and runs the node as a\n"
                "user without privileges. If another pod serves this node, it takes over. After\n"
                "SIGTERM, pods connect directly, and their guards stay.",
        .options = table,
        .option_count = GS_COUNT(table),
    };
    struct gs_why why = { "" };
    struct gs_arena arena;
    struct config *c;
    int operands;
    int code = cli_parse(&cmd, argc, argv, &operands);

    if (code != CLI_GO_ON || (code = cli_config_need(&options, &c)) != CLI_GO_ON)
        return code;
    cli_ignore_signals();
    gs_log_setup(c->log.level, c->log.format);
    gs_arena_init(&arena, NULL, 0, 1024);
    o.node_arguments = node_arguments(&options, c, &arena);
    o.state_dir = c->state_dir;
    o.admin_socket = c->admin.socket;
    o.pod_uid = getenv("POD_UID");
    watchdog_start(WATCHDOG_LIMIT_MS);
    code = parent_run(&o, &why) == GS_E_OK ? CLI_GOOD : cli_fail(CLI_REFUSED, NULL, "%s", why.text);
    watchdog_stop();
    gs_arena_fini(&arena);
    config_free(c);
    return code;
}

static int
ready(int argc, char **argv)
{
    struct ask a = { .format = CLI_TABLE };
    const struct cli_option table[] = { CLI_SOCKET_OPTION(a.socket) };
    const struct cli_command cmd = {
        .name = "pods ready",
        .operands = "",
        .help = "Exit with 0 if this container serves the pods of its node, or has handed them\n"
                "over. Use it as the probe: during an update, the old pod responds to /ready.",
        .options = table,
        .option_count = GS_COUNT(table),
    };
    struct gs_why why = { "" };
    int operands;
    int code = cli_parse(&cmd, argc, argv, &operands);
    gs_err e;

    if (code != CLI_GO_ON)
        return code;
    ask_open(&a);
    e = parent_ask_ready(a.socket ? a.socket : CONFIG_SYSTEM_SOCKET, &why);
    if (e != GS_E_OK)
        code = cli_fail(e == GS_E_AGAIN ? CLI_REFUSED : CLI_UNREACHABLE, NULL, "%s", why.text);
    return ask_close(&a, code);
}

/* Counts the nodes that are not done, and prints them unless `to` is NULL. */
static size_t
list_pending(const struct ask *a, FILE *to)
{
    static const char *const lists[] = { "uninstall", "missing" };
    size_t count = 0;

    for (size_t i = 0; i < GS_COUNT(lists); i++) {
        const struct tree *nodes = ask_list(a->root, lists[i]);

        for (size_t k = 0; k < nodes->count; k++) {
            if (ask_is(nodes->items[k], "done", "true"))
                continue;
            count++;
            if (to)
                (void)fprintf(to, "node %s: %s\n", ask_text_or(nodes->items[k], "node", "?"),
                              ask_text_or(nodes->items[k], "why", "?"));
        }
    }
    return count;
}

static int
await_uninstall(struct ask *a, const char *method, const char *path)
{
    uint64_t until_ns = gs_clock_ns() + UNINSTALL_NS;
    int code;

    while ((code = ask_node(a, method, path, GS_SLICE_NONE, ASK_MS)) == CLI_GO_ON &&
           list_pending(a, NULL) > 0) {
        if (gs_clock_ns() >= until_ns)
            return cli_fail(CLI_REFUSED,
                            "repair these nodes, "
                            "then run this again",
                            "nodes that are not uninstalled: %zu", list_pending(a, stderr));
        (void)poll(NULL, 0, UNINSTALL_AGAIN_MS);
    }
    if (code == CLI_GO_ON)
        (void)printf("nodes whose pods have left the mesh: %zu\n",
                     ask_list(a->root, "uninstall")->count);
    return code;
}

/* They were not asked, and may still have guards and the CNI entry. */
static int
refuse_dead_members(struct ask *a)
{
    int code = ask_node(a, "GET", "/api/v1/members", GS_SLICE_NONE, ASK_MS);
    const struct tree *members = ask_list(a->root, "members");

    for (size_t i = 0; i < members->count; i++) {
        const char *name = ask_text_or(members->items[i], "name", "?");

        if (ask_is(members->items[i], "state", "dead"))
            code = cli_fail(
                CLI_REFUSED,
                gs_arena_printf(&a->arena,
                                "start it, or run gossamer forget %s; then run this again", name),
                "node %s is dead, so it is not uninstalled", name);
    }
    return code;
}

static int
uninstall(int argc, char **argv)
{
    struct ask a = { .format = CLI_TABLE };
    const char *conf_dir = CNI_CONF_DIR;
    bool all = false;
    const struct cli_option table[] = {
        { 0, "all", CLI_SWITCH, &all, NULL, "on all nodes of the mesh", { 0 } },
        CLI_SOCKET_OPTION(a.socket),
        CONF_DIR_OPTION(conf_dir),
    };
    const struct cli_command cmd = {
        .name = "pods uninstall",
        .operands = "",
        .help = "Take all pods of this node out of the mesh, and remove their guards and the CNI\n"
                "entry. Run this before you delete the DaemonSet. Open connections continue. The\n"
                "routes that they need are removed with the last one, or with this pod. A new\n"
                "DaemonSet pod installs everything again. If none runs, this removes its remains.",
        .options = table,
        .option_count = GS_COUNT(table),
    };
    struct gs_why why = { "" };
    int operands;
    int code = cli_parse(&cmd, argc, argv, &operands);

    if (code != CLI_GO_ON)
        return code;
    ask_open(&a);
    if (all)
        code = await_uninstall(&a, "POST", "/api/v1/pods/uninstall-all");
    else if (ask_try(&a, "GET", "/live", GS_SLICE_NONE, ASK_MS, &why) != GS_E_NOT_FOUND)
        code = await_uninstall(&a, "GET", "/api/v1/pods/uninstall");
    else if (parent_clean(a.socket ? a.socket : CONFIG_SYSTEM_SOCKET, conf_dir, &why) != GS_E_OK)
        code = cli_fail(CLI_REFUSED, NULL, "%s", why.text);
    else
        (void)puts("removed the guards, the routes and the CNI entry from this node");
    if (all && code == CLI_GO_ON)
        code = refuse_dead_members(&a);
    return ask_close(&a, code);
}

int
cmd_pods(int argc, char **argv)
{
    static const struct cli_entry commands[] = {
        { "run", run, "run a node that captures pods" },
        { "ready", ready, "test whether this container is ready" },
        { "uninstall", uninstall, "take all pods out of the mesh, before deleting the DaemonSet" },
    };

    return cli_dispatch("gossamer pods", commands, GS_COUNT(commands), argc, argv, NULL);
}
