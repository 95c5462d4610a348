/* reader.c - keeps the path of the field that is being read, such as "spec.http[0].route", and adds
 * it to each finding. */
#include "mesh/model/records/reader.h"

#include <stdarg.h>
#include <stdio.h>

#include "mesh/model/records/codes.h"

static size_t
append(struct reader *r, const char *text, size_t len)
{
    size_t mark = r->path_len;
    size_t room = sizeof(r->path) - 1 - mark;

    GS_ASSERT(mark < sizeof(r->path));
    len = len < room ? len : room;
    if (len > 0)
        memcpy(r->path + mark, text, len);
    r->path_len = mark + len;
    GS_ASSERT(r->path_len < sizeof(r->path));
    r->path[r->path_len] = '\0';
    return mark;
}

size_t
reader_enter(struct reader *r, struct gs_slice key)
{
    size_t mark = r->path_len;

    if (mark > 0)
        (void)append(r, ".", 1);
    (void)append(r, key.ptr, key.len);
    return mark;
}

size_t
reader_enter_index(struct reader *r, size_t index)
{
    char text[32];
    int len = snprintf(text, sizeof(text), "[%zu]", index);

    GS_ASSERT(len > 0);
    return append(r, text, (size_t)len);
}

void
reader_leave(struct reader *r, size_t mark)
{
    GS_ASSERT(mark <= r->path_len);
    r->path_len = mark;
    r->path[mark] = '\0';
}

void
reader_leave_scope(const struct reader_scope *s)
{
    reader_leave(s->reader, s->mark);
}

void
reader_problem(struct reader *r, enum gs_severity sev, const char *code, struct policy_place at,
               const char *fmt, ...)
{
    char text[1024];

    GS_ASSERT(r->problems);
    GS_ASSERT(r->path[r->path_len] == '\0');
    GS_FORMAT_ARGS(text, sizeof(text), fmt);
    gs_problems_add(r->problems, sev, code, r->file, at.line, at.column,
                    r->path_len > 0 ? r->path : NULL, "%s", text);
}

static void
report(struct reader *r, enum gs_severity sev, const char *field, const char *code,
       struct policy_place at, const char *text)
{
    size_t mark = field ? reader_enter(r, gs_slice_str(field)) : r->path_len;

    reader_problem(r, sev, code, at, "%s", text);
    reader_leave(r, mark);
}

void
reader_error(struct reader *r, const char *field, const char *code, struct policy_place at,
             const char *text)
{
    report(r, GS_SEV_ERROR, field, code, at, text);
}

void
reader_warning(struct reader *r, const char *field, const char *code, struct policy_place at,
               const char *text)
{
    report(r, GS_SEV_WARNING, field, code, at, text);
}

bool
reader_missing(struct reader *r, const char *field, struct policy_place at, const char *text)
{
    if (at.given || at.reported)
        return false;
    reader_error(r, field, CODE_POLICY_MISSING, at, text);
    return true;
}

void
reader_require(struct reader *r, bool valid, const char *field, struct policy_place at,
               const char *text)
{
    if (!valid && !at.reported)
        reader_error(r, field, CODE_POLICY_VALUE, at, text);
}

void
reader_require_word(struct reader *r, const char *field, const struct policy_text *t,
                    const char *words)
{
    struct gs_slice rest = gs_slice_str(words), word;
    bool valid = !t->place.given;
    char text[256];

    while (!valid && gs_slice_cut(&rest, ',', &word))
        valid = gs_slice_eq(gs_slice_trim(word), t->text);
    (void)snprintf(text, sizeof(text), "must be one of %s", words);
    reader_require(r, valid, field, t->place, text);
}
