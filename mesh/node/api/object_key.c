/* object_key.c - reads the kind, namespace and name of a policy object from a request, and looks
 * the object up in the model. If it does not exist, the error suggests a similar name. */
#include "mesh/node/api/object_key.h"

#include "mesh/model/config/config.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"

struct gs_slice
object_in_namespace(const struct node *n, struct gs_slice ns)
{
    return gs_slice_eq(ns, GS_SLICE("-")) ? gs_slice_str(n->config->ns) : ns;
}

bool
object_kind(struct admin_call *c, struct gs_slice name, enum policy_kind *out)
{
    GS_ARENA_LOCAL(a, 4096);

    *out = policy_kind_find(name);
    if (*out != POLICY_NONE)
        return true;
    admin_error(c, 404, CODE_POLICY_KIND,
                gs_arena_printf(&a, "use one of %s", policy_kind_list(&a, SIZE_MAX)),
                "there is no kind %.*s", GS_SLICE_FMT(name));
    return false;
}

bool
object_namespace(const struct node *n, const struct admin_request *r, struct gs_slice *ns)
{
    struct gs_slice text = GS_SLICE("-");

    (void)admin_query(r, "namespace", &text);
    *ns = object_in_namespace(n, text);
    return name_is_label(*ns);
}

/* Returns a hint that names an object of the same kind, in any namespace, whose name is equal or
 * has up to two typing errors. Returns NULL if there is none. */
static const char *
near_match(const struct node *n, const struct model_key *k, struct gs_arena *arena)
{
    const char *near = NULL;
    unsigned best = k->name.len <= 3 ? 2 : 3;
    struct model_object o;

    for (size_t at = 0; model_next_object(n->model, &at, &o);) {
        unsigned distance = gs_slice_distance(o.name, k->name, 2);

        if (o.kind != k->kind || distance >= best)
            continue;
        best = distance;
        near = gs_slice_eq(o.ns, k->ns)
                   ? gs_arena_printf(arena, "did you mean %.*s?", GS_SLICE_FMT(o.name))
                   : gs_arena_printf(arena, "did you mean %.*s -n %.*s?", GS_SLICE_FMT(o.name),
                                     GS_SLICE_FMT(o.ns));
    }
    return near;
}

bool
object_key(const struct node *n, struct admin_call *c, const struct admin_request *r,
           struct model_key *key)
{
    struct gs_slice rest = r->rest;
    struct gs_slice kind, ns;

    if (!gs_slice_cut(&rest, '/', &kind) || !gs_slice_cut(&rest, '/', &ns) || rest.len == 0) {
        admin_error(c, 400, "GS0400", NULL, "the path is /api/v1/objects/KIND/NAMESPACE/NAME");
        return false;
    }
    key->ns = object_in_namespace(n, admin_percent_decode(r->arena, ns));
    key->name = admin_percent_decode(r->arena, rest);
    if (!object_kind(c, kind, &key->kind))
        return false;
    if (key->ns.len <= 63 && key->name.len <= 253)
        return true;
    admin_error(c, 404, CODE_POLICY_NOT_FOUND, NULL, "the name is too long");
    return false;
}

void
object_missing(const struct node *n, struct admin_call *c, const struct model_key *key,
               struct gs_arena *arena)
{
    const char *near = near_match(n, key, arena);

    admin_error(c, 404, CODE_POLICY_NOT_FOUND, near ? near : "gossamer get -A lists all objects",
                "there is no %s %.*s/%.*s", policy_kind_name(key->kind), GS_SLICE_FMT(key->ns),
                GS_SLICE_FMT(key->name));
}

bool
object_find_or_refuse(struct node *n, struct admin_call *c, const struct admin_request *r,
                      struct model_key *key, struct model_object *out)
{
    if (!object_key(n, c, r, key))
        return false;
    if (model_find_object(n->model, key->kind, key->ns, key->name, out))
        return true;
    object_missing(n, c, key, r->arena);
    return false;
}
