/* block.c - encodes and decodes blocks in the format of block.h, and converts between the numbers
 * of days and their text. */
#include "mesh/features/cost/block.h"

#include <stdio.h>

#include <gossamer/spending.h>
#include <gossamer/limits/spending.h>

#include "mesh/node/history/tally.h"

#define DAY_MAX 65535 /* the last valid day, which is in the year 2149 */
#define BEFORE_PROVIDER TOTAL_UNPRICED
#define MARK '\xff'
#define MARK_NAME_MAX 127 /* so that its length is one byte */

uint64_t
block_node_of(const struct gs_id *node)
{
    return gs_hash(node, sizeof(*node), 0);
}

uint64_t
block_day_of(const struct totals_row *row, uint64_t today)
{
    uint64_t day, last;

    return row->names[BY_DATE].len > 0 && block_read_days(row->names[BY_DATE], &day, &last) ? day
                                                                                            : today;
}

int
block_compare_ids(const struct block_id *a, const struct block_id *b)
{
    int order = GS_CMP(a->day, b->day);

    order = order ?: GS_CMP(a->invite, b->invite);
    order = order ?: GS_CMP(a->node, b->node);
    return order ?: GS_CMP(a->nonce, b->nonce);
}

/* Of two copies with equal calls, the closed one wins, and then the longer one, which still has its
 * breakdown by user. But of two banned copies, the one with a name wins. */
int
block_compare(const void *left, const void *right)
{
    const struct block *a = left, *b = right;
    int order = block_compare_ids(&a->id, &b->id);
    int direction = a->calls & BLOCK_BANNED ? -1 : 1;

    order = order ?: GS_CMP(b->calls, a->calls);
    order = order ?: GS_CMP(a->open_on.len > 0, b->open_on.len > 0) * direction;
    return order ?: GS_CMP(b->rows.len, a->rows.len);
}

static uint32_t
checksum(struct gs_slice bytes)
{
    return (uint32_t)gs_hash(bytes.ptr, bytes.len, 0);
}

/* ---- writing ---- */

/* The bit alone is no mark of a ban. The block must also have the name. */
bool
block_ban(struct block *b, const struct invite_bans *bans)
{
    const struct invite_ban *ban = invite_bans_find(bans, b->id.invite);

    if (!ban || ((b->calls & BLOCK_BANNED) && b->open_on.len > 0))
        return false;
    b->calls |= BLOCK_BANNED;
    b->open_on = gs_slice_str(ban->name);
    return true;
}

/* A row has the provider among its numbers, because readers skip what follows the numbers that they
 * know. */
static void
put_row(const struct totals_row *row, struct gs_buf *out)
{
    GS_BUF_LOCAL(numbers, 16 * TOTALS + 2 * CALLER_NAME_MAX);
    enum total count = TOTALS;

    while (count > TOTALS_SHOWN && row->n[count - 1] == 0)
        count--;
    for (enum totals_name i = 0; i < BY_PROVIDER; i++)
        tally_put_bytes(out, row->names[i]);
    for (enum total i = 0; i < count; i++) {
        tally_put_number(&numbers, row->n[i]);
        if (i == BEFORE_PROVIDER)
            tally_put_bytes(&numbers, row->names[BY_PROVIDER]);
    }
    tally_put_bytes(out, gs_buf_slice(&numbers));
}

struct block
block_of(struct block_id id, const struct totals *t, size_t users, struct gs_buf *rows)
{
    uint64_t sums[TOTALS] = { 0 };
    struct totals copy;

    GS_ASSERT(rows->len == 0);
    totals_init(&copy, SIZE_MAX, t->index.seed);
    for (size_t i = 0; i < t->rows.count; i++)
        totals_add(&copy, t->rows.items[i]);
    totals_fold(&copy, BY_USER, users);
    for (size_t i = 0; i < copy.rows.count; i++) {
        put_row(copy.rows.items[i], rows);
        totals_add_numbers(sums, copy.rows.items[i]->n);
    }
    totals_clear(&copy);
    return (struct block){ id, totals_changes(sums), gs_buf_slice(rows) };
}

void
block_fold(struct block *b, unsigned step, uint64_t seed, struct gs_buf *rows)
{
    static const size_t kept[BLOCK_FOLDS] = { SIZE_MAX, 256, 16, 0, 0 };
    struct totals t;

    totals_init(&t, COST_ROWS_MAX, seed);
    block_add_rows(b, &t);
    totals_fold(&t, BY_MODEL, kept[step]);
    totals_fold(&t, BY_PROVIDER, kept[step]);
    totals_fold(&t, BY_SERVICE, kept[step]);
    if (step == BLOCK_FOLDS - 1 && b->id.invite == 0)
        totals_fold(&t, BY_CALLER, 0);
    gs_buf_clear(rows);
    b->rows = block_of(b->id, &t, 0, rows).rows;
    totals_clear(&t);
}

void
block_put(const struct block *b, struct gs_buf *out)
{
    const uint64_t numbers[] = { b->id.day, b->id.invite, b->id.node, b->id.nonce, b->calls };
    size_t len = b->open_on.len < MARK_NAME_MAX ? b->open_on.len : MARK_NAME_MAX;
    GS_BUF_LOCAL(bytes, BLOCKS_BYTES_MAX);

    for (size_t i = 0; i < GS_COUNT(numbers); i++)
        tally_put_number(&bytes, numbers[i]);
    (void)gs_buf_put_slice(&bytes, b->rows);
    if (len > 0) {
        tally_put_bytes(&bytes, gs_slice_head(b->open_on, len));
        (void)gs_buf_put(&bytes, (char[]){ (char)len, MARK }, 2);
    }
    tally_put_bytes(out, gs_buf_slice(&bytes));
    tally_put_number(out, checksum(gs_buf_slice(&bytes)));
}

/* ---- reading ---- */

bool
block_next(struct gs_slice *rest, struct block *out)
{
    uint64_t *const numbers[] = { &out->id.day, &out->id.invite, &out->id.node, &out->id.nonce,
                                  &out->calls };
    uint64_t sum;
    size_t len;

    if (!tally_take_bytes(rest, &out->rows) || !tally_take_number(rest, &sum) ||
        sum != checksum(out->rows))
        return false;
    for (size_t i = 0; i < GS_COUNT(numbers); i++) {
        if (!tally_take_number(&out->rows, numbers[i]))
            return false;
    }
    out->open_on = GS_SLICE_NONE;
    if (out->rows.len > 2 && out->rows.ptr[out->rows.len - 1] == MARK) {
        len = (uint8_t)out->rows.ptr[out->rows.len - 2];
        if (len + 3 > out->rows.len)
            return false;
        out->rows.len -= len + 3;
        out->open_on = gs_slice(out->rows.ptr + out->rows.len + 1, len);
    }
    return out->id.day <= DAY_MAX;
}

/* A row may have more or fewer numbers than enum total, so that a later version can add some. */
bool
block_next_row(struct gs_slice *rest, struct totals_row *out)
{
    struct gs_slice numbers;

    *out = (struct totals_row){ 0 };
    for (enum totals_name i = 0; i < BY_PROVIDER; i++) {
        if (!tally_take_bytes(rest, &out->names[i]))
            return false;
    }
    if (!tally_take_bytes(rest, &numbers))
        return false;
    for (enum total i = 0; i < TOTALS && numbers.len > 0; i++) {
        if (!tally_take_number(&numbers, &out->n[i]))
            return false;
        if (i == BEFORE_PROVIDER && numbers.len > 0 &&
            !tally_take_bytes(&numbers, &out->names[BY_PROVIDER]))
            return false;
    }
    return true;
}

void
block_add_rows(const struct block *b, struct totals *to)
{
    struct totals_row row;

    for (struct gs_slice rest = b->rows; block_next_row(&rest, &row);)
        totals_add(to, &row);
}

/* ---- days ---- */

struct gs_slice
block_day_text(uint64_t day, char out[static GS_TIME_TEXT])
{
    size_t len = gs_slice_before(gs_slice_str(gs_time_text(day * DAY_MS, out)), 'T').len;

    out[len] = '\0';
    return gs_slice(out, len);
}

/* timegm() accepts 30 February as a day in March. To refuse such dates, we format the result again
 * and compare it with the text. */
bool
block_read_days(struct gs_slice text, uint64_t *first, uint64_t *last)
{
    bool is_month = text.len == strlen("2026-01");
    char day[GS_TIME_TEXT], again[GS_TIME_TEXT];
    struct tm tm = { 0 };

    (void)snprintf(day, sizeof(day), "%.*s%s", GS_SLICE_FMT(text), is_month ? "-01" : "");
    if (!strptime(day, "%Y-%m-%d", &tm) || tm.tm_year < 70)
        return false;
    *first = *last = (uint64_t)timegm(&tm) * 1000 / DAY_MS;
    if (is_month)
        *last = spending_window(BUDGET_MONTHLY, *first * DAY_MS).end_ms / DAY_MS - 1;
    return *last <= DAY_MAX && gs_slice_eq(block_day_text(*first, again), gs_slice_str(day));
}
