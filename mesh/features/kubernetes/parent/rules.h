/* rules.h - the two nftables tables in a pod's network namespace, and their chains. A *delivery* is
 * a connection from the node to the pod's application, with the caller's address as its source. A
 * *knock* is a handshake from a calling pod that only tests NetworkPolicy.
 *
 * The kernel deletes the first table when the netlink socket that wrote it is closed, so that no
 * pod's connections are redirected to a dead process. The second table, the *guard*, stays until
 * the pod leaves the mesh. It makes the pod *fail closed*: two of its chains match the same
 * connections as the redirects, and run right after them. The kernel skips the remaining NAT chains
 * once one has redirected a connection, so those two act only while the redirects are missing.
 *
 *     table inet gossamer
 *       out    new connections of the pod go to loopback:4141, except those of the node;
 *              those to an address in the sets of capture/process/refused.h are reset
 *       in     new connections to a listening port go to :4142
 *       apart  a delivery has the caller's address, so it gets a conntrack zone of its own
 *       back   marks the replies to a delivery, which a routing rule then keeps in the pod
 *       inner  marks such replies if they come from a network inside the pod, to which the
 *              pod forwards a port
 *       probes exists only on a kernel that lacks a module; see below
 *       learn_local, learn_forwarded   record where the pod's own NAT rules have sent a knock
 *       follow sends a caller's deliveries to where its knock went; deliveries start inside
 *              the pod, so they skip the pod's NAT rules in prerouting
 *     table inet gossamer_guard
 *       keep   keeps NAT on when the first table is gone, so that clients see the end of
 *              their redirected connections to a dead process
 *       in     under a policy, refuses connections that were not redirected, except kubelet's
 *              probes
 *       closed_out   drops what `out` would redirect; the client repeats its SYN, so connect()
 *              waits for the next gossamer
 *       closed_in    resets what `in` would redirect, except kubelet's probes, so that the caller
 *              tries another pod at once
 *
 * The chain `in` of the first table uses two modules that several common kernels lack:
 *
 *   - nft_fib_inet tests whether a destination is the pod itself. Without it, the rules list the
 *     pod's addresses, and the parent writes them again when the list changes.
 *   - nft_socket tests whether the pod listens on a port. Without it, all ports are redirected. But
 *     then a tcpSocket probe would always succeed, because the node accepts it. So the parent looks
 *     for probe ports without a listener, and kubelet's connections to those are not redirected.
 *
 * Both lists can be out of date for a moment. That must not let anyone past the node, and the guard
 * does not stop connections from kubelet's address, which NodePort traffic has too. So the chain
 * `probes` refuses those. */
#pragma once

#include "mesh/features/kubernetes/parent/network.h"

#define RULES_TABLE "gossamer"
#define RULES_GUARD_TABLE "gossamer_guard"
#define MARK_DIRECT 0x4140
#define MARK_REPLY 0x4141
#define MARK_DELIVERY 0x4142

struct rules {
    const struct pod_plan *plan;
    struct gs_addr kubelet[2]; /* the source addresses of probes; family 0: none */
    /* Also redirect connections over the loopback device. This is for the self-test, whose network
     * namespace has no other device. */
    bool captures_loopback;
    uint32_t lacks;                        /* bits of enum kernel_lack */
    const struct pod_addresses *addresses; /* needed with LACKS_NFT_FIB */
    /* With LACKS_NFT_SOCKET: the probe ports that have no listener, for each entry of `kubelet`. */
    struct port_ranges closed[2];
};

/* Returns LACKS_NFT_SOCKET and LACKS_NFT_FIB, as far as they apply to this kernel. It leaves a
 * table behind, so fd must be a NETLINK_NETFILTER socket in a network namespace for tests. */
uint32_t rules_find_lacks(int fd);

/* Writes the pod's rules in one transaction, so a failure changes nothing. fd is a
 * NETLINK_NETFILTER socket in the pod. */
gs_err rules_write(int fd, const struct rules *rules, struct gs_why *why) GS_MUST_CHECK;
/* Removes the guard, the nftables table that refuses inbound connections which bypass the node. No
 * socket owns that table, so it does not disappear by itself. Returns GS_E_NOT_FOUND if the pod has
 * no guard. */
gs_err rules_remove_guard(int fd, struct gs_why *why) GS_MUST_CHECK;
