/* channel_sim.c - channel.h on a simulated connection. All processes share one table of
 * descriptors, so a message carries just the number. */
#include "tests/sim/path/channel_sim.h"

#include <errno.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/vec.h>

#include "tests/sim/path/end.h"
#include "tests/sim/path/listener_sim.h"

struct header {
    uint32_t len;
    int type, fd;
};

struct gs_channel {
    struct news news;
    struct gs_list link;
    struct gs_loop *loop;
    struct gs_channel_events events;
    struct tcp_end *end; /* NULL: closed */
    struct gs_buf input;
    GS_VEC(int) coming; /* descriptors on their way to this end */
};

static struct gs_list channels = { &channels, &channels };

static struct gs_channel *
find(const struct tcp_end *e)
{
    GS_LIST_EACH(n, &channels) {
        if (GS_LIST_ENTRY(n, struct gs_channel, link)->end == e)
            return GS_LIST_ENTRY(n, struct gs_channel, link);
    }
    return NULL;
}

void
gs_channel_send(struct gs_channel *c, const struct gs_message *m)
{
    struct gs_channel *to = find(c->end->peer);
    struct header h = { (uint32_t)m->bytes.len, m->type, m->fd };
    struct iovec iov[] = { { &h, sizeof(h) }, { (void *)(uintptr_t)m->bytes.ptr, h.len } };

    if (loop_is_killed(c->loop) || c->end->peer->closed) {
        if (m->fd >= 0)
            gs_fd_close(m->fd);
        return;
    }
    if (m->fd >= 0)
        *GS_VEC_PUSH(&to->coming) = m->fd;
    GS_ASSERT(end_write(c->end, iov, h.len > 0 ? 2 : 1) == sizeof(h) + h.len);
}

/* False: no whole message has arrived. */
static bool
deliver(struct gs_channel *c)
{
    struct header h;

    if (c->input.len < sizeof(h))
        return false;
    memcpy(&h, c->input.ptr, sizeof(h));
    if (c->input.len < sizeof(h) + h.len)
        return false;
    if (h.fd >= 0)
        GS_VEC_REMOVE(&c->coming, 0);
    machine_trace(c->end->machine, NULL, "message", (uint64_t)h.type, 0);
    c->events.received(
        c->events.arg,
        &(struct gs_message){ (uint16_t)h.type, h.fd, gs_slice(c->input.ptr + sizeof(h), h.len) });
    gs_buf_consume(&c->input, sizeof(h) + h.len);
    return true;
}

static void
look(struct news *n)
{
    struct gs_channel *c = GS_CONTAINER(n, struct gs_channel, news);
    bool killed = loop_is_killed(c->loop);

    if (!c->end) {
        loop_hold(c->loop, -1);
        gs_buf_fini(&c->input);
        gs_free(c);
        return;
    }
    while (c->end->unread > 0)
        gs_buf_put(
            &c->input, c->loop->scratch,
            end_read(c->end, gs_loop_scratch(c->loop, 0, LOOP_SCRATCH_BYTES), LOOP_SCRATCH_BYTES));
    if (!killed && deliver(c))
        loop_news(c->loop, n);
    else if (killed || c->end->fin_came || c->end->reset_came)
        c->events.ended(c->events.arg, GS_E_CLOSED);
}

static void
on_news(struct tcp_end *e)
{
    struct gs_channel *c = find(e);

    loop_news(c->loop, &c->news);
}

void
channels_on_kill(void)
{
    GS_LIST_EACH(n, &channels)
        on_news(GS_LIST_ENTRY(n, struct gs_channel, link)->end);
}

struct gs_channel *
gs_channel_new(struct gs_loop *l, int fd, const struct gs_channel_events *events)
{
    struct gs_channel *c = gs_alloc(sizeof(*c));

    *c = (struct gs_channel){ .news.look = look, .loop = l, .events = *events, .end = fd_take(fd) };
    c->end->news = on_news;
    c->end->peer->window = CHANNEL_BYTES_MAX;
    gs_buf_init(&c->input, CHANNEL_BYTES_MAX);
    gs_list_init(&c->news.link);
    gs_list_push_back(&channels, &c->link);
    loop_hold(l, 1);
    loop_news(l, &c->news);
    return c;
}

struct gs_channel *
gs_channel_connect(struct gs_loop *l, const char *path, struct gs_slice greeting,
                   const struct gs_channel_events *events)
{
    struct tcp_end *e = end_pair(loop_machine(l));

    e->peer->address = unix_address(e->machine, path);
    if (listener_welcome(e->peer) != WELCOME_ACCEPTED) {
        end_close(e->peer, false);
        end_close(e, false);
        errno = ECONNREFUSED;
        return NULL;
    }
    end_write(e, &(struct iovec){ (void *)(uintptr_t)greeting.ptr, greeting.len }, 1);
    return gs_channel_new(l, fd_of_end(e), events);
}

void
gs_channel_close(struct gs_channel *c)
{
    for (size_t i = 0; i < c->coming.count; i++)
        gs_fd_close(c->coming.items[i]);
    gs_free(c->coming.items);
    end_close(c->end, false);
    c->end = NULL;
    gs_list_remove(&c->link);
    loop_news(c->loop, &c->news);
}

/* Simulated processes have no users and no pids. */
bool
gs_channel_peer_is_owner(const struct gs_channel *c)
{
    (void)c;
    return true;
}

uint32_t
gs_channel_peer_uid(const struct gs_channel *c)
{
    (void)c;
    return 0;
}

int
gs_channel_peer_pid(const struct gs_channel *c)
{
    (void)c;
    return 0;
}

struct gs_loop *
channel_peer_loop(const struct gs_channel *c)
{
    struct gs_channel *peer = find(c->end->peer);

    return peer && !loop_is_killed(c->loop) ? peer->loop : NULL;
}
