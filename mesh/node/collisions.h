/* collisions.h - handles two mistakes in a deployment: a cloned disk, which gives two nodes the
 * same id, and a node of another mesh that has the same key. Both are logged, and remembered for
 * `gossamer check`. If this node is the clone, it starts again with a new id. Control thread. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/timers.h>

struct gossip_event;
struct node;

struct collisions {                 /* zeroed at first; times are monotonic */
    struct gs_addr original, clone; /* the last two processes that were found to share an id */
    uint64_t clone_until_ms;        /* until when `gossamer check` reports that pair */
    /* The address of the last node that was found to belong to another mesh. */
    struct gs_addr other_node;
    uint32_t other_mesh;
    uint64_t other_until_ms;
    uint64_t next_entry_ms; /* when the journal may name another mesh again */
    bool id_lost;           /* this node is a clone, and is out of the mesh until it has a new id */
    /* Starts the node again with a new id. The timer is initialized only if id_lost is set. */
    struct gs_timer renew;
};

void collisions_on_event(struct node *n, const struct gossip_event *e);
void collisions_stop(struct node *n);
