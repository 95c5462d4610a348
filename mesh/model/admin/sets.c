/* sets.c - labels the members of a set, and finds those that have left the files. */
#include "mesh/model/admin/sets.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/records/codes.h"

struct gs_slice
sets_name_of(const struct policy_object *o)
{
    GS_VEC_EACH(const struct policy_pair, label, &o->metadata.labels) {
        if (gs_slice_eq(label->name, GS_SLICE(SET_LABEL)))
            return label->value;
    }
    return GS_SLICE_NONE;
}

static void
report(struct gs_problems *problems, enum gs_severity severity, const struct policy_object *o,
       const char *text)
{
    gs_problems_add(problems, severity, CODE_POLICY_SET, o->file, o->place.line, o->place.column,
                    NULL, "%s %.*s/%.*s %s", policy_kind_name(o->kind), GS_SLICE_FMT(o->ns),
                    GS_SLICE_FMT(o->name), text);
}

static void
label_object(struct policy_object *o, struct gs_slice set, struct gs_arena *a)
{
    struct policy_pair *all = gs_arena_alloc(a, (o->metadata.labels.count + 1) * sizeof(*all));
    size_t count = 0;

    GS_VEC_EACH(const struct policy_pair, label, &o->metadata.labels) {
        if (!gs_slice_eq(label->name, GS_SLICE(SET_LABEL)))
            all[count++] = *label;
    }
    all[count++] =
        (struct policy_pair){ .name = GS_SLICE(SET_LABEL), .value = set, .place.given = true };
    o->metadata.place.given = o->metadata.labels.place.given = true;
    o->metadata.labels.items = all;
    o->metadata.labels.count = count;
}

void
sets_label(struct manifest *files, struct gs_slice set, struct gs_problems *problems)
{
    for (size_t i = 0; i < files->count; i++) {
        struct policy_object *o = files->objects[i];

        label_object(o, set, &files->arena);
        if (o->metadata.labels.count > POLICY_LABELS_MAX) {
            report(problems, GS_SEV_ERROR, o, "has no room for the label " SET_LABEL);
            gs_problem_hint(problems, "remove one of its %d labels", POLICY_LABELS_MAX);
        }
        /* The output of `gossamer get -o yaml` has these kinds, too. Each sync would then bring
         * back the state of the day on which the files were made. */
        if (o->kind == POLICY_WEIGHT_OVERRIDE || o->kind == POLICY_ROLLOUT_DECISION) {
            report(problems, GS_SEV_ERROR, o, "cannot be in a set, because nodes write this kind");
            gs_problem_hint(problems, "remove it from the files");
        }
    }
}

static struct gs_slice
set_of_stored(const struct model_object *o)
{
    const struct policy_object *readable = o->object ?: o->active;

    return readable && !o->from_cluster ? sets_name_of(readable) : GS_SLICE_NONE;
}

void
sets_check_moves(const struct model *m, const struct model_change *c, struct gs_problems *problems)
{
    GS_ARENA_LOCAL(a, 512);

    for (size_t i = 0; i < c->object_count; i++) {
        const struct policy_object *o = c->objects[i];
        struct gs_slice to = sets_name_of(o), from;
        struct model_object stored;

        if (!model_find_object(m, o->kind, o->ns, o->name, &stored))
            continue;
        from = set_of_stored(&stored);
        if (from.len == 0 || gs_slice_eq(from, to))
            continue;
        if (to.len == 0) {
            report(problems, GS_SEV_WARNING, o,
                   gs_arena_printf(&a, "leaves the set %.*s", GS_SLICE_FMT(from)));
            gs_problem_hint(problems,
                            "change it in the files of that set too, or the next sync undoes this");
        } else if (!c->force) {
            report(problems, GS_SEV_ERROR, o,
                   gs_arena_printf(&a, "belongs to the set %.*s", GS_SLICE_FMT(from)));
            gs_problem_hint(problems, "to move it to the set %.*s, use --force", GS_SLICE_FMT(to));
        }
    }
}

/* An object that was skipped, for example with --allow-unsupported, is still in the files. The list
 * of skipped objects has no namespaces, so this errs on the side of keeping an object. */
static bool
is_in_files(const struct manifest *files, const struct model_object *o)
{
    if (manifest_find(files, o->kind, o->ns, o->name))
        return true;
    GS_EACH(const struct manifest_skipped, s, files->skipped, files->skipped_count) {
        if (strcmp(s->kind, policy_kind_name(o->kind)) == 0 &&
            gs_slice_eq(gs_slice_str(s->name), o->name))
            return true;
    }
    return false;
}

void
sets_prune(const struct model *m, struct gs_slice set, struct gs_slice ns,
           const struct manifest *files, struct gs_arena *a, struct model_change *c,
           struct gs_problems *problems)
{
    GS_VEC(struct model_key) gone = { NULL };
    struct model_object o;

    GS_ASSERT(set.len > 0);
    if (files->count == 0) {
        GS_PROBLEM(problems, GS_SEV_ERROR, CODE_POLICY_SET,
                   "the files have no policy object, so --prune would delete the whole set %.*s",
                   GS_SLICE_FMT(set));
        gs_problem_hint(problems, "check the folder; to delete objects, use gossamer delete");
        return;
    }
    for (size_t at = 0; model_next_object(m, &at, &o);) {
        bool is_member =
            gs_slice_eq(set_of_stored(&o), set) && (ns.len == 0 || gs_slice_eq(o.ns, ns));

        if (is_member && !is_in_files(files, &o))
            *GS_VEC_PUSH(&gone) =
                (struct model_key){ o.kind, gs_arena_copy(a, o.ns), gs_arena_copy(a, o.name) };
    }
    c->delete_count = gone.count;
    if (gone.count > 0)
        c->deletes = memcpy(gs_arena_alloc(a, gone.count * sizeof(*gone.items)), gone.items,
                            gone.count * sizeof(*gone.items));
    gs_free(gone.items);
}
