/* invited.c - enforces limits on nodes that have joined with an invite. For each invite, it counts
 * the connections, and the node ids that gossip does not list. */
#include "proxy/state/invited.h"

#include <gossamer/base/alloc.h>
#include <gossamer/mux.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/requests.h>

#include "proxy/state/local.h"

/* ---- connections ---- */

struct invited_share {
    struct gs_list link;
    uint64_t invite;
    size_t count;
    struct gs_list links; /* The invite's connections (struct invited_link), oldest first. */
};

void
invited_init(struct invited_links *t)
{
    gs_map_init(&t->by_invite, 0);
    gs_list_init(&t->shares);
}

void
invited_fini(struct invited_links *t)
{
    GS_ASSERT(t->count == 0);
    gs_map_fini(&t->by_invite);
}

static struct invited_share *
find_share(const struct invited_links *t, uint64_t invite)
{
    return gs_map_find(&t->by_invite, gs_slice(&invite, sizeof(invite)));
}

void
invited_add(struct worker *w, struct invited_link *l, uint64_t invite, struct h2 *mux)
{
    struct invited_links *t = &w->peers.invited;
    struct invited_share *s = find_share(t, invite);

    GS_ASSERT(!l->share);
    if (!s) {
        s = gs_zalloc(sizeof(*s));
        s->invite = invite;
        gs_list_init(&s->links);
        gs_list_push_back(&t->shares, &s->link);
        (void)gs_map_put(&t->by_invite, gs_slice(&s->invite, sizeof(s->invite)), s);
    }
    l->share = s;
    l->mux = mux;
    gs_list_push_back(&s->links, &l->link);
    s->count++;
    t->count++;
}

void
invited_remove(struct worker *w, struct invited_link *l)
{
    struct invited_links *t = &w->peers.invited;
    struct invited_share *s = l->share;

    if (!s)
        return;
    gs_list_remove(&l->link);
    l->share = NULL;
    t->count--;
    if (--s->count > 0)
        return;
    (void)gs_map_remove(&t->by_invite, gs_slice(&s->invite, sizeof(s->invite)));
    gs_list_remove(&s->link);
    gs_free(s);
}

/* Returns the invite's connection with the fewest streams, and of several the oldest. */
static struct invited_link *
least_used(const struct invited_share *s)
{
    struct invited_link *least = NULL;

    for (struct gs_list *n = s->links.next; n != &s->links; n = n->next) {
        struct invited_link *l = GS_LIST_ENTRY(n, struct invited_link, link);

        if (!least || h2_streams(l->mux) < h2_streams(least->mux))
            least = l;
    }
    return least;
}

/* Returns how many connections of nodes that joined with an invite this worker may have. Each
 * connection is charged to the memory limit, and if these used it up, the calls of all other nodes
 * would be refused. So they may take only a quarter of that limit. */
static size_t
places(const struct worker *w)
{
    size_t affordable = overload_limit(w) / 4 / OVERLOAD_LINK_BYTES;

    return (affordable < INVITE_LINKS_MAX ? affordable : INVITE_LINKS_MAX) / w->opts->workers + 1;
}

bool
invited_make_room(struct worker *w, uint64_t invite)
{
    struct invited_links *t = &w->peers.invited;
    const struct invited_share *own = find_share(t, invite), *largest = own;
    struct invited_link *victim;

    if (t->count < places(w))
        return true;
    counter_add(&w->counters.mesh_refused, 1);
    GS_LIST_EACH_ENTRY(const struct invited_share, s, &t->shares, link) {
        if (!largest || s->count > largest->count)
            largest = s;
    }
    victim = least_used(largest);
    /* The victim belongs to the invite with the most connections. If the victim is in use, close it
     * only if that invite has at least two connections more than the invite of the new
     * connection. */
    if (h2_streams(victim->mux) > 0 && largest->count <= (own ? own->count : 0) + 1)
        return false;
    invited_remove(w, victim);
    h2_abort(victim->mux, REASON_LIMIT);
    return true;
}

/* ---- guests ---- */

void
guests_init(struct guests *g)
{
    (void)pthread_mutex_init(&g->lock, NULL);
}

void
guests_fini(struct guests *g)
{
    GS_ASSERT(g->all.count == 0);
    gs_free(g->all.items);
    (void)pthread_mutex_destroy(&g->lock);
}

static size_t
find_guest(const struct guests *g, const struct trust_peer *p)
{
    size_t at = 0;

    while (at < g->all.count && (!gs_id_eq(&g->all.items[at].id, &p->node) ||
                                 strcmp(g->all.items[at].grant.name, p->grant.name) != 0))
        at++;
    return at;
}

void
guests_enter(struct guests *g, const struct trust_peer *p)
{
    size_t at;

    (void)pthread_mutex_lock(&g->lock);
    at = find_guest(g, p);
    if (at == g->all.count)
        *GS_VEC_PUSH(&g->all) = (struct guest){ p->node, p->grant };
    g->all.items[at].links++;
    (void)pthread_mutex_unlock(&g->lock);
}

void
guests_leave(struct guests *g, const struct trust_peer *p)
{
    size_t at;

    (void)pthread_mutex_lock(&g->lock);
    at = find_guest(g, p);
    GS_ASSERT(at < g->all.count);
    if (--g->all.items[at].links == 0)
        GS_VEC_REMOVE(&g->all, at);
    (void)pthread_mutex_unlock(&g->lock);
}

/* A guest is a node with a valid invite that gossip does not list yet. Guests of the same invite
 * that came before the peer take up the invite's free places. One that has become a member
 * meanwhile is skipped, because it would count twice. */
bool
guests_have_room(struct guests *g, const struct trust *t, const struct trust_peer *p)
{
    size_t earlier = 0;

    (void)pthread_mutex_lock(&g->lock);
    for (size_t i = find_guest(g, p); i-- > 0;) {
        const struct guest *other = &g->all.items[i];

        earlier += strcmp(other->grant.name, p->grant.name) == 0 &&
                   !trust_has_place(t, &other->id, &p->grant);
    }
    (void)pthread_mutex_unlock(&g->lock);
    return earlier < trust_free_places(t, &p->grant);
}
