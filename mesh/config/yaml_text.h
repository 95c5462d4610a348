/* yaml_text.h - prepares a text for libyaml. */
#pragma once

#include <gossamer/base/slice.h>

/* Removes the byte order mark, and replaces escapes of JSON that libyaml refuses. Positions outside
 * of strings stay the same.
 * returns  NULL, or a copy that *text now refers to; free it with gs_free() after parsing */
char *yaml_text_prepare(struct gs_slice *text);
