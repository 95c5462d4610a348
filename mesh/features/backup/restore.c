/* restore.c - puts a backup back: POST /api/v1/restore, with the file as its body.
 *
 *     backup_read ─▶ disk space ─▶ checks ─▶ write policy ─▶ merge budgets, invites, cost ─▶ 200
 *          └──────────── 422, 507: nothing was changed
 *
 * The policy is an ordinary edit (mesh/node/api/edit.h). All that can refuse the restore comes
 * before its write. The merges after it keep the higher of two counts, so they can be repeated. */
#include "mesh/node/api/edit.h"
#include "mesh/model/config/config.h"
#include "mesh/features/backup/bans.h"
#include "mesh/features/cost/ledger.h"
#include "mesh/model/admin/restored.h"
#include "mesh/node/peers/survey.h"

#define COPY_WAIT_MS 4000 /* a node responds after 3 s at the latest, and goes on copying */

struct restoring { /* in the arena of the edit */
    struct edit_sequel sequel;
    struct edit *edit;
    struct backup backup;
    struct survey *survey;
};

static struct restoring *
restoring_of(const struct edit *e)
{
    return GS_CONTAINER(e->sequel, struct restoring, sequel);
}

/* A node that misses this fetches the days in its next round. */
static void
on_copied(void *restoring)
{
    struct restoring *r = restoring;

    survey_free(r->survey);
    edit_end_sequel(r->edit, NULL);
}

static void
on_cost_written(struct ledger_job *j)
{
    struct restoring *r = j->arg;
    struct node *n = j->ledger->node;
    const char *path =
        gs_arena_printf(&r->edit->arena, LEDGER_COPY_PATH "?from=%s", GS_ID_TEXT_OF(&n->id));

    if (j->update.error.text[0] || !j->update.may_write)
        edit_end_sequel(r->edit,
                        j->update.may_write ? j->update.error.text : "the node is stopping");
    else if (r->backup.day_count == 0 || j->ledger->is_stopped)
        edit_end_sequel(r->edit, NULL);
    else
        r->survey = survey_start(
            &n->peers, &(struct survey_options){ path, COPY_WAIT_MS, .done = on_copied, .arg = r,
                                                 .asks = SURVEY_FULL, .is_post = true });
}

static void
write_cost(struct ledger_job *j)
{
    j->update.blocks = ((struct restoring *)j->arg)->backup.parts[BACKUP_COST];
    days_update(j->ledger->days, &j->update);
}

static void
merge_rest(struct edit *e)
{
    struct restoring *r = restoring_of(e);
    struct ledger *l = feature_state(e->node, cost_feature.name);
    struct ledger_job *j = ledger_job_new(l, write_cost, on_cost_written);

    bans_restore(e->node->identity, &r->backup, &e->problems);
    budgets_import(feature_state(e->node, budgets_feature.name), r->backup.parts[BACKUP_BUDGETS]);
    l->has_days |= r->backup.day_count > 0;
    j->arg = r;
    ledger_job_start(j);
}

static void
put_summary(const struct edit *e, struct json_out *j)
{
    json_kobj(j, "backup");
    backup_put_summary(&restoring_of(e)->backup, j);
    json_obj_end(j);
}

/* New machines may not run their services yet. A mesh without policy has no route that the restore
 * could break, so it needs no `force` for that. */
static void
choose_objects(struct edit *e)
{
    struct backup *b = &restoring_of(e)->backup;

    e->force |= restored_is_mesh_empty(e->node->model);
    e->objects = b->objects;
    e->object_count = restored_drop_needless(e->node->model, b->objects, b->object_count);
}

void
api_restore(struct node *n, struct admin_call *c, const struct admin_request *request)
{
    struct edit *e = edit_begin(n, c, request, false);
    struct restoring *r;
    struct gs_why why;

    if (!e)
        return;
    r = gs_arena_zalloc(&e->arena, sizeof(*r));
    *r = (struct restoring){ { choose_objects, merge_rest, put_summary }, e };
    e->sequel = &r->sequel;
    if (e->conditional)
        edit_bad_field(e, "if_version", "is only for a single object");
    if (backup_read(request->body, &e->arena, &r->backup, &why) != GS_E_OK) {
        GS_PROBLEM(&e->problems, GS_SEV_ERROR, CODE_BACKUP, "the file %s", why.text);
    } else if (bans_revoke_our_key(n->identity, &r->backup)) {
        GS_PROBLEM(&e->problems, GS_SEV_ERROR, CODE_BACKUP,
                   "this mesh has a key from before a ban, so the banned node could join it");
        gs_problem_hint(&e->problems, "install the key that was exported after the ban, or make a "
                                      "new one: gossamer keys rotate");
    }
    e->objects = r->backup.objects;
    e->object_count = r->backup.object_count;
    r->sequel.disk_bytes = r->backup.parts[BACKUP_COST].len;
    edit_run(e);
}
