/* sim_node.c - every scenario of whole nodes. */
#include "tests/sim/node/whole.h"
#include "tests/sim/path/cases.h"

int
main(int argc GS_UNUSED, char **argv)
{
    return run_cases("node", whole_scenarios, argv + 1);
}
