/* problem.h - findings about an operator's documents. All findings are collected and reported
 * together, each with its location and a hint. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/check.h>
#include <gossamer/base/err.h>

struct gs_buf;

enum gs_severity { GS_SEV_ERROR, GS_SEV_WARNING, GS_SEV_NOTE };

struct gs_problem {
    enum gs_severity severity;
    const char *code;      /* an id that does not change between releases, such as "GS0107" */
    const char *message;   /* one sentence without a full stop */
    const char *file;      /* may be NULL */
    unsigned line, column; /* 1-based; 0: unknown */
    /* The path of the field that has the problem, such as "spec.http[0].route[1].weight"; may be
     * NULL. */
    const char *field;
    const char *hint; /* what to do or type next; may be NULL */
};

struct gs_problems {
    struct gs_arena arena; /* holds all strings */
    struct gs_problem *items;
    size_t count, cap;
    size_t errors, warnings;
    size_t dropped; /* findings beyond PROBLEMS_MAX, which are reported together in one line */
};

void gs_problems_init(struct gs_problems *p);
void gs_problems_fini(struct gs_problems *p);
/* Declares an empty list that is freed at the end of the enclosing block. */
#define GS_PROBLEMS_LOCAL(p)                                                                       \
    struct gs_problems p GS_CLEANUP(gs_problems_fini);                                             \
    gs_problems_init(&p)
/* Adds a finding, whose message is rendered from fmt. Strings are copied. Returns the new item.
 * The result is never NULL: beyond PROBLEMS_MAX it is a dummy. */
struct gs_problem *gs_problems_add(struct gs_problems *p, enum gs_severity sev, const char *code,
                                   const char *file, unsigned line, unsigned column,
                                   const char *field, const char *fmt, ...) GS_PRINTF(8, 9);
/* gs_problems_add() for a problem that has no location in a file. */
#define GS_PROBLEM(problems, severity, code, ...)                                                  \
    gs_problems_add(problems, severity, code, NULL, 0, 0, NULL, __VA_ARGS__)
/* Takes a finding back, and corrects the counts. It must be one of p->items. The later ones move up
 * by one place, so pointers to them become invalid. */
void gs_problems_remove(struct gs_problems *p, struct gs_problem *item);
/* Sets the hint of the finding that was added last. */
void gs_problem_hint(struct gs_problems *p, const char *fmt, ...) GS_PRINTF(2, 3);
/* Appends the finding as "FILE:LINE:COL: error GS0107: field: message\n  hint: ...\n". */
void gs_problem_print(const struct gs_problem *item, struct gs_buf *out);
/* Writes the finding as a JSON object with the keys "code", "message", "file", "line", "column",
 * "field" and "hint". Keys without a value are left out. */
struct json_out;
void gs_problem_json(struct json_out *j, const struct gs_problem *p);

/* The candidate closest to `word`, within an edit distance of 2 (1 for words of up to 3 letters),
 * or NULL. */
const char *gs_did_you_mean(const char *word, size_t word_len, const char *const *candidates,
                            size_t count);
/* Gives the latest finding the hint `did you mean "NAME"?`, or `known WHAT: NAME, NAME, ...` if no
 * name is similar to the word. False: there are no names, and no hint was set. */
bool gs_problem_suggest(struct gs_problems *p, struct gs_slice word, const char *const *names,
                        size_t count, const char *what);
