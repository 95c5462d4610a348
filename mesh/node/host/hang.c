/* hang.c - decides whether a thread hangs. A healthy thread keeps incrementing a counter. If the
 * counter is unchanged, that alone proves nothing, because the thread may be throttled, or waiting
 * for its disk. So a thread hangs only if it has spent that time using the processor (it spins), or
 * blocked on something other than a disk. */
#include "mesh/node/host/hang.h"

/* A longer gap between samples counts as only this much, because it means that the whole process or
 * machine was paused. */
#define SAMPLE_MS_MAX 2000
#define TICK_MS 10     /* USER_HZ, the unit of times in /proc */
#define UTIME_FIELD 11 /* the index of utime in /proc/PID/stat, where the state field has index 0 */

static bool
is_stuck(const struct hang_thread *t)
{
    bool rests = t->now.duty == GS_PULSE_IDLE && t->now.state != THREAD_RUNNING &&
                 t->now.state != THREAD_STOPPED;

    return t->now.beats == t->beats && !rests;
}

/* Returns true if this thread is blocked in a way that counts as a hang. A wait for a lock does not
 * count while another thread waits for I/O, because that other thread may hold the lock. If this
 * thread is an event loop, the exception applies only while the other thread waits for a disk. The
 * reason is that event loops share no lock with threads that wait for a pipe or a server. */
static bool
is_blocked(const struct hang_sample *s, bool any_on_disk, bool any_sleeps)
{
    if (s->state == THREAD_ON_LOCK)
        return !any_on_disk && (s->duty == GS_PULSE_LOOP || !any_sleeps);
    return s->state == THREAD_STOPPED || (s->state == THREAD_SLEEPING && s->duty == GS_PULSE_LOOP);
}

enum hang
hang_judge(struct hang_thread *threads, size_t count, uint64_t elapsed_ms, size_t *which)
{
    bool any_on_disk = false, any_sleeps = false;

    elapsed_ms = elapsed_ms < SAMPLE_MS_MAX ? elapsed_ms : SAMPLE_MS_MAX;
    for (const struct hang_thread *t = threads; t < threads + count; t++) {
        any_on_disk |= is_stuck(t) && t->now.state == THREAD_ON_DISK;
        any_sleeps |= is_stuck(t) && t->now.state == THREAD_SLEEPING;
    }
    for (struct hang_thread *t = threads; t < threads + count; t++) {
        if (!is_stuck(t)) {
            *t = (struct hang_thread){ t->now, t->now.beats };
            continue;
        }
        if (t->stuck_ms == 0 || t->first_cpu_ms == 0)
            t->first_cpu_ms = t->now.cpu_ms;
        t->stuck_ms += elapsed_ms;
        t->blocked_ms += is_blocked(&t->now, any_on_disk, any_sleeps) ? elapsed_ms : 0;
        if (t->blocked_ms >= HANG_MS ||
            (t->stuck_ms >= HANG_MS && t->now.cpu_ms >= t->first_cpu_ms + HANG_CPU_MS)) {
            *which = (size_t)(t - threads);
            return t->blocked_ms >= HANG_MS ? HANG_BLOCKED : HANG_SPINS;
        }
    }
    return HANG_NONE;
}

/* A wait for a FUSE file system counts as a wait for the disk. Its state is 'S' like any other
 * sleep, so we recognize it by `wchan`, the kernel function in which the thread waits. */
static enum thread_state
state_of(char letter, struct gs_slice wchan)
{
    if (letter == 'D' || gs_slice_starts(wchan, GS_SLICE("request_wait_answer")) ||
        gs_slice_starts(wchan, GS_SLICE("fuse")))
        return THREAD_ON_DISK;
    if (letter == 'S')
        return memmem(wchan.ptr, wchan.len, "futex", 5) ? THREAD_ON_LOCK : THREAD_SLEEPING;
    return letter == 't' || letter == 'T' ? THREAD_STOPPED : THREAD_RUNNING;
}

void
hang_read_state(struct gs_slice stat, struct gs_slice wchan, struct hang_sample *s)
{
    const char *name_end = memrchr(stat.ptr, ')', stat.len);
    struct gs_slice rest, field;
    uint64_t ticks;

    s->state = THREAD_RUNNING;
    s->cpu_ms = 0;
    if (!name_end)
        return;
    rest = gs_slice(name_end, stat.len - (size_t)(name_end - (const char *)stat.ptr));
    for (int i = -1; i <= UTIME_FIELD + 1 && gs_slice_cut(&rest, ' ', &field); i++) {
        if (i == 0 && field.len == 1)
            s->state = state_of((char)field.ptr[0], wchan);
        else if (i >= UTIME_FIELD && gs_slice_to_u64(field, &ticks))
            s->cpu_ms += ticks * TICK_MS;
    }
}
