/* seen_calls.h - collects the calls that the nodes of this site have seen (gossamer/seen.h), and
 * adds up those of the same kind. Other sites have their own policy, so they are not asked. */
#pragma once

#include <gossamer/base/map.h>
#include <gossamer/base/vec.h>
#include <gossamer/seen.h>

#include "mesh/node/api/server.h"

struct seen_query {
    struct gs_slice ns, service; /* only calls to those; empty: to any. They are copied */
    uint64_t since_ms;           /* since 1970; 0: the last day */
    bool with_direct;            /* also list the hosts that are connected past the mesh */
    bool with_unguarded;         /* with them, the records of seen_is_unguarded() */
    bool with_workloads;         /* also list the providers, and when the callers have started */
    /* A limited node is trusted only about its own services. But it also enforces policy for its
     * calls to servers outside the mesh. Set this if a false report of such a call does no harm. */
    bool trusts_limited;
    uint64_t limit_ms;       /* nodes that have not responded by then count as missing */
    void (*done)(void *arg); /* called once, from the loop */
    void *arg;
};
/* Does the query ask about this service? An empty namespace or service in the query matches all. */
bool seen_query_includes(const struct seen_query *q, struct gs_slice ns, struct gs_slice service);

struct seen_missing { /* a node whose records are lacking */
    const char *node, *why;
};

struct seen_provider { /* a service that a node's configuration lists under `external` */
    struct gs_slice ns, name;
    bool is_of_limited; /* only limited nodes report it */
};

struct seen_account {     /* a service account that has a running workload */
    struct gs_slice name; /* "NS/NAME" */
    uint64_t started_ms;  /* of its oldest workload, since 1970; 0: not known */
    /* A node recognizes one of its workloads only by the port on which that listens. */
    bool needs_listener;
};

struct seen_calls {                 /* the results are valid once done() is called */
    GS_VEC(struct seen_call *) all; /* sorted by service, then by caller */
    /* The earliest and the latest time from which a node has records, since 1970. */
    uint64_t since_ms, latest_since_ms;
    const char *latest_node;
    uint64_t left_out; /* kinds of calls that a limit has kept out of `all` */
    GS_VEC(struct seen_missing) missing;
    struct gs_slice domain; /* the mesh's trust domain */
    /* These are set with with_workloads. `unlisted` counts the nodes that have records, but do not
     * list their workloads. */
    GS_VEC(struct seen_provider *) providers;
    GS_VEC(struct seen_account *) accounts;
    struct gs_map by_provider, by_account; /* the keys are "NS/NAME" */
    size_t unlisted;

    struct node *node;
    struct seen_query query;
    struct survey *survey;
    struct gs_map by_key;
    /* For each node whose calls another one has kept and reported, the boot of that process. */
    struct gs_map handed_over;
    /* Whose calls the next items of the current response are. */
    enum { SEEN_OF_SENDER, SEEN_OF_FULL, SEEN_OF_LIMITED, SEEN_OF_KNOWN } reading;
    struct gs_arena arena;
};

struct seen_calls *seen_calls_start(struct node *n, const struct seen_query *q);
void seen_calls_free(struct seen_calls *s); /* at any time; accepts NULL */
/* Writes "since", "missing" and "left_out" into the open object. */
void seen_calls_json(const struct seen_calls *s, struct json_out *j);
/* Describes the caller for people, in the arena: "default/reports", or "a client at 10.0.0.9
 * without mutual TLS". */
const char *seen_calls_caller(const struct seen_calls *s, const struct seen_call *c,
                              struct gs_arena *a);
