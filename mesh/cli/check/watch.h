/* watch.h - turns the findings of repeated checks into messages: one when a problem appears, and
 * one when it ends. It uses no clock and no node. */
#pragma once

#include <gossamer/base/tree.h>
#include <gossamer/base/vec.h>

/* A problem has ended once so many checks in a row have lacked it. One that a restart causes must
 * be in as many before it counts. */
#define WATCH_LOOKS 3
#define WATCH_QUEUE_MAX 100 /* beyond it, the oldest message is dropped */

struct watch { /* initially all zero */
    GS_VEC(struct watched) known;
    GS_VEC(char *) queue; /* the messages that were not taken yet, oldest first */
};

/* `findings` is the list of one check. If the node has not responded, pass false for is_complete,
 * so that no problem ends. Returns how many messages it has added to the queue. */
size_t watch_update(struct watch *w, const struct tree *findings, bool is_complete);
void watch_drop_first(struct watch *w);
void watch_fini(struct watch *w);
