/* change_index.h - finds the objects of a change by their keys. A change may have as many objects
 * as the mesh, so a check must not search it once for each stored object. */
#pragma once

#include <gossamer/limits/api.h>
#include <gossamer/model.h>

struct change_index { /* an array of vec.h, sorted by key; it borrows from the change */
    struct change_entry {
        struct model_key key;
        const struct policy_object *written; /* NULL: the change deletes the object */
    } * items;
    size_t count, cap;
};

struct change_index change_index_of(const struct model_change *c);
void change_index_fini(struct change_index *x);
/* Returns NULL if the change neither writes nor deletes the object. */
const struct change_entry *change_index_find(const struct change_index *x, struct model_key key);

/* By how much the limits of work grow for this change. */
static inline uint64_t
change_factor(const struct model_change *c)
{
    return c->object_count + c->delete_count > VIEWER_OBJECTS_MAX ? APPLY_BULK_FACTOR : 1;
}
