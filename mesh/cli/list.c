/* list.c - fetches a list from the node, chooses the columns of its table, and turns the fields of
 * each row into text. */
#include "mesh/cli/list.h"

#include <math.h>
#include <time.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/http.h>

#include "mesh/node/history/period.h"

#define OUTPUT_BYTES_MAX (64u << 20)

static char currency[4]; /* see list_use_currency() */

const char *
list_age_text(struct gs_arena *arena, double seconds)
{
    unsigned long s = seconds > 0 ? (unsigned long)seconds : 0;

    if (s < 60)
        return gs_arena_printf(arena, "%lus", s);
    if (s < 3600)
        return gs_arena_printf(arena, "%lum%lus", s / 60, s % 60);
    if (s < 86400)
        return gs_arena_printf(arena, "%luh%lum", s / 3600, s / 60 % 60);
    return gs_arena_printf(arena, "%lud%luh", s / 86400, s / 3600 % 24);
}

const char *
list_ms_text(struct gs_arena *arena, double ms)
{
    if (ms < 999.95)
        return gs_arena_printf(arena, "%.1fms", ms);
    return ms < 59950 ? gs_arena_printf(arena, "%.1fs", ms / 1000)
                      : list_age_text(arena, round(ms / 1000));
}

const char *
list_share_text(struct gs_arena *arena, double share)
{
    double percent = share > 0 && share < 1 ? fmin(fmax(100 * share, 0.01), 99.99) : 100 * share;

    return gs_arena_printf(arena, "%.2f%%", percent);
}

const char *
list_service_text(struct gs_arena *arena, const char *name, const char *ns)
{
    const char *slash = name && !ns ? strchr(name, '/') : NULL;

    if (slash && !strchr(slash + 1, '/') && strncmp(name, "node/", strlen("node/")) != 0) {
        ns = gs_arena_strdup(arena, gs_slice(name, (size_t)(slash - name)));
        name = slash + 1;
    }
    if (!name || !ns || !ns[0] || strcmp(ns, "default") == 0)
        return name;
    return strchr(name, '.') ? gs_arena_printf(arena, "%s/%s", ns, name)
                             : gs_arena_printf(arena, "%s.%s", name, ns);
}

/* rate() in the dashboard's format.js has the same rule. */
static const char *
rate_text(struct gs_arena *arena, double per_second)
{
    if (per_second == 0 || per_second >= 0.1)
        return gs_arena_printf(arena, "%.1f/s", per_second);
    if (per_second * 60 >= 0.8)
        return gs_arena_printf(arena, "%.0f/min", per_second * 60);
    if (per_second * 3600 >= 0.8)
        return gs_arena_printf(arena, "%.0f/h", per_second * 3600);
    return gs_arena_printf(arena, "%.0f/d", fmax(per_second * 86400, 1));
}

const char *
list_time_text(struct gs_arena *arena, double seconds, enum list_time form)
{
    time_t t = (time_t)seconds;
    char text[32];
    struct tm tm;

    if (!localtime_r(&t, &tm) || strftime(text, sizeof(text), "%Y-%m-%d %H:%M:%S", &tm) == 0)
        return "?";
    return gs_arena_strdup(arena,
                           gs_slice_str(form == LIST_DATE_TIME ? text : strchr(text, ' ') + 1));
}

const char *
list_bytes_text(struct gs_arena *arena, double bytes)
{
    static const char *const units[] = { "B", "KiB", "MiB", "GiB", "TiB" };
    size_t unit = 0;

    for (; bytes >= 1024 && unit + 1 < GS_COUNT(units); unit++)
        bytes /= 1024;
    return gs_arena_printf(arena, "%.*f %s", unit > 0, bytes, units[unit]);
}

static const char *
tokens_text(struct gs_arena *arena, const struct tree *row, const char *key)
{
    double exact = tree_number(row, key);
    double estimated = tree_number(row, gs_arena_printf(arena, "estimated_%s", key));

    return gs_arena_printf(arena, "%s%.0f", estimated > 0 ? "~" : "", exact + estimated);
}

void
list_use_currency(const struct tree *root)
{
    (void)snprintf(currency, sizeof(currency), "%s", tree_text_or(root, "currency", ""));
}

/* money() in the dashboard's format.js has the same rule. */
const char *
list_money_text(struct gs_arena *arena, double amount)
{
    int decimals = amount > 0 && amount < 0.1 ? (int)fmin(1 - floor(log10(amount)), 9) : 2;

    return gs_arena_printf(arena, "%.*f%s%s", decimals, amount, currency[0] ? " " : "", currency);
}

static const char *
cost_text(struct gs_arena *arena, const struct tree *row)
{
    double exact = tree_number(row, "cost"), estimated = tree_number(row, "estimated_cost");

    if (exact + estimated == 0 && tree_number(row, "unpriced_tokens") > 0)
        return "no price";
    if (exact + estimated + tree_number(row, "input_tokens") == 0)
        return NULL;
    return gs_arena_printf(arena, "%s%s", estimated > 0 ? "~" : "",
                           list_money_text(arena, exact + estimated));
}

static double
wall_seconds(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_REALTIME, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static const char *
items_text(struct gs_arena *arena, const struct tree *t)
{
    const char *all = "";

    for (size_t i = 0; i < t->count; i++) {
        const char *comma = i > 0 ? "," : "";

        if (t->kind == TREE_MAP)
            all = gs_arena_printf(
                arena, "%s%s%.*s:%s", all, comma, GS_SLICE_FMT(t->pairs[i].key),
                t->pairs[i].value->kind == TREE_SCALAR ? t->pairs[i].value->text.ptr : "...");
        else
            all = gs_arena_printf(arena, "%s%s%s", all, comma,
                                  t->items[i]->kind == TREE_SCALAR ? t->items[i]->text.ptr : "...");
    }
    return t->count > 0 ? all : NULL;
}

static const char *
cell(struct gs_arena *arena, const struct list_column *c, const struct tree *row, bool wide)
{
    const struct tree *t = tree_find(row, c->key);
    const char *text = tree_text(row, c->key);
    double number = tree_number(row, c->key);

    if (c->form == LIST_ITEMS)
        return t && t->kind != TREE_SCALAR ? items_text(arena, t) : text;
    if (c->form == LIST_WHY && !text && tree_text(row, "retried"))
        return gs_arena_printf(arena, "retried after: %s", tree_text(row, "retried"));
    if (!text || !text[0])
        return NULL;
    switch (c->form) {
    case LIST_TEXT:
    case LIST_ITEMS:
        break;
    case LIST_SERVICE:
        return list_service_text(
            arena, text, strcmp(c->key, "service") == 0 ? tree_text(row, "namespace") : NULL);
    case LIST_STATE:
        if (tree_is(row, "state", "ejected"))
            text =
                gs_arena_printf(arena, "%s by %zu of %.0f", text,
                                tree_list(row, "ejected_by")->count, tree_number(row, "callers"));
        if (tree_text(row, "cooling_s"))
            text = gs_arena_printf(arena, "%s, cooling for %ss", text, tree_text(row, "cooling_s"));
        if (!tree_text(row, "why"))
            break;
        return gs_arena_printf(arena, "%s: %s", text, tree_text(row, "why"));
    case LIST_WHY:
        if (!tree_text(row, "not_retried"))
            break;
        return gs_arena_printf(arena, "%s; %s", text, tree_text(row, "not_retried"));
    case LIST_SUCCESS:
        return tree_is(row, "requests", "0") ? NULL : list_share_text(arena, number);
    case LIST_SHARE:
        return list_share_text(arena, number);
    case LIST_PERCENT:
        return list_share_text(arena, number / 100);
    case LIST_MS:
        return number > 0 ? list_ms_text(arena, fmax(number, 0.1)) : NULL;
    case LIST_RATE:
        return rate_text(arena, number);
    case LIST_BYTES:
        return list_bytes_text(arena, number);
    case LIST_TOKENS:
        return tokens_text(arena, row, c->key);
    case LIST_AMOUNT:
        return tree_is(row, "unit", "cost") ? list_money_text(arena, number) : text;
    case LIST_COST:
        return cost_text(arena, row);
    case LIST_AGE:
        return list_age_text(arena, wall_seconds() - number);
    case LIST_AGE_MS:
        return list_age_text(arena, wall_seconds() - number / 1000);
    case LIST_UNTIL:
        return list_age_text(arena, number - wall_seconds());
    case LIST_VERSION:
        return wide ? text : ask_short_version(arena, text);
    }
    return text;
}

static bool
is_shown(const struct list_column *c, struct tree *const *rows, size_t count, bool wide)
{
    if (c->shown == LIST_ALWAYS || (wide && c->shown != LIST_IF_PRESENT))
        return true;
    for (size_t r = 0; r < count; r++) {
        const char *text = tree_text_or(rows[r], c->key, "");

        if (c->shown == LIST_IF_ANY && text[0] && strcmp(text, "0") != 0)
            return true;
        if (c->shown == LIST_IF_NOT_DEFAULT && strcmp(text, "default") != 0)
            return true;
        if (c->shown == LIST_IF_PRESENT && text[0])
            return true;
    }
    return false;
}

void
list_print(const struct list_column *columns, size_t count, struct tree *const *rows,
           size_t row_count, enum cli_format format)
{
    const struct list_column **shown = gs_alloc(count * sizeof(*shown));
    const char **headers = gs_alloc(2 * count * sizeof(*headers)), **cells = headers + count;
    bool wide = format == CLI_WIDE, has_estimates = false, has_unpriced = false;
    struct cli_table t;
    GS_BUF_LOCAL(out, OUTPUT_BYTES_MAX);
    size_t n = 0;

    for (size_t i = 0; i < count; i++) {
        if (!is_shown(&columns[i], rows, row_count, wide))
            continue;
        headers[n] = columns[i].header;
        shown[n++] = &columns[i];
    }
    cli_table_init(&t, headers, n);
    for (size_t r = 0; r < row_count; r++) {
        for (size_t i = 0; i < n; i++) {
            bool is_cost = shown[i]->form == LIST_COST;

            cells[i] = cell(&t.arena, shown[i], rows[r], wide);
            has_estimates |=
                (is_cost || shown[i]->form == LIST_TOKENS) && cells[i] && *cells[i] == '~';
            has_unpriced |= is_cost && tree_number(rows[r], "unpriced_tokens") > 0;
        }
        cli_table_row(&t, cells);
    }
    cli_table_render(&t, cli_colour(stdout), &out);
    if (has_estimates || has_unpriced)
        (void)gs_buf_put_str(&out, "\n");
    if (has_estimates)
        (void)gs_buf_put_str(&out, "~ marks an estimate, in whole or in part.\n");
    if (has_unpriced)
        (void)gs_buf_put_str(&out, "COST leaves out the models that have no price.\n");
    cli_print(gs_buf_slice(&out));
    cli_table_fini(&t);
    gs_free(headers);
    gs_free(shown);
}

void
list_print_missing(const struct tree *root)
{
    const struct tree *missing = tree_list(root, "missing");

    if (tree_is(root, "only_this_node", "true"))
        (void)fprintf(stderr, "this node is limited, so it shows only itself; for the whole mesh, "
                              "use a full node\n");
    if (tree_text(root, "left_out"))
        (void)fprintf(stderr, "%s entries were left out, because the list is too long\n",
                      tree_text(root, "left_out"));
    if (tree_text(root, "unasked"))
        (void)fprintf(stderr, "%s nodes were not asked, because one command asks at most %d\n",
                      tree_text(root, "unasked"), SURVEY_NODES_MAX);
    GS_VEC_EACH_POINTER(const struct tree, m, missing) {
        GS_ARENA_LOCAL(a, 512);

        cli_print_lines(stderr, gs_arena_printf(&a, "node %s %s\n", tree_text_or(m, "node", "?"),
                                                tree_text_or(m, "why", "?")));
    }
}

void
list_print_filter(const char *ns)
{
    (void)fflush(stdout);
    if (ns)
        (void)fprintf(stderr,
                      "This covers only the services in the namespace %s, and not its calls to "
                      "others.\nFor those, leave out -n, or give kubectl gossamer the option -A.\n",
                      ns);
}

const char *
list_time_for_node(struct ask *a, const char *text)
{
    uint64_t ms;

    if (!text || !strchr(text, ':') || !period_read_time(gs_slice_str(text), 0, &ms))
        return text;
    return gs_arena_printf(&a->arena, "%.3f", (double)ms / 1000);
}

/* A period includes all of its last day, as in `gossamer cost`. */
static const char *
bound_for_node(struct ask *a, const char *text, bool is_end)
{
    struct period days;

    if (!text || !period_read_days(text, (uint64_t)(wall_seconds() * 1000), &days))
        return list_time_for_node(a, text);
    return gs_arena_printf(&a->arena, "%.0f",
                           (double)(is_end ? days.until_ms : days.since_ms) / 1000);
}

const char *
list_period_path(struct ask *a, const char *path, const struct list_period *p)
{
    path = ask_param(a, path, "since", bound_for_node(a, p->since, false));
    return ask_param(a, path, "until", bound_for_node(a, p->until, true));
}

/* ---- asking ---- */

int
list_get(struct ask *a, const char *path, const char *service, const char *ns)
{
    int code = ask_get(a, ask_param(a, ask_param(a, path, "namespace", ns), "service", service));

    list_use_currency(a->root);
    return code;
}

static int
refuse_unless_listed(struct ask *a, const char *command, const char *service, const char *ns)
{
    const struct tree *list = tree_list(a->root, "services");
    const char **names = gs_arena_alloc(&a->arena, (list->count + 1) * sizeof(*names));
    const char *near, *hint;

    for (size_t i = 0; i < list->count; i++) {
        names[i] = tree_text_or(list->items[i], "service", "");
        if (strcmp(names[i], service) == 0)
            return CLI_GO_ON;
    }
    near = gs_did_you_mean(service, strlen(service), names, list->count);
    hint = near ? gs_arena_printf(&a->arena, "did you mean %s?", near)
                : "gossamer services lists them";
    return cli_fail(CLI_REFUSED, hint, "%s: there is no service %s%s%s", command, service,
                    ns ? " in namespace " : "", ns ? ns : "");
}

int
list_fetch(struct ask *a, const char *path, const char *name, const char *service, const char *ns)
{
    struct ask services = { .socket = a->socket };
    const char *dot;
    int code;

    ask_split_service(a, &service, &ns);
    dot = service && !ns ? strchr(service, '.') : NULL;
    code = list_get(a, path, service, ns);
    /* If no service has this name with a dot, read it as NAME.NAMESPACE. */
    if (code == CLI_GO_ON && tree_list(a->root, name)->count == 0 && dot) {
        ns = dot + 1;
        service = gs_arena_strdup(&a->arena, gs_slice(service, (size_t)(dot - service)));
        code = list_get(a, path, service, ns);
    }
    if (code != CLI_GO_ON || !service || tree_list(a->root, name)->count > 0)
        return code;
    /* The list is empty. A service that exists may have no rows, so ask whether it exists. */
    ask_open(&services);
    code = list_get(&services, "/api/v1/services?mesh=false", NULL, ns);
    if (code == CLI_GO_ON)
        code = refuse_unless_listed(&services, name, service, ns);
    (void)ask_close(&services, code);
    return code;
}
