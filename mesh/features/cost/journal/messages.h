/* messages.h - what nodes ask each other's call journals, and the responses, as bytes. Numbers are
 * LEB128, and texts come after their length. Pure functions.
 *
 *     response:  the time of the oldest call | the two flags of its extent | blocks or rows
 *     row:       the texts | the numbers | the totals, as three lists that may grow */
#pragma once

#include <gossamer/background.h>
#include <gossamer/base/buf.h>

#include "mesh/features/cost/days.h"

enum journal_topic {
    /* The blocks of the period (block.h), with all their users. They have only the rows that the
     * filter selects, and only the names that it needs. */
    JOURNAL_USERS,
    /* A row for each of the dearest runs, with its start, first caller, user and totals. */
    JOURNAL_DEAREST,
    JOURNAL_RUNS,  /* the same for the runs in `runs` */
    JOURNAL_CALLS, /* the rows of the run in `runs` */
    JOURNAL_TOPICS,
};

struct journal_question {
    enum journal_topic topic;
    struct days_question filter; /* only `first`, `last`, `by` and `only` count */
    struct gs_slice runs;        /* their ids, without a separator */
};

struct journal_extent {
    uint64_t begins_ms; /* 0: it has no calls */
    bool has_deleted;
    bool is_behind; /* its last commit has failed */
};

void messages_put_question(const struct journal_question *q, struct gs_buf *out);
/* The results of these three point into the bytes. False: they are malformed, or at their end. */
bool messages_read_question(struct gs_slice bytes, struct journal_question *out) GS_MUST_CHECK;
bool messages_take_extent(struct gs_slice *rest, struct journal_extent *out) GS_MUST_CHECK;
bool messages_take_row(struct gs_slice *rest, struct call_row *out) GS_MUST_CHECK;
void messages_put_extent(struct journal_extent e, struct gs_buf *out);
void messages_put_row(const struct call_row *row, struct gs_buf *out);

/* A call that awaits its usage, for the journal itself. To read one, call->row must point to room
 * for its row. It becomes NULL if the call is forgotten. */
void messages_put_awaited(const struct background_call *call, struct gs_buf *out);
bool messages_take_awaited(struct gs_slice *rest, struct background_call *call) GS_MUST_CHECK;

void messages_put_numbers(const uint64_t *numbers, size_t count, struct gs_buf *out);
/* Numbers that are missing become 0, and further ones are ignored. None exceeds INT64_MAX. */
void messages_read_numbers(struct gs_slice bytes, uint64_t *numbers, size_t count);
