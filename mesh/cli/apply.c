/* apply.c - `gossamer apply` and `gossamer delete` send manifest files to the node in one request,
 * so that all their objects change together or none does. `delete` also takes a kind and a name. */
#include "mesh/cli/change.h"
#include "mesh/cli/command.h"
#include "mesh/cli/files.h"

static struct change change;
static struct cli_texts names;
static const char *set;
static bool recursive, prune;

static const struct cli_option apply_options[] = {
    { 'f', "file", CLI_TEXTS, &names, "FILE", "file, folder, or - for standard input" },
    FILES_RECURSIVE_OPTION(recursive),
    { 0, "applyset", CLI_TEXT, &set, "NAME", "make the objects members of this set" },
    { 0, "prune", CLI_SWITCH, &prune, NULL, "delete the set's members that the files lack" },
    FILES_UNSUPPORTED_OPTION(change.allow_unsupported),
    CHANGE_OPTIONS(change),
};

static const struct cli_option delete_options[] = {
    { 'f', "file", CLI_TEXTS, &names, "FILE", "file, folder, or - for standard input" },
    FILES_RECURSIVE_OPTION(recursive),
    FILES_UNSUPPORTED_OPTION(change.allow_unsupported),
    CHANGE_OPTIONS(change),
};

/* Posts the files to /api/v1/apply or /api/v1/delete, depending on the name of the command. A dry
 * run of `apply` has a route of its own, which viewers may use. */
static int
send_files(struct invocation *in)
{
    const char *command = in->command->name;
    struct change *c = &change;
    const char *route = c->dry_run && strcmp(command, "apply") == 0 ? "preview" : command;
    GS_BUF_LOCAL(body, 0);
    struct files files;
    const char *path;
    int code;

    if (prune && !set)
        return cli_fail(
            CLI_USAGE, "gossamer apply -R -f FOLDER --applyset NAME --prune",
            "apply: --prune needs --applyset, because it deletes only members of that set");
    c->ask = &in->ask;
    files_init(&files);
    files.recursive = recursive;
    files.must_be_complete = prune;
    files.allow_unsupported = c->allow_unsupported;
    path =
        ask_param(c->ask, gs_arena_printf(&c->ask->arena, "/api/v1/%s", route), "namespace", c->ns);
    path = ask_param(c->ask, path, "allow_unsupported", c->allow_unsupported ? "true" : NULL);
    path = ask_param(c->ask, path, "applyset", set);
    path = ask_param(c->ask, path, "prune", prune ? "true" : NULL);
    code = files_add_all(&files, command, &names, in->operands, in->count);
    if (code == CLI_GO_ON)
        code = files_request(&files, command, c->ask, &path, &body);
    if (code == CLI_GO_ON)
        code = change_request(c, "POST", path, gs_buf_slice(&body));
    files_fini(&files);
    return code;
}

const struct command cmd_apply = {
    .name = "apply",
    .summary = "apply routing policy from files",
    .help = "Apply the routing policy of these files, in YAML or JSON. All objects take effect\n"
            "together, or none. Kubernetes' own kinds are skipped. The command returns when\n"
            "every node uses the change.\n\n"
            "With -n, an object that names another namespace is an error.\n\n"
            "A change of security policy is tested against the calls of the last day and the\n"
            "open connections. The command warns of those that it would deny.\n\n"
            "A change that moves requests to a version without healthy instances is\n"
            "only made with --force. --dry-run shows how each object would change.\n\n"
            "To sync from git: gossamer apply -R -f FOLDER --applyset NAME --prune\n"
            "This also deletes the objects that were applied under that name before, and have\n"
            "left the files; with -n, only those in that namespace. A pruning that opens a\n"
            "service needs --force. An unchanged file undoes no promotion.",
    .example = "gossamer apply -f routes.yaml",
    .operands = { "[FILE...]", 0, CLI_TEXTS_MAX },
    CLI_OPTIONS(apply_options),
    .run = send_files,
    .put_help = cli_put_kinds,
};

static int
delete_objects(struct invocation *in)
{
    if (in->count != (names.count > 0 ? 0 : 2))
        return cli_fail(CLI_USAGE, "gossamer delete KIND NAME, or gossamer delete -f FILE",
                        "delete: give a kind and a name, or files");
    if (in->count == 0)
        return send_files(in);
    if (change.allow_unsupported)
        return cli_refuse_both("delete", "--allow-unsupported", "KIND NAME");
    if (recursive)
        return cli_refuse_both("delete", "--recursive", "KIND NAME");
    change.ask = &in->ask;
    return change_request(&change, "DELETE",
                          ask_object(&in->ask, in->operands[0], change.ns, in->operands[1]),
                          GS_SLICE_NONE);
}

const struct command cmd_delete = {
    .name = "delete",
    .summary = "delete routing policy",
    .help = "Delete an object of the routing policy, or all objects of these files together.\n"
            "An object that others need is only deleted with --force. Requests that they\n"
            "route there then get 503.",
    .example = "gossamer delete virtualservice web",
    .operands = { "KIND NAME | -f FILE", 0, 2 },
    CLI_OPTIONS(delete_options),
    .run = delete_objects,
};
