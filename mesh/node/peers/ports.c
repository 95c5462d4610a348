/* ports.c - tests whether this node can reach the TCP and UDP ports of other nodes. The gossip
 * thread lists the targets and pings them, while the control thread opens the TCP connections. The
 * caller gets the results when both have finished.
 *
 *     list_targets ─┬─▶ connect ─▶ connected, refused or timed out ─▶ closed ─┬─▶ done
 *                   └─▶ ping, with growing pauses, until all have responded ──┘ */
#include "mesh/node/peers/ports.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/base/stream.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/http.h>

#include "mesh/node/peers/peers.h"
#include "mesh/node/peers/roster.h"

#define PAUSE_FIRST_MS 10
#define FULL_SIZE_BYTES 9000 /* enough to fill a packet even on a network with jumbo frames */

struct connection {
    struct ports *of;
    struct stream *stream; /* NULL: closed, or never opened */
    enum port_result *result;
    /* Where the result of the test with large packets goes; NULL if this port does not get that
     * test. */
    enum port_result *full_size;
};

struct target {
    /* While a call runs on the gossip thread, only that thread may touch the result for UDP. */
    struct ports_node node;
    struct connection connections[PORT_GOSSIP_UDP];
};

struct ports {
    struct peers *peers;
    struct ports_options o;
    struct gs_id only;
    struct gs_addr host;
    GS_VEC(struct target) targets;
    struct gossip_call call;
    struct gs_timer again, deadline;
    struct gs_defer report;
    uint64_t pinged_ms; /* when the first ping was sent, by the clock of the gossip thread */
    uint64_t until_ms, pause_ms;
    size_t silent; /* targets that have not responded to a ping */
    size_t open;   /* the parts that have not finished: each connection, and one for all pings */
};

static void
on_report(struct gs_defer *d)
{
    struct ports *p = GS_CONTAINER(d, struct ports, report);

    p->o.done(p->o.arg);
}

static void
end_part(struct ports *p)
{
    GS_ASSERT(p->open > 0);
    if (--p->open > 0)
        return;
    gs_loop_disarm(p->peers->loop, &p->deadline);
    gs_loop_defer(p->peers->loop, &p->report);
}

/* ---- TCP ---- */

static void
settle(struct connection *c, enum port_result result)
{
    if (!c->stream || c->stream->closing)
        return;
    *c->result = result;
    stream_close(c->stream);
}

static void
on_data(void *sink, struct gs_slice bytes GS_UNUSED)
{
    settle(sink, PORT_OPEN);
}

static void
on_connected(void *sink)
{
    struct connection *c = sink;
    char frame[FULL_SIZE_BYTES];

    /* The port is open. Go on with the test of large packets only if enough time is left for TCP to
     * repeat a lost packet. Otherwise one lost packet would look like a path that drops them. */
    if (!c->full_size || c->of->peers->loop->now_ms + PORTS_WAIT_MS * 2 / 3 > c->of->until_ms) {
        settle(c, PORT_OPEN);
        return;
    }
    *c->result = PORT_OPEN;
    c->result = c->full_size;
    memset(frame, 0xff, sizeof(frame));
    stream_write_slice(c->stream, gs_slice(frame, sizeof(frame)));
}

static void
on_ended(void *sink, enum stream_end how)
{
    settle(sink, how == STREAM_REFUSED ? PORT_REFUSED : PORT_OPEN);
}

static void
on_closed(void *sink)
{
    struct connection *c = sink;

    c->stream = NULL;
    end_part(c->of);
}

static const struct stream_sink_ops sink_ops = { .room = stream_sink_one_byte,
                                                 .data = on_data,
                                                 .drained = stream_sink_ignore,
                                                 .ended = on_ended,
                                                 .connected = on_connected,
                                                 .closed = on_closed };

/* Returns true if we are allowed to open a TCP connection to this address. If o.host is set, only
 * that host is allowed. All loopback addresses count as one host, because connections between them
 * come from 127.0.0.1. */
static bool
may_connect(const struct ports *p, const struct gs_addr *a)
{
    if (a->family == 0)
        return false;
    return !p->o.host || gs_addr_in_range(a, &p->host, a->family == 4 ? 32 : 128) ||
           (gs_addr_is_loopback(a) && gs_addr_is_loopback(&p->host));
}

static void
connect_to(struct ports *p, struct target *t)
{
    const struct roster_node *r = roster_find(p->peers->members, &t->node.id);

    if (r && gs_addr_parse(&t->node.addresses[PORT_INBOUND], r->inbound, NULL) != GS_E_OK)
        t->node.addresses[PORT_INBOUND].family = 0; /* the member has no proxy */
    for (size_t k = 0; k < GS_COUNT(t->connections); k++) {
        struct connection *c = &t->connections[k];

        *c = (struct connection){ .of = p, .result = &t->node.results[k] };
        if (k == PORT_GOSSIP_TCP && t->node.name[0])
            c->full_size = &t->node.full_size;
        if (may_connect(p, &t->node.addresses[k]))
            c->stream = stream_tcp_connect(p->peers->loop, &t->node.addresses[k], &sink_ops, c);
        p->open += c->stream != NULL;
    }
}

static void
on_deadline(struct gs_timer *timer)
{
    struct ports *p = GS_CONTAINER(timer, struct ports, deadline);

    for (size_t i = 0; i < p->targets.count; i++) {
        settle(&p->targets.items[i].connections[PORT_INBOUND], PORT_SILENT);
        settle(&p->targets.items[i].connections[PORT_GOSSIP_TCP], PORT_SILENT);
    }
}

/* ---- on the gossip thread ---- */

static void
ping(struct gossip_call *c, struct gossip *g, uint64_t now_ms, uint64_t wall_ms GS_UNUSED)
{
    struct ports *p = GS_CONTAINER(c, struct ports, call);

    p->silent = 0;
    for (size_t i = 0; i < p->targets.count; i++) {
        struct ports_node *n = &p->targets.items[i].node;
        const struct gs_id *id = n->name[0] ? &n->id : NULL;
        bool open = gossip_responded_ms(g, id, &n->addresses[PORT_GOSSIP_UDP]) >= p->pinged_ms;

        n->results[PORT_GOSSIP_UDP] = open ? PORT_OPEN : PORT_SILENT;
        p->silent += !open;
        if (!open)
            gossip_ping(g, now_ms, id, &n->addresses[PORT_GOSSIP_UDP]);
    }
}

/* Adds a node to test at this gossip address. `member` is NULL if the address is only a seed. */
static void
add_target(struct ports *p, const struct gossip *g, const struct gs_addr *address,
           const struct gossip_node *member)
{
    struct ports_node n = { .addresses = { [PORT_GOSSIP_TCP] = *address, *address } };
    char id[GS_ID_TEXT];

    if (address->port == gossip_self(g).address.port && p->o.inbound_port != 0) {
        n.addresses[PORT_INBOUND] = *address;
        n.addresses[PORT_INBOUND].port = p->o.inbound_port;
    }
    if (member) {
        struct gs_slice name = roster_name(member, id);

        n.id = member->id;
        n.is_dead = member->state == GOSSIP_DEAD;
        (void)snprintf(n.name, sizeof(n.name), "%.*s", GS_SLICE_FMT(name));
    }
    if (p->targets.count < SURVEY_AT_ONCE_MAX && address->family != 0)
        *GS_VEC_PUSH(&p->targets) = (struct target){ .node = n };
}

static bool
has_member(const struct gossip *g, const struct gs_addr *address)
{
    struct gossip_node m;

    for (size_t at = 0; gossip_next_node(g, &at, &m);) {
        if (gs_addr_eq(&m.address, address))
            return true;
    }
    return false;
}

/* Returns true if a live node now has the address of the member `old`. The live node ignores pings
 * that are meant for the id of `old`, so a test of `old` would wrongly report a silent port. */
static bool
is_replaced(const struct gossip *g, const struct gossip_node *old)
{
    struct gossip_node m = gossip_self(g);
    bool found = gs_addr_eq(&m.address, &old->address);

    for (size_t at = 0; !found && old->state != GOSSIP_ALIVE && gossip_next_node(g, &at, &m);)
        found = m.state == GOSSIP_ALIVE && gs_addr_eq(&m.address, &old->address);
    return found;
}

/* Adds the members for which is_meant() is true to the targets of the test. It examines at most
 * *left members, and counts *left down. The limit is needed because is_replaced() walks the whole
 * member list for each member that is not alive. */
static void
add_members(struct ports *p, const struct gossip *g, bool (*is_meant)(const struct gossip_node *m),
            size_t *left)
{
    struct gossip_node m;

    for (size_t at = 0; *left > 0 && gossip_next_node(g, &at, &m);) {
        if (!is_meant(&m) || m.state == GOSSIP_LEFT || m.restarting)
            continue;
        if (p->o.only && !gs_id_eq(&m.id, &p->only))
            continue;
        --*left;
        if (!is_replaced(g, &m))
            add_target(p, g, &m.address, &m);
    }
}

static bool
is_limited(const struct gossip_node *m)
{
    return terms_are_limited(&m->terms);
}

static bool
is_full(const struct gossip_node *m)
{
    return !is_limited(m);
}

static void
list_targets(struct gossip_call *c, struct gossip *g, uint64_t now_ms, uint64_t wall_ms)
{
    struct ports *p = GS_CONTAINER(c, struct ports, call);
    size_t left = SURVEY_AT_ONCE_MAX;
    struct gs_addr seed;

    add_members(p, g, is_full, &left);
    add_members(p, g, is_limited, &left);
    for (size_t at = 0; !p->o.only && gossip_next_vacant_seed(g, &at, &seed);) {
        if (!has_member(g, &seed))
            add_target(p, g, &seed, NULL);
    }
    p->pinged_ms = now_ms;
    ping(c, g, now_ms, wall_ms);
}

/* ---- on the control thread ---- */

static void
call_core(struct gs_timer *t)
{
    struct ports *p = GS_CONTAINER(t, struct ports, again);

    if (p->peers->gossip)
        gossip_loop_call(p->peers->gossip, &p->call);
    else
        end_part(p);
}

static void
on_pinged(struct gossip_call *c)
{
    struct ports *p = GS_CONTAINER(c, struct ports, call);

    if (p->silent == 0 || p->peers->loop->now_ms + p->pause_ms > p->until_ms) {
        end_part(p);
        return;
    }
    *c = (struct gossip_call){ .run = ping, .done = on_pinged };
    gs_loop_arm(p->peers->loop, &p->again, p->pause_ms);
    p->pause_ms *= 2;
}

static void
on_listed(struct gossip_call *c)
{
    struct ports *p = GS_CONTAINER(c, struct ports, call);

    p->until_ms = p->peers->loop->now_ms + PORTS_WAIT_MS;
    gs_loop_arm(p->peers->loop, &p->deadline, PORTS_WAIT_MS);
    for (size_t i = 0; i < p->targets.count; i++)
        connect_to(p, &p->targets.items[i]);
    on_pinged(c);
}

struct ports *
ports_start(struct peers *peers, const struct ports_options *o)
{
    struct ports *p = gs_alloc(sizeof(*p));

    *p = (struct ports){ .peers = peers,
                         .o = *o,
                         .call = { .run = list_targets, .done = on_listed },
                         .pause_ms = PAUSE_FIRST_MS,
                         .open = 1 };
    if (o->only) {
        p->only = *o->only;
        p->o.only = &p->only;
    }
    if (o->host) {
        p->host = *o->host;
        p->o.host = &p->host;
    }
    gs_timer_init(&p->again, call_core);
    gs_timer_init(&p->deadline, on_deadline);
    gs_defer_init(&p->report, on_report);
    call_core(&p->again);
    return p;
}

void
ports_free(struct ports *p)
{
    GS_ASSERT(p->open == 0);
    gs_free(p->targets.items);
    gs_free(p);
}

const struct ports_node *
ports_at(const struct ports *p, size_t index)
{
    return index < p->targets.count ? &p->targets.items[index].node : NULL;
}
