/* frames_uv.c - carries the core's streams over TCP, on polled descriptors. A stream is a sequence
 * of frames {length u32 big endian, encrypted packet}. It passes frames while it is OPEN. When the
 * core closes it, it sends what is left (FLUSHING), and then discards input until the peer closes
 * too (LINGERING).
 *
 *     CONNECTING ──connected──▶ OPEN ──closed by core──▶ FLUSHING ──sent──▶ LINGERING ─▶ CLOSED
 *         │ refused, timeout     ▲ │ EOF, error,            │ error            │ EOF or LINGER_MS
 *         └──▶ CLOSED   accepted ┘ └──▶ CLOSED              └──▶ CLOSED        └──▶ CLOSED
 *
 * Anyone who can reach the port can open a stream. So until its first complete frame, a stream
 * costs a descriptor and little memory: the buffer grows with the bytes received, not with the
 * announced length. A stream that sends no frame is closed after SILENT_MS. The core limits the
 * number of streams, and decides which ones to keep (streams.c). FLUSHING and LINGERING avoid a TCP
 * reset: closing a socket with unread input would send one, and the peer could lose the last
 * frame. */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/blocked.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/fsm.h>
#include <gossamer/base/list.h>
#include <gossamer/base/listener.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/io.h>

#include "gossip/loop/gossip_uv.h"

enum {
    HEADER_BYTES = 4,
    READ_BYTES = 64 * 1024,
    CONNECT_MS = 2000,
    /* An accepted stream is closed if no complete frame arrives within this time. */
    SILENT_MS = 5000,
    /* When the core closes a stream, its socket normally stays open until the output is sent. If
     * more than this many accepted sockets are open, an accepted socket is closed at once
     * instead. */
    ACCEPTED_MAX = 2 * SYNC_ACCEPTED_MAX,
};

enum frame_state { CONNECTING, OPEN, FLUSHING, LINGERING, CLOSED, STATES };

static const char *const state_names[] = {
    "CONNECTING", "OPEN", "FLUSHING", "LINGERING", "CLOSED",
};
static const uint32_t state_moves[] = {
    [CONNECTING] = GS_FSM_BIT(OPEN) | GS_FSM_BIT(CLOSED),
    [OPEN] = GS_FSM_BIT(FLUSHING) | GS_FSM_BIT(CLOSED),
    [FLUSHING] = GS_FSM_BIT(LINGERING) | GS_FSM_BIT(CLOSED),
    [LINGERING] = GS_FSM_BIT(CLOSED),
    [CLOSED] = 0,
};
static const struct gs_fsm_def stream_def = { "gossip stream", state_names, state_moves, STATES };

struct frames {
    struct gossip_io *io;
    struct gs_listener *listener;
    struct gs_list streams; /* oldest first */
    unsigned accepted;
};

struct frame_stream {
    struct gs_list link;
    struct frames *frames;
    struct gossip_io *io; /* same as frames->io, but still valid when frames is freed */
    struct gs_fsm fsm;
    struct gs_timer timer; /* the timeout of the current state */
    uv_poll_t poll;
    int armed; /* libuv events being polled */
    int fd;
    uint32_t number;   /* the core's stream number */
    bool accepted;     /* false: opened by this node */
    bool heard;        /* a complete frame was received */
    struct gs_addr to; /* the peer's address; set only if this node opened the stream */
    struct gs_buf in;  /* frame header and body received so far */
    char *out;         /* frame being sent; NULL: none */
    size_t out_len, out_at;
    size_t discarded; /* bytes received after the core closed the stream */
};

/* ---- polling and closing ---- */

static void on_poll(uv_poll_t *p, int status, int events);

static void
poll_set(struct frame_stream *s, int events)
{
    if (s->armed == events)
        return;
    s->armed = events;
    if (events)
        uv_poll_start(&s->poll, events, on_poll);
    else
        uv_poll_stop(&s->poll);
}

static void
on_poll_closed(uv_handle_t *h)
{
    struct frame_stream *s = h->data;
    struct gossip_io *io = s->io;

    gs_free(s);
    gossip_io_handle_closed(io);
}

static void
stream_close(struct frame_stream *s)
{
    struct frames *f = s->frames;

    gs_fsm_move(&s->fsm, CLOSED);
    if (s->accepted) {
        GS_ASSERT(f->accepted > 0);
        f->accepted--;
    }
    gs_list_remove(&s->link);
    gs_loop_disarm(f->io->loop, &s->timer);
    gs_buf_fini(&s->in);
    gs_free(s->out);
    s->out = NULL;
    uv_poll_stop(&s->poll);
    uv_close((uv_handle_t *)&s->poll, on_poll_closed);
    close(s->fd);
    s->fd = -1;
}

/* Closes a stream that has ended, and reports that to the core unless the core has already closed
 * it. */
static void
stream_ended(struct frame_stream *s, bool refused)
{
    struct gossip_io *io = s->io;
    bool notify = gs_fsm_is(&s->fsm, CONNECTING) || gs_fsm_is(&s->fsm, OPEN);
    uint32_t number = s->number;

    stream_close(s);
    if (!notify)
        return;
    gossip_stream_closed(io->core, io->loop->now_ms, number, refused);
    gossip_io_request_turn(io);
}

static void
on_timer(struct gs_timer *t)
{
    stream_ended(GS_CONTAINER(t, struct frame_stream, timer), false);
}

/* ---- writing ---- */

static void
finish_output(struct frame_stream *s)
{
    struct gossip_io *io = s->io;

    gs_free(s->out);
    s->out = NULL;
    if (gs_fsm_is(&s->fsm, OPEN)) {
        poll_set(s, s->armed & ~UV_WRITABLE);
        gossip_stream_sent(io->core, io->loop->now_ms, s->number);
        gossip_io_request_turn(io);
        return;
    }
    gs_fsm_move(&s->fsm, LINGERING);
    shutdown(s->fd, SHUT_WR);
    poll_set(s, UV_READABLE);
}

static void
on_writable(struct frame_stream *s)
{
    while (s->out_at < s->out_len) {
        ssize_t n = send(s->fd, s->out + s->out_at, s->out_len - s->out_at, MSG_NOSIGNAL);

        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0 && errno == EAGAIN)
            return;
        if (n < 0) {
            /* Read what the peer sent before it closed. The read then reports the end. */
            poll_set(s, UV_READABLE);
            return;
        }
        s->out_at += (size_t)n;
    }
    finish_output(s);
}

/* ---- reading ---- */

static uint32_t
frame_length(const struct gs_buf *in)
{
    uint32_t length;

    GS_ASSERT(in->len >= HEADER_BYTES);
    memcpy(&length, in->ptr, sizeof(length));
    return ntohl(length);
}

/* Passes the complete frame in s->in to the core. */
static void
deliver(struct frame_stream *s)
{
    struct gossip_io *io = s->io;
    struct gs_slice packet = gs_slice_from(gs_buf_slice(&s->in), HEADER_BYTES);

    if (s->accepted && !s->heard)
        gs_loop_disarm(io->loop, &s->timer); /* from now on the core handles timeouts */
    s->heard = true;
    gossip_stream_frame(io->core, io->loop->now_ms, gossip_io_wall_ms(), s->number, packet);
    gossip_io_request_turn(io);
    /* Free the buffer, because most streams carry few frames, and some frames are large. */
    gs_buf_fini(&s->in);
    gs_buf_init(&s->in, HEADER_BYTES);
}

/* Move bytes from *bytes to the buffer until it holds `want`. Returns false if more are needed. */
static bool
buffer_bytes(struct frame_stream *s, size_t want, struct gs_slice *bytes)
{
    size_t n = want - s->in.len;

    GS_ASSERT(s->in.len <= want);
    n = GS_MIN(n, bytes->len);
    s->in.max = GS_MAX(s->in.max, want);
    /* The buffer grows only with the bytes received, not at once to the announced length. */
    GS_ASSERT(gs_buf_put(&s->in, bytes->ptr, n) == GS_E_OK);
    *bytes = gs_slice_from(*bytes, n);
    return s->in.len == want;
}

static void
on_bytes(struct frame_stream *s, struct gs_slice bytes)
{
    while (bytes.len > 0) {
        uint32_t length;

        if (s->in.len < HEADER_BYTES && !buffer_bytes(s, HEADER_BYTES, &bytes))
            return;
        length = frame_length(&s->in);
        if (length == 0 || length > gossip_stream_frame_max(s->io->core, s->number)) {
            gossip_io_count(&s->io->n.frames_refused);
            stream_ended(s, false);
            return;
        }
        if (buffer_bytes(s, HEADER_BYTES + (size_t)length, &bytes))
            deliver(s);
    }
}

static void
discard(struct frame_stream *s, size_t bytes)
{
    s->discarded += bytes;
    if (s->discarded > LINGER_BYTES)
        stream_close(s);
}

static void
on_readable(struct frame_stream *s)
{
    char *scratch = gs_loop_scratch(s->io->loop, 0, READ_BYTES);
    ssize_t n;

    do {
        n = recv(s->fd, scratch, READ_BYTES, 0);
    } while (n < 0 && errno == EINTR);
    if (n < 0 && errno == EAGAIN)
        return;
    if (n <= 0)
        stream_ended(s, false);
    else if (gs_fsm_is(&s->fsm, OPEN))
        on_bytes(s, gs_loop_received(s->io->loop, (size_t)n));
    else
        discard(s, (size_t)n);
}

/* ---- opening ---- */

static void
on_connected(struct frame_stream *s)
{
    struct gossip_io *io = s->io;
    int err = 0;
    socklen_t len = sizeof(err);

    (void)getsockopt(s->fd, SOL_SOCKET, SO_ERROR, &err, &len);
    if (err != 0) {
        stream_ended(s, err == ECONNREFUSED);
        return;
    }
    gs_fsm_move(&s->fsm, OPEN);
    gs_loop_disarm(io->loop, &s->timer);
    poll_set(s, UV_READABLE);
    gossip_stream_opened(io->core, io->loop->now_ms, s->number);
    gossip_io_request_turn(io);
}

static void
on_poll(uv_poll_t *p, int status, int events)
{
    struct frame_stream *s = p->data;

    gs_loop_clock(s->io->loop);
    if (gs_fsm_is(&s->fsm, CONNECTING)) {
        on_connected(s);
        return;
    }
    if (status < 0) { /* libuv has stopped polling; read what arrived before the error */
        s->armed = 0;
        poll_set(s, UV_READABLE);
        events = UV_READABLE;
    }
    if ((events & UV_WRITABLE) && s->out)
        on_writable(s);
    if ((events & UV_READABLE) && !gs_fsm_is(&s->fsm, CLOSED))
        on_readable(s);
}

static struct frame_stream *
stream_new(struct frames *f, int fd, enum frame_state state)
{
    struct frame_stream *s = gs_zalloc(sizeof(*s));
    int one = 1;

    if (uv_poll_init(gs_loop_uv(f->io->loop), &s->poll, fd) != 0) {
        gs_free(s);
        return NULL;
    }
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    s->poll.data = s;
    s->frames = f;
    s->io = f->io;
    s->fd = fd;
    gs_fsm_init(&s->fsm, &stream_def, state);
    gs_timer_init(&s->timer, on_timer);
    gs_buf_init(&s->in, HEADER_BYTES);
    gs_list_push_back(&f->streams, &s->link);
    f->io->handles++;
    return s;
}

/* Connect from the address that this node listens on, unless that is a wildcard. */
static int
connect_from(const struct gs_addr *bound, const struct gs_addr *to, bool *refused)
{
    static const uint8_t any[sizeof(bound->ip)];
    struct gs_addr from = *bound;
    struct sockaddr_storage sa;
    socklen_t len = gs_addr_to_sockaddr(to, &sa);
    int fd = socket(sa.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    if (fd < 0)
        return -1;
    if (from.family == to->family && memcmp(from.ip, any, sizeof(any)) != 0) {
        struct sockaddr_storage own;
        socklen_t own_len;
        int one = 1;

        (void)setsockopt(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &one, sizeof(one));
        from.port = 0;
        own_len = gs_addr_to_sockaddr(&from, &own);
        /* If this fails, the kernel chooses an address. */
        (void)bind(fd, (struct sockaddr *)&own, own_len);
    }
    if (connect(fd, (struct sockaddr *)&sa, len) == 0 || errno == EINPROGRESS)
        return fd;
    *refused = errno == ECONNREFUSED;
    close(fd);
    return -1;
}

void
frames_open(struct frames *f, uint32_t stream, const struct gs_addr *to)
{
    struct gossip_io *io = f->io;
    bool refused = false;
    int fd = gs_blocked(to) ? -1 : connect_from(&io->bound, to, &refused);
    struct frame_stream *s = fd >= 0 ? stream_new(f, fd, CONNECTING) : NULL;

    GS_ASSERT(stream != 0);
    if (!s) {
        if (fd >= 0)
            close(fd);
        gossip_stream_closed(io->core, io->loop->now_ms, stream, refused);
        gossip_io_request_turn(io);
        return;
    }
    s->number = stream;
    s->to = *to;
    poll_set(s, UV_WRITABLE);
    gs_loop_arm(io->loop, &s->timer, CONNECT_MS);
}

/* ---- accepting ---- */

static void
on_accepted(void *arg, int fd)
{
    struct frames *f = arg;
    struct frame_stream *s;
    struct sockaddr_storage sa = { 0 };
    socklen_t len = sizeof(sa);
    struct gs_addr from;
    uint32_t number;

    if (getpeername(fd, (struct sockaddr *)&sa, &len) != 0 ||
        gs_addr_from_sockaddr(&from, (struct sockaddr *)&sa) != GS_E_OK) {
        close(fd); /* the peer has already disconnected */
        return;
    }
    number = gossip_stream_accept(f->io->core, f->io->loop->now_ms, &from);
    gossip_io_request_turn(f->io);
    if (number == 0) {
        gossip_io_count(&f->io->n.streams_refused);
        close(fd);
        return;
    }
    s = stream_new(f, fd, OPEN);
    if (!s) {
        close(fd);
        gossip_stream_closed(f->io->core, f->io->loop->now_ms, number, false);
        return;
    }
    s->number = number;
    s->accepted = true;
    f->accepted++;
    poll_set(s, UV_READABLE);
    gs_loop_arm(f->io->loop, &s->timer, SILENT_MS);
}

/* ---- requests of the core ---- */

/* Finds an open or connecting stream by the core's number. Returns NULL if it has ended, which the
 * core may not have processed yet. */
static struct frame_stream *
find(struct frames *f, uint32_t number)
{
    GS_LIST_EACH_ENTRY(struct frame_stream, s, &f->streams, link) {
        if (s->number == number && (gs_fsm_is(&s->fsm, OPEN) || gs_fsm_is(&s->fsm, CONNECTING)))
            return s;
    }
    return NULL;
}

void
frames_send(struct frames *f, uint32_t stream, struct gs_slice bytes)
{
    struct frame_stream *s = find(f, stream);
    uint32_t length = htonl((uint32_t)bytes.len);

    GS_ASSERT(bytes.len > 0);
    GS_ASSERT(bytes.len <= FRAME_BYTES_MAX);
    if (!s)
        return;
    GS_ASSERT(gs_fsm_is(&s->fsm, OPEN));
    GS_ASSERT(!s->out); /* one frame at a time */
    s->out_len = HEADER_BYTES + bytes.len;
    s->out_at = 0;
    s->out = gs_alloc(s->out_len);
    memcpy(s->out, &length, HEADER_BYTES);
    memcpy(s->out + HEADER_BYTES, bytes.ptr, bytes.len);
    /* The frame is written when the event loop finds the socket writable, not here, so that a large
     * exchange does not block other work. */
    poll_set(s, s->armed | UV_WRITABLE);
}

void
frames_end(struct frames *f, uint32_t stream)
{
    struct frame_stream *s = find(f, stream);

    if (!s)
        return;
    if (gs_fsm_is(&s->fsm, CONNECTING) || (s->accepted && f->accepted > ACCEPTED_MAX)) {
        stream_close(s);
        return;
    }
    gs_fsm_move(&s->fsm, FLUSHING);
    gs_buf_fini(&s->in);
    gs_loop_arm(f->io->loop, &s->timer, LINGER_MS);
    if (!s->out)
        finish_output(s);
}

/* ---- lifecycle ---- */

struct frames *
frames_new(struct gossip_io *io, int listen_fd)
{
    struct frames *f = gs_zalloc(sizeof(*f));
    struct gs_listener_events events = { .accepted = on_accepted, .arg = f };

    f->io = io;
    gs_list_init(&f->streams);
    f->listener = gs_listener_new(io->loop, listen_fd, &events);
    return f;
}

void
frames_close(struct frames *f)
{
    struct gs_list *n = f->streams.next;

    gs_listener_close(f->listener); /* on_accepted() is not called after this */
    while (n != &f->streams) {
        struct frame_stream *s = GS_LIST_ENTRY(n, struct frame_stream, link);

        n = n->next;
        stream_close(s);
    }
    gs_free(f);
}
