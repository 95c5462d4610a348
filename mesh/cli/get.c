/* get.c - `gossamer get` prints policy objects as a table, or as manifests that `apply` accepts. It
 * also lists the versions of one object. */
#include "mesh/cli/command.h"
#include "mesh/cli/list.h"

static const struct list_column columns[] = {
    { "KIND", "kind" },
    { "NAMESPACE", "namespace", LIST_TEXT, LIST_IF_NOT_DEFAULT },
    { "NAME", "name" },
    { "STATE", "state" },
    { "VERSION", "version", LIST_VERSION },
    { "AGE", "created_ms", LIST_AGE_MS },
    { "HOSTS", "hosts", LIST_ITEMS },
    { "SUMMARY", "says", LIST_TEXT, LIST_IF_ANY },
    { "ACTIVE", "active_version", LIST_VERSION, LIST_WIDE },
    { "WHY", "why", LIST_TEXT, LIST_IF_ANY },
};

static const struct list_column history_columns[] = {
    { "VERSION", "version", LIST_VERSION },
    { "STATE", "state" },
    { "WRITTEN", "written_ms", LIST_AGE_MS },
    { "BY", "writer" },
    { "CONFLICT", "conflict" },
    { "WEIGHTS", "weights" },
};

struct get {
    struct ask *ask;
    const char *ns, *version; /* version: NULL is the current one */
    bool all, history;
    const char *kind, *name; /* NULL: any */
};

static int
get_one(struct get *g)
{
    const char *path = ask_object(g->ask, g->kind, g->ns, g->name);

    path = ask_param(g->ask, path, "version", g->version);
    path = ask_param(g->ask, path, "history", g->history ? "true" : NULL);
    return ask_get(g->ask, path);
}

static int
get_list(struct get *g)
{
    bool json = g->ask->format == CLI_JSON || g->ask->format == CLI_YAML;
    const char *path = ask_param(g->ask, "/api/v1/objects", "kind", g->kind);
    const char *ns = g->ns ?: "-";

    path = ask_param(g->ask, path, "namespace", g->all ? NULL : ns);
    path = ask_param(g->ask, path, "manifests", json ? "true" : NULL);
    return ask_get(g->ask, path);
}

/* Prints all objects of the response, or only the one that the user has named. */
static void
print_table(struct get *g)
{
    const struct tree *list = tree_list(g->ask->root, "objects");
    struct tree *const *rows = list->items;
    size_t count = list->count;

    for (size_t i = 0; g->name && i < list->count; i++) {
        if (tree_is(list->items[i], "name", g->name)) {
            rows = &list->items[i];
            count = 1;
        }
    }
    if (count > 0)
        list_print(columns, GS_COUNT(columns), rows, count, g->ask->format);
    else
        (void)fprintf(stderr, "there are no objects%s\n",
                      g->all ? ""
                             : cli_hint(&g->ask->arena, " in this namespace: "
                                                        "gossamer get -A lists all namespaces"));
}

/* Warns if a version of this object has lost against a concurrent edit, because an operator's
 * change may then be gone. */
static int
warn_of_conflicts(struct get *g)
{
    const struct tree *list;
    const char *plural;
    size_t count = 0;
    int code;

    g->history = true;
    code = get_one(g);
    if (code != CLI_GO_ON)
        return code;
    list = tree_list(g->ask->root, "history");
    for (size_t i = 0; i < list->count; i++)
        count += tree_is(list->items[i], "conflict", "true");
    plural = count == 1 ? "" : "s";
    if (count > 0)
        (void)fprintf(stderr,
                      "%zu version%s lost against another one written at the same time: see "
                      "--history, and gossamer rollback %s %s%s%s --to VERSION\n",
                      count, plural, g->kind, g->name, g->ns ? " -n " : "", g->ns ? g->ns : "");
    return CLI_GO_ON;
}

static int
get(struct get *g)
{
    /* A named object is fetched by itself first, so that an unknown name is an error. */
    int code = g->name ? get_one(g) : get_list(g);

    if (code != CLI_GO_ON || ask_print_json(g->ask))
        return code;
    if (g->history) {
        const struct tree *list = tree_list(g->ask->root, "history");

        list_print(history_columns, GS_COUNT(history_columns), list->items, list->count,
                   g->ask->format);
        return code;
    }
    if (g->name)
        code = get_list(g);
    if (code != CLI_GO_ON)
        return code;
    print_table(g);
    return g->name ? warn_of_conflicts(g) : code;
}

static struct get given;

static const struct cli_option options[] = {
    { 'n', "namespace", CLI_TEXT, &given.ns, "NS", "namespace (default: that of the node)" },
    { 'A', "all-namespaces", CLI_SWITCH, &given.all, NULL, "all namespaces" },
    { 0, "history", CLI_SWITCH, &given.history, NULL, "the versions of an object" },
    { 0, "version", CLI_TEXT, &given.version, "V", "this version, with -o yaml" },
};

static int
run(struct invocation *in)
{
    struct get *g = &given;

    g->ask = &in->ask;
    g->kind = in->operands[0];
    g->name = g->kind ? in->operands[1] : NULL;
    if (g->all && (g->ns || g->name))
        return cli_fail(CLI_USAGE, "gossamer get KIND NAME -n NS",
                        "get: -A cannot be combined with -n or a name");
    if ((g->history || g->version) && !g->name)
        return cli_fail(CLI_USAGE, "gossamer get KIND NAME --history",
                        "get: only a single object has versions");
    if (g->history && g->version)
        return cli_refuse_both("get", "--history", "--version");
    if (g->version && g->ask->format != CLI_JSON)
        g->ask->format = CLI_YAML;
    return get(g);
}

const struct command cmd_get = {
    .name = "get",
    .summary = "list the routing policy",
    .help = "List the objects of the routing policy. With -o yaml or -o json they are manifests\n"
            "for gossamer apply. A Note is a text that all nodes store. It has no effect on\n"
            "requests.\n\n"
            "States: active; inactive (valid, but it has no effect now); pending (it waits for\n"
            "another object); rejected (this node cannot use it). WHY has the reason.",
    .example = "gossamer get virtualservice web -o yaml",
    .operands = { "[KIND [NAME]]", 0, 2 },
    CLI_OPTIONS(options),
    .run = run,
    .put_help = cli_put_kinds,
};
