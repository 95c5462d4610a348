/* install.c - `gossamer install`: sets up the systemd service from the binary alone. It uses the
 * paths of the Debian package, so the package can replace it later. */
#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <pwd.h>
#include <spawn.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <gossamer/base/file.h>
#include <gossamer/limits/policy.h>

#include "mesh/cli/command.h"
#include "mesh/host/keys.h"
#include "mesh/install/texts.h"

#define PROGRAM "/usr/bin/gossamer"
#define UNITS "/usr/lib/systemd/system"
#define OWN_UNIT "/etc/systemd/system/gossamer.service"
#define SYSUSERS "/usr/lib/sysusers.d/gossamer.conf"
/* If this file exists, gossamer was installed from its package. */
#define PACKAGE "/usr/share/doc/gossamer/copyright"
#define PROGRAM_BYTES_MAX (256u << 20)

struct install {
    struct gs_buf program;
    struct config_keys keys; /* read from the file of --key; zeroed without it */
    bool replaces_invite;
    uid_t uid; /* uid and gid are the user and the group of the service */
    gid_t gid;
    unsigned changes;
};

/* Prints the error and returns false. In this file, a step that returns false has always printed
 * why. */

static bool
fail(const char *action, const char *path)
{
    (void)cli_fail(CLI_REFUSED, NULL, "cannot %s %s: %s", action, path, strerror(errno));
    return false;
}

static bool
run(const char *program, const char *argument)
{
    char *const argv[] = { (char *)(uintptr_t)program, (char *)(uintptr_t)argument, NULL };
    pid_t pid;
    int status;

    (void)fflush(stdout);
    errno = posix_spawnp(&pid, program, NULL, NULL, argv, environ);
    if (errno != 0 || waitpid(pid, &status, 0) < 0)
        return fail("run", program);
    if (status != 0)
        (void)cli_fail(CLI_REFUSED, NULL, "%s %s failed", program, argument);
    return status == 0;
}

/* ---- files ---- */

/* Writes a file, unless it already has this content and mode. We write a temporary file and rename
 * it, because systemd may use the file at any moment, and must find it complete. */
static bool
put(struct install *in, const char *path, struct gs_slice bytes, mode_t mode)
{
    char dir[PATH_MAX], temp[PATH_MAX];
    struct gs_why why;

    if (gs_file_mode(path) == mode && gs_file_has(path, bytes))
        return true;
    (void)snprintf(dir, sizeof(dir), "%s", path);
    (void)snprintf(temp, sizeof(temp), "%s.new", path);
    if (gs_dir_make(dirname(dir), 0755, &why) != GS_E_OK ||
        gs_file_write(temp, bytes, &why) != GS_E_OK) {
        (void)cli_fail(CLI_REFUSED, NULL, "%s", why.text);
        return false;
    }
    if (chmod(temp, mode) != 0 || rename(temp, path) != 0) {
        (void)fail("write", path);
        gs_file_remove(temp);
        return false;
    }
    (void)printf("wrote %s\n", path);
    in->changes++;
    return true;
}

static bool
put_files(struct install *in)
{
    return put(in, PROGRAM, gs_buf_slice(&in->program), 0755) &&
           put(in, UNITS "/gossamer.service", gs_slice_str(install_service), 0644) &&
           put(in, UNITS "/gossamer-capture.service", gs_slice_str(install_capture_service),
               0644) &&
           put(in, UNITS "/gossamer.socket", gs_slice_str(install_socket), 0644) &&
           put(in, SYSUSERS, gs_slice_str(install_sysusers), 0644);
}

static bool
put_user(struct install *in)
{
    const struct passwd *user;

    if (!run("systemd-sysusers", "gossamer.conf"))
        return false;
    if (!(user = getpwnam(GS_SERVICE_USER)))
        return fail("find the user", GS_SERVICE_USER);
    in->uid = user->pw_uid;
    in->gid = user->pw_gid;
    return true;
}

/* ---- the key ---- */

static bool
read_keys(const char *path, struct config_keys *out)
{
    GS_PROBLEMS_LOCAL(problems);
    GS_BUF_LOCAL(text, 65536);
    gs_err e;

    e = config_load_keys(path, out, &problems);
    if (e != GS_E_OK) {
        cli_problems_print(&problems, &text);
        (void)fputs(gs_buf_cstr(&text), stderr);
    }
    return e == GS_E_OK;
}

/* Checks that the new key does not conflict with the one at `path`. A mesh key that is overwritten
 * cannot be recovered, so we refuse any different one. */
static bool
agrees_with(struct install *in, const char *path, const char *hint)
{
    struct config_keys old = { 0 };
    bool same;

    if (!gs_file_exists(path))
        return true;
    if (!read_keys(path, &old))
        return false;
    if (old.invite) /* an invite may be replaced, because a new one is easy to make */
        same = strcmp(path, CONFIG_SYSTEM_KEY) == 0;
    else
        same = !in->keys.invite && memcmp(old.items[0], in->keys.items[0], CONFIG_KEY_BYTES) == 0;
    in->replaces_invite = same && old.invite;
    config_keys_fini(&old);
    if (!same)
        (void)cli_fail(CLI_REFUSED, hint, "this machine already has another key, in %s", path);
    return same;
}

static bool
take_key(struct install *in, const char *path)
{
    if (!read_keys(strcmp(path, "-") == 0 ? "/dev/stdin" : path, &in->keys))
        return false;
    if (gs_file_exists(CONFIG_SYSTEM_KEY))
        return agrees_with(in, CONFIG_SYSTEM_KEY,
                           "to replace it, first run: sudo mv " CONFIG_SYSTEM_KEY
                           " " CONFIG_SYSTEM_KEY ".old");
    return agrees_with(
        in, CONFIG_SYSTEM_STATE "/" KEYS_FILE,
        "it has created a mesh of its own. To discard that mesh and its policy, "
        "first run: sudo systemctl stop gossamer && sudo rm -r " CONFIG_SYSTEM_STATE);
}

static bool
put_key(struct install *in)
{
    char key[CONFIG_KEY_TEXT];
    struct gs_buf text;
    bool good;

    if (!in->keys.items || (gs_file_exists(CONFIG_SYSTEM_KEY) && !in->replaces_invite))
        return true;
    gs_buf_init_secret(&text, CONFIG_KEY_FILE_BYTES_MAX);
    /* Allocate all the room at once, so that the buffer with the keys never moves. */
    GS_ASSERT(gs_buf_reserve(&text, CONFIG_KEY_FILE_BYTES_MAX));
    if (in->keys.invite)
        invite_write(in->keys.invite, &text);
    for (size_t i = 0; i < in->keys.count; i++) {
        config_key_text(in->keys.items[i], key);
        gs_buf_printf(&text, "%s\n", key);
    }
    good = put(in, CONFIG_SYSTEM_KEY, gs_buf_slice(&text), 0600);
    explicit_bzero(key, sizeof(key));
    gs_buf_wipe(&text);
    return good;
}

/* Makes the service's user the owner of the key file, unless that user can read the file already.
 * This also fixes a key file that root has copied into place by hand. A symbolic link is left
 * alone, because some other tool manages it. */
static bool
give_key(struct install *in)
{
    struct stat st;

    if (lstat(CONFIG_SYSTEM_KEY, &st) != 0 || !S_ISREG(st.st_mode))
        return true;
    if (st.st_uid == in->uid || (st.st_gid == in->gid && (st.st_mode & S_IRGRP)))
        return true;
    if (lchown(CONFIG_SYSTEM_KEY, in->uid, in->gid) != 0)
        return fail("change the owner of", CONFIG_SYSTEM_KEY);
    (void)puts("changed the owner of " CONFIG_SYSTEM_KEY " to " GS_SERVICE_USER);
    in->changes++;
    return true;
}

/* ---- the command ---- */

static void
print_next(const struct install *in)
{
    struct stat st;

    if (in->changes == 0)
        (void)puts("nothing changed");
    (void)fflush(stdout);
    if (gs_file_bytes(OWN_UNIT) > 0)
        (void)fputs("warning: " OWN_UNIT " hides the unit of this version\n"
                    "  hint: sudo rm " OWN_UNIT " && sudo systemctl reenable gossamer\n",
                    stderr);
    /* If the service's user does not own the runtime folder, the systemd unit is not running. */
    if (stat(CONFIG_SYSTEM_RUNTIME, &st) != 0 || st.st_uid != in->uid)
        (void)fputs("Next, edit " CONFIG_SYSTEM_FILE
                    " and run: sudo systemctl enable --now gossamer gossamer-capture\n",
                    stderr);
    else if (in->changes > 0)
        (void)fputs("To update the running node, run: sudo systemctl reload gossamer && "
                    "sudo systemctl try-restart gossamer-capture\n",
                    stderr);
}

static int
install(struct install *in, const char *key)
{
    bool packaged = gs_file_exists(PACKAGE);
    struct gs_why why;

    if (gs_file_read("/proc/self/exe", GS_FILE_REGULAR, &in->program, &why) != GS_E_OK)
        return cli_fail(CLI_REFUSED, NULL, "/proc/self/exe %s", why.text);
    if (packaged && !gs_file_has(PROGRAM, gs_buf_slice(&in->program)))
        return cli_fail(CLI_REFUSED, "upgrade the package, or first run: sudo apt remove gossamer",
                        PROGRAM " belongs to the Debian package");
    if (key && !take_key(in, key))
        return CLI_REFUSED;
    (void)umask(022);
    if (!packaged && !put_files(in))
        return CLI_REFUSED;
    if (!put_user(in) || !put_key(in) || !give_key(in))
        return CLI_REFUSED;
    if (!gs_file_exists(CONFIG_SYSTEM_FILE) &&
        !put(in, CONFIG_SYSTEM_FILE, gs_slice_str(install_yaml), 0644))
        return CLI_REFUSED;
    (void)mkdir(CONFIG_SYSTEM_SERVICES, 0755); /* may fail, because the node also runs without it */
    /* Reload the units only if systemd runs. It does not while a machine image is being built. */
    if (!packaged && gs_file_exists("/run/systemd/system") && !run("systemctl", "daemon-reload"))
        return CLI_REFUSED;
    print_next(in);
    return CLI_GOOD;
}

static const char *key_file;

static const struct cli_option options[] = {
    { 0, "key", CLI_TEXT, &key_file, "FILE",
      "also install this mesh key or invite; - is standard input" },
};

static int
run_install(struct invocation *in)
{
    struct install state = { 0 };
    int code;

    if (geteuid() != 0)
        return cli_fail(CLI_REFUSED, cli_hint_root(&in->ask.arena), "only root can install");
    gs_buf_init(&state.program, PROGRAM_BYTES_MAX);
    code = install(&state, key_file);
    config_keys_fini(&state.keys);
    gs_buf_fini(&state.program);
    return code;
}

const struct command cmd_install = {
    .name = "install",
    .summary = "install this binary as a systemd service",
    .help = "Install this binary as " PROGRAM ", with its user, its systemd units and a\n"
            "default configuration. It starts nothing, and never replaces a configuration or\n"
            "a key. Run it from a newer binary to upgrade. With the Debian package, you only\n"
            "need it for --key.",
    CLI_OPTIONS(options),
    .shared = CLI_NEITHER,
    .run = run_install,
};
