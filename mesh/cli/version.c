/* version.c - `gossamer version` prints the version of this binary, or the licenses. It needs no
 * node. */
#include <gossamer/base/json_out.h>

#include "mesh/node/host/build_text.h"
#include "mesh/cli/command.h"
#include "mesh/install/texts.h"

static enum cli_format format;
static bool licenses;

static const struct cli_option options[] = {
    CLI_FORMAT_OPTION(format),
    { 0, "licenses", CLI_SWITCH, &licenses, NULL, "print the licenses instead" },
};

static int
version(struct invocation *in GS_UNUSED)
{
    GS_BUF_LOCAL(out, 4096);

    if (licenses && format != CLI_TABLE)
        return cli_refuse_both("version", "--licenses", "-o");
    if (licenses) {
        cli_print(gs_slice_str(install_license));
        return CLI_GOOD;
    }
    if (format == CLI_JSON || format == CLI_YAML) {
        struct json_out j = { &out };
        json_obj(&j);
        build_json(&j);
        json_obj_end(&j);
        cli_print_json(format, gs_buf_slice(&out));
    } else {
        (void)printf("gossamer %s\ncommit %s\n%s\n", build_version(), build_commit(),
                     build_llhttp());
    }
    return CLI_GOOD;
}

const struct command cmd_version = {
    .name = "version",
    .summary = "print the version",
    .help = "Print the version, the commit, and the HTTP parser.",
    .example = "gossamer version -o json",
    CLI_OPTIONS(options),
    .shared = CLI_NEITHER,
    .run = version,
};
