/* check_answer.c - reads a field from the JSON response that another node has sent for a check. */
#include "mesh/node/api/check/check_parts.h"

#include <stdio.h>

#include "mesh/model/config/json.h"
#include "mesh/node/peers/survey.h"

void
check_read_field(const struct survey_answer *a, const char *key, char out[CHECK_FIELD_TEXT])
{
    GS_ARENA_LOCAL(arena, 1024);
    const char *text = tree_text_or(tree_from_json(a->body, &arena), key, "");

    (void)snprintf(out, CHECK_FIELD_TEXT, "%.*s",
                   GS_SLICE_FMT(gs_slice_printable(gs_slice_str(text))));
}
