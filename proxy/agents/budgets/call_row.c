/* call_row.c - copies and frees the rows of calls. */
#include <gossamer/call_row.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/shared.h>

bool
run_is_id(struct gs_slice text)
{
    return text.len == RUN_DIGITS &&
           GS_ALL(i, text.len, text.ptr[i] && strchr("0123456789abcdef", text.ptr[i]));
}

struct call_row *
call_row_copy(const struct call_row *row)
{
    struct call_row *copy;
    size_t bytes = 0;
    char *at;

    for (size_t i = 0; i < CALL_TEXTS; i++)
        bytes += GS_MIN(row->texts[i].len, (size_t)CALLER_NAME_MAX);
    copy = memcpy(gs_alloc(sizeof(*copy) + bytes), row, sizeof(*copy));
    at = (char *)(copy + 1);
    for (size_t i = 0; i < CALL_TEXTS; i++) {
        copy->texts[i] = totals_printable(row->texts[i], at);
        at += copy->texts[i].len;
    }
    return copy;
}

void
call_rows_clear(struct call_rows *rows)
{
    for (size_t i = 0; i < rows->count; i++)
        gs_free(rows->items[i]);
    gs_free(rows->items);
    *rows = (struct call_rows){ 0 };
}
