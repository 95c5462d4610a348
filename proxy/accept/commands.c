/* commands.c - borrows the listening socket of each `gossamer exec`. Start reading at
 * commands_update(). */
#include "proxy/accept/commands.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/channel.h>
#include <gossamer/limits/io.h>

#include "proxy/accept/admit.h"
#include "proxy/accept/containers.h"
#include "proxy/state/local.h"

#define RETRY_MS 1000

struct command_port {
    struct gs_list link;        /* in worker.clients.commands */
    struct outbound_port *port; /* the node's main port, which serves the connections */
    unsigned long long lease;
    struct gs_channel *channel;
    struct gs_listener *listener; /* NULL until the socket has arrived */
};

/* The lease reaches the connection in the same way as after a take-over: see
 * server_conn_resume(). callers.c then compares the client's user with the command's. */
static void
on_accepted(void *arg, int fd)
{
    struct command_port *c = arg;
    char text[24];

    (void)snprintf(text, sizeof(text), " %llu", c->lease);
    containers_identify(c->port, fd, text);
}

static void
on_out_of_descriptors(void *arg)
{
    admit_out_of_descriptors(((struct command_port *)arg)->port);
}

/* Usually the command has ended. But one side may only have run out of descriptors, so the worker
 * asks again for as long as the command is registered. */
static void
on_ended(void *arg, gs_err unused GS_UNUSED)
{
    struct command_port *c = arg;

    gs_loop_arm_once(c->port->worker->loop, &c->port->worker->clients.commands_timer, RETRY_MS);
    gs_listener_close(c->listener);
    if (c->channel)
        gs_channel_close(c->channel);
    gs_list_remove(&c->link);
    gs_free(c);
}

static void
on_received(void *arg, const struct gs_message *m)
{
    struct command_port *c = arg;
    struct gs_listener_events events = { on_accepted, on_out_of_descriptors, c, DESCRIPTORS_KEPT };

    if (!c->listener && gs_listen_adopt(m->fd, &(struct gs_addr){ 0 }) == GS_E_OK) {
        c->listener = gs_listener_new(c->port->worker->loop, m->fd, &events);
        return;
    }
    if (m->fd >= 0)
        gs_fd_close(m->fd);
    on_ended(c, GS_E_MALFORMED);
}

static void
ask_for_port(struct worker *w, const struct lease_caller *l)
{
    struct command_port *c;
    char name[64];

    GS_LIST_EACH(n, &w->clients.commands) {
        if (GS_LIST_ENTRY(n, struct command_port, link)->lease == l->lease)
            return;
    }
    c = gs_alloc(sizeof(*c));
    *c = (struct command_port){ .port = w->clients.ports, .lease = l->lease };
    gs_list_push_back(&w->clients.commands, &c->link);
    (void)snprintf(name, sizeof(name), "@" WORKLOAD_LEASE_SOCKET, c->lease);
    c->channel = gs_channel_connect(w->loop, name, GS_SLICE(""),
                                    &(struct gs_channel_events){ on_received, on_ended, c });
    /* Once the command has ended, any user can take the name of its socket. */
    if (!c->channel || gs_channel_peer_uid(c->channel) != l->uid)
        on_ended(c, GS_E_IO);
}

void
commands_on_timer(struct gs_timer *t)
{
    struct worker *w = GS_CONTAINER(t, struct worker, clients.commands_timer);

    w->clients.commands_serial = w->root->workloads->serial;
    GS_VEC_EACH(const struct lease_caller, l, &w->root->workloads->leases)
        ask_for_port(w, l);
}

void
commands_update(struct worker *w)
{
    struct worker_clients *all = &w->clients;

    if (w->draining) {
        GS_LIST_EACH_SAFE(n, &all->commands)
            on_ended(GS_LIST_ENTRY(n, struct command_port, link), GS_E_CLOSED);
        gs_loop_disarm(w->loop, &all->commands_timer);
    } else if (!gs_timer_armed(&all->accept_timer) &&
               all->commands_serial != w->root->workloads->serial) {
        commands_on_timer(&all->commands_timer);
    }
}
