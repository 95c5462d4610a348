/* health.c - checks each instance with a state machine of its own:
 *
 *   WAITING ──interval──▶ CONNECTING ──HTTP──▶ REQUESTED ──response, timeout──▶ CLOSING ──▶ WAITING
 *                             └────────connected (TCP), failed, timeout────────────▲
 *
 * The status changes after `rise` successes or `fall` failures in a row. An instance is published
 * after it has been healthy once. The first check runs at once. Later intervals vary by 10 %, so
 * that the checks of many instances do not run together. If the settings change during a check, its
 * result is ignored. */
#include "mesh/node/health.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/fsm.h>
#include <gossamer/base/log.h>
#include <gossamer/base/stream.h>

#include "mesh/model/records/endpoints.h"

#define RESULT_TEXT 192
#define LOG_REASON_MS 1000 /* at most one line per instance in this time */

enum probe_state { PROBE_WAITING, PROBE_CONNECTING, PROBE_REQUESTED, PROBE_CLOSING, PROBE_STATES };

static const char *const probe_names[] = { "waiting", "connecting", "requested", "closing" };
static const uint32_t probe_moves[] = {
    [PROBE_WAITING] = GS_FSM_BIT(PROBE_CONNECTING),
    [PROBE_CONNECTING] = GS_FSM_BIT(PROBE_REQUESTED) | GS_FSM_BIT(PROBE_CLOSING),
    [PROBE_REQUESTED] = GS_FSM_BIT(PROBE_CLOSING),
    [PROBE_CLOSING] = GS_FSM_BIT(PROBE_WAITING),
};
static const struct gs_fsm_def probe_fsm = { "probe", probe_names, probe_moves, PROBE_STATES };

struct probe {
    struct gs_list link;
    struct health *health;
    struct health_check check; /* owns its texts */
    struct health_check next;  /* settings for the next check; service NULL: unchanged */
    struct stream *stream;     /* NULL while waiting */
    struct gs_timer timer;     /* the next check, or the timeout of this one */
    struct gs_fsm fsm;
    struct h1 codec;
    uint64_t begun_ms;
    uint32_t passes, failures; /* consecutive */
    bool known, healthy;       /* the status; unknown before the first result */
    bool was_healthy;          /* it was healthy at least once */
    bool removed;              /* freed after the current check */
    char failure[RESULT_TEXT]; /* the last one */
    uint64_t logged_ms;        /* when a failure was logged last */
};

struct health {
    struct gs_loop *loop;
    struct h1_pool *pool;
    health_changed_cb changed;
    void (*passed)(void *arg, const struct health_check *check); /* may be NULL */
    void *arg;
    struct gs_list probes;
    void (*closed)(void *arg); /* set: closing */
};

static void probe_start(struct probe *p);

/* ---- settings ---- */

static struct health_check
check_copy(const struct health_check *c)
{
    struct health_check copy = *c;

    copy.ns = gs_strdup(c->ns);
    copy.service = gs_strdup(c->service);
    copy.http = c->http ? gs_strdup(c->http) : NULL;
    copy.host = c->host ? gs_strdup(c->host) : NULL;
    return copy;
}

static void
check_fini(struct health_check *c)
{
    gs_free((void *)(uintptr_t)c->ns);
    gs_free((void *)(uintptr_t)c->service);
    gs_free((void *)(uintptr_t)c->http);
    gs_free((void *)(uintptr_t)c->host);
    *c = (struct health_check){ .service = NULL };
}

static bool
same_instance(const struct health_check *a, const struct health_check *b)
{
    return a->port == b->port && gs_addr_eq(&a->address, &b->address) &&
           strcmp(a->service, b->service) == 0 && strcmp(a->ns, b->ns) == 0;
}

static bool
same_text(const char *a, const char *b)
{
    return a && b ? strcmp(a, b) == 0 : !a == !b;
}

static bool
same_settings(const struct health_check *a, const struct health_check *b)
{
    return same_text(a->http, b->http) && same_text(a->host, b->host) &&
           a->interval_ms == b->interval_ms && a->timeout_ms == b->timeout_ms &&
           a->rise == b->rise && a->fall == b->fall;
}

static struct probe *
find(const struct health *h, const struct health_check *check)
{
    GS_LIST_EACH(n, &h->probes) {
        struct probe *p = GS_LIST_ENTRY(n, struct probe, link);

        if (!p->removed && same_instance(&p->check, check))
            return p;
    }
    return NULL;
}

/* ---- results ---- */

static enum health_verdict
verdict_of(const struct probe *p)
{
    if (!p || !p->known)
        return HEALTH_UNKNOWN;
    return p->healthy ? HEALTH_UP : p->was_healthy ? HEALTH_DOWN : HEALTH_NEVER;
}

enum health_verdict
health_get(const struct health *h, const struct health_check *check)
{
    return verdict_of(find(h, check));
}

void
health_restore(struct health *h, const struct health_check *check, enum health_verdict v)
{
    struct probe *p = find(h, check);

    if (!p)
        return;
    p->known = v != HEALTH_UNKNOWN;
    p->healthy = v == HEALTH_UP;
    p->was_healthy = v == HEALTH_UP || v == HEALTH_DOWN;
}

bool
health_is_known(const struct health *h)
{
    GS_LIST_EACH(n, &h->probes) {
        if (!GS_LIST_ENTRY(n, struct probe, link)->known)
            return false;
    }
    return true;
}

static void
set_status(struct probe *p, bool healthy, const char *why)
{
    struct health *h = p->health;

    if (p->known && p->healthy == healthy)
        return;
    p->known = true;
    p->healthy = healthy;
    p->was_healthy = p->was_healthy || healthy;
    h->changed(h->arg, &p->check, verdict_of(p), why);
}

static void
probe_result(struct probe *p, bool passed, const char *why)
{
    if (p->removed)
        return;
    if (passed) {
        if (p->health->passed)
            p->health->passed(p->health->arg, &p->check);
        p->failures = 0;
        if (p->passes < UINT32_MAX)
            p->passes++;
        if (p->passes >= p->check.rise)
            set_status(p, true, why);
    } else {
        p->passes = 0;
        if (p->failures < UINT32_MAX)
            p->failures++;
        /* The first failure counts at once: the instance was never healthy. */
        if (p->failures >= p->check.fall || !p->known)
            set_status(p, false, why);
    }
}

/* An instance that stays unhealthy may have another reason than before: for example, it has
 * started, but checks have the wrong path. */
static void
log_reason(struct probe *p, const char *why)
{
    uint64_t now_ms = p->health->loop->now_ms;
    char address[GS_ADDR_TEXT];

    if (!p->known || p->healthy || strcmp(p->failure, why) == 0 ||
        now_ms - p->logged_ms < LOG_REASON_MS)
        return;
    p->logged_ms = now_ms;
    LOG_INFO("instance.failing", "service=%s.%s:%u endpoint=%s check=\"%s\"", p->check.service,
             p->check.ns, p->check.port, gs_addr_text(&p->check.address, address), why);
}

static void
probe_finish(struct probe *p, bool passed, const char *result)
{
    bool requested = gs_fsm_is(&p->fsm, PROBE_REQUESTED);
    char why[RESULT_TEXT];

    if (gs_fsm_is(&p->fsm, PROBE_CLOSING))
        return;
    (void)snprintf(why, sizeof(why), "%s%.100s: %s", requested ? "GET " : "connect",
                   requested ? p->check.http : "", result);
    if (!passed) {
        log_reason(p, why);
        memcpy(p->failure, why, sizeof(why));
    }
    gs_fsm_move(&p->fsm, PROBE_CLOSING);
    gs_loop_disarm(p->health->loop, &p->timer);
    probe_result(p, passed, why);
    stream_close(p->stream);
}

/* ---- the response to an HTTP check ---- */

static void
on_head(void *sink, struct head *h)
{
    struct probe *p = sink;
    char status[24];

    if (h->status < 200)
        return;
    (void)snprintf(status, sizeof(status), "status %u", h->status);
    probe_finish(p, h->status < 400, status);
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    (void)sink; /* only the status counts */
    (void)bytes;
}

static void
on_end(void *sink)
{
    (void)sink;
}

static const struct h1_sink_ops codec_ops = { on_head, on_data, NULL, on_end };

static void
send_request(struct probe *p)
{
    const struct health_check *check = &p->check;
    char port[8] = "";
    struct gs_buf out;

    h1_init(&p->codec, H1_RESPONSES, p->health->pool, &codec_ops, p);
    h1_expect(&p->codec, false);
    gs_buf_init(&out, 4096);
    if (!check->host && check->port != 80)
        (void)snprintf(port, sizeof(port), ":%u", check->port);
    gs_buf_printf(&out,
                  "GET %s HTTP/1.1\r\nhost: %s%s\r\nuser-agent: gossamer-health\r\n"
                  "connection: close\r\n\r\n",
                  check->http, check->host ? check->host : check->service, port);
    stream_write_slice(p->stream, gs_buf_slice(&out));
    gs_buf_fini(&out);
}

/* ---- the stream ---- */

static size_t
sink_room(void *sink)
{
    (void)sink;
    return 16384;
}

static void
sink_data(void *sink, struct gs_slice bytes)
{
    struct probe *p = sink;
    struct gs_why why = { "" };
    size_t used;

    if (!gs_fsm_is(&p->fsm, PROBE_REQUESTED))
        return;
    if (h1_feed(&p->codec, bytes, &used, &why) != REASON_NONE)
        probe_finish(p, false, why.text);
}

static void
sink_ended(void *sink, enum stream_end how)
{
    probe_finish(sink, false, how == STREAM_REFUSED ? "connection refused" : "connection closed");
}

static void
sink_drained(void *sink)
{
    (void)sink;
}

static void
sink_connected(void *sink)
{
    struct probe *p = sink;

    if (!p->check.http) {
        probe_finish(p, true, "connected");
        return;
    }
    gs_fsm_move(&p->fsm, PROBE_REQUESTED);
    send_request(p);
}

static void
health_maybe_closed(struct health *h)
{
    void (*closed)(void *arg) = h->closed;
    void *arg = h->arg;

    if (!closed || !gs_list_empty(&h->probes))
        return;
    gs_free(h);
    closed(arg);
}

static void
probe_free(struct probe *p)
{
    struct health *h = p->health;

    gs_loop_disarm(h->loop, &p->timer);
    gs_list_remove(&p->link);
    check_fini(&p->check);
    check_fini(&p->next);
    gs_free(p);
    health_maybe_closed(h);
}

/* Results with the old settings no longer count. */
static void
take_settings(struct probe *p)
{
    GS_ASSERT(gs_fsm_is(&p->fsm, PROBE_WAITING));
    check_fini(&p->check);
    p->check = p->next;
    p->next = (struct health_check){ .service = NULL };
    p->passes = p->failures = 0;
    gs_loop_disarm(p->health->loop, &p->timer);
    probe_start(p);
}

static void
sink_closed(void *sink)
{
    struct probe *p = sink;
    uint64_t took = p->health->loop->now_ms - p->begun_ms;
    uint64_t wait = p->check.interval_ms;

    gs_fsm_move(&p->fsm, PROBE_WAITING);
    if (p->check.http)
        h1_fini(&p->codec);
    p->stream = NULL;
    if (p->health->closed || p->removed) {
        probe_free(p);
        return;
    }
    if (p->next.service) {
        take_settings(p);
        return;
    }
    wait -= wait / 20;
    wait += gs_rng_below(&p->health->loop->rng, (uint32_t)(wait / 10 + 1));
    gs_loop_arm(p->health->loop, &p->timer, took < wait ? wait - took : 1);
}

static const struct stream_sink_ops sink_ops = { sink_room,    sink_data,      sink_ended,
                                                 sink_drained, sink_connected, sink_closed };

static void
probe_start(struct probe *p)
{
    struct health *h = p->health;

    p->begun_ms = h->loop->now_ms;
    p->stream = stream_tcp_connect(h->loop, &p->check.address, &sink_ops, p);
    if (!p->stream) { /* out of descriptors, which is not a failure of the instance */
        gs_loop_arm(h->loop, &p->timer, p->check.interval_ms);
        return;
    }
    gs_fsm_move(&p->fsm, PROBE_CONNECTING);
    gs_loop_arm(h->loop, &p->timer, p->check.timeout_ms);
}

static void
on_timer(struct gs_timer *t)
{
    struct probe *p = GS_CONTAINER(t, struct probe, timer);
    char late[64];

    if (gs_fsm_is(&p->fsm, PROBE_WAITING)) {
        probe_start(p);
        return;
    }
    (void)snprintf(late, sizeof(late), "no response within %g s",
                   (double)p->check.timeout_ms / 1000);
    probe_finish(p, false, late);
}

struct health *
health_new(struct gs_loop *loop, struct h1_pool *pool, health_changed_cb changed, void *arg)
{
    struct health *h = gs_zalloc(sizeof(*h));

    h->loop = loop;
    h->pool = pool;
    h->changed = changed;
    h->arg = arg;
    gs_list_init(&h->probes);
    return h;
}

void
health_on_passed(struct health *h, void (*passed)(void *arg, const struct health_check *check))
{
    h->passed = passed;
}

static void
add(struct health *h, const struct health_check *check)
{
    struct probe *p = gs_zalloc(sizeof(*p));

    p->health = h;
    p->check = check_copy(check);
    gs_timer_init(&p->timer, on_timer);
    gs_fsm_init(&p->fsm, &probe_fsm, PROBE_WAITING);
    gs_list_push_back(&h->probes, &p->link);
    probe_start(p);
}

/* End the current check without a result. */
static void
abandon(struct probe *p)
{
    gs_loop_disarm(p->health->loop, &p->timer);
    if (gs_fsm_is(&p->fsm, PROBE_CLOSING))
        return;
    gs_fsm_move(&p->fsm, PROBE_CLOSING);
    stream_close(p->stream);
}

void
health_put(struct health *h, const struct health_check *check)
{
    struct probe *p = find(h, check);

    GS_ASSERT(!h->closed);
    GS_ASSERT(check->interval_ms > 0);
    GS_ASSERT(check->timeout_ms > 0);
    GS_ASSERT(check->rise > 0);
    GS_ASSERT(check->fall > 0);
    if (!p) {
        add(h, check);
        return;
    }
    check_fini(&p->next);
    if (same_settings(&p->check, check))
        return;
    p->next = check_copy(check);
    if (gs_fsm_is(&p->fsm, PROBE_WAITING))
        take_settings(p);
    else
        abandon(p); /* sink_closed() applies the new settings */
}

void
health_remove(struct health *h, const struct health_check *check)
{
    struct probe *p = find(h, check);

    if (!p)
        return;
    p->removed = true;
    if (gs_fsm_is(&p->fsm, PROBE_WAITING))
        probe_free(p);
    else
        abandon(p);
}

const char *
health_failure(const struct health *h, struct gs_slice service, const struct gs_addr *address)
{
    GS_LIST_EACH(n, &h->probes) {
        const struct probe *p = GS_LIST_ENTRY(n, struct probe, link);
        struct endpoints_key key = { gs_slice_str(p->check.ns), gs_slice_str(p->check.service),
                                     p->check.port };
        char name[ENDPOINTS_KEY_TEXT];

        if (p->removed || !gs_addr_eq(&p->check.address, address))
            continue;
        if (gs_slice_eq(gs_slice_str(endpoints_key_text(&key, name)), service))
            return p->known && !p->healthy ? p->failure : NULL;
    }
    return NULL;
}

void
health_close(struct health *h, void (*closed)(void *arg))
{
    h->closed = closed;
    GS_LIST_EACH_SAFE(n, &h->probes) {
        struct probe *p = GS_LIST_ENTRY(n, struct probe, link);

        if (!gs_fsm_is(&p->fsm, PROBE_WAITING)) {
            abandon(p);
            continue;
        }
        gs_loop_disarm(h->loop, &p->timer);
        gs_list_remove(&p->link);
        check_fini(&p->check);
        check_fini(&p->next);
        gs_free(p);
    }
    health_maybe_closed(h);
}
