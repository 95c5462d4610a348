/* silence.h - detects endpoints that accept calls, but send no content before the caller gives up.
 * Such a call is *silent*. How long is too long depends on the caller, and a hard prompt can cause
 * silence too. So each caller has its own record for each endpoint, and only that caller's calls
 * pass over the endpoint.
 *
 *     in use ──several calls end in silence──▶ passed over ──time is over──▶ one trial
 *        ▲                                          ▲                          │    │
 *        └───────────any call gets content──────────┼──────────────────────────┘    │
 *                                                   └────────for twice as long──────┘ */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include <gossamer/trackers.h>

#define SILENCE_RECORDS 1024
/* If a caller leaves sooner than this, its call counts as cancelled, and not as a call for which
 * the endpoint has sent no content. */
#define SILENCE_MIN_MS 250
/* How long after the last silent call of any caller the records of an instance are still read. */
#define SILENCE_KEPT_MS 3600000
#define SILENCE_PASSED_OVER (1u << 30) /* a result of silence_load(), above any real load */

struct silence {
    _Atomic uint64_t key;        /* a hash of the endpoint and the caller */
    _Atomic uint64_t content_ms; /* when a call last ended with content */
    /* When the first call without content ended, counting from content_ms. */
    _Atomic uint64_t round_ms;
    /* When the next trial is due, which is a call that tests a skipped endpoint. It is 0 if the
     * endpoint is not being skipped. */
    _Atomic uint64_t trial_ms;
    _Atomic uint64_t suspected_until_ms; /* `calls` count as load until then */
    _Atomic uint64_t skipped_ms;         /* when the endpoint began to be skipped */
    _Atomic uint64_t stay_until_ms;      /* for a holder; see silence_on_holder() */
    _Atomic uint32_t slowest_ms;         /* the longest recent wait that led to content */
    _Atomic uint16_t calls, trials;
};

/* Each node has one of these, which any thread may use. It starts as all zero. */
struct silences {
    struct silence records[SILENCE_RECORDS];
};

/* Has any caller recently timed out at the endpoint? If not, no caller has a reason to avoid it. */
static inline bool
silence_is_possible(const struct tracker_evidence *endpoint, uint64_t now_ms)
{
    uint64_t at_ms = atomic_load_explicit(&endpoint->timed_out_ms, memory_order_relaxed);

    return at_ms != 0 && now_ms < at_ms + SILENCE_KEPT_MS;
}

/* Call one of these two when a call has ended, depending on whether it got content. If it did,
 * waited_ms is its longest wait for content. If not, waited_ms is how long it had been waiting when
 * it ended. */
void silence_on_content(struct silences *all, uint64_t key, uint64_t waited_ms, uint64_t now_ms);
void silence_on_nothing(struct silences *all, uint64_t key, uint64_t waited_ms, uint64_t now_ms);
/* Call this when a call has got an error instead of content, if the error came too late for a
 * failover and is not of a kind that ejects an endpoint. The call then counts like one that got no
 * content at all. */
void silence_on_error(struct silences *all, uint64_t key, uint64_t waited_ms, uint64_t now_ms);
bool silence_passes_over(struct silences *all, uint64_t key, uint64_t now_ms);
/* Returns how many requests the caller should add to those that the endpoint has in flight: one for
 * each of its last few calls there that were silent. So after a single timeout, a caller that makes
 * one call at a time goes elsewhere, but a burst is still spread. */
uint32_t silence_load(struct silences *all, uint64_t key, uint64_t now_ms);
/* Call this when a call goes to the endpoint. If the endpoint is being skipped and a test of it is
 * due, this call counts as that test (a trial). */
void silence_on_call(struct silences *all, uint64_t key, uint64_t now_ms);

/* For a call through the holder of a shared provider, call this instead of silence_on_nothing().
 * The holder has counted the silence against one of its targets, and skips that target after a few
 * such calls. Every other holder would have to learn the same, so the caller now *stays* at this
 * one. The stay ends if the calls are still silent when the holder must have learned. */
void silence_on_holder(struct silences *all, uint64_t key, uint64_t waited_ms, uint64_t now_ms);
bool silence_stays(struct silences *all, uint64_t key, uint64_t now_ms);
void silence_end_stay(struct silences *all, uint64_t key);
