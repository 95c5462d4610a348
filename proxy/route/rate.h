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
};
/* Counts a request for all limits of the host that apply to it, and returns NULL. If one of them is
 * reached, it counts for none: returns that limit, and sets *wait_s (at least 1). */
const struct rate_limit *rate_take(struct rates *r, const struct virtual_host *host,
                                   const struct rate_request *q, uint32_t *wait_s);

/* For a take-over. for (at = 0; rate_export(r, &at, values); at++) visits the buckets in use. */
bool rate_export(const struct rates *r, uint64_t *at, uint64_t values[static 3]);
void rate_import(struct rates *r, uint64_t at, const uint64_t values[static 3]);
uint64_t rate_secret(const struct rates *r);
void rate_set_secret(struct rates *r, uint64_t secret); /* before any request */
