/* tour.h - the demo: starts a mesh, takes it through some steps, and compares what happens with
 * what was promised. */
#pragma once

#include "mesh/demo/cluster.h"
#include "mesh/demo/load.h"
#include "mesh/demo/report.h"

#define TOUR_STEPS 13

struct tour_options {
    struct gs_addr dashboard; /* where it listens */
    unsigned nodes;
    uint32_t seed;   /* chooses the node that is killed */
    bool stay;       /* keep the mesh running until Ctrl-C */
    bool json, yaml; /* instead of text */
    bool v2_fails;   /* for tests */
    bool skip;       /* no steps */
};

struct tour {
    const struct tour_options *o;
    struct cluster cluster;
    struct load load;
    sigset_t signals; /* that end the demo */
    struct result results[TOUR_STEPS];
    double ready_ms; /* from the start of the first node until all was healthy */
    size_t count;
    /* Set once: from then on nothing is waited for, and the steps come to their end quickly. */
    gs_err error; /* GS_E_CLOSED: stopped by the user */
    struct gs_why why;
};

int tour_run(const struct tour_options *o); /* returns an exit code */

/* ---- for the steps ---- */

void tour_fail(struct tour *t, gs_err e); /* t->why says why */
void tour_sleep(struct tour *t, unsigned ms);
/* Waits for the condition, for limit_ms at most; returns how long it took. */
typedef bool (*tour_condition)(struct tour *t, unsigned arg);
double tour_wait(struct tour *t, tour_condition condition, unsigned arg, unsigned limit_ms);
/* Nothing with JSON. */
void tour_print(const struct tour *t, const char *fmt, ...) GS_PRINTF(2, 3);
/* A command that the user can repeat, for this node. */
void tour_command(const struct tour *t, unsigned node, const char *fmt, ...) GS_PRINTF(3, 4);
