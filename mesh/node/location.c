/* location.c - keeps two things current while the node runs: the address that it publishes, and its
 * *seeds*, which are the addresses behind gossip.join. Whenever either may have changed, update()
 * computes both again and passes them to the gossip thread. Start reading there.
 *
 *     netlink, or a peer sees another address ─┐            ┌─▶ gossip_set_address, metadata
 *     a member has come or gone ───────────────┤            │
 *     a name of gossip.join was looked up ─────┴─▶ update ──┴─▶ gossip_set_seeds */
#include "mesh/node/location.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/base/interfaces.h>
#include <gossamer/base/resolve.h>
#include <gossamer/limits/gossip.h>

#include "mesh/model/config/config.h"
#include "mesh/node/host/advertise.h"
#include "mesh/node/identity/keydist.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/dataplane.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/history/journal.h"

/* The wait after a change of the interfaces, because an address and its routes arrive one after the
 * other. */
#define SETTLE_MS 100
#define TICK_MS 1000
/* The usual time between DNS lookups of the names in gossip.join. The names are looked up on every
 * tick while this node is alone, and for UNREST_MS after it has started, its address has changed,
 * or a member has died. */
#define LOOKUP_MS 30000
/* How long the names in gossip.join are looked up on every tick after this node has started or
 * moved, or a member has died. In that time, other machines may still be adding their addresses to
 * such a name. */
#define UNREST_MS 30000
#define TRANSLATED_MS 600000
/* After a restart, the member that happens to respond first must not decide this node's address. So
 * for this long, the members in mesh.state count instead of the live ones. */
#define RESTORED_MS 5000

struct name {
    struct gs_resolve resolve;
    struct location *of;
    /* The name's addresses. If the name server fails, the last result stays. */
    struct gs_addr found[RESOLVED_MAX];
    size_t count;
    bool failed;
};

struct location {
    struct node *node;
    uint16_t port; /* of the gossip socket */
    uint8_t family;
    bool running;
    /* A peer has confirmed the address that this node publishes. While this is set, peers that
     * report another address of this machine are ignored. */
    bool settled;
    struct gs_interfaces *watch;
    struct gs_timer settle, tick, forget;
    struct advertise_members
        restored[2];    /* full and limited ones; the timer `forget` clears them */
    uint64_t lookup_ms; /* when the names in gossip.join were last looked up */
    uint64_t unrest_ms; /* when this node started or moved, or a member died */
    /* The addresses at which peers last saw this node: `seen` is one of this machine, and
     * `translated` is not. Family 0 means none. */
    struct gs_addr seen, translated;
    uint64_t translated_ms;
    size_t name_count;
    struct name names[];
};

struct update {
    struct gossip_call call;
    /* `seeds` has one spare element, in which find_address() temporarily puts the address of a live
     * peer. */
    struct gs_addr address, seeds[GOSSIP_SEEDS_MAX + 1];
    size_t count;
    size_t nodes; /* how many different nodes the seeds can belong to, at most */
};

static void
add_seed(struct update *u, struct gs_addr a, uint16_t port)
{
    a.port = a.port ? a.port : port;
    if (u->count < GOSSIP_SEEDS_MAX)
        u->seeds[u->count++] = a;
}

/* Estimates how many nodes are behind a name. Each node may have both an A and an AAAA record, so
 * only the larger family counts. A name without addresses counts as one node. */
static size_t
count_nodes(const struct name *name)
{
    size_t v4 = 0;

    for (size_t i = 0; i < name->count; i++)
        v4 += name->found[i].family == 4;
    if (name->count == 0)
        return 1;
    return 2 * v4 > name->count ? v4 : name->count - v4;
}

/* Lists the seeds: first the literal addresses of gossip.join, then those of its names. The names
 * take turns, so that each gets its share if there are more than GOSSIP_SEEDS_MAX. */
static void
list_seeds(const struct location *l, struct update *u)
{
    const struct config_addrs *join = &l->node->config->gossip.join;

    for (size_t i = 0; i < join->count; i++) {
        if (!join->items[i].name)
            add_seed(u, join->items[i].address, l->port);
    }
    u->nodes = u->count;
    for (size_t i = 0; i < l->name_count; i++)
        u->nodes += count_nodes(&l->names[i]);
    for (size_t k = 0; k < RESOLVED_MAX; k++) {
        for (size_t i = 0; i < l->name_count; i++) {
            if (k < l->names[i].count)
                add_seed(u, l->names[i].found[k], l->port);
            else if (k == 0)
                /* A name without addresses gets a placeholder. Each has another port, so that
                 * gossip counts them separately. */
                add_seed(u, (struct gs_addr){ 0 }, (uint16_t)(i + 1));
        }
    }
}

static void
add_member(struct advertise_members *to, struct gs_addr address)
{
    if (to->count < GS_COUNT(to->items))
        to->items[to->count++] = address;
}

/* The members are in the order of their ids, which are hashes, so the first ones are a sample. */
static void
sample_members(const struct location *l, struct advertise_hints *h)
{
    const struct roster *all = l->node->peers.members;
    const struct roster_node *r;

    h->full = l->restored[false];
    h->limited = l->restored[true];
    if (!all || h->full.count + h->limited.count > 0)
        return;
    for (size_t at = 0; roster_next(all, &at, &r);) {
        if (gossip_is_live(r->state))
            add_member(terms_are_limited(&r->terms) ? &h->limited : &h->full, r->address);
    }
}

/* Chooses the address that this node publishes, and sets n->gossip_addr. Returns whether that
 * address has changed. */
static bool
find_address(struct location *l, struct update *u)
{
    struct node *n = l->node;
    const struct roster_node *peer = roster_any_alive(n->peers.members);
    struct advertise_hints hints = { l->seen, u->seeds, u->count, l->family, n->gossip_addr };
    const char *how;

    if (peer)
        u->seeds[hints.peer_count++] = peer->address;
    sample_members(l, &hints);
    u->address = advertise_find(n->config, &hints, &how);
    u->address.port = u->address.port ? u->address.port : l->port;
    l->seen.port = u->address.port;
    l->settled = gs_addr_eq(&l->seen, &u->address);
    /* Forget a report that has lost, or else it would apply as soon as this node is alone. */
    if (!l->settled)
        l->seen.family = 0;
    /* While a machine changes its address, it may have only loopback for a moment. Keep the former
     * address then, because other hosts cannot use a loopback address. */
    if (n->gossip_addr.family != 0 && gs_addr_is_loopback(&u->address))
        u->address = n->gossip_addr;
    if (gs_addr_eq(&u->address, &n->gossip_addr))
        return false;
    n->gossip_addr = u->address;
    journal_add(n->journal, gs_clock_wall_ms(), GS_LOG_INFO, "gossip.address",
                (struct journal_field[]){
                    journal_text("address", gs_slice_str(GS_ADDR_TEXT_OF(&u->address))),
                    journal_text("how", gs_slice_str(how)) },
                2);
    return true;
}

/* Marks the seeds that are not addresses of this machine. The test is the route to the seed: for a
 * local address, the route's source is that same address. */
static void
mark_remote_seeds(struct gossip *g, const struct update *u)
{
    for (const struct gs_addr *seed = u->seeds; seed < u->seeds + u->count; seed++) {
        struct gs_addr source = { 0 };

        if (seed->family == 0 || gs_addr_is_loopback(seed))
            continue;
        (void)gs_interfaces_route(seed, &source);
        source.port = seed->port;
        if (!gs_addr_eq(&source, seed))
            gossip_set_seed_remote(g, seed);
    }
}

static void
run_update(struct gossip_call *c, struct gossip *g, uint64_t now_ms, uint64_t wall_ms GS_UNUSED)
{
    const struct update *u = GS_CONTAINER(c, struct update, call);

    gossip_set_address(g, now_ms, &u->address);
    gossip_set_seeds(g, now_ms, u->seeds, u->count);
    gossip_set_seed_nodes(g, u->nodes);
    mark_remote_seeds(g, u);
}

static void
on_updated(struct gossip_call *c)
{
    gs_free(GS_CONTAINER(c, struct update, call));
}

/* A node that is a seed itself, or has no seeds, does not settle (model_set_settling()). It may be
 * creating the mesh together with the other seeds, and those must know its services by the time
 * they are ready. */
static void
end_settling_if_seed(struct node *n, const struct update *u)
{
    if (u->count == 0 || GS_ANY(i, u->count, gs_addr_eq(&u->seeds[i], &n->gossip_addr)))
        node_records_end_settling(n->records);
}

static void
pass_seeds_to_keydist(const struct node *n, const struct update *u)
{
    struct gs_addr servers[2 * GOSSIP_SEEDS_MAX];
    uint16_t ports[2];
    size_t count = 0, port_count = advertise_seed_ports(n->config, ports);

    for (size_t i = 0; i < u->count * port_count; i++) {
        struct gs_addr own = n->gossip_addr;

        servers[count] = u->seeds[i / port_count];
        servers[count].port = own.port = ports[i % port_count];
        count += servers[count].family != 0 && !gs_addr_eq(&servers[count], &own);
    }
    keydist_set_seeds(n->identity->keydist, servers, count);
}

/* A name in gossip.join may have both an A and an AAAA record for this machine. Gossip would never
 * get a response from the address of the other family, so replace that seed with this node's own
 * address. */
static void
replace_own_seeds(const struct node *n, struct update *u)
{
    for (struct gs_addr *seed = u->seeds; seed < u->seeds + u->count; seed++) {
        struct gs_addr source;

        if (seed->family == 0 || seed->family == n->gossip_addr.family ||
            !gs_interfaces_route(seed, &source))
            continue;
        source.port = n->gossip_addr.port;
        if (gs_addr_eq(&source, seed))
            *seed = n->gossip_addr;
    }
}

static void
update(struct location *l)
{
    struct update *u = gs_zalloc(sizeof(*u));
    struct node *n = l->node;

    u->call = (struct gossip_call){ .run = run_update, .done = on_updated };
    list_seeds(l, u);
    if (find_address(l, u)) {
        l->unrest_ms = n->loop->now_ms;
        l->translated.family = 0;
        node_publish_meta(n); /* the metadata contains the inbound address */
        node_proxy_configure(n);
        (void)node_records_flush(n->records);
    }
    replace_own_seeds(n, u);
    pass_seeds_to_keydist(n, u);
    end_settling_if_seed(n, u);
    gossip_loop_call(n->peers.gossip, &u->call);
}

/* ---- causes ---- */

static void
on_settled(struct gs_timer *t)
{
    update(GS_CONTAINER(t, struct location, settle));
}

static void
on_interfaces(void *arg)
{
    struct location *l = arg;

    gs_loop_arm_once(l->node->loop, &l->settle, SETTLE_MS);
}

static void
on_forget(struct gs_timer *t)
{
    struct location *l = GS_CONTAINER(t, struct location, forget);

    memset(l->restored, 0, sizeof(l->restored));
    update(l);
}

static void
on_resolved(struct gs_resolve *r)
{
    struct name *name = GS_CONTAINER(r, struct name, resolve);

    if (r->result != GS_RESOLVED && !name->failed)
        LOG_WARN("join.unresolved", "name=%s why=\"%s\"", r->host,
                 r->result == GS_RESOLVE_UNKNOWN ? "it has no address"
                                                 : "the name server does not respond");
    name->failed = r->result != GS_RESOLVED;
    if (r->result == GS_RESOLVE_FAILED)
        return;
    r->known = name->found;
    name->count = r->known_count = r->count;
    memcpy(name->found, r->addrs, sizeof(name->found));
    update(name->of);
}

static void
on_tick(struct gs_timer *t)
{
    struct location *l = GS_CONTAINER(t, struct location, tick);
    struct gs_loop *loop = l->node->loop;
    bool blind = !l->watch && !advertise_is_fixed(l->node->config);

    if (blind)
        update(l);
    if (blind || l->name_count > 0)
        gs_loop_arm(loop, t, TICK_MS);
    if (roster_any_alive(l->node->peers.members) && loop->now_ms > l->unrest_ms + UNREST_MS &&
        loop->now_ms < l->lookup_ms + LOOKUP_MS)
        return;
    l->lookup_ms = loop->now_ms;
    for (size_t i = 0; i < l->name_count; i++) {
        if (!l->names[i].resolve.lookup)
            gs_resolve_start(loop, &l->names[i].resolve);
    }
}

/* A peer reports the address from which it sees this node's packets. Because a peer may lie, the
 * node adopts that address only if it belongs to this machine. */
void
location_on_event(struct location *l, const struct gossip_event *e)
{
    if (e->type == GOSSIP_EVENT_NODE && e->node.state == GOSSIP_DEAD)
        l->unrest_ms = l->node->loop->now_ms;
    if (e->type == GOSSIP_EVENT_NODE && e->node.state == GOSSIP_SUSPECT)
        l->settled = false;
    if (e->type == GOSSIP_EVENT_NODE && l->running && l->watch)
        on_interfaces(l); /* another interface may now lead to most members */
    if (e->type != GOSSIP_EVENT_SEEN_AS || !l->running || advertise_is_fixed(l->node->config))
        return;
    if (!advertise_is_local(&e->address)) {
        l->translated = e->address;
        l->translated.port = l->port;
        l->translated_ms = l->node->loop->now_ms;
    } else if (!l->settled) {
        l->seen = e->address;
        update(l);
    }
}

void
location_on_restored(struct location *l, const struct gossip_event *e)
{
    if (e->type == GOSSIP_EVENT_NODE && (e->node.was_live || gossip_is_live(e->node.state)))
        add_member(&l->restored[terms_are_limited(&e->node.terms)], e->node.address);
}

/* ---- findings ---- */

const char *
location_unresolved(const struct location *l)
{
    for (size_t i = 0; i < l->name_count; i++) {
        if (l->names[i].failed)
            return l->names[i].resolve.host;
    }
    return NULL;
}

const struct gs_addr *
location_translated(const struct location *l)
{
    bool recent = l->node->loop->now_ms < l->translated_ms + TRANSLATED_MS;

    return l->translated.family != 0 && recent ? &l->translated : NULL;
}

/* ---- start and end ---- */

struct location *
location_new(struct node *n, const struct gs_addr *bound)
{
    const struct config_addrs *join = &n->config->gossip.join;
    struct location *l = gs_zalloc(sizeof(*l) + join->count * sizeof(struct name));
    struct update u = { .count = 0 };

    l->node = n;
    l->port = bound->port;
    l->family = bound->family;
    gs_timer_init(&l->settle, on_settled);
    gs_timer_init(&l->tick, on_tick);
    gs_timer_init(&l->forget, on_forget);
    for (size_t i = 0; i < join->count; i++) {
        struct name *name = &l->names[l->name_count];

        if (!join->items[i].name)
            continue;
        name->of = l;
        name->resolve.done = on_resolved;
        name->resolve.port = join->items[i].address.port;
        (void)snprintf(name->resolve.host, sizeof(name->resolve.host), "%s", join->items[i].name);
        l->name_count++;
    }
    list_seeds(l, &u);
    (void)find_address(l, &u);
    return l;
}

void
location_join(struct location *l, struct gossip *core)
{
    struct update u = { .count = 0 };

    list_seeds(l, &u);
    pass_seeds_to_keydist(l->node, &u);
    end_settling_if_seed(l->node, &u);
    /* A node without seeds creates a new mesh. But if keys.state lists other members, this node
     * already belonged to a mesh, and has perhaps only lost mesh.state. So we add the node's own
     * address as a seed, which makes the node wait for those members instead. */
    if (u.count == 0 && recipients_listed(&l->node->identity->keychain) > 0)
        add_seed(&u, l->node->gossip_addr, l->port);
    gossip_join(core, l->node->loop->now_ms, u.seeds, u.count);
    mark_remote_seeds(core, &u);
}

void
location_start(struct location *l)
{
    l->running = true;
    l->unrest_ms = l->node->loop->now_ms;
    if (!advertise_is_fixed(l->node->config)) {
        l->watch = gs_interfaces_watch(l->node->loop, on_interfaces, l);
        on_interfaces(l); /* the interfaces may have changed since location_new() */
        gs_loop_arm(l->node->loop, &l->forget, RESTORED_MS);
    }
    on_tick(&l->tick);
}

void
location_stop(struct location *l)
{
    l->running = false;
    gs_interfaces_close(l->watch);
    gs_loop_disarm(l->node->loop, &l->settle);
    gs_loop_disarm(l->node->loop, &l->tick);
    gs_loop_disarm(l->node->loop, &l->forget);
    for (size_t i = 0; i < l->name_count; i++)
        gs_resolve_cancel(&l->names[i].resolve);
}

void
location_free(struct location *l)
{
    gs_free(l);
}
