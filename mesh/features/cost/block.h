/* block.h - the totals of one process on one day, as bytes. Responses between nodes and the files
 * in state_dir/costs are both a sequence of such blocks. Pure functions.
 *
 *     block:  length | day | invite | node | nonce | calls | rows | mark | checksum
 *     row:    caller | service | model | user | the numbers of enum total, with the provider
 *             after the ninth
 *     mark:   the name of the node | its length again | 0xff        (only in an open block)
 *
 * Numbers are LEB128. Names, and the list of a row's numbers, come after their length. No row
 * ends with 0xff, so the last byte shows whether there is a mark. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/clock.h>
#include <gossamer/grant.h>
#include <gossamer/totals.h>

#define DAY_MS UINT64_C(86400000)
/* The maximum size for buffers of encoded blocks. It is only a safety net, because other limits
 * already bound their content. */
#define BLOCKS_BYTES_MAX (256u << 20)

struct block_id {
    uint64_t day;    /* since 1970, in UTC */
    uint64_t invite; /* identifies the invite of a limited node (terms_share()); 0: a full node */
    uint64_t node;   /* a hash of the node's id */
    /* A random number. Each process takes new ones, so that no two processes add to one block. */
    uint64_t nonce;
};

struct block {
    struct block_id id;
    /* The number of calls. It only grows, so of two copies of a block, the one with more calls is
     * newer. */
    uint64_t calls;
    struct gs_slice rows; /* borrowed */
    /* A block is *open* until its day or its process has ended in good order, and this is then the
     * name of its node. It is empty in a closed block. Borrowed. */
    struct gs_slice open_on;
};

/* This bit of block.calls marks a block whose invite was banned, and open_on then has the name of
 * that invite. Such a copy counts as the newest. So no node brings the
 * unmarked one back, even if the name is invited again, or the mesh has forgotten the invite. */
#define BLOCK_BANNED (UINT64_C(1) << 63)

/* Marks b if its invite is among the bans, whose keys are from terms_share(). b then borrows the
 * name. Returns whether b has changed. */
bool block_ban(struct block *b, const struct invite_bans *bans);

uint64_t block_node_of(const struct gs_id *node); /* for block_id.node */
/* The day of a row that workers have counted. It is `today`, unless the row has a date. */
uint64_t block_day_of(const struct totals_row *row, uint64_t today);
int block_compare_ids(const struct block_id *a, const struct block_id *b); /* by day first */
/* For qsort(). Orders blocks by their ids, and the copies of one block with the newest first. */
int block_compare(const void *left, const void *right);

/* Makes a block from the table t. `users` is how many of the largest users keep their own rows; all
 * other users are added together. The result points into `rows`, which must be initialised. */
struct block block_of(struct block_id id, const struct totals *t, size_t users,
                      struct gs_buf *rows);
#define BLOCK_FOLDS 5
/* Makes a block smaller, and keeps its sums. Step 0 joins its users. The further
 * steps, up to BLOCK_FOLDS - 1, also join more and more of its models and services, whose names a
 * caller can invent. The last one joins the callers of a full node. The new rows replace the
 * content of `rows`, into which b may point. */
void block_fold(struct block *b, unsigned step, uint64_t seed, struct gs_buf *rows);
void block_put(const struct block *b, struct gs_buf *out);
/* These consume the beginning of *rest. False: it is empty or malformed. */
bool block_next(struct gs_slice *rest, struct block *out) GS_MUST_CHECK;
bool block_next_row(struct gs_slice *rest, struct totals_row *out) GS_MUST_CHECK;
void block_add_rows(const struct block *b, struct totals *to);

/* Writes the day to `out` in the form "2026-01-31", and returns that text. */
struct gs_slice block_day_text(uint64_t day, char out[static GS_TIME_TEXT]);
/* Reads a day, or a month such as "2026-01". Sets its first and last day. */
bool block_read_days(struct gs_slice text, uint64_t *first, uint64_t *last) GS_MUST_CHECK;
