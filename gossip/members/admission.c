/* admission.c - limits the rate of new members. Start reading at admission_add().
 *
 * Each source address has an account with ADMIT_BURST tokens, and pays one token for each new
 * member that it introduces. The token is refunded when that member responds to this node, so real
 * nodes can join at any rate. When an account runs low, the members that it has paid for are
 * audited: they are pinged, get no rumors until they respond, and are suspected if they do not. So
 * an attacker can invent only a few members, and those do not slow down probing. */
#include "gossip/members/admission.h"

#include "gossip/core.h"

#define AUDIT_FROM (ADMIT_BURST / 2)
#define AUDIT_PINGS 8
#define AUDIT_EVERY_MS 500
/* Once the table has this many members, a limited member is evicted for each new member. The number
 * is below MEMBERS_MAX, because an evicted member stays in the table until the event about its
 * removal is delivered. */
#define CROWDED (MEMBERS_MAX - 256)

static uint64_t
owed_ms(const struct admission *a, size_t account, uint64_t now_ms)
{
    return a->full_ms[account] > now_ms ? a->full_ms[account] - now_ms : 0;
}

/* Takes a token for a new member from the account of the sender's address. Returns the index of
 * that account plus 1, or 0 if it has no token left. */
static uint8_t
charge(struct gossip *g, uint64_t now_ms, const struct source *from, const struct gs_id *id)
{
    struct admission *a = &g->admission;
    size_t account =
        gs_hash(from->address.ip, sizeof(from->address.ip), g->hash_key) % ADMISSION_HOSTS +
        (from->sender == short_id(id) ? ADMISSION_HOSTS : 0);
    uint64_t owed = owed_ms(a, account, now_ms) + ADMIT_EVERY_MS;

    if (owed > ADMIT_BURST * ADMIT_EVERY_MS)
        return 0;
    a->full_ms[account] = now_ms + owed;
    if (owed > AUDIT_FROM * ADMIT_EVERY_MS && a->audit_ms == UINT64_MAX)
        a->audit_ms = now_ms;
    return (uint8_t)(account + 1);
}

/* Can the table take this id? Packets name their sender only by its short id, so no two nodes may
 * have the same one. */
static bool
has_room(const struct gossip *g, const struct gs_id *id)
{
    uint64_t prefix = gs_get_be((const char *)id->bytes, 8);

    return g->members.count < MEMBERS_MAX && prefix != 0 && prefix != short_id(&g->self) &&
           !members_find_short_id(&g->members, prefix);
}

/* Evicts a member of the invite, if possible a dead one. */
static void
evict_one(struct gossip *g, uint64_t now_ms, const struct share *of)
{
    struct member *victim = NULL;

    for (size_t i = 0; i < g->members.count; i++) {
        struct member *m = g->members.items[i].cold;

        if (m->share == of && !m->removing && (!victim || !member_is_live(&g->members, m)))
            victim = m;
    }
    if (victim)
        member_evict(g, now_ms, victim);
}

bool
admission_make_room(struct gossip *g, uint64_t now_ms, const struct terms *t)
{
    const struct shares *all = &g->members.shares;
    const struct share *largest, *own;

    if (g->members.count < CROWDED || !(largest = shares_largest(all)))
        return true;
    own = terms_are_limited(t) ? shares_find(all, t->name) : NULL;
    if (terms_are_limited(t) && (own ? own->members : 0) + 1 >= largest->members)
        return false;
    evict_one(g, now_ms, largest);
    return !terms_are_limited(t) || g->members.count < (CROWDED + MEMBERS_MAX) / 2;
}

struct member *
admission_add(struct gossip *g, uint64_t now_ms, const struct source *from, const struct gs_id *id)
{
    bool exempt = !from || source_is_initial(g, from);
    uint8_t account = 0;
    struct member *m;

    if (!has_room(g, id) || (!exempt && !(account = charge(g, now_ms, from, id)))) {
        g->n.refused++;
        return NULL;
    }
    m = members_add(g, now_ms, id);
    m->account = account;
    return m;
}

void
admission_evict_impostor(struct gossip *g, uint64_t now_ms, const struct gs_id *id)
{
    struct member *m = members_find_short_id(&g->members, short_id(id));

    if (m && !m->public_key)
        member_evict(g, now_ms, m);
}

void
admission_refund(struct gossip *g, struct member *m)
{
    uint64_t *full_ms = g->admission.full_ms;

    if (m->account != 0 && full_ms[m->account - 1] >= ADMIT_EVERY_MS)
        full_ms[m->account - 1] -= ADMIT_EVERY_MS;
    m->account = 0;
    member_hot(&g->members, m)->audits = 0;
}

void
admission_proven(struct gossip *g, struct member *m)
{
    admission_refund(g, m);
    m->proven = true;
}

void
admission_tick(struct gossip *g, uint64_t now_ms)
{
    struct admission *a = &g->admission;

    if (now_ms < a->audit_ms)
        return;
    a->audit_ms = UINT64_MAX;
    GS_VEC_EACH(struct member_hot, h, &g->members) {
        struct member *m = h->cold;

        if (m->account == 0 ||
            (h->audits == 0 && owed_ms(a, m->account - 1u, now_ms) < AUDIT_FROM * ADMIT_EVERY_MS))
            continue;
        a->audit_ms = now_ms + lag_extend(&g->lag, AUDIT_EVERY_MS, 4);
        if (!member_is_live(&g->members, m)) {
            h->audits = 0;
        } else if (h->audits++ < AUDIT_PINGS) {
            probe_now(g, now_ms, m);
        } else {
            m->account = 0;
            member_suspect(g, now_ms, m);
            if (h->state != GOSSIP_SUSPECT) /* the member is restarting, so it was not suspected */
                h->audits = 0;
        }
    }
}
