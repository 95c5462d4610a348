/* path.h - the normal form of a request's path, for authorization (RFC 3986 5.2.4 and 6.2.2). */
#pragma once

#include <gossamer/base/slice.h>

/* Servers disagree about some paths. Each bit selects the less common reading. Whether a bit
 * matters for a path depends only on the lower bits. */
enum path_reading {
    PATH_DECODE_SEPARATORS = 1, /* %2F, %5C and %3B act like the characters that they encode */
    PATH_KEEP_BACKSLASH = 2,    /* a backslash is not a slash */
    PATH_KEEP_PARAMETERS = 4,   /* ";" is an ordinary character */
    PATH_EXACT_DOTS = 8,        /* "..;a" is not ".." */
    PATH_COUNT_EMPTY = 16,      /* ".." removes the empty segment in "//" */
    PATH_KEEP_PARENTS = 32,     /* ".." is an ordinary segment */
};

/* Removes the query, parameters (";a"), empty segments and dot segments, and decodes escapes once.
 * reading   bits of enum path_reading
 * out       room for path.len + 1 bytes
 * matters   the bits that may change the result are added to it
 * returns   the start of out; it begins with a slash */
struct gs_slice path_normalize(struct gs_slice path, unsigned reading, char *out,
                               unsigned *matters);

/* Only decodes escapes, as the usual reading does. out: room for text.len bytes. */
struct gs_slice path_decode(struct gs_slice text, char *out);
