/* gather.c - queries all nodes, and merges their lists into one response. A survey (survey_start())
 * sends the requests, and passes the responses on item by item. Unless the caller merges the items
 * itself, they are kept up to GATHER_LIST_BYTES, and sorted by time. */
#include "mesh/node/api/gather.h"

#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/config/config.h"
#include "mesh/model/config/json.h"
#include "mesh/node/history/departure.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/survey.h"

#define WAIT_MS 1000

/* One item of the list. It is kept as JSON text, which takes a tenth of the memory of a tree. */
struct item {
    /* `number` is the order in which the items were read. `cost` is roughly the item's size in
     * bytes; see tree_next_item(). */
    size_t number, cost;
    bool is_limited;            /* the item comes from a limited node */
    bool is_minor, prefers_old; /* see gather.minor_key */
    char time[32];
    char text[];
};

struct gathering {
    struct node *node;
    struct admin_call *admin;
    struct gather o;
    struct survey *survey;
    GS_VEC(struct item *) items;
    /* The approximate size of all `items` in bytes, and the number of items that shorten() has
     * removed. */
    size_t cost, left_out;
    bool is_local_cut;
    struct json_out *response; /* set once all nodes have responded */
    struct gs_timer turn;      /* fires to write the next part of the response */
};

/* ---- the list ---- */

static int
compare_times(const void *x, const void *y)
{
    const struct item *a = *(struct item *const *)x, *b = *(struct item *const *)y;

    return strcmp(a->time, b->time) ?: GS_CMP(a->number, b->number);
}

/* Sorts the items that are most worth keeping to the front: those of full nodes, and among them the
 * newest. The items of limited nodes come last, because such a node could forge their time. */
static int
compare_worth(const void *x, const void *y)
{
    const struct item *a = *(struct item *const *)x, *b = *(struct item *const *)y;

    if (a->is_limited != b->is_limited)
        return a->is_limited - b->is_limited;
    if (a->is_minor != b->is_minor)
        return a->is_minor - b->is_minor;
    return a->prefers_old ? compare_times(x, y) : compare_times(y, x);
}

static void
shorten(struct gathering *g)
{
    qsort(g->items.items, g->items.count, sizeof(struct item *), compare_worth);
    for (; g->cost > GATHER_LIST_BYTES; g->left_out++) {
        struct item *last = g->items.items[--g->items.count];

        g->cost -= last->cost;
        gs_free(last);
    }
}

/* Adds an item to the list. The list may exceed its limit by half before it is shortened, so that
 * it is not sorted again for each new item. */
static void
keep(struct gathering *g, const struct tree *tree, size_t cost, const struct survey_answer *from)
{
    struct item *item;
    GS_BUF_LOCAL(text, TREE_RESPONSE_MAX);

    struct json_out j = { &text };
    json_tree(&j, tree);
    item = gs_zalloc(sizeof(*item) + text.len + 1);
    item->number = g->items.count + g->left_out;
    item->cost = cost > text.len ? cost : text.len;
    item->is_limited = from->is_limited;
    item->prefers_old = g->o.minor_key != NULL;
    item->is_minor = g->o.minor_key && tree_find(tree, g->o.minor_key);
    (void)snprintf(item->time, sizeof(item->time), "%s", tree_text_or(tree, "time", ""));
    memcpy(item->text, gs_buf_cstr(&text), text.len);
    *GS_VEC_PUSH(&g->items) = item;
    g->cost += item->cost;
    if (g->cost > GATHER_LIST_BYTES / 2 * 3)
        shorten(g);
}

static void
write_items(struct gathering *g, struct json_out *j)
{
    if (g->cost > GATHER_LIST_BYTES)
        shorten(g);
    GS_VEC_SORT(&g->items, compare_times);
    if (g->left_out > 0)
        json_ku64(j, "left_out", g->left_out);
    json_karr(j, g->o.list);
    for (size_t i = 0; i < g->items.count; i++) {
        json_raw(j, gs_slice_str(g->items.items[i]->text));
        gs_free(g->items.items[i]);
    }
    json_arr_end(j);
    gs_free(g->items.items);
}

/* ---- responses ---- */

static void
set_node(struct tree *item, const char *key, struct gs_slice node, struct gs_arena *arena)
{
    struct tree *value = tree_find(item, key);

    if (!value) {
        struct tree_pair *pairs = gs_arena_alloc(arena, (item->count + 1) * sizeof(*pairs));

        for (size_t i = 0; i < item->count; i++)
            pairs[i] = item->pairs[i];
        value = gs_arena_alloc(arena, sizeof(*value));
        pairs[item->count++] = (struct tree_pair){ .key = gs_slice_str(key), .value = value };
        item->pairs = pairs;
    }
    *value = (struct tree){ .kind = TREE_SCALAR, .text = gs_arena_copy(arena, node) };
}

static bool
is_flat_map(const struct tree *t)
{
    return t->kind == TREE_MAP && GS_ALL(i, t->count, t->pairs[i].value->kind == TREE_SCALAR);
}

static bool
has_usual_shape(struct gs_slice key, const struct tree *t)
{
    if (gs_slice_eq(key, GS_SLICE("tries")))
        return t->kind == TREE_SEQ && GS_ALL(i, t->count, is_flat_map(t->items[i]));
    if (gs_slice_eq(key, GS_SLICE("headers")))
        return t->kind == TREE_SEQ && GS_ALL(i, t->count, t->items[i]->kind == TREE_SCALAR);
    return gs_slice_eq(key, GS_SLICE("spent_ms")) ? is_flat_map(t) : t->kind == TREE_SCALAR;
}

/* Removes the members of a limited node's item that have an unusual shape. If `caller` were a map,
 * for example, the dashboard would take it for the attributes of an element. */
static struct tree *
without_odd_members(struct tree *item)
{
    size_t kept = 0;

    for (size_t i = 0; i < item->count; i++) {
        if (has_usual_shape(item->pairs[i].key, item->pairs[i].value))
            item->pairs[kept++] = item->pairs[i];
    }
    item->count = kept;
    return item;
}

static enum survey_piece
read_item(void *arg, const struct survey_answer *from, size_t *at, size_t *cost)
{
    struct gathering *g = arg;
    GS_ARENA_LOCAL(arena, 4096);
    struct tree *item;
    gs_err e = tree_next_item(from->body, g->o.list, at, &arena, &item, cost);

    if (e != GS_E_OK)
        return e == GS_E_NOT_FOUND ? SURVEY_END : SURVEY_INVALID;
    if (g->o.node_key)
        set_node(item, g->o.node_key, from->node, &arena);
    if (from->is_limited && g->o.merge_limited)
        g->o.merge_limited(g->o.arg, item, from, cost);
    else if (g->o.merge)
        g->o.merge(g->o.arg, item);
    else
        keep(g, from->is_limited ? without_odd_members(item) : item, *cost, from);
    return SURVEY_PIECE;
}

static void
write_part(struct gs_timer *t)
{
    struct gathering *g = GS_CONTAINER(t, struct gathering, turn);

    if (g->o.write_some && g->o.write_some(g->o.arg, g->response)) {
        gs_loop_arm(g->node->loop, t, 1);
        return;
    }
    if (g->o.finish)
        g->o.finish(g->o.arg, g->response);
    else
        write_items(g, g->response);
    admin_json_send(g->admin);
    gs_free(g);
}

/* A list of the present moment lacks nothing of a node that has left. But a node that counts as
 * dead may only be cut off, and still have items. */
static void
put_departure(void *arg, const struct departure *d)
{
    struct gathering *g = arg;

    if ((g->o.since_ms > 0 || d->is_member) && !(g->o.only_own_site && d->is_in_other_site))
        survey_put_missing(g->response, d->name, departure_why(d));
}

static void
on_answers(void *arg)
{
    struct gathering *g = arg;
    struct json_out *j;

    if (!g->admin) {
        survey_free(g->survey);
        g->o.finish(g->o.arg, NULL);
        gs_free(g);
        return;
    }
    j = g->response = admin_json(g->admin);
    json_karr(j, "missing");
    if (g->is_local_cut)
        survey_put_missing(j, gs_slice_str(g->node->config->node), "has too many items");
    survey_put_failed(g->survey, j);
    if (!g->o.is_asked && !terms_are_limited(&g->node->config->invite))
        features_each_departure(g->node, g->o.since_ms, put_departure, g);
    json_arr_end(j);
    if (survey_unasked(g->survey) > 0)
        json_ku64(j, "unasked", survey_unasked(g->survey));
    if (terms_are_limited(&g->node->config->invite))
        json_kbool(j, "only_this_node", true);
    survey_free(g->survey);
    gs_timer_init(&g->turn, write_part);
    write_part(&g->turn);
}

/* ---- this node ---- */

static void
write_local(struct node *n, const struct gather *o, struct gs_buf *out)
{
    gs_buf_init(out, TREE_RESPONSE_MAX);
    struct json_out j = { out };
    json_obj(&j);
    json_karr(&j, o->list);
    o->local(n, o->arg, &j);
    json_arr_end(&j);
    json_obj_end(&j);
}

static void
read_local(struct gathering *g)
{
    struct survey_answer self = { .node = gs_slice_str(g->node->config->node) };
    enum survey_piece piece = SURVEY_PIECE;
    GS_BUF_LOCAL(text, 0);

    write_local(g->node, &g->o, &text);
    self.body = gs_buf_slice(&text);
    for (size_t at = 0, cost; piece == SURVEY_PIECE;)
        piece = read_item(g, &self, &at, &cost);
    g->is_local_cut = piece == SURVEY_INVALID;
}

void
gather_reply(struct node *n, struct admin_call *c, const struct gather *o)
{
    struct gs_buf out;

    write_local(n, o, &out);
    admin_reply_json(c, 200, &out);
}

static bool
is_asked(void *arg, const struct roster_node *r)
{
    const struct gathering *g = arg;

    return !g->o.is_asked || g->o.is_asked(g->node, r);
}

void
gather_start(struct node *n, struct admin_call *c, const struct gather *o)
{
    struct gathering *g = gs_zalloc(sizeof(*g));

    g->node = n;
    g->admin = c;
    g->o = *o;
    if (o->local)
        read_local(g);
    g->survey = survey_start(
        &n->peers, &(struct survey_options){
                       .path = o->path,
                       .wait_ms = WAIT_MS,
                       .only_own_site = o->only_own_site,
                       .is_post = o->is_post,
                       .nodes_max = o->nodes_max,
                       .done = on_answers,
                       .arg = g,
                       .is_asked = is_asked,
                       .asks = terms_are_limited(&n->config->invite) ? SURVEY_NOBODY : SURVEY_ALL,
                       .read = read_item });
}

const char *
gather_path(const struct admin_request *r, const char *prefix)
{
    return gs_arena_printf(r->arena, "/api/v1/%s%.*s", prefix, (int)r->query.len,
                           r->query.len > 0 ? r->query.ptr : "");
}
