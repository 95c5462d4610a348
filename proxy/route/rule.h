/* rule.h - what a rule does with a request and its response, besides choosing a destination. */
#pragma once

#include <gossamer/http.h>

#include "proxy/exchange/begin.h"
#include "proxy/state/local.h"

/* These apply the rule's changes to a request and to a response, which may then refer to the arena.
 * rule_edit_request() returns false if the path would be longer than HEAD_LINE_MAX. */
bool rule_edit_request(const struct exchange_route *r, struct head *h, struct gs_arena *arena);
void rule_edit_response(const struct exchange_route *r, const struct head *request, struct head *h,
                        struct gs_arena *arena);

/* Is there no destination, because the rule redirects or responds itself? */
bool rule_responds(const struct route_rule *r, const struct head *request);
/* Does the rule have a CORS policy that lists this origin? r may be NULL. */
bool rule_allows_origin(const struct route_rule *r, struct gs_slice origin);
/* Is it a CORS preflight to which the rule responds? */
bool rule_answers_preflight(const struct route_rule *r, const struct head *request);
struct rule_response {
    struct head head;
    struct gs_slice body;
    /* It responds to a CORS preflight request, so rule_edit_response() must not be applied. */
    bool is_preflight;
};
/* Builds the rule's own response. It refers to the rule and the arena. */
struct rule_response rule_response(const struct exchange_route *r, const struct head *request,
                                   struct gs_slice id, struct gs_arena *arena);

/* Returns true at random, in `share` of SHARE_ALL calls. */
bool rule_is_hit(struct gs_rng *rng, uint32_t share);

struct rule_fault {
    uint64_t delay_ms; /* before the request is sent; 0: none */
    unsigned status;   /* respond with this status instead of forwarding; 0: none */
};
/* Returns the delay and the error status that the rule's fault injection adds to one request. r may
 * be NULL. */
struct rule_fault rule_fault(const struct route_rule *r, struct gs_rng *rng);

/* Applies the edits `e`, which may be NULL, to h. Variables in header values are read from
 * `request`. */
void rule_edit_headers(struct head *h, const struct head *request, const struct header_edits *e,
                       struct gs_arena *arena);
