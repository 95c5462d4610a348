/* steps.h - declares the steps of the demo's tour, which tour.c runs in order. */
#pragma once

#include "mesh/cli/demo/tour.h"

struct step {
    const char *name, *title;
    void (*run)(struct tour *t, struct result *r, unsigned v2_percent);
    unsigned v2_percent; /* for a canary step: the share of requests that v2 gets */
};

extern const struct step steps[TOUR_STEPS];

/* Runs instead of the steps. It waits for the mesh, and sends 10 % of the requests to v2. */
void steps_skip(struct tour *t);

/* A condition for tour_wait(): do all nodes list each other as alive, and has every instance passed
 * its health check? */
bool steps_ready(struct tour *t, unsigned unused);
