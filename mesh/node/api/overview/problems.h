/* problems.h - orders the services that have a problem by cause, for `why`, `check`, `status` and
 * the dashboard. It reads counters and not examples, so the order is the same at any rate of
 * failures. It uses no clock and no node.
 *
 *     problems_add_*() for each report ─▶ problems_order() ─▶ items, root causes first */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/map.h>
#include <gossamer/base/tree.h>
#include <gossamer/base/vec.h>

struct json_out;

enum problem_level { PROBLEM_NONE, PROBLEM_DEGRADED, PROBLEM_FAILING };

/* `first` and `first_failed` count first attempts. */
#define PROBLEM_CALLS(X)                                                                           \
    X(ended) X(failed) X(refused) X(cancelled) X(overdue) X(first) X(first_failed)
struct problem_calls {
#define X(member) double member;
    PROBLEM_CALLS(X)
#undef X
};

struct problem_endpoints {
    unsigned all, healthy, ejected;
    unsigned down; /* ejected, unreachable, unhealthy or lost */
};

/* What the nodes say about a service, or one of its subsets, as a whole (mesh/node/overload.h). */
struct problem_note {
    const char *name;
    const char *trouble, *slow; /* NULL: none */
    const char *node;           /* that has reported either */
    bool is_overloaded;
    double rate, hold_s;
    struct problem_note *next;
};

struct problem {
    const char *name; /* "NS/SERVICE" */
    struct problem_calls calls;
    struct problem_endpoints endpoints;
    struct problem_note *notes;
    struct problem_edge *callees;

    /* The results of problems_order(). */
    enum problem_level level;
    size_t rank;
    unsigned distance;                /* the services behind this one in its chain */
    const struct problem *cause;      /* the last of them; NULL if this is a root cause */
    const struct problem *waited_for; /* the last of them that keeps its callers waiting */
    bool has_victims;                 /* it is in the chain of another service */
    enum problem_level worst;         /* of it and its victims */
    double harm;                      /* the bad calls to it and its victims */
};

struct problems {
    struct gs_arena arena;
    struct gs_map by_name, edges;
    struct problem **items; /* after problems_order(), only those with a level */
    size_t count, cap;
};

void problems_init(struct problems *p, uint64_t seed);
void problems_fini(struct problems *p);
/* `caller` is "NS/WORKLOAD", or "" if it is unknown. */
void problems_add_calls(struct problems *all, const char *caller, const char *service,
                        const struct problem_calls *more);
void problems_add_note(struct problems *all, const struct tree *item); /* of overload_write() */
/* Of a service with several ports, the worst port counts. */
void problems_add_endpoints(struct problems *all, const char *service, struct problem_endpoints e);
void problems_order(struct problems *all);

size_t problems_rank(const struct problems *all, const char *service); /* SIZE_MAX: it has none */
const char *problem_text(const struct problem *p, struct gs_arena *a); /* "12% of calls fail" */
/* A space and a sentence that names the probable cause, or "" for a root cause. */
const char *problem_cause_text(const struct problem *p, struct gs_arena *a);
void problem_write(const struct problem *p, struct json_out *j);
