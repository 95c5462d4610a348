/* balancing.c - compiles `loadBalancer` of a DestinationRule. It ranks the endpoints of a subset by
 * priority and locality, and makes a group of each rank. Start reading at build_balance(). A node's
 * `zone` is its locality: REGION, REGION/ZONE or REGION/ZONE/SUBZONE. */
#include <inttypes.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>

#include "mesh/model/compile/build.h"

#define RING_SIZE 1024 /* these three are Istio's defaults */
#define MAGLEV_SIZE 65537
#define WARMUP_MINIMUM 0.1
#define NO_GROUP UINT32_MAX

/* ---- localities ---- */

enum locality_part { REGION, ZONE, SUBZONE, LOCALITY_PARTS };

struct grouping {
    const struct model *model;
    const struct dr_locality *locality;     /* NULL: localities are not preferred */
    const struct dr_distribute *distribute; /* the item of `distribute` for this node, or NULL */
};

static struct gs_slice
part_of(struct gs_slice locality, int n)
{
    struct gs_slice part = GS_SLICE_NONE;

    for (int i = 0; i <= n; i++) {
        if (!gs_slice_cut(&locality, '/', &part))
            return GS_SLICE_NONE;
    }
    return part;
}

static bool
locality_matches(struct gs_slice pattern, struct gs_slice locality)
{
    for (int i = 0; i < LOCALITY_PARTS; i++) {
        struct gs_slice part = part_of(pattern, i);

        if (part.len > 0 && !gs_slice_eq(part, GS_SLICE("*")) &&
            !gs_slice_eq(part, part_of(locality, i)))
            return false;
    }
    return true;
}

/* Returns the value of an endpoint's label. The labels that Kubernetes gives to nodes are derived
 * from the endpoint's locality and node name, unless the endpoint has them itself. */
static struct gs_slice
label_of(const struct endpoint *e, struct gs_slice name)
{
    static const char *const parts[] = { [REGION] = "topology.kubernetes.io/region",
                                         [ZONE] = "topology.kubernetes.io/zone",
                                         [SUBZONE] = "topology.istio.io/subzone" };
    const struct gs_slice *value = label_find(e->labels, e->label_count, name);

    if (gs_slice_eq(name, GS_SLICE(SITE_LABEL)))
        return gs_slice_str(e->site);
    if (value)
        return *value;
    for (int i = 0; i < LOCALITY_PARTS; i++) {
        if (gs_slice_eq(name, gs_slice_str(parts[i])))
            return part_of(e->zone, i);
    }
    return gs_slice_eq(name, GS_SLICE("kubernetes.io/hostname")) ? e->node : GS_SLICE_NONE;
}

/* Ranks an endpoint by failoverPriority. The result is 0 if all labels of that list match, and is
 * higher the earlier in the list the first mismatch is. */
static uint32_t
distance_by_labels(const struct grouping *g, const struct endpoint *e)
{
    const struct endpoint self = { .node = g->model->o.node,
                                   .zone = g->model->o.zone,
                                   .site = g->model->catalog.self->place.site };
    size_t count = g->locality->priorities.count;

    for (size_t i = 0; i < count; i++) {
        struct gs_slice value = g->locality->priorities.items[i].text, name = value;

        (void)gs_slice_cut(&value, '=', &name);
        if (!gs_slice_eq(label_of(e, name), value.ptr ? value : label_of(&self, name)))
            return (uint32_t)(count - i);
    }
    return 0;
}

/* Ranks an endpoint by its distance from this node: 0 in the same subzone, 1 in the same zone, 2 in
 * the same region, and otherwise 3. If `failover` names a region for this node, only that region
 * gets 3, and the others get 4. */
static uint32_t
distance_by_locality(const struct grouping *g, const struct endpoint *e)
{
    struct gs_slice own = g->model->o.zone;
    int same = 0;

    while (same < LOCALITY_PARTS && gs_slice_eq(part_of(own, same), part_of(e->zone, same)))
        same++;
    for (size_t i = 0; same == 0 && i < g->locality->failovers.count; i++) {
        const struct dr_failover *f = &g->locality->failovers.items[i];

        if (gs_slice_eq(f->from.text, part_of(own, REGION)))
            return LOCALITY_PARTS + !gs_slice_eq(f->to.text, part_of(e->zone, REGION));
    }
    return (uint32_t)(LOCALITY_PARTS - same);
}

/* Endpoints of the same rank form a group. A lower rank is preferred. */
static uint32_t
rank_of(const struct grouping *g, const struct endpoint *e)
{
    const struct dr_locality *l = g->locality;
    uint32_t rank = (uint32_t)e->priority << 16;

    for (uint32_t i = 0; g->distribute && i < g->distribute->to.count; i++) {
        if (locality_matches(g->distribute->to.items[i].name, e->zone))
            return i;
    }
    if (g->distribute)
        return NO_GROUP;
    if (l && g->model->o.zone.len > 0 && (l->priorities.count == 0 || l->failovers.count > 0))
        rank += distance_by_locality(g, e);
    return l ? rank + (distance_by_labels(g, e) << 3) : rank;
}

/* Decides whether endpoints are grouped by locality. As in Istio, outlierDetection alone makes
 * nearby endpoints preferred, even without localityLbSetting. */
static struct grouping
grouping_of(const struct model *m, const struct dr_locality *l, const struct traffic *t)
{
    struct grouping g = { .model = m };

    if (l->enabled.place.given && !l->enabled.yes)
        return g;
    for (size_t i = 0; i < l->distributes.count && !g.distribute; i++) {
        if (locality_matches(l->distributes.items[i].from.text, m->o.zone))
            g.distribute = &l->distributes.items[i];
    }
    if (l->distributes.count == 0 && (l->place.given || t->outliers))
        g.locality = l;
    return g;
}

/* ---- groups ---- */

struct ranked {
    uint32_t rank;
    const struct endpoint *endpoint;
};

/* Sorts by rank and then by the endpoint's hash, so that the order is the same on all nodes. */
static int
compare_ranked(const void *a, const void *b)
{
    const struct ranked *x = a, *y = b;

    return GS_CMP(x->rank, y->rank) ?: GS_CMP(x->endpoint->hash, y->endpoint->hash);
}

static struct endpoint_group
build_group(const struct grouping *g, const struct subset *s, const struct ranked *ranked,
            uint32_t count, struct gs_arena *a)
{
    const struct endpoint **list = gs_arena_alloc(a, count * sizeof(const struct endpoint *));
    struct endpoint_group out = { .endpoints = list, .count = count, .members = count };

    for (uint32_t i = 0; i < count; i++)
        list[i] = ranked[i].endpoint;
    for (uint32_t i = 0; i < s->other_count; i++)
        out.members +=
            s->others[i]->tier == TIER_UNHEALTHY && rank_of(g, s->others[i]) == ranked->rank;
    if (g->distribute)
        out.weight = g->distribute->to.items[ranked->rank].value.n;
    out.cumulative_weight = build_weights(list, count, a);
    out.turn = gs_arena_alloc(a, sizeof(*out.turn));
    /* Round robin starts at a varying position, so that rebuilds do not favor the first
     * endpoint. */
    atomic_init(out.turn, g->model->now_ms);
    return out;
}

/* Splits the endpoints of a subset into groups by rank, the best first, and sets *peers. Returns
 * how many groups there are. */
static uint32_t
build_groups(const struct grouping *g, const struct subset *s,
             struct endpoint_group out[GROUPS_MAX], struct endpoint_group *peers,
             struct gs_arena *a)
{
    struct ranked *ranked = gs_calloc(s->count + 1, sizeof(*ranked));
    uint32_t count = 0, end, peer_count = 0;

    for (uint32_t i = 0; i < s->count; i++)
        ranked[i] = (struct ranked){ rank_of(g, s->endpoints[i]), s->endpoints[i] };
    qsort(ranked, s->count, sizeof(*ranked), compare_ranked);
    for (uint32_t i = 0; i < s->count && ranked[i].rank != NO_GROUP && count < GROUPS_MAX;
         i = end) {
        for (end = i; end < s->count && ranked[end].rank == ranked[i].rank;)
            end++;
        out[count++] = build_group(g, s, &ranked[i], end - i, a);
        if (g->distribute || ranked[i].endpoint->priority == ranked[0].endpoint->priority)
            peer_count = end;
    }
    if (count > 0)
        *peers = build_group(g, s, ranked, peer_count, a);
    gs_free(ranked);
    return count;
}

static bool
has_several_ranks(const struct grouping *g, const struct subset *s)
{
    for (uint32_t i = 1; i < s->count; i++) {
        if (rank_of(g, s->endpoints[i]) != rank_of(g, s->endpoints[0]))
            return true;
    }
    return false;
}

/* ---- the algorithm ---- */

/* Returns the balancing algorithm that b selects. Istio's PASSTHROUGH leaves the choice of the
 * endpoint to the network, and Kubernetes then picks one at random. So PASSTHROUGH is treated as
 * RANDOM. */
static enum balance_kind
kind_of(const struct dr_balancer *b)
{
    static const struct {
        const char *name;
        enum balance_kind kind;
    } kinds[] = { { "LEAST_REQUEST", BALANCE_LEAST_REQUEST },
                  { "LEAST_CONN", BALANCE_LEAST_REQUEST },
                  { "ROUND_ROBIN", BALANCE_ROUND_ROBIN },
                  { "RANDOM", BALANCE_RANDOM },
                  { "PASSTHROUGH", BALANCE_RANDOM } };

    if (b->hash.place.given)
        return b->hash.maglev.place.given ? BALANCE_MAGLEV : BALANCE_RING_HASH;
    for (size_t i = 0; i < GS_COUNT(kinds); i++) {
        if (gs_slice_eq(b->simple.text, gs_slice_str(kinds[i].name)))
            return kinds[i].kind;
    }
    return BALANCE_LATENCY;
}

/* Without a ttl, no cookie is set. With 0s, it lasts until the browser is closed. */
static const char *
cookie_attributes(const struct dr_cookie *c, struct gs_arena *a)
{
    const char *text = "";

    if (!c->ttl.place.given)
        return NULL;
    if (c->ttl.ms > 0)
        text = gs_arena_printf(a, "; Max-Age=%" PRIu64, (c->ttl.ms + 999) / 1000);
    if (c->path.text.len > 0)
        text = gs_arena_printf(a, "%s; Path=%s", text, c->path.text.ptr);
    GS_VEC_EACH(const struct dr_cookie_attribute, t, &c->attributes) {
        bool has_value = t->value.text.len > 0;

        text = gs_arena_printf(a, "%s; %s%s%s", text, t->name.text.ptr, has_value ? "=" : "",
                               has_value ? t->value.text.ptr : "");
    }
    return gs_arena_printf(a, "%s; HttpOnly", text);
}

static struct hash_policy
build_hash(const struct dr_hash *h, struct gs_arena *a)
{
    if (h->header.text.len > 0)
        return (struct hash_policy){ HASH_FIELD, build_lower(a, h->header.text) };
    if (h->parameter.text.len > 0)
        return (struct hash_policy){ HASH_FIELD, GS_ARENA_SLICE(a, "?%s", h->parameter.text.ptr) };
    if (h->cookie.place.given)
        return (struct hash_policy){ HASH_COOKIE, gs_arena_copy(a, h->cookie.name.text),
                                     cookie_attributes(&h->cookie, a) };
    return (struct hash_policy){ h->source.yes ? HASH_SOURCE : HASH_NONE };
}

/* A service with many tables gets smaller ones, because each change rebuilds them all. */
static uint32_t
entries_max(size_t tables)
{
    if (tables <= 4)
        return HASH_TABLE_MAX;
    if (tables <= 32)
        return 8191;
    if (tables <= 256)
        return 1021;
    return 127;
}

static uint32_t
size_of(const struct dr_hash *h)
{
    uint32_t ring_size = h->ring.place.given ? h->ring.size.n : h->old_ring_size.n;

    if (h->maglev.place.given)
        return h->maglev.size.n > 0 ? h->maglev.size.n : MAGLEV_SIZE;
    return ring_size > 0 ? ring_size : RING_SIZE;
}

static void
build_table(const struct dr_hash *h, struct endpoint_group *g, uint32_t tables, struct gs_arena *a)
{
    if (h->maglev.place.given)
        hash_table_maglev(g, size_of(h), entries_max(tables), a);
    else if (h->place.given)
        hash_table_ring(g, size_of(h), entries_max(tables), a);
}

/* Estimates the bytes of the hash tables of `subsets` subsets. A hash ring may have up to 16 times
 * as many entries as configured, and each of its entries also stores a 32-bit position on the
 * ring. */
size_t
balance_table_bytes(const struct dr_balancer *b, size_t subsets)
{
    bool is_ring = !b->hash.maglev.place.given;
    size_t entries = (size_t)size_of(&b->hash) * (is_ring ? 16 : 1), max = entries_max(subsets);

    if (!b->hash.place.given)
        return 0;
    return subsets * (entries < max ? entries : max) *
           (sizeof(uint16_t) + (is_ring ? sizeof(uint32_t) : 0));
}

static struct warmup_policy
build_warmup(const struct dr_balancer *b)
{
    const struct dr_warmup *w = &b->warmup;

    return (struct warmup_policy){
        .duration_ms = w->place.given ? w->duration.ms : b->old_warmup.ms,
        .minimum = w->minimum.place.given ? (double)w->minimum.millionths / 1e8 : WARMUP_MINIMUM,
        .aggression = w->aggression.place.given ? (double)w->aggression.millionths / 1e6 : 1,
    };
}

const struct balance_policy *
build_balance(const struct model *m, const struct traffic *t, const struct subset *s,
              uint32_t subsets, struct gs_arena *a)
{
    static const struct dr_balancer defaults;
    const struct dr_balancer *from = t->balancer ? t->balancer : &defaults;
    struct grouping g = grouping_of(m, &from->locality, t);
    struct endpoint_group groups[GROUPS_MAX];
    struct balance_policy *out;
    size_t bytes;

    if (!t->balancer && !has_several_ranks(&g, s))
        return NULL;
    out = gs_arena_alloc(a, sizeof(*out));
    *out = (struct balance_policy){ .kind = kind_of(from),
                                    .hash = build_hash(&from->hash, a),
                                    .warmup = build_warmup(from),
                                    .distributes = g.distribute != NULL };
    out->group_count = build_groups(&g, s, groups, &out->peers, a);
    for (uint32_t i = 0; i < out->group_count; i++)
        build_table(&from->hash, &groups[i], subsets * out->group_count, a);
    bytes = out->group_count * sizeof(*groups);
    out->groups = memcpy(gs_arena_alloc(a, bytes + 1), groups, bytes);
    return out;
}
