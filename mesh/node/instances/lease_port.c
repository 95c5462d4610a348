/* lease_port.c - the thread of `gossamer exec` that lends the command's proxy port to the workers
 * of the node (proxy/accept/commands.h). No request passes through this process. */
#include "mesh/node/instances/lease.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/channel.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/thread.h>

/* While the node restarts, the command's connections wait in the port's backlog. If no node has
 * had the port for this time, they are closed instead, so that the command does not hang. */
#define NODE_WAIT_MS 10000

static struct {
    struct lease_port port;
    struct gs_loop *loop;
    struct gs_listener *listener; /* of the Unix socket; it lasts until the process ends */
    struct gs_listener *refuser;  /* accepts only while the node is considered down */
    struct gs_timer timer;
    size_t borrowers;
} lender;

static void
refuse(void *unused GS_UNUSED, int fd)
{
    gs_fd_close(fd);
}

static void
on_timer(struct gs_timer *t GS_UNUSED)
{
    gs_listener_resume(lender.refuser);
}

static void
on_received(void *arg, const struct gs_message *m)
{
    refuse(arg, m->fd); /* a worker sends nothing */
}

static void
on_ended(void *channel, gs_err e)
{
    gs_channel_close(*(struct gs_channel **)channel);
    gs_free(channel);
    if (e != GS_E_DENIED && --lender.borrowers == 0)
        gs_loop_arm(lender.loop, &lender.timer, NODE_WAIT_MS);
}

/* Any user can connect to an abstract socket, and whoever gets the port can read the command's
 * requests. So it goes only to the node's user, to our own, and to root. */
static void
on_borrower(void *loop, int fd)
{
    struct gs_channel **c = gs_alloc(sizeof(*c));

    *c = gs_channel_new(loop, fd, &(struct gs_channel_events){ on_received, on_ended, c });
    if (gs_channel_peer_uid(*c) != lender.port.node_uid && !gs_channel_peer_is_owner(*c)) {
        on_ended(c, GS_E_DENIED);
        return;
    }
    lender.borrowers++;
    gs_loop_disarm(loop, &lender.timer);
    gs_listener_pause(lender.refuser);
    gs_channel_send(*c, &(struct gs_message){ .fd = gs_fd_dup(lender.port.tcp_fd) });
}

static void *
run(void *unused)
{
    struct gs_loop *l = lender.loop = gs_loop_new("lender", 0);

    lender.refuser = gs_listener_new(l, lender.port.tcp_fd, &(struct gs_listener_events){ refuse });
    gs_listener_pause(lender.refuser);
    gs_timer_init(&lender.timer, on_timer);
    gs_loop_arm(l, &lender.timer, NODE_WAIT_MS);
    lender.listener = gs_listener_new(l, lender.port.unix_fd,
                                      &(struct gs_listener_events){ on_borrower, .arg = l });
    gs_loop_run(l);
    return unused;
}

void
lease_port_lend(struct lease_port port)
{
    lender.port = port;
    gs_thread_start(&(pthread_t){ 0 }, run, NULL);
}
