/* json_part.h - walks over the members of a JSON object, or the items of an array, in a text that
 * is in memory. It validates them, copies nothing, and gives their places in that text. */
#pragma once

#include <gossamer/base/json_check.h>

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
