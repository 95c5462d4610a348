/* totals.c - a table of what calls to models have cost, with a row for each combination of caller,
 * service, model, user, provider and date. When the table is full, the names with the smallest cost
 * are joined into one, so its size is bounded and no sum is lost. */
#include <gossamer/totals.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>
#include <gossamer/base/json_out.h>
#include <gossamer/limits/shared.h>

#define KEY_BYTES (TOTALS_NAMES * (CALLER_NAME_MAX + 1))

void
totals_init(struct totals *t, size_t rows_max, uint64_t seed)
{
    *t = (struct totals){ .rows_max = rows_max };
    gs_map_init(&t->index, seed);
}

void
totals_clear(struct totals *t)
{
    uint64_t seed = t->index.seed;

    GS_ASSERT(t->index.count == t->rows.count);
    for (size_t i = 0; i < t->rows.count; i++)
        gs_free(t->rows.items[i]);
    gs_free(t->rows.items);
    gs_map_fini(&t->index);
    totals_init(t, t->rows_max, seed);
}

/* ---- rows ---- */

/* A limited node can report any number, but readers of JSON accept only signed 64-bit integers. */
static uint64_t
plus(uint64_t a, uint64_t b)
{
    return a + b < a || a + b > INT64_MAX ? INT64_MAX : a + b;
}

void
totals_add_numbers(uint64_t to[static TOTALS], const uint64_t n[static TOTALS])
{
    for (enum total i = 0; i < TOTALS; i++)
        to[i] = plus(to[i], n[i]);
}

/* Returns the length of the character at s, or 0 if it is invalid, a control character (C0 or C1),
 * a separator of lines, or changes the direction of the text that follows. */
static size_t
printable_len(const unsigned char *s, size_t left)
{
    size_t len = json_utf8_len(s, left);
    unsigned code = len == 3 ? (s[0] & 15U) << 12 | (s[1] & 63U) << 6 | (s[2] & 63U) : 0;

    if (len < 2 || (s[0] == 0xc2 && s[1] < 0xa0))
        return 0;
    return (code >= 0x2028 && code <= 0x202e) || (code >= 0x2066 && code <= 0x2069) ? 0 : len;
}

struct gs_slice
totals_printable(struct gs_slice name, char *out)
{
    size_t end = GS_MIN(name.len, (size_t)CALLER_NAME_MAX);
    const unsigned char *s = (const unsigned char *)name.ptr;

    for (size_t i = 0; i < end;) {
        size_t len = s[i] >= ' ' && s[i] <= '~' ? 1 : printable_len(s + i, end - i);

        if (len == 0)
            out[i++] = '?';
        for (; len > 0; len--, i++)
            out[i] = name.ptr[i];
    }
    return gs_slice(out, end);
}

/* The key of a row is its printable names, each followed by a NUL. */
static struct gs_slice
key_of(const struct totals_row *row, char out[static KEY_BYTES])
{
    size_t len = 0;

    for (const struct gs_slice *name = row->names; name < row->names + TOTALS_NAMES; name++) {
        len += totals_printable(*name, out + len).len;
        out[len++] = '\0';
    }
    return gs_slice(out, len);
}

static struct totals_row *
find_row(const struct totals *t, const struct totals_row *like)
{
    char bytes[KEY_BYTES];

    return gs_map_find(&t->index, key_of(like, bytes));
}

/* Adds the numbers to the row with the same names, and creates that row if needed, even beyond
 * rows_max. A row's key is stored behind it, and its names point into the key. */
static void
put_row(struct totals *t, const struct totals_row *from)
{
    char bytes[KEY_BYTES], *text;
    struct gs_slice key = key_of(from, bytes);
    struct totals_row *row = gs_map_find(&t->index, key);

    if (!row) {
        row = *GS_VEC_PUSH(&t->rows) = gs_zalloc(sizeof(*row) + key.len);
        key.ptr = text = memcpy(row + 1, key.ptr, key.len);
        (void)gs_map_put(&t->index, key, row);
        for (enum totals_name i = 0; i < TOTALS_NAMES; i++) {
            row->names[i] = gs_slice_str(text);
            text += row->names[i].len + 1;
        }
        GS_ASSERT(text == key.ptr + key.len); /* no name has a NUL of its own */
    }
    totals_add_numbers(row->n, from->n);
}

uint64_t
totals_tokens(const uint64_t n[static TOTALS])
{
    return plus(plus(n[TOTAL_INPUT], n[TOTAL_OUTPUT]),
                plus(n[TOTAL_ESTIMATED_INPUT], n[TOTAL_ESTIMATED_OUTPUT]));
}

int
totals_compare(const uint64_t a[static TOTALS], const uint64_t b[static TOTALS])
{
    return GS_CMP(totals_cost(b), totals_cost(a)) ?: GS_CMP(totals_tokens(b), totals_tokens(a));
}

static int
compare_rows(const void *left, const void *right)
{
    const struct totals_row *a = *(struct totals_row *const *)left;
    const struct totals_row *b = *(struct totals_row *const *)right;
    int order = gs_slice_cmp(a->names[BY_DATE], b->names[BY_DATE]) ?: totals_compare(a->n, b->n);

    for (enum totals_name i = 0; i < TOTALS_NAMES; i++)
        order = order ?: gs_slice_cmp(a->names[i], b->names[i]);
    return order;
}

void
totals_sort(struct totals *t)
{
    GS_VEC_SORT(&t->rows, compare_rows);
}

/* ---- joining rows ---- */

static struct totals_row
with_only(const struct totals_row *row, enum totals_name name)
{
    struct totals_row only = *row;

    memset(only.names, 0, sizeof(only.names));
    only.names[name] = row->names[name];
    return only;
}

/* Rebuilds the table, and replaces the low-cost values of one column (`name`), such as the user,
 * with TOTALS_OTHERS. `large` has one row for each value of that column. A value is replaced if its
 * row in `large` has 0 calls. */
static void
rename_small(struct totals *t, enum totals_name name, const struct totals *large)
{
    struct totals former = *t;

    totals_init(t, former.rows_max, former.index.seed);
    for (size_t i = 0; i < former.rows.count; i++) {
        struct totals_row row = *former.rows.items[i], only = with_only(&row, name);
        const struct totals_row *found = find_row(large, &only);

        if (found && found->n[TOTAL_CALLS] == 0)
            row.names[name] = GS_SLICE(TOTALS_OTHERS);
        put_row(t, &row);
    }
    totals_clear(&former);
}

void
totals_fold(struct totals *t, enum totals_name name, size_t kept)
{
    struct totals large;

    GS_ASSERT(name < TOTALS_NAMES);
    totals_init(&large, SIZE_MAX, t->index.seed);
    for (size_t i = 0; i < t->rows.count; i++) {
        struct totals_row only = with_only(t->rows.items[i], name);

        if (only.names[name].len > 0 && !gs_slice_eq(only.names[name], GS_SLICE(TOTALS_OTHERS)))
            put_row(&large, &only);
    }
    totals_sort(&large);
    for (size_t i = 0; i < large.rows.count; i++)
        large.rows.items[i]->n[TOTAL_CALLS] = i < kept;
    if (large.rows.count > kept)
        rename_small(t, name, &large);
    totals_clear(&large);
}

/* A full table is reduced to half of its rows at once, so that a flood of new names does not
 * rebuild it for each one. */
void
totals_add(struct totals *t, const struct totals_row *row)
{
    static const enum totals_name order[] = { BY_USER, BY_MODEL, BY_PROVIDER, BY_SERVICE,
                                              BY_CALLER };

    put_row(t, row);
    if (t->rows.count <= t->rows_max)
        return;
    for (size_t kept = t->rows_max / 2; kept > 0 && t->rows.count > t->rows_max / 2;) {
        kept /= 2;
        for (size_t i = 0; i < GS_COUNT(order) && t->rows.count > t->rows_max / 2; i++)
            totals_fold(t, order[i], kept);
    }
}
