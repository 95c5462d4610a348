/* follow_up.c - finds the instance of a task or a conversation. Bodies are never changed, so a
 * client and a server see the same ids as without the mesh.
 *
 * The table of handles (handles.h) records which instance has the state behind an id. What happens
 * depends on the kind of id that the request names:
 *
 *     kind of id             if the table has it, the request goes to    if the table lacks it
 *     a task, or a stored    that instance, even while the instance      the node searches
 *     response               drains, is ejected or is unhealthy
 *     MCP's requestState     that instance, as for a task                the balancer chooses
 *     A2A's context          that instance, if it may get new work       the balancer chooses
 *
 * To search, the node sends the request to one instance after the other, until one does not respond
 * "not found". That error may arrive inside a 200. So the node holds the beginning of each response
 * until it shows whether it is this error, and search.state moves like this:
 *
 *     SEARCH_IDLE ──a head that may mean "not found"──▶ SEARCH_HOLDING
 *        ▲   ▲                                            │      │ any other reply, REPLY_MS,
 *        │   └── "not found": the next instance is asked ─┘      ▼ or more than HELD_BYTES
 *        └─────── the exchange has got the held head ──── SEARCH_RELEASING */
#include "proxy/agents/calls/follow_up.h"

#include <gossamer/limits/agents.h>

#include "proxy/agents/calls/call.h"
#include "proxy/agents/read/blame.h"
#include "proxy/exchange/canary.h"
#include "proxy/exchange/hold.h"

/* How long to wait for the body. A slower request is sent without looking up its handle. */
#define BODY_MS 10000
/* How much is read of a body that is too large to hold. Its ids usually precede its files. */
#define START_BYTES 16384
/* How long a response is held at most. That is enough, because "not found" comes at once. */
#define REPLY_MS 2000
/* How much of a response is held at most. A "not found" response is never longer. */
#define HELD_BYTES 4096

struct place {
    const struct route_backend *backend; /* NULL: the request has no rule */
    const struct service *service;
    const struct subset *subset;
    const struct endpoint *endpoint;
};

struct search { /* in the arena of the exchange */
    struct exchange *exchange;
    uint64_t asked[SEARCH_MAX]; /* the endpoint.hash of each instance asked so far */
    uint32_t count;
    uint64_t chosen; /* the instance that is to be asked now; 0: the balancer's first pick */
    /* A chosen instance was not reached, for example because it was ejected. It is in `asked` all
     * the same, so that it is not chosen again and again. */
    bool has_gap;
    /* While a response is held, x->response uses the callbacks in `ops`, and `passing` saves its
     * usual callbacks. The two sets differ only in what they do with the response's body. */
    enum { SEARCH_IDLE, SEARCH_HOLDING, SEARCH_RELEASING } state;
    const struct side_ops *passing;
    struct side_ops ops;
    struct gs_timer timer;
    struct head head;
    struct lexer lexer;
    struct protocol_reply reply;
    size_t len;
    char body[HELD_BYTES];
};

/* ---- where a request may go ---- */

static uint32_t
backend_count(const struct exchange *x)
{
    return x->route.rule ? x->route.rule->backend_count : 1;
}

static const struct subset *
for_caller(const struct exchange *x, const struct subset *s)
{
    return subset_variant(s, x->route.subset->selector) ?: s;
}

/* Fills *out with backend i of the rule, as the snapshot x->root has it. Returns false if the
 * request cannot go there. If the request has waited for its body, the rule and its ids may be from
 * an older snapshot, so services and subsets are compared by name. */
static bool
get_backend(const struct exchange *x, uint32_t i, struct place *out)
{
    const struct route_backend *b = x->route.rule ? &x->route.rule->backends[i] : NULL;
    const struct service *then;
    uint32_t subset;

    *out = (struct place){ b, x->route.service, x->route.subset };
    if (!b)
        return true;
    then = snapshot_service(x->first_root ?: x->root, b->service);
    out->service = snapshot_service(x->root, b->service);
    if (!then || !out->service || !same_service(then, out->service))
        return false;
    if (b->subset >= then->subset_count || !retries_may_enter(x, out->service))
        return false;
    subset = service_subset(out->service, then->subsets[b->subset].name);
    if (subset >= out->service->subset_count)
        return false;
    out->subset = for_caller(x, &out->service->subsets[subset]);
    return true;
}

/* Looks for the endpoint among the backends of the rule, whatever their weights. */
static bool
find_in_rule(const struct exchange *x, uint64_t endpoint, struct place *out)
{
    for (uint32_t i = 0; i < backend_count(x); i++) {
        if (!get_backend(x, i, out))
            continue;
        out->endpoint = affinity_endpoint(x->root, out->subset, endpoint);
        if (out->endpoint)
            return true;
    }
    return false;
}

/* Looks for the endpoint in all subsets of the rule's services. After `split v2=100`, for example,
 * the rule no longer has v1, but the tasks there are still running. A named subset is preferred,
 * because it may have settings of its own. */
static bool
find_in_services(const struct exchange *x, uint64_t endpoint, struct place *out)
{
    for (uint32_t i = 0; i < backend_count(x); i++) {
        for (uint32_t k = get_backend(x, i, out) ? out->service->subset_count : 0; k-- > 0;) {
            out->subset = for_caller(x, &out->service->subsets[k]);
            if ((out->endpoint = affinity_endpoint(x->root, out->subset, endpoint)))
                return affinity_may_respond(x->root, out->subset, out->endpoint);
        }
    }
    return false;
}

static void
go_to(struct exchange *x, const struct place *p)
{
    retries_use_backend(x, p->backend, p->service, p->subset);
    x->affinity.session = p->endpoint->hash;
    x->call->is_balanced = false;
}

/* ---- handles that the table has ---- */

/* Finds the instance that has the task or other state of this handle. The instance might be in a
 * subset that the request's rule does not list. Rules can use subsets to keep callers apart, so
 * only the caller that originally received the handle is sent to such a subset. */
static bool
find_state(struct exchange *x, const struct handle *h, struct place *out)
{
    if (h->key == 0)
        return false;
    if (find_in_rule(x, h->endpoint, out))
        return true;
    if (h->caller != call_caller(x) || !find_in_services(x, h->endpoint, out))
        return false;
    x->route.is_unjudged = true;
    return true;
}

/* Finds the instance that has a conversation, but only if that instance can still get new work,
 * because each turn of a conversation is new work. It is better to lose the conversation's history
 * than to fail all further turns. A cool-down after Retry-After passes, so it is no such reason,
 * and neither is a node that gossip reports as dead while it may only be paused. */
static bool
find_conversation(const struct exchange *x, const struct handle *h, struct place *out)
{
    const struct route_rollout *r = x->route.rule ? x->route.rule->rollout : NULL;
    const struct tracker *tracker;

    if (h->key == 0 || !find_in_rule(x, h->endpoint, out))
        return false;
    tracker = worker_tracker(x->worker, out->endpoint);
    if ((out->endpoint->tier != TIER_HEALTHY && out->endpoint->tier != TIER_LOST) ||
        outlier_is_ejected(tracker) || tracker_reach(tracker) == TRACKER_GONE)
        return false;
    return !(r && r->is_rolled_back &&
             out->backend == &x->route.rule->backends[r->backends[ROLLOUT_CANARY]]);
}

static struct handle
look_up(const struct exchange *x, uint64_t key)
{
    return key != 0 ? handles_find(x->worker->proxy->handles, key) : (struct handle){ 0 };
}

/* Directs the request to the instance that has its task or conversation, if the table of handles
 * records one. Setting `steered_by` lets a rollout count all requests of one task or conversation
 * as one. If the table lacks the task, the node has to ask one instance after the other. A rollout
 * then ignores the request, because its first attempt may reach any version. */
static void
follow_handles(struct exchange *x)
{
    struct agent_call *c = x->call;
    struct handle task = look_up(x, call_task_key(c, c->request.task));
    struct handle context = look_up(x, call_context_key(c, c->request.context));
    struct place p;

    c->home = task.endpoint;
    c->is_balanced = c->is_balanced && c->request.task == 0;
    if (find_state(x, &task, &p)) {
        x->route.steered_by = task.key;
        go_to(x, &p);
        return;
    }
    x->route.is_unjudged = c->request.task != 0 && !c->request.is_doubtful;
    if (c->request.method->protocol == PROTOCOL_MCP ? find_state(x, &context, &p)
                                                    : find_conversation(x, &context, &p)) {
        x->route.steered_by = context.key;
        go_to(x, &p);
    }
}

static struct step_result
on_body(struct exchange *x, enum hold_result result GS_UNUSED, void *arg GS_UNUSED)
{
    /* x->call is NULL by now if the body is no call. */
    const struct method *m = x->call ? x->call->request.method : NULL;

    retries_use_newest(x);
    if (call_method(x) || (m && m->kind == METHOD_WORK && m->protocol != PROTOCOL_MCP))
        follow_handles(x);
    return step_then(THEN_NEXT);
}

/* Might the body have the id of a task or a conversation, so that the request should be held for
 * it? Holding a JSON call delays nothing, because clients send it at once. But a body of another
 * type may be a stream whose sender waits for the response, so that is not held. */
static bool
may_name_handle(const struct exchange *x)
{
    const struct method *m = x->call->request.method;
    struct gs_slice type = gs_slice_before(head_value(&x->head, GS_SLICE("content-type")), ';');

    if (m)
        return m->protocol != PROTOCOL_RESPONSES || (call_traits(x) & TRAIT_RESPONSES);
    return x->head.has_a2a_version ||
           ((call_traits(x) & (TRAIT_A2A | TRAIT_MCP_HANDLES)) &&
            gs_slice_eq_nocase(gs_slice_trim(type), GS_SLICE("application/json")));
}

/* Returns true if the first bytes have shown that the body is not a call, but an ordinary upload,
 * for example. The node then stops waiting for the rest of the body. */
static bool
is_no_call(const struct exchange *x)
{
    return !x->call || hold_has_other_body(x);
}

struct step_result
follow_up_route(struct exchange *x)
{
    size_t bytes = x->head.length > MCP_BODY_BYTES_MAX ? START_BYTES : MCP_BODY_BYTES_MAX;
    uint64_t limit_ms = BODY_MS;
    /* Wait for the body even if the path names the task, because the whole request may have to be
     * sent to further instances to find the task. */
    bool needs_body = (!call_method(x) || x->call->request.task != 0) && head_has_body(&x->head) &&
                      may_name_handle(x);

    /* A budget or a limit will wait for the whole prompt anyway. So the id is found even behind an
     * image, at no further cost. */
    if (x->llm && (x->route.counts_tokens || x->limits) &&
        x->head.length <= REPLAY_LARGE_BYTES_MAX) {
        bytes = REPLAY_LARGE_BYTES_MAX;
        limit_ms = MCP_HOLD_MS;
    }
    return hold_for_body(x, &(struct body_wait){ WAIT_TASK_BODY, needs_body ? bytes : 0, limit_ms,
                                                 is_no_call, on_body });
}

/* ---- asking the instances ---- */

static bool
was_asked(const struct search *s, uint64_t endpoint)
{
    GS_ASSERT(s->count <= SEARCH_MAX);
    return GS_ANY(i, s->count, s->asked[i] == endpoint);
}

static void
note_asked(struct search *s, uint64_t endpoint)
{
    if (s->count < SEARCH_MAX && !was_asked(s, endpoint))
        s->asked[s->count++] = endpoint;
}

static bool
may_ask(const struct exchange *x, const struct search *s, const struct place *p)
{
    const struct endpoint *e = p->endpoint;

    return affinity_may_respond(x->root, p->subset, e) && !was_asked(s, e->hash) &&
           !tried_has(&x->retries.tried, e) &&
           tracker_reach(worker_tracker(x->worker, e)) != TRACKER_GONE;
}

static bool
seems_up(const struct exchange *x, const struct endpoint *e)
{
    return (e->tier == TIER_HEALTHY || e->tier == TIER_DRAINING) &&
           !tracker_is_unreachable(worker_tracker(x->worker, e));
}

/* Finds an instance that has not been asked yet. It begins at a random place, so a client that
 * tries again reaches other instances of a large service. An instance that seems to be down comes
 * last, because it may keep the request waiting. */
static bool
find_next(const struct exchange *x, const struct search *s, struct place *out)
{
    uint32_t start = gs_rng_below(&x->worker->loop->rng, UINT16_MAX);
    struct place last = { .endpoint = NULL };

    for (uint32_t i = 0; i < backend_count(x); i++) {
        uint32_t count = get_backend(x, (start + i) % backend_count(x), out)
                             ? out->subset->count + out->subset->other_count
                             : 0;

        for (uint32_t k = 0; k < count; k++) {
            uint32_t at = (start + k) % count;

            out->endpoint = at < out->subset->count ? out->subset->endpoints[at]
                                                    : out->subset->others[at - out->subset->count];
            if (!may_ask(x, s, out) ||
                !affinity_endpoint(x->root, out->subset, out->endpoint->hash))
                continue;
            if (seems_up(x, out->endpoint))
                return true;
            last = *out;
        }
    }
    *out = last;
    return last.endpoint != NULL;
}

/* Returns true if the search is allowed to ask one more instance. A caller can invent task ids, and
 * each of them would cost a request to every instance. So after the first SEARCH_FREE instances,
 * each further request is charged to the retry budget. */
static bool
may_go_on(struct exchange *x, const struct search *s)
{
    struct worker *w = x->worker;

    if (s->count < SEARCH_FREE && !x->call->request.is_doubtful)
        return true;
    return s->count < SEARCH_MAX &&
           retry_spend(&worker_usage(w, x->route.subset)->budget, 0, w->loop->now_ms);
}

/* Returns true if the instance that had the task is still an endpoint of its service, but has not
 * been asked, because it cannot get a request now. */
static bool
is_home_away(const struct exchange *x, const struct search *s)
{
    struct place p;

    for (uint32_t i = 0; x->call->home != 0 && i < backend_count(x); i++) {
        for (uint32_t k = get_backend(x, i, &p) ? p.service->endpoint_count : 0; k-- > 0;) {
            if (p.service->endpoints[k].hash == x->call->home)
                return !was_asked(s, x->call->home);
        }
    }
    return false;
}

/* Does the rule have a service with endpoints that the request must not enter? */
static bool
has_closed_service(const struct exchange *x)
{
    for (uint32_t i = 0; x->route.rule && i < backend_count(x); i++) {
        const struct service *s = snapshot_service(x->root, x->route.rule->backends[i].service);

        if (s && s->endpoint_count > 0 && !retries_may_enter(x, s))
            return true;
    }
    return false;
}

/* The attempt's instance lacks the task, so this asks the next one. Returns true if it has ended
 * the attempt, and false if the caller should get this "not found". Clients take "not found" as
 * final. So if an instance that could not be asked may have the task, the caller gets 503
 * instead. */
static bool
search_on(struct exchange *x, struct search *s)
{
    struct place next;
    bool has_next, has_asked_all, is_left_out = has_closed_service(x);
    const char *obstacle;

    note_asked(s, x->attempt.endpoint->hash);
    if (s->chosen != 0 && s->chosen != x->attempt.endpoint->hash) {
        note_asked(s, s->chosen);
        s->has_gap = true;
    }
    x->call->has_missed = true;
    has_next = find_next(x, s, &next);
    /* A node that is short of memory may have dropped the body while it held the response. */
    if (has_next && x->body.state == BODY_KEPT && may_go_on(x, s)) {
        if (x->canary)
            canary_ignore(x);
        retries_undo_attempt(x);
        attempt_cancel(x, REASON_MOVED);
        x->route.is_unjudged = true;
        s->chosen = next.endpoint->hash;
        go_to(x, &next);
        steps_restart(x, STEP_PICK);
        return true;
    }
    has_asked_all = !has_next && !is_left_out && !s->has_gap && x->retries.attempts == 1;
    if (x->call->request.is_doubtful || (has_asked_all && !is_home_away(x, s)))
        return false;
    if (has_next)
        obstacle = "a request may not ask any more";
    else if (is_left_out)
        obstacle = "another service of the route could not be asked";
    else
        obstacle = "another one is unavailable";
    exchange_fail(x, REASON_NO_ENDPOINT,
                  gs_arena_printf(&x->arena, "%u instances do not have the task, but %s; try again",
                                  s->count, obstacle));
    return true;
}

/* ---- holding a response ---- */

static struct search *
search_of(struct side *response)
{
    return GS_CONTAINER(response, struct exchange, response)->call->search;
}

void
follow_up_on_attempt_end(struct exchange *x)
{
    struct search *s = x->call->search;

    if (!s || s->state != SEARCH_HOLDING)
        return;
    s->state = SEARCH_IDLE;
    x->response.ops = s->passing;
    gs_loop_disarm(x->worker->loop, &s->timer);
}

/* Passes the held response to the exchange. Returns true if the exchange also wants the rest. */
static bool
release(struct search *s)
{
    struct exchange *x = s->exchange;

    follow_up_on_attempt_end(x);
    s->state = SEARCH_RELEASING;
    side_head(&x->response, &s->head);
    s->state = SEARCH_IDLE;
    if (gs_fsm_is(&x->fsm, X_RESPONDING) && s->len > 0)
        side_data(&x->response, gs_slice(s->body, s->len));
    return gs_fsm_is(&x->fsm, X_RESPONDING);
}

static void
on_data(struct side *to, struct gs_slice bytes)
{
    struct search *s = search_of(to);
    struct exchange *x = s->exchange;
    struct gs_slice rest = bytes;
    bool is_decided = false;

    while (s->head.status == 200 && !is_decided && protocol_read_reply(&s->reply, &s->lexer, &rest))
        is_decided = s->reply.has_result || s->reply.has_error;
    if (is_decided && s->reply.has_error &&
        protocol_error_of(&x->call->request, s->reply.code) == ERROR_UNKNOWN_TASK &&
        search_on(x, s))
        return;
    if (!is_decided && !s->reply.has_result && bytes.len <= sizeof(s->body) - s->len) {
        memcpy(s->body + s->len, bytes.ptr, bytes.len);
        s->len += bytes.len;
    } else if (release(s)) {
        side_data(to, bytes);
    }
}

static void
on_trailers(struct side *to, struct head *t)
{
    if (release(search_of(to)))
        side_trailers(to, t);
}

static void
on_end(struct side *to)
{
    struct search *s = search_of(to);
    struct exchange *x = s->exchange;

    x->attempt.upstream = NULL; /* its connection returns to the pool */
    if (s->head.status == 400 &&
        blame_error(400, gs_slice(s->body, s->len)).blame == BLAME_STORED && search_on(x, s))
        return;
    if (release(s))
        side_end(to);
}

static void
on_reset(struct side *to, enum reason why)
{
    struct search *s = search_of(to);
    struct exchange *x = s->exchange;

    x->attempt.upstream = NULL;
    if (s->len == 0 && call_cut_is_miss(x) && search_on(x, s))
        return;
    if (release(s))
        side_reset(to, why);
}

static void
on_timer(struct gs_timer *t)
{
    (void)release(GS_CONTAINER(t, struct search, timer));
}

static void
hold_response(struct search *s, const struct head *h)
{
    struct exchange *x = s->exchange;

    s->state = SEARCH_HOLDING;
    s->head = *h;
    head_keep(&s->head, &x->arena);
    exchange_charge(x);
    s->len = 0;
    s->reply = (struct protocol_reply){ .state = TASK_NO_STATE };
    protocol_begin_reply(call_method(x), &s->lexer, h);
    s->passing = x->response.ops;
    s->ops = *s->passing;
    s->ops.data = on_data;
    s->ops.trailers = on_trailers;
    s->ops.end = on_end;
    s->ops.reset = on_reset;
    x->response.ops = &s->ops;
    gs_loop_disarm(x->worker->loop, &x->attempt.timer); /* the headers have come in time */
    gs_loop_arm(x->worker->loop, &s->timer, REPLY_MS);
}

/* Might a response with this head mean that the instance lacks the task? JSON-RPC reports its
 * errors inside a 200, and so does any stream. */
static bool
may_be_unknown(const struct method *m, const struct head *h)
{
    if (m->protocol == PROTOCOL_RESPONSES)
        return h->status == 400 || h->status == 404;
    if (m->protocol == PROTOCOL_A2A_HTTP)
        return h->status == 404 || (h->status == 200 && head_is_event_stream(h));
    return h->status == 200;
}

bool
follow_up_takes(struct exchange *x, struct head *h)
{
    struct agent_call *c = x->call;

    if (!call_method(x) || !follow_up_may_search(x))
        return false;
    /* Without its whole body, the request could not be sent to another instance. */
    if (!x->request_ended || x->body.state != BODY_KEPT)
        return false;
    if (x->attempt.endpoint->hash == c->home || !may_be_unknown(c->request.method, h))
        return false;
    if (c->search && c->search->state == SEARCH_RELEASING) /* release() is passing this head on */
        return false;
    if (!c->search) {
        c->search = gs_arena_zalloc(&x->arena, sizeof(*c->search));
        c->search->exchange = x;
        gs_timer_init(&c->search->timer, on_timer);
    }
    if (h->status == 404)
        return search_on(x, c->search);
    /* If a part of the request's body is still unsent, do not hold the response, because that part
     * could no longer be sent once the held response has ended. */
    if (x->body.unsent > 0)
        return false;
    hold_response(c->search, h);
    return true;
}
