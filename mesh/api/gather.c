/* gather.c - queries all nodes, and merges their lists into one response. */
#include "mesh/api/gather.h"

#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/vec.h>

#include "mesh/config/config.h"
#include "mesh/config/json.h"
#include "mesh/node/node.h"
#include "mesh/peers/survey.h"

#define LIST_BYTES_MAX TREE_RESPONSE_MAX
#define WAIT_MS 1000

struct gathering {
    struct node *node;
    struct admin_call *admin;
    struct gs_arena arena;
    struct gather o;
    struct gs_buf local;
    struct survey *survey;
    GS_VEC(const struct tree *) items;
};

/* False: it is not valid. */
static bool
add_items(struct gathering *g, struct gs_slice body,
          void (*merge)(void *arg, const struct tree *item))
{
    const struct tree *root = tree_parse_response(body, &g->arena);
    const struct tree *list = root ? tree_find(root, g->o.list) : NULL;

    if (!list || list->kind != TREE_SEQ)
        return false;
    for (size_t i = 0; i < list->count; i++) {
        if (merge)
            merge(g->o.arg, list->items[i]);
        else
            *GS_VEC_PUSH(&g->items) = list->items[i];
    }
    if (merge) { /* the tree is not needed any more */
        gs_arena_fini(&g->arena);
        gs_arena_init(&g->arena, NULL, 0, 4096);
    }
    return true;
}

static int
compare_times(const void *a, const void *b)
{
    const struct tree *x = tree_find(*(const struct tree *const *)a, "time");
    const struct tree *y = tree_find(*(const struct tree *const *)b, "time");

    return gs_slice_cmp(x ? x->text : GS_SLICE(""), y ? y->text : GS_SLICE(""));
}

static void
write_missing(struct gathering *g, struct json_out *j)
{
    struct survey_answer a;

    json_karr(j, "missing");
    if (g->o.local && !add_items(g, gs_buf_slice(&g->local), g->o.merge)) {
        json_obj(j);
        json_kstr(j, "node", g->node->config->node);
        json_kstr(j, "why", "has too many items");
        json_obj_end(j);
    }
    for (size_t at = 0; survey_next(g->survey, &at, &a);) {
        const char *why = a.status != 200 ? a.why : "has sent an invalid response";

        if (a.status == 200 &&
            add_items(g, a.body,
                      a.is_limited && g->o.merge_limited ? g->o.merge_limited : g->o.merge))
            continue;
        json_obj(j);
        json_kslice(j, "node", a.node);
        json_kstr(j, "why", why);
        json_obj_end(j);
    }
    json_arr_end(j);
}

/* The first of the newest items that fit into the response. */
static size_t
first_that_fits(const struct gathering *g)
{
    size_t first = g->items.count;
    struct gs_buf text;
    struct json_out j;

    gs_buf_init(&text, LIST_BYTES_MAX / 4 * 3);
    for (; first > 0; first--) {
        json_init(&j, &text);
        json_tree(&j, g->items.items[first - 1]);
        if (text.failed)
            break;
    }
    gs_buf_fini(&text);
    return first;
}

static void
write_items(struct gathering *g, struct json_out *j)
{
    size_t first;

    if (g->items.count > 0)
        qsort(g->items.items, g->items.count, sizeof(const struct tree *), compare_times);
    first = first_that_fits(g);
    if (first > 0)
        json_ku64(j, "left_out", first);
    json_karr(j, g->o.list);
    for (size_t i = first; i < g->items.count; i++)
        json_tree(j, g->items.items[i]);
    json_arr_end(j);
}

static void
on_answers(void *arg)
{
    struct gathering *g = arg;
    struct json_out *j = admin_json(g->admin);

    write_missing(g, j);
    if (terms_are_limited(&g->node->config->invite))
        json_kbool(j, "only_this_node", true);
    if (g->o.finish)
        g->o.finish(g->o.arg, j);
    else
        write_items(g, j);
    admin_json_send(g->admin);
    survey_free(g->survey);
    gs_buf_fini(&g->local);
    gs_free(g->items.items);
    gs_arena_fini(&g->arena);
    gs_free(g);
}

static void
write_local(struct node *n, const struct gather *o, struct gs_buf *out)
{
    struct json_out j;

    gs_buf_init(out, LIST_BYTES_MAX);
    json_init(&j, out);
    json_obj(&j);
    json_karr(&j, o->list);
    o->local(n, o->arg, &j);
    json_arr_end(&j);
    json_obj_end(&j);
}

void
gather_reply(struct node *n, struct admin_call *c, const struct gather *o)
{
    struct gs_buf out;

    write_local(n, o, &out);
    admin_reply_json(c, 200, &out);
}

void
gather_start(struct node *n, struct admin_call *c, const struct gather *o)
{
    struct gathering *g = gs_zalloc(sizeof(*g));

    g->node = n;
    g->admin = c;
    g->o = *o;
    gs_arena_init(&g->arena, NULL, 0, 4096);
    if (o->local)
        write_local(n, o, &g->local);
    g->survey = survey_start(&n->peers,
                             &(struct survey_options){ .path = o->path,
                                                       .wait_ms = WAIT_MS,
                                                       .done = on_answers,
                                                       .arg = g,
                                                       .asks = terms_are_limited(&n->config->invite)
                                                                   ? SURVEY_NOBODY
                                                                   : SURVEY_ALL });
}

const char *
gather_path(const struct admin_request *r, const char *prefix)
{
    return gs_arena_printf(r->arena, "/api/v1/%s%.*s", prefix, (int)r->query.len,
                           r->query.len > 0 ? r->query.ptr : "");
}
