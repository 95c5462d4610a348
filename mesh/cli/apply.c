/* apply.c - `gossamer apply`, and `delete`: for the objects of files, all together or none. */
#include "mesh/cli/change.h"
#include "mesh/cli/files.h"

/* clang-format off */
#define FILE_OPTION(names) \
    { 'f', "file", CLI_TEXTS, &(names), "FILE", "file, folder, or - for standard input", { 0 } }
/* clang-format on */

/* command: also that of the API. */
static int
send_files(struct change *c, const char *command, const struct cli_texts *names, char **operands,
           int operand_count)
{
    struct gs_buf body = { 0 };
    struct files files;
    const char *path;
    int code;

    files_init(&files);
    files.allow_unsupported = c->allow_unsupported;
    path = ask_param(&c->ask, gs_arena_printf(&c->ask.arena, "/api/v1/%s", command), "namespace",
                     c->ns);
    path = ask_param(&c->ask, path, "allow_unsupported", c->allow_unsupported ? "true" : NULL);
    code = files_add_all(&files, command, names, operands, operand_count);
    if (code == CLI_GO_ON)
        code = files_request(&files, command, &c->ask, &path, &body);
    if (code == CLI_GO_ON)
        code = change_request(c, "POST", path, gs_buf_slice(&body));
    gs_buf_fini(&body);
    files_fini(&files);
    return code;
}

int
cmd_apply(int argc, char **argv)
{
    struct change c = { 0 };
    struct cli_texts names = { .count = 0 };
    const struct cli_option table[] = { FILE_OPTION(names),
                                        FILES_UNSUPPORTED_OPTION(c.allow_unsupported),
                                        CHANGE_OPTIONS(c) };
    const struct cli_command cmd = {
        .name = "apply",
        .operands = "[FILE...]",
        .help = "Apply the routing policy of these files, in YAML or JSON: VirtualServices,\n"
                "DestinationRules, ServiceEntries, HTTPRoutes, GRPCRoutes, RateLimits and\n"
                "Maintenances. All objects take effect together, or none. Kubernetes' own kinds\n"
                "are skipped. The command returns when every node uses the change.\n\n"
                "With -n, an object that names another namespace is an error.\n\n"
                "A change that moves requests to a version without healthy instances is\n"
                "only made with --force.",
        .options = table,
        .option_count = GS_COUNT(table),
        .operands_max = CLI_TEXTS_MAX,
    };
    int operands;
    int code = cli_parse(&cmd, argc, argv, &operands);

    if (code != CLI_GO_ON)
        return code;
    ask_open(&c.ask);
    return ask_close(&c.ask, send_files(&c, "apply", &names, argv + 1, operands));
}

int
cmd_delete(int argc, char **argv)
{
    struct change c = { 0 };
    struct cli_texts names = { .count = 0 };
    const struct cli_option table[] = { FILE_OPTION(names),
                                        FILES_UNSUPPORTED_OPTION(c.allow_unsupported),
                                        CHANGE_OPTIONS(c) };
    const struct cli_command cmd = {
        .name = "delete",
        .operands = "KIND NAME | -f FILE",
        .help = "Delete an object of the routing policy, or all objects of these files together.\n"
                "An object that others need is only deleted with --force. Requests that they\n"
                "route there then get 503.",
        .options = table,
        .option_count = GS_COUNT(table),
        .operands_max = 2,
    };
    int operands;
    int code = cli_parse(&cmd, argc, argv, &operands);

    if (code != CLI_GO_ON)
        return code;
    if (operands != (names.count > 0 ? 0 : 2))
        return cli_fail(CLI_USAGE, "gossamer delete KIND NAME, or gossamer delete -f FILE",
                        "delete: give a kind and a name, or files");
    if (operands > 0 && c.allow_unsupported)
        return cli_refuse_both("delete", "--allow-unsupported", "KIND NAME");
    ask_open(&c.ask);
    code = operands == 0 ? send_files(&c, "delete", &names, NULL, 0)
                         : change_request(&c, "DELETE", ask_object(&c.ask, argv[1], c.ns, argv[2]),
                                          GS_SLICE_NONE);
    return ask_close(&c.ask, code);
}
