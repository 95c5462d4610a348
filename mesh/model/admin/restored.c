/* restored.c - finds the creation times of exported objects, and what a backup need not write. */
#include "mesh/model/admin/restored.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>
#include <gossamer/limits/api.h>

#include "mesh/model/catalog/catalog.h"
#include "mesh/model/catalog/progress.h"

#define HLC_MS (UINT64_C(1) << 16) /* one millisecond on the hybrid logical clock */
#define COUNTERS_TRIED 64          /* writes within one millisecond of that clock */
#define TRIES_MAX 20000000         /* for all Rollouts of one apply; about half a second */

struct decisions { /* an array of vec.h, sorted by owner */
    struct decision {
        uint32_t owner; /* progress_owner() of its Rollout */
        bool is_end;
    } * items;
    size_t count, cap;
};

static int
compare_decisions(const void *left, const void *right)
{
    const struct decision *a = left, *b = right;

    return GS_CMP(a->owner, b->owner) ?: GS_CMP(b->is_end, a->is_end);
}

static struct decisions
list_decisions(const struct policy_object *const *objects, size_t count)
{
    struct decisions all = { NULL };

    for (size_t i = 0; i < count; i++) {
        if (objects[i]->kind == POLICY_ROLLOUT_DECISION)
            *GS_VEC_PUSH(&all) =
                (struct decision){ progress_owner_of_decision(objects[i]->name),
                                   objects[i]->decision.state.n > ROLLOUT_RUNNING };
    }
    GS_VEC_SORT(&all, compare_decisions);
    return all;
}

/* Finds a decision of the Rollout that has this key and creation time; an end if there is one. */
static const struct decision *
find_decision(const struct decisions *all, struct gs_slice key, uint64_t born_hlc)
{
    uint32_t owner = progress_owner(key, born_hlc);
    size_t at = GS_VEC_LOWER_BOUND(all, d, d->owner < owner);

    return at < all->count && all->items[at].owner == owner ? &all->items[at] : NULL;
}

bool
restored_is_mesh_empty(const struct model *m)
{
    struct model_object o;

    for (size_t at = 0; model_next_object(m, &at, &o);) {
        if (policy_kind_routes(o.kind))
            return false;
    }
    return true;
}

/* ---- exports ---- */

/* An export has the creation time in whole seconds. The names of a Rollout's decisions have a hash
 * of the exact time, so trying the times of that second finds it. Returns 0 if none fits. */
static uint64_t
search_birth(const struct decisions *all, const struct policy_object *rollout, uint64_t *tries)
{
    char text[POLICY_KEY_TEXT];
    struct gs_slice key = gs_slice_str(policy_key(rollout->kind, rollout->ns, rollout->name, text));

    for (uint64_t counter = 0; all->count > 0 && counter < COUNTERS_TRIED; counter++) {
        gs_pulse_beat();
        for (uint64_t ms = 0; ms < 1000 && (counter == 0 || ++*tries < TRIES_MAX); ms++) {
            uint64_t born_hlc = (rollout->exported_ms + ms) * HLC_MS + counter;

            if (find_decision(all, key, born_hlc))
                return born_hlc;
        }
    }
    return 0;
}

/* The version has the exact time if the object has not changed since the second of its creation. */
static uint64_t
estimate_birth(const struct policy_object *o, const struct gs_version *v)
{
    return gs_hlc_ms(v->hlc) / 1000 == o->exported_ms / 1000 ? v->hlc : o->exported_ms * HLC_MS;
}

bool
restored_read_export(const struct model *m, struct manifest *files)
{
    struct decisions decisions =
        list_decisions((const struct policy_object *const *)files->objects, files->count);
    bool is_empty = restored_is_mesh_empty(m);
    size_t exported = 0;
    uint64_t tries = 0;

    for (size_t i = 0; i < files->count; i++) {
        struct policy_object *o = files->objects[i];
        struct model_object stored;
        struct gs_version v;

        if (o->exported_ms == 0 || gs_version_parse(&v, o->exported_version) != GS_E_OK)
            continue;
        exported++;
        if (o->kind == POLICY_ROLLOUT)
            o->born_hlc = search_birth(&decisions, o, &tries);
        /* A Rollout without decisions is a new run, which a mesh with policy checks as usual. */
        if (o->born_hlc == 0 && (o->kind != POLICY_ROLLOUT || is_empty) &&
            !model_find_object(m, o->kind, o->ns, o->name, &stored))
            o->born_hlc = estimate_birth(o, &v);
    }
    gs_free(decisions.items);
    return is_empty && exported > 0 && exported == files->count;
}

/* ---- backups ---- */

static bool
is_stored(const struct object *stored, const struct policy_object *o)
{
    GS_BUF_LOCAL(value, OBJECT_BYTES_MAX);

    return stored->latest && !stored->latest->deleted && !stored->is_doubtful &&
           stored->latest->born_hlc == o->born_hlc && policy_encode(o, &value) == GS_E_OK &&
           gs_slice_eq(object_version_record(stored, stored->latest).value, gs_buf_slice(&value));
}

/* The later run has deleted the decisions of this one, so nothing would show that it has ended. */
static bool
is_overtaken_run(const struct decisions *all, const struct object *stored,
                 const struct policy_object *o)
{
    const struct decision *d;

    if (o->kind != POLICY_ROLLOUT || !stored->active)
        return false;
    d = find_decision(all, stored->key, o->born_hlc);
    return !(d && d->is_end) &&
           (stored->active->born_hlc != o->born_hlc || !progress_is_same_run(stored, o));
}

size_t
restored_drop_needless(const struct model *m, const struct policy_object **objects, size_t count)
{
    struct decisions decisions = list_decisions(objects, count);
    size_t kept = 0;

    for (size_t i = 0; i < count; i++) {
        const struct policy_object *o = objects[i];
        const struct object *stored = objects_named(&m->objects, o->kind, o->ns, o->name);

        if (!stored || !(is_stored(stored, o) || is_overtaken_run(&decisions, stored, o)))
            objects[kept++] = o;
    }
    gs_free(decisions.items);
    return kept;
}
