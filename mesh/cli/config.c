/* config.c - `gossamer config`: the values and their origin; the help lists all keys. */
#include "mesh/cli/cli.h"

#include <gossamer/base/file.h>

#define OUTPUT_BYTES_MAX (16u << 20)

static int
show(int argc, char **argv)
{
    struct cli_config options = { 0 };
    enum cli_format format = CLI_YAML;
    bool origin = false;
    const struct cli_option table[] = {
        CLI_CONFIG_OPTIONS(options),
        { 0, "origin", CLI_SWITCH, &origin, NULL, "show where each value comes from", { 0 } },
        CLI_FORMAT_OPTION(format),
    };
    const struct cli_command cmd = {
        .name = "config show",
        .operands = "",
        .help =
            "Print the configuration that gossamer run would use with the same options. It does\n"
            "not ask a running node, so pass the same -c. The output is a valid configuration\n"
            "file. With -o table or json, every value has its origin.",
        .options = table,
        .option_count = GS_COUNT(table),
    };
    struct config *c;
    struct gs_buf out;
    int operands;
    int code = cli_parse(&cmd, argc, argv, &operands);

    if (code == CLI_GO_ON)
        code = cli_config_need(&options, &c);
    if (code != CLI_GO_ON)
        return code;
    if (!c->file && gs_file_exists(CONFIG_SYSTEM_FILE))
        (void)fputs("note: these are your user's defaults; for the service, use sudo\n", stderr);
    gs_buf_init(&out, OUTPUT_BYTES_MAX);
    config_show(c,
                format == CLI_JSON              ? CONFIG_SHOW_JSON
                : format == CLI_YAML && !origin ? CONFIG_SHOW_YAML
                                                : CONFIG_SHOW_ORIGIN,
                &out);
    cli_print(gs_buf_slice(&out));
    gs_buf_fini(&out);
    config_free(c);
    return CLI_GOOD;
}

static void
keys_help(struct gs_buf *out)
{
    (void)gs_buf_put_str(out, "Keys of the configuration file. Environment variables override the "
                              "file, and --set KEY=VALUE\noverrides both. systemctl reload "
                              "gossamer applies any change, except to state_dir.\n\n");
    config_help(out);
}

int
cmd_config(int argc, char **argv)
{
    static const struct cli_entry verbs[] = {
        { "show", show, "print the configuration that gossamer run would use" },
    };

    return cli_dispatch("gossamer config", verbs, GS_COUNT(verbs), argc, argv, keys_help);
}
