/* keys.c - `gossamer keys`. */
#include <unistd.h>

#include <gossamer/base/rng.h>

#include "mesh/cli/command.h"
#include "mesh/cli/list.h"
#include "mesh/host/keys.h"

static int
generate(struct invocation *in)
{
    uint8_t key[CONFIG_KEY_BYTES];
    char text[CONFIG_KEY_TEXT];

    (void)in;
    gs_random_bytes(key, sizeof(key));
    config_key_text(key, text);
    cli_print(gs_slice_str(text));
    cli_print(GS_SLICE("\n"));
    explicit_bzero(key, sizeof(key));
    explicit_bzero(text, sizeof(text));
    return CLI_GOOD;
}

static const struct command generate_command = {
    .name = "keys generate",
    .summary = "print a new mesh key",
    .help = "Print a new key for gossip.key_file. All nodes of a mesh need the same key.\n"
            "Anyone with this key can join your mesh. Keep the file secret.",
    .shared = CLI_NEITHER,
    .run = generate,
};

static int
export_key(struct invocation *in)
{
    return ask_and_print(&in->ask, "GET", "/api/v1/keys/export", ASK_MS, "key", "");
}

static const struct command export_command = {
    .name = "keys export",
    .summary = "print the current mesh key, for a new node",
    .help = "Print the current mesh key. New nodes need it as their gossip.key_file.\n"
            "Anyone with this key can join your mesh. Keep the file secret.",
    .run = export_key,
};

/* ---- rotate and ban ---- */

static struct {
    const char *file;
    struct cli_texts without;
    bool dry_run, yes;
} given;

static const struct cli_option options[] = {
    { 0, "dry-run", CLI_SWITCH, &given.dry_run, NULL, "only list who would get the key" },
    { 'y', "yes", CLI_SWITCH, &given.yes, NULL, "do not ask on a terminal" },
    { 0, "to", CLI_TEXT, &given.file, "FILE", "use this key instead of a random one" },
    { 0, "without", CLI_TEXTS, &given.without, "NODE", "ban this node; a name or an id" },
};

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
show_plan(struct ask *a, const char *path)
{
    static const struct list_column columns[] = {
        { "NODE", "node" },
        { "ID", "id" },
        { "STATE", "state" },
        { "NEW KEY", "new_key" },
    };
    int code = ask_node(a, "POST", ask_param(a, path, "dry_run", "true"), GS_SLICE_NONE, ASK_MS);
    const struct tree *list;

    if (code != CLI_GO_ON || ask_print_json(a))
        return code;
    list = tree_list(a->root, "keys");
    list_print(columns, GS_COUNT(columns), list->items, list->count, a->format);
    return given.dry_run || given.yes || is_confirmed()
               ? CLI_GO_ON
               : cli_fail(CLI_REFUSED, NULL, "nothing was changed");
}

static void
print_result(struct ask *a)
{
    const struct tree *root = a->root;
    double confirmed = tree_number(root, "confirmed");

    (void)printf("\n%.0f of %.0f nodes have key number %s.\n", confirmed,
                 confirmed + (double)tree_list(root, "missing")->count,
                 tree_text_or(root, "number", "?"));
    if (given.without.count > 0 && tree_is(root, "mode", "off"))
        (void)printf("A banned node can still call services, because identity.mode is off.\n");
    else if (given.without.count > 0 && !tree_is(root, "mode", "mesh"))
        (void)printf(
            "A banned node can call services until its certificates expire. Stop renewing them.\n");
    if (!given.file)
        (void)printf("New nodes need the new key: %s\n",
                     cli_hint(&a->arena, "gossamer keys export"));
    (void)fflush(stdout);
    list_print_missing(root);
}

static int
rotate(struct invocation *in)
{
    struct crypto_keyring to = { .count = 0 };
    const char *without = NULL, *path;
    struct ask *a = &in->ask;
    int code = CLI_GO_ON;
    struct gs_why why;

    if (given.file && keys_read(given.file, &to, &why) != GS_E_OK)
        return cli_fail(CLI_REFUSED, NULL, "%s", why.text);
    if (to.count > 1) {
        crypto_keyring_wipe(&to);
        return cli_fail(CLI_REFUSED, "give a file with only the new key", "%s has several keys",
                        given.file);
    }
    for (int i = 0; i < in->count; i++) /* of `ban` */
        given.without.items[given.without.count++] = in->operands[i];
    for (size_t i = 0; i < given.without.count; i++)
        without = i == 0 ? given.without.items[0]
                         : gs_arena_printf(&a->arena, "%s,%s", without, given.without.items[i]);
    path = ask_param(a, "/api/v1/keys/rotate", "without", without);
    if (given.dry_run || a->format == CLI_TABLE || a->format == CLI_WIDE)
        code = show_plan(a, path);
    if (code == CLI_GO_ON && !given.dry_run) {
        path = ask_param(a, path, "plan", tree_text(a->root, "plan")); /* if it was shown */
        code = ask_node(a, "POST", path,
                        gs_slice(to.keys[0].bytes, given.file ? CRYPTO_KEY_BYTES : 0), ASK_MS);
        if (code == CLI_GO_ON && !ask_print_json(a))
            print_result(a);
    }
    crypto_keyring_wipe(&to);
    return code;
}

static const struct command rotate_command = {
    .name = "keys rotate",
    .summary = "replace the mesh key on all nodes",
    .help = "Replace the mesh key and the CA that is derived from it, without a restart.\n"
            "Nodes that are away fetch the new key when they return, for up to 90 days.\n"
            "Nodes that have left, or were removed with gossamer node forget, do not get it.",
    CLI_OPTIONS(options),
    .run = rotate,
};

const struct command cmd_ban = {
    .name = "keys ban",
    .summary = "cut off a compromised node",
    .help = "Cut off a node, by name or id: close its connections, and give all other nodes\n"
            "a new mesh key. Read the list of nodes first, because a compromised node may\n"
            "have joined under further names.",
    .operands = { "NODE...", 1, CLI_TEXTS_MAX },
    .options = options,
    .option_count = 2, /* --dry-run and --yes */
    .run = rotate,
};

const struct command cmd_keys = {
    .name = "keys",
    .summary = "generate, export or rotate the mesh key; ban a node",
    .commands = CLI_COMMANDS(&generate_command, &export_command, &rotate_command, &cmd_ban),
};
