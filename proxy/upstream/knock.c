/* knock.c - tests with a TCP handshake whether NetworkPolicy lets a pod reach an endpoint. The
 * result is cached for KNOCK_VALID_MS by pod and destination, and is renewed in the background
 * while requests use it. */
#include "proxy/upstream/knock.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/netns.h>

#define RENEW_ALLOWED_MS (KNOCK_VALID_MS / 2)
/* A cached denial is tested again after this time. The time is short, because NetworkPolicy may
 * deny a pod that has just started only for a moment. */
#define RENEW_DENIED_MS 1000

struct knock_key {
    uint64_t netns;
    uint8_t ip[16];
    uint16_t port, family, unused[2];
};

struct knock {
    struct knock_key key;
    struct knocks *all;
    struct gs_list link; /* in knocks.by_start */
    struct gs_list waiters;
    struct gs_addr to;
    struct stream *stream; /* NULL: no knock is in progress */
    struct gs_timer timer; /* armed during a knock */
    enum { KNOCK_UNKNOWN, KNOCK_ALLOWED, KNOCK_DENIED } verdict;
    uint64_t started_ms; /* of the last knock */
    uint64_t judged_ms;  /* start of the knock that gave the verdict */
};

struct knocks {
    struct worker *worker;
    struct gs_map by_key;
    /* All knocks, in the order in which they last started, oldest first. */
    struct gs_list by_start;
    struct gs_timer sweep;
    uint32_t streams; /* The number of knock connections that have not closed yet. */
};

static struct knock_key
key_of(uint64_t netns, const struct gs_addr *to)
{
    struct knock_key key = { .netns = netns, .port = to->port, .family = to->family };

    memcpy(key.ip, to->ip, to->family == 4 ? 4 : sizeof(key.ip));
    return key;
}

static struct gs_slice
bytes_of(const struct knock_key *key)
{
    return gs_slice((const char *)key, sizeof(*key));
}

static void
on_stream_closed(void *sink)
{
    struct knocks *all = sink;

    all->streams--;
    worker_part_closed(all->worker);
}

/* Ends the knock with a reset. That leaves no TIME_WAIT behind, so the few source ports for knocks
 * are free again at once. */
static void
stop(struct knock *k)
{
    static const struct stream_sink_ops closing_ops = { .closed = on_stream_closed };

    gs_loop_disarm(k->all->worker->loop, &k->timer);
    if (k->stream) {
        stream_attach(k->stream, &closing_ops, k->all);
        stream_abort(k->stream);
    }
    k->stream = NULL;
}

static void
finish(struct knock *k, bool allowed)
{
    struct gs_list waiters, *n;

    stop(k);
    k->verdict = allowed ? KNOCK_ALLOWED : KNOCK_DENIED;
    k->judged_ms = k->started_ms;
    gs_list_init(&waiters);
    gs_list_splice(&waiters, &k->waiters);
    while ((n = gs_list_pop_front(&waiters))) {
        struct knock_waiter *w = GS_LIST_ENTRY(n, struct knock_waiter, link);

        w->done(w, allowed);
    }
}

static void
on_connected(void *sink)
{
    finish(sink, true);
}

static void
on_refused(void *sink, enum stream_end how GS_UNUSED)
{
    finish(sink, false);
}

static void
on_timeout(struct gs_timer *t)
{
    finish(GS_CONTAINER(t, struct knock, timer), false);
}

static void
start(struct knock *k)
{
    static const struct stream_sink_ops ops = { .connected = on_connected, .ended = on_refused };
    struct gs_netns_path path = { k->key.netns, GS_NETNS_KNOCK };
    struct knocks *all = k->all;
    struct gs_loop *loop = all->worker->loop;

    if (gs_timer_armed(&k->timer))
        return;
    k->started_ms = loop->now_ms;
    gs_list_remove(&k->link);
    gs_list_push_back(&all->by_start, &k->link);
    k->stream = k->to.family != 0 ? stream_tcp_connect_by(loop, &path, &k->to, &ops, k) : NULL;
    all->streams += k->stream != NULL;
    gs_loop_arm(loop, &k->timer, k->stream ? KNOCK_TIMEOUT_MS : 1);
    gs_loop_arm_once(loop, &all->sweep, KNOCK_VALID_MS);
}

static void
forget(struct knock *k)
{
    GS_ASSERT(gs_list_empty(&k->waiters));
    stop(k);
    gs_list_remove(&k->link);
    gs_map_remove(&k->all->by_key, bytes_of(&k->key));
    gs_free(k);
}

static void
on_sweep(struct gs_timer *t)
{
    struct knocks *all = GS_CONTAINER(t, struct knocks, sweep);
    struct gs_loop *loop = all->worker->loop;

    GS_LIST_EACH_ENTRY_SAFE(struct knock, k, &all->by_start, link) {
        if (loop->now_ms - k->started_ms < KNOCK_VALID_MS || gs_timer_armed(&k->timer)) {
            gs_loop_arm(loop, t, KNOCK_VALID_MS);
            return;
        }
        forget(k);
    }
}

static struct knock *
find(struct worker *w, uint64_t netns, const struct gs_addr *to)
{
    struct knock_key key = key_of(netns, to);

    return w->upstream.knocks ? gs_map_find(&w->upstream.knocks->by_key, bytes_of(&key)) : NULL;
}

static bool
has_verdict(struct knock *k, unsigned verdict, uint64_t renew_ms)
{
    uint64_t now_ms = k ? k->all->worker->loop->now_ms : 0;

    if (!k || k->verdict != verdict || now_ms - k->judged_ms >= KNOCK_VALID_MS)
        return false;
    if (now_ms - k->started_ms >= renew_ms && k->to.family != 0)
        start(k);
    return true;
}

bool
knock_is_allowed(struct worker *w, uint64_t netns, const struct gs_addr *to)
{
    return has_verdict(find(w, netns, to), KNOCK_ALLOWED, RENEW_ALLOWED_MS);
}

bool
knock_is_denied(struct worker *w, uint64_t netns, const struct gs_addr *to)
{
    return has_verdict(find(w, netns, to), KNOCK_DENIED, RENEW_DENIED_MS);
}

static struct knock *
find_or_add(struct worker *w, uint64_t netns, const struct gs_addr *to)
{
    struct knock *k = find(w, netns, to);

    if (!w->upstream.knocks) {
        w->upstream.knocks = gs_zalloc(sizeof(*w->upstream.knocks));
        w->upstream.knocks->worker = w;
        gs_map_init(&w->upstream.knocks->by_key, w->opts->seed);
        gs_list_init(&w->upstream.knocks->by_start);
        gs_timer_init(&w->upstream.knocks->sweep, on_sweep);
    }
    if (!k) {
        k = gs_alloc(sizeof(*k));
        *k = (struct knock){ .key = key_of(netns, to), .all = w->upstream.knocks, .to = *to };
        gs_list_init(&k->link);
        gs_list_init(&k->waiters);
        gs_timer_init(&k->timer, on_timeout);
        (void)gs_map_put(&w->upstream.knocks->by_key, bytes_of(&k->key), k);
    }
    return k;
}

void
knock_await(struct worker *w, uint64_t netns, const struct gs_addr *to, struct knock_waiter *waiter)
{
    struct knock *k = find_or_add(w, netns, to);

    gs_list_push_back(&k->waiters, &waiter->link);
    start(k);
}

void
knock_deny(struct worker *w, uint64_t netns, const struct gs_addr *to)
{
    struct knock *k = find_or_add(w, netns, to);

    if (has_verdict(k, KNOCK_DENIED, RENEW_DENIED_MS))
        return;
    k->verdict = KNOCK_DENIED;
    k->judged_ms = w->loop->now_ms;
    start(k);
}

void
knock_forget(struct worker *w, uint64_t netns)
{
    if (!w->upstream.knocks)
        return;
    GS_LIST_EACH_ENTRY(struct knock, k, &w->upstream.knocks->by_start, link) {
        if (k->key.netns == netns)
            k->verdict = KNOCK_UNKNOWN;
    }
}

bool
knock_close(struct worker *w)
{
    if (!w->upstream.knocks)
        return true;
    gs_loop_disarm(w->loop, &w->upstream.knocks->sweep);
    GS_LIST_EACH_SAFE(n, &w->upstream.knocks->by_start)
        forget(GS_LIST_ENTRY(n, struct knock, link));
    if (w->upstream.knocks->streams > 0)
        return false;
    gs_map_fini(&w->upstream.knocks->by_key);
    gs_free(w->upstream.knocks);
    w->upstream.knocks = NULL;
    return true;
}
