/* unserved.h - finds the addresses of services that nothing could serve: they have no endpoint that
 * the proxy would try, and no route for any caller on this node. Pure. */
#pragma once

#include <gossamer/snapshot.h>

enum unserved_scope {
    /* For pods on Kubernetes: the cluster's addresses of Services with any protocol, which
     * kube-proxy would refuse too. */
    UNSERVED_PODS,
    /* The virtual addresses that capture gives to TCP services. HTTP services are not listed,
     * because their clients get a 503 from the proxy instead of a refused connection. */
    UNSERVED_CAPTURE,
    UNSERVED_SCOPES,
};

struct unserved_port {
    struct gs_addr address;
    struct gs_slice ns, name; /* of the service */
    const char *why;
    uint64_t since_ms; /* when its refusal began, by the loop's clock; refusals.c sets it */
    /* The service has not been served since this node learnt of it; refusals.c sets it. */
    bool is_new;
    /* The port's position among the ports of its namespace. If the list is too long, shorten()
     * drops the highest ranks. */
    size_t rank;
};

struct unserved { /* sorted by address, as refused.h requires */
    struct unserved_port *items;
    size_t count, cap;
    size_t omitted; /* how many addresses were left out because of the limits */
    struct {
        uint64_t *items;
        size_t count, cap;
    } served; /* sorted hashes of the other ports of services, for unserved_has_served() */
    struct gs_arena arena;
};

struct unserved *unserved_new(void);    /* empty */
void unserved_free(struct unserved *u); /* accepts NULL */
/* Fills the empty list u, which afterwards borrows nothing from the snapshot. ns is the node's own
 * namespace. */
void unserved_find(struct unserved *u, const struct snapshot *root, enum unserved_scope scope,
                   struct gs_slice ns);
/* Returns the port with this address, or NULL if the list has none. */
const struct unserved_port *unserved_at(const struct unserved *u, const struct gs_addr *a);
/* Could the port of this service, which another list has, be served when u was made? */
bool unserved_has_served(const struct unserved *u, const struct unserved_port *p);
