/* change.c - sends a change of the policy to the node, and prints its result. The result is data,
 * so it goes to standard output. Warnings, and the nodes that did not confirm, go to standard
 * error. */
#include "mesh/cli/change.h"

#include <gossamer/limits/policy.h>

#include "mesh/model/config/diff.h"

#define WAIT_MS 10000
/* The timeout of the request is the time for which the node waits for other nodes to confirm the
 * change, plus this margin for a slow disk or a busy node. */
#define RESPONSE_MS 10000
#define BYTES_PER_MS 200 /* a slow node checks at least this much of the files */

/* Prints how a dry run would change the object o of the response, if the node has sent that. */
static void
print_difference(const struct tree *o)
{
    GS_BUF_LOCAL(before, TREE_RESPONSE_MAX);
    GS_BUF_LOCAL(after, TREE_RESPONSE_MAX);
    GS_BUF_LOCAL(out, TREE_RESPONSE_MAX);

    if (tree_find(o, "before"))
        cli_put_yaml(&before, tree_find(o, "before"));
    if (tree_find(o, "after"))
        cli_put_yaml(&after, tree_find(o, "after"));
    diff_lines(gs_buf_slice(&before), gs_buf_slice(&after), &out);
    if (tree_find(o, "difference_left_out"))
        (void)printf("  (the difference is not shown, because the change is too large)\n");
    if (out.len > 0)
        cli_print(gs_buf_slice(&out));
}

static void
print_objects(struct change *c, const char *list_name)
{
    const struct tree *list = tree_list(c->ask->root, list_name);

    GS_VEC_EACH_POINTER(const struct tree, o, list) {
        const char *version = tree_text(o, "version");
        const char *why = tree_text(o, "why");
        const char *state = tree_text_or(o, "state", list_name);
        bool would = c->dry_run && strcmp(state, "unchanged") != 0;

        if (tree_is(o, "kind", "RolloutDecision")) {
            if (c->decision)
                (void)printf("the rollout %s %s\n", would ? "would be" : "is", c->decision);
            continue;
        }
        /* A skipped file that is not a manifest has no kind. */
        if (!tree_text_or(o, "kind", "")[0]) {
            (void)printf("%s: %s\n", tree_text_or(o, "file", "-"), state);
            continue;
        }
        if (c->ask->format != CLI_WIDE)
            version = ask_short_version(&c->ask->arena, version);
        cli_printf("%s %s/%s: %s%s", tree_text_or(o, "kind", "?"),
                   tree_text_or(o, "namespace", "-"), tree_text_or(o, "name", "?"),
                   would ? "would be " : "", state);
        if (version)
            cli_printf(", version %s", version);
        if (why)
            cli_printf(": %s", why);
        cli_printf("\n");
        print_difference(o);
    }
}

static const char *
preview_verdict(const struct tree *preview)
{
    if (tree_is(preview, "result", "denied"))
        return "some would be denied";
    if (tree_is(preview, "result", "unknown"))
        return "cannot tell for some";
    return tree_list(preview, "calls")->count > 0 ? "none would be denied" : "none is affected";
}

/* The warnings have the details of a preview. This line shows what it was based on, because a
 * preview of no calls warns of nothing either. */
static void
print_preview(const struct tree *preview)
{
    const struct tree *tested = tree_find(preview, "tested");
    double calls = tree_number(tested, "calls");

    if (preview)
        cli_printf("tested against %.0f call%s since %s, and %.0f open: %s\n", calls,
                   calls == 1 ? "" : "s", tree_text_or(preview, "since", "?"),
                   tree_number(tested, "open"), preview_verdict(preview));
}

static void
print_result(struct change *c)
{
    const struct tree *root = c->ask->root;

    if (c->heading)
        cli_printf("%s\n", c->heading);
    print_objects(c, "applied");
    print_objects(c, "deleted");
    print_objects(c, "skipped");
    if (tree_list(root, "applied")->count + tree_list(root, "deleted")->count == 0)
        (void)printf("nothing to change%s\n", c->heading ? " in the policy" : "");
    print_preview(tree_find(root, "preview"));
    if (c->dry_run)
        (void)printf("dry run: nothing was changed\n");
    else if (tree_number(root, "asked") > 0)
        (void)printf("confirmed by %.0f of %.0f nodes in %.0f ms\n", tree_number(root, "confirmed"),
                     tree_number(root, "asked"), tree_number(root, "ms"));
    (void)fflush(stdout);
    for (size_t i = 0; i < tree_list(root, "applied")->count; i++)
        (void)ask_print_findings(tree_list(root, "applied")->items[i], "warnings", stderr);
    (void)ask_print_findings(root, "warnings", stderr);
    (void)ask_print_findings(root, "notes", stdout);
}

/* Reports the nodes that have not confirmed the change in time, and returns the exit code. With
 * --no-wait, those are no error. */
static int
check_unconfirmed(const struct change *c)
{
    const struct tree *list = tree_list(c->ask->root, "unconfirmed");

    if (c->no_wait || list->count == 0)
        return CLI_GOOD;
    for (size_t i = 0; i < list->count; i++)
        (void)cli_fail(CLI_TIMEOUT, NULL, "node %s has not confirmed: it %s",
                       tree_text_or(list->items[i], "node", "?"),
                       tree_text_or(list->items[i], "why", "?"));
    return cli_fail(CLI_TIMEOUT, "gossamer members", "the change is saved, and reaches them later");
}

int
change_request(struct change *c, const char *method, const char *path, struct gs_slice body)
{
    uint64_t wait_ms = c->timeout_ms > 0 ? c->timeout_ms : WAIT_MS;
    char wait[32];
    int code;

    if (c->no_wait && c->timeout_ms > 0)
        return cli_fail(CLI_USAGE, NULL, "--timeout cannot be combined with --no-wait");
    if (c->no_wait)
        wait_ms = 0;
    (void)snprintf(wait, sizeof(wait), "%llums", (unsigned long long)wait_ms);
    path = ask_param(c->ask, path, "wait", wait);
    path = ask_param(c->ask, path, "if_version", c->if_version);
    path = ask_param(c->ask, path, "force", c->force ? "true" : NULL);
    path = ask_param(c->ask, path, "dry_run", c->dry_run ? "true" : NULL);
    code = ask_node(c->ask, method, path, body, wait_ms + RESPONSE_MS + body.len / BYTES_PER_MS);
    if (code != CLI_GO_ON)
        return code;
    if (!ask_print_json(c->ask))
        print_result(c);
    return check_unconfirmed(c);
}
