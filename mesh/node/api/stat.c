/* stat.c - serves the figures of traffic: requests, failures and latency. The node adds up its
 * history and its live counters in a struct traffic. For the whole mesh, it then merges the rows of
 * the other nodes into that (gather.h). */
#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/tree.h>
#include <gossamer/prices.h>
#include <gossamer/proxy.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/policy.h>
#include <gossamer/limits/services.h>

#include "mesh/node/api/gather.h"
#include "mesh/node/api/params.h"
#include "mesh/model/config/config.h"
#include "mesh/node/history/recorder.h"
#include "mesh/node/history/traffic.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/node.h"
#include "mesh/node/overload.h"
#include "mesh/node/peers/survey.h"

struct filter { /* the request's parameters ?namespace= and ?service= */
    struct gs_slice ns, service;
};

static struct filter
filter_of(const struct admin_request *r)
{
    struct filter f = { GS_SLICE(""), GS_SLICE("") };

    (void)admin_query(r, "namespace", &f.ns);
    (void)admin_query(r, "service", &f.service);
    return f;
}

/* ---- stat, edges and history ----
 *
 *     GET /api/v1/stat[?mesh=true&by=service|node|caller|version|tool|route]   of this node, or of
 * all
 *     GET /api/v1/edges[?mesh=false]                                           of all nodes
 *
 * Counts are from the start of each process. Rates and quantiles cover window_s. With ?since= or
 * ?until=, all figures come from the history and cover that period.
 *
 *     GET /api/v1/history[?since=&until=&step=&by=KEY,...&direction=&caller=&total=true]
 *
 * All figures cover the period, which is the last minute by default. With a step, rows have a time.
 * With total=true, services are added up. samples=true is for `compare`.
 * All take ?namespace= and ?service=.
 *
 *     GET /api/v1/traffic/VIEW    for the node that adds them up; VIEW `period` takes ?options= and
 *                                 ?directions= as numbers */

#define OUTBOUND (1u << STAT_OUTBOUND)
#define ALL_DIRECTIONS (OUTBOUND | 1u << STAT_INBOUND | 1u << STAT_TARGET)

static const struct view {
    const char *name;
    unsigned options;    /* enum traffic_option */
    unsigned directions; /* a bit for each enum stat_direction */
    uint32_t recent_s;
} views[] = {
    { "stat", TRAFFIC_BY_SUBSET, ALL_DIRECTIONS, 60 },
    { "edges", TRAFFIC_BY_CALLER, OUTBOUND, 60 },
    { "history", TRAFFIC_DETAILED, OUTBOUND, 60 },
};
enum { VIEW_STAT, VIEW_EDGES, VIEW_HISTORY };

struct counting {
    struct view view;
    struct filter filter;   /* points into the request, and is used only until count() returns */
    struct gs_slice caller; /* in the request's arena */
    const struct node *self;
    /* The question is about a period of time, so the counts come from the recorded history instead
     * of the live counters. */
    bool is_period;
    struct period period;
    /* If the rows are divided into intervals of time, the length of one interval; otherwise 0. */
    uint64_t step_s;
    const char *node, *site;
    uint64_t now_ms, began_ms;
    struct traffic *traffic;
    struct tally tally;
    size_t written; /* the number of rows that write_some() has written */
};

/* ---- counting this node's requests ---- */

static bool
filter_fits(struct gs_slice filter, struct gs_slice text)
{
    return filter.len == 0 || gs_slice_eq(filter, text);
}

static bool
is_wanted(const struct counting *k, const struct history_key *key)
{
    return (k->view.directions & 1u << key->direction) &&
           filter_fits(k->filter.ns, key->texts[HISTORY_NAMESPACE]) &&
           filter_fits(k->filter.service, key->texts[HISTORY_SERVICE]) &&
           filter_fits(k->caller, key->texts[HISTORY_CALLER]);
}

/* Returns how many seconds of the period this node has recorded. */
static double
seconds_in(const struct counting *k, struct period p)
{
    uint64_t since_ms = p.since_ms > k->began_ms ? p.since_ms : k->began_ms;
    uint64_t until_ms = p.until_ms < k->now_ms ? p.until_ms : k->now_ms;

    return until_ms > since_ms ? (double)(until_ms - since_ms) / 1000 : 0;
}

static void
add_entry(void *arg, const struct history_entry *e)
{
    struct counting *k = arg;
    uint64_t time_s = k->step_s > 0 ? e->time_s - e->time_s % k->step_s : 0;
    struct period step = { time_s * 1000, (time_s + k->step_s) * 1000 };

    if (!is_wanted(k, e->key) || !tally_decode(&k->tally, e->tally))
        return;
    traffic_add(k->traffic, &(struct traffic_input){
                                .node = k->node,
                                .sample = &(struct sample){ *e->key, &k->tally },
                                .parts = TRAFFIC_RATES | (k->is_period ? TRAFFIC_COUNTS : 0),
                                .seconds = seconds_in(k, k->step_s > 0 ? step : k->period),
                                .time_s = time_s,
                                .site = k->site });
}

/* Adds a sample of the live counters, which count from the start of the process. If a period was
 * asked for, the counts come from the history instead, so only the requests and connections in
 * flight are added. */
static void
add_total(void *arg, const struct sample *s)
{
    struct counting *k = arg;

    if (is_wanted(k, &s->key) && (!k->is_period || s->active + s->open > 0))
        traffic_add(k->traffic, &(struct traffic_input){
                                    k->node, s, k->is_period ? 0 : TRAFFIC_COUNTS, .site = k->site,
                                    .is_overloaded = overload_covers(k->self, &s->key) });
}

static struct counting *
count(struct node *n, const struct counting *question)
{
    struct counting *k = gs_alloc(sizeof(*k));
    uint64_t until_ms = question->period.until_ms;

    *k = *question;
    k->self = n;
    k->node = n->config->node;
    k->site = n->config->site;
    k->began_ms = recorder_began_ms(n->recorder);
    k->traffic = traffic_new(k->view.options | (k->step_s > 0 ? TRAFFIC_BY_TIME : 0));
    history_each(recorder_history(n->recorder), k->period.since_ms / 1000,
                 until_ms < k->now_ms ? until_ms / 1000 : k->now_ms / 1000 + 1, add_entry, k);
    if (until_ms > k->now_ms && k->step_s == 0) {
        sampler_totals(&(struct sampler_source){ n->stat_names, n->proxy }, add_total, k);
        sampler_carried(&(struct sampler_source){ n->stat_names, n->proxy }, add_total, k);
    }
    gs_free(k->tally.items);
    return k;
}

/* ---- responding ---- */

static void
merge(void *arg, const struct tree *row)
{
    traffic_merge(((struct counting *)arg)->traffic, row);
}

static bool
is_foreign(const struct counting *k, const struct survey_answer *from, struct gs_slice caller)
{
    const struct terms *terms = identity_terms(k->self->identity, &from->id);

    return caller.len > 0 && !gs_slice_eq(caller, GS_SLICE(STAT_OTHER)) &&
           !(terms && terms_allow_caller(terms, &from->id, caller));
}

/* A limited node may report who has called its instances, but outgoing calls only for its own
 * callers. Others are shown under the node's name, so that they add nothing to another team's. The
 * node may also ignore the question, so its direction and caller are checked here again. A new row
 * costs so much that one invite can fill only half of the table. */
static void
merge_limited(void *arg, struct tree *row, const struct survey_answer *from, size_t *cost)
{
    const struct counting *k = arg;
    struct tree *caller = tree_find(row, "caller"), *callers = tree_find(row, "callers");
    bool is_inbound = tree_is(row, "direction", "inbound");
    char own[sizeof("node/") + TERMS_NODE_TEXT];

    if (is_inbound ? !(k->view.directions & 1u << STAT_INBOUND) : is_foreign(k, from, k->caller))
        return;
    (void)snprintf(own, sizeof(own), "node/%.*s", GS_SLICE_FMT(from->node));
    if (!is_inbound && caller && is_foreign(k, from, caller->text))
        caller->text = gs_slice_str(own);
    for (size_t i = 0; callers && callers->kind == TREE_MAP && i < callers->count; i++) {
        if (!is_inbound && is_foreign(k, from, callers->pairs[i].key))
            callers->pairs[i].key = gs_slice_str(own);
    }
    if (traffic_merge(k->traffic, row))
        *cost = GS_MAX(*cost, SURVEY_INVITE_BYTES / (TRAFFIC_ROWS_MAX / 2));
}

/* Writes the next rows. Returns true if more rows are left. */
static bool
write_some(void *arg, struct json_out *j)
{
    struct counting *k = arg;

    if (k->written == 0)
        json_karr(j, k->view.name);
    return traffic_write(k->traffic, &k->written, j);
}

static void
finish(void *arg, struct json_out *j)
{
    struct counting *k = arg;
    uint64_t until_ms = k->period.until_ms < k->now_ms ? k->period.until_ms : k->now_ms;

    json_arr_end(j);
    prices_put_currency(j, snapshot_current(k->self->hub)->prices);
    json_kdouble(j, "window_s", seconds_in(k, k->period));
    if (k->is_period) {
        json_kdouble(j, "since", (double)k->period.since_ms / 1000);
        json_kdouble(j, "until", (double)until_ms / 1000);
        json_kdouble(j, "began", (double)k->began_ms / 1000);
        json_ku64(j, "step_s", k->step_s);
    }
    traffic_free(k->traffic);
    gs_free(k);
}

static void
reply_here(struct admin_call *c, struct counting *k)
{
    struct json_out *j = admin_json(c);

    while (write_some(k, j))
        continue;
    finish(k, j);
    json_karr(j, "missing");
    json_arr_end(j);
    admin_json_send(c);
}

/* ---- parameters; each function returns false after it sent an error ---- */

static bool
read_period(struct admin_call *c, const struct admin_request *r, struct counting *k)
{
    static const struct value_type length = { VALUE_DURATION, .max = HISTORY_KEPT_S * 1000 };
    struct period p = { 0, UINT64_MAX };
    uint64_t step_ms = 0;

    if (!params_period(c, r, &p) || !params_value(c, r, "step", &length, &step_ms))
        return false;
    k->now_ms = gs_clock_wall_ms();
    k->filter = filter_of(r);
    if (admin_query(r, "caller", &k->caller))
        k->caller = gs_arena_copy(r->arena, k->caller);
    k->step_s = (step_ms + 999) / 1000;
    if (p.since_ms == 0 && p.until_ms == UINT64_MAX && k->step_s == 0) {
        k->period = period_recent(k->now_ms, k->view.recent_s);
        return true;
    }
    k->is_period = true;
    k->period = period_widen(p, k->now_ms, &k->step_s);
    return true;
}

static bool
read_grouping(struct admin_call *c, const struct admin_request *r, struct view *v)
{
    static const struct value_type words = { VALUE_WORD, "service|node|caller|version|tool|route" };
    static const unsigned by_word[] = {
        0, TRAFFIC_BY_NODE, TRAFFIC_BY_CALLER, TRAFFIC_BY_VERSION, TRAFFIC_BY_TOOL, TRAFFIC_BY_ROUTE
    };
    uint32_t by = v->directions == OUTBOUND ? 0 : 1;

    if (!params_value(c, r, "by", &words, &by))
        return false;
    v->options |= by_word[by];
    if (by_word[by] == TRAFFIC_BY_ROUTE) /* only the caller's node matches the rules */
        v->directions = OUTBOUND;
    if (by_word[by] == TRAFFIC_BY_VERSION && v->directions == OUTBOUND)
        v->options |= TRAFFIC_BY_CALLER_VERSION | TRAFFIC_BY_PROVIDER;
    return true;
}

static bool
read_history_view(struct admin_call *c, const struct admin_request *r, struct view *v)
{
    /* A word is parsed to its index in these lists, so their order matters. `keys` follows the bits
     * of enum traffic_option, except for the last three, and `directions` follows enum
     * stat_direction. */
    static const struct value_type keys = {
        VALUE_WORD, "subset|caller|node|version|caller_version|provider|model|tool|site|route"
    };
    static const struct value_type directions = { VALUE_WORD, "outbound|inbound|target|all" };
    struct gs_slice rest = GS_SLICE(""), word;
    struct value_error error;
    uint32_t index = 0;
    bool is_total = false, has_samples = false;

    if (!params_value(c, r, "direction", &directions, &index) ||
        !params_switch(c, r, "total", &is_total) || !params_switch(c, r, "samples", &has_samples))
        return false;
    v->directions = index > STAT_TARGET ? ALL_DIRECTIONS : 1u << index;
    v->options |= (is_total ? TRAFFIC_ALL_SERVICES : 0) | (has_samples ? TRAFFIC_SAMPLES : 0);
    for ((void)admin_query(r, "by", &rest); rest.len > 0 && gs_slice_cut(&rest, ',', &word);) {
        if (value_parse(&keys, word, r->arena, &index, &error) != GS_E_OK) {
            admin_error(c, 400, "GS0400", error.hint.text[0] ? error.hint.text : NULL, "by: %s",
                        error.why.text);
            return false;
        }
        if (gs_slice_eq(word, GS_SLICE("tool")))
            v->options |= TRAFFIC_BY_TOOL;
        else if (gs_slice_eq(word, GS_SLICE("site")))
            v->options |= TRAFFIC_BY_SITE;
        else if (gs_slice_eq(word, GS_SLICE("route")))
            v->options |= TRAFFIC_BY_ROUTE;
        else
            v->options |= 1u << index;
    }
    return true;
}

/* If the mesh has several sites, the rows of stat and edges are always divided by site. Otherwise
 * no row is, even if that was asked for. */
static void
add_sites(const struct node *n, struct view *v, bool is_history)
{
    if (!model_has_sites(n->model))
        v->options &= ~(unsigned)TRAFFIC_BY_SITE;
    else if (!is_history)
        v->options |= TRAFFIC_BY_SITE;
    if ((v->options & TRAFFIC_BY_SITE) && (v->options & (TRAFFIC_BY_CALLER | TRAFFIC_BY_NODE)))
        v->options |= TRAFFIC_BY_CALLER_SITE;
}

/* Returns the path at which the other nodes are asked: our own parameters, followed by the
 * operator's query. If a parameter occurs twice, the first one counts, so ours override the
 * operator's. */
static const char *
peer_path(const struct admin_request *r, const struct counting *k)
{
    const char *times = "";
    struct gs_slice unused;

    if (!k->is_period)
        return gather_path(r, gs_arena_printf(r->arena, "traffic/%s?", k->view.name));
    if (admin_query(r, "since", &unused))
        times = gs_arena_printf(r->arena, "since=%" PRIu64 "&", k->period.since_ms / 1000);
    if (k->period.until_ms != UINT64_MAX)
        times = gs_arena_printf(r->arena, "%suntil=%" PRIu64 "&", times, k->period.until_ms / 1000);
    return gather_path(
        r, gs_arena_printf(r->arena, "traffic/period?options=%u&directions=%u&step=%" PRIu64 "s&%s",
                           k->view.options, k->view.directions, k->step_s, times));
}

static void
reply(struct node *n, struct admin_call *c, const struct admin_request *r, unsigned view)
{
    struct counting q = { views[view], .is_period = view == VIEW_HISTORY };
    bool mesh = view != VIEW_STAT;

    if (!params_switch(c, r, "mesh", &mesh) || !read_period(c, r, &q) ||
        !(view == VIEW_HISTORY ? read_history_view : read_grouping)(c, r, &q.view))
        return;
    add_sites(n, &q.view, view == VIEW_HISTORY);
    if (mesh)
        gather_start(n, c,
                     &(struct gather){ .list = q.is_period ? "period" : q.view.name,
                                       .path = peer_path(r, &q),
                                       .merge = merge,
                                       .finish = finish,
                                       .arg = count(n, &q),
                                       .node_key = "node",
                                       .since_ms = q.period.since_ms,
                                       .merge_limited = merge_limited,
                                       .write_some = write_some });
    else
        reply_here(c, count(n, &q));
}

void
api_stat(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    reply(n, c, r, VIEW_STAT);
}

void
api_edges(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    reply(n, c, r, VIEW_EDGES);
}

void
api_history(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    reply(n, c, r, VIEW_HISTORY);
}

void
api_traffic(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const struct value_type number = { VALUE_UINT, .max = UINT16_MAX };
    struct counting q = { { "period", 0, 0, 60 }, .is_period = true };
    bool good;

    for (size_t i = 0; i < VIEW_HISTORY; i++) {
        if (gs_slice_eq(r->rest, gs_slice_str(views[i].name)))
            q = (struct counting){ views[i] };
    }
    if (!gs_slice_eq(r->rest, gs_slice_str(q.view.name))) {
        admin_error(c, 400, "GS0400", "ask for stat, edges or history", "no such view");
        return;
    }
    good = !q.is_period ? read_grouping(c, r, &q.view)
                        : params_value(c, r, "options", &number, &q.view.options) &&
                              params_value(c, r, "directions", &number, &q.view.directions);
    if (!q.is_period)
        add_sites(n, &q.view, false);
    q.view.options |= TRAFFIC_FOR_NODE;
    if (good && read_period(c, r, &q))
        reply_here(c, count(n, &q));
}
