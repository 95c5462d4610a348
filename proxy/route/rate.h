/* rate.h - the state of rate limits. All workers share it without a lock, and it survives changes
 * of the snapshot. */
#pragma once

#include <gossamer/route.h>
#include <gossamer/spending.h>

struct rates;
struct rates *rate_new(uint64_t secret); /* the secret seeds the hash of header values */
void rate_free(struct rates *r);

struct rate_request {
    const struct caller *from;
    const struct route_table *routes; /* of the host; NULL: none */
    const struct head *head;
    uint64_t now_ns;
    /* What has been spent so far against the budgets of money, tokens and requests. */
    struct spending *spending;
    /* An output: *charge receives the reservation that the request has made in its spending
     * budgets, or NULL if it has made none. Leave `charge` itself NULL if the request does not go
     * to a model. */
    struct spending_charge **charge;
    /* The service that a rule sends the request to, if that is not the host that was called;
     * otherwise zeroed. The budgets of that service apply too, because it adds the provider's API
     * key. If they did not, a caller could avoid them by using a second host name. */
    struct host_target destination;
    /* For in_flight and output_nanos, see struct spending_request. */
    uint32_t in_flight;
    uint64_t output_nanos;
    bool is_exempt; /* budgets of tokens do not apply; see billing_is_exempt() */
    /* A budget may count separately for each value of a header, such as for each user. This
     * receives the request's value for the first such budget, where whole headers come first. It
     * must be empty before, and may be NULL. */
    struct spending_value *value;
};
enum rate_trait {
    RATE_ANY = 1,        /* there is a limit */
    RATE_BUDGET = 2,     /* one is a budget */
    RATE_TOKENS = 4,     /* one counts tokens or their cost */
    RATE_NEEDS_HTTP = 8, /* one depends on the request */
};
/* Describes the limits of a host, which may be NULL. A limit changes how calls are treated even if
 * it does not count them. So those of a tenant are left out for the callers of other namespaces.
 * from == NULL: the caller may be anyone. */
unsigned rate_traits(const struct virtual_host *host, const struct caller *from);
/* Does service `s` have a budget of its own in `root`? `from` is as above. */
bool rate_has_budget(const struct snapshot *root, const struct service *s,
                     const struct caller *from);
/* Might the request meet a limit of the host that applies to only some callers, or to each of them
 * by itself? If so, and its caller is unknown, it must be refused. To charge it to `from`, which is
 * then the node, would let a caller escape its own limit. To charge it to all callers would let a
 * stranger use theirs up. */
bool rate_depends_on_caller(struct host_target to, const struct caller *from, const struct head *h);
#define RATE_UNKNOWN_CALLER "denied: a limit depends on the caller, which could not be identified"
/* Counts a request against all limits of the host that apply to it, and returns NULL. If one of
 * them is reached, the request counts against none. Then it returns that limit, and sets *wait_s to
 * the seconds until the client may try again (at least 1). */
const struct rate_limit *rate_take(struct rates *r, const struct virtual_host *host,
                                   const struct rate_request *q, uint32_t *wait_s);
/* Like rate_take(), but only for budgets. host may be NULL. */
const struct rate_limit *rate_take_budgets(const struct virtual_host *host,
                                           const struct rate_request *q, uint32_t *wait_s);

/* Like rate_explain(), for a budget that has refused a call at this time since 1970. */
enum reason rate_explain_budget(struct spending_refusal why, uint64_t wall_ms,
                                char details[static ROUTE_DETAILS_BYTES], uint32_t *wait_s);
/* Writes the error text for a request that the limit `l` has refused, and returns the reason. If a
 * budget is full only because of what requests in flight have reserved, it sets *wait_s to a few
 * seconds. */
enum reason rate_explain(const struct rate_limit *l, const struct rate_request *q,
                         char details[static ROUTE_DETAILS_BYTES], uint32_t *wait_s);

/* How often a key has found no free bucket, so that it had to take or share another one. */
uint64_t rate_overflows(const struct rates *r);

/* Exports the token buckets that are in use, for a new process that takes over from this one. Each
 * call finds the next bucket at or after index *at, and returns false if there is none. Use it as
 * in: for (at = 0; rate_export(r, &at, values); at++). */
bool rate_export(const struct rates *r, uint64_t *at, uint64_t values[static 3]);
void rate_import(struct rates *r, uint64_t at, const uint64_t values[static 3]);
uint64_t rate_secret(const struct rates *r);
void rate_set_secret(struct rates *r, uint64_t secret); /* call it before the first request */
