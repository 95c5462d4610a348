/* records.c - merges and restores records. Start reading at records_merge(), or at records_put() in
 * records_write.c. Both end in records_install(), which queues the record for its event and for
 * sending (rumor.c).
 *
 *     put ──▶ version_make ─┐
 *     merge ─▶ version_read ┴▶ install ─▶ store_merge ─▶ changed ─▶ records_next_event
 *     restore ─▶ version_read ┘                └▶ obsolete transaction lists are dropped
 *
 * The queue of changed records needs no limit: each record is in it once and is reported in its
 * current version. */
#include "gossip/records/records.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>

#include "gossip/records/transaction.h"

/* The highest clock value that this node continues from after a restart. It is far above any real
 * clock, so a higher value in this node's name is forged, and continuing from it could overflow. */
#define OWN_HLC_MAX (UINT64_MAX / 2)

/* How many transaction lists one tick checks for being obsolete. A list names the objects that one
 * transaction wrote, and checking it takes up to TRANSACTION_OBJECTS_MAX lookups. */
#define LISTS_PER_TICK 16
#define LISTS_AFTER_MS 500
/* Surplus tombstones are dropped after this time, so that many deletions share one search. */
#define SWEEP_AFTER_MS 1000

void
records_init(struct records *g, const struct gossip_options *o)
{
    *g = (struct records){ .self = o->self, .clock.last = o->hlc, .boot = o->boot };
    g->lists_ms = g->sweep_ms = UINT64_MAX;
    g->standalone = o->address.family == 0;
    store_init(&g->store);
    gs_list_init(&g->changed);
    gs_list_init(&g->unsent);
}

void
records_fini(struct records *g)
{
    while (gs_list_pop_front(&g->changed))
        ;
    while (gs_list_pop_front(&g->unsent))
        ;
    store_fini(&g->store);
    notices_fini(&g->notices);
    gs_free(g->members);
}

/* ---- installing a version ---- */

static void
enqueue(struct records *g, struct record *r)
{
    if (!gs_list_linked(&r->changed))
        gs_list_push_back(&g->changed, &r->changed);
}

static void
forget(struct records *g, struct record *r)
{
    gs_pulse_beat();
    gs_list_remove(&r->changed);
    gs_list_remove(&r->unsent);
    gs_list_remove(&r->rumor.link);
    store_remove(&g->store, r);
}

/* Drops the record that lists the objects of a transaction, if later writes have replaced all those
 * objects. Each node finds this out by itself, so there is no tombstone. The record `but` is never
 * dropped, because the caller still uses it. */
static void
drop_list(struct records *g, uint64_t id, const struct record *but)
{
    char text[TRANSACTION_KEY_BYTES + 1];
    struct store_key k = { .class = GOSSIP_OPERATOR, .key = transaction_key(id, text) };
    struct record *r = store_find(&g->store, &k);

    if (!r || r == but || r->current->r.kind != GOSSIP_KIND_TRANSACTION ||
        transaction_is_still_needed(&g->store, id, r))
        return;
    forget(g, r);
}

/* Each transaction has a list, a record that names the objects that it wrote. The list is obsolete
 * once later writes have replaced all those objects. After a change, this checks all lists, a few
 * per tick, and drops the obsolete ones. It has to search the store, because this node may have
 * received only the later versions of the objects. In that case no record that it has seen refers
 * to the list. */
static void
drop_lists(struct records *g, uint64_t now_ms)
{
    size_t left = LISTS_PER_TICK;

    g->lists_at = GS_MIN(g->lists_at, g->store.count);
    while (g->lists_at > 0 && left > 0) {
        const struct gossip_record *r = &g->store.items[--g->lists_at]->current->r;
        uint64_t id;

        if (r->class != GOSSIP_OPERATOR || r->kind != GOSSIP_KIND_TRANSACTION)
            continue;
        left--;
        if (transaction_key_parse(r->key, &id) == GS_E_OK)
            drop_list(g, id, NULL);
    }
    g->lists_ms = g->lists_at > 0 ? now_ms + 1 : UINT64_MAX;
}

static void
drop_lists_later(struct records *g, uint64_t now_ms)
{
    g->lists_at = g->store.count;
    if (g->lists_ms == UINT64_MAX)
        g->lists_ms = now_ms + LISTS_AFTER_MS;
}

static void
sweep(struct records *g, uint64_t now_ms)
{
    size_t gone = g->is_catching_up ? 0 : store_sweep(&g->store, now_ms);

    g->dropped += gone;
    g->sweep_ms = store_over_quota(&g->store) ? now_ms + SWEEP_AFTER_MS : UINT64_MAX;
    if (gone > 0)
        drop_lists_later(g, now_ms);
}

void
records_raise_floor(struct records *g, uint64_t now_ms, uint64_t floor_hlc)
{
    if (floor_hlc <= g->store.floor_hlc)
        return;
    g->store.floor_hlc = floor_hlc;
    drop_lists_later(g, now_ms);
}

void
records_doubt(struct records *g, struct record *r)
{
    store_leave_digests(&g->store, r);
    gs_list_remove(&r->unsent);
    gs_list_remove(&r->rumor.link);
    enqueue(g, r);
}

void
records_note_wall(struct records *g, uint64_t now_ms, uint64_t wall_ms)
{
    g->store.wall_ahead_ms = wall_ms > now_ms ? wall_ms - now_ms : 0;
}

/* Is r a tombstone that a node wrote about one of its own records before its latest boot? Such
 * tombstones are not kept, because they are not needed. If some node still has the deleted record,
 * it will send that record to the owner, which then deletes it again. */
static bool
is_of_former_boot(const struct records *g, const struct gossip_record *r)
{
    struct store_key k = { .class = GOSSIP_OWNER,
                           .owner = &r->version.writer,
                           .key = GS_SLICE("node") };
    const struct record *node;

    if (r->class != GOSSIP_OWNER || !r->tombstone)
        return false;
    node = store_find(&g->store, &k);
    return node && r->version.generation < node->current->r.version.generation;
}

/* Replaces a live record with a tombstone, whose event reports the deletion. This node has missed
 * the real one, or the owner has replaced that with its list before it was sent. */
static void
delete_unlisted(struct records *g, uint64_t now_ms, struct record *r, const struct gs_version *list)
{
    struct wire_record w = { .r = { .class = GOSSIP_OWNER,
                                    .kind = r->current->r.kind,
                                    .tombstone = true,
                                    .key = r->current->r.key,
                                    .version = *list } };
    struct version *v;

    GS_ASSERT(version_make(&w, &v) == GS_E_OK);
    GS_ASSERT(store_merge(&g->store, v, RECORD_FROM_HERE, now_ms, &r).outcome == GOSSIP_NEWS);
    enqueue(g, r);
}

/* Call this when a node has a new boot or a new key list. It removes the tombstones of the node's
 * former boots, and the records that the list makes obsolete. A tombstone whose event is not
 * delivered yet is only taken out of the digests, and is removed later. */
static void
drop_obsolete(struct records *g, uint64_t now_ms, const struct gs_id *owner)
{
    const struct gossip_record *list = key_list_find(&g->store, owner);
    size_t start = store_start_of(&g->store, owner);

    for (size_t at = store_end_of(&g->store, owner); at-- > start;) {
        struct record *r = g->store.items[at];
        bool is_unlisted = list && key_list_excludes(list, &r->current->r, r->key_hash);

        if (!is_unlisted && !is_of_former_boot(g, &r->current->r))
            continue;
        if (is_unlisted && !r->current->r.tombstone)
            delete_unlisted(g, now_ms, r, &list->version);
        store_leave_digests(&g->store, r);
        if (gs_list_linked(&r->changed))
            g->has_old_tombstones = true;
        else
            forget(g, r);
    }
}

static void
drop_old_tombstones(struct records *g)
{
    g->has_old_tombstones = false;
    for (size_t i = g->store.count; i-- > 0;) {
        struct record *r = g->store.items[i];

        if (r->in_digests || r->current->r.class != GOSSIP_OWNER)
            continue;
        if (gs_list_linked(&r->changed))
            g->has_old_tombstones = true;
        else
            forget(g, r);
    }
}

struct record_merged
records_install(struct records *g, uint64_t now_ms, struct version *v, enum record_origin origin,
                const struct gs_id *sender, struct record **out)
{
    struct store_key k = store_key_of(&v->r);
    const struct record *before = store_find(&g->store, &k);
    uint64_t former_transaction = before ? before->current->r.transaction : 0;
    struct record *r;
    struct record_merged m = store_merge(&g->store, v, origin, now_ms, &r);

    if (m.lost.generation != 0 && origin != RECORD_FROM_DISK) {
        g->conflicts++;
        notices_put(&g->notices, GOSSIP_EVENT_CONFLICT, r->current->r.key, &m.lost, sender, 0);
    }
    if (out)
        *out = r;
    if (m.outcome == GOSSIP_STALE)
        return m;
    /* Queue the record for sending even if the new version has lost against a concurrent edit (a
     * conflict), so that every node can show what happened to that edit. */
    if (origin != RECORD_FROM_DISK && !g->standalone && !record_is_doubtful(r) &&
        !gs_list_linked(&r->unsent))
        gs_list_push_back(&g->unsent, &r->unsent);
    if (m.outcome != GOSSIP_NEWS)
        return m;
    enqueue(g, r);
    if (k.class == GOSSIP_OWNER && (v->r.kind == GOSSIP_KIND_NODE || key_list_is(&v->r)))
        drop_obsolete(g, now_ms, k.owner);
    if (former_transaction != 0)
        drop_list(g, former_transaction, r);
    if (r->current->r.class == GOSSIP_OPERATOR)
        drop_lists_later(g, now_ms);
    if (store_over_quota(&g->store) && g->sweep_ms == UINT64_MAX)
        g->sweep_ms = now_ms + SWEEP_AFTER_MS;
    return m;
}

/* ---- merging and restoring ---- */

/* The floor is the time of the newest tombstone that was dropped. Does v belong to an object that
 * this node lacks or doubts, and is v no newer than the floor? Then the object's tombstone may have
 * been dropped too, so accepting v could restore a deleted object. */
static bool
is_below_floor(const struct records *g, const struct version *v, const struct record *r)
{
    bool has_floor = !g->filling && g->store.floor_hlc > 0;
    bool is_object = v->r.class == GOSSIP_OPERATOR && !v->r.tombstone;

    return has_floor && is_object && (!r || record_is_doubtful(r)) &&
           v->r.version.hlc <= g->store.floor_hlc;
}

/* Is v a tombstone that deletes nothing here, and that this node would drop at once? If it were
 * news each time, nodes would pass it around without end. */
static bool
is_surplus(const struct records *g, const struct version *v, const struct record *r)
{
    bool deletes_nothing = !r && v->r.class == GOSSIP_OPERATOR && v->r.tombstone;

    return deletes_nothing && !g->is_catching_up && store_is_surplus(&g->store, &v->r);
}

static void
observe_clock(struct records *g, uint64_t wall_ms, const struct version *v,
              const struct gs_id *sender)
{
    uint64_t ahead_ms;

    if (v->r.class != GOSSIP_OPERATOR)
        return;
    ahead_ms = hlc_observe(&g->clock, v->r.version.hlc, wall_ms);
    if (ahead_ms == 0)
        return;
    g->clock_ahead++;
    notices_put(&g->notices, GOSSIP_EVENT_CLOCK_AHEAD, v->r.key, &v->r.version, sender, ahead_ms);
}

/* Is v the list of a transaction's objects, and is that list obsolete or invalid? Such a list is
 * not stored. */
static bool
is_obsolete_list(const struct records *g, const struct version *v)
{
    return v->r.class == GOSSIP_OPERATOR && v->r.kind == GOSSIP_KIND_TRANSACTION &&
           !transaction_is_needed(&g->store, v->r.value);
}

/* Takes ownership of v. */
static enum gossip_merged
merge_version(struct records *g, uint64_t now_ms, uint64_t wall_ms, struct version *v,
              const struct gs_id *sender, struct record **out)
{
    struct store_key k = store_key_of(&v->r);
    const struct record *r = store_find(&g->store, &k);
    enum gossip_merged outcome = GOSSIP_STALE;

    gs_pulse_beat();
    if (v->r.version.generation > records_ceiling(wall_ms)) {
        g->refused++;
        notices_put(&g->notices, GOSSIP_EVENT_REFUSED, v->r.key, &v->r.version, sender, 0);
        version_free(v);
        return GOSSIP_REFUSED;
    }
    if (is_below_floor(g, v, r)) {
        g->below_floor++;
        notices_put(&g->notices, GOSSIP_EVENT_BELOW_FLOOR, v->r.key, &v->r.version, sender, 0);
        version_free(v);
    } else if (is_surplus(g, v, r) || is_obsolete_list(g, v) || is_of_former_boot(g, &v->r) ||
               key_list_is_obsolete(&g->store, &v->r)) {
        version_free(v);
    } else {
        observe_clock(g, wall_ms, v, sender);
        outcome = records_install(g, now_ms, v, RECORD_FROM_PEER, sender, out).outcome;
    }
    g->news += outcome == GOSSIP_NEWS;
    g->stale += outcome == GOSSIP_STALE;
    return outcome;
}

gs_err
records_merge(struct records *g, uint64_t now_ms, uint64_t wall_ms, const struct gs_id *sender,
              struct gs_slice bytes, enum gossip_merged *out, struct record **record,
              struct gs_why *why)
{
    struct store_key k;
    struct version *v;
    gs_err e = version_read(bytes, &v);

    *record = NULL;
    if (e != GS_E_OK) {
        g->malformed++;
        return gs_refuse(why, e, "malformed record of %zu bytes", bytes.len);
    }
    k = store_key_of(&v->r);
    if (!store_make_room(&g->store, k.class, store_room_of(&v->r), !store_find(&g->store, &k),
                         version_bytes(v)) &&
        !(key_list_is(&v->r) && key_list_frees(&g->store, &v->r) >= bytes.len)) {
        g->refused++;
        e = gs_refuse(why, GS_E_LIMIT, "there is no room for %.*s", GS_SLICE_FMT(v->r.key));
        version_free(v);
        return e;
    }
    records_note_wall(g, now_ms, wall_ms);
    *out = merge_version(g, now_ms, wall_ms, v, sender, record);
    return GS_E_OK;
}

bool
records_find(const struct records *g, enum gossip_class class, const struct gs_id *owner,
             struct gs_slice key, struct gossip_record *out)
{
    struct store_key k = { .class = class, .owner = owner, .key = key };
    const struct record *r = store_find(&g->store, &k);

    if (r)
        *out = r->current->r;
    return r != NULL;
}

bool
records_is_own(const struct records *g, const struct gossip_record *r)
{
    return r->class == GOSSIP_OWNER && gs_id_eq(&r->version.writer, &g->self);
}

/* The state file has a record about this node, for example because it was copied from another
 * machine. The record is not restored, but this node must continue with a higher boot than the
 * record has. */
static void
restore_own(struct records *g, uint64_t now_ms, struct version *v)
{
    uint64_t boot = v->r.version.generation;

    if (boot >= g->boot && boot < BOOT_MAX)
        records_reboot(g, now_ms, boot);
    version_free(v);
}

gs_err
records_restore(struct records *g, uint64_t now_ms, uint64_t wall_ms, struct gs_slice bytes,
                struct record **out, struct gs_why *why)
{
    struct version *v;
    gs_err e = version_read(bytes, &v);

    *out = NULL;
    if (e != GS_E_OK)
        return gs_refuse(why, e, "malformed record of %zu bytes", bytes.len);
    /* Like a peer, a state file must not bring in a generation that is out of range. This check
     * uses a fixed limit. It cannot use records_ceiling(), which depends on the wall clock, because
     * that clock may not be set yet. */
    if (v->r.version.generation > 2 * GENERATION_AHEAD) {
        e = gs_refuse(why, GS_E_MALFORMED, "the generation of a record is out of range");
        version_free(v);
        return e;
    }
    if (records_is_own(g, &v->r)) {
        restore_own(g, now_ms, v);
        return GS_E_OK;
    }
    if (key_list_is_obsolete(&g->store, &v->r)) { /* it was saved before its event was delivered */
        version_free(v);
        return GS_E_OK;
    }
    /* If this node wrote the version, its clock continues from there, however far ahead that is.
     * The clocks of other writers may have been wrong, so observe_clock() limits their effect. */
    if (gs_id_eq(&v->r.version.writer, &g->self) && v->r.version.hlc <= OWN_HLC_MAX) {
        g->clock.last = GS_MAX(g->clock.last, v->r.version.hlc);
    } else {
        observe_clock(g, wall_ms, v, NULL);
    }
    (void)records_install(g, now_ms, v, RECORD_FROM_DISK, NULL, out);
    return GS_E_OK;
}

/* ---- time ---- */

void
records_tick(struct records *g, uint64_t now_ms)
{
    if (now_ms >= g->sweep_ms)
        sweep(g, now_ms);
    if (now_ms >= g->lists_ms)
        drop_lists(g, now_ms);
    if (g->has_old_tombstones)
        drop_old_tombstones(g);
}

uint64_t
records_deadline_ms(const struct records *g)
{
    return GS_MIN(g->lists_ms, g->sweep_ms);
}

/* ---- events ---- */

static bool
transaction_event(struct records *g, const struct record *r, struct gossip_event *out)
{
    struct gossip_transaction *t = &out->transaction;

    if (!g->members)
        g->members = gs_calloc(TRANSACTION_OBJECTS_MAX, sizeof(*g->members));
    if (transaction_key_parse(r->current->r.key, &t->id) != GS_E_OK ||
        wire_read_members(r->current->r.value, g->members, TRANSACTION_OBJECTS_MAX, &t->count) !=
            GS_E_OK)
        /* A peer has sent an invalid list, so there is no event. The records of the transaction are
         * not affected, because each is stored by itself. */
        return false;
    out->type = GOSSIP_EVENT_TRANSACTION;
    t->members = g->members;
    return true;
}

bool
records_next_event(struct records *g, struct gossip_event *out)
{
    struct gs_list *link;

    while ((link = gs_list_pop_front(&g->changed))) {
        const struct record *r = GS_LIST_ENTRY(link, struct record, changed);

        GS_ASSERT(r->current);
        *out = (struct gossip_event){ .type = GOSSIP_EVENT_RECORD,
                                      .record = r->current->r,
                                      .is_doubtful = record_is_doubtful(r) };
        if (out->record.kind >= GOSSIP_KIND_USER && !key_list_is(&out->record))
            return true;
        if (out->record.kind == GOSSIP_KIND_TRANSACTION && out->record.class == GOSSIP_OPERATOR &&
            transaction_event(g, r, out))
            return true;
    }
    return notices_next(&g->notices, out);
}

struct record *
records_next_unsent(struct records *g)
{
    struct gs_list *link = gs_list_pop_front(&g->unsent);

    return link ? GS_LIST_ENTRY(link, struct record, unsent) : NULL;
}

bool
records_has_event(const struct records *g)
{
    return !gs_list_empty(&g->changed) || g->notices.count > 0 || g->notices.reports_due != 0;
}

/* ---- reading ---- */

void
records_counters(const struct records *g, struct gossip_counters *out)
{
    out->news = g->news;
    out->stale = g->stale;
    out->conflicts = g->conflicts;
    out->refused += g->refused;
    out->malformed = g->malformed;
    out->below_floor = g->below_floor;
    out->notices_dropped = g->notices.dropped;
    out->tombstones_dropped = g->dropped;
    out->clock_ahead = g->clock_ahead;
    out->tombstones =
        g->store.use[GOSSIP_OPERATOR].tombstones + g->store.use[GOSSIP_OWNER].tombstones;
    out->records = g->store.count - out->tombstones;
    out->bytes = g->store.use[GOSSIP_OPERATOR].bytes + g->store.use[GOSSIP_OWNER].bytes;
}

void
records_forget(struct records *g, const struct gs_id *owner)
{
    size_t start = store_start_of(&g->store, owner);

    for (size_t at = store_end_of(&g->store, owner); at-- > start;)
        forget(g, g->store.items[at]);
}

void
records_check(const struct records *g)
{
    size_t linked = 0, waiting = 0;

    store_check(&g->store);
    for (size_t i = 0; i < g->store.count; i++)
        linked += gs_list_linked(&g->store.items[i]->changed);
    GS_LIST_EACH(at, &g->changed)
        waiting++;
    GS_ASSERT(linked == waiting);
    GS_ASSERT(g->notices.count <= GOSSIP_NOTICES_MAX);
}
