/* parts.h - packs several files into one request body, so that they are applied as one transaction
 * while errors can still name a file and a line. A single file needs no packing, and is the body
 * itself.
 *
 *     ?files=2   21 canary/split.yaml\n<21 bytes>13 rules.yaml\n<13 bytes>
 *
 * Each file is preceded by its length in bytes, a blank, its name and a newline. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/err.h>

struct part {
    struct gs_slice name, bytes; /* borrowed */
};

/* Appends a file to the body. Control characters in its name become '?'. */
void parts_put(struct gs_buf *out, const struct part *p);
/* Takes the first file off *rest. Returns GS_E_OK, GS_E_NOT_FOUND at the end, or GS_E_MALFORMED. */
gs_err parts_next(struct gs_slice *rest, struct part *out, struct gs_why *why) GS_MUST_CHECK;
