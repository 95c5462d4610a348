/* budgets.c - `gossamer budgets`, which shows the usage of budgets and resets it through the routes
 * of api.c. */
#include "mesh/cli/command.h"
#include "mesh/cli/list.h"

static const char *only_ns, *only_value;

static const struct cli_option options[] = {
    CLI_NAMESPACE_OPTIONS(only_ns, "only this namespace"),
    { 0, "value", CLI_TEXT, &only_value, "VALUE",
      "show this user or run instead of the largest ones" },
};

static int
show(struct invocation *in)
{
    static const struct list_column columns[] = {
        { "SERVICE", "service", LIST_SERVICE },
        { "POLICY", "policy", LIST_TEXT, LIST_WIDE },
        { "LIMIT", "limit" },
        { "CALLER", "caller", LIST_SERVICE },
        { "VALUE", "value", LIST_TEXT, LIST_IF_PRESENT },
        { "USED", "used", LIST_AMOUNT },
        { "ALLOWED", "allowed", LIST_AMOUNT },
        { "UNIT", "unit" },
        { "ESTIMATED", "estimated", LIST_AMOUNT, LIST_IF_ANY },
        { "WITHOUT RUN", "without_run", LIST_SHARE, LIST_IF_PRESENT },
        { "REFUSED", "refused" },
        { "RESET IN", "reset", LIST_UNTIL },
    };
    struct ask *a = &in->ask;
    int code = list_fetch(a, ask_param(a, "/api/v1/limits", "value", only_value), "limits",
                          in->operands[0], only_ns);
    const struct tree *rows = tree_list(a->root, "limits");

    if (code != CLI_GO_ON || ask_print_json(a))
        return code;
    if (rows->count > 0)
        list_print(columns, GS_COUNT(columns), rows->items, rows->count, a->format);
    else
        (void)fprintf(
            stderr,
            "there are no budgets: apply a RateLimit with scope: mesh; rates are not listed\n");
    if (rows->count == 0)
        list_print_filter(only_ns);
    list_print_missing(a->root);
    return code;
}

static void
print_cleared(struct ask *a, const struct tree *row, const char *service)
{
    bool is_money = tree_is(row, "unit", "cost");

    list_use_currency(a->root);
    cli_printf("%s of %s for %s: cleared %s %s\n", tree_text(row, "limit"), service,
               tree_text_or(row, "value", tree_text(row, "caller")),
               is_money ? "a cost of" : tree_text(row, "used"),
               is_money ? list_money_text(&a->arena, tree_number(row, "used"))
                        : tree_text(row, "unit"));
}

static int
reset(struct invocation *in)
{
    const char *service = in->operands[0], *ns = only_ns, *path;
    struct ask *a = &in->ask;
    int code = ask_service_name(a, &service, &ns);
    const struct tree *list;

    path = ask_param(a, ask_param(a, "/api/v1/limits/reset", "service", service), "namespace", ns);
    path = ask_param(a, ask_param(a, path, "limit", in->operands[1]), "caller", in->operands[2]);
    if (code == CLI_GO_ON)
        code = ask_node(a, "POST", path, GS_SLICE_NONE, ASK_MS);
    if (code != CLI_GO_ON)
        return code;
    list = tree_list(a->root, "missing");
    if (!ask_print_json(a)) {
        const struct tree *rows = tree_list(a->root, "reset");

        for (size_t i = 0; i < rows->count; i++)
            print_cleared(a, rows->items[i], service);
        (void)printf("confirmed by %.0f of %.0f nodes\n",
                     tree_number(a->root, "asked") - (double)list->count,
                     tree_number(a->root, "asked"));
    }
    if (list->count == 0)
        return CLI_GOOD;
    (void)fflush(stdout);
    list_print_missing(a->root);
    return cli_fail(CLI_TIMEOUT, "gossamer members", "the reset reaches these nodes later");
}

static const struct command reset_command = {
    .name = "budgets reset",
    .summary = "clear the usage of a budget on all nodes",
    .help = "Clear the usage of a budget on all nodes, for one caller or for all. LIMIT is the\n"
            "name of the budget. Its window still ends at the same time.\n\n"
            "For a budget per user, CALLER may be that user. Otherwise this clears the largest\n"
            "users, and all who have used half of their allowance.",
    .example = "gossamer budgets reset llm each-agent triage",
    .operands = { "SERVICE[.NS] LIMIT [CALLER]", 2, 3 },
    .options = options,
    .option_count = 1,
    .run = reset,
};

const struct command cmd_budgets = {
    .name = "budgets",
    .alias = "limits",
    .summary = "show how much of each budget is used, or reset it",
    .help = "Show how much of each budget the whole mesh has used, by caller. A budget is a\n"
            "RateLimit with scope: mesh. USED includes what is reserved for requests in flight,\n"
            "and what is ESTIMATED for responses without a count. A budget per user lists\n"
            "its largest ones.\n\n"
            "gossamer budgets reset SERVICE LIMIT [CALLER] clears the usage.\n"
            "gossamer limits is another name for this command.",
    .example = "gossamer budgets llm",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(options),
    .run = show,
    .commands = CLI_COMMANDS(&reset_command),
};
