/* reload.c - `gossamer reload`. systemd reloads the node that it runs, because only so can a new
 * process take over. Any other node reads its configuration again, as after SIGHUP. */
#include <unistd.h>

#include <gossamer/base/clock.h>

#include "mesh/cli/command.h"
#include "mesh/cli/install/system.h"

#define RELOAD_MS 60000

static int
print_rejected(const struct ask *a)
{
    (void)ask_print_findings(tree_find(a->root, "reload"), "errors", stderr);
    return cli_fail(CLI_REFUSED, NULL, "the node goes on with its former configuration");
}

static int
reload_service(struct ask *a)
{
    double started_s = (double)gs_clock_wall_ms() / 1000;
    struct config *config;
    struct gs_why why;

    if (geteuid() != 0)
        return cli_fail(CLI_REFUSED, cli_hint_root(&a->arena), "only root can reload the service");
    if (system_run(WORDS("systemctl", "reload", "gossamer.service"))) {
        (void)puts("reloaded: a new process has taken over");
        return CLI_GOOD;
    }
    if (ask_try(a, "GET", "/api/v1/config", GS_SLICE_NONE, ASK_MS, &why) == GS_E_OK &&
        tree_is(tree_find(a->root, "reload"), "result", "rejected") &&
        tree_number(tree_find(a->root, "reload"), "time") >= started_s)
        return print_rejected(a);
    /* The new process may have rejected the file before it has asked the node. */
    if (cli_config_need(&(struct cli_config){ .file = CONFIG_SYSTEM_FILE }, &config) == CLI_GO_ON)
        config_free(config);
    return cli_fail(CLI_REFUSED, "sudo journalctl -u gossamer -e", "the reload has failed");
}

static int
reload(struct invocation *in)
{
    struct ask *a = &in->ask;
    const struct tree *result;
    int code;

    if (a->socket && strcmp(a->socket, system_socket(&a->arena)) == 0 && system_is_active())
        return reload_service(a);
    code = ask_node(a, "POST", "/api/v1/reload", GS_SLICE_NONE, RELOAD_MS);
    if (code != CLI_GO_ON)
        return code;
    result = tree_find(a->root, "reload");
    if (tree_is(result, "result", "rejected"))
        return print_rejected(a);
    (void)printf("reloaded %s%s\n", tree_text_or(a->root, "file", "the configuration"),
                 tree_is(result, "result", "unchanged") ? ": no setting has changed" : "");
    return CLI_GOOD;
}

const struct command cmd_reload = {
    .name = "reload",
    .summary = "make the node use its changed configuration",
    .help = "Make the node of this machine read its configuration and its key files again. No\n"
            "request fails. If the configuration is rejected, it prints why and exits with 1.\n\n"
            "For the systemd service, this is systemctl reload gossamer: a new process takes\n"
            "over, so a new binary counts too. Any other node, as in a container, acts as on\n"
            "SIGHUP, and rejects the settings that need a new process.",
    .example = "sudo gossamer reload",
    .shared = CLI_ONLY_SOCKET,
    .run = reload,
};
