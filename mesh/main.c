/* main.c - the entry point of the program, and its list of commands. Each command is defined in
 * cli/, or in the folder of its feature. The help shows them in the order of commands[]. */
#include <fcntl.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <gossamer/tls.h>

#include "mesh/cli/command.h"

/* The flags of a distribution come after ours, and could lower the level without a word. */
#if (defined(GS_PORTABLE) || defined(GS_PACKAGE)) && __USE_FORTIFY_LEVEL < 3
#error "a release needs -O2 and _FORTIFY_SOURCE=3; if CFLAGS or CPPFLAGS is set, unset it"
#endif

extern const struct command cmd_analyze, cmd_apply, cmd_authz, cmd_backup, cmd_ban, cmd_budgets,
    cmd_capture, cmd_check, cmd_compare, cmd_config, cmd_cost, cmd_dashboard, cmd_debug, cmd_delete,
    cmd_demo, cmd_deregister, cmd_drain, cmd_edges, cmd_endpoints, cmd_events, cmd_exec,
    cmd_explain, cmd_forget, cmd_get, cmd_identity, cmd_install, cmd_invite, cmd_invites, cmd_keys,
    cmd_leave, cmd_members, cmd_new_mesh, cmd_open, cmd_pods, cmd_register, cmd_reload, cmd_restore,
    cmd_rollback, cmd_rollout, cmd_run, cmd_services, cmd_split, cmd_stat, cmd_status, cmd_tap,
    cmd_undrain, cmd_uninstall, cmd_version, cmd_weight, cmd_why;

static const struct command cmd_node = {
    .name = "node",
    .summary = "show a node's identity; remove a node, or make it ready",
    .commands = CLI_COMMANDS(&cmd_identity, &cmd_leave, &cmd_forget, &cmd_open, &cmd_new_mesh),
};

/* clang-format off */
static const struct command *const commands[] = {
    CLI_HEADING("Get started"),
    &cmd_demo, &cmd_install, &cmd_run, &cmd_capture, &cmd_pods, &cmd_config, &cmd_reload,
    &cmd_uninstall,
    CLI_HEADING("See what the mesh does"),
    &cmd_status, &cmd_dashboard, &cmd_services, &cmd_endpoints, &cmd_stat, &cmd_edges, &cmd_tap,
    &cmd_events, &cmd_cost, &cmd_budgets,
    CLI_HEADING("Find a problem"),
    &cmd_check, &cmd_why, &cmd_explain, &cmd_analyze, &cmd_debug,
    CLI_HEADING("Change routing policy"),
    &cmd_apply, &cmd_get, &cmd_delete, &cmd_split, &cmd_compare, &cmd_rollout, &cmd_rollback,
    CLI_HEADING("Manage instances"),
    &cmd_exec, &cmd_register, &cmd_drain, &cmd_weight,
    CLI_HEADING("Manage nodes and access"),
    &cmd_members, &cmd_node, &cmd_invite, &cmd_keys, &cmd_authz, &cmd_backup, &cmd_restore,
    /* The commands from here on get no line of their own in the help. Either the help mentions them
     * elsewhere, or they are short for a command of a group. */
    CLI_HEADING(NULL),
    &cmd_version, &cmd_deregister, &cmd_undrain, &cmd_invites,
    &cmd_leave, &cmd_forget, &cmd_ban,
    NULL
};
/* clang-format on */

int
main(int argc, char **argv)
{
    /* No core dump: keys and credentials are all over the heap, and even in registers. */
    (void)prctl(PR_SET_DUMPABLE, 0);
    /* If stdin, stdout or stderr is closed, one of libuv's own descriptors would get its number. So
     * we fill the gap with /dev/null. We open stdin only for writing, and the other two only for
     * reading, so that using them still fails as it would if they were closed. */
    for (int fd = 0; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) < 0)
            (void)open("/dev/null", fd == STDIN_FILENO ? O_WRONLY : O_RDONLY);
    }
    tls_count_memory();
#ifdef GS_PORTABLE
    tls_ignore_host_config();
#endif
    cli_hint_typed(argc, argv);
    return cli_finish(cli_dispatch(&(const struct command){ .commands = commands }, argc, argv));
}
