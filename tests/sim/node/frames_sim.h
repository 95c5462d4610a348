/* frames_sim.h - gossip streams on simulated TCP. */
#pragma once

#include <gossamer/gossip.h>
#include <gossamer/base/loop.h>

struct frames;

struct frames_events {
    struct gossip *core;
    void (*fed)(void *arg); /* the core got input */
    void *arg;
};

struct frames *frames_new(struct gs_loop *l, int listen_fd, const struct frames_events *e);
void frames_open(struct frames *f, uint32_t stream, const struct gs_addr *to);
void frames_send(struct frames *f, uint32_t stream, struct gs_slice bytes);
void frames_end(struct frames *f, uint32_t stream);
/* Close all streams, free f, and call closed(arg). */
void frames_close(struct frames *f, void (*closed)(void *arg), void *arg);
