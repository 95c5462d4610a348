/* config_headers.c - reads the headers_file of an external target: one "Name: value" on each line.
 * The values are secrets, so no finding repeats any text of the file. */
#include <ctype.h>
#include <sys/stat.h>

#include <gossamer/base/file.h>
#include <gossamer/limits/policy.h>

#include "mesh/config/codes.h"
#include "mesh/config/config_apply.h"

#define FILE_BYTES_MAX 16384

/* Parses one line of a headers file into *out. Returns an error message, or NULL if the line is
 * valid. */
static const char *
parse_line(struct gs_slice value, struct gs_arena *arena, struct header_value *out)
{
    struct gs_slice name = value;
    char *lower;

    if (!gs_slice_cut(&value, ':', &name) || !value.ptr || name.len == 0)
        return "expected a header, such as Authorization: Bearer KEY";
    lower = gs_arena_zalloc(arena, name.len + 1);
    for (size_t i = 0; i < name.len; i++) {
        lower[i] = (char)tolower((unsigned char)name.ptr[i]);
        if (!isalnum((unsigned char)lower[i]) && lower[i] != '-' && lower[i] != '_')
            return "the name of a header may have letters, digits, '-' and '_'";
    }
    if (gs_slice_among(gs_slice_str(lower),
                       "content-length transfer-encoding connection upgrade te trailer expect"))
        return "the proxy sets this header itself";
    value = gs_slice_trim(value);
    for (size_t i = 0; i < value.len; i++) {
        if (gs_slice_control(gs_slice_from(value, i)))
            return "the value has a control character";
    }
    *out = (struct header_value){ .name = gs_slice_str(lower),
                                  .value = gs_arena_copy_secret(arena, value) };
    return value.len == 0 ? "the value is missing" : NULL;
}

static void
parse_file(const struct config_apply *a, struct gs_slice rest, struct config_target *t)
{
    struct header_value *headers = gs_arena_zalloc(a->arena, POLICY_HEADERS_MAX * sizeof(*headers));
    struct gs_slice line;

    t->headers = headers;
    for (unsigned number = 1; gs_slice_cut(&rest, '\n', &line); number++) {
        const char *wrong = "too many headers";

        line.len -= gs_slice_ends(line, GS_SLICE("\r"));
        line = gs_slice_trim(line);
        if (line.len == 0 || line.ptr[0] == '#')
            continue;
        if (t->header_count < POLICY_HEADERS_MAX)
            wrong = parse_line(line, a->arena, &headers[t->header_count++]);
        if (wrong) {
            gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_VALUE, t->headers_file, number,
                            1, NULL, "%s", wrong);
            return;
        }
    }
}

bool
config_reread_headers(struct config_target *t, struct gs_arena *arena, struct gs_why *why)
{
    GS_PROBLEMS_LOCAL(problems);
    struct gs_buf text;
    bool is_valid = false;

    gs_buf_init_secret(&text, FILE_BYTES_MAX);
    t->header_count = 0;
    if (gs_file_read(t->headers_file, GS_FILE_REGULAR, &text, why) == GS_E_OK) {
        parse_file(&(struct config_apply){ arena, &problems }, gs_buf_slice(&text), t);
        is_valid = problems.count == 0 && t->header_count > 0;
        (void)gs_refuse(why, GS_E_INVALID, "%s",
                        problems.count > 0 ? problems.items[0].message : "it has no headers");
    }
    gs_buf_fini(&text);
    return is_valid;
}

void
config_read_headers(const struct config_apply *a, const char *field, const struct tree *path,
                    struct config_target *t)
{
    struct gs_buf text;
    struct gs_why why;

    gs_buf_init_secret(&text, FILE_BYTES_MAX);
    if (gs_file_read(t->headers_file, GS_FILE_REGULAR, &text, &why) == GS_E_OK)
        parse_file(a, gs_buf_slice(&text), t);
    else
        gs_problems_add(a->problems, GS_SEV_ERROR, CODE_CONFIG_FILE, a->file, path->line,
                        path->column, field, "cannot read %s: %s", t->headers_file, why.text);
    if (gs_file_mode(t->headers_file) & S_IROTH) {
        gs_problems_add(a->problems, GS_SEV_WARNING, CODE_CONFIG_FILE, a->file, path->line,
                        path->column, field, "all users can read %s", t->headers_file);
        gs_problem_hint(a->problems, "chmod 600 %s", t->headers_file);
    }
    gs_buf_fini(&text);
}
