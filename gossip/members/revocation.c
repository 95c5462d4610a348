/* revocation.c - refuses packets that a banned node could forge with the keys that it has. A packet
 * that is encrypted with a revoked key is accepted only if it carries no policy, and its sender is
 * in the list that gossip_revoke_keys() was given. */
#include "gossip/members/revocation.h"

#include <stdlib.h>

#include <gossamer/base/alloc.h>

#include "gossip/core.h"

static int
compare(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;

    return GS_CMP(*x, *y);
}

void
gossip_revoke_keys(struct gossip *g, uint32_t newest, const struct gs_id *senders, size_t count)
{
    struct revocation *r = &g->revocation;

    gs_free(r->senders);
    *r = (struct revocation){ .newest = newest };
    if (!senders)
        return;
    r->senders = gs_calloc(count + 1, sizeof(*r->senders));
    for (; r->count < count; r->count++)
        r->senders[r->count] = short_id(&senders[r->count]);
    qsort(r->senders, count, sizeof(*r->senders), compare);
}

void
gossip_hold_policy(struct gossip *g)
{
    g->revocation.holds_policy = true;
}

/* If a packet is encrypted with a revoked key, its policy is refused even if the sender is one of
 * those that may still use that key. The banned node has the key too, and could send packets in
 * their names. */
bool
revocation_refuses(const struct revocation *r, const struct session_packet *o,
                   const struct wire_packet *p)
{
    struct wire_record w;

    if (!r->holds_policy && (!r->senders || o->key == r->newest))
        return false;
    for (size_t i = 0; i < p->record_count; i++) {
        if (wire_read_record(p->records[i], &w) != GS_E_OK || w.r.class == GOSSIP_OPERATOR)
            return true;
    }
    return !r->holds_policy &&
           !bsearch(&o->sender, r->senders, r->count, sizeof(*r->senders), compare);
}
