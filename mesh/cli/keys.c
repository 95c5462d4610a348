/* keys.c - `gossamer keys` and `gossamer invite`. */
#include <unistd.h>

#include <gossamer/base/rng.h>

#include "mesh/cli/command.h"
#include "mesh/cli/list.h"
#include "mesh/host/keys.h"
#include "mesh/identity/identity.h"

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

/* ---- invite ---- */

static struct {
    struct cli_texts runs;
    const char *nodes, *file;
} invited = { .nodes = "1" };

static const struct cli_option invite_options[] = {
    { 0, "runs", CLI_TEXTS, &invited.runs, "NS/NAME,...", "the services that the node may act as" },
    { 0, "nodes", CLI_TEXT, &invited.nodes, "N", "make one invite for a group of up to N nodes" },
    { 0, "key", CLI_TEXT, &invited.file, "FILE", "use this mesh key instead of a running node" },
};

static const char *
join(struct gs_arena *arena, const struct cli_texts *texts)
{
    const char *all = NULL;

    for (size_t i = 0; i < texts->count; i++)
        all = all ? gs_arena_printf(arena, "%s,%s", all, texts->items[i]) : texts->items[i];
    return all;
}

static int
invite_offline(struct ask *a, const char *name, const char *runs)
{
    struct crypto_keyring ring = { .count = 0 };
    struct gs_buf text;
    struct gs_why why;
    struct terms t;

    if (invites_read_terms(&a->arena, gs_slice_str(name), gs_slice_str(invited.nodes),
                           gs_slice_str(runs ? runs : ""), &t, &why) != GS_E_OK ||
        keys_read(invited.file, &ring, &why) != GS_E_OK)
        return cli_fail(CLI_REFUSED, NULL, "%s", why.text);
    gs_buf_init(&text, CONFIG_KEY_FILE_BYTES_MAX);
    invites_write(ring.keys[0].bytes, &t, &text);
    cli_print(gs_buf_slice(&text));
    crypto_keyring_wipe(&ring);
    gs_buf_wipe(&text);
    return CLI_GOOD;
}

static int
invite(struct invocation *in)
{
    struct ask *a = &in->ask;
    const char *runs = join(&a->arena, &invited.runs);
    const char *path = ask_param(a, "/api/v1/keys/invite", "name", in->operands[0]);
    int code;

    if (invited.file)
        return invite_offline(a, in->operands[0], runs);
    a->verbatim = true; /* it has several lines */
    path = ask_param(a, ask_param(a, path, "runs", runs), "nodes", invited.nodes);
    code = ask_node(a, "POST", path, GS_SLICE_NONE, ASK_MS);
    if (code == CLI_GO_ON)
        cli_print(gs_slice_str(tree_text_or(a->root, "invite", "")));
    return code;
}

const struct command cmd_invite = {
    .name = "invite",
    .summary = "print an invite for a node that may run only certain services",
    .help = "Print an invite, which a new node uses instead of the mesh key. That node can act\n"
            "only as the services in --runs, and cannot change policy. Keep the invite secret.\n"
            "It admits new machines until the mesh key is rotated.\n\n"
            "    gossamer invite a4 --runs shop/web,shop/cache > a4.key\n"
            "    sudo gossamer install --key a4.key    # on the new machine",
    .operands = { "NAME", 1, 1 },
    CLI_OPTIONS(invite_options),
    .shared = CLI_ONLY_SOCKET,
    .run = invite,
};

/* ---- rotate and ban ---- */

static struct {
    const char *file;
    struct cli_texts without;
    bool dry_run, yes, group, only;
} given;

static const struct cli_option options[] = {
    { 0, "dry-run", CLI_SWITCH, &given.dry_run, NULL, "only list who would get the key" },
    { 'y', "yes", CLI_SWITCH, &given.yes, NULL, "do not ask on a terminal" },
    { 0, "group", CLI_SWITCH, &given.group, NULL, "ban all nodes that have the same invite" },
    { 0, "only", CLI_SWITCH, &given.only, NULL, "ban only this node of a group" },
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

static bool
has_invites(const struct tree *list)
{
    for (size_t i = 0; i < list->count; i++) {
        if (tree_text(list->items[i], "invite"))
            return true;
    }
    return false;
}

/* Is this the first row with these terms and this result? */
static bool
is_first_of_invite(const struct tree *list, size_t at)
{
    static const char *const keys[] = { "invite", "runs", "new_key" };

    for (size_t i = 0; i < at; i++) {
        size_t same = 0;

        while (same < GS_COUNT(keys) &&
               tree_is(list->items[i], keys[same], tree_text_or(list->items[at], keys[same], "")))
            same++;
        if (same == GS_COUNT(keys))
            return false;
    }
    return tree_text(list->items[at], "invite") != NULL;
}

/* A compromised full node can make invites, so the operator must see their terms. */
static void
print_terms(const struct tree *list)
{
    const char *gap = "\n";

    for (size_t i = 0; i < list->count; i++) {
        const struct tree *row = list->items[i];
        const char *runs = tree_text_or(row, "runs", "");

        if (!tree_is(row, "new_key", "yes") || !is_first_of_invite(list, i))
            continue;
        (void)printf("%sThe invite %s runs %s.\n", gap, tree_text(row, "invite"),
                     runs[0] ? runs : "no service");
        gap = "";
    }
}

static int
show_plan(struct ask *a, const char *path)
{
    static const struct list_column columns[] = {
        { "NODE", "node" },       { "ID", "id" },         { "STATE", "state" },
        { "NEW KEY", "new_key" }, { "INVITE", "invite" }, { "ADDRESS", "address" },
    };
    int code = ask_node(a, "POST", ask_param(a, path, "dry_run", "true"), GS_SLICE_NONE, ASK_MS);
    const struct tree *list;

    if (code != CLI_GO_ON || ask_print_json(a))
        return code;
    list = tree_list(a->root, "keys");
    list_print(columns, GS_COUNT(columns) - (has_invites(list) ? 0 : 2), list->items, list->count,
               a->format);
    if (has_invites(list))
        print_terms(list);
    return given.dry_run || given.yes || is_confirmed()
               ? CLI_GO_ON
               : cli_fail(CLI_REFUSED, NULL, "nothing was changed");
}

/* The nodes of a group that was enlarged have different invites. */
static double
largest_size(const struct tree *list, const char *invite)
{
    double most = 0;

    for (size_t i = 0; invite && i < list->count; i++) {
        const struct tree *row = list->items[i];

        if (tree_is(row, "invite", invite) && tree_number(row, "nodes") > most)
            most = tree_number(row, "nodes");
    }
    return most;
}

static void
print_groups(const struct tree *list)
{
    for (size_t i = 0; i < list->count; i++) {
        const struct tree *row = list->items[i];
        const char *runs = tree_text_or(row, "runs", "");

        if (tree_is(row, "new_key", "yes") && tree_number(row, "nodes") > 1 &&
            is_first_of_invite(list, i))
            (void)printf(
                "New nodes of a group need a new invite: gossamer invite %s --nodes %.0f%s%s\n",
                tree_text(row, "invite"), largest_size(list, tree_text(row, "invite")),
                runs[0] ? " --runs " : "", runs);
    }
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
    print_groups(tree_list(root, "keys"));
    (void)fflush(stdout);
    list_print_missing(root);
}

static int
rotate(struct invocation *in)
{
    struct crypto_keyring to = { .count = 0 };
    const char *path;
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
    path = ask_param(a, "/api/v1/keys/rotate", "without", join(&a->arena, &given.without));
    path = ask_param(a, path, "group", given.group ? "true" : NULL);
    path = ask_param(a, path, "only", given.only ? "true" : NULL);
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
            "have joined under further names. For a node of a group, add --group or --only.",
    .operands = { "NODE...", 1, CLI_TEXTS_MAX },
    .options = options,
    .option_count = 4, /* without --to and --without */
    .run = rotate,
};

const struct command cmd_keys = {
    .name = "keys",
    .summary = "generate, export or rotate the mesh key; ban a node",
    .commands = CLI_COMMANDS(&generate_command, &export_command, &rotate_command, &cmd_ban),
};
