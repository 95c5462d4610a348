/* leave.c - the commands that change the membership. `gossamer node leave` removes this node from
 * the mesh, `forget` removes a dead node, and `open` makes this node ready without waiting for
 * others. */
#include <gossamer/limits/gossip.h>

#include "mesh/cli/command.h"

/* Before the node leaves, it completes the requests in flight. That takes up to timeouts.drain,
 * which is at most an hour (schema.def). */
#define LEAVE_WAIT_MS (3600 * 1000 + ASK_MS)

static int
leave(struct invocation *in)
{
    struct ask *a = &in->ask;
    int code = ask_node(a, "POST", "/api/v1/leave", GS_SLICE_NONE, LEAVE_WAIT_MS);
    const char *name;

    if (code != CLI_GO_ON)
        return code;
    /* A script must not go on to delete a machine that still has the only copy of its totals. */
    if (!tree_is(a->root, "left", "true") && !tree_is(a->root, "last", "true"))
        code = CLI_REFUSED;
    if (ask_print_json(a))
        return code;
    name = tree_text_or(a->root, "node", "?");
    if (tree_is(a->root, "left", "true"))
        (void)printf("%s has left the mesh and stops\n", name);
    else if (tree_is(a->root, "last", "true"))
        (void)printf(
            "%s was the last node of its mesh, and stops\n"
            "Only its state directory has the totals of cost now. To keep them, start it again "
            "and run gossamer backup.\n",
            name);
    else
        (void)printf(
            "%s stops, but stays a member, because no full node has taken its totals of cost\n"
            "Keep its state directory. When a full node is up, start it and leave again.\n",
            name);
    if (tree_is(a->root, "cut", "true"))
        (void)puts(
            "It has cut the requests and connections that outlasted timeouts.drain.\n"
            "  hint: next time, run gossamer drain NODE first, and watch gossamer why --open");
    return code;
}

const struct command cmd_leave = {
    .name = "node leave",
    .summary = "remove this node from the mesh, and stop it",
    .help =
        "Complete the requests in flight, leave the mesh for good, and stop the node. The\n"
        "others forget its services at once. To restart a node, send it SIGTERM instead.\n"
        "Exits with 1 if the node only stops, because no other has taken its totals of cost.\n\n"
        "Requests that outlast timeouts.drain (30s) are cut. If yours take minutes, first run\n"
        "gossamer drain NODE, and wait until gossamer why --open shows no call there.\n"
        "Afterwards, run gossamer undrain NODE on another node.",
    .example = "gossamer node leave",
    .run = leave,
};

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

    a->format = CLI_TABLE; /* with this format, ask_get() succeeds only with a parsed response */
    code = ask_get(a, "/api/v1/members");
    a->format = format;
    members = tree_list(a->root, "members");
    for (size_t i = 0; code == CLI_GO_ON && i < members->count; i++) {
        const struct tree *m = members->items[i];

        if (tree_is(m, "state", "dead"))
            code = forget(a, tree_text_or(m, "id", ""), tree_text_or(m, "name", "?"));
    }
    return code;
}

static bool all_dead;

static const struct cli_option forget_options[] = {
    { 0, "dead", CLI_SWITCH, &all_dead, NULL, "remove all dead nodes" },
};

static int
forget_nodes(struct invocation *in)
{
    int code = CLI_GO_ON;

    if (all_dead && in->count > 0)
        return cli_refuse_both(in->command->name, "--dead", "NODE");
    if (all_dead)
        return forget_dead(&in->ask);
    if (in->count == 0)
        return cli_fail(CLI_USAGE, "gossamer members lists the nodes", "%s: give a node, or --dead",
                        in->command->name);
    for (int i = 0; code == CLI_GO_ON && i < in->count; i++)
        code = forget(&in->ask, in->operands[i], in->operands[i]);
    return code;
}

const struct command cmd_forget = {
    .name = "node forget",
    .summary = "remove a dead node from the mesh",
    .help = "Remove a dead node and its services on all nodes now, instead of after a day.\n"
            "NODE is a name or an id. The node can join again if it still has the key.\n"
            "It does not get the key of a later gossamer keys rotate.",
    .example = "gossamer node forget a3",
    .operands = { "[NODE...]", 0, MEMBERS_MAX },
    CLI_OPTIONS(forget_options),
    .run = forget_nodes,
};

static const char *donor;

static const struct cli_option open_options[] = {
    { 0, "from", CLI_TEXT, &donor, "NODE", "first take the policy of this limited node" },
};

static int
open_node(struct invocation *in)
{
    return ask_and_print(&in->ask, "POST", ask_param(&in->ask, "/api/v1/open", "from", donor),
                         SYNC_LIFE_MS + ASK_MS, "node", " is ready");
}

const struct command cmd_open = {
    .name = "node open",
    .summary = "make this node ready without waiting for others",
    .help = "Make this node ready although no node of gossip.join responds. A new node creates\n"
            "a mesh without policy. It still joins an existing mesh later, unless you apply\n"
            "policy first: two meshes that both have policy never merge.\n\n"
            "A node whose mesh.state was damaged then serves without the policy that it lost.\n\n"
            "If all full nodes have lost their disks, use --from with a limited node that you\n"
            "trust, and then read the output of gossamer get.",
    .example = "gossamer node open --from a1",
    CLI_OPTIONS(open_options),
    .run = open_node,
};
