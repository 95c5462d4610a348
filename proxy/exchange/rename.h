/* rename.h - replaces the model's name in a JSON request with the name that a target uses. The body
 * is not collected first: its length is announced for the longest name, and spaces fill the rest.
 *
 *     exchange ─▶ struct rename ─▶ upstream connection */
#pragma once

#include <gossamer/http.h>

struct rename;

/* models: as in struct origin; copied. Changes *h to a head with the new length. NULL: the request
 * has no body that can be changed. */
struct rename *rename_new(struct gs_slice models, const struct head **h, struct gs_arena *arena);
/* Returns the side that gets the request instead of `upstream`. */
struct side *rename_wrap(struct rename *r, struct side *upstream);
struct side *rename_unwrap(struct side *s); /* any other side is returned as it is */
