/* watchdog.c - runs a thread that ends the process if another thread hangs.
 *
 *     threads ── pulse.h, /proc ──▶ watchdog ── hang_judge() ──▶ crashes_note(), SIGABRT
 *                                       └─ postpones the kernel's timers, and sends WATCHDOG=1
 *
 * If the watchdog itself does not run, the kernel's timers expire and end the process. That also
 * covers an old process after a take-over, which no service manager watches. The watchdog's thread
 * neither logs nor allocates, because the thread that hangs may hold the locks for those. */
#include "mesh/node/host/watchdog.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <gossamer/base/check.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>
#include <gossamer/base/thread.h>

#include "mesh/node/host/crashes.h"
#include "mesh/node/host/hang.h"
#include "mesh/node/host/notify.h"

#define SAMPLE_MS 1000
#define PINGS_PER_LIMIT 4
#define REPORT_MS 1000  /* how long the process gets to write the cause and a backtrace */
#define RANGE_UNSHARE 2 /* CLOSE_RANGE_UNSHARE, which older C libraries lack */

/* Three kernel timers fire in this order. SIGABRT makes the process record the cause. SIGCONT lets
 * a stopped process handle that signal. SIGKILL ends the process in any case. */
enum { TIMER_ABORT, TIMER_CONTINUE, TIMER_KILL, TIMERS };
static const int timer_signals[TIMERS] = { SIGABRT, SIGCONT, SIGKILL };

static struct {
    pthread_t thread;
    pthread_mutex_t lock; /* protects the next four members */
    pthread_cond_t changed;
    bool is_running;
    uint64_t limit_ms;
    struct notify notify;
    timer_t timers[TIMERS];
    int timer_count; /* how many of the timers could be created */
    struct hang_thread threads[PULSES_MAX];
} dog = { .lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER };

static struct timespec
timespec_of(uint64_t ms)
{
    return (struct timespec){ (time_t)(ms / 1000), (long)(ms % 1000) * 1000000 };
}

static void
arm(int timer, uint64_t ms)
{
    if (dog.timer_count == TIMERS)
        (void)timer_settime(dog.timers[timer], 0,
                            &(struct itimerspec){ .it_value = timespec_of(ms) }, NULL);
}

static struct gs_slice
read_task(int tid, const char *name, char *text, size_t size)
{
    ssize_t len;
    int fd;

    (void)snprintf(text, size, "/proc/self/task/%d/%s", tid, name);
    if ((fd = open(text, O_RDONLY | O_CLOEXEC)) < 0)
        return GS_SLICE("");
    len = read(fd, text, size);
    close(fd);
    return gs_slice(text, len > 0 ? (size_t)len : 0);
}

/* The file wchan shows what a sleeping thread waits for, and the kernel has to walk the thread's
 * stack for it. An idle thread may sleep on anything, so we do not read that file for it. On a
 * quiet node, most threads are idle in every sample. */
static void
read_state(int tid, struct hang_sample *s)
{
    char stat[512], wchan[64];
    bool is_idle = s->duty == GS_PULSE_IDLE;

    hang_read_state(read_task(tid, "stat", stat, sizeof(stat)),
                    is_idle ? GS_SLICE("") : read_task(tid, "wchan", wchan, sizeof(wchan)), s);
}

/* Takes a sample of each watched thread. Returns how many entries of dog.threads are in use. */
static size_t
sample(void)
{
    size_t count = 0;

    for (size_t i = 0; i < PULSES_MAX; i++) {
        struct hang_thread *t = &dog.threads[i];
        int tid = gs_pulses[i].tid;

        if (!gs_pulses[i].name) /* this pulse and all later ones were never used */
            break;
        count = i + 1;
        t->now = (struct hang_sample){ gs_pulses[i].beats, gs_pulses[i].duty };
        if (tid == 0)
            t->now = (struct hang_sample){ t->beats, GS_PULSE_IDLE, THREAD_SLEEPING };
        else if (t->now.beats == t->beats)
            read_state(tid, &t->now);
    }
    return count;
}

/* Records the hang, and ends the process. SIGABRT goes to the thread that hangs, so that the
 * backtrace shows where it hangs. */
GS_NORETURN static void
end_process(const struct gs_pulse *p, enum hang how)
{
    char cause[128];

    arm(TIMER_KILL, 2 * REPORT_MS);
    (void)snprintf(cause, sizeof(cause), "hang: thread %s %s for %d s", p->name,
                   how == HANG_SPINS ? "was spinning" : "was blocked", HANG_MS / 1000);
    crashes_note(cause);
    (void)tgkill(getpid(), p->tid, SIGABRT);
    (void)poll(NULL, 0, REPORT_MS);
    _exit(128 + SIGABRT);
}

/* Postpones the kernel's timers, and pings the service manager. The timers for SIGABRT and SIGCONT
 * expire a little before the service manager's limit, so that we can record the cause ourselves. */
static void
report_alive(uint64_t limit_ms, const struct notify *n)
{
    if (limit_ms > 0) {
        arm(TIMER_ABORT, limit_ms - limit_ms / 10);
        arm(TIMER_CONTINUE, limit_ms - limit_ms / 11);
        arm(TIMER_KILL, limit_ms + REPORT_MS);
    }
    if (n->watchdog_ms > 0)
        notify_send(n, "WATCHDOG=1");
}

/* Clients of the proxy can use up the descriptors of the process, but this thread needs one for
 * each sample and each message. So it takes a descriptor table of its own, with only the standard
 * streams (Linux 5.9). Not under ThreadSanitizer, which would confuse the two tables. */
static void
take_own_descriptors(void)
{
#if defined(SYS_close_range) && !defined(__SANITIZE_THREAD__)
    (void)syscall(SYS_close_range, STDERR_FILENO + 1, ~0u, RANGE_UNSHARE);
#endif
}

static void *
run(void *arg GS_UNUSED)
{
    uint64_t sampled_ms = gs_clock_ns() / 1000000;

    take_own_descriptors();
    pthread_mutex_lock(&dog.lock);
    while (dog.is_running) {
        uint64_t now_ms = gs_clock_ns() / 1000000, every_ms = dog.limit_ms / PINGS_PER_LIMIT;
        struct timespec until =
            timespec_of(now_ms + (every_ms > 0 && every_ms < SAMPLE_MS ? every_ms : SAMPLE_MS));
        size_t which;
        enum hang how = hang_judge(dog.threads, sample(), now_ms - sampled_ms, &which);

        if (how != HANG_NONE)
            end_process(&gs_pulses[which], how);
        sampled_ms = now_ms;
        report_alive(dog.limit_ms, &dog.notify);
        (void)pthread_cond_clockwait(&dog.changed, &dog.lock, CLOCK_MONOTONIC, &until);
    }
    pthread_mutex_unlock(&dog.lock);
    return NULL;
}

void
watchdog_start(uint64_t limit_ms)
{
    for (int *i = &dog.timer_count; *i < TIMERS; ++*i) {
        struct sigevent e = { .sigev_notify = SIGEV_SIGNAL, .sigev_signo = timer_signals[*i] };

        if (timer_create(CLOCK_MONOTONIC, &e, &dog.timers[*i]) != 0) {
            LOG_WARN("watchdog.no_timer", "why=\"%s; a stopped process stays\"", strerror(errno));
            break;
        }
    }
    crashes_catch();
    dog.limit_ms = limit_ms;
    dog.is_running = true;
    gs_thread_start(&dog.thread, run, NULL);
}

void
watchdog_serve(const struct notify *n)
{
    pthread_mutex_lock(&dog.lock);
    dog.notify = n ? *n : (struct notify){ .watchdog_ms = 0 };
    if (dog.notify.watchdog_ms > 0)
        dog.limit_ms = dog.notify.watchdog_ms;
    pthread_cond_signal(&dog.changed);
    pthread_mutex_unlock(&dog.lock);
}

void
watchdog_stop(void)
{
    pthread_mutex_lock(&dog.lock);
    dog.is_running = false;
    pthread_cond_signal(&dog.changed);
    pthread_mutex_unlock(&dog.lock);
    pthread_join(dog.thread, NULL);
    for (int i = 0; i < dog.timer_count; i++)
        (void)timer_delete(dog.timers[i]);
}
