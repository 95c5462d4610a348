/* cases.h - runs lists of scenarios as a test program. */
#pragma once

#include "tests/sim/path/scenarios.h"

/* `arguments` are those of the program, without its name. With two numbers, such as 2 and 4, it
 * runs only the second of four parts, so that several processes can share a long list. */
int run_cases(const char *name, const struct scenario_of_path *const *lists, char **arguments);
