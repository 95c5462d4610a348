/* faults.c - keeps the list of nodes that `gossamer debug block` has blocked, and passes their
 * addresses to gs_blocked_set() after each change. */
#include "mesh/node/faults.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/blocked.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>

#include "mesh/node/peers/roster.h"

static void
apply(const struct faults *f)
{
    struct gs_addr addresses[BLOCKED_MAX];
    size_t count = 0;

    for (size_t i = 0; i < f->count; i++) {
        for (size_t k = 0; k < GS_COUNT(f->items[i].addresses); k++)
            addresses[count++] = f->items[i].addresses[k];
    }
    gs_blocked_set(addresses, count);
}

gs_err
faults_block(struct faults *f, const struct roster_node *n)
{
    struct fault *at = f->items;
    struct gs_why ignored;

    while (at < &f->items[f->count] && !gs_id_eq(&at->id, &n->id))
        at++;
    if (at == &f->items[GS_COUNT(f->items)])
        return GS_E_LIMIT;
    if (at == &f->items[f->count])
        f->count++;
    gs_free(at->name);
    *at = (struct fault){ .id = n->id, .since_ms = gs_clock_wall_ms() };
    at->name = gs_slice_dup(n->name);
    at->addresses[0] = n->address;
    if (gs_addr_parse(&at->addresses[1], n->inbound, &ignored) != GS_E_OK)
        at->addresses[1] = n->address; /* it has no proxy */
    LOG_WARN("fault.blocked", "node=%s", at->name);
    apply(f);
    return GS_E_OK;
}

void
faults_unblock(struct faults *f, struct fault *which)
{
    LOG_INFO("fault.unblocked", "node=%s", which->name);
    gs_free(which->name);
    *which = f->items[--f->count];
    f->items[f->count] = (struct fault){ .name = NULL };
    apply(f);
}

void
faults_free(struct faults *f)
{
    while (f && f->count > 0)
        faults_unblock(f, &f->items[0]);
    gs_free(f);
}
