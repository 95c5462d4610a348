/* trouble.h - faults of nodes, instances and the network, and a random schedule for them. */
#pragma once

#include "tests/sim/path/mesh.h"

struct trouble {
    const char *name;
    void (*set)(struct mesh *m, uint32_t node, bool on); /* on: it begins; else it ends */
    uint64_t longest_ms;
};

/* Apply random faults for this time, several at once. All of them have ended when this returns. */
void troubles_strike(struct mesh *m, const struct trouble *all, size_t count, uint64_t ns);

/* Check that every node responds, and counts the requests. */
void troubles_are_over(struct mesh *m);

void trouble_kill(struct mesh *m, uint32_t node, bool on);
void trouble_hang(struct mesh *m, uint32_t node, bool on);
void trouble_instances_hang(struct mesh *m, uint32_t node, bool on);
void trouble_cut_both(struct mesh *m, uint32_t node, bool on);
void trouble_cut_one_way(struct mesh *m, uint32_t node, bool on);
void trouble_cut_off(struct mesh *m, uint32_t node, bool on); /* from all others */
void trouble_refuse(struct mesh *m, uint32_t node, bool on);
void trouble_black_hole(struct mesh *m, uint32_t node, bool on);
void trouble_bad_mood(struct mesh *m, uint32_t node, bool on);
void trouble_slow_network(struct mesh *m, uint32_t node, bool on);

/* Picks a random request to a random node. */
void ask_anything(struct mesh *m, struct ask *a);
/* Starts the clients of the load, or flows, or both: whatever the service takes. Returns for how
 * long they run: ns, or a third of it with flows, whose bytes cost more CPU time. */
uint64_t troubles_load(struct load *l, uint64_t ns);
