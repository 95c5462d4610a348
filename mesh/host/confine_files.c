/* confine_files.c - lets the node write only in state_dir, and in the folders of its admin socket
 * and its access log. Reading stays free, because a reload or a DestinationRule can name any file.
 *
 * source    landlock(7). glibc has no wrappers for these calls. */
#include "mesh/host/confine_files.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <linux/landlock.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/base/log.h>
#include <gossamer/base/log_queue.h>

#include "mesh/config/config.h"

/* LANDLOCK_ACCESS_FS_TRUNCATE, which Debian 12's headers lack, and the version that has it. */
#define ACCESS_TRUNCATE (UINT64_C(1) << 14)
#define VERSION_WITH_TRUNCATE 3

#define FOR_A_FILE (LANDLOCK_ACCESS_FS_WRITE_FILE | ACCESS_TRUNCATE)
#define FOR_A_FOLDER (FOR_A_FILE | LANDLOCK_ACCESS_FS_MAKE_REG | LANDLOCK_ACCESS_FS_REMOVE_FILE)
#define FOR_SUBFOLDERS (LANDLOCK_ACCESS_FS_MAKE_DIR | LANDLOCK_ACCESS_FS_REMOVE_DIR)
/* Everything here is forbidden, except where a rule allows it. */
#define RESTRICTED                                                                                 \
    (FOR_A_FOLDER | FOR_SUBFOLDERS | LANDLOCK_ACCESS_FS_EXECUTE | LANDLOCK_ACCESS_FS_MAKE_SOCK |   \
     LANDLOCK_ACCESS_FS_MAKE_SYM | LANDLOCK_ACCESS_FS_MAKE_FIFO | LANDLOCK_ACCESS_FS_MAKE_CHAR |   \
     LANDLOCK_ACCESS_FS_MAKE_BLOCK)

#define PLACES_MAX 4

/* The descriptors stay open. Otherwise a new folder could get the inode number of a deleted one,
 * and file systems such as 9p would forget the inode to which the rule is attached. */
static struct place {
    char *path;
    int fd;
    uint64_t access;
} places[PLACES_MAX];
static size_t place_count;

/* Opens one part of the path after the other, and fails with ELOOP at a link. openat2() could do
 * that in one call, but RestrictSUIDSGID in our unit makes systemd refuse it. */
static int
open_without_links(const char *path, int flags)
{
    char parts[PATH_MAX], *rest = parts, *part;
    int fd = open(path[0] == '/' ? "/" : ".", O_PATH | O_CLOEXEC);
    struct stat st = { .st_mode = S_IFDIR };
    int error = fd < 0 ? errno : 0;

    (void)snprintf(parts, sizeof(parts), "%s", path);
    while (error == 0 && (part = strsep(&rest, "/"))) {
        int next = openat(fd, part[0] ? part : ".", O_PATH | O_NOFOLLOW | O_CLOEXEC);

        error = next < 0 || fstat(next, &st) != 0 ? errno : S_ISLNK(st.st_mode) ? ELOOP : 0;
        close(fd);
        fd = next;
    }
    if (error == 0 && (flags & O_DIRECTORY) && !S_ISDIR(st.st_mode))
        error = ENOTDIR;
    if (error == 0)
        return fd;
    if (fd >= 0)
        close(fd);
    errno = error;
    return -1;
}

static void
refuse_link(const char *path)
{
    LOG_WARN("sandbox.link_refused",
             "path=%s why=\"it has a link that another user could change, so the node may not "
             "write there\" hint=\"configure the path that the link leads to\"",
             path);
}

/* Suppose that the log is /tmp/a/b/log, and another user has created /tmp/a. That user could make b
 * a link, and so choose any folder that the node may write to. So if a part of the path is in a
 * folder that everybody can write to, and belongs to another user, the path must have no links. */
static void
allow(const char *path, uint64_t access)
{
    int flags = O_PATH | O_CLOEXEC | (access == FOR_A_FILE ? 0 : O_DIRECTORY);
    struct gs_why ignored;
    gs_err trust = gs_path_trusted(path, &ignored);
    int fd = trust == GS_E_OK ? open(path, flags) : open_without_links(path, flags);

    GS_ASSERT(place_count < PLACES_MAX);
    if (trust == GS_E_DENIED && fd < 0 && errno == ELOOP) {
        refuse_link(path);
        return;
    }
    /* If the folder is missing, fd is -1. `check` then reports it as soon as it appears. */
    places[place_count++] = (struct place){ gs_strdup(path), fd, access };
}

static const char *
folder_of(const char *path, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s", path);
    return dirname(out);
}

/* Rotation creates and renames files beside the log, so the log needs its whole folder. */
static void
allow_log(const char *path)
{
    char folder[PATH_MAX], target[PATH_MAX];
    struct gs_why ignored;
    struct stat st;

    if (stat(path, &st) == 0 && S_ISCHR(st.st_mode)) { /* /dev/null is no reason to allow /dev */
        allow(path, FOR_A_FILE);
        return;
    }
    /* A log that cannot be written does not stop the node, and `check` reports it. */
    (void)!gs_dir_make(folder_of(path, folder), 0750, &ignored);
    allow(folder_of(path, folder), FOR_A_FOLDER);
    /* The log may be a link to another disk. But in a folder such as /tmp, any user could make that
     * link, and so choose another folder that the node may write to. */
    if (lstat(path, &st) != 0 || !S_ISLNK(st.st_mode))
        return;
    if (!gs_user_trusted(st.st_uid) || gs_path_trusted(path, &ignored) == GS_E_DENIED) {
        refuse_link(path);
        return;
    }
    /* If only the target itself is missing, glibc fails, but still leaves its path there. */
    if (realpath(path, target) || errno == ENOENT)
        allow(folder_of(target, folder), FOR_A_FOLDER);
}

void
confine_files_open(const struct config *c)
{
    char folder[PATH_MAX];

    allow(c->state_dir, FOR_A_FOLDER | FOR_SUBFOLDERS);
    allow(folder_of(c->admin.socket, folder), FOR_A_FOLDER | LANDLOCK_ACCESS_FS_MAKE_SOCK);
    if (c->access_log.file && gs_file_standard_fd(c->access_log.file) < 0)
        allow_log(c->access_log.file);
}

int
confine_files_apply(void)
{
    long version = syscall(SYS_landlock_create_ruleset, NULL, 0, LANDLOCK_CREATE_RULESET_VERSION);
    uint64_t known = version >= VERSION_WITH_TRUNCATE ? RESTRICTED : RESTRICTED & ~ACCESS_TRUNCATE;
    struct landlock_ruleset_attr restricted = { .handled_access_fs = known };
    int rules = (int)syscall(SYS_landlock_create_ruleset, &restricted, sizeof(restricted), 0);
    int error = rules < 0 ? errno : 0;

    for (const struct place *p = places; error == 0 && p < places + place_count; p++) {
        struct landlock_path_beneath_attr rule = { p->access & known, p->fd };

        if (p->fd >= 0 &&
            syscall(SYS_landlock_add_rule, rules, LANDLOCK_RULE_PATH_BENEATH, &rule, 0) != 0)
            error = errno;
    }
    if (error == 0 && syscall(SYS_landlock_restrict_self, rules, 0) != 0)
        error = errno;
    if (rules >= 0)
        close(rules);
    return error;
}

/* Some file systems let a confined process create a file, but not open it a second time. */
static bool
refuses_a_file(const struct place *p)
{
    char path[PATH_MAX + 32];
    int created, opened;
    bool refuses;

    (void)snprintf(path, sizeof(path), "%s/.gossamer-trial-%d", p->path, (int)getpid());
    if ((created = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600)) < 0)
        return errno == EACCES;
    opened = open(path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    refuses = opened < 0 && errno == EACCES;
    if (opened >= 0)
        close(opened);
    close(created);
    return (unlink(path) != 0 && errno == EACCES) || refuses;
}

unsigned
confine_files_try(void)
{
    unsigned refused = 0;

    for (size_t i = 0; i < place_count; i++) {
        if (places[i].access & LANDLOCK_ACCESS_FS_MAKE_REG && refuses_a_file(&places[i]))
            refused |= 1u << i;
    }
    return refused;
}

const char *
confine_files_replaced(void)
{
    for (const struct place *p = places; p < places + place_count; p++) {
        struct stat then, now;

        if (stat(p->path, &now) == 0 &&
            (fstat(p->fd, &then) != 0 || then.st_dev != now.st_dev || then.st_ino != now.st_ino))
            return p->path;
    }
    return NULL;
}
