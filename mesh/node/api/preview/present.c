/* present.c - finds the instances that a recorded caller's next call can reach, and decides about
 * the call there. Start reading at present_predict().
 *
 * A record has no path and no headers, so it does not show which rule of a route the call has
 * taken. If a rule leads to its instance today, we assume that the next call takes such a rule. Any
 * other denial is reported as unknown. Only a rule for certain callers is left out, so that a
 * canary for testers does not count for the callers of the stable version. */
#include "mesh/node/api/preview/present.h"

#include <gossamer/base/alloc.h>
#include <gossamer/cluster.h>
#include <gossamer/limits/access.h>

#include "mesh/node/api/preview/siblings.h"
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
    c.texts[SEEN_SERVICE] = at->texts[SEEN_SERVICE];
    c.texts[SEEN_PLACE] = at->texts[SEEN_PLACE];
    c.texts[SEEN_PORT] = at->texts[SEEN_PORT];
    c.texts[SEEN_LABELS] = at->texts[SEEN_LABELS];
    return c;
}

/* ---- the instances of a service ---- */

#define BY_RULE "paths and headers, by which the route picks a version"
#define BY_HOST "hosts, so it cannot show whether they use a route that leads there"
#define BY_ADDRESS                                                                                 \
    "destinations, so it cannot show whether they call the address of a pod, to which the "        \
    "policies of its other Services can apply"
#define BY_CHANGE "calls under the routes and subsets of this change"

static bool
selects_callers(const struct route_match *m)
{
    return m->field_count + m->source_label_count + m->source_ns.len > 0;
}

static bool
gets_requests(const struct route_rule *r, const struct route_backend *b)
{
    return b->weight > 0 || r->backend_count == 1;
}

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
            if (b->service != s->id || b->subset >= s->subset_count || !gets_requests(r, b))
                continue;
            rules[b->subset] |= UINT64_C(1) << i % 64;
            p->all_rules |= rules[b->subset];
            if (r->match_count == 0 || !GS_ALL(k, r->match_count, selects_callers(&r->matches[k])))
                p->open_rules |= UINT64_C(1) << i % 64;
        }
    }
    if (p->all_rules == 0)
        p->all_rules = rules[0] = 1;
    return rules;
}

/* An instance in another site has the policy of that site. */
static void
add_instance(struct present *p, const struct endpoint *e, uint64_t rules, const char *doubt)
{
    struct gs_arena *a = &p->predictor->arena;
    struct seen_call at;
    uint64_t id, *known;

    if (e->is_far)
        return;
    at = present_place(e, a);
    id = predict_place_id(p->predictor, &at);
    known = gs_map_find(&p->by_labels, at.texts[SEEN_LABELS]);
    if (!known && !doubt) {
        known = gs_arena_zalloc(a, sizeof(*known));
        (void)gs_map_put(&p->by_labels, at.texts[SEEN_LABELS], known);
    }
    if (known)
        *known |= rules;
    GS_VEC_EACH(struct present_group, g, &p->groups) {
        if (g->id == id && !g->doubt == !doubt) {
            g->rules |= rules;
            return;
        }
    }
    *GS_VEC_PUSH(&p->groups) = (struct present_group){ at, id, rules, doubt };
}

static void
add_subset(struct present *p, const struct service *s, uint32_t index, uint64_t rules,
           const char *doubt)
{
    const struct subset *of = &s->subsets[index];

    for (uint32_t i = 0; i < of->count && !p->is_exhausted(p->arg); i++)
        add_instance(p, of->endpoints[i], rules, doubt);
    for (uint32_t i = 0; i < of->other_count && !p->is_exhausted(p->arg); i++)
        add_instance(p, of->others[i], rules, doubt);
}

/* ---- the other services of a route ---- */

static void
read_forks(struct present *p)
{
    const struct route_rule *r;

    p->has_forks = true;
    for (uint32_t id = 0; id < p->root->vhost_count; id++) {
        for (size_t i = 0; p->root->vhosts[id] && (r = rollouts_rule_at(p->root->vhosts[id], i));
             i++) {
            if (GS_ANY(k, r->backend_count, r->backends[k].service != r->backends[0].service))
                *GS_VEC_PUSH(&p->forks) = r;
        }
    }
}

static void
add_backends(struct present *p, const struct route_rule *r, const struct service *s)
{
    GS_EACH(const struct route_backend, b, r->backends, r->backend_count) {
        const struct service *other =
            b->service != NO_ID ? snapshot_service(p->root, b->service) : NULL;

        if (other && other != s && other->kind != SERVICE_HELD && b->subset < other->subset_count &&
            (gets_requests(r, b) || p->is_rerouted))
            add_subset(p, other, b->subset, 0, BY_HOST);
    }
}

/* Suppose that a route of `tools` has moved its calls from `tools-v1` to `tools-v2`. A record names
 * only the service of its instance, so its caller may or may not use that route. */
static void
add_other_services(struct present *p, const struct service *s)
{
    const struct virtual_host *v = snapshot_find_service(p->root, s, s->ns).vhost;
    const struct route_rule *r;

    if (!p->has_forks)
        read_forks(p);
    for (size_t i = 0; v && (r = rollouts_rule_at(v, i)); i++)
        add_backends(p, r, s);
    for (size_t i = 0; i < p->forks.count; i++) {
        r = p->forks.items[i];
        if (GS_ANY(k, r->backend_count, r->backends[k].service == s->id))
            add_backends(p, r, s);
    }
}

/* ---- the other Services of a pod ---- */

static void
add_sibling(void *arg, const struct service *s GS_UNUSED, const struct endpoint *e)
{
    struct present *p = arg;

    if (!p->is_exhausted(p->arg))
        add_instance(p, e, 0, BY_ADDRESS);
}

/* ---- all instances that a call may reach ---- */

/* Unhealthy instances count too, because they may be back for the next call. */
static void
read_service(struct present *p, struct gs_slice service)
{
    const struct service *s;
    struct endpoints_key key;
    const uint64_t *rules;

    gs_map_fini(&p->by_labels);
    p->by_labels = (struct gs_map){ 0 };
    p->groups.count = p->all_rules = p->open_rules = 0;
    p->service = service;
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
        if (rules[i] != 0)
            add_subset(p, s, i, rules[i], NULL);
    }
    if (p->is_rerouted && s->subset_count > 0)
        add_subset(p, s, 0, 0, BY_CHANGE);
    add_other_services(p, s);
    siblings_each(p->root, s, add_sibling, p);
}

void
present_fini(struct present *p)
{
    gs_free(p->forks.items);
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
        return (struct prediction){ PREDICT_UNKNOWN, .why = g->doubt ?: BY_RULE };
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

        if (g->id == id || (taken && !g->doubt && !(g->rules & (*taken | p->open_rules))))
            continue;
        if (p->is_exhausted(p->arg))
            break;
        is = explain(p, predict_change(p->predictor, &moved), g,
                     taken ? (g->rules & *taken) != 0 : g->rules == p->all_rules);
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
