/* maintenance.c - drains and undrains nodes and endpoints, and sets the weights of endpoints.
 *
 *     POST /api/v1/drain     {"target": "n3", "reason": TEXT, "by": TEXT}
 *     POST /api/v1/undrain   {"target": "n3"}
 *     POST /api/v1/weight    {"target": "web/127.0.0.1:9001", "weight": 10, ...}
 *
 * "namespace" is that of the service. The query takes the parameters of every edit (apply.c).
 * model_maintain() turns the request into Maintenance objects to write or delete, and edit.c
 * applies those. */
#include <gossamer/limits/policy.h>

#include "mesh/model/config/json.h"
#include "mesh/node/api/edit.h"

static const char *
fields_of(enum model_maintain_command command)
{
    switch (command) {
    case MODEL_DRAIN:
        return "target namespace reason by";
    case MODEL_UNDRAIN:
        return "target namespace";
    case MODEL_WEIGHT:
        return "target namespace reason by weight";
    }
    GS_UNREACHABLE("maintenance command");
}

static void
check_fields(struct edit *e, const struct tree *doc, const char *fields)
{
    if (doc->kind != TREE_MAP) {
        edit_bad_field(e, "target", "the body must be {\"target\": TEXT, ...}");
        return;
    }
    for (size_t i = 0; i < doc->count; i++) {
        if (gs_slice_among(doc->pairs[i].key, fields))
            continue;
        edit_bad_field(e, gs_arena_strdup(&e->arena, doc->pairs[i].key), "unknown field");
        gs_problem_hint(&e->problems, "fields: %s", fields);
    }
}

static void
read_weight(struct edit *e, const struct tree *doc, struct model_maintain *w)
{
    const struct tree *t = tree_find(doc, "weight");
    bool is_plain = t && t->kind == TREE_SCALAR && t->plain;
    uint64_t v = 0;

    if (!is_plain || !gs_slice_to_u64(t->text, &v) || v > MAINT_WEIGHT_MAX)
        edit_bad_field(e, "weight", "must be a percentage from 0 to 1000");
    else
        w->weight = (uint32_t)v;
}

static void
read_wish(struct edit *e, const struct tree *doc, struct model_maintain *w)
{
    check_fields(e, doc, fields_of(w->command));
    if (!edit_read_text(e, doc, "target", &w->target) && e->problems.errors == 0)
        edit_bad_field(e, "target", "is missing");
    w->ns = edit_read_namespace(e, doc);
    (void)edit_read_text(e, doc, "reason", &w->reason);
    (void)edit_read_text(e, doc, "by", &w->by);
    if (w->command == MODEL_WEIGHT)
        read_weight(e, doc, w);
    w->force = e->force;
}

static void
plan(struct edit *e)
{
    const struct model_maintain *w = e->plan_arg;
    struct model_change made;

    if (model_maintain(e->node->model, w, &e->arena, &made, &e->problems) != GS_E_OK)
        return;
    e->objects = made.objects;
    e->object_count = made.object_count;
    e->deletes = made.deletes;
    e->delete_count = made.delete_count;
}

static void
maintain(struct node *n, struct admin_call *c, const struct admin_request *r,
         enum model_maintain_command command)
{
    struct edit *e = edit_begin(n, c, r, false);
    struct model_maintain *w;
    struct tree *doc;

    if (!e)
        return;
    w = gs_arena_zalloc(&e->arena, sizeof(*w));
    *w = (struct model_maintain){ .command = command, .reason = GS_SLICE(""), .by = GS_SLICE("") };
    if (tree_parse_json(r->body, NULL, &e->arena, &doc, &e->problems) == GS_E_OK)
        read_wish(e, doc, w);
    e->plan = plan;
    e->plan_arg = w;
    edit_run(e);
}

void
api_drain(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    maintain(n, c, r, MODEL_DRAIN);
}

void
api_undrain(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    maintain(n, c, r, MODEL_UNDRAIN);
}

void
api_weight(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    maintain(n, c, r, MODEL_WEIGHT);
}
