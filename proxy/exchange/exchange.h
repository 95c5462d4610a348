/* exchange.h - the state of an exchange, which is one request and its response, and the functions
 * that the files of this folder call in each other. An exchange makes one or more attempts, each at
 * one endpoint. steps.def has the way of a request, and response.def that of its response.
 * exchange.c explains the states, and attempt.c the retries. */
#pragma once

#include <gossamer/base/fsm.h>

#include "proxy/agents/read/estimate.h"
#include "proxy/exchange/begin.h"
#include "proxy/exchange/steps.h"
#include "proxy/route/affinity.h"
#include "proxy/mesh.h"
#include "proxy/telemetry/access.h"
#include "proxy/state/local.h"
#include "proxy/upstream/knock.h"
#include "proxy/upstream/pool.h"

enum exchange_state { X_WAITING, X_SENT, X_PAUSED, X_RESPONDING, X_FAILED, X_DONE, X_STATES };

struct attempt {
    struct pool_waiter waiter;
    struct knock_waiter knock;
    struct side *upstream;                    /* the request is sent there; NULL: no connection */
    const struct upstream_protocol *protocol; /* of that connection */
    const struct endpoint *endpoint;          /* valid only while exchange.root is pinned */
    const struct endpoint *picked;            /* what STEP_PICK and STEP_BIDS pass on to STEP_USE */
    struct upstream *connection;              /* what STEP_CONNECT passes on to STEP_SEND */
    /* The endpoint's tracker, which counts this attempt as active, or NULL if none counts it. */
    struct tracker *tracker;
    struct gs_list link; /* in endpoint_state.awaiting until the response headers arrive */
    /* The link in worker.exchanges.admitted, the list of attempts that are checked again when the
     * policy changes. An attempt whose endpoint is on another node is not in that list. */
    struct gs_list admitted;
    struct record *record;      /* counts the attempt as open, once authorization has allowed it */
    struct outlier_trial trial; /* set if this attempt tests an ejected endpoint */
    /* The attempt's timeout. In X_PAUSED, it instead limits the time for which the request is held
     * (hold.h). */
    struct gs_timer timer;
    uint64_t started_ns;
    /* When the attempt got its connection. A time before started_ns means that it has none yet. */
    uint64_t connected_ns;
    /* When the connection last had room to send more of the buffered request body, or when a hold
     * or a wait for a slot ended. The endpoint's latency and timeout count from then. */
    uint64_t resent_ns;
    uint64_t held_ns; /* how long the instance's node has let the request wait, as it reports */
    /* Counters of the attempt itself: those for the inbound requests of a local instance, or those
     * of an external target. NULL if the endpoint is neither. */
    struct stat_cell *cell;
    /* Points to the endpoint's state while the result of the attempt is still open: the response
     * headers were good, but the body may yet fail. Otherwise NULL. */
    struct endpoint_state *undecided;
    /* The gRPC error of a response that has only trailers; otherwise REASON_NONE. */
    enum reason grpc;
    /* The subset's stat_out, the id of its counters. It identifies the same subset in a later
     * snapshot. */
    uint32_t subset_stat;
    uint32_t load; /* see balance_sample.began_load */
    /* Reads the error responses of a target, unless x->failover does that. Otherwise NULL. */
    struct preview *errors;
    struct dial_peer peer;  /* where the connection to an external server has ended up */
    const char *proxied_to; /* "HOST:PORT", if a corporate proxy reads the request; else NULL */
    bool is_corporate;      /* `peer` is a corporate proxy */
    /* The connection may turn out to be stale, because it has carried another exchange. A new
     * HTTP/2 connection can count as reused too. */
    bool reused;
    /* An interim response has arrived, so the endpoint has read the request. */
    bool got_interim;
    bool needs_new_connection; /* because the last one was stale */
    uint64_t runs_until_ms;    /* the end of its extension, once it runs on past perTryTimeout */
    uint16_t status;   /* of the endpoint's response, as result_response() has seen it; 0: none */
    bool is_overflow;  /* see PICK_OVERFLOW */
    bool is_overdue;   /* its counters have it as overdue (proxy/telemetry/overdue.h) */
    bool only_listens; /* the response is a stream that counts as no load (agents/calls/work.h) */
    bool is_full;      /* the upload waits for room in the connection */
    /* The connection has got the whole request. x->request_ended does not show that, because it is
     * also set if the request breaks off. */
    bool is_sent_whole;
    /* The node has added the headers that are configured for the target, such as its API key. */
    bool has_key;
    bool has_callers_key; /* the caller may have chosen the target's key or account */
    bool needs_name;      /* the caller gets that key only if an ALLOW names it */
    /* The provider's error was too long to hold, and preview.c has already counted it in
     * llm_long_errors. */
    bool is_error_cut;
    bool is_charged;         /* the node has given the attempt up, and has charged for its prompt */
    bool caller_erred;       /* the request itself may have caused the provider's error */
    uint32_t unknown_code;   /* of a target's error that is BLAME_UNKNOWN (blame.h); 0: none */
    const char *error_code;  /* from the body of a target's error, for `why`; NULL: none */
    uint32_t asked_delay_ms; /* what the body of a target's error has in place of Retry-After */
    bool got_429;
    bool lacks_object; /* the target does not have the stored object that the request names */
    /* Another exchange judges the servers and counts the tokens, because the endpoint is a service
     * of the mesh (inner.h) or a holder (holder.h). */
    bool is_inner;
    bool is_unprocessed; /* that service has failed before an instance read the request */
    /* The attempt goes through another node, which reports whether the request was processed. */
    bool mesh;
    uint8_t held_for;     /* enum wait: why that other node has held the request */
    uint8_t node_reason;  /* enum reason: why that node has responded in place of the endpoint */
    bool would_be_denied; /* a dry run has counted the attempt as would_deny */
    uint8_t reset_code;   /* the code with which a gRPC call was reset; see h2_reset_code() */
};

struct upload { /* a large upload's place in the queue for memory; in the arena of the exchange */
    struct intake_ticket ticket;
    struct exchange *exchange;
    size_t promised;   /* while it is admitted and incomplete, `kept` counts as at least so large */
    uint64_t received; /* x->result.received at its last check */
    uint8_t wait;      /* enum wait: the one that the wait for memory has interrupted */
    bool is_reported;  /* the calling node has been told of a wait for memory */
    bool is_under_way; /* it has asked while it was being sent, and so waits without a hold */
};

struct exchange_body {  /* The request's body, which body.c buffers. */
    struct gs_buf kept; /* the bytes of the body, while they may have to be sent or sent again */
    struct body_buffer *others; /* the results of body_new_buffer() */
    struct replay replay;       /* the part of the memory of `kept` that is held only for a retry */
    struct upload *upload;      /* NULL unless the body is large */
    struct head *trailers;      /* kept for a retry; NULL: none */
    const struct body_edit *edit; /* how the current attempt's body differs from `kept`; or NULL */
    const struct prompt_facts *facts; /* see body_facts(); NULL until they are needed */
    /* For accounts only: `facts`, or else the user and is_background of a prompt that has streamed
     * through. May be NULL. */
    const struct prompt_facts *seen;
    const struct prompt_rates *rates; /* NULL unless a budget of money has needed them */
    struct json_outline *outline;     /* see body_outline(); NULL for a small body */
    struct json_outline *draft;       /* the outline while it is made; or NULL */
    struct estimate prompt;           /* an estimate of its tokens, if the body may be a prompt */
    /* In X_SENT, the number of bytes at the end of `kept` that wait for room in the connection. In
     * X_RESPONDING, a value above 0 means that the instance has refused the request before it got
     * these bytes, so the rest of the request is not sent. */
    uint32_t unsent;
    /* The bytes that are charged to the memory limit: the part of `kept` that `replay` does not
     * cover, the other buffers, and the arena if it has outgrown arena_bytes. */
    uint32_t charged;
    uint32_t prompt_bytes_max; /* x->prompt wants a body of up to this size to be kept */
    enum request_body state;   /* can the body that arrived so far be sent again? */
    uint8_t padding;           /* what a prompt that streams through adds to the Content-Length */
    bool has_prompt;           /* the body looks like a request to a model: llm.h */
    /* The endpoint might reject a field that the node has added (agents/models/prompt.c), or its
     * node might hand the request back (inference/wait.c). So the body is kept even if memory is
     * short, or the caller would get an error that the node has caused. */
    bool is_needed;
    bool is_pinned; /* see body_pin() */
};

/* The state of a request's retries, which attempt.c and retries.c maintain. */
struct exchange_retries {
    const char *first_failure; /* why the first attempt failed; NULL if there was only one */
    struct access_try *tries;  /* the attempts that were retried, oldest first */
    /* The counters of the subset, while their count of retries in flight includes this exchange.
     * Otherwise NULL. */
    struct subset_usage *usage;
    /* The number of attempts that were retried. Unlike `tries`, it is not limited to
     * ACCESS_TRIES_MAX. */
    uint32_t tries_ended;
    uint32_t attempts;  /* started so far */
    struct tried tried; /* the endpoints of those attempts */
    /* The wait that Retry-After demands before the next retry, and the sum of all such waits. */
    uint16_t wait_ms, waited_ms;
    /* Connections that NetworkPolicy has denied; not counted in `attempts`. */
    uint8_t knocks_failed;
    /* How often the request was sent to the same endpoint again after a stale connection. */
    uint8_t resent;
    /* How often the node has connected to the same endpoint again after a connect timeout. */
    uint8_t reconnects;
    /* The retries that were spent on letting an attempt run on after perTryTimeout. */
    uint8_t extensions;
    uint8_t hand_backs;     /* by holders; these attempts use up no retry */
    uint8_t refundable;     /* see retry_refund() */
    uint8_t losses;         /* connections that were lost after the request had been sent */
    uint8_t limit;          /* enum retry_limit: what has prevented a retry */
    bool first_counted;     /* stat_cell.first_attempts already counts this request */
    bool used_up;           /* the last failure was not retried because no attempt was left */
    bool ended_unprocessed; /* the last attempt has failed before any server read the request */
    bool was_accepted;      /* at a holder: a target may have worked on an attempt that has ended */
};

struct exchange_time { /* The timers and timestamps of an exchange, which exchange.c maintains. */
    /* The rule's timeout, which covers all attempts and lasts until the response has ended. */
    struct gs_timer timer;
    struct gs_timer stall; /* timeouts.body_idle, for the response */
    uint64_t started_ns;
    uint64_t deadline_ns;  /* the deadline from grpc-timeout; 0: none */
    uint64_t moved_ms;     /* when a part of either body last arrived */
    uint64_t uploaded_ns;  /* when a part of the request's body last arrived, or 0 */
    uint64_t timeout_ms;   /* of the rule; 0: none */
    uint64_t responded_ns; /* when the response headers arrived, or 0 */
    /* The time up to which the latency is measured, or 0 if it has not come yet. It equals
     * responded_ns, unless the answer comes later in the body, as in a stream of A2A. */
    uint64_t answered_ns;
    uint64_t content_ns; /* see result_on_content(); 0: not yet */
    /* Time spent waiting for a client that does not read fast enough: the start of the current wait
     * (0 if there is none), and the sum of the earlier waits. */
    uint64_t blocked_since_ms, blocked_ms;
    /* When x->wait began, and the sums of the waits that have ended, by their phase. */
    uint64_t wait_began_ns, waited_ns[PHASES_OF_WAITS];
};

struct exchange_result {     /* what is counted and logged in the end */
    uint64_t received, sent; /* The body bytes received from the client, and those sent to it. */
    const char *details;     /* of the error response; NULL: none */
    unsigned status;         /* of the response */
    enum reason reason;      /* why the exchange failed, or REASON_NONE */
    unsigned fault;          /* status of an injected fault; 0: none */
    /* The value of x-gossamer-score, as result_read_score() encodes it; 0 if there is none. */
    uint16_t score;
    bool has_grpc_status;    /* the response has had a grpc-status */
    bool is_event_stream;    /* the response is a 200 with server-sent events, and no length */
    bool is_expected;        /* `gossamer why` ignores the request, whatever its status */
    bool is_own_response;    /* this proxy has made the response */
    bool is_refused_by_node; /* a policy on the instance's node has refused the request */
    bool is_free_hand_back;  /* this holder hands the call back, and charges no request */
    /* The event stream has begun with the event "endpoint", so it is a session of MCP's old
     * transport, HTTP with SSE. Until then, `matched` counts the bytes of that event's line. */
    bool is_mcp_session;
    uint8_t matched;
};

struct exchange {
    struct side request;     /* receives the request, from the client's connection */
    struct side response;    /* receives the response, from the upstream connection */
    struct side *downstream; /* the response is sent there, to the client's connection */
    struct worker *worker;
    struct gs_fsm fsm;
    uint8_t step; /* enum step: the one that runs or waits, or else the last one that has run */
    uint8_t wait; /* enum wait: for what that step waits, here or at the instance's node */
    bool request_ended, response_ended;
    bool continue_sent; /* the client got a 100 response */
    /* Count the request for the node instead of `caller`, because an operator's tool such as curl
     * has probably sent it; see seems_to_call_itself(). */
    bool counts_for_node;
    uint8_t wishes;   /* enum request_wish */
    bool is_recorded; /* the journal has the row of its last response */

    /* The request, and where it goes: begin.c. */
    char request_id[36]; /* a UUID, if the client sent none */
    char hops[2]; /* The two digits of the header x-gossamer-hops, which is used to detect loops. */
    uint32_t service_id;
    uint32_t stat;          /* The index of the request's counters in worker.stats, or NO_ID. */
    struct stat_cell *cell; /* the counters for the last attempt's endpoint; NULL if none yet */
    struct stat_cell *token_cell; /* at a holder, the counters for the tokens; otherwise NULL */
    /* The head as the caller has sent it, and as policies and logs read it; see request.h. */
    const struct head *asked;
    struct head head;
    const char *caller;         /* the caller's name */
    const char *caller_version; /* NULL: unknown */
    uint64_t command;           /* caller.command */
    const uint8_t *caller_span; /* if the node has replaced it with a span of its own; else NULL */
    const char *rule_name; /* a copy, made when `root` is released; NULL if the rule has no name */
    struct snapshot *root; /* the pinned snapshot; NULL once no retry is possible */
    /* If a retry or a wait has replaced `root` with a newer snapshot, this pins the one that has
     * routed the request. route.rule and route.from point into that one. Otherwise it is NULL. */
    struct snapshot *first_root;
    struct exchange_route route; /* its pointers are valid while the root is pinned */
    struct affinity affinity;

    struct attempt attempt;
    struct exchange_body body;
    struct exchange_retries retries;
    struct exchange_time time;
    struct exchange_result result;

    /* Features that most requests do not use. Each has a file of its own, and its pointer is NULL
     * unless the request uses it. */
    struct hold *hold;             /* holds the request before it is sent */
    struct pace_job *paced;        /* work on its body that has had to wait for a turn */
    struct held_limits *limits;    /* the limits that STEP_LIMITS has yet to apply */
    struct mirror *mirrors;        /* the copies that wait for the rest of the request */
    struct llm_watch *llm;         /* reads the response of a model */
    struct prompt *prompt;         /* reads a prompt, or asks for the usage of its stream */
    struct named_model *model;     /* the model that the request asks for, if that was read */
    struct listing *listing;       /* waits for the lists of models of all targets */
    struct model_socket *socket;   /* a WebSocket to a model */
    const struct llm_usage *usage; /* the tokens used, for the log and the span; set at the end */
    struct agent_call *call;       /* a call of MCP or A2A */
    /* Moves a model call to another target, such as a second provider, if one fails. */
    struct failover *failover;
    struct placement *placement; /* the service's instances have models or slots */
    struct canary_watch *canary; /* counts the request for a rollout */
    struct trace *trace;         /* the request is sampled for tracing */
    struct tunnel_state *tunnel; /* a TCP connection, while it is open */
    /* The end user's tokens; set if a RequestAuthentication has applied to the request. */
    struct end_user *user;

    /* Bookkeeping for the memory of the exchange. */
    /* A counter of this caller's requests in flight to the subset, or NULL. overload_admits() has
     * incremented it, and it is decremented when the request ends. */
    uint32_t *alike;
    struct gs_list open; /* in worker.exchanges.open */
    struct exchange *next_free;
    struct gs_defer deferred_free;

    /* exchange_new() does not clear the members from here on. */
    struct access_target to; /* the destination of the last attempt, if there was one */
    struct gs_arena arena;
    /* The size of arena_bytes: EXCHANGE_ARENA_BYTES, or only what the request's head needs. */
    uint32_t arena_size;
    _Alignas(16) char arena_bytes[];
};

static inline bool
same_service(const struct service *a, const struct service *b)
{
    return a->port == b->port && gs_slice_eq(a->name, b->name) && gs_slice_eq(a->ns, b->ns);
}

static inline bool
exchange_upload_is(const struct exchange *x, unsigned state)
{
    return x->body.upload && x->body.upload->ticket.state == state;
}

/* Is the node close to its memory limit? */
static inline bool
exchange_is_tight(const struct exchange *x)
{
    return x->worker->loop->blocks.pressure != GS_PRESSURE_NONE;
}

/* Does this node choose the request's endpoint, and so keep track of the endpoints' health? */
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

static inline bool
exchange_is_to_holder(const struct exchange *x)
{
    return x->route.holder == TO_HOLDER;
}

static inline bool
exchange_is_at_holder(const struct exchange *x)
{
    return x->route.holder == AT_HOLDER;
}

/* Returns the name under which the call is billed. At a holder, x->caller is only a label for
 * counters, which many callers may share. */
static inline const char *
exchange_billed_name(const struct exchange *x)
{
    return exchange_is_at_holder(x) ? x->route.from->name : x->caller;
}

/* Does this node apply the timeout of each attempt and the limits of connectionPool, and measure a
 * model's response? For a request from another node, that node does, unless this is its holder. */
static inline bool
exchange_is_in_charge(const struct exchange *x)
{
    return !x->route.inbound || exchange_is_at_holder(x);
}

/* The columns of steps.def and response.def, which say where a row runs for a shared provider. */
#define RUNS_ON_BOTH(x) true
#define RUNS_ON_CALLER(x) (!exchange_is_at_holder(x))
#define RUNS_ON_HOLDER(x) (!exchange_is_to_holder(x))
#define RUNS_ON_NEITHER(x) ((x)->route.holder == NO_HOLDER)

/* Returns `retries` of the rule, if this node applies them, and otherwise NULL. A holder finds the
 * rules of its own service, so the caller's node applies only those of another host. */
static inline const struct retry_policy *
exchange_written_retries(const struct exchange *x)
{
    if (!x->route.rule)
        return x->route.holder_rule ? x->route.holder_rule->retries : NULL;
    if (exchange_is_to_holder(x) && !route_is_rerouted(&x->route))
        return NULL;
    return x->route.rule->retries;
}

/* Returns the retry policy: `retries` of the rule, or else the policy for failover between targets.
 * NULL means that the default applies. */
static inline const struct retry_policy *
exchange_retries(const struct exchange *x)
{
    const struct retry_policy *written = exchange_written_retries(x);

    if (written)
        return written;
    return x->root && !x->affinity.session && !x->route.only ? x->route.subset->failover : NULL;
}

/* Returns the request id, or an empty slice if the request has none. */
static inline struct gs_slice
exchange_id(const struct exchange *x)
{
    if (x->request_id[0])
        return gs_slice(x->request_id, sizeof(x->request_id));
    return head_value(&x->head, GS_SLICE("x-request-id"));
}

/* Returns the endpoints that the balancer should avoid. A retry policy can allow those that were
 * tried already, and the result then points to *room. */
static inline const struct tried *
exchange_tried(const struct exchange *x, struct tried *room)
{
    const struct tried *t = &x->retries.tried;

    if (t->count == 0 || !exchange_retries(x) || !exchange_retries(x)->same_endpoints)
        return t;
    *room = (struct tried){ .is_narrowed = t->is_narrowed, .head = &x->head, .model = t->model };
    return room;
}

struct reply { /* a response that the node has as a whole, such as an error or a redirect */
    enum reason reason;
    struct head *head;
    struct gs_slice body; /* ignored if the head has no framing */
    /* The status to count and to log, or 0 for that of the head. They differ for an error of gRPC
     * or JSON-RPC, which its client gets with the status 200. */
    unsigned status;
    bool is_of_endpoint; /* the node has not made it, but has kept it from an earlier attempt */
};

/* memory.c */
/* Of the new exchange's members, only arena_size is initialized. */
struct exchange *exchange_alloc(struct worker *w, const struct head *h);
void exchange_free_later(struct exchange *x); /* at the end of the loop's turn */

/* exchange.c, for begin.c */
struct exchange *exchange_new(struct worker *w, struct side *downstream, const struct head *h);
/* Checks the invariants. If one does not hold, it aborts, or for lesser ones fails the client's
 * connection. */
void exchange_check(const struct exchange *x);
struct gs_slice exchange_need_id(struct exchange *x);

/* exchange.c: its steps, and the replies of the node */
struct step_result exchange_delay(struct exchange *x);
struct step_result exchange_start(struct exchange *x);
/* Cancels the attempt, sends the reply, and discards the rest of the request. No other response may
 * have begun. */
void exchange_reply(struct exchange *x, const struct reply *r);
/* Replies with 200 and this JSON document. If that is empty, it does nothing and returns false. */
bool exchange_reply_json(struct exchange *x, struct gs_slice json);

/* exchange.c, for attempt.c */
/* End the exchange with an error response from the proxy. details: NULL for the reason's text. */
void exchange_fail(struct exchange *x, enum reason r, const char *details);
/* Like exchange_fail(), but allowed in any state. A response that has already begun is reset. */
void exchange_cut(struct exchange *x, enum reason r, const char *details);
/* Ends a response that has no declared length, as if its server had ended it normally. It then
 * cancels the attempt. */
void exchange_end_stream(struct exchange *x);
/* Call this when a timeout of limit_ms has passed. Returns the time by which an upload extends that
 * timeout, or 0 if it has expired. */
uint64_t exchange_extension_ms(const struct exchange *x, uint64_t uploaded_ns, uint64_t limit_ms);
void exchange_release_root(struct exchange *x); /* unpins the snapshot, once no retry is possible */

/* exchange.c, for response.c */
void exchange_record_response(struct exchange *x, unsigned status); /* its final head has come */
void exchange_send_head(struct exchange *x, struct head *h);
void exchange_end_socket(struct exchange *x);
void exchange_end_if_done(struct exchange *x); /* once the request and the response have ended */

/* response.c */
extern const struct side_ops exchange_response_ops;

/* attempt.c and choice.c: the steps of an attempt */
struct step_result attempt_pause(struct exchange *x);
struct step_result attempt_pick(struct exchange *x);
struct step_result attempt_use(struct exchange *x);
struct step_result attempt_connect(struct exchange *x);
struct step_result attempt_send(struct exchange *x);
void attempt_after_hold(struct exchange *x); /* the attempt has its endpoint, and goes on */

/* attempt.c, for exchange.c */
void attempt_init(struct exchange *x);
/* There was no response: retry, or fail the exchange. */
void attempt_failed(struct exchange *x, enum reason r);
void attempt_give_up(struct exchange *x, enum reason r); /* fails the exchange without a retry */
/* Like attempt_failed(), when this node has dropped the response or its connection for lack of
 * memory. No endpoint is blamed. */
void attempt_lacked_memory(struct exchange *x);
void attempt_timed_out(struct exchange *x); /* the time for all attempts is over */
/* End the attempt. Closes the upstream connection if there is one. */
void attempt_cancel(struct exchange *x, enum reason r);
/* The final response headers have arrived. True: the request is retried, so they must not be
 * forwarded. */
bool attempt_response(struct exchange *x, const struct head *h);

/* For failover.c: retries the request at another endpoint, even if `retryOn` does not list the
 * failure. Returns false if no retry is possible. */
bool attempt_fail_over(struct exchange *x, enum reason r);
/* Records the status of a response for its endpoint. Returns true if the request is retried. */
bool attempt_judge_status(struct exchange *x, const struct head *h);

/* For proxy/agents/inference. */
/* Picks an instance again for a request that none has got. That is not a retry. */
void attempt_move(struct exchange *x);
void attempt_restart_timer(struct exchange *x); /* the attempt gets its whole timeout again */
/* Returns false if this node can tell that a policy keeps the caller away from e. */
bool attempt_may_reach(const struct exchange *x, const struct endpoint *e);

/* For unhealthy.c: retries a waiting request at another endpoint, if that is possible. */
void attempt_retry_elsewhere(struct exchange *x);
/* Could a few lost packets between the nodes be all that has made the connect time out? */
bool attempt_may_be_false_alarm(const struct exchange *x);
/* Should the request keep trying to connect, because the endpoint's machine may only be paused? It
 * should if no other endpoint can serve it, as with a session or a service's only instance. */
bool attempt_waits_for_node(const struct exchange *x);

/* retries.c */
struct failure {
    /* Why the attempt failed. It is REASON_NONE if a response has arrived, but the rule retries its
     * status. */
    enum reason reason;
    enum request_progress progress;
    bool stale; /* it happened on a reused connection that the server had probably closed already */
    bool is_listed;  /* treat the failure as if `retryOn` listed it */
    bool is_hang_up; /* see sample_is_hang_up() */
};
/* May the endpoint that has just failed well succeed the next time? That is so after an error
 * status, and after a single reset or timeout, but not if it has refused the connection. A failover
 * always moves on, because it has only one attempt for each target. */
bool retries_may_be_accident(const struct exchange *x, const struct failure *why);
/* Decides whether the request is sent again after this failure, and pays for that retry. */
struct retry_decision retries_decide(struct exchange *x, const struct failure *why);
/* Does the policy ask for a retry of this response? A rule's `retries` also wait for a short
 * Retry-After. If every endpoint has sent a long one, the caller gets the response at once, because
 * only the caller can decide whether to wait that long. */
bool retries_are_wanted(struct exchange *x, const struct retry_policy *policy,
                        const struct head *h);
enum retry_cause retries_cause(enum reason r); /* the cause under which a retry is counted */
/* Returns how far the request had come when its connection failed or its time ran out. */
enum request_progress retries_progress(const struct exchange *x, enum reason r);
/* Returns the reason to use for a failed attempt. Some reasons imply that the endpoint has not read
 * the request. But if the endpoint has sent an interim (1xx) response, it has read the request, so
 * such a reason is replaced with REASON_UPSTREAM_RESET. */
enum reason retries_credible_reason(const struct exchange *x, enum reason r);
/* Adds the attempt that is about to be retried to x->retries, for the log, and returns it. */
struct access_try retries_record(struct exchange *x, enum reason r);
/* Returns why the node has made fewer retries than the rule asks for, for Proxy-Status, or NULL. */
const char *retries_withheld(const struct exchange *x);
void retries_count_withheld(struct exchange *x);
void retries_end(struct exchange *x); /* stops counting the exchange as a retry in flight */
/* Is there an endpoint that was not tried yet? */
bool retries_have_endpoint(const struct exchange *x);
/* Is there an untried endpoint that the balancer does not avoid? */
bool retries_have_usable(const struct exchange *x);
/* Call it at perTryTimeout. Returns false if the attempt should run on. */
bool retries_may_cut(struct exchange *x);
/* Moves the exchange to its subset in the newest snapshot, if that has changed. */
void retries_use_newest(struct exchange *x);
/* May the request move to service `s`? Only if all that was decided about its present service also
 * holds for that one. */
bool retries_may_enter(const struct exchange *x, const struct service *s);
/* Between attempts: the request goes to another backend of its rule. The service must be in
 * x->root, and retries_may_enter() must allow it. */
void retries_use_backend(struct exchange *x, const struct route_backend *b,
                         const struct service *service, const struct subset *subset);
/* Undoes the current attempt: it is no longer counted, and its endpoint no longer counts as
 * tried. */
void retries_undo_attempt(struct exchange *x);
/* Call this after a hold. If the subset has changed meanwhile, it undoes the attempt and returns
 * true. The caller must then start a new attempt, which does not count as a retry. */
bool retries_take_back(struct exchange *x);
/* May the request be sent to the same endpoint again after a stale connection? */
bool retries_may_resend(const struct exchange *x);
const struct subset *retries_newest_subset(const struct exchange *x,
                                           const struct service **service);

/* result.c and result_*.c: what an attempt means for its endpoint */
/* Reads x-gossamer-score from the headers or trailers of a response. */
void result_read_score(struct exchange *x, const struct head *h);
/* x->result.score holds a valid score plus 1, so that 0 can mean that there is none. */
#define NO_SCORE 0
#define INVALID_SCORE UINT16_MAX
/* Adds a value of x->result.score, which must not be NO_SCORE, to the counters of a cell. */
void result_count_score(struct stat_cell *c, uint64_t score);
void result_count(struct exchange *x); /* counts the exchange when it has ended */
/* Sets x->cell, the request's counters, although no endpoint may have been chosen. */
void result_use_cell(struct exchange *x);
void result_ignore(struct exchange *x); /* neither counters nor `gossamer why` show the request */
void result_begin(struct exchange *x);  /* call it when the attempt's endpoint is chosen */
/* Records the endpoint's final response headers. `hidden` is a failure that the status alone does
 * not show, such as a refused key or an account without credit, or else REASON_NONE. */
void result_response(struct exchange *x, unsigned status, enum reason hidden);
void result_refused(struct exchange *x); /* instead, if a policy on the endpoint's node responds */
void result_failure(struct exchange *x, enum reason r); /* no response, or an invalid one */
/* Call it when a reused connection has closed before the response. Returns true if the connection
 * was probably just stale, and false if this counts as a failure of the endpoint. */
bool result_forgive_stale(struct exchange *x);
/* The start of a stream in which the name of its first event is looked for. An id or a comment may
 * precede that name. */
#define RESULT_FIRST_EVENT_BYTES 512
/* The stream that answers a POST has had content. Only the first call has an effect. */
void result_on_content(struct exchange *x);
void result_abandoned(struct exchange *x); /* the caller has left */
/* Call it when the response to a trial, a request that tests an ejected endpoint, has been good for
 * long enough. The trial can then end. */
void result_trial_lasts(struct exchange *x);
uint64_t result_trial_limit_ms(const struct exchange *x); /* when to call that */
void result_tunnel_moved(struct exchange *x);       /* bytes have passed, in either direction */
void result_end(struct exchange *x, enum reason r); /* the attempt has ended */

/* body.c */
void exchange_charge(struct exchange *x); /* updates its charge to the memory limit */
/* Returns true if the request might have to be sent again after a failure. That is not limited to
 * idempotent requests. Any request is sent again if another node reports that it was not processed,
 * or if a reused connection was closed before the request arrived. */
bool attempt_may_repeat(const struct exchange *x);
