/* socket_memory.c - limits the kernel's socket buffers, and charges them to the loop's memory
 * limit. It also keeps the descriptor of a closed stream while the peer has not taken the last
 * output. Such a "closed socket" is reset if its peer stops reading, or if descriptors run
 * short. */
#include "mesh/base/os/socket_memory.h"

#include <errno.h>
#include <linux/sock_diag.h>
#include <linux/sockios.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/dropped.h>
#include <gossamer/base/stream.h>
#include <gossamer/limits/io.h>

#include "mesh/base/os/peer.h"

#ifndef SO_BUF_LOCK
#define SO_BUF_LOCK 72
#endif

#define VICTIM_SAMPLE 4096 /* the most closed sockets that pick_victim() looks at */

struct closed_socket {
    struct stream_remains remains;
    struct socket_memory memory;
    struct gs_loop *loop;
    struct gs_blocks output; /* the bytes that the kernel has not accepted yet */
    uint64_t peer_hash;      /* identifies the peer; 0 until hash_peer() computes it */
    int unacknowledged; /* bytes of output that the peer still had to take at remains.moved_ms */
};

/* How many sockets, in all loops together, are kept open after their stream has closed, to deliver
 * their last output. The count is global because the loops share one limit on descriptors. */
static _Atomic size_t closed_count;

static int
queued_bytes(int fd, unsigned long which)
{
    int bytes = 0;

    return ioctl(fd, which, &bytes) == 0 ? bytes : 0;
}

/* ---- limits ---- */

/* The limit for a socket's unsent output (TCP_NOTSENT_LOWAT) grows by this many bytes for each
 * microsecond of the round-trip time. A lower value would slow the start of a download to a distant
 * peer. */
#define UNSENT_BYTES_PER_US 50
/* If a link's rate is known, the unsent output need only last for the sum of these two times. */
#define UNSENT_MS 10
#define UNSENT_ROUND_TRIPS 4

static uint32_t
round_trip_us(int fd)
{
    struct tcp_info info = { .tcpi_min_rtt = UINT32_MAX };

    (void)getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){ sizeof(info) });
    return info.tcpi_min_rtt;
}

static enum socket_limits
limits_of(const struct gs_loop *l)
{
    if (l->blocks.pressure != GS_PRESSURE_NONE)
        return BUFFERS_TIGHT;
    return l->blocks.frugal ? BUFFERS_FRUGAL : BUFFERS_USUAL;
}

static uint32_t
start_bytes(const struct gs_loop *l)
{
    size_t bytes = l->blocks.socket_start_bytes ?: SOCKET_START_BYTES_MAX;

    return (uint32_t)GS_MIN(GS_MAX(bytes, (size_t)SOCKET_START_BYTES_MIN),
                            (size_t)SOCKET_START_BYTES_MAX);
}

/* The kernel doubles the value of SO_RCVBUF, and no longer adapts that buffer afterwards. */
static void
fix_receive_buffer(int fd, uint32_t bytes)
{
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &(int){ (int)bytes / 2 }, sizeof(int));
}

/* A buffer that stays fixed during the handshake would limit the window for good. So before Linux
 * 5.14, which cannot undo that, the socket keeps the system's size. */
static void
start_small(const struct gs_loop *l, int fd)
{
    if (start_bytes(l) == SOCKET_START_BYTES_MAX ||
        setsockopt(fd, SOL_SOCKET, SO_BUF_LOCK, &(int){ 0 }, sizeof(int)) != 0)
        return;
    fix_receive_buffer(fd, start_bytes(l));
    (void)setsockopt(fd, SOL_SOCKET, SO_BUF_LOCK, &(int){ 0 }, sizeof(int));
}

static void
set_granted(struct gs_loop *l, struct socket_memory *m, uint32_t receive_bytes)
{
    uint32_t granted = receive_bytes - GS_MIN(receive_bytes, start_bytes(l));

    l->blocks.socket_granted_bytes += (size_t)granted - m->granted; /* may wrap around */
    m->granted = granted;
}

static bool
may_grant(const struct gs_loop *l)
{
    return l->blocks.socket_granted_bytes < l->blocks.promised_max;
}

static bool
may_grant_bulk(const struct gs_loop *l)
{
    return l->blocks.socket_granted_bytes + SOCKET_BULK_BYTES <= l->blocks.promised_max / 2;
}

static enum socket_growth
growth_of(const struct socket_memory *m)
{
    if (m->received >= SOCKET_BULK_AFTER_BYTES)
        return SOCKET_BULK;
    return m->received >= SOCKET_STEP_BYTES ? SOCKET_GROWN : SOCKET_NEW;
}

void
socket_memory_on_listen(const struct gs_loop *l, int fd)
{
    start_small(l, fd);
}

void
socket_memory_on_connect(struct gs_loop *l, struct socket_memory *m)
{
    if (may_grant(l))
        set_granted(l, m, SOCKET_START_BYTES_MAX);
    else
        start_small(l, m->fd);
}

void
socket_memory_on_loopback(int fd)
{
    (void)setsockopt(fd, IPPROTO_TCP, TCP_CONGESTION, "reno", strlen("reno")); /* always allowed */
}

/* We never shrink a receive buffer, because the kernel would then drop packets that fit the window
 * it has announced. */
static void
limit_input(struct gs_loop *l, struct socket_memory *m, uint32_t receive_bytes)
{
    uint32_t wanted = m->limits == BUFFERS_USUAL ? SOCKET_RECEIVE_BYTES : SOCKET_RECEIVE_BYTES / 2;

    if (m->growth == SOCKET_NEW)
        wanted = 0;
    else if (m->growth == SOCKET_BULK && m->limits == BUFFERS_USUAL && may_grant_bulk(l))
        wanted = SOCKET_BULK_BYTES;
    else if (!may_grant(l))
        wanted = 2 * SOCKET_START_BYTES_MIN;
    wanted = GS_MAX(wanted, receive_bytes);
    fix_receive_buffer(m->fd, wanted);
    if (wanted > receive_bytes) /* the kernel raises this only if it has grown the buffer itself */
        (void)setsockopt(m->fd, IPPROTO_TCP, TCP_WINDOW_CLAMP, &wanted, sizeof(wanted));
    set_granted(l, m, wanted);
}

/* Limits the socket's buffers. The less memory is free, the lower the limits are. Linux lets each
 * buffer grow to megabytes, which only a long round trip needs. The limit for output applies only
 * to unsent bytes, not to those in transit. */
static void
set_limits(struct gs_loop *l, struct socket_memory *m, uint32_t receive_bytes)
{
    bool tight = l->blocks.pressure != GS_PRESSURE_NONE;
    enum socket_limits limits = limits_of(l);
    uint32_t unsent = limits == BUFFERS_USUAL ? SOCKET_UNSENT_BYTES : STREAM_TIGHT_BYTES;
    uint32_t rtt_us;

    if (m->limits == limits && m->growth == growth_of(m))
        return;
    m->limits = limits;
    m->growth = growth_of(m);
    rtt_us = round_trip_us(m->fd);
    if (!tight && rtt_us < INT32_MAX / UNSENT_BYTES_PER_US && rtt_us * UNSENT_BYTES_PER_US > unsent)
        unsent = rtt_us * UNSENT_BYTES_PER_US;
    (void)setsockopt(m->fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent, sizeof(unsent));
    if (!m->is_always_read && rtt_us < SOCKET_NEAR_US)
        limit_input(l, m, receive_bytes);
}

/* The unsent output lasts for some round trips, because TCP may double its rate in each. */
void
socket_memory_set_rate(struct socket_memory *m, uint64_t bytes_per_ms)
{
    uint64_t rtt_us = round_trip_us(m->fd);
    uint64_t usual = GS_MAX(rtt_us * UNSENT_BYTES_PER_US, (uint64_t)SOCKET_UNSENT_BYTES);
    uint64_t needed = bytes_per_ms * (UNSENT_MS + UNSENT_ROUND_TRIPS * rtt_us / 1000);
    uint32_t unsent = (uint32_t)GS_MIN(GS_MAX(needed, (uint64_t)STREAM_TIGHT_BYTES), usual);

    if (m->limits == BUFFERS_USUAL && usual < INT32_MAX)
        (void)setsockopt(m->fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent, sizeof(unsent));
}

/* ---- sockets that are closed, but still have output ---- */

static void
free_closed(struct closed_socket *c)
{
    socket_memory_forget(c->loop, &c->memory);
    gs_list_remove(&c->remains.link);
    gs_blocks_clear(&c->output, &c->loop->blocks);
    (void)close(c->memory.fd);
    closed_count--;
    gs_free(c);
}

static void
reset_closed(struct gs_list *link)
{
    struct closed_socket *c = GS_LIST_ENTRY(link, struct closed_socket, remains.link);

    (void)setsockopt(c->memory.fd, SOL_SOCKET, SO_LINGER, &(struct linger){ 1, 0 },
                     sizeof(struct linger));
    free_closed(c);
}

static uint64_t
hash_peer(struct gs_list *link)
{
    struct closed_socket *c = GS_LIST_ENTRY(link, struct closed_socket, remains.link);
    struct gs_owner owner;
    struct gs_addr addr;

    if (c->peer_hash != 0)
        return c->peer_hash;
    owner = peer_owner(c->memory.fd);
    addr = peer_address(c->memory.fd);
    return c->peer_hash = gs_owner_hash(owner, &addr);
}

static void
send_output(struct closed_socket *c)
{
    struct iovec iov;

    while (gs_blocks_iov(&c->output, &iov, 1) > 0) {
        ssize_t n = send(c->memory.fd, iov.iov_base, iov.iov_len, MSG_NOSIGNAL);

        if (n < 0 && errno == EAGAIN)
            return;
        gs_blocks_consume(&c->output, &c->loop->blocks, n < 0 ? c->output.bytes : (size_t)n);
    }
}

/* Frees a closed socket once its output is acknowledged, and resets it if the peer has stopped
 * taking the output. A peer that is still sending gets less time, because it may be blocked in a
 * write that only our reset will end. Returns false if the socket was freed. */
static bool
check_closed(struct closed_socket *c)
{
    int unacknowledged = queued_bytes(c->memory.fd, SIOCOUTQ) + (int)c->output.bytes;
    uint64_t now_ms = c->loop->now_ms;

    if (unacknowledged != c->unacknowledged)
        c->remains.moved_ms = now_ms;
    c->unacknowledged = unacknowledged;
    c->remains.bytes = c->memory.charged + gs_blocks_held(&c->output);
    if (c->remains.bytes == 0 || unacknowledged == 0) {
        free_closed(c);
        return false;
    }
    if (now_ms - c->remains.moved_ms <
        (queued_bytes(c->memory.fd, SIOCINQ) > 0 ? OVERLOAD_CHECK_MS : SOCKET_CLOSED_MS))
        return true;
    reset_closed(&c->remains.link);
    dropped_count(DROPPED_UNREAD);
    return false;
}

/* ---- measuring ---- */

static void
charge(struct gs_loop *l, struct socket_memory *m, size_t bytes)
{
    l->blocks.kernel_bytes += bytes - m->charged; /* unsigned wrap-around also handles a decrease */
    gs_block_pool_charge(&l->blocks, &m->charged, bytes);
}

/* Returns true if input waits in the socket. */
static bool
measure(struct gs_loop *l, struct socket_memory *m)
{
    uint32_t info[SK_MEMINFO_VARS] = { 0 };

    (void)getsockopt(m->fd, SOL_SOCKET, SO_MEMINFO, info, &(socklen_t){ sizeof(info) });
    m->unmeasured = 0;
    charge(l, m, (size_t)info[SK_MEMINFO_RMEM_ALLOC] + info[SK_MEMINFO_WMEM_QUEUED]);
    if (!m->is_closed)
        set_limits(l, m, info[SK_MEMINFO_RCVBUF]);
    return info[SK_MEMINFO_RMEM_ALLOC] > 0;
}

static void
on_timer(struct gs_timer *t)
{
    struct gs_loop *l = GS_CONTAINER(t, struct gs_loop, socket_timer);

    GS_LIST_EACH_SAFE(n, &l->sockets) {
        struct socket_memory *m = GS_LIST_ENTRY(n, struct socket_memory, link);

        if (m->is_closed)
            send_output(GS_CONTAINER(m, struct closed_socket, memory));
        if (measure(l, m) && m->growth == SOCKET_GROWN)
            m->received = SOCKET_STEP_BYTES; /* its reader does not keep up */
        if (m->is_closed)
            (void)check_closed(GS_CONTAINER(m, struct closed_socket, memory));
        else if (m->charged == 0)
            gs_list_remove(n);
    }
    if (!gs_list_empty(&l->sockets))
        gs_loop_arm(l, t, SOCKET_MEASURE_MS);
}

void
socket_memory_init(struct socket_memory *m, int fd)
{
    *m = (struct socket_memory){ .fd = fd };
    gs_list_init(&m->link);
}

void
socket_memory_watch(struct gs_loop *l, struct socket_memory *m)
{
    if (!l->blocks.on_change)
        return;
    if (m->unmeasured >= (l->blocks.pressure == GS_PRESSURE_NONE ? SOCKET_STEP_BYTES : 0))
        (void)measure(l, m);
    if (gs_list_linked(&m->link))
        return;
    gs_list_push_back(&l->sockets, &m->link);
    if (gs_timer_armed(&l->socket_timer))
        return;
    gs_timer_init(&l->socket_timer, on_timer);
    gs_loop_arm(l, &l->socket_timer, SOCKET_MEASURE_MS);
}

void
socket_memory_forget(struct gs_loop *l, struct socket_memory *m)
{
    gs_list_remove(&m->link);
    set_granted(l, m, 0);
    if (m->charged > 0)
        charge(l, m, 0);
}

static uint64_t
peer_of(struct gs_list *link)
{
    return GS_LIST_ENTRY(link, struct stream_remains, link)->peer_hash(link);
}

/* Chooses the closed socket to reset. It finds the peer that has the majority of the oldest
 * sockets, and returns that peer's oldest socket. So a peer that floods the node loses only its own
 * connections. The first loop is the majority vote algorithm of Boyer and Moore. */
static struct gs_list *
pick_victim(struct gs_loop *l)
{
    struct gs_list *n = l->remains.next;
    /* The vote starts with one vote for the peer of the newest socket. */
    uint64_t peer = peer_of(l->remains.prev);

    for (int lead = 1, i = 0; i < VICTIM_SAMPLE && n != &l->remains; i++, n = n->next) {
        if (lead == 0)
            peer = peer_of(n);
        lead += peer_of(n) == peer ? 1 : -1;
    }
    for (n = l->remains.next; peer_of(n) != peer;)
        n = n->next;
    return n;
}

/* If descriptors are running short, resets one of the sockets that we keep open only to deliver
 * their last output (closed sockets). Descriptors are short if those sockets hold more than a
 * quarter of the allowed number. They are also short if newest_fd has reached half of the limit:
 * the kernel assigns the lowest free number, so all lower ones are in use. Each loop may always
 * keep one closed socket. While the memory limit is overrun we do nothing, because the overload
 * manager's code then holds pointers to these sockets, and closes them itself. */
static void
limit_closed(struct gs_loop *l, int newest_fd)
{
    bool has_at_most_one = l->remains.next == l->remains.prev;
    struct rlimit files;

    if (has_at_most_one || l->blocks.overrun || getrlimit(RLIMIT_NOFILE, &files) != 0)
        return;
    if ((rlim_t)newest_fd < files.rlim_cur / 2 && closed_count <= files.rlim_cur / 4)
        return;
    reset_closed(pick_victim(l));
    dropped_count(DROPPED_DESCRIPTORS);
}

static void
keep_closed(struct gs_loop *l, int fd, struct gs_blocks output)
{
    struct closed_socket *c;

    closed_count++;
    c = gs_alloc(sizeof(*c));
    *c = (struct closed_socket){
        .remains = { .moved_ms = l->now_ms, .peer_hash = hash_peer, .shed = reset_closed },
        .loop = l,
        .output = output
    };
    gs_list_push_back(&l->remains, &c->remains.link);
    socket_memory_init(&c->memory, fd);
    c->memory.is_closed = true;
    socket_memory_watch(l, &c->memory);
    (void)measure(l, &c->memory);
    if (check_closed(c))
        limit_closed(l, fd);
}

/* If the socket has unread input, close() resets the connection and frees its buffers, so we need
 * not keep the descriptor. If we do keep the descriptor, we call shutdown(SHUT_RDWR), so that input
 * that arrives later resets the connection, too. */
void
socket_memory_close(struct gs_loop *l, struct socket_memory *m)
{
    bool has_output = gs_list_linked(&m->link) && l->blocks.on_change &&
                      (m->charged > SOCKET_STEP_BYTES || queued_bytes(m->fd, SIOCOUTQNSD) > 1);

    socket_memory_forget(l, m);
    if (!has_output || queued_bytes(m->fd, SIOCINQ) > 0) {
        (void)close(m->fd);
        return;
    }
    (void)shutdown(m->fd, SHUT_RDWR);
    keep_closed(l, m->fd, (struct gs_blocks){ 0 });
}

void
socket_memory_reset(struct gs_loop *l, int fd, struct gs_blocks *output)
{
    bool has_output =
        l->blocks.on_change && (output->bytes > 0 || queued_bytes(fd, SIOCOUTQNSD) > 0);

    if (!has_output || l->blocks.pressure != GS_PRESSURE_NONE || l->blocks.overrun) {
        if (has_output)
            dropped_count(DROPPED_MEMORY);
        (void)close(fd);
        return;
    }
    /* From now on the socket is not polled, and only a periodic timer sends the remaining output.
     * So lift the limit on unsent bytes, to let the kernel accept as much as it can each time. */
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &(int){ INT32_MAX }, sizeof(int));
    keep_closed(l, fd, *output);
    gs_blocks_init(output);
}

void
socket_memory_stop(struct gs_loop *l)
{
    while (!gs_list_empty(&l->remains))
        free_closed(GS_LIST_ENTRY(l->remains.next, struct closed_socket, remains.link));
    gs_loop_disarm(l, &l->socket_timer);
}
