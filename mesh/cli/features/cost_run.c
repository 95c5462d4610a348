/* cost_run.c - prints a run as a tree. */
#include "mesh/cli/features/cost_run.h"

#include <gossamer/base/json_out.h>
#include <gossamer/call_row.h>
#include <gossamer/limits/policy.h>

#include "mesh/cli/list.h"

static const struct list_column columns[] = {
    { "CALL", "call" },
    { "TIMES", "count" },
    { "NODE", "node" },
    { "AT", "at" },
    { "TOOK", "duration_ms", LIST_MS },
    { "FAILED", "failure", LIST_TEXT, LIST_IF_PRESENT },
    { "RETURNED", "returned", LIST_TEXT, LIST_IF_PRESENT },
    { "INPUT", "input_tokens", LIST_TOKENS },
    { "CACHED", "cached_tokens", LIST_TEXT, LIST_WIDE },
    { "OUTPUT", "output_tokens", LIST_TOKENS },
    { "COST", "cost", LIST_COST },
    { "PROVIDER", "provider", LIST_TEXT, LIST_WIDE },
    { "ID", "id", LIST_TEXT, LIST_WIDE },
};

struct tree *
command_run_fetch(struct ask *a, const char *id)
{
    const char *path = ask_param(a, "/api/v1/run", "id", id);

    if (a->format == CLI_WIDE)
        path = ask_param(a, path, "fold", "false");
    if (!run_is_id(gs_slice_str(id)) ||
        ask_try(a, "GET", path, GS_SLICE_NONE, 6 * ASK_MS, &(struct gs_why){ "" }) != GS_E_OK ||
        a->status != 200 || !a->root)
        return NULL;
    return tree_list(a->root, "calls")->count > 0 ? a->root : NULL;
}

static void
add_member(struct gs_arena *arena, struct tree *object, const char *key, struct tree *value)
{
    struct tree_pair *pairs = gs_arena_alloc(arena, (object->count + 1) * sizeof(*pairs));

    object->pairs = memcpy(pairs, object->pairs, object->count * sizeof(*pairs));
    pairs[object->count++] = (struct tree_pair){ .key = gs_slice_str(key), .value = value };
}

static void
add_text(struct gs_arena *arena, struct tree *object, const char *key, const char *text)
{
    struct tree *value = gs_arena_alloc(arena, sizeof(*value));

    *value = (struct tree){ .kind = TREE_SCALAR, .text = gs_slice_str(text ?: "") };
    add_member(arena, object, key, value);
}

void
command_run_attach(struct ask *a, struct tree *run)
{
    GS_BUF_LOCAL(out, 2 * TREE_RESPONSE_MAX);

    if (!a->root)
        return;
    add_member(&a->arena, a->root, "run", run);
    json_tree(&(struct json_out){ &out }, a->root);
    (void)gs_buf_put_str(&out, "\n");
    a->body = gs_arena_copy(&a->arena, gs_buf_slice(&out));
}

/* ---- the table ---- */

static const char *
short_name(const struct tree *line, const char *key)
{
    const char *name = tree_text_or(line, key, "");

    return strncmp(name, "default/", strlen("default/")) == 0 ? strchr(name, '/') + 1 : name;
}

/* Below its parent, a call needs no caller, because the parent has called that service. */
static const char *
call_text(struct gs_arena *arena, const struct tree *line)
{
    int depth = (int)tree_number(line, "depth");
    const char *from = depth > 0 ? gs_arena_printf(arena, "%*s", 2 * depth, "")
                                 : gs_arena_printf(arena, "%s ", short_name(line, "caller"));

    return gs_arena_printf(arena, "%s-> %s%s%s", from, short_name(line, "service"),
                           tree_text(line, "name") ? " " : "", tree_text_or(line, "name", ""));
}

static const char *
failure_text(struct gs_arena *arena, const struct tree *line)
{
    double status = tree_number(line, "status");

    if (status >= 400)
        return gs_arena_printf(arena, "%.0f%s%s", status, tree_text(line, "reason") ? " " : "",
                               tree_text_or(line, "reason", ""));
    return tree_text(line, "reason");
}

static const char *
returned_text(struct gs_arena *arena, const struct tree *line)
{
    double count = tree_number(line, "count");

    if (tree_is(line, "kind", "model"))
        return NULL;
    return gs_arena_printf(arena, "%s%s",
                           list_bytes_text(arena, tree_number(line, "response_bytes") / count),
                           count > 1 ? " each" : "");
}

void
command_run_print_extent(struct ask *a, const struct tree *root)
{
    (void)fflush(stdout);
    if (tree_text(root, "journal_begins_ms"))
        (void)fprintf(stderr, "the journal of calls begins at %s\n",
                      list_time_text(&a->arena, tree_number(root, "journal_begins_ms") / 1000,
                                     LIST_DATE_TIME));
}

void
command_run_print(struct ask *a, const struct tree *run)
{
    const struct tree *lines = tree_list(run, "calls");
    struct tree **rows = gs_arena_alloc(&a->arena, (lines->count + 1) * sizeof(*rows));
    const char *user = tree_text_or(run, "user", "");
    struct gs_arena *arena = &a->arena;

    for (size_t i = 0; i < lines->count; i++) {
        struct tree *line = rows[i] = lines->items[i];

        for (size_t k = 0; !tree_is(line, "kind", "model") && k < line->count; k++) {
            if (gs_slice_ends(line->pairs[k].key, GS_SLICE("_tokens")))
                line->pairs[k].value->text = GS_SLICE("");
        }
        add_text(arena, line, "call", call_text(arena, line));
        add_text(arena, line, "at", list_ms_text(arena, tree_number(line, "start_ms")));
        add_text(arena, line, "failure", failure_text(arena, line));
        add_text(arena, line, "returned", returned_text(arena, line));
    }
    rows[lines->count] = tree_find(run, "total");
    add_text(arena, rows[lines->count], "call", "total");
    (void)printf("run %s%s%s began at %s, and took %s\n\n", tree_text_or(run, "run", ""),
                 user[0] ? " of user " : "", user,
                 list_time_text(arena, tree_number(run, "started_ms") / 1000, LIST_DATE_TIME),
                 list_ms_text(arena, tree_number(run, "duration_ms")));
    list_use_currency(run);
    list_print(columns, GS_COUNT(columns), rows, lines->count + 1, a->format);
    (void)fflush(stdout);
    if (tree_is(run, "journal_has_deleted", "true"))
        command_run_print_extent(a, run);
    list_print_missing(run);
}
