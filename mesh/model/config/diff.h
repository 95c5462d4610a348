/* diff.h - shows how two texts differ, line by line, as `diff -u` does. */
#pragma once

#include <gossamer/base/buf.h>

/* Appends the lines that only `before` has with "-" in front, and those that only `after` has with
 * "+". A few equal lines around them get a blank, and "..." stands for the other equal lines.
 * Appends nothing if the texts are equal. Each line of the texts must end with '\n'. */
void diff_lines(struct gs_slice before, struct gs_slice after, struct gs_buf *out);
