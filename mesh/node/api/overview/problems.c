/* problems.c - follows the bad calls of each service to the end of their chain. A call is bad if it
 * has failed, was refused or cancelled, or is overdue. A service's own bad calls explain those that
 * it gets if they are at least half as many. An overloaded or slow service has no bad calls yet, so
 * its note names its callers. */
#include "mesh/node/api/overview/problems.h"

#include <math.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>

#define CHAIN_MAX 8 /* a longer chain is followed only this far */
#define CALLERS_MAX 64
#define NOTES_MAX 16
#define FAILING_SHARE 0.05
#define DEGRADED_SHARE 0.001

struct problem_edge {
    const char *caller;
    struct problem *to;
    double bad;
    bool is_noted;
    bool hangs;                /* one call that hangs can hold up many, through a lock or a pool */
    struct problem_edge *next; /* of the same caller, once the edges are linked */
};

void
problems_init(struct problems *p, uint64_t seed)
{
    *p = (struct problems){ .by_name.seed = seed, .edges.seed = seed };
    gs_arena_init(&p->arena, NULL, 0, 4096);
}

void
problems_fini(struct problems *p)
{
    gs_map_fini(&p->by_name);
    gs_map_fini(&p->edges);
    gs_free(p->items);
    gs_arena_fini(&p->arena);
}

/* ---- input ---- */

static struct problem *
service_of(struct problems *all, struct gs_slice name)
{
    struct problem *p = gs_map_find(&all->by_name, name);

    if (!p) {
        p = *GS_VEC_PUSH(all) = gs_arena_zalloc(&all->arena, sizeof(*p));
        p->name = gs_arena_strdup(&all->arena, name);
        (void)gs_map_put(&all->by_name, gs_slice_str(p->name), p);
    }
    return p;
}

static struct problem_edge *
edge_of(struct problems *all, struct gs_slice caller, struct problem *to)
{
    GS_ARENA_LOCAL(scratch, 512);
    struct gs_slice key = GS_ARENA_SLICE(&scratch, "%.*s>%s", GS_SLICE_FMT(caller), to->name);
    struct problem_edge *e = gs_map_find(&all->edges, key);

    if (!e) {
        e = gs_arena_alloc(&all->arena, sizeof(*e));
        *e = (struct problem_edge){ gs_arena_strdup(&all->arena, caller), to };
        (void)gs_map_put(&all->edges, gs_arena_copy(&all->arena, key), e);
    }
    return e;
}

static double
bad_of(const struct problem_calls *c)
{
    return c->failed + c->refused + c->cancelled + c->overdue;
}

void
problems_add_calls(struct problems *all, const char *caller, const char *service,
                   const struct problem_calls *more)
{
    struct problem *p = service_of(all, gs_slice_str(service));

#define X(member) p->calls.member += more->member;
    PROBLEM_CALLS(X)
#undef X
    if (caller[0] && bad_of(more) > 0)
        edge_of(all, gs_slice_str(caller), p)->bad += bad_of(more);
    if (caller[0] && more->overdue > 0)
        edge_of(all, gs_slice_str(caller), p)->hangs = true;
}

static const char *
printable(struct problems *all, const struct tree *item, const char *key)
{
    struct gs_slice text = gs_slice_printable(gs_slice_str(tree_text_or(item, key, "")));

    return text.len > 0 ? gs_arena_strdup(&all->arena, text) : NULL;
}

/* Each node has seen only its own calls, so their rates add up. The words are those of the first
 * node by name, so that they do not depend on which node has answered first. */
void
problems_add_note(struct problems *all, const struct tree *item)
{
    const char *name = printable(all, item, "name"), *trouble = printable(all, item, "trouble");
    const char *slow = printable(all, item, "slow"), *node = printable(all, item, "at") ?: "";
    struct gs_slice callers =
        gs_slice_str(tree_text_or(item, "callers", tree_text_or(item, "called_by", "")));
    struct problem_note **at, *note;
    struct gs_slice caller;
    struct problem *p;
    unsigned count = 0;
    int order;

    if (!name)
        return;
    p = service_of(all, gs_slice_before(gs_slice_str(name), ' '));
    for (at = &p->notes; *at && strcmp((*at)->name, name) < 0; at = &(*at)->next)
        count++;
    if (count == NOTES_MAX)
        return;
    if (!(note = *at) || strcmp(note->name, name) != 0) {
        note = gs_arena_alloc(&all->arena, sizeof(*note));
        *note = (struct problem_note){ name, .node = node, .next = *at };
        *at = note;
    }
    note->rate += fmax(tree_number(item, "rate"), 0);
    note->hold_s = fmax(note->hold_s, tree_number(item, "hold_s"));
    if (!trouble && !slow)
        return;
    order = GS_CMP(2 * !!trouble + !!slow, 2 * !!note->trouble + !!note->slow)
                ?: strcmp(note->node, node);
    if (order > 0) {
        note->trouble = trouble;
        note->slow = slow;
        note->node = node;
        note->is_overloaded = trouble && tree_text(item, "callers");
    }
    for (count = 0; count < CALLERS_MAX && gs_slice_cut(&callers, ',', &caller); count++) {
        if (caller.len > 0)
            edge_of(all, caller, p)->is_noted = true;
    }
}

void
problems_add_endpoints(struct problems *all, const char *service, struct problem_endpoints e)
{
    struct problem *p = e.down > 0 ? service_of(all, gs_slice_str(service)) : NULL;

    if (p && e.down > p->endpoints.down)
        p->endpoints = e;
}

/* ---- chains ---- */

/* The note that says most: an overload, then other trouble, and then slowness. */
static const struct problem_note *
note_of(const struct problem *p)
{
    const struct problem_note *best = NULL;

    for (const struct problem_note *n = p->notes; n; n = n->next) {
        if (n->is_overloaded)
            return n;
        if (n->trouble ? !best || !best->trouble : n->slow && !best)
            best = n;
    }
    return best;
}

static bool
is_only_slow(const struct problem *p)
{
    return note_of(p) && !note_of(p)->trouble && bad_of(&p->calls) == 0;
}

static bool
keeps_callers_waiting(const struct problem *p)
{
    const struct problem_note *note = note_of(p);
    double waits = p->calls.cancelled + p->calls.overdue;

    return (note && (note->is_overloaded || note->slow)) ||
           (waits > 0 && 2 * waits >= bad_of(&p->calls));
}

/* The workload reviews-v2 belongs to the service reviews. */
static struct problem *
caller_of(const struct problems *all, const char *caller)
{
    struct problem *exact = gs_map_find(&all->by_name, gs_slice_str(caller));
    const char *suffix = strrchr(caller, '-');

    if (exact || !suffix || suffix[1] != 'v' || !suffix[2] ||
        suffix[2 + strspn(suffix + 2, "0123456789")])
        return exact;
    return gs_map_find(&all->by_name, gs_slice(caller, (size_t)(suffix - caller)));
}

static void
link_edges(struct problems *all)
{
    GS_EACH(const struct gs_map_cell, cell, all->edges.cells, all->edges.cap) {
        struct problem_edge *e = cell->key.ptr ? cell->value : NULL;
        struct problem *from = e ? caller_of(all, e->caller) : NULL;

        if (from && from != e->to) {
            e->next = from->callees;
            from->callees = e;
        }
    }
}

/* A service that only fails keeps nobody waiting, so it is the least likely cause of a delay. It
 * may be a side call, such as for telemetry, that has always failed. */
static int
likelihood(const struct problem *p, bool is_delayed)
{
    if (is_only_slow(p))
        return 1;
    return !is_delayed || keeps_callers_waiting(p) ? 2 : 0;
}

/* Returns the callee that best explains the last service of the chain, or NULL. */
static struct problem *
find_next(struct problem *const *chain, unsigned count)
{
    const struct problem *last = chain[count - 1];
    bool is_delayed = GS_ANY(i, count, keeps_callers_waiting(chain[i]));
    double got = bad_of(&last->calls) - last->calls.refused, made = 0;
    const struct problem_edge *best = NULL;

    for (const struct problem_edge *e = last->callees; e; e = e->next)
        made += e->bad;
    for (const struct problem_edge *e = last->callees; e; e = e->next) {
        bool explains = (e->bad > 0 && got > 0 && 2 * made >= got) ||
                        (e->hangs && last->calls.overdue > 0) ||
                        (e->is_noted && (note_of(last) || keeps_callers_waiting(last)));

        if (!explains || GS_ANY(i, count, chain[i] == e->to))
            continue;
        if (!best || (GS_CMP(likelihood(e->to, is_delayed), likelihood(best->to, is_delayed))
                          ?: GS_CMP(e->bad, best->bad)
                                 ?: strcmp(best->to->name, e->to->name)) > 0)
            best = e;
    }
    /* Errors do not explain slowness. */
    return best && (!is_only_slow(last) || keeps_callers_waiting(best->to)) ? best->to : NULL;
}

static double
bad_share(const struct problem_calls *c)
{
    return bad_of(c) / fmax(c->ended + c->overdue, 1);
}

static double
retried_share(const struct problem_calls *c)
{
    return fmax(c->first_failed - c->failed, 0) / fmax(c->first, 1);
}

static enum problem_level
level_of(const struct problem *p)
{
    if ((note_of(p) && note_of(p)->trouble) || bad_share(&p->calls) >= FAILING_SHARE ||
        (p->endpoints.down > 0 && p->endpoints.healthy == 0))
        return PROBLEM_FAILING;
    if (bad_share(&p->calls) >= DEGRADED_SHARE || retried_share(&p->calls) >= FAILING_SHARE ||
        p->endpoints.down > 0)
        return PROBLEM_DEGRADED;
    return PROBLEM_NONE;
}

/* Callers give up on healthy long polls too, so cancelled calls alone harm nobody. */
static void
follow(struct problem *p)
{
    struct problem *chain[CHAIN_MAX + 1] = { p }, *next;
    double harm = bad_of(&p->calls) - p->calls.cancelled;
    bool is_harmless = harm == 0 && !note_of(p) && p->endpoints.down == 0;
    enum problem_level level = level_of(p);
    unsigned count = 1;

    if (level == PROBLEM_NONE)
        return;
    while (count <= CHAIN_MAX && (next = find_next(chain, count))) {
        p->distance = count;
        p->cause = chain[count++] = next;
        p->waited_for = keeps_callers_waiting(next) ? next : p->waited_for;
        next->has_victims |= !is_harmless;
    }
    for (unsigned i = 0; i < count; i++) {
        chain[i]->worst = GS_MAX(chain[i]->worst, is_harmless ? PROBLEM_DEGRADED : level);
        chain[i]->harm += harm;
    }
}

static int
compare_problems(const void *x, const void *y)
{
    const struct problem *a = *(struct problem *const *)x, *b = *(struct problem *const *)y;

    if (a->worst != b->worst)
        return GS_CMP(b->worst, a->worst);
    if (a->distance != b->distance)
        return GS_CMP(a->distance, b->distance);
    if (a->harm != b->harm)
        return GS_CMP(b->harm, a->harm);
    return GS_CMP(b->endpoints.down, a->endpoints.down) ?: strcmp(a->name, b->name);
}

void
problems_order(struct problems *all)
{
    link_edges(all);
    GS_VEC_EACH_POINTER(struct problem, p, all)
        follow(p);
    GS_VEC_SORT(all, compare_problems);
    while (all->count > 0 && all->items[all->count - 1]->worst == PROBLEM_NONE)
        all->count--;
    for (size_t i = 0; i < all->count; i++) {
        all->items[i]->rank = i;
        all->items[i]->level = GS_MAX(level_of(all->items[i]), PROBLEM_DEGRADED);
    }
}

size_t
problems_rank(const struct problems *all, const char *service)
{
    const struct problem *p = gs_map_find(&all->by_name, gs_slice_str(service));

    return p && p->level != PROBLEM_NONE ? p->rank : SIZE_MAX;
}

/* ---- words ---- */

static const char *
calls_text(const struct problem *p, struct gs_arena *a)
{
    const struct problem_calls *c = &p->calls;
    const struct {
        double count;
        const char *words;
    } ways[] = { { c->failed, "failed" },
                 { c->refused, "refused" },
                 { c->cancelled, "cancelled" },
                 { c->overdue, "overdue" } };
    size_t most = 0;

    for (size_t i = 1; i < GS_COUNT(ways); i++)
        most = ways[i].count > ways[most].count ? i : most;
    if (note_of(p) && note_of(p)->is_overloaded)
        return "overloaded";
    if (ways[most].count > 0)
        return gs_arena_printf(a, "%.0f of %.0f calls %s", ways[most].count, c->ended + c->overdue,
                               ways[most].words);
    if (retried_share(c) >= FAILING_SHARE)
        return gs_arena_printf(a, "%.0f of %.0f calls retried", c->first_failed, c->first);
    if (note_of(p))
        return note_of(p)->trouble ? "fails at all instances" : note_of(p)->slow;
    return NULL;
}

const char *
problem_text(const struct problem *p, struct gs_arena *a)
{
    const struct problem_endpoints *e = &p->endpoints;
    const char *calls = calls_text(p, a);

    if (e->down == 0)
        return calls ?: "";
    return gs_arena_printf(a, "%u of %u endpoint%s %s%s%s", e->down, e->all, e->all == 1 ? "" : "s",
                           e->ejected == e->down ? "ejected" : "not healthy", calls ? "; " : "",
                           calls ?: "");
}

static const char *
name_of(const struct problem *p)
{
    return note_of(p) ? note_of(p)->name : p->name;
}

const char *
problem_cause_text(const struct problem *p, struct gs_arena *a)
{
    const struct problem_note *note = p->cause ? note_of(p->cause) : NULL;

    if (!p->cause)
        return "";
    if (note && !note->trouble)
        return gs_arena_printf(a, " The cause may be %s, whose %s%s%s%s.", note->name, note->slow,
                               note->node[0] ? ", as node " : "", note->node,
                               note->node[0] ? " reports" : "");
    /* The failures may be timeouts that have caused the overload, or belong to a side call. */
    if (p->waited_for && p->waited_for != p->cause)
        return gs_arena_printf(
            a, " The cause may be %s, for which it waits, or %s, on which that depends.",
            name_of(p->waited_for), name_of(p->cause));
    return gs_arena_printf(a, " The cause may be %s, %s.", name_of(p->cause),
                           p->waited_for ? "for which it waits" : "on which it depends");
}

void
problem_write(const struct problem *p, struct json_out *j)
{
    struct gs_slice service = gs_slice_str(p->name), ns = GS_SLICE("");
    GS_ARENA_LOCAL(arena, 1024);

    (void)gs_slice_cut(&service, '/', &ns);
    json_obj(j);
    json_kslice(j, "service", service);
    json_kslice(j, "namespace", ns);
    json_kstr(j, "level", p->level == PROBLEM_FAILING ? "failing" : "degraded");
    json_kstr(j, "text", problem_text(p, &arena));
    json_kstr_optional(j, "cause", p->cause ? p->cause->name : NULL);
    json_kbool(j, "has_victims", p->has_victims);
    json_karr(j, "troubles");
    for (const struct problem_note *n = p->notes; n; n = n->next) {
        if (!n->trouble)
            continue;
        json_obj(j);
        json_kstr(j, "node", n->node);
        json_kstr(j, "text",
                  gs_arena_printf(&arena, "%s%s", n->trouble, problem_cause_text(p, &arena)));
        json_obj_end(j);
    }
    json_arr_end(j);
    json_obj_end(j);
}
