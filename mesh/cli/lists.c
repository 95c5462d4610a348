/* lists.c - `gossamer services`, `endpoints`, `authz` and `members` each print one list as a
 * table. */
#include <gossamer/base/clock.h>
#include <gossamer/base/map.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/cli/command.h"
#include "mesh/cli/list.h"

#define OUTPUT_BYTES_MAX (64u << 20)

static const char *only_ns;

static const struct cli_option options[] = {
    CLI_NAMESPACE_OPTIONS(only_ns, "only this namespace"),
};

static void
print_without_effect(struct ask *a)
{
    const struct tree *objects = tree_find(a->root, "without_effect");

    if (!objects || objects->kind != TREE_MAP)
        return;
    (void)printf("\nThese objects have no effect:\n");
    for (const struct tree_pair *p = objects->pairs; p < objects->pairs + objects->count; p++)
        cli_print_wrapped("  ", gs_arena_printf(&a->arena, "%.*s is %.*s", GS_SLICE_FMT(p->key),
                                                GS_SLICE_FMT(p->value->text)));
}

/* Describes the member's invite, such as "agents-* (up to 200 nodes) may run ai/coder". Returns
 * NULL for a full node. */
static const char *
invite_text(struct ask *a, const struct tree *member)
{
    const struct tree *invite = tree_find(member, "invite"), *runs = tree_list(invite, "runs");
    const char *name = tree_text(invite, "name"), *text = name;

    if (!name)
        return NULL;
    if (tree_number(invite, "nodes") > 1)
        text = gs_arena_printf(&a->arena, "%s-* (up to %.0f nodes)", name,
                               tree_number(invite, "nodes"));
    for (size_t i = 0; i < runs->count; i++)
        text = gs_arena_printf(&a->arena, "%s%s %.*s", text, i > 0 ? "," : " may run",
                               GS_SLICE_FMT(runs->items[i]->text));
    return runs->count > 0 ? text : gs_arena_printf(&a->arena, "%s may run no service", text);
}

/* Prints the invites of limited nodes below the table, each one once. They get no column, because
 * an invite can name too many services for that, and the nodes of a group share one. */
static void
print_invites(struct ask *a)
{
    const struct tree *rows = tree_list(a->root, "members");

    GS_MAP_LOCAL(printed, gs_clock_ns());
    for (size_t i = 0; i < rows->count; i++) {
        const char *text = invite_text(a, rows->items[i]);

        if (!text || tree_is(rows->items[i], "state", "left") ||
            gs_map_put(&printed, gs_slice_str(text), a))
            continue;
        if (printed.count == 1)
            (void)printf("\nThese nodes are limited by an invite:\n");
        cli_print_wrapped("  ", text);
    }
}

static bool
has_load(const struct tree *row)
{
    return tree_find(row, "in_flight") != NULL;
}

/* The instances with models or slots get a second table, because the first has no room for more
 * columns. */
static void
print_load(struct ask *a, const struct tree *rows)
{
    static const struct list_column columns[] = {
        { "SERVICE", "service", LIST_SERVICE },
        { "ADDRESS", "address" },
        { "NODE", "node" },
        { "IN FLIGHT", "in_flight" },
        { "SLOTS", "slots" },
        { "WAITING", "waiting" },
        { "CACHED", "cached_share", LIST_SHARE },
        { "MODELS", "models", LIST_ITEMS },
    };
    struct tree **serving = gs_arena_alloc(&a->arena, (rows->count + 1) * sizeof(*serving));
    size_t count = 0;

    for (size_t i = 0; i < rows->count; i++) {
        if (has_load(rows->items[i]))
            serving[count++] = rows->items[i];
    }
    if (count == 0)
        return;
    (void)printf("\n");
    list_print(columns, GS_COUNT(columns), serving, count, a->format);
}

/* Names the nodes that have the same key and state at this target as the node at `first`. Returns
 * NULL if an earlier one has those too. */
static const char *
nodes_like(struct gs_arena *arena, const struct tree *nodes, size_t first)
{
    const struct tree *like = nodes->items[first];
    struct check_names names = { .count = 0 };

    for (size_t i = 0; i < nodes->count; i++) {
        const struct tree *n = nodes->items[i];

        if (strcmp(tree_text_or(n, "key", ""), tree_text_or(like, "key", "")) != 0 ||
            !tree_is(n, "state", tree_text_or(like, "state", "")))
            continue;
        if (i < first)
            return NULL;
        check_names_add(&names, "%s", tree_text_or(n, "node", "?"));
    }
    return gs_arena_printf(arena, "%s", check_names_text(&names));
}

/* Each node has its own keys and connections, so providers get a table by node. */
static void
print_providers(struct ask *a, const struct tree *rows)
{
    static const char *const headers[] = { "SERVICE", "PROVIDER", "KEY", "STATE", "ON NODES" };
    GS_BUF_LOCAL(out, OUTPUT_BYTES_MAX);
    bool says_more = false;
    struct cli_table t;

    cli_table_init(&t, headers, GS_COUNT(headers));
    GS_VEC_EACH_POINTER(const struct tree, row, rows) {
        const struct tree *nodes = tree_list(row, "nodes");

        for (size_t i = 0; i < nodes->count; i++) {
            const char *names = nodes_like(&a->arena, nodes, i);

            says_more |= i > 0 || tree_text(nodes->items[i], "key") ||
                         !tree_is(nodes->items[i], "state", "healthy");
            if (names)
                cli_table_row(
                    &t, (const char *[]){ list_service_text(&a->arena, tree_text(row, "service"),
                                                            tree_text(row, "namespace")),
                                          tree_text_or(row, "name", tree_text(row, "address")),
                                          tree_text(nodes->items[i], "key"),
                                          tree_text(nodes->items[i], "state"), names });
        }
    }
    if (says_more) {
        (void)gs_buf_put_str(&out, "\n");
        cli_table_render(&t, cli_colour(stdout), &out);
        cli_print(gs_buf_slice(&out));
    }
    cli_table_fini(&t);
}

/* Runs a command that prints a list. The command's name is also the name of the API route, and the
 * key of the list in the response. */
static int
run(struct invocation *in, const struct list_column *columns, size_t count, const char *if_empty)
{
    const char *name = in->command->name;
    struct ask *a = &in->ask;
    int code = list_fetch(a, gs_arena_printf(&a->arena, "/api/v1/%s", name), name, in->operands[0],
                          only_ns);
    const struct tree *rows = tree_list(a->root, name);

    if (code != CLI_GO_ON || ask_print_json(a))
        return code;
    list_print_missing(a->root);
    if (tree_text(a->root, "complete_since"))
        (void)fprintf(stderr,
                      "some nodes count only since %s. To test a policy with the calls of a whole "
                      "day,\nset its dry-run to \"false\", and run gossamer apply --dry-run\n",
                      tree_text(a->root, "complete_since"));
    if (rows->count > 0)
        list_print(columns, count, rows->items, rows->count, a->format);
    else
        (void)fprintf(stderr, "%s\n", if_empty);
    print_load(a, rows);
    print_providers(a, rows);
    print_without_effect(a);
    print_invites(a);
    return code;
}

static int
list_services(struct invocation *in)
{
    static const struct list_column columns[] = {
        { "SERVICE", "service", LIST_SERVICE },
        { "PORT", "port" },
        { "PROTOCOL", "protocol" },
        { "HEALTHY", "healthy" },
        { "EJECTED", "ejected", LIST_TEXT, LIST_IF_ANY },
        { "ENDPOINTS", "endpoints" },
        { "SUBSETS", "subsets", LIST_ITEMS },
        { "POLICY", "policy" },
        { "ONLY ON", "only_on", LIST_TEXT, LIST_IF_PRESENT },
    };

    return run(in, columns, GS_COUNT(columns),
               "there are no services: add some to the configuration of a node (services:)");
}

const struct command cmd_services = {
    .name = "services",
    .summary = "list the services of the mesh",
    .help = "List the services of the mesh, with their endpoints, subsets and VirtualService.\n"
            "ONLY ON names the nodes that have a provider, if the others cannot call it.",
    .example = "gossamer services -n shop",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(options),
    .run = list_services,
};

static int
list_endpoints(struct invocation *in)
{
    static const struct list_column columns[] = {
        { "SERVICE", "service", LIST_SERVICE },
        { "PORT", "port" },
        { "SUBSETS", "subsets", LIST_ITEMS },
        { "NAME", "name", LIST_TEXT, LIST_IF_PRESENT },
        { "ADDRESS", "address" },
        { "NODE", "node" },
        { "SITE", "site", LIST_TEXT, LIST_IF_PRESENT },
        { "STATE", "state", LIST_STATE },
        { "ACTIVE", "active" },
        { "FAILING", "failing_share", LIST_SHARE, LIST_IF_ANY },
        { "LATE", "late_share", LIST_SHARE, LIST_IF_ANY },
        { "ZONE", "zone", LIST_TEXT, LIST_WIDE },
        { "EWMA", "ewma_ms", LIST_MS, LIST_WIDE },
        { "LABELS", "labels", LIST_ITEMS, LIST_WIDE },
        { "WEIGHT", "weight", LIST_TEXT, LIST_WIDE },
        { "DRAINED BY", "drained_by", LIST_TEXT, LIST_WIDE },
        { "MAINTENANCE", "maintenance", LIST_ITEMS, LIST_WIDE },
    };

    return run(in, columns, GS_COUNT(columns),
               "there are no endpoints: add instances to the configuration of a node (services:)");
}

const struct command cmd_endpoints = {
    .name = "endpoints",
    .summary = "list the instances of services, and their states",
    .help =
        "List the instances of services: their addresses, states and requests in flight. The\n"
        "state of an unhealthy instance includes the last failure of its health check.\n\n"
        "Each node that calls an instance ejects it by itself, so the state says how many have.\n"
        "FAILING is the share of about the last eight calls of the worst caller. LATE is the\n"
        "share of the recent time in which the instance had more of its calls than it answers\n"
        "without a delay. They appear if one is above 0.\n\n"
        "Providers are listed again, with their state on each node. KEY is a fingerprint, which\n"
        "is the same on nodes that have the same key.\n\n"
        "Instances with models or slots are listed again, with the requests of all callers.\n"
        "CACHED is the share of their recent prompts that they had seen before.",
    .example = "gossamer endpoints web",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(options),
    .run = list_endpoints,
};

static int
list_authz(struct invocation *in)
{
    static const struct list_column columns[] = {
        { "SERVICE", "service", LIST_SERVICE },
        { "PORT", "port" },
        { "POLICY", "policy" },
        { "RULE", "rule" },
        { "RESULT", "result" },
        { "REQUESTS", "requests" },
        { "CLIENT", "client", LIST_SERVICE },
    };

    return run(in, columns, GS_COUNT(columns), "there are no rules and no decisions yet");
}

extern const struct command cmd_suggest;

const struct command cmd_authz = {
    .name = "authz",
    .summary = "show what each authorization rule allowed and denied",
    .help = "Show how many requests each rule of an AuthorizationPolicy has decided in the whole\n"
            "mesh. The rule \"default\" counts requests that no rule matches. Counts are from the\n"
            "start of each node.\n\n"
            "CLIENT names the callers that a dry run would deny, the clients that call without\n"
            "mutual TLS, and the hosts that are connected straight to an instance now (direct).\n\n"
            "gossamer authz suggest prints the least policy that allows the calls that were seen.",
    .example = "gossamer authz web",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(options),
    .run = list_authz,
    .commands = CLI_COMMANDS(&cmd_suggest),
};

static int
list_members(struct invocation *in)
{
    static const struct list_column columns[] = {
        { "NAME", "name" },
        { "SITE", "site", LIST_TEXT, LIST_IF_PRESENT },
        { "ADDRESS", "address" },
        { "STATE", "state" },
        { "SINCE", "since", LIST_AGE },
        { "RESTARTING", "restarting", LIST_TEXT, LIST_WIDE },
        { "RTT", "rtt_ms", LIST_MS },
        { "INCARNATION", "incarnation", LIST_TEXT, LIST_WIDE },
        { "VERSION", "version" },
        { "COMMIT", "commit", LIST_TEXT, LIST_WIDE },
        { "SERVICES", "services" },
        { "ZONE", "zone" },
        { "DRAINED", "drained_since", LIST_AGE },
        { "MAINTENANCE", "maintenance", LIST_ITEMS, LIST_WIDE },
        { "CONFIG", "config", LIST_TEXT, LIST_WIDE },
        { "INBOUND", "inbound", LIST_TEXT, LIST_WIDE },
        { "ID", "id", LIST_TEXT, LIST_WIDE },
    };

    return run(in, columns, GS_COUNT(columns), "there are no members");
}

const struct command cmd_members = {
    .name = "members",
    .summary = "list the nodes of the mesh",
    .help =
        "List the nodes of the mesh, as this node sees them. A node that disappeared is dead. One\n"
        "that was stopped with gossamer node leave has left. The invites of limited nodes follow "
        "the\n"
        "table.",
    .example = "gossamer members -o wide",
    .run = list_members,
};
