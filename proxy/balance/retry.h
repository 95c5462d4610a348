/* retry.h - decides whether a failed request is sent again: rules 3 and 4 of README.md.
 *
 * Without a rule's `retries`, a request is repeated only where that is safe, and within a budget.
 * With it, a node acts as Envoy does: requests with any method are retried, after a pause. Either
 * way, it withholds a retry that would only feed a queue or an outage. The retry of a request that
 * no instance has read is always free, because it adds no work. */
#pragma once

#include <gossamer/head.h>

#include "proxy/balance/balancer.h"

/* ---- the budget ---- */

/* A subset's retries as a debt, which its further requests repay. While its instances fail, a retry
 * costs more, less debt is allowed, and time repays none. Initially all zero. */
struct retry_budget {
    _Atomic int32_t debt; /* in requests */
    _Atomic uint64_t repaid_ms;
    _Atomic uint64_t failing_since_ms, failing_ms; /* the first and last retry of this outage */
};

/* Call it once for each request. */
static inline void
retry_earn(struct retry_budget *b)
{
    if (atomic_load_explicit(&b->debt, memory_order_relaxed) > 0)
        atomic_fetch_sub_explicit(&b->debt, 1, memory_order_relaxed);
}
/* Pays for one retry at the usual price, or returns false. `load` is that of the subset. */
bool retry_spend(struct retry_budget *b, uint32_t load, uint64_t now_ms) GS_MUST_CHECK;
/* Suppose that a server fails the first attempt of each call, for example while it loads what the
 * call needs. Retries then do their job, so a request that succeeds gets back those that were
 * `refundable`. */
void retry_refund(struct retry_budget *b, uint32_t retries);

/* ---- the decision ---- */

enum request_progress {
    REQUEST_UNPROCESSED, /* not sent, not read, or refused: no instance has processed it */
    REQUEST_SENT,        /* sent, and there was no response */
    REQUEST_PROCESSED,   /* a response has started */
};

enum request_body {
    BODY_KEPT,      /* everything that arrived so far can be sent again */
    BODY_TOO_LARGE, /* more than REPLAY_BYTES_MAX or REPLAY_LARGE_BYTES_MAX */
    BODY_NO_MEMORY, /* the memory limit left no room for it */
    BODY_GONE,      /* it was not kept, because the request must not be repeated */
};

enum retry_limit {
    RETRY_UNLIMITED,
    RETRY_TOO_LARGE,
    RETRY_NO_MEMORY,
    RETRY_OVER_BUDGET,
    RETRY_IN_TROUBLE, /* no instance of the service does well */
    RETRY_SUSPECT,    /* the request may be what crashes the instances */
};
const char *retry_limit_text(enum retry_limit limit); /* NULL for RETRY_UNLIMITED */

struct retry_facts {
    const struct retry_policy *policy; /* `retries` of the rule; NULL: the default */
    bool listed;                       /* with a policy: its retryOn lists this failure */
    unsigned retries;                  /* made so far */
    enum request_progress progress;
    enum request_body body;
    bool idempotent;
    bool stale;   /* it failed on a reused connection that the instance had probably closed */
    bool inbound; /* the request is from another node, which can try other endpoints itself */
    bool others;  /* there are endpoints that were not tried yet */
    enum retry_limit refused_by; /* a limit that allows no retry at another endpoint, if any */
    /* How often the request was sent to the same endpoint again after a stale connection. */
    unsigned resent;
    bool stays; /* no other endpoint can serve it as well, and a new connection may be enough */
    unsigned losses; /* connections that were lost after it had been sent, this one included */
    /* The endpoint has responded with an error, or has closed the connection of an attempt that was
     * in its hands. A stale connection, a silent node or a timeout shows nothing about a queue. */
    bool is_endpoints_error, is_504;
    bool is_late;      /* see record_is_late() */
    bool is_asked_for; /* by a 429, or by a short Retry-After */
    const struct endpoint *endpoint;
    const struct balancer *balancer;
    struct retry_budget *budget; /* NULL: the retry is free */
};

enum retry_action {
    RETRY_GIVE_UP,
    RETRY_SAME,  /* the same endpoint, on a new connection: costs no budget */
    RETRY_OTHER, /* another endpoint */
};

struct retry_decision {
    enum retry_action action;
    bool exhausted;         /* given up because all attempts or endpoints are used up */
    enum retry_limit limit; /* the limit that alone has prevented the retry, if any */
    bool is_refundable;
};

/* Decides whether a failed request is sent again, and where, and pays for it.
 * tests/unit/test_retry.c has the truth table. */
struct retry_decision retry_decide(const struct retry_facts *f);

struct retry_timeout { /* an attempt that has reached perTryTimeout */
    const struct endpoint *endpoint;
    bool has_alternative; /* another endpoint is usable, and was not tried */
    bool answers_others;  /* the endpoint has answered a call since the attempt began */
    bool was_cut_before;  /* an earlier attempt has reached that timeout too */
    double waited_ms;
    double usual_ms, longest_ms; /* of the recent answers to such calls; 0: unknown */
};

/* Returns true if the attempt should be cut and retried, and false if it should run on. */
bool retry_may_cut(const struct balancer *b, struct retry_budget *budget,
                   const struct retry_timeout *t);

/* Does retryOn list this response, or this failure? Both return false if p is NULL. */
bool retry_lists_response(const struct retry_policy *p, const struct head *h);
bool retry_lists_failure(const struct retry_policy *p, enum reason r);
/* Returns the pause before a retry, which is random and grows with each retry. `retry` is 1 for the
 * first one. `random` is any random number. */
uint64_t retry_pause_ms(const struct retry_policy *p, unsigned retry, uint64_t random);
