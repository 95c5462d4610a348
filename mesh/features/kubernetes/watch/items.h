/* items.h - cuts a response of the API server into its objects, so that each is parsed alone. A
 * list of any size then needs only the memory of its largest object.
 *
 *     {"metadata": {...}, "items": [ITEM, ITEM]}      a list
 *     {"type": "ADDED", "object": ITEM} ...           a watch
 *
 * The JSON that surrounds the items is called the envelope. Each item is edited so that
 * tree_parse_json() accepts it. Large lists that the mesh does not need are emptied, and so is any
 * map or list in `metadata` that is too large. A NUL becomes U+FFFD. An item that still exceeds a
 * limit of the parser is cut off after its `metadata`.
 *
 * Any Node may write the status of gossamer's own kinds, and older CRDs do not limit its size. That
 * must not disable a RateLimit, so if the status is at fault, such an item loses only that. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/json_lexer.h>

struct items {
    struct gs_buf item, envelope;
    unsigned depth;
    unsigned item_depth; /* the depth of the current item's members; 0: outside any item */
    unsigned skip_depth; /* the depth of the list whose content is being dropped; 0: none */
    struct json_lexer lexer;
    bool in_list, is_too_large, has_ended;
    bool in_metadata;
    size_t part_at;      /* where the content of the current map or list of `metadata` begins */
    size_t metadata_end; /* length of the item to the end of `metadata`; 0: not read yet */
    size_t status_at;    /* where the value of `status` begins; 0: not read yet */
    size_t string_at;    /* where the text of the item's last string begins */
    size_t values;       /* how many JSON values the item has so far */
    char name[16];       /* the start of the last string */
    size_t name_len;
};

enum items_result {
    ITEMS_MORE, /* All bytes were consumed, and more are needed. */
    ITEMS_ITEM, /* `item` is complete, and stays until the next one begins */
    /* The JSON around the items (`envelope`) is complete, and stays valid until the next call. */
    ITEMS_ENVELOPE,
    ITEMS_INVALID,
};

void items_init(struct items *s);
void items_fini(struct items *s);
enum items_result items_feed(struct items *s, struct gs_slice *bytes); /* consumes from *bytes */
/* Cuts a complete item off after its `metadata`, and adds the member "tooLarge". For gossamer's own
 * kinds, the first call only drops the status, if there is one. */
void items_shorten(struct items *s);
