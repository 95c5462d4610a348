/* decider.h - drives the rollouts of the mesh, and logs their progress. It runs on the control
 * thread of every node, but normally only one node decides. That node collects how many requests
 * each version has got and how they ended (the *counts*):
 *
 *     every 2 s: ask all nodes for counts ─▶ judge ─▶ a RolloutDecision ─▶ gossip ─▶ all nodes
 *
 * The deciding node is the live node with the lowest id, among those that have joined without an
 * invite. There is no election. Instead, a node begins to decide if no node with a lower id has
 * asked it for counts for a few seconds. So two nodes may decide at once. That is safe, because the
 * state of a rollout does not depend on the order of its decisions (mesh/model/catalog/progress.h).
 *
 * Decisions move a *run*, which is one version of a Rollout, through these states. An operator's
 * `promote` or `abort` also ends a run, which the diagram leaves out.
 *
 *                    ┌──────┐ the next step
 *                    ▼      │
 *     PENDING ──▶ RUNNING ──┴─┬─▶ PROMOTED      the last step has passed
 *        │                    ├─▶ ENDED         an operator has changed the weights
 *        ▼                    └─▶ ROLLED_BACK   the canary is worse
 *     REFUSED                          │ it was promoted at the same time,
 *     another rollout was first        ▼ and the stable version is gone
 *                                     KEPT */
#pragma once

#include "mesh/node/feature.h"
#include "mesh/features/rollout/runs.h"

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
/* Returns the name of the node that this node takes to be the decider. The text is borrowed. */
struct gs_slice decider_name(const struct decider *d, char out[GS_ID_TEXT]);
/* Returns how many nodes can be asked. Dead nodes count too, because they may only be on the other
 * side of a partition. */
uint32_t decider_members(const struct node *n);
/* Returns how many of the nodes that decider_members() counts are full nodes, that is, have joined
 * without an invite. This node always counts. */
uint32_t decider_full_members(const struct node *n);
void decider_count(struct decider *d, struct runs *out); /* adds the counts of this node */
/* Collects what the judge needs for a running rollout. Returns false if the counts are for another
 * step. */
bool decider_input(const struct decider *d, const struct rollout *r, const struct runs *c,
                   struct judge_input *out);
