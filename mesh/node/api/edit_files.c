/* edit_files.c - has the parts of an edit that let a job apply the same files again and again: sets
 * and pruning, the overrides that outlast an unchanged file, and the difference for a dry run. They
 * apply to edits whose objects the operator has named, and not to those that e->plan() computes. */
#include <gossamer/limits/api.h>

#include "mesh/node/api/edit.h"
#include "mesh/node/api/params.h"
#include "mesh/model/admin/reapply.h"
#include "mesh/model/admin/restored.h"
#include "mesh/model/admin/sets.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"

size_t
edit_object_of(const struct policy_object *const *objects, size_t count, const struct gs_problem *p)
{
    size_t found = SIZE_MAX;

    for (size_t i = 0; i < count; i++) {
        const struct policy_object *o = objects[i];
        bool same_file = o->file && p->file ? strcmp(o->file, p->file) == 0 : o->file == p->file;

        if (!same_file || o->place.line > p->line ||
            (o->place.line == p->line && o->place.column > p->column))
            continue;
        /* The objects are in the order of the file, so the last one that gets here is the nearest
         * before the problem. If the problem has no line number, we can attribute it to an object
         * only if there is just one. */
        if (p->line > 0 || count == 1)
            found = i;
    }
    return found;
}

/* Once a response has this size, further objects get no manifests. */
#define DIFFERENCE_BYTES_MAX (4u << 20)

bool
edit_read_set(struct edit *e, const struct admin_request *r)
{
    struct gs_slice name;

    if (!params_switch(e->call, r, "prune", &e->prune))
        return false;
    if (admin_query(r, "applyset", &name)) {
        e->set = gs_arena_copy(&e->arena, name);
        if (!name_is_label(name))
            edit_bad_field(e, "applyset", "must have 1 to 63 lower-case letters, digits and '-'");
    } else if (e->prune) {
        edit_bad_field(e, "prune", "needs applyset, the name of the set to prune");
    }
    return true;
}

void
edit_plan_files(struct edit *e)
{
    const struct model *m = e->node->model;
    struct model_change c = { e->objects, e->object_count, e->deletes, e->delete_count, e->force };

    /* As in `gossamer restore`, new machines need not run their services yet. */
    if (e->object_count > 0 && e->set.len == 0 && restored_read_export(m, &e->manifest))
        c.force = e->force = true;
    if (e->set.len > 0)
        sets_label(&e->manifest, e->set, &e->problems);
    sets_check_moves(m, &c, &e->problems);
    if (e->prune) {
        sets_prune(m, e->set, e->ns, &e->manifest, &e->arena, &c, &e->problems);
        opening_check(m, &c, &e->problems);
    }
    e->names_override = GS_ANY(i, c.object_count, c.objects[i]->kind == POLICY_WEIGHT_OVERRIDE) ||
                        GS_ANY(i, c.delete_count, c.deletes[i].kind == POLICY_WEIGHT_OVERRIDE);
    reapply_plan(m, &c, e->conditional || e->sequel, &e->in_effect, &e->arena, &e->problems);
    edit_set_change(e, &c);
}

/* Has the operator just written or edited this object? Not so if the mesh has it already, or if it
 * is the export of another version than the current one, as in a backup or a rollback. */
static bool
is_newly_written(const struct model *m, const struct policy_object *o)
{
    GS_BUF_LOCAL(before, OBJECT_BYTES_MAX);
    GS_BUF_LOCAL(after, OBJECT_BYTES_MAX);
    struct model_object stored;

    if (!m || !model_find_object(m, o->kind, o->ns, o->name, &stored))
        return o->exported_version.len == 0;
    if (o->exported_version.len > 0 &&
        !gs_slice_eq(o->exported_version, gs_slice_str(GS_VERSION_TEXT_OF(&stored.version))))
        return false;
    return !stored.object || policy_encode(stored.object, &before) != GS_E_OK ||
           policy_encode(o, &after) != GS_E_OK ||
           !gs_slice_eq(gs_buf_slice(&before), gs_buf_slice(&after));
}

void
edit_refuse_mistakes(const struct model *m, const struct model_change *c,
                     struct gs_problems *problems)
{
    GS_VEC_EACH(struct gs_problem, p, problems) {
        bool is_mistake = strcmp(p->code, CODE_POLICY_NO_MATCH) == 0 ||
                          (!c->force && strcmp(p->code, CODE_POLICY_NO_BACKEND) == 0);
        size_t i = is_mistake ? edit_object_of(c->objects, c->object_count, p) : SIZE_MAX;

        if (p->severity != GS_SEV_WARNING || i == SIZE_MAX || !is_newly_written(m, c->objects[i]))
            continue;
        p->severity = GS_SEV_ERROR;
        problems->warnings--;
        problems->errors++;
    }
}

/* Writes o without the metadata that cannot be compared if Kubernetes owns the stored object. The
 * nodes add annotations of their own to such an object, and keep only a few of the user's. */
static void
export_comparable(const struct policy_object *o, bool is_from_cluster, struct json_out *j)
{
    static const char *const names[] = { "istio.io/dry-run", ROLLOUT_ABORT, ROLLOUT_PAUSED,
                                         ROLLOUT_PROMOTE };
    struct policy_pair kept[GS_COUNT(names)];
    struct policy_object copy = *o;

    if (is_from_cluster) {
        copy.metadata = (struct policy_metadata){ o->metadata.place, .annotations.items = kept };
        for (size_t i = 0; i < GS_COUNT(names); i++) {
            if (policy_annotation(o, names[i]))
                kept[copy.metadata.annotations.count++] = *policy_annotation(o, names[i]);
        }
        copy.metadata.annotations.place.given = copy.metadata.annotations.count > 0;
    }
    policy_export(&copy, NULL, 0, j);
}

bool
edit_matches_cluster(const struct edit *e, size_t i)
{
    const struct model_key *k = &e->outcomes[i].key;
    GS_BUF_LOCAL(before, 16 * OBJECT_BYTES_MAX);
    GS_BUF_LOCAL(after, 16 * OBJECT_BYTES_MAX);
    struct model_object stored;

    if (e->plan || i >= e->object_count ||
        !model_find_object(e->node->model, k->kind, k->ns, k->name, &stored) ||
        !stored.from_cluster || !stored.object)
        return false;
    export_comparable(stored.object, true, &(struct json_out){ &before });
    export_comparable(e->in_effect.objects[i], true, &(struct json_out){ &after });
    return gs_slice_eq(gs_buf_slice(&before), gs_buf_slice(&after));
}

void
edit_difference_json(struct json_out *j, const struct edit *e, size_t i)
{
    const struct model_key *k = &e->outcomes[i].key;
    /* An override that follows its route is left out, because the route shows its weights. */
    bool follows_route = k->kind == POLICY_WEIGHT_OVERRIDE && !e->names_override;
    struct model_object stored = { .from_cluster = false };

    if (!e->dry_run || e->plan || e->outcomes[i].unchanged || follows_route)
        return;
    if (j->out->len > DIFFERENCE_BYTES_MAX) {
        json_kbool(j, "difference_left_out", true);
        return;
    }
    if (model_find_object(e->node->model, k->kind, k->ns, k->name, &stored) && stored.object) {
        json_key(j, "before");
        export_comparable(stored.object, stored.from_cluster && i < e->object_count, j);
    }
    if (i < e->object_count) {
        json_key(j, "after");
        export_comparable(e->in_effect.objects[i], stored.from_cluster, j);
    }
}
