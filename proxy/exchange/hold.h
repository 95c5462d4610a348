/* hold.h - lets a step wait (steps.def). The request is then held in X_PAUSED, until something has
 * arrived that a decision needs, such as the body.
 *
 * A step starts a hold and returns its result. When the hold is over, its callback finishes the
 * step, and returns what the step would have returned. If the exchange ends during a hold, the
 * callback is not called. The time of a hold never counts against an endpoint. */
#pragma once

#include "proxy/exchange/exchange.h"

enum hold_result { HOLD_RELEASED, HOLD_TIMED_OUT };
typedef struct step_result (*hold_cb)(struct exchange *x, enum hold_result result, void *arg);
typedef bool (*hold_check_cb)(const struct exchange *x);

struct hold { /* in the arena of the exchange */
    /* The code that started the hold may put it into a list of its own with this link. The hold is
     * removed from that list when it ends in any way. */
    struct gs_list link;
    struct exchange *exchange;
    size_t body_bytes;  /* see hold_for_body(); 0: it does not wait for the body */
    size_t ahead_bytes; /* the body is read until it has more than this; 0: only its start */
    hold_check_cb has_seen_enough;
    hold_cb on_over; /* NULL: the request simply goes on */
    void *arg;
    bool awaits_turn; /* all has arrived, but the worker has other bodies to read first */
};

/* Holds the request until hold_end() is called, or at most for limit_ms. Sets x->hold. The step
 * must not end the hold before it has returned. */
struct step_result hold_start(struct exchange *x, enum wait wait, uint64_t limit_ms,
                              hold_cb on_over, void *arg);

struct body_wait {
    enum wait wait;
    size_t bytes;
    uint64_t limit_ms; /* includes the time for which earlier steps have waited for the body */
    /* May be NULL. It is called after each part of the body, and ends the hold early by returning
     * true. */
    hold_check_cb has_seen_enough;
    hold_cb on_over;
};
/* Holds the request until its body is complete, until x->body.kept has more than h->bytes, or until
 * it has seen enough. If that is the case already, or if h->bytes is 0, this calls on_over at once,
 * and returns its result. A client that waits for a 100 response gets it now. A large body may also
 * have to wait for its turn (pace.h), because on_over will read it. */
struct step_result hold_for_body(struct exchange *x, const struct body_wait *h);
/* Holds a request whose step must read so many bytes, after pace_take() has refused that. */
struct step_result hold_for_turn(struct exchange *x, enum wait wait, size_t bytes, hold_cb on_over,
                                 void *arg);
/* Goes on reading the body during a long hold, up to this size and while memory is plentiful.
 * Otherwise the upload would stall, and timeouts.body_idle would end it. */
void hold_read_ahead(struct exchange *x, size_t bytes);
/* Does the kept body begin with something other than a JSON object? Such a body is not worth
 * waiting for, and it may be a stream whose sender waits for the response before it goes on. */
bool hold_has_other_body(const struct exchange *x);

/* Might the rest of the request's body be large? Few bodies without a length are, so those count
 * only once they have shown it, or while memory is getting short. A copy of another request has had
 * its turn as that one. */
static inline bool
hold_is_large_upload(const struct exchange *x)
{
    if (x->request_ended || x->head.framing == FRAMING_NONE || x->route.is_mirror ||
        x->route.is_inner)
        return false;
    if (x->head.has_length)
        return x->head.length > REPLAY_BYTES_MAX;
    return x->body.is_needed ||
           ((x->result.received > REPLAY_BYTES_MAX || x->worker->loop->blocks.frugal) &&
            !x->head.is_grpc && !x->head.is_connect);
}

/* STEP_INTAKE: holds the request until there is memory to pass its body on (state/intake.h). */
struct step_result hold_for_memory(struct exchange *x);
/* Call it when a part of a body without a length arrives in X_SENT. If the body turns out to be
 * large, it takes its turn now, and request_room() must be 0 while it waits. */
void hold_on_unsized_upload(struct exchange *x);

/* The next two functions require x->hold. */
void hold_end(struct exchange *x, enum hold_result result); /* the request goes on with its steps */
void hold_on_request(struct exchange *x); /* a part of the body has arrived, or its end */

/* ---- named waits ---- */

enum wait_cause {
    DUE_TO_CALLER,
    DUE_TO_POLICY,
    DUE_TO_ISSUER,
    DUE_TO_NODE,
    DUE_TO_NETWORK,
    DUE_TO_ENDPOINT,
    DUE_TO_NOBODY /* the request only listens, so to wait is its purpose */
};

struct wait_info { /* a WAIT row of steps.def */
    const char *name;
    enum phase phase;
    enum wait_cause due_to;
    const char *word, *text;
};
extern const struct wait_info hold_waits[WAITS];

/* Adds the time of the current wait to its phase, and begins another wait, or with WAIT_NONE none.
 * A hold does that by itself. */
void hold_set_wait(struct exchange *x, enum wait wait);
void hold_cancel(struct exchange *x); /* ends any wait or hold, without a callback */

/* If this node holds a request of another node, that node must not blame the instance for the delay
 * or for a reset. So hold_report() sends it a 100 response with the wait's word in gossamer-held.
 * The end of a wait for keys or for a slot is reported too, with WAIT_NONE. */
void hold_report(struct exchange *x, enum wait wait);
/* On the calling node: reads that header from an interim response. Returns false if the response is
 * no such report. */
bool hold_read_report(struct exchange *x, const struct head *h);
/* Might this failure have happened because the instance's node was holding the request, and not
 * through a fault of the instance? */
bool hold_may_cause(const struct exchange *x, enum reason r);
