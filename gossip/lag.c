/* lag.c - keeps the two values of lag.h: how late this node's timers fire, and what its peers
 * announce about theirs. */
#include "gossip/lag.h"

#include <gossamer/limits/gossip.h>

#include "gossip/wire/wire.h"

/* A pause that has begun is not shortened when the lag ends, so pauses count at most this lag. */
#define PAUSE_LAG_MAX_MS 1000
#define NOISE_MS 5   /* a timer that is less late than this counts as punctual */
#define STEP_MS 50   /* see lag_on_timer() */
#define FADE_MS 1000 /* each value falls by a sixteenth this often */

_Static_assert(LAG_MAX_MS / WIRE_LAG_UNIT_MS <= UINT32_MAX >> WIRE_LAG_SHIFT,
               "the flags have room");

static uint64_t
at_most(uint64_t value, uint64_t most)
{
    return value < most ? value : most;
}

static uint64_t
faded(uint64_t ms, uint64_t steps)
{
    for (; steps > 0 && ms > 0; steps--)
        ms = ms * 15 / 16;
    return ms;
}

static void
fade(struct lag *l, uint64_t now_ms)
{
    uint64_t steps = (now_ms - l->faded_ms) / FADE_MS;

    l->faded_ms += steps * FADE_MS;
    l->own_ms = faded(l->own_ms, steps);
    for (size_t i = 0; i < LAG_WITNESSES; i++)
        l->witnesses[i].ms = faded(l->witnesses[i].ms, steps);
}

/* The lag rises at once and falls by a quarter with each timer. But one timer counts as at most
 * four times the lag plus STEP_MS late, so a single stall, such as the migration of a VM, hardly
 * changes it. */
void
lag_on_timer(struct lag *l, uint64_t now_ms, uint64_t due_ms)
{
    uint64_t late_ms = at_most(now_ms - due_ms, at_most(4 * l->own_ms + STEP_MS, LAG_MAX_MS));

    GS_ASSERT(now_ms >= due_ms);
    fade(l, now_ms);
    if (late_ms < NOISE_MS)
        late_ms = 0;
    l->own_ms = late_ms > l->own_ms ? late_ms : (3 * l->own_ms + late_ms) / 4;
}

void
lag_on_packet(struct lag *l, uint64_t now_ms, uint64_t sender, const struct wire_packet *p)
{
    uint64_t ms = at_most((p->flags >> WIRE_LAG_SHIFT) * WIRE_LAG_UNIT_MS, LAG_MAX_MS);
    struct lag_witness *place = &l->witnesses[0];

    fade(l, now_ms);
    /* Take the sender's own place if it has one, and otherwise that of the lowest lag. */
    for (size_t i = 1; i < LAG_WITNESSES && place->sender != sender; i++) {
        if (l->witnesses[i].sender == sender || l->witnesses[i].ms < place->ms)
            place = &l->witnesses[i];
    }
    if (ms > place->ms)
        *place = (struct lag_witness){ sender, ms };
}

/* Only pings, exchanges and rumors announce the lag. The packets of a handshake must not grow,
 * because a response to an unverified node may be only a little longer than its request. */
void
lag_announce(const struct lag *l, struct wire_packet *p)
{
    p->flags &= ~(UINT32_MAX << WIRE_LAG_SHIFT); /* a packet that is sent again has an old value */
    if (p->has_roots || p->claims.len > 0 || p->announce.len > 0 || p->pull.len > 0)
        p->flags |= (uint32_t)(l->own_ms / WIRE_LAG_UNIT_MS) << WIRE_LAG_SHIFT;
}

uint64_t
lag_of_mesh(const struct lag *l)
{
    uint64_t ms = UINT64_MAX;

    for (size_t i = 0; i < LAG_WITNESSES; i++)
        ms = at_most(ms, l->witnesses[i].ms);
    return ms > l->own_ms ? ms : l->own_ms;
}

uint64_t
lag_extend(const struct lag *l, uint64_t usual_ms, unsigned turns)
{
    return usual_ms + at_most(turns * lag_of_mesh(l), LAG_EXTRA_MAX_MS);
}

uint64_t
lag_pause(const struct lag *l, uint64_t usual_ms, unsigned turns)
{
    return usual_ms + turns * at_most(lag_of_mesh(l), PAUSE_LAG_MAX_MS);
}
