/* listener_sim.c - listening sockets with a backlog, and the table of descriptors. */
#include "tests/sim/path/listener_sim.h"

#include <stdio.h>
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/cgroup.h>
#include <gossamer/base/map.h>
#include <gossamer/limits/io.h>

#include "tests/sim/path/end.h"

#define FDS_MAX 65536
#define EPHEMERAL 40000

struct listening {       /* a listening socket */
    struct gs_list link; /* machines.listeners */
    struct gs_addr address;
    struct tcp_end *waiting[LISTEN_BACKLOG];
    uint32_t first, count;
    bool drops_openings;
    bool is_shared;           /* SO_REUSEPORT */
    struct gs_list listeners; /* of the processes that accept */
};

struct gs_listener {
    struct news news;
    struct gs_loop *loop;
    struct listening *socket;
    struct gs_listener_events events;
    struct gs_list link; /* socket->listeners */
    bool closed, paused;
    int fd;
};

static struct fd { /* a socket, a connection, or something else */
    struct listening *listening;
    struct tcp_end *end;
    void (*close)(void *arg); /* for something else */
    void *arg;
    uint32_t *refs; /* shared with its copies; NULL: there are none */
} fds[FDS_MAX];

static int
fd_put(struct fd what)
{
    int fd = 3;

    while (fds[fd].listening || fds[fd].end || fds[fd].close)
        fd++;
    GS_ASSERT(fd < FDS_MAX);
    fds[fd] = what;
    return fd;
}

int
fd_of(void (*close)(void *arg), void *arg)
{
    return fd_put((struct fd){ .close = close, .arg = arg });
}

void *
fd_object(int fd)
{
    GS_ASSERT(fds[fd].close);
    return fds[fd].arg;
}

int
gs_fd_dup(int fd)
{
    GS_ASSERT(!fds[fd].end);
    if (!fds[fd].refs) {
        fds[fd].refs = gs_alloc(sizeof(uint32_t));
        *fds[fd].refs = 1;
    }
    ++*fds[fd].refs;
    return fd_put(fds[fd]);
}

int
fd_of_end(struct tcp_end *e)
{
    return fd_put((struct fd){ .end = e });
}

struct gs_addr
fd_peer(int fd)
{
    GS_ASSERT(fds[fd].end);
    return fds[fd].end->peer->machine->address;
}

struct tcp_end *
fd_take(int fd)
{
    struct tcp_end *e = fds[fd].end;

    GS_ASSERT(e);
    fds[fd] = (struct fd){ NULL };
    return e;
}

/* ---- sockets ---- */

static struct listening *
find(const struct gs_addr *a)
{
    GS_LIST_EACH(n, &machines.listeners) {
        struct listening *l = GS_LIST_ENTRY(n, struct listening, link);

        if (gs_addr_eq(&l->address, a))
            return l;
    }
    return NULL;
}

void
listeners_follow(const struct machine *m)
{
    GS_LIST_EACH(n, &machines.listeners) {
        struct gs_addr *a = &GS_LIST_ENTRY(n, struct listening, link)->address;

        if (a->ip[3] == m->address.ip[3])
            memcpy(a->ip, m->address.ip, sizeof(a->ip));
    }
}

int
gs_listen_tcp(const struct gs_addr *addr, bool share, struct gs_why *why)
{
    struct listening *l;
    struct gs_addr at = *addr;
    char text[GS_ADDR_TEXT];

    if (gs_addr_is_any(addr))
        memcpy(at.ip, machines.here->address.ip, sizeof(at.ip));
    while (at.port == 0 || (addr->port == 0 && find(&at)))
        at.port = at.port == 0 ? EPHEMERAL : (uint16_t)(at.port + 1);
    if (find(&at) && !(share && find(&at)->is_shared)) {
        (void)gs_refuse(why, GS_E_IN_USE, "cannot listen on %s", gs_addr_text(&at, text));
        return -1;
    }
    l = gs_zalloc(sizeof(*l));
    l->address = at;
    l->is_shared = share;
    gs_list_init(&l->listeners);
    gs_list_push_back(&machines.listeners, &l->link);
    return fd_put((struct fd){ .listening = l });
}

/* The address of a Unix socket: its path determines an otherwise unused port. */
struct gs_addr
unix_address(const struct machine *m, const char *path)
{
    struct gs_addr a = m->address;

    a.port = (uint16_t)(1 + gs_hash(path, strlen(path), 0) % 1000);
    return a;
}

int
gs_listen_unix(const char *path, unsigned mode, struct gs_why *why)
{
    struct gs_addr a = unix_address(machines.here, path);

    (void)mode;
    return gs_listen_tcp(&a, false, why);
}

gs_err
gs_socket_pair(int out[2], struct gs_why *why)
{
    struct tcp_end *e = end_pair(machines.here);

    (void)why;
    out[0] = fd_put((struct fd){ .end = e });
    out[1] = fd_put((struct fd){ .end = e->peer });
    return GS_E_OK;
}

gs_err
gs_listen_addr(int fd, struct gs_addr *out)
{
    *out = fds[fd].end ? fds[fd].end->address : fds[fd].listening->address;
    return GS_E_OK;
}

gs_err
gs_fd_peer(int fd, struct gs_addr *out)
{
    if (machines.hides_peers)
        return GS_E_IO;
    *out = machines.peer.family != 0 ? machines.peer : fds[fd].end->peer->machine->address;
    return GS_E_OK;
}

/* Only a service manager's sockets need this, and a simulated machine has none. */
void
gs_listen_share(int fd)
{
    (void)fd;
}

bool
gs_listen_is_transparent(int fd)
{
    (void)fd;
    return false;
}

gs_err
gs_listen_adopt(int fd, struct gs_addr *out)
{
    return gs_listen_addr(fd, out);
}

static struct tcp_end *
next_waiting(struct listening *l)
{
    struct tcp_end *e = l->count > 0 ? l->waiting[l->first] : NULL;

    if (e) {
        l->first = (l->first + 1) % LISTEN_BACKLOG;
        l->count--;
    }
    return e;
}

void
gs_fd_close(int fd)
{
    struct fd f = fds[fd];
    struct tcp_end *e;

    fds[fd] = (struct fd){ NULL };
    if (f.refs && --*f.refs > 0)
        return;
    gs_free(f.refs);
    if (f.close)
        f.close(f.arg);
    if (f.end)
        end_close(f.end, false);
    if (!f.listening)
        return;
    while ((e = next_waiting(f.listening)))
        end_close(e, true);
    gs_list_remove(&f.listening->link);
    gs_free(f.listening);
}

static bool
accepts_from(const struct gs_loop *loop, struct listening *l)
{
    GS_LIST_EACH(n, &l->listeners) {
        if (GS_LIST_ENTRY(n, struct gs_listener, link)->loop == loop)
            return true;
    }
    return false;
}

void
listener_sim_kill(struct gs_loop *loop)
{
    GS_LIST_EACH_SAFE(n, &machines.listeners) {
        struct listening *l = GS_LIST_ENTRY(n, struct listening, link);
        struct tcp_end *e;

        if (!accepts_from(loop, l))
            continue;
        while ((e = next_waiting(l)))
            end_close(e, true);
        gs_list_remove(&l->link); /* freed when the process closes it */
    }
}

/* If several workers listen on a port, the kernel gives a connection to any of them. */
static struct listening *
pick_socket(const struct gs_addr *a)
{
    struct listening *picked = NULL;
    uint32_t count = 0;

    GS_LIST_EACH_ENTRY(struct listening, l, &machines.listeners, link) {
        if (gs_addr_eq(&l->address, a) &&
            (++count == 1 || gs_rng_below(&machines.links, count) == 0))
            picked = l;
    }
    return picked;
}

enum welcome
listener_welcome(struct tcp_end *e)
{
    struct listening *l = pick_socket(&e->address);

    if (!l)
        return e->machine->silent ? WELCOME_DROPPED : WELCOME_REFUSED;
    if (l->drops_openings || l->count == LISTEN_BACKLOG)
        return WELCOME_DROPPED;
    l->waiting[(l->first + l->count++) % LISTEN_BACKLOG] = e;
    GS_LIST_EACH(n, &l->listeners) {
        struct gs_listener *one = GS_LIST_ENTRY(n, struct gs_listener, link);

        loop_news(one->loop, &one->news);
    }
    return WELCOME_ACCEPTED;
}

/* ---- accepting ---- */

static bool
accept_one(struct gs_listener *l)
{
    struct tcp_end *e = next_waiting(l->socket);

    if (e)
        l->events.accepted(l->events.arg, fd_put((struct fd){ .end = e }));
    return e;
}

static void
look(struct news *n)
{
    struct gs_listener *l = GS_CONTAINER(n, struct gs_listener, news);

    if (l->closed) {
        loop_hold(l->loop, -1);
        gs_free(l);
        return;
    }
    if (l->paused || loop_is_killed(l->loop))
        return;
    for (int i = 0; i < ACCEPT_BATCH_MAX && !l->closed && accept_one(l); i++)
        ;
    if (!l->closed && l->socket->count > 0)
        loop_news(l->loop, n);
}

struct gs_listener *
gs_listener_new(struct gs_loop *loop, int fd, const struct gs_listener_events *events)
{
    struct gs_listener *l = gs_zalloc(sizeof(*l));

    GS_ASSERT(fds[fd].listening);
    *l = (struct gs_listener){ .loop = loop, .events = *events, .fd = fd };
    gs_list_init(&l->news.link);
    l->news.look = look;
    l->socket = fds[fd].listening;
    gs_list_push_back(&l->socket->listeners, &l->link);
    loop_hold(loop, 1);
    loop_news(loop, &l->news);
    return l;
}

void
gs_listener_pause(struct gs_listener *l)
{
    l->paused = true;
}

void
gs_listener_resume(struct gs_listener *l)
{
    l->paused = false;
    loop_news(l->loop, &l->news);
}

void
gs_listener_accept_waiting(struct gs_listener *l)
{
    if (loop_is_killed(l->loop))
        return;
    l->socket->drops_openings = true;
    while (accept_one(l))
        ;
}

void
gs_listener_close(struct gs_listener *l)
{
    if (!l || l->closed)
        return;
    l->closed = true;
    gs_list_remove(&l->link);
    gs_fd_close(l->fd);
    l->socket = NULL;
    loop_news(l->loop, &l->news);
}

/* ---- owners ---- */

unsigned
gs_listen_device(const struct gs_addr *addr)
{
    return machine_at(addr) != NULL;
}

bool
gs_cgroup_service(uint64_t id, char out[static GS_UNIT_TEXT])
{
    (void)snprintf(out, GS_UNIT_TEXT, "u%llu.service", (unsigned long long)id);
    return true;
}

struct gs_owner
gs_listen_owner(const struct gs_addr *addr, unsigned device)
{
    const struct machine *m = device != 0 ? machine_at(addr) : NULL;

    return m && m->listener_uid != 0 && find(addr)
               ? (struct gs_owner){ m->listener_uid, addr->port + m->cgroup_shift }
               : GS_OWNER_NONE;
}

gs_err
gs_cgroup_match(struct gs_owner process, const char *const *names, size_t count, size_t *index)
{
    char unit[GS_UNIT_TEXT];

    (void)gs_cgroup_service(process.cgroup, unit);
    for (*index = 0; *index < count; ++*index) {
        if (strcmp(names[*index], unit) == 0)
            return GS_E_OK;
    }
    return GS_E_NOT_FOUND;
}

gs_err
gs_cgroup_available(struct gs_why *why)
{
    (void)why;
    return GS_E_OK;
}
