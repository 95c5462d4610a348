/* features.c - the features of a node. Each may use those before it. */
#include "mesh/features.h"

#include "mesh/kube/kube.h"
#include "mesh/node/capture.h"
#include "mesh/node/decider.h"
#include "mesh/node/pods.h"
#include "mesh/node/refusals.h"

const struct feature *const all_features[] = {
    &refusals_feature, &capture_feature, &rollout_feature, &pods_feature, &kube_feature, NULL,
};
