/* invites.c - admits limited nodes. Start reading at invites_admit_node(). Each node counts the
 * members of an invite by itself, so nodes may admit different ones if there are too many. */
#include "gossip/roles/invites.h"

#include "gossip/core.h"

#define DENIED_EVERY_MS 1000

const char *
gossip_denial_name(enum gossip_denial d)
{
    static const char *const names[GOSSIP_DENIALS] = { "policy", "record", "grant", "nodes",
                                                       "expired" };

    GS_ASSERT(d < GOSSIP_DENIALS);
    return names[d];
}

void
invites_deny(struct gossip *g, uint64_t now_ms, enum gossip_denial denial, struct gs_id sender,
             struct gs_slice key)
{
    g->n.denied[denial]++;
    if (rate_allows(&g->invites.quiet_ms[denial], now_ms, DENIED_EVERY_MS, 1))
        notices_deny(&g->records.notices, denial, key, &sender);
}

/* ---- expiry ---- */

void
gossip_set_invites(struct gossip *g, const struct invite_rules *rules)
{
    invite_rules_copy(&g->invites.rules, rules);
}

/* A member that shows other terms than it has, for example to add a service, is judged like a new
 * node. So is one whose last grant is from a key that is no longer accepted, because a ban may have
 * left it out. If it is still a member, it gets a renewed grant, which needs no invite. */
bool
invites_refuse_new(struct gossip *g, uint64_t now_ms, const struct gs_id *id,
                   const struct grant *grant)
{
    const struct member *m = members_find(&g->members, id);
    struct gs_digest terms = crypto_digest(grant->terms.text);
    struct gs_digest held = crypto_digest(m ? m->terms.text : GS_SLICE(""));
    bool is_member = m && senders_accept_key(g, m->grant_key);
    bool is_newest = grant->key == (g->invites.rules.newest_key ?: grant->key);
    enum invite_verdict verdict = invite_rules_judge(&g->invites.rules, id, grant->invite_key,
                                                     &terms, is_member ? &held : NULL, is_newest);

    if (!terms_are_limited(&grant->terms))
        return false;
    /* While this node accepts no policy (holds_policy), it may have missed that a node was banned,
     * so its rules for invites may be out of date. It therefore refuses new limited nodes, which
     * will try again later. */
    if (g->revocation.holds_policy && !gs_digest_eq(&held, &terms))
        return true;
    if (verdict == INVITE_WAITS && g->invites.alone_ms == 0) {
        g->invites.has_deferred = true; /* the refused machine will try again later */
        return true;
    }
    if (verdict != INVITE_REFUSES)
        return verdict == INVITE_STALE;
    invites_deny(g, now_ms, GOSSIP_DENIAL_EXPIRED, *id, grant->terms.name);
    return true;
}

/* Suppose that the only full node was rebuilt with an empty disk. At first it refuses limited nodes
 * whose invites it does not know, because another full node might still send it the table of
 * invites. But only those limited nodes can report that the mesh has policy, and without that
 * report the node would create an empty mesh. So when the node stops waiting for other full nodes,
 * it begins to admit nodes with unknown invites. It also stays not ready for CREATE_WAIT_MS, so
 * that the limited nodes can contact it once more. */
bool
invites_delay_opening(struct gossip *g, uint64_t now_ms)
{
    if (g->invites.has_deferred && g->invites.alone_ms == 0)
        g->invites.alone_ms = now_ms + CREATE_WAIT_MS;
    return now_ms < g->invites.alone_ms;
}

/* ---- places ---- */

static const struct member_hot *
older(const struct member_hot *a, const struct member_hot *b)
{
    return !a || b->since_ms < a->since_ms ? b : a;
}

/* Has the invite with these terms reached the number of nodes that it allows? This node counts too,
 * if it joined with that invite. The member `mover` does not, because it wants to change to these
 * terms; it may be NULL.
 *
 * Several invites can have one name, for example one for 3 nodes and a later one for 10. Together
 * they then allow 10 nodes, of which at most 3 may use the smaller invite.
 *
 * *oldest is set to a member whose eviction would make room, or to NULL. Of such members, it is the
 * one that has been dead or gone the longest. */
static bool
are_places_taken(const struct gossip *g, const struct terms *t, const struct member *mover,
                 struct member **oldest)
{
    size_t count = gs_slice_eq(g->senders.terms.name, t->name);
    size_t most =
        count > 0 && g->senders.terms.nodes > t->nodes ? g->senders.terms.nodes : t->nodes;
    size_t as_small = count > 0 && g->senders.terms.nodes <= t->nodes;
    const struct member_hot *gone = NULL, *small_gone = NULL;
    const struct share *of = shares_find(&g->members.shares, t->name);

    *oldest = NULL;
    /* If the invite has fewer members than it allows, there is room. Testing that first saves a
     * pass over the table for each new node when many nodes join with one invite. */
    if (count + (of ? of->members : 0) < t->nodes)
        return false;
    GS_VEC_EACH(const struct member_hot, h, &g->members) {
        if (!h->limited || h->cold->share != of || h->cold->removing || h->cold == mover)
            continue;
        count++;
        as_small += h->cold->terms.nodes <= t->nodes;
        if (h->state != GOSSIP_DEAD && h->state != GOSSIP_LEFT) {
            most = h->cold->terms.nodes > most ? h->cold->terms.nodes : most;
            continue;
        }
        gone = older(gone, h);
        if (h->cold->terms.nodes <= t->nodes)
            small_gone = older(small_gone, h);
    }
    if (as_small >= t->nodes)
        gone = small_gone;
    *oldest = gone ? gone->cold : NULL;
    return count >= most || as_small >= t->nodes;
}

bool
invites_are_full(const struct gossip *g, const struct terms *t)
{
    struct member *gone;

    return are_places_taken(g, t, NULL, &gone) && !gone;
}

static bool
take_place(struct gossip *g, uint64_t now_ms, const struct gs_id *id, const struct terms *t)
{
    struct member *gone;

    while (are_places_taken(g, t, members_find(&g->members, id), &gone)) {
        if (!gone) {
            invites_deny(g, now_ms, GOSSIP_DENIAL_NODES, *id, t->name);
            return false;
        }
        if (!share_allows(gone->share, now_ms, SHARE_REPLACES))
            return false;
        member_evict(g, now_ms, gone);
    }
    return true;
}

/* ---- records ---- */

static bool
has_other_records(const struct store *s, const struct gs_id *owner, const struct terms *t)
{
    for (size_t at = store_end_of(s, owner); at-- > 0;) {
        const struct gossip_record *r = &s->items[at]->current->r;

        if (r->class != GOSSIP_OWNER || !gs_id_eq(&r->version.writer, owner))
            break;
        if (!r->tombstone && !terms_allow_record(t, r->key))
            return true;
    }
    return false;
}

/* A place of a large invite does not count for a smaller one of the same name. */
static bool
keeps_place(const struct member *m, const struct terms *t)
{
    return !m->removing && gs_slice_eq(m->terms.name, t->name) && m->terms.nodes <= t->nodes;
}

/* May this node record of a limited node be merged? A member's new terms may no longer allow some
 * of the records that it has published. The member is then removed with all its records, and joins
 * again under the new terms. */
bool
invites_admit_node(struct gossip *g, uint64_t now_ms, const struct gossip_record *r,
                   const struct wire_node *n, const struct terms *t)
{
    const struct gs_id *id = &r->version.writer;
    struct member *m = members_find(&g->members, id);
    char name[TERMS_NODE_TEXT];

    if (!member_key_matches(n, id) ||
        !gs_slice_eq(n->name, gs_slice_str(terms_node_name(t, id, name)))) {
        invites_deny(g, now_ms, GOSSIP_DENIAL_GRANT, *id, t->name);
        return false;
    }
    if (m && m->record && gs_version_cmp(&r->version, &m->record->r.version) < 0)
        return true; /* an older record changes nothing */
    if (m && has_other_records(&g->records.store, id, t)) {
        member_evict(g, now_ms, m);
        return false;
    }
    return (m && keeps_place(m, t)) || take_place(g, now_ms, id, t);
}

bool
invites_admit_record(struct gossip *g, uint64_t now_ms, const struct gossip_record *r)
{
    const struct member *m = members_find(&g->members, &r->version.writer);

    if (!m || !terms_are_limited(&m->terms) || terms_allow_record(&m->terms, r->key))
        return true;
    if (!r->tombstone)
        invites_deny(g, now_ms, GOSSIP_DENIAL_RECORD, m->id, r->key);
    return false;
}
