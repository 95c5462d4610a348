/* hang.h - recognizes an endpoint that hangs, from the callers who give up waiting for it.
 *
 * Most calls have no timeout in the mesh, so the node only sees that a caller has left. The
 * endpoint may hang, but the caller may also be impatient, or have ended a long poll. So such a
 * timeout has two effects, which need different evidence:
 *
 *     for the caller itself    its next calls prefer other endpoints, at once (silence.h)
 *     for all other callers    it counts towards an ejection, but only if the endpoint has
 *                              answered nobody meanwhile, while its peers do well
 *
 * Without this, 22 % more calls fail in the simulator's kinds `hanging` and `dying`. */
#pragma once

#include "proxy/exchange/exchange.h"

/* Returns the key under which silence.h records this caller's calls to the endpoint. */
uint64_t hang_key(const struct exchange *x, const struct tracker_evidence *endpoint);

/* Returns silence_load() for this caller at the endpoint. */
uint32_t hang_load(const struct exchange *x, const struct endpoint *e);
/* Returns the holder at which this caller stays (silence.h), or NULL if it has no usable one. */
const struct endpoint *hang_find_holder(const struct exchange *x, const struct tried *tried);
/* Call this when an attempt at a holder ends with r. It decides whether the caller stays there.
 * is_answered: the caller has got a good response, and not only the headers of a stream. */
void hang_on_holder_end(struct exchange *x, const struct endpoint *holder, enum reason r,
                        bool is_answered);

enum hang_verdict {
    HANG_NONE,    /* the caller has left too early to learn anything about the endpoint */
    HANG_UNCLEAR, /* it has waited unusually long, but the endpoint may still work */
    HANG_SHARED,  /* it has answered nobody, but the others do no better: a failure, but no fault */
    HANG_LIKELY,  /* count a fault */
};
/* Records that the caller has given up after waiting waited_ns for an answer of `e`. */
enum hang_verdict hang_on_timeout(struct exchange *x, const struct subset *s,
                                  const struct endpoint *e, uint64_t waited_ns);
/* Records that a timeout of the node, such as perTryTimeout, has ended the wait for `e`. Returns
 * true if that counts as a fault. It does not if the endpoint has answered others meanwhile,
 * because it is then only busy. The retries of a session stay at `e`, so only its first attempt
 * counts. */
bool hang_on_own_timeout(struct exchange *x, const struct endpoint *e, uint64_t waited_ns);
/* Records that the node itself has waited for `e` in vain, as for an address that drops SYNs. A
 * retry may save the call, but the caller's next ones should not wait as well. */
void hang_on_lost_wait(struct exchange *x, const struct endpoint *e, uint64_t waited_ns);
/* A server may send "started", and then hang. If such a stream counted as a success when its caller
 * gives up, that server would get the calls of a peer that refuses some. Returns true if giving up
 * on this stream should lower the endpoint's score instead, as a 4xx does. It ejects nothing,
 * because a caller can leave at will. */
bool hang_may_be_stall(const struct exchange *x);
/* Does the call go to a target that this node shares? A hard prompt can keep a provider silent. An
 * ejection or a lower score would affect all callers of the site, even if the prompt is from the
 * holder's own machine. So no silence there counts for anyone but the caller that has met it. That
 * must not depend on the request, because a caller can make a model call look like any other. */
bool hang_is_at_shared_target(const struct exchange *x);
/* Records such a silence at `e`, unless failover.c does so. r is REASON_RESPONSE_TIMEOUT or
 * REASON_CLIENT_LEFT. */
void hang_on_shared_timeout(struct exchange *x, const struct endpoint *e, enum reason r);
