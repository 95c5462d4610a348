/* problem.c - collects the errors and warnings about an operator's documents, in the order in which
 * they are found, and prints them as text or JSON. It also suggests the right name for a misspelled
 * one. */
#include <gossamer/base/problem.h>

#include <stdarg.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/buf.h>
#include <gossamer/limits/api.h>

#define PROBLEM_TEXT_MAX 1024 /* longer messages and hints are truncated */
#define PROBLEM_ARENA_BYTES 4096

/* Once the list is full, gs_problems_add() returns this instead of a new item, so that callers need
 * not check for NULL. Nothing reads it. */
static _Thread_local struct gs_problem dummy;

void
gs_problems_init(struct gs_problems *p)
{
    *p = (struct gs_problems){ 0 };
    gs_arena_init(&p->arena, NULL, 0, PROBLEM_ARENA_BYTES);
}

void
gs_problems_fini(struct gs_problems *p)
{
    if (!p)
        return;
    gs_arena_fini(&p->arena);
    gs_free(p->items);
    *p = (struct gs_problems){ 0 };
}

static const char *
keep(struct gs_problems *p, const char *text)
{
    return text ? gs_arena_strdup(&p->arena, gs_slice_str(text)) : NULL;
}

GS_PRINTF(2, 0)
static const char *
render(struct gs_problems *p, const char *fmt, va_list ap)
{
    char text[PROBLEM_TEXT_MAX];

    (void)vsnprintf(text, sizeof(text), fmt, ap);
    return keep(p, text);
}

static struct gs_problem *
item_new(struct gs_problems *p)
{
    GS_ASSERT(p->count <= p->cap);
    if (p->count >= PROBLEMS_MAX) {
        p->dropped++;
        return &dummy;
    }
    return GS_VEC_PUSH(p);
}

struct gs_problem *
gs_problems_add(struct gs_problems *p, enum gs_severity sev, const char *code, const char *file,
                unsigned line, unsigned column, const char *field, const char *fmt, ...)
{
    struct gs_problem *item = item_new(p);
    va_list ap;

    GS_ASSERT(code);
    p->errors += sev == GS_SEV_ERROR;
    p->warnings += sev == GS_SEV_WARNING;
    if (item == &dummy)
        return item;
    *item = (struct gs_problem){ .severity = sev, .line = line, .column = column };
    item->code = keep(p, code);
    item->file = keep(p, file);
    item->field = keep(p, field);
    va_start(ap, fmt);
    item->message = render(p, fmt, ap);
    va_end(ap);
    GS_ASSERT(item->message);
    return item;
}

void
gs_problems_remove(struct gs_problems *p, struct gs_problem *item)
{
    GS_ASSERT(item >= p->items && item < p->items + p->count);
    p->errors -= item->severity == GS_SEV_ERROR;
    p->warnings -= item->severity == GS_SEV_WARNING;
    p->count--;
    memmove(item, item + 1, (size_t)(p->items + p->count - item) * sizeof(*item));
}

void
gs_problem_hint(struct gs_problems *p, const char *fmt, ...)
{
    va_list ap;

    GS_ASSERT(p->count > 0);
    if (p->dropped > 0) /* the list is full, so the latest finding is not in it */
        return;
    va_start(ap, fmt);
    p->items[p->count - 1].hint = render(p, fmt, ap);
    va_end(ap);
}

static const char *
severity_text(enum gs_severity s)
{
    switch (s) {
    case GS_SEV_ERROR:
        return "error";
    case GS_SEV_WARNING:
        return "warning";
    case GS_SEV_NOTE:
        return "note";
    }
    GS_UNREACHABLE("severity");
}

void
gs_problem_print(const struct gs_problem *item, struct gs_buf *out)
{
    if (item->file) {
        (void)gs_buf_put_str(out, item->file);
        if (item->line > 0)
            (void)gs_buf_printf(out, ":%u", item->line);
        if (item->line > 0 && item->column > 0)
            (void)gs_buf_printf(out, ":%u", item->column);
        (void)gs_buf_put_str(out, ": ");
    }
    (void)gs_buf_printf(out, "%s %s: ", severity_text(item->severity), item->code);
    if (item->field)
        (void)gs_buf_printf(out, "%s: ", item->field);
    (void)gs_buf_printf(out, "%s\n", item->message);
    if (item->hint)
        (void)gs_buf_printf(out, "  hint: %s\n", item->hint);
}

/* per_try_timeout, PerTryTimeout and perTryTimeout are the same word. */
static bool
is_same_word(struct gs_slice a, struct gs_slice b)
{
    size_t i = 0, k = 0;

    for (;;) {
        while (i < a.len && (a.ptr[i] == '_' || a.ptr[i] == '-'))
            i++;
        while (k < b.len && (b.ptr[k] == '_' || b.ptr[k] == '-'))
            k++;
        if (i == a.len || k == b.len)
            return i == a.len && k == b.len;
        if (!gs_slice_eq_nocase(gs_slice(a.ptr + i++, 1), gs_slice(b.ptr + k++, 1)))
            return false;
    }
}

const char *
gs_did_you_mean(const char *word, size_t word_len, const char *const *candidates, size_t count)
{
    struct gs_slice typed = gs_slice(word, word_len);
    unsigned limit = word_len <= 3 ? 1 : 2;
    unsigned best_distance = limit + 1;
    const char *best = NULL;

    for (size_t i = 0; i < count; i++) {
        struct gs_slice c = gs_slice_str(candidates[i]);
        unsigned distance;

        if (is_same_word(c, typed))
            return candidates[i];
        distance = gs_slice_distance(typed, c, limit);
        /* The distance must be less than the word's length. Otherwise a word of one letter would be
         * "close" to every other letter. */
        if (distance < best_distance && distance < word_len) {
            best_distance = distance;
            best = candidates[i];
        }
    }
    return best;
}

bool
gs_problem_suggest(struct gs_problems *p, struct gs_slice word, const char *const *names,
                   size_t count, const char *what)
{
    const char *near;
    char all[512] = "";
    size_t len = 0;

    if (p->dropped > 0) /* the list is full, so nobody would see the result of the search */
        return count > 0;
    near = gs_did_you_mean(word.ptr, word.len, names, count);
    for (size_t i = 0; i < count && len < sizeof(all); i++)
        len += (size_t)snprintf(all + len, sizeof(all) - len, "%s%s", i > 0 ? ", " : "", names[i]);
    if (near)
        gs_problem_hint(p, "did you mean \"%s\"?", near);
    else if (count > 0)
        gs_problem_hint(p, "known %s: %s", what, all);
    return count > 0;
}

void
gs_problem_json(struct json_out *j, const struct gs_problem *p)
{
    json_obj(j);
    json_kstr(j, "code", p->code);
    json_kstr(j, "message", p->message);
    json_kstr_optional(j, "file", p->file);
    if (p->line > 0) {
        json_ku64(j, "line", p->line);
        json_ku64(j, "column", p->column);
    }
    json_kstr_optional(j, "field", p->field);
    json_kstr_optional(j, "hint", p->hint);
    json_obj_end(j);
}
