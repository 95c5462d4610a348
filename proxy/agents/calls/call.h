/* call.h - follows one call of MCP or A2A while it passes. These protocols report a failure inside
 * a 200 response, and may send the answer minutes after the headers. So this reader sets the reason
 * of the exchange and the time of its answer. It also records the ids of tasks and conversations
 * that a response names (handles.h).
 *
 * Both the caller's node and the instance's node read a call, so that both report a failure.
 * x->call is set as soon as a request might be a call, and is cleared if it turns out to be none.
 * All functions after the first two need x->call. Its `step` moves like this:
 *
 *                      the request            a readable              the last
 *                      is complete            200 arrives             reply is read
 *     CALL_IN_REQUEST ────────▶ CALL_REQUESTED ────▶ CALL_IN_RESPONSE ────▶ CALL_READ
 *                                      └─────────── any other response ────────▲
 *
 * A call whose path shows all that the node needs, such as GET /tasks/ID, begins in
 * CALL_REQUESTED. */
#pragma once

#include "proxy/agents/calls/handles.h"
#include "proxy/agents/read/protocols.h"
#include "proxy/exchange/exchange.h"

/* What a call shows about its instance. */
enum call_verdict {
    /* The call shows nothing. For example, it fetches a list, or polls a task that has no new
     * result. */
    VERDICT_NONE,
    VERDICT_STARTED, /* the instance has begun a task, whose result is not known yet */
    VERDICT_SUCCESS,
    VERDICT_MISTAKE, /* the instance has refused the request as invalid */
    VERDICT_FAILURE, /* a task or a tool has failed, which the input may have caused too */
};

enum call_trait { /* what this node has learned about a service from its replies */
                  TRAIT_A2A = 1,
                  TRAIT_NO_A2A = 2, /* the service has /v1/tasks/ID, but as an ordinary API */
                  TRAIT_MCP_HANDLES = 4,
                  TRAIT_RESPONSES = 8,
                  /* The service has compressed its reply to a call of A2A 0.3. No header marks such
                   * a call, so while this is set, any POST to the service asks for an uncompressed
                   * response. */
                  TRAIT_COMPRESSES = 16,
};

struct agent_call { /* in the arena of the exchange */
    enum { CALL_IN_REQUEST, CALL_REQUESTED, CALL_IN_RESPONSE, CALL_READ } step;
    struct lexer lexer; /* reads the request, and then the response */
    struct protocol_request request;
    struct protocol_reply reply; /* the current one */
    /* A hash of the host that was called. Ids of tasks and contexts are unique only within one
     * host. */
    uint64_t scope;
    uint64_t service; /* a hash of the name of the service that serves it, never 0 */
    /* The id of the called service, as an index into proxy.traits; see traits_of(). */
    uint32_t traits_id;
    uint64_t endpoint; /* endpoint.hash of the attempt whose response is read */
    bool is_local;     /* that endpoint is an instance on this node */
    /* The call delays the withdrawal of its instance: the table of handles has an entry with
     * HANDLE_REQUEST for it. */
    bool holds_instance;
    /* When this call began. If the call continues a task, it is when that task began; see struct
     * handle. */
    uint32_t born_ms;
    uint64_t task;         /* the key of the task in the table of handles; 0: none so far */
    enum task_state state; /* of the task, as last recorded in that table */
    uint64_t recorded_ms;  /* when that state was recorded; 0: never */
    uint64_t message_ms;   /* when the response had its last complete message; 0: never */
    enum call_verdict verdict;
    /* The request is examined only because its service has TRAIT_COMPRESSES. Nothing in its head
     * suggests a call of MCP or A2A. */
    bool is_only_suspected;
    bool has_reply;  /* a result or an error has arrived */
    bool is_working; /* the last reply that had a state showed the task as working */
    /* True if the balancer has chosen the instance for the work that `verdict` is about. False if
     * the caller has chosen it, for example by naming a task or a session. */
    bool is_balanced;
    /* For a poll, this is how long the task has taken so far, or 0 if the task had already
     * ended. */
    uint32_t work_ms;
    /* For follow_up.c. */
    /* The endpoint that has the request's task according to the table of handles, or 0 if
     * unknown. */
    uint64_t home;
    /* An instance has reported that it lacks the task, so the instances do not share their tasks
     * through a common store. */
    bool has_missed;
    /* The search for the instance that has the task. NULL until the search begins. */
    struct search *search;
};

/* Sets x->call if the request's head suggests a call of MCP or A2A. In that case it also asks the
 * server for an uncompressed response, so that the node can read it. */
void call_on_request(struct exchange *x);
/* Sets x->call if the first bytes of a JSON body suggest a call. Call it before call_on_body(). */
void call_sniff(struct exchange *x, struct gs_slice first);

void call_on_body(struct exchange *x, struct gs_slice bytes);
void call_on_attempt(struct exchange *x); /* call it when the attempt's endpoint is chosen */
void call_on_attempt_end(struct exchange *x);
void call_on_response(struct exchange *x, const struct head *h);
void call_on_data(struct exchange *x, struct gs_slice bytes); /* of the response */
void call_on_end(struct exchange *x);                         /* the response is complete */
void call_end(struct exchange *x);                            /* the exchange has ended */

/* The name of the tool that the request calls, or NULL if it is no tool call or is not read yet.
 * The name needs no escapes in any output. */
const char *call_tool(const struct exchange *x);
/* The status by which to judge a call that ends with r; 0: the caller left before the answer. */
unsigned call_status(const struct exchange *x, enum reason r);
/* Suppose that the response stream breaks off before its first byte. Returns true if, for this
 * call, that means that the instance does not have the task. */
bool call_cut_is_miss(const struct exchange *x);
/* Is it a stream that brings only notifications, and so never ends by itself? x->call may be
 * NULL. */
bool call_only_listens(const struct exchange *x);
/* Is it such a stream, and does its client open another one if it ends? MCP's current SDKs do that
 * for their GET. They leave it to the application for subscriptions/listen, and so do those of
 * A2A. */
bool call_listens_again(const struct exchange *x);
/* Records the result of the call for the attempt's instance, unless the caller has chosen that
 * instance. Returns the failures that now count against the instance, as siblings_count() does. */
unsigned call_compare_siblings(const struct exchange *x, bool has_failed, uint32_t successes);
/* Turn the hashed id from a request or a reply into a key of the table of handles. If the id is 0,
 * the key is 0 too. */
uint64_t call_task_key(const struct agent_call *c, uint64_t id);
uint64_t call_context_key(const struct agent_call *c, uint64_t id);
uint16_t call_caller(const struct exchange *x); /* a hash of the caller's name, for handle.caller */
/* proxy.traits has one word for each service id. The bits of CALL_TRAITS hold the traits, and the
 * other bits hold a tag from the hash of the service's name. Another service may get the same id
 * later, and the tag keeps it from inheriting the traits. */
#define CALL_TRAITS 0xffu
uint32_t call_traits_tag(const struct snapshot *root, uint32_t id);
/* Returns the enum call_trait bits of the called service. It requires x->root. */
unsigned call_traits(const struct exchange *x);

/* Returns the method of the call, or NULL if the request has not been read completely yet. */
static inline const struct method *
call_method(const struct exchange *x)
{
    return x->call && x->call->request.is_complete ? x->call->request.method : NULL;
}

/* Does the request call a tool, or send a message to an agent? */
static inline bool
call_is_work(const struct exchange *x)
{
    const struct method *m = call_method(x);

    return m && m->kind == METHOD_WORK && m->protocol != PROTOCOL_RESPONSES;
}
