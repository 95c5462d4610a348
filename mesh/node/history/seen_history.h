/* seen_history.h - keeps the calls that authorization has seen (gossamer/seen.h) in the history, as
 * series with the direction STAT_SEEN. So they are saved, handed over and aged like all others. */
#pragma once

#include <gossamer/seen.h>

#include "mesh/node/history/history.h"

/* Calls add() with the key and the tally that stand for c. The tally has c->open too. */
void seen_history_write(const struct seen_call *c,
                        void (*add)(void *arg, const struct history_key *key,
                                    const struct tally *t),
                        void *arg);
/* The reverse. The texts of *out point into the key. Returns false for any other series. */
bool seen_history_read(const struct history_key *key, const struct tally *t, struct seen_call *out)
    GS_MUST_CHECK;
/* Calls each() once for each series that has calls in the steps from since_s on. Returns the time
 * of the oldest of those steps, whatever its series are, or UINT64_MAX if there is none. */
uint64_t seen_history_each(const struct history *h, uint64_t since_s, seen_call_cb each, void *arg);
