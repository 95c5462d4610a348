/* record.c - merges versions of one key. Start reading at record_merge(). The outcome depends on
 * how the new version compares with the current one:
 *
 *     higher                      ──▶ NEWS: it becomes current, the former one joins the history
 *     lower, and an ancestor      ──▶ STALE (if read from disk, it joins the history)
 *     lower, and not an ancestor  ──▶ CONFLICT: it joins the history
 *
 * A version contains the hash of the version that it replaced, and shorter hashes of earlier ones.
 * Those versions are its ancestors. So a node can detect concurrent edits even if it has not seen
 * all versions in between. If two versions are more than RECORD_LINEAGE_MAX edits apart, the later
 * one no longer lists the earlier one. They then count as a conflict, because a false alarm is
 * better than a lost edit. */
#include "gossip/records/record.h"

#include <stdatomic.h>
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/crypto.h>

/* The most bytes of an encoded record: the longest value, plus room for the key and the other
 * fields. */
#define RECORD_BYTES_MAX (RECORD_LIST_MAX + 1024)

/* ---- versions ---- */

static struct version *
version_alloc(struct gs_slice bytes)
{
    struct version *v = gs_alloc(sizeof(*v) + bytes.len);

    atomic_init(&v->refs, 1);
    memcpy(v->bytes, bytes.ptr, bytes.len);
    return v;
}

gs_err
version_read(struct gs_slice bytes, struct version **out)
{
    struct wire_record w;
    struct version *v;
    gs_err e;

    if (bytes.len == 0 || bytes.len > RECORD_BYTES_MAX)
        return GS_E_MALFORMED;
    v = version_alloc(bytes);
    e = wire_read_record(gs_slice(v->bytes, bytes.len), &w);
    /* A record that lists earlier ancestors (its lineage) must also name the version that it
     * replaced. No honest writer omits that version, and version_lineage() relies on it. */
    if (e == GS_E_OK && w.lineage.len > 0 && gs_digest_is_zero(&w.r.replaced))
        e = GS_E_MALFORMED;
    if (e != GS_E_OK) {
        gs_free(v);
        return e;
    }
    v->r = w.r;
    v->r.bytes = gs_slice(v->bytes, bytes.len);
    v->r.hash = crypto_digest(v->r.bytes);
    v->r.source = v;
    v->lineage = w.lineage;
    *out = v;
    return GS_E_OK;
}

gs_err
version_make(const struct wire_record *w, struct version **out)
{
    GS_BUF_LOCAL(bytes, RECORD_BYTES_MAX);
    gs_err e = wire_put_record(&bytes, w);

    if (e == GS_E_OK)
        e = version_read(gs_buf_slice(&bytes), out);
    GS_ASSERT(e != GS_E_MALFORMED); /* what we write is always readable */
    return e;
}

void
version_ref(struct version *v)
{
    GS_ASSERT(atomic_load_explicit(&v->refs, memory_order_relaxed) > 0);
    atomic_fetch_add_explicit(&v->refs, 1, memory_order_relaxed);
}

void
version_free(struct version *v)
{
    if (v && atomic_fetch_sub_explicit(&v->refs, 1, memory_order_acq_rel) == 1)
        gs_free(v);
}

void
gossip_record_keep(const struct gossip_record *r)
{
    GS_ASSERT(r->source);
    version_ref(r->source);
}

void
gossip_record_drop(const struct gossip_record *r)
{
    version_free(r->source);
}

size_t
version_bytes(const struct version *v)
{
    return sizeof(*v) + v->r.bytes.len;
}

size_t
version_lineage(const struct version *v, char out[WIRE_TAG_BYTES * RECORD_LINEAGE_MAX])
{
    size_t len = 0;
    size_t rest = v->lineage.len;

    if (gs_digest_is_zero(&v->r.replaced)) {
        GS_ASSERT(v->lineage.len == 0);
        return 0;
    }
    memcpy(out, v->r.replaced.bytes, WIRE_TAG_BYTES);
    len += WIRE_TAG_BYTES;
    rest = GS_MIN(rest, WIRE_TAG_BYTES * (RECORD_LINEAGE_MAX - 1));
    if (rest > 0)
        memcpy(out + len, v->lineage.ptr, rest);
    return len + rest;
}

static size_t
add_tags(char *out, size_t len, const void *tags, size_t bytes)
{
    size_t room = WIRE_TAG_BYTES * RECORD_LINEAGE_MAX - len;

    bytes = bytes < room ? bytes : room;
    if (bytes > 0)
        memcpy(out + len, tags, bytes);
    return len + bytes;
}

/* A write that resolves conflicts lists the versions that lost among its ancestors, which ends
 * those conflicts. An ordinary write must not list them, or an edit would disappear without anyone
 * having seen it. */
size_t
record_lineage(const struct record *r, char out[WIRE_TAG_BYTES * RECORD_LINEAGE_MAX])
{
    char more[WIRE_TAG_BYTES * RECORD_LINEAGE_MAX];
    size_t len = 0;

    for (uint32_t i = 0; i < r->former_count; i++) {
        if (r->former[i].conflict)
            len = add_tags(out, len, r->former[i].v->r.hash.bytes, WIRE_TAG_BYTES);
    }
    len = add_tags(out, len, more, version_lineage(r->current, more));
    for (uint32_t i = 0; i < r->former_count; i++) {
        if (r->former[i].conflict)
            len = add_tags(out, len, more, version_lineage(r->former[i].v, more));
    }
    return len;
}

/* Had the writer of `young` seen `old`, or a version that descends from it? */
static bool
descends(const struct version *young, const struct version *old)
{
    if (gs_digest_eq(&young->r.replaced, &old->r.hash))
        return true;
    for (size_t at = 0; at < young->lineage.len; at += WIRE_TAG_BYTES) {
        if (memcmp(young->lineage.ptr + at, old->r.hash.bytes, WIRE_TAG_BYTES) == 0)
            return true;
    }
    return false;
}

bool
gossip_record_includes(const struct gossip_record *r, uint32_t tag)
{
    struct gs_slice lineage = r->source->lineage;

    for (size_t at = 0; at < lineage.len; at += WIRE_TAG_BYTES) {
        if ((uint32_t)gs_get_be(lineage.ptr + at, 4) == tag)
            return true;
    }
    return version_tag(&r->hash) == tag || version_tag(&r->replaced) == tag;
}

/* Compares two versions of a key. A writer normally uses each version number once. After its disk
 * was restored from a backup, it may use one again for other content. The hashes then decide, with
 * the same result on every node. */
static int
version_order(const struct version *a, const struct version *b)
{
    int order = gs_version_cmp(&a->r.version, &b->r.version);

    return order != 0 ? order : memcmp(a->r.hash.bytes, b->r.hash.bytes, sizeof(a->r.hash.bytes));
}

/* ---- one key ---- */

uint64_t
record_key_hash(const struct gossip_record *r)
{
    char text[1 + GS_ID_BYTES + RECORD_KEY_MAX];
    struct gs_digest d;
    size_t len = 1;

    GS_ASSERT(r->key.len <= RECORD_KEY_MAX);
    text[0] = (char)r->class;
    if (r->class == GOSSIP_OWNER) {
        memcpy(text + len, r->version.writer.bytes, GS_ID_BYTES);
        len += GS_ID_BYTES;
    }
    memcpy(text + len, r->key.ptr, r->key.len);
    d = crypto_digest(gs_slice(text, len + r->key.len));
    return gs_get_be((const char *)d.bytes, 8);
}

struct record *
record_new(struct version *current)
{
    struct record *r = gs_zalloc(sizeof(*r));

    GS_ASSERT(current);
    r->current = current;
    gs_list_init(&r->changed);
    gs_list_init(&r->unsent);
    rumor_init(&r->rumor);
    r->key_hash = record_key_hash(&current->r);
    return r;
}

uint64_t
record_digest(const struct record *r)
{
    uint64_t sum = gs_get_be((const char *)r->current->r.hash.bytes, 8);

    /* Each conflict (a version that lost against a concurrent one) adds to the sum too. The
     * exception is a version that lists the objects of a transaction. A peer refuses such a list
     * once later writes have replaced all its objects (see records.c). So the peer might never get
     * that version, and its digest would differ from ours forever. */
    for (unsigned i = 0; i < r->former_count; i++) {
        if (r->former[i].conflict && r->former[i].v->r.kind != GOSSIP_KIND_TRANSACTION)
            sum += gs_get_be((const char *)r->former[i].v->r.hash.bytes + 8, 8);
    }
    return sum;
}

void
record_free(struct record *r)
{
    if (!r)
        return;
    GS_ASSERT(!gs_list_linked(&r->changed));
    GS_ASSERT(!gs_list_linked(&r->unsent));
    GS_ASSERT(!gs_list_linked(&r->rumor.link));
    version_free(r->current);
    for (unsigned i = 0; i < r->former_count; i++)
        version_free(r->former[i].v);
    gs_free(r);
}

static bool
is_known(const struct record *r, const struct version *v)
{
    if (gs_digest_eq(&r->current->r.hash, &v->r.hash))
        return true;
    return GS_ANY(i, r->former_count, gs_digest_eq(&r->former[i].v->r.hash, &v->r.hash));
}

/* The history of a record during a merge. It has room for one more version than is kept, because
 * the one to drop can be chosen only after all conflicts are marked. */
struct formers {
    struct record_former at[RECORD_HISTORY_MAX + 1];
    unsigned count;
};

/* Is v an ancestor of the current version, or of a conflict that is higher than v? Only the current
 * version and the conflicts are examined, because every node keeps those. The rest of the history
 * differs between nodes, so it must not influence the result. */
static bool
has_descendant(const struct version *current, const struct record_former *former, unsigned count,
               const struct version *v)
{
    if (descends(current, v))
        return true;
    for (unsigned i = 0; i < count && version_order(former[i].v, v) > 0; i++) {
        if (former[i].conflict && descends(former[i].v, v))
            return true;
    }
    return false;
}

/* Marks which former versions are conflicts, starting with the highest version. This runs after
 * each merge, because a conflict ends when a version that descends from it arrives. */
static void
mark_conflicts(const struct version *current, struct formers *f)
{
    for (unsigned i = 0; i < f->count; i++)
        f->at[i].conflict = !has_descendant(current, f->at, f->count, f->at[i].v);
}

/* Drops one version from a record's history, and returns the bytes freed. It picks the lowest
 * version that is not a conflict (an edit that lost against a concurrent one), even if that version
 * has just arrived. If all versions are conflicts, it drops the lowest one. Either way, the
 * remaining versions keep their status as conflicts or not. */
static size_t
evict_former(struct record_former *at, unsigned *count)
{
    unsigned victim = *count - 1;
    size_t bytes;

    GS_ASSERT(*count > 0);
    for (unsigned i = *count; i-- > 0;) {
        if (!at[i].conflict) {
            victim = i;
            break;
        }
    }
    bytes = version_bytes(at[victim].v);
    version_free(at[victim].v);
    --*count;
    memmove(&at[victim], &at[victim + 1], (*count - victim) * sizeof(at[0]));
    return bytes;
}

unsigned
record_history(const struct record *r)
{
    unsigned count = 0;

    for (unsigned i = 0; i < r->former_count; i++)
        count += !r->former[i].conflict;
    return count;
}

size_t
record_drop_oldest(struct record *r)
{
    GS_ASSERT(record_history(r) > 0);
    return evict_former(r->former, &r->former_count);
}

/* Is the record's history full of conflicts (edits that lost against a concurrent one) that are all
 * higher than v? Then v would be dropped as soon as it was added. So v must count as stale.
 * Otherwise every node would take it for news each time it arrived, and would forward it again. */
static bool
is_below_history(const struct record *r, const struct version *v)
{
    if (r->former_count < RECORD_HISTORY_MAX)
        return false;
    return GS_ALL(i, r->former_count, r->former[i].conflict) &&
           version_order(v, r->former[r->former_count - 1].v) < 0;
}

/* Adds v to the history. If the history is full, v may be dropped at once, so the caller must not
 * use v afterwards. */
static void
add_former(struct record *r, struct version *v, struct record_merged *m)
{
    struct formers f = { .count = r->former_count + 1 };
    unsigned at = 0;

    while (at < r->former_count && version_order(r->former[at].v, v) > 0)
        at++;
    memcpy(f.at, r->former, at * sizeof(f.at[0]));
    f.at[at].v = v;
    memcpy(&f.at[at + 1], &r->former[at], (r->former_count - at) * sizeof(f.at[0]));
    mark_conflicts(r->current, &f);
    if (f.at[at].conflict)
        m->lost = v->r.version;
    if (f.count > RECORD_HISTORY_MAX)
        m->bytes_freed = evict_former(f.at, &f.count);
    memcpy(r->former, f.at, f.count * sizeof(f.at[0]));
    r->former_count = f.count;
}

static struct record_merged
drop(struct version *v)
{
    version_free(v);
    return (struct record_merged){ .outcome = GOSSIP_STALE };
}

/* Merges a version of a record that a node writes about itself. Such a record has only one writer,
 * so the later version wins and no history is kept. */
static struct record_merged
merge_owned(struct record *r, struct version *v)
{
    struct record_merged m = { .outcome = GOSSIP_NEWS, .bytes_added = version_bytes(v) };

    if (version_order(v, r->current) <= 0)
        return drop(v);
    m.bytes_freed = version_bytes(r->current);
    version_free(r->current);
    r->current = v;
    return m;
}

struct record_merged
record_merge(struct record *r, struct version *v, enum record_origin origin)
{
    struct record_merged m = { .bytes_added = version_bytes(v) };
    struct version *former = v;

    GS_ASSERT(v->r.class == r->current->r.class);
    GS_DEBUG_ASSERT(gs_slice_eq(v->r.key, r->current->r.key));
    if (v->r.class == GOSSIP_OWNER)
        return merge_owned(r, v);
    if (is_known(r, v))
        return drop(v);
    if (version_order(v, r->current) > 0) {
        m.outcome = GOSSIP_NEWS;
        former = r->current;
        r->current = v;
    } else if (is_below_history(r, v)) {
        return drop(v);
    } else if (!has_descendant(r->current, r->former, r->former_count, v)) {
        m.outcome = GOSSIP_CONFLICT;
    } else if (origin == RECORD_FROM_DISK) {
        m.outcome = GOSSIP_STALE;
    } else {
        return drop(v);
    }
    add_former(r, former, &m);
    return m;
}

void
record_check(const struct record *r)
{
    GS_ASSERT(r->current);
    GS_ASSERT(r->current->r.version.generation > 0);
    GS_ASSERT(r->former_count <= RECORD_HISTORY_MAX);
    GS_ASSERT(r->former_count == 0 || r->current->r.class == GOSSIP_OPERATOR);
    for (unsigned i = 0; i < r->former_count; i++) {
        const struct version *above = i == 0 ? r->current : r->former[i - 1].v;
        const struct version *v = r->former[i].v;

        GS_ASSERT(version_order(above, v) > 0);
        GS_ASSERT(gs_slice_eq(v->r.key, r->current->r.key));
        GS_ASSERT(r->former[i].conflict ==
                  !has_descendant(r->current, r->former, r->former_count, v));
    }
}
