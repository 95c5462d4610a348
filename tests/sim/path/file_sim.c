/* file_sim.c - file.h in memory, one disk per machine. There are only paths, no directories. */
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>

#include "tests/sim/path/listener_sim.h"
#include "tests/sim/path/machine.h"

struct file {
    struct gs_list link; /* machine.files */
    char *path;
    struct gs_slice bytes; /* owned */
    struct lock *lock;     /* NULL: not locked */
    uint64_t writes;       /* stands for the time of the last one */
};

struct lock {
    struct file *file; /* NULL: deleted, or the process was killed */
};

static struct file *
find(struct machine *m, const char *path)
{
    GS_ASSERT(m);
    GS_LIST_EACH(n, &m->files) {
        struct file *f = GS_LIST_ENTRY(n, struct file, link);

        if (strcmp(f->path, path) == 0)
            return f;
    }
    return NULL;
}

static void
file_free(struct file *f)
{
    if (f->lock)
        f->lock->file = NULL;
    gs_list_remove(&f->link);
    gs_free(f->path);
    gs_free((void *)(uintptr_t)f->bytes.ptr);
    gs_free(f);
}

void
disk_put(struct machine *m, const char *path, struct gs_slice bytes)
{
    struct file *f = find(m, path);
    char *copy = gs_alloc(bytes.len + 1);

    if (!f) {
        f = gs_zalloc(sizeof(*f));
        f->path = gs_strdup(path);
        gs_list_init(&f->link);
        gs_list_push_back(&m->files, &f->link);
    }
    memcpy(copy, bytes.ptr, bytes.len);
    gs_free((void *)(uintptr_t)f->bytes.ptr);
    f->bytes = gs_slice(copy, bytes.len);
    f->writes++;
}

char *
disk_resize(struct machine *m, const char *path, size_t len)
{
    struct file *f;
    char *bytes;

    if (!find(m, path))
        disk_put(m, path, GS_SLICE(""));
    f = find(m, path);
    bytes = gs_realloc((char *)(uintptr_t)f->bytes.ptr, len + 1);
    if (len > f->bytes.len)
        memset(bytes + f->bytes.len, 0, len - f->bytes.len);
    f->bytes = gs_slice(bytes, len);
    f->writes++;
    return bytes;
}

struct gs_slice
disk_get(struct machine *m, const char *path)
{
    const struct file *f = find(m, path);

    return f ? f->bytes : GS_SLICE_NONE;
}

void
disk_lose(struct machine *m)
{
    GS_LIST_EACH_SAFE(n, &m->files)
        file_free(GS_LIST_ENTRY(n, struct file, link));
}

void
disk_clone(struct machine *to, struct machine *from)
{
    disk_lose(to);
    GS_LIST_EACH(n, &from->files) {
        const struct file *f = GS_LIST_ENTRY(n, struct file, link);

        disk_put(to, f->path, f->bytes);
    }
}

/* ---- file.h ---- */

gs_err
gs_file_read(const char *path, enum gs_file kind, struct gs_buf *out, struct gs_why *why)
{
    const struct file *f = find(machines.here, path);

    (void)kind;
    if (!f)
        return gs_refuse(why, GS_E_NOT_FOUND, "cannot be read: there is no such file");
    if (gs_buf_put_slice(out, f->bytes) != GS_E_OK)
        return gs_refuse(why, GS_E_TOO_LARGE, "cannot be read: it is too large");
    return GS_E_OK;
}

gs_err
gs_file_reserve(const char *path, size_t bytes, struct gs_why *why)
{
    if (machines.killed)
        return GS_E_OK;
    if (machines.here->disk_full)
        return gs_refuse(why, GS_E_IO, "%s cannot be written: the disk is full", path);
    machines.here->reserved_path = gs_hash(path, strlen(path), 0);
    machines.here->reserved_bytes = bytes;
    return GS_E_OK;
}

static size_t
take_reserved(struct machine *m, const char *path)
{
    if (m->reserved_path != gs_hash(path, strlen(path), 0))
        return 0;
    m->reserved_path = 0;
    return m->reserved_bytes;
}

gs_err
gs_file_write(const char *path, struct gs_slice bytes, struct gs_why *why)
{
    if (machines.killed)
        return GS_E_OK;
    if (take_reserved(machines.here, path) < bytes.len && machines.here->disk_full)
        return gs_refuse(why, GS_E_IO, "%s cannot be written: the disk is full", path);
    disk_put(machines.here, path, bytes);
    return GS_E_OK;
}

gs_err
gs_file_append(const char *path, struct gs_slice bytes)
{
    const struct file *f = path ? find(machines.here, path) : NULL;
    struct gs_buf all;

    if (!path || machines.killed)
        return GS_E_OK;
    gs_buf_init(&all, 64u << 20);
    if (f)
        GS_ASSERT(gs_buf_put_slice(&all, f->bytes) == GS_E_OK);
    GS_ASSERT(gs_buf_put_slice(&all, bytes) == GS_E_OK);
    disk_put(machines.here, path, gs_buf_slice(&all));
    gs_buf_fini(&all);
    return GS_E_OK;
}

gs_err
gs_file_extend(const char *path, struct gs_slice bytes, size_t mark_at, struct gs_slice mark)
{
    if (machines.killed)
        return GS_E_OK;
    if (machines.here->disk_full || !find(machines.here, path) ||
        gs_file_append(path, bytes) != GS_E_OK)
        return GS_E_IO;
    memcpy((char *)(uintptr_t)find(machines.here, path)->bytes.ptr + mark_at, mark.ptr, mark.len);
    return GS_E_OK;
}

unsigned
gs_file_mode(const char *path)
{
    return find(machines.here, path) ? 0600 : 0;
}

uint64_t
gs_file_written_ns(const char *path)
{
    const struct file *f = find(machines.here, path);

    return f ? f->writes : 0;
}

bool
gs_file_exists(const char *path)
{
    return find(machines.here, path);
}

gs_err
gs_file_permitted(const char *path, enum gs_file_use use, struct gs_why *hint)
{
    (void)path, (void)use, (void)hint; /* the simulated disk has no users */
    return GS_E_OK;
}

gs_err
gs_file_rename(const char *from, const char *to, struct gs_why *why)
{
    gs_err e = gs_file_link(from, to, why);

    if (e == GS_E_OK)
        gs_file_remove(from);
    return e;
}

/* Files are only replaced as a whole, so a copy is as good as a link. */
gs_err
gs_file_link(const char *from, const char *to, struct gs_why *why)
{
    const struct file *f = find(machines.here, from);

    if (!f)
        return gs_refuse(why, GS_E_IO, "there is no such file");
    if (!machines.killed)
        disk_put(machines.here, to, f->bytes);
    return GS_E_OK;
}

void
gs_file_remove(const char *path)
{
    struct file *f = machines.killed ? NULL : find(machines.here, path);

    if (f)
        file_free(f);
}

gs_err
gs_file_delete(const char *path, struct gs_why *why)
{
    (void)why;
    gs_file_remove(path);
    return GS_E_OK;
}

bool
gs_user_trusted(uint32_t uid)
{
    return uid == 0;
}

bool
gs_file_users(const char *path GS_UNUSED, struct gs_users *out GS_UNUSED)
{
    return false; /* the simulated disk has no users */
}

gs_err
gs_dir_trusted(const char *path, struct gs_why *why)
{
    (void)path;
    (void)why;
    return GS_E_OK;
}

gs_err
gs_path_trusted(const char *path, struct gs_why *why)
{
    return gs_dir_trusted(path, why);
}

const char *
gs_link_target(const char *link, char out[static 2 * PATH_MAX] GS_UNUSED)
{
    return link; /* these disks have no links */
}

gs_err
gs_dir_make(const char *path, unsigned mode, struct gs_why *why)
{
    (void)path;
    (void)mode;
    (void)why;
    return GS_E_OK;
}

gs_err
gs_dir_make_for_group(const char *path, const char *group GS_UNUSED, struct gs_why *why)
{
    return gs_dir_make(path, 0750, why);
}

void
gs_dir_list(const char *path, void (*name)(void *arg, const char *name), void *arg)
{
    size_t len = strlen(path);

    GS_LIST_EACH_SAFE(n, &machines.here->files) {
        const struct file *f = GS_LIST_ENTRY(n, struct file, link);
        char *copy; /* the callback may delete the file */

        if (strncmp(f->path, path, len) != 0 || f->path[len] != '/' ||
            strchr(f->path + len + 1, '/'))
            continue;
        copy = gs_slice_dup(gs_slice_str(f->path + len + 1));
        name(arg, copy);
        gs_free(copy);
    }
}

static void
unlock(void *arg)
{
    struct lock *l = arg;

    if (l->file)
        l->file->lock = NULL;
    gs_free(l);
}

gs_err
gs_file_lock(const char *path, int *fd, struct gs_why *why)
{
    struct file *f = find(machines.here, path);
    struct lock *l;

    if (f && f->lock)
        return gs_refuse(why, GS_E_IN_USE, "1");
    if (!f) {
        disk_put(machines.here, path, GS_SLICE("1\n"));
        f = find(machines.here, path);
    }
    l = gs_zalloc(sizeof(*l));
    l->file = f;
    f->lock = l;
    *fd = fd_of(unlock, l);
    return GS_E_OK;
}

void
gs_file_lock_note(int fd, const char *note)
{
    (void)fd;
    (void)note;
}

void
disk_unlock(struct machine *m)
{
    GS_LIST_EACH(n, &m->files) {
        struct file *f = GS_LIST_ENTRY(n, struct file, link);

        if (f->lock)
            f->lock->file = NULL;
        f->lock = NULL;
    }
}

uint64_t
gs_file_bytes(const char *path)
{
    return disk_get(machines.here, path).len;
}
