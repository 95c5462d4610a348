/* access.c - writes the access log, and keeps notable requests for `gossamer why`. A worker formats
 * lines into a buffer, and passes them on to the log queue in batches, so a slow disk or reader
 * never delays requests. Failed, retried and slow requests are also kept as JSON, until the control
 * thread takes them. */
#include "proxy/telemetry/access.h"

#include <stdio.h>
#include <time.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>
#include <gossamer/base/log_queue.h>

#include "proxy/agents/budgets/recording.h"
#include "proxy/agents/calls/call.h"
#include "proxy/exchange/exchange.h"
#include "proxy/agents/inference/placement.h"
#include "proxy/telemetry/details.h"

#define FLUSH_MS 200
#define FLUSH_BYTES (256u << 10) /* large, because each flush costs two thread switches */
#define KEPT_MAX 256             /* the size of each of a worker's rings of kept requests */

struct kept {
    /* When the request ended, a hash of its kind, and its latency if it is kept for being slow. See
     * struct proxy_request. */
    uint64_t time_ms, kind, latency_us;
    uint32_t stat;
    /* For a client that connected and sent nothing (access_log_silent()), the id of the service;
     * otherwise NO_ID. */
    uint32_t silent_to;
    bool is_failure, has_service;
    char id[PROXY_REQUEST_ID_MAX + 1];
    char json[];
};

/* The requests that are kept for operators go into three rings: the first request of each kind,
 * failures, and all others. Requests are of one kind if they have the same counters, endpoint and
 * outcome. That way, a flood of similar requests pushes out neither the first request of another
 * kind, nor a failure. */
enum { RING_FIRSTS, RING_FAILURES, RING_OTHERS, RINGS };

struct kept_rings {
    struct kept *items[RINGS][KEPT_MAX];
    uint64_t counts[RINGS]; /* how many requests each ring has got so far */
    /* A hash table of the kinds of request that were seen. Requests are of one kind if they have
     * the same counters, endpoint and outcome. */
    uint64_t kinds[KEPT_MAX];
    struct kept *slow[SLOW_OF_A_WORKER];
    size_t slow_count;
    /* The latency that a request of this kind must exceed to get a place in `slow`. Caching it
     * saves a search of `slow`. */
    struct slow_bar {
        uint64_t kind, latency_us;
    } bars[64];
};

struct access_log {
    struct worker *worker;
    struct gs_buf lines;
    uint32_t line_count;
    struct gs_buf json; /* the current entry */
    time_t second;      /* the second that `time` was formatted for */
    char time[32];
    struct gs_timer timer;
    pthread_mutex_t lock; /* for `kept`, which the control thread reads */
    /* The requests that were kept for operators since the last access_log_take(), or NULL if there
     * are none. */
    struct kept_rings *kept;
};

/* ---- writing ---- */

static void
flush(struct access_log *l)
{
    struct worker *w = l->worker;
    const struct gs_log_file file = { w->opts->access_file,
                                      (uint64_t)w->root->settings.access_max_mb << 20,
                                      w->root->settings.access_keep };

    if (l->line_count > 0 && !gs_log_queue_append(&file, gs_buf_slice(&l->lines)))
        counter_add(&w->counters.access_lost, l->line_count);
    gs_buf_clear(&l->lines);
    l->line_count = 0;
}

static void
on_timer(struct gs_timer *t)
{
    struct access_log *l = GS_CONTAINER(t, struct access_log, timer);
    const char *path = l->worker->opts->access_file;
    uint64_t failures = gs_log_queue_take_failures(path);

    counter_add(&l->worker->counters.access_failures, failures);
    if (failures > 0 && path)
        LOG_WARN("access_log.failed", "file=%s hint=\"gossamer check looks for the reason\"", path);
    /* The write happens later, so run the timer once more to learn whether it has failed. */
    if (l->line_count > 0)
        gs_loop_arm(l->worker->loop, t, FLUSH_MS);
    flush(l);
}

static void
put_line(struct access_log *l, enum access_format f, const struct access_entry *e)
{
    if (l->lines.len >= FLUSH_BYTES)
        flush(l);
    access_format_line(&l->lines, f, e);
    (void)gs_buf_put(&l->lines, "\n", 1);
    l->line_count++;
    gs_loop_arm_once(l->worker->loop, &l->timer, FLUSH_MS);
}

/* ---- requests that are kept ---- */

static uint64_t
kind_of(const struct access_entry *e)
{
    const uint64_t what[] = { e->status, e->reason, e->attempts > 1 };
    uint64_t kind = gs_hash(what, sizeof(what), e->stat);
    char text[GS_ADDR_TEXT];
    const char *to = e->to && e->stat != NO_ID ? access_target_text(e->to, text) : "";

    return gs_hash(to, strlen(to), kind) | 1;
}

static uint64_t
slow_kind(const char *caller, uint32_t stat)
{
    return gs_hash(caller ? caller : "", caller ? strlen(caller) : 0, stat) | 1;
}

/* Returns the entry of r->slow in which to keep a slow request: a free entry, or one that holds a
 * faster request. Returns NULL if the request is not to be kept. Requests are of the same kind if
 * they have the same caller and service. A request replaces one of another kind only if none of its
 * own kind is kept. */
static struct kept **
slow_place(struct kept_rings *r, uint64_t kind, uint64_t latency_us)
{
    struct slow_bar *bar = &r->bars[kind / 2 % GS_COUNT(r->bars)];
    size_t share = r->slow_count < SLOW_OF_A_WORKER / 2 ? SLOW_OF_A_CALLER : 1, own = 0;
    struct kept **fastest = NULL;

    if (bar->kind == kind && latency_us <= bar->latency_us)
        return NULL;
    for (struct kept **k = r->slow; k < r->slow + r->slow_count; k++) {
        if ((*k)->kind == kind && own++ == 0)
            fastest = k;
        if ((own == 0 || (*k)->kind == kind) &&
            (!fastest || (*k)->latency_us < (*fastest)->latency_us))
            fastest = k;
    }
    if (!fastest || (own < share && r->slow_count < SLOW_OF_A_WORKER))
        return &r->slow[r->slow_count];
    *bar = (struct slow_bar){ kind, (*fastest)->latency_us };
    return latency_us > bar->latency_us ? fastest : NULL;
}

/* Returns the place in which to keep the request, or NULL if it is not kept. */
static struct kept **
take_place(struct kept_rings *r, const struct kept *k)
{
    uint64_t *seen = &r->kinds[k->kind / 2 % KEPT_MAX];
    unsigned ring = k->is_failure ? RING_FAILURES : RING_OTHERS;

    if (k->latency_us > 0) {
        struct kept **place = slow_place(r, k->kind, k->latency_us);

        r->slow_count += place && !*place;
        return place;
    }
    if (*seen != k->kind && r->counts[RING_FIRSTS] < KEPT_MAX)
        ring = RING_FIRSTS;
    *seen = k->kind;
    return &r->items[ring][r->counts[ring]++ % KEPT_MAX];
}

static void
keep(struct access_log *l, const struct access_entry *e, struct gs_slice json)
{
    struct kept *k = gs_zalloc(sizeof(*k) + json.len + 1), **slot;

    k->time_ms = gs_clock_wall_ms();
    k->latency_us = access_latency_us(e);
    k->kind = e->spent_ns ? slow_kind(e->caller, e->stat) : kind_of(e);
    k->stat = e->stat;
    k->silent_to = e->silent_to ? e->silent_to->id : NO_ID;
    k->is_failure = result_classify(e->status, e->reason) == RESULT_FAILURE || e->attempts > 1 ||
                    reason_info(e->reason)->status >= 500; /* such as an overflow */
    k->has_service = e->to != NULL;
    (void)snprintf(k->id, sizeof(k->id), "%.*s", (int)e->id.len, e->id.len > 0 ? e->id.ptr : "");
    memcpy(k->json, json.ptr, json.len);
    pthread_mutex_lock(&l->lock);
    if (!l->kept)
        l->kept = gs_zalloc(sizeof(*l->kept));
    slot = take_place(l->kept, k);
    gs_free(slot ? *slot : k);
    if (slot)
        *slot = k;
    pthread_mutex_unlock(&l->lock);
}

/* A client that connects and sends nothing may be waiting for a server that speaks first. But
 * browsers and Go also open spare connections that they may never use. We assume a spare
 * connection, and return true, if any worker has got an HTTP response from the service. */
static bool
is_spare_connection(const struct access_log *l, const struct kept *k)
{
    const struct proxy *p = l->worker->proxy;
    const struct service *s = k->silent_to != NO_ID
                                  ? snapshot_service(snapshot_current(p->opts.hub), k->silent_to)
                                  : NULL;

    for (uint32_t i = 0; s && i < s->subset_count; i++) {
        for (uint32_t w = 0; w <= p->opts.workers; w++) {
            const struct stat_table *t = w < p->opts.workers ? p->workers[w]->stats : p->inherited;

            for (struct stat_cell *c = stat_table_peek(t, s->subsets[i].stat_out); c;
                 c = stat_cell_next(c)) {
                if (details_has_spoken_http(c))
                    return true;
            }
        }
    }
    return false;
}

/* Passes a kept request to the callback. If the request has found no endpoint, its JSON lacks the
 * service, so that is added from the label of its counters. */
static void
pass_on(const struct access_log *l, const struct kept *k, proxy_request_cb each, void *arg)
{
    const struct stat_names *names = l->worker->opts->stat_names;
    const struct stat_label *label = names ? stat_names_at(names, k->stat) : NULL;
    struct proxy_request r = { .time_ms = k->time_ms,
                               .kind = k->kind,
                               .is_failure = k->is_failure,
                               .id = gs_slice_str(k->id),
                               .ns = label ? label->ns : GS_SLICE(""),
                               .service = label ? label->service : GS_SLICE(""),
                               .json = gs_slice_str(k->json),
                               .latency_us = k->latency_us };
    GS_BUF_LOCAL(json, 2 * ACCESS_LINE_MAX);

    if (label && !k->has_service && stat_is_label(label->service)) {
        (void)gs_buf_printf(&json, "{\"service\":\"%.*s/%.*s:%u\",%s", GS_SLICE_FMT(r.ns),
                            GS_SLICE_FMT(r.service), label->port, k->json + 1);
        r.json = gs_buf_slice(&json);
    }
    each(arg, &r);
}

void
access_log_take(struct access_log *l, proxy_request_cb each, void *arg)
{
    struct kept_rings *taken;

    pthread_mutex_lock(&l->lock);
    taken = l->kept;
    l->kept = NULL;
    pthread_mutex_unlock(&l->lock);
    for (unsigned ring = 0; taken && ring < RINGS; ring++) {
        for (uint64_t i = 0; i < KEPT_MAX; i++) {
            struct kept *k = taken->items[ring][(taken->counts[ring] + i) % KEPT_MAX];

            if (k && each && !is_spare_connection(l, k))
                pass_on(l, k, each, arg);
            gs_free(k);
        }
    }
    for (size_t i = 0; taken && i < taken->slow_count; i++) {
        if (each)
            pass_on(l, taken->slow[i], each, arg);
        gs_free(taken->slow[i]);
    }
    gs_free(taken);
}

/* ---- slow requests ---- */

/* Returns the time at which the exchange got its answer, or the current time if it has none yet.
 * The latency is measured up to this point. */
static uint64_t
answered_ns(const struct exchange *x)
{
    return x->time.answered_ns ?: x->worker->loop->now_ns;
}

/* Returns the time that the response's body took after the answer had begun. It is 0 for a body
 * that may last for any time: the events of a subscription, a stream of gRPC, or the bytes of a
 * WebSocket or TCP connection. For a call to an agent or a tool, answered_ns() covers the body. */
static uint64_t
body_ns(const struct exchange *x)
{
    uint64_t ns = x->worker->loop->now_ns - answered_ns(x);

    if (ns == 0 || x->call || x->head.is_grpc || x->result.status == 101 ||
        gs_slice_eq(x->head.method, GS_SLICE("CONNECT")) ||
        (x->result.is_event_stream && x->head.idempotent))
        return 0;
    return ns;
}

/* The latency of such a request means nothing, because some servers send the headers of its stream
 * only with the first event. */
bool
access_only_listens(const struct head *h)
{
    return gs_slice_eq(h->method, GS_SLICE("GET")) &&
           gs_slice_starts(head_value(h, GS_SLICE("accept")), GS_SLICE("text/event-stream"));
}

static bool
is_among_slowest(struct access_log *l, const struct exchange *x, uint64_t latency_ns)
{
    uint64_t kind = slow_kind(x->caller, x->stat);
    bool has_place;

    pthread_mutex_lock(&l->lock);
    has_place = !l->kept || slow_place(l->kept, kind, latency_ns / 1000);
    pthread_mutex_unlock(&l->lock);
    return has_place && !access_only_listens(&x->head);
}

/* Until a request is sent, all its time passes in named waits, whose sums the exchange has. What is
 * left is the time in which an endpoint had it: that of the last attempt, and the retried ones. */
static void
divide_latency(const struct exchange *x, uint64_t spent_ns[static PHASES])
{
    const struct attempt *a = &x->attempt;
    uint64_t end_ns = answered_ns(x), rest_ns = end_ns - x->time.started_ns;
    uint64_t from_ns = a->connected_ns + a->held_ns, uploaded_ns = attempt_uploaded_ns(x);
    bool was_sent = x->step == STEP_SEND && from_ns <= end_ns;

    /* If the upload goes on after the answer has begun, the request streams in both directions, so
     * its upload is no phase of its own. */
    if (!head_has_body(&x->head) || uploaded_ns < from_ns || uploaded_ns > end_ns)
        uploaded_ns = from_ns;
    memcpy(spent_ns, x->time.waited_ns, sizeof(x->time.waited_ns));
    spent_ns[PHASE_UPLOAD] += was_sent ? uploaded_ns - from_ns : 0;
    spent_ns[PHASE_SERVICE] = was_sent ? end_ns - uploaded_ns : 0;
    spent_ns[PHASE_RETRIED] = spent_ns[PHASE_BODY] = 0;
    for (size_t i = 0; i < PHASES; i++)
        rest_ns -= spent_ns[i] < rest_ns ? spent_ns[i] : rest_ns;
    spent_ns[PHASE_RETRIED] = rest_ns;
    spent_ns[PHASE_BODY] = body_ns(x);
}

/* ---- adding ---- */

/* Is this anything but a success at the first attempt? Such requests are kept for operators, and
 * are logged regardless of sampling. */
static bool
is_notable(enum reason r, unsigned status, uint32_t attempts)
{
    return r != REASON_NONE || attempts > 1 || result_classify(status, r) != RESULT_SUCCESS;
}

/* A healthy MCP client gets some 4xx while it finds out what a server has. It tries the newest
 * revision with server/discover, looks for OAuth's metadata in several places, and asks for a
 * stream of notifications or the end of its session, both of which are optional. */
static bool
is_negotiation(const struct access_entry *e)
{
    const struct field *method = e->head ? head_find(e->head, GS_SLICE("mcp-method")) : NULL;

    if (!e->head || e->reason != REASON_NONE || e->details || e->attempts != 1 ||
        !head_find(e->head, GS_SLICE("mcp-protocol-version")))
        return false;
    if (method && gs_slice_eq(method->value, GS_SLICE("server/discover")))
        return e->status == 400 || e->status == 404;
    return e->status == 405 ? !gs_slice_eq(e->head->method, GS_SLICE("POST"))
                            : e->status == 404 && gs_slice_contains(e->head->path, "/.well-known/");
}

static const char *
time_text(struct access_log *l, uint64_t wall_ms)
{
    time_t second = (time_t)(wall_ms / 1000);
    struct tm tm;

    if (second != l->second && gmtime_r(&second, &tm))
        (void)strftime(l->time, sizeof(l->time), "%Y-%m-%dT%H:%M:%S.000Z", &tm);
    l->second = second;
    for (size_t i = 22; i >= 20; i--, wall_ms /= 10)
        l->time[i] = (char)('0' + wall_ms % 10);
    return l->time;
}

/* Sets the entry's response flag (Envoy's short code for a failure) and its explanatory text, for a
 * request that has failed or was retried. */
static void
explain(struct access_entry *e)
{
    struct gs_slice flag = gs_slice_str(reason_info(e->reason)->flag);
    const char *blank = e->details ? strchr(e->details, ' ') : NULL;

    if (e->reason == REASON_NONE && blank) {
        /* The details are from another node, and have the form "FLAG text"
         * (details_from_node()). */
        flag = gs_slice(e->details, (size_t)(blank - e->details));
        e->details = blank + 1;
    } else if (e->reason != REASON_NONE && !e->details) {
        e->details = reason_info(e->reason)->text;
    } else if (!e->details && e->status >= 400) {
        e->details = e->attempts > 0 ? "the service sent this status" : "a rule sent this status";
    }
    if (e->retries_used && gs_slice_eq(flag, GS_SLICE("-")))
        (void)snprintf(e->flag, sizeof(e->flag), "URX");
    else
        (void)snprintf(e->flag, sizeof(e->flag), "%.*s%s", flag.len < 8 ? (int)flag.len : 8,
                       flag.ptr, e->retries_used ? ",URX" : "");
}

/* Keeps the request without the values of its query and without its gRPC message. Kept requests go
 * to disk, and either could hold a prompt or a credential. */
static void
keep_without_content(struct access_log *l, struct access_entry e)
{
    struct head h = e.head ? *e.head : (struct head){ .count = 0 };
    char path[ACCESS_TEXT_MAX];

    if (h.path.len > 0) {
        h.path = access_bare_path(h.path, path);
        e.head = &h;
    }
    if (reason_grpc_equivalent(e.reason) > 0)
        e.details = reason_info(e.reason)->text;
    gs_buf_clear(&l->json);
    access_format_line(&l->json, ACCESS_JSON, &e);
    keep(l, &e, gs_buf_slice(&l->json));
}

/* Sets the members that follow from the time and the node. */
static void
stamp(struct access_log *l, struct access_entry *e)
{
    struct worker *w = l->worker;

    e->total_us = (w->loop->now_ns - e->started_ns) / 1000;
    e->first_us = e->responded_ns > 0 ? (e->responded_ns - e->started_ns) / 1000 : 0;
    e->time = time_text(l, gs_clock_wall_ms() - e->total_us / 1000);
    e->node = w->opts->node;
    e->node_ns = w->root->workloads->listeners[0].caller.ns;
    e->flag[0] = '-';
}

static void
put_entry(struct access_log *l, struct access_entry *e)
{
    struct worker *w = l->worker;
    const struct snapshot_settings *s = &w->root->settings;
    bool notable = e->state == ACCESS_ENDED && !e->is_expected &&
                   is_notable(e->reason, e->status, e->attempts);
    bool is_kept = notable && !is_negotiation(e); /* the log gets those too */

    stamp(l, e);
    if (notable)
        explain(e);
    if (e->spent_ns) {
        keep_without_content(l, *e);
        e->spent_ns = NULL;
    }
    if (is_kept)
        keep_without_content(l, *e);
    if (s->access_format != ACCESS_OFF && e->state != ACCESS_STILL_OPEN) {
        bool is_sampled = notable || s->access_percent >= 100 ||
                          gs_rng_below(&w->loop->rng, 100) < s->access_percent;

        if (is_sampled)
            put_line(l, s->access_format, e);
    }
    if (taps_are_open(&w->proxy->taps, w->loop->now_ms))
        taps_put(&w->proxy->taps, e, w->loop->now_ms);
}

static void
put_masked(struct access_log *l, struct access_entry e)
{
    struct head h = *e.head;
    char path[ACCESS_TEXT_MAX];

    h.path = access_masked_path(h.path, path);
    e.head = &h;
    put_entry(l, &e);
}

static void
put_request(struct access_log *l, struct access_entry *e)
{
    if (e->head &&
        (gs_slice_find(e->head->path, '=') >= 0 || gs_slice_find(e->head->path, '%') >= 0))
        put_masked(l, *e);
    else
        put_entry(l, e);
}

static const char *
direction_of(const struct exchange *x)
{
    if (x->route.inbound)
        return "inbound";
    return x->route.egress ? "egress" : "outbound";
}

/* The entry may point to *last. */
static struct access_entry
entry_of(const struct exchange *x, enum access_state state, struct access_try *last)
{
    return (struct access_entry){ .started_ns = x->time.started_ns,
                                  .responded_ns = x->time.responded_ns,
                                  .received = x->result.received,
                                  .sent = x->result.sent,
                                  .head = &x->head,
                                  .id = exchange_id(x),
                                  .caller = x->caller,
                                  .direction = direction_of(x),
                                  .status = x->result.status,
                                  .reason = x->result.reason,
                                  .details = x->result.details,
                                  .retried = x->retries.first_failure,
                                  .retries_used = x->retries.used_up,
                                  .not_retried = retry_limit_text(x->retries.limit),
                                  .state = state,
                                  .is_expected = x->result.is_expected,
                                  .stat = x->stat,
                                  .attempts = x->retries.attempts,
                                  .to = x->retries.attempts > 0 ? &x->to : NULL,
                                  .tries = x->retries.tries,
                                  .last_try = details_last_try(x, last) ? last : NULL,
                                  .usage = x->usage,
                                  .account = x->route.account,
                                  .placement = x->placement,
                                  .tool = call_tool(x) };
}

static void
put_exchange(struct access_log *l, const struct exchange *x, enum access_state state,
             const uint64_t *spent_ns)
{
    struct access_try last;
    struct access_entry e = entry_of(x, state, &last);
    char user[SPENDING_VALUE_MAX + 1], run[RUN_TEXT];

    if (x->is_recorded || x->call || exchange_is_to_holder(x)) {
        e.account = recording_user_of(x, user);
        e.run = recording_run_of(x, run);
    }
    e.spent_ns = spent_ns;
    put_request(l, &e);
}

void
access_log_view(struct access_log *l, const struct exchange *x, struct access_view *out)
{
    const struct service *s = x->root && !x->route.egress ? x->route.service : NULL;
    struct access_entry *e = &out->entry;

    *e = entry_of(x, ACCESS_STILL_OPEN, &out->last_try);
    stamp(l, e);
    out->head = x->head;
    out->head.path = access_bare_path(x->head.path, out->path);
    e->head = &out->head;
    if (e->to || !s)
        return;
    (void)snprintf(out->service, sizeof(out->service), "%.*s/%.*s:%u", GS_SLICE_FMT(s->ns),
                   GS_SLICE_FMT(s->name), s->port);
    e->service = out->service;
}

void
access_log_add(struct access_log *l, const struct exchange *x)
{
    const struct worker *w = x->worker;
    uint64_t latency_ns = answered_ns(x) - x->time.started_ns + body_ns(x), spent_ns[PHASES];

    if (latency_ns >= SLOW_MIN_MS * UINT64_C(1000000) && is_among_slowest(l, x, latency_ns)) {
        divide_latency(x, spent_ns);
        put_exchange(l, x, ACCESS_ENDED, spent_ns);
        return;
    }
    if (w->root->settings.access_format != ACCESS_OFF ||
        is_notable(x->result.reason, x->result.status, x->retries.attempts) ||
        taps_are_open(&w->proxy->taps, w->loop->now_ms))
        put_exchange(l, x, ACCESS_ENDED, NULL);
}

/* Reports a TCP connection that is still open. Envoy's format gets no such line: it has no field
 * for the state, so the line would count as another connection. */
void
access_log_open(struct access_log *l, const struct exchange *x, enum access_state state)
{
    const struct worker *w = x->worker;
    enum access_format f = w->root->settings.access_format;

    if (f == ACCESS_OFF || f == ACCESS_ENVOY)
        state = ACCESS_STILL_OPEN;
    if (state == ACCESS_OPEN || taps_are_open(&w->proxy->taps, w->loop->now_ms))
        put_exchange(l, x, state, NULL);
}

void
access_log_refused(struct access_log *l, enum reason r, const char *details, struct gs_slice id,
                   const struct service *to)
{
    put_request(l, &(struct access_entry){ .started_ns = l->worker->loop->now_ns,
                                           .id = id,
                                           .status = reason_info(r)->status,
                                           .reason = r,
                                           .stat = to ? to->subsets[SUBSET_ALL].stat_out : NO_ID,
                                           .details = details });
}

/* The client has connected, but has sent no request. So the event is kept for operators (`gossamer
 * why`), but gets no line in the access log. */
void
access_log_silent(struct access_log *l, const struct service *to, const char *destination,
                  uint64_t waited_ms)
{
    const struct head h = { .method = GS_SLICE("CONNECT"), .authority = gs_slice_str(destination) };
    char id[REQUEST_ID_BYTES] = "";
    struct access_entry e = {
        .head = &h,
        .id = gs_slice(id, sizeof(id)),
        .reason = REASON_CLIENT_LEFT,
        .details = "the client has waited, and sent nothing; if the server speaks first, give it "
                   "protocol: tcp",
        .stat = to->subsets[SUBSET_ALL].stat_out,
        .silent_to = to,
        .time = time_text(l, gs_clock_wall_ms() - waited_ms),
        .node = l->worker->opts->node,
        .total_us = waited_ms * 1000,
    };

    local_reply_make_id(&l->worker->loop->rng, id);
    explain(&e);
    keep_without_content(l, e);
}

/* ---- begin and end ---- */

struct access_log *
access_log_new(struct worker *w)
{
    struct access_log *l = gs_zalloc(sizeof(*l));

    l->worker = w;
    gs_buf_init(&l->lines, FLUSH_BYTES + ACCESS_LINE_MAX + 1);
    gs_buf_init(&l->json, ACCESS_LINE_MAX);
    gs_timer_init(&l->timer, on_timer);
    pthread_mutex_init(&l->lock, NULL);
    return l;
}

void
access_log_close(struct access_log *l)
{
    gs_loop_disarm(l->worker->loop, &l->timer);
    flush(l);
}

void
access_log_free(struct access_log *l)
{
    gs_buf_fini(&l->lines);
    gs_buf_fini(&l->json);
    access_log_take(l, NULL, NULL);
    pthread_mutex_destroy(&l->lock);
    gs_free(l);
}
