/* callers.c - see callers.h. */
#include "proxy/accept/callers.h"

#include "proxy/state/local.h"

/* False: the client's user matters, but the kernel does not report it. A client can cause that by
 * closing its socket early. */
static bool
identify_user(const struct outbound_port *port, struct side *downstream, uint32_t *caller)
{
    const struct worker *w = port->worker;
    const struct proxy_caller *owner = &w->opts->callers[port->caller];
    uint32_t count = atomic_load(&w->proxy->users.count);
    uint64_t only = atomic_load(&owner->only_user);

    if (only > 0 && conn_uid(side_conn(downstream)) != only - 1)
        *caller = 0;
    if (only > 0 && conn_uid(side_conn(downstream)) == GS_UID_NONE)
        return false;
    if (count == 0 || atomic_load(&owner->user_unknown))
        return true;
    for (uint32_t i = 0; i < count; i++) {
        uint32_t uid = atomic_load(&w->proxy->users.items[i].uid);

        if (uid == GS_UID_NONE)
            continue;
        if (conn_uid(side_conn(downstream)) == GS_UID_NONE)
            return false;
        if (conn_uid(side_conn(downstream)) == uid) {
            *caller = w->opts->caller_count + i;
            break;
        }
    }
    return true;
}

void
callers_identify(const struct outbound_port *port, struct side *downstream,
                 struct exchange_route *route)
{
    route->caller = port->caller;
    if (port->exposed && !conn_is_local(side_conn(downstream))) {
        route->source.anonymous = route->source.remote = true;
        route->source.client = conn_peer(side_conn(downstream));
        route->source.unidentified = route->source.client.family == 0; /* after a reset */
    } else if (!identify_user(port, downstream, &route->caller)) {
        route->source.anonymous = route->source.unidentified = true;
        route->source.client = port->worker->root->settings.address;
    }
}

/* A number keeps its name, because idle streams to other nodes were opened with it. */
static bool
fits(const struct caller_users *all, uint32_t i, const struct proxy_user *u)
{
    return (all->items[i].uid == u->uid || all->items[i].uid == GS_UID_NONE) &&
           strcmp(atomic_load(&all->items[i].who)->name, u->who->name) == 0;
}

gs_err
proxy_set_users(struct proxy *p, const struct proxy_user *users, size_t count)
{
    struct caller_users *all = &p->users;
    bool used[CALLER_USERS_MAX] = { false };
    gs_err e = GS_E_OK;

    for (size_t k = 0; k < count; k++) {
        uint32_t i = 0;

        while (i < all->count && !fits(all, i, &users[k]))
            i++;
        if (i == CALLER_USERS_MAX) {
            e = GS_E_LIMIT;
            continue;
        }
        used[i] = true;
        atomic_store(&all->items[i].who, users[k].who);
        atomic_store(&all->items[i].uid, users[k].uid);
        if (i == all->count)
            atomic_store(&all->count, i + 1);
    }
    for (uint32_t i = 0; i < all->count; i++) {
        if (!used[i])
            atomic_store(&all->items[i].uid, GS_UID_NONE);
    }
    return e;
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
