/* keys.c - `gossamer keys` and `gossamer ban`. */
#include <unistd.h>

#include <gossamer/base/rng.h>

#include "mesh/cli/list.h"
#include "mesh/host/keys.h"

static int
generate(int argc, char **argv)
{
    const struct cli_command cmd = {
        .name = "keys generate",
        .operands = "",
        .help = "Print a new key for gossip.key_file. All nodes of a mesh need the same key.\n"
                "Anyone with this key can join your mesh. Keep the file secret.",
    };
    uint8_t key[CONFIG_KEY_BYTES];
    char text[CONFIG_KEY_TEXT];
    int operands;
    int code = cli_parse(&cmd, argc, argv, &operands);

    if (code != CLI_GO_ON)
        return code;
    gs_random_bytes(key, sizeof(key));
    config_key_text(key, text);
    cli_print(gs_slice_str(text));
    cli_print(GS_SLICE("\n"));
    explicit_bzero(key, sizeof(key));
    explicit_bzero(text, sizeof(text));
    return CLI_GOOD;
}

static int
export_key(int argc, char **argv)
{
    static const struct ask_command command = {
        .name = "keys export",
        .help = "Print the current mesh key. New nodes need it as their gossip.key_file.\n"
                "Anyone with this key can join your mesh. Keep the file secret.",
        .method = "GET",
        .path = "/api/v1/keys/export",
        .timeout_ms = ASK_MS,
        .field = "key",
        .suffix = "",
    };

    return ask_command_run(&command, argc, argv);
}

/* ---- rotate and ban ---- */

struct rotation {
    struct ask ask;
    const char *file;
    struct cli_texts without;
    bool dry_run, yes;
};

/* clang-format off */
#define ROTATION_OPTIONS(r)                                                                        \
    { 0, "dry-run", CLI_SWITCH, &(r).dry_run, NULL, "only list who would get the key", { 0 } },    \
    { 'y', "yes", CLI_SWITCH, &(r).yes, NULL, "do not ask on a terminal", { 0 } },                 \
    ASK_OPTIONS((r).ask)
/* clang-format on */

static bool
is_confirmed(void)
{
    char line[16];

    if (!isatty(STDIN_FILENO) || !isatty(STDOUT_FILENO))
        return true;
    (void)printf("Give the new key to the nodes marked yes? [y/N] ");
    (void)fflush(stdout);
    return fgets(line, sizeof(line), stdin) && (line[0] == 'y' || line[0] == 'Y');
}

static int
show_plan(struct rotation *r, const char *path)
{
    static const struct list_column columns[] = {
        { "NODE", "node", LIST_TEXT, false },
        { "ID", "id", LIST_TEXT, false },
        { "STATE", "state", LIST_TEXT, false },
        { "NEW KEY", "new_key", LIST_TEXT, false },
    };
    struct ask *a = &r->ask;
    int code = ask_node(a, "POST", ask_param(a, path, "dry_run", "true"), GS_SLICE_NONE, ASK_MS);
    const struct tree *list;

    if (code != CLI_GO_ON || ask_print_json(a))
        return code;
    list = ask_list(a->root, "keys");
    list_print(columns, GS_COUNT(columns), list->items, list->count, a->format);
    return r->dry_run || r->yes || is_confirmed()
               ? CLI_GO_ON
               : cli_fail(CLI_REFUSED, NULL, "nothing was changed");
}

static void
print_result(struct rotation *r)
{
    const struct tree *root = r->ask.root;
    double confirmed = ask_number(root, "confirmed");

    (void)printf("\n%.0f of %.0f nodes have key number %s.\n", confirmed,
                 confirmed + (double)ask_list(root, "missing")->count,
                 ask_text_or(root, "number", "?"));
    if (r->without.count > 0 && ask_is(root, "mode", "off"))
        (void)printf("A banned node can still call services, because identity.mode is off.\n");
    else if (r->without.count > 0 && !ask_is(root, "mode", "mesh"))
        (void)printf(
            "A banned node can call services until its certificates expire. Stop renewing them.\n");
    if (!r->file)
        (void)printf("New nodes need the new key: %s\n",
                     cli_hint(&r->ask.arena, "gossamer keys export"));
    (void)fflush(stdout);
    list_print_missing(root);
}

static int
run_rotation(struct rotation *r)
{
    struct crypto_keyring to = { .count = 0 };
    const char *without = NULL, *path;
    struct ask *a = &r->ask;
    int code = CLI_GO_ON;
    struct gs_why why;

    if (r->file && keys_read(r->file, &to, &why) != GS_E_OK)
        return cli_fail(CLI_REFUSED, NULL, "%s", why.text);
    if (to.count > 1) {
        crypto_keyring_wipe(&to);
        return cli_fail(CLI_REFUSED, "give a file with only the new key", "%s has several keys",
                        r->file);
    }
    ask_open(a);
    for (size_t i = 0; i < r->without.count; i++)
        without = i == 0 ? r->without.items[0]
                         : gs_arena_printf(&a->arena, "%s,%s", without, r->without.items[i]);
    path = ask_param(a, "/api/v1/keys/rotate", "without", without);
    if (r->dry_run || a->format == CLI_TABLE || a->format == CLI_WIDE)
        code = show_plan(r, path);
    if (code == CLI_GO_ON && !r->dry_run) {
        path = ask_param(a, path, "plan", ask_text(a->root, "plan")); /* if it was shown */
        code = ask_node(a, "POST", path, gs_slice(to.keys[0].bytes, r->file ? CRYPTO_KEY_BYTES : 0),
                        ASK_MS);
        if (code == CLI_GO_ON && !ask_print_json(a))
            print_result(r);
    }
    crypto_keyring_wipe(&to);
    return ask_close(a, code);
}

static int
rotate(int argc, char **argv)
{
    struct rotation r = { .ask.format = CLI_TABLE };
    const struct cli_option table[] = {
        { 0, "to", CLI_TEXT, &r.file, "FILE", "use this key instead of a random one", { 0 } },
        { 0, "without", CLI_TEXTS, &r.without, "NODE", "ban this node; a name or an id", { 0 } },
        ROTATION_OPTIONS(r),
    };
    const struct cli_command cmd = {
        .name = "keys rotate",
        .operands = "",
        .help = "Replace the mesh key and the CA that is derived from it, without a restart.\n"
                "Nodes that are away fetch the new key when they return, for up to 90 days.\n"
                "Nodes that have left, or were removed with gossamer forget, do not get it.",
        .options = table,
        .option_count = GS_COUNT(table),
    };
    int operands;
    int code = cli_parse(&cmd, argc, argv, &operands);

    return code == CLI_GO_ON ? run_rotation(&r) : code;
}

int
cmd_ban(int argc, char **argv)
{
    struct rotation r = { .ask.format = CLI_TABLE };
    const struct cli_option table[] = { ROTATION_OPTIONS(r) };
    const struct cli_command cmd = {
        .name = "ban",
        .operands = "NODE...",
        .help = "Cut off a node, by name or id: close its connections, and give all other nodes\n"
                "a new mesh key. Read the list of nodes first, because a compromised node may\n"
                "have joined under further names.",
        .options = table,
        .option_count = GS_COUNT(table),
        .operands_min = 1,
        .operands_max = CLI_TEXTS_MAX,
    };
    int operands;
    int code = cli_parse(&cmd, argc, argv, &operands);

    if (code != CLI_GO_ON)
        return code;
    for (int i = 1; i <= operands; i++)
        r.without.items[r.without.count++] = argv[i];
    return run_rotation(&r);
}

int
cmd_keys(int argc, char **argv)
{
    static const struct cli_entry verbs[] = {
        { "generate", generate, "print a new mesh key" },
        { "export", export_key, "print the current mesh key, for a new node" },
        { "rotate", rotate, "replace the mesh key on all nodes" },
    };

    return cli_dispatch("gossamer keys", verbs, GS_COUNT(verbs), argc, argv, NULL);
}
