/* call_row.h - what is recorded about one call to a model, a tool or an agent. Workers make these
 * rows, and mesh/features/cost/ keeps them in the journal. A row never has a prompt, an answer or
 * an argument. */
#pragma once

#include <gossamer/totals.h>

#define RUN_DIGITS 32 /* of the id of a run, which is hexadecimal, in lower case */
#define RUN_TEXT (RUN_DIGITS + 1)

bool run_is_id(struct gs_slice text);

/* The journal and messages between nodes depend on the order of these three lists. */
enum call_kind { CALL_TO_MODEL, CALL_TO_TOOL, CALL_TO_AGENT, CALL_KINDS };

enum call_text { /* each may be empty */
                 CALL_RUN,
                 CALL_SPAN,   /* the span that the callee sees as its parent */
                 CALL_PARENT, /* the span that the caller has named */
                 CALL_REQUEST,
                 CALL_CALLER,
                 CALL_VERSION, /* of the caller */
                 CALL_USER,
                 CALL_SERVICE,
                 CALL_PROVIDER,
                 CALL_NAME,   /* of the model or the tool, or the method of A2A */
                 CALL_REASON, /* why it has failed, as in reasons.def */
                 CALL_TEXTS,
};

enum call_number {
    CALL_KIND,
    CALL_STARTED_MS, /* since 1970 */
    CALL_LATENCY_US,
    CALL_STATUS, /* 0: no response */
    CALL_REQUEST_BYTES,
    CALL_RESPONSE_BYTES,
    CALL_CACHE_WRITTEN, /* tokens, which are a part of the input */
    CALL_REPEATS,       /* further calls that are merged into this row, which then has their sums */
    CALL_NUMBERS,
};

struct call_row {
    struct gs_slice texts[CALL_TEXTS];
    uint64_t numbers[CALL_NUMBERS];
    uint64_t n[TOTALS]; /* what it adds to the daily totals; all 0 if it costs nothing */
};

struct call_rows {
    struct call_row **items; /* each is one allocation, together with its texts */
    size_t count, cap;
};

/* Returns a copy for gs_free(). Its texts are printable, as by totals_printable(). */
struct call_row *call_row_copy(const struct call_row *row);
void call_rows_clear(struct call_rows *rows);
