/* sets.h - supports `gossamer apply --applyset NAME --prune`. A *set* consists of the objects that
 * were last applied under one name. Each of them has that name in a label, so a set needs no record
 * of its own, and every node finds the same members. */
#pragma once

#include <gossamer/model.h>

#include "mesh/model/records/marks.h"

#define SET_LABEL "gossamer.dev/applyset"

/* Returns the name of the object's set. It is empty if the object is in none. */
struct gs_slice sets_name_of(const struct policy_object *o);
/* Labels the manifest's objects as members of the set. The labels are in the manifest's arena, and
 * borrow `set`. Adds an error for each object that cannot be a member. */
void sets_label(struct manifest *files, struct gs_slice set, struct gs_problems *problems);
/* Reports each object of the change that leaves its set. Moving it to another set needs
 * c->force. */
void sets_check_moves(const struct model *m, const struct model_change *c,
                      struct gs_problems *problems);
/* Sets the deletions of c to the members of the set that the files no longer have. If `ns` is not
 * empty, only members in that namespace are deleted. The keys are in the arena. Adds an error if
 * the files have no object at all. */
void sets_prune(const struct model *m, struct gs_slice set, struct gs_slice ns,
                const struct manifest *files, struct gs_arena *a, struct model_change *c,
                struct gs_problems *problems);

/* opening.c. Reports each deletion of c that lets requests through to a service, or may do so for
 * one that this node cannot see. That is an error, or with c->force a warning. */
void opening_check(const struct model *m, const struct model_change *c,
                   struct gs_problems *problems);
