/* files.h - manifests that a command is given: files, folders, standard input. */
#pragma once

#include <gossamer/base/arena.h>

#include "mesh/cli/ask.h"

/* clang-format off */
#define FILES_UNSUPPORTED_OPTION(allowed)                                                          \
    { 0, "allow-unsupported", CLI_SWITCH, &(allowed), NULL,                                        \
      "skip what is not supported, except for security" }
/* clang-format on */

struct files_item {
    const char *name; /* as typed; "<stdin>" */
    struct gs_slice bytes;
};

struct files {
    struct gs_arena arena;
    struct files_item *items;
    size_t count, cap; /* vec.h */
    size_t bytes;
    bool stdin_read;
    bool allow_unsupported; /* files that will be skipped do not count towards the size limit */
};

void files_init(struct files *f);
void files_fini(struct files *f);
/* "-", a file, or a folder: its .yaml, .yml and .json files by name, without subfolders.
 * returns CLI_GO_ON, or the exit code after an error was printed */
int files_add(struct files *f, const char *command, const char *path);
/* All of them, at least one. */
int files_add_all(struct files *f, const char *command, const struct cli_texts *options,
                  char **operands, int operand_count);
/* As the admin API takes them: one as it is, several as in parts.h. *path gets a parameter. */
int files_request(const struct files *f, const char *command, struct ask *a, const char **path,
                  struct gs_buf *body);
