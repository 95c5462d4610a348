/* view.h - what the demo's nodes know of each other and of the route, as conditions for
 * tour_wait(). */
#pragma once

#include "mesh/cli/demo/steps.h"

bool view_all_alive(struct tour *t, unsigned arg);
bool view_dead_to_all(struct tour *t, unsigned node);
/* Do all nodes before `first` list all nodes from `first` on as dead? */
bool view_cut_off(struct tour *t, unsigned first);
/* On how many nodes, from `first` to `last`, is this version of the route in effect? */
unsigned view_active_on(const struct cluster *c, const char *version, unsigned first,
                        unsigned last);
bool view_agreed(struct tour *t, unsigned arg);
