/* kube.h - connects a node to Kubernetes. Control thread.
 *
 *                           ┌─▶ Services, EndpointSlices ─▶ the model, the cluster table
 *     API server ─▶ view ───┼─▶ this node's Pods ─────────▶ capture, workloads
 *                    ▲      └─▶ policy ───────────────────▶ the model; copies for VMs, Events
 *                state_dir
 *
 * All functions that take a struct kube accept NULL, which stands for a node outside a cluster. */
#pragma once

#include <stdbool.h>

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>

struct config;
struct kube;
struct node;

#define KUBE_MESH_ID 0x6b387331 /* nodes that start together must not create different meshes */

/* Waits until state_dir has the mesh key, if that comes from a Secret. Runs a loop of its own.
 * returns  GS_E_INVALID: the Secret has no valid key; GS_E_IO, GS_E_DENIED: about state_dir */
gs_err kube_fetch_key(const struct config *c, struct gs_why *why) GS_MUST_CHECK;

/* Starts to watch, but changes nothing in the node and writes no file. Calls on_view(n) once, when
 * there is a complete view: listed, or from state_dir if the API server does not respond. Returns
 * NULL if kubernetes.enabled is off. */
struct kube *kube_new(struct node *n, void (*on_view)(struct node *n));
bool kube_has_view(const struct kube *k);
/* Call when the node has its model, workloads and restored records. From now on it gets the view,
 * at once if there is one. */
void kube_attach(struct kube *k);
void kube_stop(struct kube *k); /* policy then comes from the copies in gossip, as on a VM */
void kube_free(struct kube *k); /* after the loop has ended */

/* The locality of this node: as configured, or else from the labels of its Node. May be "". */
const char *kube_zone(const struct node *n);
