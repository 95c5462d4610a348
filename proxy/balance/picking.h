/* picking.h - what the files behind pick.h share. */
#pragma once

#include "proxy/balance/peers.h"
#include "proxy/balance/pick.h"

#define GOLDEN_RATIO UINT64_C(0x9e3779b97f4a7c15)
/* Envoy's overprovisioning factor: a group still gets all requests if 72 % of its endpoints are
 * healthy, and so does an endpoint if as many of its calls succeed. */
#define OVERPROVISIONED 1.4
#define SIMILAR_SCORE 0.9 /* scores within this ratio count as equal */

/* From the best to the worst. */
enum rank {
    RANK_USABLE, /* or ejected, and due for a trial */
    RANK_DOUBTFUL,
    /* It was tried, but one 503 or 429 is no reason to prefer an endpoint that has failed five
     * times in a row. */
    RANK_AGAIN,
    RANK_COOLING,
    RANK_EJECTED,
    RANK_UNREACHABLE,
    RANK_TRIED,
    RANK_TRIED_IN_VAIN, /* and is not usable either */
    RANK_LACKS_MODEL,
};

struct standing {
    enum rank rank;
    uint64_t order; /* within the rank, such as the end of an ejection; the lower the better */
};

struct picking {
    const struct balancer *b;
    const struct pick_request *request;
    const struct tried *tried;
    enum balance_kind kind;
    bool ignores_ejections, prefers_local, may_start_trial;
    struct standing least; /* that an endpoint needs to take part */
};

/* ---- rank.c ---- */

void picking_init(struct picking *p, const struct balancer *b, const struct pick_request *request);
bool picking_admits(const struct picking *p, const struct endpoint *e);
/* Lowers p->least to the best standing that any endpoint of the subset has. */
void picking_settle_for_best(struct picking *p);
uint32_t picking_suspicion(const struct picking *p, const struct endpoint *e);

/* ---- score.c. All results are above 0, and at most 1. ---- */

/* The share of the endpoint's recent attempts without any error. */
double score_recent(const struct balancer *b, const struct endpoint *e);
/* Falls if the endpoint has failed more often than the others over many attempts. */
double score_reliability(const struct balancer *b, const struct endpoint *e);
/* Falls only with frequent failures. */
double score_health(const struct balancer *b, const struct endpoint *e);
/* Is lower while the endpoint warms up (Envoy's slow start). It may be 0. */
double score_warmth(const struct balancer *b, const struct endpoint *e);

/* The probability with which the endpoint is accepted when it is drawn. It may be 0. */
double score_chance(const struct picking *p, const struct endpoint *e);

/* ---- groups.c ---- */

/* Returns NULL if no group has an endpoint that takes part. */
const struct endpoint_group *groups_pick(const struct picking *p);
/* Returns the endpoint of the group that a random number, or a turn of round robin, selects. */
const struct endpoint *groups_at_random(const struct endpoint_group *g, uint64_t bits);
const struct endpoint *groups_in_turn(const struct endpoint_group *g, uint64_t turn);

static inline double
fraction_of(uint64_t bits)
{
    return (double)(bits >> 11) * 0x1p-53;
}

/* ---- overflow.c ---- */

/* Returns the endpoint that takes the call instead of `picked`, which is of `g`, or NULL. `home` is
 * the one that the request's hash selects, if it has one. */
const struct endpoint *overflow_pick(const struct picking *p, const struct endpoint_group *g,
                                     const struct endpoint *picked, const struct endpoint *home);
