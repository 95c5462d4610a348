/* yaml_text.h - works on YAML text outside the parser: it prepares a text for libyaml, and finds
 * the value that has caused a syntax error by lacking quotes. */
#pragma once

#include <gossamer/base/slice.h>

/* Replaces escapes of JSON that libyaml refuses. Positions outside
 * of strings stay the same.
 * returns  NULL, or a copy that *text now refers to; free it with gs_free() after parsing */
char *yaml_text_prepare(struct gs_slice *text);

/* For the hint after a syntax error: finds a value in line `number`, counted from 0, that makes the
 * line valid if it is put in single quotes. The result is empty if there is none. */
struct gs_slice yaml_text_find_unquoted(struct gs_slice text, size_t number,
                                        bool (*is_valid)(struct gs_slice line));
