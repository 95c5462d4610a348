/* check_machine.c - checks the folders, keys, limits and ports that a node needs to start. It tests
 * them as the node would use them: for example, it binds each port and closes it again. */
#include "mesh/cli/check/check_machine.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <grp.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <gossamer/base/file.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/base/listener.h>

#include "mesh/cli/ask.h"
#include "mesh/model/config/config.h"
#include "mesh/node/host/dir.h"
#include "mesh/node/host/keys.h"
#include "mesh/node/identity/source.h"
#include "mesh/node/host/port_owner.h"

#define GROUP "machine"
#define PATH_BYTES 4096
#define DESCRIPTORS_GOOD 4096
#define DISK_FREE_BYTES (64u << 20) /* room for two copies of mesh.state, and a log */

/* The folder itself, or the nearest one above it that exists. */
static void
nearest(const char *path, char out[PATH_BYTES])
{
    char *slash;

    (void)snprintf(out, PATH_BYTES, "%s", path);
    while (access(out, F_OK) != 0 && (slash = strrchr(out, '/')) != NULL && slash != out)
        *slash = '\0';
    if (access(out, F_OK) != 0)
        (void)snprintf(out, PATH_BYTES, "%s", path[0] == '/' ? "/" : ".");
}

static bool
check_folder(struct check_lines *l, const char *key, const char *dir)
{
    char at[PATH_BYTES], hint[PATH_BYTES];

    nearest(dir, at);
    if (access(at, W_OK | X_OK) == 0)
        return true;
    (void)snprintf(hint, sizeof(hint), "gossamer run --set %s=PATH", key);
    check_put(l, GROUP, key, CHECK_ERROR, hint, "this user cannot write to %s: %s", at,
              strerror(errno));
    return false;
}

static void
check_limits(struct check_lines *l, const char *state_dir)
{
    char at[PATH_BYTES], hint[PATH_BYTES + 16];
    struct rlimit most;
    struct statvfs fs;

    if (getrlimit(RLIMIT_NOFILE, &most) == 0 && most.rlim_max < DESCRIPTORS_GOOD)
        check_put(l, GROUP, "descriptors", CHECK_WARNING, "sudo prlimit --pid $$ --nofile=65536",
                  "a process may open only %llu files, and each connection is one",
                  (unsigned long long)most.rlim_max);
    nearest(state_dir, at);
    (void)snprintf(hint, sizeof(hint), "df -h %s", at);
    if (statvfs(at, &fs) == 0 && (unsigned long long)fs.f_bavail * fs.f_frsize < DISK_FREE_BYTES)
        check_put(l, GROUP, "disk", CHECK_WARNING, hint, "the disk of %s is almost full", at);
}

/* Reports if another process holds the lock of the state directory. That process has written its
 * pid into the lock file. */
static void
check_lock(struct check_lines *l, const char *dir)
{
    char path[PATH_BYTES], pid[32] = "", hint[64];
    int fd;

    (void)snprintf(path, sizeof(path), "%s/lock", dir);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    if (flock(fd, LOCK_SH | LOCK_NB) != 0) {
        if (read(fd, pid, sizeof(pid) - 1) > 0)
            pid[strcspn(pid, "\n")] = '\0';
        (void)snprintf(hint, sizeof(hint), "ps -fp %s", pid);
        check_put(l, GROUP, "lock", CHECK_ERROR, hint, "another gossamer uses %s: pid %s", dir,
                  pid);
    }
    (void)close(fd);
}

static void
check_node_key(struct check_lines *l, const char *dir)
{
    char path[PATH_BYTES], hint[PATH_BYTES + 16];
    struct stat st;

    (void)snprintf(path, sizeof(path), "%s/node.key", dir);
    (void)snprintf(hint, sizeof(hint), "chmod 600 %s", path);
    if (stat(path, &st) == 0 && (st.st_mode & 077) != 0)
        check_put(l, GROUP, "node-key", CHECK_ERROR, hint, "other users can read %s", path);
}

static void
check_readable(struct check_lines *l, const char *path)
{
    struct gs_why hint;

    if (path && gs_file_permitted(path, GS_FILE_READ, &hint) != GS_E_OK)
        check_put(l, GROUP, "owner", CHECK_ERROR, hint.text,
                  "the user " GS_SERVICE_USER " cannot read %s", path);
}

static void
check_services_file(void *lines, const char *name)
{
    char path[PATH_MAX];

    (void)snprintf(path, sizeof(path), CONFIG_SYSTEM_SERVICES "/%s", name);
    check_readable(lines, config_is_services_file(name) ? path : NULL);
}

void
check_machine_owners(struct check_lines *l, const struct config *c)
{
    char kept[KEYS_PATH_MAX];
    const char *key = keys_find(c, kept) == KEYS_KEPT ? kept : c->gossip.key_file;
    const char *paths[] = { c->file,
                            key,
                            c->identity.certificate,
                            c->identity.key,
                            c->identity.bundle,
                            CONFIG_SYSTEM_SERVICES };
    const struct passwd *user = getpwnam(GS_SERVICE_USER);
    bool is_system_node = c->file && strcmp(c->file, CONFIG_SYSTEM_FILE) == 0;
    gid_t own = getegid();

    if (geteuid() != 0 || !user || !is_system_node)
        return;
    if (initgroups(GS_SERVICE_USER, user->pw_gid) != 0 || setegid(user->pw_gid) != 0 ||
        seteuid(user->pw_uid) != 0)
        return;
    for (size_t i = 0; i < GS_COUNT(paths); i++)
        check_readable(l, paths[i]);
    GS_VEC_EACH(const struct config_external, e, &c->external) {
        check_readable(l, e->ca_file);
        for (size_t k = 0; k < e->targets.count; k++)
            check_readable(l, e->targets.items[k].headers_file);
    }
    gs_dir_list(CONFIG_SYSTEM_SERVICES, check_services_file, l);
    GS_ASSERT(seteuid(0) == 0);
    GS_ASSERT(setegid(own) == 0);
}

/* ---- ports ---- */

const char *
check_machine_setting(const struct tree *running, const char *key)
{
    for (size_t i = 0; i < running->count; i++) {
        if (tree_is(running->items[i], "key", key))
            return tree_text_or(running->items[i], "value", "");
    }
    return "";
}

static bool
is_listener(const struct tree *running, const char *key)
{
    if (strcmp(key, "proxy.inbound") == 0 || fnmatch("*.outbound", key, 0) == 0 ||
        fnmatch("proxy.forward*.listen", key, 0) == 0)
        return strcmp(check_machine_setting(running, "proxy.mode"), "off") != 0;
    return strcmp(key, "gossip.bind") == 0 || strcmp(key, "admin.listen") == 0;
}

/* Does this address have to be free for the node to start? Not if it is unset, if its port is 0,
 * which takes any free port, or if the running node itself listens there. */
static bool
must_be_free(const struct tree *running, const struct gs_addr *addr)
{
    for (size_t i = 0; running && i < running->count; i++) {
        const struct tree *row = running->items[i];
        struct gs_addr own;

        if (!is_listener(running, tree_text_or(row, "key", "")) ||
            gs_addr_parse(&own, gs_slice_str(tree_text_or(row, "value", "")), NULL) != GS_E_OK)
            continue;
        if (own.port == addr->port &&
            (gs_addr_eq(&own, addr) || gs_addr_is_any(&own) || gs_addr_is_any(addr)))
            return false;
    }
    return addr->family != 0 && addr->port != 0;
}

static void
put_taken(struct check_lines *l, const char *key, const struct gs_addr *addr, struct gs_why *why)
{
    char hint[64];

    (void)snprintf(hint, sizeof(hint), "ss -Htlnup sport = :%u", addr->port);
    port_owner_explain(addr, key, why);
    check_put(l, GROUP, key, CHECK_ERROR, hint, "%s", why->text);
}

static void
check_tcp(struct check_lines *l, const struct tree *running, const char *key,
          const struct gs_addr *addr)
{
    struct gs_why why = { "" };
    int fd;

    if (!must_be_free(running, addr))
        return;
    fd = gs_listen_tcp(addr, false, &why);
    if (fd >= 0)
        (void)close(fd);
    else
        put_taken(l, key, addr, &why);
}

static void
check_ports(struct check_lines *l, const struct config *c, const struct tree *running)
{
    bool gossip = must_be_free(running, &c->gossip.bind);
    struct gossip_sockets sockets;
    struct gs_why why = { "" };

    if (gossip && gossip_sockets_open(&c->gossip.bind, &sockets, &why) == GS_E_OK)
        gossip_sockets_close(&sockets);
    else if (gossip)
        put_taken(l, "gossip.bind", &c->gossip.bind, &why);
    check_tcp(l, running, "admin.listen", &c->admin.listen);
    if (c->proxy.mode == CONFIG_PROXY_OFF)
        return;
    if (config_has_proxy_port(c))
        check_tcp(l, running, "proxy.outbound", &c->proxy.outbound);
    check_tcp(l, running, "proxy.inbound", &c->proxy.inbound);
    for (size_t i = 0; i < c->services.count; i++)
        check_tcp(l, running, "services[].outbound", &c->services.items[i].outbound);
    for (size_t i = 0; i < c->proxy.forward.count; i++)
        check_tcp(l, running, "proxy.forward[].listen", &c->proxy.forward.items[i].listen);
}

void
check_machine(struct check_lines *l, const struct config *c, const struct tree *running)
{
    size_t errors = l->errors;
    struct gs_why why;
    char dir[PATH_BYTES];
    char *slash;

    if (check_folder(l, "state_dir", c->state_dir)) {
        if (!running)
            check_lock(l, c->state_dir);
        check_node_key(l, c->state_dir);
    }
    if (!running && node_dir_check(c->state_dir, &why) == GS_E_DENIED)
        check_put(l, GROUP, "state-owner", CHECK_ERROR, "gossamer config show", "%s", why.text);
    (void)snprintf(dir, sizeof(dir), "%s", c->admin.socket);
    slash = strrchr(dir, '/');
    if (slash && slash != dir)
        *slash = '\0';
    (void)check_folder(l, "admin.socket", slash ? dir : ".");
    check_limits(l, c->state_dir);
    check_machine_owners(l, c);
    check_ports(l, c, running);
    if (c->identity.mode == CONFIG_IDENTITY_FILES && files_validate(c, &why) != GS_E_OK)
        check_put(l, GROUP, "identity", CHECK_ERROR, "gossamer config --help", "%s", why.text);
    if (l->errors == errors)
        check_put(l, GROUP, "start", CHECK_OK, NULL, "a node can start here");
}
