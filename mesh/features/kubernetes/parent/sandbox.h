/* sandbox.h - the network namespace of one pod, and what the parent keeps in it. The calls enter
 * the namespace on the calling thread, and return to the host's. */
#pragma once

#include "mesh/features/kubernetes/parent/network.h"

/* The network namespace of a pod. The struct is all zero if no namespace is open. */
struct sandbox {
    uint64_t netns; /* the inode */
    int fd;
    int nftables; /* the socket that owns the table with the redirects; -1: no rules of ours */
    int listeners[POD_LISTENERS];
    uint32_t listener_count;
    /* The pod already had gossamer's guard table (rules.h) when `nftables` was opened, so an
     * earlier parent had captured it. */
    bool had_rules;
    /* The pod's IP addresses, at most one of each family. An unused entry has family 0. */
    struct gs_addr ips[2];
    /* The remaining fields are private to sandbox.c. */
    int watch; /* from network_watch(); -1: none */
    /* The pod's routes and `addresses` may be out of date, because of a change in the pod, or
     * because the last attempt has failed. */
    bool is_stale;
    struct pod_addresses addresses;
    uint64_t written; /* the hash of what the pod's rules depend on besides the plan; 0: no rules */
    size_t guard_rules; /* how many rules the guard table had after they were written */
};

/* Opens the namespace of this process as the host's. Call it first. */
gs_err sandbox_setup(struct gs_why *why) GS_MUST_CHECK;
/* Moves the calling thread into the network namespace fd. Returns false and sets errno if that
 * fails. */
bool sandbox_enter(int fd);
void sandbox_leave(void);

/* Takes the descriptor. GS_E_DENIED: it is the host's namespace, or no network namespace at all. */
gs_err sandbox_open(struct sandbox *s, int fd) GS_MUST_CHECK;
/* Closes the pod's listeners, its nftables socket and the namespace. That removes the rules which
 * redirect the pod's connections to the node, unless another process has these sockets too. The
 * guard table (rules.h) and the routes stay in the pod. */
void sandbox_close(struct sandbox *s);
/* Like sandbox_close(), but keeps the descriptor of the namespace. */
void sandbox_close_sockets(struct sandbox *s);
void sandbox_find_addresses(struct sandbox *s); /* sets s->ips; sandbox_apply() does that too */
/* Brings listeners, routes and rules in line with the plan. */
gs_err sandbox_apply(struct sandbox *s, const struct pod_plan *plan, struct gs_why *why)
    GS_MUST_CHECK;
/* Keeps the pod in line with the plan that sandbox_apply() has last got. It restores the routes and
 * the guard table (rules.h) if a program in the pod has removed them, and then sets *restored. It
 * also follows the pod's devices, addresses and listeners. Cheap if nothing has changed. */
gs_err sandbox_repair(struct sandbox *s, const struct pod_plan *plan, bool *restored,
                      struct gs_why *why) GS_MUST_CHECK;
/* Returns whether the pod's addresses or routes have changed, so that sandbox_repair() has work. */
bool sandbox_has_changed(struct sandbox *s);
/* Does a connection in the pod still depend on gossamer's nftables tables or routes? Also returns
 * true if that cannot be found out. */
bool sandbox_is_in_use(const struct sandbox *s);
/* Removes gossamer's guard table (rules.h) and routes from the pod. An earlier process may have
 * left them there. */
gs_err sandbox_clean(const struct sandbox *s, struct gs_why *why) GS_MUST_CHECK;

/* Tests whether this machine can capture pods, by capturing a connection in a new, empty network
 * namespace. Sets out->proof and out->lacks. Call it before sandbox_apply(), whose rules depend on
 * the kernel's modules. */
void sandbox_prove(struct parent_status *out);
/* Tests whether the network plugin replaces ClusterIPs inside connect(). It uses the ClusterIP of
 * the API server, which kubelet puts into the environment. Returns false if that is missing, or if
 * the test is not possible. No packet leaves this machine. */
bool sandbox_is_balanced_at_connect(void);
