/* run_tree.h - arranges the calls of one run as a tree, in which each call stands below the call
 * that has caused it. Pure functions. */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/call_row.h>
#include <gossamer/limits/shared.h>

struct run_call {
    struct call_row row;
    const char *node;
    size_t order;    /* in which it was added */
    size_t line;     /* the line that shows it */
    size_t previous; /* the latest earlier call to the same tool server or agent, or SIZE_MAX */
};

struct run_tree { /* to begin, set the first two members, and leave the rest 0 */
    bool folds;   /* repetitions are merged into one line */
    uint64_t seed;
    GS_VEC(struct run_call) calls;
    /* Set by run_tree_write(). */
    uint64_t started_ms, ended_ms, total[TOTALS];
    char user[CALLER_NAME_MAX + 1];
};

/* Adds the rows (messages.h) of one node. The tree borrows both arguments. */
void run_tree_add(struct run_tree *t, const char *node, struct gs_slice rows);
/* Writes the lines as an array. Each has its `depth`, and comes after its parent. */
void run_tree_write(struct run_tree *t, struct json_out *j);
void run_tree_fini(struct run_tree *t);
