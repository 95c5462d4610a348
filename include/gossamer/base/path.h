/* path.h - the ways in which servers read the path of a request (RFC 3986 5.2.4 and 6.2.2).
 *
 * A request is forwarded with its path unchanged (RFC 9110 7.7). So a policy that names paths must
 * hold for each reading. Routes use one of them, the normal form. */
#pragma once

#include <gossamer/base/slice.h>
#include <gossamer/limits.h>

/* The usual reading, 0, decodes escapes once, and removes parameters (";a"), dot segments and empty
 * segments. Each bit selects another behavior. Whether a bit matters for a path depends only on the
 * lower bits. */
enum path_reading {
    PATH_KEEP_ESCAPES = 1,      /* "%61" is not "a" */
    PATH_DECODE_SEPARATORS = 2, /* %2F, %5C and %3B act like the characters that they encode */
    PATH_DECODE_TWICE = 4,      /* as behind a proxy that forwards the decoded path */
    PATH_KEEP_MARKS = 8,        /* there, a decoded "?" or "#" does not end the path */
    PATH_FOLD = 16, /* full-width and overlong characters are ASCII; final spaces are removed */
    PATH_KEEP_BACKSLASH = 32,   /* a backslash is not a slash */
    PATH_SKIP_AUTHORITY = 64,   /* "//a/b" is "/b" on the host "a" (WHATWG URL 4.4) */
    PATH_KEEP_PARAMETERS = 128, /* ";" is an ordinary character */
    PATH_COUNT_EMPTY = 256,     /* ".." removes the empty segment in "//" */
    PATH_KEEP_DOTS = 512,       /* "." and ".." are ordinary segments */
    PATH_KEEP_EMPTY = 1024,     /* "//" is not "/" */
    PATH_READINGS = 2048,       /* the number of combinations */
    PATH_NORMAL = PATH_READINGS /* like 0, but only unreserved characters are decoded */
};
/* For path_decode(): all that any server may decode in the name of a parameter. */
#define PATH_OF_NAME (PATH_DECODE_SEPARATORS | PATH_DECODE_TWICE | PATH_KEEP_MARKS | PATH_FOLD)

/* One reading of a path. The query is removed.
 * out       room for path.len + 1 bytes
 * matters   the bits that may change the result are added to it
 * returns   the start of out; it begins with a slash */
struct gs_slice path_read(struct gs_slice path, unsigned reading, char *out, unsigned *matters);

/* Decodes a path of a policy, so that it can be compared with that reading of a request's path.
 * out: room for text.len bytes. */
struct gs_slice path_decode(struct gs_slice text, unsigned reading, char *out);

/* True if all readings are the path itself. That holds for most paths. path: without the query. */
bool path_is_plain(struct gs_slice path);

/* "/" if the path is empty, as in "http://host?query". */
struct gs_slice path_without_query(struct gs_slice path);

/* Iterates over the readings of one path that may differ. The usual one comes first. */
struct path_readings {
    unsigned reading; /* the current one */
    /* Private to path.c. */
    struct gs_slice path;
    unsigned matters, count;
    bool done;
    char text[PATH_READ_MAX + 1];
};
/* path: borrowed until the last call of path_next_reading(). */
void path_readings_init(struct path_readings *r, struct gs_slice path);
/* False: there are no more. *out is valid until the next call. It is empty if the path cannot be
 * read safely: it has a NUL, more than PATH_READ_MAX bytes or more than PATH_READINGS_MAX
 * readings, those exceed PATH_READINGS_BYTES_MAX, or it matters whether a server first decodes
 * it or first removes segments. */
bool path_next_reading(struct path_readings *r, struct gs_slice *out);
/* The bytes that path_next_reading() has decoded on this thread, as a measure of work. It wraps. */
extern _Thread_local size_t path_work_bytes;
