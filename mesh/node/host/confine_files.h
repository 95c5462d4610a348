/* confine_files.h - the layer of the sandbox that limits where the node can write. */
#pragma once

#include <stdbool.h>

struct config;

/* Finds and opens the folders that a node with this configuration writes to. They stay open until
 * the process ends.
 * returns   false if the folder of the admin socket lies behind a link that another user could
 *           change. The node could not start with these rules, so they must not be applied. */
bool confine_files_open(const struct config *c);
/* Forbids the calling thread and its later ones to write anywhere else, and to execute any file. It
 * needs no_new_privs.
 * returns   0, or the errno of the call of Landlock that has failed */
int confine_files_apply(void);
/* Creates and deletes a file in each folder. Returns one bit for each folder that refuses that for
 * lack of permission, so that the results before and after confine_files_apply() can be
 * compared. */
unsigned confine_files_try(void);
/* See confine_replaced_folder(). */
const char *confine_files_replaced(void);
