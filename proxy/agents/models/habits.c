/* habits.c - a set of hashes with a fixed size.
 *
 * Each habit may be in one of several places. With only one, two habits of the same server would
 * share it in one process of a thousand. Each response would then erase the habit by which its own
 * end is judged, and none of that server's cut streams would count as a failure. */
#include "proxy/agents/models/habits.h"

#include <gossamer/base/check.h>

#define WAYS 8

static uint32_t
place_of(uint64_t habit, uint32_t way)
{
    return (uint32_t)((habit + way) % MODEL_HABITS_MAX);
}

bool
habits_have(const struct habits *all, uint64_t habit)
{
    return GS_ANY(way, WAYS, all->items[place_of(habit, (uint32_t)way)] == habit);
}

/* A table fills up with the habits of pods that are gone. The place is then chosen by chance, so
 * that two habits which are still in use cannot keep replacing each other. */
void
habits_put(struct habits *all, uint64_t habit, struct gs_rng *rng)
{
    uint32_t way = 0;

    if (habits_have(all, habit))
        return;
    while (way < WAYS && all->items[place_of(habit, way)] != 0)
        way++;
    all->items[place_of(habit, way < WAYS ? way : gs_rng_below(rng, WAYS))] = habit;
}
