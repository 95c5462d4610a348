/* command.c - `gossamer rollout`. The nodes run the rollout; these commands start and watch it. */
#include <stdio.h>
#include <time.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/limits.h>
#include <gossamer/policy_rollout.h>

#include "mesh/cli/change.h"
#include "mesh/cli/list.h"

#define POLL_MS 500
#define WAITING_EVERY_MS 10000 /* between two lines of progress without a decision */
#define PATIENCE_MS 60000      /* for a node that restarts */

struct watch {
    struct ask *ask;
    const char *service, *ns;
    char run[32];   /* empty: not known yet */
    size_t printed; /* decisions */
    uint64_t printed_ms;
};

/* ---- output ---- */

static void
print_time(double seconds)
{
    time_t t = (time_t)seconds;
    char text[16] = "";
    struct tm tm;

    if (localtime_r(&t, &tm))
        (void)strftime(text, sizeof(text), "%H:%M:%S", &tm);
    (void)printf("%s  ", text);
}

static void
print_decisions(const struct tree *r, size_t first)
{
    const struct tree *all = ask_list(r, "decisions");

    for (size_t i = first; i < all->count; i++) {
        const struct tree *d = all->items[i];

        print_time(ask_number(d, "time"));
        (void)printf("%-11s  ", ask_text_or(d, "state", "?"));
        if (ask_text(d, "percent"))
            (void)printf("%s gets %s %%: ", ask_text_or(r, "canary", "?"), ask_text(d, "percent"));
        (void)printf("%s\n", ask_text_or(d, "reason", ""));
    }
}

static void
print_status(struct ask *a, const struct tree *r)
{
    const char *stable = ask_text_or(r, "stable", ""), *canary = ask_text_or(r, "canary", "?");
    const struct tree *steps = ask_list(r, "steps");

    (void)printf("service   %s.%s\nversions  %s%s%s\nstate     %s\nsteps    ",
                 ask_text_or(r, "service", "?"), ask_text_or(r, "namespace", "?"), stable,
                 stable[0] ? " to " : "", canary, ask_text_or(r, "state", "?"));
    for (size_t i = 0; i < steps->count; i++)
        (void)printf((double)i + 1 == ask_number(r, "step") && ask_text(r, "decider") ? " [%s %%]"
                                                                                      : " %s %%",
                     steps->items[i]->text.ptr);
    (void)printf(", at least %s each\n",
                 list_age_text(&a->arena, ask_number(r, "step_time_ms") / 1000));
    if (ask_text(r, "max_latency_ms"))
        (void)printf("latency   at most %s ms, for 95 %% of requests\n",
                     ask_text(r, "max_latency_ms"));
    if (ask_text(r, "canary_requests"))
        (void)printf("failed    %s: %s of %s first attempts; %s: %s of %s\n", canary,
                     ask_text_or(r, "canary_failed", "?"), ask_text(r, "canary_requests"), stable,
                     ask_text_or(r, "stable_failed", "?"), ask_text_or(r, "stable_requests", "?"));
    if (ask_number(r, "canary_requests") > 0)
        (void)printf(
            "margin    a failure rate up to %.2f points above that of %s could go unnoticed\n",
            ask_number(r, "unnoticed_percent"), stable);
    if (ask_text(r, "waiting"))
        (void)printf("waiting   %s\n", ask_text(r, "waiting"));
    if (ask_text(r, "decider"))
        (void)printf("decider   node %s gathers the counts\n", ask_text(r, "decider"));
    if (ask_list(r, "decisions")->count > 0)
        (void)printf("\n");
    print_decisions(r, 0);
}

static void
print_table(struct ask *a, const struct tree *list)
{
    static const struct list_column columns[] = {
        { "NAMESPACE", "namespace" }, { "SERVICE", "service" }, { "FROM", "stable" },
        { "TO", "canary" },           { "STATE", "state" },     { "PERCENT", "percent" },
        { "REASON", "reason" },
    };

    if (list->count > 0)
        list_print(columns, GS_COUNT(columns), list->items, list->count, a->format);
    else
        (void)printf("There is no rollout. Start one: %s\n",
                     cli_hint(&a->arena, "gossamer rollout start SERVICE --to v2"));
}

/* ---- watching ---- */

static const char *
status_path(const struct watch *w)
{
    return ask_param(w->ask, ask_param(w->ask, "/api/v1/rollouts", "service", w->service),
                     "namespace", w->ns);
}

static int
refuse_unknown(const struct watch *w)
{
    return cli_fail(CLI_REFUSED, "gossamer rollout status", "%s has no rollout%s", w->service,
                    w->run[0] ? " any more: it was deleted or replaced" : "");
}

/* Returns CLI_GO_ON while the rollout has not ended. */
static int
report_progress(struct watch *w)
{
    const struct tree *list = ask_list(w->ask->root, "rollouts");
    const struct tree *r = list->count > 0 ? list->items[0] : NULL;
    uint64_t now_ms = gs_clock_wall_ms();

    if (!r || (w->run[0] && !ask_is(r, "run", w->run)))
        return refuse_unknown(w);
    (void)snprintf(w->run, sizeof(w->run), "%s", ask_text_or(r, "run", "?"));
    if (w->ask->format < CLI_JSON && ask_list(r, "decisions")->count > w->printed) {
        print_decisions(r, w->printed);
        w->printed = ask_list(r, "decisions")->count;
        w->printed_ms = now_ms;
    } else if (w->ask->format < CLI_JSON && ask_text(r, "waiting") &&
               now_ms - w->printed_ms >= WAITING_EVERY_MS) {
        print_time((double)now_ms / 1000);
        (void)printf("%-11s  %s\n", "waiting", ask_text(r, "waiting"));
        w->printed_ms = now_ms;
    }
    (void)fflush(stdout);
    if (ask_is(r, "state", "pending") || ask_is(r, "state", "running") ||
        ask_is(r, "state", "paused"))
        return CLI_GO_ON;
    (void)ask_print_json(w->ask);
    return ask_is(r, "state", "promoted") ? CLI_GOOD : CLI_REFUSED;
}

/* Each response gets an arena of its own, because a rollout may last for hours. */
static int
watch_to_the_end(const struct ask *like, const char *service, const char *ns)
{
    struct watch w = { .service = service, .ns = ns, .printed_ms = gs_clock_wall_ms() };
    int code = CLI_GO_ON;

    for (unsigned failures = 0; code == CLI_GO_ON;) {
        struct ask a = { .socket = like->socket, .format = like->format };
        struct gs_why why;
        gs_err e;

        ask_open(w.ask = &a);
        e = ask_try(&a, "GET", status_path(&w), GS_SLICE_NONE, ASK_MS, &why);
        failures = e == GS_E_OK ? 0 : failures + 1;
        if (e == GS_E_OK && (code = ask_result(&a)) == CLI_GO_ON)
            code = a.root ? report_progress(&w) : CLI_UNREACHABLE;
        else if (e != GS_E_OK && (!w.run[0] || failures > PATIENCE_MS / POLL_MS))
            code = cli_unreachable(e, a.socket, &why);
        (void)ask_close(&a, code);
        if (code == CLI_GO_ON)
            (void)nanosleep(&(struct timespec){ .tv_nsec = POLL_MS * 1000000L }, NULL);
    }
    return code;
}

/* ---- start ---- */

struct start {
    struct change change;
    const char *to, *from, *steps;
    uint64_t step_ms, latency_ms;
    bool detach;
};

static bool
write_steps(const char *text, struct json_out *j)
{
    struct gs_slice rest = gs_slice_str(text), word;
    uint64_t percent;

    json_key(j, "steps");
    json_arr(j);
    while (gs_slice_cut(&rest, ',', &word)) {
        if (!gs_slice_to_u64(gs_slice_trim(word), &percent))
            return false;
        json_u64(j, percent);
    }
    json_arr_end(j);
    return text[0] != '\0';
}

/* The annotation makes it a new version, even if the same rollout has ended before. */
static bool
write_manifest(struct start *s, const char *service, struct json_out *j)
{
    struct gs_arena *a = &s->change.ask.arena;

    json_obj(j);
    json_kstr(j, "apiVersion", "gossamer.dev/v1");
    json_kstr(j, "kind", "Rollout");
    json_key(j, "metadata");
    json_obj(j);
    json_kstr(j, "name", service);
    json_key(j, "annotations");
    json_obj(j);
    json_kstr(j, ROLLOUT_RUN, gs_arena_printf(a, "%llu", (unsigned long long)gs_clock_wall_ms()));
    json_obj_end(j);
    json_obj_end(j);
    json_key(j, "spec");
    json_obj(j);
    json_kstr(j, "host", service);
    json_kstr(j, "to", s->to);
    if (s->from)
        json_kstr(j, "from", s->from);
    if (s->step_ms > 0)
        json_kstr(j, "stepTime", gs_arena_printf(a, "%llums", (unsigned long long)s->step_ms));
    if (s->latency_ms > 0)
        json_kstr(j, "maxLatency", gs_arena_printf(a, "%llums", (unsigned long long)s->latency_ms));
    if (s->steps && !write_steps(s->steps, j))
        return false;
    json_obj_end(j);
    json_obj_end(j);
    return true;
}

/* A node that has not confirmed does not hold the rollout up, so it is no error here. */
static int
send_manifest(struct start *s, const char *service)
{
    struct ask *a = &s->change.ask;
    const char *path = ask_param(a, "/api/v1/apply?wait=2s", "namespace", s->change.ns);
    struct gs_buf body;
    struct json_out j;
    int code;

    gs_buf_init(&body, ADMIN_BODY_MAX);
    json_init(&j, &body);
    code =
        write_manifest(s, service, &j)
            ? ask_node(a, "POST", ask_param(a, path, "dry_run", s->change.dry_run ? "true" : NULL),
                       gs_buf_slice(&body), ASK_MS)
            : cli_fail(CLI_USAGE, "--steps 5,25,50", "rollout start: --steps needs percentages");
    for (size_t i = 0; code == CLI_GO_ON && i < ask_list(a->root, "applied")->count; i++)
        (void)ask_print_findings(ask_list(a->root, "applied")->items[i], "warnings", stderr);
    gs_buf_fini(&body);
    return code;
}

static int
cmd_start(int argc, char **argv)
{
    struct start s = { 0 };
    const struct cli_option table[] = {
        { 0, "to", CLI_TEXT, &s.to, "VERSION", "the new version", { 0 } },
        { 0,
          "from",
          CLI_TEXT,
          &s.from,
          "VERSION",
          "the stable version (default: the one in use)",
          { 0 } },
        { 0,
          "steps",
          CLI_TEXT,
          &s.steps,
          "LIST",
          "percent of requests in each step (5,25,50)",
          { 0 } },
        { 0,
          "step-time",
          CLI_VALUE,
          &s.step_ms,
          "TIME",
          "minimum duration of each step (3m)",
          { .kind = VALUE_DURATION, .min = 1000, .max = 43200000 } },
        { 0,
          "max-latency",
          CLI_VALUE,
          &s.latency_ms,
          "TIME",
          "roll back if only the new version's p95 is above this",
          { .kind = VALUE_DURATION, .min = 1, .max = 3600000 } },
        { 0, "no-wait", CLI_SWITCH, &s.detach, NULL, "return at once", { 0 } },
        { 0, "dry-run", CLI_SWITCH, &s.change.dry_run, NULL, "check it, but start nothing", { 0 } },
        { 'n',
          "namespace",
          CLI_TEXT,
          &s.change.ns,
          "NS",
          "namespace (default: that of the node)",
          { 0 } },
        ASK_OPTIONS(s.change.ask),
    };
    const struct cli_command cmd = {
        "rollout start",
        "SERVICE[.NS] --to VERSION",
        "Send more and more requests to a new version, and compare it with the stable one.\n"
        "The nodes roll it back as soon as it fails more often, and promote it after the last\n"
        "step. Exits with 0 when it is promoted, and with 1 otherwise. The rollout continues\n"
        "if you interrupt this command. Versions are subsets, or values of the label `version`.",
        table,
        GS_COUNT(table),
        1,
        1
    };
    struct ask *a = &s.change.ask;
    const char *service;
    int operands, code = cli_parse(&cmd, argc, argv, &operands);

    if (code != CLI_GO_ON)
        return code;
    if (!s.to)
        return cli_fail(CLI_USAGE, "gossamer rollout start SERVICE --to v2",
                        "rollout start: --to is required");
    ask_open(a);
    service = argv[1];
    code = ask_service_name(a, &service, &s.change.ns);
    if (code == CLI_GO_ON)
        code = send_manifest(&s, service);
    if (code == CLI_GO_ON && a->format < CLI_JSON)
        (void)printf(s.change.dry_run
                         ? "The rollout of %s to %s could start. Nothing was changed.\n"
                         : "The rollout of %s to %s continues even if this command ends.\n",
                     argv[1], s.to);
    if (code == CLI_GO_ON && (s.detach || s.change.dry_run))
        (void)ask_print_json(a);
    else if (code == CLI_GO_ON)
        code = watch_to_the_end(a, service, s.change.ns);
    return ask_close(a, code);
}

/* ---- the other commands ---- */

static int
cmd_status(int argc, char **argv)
{
    struct ask a = { 0 };
    struct watch w = { &a };
    bool wait = false;
    const struct cli_option table[] = {
        { 'w',
          "wait",
          CLI_SWITCH,
          &wait,
          NULL,
          "wait for the end, and exit as `start` does",
          { 0 } },
        { 'n', "namespace", CLI_TEXT, &w.ns, "NS", "namespace", { 0 } },
        ASK_OPTIONS(a),
    };
    const struct cli_command cmd = {
        "rollout status",
        "[SERVICE[.NS]]",
        "Show a rollout, with the reason for each decision. Without a service, list all.",
        table,
        GS_COUNT(table),
        0,
        1
    };
    int operands, code = cli_parse(&cmd, argc, argv, &operands);

    if (code != CLI_GO_ON)
        return code;
    if (wait && operands == 0)
        return cli_fail(CLI_USAGE, NULL, "rollout status: --wait needs a service");
    w.service = operands > 0 ? argv[1] : NULL;
    if (wait)
        return watch_to_the_end(&a, w.service, w.ns);
    ask_open(&a);
    code = ask_node(&a, "GET", status_path(&w), GS_SLICE_NONE, ASK_MS);
    if (code == CLI_GO_ON && w.service && ask_list(a.root, "rollouts")->count == 0)
        code = refuse_unknown(&w);
    if (code != CLI_GO_ON || ask_print_json(&a))
        return ask_close(&a, code);
    if (w.service)
        print_status(&a, ask_list(a.root, "rollouts")->items[0]);
    else
        print_table(&a, ask_list(a.root, "rollouts"));
    list_print_missing(a.root);
    return ask_close(&a, code);
}

static int cmd_order(int argc, char **argv);

static const struct cli_entry commands[] = {
    { "start", cmd_start, "release a new version step by step, and wait for the result" },
    { "status", cmd_status, "show its progress, and the reason for each decision" },
    { "pause", cmd_order, "stay at this step; it can still be rolled back" },
    { "resume", cmd_order, "continue after a pause" },
    { "promote", cmd_order, "send all requests to the new version now" },
    { "abort", cmd_order, "send all requests back to the stable version" },
};

static int
cmd_order(int argc, char **argv)
{
    struct change c = { 0 };
    const struct cli_option table[] = { CHANGE_OPTIONS(c) };
    const char *command = argv[0];
    char name[32], done[32], path[64], help[128];
    const struct cli_command cmd = { name, "SERVICE[.NS]", help, table, GS_COUNT(table), 1, 1 };
    struct gs_buf body;
    struct json_out j;
    int operands, code;

    for (size_t i = 0; i < GS_COUNT(commands); i++) {
        if (strcmp(commands[i].name, command) == 0)
            (void)snprintf(help, sizeof(help), "For the rollout of a service: %s.",
                           commands[i].help);
    }
    (void)snprintf(done, sizeof(done), "%s%s", command, strcmp(command, "abort") == 0 ? "ed" : "d");
    c.decision = done;
    (void)snprintf(name, sizeof(name), "rollout %s", command);
    (void)snprintf(path, sizeof(path), "/api/v1/rollouts/%s", command);
    if ((code = cli_parse(&cmd, argc, argv, &operands)) != CLI_GO_ON)
        return code;
    ask_open(&c.ask);
    gs_buf_init(&body, ADMIN_BODY_MAX);
    json_init(&j, &body);
    json_obj(&j);
    json_kstr(&j, "service", argv[1]);
    if (c.ns)
        json_kstr(&j, "namespace", c.ns);
    json_obj_end(&j);
    code = change_request(&c, "POST", path, gs_buf_slice(&body));
    gs_buf_fini(&body);
    return ask_close(&c.ask, code);
}

int
cmd_rollout(int argc, char **argv)
{
    return cli_dispatch("gossamer rollout", commands, GS_COUNT(commands), argc, argv, NULL);
}
