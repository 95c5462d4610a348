/* views.c - the oracle "views": once the mesh is quiet, all nodes give the same answers. */
#include "mesh/model/config/json.h"
#include "tests/sim/generator/generator.h"
#include "tests/sim/node/operator.h"

#include <gossamer/base/json_out.h>

/* The nodes are asked one after the other, so a state may change in between. A fault does not. */
#define TRIES 3

static const struct view {
    const char *path, *list;
    const char *only; /* the one member of an item that counts; NULL: all */
} views[] = {
    { "/api/v1/services", "services" },
    { "/api/v1/endpoints", "endpoints" },
    { "/api/v1/problems?since=1h", "problems" },
    { "/api/v1/limits", "limits" },
    { "/api/v1/why", "why", "id" },
    { "/api/v1/check", "check", "subjects" },
};

static void
put_item(const struct view *v, const struct tree *item, struct gs_buf *out)
{
    for (size_t i = 0; i < item->count; i++) {
        const struct tree_pair *p = &item->pairs[i];
        bool fades = gs_slice_among(p->key, "cooling_s ejected_until failing_share late_share");

        if (v->only ? !gs_slice_among(p->key, v->only) : fades)
            continue;
        (void)gs_buf_printf(out, "%s=", p->key.ptr);
        json_tree(&(struct json_out){ out }, p->value);
        (void)gs_buf_put_str(out, v->only ? "\n" : " ");
    }
    (void)gs_buf_put_str(out, v->only ? "" : "\n");
}

static void
read_view(const struct view *v, unsigned node, struct gs_buf *out)
{
    const char *body = strchr(operator_get(&run.mesh->nodes[node], v->path), '{');
    GS_ARENA_LOCAL(arena, 4096);
    const struct tree *root = body ? tree_parse_response(gs_slice_str(body), &arena) : NULL;

    if (!tree_find(root, v->list))
        run_fail(ORACLE_VIEWS, "n%u does not answer %s", node, v->path);
    GS_VEC_EACH_POINTER(const struct tree, item, tree_list(root, v->list)) {
        /* This finding of `check` differs by design: it repeats what the others find at home. */
        if (!tree_is(item, "name", "elsewhere"))
            put_item(v, item, out);
    }
}

/* Returns a line of `a` that `b` lacks, or an empty one. */
static struct gs_slice
first_missing(struct gs_buf *a, struct gs_buf *b)
{
    struct gs_slice rest = gs_buf_slice(a), line;

    while (rest.len > 0 && gs_slice_cut(&rest, '\n', &line)) {
        if (!memmem(gs_buf_cstr(b), b->len, line.ptr, line.len + 1))
            return line;
    }
    return GS_SLICE("");
}

static bool
agrees(const struct view *v, unsigned node, bool is_last_try)
{
    GS_BUF_LOCAL(first, TEXT_MAX);
    GS_BUF_LOCAL(other, TEXT_MAX);
    struct gs_slice ours, theirs;

    read_view(v, 0, &first);
    read_view(v, node, &other);
    ours = first_missing(&first, &other);
    theirs = first_missing(&other, &first);
    if (v->only ? ours.len + theirs.len == 0
                : strcmp(gs_buf_cstr(&first), gs_buf_cstr(&other)) == 0)
        return true;
    run_trace(gs_buf_slice(&first), "%s on n0", v->path);
    run_trace(gs_buf_slice(&other), "%s on n%u", v->path, node);
    if (is_last_try)
        run_fail(ORACLE_VIEWS, "%s differs on n0 and n%u: %.*s", v->path, node,
                 GS_SLICE_FMT(ours.len > 0     ? ours
                              : theirs.len > 0 ? theirs
                                               : GS_SLICE("its order")));
    return false;
}

void
judge_views(void)
{
    GS_EACH(const struct view, v, views, GS_COUNT(views)) {
        /* The last node may be in another site, which has services of its own. */
        for (unsigned node = 1; node < (run_has("sites") ? NODES - 1u : NODES); node++) {
            for (unsigned i = 1; i <= TRIES && !agrees(v, node, i == TRIES); i++)
                mesh_run(run.mesh, 3 * SECOND);
        }
    }
}
