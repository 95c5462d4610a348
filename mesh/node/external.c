/* external.c - passes the configuration's external services to the model. It also runs the DNS
 * lookups that the model asks for, at most LOOKUPS_MAX at a time, and returns their results to
 * it. */
#include "mesh/node/external.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/io.h>
#include <gossamer/proxy.h>

#include "mesh/model/config/config.h"
#include "mesh/model/admin/holders.h"
#include "mesh/node/node.h"
#include "mesh/node/instances/workloads.h"

/* ---- the configuration ---- */

/* The Host header for requests to a target. It has no port if that is the default of the scheme,
 * because some servers and request signatures expect it so. */
static struct gs_slice
authority_of(const struct config_target *t, struct gs_arena *a)
{
    const char *host = strchr(t->host, ':') ? gs_arena_printf(a, "[%s]", t->host) : t->host;
    uint16_t default_port = t->tls ? 443 : 80;

    return gs_slice_str(t->port == default_port ? host
                                                : gs_arena_printf(a, "%s:%u", host, t->port));
}

static bool
is_same_server(const struct config_target *a, const struct config_target *b)
{
    return a->tls == b->tls && a->port == b->port && strcmp(a->host, b->host) == 0 &&
           gs_slice_eq(gs_slice_str(a->path), gs_slice_str(b->path));
}

static bool
is_other_account(const struct config_external *e, const struct config_target *t)
{
    const struct config_target *first = e->targets.items;

    while (!is_same_server(first, t))
        first++;
    return t->headers_file &&
           !gs_slice_eq(gs_slice_str(first->headers_file), gs_slice_str(t->headers_file));
}

static struct origin
origin_of(const struct node *n, const struct config_external *e, const struct config_target *t,
          struct gs_arena *a)
{
    const struct config_target *file = n->newest_target(n, t);
    struct tls_policy *tls = t->tls ? gs_arena_zalloc(a, sizeof(*tls)) : NULL;
    struct gs_slice ns, service = config_target_service(e, t, &ns);

    if (tls)
        tls->files[TLS_ROOTS] = gs_slice_str(e->ca_file);
    return (struct origin){
        .host = gs_slice_str(t->host),
        .authority = authority_of(t, a),
        .preserves_host = e->preserve_host,
        .tls = tls,
        .base_path = gs_slice_str(t->path),
        .query = gs_slice_str(t->query),
        .name = gs_slice_str(t->name),
        .first_token_ms = e->first_token_ms,
        .models = t->models,
        .serves = t->serves,
        .service =
            gs_slice_str(service.len > 0 ? gs_arena_printf(a, "%.*s.%.*s.mesh",
                                                           GS_SLICE_FMT(service), GS_SLICE_FMT(ns))
                                         : ""),
        .headers = file ? file->headers : NULL,
        .header_count = file ? file->header_count : 0,
        .lacks_key = !file,
        .is_other_account = is_other_account(e, t),
        .is_target = true,
        /* A target is foreign if it differs from the service's first target, and then it does not
         * get the caller's credentials. A different path is enough to make a target foreign,
         * because a gateway serves each provider under a path of its own. */
        .is_foreign = !is_same_server(t, &e->targets.items[0]),
    };
}

void
external_configure(struct node *n)
{
    GS_VEC(struct model_target_origin) all = { NULL };
    GS_ARENA_LOCAL(a, 1024);

    GS_VEC_EACH(const struct config_external, e, &n->config->external) {
        for (size_t k = 0; k < e->targets.count; k++)
            *GS_VEC_PUSH(&all) = (struct model_target_origin){
                .ns = gs_slice_str(e->ns),
                .name = gs_slice_str(e->name),
                .port = (uint16_t)e->port,
                .protocol = node_workloads_protocol(e->protocol),
                .origin = origin_of(n, e, &e->targets.items[k], &a),
                .origin_port = e->targets.items[k].port,
                .priority = (uint8_t)k,
                .is_shared = e->is_shared,
            };
    }
    GS_VEC_EACH(struct model_target_origin, t, &all)
        t->origin.apis = proxy_apis_of(&t->origin);
    model_set_targets(n->model, all.items, all.count);
    gs_free(all.items);
}

/* ---- services that move to holders ---- */

static const char *
name_of(const struct config_external *e, struct gs_arena *a)
{
    return gs_arena_printf(a, "%s/%s:%u", e->ns, e->name, e->port);
}

const char *
external_list(const struct config *c, struct gs_arena *a)
{
    GS_BUF_LOCAL(names, SIZE_MAX);

    GS_VEC_EACH(const struct config_external, e, &c->external)
        (void)gs_buf_printf(&names, "%s%s", names.len > 0 ? " " : "", name_of(e, a));
    return gs_arena_strdup(a, gs_buf_slice(&names));
}

const struct config_external *
external_find_lost(const struct node *n, const char *kept)
{
    GS_ARENA_LOCAL(a, 1024);

    GS_VEC_EACH(const struct config_external, e, &n->config->external) {
        struct endpoints_key key = { gs_slice_str(e->ns), gs_slice_str(e->name),
                                     (uint16_t)e->port };
        bool can_be_shared = e->protocol != CONFIG_TCP && e->protocol != CONFIG_AUTO;

        if (can_be_shared && !gs_slice_among(gs_slice_str(name_of(e, &a)), kept) &&
            !holders_are_ready(n->model, &key))
            return e;
    }
    return NULL;
}

/* ---- lookups ---- */

struct lookup {
    struct gs_list link;
    struct external_lookups *all;
    struct gs_resolve name;
    struct gs_addr known[RESOLVED_MAX];
};

static void
lookup_free(struct lookup *q)
{
    gs_resolve_cancel(&q->name);
    gs_list_remove(&q->link);
    q->all->running_count--;
    gs_free(q);
}

static void
on_resolved(struct gs_resolve *r)
{
    struct lookup *q = GS_CONTAINER(r, struct lookup, name);
    struct external_lookups *l = q->all;

    if (model_on_lookup(l->node->model, l->node->loop->now_ms, r))
        l->changed(l);
    lookup_free(q);
    external_lookups_tick(l);
}

static void
lookup_start(struct external_lookups *l)
{
    struct lookup *q = gs_zalloc(sizeof(*q));
    const char *host = model_take_lookup(l->node->model, q->known, &q->name.known_count);

    q->name.known = q->known;
    q->all = l;
    q->name.done = on_resolved;
    (void)snprintf(q->name.host, sizeof(q->name.host), "%s", host);
    gs_list_push_back(&l->running, &q->link);
    l->running_count++;
    gs_resolve_start(l->node->loop, &q->name);
}

void
external_lookups_tick(struct external_lookups *l)
{
    struct node *n = l->node;

    gs_loop_disarm(n->loop, &l->timer);
    while (!l->stopped && l->running_count < LOOKUPS_MAX) {
        uint64_t due_ms = model_lookup_due_ms(n->model);

        if (due_ms > n->loop->now_ms) {
            if (due_ms != UINT64_MAX)
                gs_loop_arm(n->loop, &l->timer, due_ms - n->loop->now_ms);
            return;
        }
        lookup_start(l);
    }
}

static void
on_timer(struct gs_timer *t)
{
    external_lookups_tick(GS_CONTAINER(t, struct external_lookups, timer));
}

void
external_lookups_init(struct external_lookups *l, struct node *n,
                      void (*changed)(struct external_lookups *l))
{
    *l = (struct external_lookups){ .node = n, .changed = changed };
    gs_list_init(&l->running);
    gs_timer_init(&l->timer, on_timer);
}

void
external_lookups_stop(struct external_lookups *l)
{
    l->stopped = true;
    gs_loop_disarm(l->node->loop, &l->timer);
    GS_LIST_EACH_SAFE(n, &l->running)
        lookup_free(GS_LIST_ENTRY(n, struct lookup, link));
}
