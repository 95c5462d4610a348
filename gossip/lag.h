/* lag.h - measures how short of CPU the mesh is, so that gossip can slow down.
 *
 * Suppose that 400 nodes start together on shared machines, and each has to wait a second for the
 * CPU. With fixed timeouts, their late responses lead to suspicions. Every suspicion and every
 * refutation travels to all 400 nodes, which takes more CPU, so that responses come later still.
 * Such a storm does not end by itself.
 *
 * A node's *lag* is how late its own timers fire. Its packets announce that lag, because the nodes
 * are not equally short of CPU: in such a start, most wait 0.1 s while a tenth wait for seconds.
 * The former would declare the latter dead. So each node goes by the third highest lag that its
 * peers have announced recently, or by its own if that is higher. It then waits longer for
 * responses, and sends fewer packets with more news in each. In a healthy mesh the lag is 0, and
 * one or two slow nodes do not slow down the others. */
#pragma once

#include <stdint.h>

struct wire_packet;

#define LAG_WITNESSES 3

struct lag_witness { /* a peer that has announced one of the highest lags */
    uint64_t sender; /* its short id */
    uint64_t ms;
};

struct lag { /* Its values fall with time. A zeroed struct has no lag. */
    uint64_t own_ms;
    struct lag_witness witnesses[LAG_WITNESSES];
    uint64_t faded_ms; /* when all values last fell */
};

/* Notes that a timer that was due at due_ms has fired. */
void lag_on_timer(struct lag *l, uint64_t now_ms, uint64_t due_ms);
/* Notes the lag that a packet from a full node announces. Limited nodes have no say, because a high
 * lag delays the detection of dead nodes. */
void lag_on_packet(struct lag *l, uint64_t now_ms, uint64_t sender, const struct wire_packet *p);
/* Adds this node's own lag to the flags of a packet. */
void lag_announce(const struct lag *l, struct wire_packet *p);

/* Returns the lag that this node goes by, in ms. */
uint64_t lag_of_mesh(const struct lag *l);
/* Returns how long to wait for something that takes at most usual_ms in a healthy mesh, and for
 * which nodes have to get the CPU about `turns` times, one after the other. */
uint64_t lag_extend(const struct lag *l, uint64_t usual_ms, unsigned turns);
/* The same for a pause between packets that this node sends of its own accord. It grows by at most
 * a second for each turn. */
uint64_t lag_pause(const struct lag *l, uint64_t usual_ms, unsigned turns);
