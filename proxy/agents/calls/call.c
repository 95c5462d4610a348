/* call.c - reads the replies of a call of MCP or A2A, and turns them into the result of the
 * exchange and a verdict on the instance. Start reading at call_on_data().
 *
 * A task outlives a call. A client may poll a failed task ten times, and subscribe to it as well,
 * but only one thing has gone wrong. So the table of handles records that the failure was counted,
 * and only the call that first sees it fails. */
#include "proxy/agents/calls/call.h"

#include <inttypes.h>

#include "proxy/agents/calls/cards.h"
#include "proxy/agents/calls/siblings.h"
#include "proxy/agents/calls/work.h"
#include "proxy/authz/record.h"
#include "proxy/exchange/request.h"

/* While a task's state stays the same, a stream updates its handle at most this often. */
#define RECORD_MS 1000
/* The flags that describe the last message to a task. Each message has a result of its own, so a
 * new one clears them. */
#define OF_A_TURN (HANDLE_ENDED | HANDLE_COUNTED_OUTBOUND | HANDLE_COUNTED_INBOUND)

static const struct protocol_request unread;

/* ---- services ---- */

static uint64_t
hash_service(const struct service *s)
{
    return gs_hash(s->name.ptr, s->name.len, gs_hash(s->ns.ptr, s->ns.len, 0)) | 1;
}

/* Returns the service whose host the caller has named, or NULL if no service has that host. A rule
 * may spread the calls to one host over several services, and may change at any time. So handles
 * and traits belong to the called host, and not to the service that happens to respond. */
static const struct service *
called_service(const struct exchange *x)
{
    return x->route.rule ? snapshot_service(x->root, x->route.called_service) : x->route.service;
}

static uint32_t
traits_id_of(const struct exchange *x)
{
    return x->route.rule && x->route.called_service != NO_ID ? x->route.called_service
                                                             : x->service_id;
}

uint32_t
call_traits_tag(const struct snapshot *root, uint32_t id)
{
    const struct service *s = snapshot_service(root, id);

    return s ? (uint32_t)hash_service(s) & ~CALL_TRAITS : 0;
}

static unsigned
traits_of(const struct worker *w, uint32_t id)
{
    uint32_t word = atomic_load_explicit(&w->proxy->traits[id], memory_order_relaxed);

    return word != 0 && (word & ~CALL_TRAITS) == call_traits_tag(w->root, id) ? word & CALL_TRAITS
                                                                              : 0;
}

/* If no service has the called host, the traits are recorded for the service that has responded.
 * A follow-up must be recognized whichever service the weights draw, so for such a host, what shows
 * that one of its services keeps state holds for all. */
unsigned
call_traits(const struct exchange *x)
{
    const struct route_rule *rule = x->route.called_service == NO_ID ? x->route.rule : NULL;
    unsigned traits = traits_of(x->worker, x->call ? x->call->traits_id : traits_id_of(x));

    for (uint32_t i = 0; rule && rule->backend_count > 1 && i < rule->backend_count; i++) {
        if (rule->backends[i].service != NO_ID)
            traits |= traits_of(x->worker, rule->backends[i].service) &
                      (TRAIT_A2A | TRAIT_MCP_HANDLES | TRAIT_RESPONSES);
    }
    return traits;
}

/* Sets or clears a trait of the called service. There is no lock, so if two workers race, one
 * change is lost until the next call repeats it. */
static void
set_trait(const struct exchange *x, enum call_trait trait, bool has_it)
{
    uint32_t id = x->call->traits_id;
    unsigned known = traits_of(x->worker, id), next = has_it ? known | trait : known & ~trait;

    GS_ASSERT(next <= CALL_TRAITS); /* the other bits are the tag */
    if (next != known)
        x->worker->proxy->traits[id] = call_traits_tag(x->worker->root, id) | next;
}

/* ---- the request ---- */

/* Does the request accept server-sent events, as every client of MCP does? GraphQL clients do too,
 * but are left out, so that their responses stay compressed. This runs for every POST, so it
 * compares lengths first. */
static bool
accepts_events(const struct head *h)
{
    for (const struct field *f = h->fields, *end = f + h->count; f < end; f++) {
        if (f->name.len == strlen("accept") && f->value.len >= strlen("text/event-stream") &&
            gs_slice_eq_nocase(f->name, GS_SLICE("accept")) &&
            gs_slice_contains(f->value, "text/event-stream"))
            return !gs_slice_contains(f->value, "graphql");
    }
    return false;
}

static void
begin(struct exchange *x, const struct protocol_request *r)
{
    const struct service *called = called_service(x);
    struct gs_slice host = x->asked->authority;
    struct agent_call *c = gs_arena_zalloc(&x->arena, sizeof(*c));

    x->call = c;
    c->request = *r;
    c->step = r->is_complete ? CALL_REQUESTED : CALL_IN_REQUEST;
    c->scope = called ? hash_service(called) : gs_hash(host.ptr, host.len, 0);
    /* A mirrored request gets a scope of its own. Otherwise later requests of the caller would be
     * sent to the instance that got the copy. */
    c->scope += x->route.is_mirror;
    c->service = hash_service(x->route.service);
    c->born_ms = (uint32_t)(x->time.started_ns / 1000000);
    c->traits_id = traits_id_of(x);
    c->is_balanced = !x->affinity.session && x->affinity.key == 0;
    protocol_begin_request(r, &c->lexer);
}

/* Must this node read a call that it has recognized by its path? Calls of OpenAI's Responses API
 * and requests for an agent card are read only on the caller's node, and only for a service of the
 * mesh. For a service outside the mesh, failover.c finds the target that has stored a response, and
 * a card is not checked, because its URLs may lead anywhere. */
static bool
is_needed(const struct exchange *x, const struct protocol_request *r, unsigned traits)
{
    if (r->method->protocol == PROTOCOL_RESPONSES || r->method->protocol == PROTOCOL_CARD)
        return !x->route.inbound && x->route.service->kind == SERVICE_MESH;
    return !x->llm && !(r->is_doubtful && (traits & TRAIT_NO_A2A));
}

static bool
may_be_rpc(const struct exchange *x, bool is_a2a)
{
    const struct head *h = &x->head;

    if (h->idempotent || x->llm)
        return false;
    return (is_a2a || accepts_events(h)) && gs_slice_eq(h->method, GS_SLICE("POST"));
}

/* A request to a host outside the mesh passes unchanged and unread. */
static bool
is_readable(const struct exchange *x)
{
    if (x->route.egress || x->service_id == NO_ID)
        return false;
    return x->head.upgrade.len == 0 && !x->head.is_connect && !x->head.is_grpc;
}

void
call_on_request(struct exchange *x)
{
    struct protocol_request r;
    unsigned traits;
    bool is_a2a, has_route;

    if (!is_readable(x))
        return;
    traits = call_traits(x);
    is_a2a = x->head.has_a2a_version || (traits & TRAIT_A2A);
    has_route = protocol_may_have_route(x->head.path) && protocol_read_path(&r, &x->head, is_a2a);
    if (has_route ? !is_needed(x, &r, traits)
                  : !may_be_rpc(x, is_a2a || (traits & TRAIT_COMPRESSES)))
        return;
    begin(x, has_route ? &r : &unread);
    x->call->is_only_suspected = !has_route && !may_be_rpc(x, is_a2a);
    if (has_route && r.method->protocol == PROTOCOL_CARD)
        cards_on_request(x);
    if (!x->call->request.is_doubtful)
        request_wish(x, REQUEST_UNCOMPRESSED);
}

void
call_sniff(struct exchange *x, struct gs_slice first)
{
    if (protocol_sniff(first) && x->root && !x->head.idempotent && is_readable(x))
        begin(x, &unread);
}

/* Stops tracking a request that has turned out not to be a call of MCP or A2A. This also clears
 * TRAIT_COMPRESSES, which makes the node ask the service for uncompressed responses. So if someone
 * sets that trait on an ordinary API with a forged call, only one further response loses its
 * compression. */
static void
drop(struct exchange *x)
{
    set_trait(x, TRAIT_COMPRESSES, false);
    x->call = NULL;
}

void
call_on_body(struct exchange *x, struct gs_slice bytes)
{
    struct agent_call *c = x->call;

    if (c->step != CALL_IN_REQUEST)
        return;
    if (x->result.received == 0 && bytes.len > 0 && bytes.ptr[0] != '{' &&
        (uint8_t)bytes.ptr[0] > ' ') {
        if (x->attempt.record)
            record_on_call(x);
        drop(x);
        return;
    }
    protocol_read_request(&c->request, &c->lexer, bytes);
    if (!c->request.is_complete)
        return;
    c->step = CALL_REQUESTED;
    if (x->attempt.record)
        record_on_call(x);
    if (!c->request.method || (c->is_only_suspected && c->request.method->protocol != PROTOCOL_A2A))
        drop(x);
    else if (x->attempt.tracker && x->attempt.endpoint)
        call_on_attempt(x);
}

/* ---- handles ---- */

uint64_t
call_task_key(const struct agent_call *c, uint64_t id)
{
    return id != 0 ? gs_hash(&id, sizeof(id), c->scope) | 1 : 0;
}

uint64_t
call_context_key(const struct agent_call *c, uint64_t id)
{
    return id != 0 ? gs_hash(&id, sizeof(id), ~c->scope) | 1 : 0;
}

uint16_t
call_caller(const struct exchange *x)
{
    const char *name = x->caller ? x->caller : "";

    return (uint16_t)gs_hash(name, strlen(name), 0);
}

static struct handle
handle_of(const struct exchange *x, uint64_t key, unsigned flags)
{
    return (struct handle){ .key = key,
                            .endpoint = x->call->endpoint,
                            .born_ms = x->call->born_ms,
                            .seen_ms = (uint32_t)x->worker->loop->now_ms,
                            .caller = call_caller(x),
                            .flags = (uint8_t)flags };
}

/* Returns the flags which record that this exchange has counted a task's failure. If both the
 * caller and the instance are on this node, one exchange counts the failure in both the outbound
 * and the inbound statistics, so both flags are set. */
static unsigned
counted_flags(const struct exchange *x)
{
    return (x->route.inbound ? 0 : HANDLE_COUNTED_OUTBOUND) |
           (x->call->is_local ? HANDLE_COUNTED_INBOUND : 0);
}

/* Records the task's state and instance in the table of handles, and returns the entry as it was
 * before. If this call is a new message to the task, the returned entry lacks the flags that
 * described the previous message (OF_A_TURN). */
static struct handle
record_task(struct exchange *x, enum task_state state)
{
    struct agent_call *c = x->call;
    struct handle h = handle_of(x, c->task, 0), former;
    unsigned cleared = state == TASK_WORKING ? HANDLE_ENDED : 0;

    GS_ASSERT(c->task != 0);
    /* If the instances keep their tasks in a common store, each of them can respond to a poll. But
     * only the instance that got the message runs the task and has its events. So a poll does not
     * change which instance is recorded for the task, unless some instance has reported that it
     * lacks the task, which shows that there is no common store. */
    if (c->request.method->kind != METHOD_WORK) {
        if (!c->has_missed)
            h.endpoint = handles_find(x->worker->proxy->handles, c->task).endpoint ?: h.endpoint;
    } else if (c->recorded_ms == 0) {
        h.turn_ms = (uint32_t)(x->time.started_ns / 1000000) | 1;
        h.flags = c->is_balanced ? HANDLE_BALANCED : 0;
        cleared = OF_A_TURN | HANDLE_BALANCED;
    }
    if (state >= TASK_WAITING)
        h.flags |= HANDLE_ENDED;
    if (state == TASK_FAILED)
        h.flags |= (uint8_t)counted_flags(x);
    if (state > TASK_WAITING)
        cleared |= HANDLE_UNFINISHED;
    else if (state != TASK_NO_STATE && c->is_local)
        h.flags |= HANDLE_UNFINISHED;
    c->state = state;
    c->recorded_ms = x->worker->loop->now_ms;
    former = handles_put(x->worker->proxy->handles, h, cleared);
    work_forget_task(x, &former);
    if (h.turn_ms != 0)
        former.flags &= (uint8_t)~OF_A_TURN;
    return former;
}

/* Records which instance has the context that the reply names. In MCP, the context is a
 * requestState. The client will send one further request with it, so the instance must not be
 * withdrawn until then. In A2A, the context is a conversation. A conversation is recorded only on
 * the caller's node and not on the instance's, so that requests from other nodes cannot change
 * which instance is recorded for it. */
static void
record_context(struct exchange *x)
{
    const struct agent_call *c = x->call;
    bool is_round = c->request.method->protocol == PROTOCOL_MCP;

    GS_ASSERT(c->reply.context != 0);
    if (x->route.inbound && !is_round)
        return;
    (void)handles_put(x->worker->proxy->handles,
                      handle_of(x, call_context_key(c, c->reply.context),
                                is_round && c->is_local ? HANDLE_UNFINISHED : 0),
                      0);
}

/* ---- what a local instance must finish before it is withdrawn ---- */

static uint64_t
request_key(const struct exchange *x)
{
    /* This key is even, so it cannot equal the key of a task or a context, which is odd. */
    return (uintptr_t)x;
}

/* Before `deregister` withdraws a local instance, it waits until the table of handles has no
 * unfinished work for that instance. A call in flight must count as such work, because it may still
 * return a task, or need a further request, as an elicitation does. So this adds an entry for the
 * call, which lasts until the attempt ends. If the call continues older work, the entry gets the
 * age of that work. */
void
call_on_attempt(struct exchange *x)
{
    struct handles *all = x->worker->proxy->handles;
    const struct method *m = call_method(x);
    struct agent_call *c = x->call;
    struct handle former = { 0 };

    if (!m || !x->attempt.endpoint->local || m->protocol == PROTOCOL_RESPONSES)
        return;
    if (m->kind == METHOD_POLL || m->kind == METHOD_MANAGE || m->kind >= METHOD_PROBE)
        return;
    c->endpoint = x->attempt.endpoint->hash;
    if (c->request.task != 0)
        former = handles_find(all, call_task_key(c, c->request.task));
    else if (c->request.context != 0)
        former = handles_find(all, call_context_key(c, c->request.context));
    if (former.flags & HANDLE_UNFINISHED)
        c->born_ms = former.born_ms;
    c->holds_instance = true;
    (void)handles_put(all, handle_of(x, request_key(x), HANDLE_UNFINISHED | HANDLE_REQUEST), 0);
    /* In MCP, a requestState is good for one further request, and this is that request. So its
     * entry no longer counts as unfinished work of the instance. */
    if ((former.flags & HANDLE_UNFINISHED) && c->request.task == 0)
        (void)handles_put(all, handle_of(x, former.key, 0), HANDLE_UNFINISHED);
}

void
call_on_attempt_end(struct exchange *x)
{
    if (x->call->holds_instance)
        handles_remove(x->worker->proxy->handles, request_key(x));
    x->call->holds_instance = false;
}

/* An MCP client opens a stream with a GET to listen for notifications. But two kinds of GET can
 * also carry the results of calls, so they return false. One is a GET with Last-Event-ID, which may
 * resume the stream of a tool call. The other is the GET of MCP's old transport, which brings all
 * results. Most SDKs send neither a session header nor a version header with it. Java's sends the
 * version, so there only the server's first event shows it. */
bool
call_only_listens(const struct exchange *x)
{
    const struct method *m = call_method(x);
    const struct head *h = &x->head;

    if (!x->result.is_event_stream || x->result.is_mcp_session)
        return false;
    if (m)
        return m->kind == METHOD_LISTEN ||
               (m->kind == METHOD_SUBSCRIBE && x->call->state == TASK_WAITING);
    return h->idempotent && !head_find(h, GS_SLICE("last-event-id")) &&
           (h->has_mcp_session || head_find(h, GS_SLICE("mcp-protocol-version")));
}

bool
call_listens_again(const struct exchange *x)
{
    return !call_method(x) && call_only_listens(x);
}

/* ---- results ---- */

/* Marks the call as failed with r. Its details are `before`, the name of the tool or method, and
 * `after`. They leave out the server's error message, because that may repeat the caller's
 * input. */
static void
fail(struct exchange *x, enum reason r, const char *before, const char *after)
{
    const struct method *m = x->call->request.method;
    const char *tool = call_tool(x);
    const char *protocol = m->protocol == PROTOCOL_MCP ? "MCP" : "A2A";

    x->result.reason = r;
    x->result.details = gs_arena_printf(&x->arena, "%sthe %s %s %s%s", before, protocol,
                                        tool ? "tool" : "call", tool ? tool : m->name, after);
}

/* Records the task's state in the table of handles. Returns true if the state is new to this node.
 * Returns false if this node has seen before that the task has ended, or has already counted its
 * failure. */
static bool
follow_task(struct exchange *x, enum task_state state)
{
    struct agent_call *c = x->call;
    unsigned counted = x->route.inbound ? HANDLE_COUNTED_INBOUND : HANDLE_COUNTED_OUTBOUND;
    struct handle former;

    if (c->task == 0)
        return true;
    former = record_task(x, state);
    if (c->request.method->kind != METHOD_WORK) {
        c->is_balanced = former.flags & HANDLE_BALANCED;
        if (former.turn_ms != 0 && !(former.flags & HANDLE_ENDED))
            c->work_ms = ((uint32_t)x->worker->loop->now_ms - (former.turn_ms - 1)) | 1;
    }
    return !(former.flags & (state == TASK_FAILED ? counted : HANDLE_ENDED));
}

/* Returns true if the table of handles has the task on the same instance that has responded. A
 * broken instance also throws exceptions when it is asked about the tasks of other instances, and
 * such an error must not be recorded as the state of the task. */
static bool
is_home(const struct exchange *x)
{
    const struct agent_call *c = x->call;

    return c->task != 0 && handles_find(x->worker->proxy->handles, c->task).endpoint == c->endpoint;
}

/* The instance has responded that it does not have the task. The task still stays in the table of
 * handles, because servers also send this error for a task that exists. They do so if the request
 * has a wrong path, or if it subscribes to a task for which the server has no event queue. */
static void
report_unknown_task(struct exchange *x)
{
    /* If another node has sent the call, that node may still find the task on another instance, and
     * then nothing has failed. */
    if (!exchange_is_for_node(x) && !x->call->request.is_doubtful)
        fail(x, REASON_TASK_UNKNOWN, "the task that ", " names was not found");
}

static void
on_error(struct exchange *x)
{
    struct agent_call *c = x->call;
    enum method_kind kind = c->request.method->kind;
    enum protocol_error e = protocol_error_of(&c->request, c->reply.code);
    bool has_worked = kind == METHOD_WORK || kind == METHOD_AWAIT || kind == METHOD_SUBSCRIBE;
    bool is_intended = kind == METHOD_PROBE && c->reply.code != -32603 && c->reply.code < 500;

    if (e == ERROR_UNKNOWN_TASK)
        report_unknown_task(x);
    if (e == ERROR_UNKNOWN_TASK || e == ERROR_NEEDS_LOGIN || is_intended)
        return;
    if (e == ERROR_INTERNAL && has_worked && is_home(x) && !follow_task(x, TASK_FAILED))
        return; /* this failure of the task was counted before */
    if (has_worked)
        c->verdict = e == ERROR_INTERNAL ? VERDICT_FAILURE : VERDICT_MISTAKE;
    fail(x, REASON_RPC_ERROR,
         gs_arena_printf(&x->arena, "%serror %" PRId64 " for ",
                         c->request.method->protocol == PROTOCOL_A2A_HTTP ? "" : "JSON-RPC ",
                         c->reply.code),
         "");
}

/* Returns the state of the task or call, as the current reply shows it. A call without a task has
 * completed as soon as it has a result. The exception is an MCP result with a requestState, which
 * asks the client to send a further request. */
static enum task_state
state_of(const struct agent_call *c)
{
    const struct protocol_reply *r = &c->reply;
    const struct method *m = c->request.method;

    if (m->protocol != PROTOCOL_MCP)
        return r->is_message && c->recorded_ms == 0 ? TASK_COMPLETED : r->state;
    if (r->is_tool_error)
        return TASK_FAILED;
    if (c->task != 0 && m->kind != METHOD_AWAIT)
        return r->state;
    return r->context != 0 ? TASK_WAITING : TASK_COMPLETED;
}

/* Handles a reply that has a result. Returns the state of the task, or of the call if it has no
 * task. */
static enum task_state
on_result(struct exchange *x)
{
    struct agent_call *c = x->call;
    enum task_state state;

    if (c->reply.task != 0 && !c->reply.is_message)
        c->task = call_task_key(c, c->reply.task);
    state = state_of(c);
    if (c->recorded_ms != 0 && (state == c->state || state == TASK_NO_STATE) &&
        x->worker->loop->now_ms - c->recorded_ms < RECORD_MS)
        return state;
    if (c->request.method->kind == METHOD_WORK)
        c->verdict = VERDICT_STARTED;
    if (c->reply.context != 0 && state != TASK_FAILED)
        record_context(x);
    if (!follow_task(x, state) || state < TASK_WAITING || state == TASK_CANCELLED)
        return state;
    c->verdict = state == TASK_FAILED ? VERDICT_FAILURE : VERDICT_SUCCESS;
    if (state == TASK_FAILED && c->task == 0 && c->reply.is_tool_error)
        fail(x, REASON_TOOL_ERROR, "", " reported an error");
    else if (state == TASK_FAILED)
        fail(x, REASON_TASK_FAILED, "", " reported that its task has failed");
    return state;
}

/* Does the reply prove that the service speaks A2A? Only its shape can, and not the request's
 * header A2A-Version, because any caller can send that header to an ordinary API. */
static bool
is_of_a2a(const struct agent_call *c)
{
    const struct protocol_reply *r = &c->reply;

    return (r->is_message && c->request.method->kind == METHOD_WORK) ||
           (r->state != TASK_NO_STATE && r->context != 0);
}

static void
learn_traits(struct exchange *x)
{
    const struct agent_call *c = x->call;

    if (c->request.method->protocol == PROTOCOL_MCP) {
        if (c->reply.task != 0 || c->reply.context != 0)
            set_trait(x, TRAIT_MCP_HANDLES, true);
    } else if (is_of_a2a(c)) {
        set_trait(x, TRAIT_A2A, true);
    }
}

/* A stream of A2A has a reply for each change of its task. Any other call has only one. */
static void
on_reply(struct exchange *x)
{
    struct agent_call *c = x->call;
    const struct method *m = c->request.method;
    bool may_go_on = m->protocol != PROTOCOL_MCP && c->lexer.is_stream;
    enum task_state state = TASK_COMPLETED;

    c->has_reply = true;
    learn_traits(x);
    if (c->reply.has_error)
        on_error(x);
    else if (m->kind <= METHOD_SUBSCRIBE)
        state = on_result(x);
    else if (c->reply.context != 0)
        record_context(x);
    if (state != TASK_NO_STATE || c->reply.is_message)
        c->is_working = state == TASK_WORKING;
    if (call_only_listens(x))
        call_on_attempt_end(x);
    work_on_stream(x);
    if (!may_go_on || state > TASK_WAITING)
        c->step = CALL_READ;
    if (!may_go_on || state >= TASK_WAITING)
        x->time.answered_ns = x->worker->loop->now_ns;
    else if (state == TASK_WORKING && m->kind == METHOD_WORK)
        /* The task is working, so its answer is still to come. An earlier reply may have set
         * answered_ns while the task was waiting, for example for a login. */
        x->time.answered_ns = 0;
}

static void
on_stored_response(struct exchange *x)
{
    uint64_t key = call_task_key(x->call, x->call->reply.task);

    if (key != 0) {
        set_trait(x, TRAIT_RESPONSES, true);
        (void)handles_put(x->worker->proxy->handles, handle_of(x, key, 0), 0);
    }
    /* Only the id of the response was needed here. llm.c reads the rest of the body. */
    x->call = NULL;
}

/* ---- the response ---- */

void
call_on_response(struct exchange *x, const struct head *h)
{
    const struct field *coding = head_find(h, GS_SLICE("content-encoding"));
    struct agent_call *c = x->call;
    const struct method *m = call_method(x);

    if (!m) {
        drop(x);
        return;
    }
    c->endpoint = x->attempt.endpoint->hash;
    c->is_local = x->attempt.endpoint->local;
    c->task = call_task_key(c, c->request.task);
    c->step = CALL_READ;
    if (h->status == 404 && m->protocol == PROTOCOL_A2A_HTTP && c->task != 0 && !x->result.details)
        report_unknown_task(x);
    if (h->status != 200 || m->kind == METHOD_LISTEN)
        return;
    if (m->kind != METHOD_SUBSCRIBE && m->protocol != PROTOCOL_RESPONSES && !c->request.is_doubtful)
        x->time.answered_ns = 0;
    if (coding && !gs_slice_eq_nocase(coding->value, GS_SLICE("identity"))) {
        /* The response is compressed, because the node recognized the call only after it had
         * forwarded the caller's Accept-Encoding. */
        if (m->protocol == PROTOCOL_A2A)
            set_trait(x, TRAIT_COMPRESSES, true);
        return;
    }
    c->step = CALL_IN_RESPONSE;
    if (m->protocol == PROTOCOL_CARD)
        cards_on_response(x);
    else
        protocol_begin_reply(m, &c->lexer, h);
}

/* GET /v1/tasks/ID is a poll in A2A 0.3, but many ordinary APIs have that path too. If the reply
 * does not have the shape of a task, this marks the service as an ordinary API and returns true. */
static bool
is_ordinary_api(struct exchange *x)
{
    struct agent_call *c = x->call;

    if (!c->request.is_doubtful || c->request.method->kind != METHOD_POLL || is_of_a2a(c))
        return false;
    set_trait(x, TRAIT_NO_A2A, true);
    return true;
}

void
call_on_data(struct exchange *x, struct gs_slice bytes)
{
    struct agent_call *c = x->call;

    if (c->step == CALL_IN_RESPONSE && c->request.method->protocol == PROTOCOL_CARD) {
        if (cards_on_data(x, bytes))
            c->step = CALL_READ;
        return;
    }
    while (x->call && c->step == CALL_IN_RESPONSE &&
           protocol_read_reply(&c->reply, &c->lexer, &bytes)) {
        c->message_ms = x->worker->loop->now_ms;
        if (c->request.method->protocol == PROTOCOL_RESPONSES)
            on_stored_response(x);
        else if (is_ordinary_api(x))
            c->step = CALL_READ;
        /* A message with neither a result nor an error is a request of the server. */
        else if (c->reply.has_result || c->reply.has_error)
            on_reply(x);
    }
}

/* A tool call or a message fails if its response ends without any reply. A stream with event ids is
 * the exception: a server may end it early, because its client then resumes it.
 *
 * A stream of A2A also fails if it ends while its task is working, as when the agent gets SIGTERM.
 * Event ids make no difference there, because the clients of A2A do not resume a stream. */
void
call_on_end(struct exchange *x)
{
    struct agent_call *c = x->call;
    const struct method *m = c->request.method;
    bool lacks_reply = !c->has_reply && !c->lexer.has_event_id && call_is_work(x);

    if (c->step != CALL_IN_RESPONSE || x->result.reason != REASON_NONE ||
        !(lacks_reply || c->is_working))
        return;
    if (call_is_work(x))
        c->verdict = VERDICT_FAILURE;
    fail(x, m->protocol == PROTOCOL_MCP ? REASON_TOOL_ERROR : REASON_TASK_FAILED,
         "the response for ",
         lacks_reply ? " ended without a result" : " ended while its task was working");
}

const char *
call_tool(const struct exchange *x)
{
    if (!x->call || !protocol_is_tool_call(&x->call->request))
        return NULL;
    return x->call->request.tool[0] ? x->call->request.tool : STAT_OTHER;
}

/* A stream gets its 200 long before its answer. A caller that leaves in between has cancelled the
 * call, so the 200 must not count as a success. */
unsigned
call_status(const struct exchange *x, enum reason r)
{
    return r == REASON_CLIENT_LEFT && x->time.answered_ns == 0 ? 0 : x->result.status;
}

/* Only calls for which the balancer has chosen the instance are recorded. A caller that names a
 * task or a session chooses the instance itself, and could distort the comparison by sending only
 * bad inputs there, or only good ones. Each tool has its own record, because one tool may fail on
 * all instances. */
unsigned
call_compare_siblings(const struct exchange *x, bool has_failed, uint32_t successes)
{
    const struct worker *w = x->worker;
    const char *tool = x->call->request.tool;
    struct siblings_result r = {
        .key =
            gs_hash(tool, strlen(tool), w->opts->seed + ((uint64_t)x->stat << 16 | call_caller(x))),
        .tracker = (uint32_t)(x->attempt.tracker - trackers_at(w->root->trackers, 0)),
        .successes = successes,
        .has_failed = has_failed,
        .now_ms = w->loop->now_ms
    };

    return x->call->is_balanced ? siblings_count(w->proxy->siblings, r) : 0;
}

/* In the binding HTTP+JSON, the SDK for A2A 0.3 has no error event. If it does not have the task,
 * it just breaks the stream off. It does the same after an exception, but an agent that has begun
 * its work has sent an event by then. So a stream that breaks off means "task not found" only if no
 * byte of it has arrived. */
bool
call_cut_is_miss(const struct exchange *x)
{
    const struct protocol_request *r = &x->call->request;

    return r->method->protocol == PROTOCOL_A2A_HTTP && r->task != 0 && !x->head.has_a2a_version;
}

/* Returns true if another node is searching for the instance that has a task, and this instance has
 * merely responded that it lacks the task. That does not count as a failure on this node, because
 * the caller's node reports the result of the whole search. */
static bool
is_miss(const struct exchange *x)
{
    const struct exchange_result *r = &x->result;

    if (!exchange_is_for_node(x) || x->call->request.task == 0)
        return false;
    if (r->status == 404)
        return true;
    return r->reason == REASON_UPSTREAM_CUT && r->sent == 0 && call_cut_is_miss(x) && !is_home(x);
}

void
call_end(struct exchange *x)
{
    const struct method *m = call_method(x);
    bool is_cut;

    if (!m)
        return;
    if ((x->result.is_expected = is_miss(x)))
        x->result.reason = REASON_NONE;
    /* The SDK for A2A 0.3 breaks the response stream off when the agent throws an exception, and
     * this call then counts as a failure, like one whose stream ends too early. A later poll of the
     * task may show the same failure, so record in the table of handles that it was counted. */
    is_cut = x->result.reason == REASON_UPSTREAM_CUT ||
             (x->result.reason == REASON_TASK_FAILED && x->call->is_working);
    if (is_cut && x->call->recorded_ms != 0 && is_home(x))
        (void)handles_put(x->worker->proxy->handles, handle_of(x, x->call->task, counted_flags(x)),
                          0);
}
