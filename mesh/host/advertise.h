/* advertise.h - chooses the address that this node announces. */
#pragma once

#include <gossamer/base/addr.h>

struct config;

struct advertise_hints {
    struct gs_addr seen;         /* where a peer sees this node; family 0: unknown */
    const struct gs_addr *peers; /* those of family 0 are skipped */
    size_t peer_count;
    uint8_t family; /* of the gossip socket */
};

bool advertise_is_fixed(const struct config *c);  /* by one of the first two rules below */
bool advertise_is_local(const struct gs_addr *a); /* an interface has it, whatever the port */
struct gs_addr
advertise_inbound(const struct config *c); /* proxy.advertise, or else proxy.inbound */
/* Does a default address have to accept IPv6 too? Yes if the machine has only IPv6, or gossip.join
 * has such an address. Otherwise no, because many firewalls filter only IPv4. */
bool advertise_needs_ipv6(const struct config *c);
/* The inbound ports that a seed may have; returns their number. Nodes with one configuration have
 * the same port, but a mapped port may be this node's alone. */
size_t advertise_seed_ports(const struct config *c, uint16_t out[static 2]);
/* The address under which other nodes reach this one. The first that applies:
 *     given       gossip.advertise
 *     bind        gossip.bind, if it is not a wildcard
 *     peer        where a peer sees this node, if an interface has that address
 *     route       the source address for packets to a peer, or by the default route
 *     interface   the first address of an interface
 *     loopback    127.0.0.1 or ::1
 * Container bridges are skipped, because other hosts have the same address.
 * The port is that of gossip.bind, unless gossip.advertise has one.
 * how   the name of the rule, for the log */
struct gs_addr advertise_find(const struct config *c, const struct advertise_hints *h,
                              const char **how);
