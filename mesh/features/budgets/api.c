/* api.c - what operators see of budgets: the list of accounts, the reset, the findings of `check`,
 * and the metrics. All of it comes from this node's copy of the accounts. The sums of users are
 * first fetched from the keepers. A reset also asks all nodes, to confirm that they have received
 * it.
 *
 *     GET  /api/v1/limits[?service=&namespace=&value=]         {"limits": [...]}
 *     POST /api/v1/limits/reset?service=&limit=[&caller=...]   {"reset": [...], "asked", "missing"}
 *     GET  /api/v1/usage                                       clocks, for peers
 *     POST /api/v1/cleared?budget=&reset=                      "cleared", for peers
 *     POST /api/v1/user-report                                 see keepers.h
 *     POST /api/v1/reservations                                see asks.h
 *     GET  /api/v1/user-sums?source=&reset=[&value=&caller=]   the sums of users, for peers */
#include <inttypes.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/map.h>
#include <gossamer/prices.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/spending.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/node/api/metrics.h"
#include "mesh/node/api/params.h"
#include "mesh/features/budgets/budgets.h"
#include "mesh/model/config/config.h"
#include "mesh/model/config/json.h"
#include "mesh/model/records/codes.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/survey.h"

#define CONFIRM_MS 5000
/* After a reset, we repeatedly ask the other nodes whether they have received it. This is how long
 * each attempt waits for the responses. */
#define CONFIRM_WAIT_MS 1000
#define CONFIRM_PAUSE_MS 100
#define CLOCK_ERROR_MAX_MS 60000
#define RUNLESS_SHARE 0.01 /* of a budget's usage, from which `check` names calls without a run */
#define GROUP "budgets"

/* ---- the accounts of the budgets that are in effect ---- */

struct listed {
    const struct rate_limit *budget;
    struct gs_slice service, ns;
    struct spending_window window;
    struct spending_row row;
    /* For the calls without a run: their part of what all calls under the budget have cost. */
    double share;
};

struct listing {
    GS_VEC(struct listed) rows;
    uint64_t wall_ms;
    /* The header value, such as a user id, whose accounts are listed. See list_all(). */
    struct gs_slice value;
    bool is_for_reset;
};

/* A budget can have one account for each value of a header, such as each user id. Returns the value
 * that this account belongs to, or an empty slice if it belongs to none. */
static struct gs_slice
value_of(const struct spending_row *row)
{
    return gs_slice_str(row->value);
}

/* `text` may be the value, or its id. */
static bool
has_value(const struct spending_row *row, struct gs_slice text)
{
    const char *mark = strchr(row->caller, '=');
    char id[SPENDING_VALUE_MAX + 1];

    return mark && strcmp(mark + 1, spending_value_id(text, false, id)) == 0;
}

static int
compare_listed(const void *left, const void *right)
{
    const struct listed *a = left, *b = right;
    int order = gs_slice_cmp(a->ns, b->ns);

    order = order != 0 ? order : gs_slice_cmp(a->service, b->service);
    order = order != 0 ? order : gs_slice_cmp(a->budget->text, b->budget->text);
    order = order != 0 ? order : (value_of(&a->row).len > 0) - (value_of(&b->row).len > 0);
    if (order == 0 && value_of(&a->row).len > 0)
        order = (a->row.used < b->row.used) - (a->row.used > b->row.used);
    return order != 0 ? order : strcmp(a->row.caller, b->row.caller);
}

/* Equal accounts have an order too, so that all nodes list the same ones. */
static bool
is_smaller(const struct spending_row *a, const struct spending_row *b)
{
    return (GS_CMP(a->used, b->used) ?: strcmp(b->caller, a->caller)) < 0;
}

/* A budget can have one account for each value of a header, such as each user id. This function
 * lists the accounts of out->value, or the largest accounts if out->value is empty. With
 * per.caller, each caller has its own largest ones, so that the invented users of one hide nobody
 * else's.
 *
 * For a reset, it lists the accounts of out->value, the largest accounts, and every account that
 * has used half of its allowance. Most smaller accounts are not reset, because each reset goes to
 * every node. */
static void
list_values(const struct node *n, struct listed l, struct listing *out)
{
    struct listed largest[SPENDING_VALUES_LISTED], *least = largest;

    for (size_t at = 0, count = 0;;) {
        bool has_row = spending_next(n->spending, l.budget->id, l.window, true, &l.row, &at);

        while (count > 0 && (!has_row || strncmp(largest->row.caller, l.row.caller,
                                                 strcspn(l.row.caller, "=") + 1) != 0))
            *GS_VEC_PUSH(&out->rows) = *(least = &largest[--count]);
        if (!has_row)
            return;
        if (has_value(&l.row, out->value) ||
            (out->is_for_reset && l.row.used >= l.budget->allowance / 2)) {
            *GS_VEC_PUSH(&out->rows) = l;
        } else if ((out->value.len == 0 || out->is_for_reset) && l.row.used + l.row.refused > 0 &&
                   (count < GS_COUNT(largest) || is_smaller(&least->row, &l.row))) {
            *(count < GS_COUNT(largest) ? &largest[count++] : least) = l;
            for (size_t i = 0; i < count; i++)
                least = is_smaller(&largest[i].row, &least->row) ? &largest[i] : least;
        }
    }
}

/* Adds a row for each account of the budget, or one empty row if it has no account. */
static void
list_budget(const struct node *n, struct listed l, struct listing *out)
{
    size_t at = 0, count = 0, first;
    uint64_t all = 0;

    /* A limit without an allowance is only a rate limit, not a budget. */
    GS_ASSERT(l.budget->allowance > 0);
    l.window = spending_window(l.budget->reset, out->wall_ms);
    if (l.budget->per_header.len > 0)
        list_values(n, l, out);
    first = out->rows.count;
    /* A limited node can invent an account that no request uses. It is left out, because it could
     * have the same labels as a real one. */
    for (struct listed next = l;
         spending_next(n->spending, l.budget->id, l.window, false, &next.row, &at);) {
        all += next.row.charged;
        if (strcmp(next.row.caller, SPENDING_RUNS) == 0)
            continue;
        if (next.row.caller[0] ? !l.budget->per_caller
                               : l.budget->per_caller && l.budget->caller.len > 0)
            continue;
        *GS_VEC_PUSH(&out->rows) = next;
        count++;
    }
    for (size_t i = first; all > 0 && i < out->rows.count; i++)
        out->rows.items[i].share = (double)out->rows.items[i].row.charged / (double)all;
    if (count == 0)
        *GS_VEC_PUSH(&out->rows) = l;
}

static bool
is_asked(const struct listed *l, struct gs_slice service, struct gs_slice ns)
{
    return (service.len == 0 || gs_slice_eq(service, l->service)) &&
           (ns.len == 0 || gs_slice_eq(ns, l->ns));
}

/* Lists the accounts of the budgets that are in effect. An empty service or ns matches all.
 * The rows point into the snapshot, so free rows.items before the next snapshot is published.
 *
 * A budget can have one account for each value of a header, such as each user id. `value` selects
 * which of these accounts are listed: those with that value, or the largest ones if `value` is
 * empty. */
static struct listing
list_all(const struct node *n, struct gs_slice service, struct gs_slice ns, struct gs_slice value,
         bool is_for_reset)
{
    const struct snapshot *root = snapshot_current(n->hub);
    struct listing out = { .wall_ms = spending_wall_ms(n->spending, n->loop->now_ms),
                           .value = value,
                           .is_for_reset = is_for_reset };
    size_t kept = 0;

    GS_MAP_LOCAL(compiled, 0);
    for (uint32_t i = 0; i < root->vhost_count; i++) {
        const struct virtual_host *v = root->vhosts[i];
        const struct service *s = v ? snapshot_service(root, v->service) : NULL;

        for (uint32_t k = 0; v && k < v->limit_count; k++) {
            const struct rate_limit *b = &v->limits[k];
            struct listed l = { b, s ? s->name : v->name,
                                s ? s->ns : gs_slice_before(b->object, '/') };

            (void)gs_map_put(&compiled, gs_slice(&b->id, sizeof(b->id)), &out);
            if (b->allowance > 0 && is_asked(&l, service, ns))
                list_budget(n, l, &out);
        }
    }
    /* Only other nodes may have the provider. */
    GS_VEC_EACH(const struct rate_limit, b,
                &((struct budgets *)feature_state(n, GROUP))->in_effect) {
        struct listed l = { b };

        if (gs_map_find(&compiled, gs_slice(&b->id, sizeof(b->id))))
            continue;
        model_budget_service(n->model, b, &l.ns, &l.service);
        if (is_asked(&l, service, ns))
            list_budget(n, l, &out);
    }
    GS_VEC_SORT(&out.rows, compare_listed);
    /* Remove duplicate rows. They arise because each port of a host has the same budgets. */
    for (size_t i = 0; i < out.rows.count; i++) {
        if (kept == 0 || compare_listed(&out.rows.items[kept - 1], &out.rows.items[i]) != 0)
            out.rows.items[kept++] = out.rows.items[i];
    }
    out.rows.count = kept;
    return out;
}

static struct listing
list_asked(const struct node *n, const struct admin_request *r, struct gs_slice value)
{
    struct gs_slice service = GS_SLICE(""), ns = GS_SLICE("");

    (void)admin_query(r, "service", &service);
    (void)admin_query(r, "namespace", &ns);
    return list_all(n, service, ns, value, gs_slice_eq(r->method, GS_SLICE("POST")));
}

static void
put_amount(struct json_out *j, const char *key, const struct listed *l, uint64_t n)
{
    char text[MONEY_TEXT];

    json_key(j, key);
    json_raw(j, gs_slice_str(budgets_amount_text(l->budget, n, text)));
}

static struct gs_slice
caller_of(const struct listed *l)
{
    if (l->row.caller[0] && l->row.caller[0] != '=')
        return gs_slice_before(gs_slice_str(l->row.caller), '=');
    if (l->budget->caller.len > 0)
        return l->budget->caller;
    return l->budget->per_caller ? GS_SLICE("(each)") : GS_SLICE("(all)");
}

/* A run that reaches its limit is what such a budget is for, so only users are watched. */
static bool
is_of_run(const struct listed *l)
{
    return l->budget->per_run && l->row.value[0];
}

/* Is this the sum of the calls that a budget for each run does not limit? */
static bool
lacks_run(const struct listed *l)
{
    return l->budget->per_run && !l->row.value[0];
}

static void
put_row(const struct listed *l, struct json_out *j)
{
    json_obj(j);
    json_kslice(j, "service", l->service);
    json_kslice(j, "namespace", l->ns);
    json_kslice(j, "policy", l->budget->object);
    json_kslice(j, "limit", l->budget->name);
    json_kslice(j, "caller", caller_of(l));
    if (l->budget->per_header.len > 0)
        json_kslice(j, "value", value_of(&l->row).len > 0 ? value_of(&l->row) : GS_SLICE("(none)"));
    json_kstr(j, "unit", budgets_unit(l->budget));
    put_amount(j, "used", l, l->row.used);
    if (lacks_run(l))
        json_kdouble(j, "without_run", l->share);
    else
        put_amount(j, "allowed", l, l->budget->allowance);
    put_amount(j, "estimated", l, l->row.estimated);
    json_ku64(j, "refused", l->row.refused);
    json_ku64(j, "since", l->window.start_ms / 1000);
    json_ku64(j, "reset", l->window.end_ms / 1000);
    json_obj_end(j);
}

/* ---- the sums of users, from the keepers ---- */

static bool
read_number(const struct admin_request *r, const char *name, uint64_t *out)
{
    struct gs_slice text;

    return admin_query(r, name, &text) && gs_slice_to_u64(text, out);
}

void
api_user_report(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    keepers_serve(&((struct budgets *)feature_state(n, GROUP))->keepers, c, r);
}

void
api_reservations(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    keepers_serve(&((struct budgets *)feature_state(n, GROUP))->asks.keepers, c, r);
}

void
api_user_sums(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    const struct budgets *b = feature_state(n, GROUP);
    struct listing all = { .wall_ms = spending_wall_ms(n->spending, n->loop->now_ms) };
    struct gs_buf out = { .max = PEER_QUERY_BYTES_MAX };
    uint64_t source = 0, reset;

    (void)read_number(r, "source", &source);
    all.is_for_reset = read_number(r, "reset", &reset) && reset;
    (void)admin_query(r, all.is_for_reset ? "caller" : "value", &all.value);
    GS_VEC_EACH(const struct rate_limit, l, &b->in_effect) {
        list_values(n, (struct listed){ l, .window = spending_window(l->reset, all.wall_ms) },
                    &all);
    }
    /* The user who was asked for comes first, in case that invented ones fill the response. */
    for (int is_asked = 1; is_asked >= 0; is_asked--) {
        GS_VEC_EACH(const struct listed, l, &all.rows) {
            if (has_value(&l->row, all.value) == is_asked)
                spending_write_sums(n->spending, l->budget->id, l->window, l->row.caller, source,
                                    &out);
        }
    }
    gs_free(all.rows.items);
    admin_reply(c, 200, "application/octet-stream", &out);
}

/* `asked` has the responses of the keepers, and is NULL if none had to be asked. */
typedef void (*sums_fn)(struct node *n, struct admin_call *c, const struct admin_request *r,
                        const struct survey *asked);

struct fetching {
    struct budgets *budgets;
    struct survey *survey;
    /* For a request, in whose arena this is. */
    struct admin_call *admin;
    struct admin_request request;
    sums_fn then;
    /* For `check`. */
    void (*done)(void *arg);
    void *arg;
};

static bool
is_keeper(void *fetching, const struct roster_node *r)
{
    return keepers_find(&((struct fetching *)fetching)->budgets->keepers, &r->id);
}

static enum survey_piece
read_sums(void *fetching, const struct survey_answer *a, size_t *at, size_t *cost)
{
    struct fetching *f = fetching;

    if (*at == a->body.len)
        return SURVEY_END;
    *cost = spending_merge_sums(f->budgets->node->spending, gs_slice_from(a->body, *at));
    *at += *cost;
    return *cost > 0 ? SURVEY_PIECE : SURVEY_END;
}

static void
on_sums(void *fetching)
{
    struct fetching *f = fetching;
    struct survey *asked = f->survey; /* the response may free f */

    f->then(f->budgets->node, f->admin, &f->request, asked);
    survey_free(asked);
}

/* Asks the keepers for the sums of the users that `query` selects. A keeper asks too, because it
 * may have joined a moment ago. Returns false if there is nothing to ask. */
static bool
fetch_sums(struct fetching *f, bool is_for_reset, struct gs_slice query, void (*done)(void *arg))
{
    struct node *n = f->budgets->node;
    GS_ARENA_LOCAL(arena, 512);
    const char *path =
        gs_arena_printf(&arena, "/api/v1/user-sums?source=%" PRIu64 "&reset=%d&%.*s",
                        spending_own_source(n->spending), is_for_reset, GS_SLICE_FMT(query));

    keepers_choose(&f->budgets->keepers);
    if (f->budgets->has_users && !terms_are_limited(&n->config->invite))
        f->survey = survey_start(
            &n->peers, &(struct survey_options){ path, CONFIRM_WAIT_MS, .done = done, .arg = f,
                                                 .is_asked = is_keeper, .read = read_sums });
    return f->survey;
}

/* Runs the handler `then` once this node has the keepers' sums of the users in question. */
static void
with_sums(struct node *n, struct admin_call *c, const struct admin_request *r, sums_fn then)
{
    struct fetching *f = gs_arena_alloc(r->arena, sizeof(*f));

    *f = (struct fetching){ feature_state(n, GROUP), NULL, c, *r, then };
    if (!fetch_sums(f, gs_slice_eq(r->method, GS_SLICE("POST")), r->query, on_sums))
        then(n, c, r, NULL);
}

static void
on_refreshed(void *fetching)
{
    struct fetching f = *(struct fetching *)fetching;

    survey_free(f.survey);
    gs_free(fetching);
    f.done(f.arg);
}

static bool
refresh(void *budgets, void (*done)(void *arg), void *arg)
{
    struct fetching *f = gs_alloc(sizeof(*f));

    *f = (struct fetching){ budgets, .done = done, .arg = arg };
    if (fetch_sums(f, false, GS_SLICE(""), on_refreshed))
        return true;
    gs_free(f);
    return false;
}

static void
send_limits(struct node *n, struct admin_call *c, const struct admin_request *r,
            const struct survey *asked)
{
    struct gs_slice value = GS_SLICE("");
    struct json_out *j = admin_json(c);
    struct listing all;

    (void)admin_query(r, "value", &value);
    all = list_asked(n, r, value);
    prices_put_currency(j, snapshot_current(n->hub)->prices);
    json_karr(j, "limits");
    for (size_t i = 0; i < all.rows.count; i++)
        put_row(&all.rows.items[i], j);
    json_arr_end(j);
    json_karr(j, "missing");
    survey_put_failed(asked, j);
    json_arr_end(j);
    admin_json_send(c);
    gs_free(all.rows.items);
}

void
api_limits(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    with_sums(n, c, r, send_limits);
}

/* ---- the reset ---- */

/* Returns the total usage that resets have cleared from this budget in its present window. The
 * total only grows, so if another node reports at least our total, it has received our reset. */
static uint64_t
cleared_of(const struct node *n, uint64_t id, enum budget_reset reset, bool with_values)
{
    struct spending_window w =
        spending_window(reset, spending_wall_ms(n->spending, n->loop->now_ms));
    uint64_t sum = 0;

    for (int of_values = 0; of_values <= with_values; of_values++) {
        struct spending_row row = { "" };

        for (size_t at = 0; spending_next(n->spending, id, w, of_values, &row, &at);)
            sum += row.cleared;
    }
    return sum;
}

void
api_usage(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    struct budgets *b = feature_state(n, GROUP);

    mesh_clock_put(&b->clock, admin_json(c));
    admin_json_send(c);
}

void
api_cleared(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct budgets *b = feature_state(n, GROUP);
    uint64_t id, reset;

    if (!read_number(r, "budget", &id) || !read_number(r, "reset", &reset) ||
        reset > BUDGET_WEEKLY) {
        admin_error(c, 400, "GS0400", NULL, "the parameters are budget= and reset=");
        return;
    }
    json_ku64(admin_json(c), "cleared", cleared_of(n, id, (enum budget_reset)reset, true));
    keepers_hurry(&b->keepers); /* the resets of users come from there */
    admin_json_send(c);
}

struct resetting { /* in the arena of the request */
    struct node *node;
    struct admin_call *admin;
    struct gs_arena *arena;
    struct json_out *response;
    const char *path;
    /* The cleared_of() that a full node must reach, and a limited one, which gets only the resets
     * of its own users. */
    uint64_t cleared[2], until_ms;
    struct survey *survey;
    struct gs_timer pause;
};

static bool
has_reset(const struct resetting *t, const struct survey_answer *a)
{
    GS_ARENA_LOCAL(arena, 256);

    return a->status == 200 && tree_number(tree_parse_response(a->body, &arena), "cleared") >=
                                   (double)t->cleared[a->is_limited];
}

static void
on_responses(void *arg)
{
    struct resetting *t = arg;
    struct json_out *j = t->response;
    struct survey_answer a;
    size_t asked = 0;
    bool is_awaited = false;

    /* `t` may be freed with the request below, so its timer must not be armed. */
    GS_ASSERT(!gs_timer_armed(&t->pause));
    while (survey_next(t->survey, &asked, &a))
        is_awaited = is_awaited || !has_reset(t, &a);
    if (is_awaited && t->node->loop->now_ms < t->until_ms &&
        gs_fsm_is(&t->node->phase, NODE_READY) && t->node->duty == NODE_ACTIVE) {
        gs_loop_arm(t->node->loop, &t->pause, CONFIRM_PAUSE_MS);
        return;
    }
    json_ku64(j, "asked", asked + 1);
    json_karr(j, "missing");
    for (size_t at = 0; survey_next(t->survey, &at, &a);) {
        if (!has_reset(t, &a))
            survey_put_missing(j, a.node,
                               a.status == 200 ? "has not received the reset yet" : a.why);
    }
    json_arr_end(j);
    survey_free(t->survey);
    admin_json_send(t->admin);
}

static void
on_pause(struct gs_timer *timer)
{
    struct resetting *t = GS_CONTAINER(timer, struct resetting, pause);

    survey_free(t->survey);
    t->survey = survey_start(&t->node->peers, &(struct survey_options){ .path = t->path,
                                                                        .is_post = true,
                                                                        .wait_ms = CONFIRM_WAIT_MS,
                                                                        .nodes_max = MEMBERS_MAX,
                                                                        .only_own_site = true,
                                                                        .done = on_responses,
                                                                        .arg = t });
}

/* Returns true if a reset for this limit and caller applies to the row. The namespace of `caller`
 * is optional, so "triage" and "triage.shop" also match "shop/triage". `caller` can also be the
 * value of a header, such as the id of a user. */
static bool
is_meant(const struct listed *l, struct gs_slice limit, struct gs_slice caller)
{
    struct gs_slice name = caller_of(l), ns, first;

    if (!gs_slice_eq(l->budget->name, limit))
        return false;
    if (caller.len == 0 || gs_slice_eq(name, caller) || has_value(&l->row, caller))
        return true;
    if (!gs_slice_cut(&name, '/', &ns))
        return false;
    return gs_slice_eq(name, caller) || (gs_slice_cut(&caller, '.', &first) &&
                                         gs_slice_eq(first, name) && gs_slice_eq(caller, ns));
}

/* Returns the first row that the reset applies to. If there is none, or the names are ambiguous, it
 * sends an error and returns NULL. */
static const struct listed *
find_meant(struct admin_call *c, const struct listing *all, struct gs_slice limit,
           struct gs_slice caller)
{
    const struct listed *found = NULL;
    bool has_limit = false;

    for (const struct listed *l = all->rows.items; l && l < all->rows.items + all->rows.count;
         l++) {
        has_limit = has_limit || gs_slice_eq(l->budget->name, limit);
        if (!is_meant(l, limit, caller))
            continue;
        if (found && (found->budget->id != l->budget->id ||
                      (caller.len > 0 && value_of(&l->row).len == 0))) {
            admin_error(c, 400, "GS0400",
                        "write SERVICE.NAMESPACE and NAMESPACE/CALLER, and give the budgets of a "
                        "service different names",
                        "several budgets or callers have these names");
            return NULL;
        }
        found = found ? found : l;
    }
    if (!found && has_limit)
        admin_error(c, 404, CODE_POLICY_NOT_FOUND, "gossamer budgets lists the callers",
                    "budget %.*s has no usage of the caller %.*s", GS_SLICE_FMT(limit),
                    GS_SLICE_FMT(caller));
    else if (!found)
        admin_error(c, 404, CODE_POLICY_NOT_FOUND, "gossamer budgets lists the budgets",
                    "this service has no budget %.*s", GS_SLICE_FMT(limit));
    return found;
}

static void
confirm_reset(struct resetting *t, const struct rate_limit *budget)
{
    for (int is_limited = 0; is_limited <= 1; is_limited++)
        t->cleared[is_limited] = cleared_of(t->node, budget->id, budget->reset, !is_limited);
    t->until_ms = t->node->loop->now_ms + CONFIRM_MS;
    t->path = gs_arena_printf(t->arena, "/api/v1/cleared?budget=%" PRIu64 "&reset=%u", budget->id,
                              budget->reset);
    gs_timer_init(&t->pause, on_pause);
    on_pause(&t->pause);
}

static void
reset_limits(struct node *n, struct admin_call *c, const struct admin_request *r,
             const struct survey *asked GS_UNUSED)
{
    static const char *const names[] = { "service", "namespace", "limit", "caller" };
    struct gs_slice limit = GS_SLICE(""), caller = GS_SLICE("");
    const char *hint, *why = node_refuses(n, &hint);
    const struct listed *first;
    struct resetting *t;
    struct listing all;

    if (n->config->kubernetes.api_policy_only) {
        admin_error(c, 409, "GS0409",
                    "with kubectl, raise the budget in its RateLimit, or rename it to start at 0",
                    "cannot reset a budget: with kubernetes.api_policy_only, only the API server "
                    "can loosen a limit");
        return;
    }
    if (why)
        admin_error(c, 503, "GS0503", hint, "node %s %s", n->config->node, why);
    if (why || !params_known(c, r, names, GS_COUNT(names)))
        return;
    (void)admin_query(r, "limit", &limit);
    (void)admin_query(r, "caller", &caller);
    all = list_asked(n, r, caller);
    if ((first = find_meant(c, &all, limit, caller))) {
        t = gs_arena_alloc(r->arena, sizeof(*t));
        *t = (struct resetting){ n, c, r->arena, admin_json(c) };
        prices_put_currency(t->response, snapshot_current(n->hub)->prices);
        json_karr(t->response, "reset");
        for (const struct listed *l = first; l < all.rows.items + all.rows.count; l++) {
            if (!is_meant(l, limit, caller))
                continue;
            /* find_meant() has refused the request if the names match more than one budget. */
            GS_ASSERT(l->budget->id == first->budget->id);
            put_row(l, t->response);
            spending_reset(n->spending, l->budget->id, l->window, l->row.caller);
        }
        json_arr_end(t->response);
        budgets_keep(feature_state(n, GROUP));
        keepers_hurry(&((struct budgets *)feature_state(n, GROUP))->keepers);
        persist_save(n->persist, NULL);
        confirm_reset(t, first->budget);
    }
    gs_free(all.rows.items);
}

void
api_limits_reset(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    with_sums(n, c, r, reset_limits);
}

/* ---- findings and metrics ---- */

/* Reports the accounts that are used up, or else those at 80 % or more. The former keep the subject
 * of the latter, because that has not ended. */
static void
put_used(struct check_lines *lines, const struct listing *all, bool is_used_up)
{
    struct check_names names = { .count = 0 };

    GS_VEC_EACH(const struct listed, l, &all->rows) {
        /* Reservations alone are no reason to warn, because most of them are given back. */
        uint64_t used = l->budget->counts_tokens ? l->row.charged : l->row.used;
        uint64_t allowance = l->budget->allowance;
        char name[400];

        if (l->budget->per_run || used < allowance - allowance / 5 ||
            (used >= allowance) != is_used_up)
            continue;
        (void)snprintf(name, sizeof(name), "%.*s of %.*s for %.*s%s%.100s",
                       GS_SLICE_FMT(l->budget->name), GS_SLICE_FMT(l->service),
                       GS_SLICE_FMT(caller_of(l)), l->row.value[0] ? ", user " : "", l->row.value);
        check_about(lines, "the budget %s is at 80 %%", name);
        if (is_used_up)
            check_about(lines, "the budget %s is used up", name);
        check_names_add(&names, "%s (%" PRIu64 " %%)", name,
                        (uint64_t)(100.0 * (double)used / (double)allowance));
    }
    if (names.count > 0 && is_used_up)
        check_put(lines, GROUP, "budget-used", CHECK_WARNING, "gossamer budgets",
                  "these budgets are used up, so their calls are refused: %s",
                  check_names_text(&names));
    else if (names.count > 0)
        check_put(lines, GROUP, "budget-used", CHECK_WARNING, "gossamer budgets",
                  "at least 80 %% of these budgets is used: %s", check_names_text(&names));
}

static void
put_usage(struct check_lines *lines, const struct node *n)
{
    struct listing all = list_all(n, GS_SLICE(""), GS_SLICE(""), GS_SLICE(""), false);
    struct check_names runless = { .count = 0 };

    put_used(lines, &all, true);
    put_used(lines, &all, false);
    GS_VEC_EACH(const struct listed, l, &all.rows) {
        if (lacks_run(l) && l->share >= RUNLESS_SHARE)
            check_names_add(&runless, "%.*s of %.*s for %.*s (%.0f %%)",
                            GS_SLICE_FMT(l->budget->name), GS_SLICE_FMT(l->service),
                            GS_SLICE_FMT(caller_of(l)), 100 * l->share);
    }
    gs_free(all.rows.items);
    if (runless.count > 0)
        check_put(lines, GROUP, "budget-runs", CHECK_WARNING,
                  "make these callers send traceparent, or start them with gossamer exec",
                  "a part of the usage has no run, so these budgets do not limit it: %s",
                  check_names_text(&runless));
}

static void
put_findings(struct check_lines *lines, const struct node *n)
{
    const struct budgets *b = feature_state(n, GROUP);
    struct spending_counters now = spending_counters(n->spending);
    int64_t error_ms = mesh_clock_error_ms(&b->clock);

    if (!lines->only_own)
        put_usage(lines, n);
    if (now.dropped > b->swept.dropped || now.pooled > b->swept.pooled)
        check_put(lines, GROUP, "budget-room", CHECK_WARNING,
                  "use fewer budgets with per: caller, a shorter window, or trusted_namespaces",
                  "budgets have too many callers, users and restarts, so some usage is pooled or "
                  "not counted, or a tenant's calls are refused");
    if (now.pooled_values > b->swept.pooled_values)
        check_put(lines, GROUP, "budget-values", CHECK_WARNING, "use a shorter window",
                  "a budget has too many values on this node, so new users share one account, and "
                  "new runs have no limit");
    if (now.accounts > 0 && b->clock.is_compared && llabs(error_ms) > CLOCK_ERROR_MAX_MS)
        check_put(lines, GROUP, "budget-clock", CHECK_WARNING, "timedatectl",
                  "this node's clock is %" PRId64 " s %s; its budgets use the time of other nodes",
                  (int64_t)llabs(error_ms) / 1000, error_ms > 0 ? "ahead" : "behind");
}

static void
put_series(struct gs_buf *o, const char *name, const struct listed *l, uint64_t value)
{
    char text[MONEY_TEXT];

    (void)gs_buf_put_str(o, name);
    metrics_label(o, "{namespace", l->ns);
    metrics_label(o, ",service", l->service);
    metrics_label(o, ",policy", l->budget->object);
    metrics_label(o, ",limit", l->budget->name);
    metrics_label(o, ",caller", caller_of(l));
    (void)gs_buf_printf(o, ",unit=\"%s\"} %s\n", budgets_unit(l->budget),
                        budgets_amount_text(l->budget, value, text));
}

/* Users get no series, because their names are private. The account of their caller gets the usage
 * of its largest user instead, so that one alert covers all budgets. */
static struct listing
list_series(const struct node *n)
{
    struct listing all = list_all(n, GS_SLICE(""), GS_SLICE(""), GS_SLICE(""), false);
    GS_ARENA_LOCAL(arena, 4096);
    GS_MAP_LOCAL(series, gs_rng_next(&n->loop->rng));
    size_t kept = 0;

    GS_VEC_EACH(const struct listed, l, &all.rows) {
        struct gs_slice key =
            GS_ARENA_SLICE(&arena, "%" PRIu64 " %.*s/%.*s %.*s", l->budget->id, GS_SLICE_FMT(l->ns),
                           GS_SLICE_FMT(l->service), GS_SLICE_FMT(caller_of(l)));
        struct listed *same = gs_map_find(&series, key);

        if (is_of_run(l))
            continue;
        if (same) {
            same->row.used = GS_MAX(same->row.used, l->row.used);
        } else {
            all.rows.items[kept] = *l;
            (void)gs_map_put(&series, key, &all.rows.items[kept++]);
        }
    }
    all.rows.count = kept;
    return all;
}

static void
put_metrics(const struct node *n, struct gs_buf *o)
{
    const struct budgets *b = feature_state(n, GROUP);
    struct listing all = list_series(n);
    struct spending_counters c = spending_counters(n->spending);

    metrics_family(o, "gossamer_budget_used", "gauge",
                   "Money, tokens or requests that the whole mesh has used in the present window. "
                   "With a budget for each user, it is the usage of the largest user.");
    for (size_t i = 0; i < all.rows.count; i++)
        put_series(o, "gossamer_budget_used", &all.rows.items[i], all.rows.items[i].row.used);
    metrics_family(o, "gossamer_budget_allowed", "gauge",
                   "Money, tokens or requests that a budget allows in each window.");
    GS_VEC_EACH(const struct listed, l, &all.rows) {
        if (!lacks_run(l))
            put_series(o, "gossamer_budget_allowed", l, l->budget->allowance);
    }
    gs_free(all.rows.items);
    metrics_value(o, "gossamer_budget_shares_dropped_total", "counter",
                  "Times that the usage of a process did not fit into memory or into a record.",
                  (double)c.dropped);
    metrics_value(o, "gossamer_budget_requests_pooled_total", "counter",
                  "Requests that were charged to a common account, for too many callers or values.",
                  (double)(c.pooled + c.pooled_values));
    metrics_value(o, "gossamer_budget_records_malformed_total", "counter",
                  "Records of usage from other nodes that are malformed, or exceed their invite.",
                  (double)b->malformed);
    metrics_value(o, "gossamer_budget_reports_failed_total", "counter",
                  "Reports of the usage of users that a keeper has not acknowledged.",
                  (double)b->keepers.failed);
}

const struct feature budgets_feature = {
    .name = GROUP,
    .stage = FEATURE_HAS_MODEL,
    .create = budgets_new,
    .start = budgets_start,
    .on_flush = budgets_on_flush,
    .on_event = budgets_on_event,
    .save = budgets_save,
    .load = budgets_load,
    .stop = budgets_stop,
    .hand_over = budgets_hand_over,
    .on_drained = budgets_on_drained,
    .free = budgets_free,
    .refresh = refresh,
    .put_findings = put_findings,
    .put_metrics = put_metrics,
};
