/* days.h - manages the directory state_dir/costs, which records what the mesh has spent on models.
 * It has a file for each day, such as 2026-01-31. A file has the "blocks" of all nodes, where a
 * block is the encoded totals of one node on that day (block.h). The functions block on the disk,
 * and only one thread at a time may call them. */
#pragma once

#include <gossamer/base/err.h>

#include "mesh/features/cost/block.h"

struct days;

struct days *days_new(const char *state_dir, uint64_t seed); /* does not block */
void days_free(struct days *d);

struct days_question {
    uint64_t first, last; /* the first and the last day, in days since 1970 */
    unsigned by;          /* a bit for each enum totals_name that distinguishes rows */
    bool by_month;        /* group the dates by month instead of by day */
    /* Only rows with these names count; an empty name matches all. A caller or a service may be
     * given without its namespace. */
    struct gs_slice only[BY_DATE];
    struct totals *result; /* gets the rows */
    /* If this is not NULL, it gets a row for each open block that is stored, but is not among the
     * new ones in days_update.blocks. BY_CALLER has the name of the node, and BY_DATE the day. */
    struct totals *gaps;
    /* What a banned invite has reported is not in `result`, unless this list has the invite's name,
     * or "*". Its items are separated by commas. */
    struct gs_slice with_banned;
    /* If this is not NULL, it gets a row for each invite that is left out, by BY_CALLER. */
    struct totals *banned;
    /* If this is not NULL, it gets the rows of TOTALS_UNKNOWN and TOTALS_TIER instead of `result`,
     * by BY_MODEL. */
    struct totals *unknown;
    /* If this is not NULL, it is set if the question is about users, and calls of users that were
     * joined into TOTALS_OTHERS may belong to its result. */
    bool *has_others;
};

bool days_is_asked(const struct days_question *q, const struct totals_row *row); /* by q->only */

struct days_update {
    /* Encoded blocks, in any order. A block replaces its stored copy if it is newer. */
    struct gs_slice blocks;
    uint64_t today; /* in days since 1970; blocks for days after tomorrow are ignored */
    bool may_write;
    /* The queries to answer. Their results include the new totals in `blocks`, even if those could
     * not be written to disk. */
    const struct days_question *questions;
    size_t question_count;
    struct invite_bans bans; /* the blocks of these invites are marked, on all days */
    /* Copies of blocks that have more users, but only what the last question needs. That question
     * uses them unless they lack calls. They are not stored. */
    struct gs_slice finer;
    /* Set by days_update(). */
    struct gs_why error; /* the error of reading or writing a file; empty if there was none */
    uint64_t cut_day;    /* a day whose blocks were too large, so that some are left out; 0: none */
    bool has_days;       /* the directory has at least one day */
};

/* Merges u->blocks into the files of their days, and answers u->questions. Only the newest
 * COST_DAYS_MAX days are kept. */
void days_update(struct days *d, struct days_update *u);

/* Writes the number of each stored day and its *digest*, both in LEB128. The digest is a hash of
 * the id, the number of calls and the mark of each block that is stored for that day. So two nodes
 * have the same digest if they have stored the same totals. */
void days_put_digests(struct days *d, struct gs_buf *out);
/* `digests` is the output of days_put_digests() on another node. Writes the number of each day in
 * it for which this node has a different digest, or none. Days that are too old to be kept are left
 * out. */
void days_put_differing(struct days *d, struct gs_slice digests, struct gs_buf *out);
void days_put_blocks(struct days *d, uint64_t day, struct gs_buf *out);
/* Writes the undamaged blocks of all days. Sets *error if a file cannot be read. */
void days_put_all(struct days *d, struct gs_buf *out, struct gs_why *error);
