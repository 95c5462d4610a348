/* versions.h - derives subsets from the label "version" of instances, or from their sites, so that
 * `split` and rollouts work for a service for which no DestinationRule defines subsets. */
#pragma once

#include "mesh/model/admin/analyze.h"

/* Does `name` mean a site of the service, and not one of its versions? */
bool versions_is_site(const struct model *m, struct service_range range, struct gs_slice name);
/* Makes a DestinationRule with a subset for each current version of a canonical host, and puts it
 * into `stored`. If the subset `wanted` is a site, it makes one for each site instead. Returns NULL
 * if another rule defines subsets, or no instance has the label. */
const struct policy_object *versions_add_rule(struct analyze_set *stored, struct gs_slice host,
                                              struct gs_slice wanted, struct gs_arena *a);
/* Has versions_add_rule() made this object, and has no operator adopted it since? */
bool versions_is_generated(const struct policy_object *rule);
bool versions_has_instance(const struct model *m, struct gs_slice host,
                           const struct dr_subset *subset);
