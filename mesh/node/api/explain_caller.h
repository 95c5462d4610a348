/* explain_caller.h - the caller that ?from=[NS/]NAME names in a request for `gossamer explain`. */
#pragma once

#include <gossamer/snapshot.h>
#include <gossamer/workload.h>

#include "mesh/node/api/server.h"

struct explain_caller {   /* zeroed at first, and in the arena of its call */
    struct caller caller; /* its name is NULL if the caller is this node */
    bool is_elsewhere;    /* this node does not have the caller's workload */
    /* The rest is for explain_caller.c. */
    size_t found; /* how many other nodes have the workload */
    bool has_other_account;
    struct label *labels; /* the writable form of caller.labels */
    struct gs_arena *arena;
};

/* Fills q, and then calls finish(), which writes the members of the response. That happens later if
 * other nodes must be asked. The caller gets the labels that its instances have in common. */
void explain_caller_find(struct explain_caller *q, struct node *n, struct admin_call *c,
                         const struct admin_request *r,
                         void (*finish)(void *q, struct json_out *j));
/* If q->is_elsewhere is set, this describes what was found, or what is assumed instead. */
const char *explain_caller_text(const struct explain_caller *q);
