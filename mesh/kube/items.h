/* items.h - cuts a response of the API server into its objects, so that each is parsed alone. A
 * list of any size then needs only the memory of its largest object.
 *
 *     {"metadata": {...}, "items": [ITEM, ITEM]}      a list
 *     {"type": "ADDED", "object": ITEM} ...           a watch
 *
 * What surrounds the items is the envelope. An item is made acceptable to tree_parse_json(): large
 * lists that the mesh does not need are emptied, and a NUL becomes U+FFFD. If an item still exceeds
 * a limit, it keeps the members before that one, and gets the member "tooLarge". */
#pragma once

#include <gossamer/base/buf.h>

struct items {
    struct gs_buf item, envelope;
    unsigned depth;
    unsigned item_depth; /* of the members of the current item; 0: there is none */
    unsigned skip_depth; /* of a list whose content is dropped; 0: none */
    bool in_list, in_string, is_escaped, is_too_large, has_ended;
    size_t mark;      /* length of the item's complete members */
    size_t escape_at; /* of the last backslash in the item */
    size_t values;    /* in the item */
    char name[16];    /* the start of the last string */
    size_t name_len;
};

enum items_result {
    ITEMS_MORE,     /* all bytes are used */
    ITEMS_ITEM,     /* `item` is complete, and stays until the next one begins */
    ITEMS_ENVELOPE, /* `envelope` is complete, and stays until the next call */
    ITEMS_INVALID,
};

void items_init(struct items *s);
void items_fini(struct items *s);
enum items_result items_feed(struct items *s, struct gs_slice *bytes); /* consumes from *bytes */
