/* callers.c - see callers.h. */
#include "proxy/accept/callers.h"

#include "proxy/exchange/begin.h"
#include "proxy/state/local.h"

/* Sets *from. False: the client's user matters, but the kernel does not report it. A client can
 * cause that by closing its socket early. */
static bool
identify_user(const struct workload_table *t, const struct listener_caller *listener,
              struct side *downstream, const struct caller **from)
{
    bool by_user = t->user_count > 0 && !listener->ignores_users;
    const struct caller *user;
    uint32_t uid;

    if (listener->only_uid == GS_UID_NONE && !by_user)
        return true;
    uid = conn_uid(side_conn(downstream));
    user = by_user ? workload_table_user(t, uid) : NULL;
    if (user)
        *from = user;
    else if (listener->only_uid != GS_UID_NONE && uid != listener->only_uid)
        *from = &t->listeners[0].caller;
    return uid != GS_UID_NONE;
}

const struct caller *
callers_identify(const struct outbound_port *port, struct side *downstream,
                 struct exchange_route *route)
{
    const struct workload_table *t = port->worker->root->workloads;
    const struct listener_caller *listener = &t->listeners[port->caller];
    const struct caller *from = &listener->caller;

    GS_ASSERT(port->caller < t->listener_count);
    if (port->exposed && !conn_is_local(side_conn(downstream))) {
        route->source.anonymous = route->source.remote = true;
        route->source.client = conn_peer(side_conn(downstream));
        route->source.unidentified = route->source.client.family == 0; /* after a reset */
    } else if (!identify_user(t, listener, downstream, &from)) {
        route->source.anonymous = route->source.unidentified = true;
        route->source.client = port->worker->root->settings.address;
    }
    route->caller = from->id;
    return from;
}

const char *
callers_label(struct worker *w, struct gs_slice name)
{
    const char *label;

    if (name.len == 0 || name.len > CALLER_NAME_MAX || !stat_is_label(name))
        return STAT_OTHER;
    label = gs_map_find(&w->caller_names, name);
    if (label)
        return label;
    if (w->caller_names.count == CALLER_NAMES_MAX)
        return STAT_OTHER;
    label = gs_arena_strdup(&w->caller_arena, name);
    (void)gs_map_put(&w->caller_names, gs_slice(label, name.len), (void *)(uintptr_t)label);
    return label;
}
