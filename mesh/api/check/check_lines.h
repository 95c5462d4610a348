/* check_lines.h - what `gossamer check` reports, one line for each finding. The command line writes
 * those about the machine and its files, the node those about itself. */
#pragma once

#include <stddef.h>

#include <gossamer/base/check.h>

struct json_out;

enum check_result { CHECK_OK, CHECK_WARNING, CHECK_ERROR, CHECK_RESULTS };

struct check_lines {
    struct json_out *j; /* with an open list */
    size_t errors, warnings;
};

/* {"group", "name", "result", "message", "hint"}
 * group, name   stable, for programs
 * hint          the command to type next; NULL with CHECK_OK, and only then */
void check_put(struct check_lines *l, const char *group, const char *name, enum check_result result,
               const char *hint, const char *fmt, ...) GS_PRINTF(6, 7);

/* "a, b, c and 4 more" */
#define CHECK_NAMES_SHOWN 3
struct check_names {
    char text[512];
    size_t count;
};
void check_names_add(struct check_names *n, const char *fmt, ...) GS_PRINTF(2, 3);
const char *check_names_text(struct check_names *n); /* nothing can be added afterwards */
