/* rollout.c - `gossamer rollout`. The nodes run the rollout; these commands start and watch it. */
#include <ctype.h>
#include <math.h>
#include <stdio.h>
#include <time.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/limits/api.h>
#include <gossamer/policy_rollout.h>
#include <gossamer/limits/http.h>

#include "mesh/cli/change.h"
#include "mesh/cli/command.h"
#include "mesh/cli/list.h"
#include "mesh/cli/traffic.h"
#include "mesh/model/catalog/progress.h"
#include "mesh/model/admin/sets.h"
#include "mesh/features/rollout/estimate.h"

#define POLL_MS 500
#define PATIENCE_MS 60000 /* how long to wait for a node that restarts */
/* The counts of the current step show the rate of calls once it has had this many, or has lasted
 * this long. Until then, the rate comes from the history of the service. */
#define RATE_CALLS_MIN 20
#define RATE_AGE_MS 3600000

struct watch {
    struct ask *ask;
    const char *service, *ns;
    char run[32];    /* empty: not known yet */
    size_t printed;  /* how many decisions were printed */
    uint64_t reason; /* reason_of() the last line, if that was about waiting */
    /* The last step, from 1, whose own counts were used for an estimate of the remaining time. */
    uint32_t estimated;
};

/* ---- how long it will take ---- */

/* Returns the service's calls per second, or 0 if they are unknown. It uses the last hour, or the
 * last day if that hour had none. The time before the first call is left out, because the service
 * may be new. An estimate is not worth an error, so a failed request only gives 0. */
static double
ask_rate(const struct ask *like, const char *service, const char *ns)
{
    static const char *const paths[] = {
        "/api/v1/history?total=true&by=version&since=1h&step=10s",
        "/api/v1/history?total=true&by=version&since=24h&step=5m"
    };
    struct ask a = { .socket = like->socket };
    double calls = 0, first_s = 0, until_s = 0;
    struct gs_why why;

    ask_open(&a);
    for (size_t i = 0; i < GS_COUNT(paths) && calls == 0; i++) {
        const char *path =
            ask_param(&a, ask_param(&a, paths[i], "service", service), "namespace", ns);

        if (ask_try(&a, "GET", path, GS_SLICE_NONE, SURVEY_MS + ASK_MS, &why) != GS_E_OK)
            break;
        first_s = until_s = tree_number(a.root, "until");
        GS_VEC_EACH_POINTER(const struct tree, row, tree_list(a.root, "history")) {
            calls += tree_number(row, "requests");
            first_s = fmin(first_s, tree_number(row, "time"));
        }
    }
    (void)ask_close(&a, CLI_GOOD);
    return calls / fmax(until_s - first_s, 10);
}

static double
step_calls(const struct tree *r)
{
    return tree_number(r, "stable_step_requests") + tree_number(r, "canary_step_requests");
}

static bool
shows_own_rate(const struct tree *r)
{
    return (step_calls(r) >= RATE_CALLS_MIN && tree_number(r, "step_age_ms") > 0) ||
           tree_number(r, "step_age_ms") >= RATE_AGE_MS;
}

/* Returns estimate_text() for the status r of a rollout, or NULL if the rollout is not running. */
static const char *
estimate_of(struct ask *a, const struct tree *r)
{
    const struct tree *steps = tree_list(r, "steps");
    struct estimate_input in = { .step_s = tree_number(r, "step_time_ms") / 1000,
                                 .age_s = tree_number(r, "step_age_ms") / 1000,
                                 .finished = tree_number(r, "canary_step_requests"),
                                 .has_started = true };
    uint64_t percent;

    if (!tree_is(r, "state", "running") || !tree_text(r, "step_age_ms"))
        return NULL;
    for (size_t i = (size_t)fmax(tree_number(r, "step"), 1) - 1;
         i < steps->count && in.count < ROLLOUT_STEPS_MAX; i++) {
        if (gs_slice_to_u64(steps->items[i]->text, &percent))
            in.percents[in.count++] = (uint32_t)percent;
    }
    in.rate = shows_own_rate(r) ? step_calls(r) / fmin(in.age_s, ESTIMATE_COUNTS_KEPT_S)
                                : ask_rate(a, tree_text(r, "service"), tree_text(r, "namespace"));
    return estimate_text(&in, &a->arena);
}

/* ---- output ---- */

static void
print_step(struct ask *a, double seconds, const char *state, const char *text)
{
    cli_print_wrapped(gs_arena_printf(&a->arena, "%s  %-11s  ",
                                      list_time_text(&a->arena, seconds, LIST_CLOCK), state),
                      text);
}

static void
print_decisions(struct ask *a, const struct tree *r, size_t first)
{
    const struct tree *all = tree_list(r, "decisions");

    for (size_t i = first; i < all->count; i++) {
        const struct tree *d = all->items[i];
        const char *text = tree_text_or(d, "reason", "");

        if (tree_text(d, "percent"))
            text = gs_arena_printf(&a->arena, "%s gets %s %%: %s", tree_text_or(r, "canary", "?"),
                                   tree_text(d, "percent"), text);
        print_step(a, tree_number(d, "time"), tree_text_or(d, "state", "?"), text);
    }
}

/* `count` and `mean` are the keys of the version's figures in the status r. */
static const char *
score_text(struct ask *a, const struct tree *r, const char *count, const char *mean)
{
    return tree_text(r, count) ? gs_arena_printf(&a->arena, "%.3f, the mean of %s responses",
                                                 tree_number(r, mean), tree_text(r, count))
                               : "none";
}

static void
print_outdated(const struct tree *r)
{
    if (tree_is(r, "outdated", "true"))
        cli_print_wrapped("note      ", "this run was about other labels of the canary, so it has "
                                        "not judged the version that the subset selects now");
}

static const char *
cost_text(struct ask *a, const struct tree *r, const char *key)
{
    return tree_text(r, key) ? list_money_text(&a->arena, tree_number(r, key)) : "unknown";
}

static void
print_cost(struct ask *a, const struct tree *r)
{
    list_use_currency(r);
    if (tree_text(r, "cold_cache"))
        (void)printf("cost      %s: %s for a call%s; %s: %s\n", tree_text_or(r, "canary", "?"),
                     cost_text(a, r, "canary_cost"),
                     tree_is(r, "cold_cache", "true") ? ", with a cold cache" : "",
                     tree_text_or(r, "stable", "?"), cost_text(a, r, "stable_cost"));
    if (tree_text(r, "max_cost"))
        (void)printf("max cost  %s times that of the stable version\n", tree_text(r, "max_cost"));
}

static void
print_status(struct ask *a, const struct tree *r)
{
    const char *stable = tree_text_or(r, "stable", ""), *canary = tree_text_or(r, "canary", "?");
    const struct tree *steps = tree_list(r, "steps");
    const char *estimate = estimate_of(a, r);

    (void)printf(
        "service   %s\nversions  %s%s%s\nstate     %s\n",
        list_service_text(&a->arena, tree_text_or(r, "service", "?"), tree_text(r, "namespace")),
        stable, stable[0] ? " to " : "", canary, tree_text_or(r, "state", "?"));
    if (tree_text(r, "waiting"))
        cli_print_wrapped("waiting   ", tree_text(r, "waiting"));
    if (estimate)
        cli_print_wrapped("estimate  ", estimate);
    (void)printf("steps    ");
    for (size_t i = 0; i < steps->count; i++)
        (void)printf((double)i + 1 == tree_number(r, "step") && tree_text(r, "decider") ? " [%s %%]"
                                                                                        : " %s %%",
                     steps->items[i]->text.ptr);
    (void)printf(", at least %s each\n",
                 list_age_text(&a->arena, tree_number(r, "step_time_ms") / 1000));
    if (tree_text(r, "max_latency_ms"))
        (void)printf("latency   at most %s ms, for 95 %% of requests\n",
                     tree_text(r, "max_latency_ms"));
    if (tree_text(r, "canary_requests"))
        (void)printf("failed    %s: %s of %s requests, before retries; %s: %s of %s\n", canary,
                     tree_text_or(r, "canary_failed", "?"), tree_text(r, "canary_requests"), stable,
                     tree_text_or(r, "stable_failed", "?"),
                     tree_text_or(r, "stable_requests", "?"));
    if (tree_number(r, "canary_requests") > 0 && a->format == CLI_WIDE)
        (void)printf(
            "margin    a failure rate up to %.2f points above that of %s could go unnoticed\n",
            tree_number(r, "unnoticed_percent"), stable);
    if (tree_text(r, "canary_scores") || tree_text(r, "stable_scores"))
        (void)printf("score     %s: %s; %s: %s\n", canary,
                     score_text(a, r, "canary_scores", "canary_score"), stable,
                     score_text(a, r, "stable_scores", "stable_score"));
    print_cost(a, r);
    print_outdated(r);
    if (traffic_has_other_callers(a, tree_text(r, "service"), tree_text(r, "namespace")))
        cli_print_wrapped("note      ",
                          "the instances seem to get calls that passed no route, such as those "
                          "from outside the mesh, or a node's search for the instance that has a "
                          "task. The rollout neither steers nor judges them, so they can reach "
                          "the new version even after a rollback");
    if (tree_text(r, "decider") && a->format == CLI_WIDE)
        (void)printf("decider   node %s gathers the counts\n", tree_text(r, "decider"));
    if (tree_list(r, "decisions")->count > 0)
        (void)printf("\n");
    print_decisions(a, r, 0);
}

static void
print_table(struct ask *a, const struct tree *list)
{
    static const struct list_column columns[] = {
        { "SERVICE", "service", LIST_SERVICE },
        { "FROM", "stable" },
        { "TO", "canary" },
        { "STATE", "state" },
        { "SHARE", "percent", LIST_PERCENT },
        { "REASON", "reason" },
    };

    /* What a rollout waits for now says more than why its step began. */
    GS_VEC_EACH_POINTER(const struct tree, r, list) {
        if (tree_text(r, "waiting") && tree_find(r, "reason"))
            *tree_find(r, "reason") = *tree_find(r, "waiting");
    }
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
    if (w->run[0])
        return cli_fail(CLI_REFUSED, "gossamer rollout status",
                        "%s has no rollout any more: it was deleted or replaced", w->service);
    return cli_fail(CLI_REFUSED, "gossamer rollout status lists all rollouts with their services",
                    "no rollout is for a service named %s; this command takes the name of the "
                    "service, and not that of the Rollout",
                    w->service);
}

/* Returns a hash of what the rollout waits for. Words that begin with a number are left out,
 * because a countdown or a growing count is no new reason. */
static uint64_t
reason_of(const struct tree *rollout)
{
    struct gs_slice rest = gs_slice_str(tree_text(rollout, "waiting")), word;
    uint64_t hash = 0;

    while (gs_slice_cut(&rest, ' ', &word))
        hash = isdigit((unsigned char)word.ptr[word.ptr[0] == '('])
                   ? hash
                   : gs_hash(word.ptr, word.len, hash);
    return hash;
}

/* Returns CLI_GO_ON while the rollout has not ended. */
static int
report_progress(struct watch *w)
{
    const struct tree *list = tree_list(w->ask->root, "rollouts");
    const struct tree *r = list->count > 0 ? list->items[0] : NULL;
    uint64_t now_ms = gs_clock_wall_ms();

    if (!r || (w->run[0] && !tree_is(r, "run", w->run)))
        return refuse_unknown(w);
    if (!w->run[0] && tree_is(r, "awaits_subsets", "true"))
        return CLI_GO_ON; /* the new labels may start the run that the caller is waiting for */
    (void)snprintf(w->run, sizeof(w->run), "%s", tree_text_or(r, "run", "?"));
    if (w->ask->format < CLI_JSON && tree_list(r, "decisions")->count > w->printed) {
        print_decisions(w->ask, r, w->printed);
        w->printed = tree_list(r, "decisions")->count;
        w->reason = 0;
    } else if (w->ask->format < CLI_JSON && tree_text(r, "waiting") && reason_of(r) != w->reason) {
        w->reason = reason_of(r);
        print_step(w->ask, (double)now_ms / 1000, "waiting", tree_text(r, "waiting"));
    }
    if (w->ask->format < CLI_JSON && shows_own_rate(r) && tree_number(r, "step") > w->estimated) {
        const char *estimate = estimate_of(w->ask, r);

        w->estimated = (uint32_t)tree_number(r, "step");
        if (estimate)
            print_step(w->ask, (double)now_ms / 1000, "estimate", estimate);
    }
    (void)fflush(stdout);
    if (tree_is(r, "state", "pending") || tree_is(r, "state", "running") ||
        tree_is(r, "state", "paused"))
        return CLI_GO_ON;
    if (w->ask->format < CLI_JSON)
        print_outdated(r);
    (void)ask_print_json(w->ask);
    return tree_is(r, "state", "promoted") && !tree_is(r, "outdated", "true") ? CLI_GOOD
                                                                              : CLI_REFUSED;
}

/* Polls the status of the rollout and prints its progress until it ends. Each response gets an
 * arena of its own, so that memory does not grow during a rollout that lasts for hours. */
static int
watch_to_the_end(const struct ask *like, const char *service, const char *ns)
{
    struct watch w = { .service = service, .ns = ns };
    int code = CLI_GO_ON;

    for (unsigned failures = 0; code == CLI_GO_ON;) {
        struct ask a = { .socket = like->socket, .format = like->format };
        struct gs_why why;
        gs_err e;

        w.ask = &a;
        ask_open(&a);
        e = ask_try(&a, "GET", status_path(&w), GS_SLICE_NONE, SURVEY_MS + ASK_MS, &why);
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
    const char *to, *from, *steps, *max_cost;
    uint64_t step_ms, latency_ms;
    bool detach;
};

static bool
write_steps(const char *text, struct json_out *j)
{
    struct gs_slice rest = gs_slice_str(text), word;
    uint64_t percent;

    json_karr(j, "steps");
    while (gs_slice_cut(&rest, ',', &word)) {
        if (!gs_slice_to_u64(gs_slice_trim(word), &percent))
            return false;
        json_u64(j, percent);
    }
    json_arr_end(j);
    return text[0] != '\0';
}

/* Returns the name for the Rollout, which is usually that of the service. But we must not replace a
 * Rollout from a file. The next `apply` of that file would bring it back, and so run it again. */
static const char *
choose_name(struct start *s, const char *service)
{
    struct ask *a = s->change.ask;
    const struct tree *metadata;
    struct gs_why why;

    if (ask_try(a, "GET", ask_object(a, "Rollout", s->change.ns, service), GS_SLICE_NONE, ASK_MS,
                &why) != GS_E_OK ||
        a->status != 200)
        return service;
    metadata = tree_find(a->root, "metadata");
    if (tree_find(tree_find(metadata, "annotations"), SET_GENERATED) &&
        !tree_find(tree_find(metadata, "labels"), SET_LABEL))
        return service;
    return gs_arena_printf(&a->arena, "%s-manual", service);
}

/* Writes the manifest of the Rollout. Its annotation ROLLOUT_RUN has the current time, so that a
 * new run starts even if an identical rollout has ended before. */
static bool
write_manifest(struct start *s, const char *service, struct json_out *j)
{
    struct gs_arena *a = &s->change.ask->arena;

    json_obj(j);
    json_kstr(j, "apiVersion", "gossamer.dev/v1");
    json_kstr(j, "kind", "Rollout");
    json_kobj(j, "metadata");
    json_kstr(j, "name", choose_name(s, service));
    json_kobj(j, "annotations");
    json_kstr(j, SET_GENERATED, "true");
    json_kstr(j, ROLLOUT_RUN, gs_arena_printf(a, "%llu", (unsigned long long)gs_clock_wall_ms()));
    json_obj_end(j);
    json_obj_end(j);
    json_kobj(j, "spec");
    json_kstr(j, "host", service);
    json_kstr(j, "to", s->to);
    json_kstr_optional(j, "from", s->from);
    if (s->step_ms > 0)
        json_kstr(j, "stepTime", gs_arena_printf(a, "%llums", (unsigned long long)s->step_ms));
    if (s->latency_ms > 0)
        json_kstr(j, "maxLatency", gs_arena_printf(a, "%llums", (unsigned long long)s->latency_ms));
    if (s->max_cost) {
        json_key(j, "maxCost");
        json_raw(j, gs_slice_str(s->max_cost));
    }
    if (s->steps && !write_steps(s->steps, j))
        return false;
    json_obj_end(j);
    json_obj_end(j);
    return true;
}

/* Is the text a number such as 2 or 1.5? */
static bool
is_multiple(const char *text)
{
    struct gs_slice fraction = gs_slice_str(text), whole;
    uint64_t n;

    return gs_slice_cut(&fraction, '.', &whole) && gs_slice_to_u64(whole, &n) && text[0] != '0' &&
           (!strchr(text, '.') || gs_slice_to_u64(fraction, &n));
}

/* Applies the Rollout. Unlike in `apply`, it is no error if some node does not confirm it, because
 * that does not hold the rollout up. */
static int
send_manifest(struct start *s, const char *service)
{
    struct ask *a = s->change.ask;
    const char *path = ask_param(a, "/api/v1/apply?wait=2s", "namespace", s->change.ns);
    GS_BUF_LOCAL(body, ADMIN_BODY_MAX);
    struct json_out j = { &body };
    int code;

    if (s->max_cost && !is_multiple(s->max_cost))
        return cli_fail(CLI_USAGE, "--max-cost 1.5",
                        "rollout start: --max-cost needs a number of at least 1");
    if (!write_manifest(s, service, &j))
        return cli_fail(CLI_USAGE, "--steps 5,25,50", "rollout start: --steps needs percentages");
    path = ask_param(a, path, "dry_run", s->change.dry_run ? "true" : NULL);
    code = ask_node(a, "POST", path, gs_buf_slice(&body), ASK_MS);
    for (size_t i = 0; code == CLI_GO_ON && i < tree_list(a->root, "applied")->count; i++)
        (void)ask_print_findings(tree_list(a->root, "applied")->items[i], "warnings", stderr);
    return code;
}

/* Prints how long the rollout will take, if the rate of calls is what limits it. The node has
 * accepted the options already. With -o json, the text goes to standard error. */
static void
print_estimate(struct start *s, const char *service)
{
    struct ask *a = s->change.ask;
    const struct tree *applied = tree_list(a->root, "applied");
    const char *ns = applied->count > 0 ? tree_text(applied->items[0], "namespace") : s->change.ns;
    struct estimate_input in = { .percents = { ROLLOUT_DEFAULT_STEPS },
                                 .count = s->steps ? 0 : ROLLOUT_DEFAULT_STEP_COUNT,
                                 .step_s = (double)(s->step_ms ?: ROLLOUT_DEFAULT_STEP_MS) / 1000,
                                 .rate = ask_rate(a, service, ns) };
    struct gs_slice rest = gs_slice_str(s->steps), word;
    const char *text;
    uint64_t percent;

    while (s->steps && in.count < ROLLOUT_STEPS_MAX && gs_slice_cut(&rest, ',', &word) &&
           gs_slice_to_u64(gs_slice_trim(word), &percent))
        in.percents[in.count++] = (uint32_t)percent;
    text = estimate_text(&in, &a->arena);
    if (text && a->format < CLI_JSON)
        cli_print_wrapped("", text);
    else if (text)
        (void)fprintf(stderr, "%s\n", text);
}

static struct start start;

static const struct cli_option start_options[] = {
    { 0, "to", CLI_TEXT, &start.to, "VERSION", "the new version" },
    { 0, "from", CLI_TEXT, &start.from, "VERSION", "the stable version (default: the one in use)" },
    { 0, "steps", CLI_TEXT, &start.steps, "LIST", "percent of requests in each step (5,25,50)" },
    { 0, "step-time", CLI_VALUE, &start.step_ms, "TIME", "minimum duration of each step (3m)",
      CLI_DURATION(1000, 43200000) },
    { 0, "max-latency", CLI_VALUE, &start.latency_ms, "TIME",
      "roll back if only the new version's p95 is above this", CLI_DURATION(1, 3600000) },
    { 0, "max-cost", CLI_TEXT, &start.max_cost, "FACTOR",
      "roll back if a call costs over this many times as much" },
    { 0, "no-wait", CLI_SWITCH, &start.detach, NULL, "return at once" },
    { 0, "dry-run", CLI_SWITCH, &start.change.dry_run, NULL, "check it, but start nothing" },
    { 'n', "namespace", CLI_TEXT, &start.change.ns, "NS", "namespace (default: that of the node)" },
};

static void
print_started(const struct start *s, const char *service)
{
    const char *ns = s->change.ns;
    bool names_namespace = ns && !strchr(service, '.');

    if (s->change.dry_run)
        (void)printf("The rollout of %s to %s could start. Nothing was changed.\n", service, s->to);
    else if (s->detach)
        (void)printf(
            "The rollout to %s has started. Follow it with: gossamer rollout status %s%s%s\n",
            s->to, service, names_namespace ? "." : "", names_namespace ? ns : "");
    else
        (void)printf("The rollout of %s to %s continues even if this command ends.\n", service,
                     s->to);
}

static int
start_rollout(struct invocation *in)
{
    struct start *s = &start;
    struct ask *a = s->change.ask = &in->ask;
    const char *service = in->operands[0];
    int code;

    if (!s->to)
        return cli_fail(CLI_USAGE, "gossamer rollout start SERVICE --to v2",
                        "rollout start: --to is required");
    code = ask_service_name(a, &service, &s->change.ns);
    if (code == CLI_GO_ON)
        code = send_manifest(s, service);
    if (code == CLI_GO_ON && a->format < CLI_JSON)
        print_started(s, in->operands[0]);
    if (code == CLI_GO_ON)
        print_estimate(s, service);
    if (code == CLI_GO_ON && (s->detach || s->change.dry_run))
        (void)ask_print_json(a);
    else if (code == CLI_GO_ON)
        code = watch_to_the_end(a, service, s->change.ns);
    return code;
}

static const struct command start_command = {
    .name = "rollout start",
    .summary = "release a new version step by step, and wait for the result",
    .help =
        "Send more and more requests to a new version, and compare it with the stable one.\n"
        "The nodes roll it back as soon as it fails more often, or reports a clearly lower\n"
        "x-gossamer-score. They promote it after the last step. Exits with 0 when it is\n"
        "promoted, and with 1 otherwise. The rollout continues if you interrupt this command.\n"
        "Versions are subsets, or values of the label `version`.\n\n"
        "Each step needs 100 calls to the new version, so the default steps need 2,600 calls.\n"
        "If calls are rare, the command estimates how long that will take, also with --dry-run.",
    .example = "gossamer rollout start web --to v2 --steps 10,50",
    .operands = { "SERVICE[.NS] --to VERSION", 1, 1 },
    CLI_OPTIONS(start_options),
    .run = start_rollout,
};

/* ---- the other commands ---- */

static struct change change;
static bool waits;

static const struct cli_option status_options[] = {
    { 'w', "wait", CLI_SWITCH, &waits, NULL, "wait for the end, and exit as `start` does" },
    CLI_NAMESPACE_OPTIONS(change.ns, "only this namespace"),
};

static int
show_status(struct invocation *in)
{
    struct ask *a = &in->ask;
    struct watch w = { a, in->operands[0], change.ns };
    int code;

    ask_split_service(a, &w.service, &w.ns);
    if (waits && !w.service)
        return cli_fail(CLI_USAGE, NULL, "rollout status: --wait needs a service");
    if (waits)
        return watch_to_the_end(a, w.service, w.ns);
    code = ask_get(a, status_path(&w));
    if (code == CLI_GO_ON && w.service && tree_list(a->root, "rollouts")->count == 0)
        code = refuse_unknown(&w);
    if (code != CLI_GO_ON || ask_print_json(a))
        return code;
    if (w.service)
        print_status(a, tree_list(a->root, "rollouts")->items[0]);
    else
        print_table(a, tree_list(a->root, "rollouts"));
    list_print_missing(a->root);
    return code;
}

static const struct command status_command = {
    .name = "rollout status",
    .summary = "show its progress, and the reason for each decision",
    .help = "Show a rollout, with the reason for each decision. Without a service, list all.",
    .example = "gossamer rollout status web",
    .operands = { "[SERVICE[.NS]]", 0, 1 },
    CLI_OPTIONS(status_options),
    .run = show_status,
};

static const struct cli_option order_options[] = { CHANGE_OPTIONS(change) };

/* Sends a command such as `rollout pause` to the node. The command's last word is also the last
 * part of the request's path, as in /api/v1/rollouts/pause. */
static int
send_order(struct invocation *in)
{
    const char *order = strchr(in->command->name, ' ') + 1, *service = in->operands[0];
    struct gs_arena *arena = &in->ask.arena;
    GS_BUF_LOCAL(body, ADMIN_BODY_MAX);

    change.ask = &in->ask;
    change.decision =
        gs_arena_printf(arena, "%s%s", order, strcmp(order, "abort") == 0 ? "ed" : "d");
    ask_split_service(&in->ask, &service, &change.ns);
    struct json_out j = { &body };
    json_obj(&j);
    json_kstr(&j, "service", service);
    json_kstr_optional(&j, "namespace", change.ns);
    json_obj_end(&j);
    return change_request(&change, "POST", gs_arena_printf(arena, "/api/v1/rollouts/%s", order),
                          gs_buf_slice(&body));
}

#define ORDER(word, text)                                                                          \
    (&(const struct command){ .name = "rollout " word,                                             \
                              .summary = text,                                                     \
                              .help = "For the rollout of a service: " text ".",                   \
                              .example = "gossamer rollout " word " web",                          \
                              .operands = { "SERVICE[.NS]", 1, 1 },                                \
                              CLI_OPTIONS(order_options),                                          \
                              .run = send_order })

const struct command cmd_rollout = {
    .name = "rollout",
    .summary = "release a new version, with an automatic rollback",
    .commands = CLI_COMMANDS(&start_command, &status_command,
                             ORDER("pause", "stay at this step; it can still be rolled back"),
                             ORDER("resume", "continue after a pause"),
                             ORDER("promote", "send all requests to the new version now"),
                             ORDER("abort", "send all requests back to the stable version")),
};
