/* habits.h - what a node has seen servers of models do before, such as marking the end of a stream.
 * A *habit* is a hash of the endpoint and of what it has done. Any thread may call these functions.
 *
 * The table has a fixed size, so a new habit may replace another one. That one is learned again
 * from the next response which shows it. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include <gossamer/base/rng.h>
#include <gossamer/limits/shared.h>

struct habits { /* initially all zero */
    _Atomic uint64_t items[MODEL_HABITS_MAX];
};

bool habits_have(const struct habits *all, uint64_t habit);
/* `rng` chooses the habit that is replaced, if there is no free place. */
void habits_put(struct habits *all, uint64_t habit, struct gs_rng *rng);
