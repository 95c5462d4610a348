/* path.c - see path.h. Decodes into the output, then removes segments in place. */
#include <gossamer/base/path.h>

/* The byte that the escape at this position encodes; -1: there is no escape. */
static int
escaped(struct gs_slice s, size_t at)
{
    int high = s.ptr[at] == '%' && at + 2 < s.len ? gs_hex_value(s.ptr[at + 1]) : -1;
    int low = high >= 0 ? gs_hex_value(s.ptr[at + 2]) : -1;

    return low >= 0 ? high * 16 + low : -1;
}

static size_t
decode(struct gs_slice s, unsigned reading, char *out, unsigned *matters)
{
    size_t len = 0;

    for (size_t i = 0; i < s.len; i++) {
        int c = escaped(s, i);
        bool separator = c == '/' || c == '\\' || c == ';';

        if (separator)
            *matters |= PATH_DECODE_SEPARATORS;
        if (c < 0 || (separator && !(reading & PATH_DECODE_SEPARATORS)))
            c = s.ptr[i];
        else
            i += 2;
        if (c == '\\')
            *matters |= PATH_KEEP_BACKSLASH;
        out[len++] = (char)(c == '\\' && !(reading & PATH_KEEP_BACKSLASH) ? '/' : c);
    }
    return len;
}

struct gs_slice
path_decode(struct gs_slice text, char *out)
{
    unsigned matters = 0;

    return gs_slice(out, decode(text, 0, out, &matters));
}

/* path: ends with a slash. Returns its new length. */
static size_t
remove_last(const char *path, size_t len, unsigned reading, unsigned *matters)
{
    for (; len > 1 && path[len - 2] == '/'; len--) {
        *matters |= PATH_COUNT_EMPTY;
        if (reading & PATH_COUNT_EMPTY)
            return len - 1;
    }
    if (len > 1)
        len--;
    while (path[len - 1] != '/')
        len--;
    return len;
}

/* Removes parameters and dot segments. */
static size_t
resolve(char *path, size_t total, unsigned reading, unsigned *matters)
{
    size_t len = 1;

    for (size_t at = 1, end; at < total; at = end + 1) {
        struct gs_slice name = gs_slice(path + at, 0);
        bool parent, dots;

        for (end = at; end < total && path[end] != '/' && path[end] != ';'; end++)
            name.len++;
        while (end < total && path[end] != '/')
            end++;
        if (at + name.len < end)
            *matters |= PATH_KEEP_PARAMETERS;
        if (reading & PATH_KEEP_PARAMETERS)
            name.len = end - at;
        parent = gs_slice_eq(name, GS_SLICE("..")) && !(reading & PATH_KEEP_PARENTS);
        dots = parent || gs_slice_eq(name, GS_SLICE("."));
        if (dots && at + name.len < end) {
            *matters |= PATH_EXACT_DOTS;
            dots = !(reading & PATH_EXACT_DOTS);
        }
        if (!dots) {
            memmove(path + len, name.ptr, name.len);
            len += name.len;
            if (end < total)
                path[len++] = '/';
        } else if (parent) {
            *matters |= PATH_KEEP_PARENTS;
            len = remove_last(path, len, reading, matters);
        }
    }
    return len;
}

struct gs_slice
path_normalize(struct gs_slice path, unsigned reading, char *out, unsigned *matters)
{
    size_t start = path.len > 0 && path.ptr[0] == '/', end = start, total, len = 1;

    while (end < path.len && path.ptr[end] != '?' && path.ptr[end] != '#')
        end++;
    out[0] = '/';
    total = 1 + decode(gs_slice(path.ptr + start, end - start), reading, out + 1, matters);
    total = resolve(out, total, reading, matters);
    for (size_t i = 1; i < total; i++) {
        if (out[i] != '/' || out[len - 1] != '/')
            out[len++] = out[i];
    }
    return gs_slice(out, len);
}
