/* text.c - checks that a file's text is UTF-8. */
#include "mesh/model/config/text.h"

#include <gossamer/base/json_out.h>

struct text_place
text_place_of(struct gs_slice text, size_t offset)
{
    struct text_place place = { .line = 1, .column = 1 };

    for (size_t i = 0; i < offset && i < text.len; i++) {
        if (text.ptr[i] == '\n')
            place = (struct text_place){ .line = place.line + 1, .column = 1 };
        else if (((unsigned char)text.ptr[i] & 0xc0) != 0x80)
            place.column++;
    }
    return place;
}

const char *
text_decode(struct gs_slice *text, struct text_place *place)
{
    const struct gs_slice mark = GS_SLICE("\xef\xbb\xbf");
    struct gs_slice rest = gs_slice_from(*text, gs_slice_starts(*text, mark) ? mark.len : 0);

    /* Each ASCII character has a zero byte in those encodings, whether or not they have a mark. */
    if (rest.len > 0 && memchr(rest.ptr, '\0', GS_MIN(rest.len, (size_t)4))) {
        *place = text_place_of(rest, 0);
        return "the file is in UTF-16 or UTF-32; save it as UTF-8";
    }
    for (size_t at = 0, len; at < rest.len; at += len) {
        len = json_utf8_len((const unsigned char *)rest.ptr + at, rest.len - at);
        if (len == 0) {
            *place = text_place_of(rest, at);
            return "the file is not in UTF-8, but perhaps in Windows-1252; save it as UTF-8";
        }
    }
    *text = rest;
    return NULL;
}
