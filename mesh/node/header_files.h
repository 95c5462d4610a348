/* header_files.h - notices when the headers_file of a target changes. A cloud's token lasts about
 * an hour, so a timer writes a new one, and that must not need a reload. Control thread. */
#pragma once

#include "mesh/node/feature.h"

struct config_target;

extern const struct feature header_files_feature;

/* The target with the newest headers: t itself, or a copy that is valid until the next turn. */
const struct config_target *header_files_newest(const struct node *n,
                                                const struct config_target *t);
void header_files_forget(struct node *n); /* a reload has read them all */
