/* observe.h - what workers observe about endpoints, and how reports of other nodes act on them.
 * Control thread. mesh/node/evidence.h carries both between the nodes. */
#pragma once

#include <gossamer/proxy.h>

enum observation_kind { /* these numbers are in records */
                        OBSERVED_FAILURE = 1,
                        OBSERVED_RECOVERY =
                            2,                /* a trial request to an ejected endpoint succeeded */
                        OBSERVED_COOLING = 3, /* 429 or 503 with Retry-After */
                        OBSERVED_SUCCESS = 4, /* the first one after failures; not in records */
};

struct observation {
    enum observation_kind kind;
    uint8_t failures[PROXY_EJECTION_CAUSES]; /* in a row, each at most EVIDENCE_FAILURES */
    uint64_t endpoint;                       /* slot_evidence.id */
    uint64_t credential;     /* of a cool-down: a keyed hash; 0: the request had none */
    int64_t at_ms, until_ms; /* on this node's monotonic clock; may be before its start */
    uint32_t slot, subset;   /* only on the observing node; subset: its stat_out */
};

struct reported { /* by other nodes about one endpoint, by cause */
    uint32_t failures[PROXY_EJECTION_CAUSES], observers[PROXY_EJECTION_CAUSES];
};

/* Take the next observation of a worker. False: there is none. */
bool observe_next(struct proxy *p, uint32_t worker, struct observation *out);
/* Allow one more wake by proxy_options.observations. Call this before observe_next(). */
void observe_listen(struct proxy *p);

/* Eject the endpoint if the reports and this node's own failures call for it.
 * subset: stat_out of the subset in which it failed here. With NO_ID, the policies of all subsets
 * that have the endpoint must agree. True: it was ejected. */
bool observe_failures(struct proxy *p, const struct service *s, const struct endpoint *e,
                      uint32_t subset, const struct reported *r, uint64_t now_ms);
/* Make requests with this credential avoid the endpoint. Never shortens a cool-down. */
void observe_cooling(struct proxy *p, uint32_t slot, uint64_t credential, uint64_t until_ms);
