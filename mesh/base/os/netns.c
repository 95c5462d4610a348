/* netns.c - gets sockets inside the network namespaces of pods. The node has no privilege to enter
 * a namespace, so its parent process creates each socket
 * (mesh/features/kubernetes/parent/sockets.c):
 *
 *     node ── serial, netns, family, use ──────────────────────▶ parent
 *     node ◀── the same, with the socket or with an errno ────── parent
 *
 * One request is in flight at a time, and the calling thread blocks until the reply. A reply may
 * arrive after its request has timed out, so the serial number shows which request it belongs
 * to. */
#include <gossamer/base/netns.h>

#include <errno.h>
#include <pthread.h>
#include <unistd.h>

#include <gossamer/base/descriptor.h>
#include <gossamer/base/pulse.h>

/* How long we wait for the parent process to reply. It needs microseconds, unless its container is
 * throttled. */
#define TIMEOUT_S 1

/* Held from sending a request to the parent until its reply. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static int parent = -1;
static uint64_t serial;

bool
gs_netns_send(int socket, const struct gs_netns_request *r, int fd)
{
    return gs_send_with_fd(socket, gs_slice(r, sizeof(*r)), fd, MSG_DONTWAIT) > 0;
}

bool
gs_netns_receive(int socket, struct gs_netns_request *r, int *fd)
{
    ssize_t n;

    *r = (struct gs_netns_request){ 0 };
    *fd = -1;
    while ((n = gs_receive_with_fd(socket, r, sizeof(*r), fd)) < 0 && errno == EINTR)
        continue;
    if (n == 0)
        errno = EPIPE;
    return n > 0;
}

/* An earlier process may have left replies in the socket, so serial numbers start with the pid. */
void
gs_netns_attach(int fd)
{
    parent = fd;
    serial = (uint64_t)getpid() << 40;
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){ TIMEOUT_S, 0 },
                     sizeof(struct timeval));
}

static int
round_trip(struct gs_netns_request r, int *fd)
{
    r.serial = ++serial;
    if (!gs_netns_send(parent, &r, -1))
        return errno;
    while (gs_netns_receive(parent, &r, fd)) {
        if (r.serial == serial)
            return *fd < 0 && r.error == 0 ? EMFILE : (int)r.error;
        if (*fd >= 0) /* a late reply to an earlier request, which has timed out */
            close(*fd);
    }
    return errno == EAGAIN ? ETIMEDOUT : errno;
}

int
gs_netns_socket(uint64_t netns, uint8_t family, enum gs_netns_use use)
{
    int fd = -1, error = ENOENT;

    if (parent >= 0) {
        pthread_mutex_lock(&lock);
        error = round_trip((struct gs_netns_request){ 0, netns, family, use }, &fd);
        pthread_mutex_unlock(&lock);
        gs_pulse_beat();
    }
    errno = error;
    return fd;
}
