/* json_check.h - validates one JSON value (RFC 8259) while it passes, in pieces of any size. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/json_lexer.h>
#include <gossamer/limits/agents.h>

enum json_verdict { JSON_INCOMPLETE, JSON_COMPLETE, JSON_MALFORMED, JSON_TOO_DEEP };

struct json_check {
    enum json_verdict verdict;
    uint32_t depth; /* the open objects and arrays */
    bool is_key;    /* the last token is a key, or a piece of one */
    /* Private to json_check.c. */
    uint32_t depth_max;
    struct json_lexer lexer;
    uint8_t allowed;     /* a bit for each enum json_kind that may come next */
    uint8_t number;      /* how far the number in progress has come */
    const char *literal; /* the rest of the true, false or null in progress; or NULL */
    char closers[MCP_DEPTH_MAX];
};

void json_check_init(struct json_check *c, uint32_t depth_max); /* at most MCP_DEPTH_MAX */
/* Consumes *bytes until they run out or there is a verdict. A number that is the whole value is
 * complete only when a byte follows it. */
enum json_verdict json_check_feed(struct json_check *c, struct gs_slice *bytes);

/* Validating a large body takes too long for one turn of the loop, and several readers look at it.
 * So it is validated in steps beforehand, and its *outline* records where its large values end. A
 * reader that gets the outline skips those, and finds the same as without it. An outline may always
 * be NULL. */
#define OUTLINE_LEVELS 2 /* the readers look at the members of the body, and at their members */
struct json_outline {    /* to start, set the members up to `sought`, and leave the rest 0 */
    struct gs_slice text;
    struct gs_buf *spans[OUTLINE_LEVELS]; /* the large values of each level, in their order */
    /* Optional: beginnings of strings, up to an empty one. has_sought is false if the document has
     * no string that begins so, which saves a reader a pass of its own. */
    const struct gs_slice *sought;
    bool has_sought;
    uint32_t starts[OUTLINE_LEVELS]; /* the offsets of the values that are open, or 0 */
    uint32_t at;
    struct json_check check;
};
/* Validates so many further bytes. Returns true once the outline is complete. */
bool json_outline_advance(struct json_outline *o, size_t bytes);
/* The same while `text` is only the beginning of the document. It may move as it grows. */
void json_outline_read_ahead(struct json_outline *o, size_t bytes);
/* Returns the verdict on the value that begins at `start`, and sets *len if it is JSON_COMPLETE.
 * JSON_INCOMPLETE means that the outline does not have that value. */
enum json_verdict json_outline_find(const struct json_outline *o, const char *start, size_t *len);
