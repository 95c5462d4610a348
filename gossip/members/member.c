/* member.c - applies claims about members. Start reading at member_merge(). The member table is in
 * members.c.
 *
 * A member is UNKNOWN if it was only read from disk. A failed probe makes an ALIVE member SUSPECT,
 * and it is DEAD unless it refutes that in time. A member that shuts down for good announces LEFT.
 *
 *              ┌─────────── higher boot or incarnation ────────────┐
 *     UNKNOWN ─▶ ALIVE ──probe failed──▶ SUSPECT ──timeout──▶ DEAD ──a day──▶ removed
 *                 │ ▲ └────── it leaves ───────▶ LEFT ──an hour──▶ removed
 *                 └─┘ it restarts: not suspected for RESTART_GRACE_MS
 *
 * Within one (boot, incarnation), the state only moves to the right. This node refutes claims about
 * itself with a higher incarnation. */
#include "gossip/members/member.h"

#include <math.h>

#include <gossamer/base/alloc.h>

#include "gossip/core.h"

/* The most dead members that this node tries to contact in one probe period. */
#define DEAD_PER_PERIOD 3
/* One in this many attempts to contact a dead member also uses TCP. That is one every 30 s, as in
 * HashiCorp's Serf. */
#define DEAD_STREAM_FACTOR 15
#define DEAD_LONG_MS 3600000
/* After a member has been dead for DEAD_LONG_MS, only one in this many attempts to contact it is
 * made: one every 30 s instead of every 2 s. */
#define DEAD_LONG_FACTOR 15
/* With so many members that have left, this node records no further removals of unknown ones. */
#define DISMISSED_MAX (MEMBERS_MAX / 8)

const char *
gossip_state_name(enum gossip_state s)
{
    static const char *const names[] = { "unknown", "alive", "suspect", "dead", "left" };

    GS_ASSERT((size_t)s < GS_COUNT(names));
    return names[s];
}

static uint64_t
digest_of(const struct member_hot *h)
{
    return member_digest(&h->cold->id, h->boot, h->incarnation, h->state);
}

/* ---- changes ---- */

static void
suspicion_end(struct member *m)
{
    gs_list_remove(&m->suspect);
    gs_free(m->suspicion);
    m->suspicion = NULL;
}

static bool
is_restarting(const struct member *m)
{
    return gs_list_linked(&m->restart);
}

static void
grace_end(struct member *m)
{
    gs_list_remove(&m->restart);
    m->failed_in_grace = false;
}

static void
set_state(struct gossip *g, uint64_t now_ms, struct member *m, uint64_t boot, uint32_t incarnation,
          enum gossip_state s)
{
    struct members *t = &g->members;
    struct member_hot *h = member_hot(t, m);
    bool same = h->state == s;
    bool same_incarnation = h->boot == boot && h->incarnation == incarnation;

    GS_ASSERT(t->by_state[h->state] > 0);
    GS_ASSERT(s != GOSSIP_UNKNOWN);
    GS_ASSERT(boot >= h->boot);
    GS_ASSERT(boot > h->boot || incarnation >= h->incarnation);
    t->root -= digest_of(h);
    t->by_state[h->state]--;
    t->by_state[s]++;
    shares_count_live(&t->shares, m->share, gossip_is_live(s) - gossip_is_live(h->state));
    if (h->boot != boot) {
        m->srtt_us = m->rttvar_us = 0;
        m->grace_ms = 0;
    }
    h->boot = boot;
    h->incarnation = incarnation;
    h->state = (uint8_t)s;
    if (!same)
        h->since_ms = now_ms;
    t->root += digest_of(h);
    if (s != GOSSIP_SUSPECT)
        suspicion_end(m);
    if (s != GOSSIP_ALIVE || !same_incarnation)
        grace_end(m);
    if (s == GOSSIP_DEAD || s == GOSSIP_LEFT)
        members_schedule_reap(t, now_ms);
    if (s != GOSSIP_SUSPECT && m->account == 0)
        h->audits = 0;
    m->removing = false;
    if (!h->has_record)
        gs_list_remove(&m->changed); /* cancel the FORGOTTEN event, if one is queued */
    members_enqueue(t, m);
    if (h->has_record && member_is_dismissed(h))
        members_remove_soon(t, m);
}

void
member_evict(struct gossip *g, uint64_t now_ms, struct member *m)
{
    const struct member_hot *h = member_hot(&g->members, m);

    set_state(g, now_ms, m, h->boot, h->incarnation, GOSSIP_DEAD);
    members_remove_soon(&g->members, m);
}

gs_err
gossip_forget(struct gossip *g, uint64_t now_ms, const struct gs_id *id)
{
    struct member *m = members_find(&g->members, id);

    if (gossip_is_limited(g))
        return GS_E_DENIED;
    if (!m || !m->record)
        return GS_E_NOT_FOUND;
    if (member_is_live(&g->members, m))
        return GS_E_CONFLICT;
    set_state(g, now_ms, m, members_last_boot(member_hot(&g->members, m)), INCARNATION_MAX,
              GOSSIP_LEFT);
    rumor_claim(g, now_ms, m);
    return GS_E_OK;
}

void
gossip_expel(struct gossip *g, uint64_t now_ms, const struct gs_id *id)
{
    struct member *m = members_find(&g->members, id);
    const struct member_hot *h = m ? member_hot(&g->members, m) : NULL;

    if (!h || !m->record || h->state == GOSSIP_LEFT)
        return;
    set_state(g, now_ms, m, members_last_boot(h), h->incarnation, GOSSIP_LEFT);
    rumor_claim(g, now_ms, m);
}

/* ---- suspicion (Lifeguard, LHA-Suspicion) ---- */

static double
suspicion_factor(const struct gossip *g, unsigned confirmations)
{
    if (g->probes.health > 0)
        return 4;
    return confirmations >= SUSPECT_CONFIRMATIONS ? 1 : 2;
}

/* Returns how long a member stays suspected before it is declared dead. The base is log10(n) probe
 * periods for n nodes, times a factor of 1 to 4. The time is longer if this node itself is
 * unhealthy, and shorter the more nodes have confirmed the suspicion.
 *
 * In n, all nodes that joined with one invite count as one node. Otherwise the bearer of an invite
 * could run many ids, and so delay the detection of dead nodes. The exceptions are the invites of
 * this node and of the suspect, whose members all count. */
static uint64_t
suspicion_ms(const struct gossip *g, const struct member *m, unsigned confirmations)
{
    size_t mates = m->share && !m->share->is_own ? m->share->live - 1 : 0;
    double nodes = (double)(members_live_shares(&g->members) + mates) + 1;
    double alpha = suspicion_factor(g, confirmations);
    double shortest = alpha * fmax(1, log10(nodes)) * g->tuning.probe_ms;
    double longest, share;

    shortest = GS_MAX(shortest, g->tuning.suspect_ms);
    longest = shortest * SUSPECT_MAX_FACTOR;
    share = log(confirmations + 1) / log(SUSPECT_CONFIRMATIONS + 1);
    return (uint64_t)fmax(shortest, longest - (longest - shortest) * share);
}

/* Adds a node to those that suspect the member. Returns false if it is listed already, or if the
 * list is full. */
static bool
add_accuser(struct suspicion *s, const struct gs_id *accuser)
{
    if (GS_ANY(i, s->count, gs_id_eq(&s->accusers[i], accuser)))
        return false;
    if (s->count == GS_COUNT(s->accusers))
        return false;
    s->accusers[s->count++] = *accuser;
    return true;
}

static void
shorten(struct gossip *g, uint64_t now_ms, struct member *m)
{
    struct suspicion *s = m->suspicion;
    uint64_t deadline = s->since_ms + suspicion_ms(g, m, s->count - 1);

    GS_ASSERT(s->count > 0);
    if (deadline < now_ms)
        deadline = now_ms; /* gossip_tick() would take a time in the past for a stall */
    if (deadline < s->deadline_ms)
        s->deadline_ms = deadline; /* confirmations only shorten the deadline */
}

static void
suspicion_start(struct gossip *g, uint64_t now_ms, struct member *m, const struct gs_id *accuser)
{
    GS_ASSERT(!m->suspicion);
    m->suspicion = gs_zalloc(sizeof(*m->suspicion));
    m->suspicion->since_ms = now_ms;
    m->suspicion->deadline_ms = UINT64_MAX;
    (void)add_accuser(m->suspicion, accuser);
    shorten(g, now_ms, m);
    gs_list_push_back(&g->members.suspects, &m->suspect);
    g->n.suspicions++;
}

void
member_confirm(struct gossip *g, uint64_t now_ms, struct member *m, const struct gs_id *accuser)
{
    GS_ASSERT(!m->suspicion || !is_restarting(m));
    if (m->suspicion && add_accuser(m->suspicion, accuser))
        shorten(g, now_ms, m);
}

bool
member_defer_failure(struct member *m)
{
    m->failed_in_grace = is_restarting(m);
    return m->failed_in_grace;
}

void
member_suspect(struct gossip *g, uint64_t now_ms, struct member *m)
{
    struct member_hot *h = member_hot(&g->members, m);

    if (member_defer_failure(m))
        return;
    if (h->state == GOSSIP_SUSPECT) {
        member_confirm(g, now_ms, m, &g->self);
        return;
    }
    if (h->state != GOSSIP_ALIVE)
        return;
    set_state(g, now_ms, m, h->boot, h->incarnation, GOSSIP_SUSPECT);
    suspicion_start(g, now_ms, m, &g->self);
    rumor_claim(g, now_ms, m);
}

void
member_dead(struct gossip *g, uint64_t now_ms, struct member *m)
{
    struct member_hot *h = member_hot(&g->members, m);

    if (!member_is_presumed_alive(h) || member_defer_failure(m))
        return;
    g->n.deaths++;
    set_state(g, now_ms, m, h->boot, h->incarnation, GOSSIP_DEAD);
    rumor_claim(g, now_ms, m);
}

/* Marks a member from the state file that has not responded as DEAD, or as LEFT if it had left.
 * This change is not spread as a rumor. Other nodes may have heard from the member, and in that
 * case they know its state better than this node does. */
void
member_missing(struct gossip *g, uint64_t now_ms, struct member *m)
{
    struct member_hot *h = member_hot(&g->members, m);
    uint64_t since_ms = h->since_ms;

    GS_ASSERT(h->state == GOSSIP_UNKNOWN);
    set_state(g, now_ms, m, h->boot, h->incarnation, m->had_left ? GOSSIP_LEFT : GOSSIP_DEAD);
    /* Keep the time from the state file, so that a restart of this node does not delay the
     * removal. */
    h->since_ms = since_ms;
}

/* ---- dead members ---- */

static bool
is_dead_or_unknown(const struct member_hot *h)
{
    return h->has_record && (h->state == GOSSIP_DEAD || h->state == GOSSIP_UNKNOWN);
}

static void
contact_dead(struct gossip *g, uint64_t now_ms, const struct member_hot *h)
{
    if (now_ms - h->since_ms > DEAD_LONG_MS && gs_rng_below(&g->rng, DEAD_LONG_FACTOR) != 0)
        return;
    probe_now(g, now_ms, h->cold);
    if (gs_rng_below(&g->rng, DEAD_STREAM_FACTOR) == 0)
        sync_contact(g, now_ms, &h->cold->address);
}

/* Tries to contact a few random dead members of the role `kind`. `helpers` is the number of nodes
 * that share this work, including this one. The more helpers there are, the fewer attempts each of
 * them makes. */
static void
contact_some(struct gossip *g, uint64_t now_ms, uint64_t period_ms, enum role kind, size_t helpers)
{
    const struct members *t = &g->members;
    const struct member_hot *picked[DEAD_PER_PERIOD] = { NULL };
    uint32_t gone = 0;
    uint64_t share;
    size_t tries;

    for (size_t i = 0; i < t->count; i++) {
        if (!is_dead_or_unknown(&t->items[i]) || t->items[i].limited != (kind == ROLE_LIMITED))
            continue;
        gone++;
        for (size_t k = 0; k < DEAD_PER_PERIOD; k++) {
            if (gs_rng_below(&g->rng, gone) == 0)
                picked[k] = &t->items[i];
        }
    }
    share = gone * period_ms * 1000 / (DEAD_CONTACT_MS * helpers);
    tries = share / 1000 + (gs_rng_below(&g->rng, 1000) < share % 1000);
    for (size_t k = 0; k < tries && k < DEAD_PER_PERIOD && picked[k]; k++)
        contact_dead(g, now_ms, picked[k]);
}

/* Each node pings dead members at random, at such a rate that all nodes together ping each of them
 * once per DEAD_CONTACT_MS. So a healed partition is noticed within seconds, whatever its size.
 * Some contacts also use TCP, in case UDP is still blocked. When a full node computes its rate for
 * dead full nodes, it assumes that only the full nodes share that work, because it cannot rely on
 * limited nodes to do their part. */
void
members_contact_dead(struct gossip *g, uint64_t now_ms, uint64_t period_ms)
{
    const struct members *t = &g->members;
    size_t all = members_live(t) + 1;

    if (t->by_state[GOSSIP_DEAD] + t->by_state[GOSSIP_UNKNOWN] == 0)
        return;
    contact_some(g, now_ms, period_ms, ROLE_FULL,
                 gossip_is_limited(g) ? all : all - t->shares.live);
    if (t->limited > t->shares.live)
        contact_some(g, now_ms, period_ms, ROLE_LIMITED, members_live_shares(t) + 1);
}

/* ---- restarting ---- */

/* Has the member itself published a record with this boot or a later one? The check is needed
 * because a member is not suspected for a while (the grace period) after each restart. An attacker
 * could otherwise keep a dead member alive by inventing restarts with ever higher boots. Also
 * returns true for a member without any record, because such a member is not probed anyway. */
static bool
has_record_of(const struct member *m, uint64_t boot)
{
    return !m->record || m->record->r.version.generation >= boot;
}

/* Starts the grace period, in which a restarting member is not suspected. It does not matter which
 * node has reported the restart. Each boot gets only one period, because a forwarded report cannot
 * be authenticated, and an attacker could repeat it to keep a dead member alive. Returns true only
 * if this call has started the period. */
static bool
grace_begin(struct gossip *g, uint64_t now_ms, struct member *m)
{
    GS_ASSERT(member_hot(&g->members, m)->state == GOSSIP_ALIVE);
    if (!has_record_of(m, member_hot(&g->members, m)->boot))
        return false;
    if (m->grace_ms == 0)
        m->grace_ms = now_ms + RESTART_ANNOUNCE_MS + RESTART_GRACE_MS;
    if (is_restarting(m) || now_ms >= m->grace_ms)
        return false;
    GS_ASSERT(!m->failed_in_grace);
    gs_list_push_back(&g->members.restarts, &m->restart);
    members_enqueue(&g->members, m);
    return true;
}

void
member_heard(struct member *m, uint64_t now_ms)
{
    if (is_restarting(m) && m->grace_ms < now_ms + RESTART_GRACE_MS)
        m->grace_ms = now_ms + RESTART_GRACE_MS;
}

/* If the member has failed a probe during its grace period, it is now suspected and pinged again.
 * If its process is dead, the ping reveals that at once. If the member is running again, it refutes
 * the suspicion. */
void
member_end_grace(struct gossip *g, uint64_t now_ms, struct member *m)
{
    bool failed_in_grace = m->failed_in_grace;

    GS_ASSERT(is_restarting(m));
    GS_ASSERT(now_ms >= m->grace_ms);
    grace_end(m);
    members_enqueue(&g->members, m);
    if (!failed_in_grace)
        return;
    member_suspect(g, now_ms, m);
    probe_now(g, now_ms, m);
}

/* When this process takes over from an old one, this gives a member the state that it had there. A
 * suspected member is taken over as alive, because the old process does not pass on which nodes had
 * accused it. */
void
gossip_inherit(struct gossip *g, uint64_t now_ms, const struct gossip_node *n)
{
    struct member *m = members_find(&g->members, &n->id);

    if (!m || member_hot(&g->members, m)->state != GOSSIP_UNKNOWN || n->state == GOSSIP_UNKNOWN)
        return;
    if (n->boot > BOOT_MAX || n->incarnation > INCARNATION_MAX)
        return;
    set_state(g, now_ms, m, n->boot, n->incarnation,
              n->state == GOSSIP_SUSPECT ? GOSSIP_ALIVE : n->state);
    member_hot(&g->members, m)->since_ms = n->since_ms;
    if (n->rtt_us > 0)
        member_rtt(m, n->rtt_us);
    if (n->restarting && n->state == GOSSIP_ALIVE)
        (void)grace_begin(g, now_ms, m);
}

/* ---- claims ---- */

/* A claim about this node. Refute it if it is wrong. */
static enum member_merged
refute(struct gossip *g, uint64_t now_ms, const struct wire_claim *c)
{
    struct members *t = &g->members;
    uint32_t former = t->incarnation;
    bool is_older = c->incarnation < t->incarnation;
    bool is_true = c->incarnation == t->incarnation && c->state == GOSSIP_ALIVE &&
                   (t->restarting || !c->restarting);

    if (t->leaving || g->clone.state >= CLONE_YIELDING || c->boot < g->records.boot)
        return MEMBER_STALE;
    if (c->boot == g->records.boot && (is_older || is_true))
        return MEMBER_STALE;
    /* Refute with a higher incarnation if possible. A new boot is needed if the claim has a higher
     * boot, or if too few incarnations remain: a later restart and a leave each need one. */
    if (c->boot > g->records.boot || c->incarnation >= INCARNATION_MAX - 3) {
        self_exceed(g, now_ms, c->boot);
    } else {
        t->incarnation = c->incarnation + 1;
        members_replace_self(g, g->records.boot, former);
    }
    if (c->state != GOSSIP_ALIVE) {
        g->n.refutations++;
        probe_health(g, +1);
    }
    rumor_own(g, now_ms);
    return MEMBER_NEWS;
}

static int
rank(enum gossip_state s)
{
    return (int)s;
}

static int
compare(const struct member_hot *h, const struct wire_claim *c)
{
    if (h->state == GOSSIP_UNKNOWN)
        return -1;
    if (h->boot != c->boot)
        return GS_CMP(h->boot, c->boot);
    return GS_CMP(h->incarnation, c->incarnation) ?: rank(h->state) - rank(c->state);
}

/* Handles a claim that matches the state that this node already has for the member. The claim is
 * still news if it names a new accuser, because each accuser confirms the suspicion and shortens
 * it. */
static enum member_merged
confirm(struct gossip *g, uint64_t now_ms, struct member *m, const struct wire_claim *c)
{
    unsigned before;

    if (c->state != GOSSIP_SUSPECT || !m->suspicion) {
        rumor_heard(&m->rumor);
        return MEMBER_STALE;
    }
    before = m->suspicion->count;
    member_confirm(g, now_ms, m, &c->accuser);
    if (m->suspicion->count == before) {
        rumor_heard(&m->rumor);
        return MEMBER_STALE;
    }
    rumor_claim(g, now_ms, m);
    return MEMBER_NEWS;
}

/* If the member was already dead or had left when this node first heard of it, this takes the time
 * of that change from the claim. A dead member is removed a fixed time after its death, so all
 * nodes then remove it at about the same time. Otherwise each node that joins would count that time
 * from zero, and would later report the member to nodes that have already removed it. The member
 * might then never disappear. */
static void
backdate(struct gossip *g, uint64_t now_ms, struct member *m, const struct wire_claim *c)
{
    uint64_t age_ms = c->age_s * UINT64_C(1000);

    if (c->state == GOSSIP_DEAD || c->state == GOSSIP_LEFT)
        member_hot(&g->members, m)->since_ms =
            now_ms - (age_ms < DEAD_KEPT_MS ? age_ms : DEAD_KEPT_MS);
}

static enum member_merged
apply(struct gossip *g, uint64_t now_ms, struct member *m, const struct wire_claim *c)
{
    enum gossip_state was = member_hot(&g->members, m)->state;
    bool fresh_suspect = c->state == GOSSIP_SUSPECT;
    bool was_live = member_is_live(&g->members, m);

    if (fresh_suspect)
        suspicion_end(m); /* end the suspicion of an earlier incarnation, if there is one */
    set_state(g, now_ms, m, c->boot, c->incarnation, c->state);
    if (was == GOSSIP_UNKNOWN)
        backdate(g, now_ms, m, c);
    if (fresh_suspect)
        suspicion_start(g, now_ms, m, &c->accuser);
    if (c->restarting)
        (void)grace_begin(g, now_ms, m);
    if (!was_live && member_is_live(&g->members, m))
        probe_add(g, m);
    /* A member that has left gets no more packets. So ping it once, which lets it refute the claim
     * if that is false. */
    if (c->state == GOSSIP_LEFT && was != GOSSIP_LEFT && was != GOSSIP_UNKNOWN)
        probe_now(g, now_ms, m);
    if (was == GOSSIP_UNKNOWN && c->state == GOSSIP_DEAD)
        return MEMBER_NEWS; /* no rumor, because the other nodes already list it as dead */
    rumor_claim(g, now_ms, m);
    return MEMBER_NEWS;
}

/* Does the claim announce a restart for an incarnation that this node already has? That happens if
 * the same claim without the restart mark, or a suspicion, has arrived first. */
static bool
is_late_restart(const struct member_hot *h, const struct wire_claim *c)
{
    return c->restarting && h->boot == c->boot && h->incarnation == c->incarnation &&
           member_is_presumed_alive(h);
}

static enum member_merged
merge_late_restart(struct gossip *g, uint64_t now_ms, struct member *m, const struct wire_claim *c)
{
    if (is_restarting(m) || !has_record_of(m, c->boot) ||
        (m->grace_ms != 0 && now_ms >= m->grace_ms)) {
        rumor_heard(&m->rumor);
        return MEMBER_STALE;
    }
    if (m->suspicion)
        set_state(g, now_ms, m, c->boot, c->incarnation, GOSSIP_ALIVE);
    GS_ASSERT(!m->suspicion);
    if (grace_begin(g, now_ms, m))
        rumor_claim(g, now_ms, m);
    return MEMBER_NEWS;
}

/* Is the claim a suspicion from a node that has not heard of the member's restart? Such a claim is
 * ignored. If the member is really dead, that is detected when its grace period ends. */
static bool
is_in_grace(const struct gossip *g, const struct member *m, const struct wire_claim *c)
{
    return is_restarting(m) && c->boot == member_hot(&g->members, m)->boot &&
           (c->state == GOSSIP_SUSPECT || c->state == GOSSIP_DEAD);
}

/* Suppose that this node is limited, and lists a member as suspect, dead or left. Other nodes
 * ignore the suspicions of a limited node, so the member does not raise its incarnation to refute
 * one. The member only repeats its claim to be alive, and this node must accept that at the same
 * incarnation. Returns true if c is such a claim, sent by the member itself. */
static bool
is_own_denial(const struct gossip *g, const struct member *m, const struct wire_claim *c,
              const struct source *from)
{
    const struct member_hot *h = member_hot(&g->members, m);
    bool repeats_alive =
        c->state == GOSSIP_ALIVE && c->boot == h->boot && c->incarnation == h->incarnation;
    bool is_accused =
        h->state == GOSSIP_SUSPECT || h->state == GOSSIP_DEAD || h->state == GOSSIP_LEFT;

    return gossip_is_limited(g) && from->sender == short_id(&m->id) && repeats_alive && is_accused;
}

static bool
is_dismissal(const struct wire_claim *c)
{
    return c->state == GOSSIP_LEFT && c->incarnation == INCARNATION_MAX;
}

void
member_add_dismissed(struct gossip *g, uint64_t now_ms, const struct wire_claim *c)
{
    struct member *m;

    /* The other nodes drop the entry at slightly different times, and must not give it back to each
     * other then. */
    if (c->age_s * UINT64_C(1000) + 2 * REAP_EVERY_MS >= DEAD_KEPT_MS ||
        g->members.by_state[GOSSIP_LEFT] >= DISMISSED_MAX ||
        !(m = admission_add(g, now_ms, NULL, &c->id)))
        return;
    set_state(g, now_ms, m, c->boot, INCARNATION_MAX, GOSSIP_LEFT);
    backdate(g, now_ms, m, c);
}

/* May a claim add a new member? */
static bool
may_add(const struct gossip *g, uint64_t now_ms, const struct wire_claim *c)
{
    if (c->state == GOSSIP_DEAD || c->state == GOSSIP_LEFT)
        return false;
    return c->state == GOSSIP_ALIVE ||
           !forgotten_has(&g->members.forgotten, now_ms, &c->id, c->boot);
}

enum member_merged
member_merge(struct gossip *g, uint64_t now_ms, const struct wire_claim *claim,
             const struct source *from)
{
    struct members *t = &g->members;
    struct wire_claim c = *claim;
    struct member *m;
    int order;

    if (c.incarnation > INCARNATION_MAX)
        return MEMBER_STALE;
    if (gs_id_eq(&c.id, &g->self))
        return refute(g, now_ms, &c);
    m = members_find(t, &c.id);
    /* Ignore claims about a limited member that is being evicted. Its invite allows only so many
     * nodes, and another node may already have taken its place. */
    if (m && m->removing && terms_are_limited(&m->terms))
        return MEMBER_STALE;
    if (!(m && m->record) && *invites_refusal_of(g, &c.id) == short_id(&c.id))
        return MEMBER_STALE;
    if (!m) {
        /* Only a digest exchange carries the age of a claim. */
        if (is_dismissal(&c) && from->kind != SOURCE_DATAGRAM)
            member_add_dismissed(g, now_ms, &c);
        if (!may_add(g, now_ms, &c))
            return MEMBER_STALE;
        m = admission_add(g, now_ms, from, &c.id);
        if (!m)
            return MEMBER_LIMIT;
        forgotten_remove(&t->forgotten, &c.id);
    }
    /* The claim is that an operator has removed the member, but this node lists the member as
     * alive. The operator was probably on the other side of a partition. So only suspect the
     * member, which gives it a chance to refute the claim. */
    if (is_dismissal(&c) && member_hot(t, m)->state == GOSSIP_ALIVE)
        c.state = GOSSIP_SUSPECT;
    /* A node that has joined just after our restart got the member's record without a state, and
     * has guessed that it is dead (member_missing()). Our state file knows better. */
    if (member_hot(t, m)->state == GOSSIP_UNKNOWN && m->had_left && c.state == GOSSIP_DEAD &&
        c.incarnation == 0)
        c.state = GOSSIP_LEFT;
    if (is_in_grace(g, m, &c))
        return MEMBER_STALE;
    if (is_own_denial(g, m, &c, from))
        return apply(g, now_ms, m, &c);
    if (is_late_restart(member_hot(t, m), &c))
        return merge_late_restart(g, now_ms, m, &c);
    order = compare(member_hot(t, m), &c);
    if (from->kind != SOURCE_DATAGRAM && c.state == GOSSIP_DEAD &&
        member_is_presumed_alive(member_hot(t, m)) && order < 0)
        c.state = GOSSIP_SUSPECT; /* a digest exchange alone never declares a member dead */
    order = compare(member_hot(t, m), &c);
    if (order == 0)
        return confirm(g, now_ms, m, &c);
    return order < 0 ? apply(g, now_ms, m, &c) : MEMBER_STALE;
}

/* ---- records ---- */

bool
member_key_matches(const struct wire_node *n, const struct gs_id *id)
{
    struct gs_id derived;

    if (!n->public_key)
        return false;
    derived = crypto_key_id(n->public_key);
    return gs_id_eq(&derived, id);
}

/* Call this when a member's record has a new address. It sends that record to the former address
 * too. If the member is still there, the record was written by a clone or forged by another node.
 * Only the member can correct it, and the member would otherwise never see it, because all packets
 * now go to the new address. */
static void
warn_former_address(struct gossip *g, uint64_t now_ms, const struct member *m,
                    const struct version *v)
{
    struct packet_builder room;

    packet_init(&room);
    /* Add our digest roots too. If the record does not fit into the packet, the member sees that
     * the roots differ from its own, and starts a digest exchange, which delivers the record. */
    room.p.has_roots = true;
    gossip_roots(g, room.p.roots);
    (void)packet_record(&room, v->r.bytes);
    transmit_packet(g, now_ms, short_id(&m->id), &m->address, &room);
}

void
member_on_record(struct gossip *g, uint64_t now_ms, const struct record *r)
{
    struct version *v = r->current;
    const struct gs_id *id = &v->r.version.writer;
    struct member *m = members_find(&g->members, id);
    bool was_placed = m && m->record;
    struct wire_node n;

    GS_ASSERT(v->r.class == GOSSIP_OWNER && v->r.kind == GOSSIP_KIND_NODE);
    if (!m || v->r.tombstone || wire_read_node(v->r.value, &n) != GS_E_OK)
        return;
    if (was_placed && g->readiness.started && !gs_addr_eq(&m->address, &n.address))
        warn_former_address(g, now_ms, m, v);
    m->public_key = member_key_matches(&n, id) ? n.public_key : NULL;
    members_set_grant(g, m, n.grant);
    /* A limited node could invent any number of clones, at the addresses of honest nodes. Real
     * clones of one still detect each other, and report that themselves. */
    if (m->public_key && g->readiness.started && !terms_are_limited(&m->terms))
        clone_on_member(g, now_ms, id, &n);
    /* Adding a member costs its sender a token of a rate limit (admission.c). Refund that token for
     * a limited member, because its invite already limits the number of such members. */
    if (m->share)
        admission_refund(g, m);
    version_ref(v);
    version_free(m->record);
    m->record = v;
    m->address = n.address;
    m->name = n.name;
    m->meta = n.meta;
    m->removing = false;
    member_hot(&g->members, m)->has_record = true;
    if (!was_placed && member_is_live(&g->members, m))
        probe_add(g, m);
    members_enqueue(&g->members, m);
}

void
member_rtt(struct member *m, uint32_t sample_us)
{
    uint32_t sample = sample_us > 0 ? sample_us : 1;
    uint32_t off = sample > m->srtt_us ? sample - m->srtt_us : m->srtt_us - sample;

    if (m->srtt_us == 0) {
        m->srtt_us = sample;
        m->rttvar_us = sample / 2;
        return;
    }
    m->rttvar_us = (3 * m->rttvar_us + off) / 4;
    m->srtt_us = (7 * m->srtt_us + sample) / 8;
}

/* ---- reading ---- */

struct gossip_node
member_node(const struct gossip *g, const struct member *m)
{
    const struct member_hot *h = member_hot(&g->members, m);

    return (struct gossip_node){ .id = m->id,
                                 .state = h->state,
                                 .boot = h->boot,
                                 .incarnation = h->incarnation,
                                 .since_ms = h->since_ms,
                                 .rtt_us = m->srtt_us,
                                 .restarting = is_restarting(m),
                                 .was_live = h->state == GOSSIP_UNKNOWN && !m->had_gone,
                                 .address = m->address,
                                 .name = m->name,
                                 .meta = m->meta,
                                 .public_key = m->public_key,
                                 .grant = m->grant,
                                 .terms = m->terms };
}
