/* delegated.h - gets the certificates (SVIDs) of this node's pods from the SPIRE agent's Delegated
 * Identity API. It combines them with the node's own certificate, and passes the result to the
 * callbacks in struct source_options. Control thread.
 *
 *     the Workload API ─▶ the node's SVID, the roots ─┬─▶ credentials_for_pods() ─▶ callbacks
 *     one subscription for each pod ─▶ its SVID ──────┘ */
#pragma once

#include <gossamer/workload.h>

#include "mesh/node/identity/source.h"

struct delegated_pod { /* describes a pod; its pointers are borrowed for the call */
    const char *uid, *ns, *name, *account;
    const struct label *labels;
    size_t label_count;
    bool has_started;
};

struct delegated *delegated_new(const struct source_options *o); /* o must outlive the result */
void delegated_free(struct delegated *d);                        /* accepts NULL */
/* Call this instead of source_options.received when the node's own certificate arrives. It adds the
 * SVIDs of the pods, and then calls that callback and returns its result. */
bool delegated_on_node(struct delegated *d, struct credentials *node, struct gs_why *why);
/* changed(arg) is called from the loop when the functions below may have other results. */
void delegated_on_change(struct delegated *d, void (*changed)(void *arg), void *arg);
/* Replaces all pods. Cheap if nothing has changed. */
void delegated_set_pods(struct delegated *d, const struct delegated_pod *pods, size_t count);

enum pod_identity delegated_identity(const struct delegated *d, const char *uid);
/* Returns true once the SPIRE agent has responded for the pods that the node found at its start. If
 * the agent has responded for some pod, the others hold this up for a limited time only. Once true,
 * the result stays true. */
bool delegated_is_ready(const struct delegated *d);

struct delegated_state { /* the state of one pod; its strings are borrowed */
    const char *name;    /* NAMESPACE/NAME */
    enum pod_identity identity;
    const char *error; /* why the call to the agent or its response failed; NULL: no error */
    const char *path;  /* the path of the SPIFFE ID that the pod needs */
};

/* Iterates over all pods. Set *at to 0 to start. */
bool delegated_next(const struct delegated *d, size_t *at, struct delegated_state *out);

/* Decodes a SubscribeToX509SVIDsResponse, and takes the SVID with this path. `node` has the roots.
 * returns  GS_E_NOT_FOUND: there is no such SVID. GS_E_INVALID: see why */
gs_err delegated_decode(struct gs_slice message, const char *path, const struct credentials *node,
                        struct credentials **out, struct gs_why *why) GS_MUST_CHECK;
