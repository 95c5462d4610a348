/* advertise.c - finds the address under which other nodes can reach this machine. Unless the
 * configuration has one, it chooses among the addresses of the interfaces, by the rules in
 * advertise.h. */
#include "mesh/node/host/advertise.h"

#include <string.h>

#include <gossamer/base/interfaces.h>
#include <gossamer/base/vec.h>

#include "mesh/model/config/config.h"

#define INTERFACES_MAX 256

struct interfaces {
    struct gs_interface items[INTERFACES_MAX];
    size_t count;
};

/* Is this an interface for containers or virtual machines? Docker names its networks "br-" and 12
 * hex digits. A bridge such as br0 or br-lan is a real network. */
static bool
is_for_containers(const char *name)
{
    static const char *const prefixes[] = { "docker", "podman",  "cni",     "virbr",  "lxcbr",
                                            "lxdbr",  "incusbr", "flannel", "cilium", "kube-" };

    return GS_ANY(i, GS_COUNT(prefixes), strncmp(name, prefixes[i], strlen(prefixes[i])) == 0) ||
           (strncmp(name, "br-", 3) == 0 && strspn(name + 3, "0123456789abcdef") == 12);
}

static const struct gs_interface *
find(const struct interfaces *all, struct gs_addr a)
{
    a.port = 0;
    for (size_t i = 0; i < all->count; i++) {
        if (gs_addr_eq(&all->items[i].address, &a))
            return &all->items[i];
    }
    return NULL;
}

/* Can we announce this address? `family` is that of the gossip socket. An IPv6 socket accepts IPv4
 * too, so with 6, both families are usable. */
static bool
is_usable(const struct interfaces *all, uint8_t family, const struct gs_addr *a)
{
    const struct gs_interface *i = find(all, *a);

    return a->family <= family && !gs_addr_is_loopback(a) && !(i && is_for_containers(i->name));
}

static bool
by_route(const struct interfaces *all, uint8_t family, const struct gs_addr *to, size_t count,
         struct gs_addr *out)
{
    for (size_t i = 0; i < count; i++) {
        if (to[i].family != 0 && gs_interfaces_route(&to[i], out) && is_usable(all, family, out))
            return true;
    }
    return false;
}

/* Do both addresses belong to one interface? An alias, such as eth0:1, is part of eth0. */
static bool
share_interface(const struct interfaces *all, struct gs_addr a, struct gs_addr b)
{
    const struct gs_interface *x = find(all, a), *y = find(all, b);

    return x && y &&
           gs_slice_eq(gs_slice_before(gs_slice_str(x->name), ':'),
                       gs_slice_before(gs_slice_str(y->name), ':'));
}

/* Returns the usable source addresses of the routes to the members. */
static struct advertise_members
sources_of(const struct interfaces *all, uint8_t family, const struct advertise_members *to)
{
    struct advertise_members sources = { .count = 0 };

    for (size_t i = 0; i < to->count; i++)
        sources.count += by_route(all, family, &to->items[i], 1, &sources.items[sources.count]);
    return sources;
}

static size_t
count_users(const struct interfaces *all, const struct advertise_members *sources, struct gs_addr a)
{
    size_t count = 0;

    for (size_t i = 0; i < sources->count; i++)
        count += share_interface(all, sources->items[i], a);
    return count;
}

/* Finds an address of the interface that leads to most members, or returns false if none leads to
 * any. The current address wins a tie. Limited nodes count only for that address, because they
 * could otherwise move this node by lying about their own addresses. */
static bool
by_members(const struct interfaces *all, const struct advertise_hints *h, struct gs_addr *out)
{
    struct advertise_members full = sources_of(all, h->family, &h->full);
    struct advertise_members limited = sources_of(all, h->family, &h->limited);
    size_t most = count_users(all, &full, h->current) + count_users(all, &limited, h->current);

    *out = h->current;
    GS_VEC_EACH(const struct gs_addr, source, &full) {
        size_t users = count_users(all, &full, *source);

        if (users > most) {
            most = users;
            *out = *source;
        }
    }
    return most > 0;
}

static const char *
by_hints(const struct interfaces *all, const struct advertise_hints *h, struct gs_addr *out)
{
    /* No network has these addresses, which are for documentation (RFC 5737, RFC 3849). So asking
     * for a route to them finds the default route. */
    static const struct gs_addr far[] = { { 4, 1, { 203, 0, 113, 1 } },
                                          { 6, 1, { 0x20, 0x01, 0x0d, 0xb8, 1 } } };

    *out = h->seen;
    if (find(all, *out) && is_usable(all, h->family, out))
        return "peer";
    if (by_route(all, h->family, h->peers, h->peer_count, out) ||
        by_route(all, h->family, far, GS_COUNT(far), out))
        return "route";
    for (size_t i = 0; i < all->count; i++) {
        *out = all->items[i].address;
        if (is_usable(all, h->family, out))
            return "interface";
    }
    *out = gs_addr_local((struct gs_addr){ h->family });
    return "loopback";
}

/* A node announces only one address. Suppose that most members share its LAN, and one joins over a
 * VPN. That member sees the address in the VPN, which the others cannot reach. */
static const char *
choose(const struct advertise_hints *h, struct gs_addr *out)
{
    struct gs_addr most_used;
    struct interfaces all;
    const char *how;

    all.count = gs_interfaces_list(all.items, INTERFACES_MAX);
    how = by_hints(&all, h, out);
    if (!by_members(&all, h, &most_used) || share_interface(&all, *out, most_used))
        return how;
    *out = most_used;
    return "members";
}

bool
advertise_needs_ipv6(const struct config *c)
{
    bool has_ipv4 = false, has_ipv6 = false,
         is_named = c->gossip.advertise.family == 6 || c->gossip.bind.family == 6;
    struct interfaces all;

    all.count = gs_interfaces_list(all.items, INTERFACES_MAX);
    for (size_t i = 0; i < all.count; i++) {
        if (is_usable(&all, 6, &all.items[i].address))
            *(all.items[i].address.family == 4 ? &has_ipv4 : &has_ipv6) = true;
    }
    for (size_t i = 0; i < c->gossip.join.count; i++)
        is_named = is_named || c->gossip.join.items[i].address.family == 6;
    return has_ipv6 && (!has_ipv4 || is_named);
}

bool
advertise_is_fixed(const struct config *c)
{
    return c->gossip.advertise.family != 0 || !gs_addr_is_any(&c->gossip.bind);
}

struct gs_addr
advertise_inbound(const struct config *c)
{
    return c->proxy.advertise.family != 0 ? c->proxy.advertise : c->proxy.inbound;
}

size_t
advertise_seed_ports(const struct config *c, uint16_t out[static 2])
{
    out[0] = c->proxy.inbound.port;
    out[1] = advertise_inbound(c).port;
    return out[0] == out[1] ? 1 : 2;
}

bool
advertise_is_local(const struct gs_addr *a)
{
    struct interfaces all;

    all.count = gs_interfaces_list(all.items, INTERFACES_MAX);
    return gs_addr_is_loopback(a) || find(&all, *a);
}

struct gs_addr
advertise_find(const struct config *c, const struct advertise_hints *h, const char **how)
{
    struct gs_addr a = c->gossip.bind;

    *how = "given";
    if (c->gossip.advertise.family != 0)
        return c->gossip.advertise;
    *how = gs_addr_is_any(&a) ? choose(h, &a) : "bind";
    a.port = c->gossip.bind.port;
    return a;
}
