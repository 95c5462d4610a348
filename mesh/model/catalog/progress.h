/* progress.h - derives the state of a Rollout from its RolloutDecisions. The order in which the
 * decisions arrive does not matter, so nodes that have the same records agree. */
#pragma once

#include <gossamer/model.h>

/* The defaults of a Rollout: the canary's percentage at each step, and the length of a step. */
#define ROLLOUT_DEFAULT_STEPS 5, 25, 50
#define ROLLOUT_DEFAULT_STEP_COUNT 3
#define ROLLOUT_DEFAULT_STEP_MS 180000

struct object;

struct rollout { /* borrowed until the model changes */
    const struct object *stored;
    const struct policy_object *object;
    /* The id of this run. It is the same on all nodes, and changes with the spec and `release`. */
    char run[ROLLOUT_RUN_TEXT];
    uint32_t release; /* how many runs new labels of the canary have started under this spec */
    /* The steps in percent and the time for each, with the defaults filled in. */
    uint32_t steps[ROLLOUT_STEPS_MAX], step_count;
    uint64_t step_ms;
    bool is_held; /* the annotation ROLLOUT_PAUSED is "true" */
    /* ROLLOUT_PROMOTED or ROLLOUT_ROLLED_BACK if an annotation asks for that end of this run, and
     * otherwise ROLLOUT_PENDING. */
    enum rollout_state requested;
    bool has_recorded_abort; /* one of the decisions has `aborting` */
    struct gs_slice trigger; /* as in struct rollout_decision */

    enum rollout_state state;
    /* For each of these fields of struct rollout_decision, the highest value among all decisions of
     * this run. */
    uint32_t step, pauses, settled;
    /* How many decisions the run has, and how many of them are promotions. */
    uint32_t decisions, promotions;
    /* The decision that sets the state, and its time since 1970. All zero while it is pending. */
    const struct rollout_decision *last;
    uint64_t decided_ms;
    uint64_t started_ms; /* the time of its first decision with ROLLOUT_RUNNING, or 0 */
    /* A decision with the labels that the two subsets had at the start, or NULL. Builds that do not
     * know those fields leave them out, so it need not be the last one. */
    const struct rollout_decision *labeled;
    bool is_outdated; /* one of the decisions has `outdated` */
};

/* The names of a Rollout's decisions begin with a hash of its key and its creation time. These
 * compute that hash, and read it from such a name. */
uint32_t progress_owner(struct gs_slice key, uint64_t born_hlc);
uint32_t progress_owner_of_decision(struct gs_slice name);
/* Computes the state of o, which must be an active Rollout. */
void progress_read(const struct model *m, const struct object *o, struct rollout *out);
/* Like progress_read(), for the Rollout with this name. Returns false if none is active. */
bool progress_find(const struct model *m, struct gs_slice ns, struct gs_slice name,
                   struct rollout *out);
/* Returns the active subset with this name, of the rollout's service, or NULL. */
const struct dr_subset *progress_subset(const struct model *m, const struct rollout *r,
                                        struct gs_slice name);
/* If the version is a backend of an HTTPRoute or GRPCRoute, and a Kubernetes Service, returns a
 * hash of that Service's selector, in the arena. Otherwise the result is empty. */
struct gs_slice progress_selector(const struct model *m, const struct rollout *r,
                                  struct gs_slice version, struct gs_arena *a);
/* Does one of the two subsets have other labels than at the start of the run? The run is then about
 * versions that the route no longer has. */
bool progress_is_relabeled(const struct model *m, const struct rollout *r);
/* Do the two versions have the same labels, as they may between two releases? There is then nothing
 * to compare, unless a command has asked for the run. */
bool progress_are_alike(const struct model *m, const struct rollout *r, struct gs_slice stable,
                        struct gs_slice canary);
/* Is the run over, and does the Rollout only wait for the labels of the next release? */
bool progress_is_idle(const struct model *m, const struct rollout *r);
/* Like progress_is_relabeled(), but only for the canary. */
bool progress_has_other_canary(const struct model *m, const struct rollout *r);
/* Is the canary of the pending run r the version that the run before it has promoted, or else has
 * kept as the stable one? That is so after a revert of the last release. */
bool progress_has_proven_canary(const struct model *m, const struct rollout *r);
/* Has a run of another Rollout ended, whose versions were the same as those of the pending run r?
 * That other Rollout is usually r's own under a former name, whose decisions stay for ten minutes.
 * Returns false if a command or a new value of ROLLOUT_RUN has asked for r. */
bool progress_was_decided_before(const struct model *m, const struct rollout *r,
                                 struct gs_slice canary);
/* Looks for a run whose versions have other labels now, although none of its decisions has
 * `outdated` yet. That is either r, or the run before it if r is pending. */
bool progress_find_outdated(const struct model *m, const struct rollout *r, struct rollout *out);
/* Could the run store the labels of its canary, but has not? An older build may have started it. */
bool progress_lacks_labels(const struct model *m, const struct rollout *r);
/* Has an annotation asked for this run, or for its abort, while no decision records that? */
bool progress_lacks_request(const struct rollout *r);
bool progress_is_same_run(const struct object *o, const struct policy_object *replacement);
/* Iterates over the active Rollouts, by host and then by age. Set *at to 0 to start. Returns false
 * after the last one. */
bool progress_next(const struct model *m, size_t *at, struct rollout *out);
/* Iterates over the decisions of a rollout, in no particular order. Set *at to 0 to start. Returns
 * NULL after the last one. */
const struct rollout_decision *progress_next_decision(const struct model *m,
                                                      const struct rollout *r, size_t *at,
                                                      uint64_t *time_ms);

struct orphan { /* a decision whose run was replaced, or whose Rollout is missing */
    struct model_key key;
    uint64_t time_ms;
    /* The decision's run has certainly been replaced, so its Rollout is not just late to arrive. */
    bool is_replaced;
};
size_t progress_orphans(const struct model *m, struct orphan *out,
                        size_t max); /* returns how many */

/* Returns the name under which the nodes count the run's requests: its id, a "-", and its start. An
 * id returns with a former spec, and that run must not inherit the old counts. */
#define ROLLOUT_SERIES_TEXT (ROLLOUT_RUN_TEXT + 17)
const char *progress_series(const struct rollout *r, char out[ROLLOUT_SERIES_TEXT]);

static inline bool
progress_is_paused(const struct rollout *r)
{
    return r->state == ROLLOUT_RUNNING && (r->pauses % 2 == 1 || r->is_held);
}
/* Returns true if the rollout was rolled back, but the weights in the stored route may still send
 * requests to the canary, and so may need to be corrected. */
static inline bool
progress_is_unsettled(const struct rollout *r)
{
    return r->state == ROLLOUT_ROLLED_BACK && r->settled <= r->promotions;
}
/* Returns the canary's share of the traffic. It applies only if progress_sets_percent() is true. */
uint32_t progress_percent(const struct rollout *r);
static inline bool
progress_sets_percent(const struct rollout *r)
{
    return r->state == ROLLOUT_RUNNING || r->state >= ROLLOUT_PROMOTED;
}
/* "pending", "running", "paused", "refused", "ended", "promoted" or "rolled-back" */
const char *progress_state_text(enum rollout_state s, uint32_t pauses);
const char *progress_text(const struct rollout *r); /* the same for its present state */
