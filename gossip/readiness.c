/* readiness.c - joins the mesh and decides when this node is ready.
 *
 *     NOT READY ──same policy digest as a ready peer, or exchanged digests with one──▶ READY
 *        ├─ no ready peer after READY_WAIT_MS: see may_start_alone() ──▶
 *        └─ no seeds and no known members: it creates a mesh ──▶
 *
 * A node that was ready too early would use policy that was replaced while it was down. */
#include "gossip/readiness.h"

#include "gossip/core.h"

#define RETRY_FIRST_MS 50
#define RETRY_MAX_MS 1000
#define CONTACTS_MAX 4
#define TIMEOUTS_MAX 3 /* see may_start_alone() */

void
readiness_init(struct readiness *s)
{
    *s = (struct readiness){ .wait_until_ms = UINT64_MAX, .retry_ms = UINT64_MAX };
}

static void
become_ready(struct gossip *g)
{
    g->readiness.ready = true;
    g->readiness.wait_until_ms = UINT64_MAX;
}

static bool
has_policy(const struct gossip *g)
{
    return g->records.store.roots[GOSSIP_OPERATOR] != 0;
}

/* ---- finding peers ---- */

static void
contact_members(struct gossip *g, uint64_t now_ms, size_t most)
{
    struct members *t = &g->members;
    size_t start = t->count ? gs_rng_below(&g->rng, (uint32_t)t->count) : 0;
    size_t contacted = 0;

    for (size_t i = 0; i < t->count && contacted < most; i++) {
        const struct member_hot *h = &t->items[(start + i) % t->count];

        if (h->has_record && h->state != GOSSIP_LEFT &&
            sync_start(g, now_ms, &h->cold->address, true) == GS_E_OK)
            contacted++;
    }
}

static void
contact_peers(struct gossip *g, uint64_t now_ms)
{
    struct readiness *s = &g->readiness;

    for (size_t i = 0; i < s->seed_count && i < CONTACTS_MAX / 2; i++) {
        (void)!sync_start(g, now_ms, &s->seeds[s->seed_at % s->seed_count], true);
        s->seed_at++;
    }
    contact_members(g, now_ms, CONTACTS_MAX);
    s->retry_ms = now_ms + s->backoff_ms + gs_rng_below(&g->rng, (uint32_t)s->backoff_ms);
    s->backoff_ms = s->backoff_ms * 2 > RETRY_MAX_MS ? RETRY_MAX_MS : s->backoff_ms * 2;
}

/* Stop looking for peers? A node that waits for a ready peer keeps looking, so that it finds the
 * first one at once. Otherwise it could take seconds until that peer probes this node. */
static bool
has_joined(const struct gossip *g)
{
    const struct readiness *s = &g->readiness;

    return s->peer_seen && members_live(&g->members) > 0 && (s->ready || s->timeouts == 0);
}

void
readiness_join(struct gossip *g, uint64_t now_ms, const struct gs_addr *seeds, size_t count)
{
    struct readiness *s = &g->readiness;

    GS_ASSERT(!s->started);
    s->started = true;
    s->had_policy = has_policy(g);
    s->had_members = g->members.count > 0;
    for (size_t i = 0; i < count && s->seed_count < GOSSIP_SEEDS_MAX; i++) {
        if (!gs_addr_eq(&seeds[i], &g->address))
            s->seeds[s->seed_count++] = seeds[i];
    }
    if (s->seed_count == 0 && g->members.count == 0) {
        become_ready(g);
        return;
    }
    s->backoff_ms = RETRY_FIRST_MS;
    s->wait_until_ms = now_ms + READY_WAIT_MS;
    contact_peers(g, now_ms);
}

void
readiness_retry(struct gossip *g, uint64_t now_ms)
{
    if (g->readiness.retry_ms != UINT64_MAX)
        g->readiness.retry_ms = now_ms;
}

/* ---- deciding ---- */

void
readiness_heard(struct gossip *g, uint64_t now_ms, uint32_t flags, const uint64_t *roots)
{
    struct readiness *s = &g->readiness;

    s->peer_seen = true;
    s->policy_seen = s->policy_seen || (flags & WIRE_POLICY);
    if (s->ready || !s->started)
        return;
    if (!(flags & WIRE_READY)) {
        if (now_ms >= s->wait_until_ms)
            readiness_tick(g, now_ms);
        return;
    }
    s->ready_peer_seen = true;
    if (roots[GOSSIP_OPERATOR] == g->records.store.roots[GOSSIP_OPERATOR])
        become_ready(g);
}

void
readiness_exchanged(struct gossip *g, uint32_t flags)
{
    if ((flags & WIRE_READY) && g->readiness.started && !g->readiness.ready)
        become_ready(g);
}

/* May this node become ready without a ready peer? Yes, with policy from its own disk, or if no
 * peer has any policy. Policy from the disk of a peer that is not ready counts only after some
 * time, because a ready peer may still appear. */
static bool
may_start_alone(const struct gossip *g)
{
    const struct readiness *s = &g->readiness;

    return s->had_policy || (!s->policy_seen && (s->peer_seen || s->had_members)) ||
           (has_policy(g) && s->timeouts >= TIMEOUTS_MAX);
}

void
readiness_tick(struct gossip *g, uint64_t now_ms)
{
    struct readiness *s = &g->readiness;

    if (s->started && now_ms >= s->retry_ms) {
        if (has_joined(g)) {
            s->retry_ms = now_ms + RETRY_MAX_MS;
            s->backoff_ms = RETRY_FIRST_MS;
        } else {
            contact_peers(g, now_ms);
        }
    }
    if (s->ready || now_ms < s->wait_until_ms)
        return;
    s->timeouts++;
    if (!s->ready_peer_seen && may_start_alone(g))
        become_ready(g);
    else
        s->wait_until_ms = now_ms + READY_WAIT_MS;
    s->ready_peer_seen = false; /* it may have failed since it responded */
}

uint64_t
readiness_deadline_ms(const struct gossip *g)
{
    const struct readiness *s = &g->readiness;
    uint64_t due = s->retry_ms;

    return !s->ready && s->wait_until_ms < due ? s->wait_until_ms : due;
}

void
readiness_check(const struct readiness *s)
{
    GS_ASSERT(s->seed_count <= GOSSIP_SEEDS_MAX);
    GS_ASSERT(!s->ready || s->wait_until_ms == UINT64_MAX);
    GS_ASSERT(!s->ready || s->started);
    GS_ASSERT(!s->reported || s->ready);
    GS_ASSERT(s->backoff_ms <= RETRY_MAX_MS);
}
