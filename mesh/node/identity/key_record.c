/* key_record.c - encodes, decodes and compares the signed records of key rotations, and the
 * key bundles that carry them. A record names its key and all former keys by their hashes, so two
 * records show which one follows the other, and whether it includes the other's last ban. */
#include "mesh/node/identity/key_record.h"

#include <stdlib.h>

#include <gossamer/trust.h>
#include <gossamer/base/cursor.h>
#include <gossamer/limits/gossip.h>

#define LABEL GS_SLICE("gossamer key record 1")
#define MASKED_LABEL GS_SLICE("gossamer key masked 1")
#define APPENDIX_LABEL GS_SLICE("gossamer invites 1")
#define ITEM_BYTES 16
/* The limit for an encoded key record. It leaves room in a key bundle (KEY_BUNDLE_MAX) for the
 * appendix, which has the table of invites. */
#define RECORD_BYTES_MAX (511 * 1024)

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

struct gs_digest
key_record_mask(const struct gs_digest *hash)
{
    return gs_digest_is_zero(hash) ? *hash : crypto_digest(gs_slice(hash, sizeof(*hash)));
}

void
key_share_derive(const uint8_t key[CRYPTO_KEY_BYTES], struct key_share *out)
{
    struct gs_digest hash = key_record_hash(key);
    struct crypto_mesh_key derived;

    crypto_mesh_key_derive(key, &derived);
    *out = (struct key_share){ crypto_digest(gs_slice(key, CRYPTO_KEY_BYTES)),
                               key_record_mask(&hash) };
    memcpy(out->gossip, derived.gossip, sizeof(out->gossip));
    memcpy(out->ca, derived.ca, sizeof(out->ca));
    explicit_bzero(&derived, sizeof(derived));
}

void
key_share_complete(const uint8_t key[CRYPTO_KEY_BYTES], struct key_share *out)
{
    struct credentials_ca ca = { .share = NULL };
    struct crypto_node_key ca_key;

    key_share_derive(key, out);
    crypto_ca_key(key, &ca_key);
    memcpy(ca.seed, ca_key.seed, sizeof(ca.seed));
    ca.key = out->fingerprint;
    credentials_sign_root(&ca, out->root_signature);
    explicit_bzero(&ca, sizeof(ca));
    explicit_bzero(&ca_key, sizeof(ca_key));
}

static void
put_name(struct gs_buf *out, const void *name, bool is_masked)
{
    struct gs_digest hash = is_masked ? key_record_mask(name) : *(const struct gs_digest *)name;

    gs_buf_put(out, &hash, sizeof(hash));
}

/* Appends all fields of a record except the signature. `writer` is the writer's public key, or its
 * id in a masked record. */
static void
put_fields(const struct key_record *r, bool is_masked, struct gs_slice writer, struct gs_buf *out)
{
    gs_buf_put_slice(out, is_masked ? MASKED_LABEL : LABEL);
    cursor_put_be(out, r->number, 8);
    cursor_put_be(out, r->time_ms, 8);
    put_name(out, &r->key, is_masked);
    gs_buf_put_slice(out, writer);
    put_name(out, &r->ban_key, is_masked);
    cursor_put_be(out, r->ancestors.len, 8);
    for (size_t at = 0; at < r->ancestors.len; at += ITEM_BYTES)
        put_name(out, r->ancestors.ptr + at, is_masked);
    cursor_put_bytes(out, r->members);
    cursor_put_bytes(out, r->banned);
    if (r->limited.len > 0)
        cursor_put_bytes(out, r->limited);
}

void
key_record_write(const struct key_record *r, const struct crypto_node_key *writer,
                 struct gs_buf *out)
{
    uint8_t signature[CRYPTO_SIGNATURE_BYTES];
    size_t start = out->len;

    put_fields(r, false, gs_slice(writer->public_key, sizeof(writer->public_key)), out);
    crypto_sign(writer, gs_slice_from(gs_buf_slice(out), start), signature);
    gs_buf_put(out, signature, sizeof(signature));
}

void
key_record_write_masked(const struct key_record *r, struct gs_buf *out)
{
    GS_ASSERT(!r->is_masked);
    put_fields(r, true, gs_slice(&r->writer, sizeof(r->writer)), out);
}

static int
compare_items(const void *a, const void *b)
{
    return memcmp(a, b, ITEM_BYTES);
}

/* Reads a list of items of `each` bytes that start with a node id. The ids must be ascending. */
static struct gs_slice
read_ids(struct cursor *c, size_t each)
{
    struct gs_slice ids = cursor_bytes(c, (MEMBERS_MAX + 1) * each);

    c->failed = c->failed || ids.len % each != 0;
    for (size_t at = each; at < ids.len && !c->failed; at += each)
        c->failed = compare_items(ids.ptr + at - each, ids.ptr + at) >= 0;
    return ids;
}

gs_err
key_record_read(struct gs_slice bytes, struct key_record *out)
{
    uint8_t public_key[CRYPTO_PUBLIC_BYTES];
    struct key_record r = { .is_masked = gs_slice_starts(bytes, MASKED_LABEL), .bytes = bytes };
    size_t signature_bytes = r.is_masked ? 0 : CRYPTO_SIGNATURE_BYTES;
    struct gs_slice fields;
    struct cursor c;

    if (bytes.len < signature_bytes || (!r.is_masked && !gs_slice_starts(bytes, LABEL)))
        return GS_E_MALFORMED;
    fields = gs_slice_head(bytes, bytes.len - signature_bytes);
    c = (struct cursor){ fields };
    (void)cursor_take(&c, LABEL.len);
    r.number = cursor_number(&c, UINT64_MAX);
    r.time_ms = cursor_number(&c, UINT64_MAX);
    cursor_copy(&c, &r.key, sizeof(r.key));
    if (r.is_masked) {
        cursor_copy(&c, &r.writer, sizeof(r.writer));
    } else {
        cursor_copy(&c, public_key, sizeof(public_key));
        r.writer = crypto_key_id(public_key);
    }
    cursor_copy(&c, &r.ban_key, sizeof(r.ban_key));
    r.ancestors = cursor_bytes(&c, KEY_ANCESTORS_MAX * ITEM_BYTES);
    r.members = read_ids(&c, ITEM_BYTES);
    r.banned = read_ids(&c, ITEM_BYTES);
    if (c.rest.len > 0)
        r.limited = read_ids(&c, sizeof(struct key_limited));
    if (c.failed || r.number == 0 || r.ancestors.len % ITEM_BYTES != 0)
        return GS_E_MALFORMED;
    if (!key_record_lists(r.members, &r.writer) || key_record_follows(&r, &r.key))
        return GS_E_MALFORMED;
    if (!r.is_masked && !crypto_verify(public_key, fields, (const uint8_t *)bytes.ptr + fields.len))
        return GS_E_MALFORMED;
    *out = r;
    return GS_E_OK;
}

bool
key_record_lists(struct gs_slice ids, const struct gs_id *id)
{
    return ids.len > 0 && bsearch(id, ids.ptr, ids.len / ITEM_BYTES, ITEM_BYTES, compare_items);
}

const struct key_limited *
key_record_find_limited(const struct key_record *r, const struct gs_id *id)
{
    size_t each = sizeof(struct key_limited);

    return r->limited.len > 0
               ? bsearch(id, r->limited.ptr, r->limited.len / each, each, compare_items)
               : NULL;
}

bool
key_record_admits(const struct key_record *r, const struct gs_id *id)
{
    return key_record_lists(r->members, id) || key_record_find_limited(r, id);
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
        return GS_CMP(a->number, b->number);
    return GS_CMP(a->time_ms, b->time_ms) ?: compare_items(&a->key, &b->key);
}

void
key_bundle_write(const struct key_bundle *o, struct gs_buf *out)
{
    cursor_put_be(out, o->flags, 8);
    cursor_put_bytes(out, o->record.bytes);
    if (o->key)
        gs_buf_put(out, o->key, CRYPTO_KEY_BYTES);
    if (o->share)
        gs_buf_put(out, o->share, sizeof(*o->share));
}

void
key_appendix_write(const struct key_appendix *a, struct gs_buf *out)
{
    gs_buf_put_slice(out, APPENDIX_LABEL);
    gs_buf_put(out, &a->key, sizeof(a->key));
    gs_buf_put(out, a->signature, CRYPTO_SIGNATURE_BYTES);
    cursor_put_bytes(out, a->invites);
}

/* Reads the appendix at the end of a key bundle, the message in which one node passes a mesh key to
 * another. If there is no appendix, the result's `signature` is NULL.
 *
 * In a key bundle for a limited node, the sender puts the signature of that node's grant before the
 * appendix. It does so even if the key bundle has no key record. The signature is not needed then,
 * and is skipped here. */
static struct key_appendix
read_appendix(struct cursor c)
{
    struct key_appendix a;

    if (!gs_slice_starts(c.rest, APPENDIX_LABEL))
        (void)cursor_take(&c, CRYPTO_SIGNATURE_BYTES);
    c.failed = !gs_slice_eq(cursor_take(&c, APPENDIX_LABEL.len), APPENDIX_LABEL);
    cursor_copy(&c, &a.key, sizeof(a.key));
    a.signature = (const uint8_t *)cursor_take(&c, CRYPTO_SIGNATURE_BYTES).ptr;
    a.invites = cursor_bytes(&c, KEY_BUNDLE_MAX);
    return c.failed ? (struct key_appendix){ .signature = NULL } : a;
}

/* Reads the mesh key that follows the record in a key bundle. A key bundle for a limited node has a
 * masked record, which is followed by the node's share of the key and the signature of its grant
 * instead. Returns the name (hash) of the key, which the caller compares with the record. */
static struct gs_digest
read_key(struct cursor *c, struct key_bundle *o)
{
    if (!o->record.is_masked) {
        o->key = (const uint8_t *)cursor_take(c, CRYPTO_KEY_BYTES).ptr;
        return c->failed ? o->record.key : key_record_hash(o->key);
    }
    o->share = (const struct key_share *)cursor_take(c, sizeof(*o->share)).ptr;
    o->signature = (const uint8_t *)cursor_take(c, CRYPTO_SIGNATURE_BYTES).ptr;
    return c->failed ? o->record.key : o->share->name;
}

gs_err
key_bundle_read(struct gs_slice bytes, struct key_bundle *out)
{
    struct cursor c = { .rest = bytes };
    struct key_bundle o = { .flags = cursor_number(&c, UINT64_MAX) };
    struct gs_slice record = cursor_bytes(&c, RECORD_BYTES_MAX);

    if (record.len > 0) {
        struct gs_digest name;

        if (key_record_read(record, &o.record) != GS_E_OK)
            return GS_E_MALFORMED;
        name = read_key(&c, &o);
        c.failed = c.failed || !gs_digest_eq(&name, &o.record.key);
    }
    if (c.failed)
        return GS_E_MALFORMED;
    o.appendix = read_appendix(c);
    *out = o;
    return GS_E_OK;
}
