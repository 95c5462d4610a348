/* maintain.h - has the state of one `drain`, `undrain` or `weight` command, which maintain.c and
 * maintain_target.c share. */
#pragma once

#include "mesh/model/catalog/catalog.h"

struct maintaining {
    const struct model *m;
    const struct model_maintain *w; /* the request */
    struct gs_arena *arena;
    struct gs_problems *problems;
    struct maint_set stored;      /* all stored Maintenances, active or not */
    struct policy_object *wanted; /* a new Maintenance with the target, but without any setting */
    struct maint_entry target;    /* of `wanted` */
    const struct policy_object **objects; /* result: to be written */
    struct model_key *deletes;            /* result: to be deleted */
    size_t object_count, delete_count;
};

/* Finds the node or instances that the operator's target text means, and sets t->wanted and
 * t->target. Returns false after reporting an error. It is defined in maintain_target.c. */
bool maintain_find(struct maintaining *t);
