/* store.c - the table of records. It is an array that is sorted by class, owner and key. So all
 * nodes iterate in the same order, equal content produces equal files, and a lookup in a full store
 * takes 18 comparisons. */
#include "gossip/records/store.h"

#include <stdlib.h>
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/rng.h>
#include <gossamer/base/vec.h>

void
store_init(struct store *s)
{
    *s = (struct store){ 0 };
    /* The seed is secret, because a writer could otherwise search for keys that collide. */
    gs_map_init(&s->by_hash, gs_rng_seed_from_system());
}

void
store_fini(struct store *s)
{
    if (!s)
        return;
    for (size_t i = 0; i < s->count; i++)
        record_free(s->items[i]);
    gs_free(s->items);
    gs_map_fini(&s->by_hash);
    *s = (struct store){ 0 };
}

struct store_key
store_key_of(const struct gossip_record *r)
{
    return (struct store_key){
        .class = r->class,
        .owner = r->class == GOSSIP_OWNER ? &r->version.writer : NULL,
        .key = r->key,
    };
}

static int
compare(const struct record *r, const struct store_key *k)
{
    const struct gossip_record *p = &r->current->r;

    if (p->class != k->class)
        return p->class < k->class ? -1 : 1;
    if (k->class == GOSSIP_OWNER) {
        int order = memcmp(p->version.writer.bytes, k->owner->bytes, GS_ID_BYTES);

        if (order != 0)
            return order;
    }
    return gs_slice_cmp(p->key, k->key);
}

/* Index of the first record that is not less than k. */
static size_t
place(const struct store *s, const struct store_key *k)
{
    GS_ASSERT((k->class == GOSSIP_OWNER) == (k->owner != NULL));
    return GS_VEC_LOWER_BOUND(s, r, compare(*r, k) < 0);
}

struct record *
store_find(const struct store *s, const struct store_key *k)
{
    size_t at = place(s, k);

    return at < s->count && compare(s->items[at], k) == 0 ? s->items[at] : NULL;
}

size_t
store_start_of(const struct store *s, const struct gs_id *owner)
{
    return place(s, &(struct store_key){ GOSSIP_OWNER, owner, GS_SLICE("") });
}

size_t
store_end_of(const struct store *s, const struct gs_id *owner)
{
    char last[RECORD_KEY_MAX + 1]; /* greater than every valid key */
    struct store_key k = { .class = GOSSIP_OWNER,
                           .owner = owner,
                           .key = gs_slice(last, sizeof(last)) };

    memset(last, 0xff, sizeof(last));
    return place(s, &k);
}

struct store_use
store_use_of(const struct store *s, const struct gs_id *owner)
{
    size_t at = store_start_of(s, owner);
    size_t end = store_end_of(s, owner);
    struct store_use use = { .records = end - at };

    for (; at < end; at++) {
        use.tombstones += s->items[at]->current->r.tombstone;
        use.bytes += s->items[at]->current->r.bytes.len;
    }
    return use;
}

/* ---- limits ---- */

enum store_room
store_room_of(const struct gossip_record *r)
{
    return r->class == GOSSIP_OWNER || r->tombstone ? STORE_ROOM_RESERVED : STORE_ROOM_PEER;
}

static size_t
room_limit(size_t max, enum store_room room)
{
    size_t reserved = max / RECORDS_RESERVED_DIV;

    switch (room) {
    case STORE_ROOM_EDIT:
        return max - reserved;
    case STORE_ROOM_PEER:
        return max - reserved / 2;
    case STORE_ROOM_RESERVED:
        return max;
    }
    GS_UNREACHABLE("store room");
}

/* Drops former versions until the class uses at most `bytes`. It also frees a further eighth of the
 * used bytes, so that a full store is not scanned on every edit. */
static void
drop_history(struct store *s, enum gossip_class class, size_t bytes)
{
    size_t *used = &s->use[class].bytes;

    bytes = bytes > *used / 8 ? bytes - *used / 8 : 0;
    for (unsigned longest = RECORD_HISTORY_MAX; longest > 0; longest--) {
        for (size_t i = 0; i<s->count && * used> bytes; i++) {
            if (s->items[i]->current->r.class == class && record_history(s->items[i]) >= longest)
                *used -= record_drop_oldest(s->items[i]);
        }
    }
    s->has_history[class] = *used <= bytes;
}

bool
store_make_bytes(struct store *s, enum gossip_class class, size_t limit, size_t bytes)
{
    if (bytes <= limit && s->use[class].bytes + bytes > limit && s->has_history[class])
        drop_history(s, class, limit - bytes);
    return s->use[class].bytes + bytes <= limit;
}

bool
store_make_room(struct store *s, enum gossip_class class, enum store_room room, size_t records,
                size_t bytes)
{
    return (records == 0 || s->use[class].records + records <=
                                room_limit(store_scaled(class, RECORDS_MAX), room)) &&
           store_make_bytes(s, class, room_limit(RECORDS_BYTES_MAX, room), bytes);
}

/* ---- index by key hash ---- */

static struct gs_slice
hash_key(const uint64_t *key_hash)
{
    return gs_slice(key_hash, sizeof(*key_hash));
}

struct record *
store_find_hash(const struct store *s, uint64_t key_hash)
{
    return gs_map_find(&s->by_hash, hash_key(&key_hash));
}

/* ---- the table ---- */

static void
insert(struct store *s, struct record *r)
{
    struct store_key k = store_key_of(&r->current->r);
    size_t at = place(s, &k);

    *GS_VEC_INSERT(s, at) = r;
    s->use[k.class].records++;
    /* A hostile member can compute two keys with the same hash. Only the first one is indexed, so
     * peers can request only that one. */
    if (!store_find_hash(s, r->key_hash))
        (void)gs_map_put(&s->by_hash, hash_key(&r->key_hash), r);
}

static void
digest_add(struct store *s, struct record *r)
{
    GS_ASSERT(!r->in_digests);
    r->in_digests = true;
    s->roots[r->current->r.class] += record_digest(r);
}

static void
digest_remove(struct store *s, struct record *r)
{
    if (!r->in_digests)
        return;
    r->in_digests = false;
    s->roots[r->current->r.class] -= record_digest(r);
}

void
store_leave_digests(struct store *s, struct record *r)
{
    GS_ASSERT(r->current->r.tombstone == (r->current->r.class == GOSSIP_OWNER));
    digest_remove(s, r);
}

/* Updates the count and the times of tombstones after the current version of r has changed. `was`
 * is true if the version before was a tombstone. */
static void
note_tombstone(struct store *s, struct record *r, bool was, uint64_t now_ms)
{
    bool is = r->current->r.tombstone;

    GS_ASSERT(!was || s->use[r->current->r.class].tombstones > 0);
    s->use[r->current->r.class].tombstones += (size_t)is - (size_t)was;
    if (is)
        r->dead_since_ms = now_ms;
}

struct record_merged
store_merge(struct store *s, struct version *v, enum record_origin origin, uint64_t now_ms,
            struct record **out)
{
    struct store_key k = store_key_of(&v->r);
    struct record *r = store_find(s, &k);
    struct record_merged m = { .outcome = GOSSIP_NEWS, .bytes_added = version_bytes(v) };
    bool was = r && r->current->r.tombstone;
    /* No peer would accept the current version of such a record, so it stays out of the digests. */
    bool is_left_out = r && !r->in_digests;

    if (r) {
        digest_remove(s, r);
        m = record_merge(r, v, origin);
        s->has_history[k.class] |= record_history(r) > 0;
    } else {
        r = record_new(v);
        insert(s, r);
    }
    if (!is_left_out || m.outcome == GOSSIP_NEWS)
        digest_add(s, r);
    if (m.outcome == GOSSIP_NEWS)
        note_tombstone(s, r, was, now_ms);
    s->use[k.class].bytes += m.bytes_added;
    GS_ASSERT(s->use[k.class].bytes >= m.bytes_freed);
    s->use[k.class].bytes -= m.bytes_freed;
    *out = r;
    return m;
}

static size_t
record_bytes(const struct record *r)
{
    size_t bytes = version_bytes(r->current);

    for (unsigned i = 0; i < r->former_count; i++)
        bytes += version_bytes(r->former[i].v);
    return bytes;
}

static void
remove_at(struct store *s, size_t at)
{
    struct record *r = s->items[at];
    struct store_use *use = &s->use[r->current->r.class];

    GS_ASSERT(at < s->count);
    use->records--;
    use->bytes -= record_bytes(r);
    use->tombstones -= r->current->r.tombstone;
    digest_remove(s, r);
    if (store_find_hash(s, r->key_hash) == r)
        (void)gs_map_remove(&s->by_hash, hash_key(&r->key_hash));
    GS_VEC_REMOVE(s, at);
    record_free(r);
}

void
store_remove(struct store *s, struct record *r)
{
    struct store_key k = store_key_of(&r->current->r);
    size_t at = place(s, &k);

    GS_ASSERT(at < s->count && s->items[at] == r);
    remove_at(s, at);
}

/* ---- tombstones ---- */

/* Only the tombstones of policy are dropped here. Those of a node's own records are removed when
 * that node writes its key list (key_list.h), or has a new boot. */
static bool
is_deleted_policy(const struct record *r)
{
    return r->current->r.tombstone && r->current->r.class == GOSSIP_OPERATOR;
}

static bool
is_queued(const struct record *r)
{
    return gs_list_linked(&r->changed) || gs_list_linked(&r->unsent) ||
           gs_list_linked(&r->rumor.link);
}

/* Drops a tombstone, and raises floor_hlc to the time at which it was written, so that the deleted
 * record cannot come back. If that time is in the future, floor_hlc rises only to the time at which
 * the tombstone arrived. Otherwise every node would reject new keys until that future time. */
static void
drop_tombstone(struct store *s, struct record *r, uint64_t now_ms)
{
    uint64_t hlc = r->current->r.version.hlc;
    uint64_t now = (now_ms + s->wall_ahead_ms) << 16;

    if (hlc > now)
        hlc = (r->dead_since_ms + s->wall_ahead_ms) << 16;
    s->floor_hlc = GS_MAX(s->floor_hlc, hlc);
    store_remove(s, r);
}

static size_t
tombstones_max(const struct store *s)
{
    size_t live = s->use[GOSSIP_OPERATOR].records - s->use[GOSSIP_OPERATOR].tombstones;
    size_t room = live < RECORDS_SHARED_MAX ? RECORDS_SHARED_MAX - live : 0;
    /* Tombstones do not expire, so they must leave room for new objects. */
    size_t most = GS_MIN(live, room / 2);

    return GS_MAX(most, TOMBSTONES_MIN);
}

bool
store_over_quota(const struct store *s)
{
    return s->use[GOSSIP_OPERATOR].tombstones > tombstones_max(s);
}

/* Orders tombstones by the time of writing. Unlike the time of arrival, that is the same on all
 * nodes, so they all keep the same tombstones, and their digests agree. */
static int
compare_ages(const struct gossip_record *a, const struct gossip_record *b)
{
    if (a->version.hlc != b->version.hlc)
        return a->version.hlc < b->version.hlc ? -1 : 1;
    return gs_slice_cmp(a->key, b->key);
}

static int
oldest_first(const void *a, const void *b)
{
    const struct record *const *x = a, *const *y = b;

    return compare_ages(&(*x)->current->r, &(*y)->current->r);
}

bool
store_is_surplus(const struct store *s, const struct gossip_record *tombstone)
{
    const struct store_use *policy = &s->use[GOSSIP_OPERATOR]; /* it comes first in the table */

    if (policy->tombstones < tombstones_max(s))
        return false;
    for (size_t i = 0; i < policy->records; i++) {
        const struct record *r = s->items[i];

        if (is_deleted_policy(r) && compare_ages(&r->current->r, tombstone) < 0)
            return false;
    }
    return true;
}

size_t
store_sweep(struct store *s, uint64_t now_ms)
{
    size_t before = s->count, kept = tombstones_max(s), count = 0;
    struct record **tombstones;

    if (!store_over_quota(s))
        return 0;
    tombstones = gs_calloc(s->use[GOSSIP_OPERATOR].tombstones, sizeof(struct record *));
    for (size_t i = 0; i < s->use[GOSSIP_OPERATOR].records; i++) {
        if (is_deleted_policy(s->items[i]))
            tombstones[count++] = s->items[i];
    }
    qsort(tombstones, count, sizeof(struct record *), oldest_first);
    for (size_t i = 0; i + kept < count; i++) {
        if (!is_queued(tombstones[i]))
            drop_tombstone(s, tombstones[i], now_ms);
    }
    gs_free(tombstones);
    return before - s->count;
}

void
store_check(const struct store *s)
{
    uint64_t roots[GOSSIP_OWNER + 1] = { 0 };
    struct store_use use[GOSSIP_OWNER + 1] = { { 0 } };

    GS_ASSERT(s->count <= s->cap);
    GS_ASSERT(s->count == s->by_hash.count);
    for (size_t i = 0; i < s->count; i++) {
        const struct record *r = s->items[i];

        record_check(r);
        use[r->current->r.class].records++;
        use[r->current->r.class].tombstones += r->current->r.tombstone;
        use[r->current->r.class].bytes += record_bytes(r);
        roots[r->current->r.class] += r->in_digests ? record_digest(r) : 0;
        GS_ASSERT(r->in_digests || r->current->r.tombstone != record_is_doubtful(r));
        GS_ASSERT(store_find_hash(s, r->key_hash) == r);
        if (i > 0) {
            struct store_key k = store_key_of(&r->current->r);

            GS_ASSERT(compare(s->items[i - 1], &k) < 0);
        }
    }
    GS_ASSERT(memcmp(use, s->use, sizeof(use)) == 0);
    GS_ASSERT(roots[GOSSIP_OPERATOR] == s->roots[GOSSIP_OPERATOR]);
    GS_ASSERT(roots[GOSSIP_OWNER] == s->roots[GOSSIP_OWNER]);
}
