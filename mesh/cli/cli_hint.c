/* cli_hint.c - adapts the commands that hints suggest, so that they work as printed. For example,
 * if the user has typed --socket PATH, then "gossamer members" in a hint gets that option, too. If
 * the socket cannot be reached, this file also suggests a command with sudo. */
#include "mesh/cli/cli.h"

#include <grp.h>
#include <sys/stat.h>
#include <unistd.h>

#include <gossamer/base/file.h>

#define TYPED_BYTES 1024
#define PROGRAM "gossamer "

static char typed[TYPED_BYTES];       /* the command line; empty if it is too long */
static char socket_text[TYPED_BYTES]; /* " --socket PATH"; empty: the default */

const char *
cli_quote(struct gs_arena *arena, const char *word)
{
    static const char plain[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
                                "_@%+=:,./-";
    const char *out = "'";
    size_t len;

    if (word[0] && word[strspn(word, plain)] == '\0')
        return word;
    for (; (len = strcspn(word, "'")), word[len]; word += len + 1)
        out = gs_arena_printf(arena, "%s%.*s'\\''", out, (int)len, word);
    return gs_arena_printf(arena, "%s%s'", out, word);
}

void
cli_hint_typed(int argc, char **argv)
{
    GS_ARENA_LOCAL(arena, 1024);
    size_t len = 0;

    for (int i = 0; i < argc && len < sizeof(typed); i++)
        len += (size_t)snprintf(typed + len, sizeof(typed) - len, "%s%s", i > 0 ? " " : "",
                                cli_quote(&arena, argv[i]));
    if (len >= sizeof(typed))
        typed[0] = '\0';
}

void
cli_hint_socket(const char *path)
{
    GS_ARENA_LOCAL(arena, 1024);

    if (!path || (size_t)snprintf(socket_text, sizeof(socket_text), " --socket %s",
                                  cli_quote(&arena, path)) >= sizeof(socket_text))
        socket_text[0] = '\0';
}

/* If the text begins with a command that asks a node, returns the length of its name. Otherwise
 * returns 0. */
static size_t
asking_command_len(const char *text)
{
    static const char *const commands[] = {
        "analyze",       "apply",          "check",         "debug",        "delete",
        "drain",         "endpoints",      "events",        "explain",      "get",
        "members",       "rollback",       "services",      "split",        "stat",
        "undrain",       "weight",         "why",           "edges",        "tap",
        "node forget",   "node identity",  "node leave",    "node open",    "authz",
        "cost",          "invites",        "deregister",    "capture show", "keys ban",
        "keys export",   "keys rotate",    "budgets reset", "budgets",      "rollout abort",
        "rollout start", "rollout status",
    };

    for (size_t i = 0; i < GS_COUNT(commands); i++) {
        size_t len = strlen(commands[i]);

        if (strncmp(text, commands[i], len) == 0 && (text[len] < 'a' || text[len] > 'z'))
            return len;
    }
    return 0;
}

const char *
cli_hint(struct gs_arena *arena, const char *hint)
{
    const char *out = "", *at = hint, *found;

    if (!hint || !socket_text[0] || strstr(hint, "--socket"))
        return hint;
    while ((found = strstr(at, PROGRAM))) {
        const char *command = found + strlen(PROGRAM);
        size_t len = asking_command_len(command);

        out = gs_arena_printf(arena, "%s%.*s%s", out, (int)(command + len - at), at,
                              len > 0 ? socket_text : "");
        at = command + len;
    }
    return gs_arena_printf(arena, "%s%s", out, at);
}

const char *
cli_hint_root(struct gs_arena *arena)
{
    return typed[0] ? gs_arena_printf(arena, "try `sudo %s`", typed) : "run the command with sudo";
}

static bool
belongs_to_service(const char *path)
{
    const struct group *group = getgrnam(GS_SERVICE_USER);
    struct stat st;

    return group && stat(path, &st) == 0 && st.st_gid == group->gr_gid;
}

const char *
cli_hint_sudo(struct gs_arena *arena, gs_err e, const char *path)
{
    bool given = strstr(typed, " --socket") != NULL;
    struct config_paths own, root;
    bool is_own;

    config_paths_get(geteuid(), environ, arena, &own);
    config_paths_get(0, NULL, arena, &root);
    if (!typed[0])
        return NULL;
    if (e == GS_E_DENIED && (given || strcmp(path, root.socket) == 0))
        return gs_arena_printf(arena, "%s%s", cli_hint_root(arena),
                               belongs_to_service(path)
                                   ? ", or run `sudo usermod -aG gossamer $USER` and log in again. "
                                     "The group " GS_VIEWER_GROUP " gives read-only access instead"
                                   : "");
    if (e == GS_E_NOT_FOUND && strcmp(path, root.socket) == 0 && getgrnam(GS_SERVICE_USER))
        return "sudo systemctl start gossamer; if that fails: sudo journalctl -u gossamer -e";
    /* The hint needs --socket, because sudo removes GOSSAMER_SOCKET from the environment. */
    if (e == GS_E_DENIED)
        return gs_arena_printf(arena, "try `sudo %s --socket %s`", typed, cli_quote(arena, path));
    if (e != GS_E_NOT_FOUND || given || config_env(environ, "GOSSAMER_SOCKET"))
        return NULL;
    is_own = own.socket && strcmp(path, own.socket) == 0 && strcmp(path, root.socket) != 0;
    if (is_own && access(root.socket, F_OK) == 0)
        return gs_arena_printf(arena, "try `sudo %s`: there is a node at %s", typed, root.socket);
    return NULL;
}
