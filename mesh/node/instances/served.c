/* served.c - asks each healthy instance with `models: auto` for its models. Start reading at
 * served_poll(). */
#include "mesh/node/instances/served.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/base/netns.h>
#include <gossamer/base/tree.h>
#include <gossamer/limits/agents.h>
#include <gossamer/limits/inference.h>
#include <gossamer/limits/requests.h>
#include <gossamer/proxy.h>

#include "mesh/model/config/json.h"
#include "mesh/node/fetch/fetch.h"
#include "mesh/node/instances/health.h"
#include "mesh/node/instances/instances.h"
#include "mesh/node/instances/workloads.h"
#include "mesh/node/node.h"

struct reader { /* follows the models of one instance */
    struct served *all;
    struct gs_addr address;
    char *models;        /* NULL: not read yet */
    struct fetch *fetch; /* NULL between two reads */
    struct gs_buf body;
    unsigned status;
    uint64_t due_ms; /* of the next read; 0: as soon as the instance is healthy */
    char problem[160];
    bool is_stale;   /* the list may have changed since the last read began */
    bool is_used;    /* since the last sweep */
    bool is_dropped; /* a sweep has removed it, and it is freed when its read has ended */
};

struct served {
    struct node *node;
    GS_VEC(struct reader *) readers; /* sorted by address */
    struct h1_pool *pool;            /* NULL until the first read */
    struct gs_timer timer;
    bool is_running;
};

/* ---- the response ---- */

static gs_err
add_name(const struct tree *name, struct gs_buf *out, size_t *count)
{
    if (!name || name->kind != TREE_SCALAR || tree_is_null(name))
        return GS_E_OK;
    /* A star would make the name a pattern. */
    if (!serving_is_model_name(name->text) || gs_slice_find(name->text, '*') >= 0)
        return GS_E_LIMIT;
    if (out->len > 0 && serving_has_model(gs_buf_cstr(out), name->text))
        return GS_E_OK;
    if (*count == MODEL_NAMES_MAX ||
        out->len + 1 + name->text.len + strlen("," MODELS_MORE) > SERVED_MODELS_BYTES_MAX)
        return GS_E_LIMIT;
    (void)gs_buf_printf(out, "%s%s", (*count)++ > 0 ? "," : "", name->text.ptr);
    return GS_E_OK;
}

static gs_err
add_names(const struct tree *data, struct gs_buf *out)
{
    bool is_complete = true;
    size_t count = 0;

    for (size_t i = 0; data->kind == TREE_SEQ && i < data->count; i++) {
        /* llama.cpp accepts further names for a model, and lists them as its aliases. */
        const struct tree *aliases = tree_find(data->items[i], "aliases");

        is_complete &= add_name(tree_find(data->items[i], "id"), out, &count) == GS_E_OK;
        for (size_t k = 0; aliases && aliases->kind == TREE_SEQ && k < aliases->count; k++)
            is_complete &= add_name(aliases->items[k], out, &count) == GS_E_OK;
    }
    if (!is_complete)
        (void)gs_buf_put_str(out, count > 0 ? "," MODELS_MORE : MODELS_MORE);
    else if (count == 0 || strcmp(gs_buf_cstr(out), MODELS_UNREAD) == 0) /* a model can be "auto" */
        (void)gs_buf_put_str(out, MODELS_NONE);
    return is_complete ? GS_E_OK : GS_E_LIMIT;
}

gs_err
served_parse(struct gs_slice json, struct gs_buf *out)
{
    const struct tree *document, *data;
    gs_err e = GS_E_MALFORMED;
    GS_ARENA_LOCAL(arena, 4096);

    document = tree_from_json(json, &arena);
    data = document ? tree_find(document, "data") : NULL;
    /* An Ollama that has no model yet sends null instead of an empty list. */
    if (data && (data->kind == TREE_SEQ || tree_is_null(data)))
        e = add_names(data, out);
    return e;
}

/* ---- one read ---- */

static void
reader_free(struct reader *r)
{
    gs_buf_fini(&r->body);
    gs_free(r->models);
    gs_free(r);
}

static void
on_head(void *arg, const struct head *h)
{
    ((struct reader *)arg)->status = h->status;
}

static void
on_data(void *arg, struct gs_slice bytes)
{
    struct reader *r = arg;

    if (gs_buf_put_slice(&r->body, bytes) != GS_E_OK)
        fetch_cancel(r->fetch);
}

static void
set_problem(struct reader *r, const char *problem)
{
    if (problem[0] && strcmp(problem, r->problem) != 0)
        LOG_WARN("models.unread", "endpoint=%s why=\"%s\"", GS_ADDR_TEXT_OF(&r->address), problem);
    (void)snprintf(r->problem, sizeof(r->problem), "%s", problem);
}

/* Writes the models of a response to `models`. Leaves that empty if the response has no list. */
static void
read_response(struct reader *r, const char *error, struct gs_buf *models)
{
    char problem[sizeof(r->problem)] = "";
    gs_err e;

    if (error)
        (void)snprintf(problem, sizeof(problem), "%s", error);
    else if (r->status != 200)
        (void)snprintf(problem, sizeof(problem), "status %u", r->status);
    else if (r->body.failed)
        (void)snprintf(problem, sizeof(problem), "the response is too large");
    else if ((e = served_parse(gs_buf_slice(&r->body), models)) == GS_E_MALFORMED)
        (void)snprintf(problem, sizeof(problem), "the response is no list of models");
    else if (e == GS_E_LIMIT)
        (void)snprintf(problem, sizeof(problem),
                       "some models are left out: at most %d plain names of %d bytes in all",
                       MODEL_NAMES_MAX, SERVED_MODELS_BYTES_MAX);
    set_problem(r, problem);
}

static void
on_closed(void *arg, const struct fetch_result *result)
{
    GS_BUF_LOCAL(models, SERVED_MODELS_BYTES_MAX + 1);
    struct reader *r = arg;
    struct node *n = r->all->node;

    r->fetch = NULL;
    if (r->is_dropped) {
        reader_free(r);
        return;
    }
    if (r->all->is_running)
        read_response(r, result->error, &models);
    gs_buf_fini(&r->body);
    /* Only a failed connection or a 5xx is likely to pass by itself, and so worth a quick retry. */
    r->due_ms =
        n->loop->now_ms + (r->status > 0 && r->status < 500 ? SERVED_READ_MS : SERVED_RETRY_MS);
    if (models.len > 0 && (!r->models || strcmp(r->models, gs_buf_cstr(&models)) != 0)) {
        gs_free(r->models);
        r->models = gs_strdup(gs_buf_cstr(&models));
        LOG_INFO("models.changed", "endpoint=%s models=\"%.200s\"", GS_ADDR_TEXT_OF(&r->address),
                 r->models);
        (void)node_instances_update(n);
    }
}

static void
start_read(struct reader *r, const struct workload *w, const struct workload_port *p)
{
    static const struct fetch_events events = { on_head, on_data, .closed = on_closed };
    /* A pod is called from inside, because a connection from this host would be captured, and the
     * pod's policies would apply to it. */
    const struct gs_netns_path path = { w->pod.netns, GS_NETNS_INBOUND };
    bool http2 = p->protocol == WORKLOAD_HTTP2 || p->protocol == WORKLOAD_GRPC;
    struct served *all = r->all;
    char address[GS_ADDR_TEXT];

    all->pool = all->pool ?: h1_pool_new();
    r->status = 0;
    r->is_stale = false;
    gs_buf_init(&r->body, SERVED_RESPONSE_BYTES_MAX);
    r->fetch = fetch_start(&(struct fetch_options){
        .loop = all->node->loop,
        .protocol = http2 ? FETCH_HTTP2 : FETCH_HTTP1,
        .address = p->is_localhost ? gs_listen_localhost(r->address.port) : r->address,
        .path = path.netns != 0 ? &path : NULL,
        .pool = all->pool,
        /* Ollama on loopback refuses a Host that is not its address. */
        .request = { .method = GS_SLICE("GET"),
                     .authority = gs_slice_str(p->check.host ?: gs_addr_text(&r->address, address)),
                     .path = GS_SLICE("/v1/models") },
        .timeout_ms = MODEL_LIST_WAIT_MS,
        .times_body = true,
        .events = &events,
        .arg = r });
    if (!r->fetch)
        set_problem(r, "the node could not open a socket");
}

/* ---- all instances ---- */

static struct reader *
get_reader(struct served *all, const struct gs_addr *a)
{
    size_t at = GS_VEC_LOWER_BOUND(&all->readers, r, gs_addr_cmp(&(*r)->address, a) < 0);

    if (at == all->readers.count || !gs_addr_eq(&all->readers.items[at]->address, a)) {
        struct reader *r = *GS_VEC_INSERT(&all->readers, at) = gs_alloc(sizeof(*r));

        *r = (struct reader){ all, *a };
    }
    return all->readers.items[at];
}

static bool
is_healthy(const struct node *n, const struct workload *w, const struct workload_port *p)
{
    if (p->check.is_reported)
        return p->check.tier == TIER_HEALTHY;
    return n->health && health_get(n->health, &(struct health_check){ w->ns, p->service, p->port,
                                                                      p->address }) == HEALTH_UP;
}

void
served_poll(struct served *all)
{
    const struct node *n = all->node;
    const struct workload_table *t = n->workloads->table;

    if (!all->is_running || all->readers.count == 0)
        return;
    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        for (const struct workload_port *p = w->ports; p < w->ports + w->port_count; p++) {
            struct reader *r;

            if (!p->reads_models || w->state != WORKLOAD_DECLARED)
                continue;
            r = get_reader(all, &p->address);
            if (!is_healthy(n, w, p))
                r->due_ms = 0; /* it may come back with other models */
            else if (!r->fetch && (r->is_stale || r->due_ms <= n->loop->now_ms))
                start_read(r, w, p);
        }
    }
    gs_loop_arm_once(n->loop, &all->timer, SERVED_RETRY_MS);
}

static void
on_timer(struct gs_timer *t)
{
    struct served *all = GS_CONTAINER(t, struct served, timer);

    /* Only this timer takes the hint, so callers cannot cause more than one read in its period. */
    if (proxy_take_stale_models(all->node->proxy)) {
        for (size_t i = 0; i < all->readers.count; i++)
            all->readers.items[i]->is_stale = true;
    }
    served_poll(all);
}

const char *
served_use(struct served *all, const struct gs_addr *instance)
{
    struct reader *r = get_reader(all, instance);

    r->is_used = true;
    return r->models ?: MODELS_UNREAD;
}

void
served_restore(struct served *all, const struct gs_addr *instance, const char *models)
{
    struct reader *r = get_reader(all, instance);

    r->models = r->models ?: gs_strdup(models);
}

void
served_sweep(struct served *all)
{
    for (size_t i = all->readers.count; i-- > 0;) {
        struct reader *r = all->readers.items[i];

        r->is_dropped = !r->is_used;
        r->is_used = false;
        if (!r->is_dropped)
            continue;
        GS_VEC_REMOVE(&all->readers, i);
        if (r->fetch)
            fetch_cancel(r->fetch);
        else
            reader_free(r);
    }
}

const char *
served_next_problem(const struct served *all, size_t *at, struct gs_addr *instance)
{
    while (*at < all->readers.count) {
        const struct reader *r = all->readers.items[(*at)++];

        if (r->problem[0]) {
            *instance = r->address;
            return r->problem;
        }
    }
    return NULL;
}

/* ---- start and end ---- */

struct served *
served_new(struct node *n)
{
    struct served *all = gs_zalloc(sizeof(*all));

    all->node = n;
    gs_timer_init(&all->timer, on_timer);
    return all;
}

void
served_start(struct served *all)
{
    all->is_running = true;
    served_poll(all);
}

void
served_stop(struct served *all)
{
    all->is_running = false;
    gs_loop_disarm(all->node->loop, &all->timer);
    for (size_t i = 0; i < all->readers.count; i++) {
        if (all->readers.items[i]->fetch)
            fetch_cancel(all->readers.items[i]->fetch);
    }
}

void
served_free(struct served *all)
{
    if (!all)
        return;
    for (size_t i = 0; i < all->readers.count; i++)
        reader_free(all->readers.items[i]);
    gs_free(all->readers.items);
    if (all->pool)
        h1_pool_free(all->pool);
    gs_free(all);
}
