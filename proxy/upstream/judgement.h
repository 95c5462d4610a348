/* judgement.h - decides whether trouble is one instance's own, or that of its whole service.
 *
 * Ejecting, retrying and preferring a zone all assume that another instance has room. Suppose that
 * two instances run at 80 % of their capacity, and one begins to fail. Round robin then loses half
 * of the calls. If the other instance got them all, its queue would outgrow the callers' patience,
 * and no call would be answered. So when no instance does well, the node acts like round robin, and
 * adds no load.
 *
 * The node keeps two shares of each endpoint's recent calls: those that have *failed*, and those
 * that were *late*. It compares them with the *good peers*, which are the lower quartile of the
 * usable endpoints, or among four the best one. A mean would let two broken instances excuse each
 * other. The functions are pure, and any thread may call them. */
#pragma once

#include <gossamer/judgement.h>
#include <gossamer/limits/requests.h>

#define JUDGEMENT_OFTEN 0.1f       /* a lower share of failed or late calls decides nothing */
#define JUDGEMENT_LATE_RATIO 3     /* a call is late after this many times the time of a calm one */
#define JUDGEMENT_LATE_MIN_MS 1000 /* a quicker call is never late */

/* The endpoints that are compared with each other: those of the first priority, in any zone. */
static inline struct endpoint_group
judgement_peers(const struct subset *s)
{
    if (s->balance)
        return s->balance->peers;
    return (struct endpoint_group){ .endpoints = s->endpoints,
                                    .count = s->count,
                                    .cumulative_weight = s->cumulative_weight };
}

/* ---- recording ---- */

void judgement_set(struct judgement_record *r, struct judgement_shares shares, uint64_t now_ms);
/* `in_flight` is the number of this node's calls at the endpoint. */
void judgement_add_result(struct judgement_record *r, bool has_failed, uint32_t in_flight,
                          uint64_t now_ms);
void judgement_add_time(struct judgement_record *r, bool is_late, double calm_ms, uint64_t now_ms);
/* Call it when a call begins. `others` is the number of further calls in flight at the endpoint. */
void judgement_add_call(struct tracker_evidence *endpoint, uint32_t others, uint64_t now_ms);
/* Records that the endpoint has answered a call, or refused it with 429 while it had others. */
void judgement_add_admission(struct judgement_record *r, bool is_refused, uint64_t now_ms);
/* Records that a call has ended without its answer after waited_ms. `pace` is that of its kind. */
void judgement_add_loss(struct judgement_record *r, const struct pace_record *pace,
                        uint64_t waited_ms, uint64_t now_ms);

/* ---- judging ---- */

/* With long calls, callers give up before the node can see that an endpoint is late. The endpoint
 * then has a queue of calls that nobody waits for, and answers none in time: it has *collapsed*.
 * That must not recur as soon as it is on time again, so it counts as full for 20 times the
 * callers' patience. */
static inline bool
judgement_is_full(const struct judgement_record *r, uint64_t now_ms)
{
    return now_ms < r->collapsed_ms + GS_MIN(20 * r->patience_ms, (uint64_t)TROUBLE_FULL_MAX_MS);
}

/* Has a late call ended there without an answer in the last minutes? */
static inline bool
judgement_has_lost(const struct judgement_record *r, uint64_t now_ms)
{
    return r->lost_call_ms != 0 && now_ms < r->lost_call_ms + TROUBLE_FULL_MAX_MS;
}

/* Have nearly all calls failed there a moment ago? */
static inline bool
judgement_was_down(const struct judgement_record *r, uint64_t now_ms)
{
    return r->down_ms != 0 && now_ms < r->down_ms + TROUBLE_RETURN_MS;
}

/* If this is false, a call may go to the endpoint whatever the state of its service. So the usual
 * request needs only this test. */
static inline bool
judgement_is_doubtful(const struct judgement_record *r, uint64_t now_ms)
{
    return r->failing >= JUDGEMENT_OFTEN || r->late >= JUDGEMENT_OFTEN ||
           r->refused >= JUDGEMENT_OFTEN || judgement_was_down(r, now_ms) ||
           (r->collapsed_ms != 0 && judgement_is_full(r, now_ms));
}

/* Does a queue seem to form there? That shows before calls are late, but less surely. */
bool judgement_has_queue(const struct tracker_evidence *endpoint);
/* Have the endpoint's recent calls shown that it has no room, for example by being late? */
bool judgement_shows_strain(const struct tracker_evidence *endpoint, uint32_t load,
                            uint64_t now_ms);
/* Have they shown that, or is this load probably more than the endpoint can handle? */
bool judgement_is_strained(const struct tracker_evidence *endpoint, uint32_t load, uint64_t now_ms);
/* Has it only just collapsed, so that it needs a pause to work off its queue? */
bool judgement_needs_rest(const struct tracker_evidence *endpoint, uint64_t now_ms);
/* Should all endpoints take turns, because the good peers are overloaded or full? */
bool judgement_lacks_room(const struct trackers *t, const struct subset *s, uint64_t now_ms);
/* Are the good peers late half of the time, or full? Unlike judgement_lacks_room(), this does not
 * weigh a few late calls against the errors of another endpoint. */
bool judgement_is_saturated(const struct trackers *t, const struct subset *s, uint64_t now_ms);
/* Do the good peers of `e` reach one of these two shares? A heavy tail alone can make one call in
 * seven late, so lateness counts only from a quarter on. No share reaches 2. */
bool judgement_peers_reach(const struct trackers *t, const struct subset *s,
                           const struct endpoint *e, struct judgement_shares least,
                           uint64_t now_ms);
#define PEERS_FAIL ((struct judgement_shares){ .failing = JUDGEMENT_OFTEN, .late = 2 })
#define PEERS_ARE_LATE ((struct judgement_shares){ .failing = 2, .late = 0.25f })
#define PEERS_WERE_LATE ((struct judgement_shares){ .failing = 2, .late = 0.15f })
#define PEERS_STRUGGLE ((struct judgement_shares){ .failing = JUDGEMENT_OFTEN, .late = 0.25f })
/* Do the good peers of `e` often fail, and is `e` not much worse? It is then no outlier, and should
 * not be ejected. */
bool judgement_is_like_peers(const struct trackers *t, const struct subset *s,
                             const struct endpoint *e, uint64_t now_ms);
