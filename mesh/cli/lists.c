/* lists.c - the commands that print a list of the node: each is a table of columns. */
#include "mesh/cli/command.h"
#include "mesh/cli/list.h"

#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#define NAMES_MAX 1024
#define COLUMNS_MAX 32

enum list_kind { LIST_PLAIN, LIST_STAT, LIST_EDGES, LIST_TOP }; /* the last three ask all nodes */

struct list_command {
    const char *name; /* also of the request and the list in its response */
    const struct list_column *columns;
    size_t column_count;
    const char *empty; /* what an empty list means */
    enum list_kind kind;
};

#define BY_TOOL 4 /* the index of that word of --by */

static const struct list_column tool_columns[] = {
    { "CALLER", "caller" },
    { "SERVICE", "service" },
    { "NAMESPACE", "namespace" },
    { "SUBSET", "subset" },
    { "TOOL", "tool" },
    { "CALLS", "requests" },
    { "FAILED", "failed" },
    { "TOOL ERRORS", "tool_errors" },
    { "4XX", "client_errors", LIST_TEXT, LIST_WIDE },
    { "CANCELLED", "cancelled", LIST_TEXT, LIST_WIDE },
    { "SUCCESS", "success_rate", LIST_PERCENT },
    { "RPS", "rps", LIST_RATE, LIST_WIDE },
    { "P50", "p50_ms", LIST_MS },
    { "P95", "p95_ms", LIST_MS, LIST_WIDE },
    { "P99", "p99_ms", LIST_MS },
    { "CALLERS", "callers", LIST_ITEMS, LIST_WIDE },
};

struct listing {
    const struct list_command *command;
    struct ask *ask;
    const char *ns, *operand;
    uint32_t by; /* index of the word; UINT32_MAX: not given */
    bool local, once;
    struct list_period period;
};

static int
fetch(struct listing *l, const char *what, const char *ns, const char *operand)
{
    const char *path = gs_arena_printf(&l->ask->arena, "/api/v1/%s", what);

    path = ask_param(l->ask, path, "namespace", ns);
    path = ask_param(l->ask, path, "service", operand);
    if (l->command->kind != LIST_PLAIN) {
        static const char *const words[] = { "service", "node", "caller", "version", "tool" };

        path = ask_param(l->ask, path, "mesh", l->local ? "false" : "true");
        path = ask_param(l->ask, path, "by", words[l->by]);
        path = list_period_path(l->ask, path, &l->period);
    }
    return ask_node(l->ask, "GET", path, GS_SLICE_NONE, ASK_MS);
}

static size_t
count(const struct listing *l)
{
    return ask_list(l->ask->root, l->command->name)->count;
}

/* A service that exists may have no rows. Another name is an error. */
static int
check_service(struct listing *l)
{
    const struct ask empty = *l->ask; /* what is printed if the service exists */
    const char *names[NAMES_MAX];
    const struct tree *services;
    const char *near;
    size_t n = 0;
    int code;

    l->ask->format = CLI_TABLE;
    code = fetch(l, "services", l->ns, NULL);
    if (code != CLI_GO_ON)
        return code;
    services = ask_list(l->ask->root, "services");
    for (; n < services->count && n < NAMES_MAX; n++)
        names[n] = ask_text_or(services->items[n], "service", "");
    l->ask->format = empty.format;
    l->ask->body = empty.body;
    l->ask->root = empty.root;
    for (size_t i = 0; i < n; i++) {
        if (strcmp(names[i], l->operand) == 0)
            return CLI_GO_ON;
    }
    near = gs_did_you_mean(l->operand, strlen(l->operand), names, n);
    return cli_fail(CLI_REFUSED,
                    near ? gs_arena_printf(&l->ask->arena, "did you mean %s?", near)
                         : "gossamer services lists them",
                    "%s: there is no service %s%s%s", l->command->name, l->operand,
                    l->ns ? " in namespace " : "", l->ns ? l->ns : "");
}

/* "web.prod" may be a service with this name, or web in the namespace prod. */
static int
fetch_list(struct listing *l)
{
    const char *dot = l->operand ? strchr(l->operand, '.') : NULL;
    int code = fetch(l, l->command->name, l->ns, l->operand);

    if (code == CLI_GO_ON && count(l) == 0 && dot && !l->ns) {
        l->ns = dot + 1;
        l->operand =
            gs_arena_strdup(&l->ask->arena, gs_slice(l->operand, (size_t)(dot - l->operand)));
        code = fetch(l, l->command->name, l->ns, l->operand);
    }
    return code == CLI_GO_ON && l->operand && count(l) == 0 ? check_service(l) : code;
}

static void
print_without_effect(const struct tree *root)
{
    const struct tree *objects = tree_find(root, "without_effect");

    if (!objects || objects->kind != TREE_MAP)
        return;
    (void)printf("\nThese objects have no effect:\n");
    for (const struct tree_pair *p = objects->pairs; p < objects->pairs + objects->count; p++)
        (void)printf("  %.*s is %.*s\n", GS_SLICE_FMT(p->key), GS_SLICE_FMT(p->value->text));
}

static bool
any_row_has(const struct tree *list, const char *key)
{
    for (size_t i = 0; i < list->count; i++) {
        if (tree_find(list->items[i], key))
            return true;
    }
    return false;
}

static const char *
local_time_text(struct gs_arena *arena, double seconds)
{
    time_t t = (time_t)seconds;
    char text[32] = "?";
    struct tm tm;

    if (localtime_r(&t, &tm))
        (void)strftime(text, sizeof(text), "%Y-%m-%d %H:%M:%S", &tm);
    return gs_arena_strdup(arena, gs_slice_str(text));
}

/* Nodes widen a period to whole steps. */
static void
print_period(struct listing *l)
{
    const struct tree *root = l->ask->root;

    (void)fflush(stdout);
    if (ask_text(root, "since"))
        (void)fprintf(stderr, "\nFrom %s to %s.\n",
                      local_time_text(&l->ask->arena, ask_number(root, "since")),
                      local_time_text(&l->ask->arena, ask_number(root, "until")));
    else if (isatty(STDOUT_FILENO) && count(l) > 0)
        (void)fprintf(
            stderr, "\nCounts are from the start of each process. The rest covers %.0f seconds.\n",
            ask_number(root, "window_s"));
}

/* Rows of traffic have a node or a caller only if they are grouped by it, and connections only if
 * there were any. */
static void
print_table(const struct listing *l, size_t rows_max)
{
    const struct list_command *command = l->command;
    const struct tree *list = ask_list(l->ask->root, command->name);
    struct list_column columns[COLUMNS_MAX];
    size_t n = 0;

    GS_ASSERT(command->column_count <= COLUMNS_MAX);
    list_print_missing(l->ask->root);
    if (list->count == 0) {
        (void)fprintf(stderr, "%s\n",
                      l->period.since || l->period.until ? "there were no requests in this period"
                                                         : command->empty);
        print_without_effect(l->ask->root);
        return;
    }
    for (size_t i = 0; i < command->column_count; i++) {
        if (command->kind == LIST_PLAIN || any_row_has(list, command->columns[i].key))
            columns[n++] = command->columns[i];
    }
    list_print(columns, n, list->items, list->count < rows_max ? list->count : rows_max,
               l->ask->format);
    print_without_effect(l->ask->root);
}

/* A second table of `stat`, for the services that are language models. */
static void
print_tokens(struct listing *l)
{
    static const struct list_column all[] = {
        { "SERVICE", "service" },
        { "NAMESPACE", "namespace" },
        { "SUBSET", "subset" },
        { "VERSION", "version" },
        { "CALLER", "caller" },
        { "NODE", "node" },
        { "INPUT TOKENS", "input_tokens", LIST_TOKENS },
        { "OUTPUT TOKENS", "output_tokens", LIST_TOKENS },
        { "UNKNOWN", "usage_unknown", LIST_TEXT, LIST_WIDE },
        { "PARTIAL", "usage_partial" },
        { "FIRST TOKEN P50", "first_token_p50_ms", LIST_MS },
        { "P99", "first_token_p99_ms", LIST_MS },
    };
    const struct tree *list = ask_list(l->ask->root, "stat");
    struct list_column columns[GS_COUNT(all)];
    struct tree models = { .items = gs_arena_alloc(&l->ask->arena, list->count * sizeof(void *)) };
    double uncounted = 0;
    size_t n = 0;

    for (size_t i = 0; i < list->count; i++) {
        struct tree *row = list->items[i];
        double marked = ask_number(row, "usage_unknown") + ask_number(row, "usage_partial");

        if (ask_number(row, "input_tokens") + ask_number(row, "output_tokens") + marked > 0)
            models.items[models.count++] = row;
        uncounted += marked;
    }
    if (models.count == 0)
        return;
    for (size_t i = 0; i < GS_COUNT(all); i++) {
        if (any_row_has(&models, all[i].key))
            columns[n++] = all[i];
    }
    (void)printf("\n");
    list_print(columns, n, models.items, models.count, l->ask->format);
    if (uncounted > 0)
        (void)printf("\n~ marks an estimate. Responses without a final count: %.0f.\n", uncounted);
}

static void
explain_other_tools(const struct listing *l)
{
    const struct tree *list = ask_list(l->ask->root, "stat");

    for (size_t i = 0; i < list->count; i++) {
        if (strcmp(ask_text_or(list->items[i], "tool", ""), STAT_OTHER) != 0)
            continue;
        (void)printf(
            "\n\"%s\" stands for tools with an unusual name, and for those beyond a limit:\n"
            "%d for each service, and %d combinations of tool, caller and version.\n",
            STAT_OTHER, STAT_TOOLS_MAX, STAT_TOOL_CELLS_MAX);
        return;
    }
}

/* Redraws the terminal every second, until a signal or an error ends it. */
static int
watch(const struct listing *first)
{
    int code = CLI_GOOD;

    while (code == CLI_GOOD && fflush(stdout) == 0) {
        struct ask a = { .socket = first->ask->socket, .format = first->ask->format };
        struct listing l = *first;
        struct winsize size = { 0 };

        ask_open(l.ask = &a);
        code = fetch_list(&l);
        if (code == CLI_GO_ON) {
            (void)ioctl(STDOUT_FILENO, TIOCGWINSZ, &size);
            (void)printf("\033[H\033[JThe last %.0f seconds. Ctrl-C quits.\n",
                         ask_number(a.root, "window_s"));
            print_table(&l, size.ws_row > 4 ? size.ws_row - 4u : SIZE_MAX);
            (void)sleep(1);
        }
        code = ask_close(&a, code);
    }
    return code;
}

static struct listing given = { .by = UINT32_MAX };

/* clang-format off */
#define NAMESPACE_OPTION { 'n', "namespace", CLI_TEXT, &given.ns, "NS", "only this namespace" }
#define TRAFFIC_OPTIONS                                                                            \
    NAMESPACE_OPTION,                                                                              \
    { 0, "by", CLI_VALUE, &given.by, "WHAT",                                                       \
      "a row for each service, node, caller, version or MCP tool",                                 \
      CLI_WORDS("service|node|caller|version|tool") },                                             \
    { 0, "local", CLI_SWITCH, &given.local, NULL, "only this node" }
/* clang-format on */

static const struct cli_option plain_options[] = { NAMESPACE_OPTION };
static const struct cli_option traffic_options[] = { TRAFFIC_OPTIONS,
                                                     LIST_PERIOD_OPTIONS(given.period) };
static const struct cli_option top_options[] = {
    TRAFFIC_OPTIONS,
    { 0, "once", CLI_SWITCH, &given.once, NULL, "print one table, also on a terminal" },
};

static int
run(struct invocation *in, const struct list_command *command)
{
    struct list_command by_tool = *command;
    struct listing l = given;
    int code;

    l.command = command;
    l.ask = &in->ask;
    l.operand = in->operands[0];
    if (l.by == UINT32_MAX)
        l.by = command->kind == LIST_STAT && l.ask->format != CLI_TABLE ? 1 : 0;
    if (l.by == BY_TOOL) {
        by_tool.columns = tool_columns;
        by_tool.column_count = GS_COUNT(tool_columns);
        by_tool.empty = "there were no calls of MCP tools yet";
        l.command = &by_tool;
    }
    if (command->kind == LIST_TOP && !l.once && l.ask->format <= CLI_WIDE && isatty(STDOUT_FILENO))
        return watch(&l);
    code = fetch_list(&l);
    if (code == CLI_GO_ON && !ask_print_json(l.ask)) {
        print_table(&l, SIZE_MAX);
        if (command->kind == LIST_STAT && count(&l) > 0)
            print_tokens(&l);
        if (l.by == BY_TOOL && command->kind == LIST_STAT)
            explain_other_tools(&l);
        if (command->kind != LIST_PLAIN)
            print_period(&l);
    }
    return code;
}

/* ---- the commands ---- */

static int
list_services(struct invocation *in)
{
    static const struct list_column columns[] = {
        { "SERVICE", "service" },
        { "NAMESPACE", "namespace" },
        { "PORT", "port" },
        { "PROTOCOL", "protocol" },
        { "HEALTHY", "healthy" },
        { "ENDPOINTS", "endpoints" },
        { "SUBSETS", "subsets", LIST_ITEMS },
        { "POLICY", "policy" },
    };
    static const struct list_command command = {
        "services", columns, GS_COUNT(columns),
        "there are no services: add some to the configuration of a node (services:)"
    };

    return run(in, &command);
}

const struct command cmd_services = {
    .name = "services",
    .summary = "list the services of the mesh",
    .help = "List the services of the mesh, with their endpoints, subsets and VirtualService.",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(plain_options),
    .run = list_services,
};

static int
list_endpoints(struct invocation *in)
{
    static const struct list_column columns[] = {
        { "SERVICE", "service" },
        { "NAMESPACE", "namespace" },
        { "PORT", "port" },
        { "SUBSETS", "subsets", LIST_ITEMS },
        { "ADDRESS", "address" },
        { "NODE", "node" },
        { "STATE", "state", LIST_STATE },
        { "ACTIVE", "active" },
        { "ZONE", "zone", LIST_TEXT, LIST_WIDE },
        { "EWMA", "ewma_ms", LIST_MS, LIST_WIDE },
        { "LABELS", "labels", LIST_ITEMS, LIST_WIDE },
        { "WEIGHT", "weight", LIST_TEXT, LIST_WIDE },
        { "DRAINED BY", "drained_by", LIST_TEXT, LIST_WIDE },
        { "MAINTENANCE", "maintenance", LIST_ITEMS, LIST_WIDE },
    };
    static const struct list_command command = {
        "endpoints", columns, GS_COUNT(columns),
        "there are no endpoints: add instances to the configuration of a node (services:)"
    };

    return run(in, &command);
}

const struct command cmd_endpoints = {
    .name = "endpoints",
    .summary = "list the instances of services, and their states",
    .help = "List the instances of services: their addresses, states and requests in flight. The\n"
            "state of an unhealthy instance includes the last failure of its health check.",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(plain_options),
    .run = list_endpoints,
};

static int
list_stat(struct invocation *in)
{
    static const struct list_column columns[] = {
        { "SERVICE", "service" },
        { "NAMESPACE", "namespace" },
        { "SUBSET", "subset" },
        { "VERSION", "version" },
        { "DIRECTION", "direction" },
        { "CALLER", "caller" },
        { "NODE", "node" },
        { "REQUESTS", "requests" },
        { "FAILED", "failed" },
        { "4XX", "client_errors" },
        { "CANCELLED", "cancelled" },
        { "SUCCESS", "success_rate", LIST_PERCENT },
        { "RPS", "rps", LIST_RATE },
        { "P50", "p50_ms", LIST_MS },
        { "P95", "p95_ms", LIST_MS },
        { "P99", "p99_ms", LIST_MS },
        { "CONNECTIONS", "connections" },
        { "OPEN", "open_connections" },
        { "RECEIVED", "received_bytes", LIST_BYTES },
        { "SENT", "sent_bytes", LIST_BYTES },
        { "DURATION", "connection_mean_ms", LIST_SPAN_MS },
        { "TOTAL P99", "total_p99_ms", LIST_MS, LIST_WIDE },
        { "PORT", "port", LIST_TEXT, LIST_WIDE },
        { "ACTIVE", "active", LIST_TEXT, LIST_WIDE },
        { "RETRIES", "retries", LIST_TEXT, LIST_WIDE },
        { "CODES", "codes", LIST_ITEMS, LIST_WIDE },
        { "FLAGS", "flags", LIST_ITEMS, LIST_WIDE },
        { "GRPC ERRORS", "grpc_errors", LIST_ITEMS, LIST_WIDE },
        { "CALLERS", "callers", LIST_ITEMS, LIST_WIDE },
    };
    static const struct list_command command = { "stat", columns, GS_COUNT(columns),
                                                 "there were no requests yet", LIST_STAT };

    return run(in, &command);
}

const struct command cmd_stat = {
    .name = "stat",
    .summary = "show requests, failures and latency",
    .help =
        "Show requests, failures and latency of each service and subset in the whole mesh.\n"
        "Latency ends with the response headers, TOTAL with the last byte. Counts are from the\n"
        "start of each process, the rest covers the last minute. The table adds up all nodes.\n"
        "With --since or --until, all figures cover that period, also across reloads and\n"
        "restarts. Nodes keep an hour in steps of 10 s, and a day in steps of 5 minutes.\n"
        "A process that is killed loses its last 10 s.\n"
        "CANCELLED: the caller gave up before any response. SUCCESS excludes these and failures.\n"
        "The direction \"target\" counts the attempts at each target of an external service.\n"
        "There, a 429 is no success either.\n"
        "TCP: a connection is a request once it has ended or failed, and its latency is the time\n"
        "to connect. RECEIVED is from clients. DURATION is the mean of the closed connections.\n"
        "Language models get a second table, with their tokens and the time to the first one.\n"
        "~ marks an estimate for responses without a final count. PARTIAL: streams that broke.\n"
        "--by tool lists calls of MCP tools, with the time until their results. TOOL ERRORS are\n"
        "the failures inside a 200 response: `isError`, or an error of JSON-RPC.\n"
        "With -o wide, json or yaml, the default is --by node.",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(traffic_options),
    .run = list_stat,
};

static const struct list_column edge_columns[] = {
    { "CALLER", "caller" },
    { "CALLER VERSION", "caller_version" },
    { "SERVICE", "service" },
    { "NAMESPACE", "namespace" },
    { "SUBSET", "subset" },
    { "VERSION", "version" },
    { "PROVIDER", "provider" },
    { "NODE", "node" },
    { "RPS", "rps", LIST_RATE },
    { "SUCCESS", "success_rate", LIST_PERCENT },
    { "ACTIVE", "active" },
    { "REQUESTS", "requests" },
    { "P50", "p50_ms", LIST_MS },
    { "P99", "p99_ms", LIST_MS },
    { "SECURED", "secured" },
    { "CONNECTIONS", "connections" },
    { "OPEN", "open_connections" },
    { "RECEIVED", "received_bytes", LIST_BYTES },
    { "SENT", "sent_bytes", LIST_BYTES },
    { "DURATION", "connection_mean_ms", LIST_SPAN_MS },
    { "TOTAL P99", "total_p99_ms", LIST_MS, LIST_WIDE },
    { "PORT", "port", LIST_TEXT, LIST_WIDE },
    { "RETRIES", "retries", LIST_TEXT, LIST_WIDE },
    { "CODES", "codes", LIST_ITEMS, LIST_WIDE },
    { "FLAGS", "flags", LIST_ITEMS, LIST_WIDE },
    { "GRPC ERRORS", "grpc_errors", LIST_ITEMS, LIST_WIDE },
    { "INPUT TOKENS", "input_tokens", LIST_TOKENS, LIST_WIDE },
    { "OUTPUT TOKENS", "output_tokens", LIST_TOKENS, LIST_WIDE },
    { "UNKNOWN", "usage_unknown", LIST_TEXT, LIST_WIDE },
    { "PARTIAL", "usage_partial", LIST_TEXT, LIST_WIDE },
    { "RELAYED TOKENS", "relayed_tokens", LIST_TEXT, LIST_WIDE },
    { "TOKENS", "tokens_by_model", LIST_ITEMS, LIST_WIDE },
};

static int
list_edges(struct invocation *in)
{
    static const struct list_command command = { "edges", edge_columns, GS_COUNT(edge_columns),
                                                 "there were no requests yet", LIST_EDGES };

    return run(in, &command);
}

const struct command cmd_edges = {
    .name = "edges",
    .summary = "show who calls which service",
    .help =
        "Show who calls which service in the whole mesh. Counts are from the start of each\n"
        "process, and the rest covers the last minute. With --since or --until, all figures cover\n"
        "that period. SECURED: no request crossed the network without TLS.\n"
        "UNKNOWN and PARTIAL: responses of models with no token count, or with an incomplete one.\n"
        "~ marks an estimate of the tokens that these responses have not reported.\n"
        "RELAYED TOKENS: the service has passed them on; they count at its own call to the model.",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(traffic_options),
    .run = list_edges,
};

static int
list_authz(struct invocation *in)
{
    static const struct list_column columns[] = {
        { "SERVICE", "service" },   { "NAMESPACE", "namespace" }, { "PORT", "port" },
        { "POLICY", "policy" },     { "RULE", "rule" },           { "RESULT", "result" },
        { "REQUESTS", "requests" }, { "CLIENT", "client" },
    };
    static const struct list_command command = { "authz", columns, GS_COUNT(columns),
                                                 "there are no rules and no decisions yet",
                                                 LIST_PLAIN };

    return run(in, &command);
}

const struct command cmd_authz = {
    .name = "authz",
    .summary = "show what each authorization rule allowed and denied",
    .help =
        "Show how many requests each rule of an AuthorizationPolicy has decided in the whole\n"
        "mesh, and which clients call without mutual TLS. The rule \"default\" counts requests\n"
        "that no rule matches. Counts are from the start of each node.",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(plain_options),
    .run = list_authz,
};

static int
list_top(struct invocation *in)
{
    static const struct list_command command = { "top", edge_columns, GS_COUNT(edge_columns),
                                                 "there were no requests yet", LIST_TOP };

    return run(in, &command);
}

const struct command cmd_top = {
    .name = "top",
    .summary = "watch the busiest callers and services",
    .help =
        "Show the busiest callers and services of the whole mesh in the last 10 to 20 seconds. On\n"
        "a terminal, the table is updated every second.",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(top_options),
    .run = list_top,
};

static int
list_members(struct invocation *in)
{
    static const struct list_column columns[] = {
        { "NAME", "name" },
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
    static const struct list_command command = { "members", columns, GS_COUNT(columns),
                                                 "there are no members" };

    return run(in, &command);
}

const struct command cmd_members = {
    .name = "members",
    .summary = "list the nodes of the mesh",
    .help =
        "List the nodes of the mesh, as this node sees them. A node that disappeared is dead. One\n"
        "that was stopped with gossamer leave has left.",
    .run = list_members,
};
