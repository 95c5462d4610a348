/* sockets.c - the thread that creates sockets in pods for the node. For each request it enters the
 * pod's network namespace, makes a TCP socket, and sends it back. The socket's SO_MARK is either
 * MARK_DIRECT or MARK_DELIVERY, by which the pod's rules recognize it. The node gets no other kind
 * of socket, and none outside the allowed namespaces. */
#include "mesh/features/kubernetes/parent/sockets.h"

#include <errno.h>
#include <netinet/in.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/netns.h>
#include <gossamer/base/pulse.h>
#include <gossamer/base/thread.h>

#include "mesh/features/kubernetes/parent/rules.h"

#define KNOCK_PORTS (KNOCK_PORT_LAST - KNOCK_PORT_FIRST + 1)

static size_t
position(const struct sockets *s, uint64_t netns)
{
    return GS_VEC_LOWER_BOUND(&s->allowed, a, a->netns < netns);
}

static bool
is_at(const struct sockets *s, size_t at, uint64_t netns)
{
    return at < s->allowed.count && s->allowed.items[at].netns == netns;
}

void
sockets_allow(struct sockets *s, const struct sandbox *box)
{
    size_t at;

    pthread_mutex_lock(&s->lock);
    at = position(s, box->netns);
    if (!is_at(s, at, box->netns))
        *GS_VEC_INSERT(&s->allowed, at) = (struct allowed_netns){ box->netns, box->fd };
    pthread_mutex_unlock(&s->lock);
}

void
sockets_forbid(struct sockets *s, const struct sandbox *box)
{
    size_t at;

    pthread_mutex_lock(&s->lock);
    at = position(s, box->netns);
    if (is_at(s, at, box->netns) && s->allowed.items[at].fd == box->fd)
        GS_VEC_REMOVE(&s->allowed, at);
    pthread_mutex_unlock(&s->lock);
}

/* ---- the thread ---- */

static bool
set(int fd, int level, int option, int value)
{
    return setsockopt(fd, level, option, &value, sizeof(value)) == 0;
}

/* Binds the socket for a knock, which is a handshake that only tests NetworkPolicy. Knocks are
 * recognized by their range of source ports. This tries the ports of that range in turn, because
 * the pod itself may use some of them. */
static bool
bind_knock(struct sockets *s, int fd, uint8_t family)
{
    for (int i = 0; i < KNOCK_PORTS; i++) {
        struct gs_addr any = { family, (uint16_t)(KNOCK_PORT_FIRST + s->knocks++ % KNOCK_PORTS) };
        struct sockaddr_storage sa;
        socklen_t len = gs_addr_to_sockaddr(&any, &sa);

        if (bind(fd, (struct sockaddr *)&sa, len) == 0)
            return true;
    }
    return false;
}

static bool
prepare(struct sockets *s, int fd, const struct gs_netns_request *r)
{
    if (r->use == GS_NETNS_INBOUND)
        return set(fd, SOL_SOCKET, SO_MARK, MARK_DELIVERY) &&
               set(fd, IPPROTO_IP, IP_TRANSPARENT, 1); /* also holds for IPv6 */
    return set(fd, SOL_SOCKET, SO_MARK, MARK_DIRECT) &&
           (r->use == GS_NETNS_OUTBOUND ||
            (set(fd, SOL_SOCKET, SO_REUSEADDR, 1) && bind_knock(s, fd, (uint8_t)r->family)));
}

/* Creates the requested socket inside the pod, and stores it in *fd. Returns 0 or a value of errno.
 * *fd may be open even after a failure. */
static int
create(struct sockets *s, const struct gs_netns_request *r, int *fd)
{
    size_t at;
    int error;

    if ((r->family != 4 && r->family != 6) || r->use > GS_NETNS_INBOUND)
        return EINVAL;
    pthread_mutex_lock(&s->lock);
    at = position(s, r->netns);
    if (is_at(s, at, r->netns))
        error = sandbox_enter(s->allowed.items[at].fd) ? 0 : errno;
    else
        error = ENOENT;
    pthread_mutex_unlock(&s->lock);
    if (error)
        return error;
    *fd =
        socket(r->family == 4 ? AF_INET : AF_INET6, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    sandbox_leave();
    return *fd >= 0 && prepare(s, *fd, r) ? 0 : errno;
}

static void *
serve(void *arg)
{
    struct sockets *s = arg;
    struct gs_netns_request r;
    int fd;

    while (gs_netns_receive(s->ends[0], &r, &fd)) {
        gs_pulse_set("sockets", GS_PULSE_WORK);
        r.error = fd >= 0 ? EINVAL : create(s, &r, &fd);
        /* If the reply cannot be sent, the node's request times out. */
        (void)gs_netns_send(s->ends[0], &r, r.error ? -1 : fd);
        if (fd >= 0)
            close(fd);
        gs_pulse_set("sockets", GS_PULSE_IDLE);
    }
    gs_pulse_end();
    return NULL;
}

gs_err
sockets_start(struct sockets *s, struct gs_why *why)
{
    *s = (struct sockets){ .lock = PTHREAD_MUTEX_INITIALIZER };
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, s->ends) != 0)
        return gs_refuse(why, GS_E_IO, "cannot create a socket pair: %s", strerror(errno));
    gs_thread_start(&s->thread, serve, s);
    return GS_E_OK;
}

void
sockets_stop(struct sockets *s)
{
    (void)shutdown(s->ends[0], SHUT_RDWR);
    pthread_join(s->thread, NULL);
    close(s->ends[0]);
    close(s->ends[1]);
    gs_free(s->allowed.items);
}
