/* loop_uv.h - a loop driven by libuv. For *_uv.c files only. */
#pragma once

#include <uv.h>

#include <gossamer/base/loop.h>

struct gs_loop_uv {
    struct gs_loop loop;
    uv_loop_t uv;
    uv_timer_t timer;     /* drives the timer wheel */
    uv_prepare_t prepare; /* settles the loop before the poll */
    uv_check_t check;     /* runs timers and settles after the poll */
    uv_idle_t due;        /* active while timers are due, so that the poll does not sleep */
    uv_async_t stop;
    uint64_t timer_at_ms; /* when `timer` fires; 0: not armed */
    uint64_t polled_ms;   /* time before the poll, if timers are due */
    bool stopping;
};

static inline struct gs_loop_uv *
gs_loop_uv_of(struct gs_loop *l)
{
    return GS_CONTAINER(l, struct gs_loop_uv, loop);
}

static inline uv_loop_t *
gs_loop_uv(struct gs_loop *l)
{
    return &gs_loop_uv_of(l)->uv;
}

/* stream_uv.c: a connected, non-blocking descriptor. -1: that failed; see errno. */
int gs_connect_unix(const char *path);
