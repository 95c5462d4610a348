/* rollout_compare.c - `gossamer compare`. It fetches the history of a service's requests and of its
 * calls to models, gives the rows to compare.h, and prints the results, with notes on what may
 * distort them. */
#include <math.h>
#include <stdio.h>

#include <gossamer/base/json_out.h>
#include <gossamer/snapshot.h>

#include "mesh/cli/command.h"
#include "mesh/cli/list.h"
#include "mesh/features/rollout/compare.h"

#define SERVICES_COMPARED_MAX 8
#define NOTES_MAX 11
#define OUTPUT_BYTES_MAX (16u << 20)

static const struct {
    const char *key, *title, *unit;
    double scale; /* multiplies the value in the table, but not in JSON */
    int decimals;
} metrics[METRICS] = {
    { "success_rate", "success", " points", 100, 2 },
    { "p50_ms", "latency p50", "ms", 1, 1 },
    { "p95_ms", "latency p95", "ms", 1, 1 },
    { "first_token_p50_ms", "first token p50", "ms", 1, 1 },
    { "input_tokens", "input tokens per request", "", 1, 1 },
    { "output_tokens", "output tokens per request", "", 1, 1 },
    { "cost", "cost per 1,000 requests", "", 1000, 3 },
    { "score", "score", "", 1, 3 },
};

struct asking {
    struct ask *ask;
    struct list_period period;
    const char *ns;
    struct comparison c;
    /* The first response from /api/v1/history. The output takes its period and its list of missing
     * nodes from there. */
    const struct tree *first;
    double anonymous; /* calls to models whose caller no node has identified */
    double changed_s; /* when the shares of the versions last changed; 0: they did not */
    const char *notes[NOTES_MAX];
    size_t note_count;
};

/* ---- asking ---- */

static int
ask_history(struct asking *s, const char *query, const char *key, const char *value, const char *ns)
{
    struct ask *a = s->ask;
    const char *path = gs_arena_printf(&a->arena, "/api/v1/history?%s", query);
    int code;

    path = list_period_path(a, ask_param(a, ask_param(a, path, key, value), "namespace", ns),
                            &s->period);
    code = list_get(a, path, NULL, NULL);
    if (code == CLI_GO_ON && !a->root)
        return cli_fail(CLI_REFUSED, NULL, "the node's response cannot be read");
    s->first = s->first ? s->first : a->root;
    return code;
}

static int
ask_changes(struct asking *s, const char *name, const char *ns)
{
    int code = ask_history(s, "total=true&by=version&step=10s", "service", name, ns);

    if (code == CLI_GO_ON)
        s->changed_s = compare_last_change(tree_list(s->ask->root, "history"));
    return code;
}

static int
ask_calls(struct asking *s, const char *ns, const char *caller, const char *as)
{
    int code = ask_history(s, "samples=true&total=true&by=caller_version", "caller",
                           gs_arena_printf(&s->ask->arena, "%s/%s", ns, caller), NULL);
    const struct tree *rows = tree_list(s->ask->root, "history");

    for (size_t i = 0; code == CLI_GO_ON && i < rows->count; i++)
        compare_add_calls(&s->c, rows->items[i], as);
    return code;
}

/* Returns the index of the first endpoint with this label, or endpoints->count if none has it. */
static size_t
find_labelled(const struct tree *endpoints, const char *label, const char *value)
{
    size_t at = 0;

    while (at < endpoints->count &&
           !tree_is(tree_find(endpoints->items[at], "labels"), label, value))
        at++;
    return at;
}

/* Adds the calls to models that the service's pods have made. The history records those calls under
 * the name of the pod's Deployment, and we can learn that name only from the labels of a current
 * endpoint. So the calls of a version without any remaining pod cannot be found, and the version is
 * marked with has_lost_calls. */
static int
ask_calls_of_pods(struct asking *s, const char *ns, const char *service, const char *as)
{
    struct ask *a = s->ask;
    const char *path = ask_param(a, "/api/v1/endpoints?mesh=false", "service", service);
    int code = ask_get(a, ask_param(a, path, "namespace", ns));
    const struct tree *all = tree_list(a->root, "endpoints");
    bool has_pods = false;

    for (size_t i = 0; code == CLI_GO_ON && i < all->count; i++) {
        const char *name = tree_text(tree_find(all->items[i], "labels"), WORKLOAD_NAME_LABEL);

        has_pods = has_pods || name;
        if (name && strcmp(name, service) != 0 &&
            find_labelled(all, WORKLOAD_NAME_LABEL, name) == i)
            code = ask_calls(s, ns, name, as);
    }
    GS_VEC_EACH(struct version_figures, v, &s->c.versions) {
        bool is_of_service = !as || strcmp(v->part_of ?: v->name, as) == 0;
        bool has_lost_label = has_pods && v->label[0] && (!as || v->part_of) &&
                              find_labelled(all, "version", v->label) == all->count;

        if (is_of_service && (has_lost_label || (as && all->count == 0)))
            v->has_lost_calls = v->calls.responses == 0;
    }
    return code;
}

/* Adds the requests that one service has received, and the calls that it has made to models. For
 * `as`, see compare_add_requests(). */
static int
ask_service(struct asking *s, const char *typed, const char *as)
{
    const char *name = typed, *ns = s->ns;
    int code = ask_service_name(s->ask, &name, &ns);
    const struct tree *rows;

    if (code == CLI_GO_ON)
        code = ask_history(s, "samples=true&by=version", "service", name, ns);
    if (code != CLI_GO_ON)
        return code;
    rows = tree_list(s->ask->root, "history");
    if (rows->count == 0)
        return cli_fail(CLI_REFUSED,
                        "gossamer edges --since 1h; for an HTTPRoute, name each backend",
                        "no node has sent a request to %s in that time", typed);
    ns = tree_text_or(rows->items[0], "namespace", "");
    for (size_t i = 0; i < rows->count; i++) {
        if (!tree_is(rows->items[i], "namespace", ns))
            return cli_fail(CLI_REFUSED, "add -n NAMESPACE", "several namespaces have a service %s",
                            name);
    }
    compare_add_service(&s->c, rows, as);
    if (!as && (code = ask_changes(s, name, ns)) != CLI_GO_ON)
        return code;
    code = ask_calls(s, ns, name, as);
    return code == CLI_GO_ON ? ask_calls_of_pods(s, ns, name, as) : code;
}

/* Counts the calls to models for which only the calling node is known, and not the calling service.
 * The compared service may have made them. */
static int
ask_anonymous(struct asking *s, const char *service)
{
    int code = ask_history(s, "by=caller", "direction", "outbound", NULL);
    const struct tree *rows = tree_list(s->ask->root, "history");

    for (size_t i = 0; code == CLI_GO_ON && i < rows->count; i++) {
        const struct tree *row = rows->items[i];

        if (strncmp(tree_text_or(row, "caller", ""), "node/", 5) == 0 &&
            !tree_is(row, "service", service) && tree_number(row, "input_tokens") > 0)
            s->anonymous += tree_number(row, "model_responses");
    }
    return code;
}

/* ---- notes ---- */

static void
note(struct asking *s, bool applies, const char *text)
{
    GS_ASSERT(s->note_count < NOTES_MAX);
    if (applies)
        s->notes[s->note_count++] = text;
}

static void
find_notes(struct asking *s)
{
    const struct comparison *c = &s->c;
    struct gs_arena *a = &s->ask->arena;
    double invalid = 0, uncounted = 0, relayed = 0, unknown = c->unattributed;
    /* For how many seconds the versions' shares of the requests have not changed. Two time steps of
     * the history, 20 s, are subtracted. */
    double steady_s = tree_number(s->first, "until") - s->changed_s - 20;
    bool is_random = true, has_lost = false, has_cost = false, lacks_price = false;

    for (size_t i = 0; i < c->versions.count; i++) {
        const struct version_figures *v = &c->versions.items[i];

        is_random = is_random && v->random >= 0.95 * v->requests;
        has_lost = has_lost || (v->has_lost_calls && compare_usage(c, i) == &v->calls);
        invalid += v->scores_invalid;
        uncounted += compare_usage(c, i)->uncounted;
        has_cost = has_cost || compare_usage(c, i)->amounts[SQUARE_COST] > 0;
        lacks_price = lacks_price || compare_usage(c, i)->unpriced > 0;
        relayed += compare_usage(c, i)->relayed;
    }
    unknown += s->anonymous;
    note(s, c->versions.count < 2,
         "There is nothing to compare: fewer than two versions had requests. Versions are subsets, "
         "or values of the label `version`. For the backends of an HTTPRoute, name each service.");
    note(s, c->versions.count >= 2 && !is_random,
         "The groups were not chosen at random: a header, a mirror or the load balancer "
         "picked the version for some requests, or only one version got them for a while. A "
         "difference may come from the requests. For a fair test, use gossamer split and --since.");
    note(s, s->changed_s > 0,
         gs_arena_printf(a,
                         "The shares of the versions changed during this period. So a difference "
                         "may come from the time, such as an outage while one version had few "
                         "requests. Choose a period with steady shares, with --since %s.",
                         steady_s >= 30 ? gs_arena_printf(a, "%.0fs", steady_s) : "and --until"));
    note(s, GS_ANY(i, c->versions.count, c->versions.items[i].part_of),
         "A subset or a service has had several versions during this period, so each has its own "
         "column. If they ran at different times, a difference may come from the time. To compare "
         "only the present release, use --since.");
    note(s, unknown > 0,
         gs_arena_printf(a,
                         "%.0f calls to models count for no version, because the node cannot tell "
                         "which one made them. %s",
                         unknown,
                         GS_ANY(i, c->versions.count, c->versions.items[i].shares_calls)
                             ? "Several columns have the same label `version`. Give each its own, "
                               "or choose a period within one release, with --since."
                             : "Give each version its own label `version`, and run it as its own "
                               "user, systemd unit or pod."));
    note(s, has_lost,
         "A version has no instance any more, so its calls to models cannot be found. Compare the "
         "versions before you remove one.");
    note(s, uncounted > 0,
         gs_arena_printf(a,
                         "%.0f responses of models had no complete token count, usually because "
                         "their callers left. Their tokens are estimated, which ~ marks.",
                         uncounted));
    note(
        s, has_cost && lacks_price,
        "A version has no cost, because some of its calls had no price when they were made. If the "
        "price came later, choose a later period with --since. gossamer cost --by model shows "
        "the models.");
    note(s, relayed > 0,
         gs_arena_printf(
             a, "%.0f tokens are left out. They count for a service that relays the calls.",
             relayed));
    note(
        s, invalid > 0,
        gs_arena_printf(a, "%.0f values of x-gossamer-score were no number from 0 to 1.", invalid));
    note(s, c->unversioned > 0 && c->versions.count > 0,
         gs_arena_printf(a, "%.0f requests went to no instance with a version.", c->unversioned));
}

/* ---- output ---- */

static void
write_number(struct json_out *j, const char *key, double value)
{
    char text[32];

    (void)snprintf(text, sizeof(text), "%.6g", value);
    json_key(j, key);
    json_raw(j, gs_slice_str(isfinite(value) ? text : "null"));
}

static void
write_differences(const struct comparison *c, size_t version, struct json_out *j)
{
    json_kobj(j, "differences");
    for (enum metric m = 0; m < METRICS; m++) {
        struct interval i = compare_interval(c, version, m);

        json_kobj(j, metrics[m].key);
        write_number(j, "difference", compare_value(c, version, m) - compare_value(c, 0, m));
        write_number(j, "low", i.is_known ? i.low : NAN);
        write_number(j, "high", i.is_known ? i.high : NAN);
        json_kstr(j, "verdict", compare_verdict(i, compare_value(c, 0, m), m));
        json_obj_end(j);
    }
    json_obj_end(j);
}

static void
write_json(const struct asking *s, struct json_out *j)
{
    const struct comparison *c = &s->c;

    json_obj(j);
    json_kdouble(j, "since", tree_number(s->first, "since"));
    json_kdouble(j, "until", tree_number(s->first, "until"));
    json_karr(j, "versions");
    for (size_t i = 0; i < c->versions.count; i++) {
        json_obj(j);
        json_kstr(j, "version", c->versions.items[i].name);
        json_ku64(j, "requests", (uint64_t)c->versions.items[i].requests);
        for (enum metric m = 0; m < METRICS; m++)
            write_number(j, metrics[m].key, compare_value(c, i, m));
        json_kbool(j, "tokens_estimated",
                   compare_is_estimate(c, i, METRIC_INPUT) ||
                       compare_is_estimate(c, i, METRIC_OUTPUT));
        if (i > 0)
            write_differences(c, i, j);
        json_obj_end(j);
    }
    json_arr_end(j);
    json_karr(j, "notes");
    for (size_t i = 0; i < s->note_count; i++)
        json_str(j, s->notes[i]);
    json_arr_end(j);
    json_key(j, "missing");
    json_tree(j, tree_list(s->first, "missing"));
    json_obj_end(j);
}

/* Formats the value of a metric. Returns NULL if the version has no value for it. */
static const char *
value_text(struct gs_arena *a, const struct comparison *c, size_t version, enum metric m)
{
    double value = compare_value(c, version, m);
    const char *mark;

    if (isnan(value))
        return NULL;
    mark = compare_is_estimate(c, version, m) ? "~" : "";
    if (m == METRIC_COST)
        return gs_arena_printf(a, "%s%s", mark, list_money_text(a, value * metrics[m].scale));
    if (m == METRIC_SUCCESS)
        return list_share_text(a, value);
    if (strcmp(metrics[m].unit, "ms") == 0)
        return list_ms_text(a, value);
    return gs_arena_printf(a, "%s%.*f%s", mark, metrics[m].decimals, value * metrics[m].scale,
                           metrics[m].unit);
}

static const char *
interval_text(struct gs_arena *a, struct interval i, enum metric m)
{
    if (!i.is_known)
        return NULL;
    return gs_arena_printf(a, "%+.*f to %+.*f%s", metrics[m].decimals, i.low * metrics[m].scale,
                           metrics[m].decimals, i.high * metrics[m].scale, metrics[m].unit);
}

/* For a model, the latency is the time until its last token. The table then also has the time to
 * the first token, so "latency" would be ambiguous. */
static const char *
title_of(const struct comparison *c, enum metric m)
{
    bool is_model = c->versions.items[0].own.first_token.count > 0;

    if (is_model && m == METRIC_P50)
        return "total time p50";
    if (is_model && m == METRIC_P95)
        return "total time p95";
    return metrics[m].title;
}

/* Prints the first version beside the version `other`, or alone if that is 0. */
static void
render_table(struct asking *s, size_t other, struct gs_buf *out)
{
    const struct comparison *c = &s->c;
    const struct version_figures *x = &c->versions.items[0], *y = &c->versions.items[other];
    struct gs_arena *a = &s->ask->arena;
    const char *const headers[] = { "", x->name, y->name, "DIFFERENCE (95 % INTERVAL)",
                                    gs_arena_printf(a, "%s IS", y->name) };
    struct cli_table t;

    cli_table_init(&t, headers, other > 0 ? GS_COUNT(headers) : 2);
    cli_table_row(&t, (const char *[]){ "requests", gs_arena_printf(a, "%.0f", x->requests),
                                        gs_arena_printf(a, "%.0f", y->requests), NULL, NULL });
    for (enum metric m = 0; m < METRICS; m++) {
        struct interval i = compare_interval(c, other, m);
        const char *const cells[] = { title_of(c, m), value_text(a, c, 0, m),
                                      value_text(a, c, other, m), interval_text(a, i, m),
                                      compare_verdict(i, compare_value(c, 0, m), m) };

        if (cells[1] || cells[2])
            cli_table_row(&t, cells);
    }
    cli_table_render(&t, cli_colour(stdout), out);
    cli_table_fini(&t);
}

static void
print(struct asking *s)
{
    GS_BUF_LOCAL(out, OUTPUT_BYTES_MAX);

    if (s->ask->format >= CLI_JSON) {
        struct json_out j = { &out };
        write_json(s, &j);
        cli_print_json(s->ask->format, gs_buf_slice(&out));
    } else {
        for (size_t i = s->c.versions.count > 1; i < s->c.versions.count; i++) {
            (void)gs_buf_put_str(&out, i > 1 ? "\n" : "");
            render_table(s, i, &out);
        }
        for (size_t i = 0; i < s->note_count; i++) {
            (void)gs_buf_put_str(&out, "\n");
            cli_wrap(&out, s->notes[i], 0);
        }
        cli_print(gs_buf_slice(&out));
        list_print_missing(s->first);
    }
}

static struct asking given = { .period.since = "1h" };

static const struct cli_option options[] = {
    LIST_PERIOD_OPTIONS(given.period),
    CLI_NAMESPACE_OPTIONS(given.ns, "only this namespace"),
};

static int
run(struct invocation *in)
{
    struct asking *s = &given;
    int code = CLI_GO_ON;

    s->ask = &in->ask;
    s->c.arena = &in->ask.arena;
    for (int i = 0; i < in->count && code == CLI_GO_ON; i++)
        code = ask_service(s, in->operands[i], in->count > 1 ? in->operands[i] : NULL);
    compare_choose_baseline(&s->c);
    if (code == CLI_GO_ON && s->c.versions.count > 0 && s->c.unattributed == 0 &&
        compare_usage(&s->c, 0) == &s->c.versions.items[0].own)
        code = ask_anonymous(s, in->operands[0]);
    if (code == CLI_GO_ON) {
        find_notes(s);
        print(s);
    }
    compare_fini(&s->c);
    return code;
}

const struct command cmd_compare = {
    .name = "compare",
    .summary = "show whether a version is better or worse",
    .help = "Show the versions of a service side by side, over the last hour by default. The\n"
            "version with the most requests comes first, and is the baseline. Each difference\n"
            "from the baseline has a 95 % interval and a verdict. Calls to models count for the\n"
            "version that made them. The score is the mean of the response header or trailer\n"
            "x-gossamer-score. With several services, each one is a version.",
    .example = "gossamer compare triage --since 1h",
    .operands = { "SERVICE[.NS]...", 1, SERVICES_COMPARED_MAX },
    CLI_OPTIONS(options),
    .run = run,
};
