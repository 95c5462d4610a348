/* stream_sim.h - additional functions for scenarios. */
#pragma once

#include <gossamer/base/stream.h>

void stream_sim_window(struct stream *s, size_t bytes); /* size of the receive buffer */
size_t stream_sim_unread(struct stream *s);             /* bytes in the receive buffer */
/* Would stream_abort() wait for the peer to read the output? Here a reset never waits. */
bool stream_sim_delays_reset(struct stream *s);
/* The process was killed: close its connections, and report a reset to its streams. */
void stream_sim_kill(struct gs_loop *l);
extern uint64_t stream_sim_acks[2];      /* calls on all machines, by enum stream_ack */
extern uint64_t stream_sim_left_queries; /* the same for stream_peer_left() */
