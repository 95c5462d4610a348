/* served.c - counts a request to a local instance as an inbound request of that instance's
 * service, in addition to the outbound one. Other nodes' requests are counted by their exchange. */
#include "proxy/state/local.h"

void
served_open(struct served_call *call, struct worker *w, const char *caller,
            const struct subset *sub)
{
    GS_ASSERT(!call->cell);
    call->cell = stat_table_get(w->stats, sub->stat_in, caller);
    call->started_ns = w->loop->now_ns;
    if (call->cell)
        stat_active(call->cell, 1);
}

void
served_close(struct served_call *call, struct worker *w, unsigned status, enum reason r,
             uint64_t responded_ns)
{
    if (!call->cell)
        return;
    stat_cell_response(call->cell, status, r,
                       ((responded_ns ? responded_ns : w->loop->now_ns) - call->started_ns) / 1000,
                       (w->loop->now_ns - call->started_ns) / 1000);
    stat_active(call->cell, -1);
    call->cell = NULL;
}
