/* overview.c - merges the reports of all nodes. The services and instances come from this node's
 * model, which gossip keeps the same everywhere. The targets of providers come from the reports,
 * because each node has its own. A limited node adds no service and no endpoint, and can blame
 * only its own callers. */
#include "mesh/node/api/overview/overview.h"

#include <inttypes.h>
#include <math.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>
#include <gossamer/limits/http.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/node/api/gather.h"
#include "mesh/model/config/config.h"
#include "mesh/model/config/json.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/survey.h"

#define REMARKS_MAX 4096
#define COUNT_MAX 1e15 /* bounds what a node can claim, so that sums stay finite */

struct reported { /* a target or a holder, or with a position of UINT_MAX their service */
    struct gs_slice ns, name;
    uint16_t port;
    unsigned position; /* 0 for a holder */
    enum endpoint_tier tier;
    const struct tree *row;
    const char *node; /* that has sent the row */
    struct merged *merged;
    bool is_shared;
    GS_VEC(const char *) nodes; /* of a service: those that have its targets */
};

struct merged {
    struct endpoint_reports state;
    struct reported *reported;
    /* Any node could claim to run the endpoint, so each claim is kept until the owner is known. */
    struct claim {
        const char *node;
        struct endpoint_reports facts;
        struct claim *next;
    } * claims;
};

struct merging {
    struct gs_arena arena;
    struct gs_map endpoints, provided;
    GS_VEC(struct reported *) reported;
    overview_cb done;
    void *arg;
    /* The node whose report is being read. */
    const char *from;
    bool is_far;
    size_t sources; /* the full nodes of this site that have reported */
};

/* ---- merging ---- */

static const char *
copy_text(struct merging *m, const struct tree *item, const char *key)
{
    const char *text = tree_text(item, key);

    return text ? gs_arena_strdup(&m->arena, gs_slice_printable(gs_slice_str(text))) : NULL;
}

static double
count_of(const struct tree *item, const char *key)
{
    return fmin(fmax(tree_number(item, key), 0), COUNT_MAX);
}

static void
add_sighting(struct merging *m, struct endpoint_reports *s, const struct tree *item, bool is_target)
{
    struct sighting new = { m->from,
                            copy_text(m, item, "key"),
                            copy_text(m, item, "symptom"),
                            copy_text(m, item, "connect_failure"),
                            tree_text(item, "ejected_until") != NULL,
                            tree_is(item, "is_unreachable", "true"),
                            tree_is(item, "key_refused", "true"),
                            tree_is(item, "key_withheld", "true") };
    struct sighting **at = &s->sightings;

    if (!is_target && !new.is_ejected && !new.is_unreachable && !new.symptom)
        return;
    while (*at && strcmp((*at)->node, new.node) < 0)
        at = &(*at)->next;
    if (*at && (*at)->node == new.node) /* the same report has it twice */
        return;
    new.next = *at;
    *at = memcpy(gs_arena_alloc(&m->arena, sizeof(new)), &new, sizeof(new));
    s->ejected_by += new.is_ejected;
    s->unreachable_by += new.is_unreachable;
}

static void
add_claim(struct merging *m, struct merged *e, const struct tree *item)
{
    struct claim *c;

    if (!tree_text(item, "why") && !tree_text(item, "in_flight"))
        return;
    c = gs_arena_alloc(&m->arena, sizeof(*c));
    *c = (struct claim){ m->from,
                         { .why = copy_text(m, item, "why"),
                           .is_pod = tree_is(item, "is_pod", "true"),
                           .has_load = tree_text(item, "in_flight") != NULL,
                           .in_flight = count_of(item, "in_flight"),
                           .waiting = count_of(item, "waiting"),
                           .cached_share = tree_text(item, "cached_share")
                                               ? fmin(count_of(item, "cached_share"), 1)
                                               : NAN },
                         e->claims };
    e->claims = c;
}

/* Keeps the row of the first node by name, so that it does not depend on which answers first. */
static struct reported *
keep_row(struct merging *m, struct reported *r, const struct tree *item, unsigned position)
{
    GS_BUF_LOCAL(text, SURVEY_ITEM_BYTES);
    const struct tree *row;

    if (r && strcmp(r->node, m->from) <= 0)
        return r;
    json_tree(&(struct json_out){ &text }, tree_find(item, "row"));
    if (!(row = tree_from_json(gs_buf_slice(&text), &m->arena)))
        return r;
    if (!r)
        r = *GS_VEC_PUSH(&m->reported) = gs_arena_zalloc(&m->arena, sizeof(*r));
    r->ns = gs_slice_str(tree_text_or(row, "namespace", ""));
    r->name = gs_slice_str(tree_text_or(row, "service", ""));
    r->port = (uint16_t)fmin(count_of(row, "port"), UINT16_MAX);
    r->position = position;
    r->tier = (enum endpoint_tier)fmin(count_of(item, "tier"), TIER_PENDING);
    r->row = row;
    r->node = m->from;
    return r;
}

static void
add_endpoint(struct merging *m, const struct tree *item, bool is_limited)
{
    struct gs_slice id = gs_slice_str(tree_text(item, "endpoint"));
    struct merged *e = gs_map_find(&m->endpoints, id);
    unsigned position = (unsigned)fmin(count_of(item, "position"), UINT16_MAX);
    struct endpoint_reports *s;

    if (tree_find(item, "row") && m->is_far)
        return;
    if (!e) {
        e = gs_arena_zalloc(&m->arena, sizeof(*e));
        (void)gs_map_put(&m->endpoints, gs_arena_copy(&m->arena, id), e);
    }
    if (tree_find(item, "row") && !is_limited &&
        (e->reported = keep_row(m, e->reported, item, position)))
        e->reported->merged = e;
    s = &e->state;
    s->callers += tree_is(item, "is_caller", "true");
    s->active += count_of(item, "active");
    s->ewma_ms += count_of(item, "ewma_ms");
    s->timed += count_of(item, "ewma_ms") > 0;
    s->failing_share = fmax(s->failing_share, fmin(count_of(item, "failing_share"), 1));
    s->late_share = fmax(s->late_share, fmin(count_of(item, "late_share"), 1));
    s->cooling_s = fmax(s->cooling_s, count_of(item, "cooling_s"));
    s->ejected_until = fmax(s->ejected_until, count_of(item, "ejected_until"));
    add_sighting(m, s, item, position > 0);
    add_claim(m, e, item);
}

static void
add_provided(struct merging *m, const struct tree *item)
{
    const struct tree *row = tree_find(item, "row");
    struct gs_slice key =
        GS_ARENA_SLICE(&m->arena, "%s/%s:%s", tree_text_or(row, "namespace", ""),
                       tree_text_or(row, "service", ""), tree_text_or(row, "port", ""));
    struct reported *r = row ? keep_row(m, gs_map_find(&m->provided, key), item, UINT_MAX) : NULL;

    if (!r)
        return;
    (void)gs_map_put(&m->provided, key, r);
    r->is_shared |= tree_is(item, "is_shared", "true");
    *GS_VEC_PUSH(&r->nodes) = m->from;
}

static void
add_calls(struct overview *o, const struct tree *item, const struct survey_answer *limited)
{
    const struct terms *terms = limited ? identity_terms(o->node->identity, &limited->id) : NULL;
    const char *caller = tree_text_or(item, "caller", "");
    GS_ARENA_LOCAL(arena, 512);
#define X(member) .member = count_of(item, #member),
    const struct problem_calls calls = { PROBLEM_CALLS(X) };
#undef X

    if (limited && !(terms && terms_allow_caller(terms, &limited->id, gs_slice_str(caller))))
        caller = "";
    problems_add_calls(
        &o->problems, caller,
        gs_arena_strdup(&arena, gs_slice_printable(gs_slice_str(tree_text(item, "called")))),
        &calls);
}

static struct overview_remark
remark_of(struct overview *o, const struct tree *item, const char *subject, const char *text)
{
    struct merging *m = o->merging;

    return (struct overview_remark){ m->from, copy_text(m, item, subject),
                                     copy_text(m, item, text) ?: "",
                                     tree_is(item, "result", "error"),
                                     m->sources == 1 && !m->is_far &&
                                         strcmp(m->from, o->node->config->node) == 0 };
}

static void
add_item(struct overview *o, const struct tree *item, const struct survey_answer *limited)
{
    struct merging *m = o->merging;
    const char *from = tree_text_or(item, "at", "?");

    if (!m->from || strcmp(m->from, from) != 0 || (tree_text(item, "site") && !limited)) {
        m->from = gs_arena_strdup(&m->arena, gs_slice_str(from));
        m->is_far = !tree_is(item, "site", o->node->config->site ?: "");
        m->sources += !m->is_far && !limited;
    }
    if (tree_text(item, "endpoint"))
        add_endpoint(m, item, limited);
    else if (m->is_far) /* another site has services of its own */
        return;
    else if (tree_text(item, "provided") && !limited)
        add_provided(m, item);
    else if (tree_text(item, "called"))
        add_calls(o, item, limited);
    else if (tree_text(item, "name"))
        problems_add_note(&o->problems, item);
    else if (tree_text(item, "failing") && o->failures.count < REMARKS_MAX)
        *GS_VEC_PUSH(&o->failures) = remark_of(o, item, "failing", "text");
    else if (tree_text(item, "finding") && o->findings.count < REMARKS_MAX)
        *GS_VEC_PUSH(&o->findings) = remark_of(o, item, "finding", "message");
}

static void
merge(void *overview, const struct tree *item)
{
    add_item(overview, item, NULL);
}

/* A limited node could claim anything about any service, so its notes carry its name. */
static void
merge_limited(void *overview, struct tree *item, const struct survey_answer *from,
              size_t *cost GS_UNUSED)
{
    GS_ARENA_LOCAL(arena, 1024);

    if (tree_text_or(item, "trouble", "")[0])
        tree_find(item, "trouble")->text =
            GS_ARENA_SLICE(&arena, "node %.*s reports: %.512s", GS_SLICE_FMT(from->node),
                           tree_text(item, "trouble"));
    if (tree_text(item, "slow"))
        tree_find(item, "slow")->text = GS_ARENA_SLICE(&arena, "%.80s", tree_text(item, "slow"));
    add_item(overview, item, from);
}

/* ---- walking through the services ---- */

struct walk {
    const struct overview *o;
    void (*endpoint)(void *arg, const struct overview_endpoint *e);
    void (*service)(void *arg, const struct overview_service *s);
    void *arg;
    struct reported *const *next, *const *end;
    struct overview_service current;
    struct listed_service listed;
    struct problem_endpoints holders;
    bool is_open;
};

const char *
overview_state_text(const struct overview_endpoint *e)
{
    if (e->tier == TIER_HEALTHY && e->state->ejected_by > 0)
        return "ejected";
    if (e->tier == TIER_HEALTHY && e->state->unreachable_by > 0)
        return "unreachable";
    return endpoint_tier_text(e->tier);
}

static void
visit(struct walk *w, struct overview_endpoint e, const struct merged *merged)
{
    struct endpoint_reports state = merged ? merged->state : (struct endpoint_reports){ 0 };
    struct problem_endpoints *counts = e.is_holder ? &w->holders : &w->current.endpoints;
    bool is_avoided = e.tier == TIER_HEALTHY && state.ejected_by + state.unreachable_by > 0;

    for (const struct claim *c = merged ? merged->claims : NULL; c; c = c->next) {
        if (!gs_slice_eq(e.node, gs_slice_str(c->node)))
            continue;
        state.why = c->facts.why;
        state.is_pod = c->facts.is_pod;
        state.has_load = c->facts.has_load;
        state.in_flight = c->facts.in_flight;
        state.waiting = c->facts.waiting;
        state.cached_share = c->facts.cached_share;
    }
    counts->all++;
    counts->healthy += e.tier == TIER_HEALTHY && !is_avoided;
    counts->ejected += is_avoided && state.ejected_by > 0;
    /* No pod is ready while it starts or ends, and that is no fault. */
    counts->down +=
        is_avoided || e.tier == TIER_LOST || (e.tier == TIER_UNHEALTHY && !state.is_pod);
    e.service = &w->current;
    e.state = &state;
    if (w->endpoint)
        w->endpoint(w->arg, &e);
}

static int
order_of(const struct reported *r, struct gs_slice ns, struct gs_slice name, uint16_t port)
{
    return gs_slice_cmp(r->ns, ns) ?: gs_slice_cmp(r->name, name) ?: GS_CMP(r->port, port);
}

static bool
next_is_current(const struct walk *w)
{
    return w->next < w->end &&
           order_of(*w->next, w->current.ns, w->current.name, w->current.port) == 0;
}

/* Visits the reported endpoints of the current service, and then the service itself. A service with
 * targets counts those, and not the holders through which they are reached. */
static void
close_service(struct walk *w)
{
    struct check_names nodes = { .count = 0 };
    bool has_instances = w->current.endpoints.all > 0;

    if (!w->is_open)
        return;
    for (; next_is_current(w); w->next++) {
        const struct reported *r = *w->next;

        if (r->merged) {
            visit(w,
                  (struct overview_endpoint){
                      .address = tree_text_or(r->row, "name", tree_text_or(r->row, "address", "?")),
                      .node = gs_slice_str(tree_text_or(r->row, "node", "?")),
                      .tier = r->tier,
                      .is_external = r->position > 0,
                      .is_target = r->position > 0,
                      .is_holder = r->position == 0,
                      .row = r->row },
                  r->merged);
            continue;
        }
        w->current.row = r->row;
        w->current.is_shared = r->is_shared;
        for (size_t i = 0; i < r->nodes.count; i++)
            check_names_add(&nodes, "%s", r->nodes.items[i]);
    }
    if (w->current.endpoints.all == 0)
        w->current.endpoints = w->holders;
    if (nodes.count > 0 && nodes.count < w->o->merging->sources && !w->current.is_shared &&
        !has_instances)
        w->current.only_on = check_names_text(&nodes);
    if (w->service && (w->current.listed || w->current.row))
        w->service(w->arg, &w->current);
    w->is_open = false;
}

static void
open_service(struct walk *w, struct overview_service s)
{
    w->current = s;
    w->holders = (struct problem_endpoints){ 0 };
    w->is_open = true;
    /* The service's own item comes first, so that its endpoints know whether it is shared. */
    w->current.is_shared = next_is_current(w) && (*w->next)->is_shared;
}

/* Visits the services before `s` that only other nodes know, or all that are left if s is NULL. A
 * shared one is skipped, because this node cannot call it until gossip has brought its holders. */
static void
visit_unknown(struct walk *w, const struct listed_service *s)
{
    close_service(w);
    while (w->next < w->end && (!s || order_of(*w->next, s->ns, s->name, s->port) < 0)) {
        const struct reported *r = *w->next;

        open_service(w, (struct overview_service){ r->ns, r->name, r->port });
        if (r->merged || r->is_shared) {
            while (next_is_current(w))
                w->next++;
            w->is_open = false;
        }
        close_service(w);
    }
}

static void
on_service(void *walk, const struct listed_service *s)
{
    struct walk *w = walk;

    visit_unknown(w, s);
    w->listed = *s;
    open_service(w, (struct overview_service){ s->ns, s->name, s->port, .listed = &w->listed });
}

static void
on_endpoint(void *walk, const struct listed_endpoint *e)
{
    struct walk *w = walk;
    const struct merged *merged;
    char id[17], address[GS_ADDR_TEXT];

    (void)snprintf(id, sizeof(id), "%016" PRIx64, e->id);
    merged = gs_map_find(&w->o->merging->endpoints, gs_slice_str(id));
    if (!merged || !merged->reported)
        visit(w,
              (struct overview_endpoint){ .address = model_endpoint_address(e, address),
                                          .node = e->node,
                                          .tier = e->tier,
                                          .is_external = e->is_external,
                                          .is_target = e->is_target,
                                          .is_holder = e->is_holder,
                                          .has_load = e->has_load,
                                          .listed = e },
              merged);
}

void
overview_each(const struct overview *o,
              void (*endpoint)(void *arg, const struct overview_endpoint *e),
              void (*service)(void *arg, const struct overview_service *s), void *arg)
{
    struct walk w = { o, endpoint, service, arg, o->merging->reported.items };

    w.end = w.next ? w.next + o->merging->reported.count : NULL;
    model_list(o->node->model, &(struct model_listing){ o->question.ns, o->question.service,
                                                        on_service, on_endpoint, &w });
    visit_unknown(&w, NULL);
}

/* ---- gathering ---- */

static int
compare_reported(const void *x, const void *y)
{
    const struct reported *a = *(struct reported *const *)x, *b = *(struct reported *const *)y;
    int order = order_of(a, b->ns, b->name, b->port) ?: GS_CMP(a->position + 1, b->position + 1);

    for (const char *const *key = (const char *[]){ "node", "address", NULL }; *key; key++)
        order = order ?: strcmp(tree_text_or(a->row, *key, ""), tree_text_or(b->row, *key, ""));
    return order;
}

static int
compare_texts(const void *x, const void *y)
{
    return strcmp(*(const char *const *)x, *(const char *const *)y);
}

static void
note_endpoints(void *overview, const struct overview_service *s)
{
    struct overview *o = overview;
    GS_ARENA_LOCAL(arena, 512);

    problems_add_endpoints(
        &o->problems,
        gs_arena_printf(&arena, "%.*s/%.*s", GS_SLICE_FMT(s->ns), GS_SLICE_FMT(s->name)),
        s->endpoints);
}

static void
finish(void *overview, struct json_out *j)
{
    struct overview *o = overview;
    struct merging *m = o->merging;

    GS_VEC_SORT(&m->reported, compare_reported);
    GS_VEC_EACH_POINTER(struct reported, r, &m->reported)
        GS_VEC_SORT(&r->nodes, compare_texts);
    if ((o->question.parts & REPORT_CALLS) && (o->question.parts & REPORT_ENDPOINTS))
        overview_each(o, NULL, note_endpoints, o);
    problems_order(&o->problems);
    m->done(m->arg, o, j);
    if (j)
        overview_free(o);
}

static void
write_own(struct node *n, void *overview, struct json_out *j)
{
    report_write(n, &((struct overview *)overview)->question, j);
}

static bool
is_nobody(const struct node *n GS_UNUSED, const struct roster_node *r GS_UNUSED)
{
    return false;
}

/* Only a name can match, so any other filter need not be sent exactly. */
static const char *
filter_text(struct gs_arena *a, struct gs_slice name)
{
    char *text = gs_arena_bytes(a, 257);

    (void)snprintf(text, 257, "%.*s", GS_SLICE_FMT(name));

    for (char *at = text; *at; at++)
        *at = strchr("abcdefghijklmnopqrstuvwxyz0123456789-_.*", *at) ? *at : '~';
    return text;
}

void
overview_gather(struct node *n, struct admin_call *call, const struct report_question *q,
                bool is_local, overview_cb done, void *arg)
{
    struct overview *o = gs_zalloc(sizeof(*o));
    struct merging *m = gs_zalloc(sizeof(*m));
    uint64_t seed = gs_rng_next(&n->loop->rng);
    bool is_past = q->period.until_ms != UINT64_MAX;
    const char *path;

    *m =
        (struct merging){ .endpoints.seed = seed, .provided.seed = seed, .done = done, .arg = arg };
    gs_arena_init(&m->arena, NULL, 0, 4096);
    *o = (struct overview){ n, *q, .merging = m };
    o->question.ns = gs_arena_copy(&m->arena, q->ns);
    o->question.service = gs_arena_copy(&m->arena, q->service);
    problems_init(&o->problems, seed);
    path = gs_arena_printf(&m->arena, "/api/v1/report?parts=%u&namespace=%s&service=%s", q->parts,
                           filter_text(&m->arena, q->ns), filter_text(&m->arena, q->service));
    if (q->period.since_ms > 0)
        path = gs_arena_printf(&m->arena, "%s&since=%" PRIu64, path, q->period.since_ms / 1000);
    if (q->period.since_ms > 0 && is_past)
        path = gs_arena_printf(&m->arena, "%s&until=%" PRIu64, path, q->period.until_ms / 1000);
    gather_start(n, call,
                 &(struct gather){ "report", path, write_own, merge, finish, o, merge_limited,
                                   .node_key = "at", .is_asked = is_local ? is_nobody : NULL });
}

void
overview_free(struct overview *o)
{
    if (!o)
        return;
    GS_VEC_EACH_POINTER(struct reported, r, &o->merging->reported)
        gs_free(r->nodes.items);
    gs_free(o->merging->reported.items);
    gs_map_fini(&o->merging->endpoints);
    gs_map_fini(&o->merging->provided);
    gs_arena_fini(&o->merging->arena);
    gs_free(o->merging);
    gs_free(o->failures.items);
    gs_free(o->findings.items);
    problems_fini(&o->problems);
    gs_free(o);
}
