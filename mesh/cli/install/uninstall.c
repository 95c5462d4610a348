/* uninstall.c - `gossamer uninstall` reverses `gossamer install`. Every step can be repeated, and
 * the binary goes last, so that the command can be run again after a failure. */
#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <unistd.h>

#include <gossamer/base/file.h>

#include "mesh/cli/command.h"
#include "mesh/cli/install/system.h"

#define LEAVE_MS 3600000 /* the node ends the wait itself, after timeouts.drain */
#define VIEWERS "gossamer-viewer"
#define CAPTURE_STATE "/var/lib/gossamer-capture"

static bool purges, is_forced;

static bool
remove_file(const char *path)
{
    if (unlink(path) != 0)
        return errno == ENOENT || system_fail("remove", path);
    (void)printf("removed %s\n", path);
    return true;
}

static bool
remove_folder(const char *path)
{
    if (!gs_file_exists(path))
        return true;
    if (!system_run(WORDS("rm", "-r", "--one-file-system", path)))
        return false;
    (void)printf("removed %s\n", path);
    return true;
}

/* In the order in which they are stopped. The socket would start the node again, and the capture
 * would send connections to a node that is gone. */
static const char *const units[] = { "gossamer-watch.service", "gossamer.socket",
                                     "gossamer-capture.service", "gossamer.service" };
#define NODE_UNIT (GS_COUNT(units) - 1)

static const char *
path_of(size_t unit, struct gs_arena *arena)
{
    return gs_arena_printf(arena, UNITS "/%s", units[unit]);
}

static bool
stop_unit(size_t unit, struct gs_arena *arena)
{
    return !gs_file_exists(SYSTEMD_RUNS) || !gs_file_exists(path_of(unit, arena)) ||
           system_run(WORDS("systemctl", "--quiet", "stop", units[unit]));
}

/* Disabling needs no running systemd. */
static bool
remove_unit(size_t unit, struct gs_arena *arena)
{
    return !gs_file_exists(path_of(unit, arena)) ||
           (system_run(WORDS("systemctl", "--quiet", "disable", units[unit])) &&
            remove_file(path_of(unit, arena)));
}

/* Makes the running node leave the mesh. Returns false if its state directory still has totals of
 * cost that the rest of the mesh lacks, or may have. */
static bool
leave(struct ask *a)
{
    if (ask_node(a, "POST", "/api/v1/leave", GS_SLICE_NONE, LEAVE_MS) != CLI_GO_ON)
        return false;
    if (tree_is(a->root, "left", "true"))
        (void)printf("%s has left the mesh\n", tree_text_or(a->root, "node", "?"));
    return tree_is(a->root, "left", "true") || tree_is(a->root, "last", "true");
}

static bool
purge(void)
{
    return remove_folder("/etc/gossamer") && remove_folder(CONFIG_SYSTEM_STATE) &&
           remove_folder(CAPTURE_STATE) && remove_folder("/var/log/gossamer") &&
           (!getpwnam(GS_SERVICE_USER) || system_run(WORDS("userdel", GS_SERVICE_USER))) &&
           (!getgrnam(VIEWERS) || system_run(WORDS("groupdel", VIEWERS)));
}

static int
stop(struct ask *a)
{
    bool is_active = system_is_active();
    struct gs_why why;

    if (!is_active && ask_try(a, "GET", "/ready", GS_SLICE_NONE, ASK_MS, &why) == GS_E_OK)
        return cli_fail(CLI_REFUSED, "sudo gossamer node leave",
                        "a node runs here that systemd has not started");
    if (!GS_ALL(i, NODE_UNIT, stop_unit(i, &a->arena)))
        return CLI_REFUSED;
    if (is_active && !leave(a) && !is_forced)
        return cli_fail(CLI_REFUSED,
                        "when a full node is up, run sudo gossamer install --start, and then this "
                        "again; or add --force",
                        "the node could not hand its totals of cost to the mesh, so nothing was "
                        "removed");
    if (!is_active && gs_file_exists(CONFIG_SYSTEM_STATE) && gs_file_exists(PROGRAM))
        (void)puts("The node did not run. If gossamer members still lists it on another machine, "
                   "run gossamer node forget there.");
    return stop_unit(NODE_UNIT, &a->arena) ? CLI_GO_ON : CLI_REFUSED;
}

static int
uninstall(struct invocation *in)
{
    struct ask *a = &in->ask;
    int code;

    if (geteuid() != 0)
        return cli_fail(CLI_REFUSED, cli_hint_root(&a->arena), "only root can uninstall");
    if (gs_file_exists(PACKAGE))
        return cli_fail(CLI_REFUSED,
                        purges ? "sudo gossamer node leave && sudo apt purge gossamer"
                               : "sudo gossamer node leave && sudo apt remove gossamer",
                        PROGRAM " belongs to the Debian package");
    a->socket = system_socket(&a->arena);
    if ((code = stop(a)) != CLI_GO_ON)
        return code;
    /* A capture process that was killed has left its names in /etc/hosts. */
    if (gs_file_exists(CAPTURE_STATE) && gs_file_exists(PROGRAM))
        (void)system_run(WORDS(PROGRAM, "capture", "clean"));
    if (!GS_ALL(i, GS_COUNT(units), remove_unit(i, &a->arena)) || !remove_file(SYSUSERS) ||
        (gs_file_exists(SYSTEMD_RUNS) && !system_run(WORDS("systemctl", "daemon-reload"))) ||
        (purges && !purge()) || !remove_file(PROGRAM))
        return CLI_REFUSED;
    if (!purges)
        (void)puts("The configuration, the key, the state and the logs stay, in /etc/gossamer,\n"
                   "/var/lib/gossamer and /var/log/gossamer.");
    return CLI_GOOD;
}

static const struct cli_option options[] = {
    { 0, "purge", CLI_SWITCH, &purges, NULL,
      "also delete the configuration, key, state, logs and user" },
    { 0, "force", CLI_SWITCH, &is_forced, NULL, "go on even if the node cannot leave the mesh" },
};

const struct command cmd_uninstall = {
    .name = "uninstall",
    .summary = "leave the mesh, and remove what `install` has set up",
    .help = "Make the node leave the mesh, stop it and its capture, and remove the systemd units\n"
            "and " PROGRAM ". Stop your applications first.\n\n"
            "Only --purge deletes the key and the state. On the last machine of a mesh, those are\n"
            "the only copy of its policy and cost, so run gossamer backup before.",
    .example = "sudo gossamer uninstall --purge",
    CLI_OPTIONS(options),
    .shared = CLI_NEITHER,
    .run = uninstall,
};
