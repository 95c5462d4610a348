/* judgement.h - this node's judgement of a subset as a whole, for the views.
 * proxy/balance/peers.h explains it. Any thread may call these functions. */
#pragma once

#include <gossamer/snapshot.h>

#define JUDGEMENT_BAD 0.5f /* an endpoint does badly from this share of failed calls on */

enum judgement {
    JUDGED_FINE,       /* some instances do well, or the node has no evidence */
    JUDGED_FAILING,    /* even the good peers fail half of the time */
    JUDGED_OVERLOADED, /* even they are saturated */
};

enum judgement judgement_of(const struct snapshot *root, const struct subset *s, uint64_t now_ms);

/* Do most endpoints often refuse calls with 429? Such a service may be JUDGED_FINE, because a
 * refused call costs it nothing, and so may be retried. */
bool judgement_refuses_calls(const struct snapshot *root, const struct subset *s, uint64_t now_ms);

struct judgement_shares { /* from 0 to 1 */
    double failing;       /* of an endpoint's recent calls from this node */
    double saturation; /* of the recent time, in which it had more calls than it answers in time */
};

struct judgement_shares judgement_shares(const struct snapshot *root, const struct endpoint *e,
                                         uint64_t now_ms);

/* Is the endpoint judged at all? A provider is not, because it has rules of its own, and its
 * operator has chosen the order of the targets. Nor is a holder, whose delays and errors are those
 * of a provider, or an endpoint that stands for any host that a request names. */
static inline bool
judgement_covers(const struct endpoint *e)
{
    if (!e->origin)
        return !serving_is_holder(&e->serving);
    return !e->origin->is_target && (e->origin->host.len > 0 || e->addr.family != 0);
}
