/* survey.c - asks all nodes, and waits until each has responded or timed out. */
#include "mesh/peers/survey.h"

#include <gossamer/base/alloc.h>

#include "mesh/peers/peer_query.h"
#include "mesh/peers/peers.h"
#include "mesh/peers/roster.h"

struct asked {
    struct peer_query call;
    struct survey *survey;
    char *name;
    struct gs_id id;
    bool is_limited;
};

struct survey {
    struct peers *peers;
    struct survey_options o;
    struct asked *nodes;
    size_t count, open;
    struct gs_defer report;
};

static void
on_report(struct gs_defer *d)
{
    struct survey *s = GS_CONTAINER(d, struct survey, report);

    s->o.done(s->o.arg);
}

static void
on_response(struct peer_query *c)
{
    struct survey *s = GS_CONTAINER(c, struct asked, call)->survey;

    GS_ASSERT(s->open > 0);
    if (--s->open == 0)
        gs_loop_defer(s->peers->loop, &s->report);
}

static bool
can_be_asked(const struct peers *peers, const struct roster_node *r, struct gs_addr *mesh)
{
    return peers->calls && r->inbound.len > 0 && gs_addr_parse(mesh, r->inbound, NULL) == GS_E_OK;
}

static void
ask(struct survey *s, const struct roster_node *r, const struct gs_addr *mesh)
{
    struct asked *a = &s->nodes[s->count++];

    a->survey = s;
    a->id = r->id;
    a->is_limited = terms_are_limited(&r->terms);
    a->name = gs_slice_dup(r->name);
    a->call.done = on_response;
    s->open++;
    peer_query_ask(s->peers->calls, &a->call, &r->id, mesh, gs_slice_str(s->o.path), s->o.wait_ms);
}

static bool
is_full(const struct roster_node *r)
{
    return !terms_are_limited(&r->terms);
}

static bool
is_limited(const struct roster_node *r)
{
    return terms_are_limited(&r->terms);
}

static void
ask_all(struct survey *s, bool (*is_meant)(const struct roster_node *r))
{
    const struct roster_node *r;
    struct gs_addr mesh;

    for (size_t at = 0; roster_next(s->peers->members, &at, &r) && s->count < s->o.nodes_max;) {
        if (is_meant(r) && gossip_is_live(r->state) && can_be_asked(s->peers, r, &mesh))
            ask(s, r, &mesh);
    }
}

struct survey *
survey_start(struct peers *peers, const struct survey_options *o)
{
    struct survey *s = gs_zalloc(sizeof(*s));

    s->peers = peers;
    s->o = *o;
    s->o.nodes_max = o->nodes_max > 0 ? o->nodes_max : SURVEY_NODES_MAX;
    gs_defer_init(&s->report, on_report);
    s->nodes = gs_calloc(s->o.nodes_max, sizeof(*s->nodes));
    if (o->asks != SURVEY_NOBODY)
        ask_all(s, is_full);
    if (o->asks == SURVEY_ALL)
        ask_all(s, is_limited);
    if (s->count == 0)
        gs_loop_defer(peers->loop, &s->report);
    return s;
}

void
survey_free(struct survey *s)
{
    if (!s)
        return;
    for (size_t i = 0; i < s->count; i++) {
        peer_query_fini(&s->nodes[i].call);
        gs_free(s->nodes[i].name);
    }
    gs_defer_cancel(&s->report);
    gs_free(s->nodes);
    gs_free(s);
}

bool
survey_next(const struct survey *s, size_t *at, struct survey_answer *out)
{
    const struct asked *a;

    if (*at >= s->count)
        return false;
    a = &s->nodes[(*at)++];
    *out = (struct survey_answer){ .node = gs_slice_str(a->name),
                                   .id = a->id,
                                   .is_limited = a->is_limited,
                                   .status = a->call.status,
                                   .body = a->call.status == 200 ? gs_buf_slice(&a->call.body)
                                                                 : GS_SLICE_NONE,
                                   .why = a->call.why };
    return true;
}
