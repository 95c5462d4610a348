/* block.h - the totals of one node on one day, as bytes. Responses between nodes and the files in
 * state_dir/costs are both a sequence of such blocks. Pure functions.
 *
 *     block:  length | day | invite | node | nonce | calls | rows | checksum
 *     row:    caller | service | model | user | the numbers of enum total
 *
 * Numbers are LEB128. Names, and the list of a row's numbers, come after their length. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/clock.h>
#include <gossamer/totals.h>

#define DAY_MS UINT64_C(86400000)
/* The maximum size for buffers of encoded blocks. It is only a safety net, because other limits
 * already bound their content. */
#define BLOCKS_BYTES_MAX (256u << 20)

struct block_id {
    uint64_t day;    /* since 1970, in UTC */
    uint64_t invite; /* identifies the invite of a limited node (terms_share()); 0: a full node */
    uint64_t node;   /* a hash of the node's id */
    /* A random number. A node that has lost its counts gets a new nonce, so that its new totals do
     * not share an id with those that it has reported before. */
    uint64_t nonce;
};

struct block {
    struct block_id id;
    /* The number of calls. It only grows, so of two copies of a block, the one with more calls is
     * newer. */
    uint64_t calls;
    struct gs_slice rows; /* borrowed */
};

int block_compare_ids(const struct block_id *a, const struct block_id *b); /* by day first */

/* Makes a block from the table t. `users` is how many of the largest users keep their own rows; all
 * other users are added together. The result points into `rows`, which must be initialised. */
struct block block_of(struct block_id id, const struct totals *t, size_t users,
                      struct gs_buf *rows);
#define BLOCK_FOLDS 4
/* Makes a block smaller, and keeps the sums of each caller. Step 0 joins its users. The further
 * steps, up to BLOCK_FOLDS - 1, also join more and more of its models and services, whose names a
 * caller can invent. The new rows replace the content of `rows`, into which b may point. */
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
