/* crashed_records.h - counts how often the node has crashed or hung while working on each gossip
 * record. The counts are in files of state_dir, so the next process can quarantine such a
 * record. */
#pragma once

#include <inttypes.h>

#include <gossamer/base/quarantine.h>

#define CRASHED_RECORD_PREFIX "crashed."
/* A format for the path of the file of one record. Its arguments are state_dir and the record's
 * id. */
#define CRASHED_RECORD_FILE "%s/" CRASHED_RECORD_PREFIX "%016" PRIx64

/* Quarantines the records on which this build has died QUARANTINE_CRASHES times. Call it before the
 * node starts. `program` is one word that identifies the build. Deaths of other builds do not
 * count, because a new build may have fixed the bug. */
void crashed_records_load(const char *state_dir, const char *program);

enum crashed_role {
    CRASHED_ACTIVE,      /* this is the active process, so its death takes the node down */
    CRASHED_TAKING_OVER, /* the old process still serves */
};
/* Counts the death of this process against the gossip record with this id. `name` is written to the
 * file only so that people can recognize the record. Safe in a signal handler. */
void crashed_records_count(uint64_t id, const char *name, enum crashed_role role);
