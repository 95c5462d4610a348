/* runs.h - the list of the dearest runs of the mesh, and one run as a tree. Control thread. */
#pragma once

#include "mesh/features/cost/journal/inquiry.h"

/* Each responds to c later. The texts of `filter` and `run` must last until then. */
void runs_list(struct inquirer *inquirer, struct admin_call *c, const struct days_question *filter,
               uint64_t seed);
void runs_show(struct inquirer *inquirer, struct admin_call *c, struct gs_slice run, bool folds,
               uint64_t seed);
