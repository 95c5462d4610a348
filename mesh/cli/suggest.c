/* suggest.c - `gossamer authz suggest` prints the least policy that allows the calls that were
 * seen. The node writes it (suggest.c). */
#include <unistd.h>

#include "mesh/cli/command.h"
#include "mesh/cli/list.h"

#define COMMENT_WIDTH 96

static const char *only_ns;
static struct list_period period;

static const struct cli_option options[] = {
    CLI_NAMESPACE_OPTIONS(only_ns, "only the services of this namespace"),
    { 0, "since", CLI_TEXT, &period.since, "TIME",
      "only the calls from this time on, such as 2h (default: a day)" },
};

/* Prints the notes as comments of YAML, so they are wrapped whatever the output is. */
static void
print_notes(const struct tree *notes, FILE *to)
{
    GS_VEC_EACH_POINTER(const struct tree, note, notes) {
        for (struct gs_slice rest = note->text; rest.len > 0;) {
            struct gs_slice line = gs_slice_head(rest, GS_MIN(rest.len, COMMENT_WIDTH));

            if (line.len < rest.len && gs_slice_rfind(line, ' ') > 0)
                line.len = (size_t)gs_slice_rfind(line, ' ');
            /* A note may quote another node. YAML has several line ends, also beyond ASCII, and
             * what followed one would be applied as policy. */
            line = gs_slice_printable(line);
            (void)fprintf(to, "# %s%.*s\n", rest.ptr == note->text.ptr ? "" : "  ",
                          GS_SLICE_FMT(line));
            rest = gs_slice_from(rest, line.len);
            if (rest.len > 0 && (rest.ptr[0] == ' ' || gs_slice_printable(rest).len == 0))
                rest = gs_slice_from(rest, 1);
        }
    }
}

/* Does a note name a service that exists, but gets no policy? */
static bool
leaves_open(const struct tree *notes)
{
    return GS_ANY(i, notes->count, gs_slice_starts(notes->items[i]->text, GS_SLICE("Left open")));
}

static int
suggest(struct invocation *in)
{
    struct ask *a = &in->ask;
    const char *service = in->operands[0];
    int code = service ? ask_service_name(a, &service, &only_ns) : CLI_GO_ON;

    if (code == CLI_GO_ON)
        code = list_get(a, list_period_path(a, "/api/v1/authz/suggest", &period), service, only_ns);
    /* The policy is YAML already, and `apply` could not read the whole response. */
    if (code != CLI_GO_ON || (a->format != CLI_YAML && ask_print_json(a)))
        return code;
    if (tree_number(a->root, "objects") == 0) {
        print_notes(tree_list(a->root, "notes"), stderr);
        if (leaves_open(tree_list(a->root, "notes")))
            return cli_fail(CLI_REFUSED, "gossamer check shows the nodes that do not respond",
                            "no policy is suggested, for the reasons above");
        return cli_fail(CLI_REFUSED, "gossamer services", "there is no %s to suggest a policy for",
                        service ? "such service" : "service");
    }
    print_notes(tree_list(a->root, "notes"), stdout);
    (void)fputs(tree_text_or(a->root, "suggestion", ""), stdout);
    /* In a pipe to `apply`, nobody would read the comments. */
    (void)fflush(stdout); /* both may go to one file */
    if (!isatty(STDOUT_FILENO))
        print_notes(tree_list(a->root, "notes"), stderr);
    return CLI_GOOD;
}

const struct command cmd_suggest = {
    .name = "authz suggest",
    .summary = "print the least policy that allows the calls that were seen",
    .help = "Print one AuthorizationPolicy for each service, which allows only the calls of the\n"
            "last day and those that are open: by caller, port, HTTP method and MCP tool. The\n"
            "policies are dry runs, so applying them denies nothing. Comments name the period,\n"
            "the services that stay open, what each rule allows beyond the calls, and the callers\n"
            "that could not be identified or that have started before the period.\n\n"
            "Each namespace ends with a default deny, unless one of its services stays open. No\n"
            "rule names a single machine or address. "
            "Calls that were refused are not allowed, and\n"
            "neither is anything that a present ALLOW policy keeps closed.",
    .example = "gossamer authz suggest -n shop > policy.yaml",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(options),
    .run = suggest,
};
