/* transaction.c - builds the list of each transaction's members, which are the object versions that
 * it wrote, and detects lists that are obsolete. A list is an operator's record with the key
 * "transaction/ID". It is needed as long as one of its members is the current version of its key on
 * this node, or may still arrive. */
#include "gossip/records/transaction.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>
#include <gossamer/crypto.h>

static const char prefix[] = "transaction/";

uint64_t
transaction_id(const struct gs_id *writer, uint64_t hlc)
{
    uint8_t seed[GS_ID_BYTES + sizeof(hlc)];
    struct gs_digest d;
    uint64_t id;

    memcpy(seed, writer->bytes, GS_ID_BYTES);
    gs_put_be(seed + GS_ID_BYTES, hlc, sizeof(hlc));
    d = crypto_digest(gs_slice(seed, sizeof(seed)));
    id = gs_get_be(d.bytes, sizeof(id));
    /* Avoid 0, because that marks a record that was written outside any transaction. */
    return id != 0 ? id : 1;
}

struct gs_slice
transaction_key(uint64_t id, char out[TRANSACTION_KEY_BYTES + 1])
{
    int len = snprintf(out, TRANSACTION_KEY_BYTES + 1, "%s%016" PRIx64, prefix, id);

    GS_ASSERT(len == TRANSACTION_KEY_BYTES);
    return gs_slice(out, TRANSACTION_KEY_BYTES);
}

gs_err
transaction_key_parse(struct gs_slice key, uint64_t *id)
{
    char text[17];
    char again[TRANSACTION_KEY_BYTES + 1];
    char *end;

    if (key.len != TRANSACTION_KEY_BYTES)
        return GS_E_MALFORMED;
    memcpy(text, key.ptr + sizeof(prefix) - 1, 16);
    text[16] = '\0';
    *id = strtoull(text, &end, 16);
    /* strtoull accepts blanks, signs and capitals, so compare with the canonical key. */
    return *end == '\0' && gs_slice_eq(transaction_key(*id, again), key) ? GS_E_OK : GS_E_MALFORMED;
}

gs_err
transaction_make(uint64_t id, const struct gs_version *when, const struct gossip_member *members,
                 size_t count, struct version **out)
{
    char key[TRANSACTION_KEY_BYTES + 1];
    struct wire_record w = { 0 };
    GS_BUF_LOCAL(value, RECORD_LIST_MAX);
    gs_err e;

    GS_ASSERT(count >= 2 && count <= TRANSACTION_OBJECTS_MAX);
    e = wire_put_members(&value, members, count);
    if (e == GS_E_OK) {
        w.r.class = GOSSIP_OPERATOR;
        w.r.kind = GOSSIP_KIND_TRANSACTION;
        w.r.key = transaction_key(id, key);
        w.r.value = gs_buf_slice(&value);
        w.r.version = *when;
        w.r.born_hlc = when->hlc;
        e = version_make(&w, out);
    }
    return e;
}

/* Finds a record version in a transaction's list that keeps the list needed, because that version
 * is current or has yet to arrive. Returns its key, which points into `list`, or an empty slice if
 * there is none. */
static struct gs_slice
find_witness(const struct store *s, struct gs_slice list)
{
    struct gossip_member *members = gs_calloc(TRANSACTION_OBJECTS_MAX, sizeof(*members));
    size_t count = 0;
    struct gs_slice found = GS_SLICE_NONE;
    bool matters = false;

    if (wire_read_members(list, members, TRANSACTION_OBJECTS_MAX, &count) != GS_E_OK)
        count = 0;
    for (size_t i = 0; i < count && !matters; i++) {
        struct store_key k = { .class = GOSSIP_OPERATOR, .key = members[i].key };
        const struct record *r = store_find(s, &k);

        /* A version that the transaction wrote still matters unless the store has a later version
         * of its key. If the store lacks the key, the version may still arrive, and so matters too.
         * The exception is a version that is no newer than the last dropped tombstone (floor_hlc),
         * because it would be refused. */
        if (r)
            matters = gs_version_cmp(&r->current->r.version, &members[i].version) <= 0;
        else
            matters = members[i].version.hlc > s->floor_hlc;
        if (matters)
            found = members[i].key;
    }
    gs_free(members);
    return found;
}

bool
transaction_is_needed(const struct store *s, struct gs_slice list)
{
    return find_witness(s, list).len > 0;
}

bool
transaction_is_still_needed(const struct store *s, uint64_t id, struct record *list)
{
    struct gs_slice value = list->current->r.value, key;
    const struct record *member;

    if (list->witness_len > 0 && (size_t)list->witness_at + list->witness_len <= value.len) {
        key = gs_slice(value.ptr + list->witness_at, list->witness_len);
        member = store_find(s, &(struct store_key){ .class = GOSSIP_OPERATOR, .key = key });
        if (member && member->current->r.transaction == id)
            return true;
    }
    key = find_witness(s, value);
    list->witness_len = (uint16_t)key.len;
    list->witness_at = key.len > 0 ? (uint32_t)(key.ptr - value.ptr) : 0;
    return key.len > 0;
}
