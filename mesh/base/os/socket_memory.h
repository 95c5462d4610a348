/* socket_memory.h - limits the kernel's buffers of a socket, and charges them to the budget of its
 * loop. With cgroup v2, they count towards the memory limit of the process.
 *
 * The kernel is asked after every SOCKET_STEP_BYTES that pass. A socket whose buffers may not be
 * empty is also asked every SOCKET_MEASURE_MS. So an idle one is neither asked nor charged.
 * While memory is tight, it is asked in much smaller steps.
 * All functions do nothing on a loop without a budget. */
#pragma once

#include <gossamer/base/loop.h>
#include <gossamer/limits.h>

enum socket_limits { BUFFERS_DEFAULT, BUFFERS_TIGHT, BUFFERS_FRUGAL, BUFFERS_USUAL };

struct socket_memory {
    struct gs_list link; /* loop.sockets, while its buffers may not be empty */
    int fd;
    uint32_t charged;
    uint32_t unmeasured; /* bytes that were read or written since the kernel was asked */
    enum socket_limits limits : 8;
    bool is_always_read; /* so its receive buffer needs no limit */
    bool is_closed;
};

void socket_memory_init(struct socket_memory *m, int fd);
/* Its input waits in the kernel, or more than BUDGET_SMALL_BYTES have passed. */
void socket_memory_watch(struct gs_loop *l, struct socket_memory *m);

static inline void
socket_memory_moved(struct gs_loop *l, struct socket_memory *m, size_t bytes)
{
    m->unmeasured += (uint32_t)bytes;
    if (m->unmeasured > BUDGET_SMALL_BYTES)
        socket_memory_watch(l, m);
}

void socket_memory_forget(struct gs_loop *l, struct socket_memory *m); /* the socket stays open */
/* Close it with a FIN. If the kernel still has output to send, the socket stays in loop.remains
 * until that is done. Otherwise its memory would be out of reach for minutes. */
void socket_memory_close(struct gs_loop *l, struct socket_memory *m);
/* The same for a socket whose close() sends a reset. The peer first gets what the kernel holds, and
 * then `output`, which is taken over. While memory is tight, the socket is closed at once. */
void socket_memory_reset(struct gs_loop *l, int fd, struct gs_blocks *output);
void socket_memory_stop(struct gs_loop *l); /* leaves all such sockets to the kernel */
