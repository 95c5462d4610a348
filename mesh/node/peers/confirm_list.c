/* confirm_list.c - encodes the expected versions as a URL parameter.
 *
 * item: 6 bytes key hash, 6 generation, 8 clock, 2 writer, 1 flags, big endian; all in base64url.
 * The longest list fits into a request below MUX_HEADER_BYTES_MAX. */
#include <stdlib.h>

#include <gossamer/limits/api.h>
#include <gossamer/base/base64.h>
#include <gossamer/base/cursor.h>

#include "mesh/node/peers/confirm.h"

#define ITEM_BYTES 23
#define KEY_SEED UINT64_C(0x676f7373616d6572) /* must be the same on all nodes */

uint64_t
confirm_key(struct gs_slice key)
{
    return gs_hash(key.ptr, key.len, KEY_SEED) >> 16;
}

struct confirm_item
confirm_item(struct gs_slice key, const struct gs_version *v, uint8_t flags)
{
    uint64_t generation = v->generation;

    return (struct confirm_item){
        .key = confirm_key(key),
        .generation = generation < CONFIRM_GENERATION_MAX ? generation : CONFIRM_GENERATION_MAX,
        .hlc = v->hlc,
        .writer = (uint16_t)(v->writer.bytes[0] << 8 | v->writer.bytes[1]),
        .flags = flags,
    };
}

bool
confirm_item_met(const struct confirm_item *wanted, const struct gs_version *v)
{
    struct confirm_item is = confirm_item(GS_SLICE(""), v, 0);

    if (is.generation != wanted->generation)
        return is.generation > wanted->generation;
    if (is.hlc != wanted->hlc)
        return is.hlc > wanted->hlc;
    return is.writer >= wanted->writer;
}

bool
confirm_item_superseded(const struct confirm_item *wanted, const struct gs_version *v)
{
    struct confirm_item is = confirm_item(GS_SLICE(""), v, 0);

    return confirm_item_met(wanted, v) && (is.generation != wanted->generation ||
                                           is.hlc != wanted->hlc || is.writer != wanted->writer);
}

struct confirm_item
confirm_content(struct gs_slice key, uint32_t tag, struct gs_slice value, uint8_t flags)
{
    return (struct confirm_item){ .key = confirm_key(key),
                                  .generation = tag,
                                  .hlc =
                                      value.len > 0 ? gs_hash(value.ptr, value.len, KEY_SEED) : 0,
                                  .flags = flags & CONFIRM_DELETED };
}

/* ---- writing ---- */

void
confirm_list_put(struct gs_buf *out, const struct confirm_item *items, size_t count)
{
    char bytes[TRANSACTION_OBJECTS_MAX * ITEM_BYTES], text[BASE64_TEXT(sizeof(bytes))];
    char *at = bytes;

    GS_ASSERT(count <= TRANSACTION_OBJECTS_MAX);
    for (size_t i = 0; i < count; i++) {
        at = gs_put_be(at, items[i].key, 6);
        at = gs_put_be(at, items[i].generation, 6);
        at = gs_put_be(at, items[i].hlc, 8);
        at = gs_put_be(at, items[i].writer, 2);
        at = gs_put_be(at, items[i].flags, 1);
    }
    (void)gs_buf_put_slice(out,
                           base64_encode(gs_slice(bytes, (size_t)(at - bytes)), BASE64_URL, text));
}

/* ---- reading ---- */

static int
compare(const void *a, const void *b)
{
    const struct confirm_item *x = a, *y = b;

    return x->key < y->key ? -1 : x->key > y->key;
}

gs_err
confirm_list_read(struct gs_slice text, struct confirm_item *items, size_t *count)
{
    uint8_t bytes[TRANSACTION_OBJECTS_MAX * ITEM_BYTES];
    ptrdiff_t len = base64_decode(text, BASE64_URL, NULL);

    if (len > (ptrdiff_t)sizeof(bytes))
        return GS_E_LIMIT;
    if (len <= 0 || len % ITEM_BYTES != 0)
        return GS_E_MALFORMED;
    *count = (size_t)base64_decode(text, BASE64_URL, bytes) / ITEM_BYTES;
    for (size_t i = 0; i < *count; i++) {
        struct cursor c = { gs_slice(bytes + i * ITEM_BYTES, ITEM_BYTES) };

        items[i].key = cursor_be(&c, 6);
        items[i].generation = cursor_be(&c, 6);
        items[i].hlc = cursor_be(&c, 8);
        items[i].writer = (uint16_t)cursor_be(&c, 2);
        items[i].flags = (uint8_t)cursor_be(&c, 1);
    }
    qsort(items, *count, sizeof(*items), compare);
    return GS_E_OK;
}

size_t
confirm_list_find(const struct confirm_item *items, size_t count, struct gs_slice key)
{
    const struct confirm_item wanted = { .key = confirm_key(key) };
    const struct confirm_item *found = bsearch(&wanted, items, count, sizeof(*items), compare);

    return found ? (size_t)(found - items) : count;
}
