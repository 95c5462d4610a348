/* kube.h - connects a node to Kubernetes. The node lists and watches the API, and keeps the objects
 * in its *view*. Each change of the view is passed on as below. Control thread.
 *
 *                           ┌─▶ Services, EndpointSlices ─▶ the model, the cluster table
 *     API server ─▶ view ───┼─▶ this node's Pods ─────────▶ capture, workloads
 *                    ▲      └─▶ policy ───────────────────▶ the model; copies for VMs, Events
 *                state_dir */
#pragma once

#include "mesh/node/feature.h"

extern const struct feature kube_feature;

static inline struct kube * /* NULL: kubernetes.enabled is off */
kube_of(const struct node *n)
{
    return feature_state(n, "kube");
}

/* If the mesh key comes from a Kubernetes Secret, waits until that key is in state_dir. Runs an
 * event loop of its own. Returns GS_E_INVALID if the Secret has no valid key, and GS_E_IO or
 * GS_E_DENIED for an error in state_dir. */
gs_err kube_fetch_key(const struct config *c, struct gs_why *why) GS_MUST_CHECK;
/* Whether `gossamer pods uninstall` may run. After an uninstallation, no policy applies to the pods
 * any more. With kubernetes.api_policy_only, nodes must not be able to lift policy. So the command
 * then needs a label on gossamer's namespace, which no node can set. */
bool kube_allows_uninstall(const struct node *n, struct gs_why *why);
void kube_put_findings(struct check_lines *l, const struct node *n);
