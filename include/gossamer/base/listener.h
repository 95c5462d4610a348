/* listener.h - accepts connections in bounded batches. When descriptors run out, it accepts and
 * closes one connection, then pauses, so that a full backlog does not cause a busy loop. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/loop.h>

struct gs_listener;

struct gs_listener_events {
    void (*accepted)(void *arg, int fd); /* non-blocking, close-on-exec; the callee owns it */
    void (*shed)(void *arg); /* a connection was closed because descriptors ran out; may be NULL */
    void *arg;
    /* The listener leaves this many file descriptors of the process free for other uses. */
    unsigned keep;
    /* Input never waits in its connections, so they may start with the system's buffers. */
    bool is_always_read;
};

/* Bind and listen. share: SO_REUSEPORT, for several workers on one port. Returns -1 on failure. */
int gs_listen_tcp(const struct gs_addr *addr, bool share, struct gs_why *why);
int gs_listen_unix(const char *path, unsigned mode, struct gs_why *why);
gs_err gs_listen_addr(int fd, struct gs_addr *out) GS_MUST_CHECK; /* gets the bound address */
/* Let further sockets of this user bind the same port (SO_REUSEPORT). Also for UDP. */
void gs_listen_share(int fd);
/* Does the socket accept connections to addresses other than its own (IP_TRANSPARENT)? Only root
 * can set that option. */
bool gs_listen_is_transparent(int fd);
/* Prepares an inherited listening socket, such as one from systemd, for use, and gets its address.
 * Returns GS_E_INVALID if fd is not a TCP listener. */
gs_err gs_listen_adopt(int fd, struct gs_addr *out) GS_MUST_CHECK;
/* The index of the network device that has this address, or 0 if the address does not belong to
 * this host. Slow, except for loopback addresses. */
unsigned gs_listen_device(const struct gs_addr *addr);
/* The owner of the socket that listens on this address, or GS_OWNER_NONE if this host has no such
 * socket. `device` comes from gs_listen_device(). */
struct gs_owner gs_listen_owner(const struct gs_addr *addr, unsigned device);
/* Returns where "localhost" has a listener on this port: at 127.0.0.1, unless only ::1 has one. */
static inline struct gs_addr
gs_listen_localhost(uint16_t port)
{
    const struct gs_addr ipv4 = { .family = 4, .port = port, .ip = { 127, 0, 0, 1 } };
    const struct gs_addr ipv6 = { .family = 6, .port = port, .ip = { [15] = 1 } };
    bool is_ipv6 = gs_listen_owner(&ipv4, gs_listen_device(&ipv4)).uid == GS_UID_NONE &&
                   gs_listen_owner(&ipv6, gs_listen_device(&ipv6)).uid != GS_UID_NONE;

    return is_ipv6 ? ipv6 : ipv4;
}
/* Creates a pair of connected unix sockets, each of which can be passed to stream_tcp_accept(). */
gs_err gs_socket_pair(int fds[2], struct gs_why *why) GS_MUST_CHECK;
/* Close a descriptor that no stream or listener has taken over. */
void gs_fd_close(int fd);
/* The address of a connection's peer. Fails if the connection was reset. */
gs_err gs_fd_peer(int fd, struct gs_addr *out) GS_MUST_CHECK;
int gs_fd_dup(int fd); /* -1: descriptors have run out */

/* Takes ownership of the descriptor. */
struct gs_listener *gs_listener_new(struct gs_loop *loop, int fd,
                                    const struct gs_listener_events *events);
void gs_listener_pause(struct gs_listener *l); /* connections wait in the backlog */
void gs_listener_resume(struct gs_listener *l);
/* Call this before closing a TCP listener. It makes the socket drop new SYNs, and accepts all
 * connections that are waiting. If other processes share the socket, they get no new connections on
 * it either. */
void gs_listener_accept_waiting(struct gs_listener *l);
void gs_listener_close(struct gs_listener *l); /* accepts NULL; the memory is freed later */
