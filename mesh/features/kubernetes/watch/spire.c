/* spire.c - names the pods that need a certificate from SPIRE, and reports those without one. */
#include <gossamer/base/alloc.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/node/identity/delegated.h"
#include "mesh/features/kubernetes/watch/parts.h"

/* Passes on the list of pods that need a certificate from SPIRE. A pod that is leaving the mesh
 * keeps its certificate for as long as it is captured. */
void
kube_spire_set_pods(const struct kube *k)
{
    const struct view_range *all = &k->view.kinds[KUBE_POD];
    struct delegated *d = kube_spire_of(k->node);
    struct delegated_pod *pods;
    size_t count = 0;

    if (!d)
        return;
    pods = gs_calloc(all->count + 1, sizeof(*pods));
    GS_VEC_EACH_POINTER(const struct kube_object, o, all) {
        const struct kube_pod *p = o->pod;

        if (!p->has_ended && (kube_must_be_captured(&k->view, o) ||
                              node_pods_find(node_pods_of(k->node), p->spec.uid)))
            pods[count++] = (struct delegated_pod){ .uid = p->spec.uid,
                                                    .ns = o->ns,
                                                    .name = o->name,
                                                    .account = p->account,
                                                    .labels = p->labels.items,
                                                    .label_count = p->labels.count,
                                                    .has_started = p->spec.has_started };
    }
    delegated_set_pods(d, pods, count);
    gs_free(pods);
}

void
kube_spire_put_findings(struct check_lines *l, const struct kube *k)
{
    const struct delegated *d = kube_spire_of(k->node);
    struct check_names failing = { .count = 0 }, unregistered = { .count = 0 };
    enum check_result failure = CHECK_WARNING;
    struct delegated_state pod;
    const char *error = NULL;
    size_t identified = 0;

    if (!d)
        return;
    for (size_t at = 0; delegated_next(d, &at, &pod);) {
        identified += pod.identity == POD_IDENTIFIED;
        if (pod.error) {
            check_names_add(&failing, "%s", pod.name);
            failure = pod.identity == POD_IDENTIFIED ? failure : CHECK_ERROR;
            error = pod.error;
        } else if (pod.identity == POD_UNIDENTIFIED) {
            check_names_add(&unregistered, "%s (%s)", pod.name, pod.path);
        }
    }
    if (error)
        check_put(l, "pods", "spire", failure,
                  "in the agent's configuration, set admin_socket_path, and list this node's "
                  "SPIFFE ID in authorized_delegates",
                  "the SPIRE agent issues no certificates for %s: %s", check_names_text(&failing),
                  error);
    if (unregistered.count > 0)
        check_put(l, "pods", "identity", CHECK_ERROR, "spire-server entry show",
                  "these pods cannot call the mesh, because SPIRE has no entry with this path for "
                  "them on this Node: %s",
                  check_names_text(&unregistered));
    else if (!error)
        check_put(l, "pods", "identity", CHECK_OK, NULL, "pods with a certificate from SPIRE: %zu",
                  identified);
}
