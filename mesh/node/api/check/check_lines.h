/* check_lines.h - the findings of `gossamer check`, which are called lines here. The command line
 * writes those about the machine and its files, and the node writes those about itself. */
#pragma once

#include <stddef.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/check.h>

struct json_out;

enum check_result { CHECK_OK, CHECK_WARNING, CHECK_ERROR, CHECK_RESULTS };

struct check_lines {
    struct json_out *j; /* the output, in which a JSON list is open */
    size_t errors, warnings;
    bool only_own; /* leave out the findings that any node can make, because another one asks */
    struct gs_buf subjects;
};

/* Adds the finding {"group", "name", "result", "message", "hint"}. `group` and `name` are stable,
 * so that programs can rely on them. `hint` is the command to type next. It must be NULL with
 * CHECK_OK, and only then. */
void check_put(struct check_lines *l, const char *group, const char *name, enum check_result result,
               const char *hint, const char *fmt, ...) GS_PRINTF(6, 7);
/* Adds a text to the "subjects" of the next finding. A subject names one thing that is wrong, such
 * as a dead node, and has no figure that changes. `check --watch` posts each one once. */
void check_about(struct check_lines *l, const char *fmt, ...) GS_PRINTF(2, 3);

/* A list of names for a message. It shows only the first few: "a, b, c and 4 more". */
#define CHECK_NAMES_SHOWN 3
struct check_names {
    char text[512];
    size_t count;
};
void check_names_add(struct check_names *n, const char *fmt, ...) GS_PRINTF(2, 3);
/* Returns the list as text. No more names can be added afterwards. */
const char *check_names_text(struct check_names *n);
