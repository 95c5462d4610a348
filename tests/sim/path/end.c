/* end.c - packets between the two ends of a connection. Each direction keeps its order. Packets
 * that a cut holds back arrive when the cut is over, as if they were retransmitted.
 *
 *   connect: SYN ──▶ listener_welcome() ──▶ SYN-ACK      (refused: RST; dropped: SYN is sent again)
 *   write:   DATA ──▶ queue of the other end             read: WINDOW, if the writer waits for it
 *   close:   FIN, or RST if unread data is left          a packet for a closed end causes a RST */
#include "tests/sim/path/end.h"

#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/io.h>

#define LOOPBACK_NS 15000
#define SYN_AGAIN_NS UINT64_C(1000000000)
#define SYN_MAX 7                    /* attempts: 127 s in total, as in Linux */
#define RESUME_NS UINT64_C(50000000) /* from the end of a cut to the next retransmission, at most */
#define WINDOW_BYTES (256 * 1024)
#define PIECE_BYTES (64 * 1024)

enum packet_kind {
    PACKET_SYN,
    PACKET_OPENED,
    PACKET_DATA,
    PACKET_WINDOW,
    PACKET_FIN,
    PACKET_RESET
};

struct packet {
    struct packet *next;
    struct tcp_end *to;
    enum packet_kind kind;
    uint64_t acknowledges; /* FIN: bytes received by its sender */
    size_t len, read;
    char bytes[];
};

struct connection {
    struct gs_list link;
    struct tcp_end ends[2];
    uint32_t flying; /* packets in the queue of events */
};

static struct connection *
connection_of(struct tcp_end *e)
{
    struct tcp_end *first = e < e->peer ? e : e->peer;

    return GS_CONTAINER(first, struct connection, ends);
}

static void
free_packets(struct packet *p)
{
    while (p) {
        struct packet *next = p->next;

        gs_free(p);
        p = next;
    }
}

static void
connection_free(struct connection *c)
{
    gs_list_remove(&c->link);
    for (int i = 0; i < 2; i++) {
        free_packets(c->ends[i].first);
        free_packets(c->ends[i].held);
    }
    gs_free(c);
}

static bool
maybe_free(struct connection *c)
{
    bool over = c->flying == 0 && c->ends[0].closed && c->ends[1].closed && !c->ends[0].held &&
                !c->ends[1].held;

    if (over)
        connection_free(c);
    return over;
}

struct tcp_end *
end_at(struct gs_list *connection, int side)
{
    return &GS_LIST_ENTRY(connection, struct connection, link)->ends[side];
}

/* ---- on the way ---- */

static void on_packet(void *subject, uint64_t unused);

static bool
is_cut(const struct machine *from, const struct machine *to)
{
    return from->cut[to->index];
}

static void
fly(struct tcp_end *from, struct packet *p, uint64_t delay_ns)
{
    uint64_t at_ns = machines.now_ns + delay_ns;

    if (at_ns <= from->arrives_ns)
        at_ns = from->arrives_ns + 1;
    from->arrives_ns = at_ns;
    connection_of(from)->flying++;
    machines_at(at_ns, on_packet, p, 0);
}

static uint64_t
delay_ns(const struct tcp_end *from)
{
    if (from->machine == from->peer->machine)
        return LOOPBACK_NS;
    return machines.delay_ns +
           (machines.jitter_ns > 0 ? gs_rng_next(&machines.links) % machines.jitter_ns : 0);
}

static void
send_packet(struct tcp_end *from, struct packet *p)
{
    fly(from, p, delay_ns(from));
}

static struct packet *
packet_new(struct tcp_end *from, enum packet_kind kind, size_t len)
{
    struct packet *p = gs_alloc(sizeof(*p) + len);

    *p = (struct packet){ .to = from->peer, .kind = kind, .len = len };
    return p;
}

static void
send_sign(struct tcp_end *from, enum packet_kind kind)
{
    struct packet *p = packet_new(from, kind, 0);

    p->acknowledges = from->came;
    send_packet(from, p);
}

static void
tell(struct tcp_end *e)
{
    if (e->news && !e->closed)
        e->news(e);
}

/* ---- what arrives ---- */

static void
again(void *subject, uint64_t unused)
{
    struct tcp_end *e = subject;

    (void)unused;
    connection_of(e)->flying--;
    if (e->closed || e->state != END_OPENING) {
        e->peer->closed = true; /* no process has it yet */
        maybe_free(connection_of(e));
    } else if (e->syn <= SYN_MAX) {
        send_sign(e, PACKET_SYN);
    } else {
        e->state = END_REFUSED;
        e->peer->closed = true;
        tell(e);
    }
}

static void
syn_later(struct tcp_end *e)
{
    connection_of(e)->flying++;
    machines_at(machines.now_ns + (SYN_AGAIN_NS << e->syn), again, e, 0);
    e->syn++;
}

/* A SYN of e->peer. */
static void
on_syn(struct tcp_end *e)
{
    if (e->peer->closed) {
        e->closed = true;
        return;
    }
    if (e->machine->dropped_tcp != 0 && e->address.port == e->machine->dropped_tcp) {
        syn_later(e->peer);
        return;
    }
    switch (listener_welcome(e)) {
    case WELCOME_ACCEPTED:
        e->state = END_OPEN;
        send_sign(e, PACKET_OPENED);
        break;
    case WELCOME_REFUSED:
        machine_trace(e->machine, e->peer->machine, "refuses", e->address.port, 0);
        e->closed = true;
        send_sign(e, PACKET_RESET);
        break;
    case WELCOME_DROPPED:
        syn_later(e->peer);
        break;
    }
}

void
end_take_acks(struct tcp_end *e)
{
    if (e->acked == e->peer->came || e->peer->stranded || is_cut(e->peer->machine, e->machine))
        return;
    e->acked = e->peer->came;
    e->acked_ns = machines.now_ns;
}

static void
on_data(struct tcp_end *e, struct packet *p)
{
    p->next = NULL;
    if (e->last)
        e->last->next = p;
    else
        e->first = p;
    e->last = p;
    e->coming -= p->len;
    e->unread += p->len;
    e->came += p->len;
    end_take_acks(e->peer);
    tell(e);
}

static void
on_reset(struct tcp_end *e)
{
    if (e->state == END_OPENING)
        e->state = END_REFUSED;
    e->reset_came = true;
    tell(e);
}

static void
take(struct tcp_end *e, struct packet *p)
{
    if (e->closed && p->kind != PACKET_SYN) {
        if (p->kind == PACKET_DATA)
            send_sign(e, PACKET_RESET);
        return;
    }
    switch (p->kind) {
    case PACKET_SYN:
        on_syn(e);
        break;
    case PACKET_OPENED:
        e->state = END_OPEN;
        tell(e);
        break;
    case PACKET_WINDOW:
        tell(e);
        break;
    case PACKET_FIN:
        e->fin_came = true;
        e->acknowledged = p->acknowledges;
        tell(e);
        break;
    case PACKET_RESET:
        on_reset(e);
        break;
    case PACKET_DATA: /* after a reset */
        break;
    }
}

static void
hold(struct tcp_end *from, struct packet *p)
{
    p->next = NULL;
    if (from->held)
        from->held_last->next = p;
    else
        from->held = p;
    from->held_last = p;
}

static void
deliver(struct packet *p)
{
    struct tcp_end *to = p->to;

    if (p->kind == PACKET_DATA && !to->closed && !to->reset_came) {
        on_data(to, p);
    } else {
        take(to, p);
        gs_free(p);
    }
}

static void
on_packet(void *subject, uint64_t unused)
{
    struct packet *p = subject;
    struct tcp_end *from = p->to->peer;
    struct connection *c = connection_of(from);

    (void)unused;
    if (is_cut(from->machine, p->to->machine) || from->stranded || from->held)
        hold(from, p); /* keep the order */
    else
        deliver(p);
    c->flying--;
    (void)maybe_free(c);
}

/* ---- cuts ---- */

static void
on_silence(void *subject, uint64_t since_ns)
{
    struct tcp_end *e = subject;
    const struct machine *to = e->peer->machine;
    bool is_same_cut = is_cut(e->machine, to) && e->machine->cut_ns[to->index] <= since_ns;

    connection_of(e)->flying--;
    if (!e->closed && (e->stranded || is_same_cut))
        on_reset(e);
    maybe_free(connection_of(e));
}

static void
time_out_later(struct tcp_end *e)
{
    if (!e->watched || e->closed)
        return;
    connection_of(e)->flying++;
    machines_at(machines.now_ns + STREAM_DEAD_MS * UINT64_C(1000000), on_silence, e,
                machines.now_ns);
}

void
ends_strand(const struct machine *m)
{
    GS_LIST_EACH(n, &machines.connections) {
        struct connection *c = GS_LIST_ENTRY(n, struct connection, link);

        for (int i = 0; i < 2 && c->ends[0].machine == m && c->ends[1].machine != m; i++) {
            c->ends[i].stranded = true;
            time_out_later(&c->ends[i]);
        }
    }
}

void
ends_on_cut(struct machine *from, struct machine *to)
{
    GS_LIST_EACH(n, &machines.connections) {
        struct connection *c = GS_LIST_ENTRY(n, struct connection, link);

        for (int i = 0; i < 2; i++) {
            struct tcp_end *e = &c->ends[i];

            if (e->machine == from && e->peer->machine == to)
                time_out_later(e);
        }
    }
}

static void
on_resume(void *subject, uint64_t unused)
{
    struct tcp_end *from = subject;
    struct connection *c = connection_of(from);
    struct packet *p = from->held;

    (void)unused;
    if (!is_cut(from->machine, from->peer->machine)) {
        from->held = from->held_last = NULL;
        while (p) {
            struct packet *next = p->next;

            deliver(p);
            p = next;
        }
    }
    c->flying--;
    (void)maybe_free(c);
}

void
ends_on_joined(struct machine *from, struct machine *to)
{
    GS_LIST_EACH(n, &machines.connections) {
        struct connection *c = GS_LIST_ENTRY(n, struct connection, link);

        for (int i = 0; i < 2; i++) {
            struct tcp_end *e = &c->ends[i];

            if (e->machine != from || e->peer->machine != to || !e->held)
                continue;
            c->flying++;
            machines_at(machines.now_ns + gs_rng_next(&machines.links) % RESUME_NS, on_resume, e,
                        0);
        }
    }
}

/* ---- for processes ---- */

/* Listeners have only IPv4 addresses. So if `to` is the IPv6 address of a machine, this returns the
 * same port on that machine's IPv4 address. */
static struct gs_addr
listener_address(const struct gs_addr *to)
{
    struct gs_addr a = *to;

    for (uint32_t i = 0; to->family == 6 && i < machines.count; i++) {
        if (gs_addr_cmp_ip(&machines.at[i].ipv6, to) == 0)
            a = machines.at[i].address;
    }
    a.port = to->port;
    return a;
}

struct tcp_end *
end_connect(struct machine *from, const struct gs_addr *to)
{
    struct gs_addr listener = listener_address(to);
    struct machine *there = machine_at(&listener);
    struct connection *c = gs_zalloc(sizeof(*c));

    for (int i = 0; i < 2; i++) {
        c->ends[i].peer = &c->ends[!i];
        c->ends[i].window = WINDOW_BYTES;
        c->ends[i].address = i == 0 ? *to : listener;
    }
    c->ends[0].machine = from;
    c->ends[1].machine = there ? there : from;
    gs_list_push_back(&machines.connections, &c->link);
    if (there)
        send_sign(&c->ends[0], PACKET_SYN);
    else
        send_sign(&c->ends[1], PACKET_RESET); /* "no route", from a nearby router */
    c->ends[1].closed = !there;
    return &c->ends[0];
}

struct tcp_end *
end_pair(struct machine *m)
{
    struct connection *c = gs_zalloc(sizeof(*c));

    for (int i = 0; i < 2; i++)
        c->ends[i] = (struct tcp_end){ .peer = &c->ends[!i],
                                       .machine = m,
                                       .address = m->address,
                                       .window = WINDOW_BYTES,
                                       .state = END_OPEN };
    gs_list_push_back(&machines.connections, &c->link);
    return &c->ends[0];
}

size_t
end_room(const struct tcp_end *e)
{
    const struct tcp_end *to = e->peer;
    size_t used = to->unread + to->coming;

    return to->closed ? to->window : used < to->window ? to->window - used : 0;
}

static void
put_piece(struct tcp_end *e, const char *bytes, size_t len)
{
    struct packet *p = packet_new(e, PACKET_DATA, len);

    memcpy(p->bytes, bytes, len);
    e->written += len;
    e->peer->coming += len;
    send_packet(e, p);
}

/* Split writes at random places: TCP has no message boundaries, and the product must not expect
 * any. */
static size_t
piece_of(size_t len)
{
    if (len > PIECE_BYTES)
        len = PIECE_BYTES;
    if (len > 1 && machines.split_ppm > 0 &&
        gs_rng_below(&machines.links, 1000000) < machines.split_ppm)
        return 1 + gs_rng_below(&machines.links, (uint32_t)len - 1);
    return len;
}

size_t
end_write(struct tcp_end *e, const struct iovec *iov, int count)
{
    size_t room = end_room(e);
    size_t taken = 0;

    GS_ASSERT(e->state == END_OPEN);
    GS_ASSERT(!e->fin_sent);
    GS_ASSERT(!e->closed);
    for (int i = 0; i < count; i++) {
        size_t n = iov[i].iov_len < room - taken ? iov[i].iov_len : room - taken;

        for (size_t at = 0; at < n;) {
            size_t len = piece_of(n - at);

            put_piece(e, (const char *)iov[i].iov_base + at, len);
            at += len;
        }
        taken += n;
        e->wants_window = e->wants_window || n < iov[i].iov_len;
    }
    return taken;
}

size_t
end_read(struct tcp_end *e, char *out, size_t max)
{
    size_t got = 0;

    while (e->first && got < max) {
        struct packet *p = e->first;
        size_t n = p->len - p->read < max - got ? p->len - p->read : max - got;

        memcpy(out + got, p->bytes + p->read, n);
        got += n;
        p->read += n;
        if (p->read < p->len)
            break;
        e->first = p->next;
        if (!e->first)
            e->last = NULL;
        gs_free(p);
    }
    e->unread -= got;
    if (e->peer->wants_window && end_room(e->peer) >= e->window / 2) {
        e->peer->wants_window = false;
        send_sign(e, PACKET_WINDOW);
    }
    return got;
}

void
end_shutdown(struct tcp_end *e)
{
    if (e->fin_sent || e->reset_came)
        return;
    e->fin_sent = true;
    send_sign(e, PACKET_FIN);
}

bool
end_close(struct tcp_end *e, bool reset)
{
    struct connection *c = connection_of(e);

    GS_ASSERT(!e->closed);
    if (e->reset_came || e->state == END_REFUSED)
        ;
    else if (reset || e->unread > 0)
        send_sign(e, PACKET_RESET);
    else
        end_shutdown(e);
    e->closed = true;
    e->news = NULL;
    free_packets(e->first);
    e->first = e->last = NULL;
    e->unread = 0;
    return maybe_free(c);
}

void
end_watch(struct tcp_end *e)
{
    e->watched = true;
    if (is_cut(e->machine, e->peer->machine))
        ends_on_cut(e->machine, e->peer->machine);
}

size_t
ends_open(void)
{
    size_t count = 0;

    GS_LIST_EACH(n, &machines.connections) {
        const struct connection *c = GS_LIST_ENTRY(n, struct connection, link);

        for (int i = 0; i < 2; i++)
            count += !c->ends[i].closed && (c->ends[i].news || c->ends[i].state == END_OPEN);
    }
    return count;
}

void
ends_forget(void)
{
    /* Packets in the event queue are freed with their events. */
    struct event *e;

    while ((e = queue_pop(&machines.queue))) {
        if (e->act == on_packet)
            gs_free(e->subject);
        queue_drop(&machines.queue, e);
    }
    while (!gs_list_empty(&machines.connections))
        connection_free(GS_LIST_ENTRY(machines.connections.next, struct connection, link));
}
