/* workload.c - builds the immutable table of the applications on this node (workload.h). It copies
 * the workloads that the sources declare, and derives from them the services with their instances,
 * and the callers that a process, a listener or a pod stands for. Start reading at
 * workload_table_new(). */
#include <gossamer/workload.h>

#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/cgroup.h>
#include <gossamer/crypto.h>

#define NEW_ARRAY(arena, type, count) gs_arena_zalloc(arena, ((count) + 1) * sizeof(type))

/* ---- copies ---- */

static const char *
copy_text(struct gs_arena *a, const char *text)
{
    return text ? gs_arena_strdup(a, gs_slice_str(text)) : NULL;
}

static struct workload
copy_workload(struct gs_arena *a, const struct workload *from)
{
    struct label *labels = NEW_ARRAY(a, struct label, from->label_count);
    struct workload_port *ports = NEW_ARRAY(a, struct workload_port, from->port_count);
    struct workload w = *from;

    for (uint32_t i = 0; i < from->label_count; i++)
        labels[i] = (struct label){ gs_arena_copy(a, from->labels[i].name),
                                    gs_arena_copy(a, from->labels[i].value) };
    for (uint32_t i = 0; i < from->port_count; i++) {
        ports[i] = from->ports[i];
        ports[i].service = copy_text(a, ports[i].service);
        ports[i].host = copy_text(a, ports[i].host);
        ports[i].reserved_cgroup = copy_text(a, ports[i].reserved_cgroup);
        ports[i].serving.models = copy_text(a, ports[i].serving.models);
        ports[i].check.http = copy_text(a, ports[i].check.http);
        ports[i].check.grpc = copy_text(a, ports[i].check.grpc);
        ports[i].check.statuses = copy_text(a, ports[i].check.statuses);
        ports[i].check.host = copy_text(a, ports[i].check.host);
    }
    w.ns = copy_text(a, from->ns);
    w.name = copy_text(a, from->name);
    w.account = copy_text(a, from->account);
    w.cgroup = copy_text(a, from->cgroup);
    w.host = copy_text(a, from->host);
    w.pod.name = copy_text(a, from->pod.name);
    if (from->pod.probe_port_count > 0)
        w.pod.probe_ports =
            memcpy(NEW_ARRAY(a, uint16_t, from->pod.probe_port_count), from->pod.probe_ports,
                   from->pod.probe_port_count * sizeof(uint16_t));
    if (from->pod.plain_port_count > 0)
        w.pod.plain_ports =
            memcpy(NEW_ARRAY(a, uint16_t, from->pod.plain_port_count), from->pod.plain_ports,
                   from->pod.plain_port_count * sizeof(uint16_t));
    w.labels = labels;
    w.ports = ports;
    return w;
}

/* ---- services ---- */

const struct local_service *
local_services_find(const struct local_services *all, const struct local_service *like)
{
    /* Search backwards, because derive_services() mostly looks for the service that it has added
     * last. */
    for (size_t i = all->count; i-- > 0;) {
        const struct local_service *s = &all->items[i];

        if (s->port == like->port && strcmp(s->name, like->name) == 0 &&
            strcmp(s->ns, like->ns) == 0)
            return s;
    }
    return NULL;
}

static uint64_t
hash_port(uint64_t hash, const struct workload *w, const struct workload_port *p)
{
    const struct workload_check *c = &p->check;
    bool is_declared = p->is_reserved && !p->is_learned;
    const char *texts[] = { w->name, w->account, GS_ADDR_TEXT_OF(&w->outbound),
                            GS_ADDR_TEXT_OF(&p->address), c->http ? c->http : "",
                            /* NULL must hash differently from "". It becomes a blank, which no gRPC
                             * service name has. */
                            c->grpc ? c->grpc : " ", c->host ? c->host : "",
                            w->cgroup ? w->cgroup : "", w->host ? w->host : "",
                            p->reserved_cgroup ? p->reserved_cgroup : "", p->serving.models ?: "",
                            c->statuses ?: "" };
    const uint64_t numbers[] = { w->uid,
                                 p->protocol,
                                 c->interval_ms,
                                 c->timeout_ms,
                                 c->rise,
                                 c->fall,
                                 w->state,
                                 is_declared,
                                 is_declared ? p->reserved_uid : GS_UID_NONE,
                                 c->tier,
                                 c->port,
                                 c->is_off,
                                 c->when_unhealthy,
                                 p->is_exported,
                                 p->serving.slots,
                                 p->is_localhost };

    for (size_t i = 0; i < GS_COUNT(texts); i++)
        hash = gs_hash(texts[i], strlen(texts[i]) + 1, hash);
    for (uint32_t i = 0; i < w->label_count; i++) {
        hash = gs_hash(w->labels[i].name.ptr, w->labels[i].name.len, hash);
        hash = gs_hash(w->labels[i].value.ptr, w->labels[i].value.len, hash);
    }
    return gs_hash(numbers, sizeof(numbers), hash);
}

/* Returns the service that port p of workload w belongs to. If the service is new, adds it to
 * `room`, which is the writable array behind t->services. */
static struct local_service *
service_of(struct workload_table *t, struct local_service *room, const struct workload *w,
           const struct workload_port *p)
{
    struct local_service like = { w->ns, p->service, p->port, p->protocol };
    const struct local_service *found = local_services_find(&t->services, &like);

    if (found)
        return &room[found - room];
    room[t->services.count] = like;
    return &room[t->services.count++];
}

/* Returns the end of the range of the workload's ports that count as instances of a service. For a
 * withdrawn workload, that range is empty. */
static const struct workload_port *
ports_end(const struct workload *w)
{
    return w->state == WORKLOAD_WITHDRAWN ? w->ports : w->ports + w->port_count;
}

/* Builds t->services from the ports of the workloads, in two passes. The first pass counts the
 * instances of each service, so that the second one has room to store them. A service gets the
 * protocol of its first instance. */
static void
derive_services(struct workload_table *t, size_t ports)
{
    struct local_service *services = NEW_ARRAY(&t->arena, struct local_service, ports);
    struct local_instance *instances = NEW_ARRAY(&t->arena, struct local_instance, ports);
    size_t used = 0;

    t->services.items = services;
    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        for (const struct workload_port *p = w->ports; p < ports_end(w); p++) {
            struct local_service *s = service_of(t, services, w, p);

            if (p->address.family != 0 && s->instance_count++ == 0)
                s->protocol = p->protocol;
            s->declared |= w->state == WORKLOAD_DECLARED;
        }
    }
    for (size_t i = 0; i < t->services.count; i++) {
        services[i].instances = instances + used;
        used += services[i].instance_count;
        services[i].instance_count = 0;
    }
    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        for (const struct workload_port *p = w->ports; p < ports_end(w); p++) {
            struct local_service *s = service_of(t, services, w, p);

            s->hash = hash_port(s->hash, w, p);
            s->is_exported |= p->is_exported && (w->state == WORKLOAD_DECLARED || !s->declared);
            if (p->address.family != 0)
                instances[(size_t)(s->instances - instances) + s->instance_count++] =
                    (struct local_instance){ .address = p->address,
                                             .labels = w->labels,
                                             .label_count = w->label_count,
                                             .check = &p->check,
                                             .leaving = w->state == WORKLOAD_DRAINING,
                                             .account = w->account,
                                             .when_unhealthy = p->check.when_unhealthy,
                                             .serving = p->serving,
                                             .reads_models = p->reads_models,
                                             .is_localhost = p->is_localhost };
        }
    }
}

/* ---- callers ---- */

struct merger { /* merges several workloads into one caller; start with a zeroed struct */
    struct caller caller;
    struct label *labels;
    const struct workload *first;
    bool ambiguous; /* the workloads have different service accounts */
};

static void
merge(struct merger *m, const struct workload *w, struct gs_arena *a)
{
    uint32_t kept = 0;

    if (!m->first) {
        m->first = w;
        m->labels = NEW_ARRAY(a, struct label, w->label_count);
        memcpy(m->labels, w->labels, w->label_count * sizeof(*w->labels));
        m->caller = (struct caller){ .name = gs_arena_printf(a, "%s/%s", w->ns, w->name),
                                     .ns = gs_slice_str(w->ns),
                                     .labels = m->labels,
                                     .label_count = w->label_count,
                                     .account = gs_arena_printf(a, "%s/%s", w->ns, w->account) };
    }
    m->ambiguous |= strcmp(w->ns, m->first->ns) != 0 || strcmp(w->account, m->first->account) != 0;
    if (strcmp(w->name, m->first->name) != 0)
        m->caller.name = m->caller.account;
    for (uint32_t i = 0; i < m->caller.label_count; i++) {
        if (label_is_among(w->labels, w->label_count, m->labels[i]))
            m->labels[kept++] = m->labels[i];
    }
    m->caller.label_count = kept;
}

struct caller
workload_table_named(const struct workload_table *t, struct gs_slice ns, struct gs_slice name,
                     struct gs_arena *arena)
{
    struct merger m = { .first = NULL };

    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        if (gs_slice_eq(gs_slice_str(w->ns), ns) && gs_slice_eq(gs_slice_str(w->name), name))
            merge(&m, w, arena);
    }
    if (!m.first) {
        m.caller.ns = gs_arena_copy(arena, ns);
        m.caller.name = m.caller.account =
            gs_arena_printf(arena, "%.*s/%.*s", GS_SLICE_FMT(ns), GS_SLICE_FMT(name));
    }
    return m.caller;
}

/* One way to recognize the processes of a workload: by the name of a cgroup, by a user together
 * with the id of a cgroup, or by a user alone. */
struct use {
    const char *cgroup_name; /* "": none */
    uint32_t uid;
    uint64_t cgroup;
    const struct workload *workload;
    /* This entry does not identify a caller, for example because the workload is leaving. It is
     * kept only so that its processes are not mistaken for another workload, for example while one
     * of two services with the same user is down. */
    bool lapsed;
};

#define USES_MAX(ports) (3 * (ports) + 2)

/* Lists the ways to recognize this workload's processes in `out`, which has room for USES_MAX().
 * Returns their number. */
static size_t
uses_of(const struct workload *w, struct use *out)
{
    size_t count = 0;

    /* A command of `gossamer exec` is recognized by its password instead. Its user cannot identify
     * it, because that user also runs other programs. */
    if (w->lease != 0)
        return 0;
    if (w->cgroup)
        out[count++] = (struct use){
            .cgroup_name = w->cgroup, .uid = w->uid, .workload = w, .lapsed = w->lapsed
        };
    if (w->uid != GS_UID_NONE)
        out[count++] = (struct use){
            .cgroup_name = "", .uid = w->uid, .workload = w, .lapsed = w->lapsed || w->cgroup
        };
    for (const struct workload_port *p = w->ports; p < w->ports + w->port_count; p++) {
        bool learns = w->uid == GS_UID_NONE;
        bool lapsed = w->lapsed || w->cgroup || (learns && p->owner_gone);

        if (learns && p->is_reserved && !p->is_learned && p->reserved_uid != GS_UID_NONE)
            out[count++] = (struct use){
                .cgroup_name = "", .uid = p->reserved_uid, .workload = w, .lapsed = true
            };
        if (p->owner == GS_UID_NONE || (p->owner_is_stranger && !p->owner_gone))
            continue;
        if (learns)
            out[count++] =
                (struct use){ .cgroup_name = "", .uid = p->owner, .workload = w, .lapsed = lapsed };
        if (p->owner_cgroup != 0 && !p->owner_is_stranger && (learns || w->uid == p->owner))
            out[count++] = (struct use){ .cgroup_name = "",
                                         .uid = p->owner,
                                         .cgroup = p->owner_cgroup,
                                         .workload = w,
                                         .lapsed = lapsed };
    }
    return count;
}

/* Orders struct use entries, each of which is one way to recognize a workload's processes, so that
 * the entries for the same processes are adjacent. Two entries that name the same cgroup are equal,
 * even if their users differ. */
static int
compare_uses(const void *a, const void *b)
{
    const struct use *x = a, *y = b;

    if (x->cgroup_name[0] || y->cgroup_name[0])
        return strcmp(x->cgroup_name, y->cgroup_name);
    return GS_CMP(x->uid, y->uid) ?: GS_CMP(x->cgroup, y->cgroup);
}

/* Adds one caller for a group of struct use entries that recognize the same processes. It adds none
 * if all entries have lapsed, for example because their workloads are leaving, or if they disagree
 * about the service account or the user. */
static void
derive_caller(struct workload_table *t, const struct use *uses, size_t count)
{
    struct merger m = { .first = NULL };
    bool any = false;
    uint32_t uid = GS_UID_NONE;

    for (const struct use *u = uses; u < uses + count; u++) {
        merge(&m, u->workload, &t->arena);
        any |= !u->lapsed;
        m.ambiguous |= uid != GS_UID_NONE && u->uid != GS_UID_NONE && u->uid != uid;
        uid = u->uid != GS_UID_NONE ? u->uid : uid;
    }
    if (!any || m.ambiguous)
        return;
    if (uses->cgroup_name[0]) {
        t->cgroup_names[t->cgroup_count] = uses->cgroup_name;
        t->cgroups[t->cgroup_count++] = (struct cgroup_caller){ uid, m.caller };
    } else {
        t->users[t->user_count++] = (struct user_caller){ uid, uses->cgroup, m.caller };
    }
}

static void
derive_callers(struct workload_table *t, struct use *uses)
{
    size_t count = 0, named = 0;

    for (size_t i = 0; i < t->count; i++) {
        count += uses_of(&t->items[i], uses + count);
        named += t->items[i].cgroup != NULL;
    }
    qsort(uses, count, sizeof(*uses), compare_uses);
    t->users = NEW_ARRAY(&t->arena, struct user_caller, count - named);
    t->cgroups = NEW_ARRAY(&t->arena, struct cgroup_caller, named);
    t->cgroup_names = NEW_ARRAY(&t->arena, const char *, named);
    for (size_t first = 0, end = 0; first < count; first = end) {
        while (end < count && compare_uses(&uses[first], &uses[end]) == 0)
            end++;
        derive_caller(t, &uses[first], end - first);
    }
}

static const struct caller *
find_user(const struct workload_table *t, uint32_t uid, uint64_t cgroup)
{
    const struct {
        const struct user_caller *items;
        size_t count;
    } users = { t->users, t->user_count };
    size_t at = GS_VEC_LOWER_BOUND(&users, u, u->uid != uid ? u->uid < uid : u->cgroup < cgroup);

    return at < users.count && users.items[at].uid == uid && users.items[at].cgroup == cgroup
               ? &users.items[at].caller
               : NULL;
}

const struct caller *
workload_table_instance(const struct workload_table *t, struct gs_owner process)
{
    return process.cgroup != 0 ? find_user(t, process.uid, process.cgroup) : NULL;
}

const struct caller *
workload_table_caller(const struct workload_table *t, struct gs_owner process,
                      const struct cgroup_caller *in)
{
    const struct caller *instance = workload_table_instance(t, process);

    /* If the process is in a declared cgroup, that cgroup decides the service account. The process
     * may also be a known instance with the same account. Then we return the instance's caller,
     * because that has the instance's labels. */
    if (in && (in->uid == GS_UID_NONE || in->uid == process.uid))
        return instance && strcmp(instance->account, in->caller.account) == 0 ? instance
                                                                              : &in->caller;
    return instance ? instance : find_user(t, process.uid, 0);
}

/* Returns the caller that a proxy listener's clients are identified as. If no workload has this
 * listener, or its workloads have different service accounts, that caller is the node itself. */
static struct listener_caller
derive_listener(struct workload_table *t, const struct gs_addr *address, struct use *scratch)
{
    struct merger m = { .first = NULL };
    bool has_user = false;

    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        if (!gs_addr_eq(&w->outbound, address))
            continue;
        merge(&m, w, &t->arena);
        has_user |= uses_of(w, scratch) > 0;
    }
    if (!m.first || m.ambiguous)
        return t->listeners[0];
    return (struct listener_caller){ m.caller, !has_user, m.first->uid, m.first->cgroup != NULL };
}

/* ---- commands of `gossamer exec` ---- */

uint64_t
workload_lease_of(struct gs_slice password)
{
    struct gs_digest digest = crypto_digest(password);
    uint64_t lease;

    memcpy(&lease, digest.bytes, sizeof(lease));
    return lease | 1;
}

const struct lease_caller *
workload_table_lease(const struct workload_table *t, uint64_t lease)
{
    size_t at = GS_VEC_LOWER_BOUND(&t->leases, l, l->lease < lease);

    return at < t->leases.count && t->leases.items[at].lease == lease ? &t->leases.items[at] : NULL;
}

/* Lists the callers for the commands that `gossamer exec` runs. Each command is identified by its
 * lease, the hash of its password. A command that also serves a port has a second workload with the
 * same lease, for its instance. We skip the second workload, because it may leave before the
 * command ends. */
static void
derive_leases(struct workload_table *t)
{
    t->leases.items = NEW_ARRAY(&t->arena, struct lease_caller, t->count);
    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        size_t at = GS_VEC_LOWER_BOUND(&t->leases, l, l->lease < w->lease);
        struct lease_caller *l = &t->leases.items[at];
        struct merger m = { .first = NULL };

        if (w->lease == 0 || w->lapsed || w->ports->address.family != 0)
            continue;
        merge(&m, w, &t->arena);
        m.caller.command = w->is_run ? gs_hash(&w->lease, sizeof(w->lease), 0) | 1 : 0;
        memmove(l + 1, l, (t->leases.count++ - at) * sizeof(*l));
        *l = (struct lease_caller){ w->lease, w->uid, m.caller, w->lease_port };
    }
}

/* ---- containers ---- */

static uint64_t
workload_host_key(const char *name)
{
    return gs_hash(name, strlen(name), 0) | (CONTAINER_UNKNOWN + 1);
}

const struct host_caller *
workload_table_host(const struct workload_table *t, uint64_t key)
{
    size_t at = GS_VEC_LOWER_BOUND(&t->hosts, h, h->key < key);

    return at < t->hosts.count && t->hosts.items[at].key == key ? &t->hosts.items[at] : NULL;
}

/* Lists the caller for each host name. A name may move from one service to another, so the
 * workloads that are leaving count only if no declared one has the name. Those come first in the
 * table. */
static void
derive_hosts(struct workload_table *t)
{
    const struct workload *end = t->items + t->count;

    t->hosts.items = NEW_ARRAY(&t->arena, struct host_caller, t->count);
    for (const struct workload *w = t->items; w < end; w++) {
        uint64_t key = w->host ? workload_host_key(w->host) : 0;
        size_t at = GS_VEC_LOWER_BOUND(&t->hosts, h, h->key < key);
        struct host_caller *h = &t->hosts.items[at];
        struct merger m = { .first = NULL };

        if (!w->host || w->lapsed || workload_table_host(t, key))
            continue;
        for (const struct workload *other = w; other < end; other++) {
            if (other->host && other->state == w->state && strcmp(other->host, w->host) == 0)
                merge(&m, other, &t->arena);
        }
        memmove(h + 1, h, (t->hosts.count++ - at) * sizeof(*h));
        *h = (struct host_caller){ w->host, key, m.caller, m.ambiguous };
    }
}

/* ---- pods ---- */

const struct pod_caller *
workload_table_pod(const struct workload_table *t, uint64_t netns)
{
    size_t at = GS_VEC_LOWER_BOUND(&t->pods, p, p->pod->netns < netns);

    return at < t->pods.count && t->pods.items[at].pod->netns == netns ? &t->pods.items[at] : NULL;
}

/* Finds the pod that has this address. A new pod may get an address while the former pod with that
 * address is still leaving, so a pod that is not leaving (WORKLOAD_DECLARED) is preferred. */
const struct workload_pod *
workload_table_pod_at(const struct workload_table *t, const struct gs_addr *address)
{
    const struct workload_pod *leaving = NULL;
    struct gs_addr ip = *address;

    ip.port = 0;
    for (const struct workload *w = t->items; t->pods.count > 0 && w < t->items + t->count; w++) {
        if (w->pod.netns == 0 ||
            !(gs_addr_eq(&w->pod.ips[0], &ip) || gs_addr_eq(&w->pod.ips[1], &ip)))
            continue;
        if (w->state == WORKLOAD_DECLARED)
            return &w->pod;
        leaving = &w->pod;
    }
    return leaving;
}

/* Lists the caller for each pod, sorted by network namespace. A pod that has left a Service has
 * several workloads in the table for a while, and the first of them is used. */
static void
derive_pods(struct workload_table *t)
{
    t->pods.items = NEW_ARRAY(&t->arena, struct pod_caller, t->count);
    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        size_t at = GS_VEC_LOWER_BOUND(&t->pods, p, p->pod->netns < w->pod.netns);
        struct pod_caller *p = &t->pods.items[at];
        struct merger m = { .first = NULL };

        if (w->pod.netns == 0 || workload_table_pod(t, w->pod.netns))
            continue;
        merge(&m, w, &t->arena);
        memmove(p + 1, p, (t->pods.count++ - at) * sizeof(*p));
        *p = (struct pod_caller){ &w->pod, m.caller, w->state != WORKLOAD_DECLARED };
    }
}

/* ---- reserved ports ---- */

/* Of two entries for one address, that of the earlier workload counts. */
static int
compare_reserved(const void *x, const void *y)
{
    const struct reserved_port *a = x, *b = y;

    return gs_addr_cmp_port_first(&a->address, &b->address) ?: GS_CMP(a->number, b->number);
}

static void
derive_reserved(struct workload_table *t, size_t ports)
{
    t->reserved = NEW_ARRAY(&t->arena, struct reserved_port, ports);
    for (const struct workload *w = t->items; w < t->items + t->count; w++) {
        for (const struct workload_port *p = w->ports; p < ports_end(w); p++) {
            if ((p->is_reserved || p->is_localhost) && p->address.family != 0)
                t->reserved[t->reserved_count++] = (struct reserved_port){
                    .address = p->address,
                    .device = p->device,
                    .uid = p->is_reserved ? p->reserved_uid : GS_UID_NONE,
                    .is_localhost = p->is_localhost,
                    .cgroup = p->reserved_cgroup,
                    .known_cgroup = p->owner_is_stranger || p->owner == 0 ? 0 : p->owner_cgroup
                };
        }
    }
    for (size_t i = 0; i < t->reserved_count; i++)
        t->reserved[i].number = (uint32_t)i;
    if (t->reserved_count > 1)
        qsort(t->reserved, t->reserved_count, sizeof(*t->reserved), compare_reserved);
}

const struct reserved_port *
workload_table_reserved(const struct workload_table *t, const struct gs_addr *address)
{
    const struct {
        const struct reserved_port *items;
        size_t count;
    } all = { t->reserved, t->reserved_count };
    size_t at = GS_VEC_LOWER_BOUND(&all, r, gs_addr_cmp_port_first(&r->address, address) < 0);

    return at < all.count && gs_addr_eq(&all.items[at].address, address) ? &all.items[at] : NULL;
}

bool
workload_is_stranger(const struct reserved_port *r, struct gs_owner owner)
{
    size_t index;

    if (!r || owner.uid == GS_UID_NONE || owner.uid == 0)
        return false;
    if (r->uid != GS_UID_NONE && owner.uid != r->uid)
        return true;
    if (!r->cgroup || owner.cgroup == 0 || owner.cgroup == r->known_cgroup)
        return false;
    return gs_cgroup_available(NULL) == GS_E_OK &&
           gs_cgroup_match(owner, &r->cgroup, 1, &index) != GS_E_OK;
}

/* ---- the table ---- */

struct workload_table *
workload_table_new(const struct workload_list *list)
{
    struct workload_table *t = gs_zalloc(sizeof(*t));
    struct gs_arena *a = &t->arena;
    struct workload *items;
    uint32_t *operators;
    struct use *uses;
    size_t ports = 0;

    GS_ASSERT(list->outbound_count > 0);
    gs_arena_init(a, NULL, 0, 1024);
    t->refs = 1;
    t->items = items = NEW_ARRAY(a, struct workload, list->count);
    for (; t->count < list->count; t->count++) {
        items[t->count] = copy_workload(a, &list->items[t->count]);
        ports += items[t->count].port_count;
    }
    derive_services(t, ports);
    derive_reserved(t, ports);
    derive_pods(t);
    derive_leases(t);
    derive_hosts(t);
    uses = gs_calloc(USES_MAX(ports + t->count), sizeof(*uses));
    derive_callers(t, uses);
    t->listeners = NEW_ARRAY(a, struct listener_caller, list->outbound_count);
    t->listeners[0] = (struct listener_caller){
        { gs_arena_printf(a, "node/%s", list->node), gs_slice_str(copy_text(a, list->ns)) },
        .only_uid = GS_UID_NONE,
    };
    for (t->listener_count = 1; t->listener_count < list->outbound_count; t->listener_count++)
        t->listeners[t->listener_count] =
            derive_listener(t, &list->outbounds[t->listener_count], uses);
    gs_free(uses);
    t->operators = operators = NEW_ARRAY(a, uint32_t, list->operator_count);
    for (; t->operator_count < list->operator_count; t->operator_count++)
        operators[t->operator_count] = list->operators[t->operator_count];
    return t;
}

bool
workload_table_has_operator(const struct workload_table *t, uint32_t uid)
{
    return uid == 0 || GS_ANY(i, t->operator_count, t->operators[i] == uid);
}

struct workload_table *
workload_table_ref(struct workload_table *t)
{
    t->refs++;
    return t;
}

void
workload_table_unref(struct workload_table *t)
{
    if (!t)
        return;
    GS_ASSERT(t->refs > 0);
    if (--t->refs > 0)
        return;
    gs_arena_fini(&t->arena);
    gs_free(t);
}

/* ---- ids of callers ---- */

void
caller_ids_init(struct caller_ids *ids)
{
    memset(ids, 0, sizeof(*ids));
    gs_map_init(&ids->by_key, 0);
    gs_arena_init(&ids->arena, NULL, 0, 512);
}

void
caller_ids_fini(struct caller_ids *ids)
{
    gs_free(ids->names.items);
    gs_map_fini(&ids->by_key);
    gs_arena_fini(&ids->arena);
}

static uint32_t
identity_of(const struct caller_ids *ids, const char *account)
{
    for (uint32_t id = 0; account && id < ids->names.count; id++) {
        if (ids->names.items[id].account && strcmp(ids->names.items[id].account, account) == 0)
            return id;
    }
    return (uint32_t)ids->names.count;
}

static void
assign_id(struct caller_ids *ids, struct caller *c, struct gs_arena *scratch)
{
    struct gs_slice version = label_version(c->labels, c->label_count);
    const char *key = gs_arena_printf(scratch, "%s %s %.*s", c->name, c->account ? c->account : "",
                                      GS_SLICE_FMT(version));
    uintptr_t number = (uintptr_t)gs_map_find(&ids->by_key, gs_slice_str(key));

    if (number == 0) {
        struct caller_name name = { copy_text(&ids->arena, c->name),
                                    copy_text(&ids->arena, c->account),
                                    identity_of(ids, c->account),
                                    gs_arena_strdup(&ids->arena, version) };

        *GS_VEC_PUSH(&ids->names) = name;
        number = ids->names.count;
        (void)gs_map_put(&ids->by_key, gs_slice_str(copy_text(&ids->arena, key)), (void *)number);
    }
    c->id = (uint32_t)(number - 1);
    c->name = ids->names.items[c->id].name;
    c->account = ids->names.items[c->id].account;
}

void
caller_ids_assign(struct caller_ids *ids, struct workload_table *t)
{
    struct caller_name *names;

    for (uint32_t i = 0; i < t->listener_count; i++)
        assign_id(ids, &t->listeners[i].caller, &t->arena);
    for (size_t i = 0; i < t->user_count; i++)
        assign_id(ids, &t->users[i].caller, &t->arena);
    for (size_t i = 0; i < t->cgroup_count; i++)
        assign_id(ids, &t->cgroups[i].caller, &t->arena);
    for (size_t i = 0; i < t->pods.count; i++)
        assign_id(ids, &t->pods.items[i].caller, &t->arena);
    for (size_t i = 0; i < t->leases.count; i++)
        assign_id(ids, &t->leases.items[i].caller, &t->arena);
    for (size_t i = 0; i < t->hosts.count; i++)
        assign_id(ids, &t->hosts.items[i].caller, &t->arena);
    t->serial = ++ids->tables;
    /* Id 0 was given to the node in the first table, and the node keeps it because its name never
     * changes. */
    GS_ASSERT(t->listeners[0].caller.id == 0);
    names = NEW_ARRAY(&t->arena, struct caller_name, ids->names.count);
    t->names = memcpy(names, ids->names.items, ids->names.count * sizeof(*names));
    t->name_count = (uint32_t)ids->names.count;
}

/* ---- protocols ---- */

static const char *const protocols[] = {
    [WORKLOAD_HTTP] = "http", [WORKLOAD_HTTP2] = "http2", [WORKLOAD_GRPC] = "grpc",
    [WORKLOAD_TCP] = "tcp",   [WORKLOAD_AUTO] = "auto",
};

const char *
workload_protocol_text(enum workload_protocol p)
{
    return protocols[p];
}

enum workload_protocol
workload_protocol_of(struct gs_slice text)
{
    for (size_t i = 0; i < GS_COUNT(protocols); i++) {
        if (gs_slice_eq(text, gs_slice_str(protocols[i])))
            return (enum workload_protocol)i;
    }
    return WORKLOAD_HTTP;
}

/* The list has the ports of SMTP, MySQL, PostgreSQL, Redis and memcached. */
bool
workload_port_is_tcp(uint16_t port)
{
    static const uint16_t usual[] = { 25, 587, 3306, 5432, 6379, 11211 };

    return GS_ANY(i, GS_COUNT(usual), port == usual[i]);
}
