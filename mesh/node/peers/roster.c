/* roster.c - keeps the list of the other nodes, with their decoded metadata. It compares each
 * gossip event with the former entry, to log what has changed and to detect duplicate names. It
 * also encodes this node's own metadata. Start reading at roster_on_event(). */
#include "mesh/node/peers/roster.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/vec.h>

#include "mesh/node/host/build_text.h"
#include "mesh/model/config/config.h"
#include "mesh/node/history/journal.h"
#include "mesh/model/records/codec.h"
#include "mesh/model/records/host.h"

struct entry {
    struct roster_node n;  /* strings are in the arena */
    struct gs_arena arena; /* cleared when the node's own record changes */
    struct gs_slice meta;  /* the node's metadata, as it was received */
    bool up;               /* the last event that was logged about it is that it is up */
};

/* A sorted array, because it is read in order much more often than nodes join. */
struct roster {
    struct gs_arena arena; /* for the options */
    struct roster_options o;
    struct entry **items; /* by id */
    size_t count, cap;
};

struct roster *
roster_new(const struct roster_options *o)
{
    struct roster *r = gs_zalloc(sizeof(*r));

    gs_arena_init(&r->arena, NULL, 0, 256);
    r->o = *o;
    r->o.name = gs_arena_copy(&r->arena, o->name);
    r->o.site = gs_arena_copy(&r->arena, gs_slice_str(site_place_of(o->site, 0).site));
    return r;
}

static void
entry_free(struct entry *e)
{
    gs_arena_fini(&e->arena);
    gs_free(e);
}

void
roster_free(struct roster *r)
{
    if (!r)
        return;
    for (size_t i = 0; i < r->count; i++)
        entry_free(r->items[i]);
    gs_free(r->items);
    gs_arena_fini(&r->arena);
    gs_free(r);
}

/* ---- look-ups ---- */

static size_t
place(const struct roster *r, const struct gs_id *id)
{
    return GS_VEC_LOWER_BOUND(r, e, memcmp((*e)->n.id.bytes, id->bytes, GS_ID_BYTES) < 0);
}

static struct entry *
find(const struct roster *r, const struct gs_id *id)
{
    size_t at = place(r, id);

    if (at == r->count)
        return NULL;
    GS_ASSERT(r->items[at]);
    return gs_id_eq(&r->items[at]->n.id, id) ? r->items[at] : NULL;
}

size_t
roster_count(const struct roster *r)
{
    return r->count;
}

size_t
roster_count_live(const struct roster *r)
{
    size_t count = 0;

    for (size_t i = 0; i < r->count; i++)
        count += gossip_is_live(r->items[i]->n.state);
    return count;
}

bool
roster_next(const struct roster *r, size_t *at, const struct roster_node **out)
{
    if (*at >= r->count)
        return false;
    *out = &r->items[(*at)++]->n;
    return true;
}

const struct roster_node *
roster_find(const struct roster *r, const struct gs_id *id)
{
    const struct entry *e = find(r, id);

    return e ? &e->n : NULL;
}

bool
roster_means(const struct roster *r, struct gs_slice word, struct gs_slice name,
             const struct gs_id *id)
{
    struct gs_id typed;

    if (gs_id_parse(&typed, word) == GS_E_OK &&
        (gs_id_eq(&typed, id) || gs_id_eq(&typed, &r->o.self) || find(r, &typed)))
        return gs_id_eq(&typed, id);
    return gs_slice_eq(word, name);
}

struct gs_slice
roster_label(const struct roster *r, const struct gs_id *id, char out[GS_ID_TEXT])
{
    static const struct gs_id none;
    const struct entry *e;

    if (gs_id_eq(id, &none))
        return GS_SLICE("-");
    if (r && gs_id_eq(id, &r->o.self))
        return r->o.name;
    e = r ? find(r, id) : NULL;
    return e ? e->n.name : gs_slice_str(gs_id_text(id, out));
}

/* ---- the table ---- */

static struct entry *
insert(struct roster *r, const struct gs_id *id, uint64_t wall_ms)
{
    struct entry *e = gs_zalloc(sizeof(*e));
    size_t at = place(r, id);

    GS_ASSERT(!find(r, id));
    *GS_VEC_INSERT(r, at) = e;
    e->n.id = *id;
    e->n.since_ms = wall_ms;
    gs_arena_init(&e->arena, NULL, 0, 256);
    return e;
}

static void
remove_entry(struct roster *r, struct entry *e)
{
    size_t at = place(r, &e->n.id);

    GS_ASSERT(at < r->count);
    GS_ASSERT(r->items[at] == e);
    GS_VEC_REMOVE(r, at);
    entry_free(e);
}

/* ---- data from the node's own record ---- */

struct gs_slice
roster_name(const struct gossip_node *g, char out[GS_ID_TEXT])
{
    return name_is_subdomain(g->name) ? g->name : gs_slice_str(gs_id_text(&g->id, out));
}

static bool
is_unchanged(const struct entry *e, const struct gossip_node *g)
{
    char id[GS_ID_TEXT];

    return gs_slice_eq(e->n.name, roster_name(g, id)) && gs_slice_eq(e->meta, g->meta) &&
           gs_addr_eq(&e->n.address, &g->address) && gs_slice_eq(e->n.terms.text, g->terms.text);
}

static void
read_meta(const struct roster *r, struct entry *e, const struct gossip_node *g)
{
    struct codec_meta a = { .services = 0 };
    struct site_place place;
    char id[GS_ID_TEXT];

    gs_arena_fini(&e->arena);
    gs_arena_init(&e->arena, NULL, 0, 256);
    e->n.name = gs_arena_copy(&e->arena, roster_name(g, id));
    e->meta = gs_arena_copy(&e->arena, g->meta);
    e->n.address = g->address;
    e->n.terms = terms_moved(&g->terms, gs_arena_copy(&e->arena, g->terms.text).ptr);
    e->n.has_meta = codec_read_meta(e->meta, &e->arena, &a) == GS_E_OK;
    e->n.version = a.version;
    e->n.commit = a.commit;
    e->n.zone = a.zone;
    e->n.cluster =
        /* A limited node is never a Kubernetes Node, so the cluster that it announces is
         * ignored. */
        terms_are_limited(&g->terms) ? GS_SLICE_NONE : a.cluster;
    e->n.inbound = a.inbound;
    e->n.services = a.services;
    e->n.features = a.features;
    /* Every build publishes its version. Without that, the features are not known either. */
    e->n.is_incompatible = a.version.len > 0 && (a.features & META_REQUIRED) != META_REQUIRED;
    place = codec_place(e->n.has_meta ? &a : NULL, &g->terms);
    (void)snprintf(e->n.site, sizeof(e->n.site), "%s", place.site[0] ? place.site : r->o.site.ptr);
    e->n.is_in_other_site = strcmp(e->n.site, r->o.site.ptr) != 0;
}

/* Returns the commit of this build, cut to one word of at most 40 characters. A packager may set
 * any text, but other nodes accept only such a word. */
static struct gs_slice
commit_word(void)
{
    const char *commit = build_commit();
    size_t len = 0;

    while (len < 40 && commit[len] > ' ' && commit[len] <= '~')
        len++;
    return gs_slice(commit, len);
}

void
roster_meta(const struct config *c, struct gs_slice zone, const char *cluster, size_t services,
            const struct gs_addr *reached, const uint64_t *identity, uint64_t features,
            struct gs_buf *out)
{
    struct gs_addr mesh = c->proxy.advertise.family != 0 ? c->proxy.advertise : c->proxy.inbound;
    char inbound[GS_ADDR_TEXT] = "";
    struct codec_meta a = { .version = gs_slice_str(build_version()),
                            .commit = commit_word(),
                            .zone = zone,
                            .cluster = gs_slice_str(cluster),
                            .site = gs_slice_str(c->site),
                            .services = (uint32_t)services,
                            .features = META_KEEPS | META_KEEPS_CALLS | META_USES_HOLDERS |
                                        META_ANSWERS | META_REQUIRED | features };

    memcpy(a.identity, identity, sizeof(a.identity));
    if (gs_addr_is_any(&mesh)) { /* a wildcard: use an address that others can reach */
        mesh = *reached;
        mesh.port = c->proxy.inbound.port;
    }
    if (c->proxy.mode == CONFIG_PROXY_ON)
        a.inbound = gs_slice_str(gs_addr_text(&mesh, inbound));
    /* It always fits, because the zone has at most 191 bytes. */
    GS_ASSERT(codec_put_meta(&a, out) == GS_E_OK);
}

/* ---- duplicate names ---- */

/* Returns the id of a live node other than e that has the same name and site as e, or NULL if there
 * is none. The result may be the id of this node. */
static const struct gs_id *
find_same_name(const struct roster *r, const struct entry *e)
{
    if (gs_slice_eq(r->o.name, e->n.name) && !e->n.is_in_other_site)
        return &r->o.self;
    for (size_t i = 0; i < r->count; i++) {
        const struct roster_node *n = &r->items[i]->n;

        if (r->items[i] != e && gossip_is_live(n->state) && gs_slice_eq(n->name, e->n.name) &&
            strcmp(n->site, e->n.site) == 0)
            return &n->id;
    }
    return NULL;
}

static void
log_duplicate_name(const struct roster *r, const struct entry *e, const struct gs_id *other,
                   uint64_t wall_ms)
{
    const struct journal_field fields[] = {
        journal_text("name", e->n.name),
        journal_text("id", gs_slice_str(GS_ID_TEXT_OF(&e->n.id))),
        journal_text("address", gs_slice_str(GS_ADDR_TEXT_OF(&e->n.address))),
        journal_text("other", gs_slice_str(GS_ID_TEXT_OF(other))),
        journal_text("hint", GS_SLICE("give each node its own name (node:)")),
        journal_text("invite", e->n.terms.name),
    };

    journal_add(r->o.journal, wall_ms, GS_LOG_WARN, "member.twin", fields,
                GS_COUNT(fields) - !terms_are_limited(&e->n.terms));
}

/* After a change of a node: check whether its name is unique. */
static void
check_duplicate_name(struct roster *r, struct entry *e, uint64_t wall_ms)
{
    const struct gs_id *other = gossip_is_live(e->n.state) ? find_same_name(r, e) : NULL;

    if (other && !e->n.shares_name)
        log_duplicate_name(r, e, other, wall_ms);
    GS_VEC_EACH_POINTER(struct entry, one, r) {
        if (one == e || gs_slice_eq(one->n.name, e->n.name))
            one->n.shares_name = gossip_is_live(one->n.state) && find_same_name(r, one) != NULL;
    }
}

/* ---- logging ---- */

static void
log_change(const struct roster *r, const struct entry *e, const char *event, const char *was,
           const struct gs_id *by, uint64_t wall_ms)
{
    char id[GS_ID_TEXT], address[GS_ADDR_TEXT], accuser[GS_ID_TEXT];
    struct journal_field fields[7] = {
        journal_text("name", e->n.name),
        journal_text("id", gs_slice_str(gs_id_text(&e->n.id, id))),
        journal_text("address", gs_slice_str(gs_addr_text(&e->n.address, address))),
        journal_number("incarnation", e->n.incarnation),
    };
    size_t count = 4;

    if (was)
        fields[count++] = journal_text("was", gs_slice_str(was));
    if (by)
        fields[count++] = journal_text("by", roster_label(r, by, accuser));
    if (terms_are_limited(&e->n.terms))
        fields[count++] = journal_text("invite", e->n.terms.name);
    GS_ASSERT(count <= GS_COUNT(fields));
    journal_add(r->o.journal, wall_ms, GS_LOG_INFO, event, fields, count);
}

static void
log_if_incompatible(const struct roster *r, const struct entry *e, uint64_t wall_ms)
{
    const struct journal_field fields[] = {
        journal_text("name", e->n.name),
        journal_text("version", e->n.version),
        journal_text("commit", e->n.commit),
        journal_text("hint", GS_SLICE("upgrade that node")),
        journal_text("invite", e->n.terms.name),
    };

    if (e->n.is_incompatible && gossip_is_live(e->n.state))
        journal_add(r->o.journal, wall_ms, GS_LOG_WARN, "member.incompatible", fields,
                    GS_COUNT(fields) - !terms_are_limited(&e->n.terms));
}

struct former {
    enum gossip_state state; /* UNKNOWN: a new node */
    uint64_t boot;
    bool restarting;
    bool same; /* its own record has not changed */
};

static const char *
former_text(const struct former *was, bool restarted)
{
    if (restarted)
        return "restarted";
    return was->state == GOSSIP_UNKNOWN ? "new" : gossip_state_name(was->state);
}

/* Logs how the member e has changed from its former state `was`. Tests and users search the log by
 * event name, such as member.up, so one change causes at most one event. */
static void
log_node(const struct roster *r, struct entry *e, const struct former *was, const struct gs_id *by,
         uint64_t wall_ms)
{
    bool restarted = gossip_is_live(was->state) && e->n.boot != was->boot;
    const char *was_text = former_text(was, restarted);

    switch (e->n.state) {
    case GOSSIP_ALIVE:
        if (!e->up || restarted)
            log_change(r, e, "member.up", was_text, NULL, wall_ms);
        else if (e->n.restarting && !was->restarting)
            log_change(r, e, "member.restarting", was_text, NULL, wall_ms);
        else if (was->state == GOSSIP_SUSPECT)
            log_change(r, e, "member.alive", was_text, NULL, wall_ms);
        else if (!was->same)
            log_change(r, e, "member.update", NULL, NULL, wall_ms);
        e->up = true;
        break;
    case GOSSIP_SUSPECT:
        if (was->state != GOSSIP_SUSPECT)
            log_change(r, e, "member.suspect", was_text, by, wall_ms);
        break;
    case GOSSIP_DEAD:
    case GOSSIP_LEFT:
        /* It was already dead or had left when we first heard of it. */
        if (was->state == GOSSIP_UNKNOWN)
            log_change(r, e, "member.known", gossip_state_name(e->n.state), NULL, wall_ms);
        else if (was->state != e->n.state)
            log_change(r, e, e->n.state == GOSSIP_DEAD ? "member.down" : "member.left", was_text,
                       NULL, wall_ms);
        e->up = false;
        break;
    case GOSSIP_UNKNOWN: /* restored from disk; not heard of since */
        break;
    }
}

static void
on_forgotten(struct roster *r, const struct gossip_node *g, uint64_t wall_ms)
{
    struct entry *e = find(r, &g->id);

    /* The member is not in the list, because it was restored from disk and never heard of since. */
    if (!e)
        return;
    log_change(r, e, "member.forgotten", gossip_state_name(g->state), NULL, wall_ms);
    remove_entry(r, e);
}

static void
set_state(struct entry *e, const struct gossip_node *g)
{
    e->n.state = g->state;
    e->n.boot = g->boot;
    e->n.incarnation = g->incarnation;
    e->n.restarting = g->restarting;
}

void
roster_restore(struct roster *r, const struct gossip_node *g, uint64_t since_ms)
{
    struct entry *e = insert(r, &g->id, since_ms);

    read_meta(r, e, g);
    set_state(e, g);
    e->up = gossip_is_live(g->state);
    check_duplicate_name(r, e, since_ms);
    log_if_incompatible(r, e, gs_clock_wall_ms());
}

static void
on_node(struct roster *r, const struct gossip_event *event, uint64_t wall_ms)
{
    const struct gossip_node *g = &event->node;
    struct former was = { .state = GOSSIP_UNKNOWN };
    struct entry *e = find(r, &g->id);
    bool is_reported = e && e->n.is_incompatible && gossip_is_live(e->n.state);

    if (e)
        was = (struct former){ e->n.state, e->n.boot, e->n.restarting, is_unchanged(e, g) };
    else
        e = insert(r, &g->id, wall_ms);
    if (!was.same)
        read_meta(r, e, g);
    if (e->n.state != g->state || e->n.boot != g->boot)
        e->n.since_ms = wall_ms;
    set_state(e, g);
    log_node(r, e, &was, &event->sender, wall_ms);
    if (!is_reported)
        log_if_incompatible(r, e, wall_ms);
    check_duplicate_name(r, e, wall_ms);
}

void
roster_on_event(struct roster *r, const struct gossip_event *event, uint64_t wall_ms)
{
    if (event->type == GOSSIP_EVENT_NODE)
        on_node(r, event, wall_ms);
    else if (event->type == GOSSIP_EVENT_FORGOTTEN)
        on_forgotten(r, &event->node, wall_ms);
}

bool
roster_have_all_left(const struct roster *r)
{
    return GS_ALL(i, r->count, r->items[i]->n.state == GOSSIP_LEFT);
}

const struct roster_node *
roster_any_alive(const struct roster *r)
{
    for (size_t i = 0; r && i < r->count; i++) {
        if (r->items[i]->n.state == GOSSIP_ALIVE)
            return &r->items[i]->n;
    }
    return NULL;
}
