/* present.h - applies a recorded call to the instances that run now.
 *
 * Suppose that a job has called v1 last night, and that v2 has replaced v1 since. The record has
 * the labels of v1, but the job's next call reaches v2, which a policy may select by other labels.
 * So a record must also be tested at the instances that such a call can reach today. */
#pragma once

#include <gossamer/base/vec.h>

#include "mesh/node/api/preview/predict.h"

/* Returns a call that has only the texts which describe the endpoint. They are valid as long as
 * both the arena and the snapshot are. */
struct seen_call present_place(const struct endpoint *e, struct gs_arena *a);
/* Returns the call c as if it had gone to the endpoint that `at` describes. */
struct seen_call present_move(struct seen_call c, const struct seen_call *at);

/* The instances of one service that get requests. Set the first five members, and zero the rest.
 * Like the predictor, it must not outlive the turn of the loop. */
struct present {
    struct predictor *predictor;
    const struct snapshot *root;
    /* It is asked before each step of the work. Once it returns true, the results are void. */
    bool (*is_exhausted)(void *arg);
    void *arg;
    bool is_rerouted; /* the change also gives the mesh other routes or subsets */

    /* The rules of all routes that lead to several services. They are read only once. */
    GS_VEC(const struct route_rule *) forks;
    bool has_forks;

    struct gs_slice service; /* as in SEEN_SERVICE */
    /* One group for all instances at which the change has the same effect. */
    GS_VEC(struct present_group {
        struct seen_call at; /* one of the instances */
        uint64_t id;         /* its predict_place_id() */
        uint64_t rules;      /* one bit for each rule of the route that leads to some of them */
        /* If the records cannot show whether any call reaches them, what those lack. Otherwise
         * NULL. Such a group has no `rules`. */
        const char *doubt;
    })
    groups;
    struct gs_map by_labels; /* those bits, for the instances with each text of SEEN_LABELS */
    uint64_t all_rules;      /* the bits of all rules that lead to the service */
    uint64_t open_rules;     /* those of the rules that are not only for certain callers */
};

/* `own` is the prediction for the recorded call c at its own endpoint. If the change may deny the
 * caller's next call, and `own` does not show that, this returns the prediction for that call and
 * sets *next to it. Otherwise the result is PREDICT_UNAFFECTED. Pass the calls of each service in a
 * row, because only the instances of the last one are kept. */
struct prediction present_predict(struct present *p, const struct seen_call *c,
                                  struct prediction own, struct seen_call *next);
void present_fini(struct present *p);
