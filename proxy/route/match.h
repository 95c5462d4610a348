/* match.h - the parts of route matching that rules, limits and rewrites share (route.c). */
#pragma once

#include "proxy/state/local.h"

bool route_text_matches(const struct text_match *m, struct gs_slice value);
/* Does a rule with this name come first in any reading of the request's path? */
bool route_may_match(const struct route_table *t, struct gs_slice name, const struct caller *from,
                     const struct head *h);
/* The path and query that a rewrite starts from. That is the normal form if only it meets the
 * condition, or if dot segments could lead out of the new prefix. m may be NULL. */
struct gs_slice route_matched_path(const struct route_match *m, struct gs_slice path,
                                   struct gs_arena *arena);
/* Pick a backend of the virtual host's rule by weight. NULL: it has none. */
const struct route_backend *route_pick_backend(struct worker *w, const struct virtual_host *vhost,
                                               const struct route_table *t, uint32_t rule);
/* Can a tls rule of the table apply to this caller? t may be NULL. */
bool route_table_reads_sni(const struct route_table *t, const struct caller *from);
