/* services.c - puts the services of the workload table and the results of their health checks into
 * the model.
 *
 *     new instances        ─▶ pending until their first successful check
 *     unchanged instances  ─▶ keep their status
 *     leaving instances    ─▶ draining, and no longer checked */
#include "mesh/node/instances/services.h"

#include <math.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/arena.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/log.h>
#include <gossamer/judgement.h>
#include <gossamer/proxy.h>
#include <gossamer/limits/services.h>

#include "mesh/model/config/codes.h"
#include "mesh/model/config/config.h"
#include "mesh/node/instances/health.h"
#include "mesh/node/instances/host_names.h"
#include "mesh/node/instances/served.h"
#include "mesh/node/node.h"
#include "mesh/node/instances/workloads.h"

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
        host_names_are_known(n->workloads->host_names) && health_is_known(n->health))
        proxy_accept(n->proxy, PROXY_ACCEPT_ALL);
}

static void
on_health(void *arg, const struct health_check *check, enum health_verdict verdict, const char *why)
{
    struct node *n = arg;

    LOG_INFO(verdict == HEALTH_UP ? "instance.up" : "instance.down",
             "service=%s.%s:%u endpoint=%s check=\"%s\"", check->service, check->ns, check->port,
             GS_ADDR_TEXT_OF(&check->address), why);
    if (verdict != HEALTH_UP)
        (void)node_workloads_learn(n->workloads, &check->address, verdict, &(struct gs_owner){ 0 });
    /* A flush visits all services, so the first results of many instances share one. */
    if (set_health(n, check, verdict) == GS_E_OK || !node_records_are_flushed(n->records)) {
        if (verdict == HEALTH_UP && !health_is_known(n->health))
            node_records_flush_later(n->records);
        else
            (void)node_records_flush(n->records);
    }
    node_services_accept(n);
    served_poll(n->workloads->served);
}

static const char *
on_checked(void *arg, const struct health_check *check, bool passed)
{
    struct node *n = arg;
    struct gs_owner owner;
    bool stranger =
        !node_workloads_learn(n->workloads, &check->address, health_get(n->health, check), &owner);

    if (model_set_silent(n->model, gs_slice_str(check->ns), gs_slice_str(check->service),
                         check->port, &check->address, health_is_silent(n->health, check)))
        (void)node_records_flush(n->records);
    GS_LIST_EACH_ENTRY_SAFE(struct instance_watch, w, &n->instance_watches, link) {
        if (w->checked)
            w->checked(w, check, passed && !stranger, owner);
    }
    return stranger ? "its port is reserved for another user or unit; see gossamer check" : NULL;
}

/* ---- conversion ---- */

static struct model_instance
instance_of(const struct local_instance *in, struct gs_arena *arena)
{
    struct policy_pair *pairs = gs_arena_zalloc(arena, (in->label_count + 1) * sizeof(*pairs));

    for (size_t l = 0; l < in->label_count; l++)
        pairs[l] = (struct policy_pair){ .name = in->labels[l].name, .value = in->labels[l].value };
    return (struct model_instance){ .addr = in->address,
                                    .labels = pairs,
                                    .label_count = in->label_count,
                                    .leaving = in->leaving,
                                    .account = in->account,
                                    .when_unhealthy = in->when_unhealthy,
                                    .serving = in->serving };
}

static bool
is_checked(const struct local_service *s, const struct local_instance *in)
{
    for (size_t i = 0; s && i < s->instance_count; i++) {
        if (gs_addr_eq(&s->instances[i].address, &in->address))
            return !s->instances[i].leaving;
    }
    return false;
}

static struct model_service
service_of(const struct local_service *s, struct gs_arena *arena)
{
    struct model_instance *instances =
        gs_arena_zalloc(arena, (s->instance_count + 1) * sizeof(*instances));

    for (size_t i = 0; i < s->instance_count; i++)
        instances[i] = instance_of(&s->instances[i], arena);
    return (struct model_service){ .ns = gs_slice_str(s->ns),
                                   .name = gs_slice_str(s->name),
                                   .port = s->port,
                                   .protocol = gs_slice_str(workload_protocol_text(s->protocol)),
                                   .instances = instances,
                                   .instance_count = s->instance_count,
                                   .is_exported = s->is_exported };
}

static void
put_reported(struct node *n, const struct local_service *s, const struct local_instance *in)
{
    struct gs_slice ns = gs_slice_str(s->ns), name = gs_slice_str(s->name);

    /* Mark a draining instance as healthy first. Otherwise the model would take it for one that was
     * never healthy. */
    if (in->check->tier == TIER_DRAINING)
        (void)model_set_health(n->model, ns, name, s->port, &in->address, TIER_HEALTHY);
    (void)model_set_health(n->model, ns, name, s->port, &in->address, in->check->tier);
}

/* Handles a service of pods whose instances do not fit into one record. Unlike other instances,
 * pods cannot be refused in advance. If the last record stayed, it would keep pods that are gone,
 * so publish as many of the current ones as fit. */
static void
put_fewer(struct node *n, const struct local_service *s, struct model_service *m)
{
    if (s->instance_count == 0 || !s->instances[0].check || !s->instances[0].check->is_reported)
        return;
    do
        m->instance_count = m->instance_count * 3 / 4;
    while (model_set_service(n->model, m, NULL) != GS_E_OK && m->instance_count > 0);
}

/* The lists that `models: auto` has read are not known when a service is declared, so they could
 * make its record too large later. In that case they are all left out, because the record must go
 * on reporting the health of the instances. */
static void
leave_out_read_models(struct node *n, const struct local_service *s, struct model_service *m,
                      struct model_instance *instances)
{
    struct gs_why why;
    size_t count = 0;

    for (size_t i = 0; i < s->instance_count; i++)
        count += s->instances[i].reads_models;
    if (count == 0 || model_check_service(n->model, m, &why) != GS_E_LIMIT)
        return;
    LOG_WARN("models.left_out", "service=%s.%s:%u why=\"%s\"", s->name, s->ns, s->port, why.text);
    for (size_t i = 0; i < s->instance_count; i++) {
        if (s->instances[i].reads_models)
            instances[i].serving.models = MODELS_UNREAD;
    }
}

/* Puts a service into the model. If its instances do not all fit into one gossip record, those that
 * are leaving are dropped at once, without draining. */
static void
put_service(struct node *n, const struct local_service *s)
{
    struct gs_why why = { "" };
    GS_ARENA_LOCAL(arena, 4096);
    struct model_service m = service_of(s, &arena);

    leave_out_read_models(n, s, &m, (struct model_instance *)(uintptr_t)m.instances);
    if (model_set_service(n->model, &m, &why) != GS_E_OK) {
        while (m.instance_count > 0 && m.instances[m.instance_count - 1].leaving)
            m.instance_count--; /* leaving instances come last */
        if (m.instance_count < s->instance_count &&
            model_set_service(n->model, &m, NULL) == GS_E_OK) {
            LOG_WARN("service.not_drained", "service=%s.%s:%u why=\"%s\"", s->name, s->ns, s->port,
                     why.text);
        } else {
            LOG_ERROR("service.left_out", "service=%s why=\"%s\"", s->name, why.text);
            put_fewer(n, s, &m);
        }
    }
    for (size_t i = 0; i < s->instance_count; i++) {
        if (s->instances[i].check && s->instances[i].check->is_reported)
            put_reported(n, s, &s->instances[i]);
    }
}

/* A health_check that only identifies the instance, and has no settings. */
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
        char address[GS_ADDR_TEXT];

        check.is_localhost = s->instances[i].is_localhost;
        check.http = how->http;
        check.statuses = how->statuses;
        check.grpc = how->grpc;
        check.http2 = s->protocol == WORKLOAD_HTTP2 || s->protocol == WORKLOAD_GRPC;
        check.host = how->host;
        /* Calls get this Host too: see origin_instance_host(). */
        if (!how->host && s->instances[i].serving.models && gs_addr_is_loopback(&check.address))
            check.host = gs_addr_text(&check.address, address);
        check.interval_ms = how->interval_ms;
        check.timeout_ms = how->timeout_ms;
        check.rise = how->rise;
        check.fall = how->fall;
        check.other_port = how->port;
        check.is_off = how->is_off;
        if (!s->instances[i].leaving && !how->is_reported)
            health_put(h, &check);
    }
}

/* ---- start ---- */

static gs_err
check_config(struct node *n, struct gs_why *why)
{
    GS_PROBLEMS_LOCAL(problems);
    gs_err e = node_services_check(n, n->config, &problems);

    if (e != GS_E_OK)
        (void)gs_refuse(why, e, "%s", problems.items[0].message);
    return e;
}

gs_err
node_services_set(struct node *n, struct gs_why *why)
{
    gs_err e = check_config(n, why);

    for (size_t i = 0; i < services_of(n)->count && e == GS_E_OK; i++)
        put_service(n, &services_of(n)->items[i]);
    return e;
}

struct health *
node_services_watch(struct node *n, struct h1_pool *pool)
{
    struct health *h = health_new(n->loop, pool, on_health, n);

    health_on_checked(h, on_checked);
    for (size_t i = 0; i < services_of(n)->count; i++)
        watch_service(h, &services_of(n)->items[i]);
    return h;
}

bool
node_has_pod_at(const struct node *n, const struct gs_addr *addr)
{
    const struct workload_table *t = n->workloads->table;

    if (!t)
        return false;
    GS_VEC_EACH(const struct workload, w, t) {
        if (w->pod.netns != 0 && GS_ANY(i, w->port_count, gs_addr_eq(&w->ports[i].address, addr)))
            return true;
    }
    return false;
}

static const char *
failure(const void *arg, struct gs_slice service, const struct gs_addr *addr)
{
    const struct node *n = arg;

    /* A pod has no health check of ours. Kubernetes decides whether it is ready. */
    if (node_has_pod_at(n, addr))
        return "its pod is not ready, or is terminating";
    return n->health ? health_failure(n->health, service, addr) : NULL;
}

struct model_runtime
node_runtime(const struct node *n)
{
    return (struct model_runtime){
        .now_ms = n->loop->now_ms, .wall_ms = gs_clock_wall_ms(), .failure = failure, .arg = n
    };
}

/* ---- checking a change ---- */

static void
note_host_names(const struct workload_table *t, struct gs_map *names)
{
    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        if (w->host)
            (void)gs_map_put(names, gs_slice_str(w->host), names);
        if (w->port_count > 0 && w->ports->host)
            (void)gs_map_put(names, gs_slice_str(w->ports->host), names);
    }
}

/* Counts the host names that the node would have if t replaced the source with this name. */
static size_t
count_host_names(const struct node *n, const struct workload_table *t, const char *source)
{
    GS_MAP_LOCAL(names, 0);

    note_host_names(t, &names);
    for (size_t i = 0; names.count > 0 && i < n->workloads->sources.count; i++) {
        if (strcmp(n->workloads->sources.items[i].name, source) != 0)
            note_host_names(n->workloads->sources.items[i].table, &names);
    }
    return names.count;
}

static gs_err
check_room(struct node *n, const struct workload_table *t, const char *source, struct gs_why *why)
{
    const struct local_services *all = &t->services;
    struct model_counters c;
    size_t added = 0;

    if (count_host_names(n, t, source) > HOST_NAMES_MAX)
        return gs_refuse(why, GS_E_LIMIT, "the node's services would have more than %d host names",
                         HOST_NAMES_MAX);
    model_counters(n->model, &c);
    for (size_t i = 0; i < all->count; i++)
        added += !n->workloads->table || !local_services_find(services_of(n), &all->items[i]);
    if (c.services + added > SERVICES_MAX)
        return gs_refuse(why, GS_E_LIMIT, "the mesh would have more than %d services",
                         SERVICES_MAX);
    return GS_E_OK;
}

gs_err
node_services_check_one(const struct node *n, const struct local_service *s, struct gs_why *why)
{
    GS_ARENA_LOCAL(arena, 4096);
    struct model_service m = service_of(s, &arena);

    return model_check_service(n->model, &m, why);
}

/* Validates s together with the instances that other sources have for the same service. */
static gs_err
check_joined(struct node *n, const struct local_service *s, const char *source, struct gs_why *why)
{
    GS_VEC(struct local_instance) all = { NULL };
    const struct node_workloads *w = n->workloads;
    struct local_service joined = *s;
    gs_err e;

    for (size_t i = 0; i < s->instance_count; i++)
        *GS_VEC_PUSH(&all) = s->instances[i];
    for (size_t i = 0; i < w->sources.count; i++) {
        const struct local_service *other =
            local_services_find(&w->sources.items[i].table->services, s);

        if (!other || strcmp(w->sources.items[i].name, source) == 0)
            continue;
        for (size_t k = 0; k < other->instance_count; k++)
            *GS_VEC_PUSH(&all) = other->instances[k];
    }
    joined.instances = all.items;
    joined.instance_count = all.count;
    e = node_services_check_one(n, &joined, why);
    gs_free(all.items);
    return e;
}

gs_err
node_services_allowed(const struct node *n, const struct workload_table *t, struct gs_why *why)
{
    const struct terms *terms = &n->config->invite;

    for (size_t i = 0; terms_are_limited(terms) && i < t->count; i++) {
        const struct workload *w = &t->items[i];
        bool has_name = terms_list(terms, gs_slice_str(w->ns), gs_slice_str(w->name));

        if (!has_name || !terms_list(terms, gs_slice_str(w->ns), gs_slice_str(w->account)))
            return gs_refuse(why, GS_E_DENIED, "the invite of this node does not name the %s %s/%s",
                             has_name ? "service account" : "service", w->ns,
                             has_name ? w->account : w->name);
    }
    return GS_E_OK;
}

gs_err
node_services_fit(struct node *n, const struct workload_table *t, const char *source,
                  struct gs_why *why)
{
    gs_err e = node_services_allowed(n, t, why);

    if (e == GS_E_OK)
        e = check_room(n, t, source, why);
    for (size_t i = 0; i < t->services.count && e == GS_E_OK; i++)
        e = check_joined(n, &t->services.items[i], source, why);
    return e;
}

gs_err
node_services_check(struct node *n, const struct config *fresh, struct gs_problems *problems)
{
    struct workload_table *t = node_workloads_of(n->workloads, fresh);
    size_t before = problems->errors;
    struct gs_why why = { "" };

    if (check_room(n, t, "", &why) != GS_E_OK)
        gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_RANGE, fresh->file, 0, 0, "services",
                        "%s", why.text);
    GS_VEC_EACH(const struct local_service, s, &t->services) {
        struct config_service like = { .name = s->name, .ns = s->ns, .port = s->port };
        struct config_place at;

        if (node_services_check_one(n, s, &why) == GS_E_OK)
            continue;
        at = config_place_of(fresh, config_find_service(&fresh->services, &like));
        gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_VALUE, at.file, at.line, at.column,
                        at.field, "%s", why.text);
    }
    workload_table_unref(t);
    return problems->errors > before ? GS_E_INVALID : GS_E_OK;
}

/* ---- applying a change ---- */

static void
stop_watching_gone(struct health *h, const struct local_service *now,
                   const struct local_service *former)
{
    for (size_t i = 0; i < former->instance_count; i++) {
        struct health_check check = check_of(former, &former->instances[i]);

        if (!is_checked(now, &former->instances[i]))
            health_remove(h, &check);
    }
}

struct services_change
node_services_change(struct node *n, const struct local_services *former)
{
    const struct local_services *present = services_of(n);
    struct services_change change = { 0 };

    GS_VEC_EACH(const struct local_service, s, present) {
        const struct local_service *was = local_services_find(former, s);
        bool was_declared = was && was->declared;

        if (was && s->hash == was->hash)
            continue;
        change.added += s->declared && !was_declared;
        change.changed += s->declared && was_declared;
        change.removed += !s->declared && was_declared;
        put_service(n, s);
        if (was)
            stop_watching_gone(n->health, s, was);
        watch_service(n->health, s);
    }
    GS_VEC_EACH(const struct local_service, was, former) {
        if (local_services_find(present, was))
            continue;
        change.removed += was->declared;
        model_remove_service(n->model, gs_slice_str(was->ns), gs_slice_str(was->name), was->port);
        stop_watching_gone(n->health, NULL, was);
    }
    return change;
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

            verdicts[count++] =
                (char)(all->items[i].instances[k].leaving ? HEALTH_UP
                                                          : health_get(n->health, &check));
        }
    }
    return (struct former_services){ *all, gs_slice(verdicts, count) };
}

void
node_services_unwatch(struct node *n)
{
    for (size_t i = 0; i < services_of(n)->count; i++)
        stop_watching_gone(n->health, NULL, &services_of(n)->items[i]);
}

/* Restores the health that the old process had found for each instance. It always goes into the
 * model, and also into the health checks once they have started. */
static void
restore_verdicts(struct node *n, const struct former_services *f)
{
    size_t at = 0;

    GS_VEC_EACH(const struct local_service, s, &f->services) {
        for (size_t k = 0; k < s->instance_count && at < f->verdicts.len; k++) {
            struct health_check check = check_of(s, &s->instances[k]);
            enum health_verdict v = (uint8_t)f->verdicts.ptr[at++];

            if (v >= HEALTH_UNKNOWN)
                continue;
            if (n->health)
                health_restore(n->health, &check, v);
            /* The model would count an instance that is only set to DOWN as never healthy, so set
             * it to UP first. */
            else if (v == HEALTH_DOWN)
                (void)set_health(n, &check, HEALTH_UP);
            (void)set_health(n, &check, v);
        }
    }
}

gs_err
node_services_restore(struct node *n, const struct former_services *f, struct gs_why *why)
{
    gs_err e = check_config(n, why);

    for (size_t i = 0; i < f->services.count; i++)
        put_service(n, &f->services.items[i]);
    restore_verdicts(n, f);
    return e;
}

void
node_services_replace(struct node *n, const struct former_services *f)
{
    restore_verdicts(n, f);
    (void)node_services_change(n, &f->services);
}
