/* departures.h - the feature that remembers the nodes that have stopped or left in the last day,
 * and keeps the calls that they had seen. */
#pragma once

#include "mesh/node/feature.h"

extern const struct feature departures_feature;
