/* identity.c - `gossamer node identity` prints the node's id, the state of its mesh key, and its
 * certificates. With the operand `bundle`, it prints the trusted roots as PEM instead. */
#include <gossamer/base/clock.h>

#include "mesh/cli/command.h"
#include "mesh/cli/list.h"

static const char *
expiry_text(struct gs_arena *arena, double not_after_s)
{
    double left_s = not_after_s - (double)gs_clock_wall_ms() / 1000;

    if (not_after_s <= 0)
        return "never";
    return left_s > 0 ? gs_arena_printf(arena, "in %s", list_age_text(arena, left_s))
                      : gs_arena_printf(arena, "%s ago", list_age_text(arena, -left_s));
}

static void
print_certificates(struct gs_arena *arena, const struct tree *list)
{
    static const char *const headers[] = { "CERTIFICATE", "NAME", "EXPIRES" };
    struct cli_table table;
    GS_BUF_LOCAL(out, 16u << 20);

    cli_table_init(&table, headers, GS_COUNT(headers));
    GS_VEC_EACH_POINTER(const struct tree, c, list) {
        const char *cells[] = { tree_text(c, "use"), tree_text(c, "name"),
                                expiry_text(arena, tree_number(c, "not_after")) };

        cli_table_row(&table, cells);
    }
    gs_buf_put_str(&out, "\n");
    cli_table_render(&table, cli_colour(stdout), &out);
    cli_print(gs_buf_slice(&out));
    cli_table_fini(&table);
}

static int
print_identity(struct ask *a)
{
    const struct tree *r = a->root, *banned = tree_list(r, "banned");
    double age_s = (double)gs_clock_wall_ms() / 1000 - tree_number(r, "key_since");

    (void)printf("node          %s (%s)\n", tree_text_or(r, "node", "?"),
                 tree_text_or(r, "id", "?"));
    if (tree_text(r, "invite"))
        (void)printf("invite        %s\nruns          %s\n", tree_text(r, "invite"),
                     tree_text_or(r, "runs", ""));
    (void)printf("mode          %s\n", tree_text_or(r, "mode", "?"));
    (void)printf("trust domain  %s\n", tree_text_or(r, "trust_domain", "-"));
    (void)printf("plaintext     %s\n", tree_text_or(r, "plaintext", "?"));
    (void)printf("mesh key      number %s, hash %.8s, on this node for %s\n",
                 tree_text_or(r, "key_number", "?"), tree_text_or(r, "key_hash", "?"),
                 list_age_text(&a->arena, age_s));
    for (size_t i = 0; i < banned->count; i++)
        (void)printf("banned        %.*s\n", GS_SLICE_FMT(banned->items[i]->text));
    if (tree_text(r, "error"))
        (void)printf("error         %s\n", tree_text(r, "error"));
    if (tree_list(r, "identity")->count > 0)
        print_certificates(&a->arena, tree_list(r, "identity"));
    return CLI_GOOD;
}

static int
print_bundle(struct ask *a)
{
    const char *pem = tree_text(a->root, "bundle");

    if (!pem)
        return cli_fail(CLI_REFUSED, "gossamer node identity", "this node has no certificates");
    cli_print(gs_slice_str(pem));
    return CLI_GOOD;
}

static int
identity(struct invocation *in)
{
    const char *what = in->operands[0];
    int code;

    if (what && strcmp(what, "bundle") != 0)
        return cli_fail(CLI_USAGE, "gossamer node identity bundle", "unknown command \"%s\"", what);
    code = ask_get(&in->ask, "/api/v1/identity");
    if (code != CLI_GO_ON || ask_print_json(&in->ask))
        return code;
    return what ? print_bundle(&in->ask) : print_identity(&in->ask);
}

const struct command cmd_identity = {
    .name = "node identity",
    .summary = "show the certificates of this node, and what it trusts",
    .help = "Show the SPIFFE IDs of this node and its services, and the roots that it trusts.\n"
            "With `bundle`, print these roots as PEM.",
    .example = "gossamer node identity",
    .operands = { "[bundle]", 0, 1 },
    .run = identity,
};
