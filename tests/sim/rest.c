/* rest.c - liveness: once the faults are off, all nodes must agree on the correct state. The time
 * limit is derived from the protocol's constants. */
#include "tests/sim/rest.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <gossamer/base/alloc.h>

#include "tests/sim/world.h"

#define LOOK_NS (250 * SIM_MS)
#define STAY_NS (3 * SIM_S) /* and must stay so for this long */

/* The longest sequence: nodes at their worst health need some probes to find dead members, then a
 * suspicion times out. Two nodes that declared each other dead reconnect after DEAD_CONTACT_MS per
 * dead member. Hanging streams time out. Then one more suspicion, for news that arrived by a digest
 * exchange. */
uint64_t
rest_bound_ns(const struct world *w)
{
    return 2 * oracle_grace_ns(w) + (4 * DEAD_CONTACT_MS + 2 * SYNC_TIMEOUT_MS) * SIM_MS;
}

/* ---- members ---- */

struct view { /* state of one member, according to the first host that knows it */
    bool known;
    enum gossip_state state;
    uint64_t boot;
    uint32_t incarnation;
};

static const char *
truth(const struct host *s)
{
    return host_is_up(s) ? "alive" : s->left ? "left" : "dead";
}

/* A stopped node must be dead, or left if any node heard it leave; that node may have crashed
 * since. If all nodes that saw it alive were restarted, it stays unknown. */
static bool
state_is_right(const struct world *w, const struct host *s, const struct gossip_node *n)
{
    bool left =
        /* Other nodes may not have heard of a later process. */
        n->boot > 0 && n->boot <= s->leave_boot;
    bool crashes = w->tally[FAULT_CRASH].fired + w->tally[FAULT_POWER].fired > 0;

    if (host_is_up(s))
        return n->state == GOSSIP_ALIVE && n->boot == s->boot && n->incarnation == s->incarnation;
    switch (n->state) {
    case GOSSIP_DEAD:
        return crashes || !(left && s->farewell);
    case GOSSIP_LEFT:
        return left;
    case GOSSIP_UNKNOWN: /* by now a node would have confirmed that it is alive or dead */
        return crashes && w->now_ns >= w->calm_since_ns + oracle_grace_ns(w);
    case GOSSIP_ALIVE:
    case GOSSIP_SUSPECT:
        break;
    }
    return false;
}

static bool
view_is_right(const struct world *w, const struct host *o, const struct host *s,
              const struct gossip_node *n, struct view *first, char why[256])
{
    if (!state_is_right(w, s, n)) {
        (void)snprintf(why, 256,
                       "%s: %s is %s at %" PRIu64 ".%" PRIu32 ", in truth %s at %" PRIu64
                       ".%" PRIu32,
                       o->name, s->name, gossip_state_name(n->state), n->boot, n->incarnation,
                       truth(s), s->boot, s->incarnation);
        return false;
    }
    if (!gs_slice_eq(n->name, gs_slice_str(s->name)) || !gs_addr_eq(&n->address, &s->address)) {
        (void)snprintf(why, 256, "%s: %s is called %.*s", o->name, s->name, GS_SLICE_FMT(n->name));
        return false;
    }
    if (first->known && (first->state != n->state || first->boot != n->boot ||
                         first->incarnation != n->incarnation)) {
        (void)snprintf(why, 256,
                       "%s: %s is %s at %" PRIu64 ".%" PRIu32 ", to others %s at %" PRIu64
                       ".%" PRIu32,
                       o->name, s->name, gossip_state_name(n->state), n->boot, n->incarnation,
                       gossip_state_name(first->state), first->boot, first->incarnation);
        return false;
    }
    *first = (struct view){ true, n->state, n->boot, n->incarnation };
    return true;
}

/* views: according to the hosts before o; ours: whether o knows the member */
static bool
views_of(const struct world *w, const struct host *o, struct view *views, bool *ours, char why[256])
{
    struct gossip_node n;

    memset(ours, 0, w->count * sizeof(*ours));
    for (size_t at = 0; gossip_next_node(o->core, &at, &n);) {
        uint32_t subject = world_host_of(w, &n.id);

        GS_ASSERT(subject < w->count); /* otherwise an oracle has already failed */
        ours[subject] = true;
        if (!view_is_right(w, o, &w->hosts[subject], &n, &views[subject], why))
            return false;
    }
    for (uint32_t i = 0; i < w->count; i++) {
        const struct host *s = &w->hosts[i];

        if (s == o || ours[i] || (!host_is_up(s) && !views[i].known))
            continue;
        (void)snprintf(why, 256, "%s: does not know %s, which is %s", o->name, s->name, truth(s));
        return false;
    }
    return true;
}

bool
rest_views_agree(const struct world *w, char why[256])
{
    struct view *views = gs_calloc(w->count, sizeof(*views));
    bool *ours = gs_calloc(w->count, sizeof(*ours));
    bool agree = true;

    /* Two rounds, because the first host may not know a member that the second one knows. */
    for (int round = 0; round < 2; round++) {
        for (uint32_t i = 0; agree && i < w->count; i++) {
            if (host_is_up(&w->hosts[i]))
                agree = views_of(w, &w->hosts[i], views, ours, why);
        }
    }
    gs_free(ours);
    gs_free(views);
    return agree;
}

/* ---- records ---- */

static bool
record_text(const struct gossip_record *r, bool there, char out[96])
{
    char version[GS_VERSION_TEXT];

    if (!there)
        (void)snprintf(out, 96, "nothing more");
    else
        (void)snprintf(out, 96, "%.*s%s %s", (int)(r->key.len > 16 ? 16 : r->key.len), r->key.ptr,
                       r->tombstone ? " gone" : "", gs_version_text(&r->version, version));
    return there;
}

static bool
stores_equal(const struct host *a, const struct host *b, char why[256])
{
    size_t at_a = 0, at_b = 0;
    struct gossip_record x, y;
    char text_a[96], text_b[96];

    for (;;) {
        bool more_a = gossip_next_record(a->core, &at_a, &x);
        bool more_b = gossip_next_record(b->core, &at_b, &y);

        if (!more_a && !more_b)
            return true;
        if (more_a && more_b && x.class == y.class && gs_slice_eq(x.key, y.key) &&
            gs_digest_eq(&x.hash, &y.hash))
            continue;
        (void)record_text(&x, more_a, text_a);
        (void)record_text(&y, more_b, text_b);
        (void)snprintf(why, 256, "%s has %s, %s has %s", a->name, text_a, b->name, text_b);
        return false;
    }
}

bool
rest_stores_agree(const struct world *w, char why[256])
{
    const struct host *first = NULL;

    for (uint32_t i = 0; i < w->count; i++) {
        const struct host *h = &w->hosts[i];

        if (!host_is_up(h))
            continue;
        if (first && !stores_equal(first, h, why))
            return false;
        first = first ? first : h;
    }
    return true;
}

static bool
is_last_word(const struct host_own *said, const struct gossip_record *r)
{
    return gs_version_cmp(&r->version, &said->version) >= 0 && r->tombstone == said->removed &&
           (r->tombstone || gs_slice_eq(r->value, gs_slice_str(said->value)));
}

/* Each owner's latest records must be in its own store, unless a key list has replaced a deletion.
 * All stores are compared above. */
static bool
owners_agree(const struct world *w, char why[256])
{
    for (uint32_t i = 0; i < w->count; i++) {
        const struct host *h = &w->hosts[i];

        for (unsigned k = 0; host_is_up(h) && k < HOST_OWN_KEYS; k++) {
            struct gossip_record r = { 0 };
            char key[8];
            int len = snprintf(key, sizeof(key), "s/ep%u", k);

            if (!h->own[k].said ||
                (gossip_find(h->core, GOSSIP_OWNER, &h->id, gs_slice(key, (size_t)len), &r)
                     ? is_last_word(&h->own[k], &r)
                     : h->own[k].removed))
                continue;
            (void)snprintf(why, 256,
                           "%s: its own %s is at %" PRIu64 ".%" PRIu64 ", it last said %" PRIu64
                           ".%" PRIu64,
                           h->name, key, r.version.generation, r.version.hlc,
                           h->own[k].version.generation, h->own[k].version.hlc);
            return false;
        }
    }
    return true;
}

/* A node that lost its disk and is alone must not be ready. */
static bool
all_open(const struct world *w, char why[256])
{
    uint32_t up = 0;

    for (uint32_t i = 0; i < w->count; i++)
        up += host_is_up(&w->hosts[i]);
    for (uint32_t i = 0; up > 1 && i < w->count; i++) {
        const struct host *h = &w->hosts[i];

        if (!host_is_up(h) || gossip_is_ready(h->core))
            continue;
        (void)snprintf(why, 256, "%s is not ready", h->name);
        return false;
    }
    return true;
}

/* ---- the end of a run ---- */

static bool
is_at_rest(const struct world *w, enum oracle_kind *kind, char why[256])
{
    *kind = ORACLE_VIEWS;
    if (!rest_views_agree(w, why))
        return false;
    *kind = ORACLE_CLOSED;
    if (!all_open(w, why))
        return false;
    *kind = ORACLE_STORES;
    return rest_stores_agree(w, why) && owners_agree(w, why);
}

void
rest_run(struct world *w)
{
    enum oracle_kind kind = ORACLE_VIEWS;
    char why[256] = "";
    uint64_t until_ns;
    bool rested = false;

    w->restless = false;
    fault_all_off(w);
    w->calm_since_ns = w->now_ns;
    until_ns = w->now_ns + rest_bound_ns(w);
    while (!rested && !w->over && w->now_ns < until_ns) {
        world_run(w, w->now_ns + LOOK_NS);
        rested = !w->over && is_at_rest(w, &kind, why);
    }
    if (w->over)
        return;
    if (!rested) {
        oracle_fail(w, kind, "%.1f s after the last fault: %s", (double)rest_bound_ns(w) / 1e9,
                    why);
        return;
    }
    w->rested_ns = w->now_ns - w->calm_since_ns;
    world_run(w, w->now_ns + STAY_NS);
    if (!w->over && !is_at_rest(w, &kind, why))
        oracle_fail(w, kind, "the mesh had recovered, and then: %s", why);
}
