/* steps.h - the steps of the tour. */
#pragma once

#include "mesh/demo/tour.h"

struct step {
    const char *name, *title;
    void (*run)(struct tour *t, struct result *r, unsigned v2_percent);
    unsigned v2_percent; /* of a canary */
};

extern const struct step steps[TOUR_STEPS];

/* Instead of the steps: waits for the mesh, and sends 10 % of the requests to v2. */
void steps_skip(struct tour *t);

/* Conditions for tour_wait. */
bool steps_ready(struct tour *t,
                 unsigned unused); /* everybody is alive and healthy to all others */
