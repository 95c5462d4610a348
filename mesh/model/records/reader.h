/* reader.h - reports findings about a manifest with file, line, column and field path. Code that
 * descends into a field calls reader_enter(), and reader_leave() when it is done, so that the
 * reader always has the path of the current field. */
#pragma once

#include <gossamer/policy.h>

#define READER_PATH_MAX 512

struct reader {
    const char *file;
    struct gs_problems *problems;
    struct gs_arena *arena;     /* holds the values that are read; NULL if the reader only checks */
    char path[READER_PATH_MAX]; /* "spec.http[0].route[1]" */
    size_t path_len;
    /* If this is set, an unknown field in an encoded record is an error instead of being
     * skipped. */
    bool strict;
    /* The running total for APPLY_REGEX_STATES_MAX, or NULL if the object is checked alone. */
    size_t *regex_states;
};

/* Both return the mark for reader_leave(). A path that is too long is cut off. */
size_t reader_enter(struct reader *r, struct gs_slice key);
size_t reader_enter_index(struct reader *r, size_t index);
void reader_leave(struct reader *r, size_t mark);

struct reader_scope {
    struct reader *reader;
    size_t mark;
};
void reader_leave_scope(const struct reader_scope *s);
/* These enter a field or an item until the end of the enclosing block. */
#define READER_SCOPE(name) struct reader_scope name GS_CLEANUP(reader_leave_scope) GS_UNUSED
#define READER_IN(r, key) READER_SCOPE(in_field) = { r, reader_enter(r, key) }
#define READER_IN_INDEX(r, i) READER_SCOPE(in_item) = { r, reader_enter_index(r, i) }

/* Reports a finding at the current path. */
void reader_problem(struct reader *r, enum gs_severity sev, const char *code,
                    struct policy_place at, const char *fmt, ...) GS_PRINTF(5, 6);

/* Reports an error at a field below the current path, or at the path itself if `field` is NULL. */
void reader_error(struct reader *r, const char *field, const char *code, struct policy_place at,
                  const char *text);
void reader_warning(struct reader *r, const char *field, const char *code, struct policy_place at,
                    const char *text);
/* Reports a required field as missing, and returns true. Does nothing and returns false if the
 * field is given, or if an error about it was reported already. */
bool reader_missing(struct reader *r, const char *field, struct policy_place at, const char *text);
/* Reports an error about a value unless `valid` is true, or the value has an error already. */
void reader_require(struct reader *r, bool valid, const char *field, struct policy_place at,
                    const char *text);
/* Reports an error if the text is given and is not one of `words`, a list such as "A, B, C". */
void reader_require_word(struct reader *r, const char *field, const struct policy_text *t,
                         const char *words);

static inline struct policy_place
reader_place(const struct tree *t)
{
    return (struct policy_place){ .line = t->line, .column = t->column & POLICY_COLUMN_MASK };
}
