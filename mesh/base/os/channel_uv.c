/* channel_uv.c - sends messages and file descriptors to another process, over a unix socket. A
 * message is a header followed by its bytes. The kernel passes a descriptor along with the first
 * byte (SCM_RIGHTS in unix(7)). So no read or write crosses the end of a message, which keeps each
 * descriptor with its message. */
#include <gossamer/base/channel.h>

#include <errno.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/descriptor.h>

#include "mesh/base/os/loop_uv.h"

#define READS_PER_TURN 256

struct frame {
    struct gs_list link;
    size_t done, len;
    int fd;
    char bytes[]; /* a struct gs_message_header, and then the message */
};

struct gs_channel {
    uv_poll_t poll;
    struct gs_loop *loop;
    struct gs_channel_events events;
    int fd; /* -1: closed */
    struct ucred peer;
    int pidfd; /* refers to the peer's process; -1: not available */
    struct gs_list output;
    size_t output_bytes;
    struct frame *input;
    gs_err end; /* the error that events.ended() will get */
};

static struct frame *
frame_new(size_t len, int fd)
{
    struct frame *f = gs_alloc(sizeof(*f) + len);

    *f = (struct frame){ .len = len, .fd = fd };
    gs_list_init(&f->link);
    return f;
}

static void
frame_close_fd(struct frame *f)
{
    if (f->fd >= 0)
        close(f->fd);
    f->fd = -1;
}

static void
frame_free(struct frame *f)
{
    gs_list_remove(&f->link);
    frame_close_fd(f);
    explicit_bzero(f->bytes, f->len); /* it may hold keys */
    gs_free(f);
}

static void on_poll(uv_poll_t *p, int status, int events);

/* ---- output ---- */

static void
flush(struct gs_channel *c)
{
    while (!gs_list_empty(&c->output)) {
        struct frame *f = GS_LIST_ENTRY(c->output.next, struct frame, link);
        ssize_t n =
            gs_send_with_fd(c->fd, gs_slice(f->bytes + f->done, f->len - f->done), f->fd, 0);

        if (n < 0 && errno == EAGAIN)
            break;
        /* After a failed write, on_poll() still reads what the peer has sent, and then reports the
         * end. */
        if (n < 0)
            shutdown(c->fd, SHUT_RDWR);
        frame_close_fd(f);
        f->done = n < 0 ? f->len : f->done + (size_t)n;
        if (f->done == f->len) {
            c->output_bytes -= f->len;
            frame_free(f);
        }
    }
    uv_poll_start(&c->poll, UV_READABLE | (c->output_bytes > 0 ? UV_WRITABLE : 0), on_poll);
}

void
gs_channel_send(struct gs_channel *c, const struct gs_message *m)
{
    struct gs_message_header h = { (uint32_t)m->bytes.len, m->type };
    struct frame *f = frame_new(sizeof(h) + m->bytes.len, m->fd);

    memcpy(f->bytes, &h, sizeof(h));
    gs_slice_copy(f->bytes + sizeof(h), m->bytes);
    gs_list_push_back(&c->output, &f->link);
    c->output_bytes += f->len;
    if (c->output_bytes > CHANNEL_BYTES_MAX) {
        c->end = GS_E_LIMIT;
        shutdown(c->fd, SHUT_RDWR);
    }
    flush(c);
}

/* ---- input ---- */

/* Handles a full input frame. If that is only the header, makes room for the rest. If it is the
 * whole message, delivers it. Returns false if the header is invalid. */
static bool
advance(struct gs_channel *c)
{
    struct frame *f = c->input;
    struct gs_message_header h;

    memcpy(&h, f->bytes, sizeof(h));
    if (h.len > CHANNEL_BYTES_MAX || h.type > UINT16_MAX) {
        c->end = GS_E_MALFORMED;
        return false;
    }
    if (f->len < sizeof(h) + h.len) {
        c->input = frame_new(sizeof(h) + h.len, f->fd);
        c->input->done = sizeof(h);
        memcpy(c->input->bytes, &h, sizeof(h));
    } else {
        c->input = frame_new(sizeof(h), -1);
        c->events.received(
            c->events.arg,
            &(struct gs_message){ (uint16_t)h.type, f->fd, gs_slice(f->bytes + sizeof(h), h.len) });
    }
    f->fd = -1;
    frame_free(f);
    return true;
}

static void
on_poll(uv_poll_t *p, int status, int events GS_UNUSED)
{
    struct gs_channel *c = p->data;

    (void)status; /* a read returns the error */
    gs_loop_clock(c->loop);
    flush(c);
    for (int i = 0; i < READS_PER_TURN && c->fd >= 0; i++) {
        ssize_t n = gs_receive_with_fd(c->fd, c->input->bytes + c->input->done,
                                       c->input->len - c->input->done, &c->input->fd);

        if (n < 0 && errno == EAGAIN)
            return;
        if (n > 0)
            c->input->done += (size_t)n;
        if (n <= 0 || (c->input->done == c->input->len && !advance(c))) {
            c->events.ended(c->events.arg, c->end);
            GS_ASSERT(c->fd < 0);
        }
    }
}

/* ---- the peer ---- */

bool
gs_channel_peer_is_owner(const struct gs_channel *c)
{
    return c->peer.uid == 0 || c->peer.uid == geteuid();
}

uint32_t
gs_channel_peer_uid(const struct gs_channel *c)
{
    return c->peer.uid;
}

int
gs_channel_peer_pid(const struct gs_channel *c)
{
    return c->peer.pid;
}

/* Kills the peer only through its pidfd, because a plain pid may belong to another process by now.
 * We use syscall(), because glibc 2.34 has no wrappers for the pidfd calls. */
void
gs_channel_kill_peer(struct gs_channel *c)
{
    if (c->pidfd >= 0)
        (void)syscall(SYS_pidfd_send_signal, c->pidfd, SIGKILL, NULL, 0);
}

/* ---- start and end ---- */

struct gs_channel *
gs_channel_new(struct gs_loop *l, int fd, const struct gs_channel_events *events)
{
    struct gs_channel *c = gs_alloc(sizeof(*c));

    *c = (struct gs_channel){
        .loop = l, .events = *events, .fd = fd, .peer.uid = (uid_t)-1, .end = GS_E_CLOSED
    };
    (void)getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &c->peer, &(socklen_t){ sizeof(c->peer) });
    c->pidfd = (int)syscall(SYS_pidfd_open, c->peer.pid, 0);
    c->input = frame_new(sizeof(struct gs_message_header), -1);
    gs_list_init(&c->output);
    GS_ASSERT(uv_poll_init(gs_loop_uv(l), &c->poll, fd) == 0);
    c->poll.data = c;
    flush(c);
    return c;
}

struct gs_channel *
gs_channel_connect(struct gs_loop *l, const char *path, struct gs_slice greeting,
                   const struct gs_channel_events *events)
{
    int fd = gs_connect_unix(path);

    if (fd < 0)
        return NULL;
    /* Errors are ignored here, because after a failed send the next read fails too. */
    (void)!send(fd, greeting.ptr, greeting.len, MSG_NOSIGNAL);
    return gs_channel_new(l, fd, events);
}

static void
on_closed(uv_handle_t *h)
{
    gs_free(h->data);
}

void
gs_channel_close(struct gs_channel *c)
{
    GS_LIST_EACH_SAFE(n, &c->output)
        frame_free(GS_LIST_ENTRY(n, struct frame, link));
    frame_free(c->input);
    uv_close((uv_handle_t *)&c->poll, on_closed);
    close(c->fd);
    if (c->pidfd >= 0)
        close(c->pidfd);
    c->fd = -1;
}
