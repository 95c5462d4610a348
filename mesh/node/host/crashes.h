/* crashes.h - records why a process of this node has died: a crash, a kill or a hang. */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* Only this many crashes are kept, even if older ones are less than a day old. */
#define CRASHES_MAX 32

struct crash {
    uint64_t wall_ms; /* when it died; for a kill, when another process noticed it */
    char cause[512];  /* starts with "crash: ", "kill: " or "hang: "; may name a record */
    char file[40];
};

/* From now on, fatal signals and failed assertions are recorded as the cause of this process's
 * death. If the thread was working on a gossip record, the cause names that record. The death is
 * then also counted for that record, so that a record that keeps crashing the node is quarantined
 * (gossamer/base/quarantine.h). */
void crashes_catch(void);
/* Prints why this process is about to end, and records it. Only the first call has an effect. Safe
 * in a signal handler. */
void crashes_note(const char *cause);

/* The remaining functions are for the control thread. If this process ends after crashes_open() and
 * before crashes_close(), that is recorded as a death. */
void crashes_open(const char *state_dir);
void crashes_close(void);
void crashes_update(void); /* call it every few seconds */
/* Lists the deaths of the last day, the latest first, and returns their number. */
size_t crashes_list(struct crash out[static CRASHES_MAX]);
