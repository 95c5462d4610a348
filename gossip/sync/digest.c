/* digest.c - computes and compares digests, which are sums of hashes. A record is hashed in the
 * encoding in which it was received, and not as decoded fields, so nodes that run different
 * releases compute the same sums. There is one sum for each of 64 buckets. The bucket of a record
 * is the first 6 bits of the hash of its key. The bucket of a member is the first 6 bits of its
 * id. */
#include "gossip/sync/digest.h"

#include <stdlib.h>
#include <string.h>

#include <gossamer/base/alloc.h>

#include "gossip/core.h"

static uint64_t
total(const uint64_t sums[DIGEST_BUCKETS])
{
    uint64_t sum = 0;

    for (size_t i = 0; i < DIGEST_BUCKETS; i++)
        sum += sums[i];
    return sum;
}

void
digest_sums(const struct gossip *g, uint64_t sums[WIRE_CLASSES][DIGEST_BUCKETS])
{
    const struct members *t = &g->members;
    const struct store *st = &g->records.store;
    uint64_t roots[WIRE_CLASSES];

    gossip_roots(g, roots);
    memset(sums, 0, sizeof(uint64_t) * WIRE_CLASSES * DIGEST_BUCKETS);
    sums[0][g->self.bytes[0] >> 2] += member_digest(&g->self, g->records.boot, t->incarnation,
                                                    t->leaving ? GOSSIP_LEFT : GOSSIP_ALIVE);
    for (size_t i = 0; i < t->count; i++)
        sums[0][t->items[i].cold->id.bytes[0] >> 2] += member_digest(
            &t->items[i].cold->id, t->items[i].boot, t->items[i].incarnation, t->items[i].state);
    GS_VEC_EACH_POINTER(const struct record, r, st) {
        if (r->in_digests)
            sums[r->current->r.class][r->key_hash >> 58] += record_digest(r);
    }
    for (unsigned c = 0; c < WIRE_CLASSES; c++)
        GS_ASSERT(total(sums[c]) == roots[c]); /* otherwise peers would always see a difference */
}

/* The first bucket that is set in `from` is always chosen. If it alone is too large for a frame,
 * only a part of its entries is sent. That can happen only if an attacker has chosen keys that fall
 * into one bucket. */
void
digest_take_buckets(const struct gossip *g, uint64_t from[WIRE_CLASSES], uint64_t to[WIRE_CLASSES])
{
    const struct store *st = &g->records.store;
    uint32_t counts[WIRE_CLASSES][DIGEST_BUCKETS] = { { 0 } };
    size_t taken = 0;

    for (size_t i = 0; st->count > SYNC_ENTRIES_MAX && i < st->count; i++)
        counts[st->items[i]->current->r.class][st->items[i]->key_hash >> 58]++;
    for (unsigned c = 0; c < WIRE_CLASSES; c++) {
        to[c] = 0;
        for (unsigned b = 0; b < DIGEST_BUCKETS; b++) {
            if (!(from[c] >> b & 1) || (taken > 0 && taken + counts[c][b] > SYNC_ENTRIES_MAX))
                continue;
            taken += counts[c][b];
            to[c] |= UINT64_C(1) << b;
        }
        from[c] &= ~to[c];
    }
}

static bool
is_listed(const struct record *r, enum gossip_class class, uint64_t mask)
{
    return r->current->r.class == class && (mask >> (r->key_hash >> 58) & 1) &&
           !record_is_doubtful(r);
}

size_t
digest_entries(const struct gossip *g, enum gossip_class class, uint64_t mask, struct gs_buf *out)
{
    const struct store *st = &g->records.store;

    GS_VEC_EACH_POINTER(const struct record, r, st) {
        char entry[WIRE_ENTRY_BYTES];

        if (!is_listed(r, class, mask))
            continue;
        gs_put_be(entry, r->key_hash, 8);
        gs_put_be(entry + 8, record_digest(r), 8);
        (void)gs_buf_put(out, entry, sizeof(entry));
    }
    return gs_buf_slice(out).len;
}

void
digest_request_records(const struct gossip *g, const struct wire_packet *p, enum gossip_class class,
                       struct gs_buf *pull)
{
    struct gs_slice theirs = p->entries[class];
    const struct store *st = &g->records.store;

    GS_ASSERT(theirs.len % WIRE_ENTRY_BYTES == 0);
    for (size_t i = 0; i < theirs.len / WIRE_ENTRY_BYTES; i++) {
        uint64_t key = gs_get_be(theirs.ptr + i * WIRE_ENTRY_BYTES, 8);
        uint64_t version = gs_get_be(theirs.ptr + i * WIRE_ENTRY_BYTES + 8, 8);
        const struct record *r = store_find_hash(st, key);
        char note[WIRE_NOTE_BYTES] = { 0 };

        if (r && record_digest(r) == version)
            continue;
        gs_put_be(note, key, 8);
        (void)gs_buf_put(pull, note, sizeof(note));
    }
}

static int
by_key(const void *a, const void *b)
{
    uint64_t x = gs_get_be(a, 8), y = gs_get_be(b, 8);

    return x < y ? -1 : x > y;
}

static bool
is_object_below(const struct gossip_record *r, uint64_t floor_hlc)
{
    return floor_hlc > 0 && r->class == GOSSIP_OPERATOR && !r->tombstone &&
           r->version.hlc <= floor_hlc;
}

void
digest_queue_records(struct gossip *g, const struct wire_packet *p, enum gossip_class class,
                     struct sync *s)
{
    const struct store *st = &g->records.store;
    size_t theirs = p->entries[class].len / WIRE_ENTRY_BYTES;
    char *sorted = gs_slice_dup(p->entries[class]);

    GS_ASSERT(class == GOSSIP_OPERATOR || class == GOSSIP_OWNER);
    qsort(sorted, theirs, WIRE_ENTRY_BYTES, by_key);
    GS_VEC_EACH_POINTER(struct record, r, st) {
        char key[8];
        const char *at;

        if (!is_listed(r, class, p->masks[class]))
            continue;
        gs_put_be(key, r->key_hash, 8);
        at = bsearch(key, sorted, theirs, WIRE_ENTRY_BYTES, by_key);
        if (!at && is_object_below(&r->current->r, s->peer_floor_hlc))
            records_doubt(&g->records, r);
        else if (at ? gs_get_be(at + 8, 8) != record_digest(r) : r->in_digests)
            sync_queue_record(s, r->key_hash);
    }
    gs_free(sorted);
}
