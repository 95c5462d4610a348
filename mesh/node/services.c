/* services.c - puts the services of the workload table and the results of their health checks into
 * the model.
 *
 *     reload   new instances        ─▶ pending, published after the first successful check
 *              unchanged instances  ─▶ keep their status
 *              removed instances    ─▶ draining, removed by node_services_settle() */
#include "mesh/node/services.h"

#include <gossamer/base/arena.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>
#include <gossamer/proxy.h>

#include "mesh/config/codes.h"
#include "mesh/config/config.h"
#include "mesh/node/health.h"
#include "mesh/node/node.h"
#include "mesh/node/workloads.h"

static const struct local_services *
services_of(const struct node *n)
{
    return &n->workloads->table->services;
}

static gs_err
set_health(struct node *n, const struct health_check *check, enum health_verdict verdict)
{
    static const enum endpoint_tier tiers[] = {
        [HEALTH_UP] = TIER_HEALTHY, [HEALTH_DOWN] = TIER_UNHEALTHY, [HEALTH_NEVER] = TIER_PENDING
    };

    return model_set_health(n->model, gs_slice_str(check->ns), gs_slice_str(check->service),
                            check->port, &check->address, tiers[verdict]);
}

void
node_services_accept(struct node *n)
{
    if (n->proxy && n->duty == NODE_ACTIVE && gs_fsm_is(&n->phase, NODE_READY) &&
        health_is_known(n->health))
        proxy_accept(n->proxy, PROXY_ACCEPT_ALL);
}

static void
on_health(void *arg, const struct health_check *check, enum health_verdict verdict, const char *why)
{
    struct node *n = arg;
    char addr[GS_ADDR_TEXT];

    LOG_INFO(verdict == HEALTH_UP ? "instance.up" : "instance.down",
             "service=%s.%s:%u endpoint=%s check=\"%s\"", check->service, check->ns, check->port,
             gs_addr_text(&check->address, addr), why);
    if (set_health(n, check, verdict) == GS_E_OK)
        (void)node_records_flush(n->records);
    node_services_accept(n);
}

static void
on_passed(void *arg, const struct health_check *check)
{
    node_workloads_learn(((struct node *)arg)->workloads, &check->address);
}

/* ---- conversion ---- */

static struct model_instance
instance_of(const struct local_instance *in, struct gs_arena *arena)
{
    struct policy_pair *pairs = gs_arena_zalloc(arena, (in->label_count + 1) * sizeof(*pairs));

    for (size_t l = 0; l < in->label_count; l++)
        pairs[l] = (struct policy_pair){ .name = in->labels[l].name, .value = in->labels[l].value };
    return (struct model_instance){ in->address, pairs, in->label_count, false };
}

static bool
has_instance(const struct local_service *s, const struct local_instance *in)
{
    for (size_t i = 0; s && i < s->instance_count; i++) {
        if (gs_addr_eq(&s->instances[i].address, &in->address))
            return true;
    }
    return false;
}

/* A service for the model: the instances of `now`, and as leaving those that only `former` has. One
 * of them may be NULL. */
static struct model_service
service_of(const struct local_service *now, const struct local_service *former,
           struct gs_arena *arena)
{
    const struct local_service *s = now ? now : former;
    size_t most = (now ? now->instance_count : 0) + (former ? former->instance_count : 0);
    struct model_instance *instances = gs_arena_zalloc(arena, (most + 1) * sizeof(*instances));
    struct model_service m = { .ns = gs_slice_str(s->ns),
                               .name = gs_slice_str(s->name),
                               .port = s->port,
                               .protocol = gs_slice_str(workload_protocol_text(s->protocol)),
                               .instances = instances };

    for (size_t i = 0; now && i < now->instance_count; i++)
        instances[m.instance_count++] = instance_of(&now->instances[i], arena);
    for (size_t i = 0; former && i < former->instance_count; i++) {
        if (has_instance(now, &former->instances[i]))
            continue;
        instances[m.instance_count] = instance_of(&former->instances[i], arena);
        instances[m.instance_count++].leaving = true;
    }
    GS_ASSERT(m.instance_count <= most);
    return m;
}

static gs_err
set_service(struct node *n, const struct local_service *s, struct gs_why *why)
{
    struct model_service m;
    struct gs_arena arena;
    gs_err e;

    gs_arena_init(&arena, NULL, 0, 4096);
    m = service_of(s, NULL, &arena);
    e = model_set_service(n->model, &m, why);
    gs_arena_fini(&arena);
    return e;
}

/* Names the instance, without the settings of its check. */
static struct health_check
check_of(const struct local_service *s, const struct local_instance *in)
{
    return (struct health_check){ s->ns, s->name, s->port, in->address };
}

static void
watch_service(struct health *h, const struct local_service *s)
{
    for (size_t i = 0; i < s->instance_count; i++) {
        const struct workload_check *how = s->instances[i].check;
        struct health_check check = check_of(s, &s->instances[i]);

        check.http = how->http;
        check.grpc = how->grpc;
        check.http2 = s->protocol == WORKLOAD_HTTP2 || s->protocol == WORKLOAD_GRPC;
        check.host = how->host;
        check.interval_ms = how->interval_ms;
        check.timeout_ms = how->timeout_ms;
        check.rise = how->rise;
        check.fall = how->fall;
        health_put(h, &check);
    }
}

/* ---- start ---- */

gs_err
node_services_set(struct node *n, struct gs_why *why)
{
    gs_err e = GS_E_OK;

    for (size_t i = 0; i < services_of(n)->count && e == GS_E_OK; i++)
        e = set_service(n, &services_of(n)->items[i], why);
    return e;
}

struct health *
node_services_watch(struct node *n, struct h1_pool *pool)
{
    struct health *h = health_new(n->loop, pool, on_health, n);

    health_on_passed(h, on_passed);
    for (size_t i = 0; i < services_of(n)->count; i++)
        watch_service(h, &services_of(n)->items[i]);
    return h;
}

static uint64_t
ewma_us(const void *arg, uint32_t slot)
{
    const struct node *n = arg;

    return proxy_ewma_us(n->proxy, slot);
}

static const char *
failure(const void *arg, struct gs_slice service, const struct gs_addr *addr)
{
    const struct node *n = arg;

    return n->health ? health_failure(n->health, service, addr) : NULL;
}

struct model_runtime
node_runtime(const struct node *n)
{
    return (struct model_runtime){ n->loop->now_ms, gs_clock_wall_ms(), ewma_us, failure, n };
}

/* ---- checking a reload ---- */

static void
check_room(struct node *n, const struct local_services *all, const char *file,
           struct gs_problems *problems)
{
    struct model_counters c;
    size_t added = 0;

    model_counters(n->model, &c);
    for (size_t i = 0; i < all->count; i++)
        added += !local_services_find(services_of(n), &all->items[i]);
    if (c.services + added > SERVICES_MAX)
        (void)gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_RANGE, file, 0, 0, "services",
                              "the mesh would have more than %d services", SERVICES_MAX);
}

static void
check_service(struct node *n, const struct local_service *s, const struct config *fresh,
              struct gs_problems *problems)
{
    struct gs_why why = { "" };
    struct model_service m;
    struct gs_arena arena;

    gs_arena_init(&arena, NULL, 0, 4096);
    m = service_of(s, NULL, &arena);
    if (model_check_service(n->model, &m, &why) != GS_E_OK) {
        struct config_service like = { .name = s->name, .ns = s->ns, .port = s->port };
        struct config_place at =
            config_place_of(fresh, config_find_service(&fresh->services, &like));

        (void)gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_VALUE, at.file, at.line,
                              at.column, at.field, "%s", why.text);
    }
    gs_arena_fini(&arena);
}

gs_err
node_services_check(struct node *n, const struct config *fresh, struct gs_problems *problems)
{
    struct workload_table *t = node_workloads_preview(n->workloads, fresh);
    size_t before = problems->errors;

    check_room(n, &t->services, fresh->file, problems);
    for (size_t i = 0; i < t->services.count; i++)
        check_service(n, &t->services.items[i], fresh, problems);
    workload_table_unref(t);
    return problems->errors > before ? GS_E_INVALID : GS_E_OK;
}

/* ---- applying a reload ---- */

/* If current and removed instances do not fit into one record, the removed ones are withdrawn
 * without draining. */
static void
put_service(struct node *n, const struct local_service *now, const struct local_service *former)
{
    struct gs_why why = { "" };
    struct model_service m;
    struct gs_arena arena;

    gs_arena_init(&arena, NULL, 0, 4096);
    m = service_of(now, former, &arena);
    if (now && former && model_check_service(n->model, &m, &why) != GS_E_OK) {
        LOG_WARN("service.not_drained", "service=%s.%s:%u why=\"%s\"", now->name, now->ns,
                 now->port, why.text);
        m = service_of(now, NULL, &arena);
    }
    if (model_set_service(n->model, &m, &why) != GS_E_OK) /* node_services_check() accepted it */
        LOG_ERROR("service.left_out", "service=%.*s why=\"%s\"", GS_SLICE_FMT(m.name), why.text);
    gs_arena_fini(&arena);
}

/* Returns true if there are any. */
static bool
stop_watching_gone(struct health *h, const struct local_service *now,
                   const struct local_service *former)
{
    bool any = false;

    for (size_t i = 0; i < former->instance_count; i++) {
        struct health_check check = check_of(former, &former->instances[i]);

        if (has_instance(now, &former->instances[i]))
            continue;
        health_remove(h, &check);
        any = true;
    }
    return any;
}

struct services_change
node_services_change(struct node *n, struct health *h, const struct local_services *former)
{
    const struct local_services *present = services_of(n);
    struct services_change change = { 0 };

    for (size_t i = 0; i < present->count; i++) {
        const struct local_service *s = &present->items[i];
        const struct local_service *was = local_services_find(former, s);

        if (was && s->hash == was->hash)
            continue;
        change.added += !was;
        change.changed += was != NULL;
        put_service(n, s, was);
        if (was && stop_watching_gone(h, s, was))
            change.leaving = true;
        watch_service(h, s);
    }
    for (size_t i = 0; i < former->count; i++) {
        const struct local_service *was = &former->items[i];

        if (local_services_find(present, was))
            continue;
        change.removed++;
        put_service(n, NULL, was);
        (void)stop_watching_gone(h, NULL, was);
        change.leaving = true;
    }
    return change;
}

static bool
lost_any(const struct local_service *now, const struct local_service *former)
{
    for (size_t i = 0; i < former->instance_count; i++) {
        if (!has_instance(now, &former->instances[i]))
            return true;
    }
    return false;
}

void
node_services_settle(struct node *n, const struct local_services *former)
{
    for (size_t i = 0; i < former->count; i++) {
        const struct local_service *was = &former->items[i];
        const struct local_service *s = local_services_find(services_of(n), was);

        if (!s)
            model_remove_service(n->model, gs_slice_str(was->ns), gs_slice_str(was->name),
                                 was->port);
        else if (lost_any(s, was))
            put_service(n, s, NULL);
    }
}

/* ---- a take-over ---- */

struct former_services
node_services_export(const struct node *n, struct gs_arena *arena)
{
    const struct local_services *all = services_of(n);
    char *verdicts = gs_arena_bytes(arena, all->count * SERVICE_ENDPOINTS_MAX + 1);
    size_t count = 0;

    for (size_t i = 0; i < all->count; i++) {
        for (size_t k = 0; k < all->items[i].instance_count; k++) {
            struct health_check check = check_of(&all->items[i], &all->items[i].instances[k]);

            verdicts[count++] = (char)health_get(n->health, &check);
        }
    }
    return (struct former_services){ *all, gs_slice(verdicts, count) };
}

void
node_services_unwatch(struct node *n)
{
    for (size_t i = 0; i < services_of(n)->count; i++)
        (void)stop_watching_gone(n->health, NULL, &services_of(n)->items[i]);
}

/* For the model, and once there are health checks, for these. */
static void
restore_verdicts(struct node *n, const struct former_services *f)
{
    size_t at = 0;

    for (size_t i = 0; i < f->services.count; i++) {
        const struct local_service *s = &f->services.items[i];

        for (size_t k = 0; k < s->instance_count && at < f->verdicts.len; k++) {
            struct health_check check = check_of(s, &s->instances[k]);
            enum health_verdict v = (uint8_t)f->verdicts.ptr[at++];

            if (v >= HEALTH_UNKNOWN)
                continue;
            if (n->health)
                health_restore(n->health, &check, v);
            else if (v == HEALTH_DOWN) /* it was healthy before */
                (void)set_health(n, &check, HEALTH_UP);
            (void)set_health(n, &check, v);
        }
    }
}

gs_err
node_services_restore(struct node *n, const struct former_services *f, struct gs_why *why)
{
    struct gs_problems problems;
    gs_err e;

    gs_problems_init(&problems);
    e = node_services_check(n, n->config, &problems);
    if (e != GS_E_OK)
        (void)gs_refuse(why, e, "%s", problems.items[0].message);
    gs_problems_fini(&problems);
    for (size_t i = 0; i < f->services.count; i++)
        put_service(n, &f->services.items[i], NULL);
    restore_verdicts(n, f);
    return e;
}

bool
node_services_replace(struct node *n, const struct former_services *f)
{
    restore_verdicts(n, f);
    return node_services_change(n, n->health, &f->services).leaving;
}
