/* present.c - finds the instances that a recorded caller's next call can reach, and decides about
 * the call there. Start reading at present_predict().
 *
 * A record has no path and no headers, so it does not show which rule of a route the call has
 * taken. But if its instance still gets requests, it was one of the rules that lead there. So a
 * canary that only testers can reach does not count for the callers of the stable version. */
#include "mesh/api/preview/present.h"

#include <gossamer/base/alloc.h>
#include <gossamer/cluster.h>
#include <gossamer/limits/access.h>

#include "mesh/model/compile/build.h"
#include "mesh/model/records/endpoints.h"

struct seen_call
present_place(const struct endpoint *e, struct gs_arena *a)
{
    struct seen_call at = { .open = 0 };
    GS_BUF_LOCAL(room, SEEN_KEY_BYTES_MAX);

    seen_set_endpoint(&at, e, e->addr.port, &room);
    at.texts[SEEN_PORT] = gs_arena_copy(a, at.texts[SEEN_PORT]);
    at.texts[SEEN_LABELS] = gs_arena_copy(a, at.texts[SEEN_LABELS]);
    return at;
}

struct seen_call
present_move(struct seen_call c, const struct seen_call *at)
{
    c.texts[SEEN_PLACE] = at->texts[SEEN_PLACE];
    c.texts[SEEN_PORT] = at->texts[SEEN_PORT];
    c.texts[SEEN_LABELS] = at->texts[SEEN_LABELS];
    return c;
}

/* ---- the instances of a service ---- */

/* Returns the bits of the rules that give requests to each subset of s. The first subset has all
 * endpoints. Without a rule that leads to s, it gets the only bit. In a route with more than 64
 * rules, several share a bit, so a call is only tested at more instances. */
static uint64_t *
find_rules(struct present *p, const struct service *s)
{
    const struct virtual_host *v = snapshot_find_service(p->root, s, s->ns).vhost;
    uint64_t *rules = gs_arena_zalloc(&p->predictor->arena, (s->subset_count + 1) * sizeof(*rules));
    const struct route_rule *r;

    for (size_t i = 0; v && (r = rollouts_rule_at(v, i)); i++) {
        GS_EACH(const struct route_backend, b, r->backends, r->backend_count) {
            if (b->service != s->id || b->subset >= s->subset_count ||
                (b->weight == 0 && r->backend_count > 1))
                continue;
            rules[b->subset] |= UINT64_C(1) << i % 64;
            p->all_rules |= rules[b->subset];
        }
    }
    if (p->all_rules == 0)
        p->all_rules = rules[0] = 1;
    return rules;
}

static void
add_instance(struct present *p, const struct endpoint *e, uint64_t rules)
{
    struct gs_arena *a = &p->predictor->arena;
    struct seen_call at = present_place(e, a);
    uint64_t id = predict_place_id(p->predictor, &at);
    uint64_t *known = gs_map_find(&p->by_labels, at.texts[SEEN_LABELS]);

    if (!known) {
        known = gs_arena_zalloc(a, sizeof(*known));
        (void)gs_map_put(&p->by_labels, at.texts[SEEN_LABELS], known);
    }
    *known |= rules;
    GS_VEC_EACH(struct present_group, g, &p->groups) {
        if (g->id == id) {
            g->rules |= rules;
            return;
        }
    }
    *GS_VEC_PUSH(&p->groups) = (struct present_group){ at, id, rules };
}

/* An instance in another site has the policy of that site. */
static void
add_instances(struct present *p, const struct endpoint *const *all, uint32_t count, uint64_t rules)
{
    for (uint32_t i = 0; rules != 0 && i < count && !p->is_exhausted(p->arg); i++) {
        if (!all[i]->is_far)
            add_instance(p, all[i], rules);
    }
}

/* Unhealthy instances count too, because they may be back for the next call. */
static void
read_service(struct present *p, struct gs_slice service)
{
    const struct service *s;
    struct endpoints_key key;
    const uint64_t *rules;

    present_fini(p);
    *p = (struct present){ p->predictor, p->root, p->is_exhausted, p->arg, service };
    /* A call to a pod's port without a Service is for that pod, and never reaches another one. */
    if (endpoints_key_parse(service, &key, NULL) != GS_E_OK ||
        cluster_is_pod_service(key.name, key.port))
        return;
    s = snapshot_find_service(
            p->root, &(struct service){ .ns = key.ns, .name = key.name, .port = key.port }, key.ns)
            .service;
    if (!s || s->kind == SERVICE_HELD)
        return;
    rules = find_rules(p, s);
    for (uint32_t i = 0; i < s->subset_count; i++) {
        add_instances(p, s->subsets[i].endpoints, s->subsets[i].count, rules[i]);
        add_instances(p, s->subsets[i].others, s->subsets[i].other_count, rules[i]);
    }
}

void
present_fini(struct present *p)
{
    gs_free(p->groups.items);
    gs_map_fini(&p->by_labels);
}

/* ---- the next call ---- */

/* `is_certain` is false if the call may take a rule that does not lead to the group. */
static struct prediction
explain(struct present *p, struct prediction is, const struct present_group *g, bool is_certain)
{
    struct gs_slice labels = g->at.texts[SEEN_LABELS];

    if (is.result == PREDICT_DENIED && !is_certain)
        return (struct prediction){ PREDICT_UNKNOWN,
                                    .why =
                                        "paths and headers, by which the route picks a version" };
    if (is.result == PREDICT_DENIED && labels.len > 0)
        is.why = gs_arena_printf(&p->predictor->arena,
                                 "%s at the present instances with the labels %.*s", is.why,
                                 GS_SLICE_FMT(labels));
    return is;
}

struct prediction
present_predict(struct present *p, const struct seen_call *c, struct prediction own,
                struct seen_call *next)
{
    struct prediction worst = { PREDICT_UNAFFECTED };
    const uint64_t *taken;
    uint64_t id;

    /* A direct client has chosen its instance itself. */
    if (own.result == PREDICT_DENIED || c->allowed + c->open == 0 || seen_is_direct(c))
        return worst;
    if (!gs_slice_eq(p->service, c->texts[SEEN_SERVICE]))
        read_service(p, c->texts[SEEN_SERVICE]);
    taken = gs_map_find(&p->by_labels, c->texts[SEEN_LABELS]);
    id = predict_place_id(p->predictor, c);
    GS_VEC_EACH(const struct present_group, g, &p->groups) {
        struct seen_call moved = present_move(*c, &g->at);
        struct prediction is;

        if (g->id == id || (taken && !(g->rules & *taken)))
            continue;
        if (p->is_exhausted(p->arg))
            break;
        is = explain(p, predict_change(p->predictor, &moved), g, taken || g->rules == p->all_rules);
        if (is.result > PREDICT_UNKNOWN || is.result >= GS_MIN(own.result, worst.result))
            continue;
        worst = is;
        *next = moved;
        /* What is open stays at its own instance, so the change does not end it. */
        next->allowed += next->open;
        next->open = next->refused = 0;
    }
    return worst;
}
