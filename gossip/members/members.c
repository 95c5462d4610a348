/* members.c - keeps the member table, an array that is sorted by id. It also picks members at
 * random, and computes their digest. It makes no decisions of the protocol: member.c merges claims,
 * and lifetime.c has the timers and the events. */
#include "gossip/members/member.h"

#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>

#include "gossip/core.h"

/* ---- the table ---- */

void
members_init(struct members *t, uint64_t seed)
{
    *t = (struct members){ .incarnation = 1, .reap_ms = UINT64_MAX };
    gs_list_init(&t->suspects);
    gs_list_init(&t->restarts);
    gs_list_init(&t->changed);
    forgotten_init(&t->forgotten, seed);
    shares_init(&t->shares, seed);
}

static void
member_free(struct member *m)
{
    gs_list_remove(&m->suspect);
    gs_list_remove(&m->restart);
    gs_list_remove(&m->changed);
    gs_list_remove(&m->rumor.link);
    gs_free(m->suspicion);
    version_free(m->record);
    gs_free(m);
}

void
members_fini(struct members *t)
{
    for (size_t i = 0; i < t->count; i++)
        member_free(t->items[i].cold);
    gs_free(t->items);
    forgotten_fini(&t->forgotten);
    shares_fini(&t->shares);
    t->items = NULL;
    t->count = 0;
}

/* Index of the first member whose id is not less than `id`. */
static size_t
place(const struct members *t, const struct gs_id *id)
{
    return GS_VEC_LOWER_BOUND(t, h, memcmp(h->cold->id.bytes, id->bytes, GS_ID_BYTES) < 0);
}

struct member *
members_find(const struct members *t, const struct gs_id *id)
{
    size_t at = place(t, id);

    return at < t->count && gs_id_eq(&t->items[at].cold->id, id) ? t->items[at].cold : NULL;
}

struct member *
members_find_short_id(const struct members *t, uint64_t prefix)
{
    struct gs_id first = { { 0 } }; /* the lowest id with this prefix */
    size_t at;

    gs_put_be((char *)first.bytes, prefix, 8);
    at = place(t, &first);
    if (at == t->count || memcmp(t->items[at].cold->id.bytes, first.bytes, sizeof(prefix)) != 0)
        return NULL;
    return t->items[at].cold;
}

static bool
hot_is_live(const struct member_hot *h)
{
    return h->has_record && gossip_is_live(h->state);
}

struct member *
members_at_address(const struct members *t, const struct gs_addr *address)
{
    struct member *limited = NULL;

    GS_VEC_EACH(const struct member_hot, h, t) {
        if (!hot_is_live(h) || !gs_addr_eq(&h->cold->address, address))
            continue;
        if (!h->limited)
            return h->cold;
        limited = limited ? limited : h->cold;
    }
    return limited;
}

bool
member_is_live(const struct members *t, const struct member *m)
{
    return hot_is_live(member_hot(t, m));
}

size_t
members_live(const struct members *t)
{
    return t->by_state[GOSSIP_ALIVE] + t->by_state[GOSSIP_SUSPECT];
}

size_t
members_live_shares(const struct members *t)
{
    return members_live(t) - t->shares.surplus;
}

/* ---- random choices ---- */

void
members_draw(struct members *t, struct gs_rng *rng)
{
    GS_LIST_EACH_ENTRY(struct share, s, &t->shares.all, link) {
        if (s->live <= 1)
            s->skip = 0;
        else if (rng)
            s->skip = gs_rng_below(rng, (uint32_t)s->live);
        else
            s->skip = s->turn++ % s->live;
    }
}

bool
members_is_drawn(const struct member_hot *h)
{
    return hot_is_live(h) && (!h->limited || h->cold->share->is_own || h->cold->share->skip-- == 0);
}

static bool
is_full(const struct member_hot *h)
{
    return hot_is_live(h) && !h->limited;
}

/* Fills `out` with up to `max` random eligible members, by reservoir sampling. The first `taken`
 * items of `out` are filled already. Returns how many items are filled now. */
static size_t
pick_from(struct gossip *g, bool (*is_eligible)(const struct member_hot *h),
          const struct member *other, struct member **out, size_t taken, size_t max)
{
    struct members *t = &g->members;
    size_t seen = 0;

    for (size_t i = 0; i < t->count; i++) {
        struct member *m = t->items[i].cold;
        size_t at = seen;
        bool is_out = !is_eligible(&t->items[i]) || m == other || t->items[i].audits > 0 ||
                      GS_ANY(k, taken, out[k] == m);

        if (is_out)
            continue;
        seen++;
        if (taken + at >= max)
            at = gs_rng_below(&g->rng, (uint32_t)seen);
        if (taken + at < max)
            out[taken + at] = m;
    }
    return taken + seen < max ? taken + seen : max;
}

size_t
members_pick(struct gossip *g, const struct member *other, struct member **out, size_t max)
{
    struct members *t = &g->members;
    size_t count = 0;

    GS_ASSERT(max <= PICK_MAX);
    if (t->shares.surplus > 0) {
        members_draw(t, &g->rng);
        count = pick_from(g, members_is_drawn, other, out, 0, max);
        return count < max ? pick_from(g, hot_is_live, other, out, count, max) : count;
    }
    if (t->count < 8 * max || members_live(t) < t->count / 2)
        return pick_from(g, hot_is_live, other, out, 0, max);
    for (size_t tries = 0; tries < 8 * max && count < max; tries++) {
        struct member *m = t->items[gs_rng_below(&g->rng, (uint32_t)t->count)].cold;
        bool again = m == other || !member_is_live(t, m) || member_hot(t, m)->audits > 0 ||
                     GS_ANY(i, count, out[i] == m);

        if (!again)
            out[count++] = m;
    }
    /* If the random tries found too few live members, scan the whole table. */
    return count < max ? pick_from(g, hot_is_live, other, out, 0, max) : count;
}

size_t
members_pick_fulls(struct gossip *g, const struct member *other, struct member **out, size_t max)
{
    return g->members.limited == 0 ? members_pick(g, other, out, max)
                                   : pick_from(g, is_full, other, out, 0, max);
}

struct member *
members_pick_full(struct gossip *g)
{
    struct member *picked = NULL;
    uint32_t seen = 0;

    GS_VEC_EACH(const struct member_hot, h, &g->members) {
        if (is_full(h) && gs_rng_below(&g->rng, ++seen) == 0)
            picked = h->cold;
    }
    return picked;
}

bool
members_full_at(const struct members *t, const struct gs_addr *address)
{
    GS_VEC_EACH(const struct member_hot, h, t) {
        if (h->has_record && !h->limited && gs_addr_eq(&h->cold->address, address))
            return true;
    }
    return false;
}

/* ---- grants ---- */

static void
set_share(struct gossip *g, struct member *m, const struct terms *terms)
{
    struct shares *all = &g->members.shares;
    int live = member_is_presumed_alive(member_hot(&g->members, m));
    struct share *former = m->share;

    m->share =
        terms_are_limited(terms) ? shares_join(all, terms->name, g->senders.terms.name) : NULL;
    /* Each round of probes includes only one member of an invite, which `turn` selects. Start it at
     * a random value, so that different nodes probe different members. */
    if (m->share && m->share->members == 1 && terms->nodes > 1)
        m->share->turn = (uint32_t)gs_rng_next(&g->rng);
    shares_count_live(all, m->share, live);
    shares_count_live(all, former, -live);
    if (former && former != m->share) {
        former->stored.records -= m->stored.records;
        former->stored.bytes -= m->stored.bytes;
        m->stored = (struct quota_use){ 0 };
    }
    if (former)
        shares_leave(all, former);
}

void
members_set_grant(struct gossip *g, struct member *m, struct gs_slice bytes)
{
    struct members *t = &g->members;
    struct member_hot *h = member_hot(t, m);
    struct grant grant = { 0 };

    if (!grant_read(bytes, &grant))
        bytes = GS_SLICE_NONE;
    if (!gs_slice_eq(bytes, m->grant))
        m->verdict = GRANT_UNCHECKED;
    m->grant = bytes;
    m->terms = grant.terms;
    m->grant_key = grant.key;
    t->limited -= h->limited;
    h->limited = terms_are_limited(&grant.terms);
    t->limited += h->limited;
    set_share(g, m, &grant.terms);
}

/* ---- coming and going ---- */

static void
renumber(struct members *t, size_t from)
{
    for (size_t i = from; i < t->count; i++)
        t->items[i].cold->at = (uint32_t)i;
}

struct member *
members_add(struct gossip *g, uint64_t now_ms, const struct gs_id *id)
{
    struct members *t = &g->members;
    struct member *m = gs_zalloc(sizeof(*m));
    size_t at = place(t, id);

    GS_ASSERT(t->count < MEMBERS_MAX);
    GS_ASSERT(!gs_id_eq(id, &g->self));
    GS_ASSERT(at == t->count || !gs_id_eq(id, &t->items[at].cold->id));
    m->id = *id;
    gs_list_init(&m->suspect);
    gs_list_init(&m->restart);
    gs_list_init(&m->changed);
    rumor_init(&m->rumor);
    *GS_VEC_INSERT(t, at) = (struct member_hot){ .cold = m, .since_ms = now_ms };
    renumber(t, at);
    t->by_state[GOSSIP_UNKNOWN]++;
    members_schedule_reap(t, now_ms);
    return m;
}

/* Returns the highest known boot number of the member. If the member was only restored from disk,
 * that number is the generation of its node record. */
uint64_t
members_last_boot(const struct member_hot *h)
{
    uint64_t written = h->cold->record->r.version.generation;

    return written > h->boot ? written : h->boot;
}

void
members_remove(struct gossip *g, struct member *m)
{
    struct members *t = &g->members;
    struct member_hot *h = member_hot(t, m);
    size_t at = m->at;

    GS_ASSERT(h->cold == m);
    GS_ASSERT(t->by_state[h->state] > 0);
    /* Remember a member that had a record, so that peers cannot add it again by sending that
     * record. */
    if (h->has_record)
        forgotten_put(&t->forgotten, &m->id, members_last_boot(h), t->reaped_ms + DEAD_KEPT_MS,
                      invites_hash(g, &m->terms));
    members_set_grant(g, m, GS_SLICE_NONE);
    records_forget(&g->records, &m->id);
    session_forget(g->sessions, short_id(&m->id));
    if (h->has_record && member_is_dismissed(h)) {
        version_free(m->record);
        m->record = NULL;
        m->name = m->meta = GS_SLICE_NONE;
        m->public_key = NULL;
        m->reported_state = GOSSIP_UNKNOWN;
        h->has_record = m->removing = false;
        return;
    }
    t->root -= member_digest(&m->id, h->boot, h->incarnation, h->state);
    t->by_state[h->state]--;
    GS_VEC_REMOVE(t, at);
    renumber(t, at);
    member_free(m);
}

void
members_schedule_reap(struct members *t, uint64_t now_ms)
{
    t->reaped_ms = GS_MAX(t->reaped_ms, now_ms);
    if (t->reap_ms == UINT64_MAX)
        t->reap_ms = now_ms + REAP_EVERY_MS;
}

void
members_enqueue(struct members *t, struct member *m)
{
    if (member_hot(t, m)->has_record && !gs_list_linked(&m->changed))
        gs_list_push_back(&t->changed, &m->changed);
}

void
members_remove_soon(struct members *t, struct member *m)
{
    m->removing = true;
    if (!gs_list_linked(&m->changed))
        gs_list_push_back(&t->changed, &m->changed);
}

/* ---- claims and their digest ---- */

uint64_t
member_digest(const struct gs_id *id, uint64_t boot, uint32_t incarnation, enum gossip_state s)
{
    uint64_t x = gs_get_be((const char *)id->bytes, 8);
    enum gossip_state counted = s == GOSSIP_SUSPECT ? GOSSIP_ALIVE : s;

    if (s == GOSSIP_UNKNOWN || (s == GOSSIP_LEFT && incarnation == INCARNATION_MAX))
        return 0;
    /* the finaliser of splitmix64 */
    x ^= boot * UINT64_C(0x9e3779b97f4a7c15);
    x ^= ((uint64_t)incarnation << 8 | counted) * UINT64_C(0xd6e8feb86659fd93);
    x = (x ^ (x >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ (x >> 27)) * UINT64_C(0x94d049bb133111eb);
    return x ^ (x >> 31);
}

static enum gossip_state
own_state(const struct gossip *g)
{
    return g->members.leaving ? GOSSIP_LEFT : GOSSIP_ALIVE;
}

void
members_add_self(struct gossip *g)
{
    g->members.root +=
        member_digest(&g->self, g->records.boot, g->members.incarnation, own_state(g));
}

void
members_replace_self(struct gossip *g, uint64_t former_boot, uint32_t former_incarnation)
{
    g->members.root -= member_digest(&g->self, former_boot, former_incarnation, GOSSIP_ALIVE);
    members_add_self(g);
}

struct wire_claim
member_claim(const struct gossip *g, const struct member *m)
{
    const struct member_hot *h = member_hot(&g->members, m);
    struct wire_claim c = { .id = m->id,
                            .state = h->state == GOSSIP_UNKNOWN ? GOSSIP_ALIVE : h->state,
                            .boot = h->boot ? h->boot : 1,
                            .incarnation = h->incarnation,
                            .restarting = gs_list_linked(&m->restart) };

    /* The claim names one accuser: this node if it is among them, and otherwise the latest one. */
    if (m->suspicion) {
        c.accuser = m->suspicion->accusers[m->suspicion->count - 1];
        for (unsigned i = 0; i < m->suspicion->count; i++) {
            if (gs_id_eq(&m->suspicion->accusers[i], &g->self))
                c.accuser = g->self;
        }
    }
    return c;
}

struct wire_claim
member_own_claim(const struct gossip *g)
{
    return (struct wire_claim){ .id = g->self,
                                .state = own_state(g),
                                .boot = g->records.boot,
                                .incarnation = g->members.incarnation,
                                .restarting = g->members.restarting && !g->members.leaving };
}

/* ---- invariants ---- */

static void
check_one(const struct members *t, size_t i)
{
    const struct member_hot *h = &t->items[i];
    const struct member *m = h->cold;

    GS_ASSERT(m->at == i);
    GS_ASSERT(h->state <= GOSSIP_LEFT);
    GS_ASSERT(h->boot <= BOOT_MAX);
    GS_ASSERT(h->has_record == (m->record != NULL));
    GS_ASSERT(h->limited == terms_are_limited(&m->terms));
    GS_ASSERT(m->share == (h->limited ? shares_find(&t->shares, m->terms.name) : NULL));
    GS_ASSERT((h->state == GOSSIP_SUSPECT) == (m->suspicion != NULL));
    GS_ASSERT((m->suspicion != NULL) == gs_list_linked(&m->suspect));
    GS_ASSERT(!m->suspicion || m->suspicion->count > 0);
    GS_ASSERT(!gs_list_linked(&m->restart) || h->state == GOSSIP_ALIVE);
    GS_ASSERT(!gs_list_linked(&m->restart) || m->grace_ms > 0);
    GS_ASSERT(!m->failed_in_grace || gs_list_linked(&m->restart));
    GS_ASSERT(!m->removing || gs_list_linked(&m->changed));
    GS_ASSERT(!m->removing || !member_is_presumed_alive(h));
    GS_ASSERT(h->has_record || m->removing || !gs_list_linked(&m->changed));
    GS_ASSERT(i == 0 || memcmp(t->items[i - 1].cold->id.bytes, m->id.bytes, GS_ID_BYTES) < 0);
}

void
members_check(const struct gossip *g)
{
    const struct members *t = &g->members;
    size_t by_state[GOSSIP_LEFT + 1] = { 0 }, limited_live = 0;
    struct wire_claim own = member_own_claim(g);
    uint64_t root = member_digest(&g->self, own.boot, own.incarnation, own.state);

    GS_ASSERT(t->count <= t->cap);
    GS_ASSERT(t->count <= MEMBERS_MAX);
    forgotten_check(&t->forgotten);
    for (size_t i = 0; i < t->count; i++) {
        const struct member_hot *h = &t->items[i];

        check_one(t, i);
        by_state[h->state]++;
        limited_live += h->limited && member_is_presumed_alive(h);
        root += member_digest(&h->cold->id, h->boot, h->incarnation, h->state);
    }
    GS_ASSERT(memcmp(by_state, t->by_state, sizeof(by_state)) == 0);
    GS_ASSERT(limited_live == t->shares.live);
    GS_ASSERT(!g->sessions || root == t->root);
}
