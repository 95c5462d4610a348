/* why.c - `gossamer why` prints the failed and slow requests that the nodes have kept. By default,
 * causes.c groups the failures by cause. With --slow it lists the slowest requests, with --open
 * those that are still open, and with an id it shows what happened to one request or trace. */
#include <stdlib.h>
#include <time.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/map.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/requests.h>

#include "mesh/cli/causes.h"
#include "mesh/cli/command.h"
#include "mesh/cli/list.h"
#include "mesh/cli/traffic.h"
#include "mesh/cli/features/cost_run.h"
#include "mesh/node/history/period.h"

#define RECENT "5m"
/* The most rows for one service with --slow, so that the slow calls to a model do not hide all
 * others. */
#define ROWS_OF_A_SERVICE 5
#define ROWS_OF_LISTENERS 10 /* the most rows with --open for streams that only listen */
#define OUTPUT_BYTES_MAX (64u << 20)

/* ---- slow requests and traces ---- */

/* The parts of a request's latency, which are the members of "spent_ms" in its JSON. */
static const struct {
    const char *key, *word, *text;
} parts[] = {
#define X(name, key, word, text) { key, word, text },
#include <gossamer/phases.def>
#undef X
};

static double
spent_ms(const struct tree *request, size_t part)
{
    return tree_number(tree_find(request, "spent_ms"), parts[part].key);
}

static const char *
largest_part(const struct tree *request)
{
    size_t largest = 0;

    for (size_t i = 1; i < GS_COUNT(parts); i++)
        largest = spent_ms(request, i) > spent_ms(request, largest) ? i : largest;
    return spent_ms(request, largest) > 0 ? parts[largest].word : NULL;
}

/* Prints how a request's latency divides into parts. It prints nothing unless the request was kept
 * as a slow one. */
static void
print_parts(struct gs_arena *a, const struct tree *request)
{
    if (!tree_text(request, "latency_ms"))
        return;
    cli_printf("    its latency was %s:\n", list_ms_text(a, tree_number(request, "latency_ms")));
    for (size_t i = 0; i < GS_COUNT(parts); i++) {
        if (spent_ms(request, i) >= 0.05)
            cli_printf("      %12s %s\n", list_ms_text(a, spent_ms(request, i)), parts[i].text);
    }
}

struct calls {
    const struct tree **items;
    size_t count;
};

static struct gs_slice
hop_key(struct gs_arena *a, const struct tree *r)
{
    return GS_ARENA_SLICE(a, "%s %s", tree_text_or(r, "id", ""), tree_text_or(r, "service", ""));
}

/* Returns each call of this trace once, or all calls if `trace` is NULL. Both nodes of a call may
 * have kept a record of it. The caller's record is preferred, because it has all attempts. */
static struct calls
calls_of(struct gs_arena *a, const struct tree *requests, const char *trace)
{
    struct calls c = { gs_arena_alloc(a, (requests->count + 1) * sizeof(struct tree *)) };

    GS_MAP_LOCAL(sent, gs_clock_ns());
    for (size_t i = 0; i < requests->count; i++) {
        if (tree_is(requests->items[i], "direction", "outbound"))
            (void)gs_map_put(&sent, hop_key(a, requests->items[i]), &c);
    }
    GS_VEC_EACH_POINTER(const struct tree, r, requests) {
        if ((!trace || tree_is(r, "trace", trace)) &&
            (!tree_is(r, "direction", "inbound") || !gs_map_find(&sent, hop_key(a, r))))
            c.items[c.count++] = r;
    }
    return c;
}

static double
start_ms(const struct tree *r)
{
    uint64_t ms = 0;

    (void)period_read_time(gs_slice_str(tree_text_or(r, "time", "")), 0, &ms);
    return (double)ms;
}

static double
latency_ms(const struct tree *r)
{
    return tree_number(r, tree_text(r, "latency_ms") ? "latency_ms" : "ms");
}

static void
table_init(struct cli_table *t, const char *headers[static 9], const char *first)
{
    static const char *const others[] = { "LATENCY", "CALLER",   "SERVICE", "REQUEST",
                                          "STATUS",  "INSTANCE", "ID",      "MOSTLY" };

    headers[0] = first;
    memcpy(headers + 1, others, sizeof(others));
    cli_table_init(t, headers, 1 + GS_COUNT(others));
}

/* Adds the row for a request. Without is_wide, cells are shortened so that the row usually fits
 * into 100 columns. */
static void
table_row(struct cli_table *t, const char *first, const struct tree *r, bool is_wide)
{
    struct gs_arena *a = &t->arena;
    const char *flag = tree_is(r, "flag", "-") ? NULL : tree_text(r, "flag");
    const char *node = is_wide ? tree_text(r, "node") : NULL;
    const char *status = tree_text(r, "open") ? "open" : tree_text_or(r, "status", "?");
    const char *endpoint = tree_text_or(r, "endpoint", "-");
    const char *what = tree_text_or(r, "tool", tree_text_or(r, "path", ""));

    if (is_wide)
        what = gs_arena_printf(a, "%s %.80s", tree_text_or(r, "method", "?"), what);
    else
        what = gs_arena_printf(a, "%.20s", what);
    if (flag)
        status = gs_arena_printf(a, "%s %s", status, flag);
    if (node)
        endpoint = gs_arena_printf(a, "%s on %s", endpoint, node);
    cli_table_row(t, (const char *[]){ first, list_ms_text(a, latency_ms(r)),
                                       causes_short_name(a, tree_text_or(r, "caller", "-")),
                                       causes_service_of(a, r), what, status, endpoint,
                                       causes_short_id(a, tree_text_or(r, "id", "-")),
                                       largest_part(r) });
}

static void
table_print(struct cli_table *t)
{
    GS_BUF_LOCAL(out, OUTPUT_BYTES_MAX);

    cli_table_render(t, cli_colour(stdout), &out);
    cli_print(gs_buf_slice(&out));
    cli_table_fini(t);
}

static int
compare_latencies(const void *x, const void *y)
{
    double a = latency_ms(*(const struct tree *const *)x);
    double b = latency_ms(*(const struct tree *const *)y);

    return GS_CMP(b, a);
}

static void
print_slow_table(struct gs_arena *a, const struct tree *requests, enum cli_format format)
{
    struct calls c = calls_of(a, requests, NULL);
    const char *headers[9];
    GS_MAP_LOCAL(rows, gs_clock_ns()); /* for each service, how many of its rows were seen */
    struct cli_table t;

    qsort(c.items, c.count, sizeof(struct tree *), compare_latencies);
    table_init(&t, headers, "AGE");
    for (size_t i = 0; i < c.count; i++) {
        struct gs_slice service = gs_slice_str(causes_service_of(a, c.items[i]));
        uintptr_t count = (uintptr_t)gs_map_find(&rows, service) + 1;

        (void)gs_map_put(&rows, service, (void *)count);
        if (count <= ROWS_OF_A_SERVICE || format == CLI_WIDE)
            table_row(&t, list_age_text(a, (double)time(NULL) - start_ms(c.items[i]) / 1000),
                      c.items[i], format == CLI_WIDE);
    }
    table_print(&t);
}

static void
print_trace(struct gs_arena *a, const struct tree *requests, const char *trace)
{
    struct calls c = calls_of(a, requests, trace);
    const char *headers[9];
    struct cli_table t;

    if (c.count < 2)
        return;
    cli_printf("\nThe calls of trace %s that nodes have kept:\n", trace);
    table_init(&t, headers, "START");
    for (size_t i = 0; i < c.count; i++) {
        const char *start = list_ms_text(a, start_ms(c.items[i]) - start_ms(c.items[0]));

        table_row(&t, gs_arena_printf(a, "+%s", start), c.items[i], false);
    }
    table_print(&t);
}

/* ---- open requests ---- */

/* Beside requests, the list has notes of the nodes, which have no time. This prints them, and
 * removes them from the list. */
static void
take_notes(struct tree *list, bool has_service)
{
    size_t kept = 0;

    for (size_t i = 0; i < list->count; i++) {
        const struct tree *r = list->items[i];

        if (tree_text(r, "silent_worker"))
            (void)fprintf(
                stderr, "node %s: worker %s has not responded, so its open requests are missing\n",
                tree_text_or(r, "at", "?"), tree_text(r, "silent_worker"));
        else if (tree_text(r, "left_out"))
            (void)fprintf(stderr, "node %s has left out %s newer %s%s\n",
                          tree_text_or(r, "at", "?"), tree_text(r, "left_out"),
                          tree_text(r, "only_listens") ? "streams that only listen" : "requests",
                          has_service ? "" : "; choose a service with --service");
        else
            list->items[kept++] = list->items[i];
    }
    list->count = kept;
}

static const char *
span_text(struct gs_arena *a, double ms)
{
    return ms < 1000 ? gs_arena_printf(a, "%.0fms", ms) : list_age_text(a, ms / 1000);
}

static const char *
open_request_text(struct gs_arena *a, const struct tree *r)
{
    if (tree_is(r, "method", "CONNECT"))
        return "TCP";
    return gs_arena_printf(a, "%s %.80s", tree_text_or(r, "method", "?"),
                           tree_text_or(r, "tool", tree_text_or(r, "path", "")));
}

/* `held` has the requests that their instance's node has not sent on yet. The caller's node sees of
 * those only that no response has come, so the other node's wait is the more exact one. */
static void
add_open_row(struct cli_table *t, const struct tree *r, const struct gs_map *held)
{
    struct gs_arena *a = &t->arena;
    const struct tree *inbound = gs_map_find(held, hop_key(a, r));
    const struct tree *waiting = inbound && tree_is(r, "step", "SEND") ? inbound : r;
    const char *cells[] = {
        span_text(a, tree_number(r, "ms")),
        causes_short_name(a, tree_text_or(r, "caller", "-")),
        gs_arena_printf(a, "%s%s", causes_service_of(a, r),
                        tree_text(r, "mirror") ? " (mirror)" : ""),
        tree_text_or(r, "endpoint", "-"),
        causes_short_id(a, tree_text_or(r, "id", "-")),
        gs_arena_printf(a, "%s (%s%s)", tree_text_or(waiting, "waits_for", "?"),
                        span_text(a, tree_number(waiting, "waited_ms")),
                        tree_text(r, "overdue") ? ", overdue" : ""),
        tree_text_or(waiting, "due_to", "?"),
        tree_text_or(r, "at", "?"),
        tree_text_or(r, "node", "-"),
        open_request_text(a, r),
    };

    cli_table_row(t, cells);
}

/* The list is sorted by time already. Streams that only listen are the oldest of all, and the least
 * interesting, so they come last. */
static void
print_open(struct gs_arena *a, const struct tree *list, bool is_wide)
{
    static const char *const headers[] = {
        "AGE",       "CALLER", "SERVICE",   "ENDPOINT", "ID",
        "WAITS FOR", "DUE TO", "FROM NODE", "TO NODE",  "REQUEST"
    };
    struct calls c = calls_of(a, list, NULL);
    size_t listeners = 0;
    struct cli_table t;

    GS_MAP_LOCAL(held, gs_clock_ns());
    GS_VEC_EACH_POINTER(struct tree, r, list) {
        if (tree_is(r, "direction", "inbound") && !tree_is(r, "step", "SEND"))
            (void)gs_map_put(&held, hop_key(a, r), r);
    }
    cli_table_init(&t, headers, GS_COUNT(headers) - (is_wide ? 0 : 4));
    for (size_t i = 0; i < c.count; i++) {
        if (!tree_text(c.items[i], "only_listens"))
            add_open_row(&t, c.items[i], &held);
    }
    for (size_t i = 0; i < c.count; i++) {
        if (tree_text(c.items[i], "only_listens") && (++listeners <= ROWS_OF_LISTENERS || is_wide))
            add_open_row(&t, c.items[i], &held);
    }
    table_print(&t);
    (void)fflush(stdout);
    if (listeners > ROWS_OF_LISTENERS && !is_wide)
        (void)fprintf(stderr, "\n%zu more streams only listen; -o wide lists them.\n",
                      listeners - ROWS_OF_LISTENERS);
}

/* ---- one request ---- */

static const char *
url_of(struct gs_arena *a, const struct tree *r)
{
    if (tree_is(r, "method", "CONNECT"))
        return gs_arena_printf(a, "tcp://%s", tree_text_or(r, "host", "?"));
    return gs_arena_printf(a, "http://%s%s", tree_text_or(r, "host", "?"),
                           tree_text_or(r, "path", ""));
}

static void
print_hint(struct gs_arena *a, const struct tree *r)
{
    const char *caller = tree_text(r, "caller");

    (void)printf("    try: %s %s %s", cli_hint(a, "gossamer explain"),
                 cli_quote(a, tree_text_or(r, "method", "GET")), cli_quote(a, url_of(a, r)));
    if (caller && !gs_slice_starts(gs_slice_str(caller), GS_SLICE("node/")))
        (void)printf(" --from %s", cli_quote(a, caller));
    (void)printf("\n");
}

static void
print_try(struct gs_arena *a, const struct tree *t, bool is_running)
{
    const char *version = tree_text(t, "version"), *node = tree_text(t, "node");

    cli_printf("      at %s to %s", list_ms_text(a, tree_number(t, "start_ms")),
               tree_text_or(t, "endpoint", "?"));
    if (version)
        cli_printf(" version %s", version);
    if (node)
        cli_printf(" on node %s", node);
    cli_printf(", for %s:", list_ms_text(a, tree_number(t, "duration_ms")));
    if (is_running)
        cli_printf(" still running%s", tree_number(t, "status") > 0 ? "," : "");
    if (tree_number(t, "status") > 0)
        cli_printf(" status %s", tree_text(t, "status"));
    if (!tree_is(t, "flag", "-"))
        cli_printf(" %s", tree_text_or(t, "flag", ""));
    cli_printf("%s%s", tree_text(t, "reason") ? " " : "", tree_text_or(t, "reason", ""));
    if (tree_text(t, "code"))
        cli_printf(" (%s)", tree_text(t, "code"));
    cli_printf("\n");
}

static void
print_request(struct ask *a, const struct tree *r)
{
    const char *why = tree_text(r, "why"), *endpoint = tree_text(r, "endpoint");
    bool has_flag = tree_text(r, "flag") && !tree_is(r, "flag", "-");
    bool is_open = tree_text(r, "waits_for");

    cli_printf("%s  node %s  %s %s  %s", tree_text_or(r, "time", "?"), tree_text_or(r, "at", "?"),
               tree_text_or(r, "method", "?"), url_of(&a->arena, r),
               is_open && tree_is(r, "status", "0") ? "no response yet"
                                                    : tree_text_or(r, "status", "?"));
    if (has_flag)
        cli_printf(" %s", tree_text(r, "flag"));
    cli_printf("%s%s\n", why ? ": " : "", why ? why : "");
    if (is_open)
        cli_printf("    %s %s is still open: it has waited %s for %s\n",
                   tree_text(r, "mirror") ? "a mirror's copy of" : "request",
                   causes_short_id(&a->arena, tree_text_or(r, "id", "-")),
                   span_text(&a->arena, tree_number(r, "waited_ms")), tree_text(r, "waits_for"));
    if (tree_text(r, "runs_on"))
        cli_printf("    it runs on after perTryTimeout, because a retry would only add load\n");
    if (tree_text(r, "tool"))
        cli_printf("    MCP tool: %s\n", tree_text(r, "tool"));
    if (tree_text(r, "queued_ms") && !tree_is(r, "wait", "slot"))
        cli_printf("    waited %s for a slot of the instance\n",
                   list_ms_text(&a->arena, tree_number(r, "queued_ms")));
    if (tree_text(r, "cached_percent"))
        cli_printf("    the instance had seen %.0f%% of the prompt before\n",
                   tree_number(r, "cached_percent"));
    if (tree_text(r, "retried"))
        cli_printf("    retried after: %s\n", tree_text(r, "retried"));
    if (tree_text(r, "not_retried"))
        cli_printf("    not retried: %s\n", tree_text(r, "not_retried"));
    if (endpoint && !tree_text(r, "node"))
        cli_printf("    attempts %s, the last one to %s outside the mesh\n",
                   tree_text_or(r, "attempts", "?"), endpoint);
    else if (endpoint)
        cli_printf("    attempts %s, the last one to %s of %s on node %s\n",
                   tree_text_or(r, "attempts", "?"), endpoint, tree_text_or(r, "service", "?"),
                   tree_text_or(r, "node", "?"));
    for (size_t i = 0; i < tree_list(r, "tries")->count; i++)
        print_try(&a->arena, tree_list(r, "tries")->items[i],
                  is_open && i + 1 == tree_list(r, "tries")->count && !tree_is(r, "wait", "pause"));
    cli_printf("    %s %s", is_open ? "open for" : "took",
               list_ms_text(&a->arena, tree_number(r, "ms")));
    if (tree_text(r, "caller"))
        cli_printf(", from %s", tree_text(r, "caller"));
    if (tree_text(r, "trace"))
        cli_printf(", trace %s", tree_text(r, "trace"));
    cli_printf("\n");
    print_parts(&a->arena, r);
    if (tree_is(r, "method", "CONNECT") && tree_is(r, "status", "200"))
        cli_printf("    received %s bytes from the client, sent %s\n",
                   tree_text_or(r, "received_bytes", "0"), tree_text_or(r, "sent_bytes", "0"));
    if (tree_is(r, "direction", "outbound") && tree_text(r, "host") &&
        (why || tree_text(r, "retried")))
        print_hint(&a->arena, r);
}

static void
print_requests(const struct tree *list)
{
    static const struct list_column columns[] = {
        { "TIME", "time" },
        { "AT", "at" },
        { "CALLER", "caller", LIST_SERVICE },
        { "METHOD", "method" },
        { "HOST", "host" },
        { "PATH", "path" },
        { "STATUS", "status" },
        { "FLAG", "flag" },
        { "ATTEMPTS", "attempts" },
        { "ENDPOINT", "endpoint" },
        { "WHY", "why", LIST_WHY },
        { "ID", "id" },
    };

    list_print(columns, GS_COUNT(columns), list->items, list->count, CLI_WIDE);
}

/* ---- the command ---- */

static struct {
    struct list_period period;
    const char *service, *ns;
    bool slow, open;
} given;

static const struct cli_option options[] = {
    { 0, "slow", CLI_SWITCH, &given.slow, NULL, "list the slowest requests instead of failures" },
    { 0, "open", CLI_SWITCH, &given.open, NULL, "list open requests, and what each one waits for" },
    LIST_PERIOD_OPTIONS(given.period),
    { 0, "service", CLI_TEXT, &given.service, "NAME", "only requests to this service" },
    CLI_NAMESPACE_OPTIONS(given.ns, "only requests to this namespace"),
};

/* Fetches the requests. A service such as "web.shop" is first taken as a whole name, because the
 * records may be of a service that no longer exists. If that finds nothing, it may be web in the
 * namespace shop. */
static int
fetch_path(struct ask *a, const char *path)
{
    const char *service = given.service, *ns = given.ns;
    int code = list_get(a, path, service, ns);

    if (code != CLI_GO_ON || !service || !strchr(service, '.') ||
        tree_list(a->root, "why")->count > 0)
        return code;
    code = ask_service_name(a, &service, &ns);
    return code == CLI_GO_ON ? list_get(a, path, service, ns) : code;
}

static int
fetch(struct ask *a, const char *id, const struct list_period *period)
{
    const char *list = "/api/v1/why";

    if (given.slow)
        list = "/api/v1/why?slow=true";
    else if (given.open)
        list = "/api/v1/why?open=true";
    return fetch_path(a, ask_param(a, list_period_path(a, list, period), "id", id));
}

/* Returns the services that have had a problem in the period, root causes first. Without them, the
 * failures are still worth showing, so an error gives an empty list. Leaves a->root as it was. */
static const struct tree *
fetch_problems(struct ask *a, const struct list_period *period)
{
    struct tree *root = a->root, *answer = NULL;
    struct gs_why why;

    if (ask_try(a, "GET", list_period_path(a, "/api/v1/problems", period), GS_SLICE_NONE,
                SURVEY_MS + ASK_MS, &why) == GS_E_OK)
        answer = a->root;
    a->root = root;
    return tree_list(answer, "problems");
}

/* Prints the services that are in trouble as a whole. */
static void
print_troubles(struct gs_arena *a, const struct tree *problems)
{
    bool has_printed = false;

    GS_VEC_EACH_POINTER(const struct tree, p, problems) {
        if ((given.ns && !tree_is(p, "namespace", given.ns)) ||
            (given.service && !tree_is(p, "service", given.service) &&
             strcmp(causes_problem_name(a, p), given.service) != 0))
            continue;
        GS_VEC_EACH_POINTER(const struct tree, t, tree_list(p, "troubles")) {
            cli_print_wrapped(gs_arena_printf(a, "node %s: ", tree_text_or(t, "node", "?")),
                              tree_text_or(t, "text", ""));
            has_printed = true;
        }
    }
    if (has_printed)
        (void)printf("\n");
}

/* Does `gossamer why NAME` mean a service? Its exact name wins over the beginning of an id. */
static bool
is_service(struct ask *a, const char *name)
{
    struct gs_why why;

    if (ask_try(a, "GET", "/api/v1/services", GS_SLICE_NONE, SURVEY_MS + ASK_MS, &why) != GS_E_OK)
        return false;
    GS_VEC_EACH_POINTER(const struct tree, s, tree_list(a->root, "services")) {
        const char *full = gs_arena_printf(&a->arena, "%s.%s", tree_text_or(s, "service", ""),
                                           tree_text_or(s, "namespace", ""));
        size_t len = strlen(full);

        if (tree_is(s, "service", name) ||
            (strncmp(name, full, len) == 0 && (!name[len] || strncmp(name + len, ".svc", 4) == 0)))
            return true;
    }
    return false;
}

/* Returns the open requests that are overdue, and leaves a->root as it was. If that question fails,
 * its error is printed, and the failures are still worth showing. */
static struct tree
fetch_overdue(struct ask *a)
{
    struct tree *root = a->root, overdue = { .kind = TREE_SEQ };

    if (fetch_path(a, "/api/v1/why?open=true&overdue=true") == CLI_GO_ON) {
        const struct tree *open = tree_list(a->root, "why");

        /* The list has notes too. */
        overdue.items = gs_arena_alloc(&a->arena, (open->count + 1) * sizeof(*overdue.items));
        GS_VEC_EACH_POINTER(struct tree, r, open) {
            if (tree_text(r, "overdue"))
                overdue.items[overdue.count++] = r;
        }
    }
    a->root = root;
    return overdue;
}

/* Prints the request or trace with this id. A trace may have many calls, so only the longest one is
 * shown in detail, followed by a table of all. The calls of a trace have different request ids, so
 * if `id` is a request id, the table needs a second query, for its trace id. */
static void
print_one(struct ask *a, const char *id, const struct tree *list)
{
    const struct tree *longest = list->items[0];
    const char *trace;
    bool is_trace;

    for (size_t i = 1; i < list->count; i++) {
        if (tree_number(list->items[i], "ms") > tree_number(longest, "ms"))
            longest = list->items[i];
    }
    trace = tree_text(longest, "trace");
    is_trace = trace && strncmp(trace, id, strlen(id)) == 0;
    for (size_t i = 0; i < list->count; i++) {
        if (!is_trace || tree_is(list->items[i], "id", tree_text_or(longest, "id", "")) ||
            list->items[i] == longest)
            print_request(a, list->items[i]);
    }
    if (trace && (is_trace || ask_get(a, ask_param(a, "/api/v1/why", "id", trace)) == CLI_GO_ON))
        print_trace(&a->arena, tree_list(a->root, "why"), trace);
}

static void
print_slowest(struct ask *a, const struct tree *list, const char *period)
{
    if (list->count == 0) {
        (void)printf("no request from %s is known to have taken %d ms or more\n", period,
                     SLOW_MIN_MS);
        return;
    }
    print_slow_table(&a->arena, list, a->format);
    (void)fflush(stdout);
    (void)fprintf(stderr, "\nThese are the slowest requests of each service from %s.\n%s\n", period,
                  cli_hint(&a->arena, "To see where the time of one went, run gossamer why ID."));
}

/* Returns the operand if it is an id. A service becomes the value of --service. */
static const char *
take_operand(struct ask *a, const char *operand)
{
    const char *name = operand, *ns = given.ns;

    ask_split_service(a, &name, &ns);
    if (!operand || given.service || !is_service(a, name))
        return operand;
    given.service = name;
    given.ns = ns;
    return NULL;
}

/* Returns the period that the table of causes covers. */
static const struct list_period *
period_of(bool is_recent)
{
    static const struct list_period recent = { RECENT }, day = { "24h" };

    if (is_recent)
        return &recent;
    return given.period.since || given.period.until ? &given.period : &day;
}

/* Prints what comes before the table of causes, and returns the problems by which that is
 * ordered. */
static const struct tree *
print_context(struct ask *a, bool is_recent)
{
    struct traffic_refused refused = traffic_fetch_refused(
        a, given.service, given.ns, is_recent ? period_of(true) : &given.period);
    const struct tree *problems;

    traffic_print_refused(&refused);
    if (a->format != CLI_TABLE)
        return NULL;
    problems = fetch_problems(a, period_of(is_recent));
    if (!given.period.since && !given.period.until)
        print_troubles(&a->arena, problems);
    return problems;
}

/* By default, the table covers the last 5 minutes, so that old failures do not bury the current
 * ones. It covers the last day only if there were no recent failures. */
static int
run(struct invocation *in)
{
    struct ask *a = &in->ask;
    const char *id = take_operand(a, in->operands[0]);
    bool has_period = given.period.since || given.period.until;
    bool is_recent = !id && !has_period && !given.open && a->format == CLI_TABLE;
    struct tree overdue = { .kind = TREE_SEQ };
    struct tree *its_run = NULL;
    const struct tree *list, *problems = NULL;
    const char *period;
    int code;

    if (id && given.slow)
        return cli_refuse_both("why", "--slow", "an id");
    if (given.open && (given.slow || has_period))
        return cli_refuse_both("why", "--open", given.slow ? "--slow" : "a period");
    if (id && !given.open)
        its_run = command_run_fetch(a, id);
    code = fetch(a, id, is_recent ? &(struct list_period){ RECENT } : &given.period);
    if (code == CLI_GO_ON && is_recent && !given.slow)
        overdue = fetch_overdue(a);
    if (code == CLI_GO_ON && is_recent && tree_list(a->root, "why")->count + overdue.count == 0) {
        is_recent = false;
        code = fetch(a, id, &given.period);
    }
    if (code == CLI_GO_ON && its_run)
        command_run_attach(a, its_run);
    if (code != CLI_GO_ON || ask_print_json(a))
        return code;
    list = tree_list(a->root, "why");
    if (its_run) { /* the tree comes last, so that it does not scroll away */
        if (list->count > 0) {
            take_notes(tree_find(a->root, "why"), given.service);
            print_one(a, id, list);
            (void)printf("\n");
        }
        command_run_print(a, its_run);
        return code;
    }
    list_print_missing(a->root);
    if (!id && !given.slow && !given.open)
        problems = print_context(a, is_recent);
    if (list->count > 0)
        take_notes(tree_find(a->root, "why"), given.service);
    if (is_recent)
        period = "the last 5 minutes";
    else if (has_period)
        period = "this period";
    else
        period = "the last day";
    if (list->count == 0 && id && !given.open)
        return cli_fail(CLI_REFUSED,
                        "gossamer services lists the services. Nodes keep the last 256 failures, "
                        "and examples of older ones and of the slowest requests",
                        "no node knows the request or trace %s, and no service has that name", id);
    if (given.slow) {
        print_slowest(a, list, period);
    } else if (given.open && list->count == 0) {
        (void)printf(id || given.service || given.ns ? "no open request matches these options\n"
                                                     : "no request is open\n");
    } else if (given.open) {
        print_open(&a->arena, list, a->format == CLI_WIDE);
    } else if (list->count + overdue.count == 0) {
        (void)printf(has_period || given.service || given.ns
                         ? "no failed or retried request matches these options\n"
                         : "no request has failed or was retried\n");
        list_print_filter(given.ns);
    } else if (id) {
        print_one(a, id, list);
    } else if (a->format == CLI_WIDE) {
        print_requests(list);
    } else {
        causes_print(&a->arena, list, &overdue, problems);
        (void)fflush(stdout);
        (void)fprintf(stderr, "\nCOUNT is of the attempts that the nodes have kept from %s.\n%s\n",
                      period, cli_hint(&a->arena, "For one request, run gossamer why EXAMPLE."));
    }
    return code;
}

const struct command cmd_why = {
    .name = "why",
    .summary = "show why requests fail, are slow or hang, or what happened to one",
    .help =
        "Group the failures of the whole mesh by service, instance and cause, the likeliest\n"
        "first. That covers the last 5 minutes, or the last day if they had no failures.\n"
        "Without a period, it adds the open calls that are overdue, as at a service that hangs.\n"
        "It then also names the services that are overloaded, or that fail at all instances.\n"
        "-o wide lists each request that failed, was retried, got a 4xx response, or was\n"
        "cancelled. Each node lists at most 256 failures and 256 others. It keeps examples of\n"
        "each kind of failure for a day, but not the 4xx with which an MCP client negotiates.\n\n"
        "--slow lists the five slowest requests of each service, and -o wide all that are kept.\n"
        "A request can be kept if its latency is 100 ms or more.\n\n"
        "--open lists the requests that are open now, oldest first, and what each one waits for.\n"
        "Streams and connections that only listen come last.\n\n"
        "With a service, show only the requests to it.\n\n"
        "With an id, show what happened to that request on all nodes that it passed. The id is\n"
        "in the x-request-id header of requests to services, and of responses that the proxy\n"
        "makes itself. Its beginning is enough. A trace id also works. For a slow request, this\n"
        "shows where its time went, and the other calls of its trace that nodes have kept.\n"
        "An id also finds a request that is still open.\n\n"
        "The id of a run, from `gossamer cost --by run`, shows its calls to models, tools and\n"
        "agents as a tree. Repetitions share a line, which has their sums; -o wide lists each.",
    .example = "gossamer why web --since 20m",
    .operands = { "[SERVICE | ID]", 0, 1 },
    CLI_OPTIONS(options),
    .run = run,
};
