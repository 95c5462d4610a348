/* mcp_filter.c - holds each message of a response until it is complete, and gives it to mcp_list.c.
 * A message is the whole body, or the data of one event. A client cannot use a part of a message,
 * so this delays nothing.
 *
 *     HOLDING ──the message is complete──▶ it is sent, filtered if it has a list
 *        └──it is too large──┬─▶ DROPPING   an error has replaced it, so its rest is discarded
 *                            └─▶ PASSING    it needs no filter, so its rest is forwarded
 *
 * Each further event begins in HOLDING again. A response that cannot have a list stays in
 * PASSING. */
#include "proxy/agents/calls/mcp_filter.h"

#include <gossamer/base/log.h>
#include <gossamer/base/path.h>
#include <gossamer/base/pulse.h>
#include <gossamer/limits/agents.h>

#include "proxy/agents/calls/mcp_list.h"
#include "proxy/agents/read/api_paths.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/pace.h"
#include "proxy/exchange/request.h"
#include "proxy/http/side_filter.h"

/* The limit for a filtered list. It can exceed the original, because its cacheScope is replaced
 * with "private". */
#define OUT_BYTES_MAX (2 * MCP_LIST_BYTES_MAX)

struct filter {              /* in the arena of the exchange */
    struct side_filter base; /* its next side is the client */
    struct exchange *exchange;
    mcp_policy_cb find_policy; /* NULL: no policy restricts lists */
    mcp_edit_cb edit;          /* NULL: only lists are changed */
    struct gs_buf *held;       /* the current message; NULL until the response may have a list */
    enum { PASSING, HOLDING, DROPPING } state; /* for the rest of the current message */
    /* True if the request asks for a list. Otherwise it opens a stream, on which a list may
     * arrive. */
    bool is_asked;
    /* The list that the request asks for is a list of models, and not one of MCP. */
    bool of_models;
    bool has_events; /* the response has a message in each event */
    bool in_line;    /* the current line of the stream has text */
    bool after_cr;   /* the last byte was a CR, so an LF now belongs to the same line end */
    /* The path to which the client sends its MCP calls. If it is empty, that is the request's own
     * path. */
    struct gs_slice path;
    /* The time of the event loop's iteration in which `work_bytes` was last reset. */
    uint64_t turn_ns;
    size_t work_bytes;
};

static struct filter *
of_side(struct side *s)
{
    return GS_CONTAINER(s, struct filter, base.side);
}

/* ---- one message ---- */

struct judge {
    struct mcp_list list;
    struct filter *filter;
    struct mcp_policy policy;
    /* The head of a made-up request that would use one item of the list, such as a call of a listed
     * tool. The policy judges the item by this request. */
    struct head head;
    size_t head_bytes;
};

/* Returns true if the policy would allow this call. The time that one decision takes depends on the
 * request's path and headers, which the caller chooses. So this adds up the work of all decisions,
 * and marks the list as impossible to filter if the work exceeds MCP_LIST_WORK_BYTES in one turn of
 * the loop. */
static bool
allows(struct mcp_list *l, const struct mcp_call *c)
{
    struct judge *j = GS_CONTAINER(l, struct judge, list);
    const struct mcp_policy *p = &j->policy;
    size_t before = path_work_bytes;
    bool is_allowed;

    gs_pulse_beat();
    j->head.mcp = c;
    is_allowed =
        !p->ruleset ||
        authz_decide(p->ruleset, &p->from, p->domain, &j->head).enforced.result == AUTHZ_ALLOWED;
    j->filter->work_bytes += j->head_bytes + (path_work_bytes - before);
    if (j->filter->work_bytes > MCP_LIST_WORK_BYTES && !l->flaw)
        l->flaw = "it has too many items for a request with such a path or such headers";
    return is_allowed;
}

/* A policy may allow a model only on certain paths, but a list does not show through which API a
 * model is used. So a model stays in the list if any of the usual paths allows it. */
static bool
allows_model(struct mcp_list *l, const struct mcp_call *c)
{
    const struct api_words *paths = api_words(API_USUAL_PATH);
    bool is_allowed = false;

    for (size_t i = 0; i < paths->count && !is_allowed; i++) {
        GS_CONTAINER(l, struct judge, list)->head.path = paths->items[i];
        is_allowed = allows(l, c);
    }
    return is_allowed;
}

static void
judge_init(struct judge *j, struct filter *f, struct gs_buf *out)
{
    struct exchange *x = f->exchange;

    if (f->turn_ns != x->worker->loop->now_ns)
        f->work_bytes = 0;
    f->turn_ns = x->worker->loop->now_ns;
    j->list = (struct mcp_list){ f->of_models ? allows_model : allows, out, f->of_models };
    j->filter = f;
    j->head = x->head;
    j->head.method = GS_SLICE("POST");
    j->head.path = f->path.len > 0 ? f->path : x->head.path;
    j->head_bytes = head_list_bytes(&j->head);
    f->find_policy(x, &j->policy);
}

/* Returns true if the policy restricts this caller at all. We test that with a call that the node
 * cannot read. If the policy allows even such a call, the caller is free to use anything, and so
 * can get an unfiltered list. */
static bool
is_restricted(struct judge *j)
{
    return !j->list.allows(&j->list, NULL);
}

static void
report_unreadable(struct exchange *x, const char *flaw)
{
    counter_add(&x->worker->counters.mcp_unreadable, 1);
    LOG_WARN("mcp.list_unreadable", "service=%s why=\"%s\"", x->to.service, flaw);
}

/* Replaces a list that cannot be filtered with a JSON-RPC error. That keeps the session alive, and
 * shows its user why there are no tools. */
static void
put_error(struct judge *j, const char *flaw)
{
    static const char text[] =
        "a policy restricts this caller, and the server's list cannot be filtered";
    struct exchange *x = j->filter->exchange;
    struct gs_slice id = x->head.mcp && x->head.mcp->id.len > 0 ? x->head.mcp->id : j->list.id;

    id = id.len > 0 ? id : GS_SLICE("null");
    if (x->result.reason == REASON_NONE) {
        x->result.reason = REASON_RPC_ERROR;
        x->result.details = gs_arena_printf(&x->arena, "%s: %s", text, flaw);
    }
    gs_buf_clear(j->list.out);
    (void)gs_buf_printf(j->list.out,
                        "{\"jsonrpc\":\"2.0\",\"id\":%.*s,\"error\":{\"code\":502,\"message\":"
                        "\"gossamer: %s: %s\"}}",
                        GS_SLICE_FMT(id), text, flaw);
}

/* Filters one message. Returns true if *out replaces it, and false if it passes unchanged. flaw:
 * NULL, or why the message is incomplete. */
static bool
rewrite(struct filter *f, struct gs_slice message, const char *flaw, struct gs_buf *out)
{
    struct judge j;

    if (f->edit && flaw)
        LOG_WARN("response.unedited", "service=%s why=\"%s\"", f->exchange->to.service, flaw);
    if (f->edit)
        return !flaw && f->edit(f->exchange, message, out);
    judge_init(&j, f, out);
    mcp_list_filter(&j.list, message);
    flaw = flaw ?: j.list.flaw;
    if (!flaw) {
        counter_add(&f->exchange->worker->counters.mcp_hidden, j.list.hidden);
        return j.list.is_found;
    }
    if (!j.list.is_found && !f->is_asked)
        return false;
    report_unreadable(f->exchange, flaw);
    if (!is_restricted(&j))
        return false;
    put_error(&j, flaw);
    return true;
}

/* ---- events (WHATWG HTML 9.2.6) ---- */

/* Moves one line from *rest to *line, including its line end if it has one. Returns its length
 * without the line end. */
static size_t
take_line(struct gs_slice *rest, struct gs_slice *line)
{
    size_t len = 0, end;

    while (len < rest->len && rest->ptr[len] != '\n' && rest->ptr[len] != '\r')
        len++;
    end = gs_slice_starts(gs_slice_from(*rest, len), GS_SLICE("\r\n")) ? 2 : len < rest->len;
    *line = gs_slice_head(*rest, len + end);
    *rest = gs_slice_from(*rest, len + end);
    return len;
}

/* The length of "data:" at the start of the line, or 0. A byte order mark may precede it. */
static size_t
data_prefix(struct gs_slice line)
{
    size_t mark = gs_slice_starts(line, GS_SLICE("\xef\xbb\xbf")) ? 3 : 0;

    return gs_slice_starts(gs_slice_from(line, mark), GS_SLICE("data:")) ? mark + strlen("data:")
                                                                         : 0;
}

/* Returns the data of the event, and copies its other lines to *others. If the data has several
 * lines, they are joined in *joined. Clients put a line feed between such lines, but in JSON a
 * space means the same. */
static struct gs_slice
split_event(struct gs_slice event, struct gs_buf *joined, struct gs_buf *others)
{
    struct gs_slice data = GS_SLICE("");

    while (event.len > 0) {
        struct gs_slice line;
        size_t len = take_line(&event, &line), prefix = data_prefix(line);

        if (prefix > 0 && data.len == 0) {
            data = gs_slice(line.ptr + prefix, len - prefix);
        } else if (prefix > 0) {
            if (joined->len == 0)
                (void)gs_buf_put_slice(joined, data);
            (void)gs_buf_put_str(joined, " ");
            (void)gs_buf_put(joined, line.ptr + prefix, len - prefix);
            data = gs_buf_slice(joined);
        } else if (len > 0 && len < line.len) {
            (void)gs_buf_put_slice(others, line);
        }
    }
    return data;
}

/* ---- the response ---- */

/* Sends the message that is held, or the filtered message or error that replaces
 * it. `flaw` is NULL if the message is complete. Otherwise it is the reason why the rest of the
 * message will not be held. */
static void
release(struct filter *f, const char *flaw)
{
    struct exchange *x = f->exchange;
    struct gs_slice held = gs_buf_slice(f->held), message = held;
    struct gs_buf data = { .max = MCP_LIST_BYTES_MAX }, others = data,
                  out = { .max = OUT_BYTES_MAX };
    bool is_replaced;

    pace_charge(x, held.len);
    if (f->has_events)
        message = gs_slice_trim(split_event(held, &data, &others));
    /* On MCP's old transport (HTTP with SSE), the first event has the path to which the client
     * sends its calls. */
    if (!f->is_asked && f->path.len == 0 && gs_slice_starts(message, GS_SLICE("/")) &&
        message.len <= POLICY_URL_MAX)
        f->path = gs_arena_copy(&x->arena, message);
    is_replaced = (message.len > 0 || flaw) &&
                  rewrite(f, message.len > 0 ? message : GS_SLICE(""), flaw, &out);
    /* Free the copies that are not sent. The overload manager counts only one copy of a list, and
     * the client's queue is about to get another. */
    gs_buf_fini(&data);
    gs_buf_fini(is_replaced ? f->held : &out);
    if (is_replaced && f->has_events) {
        (void)gs_buf_put_str(&out, "\n\n");
        side_filter_pass(&f->base, gs_buf_slice(&others));
        side_filter_pass(&f->base, GS_SLICE("data: "));
    }
    side_filter_pass(&f->base, is_replaced ? gs_buf_slice(&out) : held);
    f->state = is_replaced ? DROPPING : PASSING;
    gs_buf_fini(&others);
    gs_buf_fini(&out);
    gs_buf_fini(f->held);
    exchange_charge(x);
}

static void
take(struct filter *f, struct gs_slice bytes)
{
    struct gs_buf *held = f->held;

    if (f->state == HOLDING) {
        size_t fits = bytes.len < held->max - held->len ? bytes.len : held->max - held->len;

        (void)gs_block_pool_append(&f->exchange->worker->loop->blocks, held,
                                   gs_slice(bytes.ptr, fits));
        exchange_charge(f->exchange);
        bytes = gs_slice_from(bytes, fits);
        if (bytes.len > 0)
            release(f, "it is larger than 4 MiB");
    }
    if (f->state == PASSING)
        side_filter_pass(&f->base, bytes);
}

/* Divides a stream into events. Lines before an event's data pass at once, so that a server's
 * comments still keep the connection alive. */
static void
take_events(struct filter *f, struct gs_slice rest)
{
    while (rest.len > 0) {
        struct gs_slice line;
        size_t len = take_line(&rest, &line);
        bool is_blank = len == 0 && !f->in_line && !(f->after_cr && line.ptr[0] == '\n');

        f->in_line = len == line.len;
        f->after_cr = line.ptr[line.len - 1] == '\r';
        take(f, line);
        if (f->state == HOLDING && !f->in_line &&
            (is_blank || !data_prefix(gs_buf_slice(f->held)))) {
            release(f, NULL);
            f->state = HOLDING;
        } else if (is_blank) {
            f->state = HOLDING;
        }
    }
}

static void
on_data(struct side *to, struct gs_slice bytes)
{
    struct filter *f = of_side(to);

    if (f->has_events)
        take_events(f, bytes);
    else
        take(f, bytes);
}

/* Sends the head without its length and its digests, and marks the response as private. The
 * filtered body differs from the server's, and from what other callers get. */
static void
pass_changed_head(struct filter *f, struct head h)
{
    head_keep(&h, &f->exchange->arena);
    for (size_t i = 0; i < h.count; i++)
        h.fields[i].dropped = gs_slice_among_nocase(
            h.fields[i].name, "content-encoding etag content-digest repr-digest");
    h.fields[h.count++] = (struct field){ GS_SLICE("cache-control"), GS_SLICE("private") };
    h.framing = FRAMING_CHUNKED;
    h.has_length = false;
    side_head(f->base.next, &h);
}

/* Handles a response that is compressed although the node has asked for "identity", so that it
 * cannot be filtered. If the request has asked for a list and a policy restricts the caller, the
 * caller gets an error. Any other response passes unchanged, because the stream of a GET, for
 * example, may have nothing to do with MCP. */
static void
on_compressed(struct filter *f, struct head *h)
{
    static const char flaw[] = "it is compressed";
    struct gs_buf none = { .max = 0 };
    struct judge j;

    judge_init(&j, f, &none);
    if (f->is_asked && is_restricted(&j)) {
        pass_changed_head(f, *h);
        release(f, flaw);
    } else {
        report_unreadable(f->exchange, flaw);
        side_head(f->base.next, h);
    }
    /* Do not split the compressed body into events, because a blank line in it would put the filter
     * back into the state HOLDING. */
    f->has_events = false;
}

/* Only JSON and event streams are filtered, because clients take a result from no other type. */
static bool
may_be_list(const struct filter *f, const struct head *h)
{
    struct gs_slice type = head_value(h, GS_SLICE("content-type"));

    return (f->is_asked && gs_slice_starts_nocase(type, GS_SLICE("application/json"))) ||
           head_is_event_stream(h);
}

static void
on_head(struct side *to, struct head *h)
{
    struct filter *f = of_side(to);
    struct exchange *x = f->exchange;
    struct gs_slice coding = head_value(h, GS_SLICE("content-encoding"));
    bool has_result = h->status / 100 == 2 && h->framing != FRAMING_NONE;
    bool is_of_instance = !x->result.is_own_response && !x->attempt.mesh;
    /* After a retry, the response may come from another node, which has filtered it already. */
    bool has_list = f->find_policy && is_of_instance && may_be_list(f, h);
    bool is_compressed = coding.len > 0 && !gs_slice_eq_nocase(coding, GS_SLICE("identity"));

    /* The policy comes first, so that a caller cannot get a whole list under a card's path. */
    if (has_result && (has_list || is_compressed || h->status != 200))
        f->edit = NULL;
    if (!has_result || !(has_list || f->edit)) {
        side_head(f->base.next, h);
        return;
    }
    f->held = body_new_buffer(x, MCP_LIST_BYTES_MAX);
    f->has_events = head_is_event_stream(h);
    if (is_compressed) {
        on_compressed(f, h);
        return;
    }
    f->state = HOLDING;
    pass_changed_head(f, *h);
}

/* Filters what is still held at the end of the body. That includes a last event without its blank
 * line, because some clients use such an event. */
static void
finish(struct side *to)
{
    struct filter *f = of_side(to);

    if (f->state == HOLDING)
        release(f, NULL);
}

static void
read_on(struct exchange *x)
{
    side_resume(&x->request);
}

/* The next read may complete a large list. So it waits if this turn has filtered enough. */
static size_t
room(struct side *to)
{
    struct filter *f = of_side(to);

    if (f->held && pace_is_spent(f->exchange, f->held->len)) {
        pace_later(f->exchange, f->held->len, read_on);
        return 0;
    }
    return side_room(f->base.next);
}

/* Puts the filter in place, unless it is there already, as on a retry. */
static struct filter *
filter_of(struct exchange *x)
{
    static const struct side_ops ops = { SIDE_FILTER_OPS, .head = on_head, .data = on_data,
                                         .room = room };

    if (x->downstream->ops != &ops) {
        struct filter *f = gs_arena_alloc(&x->arena, sizeof(*f));

        *f = (struct filter){ { { &ops }, x->downstream, finish }, x };
        x->downstream = &f->base.side;
    }
    return of_side(x->downstream);
}

void
mcp_filter_edit(struct exchange *x, mcp_edit_cb edit)
{
    filter_of(x)->edit = edit;
}

/* A list arrives in the response to the POST that asks for it, or on a stream that a GET has
 * opened. The latter happens on MCP's old transport, and when a client resumes a response.
 *
 * If the policy lets a caller use everything, the node does not read the body of its request, and
 * takes the method from the header Mcp-Method. That is enough. The only change to such a caller's
 * list is that its cacheScope becomes "private", and the versions of MCP that have a cacheScope
 * also require that header. */
void
mcp_filter_start(struct exchange *x, const struct authz_ruleset *g, mcp_policy_cb find_policy)
{
    const struct head *h = &x->head;
    bool of_models = (authz_restricts_body(g) & READS_MODEL) && model_read_is_list(h);
    bool is_asked = of_models || mcp_list_is_method(h->mcp && !h->mcp->is_ignored
                                                        ? h->mcp->values[MCP_METHOD]
                                                        : head_value(h, GS_SLICE("mcp-method")));
    struct filter *f;

    if (!of_models && (!(is_asked || gs_slice_eq(h->method, GS_SLICE("GET"))) ||
                       !(authz_restricts_body(g) & READS_MCP)))
        return;
    if (is_asked || gs_slice_contains(head_value(h, GS_SLICE("accept")), "text/event-stream"))
        request_wish(x, REQUEST_UNCOMPRESSED_IF_SIGNED);
    f = filter_of(x);
    f->find_policy = find_policy;
    f->is_asked = is_asked;
    f->of_models = of_models;
}
