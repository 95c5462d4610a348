/* key_list.c - writes and reads the list of a node's live records. records.c drops the records that
 * a list makes obsolete, and ../members/self.c decides when this node writes one. */
#include "gossip/records/key_list.h"

#include <stdlib.h>
#include <string.h>

#include <gossamer/base/cursor.h>

static int
compare(const void *a, const void *b)
{
    return memcmp(a, b, KEY_LIST_ITEM_BYTES);
}

bool
key_list_is(const struct gossip_record *r)
{
    return r->class == GOSSIP_OWNER && r->kind == GOSSIP_KIND_KEY_LIST &&
           gs_slice_eq(r->key, KEY_LIST_KEY);
}

bool
key_list_is_valid(struct gs_slice value)
{
    bool is_valid = value.len % KEY_LIST_ITEM_BYTES == 0;

    for (size_t at = KEY_LIST_ITEM_BYTES; is_valid && at < value.len; at += KEY_LIST_ITEM_BYTES)
        is_valid = compare(value.ptr + at - KEY_LIST_ITEM_BYTES, value.ptr + at) <= 0;
    return is_valid;
}

const struct gossip_record *
key_list_find(const struct store *s, const struct gs_id *owner)
{
    const struct record *r =
        store_find(s, &(struct store_key){ GOSSIP_OWNER, owner, KEY_LIST_KEY });

    return r && key_list_is(&r->current->r) && !r->current->r.tombstone ? &r->current->r : NULL;
}

/* The node record and the list itself need no entry. */
static bool
is_listable(const struct gossip_record *r)
{
    return r->kind != GOSSIP_KIND_NODE && !gs_slice_eq(r->key, KEY_LIST_KEY);
}

/* A tombstone is obsolete even if it has the list's own version, because records.c gives that
 * version to the tombstones with which it reports a list's deletions. */
bool
key_list_excludes(const struct gossip_record *list, const struct gossip_record *r,
                  uint64_t key_hash)
{
    int order = gs_version_cmp(&r->version, &list->version);
    bool is_covered = order < 0 || (order == 0 && r->tombstone);
    size_t count = list->value.len / KEY_LIST_ITEM_BYTES;
    char item[KEY_LIST_ITEM_BYTES];

    if (list->tombstone || !is_listable(r) || !is_covered)
        return false;
    gs_put_be(item, key_hash, sizeof(item));
    return count == 0 || !bsearch(item, list->value.ptr, count, sizeof(item), compare);
}

bool
key_list_is_obsolete(const struct store *s, const struct gossip_record *r)
{
    const struct gossip_record *list =
        r->class == GOSSIP_OWNER ? key_list_find(s, &r->version.writer) : NULL;

    return list && key_list_excludes(list, r, record_key_hash(r));
}

size_t
key_list_frees(const struct store *s, const struct gossip_record *list)
{
    const struct gs_id *owner = &list->version.writer;
    size_t bytes = 0;

    for (size_t at = store_start_of(s, owner), end = store_end_of(s, owner); at < end; at++) {
        const struct record *r = s->items[at];

        if (r->in_digests && key_list_excludes(list, &r->current->r, r->key_hash))
            bytes += r->current->r.bytes.len;
    }
    return bytes;
}

void
key_list_write(const struct store *s, const struct gs_id *owner, struct gs_buf *out)
{
    GS_ASSERT(out->len == 0);
    for (size_t at = store_start_of(s, owner), end = store_end_of(s, owner); at < end; at++) {
        const struct record *r = s->items[at];

        if (!r->current->r.tombstone && is_listable(&r->current->r))
            cursor_put_be(out, r->key_hash, KEY_LIST_ITEM_BYTES);
    }
    if (out->len > 0)
        qsort(out->ptr, out->len / KEY_LIST_ITEM_BYTES, KEY_LIST_ITEM_BYTES, compare);
}
