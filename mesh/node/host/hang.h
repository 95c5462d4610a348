/* hang.h - decides from periodic samples whether a thread hangs. A healthy thread keeps
 * incrementing a counter, which is called a "beat" (gossamer/base/pulse.h). This code uses no clock
 * and no system call. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include <gossamer/base/pulse.h>
#include <gossamer/base/slice.h>

/* A thread counts as hanging after this long without a beat, that is, without incrementing its
 * counter. The time is short enough for the node to be running again within 15 s. */
#define HANG_MS 8000
#define HANG_CPU_MS 4000 /* a thread that is not blocked must also have used this much CPU time */

enum thread_state {
    THREAD_RUNNING, /* running, waiting for a processor, or in an unknown state */
    THREAD_ON_DISK,
    THREAD_ON_LOCK,
    THREAD_SLEEPING, /* waiting for anything else, such as a pipe */
    THREAD_STOPPED,
};

struct hang_sample {
    uint32_t beats;
    enum gs_pulse_duty duty;
    enum thread_state state; /* this and cpu_ms are needed only if `beats` has not changed */
    uint64_t cpu_ms;
};

struct hang_thread { /* zeroed at first */
    struct hang_sample now;
    uint32_t beats;                /* the value of now.beats in the previous sample */
    uint64_t stuck_ms, blocked_ms; /* time since the last beat; how much of that it was blocked */
    uint64_t first_cpu_ms; /* now.cpu_ms in the first sample in which `beats` had not changed */
};

enum hang { HANG_NONE, HANG_BLOCKED, HANG_SPINS };

/* Call it after storing a new sample in each thread's `now`. elapsed_ms is the time since the last
 * call. If a thread hangs, *which becomes its index. */
enum hang hang_judge(struct hang_thread *threads, size_t count, uint64_t elapsed_ms, size_t *which);

/* Sets state and cpu_ms from the files `stat` and `wchan` of a thread in /proc. */
void hang_read_state(struct gs_slice stat, struct gs_slice wchan, struct hang_sample *s);
