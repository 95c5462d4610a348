/* key_record.c - encodes, decodes and compares the signed records of key rotations. */
#include "mesh/identity/key_record.h"

#include <stdlib.h>

#include <gossamer/trust.h>
#include <gossamer/base/cursor.h>

#define LABEL GS_SLICE("gossamer key record 1")
#define ITEM_BYTES 16
#define IDS_BYTES_MAX ((MEMBERS_MAX + 1) * ITEM_BYTES)
#define RECORD_BYTES_MAX (DOOR_HANDOUT_MAX - 1024)

_Static_assert(sizeof(struct gs_id) == ITEM_BYTES, "ids are items");
_Static_assert(sizeof(struct gs_digest) == ITEM_BYTES, "hashes are items");

struct gs_digest
key_record_hash(const uint8_t key[CRYPTO_KEY_BYTES])
{
    uint8_t derived[CRYPTO_KEY_BYTES];
    struct gs_digest hash;

    crypto_hkdf(key, LABEL, derived);
    memcpy(hash.bytes, derived, sizeof(hash.bytes));
    return hash;
}

void
key_record_write(const struct key_record *r, const struct crypto_node_key *writer,
                 struct gs_buf *out)
{
    uint8_t signature[CRYPTO_SIGNATURE_BYTES];
    size_t start = out->len;

    gs_buf_put_slice(out, LABEL);
    cursor_put_be(out, r->number, 8);
    cursor_put_be(out, r->time_ms, 8);
    gs_buf_put(out, &r->key, sizeof(r->key));
    gs_buf_put(out, writer->public_key, sizeof(writer->public_key));
    gs_buf_put(out, &r->ban_key, sizeof(r->ban_key));
    cursor_put_bytes(out, r->ancestors);
    cursor_put_bytes(out, r->members);
    cursor_put_bytes(out, r->banned);
    crypto_sign(writer, gs_slice_from(gs_buf_slice(out), start), signature);
    gs_buf_put(out, signature, sizeof(signature));
}

static int
compare_items(const void *a, const void *b)
{
    return memcmp(a, b, ITEM_BYTES);
}

static struct gs_slice
read_ids(struct cursor *c)
{
    struct gs_slice ids = cursor_bytes(c, IDS_BYTES_MAX);

    c->failed = c->failed || ids.len % ITEM_BYTES != 0;
    for (size_t at = ITEM_BYTES; at < ids.len && !c->failed; at += ITEM_BYTES)
        c->failed = compare_items(ids.ptr + at - ITEM_BYTES, ids.ptr + at) >= 0;
    return ids;
}

gs_err
key_record_read(struct gs_slice bytes, struct key_record *out)
{
    uint8_t public_key[CRYPTO_PUBLIC_BYTES];
    struct key_record r = { .bytes = bytes };
    struct cursor c = { .rest = bytes };
    bool labelled = gs_slice_eq(cursor_take(&c, LABEL.len), LABEL);
    size_t signed_len;

    r.number = cursor_number(&c, UINT64_MAX);
    r.time_ms = cursor_number(&c, UINT64_MAX);
    cursor_copy(&c, &r.key, sizeof(r.key));
    cursor_copy(&c, public_key, sizeof(public_key));
    r.writer = crypto_key_id(public_key);
    cursor_copy(&c, &r.ban_key, sizeof(r.ban_key));
    r.ancestors = cursor_bytes(&c, KEY_ANCESTORS_MAX * ITEM_BYTES);
    r.members = read_ids(&c);
    r.banned = read_ids(&c);
    if (!labelled || c.failed || c.rest.len < CRYPTO_SIGNATURE_BYTES || r.number == 0 ||
        r.ancestors.len % ITEM_BYTES != 0 || !key_record_lists(r.members, &r.writer) ||
        key_record_follows(&r, &r.key))
        return GS_E_MALFORMED;
    signed_len = bytes.len - CRYPTO_SIGNATURE_BYTES;
    if (!crypto_verify(public_key, gs_slice_head(bytes, signed_len),
                       (const uint8_t *)bytes.ptr + signed_len))
        return GS_E_MALFORMED;
    *out = r;
    return GS_E_OK;
}

bool
key_record_lists(struct gs_slice ids, const struct gs_id *id)
{
    return ids.len > 0 && bsearch(id, ids.ptr, ids.len / ITEM_BYTES, ITEM_BYTES, compare_items);
}

bool
key_record_follows(const struct key_record *r, const struct gs_digest *ancestor)
{
    for (size_t at = 0; at < r->ancestors.len; at += ITEM_BYTES) {
        if (compare_items(r->ancestors.ptr + at, ancestor) == 0)
            return true;
    }
    return false;
}

bool
key_record_knows_ban(const struct key_record *r, const struct key_record *other)
{
    return gs_digest_is_zero(&other->ban_key) || gs_digest_eq(&r->ban_key, &other->ban_key) ||
           key_record_follows(r, &other->ban_key);
}

int
key_record_cmp(const struct key_record *a, const struct key_record *b)
{
    if (a->number != b->number)
        return a->number > b->number ? 1 : -1;
    if (a->time_ms != b->time_ms)
        return a->time_ms > b->time_ms ? 1 : -1;
    return compare_items(&a->key, &b->key);
}

void
key_handout_write(const struct key_handout *o, struct gs_buf *out)
{
    cursor_put_be(out, o->flags, 8);
    cursor_put_bytes(out, o->record.bytes);
    if (o->key)
        gs_buf_put(out, o->key, CRYPTO_KEY_BYTES);
}

gs_err
key_handout_read(struct gs_slice bytes, struct key_handout *out)
{
    struct cursor c = { .rest = bytes };
    struct key_handout o = { .flags = cursor_number(&c, UINT64_MAX) };
    struct gs_slice record = cursor_bytes(&c, RECORD_BYTES_MAX);

    if (record.len > 0) {
        struct gs_digest hash;

        o.key = (const uint8_t *)cursor_take(&c, CRYPTO_KEY_BYTES).ptr;
        if (c.failed)
            return GS_E_MALFORMED;
        hash = key_record_hash(o.key);
        if (key_record_read(record, &o.record) != GS_E_OK || !gs_digest_eq(&hash, &o.record.key))
            return GS_E_MALFORMED;
    }
    if (c.failed)
        return GS_E_MALFORMED;
    *out = o;
    return GS_E_OK;
}
