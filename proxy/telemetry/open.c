/* open.c - lists the requests that are open now, and what each one waits for.
 *
 * Only a worker may look at its own exchanges, so the control thread leaves it a question, a struct
 * open_part, and wakes it. A worker may be late or hang, and the operator must get a response all
 * the same. So the control thread can give a part up, and whoever is done with it last frees it:
 *
 *     PART_ASKED ─┬─ the worker has written its list ──▶ PART_ANSWERED; the control thread frees it
 *                 └─ the control thread has given up ──▶ PART_GIVEN_UP; the worker frees it */
#include "proxy/telemetry/open.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/services.h>

#include "proxy/agents/calls/call.h"
#include "proxy/agents/calls/work.h"
#include "proxy/agents/models/llm.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/hold.h"
#include "proxy/telemetry/access.h"
#include "proxy/telemetry/overdue.h"

enum part_state { PART_ASKED, PART_ANSWERED, PART_GIVEN_UP };

struct open_part {
    struct open_part *next; /* in worker.exchanges.questions */
    _Atomic enum part_state state;
    struct tap_filter filter;
    size_t kind_bytes;  /* the rows of one kind end when they have this size */
    struct gs_buf json; /* objects with commas between them */
};

struct proxy_open {
    uint32_t workers;
    struct open_part *parts[]; /* NULL: that worker has stopped, so it has no requests */
};

/* Each of these has a limit of its own. Otherwise a thousand clients that have listened for hours
 * would fill the list, and hide the one call that has hung for a minute. */
enum open_kind {
    KIND_UNANSWERED,
    KIND_RESPONDING,
    /* It asks for a stream of events, and has no response yet. It may hang, but some servers send
     * the headers of such a stream only with its first event. */
    KIND_OPENING,
    KIND_LISTENING,
    KINDS
};

static void
part_free(struct open_part *part)
{
    gs_buf_fini(&part->json);
    gs_free(part);
}

/* ---- what a request waits for ---- */

/* A stream that is resumed with Last-Event-ID may still owe the result of a call. */
static bool
only_listens(const struct exchange *x)
{
    return call_only_listens(x) ||
           (x->result.is_event_stream && gs_slice_eq(x->head.method, GS_SLICE("GET")) &&
            !head_find(&x->head, GS_SLICE("last-event-id")));
}

static enum wait
wait_of(const struct exchange *x)
{
    bool is_responding = gs_fsm_is(&x->fsm, X_RESPONDING);

    if (x->wait != WAIT_NONE)
        return x->wait;
    if (is_responding && !x->response_ended &&
        (x->time.blocked_since_ms > 0 || side_room(x->downstream) == 0))
        return WAIT_CALLER_READ;
    if (x->tunnel || x->result.status == 101)
        return x->attempt.upstream && side_room(x->attempt.upstream) == 0 ? WAIT_ENDPOINT_READ
                                                                          : WAIT_BYTES;
    if (only_listens(x))
        return WAIT_EVENTS;
    if (is_responding && !x->response_ended)
        return WAIT_RESPONSE_BODY;
    if (x->response_ended || body_waits_for_caller(x))
        return WAIT_UPLOAD;
    return x->body.unsent > 0 || (!x->request_ended && head_has_body(&x->head)) ? WAIT_ENDPOINT_READ
                                                                                : WAIT_RESPONSE;
}

/* A server may send pings in a stream while its work hangs, as the Python SDKs of MCP and A2A do
 * every 15 s. So if the node reads a stream, only its content counts. */
static uint64_t
progress_ns(const struct exchange *x)
{
    if (llm_reads_content(x))
        return llm_content_ns(x);
    if (x->result.is_event_stream && x->call && x->call->step == CALL_IN_RESPONSE)
        return x->call->message_ms * 1000000;
    return x->time.moved_ms * 1000000;
}

/* After the request was sent, its wait counts from the last thing that has happened to it. */
static uint64_t
waited_us(const struct exchange *x)
{
    const uint64_t events_ns[] = { x->attempt.connected_ns, x->attempt.resent_ns,
                                   x->time.responded_ns, progress_ns(x) };
    uint64_t since_ns = x->time.wait_began_ns ?: x->time.started_ns;

    for (size_t i = 0; x->wait == WAIT_NONE && i < GS_COUNT(events_ns); i++)
        since_ns = events_ns[i] > since_ns ? events_ns[i] : since_ns;
    return (x->worker->loop->now_ns - since_ns) / 1000;
}

/* ---- on a worker ---- */

void
open_find_overdue(struct worker *w)
{
    GS_LIST_EACH_ENTRY(struct exchange, x, &w->exchanges.open, open) {
        if (w->loop->now_ns - x->time.started_ns < OVERDUE_MIN_MS * UINT64_C(1000000))
            return; /* all later ones are younger still */
        work_review_old_call(x);
        overdue_update(x,
                       hold_waits[wait_of(x)].due_to == DUE_TO_ENDPOINT ? waited_us(x) / 1000 : 0);
    }
}

static void
begin_item(struct open_part *part, struct json_out *j)
{
    if (part->json.len > 0)
        (void)gs_buf_put(&part->json, ",", 1);
    json_init(j, &part->json);
    json_obj(j);
}

static void
write_request(struct open_part *part, const struct exchange *x, const struct access_entry *e)
{
    static const char *const steps[] = {
#define STEP(name, ...) #name,
#define WAIT(...)
#include "proxy/exchange/steps.def"
#undef STEP
#undef WAIT
    };
    static const char *const causes[] = {
        [DUE_TO_CALLER] = "caller", [DUE_TO_POLICY] = "policy",   [DUE_TO_ISSUER] = "issuer",
        [DUE_TO_NODE] = "nodes",    [DUE_TO_NETWORK] = "network", [DUE_TO_ENDPOINT] = "endpoint",
        [DUE_TO_NOBODY] = "nobody",
    };
    const struct wait_info *wait = &hold_waits[wait_of(x)];
    struct json_out j;

    begin_item(part, &j);
    access_format_members(&j, e);
    json_kstr(&j, "step", steps[x->step]);
    json_kstr(&j, "wait", wait->name);
    json_kstr(&j, "waits_for", wait->text);
    json_kstr(&j, "due_to", causes[wait->due_to]);
    json_ku64(&j, "waited_ms", waited_us(x) / 1000);
    if (x->retries.extensions > 0)
        json_kbool(&j, "runs_on", true);
    if (x->attempt.is_overdue)
        json_kbool(&j, "overdue", true);
    if (x->route.is_mirror)
        json_kbool(&j, "mirror", true);
    if (wait->due_to == DUE_TO_NOBODY)
        json_kbool(&j, "only_listens", true);
    json_obj_end(&j);
}

static enum open_kind
kind_of(const struct exchange *x)
{
    if (hold_waits[wait_of(x)].due_to == DUE_TO_NOBODY)
        return KIND_LISTENING;
    if (x->result.status != 0)
        return KIND_RESPONDING;
    return access_only_listens(&x->head) ? KIND_OPENING : KIND_UNANSWERED;
}

/* Kubelet's probes are in no log either. And a TCP connection has another id on each node, so an
 * operator could not see that two rows are one connection. Only its caller's node lists it. */
static bool
is_listed(const struct exchange *x)
{
    return !x->route.to_own_pod && !(x->tunnel && x->route.inbound && x->route.source.node);
}

static void
write_list(struct worker *w, struct open_part *part)
{
    uint64_t counts[KINDS] = { 0 }, bytes[KINDS] = { 0 }, left_out[KINDS] = { 0 };
    struct access_view view;
    struct json_out j;

    GS_LIST_EACH_ENTRY(const struct exchange, x, &w->exchanges.open, open) {
        enum open_kind kind = kind_of(x);
        size_t before = part->json.len;

        if (!is_listed(x) || (part->filter.only_overdue && !x->attempt.is_overdue))
            continue;
        access_log_view(w->access, x, &view);
        if (!tap_matches(&part->filter, &view.entry))
            continue;
        if (counts[kind]++ < (kind >= KIND_OPENING ? OPEN_LISTENERS_MAX : OPEN_REQUESTS_MAX) &&
            bytes[kind] < part->kind_bytes)
            write_request(part, x, &view.entry);
        else
            left_out[kind]++;
        bytes[kind] += part->json.len - before;
    }
    for (enum open_kind kind = 0; kind < KINDS; kind++) {
        if (left_out[kind] == 0)
            continue;
        begin_item(part, &j);
        json_ku64(&j, "left_out", left_out[kind]);
        if (kind >= KIND_OPENING)
            json_kbool(&j, "only_listens", true);
        json_obj_end(&j);
    }
}

void
open_answer(struct worker *w)
{
    struct open_part *next = atomic_exchange(&w->exchanges.questions, NULL), *part;

    while ((part = next)) {
        next = part->next;
        if (atomic_load(&part->state) == PART_ASKED)
            write_list(w, part);
        if (atomic_exchange(&part->state, PART_ANSWERED) == PART_GIVEN_UP)
            part_free(part);
    }
}

/* ---- on the control thread ---- */

/* The lock keeps the worker from stopping in between, and so from leaving the part unanswered. */
static struct open_part *
ask_worker(struct worker *w, const struct tap_filter *f, size_t bytes)
{
    struct open_part *part = NULL;

    pthread_mutex_lock(&w->wake_lock);
    if (w->wake) {
        part = gs_zalloc(sizeof(*part));
        part->filter = *f;
        part->kind_bytes = bytes / KINDS;
        gs_buf_init(&part->json, (size_t)KINDS * OPEN_REQUESTS_MAX * ACCESS_LINE_MAX);
        while (!atomic_compare_exchange_weak(&w->exchanges.questions, &part->next, part))
            ;
        gs_wake_send(w->wake);
    }
    pthread_mutex_unlock(&w->wake_lock);
    return part;
}

struct proxy_open *
proxy_open_ask(struct proxy *p, const struct tap_filter *f)
{
    uint32_t workers = p ? p->opts.workers : 0;
    struct proxy_open *q = gs_alloc(sizeof(*q) + workers * sizeof(struct open_part *));

    q->workers = workers;
    for (uint32_t i = 0; i < workers; i++)
        q->parts[i] = ask_worker(p->workers[i], f, OPEN_BYTES_MAX / workers);
    return q;
}

bool
proxy_open_is_ready(const struct proxy_open *q)
{
    return !GS_ANY(i, q->workers, q->parts[i] && atomic_load(&q->parts[i]->state) == PART_ASKED);
}

void
proxy_open_finish(struct proxy_open *q, struct json_out *j)
{
    for (uint32_t i = 0; i < q->workers; i++) {
        struct open_part *part = q->parts[i];

        if (part && atomic_exchange(&part->state, PART_GIVEN_UP) == PART_ASKED) {
            json_obj(j);
            json_ku64(j, "silent_worker", i);
            json_obj_end(j);
        } else if (part) {
            if (part->json.len > 0)
                json_raw(j, gs_buf_slice(&part->json));
            part_free(part);
        }
    }
    gs_free(q);
}
