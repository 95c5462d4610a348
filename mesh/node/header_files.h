/* header_files.h - notices when the headers_file of an external target changes. That file holds the
 * target's credential. A cloud's token lasts about an hour, so a timer on the machine rewrites the
 * file, and the node must use the new token without a reload. Control thread. */
#pragma once

#include "mesh/node/feature.h"

extern const struct feature header_files_feature;

/* Drops the headers that were read here. Call it after a reload, which has read all files
 * itself, and before the targets are used. Returns true if one of those files is new. */
bool header_files_forget(struct node *n);
/* Returns "PATH (REASON)" for a file whose content the node does not use, or NULL. */
const char *header_files_ignored(const struct node *n);
