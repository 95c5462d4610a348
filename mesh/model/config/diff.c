/* diff.c - finds the longest sequence of lines that two texts have in common, and prints the
 * rest. */
#include "mesh/model/config/diff.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>

#define CONTEXT_LINES 3
/* The search needs a table with a cell for each pair of lines, apart from those at the start and
 * the end that are equal. Above this size, all lines in between are shown as replaced. */
#define CELLS_MAX (16u << 20)

struct line {
    struct gs_slice text;
    char mark;
};

struct lines { /* an array of vec.h */
    struct line *items;
    size_t count, cap;
};

static struct lines
split_lines(struct gs_slice text)
{
    struct lines all = { NULL };
    struct gs_slice line;

    while (text.len > 0 && gs_slice_cut(&text, '\n', &line))
        *GS_VEC_PUSH(&all) = (struct line){ line, ' ' };
    return all;
}

static void
add(struct lines *to, const struct line *l, char mark)
{
    *GS_VEC_PUSH(to) = (struct line){ l->text, mark };
}

/* Returns a table with rows of m + 1 cells, or NULL if it would be too large. Cell k of row i is
 * the number of lines that the texts have in common from a[i] and b[k] on. The caller frees it. */
static uint16_t *
count_common(const struct line *a, size_t n, const struct line *b, size_t m)
{
    uint16_t *common = n + 1 <= CELLS_MAX / (m + 1) ? gs_calloc((n + 1) * (m + 1), 2) : NULL;

    for (size_t i = n; common && i-- > 0;) {
        uint16_t *row = common + i * (m + 1), *next = row + m + 1;

        for (size_t k = m; k-- > 0;) {
            if (gs_slice_eq(a[i].text, b[k].text))
                row[k] = (uint16_t)(next[k + 1] + 1);
            else
                row[k] = GS_MAX(next[k], row[k + 1]);
        }
    }
    return common;
}

/* Adds the lines a[first] to a[n - 1] and b[first] to b[m - 1], each with its mark. */
static void
merge(const struct line *a, size_t n, const struct line *b, size_t m, size_t first,
      struct lines *to)
{
    size_t width = m - first + 1;
    uint16_t *common =
        n > first && m > first ? count_common(a + first, n - first, b + first, m - first) : NULL;
    size_t i = first, k = first;

    while (common && i < n && k < m) {
        const uint16_t *cell = common + (i - first) * width + (k - first);

        if (gs_slice_eq(a[i].text, b[k].text)) {
            add(to, &a[i++], ' ');
            k++;
        } else if (cell[width] >= cell[1]) {
            add(to, &a[i++], '-');
        } else {
            add(to, &b[k++], '+');
        }
    }
    while (i < n)
        add(to, &a[i++], '-');
    while (k < m)
        add(to, &b[k++], '+');
    gs_free(common);
}

static bool
is_near_change(const struct lines *all, size_t at)
{
    for (size_t i = at > CONTEXT_LINES ? at - CONTEXT_LINES : 0;
         i <= at + CONTEXT_LINES && i < all->count; i++) {
        if (all->items[i].mark != ' ')
            return true;
    }
    return false;
}

static void
put_lines(const struct lines *all, struct gs_buf *out)
{
    bool was_shown = true;

    for (size_t i = 0; i < all->count; i++) {
        bool is_shown = is_near_change(all, i);

        if (is_shown)
            (void)gs_buf_printf(out, "%c %.*s\n", all->items[i].mark,
                                GS_SLICE_FMT(all->items[i].text));
        else if (was_shown)
            (void)gs_buf_put_str(out, "  ...\n");
        was_shown = is_shown;
    }
}

void
diff_lines(struct gs_slice before, struct gs_slice after, struct gs_buf *out)
{
    struct lines a = split_lines(before), b = split_lines(after), all = { NULL };
    size_t first = 0, n = a.count, m = b.count;

    while (first < n && first < m && gs_slice_eq(a.items[first].text, b.items[first].text))
        add(&all, &a.items[first++], ' ');
    while (n > first && m > first && gs_slice_eq(a.items[n - 1].text, b.items[m - 1].text)) {
        n--;
        m--;
    }
    merge(a.items, n, b.items, m, first, &all);
    for (size_t i = n; i < a.count; i++)
        add(&all, &a.items[i], ' ');
    if (n > first || m > first)
        put_lines(&all, out);
    gs_free(a.items);
    gs_free(b.items);
    gs_free(all.items);
}
