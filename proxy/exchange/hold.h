/* hold.h - holds a request in X_PAUSED before it is sent, until something has arrived that a
 * decision needs, such as the body. A hold can start in several places. When it is over, its
 * callback must continue as the table shows, fail the exchange, or hold it again.
 *
 *     where the hold starts      endpoint           the callback continues with
 *     after exchange_prepare()   not chosen yet     exchange_proceed()
 *     in enforce_admit()         stays chosen       attempt_continue()
 *     in proxy/inference         see placement.h
 *
 * The time of a hold never counts against an endpoint. If the exchange ends during a hold, the
 * callback is not called. */
#pragma once

#include "proxy/exchange/exchange.h"

enum hold_result { HOLD_RELEASED, HOLD_TIMED_OUT };
typedef void (*hold_cb)(struct exchange *x, enum hold_result result, void *arg);
typedef bool (*hold_check_cb)(const struct exchange *x);

struct hold { /* in the arena of the exchange */
    /* The code that started the hold may put it into a list of its own with this link. The hold is
     * removed from that list when it ends in any way. */
    struct gs_list link;
    struct exchange *exchange;
    size_t body_bytes;  /* see hold_for_body(); 0: it does not wait for the body */
    size_t ahead_bytes; /* the body is read until it has more than this; 0: only its start */
    hold_check_cb has_seen_enough;
    hold_cb on_over;
    void *arg;
};

/* Holds the request until hold_end() is called, or at most for limit_ms. Sets x->hold. */
void hold_start(struct exchange *x, uint64_t limit_ms, hold_cb on_over, void *arg);
/* Holds the request until its body is complete, or until x->body.kept has more than `bytes`. Call
 * it only if neither is the case yet. A client that waits for a 100 response gets it now.
 * has_seen_enough may be NULL. It is called after each part of the body, and ends the hold early by
 * returning true. */
void hold_for_body(struct exchange *x, size_t bytes, uint64_t limit_ms,
                   hold_check_cb has_seen_enough, hold_cb on_over, void *arg);
/* Goes on reading the body during a long hold, up to this size and while memory is plentiful.
 * Otherwise the upload would stall, and timeouts.body_idle would end it. */
void hold_read_ahead(struct exchange *x, size_t bytes);
/* Does the kept body begin with something other than a JSON object? Such a body is not worth
 * waiting for, and it may be a stream whose sender waits for the response before it goes on. */
bool hold_has_other_body(const struct exchange *x);

/* If this node holds a request of another node, that node must not blame the instance for the delay
 * or for a reset. So hold_report() sends it a 100 response with the cause in gossamer-held. A
 * wait for a slot can be long, so its end is reported too, with HOLD_NONE. */
enum hold_cause { HOLD_NONE, HOLD_FOR_BODY, HOLD_FOR_KEYS, HOLD_FOR_SLOT };
void hold_report(struct exchange *x, enum hold_cause cause);
/* On the calling node: reads the header gossamer-held, which hold_report() sends, from an interim
 * response. Returns false if the response is no such report. */
bool hold_read_report(struct exchange *x, const struct head *h);
/* Might this failure have happened because the instance's node was holding the request, and not
 * through a fault of the instance? */
bool hold_may_cause(const struct exchange *x, enum reason r);

/* The functions below require x->hold. */
void hold_end(struct exchange *x, enum hold_result result); /* calls on_over */
void hold_cancel(struct exchange *x);                       /* does not call on_over */
void hold_on_request(struct exchange *x); /* a part of the body has arrived, or its end */
