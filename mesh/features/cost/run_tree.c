/* run_tree.c - finds the parent of each call of a run, folds repetitions, and writes the result.
 *
 * Spans rarely show the parent: an instrumented agent gives each of its calls a new span, and the
 * link to the request that it serves stays inside it. But the caller's name does. So a call belongs
 * to the latest call *to its caller* that was open when it began. */
#include "mesh/features/cost/run_tree.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/spending.h>

#include "mesh/features/cost/answer.h"
#include "mesh/features/cost/journal/fold.h"
#include "mesh/features/cost/journal/messages.h"

#define NONE SIZE_MAX
#define DEPTH_MAX 16
#define LOOK_BACK_MAX 64 /* calls to the same service, among which a parent is sought */

struct line {
    const char *node;
    size_t depth, parent, first_child, last_child, next;
};

struct layout {
    struct fold fold; /* has the row of each line */
    GS_VEC(struct line) lines;
    struct line root;
    struct gs_map by_service, by_span; /* the latest struct run_call to a tool or an agent */
};

void
run_tree_add(struct run_tree *t, const char *node, struct gs_slice rows)
{
    struct run_call c = { .node = node };

    for (size_t i = 0; i <= JOURNAL_RUN_ROWS + JOURNAL_RUN_FOLDS; i++) {
        if (!messages_take_row(&rows, &c.row))
            return;
        c.order = t->calls.count;
        *GS_VEC_PUSH(&t->calls) = c;
    }
}

void
run_tree_fini(struct run_tree *t)
{
    gs_free(t->calls.items);
}

/* ---- parents ---- */

/* For merged calls, that is the end of the first one. */
static uint64_t
end_of(const struct call_row *row)
{
    return row->numbers[CALL_STARTED_MS] +
           row->numbers[CALL_LATENCY_US] / (row->numbers[CALL_REPEATS] + 1) / 1000;
}

/* Of two calls that begin in the same millisecond, the longer one may have caused the other. */
static int
compare_calls(const void *left, const void *right)
{
    const struct run_call *a = left, *b = right;
    int order = GS_CMP(a->row.numbers[CALL_STARTED_MS], b->row.numbers[CALL_STARTED_MS]);

    order = order ?: GS_CMP(b->row.numbers[CALL_LATENCY_US], a->row.numbers[CALL_LATENCY_US]);
    return order ?: GS_CMP(a->order, b->order);
}

/* A span that a node has made belongs to one call, so a call that names it is its child. If no
 * call to the caller was open, its task has outlived the call that began it. */
static const struct run_call *
find_parent(const struct run_tree *t, const struct layout *l, const struct call_row *row)
{
    const struct run_call *by_span = gs_map_find(&l->by_span, row->texts[CALL_PARENT]);
    const struct run_call *latest = gs_map_find(&l->by_service, row->texts[CALL_CALLER]);
    const struct run_call *c = latest;

    for (size_t i = 0; !by_span && c && i < LOOK_BACK_MAX; i++) {
        if (end_of(&c->row) + 1 >= row->numbers[CALL_STARTED_MS])
            return c;
        c = c->previous == NONE ? NULL : &t->calls.items[c->previous];
    }
    return by_span ?: latest;
}

static void
offer_as_parent(struct run_tree *t, struct layout *l, struct run_call *c)
{
    const struct gs_slice *texts = c->row.texts;
    const struct run_call *former;

    if (c->row.numbers[CALL_KIND] == CALL_TO_MODEL || texts[CALL_SERVICE].len == 0)
        return;
    former = gs_map_put(&l->by_service, texts[CALL_SERVICE], c);
    c->previous = former ? (size_t)(former - t->calls.items) : NONE;
    if (texts[CALL_SPAN].len > 0 && !gs_slice_eq(texts[CALL_SPAN], texts[CALL_PARENT]))
        (void)gs_map_put(&l->by_span, texts[CALL_SPAN], c);
}

/* ---- lines ---- */

static struct line *
line_at(struct layout *l, size_t index)
{
    return index == NONE ? &l->root : &l->lines.items[index];
}

static void
add_line(struct layout *l, size_t parent, const char *node)
{
    size_t index = l->lines.count, depth = line_at(l, parent)->depth + 1;
    struct line *above;

    *GS_VEC_PUSH(&l->lines) = (struct line){ node, depth, parent, NONE, NONE, NONE };
    above = line_at(l, parent);
    *(above->first_child == NONE ? &above->first_child : &line_at(l, above->last_child)->next) =
        index;
    above->last_child = index;
}

static void
place(struct run_tree *t, struct layout *l, struct run_call *c)
{
    const struct run_call *cause = find_parent(t, l, &c->row);
    size_t parent = cause ? cause->line : NONE;
    struct gs_slice id = c->row.texts[CALL_REQUEST];
    uint64_t apart[2];

    if (line_at(l, parent)->depth == DEPTH_MAX)
        parent = line_at(l, parent)->parent;
    apart[0] = parent;
    apart[1] = gs_hash(c->node, strlen(c->node), t->seed);
    if (!t->folds) /* a correction has the id and the start of its call, and so joins that */
        apart[1] += gs_hash(id.ptr, id.len, c->row.numbers[CALL_STARTED_MS]);
    c->line = fold_add(&l->fold, &c->row, gs_hash(apart, sizeof(apart), t->seed));
    if (c->line == l->lines.count && c->line < l->fold.rows_max)
        add_line(l, parent, c->node);
    else if (c->line == l->lines.count) /* the line of all further calls */
        add_line(l, NONE, "");
    offer_as_parent(t, l, c);
}

static void
write_line(const struct run_tree *t, const struct line *line, const struct call_row *row,
           struct json_out *j)
{
    static const char *const kinds[CALL_KINDS] = { "model", "tool", "agent" };
    static const char *const keys[CALL_TEXTS] = {
        [CALL_REQUEST] = "id",      [CALL_CALLER] = "caller",     [CALL_VERSION] = "caller_version",
        [CALL_SERVICE] = "service", [CALL_PROVIDER] = "provider", [CALL_NAME] = "name",
        [CALL_REASON] = "reason",
    };

    json_obj(j);
    json_ku64(j, "depth", line->depth - 1);
    json_kstr(j, "kind", kinds[row->numbers[CALL_KIND]]);
    json_ku64(j, "count", GS_MIN(row->numbers[CALL_REPEATS], (uint64_t)INT64_MAX - 1) + 1);
    json_kstr(j, "node", line->node);
    for (size_t i = 0; i < CALL_TEXTS; i++) {
        if (keys[i])
            json_kslice_optional(j, keys[i], row->texts[i]);
    }
    json_ku64(j, "status", row->numbers[CALL_STATUS]);
    json_ku64(j, "start_ms", row->numbers[CALL_STARTED_MS] - t->started_ms);
    json_key(j, "duration_ms");
    json_double(j, (double)row->numbers[CALL_LATENCY_US] / 1000);
    json_ku64(j, "request_bytes", row->numbers[CALL_REQUEST_BYTES]);
    json_ku64(j, "response_bytes", row->numbers[CALL_RESPONSE_BYTES]);
    json_ku64(j, "cache_write_tokens", row->numbers[CALL_CACHE_WRITTEN]);
    answer_put_numbers(j, row->n);
    json_obj_end(j);
}

static size_t
next_line(struct layout *l, size_t at)
{
    if (line_at(l, at)->first_child != NONE)
        return line_at(l, at)->first_child;
    while (at != NONE && line_at(l, at)->next == NONE)
        at = line_at(l, at)->parent;
    return at == NONE ? NONE : line_at(l, at)->next;
}

static void
sum_up(struct run_tree *t, const struct call_row *row)
{
    t->ended_ms = GS_MAX(t->ended_ms, GS_MIN(end_of(row), (uint64_t)INT64_MAX));
    totals_add_numbers(t->total, row->n);
    if (!t->user[0])
        t->user[totals_printable(row->texts[CALL_USER], t->user).len] = '\0';
}

void
run_tree_write(struct run_tree *t, struct json_out *j)
{
    struct layout l = { .root = { "", 0, NONE, NONE, NONE, NONE } };

    fold_init(&l.fold, JOURNAL_RUN_LINES, t->seed);
    gs_map_init(&l.by_service, t->seed);
    gs_map_init(&l.by_span, t->seed);
    GS_VEC_SORT(&t->calls, compare_calls);
    t->started_ms = t->calls.count > 0 ? t->calls.items[0].row.numbers[CALL_STARTED_MS] : 0;
    GS_VEC_EACH(struct run_call, c, &t->calls) {
        place(t, &l, c);
        sum_up(t, &c->row);
    }
    json_arr(j);
    for (size_t at = next_line(&l, NONE); at != NONE; at = next_line(&l, at))
        write_line(t, line_at(&l, at), l.fold.rows.items[at], j);
    json_arr_end(j);
    gs_map_fini(&l.by_service);
    gs_map_fini(&l.by_span);
    fold_fini(&l.fold);
    gs_free(l.lines.items);
}
