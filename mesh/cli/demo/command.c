/* command.c - `gossamer demo` parses its options here, and then runs the tour of mesh/cli/demo/. */
#include <stdlib.h>
#include <unistd.h>

#include <gossamer/base/rng.h>

#include "mesh/cli/command.h"
#include "mesh/cli/demo/tour.h"

#define SEED_NONE UINT32_MAX

extern const struct command cmd_demo_serve;

static struct {
    struct tour_options tour;
    enum cli_format format;
    uint32_t nodes, seed;
    bool automatic, json;
} given = { .tour.dashboard = { 4, 0, { 127, 0, 0, 1 } }, .nodes = 5, .seed = SEED_NONE };

static const struct cli_option options[] = {
    { 0, "auto", CLI_SWITCH, &given.automatic, NULL, "stop the mesh after the last step" },
    { 0, "keep", CLI_SWITCH, &given.tour.stay, NULL, "keep it running, also without a terminal" },
    { 0, "no-tour", CLI_SWITCH, &given.tour.skip, NULL, "only run the mesh and its clients" },
    { 0, "nodes", CLI_VALUE, &given.nodes, "N", "number of nodes, 3 to 9 (5)",
      CLI_NUMBER(CLUSTER_NODES_MIN, CLUSTER_NODES_MAX) },
    { 0, "dashboard", CLI_VALUE, &given.tour.dashboard, "ADDRESS",
      "address of the dashboard (127.0.0.1, a free port)", CLI_ADDRESS(0) },
    { 0, "seed", CLI_VALUE, &given.seed, "N", "chooses the node that is killed",
      CLI_NUMBER(0, SEED_NONE - 1) },
    { 0, "json", CLI_SWITCH, &given.json, NULL, "the same as --auto -o json" },
    CLI_FORMAT_OPTION(given.format),
};

static int
demo(struct invocation *in GS_UNUSED)
{
    /* For tests: the value "v2" makes that version fail, so that a step of the demo must fail. */
    const char *fails = getenv("GOSSAMER_DEMO_BREAK");
    struct tour_options o = given.tour;
    bool is_interactive;

    if (given.automatic && (o.stay || o.skip))
        return cli_refuse_both("demo", "--auto", o.stay ? "--keep" : "--no-tour");
    if (given.json && given.format == CLI_YAML)
        return cli_refuse_both("demo", "--json", "-o yaml");
    o.seed = given.seed != SEED_NONE ? given.seed : (uint32_t)gs_rng_seed_from_system();
    o.v2_fails = fails && strcmp(fails, "v2") == 0;
    o.nodes = given.nodes;
    o.yaml = given.format == CLI_YAML;
    o.json = given.json || o.yaml || given.format == CLI_JSON;
    is_interactive = !given.automatic && !o.json && isatty(STDOUT_FILENO);
    o.stay = o.stay || o.skip || is_interactive;
    return tour_run(&o);
}

const struct command cmd_demo = {
    .name = "demo",
    .summary = "run a mesh of five nodes on this machine, and break parts of it",
    .help = "Start a mesh of five nodes on this machine, with agents, their tools and two model\n"
            "providers, and print the URL of its dashboard. The tour releases a new version in\n"
            "steps, and then breaks an instance, a node, the network and a provider. On a\n"
            "terminal, the mesh keeps running until Ctrl-C. The demo needs no root and no\n"
            "configuration, and removes its files. It exits with 0 if every step succeeded.\n\n"
            "gossamer demo serve runs only the sample service; see its --help.",
    .example = "gossamer demo --keep",
    CLI_OPTIONS(options),
    .shared = CLI_NEITHER,
    .run = demo,
    .commands = CLI_COMMANDS(&cmd_demo_serve),
};
