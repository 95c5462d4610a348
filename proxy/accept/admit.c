/* admit.c - counts the connections of clients, and evicts or refuses one at the limit. */
#include "proxy/accept/admit.h"

#include <gossamer/limits/requests.h>

bool
admit_has_room(struct worker *w, int fd)
{
    if (atomic_load_explicit(&w->counters.connections_open, memory_order_relaxed) <
            CONNECTIONS_MAX ||
        conn_evict(&w->clients.conns, NULL))
        return true;
    counter_add(&w->counters.connections_refused, 1);
    gs_fd_close(fd);
    return false;
}

void
admit_count(struct worker *w)
{
    counter_add(&w->counters.connections_total, 1);
    counter_add(&w->counters.connections_open, 1);
    gs_loop_arm_once(w->loop, &w->sample_timer, SAMPLE_MS);
}

void
admit_out_of_descriptors(void *port)
{
    struct worker *w = ((struct outbound_port *)port)->worker;

    counter_add(&w->counters.connections_refused, 1);
    (void)conn_evict(&w->clients.conns, NULL); /* free a descriptor for the next client */
}
