/* stream_sim.c - a stream on one end of a simulated connection. It behaves like stream_uv.c:
 *
 *   reading   as much as the sink has room for, once per turn. Without room, only the end is
 *             reported, and only on accepted connections
 *   writing   output is combined until the end of the event; if the window is full, it is queued
 *   ended     EOF once. A failed read or write is reported as RESET, from the loop */
#include "tests/sim/path/stream_sim.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/blocked.h>
#include <gossamer/limits/io.h>

#include "tests/sim/path/listener_sim.h"
#include "tests/sim/path/end.h"

#define WRITE_PIECES 16

struct tcp_stream {
    struct stream base;
    struct news news;
    struct tcp_end *end; /* NULL: closed */
    bool connecting, accepted;
    bool reads;  /* false: the sink had no room; resume() continues */
    bool eof;    /* EOF was reported */
    bool broken; /* writing has failed; RESET was or will be reported */
    bool shut_asked, shut_done;
    bool owes_drained;
    bool resets;     /* if its process is killed */
    bool owes_reset; /* RESET must be reported after the EOF */
    bool fin_early;  /* a FIN was reported before the unread input */
};

static struct tcp_stream *
tcp_of(struct stream *s)
{
    return GS_CONTAINER(s, struct tcp_stream, base);
}

static void
look_again(struct tcp_stream *t)
{
    loop_news(t->base.loop, &t->news);
}

/* True if the connection was reset or the process was killed. Then calls have no effect. */
static bool
is_lost(const struct tcp_stream *t)
{
    return t->end->reset_came || loop_is_killed(t->base.loop);
}

/* ---- output ---- */

static void
write_failed(struct tcp_stream *t)
{
    gs_blocks_clear(&t->base.queue, &t->base.loop->blocks);
    t->shut_done = true;
    t->owes_reset = t->eof && !t->broken;
    t->broken = true;
    look_again(t);
}

static void
tcp_flush(struct stream *s)
{
    struct tcp_stream *t = tcp_of(s);

    while (s->queue.bytes > 0 && !t->connecting && !t->broken) {
        struct iovec iov[WRITE_PIECES];
        int count = gs_blocks_iov(&s->queue, iov, WRITE_PIECES);
        size_t n;

        if (is_lost(t)) {
            write_failed(t);
            return;
        }
        n = end_write(t->end, iov, count);
        s->sent += n;
        gs_blocks_consume(&s->queue, &s->loop->blocks, n);
        if (n == 0)
            return; /* continues when the window opens */
    }
    if (t->owes_drained && !t->broken)
        look_again(t);
    if (t->shut_asked && !t->shut_done && !t->connecting && s->queue.bytes == 0) {
        t->shut_done = true;
        end_shutdown(t->end);
    }
}

static void
tcp_stream_write(struct stream *s, const struct iovec *iov, int count)
{
    struct tcp_stream *t = tcp_of(s);

    GS_ASSERT(!t->shut_asked);
    if (t->broken)
        return;
    for (int i = 0; i < count; i++)
        gs_blocks_put(&s->queue, &s->loop->blocks, iov[i].iov_base, iov[i].iov_len);
    t->owes_drained = t->owes_drained || s->queue.bytes > STREAM_LOW_BYTES;
    if (!t->connecting && !gs_list_linked(&s->dirty))
        gs_list_push_back(&s->loop->dirty, &s->dirty);
}

static void
tcp_stream_shutdown(struct stream *s)
{
    struct tcp_stream *t = tcp_of(s);

    t->shut_asked = true;
    if (!gs_list_linked(&s->dirty))
        tcp_flush(s);
}

static void
tcp_stream_resume(struct stream *s)
{
    struct tcp_stream *t = tcp_of(s);

    if (t->eof || t->connecting || t->reads)
        return;
    t->reads = true;
    look_again(t);
}

/* ---- input ---- */

static void
input_ended(struct tcp_stream *t, enum stream_end how)
{
    GS_ASSERT(!t->eof);
    t->eof = true;
    t->broken = t->broken || how != STREAM_EOF;
    t->base.sink_ops->ended(t->base.sink, how);
}

static void
read_end(struct tcp_stream *t)
{
    if (t->end->fin_came && !t->end->reset_came)
        input_ended(t, t->broken ? STREAM_RESET : STREAM_EOF);
    else if (t->end->reset_came || t->broken || loop_is_killed(t->base.loop))
        input_ended(t, STREAM_RESET);
}

/* There is unread input, but the sink has no room for it. */
static void
read_end_early(struct tcp_stream *t)
{
    if (t->end->reset_came || t->broken || !t->end->fin_came) {
        read_end(t);
    } else if (!t->fin_early) {
        t->fin_early = true;
        t->base.sink_ops->ended(t->base.sink, STREAM_FIN);
    }
}

static void
read_some(struct tcp_stream *t)
{
    struct stream *s = &t->base;
    size_t room, len;

    if (t->end->unread == 0) {
        read_end(t);
        return;
    }
    if (machines.obeys_overrun && s->loop->blocks.overrun) { /* as in stream_uv.c */
        look_again(t);
        return;
    }
    room = s->sink_ops->room(s->sink);
    t->reads = room > 0;
    if (room == 0) {
        if (t->accepted || (t->resets && t->owes_drained && t->broken))
            read_end_early(t);
        return;
    }
    if (room > LOOP_SCRATCH_BYTES)
        room = LOOP_SCRATCH_BYTES;
    look_again(t); /* there may be more data */
    len = end_read(t->end, gs_loop_scratch(s->loop, 0, room), room);
    s->sink_ops->data(s->sink, gs_loop_received(s->loop, len));
}

/* ---- news ---- */

static void
do_free(struct tcp_stream *t)
{
    struct stream *s = &t->base;

    GS_ASSERT(!gs_list_linked(&s->dirty));
    loop_hold(s->loop, -1);
    gs_blocks_clear(&s->queue, &s->loop->blocks);
    s->sink_ops->closed(s->sink); /* the owner may free itself here, but not the stream */
    gs_free(t);
}

/* False: the stream has ended. */
static bool
finish_connect(struct tcp_stream *t)
{
    struct stream *s = &t->base;

    if (t->end->state == END_OPENING && !loop_is_killed(s->loop))
        return false;
    t->connecting = false;
    if (t->end->state != END_OPEN || is_lost(t)) {
        t->eof = t->broken = true;
        s->sink_ops->ended(s->sink, STREAM_REFUSED);
        return false;
    }
    t->reads = true;
    if (s->sink_ops->connected)
        s->sink_ops->connected(s->sink);
    return !s->closing;
}

static void
look(struct news *n)
{
    struct tcp_stream *t = GS_CONTAINER(n, struct tcp_stream, news);
    struct stream *s = &t->base;

    if (s->closing) {
        do_free(t);
        return;
    }
    if (t->connecting && !finish_connect(t))
        return;
    tcp_flush(s);
    if (t->owes_drained && s->queue.bytes <= STREAM_LOW_BYTES && !t->broken) {
        t->owes_drained = false;
        s->sink_ops->drained(s->sink);
    }
    if (s->closing)
        return;
    if (!t->eof && (t->reads || t->accepted || t->broken))
        read_some(t);
    if (t->eof && !s->closing && is_lost(t) && !t->broken)
        write_failed(t);
    if (t->owes_reset && !s->closing) {
        t->owes_reset = false;
        s->sink_ops->ended(s->sink, STREAM_RESET);
    }
}

static void
on_news(struct tcp_end *e)
{
    look_again(e->owner);
}

/* ---- ends ---- */

static void
close_end(struct tcp_stream *t, bool reset)
{
    GS_ASSERT(t->end);
    if (!t->end->closed)
        end_close(t->end, reset);
    t->end = NULL;
    look_again(t);
}

static void
tcp_stream_close(struct stream *s)
{
    close_end(tcp_of(s), false);
}

static void
tcp_stream_abort(struct stream *s)
{
    close_end(tcp_of(s), true);
}

static int
tcp_stream_detach(struct stream *s)
{
    struct tcp_stream *t = tcp_of(s);
    struct tcp_end *e = t->end;

    if (e->closed) { /* the process was killed, so it gets a dead connection */
        e = end_pair(loop_machine(s->loop));
        end_close(e->peer, true);
    }
    e->owner = NULL;
    e->news = NULL;
    t->end = NULL;
    look_again(t);
    return fd_of_end(e);
}

static bool
tcp_stream_stale(struct stream *s)
{
    struct tcp_stream *t = tcp_of(s);

    return t->broken || t->eof || t->end->unread > 0 || t->end->fin_came || is_lost(t);
}

static bool
tcp_stream_unread(const struct stream *s, uint64_t since)
{
    const struct tcp_end *e = tcp_of((struct stream *)(uintptr_t)s)->end;

    /* As in Linux, a reset that follows the FIN does not hide what the FIN has acknowledged. */
    return e->fin_came && e->acknowledged <= since;
}

uint64_t stream_sim_left_queries;

static bool
tcp_stream_left(const struct stream *s)
{
    const struct tcp_end *e = tcp_of((struct stream *)(uintptr_t)s)->end;

    stream_sim_left_queries++;
    return e->peer->closed && e->peer->machine == e->machine;
}

static bool
tcp_stream_here(const struct stream *s)
{
    const struct tcp_end *e = tcp_of((struct stream *)(uintptr_t)s)->end;

    return e->peer->machine == e->machine;
}

static struct gs_owner
tcp_stream_owner(const struct stream *s)
{
    const struct machine *m = tcp_of((struct stream *)(uintptr_t)s)->end->machine;

    return !m->hides_clients && tcp_stream_here(s)
               ? (struct gs_owner){ m->client_uid, m->client_cgroup }
               : GS_OWNER_NONE;
}

static struct gs_addr
tcp_stream_peer(struct stream *s)
{
    const struct tcp_end *e = tcp_of(s)->end;

    return e->address.family == 6 ? e->peer->machine->ipv6 : e->peer->machine->address;
}

static void
tcp_stream_keep_alive(struct stream *s, const struct keep_alive *k)
{
    (void)k;
    end_watch(tcp_of(s)->end);
}

static void
tcp_stream_on_exit(struct stream *s, enum stream_end how)
{
    tcp_of(s)->resets = how == STREAM_RESET;
}

uint64_t stream_sim_acks[2];

static void
tcp_ack(struct stream *s, enum stream_ack when)
{
    (void)s;
    stream_sim_acks[when]++;
}

static const struct stream_ops tcp_ops = {
    .ack = tcp_ack,
    .write = tcp_stream_write,
    .flush = tcp_flush,
    .shutdown = tcp_stream_shutdown,
    .resume = tcp_stream_resume,
    .close = tcp_stream_close,
    .detach = tcp_stream_detach,
    .abort = tcp_stream_abort,
    .stale = tcp_stream_stale,
    .unread = tcp_stream_unread,
    .left = tcp_stream_left,
    .here = tcp_stream_here,
    .keep_alive = tcp_stream_keep_alive,
    .on_exit = tcp_stream_on_exit,
    .peer = tcp_stream_peer,
    .owner = tcp_stream_owner,
};

static struct tcp_stream *
stream_new(struct gs_loop *loop, struct tcp_end *e, const struct stream_sink_ops *ops, void *sink)
{
    struct tcp_stream *t = gs_zalloc(sizeof(*t));

    t->base.ops = &tcp_ops;
    t->base.loop = loop;
    stream_attach(&t->base, ops, sink);
    gs_blocks_init(&t->base.queue);
    gs_list_init(&t->base.dirty);
    gs_list_init(&t->news.link);
    t->news.look = look;
    t->end = e;
    e->owner = t;
    e->news = on_news;
    loop_hold(loop, 1);
    return t;
}

struct stream *
stream_tcp_accept(struct gs_loop *loop, int fd, const struct stream_sink_ops *ops, void *sink)
{
    struct tcp_stream *t = stream_new(loop, fd_take(fd), ops, sink);

    t->accepted = t->reads = true;
    look_again(t); /* data may have arrived before */
    return &t->base;
}

/* A simulated server does accept it. */
struct stream *
stream_tcp_test(struct gs_loop *loop, const struct gs_addr *to, const struct stream_sink_ops *ops,
                void *sink)
{
    return stream_tcp_connect(loop, to, ops, sink);
}

struct stream *
stream_tcp_connect(struct gs_loop *loop, const struct gs_addr *to,
                   const struct stream_sink_ops *ops, void *sink)
{
    struct tcp_stream *t = stream_new(loop, end_connect(loop_machine(loop), to), ops, sink);

    t->connecting = true;
    if (loop_is_killed(loop))
        look_again(t);
    return &t->base;
}

struct stream *
stream_unix_connect(struct gs_loop *loop, const char *path, const struct stream_sink_ops *ops,
                    void *sink)
{
    struct gs_addr to = unix_address(loop_machine(loop), path);

    return stream_tcp_connect(loop, &to, ops, sink);
}

void
stream_tcp_watch_peer(struct stream *s)
{
    end_watch(tcp_of(s)->end);
}

struct stream_acks
stream_tcp_acks(struct stream *s)
{
    struct tcp_end *e = tcp_of(s)->end;

    end_take_acks(e);
    return (struct stream_acks){ .is_owed = e->acked < e->written,
                                 .quiet_ms = (machines.now_ns - e->acked_ns) / 1000000,
                                 .rtt_ms = (2 * machines.delay_ns + machines.jitter_ns) / 1000000 };
}

/* No effect: use machines_cut() instead. */
void
gs_blocked_set(const struct gs_addr *addresses, size_t count)
{
    (void)addresses;
    GS_ASSERT(count == 0);
}

size_t
stream_sim_unread(struct stream *s)
{
    return tcp_of(s)->end->unread;
}

void
stream_sim_window(struct stream *s, size_t bytes)
{
    tcp_of(s)->end->window = bytes;
}

bool
stream_sim_delays_reset(struct stream *s)
{
    return tcp_of(s)->resets;
}

/* Replaces the end of each stream of a killed process. */
static struct tcp_end gone = {
    .peer = &gone, .state = END_OPEN, .reset_came = true, .closed = true
};

void
stream_sim_kill(struct gs_loop *l)
{
    struct tcp_end *e;

    for (struct gs_list *n = machines.connections.next, *next; n != &machines.connections;
         n = next) {
        next = n->next; /* closing may free the connection */
        for (int side = 0; side < 2 && (e = end_at(n, side)); side++) {
            struct tcp_stream *t = e->owner;

            if (e->closed || !t || t->base.loop != l)
                continue;
            t->end = &gone;
            look_again(t);
            if (end_close(e, t->resets))
                break;
        }
    }
}
