/* change_index.c - sorts the keys of a change, and searches them. */
#include "mesh/model/admin/change_index.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>

static int
compare_keys(const struct model_key *a, const struct model_key *b)
{
    return GS_CMP(a->kind, b->kind) ?: gs_slice_cmp(a->name, b->name) ?: gs_slice_cmp(a->ns, b->ns);
}

static int
compare_entries(const void *left, const void *right)
{
    const struct change_entry *a = left, *b = right;

    return compare_keys(&a->key, &b->key);
}

struct change_index
change_index_of(const struct model_change *c)
{
    struct change_index x = { NULL };

    for (size_t i = 0; i < c->object_count; i++) {
        const struct policy_object *o = c->objects[i];

        *GS_VEC_PUSH(&x) = (struct change_entry){ { o->kind, o->ns, o->name }, o };
    }
    for (size_t i = 0; i < c->delete_count; i++)
        *GS_VEC_PUSH(&x) = (struct change_entry){ c->deletes[i] };
    GS_VEC_SORT(&x, compare_entries);
    return x;
}

void
change_index_fini(struct change_index *x)
{
    gs_free(x->items);
}

const struct change_entry *
change_index_find(const struct change_index *x, struct model_key key)
{
    size_t at = GS_VEC_LOWER_BOUND(x, e, compare_keys(&e->key, &key) < 0);

    return at < x->count && compare_keys(&x->items[at].key, &key) == 0 ? &x->items[at] : NULL;
}
