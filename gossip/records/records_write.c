/* records_write.c - makes the local writes: operators' transactions and this node's own records. A
 * transaction is validated completely before its first version is written, so it is stored either
 * whole or not at all. Start reading at records_put().
 *
 *     ops ─▶ draft_all: check all ─▶ write_all: one version each, and the list of the transaction
 *
 * records_install() then handles each version like one from another node. */
#include "gossip/records/records.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/map.h>

#include "gossip/records/transaction.h"

/* ---- operators ---- */

#define RING_OBJECTS (TRANSACTION_OBJECTS_MAX - 1) /* that each transaction of a ring writes */

/* One operation of an operator's transaction, which has been checked but not written yet. */
struct draft {
    struct record *former; /* the record that it replaces, or NULL if the key is new */
    bool unchanged;
};

static gs_err
refuse_version(const struct gossip_op *op, const struct record *r, struct gs_why *why)
{
    if (!r)
        return gs_refuse(why, GS_E_CONFLICT, "%.*s does not exist any more", GS_SLICE_FMT(op->key));
    return gs_refuse(why, GS_E_CONFLICT, "%.*s has changed, its version is now %s",
                     GS_SLICE_FMT(op->key), GS_VERSION_TEXT_OF(&r->current->r.version));
}

static bool
has_conflicts(const struct record *r)
{
    return GS_ANY(i, r->former_count, r->former[i].conflict);
}

static gs_err
draft_op(const struct records *g, const struct gossip_op *op, struct draft *d, struct gs_why *why)
{
    static const struct gs_version none;
    struct store_key k = { .class = GOSSIP_OPERATOR, .key = op->key };
    const struct gs_version *is;
    const struct gossip_record *p;
    bool gone, is_same;

    GS_ASSERT(op->kind >= GOSSIP_KIND_USER);
    if (op->key.len == 0 || op->key.len > RECORD_KEY_MAX)
        return gs_refuse(why, GS_E_LIMIT, "a key must have 1 to %d bytes", RECORD_KEY_MAX);
    if (!op->remove && op->value.len > RECORD_VALUE_MAX)
        return gs_refuse(why, GS_E_LIMIT, "%.*s has %zu bytes, the limit is %d",
                         GS_SLICE_FMT(op->key), op->value.len, RECORD_VALUE_MAX);
    d->former = store_find(&g->store, &k);
    p = d->former ? &d->former->current->r : NULL;
    gone = !p || p->tombstone;
    /* For if_version, a deleted object counts as one that does not exist. */
    is = gone ? &none : &p->version;
    if (op->if_version && gs_version_cmp(op->if_version, is) != 0)
        return refuse_version(op, gone ? NULL : d->former, why);
    if (op->remove && gone)
        return gs_refuse(why, GS_E_NOT_FOUND, "%.*s does not exist", GS_SLICE_FMT(op->key));
    is_same = !op->remove && !gone && p->kind == op->kind && gs_slice_eq(p->value, op->value) &&
              (op->born_hlc == 0 || op->born_hlc == p->born_hlc);
    /* Peers refuse the version of a doubtful object, so an operator who wants it needs a new
     * one. */
    d->unchanged =
        is_same && !record_is_doubtful(d->former) && !(op->settle && has_conflicts(d->former));
    return GS_E_OK;
}

static gs_err
draft_all(struct records *g, const struct gossip_op *ops, size_t n, struct draft *drafts,
          struct gs_why *why)
{
    /* A transaction that only deletes may use the part of the store that is reserved for deletions.
     * The loop below changes `room` if it finds any other operation. */
    enum store_room room = STORE_ROOM_RESERVED;
    /* `unsent` counts the keys that will be added to the store. Each transaction with several
     * operations adds one more key, for the record that lists the objects that it wrote. */
    size_t bytes = 0, unsent = n > TRANSACTION_OBJECTS_MAX ? n / RING_OBJECTS + 1 : n > 1;
    GS_MAP_LOCAL(keys, 0);

    for (size_t i = 0; i < n; i++) {
        gs_err e = draft_op(g, &ops[i], &drafts[i], why);

        if (e != GS_E_OK)
            return e;
        if (gs_map_put(&keys, ops[i].key, &drafts[i]))
            return gs_refuse(why, GS_E_INVALID, "%.*s is listed twice", GS_SLICE_FMT(ops[i].key));
        if (!ops[i].remove)
            room = STORE_ROOM_EDIT;
        unsent += !drafts[i].former;
        bytes += ops[i].key.len * 2 + 512 + (ops[i].remove ? 0 : ops[i].value.len);
    }
    if (!store_make_room(&g->store, GOSSIP_OPERATOR, room, unsent, bytes))
        return gs_refuse(
            why, GS_E_LIMIT,
            "the record store is full (%zu of %d records, %zu of %u bytes): delete some objects",
            g->store.use[GOSSIP_OPERATOR].records, RECORDS_MAX, g->store.use[GOSSIP_OPERATOR].bytes,
            RECORDS_BYTES_MAX);
    return GS_E_OK;
}

/* The generation is the time of the edit, so that the later of two concurrent edits wins. With a
 * counter, a node that was cut off would win by having made more edits. But an edit must always
 * replace the version that its node has, even if that one came from a clock that is ahead. We use
 * the wall clock and not `hlc`, because that stays ahead after a wrong clock was corrected. */
static void
write_op(struct records *g, uint64_t now_ms, uint64_t wall_ms, const struct gossip_op *op,
         uint64_t hlc, uint64_t transaction, uint32_t count, struct gossip_member *member)
{
    struct store_key k = { .class = GOSSIP_OPERATOR, .key = op->key };
    const struct record *r = store_find(&g->store, &k);
    const struct version *former = r ? r->current : NULL;
    char lineage[WIRE_TAG_BYTES * RECORD_LINEAGE_MAX];
    struct wire_record w = { .r = {
                                 .class = GOSSIP_OPERATOR,
                                 .kind = op->kind,
                                 .tombstone = op->remove,
                                 .key = op->key,
                                 .value = op->remove ? GS_SLICE_NONE : op->value,
                                 .version = { .generation = 1, .hlc = hlc, .writer = g->self },
                                 .born_hlc = hlc,
                                 .transaction = transaction,
                                 .transaction_count = count,
                             } };
    struct version *v;

    if (former) {
        w.r.version.generation = former->r.version.generation + 1;
        w.r.replaced = former->r.hash;
        w.lineage = gs_slice(lineage, op->settle ? record_lineage(r, lineage)
                                                 : version_lineage(former, lineage));
        if (!former->r.tombstone)
            w.r.born_hlc = former->r.born_hlc;
    }
    w.r.born_hlc = op->born_hlc ?: w.r.born_hlc;
    w.r.version.generation = GS_MAX(w.r.version.generation, wall_ms);
    GS_ASSERT(version_make(&w, &v) == GS_E_OK); /* draft_op() has checked the limits */
    *member = (struct gossip_member){ .key = op->key, .version = v->r.version, .hash = v->r.hash };
    GS_ASSERT(records_install(g, now_ms, v, RECORD_FROM_HERE, &g->self, NULL).outcome ==
              GOSSIP_NEWS);
}

static void
write_list(struct records *g, uint64_t now_ms, uint64_t id, uint64_t hlc,
           const struct gossip_member *members, size_t count)
{
    struct gs_version when = { .generation = 1, .hlc = hlc, .writer = g->self };
    char text[TRANSACTION_KEY_BYTES + 1];
    struct store_key k = { .class = GOSSIP_OPERATOR, .key = transaction_key(id, text) };
    const struct record *r = store_find(&g->store, &k);
    struct version *v;

    if (r) /* transaction ids can be guessed, so a peer may already have written this key */
        when.generation = r->current->r.version.generation + 1;
    GS_ASSERT(transaction_make(id, &when, members, count, &v) == GS_E_OK);
    GS_ASSERT(records_install(g, now_ms, v, RECORD_FROM_HERE, &g->self, NULL).outcome ==
              GOSSIP_NEWS);
}

static uint32_t
count_changes(const struct draft *drafts, size_t n)
{
    uint32_t changes = 0;

    for (size_t i = 0; i < n; i++)
        changes += !drafts[i].unchanged;
    return changes;
}

/* How the changed objects of one write are divided into transactions. */
struct division {
    uint64_t hlc;
    size_t changes, each; /* `each` is how many a transaction writes, except for the last one */
};

/* The id of the transaction that writes the changed object with this index; 0 if it needs none. */
static uint64_t
id_at(const struct records *g, const struct division *d, size_t at)
{
    return d->changes > 1 ? transaction_id(&g->self, d->hlc) + at / d->each ?: 1 : 0;
}

/* How many objects that transaction lists. In a ring, that includes the first one of the next. */
static uint32_t
count_at(const struct division *d, size_t at)
{
    return (uint32_t)GS_MIN(d->each, d->changes - at / d->each * d->each) + (d->each < d->changes);
}

static void
write_all(struct records *g, uint64_t now_ms, uint64_t wall_ms, const struct gossip_op *ops,
          size_t n, const struct draft *drafts, struct gossip_put_result *results)
{
    uint32_t changes = count_changes(drafts, n);
    struct gossip_member *members = gs_calloc(n + 1, sizeof(*members));
    const struct division d = { changes > 0 ? hlc_next(&g->clock, wall_ms) : 0, changes,
                                changes > TRANSACTION_OBJECTS_MAX ? RING_OBJECTS : changes };
    size_t written = 0;

    for (size_t i = 0; i < n; i++) {
        results[i] = (struct gossip_put_result){ .unchanged = drafts[i].unchanged };
        if (drafts[i].unchanged) {
            results[i].version = drafts[i].former->current->r.version;
            results[i].tag = version_tag(&drafts[i].former->current->r.hash);
            continue;
        }
        write_op(g, now_ms, wall_ms, &ops[i], d.hlc, id_at(g, &d, written),
                 changes > 1 ? count_at(&d, written) : 0, &members[written]);
        results[i].tag = version_tag(&members[written].hash);
        results[i].version = members[written++].version;
    }
    GS_ASSERT(written == changes);
    members[written] = members[0];
    for (size_t at = 0; changes > 1 && at < changes; at += d.each)
        write_list(g, now_ms, id_at(g, &d, at), d.hlc, members + at, count_at(&d, at));
    gs_free(members);
}

gs_err
records_put(struct records *g, uint64_t now_ms, uint64_t wall_ms, const struct gossip_op *ops,
            size_t n, struct gossip_put_result *results, struct gs_why *why)
{
    struct draft *drafts;
    gs_err e;

    if (n == 0 || n > APPLY_OBJECTS_MAX)
        return gs_refuse(why, GS_E_LIMIT, "a change must have 1 to %d objects, not %zu",
                         APPLY_OBJECTS_MAX, n);
    records_note_wall(g, now_ms, wall_ms);
    drafts = gs_calloc(n, sizeof(*drafts));
    e = draft_all(g, ops, n, drafts, why);
    if (e == GS_E_OK)
        write_all(g, now_ms, wall_ms, ops, n, drafts, results);
    gs_free(drafts);
    return e;
}

/* ---- this node ---- */

static void
write_own(struct records *g, uint64_t now_ms, const struct gossip_op *op, struct gs_version *out)
{
    struct wire_record w = { .r = {
                                 .class = GOSSIP_OWNER,
                                 .kind = op->kind,
                                 .tombstone = op->remove,
                                 .key = op->key,
                                 .value = op->remove ? GS_SLICE_NONE : op->value,
                                 .version = { .generation = g->boot,
                                              .hlc = g->seq + 1,
                                              .writer = g->self },
                             } };
    struct version *v;

    g->seq++;
    GS_ASSERT(version_make(&w, &v) == GS_E_OK);
    *out = v->r.version;
    GS_ASSERT(records_install(g, now_ms, v, RECORD_FROM_HERE, &g->self, NULL).outcome ==
              GOSSIP_NEWS);
}

static bool
has_content_of(const struct gossip_record *r, const struct gossip_op *op)
{
    return r->tombstone == op->remove && r->kind == op->kind &&
           (op->remove || gs_slice_eq(r->value, op->value));
}

gs_err
records_put_own(struct records *g, uint64_t now_ms, const struct gossip_op *op,
                struct gossip_put_result *result, struct gs_why *why)
{
    struct store_key k = { .class = GOSSIP_OWNER, .owner = &g->self, .key = op->key };
    const struct record *r = store_find(&g->store, &k);
    bool is_in_range =
        op->key.len > 0 && op->key.len <= RECORD_KEY_MAX && op->value.len <= RECORD_VALUE_MAX;

    GS_ASSERT(g->boot > 0);
    if (!is_in_range ||
        (op->kind != GOSSIP_KIND_NODE &&
         !store_make_room(&g->store, GOSSIP_OWNER, STORE_ROOM_RESERVED, !r, op->value.len + 512)))
        return gs_refuse(why, GS_E_LIMIT, "there is no room for %.*s", GS_SLICE_FMT(op->key));
    if (r && r->current->r.version.generation == g->boot && has_content_of(&r->current->r, op)) {
        *result = (struct gossip_put_result){ .version = r->current->r.version, .unchanged = true };
        return GS_E_OK;
    }
    result->unchanged = false;
    write_own(g, now_ms, op, &result->version);
    return GS_E_OK;
}

void
records_put_key_list(struct records *g, uint64_t now_ms)
{
    struct gossip_op op = { .kind = GOSSIP_KIND_KEY_LIST, .key = KEY_LIST_KEY };
    struct gs_version ignored;
    GS_BUF_LOCAL(value, RECORD_VALUE_MAX);

    key_list_write(&g->store, &g->self, &value);
    op.value = gs_buf_slice(&value);
    if (!value.failed) /* peers accept only a quarter of the records that fit */
        write_own(g, now_ms, &op, &ignored);
}

void
records_reboot(struct records *g, uint64_t now_ms, uint64_t above_boot)
{
    bool sweep = store_use_of(&g->store, &g->self).tombstones > OWN_TOMBSTONES_MAX;
    struct gs_version ignored;
    struct version **kept;
    size_t count = 0;

    GS_ASSERT(above_boot >= g->boot);
    GS_ASSERT(g->boot < BOOT_MAX);
    g->boot = above_boot < BOOT_MAX ? above_boot + 1 : BOOT_MAX;
    g->seq = 0;
    kept = gs_calloc(g->store.count + 1, sizeof(struct version *));
    for (size_t i = 0; i < g->store.count; i++) {
        struct version *v = g->store.items[i]->current;
        bool is_dropped_tombstone = v->r.tombstone && (sweep || !g->store.items[i]->in_digests);

        if (!records_is_own(g, &v->r) || key_list_is(&v->r) || is_dropped_tombstone)
            continue;
        version_ref(v); /* replacing the record would free it */
        kept[count++] = v;
    }
    for (size_t i = 0; i < count; i++) {
        write_own(g, now_ms,
                  &(struct gossip_op){ .kind = kept[i]->r.kind,
                                       .key = kept[i]->r.key,
                                       .value = kept[i]->r.value,
                                       .remove = kept[i]->r.tombstone },
                  &ignored);
        version_free(kept[i]);
    }
    gs_free(kept);
    /* The former list lacks the keys that were added since, so with a new version it would delete
     * those records. */
    if (key_list_find(&g->store, &g->self))
        records_put_key_list(g, now_ms);
}
