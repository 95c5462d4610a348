/* listener_sim.h - descriptors of simulated processes: listening sockets, and accepted connections
 * that belong to no stream yet. */
#pragma once

#include <gossamer/base/listener.h>

struct tcp_end;

struct tcp_end *fd_take(int fd); /* returns the connection and frees the descriptor */
struct gs_addr fd_peer(int fd);  /* address of the machine at the other end */
/* A descriptor for something else: gs_fd_close() calls close(arg). */
int fd_of(void (*close)(void *arg), void *arg);
void *fd_object(int fd); /* returns that arg */
int fd_of_end(struct tcp_end *e);
struct machine;
struct gs_addr unix_address(const struct machine *m, const char *path); /* to connect to */
/* Close all listening sockets of the loop. */
void listener_sim_kill(struct gs_loop *l);
