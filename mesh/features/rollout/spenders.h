/* spenders.h - finds in this node's history what the versions of a running rollout have spent.
 *
 * A version's cost is that of its own calls to models, which the history has under its name as a
 * caller, plus that of its responses if the service is a model itself. */
#pragma once

#include "mesh/features/rollout/costs.h"
#include "mesh/node/history/history.h"
#include "mesh/model/catalog/progress.h"

void spenders_count(const struct model *m, const struct rollout *r, const struct history *h,
                    struct costs *out);
