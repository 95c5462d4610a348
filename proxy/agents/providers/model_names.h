/* model_names.h - replaces the model's name in a JSON request with the name that a target uses. The
 * body is forwarded as it arrives, so the new Content-Length must be sent before the name is known.
 * That length therefore has room for the target's longest name, and spaces are added to the body to
 * fill the unused room.
 *
 *     exchange ─▶ struct model_names ─▶ upstream connection */
#pragma once

#include <gossamer/http.h>

struct endpoint;
struct origin;
struct model_names;

/* Looks the name up in origin.models. Returns the target's name for it, which points into `models`,
 * or a NULL ptr if the name stays as it is. */
struct gs_slice model_names_map(struct gs_slice models, struct gs_slice name);
/* Returns the name under which the endpoint gets the model. e and name.ptr may be NULL. */
struct gs_slice model_names_at(const struct endpoint *e, struct gs_slice name);
/* Returns false if the body is compressed, or is in a character set other than UTF-8. */
bool model_names_can_read(const struct head *h);
/* Prepares to replace the model names in a request, and gives h the new length.
 * Returns NULL if the request has no body that can be changed. No header exempts a body
 * from the replacement, not even a signature, because a caller can add any header. */
struct model_names *model_names_new(const struct origin *target, struct head *h,
                                    struct gs_arena *arena);
/* Returns the side that gets the request instead of `upstream`. */
struct side *model_names_wrap(struct model_names *r, struct side *upstream);
