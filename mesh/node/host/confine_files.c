/* confine_files.c - lets the node write only in state_dir, and in the folders of its admin socket
 * and its access log. Reading stays free, because a reload or a DestinationRule can name any file.
 *
 * source    landlock(7). glibc has no wrappers for these calls. */
#include "mesh/node/host/confine_files.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <linux/landlock.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/base/log.h>
#include <gossamer/base/log_queue.h>

#include "mesh/model/config/config.h"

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
#define LINKS_MAX 40 /* as in the kernel */

/* The descriptors stay open. Otherwise a new folder could get the inode number of a deleted one,
 * and file systems such as 9p would forget the inode to which the rule is attached. */
static struct place {
    char *path;
    int fd;
    uint64_t access;
} places[PLACES_MAX];
static size_t place_count;

/* ---- finding the places ---- */

/* Suppose that the log is /tmp/a/b/log, and another user has created /tmp/a. That user could make b
 * a link, and so choose any folder that the node may write to. So we follow no link from the first
 * part of a path that lies in a folder where everybody can write, and belongs to another user.
 *
 * A walk opens one part after the other, and judges only what it has open, so nobody can exchange a
 * part after its check. openat2() could refuse links too, but RestrictSUIDSGID in our unit makes
 * systemd refuse that call. */
struct walk {
    int fd;          /* the part that was reached; -1: it is missing, or a link was refused */
    unsigned links;  /* how many were followed */
    bool is_foreign; /* it has passed such a part */
    bool is_refused; /* and has then met a link */
};

static void
move_to(struct walk *w, int fd)
{
    if (w->fd >= 0)
        close(w->fd);
    w->fd = fd;
}

/* Opens an entry of the walk's folder, and does not follow it if it is a link. Returns -1 if it is
 * missing; *st is then all zero. */
static int
open_entry(struct walk *w, const char *name, struct stat *st)
{
    /* Linux triggers an automount only with O_DIRECTORY. */
    int fd = openat(w->fd, name, O_PATH | O_NOFOLLOW | O_CLOEXEC | O_DIRECTORY);
    struct stat folder;

    *st = (struct stat){ 0 };
    if (fd < 0)
        fd = openat(w->fd, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return -1;
    if (fstat(fd, st) != 0 || fstat(w->fd, &folder) != 0) {
        *st = (struct stat){ 0 };
        close(fd);
        return -1;
    }
    w->is_foreign |= (folder.st_mode & S_IWOTH) && !gs_user_trusted(st->st_uid);
    return fd;
}

/* Reads where an open link leads, and closes it. False: it must not be followed, and the walk has
 * ended. */
static bool
read_link(struct walk *w, int link, char target[static PATH_MAX])
{
    ssize_t len = readlinkat(link, "", target, PATH_MAX - 1);

    close(link);
    w->is_refused = w->is_foreign;
    if (len <= 0 || w->is_refused || ++w->links > LINKS_MAX) {
        move_to(w, -1);
        return false;
    }
    target[len] = '\0';
    return true;
}

/* Goes on to a folder. With `creates`, it makes the missing parts, but not the target of a link. */
static void
walk_on(struct walk *w, const char *path, bool creates)
{
    char parts[PATH_MAX], target[PATH_MAX], *rest = parts, *name;

    (void)snprintf(parts, sizeof(parts), "%s", path);
    if (path[0] == '/')
        move_to(w, open("/", O_PATH | O_CLOEXEC));
    while (w->fd >= 0 && (name = strsep(&rest, "/"))) {
        struct stat st;
        int entry;

        if (name[0] == '\0')
            continue;
        if (creates)
            (void)mkdirat(w->fd, name, 0750);
        entry = open_entry(w, name, &st);
        if (!S_ISLNK(st.st_mode)) {
            move_to(w, entry);
            if (!S_ISDIR(st.st_mode))
                move_to(w, -1);
        } else if (read_link(w, entry, target)) {
            walk_on(w, target, false);
        }
    }
}

static struct walk
walk_to(const char *folder, bool creates)
{
    struct walk w = { .fd = open(".", O_PATH | O_CLOEXEC) };

    walk_on(&w, folder, creates);
    return w;
}

/* Takes over the walk's descriptor. Returns false if the walk has refused a link. */
static bool
allow(const char *path, struct walk w, uint64_t access)
{
    GS_ASSERT(place_count < PLACES_MAX);
    if (w.is_refused) {
        LOG_WARN("sandbox.link_refused",
                 "path=%s why=\"it has a link that another user could change, so the sandbox does "
                 "not allow writing there\" hint=\"configure the path that the link leads to\"",
                 path);
        return false;
    }
    /* If the folder is missing, fd is -1. `check` then reports it as soon as it appears. */
    places[place_count++] = (struct place){ gs_strdup(path), w.fd, access };
    return true;
}

static const char *
folder_of(const char *path, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s", path);
    return dirname(out);
}

static const char *
name_of(const char *path)
{
    const char *slash = strrchr(path, '/');

    return slash ? slash + 1 : path;
}

/* The walk is at the log's folder. If the log is a link, perhaps to another disk, it goes on to the
 * folder of the target. Returns the open log and its *st, like open_entry(). */
static int
find_log(struct walk *w, const char *path, struct stat *st)
{
    char target[PATH_MAX], folder[PATH_MAX];
    int log = open_entry(w, name_of(path), st);

    while (S_ISLNK(st->st_mode)) {
        /* Whoever may write to this folder could have made the link, also through its group. */
        w->is_foreign |= !gs_user_trusted(st->st_uid);
        if (!read_link(w, log, target))
            return -1;
        walk_on(w, folder_of(target, folder), false);
        log = open_entry(w, name_of(target), st);
    }
    return log;
}

/* Names the folder in which a chain of links ends, even if it is missing. */
static const char *
folder_behind(const char *link, char out[PATH_MAX])
{
    char target[2 * PATH_MAX];
    const char *next;

    (void)snprintf(out, PATH_MAX, "%s", link);
    for (int i = 0; i < LINKS_MAX && (next = gs_link_target(out, target)) != out; i++)
        (void)snprintf(out, PATH_MAX, "%s", next);
    return dirname(out);
}

/* Rotation creates and renames files beside the log, so the log needs its whole folder. A log that
 * cannot be written does not stop the node, and `check` reports it. */
static void
allow_log(const char *path)
{
    char folder[PATH_MAX];
    struct walk beside = walk_to(folder_of(path, folder), true);
    struct walk w = { fcntl(beside.fd, F_DUPFD_CLOEXEC, 0), .is_foreign = beside.is_foreign };
    struct stat st;
    int log = find_log(&w, path, &st);

    if (S_ISCHR(st.st_mode)) { /* /dev/null is no reason to allow /dev */
        move_to(&beside, -1);
        move_to(&w, log);
        allow(path, w, FOR_A_FILE);
        return;
    }
    if (log >= 0)
        close(log);
    allow(folder_of(path, folder), beside, FOR_A_FOLDER);
    if (w.is_refused)
        allow(path, w, FOR_A_FOLDER);
    else if (w.links > 0 && w.links <= LINKS_MAX)
        allow(folder_behind(path, folder), w, FOR_A_FOLDER);
    else
        move_to(&w, -1);
}

bool
confine_files_open(const struct config *c)
{
    char out[PATH_MAX];
    const char *sockets = folder_of(c->admin.socket, out);

    allow(c->state_dir, walk_to(c->state_dir, false), FOR_A_FOLDER | FOR_SUBFOLDERS);
    if (c->access_log.file && gs_file_standard_fd(c->access_log.file) < 0)
        allow_log(c->access_log.file);
    return allow(sockets, walk_to(sockets, false), FOR_A_FOLDER | LANDLOCK_ACCESS_FS_MAKE_SOCK);
}

/* ---- the rules ---- */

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
        const struct place *p = &places[i];

        if (p->fd >= 0 && p->access & LANDLOCK_ACCESS_FS_MAKE_REG && refuses_a_file(p))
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
