/* maintain.c - `gossamer drain`, `undrain` and `weight`: finds the Maintenance objects to write and
 * to delete. Start reading at model_maintain().
 *
 *     target ─▶ its objects ─▶ change each one ─┬─ it still has a setting ─▶ write it
 *               (none: a new one)               └─ no setting is left ─────▶ delete it
 *
 * The name of a new object is derived from the target, so two operators who drain the same node
 * write the same object, and the first operator remains its author. Objects with the same target
 * but other names are found too, and `undrain` changes all of them.
 *
 * These commands are stricter than `apply`. If the target is unknown, or a service would lose its
 * last endpoint, `apply` only warns, but these commands fail unless --force is given. Undoing a
 * setting that does not exist is not an error, so scripts can repeat a command.
 *
 * An object refers to a node by the node's name, so that it still applies if the node gets a new
 * id. An annotation also stores the node's id, in case the node gets a new name. */
#include "mesh/model/admin/maintain.h"

#include "mesh/model/records/codes.h"

#define SHOWN_MAX 3

static void
read_stored(struct maintaining *t)
{
    struct model_object o;

    for (size_t at = 0; model_next_object(t->m, &at, &o);) {
        const struct policy_object *content = o.object ? o.object : o.active;

        if (o.kind == POLICY_MAINTENANCE && content)
            maint_add(&t->stored, content, &o.version);
    }
    maint_sort(&t->stored);
}

static bool
has_target(const struct maintaining *t, const struct maint_entry *e)
{
    return maint_same_target(e, &t->target);
}

/* Chooses which of the stored objects with this target to change. `drain` prefers an object that
 * already drains. The next choice is the object with the usual name, and then any other. Returns
 * NULL if no object has the target. */
static const struct policy_object *
find_primary(const struct maintaining *t)
{
    const struct policy_object *found = NULL;
    struct gs_slice name = maint_name(&t->target, t->arena);

    for (size_t i = 0; i < t->stored.count; i++) {
        const struct policy_object *o = t->stored.items[i].o;

        if (!has_target(t, &t->stored.items[i]))
            continue;
        if (t->w->command == MODEL_DRAIN && o->maint.drain.yes)
            return o;
        if (!found || (gs_slice_eq(o->name, name) && gs_slice_eq(o->ns, t->wanted->ns)))
            found = o;
    }
    return found;
}

static void
pin_id(const struct maintaining *t, struct policy_object *o)
{
    const struct catalog_owner *node = owners_find_name(&t->m->catalog, o->maint.node.text);
    typeof(o->metadata.annotations) *all = &o->metadata.annotations;
    char id[GS_ID_TEXT];

    /* Store the node's id in an annotation, but only if the object has no other annotations. Other
     * annotations suggest that somebody maintains the object in a file. */
    if (o->maint.node.text.len == 0 || !node || all->count > (maint_entry(o, NULL).node_id.len > 0))
        return;
    all->items = gs_arena_zalloc(t->arena, sizeof(*all->items));
    all->items->name = GS_SLICE(MAINT_NODE_ID);
    all->items->value = gs_arena_copy(t->arena, gs_slice_str(gs_id_text(&node->id, id)));
    all->count = 1;
    all->place.given = true;
}

static void
set_author(const struct maintaining *t, struct maintenance *m)
{
    m->reason = policy_text(gs_arena_copy(t->arena, t->w->reason));
    m->by = policy_text(gs_arena_copy(t->arena, t->w->by));
}

/* Marks the Maintenance m as draining. If it drains already, nothing changes, unless the command
 * gives a different reason. */
static void
set_drain(const struct maintaining *t, struct maintenance *m)
{
    if (m->drain.yes && (t->w->reason.len == 0 || gs_slice_eq(t->w->reason, m->reason.text)))
        return;
    m->drain = (struct policy_bool){ { .given = true }, true };
    set_author(t, m);
}

static void
set_weight(const struct maintaining *t, struct maintenance *m)
{
    bool given = t->w->weight != MAINT_WEIGHT_DEFAULT;

    if (m->weight.place.given == given && (!given || m->weight.n == t->w->weight) &&
        t->w->reason.len == 0)
        return;
    m->weight = given ? policy_int(t->w->weight) : (struct policy_int){ .n = 0 };
    if (given)
        set_author(t, m);
}

/* Applies the command to one Maintenance that has the target, and adds it to the result. Several
 * objects may have the same target, and only the one that find_primary() has chosen gets a new
 * setting. The command `weight` removes the weight from the other objects, and `undrain` ends the
 * drain in all of them. */
static void
change(struct maintaining *t, struct policy_object *o, bool primary, bool stored)
{
    if (t->w->command == MODEL_DRAIN && primary)
        set_drain(t, &o->maint);
    else if (t->w->command == MODEL_UNDRAIN)
        o->maint.drain = (struct policy_bool){ .yes = false };
    else if (t->w->command == MODEL_WEIGHT && primary)
        set_weight(t, &o->maint);
    else if (t->w->command == MODEL_WEIGHT)
        o->maint.weight = (struct policy_int){ .n = 0 };
    if (primary && t->w->command != MODEL_UNDRAIN)
        pin_id(t, o);
    if (o->maint.drain.yes || o->maint.weight.place.given)
        t->objects[t->object_count++] = o;
    else if (stored)
        t->deletes[t->delete_count++] = (struct model_key){ o->kind, o->ns, o->name };
}

/* Names the new object. False: an object with another target has the name. */
static bool
name_wanted(struct maintaining *t)
{
    struct model_object other;

    t->wanted->name = maint_name(&t->target, t->arena);
    if (!model_find_object(t->m, t->wanted->kind, t->wanted->ns, t->wanted->name, &other))
        return true;
    GS_PROBLEM(t->problems, GS_SEV_ERROR, CODE_POLICY_TARGET,
               "Maintenance %.*s/%.*s has another target", GS_SLICE_FMT(t->wanted->ns),
               GS_SLICE_FMT(t->wanted->name));
    gs_problem_hint(t->problems, "show it: gossamer get Maintenance %.*s -n %.*s -o yaml",
                    GS_SLICE_FMT(t->wanted->name), GS_SLICE_FMT(t->wanted->ns));
    return false;
}

static void
change_all(struct maintaining *t)
{
    const struct policy_object *primary = find_primary(t);

    t->objects = gs_arena_zalloc(t->arena, (t->stored.count + 1) * sizeof(*t->objects));
    t->deletes = gs_arena_zalloc(t->arena, (t->stored.count + 1) * sizeof(*t->deletes));
    for (size_t i = 0; i < t->stored.count; i++) {
        const struct policy_object *o = t->stored.items[i].o;
        bool has_setting = (t->w->command == MODEL_UNDRAIN && o->maint.drain.yes) ||
                           (t->w->command == MODEL_WEIGHT && o->maint.weight.place.given);
        bool affected = (t->w->command != MODEL_UNDRAIN && o == primary) || has_setting;

        if (affected && has_target(t, &t->stored.items[i]))
            change(t, policy_copy(o, t->arena), o == primary, true);
    }
    if (!primary && t->w->command != MODEL_UNDRAIN && name_wanted(t))
        change(t, t->wanted, true, false);
}

/* Reports services that would lose their last endpoint. */
static void
check_left(struct maintaining *t)
{
    const struct maint_set *now = &t->m->objects.maintenances;
    struct maint_set after = { .count = 0 };

    if (t->w->force || t->w->command == MODEL_UNDRAIN)
        return;
    for (size_t i = 0; i < now->count; i++) {
        if (!has_target(t, &now->items[i]))
            maint_add(&after, now->items[i].o, NULL);
    }
    for (size_t i = 0; i < t->object_count; i++)
        maint_add(&after, t->objects[i], NULL);
    maint_sort(&after);
    GS_VEC_EACH_POINTER(const struct catalog_service, s, &t->m->catalog) {
        if (maint_count(now, s).any == 0 || maint_count(&after, s).any > 0)
            continue;
        GS_PROBLEM(t->problems, GS_SEV_ERROR, CODE_POLICY_NOBODY,
                   "%.*s.%.*s:%u would have no endpoint left: every request would get 503",
                   GS_SLICE_FMT(s->name), GS_SLICE_FMT(s->ns), s->port);
        gs_problem_hint(t->problems, "add --force to do it anyway");
    }
    maint_fini(&after);
}

/* Lists the other targets that overlap this one and are also drained, or also have a weight, as a
 * text such as "node n3". Returns NULL if there are none. */
static const char *
related(const struct maintaining *t)
{
    const struct maint_entry *e = &t->target;
    const char *all = NULL;
    size_t count = 0;

    GS_VEC_EACH(const struct maint_entry, other, &t->stored) {
        const struct maintenance *m = &other->o->maint;
        bool node = e->node.len > 0 && gs_slice_eq(e->node, other->node);
        bool service = e->service.len > 0 && gs_slice_eq(e->service, other->service) &&
                       gs_slice_eq(e->ns, other->ns);
        bool nodes_overlap = e->node.len == 0 || other->node.len == 0 || node;
        bool has_whole_node = e->service.len == 0 || other->service.len == 0;
        bool overlaps = (service && nodes_overlap) || (node && has_whole_node);
        bool has_setting = t->w->command == MODEL_WEIGHT ? m->weight.place.given : m->drain.yes;

        if (!overlaps || has_target(t, other) || !has_setting || ++count > SHOWN_MAX)
            continue;
        all = gs_arena_printf(t->arena, "%s%s%s", all ? all : "", all ? ", " : "",
                              maint_target_text(other, t->arena));
    }
    return count > SHOWN_MAX ? gs_arena_printf(t->arena, "%s, ...", all) : all;
}

/* Warns if nothing has to be changed, or if the target is still drained afterwards. */
static void
report_result(struct maintaining *t)
{
    bool undrain = t->w->command == MODEL_UNDRAIN;
    bool changed = t->object_count + t->delete_count > 0;
    const char *others = undrain || !changed ? related(t) : NULL;

    if (changed && others)
        GS_PROBLEM(t->problems, GS_SEV_WARNING, CODE_POLICY_IDLE, "still drained: %s", others);
    if (changed)
        return;
    GS_PROBLEM(t->problems, GS_SEV_WARNING, CODE_POLICY_IDLE,
               undrain ? "%s is not drained" : "%s already has its normal weight",
               maint_target_text(&t->target, t->arena));
    if (others)
        gs_problem_hint(t->problems, undrain ? "drained: %s" : "with a weight: %s", others);
}

static void
check_weight(struct maintaining *t)
{
    if (t->w->command != MODEL_WEIGHT ||
        (t->target.service.len > 0 && (t->target.node.len > 0 || t->target.addr.family != 0)))
        return;
    GS_PROBLEM(t->problems, GS_SEV_ERROR, CODE_POLICY_TARGET,
               "a weight applies to single instances of a service");
    gs_problem_hint(t->problems,
                    "write SERVICE/ADDRESS:PORT, or SERVICE/NODE; gossamer endpoints lists them");
}

gs_err
model_maintain(const struct model *m, const struct model_maintain *w, struct gs_arena *arena,
               struct model_change *out, struct gs_problems *problems)
{
    struct maintaining t = { .m = m, .w = w, .arena = arena, .problems = problems };
    size_t errors = problems->errors;

    read_stored(&t);
    if (maintain_find(&t))
        check_weight(&t);
    if (problems->errors == errors)
        change_all(&t);
    for (size_t i = 0; problems->errors == errors && i < t.object_count; i++)
        (void)!policy_validate(t.objects[i], problems);
    if (problems->errors == errors)
        check_left(&t);
    if (problems->errors == errors)
        report_result(&t);
    maint_fini(&t.stored);
    if (problems->errors > errors)
        return GS_E_INVALID;
    *out = (struct model_change){ .objects = t.objects,
                                  .object_count = t.object_count,
                                  .deletes = t.deletes,
                                  .delete_count = t.delete_count };
    return GS_E_OK;
}
