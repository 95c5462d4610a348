/* rename.h - replaces the model's name in a JSON request with the name that a target uses. The body
 * is not collected first: its length is announced for the longest name, and spaces fill the rest.
 *
 *     exchange ─▶ struct rename ─▶ upstream connection */
#pragma once

#include <gossamer/http.h>

struct origin;
struct rename;

/* False: the body is compressed, or has another character set than UTF-8. */
bool rename_can_read(const struct head *h);
/* Changes *h to a head with the new length. NULL: the request has no body that can be changed.
 * A caller chooses its headers. So none exempts a body, not even a signature. */
struct rename *rename_new(const struct origin *target, const struct head **h,
                          struct gs_arena *arena);
/* Returns the side that gets the request instead of `upstream`. */
struct side *rename_wrap(struct rename *r, struct side *upstream);
struct side *rename_unwrap(struct side *s); /* any other side is returned as it is */
