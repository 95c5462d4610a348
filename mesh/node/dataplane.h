/* dataplane.h - starts the proxy with the options of the configuration. It also connects each
 * worker to the control thread by a socket pair, because the workers carry the requests that one
 * node sends to the admin API of another. */
#pragma once

#include <gossamer/drain.h>

#include "mesh/node/node.h"

struct admin;
struct node_proxy;

struct node_proxy_options {
    struct node *node; /* node_proxy_start() sets its .proxy and .peers.calls */
    void (*serve_peers)(struct admin *a,
                        int fd); /* serves requests of other nodes; takes ownership of fd */
    struct admin *admin;
    struct listeners *listeners;
    struct gs_wake *ejections;     /* sent when an endpoint was ejected or re-admitted */
    struct gs_wake *suspect_hints; /* sent when a worker has lost a connection to another node */
    uint32_t workers;
    /* After a take-over, what the former process's proxy had learned, as its proxy_export() has
     * written it. Otherwise empty. */
    struct gs_slice learned;
    bool one_thread; /* run on the node's loop */
};

/* Starts the proxy. *out is set even if the start fails, so always pass it to node_proxy_free(). */
gs_err node_proxy_start(const struct node_proxy_options *o, struct node_proxy **out,
                        struct gs_why *why) GS_MUST_CHECK;
/* Passes the timeouts and the proxy's other reloadable settings from the configuration to the
 * snapshot. May be called before the proxy starts. */
void node_proxy_configure(struct node *n);
/* These act like their counterparts in proxy.h, but also for a node without a proxy. */
size_t node_proxy_suspect_hints(struct node *n, struct gs_id out[static SUSPECT_HINTS_MAX]);
void node_proxy_adopt(struct node *n, int fd, const char *tunnel);
void node_proxy_drain(struct node *n, enum proxy_end how, const struct proxy_drain_events *events);
uint64_t node_proxy_in_flight(const struct node *n); /* requests and TCP connections */
void node_proxy_trim(struct node *n);
void node_proxy_export(struct node *n, struct gs_buf *out);
void node_proxy_escalate(struct node *n, enum proxy_end how);

/* The number of streams from other nodes that this node has refused with 503 as not processed.
 * Returns 0 if p is NULL. */
uint64_t node_proxy_refused(const struct node_proxy *p);
void node_proxy_free(struct node_proxy *p); /* after the loop has ended; accepts NULL */
