/* bid.h - what nodes send each other to place a request, and the rule that picks an instance. Pure
 * functions.
 *
 *     caller's node                                    node of an instance
 *       POST /bid, gossamer-prefix: HASHES (mux.h) --> of each candidate
 *                                                  <-- 200, gossamer-bid: NUMBERS
 *       the request, gossamer-placement: CLAIM     --> of the cheapest one
 *                                                  <-- 503 slot_taken, if the queue has grown.
 *                                                      The caller's node then asks again
 *       POST /bid, gossamer-withdraw: ID           --> if another instance is now free
 *                                                  <-- 503 slot_taken for the request, unless
 *                                                      it has its slot by now
 *
 * A bid reserves nothing, so the instance's node keeps no state for it. */
#pragma once

#include "proxy/agents/inference/prefix.h"

struct bid {                   /* the state of one instance, as it concerns one request */
    uint32_t in_flight, slots; /* slots is 0 if the instance has no limit */
    /* The place that the request would get in the queue, from 1; or 0 if a slot is free. */
    uint32_t position;
    uint32_t seen; /* how many of the request's hashes the instance has seen before */
    /* The new blocks in the prompts of the instance's other requests, as long as their responses
     * have not begun. The instance still has to read those. */
    uint32_t unread_blocks;
    /* How many blocks the instance could read in the time for which a request usually keeps its
     * slot; 0: not measured. */
    uint32_t call_blocks;
    uint32_t idle_ms; /* since a request last began or ended there */
    uint32_t model;   /* claim.model of its last call; 0 is left out of the text */
};

/* The text has the members as decimal numbers, in their order, with blanks between them. */
#define BID_TEXT 96
struct gs_slice bid_text(const struct bid *b, char out[static BID_TEXT]);
/* Parses a bid for a request with `hashes` hashes. Returns false if it is not valid. Further
 * numbers are ignored, so that later versions can add some. */
bool bid_parse(struct gs_slice text, uint32_t hashes, struct bid *out);

/* Adds requests that the caller's node has sent to the instance since it asked for the bid. */
void bid_add_requests(struct bid *b, uint32_t count);
/* Returns what it costs to send a request with `hashes` hashes to the instance. Only the order of
 * the results has a meaning. An instance without a limit counts as if it had `usual_slots`. */
double bid_cost(const struct bid *b, uint32_t hashes, uint32_t usual_slots);

/* Of two bids that cost the same, is `a` the better one for a call of this model? */
bool bid_wins_tie(const struct bid *a, const struct bid *b, uint32_t model);

struct claim { /* what a request brings to its instance's node, in the header gossamer-placement */
    /* The caller's node has kept the request, so the instance's node may hand it back instead of
     * letting it wait. */
    bool is_movable;
    uint32_t position; /* with is_movable: the bid.position for which the caller has chosen it */
    uint32_t id;       /* names the request in a withdrawal; 0: there will be none */
    uint32_t wait_s;   /* how long it may wait for a slot; 0: SLOT_WAIT_MS */
    struct prefix prefix;
    uint32_t model; /* serving_hash_model() of the request's model; 0: not known */
};

/* The text is "POSITION HASHES WAIT_S ID MODEL". A "-" stands for no position and for no hashes,
 * and what has its default is left out at the end. */
#define CLAIM_FIELD "gossamer-placement"
#define CLAIM_TEXT (48 + PREFIX_TEXT)
struct gs_slice claim_text(const struct claim *c, char out[static CLAIM_TEXT]);
/* A text that is not valid gives a claim that is not movable and has no hashes. */
void claim_parse(struct gs_slice text, struct claim *out);
/* Is `position` so much worse than the claimed one that the caller should choose again? */
bool claim_is_missed(const struct claim *c, uint32_t position);
