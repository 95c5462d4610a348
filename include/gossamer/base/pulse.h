/* pulse.h - lets the watchdog (mesh/node/host/watchdog.h) detect a thread that hangs. Each watched
 * thread has a counter here, which it increments (a beat) whenever it makes progress. No function
 * takes a lock. */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

#define PULSES_MAX 256 /* more than a node has threads */

enum gs_pulse_duty {
    GS_PULSE_LOOP, /* runs a loop, so it beats every GS_PULSE_MS and never blocks */
    /* The thread has work, and may block on a disk or on a slow reader of its output. */
    GS_PULSE_WORK,
    GS_PULSE_IDLE, /* waits for work */
};
#define GS_PULSE_MS 1000

struct gs_pulse {
    /* A counter that the watched thread increments whenever it makes progress. No other thread
     * writes it. */
    _Alignas(64) _Atomic uint32_t beats;
    _Atomic int tid; /* 0: this entry is free */
    _Atomic enum gs_pulse_duty duty;
    const char *_Atomic name;
};

extern struct gs_pulse gs_pulses[PULSES_MAX];
extern _Thread_local struct gs_pulse *gs_pulse_own; /* NULL: this thread is not watched */

/* Starts watching the calling thread, or changes its duty. `name` must never be freed. */
void gs_pulse_set(const char *name, enum gs_pulse_duty duty);
void gs_pulse_end(void);

/* Shows that this thread makes progress. A task that may take seconds calls this after each piece
 * of its work, so that the thread does not look hung. */
static inline void
gs_pulse_beat(void)
{
    struct gs_pulse *p = gs_pulse_own;

    if (p)
        atomic_store_explicit(&p->beats, atomic_load_explicit(&p->beats, memory_order_relaxed) + 1,
                              memory_order_relaxed);
}
