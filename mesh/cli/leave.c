/* leave.c - `gossamer leave`, `forget` and `open`. */
#include "mesh/cli/ask.h"

/* Requests in flight end first: timeouts.drain is at most an hour (schema.def). */
#define LEAVE_WAIT_MS (3600 * 1000 + ASK_MS)

int
cmd_leave(int argc, char **argv)
{
    static const struct ask_command command = {
        .name = "leave",
        .help = "Complete the requests in flight, leave the mesh for good, and stop the node. The\n"
                "others forget its services at once. To restart a node, send it SIGTERM instead.",
        .method = "POST",
        .path = "/api/v1/leave",
        .timeout_ms = LEAVE_WAIT_MS,
        .field = "node",
        .suffix = " has left the mesh and stops",
    };

    return ask_command_run(&command, argc, argv);
}

static int
forget(struct ask *a, const char *node, const char *name)
{
    int code =
        ask_node(a, "POST", ask_param(a, "/api/v1/forget", "node", node), GS_SLICE_NONE, ASK_MS);

    if (code == CLI_GO_ON && !ask_print_json(a))
        (void)printf("removed %s from the mesh\n", name);
    return code;
}

static int
forget_dead(struct ask *a)
{
    enum cli_format format = a->format;
    const struct tree *members;
    int code;

    a->format = CLI_TABLE; /* so that the response is parsed */
    code = ask_node(a, "GET", "/api/v1/members", GS_SLICE_NONE, ASK_MS);
    a->format = format;
    members = ask_list(a->root, "members");
    for (size_t i = 0; code == CLI_GO_ON && i < members->count; i++) {
        const struct tree *m = members->items[i];

        if (ask_is(m, "state", "dead"))
            code = forget(a, ask_text_or(m, "id", ""), ask_text_or(m, "name", "?"));
    }
    return code;
}

int
cmd_forget(int argc, char **argv)
{
    struct ask a = { .format = CLI_TABLE };
    bool dead = false;
    const struct cli_option table[] = {
        { 0, "dead", CLI_SWITCH, &dead, NULL, "remove all dead nodes" }, ASK_OPTIONS(a)
    };
    const struct cli_command cmd = {
        .name = "forget",
        .operands = "[NODE...]",
        .help = "Remove a dead node and its services on all nodes now, instead of after a day.\n"
                "NODE is a name or an id. The node can join again if it still has the key.\n"
                "It does not get the key of a later gossamer keys rotate.",
        .options = table,
        .option_count = GS_COUNT(table),
        .operands_max = MEMBERS_MAX,
    };
    int operands;
    int code = cli_parse(&cmd, argc, argv, &operands);

    if (code != CLI_GO_ON)
        return code;
    if (dead && operands > 0)
        return cli_refuse_both("forget", "--dead", "NODE");
    if (!dead && operands == 0) {
        (void)fputs("error: forget needs a NODE or --dead\n", stderr);
        return CLI_USAGE;
    }
    ask_open(&a);
    if (dead)
        code = forget_dead(&a);
    for (int i = 1; code == CLI_GO_ON && i <= operands; i++)
        code = forget(&a, argv[i], argv[i]);
    return ask_close(&a, code);
}

int
cmd_open(int argc, char **argv)
{
    static const struct ask_command command = {
        .name = "open",
        .help =
            "Make this node ready although no node of gossip.join responds. A new node creates\n"
            "a mesh without policy. It still joins an existing mesh later, unless you apply\n"
            "policy first: two meshes that both have policy never merge.\n\n"
            "A node whose mesh.state was damaged then serves without the policy that it lost.",
        .method = "POST",
        .path = "/api/v1/open",
        .timeout_ms = ASK_MS,
        .field = "node",
        .suffix = " is ready",
    };

    return ask_command_run(&command, argc, argv);
}
