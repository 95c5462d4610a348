/* siblings.h - finds the other Services that have the same port of a pod.
 *
 * A StatefulSet usually has two Services, such as `db` and `db-headless`. A call to the address of
 * its pod names neither, so the pod's node picks one by their policies (cluster_pod_target()). What
 * happens to such a call can therefore change with the policy of either Service. */
#pragma once

#include <gossamer/snapshot.h>

struct model;

/* Calls each() for the endpoints of other Services that have the address of an endpoint of s. It
 * finds none in a namespace without meshed pods. */
void siblings_each(const struct snapshot *root, const struct service *s,
                   void (*each)(void *arg, const struct service *other, const struct endpoint *e),
                   void *arg);
/* Returns one of those Services whose policies differ from those of s, or NULL if there is none. */
const struct service *siblings_find_other_policy(const struct model *m, const struct snapshot *root,
                                                 const struct service *s);
