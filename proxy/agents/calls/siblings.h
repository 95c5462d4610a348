/* siblings.h - finds out whether an instance or its caller is to blame for a failed tool call or
 * task.
 *
 * The SDKs of MCP and A2A report every exception as an internal error, even one that the caller's
 * input has caused. If a few such errors were enough to eject an instance, one caller with a bad
 * input could make that instance unavailable to everyone. So the node remembers the last results of
 * each caller. An instance is to blame only if that caller's calls to the other instances, its
 * *siblings*, succeed meanwhile. All threads share the table of results, which has a lock. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct siblings;
struct siblings *siblings_new(void);
void siblings_free(struct siblings *t);

struct siblings_result {
    uint64_t key;     /* a seeded hash of the caller, the subset and the tool */
    uint32_t tracker; /* The index of the instance's tracker, which identifies the instance. */
    /* How many successes that instance has had so far, with any caller and any tool. */
    uint32_t successes;
    bool has_failed;
    uint64_t now_ms;
};
/* Records a result. For a failure, returns how many failures now count against the instance. That
 * is 0 unless the other instances succeed for the same key. A broken instance fails faster than a
 * good one succeeds, so its first failures may be recorded before the other instances have any
 * results. Those failures count later, unless the instance has a success meanwhile. */
unsigned siblings_count(struct siblings *t, struct siblings_result r);
