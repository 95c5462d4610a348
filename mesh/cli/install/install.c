/* install.c - `gossamer install`: sets up the systemd service from the binary alone. It uses the
 * paths of the Debian package, so the package can replace it later. With --start or --join, it also
 * starts the node and waits until that is ready.
 *
 * Start reading at install(). It checks the options and the key before it changes anything, so a
 * command that is refused leaves the machine as it was. */
#include <libgen.h>
#include <limits.h>
#include <pwd.h>
#include <sys/stat.h>
#include <termios.h>
#include <unistd.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/file.h>
#include <gossamer/limits/policy.h>

#include "mesh/cli/command.h"
#include "mesh/model/config/schema.h"
#include "mesh/node/host/keys.h"
#include "mesh/cli/install/system.h"
#include "mesh/install/texts.h"

#define OWN_UNIT "/etc/systemd/system/gossamer.service"
#define PROGRAM_BYTES_MAX (256u << 20)
#define READY_S 30 /* how long --start waits for the node */
#define READY_POLL_MS 100
#define GOSSIP_PORT ":4190" /* --join needs no port if the node uses this one */

struct install {
    /* The options. Those that are texts are NULL if they were not given. */
    const char *key_file, *join;
    bool starts;

    struct ask *ask;
    /* The configuration file that --join asks for. It is NULL without that option, and if the file
     * already has those addresses. */
    const char *yaml;
    struct gs_buf program;
    struct config_keys keys; /* read from the file of --key; zeroed without it */
    bool replaces_invite;
    uid_t uid; /* uid and gid are the user and the group of the service */
    gid_t gid;
    unsigned changes;
};

/* In this file, a step that returns false has always printed why. */

static bool
print_problems(const struct gs_problems *problems)
{
    GS_BUF_LOCAL(text, 65536);

    cli_problems_print(problems, &text);
    (void)fputs(gs_buf_cstr(&text), stderr);
    return false;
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
        (void)system_fail("write", path);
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
           put(in, UNITS "/gossamer-watch.service", gs_slice_str(install_watch_service), 0644) &&
           put(in, UNITS "/gossamer.socket", gs_slice_str(install_socket), 0644) &&
           put(in, SYSUSERS, gs_slice_str(install_sysusers), 0644);
}

static bool
put_user(struct install *in)
{
    const struct passwd *user;

    if (!system_run(WORDS("systemd-sysusers", "gossamer.conf")))
        return false;
    if (!(user = getpwnam(GS_SERVICE_USER)))
        return system_fail("find the user", GS_SERVICE_USER);
    in->uid = user->pw_uid;
    in->gid = user->pw_gid;
    return true;
}

/* ---- the key ---- */

static bool
read_keys(const char *path, struct config_keys *out)
{
    GS_PROBLEMS_LOCAL(problems);

    return config_load_keys(path, out, &problems) == GS_E_OK || print_problems(&problems);
}

/* Reads a key or an invite that the user pastes into the terminal, and does not show it. An invite
 * begins with a comment, so the input ends with the first line that is neither that nor empty. */
static bool
ask_for_key(const struct termios *terminal, struct config_keys *out)
{
    struct termios hidden = *terminal;
    char line[CONFIG_KEY_FILE_BYTES_MAX];
    GS_PROBLEMS_LOCAL(problems);
    ssize_t len;
    gs_err e;

    hidden.c_lflag &= ~(tcflag_t)ECHO;
    (void)tcsetattr(STDIN_FILENO, TCSANOW, &hidden);
    (void)fputs("Paste the mesh key, and press Enter: ", stderr);
    do
        len = read(STDIN_FILENO, line, sizeof(line));
    while (len > 0 && (line[0] == '#' || line[0] == '\n'));
    /* Discard any further lines, because the shell would run them, and keep them in its history. */
    (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, terminal);
    (void)fputs("\n", stderr);
    e = config_parse_keys(gs_slice(line, len > 0 ? (size_t)len : 0), "--key", out, &problems);
    explicit_bzero(line, sizeof(line));
    return e == GS_E_OK || print_problems(&problems);
}

static bool
read_new_key(const char *path, struct config_keys *out)
{
    struct termios terminal;

    if (strcmp(path, "-") != 0)
        return read_keys(path, out);
    if (tcgetattr(STDIN_FILENO, &terminal) == 0)
        return ask_for_key(&terminal, out);
    return read_keys("/dev/stdin", out);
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
take_key(struct install *in)
{
    if (!read_new_key(in->key_file, &in->keys))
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
        return system_fail("change the owner of", CONFIG_SYSTEM_KEY);
    (void)puts("changed the owner of " CONFIG_SYSTEM_KEY " to " GS_SERVICE_USER);
    in->changes++;
    return true;
}

/* ---- the addresses to join ---- */

/* Loads the configuration as the service will, so without the variables of this shell. Unless
 * `join` is NULL, it takes the place of gossip.join. Returns NULL after it has printed errors. */
static struct config *
load_config(const char *join)
{
    const struct config_flag flag = { "--join", "gossip.join", join };
    const struct config_opts opts = { .flags = &flag, .flag_count = join ? 1 : 0 };
    GS_PROBLEMS_LOCAL(problems);
    struct config *c = NULL;

    if (config_load(&opts, &c, &problems) != GS_E_OK)
        (void)print_problems(&problems);
    return c;
}

/* Returns gossip.join as one line of YAML. */
static const char *
join_text(const struct config *c, struct gs_arena *arena)
{
    GS_BUF_LOCAL(text, 65536);

    if (c->gossip.join.count == 0)
        return "[]";
    value_print(&schema_get("gossip.join")->value, &c->gossip.join, &text);
    return gs_arena_strdup(arena, gs_buf_slice(&text));
}

/* Checks --join, and sets in->yaml. The package brings a default file that has only comments, so we
 * add the addresses to that one. A file that someone has changed stays as it is. */
static int
plan_join(struct install *in, const struct config *present, const struct config *wanted)
{
    struct gs_arena *arena = &in->ask->arena;
    const char *list = join_text(wanted, arena);

    if (wanted->gossip.join.count == 0)
        return cli_fail(CLI_USAGE, "to create a mesh, run: sudo gossamer install --start",
                        "--join needs the address of a machine of the mesh");
    if (!in->key_file && !present->gossip.key_file && !gs_file_exists(CONFIG_SYSTEM_KEY))
        return cli_fail(CLI_USAGE,
                        "add --key -, and paste what sudo gossamer keys export prints on a member",
                        "--join needs the key of the mesh");
    if (strcmp(list, join_text(present, arena)) == 0)
        return CLI_GO_ON;
    if (gs_file_exists(CONFIG_SYSTEM_FILE) &&
        !gs_file_has(CONFIG_SYSTEM_FILE, gs_slice_str(install_yaml)))
        return cli_fail(CLI_REFUSED,
                        gs_arena_printf(arena,
                                        "set gossip.join to %s in that file, and repeat "
                                        "this command",
                                        list),
                        CONFIG_SYSTEM_FILE " has other settings, and install never replaces them");
    in->yaml = gs_arena_printf(arena, "%s\ngossip:\n  join: %s\n", install_yaml, list);
    return CLI_GO_ON;
}

/* Checks what --start and --join need. */
static int
plan_start(struct install *in)
{
    struct config *present, *wanted = NULL;
    int code = CLI_GO_ON;

    if (!gs_file_exists(SYSTEMD_RUNS))
        return cli_fail(CLI_REFUSED, "without systemd, start the node with: gossamer run",
                        "cannot start the service, because systemd does not run here");
    if (!(present = load_config(NULL)))
        return CLI_REFUSED;
    in->ask->socket = gs_arena_strdup(&in->ask->arena, gs_slice_str(present->admin.socket));
    if (in->join)
        code = (wanted = load_config(in->join)) ? plan_join(in, present, wanted) : CLI_USAGE;
    config_free(wanted);
    config_free(present);
    return code;
}

static bool
put_config(struct install *in)
{
    if (!in->yaml && gs_file_exists(CONFIG_SYSTEM_FILE))
        return true;
    return put(in, CONFIG_SYSTEM_FILE, gs_slice_str(in->yaml ? in->yaml : install_yaml), 0644);
}

/* ---- starting the node ---- */

static bool
wait_until_ready(struct ask *a)
{
    uint64_t until_ns = gs_clock_ns() + READY_S * UINT64_C(1000000000);
    struct gs_why why;

    while (ask_try(a, "GET", "/ready", GS_SLICE_NONE, ASK_MS, &why) != GS_E_OK ||
           a->status != 200) {
        if (gs_clock_ns() >= until_ns)
            return false;
        (void)usleep(READY_POLL_MS * 1000);
    }
    return true;
}

/* Prints the commands that add another machine to the mesh of this node. */
static void
print_how_to_join(const struct tree *self, struct gs_arena *arena)
{
    struct gs_slice address = gs_slice_str(tree_text_or(self, "address", "ADDRESS"));

    if (gs_slice_ends(address, GS_SLICE(GOSSIP_PORT)))
        address.len -= strlen(GOSSIP_PORT);
    (void)printf("\nTo add a machine, print the mesh key here:\n"
                 "    sudo gossamer keys export\n"
                 "Then run this on the other machine, and paste the key:\n"
                 "    sudo gossamer install --join %s --key -\n",
                 cli_quote(arena, gs_arena_strdup(arena, address)));
}

static int
print_started(const struct install *in)
{
    struct ask *a = in->ask;
    int code = ask_node(a, "GET", "/api/v1/members", GS_SLICE_NONE, ASK_MS);
    const struct tree *self = NULL;
    unsigned alive = 0;

    if (code != CLI_GO_ON)
        return code;
    GS_VEC_EACH_POINTER(const struct tree, member, tree_list(a->root, "members")) {
        alive += tree_is(member, "state", "alive");
        if (tree_is(member, "self", "true"))
            self = member;
    }
    /* A node can be ready without having joined, for example if it has earlier created a mesh of
     * its own with the same key. `check` finds such causes. */
    if (in->join && alive == 1)
        code = system_run(WORDS(PROGRAM, "check")) ? CLI_GOOD : CLI_REFUSED;
    else
        (void)printf("node %s is ready, %u node%s alive\n", tree_text_or(self, "name", "?"), alive,
                     alive == 1 ? " is" : "s are");
    if (code == CLI_REFUSED)
        return code;
    if (alive == 1 && !in->keys.invite)
        print_how_to_join(self, &a->arena);
    (void)puts("\nTo add a service that listens on this machine, and call it from any machine:\n"
               "    sudo gossamer register web 127.0.0.1:8080\n"
               "    curl http://web/");
    return CLI_GOOD;
}

/* Starts the node and its capture, now and at each boot. If they run already, they get the present
 * binary and configuration, in a way that fails no request. */
static int
start(const struct install *in)
{
    if (!system_run(WORDS("systemctl", "enable", "--quiet", "gossamer", "gossamer-capture")))
        return CLI_REFUSED;
    if (!system_run(WORDS("systemctl", "reload-or-restart", "gossamer"))) {
        (void)system_run(WORDS(PROGRAM, "check", "--pre"));
        return cli_fail(CLI_REFUSED, "sudo journalctl -u gossamer -e", "the node has not started");
    }
    if (!system_run(WORDS("systemctl", "restart", "gossamer-capture")))
        return cli_fail(CLI_REFUSED, "sudo journalctl -u gossamer-capture -e",
                        "the node runs, but its capture has not started");
    (void)puts("started gossamer and gossamer-capture");
    (void)fflush(stdout);
    if (wait_until_ready(in->ask))
        return print_started(in);
    (void)system_run(WORDS(PROGRAM, "check"));
    return cli_fail(CLI_TIMEOUT, "fix the cause above, and repeat this command",
                    "the node is not ready after %d s; it goes on trying", READY_S);
}

/* ---- the command ---- */

static void
warn_of_own_unit(void)
{
    (void)fflush(stdout);
    if (gs_file_bytes(OWN_UNIT) > 0)
        (void)fputs("warning: " OWN_UNIT " hides the unit of this version\n"
                    "  hint: sudo rm " OWN_UNIT " && sudo systemctl reenable gossamer\n",
                    stderr);
}

static void
print_next(const struct install *in)
{
    struct stat st;

    if (in->changes == 0)
        (void)puts("nothing changed");
    (void)fflush(stdout);
    /* If the service's user does not own the runtime folder, the systemd unit is not running. */
    if (stat(CONFIG_SYSTEM_RUNTIME, &st) != 0 || st.st_uid != in->uid)
        (void)fputs("To create a mesh, run: sudo gossamer install --start\n"
                    "To join one, run: sudo gossamer install --join ADDRESS --key -\n",
                    stderr);
    else if (in->changes > 0)
        (void)fputs("To update the running node, run: sudo gossamer reload && "
                    "sudo systemctl try-restart gossamer-capture\n",
                    stderr);
}

static int
install(struct install *in)
{
    bool packaged = gs_file_exists(PACKAGE);
    struct gs_why why;
    int code;

    if (gs_file_read("/proc/self/exe", GS_FILE_REGULAR, &in->program, &why) != GS_E_OK)
        return cli_fail(CLI_REFUSED, NULL, "/proc/self/exe %s", why.text);
    if (packaged && !gs_file_has(PROGRAM, gs_buf_slice(&in->program)))
        return cli_fail(CLI_REFUSED, "upgrade the package, or first run: sudo apt remove gossamer",
                        PROGRAM " belongs to the Debian package");
    if (in->starts && (code = plan_start(in)) != CLI_GO_ON)
        return code;
    if (in->key_file && !take_key(in))
        return CLI_REFUSED;
    (void)umask(022);
    if (!packaged && !put_files(in))
        return CLI_REFUSED;
    if (!put_user(in) || !put_key(in) || !give_key(in) || !put_config(in))
        return CLI_REFUSED;
    (void)mkdir(CONFIG_SYSTEM_SERVICES, 0755); /* may fail, because the node also runs without it */
    if (!packaged && gs_file_exists(SYSTEMD_RUNS) &&
        !system_run(WORDS("systemctl", "daemon-reload")))
        return CLI_REFUSED;
    warn_of_own_unit();
    if (in->starts)
        return start(in);
    print_next(in);
    return CLI_GOOD;
}

static struct install given;

static const struct cli_option options[] = {
    { 0, "start", CLI_SWITCH, &given.starts, NULL, "start the node, and wait until it is ready" },
    { 0, "join", CLI_TEXT, &given.join, "ADDRESS,...",
      "join the mesh of these machines; implies --start" },
    { 0, "key", CLI_TEXT, &given.key_file, "FILE",
      "also install this mesh key or invite; - is standard input" },
};

static int
run_install(struct invocation *in)
{
    int code;

    if (geteuid() != 0)
        return cli_fail(CLI_REFUSED, cli_hint_root(&in->ask.arena), "only root can install");
    given.ask = &in->ask;
    given.starts = given.starts || given.join;
    gs_buf_init(&given.program, PROGRAM_BYTES_MAX);
    code = install(&given);
    config_keys_fini(&given.keys);
    gs_buf_fini(&given.program);
    return code;
}

const struct command cmd_install = {
    .name = "install",
    .summary = "set up the systemd service, and create or join a mesh",
    .help = "Install this binary as " PROGRAM ", with its user, its systemd units and a\n"
            "default configuration, unless the Debian package has done that. It never replaces\n"
            "a key, or a configuration that you have changed. To upgrade, run a newer binary.\n\n"
            "Only --start and --join start the node and its capture, also at each boot. They\n"
            "reload a node that runs, and exit with 4 if it is not ready after 30 s.",
    .example = "sudo gossamer install --start                    # the first machine, 10.0.0.1\n"
               "sudo gossamer keys export                        # prints its mesh key\n"
               "sudo gossamer install --join 10.0.0.1 --key -    # any other; paste the key",
    CLI_OPTIONS(options),
    .shared = CLI_NEITHER,
    .run = run_install,
};
