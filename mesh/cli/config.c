/* config.c - `gossamer config show` prints the configuration that a node would use, and where each
 * value comes from. It needs no node. The help of `gossamer config` lists all keys. */
#include "mesh/cli/command.h"

#include <gossamer/base/file.h>

#define OUTPUT_BYTES_MAX (16u << 20)

static struct cli_config config_options;
static enum cli_format format = CLI_YAML;
static bool origin;

static const struct cli_option options[] = {
    CLI_CONFIG_OPTIONS(config_options),
    { 0, "origin", CLI_SWITCH, &origin, NULL, "show where each value comes from" },
    CLI_FORMAT_OPTION(format),
};

static int
show(struct invocation *in GS_UNUSED)
{
    struct config *c;
    GS_BUF_LOCAL(out, OUTPUT_BYTES_MAX);
    int code = cli_config_need(&config_options, &c);

    if (code != CLI_GO_ON)
        return code;
    if (!c->file && gs_file_exists(CONFIG_SYSTEM_FILE))
        (void)fputs("note: these are your user's defaults; for the service, use sudo\n", stderr);
    if (format == CLI_JSON)
        config_show(c, CONFIG_SHOW_JSON, &out);
    else if (format == CLI_YAML && !origin)
        config_show(c, CONFIG_SHOW_YAML, &out);
    else
        config_show(c, CONFIG_SHOW_ORIGIN, &out);
    cli_print(gs_buf_slice(&out));
    config_free(c);
    return CLI_GOOD;
}

static const struct command show_command = {
    .name = "config show",
    .summary = "print the configuration that gossamer run would use",
    .help = "Print the configuration that gossamer run would use with the same options. It does\n"
            "not ask a running node, so pass the same -c. The output is a valid configuration\n"
            "file. With -o table or json, every value has its origin.",
    .example = "gossamer config show --origin",
    CLI_OPTIONS(options),
    .shared = CLI_NEITHER,
    .run = show,
};

static void
keys_help(struct gs_buf *out)
{
    (void)gs_buf_put_str(out,
                         "\nKeys of the configuration file. Environment variables override the "
                         "file, and --set KEY=VALUE\noverrides both. systemctl reload "
                         "gossamer applies any change, except to state_dir.\n\n");
    config_help(out);
}

const struct command cmd_config = {
    .name = "config",
    .summary = "show the configuration; its help lists every key",
    .commands = CLI_COMMANDS(&show_command),
    .put_help = keys_help,
};
