/* features.c - lists the features of a node. A feature may use the features that come before it in
 * the list. */
#include "mesh/features/features.h"

#include "mesh/features/budgets/budgets.h"
#include "mesh/features/budgets/corrections.h"
#include "mesh/features/cost/ledger.h"
#include "mesh/features/departures/departures.h"
#include "mesh/features/kubernetes/watch/kube.h"
#include "mesh/features/capture/capture.h"
#include "mesh/node/header_files.h"
#include "mesh/node/operators.h"
#include "mesh/features/rollout/decider.h"
#include "mesh/features/kubernetes/pods.h"
#include "mesh/features/capture/refusals.h"
#include "mesh/features/issuers/issuers.h"

const struct feature *const all_features[] = {
    &refusals_feature,
    &capture_feature,
    &rollout_feature,
    &pods_feature,
    &kube_feature,
    &budgets_feature,
    &issuers_feature,
    &cost_feature,
    &departures_feature,
    &header_files_feature,
    &operators_feature,
    &corrections_feature,
    NULL,
};
