/* observe.h - lets nodes share what they observe about endpoints, so that one node can avoid a
 * failing endpoint before it has paid for all the failures itself. The control thread takes the
 * workers' observations here, and applies those of other nodes. mesh/node/evidence.h carries them
 * between the nodes. */
#pragma once

#include <gossamer/proxy.h>

/* Records carry these numbers, so they must not change. */
enum observation_kind {
    OBSERVED_FAILURE = 1,
    OBSERVED_RECOVERY = 2, /* a trial request to an ejected endpoint succeeded */
    OBSERVED_COOLING = 3,  /* 429 or 503 with Retry-After */
    OBSERVED_SUCCESS = 4,  /* first success after failures; never in a record */
};

struct observation {
    enum observation_kind kind;
    /* Failures in a row, by cause. Each count stops at EVIDENCE_FAILURES. */
    uint8_t failures[PROXY_EJECTION_CAUSES];
    uint64_t endpoint; /* the endpoint's tracker_evidence.id, which is the same on all nodes */
    /* For a cool-down, a keyed hash of the request's credential, or 0 if it had none. */
    uint64_t credential;
    /* When the observation was made, and when it expires. Both are on this node's monotonic clock,
     * and are signed because a report of another node may date from before that clock's start. */
    int64_t at_ms, until_ms;
    /* The endpoint's tracker, and its subset, which is identified by the number of its counters
     * (subset.stat_out). Both are valid only on the node that made the observation. */
    uint32_t tracker, subset;
};

/* What other nodes have reported about one endpoint: for each cause, the number of failures and of
 * reporting nodes. */
struct reported {
    uint32_t failures[PROXY_EJECTION_CAUSES], observers[PROXY_EJECTION_CAUSES];
};

/* Take the next observation of a worker. False: there is none. */
bool observe_next(struct proxy *p, uint32_t worker, struct observation *out);
/* When a worker has new observations, it wakes the control thread through
 * proxy_options.observations. It does not do so a second time until this function is called. So
 * call it before each round of observe_next(). */
void observe_listen(struct proxy *p);

/* Ejects the endpoint, and returns true, if the reports of other nodes and this node's own failures
 * justify that. `subset` identifies the subset in which the endpoint failed on this node, by the
 * number of its counters (subset.stat_out). If `subset` is NO_ID, the endpoint is ejected only if
 * the policies of all subsets that contain it agree. */
bool observe_failures(struct proxy *p, const struct service *s, const struct endpoint *e,
                      uint32_t subset, const struct reported *r, uint64_t now_ms);
/* Starts a cool-down: until until_ms, requests with this credential avoid the endpoint. A longer
 * cool-down that is running stays as it is. */
void observe_cooling(struct proxy *p, uint32_t tracker, uint64_t credential, uint64_t until_ms);
