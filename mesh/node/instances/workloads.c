/* workloads.c - merges the workloads of all sources into one table. Start reading at
 * node_workloads_publish(), which builds each table anew: first the declared workloads, with the
 * owners of their sockets, and then the instances of the former table that are still leaving. */
#include "mesh/node/instances/workloads.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/cgroup.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/proxy.h>

#include "mesh/model/config/config.h"
#include "mesh/node/node.h"
#include "mesh/node/instances/health.h"
#include "mesh/node/instances/host_names.h"
#include "mesh/node/instances/lease.h"
#include "mesh/node/instances/served.h"
#include "mesh/node/instances/services.h"

/* How long a leaving instance keeps its identity at most. Otherwise one endless request would keep
 * it for ever. */
#define LEAVING_IDENTITY_MS 600000

/* ---- the owners of listening sockets ---- */

static size_t
owner_index(const struct instance_owners *all, const struct gs_addr *a)
{
    return GS_VEC_LOWER_BOUND(all, o, gs_addr_cmp_port_first(&o->instance, a) < 0);
}

static struct instance_owner
owner_of(const struct instance_owners *all, const struct gs_addr *a)
{
    size_t at = owner_index(all, a);

    return at < all->count && gs_addr_eq(&all->items[at].instance, a)
               ? all->items[at]
               : (struct instance_owner){ *a, GS_UID_NONE };
}

static void
put_owner(struct instance_owners *all, struct instance_owner o)
{
    size_t at = owner_index(all, &o.instance);

    if (at == all->count || !gs_addr_eq(&all->items[at].instance, &o.instance))
        (void)GS_VEC_INSERT(all, at);
    all->items[at] = o;
}

static struct gs_owner
find_listener(const struct gs_addr *instance, bool is_localhost, unsigned device)
{
    struct gs_addr at = is_localhost ? gs_listen_localhost(instance->port) : *instance;

    return gs_listen_owner(&at, device);
}

/* Asks the kernel who owns the instance's socket, and returns `last` updated with that. Sets *now
 * to the kernel's result, unless now is NULL. */
static struct instance_owner
next_owner(struct instance_owner last, enum health_verdict status, struct gs_owner *now)
{
    struct gs_owner found;

    last.device = gs_listen_device(&last.instance);
    found = find_listener(&last.instance, last.is_localhost, last.device);
    last.is_current = found.uid != GS_UID_NONE || (last.is_current && status == HEALTH_UP);
    if (found.uid != GS_UID_NONE) {
        last.uid = found.uid;
        last.cgroup = found.cgroup;
    }
    if (!last.has_first && last.uid != GS_UID_NONE) {
        last.has_first = true;
        last.first_uid = last.uid;
    }
    if (now)
        *now = found;
    return last;
}

/* ---- instances ---- */

const struct workload_port *
instance_find(const struct workload_table *t, const struct instance_key *k,
              const struct workload **out)
{
    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        for (const struct workload_port *p = w->ports; p < w->ports + w->port_count; p++) {
            bool port_matches = k->port == 0 || k->port == p->port;

            if (!port_matches || !gs_addr_eq(&k->address, &p->address) ||
                strcmp(k->service, p->service) != 0 || strcmp(k->ns, w->ns) != 0)
                continue;
            if (out)
                *out = w;
            return p;
        }
    }
    return NULL;
}

#define INSTANCE_TEXT 400

/* The instance's entry in the text of model_instances_in_use(). */
static struct gs_slice
instance_text(const struct instance_key *k, char out[static INSTANCE_TEXT])
{
    char address[GS_ADDR_TEXT], port[8] = "";

    if (k->port != 0)
        (void)snprintf(port, sizeof(port), "%u ", k->port);
    (void)snprintf(out, INSTANCE_TEXT, "\n%s/%s %s %s", k->ns, k->service,
                   gs_addr_text(&k->address, address), port);
    return gs_slice_str(out);
}

bool
instance_is_in_use(const struct instance_key *k, const char *in_use)
{
    char text[INSTANCE_TEXT];

    return strstr(in_use, instance_text(k, text).ptr) != NULL;
}

/* ---- sources ---- */

enum workload_protocol
node_workloads_protocol(enum config_protocol p)
{
    static const enum workload_protocol protocols[] = {
        [CONFIG_HTTP] = WORKLOAD_HTTP, [CONFIG_HTTP2] = WORKLOAD_HTTP2,
        [CONFIG_GRPC] = WORKLOAD_GRPC, [CONFIG_TCP] = WORKLOAD_TCP,
        [CONFIG_AUTO] = WORKLOAD_AUTO,
    };

    return protocols[p];
}

static struct workload
workload_of(const struct config_service *s, const struct config_instance *in, struct gs_arena *a)
{
    static const enum exclusion exclusions[] = {
        [CONFIG_AVOID] = EXCLUDE_NONE, [CONFIG_REFUSE] = EXCLUDE_NEW, [CONFIG_CLOSE] = EXCLUDE_ALL
    };
    struct label *labels = gs_arena_alloc(a, (in->labels.count + 1) * sizeof(*labels));
    struct workload_port *port = gs_arena_alloc(a, sizeof(*port));
    bool names_listener = s->listener_uid != CONFIG_UINT_NONE || s->listener_cgroup;
    uint32_t reserved_uid = names_listener ? s->listener_uid : s->identity.uid;
    const char *reserved_cgroup = names_listener ? s->listener_cgroup : s->identity.cgroup;
    bool names_process = s->identity.uid != CONFIG_UINT_NONE || s->identity.cgroup;

    for (size_t i = 0; i < in->labels.count; i++)
        labels[i] = (struct label){ gs_slice_str(in->labels.items[i].name),
                                    gs_slice_str(in->labels.items[i].value) };
    *port = (struct workload_port){
        .service = s->name,
        .port = (uint16_t)s->port,
        .protocol = node_workloads_protocol(s->protocol),
        .address = in->at.address,
        .host = in->at.name,
        .is_localhost = in->at.is_localhost,
        .check = { .http = in->health.http,
                   .statuses = in->health.statuses,
                   .grpc = in->health.grpc && strcmp(in->health.grpc, "true") == 0
                               ? ""
                               : in->health.grpc,
                   .host = in->health.host,
                   .interval_ms = in->health.interval_ms,
                   .timeout_ms = in->health.timeout_ms,
                   .rise = in->health.rise,
                   .fall = in->health.fall,
                   .port = in->health.port != CONFIG_UINT_NONE ? (uint16_t)in->health.port : 0,
                   .is_off = !in->health.enabled,
                   .when_unhealthy = exclusions[s->when_unhealthy] },
        .owner = GS_UID_NONE,
        .is_reserved = reserved_uid != CONFIG_UINT_NONE || reserved_cgroup,
        .reserved_uid = reserved_uid != CONFIG_UINT_NONE ? reserved_uid : GS_UID_NONE,
        .reserved_cgroup = reserved_cgroup,
        .is_exported = s->is_exported,
        .serving = { in->models, in->slots != CONFIG_UINT_NONE ? in->slots : 0 },
    };
    return (struct workload){
        .ns = s->ns,
        .name = s->name,
        .account = s->identity.service_account ? s->identity.service_account : s->name,
        .labels = labels,
        .label_count = (uint32_t)in->labels.count,
        .uid = s->identity.uid != CONFIG_UINT_NONE ? s->identity.uid : GS_UID_NONE,
        .outbound = s->outbound,
        .ports = port,
        .port_count = 1,
        .cgroup = s->identity.cgroup,
        /* An identity that is declared replaces the one that follows from the instance. */
        .host = s->identity.host || names_process ? s->identity.host : in->at.name,
    };
}

struct builder { /* collects the workloads of a new table */
    GS_VEC(struct workload) all;
    struct gs_map instances; /* the instance_text() of each instance that was added so far */
    struct instance_owners owners;
    struct gs_arena arena;
};

static void
builder_init(struct builder *b)
{
    memset(b, 0, sizeof(*b));
    gs_map_init(&b->instances, gs_rng_seed_from_system());
    gs_arena_init(&b->arena, NULL, 0, 4096);
}

static struct workload_table *
builder_finish(struct builder *b, const struct node_workloads *w, const struct config *c)
{
    struct workload_table *t =
        workload_table_new(&(struct workload_list){ .items = b->all.items,
                                                    .count = b->all.count,
                                                    .node = c->node,
                                                    .ns = c->ns,
                                                    .outbounds = w->outbounds.items,
                                                    .outbound_count = (uint32_t)w->outbounds.count,
                                                    .operators = w->operators.items,
                                                    .operator_count = w->operators.count });

    gs_free(b->all.items);
    gs_map_fini(&b->instances);
    gs_arena_fini(&b->arena);
    return t;
}

/* Each instance becomes one workload with one port. A service without instances only calls others,
 * and becomes one workload whose port has no address. */
struct workload_table *
node_workloads_leased(const struct node_workloads *w, const struct config *c, const struct lease *l)
{
    static const struct config_instance only_calls;
    struct builder b;

    builder_init(&b);
    GS_VEC_EACH(const struct config_service, s, &c->services) {
        if (s->instances.count == 0)
            *GS_VEC_PUSH(&b.all) = workload_of(s, &only_calls, &b.arena);
        for (size_t k = 0; k < s->instances.count; k++)
            *GS_VEC_PUSH(&b.all) = workload_of(s, &s->instances.items[k], &b.arena);
    }
    for (struct workload *at = b.all.items; l->id != 0 && at < b.all.items + b.all.count; at++) {
        at->lease = l->id;
        at->lease_cgroup = l->cgroup;
        at->lease_port = (uint16_t)l->port;
        at->started_ms = l->started_ms;
        at->is_run = l->is_run;
        at->labels = l->labels;
        at->label_count = l->label_count;
    }
    return builder_finish(&b, w, c);
}

struct workload_table *
node_workloads_of(const struct node_workloads *w, const struct config *c)
{
    return node_workloads_leased(w, c, &(struct lease){ 0 });
}

void
node_workloads_put(struct node_workloads *w, enum source_kind kind, const char *name,
                   struct workload_table *t)
{
    size_t at = GS_VEC_LOWER_BOUND(&w->sources, s,
                                   s->kind != kind ? s->kind < kind : strcmp(s->name, name) < 0);

    if (at < w->sources.count && w->sources.items[at].kind == kind &&
        strcmp(w->sources.items[at].name, name) == 0) {
        workload_table_unref(w->sources.items[at].table);
        gs_free(w->sources.items[at].name);
        GS_VEC_REMOVE(&w->sources, at);
    }
    if (t)
        *GS_VEC_INSERT(&w->sources, at) = (struct workload_source){ kind, gs_strdup(name), t };
}

/* Returns the first workload that has the same name and namespace as `like`, does not come from
 * `gossamer exec` (has no lease), and passes fits(). fits may be NULL. Returns NULL if there is no
 * such workload. */
static const struct workload *
find_namesake(const struct node_workloads *w, const struct workload *like,
              bool (*fits)(const struct workload *found, const struct workload *like))
{
    for (size_t i = 0; i < w->sources.count; i++) {
        const struct workload_table *t = w->sources.items[i].table;

        for (const struct workload *at = t->items; at < t->items + t->count; at++) {
            bool is_namesake = at->lease == 0 && strcmp(at->name, like->name) == 0 &&
                               strcmp(at->ns, like->ns) == 0;

            if (is_namesake && (!fits || fits(at, like)))
                return at;
        }
    }
    return NULL;
}

/* Whether the declared workload requires a user or a cgroup that the command of `leased` does not
 * have. If the cgroup cannot be looked up (GS_E_IO), the result is false, because a failed lookup
 * must not end the identity of a running command. */
static bool
excludes(const struct workload *declared, const struct workload *leased)
{
    struct gs_owner command = { leased->uid, leased->lease_cgroup };
    size_t index;
    gs_err e;

    if (declared->uid != GS_UID_NONE && declared->uid != leased->uid)
        return true;
    e = declared->cgroup ? gs_cgroup_match(command, &declared->cgroup, 1, &index) : GS_E_OK;
    return e != GS_E_OK && e != GS_E_IO;
}

const struct workload *
node_workloads_rival(const struct node_workloads *w, const struct workload *leased)
{
    return find_namesake(w, leased, excludes);
}

static const char *
account_of(const struct node_workloads *w, const char *ns, const char *name)
{
    const struct workload *found =
        find_namesake(w, &(struct workload){ .ns = ns, .name = name }, NULL);

    return found ? found->account : name;
}

/* ---- the table ---- */

/* Notes that the new table has this instance. Returns false if it had the instance already. */
static bool
claim(struct builder *b, const struct workload *from, const struct workload_port *p)
{
    char text[INSTANCE_TEXT];
    struct gs_slice key =
        instance_text(&(struct instance_key){ from->ns, p->service, p->address, p->port }, text);

    return !gs_map_put(&b->instances, gs_arena_copy(&b->arena, key), b);
}

static struct workload_port
with_owner(const struct node_workloads *w, struct workload_port p, const struct instance_owner *o)
{
    const struct reserved_port *former =
        p.reserved_cgroup ? workload_table_reserved(w->table, &p.address) : NULL;
    struct reserved_port r;

    /* Any user can listen on the port while its instance is down, but is not the service. */
    if (!p.is_reserved && o->has_first) {
        p.is_reserved = p.is_learned = true;
        p.reserved_uid = o->first_uid;
    }
    r = (struct reserved_port){ p.address, .device = o->device, p.reserved_uid, p.reserved_cgroup };
    if (former && former->cgroup && r.cgroup && strcmp(former->cgroup, r.cgroup) == 0)
        r.known_cgroup = former->known_cgroup; /* reuse the last lookup of this cgroup */
    p.owner = o->uid;
    p.owner_cgroup = o->cgroup;
    p.owner_gone = !o->is_current;
    p.owner_is_stranger =
        p.is_reserved && workload_is_stranger(&r, (struct gs_owner){ o->uid, o->cgroup });
    p.device = o->device;
    return p;
}

static struct workload_port
with_models(const struct node_workloads *w, struct workload_port p)
{
    p.reads_models = p.address.family != 0 && serving_is_unread(&p.serving);
    if (p.reads_models)
        p.serving.models = served_use(w->served, &p.address);
    return p;
}

/* Adds a declared workload, with the owners of its sockets. The kernel is asked only if no current
 * owner is known, because the health checks find all other changes. */
static void
add_declared(struct builder *b, const struct node_workloads *w, const struct workload *from)
{
    struct workload_port *ports =
        gs_arena_alloc(&b->arena, (from->port_count + 1) * sizeof(*ports));
    struct workload copy = *from;

    copy.ports = ports;
    copy.port_count = 0;
    /* This workload is a command of `gossamer exec`. A file may have declared the same service
     * since the command began. So for each new table, look up the service account again, and
     * whether a declaration now forbids the command to run as this service. */
    if (from->lease != 0) {
        copy.account = account_of(w, from->ns, from->name);
        copy.lapsed = node_workloads_rival(w, from) != NULL;
    }
    for (const struct workload_port *p = from->ports; p < from->ports + from->port_count; p++) {
        struct instance_owner o = owner_of(&w->owners, &p->address);
        /* The owner of a pod's socket is not tracked. Pods are the instances with is_reported. */
        bool has_owner = p->address.family != 0 && !p->check.is_reported;

        if (p->address.family != 0 && !claim(b, from, p))
            continue;
        o.is_localhost = p->is_localhost;
        if (has_owner && !o.is_current)
            o = next_owner(o, HEALTH_UNKNOWN, NULL);
        if (has_owner)
            put_owner(&b->owners, o);
        ports[copy.port_count++] = with_models(w, with_owner(w, *p, &o));
    }
    if (copy.port_count > 0 || from->port_count == 0)
        *GS_VEC_PUSH(&b->all) = copy;
}

/* Adds a workload whose instance is declared by a host name, once for each address of that name.
 * While the name has no address, the workload is added as one that only calls others. So its
 * service and its certificate exist before its first container does. */
static void
add_named(struct builder *b, const struct node_workloads *w, const struct workload *from)
{
    struct host_addresses found = host_names_use(w->host_names, from->ports->host);
    struct workload_port port = *from->ports;
    struct workload copy = *from;

    GS_ASSERT(from->port_count == 1);
    copy.ports = &port;
    if (found.count == 0)
        add_declared(b, w, from);
    for (uint32_t i = 0; i < found.count; i++) {
        port.address = found.items[i];
        port.address.port = from->ports->address.port;
        add_declared(b, w, &copy);
    }
}

/* Whether a leaving instance has lost its identity. It keeps the identity while the same owner
 * listens on its port, because it may call other services to finish its requests. */
static bool
has_lapsed(const struct node_workloads *w, const struct workload *leaving)
{
    const struct workload_port *p = leaving->ports;
    struct gs_owner now = find_listener(&p->address, p->is_localhost, p->device);
    bool is_overdue = w->node->loop->now_ms - leaving->left_ms >= LEAVING_IDENTITY_MS;
    bool has_lost_port =
        p->owner != GS_UID_NONE && (now.uid != p->owner || now.cgroup != p->owner_cgroup);

    return leaving->lapsed || is_overdue || has_lost_port;
}

/* The address of this leaving instance is now declared for another service or port. The processes
 * there belong to that new workload, so the leaving one must no longer match them. */
static void
forget_owner(struct workload *leaving, struct gs_arena *a)
{
    struct workload_port *p = gs_arena_alloc(a, sizeof(*p));

    *p = *leaving->ports;
    p->owner = leaving->uid = GS_UID_NONE;
    p->is_reserved = false;
    leaving->cgroup = NULL;
    leaving->ports = p;
}

size_t
node_workloads_unfinished(const struct node_workloads *w, const struct workload *leaving)
{
    const struct snapshot *root = snapshot_current(w->node->hub);
    const struct workload_port *p = leaving->ports;

    if (!w->node->proxy || leaving->state != WORKLOAD_DRAINING || leaving->lapsed)
        return 0;
    SNAPSHOT_EACH_SERVICE(s, root) {
        if (s->port != p->port || !gs_slice_eq(s->name, gs_slice_str(p->service)) ||
            !gs_slice_eq(s->ns, gs_slice_str(leaving->ns)))
            continue;
        for (const struct endpoint *e = s->endpoints; e < s->endpoints + s->endpoint_count; e++) {
            if (e->local && gs_addr_eq(&e->addr, &p->address))
                return proxy_unfinished(w->node->proxy, e->hash,
                                        leaving->drained_ms ?: w->node->loop->now_ms,
                                        w->node->loop->now_ms);
        }
    }
    return 0;
}

/* Decides whether a leaving instance still drains, or is withdrawn. It drains until all nodes have
 * confirmed the change. If the instance is an AI agent, it then drains on until its tasks have
 * ended, because callers can poll a task only at an instance that is still published. Tasks that
 * begin after the confirmation do not count. The reason is that the last instance of a service
 * keeps getting new tasks while it drains, so it might never finish. */
static enum workload_state
next_state(const struct node_workloads *w, struct workload *leaving)
{
    const struct workload_port *p = leaving->ports;
    /* An address that its name has lost does not drain. Its container has ended, and the engine may
     * give the address to any other. */
    bool is_gone = p->host && host_names_has_lost(w->host_names, p->host, &p->address);
    bool is_closing =
        w->closing &&
        instance_find(&(struct workload_table){ .items = leaving, .count = 1 }, w->closing, NULL);

    if (is_closing || (is_gone && w->may_withdraw)) {
        leaving->departure = w->drained;
        return WORKLOAD_WITHDRAWN;
    }
    if (leaving->departure > w->drained ||
        (leaving->state == WORKLOAD_DRAINING && !w->may_withdraw))
        return WORKLOAD_DRAINING;
    leaving->drained_ms = leaving->drained_ms ?: w->node->loop->now_ms;
    return node_workloads_unfinished(w, leaving) > 0 ? WORKLOAD_DRAINING : WORKLOAD_WITHDRAWN;
}

static void
add_leaving(struct builder *b, const struct node_workloads *w, const struct workload *from,
            const char *in_use)
{
    for (const struct workload_port *p = from->ports; p < from->ports + from->port_count; p++) {
        struct instance_key key = { from->ns, p->service, p->address, p->port };
        struct workload copy = *from;

        if (p->address.family == 0 || !claim(b, from, p))
            continue;
        if (from->state == WORKLOAD_WITHDRAWN && in_use && !instance_is_in_use(&key, in_use))
            continue;
        copy.ports = p;
        copy.port_count = 1;
        if (from->state == WORKLOAD_DECLARED) {
            copy.departure = w->changes;
            copy.left_ms = w->node->loop->now_ms;
        }
        if (owner_of(&b->owners, &p->address).device != 0)
            forget_owner(&copy, &b->arena);
        copy.lapsed = has_lapsed(w, &copy);
        copy.state = next_state(w, &copy);
        *GS_VEC_PUSH(&b->all) = copy;
    }
}

void
node_workloads_publish(struct node_workloads *w, const char *in_use)
{
    struct workload_table *former = w->table;
    struct builder b;

    builder_init(&b);
    w->changes++;
    w->has_new_owners = false;
    w->operators = w->node->operators;
    for (size_t i = 0; i < w->sources.count; i++) {
        const struct workload_table *t = w->sources.items[i].table;

        for (const struct workload *from = t->items; from < t->items + t->count; from++) {
            if (from->port_count > 0 && from->ports->host)
                add_named(&b, w, from);
            else
                add_declared(&b, w, from);
        }
    }
    host_names_sweep(w->host_names);
    served_sweep(w->served);
    for (size_t i = 0; i < former->count; i++)
        add_leaving(&b, w, &former->items[i], in_use);
    gs_free(w->owners.items);
    w->owners = b.owners;
    w->table = builder_finish(&b, w, w->node->config);
    workload_table_unref(former);
    /* Free old snapshots first, because each may hold a workload table of its own. */
    snapshot_reap(w->node->hub);
    (void)snapshot_set_workloads(w->node->hub, w->table);
}

bool
node_workloads_learn(struct node_workloads *w, const struct gs_addr *instance,
                     enum health_verdict status, struct gs_owner *now)
{
    struct instance_owner was = owner_of(&w->owners, instance), is = next_owner(was, status, now);

    /* An operator could register the port anyway. Root may only listen on behalf of its owner. */
    if (is.uid != was.uid && is.uid != 0 && workload_table_has_operator(w->table, is.uid))
        is.first_uid = is.uid;
    is.is_stranger = workload_is_stranger(workload_table_reserved(w->table, instance), *now);
    if (was.uid != GS_UID_NONE && is.uid != was.uid)
        LOG_WARN("instance.user_changed", "endpoint=%s uid=%u former_uid=%u",
                 GS_ADDR_TEXT_OF(instance), is.uid, was.uid);
    if (is.uid != was.uid || is.cgroup != was.cgroup || is.is_current != was.is_current ||
        is.is_stranger != was.is_stranger || is.device != was.device) {
        put_owner(&w->owners, is);
        /* The instance gets no request before the next flush, so many first owners can wait for
         * it. */
        w->has_new_owners =
            was.uid == GS_UID_NONE && !is.is_stranger && !health_is_known(w->node->health);
        if (w->has_new_owners)
            node_records_flush_later(w->node->records);
        else
            node_workloads_publish(w, NULL);
    }
    return !is.is_stranger;
}

void
node_workloads_review(struct node_workloads *w)
{
    for (const struct workload *at = w->table->items; at < w->table->items + w->table->count;
         at++) {
        if (at->state != WORKLOAD_DECLARED && !at->lapsed && has_lapsed(w, at)) {
            node_workloads_publish(w, NULL);
            return;
        }
    }
}

/* ---- start and end ---- */

/* Makes a workload for an instance of the old node process, which this process has taken over from.
 * We can only guess the instance's service account, so the workload is marked as `lapsed`, which
 * means that it gives no caller an identity. Its only purpose is to keep the instance's processes
 * from being mistaken for another service. */
static struct workload
workload_of_former(const struct local_service *s, const char *account,
                   const struct local_instance *in, const struct instance_owner *o,
                   struct gs_arena *a)
{
    struct workload_port *port = gs_arena_alloc(a, sizeof(*port));

    *port = (struct workload_port){ s->name,     s->port,         s->protocol,
                                    in->address, .owner = o->uid, .owner_cgroup = o->cgroup };
    port->check.when_unhealthy = in->when_unhealthy;
    port->is_exported = s->is_exported;
    port->serving = in->serving;
    return (struct workload){ .ns = s->ns,
                              .name = s->name,
                              .account = account,
                              .labels = in->labels,
                              .label_count = in->label_count,
                              .uid = GS_UID_NONE,
                              .ports = port,
                              .port_count = 1,
                              .lapsed = true };
}

void
node_workloads_start(struct node_workloads *w, const struct instance_owners *known,
                     const struct former_services *former)
{
    struct builder b;

    builder_init(&b);
    for (size_t i = 0; former && i < former->services.count; i++) {
        const struct local_service *s = &former->services.items[i];
        const char *account = account_of(w, s->ns, s->name);

        for (const struct local_instance *in = s->instances; in < s->instances + s->instance_count;
             in++) {
            struct instance_owner last = owner_of(known, &in->address);
            bool is_up = b.all.count < former->verdicts.len &&
                         former->verdicts.ptr[b.all.count] == HEALTH_UP;

            last.is_current = last.uid != GS_UID_NONE;
            last = next_owner(last, is_up ? HEALTH_UP : HEALTH_DOWN, NULL);
            put_owner(&w->owners, last);
            if (in->serving.models)
                served_restore(w->served, &in->address, in->serving.models);
            *GS_VEC_PUSH(&b.all) = workload_of_former(s, account, in, &last, &b.arena);
        }
    }
    w->table = builder_finish(&b, w, w->node->config);
    node_workloads_publish(w, NULL);
}

struct node_workloads *
node_workloads_new(struct node *n)
{
    struct node_workloads *w = gs_zalloc(sizeof(*w));
    const struct config *c = n->config;

    w->node = n;
    w->host_names = host_names_new(n);
    w->served = served_new(n);
    *GS_VEC_PUSH(&w->outbounds) = c->proxy.outbound;
    /* Keep the order in which listeners_bind() binds these listeners. */
    for (size_t i = 0; i < c->services.count; i++) {
        if (c->services.items[i].outbound.family != 0)
            *GS_VEC_PUSH(&w->outbounds) = c->services.items[i].outbound;
    }
    for (size_t i = 0; i < c->proxy.forward.count; i++)
        *GS_VEC_PUSH(&w->outbounds) = c->proxy.forward.items[i].listen;
    node_workloads_put(w, SOURCE_CONFIG, "", node_workloads_of(w, c));
    return w;
}

void
node_workloads_free(struct node_workloads *w)
{
    if (!w)
        return;
    for (size_t i = 0; i < w->sources.count; i++) {
        workload_table_unref(w->sources.items[i].table);
        gs_free(w->sources.items[i].name);
    }
    workload_table_unref(w->table);
    host_names_free(w->host_names);
    served_free(w->served);
    gs_free(w->sources.items);
    gs_free(w->outbounds.items);
    gs_free(w->owners.items);
    gs_free(w);
}
