/* network.c - reads the addresses of a pod, and watches for changes; see
 * rtnetlink(7). */
#include "mesh/kubernetes/parent/network.h"

#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netinet/in.h>
#include <sys/epoll.h>
#include <unistd.h>

#include <linux/rtnetlink.h>

#include "mesh/capture/process/netlink.h"

/* The most notifications that one call takes, so that a pod which keeps changing its routes cannot
 * keep the parent in that loop. */
#define CHANGES_PER_CALL 64

/* ---- addresses ---- */

static bool
is_main(const struct gs_addr main[2], const struct gs_addr *a)
{
    return gs_addr_cmp_ip(a, &main[0]) == 0 || gs_addr_cmp_ip(a, &main[1]) == 0;
}

void
network_list_addresses(const struct gs_addr main[2], struct pod_addresses *out)
{
    struct ifaddrs *all;

    memset(out, 0, sizeof(*out));
    if (getifaddrs(&all) != 0)
        return;
    for (const struct ifaddrs *i = all; i; i = i->ifa_next) {
        struct pod_address *to = &out->items[out->count];
        struct gs_addr a;

        if (!i->ifa_addr || (i->ifa_flags & IFF_LOOPBACK) ||
            gs_addr_from_sockaddr(&a, i->ifa_addr) != GS_E_OK)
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
