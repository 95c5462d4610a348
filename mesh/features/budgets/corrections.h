/* corrections.h - corrects the cost of background responses (<gossamer/background.h>). If a poll is
 * for a call that this process has not charged, it tells the usage to all full nodes. */
#pragma once

#include "mesh/node/feature.h"

extern const struct feature corrections_feature;
