/* form_read.h - finds the field "model" in a body of the type multipart/form-data (RFC 7578) while
 * it passes. It keeps one line, and accepts any bytes in any pieces. */
#pragma once

#include <gossamer/base/slice.h>
#include <gossamer/limits/shared.h>

#define FORM_BOUNDARY_BYTES_MAX 70 /* RFC 2046 5.1.1 */

struct form {
    /* Private to form_read.c. */
    enum { FORM_CONTENT, FORM_HEADERS, FORM_MODEL_HEADERS, FORM_MODEL, FORM_AMBIGUOUS } state;
    char delimiter[sizeof("--") + FORM_BOUNDARY_BYTES_MAX];
    char model[STAT_MODEL_BYTES];
    char line[256];
    size_t len; /* of the current line, including the bytes that did not fit */
};

/* Returns false if the content type is not that of a form. */
bool form_read_init(struct form *f, struct gs_slice content_type);
void form_read_feed(struct form *f, struct gs_slice bytes);
/* Returns the model, or "" if the form names none, or if a server might read another one. */
const char *form_read_model(const struct form *f);
