/* objects.c - decodes the fields that the mesh needs. Start reading at kube_object_new(). It keeps
 * the fields that kube_resources lists as JSON text, for the saved view, and decodes them into the
 * struct of the object's kind. */
#include "mesh/features/kubernetes/watch/objects.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/label.h>
#include <gossamer/limits/inference.h>

#include "mesh/model/config/json.h"
#include "mesh/features/kubernetes/parent/wire.h"
#include "mesh/features/kubernetes/watch/client.h"

#define NEW_ARRAY(arena, items, count)                                                             \
    ((items) = gs_arena_zalloc(arena, (count) * sizeof(*(items)) + 1))
#define PROBES_MAX 64 /* The most different ports that are recorded for the probes of one pod. */
/* The most ports or address ranges that one annotation of a pod can exclude from capture. */
#define EXCLUDED_MAX 1024
/* The most topology hints of one kind that an endpoint can have. The API allows no more. */
#define HINTS_MAX 8

#define MIRROR "kubernetes.io/config.mirror"
#define PROBE "{httpGet{port,scheme},tcpSocket{port},grpc{port}}"
#define CONTAINER                                                                                  \
    "{name,ports{name,containerPort,protocol},livenessProbe" PROBE ",readinessProbe" PROBE         \
    ",startupProbe" PROBE ",lifecycle{postStart" PROBE ",preStop" PROBE "}}"
#define POLICY                                                                                     \
    "metadata{name,namespace,uid,generation,creationTimestamp,annotations{istio.io/"               \
    "dry-run," ROLLOUT_RUN "," ROLLOUT_PAUSED "," ROLLOUT_PROMOTE "," ROLLOUT_ABORT                \
    "}},spec,tooLarge"

const struct kube_resource kube_resources[KUBE_KINDS] = {
    { "namespaces", "api/v1",
      "metadata{name,uid,creationTimestamp,labels{" KUBE_MESH_LABEL "," KUBE_UNINSTALL_LABEL
      ",istio*},annotations{linkerd.io/inject}}" },
    { "nodes", "api/v1",
      "metadata{name,creationTimestamp,labels{topology.*}},"
      "spec{podCIDRs,taints{key}},status{addresses{address}}" },
    { "services", "api/v1",
      "metadata{name,namespace,labels{" SITE_EXPORT_LABEL "}},"
      "spec{selector,ports{name,port,targetPort,protocol,appProtocol},"
      "clusterIPs,ipFamilies,externalName,sessionAffinity,internalTrafficPolicy,"
      "publishNotReadyAddresses},status{loadBalancer{ingress{ip,ipMode}}},tooLarge" },
    { "endpointslices", "apis/discovery.k8s.io/v1",
      "metadata{name,namespace,labels{kubernetes.io/service-name}},ports{name,port,protocol},"
      "endpoints{addresses,conditions,nodeName,zone,hints{forNodes{name},forZones{name}},"
      "targetRef{kind}},tooLarge" },
    { "pods", "api/v1",
      "metadata{name,namespace,uid,labels,creationTimestamp,deletionTimestamp,"
      "ownerReferences{kind,name,controller},"
      "annotations{gossamer.dev/*,traffic.sidecar.istio.io/*,ambient.istio.io/redirection," MIRROR
      "}},"
      "spec{serviceAccountName,hostNetwork,podNetwork,runtimeClassName,containers" CONTAINER
      ",initContainers" CONTAINER "},"
      "status{phase,podIPs,conditions{type,status},containerStatuses{containerID},"
      "initContainerStatuses{containerID}},tooLarge" },
#define WATCH(id) { .fields = POLICY, .policy = POLICY_##id },
#include <gossamer/kinds.def>
};

const char *
kube_plural(enum kube_kind kind)
{
    const struct kube_resource *r = &kube_resources[kind];

    return r->plural ? r->plural : policy_kind_plural(r->policy);
}

/* ---- the kept fields ---- */

/* Looks for a key in a pattern of kube_resource.fields. Returns the rest of the pattern after the
 * key's name, or NULL if the field is not kept. */
static const char *
find_field(const char *fields, struct gs_slice key)
{
    for (const char *at = fields; *at && *at != '}'; at += *at == ',') {
        struct gs_slice name = gs_slice(at, strcspn(at, ",{}"));

        at += name.len;
        if (at[-1] == '*' ? gs_slice_starts(key, gs_slice_head(name, name.len - 1))
                          : gs_slice_eq(key, name))
            return at;
        for (int depth = 0; *at == '{' || depth > 0; at++)
            depth += (*at == '{') - (*at == '}');
    }
    return NULL;
}

static void
write_fields(struct json_out *j, const struct tree *t, const char *fields)
{
    if (t->kind == TREE_SEQ) {
        json_arr(j);
        for (size_t i = 0; i < t->count; i++)
            write_fields(j, t->items[i], fields);
        json_arr_end(j);
        return;
    }
    json_obj(j);
    for (size_t i = 0; t->kind == TREE_MAP && i < t->count; i++) {
        const char *rest = find_field(fields, t->pairs[i].key);

        if (!rest)
            continue;
        json_key(j, t->pairs[i].key.ptr);
        if (*rest == '{')
            write_fields(j, t->pairs[i].value, rest + 1);
        else
            json_tree(j, t->pairs[i].value);
    }
    json_obj_end(j);
}

/* ---- values ---- */

static const char *
copy(struct kube_object *o, const char *text)
{
    return text[0] ? gs_arena_strdup(&o->arena, gs_slice_str(text)) : "";
}

/* Reads a label or an annotation; section is "labels" or "annotations". kube_text() cannot, because
 * these keys have dots. */
static const char *
metadata(const struct tree *t, const char *section, const char *key)
{
    const struct tree *m = tree_find(t, "metadata");
    const struct tree *v = m && (m = tree_find(m, section)) ? tree_find(m, key) : NULL;

    return v && v->kind == TREE_SCALAR ? v->text.ptr : "";
}

static enum kube_choice
choice_of(const struct tree *t)
{
    const char *value = metadata(t, "labels", KUBE_MESH_LABEL);

    if (strcmp(value, "enabled") == 0)
        return KUBE_ENABLED;
    return strcmp(value, "disabled") == 0 ? KUBE_DISABLED : KUBE_UNLABELLED;
}

static uint16_t
port_of(struct gs_slice text)
{
    uint64_t n;

    return gs_slice_to_u64(text, &n) && n <= UINT16_MAX ? (uint16_t)n : 0;
}

static uint16_t
port_at(const struct tree *t, const char *path)
{
    return port_of(gs_slice_str(kube_text(t, path)));
}

/* Copies a map of labels, without those by which nodes mark a pod or its ports as outside the mesh.
 * A pod must not give itself such a label, because the mesh's policy would then no longer apply to
 * it. */
static struct kube_labels
read_labels(struct kube_object *o, const struct tree *map)
{
    struct kube_labels out = { NULL };
    size_t count = map && map->kind == TREE_MAP ? map->count : 0;

    NEW_ARRAY(&o->arena, out.items, count);
    for (size_t i = 0; i < count; i++) {
        if (!gs_slice_among(map->pairs[i].key, MODEL_UNMESHED_LABEL " " POD_EXCLUDED_LABEL))
            out.items[out.count++] =
                (struct label){ gs_arena_copy(&o->arena, map->pairs[i].key),
                                gs_arena_copy(&o->arena, map->pairs[i].value->text) };
    }
    return out;
}

/* ---- ports ---- */

/* Chooses a port's protocol as Istio does: by appProtocol, or else by the part of the name before a
 * dash. Without either, the protocol is detected. But detection would delay a protocol in which the
 * server speaks first, so the usual ports of such protocols count as TCP. */
static enum workload_protocol
protocol_of(const struct tree *t, const struct kube_port *p)
{
    static const char *const names[] = {
        [WORKLOAD_HTTP] = "http kubernetes.io/ws grpc-web",
        [WORKLOAD_HTTP2] = "http2 h2c kubernetes.io/h2c",
        [WORKLOAD_GRPC] = "grpc",
        [WORKLOAD_TCP] = ("tcp tls https kubernetes.io/wss mongo mongodb mysql mariadb redis "
                          "postgres postgresql smtp ssh ftp imap pop3 nats"),
    };
    static const uint16_t opaque[] = { 21,   22,   23,   25,   53,   110,  143,  587,  1433,
                                       3306, 4222, 4444, 5432, 5900, 6222, 6379, 9300, 11211 };
    struct gs_slice rest = gs_slice_str(p->name),
                    declared = gs_slice_str(kube_text(t, "appProtocol"));

    if (declared.len == 0 && gs_slice_starts(rest, GS_SLICE("grpc-web")))
        return WORKLOAD_HTTP;
    if (declared.len == 0)
        (void)gs_slice_cut(&rest, '-', &declared);
    for (enum workload_protocol is = 0; is < GS_COUNT(names); is++) {
        if (gs_slice_among_nocase(declared, names[is]))
            return is;
    }
    for (size_t i = 0; i < GS_COUNT(opaque); i++) {
        if (p->port == opaque[i] || p->target == opaque[i])
            return WORKLOAD_TCP;
    }
    return WORKLOAD_AUTO;
}

/* Appends the TCP ports of t to `out`, which must have room for them. */
static void
add_ports(struct kube_object *o, const struct tree *t, const char *number, struct kube_ports *out)
{
    KUBE_EACH(from, t, "ports") {
        const char *target = kube_text(*from, "targetPort");
        struct kube_port p = { copy(o, kube_text(*from, "name")), port_at(*from, number),
                               port_at(*from, "targetPort"), "" };

        if (p.port == 0 || !(kube_is(*from, "protocol", "TCP") || kube_is(*from, "protocol", "")))
            continue;
        if (!target[0])
            p.target = p.port;
        else if (p.target == 0)
            p.target_name = copy(o, target);
        p.protocol = protocol_of(*from, &p);
        p.may_be_tls = p.protocol < WORKLOAD_TCP && kube_is(*from, "appProtocol", "");
        out->items[out->count++] = p;
    }
}

uint16_t
kube_port_named(const struct kube_ports *ports, const char *name)
{
    for (size_t i = 0; i < ports->count; i++) {
        if (strcmp(ports->items[i].name, name) == 0)
            return ports->items[i].port;
    }
    return 0;
}

uint16_t
kube_target_port(const struct kube_port *port, const struct kube_pod *p)
{
    return port->target != 0 ? port->target : kube_port_named(&p->ports, port->target_name);
}

/* ---- Namespaces, Nodes, Services and EndpointSlices ---- */

/* Returns the value if it is a short printable word without a slash, and otherwise "". Other nodes
 * accept only such words in a node's metadata. */
static const char *
short_word(const char *value)
{
    size_t len = 0;

    while (len < 63 && value[len] > ' ' && value[len] <= '~' && value[len] != '/')
        len++;
    return value[len] ? "" : value;
}

static void
read_namespace(struct kube_object *o, const struct tree *t)
{
    o->namespace.choice = choice_of(t);
    o->namespace.uid = copy(o, short_word(kube_text(t, "metadata.uid")));
    o->namespace.created_ms = kube_time_ms(t, "metadata.creationTimestamp");
    o->namespace.allows_uninstall =
        strcmp(metadata(t, "labels", KUBE_UNINSTALL_LABEL), "true") == 0;
    if (strcmp(metadata(t, "labels", "istio-injection"), "enabled") == 0 ||
        strcmp(metadata(t, "labels", "istio.io/dataplane-mode"), "ambient") == 0 ||
        metadata(t, "labels", "istio.io/rev")[0])
        o->namespace.other_mesh = "Istio";
    else if (strcmp(metadata(t, "annotations", "linkerd.io/inject"), "enabled") == 0)
        o->namespace.other_mesh = "Linkerd";
}

static const char *
topology(const struct tree *t, const char *label)
{
    return short_word(metadata(t, "labels", label));
}

static void
read_node(struct kube_object *o, const struct tree *t)
{
    struct kube_node *n = &o->node;
    const char *subzone = topology(t, "topology.istio.io/subzone");

    n->zone = copy(o, topology(t, "topology.kubernetes.io/zone"));
    n->locality = gs_arena_printf(
        &o->arena, "%s%s%s%s%s", topology(t, "topology.kubernetes.io/region"),
        n->zone[0] || subzone[0] ? "/" : "", n->zone, subzone[0] ? "/" : "", subzone);
    NEW_ARRAY(&o->arena, n->addresses.items, kube_list(t, "status.addresses")->count);
    NEW_ARRAY(&o->arena, n->subnets.items, kube_list(t, "spec.podCIDRs")->count);
    KUBE_EACH(a, t, "status.addresses")
        n->addresses.count += gs_addr_parse_ip(&n->addresses.items[n->addresses.count],
                                               gs_slice_str(kube_text(*a, "address")));
    n->created_ms = kube_time_ms(t, "metadata.creationTimestamp");
    for (size_t i = 0; i < kube_list(t, "spec.taints")->count; i++) {
        const struct tree *taint = kube_list(t, "spec.taints")->items[i];

        if (kube_is(taint, "key", KUBE_STARTUP_TAINT))
            n->startup_taint = i + 1;
        n->is_down |= kube_is(taint, "key", "node.kubernetes.io/not-ready") ||
                      kube_is(taint, "key", "node.kubernetes.io/unreachable");
    }
    KUBE_EACH(range, t, "spec.podCIDRs") {
        struct cluster_subnet *s = &n->subnets.items[n->subnets.count];

        n->subnets.count +=
            (*range)->text.len > 0 && gs_addr_parse_range(&s->addr, &s->bits, (*range)->text);
    }
}

static void
add_ip(struct gs_addr ips[2], struct gs_slice text)
{
    struct gs_addr a;

    if (text.len > 0 && gs_addr_parse_ip(&a, text))
        ips[ips[0].family != 0] = a;
}

static void
read_service(struct kube_object *o, const struct tree *t)
{
    const struct tree *families = kube_list(t, "spec.ipFamilies");
    const char *external = kube_text(t, "spec.externalName");
    const char *export = metadata(t, "labels", SITE_EXPORT_LABEL);
    struct kube_service *s = &o->service;

    s->external_name = strlen(external) <= HOST_BYTES_MAX ? copy(o, external) : "";
    if (!s->external_name[0])
        s->selector = read_labels(o, tree_at(t, "spec.selector"));
    if (kube_list(t, "spec.ports")->count > KUBE_PORTS_MAX) {
        s->excess = KUBE_EXCESS_PORTS;
    } else {
        NEW_ARRAY(&o->arena, s->ports.items, kube_list(t, "spec.ports")->count);
        add_ports(o, tree_find(t, "spec"), "port", &s->ports);
    }
    NEW_ARRAY(&o->arena, s->balancers.items, kube_list(t, "status.loadBalancer.ingress")->count);
    KUBE_EACH(b, t, "status.loadBalancer.ingress") {
        struct gs_addr ips[2] = { { 0 } };

        add_ip(ips, gs_slice_str(kube_text(*b, "ip")));
        if (ips[0].family != 0)
            s->balancers.items[s->balancers.count++] =
                (struct kube_balancer){ ips[0], kube_is(*b, "ipMode", "Proxy") };
    }
    KUBE_EACH(ip, t, "spec.clusterIPs")
        add_ip(s->ips, (*ip)->text);
    s->family =
        families->count > 0 && gs_slice_among_nocase(families->items[0]->text, "IPv6") ? 6 : 4;
    s->has_affinity = kube_is(t, "spec.sessionAffinity", "ClientIP");
    s->is_node_local = kube_is(t, "spec.internalTrafficPolicy", "Local");
    s->is_exported = strcmp(export, "true") == 0;
    s->has_bad_export = export[0] && !s->is_exported && strcmp(export, "false") != 0;
    s->publishes_unready = kube_is(t, "spec.publishNotReadyAddresses", "true");
}

bool
kube_selects(const struct kube_service *s, const struct kube_pod *p)
{
    for (const struct label *l = s->selector.items; l && l < s->selector.items + s->selector.count;
         l++) {
        uint32_t i = 0;

        while (i < p->labels.count && !gs_slice_eq(p->labels.items[i].name, l->name))
            i++;
        if (i == p->labels.count || !gs_slice_eq(p->labels.items[i].value, l->value))
            return false;
    }
    return s->selector.count > 0;
}

static const char *
read_hint(struct kube_object *o, const struct tree *list)
{
    const char *names = "";

    for (size_t i = 0; i < list->count && i < HINTS_MAX; i++)
        names = gs_arena_printf(&o->arena, "%s %.253s", names, kube_text(list->items[i], "name"));
    return names;
}

bool
kube_is_hinted_for(const struct kube_hints *h, enum kube_hint kind, const char *name)
{
    return name[0] && gs_slice_among_nocase(gs_slice_str(name), h->names[kind]);
}

/* As kube-proxy: a terminating endpoint that still serves is used if no other is ready. */
static void
read_slice(struct kube_object *o, const struct tree *t)
{
    struct kube_slice *s = &o->slice;

    if (kube_list(t, "ports")->count > KUBE_PORTS_MAX) {
        o->is_too_large = true;
        return;
    }
    NEW_ARRAY(&o->arena, s->ports.items, kube_list(t, "ports")->count);
    add_ports(o, t, "port", &s->ports);
    NEW_ARRAY(&o->arena, s->endpoints.items, kube_list(t, "endpoints")->count);
    NEW_ARRAY(&o->arena, s->hints, kube_list(t, "endpoints")->count);
    KUBE_EACH(from, t, "endpoints") {
        const struct tree *addresses = kube_list(*from, "addresses");
        struct model_cluster_endpoint e = { .tier = TIER_PENDING };
        struct gs_addr ips[2] = { { 0 } };

        if (addresses->count > 0)
            add_ip(ips, addresses->items[0]->text);
        if (ips[0].family == 0)
            continue;
        if (!kube_is(*from, "conditions.ready", "false"))
            e.tier = TIER_HEALTHY;
        else if (kube_is(*from, "conditions.terminating", "true") &&
                 !kube_is(*from, "conditions.serving", "false"))
            e.tier = TIER_DRAINING;
        e.addr = ips[0];
        e.host = copy(o, kube_text(*from, "nodeName"));
        e.zone = kube_is(*from, "zone", "")
                     ? ""
                     : gs_arena_printf(&o->arena, "/%s", kube_text(*from, "zone"));
        s->hints[s->endpoints.count] =
            (struct kube_hints){ { read_hint(o, kube_list(*from, "hints.forNodes")),
                                   read_hint(o, kube_list(*from, "hints.forZones")) } };
        e.is_expected = kube_is(*from, "targetRef.kind", "Pod");
        s->endpoints.items[s->endpoints.count++] = e;
    }
}

/* ---- Pods ---- */

/* The name of the pod's workload, under which its calls are counted and charged. It must be the
 * same for each run, or else an agent would get a new budget each time.
 *
 * It is the name of the pod's controller, without the template's hash that a Deployment adds to its
 * ReplicaSets, and without the eight digits of minutes that a CronJob adds to its Jobs. Any other
 * Job may have a new name for each run, so it gets that of its service account. Argo's Workflows,
 * Tekton's TaskRuns and the Sandboxes of agent-sandbox are treated like Jobs. */
static const char *
workload_of(struct kube_object *o, const struct tree *t)
{
    KUBE_EACH(owner, t, "metadata.ownerReferences") {
        struct gs_slice name = gs_slice_str(kube_text(*owner, "name"));
        bool is_run =
            gs_slice_among(gs_slice_str(kube_text(*owner, "kind")), "Job Workflow TaskRun Sandbox");
        ptrdiff_t dash = gs_slice_rfind(name, '-');
        const char *last = name.ptr + dash + 1;

        if (!kube_is(*owner, "controller", "true") || !name_is_subdomain(name))
            continue;
        if (kube_is(*owner, "kind", "Node"))
            return o->name; /* a static pod has no service account */
        if (dash > 0 &&
            (is_run ? strlen(last) == 8 && strspn(last, "0123456789") == 8
                    : strcmp(last, metadata(t, "labels", "pod-template-hash")) == 0 ||
                          strcmp(last, metadata(t, "labels", "rollouts-pod-template-hash")) == 0))
            name.len = (size_t)dash;
        else if (is_run)
            break;
        return gs_arena_strdup(&o->arena, name);
    }
    return o->pod->account;
}

static void
add_probe_port(uint16_t *items, size_t *count, uint16_t port)
{
    if (port != 0 && *count < PROBES_MAX && GS_ALL(i, *count, items[i] != port))
        items[(*count)++] = port;
}

static void
read_container(struct kube_object *o, const struct tree *c, uint16_t *probes, uint16_t *plain)
{
    static const char *const hooks[] = { "livenessProbe", "readinessProbe", "startupProbe",
                                         "lifecycle.postStart", "lifecycle.preStop" };
    static const char *const ways[] = { "httpGet.port", "tcpSocket.port", "grpc.port" };
    struct kube_pod *p = o->pod;
    struct kube_ports own = { p->ports.items + p->ports.count };

    if (gs_slice_among_nocase(gs_slice_str(kube_text(c, "name")),
                              "istio-proxy linkerd-proxy consul-dataplane kuma-sidecar"))
        p->spec.why_not = "it has the sidecar of another mesh";
    /* A probe can refer to a port by name, but only to a port of its own container. So collect this
     * container's ports separately, in `own`. */
    add_ports(o, c, "containerPort", &own);
    p->ports.count += own.count;
    for (size_t i = 0; i < GS_COUNT(hooks); i++) {
        const char *text = "";
        uint16_t port;

        for (size_t k = 0; k < GS_COUNT(ways) && !text[0]; k++)
            text = kube_text(tree_at(c, hooks[i]), ways[k]);
        port = port_of(gs_slice_str(text));
        port = port == 0 && text[0] ? kube_port_named(&own, text) : port;
        add_probe_port(probes, &p->spec.probes.count, port);
        if (kube_is(tree_at(c, hooks[i]), "httpGet.scheme", "HTTP"))
            add_probe_port(plain, &p->plain_ports.count, port);
    }
}

static struct gs_slice
exclusion(const struct tree *t, const char *ours, const char *istios)
{
    const char *text = metadata(t, "annotations", ours);

    return gs_slice_str(text[0] ? text : metadata(t, "annotations", istios));
}

static size_t
count_parts(struct gs_slice list)
{
    return list.len / 2 < EXCLUDED_MAX ? list.len / 2 + 1 : EXCLUDED_MAX;
}

/* Keeps only as many ranges of ports as the pod's rules can have. A further port would stay
 * captured, and yet lose the policies of its Service. */
static struct pod_ports
excluded_ports(struct kube_object *o, struct gs_slice list)
{
    size_t room = count_parts(list), count = 0, ranges = 0;
    struct gs_slice part;
    uint16_t *items;

    NEW_ARRAY(&o->arena, items, room);
    while (count < room && gs_slice_cut(&list, ',', &part)) {
        items[count] = port_of(gs_slice_trim(part));
        ranges += items[count] != 0 && (count == 0 || items[count] != items[count - 1] + 1);
        if (ranges > POD_PORTS_MAX)
            items[count] = 0;
        o->pod->spec.omits_exclusions |= items[count] == 0 && gs_slice_trim(part).len > 0;
        count += items[count] != 0;
    }
    o->pod->spec.omits_exclusions |= list.len > 0;
    return (struct pod_ports){ items, count };
}

static void
read_exclusions(struct kube_object *o, const struct tree *t)
{
    struct gs_slice part, ranges = exclusion(t, "gossamer.dev/exclude-outbound-ranges",
                                             "traffic.sidecar.istio.io/excludeOutboundIPRanges");
    struct pod_spec *s = &o->pod->spec;
    size_t room = count_parts(ranges);
    struct cluster_subnet *next;

    s->excluded_inbound =
        excluded_ports(o, exclusion(t, "gossamer.dev/exclude-inbound-ports",
                                    "traffic.sidecar.istio.io/excludeInboundPorts"));
    s->excluded_outbound =
        excluded_ports(o, exclusion(t, "gossamer.dev/exclude-outbound-ports",
                                    "traffic.sidecar.istio.io/excludeOutboundPorts"));
    s->excluded_ranges = NEW_ARRAY(&o->arena, next, room);
    while (s->excluded_range_count < room && gs_slice_cut(&ranges, ',', &part)) {
        struct cluster_subnet *r = &next[s->excluded_range_count];
        bool is_valid = gs_addr_parse_range(&r->addr, &r->bits, gs_slice_trim(part));

        s->excluded_range_count += is_valid;
        s->omits_exclusions |= !is_valid && gs_slice_trim(part).len > 0;
    }
}

/* Reads the annotations gossamer.dev/models and gossamer.dev/slots. One that is not valid has no
 * effect, and `gossamer check` reports it. */
static void
read_serving(struct kube_object *o, const struct tree *t)
{
    struct gs_slice slots = gs_slice_str(metadata(t, "annotations", "gossamer.dev/slots"));
    struct gs_slice rest = gs_slice_str(metadata(t, "annotations", "gossamer.dev/models")), name;
    GS_BUF_LOCAL(models, SERVED_MODELS_BYTES_MAX + 1);
    struct kube_pod *p = o->pod;

    p->serving.slots = port_of(gs_slice_trim(slots)); /* both have the range 1 to 65535 */
    p->spec.has_bad_serving = slots.len > 0 && p->serving.slots == 0;
    if (rest.len == 0)
        return;
    while (serving_next_model(&rest, &name))
        (void)gs_buf_printf(&models, "%s%.*s", models.len > 0 ? "," : "",
                            GS_SLICE_FMT(gs_slice_trim(name)));
    if (models.len > 0 && !models.failed &&
        serving_check_models(gs_buf_slice(&models), NULL) == GS_E_OK)
        p->serving.models = copy(o, gs_buf_cstr(&models));
    else
        p->spec.has_bad_serving = true;
}

static void
read_status(struct kube_pod *p, const struct tree *t)
{
    KUBE_EACH(ip, t, "status.podIPs")
        add_ip(p->ips, gs_slice_str(kube_text(*ip, "ip")));
    KUBE_EACH(c, t, "status.conditions")
        p->is_ready |= kube_is(*c, "type", "Ready") && kube_is(*c, "status", "True");
    KUBE_EACH(c, t, "status.containerStatuses")
        p->spec.has_started |= !kube_is(*c, "containerID", "");
    KUBE_EACH(c, t, "status.initContainerStatuses")
        p->spec.has_started |= !kube_is(*c, "containerID", "");
    p->is_terminating = !kube_is(t, "metadata.deletionTimestamp", "");
    p->has_ended = kube_is(t, "status.phase", "Succeeded") || kube_is(t, "status.phase", "Failed");
}

/* Returns why the pod cannot be captured, whatever its labels are, or NULL if it can. */
static const char *
why_not_of(const struct tree *t)
{
    const char *runtime = kube_text(t, "spec.runtimeClassName");

    if (kube_is(t, "spec.hostNetwork", "true"))
        return "it uses the host's network";
    if (kube_is(t, "spec.podNetwork", "Isolated"))
        return "it has no network";
    if (metadata(t, "annotations", MIRROR)[0])
        return "it is a static pod, which has no service account";
    if (strcmp(metadata(t, "annotations", "ambient.istio.io/redirection"), "enabled") == 0)
        return "Istio's ztunnel captures it";
    if (strstr(runtime, "gvisor") || strstr(runtime, "runsc") || strstr(runtime, "kata"))
        return "its runtime has a network stack of its own";
    return tree_find(t, "tooLarge") ? "its object is too large" : NULL;
}

/* The UID under which kubelet runs the pod. For a static pod, that is the hash in an annotation,
 * and not metadata.uid. Anyone can write the annotation, so it counts only as 32 hex digits. It
 * then cannot name another pod of the API, whose UID has dashes. */
static const char *
uid_of(const struct tree *t)
{
    const char *mirrored = metadata(t, "annotations", MIRROR);

    return strspn(mirrored, "0123456789abcdef") == 32 && !mirrored[32]
               ? mirrored
               : kube_text(t, "metadata.uid");
}

static bool
is_usual(const struct label *l)
{
    return gs_slice_find(l->name, '/') < 0 ||
           gs_slice_starts(l->name, GS_SLICE("app.kubernetes.io/"));
}

/* Only KUBE_LABELS_MAX labels are published, so those that policy usually selects come first. */
static void
order_labels(struct kube_labels *all)
{
    for (uint32_t i = 0, usual = 0; all->count > KUBE_LABELS_MAX && i < all->count; i++) {
        struct label l = all->items[i];

        if (is_usual(&l)) {
            all->items[i] = all->items[usual];
            all->items[usual++] = l;
        }
    }
}

static void
read_pod(struct kube_object *o, const struct tree *t)
{
    const char *account = kube_text(t, "spec.serviceAccountName");
    struct kube_pod *p = NEW_ARRAY(&o->arena, o->pod, 1);
    size_t ports = 0;
    uint16_t *probes, *plain;

    p->spec = (struct pod_spec){ copy(o, uid_of(t)), o->ns, o->name, .why_not = why_not_of(t) };
    p->created_ms = kube_time_ms(t, "metadata.creationTimestamp");
    p->choice = choice_of(t);
    p->account = name_is_subdomain(gs_slice_str(account)) ? copy(o, account) : "default";
    p->workload = workload_of(o, t);
    p->labels = read_labels(o, tree_at(t, "metadata.labels"));
    order_labels(&p->labels);
    KUBE_EACH(c, t, "spec.containers")
        ports += kube_list(*c, "ports")->count;
    KUBE_EACH(c, t, "spec.initContainers")
        ports += kube_list(*c, "ports")->count;
    NEW_ARRAY(&o->arena, p->ports.items, ports);
    p->spec.probes.items = NEW_ARRAY(&o->arena, probes, PROBES_MAX);
    p->plain_ports.items = NEW_ARRAY(&o->arena, plain, PROBES_MAX);
    KUBE_EACH(c, t, "spec.containers")
        read_container(o, *c, probes, plain);
    KUBE_EACH(c, t, "spec.initContainers")
        read_container(o, *c, probes, plain);
    read_exclusions(o, t);
    read_serving(o, t);
    read_status(p, t);
}

/* ---- any kind ---- */

bool
kube_has_status(enum kube_kind kind)
{
    return kind >= KUBE_POLICY &&
           strcmp(policy_kind_api(kube_resources[kind].policy), "gossamer.dev/v1") == 0;
}

struct kube_object *
kube_object_new(enum kube_kind kind, const struct tree *t)
{
    static void (*const readers[])(struct kube_object *,
                                   const struct tree *) = { read_namespace, read_node, read_service,
                                                            read_slice, read_pod };
    const char *ns = kind > KUBE_NODE ? kube_text(t, "metadata.namespace") : "";
    const char *name = kube_text(t, "metadata.name");
    struct kube_object *o;
    GS_BUF_LOCAL(text, 8 * TREE_TEXT_MAX);

    if (!name_is_subdomain(gs_slice_str(name)) ||
        (kind > KUBE_NODE && !name_is_label(gs_slice_str(ns))))
        return NULL;
    /* A Service's name must have no dot, because "web.other" already means the Service web in the
     * namespace other. */
    if (kind == KUBE_SERVICE && !name_is_label(gs_slice_str(name)))
        return NULL;
    o = gs_zalloc(sizeof(*o));
    gs_arena_init(&o->arena, NULL, 0, 256);
    o->kind = kind;
    o->is_too_large = tree_find(t, "tooLarge");
    o->ns = copy(o, ns);
    o->key = GS_ARENA_SLICE(&o->arena, "%s/%s%s%s", ns,
                            kind == KUBE_SLICE ? metadata(t, "labels", "kubernetes.io/service-name")
                                               : "",
                            kind == KUBE_SLICE ? "/" : "", name);
    o->name = o->key.ptr + o->key.len - strlen(name);
    /* The text can be longer than its input, because writing JSON may escape more characters. */
    struct json_out j = { &text };
    write_fields(&j, t, kube_resources[kind].fields);
    o->text = gs_arena_copy(&o->arena, gs_buf_slice(&text));
    if (kind < KUBE_POLICY)
        readers[kind](o, t);
    else if (kube_has_status(kind))
        o->status = kube_status_read(t);
    return o;
}

struct kube_object *
kube_object_shortened(enum kube_kind kind, const struct tree *t)
{
    const struct tree *shortened;
    struct kube_object *o;
    GS_ARENA_LOCAL(arena, 4096);
    GS_BUF_LOCAL(text, TREE_TEXT_MAX);

    struct json_out j = { &text };
    json_obj(&j);
    json_key(&j, "metadata");
    write_fields(
        &j, tree_find(t, "metadata"),
        "name,namespace,uid,generation,creationTimestamp,labels{kubernetes.io/service-name}");
    json_kbool(&j, "tooLarge", true);
    json_obj_end(&j);
    shortened = tree_from_json(gs_buf_slice(&text), &arena);
    o = shortened ? kube_object_new(kind, shortened) : NULL;
    if (o && kube_has_status(kind))
        o->status = kube_status_read(t);
    return o;
}

void
kube_object_free(struct kube_object *o)
{
    if (!o)
        return;
    if (o->kind == KUBE_POD)
        gs_free(o->pod->services.items);
    gs_arena_fini(&o->arena);
    gs_free(o);
}
