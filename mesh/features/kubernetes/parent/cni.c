/* cni.c - reads CNI input and edits plugin lists. It scans the JSON text itself, because an edit
 * needs the positions of values. */
#include "mesh/features/kubernetes/parent/cni.h"

static void
skip_space(struct gs_slice *rest)
{
    while (rest->len > 0 && memchr(" \t\r\n", rest->ptr[0], 4))
        *rest = gs_slice_from(*rest, 1);
}

static bool
take(struct gs_slice *rest, char c)
{
    skip_space(rest);
    if (rest->len == 0 || rest->ptr[0] != c)
        return false;
    *rest = gs_slice_from(*rest, 1);
    return true;
}

/* Takes the next JSON value. False: there is none, or it is incomplete. */
static bool
take_value(struct gs_slice *rest, struct gs_slice *value)
{
    bool in_string = false;
    size_t depth = 0, at = 0;

    for (skip_space(rest); at < rest->len; at++) {
        char c = rest->ptr[at];

        if (in_string && c == '\\')
            at++;
        else if (c == '"')
            in_string = !in_string;
        else if (!in_string && depth == 0 && memchr(",:}] \t\r\n", c, 8))
            break;
        else if (!in_string)
            depth += (size_t)((c == '{' || c == '[') - (c == '}' || c == ']'));
    }
    if (at == 0 || in_string || depth > 0)
        return false;
    *value = gs_slice_head(*rest, at);
    *rest = gs_slice_from(*rest, at);
    return true;
}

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
    struct gs_slice name, value, found = GS_SLICE("");

    if (!take(&object, '{'))
        return found;
    do {
        if (!take_value(&object, &name) || !take(&object, ':') || !take_value(&object, &value))
            return GS_SLICE("");
        if (gs_slice_eq(unquoted(name), gs_slice_str(key)))
            found = value;
    } while (take(&object, ','));
    return take(&object, '}') ? found : GS_SLICE("");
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
    struct gs_slice rest = cni_member(list, "plugins"), plugin;
    const char *done; /* the end of the last plugin */
    size_t kept = 0;

    if (!take(&rest, '['))
        return gs_refuse(why, GS_E_MALFORMED, "it is not a valid list of plugins");
    if (entry.len > 0 && !can_chain(list))
        return gs_refuse(why, GS_E_UNSUPPORTED, "chained plugins need cniVersion 0.3.0 or later");
    done = rest.ptr;
    (void)gs_buf_put(out, list.ptr, (size_t)(done - list.ptr));
    for (size_t seen = 0; take_value(&rest, &plugin); seen++) {
        /* Copy the comma before this plugin too, unless all plugins before it were dropped. */
        const char *from = kept == 0 && seen > 0 ? plugin.ptr : done;

        if (!gs_slice_eq(cni_string(plugin, "type"), GS_SLICE(CNI_PLUGIN))) {
            (void)gs_buf_put(out, from, (size_t)(rest.ptr - from));
            kept++;
        }
        done = rest.ptr;
        if (!take(&rest, ','))
            break;
    }
    if (kept == 0 || !take(&rest, ']'))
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
    struct gs_slice rest = cni_member(list, "plugins"), plugin;

    for (size_t i = 0; take(&rest, i == 0 ? '[' : ',') && take_value(&rest, &plugin); i++) {
        if (i == index) {
            *out = plugin;
            return true;
        }
    }
    return false;
}
