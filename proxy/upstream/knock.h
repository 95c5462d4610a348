/* knock.h - keeps NetworkPolicy in effect. Requests between meshed pods travel between nodes, so
 * the network plugin never sees them. A knock is a TCP handshake from the calling pod to the real
 * address and port of the endpoint, which the plugin judges like any connection. Each worker keeps
 * its own results. `netns` is the calling pod. */
#pragma once

#include "proxy/state/local.h"

#define KNOCK_VALID_MS 10000
#define KNOCK_TIMEOUT_MS 1500 /* long enough for one lost SYN */

struct knock_waiter {
    struct gs_list link; /* remove it from its list to cancel */
    void (*done)(struct knock_waiter *w, bool allowed);
};

/* These return whether a recent knock was allowed, or denied. Both return false if there is no
 * recent result. They renew an ageing result in the background. */
bool knock_is_allowed(struct worker *w, uint64_t netns, const struct gs_addr *to);
bool knock_is_denied(struct worker *w, uint64_t netns, const struct gs_addr *to);
/* Tests NetworkPolicy with a handshake from the pod to `to`, and calls waiter->done() from the
 * loop. */
void knock_await(struct worker *w, uint64_t netns, const struct gs_addr *to,
                 struct knock_waiter *waiter);
/* Records that a real connection from the pod has failed. That counts as a denial until a knock
 * succeeds. If `to` has the family 0, it is only a key, and the denial lasts KNOCK_VALID_MS. */
void knock_deny(struct worker *w, uint64_t netns, const struct gs_addr *to);
void knock_forget(struct worker *w, uint64_t netns); /* forgets the results for that pod */
/* Frees the worker's knock state. Call it when no request waits for a knock any more. Returns false
 * if a knock's connection is still closing; then call it again after the next
 * worker_part_closed(). */
bool knock_close(struct worker *w);
