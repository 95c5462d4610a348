/* check_lines.c - writes the findings of `gossamer check`, and the lists of names in them. */
#include "mesh/node/api/check/check_lines.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <gossamer/base/json_out.h>

#define SUBJECTS_BYTES_MAX 65536

void
check_put(struct check_lines *l, const char *group, const char *name, enum check_result result,
          const char *hint, const char *fmt, ...)
{
    static const char *const results[] = { "ok", "warning", "error" };
    char message[1024];

    GS_ASSERT((result == CHECK_OK) == (hint == NULL));
    GS_FORMAT_ARGS(message, sizeof(message), fmt);
    l->errors += result == CHECK_ERROR;
    l->warnings += result == CHECK_WARNING;
    json_obj(l->j);
    json_kstr(l->j, "group", group);
    json_kstr(l->j, "name", name);
    json_kstr(l->j, "result", results[result]);
    json_kstr(l->j, "message", message);
    json_kstr(l->j, "hint", hint);
    if (l->subjects.len > 0) {
        struct gs_slice rest = gs_buf_slice(&l->subjects), subject;

        json_karr(l->j, "subjects");
        while (rest.len > 0 && gs_slice_cut(&rest, '\0', &subject))
            json_slice(l->j, subject);
        json_arr_end(l->j);
    }
    gs_buf_fini(&l->subjects);
    json_obj_end(l->j);
}

void
check_about(struct check_lines *l, const char *fmt, ...)
{
    char subject[512];

    GS_FORMAT_ARGS(subject, sizeof(subject), fmt);
    if (l->subjects.len == 0)
        gs_buf_init(&l->subjects, SUBJECTS_BYTES_MAX);
    (void)gs_buf_put(&l->subjects, subject, strlen(subject) + 1);
}

/* ---- several names ---- */

void
check_names_add(struct check_names *n, const char *fmt, ...)
{
    size_t len = strlen(n->text);

    if (n->count++ >= CHECK_NAMES_SHOWN)
        return;
    if (n->count > 1 && len + 3 < sizeof(n->text)) {
        memcpy(n->text + len, ", ", 3);
        len += 2;
    }
    GS_FORMAT_ARGS(n->text + len, sizeof(n->text) - len, fmt);
}

const char *
check_names_text(struct check_names *n)
{
    size_t len = strlen(n->text);

    if (n->count > CHECK_NAMES_SHOWN)
        (void)snprintf(n->text + len, sizeof(n->text) - len, " and %zu more",
                       n->count - CHECK_NAMES_SHOWN);
    return n->text;
}
