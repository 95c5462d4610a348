/* cost.c - `gossamer cost`, which prints what the mesh has spent on models, for example as a
 * table or as CSV. */
#include "mesh/cli/command.h"
#include "mesh/cli/list.h"
#include "mesh/cli/features/cost_run.h"

/* How many of the first columns hold names, such as the caller or the model. Rows can be grouped by
 * those columns. */
#define NAMES 9

static struct {
    const char *since, *until, *by, *caller, *service, *model, *user, *provider, *with_banned;
    /* The format may also be any value of enum cli_format. */
    enum { TABLE, CSV = CLI_YAML + 1 } format;
} given;
static const char *only_ns;

static const struct cli_option options[] = {
    { 0, "by", CLI_TEXT, &given.by, "NAMES",
      "run, or some of caller, service, provider, model, user, day, month" },
    { 0, "since", CLI_TEXT, &given.since, "TIME",
      "from the day of this time on: 7d, yesterday, 2026-01 or 2026-01-31" },
    { 0, "until", CLI_TEXT, &given.until, "TIME", "up to the end of this day or month" },
    { 0, "caller", CLI_TEXT, &given.caller, "NAME", "only this caller" },
    { 0, "service", CLI_TEXT, &given.service, "NAME", "only calls to this service" },
    { 0, "provider", CLI_TEXT, &given.provider, "NAME", "only calls to this target" },
    { 0, "model", CLI_TEXT, &given.model, "NAME", "only this model" },
    { 0, "user", CLI_TEXT, &given.user, "ID", "only this user" },
    { 0, "with-banned", CLI_TEXT, &given.with_banned, "NAMES",
      "also count these banned invites, or '*' for all" },
    CLI_NAMESPACE_OPTIONS(only_ns, "only calls to the services of this namespace"),
    { 'o', "output", CLI_VALUE, &given.format, "FORMAT", "table, wide, json, yaml or csv",
      CLI_WORDS("table|wide|json|yaml|csv") },
};

static const struct list_column columns[] = {
    { "RUN", "run", LIST_TEXT, LIST_IF_PRESENT },
    { "STARTED", "started", LIST_TEXT, LIST_IF_PRESENT },
    { "DAY", "day", LIST_TEXT, LIST_IF_PRESENT },
    { "MONTH", "month", LIST_TEXT, LIST_IF_PRESENT },
    { "CALLER", "caller", LIST_SERVICE, LIST_IF_PRESENT },
    { "SERVICE", "service", LIST_SERVICE, LIST_IF_PRESENT },
    { "PROVIDER", "provider", LIST_TEXT, LIST_IF_PRESENT },
    { "MODEL", "model", LIST_TEXT, LIST_IF_PRESENT },
    { "USER", "user", LIST_TEXT, LIST_IF_PRESENT },
    { "BANNED INVITE", "invite", LIST_TEXT, LIST_IF_PRESENT },
    { "CALLS", "calls" },
    { "INPUT", "input_tokens", LIST_TOKENS },
    { "CACHED", "cached_tokens" },
    { "OUTPUT", "output_tokens", LIST_TOKENS },
    { "COST", "cost", LIST_COST },
    { "UNPRICED", "unpriced_tokens", LIST_TEXT, LIST_WIDE },
};

/* Prints a field of CSV (RFC 4180). The name of a user comes from the calling application, and
 * could begin with "=", which a spreadsheet would run as a formula. So a field that looks like a
 * formula gets a leading apostrophe. */
static void
print_field(const char *text, bool is_first)
{
    bool is_formula = text[0] && strchr("=+-@", text[0]);
    bool is_quoted = is_formula || strpbrk(text, ",\"");
    const char *quote = is_quoted ? "\"" : "";

    (void)printf("%s%s%s", is_first ? "" : ",", quote, is_formula ? "'" : "");
    for (; *text; text++)
        (void)printf(*text == '"' ? "\"%c" : "%c", *text);
    (void)printf("%s", quote);
}

static void
print_csv(const struct tree *rows)
{
    for (size_t line = 0; rows->count > 0 && line <= rows->count; line++) {
        const struct tree *row = rows->items[line > 0 ? line - 1 : 0];

        for (size_t i = 0; i < row->count; i++) {
            if (line == 0)
                print_field(row->pairs[i].key.ptr, i == 0);
            else
                print_field(row->pairs[i].value->text.ptr ?: "", i == 0);
        }
        (void)printf("\n");
    }
}

/* The last line has the sums, with the word "total" in the first column. */
static void
print_table(struct ask *a, const struct tree *rows)
{
    struct tree **all = gs_arena_alloc(&a->arena, (rows->count + 1) * sizeof(*all));
    struct tree total = *tree_find(a->root, "total");
    struct tree label = { .kind = TREE_SCALAR, .text = GS_SLICE("total") };
    struct tree_pair *pairs = gs_arena_alloc(&a->arena, (total.count + 1) * sizeof(*pairs));
    size_t first = 0;

    while (first + 1 < NAMES && !tree_find(rows->items[0], columns[first].key))
        first++;
    total.pairs = memcpy(pairs, total.pairs, total.count * sizeof(*pairs));
    pairs[total.count++] =
        (struct tree_pair){ .key = gs_slice_str(columns[first].key), .value = &label };
    memcpy(all, rows->items, rows->count * sizeof(*all));
    all[rows->count] = &total;
    (void)printf("from %s to %s (UTC)\n", tree_text(a->root, "since"), tree_text(a->root, "until"));
    list_print(columns, GS_COUNT(columns), all, rows->count + 1, a->format);
}

/* Sets given.service to the node's filter: "NAME", "NS/NAME", or "NS/" for a whole namespace. */
static int
choose_service(struct ask *a, const char *operand)
{
    int code = CLI_GO_ON;

    if (operand && given.service)
        return cli_refuse_both("cost", "--service", "a service as an argument");
    if (operand) {
        given.service = operand;
        code = ask_service_name(a, &given.service, &only_ns);
    }
    if (only_ns && !strchr(given.service ?: "", '/'))
        given.service = gs_arena_printf(&a->arena, "%s/%s", only_ns, given.service ?: "");
    return code;
}

static int
show(struct invocation *in)
{
    struct ask *a = &in->ask;
    const char *path = "/api/v1/cost";
    const struct tree *rows, *banned, *unknown;
    int code;

    a->format = given.format == CSV ? CLI_TABLE : (enum cli_format)given.format;
    if ((code = choose_service(a, in->operands[0])) != CLI_GO_ON)
        return code;
    given.caller = ask_caller(a, given.caller);
    given.since = list_time_for_node(a, given.since);
    given.until = list_time_for_node(a, given.until);
    for (const struct cli_option *o = options; o < options + GS_COUNT(options); o++) {
        if (o->kind == CLI_TEXT && o->out != &only_ns)
            path = ask_param(a, path, o->name, *(const char **)o->out);
    }
    if ((code = ask_node(a, "GET", path, GS_SLICE_NONE, 6 * ASK_MS)) != CLI_GO_ON ||
        ask_print_json(a))
        return code;
    list_use_currency(a->root);
    rows = tree_list(a->root, "cost");
    banned = tree_list(a->root, "banned");
    unknown = tree_list(a->root, "unknown");
    if (rows->count == 0 && tree_find(a->root, "has_more"))
        (void)fprintf(stderr,
                      "no run matches from %s to %s; a call belongs to a run if it has the header "
                      "traceparent, or comes from gossamer exec\n",
                      tree_text(a->root, "since"), tree_text(a->root, "until"));
    else if (rows->count + banned->count + unknown->count == 0)
        (void)fprintf(stderr, "there are no %s from %s to %s; %s\n",
                      given.caller || given.service || given.provider || given.model || given.user
                          ? "calls with these names"
                          : "calls to models",
                      tree_text(a->root, "since"), tree_text(a->root, "until"),
                      in->count > 0 ? "for the calls that a service has made, use --caller"
                                    : "--since takes an earlier day");
    else if (given.format == CSV)
        print_csv(rows);
    else if (rows->count > 0)
        print_table(a, rows);
    if (banned->count > 0 && given.format != CSV) {
        (void)printf("\n");
        list_print(columns, GS_COUNT(columns), banned->items, banned->count, a->format);
    }
    (void)fflush(stdout);
    if (banned->count > 0)
        (void)fprintf(
            stderr, "banned invites are not in the total; if you trust one, add --with-banned %s\n",
            tree_text(banned->items[0], "invite"));
    for (size_t i = 0; i < unknown->count; i++)
        (void)fprintf(stderr, "the total may lack calls whose usage is unknown: %s (%s)\n",
                      tree_text(unknown->items[i], "request"),
                      tree_text(unknown->items[i], "calls"));
    GS_VEC_EACH_POINTER(const struct tree, row, tree_list(a->root, "tiers")) {
        (void)fprintf(stderr,
                      "the total has the standard price for calls with a surcharge or at another "
                      "tier: %s, %s (%s)\n",
                      tree_text(row, "model"), tree_text(row, "tier"), tree_text(row, "calls"));
    }
    if (tree_is(a->root, "has_more", "true"))
        (void)fprintf(stderr, "these are the %zu dearest runs, and the total is theirs\n",
                      rows->count);
    if (given.user && tree_is(a->root, "has_other_users", "true"))
        (void)fprintf(stderr, "further calls of this user may be among the (others) of --by user, "
                              "on days for which a node has no journal\n");
    command_run_print_extent(a, a->root);
    list_print_missing(a->root);
    if (tree_text(a->root, "disk_error"))
        (void)fprintf(stderr, "days may be missing: %s\n", tree_text(a->root, "disk_error"));
    return code;
}

const struct command cmd_cost = {
    .name = "cost",
    .summary = "show what agents, models and users have cost",
    .help =
        "Show the tokens and the money that the whole mesh has spent on models. The default is\n"
        "this month, and the last 13 months are kept. Days are in UTC.\n\n"
        "The prices are those of the Pricing objects at the time of each call. ~ marks an\n"
        "estimate; -o csv has the estimated part by itself. INPUT includes CACHED. The\n"
        "default of --by is caller. SERVICE is the one that was called, as for --service.\n\n"
        "--by run lists the dearest runs of the last 35 days, and `gossamer why RUN` shows one.\n"
        "Before those days, each node has only its 100 largest users, and the rest are (others).",
    .example = "gossamer cost llm --by model --since 7d",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(options),
    .shared = CLI_ONLY_SOCKET,
    .run = show,
};
