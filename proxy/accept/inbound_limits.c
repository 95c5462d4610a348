/* inbound_limits.c - chooses which connections from other nodes, or which of their streams, end
 * when memory or the places for connections are short. */
#include "proxy/accept/inbound_parts.h"

/* ---- memory ---- */

static void
shed_link(struct gs_list *link)
{
    h2_shed(GS_LIST_ENTRY(link, struct in_link, link)->mux);
}

static void
shed_waiting(struct gs_list *link)
{
    h2_shed_waiting(GS_LIST_ENTRY(link, struct in_link, link)->mux);
}

/* Returns the caller to which the connection's memory is attributed (consumers.h). All limited
 * nodes that joined with the same invite count as one caller, whatever ids, names and addresses
 * they use. */
static uint64_t
consumer_of(const struct in_link *l, uint64_t if_full)
{
    if (!l->member)
        return CONSUMER_STRANGER;
    return l->limited ? l->invite : if_full;
}

static uint64_t
caller_of(struct conn *c)
{
    const struct in_stream *is = GS_CONTAINER(c->handler, struct in_stream, handler);
    const struct gs_addr *node = &is->link->peer.address;

    return consumer_of(is->link, gs_hash(node->ip, sizeof(node->ip), (uintptr_t)is->caller));
}

void
inbound_list_consumers(struct inbound *in, struct consumers *to)
{
    GS_LIST_EACH(n, &in->worker->peers.stream_conns) {
        const struct in_stream *is =
            GS_CONTAINER(conn_of_link(n)->handler, struct in_stream, handler);
        struct conn_usage u = conn_usage(n);

        u.bytes += is->charged;
        consumers_add_conn(to, conn_of_link(n), u, caller_of);
    }
    GS_LIST_EACH(n, &in->links) {
        const struct in_link *l = GS_LIST_ENTRY(n, struct in_link, link);
        uint64_t caller = consumer_of(l, CONSUMER_NODE);
        struct conn_usage rest;

        if (caller == CONSUMER_NODE) {
            consumers_add_link(to, l->mux, n, shed_link, shed_waiting);
            continue;
        }
        rest = consumers_add_waiting(to, caller, l->mux, n, shed_waiting);
        consumers_add(to, caller, rest, n, shed_link);
    }
}

/* ---- places ---- */

/* Do both connections count against the same limit of inbound_limit_links()? */
static bool
shares_limit(const struct in_link *a, const struct in_link *b)
{
    if (a->member != b->member)
        return false;
    return !a->member ||
           memcmp(a->peer.address.ip, b->peer.address.ip, sizeof(a->peer.address.ip)) == 0;
}

static bool
has_place(const struct in_link *l)
{
    return !l->has_moved && !l->is_evicted && h2_failure(l->mux) == REASON_NONE;
}

/* Returns the least recently used connection that carries no request, or NULL. If `rival` is not
 * NULL, it considers only those that share a limit with that one. */
static struct in_link *
find_idle(struct inbound *in, const struct in_link *rival)
{
    struct in_link *oldest = NULL;

    GS_LIST_EACH_ENTRY(struct in_link, l, &in->links, link)
        l->idle_streams = 0;
    GS_LIST_EACH(n, &in->worker->peers.stream_conns) {
        struct in_stream *is = GS_CONTAINER(conn_of_link(n)->handler, struct in_stream, handler);

        is->link->idle_streams += !is->is_tcp && conn_usage(n).idle;
    }
    GS_LIST_EACH_ENTRY(struct in_link, l, &in->links, link) {
        bool is_candidate = has_place(l) && (!rival || shares_limit(l, rival));

        if (is_candidate && h2_is_resting(l->mux, l->idle_streams) &&
            (!oldest || h2_heard_ms(l->mux) < h2_heard_ms(oldest->mux)))
            oldest = l;
    }
    return oldest;
}

/* A peer that has proved to be a full node gets GOAWAY, so a request that it has just sent is still
 * served. Any other peer might ignore that, and keep a connection that no longer counts. Without
 * TLS, that can be any process at a member's address. Returns false if l is NULL. */
static bool
evict(struct in_link *l)
{
    if (!l)
        return false;
    l->is_evicted = true;
    if (in_link_is_full(l) && l->peer.level != TRUST_PLAINTEXT)
        h2_drain(l->mux);
    else
        h2_abort(l->mux, REASON_LIMIT);
    proxy_mesh_release(l->in->worker->proxy);
    counter_add(&l->in->worker->counters.mesh_evicted, 1);
    return true;
}

bool
inbound_close_idle(struct inbound *in)
{
    return evict(find_idle(in, NULL));
}

void
inbound_limit_links(struct inbound *in, struct in_link *added)
{
    uint32_t count = 0, max = added->member ? LINKS_PER_ADDRESS_MAX
                                            : STRANGER_LINKS_MAX / in->worker->opts->workers;
    struct in_link *victim = NULL;

    GS_LIST_EACH_ENTRY(struct in_link, l, &in->links, link) {
        if (!has_place(l) || !shares_limit(l, added))
            continue;
        count++;
        if (!victim || h2_streams(l->mux) < h2_streams(victim->mux))
            victim = l;
    }
    if (count > max && !(added->member && evict(find_idle(in, added)))) {
        counter_add(&in->worker->counters.mesh_refused, 1);
        h2_abort(victim->mux, REASON_LIMIT);
    }
}
