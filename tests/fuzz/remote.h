/* remote.h - a client or server on a simulated machine (../sim/path/machine.h) that sends whatever
 * bytes a fuzz target gives it, and keeps what it receives. */
#pragma once

#include <gossamer/base/listener.h>
#include <gossamer/base/stream.h>

#include "tests/sim/path/machine.h"

struct remote {
    struct gs_loop *loop;
    struct stream *stream; /* NULL: it is not connected */
    struct gs_buf received;
    struct gs_listener *listener; /* of a server */
    unsigned connections;         /* that the server has accepted */
};

static inline void
remote_run(uint64_t ms)
{
    uint64_t until_ns = machines.now_ns + ms * 1000000;

    while (queue_next_ns(&machines.queue) <= until_ns)
        (void)machines_step();
    machines.now_ns = until_ns;
}

static inline void
remote_on_data(void *sink, struct gs_slice bytes)
{
    (void)gs_buf_put_slice(&((struct remote *)sink)->received, bytes);
}

static inline void
remote_on_ended(void *sink, enum stream_end how)
{
    if (how != STREAM_FIN) /* otherwise there is still input to read */
        stream_close(((struct remote *)sink)->stream);
}

static inline void
remote_on_closed(void *sink)
{
    ((struct remote *)sink)->stream = NULL;
}

static const struct stream_sink_ops remote_ops = { stream_sink_any_bytes, remote_on_data,
                                                   remote_on_ended,       stream_sink_ignore,
                                                   stream_sink_ignore,    remote_on_closed };

/* A server has one connection at a time, and closes any other. */
static inline void
remote_on_accepted(void *arg, int fd)
{
    struct remote *r = arg;

    if (r->stream) {
        gs_fd_close(fd);
        return;
    }
    r->connections++;
    r->stream = stream_tcp_accept(r->loop, fd, &remote_ops, r);
}

static inline void
remote_listen(struct remote *r, struct gs_loop *loop, struct gs_addr address)
{
    *r = (struct remote){ loop, .received.max = 4 << 20 };
    r->listener = gs_listener_new(loop, gs_listen_tcp(&address, false, NULL),
                                  &(struct gs_listener_events){ remote_on_accepted, NULL, r, 0 });
}

static inline void
remote_connect(struct remote *r, struct gs_loop *loop, struct gs_addr to)
{
    *r = (struct remote){ loop, .received.max = 4 << 20 };
    loop_touch(loop);
    r->stream = stream_tcp_connect(loop, &to, &remote_ops, r);
    remote_run(2);
}

/* Does nothing without a connection. Lets time pass until the other side has reacted. */
static inline void
remote_send(struct remote *r, struct gs_slice bytes)
{
    loop_touch(r->loop);
    if (r->stream)
        stream_write_slice(r->stream, bytes);
    remote_run(2);
}

static inline void
remote_hang_up(struct remote *r, bool resets)
{
    loop_touch(r->loop);
    if (r->stream)
        (resets ? stream_abort : stream_close)(r->stream);
    remote_run(2);
}

static inline void
remote_fini(struct remote *r)
{
    if (r->listener)
        gs_listener_close(r->listener);
    remote_hang_up(r, true);
    GS_ASSERT(!r->stream);
    gs_buf_fini(&r->received);
}
