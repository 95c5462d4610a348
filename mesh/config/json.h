/* json.h - parses JSON: responses of the admin API, and requests to it. Configuration and policy
 * files are parsed by tree_parse_yaml(), which accepts JSON, too, and reports positions. */
#pragma once

#include <gossamer/base/tree.h>

/* Parses one JSON value of any type into the arena. Strings have plain = false; numbers, true,
 * false and null are plain scalars. Nodes have no position (line 0). text may be freed afterwards.
 * returns  GS_E_OK; GS_E_MALFORMED with the error in `problems`: bad syntax, a duplicate key, a NUL
 *          byte in a string, or a limit (TREE_* in limits.h) */
gs_err tree_parse_json(struct gs_slice text, const char *file, struct gs_arena *arena,
                       struct tree **out, struct gs_problems *problems) GS_MUST_CHECK;
/* Parses JSON without reporting a reason. NULL: invalid. */
struct tree *tree_from_json(struct gs_slice text, struct gs_arena *arena);
/* Like tree_from_json(), for a node's response, which may be as large as TREE_RESPONSE_MAX. */
struct tree *tree_parse_response(struct gs_slice text, struct gs_arena *arena);
