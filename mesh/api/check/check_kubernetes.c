/* check_kubernetes.c - findings about the watch of the Kubernetes API. */
#include <inttypes.h>

#include "mesh/api/check/check_parts.h"
#include "mesh/kube/parts.h"

#define GROUP "kubernetes"
#define STALE_MS 300000 /* a restart of the API server takes less */

struct watches {
    struct check_names forbidden, failing, missing;
    const struct kube_watch *oldest; /* of the failing ones */
};

static void
judge(struct watches *all, const struct kube_watch *w)
{
    if (w->error.text[0] && w->last_status == 403) {
        check_names_add(&all->forbidden, "list and watch %s", w->plural);
    } else if (w->error.text[0] || !w->is_listed) {
        check_names_add(&all->failing, "%s", w->plural);
        if (!all->oldest || w->failing_ms < all->oldest->failing_ms)
            all->oldest = w;
    } else if (w->is_missing) {
        check_names_add(&all->missing, "%s", w->plural);
    }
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
    if (k->secret.update.status == 403)
        check_names_add(&all.forbidden, "update secrets");
    if (k->event.status == 403)
        check_names_add(&all.forbidden, "create events");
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
                  check_names_text(&all.failing), stale_ms / 1000,
                  all.oldest->error.text[0] ? all.oldest->error.text : "no response yet");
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
    if (k->save_error.text[0])
        check_put(l, GROUP, "view", CHECK_WARNING, "df -h",
                  "a restart would need the API server, because the view cannot be saved: %s",
                  k->save_error.text);
}

void
check_kubernetes_put(struct check_lines *l, const struct node *n)
{
    struct check_names refused = { .count = 0 };
    const struct kube *k = n->kube;

    if (!k || k->is_stopped)
        return;
    put_watches(l, k);
    put_own_objects(l, k);
    put_namespaces(l, &k->view.kinds[KUBE_NAMESPACE]);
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
