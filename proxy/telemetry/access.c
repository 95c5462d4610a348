/* access.c - see access.h. A worker formats lines into a buffer. It passes them on to the log queue
 * in batches, so a slow disk or reader never delays requests. */
#include "proxy/telemetry/access.h"

#include <stdio.h>
#include <time.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>
#include <gossamer/base/log_queue.h>

#include "proxy/exchange/exchange.h"
#include "proxy/telemetry/details.h"
#include "proxy/telemetry/llm.h"

#define FLUSH_MS 200
#define FLUSH_BYTES (256u << 10) /* each flush costs two thread switches */
#define KEPT_MAX 256             /* requests for operators, per worker */

struct kept {
    char id[48];
    char *json;
};

struct kept_ring {
    struct kept items[KEPT_MAX];
    uint64_t count; /* so far */
};

struct access_log {
    struct worker *worker;
    struct gs_buf lines;
    uint32_t line_count;
    struct gs_buf json; /* the current entry */
    time_t second;      /* of `time` */
    char time[32];
    struct gs_timer timer;
    pthread_mutex_t lock;     /* for `kept`, which the control thread reads */
    struct kept_ring kept[2]; /* failures and retries; and the rest, which must not displace them */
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
        LOG_WARN("access_log.failed",
                 "file=%s hint=\"check the disk with df; under systemd, use a file in "
                 "/var/log/gossamer\"",
                 path);
    if (l->line_count > 0) /* once more, for the result of this write */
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
    if (!gs_timer_armed(&l->timer))
        gs_loop_arm(l->worker->loop, &l->timer, FLUSH_MS);
}

/* ---- requests that are kept ---- */

static void
keep(struct access_log *l, const struct access_entry *e, const char *json)
{
    bool failed = result_classify(e->status, e->reason) == RESULT_FAILURE || e->attempts > 1;
    struct kept_ring *ring = &l->kept[failed ? 0 : 1];
    struct kept *k;

    pthread_mutex_lock(&l->lock);
    k = &ring->items[ring->count++ % KEPT_MAX];
    gs_free(k->json);
    k->json = gs_strdup(json);
    (void)snprintf(k->id, sizeof(k->id), "%.*s", (int)e->id.len, e->id.len > 0 ? e->id.ptr : "");
    pthread_mutex_unlock(&l->lock);
}

void
access_log_json(struct access_log *l, struct gs_slice id, struct json_out *j)
{
    size_t end = j->out->len + PEER_QUERY_BYTES_MAX / 2 / l->worker->opts->workers;

    if (id.len >= sizeof(l->kept->items->id))
        id.len = sizeof(l->kept->items->id) - 1;
    pthread_mutex_lock(&l->lock);
    for (const struct kept_ring *r = l->kept; r < l->kept + GS_COUNT(l->kept); r++) {
        for (uint64_t i = 1; i <= r->count && i <= KEPT_MAX && j->out->len < end; i++) {
            const struct kept *k = &r->items[(r->count - i) % KEPT_MAX];

            if (gs_slice_starts(gs_slice_str(k->id), id))
                json_raw(j, gs_slice_str(k->json));
        }
    }
    pthread_mutex_unlock(&l->lock);
}

/* ---- adding ---- */

/* All but a success at the first attempt. They are kept, and logged regardless of sampling. */
static bool
is_notable(enum reason r, unsigned status, uint32_t attempts)
{
    return r != REASON_NONE || attempts > 1 || result_classify(status, r) != RESULT_SUCCESS;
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

/* Sets the flag and the details of a notable request. */
static void
explain(struct access_entry *e)
{
    struct gs_slice flag = gs_slice_str(reason_info(e->reason)->flag);
    const char *blank = e->details ? strchr(e->details, ' ') : NULL;

    if (e->reason == REASON_NONE && blank) { /* details_of_node() */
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

static void
put_entry(struct access_log *l, struct access_entry *e)
{
    struct worker *w = l->worker;
    const struct snapshot_settings *s = &w->root->settings;
    bool notable = e->state == ACCESS_ENDED && is_notable(e->reason, e->status, e->attempts);

    e->total_us = (w->loop->now_ns - e->started_ns) / 1000;
    e->first_us = e->responded_ns > 0 ? (e->responded_ns - e->started_ns) / 1000 : 0;
    e->time = time_text(l, gs_clock_wall_ms() - e->total_us / 1000);
    e->node = w->opts->node;
    e->flag[0] = '-';
    if (notable) {
        explain(e);
        gs_buf_clear(&l->json);
        access_format_line(&l->json, ACCESS_JSON, e);
        keep(l, e, gs_buf_cstr(&l->json));
    }
    if (s->access_format != ACCESS_OFF && e->state != ACCESS_STILL_OPEN &&
        (notable || s->access_percent >= 100 ||
         gs_rng_below(&w->loop->rng, 100) < s->access_percent))
        put_line(l, s->access_format, e);
    if (taps_are_open(&w->proxy->taps, w->loop->now_ms)) {
        e->node_ns = w->root->workloads->listeners[0].caller.ns;
        taps_put(&w->proxy->taps, e, w->loop->now_ms);
    }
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
    if (e->head && e->head->path.len > 0 && memchr(e->head->path.ptr, '?', e->head->path.len))
        put_masked(l, *e);
    else
        put_entry(l, e);
}

static void
put_exchange(struct access_log *l, const struct exchange *x, enum access_state state)
{
    struct access_try last;

    put_request(l, &(struct access_entry){ .started_ns = x->started_ns,
                                           .responded_ns = x->responded_ns,
                                           .received = x->received,
                                           .sent = x->sent,
                                           .head = &x->head,
                                           .id = exchange_id(x),
                                           .caller = x->caller,
                                           .direction = x->route.inbound  ? "inbound"
                                                        : x->route.egress ? "egress"
                                                                          : "outbound",
                                           .status = x->status,
                                           .reason = x->reason,
                                           .details = x->details,
                                           .retried = x->retried,
                                           .retries_used = x->retries_used,
                                           .too_large = x->too_large,
                                           .state = state,
                                           .attempts = x->attempts,
                                           .to = x->attempts > 0 ? &x->to : NULL,
                                           .tries = x->tries,
                                           .last_try = details_last_try(x, &last) ? &last : NULL,
                                           .tokens = llm_tokens(x) });
}

void
access_log_add(struct access_log *l, const struct exchange *x)
{
    const struct worker *w = x->worker;

    if (w->root->settings.access_format != ACCESS_OFF ||
        is_notable(x->reason, x->status, x->attempts) ||
        taps_are_open(&w->proxy->taps, w->loop->now_ms))
        put_exchange(l, x, ACCESS_ENDED);
}

/* Envoy's format has no field for the state, so the line would count as another connection. */
void
access_log_open(struct access_log *l, const struct exchange *x, enum access_state state)
{
    const struct worker *w = x->worker;
    enum access_format f = w->root->settings.access_format;

    if (f == ACCESS_OFF || f == ACCESS_ENVOY)
        state = ACCESS_STILL_OPEN;
    if (state == ACCESS_OPEN || taps_are_open(&w->proxy->taps, w->loop->now_ms))
        put_exchange(l, x, state);
}

void
access_log_refused(struct access_log *l, enum reason r, const char *details, struct gs_slice id)
{
    put_request(l, &(struct access_entry){ .started_ns = l->worker->loop->now_ns,
                                           .id = id,
                                           .status = reason_info(r)->status,
                                           .reason = r,
                                           .details = details });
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
    for (size_t i = 0; i < GS_COUNT(l->kept) * KEPT_MAX; i++)
        gs_free(l->kept[i / KEPT_MAX].items[i % KEPT_MAX].json);
    pthread_mutex_destroy(&l->lock);
    gs_free(l);
}
