/* restored.h - decides how the objects of a backup return. Such an object keeps its creation time
 * (policy_object.born_hlc), because the older of two conflicting objects applies, and because a
 * Rollout finds its decisions by that time. Without them it would start again. */
#pragma once

#include <gossamer/model.h>

/* Sets born_hlc in the objects of a list from `gossamer get -o yaml`. Returns true if the files are
 * such a list, and the mesh has no policy yet. */
bool restored_read_export(const struct model *m, struct manifest *files);

/* Removes the objects of a backup that need no write, and returns how many are left. Those are the
 * ones that the mesh has already, and a run that had not ended if a later one has replaced it. */
size_t restored_drop_needless(const struct model *m, const struct policy_object **objects,
                              size_t count);

bool restored_is_mesh_empty(const struct model *m); /* of objects that affect requests */
