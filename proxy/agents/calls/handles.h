/* handles.h - a table of the tasks, conversations and other state that lives in one instance. A
 * response names such state by an id, and a later request repeats that id. An entry, or *handle*,
 * maps a hash of the id to the instance. All threads share the table, which has a lock.
 *
 * The table holds HANDLES_MAX entries, in small sets. If a set is full, a new entry replaces one of
 * the caller that has most entries in that set. So a caller that starts a flood of tasks mostly
 * displaces its own. */
#pragma once

#include <gossamer/base/slice.h>

enum handle_flag {
    HANDLE_UNFINISHED = 1, /* its instance is local, and must not be withdrawn yet */
    HANDLE_REQUEST = 2,    /* the entry is for a call in flight, which may return a task */
    HANDLE_BALANCED = 4,   /* the balancer chose the instance for the task's last message */
    HANDLE_ENDED = 8,      /* the result of the task's last message has been seen */
    /* The task's failure has already been counted: in the statistics of its caller (OUTBOUND), or
     * in those of its instance (INBOUND). */
    HANDLE_COUNTED_OUTBOUND = 16,
    HANDLE_COUNTED_INBOUND = 32,
    /* The entry has changed since the last export. Only handles.c uses this flag. */
    HANDLE_CHANGED = 64,
};

/* One entry of the table. Its times are the low 32 bits of the monotonic clock, in milliseconds. */
struct handle {
    /* A hash of the id of the task or other state. 0 means that the entry is empty. */
    uint64_t key;
    uint64_t endpoint; /* The endpoint.hash of the instance that has the task or other state. */
    uint32_t born_ms;  /* when its first call began */
    uint32_t turn_ms;  /* when its last message was sent; 0: unknown */
    uint32_t seen_ms;
    uint16_t caller; /* a hash of the caller's name */
    uint8_t flags;
    uint8_t counted; /* if not 0, the task counts as load of its instance; see work.c */
};

struct handles;
struct handles *handles_new(uint64_t seed);
void handles_free(struct handles *t);

struct handle handles_find(struct handles *t, uint64_t key);
/* Adds the entry, or updates it. An update keeps born_ms, the caller, the flags that are not
 * `cleared`, and turn_ms if the new one is 0. Returns the entry as it was. */
struct handle handles_put(struct handles *t, struct handle h, unsigned cleared);
void handles_remove(struct handles *t, uint64_t key);
/* The tasks and calls that an instance should finish before it is withdrawn: those that began
 * before before_ms. A task that no request has named for TASK_IDLE_MS is taken to be abandoned. */
size_t handles_unfinished(struct handles *t, uint64_t endpoint, uint64_t before_ms,
                          uint64_t now_ms);

/* ---- for a take-over ----
 *
 * After a take-over, the old process still finishes its calls, and an agent may need minutes for
 * one. The client's next request then reaches the new process. So the old process exports all
 * handles first, and later each one that changes. */

typedef void (*handles_cb)(void *arg, const struct handle *h);
enum handles_which { HANDLES_ALL, HANDLES_CHANGED };
/* Calls each() for the entries that `which` selects, with the lock held. */
void handles_export(struct handles *t, enum handles_which which, handles_cb each, void *arg);
/* on_change() is called for the first change after each export, on any thread. Set it before the
 * first export. */
void handles_on_change(struct handles *t, void (*on_change)(void *arg), void *arg);
/* Adds the entry, unless the table has a newer one with the same key. */
void handles_import(struct handles *t, struct handle h);
