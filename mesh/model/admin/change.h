/* change.h - declares the check for a change whose objects an operator has named. */
#pragma once

#include <gossamer/model.h>

/* Like model_check_change(), but it also warns of each rollout that the change ends. That is of no
 * use for the change of a command such as `rollout promote`, whose purpose is that end. */
gs_err change_check_files(const struct model *m, const struct model_change *c,
                          struct gs_problems *problems) GS_MUST_CHECK;
