/* advertise.h - chooses the address that this node announces to other nodes, so that they can reach
 * it. */
#pragma once

#include <gossamer/base/addr.h>

struct config;

#define ADVERTISE_MEMBERS_MAX 32

struct advertise_members { /* a sample of the live members */
    struct gs_addr items[ADVERTISE_MEMBERS_MAX];
    size_t count;
};

struct advertise_hints {
    struct gs_addr seen; /* where a peer sees this node; family 0: unknown */
    /* The addresses of other nodes, to which we look for a route. Those of family 0 are skipped. */
    const struct gs_addr *peers;
    size_t peer_count;
    uint8_t family;         /* the address family of the gossip socket: 4 or 6 */
    struct gs_addr current; /* the address that the node announces now; family 0: none */
    struct advertise_members full, limited;
};

/* Does the configuration decide the address, by the rule "given" or "bind" of advertise_find()? */
bool advertise_is_fixed(const struct config *c);
/* Does this machine have the address? The port is ignored. */
bool advertise_is_local(const struct gs_addr *a);
struct gs_addr
advertise_inbound(const struct config *c); /* proxy.advertise, or else proxy.inbound */
/* Must a listener with the default address accept IPv6 too? That is so if the machine has only
 * IPv6, or if it has IPv6 and a gossip setting names an IPv6 address. Otherwise we stay with IPv4,
 * because many firewalls filter only that. */
bool advertise_needs_ipv6(const struct config *c);
/* Lists the ports at which a seed (a node in gossip.join) may accept connections from nodes, and
 * returns their number. Nodes with the same configuration have the same port, so we try the port of
 * our own proxy.inbound. If proxy.advertise has another port because ours is mapped, the seed may
 * or may not have that mapping, so both ports are listed. */
size_t advertise_seed_ports(const struct config *c, uint16_t out[static 2]);
/* The address under which other nodes reach this one. The first that applies:
 *     given       gossip.advertise
 *     bind        gossip.bind, if it is not a wildcard
 *     members     an address of the interface that leads to most members, if the rules below would
 *                 choose another interface
 *     peer        where a peer sees this node, if an interface has that address
 *     route       the source address for packets to a peer, or by the default route
 *     interface   the first address of an interface
 *     loopback    127.0.0.1 or ::1
 * Container bridges are skipped, because other hosts have the same address.
 * The port is that of gossip.bind, unless gossip.advertise has one.
 * how   the name of the rule, for the log */
struct gs_addr advertise_find(const struct config *c, const struct advertise_hints *h,
                              const char **how);
