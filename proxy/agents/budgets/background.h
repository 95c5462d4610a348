/* background.h - the workers' side of <gossamer/background.h>. */
#pragma once

#include <gossamer/background.h>

struct exchange;
struct model_use;

struct background;
struct background *background_new(void);
void background_free(struct background *b); /* accepts NULL */

/* Remembers a call that is about to be charged the estimate in u. `id` is that of struct tokens.
 * Call it before its budgets are settled. */
void background_remember(struct exchange *x, uint64_t id, const struct model_use *u);
/* Notes that the totals have got the estimate too, so that they need the correction. */
void background_on_counted(struct exchange *x, uint64_t id, const struct model_use *u);
/* A poll has shown the final usage of a stored response. */
void background_on_poll(struct exchange *x, uint64_t id, const struct model_use *u);
