/* cli.h - what all commands share: exit codes, options, errors, output, configuration, and requests
 * to a node. Data goes to standard output with cli_print(), errors to standard error with
 * cli_fail(). */
#pragma once

#include <stdbool.h>
#include <stdio.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/loop.h>
#include <gossamer/base/problem.h>

#include "mesh/model/config/config.h"
#include "mesh/model/config/value.h"

enum cli_exit {
    CLI_GOOD = 0,
    CLI_REFUSED = 1, /* refused, or a check failed */
    CLI_USAGE = 2,
    CLI_UNREACHABLE = 3, /* the node cannot be reached */
    CLI_TIMEOUT = 4,
    CLI_CONFLICT = 5,
};

#define CLI_GO_ON (-1) /* instead of an exit code: nothing has failed so far */

/* Flushes standard output. Returns `code`, or CLI_REFUSED if the output could not be written. */
int cli_finish(int code);
void cli_ignore_signals(void); /* for a command that runs as a service */

/* ---- options: one table yields parsing and --help ---- */

#define CLI_TEXTS_MAX 64

struct cli_texts { /* the values of an option that can be repeated */
    const char *items[CLI_TEXTS_MAX];
    size_t count;
};

enum cli_option_kind {
    CLI_SWITCH, /* bool */
    CLI_TEXT,   /* const char *, borrowed from argv */
    CLI_TEXTS,  /* struct cli_texts */
    CLI_VALUE,  /* a word, number, duration or address, as cli_option.value defines it */
};

struct cli_option {
    char letter; /* 0: only the long name */
    const char *name;
    enum cli_option_kind kind;
    void *out;            /* receives the value; until then it holds the default */
    const char *argument; /* the name of the value in the help; NULL for a switch */
    const char *help;
    struct value_type value;
};

/* For cli_option.value. */
/* clang-format off */
#define CLI_NUMBER(least, most) { .kind = VALUE_UINT, .min = (least), .max = (most) }
#define CLI_DURATION(min_ms, max_ms) { .kind = VALUE_DURATION, .min = (min_ms), .max = (max_ms) }
#define CLI_ADDRESS(least_port) { .kind = VALUE_ADDRESS, .min = (least_port), .max = 65535 }
#define CLI_WORDS(list) { .kind = VALUE_WORD, .words = (list) }
/* clang-format on */

/* For a command that -n only filters. -A is then the default, and cli_parse() refuses both. */
extern bool cli_all_namespaces;
/* clang-format off */
#define CLI_NAMESPACE_OPTIONS(ns, text)                                                            \
    { 'n', "namespace", CLI_TEXT, &(ns), "NS", text },                                             \
    { 'A', "all-namespaces", CLI_SWITCH, &cli_all_namespaces, NULL, "all namespaces (default)" }
/* clang-format on */

/* Prints the error for two arguments that cannot be combined. Returns CLI_USAGE. */
int cli_refuse_both(const char *command, const char *one, const char *other);

/* ---- output ---- */

enum cli_format { CLI_TABLE, CLI_WIDE, CLI_JSON, CLI_YAML };

/* The formatter is off, because this is a row of a table. */
/* clang-format off */
#define CLI_FORMAT_OPTION(format)                                                                  \
    { 'o', "output", CLI_VALUE, &(format), "FORMAT", "table, wide, json or yaml",                  \
      CLI_WORDS("table|wide|json|yaml") }
/* clang-format on */

/* Prints the text to standard output. */
void cli_print(struct gs_slice text);
/* Prints a JSON document, as YAML if format is CLI_YAML. */
void cli_print_json(enum cli_format format, struct gs_slice json);
struct tree;
/* Appends a parsed document as YAML. Each line ends with '\n'. */
void cli_put_yaml(struct gs_buf *out, const struct tree *t);
/* Should output to this stream have colours? That depends on NO_COLOR, CLICOLOR_FORCE and TERM, and
 * on whether the stream is a terminal. */
bool cli_colour(FILE *stream);

/* Appends the text and a line end, wrapped at blanks to the terminal's width. The caller has
 * already written `indent` columns of the first line, and further lines are indented as far. */
void cli_wrap(struct gs_buf *out, const char *text, size_t indent);
/* Prints the label, and then the text, which wraps as with cli_wrap(). */
void cli_print_wrapped(const char *label, const char *text);
/* Prints whole lines. On a terminal, the rest of a long line follows with more indentation.
 * A hint stays on one line, so that its command can be copied. */
void cli_print_lines(FILE *to, const char *text);
/* Like printf(), but each line goes to cli_print_lines() once it is complete. Main thread. */
void cli_printf(const char *fmt, ...) GS_PRINTF(1, 2);

struct cli_table {
    const char *const *headers;
    size_t columns;
    /* The width of the terminal. If the table is wider, its longest text wraps within its
     * column. */
    size_t width;
    const char **items; /* the cells, row by row */
    size_t count, cap;  /* of `items`, as vec.h needs them */
    struct gs_arena arena;
};

void cli_table_init(struct cli_table *t, const char *const *headers, size_t columns);
void cli_table_fini(struct cli_table *t);
/* Adds a row, and copies its cells. A NULL cell is printed as "-". */
void cli_table_row(struct cli_table *t, const char *const *cells);
void cli_table_render(const struct cli_table *t, bool colour, struct gs_buf *out);

/* ---- errors ---- */

/* Prints "gossamer: MESSAGE" to standard error. Unless `next` is NULL, it follows as a hint of what
 * to type next. Returns `code`. */
int cli_fail(enum cli_exit code, const char *next, const char *fmt, ...) GS_PRINTF(3, 4);
void cli_problems_print(const struct gs_problems *p, struct gs_buf *out);

/* ---- hints: a suggested command must ask the same node as the command that was typed ---- */

/* Remembers the command line, so that a hint can repeat it. Call it before the line is parsed. */
void cli_hint_typed(int argc, char **argv);
/* Sets the socket that cli_hint() adds from now on. NULL means that commands find the node without
 * --socket. */
void cli_hint_socket(const char *path);
/* Returns the hint with --socket added to its command: "gossamer members" becomes "gossamer members
 * --socket PATH". Returns `hint` itself if it is NULL, or if there is nothing to add. */
const char *cli_hint(struct gs_arena *arena, const char *hint);
/* Quotes the text if necessary, so that a shell reads it as one word. */
const char *cli_quote(struct gs_arena *arena, const char *word);
/* Returns a hint to repeat the typed command with sudo. */
const char *cli_hint_root(struct gs_arena *arena);
/* Returns a hint with sudo that may help to reach the node, or NULL if there is none. e is the
 * error of cli_http(), and `path` is the socket that it tried. */
const char *cli_hint_sudo(struct gs_arena *arena, gs_err e, const char *path);

/* ---- the configuration ---- */

struct cli_config {
    const char *file, *node;
    struct cli_texts sets;
    bool starts; /* see config_opts.starts */
};

/* clang-format off */
#define CLI_CONFIG_OPTIONS(c)                                                                      \
    { 'c', "config", CLI_TEXT, &(c).file, "FILE", "configuration file" },                          \
    { 0, "set", CLI_TEXTS, &(c).sets, "KEY=VALUE", "set a key, such as log.level=debug" },         \
    { 0, "node", CLI_TEXT, &(c).node, "NAME", "name of this node" }
/* clang-format on */

/* Fills in the options for config_load(). Returns false if one of them is not valid. The texts in
 * *out point into the arena or into argv. */
bool cli_config_opts(const struct cli_config *o, struct gs_arena *arena, struct config_opts *out,
                     struct gs_problems *problems);
/* Loads the configuration from the file, the environment and the options. Returns NULL if there are
 * errors. */
struct config *cli_config_load(const struct cli_config *o, struct gs_problems *problems);
/* Like cli_config_load(), but prints the errors and warnings. Returns CLI_GO_ON or CLI_REFUSED. */
int cli_config_need(const struct cli_config *o, struct config **out);
/* Reads a single value from a configuration file into the arena, or returns NULL if it has none.
 * This works even if the rest of the file is not a valid configuration, or names secrets that this
 * user cannot read. */
const char *cli_config_peek(const char *file, const char *key, struct gs_arena *arena);

/* ---- the node ---- */

/* clang-format off */
#define CLI_SOCKET_OPTION(path)                                                                    \
    { 0, "socket", CLI_TEXT, &(path), "PATH", "admin socket of the node" }
/* clang-format on */

/* Chooses the admin socket if --socket is absent. In this order, it takes GOSSAMER_SOCKET, the
 * user's own node, or the system's node. Returns NULL if there is no default. */
const char *cli_socket(struct gs_arena *arena);

struct cli_answer {
    unsigned status;
    struct gs_buf body;
};

/* Sends a request to the admin socket. Call it on the main thread, and call gs_buf_fini() on
 * out->body afterwards. Returns GS_E_OK for a response with any status, and GS_E_NOT_FOUND if
 * nobody listens. The other errors are GS_E_TIMEOUT, GS_E_DENIED, GS_E_IO, GS_E_MALFORMED and
 * GS_E_LIMIT. */
gs_err cli_http(const char *socket, const char *method, const char *path, struct gs_slice body,
                uint64_t timeout_ms, struct cli_answer *out, struct gs_why *why) GS_MUST_CHECK;
/* Sends a GET for a streamed response, and calls line(arg, ...) for each line until the node ends
 * the stream. The headers must arrive within a minute. If the status is not 200, the body is in
 * *out. */
gs_err cli_http_follow(const char *socket, const char *path,
                       void (*line)(void *arg, struct gs_slice line), void *arg,
                       struct cli_answer *out, struct gs_why *why) GS_MUST_CHECK;
struct head;
/* Like cli_http(), but sends any request to a TCP address, which need not be a node's. The function
 * runs `loop` until the response has ended, so no other thread may use that loop meanwhile. The
 * main thread may pass NULL. */
gs_err cli_http_tcp(struct gs_loop *loop, const struct gs_addr *to, const struct head *request,
                    struct gs_slice body, uint64_t timeout_ms, struct cli_answer *out,
                    struct gs_why *why) GS_MUST_CHECK;
/* The same for a request that needs more of fetch.h, such as TLS. Main thread. */
struct fetch_options;
gs_err cli_http_fetch(const struct fetch_options *o, struct cli_answer *out, struct gs_why *why)
    GS_MUST_CHECK;
/* Prints why there was no response, and what to do. Returns the exit code. */
int cli_unreachable(gs_err e, const char *socket, const struct gs_why *why);
