/* config_paths.c - finds the default paths of the configuration file, the state and the admin
 * socket. The directories that systemd provides come first. Otherwise root gets the paths of the
 * system, and other users those of the XDG specification. */
#include "mesh/model/config/config.h"

#include <pwd.h>

const char *
config_env(char *const *env, const char *name)
{
    size_t len = strlen(name);

    for (; env && *env; env++) {
        if (strncmp(*env, name, len) == 0 && (*env)[len] == '=')
            return (*env)[len + 1] ? *env + len + 1 : NULL;
    }
    return NULL;
}

/* Returns the path if it is absolute, and otherwise NULL. The XDG specification requires that
 * relative paths be ignored. */
static const char *
absolute(const char *path)
{
    return path && path[0] == '/' ? path : NULL;
}

/* $VARIABLE/gossamer, otherwise HOME/FALLBACK/gossamer; NULL without a home directory. */
static const char *
xdg_dir(char *const *env, const char *variable, const char *home, const char *fallback,
        struct gs_arena *arena)
{
    const char *base = absolute(config_env(env, variable));

    if (base)
        return gs_arena_printf(arena, "%s/gossamer", base);
    return home ? gs_arena_printf(arena, "%s/%s/gossamer", home, fallback) : NULL;
}

static const char *
join(struct gs_arena *arena, const char *dir, const char *name)
{
    return dir ? gs_arena_printf(arena, "%s/%s", dir, name) : NULL;
}

static void
paths_of_user(uint32_t uid, char *const *env, struct gs_arena *arena, struct config_paths *out)
{
    const char *home = absolute(config_env(env, "HOME"));
    const char *runtime;

    if (uid == 0) {
        *out =
            (struct config_paths){ CONFIG_SYSTEM_FILE, CONFIG_SYSTEM_STATE, CONFIG_SYSTEM_SOCKET };
        return;
    }
    if (!home) {
        const struct passwd *pw = getpwuid(uid); /* not thread-safe; no other thread runs yet */

        home = pw ? absolute(gs_arena_strdup(arena, gs_slice_str(pw->pw_dir))) : NULL;
    }
    out->file =
        join(arena, xdg_dir(env, "XDG_CONFIG_HOME", home, ".config", arena), "gossamer.yaml");
    out->state_dir = xdg_dir(env, "XDG_STATE_HOME", home, ".local/state", arena);
    runtime = xdg_dir(env, "XDG_RUNTIME_DIR", NULL, "", arena);
    out->socket = join(arena, runtime ? runtime : out->state_dir, "admin.sock");
}

/* Returns the first directory in a variable of systemd, which separates several by colons. */
static const char *
unit_dir(char *const *env, const char *variable, struct gs_arena *arena)
{
    const char *dirs = absolute(config_env(env, variable));

    return dirs ? gs_arena_strdup(arena, gs_slice(dirs, strcspn(dirs, ":"))) : NULL;
}

void
config_paths_get(uint32_t uid, char *const *env, struct gs_arena *arena, struct config_paths *out)
{
    const char *state = unit_dir(env, "STATE_DIRECTORY", arena);
    const char *runtime = unit_dir(env, "RUNTIME_DIRECTORY", arena);

    paths_of_user(uid, env, arena, out);
    if (state)
        out->state_dir = state;
    if (runtime)
        out->socket = join(arena, runtime, "admin.sock");
}

const char *
config_viewer_socket(const char *admin_socket, struct gs_arena *arena)
{
    const char *slash = strrchr(admin_socket, '/'), *name = slash ? slash + 1 : admin_socket;

    return gs_arena_printf(arena, "%.*s" CONFIG_VIEWER_FOLDER "/%s", (int)(name - admin_socket),
                           admin_socket, name);
}

bool
config_is_viewer_socket(const char *path)
{
    const char *slash = strrchr(path, '/');

    return slash && gs_slice_ends(gs_slice(path, (size_t)(slash - path)),
                                  GS_SLICE("/" CONFIG_VIEWER_FOLDER));
}
