/* workloads.c - decides which pods of this node must be captured, and turns the pods into
 * workloads. What a pod becomes depends on its state:
 *
 *     captured                           an instance of its Services, and a caller
 *     captured, but its mesh label       still both, until other nodes have changed to calling
 *       was removed                      it in plaintext
 *     captured, with excluded ports      for those ports, a second workload outside the mesh
 *     must be captured, but never was    a pending instance, so that nobody calls it in plaintext
 *     any other                          published as outside the mesh, if other nodes need that */
#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>

#include "mesh/node/identity/delegated.h"
#include "mesh/node/identity/identity.h"
#include "mesh/features/kubernetes/watch/parts.h"

/* The most instances that one namespace may have on a node. A node can publish only a limited
 * number of records (OWNER_RECORDS_MAX), and one namespace must not use them all. */
#define NAMESPACE_INSTANCES_MAX 1024
/* How long a pod stays captured after it has lost its label, so that other nodes can stop sending
 * through this node. */
#define UNMESH_MS 3000

static bool
asks_for_mesh(const struct view *v, const struct kube_object *o)
{
    return !v->is_uninstalled &&
           (o->pod->choice == KUBE_ENABLED ||
            (o->pod->choice == KUBE_UNLABELLED && kube_is_labelled(v, o->ns)));
}

struct delegated *
kube_spire_of(const struct node *n)
{
    return n->identity->source ? n->identity->source->pods : NULL;
}

bool
kube_must_be_captured(const struct view *v, const struct kube_object *o)
{
    return asks_for_mesh(v, o) && !o->pod->spec.why_not;
}

static const struct pod_capture *
capture_of(const struct node_pods *pods, const struct kube_object *o)
{
    return pods ? node_pods_find(pods, o->pod->spec.uid) : NULL;
}

/* ---- capture ---- */

bool
kube_awaits_namespace(const struct view *v, const struct kube_object *o)
{
    return o->pod->choice == KUBE_UNLABELLED && !o->pod->spec.has_started && !o->pod->is_settled &&
           !view_find(v, KUBE_NAMESPACE, "", gs_slice_str(o->ns));
}

/* The CNI plugin sees a pod's namespace, but not its labels. So it must also hold back the pods of
 * an unlabelled namespace in which some pod, on any Node, has joined by a label of its own. That
 * does not apply to kube-system, because gossamer may need its DNS to become ready. */
static bool
holds_pods(const struct view *v, const struct model *m, const struct kube_object *space)
{
    struct view_range own = view_within(v, KUBE_POD, space->name, NULL);

    if (space->namespace.choice == KUBE_ENABLED)
        return true;
    return strcmp(space->name, "kube-system") != 0 &&
           (model_has_pods(m, gs_slice_str(space->name)) ||
            GS_ANY(i, own.count, kube_must_be_captured(v, own.items[i])));
}

uint64_t
kube_hash_held(const struct view *v, const struct model *m)
{
    uint64_t hash = 0;

    GS_VEC_EACH_POINTER(const struct kube_object, space, &v->kinds[KUBE_NAMESPACE]) {
        if (holds_pods(v, m, space))
            hash = gs_hash(space->name, strlen(space->name), hash);
    }
    return hash;
}

uint64_t
kube_select_pods(const struct view *v, const struct node *n, bool is_new_machine, uint64_t now_ms)
{
    struct node_pods *pods = node_pods_of(n);
    const struct view_range *all = &v->kinds[KUBE_POD], *spaces = &v->kinds[KUBE_NAMESPACE];
    struct pod_spec *specs = gs_calloc(all->count + 1, sizeof(*specs));
    const char **held = gs_calloc(spaces->count + 1, sizeof(*held));
    struct pod_list list = { .pods = specs, .namespaces = held, .is_new_machine = is_new_machine };
    uint64_t due_ms = 0;

    for (size_t i = 0; i < spaces->count; i++) {
        if (holds_pods(v, n->model, spaces->items[i]))
            held[list.namespace_count++] = spaces->items[i]->name;
    }
    GS_VEC_EACH_POINTER(const struct kube_object, o, all) {
        struct kube_pod *p = o->pod;

        if (p->has_ended || kube_awaits_namespace(v, o))
            continue;
        if (kube_must_be_captured(v, o) || !capture_of(pods, o))
            p->leave_ms = 0;
        else if (p->leave_ms == 0)
            p->leave_ms = now_ms + UNMESH_MS;
        if (p->leave_ms > now_ms && (due_ms == 0 || p->leave_ms < due_ms))
            due_ms = p->leave_ms;
        specs[list.count] = p->spec;
        specs[list.count].is_meshed = kube_must_be_captured(v, o) || p->leave_ms > now_ms;
        specs[list.count].is_leaving = p->leave_ms > now_ms;
        specs[list.count++].why_not = asks_for_mesh(v, o) ? p->spec.why_not : NULL;
    }
    if (pods)
        node_pods_set(pods, &list);
    gs_free(specs);
    gs_free(held);
    return due_ms;
}

/* ---- the Services of a pod ---- */

/* Whether the pod may be an endpoint of the Service. If the Service has no selector, any pod may be
 * one, and the Service's EndpointSlices decide. Callers pass only pods of the Service's namespace.
 * A pod of another namespace must not become an instance of the Service, because the policy of the
 * Service's namespace would then apply to that pod. */
static bool
may_have(const struct kube_service *s, const struct kube_pod *p)
{
    return s->selector.count > 0 ? kube_selects(s, p) : !s->external_name[0];
}

bool
kube_reselect(const struct view *v, const struct kube_object *service)
{
    struct view_range pods = view_within(v, KUBE_POD, service->ns, NULL);
    bool any = false;

    for (size_t i = 0; i < pods.count; i++) {
        if (may_have(&service->service, pods.items[i]->pod)) {
            pods.items[i]->pod->has_services = false;
            any = true;
        }
    }
    return any;
}

static void
find_services(const struct view *v, const struct kube_object *o)
{
    struct view_range services = view_within(v, KUBE_SERVICE, o->ns, NULL);
    struct kube_pod *p = o->pod;

    gs_pulse_beat();
    p->services.count = 0;
    p->has_services = true;
    for (size_t i = 0; i < services.count; i++) {
        if (may_have(&services.items[i]->service, p))
            *GS_VEC_PUSH(&p->services) = services.items[i];
    }
}

/* ---- workloads ---- */

struct building {
    const struct view *view;
    const struct node *node;
    GS_VEC(struct workload) all;
    GS_VEC(struct workload_port) ports; /* of the current pod */
    size_t room;                        /* how many more instances this namespace may get */
    struct gs_arena arena;
};

/* A pod that is not ready gets TIER_PENDING, and not TIER_UNHEALTHY. An unhealthy instance can get
 * requests as a last resort, but Kubernetes sends such a pod nothing, even if no other pod is
 * ready. */
static enum endpoint_tier
tier_of(const struct kube_pod *p, const struct kube_service *s)
{
    if (!p->is_ready && !s->publishes_unready)
        return TIER_PENDING;
    return p->is_terminating ? TIER_DRAINING : TIER_HEALTHY;
}

static void
add_port(struct building *b, const char *service, const struct kube_port *port, struct gs_addr at,
         uint16_t target, enum endpoint_tier tier)
{
    at.port = target;
    if (at.family != 0 && target != 0)
        *GS_VEC_PUSH(&b->ports) =
            (struct workload_port){ .service = service,
                                    .port = port->port,
                                    .protocol = port->protocol,
                                    .address = at,
                                    .check = { .is_reported = true, .tier = tier },
                                    .owner = GS_UID_NONE };
}

static void
add_service(struct building *b, const struct kube_object *service, const struct kube_pod *p,
            const struct gs_addr ips[2], enum endpoint_tier tier)
{
    const struct kube_service *s = &service->service;

    for (size_t i = 0; i < s->ports.count; i++) {
        for (size_t k = 0; k < 2; k++) {
            if (ips[k].family == s->family)
                add_port(b, service->name, &s->ports.items[i], ips[k],
                         kube_target_port(&s->ports.items[i], p), tier);
        }
    }
}

static void
add_listed(struct building *b, const struct kube_object *service, const struct gs_addr *ip)
{
    struct view_range slices = view_within(b->view, KUBE_SLICE, service->ns, service->name);
    const struct kube_ports *ports = &service->service.ports;

    for (size_t i = 0; i < slices.count; i++) {
        const struct kube_slice *s = &slices.items[i]->slice;

        for (size_t k = 0; k < s->endpoints.count; k++) {
            if (!gs_addr_eq(&s->endpoints.items[k].addr, ip))
                continue;
            for (const struct kube_port *p = ports->items; p < ports->items + ports->count; p++)
                add_port(b, service->name, p, *ip, kube_port_named(&s->ports, p->name),
                         s->endpoints.items[k].tier);
            return;
        }
    }
}

/* Returns true if this node must publish the Service's pods even if they are not in the mesh. If
 * the namespace is labelled for the mesh, it must, because other nodes wait for a record of each
 * pod before they use that pod. In other namespaces, they need the record only for the pods'
 * labels, which matter only if the Service has subsets. */
static bool
is_needed(struct building *b, const struct kube_object *service)
{
    return kube_is_labelled(b->view, service->ns) ||
           model_has_subsets(b->node->model,
                             GS_ARENA_SLICE(&b->arena, "%s.%s", service->name, service->ns));
}

static void
add_label(struct workload *w, const char *name, const char *value, struct gs_arena *a)
{
    struct label *labels = gs_arena_alloc(a, (w->label_count + 1) * sizeof(*labels));

    memcpy(labels, w->labels, w->label_count * sizeof(*labels));
    labels[w->label_count++] = (struct label){ gs_slice_str(name), gs_slice_str(value) };
    w->labels = labels;
}

/* Adds the workload's name as a label, so that spans and Istio's metrics have it on other nodes
 * too. As in Istio, a pod that has this label keeps its own value. */
static void
name_workload(struct workload *w, struct gs_arena *a)
{
    if (label_find(w->labels, w->label_count, GS_SLICE(WORKLOAD_NAME_LABEL)))
        return;
    /* A label's value may have at most 63 bytes. */
    if (w->label_count < KUBE_LABELS_MAX && strlen(w->name) <= 63)
        add_label(w, WORKLOAD_NAME_LABEL, w->name, a);
}

/* Moves the instances at the pod's excluded inbound ports from b->ports to a copy of `w`, which is
 * outside the mesh. The other ports stay in a workload without that mark, and so keep their
 * policies. */
static void
split_off_excluded(struct building *b, struct workload w, struct pod_ports excluded)
{
    struct workload_port *moved = gs_arena_alloc(&b->arena, (b->ports.count + 1) * sizeof(*moved));
    size_t kept = 0;

    w.ports = moved;
    GS_VEC_EACH(const struct workload_port, port, &b->ports) {
        if (GS_ANY(i, excluded.count, excluded.items[i] == port->address.port))
            moved[w.port_count++] = *port;
        else
            b->ports.items[kept++] = *port;
    }
    b->ports.count = kept;
    add_label(&w, MODEL_UNMESHED_LABEL, "true", &b->arena);
    if (w.port_count > 0)
        *GS_VEC_PUSH(&b->all) = w;
}

/* Returns the value of POD_EXCLUDED_LABEL, for callers that use the pod's address. Their calls to
 * the ports that do not fit into a label still pass through the mesh. */
static const char *
excluded_text(struct kube_pod *p, struct gs_arena *a)
{
    const uint16_t *at = p->spec.excluded_inbound.items, *end = at + p->spec.excluded_inbound.count;
    const char *text = "", *longer;

    for (; at < end; at++, text = longer) {
        unsigned first = *at;

        while (at + 1 < end && at[1] == at[0] + 1)
            at++;
        longer = gs_arena_printf(a, first == *at ? "%s.%u" : "%s.%u-%u", text, first, *at);
        if (strlen(longer + 1) > 63)
            break;
    }
    p->is_cut |= at < end;
    return text + 1;
}

static void
add_pod(struct building *b, const struct kube_object *o)
{
    static const struct kube_port inbound = { .port = POD_INBOUND_PORT, .protocol = WORKLOAD_AUTO };
    struct kube_pod *p = o->pod;
    const struct pod_capture *capture = capture_of(node_pods_of(b->node), o);
    const struct gs_addr *ips = capture && capture->ips[0].family != 0 ? capture->ips : p->ips;
    struct workload w = { .ns = o->ns,
                          .name = p->workload,
                          .account = p->account,
                          .labels = p->labels.items,
                          .label_count =
                              p->labels.count < KUBE_LABELS_MAX ? p->labels.count : KUBE_LABELS_MAX,
                          .uid = GS_UID_NONE,
                          .started_ms = p->created_ms };
    bool wanted = kube_must_be_captured(b->view, o);

    gs_pulse_beat();
    p->is_settled |= capture || !wanted;
    if (!p->has_services)
        find_services(b->view, o);
    b->ports.count = 0;
    p->is_cut = false;
    for (size_t i = 0; i < p->services.count && !p->is_cut; i++) {
        const struct kube_object *s = p->services.items[i];

        if (s->service.excess == KUBE_EXCESS_PORTS)
            continue;
        if (s->service.selector.count == 0 && capture)
            add_listed(b, s, &ips[ips[0].family != s->service.family]);
        else if (s->service.selector.count > 0 && (capture || wanted || is_needed(b, s)))
            add_service(b, s, p, ips, p->is_settled ? tier_of(p, &s->service) : TIER_PENDING);
        p->is_cut = b->ports.count > b->room;
    }
    b->ports.count = p->is_cut ? b->room : b->ports.count;
    b->room -= b->ports.count;
    if (capture && p->spec.excluded_inbound.count > 0)
        split_off_excluded(b, w, p->spec.excluded_inbound);
    /* Only the node of a captured pod sees its requests, so no other pod has models or slots. */
    for (size_t i = 0; capture && i < b->ports.count; i++) {
        if (b->ports.items[i].protocol != WORKLOAD_TCP)
            b->ports.items[i].serving = p->serving;
    }
    for (size_t i = 0; capture && i < 2; i++)
        add_port(b, POD_SERVICE, &inbound, ips[i], POD_INBOUND_PORT, TIER_HEALTHY);
    if (capture)
        w.pod = (struct workload_pod){ .netns = capture->netns,
                                       .name = o->name,
                                       .ips = { ips[0], ips[1] },
                                       .probe_ports = p->spec.probes.items,
                                       .probe_port_count = (uint32_t)p->spec.probes.count,
                                       .plain_ports = p->plain_ports.items,
                                       .plain_port_count = (uint32_t)p->plain_ports.count };
    if (capture && kube_spire_of(b->node))
        w.pod.identity = delegated_identity(kube_spire_of(b->node), p->spec.uid);
    if (capture)
        name_workload(&w, &b->arena);
    if (capture ? !wanted : p->is_settled)
        add_label(&w, MODEL_UNMESHED_LABEL, capture ? MODEL_UNMESHED_SOON : "true", &b->arena);
    else if (capture && p->spec.excluded_inbound.count > 0)
        add_label(&w, POD_EXCLUDED_LABEL, excluded_text(p, &b->arena), &b->arena);
    w.port_count = (uint32_t)b->ports.count;
    if (w.port_count > 0)
        w.ports = memcpy(gs_arena_alloc(&b->arena, w.port_count * sizeof(*w.ports)), b->ports.items,
                         w.port_count * sizeof(*w.ports));
    if (capture || w.port_count > 0)
        *GS_VEC_PUSH(&b->all) = w;
}

struct workload_table *
kube_workloads(const struct view *v, const struct node *n)
{
    struct building b = { v, n };
    struct workload_table *t;

    gs_arena_init(&b.arena, NULL, 0, 4096);
    for (size_t i = 0; i < v->kinds[KUBE_POD].count; i++) {
        const struct kube_object *o = v->kinds[KUBE_POD].items[i];

        if (i == 0 || strcmp(o->ns, v->kinds[KUBE_POD].items[i - 1]->ns) != 0)
            b.room = NAMESPACE_INSTANCES_MAX;
        if (!o->pod->has_ended && !kube_awaits_namespace(v, o))
            add_pod(&b, o);
    }
    t = workload_table_new(&(struct workload_list){ .items = b.all.items,
                                                    .count = b.all.count,
                                                    .node = n->config->node,
                                                    .ns = n->config->ns,
                                                    .outbounds = &n->config->proxy.outbound,
                                                    .outbound_count = 1 });
    gs_free(b.all.items);
    gs_free(b.ports.items);
    gs_arena_fini(&b.arena);
    return t;
}
