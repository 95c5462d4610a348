/* gossip_sim.h - gives tests access to the core, which the program only has on the gossip thread.
 * */
#pragma once

#include <gossamer/gossip_loop.h>

struct gossip *gossip_sim_core(struct gossip_loop *l); /* only between two events */

/* Transactions with a record of this kind fail, as in a full store. 0: none does. */
extern uint16_t gossip_sim_refused_kind;
