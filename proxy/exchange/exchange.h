/* exchange.h - shared by exchange.c (a request and its response) and attempt.c (sending the request
 * to an endpoint, and retries). */
#pragma once

#include <gossamer/base/fsm.h>

#include "proxy/agents/estimate.h"
#include "proxy/exchange/begin.h"
#include "proxy/route/affinity.h"
#include "proxy/mesh.h"
#include "proxy/telemetry/access.h"
#include "proxy/upstream/balance.h"
#include "proxy/upstream/knock.h"
#include "proxy/upstream/pool.h"

enum exchange_state { X_WAITING, X_SENT, X_PAUSED, X_RESPONDING, X_FAILED, X_DONE, X_STATES };

struct attempt {
    struct pool_waiter waiter;
    struct knock_waiter knock;
    struct side *upstream;                    /* the request is sent there; NULL: no connection */
    const struct upstream_protocol *protocol; /* of that connection */
    const struct endpoint *endpoint;          /* valid while exchange.root is pinned */
    struct slot *slot;       /* the exchange is counted there as active; NULL: it is not */
    struct gs_list link;     /* endpoint_state.awaiting, until the response headers */
    struct gs_list admitted; /* worker.exchanges.admitted, unless another node has the endpoint */
    struct outlier_trial trial; /* set if this attempt tests an ejected endpoint */
    struct gs_timer timer;      /* its timeout; in X_PAUSED, the end of the pause or the hold */
    uint64_t started_ns;
    uint64_t connected_ns; /* when it got a connection; before started_ns: it has none yet */
    uint64_t resent_ns;    /* when a part of a kept body last got room in the connection */
    /* Counts it as an inbound request of a local instance, or for its target; NULL: neither. */
    struct stat_cell *cell;
    /* The response has begun well, and its end decides about this endpoint; else NULL. */
    struct endpoint_state *undecided;
    enum reason grpc;       /* of a response that has only trailers; else REASON_NONE */
    uint32_t subset_stat;   /* finds the subset again, once the snapshot is released */
    struct preview *errors; /* reads those of a target, if x->failover does not; else NULL */
    struct dial_peer peer;  /* of a connection to an origin */
    const char *proxied_to; /* "HOST:PORT", if a corporate proxy reads the request; else NULL */
    bool is_corporate;      /* `peer` is a corporate proxy */
    bool reused;            /* the connection has carried another exchange */
    bool got_interim;   /* so the endpoint has read the request, but not begun the final response */
    bool is_full;       /* the upload waits for room in the connection */
    bool has_key;       /* the request carries the headers of a target */
    bool is_error_cut;  /* preview.c has counted the provider's error as too long */
    bool is_charged;    /* the node has given it up, and has counted its prompt */
    bool caller_erred;  /* the request itself may have caused the provider's error */
    bool is_inner;      /* its target is a service of the mesh: inner.h */
    bool mesh;          /* through another node, which reports whether the request was processed */
    uint8_t held_for;   /* enum hold_cause: why that node has held it */
    uint8_t reset_code; /* of a gRPC call: see h2_reset_code() */
};

struct exchange_body {      /* of the request: body.c */
    struct gs_buf kept;     /* while it may be sent (again); later, mcp_filter.c may use it */
    struct replay replay;   /* the part of its memory that counts as kept for a retry */
    struct head *trailers;  /* kept for a retry; NULL: none */
    struct estimate prompt; /* if the body may be a prompt */
    /* X_SENT: bytes at the end of `kept` that wait for room. X_RESPONDING: the instance refused the
     * request before it got them, so it gets no more. */
    uint32_t unsent;
    uint32_t
        charged; /* to the budget: the rest of `kept`, and what does not fit into arena_bytes */
    enum request_body state; /* can the body that arrived so far be sent again? */
    bool has_prompt;         /* the body looks like a request to a model: llm.h */
};

struct exchange_retries {       /* attempt.c and retries.c */
    const char *first_failure;  /* why the first attempt failed; NULL: there was no other */
    struct access_try *tries;   /* the attempts that were retried, the first one first */
    struct subset_usage *usage; /* counts the exchange as a retry; NULL: it is not counted */
    uint32_t tries_ended;       /* the number of retried attempts, also beyond ACCESS_TRIES_MAX */
    uint32_t attempts;          /* started so far */
    struct tried tried;         /* their endpoints */
    uint8_t knocks_failed;      /* they do not count as attempts */
    uint8_t resent;             /* times to the same endpoint, after a stale connection */
    uint8_t reconnects;         /* the same, after a connect that timed out */
    uint8_t limit;              /* enum retry_limit: what has prevented a retry */
    bool first_counted;         /* in stat_cell.first_attempts */
    bool used_up;               /* the last failure was not retried because no attempt was left */
};

struct exchange_time {     /* exchange.c */
    struct gs_timer timer; /* timeout of the rule: for all attempts, to the end of the response */
    struct gs_timer stall; /* timeouts.body_idle, for the response */
    uint64_t started_ns;
    uint64_t deadline_ns;  /* by grpc-timeout; 0: none */
    uint64_t moved_ms;     /* when a part of either body last arrived */
    uint64_t uploaded_ns;  /* the same for the request alone; 0: never */
    uint64_t timeout_ms;   /* of the rule; 0: none */
    uint64_t responded_ns; /* response headers; 0: none */
    /* The end of its latency. That is responded_ns, unless the answer comes later in the body, as
     * in a stream of A2A. 0: there is none so far. */
    uint64_t answered_ns;
    /* The client does not read fast enough: since when, or 0; and how long in all before that. */
    uint64_t blocked_since_ms, blocked_ms;
};

struct exchange_result {     /* what is counted and logged in the end: result.c */
    uint64_t received, sent; /* bytes of the bodies */
    const char *details;     /* of the error response; NULL: none */
    unsigned status;         /* of the response */
    enum reason reason;      /* why it failed; REASON_NONE: it did not */
    unsigned fault;          /* status of an injected fault; 0: none */
    uint16_t score;          /* see result_read_score() */
    bool has_grpc_status;    /* the response has given it */
    bool is_event_stream;    /* the response is a 200 with server-sent events, and no length */
    bool is_expected;        /* whatever its status, it is of no interest for `gossamer why` */
    bool is_own_response;    /* the proxy has made it */
    bool is_refused_by_node; /* a policy of the instance's node has made it */
};

struct exchange {
    struct side request;     /* receives the request, from the client's connection */
    struct side response;    /* receives the response, from the upstream connection */
    struct side *downstream; /* the response is sent there, to the client's connection */
    struct worker *worker;
    struct gs_fsm fsm;
    bool request_ended, response_ended;
    bool continue_sent;   /* the client got a 100 response */
    bool counts_for_node; /* instead of `caller`: see begin.c */

    /* The request, and where it goes: begin.c. */
    char request_id[36]; /* a UUID, if the client sent none */
    char hops[2];        /* x-gossamer-hops */
    uint32_t service_id;
    uint32_t stat;          /* the number of its counters; NO_ID: none */
    struct stat_cell *cell; /* of the last attempt's endpoint; NULL: none, or not chosen yet */
    struct head head;
    struct head *unedited; /* before the rule changed it; NULL: it did not, or nothing needs it */
    const char *caller;    /* its name */
    const char *caller_version;  /* NULL: unknown */
    struct snapshot *root;       /* pinned; NULL when no retry is possible any more */
    struct snapshot *rule_root;  /* pinned: that of the rule, if it is an older one; else NULL */
    struct exchange_route route; /* its pointers are valid while the root is pinned */
    struct affinity affinity;

    struct attempt attempt;
    struct exchange_body body;
    struct exchange_retries retries;
    struct exchange_time time;
    struct exchange_result result;

    /* Features that most requests do not use. Each has a file of its own. */
    struct hold *hold;           /* NULL: the request is not held */
    struct mirror *mirrors;      /* that wait for the rest of the request */
    struct llm_watch *llm;       /* reads the response; NULL: nothing does */
    struct prompt *prompt;       /* NULL: the node does not ask for the usage of a stream */
    struct named_model *model;   /* that the request asks for; NULL: it was not read */
    struct listing *listing;     /* NULL: it does not wait for the lists of models of all targets */
    struct model_socket *socket; /* NULL: it is no WebSocket of a model */
    const struct llm_usage *usage; /* once it has ended, for the log and its span; NULL: none */
    struct agent_call *call;       /* NULL: it is no call of MCP or A2A */
    struct failover *failover;     /* NULL: it is no model call to a target */
    struct canary_watch *canary;   /* NULL: no rollout judges it */
    struct trace *trace;           /* NULL: it is not sampled */
    struct tunnel_state *tunnel;   /* of a TCP connection, while it is open; else NULL */
    struct end_user *user;         /* NULL: no RequestAuthentication has applied to it */

    /* Its memory. */
    uint32_t *alike; /* see budget_admits(); NULL: not counted */
    struct exchange *next_free;
    struct gs_defer deferred_free;

    /* exchange_new() does not clear the members from here on. */
    struct access_target to; /* of the last attempt, if there was one */
    struct gs_arena arena;
    uint32_t arena_size; /* EXCHANGE_ARENA_BYTES, or fitted to the request */
    _Alignas(16) char arena_bytes[];
};

static inline bool
same_service(const struct service *a, const struct service *b)
{
    return a->port == b->port && gs_slice_eq(a->name, b->name) && gs_slice_eq(a->ns, b->ns);
}

/* Is the budget for memory under pressure? */
static inline bool
exchange_is_tight(const struct exchange *x)
{
    return x->worker->loop->blocks.pressure != GS_PRESSURE_NONE;
}

/* Does this node choose among endpoints for it, and so keep track of their health? */
static inline bool
exchange_is_balanced(const struct exchange *x)
{
    return !x->route.only;
}

/* When the attempt last sent a part of the body, from the client or from memory; 0: never. */
static inline uint64_t
attempt_uploaded_ns(const struct exchange *x)
{
    return x->attempt.resent_ns > x->time.uploaded_ns ? x->attempt.resent_ns : x->time.uploaded_ns;
}

/* Does another node read the response, and decide about retries? */
static inline bool
exchange_is_for_node(const struct exchange *x)
{
    return x->route.inbound && !x->route.is_only_proxy;
}

/* `retries` of the rule, or the failover between targets; NULL: the default. */
static inline const struct retry_policy *
exchange_retries(const struct exchange *x)
{
    if (x->route.rule && x->route.rule->retries)
        return x->route.rule->retries;
    return x->root && !x->affinity.session && !x->route.only ? x->route.subset->failover : NULL;
}

/* Empty: it has none. */
static inline struct gs_slice
exchange_id(const struct exchange *x)
{
    if (x->request_id[0])
        return gs_slice(x->request_id, sizeof(x->request_id));
    return head_value(&x->head, GS_SLICE("x-request-id"));
}

/* A copy of a request's head with which another exchange can begin. It has room for one more field,
 * but still refers to the texts of h. */
static inline struct head
exchange_head_for_another(const struct head *h, struct gs_arena *arena)
{
    struct head copy = *h;

    copy.fields = gs_arena_alloc(arena, (h->count + 1) * sizeof(*h->fields));
    copy.count = 0;
    copy.mcp = NULL;
    for (size_t i = 0; i < h->count; i++) {
        if (h->fields[i].id != FIELD_HOPS) /* the new exchange adds it */
            copy.fields[copy.count++] = h->fields[i];
    }
    return copy;
}

/* memory.c */
struct exchange *exchange_alloc(struct worker *w,
                                const struct head *h); /* only arena_size is set */
void exchange_free_later(struct exchange *x);          /* at the end of the loop's turn */

/* begin.c: the two halves of exchange_begin(), for a hold in between (hold.h). The second may
 * follow only if the first has left the exchange in X_WAITING; otherwise it has failed. */
struct exchange *exchange_prepare(struct worker *w, struct side *downstream, struct head *h,
                                  const struct exchange_route *route);
void exchange_proceed(struct exchange *x);

/* exchange.c, for begin.c */
struct exchange *exchange_new(struct worker *w, struct side *downstream, const struct head *h);
void exchange_check(const struct exchange *x); /* invariants; aborts */
struct gs_slice exchange_need_id(struct exchange *x);
void exchange_start(struct exchange *x); /* after an injected delay */
/* Before and after a response of the proxy itself. */
void exchange_begin_response(struct exchange *x, enum reason r);
void exchange_end_response(struct exchange *x);

/* exchange.c, for attempt.c */
/* End the exchange with an error response from the proxy. details: NULL for the reason's text. */
void exchange_fail(struct exchange *x, enum reason r, const char *details);
/* The same in any state: a response that has begun is reset. */
void exchange_cut(struct exchange *x, enum reason r, const char *details);
/* Ends a response without a length as if its server had done so, and closes the attempt. */
void exchange_end_stream(struct exchange *x);
/* A timeout of limit_ms has passed. Returns how much longer it lasts because of an upload. */
uint64_t exchange_extension_ms(const struct exchange *x, uint64_t uploaded_ns, uint64_t limit_ms);
void exchange_release_root(struct exchange *x); /* no retry is possible any more */

/* attempt.c, for exchange.c */
void attempt_init(struct exchange *x);
void attempt_start(struct exchange *x);
void attempt_continue(struct exchange *x); /* after a hold in enforce_admit(), which runs again */
/* There was no response: retry, or fail the exchange. */
void attempt_failed(struct exchange *x, enum reason r);
/* The same if this node has dropped the response or its connection. No endpoint is blamed. */
void attempt_lacked_memory(struct exchange *x);
void attempt_timed_out(struct exchange *x); /* the time for all attempts is over */
/* End the attempt. Closes the upstream connection if there is one. */
void attempt_cancel(struct exchange *x, enum reason r);
/* Response headers arrived. True: the request is retried, so they must not be forwarded. */
bool attempt_response(struct exchange *x, const struct head *h);

/* For failover.c: retries whatever `retryOn` lists. False: that is not possible. */
bool attempt_fail_over(struct exchange *x, enum reason r);
/* Records a response of an instance by its status. True: the rule retries it. */
bool attempt_judge_status(struct exchange *x, const struct head *h);

/* For unhealthy.c. */
void attempt_retry_elsewhere(struct exchange *x);

/* retries.c */
enum retry_cause retries_cause(enum reason r); /* under which a retry is counted */
bool retries_spend(struct exchange *x);        /* false: the budget or maxRetries allows none */
void retries_end(struct exchange *x);          /* it does not count as a retry any more */
bool retries_have_endpoint(const struct exchange *x); /* that was not tried yet */
bool retries_have_usable(const struct exchange *x); /* one that the balancer does not avoid, too */
void retries_use_newest(struct exchange *x);        /* the subset of the newest snapshot */
/* Between attempts: the request goes to another backend of its rule. The service must be in
 * x->root. */
void retries_use_backend(struct exchange *x, const struct route_backend *b,
                         const struct service *service, const struct subset *subset);
void retries_undo_attempt(
    struct exchange *x); /* the current one does not count, nor its endpoint as tried */
/* After a hold. True: the subset has changed, so restart the attempt. That is no retry. */
bool retries_take_back(struct exchange *x);
bool retries_may_resend(const struct exchange *x); /* to the same endpoint */
const struct subset *retries_newest_subset(const struct exchange *x,
                                           const struct service **service);

/* result.c: what an attempt means for its endpoint */
/* Does the endpoint wait for the rest of the request, instead of the caller for the endpoint? */
bool result_waits_for_caller(const struct exchange *x);
void result_read_score(struct exchange *x, const struct head *h); /* headers or trailers */
void result_count(struct exchange *x);                            /* the exchange has ended */
void result_use_cell(struct exchange *x); /* sets x->cell, also without an endpoint */
void result_begin(struct exchange *x);    /* the endpoint is chosen */
/* The endpoint's final response headers. hidden: a failure of its account, or REASON_NONE. */
void result_response(struct exchange *x, unsigned status, enum reason hidden);
void result_failure(struct exchange *x, enum reason r); /* no response, or an invalid one */
bool result_forgive_stale(struct exchange *x);      /* false: the lost connection is a failure */
void result_abandoned(struct exchange *x);          /* the caller has left */
void result_trial_lasts(struct exchange *x);        /* its response has been good for long enough */
void result_tunnel_moved(struct exchange *x);       /* bytes have passed, in either direction */
void result_end(struct exchange *x, enum reason r); /* of the attempt */

/* body.c */
void exchange_charge(struct exchange *x); /* its memory, to the budget */
/* Could the request be sent again after a failure? Any request could, if another node reports that
 * it was not processed, or if a reused connection was closed before the request arrived. */
bool attempt_may_repeat(const struct exchange *x);
