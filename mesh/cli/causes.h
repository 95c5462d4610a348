/* causes.h - groups failed attempts by service, instance and reason, for `gossamer why`. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/tree.h>

/* Prints a table, the likeliest cause first. requests: the list of GET /api/v1/why. */
void causes_print(struct gs_arena *arena, const struct tree *requests);
