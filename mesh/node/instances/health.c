/* health.c - checks each instance with a state machine of its own:
 *
 *   WAITING ──interval──▶ CHECKING ──result, or new settings──▶ CLOSING ──▶ WAITING
 *
 * The status changes after `rise` successes or `fall` failures in a row. An instance counts as
 * pending until it has been healthy once. The first check runs at once. Later intervals vary by 10
 * %, so that the checks of many instances do not run together. If the settings change during a
 * check, its result is ignored. */
#include "mesh/node/instances/health.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/fsm.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/limits/io.h>

#include "mesh/node/fetch/fetch.h"
#include "mesh/model/records/endpoints.h"
#include "mesh/node/instances/health_grpc.h"

#define BUCKETS 256
#define RESULT_TEXT 208
/* The reason of a failure is logged at most once per instance in this time. */
#define LOG_REASON_MS 1000

enum probe_state { PROBE_WAITING, PROBE_CHECKING, PROBE_CLOSING, PROBE_STATES };

static const char *const probe_names[] = { "waiting", "checking", "closing" };
static const uint32_t probe_moves[] = {
    [PROBE_WAITING] = GS_FSM_BIT(PROBE_CHECKING),
    [PROBE_CHECKING] = GS_FSM_BIT(PROBE_CLOSING),
    [PROBE_CLOSING] = GS_FSM_BIT(PROBE_WAITING),
};
static const struct gs_fsm_def probe_fsm = { "probe", probe_names, probe_moves, PROBE_STATES };

struct probe {
    struct gs_list link, in_bucket;
    struct health *health;
    struct health_check check;         /* owns its texts */
    struct health_check next;          /* settings for the next check; service NULL: unchanged */
    struct fetch *fetch;               /* the running check; NULL between checks */
    struct health_grpc_response *grpc; /* NULL: no gRPC check is running */
    /* Starts the next check. During a check, it limits the time for the response body. */
    struct gs_timer timer;
    struct gs_fsm fsm;
    uint64_t begun_ms, body_bytes;
    uint64_t timeouts_since_ms; /* all checks since then have timed out; 0: the last one has not */
    uint32_t passes, failures;  /* consecutive */
    bool known, healthy;        /* the status; unknown before the first result */
    bool was_healthy;           /* it was healthy at least once */
    bool removed;               /* freed after the current check */
    /* cut_body() has already logged that a response body was too large or too slow. */
    bool has_logged_cut;
    char failure[RESULT_TEXT]; /* the reason of the last failure */
    uint64_t logged_ms;        /* when a failure was logged last */
};

struct health {
    struct gs_loop *loop;
    struct h1_pool *pool;
    health_changed_cb changed;
    health_checked_cb checked; /* may be NULL */
    void *arg;
    struct gs_list probes;
    size_t unknown;                  /* the probes without a result */
    struct gs_list buckets[BUCKETS]; /* the probes again, hashed by address */
    /* The callback of health_close(). It is NULL until that function is called. */
    void (*closed)(void *arg);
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
    copy.statuses = c->statuses ? gs_strdup(c->statuses) : NULL;
    copy.grpc = c->grpc ? gs_strdup(c->grpc) : NULL;
    copy.host = c->host ? gs_strdup(c->host) : NULL;
    return copy;
}

static void
check_fini(struct health_check *c)
{
    gs_free((void *)(uintptr_t)c->ns);
    gs_free((void *)(uintptr_t)c->service);
    gs_free((void *)(uintptr_t)c->http);
    gs_free((void *)(uintptr_t)c->statuses);
    gs_free((void *)(uintptr_t)c->grpc);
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
    return same_text(a->http, b->http) && a->http2 == b->http2 && same_text(a->grpc, b->grpc) &&
           same_text(a->host, b->host) && a->interval_ms == b->interval_ms &&
           a->timeout_ms == b->timeout_ms && a->rise == b->rise && a->fall == b->fall &&
           a->other_port == b->other_port && a->is_off == b->is_off &&
           a->is_localhost == b->is_localhost && same_text(a->statuses, b->statuses);
}

static size_t
bucket_of(const struct gs_addr *a)
{
    return gs_hash(a->ip, a->family == 4 ? 4 : sizeof(a->ip), a->port) % BUCKETS;
}

static struct probe *
find(const struct health *h, const struct health_check *check)
{
    const struct gs_list *bucket = &h->buckets[bucket_of(&check->address)];

    GS_LIST_EACH_ENTRY(struct probe, p, bucket, in_bucket) {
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
    if (p->healthy)
        return HEALTH_UP;
    return p->was_healthy ? HEALTH_DOWN : HEALTH_NEVER;
}

enum health_verdict
health_get(const struct health *h, const struct health_check *check)
{
    return verdict_of(find(h, check));
}

bool
health_is_silent(const struct health *h, const struct health_check *check)
{
    const struct probe *p = find(h, check);

    return p && p->timeouts_since_ms != 0 &&
           h->loop->now_ms >= p->timeouts_since_ms + STREAM_DEAD_MS;
}

static void
set_known(struct probe *p, bool known)
{
    p->health->unknown += (size_t)p->known - known;
    p->known = known;
}

void
health_restore(struct health *h, const struct health_check *check, enum health_verdict v)
{
    struct probe *p = find(h, check);

    if (!p)
        return;
    set_known(p, v != HEALTH_UNKNOWN);
    p->healthy = v == HEALTH_UP;
    p->was_healthy = v == HEALTH_UP || v == HEALTH_DOWN;
}

bool
health_is_known(const struct health *h)
{
    return h->unknown == 0;
}

static void
set_status(struct probe *p, bool healthy, const char *why)
{
    struct health *h = p->health;

    if (p->known && p->healthy == healthy)
        return;
    set_known(p, true);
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
        p->failures = 0;
        if (p->passes < UINT32_MAX)
            p->passes++;
        if (p->passes >= p->check.rise)
            set_status(p, true, why);
    } else {
        p->passes = 0;
        if (p->failures < UINT32_MAX)
            p->failures++;
        /* An instance without a status yet needs only one failure, not `fall`. */
        if (p->failures >= p->check.fall || !p->known)
            set_status(p, false, why);
    }
}

/* Logs why an unhealthy instance fails its check, if the reason has changed. For example, an
 * instance that refused connections may have started by now, and fail because the check has the
 * wrong path. */
static void
log_reason(struct probe *p, const char *why)
{
    uint64_t now_ms = p->health->loop->now_ms;

    if (!p->known || p->healthy || strcmp(p->failure, why) == 0 ||
        now_ms - p->logged_ms < LOG_REASON_MS)
        return;
    p->logged_ms = now_ms;
    LOG_INFO("instance.failing", "service=%s.%s:%u endpoint=%s check=\"%s\"", p->check.service,
             p->check.ns, p->check.port, GS_ADDR_TEXT_OF(&p->check.address), why);
}

/* Counts the result of a check, and builds the text that describes it. `r` is the result of the
 * closed connection, or NULL if the connection is still open. */
static void
probe_finish(struct probe *p, bool passed, const struct fetch_result *r, const char *result)
{
    const struct health_check *c = &p->check;
    const struct health *h = p->health;
    bool has_timed_out = r && r->error && r->kind == GS_E_TIMEOUT;
    char why[RESULT_TEXT], port[16] = "";
    const char *refusal;

    if (!has_timed_out)
        p->timeouts_since_ms = 0;
    else if (p->timeouts_since_ms == 0)
        p->timeouts_since_ms = p->begun_ms;
    refusal = h->checked && !p->removed ? h->checked(h->arg, c, passed) : NULL;
    if (c->other_port != 0)
        (void)snprintf(port, sizeof(port), " on port %u", c->other_port);
    passed = passed && !refusal;
    if (refusal)
        (void)snprintf(why, sizeof(why), "%.150s", refusal);
    else if (c->is_off)
        (void)snprintf(why, sizeof(why), "turned off");
    else if ((r && !r->connected) || (!c->http && !c->grpc))
        (void)snprintf(why, sizeof(why), "connect%s: %.80s", port, result);
    else if (c->http)
        (void)snprintf(why, sizeof(why), "GET %.100s%s: %.80s", c->http, port, result);
    else
        (void)snprintf(why, sizeof(why), "gRPC health%s%.90s%s: %.80s", c->grpc[0] ? " of " : "",
                       c->grpc, port, result);
    if (!passed) {
        log_reason(p, why);
        memcpy(p->failure, why, sizeof(why));
    }
    gs_fsm_move(&p->fsm, PROBE_CLOSING);
    probe_result(p, passed, why);
}

/* ---- one check ---- */

/* The status alone decides an HTTP check. The body is still read, because otherwise the server
 * would log a broken pipe. */
static void
on_head(void *arg, const struct head *h)
{
    struct probe *p = arg;
    const char *good = p->check.statuses;
    char number[12], status[24];

    (void)snprintf(number, sizeof(number), "%u", h->status);
    (void)snprintf(status, sizeof(status), "status %u", h->status);
    p->body_bytes = 0;
    gs_loop_arm(p->health->loop, &p->timer, p->check.interval_ms / 2 + 1);
    probe_finish(p, good ? gs_slice_among(gs_slice_str(number), good) : h->status < 400, NULL,
                 status);
}

/* Stops reading a body that is too large or too slow. The server may then log a broken pipe for
 * each check, so log the cause here, once per instance. */
static void
cut_body(struct probe *p, const char *why)
{
    fetch_cancel(p->fetch);
    if (!p->has_logged_cut)
        LOG_INFO("instance.check_cut",
                 "service=%s.%s:%u endpoint=%s reason=\"%s\" hint=\"only the status counts\"",
                 p->check.service, p->check.ns, p->check.port, GS_ADDR_TEXT_OF(&p->check.address),
                 why);
    p->has_logged_cut = true;
}

static void
on_data(void *arg, struct gs_slice bytes)
{
    struct probe *p = arg;

    p->body_bytes += bytes.len;
    if (p->body_bytes > LINGER_BYTES)
        cut_body(p, "the body is larger than 1 MiB");
}

/* Takes the headers or the trailers of a gRPC response. on_closed() reports the result later. */
static void
on_grpc_fields(void *arg, const struct head *h)
{
    struct probe *p = arg;
    uint64_t took = p->health->loop->now_ms - p->begun_ms;

    if (!health_grpc_fields(p->grpc, h))
        fetch_cancel(p->fetch);
    else if (h->status > 0) /* fetch's timeout covers only the headers, so time the rest here */
        gs_loop_arm(p->health->loop, &p->timer,
                    took < p->check.timeout_ms ? p->check.timeout_ms - took : 1);
}

static void
on_grpc_data(void *arg, struct gs_slice bytes)
{
    struct probe *p = arg;

    if (!health_grpc_data(p->grpc, bytes))
        fetch_cancel(p->fetch);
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
    h->unknown -= !p->known;
    gs_list_remove(&p->link);
    gs_list_remove(&p->in_bucket);
    check_fini(&p->check);
    check_fini(&p->next);
    gs_free(p);
    health_maybe_closed(h);
}

/* Switches to the settings in p->next, and checks at once. Results with the old settings no longer
 * count. */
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
on_closed(void *arg, const struct fetch_result *r)
{
    struct probe *p = arg;
    uint64_t took = p->health->loop->now_ms - p->begun_ms;
    uint64_t wait = p->check.interval_ms;
    struct gs_why why = { "connected" };
    bool passed = !r->error && (!p->grpc || health_grpc_passed(p->grpc, &why));

    if (gs_fsm_is(&p->fsm, PROBE_CHECKING))
        probe_finish(p, passed, r, r->error ? r->error : why.text);
    gs_loop_disarm(p->health->loop, &p->timer);
    gs_free(p->grpc);
    p->grpc = NULL;
    gs_fsm_move(&p->fsm, PROBE_WAITING);
    p->fetch = NULL;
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

static enum fetch_protocol
protocol_of(const struct health_check *check)
{
    if (check->grpc || (check->http && check->http2))
        return FETCH_HTTP2;
    return check->http ? FETCH_HTTP1 : FETCH_TCP;
}

static void
probe_start(struct probe *p)
{
    static const struct fetch_events events = { .head = on_head,
                                                .data = on_data,
                                                .closed = on_closed };
    static const struct fetch_events grpc_events = { on_grpc_fields, on_grpc_data, on_grpc_fields,
                                                     on_closed };
    const struct health_check *check = &p->check;
    struct field fields[] = {
        { .name = GS_SLICE("user-agent"), .value = GS_SLICE("gossamer-health") },
        { .name = GS_SLICE("content-type"), .value = GS_SLICE("application/grpc") }
    };
    struct health *h = p->health;
    char service[HOST_BYTES_MAX + 8];
    const char *authority = check->host;
    struct gs_addr address = check->address;
    GS_BUF_LOCAL(body, HEALTH_GRPC_BYTES_MAX);

    /* A check that is turned off always passes. Let the timer report that result, because callbacks
     * must come from the loop. */
    if (check->is_off) {
        gs_loop_arm(h->loop, &p->timer, 1);
        return;
    }
    if (check->other_port != 0)
        address.port = check->other_port;
    if (check->is_localhost)
        address = gs_listen_localhost(address.port);
    if (check->grpc)
        health_grpc_request(check->grpc, &body);
    (void)snprintf(service, sizeof(service), "%s:%u", check->service, check->port);
    if (!authority)
        authority = check->port == 80 ? check->service : service;
    p->begun_ms = h->loop->now_ms;
    p->fetch = fetch_start(&(struct fetch_options){
        .loop = h->loop,
        .protocol = protocol_of(check),
        .address = address,
        .pool = h->pool,
        .request = { .method = gs_slice_str(check->grpc ? "POST" : "GET"),
                     .authority = gs_slice_str(authority),
                     .path = gs_slice_str(check->grpc ? HEALTH_GRPC_PATH : check->http),
                     .te_trailers = check->grpc != NULL,
                     .fields = fields,
                     .count = check->grpc ? 2 : 1 },
        .body = gs_buf_slice(&body),
        .timeout_ms = check->timeout_ms,
        .events = check->grpc ? &grpc_events : &events,
        .arg = p });
    if (p->fetch && check->grpc)
        p->grpc = gs_zalloc(sizeof(*p->grpc));
    if (p->fetch)
        gs_fsm_move(&p->fsm, PROBE_CHECKING);
    else /* out of descriptors, which is not a failure of the instance */
        gs_loop_arm(h->loop, &p->timer, check->interval_ms);
}

static void
on_timer(struct gs_timer *t)
{
    struct probe *p = GS_CONTAINER(t, struct probe, timer);

    /* A check that is turned off passes without making a connection. Its timer still runs, because
     * the `checked` callback must be called regularly to notice when the port gets another
     * owner. */
    if (p->check.is_off) {
        p->begun_ms = p->health->loop->now_ms;
        gs_fsm_move(&p->fsm, PROBE_CHECKING);
        on_closed(p, &(struct fetch_result){ .connected = true });
    } else if (gs_fsm_is(&p->fsm, PROBE_WAITING)) {
        probe_start(p);
    } else if (gs_fsm_is(&p->fsm, PROBE_CHECKING)) {
        fetch_cancel(p->fetch);
        probe_finish(p, false, NULL, "the response did not end in time");
    } else {
        cut_body(p, "the body takes longer than half of the interval");
    }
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
    for (size_t i = 0; i < BUCKETS; i++)
        gs_list_init(&h->buckets[i]);
    return h;
}

void
health_on_checked(struct health *h, health_checked_cb checked)
{
    h->checked = checked;
}

void
health_check_now(struct health *h, const struct health_check *check)
{
    struct probe *p = find(h, check);

    if (!p || !gs_fsm_is(&p->fsm, PROBE_WAITING))
        return;
    gs_loop_disarm(h->loop, &p->timer);
    probe_start(p);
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
    h->unknown++;
    gs_list_push_back(&h->buckets[bucket_of(&check->address)], &p->in_bucket);
    probe_start(p);
}

/* End the current check without a result. */
static void
abandon(struct probe *p)
{
    if (!gs_fsm_is(&p->fsm, PROBE_CLOSING))
        gs_fsm_move(&p->fsm, PROBE_CLOSING);
    if (p->fetch) /* NULL: the check is turned off */
        fetch_cancel(p->fetch);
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
        abandon(p); /* on_closed() applies the new settings */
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
    const struct gs_list *bucket = &h->buckets[bucket_of(address)];

    GS_LIST_EACH_ENTRY(const struct probe, p, bucket, in_bucket) {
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
    GS_LIST_EACH_ENTRY_SAFE(struct probe, p, &h->probes, link) {
        if (!gs_fsm_is(&p->fsm, PROBE_WAITING)) {
            abandon(p);
            continue;
        }
        gs_loop_disarm(h->loop, &p->timer);
        h->unknown -= !p->known;
        gs_list_remove(&p->link);
        gs_list_remove(&p->in_bucket);
        check_fini(&p->check);
        check_fini(&p->next);
        gs_free(p);
    }
    health_maybe_closed(h);
}
