/* loop.h - an event loop with a clock, a read buffer, timers, a block pool, deferred calls and
 * deferred frees. Each thread has one, or all share one with --threads 1.
 *
 * An event is one callback, for example for a socket that has input. A turn is one poll of the
 * sockets together with the events that follow from it. Work can be put off until the end of the
 * event or of the turn. */
#pragma once

#include <gossamer/base/blocks.h>
#include <gossamer/base/list.h>
#include <gossamer/base/poison.h>
#include <gossamer/base/rng.h>
#include <gossamer/base/timers.h>
#include <gossamer/limits/shared.h>

/* A call that the loop makes later. Scheduling it again before it has run changes nothing. */
struct gs_defer {
    struct gs_list link;
    void (*run)(struct gs_defer *d);
};

struct gs_loop {      /* embedded in the struct that drives it: in loop_uv.c, or in the simulator */
    char *scratch;    /* LOOP_SCRATCH_BYTES; streams read into it, and their sinks borrow it */
    uint64_t now_ms;  /* monotonic; read once per batch of callbacks */
    uint64_t now_ns;  /* the same time in ns */
    uint64_t late_ms; /* how long this turn has lasted, in steps of LOOP_SLICE_MS */
    struct gs_wheel wheel;
    struct gs_block_pool blocks;
    struct gs_list defers;
    struct gs_list frees;
    struct gs_list dirty; /* streams whose output is flushed at the end of the event */
    struct gs_list event_ends, turn_ends;
    /* The sockets whose kernel buffers may hold data, which counts toward the memory limit. See
     * mesh/base/os/socket_memory.h. */
    struct gs_list sockets;
    struct gs_timer socket_timer; /* measures the kernel's memory for those sockets */
    struct gs_timer *trim_timer;  /* returns free memory to the system; NULL: there is none */
    struct gs_list remains;       /* struct stream_remains: closed sockets that still have output */
    struct gs_rng rng;
    /* The longest delay of a timer since the metrics last sampled and reset this value. */
    uint64_t lag_max_us;
    /* The most processor time that one turn has taken. The value may be up to 1 ms too high, and is
     * measured only if times_turns is set. Unlike lag_max_us, it does not grow when the machine is
     * busy. */
    uint64_t turn_max_us;
    bool times_turns;
    const char *name; /* "worker0": for metrics and logs */
};

/* ---- for the code that drives a loop: loop_uv.c, and the simulator ---- */

void gs_loop_init(struct gs_loop *l, const char *name, uint64_t seed);
void gs_loop_fini(struct gs_loop *l);
/* Ends a turn: runs deferred calls and flushes streams until nothing is left, then frees the
 * objects that have ended. A turn that has lasted for LOOP_SLICE_MS is also ended between two of
 * its events. */
void gs_loop_settle(struct gs_loop *l);

/* ---- driven by libuv ---- */

struct gs_loop *gs_loop_new(const char *name, uint64_t seed);
void gs_loop_free(struct gs_loop *l); /* all handles must be closed */
/* Runs the loop until gs_loop_stop() has been called and all handles are closed. */
void gs_loop_run(struct gs_loop *l);
/* Runs one turn. With may_wait, it blocks until something happens. Returns false once the loop has
 * ended. */
bool gs_loop_turn(struct gs_loop *l, bool may_wait);
void gs_loop_stop(struct gs_loop *l); /* any thread */
/* Lets another thread wake the loop: after gs_wake_send(), the loop's thread soon calls call(arg).
 * Several sends may cause only one call. */
struct gs_wake;
struct gs_wake *gs_wake_new(struct gs_loop *l, void (*call)(void *arg), void *arg);
void gs_wake_send(struct gs_wake *w);  /* any thread, async-signal-safe */
void gs_wake_close(struct gs_wake *w); /* on the loop's thread; the memory is freed later */

/* ---- during a turn ---- */

/* Returns the place in the scratch buffer at offset `at`, into which the caller may then write
 * `len` bytes. Always write through this function, because that room may be poisoned (poison.h). */
static inline char *
gs_loop_scratch(struct gs_loop *l, size_t at, size_t len)
{
    GS_UNPOISON(l->scratch + at, len);
    return l->scratch + at;
}

/* Returns the first `len` bytes of the scratch buffer, which were just received, and poisons the
 * rest. */
static inline struct gs_slice
gs_loop_received(struct gs_loop *l, size_t len)
{
    if (len > 0) /* otherwise the former content is intact, and a sink may still be reading it */
        GS_POISON(l->scratch + len, LOOP_SCRATCH_BYTES - len);
    return gs_slice(l->scratch, len);
}

void gs_loop_clock(struct gs_loop *l); /* updates now_ms and now_ns from the clock */
/* Writes the pending output of streams. This is called at the end of each event, and not only at
 * the end of the turn. If one turn serves 256 connections, they then all reuse one output block,
 * which stays in the CPU's cache. Otherwise they would fill 256 different blocks. */
void gs_loop_flush(struct gs_loop *l);
void gs_defer_init(struct gs_defer *d, void (*run)(struct gs_defer *d));
void gs_defer_cancel(struct gs_defer *d);
/* Makes the loop run d after the current callback has returned. */
void gs_loop_defer(struct gs_loop *l, struct gs_defer *d);
/* Makes the loop run d at the end of this turn. For example, a connection that multiplexes many
 * streams (a mux) uses this to send all output of one turn in one write. */
void gs_loop_at_turn_end(struct gs_loop *l, struct gs_defer *d);
/* Makes the loop run d at the end of the current event, even if d is already scheduled for the end
 * of the turn. */
void gs_loop_at_event_end(struct gs_loop *l, struct gs_defer *d);
/* Run as the last call of this turn, to free an object that nothing can refer to any more. */
void gs_loop_free_later(struct gs_loop *l, struct gs_defer *d, void (*run)(struct gs_defer *d));

/* Arms the timer. It fires after_ms from now, or up to LOOP_TICK_MS later, but never earlier. */
void gs_loop_arm(struct gs_loop *l, struct gs_timer *t, uint64_t after_ms);
/* The same, but a timer that is armed already keeps its time. */
static inline void
gs_loop_arm_once(struct gs_loop *l, struct gs_timer *t, uint64_t after_ms)
{
    if (!gs_timer_armed(t))
        gs_loop_arm(l, t, after_ms);
}

void gs_loop_disarm(struct gs_loop *l, struct gs_timer *t);
