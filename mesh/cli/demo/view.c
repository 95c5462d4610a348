/* view.c - asks each node of the demo for its members, its endpoints or its route. */
#include "mesh/cli/demo/view.h"

#include "mesh/cli/demo/query.h"

bool
view_all_alive(struct tour *t, unsigned arg GS_UNUSED)
{
    unsigned running = cluster_running(&t->cluster);

    for (unsigned i = 1; i <= t->cluster.nodes; i++) {
        if (cluster_node(&t->cluster, i)->pid > 0 &&
            query_count(&t->cluster, i, "members", "members", "state", "alive", NULL) != running)
            return false;
    }
    return true;
}

bool
steps_ready(struct tour *t, unsigned unused)
{
    const struct cluster *c = &t->cluster;

    if (!view_all_alive(t, unused))
        return false;
    /* Count the endpoints that are healthy, ejected or cooling in a single query. With one query
     * for each state, an endpoint could change its state between two of them. */
    for (unsigned i = 1; i <= c->nodes; i++) {
        if (query_count(c, i, "endpoints", "endpoints", "state", "healthy ejected cooling", NULL) !=
            c->count - c->nodes)
            return false;
    }
    return true;
}

static bool
known_dead(const struct cluster *c, unsigned observer, unsigned node)
{
    char name[8];

    (void)snprintf(name, sizeof(name), "n%u", node);
    return query_count(c, observer, "members", "members", "name", name, "state", "dead", NULL) == 1;
}

bool
view_dead_to_all(struct tour *t, unsigned node)
{
    for (unsigned i = 1; i <= t->cluster.nodes; i++) {
        if (i != node && !known_dead(&t->cluster, i, node))
            return false;
    }
    return true;
}

bool
view_cut_off(struct tour *t, unsigned first)
{
    for (unsigned i = 1; i < first; i++) {
        for (unsigned k = first; k <= t->cluster.nodes; k++) {
            if (!known_dead(&t->cluster, i, k))
                return false;
        }
    }
    return true;
}

unsigned
view_active_on(const struct cluster *c, const char *version, unsigned first, unsigned last)
{
    char its[QUERY_VERSION_BYTES];
    unsigned count = 0;

    for (unsigned i = first; i <= last; i++) {
        query_version(c, i, its);
        count += its[0] && strcmp(its, version) == 0;
    }
    return count;
}

bool
view_agreed(struct tour *t, unsigned arg GS_UNUSED)
{
    char version[QUERY_VERSION_BYTES];

    query_version(&t->cluster, 1, version);
    return view_active_on(&t->cluster, version, 1, t->cluster.nodes) == t->cluster.nodes;
}
