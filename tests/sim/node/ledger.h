/* ledger.h - checks that no acknowledged change is lost. At each node one operator writes
 * increasing numbers. */
#pragma once

#include "tests/sim/node/operator.h"
#include "tests/sim/node/whole.h"

struct writer {
    struct apply apply; /* the current one */
    struct ledger *ledger;
    uint32_t node;
    uint32_t starts[MACHINES_MAX]; /* of each node, when the apply was sent */
    uint64_t next;                 /* the last number that was sent */
    uint64_t acknowledged;         /* the highest one, unless the last copy was lost */
    bool on_disk;                  /* of the node that acknowledged it */
};

struct ledger {
    struct mesh *mesh;
    struct writer writers[MACHINES_MAX];
    bool over;
    uint32_t busy; /* writers */
    uint64_t acknowledged, refused;
};

void ledger_start(struct ledger *l, struct mesh *m);
/* Call this after a node was killed, or its disk lost. */
void ledger_on_loss(struct ledger *l, uint32_t node, bool disk);
void ledger_end(struct ledger *l); /* stop writing, and check all nodes */
