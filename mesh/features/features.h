/* features.h - the features of the program, for node_run(). */
#pragma once

#include "mesh/node/feature.h"

extern const struct feature *const all_features[];
