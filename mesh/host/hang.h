/* hang.h - decides whether a thread hangs. No clock and no system call. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include <gossamer/base/pulse.h>
#include <gossamer/base/slice.h>

#define HANG_MS 8000     /* without a beat; the node must run again within 15 s */
#define HANG_CPU_MS 4000 /* of processor time in addition, if the thread runs */

enum thread_state {
    THREAD_RUNNING, /* or it waits for a processor; also if the state is not known */
    THREAD_ON_DISK,
    THREAD_ON_LOCK,
    THREAD_SLEEPING, /* for anything else, such as a pipe */
    THREAD_STOPPED,
};

struct hang_sample {
    uint32_t beats;
    enum gs_pulse_duty duty;
    enum thread_state state; /* these two are needed only if `beats` has not changed */
    uint64_t cpu_ms;
};

struct hang_thread { /* zeroed at first */
    struct hang_sample now;
    uint32_t beats;                /* in the sample before */
    uint64_t stuck_ms, blocked_ms; /* since the last beat */
    uint64_t first_cpu_ms;         /* in the first sample without a beat */
};

enum hang { HANG_NONE, HANG_BLOCKED, HANG_SPINS };

/* Call it after each new sample of all threads of a process. *which: set if a thread hangs. */
enum hang hang_judge(struct hang_thread *threads, size_t count, uint64_t elapsed_ms, size_t *which);

/* Sets state and cpu_ms from the files `stat` and `wchan` of a thread in /proc. */
void hang_read_state(struct gs_slice stat, struct gs_slice wchan, struct hang_sample *s);
