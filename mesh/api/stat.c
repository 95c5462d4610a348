/* stat.c - services, endpoints, and requests with their latency. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>
#include <gossamer/proxy.h>

#include "mesh/api/gather.h"
#include "mesh/api/params.h"
#include "mesh/telemetry/traffic.h"
#include "mesh/config/config.h"
#include "mesh/node/node.h"
#include "mesh/node/services.h"

struct filter { /* ?namespace=&service= */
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

void
api_services(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct filter f = filter_of(r);
    struct gs_buf out;
    struct json_out j;

    gs_buf_init(&out, 16u << 20);
    json_init(&j, &out);
    model_services_json(n->model, f.ns, f.service, &j);
    admin_reply_json(c, 200, &out);
}

void
api_endpoints(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct filter f = filter_of(r);
    struct model_runtime reading = node_runtime(n);
    struct gs_buf out;
    struct json_out j;

    gs_buf_init(&out, 16u << 20);
    json_init(&j, &out);
    model_endpoints_json(n->model, f.ns, f.service, &reading, &j);
    admin_reply_json(c, 200, &out);
}

/* ---- stat, edges and top ----
 *
 *     GET /api/v1/stat[?mesh=true&by=service|node|caller]   of this node, or of all
 *     GET /api/v1/edges, /api/v1/top[?mesh=false]           of all nodes
 *     GET /api/v1/traffic/VIEW                              for the node that adds them up
 *
 * Counts are from the start of each node. Rates and quantiles cover window_s. */

static const struct view {
    const char *name;
    unsigned options; /* enum traffic_option */
    enum stat_span span;
    bool edges; /* only outbound, and of all nodes by default */
} views[] = {
    { "stat", TRAFFIC_BY_SUBSET, STAT_MINUTE, false },
    { "edges", TRAFFIC_BY_CALLER, STAT_MINUTE, true },
    { "top", TRAFFIC_BY_CALLER | TRAFFIC_BY_SUBSET | TRAFFIC_BUSIEST_FIRST, STAT_SECONDS, true },
};

struct counting {
    const struct node *node;
    const struct view *view;
    struct traffic *traffic;
    double seconds;
    uint32_t cell; /* for add_caller() */
};

static bool
wanted(const struct filter *f, const struct stat_label *l)
{
    return (f->ns.len == 0 || gs_slice_eq(f->ns, l->ns)) &&
           (f->service.len == 0 || gs_slice_eq(f->service, l->service));
}

static void
add_caller(void *arg, const struct stat_caller *c)
{
    const struct counting *k = arg;
    const struct node *n = k->node;
    struct stat_recent recent;

    stat_window_delta(n->window, k->view->span, k->cell, c, &recent);
    traffic_add(k->traffic, n->config->node, stat_names_at(n->stat_names, k->cell), c, &recent,
                k->seconds);
}

/* With the requests of this node. NULL: an error was sent. */
static struct counting *
count_here(struct node *n, struct admin_call *c, const struct admin_request *r,
           const struct view *v, unsigned options)
{
    static const struct value_type words = { .kind = VALUE_WORD, .words = "service|node|caller" };
    static const unsigned by_word[] = { 0, TRAFFIC_BY_NODE, TRAFFIC_BY_CALLER };
    struct filter f = filter_of(r);
    uint32_t by = v->edges ? 0 : 1;
    struct counting *k;

    if (!params_value(c, r, "by", &words, &by))
        return NULL;
    k = gs_alloc(sizeof(*k));
    *k = (struct counting){ n, v, traffic_new(v->options | options | by_word[by]),
                            stat_window_seconds(n->window, v->span), 0 };
    for (; k->cell < stat_names_end(n->stat_names); k->cell++) {
        const struct stat_label *l = stat_names_at(n->stat_names, k->cell);

        if (l && wanted(&f, l) && (!v->edges || l->direction == STAT_OUTBOUND))
            proxy_stat_callers(n->proxy, k->cell, add_caller, k);
    }
    return k;
}

static void
merge(void *arg, const struct tree *row)
{
    traffic_merge(((struct counting *)arg)->traffic, row);
}

static void
finish(void *arg, struct json_out *j)
{
    struct counting *k = arg;

    json_key(j, k->view->name);
    json_arr(j);
    traffic_write(k->traffic, j);
    json_arr_end(j);
    json_kdouble(j, "window_s", k->seconds);
    traffic_free(k->traffic);
    gs_free(k);
}

static void
reply_here(struct admin_call *c, struct counting *k)
{
    struct gs_buf out;
    struct json_out j;

    gs_buf_init(&out, 16u << 20);
    json_init(&j, &out);
    json_obj(&j);
    finish(k, &j);
    json_key(&j, "missing");
    json_arr(&j);
    json_arr_end(&j);
    json_obj_end(&j);
    admin_reply_json(c, 200, &out);
}

static void
reply(struct node *n, struct admin_call *c, const struct admin_request *r, const struct view *v)
{
    const char *path = gather_path(r, gs_arena_printf(r->arena, "traffic/%s?", v->name));
    bool mesh = v->edges;
    struct counting *k = params_switch(c, r, "mesh", &mesh) ? count_here(n, c, r, v, 0) : NULL;

    if (k && mesh)
        gather_start(n, c, &(struct gather){ v->name, path, NULL, merge, finish, k });
    else if (k)
        reply_here(c, k);
}

void
api_stat(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    reply(n, c, r, &views[0]);
}

void
api_edges(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    reply(n, c, r, &views[1]);
}

void
api_top(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    reply(n, c, r, &views[2]);
}

void
api_traffic(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct counting *k;

    for (size_t i = 0; i < GS_COUNT(views); i++) {
        if (!gs_slice_eq(r->rest, gs_slice_str(views[i].name)))
            continue;
        if ((k = count_here(n, c, r, &views[i], TRAFFIC_FOR_NODE)))
            reply_here(c, k);
        return;
    }
    admin_error(c, 400, "GS0400", "ask for stat, edges or top", "no such view");
}
