/* capture.c - the commands `gossamer capture run`, `clean` and `show`. The first two call into
 * process/ and need root. `show` prints the node's response to GET /api/v1/capture. */
#include <gossamer/base/log.h>

#include "mesh/features/capture/process/process.h"
#include "mesh/features/capture/process/setup.h"
#include "mesh/cli/command.h"
#include "mesh/cli/list.h"

static int
exit_code(gs_err e, const struct gs_why *why, struct gs_arena *arena)
{
    const char *hint;

    if (e == GS_E_OK)
        return CLI_GOOD;
    if (e == GS_E_DENIED)
        hint = cli_hint_root(arena);
    else if (e == GS_E_IN_USE)
        hint = "capture runs already; see systemctl status gossamer-capture";
    else
        hint = "remove the cause, then run: sudo gossamer capture clean";
    return cli_fail(CLI_REFUSED, hint, "%s", why->text);
}

static int
run(struct invocation *in)
{
    struct gs_why why = { "" };

    if (!in->ask.socket)
        return cli_fail(CLI_USAGE, "gossamer capture run --socket PATH",
                        "there is no default socket, because no home directory is known");
    cli_ignore_signals();
    gs_log_setup(GS_LOG_INFO, GS_LOG_TEXT);
    return exit_code(process_run(in->ask.socket, &why), &why, &in->ask.arena);
}

static const struct command run_command = {
    .name = "capture run",
    .summary = "run the capture process, without systemd",
    .help = "Let programs on this machine call services by name. This needs root. It writes\n"
            "the names of the node's services to /etc/hosts, leads their virtual addresses\n"
            "to the node, and sets up the guard. SIGTERM or Ctrl-C removes all of that. With\n"
            "systemd, use systemctl enable --now gossamer-capture instead.",
    .example = "sudo gossamer capture run",
    .shared = CLI_ONLY_SOCKET,
    .run = run,
};

static int
clean(struct invocation *in)
{
    struct gs_why why = { "" };

    return exit_code(process_clean(&why), &why, &in->ask.arena);
}

static const struct command clean_command = {
    .name = "capture clean",
    .summary = "remove what a killed capture process has left",
    .help = "Remove the names and the route that a killed capture process has left.",
    .example = "sudo gossamer capture clean",
    .shared = CLI_NEITHER,
    .run = clean,
};

static void
print_refused(const struct tree *all)
{
    GS_VEC_EACH_POINTER(const struct tree, r, all) {
        cli_printf("refused: connect() to %s.%s at %s, because %s\n", tree_text(r, "service"),
                   tree_text(r, "namespace"), tree_text(r, "address"), tree_text(r, "why"));
    }
}

static int
print_capture(const struct ask *a)
{
    static const struct list_column columns[] = {
        { "SERVICE", "service", LIST_SERVICE },
        { "ADDRESS", "address", LIST_TEXT },
        { "PORTS", "ports", LIST_TEXT },
        { "NAMES", "names", LIST_ITEMS },
    };
    const struct tree *hosts = tree_list(a->root, "capture");
    const struct tree *process = tree_find(a->root, "process");
    const struct tree *rules = tree_list(process, "rules");

    if (!tree_text(process, "pid") && tree_is(a->root, "kubernetes", "true")) {
        (void)puts("this node captures pods, which find services by the cluster's DNS\n"
                   "  hint: gossamer endpoints pods -n NAMESPACE lists the captured pods");
        print_refused(tree_list(a->root, "refused"));
        return CLI_GOOD;
    }
    if (!tree_text(process, "pid")) {
        (void)puts("capture is off\n  hint: sudo systemctl enable --now gossamer-capture");
        if (tree_text(a->root, "proxy_port"))
            (void)printf("  hint: without root, use the proxy port: http_proxy=http://%s\n",
                         tree_text(a->root, "proxy_port"));
        return CLI_GOOD;
    }
    list_print(columns, GS_COUNT(columns), hosts->items, hosts->count, a->format);
    for (size_t i = 0; i < hosts->count; i++) {
        const struct tree *omitted = tree_find(hosts->items[i], "omitted");

        for (size_t k = 0; omitted && omitted->kind == TREE_MAP && k < omitted->count; k++)
            cli_printf("left out: %.*s, because %.*s\n", GS_SLICE_FMT(omitted->pairs[k].key),
                       GS_SLICE_FMT(omitted->pairs[k].value->text));
    }
    print_refused(tree_list(a->root, "refused"));
    (void)puts("\nrules of the nftables table inet " SETUP_TABLE ":");
    for (size_t i = 0; i < rules->count; i++)
        cli_printf("  %.*s\n", GS_SLICE_FMT(rules->items[i]->text));
    if (!tree_is(process, "capturing", "true") || tree_find(process, "problems")->count > 0)
        (void)puts("\ncapture has a problem\n  hint: gossamer check");
    return CLI_GOOD;
}

static int
show(struct invocation *in)
{
    int code = ask_get(&in->ask, "/api/v1/capture");

    return code == CLI_GO_ON && !ask_print_json(&in->ask) ? print_capture(&in->ask) : code;
}

static const struct command show_command = {
    .name = "capture show",
    .summary = "list names, addresses and rules",
    .help = "List the names and virtual addresses of the services, and the rules in the kernel.",
    .example = "gossamer capture show",
    .run = show,
};

const struct command cmd_capture = {
    .name = "capture",
    .summary = "let programs on this machine call services by name",
    .commands = CLI_COMMANDS(&show_command, &run_command, &clean_command),
};
