/* seen_calls.c - asks all nodes for the calls that they have seen, and responds to that question.
 *
 *     GET /api/v1/seen[?namespace=&service=&since=&direct=]
 *         {"seen": [{"since": MS, "left_out": N}, {"key", "allowed", "refused", "open"}, ...]} */
#include "mesh/api/preview/seen_calls.h"

#include <inttypes.h>

#include <gossamer/authz.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/credentials.h>
#include <gossamer/limits/access.h>
#include <gossamer/trust.h>

#include "mesh/api/params.h"
#include "mesh/config/config.h"
#include "mesh/config/json.h"
#include "mesh/history/recorder.h"
#include "mesh/identity/identity.h"
#include "mesh/model/records/endpoints.h"
#include "mesh/node/node.h"
#include "mesh/peers/roster.h"
#include "mesh/peers/survey.h"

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

static void
add_call(void *arg, const struct seen_call *c)
{
    struct seen_calls *s = arg;
    struct endpoints_key service;
    struct seen_call *sum;
    GS_BUF_LOCAL(key, SEEN_KEY_BYTES_MAX);

    if (endpoints_key_parse(c->texts[SEEN_SERVICE], &service, NULL) != GS_E_OK ||
        !seen_query_includes(&s->query, service.ns, service.name))
        return;
    seen_put_key(c, &key);
    if (!(sum = gs_map_find(&s->by_key, gs_buf_slice(&key)))) {
        struct gs_slice copy;

        if (s->all.count == SEEN_GATHERED_MAX || s->arena.total > SEEN_GATHERED_BYTES_MAX) {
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
    s->query.ns = gs_arena_copy(&s->arena, q->ns);
    s->query.service = gs_arena_copy(&s->arena, q->service);
    s->query.since_ms = GS_MAX(q->since_ms, now_ms > DAY_MS ? now_ms - DAY_MS : 0);
    s->since_ms = UINT64_MAX;
    add_since(s, gs_slice_str(n->config->node),
              recorder_each_seen(n->recorder, s->query.since_ms, add_call, s));
    if (q->with_direct)
        s->left_out += !features_each_direct(n, add_call, s);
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
    gs_map_fini(&s->by_key);
    gs_arena_fini(&s->arena);
    gs_free(s);
}

/* ---- for another node ---- */

void
api_seen(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct seen_query q = { .since_ms = 0 };
    struct period p = { 0, UINT64_MAX };
    struct seen_calls *s;
    struct json_out *j;
    size_t bytes = ITEM_BYTES, written = 0;
    GS_BUF_LOCAL(key, SEEN_KEY_BYTES_MAX);

    if (!params_period(c, r, &p) || !params_switch(c, r, "direct", &q.with_direct))
        return;
    (void)admin_query(r, "namespace", &q.ns);
    (void)admin_query(r, "service", &q.service);
    q.since_ms = p.since_ms;
    s = read_own(n, &q);
    j = admin_json(c);
    json_karr(j, "seen");
    GS_VEC_EACH_POINTER(const struct seen_call, call, &s->all) {
        gs_buf_clear(&key);
        seen_put_key(call, &key);
        if ((bytes += key.len + ITEM_BYTES) > PEER_QUERY_BYTES_MAX)
            break;
        json_obj(j);
        json_kslice(j, "key", gs_buf_slice(&key));
        json_ku64(j, "allowed", call->allowed);
        json_ku64(j, "refused", call->refused);
        json_ku64(j, "open", call->open);
        json_obj_end(j);
        written++;
    }
    json_obj(j);
    json_ku64(j, "since", s->since_ms);
    json_ku64(j, "left_out", s->left_out + s->all.count - written);
    json_obj_end(j);
    json_arr_end(j);
    admin_json_send(c);
    seen_calls_free(s);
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

static enum survey_piece
read_item(void *arg, const struct survey_answer *from, size_t *at, size_t *cost)
{
    struct seen_calls *s = arg;
    struct seen_call c;
    struct tree *item;
    GS_ARENA_LOCAL(arena, 4096);
    gs_err e = tree_next_item(from->body, "seen", at, &arena, &item, cost);

    if (e != GS_E_OK)
        return e == GS_E_NOT_FOUND ? SURVEY_END : SURVEY_INVALID;
    if (!tree_text(item, "key")) {
        uint64_t since_ms = number_of(item, "since", gs_clock_wall_ms());

        s->left_out += number_of(item, "left_out", COUNT_MAX);
        if (!from->is_limited)
            add_since(s, from->node, GS_MAX(since_ms, s->query.since_ms - HISTORY_COARSE_S * 1000));
        return SURVEY_PIECE;
    }
    if (!seen_read_key(gs_slice_str(tree_text(item, "key")), &c))
        return SURVEY_INVALID;
    c.allowed = number_of(item, "allowed", COUNT_MAX);
    c.refused = number_of(item, "refused", COUNT_MAX);
    c.open = number_of(item, "open", COUNT_MAX);
    if (is_credible(s, from, &c))
        add_call(s, &c);
    else
        s->left_out++;
    return SURVEY_PIECE;
}

/* A node that is gone has taken its records with it. */
static void
find_missing(struct seen_calls *s)
{
    const struct roster_node *r;
    struct survey_answer a;

    if (terms_are_limited(&s->node->config->invite))
        add_missing(s, gs_slice_str(s->node->config->node), "is limited, and asks no other node");
    else if (!s->node->peers.calls && roster_count_live(s->node->peers.members) > 0)
        add_missing(s, gs_slice_str(s->node->config->node), "has no proxy to ask other nodes with");
    for (size_t at = 0; survey_next(s->survey, &at, &a);) {
        if (a.status != 200)
            add_missing(s, a.node, a.why);
    }
    for (size_t at = 0; roster_next(s->node->peers.members, &at, &r);) {
        if (!gossip_is_live(r->state) && !r->is_in_other_site && r->since_ms >= s->query.since_ms)
            add_missing(s, r->name, r->state == GOSSIP_LEFT ? "has left" : "is not running");
    }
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
    const char *path =
        gs_arena_printf(&s->arena, "/api/v1/seen?since=%s&direct=%s&namespace=%s&service=%s",
                        gs_time_text(s->query.since_ms, (char[GS_TIME_TEXT]){ 0 }),
                        q->with_direct ? "true" : "false", s->query.ns.ptr, s->query.service.ptr);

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
