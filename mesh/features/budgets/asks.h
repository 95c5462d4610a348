/* asks.h - takes the questions of spending.h to the keepers, at once, and confirms them when the
 * keepers have answered. So a burst on several nodes cannot spend an allowance on each. A keeper
 * that fails or stays silent delays calls only briefly, and is then left out.
 *
 * A replaced process cannot reach the keepers. The newest process answers it instead. */
#pragma once

#include "mesh/features/budgets/keepers.h"

struct asks {
    struct node *node; /* set it before any call */
    struct keepers keepers;
    struct keepers_topic topic;
    struct gs_timer pause, deadline;
    uint64_t round_ms; /* when the last round began */
    uint64_t sent;     /* the newest question of that round */
    uint64_t due;      /* the questions up to this one are confirmed at the deadline */
};

/* take() is that of struct keepers_topic. */
void asks_open(struct asks *a, bool (*take)(struct keepers *k, struct keepers_report *r));
void asks_on_news(struct asks *a); /* there may be new questions */
/* Handles a question or an answer of another process of this node. Returns false for any other
 * record. */
bool asks_on_record(struct asks *a, const struct gossip_record *r);
void asks_close(struct asks *a); /* also if it was never opened */
