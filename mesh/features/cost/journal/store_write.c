/* store_write.c - adds calls, sums and the shares of budgets to the journal, and keeps it within
 * its limits. Start reading at store_write(). */
#include <gossamer/limits/spending.h>

#include "mesh/features/cost/journal/store.h"
#include "mesh/node/history/tally.h"

#define TRIM_EVERY_ROWS 2048
#define TRIM_STEP_ROWS 4096
#define TRIM_STEPS_MAX 8 /* in one commit; together they exceed JOURNAL_QUEUED_MAX */

/* ---- calls ---- */

static void
put_totals(struct statement *s, const uint64_t n[static TOTALS], struct gs_buf *room)
{
    gs_buf_clear(room);
    messages_put_numbers(n, TOTALS, room);
    statement_put_bytes(s, gs_buf_slice(room));
}

static void
add_stored_totals(struct statement *s, uint64_t to[static TOTALS])
{
    uint64_t stored[TOTALS];

    messages_read_numbers(statement_bytes(s), stored, TOTALS);
    totals_add_numbers(to, stored);
}

/* Returns the id of the call's run. A call ends after those that it causes, so the first caller is
 * not that of the first row. */
static uint64_t
add_to_run(struct database *d, const struct call_row *row, uint64_t call, struct gs_buf *room)
{
    struct statement *s = database_start(d, "SELECT id, totals FROM runs WHERE name = ?");
    uint64_t id = 0, n[TOTALS];

    memcpy(n, row->n, sizeof(n));
    statement_put_text(s, row->texts[CALL_RUN]);
    while (statement_next(s)) {
        id = statement_number(s);
        add_stored_totals(s, n);
    }
    s = database_start(
        d, id == 0 ? "INSERT INTO runs VALUES (NULL, ?1, ?2, ?3, ?3, ?4, ?8, ?5, ?6, ?7)"
                   : "UPDATE runs SET cost = ?1, tokens = ?2, started_ms = min(started_ms, ?3),"
                     " latest_ms = max(latest_ms, ?3), last_call = ?4,"
                     " caller = iif(?3 < started_ms, ?5, caller),"
                     " user = iif(user = '' OR (?3 < started_ms AND ?6 != ''), ?6, user),"
                     " totals = ?7 WHERE id = ?8");
    statement_put_number(s, totals_cost(n));
    statement_put_number(s, totals_tokens(n));
    statement_put_number(s, row->numbers[CALL_STARTED_MS]);
    statement_put_number(s, call);
    statement_put_text(s, row->texts[CALL_CALLER]);
    statement_put_text(s, row->texts[CALL_USER]);
    put_totals(s, n, room);
    if (id == 0)
        statement_put_text(s, row->texts[CALL_RUN]);
    else
        statement_put_number(s, id);
    (void)statement_next(s);
    return id ?: database_last_id(d);
}

static void
add_call(struct database *d, const struct call_row *row, uint64_t id, struct gs_buf *room)
{
    uint64_t run = row->texts[CALL_RUN].len > 0 ? add_to_run(d, row, id, room) : 0;
    struct statement *s = database_start(
        d, "INSERT INTO calls VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)");

    statement_put_number(s, id);
    statement_put_number(s, run);
    for (size_t i = CALL_SPAN; i <= CALL_REASON; i++)
        statement_put_text(s, row->texts[i]);
    for (size_t i = CALL_KIND; i <= CALL_CACHE_WRITTEN; i++)
        statement_put_number(s, row->numbers[i]);
    put_totals(s, row->n, room);
    (void)statement_next(s);
}

/* ---- sums ---- */

static struct statement *
start_with_key(struct database *d, const char *sql, uint64_t block, const struct totals_row *row)
{
    struct statement *s = database_start(d, sql);

    statement_put_number(s, block);
    for (size_t i = 0; i <= BY_PROVIDER; i++)
        statement_put_text(s, row->names[i]);
    return s;
}

static void
add_sum(struct database *d, uint64_t block, const struct totals_row *row, struct gs_buf *room)
{
    struct statement *s = start_with_key(d,
                                         "SELECT totals FROM sums WHERE block = ? AND caller = ?"
                                         " AND service = ? AND model = ? AND user = ?"
                                         " AND provider = ?",
                                         block, row);
    uint64_t n[TOTALS];

    memcpy(n, row->n, sizeof(n));
    while (statement_next(s))
        add_stored_totals(s, n);
    s = start_with_key(d,
                       "REPLACE INTO sums (block, caller, service, model, user, provider, totals)"
                       " VALUES (?, ?, ?, ?, ?, ?, ?)",
                       block, row);
    put_totals(s, n, room);
    (void)statement_next(s);
}

static void
add_block(const struct store_writer *w, const struct block_sums *b, struct gs_buf *room)
{
    uint64_t changes = 0, block;

    for (size_t i = 0; i < b->sums.rows.count; i++)
        changes += totals_changes(b->sums.rows.items[i]->n);
    (void)DATABASE_RUN(w->database,
                       "INSERT INTO blocks VALUES (NULL, ?, ?, ?, ?, ?, ?6) ON CONFLICT"
                       " (day, invite, node, nonce) DO UPDATE SET changes = changes + ?6",
                       b->id.day, b->id.invite, b->id.node, b->id.nonce, w->process, changes);
    block = DATABASE_RUN(
        w->database,
        "SELECT id FROM blocks WHERE day = ? AND invite = ? AND node = ? AND nonce = ?", b->id.day,
        b->id.invite, b->id.node, b->id.nonce);
    for (size_t i = 0; i < b->sums.rows.count; i++)
        add_sum(w->database, block, b->sums.rows.items[i], room);
}

/* ---- the shares of budgets ---- */

void
store_add_share(void *batch, const struct spending_saved *share)
{
    struct gs_buf *out = &((struct store_batch *)batch)->shares;

    tally_put_number(out, share->end_ms);
    tally_put_bytes(out, share->key);
    tally_put_bytes(out, share->bytes);
}

static void
add_shares(const struct store_writer *w, struct gs_slice rest)
{
    struct spending_saved share;

    while (tally_take_number(&rest, &share.end_ms) && tally_take_bytes(&rest, &share.key) &&
           tally_take_bytes(&rest, &share.bytes)) {
        struct statement *s =
            database_start(w->database, "REPLACE INTO shares VALUES (?, ?, ?, ?)");

        statement_put_number(s, w->process);
        statement_put_number(s, share.end_ms);
        statement_put_bytes(s, share.key);
        statement_put_bytes(s, share.bytes);
        (void)statement_next(s);
    }
}

/* ---- background responses ---- */

void
store_add_awaited(void *batch, const struct background_call *call)
{
    struct gs_buf *out = &((struct store_batch *)batch)->awaited;

    if (!call->row || out->len < JOURNAL_RESPONSE_BYTES) /* it grows only while the disk fails */
        messages_put_awaited(call, out);
}

static void
add_awaited(const struct store_writer *w, struct gs_slice rest)
{
    struct call_row row;
    struct background_call call = { .row = &row };

    for (const char *start = rest.ptr; messages_take_awaited(&rest, &call); start = rest.ptr) {
        struct statement *s =
            database_start(w->database, call.row ? "REPLACE INTO awaited VALUES (NULL, ?, ?, ?, ?)"
                                                 : "DELETE FROM awaited WHERE key = ?");

        statement_put_number(s, call.key);
        if (call.row) {
            statement_put_number(s, w->token);
            statement_put_number(s, call.wall_ms / DAY_MS);
            statement_put_bytes(s, gs_slice(start, (size_t)(rest.ptr - start)));
        }
        (void)statement_next(s);
        call.row = &row;
    }
}

/* ---- deleting ---- */

static bool
is_too_large(const struct store_writer *w)
{
    struct database *d = w->database;
    uint64_t used = DATABASE_RUN(d, "PRAGMA page_count") - DATABASE_RUN(d, "PRAGMA freelist_count");

    return used * DATABASE_RUN(d, "PRAGMA page_size") > w->bytes_max;
}

static void
delete_calls_before(struct database *d, uint64_t id)
{
    (void)DATABASE_RUN(d,
                       "DELETE FROM runs WHERE id IN (SELECT run FROM calls WHERE id < ?1)"
                       " AND last_call < ?1",
                       id);
    (void)DATABASE_RUN(d, "DELETE FROM calls WHERE id < ?", id);
}

static void
delete_sums_before(struct database *d, uint64_t day)
{
    (void)DATABASE_RUN(d, "DELETE FROM sums WHERE block IN (SELECT id FROM blocks WHERE day < ?)",
                       day);
    (void)DATABASE_RUN(d, "DELETE FROM blocks WHERE day < ?", day);
}

/* Deletes a limited number of rows, and returns false if there was no need. It limits the number of
 * days and not their age, so that a wrong clock cannot delete them all. The sums of users yield
 * only to the calls that fill the last tenth or so of the file. */
static bool
trim_step(const struct store_writer *w)
{
    struct database *d = w->database;
    uint64_t day = DATABASE_RUN(d, "SELECT day FROM days ORDER BY day DESC LIMIT 1 OFFSET ?",
                                JOURNAL_DAYS - 1);
    uint64_t kept = DATABASE_RUN(d, "SELECT min(first_call) FROM days WHERE day >= ?", day);
    uint64_t first = DATABASE_RUN(d, "SELECT min(id) FROM calls");
    uint64_t last = DATABASE_RUN(d, "SELECT max(id) FROM calls");

    delete_sums_before(d, day);
    (void)DATABASE_RUN(d, "DELETE FROM days WHERE day < ?", day);
    (void)DATABASE_RUN(d, "DELETE FROM awaited WHERE day < ?", day);
    if (first < kept)
        delete_calls_before(d, GS_MIN(kept, first + TRIM_STEP_ROWS));
    else if (!is_too_large(w))
        return false;
    else if (last - first > w->bytes_max / 2048)
        delete_calls_before(d, GS_MIN(last, first + TRIM_STEP_ROWS));
    else
        delete_sums_before(d, DATABASE_RUN(d, "SELECT min(day) FROM blocks") + 1);
    return true;
}

/* A share stays for two days after its window, because the clock may be wrong. */
static void
trim(struct store_writer *w, uint64_t today)
{
    struct database *d = w->database;
    uint64_t oldest = w->process - GS_MIN(w->process, (uint64_t)JOURNAL_PROCESSES);
    unsigned steps = 0;

    (void)DATABASE_RUN(d, "DELETE FROM processes WHERE id <= ?", oldest);
    (void)DATABASE_RUN(d, "DELETE FROM shares WHERE process <= ?", oldest);
    (void)DATABASE_RUN(d,
                       "DELETE FROM shares WHERE process IN (SELECT id FROM processes)"
                       " AND end_ms < ?",
                       (GS_MAX(today, UINT64_C(2)) - 2) * DAY_MS);
    while (steps < TRIM_STEPS_MAX && trim_step(w))
        steps++;
    w->until_trim = steps < TRIM_STEPS_MAX ? TRIM_EVERY_ROWS : 0;
}

/* ---- a commit ---- */

static void
add_calls(struct store_writer *w, const struct call_rows *calls, uint64_t today,
          struct gs_buf *room)
{
    uint64_t id = DATABASE_RUN(w->database, "SELECT max(id) FROM calls") + 1;

    if (w->day != today) {
        (void)DATABASE_RUN(w->database, "INSERT OR IGNORE INTO days VALUES (?, ?)", today, id);
        w->day = today;
        w->until_trim = 0;
    }
    for (size_t i = 0; i < calls->count; i++)
        add_call(w->database, calls->items[i], id + i, room);
}

void
store_write(struct store_writer *w, const struct store_batch *b, uint64_t today)
{
    struct database *d = w->database;
    GS_BUF_LOCAL(room, BLOCKS_BYTES_MAX);

    (void)DATABASE_RUN(d, "BEGIN IMMEDIATE");
    if (w->process == 0) {
        (void)DATABASE_RUN(d, "INSERT OR IGNORE INTO processes (token) VALUES (?)", w->token);
        w->process = DATABASE_RUN(d, "SELECT id FROM processes WHERE token = ?", w->token);
    }
    if (b->calls.count > 0)
        add_calls(w, &b->calls, today, &room);
    GS_VEC_EACH(const struct block_sums, block, &b->blocks)
        add_block(w, block, &room);
    add_shares(w, gs_buf_slice(&b->shares));
    add_awaited(w, gs_buf_slice(&b->awaited));
    w->until_trim -= GS_MIN(w->until_trim, (uint64_t)b->calls.count + 1);
    if (w->until_trim == 0)
        trim(w, today);
    (void)DATABASE_RUN(d, "COMMIT");
}
