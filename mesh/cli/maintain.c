/* maintain.c - `gossamer drain`, `undrain` and `weight`. The node finds out what the target is. */
#include <stdlib.h>
#include <unistd.h>

#include <gossamer/base/json_out.h>
#include <gossamer/limits.h>

#include "mesh/cli/change.h"

/* Who ran the command, for others who wonder. It is not authenticated. */
static const char *
operator_name(char out[MAINT_TEXT_MAX])
{
    static const char *const variables[] = { "SUDO_USER", "LOGNAME", "USER" };
    char host[128] = "";
    const char *user = NULL;

    for (size_t i = 0; i < GS_COUNT(variables) && (!user || !user[0]); i++)
        user = getenv(variables[i]);
    (void)gethostname(host, sizeof(host) - 1);
    (void)snprintf(out, MAINT_TEXT_MAX, "%.100s@%s", user ? user : "", host);
    return user && user[0] ? out : NULL;
}

/* cmd: its name is also that of the request. */
static int
maintain(struct cli_command *cmd, int argc, char **argv)
{
    struct change c = { 0 };
    bool undrain = strcmp(cmd->name, "undrain") == 0;
    const char *reason = NULL;
    const struct cli_option table[] = {
        { 0, "reason", CLI_TEXT, &reason, "TEXT", "why, for other operators", { 0 } },
        CHANGE_OPTIONS(c),
    };
    char by[MAINT_TEXT_MAX];
    struct gs_buf body;
    struct json_out j;
    uint64_t weight = 0;
    int operands;
    int code;

    cmd->options = table + undrain; /* there is no reason then */
    cmd->option_count = GS_COUNT(table) - undrain;
    code = cli_parse(cmd, argc, argv, &operands);
    if (code != CLI_GO_ON)
        return code;
    if (operands == 2 &&
        (!gs_slice_to_u64(gs_slice_str(argv[2]), &weight) || weight > MAINT_WEIGHT_MAX))
        return cli_fail(CLI_USAGE, "100 is normal, 0 stops requests",
                        "weight: \"%s\" is not a percentage from 0 to %d", argv[2],
                        MAINT_WEIGHT_MAX);
    ask_open(&c.ask);
    gs_buf_init(&body, ADMIN_BODY_MAX);
    json_init(&j, &body);
    json_obj(&j);
    json_kstr(&j, "target", argv[1]);
    if (c.ns)
        json_kstr(&j, "namespace", c.ns);
    if (operands == 2)
        json_ku64(&j, "weight", weight);
    if (reason)
        json_kstr(&j, "reason", reason);
    if (!undrain && operator_name(by))
        json_kstr(&j, "by", by);
    json_obj_end(&j);
    code = change_request(&c, "POST", gs_arena_printf(&c.ask.arena, "/api/v1/%s", cmd->name),
                          gs_buf_slice(&body));
    gs_buf_fini(&body);
    return ask_close(&c.ask, code);
}

int
cmd_drain(int argc, char **argv)
{
    struct cli_command cmd = {
        .name = "drain",
        .operands = "NODE|SERVICE/NODE|SERVICE/ADDRESS:PORT",
        .help =
            "Stop sending new requests to a node, or to instances of a service. Requests in "
            "flight\n"
            "are completed. This lasts until undrain, also over restarts. A drained node still\n"
            "serves its own applications. A drained instance is still used if no other is left.\n"
            "gossamer endpoints shows on the drained node how many requests are still ACTIVE.",
        .operands_min = 1,
        .operands_max = 1,
    };

    return maintain(&cmd, argc, argv);
}

int
cmd_undrain(int argc, char **argv)
{
    struct cli_command cmd = {
        .name = "undrain",
        .operands = "NODE|SERVICE/NODE|SERVICE/ADDRESS:PORT",
        .help = "Undo gossamer drain. Pass the same argument that you passed to drain.\n"
                "gossamer get Maintenance -A lists everything that is drained.",
        .operands_min = 1,
        .operands_max = 1,
    };

    return maintain(&cmd, argc, argv);
}

int
cmd_weight(int argc, char **argv)
{
    struct cli_command cmd = {
        .name = "weight",
        .operands = "SERVICE/NODE|SERVICE/ADDRESS:PORT PERCENT",
        .help = "Give instances of a service a larger or smaller share of its requests: 100 is\n"
                "normal, 10 is a tenth of that, 0 stops requests. This lasts until it is changed.",
        .operands_min = 2,
        .operands_max = 2,
    };

    return maintain(&cmd, argc, argv);
}
