/* listener_uv.c - opens listening TCP and unix sockets, and accepts their connections on a loop.
 * It accepts a limited batch for each event. When descriptors run out, it closes one waiting
 * connection and pauses, because a backlog that stays full would keep the loop spinning. */
#include <gossamer/base/listener.h>

#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <poll.h>
#include <stdio.h>
#include <netinet/tcp.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/io.h>

#include "mesh/base/os/loop_uv.h"
#include "mesh/base/os/socket_memory.h"

#define ACCEPT_RETRY_MS 100
/* How long gs_listener_accept_waiting() waits for TCP handshakes that are almost complete. */
#define HANDSHAKE_WAIT_MS 1
/* The most connections that gs_listener_accept_waiting() accepts: those in the backlog, and those
 * that arrive meanwhile. */
#define ACCEPT_WAITING_MAX 65536

struct gs_listener {
    struct gs_poll poll;
    struct gs_loop *loop;
    struct gs_listener_events events;
    struct gs_timer retry; /* set after running out of descriptors */
    /* A descriptor in reserve. When descriptors run out, shed() closes it, so that it can accept
     * one waiting connection and close that. */
    int spare_fd;
    rlim_t fd_limit;
    uint64_t limit_ms; /* when fd_limit was read */
    bool closing;
};

/* Turns on TCP keep-alive, which accepted sockets inherit. A client on another host may wait
 * minutes for a response, and firewalls forget connections that are silent for so long. */
static void
keep_alive(int fd)
{
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &(int){ 1 }, sizeof(int));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &(int){ KEEP_ALIVE_S }, sizeof(int));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &(int){ KEEP_ALIVE_S / 4 }, sizeof(int));
}

int
gs_listen_tcp(const struct gs_addr *addr, bool share, struct gs_why *why)
{
    struct sockaddr_storage sa;
    socklen_t len = gs_addr_to_sockaddr(addr, &sa);
    int fd = socket(sa.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    int one = 1;

    if (fd < 0) {
        (void)gs_refuse(why, GS_E_IO, "socket: %s", strerror(errno));
        return -1;
    }
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
    if (addr->family == 6) /* [::] accepts IPv4 too, whatever net.ipv6.bindv6only is */
        setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &(int){ 0 }, sizeof(int));
    if (gs_addr_is_loopback(addr))
        socket_memory_on_loopback(fd);
    else
        keep_alive(fd);
    if (share)
        gs_listen_share(fd);
    if (bind(fd, (struct sockaddr *)&sa, len) == 0 && listen(fd, LISTEN_BACKLOG) == 0)
        return fd;
    (void)gs_refuse(why, errno == EADDRINUSE ? GS_E_IN_USE : GS_E_IO, "cannot listen on %s: %s",
                    GS_ADDR_TEXT_OF(addr), strerror(errno));
    close(fd);
    return -1;
}

/* Does another process listen on this socket file? If not, the file is a leftover. */
static bool
socket_in_use(const struct sockaddr_un *sa)
{
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    bool alive = fd >= 0 && (connect(fd, (const struct sockaddr *)sa, sizeof(*sa)) == 0 ||
                             /* The other process is stopped and its backlog is full. */
                             errno == EAGAIN);

    if (fd >= 0)
        close(fd);
    return alive;
}

int
gs_listen_unix(const char *path, unsigned mode, struct gs_why *why)
{
    struct sockaddr_un sa = { .sun_family = AF_UNIX };
    struct stat st;
    int fd;

    if ((size_t)snprintf(sa.sun_path, sizeof(sa.sun_path), "%s", path) >= sizeof(sa.sun_path)) {
        (void)gs_refuse(why, GS_E_INVALID, "socket path is too long (%zu bytes, at most %zu): %s",
                        strlen(path), sizeof(sa.sun_path) - 1, path);
        return -1;
    }
    if (socket_in_use(&sa)) {
        (void)gs_refuse(why, GS_E_IN_USE, "%s: another process listens on this socket", path);
        return -1;
    }
    if (lstat(path, &st) == 0 && !S_ISSOCK(st.st_mode)) {
        (void)gs_refuse(why, GS_E_INVALID, "%s exists and is not a socket", path);
        return -1;
    }
    unlink(path);
    fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    /* Set the mode before listening, so that nobody can connect earlier. */
    if (fd >= 0 && bind(fd, (struct sockaddr *)&sa, sizeof(sa)) == 0 &&
        chmod(path, (mode_t)mode) == 0 && listen(fd, LISTEN_BACKLOG) == 0)
        return fd;
    (void)gs_refuse(why, GS_E_IO, "cannot listen on %s: %s%s", path, strerror(errno),
                    errno == EACCES || errno == EROFS
                        ? "; remove admin.socket from the configuration to use the default"
                        : "");
    if (fd >= 0)
        close(fd);
    return -1;
}

gs_err
gs_listen_addr(int fd, struct gs_addr *out)
{
    struct sockaddr_storage sa;
    socklen_t len = sizeof(sa);

    if (getsockname(fd, (struct sockaddr *)&sa, &len) != 0)
        return GS_E_IO;
    return gs_addr_from_sockaddr(out, (struct sockaddr *)&sa);
}

gs_err
gs_fd_peer(int fd, struct gs_addr *out)
{
    struct sockaddr_storage sa;
    socklen_t len = sizeof(sa);

    if (getpeername(fd, (struct sockaddr *)&sa, &len) != 0)
        return GS_E_IO;
    return gs_addr_from_sockaddr(out, (struct sockaddr *)&sa);
}

void
gs_listen_share(int fd)
{
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEPORT, &(int){ 1 }, sizeof(int));
}

bool
gs_listen_is_transparent(int fd)
{
    int on = 0;

    return getsockopt(fd, IPPROTO_IP, IP_TRANSPARENT, &on, &(socklen_t){ sizeof(on) }) == 0 && on;
}

gs_err
gs_listen_adopt(int fd, struct gs_addr *out)
{
    int listens = 0;

    if (getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &listens, &(socklen_t){ sizeof(listens) }) != 0 ||
        !listens || gs_listen_addr(fd, out) != GS_E_OK)
        return GS_E_INVALID;
    (void)fcntl(fd, F_SETFD, FD_CLOEXEC);
    (void)fcntl(fd, F_SETFL, O_NONBLOCK);
    /* Remove the filter of drop_syns(), in case the previous process has left it on the socket. */
    (void)setsockopt(fd, SOL_SOCKET, SO_DETACH_FILTER, &(int){ 0 }, sizeof(int));
    return GS_E_OK;
}

int
gs_fd_dup(int fd)
{
    return fcntl(fd, F_DUPFD_CLOEXEC, 0);
}

int
gs_connect_unix(const char *path)
{
    struct sockaddr_un sa = { .sun_family = AF_UNIX };
    /* The name of an abstract socket begins with a zero byte, which is written as "@". */
    size_t at = path[0] == '@', room = sizeof(sa.sun_path) - at;
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    if (fd < 0)
        return -1;
    if ((size_t)snprintf(sa.sun_path + at, room, "%s", path + at) >= room)
        errno = ENAMETOOLONG;
    else if (connect(fd, (struct sockaddr *)&sa, sizeof(sa)) == 0)
        return fd;
    close(fd);
    return -1;
}

gs_err
gs_socket_pair(int fds[2], struct gs_why *why)
{
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds) == 0)
        return GS_E_OK;
    return gs_refuse(why, GS_E_IO, "cannot make a socket pair: %s", strerror(errno));
}

void
gs_fd_close(int fd)
{
    close(fd);
}

static void
on_closed(struct gs_poll *p)
{
    gs_free(GS_CONTAINER(p, struct gs_listener, poll));
}

void
gs_listener_close(struct gs_listener *l)
{
    if (!l || l->closing)
        return;
    l->closing = true;
    gs_loop_disarm(l->loop, &l->retry);
    gs_poll_close(l->loop, &l->poll);
    close(l->poll.fd);
    if (l->spare_fd >= 0)
        close(l->spare_fd);
}

/* Pause accepting after running out of descriptors, to avoid a busy loop. */
static void
pause_accepting(struct gs_listener *l)
{
    if (l->events.shed)
        l->events.shed(l->events.arg);
    gs_listener_pause(l);
    gs_loop_arm(l->loop, &l->retry, ACCEPT_RETRY_MS);
}

static void
shed(struct gs_listener *l)
{
    int fd;

    if (l->spare_fd >= 0)
        close(l->spare_fd);
    fd = accept4(l->poll.fd, NULL, NULL, SOCK_CLOEXEC);
    if (fd >= 0)
        close(fd);
    l->spare_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    pause_accepting(l);
}

/* Returns true if so few descriptors are free that the listener must leave them for other uses. The
 * kernel assigns the lowest free number, so a high `fd` means that few are left. Another process
 * can change our limit on descriptors, so we cache the limit for only a millisecond. */
static bool
is_near_fd_limit(struct gs_listener *l, int fd)
{
    struct rlimit most;

    if (l->events.keep == 0)
        return false;
    if (l->fd_limit == 0 || l->limit_ms != l->loop->now_ms) {
        l->fd_limit = getrlimit(RLIMIT_NOFILE, &most) == 0 ? most.rlim_cur : RLIM_INFINITY;
        l->limit_ms = l->loop->now_ms;
    }
    return (rlim_t)fd + l->events.keep >= l->fd_limit;
}

/* Accept one waiting connection. False: there is none, or it cannot be accepted now. */
static bool
accept_one(struct gs_listener *l)
{
    int fd = accept4(l->poll.fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);

    if (fd >= 0 && is_near_fd_limit(l, fd)) {
        close(fd);
        pause_accepting(l);
        return false;
    }
    if (fd >= 0) {
        l->events.accepted(l->events.arg, fd);
        return true;
    }
    if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
        shed(l);
        return false;
    }
    return errno == EINTR || errno == ECONNABORTED;
}

/* Drop new SYNs, so that the peer repeats them a second later, when another process may listen on
 * this port. Otherwise connections that arrive between the last accept and the close would be
 * reset. If the filter cannot be set, that risk remains. */
static void
drop_syns(int fd)
{
    struct sock_filter drop[] = {
        BPF_STMT(BPF_LD | BPF_B | BPF_ABS, 13), /* the flags byte of the TCP header */
        BPF_STMT(BPF_ALU | BPF_AND | BPF_K, 0x12),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0x02, 0, 1), /* SYN without ACK */
        BPF_STMT(BPF_RET | BPF_K, 0),
        BPF_STMT(BPF_RET | BPF_K, UINT32_MAX),
    };
    struct sock_fprog program = { GS_COUNT(drop), drop };

    (void)setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof(program));
}

void
gs_listener_accept_waiting(struct gs_listener *l)
{
    struct pollfd waiting = { .fd = l->poll.fd, .events = POLLIN };
    int left = ACCEPT_WAITING_MAX;

    drop_syns(l->poll.fd);
    do {
        while (left > 0 && accept_one(l))
            left--;
    } while (left-- > 0 && poll(&waiting, 1, HANDSHAKE_WAIT_MS) > 0);
}

static void
on_acceptable(struct gs_poll *p, int status GS_UNUSED, int events GS_UNUSED)
{
    struct gs_listener *l = GS_CONTAINER(p, struct gs_listener, poll);

    gs_loop_clock(l->loop);
    for (int i = 0; i < ACCEPT_BATCH_MAX && !l->closing && accept_one(l); i++)
        ;
}

void
gs_listener_pause(struct gs_listener *l)
{
    gs_loop_disarm(l->loop, &l->retry);
    (void)!gs_poll_set(l->loop, &l->poll, 0);
}

void
gs_listener_resume(struct gs_listener *l)
{
    if (!gs_poll_set(l->loop, &l->poll, UV_READABLE))
        gs_loop_arm(l->loop, &l->retry, ACCEPT_RETRY_MS);
}

static void
on_retry(struct gs_timer *t)
{
    gs_listener_resume(GS_CONTAINER(t, struct gs_listener, retry));
}

struct gs_listener *
gs_listener_new(struct gs_loop *loop, int fd, const struct gs_listener_events *events)
{
    struct gs_listener *l = gs_zalloc(sizeof(*l));

    l->loop = loop;
    l->events = *events;
    l->spare_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    if (!events->is_always_read)
        socket_memory_on_listen(loop, fd);
    gs_timer_init(&l->retry, on_retry);
    l->poll = (struct gs_poll){ .ready = on_acceptable, .closed = on_closed, .fd = fd };
    gs_listener_resume(l);
    return l;
}
