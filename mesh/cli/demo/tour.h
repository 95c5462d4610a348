/* tour.h - runs the demo. It starts a mesh, takes it through some steps, and compares what happens
 * with what each step promises. */
#pragma once

#include "mesh/cli/demo/cluster.h"
#include "mesh/cli/demo/load.h"
#include "mesh/cli/demo/report.h"

#define TOUR_STEPS 16

struct tour_options {
    struct gs_addr dashboard; /* where it listens */
    unsigned nodes;
    uint32_t seed;   /* chooses the node that is killed */
    bool stay;       /* keep the mesh running until Ctrl-C */
    bool json, yaml; /* instead of text */
    bool v2_fails;   /* for tests: v2 responds 500, so that a step must fail */
    bool skip;       /* run no steps, only the mesh */
};

struct tour {
    const struct tour_options *o;
    struct cluster cluster;
    struct load load;
    sigset_t signals; /* the signals that end the demo */
    struct result results[TOUR_STEPS];
    double ready_ms; /* from the start of the first node until all was healthy */
    size_t count;
    /* The first error. Once it is set, all waits return at once, so the steps end quickly. */
    gs_err error; /* GS_E_CLOSED: stopped by the user */
    struct gs_why why;
};

int tour_run(const struct tour_options *o); /* returns an exit code */

/* ---- for the steps ---- */

/* Records the error, unless there is one already. The caller has put its reason into t->why. */
void tour_fail(struct tour *t, gs_err e);
void tour_sleep(struct tour *t, unsigned ms);
/* Waits until the condition is true, for at most limit_ms. Returns how many milliseconds it
 * took. */
typedef bool (*tour_condition)(struct tour *t, unsigned arg);
double tour_wait(struct tour *t, tour_condition condition, unsigned arg, unsigned limit_ms);
/* Like printf(), but prints nothing if the output is JSON or YAML, or after an error. */
void tour_print(const struct tour *t, const char *fmt, ...) GS_PRINTF(2, 3);
/* Prints a gossamer command that the user can repeat, with the --socket that selects this node. It
 * does not run the command. */
void tour_command(const struct tour *t, unsigned node, const char *fmt, ...) GS_PRINTF(3, 4);
