/* debug.c - `gossamer debug` shows or changes the log level of a running node. For tests, it also
 * blocks other nodes. mesh/node/api/debug.c handles the requests. */
#include "mesh/cli/command.h"
#include "mesh/cli/list.h"

static struct {
    const char *time;
    bool all, reset;
} given;

/* Prints the blocked nodes, which the responses to block, unblock and blocks all list. */
static void
print_blocks(const struct ask *a)
{
    static const struct list_column columns[] = {
        { "NODE", "node" },
        { "SINCE", "since", LIST_AGE },
        { "ID", "id", LIST_TEXT, LIST_WIDE },
    };
    const struct tree *list = tree_list(a->root, "blocks");

    if (ask_print_json(a))
        return;
    if (list->count == 0)
        (void)fprintf(stderr, "no node is blocked\n");
    else
        list_print(columns, GS_COUNT(columns), list->items, list->count, a->format);
}

static int
blocks(struct invocation *in)
{
    int code = ask_get(&in->ask, "/api/v1/debug/blocks");

    if (code == CLI_GO_ON)
        print_blocks(&in->ask);
    return code;
}

static const struct command blocks_command = {
    .name = "debug blocks",
    .summary = "list the blocked nodes",
    .help = "List the nodes that gossamer debug block cuts this one off from.",
    .example = "gossamer debug blocks",
    .run = blocks,
};

/* Sends one request for each node among the operands. Without operands, as for --all, it sends one
 * request that names no node. */
static int
change(struct invocation *in, const char *path)
{
    struct ask *a = &in->ask;
    int code = CLI_GO_ON;

    for (int i = 0; (i == 0 || i < in->count) && code == CLI_GO_ON; i++)
        code =
            ask_node(a, "POST", ask_param(a, path, "node", in->operands[i]), GS_SLICE_NONE, ASK_MS);
    if (code == CLI_GO_ON)
        print_blocks(a);
    return code;
}

static int
block(struct invocation *in)
{
    return change(in, "/api/v1/debug/block");
}

static const struct command block_command = {
    .name = "debug block",
    .summary = "cut this node off from others, for a test",
    .help = "Stop this node from connecting and sending to others, to test a partition of the\n"
            "mesh: block at both ends. Needs a node started with gossamer run --allow-faults,\n"
            "and ends when it stops.",
    .example = "gossamer debug block a2",
    .operands = { "NODE...", 1, CLI_TEXTS_MAX },
    .run = block,
};

static const struct cli_option unblock_options[] = {
    { 0, "all", CLI_SWITCH, &given.all, NULL, "all blocked nodes" },
};

static int
unblock(struct invocation *in)
{
    if (given.all == (in->count > 0))
        return cli_fail(CLI_USAGE, "gossamer debug unblock NODE, or gossamer debug unblock --all",
                        "debug unblock: give nodes, or --all");
    return change(in, given.all ? "/api/v1/debug/unblock?all=true" : "/api/v1/debug/unblock");
}

static const struct command unblock_command = {
    .name = "debug unblock",
    .summary = "connect it again",
    .help = "End what gossamer debug block started.",
    .example = "gossamer debug unblock --all",
    .operands = { "NODE...|--all", 0, CLI_TEXTS_MAX },
    CLI_OPTIONS(unblock_options),
    .run = unblock,
};

static void
print_log_level(const struct ask *a)
{
    const struct tree *list = tree_list(a->root, "log");
    const struct tree *row = list->count > 0 ? list->items[0] : NULL;
    double left_s = tree_number(row, "left_s");

    (void)printf("the log level is %s", tree_text_or(row, "level", "?"));
    if (left_s > 0)
        (void)printf(" for another %.0f s", left_s + 0.5);
    (void)printf("; %s is configured\n", tree_text_or(row, "configured", "?"));
}

static const struct cli_option log_options[] = {
    { 0, "for", CLI_TEXT, &given.time, "TIME", "for this time, such as 10m" },
    { 0, "reset", CLI_SWITCH, &given.reset, NULL, "return to the configured level" },
};

static int
set_log(struct invocation *in)
{
    struct ask *a = &in->ask;
    const char *level = in->operands[0], *path = ask_param(a, "/api/v1/debug/log", "level", level);
    bool contradicts_reset = given.reset && (level || given.time);
    int code;

    if (contradicts_reset || (given.time && !level))
        return cli_fail(CLI_USAGE, "gossamer debug log debug --for 10m",
                        "debug log: give a level, or --reset");
    path = ask_param(a, path, "for", given.time);
    path = ask_param(a, path, "reset", given.reset ? "true" : NULL);
    code = ask_node(a, level || given.reset ? "POST" : "GET", path, GS_SLICE_NONE, ASK_MS);
    if (code == CLI_GO_ON && !ask_print_json(a))
        print_log_level(a);
    return code;
}

static const struct command log_command = {
    .name = "debug log",
    .summary = "show or change the log level",
    .help = "Show or change the log level of the running node. The change ends with a restart.",
    .example = "gossamer debug log debug --for 10m",
    .operands = { "[error|warn|info|debug]", 0, 1 },
    CLI_OPTIONS(log_options),
    .run = set_log,
};

const struct command cmd_debug = {
    .name = "debug",
    .summary = "change the log level; test network failures",
    .commands = CLI_COMMANDS(&log_command, &block_command, &unblock_command, &blocks_command),
};
