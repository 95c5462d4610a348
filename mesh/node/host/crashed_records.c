/* crashed_records.c - keeps one file, crashed.ID, for each version of a gossip record that a
 * process was working on when it died. Each death appends a line with the build of the program and
 * the name of the record:
 *
 *     PROGRAM NAME
 *
 * These counts are not in mesh.state, because a dying process can do no more than append a line.
 * With separate files, an operator can also delete one, so that the node tries its record again. */
#include "mesh/node/host/crashed_records.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/file.h>
#include <gossamer/base/log.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/policy.h>

#define PATH_BYTES (PATH_MAX + 32)
#define FILE_BYTES_MAX (1u << 20)
#define LINE_BYTES 640
/* A single crash is forgotten after this time, because two crashes that are days apart do not keep
 * a node down. */
#define SINGLE_KEPT_S (24 * 3600)

static char dir[PATH_MAX], own_program[96];

static bool
is_long_ago(time_t then_s)
{
    return then_s + SINGLE_KEPT_S < (time_t)(gs_clock_wall_ms() / 1000);
}

/* Suppose that a new process crashes on a record during a take-over. That does no harm, because the
 * old process keeps running and still uses the record. If we quarantined the record, the next
 * take-over would succeed without it, and a failed upgrade would become an outage. So we count such
 * a crash only if the record has crashed an active process before. In that case its file exists
 * already, which is why only an active process creates the file. */
void
crashed_records_count(uint64_t id, const char *name, enum crashed_role role)
{
    const int flags = O_WRONLY | O_APPEND | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK;
    char path[PATH_BYTES], line[LINE_BYTES];
    struct stat st;
    int fd;

    (void)snprintf(path, sizeof(path), CRASHED_RECORD_FILE, dir, id);
    (void)snprintf(line, sizeof(line), "%s %.500s\n", own_program, name);
    if (!dir[0] || (fd = open(path, flags | (role == CRASHED_ACTIVE ? O_CREAT : 0), 0600)) < 0)
        return;
    /* Forget crashes that were long ago, because the node has run with this record since then. */
    if (role == CRASHED_ACTIVE && fstat(fd, &st) == 0 && is_long_ago(st.st_mtime))
        (void)!ftruncate(fd, 0);
    (void)!write(fd, line, strlen(line));
    close(fd);
}

struct crashed {
    uint64_t id;
    time_t changed_s;
    size_t deaths, own_deaths; /* deaths of any build; deaths of this build */
};

struct crashed_list { /* a vector (vec.h), with the latest change first */
    struct crashed *items;
    size_t count, cap;
};

static void
count_lines(const char *path, struct crashed *c)
{
    struct gs_slice rest, line, program;
    GS_BUF_LOCAL(text, FILE_BYTES_MAX);

    if (gs_file_read(path, GS_FILE_REGULAR, &text, NULL) == GS_E_OK) {
        for (rest = gs_buf_slice(&text); gs_slice_cut(&rest, '\n', &line) && line.len > 0;) {
            c->deaths++;
            c->own_deaths += gs_slice_cut(&line, ' ', &program) &&
                             gs_slice_eq(program, gs_slice_str(own_program));
        }
    }
}

static void
on_name(void *arg, const char *name)
{
    struct crashed_list *all = arg;
    struct crashed c = { 0 };
    char path[PATH_BYTES];
    struct stat st;
    size_t at;

    if (!gs_slice_starts(gs_slice_str(name), GS_SLICE(CRASHED_RECORD_PREFIX)))
        return;
    c.id = strtoull(name + strlen(CRASHED_RECORD_PREFIX), NULL, 16);
    (void)snprintf(path, sizeof(path), CRASHED_RECORD_FILE, dir, c.id);
    if (strcmp(strrchr(path, '/') + 1, name) != 0 || lstat(path, &st) != 0 || !S_ISREG(st.st_mode))
        return;
    c.changed_s = st.st_mtime;
    count_lines(path, &c);
    if (c.deaths < QUARANTINE_CRASHES && is_long_ago(c.changed_s)) {
        gs_file_remove(path);
        return;
    }
    at = GS_VEC_LOWER_BOUND(all, x, x->changed_s > c.changed_s);
    *GS_VEC_INSERT(all, at) = c;
}

void
crashed_records_load(const char *state_dir, const char *program)
{
    struct crashed_list all = { NULL };
    uint64_t ids[QUARANTINE_MAX];
    char path[PATH_BYTES];
    size_t count = 0;

    (void)snprintf(dir, sizeof(dir), "%s", state_dir);
    (void)snprintf(own_program, sizeof(own_program), "%s", program);
    gs_dir_list(dir, on_name, &all);
    for (size_t i = 0; i < all.count && i < QUARANTINE_MAX; i++) {
        if (all.items[i].own_deaths >= QUARANTINE_CRASHES)
            ids[count++] = all.items[i].id;
    }
    for (size_t i = QUARANTINE_MAX; i < all.count; i++) {
        (void)snprintf(path, sizeof(path), CRASHED_RECORD_FILE, dir, all.items[i].id);
        LOG_WARN("quarantine.forgotten", "file=%s why=\"at most %d such files are kept\"", path,
                 QUARANTINE_MAX);
        gs_file_remove(path);
    }
    gs_quarantine_set(ids, count);
    gs_free(all.items);
}
