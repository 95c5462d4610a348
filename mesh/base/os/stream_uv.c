/* stream_uv.c - implements streams on TCP and unix sockets. The loop reports that a socket is
 * ready, and this file reads and writes with direct system calls. There is one read per event, into
 * the loop's scratch buffer. The "sink" is the code that receives the stream's input and events.
 *
 * Reading: we poll for input while the sink has room. When the sink is full, we stop polling only
 * once more data arrives, so a pause without data costs no system call. After a FIN we poll for
 * UV_PRIORITIZED instead of input, because that still reports a reset.
 *
 * Writing: small writes are queued until the end of the event (loop->dirty). A large write, or one
 * that makes the queue large, is sent at once together with the queue. We poll for POLLOUT only
 * after a partial write.
 *
 * Ending: EOF is reported once. A failed read or write is reported as RESET, from the loop. */
#include <gossamer/base/netns.h>
#include <gossamer/base/stream.h>

#include <errno.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/blocked.h>
#include <gossamer/limits/io.h>

#include "mesh/base/os/loop_uv.h"
#include "mesh/base/os/peer.h"
#include "mesh/base/os/silence.h"
#include "mesh/base/os/socket_memory.h"

#define WRITE_PIECES 16
/* Two blocks with at most this many bytes are copied into one buffer, because that costs less than
 * passing two pieces to the kernel. */
#define JOINED_BYTES_MAX 2048

struct tcp {
    struct stream base;
    /* Reports a failure of the stream (STREAM_RESET or STREAM_REFUSED) later, from the event
     * loop. */
    struct gs_defer failed;
    struct gs_poll poll;
    struct socket_memory memory;
    struct silence *silence; /* detects a peer that stops acknowledging; NULL: not running */
    /* Counts the sends up to 2, because before_send() sets TCP_NODELAY before the second one. */
    uint8_t sends;
    bool connecting;
    bool keeps_alive;
    bool accepted;  /* accepted from a client: report its FIN even if there is unread input */
    bool fin_early; /* a FIN was reported (as STREAM_FIN) before all input was read */
    bool refused;   /* connect(2) itself failed */
    bool eof;       /* the end of input was reported */
    bool fin;       /* the input ended with the peer's FIN, not with an error */
    bool broken;    /* RESET will be or was reported */
    /* Polling has reported an error on the socket. The input that arrived before the error is still
     * read, until a read returns the error. */
    bool errored;
    bool shut_asked; /* send FIN after the queued output */
    bool shut_done;
    bool resets; /* closing the descriptor sends RST */
    /* The output queue has grown above STREAM_LOW_BYTES, so drained() must be called when it has
     * shrunk to that size again. */
    bool owes_drained;
};

static struct tcp *
tcp_of(const struct stream *s)
{
    return GS_CONTAINER((struct stream *)(uintptr_t)s, struct tcp, base);
}

/* Sets the events to poll for. If the kernel has no room to poll the socket, the stream fails as
 * after a reset. */
static void
poll_set(struct tcp *t, int events)
{
    GS_ASSERT(t->poll.fd >= 0);
    if (gs_poll_set(t->base.loop, &t->poll, events))
        return;
    t->broken = t->eof = true;
    gs_loop_defer(t->base.loop, &t->failed);
}

static void
watch_output(struct tcp *t)
{
    if (t->keeps_alive && !t->silence)
        silence_watch(&t->silence, &t->base, t->poll.fd);
}

/* Sets TCP_NODELAY before the second send. Nagle's algorithm cannot delay the first one, so a
 * connection that sends only once saves a system call. The option fails on unix sockets, which is
 * fine. */
static void
before_send(struct tcp *t)
{
    watch_output(t);
    if (t->sends < 2 && ++t->sends == 2)
        setsockopt(t->poll.fd, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
}

static void
poll_add(struct tcp *t, int events)
{
    poll_set(t, t->poll.events | events);
}

static void
poll_remove(struct tcp *t, int events)
{
    poll_set(t, t->poll.events & ~events);
}

static void
report_failed(struct gs_defer *d)
{
    struct tcp *t = GS_CONTAINER(d, struct tcp, failed);

    if (!t->base.closing)
        t->base.sink_ops->ended(t->base.sink, t->refused ? STREAM_REFUSED : STREAM_RESET);
}

/* Writing is impossible. Input is still read, because an upstream may have responded and closed
 * without reading the whole request. */
static void
write_failed(struct tcp *t)
{
    gs_blocks_clear(&t->base.queue, &t->base.loop->blocks);
    t->shut_done = true;
    poll_remove(t, UV_WRITABLE);
    if (t->broken)
        return;
    t->broken = true;
    if (t->eof) /* The input has ended already, so no further read will report the error. */
        gs_loop_defer(t->base.loop, &t->failed);
    else
        poll_add(t, UV_READABLE);
}

static void
finish_shutdown(struct tcp *t)
{
    if (!t->shut_asked || t->shut_done || t->base.queue.bytes > 0)
        return;
    t->shut_done = true;
    watch_output(t);
    shutdown(t->poll.fd, SHUT_WR);
    /* Stop polling for UV_PRIORITIZED, which we use only to detect a reset. Now that both
     * directions are closed, epoll would report the socket as ready forever. */
    if (t->poll.events & UV_PRIORITIZED)
        poll_remove(t, UV_PRIORITIZED);
}

static void
tcp_flush(struct stream *s)
{
    struct tcp *t = tcp_of(s);

    while (s->queue.bytes > 0 && !t->connecting) {
        struct iovec iov[WRITE_PIECES] GS_UNINITIALIZED;
        char joined[JOINED_BYTES_MAX] GS_UNINITIALIZED;
        struct msghdr m = { .msg_iov = iov };
        /* If a FIN follows, MSG_MORE lets the kernel send it in the same packet as the data. */
        int flags = MSG_NOSIGNAL | (t->shut_asked ? MSG_MORE : 0);
        ssize_t n;

        m.msg_iovlen = (size_t)gs_blocks_iov(&s->queue, iov, WRITE_PIECES);
        if (m.msg_iovlen == 2 && s->queue.bytes <= sizeof(joined)) {
            memcpy(mempcpy(joined, iov[0].iov_base, iov[0].iov_len), iov[1].iov_base,
                   iov[1].iov_len);
            iov[0] = (struct iovec){ joined, s->queue.bytes };
            m.msg_iovlen = 1;
        }
        before_send(t);
        /* For one piece we use send(), which saves the kernel two copies from user space compared
         * to sendmsg(). That is 2 % of the cost of a small request. */
        n = m.msg_iovlen == 1 ? send(t->poll.fd, iov[0].iov_base, iov[0].iov_len, flags)
                              : sendmsg(t->poll.fd, &m, flags);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0 && errno != EAGAIN) {
            write_failed(t);
            return;
        }
        GS_ASSERT(n < 0 || (size_t)n <= s->queue.bytes);
        if (n > 0) {
            s->sent += (uint64_t)n;
            gs_blocks_consume(&s->queue, &s->loop->blocks, (size_t)n);
            socket_memory_moved(s->loop, &t->memory, (size_t)n);
        }
        if (n < 0 || s->queue.bytes > 0) {
            t->owes_drained = t->owes_drained || s->queue.bytes > STREAM_LOW_BYTES;
            poll_add(t, UV_WRITABLE);
            return;
        }
    }
    /* The sink waits for `drained`. Poll for writability, so that on_writable() reports it from the
     * loop. */
    if (t->owes_drained && !t->broken)
        poll_add(t, UV_WRITABLE);
    finish_shutdown(t);
}

/* Send the queue and iov in one system call. Queues what the kernel does not accept. */
static void
write_now(struct tcp *t, const struct iovec *iov, int count, size_t total)
{
    struct stream *s = &t->base;
    struct iovec all[WRITE_PIECES + 4];
    struct msghdr m = { .msg_iov = all };
    int n = gs_blocks_iov(&s->queue, all, WRITE_PIECES);
    size_t before = s->queue.bytes;
    ssize_t sent;
    size_t skip;

    GS_ASSERT(n + count <= (int)GS_COUNT(all));
    for (int i = 0; i < count; i++)
        all[n + i] = iov[i];
    m.msg_iovlen = (size_t)(n + count);
    before_send(t);
    do {
        sent = sendmsg(t->poll.fd, &m, MSG_NOSIGNAL);
    } while (sent < 0 && errno == EINTR);
    if (sent < 0 && errno != EAGAIN) {
        write_failed(t);
        return;
    }
    sent = GS_MAX(sent, 0);
    s->sent += (uint64_t)sent;
    socket_memory_moved(s->loop, &t->memory, (size_t)sent);
    skip = (size_t)sent;
    gs_blocks_consume(&s->queue, &s->loop->blocks, skip < before ? skip : before);
    skip -= skip < before ? skip : before;
    GS_ASSERT(skip <= total);
    if (skip == total && s->queue.bytes == 0)
        return;
    for (int i = 0; i < count; i++) {
        size_t taken = skip < iov[i].iov_len ? skip : iov[i].iov_len;

        skip -= taken;
        gs_blocks_put(&s->queue, &s->loop->blocks, (const char *)iov[i].iov_base + taken,
                      iov[i].iov_len - taken);
    }
    t->owes_drained = t->owes_drained || s->queue.bytes > STREAM_LOW_BYTES;
    poll_add(t, UV_WRITABLE);
}

static void
tcp_write(struct stream *s, const struct iovec *iov, int count)
{
    struct tcp *t = tcp_of(s);
    size_t total = 0;

    GS_ASSERT(count <= 4);
    GS_ASSERT(!t->shut_asked);
    if (t->broken)
        return;
    for (int i = 0; i < count; i++)
        total += iov[i].iov_len;
    /* If the kernel's buffer is full, all writes are queued until POLLOUT. Otherwise small writes
     * are queued until the current event has been handled, and a large write is sent now, together
     * with the queue. */
    if (!(t->poll.events & UV_WRITABLE) && !t->connecting && total > STREAM_JOIN_BYTES &&
        s->queue.bytes <= WRITE_PIECES * (BLOCK_BYTES / 2)) {
        gs_list_remove(&s->dirty);
        write_now(t, iov, count, total);
        return;
    }
    for (int i = 0; i < count; i++)
        gs_blocks_put(&s->queue, &s->loop->blocks, iov[i].iov_base, iov[i].iov_len);
    t->owes_drained = t->owes_drained || s->queue.bytes > STREAM_LOW_BYTES;
    if (!(t->poll.events & UV_WRITABLE) && !t->connecting && !gs_list_linked(&s->dirty))
        gs_list_push_back(&s->loop->dirty, &s->dirty);
}

static void
tcp_shutdown(struct stream *s)
{
    struct tcp *t = tcp_of(s);

    t->shut_asked = true;
    if (!gs_list_linked(&s->dirty))
        finish_shutdown(t);
}

static void
tcp_resume(struct stream *s)
{
    struct tcp *t = tcp_of(s);

    if (!t->eof && !t->connecting)
        poll_set(t, (t->poll.events & ~(UV_DISCONNECT | UV_PRIORITIZED)) | UV_READABLE);
}

static void
on_poll_closed(struct gs_poll *p)
{
    struct tcp *t = GS_CONTAINER(p, struct tcp, poll);
    struct stream *s = &t->base;

    GS_ASSERT(t->poll.fd < 0);
    GS_ASSERT(!gs_list_linked(&s->dirty));
    gs_defer_cancel(&t->failed);
    gs_blocks_clear(&s->queue, &s->loop->blocks);
    s->sink_ops->closed(s->sink); /* last access: the owner may free itself */
    gs_free(t);
}

static void
stop_polling(struct tcp *t)
{
    GS_ASSERT(t->base.closing);
    GS_ASSERT(t->poll.fd >= 0);
    silence_stop(&t->silence);
    t->keeps_alive = false;
    gs_poll_close(t->base.loop, &t->poll);
    t->poll.fd = -1;
}

static int
tcp_detach(struct stream *s)
{
    struct tcp *t = tcp_of(s);

    stop_polling(t);
    socket_memory_forget(s->loop, &t->memory);
    return t->memory.fd;
}

static void
tcp_on_exit(struct stream *s, enum stream_end how)
{
    struct tcp *t = tcp_of(s);
    struct linger linger = { .l_onoff = how == STREAM_RESET, .l_linger = 0 };

    if (t->resets != linger.l_onoff)
        setsockopt(t->poll.fd, SOL_SOCKET, SO_LINGER, &linger, sizeof(linger));
    t->resets = linger.l_onoff;
}

static void
tcp_close(struct stream *s)
{
    tcp_on_exit(s, STREAM_EOF);
    stop_polling(tcp_of(s));
    socket_memory_close(s->loop, &tcp_of(s)->memory);
}

static void
tcp_abort(struct stream *s)
{
    struct tcp *t = tcp_of(s);
    bool delivers = t->resets && !t->broken && !s->failed;

    tcp_on_exit(s, STREAM_RESET);
    (void)tcp_detach(s);
    if (delivers)
        socket_memory_reset(s->loop, t->memory.fd, &s->queue);
    else
        close(t->memory.fd);
}

static size_t
tcp_rest(struct stream *s)
{
    char *scratch = gs_loop_scratch(s->loop, 0, LOOP_SCRATCH_BYTES);
    ssize_t n = recv(tcp_of(s)->poll.fd, scratch, LOOP_SCRATCH_BYTES, 0);

    return n > 0 ? (size_t)n : 0;
}

static bool
tcp_stale(struct stream *s)
{
    struct tcp *t = tcp_of(s);
    char c;
    ssize_t n;

    if (t->broken || t->eof)
        return true;
    n = recv(t->poll.fd, &c, 1, MSG_PEEK | MSG_DONTWAIT);
    return n >= 0 || errno != EAGAIN;
}

static bool
tcp_quiet(struct stream *s)
{
    return !tcp_of(s)->broken && gs_poll_was_quiet(s->loop, &tcp_of(s)->poll);
}

/* Implements stream_was_unread(). When the peer closes its socket, its FIN acknowledges all data
 * that its kernel has received so far. So data that is still unacknowledged after the FIN arrived
 * too late for the peer's application to read it. If the peer sent a reset instead, we cannot be
 * sure, because its last acknowledgement may have been lost. */
static bool
tcp_unread(const struct stream *s, uint64_t since)
{
    const struct tcp *t = tcp_of(s);
    int unacknowledged = 0;

    GS_ASSERT(s->sent > since);
    if (!t->fin || ioctl(t->poll.fd, SIOCOUTQ, &unacknowledged) != 0 || unacknowledged < 0)
        return false;
    return (uint64_t)unacknowledged >= s->sent - since;
}

static bool
tcp_left(const struct stream *s)
{
    return peer_has_closed(tcp_of(s)->poll.fd);
}

static bool
tcp_here(const struct stream *s)
{
    return peer_is_here(tcp_of(s)->poll.fd);
}

static struct gs_addr
tcp_peer(struct stream *s)
{
    return peer_address(tcp_of(s)->poll.fd);
}

static void
keep_alive(int fd, int idle_s, int every_s, int probes)
{
    int on = 1;

    /* Errors are ignored, because these options are only hints. The calls fail for a value of 0,
     * and on sockets other than TCP. */
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, sizeof(idle_s));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &every_s, sizeof(every_s));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof(probes));
}

static void
tcp_keep_alive(struct stream *s, const struct keep_alive *k)
{
    tcp_of(s)->keeps_alive = true;
    keep_alive(tcp_of(s)->poll.fd, (int)k->idle_s, (int)k->interval_s, (int)k->probes);
}

static struct gs_owner
tcp_owner(const struct stream *s)
{
    return peer_owner(tcp_of(s)->poll.fd);
}

static void
tcp_ack(struct stream *s, enum stream_ack when)
{
    int quick = when == STREAM_ACK_NOW;

    setsockopt(tcp_of(s)->poll.fd, IPPROTO_TCP, TCP_QUICKACK, &quick, sizeof(quick));
}

static size_t
tcp_held(const struct stream *s)
{
    return tcp_of(s)->memory.charged;
}

static void
tcp_set_rate(struct stream *s, uint64_t bytes_per_ms)
{
    socket_memory_set_rate(&tcp_of(s)->memory, bytes_per_ms);
}

static const struct stream_ops tcp_ops = {
    .write = tcp_write,
    .flush = tcp_flush,
    .shutdown = tcp_shutdown,
    .resume = tcp_resume,
    .close = tcp_close,
    .detach = tcp_detach,
    .abort = tcp_abort,
    .stale = tcp_stale,
    .quiet = tcp_quiet,
    .unread = tcp_unread,
    .left = tcp_left,
    .here = tcp_here,
    .keep_alive = tcp_keep_alive,
    .on_exit = tcp_on_exit,
    .owner = tcp_owner,
    .ack = tcp_ack,
    .set_rate = tcp_set_rate,
    .peer = tcp_peer,
    .held = tcp_held,
    .rest = tcp_rest,
};

static void
on_connected(struct tcp *t)
{
    int err = 0;
    socklen_t len = sizeof(err);

    GS_ASSERT(t->connecting);
    getsockopt(t->poll.fd, SOL_SOCKET, SO_ERROR, &err, &len);
    if (err != 0) {
        t->broken = true;
        t->base.no_route = err == EHOSTUNREACH;
        poll_set(t, 0);
        t->base.sink_ops->ended(t->base.sink, STREAM_REFUSED);
        return;
    }
    t->connecting = false;
    poll_set(t, UV_READABLE);
    if (t->base.sink_ops->connected)
        t->base.sink_ops->connected(t->base.sink);
    if (!t->base.closing && t->base.queue.bytes > 0)
        tcp_flush(&t->base);
}

static void
input_ended(struct tcp *t, enum stream_end how)
{
    GS_ASSERT(!t->eof); /* reported once */
    GS_ASSERT(!t->connecting);
    t->eof = true;
    t->broken = t->broken || how != STREAM_EOF;
    poll_remove(t, UV_READABLE | UV_DISCONNECT);
    if (t->broken)
        poll_set(t, 0);
    t->base.sink_ops->ended(t->base.sink, how);
    if (!t->base.closing && !t->broken && !t->shut_done)
        poll_add(t, UV_PRIORITIZED);
}

static void
on_fin(struct tcp *t)
{
    t->fin = true;
    input_ended(t, t->broken ? STREAM_RESET : STREAM_EOF);
}

/* Stops polling for input, because the socket is readable but the sink has no room. A FIN needs no
 * room, so it is still reported at once. That is how the proxy notices a client that disconnects
 * while it waits for its response. */
static void
pause_reading(struct tcp *t)
{
    int until = t->fin_early ? UV_PRIORITIZED : UV_DISCONNECT;
    char c;
    ssize_t n = recv(t->poll.fd, &c, 1, MSG_PEEK | MSG_DONTWAIT);
    /* Suppose that this socket is one end of a relay of plain bytes, and has failed with much
     * output queued. The client at the other end waits for room to write, and may never read. So
     * the reset must be reported now, and not after the unread input. */
    bool blocks_client = t->resets && t->owes_drained && (t->broken || t->errored);

    if (n > 0)
        socket_memory_watch(t->base.loop, &t->memory);
    if (n > 0 && ((t->accepted && t->broken) || blocks_client))
        input_ended(t, STREAM_RESET);
    else if (n > 0 && t->accepted && !(t->fin_early && t->shut_done))
        poll_set(t, (t->poll.events & ~UV_READABLE) | until);
    else if (n > 0)
        poll_remove(t, UV_READABLE);
    else if (n == 0)
        on_fin(t);
    else if (errno != EAGAIN && errno != EINTR)
        input_ended(t, STREAM_RESET);
}

static void
on_readable(struct tcp *t)
{
    struct stream *s = &t->base;
    size_t room = s->sink_ops->room(s->sink);
    ssize_t n;

    if (room == 0) {
        pause_reading(t);
        return;
    }
    if (s->loop->blocks.overrun)
        return; /* over the memory limit: the next poll reports the input again */
    room = GS_MIN(room, LOOP_SCRATCH_BYTES);
    do {
        n = recv(t->poll.fd, gs_loop_scratch(s->loop, 0, room), room, 0);
    } while (n < 0 && errno == EINTR);
    if (n > 0) {
        GS_ASSERT((size_t)n <= room);
        /* If a small read has returned less than we asked for, the kernel's receive buffer is
         * empty. Its memory then need not be measured. */
        if ((size_t)n == room || n > OVERLOAD_SMALL_BYTES)
            socket_memory_received(s->loop, &t->memory, (size_t)n);
        s->sink_ops->data(s->sink, gs_loop_received(s->loop, (size_t)n));
        return;
    }
    if (n < 0 && errno == EAGAIN)
        return;
    if (n == 0)
        on_fin(t);
    else
        input_ended(t, STREAM_RESET);
}

static void
on_writable(struct tcp *t)
{
    struct stream *s = &t->base;

    tcp_flush(s);
    if (t->broken)
        return;
    if (s->queue.bytes == 0)
        poll_remove(t, UV_WRITABLE);
    if (t->owes_drained && s->queue.bytes <= STREAM_LOW_BYTES) {
        t->owes_drained = false;
        s->sink_ops->drained(s->sink);
    }
}

/* Handles a FIN or an error that arrives while the socket is not polled for input. */
static void
on_unpolled(struct tcp *t, int status, int events)
{
    if (status == 0 && (events & UV_DISCONNECT)) {
        GS_ASSERT(!t->fin_early);
        t->fin_early = true;
        poll_set(t, (t->poll.events & ~UV_DISCONNECT) | (t->shut_done ? 0 : UV_PRIORITIZED));
        t->base.sink_ops->ended(t->base.sink, STREAM_FIN);
        return;
    }
    poll_set(t, 0);
    if (t->eof)
        write_failed(t);
    else
        input_ended(t, STREAM_RESET);
}

/* Returns true if input that arrived before the client reset its connection should still be read.
 * That matters only for a stream that the proxy relays as plain bytes. We recognize those streams
 * by the flag `resets`, which means that closing the descriptor sends RST. */
static bool
reads_until_error(const struct tcp *t)
{
    return t->resets && !t->eof && t->base.sink_ops->room(t->base.sink) > 0;
}

static void
handle_events(struct tcp *t, int status, int events)
{
    if (t->base.closing)
        return;
    if (t->connecting) {
        on_connected(t);
        return;
    }
    if ((t->accepted || t->eof) && !(t->poll.events & UV_READABLE) &&
        (status < 0 ? !reads_until_error(t) : (events & (UV_DISCONNECT | UV_PRIORITIZED)))) {
        on_unpolled(t, status, events);
        return;
    }
    if (status < 0) {
        /* POLLERR: polling has stopped. Data that arrived before the error is read first, so
         * continue polling until a read returns the error. */
        t->errored = true;
        poll_set(t, UV_READABLE);
        events = UV_READABLE;
    }
    if (events & UV_WRITABLE)
        on_writable(t);
    if ((events & UV_READABLE) && !t->base.closing && !t->eof)
        on_readable(t);
}

static void
on_poll(struct gs_poll *p, int status, int events)
{
    struct tcp *t = GS_CONTAINER(p, struct tcp, poll);
    struct gs_loop *l = t->base.loop; /* t may be freed by its events */

    gs_loop_clock(l);
    handle_events(t, status, events);
    gs_loop_flush(l);
}

static struct tcp *
tcp_new(struct gs_loop *loop, int fd, const struct stream_sink_ops *ops, void *sink)
{
    struct tcp *t = gs_zalloc(sizeof(*t));

    t->base.ops = &tcp_ops;
    t->base.loop = loop;
    t->base.sink_ops = ops;
    t->base.sink = sink;
    gs_blocks_init(&t->base.queue);
    gs_list_init(&t->base.dirty);
    gs_defer_init(&t->failed, report_failed);
    socket_memory_init(&t->memory, fd);
    t->poll = (struct gs_poll){ .ready = on_poll, .closed = on_poll_closed, .fd = fd };
    return t;
}

struct stream *
stream_tcp_accept(struct gs_loop *loop, int fd, const struct stream_sink_ops *ops, void *sink)
{
    struct tcp *t = tcp_new(loop, fd, ops, sink);

    t->accepted = true;
    poll_set(t, UV_READABLE);
    return &t->base;
}

/* Report the result from the loop, even if the connect fails at once. */
static void
refuse_later(struct tcp *t)
{
    t->refused = t->broken = t->eof = true;
    gs_loop_defer(t->base.loop, &t->failed);
}

/* Returns a source address that belongs to no host (RFC 7600, RFC 6666). It stands in for a caller
 * whose address is IPv4 while the pod's is IPv6, or the other way round. Without it, the kernel
 * would choose the pod's own address, which the application may trust. */
static struct gs_addr
dummy_address(uint8_t family)
{
    return family == 4 ? (struct gs_addr){ 4, 0, { 192, 0, 0, 8 } }
                       : (struct gs_addr){ 6, 0, { 1, [15] = 1 } };
}

/* Creates a socket in the network namespace of a pod, and returns it, or -1. If path->source has
 * the address of a client, the socket is bound to that address. With IP_BIND_ADDRESS_NO_PORT, the
 * kernel chooses the port only in connect(), when it has the destination too. */
static int
socket_in_pod(const struct gs_netns_path *path, uint8_t family)
{
    int fd = gs_netns_socket(path->netns, family, path->use), one = 1;
    struct gs_addr source = path->source;
    struct sockaddr_storage sa;
    socklen_t len;

    if (fd >= 0 && path->device != 0 &&
        setsockopt(fd, SOL_SOCKET, SO_BINDTOIFINDEX, &path->device, sizeof(path->device)) != 0) {
        close(fd);
        return -1;
    }
    if (fd < 0 || source.family == 0 || gs_addr_is_loopback(&source))
        return fd;
    if (source.family != family && path->use != GS_NETNS_INBOUND)
        return fd;
    if (source.family != family)
        source = dummy_address(family);
    source.port = 0;
    len = gs_addr_to_sockaddr(&source, &sa);
    setsockopt(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &one, sizeof(one));
    if (bind(fd, (struct sockaddr *)&sa, len) == 0)
        return fd;
    close(fd);
    return -1;
}

static int
socket_for(const struct gs_addr *to)
{
    return socket(to->family == 4 ? AF_INET : AF_INET6, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC,
                  0);
}

/* Has a socket failed because its pod, or the pod's device or address, does not exist? That is
 * usual for a moment after a pod has ended. Any other cause is a lack of resources. */
static bool
lacks_path(int error)
{
    return error == ENOENT || error == ENODEV || error == EADDRNOTAVAIL;
}

/* Returns a stream whose connect is refused. Its socket is never connected. */
static struct stream *
refused_stream(struct gs_loop *loop, const struct stream_sink_ops *ops, void *sink)
{
    int fd = socket_for(&(struct gs_addr){ .family = 4 });
    struct tcp *t = fd >= 0 ? tcp_new(loop, fd, ops, sink) : NULL;

    if (!t)
        return NULL;
    refuse_later(t);
    return &t->base;
}

/* If fd is -1, errno has the cause. */
static struct stream *
connect_socket(struct gs_loop *loop, int fd, const struct gs_addr *to,
               const struct stream_sink_ops *ops, void *sink)
{
    struct sockaddr_storage sa;
    socklen_t len = gs_addr_to_sockaddr(to, &sa);
    struct tcp *t;

    if (fd < 0)
        return lacks_path(errno) ? refused_stream(loop, ops, sink) : NULL;
    t = tcp_new(loop, fd, ops, sink);
    socket_memory_on_connect(loop, &t->memory);
    if (gs_addr_is_loopback(to))
        socket_memory_on_loopback(fd);
    t->connecting = !gs_blocked(to) &&
                    (connect(t->poll.fd, (struct sockaddr *)&sa, len) == 0 || errno == EINPROGRESS);
    if (t->connecting)
        poll_set(t, UV_WRITABLE);
    else
        refuse_later(t);
    return &t->base;
}

struct stream *
stream_tcp_connect(struct gs_loop *loop, const struct gs_addr *to,
                   const struct stream_sink_ops *ops, void *sink)
{
    return connect_socket(loop, socket_for(to), to, ops, sink);
}

struct stream *
stream_tcp_connect_by(struct gs_loop *loop, const struct gs_netns_path *path,
                      const struct gs_addr *to, const struct stream_sink_ops *ops, void *sink)
{
    int fd = path->netns != 0 ? socket_in_pod(path, to->family) : socket_for(to);

    return connect_socket(loop, fd, to, ops, sink);
}

/* Tests a port without the server's application noticing. With TCP_QUICKACK off, Linux holds back
 * the last packet of the handshake for 200 ms. If the sink aborts the stream within that time, the
 * server's accept() never returns this connection. */
struct stream *
stream_tcp_test(struct gs_loop *loop, const struct gs_addr *to, const struct stream_sink_ops *ops,
                void *sink)
{
    int fd = socket_for(to);

    if (fd >= 0)
        setsockopt(fd, IPPROTO_TCP, TCP_QUICKACK, &(int){ 0 }, sizeof(int));
    return connect_socket(loop, fd, to, ops, sink);
}

struct stream *
stream_unix_connect(struct gs_loop *loop, const char *path, const struct stream_sink_ops *ops,
                    void *sink)
{
    int fd = gs_connect_unix(path);

    return fd < 0 ? NULL : stream_tcp_accept(loop, fd, ops, sink);
}

void
stream_tcp_watch_peer(struct stream *s)
{
    int fd = tcp_of(s)->poll.fd;

    tcp_of(s)->memory.is_always_read = true;
    keep_alive(fd, STREAM_DEAD_MS / 2000, STREAM_DEAD_MS / 8000, 4);
    setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &(int){ STREAM_DEAD_MS }, sizeof(int));
}

struct stream_acks
stream_tcp_acks(struct stream *s)
{
    struct tcp_info i = { 0 };

    (void)getsockopt(tcp_of(s)->poll.fd, IPPROTO_TCP, TCP_INFO, &i, &(socklen_t){ sizeof(i) });
    return (struct stream_acks){ silence_owes_ack(&i), i.tcpi_last_ack_recv, i.tcpi_rtt / 1000 };
}
