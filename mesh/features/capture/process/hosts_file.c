/* hosts_file.c - edits gossamer's lines in a hosts file. The new content goes to a copy, which then
 * replaces the file by rename, unless another program has changed the file meanwhile. */
#include "mesh/features/capture/process/hosts_file.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <gossamer/addresses.h>
#include <gossamer/base/map.h>
#include <gossamer/base/rng.h>

/* Longer lines are split. musl reads at most 511 bytes of a line, and would parse the rest as a new
 * line with an address and names. */
#define LINE_BYTES_MAX 400
#define LABEL_ATTRIBUTE "security.selinux"

/* ---- the content ---- */

/* Removes a line from *rest, with its line end if it has one. */
static struct gs_slice
next_line(struct gs_slice *rest)
{
    ptrdiff_t end = gs_slice_find(*rest, '\n');
    struct gs_slice line = gs_slice_head(*rest, end < 0 ? rest->len : (size_t)end + 1);

    *rest = gs_slice_from(*rest, line.len);
    return line;
}

/* An operator may also end a line with HOSTS_FILE_MARK. So a line is ours only if its address is
 * also in one of the reserved ranges that virtual addresses may use. */
bool
hosts_file_read_line(struct gs_slice line, struct gs_addr *address, struct gs_slice *names)
{
    struct gs_slice first;
    struct gs_addr block;

    while (line.len > 0 && isspace((unsigned char)line.ptr[line.len - 1]))
        line.len--;
    if (!gs_slice_ends(line, GS_SLICE(HOSTS_FILE_MARK)))
        return false;
    *names = gs_slice_head(line, line.len - strlen(HOSTS_FILE_MARK));
    if (!gs_slice_cut(names, ' ', &first) || !gs_addr_parse_ip(address, first))
        return false;
    block = *address;
    block.ip[3] = 0;
    return addresses_allow_range(&block, 24);
}

static bool
is_marked(struct gs_slice line)
{
    return hosts_file_read_line(line, &(struct gs_addr){ 0 }, &(struct gs_slice){ NULL });
}

/* Removes from `names` each word of the line, up to a comment. Case and a final dot make no
 * difference. */
static void
remove_words(struct gs_map *names, struct gs_slice line)
{
    char word[256];
    size_t len = 0;

    for (size_t i = 0; i <= line.len; i++) {
        int c = i < line.len ? (unsigned char)line.ptr[i] : '#';

        if (c != '#' && !isspace(c)) {
            if (len < sizeof(word))
                word[len++] = (char)tolower(c);
            continue;
        }
        if (len > 0)
            (void)gs_map_remove(names, gs_slice(word, len - (word[len - 1] == '.')));
        len = 0;
        if (c == '#')
            break;
    }
}

/* Fills `names` with the plan's names that may be written, each with the first host that has it. A
 * name is left out if it is reserved, is this machine's host name, or is in someone else's line. */
static void
find_free_names(struct gs_map *names, struct gs_slice old, const struct hosts_edit *e)
{
    /* Names that no service may take. Resolvers resolve some of them without a hosts file, and
     * programs use others, such as wpad, to configure their network. */
    static const char reserved[] = "localhost localhost4 localhost6 ip6-localhost ip6-loopback "
                                   "localdomain broadcasthost wpad isatap";

    for (size_t i = e->plan->hosts.count; i-- > 0;) {
        struct plan_host *h = &e->plan->hosts.items[i];

        for (size_t k = 0; k < h->name_count; k++)
            (void)gs_map_put(names, h->names[k], h);
    }
    remove_words(names, gs_slice_str(reserved));
    remove_words(names, gs_slice_str(e->hostname));
    while (old.len > 0) {
        struct gs_slice line = next_line(&old);

        if (!is_marked(line))
            remove_words(names, line);
    }
}

static void
put_host(const struct plan_host *h, const struct gs_map *names, struct gs_buf *omitted,
         struct gs_buf *out)
{
    size_t start = out->len;

    for (size_t k = 0; k < h->name_count; k++) {
        if (gs_map_find(names, h->names[k]) != h) {
            (void)gs_buf_printf(omitted, "%.*s\n", GS_SLICE_FMT(h->names[k]));
            continue;
        }
        if (out->len - start + h->names[k].len > LINE_BYTES_MAX) {
            (void)gs_buf_put_str(out, HOSTS_FILE_MARK "\n");
            start = out->len;
        }
        (void)gs_buf_printf(out, "%s %.*s",
                            out->len == start ? GS_ADDR_IP_TEXT_OF(&h->address) : "",
                            GS_SLICE_FMT(h->names[k]));
    }
    if (out->len > start)
        (void)gs_buf_put_str(out, HOSTS_FILE_MARK "\n");
}

/* The plan's lines go where the first of gossamer's old lines was. If there is none, they go to the
 * end. But they go before a last line that has no line end, so that removing them restores the file
 * exactly. */
void
hosts_file_edit(struct gs_slice old, const struct hosts_edit *e, struct gs_buf *out)
{
    bool written = false;

    GS_MAP_LOCAL(names, gs_rng_seed_from_system());
    find_free_names(&names, old, e);
    while (old.len > 0 || !written) {
        struct gs_slice line = old.len > 0 ? next_line(&old) : GS_SLICE("");

        if (!written && (is_marked(line) || !gs_slice_ends(line, GS_SLICE("\n")))) {
            for (size_t i = 0; i < e->plan->hosts.count; i++)
                put_host(&e->plan->hosts.items[i], &names, e->omitted, out);
            written = true;
        }
        if (!is_marked(line))
            (void)gs_buf_put_slice(out, line);
    }
}

/* ---- the file; these functions return a value of errno ---- */

struct original {
    char path[PATH_MAX]; /* the real path, with symbolic links resolved */
    int fd;
    struct stat stat;
    bool leased;
    struct gs_buf bytes;
};

/* Reads the hosts file under a read lease, and returns EAGAIN if another program has it open for
 * writing. The kernel grants the lease only while there is no writer, and makes later writers wait.
 * So a file that another program has just truncated is never taken for complete. */
static int
read_original(const char *path, struct original *o)
{
    char chunk[4096];
    ssize_t n;

    if (!realpath(path, o->path) || (o->fd = open(o->path, O_RDONLY | O_CLOEXEC)) < 0 ||
        fstat(o->fd, &o->stat) != 0)
        return errno;
    /* A broken lease sends a signal. The default SIGIO would end the process, and SIGURG does
     * not. */
    (void)fcntl(o->fd, F_SETSIG, SIGURG);
    o->leased = fcntl(o->fd, F_SETLEASE, F_RDLCK) == 0;
    if (!o->leased && errno == EAGAIN)
        return EAGAIN;
    while ((n = read(o->fd, chunk, sizeof(chunk))) > 0) {
        if (gs_buf_put(&o->bytes, chunk, (size_t)n) != GS_E_OK)
            return EFBIG;
    }
    return n < 0 ? errno : 0;
}

static bool
is_unchanged(const struct original *o)
{
    bool has_lost_lease = o->leased && fcntl(o->fd, F_GETLEASE) != F_RDLCK;
    struct stat now;

    if (has_lost_lease || stat(o->path, &now) != 0)
        return false;
    return now.st_ino == o->stat.st_ino && now.st_size == o->stat.st_size &&
           memcmp(&now.st_ctim, &o->stat.st_ctim, sizeof(now.st_ctim)) == 0;
}

static int
write_all(int fd, struct gs_slice bytes)
{
    size_t done = 0;
    ssize_t n = 0;

    while (done < bytes.len &&
           (n = pwrite(fd, bytes.ptr + done, bytes.len - done, (off_t)done)) > 0)
        done += (size_t)n;
    return n < 0 || ftruncate(fd, (off_t)done) != 0 || fsync(fd) != 0 ? errno : 0;
}

static int
write_copy(const struct original *o, const char *path, struct gs_slice bytes)
{
    char label[256];
    ssize_t label_bytes = fgetxattr(o->fd, LABEL_ATTRIBUTE, label, sizeof(label));
    int fd, error;

    (void)unlink(path);
    fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0)
        return errno;
    (void)!fchown(fd, o->stat.st_uid, o->stat.st_gid);
    if (fchmod(fd, o->stat.st_mode & 0777) == 0 &&
        (label_bytes <= 0 || fsetxattr(fd, LABEL_ATTRIBUTE, label, (size_t)label_bytes, 0) == 0))
        error = write_all(fd, bytes);
    else
        error = errno;
    (void)close(fd);
    return error;
}

/* Overwrites the file instead of replacing it. That is needed in a container, where the file is a
 * mount point. The file is never emptied, but a look-up during the write may miss a name. We give
 * up our read lease first, because it would block our own open() for writing. */
static int
write_in_place(struct original *o, struct gs_slice bytes)
{
    int fd, error;

    (void)fcntl(o->fd, F_SETLEASE, F_UNLCK);
    o->leased = false;
    if ((fd = open(o->path, O_WRONLY | O_CLOEXEC)) < 0)
        return errno;
    error = is_unchanged(o) ? 0 : EAGAIN;
    if (!error && bytes.len > o->bytes.len &&
        fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, (off_t)bytes.len) != 0 && errno != EOPNOTSUPP)
        error = errno;
    if (!error && (error = write_all(fd, bytes)) != 0)
        (void)write_all(fd, gs_buf_slice(&o->bytes));
    (void)close(fd);
    return error;
}

static int
replace(struct original *o, struct gs_slice bytes)
{
    char copy[PATH_MAX + 16];
    int error;

    (void)snprintf(copy, sizeof(copy), "%s.gossamer-new", o->path);
    error = write_copy(o, copy, bytes);
    if (!error && !is_unchanged(o))
        error = EAGAIN;
    if (!error && rename(copy, o->path) != 0)
        error = errno;
    if (error)
        (void)unlink(copy);
    return error == EBUSY ? write_in_place(o, bytes) : error;
}

gs_err
hosts_file_update(const char *path, const struct hosts_edit *e, struct gs_why *why)
{
    struct original o = { .fd = -1 };
    GS_BUF_LOCAL(new, HOSTS_FILE_BYTES_MAX + 2 * PLAN_BYTES_MAX);
    int error;

    gs_buf_init(&o.bytes, HOSTS_FILE_BYTES_MAX);
    error = read_original(path, &o);
    if (!error)
        hosts_file_edit(gs_buf_slice(&o.bytes), e, &new);
    if (!error && !gs_slice_eq(gs_buf_slice(&o.bytes), gs_buf_slice(&new)))
        error = new.failed ? EFBIG : replace(&o, gs_buf_slice(&new));
    if (o.fd >= 0)
        (void)close(o.fd);
    gs_buf_fini(&o.bytes);
    if (error == EAGAIN)
        return gs_refuse(why, GS_E_AGAIN, "another program has %s open for writing", path);
    return error ? gs_refuse(why, GS_E_IO, "cannot write %s: %s", path, strerror(error)) : GS_E_OK;
}
