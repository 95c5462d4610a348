/* merge.c - decides whether a record from another node enters the store. Start reading at
 * gossip_merge_record(), whose caller has already decided to trust the sender for this record. The
 * record must be well-formed, its owner must be admitted as a member, and it must fit the rate
 * limits and quotas. Then records_merge() stores it. */
#include "gossip/core.h"

/* Validates a record that a node has written about itself. The key "node" is reserved for its one
 * record of kind NODE, which is never deleted. For that record, the decoded value goes to *n and
 * the grant to *grant. */
static bool
is_valid_owned(const struct gossip_record *r, size_t bytes, uint64_t wall_ms, struct wire_node *n,
               struct grant *grant)
{
    bool is_node = gs_slice_eq(r->key, GS_SLICE("node"));

    if (r->version.generation > records_ceiling(wall_ms))
        return false;
    if (!is_node)
        return r->kind >= GOSSIP_KIND_USER && (!key_list_is(r) || key_list_is_valid(r->value));
    if (r->kind != GOSSIP_KIND_NODE || r->tombstone || wire_read_node(r->value, n) != GS_E_OK)
        return false;
    if (n->grant.len > 0 && !grant_read(n->grant, grant))
        return false;
    return bytes <= NODE_RECORD_BYTES_MAX + grant->terms.text.len;
}

/* Checks a record against the invite of the node that owns it, if that node has one. This node may
 * have to refuse a limited node that a full node has admitted, for example because it counts too
 * many nodes with that invite. It then does not store that node's node record, which contains the
 * terms of the invite. Without the terms, the node's other records cannot be checked. So this
 * function notes the id as refused, and ignores those other records. */
static bool
admit_limited(struct gossip *g, uint64_t now_ms, const struct source *from,
              const struct gossip_record *r, const struct wire_node *n, const struct terms *terms)
{
    const struct gs_id *id = &r->version.writer;
    uint64_t *refusal = invites_refusal_of(g, id);
    struct member *m = members_find(&g->members, id);

    if (!terms_are_limited(terms) && r->kind == GOSSIP_KIND_NODE && *refusal == short_id(id))
        *refusal = 0; /* the node has become a full one */
    if (!terms_are_limited(terms))
        return *refusal != short_id(id) && invites_admit_record(g, now_ms, r);
    if (invites_admit_node(g, now_ms, r, n, terms)) {
        *refusal = *refusal == short_id(id) ? 0 : *refusal;
        return true;
    }
    if (m && !m->record && !m->removing)
        member_evict(g, now_ms, m);
    if (from->role == ROLE_FULL && !(m && m->record))
        *refusal = short_id(id);
    return false;
}

/* May this record about a node be stored? If its owner is not a member yet, this tries to add it.
 * Every such record must belong to a member, so that it is removed together with that member. */
static bool
admit_owner(struct gossip *g, uint64_t now_ms, const struct source *from,
            const struct gossip_record *r, const struct wire_node *n, const struct terms *terms)
{
    const struct gs_version *v = &r->version;
    const struct member *m = members_find(&g->members, &v->writer);

    /* If the sender is not a full node, a node record gets here only if it is the sender's own. So
     * the writer of this record is running, and may become a member again even if it was removed
     * recently. */
    if (from->role != ROLE_FULL && r->kind == GOSSIP_KIND_NODE)
        forgotten_remove(&g->members.forgotten, &v->writer);
    if (forgotten_has(&g->members.forgotten, now_ms, &v->writer, v->generation) ||
        (m && member_is_dismissed(member_hot(&g->members, m)) &&
         v->generation <= member_hot(&g->members, m)->boot))
        return false;
    if (!admit_limited(g, now_ms, from, r, n, terms))
        return false;
    if (m)
        return true;
    if (!admission_make_room(g, now_ms, terms)) {
        g->n.refused++;
        return false;
    }
    if (member_key_matches(n, &v->writer))
        admission_evict_impostor(g, now_ms, &v->writer);
    return admission_add(g, now_ms, terms_are_limited(terms) ? NULL : from, &v->writer) != NULL;
}

/* Limits how often the nodes of one invite may change their records. Each change becomes an event
 * for the control thread, and a flood of them would delay the events about policy. A record that is
 * already stored costs nothing. */
static bool
is_within_rate(struct gossip *g, uint64_t now_ms, const struct source *from,
               const struct member *sender, const struct gossip_record *r, struct gs_slice bytes)
{
    struct gossip_record known;
    bool is_stored;

    if (from->role != ROLE_LIMITED || from->is_donor)
        return true;
    is_stored = records_find(&g->records, r->class, &r->version.writer, r->key, &known) &&
                gs_slice_eq(known.bytes, bytes);
    if (is_stored || (sender && share_allows(sender->share, now_ms, SHARE_NEWS)))
        return true;
    g->n.hints_dropped++;
    return false;
}

bool
gossip_merge_record(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, const struct source *from,
                    struct gs_slice bytes)
{
    const struct member *m = members_find_short_id(&g->members, from->sender);
    struct gs_id sender = m ? m->id : (struct gs_id){ { 0 } };
    struct wire_node n = { .public_key = NULL };
    struct grant grant = { 0 };
    enum gossip_merged outcome;
    struct wire_record w;
    struct record *r;
    gs_err e;
    struct gs_why why;

    if (wire_read_record(bytes, &w) != GS_E_OK ||
        (w.r.class == GOSSIP_OWNER && !is_valid_owned(&w.r, bytes.len, wall_ms, &n, &grant))) {
        g->records.malformed++;
        return false;
    }
    if (records_is_own(&g->records, &w.r)) {
        self_merge(g, now_ms, from, &w, bytes);
        return true;
    }
    if (!is_within_rate(g, now_ms, from, m, &w.r, bytes))
        return false;
    if (w.r.class == GOSSIP_OWNER && !admit_owner(g, now_ms, from, &w.r, &n, &grant.terms))
        return false;
    if (!quota_admits(g, now_ms, from, &w.r, bytes)) {
        g->n.refused++;
        if (!w.r.tombstone)
            g->n.no_room_ms = now_ms;
        return false;
    }
    e = records_merge(&g->records, now_ms, wall_ms, &sender, bytes, &outcome, &r, &why);
    if (e == GS_E_LIMIT)
        g->n.no_room_ms = now_ms;
    if (e != GS_E_OK)
        return false; /* records_merge() has counted the error */
    if (outcome == GOSSIP_STALE && r)
        rumor_heard(&r->rumor);
    if (outcome == GOSSIP_NEWS && w.r.class == GOSSIP_OWNER && w.r.kind == GOSSIP_KIND_NODE)
        member_on_record(g, now_ms, r);
    if (outcome == GOSSIP_NEWS && w.r.class == GOSSIP_OWNER)
        quota_count(g, &w.r.version.writer);
    return true;
}
