/* recorder.h - keeps a node's traffic history, example requests and journal of events up to date,
 * and saves them in state_dir/history. Use it only on the control thread.
 *
 *     workers ─▶ every 10 s, and for each query ─▶ memory ─▶ appended to `log`
 *     a process that was replaced ─▶ `late.ID` ──────▲
 *
 * Only the process that has the lock of state_dir writes the file `log`. In a take-over, a new
 * process replaces the running one. The replaced process still finishes its requests, and writes
 * their counts to "late" files. The process with the lock reads and removes those files. A process
 * that is killed loses the counts of its last 10 s. */
#pragma once

#include <gossamer/base/loop.h>
#include <gossamer/seen.h>

#include "mesh/node/history/examples.h"
#include "mesh/node/history/sampler.h"

struct journal;

enum recorder_role {
    RECORDER_OWNER,
    /* A new process may take over from this one. Nothing is written until that is decided. */
    RECORDER_WAITING,
    RECORDER_RETIRED,
};

struct recorder_state {
    enum recorder_role role;
    /* Processes that this one has replaced still run, and may write their counts to "late"
     * files. */
    bool has_predecessors;
    size_t max_bytes; /* of the history in memory */
};

struct recorder_options {
    struct gs_loop *loop;
    struct sampler_source from;
    struct journal *journal;
    const char *state_dir; /* copied */
    struct recorder_state (*state)(void *arg);
    void *arg;
    /* Features save their counts in the same files: see features_save() and features_load(). */
    void (*save)(void *arg, bool is_whole, struct gs_buf *frames);
    void (*load)(void *arg, struct gs_slice name, struct gs_slice bytes, bool is_saved);
};

struct recorder;

/* Reads the saved files, and blocks on disk I/O. If a file is damaged, that is logged, and the rest
 * of the file is lost. */
struct recorder *recorder_new(const struct recorder_options *o);
/* Starts recording. Call it again when a new process has taken over from this one. */
void recorder_resume(struct recorder *r);
/* Saves a last time, and then calls closed(arg), maybe before this returns. */
void recorder_close(struct recorder *r, void (*closed)(void *arg), void *arg);
void recorder_free(struct recorder *r); /* accepts NULL */

/* These first collect the workers' latest counts and requests. The result is borrowed until the
 * loop's next turn. */
const struct history *recorder_history(struct recorder *r);
const struct examples *recorder_examples(struct recorder *r);

/* After a take-over, the replaced process reports which requests and connections it still has open.
 * This passes such a report to sampler_follow_open(). */
void recorder_follow_open(struct recorder *r, struct carried *all, struct gs_slice report);

/* Reports the calls that authorization has seen since that time, and those that are open, also in
 * replaced processes. One kind of call may be reported several times. Returns the time from which
 * on the result is complete. Both times are since 1970. */
uint64_t recorder_each_seen(struct recorder *r, uint64_t since_ms, seen_call_cb each, void *arg);

bool recorder_is_saving(const struct recorder *r);
uint64_t recorder_began_ms(const struct recorder *r); /* when recording began; since 1970 */
/* Returns why the last write has failed, or NULL if it succeeded. */
const char *recorder_error(const struct recorder *r);
/* Asserts the recorder's invariants. Tests call it between events. */
void recorder_check(const struct recorder *r);
