/* quarantine.h - keeps a record that crashes the node from doing so at every start.
 *
 * Suppose that a bug crashes the node whenever it compiles one VirtualService. Gossip brings that
 * record to every node, and each node finds it again after its restart. So code that decodes or
 * compiles a record first names it with GS_WORK_ON(). If the thread then crashes or hangs,
 * mesh/node/host/crashes.c counts that against the record. The next processes read these counts,
 * and leave out the records that are quarantined. */
#pragma once

#include <gossamer/base/check.h>
#include <gossamer/base/slice.h>
#include <gossamer/base/version.h>

#define QUARANTINE_WHY "this version is quarantined, because it has crashed or hung the node"

/* Identifies one version of a record by its content, and not by its version number. So if that
 * version is quarantined (left out because it has crashed the node), every record with the same
 * owner, key and value is too. Examples are a later rollback to that value, and the copy of a
 * Kubernetes object that is published for nodes on VMs. */
struct gs_subject {
    struct gs_slice key;       /* empty: no record */
    const struct gs_id *owner; /* the node that publishes it; NULL: it is policy */
    uint64_t content;          /* gs_subject_content() of its value */
};

uint64_t gs_subject_content(struct gs_slice value);
uint64_t gs_subject_id(struct gs_subject s); /* never 0; safe in a signal handler */

struct gs_subject_scope {
    struct gs_subject subject;
    const struct gs_subject_scope *outer;
};
void gs_subject_enter(struct gs_subject_scope *scope);
void gs_subject_leave(struct gs_subject_scope *scope);

/* Declares that this thread works on the given record until the end of the enclosing block. The
 * record's key and owner must stay valid that long. If a called function declares another record,
 * the innermost one counts. */
#define GS_WORK_ON(...)                                                                            \
    struct gs_subject_scope work_on GS_CLEANUP(gs_subject_leave) = { __VA_ARGS__ };                \
    gs_subject_enter(&work_on)

/* What this thread works on; NULL: no record. Safe in a signal handler. */
const struct gs_subject *gs_subject_current(void);

/* Sets the ids of the quarantined records. Call it before any thread reads a record, because a
 * version that was decoded once must not become quarantined later. count: at most
 * QUARANTINE_MAX. */
void gs_quarantine_set(const uint64_t *ids, size_t count);
/* The id of the record if it is quarantined; otherwise 0. */
uint64_t gs_quarantined(struct gs_subject s);
