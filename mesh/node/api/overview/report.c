/* report.c - writes this node's report. An endpoint that the node has not called lately, and does
 * not run, is left out, so a report does not grow with the mesh. */
#include "mesh/node/api/overview/report.h"

#include <inttypes.h>
#include <math.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/judgement.h>
#include <gossamer/proxy.h>

#include "mesh/node/api/check/check_parts.h"
#include "mesh/node/api/overview/problems.h"
#include "mesh/model/config/config.h"
#include "mesh/model/config/json.h"
#include "mesh/node/history/recorder.h"
#include "mesh/node/instances/services.h"
#include "mesh/node/node.h"
#include "mesh/node/overload.h"

/* A node is a caller of an endpoint for this long after its last call. An ejection ends only with a
 * success, so that of a node which has stopped calling says nothing about the present. */
#define CALLER_MS 3600000
#define NOTES_BYTES_MAX 16384
#define FINDINGS_BYTES_MAX 65536

/* ---- endpoints ---- */

/* A healthy cache also returns many 404s in a row, so 4xx responses count only without a success
 * for QUIET_MS. */
#define CLIENT_ERRORS_MIN 5
#define CANCELLED_MIN 3
#define QUIET_MS 10000
#define RECENT_MS 60000

/* Writes what is wrong with an endpoint whose calls do not count as failed. */
static void
write_symptom(const struct node *n, const struct endpoint *e, struct json_out *j)
{
    enum reason hidden = trackers_evidence(n->trackers, e->tracker)->hidden_failure;
    struct proxy_outcomes o = proxy_outcomes(n->proxy, e->tracker);
    uint64_t now_ms = n->loop->now_ms;
    char text[96] = "";

    if (hidden != REASON_NONE)
        (void)snprintf(text, sizeof(text), "%s", reason_info(hidden)->text);
    else if (o.last_ms + RECENT_MS < now_ms)
        return;
    else if (o.cancelled >= CANCELLED_MIN && o.last_status == 0)
        (void)snprintf(text, sizeof(text), "callers gave up the last %u requests", o.cancelled);
    else if (o.client_errors >= CLIENT_ERRORS_MIN && o.last_status > 0 &&
             (o.good_ms == 0 || o.good_ms + QUIET_MS < now_ms))
        (void)snprintf(text, sizeof(text), "the last %u responses were 4xx, such as %u",
                       o.client_errors, o.last_status);
    json_kstr_optional(j, "symptom", text[0] ? text : NULL);
    if (reason_is_of_account(hidden))
        json_kbool(j, "key_refused", true);
}

static void
write_calls_to(const struct node *n, const struct endpoint *e, struct json_out *j)
{
    const struct tracker *t = trackers_at(n->trackers, e->tracker);
    const struct tracker_evidence *more = trackers_evidence(n->trackers, e->tracker);
    const char *failure = endpoint_connect_failure(n->trackers, e->tracker);
    uint64_t now_ms = n->loop->now_ms, ejection = t->ejection, cool_ms = more->cooling_until_ms;
    struct judgement_shares shares = judgement_shares(snapshot_current(n->hub), e, now_ms);
    double left_ms = (double)ejection_until_ms(ejection) - (double)now_ms;

    json_kbool(j, "is_caller", true);
    json_ku64(j, "active", (uint64_t)GS_MAX((int64_t)t->active - t->inbound, (int64_t)0));
    json_kdouble(j, "ewma_ms", latency_shown_ms(&more->record.latency));
    /* The shares fade but never reach 0, so they are rounded to whole percents. */
    json_kdouble(j, "failing_share", round(100 * shares.failing) / 100);
    json_kdouble(j, "late_share", round(100 * shares.saturation) / 100);
    if (ejection != 0)
        json_kdouble(j, "ejected_until", ((double)gs_clock_wall_ms() + left_ms) / 1000);
    if (failure || tracker_is_unreachable(t))
        json_kbool(j, "is_unreachable", true);
    if (cool_ms > now_ms)
        json_ku64(j, "cooling_s", (cool_ms - now_ms + 999) / 1000);
    json_kstr_optional(j, "connect_failure", failure);
    write_symptom(n, e, j);
}

static bool
is_called(const struct node *n, const struct endpoint *e)
{
    const struct tracker *t = trackers_at(n->trackers, e->tracker);
    uint64_t last_ms = GS_MAX(trackers_evidence(n->trackers, e->tracker)->asked_ms,
                              ejection_until_ms(t->ejection));

    return (last_ms > 0 && last_ms + CALLER_MS > n->loop->now_ms) || t->active > t->inbound;
}

static void
write_own_instance(const struct node *n, const struct endpoint *e, struct json_out *j)
{
    const struct model_runtime runtime = node_runtime(n);
    struct instance_load load;

    json_kstr_optional(j, "why", endpoint_why(e, &runtime));
    if (node_has_pod_at(n, &e->addr) && e->tier != TIER_HEALTHY)
        json_kbool(j, "is_pod", true);
    if (!serving_is_declared(&e->serving))
        return;
    load = proxy_instance_load(n->proxy, &e->addr);
    json_ku64(j, "in_flight", load.in_flight);
    json_ku64(j, "waiting", load.waiting);
    if (load.cached_share >= 0)
        json_kdouble(j, "cached_share", load.cached_share);
}

/* The fingerprint shows which nodes have the same headers. It is too short to identify a key. */
static void
write_key(const struct origin *o, struct json_out *j)
{
    char text[7];

    (void)snprintf(text, sizeof(text), "%06" PRIx64, origin_key_hash(o) & 0xffffff);
    json_kstr_optional(j, "key", o->header_count > 0 ? text : NULL);
    if (o->lacks_key)
        json_kbool(j, "key_withheld", true);
}

struct compiled {
    const struct service *service;
    const struct endpoint *endpoint;
};

struct listing {
    const struct node *node;
    struct json_out *j;
    struct gs_map *compiled; /* by id, the endpoints of the snapshot that are not written yet */
    unsigned targets;        /* of the current service so far */
};

static void
begin_service(void *listing, const struct listed_service *s GS_UNUSED)
{
    ((struct listing *)listing)->targets = 0;
}

static void
write_provided(const struct listed_service *s, bool is_shared, struct json_out *j)
{
    json_obj(j);
    json_kbool(j, "provided", true);
    json_kbool(j, "is_shared", is_shared);
    json_kobj(j, "row");
    model_write_service(s, j);
    json_obj_end(j);
    json_obj_end(j);
}

static void
write_endpoint(void *listing, const struct listed_endpoint *row)
{
    struct listing *l = listing;
    /* It is removed, because a ServiceEntry may list it again. */
    const struct compiled *found = gs_map_remove(l->compiled, gs_slice(&row->id, sizeof(row->id)));
    const struct endpoint *e = found ? found->endpoint : NULL;
    struct json_out *j = l->j;
    char id[17];

    if (!e)
        return;
    if (row->is_target && l->targets++ == 0)
        write_provided(row->service, found->service->is_shared, j);
    (void)snprintf(id, sizeof(id), "%016" PRIx64, row->id);
    json_obj(j);
    json_kstr(j, "endpoint", id);
    if (row->is_target || row->is_holder) {
        json_ku64(j, "position", row->is_target ? l->targets : 0);
        json_ku64(j, "tier", row->tier);
        json_kobj(j, "row");
        model_write_endpoint(row, j);
        json_obj_end(j);
    }
    if (row->is_target)
        write_key(e->origin, j);
    if (e->local)
        write_own_instance(l->node, e, j);
    if (is_called(l->node, e))
        write_calls_to(l->node, e, j);
    json_obj_end(j);
}

static void
write_endpoints(const struct node *n, const struct report_question *q, struct json_out *j)
{
    GS_ARENA_LOCAL(arena, 4096);
    GS_MAP_LOCAL(compiled, 0);

    SNAPSHOT_EACH_ENDPOINT(s, e, snapshot_current(n->hub)) {
        struct compiled *c;

        if (!e->local && !(e->origin && e->origin->is_target) && !serving_is_holder(&e->serving) &&
            !is_called(n, e))
            continue;
        c = gs_arena_alloc(&arena, sizeof(*c));
        *c = (struct compiled){ s, e };
        (void)gs_map_put(&compiled, gs_slice(&e->hash, sizeof(e->hash)), c);
    }
    model_list(n->model, &(struct model_listing){ q->ns, q->service, begin_service, write_endpoint,
                                                  &(struct listing){ n, j, &compiled } });
}

/* ---- calls ---- */

struct edge {
    struct gs_slice service, caller;
    struct problem_calls calls;
};

struct edges {
    const struct node *node;
    struct gs_arena *arena;
    struct gs_map *by_name;
    struct tally tally;
    GS_VEC(struct edge *) all;
};

/* Only bad calls need their caller, so the good ones of all callers share an edge. */
static struct problem_calls *
calls_of(struct edges *e, const struct history_key *key, bool has_bad)
{
    const struct gs_slice *texts = key->texts;
    GS_ARENA_LOCAL(scratch, 1024);
    struct gs_slice name =
        GS_ARENA_SLICE(&scratch, "%.*s/%.*s %.*s", GS_SLICE_FMT(texts[HISTORY_NAMESPACE]),
                       GS_SLICE_FMT(texts[HISTORY_SERVICE]),
                       GS_SLICE_FMT(has_bad ? texts[HISTORY_CALLER] : GS_SLICE("")));
    struct edge *edge = gs_map_find(e->by_name, name);

    if (!edge) {
        edge = *GS_VEC_PUSH(&e->all) = gs_arena_zalloc(e->arena, sizeof(*edge));
        edge->caller = name = gs_arena_copy(e->arena, name);
        (void)gs_slice_cut(&edge->caller, ' ', &edge->service);
        (void)gs_map_put(e->by_name, name, edge);
    }
    return &edge->calls;
}

static void
add_entry(void *edges, const struct history_entry *entry)
{
    struct edges *e = edges;
    const struct tally *t = &e->tally;
    double failed, refused, cancelled;
    struct problem_calls *c;

    if (entry->key->direction != STAT_OUTBOUND || !tally_decode(&e->tally, entry->tally) ||
        tally_get(t, TALLY_REQUESTS) + tally_get(t, TALLY_FIRST_ATTEMPTS) == 0)
        return;
    failed = (double)tally_get(t, TALLY_FAILED);
    refused = (double)tally_get(t, TALLY_REFUSED);
    cancelled = (double)tally_get(t, TALLY_CANCELLED);
    if (failed + refused + cancelled > 0 && check_is_deleted(e->node, entry->key))
        return;
    c = calls_of(e, entry->key, failed + refused + cancelled > 0);
    c->ended += (double)tally_get(t, TALLY_REQUESTS) - (double)tally_get(t, TALLY_CHALLENGED);
    c->failed += failed;
    c->refused += refused;
    c->cancelled += cancelled;
    c->first += (double)tally_get(t, TALLY_FIRST_ATTEMPTS);
    c->first_failed += (double)tally_get(t, TALLY_FIRST_FAILED);
}

static void
add_open(void *edges, const struct sample *s)
{
    if (s->overdue > 0 && s->key.direction == STAT_OUTBOUND)
        calls_of(edges, &s->key, true)->overdue += (double)s->overdue;
}

static void
write_calls(struct node *n, struct period p, struct json_out *j)
{
    GS_ARENA_LOCAL(arena, 4096);
    GS_MAP_LOCAL(by_name, gs_rng_next(&n->loop->rng));
    struct edges e = { n, &arena, &by_name };

    history_each(recorder_history(n->recorder), p.since_ms / 1000,
                 GS_MIN(p.until_ms / 1000, gs_clock_wall_ms() / 1000 + 1), add_entry, &e);
    if (p.until_ms == UINT64_MAX) {
        sampler_totals(&(struct sampler_source){ n->stat_names, n->proxy }, add_open, &e);
        overload_write(n, GS_SLICE(""), GS_SLICE(""), NOTES_BYTES_MAX, j);
    }
    GS_VEC_EACH_POINTER(const struct edge, edge, &e.all) {
        json_obj(j);
        json_kslice(j, "called", edge->service);
        json_kslice(j, "caller", edge->caller);
#define X(member) json_kdouble(j, #member, edge->calls.member);
        PROBLEM_CALLS(X)
#undef X
        json_obj_end(j);
    }
    gs_free(e.all.items);
    gs_free(e.tally.items);
}

/* ---- findings ---- */

static void
write_findings(const struct node *n, struct json_out *j)
{
    GS_BUF_LOCAL(text, FINDINGS_BYTES_MAX);
    GS_ARENA_LOCAL(arena, 4096);
    struct check_lines lines = { &(struct json_out){ &text }, .only_own = true };
    const struct tree *all;

    json_arr(lines.j);
    check_node_put(&lines, n);
    check_limits_put(&lines, n);
    json_arr_end(lines.j);
    all = tree_from_json(gs_buf_slice(&text), &arena);
    for (size_t i = 0; all && i < all->count; i++) {
        if (tree_is(all->items[i], "result", "ok"))
            continue;
        json_obj(j);
        json_kstr(j, "finding", tree_text(all->items[i], "name"));
        json_kstr(j, "message", tree_text(all->items[i], "message"));
        json_obj_end(j);
    }
    check_write_failures(n, j);
}

void
report_write(struct node *n, const struct report_question *q, struct json_out *j)
{
    json_obj(j);
    json_kstr(j, "site", n->config->site ?: "");
    json_obj_end(j);
    if (n->proxy && (q->parts & REPORT_ENDPOINTS))
        write_endpoints(n, q, j);
    if (n->proxy && (q->parts & REPORT_CALLS))
        write_calls(n, q->period, j);
    if (q->parts & REPORT_FINDINGS)
        write_findings(n, j);
}
