/* tree.c - looks up keys and values in a parsed YAML or JSON document. The parser is in
 * mesh/model/config. */
#include <gossamer/base/tree.h>

#include <stdlib.h>

static struct tree *
find(const struct tree *map, struct gs_slice key)
{
    if (!map || map->kind != TREE_MAP)
        return NULL;
    for (size_t i = 0; i < map->count; i++) {
        if (gs_slice_eq(map->pairs[i].key, key)) {
            GS_ASSERT(map->pairs[i].value);
            return map->pairs[i].value;
        }
    }
    return NULL;
}

struct tree *
tree_find(const struct tree *map, const char *key)
{
    return find(map, gs_slice_str(key));
}

struct tree *
tree_at(const struct tree *root, const char *dotted_path)
{
    struct gs_slice rest = gs_slice_str(dotted_path);
    struct gs_slice part;
    const struct tree *at = root;
    struct tree *found = NULL;

    while (gs_slice_cut(&rest, '.', &part)) {
        found = find(at, part);
        if (!found)
            return NULL;
        at = found;
    }
    return found;
}

bool
tree_is_null(const struct tree *t)
{
    return t->kind == TREE_SCALAR && t->plain &&
           (t->text.len == 0 || gs_slice_among(t->text, "~ null Null NULL"));
}

const char *
tree_text(const struct tree *object, const char *key)
{
    const struct tree *t = tree_find(object, key);

    return t && t->kind == TREE_SCALAR && !tree_is_null(t) ? t->text.ptr : NULL;
}

const char *
tree_text_or(const struct tree *object, const char *key, const char *otherwise)
{
    const char *text = tree_text(object, key);

    return text ? text : otherwise;
}

double
tree_number(const struct tree *object, const char *key)
{
    return strtod(tree_text_or(object, key, "0"), NULL);
}

bool
tree_is(const struct tree *object, const char *key, const char *value)
{
    return strcmp(tree_text_or(object, key, ""), value) == 0;
}

const struct tree *
tree_list(const struct tree *object, const char *key)
{
    static const struct tree empty = { .kind = TREE_SEQ };
    const struct tree *t = tree_find(object, key);

    return t && t->kind == TREE_SEQ ? t : &empty;
}
