/* listeners.c - binds or inherits the listening sockets of a node. Start reading at open_tcp(). */
#include "mesh/node/host/listeners.h"

#include <stdio.h>
#include <sys/resource.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/base/vec.h>

#include "mesh/model/config/config.h"
#include "mesh/model/config/config_apply.h"
#include "mesh/node/host/advertise.h"
#include "mesh/node/host/dir.h"
#include "mesh/node/host/notify.h"
#include "mesh/node/host/port_owner.h"

void
listeners_add(struct listeners *all, struct listener l)
{
    l.copy = -1;
    *GS_VEC_PUSH(all) = l;
}

void
listeners_add_activated(struct listeners *all, unsigned count)
{
    for (int fd = NOTIFY_FDS_START; count-- > 0; fd++) {
        struct listener l = { .fd = fd, .stored = true, .activated = true };

        if (gs_listen_adopt(fd, &l.addr) == GS_E_OK)
            listeners_add(all, l);
        else
            LOG_WARN("socket.ignored", "fd=%d why=\"it is no TCP listener\"", fd);
    }
}

static void
close_fd(int *fd)
{
    if (*fd >= 0)
        gs_fd_close(*fd);
    *fd = -1;
}

/* ---- binding ---- */

static bool
is_inherited_for(const struct listener *l, const struct listener *want)
{
    return !l->used && (l->role == LISTENER_GOSSIP_UDP) == (want->role == LISTENER_GOSSIP_UDP);
}

/* Marks the inherited sockets with the wanted address as used, and returns false if there is none.
 * Suppose that an outbound address has changed from 127.0.0.1 to 0.0.0.0. The former sockets still
 * get the connections to 127.0.0.1, so they are used too. */
static bool
claim(struct listeners *all, const struct listener *want)
{
    bool found = false;

    for (size_t i = 0; i < all->count && (!found || want->role == LISTENER_OUTBOUND); i++) {
        struct listener *l = &all->items[i];
        struct gs_addr addr = want->addr;
        bool same;

        if (addr.port == 0 && l->role == want->role && l->caller == want->caller)
            addr.port = l->addr.port;
        same = gs_addr_eq(&addr, &l->addr) && strcmp(l->path, want->path) == 0;
        if (!is_inherited_for(l, want) ||
            !(same || (want->role == LISTENER_OUTBOUND && gs_addr_covers(&addr, &l->addr))))
            continue;
        l->used = true;
        l->role = want->role;
        l->caller = want->caller;
        found = found || same;
    }
    return found;
}

/* Sets SO_REUSEPORT on each of our sockets that overlaps with this address, so that a new socket
 * can be bound beside it. Returns false if none overlaps. */
static bool
share_port(const struct listeners *all, const struct gs_addr *addr)
{
    bool any = false;

    GS_VEC_EACH(const struct listener, l, all) {
        if (gs_addr_covers(addr, &l->addr) || gs_addr_covers(&l->addr, addr)) {
            gs_listen_share(l->fd);
            any = true;
        }
    }
    return any;
}

/* Takes an inherited socket for the address, or binds a new one. The first bind is without
 * SO_REUSEPORT, because otherwise a second process of the same user could share the port
 * unnoticed. */
static gs_err
open_tcp(struct listeners *all, struct listener want, const char *key, struct gs_why *why)
{
    if (claim(all, &want))
        return GS_E_OK;
    want.used = true;
    want.fd = -1;
    /* A socket of the running process overlaps with this address. Binding now would take
     * connections away from it, so listeners_finish() binds later. */
    if (share_port(all, &want.addr)) {
        listeners_add(all, want);
        return GS_E_OK;
    }
    want.fd = gs_listen_tcp(&want.addr, false, why);
    if (want.fd >= 0 && want.addr.port == 0)
        GS_ASSERT(gs_listen_addr(want.fd, &want.addr) == GS_E_OK);
    if (want.fd >= 0 && want.role == LISTENER_OUTBOUND) {
        gs_fd_close(want.fd);
        want.fd = gs_listen_tcp(&want.addr, true, why);
    }
    if (want.fd < 0) {
        port_owner_explain(&want.addr, key, why);
        return GS_E_IN_USE;
    }
    listeners_add(all, want);
    return GS_E_OK;
}

static gs_err
open_gossip(struct listeners *all, const struct gs_addr *bind, struct gs_why *why)
{
    struct gossip_sockets s;
    gs_err e;

    if (claim(all, &(struct listener){ LISTENER_GOSSIP_UDP, .addr = *bind }))
        return open_tcp(all, (struct listener){ LISTENER_GOSSIP_TCP, .addr = *bind }, "gossip.bind",
                        why);
    e = share_port(all, bind) ? gossip_sockets_open_shared(bind, &s, why)
                              : gossip_sockets_open(bind, &s, why);
    if (e == GS_E_IN_USE)
        port_owner_explain(bind, "gossip.bind", why);
    if (e != GS_E_OK)
        return e;
    listeners_add(
        all, (struct listener){ LISTENER_GOSSIP_UDP, .addr = s.bound, .fd = s.udp, .used = true });
    listeners_add(
        all, (struct listener){ LISTENER_GOSSIP_TCP, .addr = s.bound, .fd = s.tcp, .used = true });
    return GS_E_OK;
}

static gs_err
open_unix(struct listeners *all, const char *path, struct gs_why *why)
{
    struct listener want = { LISTENER_ADMIN_UNIX, .used = true, .removes_path = true };
    gs_err e;

    (void)snprintf(want.path, sizeof(want.path), "%s", path);
    if (claim(all, &want))
        return GS_E_OK;
    if ((e = node_dir_for_socket(path, why)) != GS_E_OK)
        return e;
    want.fd = gs_listen_unix(path, 0660, why);
    if (want.fd < 0)
        return GS_E_IN_USE;
    listeners_add(all, want);
    return GS_E_OK;
}

/* Anyone who can enter its folder may use this socket. The node also runs without it, because the
 * folder of admin.socket may be one in which it can create no other. */
static void
open_for_viewers(struct listeners *all, const char *admin_socket)
{
    struct listener want = { LISTENER_VIEWER_UNIX, .used = true, .removes_path = true };
    GS_ARENA_LOCAL(arena, 256);
    const char *path = config_viewer_socket(admin_socket, &arena);
    struct gs_why why;

    (void)snprintf(want.path, sizeof(want.path), "%s", path);
    if (claim(all, &want))
        return;
    if (node_dir_for_viewers(admin_socket, &why) == GS_E_OK &&
        (want.fd = gs_listen_unix(path, 0666, &why)) >= 0)
        listeners_add(all, want);
    else
        LOG_WARN("viewers.off", "why=\"%s\"", why.text);
}

/* Turns the default address 0.0.0.0 into [::], which accepts both families, if this machine needs
 * IPv6. If we have inherited a socket on [::] in a take-over, we keep that address. */
static struct gs_addr
widen(const struct listeners *all, const struct config *c, const char *key, struct gs_addr given)
{
    const struct gs_addr both = { .family = 6, .port = given.port };

    if (config_is_given(c, schema_find(key)) || !gs_addr_is_any(&given))
        return given;
    for (size_t i = 0; i < all->count; i++) {
        if (gs_addr_eq(&all->items[i].addr, &both))
            return both;
    }
    return advertise_needs_ipv6(c) ? both : given;
}

gs_err
listeners_bind(struct listeners *all, const struct config *c, struct gs_why *why)
{
    struct listener admin = { LISTENER_ADMIN_TCP, .addr = c->admin.listen };
    struct listener inbound = { LISTENER_INBOUND,
                                .addr = widen(all, c, "proxy.inbound", c->proxy.inbound) };
    struct gs_addr gossip = widen(all, c, "gossip.bind", c->gossip.bind);
    struct listener outbound = { LISTENER_OUTBOUND, .addr = c->proxy.outbound };
    gs_err e;

    if ((e = open_gossip(all, &gossip, why)) != GS_E_OK ||
        (e = open_unix(all, c->admin.socket, why)) != GS_E_OK ||
        (e = open_tcp(all, admin, "admin.listen", why)) != GS_E_OK)
        return e;
    open_for_viewers(all, c->admin.socket);
    if (c->proxy.mode == CONFIG_PROXY_OFF)
        return GS_E_OK;
    if (config_has_proxy_port(c))
        e = open_tcp(all, outbound, "proxy.outbound", why);
    for (size_t i = 0; i < c->services.count && e == GS_E_OK; i++) {
        outbound.addr = c->services.items[i].outbound;
        if (outbound.addr.family == 0)
            continue;
        outbound.caller++;
        e = open_tcp(all, outbound, "services[].outbound", why);
    }
    for (size_t i = 0; i < c->proxy.forward.count && e == GS_E_OK; i++) {
        outbound.addr = c->proxy.forward.items[i].listen;
        outbound.caller++;
        e = open_tcp(all, outbound, "proxy.forward[].listen", why);
    }
    return e == GS_E_OK ? open_tcp(all, inbound, "proxy.inbound", why) : e;
}

/* ---- using ---- */

/* Adds sockets for this address until each worker has one. In two cases, the workers share the
 * existing socket instead. One is a socket from the service manager that allows no second socket on
 * its port. The other is a transparent socket, which accepts captured connections. A new socket
 * would not be transparent, and would refuse the captured connections that the kernel assigns to
 * it. */
static void
spread(struct listeners *all, struct listener like, uint32_t workers)
{
    uint32_t count = 0;

    for (size_t i = 0; i < all->count; i++)
        count += all->items[i].used && gs_addr_eq(&all->items[i].addr, &like.addr);
    for (; count < workers; count++) {
        struct listener more = like;

        more.fd = gs_listen_is_transparent(like.fd) ? -1 : gs_listen_tcp(&like.addr, true, NULL);
        more.stored = like.stored && more.fd < 0;
        if (more.fd < 0)
            more.fd = gs_fd_dup(like.fd);
        listeners_add(all, more);
    }
}

gs_err
listeners_finish(struct listeners *all, uint32_t workers, struct gs_why *why)
{
    GS_VEC_EACH(struct listener, l, all) {
        struct gs_why reason;

        if (!l->used && l->role == LISTENER_INBOUND)
            l->copy = gs_fd_dup(l->fd);
        if (!l->used)
            close_fd(&l->fd);
        else if (l->fd < 0 && (l->fd = gs_listen_tcp(&l->addr, true, &reason)) < 0)
            return gs_refuse(why, GS_E_IN_USE,
                             "%.120s; if gossamer.socket has the port, disable and stop it, and "
                             "restart the node",
                             reason.text);
        else if ((l->copy = gs_fd_dup(l->fd)) < 0)
            return gs_refuse(why, GS_E_LIMIT,
                             "there are too many open files; raise their limit (ulimit -Hn, or "
                             "LimitNOFILE= of the unit)");
        else if (l->role == LISTENER_OUTBOUND)
            spread(all, *l, workers);
    }
    return GS_E_OK;
}

struct listener *
listeners_get(const struct listeners *all, enum listener_role role)
{
    for (size_t i = 0; i < all->count; i++) {
        if (all->items[i].used && all->items[i].role == role)
            return &all->items[i];
    }
    GS_UNREACHABLE("role of a listener");
}

int
listeners_take(struct listener *l)
{
    int copy = l->copy;

    GS_ASSERT(copy >= 0);
    l->copy = -1;
    return copy;
}

int
listeners_take_viewers(const struct listeners *all)
{
    GS_VEC_EACH(struct listener, l, all) {
        if (l->used && l->role == LISTENER_VIEWER_UNIX)
            return listeners_take(l);
    }
    return -1;
}

void
listeners_keep_paths(struct listeners *all)
{
    GS_VEC_EACH(struct listener, l, all)
        l->removes_path = false;
}

/* Only outbound listeners go into the service manager's store. If the inbound port (4143) stayed
 * open during a restart, other nodes would wait for us instead of failing over. */
void
listeners_commit(struct listeners *all, const struct notify *n)
{
    for (size_t i = all->count; i-- > 0;) {
        struct listener *l = &all->items[i];

        if (l->activated && !l->used)
            LOG_WARN("socket.unused",
                     "address=%s why=\"the configuration does not have it\" "
                     "hint=\"if gossamer.socket listens there, change or disable it\"",
                     GS_ADDR_TEXT_OF(&l->addr));
        if (l->role == LISTENER_OUTBOUND && !(l->used && l->stored)) {
            notify_store(n, GS_ADDR_TEXT_OF(&l->addr), l->fd);
            l->stored = n->has_store;
        }
        /* The configuration now uses this port for something else, so remove it from the store. */
        if (l->role != LISTENER_OUTBOUND && l->stored) {
            notify_store(n, GS_ADDR_TEXT_OF(&l->addr), -1);
            l->stored = false;
        }
        close_fd(&l->copy);
        l->removes_path = l->role == LISTENER_ADMIN_UNIX || l->role == LISTENER_VIEWER_UNIX;
        if (!l->used && l->removes_path)
            gs_file_remove(l->path);
        if (!l->used)
            GS_VEC_REMOVE(all, i);
    }
}

bool
listeners_are_stored(const struct listeners *all)
{
    return GS_ALL(i, all->count, all->items[i].role != LISTENER_OUTBOUND || all->items[i].stored);
}

/* ---- the end ---- */

void
listeners_close(struct listeners *all, struct listeners *kept)
{
    GS_VEC_EACH(struct listener, l, all) {
        if (kept && l->role == LISTENER_OUTBOUND && l->fd >= 0) {
            l->used = false;
            listeners_add(kept, *l);
            l->fd = -1;
        }
        close_fd(&l->fd);
        close_fd(&l->copy);
    }
}

void
listeners_fini(struct listeners *all)
{
    listeners_close(all, NULL);
    for (size_t i = 0; i < all->count; i++) {
        if (all->items[i].removes_path)
            gs_file_remove(all->items[i].path);
    }
    gs_free(all->items);
    *all = (struct listeners){ NULL };
}

gs_err
listeners_raise_limit(uint32_t needed, struct gs_why *why)
{
    struct rlimit l;

    if (getrlimit(RLIMIT_NOFILE, &l) != 0)
        return GS_E_OK;
    if (l.rlim_cur < l.rlim_max &&
        setrlimit(RLIMIT_NOFILE, &(struct rlimit){ l.rlim_max, l.rlim_max }) == 0)
        l.rlim_cur = l.rlim_max;
    if (l.rlim_cur >= needed)
        return GS_E_OK;
    return gs_refuse(why, GS_E_IO,
                     "the limit of open files is %llu, but at least %u are needed; raise it "
                     "(ulimit -n, or LimitNOFILE= of the unit)",
                     (unsigned long long)l.rlim_cur, needed);
}
