/* dataplane.h - starts the data plane with the options of the configuration, and connects it to the
 * control thread by sockets: workers forward requests between the admin APIs of nodes. */
#pragma once

#include <gossamer/drain.h>

#include "mesh/node/node.h"

struct admin;
struct gs_wake;
struct node_proxy;

struct node_proxy_options {
    struct node *node; /* sets .proxy and .peers.calls */
    void (*serve_peers)(struct admin *a,
                        int fd); /* serves requests of other nodes; takes ownership of fd */
    struct admin *admin;
    struct listeners *listeners;
    struct gs_wake *ejections;     /* sent when an endpoint was ejected or re-admitted */
    struct gs_wake *suspect_hints; /* sent when there are suspect hints */
    uint32_t workers;
    struct gs_slice learned; /* by the process before this one; may be empty */
    bool one_thread;         /* run on the node's loop */
};

/* *out is set even if this fails. */
gs_err node_proxy_start(const struct node_proxy_options *o, struct node_proxy **out,
                        struct gs_why *why) GS_MUST_CHECK;
/* Apply timeouts.* of the configuration. Allowed before the proxy starts. */
void node_proxy_configure(struct node *n);
/* These act like their counterparts in proxy.h, but also for a node without a proxy. */
size_t node_proxy_suspect_hints(struct node *n, struct gs_id out[static SUSPECT_HINTS_MAX]);
void node_proxy_adopt(struct node *n, int fd, const char *tunnel);
void node_proxy_drain(struct node *n, enum proxy_end how, const struct proxy_drain_events *events);
uint64_t node_proxy_in_flight(const struct node *n); /* requests and TCP connections */
void node_proxy_trim(struct node *n);
void node_proxy_export(struct node *n, struct gs_buf *out);
void node_proxy_escalate(struct node *n, enum proxy_end how);

/* Number of streams of other nodes that got the response 503 not-processed. NULL: 0. */
uint64_t node_proxy_refused(const struct node_proxy *p);
void node_proxy_free(struct node_proxy *p); /* after the loop has ended; accepts NULL */
