/* decider.h - drives the rollouts of the mesh, and logs their progress. Control thread.
 *
 *     every 2 s: ask all nodes for counts ─▶ judge ─▶ a RolloutDecision ─▶ gossip ─▶ all nodes
 *
 * The live member with the lowest id does this. Any other one takes over when no lower one has
 * asked it for a few seconds. Two nodes may decide at once: see mesh/model/catalog/progress.h. */
#pragma once

#include "mesh/node/feature.h"
#include "mesh/rollout/runs.h"

struct decider;

extern const struct feature rollout_feature;

static inline struct decider *
decider_of(const struct node *n)
{
    return feature_state(n, "rollout");
}

void *decider_new(struct node *n);
void decider_stop(void *decider);
void decider_free(void *decider);
void decider_on_change(struct decider *d); /* after a flush that has activated objects */

/* Another node has asked for counts, in order to decide. */
void decider_on_asked(struct decider *d, const struct gs_id *by);
/* The name of the node that decides, as far as this one knows. Borrowed. */
struct gs_slice decider_name(const struct decider *d, char out[GS_ID_TEXT]);
/* The nodes that can be asked. Dead ones count, because they may be beyond a partition. */
uint32_t decider_members(const struct node *n);
uint32_t decider_full_members(const struct node *n);     /* of those; this node counts as one */
void decider_count(struct decider *d, struct runs *out); /* adds the counts of this node */
/* What the judge needs for a running rollout. False: the counts are for another step. */
bool decider_input(const struct decider *d, const struct rollout *r, const struct runs *c,
                   struct judge_input *out);
