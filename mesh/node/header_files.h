/* header_files.h - notices when the headers_file of a target changes. A cloud's token lasts about
 * an hour, so a timer writes a new one, and that must not need a reload. Control thread. */
#pragma once

#include "mesh/node/feature.h"

extern const struct feature header_files_feature;

void header_files_forget(struct node *n); /* a reload has read them all */
