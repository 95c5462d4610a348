/* demo.c - `gossamer demo`; mesh/demo/ does it. */
#include <stdlib.h>
#include <unistd.h>

#include <gossamer/base/rng.h>

#include "mesh/cli/cli.h"
#include "mesh/demo/serve.h"
#include "mesh/demo/tour.h"

int
cmd_demo(int argc, char **argv)
{
    const char *fails = getenv("GOSSAMER_DEMO_BREAK"); /* for tests: promises cannot be kept */
    enum cli_format format = CLI_TABLE;
    struct tour_options o = { .seed = (uint32_t)gs_rng_seed_from_system(),
                              .v2_fails = fails && strcmp(fails, "v2") == 0 };
    bool automatic = false, json = false;
    uint32_t nodes = 5;
    const struct value_type node_count = { .kind = VALUE_UINT,
                                           .min = CLUSTER_NODES_MIN,
                                           .max = CLUSTER_NODES_MAX };
    const struct value_type any = { .kind = VALUE_UINT, .max = UINT32_MAX };
    const struct cli_option table[] = {
        { 0, "auto", CLI_SWITCH, &automatic, NULL, "stop the mesh after the last step", { 0 } },
        { 0, "keep", CLI_SWITCH, &o.stay, NULL, "keep it running, also without a terminal", { 0 } },
        { 0, "no-tour", CLI_SWITCH, &o.skip, NULL, "only run the mesh and its clients", { 0 } },
        { 0, "nodes", CLI_VALUE, &nodes, "N", "number of nodes, 3 to 9 (5)", node_count },
        { 0, "seed", CLI_VALUE, &o.seed, "N", "chooses the node that is killed", any },
        { 0, "json", CLI_SWITCH, &json, NULL, "the same as --auto -o json", { 0 } },
        CLI_FORMAT_OPTION(format),
    };
    const struct cli_command cmd = {
        .name = "demo",
        .operands = "",
        .help =
            "Start a mesh of five nodes on this machine, with agents, their tools and two model\n"
            "providers, and print the URL of its dashboard. The tour releases a new version in\n"
            "steps, and then breaks an instance, a node, the network and a provider. On a "
            "terminal,\n"
            "the mesh keeps running until Ctrl-C. The demo needs no root and no configuration,\n"
            "and removes its files. It exits with 0 if every step succeeded.\n\n"
            "gossamer demo serve runs only the sample service; see its --help.",
        .options = table,
        .option_count = GS_COUNT(table),
    };
    int operands;
    int code;

    if (argc > 1 && strcmp(argv[1], "serve") == 0)
        return serve_cmd(argc - 1, argv + 1);
    code = cli_parse(&cmd, argc, argv, &operands);
    if (code != CLI_GO_ON)
        return code;
    if (automatic && (o.stay || o.skip))
        return cli_refuse_both("demo", "--auto", o.stay ? "--keep" : "--no-tour");
    if (json && format == CLI_YAML)
        return cli_refuse_both("demo", "--json", "-o yaml");
    o.nodes = nodes;
    o.yaml = format == CLI_YAML;
    o.json = json || o.yaml || format == CLI_JSON;
    o.stay = o.stay || o.skip || (!automatic && !o.json && isatty(STDOUT_FILENO));
    return tour_run(&o);
}
