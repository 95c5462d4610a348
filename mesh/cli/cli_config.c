/* cli_config.c - loads the configuration that a command's options select, and finds the admin
 * socket of the node that the command should ask. */
#include "mesh/cli/cli.h"

#include <unistd.h>

#include <gossamer/base/file.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/config/codes.h"

#define FINDINGS_BYTES_MAX (1u << 20)

/* Converts --set and --node into flags for config_load(). Returns false if one is not valid. */
static bool
collect(const struct cli_config *o, struct gs_arena *arena, struct config_flag *flags,
        size_t *count, struct gs_problems *problems)
{
    struct gs_why why;
    bool good = true;

    *count = 0;
    for (size_t i = 0; i < o->sets.count; i++) {
        if (config_flag_parse(o->sets.items[i], arena, &flags[*count], &why) == GS_E_OK) {
            ++*count;
            continue;
        }
        good = false;
        gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_VALUE, "--set", 0, 0, NULL, "%s",
                        why.text);
    }
    if (o->node)
        flags[(*count)++] = (struct config_flag){ "--node", "node", o->node };
    return good;
}

bool
cli_config_opts(const struct cli_config *o, struct gs_arena *arena, struct config_opts *out,
                struct gs_problems *problems)
{
    struct config_flag *flags = gs_arena_zalloc(arena, (CLI_TEXTS_MAX + 1) * sizeof(*flags));

    *out = (struct config_opts){
        .file = o->file,
        .uid = geteuid(),
        .env = environ,
        .flags = flags,
        .starts = o->starts,
    };
    return collect(o, arena, flags, &out->flag_count, problems);
}

struct config *
cli_config_load(const struct cli_config *o, struct gs_problems *problems)
{
    struct config *c = NULL;
    struct config_opts opts;
    GS_ARENA_LOCAL(arena, 1024);
    bool good = cli_config_opts(o, &arena, &opts, problems);

    if (config_load(&opts, &c, problems) != GS_E_OK || !good) {
        config_free(c);
        c = NULL;
    }
    return c;
}

int
cli_config_need(const struct cli_config *o, struct config **out)
{
    GS_PROBLEMS_LOCAL(problems);
    GS_BUF_LOCAL(text, FINDINGS_BYTES_MAX);
    struct config *c = cli_config_load(o, &problems);

    /* Notes are left out here; `gossamer check -o json` has them. */
    for (size_t i = 0; i < problems.count; i++) {
        if (problems.items[i].severity != GS_SEV_NOTE)
            gs_problem_print(&problems.items[i], &text);
    }
    if (text.len > 0)
        (void)fwrite(text.ptr, 1, text.len, stderr);
    if (!c)
        return CLI_REFUSED;
    *out = c;
    return CLI_GO_ON;
}

/* ---- finding the node ---- */

const char *
cli_config_peek(const char *file, const char *key, struct gs_arena *arena)
{
    const struct tree *value = NULL;
    GS_PROBLEMS_LOCAL(ignored);
    struct tree_docs docs;
    GS_BUF_LOCAL(text, TREE_TEXT_MAX);

    if (gs_file_read(file, GS_FILE_REGULAR, &text, NULL) == GS_E_OK &&
        tree_parse_yaml(gs_buf_slice(&text), file, arena, &docs, &ignored) == GS_E_OK &&
        docs.count > 0)
        value = tree_at(docs.docs[0], key);
    return value && value->text.len > 0 ? value->text.ptr : NULL;
}

static const char *
socket_in(const char *file, struct gs_arena *arena)
{
    const char *path = cli_config_peek(file, "admin.socket", arena);

    return path && path[0] == '/' ? path : NULL;
}

static bool
exists(const char *path)
{
    return path && access(path, F_OK) == 0;
}

/* A user who may not use the system's admin socket may still be a viewer. */
static const char *
usable_socket(const char *admin_socket, struct gs_arena *arena)
{
    const char *viewers = config_viewer_socket(admin_socket, arena);

    return access(admin_socket, W_OK) != 0 && access(viewers, W_OK) == 0 ? viewers : admin_socket;
}

const char *
cli_socket(struct gs_arena *arena)
{
    const char *given = config_env(environ, "GOSSAMER_SOCKET");
    struct config_paths own;

    if (given)
        return given;
    config_paths_get(geteuid(), environ, arena, &own);
    if (exists(own.socket))
        return own.socket;
    /* A user with a configuration of their own gets their own socket, even if that node is stopped.
     * Otherwise a change that is meant for it would reach the system's node. */
    if (geteuid() != 0 && exists(own.file))
        return (given = socket_in(own.file, arena)) ? given : own.socket;
    if (exists(CONFIG_SYSTEM_SOCKET))
        return usable_socket(CONFIG_SYSTEM_SOCKET, arena);
    if (exists(CONFIG_SYSTEM_FILE))
        return usable_socket(socket_in(CONFIG_SYSTEM_FILE, arena) ?: CONFIG_SYSTEM_SOCKET, arena);
    return own.socket;
}
