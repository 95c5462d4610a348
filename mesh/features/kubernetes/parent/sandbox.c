/* sandbox.c - sets up listeners, routes and rules in a pod; see setns(2) and ioctl_ns(2). */
#include "mesh/features/kubernetes/parent/sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <ifaddrs.h>
#include <inttypes.h>
#include <net/if.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <linux/inet_diag.h>
#include <linux/nsfs.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>

#include <gossamer/base/log.h>
#include <gossamer/base/netns.h>

#include "mesh/features/capture/process/nft.h"
#include "mesh/features/capture/process/routes.h"
#include "mesh/features/kubernetes/parent/rules.h"

#define OWN_NAMESPACE "/proc/thread-self/ns/net"
#define BACKLOG 4096
#define PROOF_MS 2000
#define DIVERTED_MS 100 /* the kernel responds on loopback at once */

static const struct marked_route replies = { 4140, MARK_REPLY, 41 };

static int host = -1;
static uint64_t host_inodes[2]; /* the network namespaces of this process and of process 1 */
static uint32_t lacks;          /* bits of enum kernel_lack, from sandbox_prove() */

/* ---- namespaces ---- */

gs_err
sandbox_setup(struct gs_why *why)
{
    struct stat st;

    if ((host = open(OWN_NAMESPACE, O_RDONLY | O_CLOEXEC)) < 0 || fstat(host, &st) != 0)
        return gs_refuse(why, GS_E_IO, "cannot open " OWN_NAMESPACE ": %s", strerror(errno));
    host_inodes[0] = st.st_ino;
    if (stat("/proc/1/ns/net", &st) == 0)
        host_inodes[1] = st.st_ino;
    return GS_E_OK;
}

bool
sandbox_enter(int fd)
{
    return setns(fd, CLONE_NEWNET) == 0;
}

void
sandbox_leave(void)
{
    int error = errno;
    bool is_back = sandbox_enter(host);

    GS_ASSERT(is_back);
    errno = error;
}

static gs_err
refuse_entry(struct gs_why *why)
{
    return gs_refuse(why, GS_E_DENIED,
                     "cannot enter a network namespace: %s; that needs CAP_SYS_ADMIN, and "
                     "AppArmor or SELinux must allow it",
                     strerror(errno));
}

gs_err
sandbox_open(struct sandbox *s, int fd)
{
    struct stat st;

    if (fd < 0)
        return GS_E_DENIED;
    if (ioctl(fd, NS_GET_NSTYPE) != CLONE_NEWNET || fstat(fd, &st) != 0 ||
        st.st_ino == host_inodes[0] || st.st_ino == host_inodes[1]) {
        close(fd);
        return GS_E_DENIED;
    }
    *s = (struct sandbox){ .netns = st.st_ino, .fd = fd, .nftables = -1, .watch = -1 };
    return GS_E_OK;
}

static void
close_listeners(struct sandbox *s)
{
    while (s->listener_count > 0)
        close(s->listeners[--s->listener_count]);
}

void
sandbox_close_sockets(struct sandbox *s)
{
    if (s->netns && s->nftables >= 0)
        close(s->nftables);
    if (s->netns && s->watch >= 0)
        close(s->watch);
    s->nftables = s->watch = -1;
    close_listeners(s);
}

void
sandbox_close(struct sandbox *s)
{
    sandbox_close_sockets(s);
    if (s->netns)
        close(s->fd);
    *s = (struct sandbox){ 0 };
}

/* ---- inside the namespace ---- */

/* Brings lo up, because some runtimes do that only after the CNI plugins have run. Returns true if
 * it was down. */
static bool
raise_loopback(void)
{
    struct ifreq device = { .ifr_name = "lo" };
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    bool was_down;

    if (fd < 0)
        return false;
    was_down = ioctl(fd, SIOCGIFFLAGS, &device) == 0 && !(device.ifr_flags & IFF_UP);
    if (was_down) {
        device.ifr_flags |= IFF_UP;
        (void)ioctl(fd, SIOCSIFFLAGS, &device);
    }
    close(fd);
    return was_down;
}

/* IP_FREEBIND lets the listener bind to ::1 even in a pod that has IPv6 turned off. */
static int
listen_at(const struct gs_addr *address)
{
    struct sockaddr_storage sa;
    socklen_t len = gs_addr_to_sockaddr(address, &sa);
    int fd = socket(sa.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    int one = 1, error;

    if (fd < 0)
        return -1;
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
    (void)setsockopt(fd, IPPROTO_IP, IP_FREEBIND, &one, sizeof(one));
    if (address->family == 6)
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &one, sizeof(one));
    if (bind(fd, (struct sockaddr *)&sa, len) == 0 && listen(fd, BACKLOG) == 0)
        return fd;
    error = errno;
    close(fd);
    errno = error;
    return -1;
}

static gs_err
open_listeners(struct sandbox *s, struct gs_why *why)
{
    static const struct gs_addr addresses[POD_LISTENERS] = {
        { 4, POD_OUTBOUND_PORT, { 127, 0, 0, 1 } },
        { 4, POD_INBOUND_PORT, { 0 } },
        { 6, POD_OUTBOUND_PORT, { [15] = 1 } },
        { 6, POD_INBOUND_PORT, { 0 } },
    };

    for (const struct gs_addr *a = addresses; a < addresses + POD_LISTENERS; a++) {
        int fd = listen_at(a);

        if (fd >= 0) {
            s->listeners[s->listener_count++] = fd;
        } else if (errno != EAFNOSUPPORT) {
            (void)gs_refuse(why, GS_E_IO, "cannot listen on port %u in the pod: %s", a->port,
                            strerror(errno));
            close_listeners(s);
            return GS_E_IO;
        }
    }
    /* gs_netns_ends() needs this option. */
    (void)setsockopt(s->listeners[0], IPPROTO_IP, IP_PKTINFO, &(int){ 1 }, sizeof(int));
    return GS_E_OK;
}

/* Turns the results of a change of the routes into an error. An IPv6 error is ignored unless the
 * pod has an IPv6 address, because the pod may lack IPv6 altogether. */
static gs_err
judge_routes(const struct sandbox *s, int error, int error6, struct gs_why *why)
{
    if (!error && (s->ips[0].family == 6 || s->ips[1].family == 6))
        error = error6;
    if (error)
        return gs_refuse(why, GS_E_IO, "cannot change the pod's routing rules: %s",
                         strerror(error));
    return GS_E_OK;
}

/* Adds the routes that keep the application's replies to the node inside the pod, and sets *added
 * if they were missing. Without them the replies would leave the pod, because the node connects
 * with the caller's address. It also adds the routes for sockets that are bound to a device. */
static gs_err
add_routes(const struct sandbox *s, bool *added, struct gs_why *why)
{
    int fd = netlink_open(NETLINK_ROUTE), error, error6;

    if (fd < 0)
        return judge_routes(s, errno, 0, why);
    error = routes_add_marked(fd, AF_INET, &replies, added);
    error6 = routes_add_marked(fd, AF_INET6, &replies, added);
    GS_VEC_EACH(const struct pod_address, a, &s->addresses) {
        /* This fails for a device that is down or gone, which no socket can use anyway. */
        (void)routes_add_device(fd, a->ip.family == 4 ? AF_INET : AF_INET6, &replies, a->device);
    }
    close(fd);
    return judge_routes(s, error, error6, why);
}

static gs_err
remove_routes(const struct sandbox *s, struct gs_why *why)
{
    int fd = netlink_open(NETLINK_ROUTE), error, error6;

    if (fd < 0)
        return judge_routes(s, errno, 0, why);
    error = routes_remove_marked(fd, AF_INET, &replies);
    error6 = routes_remove_marked(fd, AF_INET6, &replies);
    routes_remove_devices(fd, AF_INET, &replies);
    routes_remove_devices(fd, AF_INET6, &replies);
    close(fd);
    return judge_routes(s, error, error6, why);
}

/* The first address of each family, except loopback and link-local ones. */
static void
find_addresses(struct sandbox *s)
{
    struct ifaddrs *all;
    size_t count = 0;

    if (getifaddrs(&all) != 0)
        return;
    for (const struct ifaddrs *i = all; i && count < GS_COUNT(s->ips); i = i->ifa_next) {
        struct gs_addr a;

        if (!i->ifa_addr || (i->ifa_flags & IFF_LOOPBACK))
            continue;
        if (gs_addr_from_sockaddr(&a, i->ifa_addr) == GS_E_OK && !gs_addr_is_metadata(&a) &&
            (count == 0 || a.family != s->ips[0].family))
            s->ips[count++] = a;
    }
    freeifaddrs(all);
}

void
sandbox_find_addresses(struct sandbox *s)
{
    if (!sandbox_enter(s->fd))
        return;
    find_addresses(s);
    sandbox_leave();
}

/* Opens the sockets that are missing, reads the pod's addresses, and adds its routes. Sets
 * *added_routes if a program has removed those. They also vanish when the runtime takes lo down at
 * the end of a pod, which is nobody's fault. */
static gs_err
prepare(struct sandbox *s, bool *added_routes, struct gs_why *why)
{
    bool was_down = raise_loopback();
    gs_err e;

    if (s->listener_count == 0 && (e = open_listeners(s, why)) != GS_E_OK)
        return e;
    if (s->nftables < 0) {
        if ((s->nftables = netlink_open(NETLINK_NETFILTER)) < 0)
            return gs_refuse(why, GS_E_UNSUPPORTED, "cannot use nfnetlink: %s", strerror(errno));
        s->had_rules = nft_find_table(s->nftables, RULES_GUARD_TABLE) == 0;
    }
    /* Start to watch before reading, so that no change falls in between. */
    if (s->watch < 0 && (s->watch = network_watch()) < 0)
        return gs_refuse(why, GS_E_IO, "cannot watch the pod's routes: %s", strerror(errno));
    find_addresses(s);
    if (!network_list_addresses(s->ips, &s->addresses))
        return gs_refuse(why, GS_E_IO, "cannot list the pod's addresses: %s", strerror(errno));
    if (s->addresses.omitted > 0)
        LOG_WARN("pod.too_many_addresses", "address=%s limit=%d omitted=%" PRIu32,
                 gs_addr_ip_text(&s->ips[0], (char[GS_ADDR_TEXT]){ 0 }), POD_ADDRESSES_MAX,
                 s->addresses.omitted);
    e = add_routes(s, added_routes, why);
    if (was_down)
        *added_routes = false;
    return e;
}

/* ---- applying ---- */

/* The source address that the host, and so kubelet, uses for this destination. Sends nothing. */
static struct gs_addr
source_for(struct gs_addr to)
{
    struct gs_addr from = { 0 };
    struct sockaddr_storage sa;
    socklen_t len;
    int fd;

    if (to.family == 0)
        return from;
    to.port = POD_INBOUND_PORT;
    len = gs_addr_to_sockaddr(&to, &sa);
    if ((fd = socket(sa.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0)) < 0)
        return from;
    if (connect(fd, (struct sockaddr *)&sa, len) != 0 ||
        getsockname(fd, (struct sockaddr *)&sa, &len) != 0 ||
        gs_addr_from_sockaddr(&from, (struct sockaddr *)&sa) != GS_E_OK)
        from.family = 0;
    close(fd);
    return from;
}

bool
sandbox_has_changed(struct sandbox *s)
{
    if (!s->netns || s->watch < 0 || !network_take_changes(s->watch))
        return false;
    s->is_stale = true;
    return true;
}

/* Does the part of the work that needs the calling thread inside the pod, if there is any. */
static gs_err
look_inside(struct sandbox *s, struct rules *rules, bool *added_routes, struct gs_why *why)
{
    bool needs_ports = (lacks & LACKS_NFT_SOCKET) && rules->plan->probes.count > 0;
    gs_err e = GS_E_OK;

    (void)sandbox_has_changed(s);
    if (!s->is_stale && !needs_ports)
        return GS_E_OK;
    if (!sandbox_enter(s->fd))
        return refuse_entry(why);
    if (s->is_stale)
        e = prepare(s, added_routes, why);
    s->is_stale = e != GS_E_OK;
    for (size_t i = 0; needs_ports && i < GS_COUNT(s->ips) && s->ips[i].family; i++)
        (void)network_find_closed(&s->ips[i], &rules->plan->probes, &rules->closed[i]);
    sandbox_leave();
    return e;
}

/* Writes the pod's rules, unless they are up to date. */
static gs_err
write_rules(struct sandbox *s, struct rules *rules, struct gs_why *why)
{
    uint64_t hash = gs_hash(rules->closed, sizeof(rules->closed), 0);
    gs_err e;

    hash = gs_hash(&s->addresses, sizeof(s->addresses), hash) | 1;
    if (hash == s->written)
        return GS_E_OK;
    rules->lacks = lacks;
    rules->addresses = &s->addresses;
    for (size_t i = 0; i < GS_COUNT(s->ips); i++)
        rules->kubelet[i] = source_for(s->ips[i]);
    e = rules_write(s->nftables, rules, why);
    s->written = e == GS_E_OK ? hash : 0;
    s->guard_rules = nft_count_rules(s->nftables, RULES_GUARD_TABLE);
    return e;
}

static gs_err
apply(struct sandbox *s, struct rules *rules, struct gs_why *why)
{
    bool added_routes = false;
    gs_err e = GS_E_OK;

    s->is_stale = true;
    s->written = 0;
    if (rules->plan->mode == POD_CAPTURED)
        e = look_inside(s, rules, &added_routes, why);
    if (e != GS_E_OK || s->nftables < 0)
        return e;
    if ((e = write_rules(s, rules, why)) == GS_E_OK && rules->plan->mode == POD_DIRECT)
        close_listeners(s);
    return e;
}

gs_err
sandbox_apply(struct sandbox *s, const struct pod_plan *plan, struct gs_why *why)
{
    return apply(s, &(struct rules){ .plan = plan }, why);
}

gs_err
sandbox_repair(struct sandbox *s, const struct pod_plan *plan, bool *restored, struct gs_why *why)
{
    struct rules rules = { .plan = plan };
    gs_err routes, e;

    if (plan->mode != POD_CAPTURED)
        return GS_E_OK;
    routes = look_inside(s, &rules, restored, why);
    /* A program in the pod can flush or delete the guard, but not the other table, which has an
     * owner. The guard always has a rule, so 0 means that it was flushed before we counted. */
    if (s->guard_rules == 0 || nft_count_rules(s->nftables, RULES_GUARD_TABLE) != s->guard_rules) {
        s->written = 0;
        *restored = true;
    }
    e = write_rules(s, &rules, why);
    return e != GS_E_OK ? e : routes;
}

gs_err
sandbox_clean(const struct sandbox *s, struct gs_why *why)
{
    int fd;
    gs_err e;

    if (!sandbox_enter(s->fd))
        return refuse_entry(why);
    fd = netlink_open(NETLINK_NETFILTER);
    if ((e = rules_remove_guard(fd, why)) == GS_E_OK)
        e = remove_routes(s, why);
    sandbox_leave();
    if (fd >= 0)
        close(fd);
    return e == GS_E_NOT_FOUND ? GS_E_OK : e;
}

/* Sets the bool at `arg` if this socket belongs to a connection that was redirected to the node, or
 * to a connection from the node to the application. A socket in FIN_WAIT2 without an inode does not
 * count, because it has sent everything and no process has it open. */
static void
on_socket(void *arg, uint16_t type, struct gs_slice payload)
{
    struct inet_diag_msg m;
    uint32_t mark = 0;

    if (type != SOCK_DIAG_BY_FAMILY || !netlink_take_header(&payload, &m, sizeof(m)) ||
        (m.idiag_inode == 0 && m.idiag_state == TCP_FIN_WAIT2))
        return;
    (void)netlink_find(payload, INET_DIAG_MARK, &mark, sizeof(mark));
    if (mark == MARK_DELIVERY || ntohs(m.id.idiag_sport) == POD_OUTBOUND_PORT ||
        ntohs(m.id.idiag_sport) == POD_INBOUND_PORT)
        *(bool *)arg = true;
}

bool
sandbox_is_in_use(const struct sandbox *s)
{
    static const uint8_t families[] = { AF_INET, AF_INET6 };
    bool is_used = false;
    int fd;

    if (!sandbox_enter(s->fd))
        return true;
    fd = netlink_open(NETLINK_SOCK_DIAG);
    sandbox_leave();
    for (size_t i = 0; i < GS_COUNT(families) && !is_used; i++) {
        if (netlink_list_tcp(fd, families[i], ~(1u << TCP_TIME_WAIT), on_socket, &is_used) != 0)
            is_used = true;
    }
    if (fd >= 0)
        close(fd);
    return is_used;
}

/* ---- the proof ---- */

static bool
is_redirected(const struct sandbox *s)
{
    struct sockaddr_in nobody = { AF_INET, htons(9), { htonl(INADDR_LOOPBACK + 1) } };
    bool arrived;
    int fd;

    if (!sandbox_enter(s->fd))
        return false;
    fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    sandbox_leave();
    if (fd < 0)
        return false;
    (void)connect(fd, (struct sockaddr *)&nobody, sizeof(nobody));
    arrived = poll(&(struct pollfd){ s->listeners[0], POLLIN }, 1, PROOF_MS) == 1;
    close(fd);
    return arrived;
}

/* Creates a network namespace that has nothing but the loopback device. */
static gs_err
open_empty(struct sandbox *s, struct gs_why *why)
{
    int fd;

    if (!sandbox_enter(host) || unshare(CLONE_NEWNET) != 0)
        return refuse_entry(why);
    fd = open(OWN_NAMESPACE, O_RDONLY | O_CLOEXEC);
    sandbox_leave();
    if (sandbox_open(s, fd) != GS_E_OK)
        return gs_refuse(why, GS_E_DENIED, "cannot open a new network namespace");
    return GS_E_OK;
}

static uint32_t
find_lacks(const struct sandbox *s)
{
    struct port_ranges none = { 0 }, closed;
    uint32_t found;
    int fd;

    if (!sandbox_enter(s->fd))
        return 0;
    fd = netlink_open(NETLINK_NETFILTER);
    found = rules_find_lacks(fd);
    if (!network_find_closed(&(struct gs_addr){ 4 }, &none, &closed))
        found |= LACKS_TCP_DIAG;
    sandbox_leave();
    if (fd >= 0)
        close(fd);
    return found;
}

void
sandbox_prove(struct parent_status *out)
{
    static const struct pod_plan plan = { .mode = POD_CAPTURED,
                                          .guard = GUARD_ON,
                                          .fails_closed = true };
    struct sandbox s = { 0 };

    if (open_empty(&s, &out->proof) != GS_E_OK)
        return;
    out->lacks = lacks = find_lacks(&s);
    if (apply(&s, &(struct rules){ .plan = &plan, .captures_loopback = true }, &out->proof) ==
            GS_E_OK &&
        !is_redirected(&s))
        (void)gs_refuse(&out->proof, GS_E_IO,
                        "the kernel accepts the rules, but redirects no connection");
    sandbox_close(&s);
}

/* Listens at `service` and connects to it, in the current network namespace. A default route in the
 * table `local` makes every address a local one. So the connection arrives at our listener, unless
 * its destination was replaced. In that case it is refused, because nothing else listens. */
static bool
is_diverted(const struct gs_addr *service)
{
    static const struct marked_route everything = { .table = RT_TABLE_LOCAL };
    struct sockaddr_storage sa;
    socklen_t len = gs_addr_to_sockaddr(service, &sa), size = sizeof(int);
    int fds[] = { netlink_open(NETLINK_ROUTE), listen_at(service),
                  socket(sa.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0) };
    int routes = fds[0], listener = fds[1], client = fds[2], error = 0;
    bool added = false;

    (void)raise_loopback();
    if (listener >= 0 && routes_add_marked(routes, sa.ss_family, &everything, &added) == 0)
        error = connect(client, (struct sockaddr *)&sa, len) == 0 ? 0 : errno;
    if (error == EINPROGRESS && poll(&(struct pollfd){ client, POLLOUT }, 1, DIVERTED_MS) == 1)
        (void)getsockopt(client, SOL_SOCKET, SO_ERROR, &error, &size);
    for (size_t i = 0; i < GS_COUNT(fds); i++) {
        if (fds[i] >= 0)
            close(fds[i]);
    }
    return error == ECONNREFUSED;
}

/* Cilium and Calico balance in a BPF program on the root cgroup, which sees this process too.
 * Cilium can be restricted to the host's network namespace, which is why the test leaves that. */
bool
sandbox_is_balanced_at_connect(void)
{
    const char *ip = getenv("KUBERNETES_SERVICE_HOST"), *port = getenv("KUBERNETES_SERVICE_PORT");
    char text[GS_ADDR_TEXT];
    struct sandbox s = { 0 };
    struct gs_addr service;
    bool is = false;

    if (!ip || !port)
        return false;
    (void)snprintf(text, sizeof(text), strchr(ip, ':') ? "[%s]:%s" : "%s:%s", ip, port);
    if (gs_addr_parse(&service, gs_slice_str(text), NULL) != GS_E_OK ||
        open_empty(&s, NULL) != GS_E_OK)
        return false;
    if (sandbox_enter(s.fd)) {
        is = is_diverted(&service);
        sandbox_leave();
    }
    sandbox_close(&s);
    return is;
}
