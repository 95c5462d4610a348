/* shared.c - gives workers access to what they share: the node's trust, the hints for gossip about
 * nodes that seem to be down, and the count of connections between nodes. */
#include "proxy/state/shared.h"

#include <gossamer/trust.h>
#include <gossamer/limits/http.h>

#include "proxy/state/local.h"

bool
proxy_is_ready(const struct proxy *p)
{
    return atomic_load_explicit(&p->ready, memory_order_acquire);
}

bool
proxy_may_connect(const struct proxy *p)
{
    return atomic_load(&p->emptied) < p->opts.workers;
}

struct trust *
proxy_trust(struct proxy *p)
{
    struct trust *t;

    (void)pthread_mutex_lock(&p->trust_lock);
    t = trust_ref(p->trust);
    (void)pthread_mutex_unlock(&p->trust_lock);
    return t;
}

void
proxy_ejections_changed(struct proxy *p)
{
    if (p->opts.ejections)
        gs_wake_send(p->opts.ejections);
}

/* ---- suspect hints ---- */

static bool
has_hint(const struct proxy *p, const struct gs_id *node)
{
    return GS_ANY(i, p->hint_count, gs_id_eq(&p->suspect_hints[i], node));
}

void
proxy_suspect_hint(struct proxy *p, const struct gs_id *node)
{
    bool added;

    (void)pthread_mutex_lock(&p->hints_lock);
    /* If the list is full, the hint is dropped. Gossip still detects that node, only later. */
    added = p->hint_count < SUSPECT_HINTS_MAX && !has_hint(p, node);
    if (added)
        p->suspect_hints[p->hint_count++] = *node;
    (void)pthread_mutex_unlock(&p->hints_lock);
    if (added && p->opts.suspect_hints)
        gs_wake_send(p->opts.suspect_hints);
}

size_t
proxy_suspect_hints(struct proxy *p, struct gs_id out[static SUSPECT_HINTS_MAX])
{
    size_t count;

    (void)pthread_mutex_lock(&p->hints_lock);
    count = p->hint_count;
    GS_ASSERT(count <= SUSPECT_HINTS_MAX);
    memcpy(out, p->suspect_hints, count * sizeof(*out));
    p->hint_count = 0;
    (void)pthread_mutex_unlock(&p->hints_lock);
    return count;
}

/* ---- connections between nodes ---- */

bool
proxy_mesh_reserve(struct proxy *p)
{
    uint32_t before = atomic_fetch_add_explicit(&p->mesh_connections, 1, memory_order_relaxed);
    bool has_room = before < MUX_CONNECTIONS_MAX + MUX_CONNECTIONS_SPARE;

    if (!has_room)
        proxy_mesh_release(p);
    for (uint32_t i = 0; before >= MUX_CONNECTIONS_MAX && i < p->opts.workers; i++)
        worker_wake(p->workers[i]);
    return has_room;
}

bool
proxy_mesh_is_over(const struct proxy *p)
{
    return atomic_load_explicit(&p->mesh_connections, memory_order_relaxed) > MUX_CONNECTIONS_MAX;
}

void
proxy_mesh_add(struct proxy *p)
{
    atomic_fetch_add_explicit(&p->mesh_connections, 1, memory_order_relaxed);
}

void
proxy_mesh_release(struct proxy *p)
{
    uint32_t before = atomic_fetch_sub_explicit(&p->mesh_connections, 1, memory_order_relaxed);

    GS_ASSERT(before > 0);
}
