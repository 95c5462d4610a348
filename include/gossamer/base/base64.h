/* base64.h - the base64 encodings of RFC 4648. */
#pragma once

#include <gossamer/base/slice.h>

enum base64_form {
    BASE64_STANDARD, /* section 4, padded with "=" */
    BASE64_URL,      /* section 5, without padding; unused bits at the end must be 0 */
};

#define BASE64_TEXT(bytes) (((bytes) + 2) / 3 * 4 + 1) /* enough for the text and a NUL */

/* out: room for BASE64_TEXT(bytes.len). Returns the text, which a NUL follows. */
struct gs_slice base64_encode(struct gs_slice bytes, enum base64_form form, char *out);
/* out: room for text.len * 3 / 4 bytes, or NULL. Returns the length; -1: the text is not valid. */
ptrdiff_t base64_decode(struct gs_slice text, enum base64_form form, void *out);
