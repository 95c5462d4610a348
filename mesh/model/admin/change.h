/* change.h - declares the check for a change whose objects an operator has named. */
#pragma once

#include <gossamer/model.h>

/* Like model_check_change(), but it also warns of each rollout that the change ends. That is of no
 * use for the change of a command such as `rollout promote`, whose purpose is that end. c has
 * the weights of overrides, and `written` is the same change without them. */
gs_err change_check_files(const struct model *m, const struct model_change *c,
                          const struct model_change *written, struct gs_problems *problems)
    GS_MUST_CHECK;
