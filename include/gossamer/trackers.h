/* trackers.h - the changing state of each endpoint, such as its requests in flight and its
 * ejection. Snapshots (snapshot.h) are immutable and are replaced often, so this state lives in a
 * tracker, in an array that never moves. An endpoint in a snapshot has only the number of its
 * tracker. */
#pragma once

#include <stdatomic.h>

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>
#include <gossamer/base/slice.h>
#include <gossamer/limits/shared.h>

/* Can the endpoint's node be reached? See proxy/upstream/reach.c. */
enum tracker_reach {
    TRACKER_REACHABLE,
    TRACKER_SUSPECT, /* it has not responded for a moment, perhaps because of a few lost packets */
    TRACKER_SILENT,  /* it has been silent for REACH_CERTAIN_MS, but may only be paused */
    TRACKER_GONE,    /* it refuses connections, or has been silent for STREAM_DEAD_MS */
};

struct tracker {                 /* one cache line; any worker accesses it, with relaxed atomics */
    _Atomic uint32_t generation; /* odd while the tracker is in use */
    _Atomic uint32_t active;     /* requests in flight to this endpoint, from all workers */
    _Atomic uint32_t pending;    /* requests that wait for a connection to it */
    _Atomic uint32_t pooled;     /* idle connections in pools */
    /* Consecutive failures, by kind (proxy/balance/outlier.c); 0: the last request succeeded. */
    _Atomic uint64_t faults;
    _Atomic uint64_t ejection; /* 0: not ejected; otherwise see ejection_word() */
    _Atomic uint64_t readmitted_ms;
    _Atomic uint64_t succeeded_ms; /* last successful response; 0: none yet */
    _Atomic uint32_t inbound;      /* those of `active` that other nodes have sent */
    /* Consecutive ejections; reduced by one for each interval without failures. */
    _Atomic uint32_t ejections;
    /* Control thread: how many compiled services (blobs) that are still in use list the
     * endpoint. */
    uint32_t roots;
    uint8_t listed;              /* control thread: the tracker is assigned to an endpoint */
    _Atomic uint8_t unreachable; /* enum tracker_reach */
    /* snapshot_drain_active() sets this flag so that the control thread is woken when the next
     * request to the endpoint ends. */
    _Atomic bool watched;
} __attribute__((aligned(64)));
_Static_assert(sizeof(struct tracker) == 64, "a tracker is one cache line");

/* How long calls take; see proxy/balance/latency.h. Initially all zero. */
struct latency_record {
    _Atomic uint64_t at_ms; /* of the last sample */
    _Atomic float weight;   /* about how many samples the means cover */
    _Atomic float age_ms;   /* the mean age of those samples, at at_ms */
    _Atomic float mean_ms, variance, last_ms;
    _Atomic float first_ms; /* like mean_ms, but a stream counts only until its first content */
    /* The mean without a queue, or 0 if it is unknown. It rises in steps too small for a float. */
    _Atomic double baseline_ms;
    _Atomic uint64_t lowered_ms; /* when it was last set to a new minimum */
};

/* Each sample includes this, so that a hop in the network counts little when two are compared. */
#define LATENCY_HOP_MS 2

/* Returns the usual wait for the first content, rounded to microseconds, or 0 if it is unknown. */
static inline double
latency_shown_ms(const struct latency_record *r)
{
    double us = 1000 * ((double)r->first_ms - LATENCY_HOP_MS);

    return r->weight > 0 ? (double)(uint64_t)GS_MAX(us, 1.0) / 1000 : 0;
}

/* The result of an attempt. */
enum balance_result {
    BALANCE_CLIENT_ERROR, /* the request or the endpoint may have caused it, as with most 4xx */
    BALANCE_REJECTED,     /* an instance has responded with 429 */
    BALANCE_FAILURE,
    BALANCE_ERRORS, /* the number of the results above */
    BALANCE_SUCCESS = BALANCE_ERRORS,
    BALANCE_UNKNOWN,
};

/* What the balancer knows about an endpoint; see proxy/balance/record.h. Initially all zero. */
struct balance_record {
    struct latency_record latency;
    _Atomic uint64_t rated_ms; /* when the rates were set; they fade from then on */
    _Atomic float rates[BALANCE_ERRORS], lasting_rate;
    _Atomic bool has_errors;      /* one of the rates is above 0 */
    _Atomic bool has_just_failed; /* the last attempt that they count was a failure */
    _Atomic uint32_t limit;       /* of the load; 0: the initial one */
    _Atomic float delay;          /* the recent latency, in baselines */
    _Atomic float saturation;     /* as of passed_ms */
    /* The baseline of the last call that was delayed, and until when its queue may last. */
    _Atomic float queued_baseline_ms;
    _Atomic uint64_t queued_until_ms;
    _Atomic uint64_t lost_ms; /* when a call was last given up in a queue; 0: never */
    _Atomic uint64_t passed_ms;
};

/* The rest of an endpoint's state. It is kept apart from struct tracker, because most requests only
 * read it. */
struct tracker_evidence {
    uint64_t id; /* hash of the endpoint's key; the same on all nodes */
    struct balance_record record;
    _Atomic uint64_t asked_ms; /* when this node last picked it for a request */
    /* Corrections of its load (proxy/agents/calls/work.h): the tasks that run there without an open
     * request, as a union task_counts, and the open requests that only listen. */
    _Atomic uint64_t tasks;
    _Atomic uint32_t listeners;
    /* When the endpoint last answered anybody, when a caller last gave up waiting for it, and when
     * that last counted as a fault (proxy/exchange/hang.h); 0: never. */
    _Atomic uint64_t answered_ms, timed_out_ms, hung_ms;
    _Atomic uint64_t hung_key; /* the consistent hash of that request; 0: it had none */
    /* When the last pause ends that the endpoint has asked for with Retry-After. */
    _Atomic uint64_t cooling_until_ms;
    /* Until when requests fail at once if the endpoint is unreachable (proxy/upstream/reach.c). */
    _Atomic uint64_t lost_until_ms;
    /* Since when attempts have got no response, and when this node last concluded that the endpoint
     * no longer serves its sessions (proxy/route/affinity.c). A later response cancels both. */
    _Atomic uint64_t silent_since_ms, given_up_ms;
    _Atomic uint64_t work_failed_ms; /* when a task or tool call last failed; 0: never */
    _Atomic uint32_t work_successes; /* successful tasks and tool calls, of all callers; it wraps */
    /* The calls in a row that it has won in an auction and then refused, and the auctions that it
     * still has to sit out for that (proxy/agents/inference/auction.c). */
    _Atomic uint8_t refusals, auctions_to_skip;
    _Atomic uint64_t early_trial_ms; /* when a pick may next test it before its ejection is over */
    /* If other nodes report that an ejected endpoint works again, this node allows a trial request
     * early. Until this time, their reports cannot cause another one. Control thread. */
    uint64_t next_trial_ms;
    /* For a server outside the mesh: why the last connection to it failed (enum reason). A response
     * resets this to 0. */
    _Atomic uint8_t connect_failure;
    /* The enum reason of the last failure that the response's status did not show, such as an error
     * inside a stream. A success resets this to 0. */
    _Atomic uint8_t hidden_failure;
    /* The last error with an unknown code, and who has got it (see failover.c). A success resets
     * this to 0. */
    _Atomic uint64_t unknown_error;
    /* For an endpoint that we have only guessed to speak HTTP (may_be_tls): it has responded to
     * plain HTTP with 2xx. */
    _Atomic bool speaks_http;
};

/* tracker.ejection has the end of the ejection in ms, shifted left by 2, and one of these states in
 * its low bits. EJECTION_OUT: the endpoint gets no requests. EJECTION_TRIED: one trial request is
 * testing it. */
enum { EJECTION_OUT = 1, EJECTION_TRIED = 2 };
static inline uint64_t
ejection_until_ms(uint64_t ejection)
{
    return ejection >> 2;
}
static inline uint64_t
ejection_word(uint64_t until_ms, unsigned state)
{
    return until_ms << 2 | state;
}

static inline enum tracker_reach
tracker_reach(const struct tracker *s)
{
    return atomic_load_explicit(&s->unreachable, memory_order_relaxed);
}

/* This includes a mere suspicion. Before you move a session, test for TRACKER_GONE instead. */
static inline bool
tracker_is_unreachable(const struct tracker *s)
{
    return tracker_reach(s) != TRACKER_REACHABLE;
}

/* Must a request avoid the endpoint because of its node? A request is bound if it belongs to a
 * sticky client, and then a suspicion is not enough. */
static inline bool
tracker_is_out_of_reach(const struct tracker *s, bool is_bound)
{
    return tracker_is_unreachable(s) && (!is_bound || tracker_reach(s) >= TRACKER_SILENT);
}

/* One tracker that all hosts unknown to the mesh share. It is always in use. */
#define TRACKER_EGRESS TRACKERS_MAX

struct trackers;
struct trackers *trackers_new(void);
void trackers_free(struct trackers *s);
/* Gets the tracker for an endpoint's key (service, owner, address): the one that it has already, or
 * else a free one. Returns GS_E_LIMIT if all trackers are in use. Control thread. */
gs_err trackers_get(struct trackers *s, struct gs_slice key, uint32_t *tracker) GS_MUST_CHECK;
/* Call when a new compiled service (a blob) has an endpoint with this tracker. */
void trackers_ref(struct trackers *s, uint32_t tracker);
/* Call when a compiled service that had called trackers_ref() is freed. */
void trackers_unref(struct trackers *s, uint32_t tracker);
/* Releases the trackers that no compiled service (blob), request or pooled connection uses any
 * more. */
void trackers_reap(struct trackers *s);
size_t trackers_used(const struct trackers *s);
/* Iterates over the trackers in use, and lends their keys:
 * for (uint32_t at = 0; trackers_next(s, &at, &key); at++) */
bool trackers_next(const struct trackers *s, uint32_t *at, struct gs_slice *key);
struct tracker *trackers_at(const struct trackers *s, uint32_t tracker);
struct tracker_evidence *trackers_evidence(const struct trackers *s, uint32_t tracker);
/* Ends the endpoint's ejection (its exclusion from requests after failures) now, so that the next
 * request tests the endpoint. */
void trackers_allow_trial(const struct trackers *s, uint32_t tracker, uint64_t now_ms);
