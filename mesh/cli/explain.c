/* explain.c - `gossamer explain` shows where a request would go, and why. The node makes the
 * prediction (mesh/node/api/explain.c), and this file prints its steps, backends and responses. */
#include "mesh/cli/command.h"
#include "mesh/cli/list.h"

static void
print_endpoints(const struct tree *backend)
{
    const struct tree *used = tree_list(backend, "endpoints"),
                      *unused = tree_list(backend, "unused");

    GS_VEC_EACH_POINTER(const struct tree, e, used) {
        cli_printf("           %s  node %s  %s", tree_text_or(e, "address", "?"),
                   tree_text_or(e, "node", "?"), tree_text_or(e, "state", "?"));
        if (tree_text(e, "why"))
            cli_printf(": %s", tree_text(e, "why"));
        if (tree_text(e, "cooling_s"))
            cli_printf(", cooling for some credentials for another %s s",
                       tree_text(e, "cooling_s"));
        if (tree_text(e, "percent")) /* the field exists only if the weights differ */
            cli_printf("  weight %.0f: %.1f %%", tree_number(e, "weight"),
                       tree_number(e, "percent"));
        cli_printf("\n");
    }
    if (tree_is(backend, "panic", "true"))
        cli_printf("           none is healthy: requests go to unhealthy ones\n");
    GS_VEC_EACH_POINTER(const struct tree, e, unused) {
        cli_printf("           %s  node %s  %s, not used: %s\n", tree_text_or(e, "address", "?"),
                   tree_text_or(e, "node", "?"), tree_text_or(e, "state", "?"),
                   tree_text_or(e, "why", "?"));
    }
}

static void
print_limits(const struct tree *limits)
{
    cli_printf("           at most");
    for (size_t i = 0; i < limits->count; i++)
        cli_printf("%s %s %s", i > 0 ? "," : "", limits->pairs[i].value->text.ptr,
                   limits->pairs[i].key.ptr);
    cli_printf(" at once\n");
}

static void
print_changes(const struct tree *of, const char *key, const char *label)
{
    const struct tree *list = tree_list(of, key);

    for (size_t i = 0; i < list->count; i++)
        cli_printf("%-8s %s\n", label, list->items[i]->text.ptr);
}

static void
print_backends(const struct tree *list)
{
    GS_VEC_EACH_POINTER(const struct tree, b, list) {
        const char *service = tree_text(b, "service"), *problem = tree_text(b, "problem");
        const char *subset = tree_text_or(b, "subset", "");

        cli_printf("backend  %5.1f %%  ", tree_number(b, "percent"));
        if (service)
            cli_printf("%s.%s", service, tree_text_or(b, "namespace", "?"));
        else
            cli_printf("%s", tree_text_or(b, "host", "?"));
        if (subset[0])
            cli_printf(" subset %s", subset);
        if (problem)
            cli_printf(": %s", problem);
        cli_printf("\n");
        if (tree_find(b, "limits") && tree_find(b, "limits")->count > 0)
            print_limits(tree_find(b, "limits"));
        print_changes(b, "changes", "");
        print_changes(b, "traffic", "          ");
        print_endpoints(b);
    }
}

static void
print_retries(const struct tree *retries)
{
    const char *timeout = tree_text(retries, "attempt_timeout_ms");

    if (tree_number(retries, "attempts") == 0) {
        cli_printf("retries  none\n");
        return;
    }
    cli_printf("retries  %s, on %s", tree_text_or(retries, "attempts", "?"),
               tree_text_or(retries, "on", "?"));
    if (timeout)
        cli_printf(", %s ms for each attempt", timeout);
    cli_printf("\n");
}

static void
print_text(const struct tree *root)
{
    const struct tree *steps = tree_list(root, "explain"), *answers = tree_list(root, "answers");
    const struct tree *route = tree_find(root, "route");
    const struct tree *rule = route ? tree_find(route, "rule") : NULL;

    list_print_missing(root);
    for (size_t i = 0; i < steps->count; i++)
        cli_printf("%-8s %s\n", tree_text_or(steps->items[i], "step", ""),
                   tree_text_or(steps->items[i], "text", ""));
    if (tree_text(rule, "timeout_ms"))
        cli_printf("timeout  %s ms\n", tree_text(rule, "timeout_ms"));
    if (rule && tree_find(rule, "retries"))
        print_retries(tree_find(rule, "retries"));
    if (rule)
        print_changes(rule, "changes", "change");
    if (tree_text(rule, "rollout"))
        cli_printf("rollout  sets these weights: gossamer rollout status\n");
    print_backends(tree_list(rule ? rule : route, "backends"));
    GS_VEC_EACH_POINTER(const struct tree, a, answers) {
        cli_printf("response %5.1f %%  ", tree_number(a, "percent"));
        if (tree_text(a, "status"))
            cli_printf("%s %s%s%s\n", tree_text(a, "status"), tree_text_or(a, "flag", ""),
                       tree_text_or(a, "flag", "")[0] ? ": " : "", tree_text_or(a, "why", ""));
        else
            cli_printf("the response of the service\n");
    }
}

static struct {
    struct cli_texts headers;
    const char *from, *sni;
} given;

static const struct cli_option options[] = {
    { 0, "from", CLI_TEXT, &given.from, "[NS/]SERVICE", "the caller (this node)" },
    { 'H', "header", CLI_TEXTS, &given.headers, "'NAME: VALUE'", "a header of the request" },
    { 0, "sni", CLI_TEXT, &given.sni, "NAME", "the server name of a TLS connection" },
};

static int
explain(struct invocation *in)
{
    struct ask *a = &in->ask;
    const char *path = ask_param(a, "/api/v1/explain", "method", in->operands[0]);
    int code;

    path = ask_param(a, path, "url", in->operands[1]);
    path = ask_param(a, path, "from", given.from);
    path = ask_param(a, path, "sni", given.sni);
    for (size_t i = 0; i < given.headers.count; i++)
        path = ask_param(a, path, "header", given.headers.items[i]);
    code = ask_get(a, path);
    if (code == CLI_GO_ON && !ask_print_json(a))
        print_text(a->root);
    return code;
}

const struct command cmd_explain = {
    .name = "explain",
    .summary = "show where a request would go, and why",
    .help = "Show where a request would go: the service, the rule that matches, the subsets and\n"
            "their shares, and the response. No request is sent.\n\n"
            "For a TCP connection: gossamer explain CONNECT tcp://db:5432",
    .example = "gossamer explain GET http://web/cart -H 'x-tester: yes'",
    .operands = { "METHOD URL", 2, 2 },
    CLI_OPTIONS(options),
    .run = explain,
};
