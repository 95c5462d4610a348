/* overdue.h - counts the calls that are still open although their answer should have come long ago.
 *
 * All other figures count a call when it ends. So if a provider hangs, and its callers wait for ten
 * minutes, it would look healthy for that long. Only the caller's node counts overdue calls, and
 * only for the views: no request is moved or cut because of them. */
#pragma once

#include <gossamer/limits/services.h>

#include "proxy/exchange/exchange.h"

#define OVERDUE_SAMPLE_MS 10 /* of the calls that are quicker, a worker records one in this time */

/* Returns a hash of the call's *kind*: its method, path, tool and model. The parts of a
 * path that have digits are left out, because they are probably ids. The seed must
 * differ between services. */
uint64_t overdue_kind(const struct exchange *x, uint64_t seed);
/* Returns the time of the longest recent answer to a call of this kind, rounded down to a second.
 * It is 0 if there was none. */
uint64_t overdue_longest_ms(const struct exchange *x);
/* Does the request show that it waits for events, as /v1/pods?watch=1 and /Queue/PollTask do? */
bool overdue_seems_to_poll(const struct head *h);
/* Decides whether an open call is overdue, and counts it so. waited_ms is the time for which it has
 * waited for its endpoint without progress, or 0 if it waits for something else. */
void overdue_update(struct exchange *x, uint64_t waited_ms);

void overdue_record(struct exchange *x, enum reason r);
/* Call this when an attempt ends with r, while it still has its counters. Of the quick calls, it
 * looks at only a sample, so that a busy worker spends nearly nothing on them. */
static inline void
overdue_on_attempt_end(struct exchange *x, enum reason r)
{
    const struct gs_loop *loop = x->worker->loop;

    if (loop->now_ms >= x->worker->exchanges.next_sample_ms ||
        loop->now_ns - x->time.started_ns >= OVERDUE_SAMPLE_MS * UINT64_C(1000000))
        overdue_record(x, r);
}
