/* seen_calls.c - asks all nodes for the calls that they have seen, and responds to that question.
 *
 *     GET /api/v1/seen[?namespace=&service=&since=&direct=&unguarded=&workloads=&departed=]
 *         {"seen": [{"key", "allowed", "refused", "open"}, ..., {"since": MS, "left_out": N}]}
 *
 * With workloads=true, the list also has items {"provider": "NS/NAME"} and {"account": "NS/NAME",
 * "started": MS, "needs_listener"}, and the last item has "workloads": true. With departed=true,
 * the calls of each node that has handed them over follow an item {"departed": ID, "boot", "since",
 * "limited"}. 0.5.0 ignores `unguarded`. */
#include "mesh/node/api/preview/seen_calls.h"

#include <inttypes.h>

#include <gossamer/authz.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/credentials.h>
#include <gossamer/limits/access.h>
#include <gossamer/trust.h>

#include "mesh/node/api/params.h"
#include "mesh/model/config/config.h"
#include "mesh/model/config/json.h"
#include "mesh/node/history/departure.h"
#include "mesh/node/history/recorder.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/instances/workloads.h"
#include "mesh/model/records/endpoints.h"
#include "mesh/model/records/host.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/peers/survey.h"

#define DAY_MS (HISTORY_KEPT_S * UINT64_C(1000))
#define ITEM_BYTES 128                /* of an item in the response, apart from its key */
#define COUNT_MAX (UINT64_C(1) << 40) /* from one node, so that no sum overflows */

/* ---- the table ---- */

bool
seen_query_includes(const struct seen_query *q, struct gs_slice ns, struct gs_slice service)
{
    return (q->ns.len == 0 || gs_slice_eq(q->ns, ns)) &&
           (q->service.len == 0 || gs_slice_eq(q->service, service));
}

static bool
is_full(const struct seen_calls *s)
{
    return s->all.count + s->providers.count + s->accounts.count >= SEEN_GATHERED_MAX ||
           s->arena.total > SEEN_GATHERED_BYTES_MAX;
}

static bool
is_asked_for(const struct seen_calls *s, const struct seen_call *c)
{
    struct endpoints_key service;

    return endpoints_key_parse(c->texts[SEEN_SERVICE], &service, NULL) == GS_E_OK &&
           seen_query_includes(&s->query, service.ns, service.name);
}

static void
add_call(void *arg, const struct seen_call *c)
{
    struct seen_calls *s = arg;
    struct seen_call *sum;
    GS_BUF_LOCAL(key, SEEN_KEY_BYTES_MAX);

    if (!is_asked_for(s, c) || (seen_is_unguarded(c) && !s->query.with_unguarded))
        return;
    seen_put_key(c, &key);
    if (!(sum = gs_map_find(&s->by_key, gs_buf_slice(&key)))) {
        struct gs_slice copy;

        if (is_full(s)) {
            s->left_out++;
            return;
        }
        copy = gs_arena_copy(&s->arena, gs_buf_slice(&key));
        sum = gs_arena_zalloc(&s->arena, sizeof(*sum));
        if (!seen_read_key(copy, sum))
            return;
        (void)gs_map_put(&s->by_key, copy, sum);
        *GS_VEC_PUSH(&s->all) = sum;
    }
    sum->allowed += c->allowed;
    sum->refused += c->refused;
    sum->open += c->open;
}

static void
add_missing(struct seen_calls *s, struct gs_slice node, const char *why)
{
    *GS_VEC_PUSH(&s->missing) =
        (struct seen_missing){ gs_arena_strdup(&s->arena, node),
                               gs_arena_strdup(&s->arena, gs_slice_str(why)) };
}

static void
add_since(struct seen_calls *s, struct gs_slice node, uint64_t since_ms)
{
    s->since_ms = GS_MIN(s->since_ms, since_ms);
    if (since_ms <= s->latest_since_ms)
        return;
    s->latest_since_ms = since_ms;
    s->latest_node = gs_arena_strdup(&s->arena, node);
}

/* `from` is NULL for this node. Full nodes are read first, so the first report decides. */
static void
add_provider(struct seen_calls *s, struct gs_slice text, const struct survey_answer *from)
{
    struct gs_slice name = text, ns;
    struct seen_provider *p;

    if (!gs_slice_cut(&name, '/', &ns) || !name_is_label(ns) || !name_is_subdomain(name) ||
        !seen_query_includes(&s->query, ns, name) || gs_map_find(&s->by_provider, text))
        return;
    if (is_full(s)) {
        s->left_out++;
        return;
    }
    text = gs_arena_copy(&s->arena, text);
    *GS_VEC_PUSH(&s->providers) = p = gs_arena_alloc(&s->arena, sizeof(*p));
    *p = (struct seen_provider){ gs_slice_head(text, ns.len), gs_slice_from(text, ns.len + 1),
                                 from && from->is_limited };
    (void)gs_map_put(&s->by_provider, text, p);
}

static void
add_account(struct seen_calls *s, struct gs_slice name, uint64_t started_ms, bool needs_listener)
{
    struct seen_account *a = gs_map_find(&s->by_account, name);

    if (a) {
        a->started_ms = GS_MIN(a->started_ms, started_ms);
        a->needs_listener |= needs_listener;
    } else if (!is_full(s)) {
        *GS_VEC_PUSH(&s->accounts) = a = gs_arena_alloc(&s->arena, sizeof(*a));
        *a = (struct seen_account){ gs_arena_copy(&s->arena, name), started_ms, needs_listener };
        (void)gs_map_put(&s->by_account, a->name, a);
    }
}

/* Without a declared identity, a workload's processes are those of the user or the cgroup that
 * listens on its port. */
static bool
needs_listener(const struct workload *w)
{
    return w->state == WORKLOAD_DECLARED && w->uid == GS_UID_NONE && !w->cgroup && !w->host &&
           w->outbound.family == 0 && w->lease == 0 && w->pod.netns == 0 &&
           GS_ANY(i, w->port_count,
                  w->ports[i].address.family != 0 && !w->ports[i].check.is_reported);
}

static void
read_own_workloads(struct seen_calls *s)
{
    const struct node *n = s->node;
    GS_ARENA_LOCAL(a, 4096);

    SNAPSHOT_EACH_SERVICE(v, snapshot_current(n->hub)) {
        if (v->endpoint_count > 0 && v->endpoints[0].origin && v->endpoints[0].origin->is_target)
            add_provider(
                s, GS_ARENA_SLICE(&a, "%.*s/%.*s", GS_SLICE_FMT(v->ns), GS_SLICE_FMT(v->name)),
                NULL);
    }
    GS_VEC_EACH(const struct workload, w, n->workloads->table) {
        if (w->account)
            add_account(s, GS_ARENA_SLICE(&a, "%s/%s", w->ns, w->account), w->started_ms,
                        needs_listener(w));
    }
}

/* ---- the calls of nodes that have stopped or left ---- */

static void
each_kept_call(struct seen_calls *s, const struct departure *d, seen_call_cb each, void *arg)
{
    struct seen_call c = { .open = 0 };

    for (struct gs_slice rest = d->calls; departure_next_call(&rest, &c);) {
        if ((c.last_s + HISTORY_COARSE_S) * 1000 > s->query.since_ms && is_asked_for(s, &c))
            each(arg, &c);
    }
}

/* Prepares add_kept_call() for the calls of d. Several keepers have them, so only the first copy
 * counts. And a node that has returned reports its calls itself. */
static void
begin_kept_calls(struct seen_calls *s, const struct departure *d)
{
    const struct roster_node *member = roster_find(s->node->peers.members, &d->id);
    struct gs_slice id = gs_slice(&d->id, sizeof(d->id));
    uint64_t *boot;

    s->reading = SEEN_OF_KNOWN;
    if (gs_id_eq(&d->id, &s->node->id) || (member && gossip_is_live(member->state)) ||
        gs_map_find(&s->handed_over, id) || is_full(s))
        return;
    boot = gs_arena_alloc(&s->arena, sizeof(*boot));
    *boot = d->boot;
    (void)gs_map_put(&s->handed_over, gs_arena_copy(&s->arena, id), boot);
    s->reading = d->invite != 0 ? SEEN_OF_LIMITED : SEEN_OF_FULL;
    s->unlisted += member && member->state == GOSSIP_DEAD;
    if (d->invite == 0)
        s->since_ms = GS_MIN(s->since_ms, GS_MAX(d->since_ms, s->query.since_ms));
}

/* The keeper has checked that the instances of a limited node were its own. */
static void
add_kept_call(void *calls, const struct seen_call *c)
{
    struct seen_calls *s = calls;

    if (s->reading == SEEN_OF_KNOWN)
        return;
    if (s->reading == SEEN_OF_FULL || s->query.trusts_limited ||
        seen_is(c, SEEN_PLACE, SEEN_AT_INSTANCE))
        add_call(s, c);
    else
        s->left_out++;
}

static void
add_departure(void *calls, const struct departure *d)
{
    if (!d->has_calls)
        return;
    begin_kept_calls(calls, d);
    each_kept_call(calls, d, add_kept_call, calls);
}

/* ---- this node ---- */

/* Returns a table with the calls of this node. */
static struct seen_calls *
read_own(struct node *n, const struct seen_query *q)
{
    struct seen_calls *s = gs_zalloc(sizeof(*s));
    uint64_t now_ms = gs_clock_wall_ms();

    s->node = n;
    s->query = *q;
    gs_arena_init(&s->arena, NULL, 0, 4096);
    gs_map_init(&s->by_key, gs_rng_next(&n->loop->rng));
    gs_map_init(&s->handed_over, gs_rng_next(&n->loop->rng));
    gs_map_init(&s->by_provider, gs_rng_next(&n->loop->rng));
    gs_map_init(&s->by_account, gs_rng_next(&n->loop->rng));
    s->query.ns = gs_arena_copy(&s->arena, q->ns);
    s->query.service = gs_arena_copy(&s->arena, q->service);
    s->query.since_ms = GS_MAX(q->since_ms, now_ms > DAY_MS ? now_ms - DAY_MS : 0);
    s->since_ms = UINT64_MAX;
    add_since(s, gs_slice_str(n->config->node),
              recorder_each_seen(n->recorder, s->query.since_ms, add_call, s));
    if (q->with_direct)
        s->left_out += !features_each_direct(n, add_call, s);
    if (q->with_workloads)
        read_own_workloads(s);
    return s;
}

void
seen_calls_free(struct seen_calls *s)
{
    if (!s)
        return;
    survey_free(s->survey);
    gs_free(s->all.items);
    gs_free(s->missing.items);
    gs_free(s->providers.items);
    gs_free(s->accounts.items);
    gs_map_fini(&s->by_key);
    gs_map_fini(&s->handed_over);
    gs_map_fini(&s->by_provider);
    gs_map_fini(&s->by_account);
    gs_arena_fini(&s->arena);
    gs_free(s);
}

/* ---- for another node ---- */

struct response {
    struct seen_calls *of;
    struct json_out *j;
};

/* Begins an item, unless the response has no room for one with a text of this length. */
static bool
begin_item(struct response *r, size_t len)
{
    if (r->j->out->len + len + 2 * ITEM_BYTES > PEER_QUERY_BYTES_MAX) {
        r->of->left_out++;
        return false;
    }
    json_obj(r->j);
    return true;
}

static void
put_call(void *response, const struct seen_call *c)
{
    struct response *r = response;
    GS_BUF_LOCAL(key, SEEN_KEY_BYTES_MAX);

    seen_put_key(c, &key);
    if (!begin_item(r, key.len))
        return;
    json_kslice(r->j, "key", gs_buf_slice(&key));
    json_ku64(r->j, "allowed", c->allowed);
    json_ku64(r->j, "refused", c->refused);
    json_ku64(r->j, "open", c->open);
    json_obj_end(r->j);
}

static void
put_workloads(struct response *r)
{
    GS_VEC_EACH_POINTER(const struct seen_provider, p, &r->of->providers) {
        struct gs_slice text = gs_slice(p->ns.ptr, p->ns.len + 1 + p->name.len);

        if (!begin_item(r, text.len))
            continue;
        json_kslice(r->j, "provider", text);
        json_obj_end(r->j);
    }
    GS_VEC_EACH_POINTER(const struct seen_account, a, &r->of->accounts) {
        if (!begin_item(r, a->name.len))
            continue;
        json_kslice(r->j, "account", a->name);
        json_ku64(r->j, "started", a->started_ms);
        json_kbool(r->j, "needs_listener", a->needs_listener);
        json_obj_end(r->j);
    }
}

static void
put_departure(void *response, const struct departure *d)
{
    struct response *r = response;

    if (!d->has_calls || !begin_item(r, ITEM_BYTES))
        return;
    json_kstr(r->j, "departed", GS_ID_TEXT_OF(&d->id));
    json_kstr(r->j, "boot", gs_arena_printf(&r->of->arena, "%" PRIu64, d->boot));
    json_ku64(r->j, "since", d->since_ms);
    json_kbool(r->j, "limited", d->invite != 0);
    json_obj_end(r->j);
    each_kept_call(r->of, d, put_call, r);
}

void
api_seen(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct seen_query q = { .since_ms = 0 };
    struct period p = { 0, UINT64_MAX };
    bool with_departed = false;
    struct response out;

    if (!params_period(c, r, &p) || !params_switch(c, r, "direct", &q.with_direct) ||
        !params_switch(c, r, "unguarded", &q.with_unguarded) ||
        !params_switch(c, r, "workloads", &q.with_workloads) ||
        !params_switch(c, r, "departed", &with_departed))
        return;
    (void)admin_query(r, "namespace", &q.ns);
    (void)admin_query(r, "service", &q.service);
    q.since_ms = p.since_ms;
    out = (struct response){ read_own(n, &q), admin_json(c) };
    json_karr(out.j, "seen");
    GS_VEC_EACH_POINTER(const struct seen_call, call, &out.of->all)
        put_call(&out, call);
    put_workloads(&out);
    if (with_departed)
        features_each_departure(n, out.of->query.since_ms, put_departure, &out);
    json_obj(out.j);
    json_ku64(out.j, "since", out.of->since_ms);
    json_ku64(out.j, "left_out", out.of->left_out);
    if (q.with_workloads) /* only 0.5.0 reads this */
        json_kbool(out.j, "workloads", true);
    json_obj_end(out.j);
    json_arr_end(out.j);
    admin_json_send(c);
    seen_calls_free(out.of);
}

/* ---- from other nodes ---- */

static uint64_t
number_of(const struct tree *item, const char *key, uint64_t max)
{
    uint64_t n;

    return gs_slice_to_u64(gs_slice_str(tree_text_or(item, key, "")), &n) ? GS_MIN(n, max) : 0;
}

static bool
is_credible(const struct seen_calls *s, const struct survey_answer *from, const struct seen_call *c)
{
    const struct roster_node *member = roster_find(s->node->peers.members, &from->id);
    struct endpoints_key k;

    if (!from->is_limited)
        return true;
    if (!seen_is(c, SEEN_PLACE, SEEN_AT_INSTANCE))
        return s->query.trusts_limited;
    return member && endpoints_key_parse(c->texts[SEEN_SERVICE], &k, NULL) == GS_E_OK &&
           terms_list(&member->terms, k.ns, k.name);
}

static bool
read_call(struct seen_calls *s, const struct survey_answer *from, const struct tree *item)
{
    struct seen_call c;

    if (!seen_read_key(gs_slice_str(tree_text(item, "key")), &c))
        return false;
    c.allowed = number_of(item, "allowed", COUNT_MAX);
    c.refused = number_of(item, "refused", COUNT_MAX);
    c.open = number_of(item, "open", COUNT_MAX);
    if (s->reading != SEEN_OF_SENDER)
        add_kept_call(s, &c);
    else if (is_credible(s, from, &c))
        add_call(s, &c);
    else
        s->left_out++;
    return true;
}

/* A limited node is no keeper. */
static bool
read_departure(struct seen_calls *s, const struct survey_answer *from, const struct tree *item)
{
    struct departure d = { .boot = number_of(item, "boot", UINT64_MAX),
                           .since_ms = number_of(item, "since", UINT64_MAX),
                           .invite = tree_is(item, "limited", "true") };

    if (from->is_limited ||
        gs_id_parse(&d.id, gs_slice_str(tree_text(item, "departed"))) != GS_E_OK)
        return false;
    begin_kept_calls(s, &d);
    return true;
}

static void
read_summary(struct seen_calls *s, const struct survey_answer *from, const struct tree *item)
{
    uint64_t since_ms = number_of(item, "since", gs_clock_wall_ms());

    s->left_out += number_of(item, "left_out", COUNT_MAX);
    if (!from->is_limited)
        add_since(s, from->node, GS_MAX(since_ms, s->query.since_ms - HISTORY_COARSE_S * 1000));
}

static enum survey_piece
read_item(void *arg, const struct survey_answer *from, size_t *at, size_t *cost)
{
    struct seen_calls *s = arg;
    struct tree *item;
    GS_ARENA_LOCAL(arena, 4096);
    const char *text;
    gs_err e;

    s->reading = *at == 0 ? SEEN_OF_SENDER : s->reading;
    e = tree_next_item(from->body, "seen", at, &arena, &item, cost);
    if (e != GS_E_OK)
        return e == GS_E_NOT_FOUND ? SURVEY_END : SURVEY_INVALID;
    if (tree_text(item, "key"))
        return read_call(s, from, item) ? SURVEY_PIECE : SURVEY_INVALID;
    if (tree_text(item, "departed"))
        return read_departure(s, from, item) ? SURVEY_PIECE : SURVEY_INVALID;
    if ((text = tree_text(item, "provider")))
        add_provider(s, gs_slice_str(text), from);
    else if ((text = tree_text(item, "account")))
        add_account(s, gs_slice_str(text), number_of(item, "started", UINT64_MAX),
                    tree_is(item, "needs_listener", "true"));
    else
        read_summary(s, from, item);
    return SURVEY_PIECE;
}

/* A node that is gone has taken its records with it, unless it has handed them over. */
static void
add_if_missing(void *calls, const struct departure *d)
{
    struct seen_calls *s = calls;
    const uint64_t *boot = gs_map_find(&s->handed_over, gs_slice(&d->id, sizeof(d->id)));

    if (!d->is_in_other_site && (!boot || *boot < d->boot))
        add_missing(s, d->name, departure_why(d));
}

static void
find_missing(struct seen_calls *s)
{
    struct survey_answer a;

    if (terms_are_limited(&s->node->config->invite))
        add_missing(s, gs_slice_str(s->node->config->node), "is limited, and asks no other node");
    else if (!s->node->peers.calls && roster_count_live(s->node->peers.members) > 0)
        add_missing(s, gs_slice_str(s->node->config->node), "has no proxy to ask other nodes with");
    for (size_t at = 0; survey_next(s->survey, &at, &a);) {
        if (a.status != 200)
            add_missing(s, a.node, a.why);
    }
    features_each_departure(s->node, s->query.since_ms, add_if_missing, s);
    s->left_out += survey_unasked(s->survey);
}

static int
compare_calls(const void *x, const void *y)
{
    const struct seen_call *a = *(struct seen_call *const *)x, *b = *(struct seen_call *const *)y;
    int order = gs_slice_cmp(a->texts[SEEN_SERVICE], b->texts[SEEN_SERVICE])
                    ?: gs_slice_cmp(a->texts[SEEN_CALLER], b->texts[SEEN_CALLER]);

    for (size_t i = 0; i < SEEN_FIELDS && order == 0; i++)
        order = gs_slice_cmp(a->texts[i], b->texts[i]);
    return order;
}

static void
on_answers(void *arg)
{
    struct seen_calls *s = arg;

    find_missing(s);
    survey_free(s->survey);
    s->survey = NULL;
    GS_VEC_SORT(&s->all, compare_calls);
    s->query.done(s->query.arg);
}

static struct gs_slice
read_domain(const struct node *n, struct gs_arena *a)
{
    const struct trust *trust = n->identity->trust;
    const struct credentials *own = trust ? trust->credentials[trust->level] : NULL;

    return gs_arena_copy(a, gs_slice_str(own ? credentials_domain(own) : ""));
}

struct seen_calls *
seen_calls_start(struct node *n, const struct seen_query *q)
{
    struct seen_calls *s = read_own(n, q);
    const char *path = gs_arena_printf(
        &s->arena,
        "/api/v1/"
        "seen?departed=true&since=%s&direct=%s&unguarded=%s&workloads=%s&namespace=%s&service=%s",
        gs_time_text(s->query.since_ms, (char[GS_TIME_TEXT]){ 0 }),
        q->with_direct ? "true" : "false", q->with_unguarded ? "true" : "false",
        q->with_workloads ? "true" : "false", s->query.ns.ptr, s->query.service.ptr);

    features_each_departure(n, s->query.since_ms, add_departure, s);
    s->domain = read_domain(n, &s->arena);
    s->survey = survey_start(
        &n->peers, &(struct survey_options){
                       .path = path,
                       .wait_ms = q->limit_ms * 4 / 5,
                       .limit_ms = q->limit_ms,
                       .only_own_site = true,
                       .asks = terms_are_limited(&n->config->invite) ? SURVEY_NOBODY : SURVEY_ALL,
                       .read = read_item,
                       .done = on_answers,
                       .arg = s });
    return s;
}

/* ---- texts ---- */

void
seen_calls_json(const struct seen_calls *s, struct json_out *j)
{
    json_kstr(j, "since", gs_time_text(s->since_ms, (char[GS_TIME_TEXT]){ 0 }));
    json_karr(j, "missing");
    GS_VEC_EACH(const struct seen_missing, m, &s->missing)
        survey_put_missing(j, gs_slice_str(m->node), m->why);
    json_arr_end(j);
    if (s->left_out > 0)
        json_ku64(j, "left_out", s->left_out);
}

const char *
seen_calls_caller(const struct seen_calls *s, const struct seen_call *c, struct gs_arena *a)
{
    struct gs_slice caller = c->texts[SEEN_CALLER];
    char name[CALLER_NAME_MAX + 1];

    if (seen_is(c, SEEN_CALLER, STAT_OTHER))
        return "callers that a limit has merged";
    if (seen_is(c, SEEN_SOURCE, SEEN_FROM_VERIFIED))
        return gs_arena_strdup(a, gs_slice_str(authz_caller_name(caller, s->domain, name)));
    if (seen_is_direct(c))
        return gs_arena_strdup(a, caller);
    return gs_arena_printf(a,
                           seen_is(c, SEEN_SOURCE, SEEN_FROM_PLAINTEXT)
                               ? "a client%s%.*s without mutual TLS"
                               : "an unidentified client%s%.*s",
                           caller.len > 0 ? " at " : "", GS_SLICE_FMT(caller));
}
