/* store_read.c - answers questions from the journal, and finds what a killed process has spent. */
#include <gossamer/base/alloc.h>
#include <gossamer/limits/spending.h>

#include "mesh/features/cost/journal/fold.h"
#include "mesh/features/cost/journal/store.h"

#define CALL_COLUMNS                                                                               \
    "span, parent, request, caller, version, user, service, provider, name, reason, kind,"         \
    " started_ms, latency_us, status, request_bytes, response_bytes, cache_written, totals"
#define RUN_COLUMNS "name, caller, user, started_ms, totals"
#define SUM_COLUMNS "caller, service, model, user, provider, totals"
#define BLOCK_COLUMNS "id, day, invite, node, nonce, changes"

static const char find_run[] = "SELECT id FROM runs WHERE name = ?";

/* ---- blocks ---- */

/* Returns the block's id in the table. */
static uint64_t
read_block(struct statement *s, struct block *out)
{
    uint64_t id = statement_number(s);

    *out = (struct block){ 0 };
    out->id.day = statement_number(s);
    out->id.invite = statement_number(s);
    out->id.node = statement_number(s);
    out->id.nonce = statement_number(s);
    out->calls = statement_number(s);
    return id;
}

/* A limited node's rows count only for its callers, so the caller always stays. The model shows
 * whether a row is a remark. */
static void
drop_names(const struct days_question *q, struct totals_row *row)
{
    bool is_remark = totals_is_unknown(row) || totals_is_tier(row);

    for (size_t i = BY_CALLER + 1; !is_remark && i < BY_DATE; i++) {
        if (!(q->by >> i & 1) && q->only[i].len == 0)
            row->names[i].len = 0;
    }
}

static void
put_block(struct database *d, uint64_t id, struct block b, const struct days_question *q,
          struct totals *room, struct gs_buf *out)
{
    bool has_user = q->only[BY_USER].len > 0;
    struct statement *s =
        database_start(d, has_user ? "SELECT " SUM_COLUMNS " FROM sums WHERE block = ? AND user = ?"
                                   : "SELECT " SUM_COLUMNS " FROM sums WHERE block = ?");
    GS_BUF_LOCAL(rows, BLOCKS_BYTES_MAX);

    statement_put_number(s, id);
    if (has_user)
        statement_put_text(s, q->only[BY_USER]);
    while (statement_next(s)) {
        struct totals_row row = { 0 };

        for (size_t i = 0; i <= BY_PROVIDER; i++)
            row.names[i] = statement_bytes(s);
        messages_read_numbers(statement_bytes(s), row.n, TOTALS);
        if (!days_is_asked(q, &row))
            continue;
        drop_names(q, &row);
        totals_add(room, &row);
    }
    b.rows = block_of(b.id, room, SIZE_MAX, &rows).rows;
    block_put(&b, out);
    totals_clear(room);
}

/* The blocks that do not fit are left out, and the daily totals answer for them. */
static void
put_users(struct database *d, const struct days_question *q, uint64_t seed, struct gs_buf *out)
{
    struct statement *s = database_start(d, "SELECT " BLOCK_COLUMNS " FROM blocks"
                                            " WHERE day BETWEEN ? AND ? ORDER BY day DESC");
    GS_BUF_LOCAL(one, BLOCKS_BYTES_MAX);
    struct totals room;
    struct block b;

    totals_init(&room, COST_RESULT_ROWS_MAX, seed);
    statement_put_number(s, q->first);
    statement_put_number(s, q->last);
    while (statement_next(s)) {
        uint64_t id = read_block(s, &b);

        gs_buf_clear(&one);
        put_block(d, id, b, q, &room, &one);
        if (out->len + one.len > JOURNAL_RESPONSE_BYTES)
            break;
        (void)gs_buf_put_slice(out, gs_buf_slice(&one));
    }
    statement_end(s);
    totals_clear(&room);
}

void
store_recover(struct database *d, struct store_recovery *r, struct gs_buf *out)
{
    struct statement *s = database_start(
        d, "SELECT " BLOCK_COLUMNS " FROM blocks AS b WHERE process IN"
           " (SELECT id FROM processes WHERE token != ?) AND id >= (SELECT min(id) FROM blocks"
           " WHERE process = b.process AND day + 1 >="
           " (SELECT max(day) FROM blocks WHERE process = b.process)) ORDER BY id");
    const struct days_question all = { .by = ~0U };
    struct totals room;
    struct block b;

    totals_init(&room, COST_ROWS_MAX, r->seed);
    statement_put_number(s, r->token);
    while (statement_next(s)) {
        uint64_t id = read_block(s, &b);

        if (!GS_ANY(i, r->known.count,
                    block_compare_ids(&r->known.items[i].id, &b.id) == 0 &&
                        r->known.items[i].calls >= b.calls))
            put_block(d, id, b, &all, &room, out);
    }
    totals_clear(&room);
    s = database_start(d, "SELECT share FROM shares WHERE process IN"
                          " (SELECT id FROM processes WHERE token != ?)");
    statement_put_number(s, r->token);
    while (statement_next(s))
        (void)spending_restore(r->spending, statement_bytes(s), r->now_ms);
    s = database_start(d, "SELECT id, call FROM awaited WHERE id > ? AND token != ? ORDER BY id");
    statement_put_number(s, r->last_awaited);
    statement_put_number(s, r->token);
    while (statement_next(s)) {
        r->last_awaited = statement_number(s);
        (void)gs_buf_put_slice(&r->awaited, statement_bytes(s));
    }
}

/* ---- runs ---- */

static uint64_t
id_of_run(struct database *d, struct gs_slice name)
{
    struct statement *s = database_start(d, find_run);
    uint64_t id = 0;

    statement_put_text(s, name);
    while (statement_next(s))
        id = statement_number(s);
    return id;
}

static void
put_run_rows(struct statement *s, struct gs_buf *out)
{
    while (statement_next(s)) {
        struct call_row row = { 0 };

        row.texts[CALL_RUN] = statement_bytes(s);
        row.texts[CALL_CALLER] = statement_bytes(s);
        row.texts[CALL_USER] = statement_bytes(s);
        row.numbers[CALL_STARTED_MS] = statement_number(s);
        messages_read_numbers(statement_bytes(s), row.n, TOTALS);
        messages_put_row(&row, out);
    }
}

static bool
has_filter(const struct days_question *q)
{
    return GS_ANY(i, GS_COUNT(q->only), q->only[i].len > 0);
}

/* Reads the columns of SUM_COLUMNS, and adds them to n if the filter selects them. */
static void
add_if_asked(struct statement *s, const struct days_question *q, uint64_t n[static TOTALS])
{
    struct totals_row row = { 0 };

    for (size_t i = 0; i <= BY_PROVIDER; i++)
        row.names[i] = statement_bytes(s);
    if (!days_is_asked(q, &row))
        return;
    messages_read_numbers(statement_bytes(s), row.n, TOTALS);
    totals_add_numbers(n, row.n);
}

/* Writes a run with the totals of only those calls that the filter selects. */
static void
put_filtered_run(struct database *d, const struct days_question *q, uint64_t id, struct gs_buf *out)
{
    struct statement *s = database_start(d, "SELECT caller, service, name, user, provider, totals"
                                            " FROM calls WHERE run > 0 AND run = ?");
    struct call_row row = { 0 };

    statement_put_number(s, id);
    while (statement_next(s))
        add_if_asked(s, q, row.n);
    s = database_start(d, "SELECT name, caller, user, started_ms FROM runs WHERE id = ?");
    statement_put_number(s, id);
    while (statement_next(s)) {
        row.texts[CALL_RUN] = statement_bytes(s);
        row.texts[CALL_CALLER] = statement_bytes(s);
        row.texts[CALL_USER] = statement_bytes(s);
        row.numbers[CALL_STARTED_MS] = statement_number(s);
        messages_put_row(&row, out);
    }
}

struct candidate {
    uint64_t id, n[TOTALS];
};
struct candidates { /* the dearest first */
    struct candidate items[JOURNAL_CANDIDATES + 1];
    size_t count;
};

static void
rank(struct candidates *all, const struct candidate *c)
{
    size_t at = all->count;

    if (c->n[TOTAL_CALLS] == 0)
        return;
    for (; at > 0 && totals_compare(c->n, all->items[at - 1].n) < 0; at--)
        all->items[at] = all->items[at - 1];
    all->items[at] = *c;
    all->count += all->count < JOURNAL_CANDIDATES;
}

/* The index returns the calls run by run, so this needs no memory for the other runs. */
static void
put_dearest_filtered(struct database *d, const struct days_question *q, struct gs_buf *out)
{
    struct statement *s = database_start(
        d, "SELECT run, caller, service, name, user, provider, totals FROM calls"
           " WHERE run > 0 AND kind = 0 AND started_ms BETWEEN ? AND ? AND (?3 = '' OR user = ?3)"
           " AND instr(caller, ?4) AND instr(service, ?5) AND instr(provider, ?6) ORDER BY run");
    struct candidates *all = gs_zalloc(sizeof(*all));
    struct candidate c = { 0 };

    statement_put_number(s, q->first * DAY_MS);
    statement_put_number(s, (q->last + 1) * DAY_MS - 1);
    statement_put_text(s, q->only[BY_USER]);
    statement_put_text(s, q->only[BY_CALLER]);
    statement_put_text(s, q->only[BY_SERVICE]);
    statement_put_text(s, q->only[BY_PROVIDER]);
    while (statement_next(s)) {
        uint64_t run = statement_number(s);

        if (run != c.id) {
            rank(all, &c);
            c = (struct candidate){ run };
        }
        add_if_asked(s, q, c.n);
    }
    rank(all, &c);
    for (size_t i = 0; i < all->count; i++)
        put_filtered_run(d, q, all->items[i].id, out);
    gs_free(all);
}

static void
put_dearest(struct database *d, const struct days_question *q, struct gs_buf *out)
{
    struct statement *s;

    if (has_filter(q)) {
        put_dearest_filtered(d, q, out);
        return;
    }
    s = database_start(d, "SELECT " RUN_COLUMNS " FROM runs WHERE id IN (SELECT id FROM runs"
                          " WHERE latest_ms >= ? AND started_ms < ? AND tokens > 0"
                          " ORDER BY cost DESC, tokens DESC LIMIT ?)");
    statement_put_number(s, q->first * DAY_MS);
    statement_put_number(s, (q->last + 1) * DAY_MS);
    statement_put_number(s, JOURNAL_CANDIDATES);
    put_run_rows(s, out);
}

static void
put_runs(struct database *d, const struct journal_question *q, struct gs_buf *out)
{
    for (size_t at = 0; at < q->runs.len; at += RUN_DIGITS) {
        uint64_t id = id_of_run(d, gs_slice(q->runs.ptr + at, RUN_DIGITS));
        struct statement *s;

        if (has_filter(&q->filter)) {
            put_filtered_run(d, &q->filter, id, out);
            continue;
        }
        s = database_start(d, "SELECT " RUN_COLUMNS " FROM runs WHERE id = ?");
        statement_put_number(s, id);
        put_run_rows(s, out);
    }
}

/* ---- the calls of a run ---- */

/* The calls beyond JOURNAL_RUN_ROWS are folded, so that the response has all of the money. */
static void
put_calls(struct database *d, struct gs_slice run, uint64_t seed, struct gs_buf *out)
{
    uint64_t id = id_of_run(d, run), count = 0;
    struct statement *s = database_start(d, "SELECT " CALL_COLUMNS " FROM calls"
                                            " WHERE run > 0 AND run = ?");
    struct fold rest;

    fold_init(&rest, JOURNAL_RUN_FOLDS, seed);
    statement_put_number(s, id);
    while (statement_next(s)) {
        struct call_row row = { 0 };

        for (size_t i = CALL_SPAN; i <= CALL_REASON; i++)
            row.texts[i] = statement_bytes(s);
        for (size_t i = CALL_KIND; i <= CALL_CACHE_WRITTEN; i++)
            row.numbers[i] = statement_number(s);
        messages_read_numbers(statement_bytes(s), row.n, TOTALS);
        if (++count <= JOURNAL_RUN_ROWS && out->len < JOURNAL_RESPONSE_BYTES / 2)
            messages_put_row(&row, out);
        else
            (void)fold_add(&rest, &row, 0);
    }
    for (size_t i = 0; i < rest.rows.count; i++)
        messages_put_row(rest.rows.items[i], out);
    fold_fini(&rest);
}

void
store_answer(struct database *d, const struct journal_question *q, bool is_behind, uint64_t seed,
             struct gs_buf *out)
{
    struct journal_extent extent = { .is_behind = is_behind };

    (void)DATABASE_RUN(d, "BEGIN");
    extent.begins_ms =
        DATABASE_RUN(d, "SELECT started_ms + latency_us / 1000 FROM calls ORDER BY id LIMIT 1");
    extent.has_deleted = DATABASE_RUN(d, "SELECT min(id) FROM calls") > 1;
    messages_put_extent(extent, out);
    if (q->topic == JOURNAL_USERS)
        put_users(d, &q->filter, seed, out);
    else if (q->topic == JOURNAL_DEAREST)
        put_dearest(d, &q->filter, out);
    else if (q->topic == JOURNAL_RUNS)
        put_runs(d, q, out);
    else
        put_calls(d, q->runs, seed, out);
    (void)DATABASE_RUN(d, "COMMIT");
}
