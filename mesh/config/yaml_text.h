/* yaml_text.h - prepares a text for libyaml. */
#pragma once

#include <gossamer/base/slice.h>

/* Removes the byte order mark, and replaces escapes of JSON that libyaml refuses. Positions outside
 * of strings stay the same.
 * returns  NULL, or a copy that *text now refers to; free it with gs_free() after parsing */
char *yaml_text_prepare(struct gs_slice *text);

/* The value that makes a line valid if it is put in single quotes. Empty: none was found.
 * number: of the line, from 0. */
struct gs_slice yaml_text_find_unquoted(struct gs_slice text, size_t number,
                                        bool (*is_valid)(struct gs_slice line));
