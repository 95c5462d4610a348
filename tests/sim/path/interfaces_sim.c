/* interfaces_sim.c - a simulated machine has one address, and no netlink. */
#include <gossamer/base/interfaces.h>

#include "tests/sim/path/machine.h"

size_t
gs_interfaces_list(struct gs_interface *out, size_t max)
{
    GS_ASSERT(max > 0);
    *out = (struct gs_interface){ "eth0", machines.here->address, machines.here->bits ?: 24 };
    if (machines.here->ipv6.family == 0 || max == 1)
        return 1;
    out[1] = (struct gs_interface){ "eth0", machines.here->ipv6, 64 };
    return 2;
}

size_t
gs_interfaces_list_all(struct gs_interface *out, size_t max)
{
    return gs_interfaces_list(out, max);
}

bool
gs_interfaces_route(const struct gs_addr *to, struct gs_addr *out)
{
    (void)to;
    *out = machines.here->address;
    return true;
}

struct gs_interfaces *
gs_interfaces_watch(struct gs_loop *l, void (*changed)(void *arg), void *arg)
{
    (void)l;
    (void)changed;
    (void)arg;
    return NULL;
}

void
gs_interfaces_close(struct gs_interfaces *w)
{
    GS_ASSERT(!w);
}
