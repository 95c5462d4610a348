/* pick.h - picks the endpoint of an attempt.
 *
 *     group ──────────────▶ endpoint ───────────────▶ overflow
 *     by priority or zone   by the policy (pick.c)    if that one is at its limit
 *     (groups.c)                                      (overflow.c)
 *
 * Only the endpoints of the best rank take part (rank.c). */
#pragma once

#include "proxy/balance/outlier.h"

struct pick_request {
    const struct tried *tried;
    uint64_t key;      /* for the consistent hash; 0: none */
    bool other_groups; /* a retry avoids each group in which an endpoint was tried */
    bool may_overflow;
    /* Returns the load that this caller adds to an endpoint at which it has lately timed out
     * (silence.h). NULL: the request has to stay where the policy puts it. */
    uint32_t (*suspicion)(const void *caller, const struct endpoint *e);
    const void *caller;
};

enum pick_reason {
    PICK_POLICY,
    PICK_OVERFLOW,    /* the policy's choice was at its limit, and it was this endpoint's turn */
    PICK_EARLY_TRIAL, /* the policy's choice keeps failing, so this ejected one is tested */
    PICK_PANIC, /* the endpoint is ejected, unreachable or unhealthy, but there is no better */
};

struct pick {
    const struct endpoint *endpoint; /* NULL: the subset is empty */
    enum pick_reason reason;
    struct outlier_trial trial; /* set if the endpoint is ejected, and this request tests it */
};

struct pick pick_endpoint(const struct balancer *b, const struct pick_request *request);

/* Should the request avoid the endpoint now? It may still go there as a trial. */
bool pick_avoids(const struct balancer *b, const struct endpoint *e, const struct tried *t);
/* Does the subset have an endpoint that the request need not avoid, tried or not? */
bool pick_has_usable(const struct balancer *b, const struct tried *t);
/* Has the instance failed so often in a row that it would be ejected, if the limit on ejections or
 * its peers' failures did not keep it in use? */
bool pick_keeps_failing(const struct balancer *b, const struct endpoint *e);

/* ---- for auctions, which choose by the bids of the instances (proxy/agents/inference) ---- */

/* Returns the endpoints that the subset's policy ranks like e, such as those of the same zone, and
 * sets *count. It is 0 if the subset's `endpoints` do not include e. */
const struct endpoint *const *pick_group_of(const struct subset *s, const struct endpoint *e,
                                            uint32_t *count);
/* Should `other` get a request for which `first` was drawn? */
bool pick_prefers(const struct balancer *b, const struct endpoint *other,
                  const struct endpoint *first);
/* Returns by what factor the load of `e` counts more than that of `other`, because its calls have
 * proved slower. It is below 1 if they are faster, and 1 if they are similar, or now and then by
 * chance. */
double pick_slowness(const struct balancer *b, const struct endpoint *e,
                     const struct endpoint *other);
/* Returns the fraction of its weight that an endpoint has now, above 0 and up to 1. It is lower
 * after errors, and while the endpoint warms up. */
double pick_weight_factor(const struct balancer *b, const struct endpoint *e);
