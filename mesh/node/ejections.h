/* ejections.h - writes ejections and re-admissions of endpoints to the journal.
 *
 *     a worker ejects, re-admits ──wake──▶ scan the trackers ──changes──▶ journal_add
 *
 * Each wake starts a scan, which reports the differences to the last one. Endpoints that were
 * withdrawn in the meantime are not reported. Control thread. */
#pragma once

#include <gossamer/base/loop.h>
#include <gossamer/snapshot.h>

struct ejections;
struct identity;
struct journal;

struct ejections_options {
    struct gs_loop *loop;
    struct trackers *trackers;
    struct snapshot_hub *hub;
    struct journal *journal;
    const struct identity *identity;
};

struct ejections *ejections_new(const struct ejections_options *o);
/* Returns the wake-up that workers send when they eject or re-admit an endpoint. Any thread may
 * send it. */
struct gs_wake *ejections_wake(struct ejections *e);
void ejections_close(struct ejections *e); /* after the workers have stopped; accepts NULL */
void ejections_free(struct ejections *e);  /* after the loop has ended; accepts NULL */
