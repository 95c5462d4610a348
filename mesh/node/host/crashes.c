/* crashes.c - records why a process died. Each process creates a file in state_dir, locks it, and
 * deletes it when it stops. So a file that is not locked stands for a process that has died:
 *
 *     BOOT_ID OOM_KILLS     as the process last saw them, padded to HEAD_BYTES
 *     CAUSE                 from the process itself, or else from the first one that finds the file
 *
 * A process that is killed cannot write a cause. The next one then guesses it, by comparing the
 * first line with the kernel's current boot id and count of out-of-memory kills. The modification
 * time of the file is when the cause was written. */
#include "mesh/node/host/crashes.h"

#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/file.h>
#include <gossamer/base/log.h>
#include <gossamer/base/thread.h>

#include "mesh/node/host/crashed_records.h"

/* The names of the crash files begin with this prefix. The files lie directly in state_dir and not
 * in a subfolder, because the node's user could replace a subfolder with a link, which a process of
 * root must not follow. */
#define PREFIX "run."
#define HEAD_BYTES 64
#define BOOT_ID_BYTES 36
#define KEEP_MS (24 * 3600 * UINT64_C(1000))
#define FRAMES_MAX 48
/* The longest text for the cause of a death. The name of the gossip record that is blamed for the
 * death comes in addition. */
#define CAUSE_BYTES 192

static const struct {
    int number;
    const char *cause;
} fatal[] = { { SIGABRT, "crash: SIGABRT" }, { SIGSEGV, "crash: SIGSEGV" },
              { SIGBUS, "crash: SIGBUS" },   { SIGFPE, "crash: SIGFPE" },
              { SIGILL, "crash: SIGILL" },   { SIGTRAP, "crash: SIGTRAP" },
              { SIGSYS, "crash: SIGSYS" } };

static struct sigaction former[GS_COUNT(fatal)]; /* the previous handlers, such as a sanitizer's */
static _Atomic int own_fd = -1;
static atomic_flag is_noted = ATOMIC_FLAG_INIT, is_blamed = ATOMIC_FLAG_INIT;
static _Atomic size_t noted_bytes;
static _Thread_local bool has_panicked;
/* The name of the gossip record that the dying thread was working on; blame() sets it. */
static char culprit[sizeof(((struct crash *)0)->cause) - CAUSE_BYTES];
static char dir[PATH_MAX], own_path[PATH_MAX + 48], own_head[HEAD_BYTES + 1];
static bool others_run; /* the last listing found other processes of this node running */

/* ---- in a process that dies ---- */

/* Appends text to the cause in our file. The watchdog's thread has its own table of descriptors,
 * without own_fd (see watchdog.c). So if the write fails, we open the file again. */
static void
append(const char *text)
{
    size_t len = strlen(text);
    off_t at = (off_t)(HEAD_BYTES + atomic_fetch_add(&noted_bytes, len));

    if (pwrite(own_fd, text, len, at) < 0 && own_fd >= 0)
        (void)!pwrite(open(own_path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK), text, len,
                      at);
}

/* Records the cause and returns true, unless a cause has been recorded already. */
static bool
record(const char *cause)
{
    if (atomic_flag_test_and_set(&is_noted))
        return false;
    append(cause);
    return true;
}

static void
make_printable(char *text)
{
    for (char *at = text; *at; at++)
        *at = *at >= ' ' && *at <= '~' ? *at : '?';
}

/* Runs on the thread that has crashed or hangs. If that thread was working on a gossip record, this
 * adds the record's name to the cause, and counts the death of the process against that record. */
static void
blame(void)
{
    const struct gs_subject *s = gs_subject_current();

    if (!s || atomic_flag_test_and_set(&is_blamed))
        return;
    (void)snprintf(culprit, sizeof(culprit), "%.*s%s%s", GS_SLICE_FMT(s->key),
                   s->owner ? " of node " : "", s->owner ? GS_ID_TEXT_OF(s->owner) : "");
    make_printable(culprit);
    crashed_records_count(gs_subject_id(*s), culprit,
                          own_path[0] ? CRASHED_ACTIVE : CRASHED_TAKING_OVER);
    append(", on the record ");
    append(culprit);
}

static void
print(const char *text)
{
    (void)!write(STDERR_FILENO, text, strlen(text));
}

void
crashes_note(const char *cause)
{
    if (!record(cause))
        return;
    print("gossamer: ");
    print(cause);
    print("\n");
}

static void
on_panic(const char *file, int line, const char *what)
{
    char cause[CAUSE_BYTES];

    (void)snprintf(cause, sizeof(cause), "crash: assertion failed at %s:%d: %s", file, line, what);
    (void)record(cause);
    blame();
    has_panicked = true;
}

/* With GOSSAMER_ABORT, the sandbox raises SIGSYS for a system call that is not in its list. */
static void
note_refused_call(int number)
{
    char cause[CAUSE_BYTES];

    (void)snprintf(cause, sizeof(cause), "crash: SIGSYS, the sandbox refused system call %d",
                   number);
    crashes_note(cause);
}

/* Records a fatal signal, and restores the previous handler so that the signal then ends the
 * process. After a fault, returning is enough, because the instruction faults again. Other signals
 * must be raised again. */
static void
on_fatal(int number, siginfo_t *info, void *context GS_UNUSED)
{
    void *frames[FRAMES_MAX];
    size_t i = 0;
    /* The signal is our own if it comes from a fault of this thread, from abort(), or from the
     * watchdog, which signals a thread that hangs. */
    bool is_own = info->si_code > 0 || (info->si_code == SI_TKILL && info->si_pid == getpid());

    while (fatal[i].number != number)
        i++;
    (void)sigaction(number, &former[i], NULL);
    if (info->si_code == SI_TIMER) /* the watchdog has not postponed its timer: see watchdog.c */
        crashes_note("hang: the whole process did not run, as after SIGSTOP");
    else if (!is_own)
        crashes_note("kill: another process sent a signal that aborts");
    else if (number == SIGSYS)
        note_refused_call(info->si_syscall);
    else
        crashes_note(fatal[i].cause);
    if (is_own)
        blame();
    if (culprit[0]) {
        print("gossamer: the node was decoding or compiling the record ");
        print(culprit);
        print("\n");
    }
    if (!has_panicked) {
        print("backtrace:\n");
        backtrace_symbols_fd(frames, backtrace(frames, FRAMES_MAX), STDERR_FILENO);
    }
    if (info->si_code <= 0 || number == SIGTRAP || number == SIGSYS)
        (void)raise(number);
}

void
crashes_catch(void)
{
    struct sigaction a = { .sa_sigaction = on_fatal, .sa_flags = SA_SIGINFO | SA_ONSTACK };

    gs_thread_add_signal_stack();
    gs_on_panic = on_panic;
    for (size_t i = 0; i < GS_COUNT(fatal); i++)
        (void)sigaction(fatal[i].number, &a, &former[i]);
}

/* ---- the files of other processes ---- */

static void
read_head(char out[HEAD_BYTES + 1])
{
    char boot[BOOT_ID_BYTES + 1] = "";
    const char *kills = NULL;
    GS_BUF_LOCAL(text, 65536);

    if (gs_file_read("/proc/sys/kernel/random/boot_id", GS_FILE_ANY, &text, NULL) == GS_E_OK)
        (void)snprintf(boot, sizeof(boot), "%s", gs_buf_cstr(&text));
    gs_buf_clear(&text);
    if (gs_file_read("/proc/vmstat", GS_FILE_ANY, &text, NULL) == GS_E_OK)
        kills = strstr(gs_buf_cstr(&text), "\noom_kill ");
    (void)snprintf(out, HEAD_BYTES + 1, "%-36s %26llu\n", boot,
                   kills ? strtoull(strchr(kills, ' '), NULL, 10) : 0);
}

/* Guesses why a process died without writing a cause. SIGKILL leaves no trace. But a new boot id
 * shows a reboot, and a change in the kernel's count of out-of-memory kills suggests one of
 * those. */
static const char *
guess_cause(const char *head)
{
    char now[HEAD_BYTES + 1];

    read_head(now);
    if (memcmp(head, now, BOOT_ID_BYTES) != 0)
        return "kill: the machine went down while the node ran";
    if (memcmp(head, now, HEAD_BYTES) != 0)
        return "kill: out of memory, since the kernel killed a process for memory at that time";
    return "kill: SIGKILL, or another signal that the node cannot report";
}

/* Reads the cause from another process's file, or guesses it and writes it there. Returns false if
 * that process still runs, or if the file is not one of ours. */
static bool
read_crash(const char *path, struct crash *c)
{
    int fd = open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    char head[HEAD_BYTES] = "";
    struct stat st;
    bool was_unlocked = fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) == 0;
    bool has_died = was_unlocked && fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && st.st_nlink == 1;

    if (has_died && pread(fd, c->cause, sizeof(c->cause) - 1, HEAD_BYTES) > 0) {
        c->wall_ms = (uint64_t)st.st_mtim.tv_sec * 1000 + (uint64_t)st.st_mtim.tv_nsec / 1000000;
    } else if (has_died) {
        (void)!pread(fd, head, HEAD_BYTES, 0);
        (void)snprintf(c->cause, sizeof(c->cause), "%s", guess_cause(head));
        (void)!pwrite(fd, c->cause, strlen(c->cause), HEAD_BYTES);
        c->wall_ms = gs_clock_wall_ms();
    }
    if (fd >= 0)
        close(fd);
    make_printable(c->cause);
    return has_died;
}

struct listing {
    struct crash items[CRASHES_MAX + 1];
    size_t count;
};

static void
on_name(void *arg, const char *name)
{
    struct listing *l = arg;
    struct crash c = { 0 };
    char path[sizeof(own_path)];
    size_t at;

    (void)snprintf(c.file, sizeof(c.file), "%s", name);
    (void)snprintf(path, sizeof(path), "%s/%s", dir, c.file);
    if (strncmp(name, PREFIX, strlen(PREFIX)) != 0 || strcmp(path, own_path) == 0)
        return;
    if (!read_crash(path, &c)) {
        others_run = true;
        return;
    }
    for (at = l->count++; at > 0 && l->items[at - 1].wall_ms < c.wall_ms; at--)
        l->items[at] = l->items[at - 1];
    l->items[at] = c;
    if (l->count > CRASHES_MAX || c.wall_ms + KEEP_MS < gs_clock_wall_ms()) {
        (void)snprintf(path, sizeof(path), "%s/%s", dir, l->items[--l->count].file);
        gs_file_remove(path);
    }
}

size_t
crashes_list(struct crash out[static CRASHES_MAX])
{
    struct listing l = { .count = 0 };

    others_run = false;
    if (dir[0])
        gs_dir_list(dir, on_name, &l);
    memcpy(out, l.items, l.count * sizeof(*out));
    return l.count;
}

/* ---- the file of this process ---- */

void
crashes_update(void)
{
    struct crash found[CRASHES_MAX];
    char head[HEAD_BYTES + 1];

    if (others_run)
        (void)crashes_list(found);
    if (own_fd < 0)
        return;
    read_head(head);
    if (strcmp(head, own_head) != 0 && pwrite(own_fd, head, HEAD_BYTES, 0) == HEAD_BYTES)
        memcpy(own_head, head, sizeof(head));
}

/* Between its creation and flock(), our file is not locked, so it looks like the file of a process
 * that has died. No other process can make that mistake, because only the process that holds the
 * lock of state_dir calls this function. */
void
crashes_open(const char *state_dir)
{
    if (own_fd >= 0)
        return;
    (void)snprintf(dir, sizeof(dir), "%s", state_dir);
    (void)snprintf(own_path, sizeof(own_path), "%s/" PREFIX "%" PRIu64 "-%d", dir,
                   gs_clock_wall_ms(), (int)getpid());
    own_fd = open(own_path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (own_fd < 0 || flock(own_fd, LOCK_EX | LOCK_NB) != 0)
        LOG_WARN("crashes.not_recorded", "file=%s why=\"%s\"", own_path, strerror(errno));
    others_run = true;
    crashes_update();
}

void
crashes_close(void)
{
    if (own_fd >= 0)
        gs_file_remove(own_path);
}
