/* operators.h - keeps node.operators current: the node's own user, and the members of the group of
 * its admin socket. They may spend providers' keys, because with that socket they could run
 * `gossamer exec` anyway. Control thread. */
#pragma once

#include "mesh/node/feature.h"

extern const struct feature operators_feature;
