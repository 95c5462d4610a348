/* taint.c - removes the startup taint of a new Node. Such a Node has no CNI entry yet, so nothing
 * would make its pods wait for their capture. If it registers with KUBE_STARTUP_TAINT, it gets no
 * pods until this file removes that taint, once the node is ready and the entry exists. */
#include <stdio.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>

#include "mesh/features/kubernetes/watch/parts.h"

#define AGAIN_MS 2000
#define FORBIDDEN_AGAIN_MS 10000
/* A Node counts as new for this long. Gossamer's pod starts within that time. */
#define JUST_JOINED_MS 900000

static const struct kube_node *
own_node(const struct kube *k)
{
    static const struct kube_node none;
    const struct kube_object *o =
        view_find(&k->view, KUBE_NODE, "", gs_slice_str(k->node->config->node));

    return o ? &o->node : &none;
}

bool
kube_has_startup_taint(const struct kube *k)
{
    return own_node(k)->startup_taint > 0;
}

bool
kube_has_just_joined(const struct kube *k)
{
    return own_node(k)->created_ms + JUST_JOINED_MS > gs_clock_wall_ms();
}

static void
on_done(struct kube_request *r)
{
    struct kube *k = GS_CONTAINER(r, struct kube, untaint);

    k->untaint_ms = kube_now_ms(k) + (r->status == 403 ? FORBIDDEN_AGAIN_MS : AGAIN_MS);
    if (!r->error.text[0])
        LOG_INFO("kubernetes.taint_removed", "key=%s", KUBE_STARTUP_TAINT);
}

void
kube_taint_init(struct kube *k)
{
    k->untaint = (struct kube_request){ &k->client, .done = on_done };
}

/* The patch removes the taint by its index. It first tests the key there, so it fails if the list
 * has changed meanwhile, and never removes another taint. */
void
kube_taint_run(struct kube *k)
{
    size_t at = own_node(k)->startup_taint;
    char path[300], patch[200];

    if (at == 0 || k->untaint.is_active || kube_now_ms(k) < k->untaint_ms)
        return;
    if (!gs_fsm_is(&k->node->phase, NODE_READY) || !node_pods_holds_new(node_pods_of(k->node)))
        return;
    (void)snprintf(path, sizeof(path), "/api/v1/nodes/%s", k->node->config->node);
    (void)snprintf(patch, sizeof(patch),
                   "[{\"op\":\"test\",\"path\":\"/spec/taints/%zu/key\",\"value\":\"%s\"},"
                   "{\"op\":\"remove\",\"path\":\"/spec/taints/%zu\"}]",
                   at - 1, KUBE_STARTUP_TAINT, at - 1);
    kube_request_start(&k->untaint, "PATCH", path, gs_slice_str(patch));
}
