/* recording.c - turns an exchange into the row of a call, and queues it for the control thread. */
#include "proxy/agents/budgets/recording.h"

#include <gossamer/limits/spending.h>
#include <gossamer/spending.h>

#include "proxy/agents/calls/call.h"
#include "proxy/agents/read/api_paths.h"
#include "proxy/agents/read/prompt_read.h"
#include "proxy/route/per_value.h"
#include "proxy/route/run.h"
#include "proxy/telemetry/trace_context.h"

/* ---- names ---- */

/* The user is `user.id` in the header `baggage`, as in OpenTelemetry's conventions. Without it, if
 * a budget counts separately for each value of a header, such as a user id, the request's value of
 * that header is used. The user in the body comes after that header, which the operator has chosen,
 * but before the value of a budget for each model or session. */
const char *
recording_user_of(const struct exchange *x, char out[static SPENDING_VALUE_MAX + 1])
{
    struct head h = *x->asked;

    h.mcp =
        &(struct mcp_call){ .user = x->body.seen && !x->route.account_is_header ? x->body.seen->user
                                                                                : GS_SLICE_NONE };
    return per_value_name(&h, GS_SLICE("baggage"), GS_SLICE(USER_MEMBER), out) ?: x->route.account;
}

/* MCP's SDKs send their trace context in the body. */
const char *
recording_run_of(const struct exchange *x, char out[static RUN_TEXT])
{
    const struct trace_context *in_body = x->call ? &x->call->request.trace : NULL;
    const char *sent = run_of(x->asked, 0, out);

    if (!sent && in_body && in_body->formats)
        return trace_context_hex(in_body->trace, sizeof(in_body->trace), out);
    return sent ?: run_of(x->asked, x->command, out);
}

struct gs_slice
recording_service_of(const struct exchange *x)
{
    if (x->retries.attempts == 0) /* x->to is not set */
        return gs_slice_before(x->head.authority, ':');
    return gs_slice_before(gs_slice_str(x->route.egress ? x->to.origin : x->to.service), ':');
}

struct gs_slice
recording_provider_of(const struct exchange *x)
{
    struct gs_slice service = recording_service_of(x);

    if (x->retries.attempts > 0 && x->to.target)
        return gs_slice_str(x->to.target);
    return gs_slice_from(service, (size_t)(gs_slice_find(service, '/') + 1));
}

static void
describe_spans(const struct exchange *x, struct call_record *r)
{
    struct trace_context sent;

    trace_context_read(&x->head, &sent);
    if (!sent.formats)
        return;
    r->row.texts[CALL_SPAN] = gs_slice_str(trace_context_hex(sent.span, 8, r->span));
    r->row.texts[CALL_PARENT] =
        gs_slice_str(trace_context_hex(x->caller_span ?: sent.span, 8, r->parent));
}

void
recording_describe(struct exchange *x, enum call_kind kind, struct gs_slice name,
                   uint64_t started_ns, struct call_record *out)
{
    const struct worker *w = x->worker;
    enum reason r = x->result.reason != REASON_NONE ? x->result.reason : x->attempt.node_reason;
    const struct spending *clock = w->proxy->opts.spending;
    bool has_provider = kind == CALL_TO_MODEL && x->retries.attempts > 0;

    out->row = (struct call_row){
        .texts = { [CALL_RUN] = gs_slice_str(recording_run_of(x, out->run)),
                   [CALL_REQUEST] = exchange_id(x),
                   [CALL_CALLER] = gs_slice_str(exchange_billed_name(x)),
                   [CALL_VERSION] = gs_slice_str(x->caller_version),
                   [CALL_USER] = gs_slice_str(recording_user_of(x, out->user)),
                   [CALL_SERVICE] = recording_service_of(x),
                   [CALL_PROVIDER] = has_provider ? recording_provider_of(x) : GS_SLICE_NONE,
                   [CALL_NAME] = name,
                   [CALL_REASON] = gs_slice_str(r == REASON_NONE ? "" : reason_info(r)->name) },
        .numbers = { [CALL_KIND] = kind,
                     [CALL_STARTED_MS] = clock ? spending_wall_ms(clock, started_ns / 1000000) : 0,
                     [CALL_LATENCY_US] = (w->loop->now_ns - started_ns) / 1000,
                     [CALL_STATUS] = x->result.status,
                     [CALL_REQUEST_BYTES] = x->result.received,
                     [CALL_RESPONSE_BYTES] = x->result.sent },
    };
    if (out->row.texts[CALL_RUN].len > 0)
        describe_spans(x, out);
}

/* ---- the queue ---- */

static void
wake(struct gs_wake **w)
{
    if (*w)
        gs_wake_send(*w);
    *w = NULL;
}

void
recording_add_to_totals(struct proxy *p, const struct call_row *row, struct gs_slice date)
{
    struct totals_row sums = { { [BY_CALLER] = row->texts[CALL_CALLER],
                                 [BY_SERVICE] = row->texts[CALL_SERVICE],
                                 [BY_MODEL] = row->texts[CALL_NAME],
                                 [BY_USER] = row->texts[CALL_USER],
                                 [BY_PROVIDER] = row->texts[CALL_PROVIDER],
                                 [BY_DATE] = date } };

    memcpy(sums.n, row->n, sizeof(sums.n));
    (void)pthread_mutex_lock(&p->spent_lock);
    totals_add(&p->spent, &sums);
    wake(&p->spent_wake);
    wake(&p->calls_wake);
    (void)pthread_mutex_unlock(&p->spent_lock);
}

/* If the journal falls behind, a row is left out. Its money is in the totals. */
void
recording_add(struct proxy *p, const struct call_row *row, struct gs_slice date)
{
    struct call_row *copy = call_row_copy(row);
    bool fits;

    if (totals_changes(row->n) > 0)
        recording_add_to_totals(p, row, date);
    (void)pthread_mutex_lock(&p->spent_lock);
    if ((fits = p->calls.count < JOURNAL_QUEUED_MAX))
        *GS_VEC_PUSH(&p->calls) = copy;
    p->calls_left_out += !fits;
    if (p->calls.count == JOURNAL_BATCH_ROWS)
        wake(&p->calls_batch_wake);
    wake(&p->calls_wake);
    (void)pthread_mutex_unlock(&p->spent_lock);
    if (!fits)
        gs_free(copy);
}

/* ---- calls without a cost ---- */

static bool
has_failed_at_model(const struct exchange *x)
{
    return !x->head.idempotent && (x->result.status != 200 || x->result.reason != REASON_NONE) &&
           api_path_of(x->head.path)->kind == LLM_PATH_MODEL;
}

static bool
may_have_cost(enum reason r)
{
    return r == REASON_RESPONSE_TIMEOUT || r == REASON_UPSTREAM_BROKE;
}

/* Of the exchanges of one call, the one that would count its cost records it. But a holder's
 * refusals are recorded by the caller's node, because they have no caller there. */
static bool
is_recorded_here(const struct exchange *x)
{
    bool is_from_node = x->result.is_own_response || x->attempt.node_reason != REASON_NONE;
    bool is_given_up = x->result.status == 0 || x->result.reason == REASON_RESPONSE_TIMEOUT ||
                       may_have_cost(x->attempt.node_reason);

    if (x->attempt.is_inner ? is_given_up || !is_from_node : x->attempt.is_charged)
        return false;
    if (exchange_is_at_holder(x) &&
        ((is_from_node && !may_have_cost(x->result.reason)) || x->result.status == 0))
        return false;
    return x->caller && exchange_is_in_charge(x) && !x->route.is_part &&
           !x->worker->root->settings.llm_ignored;
}

void
recording_end(struct exchange *x)
{
    struct call_record r;

    if (x->is_recorded || !is_recorded_here(x))
        return;
    if (call_tool(x))
        recording_describe(x, CALL_TO_TOOL, gs_slice_str(call_tool(x)), x->time.started_ns, &r);
    else if (call_is_work(x))
        recording_describe(x,
                           call_method(x)->protocol == PROTOCOL_MCP ? CALL_TO_TOOL : CALL_TO_AGENT,
                           gs_slice_str(call_method(x)->name), x->time.started_ns, &r);
    else if (has_failed_at_model(x))
        recording_describe(x, CALL_TO_MODEL, x->model ? x->model->name : GS_SLICE_NONE,
                           x->time.started_ns, &r);
    else
        return;
    x->is_recorded = true;
    recording_add(x->worker->proxy, &r.row, GS_SLICE_NONE);
}
