/* pod_ports.c - accepts connections in captured pods. A port lives until its pod is removed and its
 * last connection has closed. */
#include "proxy/pods/pod_ports.h"

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/io.h>

#include "proxy/accept/admit.h"
#include "proxy/pods/pod_route.h"
#include "proxy/state/directory.h"
#include "proxy/upstream/knock.h"

/* A removed port keeps listening for this time, to accept the connections that were redirected to
 * it just before the removal. */
#define LINGER_AFTER_REMOVAL_MS 250

static struct outbound_port *
template_of(const struct worker *w)
{
    return &w->clients.ports[w->opts->outbound_count];
}

/* ---- the end of a port ---- */

static void
do_free(struct gs_defer *d)
{
    gs_free(GS_CONTAINER(d, struct pod_port, deferred_free));
}

static void
unref(struct pod_port *p)
{
    if (--p->refs == 0)
        gs_loop_free_later(p->out.worker->loop, &p->deferred_free, do_free);
}

static void
close_port(struct pod_port *p)
{
    gs_loop_disarm(p->out.worker->loop, &p->timer);
    for (size_t i = 0; i < p->sockets.count; i++) {
        if (p->sockets.items[i].listener)
            gs_listener_close(p->sockets.items[i].listener);
        else
            gs_fd_close(p->sockets.items[i].fd);
    }
    gs_free(p->sockets.items);
    gs_list_remove(&p->link);
    unref(p);
}

static void
drain_conns_of(const struct pod_port *p, struct gs_list *conns)
{
    GS_LIST_EACH_SAFE(n, conns) {
        const struct conn *c = conn_of_link(n);

        if ((p->removed && c->handler == &p->out.handler) || c->handler == &p->in.handler ||
            c->to_netns == p->netns)
            conn_drain(n);
    }
}

/* Drains the pod's connections, so that their clients connect again: to the pod's replacement, or
 * to the same pod without capture. */
static void
drain_conns(const struct pod_port *p)
{
    drain_conns_of(p, &p->out.worker->clients.conns);
    drain_conns_of(p, &p->out.worker->peers.stream_conns);
}

static void
on_lingered(struct gs_timer *t)
{
    struct pod_port *p = GS_CONTAINER(t, struct pod_port, timer);

    drain_conns(p);
    close_port(p);
}

/* ---- connections ---- */

static void
on_conn_closed(struct http_handler *h)
{
    struct outbound_port *port = GS_CONTAINER(h, struct outbound_port, handler);

    template_of(port->worker)->handler.conn_closed(h);
    unref(port->pod);
}

static void
on_hand_over(struct http_handler *h, int fd, const char *tunnel GS_UNUSED)
{
    struct outbound_port *port = GS_CONTAINER(h, struct outbound_port, handler);
    char text[32];

    (void)snprintf(text, sizeof(text), POD_TUNNEL_PREFIX "%" PRIu64, port->pod->netns);
    template_of(port->worker)->opts.hand_over(h, fd, text);
}

static void
serve(struct pod_port *p, int fd, enum pod_content content)
{
    if (!pod_route_serve(p, fd, content))
        return;
    p->refs++;
    admit_count(p->out.worker);
}

static void
on_accepted(void *arg, int fd)
{
    serve(((struct outbound_port *)arg)->pod, fd, POD_CONTENT_UNKNOWN);
}

/* ---- changes ---- */

/* Sets up a port from the worker's port for captured connections, which has the current
 * timeouts. */
static void
configure(struct pod_port *p, struct outbound_port *port, struct worker *w)
{
    *port = *template_of(w);
    port->pod = p;
    port->handler.begin = port == &p->in ? pod_route_inbound : pod_route_outbound;
    port->handler.conn_closed = on_conn_closed;
    port->opts.handler = &port->handler;
    port->opts.hand_over = on_hand_over;
}

static struct pod_port *
find(struct worker *w, uint64_t netns)
{
    GS_LIST_EACH_ENTRY(struct pod_port, p, &w->pods, link) {
        if (p->netns == netns && !p->removed)
            return p;
    }
    return NULL;
}

static struct pod_port *
port_new(struct worker *w, uint64_t netns)
{
    struct pod_port *p = gs_zalloc(sizeof(*p));

    /* An earlier port for this network namespace may have been removed but still be listening.
     * Close it now, because a removed port applies no policy. */
    GS_LIST_EACH_ENTRY_SAFE(struct pod_port, former, &w->pods, link) {
        if (former->netns == netns)
            on_lingered(&former->timer);
    }
    /* Drop any cached NetworkPolicy results for this network namespace, because the kernel may have
     * reused the number of an earlier pod's namespace. */
    knock_forget(w, netns);
    p->netns = netns;
    p->refs = 1;
    configure(p, &p->out, w);
    configure(p, &p->in, w);
    gs_timer_init(&p->timer, on_lingered);
    gs_list_push_back(&w->pods, &p->link);
    return p;
}

static void
apply(struct worker *w, enum pod_change change, uint64_t netns, int fd)
{
    struct pod_port *p = find(w, netns);

    if (change == POD_LISTENER) {
        p = p ? p : port_new(w, netns);
        *GS_VEC_PUSH(&p->sockets) = (struct outbound_socket){ .fd = fd };
    } else if (change == POD_CONNECTION && p) {
        serve(p, fd, POD_CONTENT_HTTP);
    } else if (change == POD_CONNECTION) {
        gs_fd_close(fd);
    } else if (p) {
        p->removed = true;
        gs_loop_arm(w->loop, &p->timer, LINGER_AFTER_REMOVAL_MS);
    }
}

void
pod_ports_post(struct worker *w, enum pod_change change, uint64_t netns, int fd)
{
    char text[24];

    (void)snprintf(text, sizeof(text), "%" PRIu64, netns);
    inbox_put(&w->pod_changes, fd, change, text);
    worker_wake(w);
}

/* Drains the connections of a pod as soon as the pod is deleted, without waiting for its port to be
 * removed. A single open TCP connection can delay that removal, and the pod's other clients should
 * not have to wait so long. */
static void
drain_if_leaving(struct pod_port *p, const struct pod_caller *pod)
{
    bool was_leaving = p->is_leaving;

    p->is_leaving = pod && pod->is_leaving;
    if (p->is_leaving && !was_leaving && !p->removed)
        drain_conns(p);
}

static void
follow(struct worker *w, struct pod_port *p)
{
    struct gs_listener_events events = { on_accepted, admit_out_of_descriptors, &p->out,
                                         DESCRIPTORS_KEPT };
    const struct pod_caller *pod = workload_table_pod(w->root->workloads, p->netns);

    configure(p, &p->out, w);
    configure(p, &p->in, w);
    drain_if_leaving(p, pod);
    if (gs_timer_armed(&w->clients.accept_timer) || (!p->removed && !pod))
        return;
    for (struct outbound_socket *s = p->sockets.items; s < p->sockets.items + p->sockets.count; s++)
        s->listener = s->listener ? s->listener : gs_listener_new(w->loop, s->fd, &events);
}

void
pod_ports_update(struct worker *w)
{
    for (struct inbox_item *item; (item = inbox_take(&w->pod_changes)); gs_free(item)) {
        uint64_t netns = 0;

        (void)gs_slice_to_u64(gs_slice_str(item->tunnel), &netns);
        apply(w, item->caller, netns, item->fd);
    }
    GS_LIST_EACH_SAFE(n, &w->pods) {
        if (w->draining)
            close_port(GS_LIST_ENTRY(n, struct pod_port, link));
        else
            follow(w, GS_LIST_ENTRY(n, struct pod_port, link));
    }
}

void
pod_ports_on_snapshot(struct worker *w)
{
    if (!w->has_remote_pod_conns)
        return;
    w->has_remote_pod_conns = false;
    GS_LIST_EACH_SAFE(n, &w->clients.conns) {
        const struct conn *c = conn_of_link(n);

        if (!c->captured.is_for_remote_pod || c->draining)
            continue;
        if (directory_find(w, &c->captured.original).endpoint)
            w->has_remote_pod_conns = true;
        else
            conn_drain(n);
    }
}

void
pod_ports_free(struct worker *w)
{
    GS_ASSERT(gs_list_empty(&w->pods));
    for (struct inbox_item *item; (item = inbox_take(&w->pod_changes)); gs_free(item)) {
        if (item->fd >= 0)
            gs_fd_close(item->fd);
    }
    inbox_fini(&w->pod_changes);
}
