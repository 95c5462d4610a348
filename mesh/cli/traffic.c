/* traffic.c - `gossamer stat` and `edges` print the requests of the whole mesh in one period:
 * `stat` by service, and `edges` by caller and service. The node adds up the figures. This file
 * chooses the period, leaves out the rows and columns that add nothing, and prints the tables. */
#include "mesh/cli/traffic.h"

#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/map.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/services.h>

#include "mesh/cli/command.h"
#include "mesh/cli/list.h"

#define REFUSED_SHOWN_MAX 5

enum by { BY_SERVICE, BY_NODE, BY_CALLER, BY_VERSION, BY_TOOL, BY_ROUTE, BY_DEFAULT };

static struct {
    const char *ns;
    uint32_t by;
    bool local, watch;
    struct list_period period;
} given = { .by = BY_DEFAULT };

/* ---- columns ---- */

/* clang-format off */
#define KEY_COLUMNS                                                                                \
    { "SERVICE", "service", LIST_SERVICE },                                                        \
    { "PORT", "port", LIST_TEXT, LIST_IF_PRESENT },                                                \
    { "SITE", "site", LIST_TEXT, LIST_IF_PRESENT },                                                \
    { "SUBSET", "subset", LIST_TEXT, LIST_IF_ANY },                                                \
    { "VERSION", "version", LIST_TEXT, LIST_IF_PRESENT },                                          \
    { "CALLER", "caller", LIST_SERVICE, LIST_IF_PRESENT },                                         \
    { "FROM", "caller_site", LIST_TEXT, LIST_IF_PRESENT },                                         \
    { "NODE", "node", LIST_TEXT, LIST_IF_PRESENT }
#define UNSERVED_COLUMNS                                                                           \
    { "REFUSED", "refused", LIST_TEXT, LIST_IF_ANY },                                              \
    { "CHALLENGED", "challenged", LIST_TEXT, LIST_IF_ANY },                                        \
    { "CANCELLED", "cancelled", LIST_TEXT, LIST_IF_ANY },                                          \
    { "OVERDUE", "overdue", LIST_TEXT, LIST_IF_ANY },                                              \
    { "4XX", "client_errors", LIST_TEXT, LIST_IF_ANY }
#define PERIOD_COLUMN { "LAST", "period", LIST_TEXT, LIST_IF_PRESENT }
/* clang-format on */

static const struct list_column stat_columns[] = {
    KEY_COLUMNS,
    { "DIRECTION", "direction", LIST_TEXT, LIST_IF_PRESENT },
    PERIOD_COLUMN,
    { "REQUESTS", "requests" },
    { "FAILED", "failed" },
    UNSERVED_COLUMNS,
    { "SUCCESS", "success_rate", LIST_SUCCESS },
    { "RATE", "rps", LIST_RATE },
    { "P50", "p50_ms", LIST_MS },
    { "P95", "p95_ms", LIST_MS, LIST_WIDE },
    { "P99", "p99_ms", LIST_MS },
    { "TOTAL P99", "total_p99_ms", LIST_MS, LIST_WIDE },
    { "ACTIVE", "active", LIST_TEXT, LIST_WIDE },
    { "RETRIES", "retries", LIST_TEXT, LIST_WIDE },
    { "CODES", "codes", LIST_ITEMS, LIST_WIDE },
    { "FLAGS", "flags", LIST_ITEMS, LIST_WIDE },
    { "GRPC ERRORS", "grpc_errors", LIST_ITEMS, LIST_WIDE },
    { "CALLERS", "callers", LIST_ITEMS, LIST_WIDE },
};

static const struct list_column token_columns[] = {
    KEY_COLUMNS,
    { "DIRECTION", "direction", LIST_TEXT, LIST_IF_PRESENT },
    PERIOD_COLUMN,
    { "INPUT TOKENS", "input_tokens", LIST_TOKENS },
    { "OUTPUT TOKENS", "output_tokens", LIST_TOKENS },
    { "COST", "cost", LIST_COST, LIST_IF_ANY },
    { "UNKNOWN", "usage_unknown", LIST_TEXT, LIST_WIDE },
    { "PARTIAL", "usage_partial" },
    { "FIRST TOKEN P50", "first_token_p50_ms", LIST_MS },
    { "P99", "first_token_p99_ms", LIST_MS, LIST_WIDE },
    { "TOTAL P50", "total_p50_ms", LIST_MS },
};

static const struct list_column tcp_columns[] = {
    KEY_COLUMNS,
    { "DIRECTION", "direction", LIST_TEXT, LIST_IF_PRESENT },
    PERIOD_COLUMN,
    { "CONNECTIONS", "connections" },
    { "OPEN", "open_connections" },
    { "RECEIVED", "received_bytes", LIST_BYTES },
    { "SENT", "sent_bytes", LIST_BYTES },
    { "DURATION", "connection_mean_ms", LIST_MS },
};

static const struct list_column tool_columns[] = {
    KEY_COLUMNS,
    { "TOOL", "tool" },
    PERIOD_COLUMN,
    { "CALLS", "requests" },
    { "FAILED", "failed" },
    { "TOOL ERRORS", "tool_errors" },
    UNSERVED_COLUMNS,
    { "SUCCESS", "success_rate", LIST_SUCCESS },
    { "RATE", "rps", LIST_RATE, LIST_WIDE },
    { "P50", "p50_ms", LIST_MS },
    { "P95", "p95_ms", LIST_MS, LIST_WIDE },
    { "P99", "p99_ms", LIST_MS },
    { "CALLERS", "callers", LIST_ITEMS, LIST_WIDE },
};

static const struct list_column route_columns[] = {
    KEY_COLUMNS,
    { "ROUTE", "route" },
    PERIOD_COLUMN,
    { "REQUESTS", "requests" },
    { "FAILED", "failed" },
    UNSERVED_COLUMNS,
    { "SUCCESS", "success_rate", LIST_SUCCESS },
    { "RATE", "rps", LIST_RATE, LIST_WIDE },
    { "P50", "p50_ms", LIST_MS },
    { "P95", "p95_ms", LIST_MS, LIST_WIDE },
    { "P99", "p99_ms", LIST_MS },
};

static const struct list_column edge_columns[] = {
    { "CALLER", "caller", LIST_SERVICE },
    { "FROM", "caller_site", LIST_TEXT, LIST_IF_PRESENT },
    { "CALLER VERSION", "caller_version", LIST_TEXT, LIST_IF_PRESENT },
    { "SERVICE", "service", LIST_SERVICE },
    { "PORT", "port", LIST_TEXT, LIST_IF_PRESENT },
    { "SITE", "site", LIST_TEXT, LIST_IF_PRESENT },
    { "VERSION", "version", LIST_TEXT, LIST_IF_PRESENT },
    { "PROVIDER", "provider", LIST_TEXT, LIST_IF_PRESENT },
    { "NODE", "node", LIST_TEXT, LIST_IF_PRESENT },
    PERIOD_COLUMN,
    { "REQUESTS", "requests" },
    { "FAILED", "failed" },
    UNSERVED_COLUMNS,
    { "SUCCESS", "success_rate", LIST_SUCCESS },
    { "RATE", "rps", LIST_RATE },
    { "P50", "p50_ms", LIST_MS, LIST_WIDE },
    { "P99", "p99_ms", LIST_MS },
    { "SECURED", "secured" },
    { "COST", "cost", LIST_COST, LIST_IF_ANY },
    { "OPEN", "open_connections", LIST_TEXT, LIST_IF_ANY },
    { "ACTIVE", "active", LIST_TEXT, LIST_WIDE },
    { "CONNECTIONS", "connections", LIST_TEXT, LIST_WIDE },
    { "RECEIVED", "received_bytes", LIST_BYTES, LIST_WIDE },
    { "SENT", "sent_bytes", LIST_BYTES, LIST_WIDE },
    { "DURATION", "connection_mean_ms", LIST_MS, LIST_WIDE },
    { "TOTAL P99", "total_p99_ms", LIST_MS, LIST_WIDE },
    { "RETRIES", "retries", LIST_TEXT, LIST_WIDE },
    { "CODES", "codes", LIST_ITEMS, LIST_WIDE },
    { "FLAGS", "flags", LIST_ITEMS, LIST_WIDE },
    { "GRPC ERRORS", "grpc_errors", LIST_ITEMS, LIST_WIDE },
    { "INPUT TOKENS", "input_tokens", LIST_TOKENS, LIST_WIDE },
    { "OUTPUT TOKENS", "output_tokens", LIST_TOKENS, LIST_WIDE },
    { "UNKNOWN", "usage_unknown", LIST_TEXT, LIST_WIDE },
    { "PARTIAL", "usage_partial", LIST_TEXT, LIST_WIDE },
    { "RELAYED TOKENS", "relayed_tokens", LIST_TEXT, LIST_WIDE },
    { "TOKENS", "tokens_by_model", LIST_ITEMS, LIST_WIDE },
};

/* ---- asking ---- */

static bool
wants_text(const struct ask *a)
{
    return a->format == CLI_TABLE || a->format == CLI_WIDE;
}

static int
fetch_period(struct ask *a, const char *view, const char *service, const struct list_period *p)
{
    static const char *const words[] = { "service", "node", "caller", "version", "tool", "route" };
    const char *path = gs_arena_printf(&a->arena, "/api/v1/%s?mesh=%s&by=%s", view,
                                       given.local ? "false" : "true", words[given.by]);

    return list_fetch(a, list_period_path(a, path, p), view, service, given.ns);
}

/* What a row is about. Its subsets, ports and directions are left out, so that the rows which a
 * reader compares with each other cover the same period. */
static struct gs_slice
subject_of(struct gs_arena *arena, const struct tree *row)
{
    static const char *const keys[] = { "service", "namespace", "caller", "node",
                                        "version", "provider",  "tool",   "route" };
    const char *text = "";

    for (size_t i = 0; i < GS_COUNT(keys); i++)
        text = gs_arena_printf(arena, "%s%s\n", text, tree_text_or(row, keys[i], ""));
    return gs_slice_str(text);
}

static struct tree *
with_period(struct gs_arena *arena, struct tree *row, const char *period)
{
    struct tree_pair *pairs = gs_arena_alloc(arena, (row->count + 1) * sizeof(*pairs));
    struct tree *text = gs_arena_alloc(arena, sizeof(*text));

    *text = (struct tree){ .kind = TREE_SCALAR, .text = gs_slice_str(period) };
    row->pairs = memcpy(pairs, row->pairs, row->count * sizeof(*pairs));
    pairs[row->count++] = (struct tree_pair){ .key = GS_SLICE("period"), .value = text };
    return row;
}

/* Adds the missing nodes of a longer period to those of the response `to`, unless it has them. */
static void
add_missing(struct gs_arena *arena, const struct tree *to, const struct tree *longer)
{
    const struct tree *more = tree_list(longer, "missing");
    struct tree *all = tree_find(to, "missing"), **items;
    GS_MAP_LOCAL(known, gs_clock_ns());

    if (!all || all->kind != TREE_SEQ || more->count == 0)
        return;
    items = gs_arena_alloc(arena, (all->count + more->count) * sizeof(*items));
    for (size_t i = 0; i < all->count; i++) {
        items[i] = all->items[i];
        (void)gs_map_put(&known, gs_slice_str(tree_text_or(items[i], "node", "")), items[i]);
    }
    GS_VEC_EACH_POINTER(struct tree, m, more) {
        if (!gs_map_find(&known, gs_slice_str(tree_text_or(m, "node", ""))))
            items[all->count++] = m;
    }
    all->items = items;
}

/* A table without a period covers the last minute. But an agent may call a service once an hour,
 * and that must not look as if nobody called it. So whatever has no row in the last minute gets its
 * rows from the last hour, or else from the last day. They follow the others. A node that has left
 * in that day has taken such rows with it, so it counts as missing. */
static int
fetch_latest(struct ask *a, const char *view, const char *service, struct tree *out)
{
    static const char *const periods[] = { "1m", "1h", "24h" };
    GS_VEC(struct tree *) rows = { NULL };
    struct tree *minute = NULL;
    int code = CLI_GO_ON;

    GS_MAP_LOCAL(shown, gs_clock_ns()); /* subject_of() -> the period of its rows */
    for (const char *const *p = periods; p < periods + GS_COUNT(periods); p++) {
        if ((code = fetch_period(a, view, service, &(struct list_period){ *p })) != CLI_GO_ON)
            break;
        if (minute)
            add_missing(&a->arena, minute, a->root);
        minute = minute ?: a->root;
        GS_VEC_EACH_POINTER(struct tree, row, tree_list(a->root, view)) {
            struct gs_slice subject = subject_of(&a->arena, row);

            if (!gs_map_find(&shown, subject))
                (void)gs_map_put(&shown, subject, (void *)(uintptr_t)p);
            if (row->kind == TREE_MAP && gs_map_find(&shown, subject) == p)
                *GS_VEC_PUSH(&rows) = with_period(&a->arena, row, *p);
        }
    }
    *out = (struct tree){ .kind = TREE_SEQ, .count = rows.count };
    out->items = gs_arena_alloc(&a->arena, (rows.count + 1) * sizeof(*rows.items));
    for (size_t i = 0; i < rows.count; i++)
        out->items[i] = rows.items[i];
    gs_free(rows.items);
    a->root = code == CLI_GO_ON ? minute : a->root;
    return code;
}

/* JSON without a period has the counts since each process started. */
static int
fetch(struct ask *a, const char *view, const char *service, struct tree *rows)
{
    int code;

    if (!given.period.since && !given.period.until && wants_text(a))
        return fetch_latest(a, view, service, rows);
    code = fetch_period(a, view, service, &given.period);
    *rows = *tree_list(a->root, view);
    return code;
}

/* ---- calls that no node counts ---- */

static bool
is_same_service(const struct tree *a, const struct tree *b)
{
    return tree_is(a, "service", tree_text_or(b, "service", "")) &&
           tree_is(a, "namespace", tree_text_or(b, "namespace", ""));
}

static bool
has_service(const struct tree *list, const struct tree *row)
{
    return GS_ANY(i, list->count, is_same_service(list->items[i], row));
}

/* Returns one item of the list for each service that passes the filters. */
static struct tree
select_services(struct ask *a, const struct tree *all, const char *service, const char *ns)
{
    struct tree refused = { .kind = TREE_SEQ };

    refused.items = gs_arena_alloc(&a->arena, (all->count + 1) * sizeof(*refused.items));
    GS_VEC_EACH_POINTER(struct tree, row, all) {
        const char *name = tree_text_or(row, "service", ""),
                   *in = tree_text_or(row, "namespace", "");
        /* The operator may have typed "web", "web.shop" or "web.shop.svc.cluster.local". */
        const char *whole = gs_arena_printf(&a->arena, "%s.%s.svc.cluster.local.", name, in);
        bool is_named = !service || (strncmp(whole, service, strlen(service)) == 0 &&
                                     whole[strlen(service)] == '.');

        if (is_named && (!ns || strcmp(ns, in) == 0) && !has_service(&refused, row))
            refused.items[refused.count++] = row;
    }
    return refused;
}

struct traffic_refused
traffic_fetch_refused(struct ask *a, const char *service, const char *ns,
                      const struct list_period *period)
{
    struct traffic_refused refused = { { .kind = TREE_SEQ }, { .kind = TREE_SEQ } };
    const char *path =
        list_period_path(a, "/api/v1/refused?mesh=true",
                         period->since || period->until ? period : &(struct list_period){ "24h" });
    struct tree *root = a->root;
    struct gs_slice body = a->body;
    unsigned status = a->status;
    struct gs_why why;

    if (ask_try(a, "GET", path, GS_SLICE_NONE, ASK_MS, &why) == GS_E_OK) {
        refused.now = select_services(a, tree_list(a->root, "refused"), service, ns);
        refused.earlier = select_services(a, tree_list(a->root, "outages"), service, ns);
    }
    a->root = root;
    a->body = body;
    a->status = status;
    return refused;
}

static void
print_outage(const struct tree *o)
{
    GS_ARENA_LOCAL(arena, 512);
    double count = tree_number(o, "count");

    (void)fprintf(stderr,
                  "%s.%s had no ready endpoint %s %s %s %s:\n"
                  "  any calls at such a time were refused, and not counted\n",
                  tree_text_or(o, "service", "?"), tree_text_or(o, "namespace", "?"),
                  count > 1 ? gs_arena_printf(&arena, "%.0f times between", count) : "from",
                  list_time_text(&arena, tree_number(o, "from"), LIST_DATE_TIME),
                  count > 1 ? "and" : "to",
                  list_time_text(&arena, tree_number(o, "to"), LIST_DATE_TIME));
}

void
traffic_print_refused(const struct traffic_refused *refused)
{
    const struct tree *now = &refused->now, *earlier = &refused->earlier;

    (void)fflush(stdout);
    for (size_t i = 0; i < now->count && i < REFUSED_SHOWN_MAX; i++)
        (void)fprintf(stderr,
                      "%s.%s has no ready endpoint: its calls are refused, and not counted\n",
                      tree_text_or(now->items[i], "service", "?"),
                      tree_text_or(now->items[i], "namespace", "?"));
    if (now->count > REFUSED_SHOWN_MAX)
        (void)fprintf(stderr, "so are the calls to %zu more services\n",
                      now->count - REFUSED_SHOWN_MAX);
    for (size_t i = 0; i < earlier->count && i < REFUSED_SHOWN_MAX; i++)
        print_outage(earlier->items[i]);
    if (earlier->count > REFUSED_SHOWN_MAX)
        (void)fprintf(stderr,
                      "%zu more services had no ready endpoint for a time: see gossamer events\n",
                      earlier->count - REFUSED_SHOWN_MAX);
}

/* In a table without a period, each row has its own. Returns true if the outage has ended before
 * all rows of its service begin. Without a row, the table claims that nobody has called all day. */
static bool
is_before_rows(const struct tree *outage, const struct tree *rows, double now_s)
{
    double longest_s = 0;

    GS_VEC_EACH_POINTER(const struct tree, row, rows) {
        double row_s = tree_is(row, "period", "1m")   ? 60
                       : tree_is(row, "period", "1h") ? 3600
                                                      : 86400;

        if (is_same_service(row, outage))
            longest_s = GS_MAX(longest_s, row_s);
    }
    /* The nodes widen a period to whole steps of their history, so we allow half as much again. */
    return longest_s > 0 && tree_number(outage, "to") < now_s - 1.5 * longest_s;
}

static void
drop_older_outages(struct tree *outages, const struct tree *rows, double now_s)
{
    size_t kept = 0;

    for (size_t i = 0; i < outages->count; i++) {
        if (!is_before_rows(outages->items[i], rows, now_s))
            outages->items[kept++] = outages->items[i];
    }
    outages->count = kept;
}

/* ---- what a default table leaves out ---- */

struct counts {
    double requests, failed, client_errors, refused, challenged, cancelled, open, retries;
};

/* The counts for one port of a service, as its callers and as its instances have recorded them. */
struct sides {
    struct counts outbound, inbound;
    bool has_outbound;
};

static struct gs_slice
key_of(struct gs_arena *arena, const struct tree *row, const char *port)
{
    return GS_ARENA_SLICE(arena, "%s %s %s", tree_text_or(row, "namespace", ""),
                          tree_text_or(row, "service", ""), port);
}

static struct sides *
sides_of(struct gs_map *all, struct gs_arena *arena, const struct tree *row)
{
    struct gs_slice key = key_of(arena, row, tree_text_or(row, "port", ""));

    if (!gs_map_find(all, key))
        (void)gs_map_put(all, key, gs_arena_zalloc(arena, sizeof(struct sides)));
    return gs_map_find(all, key);
}

/* Adds a row to the counts of its side. A caller counts a retried request once, but the instances
 * count each attempt. So the retries are added to the callers' requests, to make both
 * comparable. */
static void
add_row(struct sides *s, const struct tree *row)
{
    bool is_outbound = tree_is(row, "direction", "outbound");
    struct counts *c = is_outbound ? &s->outbound : &s->inbound;
    double retries = is_outbound ? tree_number(row, "retries") : 0;

    if (!is_outbound && !tree_is(row, "direction", "inbound"))
        return;
    s->has_outbound = s->has_outbound || is_outbound;
    c->requests += tree_number(row, "requests") + retries + tree_number(row, "active");
    c->failed += tree_number(row, "failed");
    c->client_errors += tree_number(row, "client_errors");
    c->refused += tree_number(row, "refused");
    c->challenged += tree_number(row, "challenged");
    c->cancelled += tree_number(row, "cancelled");
    c->retries += retries;
    c->open += tree_number(row, "open_connections");
}

/* Returns by how much the inbound count exceeds the outbound one. It allows a margin of 10 %,
 * because the nodes do not count at the same instant. */
static double
excess(double inbound, double outbound)
{
    return inbound > 1.1 * outbound ? inbound - 1.1 * outbound : 0;
}

/* Returns the requests that the mesh has let through, without client errors and cancelled ones. */
static double
served(const struct counts *c)
{
    return c->requests - c->refused - c->challenged - c->client_errors - c->cancelled;
}

/* Returns true if the instances have counted clearly more served requests, failures or connections
 * than the callers in the mesh. For each retry, an instance may have counted a failed attempt.
 *
 * A node that looks for the instance of a task asks several, while its caller counts one request.
 * At an instance that lacks the task, that is a client error or a cancelled stream, which served()
 * leaves out. But JSON-RPC's "not found" counts as served, so many such searches still give
 * true. */
static bool
serves_other_callers(const struct sides *s)
{
    const struct counts *in = &s->inbound, *out = &s->outbound;

    return excess(served(in), served(out)) > 10 ||
           excess(in->failed, out->failed + out->retries) > 2 || excess(in->open, out->open) > 2;
}

/* Returns true if the instances have counted something that the callers in the mesh do not show,
 * such as the refused requests of a caller outside it. Some difference is normal. If a request
 * times out, the caller counts it as failed, but the instance counts it as cancelled. */
static bool
sides_differ(const struct sides *s)
{
    const struct counts *in = &s->inbound, *out = &s->outbound;
    double unexplained = excess(in->client_errors, out->client_errors) +
                         excess(in->refused, out->refused) +
                         excess(in->failed + in->cancelled, out->failed + out->cancelled);

    return serves_other_callers(s) || excess(in->requests, out->requests) > 10 ||
           excess(unexplained, out->retries) > 2;
}

bool
traffic_has_other_callers(const struct ask *like, const char *service, const char *ns)
{
    struct ask a = { .socket = like->socket };
    struct sides sides = { .has_outbound = false };
    const char *path = "/api/v1/stat?mesh=true&by=service&since=10m";
    struct gs_why why;

    ask_open(&a);
    path = ask_param(&a, ask_param(&a, path, "service", service), "namespace", ns);
    if (ask_try(&a, "GET", path, GS_SLICE_NONE, SURVEY_MS + ASK_MS, &why) == GS_E_OK) {
        GS_VEC_EACH_POINTER(const struct tree, row, tree_list(a.root, "stat"))
            add_row(&sides, row);
    }
    (void)ask_close(&a, CLI_GOOD);
    return serves_other_callers(&sides);
}

static void
remove_field(const struct tree *rows, const char *key)
{
    GS_VEC_EACH_POINTER(struct tree, row, rows) {
        for (size_t i = 0; row->kind == TREE_MAP && i < row->count; i++) {
            if (gs_slice_eq(row->pairs[i].key, gs_slice_str(key)))
                row->pairs[i] = row->pairs[--row->count];
        }
    }
}

/* A request within the mesh is counted twice: in an outbound row by its caller, and in an inbound
 * row by the instance. This removes the inbound rows of a service, unless the service has no
 * outbound rows or the two sides differ. Returns true if some service keeps rows of both
 * directions. */
static bool
drop_inbound(struct gs_arena *arena, struct tree *rows)
{
    bool has_both = false;
    size_t kept = 0;

    GS_MAP_LOCAL(all, gs_clock_ns());
    for (size_t i = 0; i < rows->count; i++)
        add_row(sides_of(&all, arena, rows->items[i]), rows->items[i]);
    for (size_t i = 0; i < rows->count; i++) {
        const struct sides *s = sides_of(&all, arena, rows->items[i]);

        has_both = has_both || (s->has_outbound && sides_differ(s));
        if (!s->has_outbound || sides_differ(s) || !tree_is(rows->items[i], "direction", "inbound"))
            rows->items[kept++] = rows->items[i];
    }
    rows->count = kept;
    return has_both;
}

/* Removes the column of ports, unless a service has several ports or the table is wide. */
static void
drop_ports(struct ask *a, const struct tree *rows)
{
    bool is_needed = a->format == CLI_WIDE;

    GS_MAP_LOCAL(previous, gs_clock_ns());
    for (size_t i = 0; i < rows->count && !is_needed; i++) {
        struct tree *row = rows->items[i];
        const struct tree *other = gs_map_put(&previous, key_of(&a->arena, row, ""), row);

        is_needed = other && tree_number(other, "port") != tree_number(row, "port");
    }
    if (!is_needed)
        remove_field(rows, "port");
}

/* ---- printing ---- */

static double
uncounted_of(const struct tree *row)
{
    return tree_number(row, "usage_unknown") + tree_number(row, "usage_partial");
}

static bool
has_tokens(const struct tree *row)
{
    return tree_number(row, "input_tokens") + tree_number(row, "output_tokens") +
               uncounted_of(row) >
           0;
}

static bool
has_connections(const struct tree *row)
{
    return tree_find(row, "connections") != NULL;
}

static void
print_further_table(struct ask *a, const struct tree *rows, bool (*is_wanted)(const struct tree *),
                    const struct list_column *columns, size_t column_count)
{
    struct tree **wanted = gs_arena_alloc(&a->arena, rows->count * sizeof(*wanted));
    size_t count = 0;

    for (size_t i = 0; i < rows->count; i++) {
        if (is_wanted(rows->items[i]))
            wanted[count++] = rows->items[i];
    }
    if (count > 0) {
        (void)printf("\n");
        list_print(columns, column_count, wanted, count, a->format);
    }
}

static void
print_tools(struct ask *a, const struct tree *rows)
{
    list_print(tool_columns, GS_COUNT(tool_columns), rows->items, rows->count, a->format);
    for (size_t i = 0; i < rows->count; i++) {
        if (!tree_is(rows->items[i], "tool", STAT_OTHER))
            continue;
        (void)printf(
            "\n\"%s\" stands for tools with an unusual name, and for those beyond a limit:\n"
            "%d for each service, and %d combinations of tool, caller and version.\n",
            STAT_OTHER, STAT_NAMES_MAX, STAT_PARTS_MAX);
        return;
    }
}

/* The package of a gRPC method is the same in most rows, and would make the table too wide. So
 * "etcdserverpb.KV/Put" becomes "KV/Put". */
static void
drop_packages(struct gs_arena *arena, const struct tree *rows)
{
    GS_VEC_EACH_POINTER(struct tree, row, rows) {
        struct tree *route = tree_find(row, "route");
        ptrdiff_t slash = route ? gs_slice_rfind(route->text, '/') : -1;
        struct gs_slice before =
            slash < 0 ? GS_SLICE("") : gs_slice_head(route->text, (size_t)slash);
        ptrdiff_t blank = gs_slice_rfind(before, ' '), dot = gs_slice_rfind(before, '.');

        if (route && dot > blank)
            route->text =
                GS_ARENA_SLICE(arena, "%.*s%s", (int)(blank + 1), before.ptr, before.ptr + dot + 1);
    }
}

static void
print_routes(struct ask *a, const struct tree *rows)
{
    if (a->format != CLI_WIDE)
        drop_packages(&a->arena, rows);
    list_print(route_columns, GS_COUNT(route_columns), rows->items, rows->count, a->format);
    if (GS_ANY(i, rows->count, tree_is(rows->items[i], "route", STAT_OTHER)))
        (void)printf("\n\"%s\" stands for the requests whose rule has no name, and for those "
                     "beyond a limit:\n%d gRPC methods for each service, and %d combinations of "
                     "route, caller and version.\n",
                     STAT_OTHER, STAT_NAMES_MAX, STAT_PARTS_MAX);
}

static void
print_stat(struct ask *a, struct tree rows)
{
    /* In a table by node, a node's outbound rows are about its callers, and its inbound rows are
     * about its instances. They do not repeat each other, so both directions stay. */
    bool is_merged = a->format == CLI_TABLE && given.by != BY_NODE && !given.local;
    bool has_both = is_merged && drop_inbound(&a->arena, &rows);
    double uncounted = 0;

    for (size_t i = 0; i < rows.count; i++)
        uncounted += uncounted_of(rows.items[i]);
    if (is_merged && !has_both)
        remove_field(&rows, "direction");
    if (given.by == BY_TOOL) {
        print_tools(a, &rows);
        return;
    }
    list_print(stat_columns, GS_COUNT(stat_columns), rows.items, rows.count, a->format);
    print_further_table(a, &rows, has_tokens, token_columns, GS_COUNT(token_columns));
    print_further_table(a, &rows, has_connections, tcp_columns, GS_COUNT(tcp_columns));
    if (uncounted > 0)
        (void)printf("\nResponses without a final count: %.0f.\n", uncounted);
    if (has_both)
        (void)printf("\nInbound rows include mirrors, searches for a task's instance, and callers "
                     "outside the mesh.\n");
}

/* Prints the period that the figures cover. It may be longer than the user asked for, because the
 * nodes widen it to whole steps of their history. */
static void
print_period(struct ask *a, bool has_quiet)
{
    double since_s = tree_number(a->root, "since"), until_s = tree_number(a->root, "until");

    (void)fflush(stdout);
    if (has_quiet) {
        (void)fprintf(stderr,
                      "\nUntil %s. A row covers the last hour or day if the last minute "
                      "had no requests.\n",
                      list_time_text(&a->arena, until_s, LIST_DATE_TIME));
        return;
    }
    (void)fprintf(stderr, "\nFrom %s to %s.\n", list_time_text(&a->arena, since_s, LIST_DATE_TIME),
                  list_time_text(&a->arena, until_s, LIST_DATE_TIME));
}

static int
show(struct invocation *in, const char *view)
{
    struct ask *a = &in->ask;
    struct tree fetched, *rows = &fetched;
    struct traffic_refused refused;
    int code = fetch(a, view, in->operands[0], rows);
    bool has_quiet;

    if (code != CLI_GO_ON || ask_print_json(a))
        return code;
    list_print_missing(a->root);
    refused = traffic_fetch_refused(a, in->operands[0], given.ns, &given.period);
    if (!given.period.since && !given.period.until)
        drop_older_outages(&refused.earlier, rows, tree_number(a->root, "until"));
    traffic_print_refused(&refused);
    /* A period that reaches to now lacks the refused calls, so its success rate would mislead. */
    for (size_t i = 0; i < rows->count && !given.period.until; i++) {
        if (has_service(&refused.now, rows->items[i]))
            remove_field(&(struct tree){ .items = &rows->items[i], .count = 1 }, "success_rate");
    }
    if (rows->count == 0) {
        (void)fprintf(stderr, "there were no %s%s %s\n",
                      given.by == BY_TOOL ? "calls of MCP tools" : "requests",
                      strcmp(view, "edges") == 0 ? " from callers in the mesh" : "",
                      given.period.since || given.period.until ? "in this period"
                                                               : "in the last day");
        list_print_filter(given.ns);
        return code;
    }
    drop_ports(a, rows);
    has_quiet = strcmp(tree_text_or(rows->items[rows->count - 1], "period", "1m"), "1m") != 0;
    if (!has_quiet)
        remove_field(rows, "period");
    if (given.by == BY_ROUTE)
        print_routes(a, rows);
    else if (strcmp(view, "stat") == 0)
        print_stat(a, *rows);
    else if (given.by == BY_TOOL)
        print_tools(a, rows);
    else
        list_print(edge_columns, GS_COUNT(edge_columns), rows->items, rows->count, a->format);
    print_period(a, has_quiet);
    return code;
}

static int
compare_rates(const void *x, const void *y)
{
    double a = tree_number(*(struct tree *const *)x, "rps"),
           b = tree_number(*(struct tree *const *)y, "rps");

    return GS_CMP(b, a);
}

static void
print_busiest(struct ask *a, size_t rows_max)
{
    const struct tree *rows = tree_list(a->root, "edges");
    size_t count;

    list_print_missing(a->root);
    if (rows->count == 0)
        return;
    drop_ports(a, rows);
    qsort(rows->items, rows->count, sizeof(*rows->items), compare_rates);
    count = GS_MIN(rows->count, rows_max);
    if (given.by == BY_TOOL)
        list_print(tool_columns, GS_COUNT(tool_columns), rows->items, count, a->format);
    else if (given.by == BY_ROUTE)
        list_print(route_columns, GS_COUNT(route_columns), rows->items, count, a->format);
    else
        list_print(edge_columns, GS_COUNT(edge_columns), rows->items, count, a->format);
}

/* Redraws the terminal every second, until a signal or an error ends it. */
static int
watch(struct invocation *in)
{
    bool repeats = isatty(STDOUT_FILENO);
    int code;

    do {
        struct ask a = { .socket = in->ask.socket, .format = in->ask.format };
        struct winsize size = { 0 };

        ask_open(&a);
        code = fetch_period(&a, "edges", in->operands[0], &(struct list_period){ "10s" });
        if (code == CLI_GO_ON) {
            if (repeats)
                (void)ioctl(STDOUT_FILENO, TIOCGWINSZ, &size);
            (void)printf("%sThe last %.0f seconds.%s\n", repeats ? "\033[H\033[J" : "",
                         tree_number(a.root, "window_s"), repeats ? " Ctrl-C quits." : "");
            print_busiest(&a, size.ws_row > 4 ? size.ws_row - 4u : SIZE_MAX);
        }
        code = ask_close(&a, code);
    } while (repeats && code == CLI_GOOD && fflush(stdout) == 0 && sleep(1) == 0);
    return code;
}

/* ---- the commands ---- */

/* clang-format off */
#define TRAFFIC_OPTIONS                                                                            \
    CLI_NAMESPACE_OPTIONS(given.ns, "only this namespace"),                                        \
    { 0, "by", CLI_VALUE, &given.by, "WHAT",                                                       \
      "a row for each service, node, caller, version, MCP tool or route",                          \
      CLI_WORDS("service|node|caller|version|tool|route") },                                       \
    { 0, "local", CLI_SWITCH, &given.local, NULL, "only this node" }
/* clang-format on */

static const struct cli_option stat_options[] = { TRAFFIC_OPTIONS,
                                                  LIST_PERIOD_OPTIONS(given.period) };

static int
run_stat(struct invocation *in)
{
    if (given.by == BY_DEFAULT)
        given.by = in->ask.format == CLI_TABLE ? BY_SERVICE : BY_NODE;
    return show(in, "stat");
}

const struct command cmd_stat = {
    .name = "stat",
    .summary = "show requests, failures and latency",
    .help =
        "Show the requests to each service in the whole mesh, as its callers saw them.\n\n"
        "A row covers the last minute. For a quiet service, it covers the last hour or day.\n"
        "Nodes keep an hour in steps of 10 s, and a day in steps of 5 minutes.\n\n"
        "  SUBSET       for an external service, also the attempts at each of its targets\n"
        "  ROUTE        the name of a routing rule, and the method of a gRPC call\n"
        "  REFUSED      by a policy, a limit or a budget of the mesh\n"
        "  CHALLENGED   the mesh asked for a token, which begins a login\n"
        "  CANCELLED    the caller gave up before it had its answer\n"
        "  SUCCESS      not failed, refused or cancelled; challenges are left out. At a target,\n"
        "               a 429 is no success either, and for a tool, no 4xx is\n"
        "  P50, P99     the time to the response headers; for an agent, a tool or a model, to\n"
        "               its answer; for TCP, the time to connect; or until the caller gave up\n"
        "  TOTAL P99    the time to the last byte\n"
        "  ~            an estimate of tokens, for responses without a final count\n"
        "  COST         by the Pricing objects, without the models that have no price\n"
        "  PARTIAL      streams of a model that broke\n"
        "  RECEIVED     bytes from TCP clients\n"
        "  DURATION     the mean of the closed TCP connections\n"
        "  TOOL ERRORS  failures inside a 200 response: `isError`, or an error of JSON-RPC\n\n"
        "A TCP connection counts as a request once it has ended or failed.\n"
        "-o wide, json and yaml have a row for each node and direction. Without --since or "
        "--until,\n"
        "JSON and YAML have the counts since each process started, and the rates of the last "
        "minute.",
    .example = "gossamer stat web --since 20m --by version",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(stat_options),
    .run = run_stat,
};

static const struct cli_option edges_options[] = {
    TRAFFIC_OPTIONS,
    LIST_PERIOD_OPTIONS(given.period),
    { 'w', "watch", CLI_SWITCH, &given.watch, NULL,
      "show the busiest first, and update every second" },
};

static int
run_edges(struct invocation *in)
{
    if (given.by == BY_DEFAULT)
        given.by = BY_SERVICE;
    if (given.watch && (given.period.since || given.period.until))
        return cli_refuse_both("edges", "--watch", given.period.since ? "--since" : "--until");
    if (given.watch && !wants_text(&in->ask))
        return cli_refuse_both("edges", "--watch", "-o json or yaml");
    return given.watch ? watch(in) : show(in, "edges");
}

const struct command cmd_edges = {
    .name = "edges",
    .summary = "show who calls which service",
    .help =
        "Show who calls which service in the whole mesh. The period is as for gossamer stat.\n\n"
        "  SECURED         no request crossed the network without TLS\n"
        "  OPEN            TCP connections that are open now\n"
        "  COST            of calls to models that have a price\n"
        "  UNKNOWN         responses of models without a token count\n"
        "  PARTIAL         responses of models with an incomplete count\n"
        "  ~               an estimate of the tokens that these responses have not reported\n"
        "  RELAYED TOKENS  the service has passed them on; they count at its own call to the model",
    .example = "gossamer edges llm --since today",
    .operands = { "[SERVICE]", 0, 1 },
    CLI_OPTIONS(edges_options),
    .run = run_edges,
};
