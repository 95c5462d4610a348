/* prompt.c - reads the request of a call to a model, and lets the budgets admit it. It adds
 * include_usage to the request of a stream, and remembers the endpoints that reject that field.
 * Start reading at prompt_admit(). */
#include "proxy/agents/models/prompt.h"

#include <gossamer/limits/agents.h>
#include <gossamer/limits/spending.h>

#include "proxy/agents/budgets/billing.h"
#include "proxy/agents/budgets/cost.h"
#include "proxy/agents/budgets/reservation.h"
#include "proxy/agents/budgets/unknown_paths.h"
#include "proxy/agents/providers/model_names.h"
#include "proxy/agents/providers/targets.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/agents/read/prompt_stream.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/hold.h"

struct prompt {                      /* in the arena of the exchange */
    struct body_edit asks_for_usage; /* x->body.edit points to it, unless an endpoint rejects it */
    uint64_t model;                  /* a hash of the model's name */
    /* The hash of the endpoint that has just responded to include_usage with 400 or 422, or 0. */
    uint64_t rejected_by;
    bool has_asked;          /* the current attempt has that field */
    bool is_field_blamed;    /* the error of the current attempt names it */
    struct passing *passing; /* NULL if the prompt was read whole */
};

struct passing {                 /* a prompt that streams through; in the arena of the exchange */
    struct prompt_stream stream; /* of the current attempt */
    struct exchange *exchange;
    bool may_ask;
};

/* ---- what endpoints have done before ---- */

/* An item of these tables has the upper half of its key, and the second at which it expires. */
static void
remember(const struct exchange *x, _Atomic uint64_t *table, uint64_t key)
{
    uint64_t until_s = (x->worker->loop->now_ms + PROMPT_REJECTED_MS) / 1000;

    table[key % PROMPT_REJECTIONS_MAX] = key >> 32 << 32 | (uint32_t)until_s;
}

static void
forget(_Atomic uint64_t *table, uint64_t key)
{
    table[key % PROMPT_REJECTIONS_MAX] = 0;
}

static bool
recalls(const struct exchange *x, _Atomic uint64_t *table, uint64_t key)
{
    uint64_t item = table[key % PROMPT_REJECTIONS_MAX];

    return item >> 32 == key >> 32 && (uint32_t)item > x->worker->loop->now_ms / 1000;
}

static uint64_t
key_at(const struct exchange *x, const struct endpoint *e)
{
    const uint64_t parts[] = { e->hash, x->prompt->model };

    return gs_hash(parts, sizeof(parts), x->worker->opts->seed);
}

/* Might the prompt go to an endpoint that has neither accepted nor rejected include_usage for its
 * model? */
static bool
may_meet_untried(const struct exchange *x)
{
    const struct service *s = x->route.service;

    GS_EACH(const struct endpoint, e, s->endpoints, s->endpoint_count) {
        if (!recalls(x, x->worker->proxy->acceptances, key_at(x, e)) &&
            !recalls(x, x->worker->proxy->rejections, key_at(x, e)))
            return true;
    }
    return s->endpoint_count == 0;
}

/* ---- before the first attempt ---- */

static bool
has_trait(const struct exchange *x, unsigned traits)
{
    return api_path_of(x->head.path)->traits & traits;
}

/* Returns true if the node is allowed to change the body. It is not if the request has a signature
 * or a digest, which would no longer match. */
static bool
may_change(const struct head *h)
{
    return !llm_is_signed(h) && !head_find(h, GS_SLICE("content-digest")) &&
           !head_find(h, GS_SLICE("content-md5"));
}

/* Is it a prompt that the node reads only to count its tokens? Only these APIs name a user in the
 * body, need include_usage, or name the model only there. */
static bool
is_only_counted(const struct exchange *x)
{
    const struct head *h = &x->head;

    if (x->route.egress || !x->llm || x->route.counts_tokens || !head_has_body(h))
        return false;
    return (api_path_of(h->path)->kind == LLM_PATH_MODEL ||
            has_trait(x, API_ASKS_USAGE | API_BACKGROUND | API_UNNAMED)) &&
           gs_slice_contains(head_value(h, GS_SLICE("content-type")), "json");
}

/* Returns how many bytes of the body the node waits for at most, or 0 if it does not need the body.
 * Under a budget the node waits for every prompt, because the reservation depends on the prompt's
 * size. Otherwise a caller could send the headers of a thousand requests while the budget has room,
 * and their prompts afterwards. Among several targets, the model decides which are cooling down. Of
 * a prompt that streams through, the first bytes show whether it is JSON in UTF-8. */
static size_t
bytes_to_hold(const struct exchange *x)
{
    const struct head *h = &x->head;
    bool has_failover = x->failover && x->route.service->endpoint_count > 1;
    size_t bytes = has_failover ? PROMPT_BYTES_MAX : REPLAY_BYTES_MAX;

    if (targets_choose_by_model(x) && model_read_bytes(h) > 0)
        return model_read_bytes(h);
    if (is_only_counted(x))
        return h->has_length && h->length > bytes ? 1 : bytes;
    if (x->route.egress || !x->route.counts_tokens || !(x->llm || billing_needs_turn(x)))
        return 0;
    if (!head_has_body(h) || (h->has_length && h->length > REPLAY_LARGE_BYTES_MAX))
        return 0;
    return billing_is_upload(h) ? 0 : REPLAY_LARGE_BYTES_MAX;
}

static void
set_model(struct exchange *x, const struct prompt_facts *body)
{
    struct named_model m = model_read(&x->head, body, &x->arena);

    m.api = targets_needed_api(x);
    x->model = memcpy(gs_arena_alloc(&x->arena, sizeof(m)), &m, sizeof(m));
    x->retries.tried.model = x->model;
}

/* Reads the request's body if it is complete, and sets x->model. Returns what prompt_read() has
 * found in the body only if the API has request fields that decide whether the response reports its
 * token usage. */
static struct prompt_facts
read_request(struct exchange *x)
{
    bool is_whole = x->request_ended && bytes_to_hold(x) > 0 && model_names_can_read(&x->head);
    struct prompt_facts f = { .is_readable = is_whole || !head_has_body(&x->head) ||
                                             billing_is_upload(&x->head) };
    const struct prompt_facts *body = is_whole ? body_facts(x) : NULL;

    if (is_whole || targets_needed_api(x) || targets_choose_by_model(x))
        set_model(x, body);
    if (is_whole && has_trait(x, API_ASKS_USAGE | API_BACKGROUND))
        f = *body;
    if (!x->llm || !has_trait(x, API_ASKS_USAGE))
        f.asked.len = 0;
    return f;
}

static bool
may_stream(const struct exchange *x)
{
    struct gs_slice start = gs_buf_slice(&x->body.kept);

    return !x->request_ended && is_only_counted(x) && model_names_can_read(&x->head) &&
           !hold_has_other_body(x) && start.len > 1 && start.ptr[1] != '\0';
}

static bool
on_first_facts(struct prompt_stream *s, const struct prompt_facts *f, bool is_final GS_UNUSED)
{
    GS_CONTAINER(s, struct passing, stream)->exchange->prompt->model = f->model;
    return false;
}

/* Sets x->prompt->model if the first bytes name it. Returns true if they do. */
static bool
peek_at_model(struct exchange *x)
{
    static const struct side_ops ops = { .data = side_ignore_data };
    struct prompt_stream *s = &x->prompt->passing->stream;
    struct gs_slice start = gs_buf_slice(&x->body.kept);
    struct side nowhere = { &ops };

    s->on_facts = on_first_facts;
    side_data(prompt_stream_wrap(s, &nowhere),
              gs_slice_head(start, GS_MIN(start.len, (size_t)PROMPT_MEMBER_BYTES)));
    *s = (struct prompt_stream){ .small = s->small };
    return x->prompt->model != 0;
}

/* Memory is set aside for the prompt, unless its first bytes show that it will not have to be sent
 * again without include_usage; see can_take_back(). */
static void
begin_passing(struct exchange *x)
{
    struct passing *p = gs_arena_zalloc(&x->arena, sizeof(*p));

    p->exchange = x;
    p->may_ask = has_trait(x, API_ASKS_USAGE) && may_change(&x->head);
    p->stream.small = body_new_buffer(x, PROMPT_SMALL_BYTES_MAX);
    x->prompt = gs_arena_zalloc(&x->arena, sizeof(*x->prompt));
    x->prompt->passing = p;
    x->body.prompt_bytes_max = p->may_ask ? REPLAY_LARGE_BYTES_MAX : PROMPT_RESEND_BYTES;
    x->body.is_needed = p->may_ask && !(x->head.has_length && x->head.length > PROMPT_BYTES_MAX) &&
                        (!peek_at_model(x) || may_meet_untried(x));
}

static struct step_result
on_body(struct exchange *x, enum hold_result result, void *arg GS_UNUSED)
{
    const char *details = NULL;
    enum reason r = REASON_NONE;
    struct prompt_facts f;

    if (result == HOLD_TIMED_OUT && x->route.counts_tokens)
        return step_refuse(REASON_BODY_TIMEOUT,
                           "a budget needs the whole body, which took too long");
    f = read_request(x);
    if (f.asked.len > 0 && may_change(&x->head)) {
        x->prompt = gs_arena_alloc(&x->arena, sizeof(*x->prompt));
        *x->prompt = (struct prompt){ { f.at, f.unasked.len, f.asked }, f.model };
        x->body.prompt_bytes_max = REPLAY_LARGE_BYTES_MAX;
    } else if (may_stream(x)) {
        begin_passing(x);
    }
    if (targets_choose_by_model(x) && model_read_is_hidden(&x->head))
        r = REASON_NEEDS_HTTP;
    else if (x->route.counts_tokens)
        r = billing_admit(x, &f, &details);
    return r != REASON_NONE ? step_refuse(r, details) : step_then(THEN_NEXT);
}

struct step_result
prompt_admit(struct exchange *x)
{
    return hold_for_body(x, &(struct body_wait){ WAIT_PROMPT_BODY, bytes_to_hold(x), MCP_HOLD_MS,
                                                 hold_has_other_body, on_body });
}

static struct step_result
on_turn(struct exchange *x, enum hold_result result GS_UNUSED, void *until_ms)
{
    uint64_t now_ms = x->worker->loop->now_ms, end_ms = *(const uint64_t *)until_ms;
    enum unknown_turn turn = unknown_paths_take_turn(x);
    const char *budget = spending_forbids(x->route.charge, UNCOUNTED_OTHER);

    if (turn == UNKNOWN_ADMITTED)
        return step_then(THEN_NEXT);
    if (turn == UNKNOWN_REFUSED)
        return step_refuse(REASON_DENIED,
                           gs_arena_printf(&x->arena,
                                           "denied: the tokens of this request cannot be counted "
                                           "for %s; to admit it, add other to allowUncounted of "
                                           "that limit. An earlier call to an unknown path has "
                                           "reported no usage",
                                           budget));
    if (now_ms >= end_ms) {
        x->route.retry_after_s = 1;
        return step_refuse(
            REASON_RATE_LIMITED,
            gs_arena_printf(&x->arena, "%s admits one call to an unknown path at a time", budget));
    }
    /* prompt_on_wake() ends this hold each time, because the call has not asked for a
     * reservation. */
    (void)hold_start(x, WAIT_TURN, end_ms - now_ms, on_turn, until_ms);
    gs_list_push_back(&x->worker->exchanges.unreserved, &x->hold->link);
    return step_then(THEN_WAIT);
}

struct step_result
prompt_take_turn(struct exchange *x)
{
    uint64_t *until_ms = gs_arena_alloc(&x->arena, sizeof(*until_ms));

    *until_ms = x->worker->loop->now_ms + SPENDING_WAIT_MS;
    return on_turn(x, HOLD_RELEASED, until_ms);
}

static struct step_result
on_verdict(struct exchange *x, enum hold_result result GS_UNUSED, void *arg GS_UNUSED)
{
    return reservation_finish(x);
}

struct step_result
prompt_reserve(struct exchange *x)
{
    enum spending_verdict verdict = reservation_ask(x);

    if (verdict != SPENDING_WAITS)
        return verdict == SPENDING_ADMITTED ? step_then(THEN_NEXT) : reservation_finish(x);
    (void)hold_start(x, WAIT_BUDGET, SPENDING_WAIT_MS, on_verdict, NULL);
    gs_list_push_back(&x->worker->exchanges.unreserved, &x->hold->link);
    hold_read_ahead(x, PROMPT_BYTES_MAX);
    return step_then(THEN_WAIT);
}

/* An exchange that goes on may end others, so the decided ones are collected first. */
void
prompt_on_wake(struct worker *w)
{
    struct gs_list decided;

    gs_list_init(&decided);
    GS_LIST_EACH_ENTRY_SAFE(struct hold, h, &w->exchanges.unreserved, link) {
        if (spending_verdict(h->exchange->route.charge) != SPENDING_WAITS) {
            gs_list_remove(&h->link);
            gs_list_push_back(&decided, &h->link);
        }
    }
    while (!gs_list_empty(&decided))
        hold_end(GS_LIST_ENTRY(decided.next, struct hold, link)->exchange, HOLD_RELEASED);
}

/* ---- endpoints that reject the field ---- */

static uint64_t
key_of(const struct exchange *x)
{
    return key_at(x, x->attempt.endpoint);
}

/* The key of a rejection that is only suspected, and so holds only for this caller. */
static uint64_t
key_of_caller(const struct exchange *x)
{
    const char *name = exchange_billed_name(x);

    return gs_hash(name, strlen(name), key_of(x));
}

static bool
has_accepted(const struct exchange *x)
{
    return recalls(x, x->worker->proxy->acceptances, key_of(x));
}

static void
record_rejection(const struct exchange *x, uint64_t key)
{
    remember(x, x->worker->proxy->rejections, key);
    counter_add(&x->worker->counters.llm_usage_rejected, 1);
}

static bool
should_ask(const struct exchange *x)
{
    _Atomic uint64_t *rejections = x->worker->proxy->rejections;
    /* Under a budget, a caller must not turn its counts into estimates with an invalid request. */
    bool is_suspected =
        !has_accepted(x) && !x->route.counts_tokens && recalls(x, rejections, key_of_caller(x));

    return x->prompt->rejected_by != x->attempt.endpoint->hash && !is_suspected &&
           !recalls(x, rejections, key_of(x));
}

void
prompt_prepare(struct exchange *x)
{
    struct prompt *p = x->prompt;

    x->body.padding =
        p->passing && p->passing->may_ask && x->head.has_length ? PROMPT_STREAM_ROOM : 0;
    x->body.is_pinned = false;
    p->is_field_blamed = false;
    p->has_asked = !p->passing && should_ask(x);
    if (p->passing)
        return;
    x->body.is_needed = p->has_asked && !has_accepted(x);
    x->body.edit = p->has_asked ? &p->asks_for_usage : NULL;
}

bool
prompt_has_asked(const struct exchange *x)
{
    return x->prompt->has_asked;
}

/* ---- a prompt that streams through ---- */

/* Makes sure that the prompt can be sent again without include_usage. If it cannot, the call's
 * tokens are estimated. */
static bool
can_take_back(struct exchange *x)
{
    x->body.prompt_bytes_max = REPLAY_LARGE_BYTES_MAX;
    return body_pin(x);
}

/* If the response has begun before the prompt has ended, it is too late to ask. */
static bool
on_facts(struct prompt_stream *s, const struct prompt_facts *f, bool is_final)
{
    struct exchange *x = GS_CONTAINER(s, struct passing, stream)->exchange;
    struct prompt_facts *seen = gs_arena_zalloc(&x->arena, sizeof(*seen));
    struct prompt *p = x->prompt;

    seen->user = prompt_read_user(f, &x->arena);
    seen->is_background = f->is_background;
    x->body.seen = x->body.facts ?: seen;
    if (!gs_fsm_is(&x->fsm, X_SENT) || (!is_final && f->model_json.len == 0))
        return false;
    set_model(x, f);
    cost_on_attempt(x);
    p->model = f->model;
    p->has_asked =
        is_final && f->asked.len > 0 && should_ask(x) && (has_accepted(x) || can_take_back(x));
    if (has_accepted(x) || (is_final && !p->has_asked)) {
        x->body.prompt_bytes_max = PROMPT_RESEND_BYTES;
        x->body.is_needed = false;
    }
    return p->has_asked;
}

struct side *
prompt_wrap(struct exchange *x, struct side *upstream)
{
    struct passing *p = x->prompt->passing;

    if (!p)
        return upstream;
    gs_buf_clear(p->stream.small);
    p->stream =
        (struct prompt_stream){ on_facts, p->stream.small, p->may_ask, x->body.padding > 0 };
    return prompt_stream_wrap(&p->stream, upstream);
}

/* ---- the response ---- */

/* Does the error name the field? It does not if the field's value follows, because the error then
 * only quotes the request. */
static bool
names_field(struct gs_slice error, struct gs_slice name, struct gs_slice value)
{
    for (const char *at;
         error.len > 0 && (at = memmem(error.ptr, error.len, name.ptr, name.len));) {
        error = gs_slice_from(error, (size_t)(at - error.ptr) + name.len);
        while (error.len > 0 && gs_slice_find(GS_SLICE("\\\"': ="), error.ptr[0]) >= 0)
            error = gs_slice_from(error, 1);
        if (!gs_slice_starts_nocase(error, value))
            return true;
    }
    return false;
}

void
prompt_on_error(struct exchange *x, struct gs_slice body)
{
    x->prompt->is_field_blamed = names_field(body, GS_SLICE("stream_options"), GS_SLICE("{")) ||
                                 names_field(body, GS_SLICE("include_usage"), GS_SLICE("true"));
}

/* Some servers reject the field without naming it. A server of models does nothing for a call that
 * it refuses, so we can simply try without the field. But any other service may be an agent that
 * has run a tool, and then passes on the 400 of its own model. */
static bool
may_try_without(const struct exchange *x)
{
    const struct retry_policy *written = exchange_written_retries(x);

    return targets_are_for_models(x->route.service) && !(written && written->count == 0);
}

bool
prompt_is_rejected(struct exchange *x, const struct head *h)
{
    if (!x->prompt->has_asked || !prompt_may_reject(h) ||
        (!x->prompt->is_field_blamed && has_accepted(x)))
        return false;
    if (x->body.state == BODY_KEPT && (x->prompt->is_field_blamed || may_try_without(x))) {
        x->prompt->rejected_by = x->attempt.endpoint->hash;
        return true;
    }
    /* This call has failed, but the caller's next ones must not fail because of the field. */
    if (!x->route.counts_tokens)
        record_rejection(x, key_of_caller(x));
    return false;
}

/* The node remembers that an endpoint rejects include_usage only if the same request then gets a
 * stream without that field. Otherwise one caller's invalid request would turn the counts off for
 * all other callers. */
bool
prompt_on_response(struct exchange *x, const struct head *h)
{
    if (h->status != 200 || !head_is_event_stream(h))
        return false;
    if (x->prompt->has_asked)
        remember(x, x->worker->proxy->acceptances, key_of(x));
    if (x->prompt->rejected_by == x->attempt.endpoint->hash) {
        forget(x->worker->proxy->acceptances, key_of(x));
        record_rejection(x, key_of(x));
    }
    return x->prompt->has_asked;
}
