/* sim_path.c - every scenario of the data path. */
#include "tests/sim/path/cases.h"

int
main(int argc GS_UNUSED, char **argv)
{
    return run_cases("path", path_scenarios, argv + 1);
}
