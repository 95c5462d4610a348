/* routes.h - manages the route that sends the range of virtual addresses to the loopback device:
 *
 *     ip route add 240.66.0.0/16 dev lo src 127.0.0.1 table local proto 66
 *
 * The route is in the table `local`, so that no routing rule of a VPN comes before it. But the
 * route's type is not `local`. With that type, an application that listens on 0.0.0.0 would get the
 * connections to virtual addresses whenever our nftables rules are missing. */
#pragma once

#include <gossamer/base/addr.h>

#include "mesh/features/capture/process/netlink.h"

struct route {
    struct gs_addr to;
    uint8_t bits;
    bool is_ours;
    uint32_t device; /* the index of the outgoing device; 0 if the route has none, or several */
};

/* Decodes RTM_NEWROUTE. Returns false if it is malformed, is not for IPv4, or is neither a unicast
 * nor a local route (for example a blackhole route). Pure. */
bool routes_decode(struct gs_slice payload, struct route *out);
/* Checks that the range of virtual addresses is unused. Returns GS_E_IN_USE if a route that is not
 * ours leads into it. fd is a socket of NETLINK_ROUTE. */
gs_err routes_check_free(int fd, const struct route *range, struct gs_why *why) GS_MUST_CHECK;
/* Adds our route for the virtual address range `range` if it is missing, and removes the routes
 * that we have added for any other range. If `range` is NULL, it removes all our routes. */
gs_err routes_set(int fd, const struct route *range, struct gs_why *why) GS_MUST_CHECK;

/* In a pod, packets with a mark are delivered locally, whatever their destination is:
 *
 *     ip rule add pref PRIORITY fwmark MARK lookup TABLE
 *     ip route add local default dev lo table TABLE */
struct marked_route {
    uint32_t priority, mark;
    uint8_t table;
};

/* The following functions take AF_INET or AF_INET6 as `family`. They return 0, also if nothing had
 * to change, or a value of errno. */

/* Adds the rule and the route if they are missing, and then sets *changed. If another program's
 * rule comes before m->priority, our rule moves in front of that one. */
int routes_add_marked(int fd, int family, const struct marked_route *m, bool *changed);
int routes_remove_marked(int fd, int family, const struct marked_route *m);

/* A socket that is bound to a device (SO_BINDTODEVICE) can use only the routes of that device. So a
 * client cannot reach the loopback address, to which a pod's connections are redirected, and a
 * server's marked replies would leave the pod. This adds the two routes that they need:
 *
 *     ip route add local 127.0.0.1 dev DEVICE table local proto 66 metric N
 *     ip route add local default dev DEVICE table TABLE proto 66 metric N
 *
 * Other hosts gain nothing from the first, because the kernel drops their packets to loopback
 * addresses before it looks for a route. */
int routes_add_device(int fd, int family, const struct marked_route *m, uint32_t device);
void routes_remove_devices(int fd, int family, const struct marked_route *m); /* all of them */
