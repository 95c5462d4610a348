/* database.h - a connection to the file of the call journal, and its statements. The functions
 * block on the disk, and only one thread at a time may use a connection.
 *
 * After an error, all functions do nothing and find no rows. So a caller checks database_error()
 * only once, at its end, and then closes the connection, which rolls its transaction back. */
#pragma once

#include <gossamer/base/err.h>
#include <gossamer/base/slice.h>

#define DATABASE_DAMAGED ".damaged" /* what database_set_aside() appends to the name */

struct database;
struct statement;

/* Creates the file and its tables if they are missing. It never returns NULL. */
struct database *database_open(const char *path);
void database_close(struct database *d);              /* accepts NULL */
const char *database_error(const struct database *d); /* NULL: none */
bool database_is_damaged(const struct database *d);   /* is that the cause of the error? */
bool database_has_moved(struct database *d);          /* was the file renamed or deleted? */
/* Closes the connection and renames its file, so that the next one begins an empty journal. */
void database_set_aside(struct database *d);

/* Begins to run a statement. `sql` must be a constant, because it is compiled only once. */
struct statement *database_start(struct database *d, const char *sql);
/* These bind the parameters, in their order. The bytes must last until the statement has ended. */
void statement_put_number(struct statement *s, uint64_t n);
void statement_put_text(struct statement *s, struct gs_slice text);
void statement_put_bytes(struct statement *s, struct gs_slice bytes);
/* Moves to the next row. If there is none, it ends the statement and returns false. */
bool statement_next(struct statement *s);
void statement_end(struct statement *s); /* before its last row */
/* These read the columns of the row, in their order. NULL is 0 or empty. */
uint64_t statement_number(struct statement *s);
struct gs_slice statement_bytes(struct statement *s); /* valid until the next row */

/* Runs a statement with these numbers as its parameters. Returns its first value, or else 0. */
#define DATABASE_RUN(d, sql, ...)                                                                  \
    database_run(d, sql, (const uint64_t[]){ 0, __VA_ARGS__ } + 1,                                 \
                 sizeof((const uint64_t[]){ 0, __VA_ARGS__ }) / sizeof(uint64_t) - 1)
uint64_t database_run(struct database *d, const char *sql, const uint64_t *numbers, size_t count);
uint64_t database_last_id(const struct database *d); /* of the row that was inserted last */
