/* network.c - reads the addresses and listening ports of a pod, and watches for changes; see
 * rtnetlink(7) and sock_diag(7). */
#include "mesh/features/kubernetes/parent/network.h"

#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <unistd.h>

#include <linux/inet_diag.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>

#include "mesh/features/capture/process/netlink.h"

/* The most notifications that one call takes, so that a pod which keeps changing its routes cannot
 * keep the parent in that loop. */
#define CHANGES_PER_CALL 64

/* ---- addresses ---- */

static bool
is_main(const struct gs_addr main[2], const struct gs_addr *a)
{
    return gs_addr_cmp_ip(a, &main[0]) == 0 || gs_addr_cmp_ip(a, &main[1]) == 0;
}

bool
network_list_addresses(const struct gs_addr main[2], struct pod_addresses *out)
{
    struct ifaddrs *all;

    if (getifaddrs(&all) != 0)
        return false;
    memset(out, 0, sizeof(*out));
    for (const struct ifaddrs *i = all; i; i = i->ifa_next) {
        struct pod_address *to = &out->items[out->count];
        struct gs_addr a;

        if (!i->ifa_addr || gs_addr_from_sockaddr(&a, i->ifa_addr) != GS_E_OK ||
            gs_addr_is_loopback(&a))
            continue;
        if (out->count >= POD_ADDRESSES_MAX - (is_main(main, &a) ? 0 : 2)) {
            out->omitted++;
            continue;
        }
        to->ip.family = a.family;
        memcpy(to->ip.ip, a.ip, a.family == 4 ? 4 : sizeof(a.ip));
        to->device = if_nametoindex(i->ifa_name);
        out->count++;
    }
    freeifaddrs(all);
    return true;
}

/* ---- listening ports ---- */

struct search {
    const struct gs_addr *ip;
    struct port_ranges *closed; /* single ports; those with a listener are removed */
};

/* Would this listener accept a connection to `ip`? An IPv6 listener accepts IPv4 too, if it is
 * bound to :: without IPV6_V6ONLY, or to an IPv4-mapped address. */
static bool
accepts(const struct inet_diag_msg *m, struct gs_slice attributes, const struct gs_addr *ip)
{
    static const uint8_t any[16], mapped[12] = { [10] = 0xff, 0xff };
    const uint8_t *bound = (const uint8_t *)m->id.idiag_src;
    size_t bytes = ip->family == 4 ? 4 : 16;
    uint8_t only_v6 = 0;

    if (m->idiag_family == AF_INET && ip->family == 6)
        return false;
    if (m->idiag_family == AF_INET6 && ip->family == 4) {
        (void)netlink_find(attributes, INET_DIAG_SKV6ONLY, &only_v6, sizeof(only_v6));
        if (memcmp(bound, mapped, sizeof(mapped)) != 0)
            return memcmp(bound, any, sizeof(any)) == 0 && !only_v6;
        bound += sizeof(mapped);
    }
    return memcmp(bound, any, bytes) == 0 || memcmp(bound, ip->ip, bytes) == 0;
}

static void
on_listener(void *arg, uint16_t type, struct gs_slice payload)
{
    const struct search *s = arg;
    struct port_ranges *closed = s->closed;
    struct inet_diag_msg m;
    uint32_t kept = 0;

    if (type != SOCK_DIAG_BY_FAMILY || !netlink_take_header(&payload, &m, sizeof(m)) ||
        !accepts(&m, payload, s->ip))
        return;
    for (uint32_t i = 0; i < closed->count; i++) {
        if (closed->items[i].first != ntohs(m.id.idiag_sport))
            closed->items[kept++] = closed->items[i];
    }
    memset(closed->items + kept, 0, (closed->count - kept) * sizeof(closed->items[0]));
    closed->count = kept;
}

bool
network_find_closed(const struct gs_addr *ip, const struct port_ranges *ports,
                    struct port_ranges *closed)
{
    struct search s = { ip, closed };
    int fd = netlink_open(NETLINK_SOCK_DIAG);
    bool is_known;

    memset(closed, 0, sizeof(*closed));
    for (const struct port_range *r = ports->items; r < ports->items + ports->count; r++) {
        for (uint32_t port = r->first; port <= r->last && closed->count < POD_PORTS_MAX; port++)
            closed->items[closed->count++] = (struct port_range){ (uint16_t)port, (uint16_t)port };
    }
    is_known = netlink_list_tcp(fd, AF_INET, 1 << TCP_LISTEN, on_listener, &s) == 0 &&
               netlink_list_tcp(fd, AF_INET6, 1 << TCP_LISTEN, on_listener, &s) == 0;
    if (!is_known)
        memset(closed, 0, sizeof(*closed));
    if (fd >= 0)
        close(fd);
    return is_known;
}

/* ---- changes ---- */

/* One epoll instance has the sockets of all pods, so the event loop needs only one handle. A socket
 * leaves it by being closed. */
int
network_changes_fd(void)
{
    static int fd = -1;

    if (fd < 0)
        fd = epoll_create1(EPOLL_CLOEXEC);
    return fd;
}

int
network_watch(void)
{
    struct sockaddr_nl groups = { .nl_family = AF_NETLINK,
                                  .nl_groups = RTMGRP_IPV4_IFADDR | RTMGRP_IPV4_ROUTE |
                                               RTMGRP_IPV4_RULE | RTMGRP_IPV6_IFADDR |
                                               RTMGRP_IPV6_ROUTE | 1u << (RTNLGRP_IPV6_RULE - 1) };
    int fd = netlink_open(NETLINK_ROUTE), error;

    if (fd < 0)
        return -1;
    /* We never read what has changed, so the smallest buffer is enough. An overflow is reported as
     * ENOBUFS, which counts as a change too. */
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &(int){ 0 }, sizeof(int));
    if (bind(fd, (struct sockaddr *)&groups, sizeof(groups)) == 0 &&
        epoll_ctl(network_changes_fd(), EPOLL_CTL_ADD, fd, &(struct epoll_event){ EPOLLIN }) == 0)
        return fd;
    error = errno;
    close(fd);
    errno = error;
    return -1;
}

bool
network_take_changes(int watch)
{
    unsigned count = 0;
    char byte;

    while (count < CHANGES_PER_CALL &&
           (recv(watch, &byte, 1, MSG_DONTWAIT) >= 0 || errno == ENOBUFS))
        count++;
    return count > 0;
}
