/* retry.h - decides whether a failed request is sent again, and limits retries by a budget, so that
 * they do not multiply the load when many requests fail. Pure functions: time is an argument.
 *
 * For each service, a retry is paid from one of two sources:
 *
 *     the worker's share: each request adds a fifth of a retry ─────────────┐
 *                                                                           ├─▶ one retry
 *     the node's floor: it gains 10 retries per second, and holds 100 ──────┘
 *
 * A worker's share loses a tenth of its credit each second. So with a constant load, it saves up
 * about as many retries as there are requests in two seconds. In the long run, the retries of a
 * service are at most 20 % of its requests, plus the floor. The retry of a request that no instance
 * has read is free, because it adds no work.
 *
 * If the routing rule has its own `retries` setting, that replaces all of the above and acts as in
 * Envoy: requests with any method are retried, and there is a pause before each retry. With or
 * without that setting, far fewer retries are allowed while no instance of the service does well;
 * see ../exchange/trouble.h. */
#pragma once

#include <gossamer/head.h>
#include <gossamer/snapshot.h>

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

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
};

enum retry_action {
    RETRY_GIVE_UP,
    RETRY_SAME,  /* the same endpoint, on a new connection: costs no budget */
    RETRY_OTHER, /* another endpoint, if retry_spend() allows it */
};

struct retry_decision {
    enum retry_action action;
    bool exhausted;         /* given up because all attempts or endpoints are used up */
    enum retry_limit limit; /* the limit that alone has prevented the retry, if any */
};

/* Decides whether a failed request is sent again, and where. tests/unit/test_retry.c has the truth
 * table. */
struct retry_decision retry_decide(const struct retry_facts *f);

/* Does retryOn list this response, or this failure? Both return false if p is NULL. */
bool retry_lists_response(const struct retry_policy *p, const struct head *h);
bool retry_lists_failure(const struct retry_policy *p, enum reason r);
/* Returns the pause before a retry, which is random and grows with each retry. `retry` is 1 for the
 * first one. `random` is any random number. */
uint64_t retry_pause_ms(const struct retry_policy *p, unsigned retry, uint64_t random);

/* ---- the budget ---- */

/* One worker's part of the retry budget of one service. Initially all zero. */
struct retry_share {
    uint64_t credit;    /* hundredths of a retry */
    uint64_t decayed_s; /* time of the last decay */
};

/* The retries that the whole node may make for one service, however few requests it has. Any worker
 * may use it. Initially all zero. */
struct retry_floor {
    /* A token bucket, stored as a time. Retries are earned at a steady rate, and those earned up to
     * this time are already spent. */
    _Atomic uint64_t used_ms;
};

/* Adds credit for retries. Call it once for each request. */
void retry_earn(struct retry_share *s, uint64_t now_ms);
/* Pays for one retry from the worker's own credit `s`, or else from `floor`, the minimum allowance
 * that all workers share. Returns false if both are used up. */
bool retry_spend(struct retry_share *s, struct retry_floor *floor, uint64_t now_ms) GS_MUST_CHECK;
