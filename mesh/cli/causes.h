/* causes.h - groups failed attempts by service, instance and reason, for `gossamer why`. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/tree.h>

/* Prints a table, the likeliest cause first. requests: the list of GET /api/v1/why. overdue: the
 * open requests that are overdue. problems: the list of GET /api/v1/problems. */
void causes_print(struct gs_arena *arena, const struct tree *requests, const struct tree *overdue,
                  const struct tree *problems);

/* For the cells of tables. "default/web:80" becomes "web", and "shop/web" becomes "web.shop". */
const char *causes_short_name(struct gs_arena *a, const char *name);
const char *causes_service_of(struct gs_arena *a, const struct tree *request);
const char *causes_problem_name(struct gs_arena *a, const struct tree *problem);
/* Shortens a UUID to its first characters, which `gossamer why` accepts as an id. */
const char *causes_short_id(struct gs_arena *a, const char *id);
