/* call_journal.h - this node's record of each call to a model, a tool or an agent, and of what it
 * has spent. Control thread. All work on the disk runs on the thread pool: one commit at a time,
 * and beside it one question at a time.
 *
 *     workers ─ rows ─────────────────┐
 *     workers ─ sums ─▶ the ledger ───┼─▶ a commit within 0.1 s ─▶ state_dir/calls.db
 *     workers ─ shares of budgets ────┘ */
#pragma once

#include <gossamer/base/work.h>

#include "mesh/features/cost/journal/store.h"

struct check_lines;
struct node;

struct call_journal_options {
    struct node *node;
    uint64_t seed;
    /* Called before each commit, to call call_journal_add_sum(). Returns false if some sums are
     * not ready yet. */
    bool (*collect)(void *arg);
    void *arg;
};

struct call_journal *call_journal_new(const struct call_journal_options *o);
void call_journal_start(struct call_journal *j);
/* Call it when the workers have stopped. It commits what they have left. */
void call_journal_stop(struct call_journal *j);
void call_journal_free(struct call_journal *j);
void call_journal_add_sum(struct call_journal *j, struct block_id id, const struct totals_row *row);
void call_journal_put_findings(const struct call_journal *j, struct check_lines *lines);

struct journal_read { /* embedded by the caller, who sets the first three members */
    const struct journal_question *question; /* one of these two is NULL */
    struct store_recovery *recovery;
    void (*done)(struct journal_read *r);
    struct gs_buf out; /* from store_answer() or store_recover(); the caller must free it */
    struct gs_why error;
    /* Private to call_journal.c. */
    struct call_journal *journal;
    struct gs_work work;
    struct gs_list link;
    bool is_damaged, is_behind;
};

/* Commits the calls that have ended, reads, and then calls r->done() from the loop. */
void call_journal_read(struct call_journal *j, struct journal_read *r);
/* Reads and calls r->done() at once, which blocks. That is for a node that serves nobody yet. */
void call_journal_read_now(struct call_journal *j, struct journal_read *r);
