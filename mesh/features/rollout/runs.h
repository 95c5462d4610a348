/* runs.h - counts the requests and their results for each run of a rollout. This node's counts come
 * from its history. Other nodes send theirs in response to POST COUNTS_PATH, and all are added up:
 *
 *     {"counts": [{"run", "decisions", "step", "age_ms", "steps": [N, N, ...], "braked": [...],
 *                  "held": [...], "gone": [...], "costs": [...]}]}
 *
 * A set of counts has JUDGE_COUNTS numbers for the stable version, and as many for the canary.
 * While a rollout runs, `steps` has a set for the last seconds, followed by a set for each step.
 * `braked` has one more set, for the time in which a node was sending the canary fewer requests
 * than its weight (proxy/exchange/canary.h), and `held` the same for the whole step. `gone` has the
 * numbers of judge_input.gone. costs.h describes `costs`, which 0.5.0 leaves out. */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/base/tree.h>
#include <gossamer/base/vec.h>

#include "mesh/node/history/sampler.h"
#include "mesh/node/peers/survey.h"
#include "mesh/features/rollout/judge.h"

#define COUNTS_PATH "/api/v1/rollout-counts"

struct run_counts {
    char run[ROLLOUT_RUN_TEXT];
    char series[ROLLOUT_SERIES_TEXT]; /* progress_series() on this node */
    uint32_t answers; /* how many nodes know this run and have responded, including this node */
    /* How many of the other nodes among `answers` are limited, that is, have joined with an
     * invite. */
    uint32_t limited;
    /* The highest number of decisions about this run that any of the responding full nodes has
     * stored. */
    uint32_t decisions;
    uint32_t step;   /* the current step on this node */
    uint64_t age_ms; /* the longest time for which any node has known that step */
    /* The counts of requests: steps[0] has those of the last seconds, and steps[1 + i] has those of
     * step i. NULL if the rollout is not running on this node. */
    uint64_t (*steps)[ROLLOUT_ROLES][JUDGE_COUNTS];
    /* The counts of the requests that were sent while a node was sending the canary fewer requests
     * than its weight; see struct judge_input. */
    uint64_t braked[ROLLOUT_ROLES][JUDGE_COUNTS];
    uint64_t held[ROLLOUT_ROLES][JUDGE_COUNTS];
    uint64_t gone[JUDGE_COUNTS]; /* see struct judge_input */
    struct costs *costs;         /* NULL like `steps` */
    struct revisions present;    /* of the canary's healthy instances, as this node sees them */
    struct gs_id last;           /* the node whose counts runs_read() has added last */
    bool is_pending;             /* on this node */
};

struct runs { /* an array of vec.h, sorted by run; initially zero */
    struct run_counts *items;
    size_t count, cap;
};

void runs_fini(struct runs *c);
/* Returns rollout_revisions(), with the revisions under which p counts. p may be NULL. */
struct revisions runs_present(const struct model *m, const struct rollout *r,
                              const struct proxy *p);
/* Takes over the items of `present`. */
void runs_add_run(struct runs *c, const struct rollout *r, uint64_t age_ms,
                  struct revisions present);
void runs_add_traffic(struct runs *c, const struct history *h, uint64_t now_s,
                      const struct sampler_source *open);
enum runs_from { RUNS_FROM_FULL, RUNS_FROM_LIMITED };
/* Adds an item from another node. What is malformed or unknown is ignored. */
void runs_merge(struct runs *c, const struct tree *item, enum runs_from from);
/* Like runs_merge(), for the next item of a response; it fits survey_options.read. If a node lists
 * a run twice, only the first item counts. */
enum survey_piece runs_read(struct runs *c, const struct survey_answer *from, size_t *at,
                            size_t *cost);
/* Writes an item for each run into a JSON list that the caller has opened. */
void runs_write(const struct runs *c, struct json_out *j);
const struct run_counts *runs_find(const struct runs *c, const char *run); /* NULL: none */
