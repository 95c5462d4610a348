/* aliases.h - remembers which model has responded to a name that has no price, such as that of an
 * Azure deployment. Any thread may call these functions. The table has a fixed size, and a name
 * that it has lost is learned again from the next response. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include <gossamer/limits/shared.h>

struct aliases;
struct aliases *aliases_new(void);
void aliases_free(struct aliases *all); /* accepts NULL */

/* `key` is a hash of the name and its service. Returns false if it is unknown. */
bool aliases_find(struct aliases *all, uint64_t key, char model[static STAT_MODEL_BYTES]);
void aliases_put(struct aliases *all, uint64_t key, const char *model);
