/* conn.c - the operations on a client's connection that do not depend on its protocol. It asks the
 * kernel who the client is, passes drains and take-overs on to the protocol, and chooses a
 * connection to evict when there are too many. */
#include <gossamer/conn.h>

#include <string.h>

#include <gossamer/head.h>

#define EVICT_SAMPLE 64 /* conn_evict() chooses among so many idle connections */
/* conn_evict() looks at no more than this many connections to find its sample of idle ones. */
#define EVICT_SCAN_MAX 512

/* ---- the client ---- */

struct gs_addr
conn_peer(struct conn *c)
{
    if (c->peer.family == 0)
        c->peer = stream_peer_addr(c->stream);
    return c->peer;
}

bool
conn_is_local(struct conn *c)
{
    if (!c->here_asked)
        c->here = stream_peer_is_here(c->stream);
    c->here_asked = true;
    return c->here;
}

struct gs_owner
conn_owner(struct conn *c)
{
    if (!c->owner_asked)
        c->owner = stream_peer_owner(c->stream);
    c->owner_asked = true;
    return c->owner;
}

void
conn_replace(struct conn *from, struct conn *to, struct gs_slice input, bool eof)
{
    struct stream *s = to->stream;
    struct conn own;

    GS_ASSERT(s == from->stream);
    gs_list_remove(&from->link);
    own = *to;
    *to = *from;
    to->protocol = own.protocol;
    to->handler = own.handler;
    to->link = own.link;
    if (own.destination)
        to->destination = own.destination;
    else
        from->destination = NULL;
    if (input.len > 0)
        s->sink_ops->data(s->sink, input);
    if (eof && !s->closing)
        s->sink_ops->ended(s->sink, STREAM_EOF);
    stream_resume(s);
}

static bool
is_same_host(struct gs_slice a, struct gs_slice b)
{
    char hosts[2][HOST_BYTES_MAX + 1];
    size_t lens[2];
    uint16_t port;

    return head_split_authority(a, hosts[0], &lens[0], &port) &&
           head_split_authority(b, hosts[1], &lens[1], &port) &&
           gs_slice_eq(gs_slice(hosts[0], lens[0]), gs_slice(hosts[1], lens[1]));
}

void
conn_complete_authority(const struct conn *c, struct gs_slice *authority)
{
    if (c->destination && c->captured.port == 0 &&
        is_same_host(*authority, gs_slice_str(c->destination)))
        *authority = gs_slice_str(c->destination);
}

/* ---- drains and the memory limit ---- */

void
conn_drain(struct gs_list *link)
{
    struct conn *c = conn_of_link(link);

    c->draining = true;
    c->protocol->drain(c);
}

void
conn_hand_over(struct gs_list *link)
{
    conn_of_link(link)->protocol->hand_over(conn_of_link(link));
}

void
conn_abort(struct gs_list *link)
{
    conn_of_link(link)->protocol->abort(conn_of_link(link), REASON_DRAINING);
}

void
conn_shed(struct gs_list *link)
{
    conn_of_link(link)->protocol->shed(conn_of_link(link));
}

struct conn_usage
conn_usage(struct gs_list *link)
{
    return conn_of_link(link)->protocol->usage(conn_of_link(link));
}

/* Chooses the connection to evict, from the address that has the most connections in the sample. It
 * prefers a connection that is in the older half of the sample and was never sent a response.
 * Otherwise it takes the first connection of that address. */
static struct conn *
pick_victim(struct conn *const *sample, size_t count)
{
    size_t best = 0, best_rank = 0;

    for (size_t i = 0; i < count; i++) {
        size_t rank = sample[i]->stream->sent == 0 && i < count / 2;

        for (size_t k = 0; k < count; k++)
            rank += memcmp(sample[i]->peer.ip, sample[k]->peer.ip, sizeof(sample[i]->peer.ip)) == 0
                        ? 2
                        : 0;
        if (rank > best_rank) {
            best = i;
            best_rank = rank;
        }
    }
    return sample[best];
}

bool
conn_evict(struct gs_list *conns, const struct http_handler *only)
{
    struct conn *sample[EVICT_SAMPLE], *victim;
    size_t count = 0, scanned = 0, closing = 0;
    struct gs_list busy; /* busy connections move to the end, so the next call looks at others */

    gs_list_init(&busy);
    GS_LIST_EACH_SAFE(n, conns) {
        struct conn *c = conn_of_link(n);

        if (count == EVICT_SAMPLE || scanned++ == EVICT_SCAN_MAX)
            break;
        closing += (!only || c->handler == only) && c->stream->closing;
        if ((!only || c->handler == only) && c->protocol->waits_for_client(c)) {
            (void)conn_peer(c);
            sample[count++] = c;
        } else {
            gs_list_remove(n);
            gs_list_push_back(&busy, n);
        }
    }
    gs_list_splice(conns, &busy);
    victim = count > 0 ? pick_victim(sample, count) : NULL;
    /* If only a few connections are idle, they are not the cause of the shortage, so we do not
     * evict a client that has already had a response. Even without an eviction, we report that
     * there is room if many connections are closing, because those end with this turn of the
     * loop. */
    if (!victim || (victim->stream->sent > 0 && count < EVICT_SAMPLE / 4))
        return closing >= EVICT_SAMPLE / 4;
    victim->protocol->abort(victim, REASON_LIMIT);
    return true;
}
