/* api.c - reports the state of this node's pods to `gossamer check`, and has the API routes of
 * `gossamer pods uninstall`. It also has the table through which the node calls pods.c. */
#include <sys/utsname.h>

#include <gossamer/base/json_out.h>
#include <gossamer/limits/gossip.h>

#include "mesh/node/api/check/check_parts.h"
#include "mesh/node/api/gather.h"
#include "mesh/model/config/config.h"
#include "mesh/node/node.h"
#include "mesh/features/kubernetes/clusters.h"
#include "mesh/features/kubernetes/pods.h"
#include "mesh/features/kubernetes/parent/wire.h"
#include "mesh/features/kubernetes/watch/kube.h"
#include "mesh/node/peers/roster.h"

#define UNREACHED_BYTES_MAX (1u << 20)

/* ---- findings ---- */

void
node_pods_put_kernel(struct check_lines *l, const struct parent_status *s)
{
    struct utsname system = { .release = "" };

    (void)uname(&system);
    if (s->proof.text[0]) {
        check_put(l, "pods", "proof", CHECK_ERROR,
                  strstr(s->proof.text, "lacks")
                      ? "use a Node image with Linux 5.12 or later that has this module"
                      : "install the chart with --set privileged=true",
                  "this Node cannot capture pods, so meshed pods do not start here unless "
                  "cni.failOpen is set: %s",
                  s->proof.text);
        return;
    }
    check_put(l, "pods", "proof", CHECK_OK, NULL, "Linux %s can capture pods%s", system.release,
              s->lacks & LACKS_NFT_FIB ? ", although it lacks nft_fib_inet" : "");
    if (s->lacks & LACKS_NFT_SOCKET)
        check_put(l, "pods", "nft-socket", CHECK_WARNING,
                  "if that matters, use a Node image that has the module",
                  "the kernel lacks nft_socket. Pods are protected all the same, but connect() to "
                  "a closed port of a meshed pod succeeds, probes notice a change of a port up to "
                  "2 s late, and a pod's own NAT rules apply only in the chain output");
    if (s->lacks & LACKS_TCP_DIAG)
        check_put(l, "pods", "tcp-diag", CHECK_WARNING,
                  "load that module, or use exec probes, or exclude the probes' ports",
                  "the kernel lacks tcp_diag, so kubelet's probes count as plaintext calls, which "
                  "STRICT and AuthorizationPolicies refuse");
    if (s->is_balanced_at_connect)
        check_put(l, "pods", "balancing", CHECK_ERROR,
                  "for Cilium, set socketLB.hostNamespaceOnly=true; for Calico, set "
                  "bpfConnectTimeLoadBalancing=Disabled",
                  "the network plugin balances Services at connect(). So the mesh sees only calls "
                  "to single pods, and routes, retries and limits have no effect");
}

static void
put_entry(struct check_lines *l, const struct node *n, const struct parent_status *s)
{
    const char *save_error = node_pods_save_error(node_pods_of(n));

    if (s->cni.text[0])
        check_put(l, "pods", "cni", CHECK_ERROR,
                  "mount the CNI folders of this cluster; see docs/install/kubernetes.md",
                  "the CNI entry is missing, so new pods start before they are captured: %s",
                  s->cni.text);
    else if (s->is_contested)
        check_put(
            l, "pods", "cni", CHECK_ERROR,
            "let the network's plugin keep other entries; for Cilium, set cni.exclusive=false",
            "another program keeps removing the CNI entry, so new pods start before they "
            "are captured");
    if (save_error)
        check_put(l, "pods", "namespaces", CHECK_ERROR, "make room in state_dir",
                  "the CNI plugin has an outdated list of the meshed namespaces: %s", save_error);
}

static void
put_pods(struct check_lines *l, const struct node *n)
{
    struct check_names failed = { .count = 0 }, alone = failed, late = failed, cut = failed;
    struct pod_state pod;
    size_t captured = 0;

    for (size_t at = 0; node_pods_next(node_pods_of(n), &at, &pod);) {
        captured += pod.is_captured;
        if (pod.error)
            check_names_add(&failed, "%s (%s)", pod.name, pod.error);
        if (pod.why_not)
            check_names_add(&alone, "%s (%s)", pod.name, pod.why_not);
        if (pod.is_late)
            check_names_add(&late, "%s", pod.name);
        if (pod.is_truncated)
            check_names_add(&cut, "%s", pod.name);
    }
    if (failed.count > 0)
        check_put(l, "pods", "captured", CHECK_ERROR,
                  "remove the cause, or label the pod gossamer.dev/mesh=disabled",
                  "pods are not captured: %s", check_names_text(&failed));
    else
        check_put(l, "pods", "captured", CHECK_OK, NULL, "captured pods on this node: %zu",
                  captured);
    if (alone.count > 0)
        check_put(l, "pods", "left-alone", CHECK_WARNING,
                  "remove the cause, or label the pod gossamer.dev/mesh=disabled",
                  "pods have the mesh's label, but are left alone: %s", check_names_text(&alone));
    if (late.count > 0)
        check_put(l, "pods", "late", CHECK_WARNING,
                  "restart them. On new Nodes, the taint gossamer.dev/not-ready prevents this; "
                  "on others, the runtime may read another CNI folder",
                  "pods started without the CNI plugin, so their first connections may bypass the "
                  "mesh: %s",
                  check_names_text(&late));
    if (cut.count > 0)
        check_put(
            l, "pods", "exclusions", CHECK_ERROR,
            "in their annotations, list single ports or CIDR ranges, with commas between them",
            "exclusions are invalid, or beyond the first %d of a list, and have no effect for: %s",
            POD_PORTS_MAX, check_names_text(&cut));
}

static void
put_serving(struct check_lines *l, const struct node *n)
{
    struct check_names invalid = { .count = 0 };
    struct pod_state pod;

    for (size_t at = 0; node_pods_next(node_pods_of(n), &at, &pod);) {
        if (pod.has_bad_serving)
            check_names_add(&invalid, "%s", pod.name);
    }
    if (invalid.count > 0)
        check_put(l, "pods", "models", CHECK_ERROR,
                  "write gossamer.dev/models: auto, or names with commas between them, and "
                  "gossamer.dev/slots: \"4\"",
                  "the annotation for models or slots is invalid, and has no effect for: %s",
                  check_names_text(&invalid));
}

static void
put_findings(struct check_lines *l, const struct node *n)
{
    const struct parent_status *s = n->has_parent ? node_pods_status(node_pods_of(n)) : NULL;

    if (!s)
        return;
    node_pods_put_kernel(l, s);
    if (s->is_uninstalled) {
        check_put(l, "pods", "uninstalled", CHECK_WARNING,
                  "delete the DaemonSet, or restart it to capture pods again",
                  "gossamer was uninstalled from this node, so no pod is captured");
    } else {
        put_entry(l, n, s);
        if (!s->proof.text[0])
            put_pods(l, n);
        put_serving(l, n);
    }
}

/* ---- uninstalling ---- */

/* Starts or continues to uninstall this node, and writes to j whether that is done. `gossamer pods
 * uninstall` repeats its request until all nodes are done. `arg` is used as a flag: it is not NULL
 * on the node that passes the request on to all the others. That node also names the Nodes that it
 * cannot ask, whose pods stay closed. A machine without pods writes nothing else. */
static void
uninstall(struct node *n, void *arg, struct json_out *j)
{
    struct node_pods *pods = node_pods_of(n);
    GS_BUF_LOCAL(unreached, UNREACHED_BYTES_MAX);
    const char *why = NULL;
    struct gs_why refusal;

    if (arg)
        clusters_list_unreached(n, &unreached);
    if (pods)
        why = kube_allows_uninstall(n, &refusal) ? node_pods_uninstall(pods) : refusal.text;
    else if (unreached.len == 0)
        return;
    json_obj(j);
    json_kstr(j, "node", n->config->node);
    json_kbool(j, "done", !why);
    json_kstr(j, "why", why);
    if (!pods)
        json_kbool(j, "vm", true);
    if (unreached.len > 0)
        json_kstr(j, "unreached", gs_buf_cstr(&unreached));
    json_obj_end(j);
}

static const struct gather uninstalling = {
    "uninstall",        "/api/v1/pods/uninstall", uninstall,
    .node_key = "node", .nodes_max = MEMBERS_MAX, .is_post = true
};

void
api_pods_uninstall(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    gather_reply(n, c, &uninstalling);
}

void
api_pods_uninstall_all(struct node *n, struct admin_call *c,
                       const struct admin_request *r GS_UNUSED)
{
    struct gather all = uninstalling;

    all.arg = n;
    all.is_asked = clusters_is_node;
    if (!kube_of(n) && clusters_are_several(n))
        admin_error(c, 409, "GS0409", "run this on a Node of the cluster that you mean",
                    "this site has several clusters");
    else
        gather_start(n, c, &all);
}

/* ---- the feature ---- */

static void
on_flush(void *self, const struct model_flush_result *f GS_UNUSED)
{
    node_pods_update(self);
}

const struct feature pods_feature = {
    .name = "pods",
    .stage = FEATURE_HAS_LOOP,
    .create = node_pods_new,
    .start = node_pods_start,
    .on_flush = on_flush,
    .stop = node_pods_stop,
    .free = node_pods_free,
    .put_findings = put_findings,
};
