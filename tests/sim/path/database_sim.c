/* database_sim.c - lets SQLite use the simulated disks, the simulated time and no real randomness,
 * as its default VFS. It has no shared memory, so SQLite uses a rollback journal instead of WAL. A
 * job of the thread pool runs at one instant, so locks are not needed. */
#include <string.h>

#include <sqlite3.h>

#include <gossamer/base/file.h>

#include "tests/sim/path/machine.h"

struct open_file {
    sqlite3_file base;
    const char *path; /* SQLite keeps it until the file is closed */
};

static const char *
path_of(sqlite3_file *f)
{
    return ((struct open_file *)f)->path;
}

static int
do_nothing(sqlite3_file *f GS_UNUSED)
{
    return SQLITE_OK;
}

static int
ignore_level(sqlite3_file *f GS_UNUSED, int level GS_UNUSED)
{
    return SQLITE_OK;
}

static int
read_at(sqlite3_file *f, void *out, int count, sqlite3_int64 at)
{
    struct gs_slice all = disk_get(machines.here, path_of(f));
    size_t len = (size_t)at < all.len ? GS_MIN(all.len - (size_t)at, (size_t)count) : 0;

    memset(out, 0, (size_t)count);
    if (len > 0)
        memcpy(out, all.ptr + at, len);
    return len == (size_t)count ? SQLITE_OK : SQLITE_IOERR_SHORT_READ;
}

static int
write_at(sqlite3_file *f, const void *bytes, int count, sqlite3_int64 at)
{
    size_t len = disk_get(machines.here, path_of(f)).len, end = (size_t)at + (size_t)count;

    if (machines.killed)
        return SQLITE_IOERR_WRITE;
    if (machines.here->disk_full && end > len)
        return SQLITE_FULL;
    memcpy(disk_resize(machines.here, path_of(f), GS_MAX(len, end)) + at, bytes, (size_t)count);
    return SQLITE_OK;
}

static int
truncate_to(sqlite3_file *f, sqlite3_int64 len)
{
    if (!machines.killed)
        (void)disk_resize(machines.here, path_of(f), (size_t)len);
    return SQLITE_OK;
}

static int
size_of(sqlite3_file *f, sqlite3_int64 *out)
{
    *out = (sqlite3_int64)disk_get(machines.here, path_of(f)).len;
    return SQLITE_OK;
}

static int
is_reserved(sqlite3_file *f GS_UNUSED, int *out)
{
    *out = 0;
    return SQLITE_OK;
}

static int
control(sqlite3_file *f GS_UNUSED, int operation GS_UNUSED, void *arg GS_UNUSED)
{
    return SQLITE_NOTFOUND;
}

static int
open_file(sqlite3_vfs *v GS_UNUSED, const char *path, sqlite3_file *f, int flags, int *out_flags)
{
    static const sqlite3_io_methods methods = {
        1,          do_nothing,   read_at,      write_at,    truncate_to, ignore_level,
        size_of,    ignore_level, ignore_level, is_reserved, control,     do_nothing,
        do_nothing,
    };

    GS_ASSERT(path); /* the sandbox allows no temporary files */
    *(struct open_file *)f = (struct open_file){ { &methods }, path };
    if (out_flags)
        *out_flags = flags;
    return SQLITE_OK;
}

static int
delete_file(sqlite3_vfs *v GS_UNUSED, const char *path, int syncs GS_UNUSED)
{
    gs_file_remove(path);
    return SQLITE_OK;
}

static int
exists(sqlite3_vfs *v GS_UNUSED, const char *path, int flags GS_UNUSED, int *out)
{
    *out = gs_file_exists(path);
    return SQLITE_OK;
}

static int
full_path(sqlite3_vfs *v GS_UNUSED, const char *path, int size, char *out)
{
    (void)sqlite3_snprintf(size, out, "%s", path);
    return SQLITE_OK;
}

static int
fill_with_zeros(sqlite3_vfs *v GS_UNUSED, int count, char *out)
{
    memset(out, 0, (size_t)count);
    return count;
}

static int
pause_for(sqlite3_vfs *v GS_UNUSED, int microseconds)
{
    return microseconds;
}

static int
julian_day(sqlite3_vfs *v GS_UNUSED, double *out)
{
    *out = 2440587.5 + machines_seconds() / 86400;
    return SQLITE_OK;
}

void
disk_serve_databases(void)
{
    static sqlite3_vfs vfs = { .iVersion = 1,
                               .szOsFile = sizeof(struct open_file),
                               .mxPathname = 512,
                               .zName = "simulated",
                               .xOpen = open_file,
                               .xDelete = delete_file,
                               .xAccess = exists,
                               .xFullPathname = full_path,
                               .xRandomness = fill_with_zeros,
                               .xSleep = pause_for,
                               .xCurrentTime = julian_day };

    GS_ASSERT(sqlite3_vfs_register(&vfs, 1) == SQLITE_OK);
}
