/* overload.h - the overload manager, named after Envoy's. It enforces one limit, proxy.buffer_mb,
 * for the memory that traffic holds in all workers: queues, incomplete and large heads, waiting
 * bodies, the streams that peers have opened, what nghttp2 and OpenSSL allocate, and the kernel's
 * buffers of sockets (mesh/base/os/socket_memory.h).
 *
 * The node reacts at these levels of use, which are fractions of the limit:
 *
 *       above 1/8   frugal: buffers get smaller, so that the first requests of a burst leave
 *                   memory for the later ones
 *       above 1/4   large uploads wait for their turn (intake.h)
 *       above 1/2   tight: small reads and windows; no requests are mirrored, and peers that are
 *                   not members of the mesh may open no new streams
 *       above 3/4   connections and streams that have stalled are closed, until the use is down to
 *                   11/16 (consumers.h)
 *       above 7/8   urgent: a flood has come too fast to stall, so the others are closed too
 *       at 1        full: new mesh streams and large new requests are refused. A worker that has to
 *                   free memory also refuses large response heads and trailers of HTTP/2
 *
 * The last quarter is a reserve for gaps in the heap, and for what arrives between measurements.
 * Each worker has a heap of its own, so with several workers the reserve is up to 1/8 larger. The
 * levels from 11/16 to 7/8 are then lower by that much, and so is the cap of 1/2 below.
 *
 * Besides its buffers, each connection and request has a fixed size, which dropping buffers does
 * not free. The sum of these sizes is capped before it is added to the use: at 1/2 of the limit for
 * the level that closes connections, and at 3/8 for "tight" and "full". It does not count for
 * "frugal". So many open connections never leave buffers without memory. overload_admits() limits
 * that sum instead, by refusing requests.
 *
 * Request bodies that are kept only for a retry do not count towards these levels. They may use up
 * to half of the limit while that memory is free, and the oldest are dropped when other traffic
 * needs it. But they may always keep 1/16 of the limit, so that one caller's flood does not prevent
 * the retries of other callers.
 *
 * Each worker counts its own use in the gs_block_pool of its loop. It adds the changes to the
 * totals of all workers in batches of about OVERLOAD_STEP_BYTES, so those totals lag a little. */
#pragma once

#include <gossamer/http.h>

#include "proxy/state/consumers.h"

struct worker;

struct replay {          /* the memory of one body that is kept for a retry; zeroed at first */
    struct gs_list link; /* overload.replays, while bytes > 0 */
    uint32_t bytes;
};

struct overload {
    /* The request bodies that are kept for retries (struct replay), oldest first. */
    struct gs_list replays;
    /* The total bytes of the bodies in `replays`: now, and at the last overload_update(). */
    size_t replay_bytes, replay_reported;
    struct gs_defer shed;
    void (*on_excess)(struct gs_defer *d);
    /* Runs periodically during a burst of memory use, to detect the burst's end and then return the
     * free memory to the system. */
    struct gs_timer timer;
    /* This worker's highest memory use during the current burst, and since `timer` last fired. */
    size_t peak_bytes, recent_bytes;
    /* The timer for returning free heap memory to the system. It is armed when the heap's use has
     * fallen well below its peak, or when over half of the memory limit is in use. */
    struct gs_timer trim;
    /* Too little has stalled to free the excess, so the worker does not look again until then. */
    uint64_t patient_until_ms;
    size_t heap_peak_bytes; /* the highest use of the heap since it was last trimmed */
    /* The bytes in this worker's buffers at the last update. Other workers read it. */
    _Atomic size_t held_bytes;
    size_t fixed_bytes;   /* The fixed memory of connections and requests, at the last update. */
    uint32_t alike[1024]; /* requests in flight, by a hash of caller and subset */
};

/* Starts the overload manager with three callbacks. on_excess runs after a turn of the loop that
 * has left too much memory in use. on_timer runs when overload.timer fires. on_trim runs when
 * overload.trim fires; it must free what is kept for reuse, and call overload_trim(). */
void overload_start(struct worker *w, void (*on_excess)(struct gs_defer *d),
                    void (*on_timer)(struct gs_timer *t), void (*on_trim)(struct gs_timer *t));
void overload_trim(struct worker *w); /* returns free memory to the system */
void overload_stop(struct worker *w);
/* Call when the limit, or the use by other workers, may have changed. Closes nothing at once, but
 * may free what the block pool keeps for reuse. */
void overload_update(struct worker *w);
/* Returns the memory limit in bytes, which applies to all workers together. */
size_t overload_limit(const struct worker *w);
/* The use of all workers, and the use above which connections are closed. */
size_t overload_used(const struct worker *w);
size_t overload_closing_level(const struct worker *w);
bool overload_is_urgent(const struct worker *w); /* may connections be closed that still move? */
/* Returns the bytes that this worker has to free. That is 0 for a worker that holds no more than an
 * equal part of the memory that all workers may keep. */
size_t overload_excess(struct worker *w);
/* While a worker has at most this many requests in flight, it admits them without checking memory.
 * A caller with more than this many in flight to one subset counts as busy in overload_admits(). */
#define OVERLOAD_FEW_REQUESTS 256
/* Returns true if there is memory for one more request. A caller that has many requests in flight
 * to one subset is refused earlier than other callers, or than its requests to other subsets.
 * `caller` is the caller's name, or NULL, and `stat` is the number of the subset's counters. *alike
 * is set to a counter that must be decremented when the request ends, even if it was refused. */
bool overload_admits(struct worker *w, const char *caller, uint32_t stat, uint32_t **alike);
/* May this worker keep more idle TLS or HTTP/2 connections? Their session state takes much memory,
 * so it may use only a part of the limit. */
bool overload_keeps_idle(const struct worker *w);
/* Raises the memory that is reserved for a body that is kept for a retry to `bytes`. If there is no
 * room, it changes nothing and returns false. */
bool overload_keep(struct worker *w, struct replay *r, size_t bytes);
void overload_release(struct worker *w, struct replay *r);
/* Returns a body that is kept for a retry and has to be dropped to make room for other traffic, or
 * NULL. */
struct replay *overload_next_evicted(struct worker *w);
