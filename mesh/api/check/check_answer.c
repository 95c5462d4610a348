/* check_answer.c - reads what other nodes have responded to a check. */
#include "mesh/api/check/check_parts.h"

#include <stdio.h>

#include "mesh/config/json.h"
#include "mesh/peers/survey.h"

void
check_read_field(const struct survey_answer *a, const char *key, char out[CHECK_FIELD_TEXT])
{
    const struct tree *value = NULL;
    struct gs_problems problems;
    struct gs_arena arena;
    struct tree *root;

    gs_arena_init(&arena, NULL, 0, 1024);
    gs_problems_init(&problems);
    if (a->status == 200 && tree_parse_json(a->body, NULL, &arena, &root, &problems) == GS_E_OK)
        value = tree_find(root, key);
    (void)snprintf(out, CHECK_FIELD_TEXT, "%s",
                   value && value->kind == TREE_SCALAR ? value->text.ptr : "");
    gs_problems_fini(&problems);
    gs_arena_fini(&arena);
}
