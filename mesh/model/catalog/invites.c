/* invites.c - counts the ports and instances that limited nodes offer. The nodes that have joined
 * with the same invite share one quota, so that they cannot fill the tables that all services need.
 * Start reading at invites_admit(). */
#include "mesh/model/catalog/catalog.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/services.h>

/* Returns how many instances an offer counts as. An empty one counts as 1, since it needs
 * memory. */
static size_t
weight_of(size_t instances)
{
    return instances > 0 ? instances : 1;
}

static bool
has_mate(const struct catalog_service *s, const struct catalog_owner *o)
{
    return s &&
           GS_ANY(i, s->offers.count,
                  s->offers.items[i]->owner != o && s->offers.items[i]->owner->invite == o->invite);
}

/* Does another node that has joined with the same invite as the node o offer the service port s?
 * Hidden offers (sites.c) count too, so that hiding or revealing one never changes the quota. */
static bool
is_shared(const struct catalog_service *s, const struct catalog_owner *o)
{
    const struct endpoints_key k = { s->ns, s->name, s->port };

    return terms_are_limited(&o->terms) && (has_mate(catalog_find(s->catalog, &k), o) ||
                                            has_mate(catalog_find_hidden(s->catalog, &k), o));
}

void
invites_count(const struct catalog_offer *offer, int by)
{
    struct catalog_invite *t = offer->owner->invite;
    size_t ports, instances = weight_of(offer->count);

    if (!t)
        return;
    ports = !is_shared(offer->service, offer->owner);
    GS_ASSERT(by > 0 || t->ports >= ports);
    GS_ASSERT(by > 0 || t->instances >= instances);
    t->ports = by > 0 ? t->ports + ports : t->ports - ports;
    t->instances = by > 0 ? t->instances + instances : t->instances - instances;
}

bool
invites_overflow(const struct catalog_invite *t)
{
    return t && (t->ports > INVITE_PORTS_MAX || t->instances > INVITE_INSTANCES_MAX);
}

gs_err
invites_admit(const struct catalog_owner *o, const struct catalog_service *s, size_t count,
              uint64_t now_ms, struct gs_why *why)
{
    const struct catalog_offer *former = s ? offers_find(s, o) : NULL;
    struct catalog_invite *t = o->invite;

    if (!former && t->ports >= INVITE_PORTS_MAX && !(s && is_shared(s, o)))
        return gs_refuse(why, GS_E_LIMIT, "the nodes of invite %s may offer %d service ports",
                         t->name, INVITE_PORTS_MAX);
    if (t->instances - (former ? weight_of(former->count) : 0) + weight_of(count) >
        INVITE_INSTANCES_MAX)
        return gs_refuse(why, GS_E_LIMIT, "the nodes of invite %s may have %d instances", t->name,
                         INVITE_INSTANCES_MAX);
    if (now_ms >= t->until_ms) {
        t->until_ms = now_ms + STAT_KEPT_MS;
        t->new_ports = 0;
    }
    if (!s && t->new_ports++ >= INVITE_NEW_PORTS_MAX)
        return gs_refuse(why, GS_E_LIMIT,
                         "the nodes of invite %s may add %d service ports in an hour", t->name,
                         INVITE_NEW_PORTS_MAX);
    return GS_E_OK;
}

/* Finds or adds the invite with this name. An invite is kept for a while after its last node has
 * gone. Otherwise its nodes could join with new ids to reset the limit on how many ports they may
 * add in an hour. */
static struct catalog_invite *
get_invite(struct catalog *c, struct gs_slice name, uint64_t now_ms)
{
    struct catalog_invite *t;

    for (size_t i = c->invites.count; i-- > 0;) {
        t = c->invites.items[i];
        if (gs_slice_eq(gs_slice_str(t->name), name))
            return t;
        if (t->owners == 0 && (now_ms >= t->until_ms || c->invites.count > MEMBERS_MAX)) {
            GS_VEC_REMOVE(&c->invites, i);
            gs_free(t);
        }
    }
    t = gs_zalloc(sizeof(*t));
    t->is_limited = c->unknown.is_limited = true;
    (void)snprintf(t->name, sizeof(t->name), "%.*s", GS_SLICE_FMT(name));
    return *GS_VEC_PUSH(&c->invites) = t;
}

static void
count_owner(struct catalog_owner *o, int by)
{
    if (!o->invite)
        return;
    o->invite->owners = by > 0 ? o->invite->owners + 1 : o->invite->owners - 1;
    GS_LIST_EACH(l, &o->offers)
        invites_count(GS_LIST_ENTRY(l, struct catalog_offer, link), by);
}

void
invites_assign(struct catalog *c, struct catalog_owner *o, const struct terms *terms,
               uint64_t now_ms)
{
    count_owner(o, -1);
    gs_free((void *)(uintptr_t)o->terms.text.ptr);
    o->terms = (struct terms){ 0 };
    o->invite = terms ? NULL : &c->unknown;
    if (terms && terms_are_limited(terms)) {
        o->terms = terms_moved(terms, gs_slice_dup(terms->text));
        o->invite = get_invite(c, terms->name, now_ms);
    }
    count_owner(o, 1);
}
