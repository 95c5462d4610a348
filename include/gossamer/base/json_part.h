/* json_part.h - walks over the members of a JSON object, or the items of an array, in a text that
 * is in memory. It validates them, copies nothing, and gives their places in that text. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/json_check.h>

/* Validating a large body takes too long for one turn of the loop, and several readers look at it.
 * So it is validated in steps beforehand, and its *outline* records where its large values end. A
 * reader that gets the outline skips those, and finds the same as without it. An outline may always
 * be NULL. */
#define OUTLINE_LEVELS 2 /* the readers look at the members of the body, and at their members */
struct json_outline {    /* to start, set `text` and `spans`, and leave the rest 0 */
    struct gs_slice text;
    struct gs_buf *spans[OUTLINE_LEVELS]; /* the large values of each level, in their order */
    uint32_t starts[OUTLINE_LEVELS];      /* the offsets of the values that are open, or 0 */
    uint32_t at;
    struct json_check check;
};
/* Validates so many further bytes. Returns true once the outline is complete. */
bool json_outline_advance(struct json_outline *o, size_t bytes);

/* One member of an object, or one item of an array. To start, set only `rest`. */
struct json_part {
    struct gs_slice rest;       /* the text that is not read yet; at first the object or array */
    struct gs_slice key, value; /* as JSON. An item has no key */
    char closer;                /* '}' or ']' */
    bool is_broken; /* the text is invalid or cut off; the last value then has all that is left */
    const char *limit; /* if a limit has made it count as broken, a clause about that; or NULL */
    /* Looking at a part costs much more than skipping its bytes. So if count_max is set, a text
     * with more parts, or with a key above PROMPT_KEY_BYTES_MAX, counts as broken. */
    uint32_t count, count_max;
    const struct json_outline *outline; /* of the document that `rest` is a part of, or NULL */
};
bool json_part_next(struct json_part *p); /* false: there are no more */
