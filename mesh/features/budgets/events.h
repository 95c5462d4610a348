/* events.h - records an event when an account of a budget reaches 80 % of its allowance, and when
 * it is used up. Each happens once in a window. Control thread. */
#pragma once

#include <gossamer/base/loop.h>
#include <gossamer/base/vec.h>

struct budgets;

struct budget_events {
    struct gs_timer timer;
    uint64_t position; /* for spending_next_changed() */
    /* The events of the present windows, sorted by id. */
    GS_VEC(struct recorded_event) recorded;
};

void budget_events_init(struct budget_events *e);
void budget_events_fini(struct budget_events *e); /* its timer must not be armed */
/* Call this when accounts may have changed. They are examined a moment later. */
void budget_events_look_soon(struct budgets *b);
