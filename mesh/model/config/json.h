/* json.h - parses JSON: responses of the admin API, and requests to it. Configuration and policy
 * files are parsed by tree_parse_yaml(), which accepts JSON, too, and reports positions. */
#pragma once

#include <gossamer/base/tree.h>

/* Parses one JSON value of any type into the arena. Strings have plain = false; numbers, true,
 * false and null are plain scalars. Nodes have no position (line 0). text may be freed afterwards.
 * returns  GS_E_OK; GS_E_MALFORMED with the error in `problems`: bad syntax, a duplicate key, a NUL
 *          byte in a string, or a limit (TREE_* in limits/policy.h) */
gs_err tree_parse_json(struct gs_slice text, const char *file, struct gs_arena *arena,
                       struct tree **out, struct gs_problems *problems) GS_MUST_CHECK;
/* Parses JSON without reporting a reason. NULL: invalid. */
struct tree *tree_from_json(struct gs_slice text, struct gs_arena *arena);
/* Like tree_from_json(), for a node's response, which may be as large as TREE_RESPONSE_MAX. */
struct tree *tree_parse_response(struct gs_slice text, struct gs_arena *arena);

/* Reads the list in another node's response one item at a time, so that no tree of the whole text
 * is built. The text must begin with {"LIST":[ as a node writes it, and each item must be a small
 * object (SURVEY_ITEM_* in limits/http.h). Whatever follows the list is ignored.
 *
 * *at is the offset at which to go on, and must be 0 at first. *cost gets an estimate, in bytes, of
 * the memory that the item takes and of the work to parse it. It is also set after an error.
 *
 * Returns GS_E_OK with the item in the arena, GS_E_NOT_FOUND at the end of the list, or
 * GS_E_MALFORMED. */
gs_err tree_next_item(struct gs_slice text, const char *list, size_t *at, struct gs_arena *arena,
                      struct tree **item, size_t *cost) GS_MUST_CHECK;
