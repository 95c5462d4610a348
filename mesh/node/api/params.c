/* params.c - reads and validates the query of a request. Each lookup scans the query again, and
 * decodes the value into the request's arena. */
#include "mesh/node/api/params.h"

#include <gossamer/base/clock.h>

struct gs_slice
admin_percent_decode(struct gs_arena *arena, struct gs_slice s)
{
    char *out = gs_arena_bytes(arena, s.len + 1);
    size_t n = 0;

    for (size_t i = 0; i < s.len; i++) {
        int high = s.ptr[i] == '%' && i + 2 < s.len ? gs_hex_value(s.ptr[i + 1]) : -1;
        int low = high >= 0 ? gs_hex_value(s.ptr[i + 2]) : -1;

        if (low >= 0) {
            out[n++] = (char)(high * 16 + low);
            i += 2;
        } else {
            out[n++] = s.ptr[i] == '+' ? ' ' : s.ptr[i];
        }
    }
    out[n] = '\0';
    return gs_slice(out, n);
}

bool
admin_query(const struct admin_request *r, const char *name, struct gs_slice *value)
{
    struct gs_slice rest = r->query;
    struct gs_slice part;

    while (gs_slice_cut(&rest, '&', &part)) {
        ptrdiff_t eq = gs_slice_find(part, '=');
        struct gs_slice key = eq < 0 ? part : gs_slice_head(part, (size_t)eq);

        if (!gs_slice_eq(key, gs_slice_str(name)))
            continue;
        *value = eq < 0 ? GS_SLICE("")
                        : admin_percent_decode(r->arena, gs_slice_from(part, (size_t)eq + 1));
        return true;
    }
    return false;
}

bool
params_known(struct admin_call *c, const struct admin_request *r, const char *const *names,
             size_t count)
{
    struct gs_slice rest = r->query;
    struct gs_slice part;

    while (gs_slice_cut(&rest, '&', &part)) {
        struct gs_slice key = part;
        const char *near;

        (void)gs_slice_cut(&part, '=', &key);
        bool known = GS_ANY(i, count, gs_slice_eq(key, gs_slice_str(names[i])));
        if (known && admin_query(&(struct admin_request){ .query = rest, .arena = r->arena },
                                 gs_arena_strdup(r->arena, key), &part)) {
            admin_error(c, 400, "GS0400", NULL, "the parameter \"%.*s\" is given twice",
                        GS_SLICE_FMT(key));
            return false;
        }
        if (known || key.len == 0)
            continue;
        near = gs_did_you_mean(key.ptr, key.len, names, count);
        admin_error(c, 400, "GS0400",
                    near ? gs_arena_printf(r->arena, "did you mean \"%s\"?", near) : NULL,
                    "unknown parameter \"%.*s\"", GS_SLICE_FMT(key));
        return false;
    }
    return true;
}

bool
params_switch(struct admin_call *c, const struct admin_request *r, const char *name, bool *out)
{
    struct gs_slice text;

    if (!admin_query(r, name, &text))
        return true;
    *out = text.len == 0 || gs_slice_eq(text, GS_SLICE("true")) || gs_slice_eq(text, GS_SLICE("1"));
    if (*out || gs_slice_eq(text, GS_SLICE("false")) || gs_slice_eq(text, GS_SLICE("0")))
        return true;
    admin_error(c, 400, "GS0400", NULL, "%s must be true or false", name);
    return false;
}

bool
params_value(struct admin_call *c, const struct admin_request *r, const char *name,
             const struct value_type *type, void *out)
{
    struct value_error error;
    struct gs_slice text;

    if (!admin_query(r, name, &text) || value_parse(type, text, r->arena, out, &error) == GS_E_OK)
        return true;
    admin_error(c, 400, "GS0400", error.hint.text[0] ? error.hint.text : NULL, "%s: %s", name,
                error.why.text);
    return false;
}

static bool
read_time(struct admin_call *c, const struct admin_request *r, const char *name, uint64_t *out_ms)
{
    struct gs_slice text;

    if (!admin_query(r, name, &text) || period_read_time(text, gs_clock_wall_ms(), out_ms))
        return true;
    admin_error(c, 400, "GS0400", PERIOD_HINT, "%s: \"%.*s\" is not a time", name,
                GS_SLICE_FMT(text));
    return false;
}

bool
params_period(struct admin_call *c, const struct admin_request *r, struct period *out)
{
    if (!read_time(c, r, "since", &out->since_ms) || !read_time(c, r, "until", &out->until_ms))
        return false;
    if (out->since_ms <= out->until_ms)
        return true;
    admin_error(c, 400, "GS0400", "a larger age is earlier: --since 20m --until 10m",
                "since is later than until");
    return false;
}
