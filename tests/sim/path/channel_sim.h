/* channel_sim.h - what simulated processes need from their channels. */
#pragma once

#include <gossamer/base/channel.h>

/* Call this after killing a loop, so that its channels end. */
void channels_on_kill(void);
/* Returns the loop at the other end, or NULL if that end is closed or this one was killed. */
struct gs_loop *channel_peer_loop(const struct gs_channel *c);
