/* socket_memory.h - limits the kernel's buffers of a socket, and charges them to the memory limit
 * of its loop. That is needed because, with cgroup v2, they count towards the memory limit of the
 * process.
 *
 * We ask the kernel for their size after every SOCKET_STEP_BYTES that are read or written, and in
 * much smaller steps while memory is tight. While the buffers may not be empty, we also ask every
 * SOCKET_MEASURE_MS. So an idle socket is neither measured nor charged.
 *
 * The kernel fills a receive buffer even while the process does not run, so the sizes of these
 * buffers are limited too. A client's socket starts small, and grows only once it has been read for
 * a while, and again if its reader keeps up. What the sockets of a loop have beyond their start is
 * *granted*, and has a limit.
 *
 * On a loop without a memory limit, nothing is measured or limited. */
#pragma once

#include <gossamer/base/loop.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/requests.h>

enum socket_limits { BUFFERS_DEFAULT, BUFFERS_TIGHT, BUFFERS_FRUGAL, BUFFERS_USUAL };
enum socket_growth { SOCKET_NEW, SOCKET_GROWN, SOCKET_BULK };

struct socket_memory {
    struct gs_list link; /* in loop.sockets, while the socket's kernel buffers may hold data */
    int fd;
    uint32_t charged;
    uint32_t unmeasured; /* bytes that were read or written since the kernel was asked */
    uint32_t granted;
    uint32_t received; /* counts only up to SOCKET_BULK_AFTER_BYTES */
    enum socket_limits limits : 8;
    enum socket_growth growth : 8; /* when `limits` were set */
    bool is_always_read;           /* its input is always read at once, so SO_RCVBUF is not set */
    bool is_closed;
};

void socket_memory_init(struct socket_memory *m, int fd);
/* Call these before a connect, and with a listening socket, whose connections inherit its sizes. */
void socket_memory_on_connect(struct gs_loop *l, struct socket_memory *m);
void socket_memory_on_listen(const struct gs_loop *l, int fd);
/* Call it before a connect to loopback, or a listen there. The system's congestion control may be
 * BBR, which would hold output back, and send it from timers. */
void socket_memory_on_loopback(int fd);
/* Starts measuring the socket's buffers. Call it when input is left waiting in the kernel, or after
 * more than OVERLOAD_SMALL_BYTES have been read or written. */
void socket_memory_watch(struct gs_loop *l, struct socket_memory *m);

static inline void
socket_memory_moved(struct gs_loop *l, struct socket_memory *m, size_t bytes)
{
    m->unmeasured += (uint32_t)bytes;
    if (m->unmeasured > OVERLOAD_SMALL_BYTES)
        socket_memory_watch(l, m);
}

static inline void
socket_memory_received(struct gs_loop *l, struct socket_memory *m, size_t bytes)
{
    m->received += m->received < SOCKET_BULK_AFTER_BYTES ? (uint32_t)bytes : 0;
    socket_memory_moved(l, m, bytes);
}

/* Implements stream_set_rate(). */
void socket_memory_set_rate(struct socket_memory *m, uint64_t bytes_per_ms);
/* Stops measuring the socket and removes its charge. The socket stays open. */
void socket_memory_forget(struct gs_loop *l, struct socket_memory *m);
/* Closes the socket with a FIN. If the kernel still has output to send, we keep the descriptor in
 * loop.remains until that is done. Otherwise the kernel could hold that memory for minutes, and we
 * could neither measure nor free it. */
void socket_memory_close(struct gs_loop *l, struct socket_memory *m);
/* Like socket_memory_close(), for a socket whose close() sends a reset. Before the reset, the peer
 * gets what the kernel holds, and then `output`, whose blocks this function takes. While memory is
 * tight, the socket is closed at once instead. */
void socket_memory_reset(struct gs_loop *l, int fd, struct gs_blocks *output);
/* Closes the sockets in loop.remains, and leaves their output to the kernel. */
void socket_memory_stop(struct gs_loop *l);
