/* peer.c - asks the kernel about the other end of a TCP connection. If the peer is on this host,
 * the netlink interface sock_diag(7) finds its socket by the two addresses. That shows which user
 * and cgroup own the socket, and whether it is still open. */
#include "mesh/base/os/peer.h"

#include <errno.h>
#include <ifaddrs.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>
#include <net/if.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <gossamer/base/listener.h>
#include <gossamer/base/netns.h>

#define ORIGINAL_DST 80   /* SO_ORIGINAL_DST and IP6T_SO_ORIGINAL_DST */
#define LOOPBACK_DEVICE 1 /* its index in every network namespace */

struct question {
    struct nlmsghdr header;
    struct inet_diag_req_v2 request;
};

union answer {
    struct nlmsghdr header;
    char bytes[1024];
};

/* After a reset, getpeername() fails, although the bytes that came before can still be read.
 * SO_PEERNAME still works, but only with the exact length of the address. Do not look up a socket
 * with `even_if_reset`, because another user's connection may have the same addresses by now. */
static bool
read_addresses(int fd, bool even_if_reset, struct gs_addr *here, struct gs_addr *there)
{
    struct sockaddr_storage sa;
    socklen_t len = sizeof(sa);

    if (getsockname(fd, (struct sockaddr *)&sa, &len) != 0 ||
        gs_addr_from_sockaddr(here, (struct sockaddr *)&sa) != GS_E_OK)
        return false;
    if (getpeername(fd, (struct sockaddr *)&sa, &len) != 0 &&
        (!even_if_reset || getsockopt(fd, SOL_SOCKET, SO_PEERNAME, &sa, &len) != 0))
        return false;
    return gs_addr_from_sockaddr(there, (struct sockaddr *)&sa) == GS_E_OK;
}

static bool
addresses_of(int fd, struct gs_addr *here, struct gs_addr *there)
{
    return read_addresses(fd, false, here, there);
}

/* Asks the kernel for the socket whose own address is `there`: see sock_diag(7). A socket that is
 * bound to a device (SO_BINDTODEVICE) is found only with the index of that device. */
static bool
ask(const struct gs_addr *here, const struct gs_addr *there, unsigned device, union answer *a)
{
    /* The socket stays open, because opening it costs more than a query. */
    static _Thread_local int netlink = -1;
    struct question q = { .header = { .nlmsg_len = sizeof(q),
                                      .nlmsg_type = SOCK_DIAG_BY_FAMILY,
                                      .nlmsg_flags = NLM_F_REQUEST },
                          .request = { .sdiag_family = there->family == 4 ? AF_INET : AF_INET6,
                                       .sdiag_protocol = IPPROTO_TCP,
                                       .idiag_states = UINT32_MAX } };
    struct inet_diag_sockid *id = &q.request.id;
    ssize_t n;

    if (netlink < 0)
        netlink = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    if (netlink < 0)
        return false;
    id->idiag_if = device;
    id->idiag_sport = htons(there->port);
    id->idiag_dport = htons(here->port);
    memcpy(id->idiag_src, there->ip, sizeof(there->ip));
    memcpy(id->idiag_dst, here->ip, sizeof(here->ip));
    id->idiag_cookie[0] = id->idiag_cookie[1] = INET_DIAG_NOCOOKIE;
    if (send(netlink, &q, sizeof(q), 0) != (ssize_t)sizeof(q))
        return false;
    n = recv(netlink, a, sizeof(*a), MSG_DONTWAIT); /* the kernel has answered inside send() */
    return n >= (ssize_t)sizeof(a->header) && a->header.nlmsg_len <= (size_t)n;
}

/* Returns the socket that the kernel's response describes, or NULL if it found none. */
static const struct inet_diag_msg *
socket_of(union answer *a)
{
    return a->header.nlmsg_type == SOCK_DIAG_BY_FAMILY &&
                   a->header.nlmsg_len >= NLMSG_LENGTH(sizeof(struct inet_diag_msg))
               ? NLMSG_DATA(&a->header)
               : NULL;
}

bool
peer_has_closed(int fd)
{
    struct gs_addr here, there;
    union answer a;

    if (!addresses_of(fd, &here, &there) || !ask(&here, &there, LOOPBACK_DEVICE, &a))
        return false;
    if (socket_of(&a))
        return socket_of(&a)->idiag_inode == 0; /* no process has the socket open */
    if (a.header.nlmsg_type == NLMSG_ERROR &&
        a.header.nlmsg_len >= NLMSG_LENGTH(sizeof(struct nlmsgerr))) {
        const struct nlmsgerr *e = NLMSG_DATA(&a.header);

        /* The peer has no socket here. At a loopback address, that means that it has closed its
         * socket. At any other address, the peer may be on another host. */
        return e->error == -ENOENT && gs_addr_is_loopback(&there);
    }
    return false;
}

/* Returns the index of the device that has this address, or 0 if this host does not have the
 * address. A test with bind() would be simpler, but with net.ipv4.ip_nonlocal_bind, bind() succeeds
 * for any address. */
static unsigned
device_of(const struct gs_addr *a)
{
    struct ifaddrs *list;
    struct gs_addr own;
    unsigned device = 0;

    if (getifaddrs(&list) != 0)
        return 0;
    for (const struct ifaddrs *i = list; i && device == 0; i = i->ifa_next) {
        if (i->ifa_addr && gs_addr_from_sockaddr(&own, i->ifa_addr) == GS_E_OK &&
            gs_addr_cmp_ip(&own, a) == 0)
            device = if_nametoindex(i->ifa_name);
    }
    freeifaddrs(list);
    return device;
}

bool
peer_is_here(int fd)
{
    struct gs_addr here, there;

    return read_addresses(fd, true, &here, &there) &&
           (gs_addr_is_loopback(&there) || gs_addr_cmp_ip(&here, &there) == 0 ||
            device_of(&there) > 0);
}

/* Looks up the client's socket of a connection. If there is no such connection, the kernel returns
 * a listener on the client's port instead, so a listener does not count. */
static bool
find_client(const struct gs_addr *here, const struct gs_addr *there, unsigned device,
            union answer *a)
{
    return ask(here, there, device, a) && socket_of(a) && socket_of(a)->idiag_state != TCP_LISTEN;
}

static struct gs_owner
owner_of(const union answer *a)
{
    struct gs_owner owner = { .cgroup = 0 };
    struct inet_diag_msg m;
    struct rtattr attribute;

    memcpy(&m, a->bytes + NLMSG_HDRLEN, sizeof(m));
    owner.uid = m.idiag_uid;
    for (size_t at = NLMSG_SPACE(sizeof(m)); at + RTA_LENGTH(8) <= a->header.nlmsg_len;
         at += RTA_ALIGN(attribute.rta_len)) {
        memcpy(&attribute, a->bytes + at, sizeof(attribute));
        if (attribute.rta_len < sizeof(attribute))
            break;
        if (attribute.rta_type == INET_DIAG_CGROUP_ID)
            memcpy(&owner.cgroup, a->bytes + at + RTA_LENGTH(0), sizeof(owner.cgroup));
    }
    return owner;
}

struct gs_owner
peer_owner(int fd)
{
    struct gs_addr here, there;
    union answer a;
    const struct inet_diag_msg *m = NULL;

    if (addresses_of(fd, &here, &there) && (find_client(&here, &there, LOOPBACK_DEVICE, &a) ||
                                            find_client(&here, &there, device_of(&here), &a)))
        m = socket_of(&a);
    /* The kernel reports root as the owner of a closed socket (inode 0), so that owner is
     * unknown. */
    return m && m->idiag_inode != 0 ? owner_of(&a) : GS_OWNER_NONE;
}

unsigned
gs_listen_device(const struct gs_addr *addr)
{
    return gs_addr_is_loopback(addr) ? LOOPBACK_DEVICE : device_of(addr);
}

/* Returns the owner of the socket that listens on `addr`. If `device` is 0, the address does not
 * belong to this host. We must not ask the kernel then, because it would match a local listener on
 * 0.0.0.0 even to another host's address. */
struct gs_owner
gs_listen_owner(const struct gs_addr *addr, unsigned device)
{
    union answer a;
    bool found = device != 0 && ask(&(struct gs_addr){ 0 }, addr, device, &a) && socket_of(&a);

    return found && socket_of(&a)->idiag_state == TCP_LISTEN ? owner_of(&a) : GS_OWNER_NONE;
}

/* Returns the device to which the client of a redirected connection has bound its socket, or 0.
 * Such a client reaches the listener by a route of its own device (routes_add_device()), so the
 * kernel records that device as the one on which the connection has arrived. For a TCP socket, it
 * reports that record through these two options, the first only if the listener has IP_PKTINFO. */
static uint32_t
bound_device(int fd, uint8_t family)
{
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof(struct in_pktinfo))];
    } options = { .bytes = { 0 } };
    struct in_pktinfo info = { 0 };
    socklen_t len = family == 4 ? sizeof(options) : sizeof(info.ipi_ifindex);

    if (family == 6)
        (void)getsockopt(fd, SOL_IPV6, IPV6_MULTICAST_IF, &info.ipi_ifindex, &len);
    else if (getsockopt(fd, SOL_IP, IP_PKTOPTIONS, &options, &len) == 0 &&
             options.header.cmsg_type == IP_PKTINFO)
        memcpy(&info, options.bytes + CMSG_LEN(0), sizeof(info));
    return info.ipi_ifindex > LOOPBACK_DEVICE ? (uint32_t)info.ipi_ifindex : 0;
}

bool
gs_netns_ends(int fd, struct gs_netns_ends *out)
{
    struct sockaddr_storage sa;
    struct gs_addr here;
    socklen_t len;

    if (!addresses_of(fd, &here, &out->client))
        return false;
    out->listener_port = here.port;
    out->device = here.port == POD_OUTBOUND_PORT ? bound_device(fd, here.family) : 0;
    len = here.family == 4 ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6);
    return getsockopt(fd, here.family == 4 ? SOL_IP : SOL_IPV6, ORIGINAL_DST, &sa, &len) == 0 &&
           gs_addr_from_sockaddr(&out->original, (struct sockaddr *)&sa) == GS_E_OK &&
           !gs_addr_eq(&out->original, &here);
}

enum gs_netns_client
gs_netns_client_of(int fd, const struct gs_netns_ends *ends)
{
    union answer a;
    char byte;

    if (!find_client(&ends->original, &ends->client, 0, &a))
        return GS_NETNS_CLIENT_OTHER;
    if (socket_of(&a)->idiag_inode != 0) /* a closed socket shows root, whoever has owned it */
        return socket_of(&a)->idiag_uid == 0 ? GS_NETNS_CLIENT_HOST_ROOT : GS_NETNS_CLIENT_OTHER;
    return recv(fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) == 0 ? GS_NETNS_CLIENT_HOST_GONE
                                                            : GS_NETNS_CLIENT_OTHER;
}

struct gs_addr
peer_address(int fd)
{
    struct sockaddr_storage sa;
    socklen_t len = sizeof(sa);
    struct gs_addr a;

    if (getpeername(fd, (struct sockaddr *)&sa, &len) != 0 ||
        gs_addr_from_sockaddr(&a, (struct sockaddr *)&sa) != GS_E_OK)
        return (struct gs_addr){ 0 };
    return a;
}
