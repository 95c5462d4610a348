/* files.h - reads the manifests that a command is given, from files, folders or standard input. */
#pragma once

#include <gossamer/base/arena.h>

#include "mesh/cli/ask.h"

/* clang-format off */
#define FILES_UNSUPPORTED_OPTION(allowed)                                                          \
    { 0, "allow-unsupported", CLI_SWITCH, &(allowed), NULL,                                        \
      "skip what is not supported, except for security" }
#define FILES_RECURSIVE_OPTION(recursive)                                                          \
    { 'R', "recursive", CLI_SWITCH, &(recursive), NULL, "also read the subfolders of a folder" }
/* clang-format on */

struct files_item {
    const char *name; /* the path as it was typed, or "<stdin>" */
    struct gs_slice bytes;
};

struct files {
    struct gs_arena arena;
    struct files_item *items;
    size_t count, cap; /* of `items`, as vec.h needs them */
    size_t bytes;
    bool stdin_read;
    bool allow_unsupported; /* files that will be skipped do not count towards the size limit */
    bool recursive;
    /* What is missing from the files will be deleted, so a subfolder that is not read is an
     * error. */
    bool must_be_complete;
};

void files_init(struct files *f);
void files_fini(struct files *f);
/* Reads a file, a folder, or standard input for "-". Of a folder, it reads the .yaml, .yml and
 * .json files in the order of their names, and with f->recursive its subfolders. Names that begin
 * with a dot are left out. A folder without any such file is an error. Returns CLI_GO_ON, or the
 * exit code after it has printed an error. */
int files_add(struct files *f, const char *command, const char *path);
/* Calls files_add() for each value of -f and each operand. It is an error if there is none. */
int files_add_all(struct files *f, const char *command, const struct cli_texts *options,
                  char **operands, int operand_count);
/* Initializes *body with the files as the admin API takes them: a single file as it is, and several
 * as mesh/node/api/parts.h describes. Adds ?name= or ?files= to *path. */
int files_request(const struct files *f, const char *command, struct ask *a, const char **path,
                  struct gs_buf *body);
