/* routes.c - adds and removes the routes of capture, and finds conflicts. See rtnetlink(7). */
#include "mesh/features/capture/process/routes.h"

#include <errno.h>
#include <linux/fib_rules.h>
#include <linux/rtnetlink.h>

#include <gossamer/addresses.h>
#include <gossamer/base/interfaces.h>

#define PROTOCOL 66 /* marks our routes; not assigned in /etc/iproute2/rt_protos */
#define LOOPBACK_DEVICE 1
#define ADDRESS_LABEL "lo:gossamer"
/* A route with at most so many bits counts as a default route, and not as a conflict. VPNs replace
 * the default route with wide ones, such as 128.0.0.0/1. */
#define DEFAULT_BITS_MAX 3
#define OURS_MAX 8
#define INTERFACES_MAX 256
#define FIRST_METRIC 1024 /* IPv6 gives this metric to a route that we add with the metric 0 */

bool
routes_decode(struct gs_slice payload, struct route *out)
{
    struct rtmsg m;

    if (!netlink_take_header(&payload, &m, sizeof(m)) || m.rtm_family != AF_INET ||
        m.rtm_dst_len > 32)
        return false;
    if (m.rtm_type != RTN_UNICAST && m.rtm_type != RTN_LOCAL)
        return false;
    *out = (struct route){ .to.family = 4,
                           .bits = m.rtm_dst_len,
                           .is_ours = m.rtm_protocol == PROTOCOL && m.rtm_table == RT_TABLE_LOCAL };
    (void)netlink_find(payload, RTA_OIF, &out->device, sizeof(out->device));
    return m.rtm_dst_len == 0 || netlink_find(payload, RTA_DST, out->to.ip, 4);
}

static struct gs_addr
own_address(const struct route *range)
{
    struct gs_addr a = range->to;

    a.ip[3] |= ADDRESS_OWN;
    return a;
}

struct survey {
    const struct route *range; /* the virtual range to check for conflicts, or NULL */
    struct route ours[OURS_MAX], foreign;
    size_t our_count;
};

static void
on_route(void *arg, uint16_t type, struct gs_slice payload)
{
    struct survey *s = arg;
    struct gs_addr own;
    struct route r;

    if (type != RTM_NEWROUTE || !routes_decode(payload, &r))
        return;
    if (r.is_ours && s->our_count < OURS_MAX)
        s->ours[s->our_count++] = r;
    if (r.is_ours || !s->range || r.bits <= DEFAULT_BITS_MAX)
        return;
    own = own_address(s->range);
    if (gs_addr_eq(&r.to, &own) && r.device == LOOPBACK_DEVICE)
        return;
    if (gs_addr_in_range(&r.to, &s->range->to, r.bits < s->range->bits ? r.bits : s->range->bits) &&
        (s->foreign.bits == 0 || r.bits < s->foreign.bits))
        s->foreign = r;
}

static int
send_and_free(int fd, struct netlink_request *r, struct survey *s)
{
    int error = netlink_send(fd, r, s ? on_route : NULL, s);

    netlink_request_fini(r);
    return error;
}

static gs_err
survey_routes(int fd, struct survey *s, struct gs_why *why)
{
    struct netlink_request r;
    int error;

    netlink_request_init(&r);
    netlink_message(&r, RTM_GETROUTE, NLM_F_DUMP, &(struct rtmsg){ .rtm_family = AF_INET },
                    sizeof(struct rtmsg));
    error = send_and_free(fd, &r, s);
    return error ? gs_refuse(why, GS_E_IO, "cannot list the routes: %s", strerror(error)) : GS_E_OK;
}

gs_err
routes_check_free(int fd, const struct route *range, struct gs_why *why)
{
    struct survey s = { .range = range };
    gs_err e = survey_routes(fd, &s, why);

    if (e != GS_E_OK || s.foreign.bits == 0)
        return e;
    return gs_refuse(why, GS_E_IN_USE, "the range %s/%u is in use: there is a route to %s/%u",
                     GS_ADDR_IP_TEXT_OF(&range->to), range->bits, GS_ADDR_IP_TEXT_OF(&s.foreign.to),
                     s.foreign.bits);
}

static int
change_route(int fd, uint16_t type, const struct route *range)
{
    struct rtmsg m = { .rtm_family = AF_INET,
                       .rtm_dst_len = range->bits,
                       .rtm_table = RT_TABLE_LOCAL,
                       .rtm_protocol = PROTOCOL,
                       .rtm_scope = RT_SCOPE_LINK,
                       .rtm_type = RTN_UNICAST };
    struct netlink_request r;

    netlink_request_init(&r);
    netlink_message(&r, type, type == RTM_NEWROUTE ? NLM_F_CREATE : 0, &m, sizeof(m));
    netlink_put(&r, RTA_DST, range->to.ip, 4);
    netlink_put(&r, RTA_OIF, &(uint32_t){ LOOPBACK_DEVICE }, sizeof(uint32_t));
    netlink_put(&r, RTA_PREFSRC, (uint8_t[]){ 127, 0, 0, 1 }, 4);
    return send_and_free(fd, &r, NULL);
}

static void
change_address(int fd, uint16_t type, const struct route *range)
{
    struct ifaddrmsg m = { .ifa_family = AF_INET,
                           .ifa_prefixlen = 32,
                           .ifa_scope = RT_SCOPE_HOST,
                           .ifa_index = LOOPBACK_DEVICE };
    struct gs_addr own = own_address(range);
    struct netlink_request r;

    netlink_request_init(&r);
    netlink_message(&r, type, type == RTM_NEWADDR ? NLM_F_CREATE | NLM_F_EXCL : 0, &m, sizeof(m));
    netlink_put(&r, IFA_LOCAL, own.ip, 4);
    netlink_put_text(&r, IFA_LABEL, ADDRESS_LABEL);
    /* An error is ignored: usually the address already exists, or is already gone. */
    (void)send_and_free(fd, &r, NULL);
}

/* Returns true if the machine has IPv6 addresses but no IPv4 address. On such a machine,
 * getaddrinfo() with AI_ADDRCONFIG omits IPv4 results, which include all our virtual addresses. To
 * prevent that, lo must get an IPv4 address from the virtual range. */
static bool
has_only_ipv6(void)
{
    struct gs_interface all[INTERFACES_MAX];
    size_t count = gs_interfaces_list(all, INTERFACES_MAX);

    return count > 0 && !GS_ANY(i, count, all[i].address.family == 4);
}

gs_err
routes_set(int fd, const struct route *range, struct gs_why *why)
{
    struct survey s = { .range = NULL };
    gs_err e = survey_routes(fd, &s, why);
    int error = 0;

    for (const struct route *r = s.ours; r < s.ours + s.our_count && !error; r++) {
        if (range && r->bits == range->bits && gs_addr_eq(&r->to, &range->to))
            continue;
        change_address(fd, RTM_DELADDR, r);
        error = change_route(fd, RTM_DELROUTE, r);
    }
    if (range && !error) {
        error = change_route(fd, RTM_NEWROUTE, range);
        change_address(fd, has_only_ipv6() ? RTM_NEWADDR : RTM_DELADDR, range);
    }
    if (error && error != EEXIST)
        return gs_refuse(why, GS_E_IO, "cannot change the route of the range: %s", strerror(error));
    return e;
}

/* ---- marked packets ---- */

/* Adds or deletes a route of the type `local`. If `to` is NULL, it is the default route. To delete
 * a route of any device, pass 0 as `device` and `metric`. */
static int
change_local(int fd, uint16_t type, struct rtmsg route, const void *to, uint32_t device,
             uint32_t metric)
{
    size_t bytes = route.rtm_family == AF_INET ? 4 : 16;
    struct netlink_request r;

    route.rtm_dst_len = to ? (uint8_t)(8 * bytes) : 0;
    route.rtm_protocol = PROTOCOL;
    route.rtm_scope = RT_SCOPE_HOST;
    route.rtm_type = RTN_LOCAL;
    netlink_request_init(&r);
    netlink_message(&r, type, type == RTM_NEWROUTE ? NLM_F_CREATE | NLM_F_EXCL : 0, &route,
                    sizeof(route));
    if (to)
        netlink_put(&r, RTA_DST, to, bytes);
    netlink_put(&r, RTA_OIF, &device, sizeof(device));
    netlink_put(&r, RTA_PRIORITY, &metric, sizeof(metric));
    return send_and_free(fd, &r, NULL);
}

static int
change_marked_route(int fd, uint16_t type, int family, const struct marked_route *m)
{
    struct rtmsg route = { .rtm_family = (uint8_t)family, .rtm_table = m->table };

    return change_local(fd, type, route, NULL, LOOPBACK_DEVICE, 0);
}

/* To delete our rule whatever its priority is, pass NULL as `priority`. */
static int
change_rule(int fd, uint16_t type, int family, const struct marked_route *m,
            const uint32_t *priority)
{
    struct fib_rule_hdr rule = { (uint8_t)family, .table = m->table, .action = FR_ACT_TO_TBL };
    struct netlink_request r;

    netlink_request_init(&r);
    netlink_message(&r, type, type == RTM_NEWRULE ? NLM_F_CREATE | NLM_F_EXCL : 0, &rule,
                    sizeof(rule));
    if (priority)
        netlink_put(&r, FRA_PRIORITY, priority, sizeof(*priority));
    netlink_put(&r, FRA_FWMARK, &m->mark, sizeof(m->mark));
    return send_and_free(fd, &r, NULL);
}

/* The lowest priority numbers among the routing rules. UINT32_MAX: there is no such rule. */
struct rule_order {
    const struct marked_route *route;
    uint32_t ours;
    uint32_t foreign; /* rules with priority 0 do not count, because none can come before them */
};

static void
on_rule(void *arg, uint16_t type, struct gs_slice payload)
{
    struct rule_order *o = arg;
    uint32_t priority = 0, mark = 0;
    struct fib_rule_hdr rule;

    if (type != RTM_NEWRULE || !netlink_take_header(&payload, &rule, sizeof(rule)))
        return;
    (void)netlink_find(payload, FRA_PRIORITY, &priority, sizeof(priority));
    (void)netlink_find(payload, FRA_FWMARK, &mark, sizeof(mark));
    if (rule.table == o->route->table && mark == o->route->mark)
        o->ours = priority < o->ours ? priority : o->ours;
    else if (priority > 0 && priority < o->foreign)
        o->foreign = priority;
}

/* The order matters because of VPN clients such as wg-quick. They add rules without a priority,
 * which the kernel puts in front of all others. Such a rule would send our marked packets into the
 * tunnel. */
int
routes_add_marked(int fd, int family, const struct marked_route *m, bool *changed)
{
    struct rule_order o = { m, UINT32_MAX, UINT32_MAX };
    int error = change_marked_route(fd, RTM_NEWROUTE, family, m);
    struct netlink_request r;
    uint32_t priority;

    if (error && error != EEXIST)
        return error;
    *changed = *changed || !error;
    netlink_request_init(&r);
    netlink_message(&r, RTM_GETRULE, NLM_F_DUMP, &(struct fib_rule_hdr){ (uint8_t)family },
                    sizeof(struct fib_rule_hdr));
    error = netlink_send(fd, &r, on_rule, &o);
    netlink_request_fini(&r);
    if (error || o.ours < o.foreign)
        return error;
    priority = o.foreign > m->priority ? m->priority : o.foreign - 1;
    if ((error = change_rule(fd, RTM_NEWRULE, family, m, &priority)) != 0)
        return error;
    *changed = true;
    return o.ours == UINT32_MAX ? 0 : change_rule(fd, RTM_DELRULE, family, m, &o.ours);
}

int
routes_remove_marked(int fd, int family, const struct marked_route *m)
{
    int error = 0;

    (void)change_marked_route(fd, RTM_DELROUTE, family, m);
    for (int i = 0; i < OURS_MAX && !error; i++)
        error = change_rule(fd, RTM_DELRULE, family, m, NULL);
    return error == ENOENT ? 0 : error;
}

/* ---- sockets that are bound to a device ---- */

static int
change_loopback(int fd, uint16_t type, int family, uint32_t device, uint32_t metric)
{
    static const uint8_t v4[4] = { 127, 0, 0, 1 }, v6[16] = { [15] = 1 };
    struct rtmsg route = { .rtm_family = (uint8_t)family, .rtm_table = RT_TABLE_LOCAL };

    return change_local(fd, type, route, family == AF_INET ? v4 : v6, device, metric);
}

/* The metric differs for each device, because routes to one address must. It is above 0, so that
 * other sockets keep using the route of the loopback device. */
int
routes_add_device(int fd, int family, const struct marked_route *m, uint32_t device)
{
    struct rtmsg replies = { .rtm_family = (uint8_t)family, .rtm_table = m->table };
    int error;

    if (device == LOOPBACK_DEVICE) /* it has both routes already */
        return 0;
    error = change_loopback(fd, RTM_NEWROUTE, family, device, device);
    if (!error || error == EEXIST)
        error = change_local(fd, RTM_NEWROUTE, replies, NULL, device, FIRST_METRIC + device);
    return error == EEXIST ? 0 : error;
}

void
routes_remove_devices(int fd, int family, const struct marked_route *m)
{
    struct rtmsg replies = { .rtm_family = (uint8_t)family, .rtm_table = m->table };

    for (int i = 0; i < INTERFACES_MAX && change_loopback(fd, RTM_DELROUTE, family, 0, 0) == 0; i++)
        continue;
    for (int i = 0; i < INTERFACES_MAX && change_local(fd, RTM_DELROUTE, replies, NULL, 0, 0) == 0;
         i++)
        continue;
}
