/* maintain.c - `gossamer drain`, `undrain` and `weight` send their target to the node as it was
 * typed. The node finds out whether it names a node or instances of a service. */
#include <stdlib.h>
#include <unistd.h>

#include <gossamer/base/json_out.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/policy.h>

#include "mesh/cli/change.h"
#include "mesh/cli/command.h"

/* Returns "user@host" of whoever runs the command, or NULL if the user is unknown. It is stored as
 * information for other operators, and is not authenticated. */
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

static struct change change;
static const char *reason;

static const struct cli_option options[] = {
    { 0, "reason", CLI_TEXT, &reason, "TEXT", "why, for other operators" },
    CHANGE_OPTIONS(change),
};
static const struct cli_option undrain_options[] = { CHANGE_OPTIONS(change) };

/* Runs `gossamer drain`, `undrain` or `weight`. Each posts to /api/v1/NAME, where NAME is the name
 * of the command. */
static int
maintain(struct invocation *in)
{
    const char *command = in->command->name, *percent = in->operands[1];
    char by[MAINT_TEXT_MAX];
    GS_BUF_LOCAL(body, ADMIN_BODY_MAX);
    uint64_t weight = 0;

    if (percent && (!gs_slice_to_u64(gs_slice_str(percent), &weight) || weight > MAINT_WEIGHT_MAX))
        return cli_fail(CLI_USAGE, "100 is normal, 0 stops requests",
                        "weight: \"%s\" is not a percentage from 0 to %d", percent,
                        MAINT_WEIGHT_MAX);
    struct json_out j = { &body };
    json_obj(&j);
    json_kstr(&j, "target", in->operands[0]);
    json_kstr_optional(&j, "namespace", change.ns);
    if (percent)
        json_ku64(&j, "weight", weight);
    json_kstr_optional(&j, "reason", reason);
    if (strcmp(command, "undrain") != 0 && operator_name(by))
        json_kstr(&j, "by", by);
    json_obj_end(&j);
    change.ask = &in->ask;
    return change_request(&change, "POST", gs_arena_printf(&in->ask.arena, "/api/v1/%s", command),
                          gs_buf_slice(&body));
}

const struct command cmd_drain = {
    .name = "drain",
    .summary = "stop sending requests to a node or an instance; undrain reverses it",
    .help = "Stop sending new requests to a node, or to instances of a service. Requests in\n"
            "flight are completed. This lasts until undrain, also over restarts. A drained node\n"
            "still serves its own applications. A drained instance is used if no other is left.\n"
            "gossamer endpoints shows on the drained node how many requests are still ACTIVE.",
    .example = "gossamer drain a2 --reason \"new disk\"",
    .operands = { "NODE|SERVICE/NODE|SERVICE/ADDRESS:PORT|SERVICE/TARGET", 1, 1 },
    CLI_OPTIONS(options),
    .run = maintain,
};

const struct command cmd_undrain = {
    .name = "undrain",
    .summary = "send requests to a drained node or instance again",
    .help = "Undo gossamer drain. Pass the same argument that you passed to drain.\n"
            "gossamer get Maintenance -A lists everything that is drained.",
    .example = "gossamer undrain a2",
    .operands = { "NODE|SERVICE/NODE|SERVICE/ADDRESS:PORT|SERVICE/TARGET", 1, 1 },
    CLI_OPTIONS(undrain_options),
    .run = maintain,
};

const struct command cmd_weight = {
    .name = "weight",
    .summary = "give an instance a larger or smaller share",
    .help = "Give instances of a service a larger or smaller share of its requests: 100 is\n"
            "normal, 10 is a tenth of that, 0 stops requests. This lasts until it is changed.",
    .example = "gossamer weight web/a2 10",
    .operands = { "SERVICE/NODE|SERVICE/ADDRESS:PORT|SERVICE/TARGET PERCENT", 2, 2 },
    CLI_OPTIONS(options),
    .run = maintain,
};
