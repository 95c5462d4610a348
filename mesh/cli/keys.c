/* keys.c - the commands for the mesh key and for invites: `gossamer keys`, `invite` and `invites`.
 *
 * A rotation or a ban usually takes two requests. A dry run first lists who would get the new key,
 * and the operator confirms that list. The real request then includes the dry run's "plan", so the
 * node refuses it if the list has changed in between. */
#include <unistd.h>

#include <gossamer/base/rng.h>
#include <gossamer/limits/policy.h>

#include "mesh/cli/command.h"
#include "mesh/cli/list.h"
#include "mesh/node/host/keys.h"
#include "mesh/node/identity/identity.h"

static int
generate(struct invocation *in GS_UNUSED)
{
    uint8_t key[CONFIG_KEY_BYTES];
    char text[CONFIG_KEY_TEXT];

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
    .example = "gossamer keys generate > gossip.key",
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
    .example = "gossamer keys export",
    .run = export_key,
};

/* ---- invite ---- */

static struct {
    struct cli_texts runs;
    const char *nodes, *expires, *file;
} invited = { .nodes = "1" };

static const struct cli_option invite_options[] = {
    { 0, "runs", CLI_TEXTS, &invited.runs, "NS/NAME,...", "the services that the node may act as" },
    { 0, "nodes", CLI_TEXT, &invited.nodes, "N", "make one invite for a group of up to N nodes" },
    { 0, "expires", CLI_TEXT, &invited.expires, "TIME",
      "admit new machines for this long, such as 7d, or never" },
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

    if (invites_read_terms(&a->arena, gs_slice_str(name), SITE_DEFAULT, gs_slice_str(invited.nodes),
                           gs_slice_str(runs ? runs : ""), &t, &why) != GS_E_OK ||
        keys_read(invited.file, &ring, &why) != GS_E_OK)
        return cli_fail(CLI_REFUSED, NULL, "%s", why.text);
    gs_buf_init_secret(&text, CONFIG_KEY_FILE_BYTES_MAX);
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

    if (invited.file && invited.expires)
        return cli_fail(CLI_USAGE, "leave out --key, and run the command on a full node",
                        "--expires needs a running node, because the mesh records the time");
    if (invited.file)
        return invite_offline(a, in->operands[0], runs);
    a->verbatim = true; /* the invite is printed exactly as the node has sent it */
    path = ask_param(a, ask_param(a, path, "runs", runs), "nodes", invited.nodes);
    code =
        ask_node(a, "POST", ask_param(a, path, "expires", invited.expires), GS_SLICE_NONE, ASK_MS);
    if (code != CLI_GO_ON)
        return code;
    cli_print(gs_slice_str(tree_text_or(a->root, "invite", "")));
    list_print_missing(a->root);
    return code;
}

const struct command cmd_invite = {
    .name = "invite",
    .summary = "invite a node that may run only certain services; see also invites",
    .help = "Print an invite, which a new node uses instead of the mesh key. That node can act\n"
            "only as the services in --runs, and cannot change policy. Keep the invite secret.\n"
            "An invite for one machine admits a new one for 24 hours, and one for a group has no\n"
            "such limit. A machine that has joined stays. gossamer keys ban NAME ends the invite.\n"
            "The new node is in this node's site. For another site, write NAME@SITE.",
    .example = "gossamer invite a4 --runs shop/web,shop/cache > a4.key\n"
               "sudo gossamer install --join 10.0.0.1 --key a4.key    # on the new machine",
    .operands = { "NAME", 1, 1 },
    CLI_OPTIONS(invite_options),
    .shared = CLI_ONLY_SOCKET,
    .run = invite,
};

/* ---- invites ---- */

static int
list_invites(struct invocation *in)
{
    static const struct list_column columns[] = {
        { "NAME", "name" },
        { "STATE", "state" },
        { "ALIVE", "alive" },
        { "NODES", "nodes" },
        { "AGE", "created", LIST_AGE },
        { "EXPIRES IN", "expires", LIST_UNTIL },
        { "OFFLINE", "offline", LIST_TEXT, LIST_WIDE },
        { "SITE", "site", LIST_TEXT, LIST_IF_ANY },
        { "RUNS", "runs", LIST_ITEMS },
    };
    struct ask *a = &in->ask;
    int code = ask_node(a, "GET", "/api/v1/invites", GS_SLICE_NONE, ASK_MS);
    const struct tree *rows = tree_list(a->root, "invites");

    if (code != CLI_GO_ON || ask_print_json(a))
        return code;
    /* Only an open invite has time left, so blank the expiry of the others. */
    for (size_t i = 0; i < rows->count; i++) {
        if (!tree_is(rows->items[i], "state", "open") && tree_text(rows->items[i], "expires"))
            tree_find(rows->items[i], "expires")->text = GS_SLICE("");
    }
    if (rows->count > 0)
        list_print(columns, GS_COUNT(columns), rows->items, rows->count, a->format);
    else
        (void)fprintf(stderr, "the mesh has no invites; make one with gossamer invite\n");
    return code;
}

const struct command cmd_invites = {
    .name = "invites",
    .summary = "list the invites of the mesh",
    .help =
        "List the invites of the mesh. An open invite admits new machines, up to NODES at a time.\n"
        "An expired one admits only machines that have joined before, and an ended one admits\n"
        "none. An invite that was made with --key appears when a machine first uses it.",
    .example = "gossamer invites",
    .run = list_invites,
};

/* ---- rotate and ban ---- */

static struct {
    const char *file;
    struct cli_texts without;
    bool dry_run, yes, group, only, ends_invites;
} given;

static const struct cli_option options[] = {
    { 0, "dry-run", CLI_SWITCH, &given.dry_run, NULL, "only list who would get the key" },
    { 'y', "yes", CLI_SWITCH, &given.yes, NULL, "do not ask on a terminal" },
    { 0, "group", CLI_SWITCH, &given.group, NULL, "ban all nodes that have the same invite" },
    { 0, "only", CLI_SWITCH, &given.only, NULL, "ban only this node of a group" },
    { 0, "to", CLI_TEXT, &given.file, "FILE", "use this key instead of a random one" },
    { 0, "without", CLI_TEXTS, &given.without, "NODE", "ban this node; a name or an id" },
    { 0, "end-invites", CLI_SWITCH, &given.ends_invites, NULL, "end all invites, after a leak" },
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
    return GS_ANY(i, list->count, tree_text(list->items[i], "invite"));
}

/* Returns true if no earlier row has the same invite, services and "new_key" as the row `at`. Nodes
 * that joined with one invite share these values, so one printed line covers them all. Returns
 * false for a full node, which has no invite. */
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

/* For each invite whose nodes get the new key, prints which services they may run. A compromised
 * full node can make invites, so the operator must see those services before confirming. */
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

/* Returns the names of the open invites (those that have not expired or ended) whose field "ends"
 * equals `ends`, as a list such as "a4, agents". Returns NULL if there are none. The invites are
 * sorted by name, so duplicates are adjacent. */
static const char *
invite_names(struct ask *a, const char *ends)
{
    const struct tree *list = tree_list(a->root, "invites");
    const char *last = "";
    GS_BUF_LOCAL(text, TREE_RESPONSE_MAX);

    GS_VEC_EACH_POINTER(const struct tree, row, list) {
        if (!tree_is(row, "ends", ends) || !tree_is(row, "state", "open") ||
            tree_is(row, "name", last))
            continue;
        last = tree_text_or(row, "name", "?");
        (void)gs_buf_printf(&text, "%s%s", text.len > 0 ? ", " : "", last);
    }
    last = text.len > 0 ? gs_arena_strdup(&a->arena, gs_buf_slice(&text)) : NULL;
    return last;
}

static void
print_open_invites(struct ask *a)
{
    const char *ending = invite_names(a, "true"), *staying = invite_names(a, "false");
    bool is_forced = tree_is(a->root, "ends_all_invites", "true") && !given.ends_invites;

    if (ending || staying)
        (void)printf("\n");
    if (ending)
        cli_print_wrapped(
            "",
            gs_arena_printf(&a->arena, "%s: %s.",
                            is_forced ? "A full node does not get the new key, so all invites end"
                                      : "These invites end",
                            ending));
    if (staying)
        cli_print_wrapped(
            "", gs_arena_printf(&a->arena, "These invites still admit new machines: %s.", staying));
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
    print_open_invites(a);
    return given.dry_run || given.yes || is_confirmed()
               ? CLI_GO_ON
               : cli_fail(CLI_REFUSED, NULL, "nothing was changed");
}

/* Returns the highest number of nodes that an invite with this name allows. If a group was
 * enlarged, its nodes have different invites with the same name. */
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

static bool
has_open_invite(const struct tree *invites, const char *name)
{
    GS_VEC_EACH_POINTER(const struct tree, invite, invites) {
        if (tree_is(invite, "name", name) && tree_is(invite, "state", "open"))
            return true;
    }
    return false;
}

static void
print_renewal(const char *name, double nodes, const char *runs)
{
    (void)printf("New nodes of a group need a new invite: gossamer invite %s --nodes %.0f%s%s\n",
                 name, nodes, runs[0] ? " --runs " : "", runs);
}

static void
print_groups(const struct tree *list, const struct tree *invites)
{
    for (size_t i = 0; i < list->count; i++) {
        const struct tree *row = list->items[i];
        const char *runs = tree_text_or(row, "runs", "");

        if (tree_is(row, "new_key", "yes") && tree_number(row, "nodes") > 1 &&
            is_first_of_invite(list, i) && !has_open_invite(invites, tree_text(row, "invite")))
            print_renewal(tree_text(row, "invite"), largest_size(list, tree_text(row, "invite")),
                          runs);
    }
}

/* Does any node that joined with this invite get the new key, or is any of them banned? A node that
 * has left also has a row in the list, but does not count. */
static bool
has_listed_node(const struct tree *list, const char *invite)
{
    GS_VEC_EACH_POINTER(const struct tree, row, list) {
        if (tree_is(row, "invite", invite) &&
            (tree_is(row, "new_key", "yes") || tree_is(row, "new_key", "banned")))
            return true;
    }
    return false;
}

/* A group is the set of nodes that join with one invite. This suggests a new invite for each group
 * that has no nodes now, and whose invite has ended. print_groups() misses such a group, because it
 * looks only at nodes. Without the suggestion, nobody would notice that the invite has ended until
 * a new node fails to join. */
static void
print_empty_groups(struct ask *a, const struct tree *list, const struct tree *invites)
{
    for (size_t i = 0; i < invites->count; i++) {
        const struct tree *row = invites->items[i], *runs = tree_list(row, "runs");
        const char *name = tree_text_or(row, "name", ""), *all = "";
        bool is_ended_group = tree_number(row, "nodes") >= 2 && tree_is(row, "state", "ended");
        bool has_newer = i + 1 < invites->count && tree_is(invites->items[i + 1], "name", name);
        bool is_skipped = !is_ended_group || has_newer || has_open_invite(invites, name) ||
                          has_listed_node(list, name) ||
                          GS_ANY(n, given.without.count, strcmp(given.without.items[n], name) == 0);

        for (size_t n = 0; n < runs->count; n++)
            all = gs_arena_printf(&a->arena, "%s%s%.*s", all, n > 0 ? "," : "",
                                  GS_SLICE_FMT(runs->items[n]->text));
        if (!is_skipped)
            print_renewal(name, tree_number(row, "nodes"), all);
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
        (void)printf("New full nodes need the new key: %s\n",
                     cli_hint(&a->arena, "gossamer keys export"));
    print_groups(tree_list(root, "keys"), tree_list(root, "invites"));
    print_empty_groups(a, tree_list(root, "keys"), tree_list(root, "invites"));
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
    /* The operands of `keys ban` mean the same as --without. */
    for (int i = 0; i < in->count; i++)
        given.without.items[given.without.count++] = in->operands[i];
    path = ask_param(a, "/api/v1/keys/rotate", "without", join(&a->arena, &given.without));
    path = ask_param(a, path, "group", given.group ? "true" : NULL);
    path = ask_param(a, path, "only", given.only ? "true" : NULL);
    path = ask_param(a, path, "end_invites", given.ends_invites ? "true" : NULL);
    if (given.dry_run || a->format == CLI_TABLE || a->format == CLI_WIDE)
        code = show_plan(a, path);
    if (code == CLI_GO_ON && !given.dry_run) {
        /* If show_plan() has shown who would get the new key, send the id of that plan along. The
         * node must then rotate exactly as it was shown. */
        path = ask_param(a, path, "plan", tree_text(a->root, "plan"));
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
            "Nodes that have left, or were removed with gossamer node forget, do not get it.\n"
            "Invites stay valid, unless a full node is left out.\n\n"
            "If the disk or the memory of a node has leaked, use gossamer keys ban instead,\n"
            "because a copy of its node.key fetches every later key.",
    .example = "gossamer keys rotate",
    CLI_OPTIONS(options),
    .run = rotate,
};

const struct command cmd_ban = {
    .name = "keys ban",
    .summary = "cut off a compromised node, or end an invite",
    .help = "Cut off a node, by name or id: close its connections, and give all other nodes\n"
            "a new mesh key. Read the list of nodes first, because a compromised node may\n"
            "have joined under further names.\n\n"
            "Also ban a node whose disk, snapshot or memory has leaked. Delete its node.key\n"
            "before you give it the new mesh key, or the leaked copy works again.\n\n"
            "The name of an invite bans all its nodes and ends it, also if none has joined yet.\n"
            "For one node of a group, add --group or --only. Both end the invite of that group.\n"
            "Other invites stay valid, unless the banned node is a full one.",
    .example = "gossamer keys ban a4",
    .operands = { "NAME...", 1, CLI_TEXTS_MAX },
    .options = options,
    .option_count = 4, /* leaves out --to, --without and --end-invites */
    .run = rotate,
};

const struct command cmd_keys = {
    .name = "keys",
    .summary = "generate, export or rotate the mesh key; ban a node",
    .commands = CLI_COMMANDS(&generate_command, &export_command, &rotate_command, &cmd_ban),
};
