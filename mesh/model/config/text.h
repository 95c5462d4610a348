/* text.h - the files that people write are UTF-8, with or without a byte order mark. */
#pragma once

#include <gossamer/base/check.h>
#include <gossamer/base/slice.h>

struct text_place { /* both count from 1; a column is a character */
    unsigned line, column;
};
struct text_place text_place_of(struct gs_slice text, size_t offset);

/* Removes the byte order mark from *text, and returns NULL. If the text is not UTF-8, it returns a
 * message that names the encoding, and sets *place. That quotes nothing, so it suits secrets. */
const char *text_decode(struct gs_slice *text, struct text_place *place) GS_MUST_CHECK;
