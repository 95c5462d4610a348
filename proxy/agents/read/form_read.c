/* form_read.c - reads a form line by line, and follows its parts so that the content of a file is
 * never taken for a field. */
#include "proxy/agents/read/form_read.h"

#include <gossamer/stats.h>

/* Returns the parameter of a header without its quotes. The ptr is NULL if it is missing. */
static struct gs_slice
parameter_of(struct gs_slice header, const char *name)
{
    struct gs_slice value, key;

    while (gs_slice_cut(&header, ';', &value)) {
        if (!gs_slice_cut(&value, '=', &key) ||
            !gs_slice_eq_nocase(gs_slice_trim(key), gs_slice_str(name)))
            continue;
        value = gs_slice_trim(value);
        return value.len >= 2 && value.ptr[0] == '"' ? gs_slice(value.ptr + 1, value.len - 2)
                                                     : value;
    }
    return GS_SLICE_NONE;
}

bool
form_read_init(struct form *f, struct gs_slice content_type)
{
    struct gs_slice boundary = parameter_of(content_type, "boundary");

    if (!gs_slice_starts_nocase(content_type, GS_SLICE("multipart/form-data")) ||
        boundary.len == 0 || boundary.len > FORM_BOUNDARY_BYTES_MAX)
        return false;
    *f = (struct form){ .state = FORM_CONTENT, .delimiter = "--" };
    memcpy(f->delimiter + strlen("--"), boundary.ptr, boundary.len);
    return true;
}

static void
read_header(struct form *f, struct gs_slice line)
{
    struct gs_slice name = parameter_of(line, "name");

    if (line.len == 0) {
        f->state = f->state == FORM_MODEL_HEADERS ? FORM_MODEL : FORM_CONTENT;
    } else if (gs_slice_starts_nocase(line, GS_SLICE("content-disposition:"))) {
        if (name.len == 0 || gs_slice_find(name, '\\') >= 0 || parameter_of(line, "name*").ptr)
            f->state = FORM_AMBIGUOUS;
        else if (gs_slice_eq_nocase(name, GS_SLICE("model")))
            f->state = FORM_MODEL_HEADERS;
    }
}

static void
read_model(struct form *f, struct gs_slice line)
{
    bool is_plain = line.len > 0 && line.len < sizeof(f->model) && stat_is_label(line);

    if (!is_plain || (f->model[0] && !gs_slice_eq(gs_slice_str(f->model), line))) {
        f->state = FORM_AMBIGUOUS;
        return;
    }
    memcpy(f->model, line.ptr, line.len);
    f->state = FORM_CONTENT;
}

static void
end_line(struct form *f)
{
    struct gs_slice line = gs_slice(f->line, GS_MIN(f->len, sizeof(f->line)));

    line.len -= gs_slice_ends(line, GS_SLICE("\r"));
    f->len = 0;
    if (f->state == FORM_MODEL)
        read_model(f, line);
    else if (f->state != FORM_CONTENT)
        read_header(f, line);
    else if (gs_slice_eq(gs_slice_trim(line), gs_slice_str(f->delimiter)))
        f->state = FORM_HEADERS;
}

void
form_read_feed(struct form *f, struct gs_slice bytes)
{
    while (bytes.len > 0 && f->state != FORM_AMBIGUOUS) {
        struct gs_slice piece = gs_slice_before(bytes, '\n');

        if (f->len < sizeof(f->line))
            memcpy(f->line + f->len, piece.ptr, GS_MIN(piece.len, sizeof(f->line) - f->len));
        f->len += piece.len;
        if (piece.len == bytes.len)
            return;
        end_line(f);
        bytes = gs_slice_from(bytes, piece.len + 1);
    }
}

const char *
form_read_model(const struct form *f)
{
    return f->state == FORM_AMBIGUOUS ? "" : f->model;
}
