/* edit_answer.c - writes the result of an edit as JSON: the state and version of each object, the
 * warnings, and the nodes that have not confirmed the change. */
#include "mesh/node/api/edit.h"

#include <gossamer/base/alloc.h>

#include "mesh/model/config/config.h"
#include "mesh/model/admin/effect.h"
#include "mesh/model/records/codes.h"
#include "mesh/node/peers/survey.h"

#define NOT_SAVED_HINT                                                                             \
    "free some space in state_dir, and repeat the change: a restart would lose it"

/* `subjects` has the edit_object_of() of each problem. */
static void
warnings_json(struct json_out *j, const struct edit *e, const size_t *subjects, size_t object)
{
    json_karr(j, "warnings");
    for (size_t i = 0; i < e->problems.count; i++) {
        if (e->problems.items[i].severity == GS_SEV_WARNING && subjects[i] == object)
            gs_problem_json(j, &e->problems.items[i]);
    }
    json_arr_end(j);
}

static bool
is_about_effect(const struct gs_problem *p)
{
    return strcmp(p->code, CODE_POLICY_OVERRIDE) == 0 || strcmp(p->code, CODE_POLICY_GUARDS) == 0;
}

/* Other notes are about the files alone, and `analyze` shows them. */
static void
notes_json(struct json_out *j, const struct edit *e)
{
    if (!GS_ANY(i, e->problems.count, is_about_effect(&e->problems.items[i])))
        return;
    json_karr(j, "notes");
    GS_VEC_EACH(const struct gs_problem, p, &e->problems) {
        if (is_about_effect(p))
            gs_problem_json(j, p);
    }
    json_arr_end(j);
}

static void
key_json(struct json_out *j, const struct edit_outcome *o)
{
    json_kstr(j, "kind", policy_kind_name(o->key.kind));
    json_kslice(j, "namespace", o->key.ns);
    json_kslice(j, "name", o->key.name);
    json_kstr(j, "version", o->version.generation > 0 ? GS_VERSION_TEXT_OF(&o->version) : NULL);
}

/* Writes the state of an applied object. An object that the edit has not changed may still be
 * waiting to take effect (pending). So the reason for that, `why`, is written for the state
 * "unchanged", too. */
static void
state_json(struct json_out *j, const struct edit *e, const struct edit_outcome *o)
{
    struct model_object is;
    struct effect effect;

    if (e->dry_run) {
        json_kstr(j, "state", o->unchanged ? "unchanged" : "changed");
        return;
    }
    if (!model_find_object(e->node->model, o->key.kind, o->key.ns, o->key.name, &is)) {
        json_kstr(j, "state", "deleted"); /* by another edit in the meantime */
        return;
    }
    effect = effect_of(e->node->model, &is);
    json_kstr(j, "state", o->unchanged ? "unchanged" : effect.state);
    if (effect.why[0])
        json_kstr(j, "why", effect.why);
}

static void
applied_json(struct json_out *j, const struct edit *e, const size_t *subjects)
{
    json_karr(j, "applied");
    for (size_t i = 0; i < e->object_count; i++) {
        json_obj(j);
        key_json(j, &e->outcomes[i]);
        state_json(j, e, &e->outcomes[i]);
        edit_difference_json(j, e, i);
        warnings_json(j, e, subjects, i);
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void
deleted_json(struct json_out *j, const struct edit *e)
{
    json_karr(j, "deleted");
    for (size_t i = 0; i < e->delete_count; i++) {
        json_obj(j);
        key_json(j, &e->outcomes[e->object_count + i]);
        if (e->prune && e->deletes[i].kind != POLICY_WEIGHT_OVERRIDE)
            json_kstr(j, "state", "pruned");
        edit_difference_json(j, e, e->object_count + i);
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void
skipped_json(struct json_out *j, const struct manifest *m)
{
    json_karr(j, "skipped");
    GS_EACH(const struct manifest_skipped, s, m->skipped, m->skipped_count) {
        json_obj(j);
        json_kstr(j, "apiVersion", s->api_version);
        json_kstr(j, "kind", s->kind);
        json_kstr(j, "name", s->name);
        json_kstr_optional(j, "file", s->file);
        json_ku64(j, "line", s->line);
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void
confirmation_json(struct json_out *j, const struct edit *e, const struct edit_confirmation *c)
{
    struct gs_slice name;
    const char *why;
    bool written = !e->dry_run && e->object_count + e->delete_count > 0;

    json_ku64(j, "asked", written + confirm_asked(c->others));
    json_ku64(j, "confirmed", (written && c->confirmed) + confirm_confirmed(c->others));
    json_kdouble(j, "ms", c->ms);
    json_karr(j, "unconfirmed");
    if (!c->confirmed)
        survey_put_missing(j, gs_slice_str(e->node->config->node), c->why);
    for (size_t at = 0; confirm_next_lagging(c->others, &at, &name, &why);)
        survey_put_missing(j, name, why);
    json_arr_end(j);
}

static void
not_saved_json(struct json_out *j, const struct edit *e)
{
    char text[sizeof(e->commit.why) + 64];
    struct gs_problem p = {
        .severity = GS_SEV_ERROR, .code = "GS0500", .message = text, .hint = NOT_SAVED_HINT
    };

    (void)snprintf(text, sizeof(text), "the change is in use, but could not be saved: %s",
                   e->commit.why);
    json_karr(j, "errors");
    gs_problem_json(j, &p);
    json_arr_end(j);
}

void
edit_answer_json(const struct edit *e, const struct edit_confirmation *c, struct gs_buf *out)
{
    size_t *subjects = gs_calloc(e->problems.count + 1, sizeof(*subjects));
    struct json_out j = { out };

    for (size_t i = 0; i < e->problems.count; i++)
        subjects[i] = edit_object_of(e->objects, e->object_count, &e->problems.items[i]);
    json_obj(&j);
    if (e->commit.saved != GS_E_OK)
        not_saved_json(&j, e);
    if (e->object_count > 0 || e->delete_count == 0)
        applied_json(&j, e, subjects);
    if (e->delete_count > 0)
        deleted_json(&j, e);
    skipped_json(&j, &e->manifest);
    if (e->sequel)
        e->sequel->put_result(e, &j);
    warnings_json(&j, e, subjects, SIZE_MAX);
    notes_json(&j, e);
    edit_preview_json(e->preview, &j);
    if (e->dry_run)
        json_kbool(&j, "dry_run", true);
    confirmation_json(&j, e, c);
    json_obj_end(&j);
    gs_free(subjects);
}
