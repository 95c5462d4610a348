/* confirm_list.c - encodes the expected versions as a URL parameter.
 *
 * item: 6 bytes key hash, 6 generation, 8 clock, 2 writer, 1 flags, big endian; all in base64url.
 * The longest list fits into a request below MUX_HEADER_BYTES_MAX. */
#include <stdlib.h>

#include <gossamer/limits.h>
#include <gossamer/base/cursor.h>

#include "mesh/peers/confirm.h"

#define ITEM_BYTES 23
#define KEY_SEED UINT64_C(0x676f7373616d6572) /* must be the same on all nodes */

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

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

static void
put_base64(struct gs_buf *out, const uint8_t *bytes, size_t len)
{
    for (size_t i = 0; i < len; i += 3) {
        uint32_t v = (uint32_t)bytes[i] << 16;
        size_t n = len - i < 3 ? len - i : 3;
        char text[4];

        v |= n > 1 ? (uint32_t)bytes[i + 1] << 8 : 0;
        v |= n > 2 ? bytes[i + 2] : 0;
        for (int k = 0; k < 4; k++)
            text[k] = digits[v >> (18 - 6 * k) & 63];
        (void)gs_buf_put(out, text, n + 1);
    }
}

void
confirm_list_put(struct gs_buf *out, const struct confirm_item *items, size_t count)
{
    char bytes[APPLY_OBJECTS_MAX * ITEM_BYTES];
    char *at = bytes;

    GS_ASSERT(count <= APPLY_OBJECTS_MAX);
    for (size_t i = 0; i < count; i++) {
        at = gs_put_be(at, items[i].key, 6);
        at = gs_put_be(at, items[i].generation, 6);
        at = gs_put_be(at, items[i].hlc, 8);
        at = gs_put_be(at, items[i].writer, 2);
        at = gs_put_be(at, items[i].flags, 1);
    }
    put_base64(out, (const uint8_t *)bytes, (size_t)(at - bytes));
}

/* ---- reading ---- */

static gs_err
read_base64(struct gs_slice text, uint8_t *out, size_t max, size_t *len)
{
    uint32_t v = 0;
    unsigned bits = 0;

    *len = 0;
    for (size_t i = 0; i < text.len; i++) {
        const char *digit = text.ptr[i] ? strchr(digits, text.ptr[i]) : NULL;

        if (!digit)
            return GS_E_MALFORMED;
        v = v << 6 | (uint32_t)(digit - digits);
        bits += 6;
        if (bits < 8)
            continue;
        bits -= 8;
        if (*len == max)
            return GS_E_LIMIT;
        out[(*len)++] = (uint8_t)(v >> bits);
    }
    return (v & ((1u << bits) - 1)) == 0 && bits < 6 ? GS_E_OK : GS_E_MALFORMED;
}

static int
compare(const void *a, const void *b)
{
    const struct confirm_item *x = a, *y = b;

    return x->key < y->key ? -1 : x->key > y->key;
}

gs_err
confirm_list_read(struct gs_slice text, struct confirm_item *items, size_t *count)
{
    uint8_t bytes[APPLY_OBJECTS_MAX * ITEM_BYTES];
    size_t len;
    gs_err e = read_base64(text, bytes, sizeof(bytes), &len);

    if (e != GS_E_OK)
        return e;
    if (len == 0 || len % ITEM_BYTES != 0)
        return GS_E_MALFORMED;
    *count = len / ITEM_BYTES;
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
