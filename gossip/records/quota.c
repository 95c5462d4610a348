/* quota.c - keeps one writer from filling the record store. Start reading at quota_admits().
 *
 * One part of the store is shared, and any writer may fill it. A single writer may fill all of it,
 * because all policy may have been written on one node, which may be gone by now. Once the shared
 * part is full, each writer can add only a small quota. These are the limits:
 *
 *   records about one node    OWNER_RECORDS_MAX, OWNER_BYTES_MAX
 *   records of one invite     INVITE_RECORDS_MAX, INVITE_STORED_BYTES
 *   the quota of a writer     WRITER_RECORDS_MAX, WRITER_BYTES_MAX
 *
 * A member gets that quota once it has responded to this node (it is then "proven"). All nodes that
 * joined with one invite get one quota together. Policy and the records of nodes each have a shared
 * part of their own.
 *
 * A full node can write under any member's id. So records that come from the member's own address
 * have a second quota, which such forged records do not use up.
 *
 * A quota for each writer would not protect the store by itself, because an attacker can invent
 * writers. With these rules, members can still publish services after a flood of records, and
 * operators can still add, edit and delete objects. */
#include "gossip/records/quota.h"

#include "gossip/core.h"

#define ENVELOPE_BYTES 1024 /* upper bound for the size of a record without its value */
/* A member that has not responded to this node yet gets a quota that is this many times smaller. */
#define UNPROVEN_DIV 64
#define RECENT_MS (UINT64_C(2) * HLC_AHEAD_MS)

static size_t
shared_bytes(enum gossip_class of)
{
    return (size_t)RECORDS_SHARED_BYTES * (of == GOSSIP_OWNER ? NODE_SHARED_BYTES_FACTOR : 1);
}

/* Is there room for an edit of an existing key? One part of the store is shared, which means that
 * any writer may fill it. Edits of existing keys may go beyond that part by a quarter of
 * RECORDS_SHARED_BYTES. */
static bool
fits_edit(const struct store *s, enum gossip_class class, size_t bytes)
{
    return s->use[class].bytes + bytes <= shared_bytes(class) + RECORDS_SHARED_BYTES / 4;
}

static bool
is_nearly_full(const struct store *s, enum gossip_class class)
{
    return s->use[class].records >= store_scaled(class, RECORDS_MAX / 8 * 7) ||
           !fits_edit(s, class, 1);
}

static bool
fits_shared(struct store *s, enum gossip_class class, size_t records, size_t bytes)
{
    return (records == 0 ||
            s->use[class].records + records <= store_scaled(class, RECORDS_SHARED_MAX)) &&
           store_make_bytes(s, class, shared_bytes(class), bytes);
}

/* Does the shared part of the store, which any writer may fill, have room again? If so, the caller
 * resets the quotas that limit each writer while that part is full. */
static bool
has_recovered(const struct store *s, enum gossip_class class)
{
    return s->use[class].records < store_scaled(class, RECORDS_SHARED_MAX) - WRITER_RECORDS_MAX &&
           s->use[class].bytes < shared_bytes(class) - WRITER_BYTES_MAX;
}

static bool
charge(struct quota_use *use, size_t div, size_t records, size_t bytes)
{
    if (use->records + records > WRITER_RECORDS_MAX / div ||
        use->bytes + bytes > WRITER_BYTES_MAX / div)
        return false;
    use->records += (uint32_t)records;
    use->bytes += (uint32_t)bytes;
    return true;
}

static bool
fits_owner(const struct store *s, const struct gs_id *owner, const struct record *former,
           size_t bytes, size_t bytes_max)
{
    struct store_use use = store_use_of(s, owner);

    return (former || use.records < OWNER_RECORDS_MAX) &&
           use.bytes + bytes <= bytes_max + (former ? former->current->r.bytes.len : 0);
}

void
quota_count(struct gossip *g, const struct gs_id *owner)
{
    struct member *m = members_find(&g->members, owner);
    struct store_use use;

    if (!m || !m->share)
        return;
    use = store_use_of(&g->records.store, owner);
    /* The member's node record (its name and address) does not count toward the invite's limit,
     * because that limit never applies to node records. */
    use.bytes -= m->record->r.bytes.len;
    m->share->stored.records += (uint32_t)use.records - m->stored.records;
    m->share->stored.bytes += (uint32_t)use.bytes - m->stored.bytes;
    m->stored = (struct quota_use){ (uint32_t)use.records, (uint32_t)use.bytes };
}

static bool
fits_invite(const struct share *of, const struct record *former, size_t bytes)
{
    return (former || of->stored.records < INVITE_RECORDS_MAX) &&
           of->stored.bytes + bytes <=
               INVITE_STORED_BYTES + (former ? former->current->r.bytes.len : 0);
}

static bool
needs_no_room(const struct record *former, const struct gossip_record *r, struct gs_slice bytes)
{
    const struct gossip_record *current = former ? &former->current->r : NULL;

    if (!current)
        return false;
    if (r->class == GOSSIP_OWNER)
        return bytes.len <= current->bytes.len || r->kind == GOSSIP_KIND_NODE;
    if (gs_slice_eq(bytes, current->bytes))
        return true;
    return r->tombstone && !current->tombstone && bytes.len <= ENVELOPE_BYTES &&
           gs_version_cmp(&r->version, &current->version) > 0;
}

static bool
is_proven(const struct gossip *g, const struct source *from)
{
    const struct member *m = members_find_short_id(&g->members, from->sender);

    return m && m->proven;
}

/* Returns which of the writer's two quotas pays for the record. direct_quota pays for records that
 * come from the writer's own address, and `quota` for records that other nodes forward. So an
 * attacker who forges records in the writer's name uses up only `quota`. However, the writer itself
 * may forward such a forged record, which then does come from its address. Two rules keep those
 * records from using up direct_quota: policy that was not written recently is charged to `quota`,
 * and direct_quota is reset every RECENT_MS unless the store is nearly full. */
static struct quota_use *
account_of(const struct store *s, uint64_t now_ms, const struct source *from,
           const struct gossip_record *r, struct member *m)
{
    uint64_t wall_ms = now_ms + s->wall_ahead_ms, written_ms = r->version.hlc >> 16;
    bool recent = written_ms + RECENT_MS > wall_ms && written_ms < wall_ms + RECENT_MS;

    if (!gs_addr_eq(&from->address, &m->address) || (r->class == GOSSIP_OPERATOR && !recent))
        return &m->quota;
    if (now_ms >= m->renew_ms && !is_nearly_full(s, r->class)) {
        m->direct_quota = (struct quota_use){ 0 };
        m->renew_ms = now_ms + RECENT_MS;
    }
    return &m->direct_quota;
}

bool
quota_admits(struct gossip *g, uint64_t now_ms, const struct source *from,
             const struct gossip_record *r, struct gs_slice bytes)
{
    struct store *s = &g->records.store;
    struct store_key k = store_key_of(r);
    const struct record *former = store_find(s, &k);
    struct member *m = members_find(&g->members, &r->version.writer);
    struct share *of = m && r->class == GOSSIP_OWNER ? m->share : NULL;

    if (needs_no_room(former, r, bytes) || key_list_is_obsolete(s, r))
        return true;
    /* If tombstones have used up a quota, only a key list can free it again. */
    if (key_list_is(r) &&
        bytes.len <= key_list_frees(s, r) + (former ? former->current->r.bytes.len : 0))
        return true;
    if (r->class == GOSSIP_OWNER && r->kind != GOSSIP_KIND_NODE &&
        !fits_owner(s, k.owner, former, bytes.len,
                    m ? terms_record_bytes(&m->terms) : OWNER_BYTES_MAX))
        return false;
    if (of && r->kind != GOSSIP_KIND_NODE && !fits_invite(of, former, bytes.len))
        return false;
    if (m && has_recovered(s, GOSSIP_OPERATOR) && has_recovered(s, GOSSIP_OWNER))
        *(of ? &of->quota : &m->quota) = m->direct_quota = (struct quota_use){ 0 };
    if (fits_shared(s, r->class, !former, bytes.len) || source_is_initial(g, from))
        return true;
    if (former && is_proven(g, from) && fits_edit(s, r->class, bytes.len))
        return true;
    /* A tombstone for a key that this node does not have deletes nothing. So once the shared part
     * of the store is full, it is refused instead of being charged to its writer's quota. */
    if (!former && r->tombstone && r->class == GOSSIP_OPERATOR)
        return false;
    if (!m || (!is_proven(g, from) && from->sender != short_id(&m->id)))
        return false;
    if (of)
        return !is_nearly_full(s, r->class) && charge(&of->quota, 1, !former, bytes.len);
    if (m->proven)
        return charge(account_of(s, now_ms, from, r, m), 1, !former, bytes.len);
    if (!m->asked && member_is_live(&g->members, m)) {
        m->asked = true;
        probe_now(g, now_ms, m);
    }
    return !is_nearly_full(s, r->class) && charge(&m->quota, UNPROVEN_DIV, !former, bytes.len);
}

/* Checks that the store has room for these local writes of policy. Once the part of the store that
 * all writers share is full, peers accept only a small quota from each writer. This node then uses
 * at most half of its quota for policy, and leaves the rest for the records of its services. */
gs_err
quota_check_put(struct gossip *g, const struct gossip_op *ops, size_t n, struct gs_why *why)
{
    struct store *s = &g->records.store;
    size_t records = 0, bytes = 0;

    for (size_t i = 0; i < n; i++) {
        if (ops[i].remove)
            continue;
        records +=
            !store_find(s, &(struct store_key){ .class = GOSSIP_OPERATOR, .key = ops[i].key });
        bytes += ops[i].value.len + ENVELOPE_BYTES;
    }
    if (has_recovered(s, GOSSIP_OPERATOR))
        g->quota = (struct quota_use){ 0 };
    if (fits_shared(s, GOSSIP_OPERATOR, records, bytes) ||
        (records == 0 && fits_edit(s, GOSSIP_OPERATOR, bytes)) ||
        charge(&g->quota, 2, records, bytes))
        return GS_E_OK;
    return gs_refuse(
        why, GS_E_LIMIT,
        "the record store is full (%zu of %d records, %zu of %u bytes): delete some objects",
        s->use[GOSSIP_OPERATOR].records, RECORDS_SHARED_MAX, s->use[GOSSIP_OPERATOR].bytes,
        RECORDS_SHARED_BYTES);
}

/* Checks that the records about this node stay within their limit of bytes. Their number needs no
 * check, because the configuration limits the number of services, and self.c limits the number of
 * tombstones. */
gs_err
quota_check_own(const struct gossip *g, const struct gossip_op *op, struct gs_why *why)
{
    size_t bytes = store_use_of(&g->records.store, &g->self).bytes;
    size_t most = terms_record_bytes(&g->senders.terms);
    struct gossip_record former;

    if (records_find(&g->records, GOSSIP_OWNER, &g->self, op->key, &former))
        bytes -= former.bytes.len;
    if (bytes + op->value.len + ENVELOPE_BYTES <= most)
        return GS_E_OK;
    return gs_refuse(why, GS_E_LIMIT,
                     "the services of one node may take %zu bytes: use fewer instances or labels",
                     most);
}

/* Only current versions count as used bytes, because former versions are dropped when room is
 * needed. */
void
gossip_fill(const struct gossip *g, struct gossip_fill *out)
{
    const struct store *s = &g->records.store;
    struct store_use own = store_use_of(s, &g->self);

    for (enum gossip_class c = GOSSIP_OPERATOR; c <= GOSSIP_OWNER; c++) {
        out->records[c] =
            (struct gossip_level){ s->use[c].records, store_scaled(c, RECORDS_SHARED_MAX) };
        out->bytes[c] = (struct gossip_level){ 0, shared_bytes(c) };
    }
    for (size_t i = 0; i < s->count; i++)
        out->bytes[s->items[i]->current->r.class].used += s->items[i]->current->r.bytes.len;
    out->own_records = (struct gossip_level){ own.records - own.tombstones, OWNER_RECORDS_MAX };
    out->own_bytes = (struct gossip_level){ own.bytes, terms_record_bytes(&g->senders.terms) };
}
