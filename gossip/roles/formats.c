/* formats.c - chooses the format of each packet, and moves the mesh to format 3. */
#include "gossip/roles/formats.h"

#include "gossip/core.h"

#define UPGRADED_MS 2000 /* until the records of all members have arrived */

bool
gossip_authenticates(const struct gossip *g)
{
    return sessions_authenticates(g->sessions);
}

void
formats_authenticate(struct gossip *g)
{
    if (g->senders.grant.len == 0 || gossip_authenticates(g))
        return;
    sessions_authenticate(g->sessions);
    notices_report(&g->records.notices, GOSSIP_EVENT_AUTHENTICATES, &(struct report){ 0 });
}

bool
formats_all_upgraded(const struct members *t)
{
    for (size_t i = 0; i < t->count; i++) {
        if (t->items[i].state != GOSSIP_LEFT && t->items[i].cold->grant.len == 0)
            return false;
    }
    return true;
}

void
formats_tick(struct gossip *g, uint64_t now_ms)
{
    struct senders *s = &g->senders;

    if (gossip_authenticates(g) || s->grant.len == 0 || !g->readiness.ready)
        return;
    if (!formats_all_upgraded(&g->members))
        s->upgraded_ms = 0;
    else if (s->upgraded_ms == 0)
        s->upgraded_ms = now_ms;
    else if (now_ms >= s->upgraded_ms + UPGRADED_MS)
        formats_authenticate(g);
}

/* All full nodes read format 2, and limited nodes only format 3. So a node whose seeds do not
 * respond tries both. */
static enum packet_format
guess_format(struct gossip *g, const struct member *m)
{
    if (m && m->record)
        return m->grant.len > 0 ? PACKET_FORMAT_3 : PACKET_FORMAT_2_OR_3;
    return seeds_are_silent(&g->seeds) && gs_rng_below(&g->rng, 2) ? PACKET_FORMAT_3
                                                                   : PACKET_FORMAT_2_OR_3;
}

void
formats_meet(struct gossip *g, const struct member *m)
{
    const struct session_pair *pair = session_pair(g->sessions, short_id(&m->id));

    if (!pair || memcmp(pair->public_key, m->public_key, CRYPTO_PUBLIC_BYTES) != 0)
        session_meet(g->sessions, short_id(&m->id), m->public_key);
}

struct session_to
formats_address(struct gossip *g, uint64_t peer, const struct gs_addr *to)
{
    const struct member *m = members_find_short_id(&g->members, peer);
    struct session_to out = { .peer = peer };

    if (!session_format(g->sessions, peer, &out.format))
        out.format = guess_format(g, peer != 0 ? m : members_at_address(&g->members, to));
    if (out.format == PACKET_FORMAT_3 && m && m->public_key)
        formats_meet(g, m);
    return out;
}
