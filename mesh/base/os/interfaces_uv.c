/* interfaces_uv.c - asks the kernel for the addresses and routes of this machine, and listens to
 * rtnetlink(7) to detect when they change. */
#include <gossamer/base/interfaces.h>

#include <errno.h>
#include <ifaddrs.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <stdio.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>

#include "mesh/base/os/loop_uv.h"

#define READS_MAX 256 /* netlink messages that are read in one turn of the loop */

static bool
is_link_local(const struct gs_addr *a)
{
    return a->family == 4 ? a->ip[0] == 169 && a->ip[1] == 254
                          : a->ip[0] == 0xfe && (a->ip[1] & 0xc0) == 0x80;
}

static uint8_t
prefix_bits(const struct sockaddr *netmask, const struct gs_addr *address)
{
    struct gs_addr mask;
    uint8_t bits = 0;

    if (!netmask || gs_addr_from_sockaddr(&mask, netmask) != GS_E_OK)
        return address->family == 4 ? 32 : 128;
    for (size_t i = 0; i < (mask.family == 4 ? 4 : 16); i++)
        bits += (uint8_t)__builtin_popcount(mask.ip[i]);
    return bits;
}

static size_t
list_addresses(struct gs_interface *out, size_t max, bool all)
{
    struct ifaddrs *list;
    size_t count = 0;

    if (getifaddrs(&list) != 0)
        return 0;
    for (const struct ifaddrs *i = list; i && count < max; i = i->ifa_next) {
        if (!i->ifa_addr || !(i->ifa_flags & IFF_UP) ||
            gs_addr_from_sockaddr(&out[count].address, i->ifa_addr) != GS_E_OK)
            continue;
        if (!all && ((i->ifa_flags & IFF_LOOPBACK) || is_link_local(&out[count].address)))
            continue;
        out[count].bits = prefix_bits(i->ifa_netmask, &out[count].address);
        (void)snprintf(out[count++].name, sizeof(out->name), "%s", i->ifa_name);
    }
    freeifaddrs(list);
    return count;
}

size_t
gs_interfaces_list(struct gs_interface *out, size_t max)
{
    return list_addresses(out, max, false);
}

size_t
gs_interfaces_list_all(struct gs_interface *out, size_t max)
{
    return list_addresses(out, max, true);
}

/* Connecting a datagram socket makes the kernel choose a source address, but sends no packets. */
bool
gs_interfaces_route(const struct gs_addr *to, struct gs_addr *out)
{
    struct sockaddr_storage sa;
    socklen_t len = gs_addr_to_sockaddr(to, &sa);
    int fd = socket(sa.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    bool found = false;

    if (fd < 0)
        return false;
    if (connect(fd, (struct sockaddr *)&sa, len) == 0) {
        len = sizeof(sa);
        found = getsockname(fd, (struct sockaddr *)&sa, &len) == 0 &&
                gs_addr_from_sockaddr(out, (struct sockaddr *)&sa) == GS_E_OK;
    }
    (void)close(fd);
    out->port = 0;
    return found && !gs_addr_is_any(out);
}

struct gs_interfaces {
    uv_poll_t poll;
    int fd;
    struct gs_loop *loop;
    void (*changed)(void *arg);
    void *arg;
};

/* Discards the netlink messages. Their content does not matter, because the callback lists the
 * addresses again. */
static void
on_readable(uv_poll_t *p, int status, int events GS_UNUSED)
{
    struct gs_interfaces *w = p->data;
    char byte;

    for (int i = 0; i < READS_MAX && (recv(w->fd, &byte, 1, 0) >= 0 || errno == ENOBUFS); i++)
        continue;
    /* An overflow of the netlink socket's buffer is reported as an error. libuv then stops polling,
     * so start it again. */
    if (status < 0)
        uv_poll_start(p, UV_READABLE, on_readable);
    gs_loop_clock(w->loop);
    w->changed(w->arg);
}

struct gs_interfaces *
gs_interfaces_watch(struct gs_loop *l, void (*changed)(void *arg), void *arg)
{
    struct sockaddr_nl groups = { .nl_family = AF_NETLINK,
                                  .nl_groups = RTMGRP_LINK | RTMGRP_IPV4_IFADDR |
                                               RTMGRP_IPV6_IFADDR | RTMGRP_IPV4_ROUTE |
                                               RTMGRP_IPV6_ROUTE };
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_ROUTE);
    struct gs_interfaces *w;

    if (fd < 0)
        return NULL;
    w = gs_alloc(sizeof(*w));
    *w = (struct gs_interfaces){ .fd = fd, .loop = l, .changed = changed, .arg = arg };
    if (bind(fd, (struct sockaddr *)&groups, sizeof(groups)) != 0 ||
        uv_poll_init(gs_loop_uv(l), &w->poll, fd) != 0) {
        (void)close(fd);
        gs_free(w);
        return NULL;
    }
    w->poll.data = w;
    uv_poll_start(&w->poll, UV_READABLE, on_readable);
    return w;
}

static void
on_closed(uv_handle_t *h)
{
    struct gs_interfaces *w = h->data;

    (void)close(w->fd);
    gs_free(w);
}

void
gs_interfaces_close(struct gs_interfaces *w)
{
    if (w)
        uv_close((uv_handle_t *)&w->poll, on_closed);
}
