/* store.h - writes and reads the tables of the call journal. The functions block on the disk, and
 * report errors as database.h describes. */
#pragma once

#include <gossamer/spending.h>

#include "mesh/features/cost/journal/database.h"
#include "mesh/features/cost/journal/messages.h"

struct block_sums { /* what a process has added to one of its blocks */
    struct block_id id;
    struct totals sums;
};

struct store_batch {
    struct call_rows calls;
    GS_VEC(struct block_sums) blocks;
    struct gs_buf shares;  /* of budgets; see store_add_share() */
    struct gs_buf awaited; /* see store_add_awaited() */
};

struct store_writer {
    struct database *database;
    uint64_t token;     /* a random number that stands for this process */
    uint64_t bytes_max; /* of the tables */
    /* The rest belongs to store_write.c, and is 0 for a new connection. */
    uint64_t process, day;
    uint64_t until_trim; /* rows */
};

/* store_write.c */
void store_add_share(void *batch, const struct spending_saved *share);
void store_add_awaited(void *batch, const struct background_call *call);
/* Writes the batch in one transaction, and deletes what is too old or too much. */
void store_write(struct store_writer *w, const struct store_batch *b, uint64_t today);

/* store_read.c */
/* Appends the response to a question (messages.h). */
void store_answer(struct database *d, const struct journal_question *q, bool is_behind,
                  uint64_t seed, struct gs_buf *out);

struct store_recovery { /* finds what earlier processes have spent, but may not have saved */
    uint64_t token;     /* of the process that asks */
    uint64_t seed, now_ms;
    GS_VEC(struct block) known; /* the blocks that the node has, without their rows */
    struct spending *spending;  /* gets the shares of budgets */
    /* Gets the calls that await their usage, if they were saved after the one with `last_awaited`,
     * which is advanced. So no call returns that this process has corrected meanwhile. */
    struct gs_buf awaited;
    uint64_t last_awaited;
};
/* Appends the last blocks of those processes, unless they are known with all their calls. */
void store_recover(struct database *d, struct store_recovery *r, struct gs_buf *out);
