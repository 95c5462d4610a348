/* views.c - serves the lists that are made from the overview.
 *
 *     GET /api/v1/services, endpoints, unhealthy, load [?service=&namespace=&mesh=false]
 *     GET /api/v1/problems[?since=&until=]     by default, of the last minute
 *     GET /api/v1/report?parts=N&...           this node's report, for the node that gathers */
#include <math.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>

#include "mesh/node/api/gather.h"
#include "mesh/node/api/overview/overview.h"
#include "mesh/node/api/params.h"
#include "mesh/node/node.h"

struct view { /* in the arena of its request */
    const char *list;
    void (*endpoint)(void *view, const struct overview_endpoint *e);
    void (*service)(void *view, const struct overview_service *s);
    bool is_for_viewer;
    struct json_out *j;
};

static void
copy_members(const struct tree *row, struct json_out *j)
{
    for (size_t i = 0; row->kind == TREE_MAP && i < row->count; i++) {
        json_key(j, row->pairs[i].key.ptr);
        json_tree(j, row->pairs[i].value);
    }
}

static void
write_service(void *view, const struct overview_service *s)
{
    struct json_out *j = ((struct view *)view)->j;

    json_obj(j);
    if (s->listed)
        model_write_service(s->listed, j);
    else
        copy_members(s->row, j);
    json_ku64(j, "endpoints", s->endpoints.all);
    json_ku64(j, "healthy", s->endpoints.healthy);
    json_ku64(j, "ejected", s->endpoints.ejected);
    json_kstr_optional(j, "only_on", s->only_on);
    json_obj_end(j);
}

static const char *
why_of(const struct overview_endpoint *e)
{
    for (const struct sighting *s = e->state->sightings; s; s = s->next) {
        if (s->connect_failure)
            return s->connect_failure;
    }
    if (e->tier != TIER_UNHEALTHY && e->tier != TIER_PENDING)
        return NULL;
    if (e->is_external)
        return "its EndpointSlice lists it as not ready";
    return e->state->why ?: e->tier == TIER_UNHEALTHY ? "its node has reported no reason" : NULL;
}

static const char *
state_on(const struct sighting *s)
{
    if (s->is_key_withheld)
        return "key withheld";
    if (s->is_key_refused)
        return "key refused";
    return s->is_ejected ? "ejected" : s->is_unreachable ? "unreachable" : "healthy";
}

static void
write_sightings(const struct view *v, const struct overview_endpoint *e)
{
    struct json_out *j = v->j;

    for (int is_ejected = 1; is_ejected >= 0; is_ejected--) {
        json_karr(j, is_ejected ? "ejected_by" : "unreachable_by");
        for (const struct sighting *s = e->state->sightings; s; s = s->next) {
            if (is_ejected ? s->is_ejected : s->is_unreachable)
                json_str(j, s->node);
        }
        json_arr_end(j);
    }
    if (!e->is_target)
        return;
    json_karr(j, "nodes");
    for (const struct sighting *s = e->state->sightings; s; s = s->next) {
        json_obj(j);
        json_kstr(j, "node", s->node);
        json_kstr(j, "state", state_on(s));
        /* With a fingerprint, a viewer could test guesses of a weak key. */
        json_kstr_optional(j, "key", v->is_for_viewer ? NULL : s->key);
        json_kstr_optional(j, "why", s->connect_failure ?: s->symptom);
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void
write_load(const struct endpoint_reports *s, struct json_out *j)
{
    json_kdouble(j, "in_flight", s->has_load ? s->in_flight : NAN);
    json_kdouble(j, "waiting", s->has_load ? s->waiting : NAN);
    json_kdouble(j, "cached_share", s->has_load ? s->cached_share : NAN);
}

/* "ejected_until" may be in the past, because an ejection ends only with a successful request. */
static void
write_endpoint(void *view, const struct overview_endpoint *e)
{
    const struct endpoint_reports *s = e->state;
    struct json_out *j = ((struct view *)view)->j;

    json_obj(j);
    if (e->listed)
        model_write_endpoint(e->listed, j);
    else
        copy_members(e->row, j);
    json_kstr(j, "state", overview_state_text(e));
    json_kstr_optional(j, "why", why_of(e));
    json_ku64(j, "callers", s->callers);
    write_sightings(view, e);
    json_kdouble(j, "ejected_until", s->ejected_by > 0 ? s->ejected_until : NAN);
    json_kdouble(j, "active", s->active);
    if (s->cooling_s > 0)
        json_kdouble(j, "cooling_s", s->cooling_s);
    json_kdouble(j, "ewma_ms", s->timed > 0 ? round(1000 * s->ewma_ms / s->timed) / 1000 : 0);
    json_kdouble(j, "failing_share", s->failing_share);
    json_kdouble(j, "late_share", s->late_share);
    if (e->has_load)
        write_load(s, j);
    json_obj_end(j);
}

static void
open_instance(const struct overview_endpoint *e, struct json_out *j)
{
    json_obj(j);
    json_kslice(j, "service", e->service->name);
    json_kslice(j, "namespace", e->service->ns);
    json_kstr(j, "address", e->address);
    json_kslice(j, "node", e->node);
}

static void
write_if_unhealthy(void *view, const struct overview_endpoint *e)
{
    struct json_out *j = ((struct view *)view)->j;

    if (!e->state->why)
        return;
    open_instance(e, j);
    json_kstr(j, "why", e->state->why);
    json_obj_end(j);
}

static void
write_if_loaded(void *view, const struct overview_endpoint *e)
{
    struct json_out *j = ((struct view *)view)->j;

    if (!e->state->has_load)
        return;
    open_instance(e, j);
    write_load(e->state, j);
    json_obj_end(j);
}

static void
write_list(void *view, struct overview *o, struct json_out *j)
{
    struct view *v = view;

    v->j = j;
    json_karr(j, v->list);
    overview_each(o, v->endpoint, v->service, v);
    json_arr_end(j);
    if (v->service)
        model_write_without_effect(o->node->model, o->question.ns, o->question.service, j);
}

static struct report_question
question_of(const struct admin_request *r, unsigned parts)
{
    struct report_question q = { parts, GS_SLICE(""), GS_SLICE(""), { 0, UINT64_MAX } };

    (void)admin_query(r, "namespace", &q.ns);
    (void)admin_query(r, "service", &q.service);
    return q;
}

static void
serve(struct node *n, struct admin_call *c, const struct admin_request *r, struct view view)
{
    struct report_question q = question_of(r, REPORT_ENDPOINTS);
    struct view *v = gs_arena_alloc(r->arena, sizeof(*v));
    bool is_mesh = true;

    *v = view;
    v->is_for_viewer = r->is_viewer;
    if (params_switch(c, r, "mesh", &is_mesh))
        overview_gather(n, c, &q, !is_mesh, write_list, v);
}

void
api_services(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    serve(n, c, r, (struct view){ "services", .service = write_service });
}

void
api_endpoints(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    serve(n, c, r, (struct view){ "endpoints", write_endpoint });
}

void
api_unhealthy(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    serve(n, c, r, (struct view){ "unhealthy", write_if_unhealthy });
}

void
api_load(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    serve(n, c, r, (struct view){ "load", write_if_loaded });
}

static void
write_problems(void *arg GS_UNUSED, struct overview *o, struct json_out *j)
{
    json_karr(j, "problems");
    GS_VEC_EACH_POINTER(const struct problem, p, &o->problems)
        problem_write(p, j);
    json_arr_end(j);
}

/* The state of endpoints is known only for the present. */
void
api_problems(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    uint64_t now_ms = gs_clock_wall_ms(), step_s = 0;
    struct report_question q = { REPORT_CALLS, GS_SLICE(""), GS_SLICE(""), { 0, UINT64_MAX } };
    bool is_present;

    if (!params_period(c, r, &q.period))
        return;
    is_present = q.period.until_ms >= now_ms;
    if (is_present && q.period.since_ms == 0)
        q.period = period_recent(now_ms, 60);
    else
        q.period = period_widen(q.period, now_ms, &step_s);
    if (is_present) {
        q.period.until_ms = UINT64_MAX;
        q.parts |= REPORT_ENDPOINTS;
    }
    overview_gather(n, c, &q, false, write_problems, NULL);
}

static void
write_report(struct node *n, void *question, struct json_out *j)
{
    report_write(n, question, j);
}

void
api_report(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct report_question q = question_of(r, REPORT_ENDPOINTS);
    struct gs_slice text;
    uint64_t parts;

    if (admin_query(r, "parts", &text) && gs_slice_to_u64(text, &parts))
        q.parts = (unsigned)parts;
    if (params_period(c, r, &q.period))
        gather_reply(n, c, &(struct gather){ "report", .local = write_report, .arg = &q });
}
