/* cni.c - reads CNI input and edits plugin lists. It does not parse them into a tree, because an
 * edit needs the positions of values. */
#include "mesh/features/kubernetes/parent/cni.h"

#include <gossamer/base/json_part.h>

static struct gs_slice
unquoted(struct gs_slice value)
{
    return value.len >= 2 && value.ptr[0] == '"' ? gs_slice(value.ptr + 1, value.len - 2)
                                                 : GS_SLICE("");
}

/* Of several members with the same key, the last one counts, as in Go. */
struct gs_slice
cni_member(struct gs_slice object, const char *key)
{
    struct gs_slice found = GS_SLICE("");
    struct json_part p = { object };

    while (json_part_next(&p) && p.closer == '}') {
        if (gs_slice_eq(unquoted(p.key), gs_slice_str(key)))
            found = p.value;
    }
    return p.is_broken ? GS_SLICE("") : found;
}

struct gs_slice
cni_string(struct gs_slice object, const char *key)
{
    return unquoted(cni_member(object, key));
}

struct gs_slice
cni_argument(struct gs_slice arguments, const char *key)
{
    struct gs_slice value, name;

    while (gs_slice_cut(&arguments, ';', &value)) {
        if (gs_slice_cut(&value, '=', &name) && value.ptr && gs_slice_eq(name, gs_slice_str(key)))
            return value;
    }
    return GS_SLICE("");
}

/* ---- lists ---- */

static bool
can_chain(struct gs_slice list)
{
    struct gs_slice version = cni_string(list, "cniVersion");

    return cni_member(list, "cniVersions").len > 0 ||
           (version.len > 0 && !gs_slice_starts(version, GS_SLICE("0.1.")) &&
            !gs_slice_starts(version, GS_SLICE("0.2.")));
}

gs_err
cni_edit_list(struct gs_slice list, struct gs_slice entry, struct gs_buf *out, struct gs_why *why)
{
    struct json_part p = { cni_member(list, "plugins") };
    const char *done; /* the end of the last plugin */
    size_t kept = 0;

    if (!gs_slice_starts(p.rest, GS_SLICE("[")))
        return gs_refuse(why, GS_E_MALFORMED, "it is not a valid list of plugins");
    if (entry.len > 0 && !can_chain(list))
        return gs_refuse(why, GS_E_UNSUPPORTED, "chained plugins need cniVersion 0.3.0 or later");
    done = p.rest.ptr + 1;
    (void)gs_buf_put(out, list.ptr, (size_t)(done - list.ptr));
    for (size_t seen = 0; json_part_next(&p); seen++) {
        /* Copy the comma before this plugin too, unless all plugins before it were dropped. */
        const char *from = kept == 0 && seen > 0 ? p.value.ptr : done;

        if (!gs_slice_eq(cni_string(p.value, "type"), GS_SLICE(CNI_PLUGIN))) {
            (void)gs_buf_put(out, from, (size_t)(p.rest.ptr - from));
            kept++;
        }
        done = p.rest.ptr;
    }
    if (kept == 0)
        return gs_refuse(why, GS_E_MALFORMED, "it is not a valid list of plugins");
    if (entry.len > 0)
        (void)gs_buf_printf(out, ",\n    %.*s", GS_SLICE_FMT(entry));
    (void)gs_buf_put(out, done, (size_t)(list.ptr + list.len - done));
    return out->failed ? gs_refuse(why, GS_E_MALFORMED, "it is too large") : GS_E_OK;
}

void
cni_wrap(struct gs_slice configuration, struct gs_buf *out)
{
    (void)gs_buf_printf(out, "{\"cniVersion\": \"%.*s\", \"name\": \"%.*s\", \"plugins\": [\n",
                        GS_SLICE_FMT(cni_string(configuration, "cniVersion")),
                        GS_SLICE_FMT(cni_string(configuration, "name")));
    (void)gs_buf_put_slice(out, configuration);
    (void)gs_buf_put_str(out, "]}\n");
}

bool
cni_plugin_at(struct gs_slice list, size_t index, struct gs_slice *out)
{
    struct json_part p = { cni_member(list, "plugins") };

    for (size_t i = 0; json_part_next(&p) && p.closer == ']'; i++) {
        if (i == index) {
            *out = p.value;
            return true;
        }
    }
    return false;
}
