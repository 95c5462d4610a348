/* database.c - opens the call journal with SQLite, and has its schema. */
#include "mesh/features/cost/journal/database.h"

#include <inttypes.h>
#include <stdio.h>

#include <sqlite3.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/base/rng.h>
#include <gossamer/base/vec.h>

#define BUSY_MS 5000 /* the longest wait for another process of the node */

/* Entry N turns the schema of version N into that of version N + 1. Never change one: append
 * another. A column `totals` has the numbers of enum total, in LEB128. */
static const char *const migrations[] = {
    /* The columns from `span` to `cache_written` are in the order of call_row.h. */
    "CREATE TABLE calls (id INTEGER PRIMARY KEY, run INTEGER, span TEXT, parent TEXT, request TEXT,"
    " caller TEXT, version TEXT, user TEXT, service TEXT, provider TEXT, name TEXT, reason TEXT,"
    " kind INTEGER, started_ms INTEGER, latency_us INTEGER, status INTEGER, request_bytes INTEGER,"
    " response_bytes INTEGER, cache_written INTEGER, totals BLOB);"
    "CREATE INDEX calls_of_run ON calls (run) WHERE run > 0;"
    "CREATE TABLE runs (id INTEGER PRIMARY KEY, cost INTEGER, tokens INTEGER, started_ms INTEGER,"
    " latest_ms INTEGER, last_call INTEGER, name TEXT UNIQUE, caller TEXT, user TEXT, totals BLOB);"
    "CREATE TABLE days (day INTEGER PRIMARY KEY, first_call INTEGER);"
    "CREATE TABLE processes (id INTEGER PRIMARY KEY, token INTEGER UNIQUE);"
    /* The blocks of block.h, with all their users. `changes` is block.calls. */
    "CREATE TABLE blocks (id INTEGER PRIMARY KEY, day INTEGER, invite INTEGER, node INTEGER,"
    " nonce INTEGER, process INTEGER, changes INTEGER, UNIQUE (day, invite, node, nonce));"
    "CREATE TABLE sums (block INTEGER, user TEXT, caller TEXT, service TEXT, model TEXT,"
    " provider TEXT, totals BLOB, PRIMARY KEY (block, user, caller, service, model, provider))"
    " WITHOUT ROWID;"
    /* The usage of budgets: struct spending_saved. */
    "CREATE TABLE shares (process INTEGER, end_ms INTEGER, key BLOB, share BLOB,"
    " PRIMARY KEY (process, end_ms, key)) WITHOUT ROWID;"
    /* The background responses that await their usage: messages_put_awaited(). */
    "CREATE TABLE awaited (id INTEGER PRIMARY KEY AUTOINCREMENT, key INTEGER UNIQUE,"
    " token INTEGER, day INTEGER, call BLOB);",
};

/* A commit survives the process without a sync. After a power failure, the last ones may be
 * missing, but the file is intact. The sandbox allows no temporary files. */
static const char settings[] = "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;"
                               "PRAGMA wal_autocheckpoint = 1000; PRAGMA mmap_size = 0;"
                               "PRAGMA journal_size_limit = 8388608; PRAGMA cache_size = -512;"
                               "PRAGMA temp_store = MEMORY; PRAGMA trusted_schema = OFF;"
                               "PRAGMA secure_delete = FAST;";

struct statement {
    struct database *of;
    const char *sql;
    sqlite3_stmt *compiled;
    int parameter, column; /* how many were bound, and read */
};

struct database {
    sqlite3 *connection;
    char *path;
    GS_VEC(struct statement *) statements;
    struct gs_why error;
    bool is_damaged;
};

/* ---- errors ---- */

static void
check(struct database *d, int code)
{
    if (code == SQLITE_OK || database_error(d))
        return;
    d->is_damaged = code == SQLITE_CORRUPT || code == SQLITE_NOTADB;
    (void)gs_refuse(&d->error, GS_E_IO, "%s: %s", d->path, sqlite3_errmsg(d->connection));
}

const char *
database_error(const struct database *d)
{
    return d->error.text[0] ? d->error.text : NULL;
}

bool
database_is_damaged(const struct database *d)
{
    return d->is_damaged;
}

bool
database_has_moved(struct database *d)
{
    int has_moved = 0;

    if (d->connection)
        (void)sqlite3_file_control(d->connection, "main", SQLITE_FCNTL_HAS_MOVED, &has_moved);
    return has_moved;
}

/* ---- statements ---- */

struct statement *
database_start(struct database *d, const char *sql)
{
    struct statement *s = NULL;

    for (size_t i = 0; !s && i < d->statements.count; i++)
        s = d->statements.items[i]->sql == sql ? d->statements.items[i] : NULL;
    if (!s) {
        s = *GS_VEC_PUSH(&d->statements) = gs_alloc(sizeof(*s));
        *s = (struct statement){ d, sql };
        if (!database_error(d))
            check(d, sqlite3_prepare_v2(d->connection, sql, -1, &s->compiled, NULL));
    }
    s->parameter = 0;
    return s;
}

void
statement_put_number(struct statement *s, uint64_t n)
{
    if (!database_error(s->of))
        check(s->of, sqlite3_bind_int64(s->compiled, ++s->parameter, (sqlite3_int64)n));
}

void
statement_put_text(struct statement *s, struct gs_slice text)
{
    if (!database_error(s->of))
        check(s->of, sqlite3_bind_text(s->compiled, ++s->parameter, text.ptr ?: "", (int)text.len,
                                       SQLITE_STATIC));
}

void
statement_put_bytes(struct statement *s, struct gs_slice bytes)
{
    if (!database_error(s->of))
        check(s->of, sqlite3_bind_blob(s->compiled, ++s->parameter, bytes.ptr ?: "", (int)bytes.len,
                                       SQLITE_STATIC));
}

bool
statement_next(struct statement *s)
{
    int code = database_error(s->of) ? SQLITE_DONE : sqlite3_step(s->compiled);

    s->column = 0;
    if (code == SQLITE_ROW)
        return true;
    check(s->of, code == SQLITE_DONE ? SQLITE_OK : code);
    statement_end(s);
    return false;
}

void
statement_end(struct statement *s)
{
    (void)sqlite3_reset(s->compiled);
}

uint64_t
statement_number(struct statement *s)
{
    return (uint64_t)sqlite3_column_int64(s->compiled, s->column++);
}

struct gs_slice
statement_bytes(struct statement *s)
{
    const char *bytes = sqlite3_column_blob(s->compiled, s->column);

    return gs_slice(bytes ?: "", (size_t)sqlite3_column_bytes(s->compiled, s->column++));
}

uint64_t
database_run(struct database *d, const char *sql, const uint64_t *numbers, size_t count)
{
    struct statement *s = database_start(d, sql);
    uint64_t first;

    for (size_t i = 0; i < count; i++)
        statement_put_number(s, numbers[i]);
    first = statement_next(s) ? statement_number(s) : 0;
    statement_end(s);
    return first;
}

uint64_t
database_last_id(const struct database *d)
{
    return database_error(d) ? 0 : (uint64_t)sqlite3_last_insert_rowid(d->connection);
}

/* ---- the file ---- */

static void
run_script(struct database *d, const char *sql)
{
    if (!database_error(d))
        check(d, sqlite3_exec(d->connection, sql, NULL, NULL, NULL));
}

/* SQLite would let all users read the file, but it has the names of users. A link never replaces
 * the file that another process has just created. */
static void
create_file(struct database *d)
{
    char draft[PATH_MAX];

    (void)snprintf(draft, sizeof(draft), "%s.%" PRIx64, d->path, gs_rng_seed_from_system());
    if (gs_file_write(draft, GS_SLICE(""), &d->error) == GS_E_OK)
        (void)(gs_file_link(draft, d->path, &(struct gs_why){ "" }) == GS_E_OK);
    gs_file_remove(draft);
}

static void
migrate(struct database *d)
{
    static const char read_version[] = "PRAGMA user_version";
    char write_version[64];
    uint64_t version;

    if (DATABASE_RUN(d, read_version) == GS_COUNT(migrations))
        return;
    run_script(d, "BEGIN IMMEDIATE");
    version = DATABASE_RUN(d, read_version);
    if (version > GS_COUNT(migrations))
        (void)gs_refuse(&d->error, GS_E_IO, "%s: a newer version of gossamer has written it",
                        d->path);
    for (; version < GS_COUNT(migrations); version++)
        run_script(d, migrations[version]);
    (void)snprintf(write_version, sizeof(write_version), "%s = %" PRIu64, read_version, version);
    run_script(d, write_version);
    run_script(d, "COMMIT");
}

struct database *
database_open(const char *path)
{
    struct database *d = gs_zalloc(sizeof(*d));

    d->path = gs_strdup(path);
    if (!gs_file_exists(path))
        create_file(d);
    if (!database_error(d))
        check(d, sqlite3_open_v2(path, &d->connection, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX,
                                 NULL));
    if (!database_error(d))
        check(d, sqlite3_busy_timeout(d->connection, BUSY_MS));
    run_script(d, settings);
    migrate(d);
    return d;
}

void
database_close(struct database *d)
{
    if (!d)
        return;
    for (size_t i = 0; i < d->statements.count; i++) {
        (void)sqlite3_finalize(d->statements.items[i]->compiled);
        gs_free(d->statements.items[i]);
    }
    (void)sqlite3_close(d->connection);
    gs_free(d->statements.items);
    gs_free(d->path);
    gs_free(d);
}

/* Another process of the node may have set the file aside already. */
void
database_set_aside(struct database *d)
{
    static const char *const parts[] = { "-wal", "-shm", "" };
    char path[PATH_MAX], from[PATH_MAX + 16], to[PATH_MAX + 16];
    bool has_moved = database_has_moved(d);

    (void)snprintf(path, sizeof(path), "%s", d->path);
    database_close(d);
    for (size_t i = 0; !has_moved && i < GS_COUNT(parts); i++) {
        (void)snprintf(from, sizeof(from), "%s%s", path, parts[i]);
        (void)snprintf(to, sizeof(to), "%s" DATABASE_DAMAGED "%s", path, parts[i]);
        if (gs_file_rename(from, to, &(struct gs_why){ "" }) != GS_E_OK)
            gs_file_remove(to);
    }
}
