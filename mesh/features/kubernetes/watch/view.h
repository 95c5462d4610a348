/* view.h - this node's copy of the objects of the cluster, and its file in state_dir. With that
 * file, a node can restart while the API server is down. Control thread. */
#pragma once

#include "mesh/node/host/state.h"
#include "mesh/features/kubernetes/watch/objects.h"

#define VIEW_FILE "kubernetes.state"

struct view_range { /* sorted by key; borrowed until the next change */
    struct kube_object **items;
    size_t count, cap;
};

struct view {
    struct view_range kinds[KUBE_KINDS];
    bool is_uninstalled; /* no pod of this node is meshed, whatever its labels are */
    /* Called after each change. One of the objects may be NULL. */
    void (*changed)(struct view *v, enum kube_kind kind, const struct kube_object *before,
                    const struct kube_object *now);
};

void view_fini(struct view *v);
void view_put(struct view *v, enum kube_kind kind, const struct tree *t, uint32_t epoch);
void view_delete(struct view *v, enum kube_kind kind, const struct tree *t);
/* Removes the objects of this kind that were not put in this epoch. */
void view_sweep(struct view *v, enum kube_kind kind, uint32_t epoch);
/* Whether an object that was shortened because its namespace was full would fit now. Only a new
 * list can bring back its full text. */
bool view_has_room_again(const struct view *v, enum kube_kind kind);

/* Returns the object with this namespace and name, or NULL if there is none. For a Namespace or a
 * Node, pass "" as ns. */
struct kube_object *view_find(const struct view *v, enum kube_kind kind, const char *ns,
                              struct gs_slice name);
/* Returns the objects of this kind in the namespace ns. For EndpointSlices, `service` narrows the
 * result to the slices of that Service. Otherwise pass NULL for `service`. */
struct view_range view_within(const struct view *v, enum kube_kind kind, const char *ns,
                              const char *service);

void view_write(const struct view *v, struct state_writer *w);
bool view_read(struct view *v, const struct state_file *f); /* false: some objects are damaged */
