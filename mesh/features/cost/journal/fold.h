/* fold.h - merges the rows of calls that repeat each other, such as nine calls of one tool. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/call_row.h>

struct fold {
    struct call_rows rows; /* in the order in which they were first added */
    struct gs_map index;
    struct gs_arena entries;
    size_t rows_max;
};

/* Beyond rows_max rows, new kinds of calls are merged into one row, whose name is TOTALS_OTHERS. */
void fold_init(struct fold *f, size_t rows_max, uint64_t seed);
void fold_fini(struct fold *f);
/* Returns the index of the row into which the call was merged. Calls with different values of
 * `place` stay apart. */
size_t fold_add(struct fold *f, const struct call_row *call, uint64_t place);
