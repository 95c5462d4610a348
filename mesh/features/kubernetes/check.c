/* check.c - the findings of `gossamer check` about Kubernetes: watches that fail or lack a
 * permission, objects that are refused, ignored or too large, and settings that weaken policy.
 * Start reading at kube_put_findings(). */
#include <inttypes.h>
#include <stdio.h>

#include <gossamer/base/json_out.h>

#include "mesh/node/api/check/check_parts.h"
#include "mesh/model/config/json.h"
#include "mesh/features/kubernetes/clusters.h"
#include "mesh/features/kubernetes/watch/parts.h"
#include "mesh/node/instances/services.h"
#include "mesh/node/instances/workloads.h"
#include "mesh/model/records/override_name.h"

#define GROUP "kubernetes"
/* How long a watch may fail before the warning becomes an error. A restart of the API server takes
 * less. */
#define STALE_MS 300000
#define CILIUM_STEPS_MAX 5000000 /* comparisons for all of Cilium's policies, about 0.1 s */

struct watches {
    struct check_names forbidden, failing, missing;
    const struct kube_watch *oldest; /* the watch that has been failing for the longest time */
};

static void
judge(struct watches *all, const struct kube_watch *w)
{
    if (w->error.text[0] && w->last_status == 403) {
        check_names_add(&all->forbidden, "list and watch %s", w->plural);
    } else if (w->error.text[0] || !w->is_listed || w->misses >= 2) {
        check_names_add(&all->failing, "%s", w->plural);
        if (!all->oldest || w->failing_ms < all->oldest->failing_ms)
            all->oldest = w;
    } else if (w->is_missing) {
        check_names_add(&all->missing, "%s", w->plural);
    }
}

static const char *
why_stale(const struct kube_watch *w)
{
    if (w->error.text[0])
        return w->error.text;
    return w->misses > 0 ? "not found" : "no response yet";
}

static void
put_watches(struct check_lines *l, const struct kube *k)
{
    struct watches all = { .oldest = NULL };
    uint64_t stale_ms;

    for (enum kube_kind kind = 0; kind < KUBE_KINDS; kind++)
        judge(&all, &k->sources[kind].watch);
    if (k->node->config->kubernetes.key_secret)
        judge(&all, &k->secret.watch);
    for (size_t i = 0; i < k->discovery.kinds.count; i++) {
        const struct kube_watch *w = &k->discovery.kinds.items[i]->watch;

        if (w->error.text[0] && w->last_status == 403)
            judge(&all, w);
    }
    if (k->secret.needs_update && k->secret.update.status == 403)
        check_names_add(&all.forbidden, "update secrets");
    if (k->reported && k->event.status == 403 && k->event.lacks_permission)
        check_names_add(&all.forbidden, "create events");
    if (kube_now_ms(k) < k->status.paused_ms)
        check_names_add(&all.forbidden, "patch the status of gossamer's own kinds");
    if (all.forbidden.count > 0)
        check_put(l, GROUP, "permissions", CHECK_ERROR, "apply the manifests or the chart again",
                  "the service account may not %s", check_names_text(&all.forbidden));
    stale_ms = all.oldest ? kube_now_ms(k) - all.oldest->failing_ms : 0;
    if (all.oldest)
        check_put(l, GROUP, "watch",
                  k->has_view && stale_ms < STALE_MS ? CHECK_WARNING : CHECK_ERROR,
                  "kubectl get --raw /readyz",
                  "%s, because the watch of %s has been stale for %" PRIu64 " s: %s",
                  k->has_view ? "changes in the cluster have no effect" : "the node is not ready",
                  check_names_text(&all.failing), stale_ms / 1000, why_stale(all.oldest));
    else if (all.forbidden.count == 0)
        check_put(l, GROUP, "watch", CHECK_OK, NULL,
                  "the watch is current: %zu Services, %zu pods here%s%s",
                  k->view.kinds[KUBE_SERVICE].count, k->view.kinds[KUBE_POD].count,
                  all.missing.count > 0 ? "; the cluster has no CRD for " : "",
                  check_names_text(&all.missing));
}

static void
put_namespaces(struct check_lines *l, const struct view_range *all)
{
    struct check_names names = { .count = 0 };

    for (size_t i = 0; i < all->count; i++) {
        const struct kube_namespace *ns = &all->items[i]->namespace;

        if (ns->other_mesh && ns->choice == KUBE_UNLABELLED)
            check_names_add(&names, "%s (%s)", all->items[i]->name, ns->other_mesh);
    }
    if (names.count > 0)
        check_put(l, GROUP, "namespaces", CHECK_WARNING,
                  "kubectl label namespace NAME " KUBE_MESH_LABEL "=enabled (or disabled)",
                  "these namespaces are labelled only for another mesh, so their pods are not "
                  "captured: %s",
                  check_names_text(&names));
}

static void
put_exports(struct check_lines *l, const struct view_range *all)
{
    struct check_names names = { .count = 0 };

    for (size_t i = 0; i < all->count; i++) {
        if (all->items[i]->service.has_bad_export)
            check_names_add(&names, "%s/%s", all->items[i]->ns, all->items[i]->name);
    }
    if (names.count > 0)
        check_put(l, GROUP, "exports", CHECK_WARNING,
                  "kubectl label service NAME --overwrite " SITE_EXPORT_LABEL "=true",
                  "these Services are not exported, because their label must be true or false: %s",
                  check_names_text(&names));
}

static void
put_own_objects(struct check_lines *l, const struct kube *k)
{
    const struct config *c = k->node->config;
    const struct kube_secret *s = &k->secret;

    if (k->has_view && !view_find(&k->view, KUBE_NODE, "", gs_slice_str(c->node)))
        check_put(l, GROUP, "node", CHECK_ERROR, "set GOSSAMER_NODE from spec.nodeName",
                  "the cluster has no Node %s, so this node finds no pods", c->node);
    if (s->watch.is_listed && (s->json.len == 0 || s->invalid.text[0]))
        check_put(l, GROUP, "key", CHECK_ERROR,
                  "replace the Secret with an empty one; a node fills it",
                  "new nodes cannot join: %s",
                  s->json.len > 0 ? s->invalid.text : "the Secret with the mesh key is missing");
    if (kube_has_startup_taint(k) && k->untaint.error.text[0])
        check_put(
            l, GROUP, "taint", CHECK_ERROR,
            "allow it to patch Nodes: the chart's value cni.removeStartupTaint does that",
            "this Node gets no pods, because gossamer cannot remove its taint " KUBE_STARTUP_TAINT
            ": %s",
            k->untaint.error.text);
    if (k->save_error.text[0])
        check_put(l, GROUP, "view", CHECK_WARNING, "df -h",
                  "a restart would need the API server, because the view cannot be saved: %s",
                  k->save_error.text);
}

/* Warns of settings that let callers reach pods without being pods themselves, and so get past
 * STRICT mode or NetworkPolicy. */
static void
put_bypasses(struct check_lines *l, const struct config *c)
{
    struct check_names keys = { .count = 0 };

    if (config_has_proxy_port(c))
        check_names_add(&keys, "proxy.outbound");
    if (c->proxy.forward.count > 0)
        check_names_add(&keys, "proxy.forward");
    for (size_t i = 0; i < c->services.count; i++) {
        if (c->services.items[i].outbound.family != 0)
            check_names_add(&keys, "services[%zu].outbound", i);
    }
    if (c->identity.mode == CONFIG_IDENTITY_OFF)
        check_names_add(&keys, "identity.mode: off");
    if (keys.count > 0)
        check_put(l, GROUP, "ports", CHECK_WARNING, "remove that from the configuration",
                  "callers outside the mesh can get past STRICT or NetworkPolicy, because of %s",
                  check_names_text(&keys));
}

static bool
is_left_out(const struct kube_object *o)
{
    if (o->is_too_large)
        return true;
    if (o->kind == KUBE_SERVICE)
        return o->service.excess != KUBE_EXCESS_NONE;
    return o->kind == KUBE_POD && (o->pod->is_cut || o->pod->labels.count > KUBE_LABELS_MAX);
}

static void
put_limits(struct check_lines *l, const struct kube *k)
{
    const struct local_services *own = &k->node->workloads->table->services;
    struct check_names names = { .count = 0 };

    for (enum kube_kind kind = KUBE_SERVICE; kind < KUBE_POLICY; kind++) {
        const struct view_range *all = &k->view.kinds[kind];

        for (size_t i = 0; i < all->count; i++) {
            if (is_left_out(all->items[i]))
                check_names_add(&names, "%s %s/%s", kube_plural(kind), all->items[i]->ns,
                                all->items[i]->name);
        }
    }
    for (size_t i = 0; i < own->count; i++) {
        if (node_services_check_one(k->node, &own->items[i], NULL) != GS_E_OK)
            check_names_add(&names, "this node's pods of %s/%s", own->items[i].ns,
                            own->items[i].name);
    }
    if (names.count > 0)
        check_put(l, GROUP, "limits", CHECK_WARNING,
                  "use fewer ports, endpoints or labels, or spread the objects over namespaces",
                  "these objects exceed a limit, so the mesh ignores all or part of them: %s",
                  check_names_text(&names));
}

static void
write_backend_patch(struct json_out *j, const struct model_object *o)
{
    json_arr(j);
    for (size_t i = 0; i < o->overridden_count; i++) {
        const struct hr_rule *r = &o->object->route.rules.items[o->overridden[i]];

        for (size_t k = 0; k < r->backends.count; k++) {
            char path[80];

            (void)snprintf(path, sizeof(path), "/spec/rules/%" PRIu32 "/backendRefs/%zu/weight",
                           o->overridden[i], k);
            json_obj(j);
            json_kstr(j, "op", "add"); /* in JSON Patch, "add" also replaces a value */
            json_kstr(j, "path", path);
            json_ku64(j, "value", r->backends.items[k].weight.n);
            json_obj_end(j);
        }
    }
    json_arr_end(j);
}

static void
write_patch(struct json_out *j, const struct model_object *o, const struct tree *manifest)
{
    json_arr(j);
    for (size_t i = 0; i < o->overridden_count; i++) {
        size_t at = o->overridden[i];
        const char *section = vs_rule_section(&o->object->vs, &at);
        char path[64];

        (void)snprintf(path, sizeof(path), "/spec/%s/%zu/route", section, at);
        json_obj(j);
        json_kstr(j, "op", "replace");
        json_kstr(j, "path", path);
        json_key(j, "value");
        json_tree(j,
                  tree_find(kube_list(tree_find(manifest, "spec"), section)->items[at], "route"));
        json_obj_end(j);
    }
    json_arr_end(j);
}

/* Returns kubectl's name for this kind of route. */
static const char *
kubectl_name(enum policy_kind kind)
{
    if (kind == POLICY_HTTP_ROUTE)
        return "httproute";
    return kind == POLICY_GRPC_ROUTE ? "grpcroute" : "virtualservice";
}

static void
put_override(struct check_lines *l, const struct model_object *o)
{
    const struct tree *manifest;
    GS_ARENA_LOCAL(arena, 4096);
    GS_BUF_LOCAL(text, TREE_TEXT_MAX);
    struct json_out j = { &text };
    GS_BUF_LOCAL(hint, TREE_TEXT_MAX);

    policy_export(o->object, NULL, 0, &j);
    manifest = tree_from_json(gs_buf_slice(&text), &arena);
    gs_buf_fini(&text);
    json_init(&j, &text);
    if (policy_kind_has_parents(o->kind))
        write_backend_patch(&j, o);
    else if (manifest)
        write_patch(&j, o, manifest);
    (void)gs_buf_printf(&hint, "kubectl -n %.*s patch %s %.*s --type json -p '",
                        GS_SLICE_FMT(o->ns), kubectl_name(o->kind), GS_SLICE_FMT(o->name));
    /* Escape single quotes, because the hint has the patch in single quotes for the shell. */
    for (size_t i = 0; i < text.len; i++)
        (void)gs_buf_printf(&hint, text.ptr[i] == '\'' ? "\\u0027" : "%c", text.ptr[i]);
    (void)gs_buf_put_str(&hint, "'");
    check_put(l, GROUP, "override", CHECK_WARNING, gs_buf_cstr(&hint),
              "gossamer split overrides the weights of %s %.*s/%.*s, until they change "
              "in Kubernetes. This patch makes that permanent",
              policy_kind_name(o->kind), GS_SLICE_FMT(o->ns), GS_SLICE_FMT(o->name));
}

/* A promotion is the ordinary end of a rollout, so its override is no reason for a warning. */
static bool
is_overridden_by_rollout(const struct model *m, const struct model_object *route)
{
    struct model_object by;

    return model_find_object(m, POLICY_WEIGHT_OVERRIDE, route->ns, route->overridden_by, &by) &&
           by.object && policy_annotation(by.object, OVERRIDE_BY_ROLLOUT);
}

static void
put_overrides(struct check_lines *l, const struct model *m)
{
    struct check_names rolled_out = { .count = 0 };
    struct model_object o;

    for (size_t at = 0; model_next_object(m, &at, &o);) {
        if (!o.overridden || !o.from_cluster || !o.object)
            continue;
        if (is_overridden_by_rollout(m, &o))
            check_names_add(&rolled_out, "%.*s/%.*s", GS_SLICE_FMT(o.ns), GS_SLICE_FMT(o.name));
        else
            put_override(l, &o);
    }
    if (rolled_out.count > 0)
        check_put(
            l, GROUP, "rollout_weights", CHECK_OK, NULL,
            "rollouts have set the weights of these routes, until they change in Kubernetes: %s",
            check_names_text(&rolled_out));
}

static void
put_ignored(struct check_lines *l, const struct kube *k)
{
    const char *hint = "kubectl get events -A --field-selector reason=Ignored";
    const char *error = k->discovery.error.text;
    struct check_names restricting = { .count = 0 }, others = { .count = 0 };

    GS_VEC_EACH_POINTER(const struct kube_other, kind, &k->discovery.kinds) {
        GS_VEC_EACH_POINTER(const struct kube_ignored, o, &kind->objects) {
            if (kube_ignored_matters(k, kind, o))
                check_names_add(o->restricts ? &restricting : &others, "%s %s%s%s", kind->name,
                                o->ns, o->ns[0] ? "/" : "", o->name);
        }
        if (kind->has_more)
            check_names_add(&others, "every %s beyond the first %d", kind->name, KUBE_IGNORED_MAX);
        if (!error[0] && kind->watch.last_status != 403)
            error = kind->watch.error.text;
    }
    if (restricting.count > 0)
        check_put(l, GROUP, "unenforced", CHECK_ERROR, hint,
                  "gossamer does not apply these objects, so it allows calls that they refuse: %s",
                  check_names_text(&restricting));
    if (others.count > 0)
        check_put(l, GROUP, "ignored", CHECK_WARNING, hint,
                  "gossamer does not apply these objects: %s", check_names_text(&others));
    if (error[0])
        check_put(l, GROUP, "kinds", CHECK_WARNING, "kubectl api-resources",
                  "cannot look for objects of kinds that gossamer does not apply: %s", error);
}

static void
put_cilium(struct check_lines *l, const struct kube *k)
{
    struct check_names bypassed = { .count = 0 }, skipped = { .count = 0 };
    int64_t steps = CILIUM_STEPS_MAX;

    GS_VEC_EACH_POINTER(const struct kube_other, kind, &k->discovery.kinds) {
        GS_VEC_EACH_POINTER(const struct kube_ignored, o, &kind->objects) {
            if (o->specs && kube_cilium_is_bypassed(k, o, &steps))
                check_names_add(&bypassed, "%s%s%s", o->ns, o->ns[0] ? "/" : "", o->name);
            else if (o->specs && (!o->specs[0] || steps <= 0))
                check_names_add(&skipped, "%s%s%s", o->ns, o->ns[0] ? "/" : "", o->name);
        }
    }
    if (bypassed.count > 0)
        check_put(l, GROUP, "cilium", CHECK_ERROR,
                  "list their ports in the annotation gossamer.dev/exclude-inbound-ports of the "
                  "called pods, or replace the rules with an AuthorizationPolicy",
                  "Cilium cannot see requests between meshed pods, so the layer-7 rules of these "
                  "policies allow them all: %s",
                  check_names_text(&bypassed));
    if (skipped.count > 0)
        check_put(l, GROUP, "cilium-unread", CHECK_WARNING,
                  "make sure that they have no layer-7 rules for meshed pods",
                  "these policies of Cilium are too large or too many to examine: %s",
                  check_names_text(&skipped));
}

static void
put_confined(struct check_lines *l, const struct model *m)
{
    struct check_names names = { .count = 0 };
    struct model_object o;
    GS_ARENA_LOCAL(arena, 4096);

    for (size_t at = 0; model_next_object(m, &at, &o);) {
        if (o.from_cluster && model_why_confined(m, o.kind, o.ns, o.name, &arena))
            check_names_add(&names, "%s %.*s/%.*s", policy_kind_name(o.kind), GS_SLICE_FMT(o.ns),
                            GS_SLICE_FMT(o.name));
    }
    if (names.count > 0)
        check_put(l, GROUP, "confined", CHECK_WARNING,
                  "kubectl get events -A --field-selector reason=Confined",
                  "these objects do not apply to callers in other namespaces, because their hosts "
                  "are not services of their own namespace: %s",
                  check_names_text(&names));
}

static void
put_policy_source(struct check_lines *l, const struct kube *k)
{
    if (k->node->config->kubernetes.api_policy_only && kube_allows_uninstall(k->node, NULL))
        check_put(l, GROUP, "uninstall", CHECK_WARNING,
                  "remove that label, unless you are uninstalling",
                  "any member can take all pods out of the mesh, because the namespace %s has the "
                  "label " KUBE_UNINSTALL_LABEL,
                  k->client.ns);
    if (k->ignored.count > 0)
        check_put(l, GROUP, "policy-source", CHECK_WARNING,
                  "the log names them as policy.ignored; use kubectl instead, and delete them on a "
                  "VM",
                  "this node ignores %zu objects from gossip, because policy comes "
                  "only from the API server. VMs still apply them",
                  k->ignored.count);
    else if (k->node->config->kubernetes.api_policy_only)
        check_put(l, GROUP, "policy-source", CHECK_OK, NULL,
                  "policy comes only from the API server; gossip changes only weights");
}

void
kube_put_findings(struct check_lines *l, const struct node *n)
{
    struct check_names refused = { .count = 0 };
    const struct kube *k = kube_of(n);

    put_overrides(l, n->model);
    put_confined(l, n->model);
    clusters_put_findings(l, n);
    if (!k || k->is_stopped)
        return;
    put_watches(l, k);
    put_policy_source(l, k);
    kube_spire_put_findings(l, k);
    put_own_objects(l, k);
    put_bypasses(l, n->config);
    put_limits(l, k);
    put_ignored(l, k);
    put_cilium(l, k);
    put_namespaces(l, &k->view.kinds[KUBE_NAMESPACE]);
    put_exports(l, &k->view.kinds[KUBE_SERVICE]);
    for (size_t i = 0; i < k->policies.count; i++) {
        if (k->policies.items[i]->refusal)
            check_names_add(&refused, "%.100s (%.140s)", k->policies.items[i]->key.ptr,
                            k->policies.items[i]->refusal);
    }
    if (refused.count > 0)
        check_put(l, GROUP, "refused", CHECK_ERROR,
                  "kubectl get events -A --field-selector reason=Refused",
                  "the newest version of these objects is refused: %s", check_names_text(&refused));
}
