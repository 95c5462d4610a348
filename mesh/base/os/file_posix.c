/* file_posix.c - reads, writes and locks small files with POSIX calls. gs_file_write() survives a
 * power failure, because it writes a temporary file, syncs it, renames it, and syncs the
 * directory. */
#include <gossamer/base/file.h>

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define PATH_BYTES_MAX 4096
#define READ_BYTES 65536

/* ---- reading ---- */

static gs_err
refuse_read(struct gs_why *why, int error)
{
    gs_err e = GS_E_IO;

    if (error == ENOENT || error == ENOTDIR)
        e = GS_E_NOT_FOUND;
    else if (error == EACCES)
        e = GS_E_DENIED;
    return gs_refuse(why, e, "cannot be read: %s", strerror(error));
}

static gs_err
read_all(int fd, struct gs_buf *out, struct gs_why *why)
{
    for (;;) {
        size_t room = out->max - out->len;
        size_t wanted = GS_MIN(room, READ_BYTES);
        char *at = gs_buf_reserve(out, wanted);
        char more;
        ssize_t n;

        GS_ASSERT(at);
        n = room > 0 ? read(fd, at, wanted) : read(fd, &more, 1);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return refuse_read(why, errno);
        if (n == 0)
            return GS_E_OK;
        if (room == 0)
            return gs_refuse(why, GS_E_TOO_LARGE, "cannot be read: it is larger than %zu bytes",
                             out->max);
        gs_buf_commit(out, (size_t)n);
    }
}

static bool
is_regular(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && S_ISREG(st.st_mode);
}

gs_err
gs_file_read(const char *path, enum gs_file kind, struct gs_buf *out, struct gs_why *why)
{
    int wait = kind == GS_FILE_REGULAR ? O_NONBLOCK : 0;
    int fd = open(path, O_RDONLY | O_CLOEXEC | wait);
    int error = errno;
    struct gs_why hint;
    gs_err e;

    if (fd < 0 && error == EACCES && gs_file_permitted(path, GS_FILE_READ, &hint) != GS_E_OK)
        return gs_refuse(why, GS_E_DENIED, "cannot be read: %s; %s", strerror(error), hint.text);
    if (fd < 0)
        return refuse_read(why, error);
    if (kind == GS_FILE_REGULAR && !is_regular(fd))
        e = gs_refuse(why, GS_E_INVALID, "cannot be read: it is not a regular file");
    else
        e = read_all(fd, out, why);
    (void)close(fd);
    return e;
}

unsigned
gs_file_mode(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 && S_ISREG(st.st_mode) ? (unsigned)st.st_mode & 0777 : 0;
}

uint64_t
gs_file_written_ns(const char *path)
{
    struct stat st;

    if (stat(path, &st) != 0)
        return 0;
    return (uint64_t)st.st_mtim.tv_sec * 1000000000 + (uint64_t)st.st_mtim.tv_nsec;
}

bool
gs_file_exists(const char *path)
{
    struct stat st;

    return lstat(path, &st) == 0 || errno != ENOENT;
}

/* ---- writing ---- */

static bool
write_all(int fd, struct gs_slice bytes)
{
    while (bytes.len > 0) {
        ssize_t n = write(fd, bytes.ptr, bytes.len);

        if (n < 0 && errno == EAGAIN) /* a pipe or a socket in non-blocking mode */
            (void)poll(&(struct pollfd){ .fd = fd, .events = POLLOUT }, 1, -1);
        if (n < 0 && (errno == EINTR || errno == EAGAIN))
            continue;
        if (n < 0)
            return false;
        bytes = gs_slice_from(bytes, (size_t)n);
    }
    return true;
}

static bool
close_synced(int fd)
{
    bool good = fsync(fd) == 0;
    int reason = errno;

    (void)close(fd);
    errno = reason;
    return good;
}

/* If we are root, gives the new file to the owner of its directory. Otherwise, after root has run a
 * node by hand, the service could no longer read its own state. */
static void
inherit_owner(int fd, const char *path)
{
    char dir[PATH_BYTES_MAX];
    struct stat st;

    (void)snprintf(dir, sizeof(dir), "%s", path);
    if (geteuid() == 0 && stat(dirname(dir), &st) == 0 && st.st_uid != 0)
        (void)!fchown(fd, st.st_uid, st.st_gid);
}

/* Opens the temporary file. An existing one is reused if it is a private file of this user, because
 * it may hold the disk space that gs_file_reserve() has set aside. Anything else is replaced. */
static int
open_temporary(const char *path)
{
    int fd = open(path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    struct stat st;
    bool exists = fd >= 0 && fstat(fd, &st) == 0;

    if (exists && st.st_mode == (S_IFREG | 0600) && st.st_nlink == 1 && st.st_uid == geteuid())
        return fd;
    if (fd >= 0)
        (void)close(fd);
    gs_file_remove(path);
    return open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
}

static bool
write_new(const char *path, struct gs_slice bytes)
{
    int fd = open_temporary(path);
    int reason;

    if (fd < 0)
        return false;
    if (fchmod(fd, 0600) == 0 && write_all(fd, bytes) && ftruncate(fd, (off_t)bytes.len) == 0) {
        inherit_owner(fd, path);
        return close_synced(fd);
    }
    reason = errno;
    (void)close(fd);
    errno = reason;
    return false;
}

static bool
sync_dir_of(const char *path)
{
    char dir[PATH_BYTES_MAX];
    const char *slash = strrchr(path, '/');
    int len = slash ? (int)(slash - path) : 0;
    int fd;

    if (len > 0)
        (void)snprintf(dir, sizeof(dir), "%.*s", len, path);
    else
        (void)snprintf(dir, sizeof(dir), "%s", slash ? "/" : ".");
    fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return fd >= 0 && close_synced(fd);
}

bool
gs_file_has(const char *path, struct gs_slice bytes)
{
    int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    char block[16384];
    ssize_t n;

    if (fd < 0)
        return false;
    while ((n = read(fd, block, sizeof(block))) > 0 &&
           gs_slice_starts(bytes, gs_slice(block, (size_t)n)))
        bytes = gs_slice_from(bytes, (size_t)n);
    close(fd);
    explicit_bzero(block, sizeof(block)); /* it may be a key */
    return n == 0 && bytes.len == 0;
}

gs_err
gs_file_extend(const char *path, struct gs_slice bytes, size_t mark_at, struct gs_slice mark)
{
    int fd = open(path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    bool good = fd >= 0 && lseek(fd, 0, SEEK_END) > 0 && write_all(fd, bytes) &&
                fdatasync(fd) == 0 &&
                pwrite(fd, mark.ptr, mark.len, (off_t)mark_at) == (ssize_t)mark.len;

    if (fd >= 0)
        (void)close(fd);
    return good ? GS_E_OK : GS_E_IO;
}

gs_err
gs_file_append(const char *path, struct gs_slice bytes)
{
    int standard = path ? gs_file_standard_fd(path) : STDERR_FILENO;
    int fd =
        standard >= 0
            ? standard
            : open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK | O_NOCTTY, 0640);
    bool good = fd >= 0 && write_all(fd, bytes);

    if (standard < 0 && fd >= 0)
        (void)close(fd);
    return good ? GS_E_OK : GS_E_IO;
}

gs_err
gs_file_write(const char *path, struct gs_slice bytes, struct gs_why *why)
{
    char temp[PATH_BYTES_MAX];
    int reason;

    if (snprintf(temp, sizeof(temp), "%s.tmp", path) >= (int)sizeof(temp))
        return gs_refuse(why, GS_E_IO, "cannot write %s: the path is too long", path);
    if (write_new(temp, bytes) && rename(temp, path) == 0 && sync_dir_of(path))
        return GS_E_OK;
    reason = errno;
    (void)unlink(temp);
    return gs_refuse(why, GS_E_IO, "cannot write %s: %s", path, strerror(reason));
}

gs_err
gs_file_reserve(const char *path, size_t bytes, struct gs_why *why)
{
    char temp[PATH_BYTES_MAX];
    int fd, reason;

    if (snprintf(temp, sizeof(temp), "%s.tmp", path) >= (int)sizeof(temp))
        return gs_refuse(why, GS_E_IO, "cannot write %s: the path is too long", path);
    fd = open_temporary(temp);
    reason = fd < 0 ? errno : EINTR;
    while (fd >= 0 && reason == EINTR)
        reason = posix_fallocate(fd, 0, (off_t)bytes);
    if (fd >= 0)
        (void)close(fd);
    if (reason == 0)
        return GS_E_OK;
    (void)unlink(temp);
    return gs_refuse(why, GS_E_IO, "cannot write %s: %s", path, strerror(reason));
}

gs_err
gs_file_rename(const char *from, const char *to, struct gs_why *why)
{
    return rename(from, to) == 0 ? GS_E_OK : gs_refuse(why, GS_E_IO, "%s", strerror(errno));
}

gs_err
gs_file_link(const char *from, const char *to, struct gs_why *why)
{
    return link(from, to) == 0 ? GS_E_OK : gs_refuse(why, GS_E_IO, "%s", strerror(errno));
}

void
gs_file_remove(const char *path)
{
    if (unlink(path) != 0)
        (void)rmdir(path);
}

gs_err
gs_file_delete(const char *path, struct gs_why *why)
{
    if (unlink(path) == 0 ? sync_dir_of(path) : errno == ENOENT)
        return GS_E_OK;
    return gs_refuse(why, GS_E_IO, "cannot delete %s: %s", path, strerror(errno));
}

/* ---- directories and locks ---- */

gs_err
gs_dir_make(const char *path, unsigned mode, struct gs_why *why)
{
    char part[PATH_BYTES_MAX];
    size_t len = strlen(path);

    if (len >= sizeof(part))
        return gs_refuse(why, GS_E_IO, "cannot create %s: the path is too long", path);
    for (size_t i = 1; i <= len; i++) {
        if (path[i] != '/' && i < len)
            continue;
        memcpy(part, path, i);
        part[i] = '\0';
        if (mkdir(part, mode) != 0 && errno != EEXIST)
            return gs_refuse(why, GS_E_IO, "cannot create %s: %s", part, strerror(errno));
    }
    return GS_E_OK;
}

void
gs_dir_list(const char *path, void (*name)(void *arg, const char *name), void *arg)
{
    DIR *d = opendir(path);
    const struct dirent *e;

    while (d && (e = readdir(d)))
        name(arg, e->d_name);
    if (d)
        (void)closedir(d);
}

/* Writes our pid and the note into the lock file, for the error message of a second process. Errors
 * are ignored, because the lock also works if the disk is full. */
void
gs_file_lock_note(int fd, const char *note)
{
    if (ftruncate(fd, 0) == 0 && lseek(fd, 0, SEEK_SET) == 0)
        (void)dprintf(fd, "%d\n%s\n", (int)getpid(), note);
}

gs_err
gs_file_lock(const char *path, int *out, struct gs_why *why)
{
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
    char pid[32] = "";
    struct stat st;

    if (fd < 0)
        return gs_refuse(why, GS_E_IO, "%s", errno == ELOOP ? "it is a link" : strerror(errno));
    if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) || st.st_nlink != 1) {
        (void)close(fd);
        return gs_refuse(why, GS_E_IO, "it is a link, or not a regular file");
    }
    if (flock(fd, LOCK_EX | LOCK_NB) != 0) {
        (void)!read(fd, pid, sizeof(pid) - 1);
        pid[strcspn(pid, "\n")] = '\0';
        (void)close(fd);
        return gs_refuse(why, GS_E_IN_USE, "%s", pid[0] ? pid : "unknown");
    }
    gs_file_lock_note(fd, "");
    *out = fd;
    return GS_E_OK;
}

uint64_t
gs_file_bytes(const char *path)
{
    struct stat st;

    return lstat(path, &st) == 0 && S_ISREG(st.st_mode) ? (uint64_t)st.st_size : 0;
}
