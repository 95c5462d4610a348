/* inquiry.h - asks the call journals of all nodes one question, and collects the responses. Control
 * thread. */
#pragma once

#include <gossamer/base/json_out.h>

#include "mesh/features/cost/journal/call_journal.h"

#define INQUIRY_PATH "/api/v1/cost-journal"

struct admin_call;
struct admin_request;

struct inquirer {
    struct node *node;
    struct call_journal *journal;
    struct gs_list running; /* of struct inquiry */
    bool is_stopped;
};

struct inquiry_answer {
    char *node;          /* its name */
    struct gs_buf bytes; /* blocks or rows. Those of a limited node are only about its callers */
    struct journal_extent extent;
};

struct inquiry { /* embedded by the caller, who sets the first three members */
    struct journal_question question;
    bool asks_only_here;
    void (*done)(struct inquiry *q); /* called from the loop */
    GS_VEC(struct inquiry_answer) answers;
    /* Private to inquiry.c. */
    struct inquirer *of;
    struct gs_list link;
    struct journal_read own;
    struct survey *survey;
    bool awaits_own, awaits_others, is_cut_short;
    size_t bytes;
};

void inquiry_start(struct inquirer *of, struct inquiry *q);
void inquiry_fini(struct inquiry *q); /* after done(); it may then be started again */
/* Writes where the journals begin, and which nodes are silent, or have gone since that time. */
void inquiry_put_gaps(const struct inquiry *q, uint64_t since_ms, struct json_out *j);
void inquirer_stop(struct inquirer *of); /* no inquiry waits for other nodes any more */
void inquirer_serve(struct inquirer *of, struct admin_call *c, const struct admin_request *r);
