/* cilium.c - finds the policies of Cilium that the mesh turns off. Suppose that a policy allows
 * only GET /public at the pods of `web`. A meshed caller's requests travel encrypted between two
 * nodes, so Cilium sees only the knock, and every request passes. Its rules about addresses and
 * ports still hold. Start reading at kube_cilium_is_bypassed().
 *
 * What we cannot evaluate, such as a selector for the labels of namespaces, counts as a match. A
 * node has the labels of another Node's pod only if a Service selects that pod. */
#include <gossamer/base/alloc.h>

#include "mesh/model/config/json.h"
#include "mesh/features/kubernetes/watch/parts.h"

#define NAMESPACE_KEY "io.kubernetes.pod.namespace"
#define TEXT_MAX 16384 /* of a policy; `check` reports a longer one as not examined */

static const char *const layer_7_keys[] = { "rules", "serverNames", "listener" };

struct search {
    const struct snapshot *root;
    struct gs_slice ns; /* of the policy; empty: it is for the whole cluster */
    int64_t *steps;     /* that are left; after the last, no selector matches */
};

struct candidate { /* a pod that is compared with a selector */
    struct gs_slice ns;
    const struct endpoint *endpoint;
    bool has_namespace; /* the selector has a term about namespaces */
};

/* Does the pod satisfy one term of a selector? `how` is In, NotIn, Exists or DoesNotExist. */
static bool
satisfies(const struct search *s, struct candidate *pod, struct gs_slice key, const char *how,
          struct tree *const *values, size_t count)
{
    const struct gs_slice *value = &pod->ns;

    *s->steps -= (int64_t)(1 + count + pod->endpoint->label_count);
    if (gs_slice_starts(key, GS_SLICE("k8s:")) || gs_slice_starts(key, GS_SLICE("any:")))
        key = gs_slice_from(key, 4);
    pod->has_namespace |= gs_slice_eq(key, GS_SLICE(NAMESPACE_KEY)) ||
                          gs_slice_starts(key, GS_SLICE("io.cilium.k8s.namespace."));
    if (gs_slice_starts(key, GS_SLICE("io.cilium.k8s.")))
        return true;
    if (!gs_slice_eq(key, GS_SLICE(NAMESPACE_KEY)))
        value = label_find(pod->endpoint->labels, pod->endpoint->label_count, key);
    return (value && (count == 0 || GS_ANY(i, count, gs_slice_eq(*value, values[i]->text)))) ==
           !strstr(how, "Not");
}

static bool
selects(const struct search *s, const struct tree *selector, struct candidate pod)
{
    const struct tree *labels = tree_find(selector, "matchLabels");

    *s->steps -= (int64_t)selector->count;
    for (size_t i = 0; labels && labels->kind == TREE_MAP && i < labels->count; i++) {
        if (!satisfies(s, &pod, labels->pairs[i].key, "In", &labels->pairs[i].value, 1))
            return false;
    }
    KUBE_EACH(term, selector, "matchExpressions") {
        const struct tree *values = kube_list(*term, "values");

        if (!satisfies(s, &pod, gs_slice_str(kube_text(*term, "key")), kube_text(*term, "operator"),
                       values->items, values->count))
            return false;
    }
    return pod.has_namespace || s->ns.len == 0 || gs_slice_eq(pod.ns, s->ns);
}

/* Does the selector match a meshed pod that does not exclude the port? A NULL selector stands for
 * the pods of all namespaces whose Service has that port. Port 0 stands for any. */
static bool
has_pod(const struct search *s, const struct tree *selector, uint16_t port)
{
    for (uint32_t i = 0; i < s->root->service_count && --*s->steps > 0; i++) {
        const struct service *v = s->root->services[i];

        for (uint32_t k = 0; v && k < v->endpoint_count && --*s->steps > 0; k++) {
            const struct endpoint *e = &v->endpoints[k];
            bool is_pod = (cluster_is_pod_service(v->name, v->port) && e->local) ||
                          label_find(e->labels, e->label_count, GS_SLICE(WORKLOAD_NAME_LABEL));
            bool is_selected;

            if (!is_pod || e->origin || e->is_far || e->is_limited)
                continue;
            is_selected = selector ? selects(s, selector, (struct candidate){ v->ns, e })
                                   : port == 0 || port == e->addr.port;
            if (is_selected && !cluster_pod_excludes(e, port))
                return true;
        }
    }
    return false;
}

/* Does the rule inspect TCP to a meshed pod of the selector `to`? */
static bool
inspects(const struct search *s, const struct tree *rule, const struct tree *to)
{
    KUBE_EACH(ports, rule, "toPorts") {
        if ((*s->steps -= (int64_t)(1 + (*ports)->count + kube_list(*ports, "ports")->count)) <= 0)
            return false;
        if (!GS_ANY(i, GS_COUNT(layer_7_keys), tree_find(*ports, layer_7_keys[i])))
            continue;
        KUBE_EACH(port, *ports, "ports") {
            uint64_t number = 0; /* stays 0 for a range or a name */

            if (!tree_find(*port, "endPort"))
                (void)gs_slice_to_u64(gs_slice_str(kube_text(*port, "port")), &number);
            if (!kube_is(*port, "protocol", "UDP") && has_pod(s, to, (uint16_t)number))
                return true;
        }
    }
    return false;
}

/* Connections to anything but a meshed pod leave from the calling pod, so Cilium still sees them.
 * That keeps the usual rules for the cluster's DNS and for outside hosts in effect. */
static bool
inspects_egress(const struct search *s, const struct tree *rule)
{
    const struct tree *to = kube_list(rule, "toEndpoints"), *all = kube_list(rule, "toEntities");

    if (to->count > 0)
        return GS_ANY(i, to->count, inspects(s, rule, to->items[i]));
    if (all->count > 0 &&
        !GS_ANY(i, all->count, gs_slice_among(all->items[i]->text, "all cluster")))
        return false;
    return !tree_find(rule, "toFQDNs") && !tree_find(rule, "toCIDR") &&
           !tree_find(rule, "toCIDRSet") && inspects(s, rule, NULL);
}

static bool
is_spec_bypassed(const struct search *s, const struct tree *spec)
{
    const struct tree *own = tree_find(spec, "endpointSelector"); /* NULL: it is for Nodes */
    const struct tree *in = kube_list(spec, "ingress"), *out = kube_list(spec, "egress");

    return own &&
           (GS_ANY(i, in->count, inspects(s, in->items[i], own)) ||
            (GS_ANY(i, out->count, inspects_egress(s, out->items[i])) && has_pod(s, own, 0)));
}

char *
kube_cilium_text(const struct tree *t)
{
    GS_BUF_LOCAL(text, TREE_TEXT_MAX);
    struct json_out j = { &text };

    json_arr(&j);
    if (tree_find(t, "spec"))
        json_tree(&j, tree_find(t, "spec"));
    KUBE_EACH(spec, t, "specs")
        json_tree(&j, *spec);
    json_arr_end(&j);
    if (text.failed || tree_find(t, "tooLarge"))
        return gs_strdup("");
    /* Most policies are only about addresses and ports, and need not take any memory. */
    if (!GS_ANY(i, GS_COUNT(layer_7_keys), strstr(gs_buf_cstr(&text), layer_7_keys[i])))
        return gs_strdup("[]");
    return gs_strdup(text.len > TEXT_MAX ? "" : gs_buf_cstr(&text));
}

bool
kube_cilium_is_bypassed(const struct kube *k, const struct kube_ignored *o, int64_t *steps)
{
    const struct search s = { snapshot_current(k->node->hub), gs_slice_str(o->ns), steps };
    const struct tree *specs = NULL;
    GS_ARENA_LOCAL(arena, 4096);

    if ((*steps -= (int64_t)strlen(o->specs)) > 0)
        specs = tree_from_json(gs_slice_str(o->specs), &arena);
    return specs && GS_ANY(i, specs->count, is_spec_bypassed(&s, specs->items[i]));
}
