/* peers.h - decides whether trouble is one endpoint's own, or that of its whole subset.
 *
 * Ejecting, retrying and avoiding an endpoint all assume that another one does better. So each of
 * them first looks at the *good peers*: the lower quartile of the usable endpoints, or among four
 * the best one. A mean would let two broken instances excuse each other. */
#pragma once

#include "proxy/balance/record.h"

#define COMPARED_MAX 16 /* of a larger subset, only a sample is compared */

/* The endpoints that are compared with each other: those of the first priority, in any zone. */
static inline struct endpoint_group
peers_of(const struct subset *s)
{
    if (s->balance)
        return s->balance->peers;
    return (struct endpoint_group){ .endpoints = s->endpoints,
                                    .count = s->count,
                                    .cumulative_weight = s->cumulative_weight };
}

struct peers { /* all zero if no peer is usable */
    uint32_t count;
    float failure_rate, saturation; /* of the good ones */
    bool has_room;                  /* any of them */
    uint32_t load;                  /* of all together */
    uint32_t faults; /* their faults in a row together, or 0 if one's last attempt was none */
};

/* `except` may be NULL. */
struct peers peers_survey(const struct balancer *b, const struct endpoint *except);
/* Do the good peers of `e` often fail, and is `e` not much worse? It is then no outlier. */
bool peers_fail_alike(const struct balancer *b, const struct endpoint *e);
/* Would a caller that has timed out at `e` probably lose calls at its good peers too? */
bool peers_struggle(const struct balancer *b, const struct endpoint *e);
/* Do even the good endpoints fail half of the time, or have the last attempts at all failed? */
bool peers_are_failing(const struct peers *all);
