/* model_names.h - replaces the model's name in a JSON request with the name that a target uses. The
 * body is not collected first: its length is announced for the longest name, and spaces fill the
 * rest.
 *
 *     exchange ─▶ struct model_names ─▶ upstream connection */
#pragma once

#include <gossamer/http.h>

struct origin;
struct model_names;

/* models: as in struct origin. Returns a part of it, or a NULL ptr if the name stays. */
struct gs_slice model_names_map(struct gs_slice models, struct gs_slice name);
/* False: the body is compressed, or has another character set than UTF-8. */
bool model_names_can_read(const struct head *h);
/* Changes *h to a head with the new length. NULL: the request has no body that can be changed.
 * A caller chooses its headers. So none exempts a body, not even a signature. */
struct model_names *model_names_new(const struct origin *target, const struct head **h,
                                    struct gs_arena *arena);
/* Returns the side that gets the request instead of `upstream`. */
struct side *model_names_wrap(struct model_names *r, struct side *upstream);
struct side *model_names_unwrap(struct side *s); /* any other side is returned as it is */
