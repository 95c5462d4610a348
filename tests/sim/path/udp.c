/* udp.c - sockets with a receive buffer, which may overflow while a process hangs. */
#include "tests/sim/path/udp.h"

#include <gossamer/base/alloc.h>

#define UNREAD_MAX 1000

struct datagram {
    struct gs_list link;
    struct gs_addr from, to;
    struct parcel *bytes; /* NULL: ICMP port unreachable, about `from` */
};

struct udp {
    struct news news;
    struct gs_list link; /* machines.sockets */
    struct gs_addr address;
    struct gs_list unread;
    uint32_t count;
    struct gs_loop *loop; /* NULL: nobody reads */
    struct udp_events events;
};

static struct udp *
find(const struct gs_addr *address)
{
    GS_LIST_EACH(n, &machines.sockets) {
        struct udp *u = GS_LIST_ENTRY(n, struct udp, link);

        if (gs_addr_eq(&u->address, address))
            return u;
    }
    return NULL;
}

static void
datagram_free(struct datagram *d)
{
    if (d->bytes)
        parcel_drop(&machines.queue, d->bytes);
    gs_free(d);
}

static void
forget(struct udp *u)
{
    struct gs_list *n;

    while ((n = gs_list_pop_front(&u->unread)))
        datagram_free(GS_LIST_ENTRY(n, struct datagram, link));
    u->count = 0;
}

/* ---- reading ---- */

static void
look(struct news *n)
{
    struct udp *u = GS_CONTAINER(n, struct udp, news);
    struct gs_list *first;

    while (!loop_is_killed(u->loop) && (first = gs_list_pop_front(&u->unread))) {
        struct datagram *d = GS_LIST_ENTRY(first, struct datagram, link);

        u->count--;
        if (d->bytes)
            u->events.came(u->events.arg, &d->from, gs_slice(d->bytes->bytes, d->bytes->len));
        else
            u->events.bounced(u->events.arg, &d->from);
        datagram_free(d);
    }
}

/* ---- the network ---- */

static void fly(struct datagram *d);

static void
arrive(void *subject, uint64_t unused)
{
    struct datagram *d = subject;
    struct machine *from = machine_at(&d->from), *to = machine_at(&d->to);
    struct udp *u = find(&d->to);

    (void)unused;
    if (!from || !to) { /* it has moved */
        datagram_free(d);
        return;
    }
    if (from->cut[to->index] || d->to.port == to->dropped_udp || (u && u->count == UNREAD_MAX) ||
        (!u && (!d->bytes || to->silent))) {
        datagram_free(d);
    } else if (u) {
        gs_list_push_back(&u->unread, &d->link);
        u->count++;
        if (u->loop)
            loop_news(u->loop, &u->news);
    } else { /* the host responds with ICMP port unreachable */
        struct gs_addr back = d->from;

        parcel_drop(&machines.queue, d->bytes);
        *d = (struct datagram){ .from = d->to, .to = back };
        gs_list_init(&d->link);
        fly(d);
    }
}

static void
fly(struct datagram *d)
{
    uint64_t delay_ns = machines.delay_ns;

    if (machines.jitter_ns > 0)
        delay_ns += gs_rng_next(&machines.links) % machines.jitter_ns;
    machines_at(machines.now_ns + delay_ns, arrive, d, 0);
}

static bool
chance(uint32_t ppm)
{
    return ppm > 0 && gs_rng_below(&machines.links, 1000000) < ppm;
}

void
udp_send(struct udp *u, const struct gs_addr *to, struct gs_slice bytes)
{
    if (machines.killed || !machine_at(to))
        return;
    for (int copies = 1 + chance(machines.twice_ppm); copies > 0; copies--) {
        struct datagram *d;

        if (chance(machines.loss_ppm))
            continue;
        d = gs_zalloc(sizeof(*d));
        gs_list_init(&d->link);
        d->from = u->address;
        d->to = *to;
        d->bytes = parcel_new(&machines.queue, bytes.ptr, bytes.len);
        fly(d);
    }
}

/* ---- sockets ---- */

void
udp_follow(const struct machine *m)
{
    GS_LIST_EACH(n, &machines.sockets) {
        struct gs_addr *a = &GS_LIST_ENTRY(n, struct udp, link)->address;

        if (a->ip[3] == m->address.ip[3])
            memcpy(a->ip, m->address.ip, sizeof(a->ip));
    }
}

struct udp *
udp_open(const struct gs_addr *address)
{
    struct udp *u;

    if (find(address))
        return NULL;
    u = gs_zalloc(sizeof(*u));
    u->address = *address;
    if (gs_addr_is_any(address))
        memcpy(u->address.ip, machines.here->address.ip, sizeof(address->ip));
    u->news.look = look;
    gs_list_init(&u->news.link);
    gs_list_init(&u->unread);
    gs_list_init(&u->link);
    gs_list_push_back(&machines.sockets, &u->link);
    return u;
}

void
udp_read(struct udp *u, struct gs_loop *l, const struct udp_events *events)
{
    if (loop_is_killed(l))
        return;
    GS_ASSERT(!u->loop || loop_is_killed(u->loop)); /* two processes must never gossip at once */
    gs_list_remove(&u->news.link);
    u->loop = l;
    u->events = *events;
    loop_news(l, &u->news);
}

void
udp_stop_reading(struct udp *u, struct gs_loop *l)
{
    if (u->loop != l)
        return;
    gs_list_remove(&u->news.link);
    u->loop = NULL;
}

void
udp_close(struct udp *u)
{
    GS_ASSERT(!u->loop);
    gs_list_remove(&u->link);
    forget(u);
    gs_free(u);
}

void
udp_kill(struct gs_loop *l)
{
    GS_LIST_EACH_SAFE(n, &machines.sockets) {
        struct udp *u = GS_LIST_ENTRY(n, struct udp, link);

        if (u->loop == l) {
            gs_list_remove(&u->link);
            forget(u);
        }
    }
}
