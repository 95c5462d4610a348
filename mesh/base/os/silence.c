/* silence.c - detects a TCP peer that no longer acknowledges output. While a socket has
 * unacknowledged output, a timer reads its TCP_INFO every 5 s. After six checks in a row without an
 * acknowledgement, the connection is reset. */
#include "mesh/base/os/silence.h"

#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/stream.h>

#define CHECK_MS 5000
#define SILENT_CHECKS_MAX 6

struct silence {
    struct silence **slot;
    const struct stream *stream;
    int fd;
    unsigned silent_checks; /* checks in a row that found the peer silent */
    struct gs_timer timer;
};

bool
silence_owes_ack(const struct tcp_info *i)
{
    return i->tcpi_unacked > 0 && i->tcpi_last_data_sent < i->tcpi_last_ack_recv;
}

/* Silence alone is not suspect. A live peer that does not read has a closed window, and the
 * kernel's probes and retransmissions to it may be minutes apart. So the peer is suspect only if it
 * has not acknowledged the last data, or more than one probe (a single probe may get lost). */
bool
silence_is_suspect(const struct tcp_info *i)
{
    return i->tcpi_last_ack_recv >= CHECK_MS && (i->tcpi_probes > 1 || silence_owes_ack(i));
}

void
silence_stop(struct silence **slot)
{
    if (!*slot)
        return;
    gs_loop_disarm((*slot)->stream->loop, &(*slot)->timer);
    gs_free(*slot);
    *slot = NULL;
}

/* Checks the peer, and ends the connection if it has been silent for too long. We end it with
 * connect(AF_UNSPEC), which makes the socket report a reset. That call also drops unread input, so
 * we first wait until the input has been read. We do not wait if the stream has queued output,
 * because the code that writes to it may be waiting for room, and so might never read the input. */
static void
on_check(struct gs_timer *timer)
{
    struct silence *w = GS_CONTAINER(timer, struct silence, timer);
    int waiting = 0, unread = 0;
    struct tcp_info info;

    if (ioctl(w->fd, SIOCOUTQ, &waiting) != 0 || waiting == 0 ||
        ioctl(w->fd, SIOCINQ, &unread) != 0 ||
        getsockopt(w->fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){ sizeof(info) }) != 0) {
        silence_stop(w->slot);
        return;
    }
    w->silent_checks = silence_is_suspect(&info) ? w->silent_checks + 1 : 0;
    if (w->silent_checks >= SILENT_CHECKS_MAX && (unread == 0 || w->stream->queue.bytes > 0)) {
        (void)connect(w->fd, &(struct sockaddr){ .sa_family = AF_UNSPEC }, sizeof(struct sockaddr));
        silence_stop(w->slot);
    } else {
        gs_loop_arm(w->stream->loop, timer, CHECK_MS);
    }
}

void
silence_watch(struct silence **slot, const struct stream *s, int fd)
{
    struct silence *w = *slot = gs_alloc(sizeof(*w));

    *w = (struct silence){ slot, s, fd };
    gs_timer_init(&w->timer, on_check);
    gs_loop_arm(s->loop, &w->timer, CHECK_MS);
}
