/* rate.h - the state of rate limits. All workers share it without a lock, and it survives changes
 * of the snapshot. */
#pragma once

#include <gossamer/route.h>
#include <gossamer/spending.h>

struct rates;
struct rates *rate_new(uint64_t secret); /* keys the hash of header values */
void rate_free(struct rates *r);

struct rate_request {
    const struct caller *from;
    const struct route_table *routes; /* of the host; NULL: none */
    const struct head *head;
    uint64_t now_ns;
    struct spending *spending; /* for budgets */
    /* Gets what is reserved, or NULL. NULL: no model gets the request. */
    struct spending_charge **charge;
    /* If a rule leads to another service, the budgets of that service count too, because it adds
     * the key. Otherwise a second host name would be a way around them. May be zeroed. */
    struct host_target destination;
    bool has_prompt;              /* see struct spending_request */
    uint32_t in_flight;           /* the same */
    uint64_t output_nanos;        /* the same */
    bool is_exempt;               /* from budgets of tokens; see billing_is_exempt() */
    struct spending_value *value; /* gets that of the first budget that has one; may be NULL */
};
/* s: may be NULL, or of an older snapshot. */
struct host_target rate_destination(const struct snapshot *root, const struct service *s);
/* Counts a request for all limits of the host that apply to it, and returns NULL. If one of them is
 * reached, it counts for none: returns that limit, and sets *wait_s (at least 1). */
const struct rate_limit *rate_take(struct rates *r, const struct virtual_host *host,
                                   const struct rate_request *q, uint32_t *wait_s);
/* The same for the budgets alone. host: may be NULL. */
const struct rate_limit *rate_take_budgets(const struct virtual_host *host,
                                           const struct rate_request *q, uint32_t *wait_s);

#define RATE_RESERVED_FORMAT "%s; requests in flight have reserved the rest" /* after a budget */
#define RATE_RESERVED_WAIT_S 5
/* Writes the error for a request that the limit `l` has refused, and returns its reason. If only
 * reservations fill a budget, it sets *wait_s to a few seconds. */
enum reason rate_explain(const struct rate_limit *l, const struct rate_request *q,
                         char details[static ROUTE_DETAILS_BYTES], uint32_t *wait_s);

/* For a take-over. for (at = 0; rate_export(r, &at, values); at++) visits the buckets in use. */
bool rate_export(const struct rates *r, uint64_t *at, uint64_t values[static 3]);
void rate_import(struct rates *r, uint64_t at, const uint64_t values[static 3]);
uint64_t rate_secret(const struct rates *r);
void rate_set_secret(struct rates *r, uint64_t secret); /* before any request */
