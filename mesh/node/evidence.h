/* evidence.h - shares failures, recoveries and cool-downs of endpoints with the other nodes.
 * Each node writes one record, which has only what its own requests have found.
 *
 *     workers ──observations──▶ own items ──publish──▶ gossip
 *     workers ◀──ejections, trials, cool-downs── reports ◀── records of other nodes
 *
 * Control thread. */
#pragma once

#include <gossamer/base/loop.h>
#include <gossamer/grant.h>
#include <gossamer/snapshot.h>

#define EVIDENCE_KEY "evidence"

struct evidence;
struct proxy;

struct evidence_options {
    struct gs_loop *loop;
    struct snapshot_hub *hub;
    struct proxy *const *proxy;                        /* set before the loop runs */
    void (*publish)(void *arg, struct gs_slice value); /* borrowed; empty: remove the record */
    void *arg;
};

struct evidence_counters {
    uint64_t ejections; /* that needed reports of other nodes */
    uint64_t refused;   /* records that were malformed or beyond EVIDENCE_REPORTS_MAX */
};

struct evidence *evidence_new(const struct evidence_options *o);
struct gs_wake *evidence_wake(struct evidence *e); /* for proxy_options.observations */
/* Replace the reports of another node. value: borrowed; empty: it has none. A malformed one changes
 * nothing. Limited nodes can fill only half of the room. Accepts NULL. */
void evidence_put(struct evidence *e, const struct gs_id *observer, const struct terms *terms,
                  struct gs_slice value);
struct evidence_counters evidence_counters(const struct evidence *e);
void evidence_close(struct evidence *e); /* after the workers have stopped; accepts NULL */
void evidence_free(struct evidence *e);  /* after the loop has ended; accepts NULL */
