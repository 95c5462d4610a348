/* reapply.c - edits a copy of the model's table of splits, and turns the difference into objects to
 * write and to delete. Start reading at reapply_plan(). */
#include "mesh/model/admin/reapply.h"

#include <limits.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/api.h>

#include "mesh/model/admin/change_index.h"
#include "mesh/model/admin/sets.h"
#include "mesh/model/admin/shares.h"
#include "mesh/model/admin/split.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/override_name.h"

struct planning {
    const struct model *m;
    struct gs_arena *arena;
    const struct model_change *given;
    struct change_index index;       /* of `given` */
    struct object_index subsets;     /* the DestinationRules after the change */
    struct override_table table;     /* the splits after the change */
    GS_VEC(struct model_key) edited; /* the WeightOverrides whose splits have changed */
};

static bool
is_key_of(struct model_key k, enum policy_kind kind, struct gs_slice ns, struct gs_slice name)
{
    return k.kind == kind && gs_slice_eq(k.ns, ns) && gs_slice_eq(k.name, name);
}

/* Does the change write or delete the object? */
static bool
is_named(const struct planning *p, struct model_key k)
{
    return change_index_find(&p->index, k) != NULL;
}

static struct model_key
key_of(const struct object *o)
{
    return (struct model_key){ o->kind, o->ns, o->name };
}

static struct model_key
override_key(const struct override_entry *e)
{
    return (struct model_key){ POLICY_WEIGHT_OVERRIDE, e->ns, e->name };
}

/* ---- the splits after the change ---- */

/* The index has stored objects, so a DestinationRule from a file gets a stand-in. */
static void
add_written_rule(struct planning *p, const struct policy_object *rule)
{
    const struct object *stored = objects_named(&p->m->objects, rule->kind, rule->ns, rule->name);
    struct object_version *v = gs_arena_zalloc(p->arena, sizeof(*v));
    struct object *o = gs_arena_zalloc(p->arena, sizeof(*o));

    v->object = (struct policy_object *)(uintptr_t)rule;
    v->born_hlc = rule->born_hlc
                      ?: stored && stored->active ? stored->active->born_hlc
                                                  : UINT64_MAX;
    v->hosts = object_hosts(rule, p->arena, &v->host_count);
    *o = (struct object){ .kind = rule->kind,
                          .ns = rule->ns,
                          .name = rule->name,
                          .root_ns = p->m->o.root_ns,
                          .active = v };
    *GS_VEC_PUSH(&p->subsets) = (struct object_host){ v->hosts[0], o };
}

static const struct policy_object *
find_namesake(const struct planning *p, struct gs_slice ns, struct gs_slice name)
{
    struct model_key route = { .ns = ns, .name = name };

    route.kind = http_route_override_target(&route.name);
    return is_named(p, route) ? change_index_find(&p->index, route)->written
                              : overrides_namesake(&p->m->objects, ns, name);
}

/* `steps` limits the work, as in struct override_table. */
static void
planning_init(struct planning *p, const struct model *m, const struct model_change *c,
              uint64_t *steps, struct gs_arena *a)
{
    const struct override_table *stored = &m->objects.overrides.table;

    *p = (struct planning){ .m = m, .arena = a, .given = c, .index = change_index_of(c) };
    p->table = (struct override_table){ &p->subsets, stored->catalog, stored->keeps_destinations,
                                        .steps = steps };
    GS_VEC_EACH(const struct object_host, h, &m->objects.destination_rules) {
        if (!is_named(p, key_of(h->o)))
            *GS_VEC_PUSH(&p->subsets) = *h;
    }
    for (size_t i = 0; i < c->object_count; i++) {
        if (c->objects[i]->kind == POLICY_DESTINATION_RULE)
            add_written_rule(p, c->objects[i]);
    }
    objects_sort_index(&p->subsets);
    GS_VEC_EACH(const struct override_entry, e, stored) {
        if (!is_named(p, override_key(e)))
            *GS_VEC_PUSH(&p->table) = *e;
    }
    for (size_t i = 0; i < c->object_count; i++) {
        const struct policy_object *o = c->objects[i];

        if (o->kind == POLICY_WEIGHT_OVERRIDE)
            overrides_add_object(&p->table, o, find_namesake(p, o->ns, o->name), UINT64_MAX, a);
    }
    overrides_sort(&p->table);
}

static void
planning_fini(struct planning *p)
{
    change_index_fini(&p->index);
    gs_free(p->subsets.items);
    gs_free(p->table.items);
    gs_free(p->edited.items);
}

static void
note_edited(struct planning *p, struct model_key k)
{
    if (!is_named(p, k) &&
        !GS_ANY(i, p->edited.count, is_key_of(p->edited.items[i], k.kind, k.ns, k.name)))
        *GS_VEC_PUSH(&p->edited) = k;
}

/* This moves the later entries of the table. */
static void
remove_entry(struct planning *p, const struct override_entry *e)
{
    (void)overrides_spend(&p->table, p->table.count);
    note_edited(p, override_key(e));
    GS_VEC_REMOVE(&p->table, (size_t)(e - p->table.items));
}

static const struct override_entry *
first_applied(const struct planning *p, const struct policy_object *route)
{
    GS_ARENA_LOCAL(a, 4096);
    struct override_matches all = overrides_match(&p->table, route, &a);

    GS_VEC_EACH(const struct override_match, m, &all) {
        if (m->entry)
            return m->entry;
    }
    return NULL;
}

/* Removes the splits that apply to the route. */
static void
remove_splits(struct planning *p, const struct policy_object *route)
{
    for (const struct override_entry *e; (e = first_applied(p, route));)
        remove_entry(p, e);
}

/* New splits go into the WeightOverride with the route's present name. */
static struct model_key
override_key_of_route(const struct policy_object *route, struct gs_arena *a)
{
    char *text = gs_arena_bytes(a, POLICY_KEY_TEXT);

    return (struct model_key){ POLICY_WEIGHT_OVERRIDE, route->ns,
                               http_route_override_name(route->kind, route->name, text) };
}

/* Removes the splits that apply to `own`, and adds those that turn it into `wanted`. */
static void
replace_splits(struct planning *p, const struct policy_object *own,
               const struct policy_object *wanted)
{
    struct model_key key = override_key_of_route(own, p->arena);
    struct weight_override w = { .splits.count = 0 };

    overrides_describe(&p->table, own, wanted, p->arena, &w);
    if (w.splits.count > 0)
        note_edited(p, key);
    remove_splits(p, own);
    GS_VEC_EACH(const struct override_split, s, &w.splits)
        (void)overrides_add(&p->table, key.ns, key.name, s, UINT64_MAX);
    (void)overrides_spend(&p->table, 16 * p->table.count);
    overrides_sort(&p->table);
}

/* ---- from splits to objects ---- */

/* Returns the WeightOverride with the table's splits for this key, or NULL if there are none. */
static struct policy_object *
build_override(const struct planning *p, struct model_key k)
{
    struct override_table own = { p->table.subsets, p->table.catalog, p->table.keeps_destinations };
    struct policy_object *o = gs_arena_zalloc(p->arena, sizeof(*o));
    struct weight_override *w = &o->override;
    struct model_object stored;

    GS_VEC_EACH(const struct override_entry, e, &p->table) {
        if (is_key_of(k, k.kind, e->ns, e->name) && e->split->destinations.count > 0)
            (void)overrides_add(&own, k.ns, k.name, e->split, 0);
    }
    overrides_sort(&own);
    *o = (struct policy_object){ k.kind, k.ns, k.name };
    if (model_find_object(p->m, k.kind, k.ns, k.name, &stored) && stored.object)
        o->metadata = stored.object->metadata;
    w->place = (struct policy_place){ .line = UINT_MAX, .given = true }; /* it is in no file */
    w->splits.place.given = true;
    w->splits.items = gs_arena_alloc(p->arena, (own.count + 1) * sizeof(*w->splits.items));
    GS_VEC_EACH(const struct override_entry, e, &own)
        w->splits.items[w->splits.count++] = *e->split;
    gs_free(own.items);
    return w->splits.count > 0 ? o : NULL;
}

/* Appends the edited WeightOverrides to *c. */
static void
add_edited(const struct planning *p, struct model_change *c)
{
    const struct policy_object **objects =
        gs_arena_alloc(p->arena, (c->object_count + p->edited.count + 1) * sizeof(*objects));
    struct model_key *deletes =
        gs_arena_alloc(p->arena, (c->delete_count + p->edited.count + 1) * sizeof(*deletes));

    for (size_t i = 0; i < c->object_count; i++)
        objects[i] = c->objects[i];
    for (size_t i = 0; i < c->delete_count; i++)
        deletes[i] = c->deletes[i];
    GS_VEC_EACH(const struct model_key, edited, &p->edited) {
        struct model_key k = { edited->kind, gs_arena_copy(p->arena, edited->ns),
                               gs_arena_copy(p->arena, edited->name) };

        objects[c->object_count] = build_override(p, k);
        if (objects[c->object_count])
            c->object_count++;
        else
            deletes[c->delete_count++] = k;
    }
    c->objects = objects;
    c->deletes = deletes;
}

/* ---- `split`, and splits that have expired ---- */

void
reapply_override(const struct model *m, const struct policy_object *own,
                 const struct policy_object *wanted, struct gs_arena *a, struct model_change *c)
{
    const struct model_change before = *c;
    struct planning p;

    planning_init(&p, m, &before, NULL, a);
    replace_splits(&p, own, wanted);
    add_edited(&p, c);
    planning_fini(&p);
}

void
reapply_tidy(const struct model *m, const struct override_entry *due, uint64_t until_ms,
             bool sees_all, struct gs_arena *a, struct model_change *c)
{
    const struct model_change none = { .force = true };
    struct planning p;

    planning_init(&p, m, &none, NULL, a);
    for (size_t i = p.table.count; i-- > 0;) {
        const struct override_entry *e = &p.table.items[i];

        if (!is_key_of(override_key(due), POLICY_WEIGHT_OVERRIDE, e->ns, e->name) ||
            overrides_due_ms(e) > until_ms)
            continue;
        if (e->state == OVERRIDE_IN_EFFECT)
            note_edited(&p, override_key(e));
        else if (sees_all || e->service.len > 0)
            remove_entry(&p, e);
    }
    *c = none;
    add_edited(&p, c);
    planning_fini(&p);
}

/* ---- `apply` and `delete` ---- */

struct planned_route {
    const struct policy_object *own; /* after the change */
    struct gs_slice service;         /* its first host */
    struct override_matches matches;
};

struct routes {
    struct planned_route *items;
    size_t count, cap;
    GS_VEC(uint64_t) subjects; /* of the rules that had their own weights before, sorted */
};

static bool
has_overrides(const struct planning *p, struct gs_slice ns)
{
    return overrides_has_namespace(&p->table, ns) ||
           overrides_has_namespace(&p->m->objects.overrides.table, ns);
}

/* A stored route in a namespace into which the change writes nothing does not count against the
 * limit on work. Otherwise a tenant with large routes could have everybody's changes refused. */
static struct override_matches
match_planned(const struct planning *p, const struct policy_object *route)
{
    struct override_table t = p->table;

    if (!GS_ANY(i, p->given->object_count, gs_slice_eq(p->given->objects[i]->ns, route->ns)))
        t.steps = NULL;
    return overrides_match(&t, route, p->arena);
}

static void
add_route(const struct planning *p, const struct policy_object *own, struct routes *out)
{
    size_t count;
    const struct gs_slice *hosts = object_hosts(own, p->arena, &count);

    *GS_VEC_PUSH(out) =
        (struct planned_route){ own, count > 0 ? hosts[0] : GS_SLICE_NONE, match_planned(p, own) };
}

static int
compare_subjects(const void *left, const void *right)
{
    const uint64_t *a = left, *b = right;

    return GS_CMP(*a, *b);
}

/* Lists the routes that the namespaces with overrides have after the change, the written ones
 * first. */
static void
list_routes(const struct planning *p, struct routes *out)
{
    for (size_t i = 0; i < p->given->object_count; i++) {
        const struct policy_object *o = p->given->objects[i];

        if (policy_kind_is_route(o->kind) && has_overrides(p, o->ns))
            add_route(p, o, out);
    }
    GS_VEC_EACH_POINTER(const struct object, o, &p->m->objects) {
        const struct policy_object *own = object_version_own(o->active);
        struct override_matches before;

        if (!own || !policy_kind_is_route(o->kind) || !has_overrides(p, o->ns))
            continue;
        before = overrides_match(&p->m->objects.overrides.table, own, p->arena);
        GS_VEC_EACH(const struct override_match, m, &before) {
            if (!m->entry)
                *GS_VEC_PUSH(&out->subjects) = m->subject;
        }
        if (!is_named(p, key_of(o)))
            add_route(p, own, out);
    }
    GS_VEC_SORT(&out->subjects, compare_subjects);
}

static bool
is_new(const struct routes *all, const struct override_match *m)
{
    size_t at = GS_VEC_LOWER_BOUND(&all->subjects, s, *s < m->subject);

    return at == all->subjects.count || all->subjects.items[at] != m->subject;
}

/* Suppose that v2 was promoted, and the file still gives v1 all requests. Whoever adds v3 to the
 * file, with weight 0, ends the override and so returns to v1, probably without meaning to. So
 * that is a warning. The same holds for a new rule with weights of its own. */
static void
report_rule(const struct planning *p, const struct planned_route *r, size_t rule,
            const struct override_entry *e, bool has_ended, struct gs_problems *problems)
{
    const struct override_split *now = &r->matches.items[rule].rule;
    const struct override_destination *back = overrides_find_returned(now, e->split);
    const char *where = shares_rule_text(r->own, rule, p->arena), *why;

    if (!back && !has_ended)
        return;
    why = has_ended ? "this change ends the weights that a rollout or a split has set"
                    : "the weights that a rollout or a split has set do not fit this rule";
    if (back)
        why = gs_arena_printf(
            p->arena, "%.*s gets requests again, because %s",
            GS_SLICE_FMT(back->subset.text.len > 0 ? back->subset.text : back->host.text), why);
    gs_problems_add(problems, back ? GS_SEV_WARNING : GS_SEV_NOTE,
                    back ? CODE_POLICY_RETURNS : CODE_POLICY_OVERRIDE, r->own->file,
                    r->own->place.line, r->own->place.column, NULL, "%s. In %s, %s", why, where,
                    overrides_shares_text(now, p->arena));
    if (back)
        gs_problem_hint(problems, "to keep those weights, write them into the file");
}

/* `e` is a split from before the change. Looks for a rule that takes its place: one for the same
 * service that has its own weights, and did not have them before. */
static bool
report_successor(const struct planning *p, const struct routes *all, const struct override_entry *e,
                 bool has_ended, struct gs_problems *problems)
{
    GS_VEC_EACH(const struct planned_route, r, all) {
        if (!gs_slice_eq(r->service, e->service) || !gs_slice_eq(r->own->ns, e->ns))
            continue;
        for (size_t i = r->matches.count; i-- > 0;) {
            const struct override_match *m = &r->matches.items[i];

            if (overrides_is_successor(m, e->split) && is_new(all, m)) {
                report_rule(p, r, i, e, has_ended, problems);
                return true;
            }
        }
    }
    return false;
}

/* ---- weights that `split` has written into a route ---- */

/* Returns the stored route `former` as it was before a split edited it, or NULL if it has no such
 * weights to keep. `file` is about to replace it. */
static const struct policy_object *
find_unedited(const struct planning *p, const struct policy_object *former,
              const struct policy_object *file, bool is_overridden)
{
    const struct policy_pair *applied = policy_annotation(former, SPLIT_APPLIED_WEIGHTS);
    const struct policy_pair *subject = policy_annotation(former, SPLIT_SUBJECT);
    struct gs_slice bases = overrides_all_bases(file, p->arena);

    if (sets_name_of(former).len > 0 || policy_source(former).len > 0 ||
        gs_slice_eq(bases, overrides_all_bases(former, p->arena)))
        return NULL;
    /* The subsets have got other labels since the split; see warn_of_edited_routes(). */
    if (subject && !is_overridden &&
        !gs_slice_eq(subject->value,
                     overrides_fingerprint(&p->m->objects.overrides.table, former, p->arena)))
        return NULL;
    if (applied && !policy_annotation(former, SPLIT_APPLIED_RULES)) /* by an earlier build */
        return gs_slice_eq(applied->value, bases) ? file : NULL;
    return split_applied_route(former, p->arena);
}

/* An export of an edited route has the annotations of `split`. Whoever applies it has seen the
 * split's weights, so the weights in such a file count, even if they are the original ones. */
static bool
may_keep_split(const struct planning *p, const struct policy_object *file, struct model_key key)
{
    return !policy_annotation(file, SPLIT_APPLIED_WEIGHTS) &&
           !policy_annotation(file, SET_GENERATED) && !split_why_no_override(file) &&
           !is_named(p, key);
}

/* Reports the last rule of the file that takes the place of the split e, if there is one. `before`
 * has the rules of the route that the file replaces. */
static void
report_lost_edit(const struct planning *p, const struct planned_route *r,
                 struct override_matches before, const struct override_entry *e,
                 struct gs_problems *problems)
{
    for (size_t i = r->matches.count; i-- > 0;) {
        const struct override_match *m = &r->matches.items[i];

        if (overrides_is_successor(m, e->split) &&
            !GS_ANY(k, before.count, before.items[k].subject == m->subject)) {
            report_rule(p, r, i, e, e->state != OVERRIDE_IN_EFFECT, problems);
            return;
        }
    }
}

static void
report_kept_edit(const struct planning *p, const struct planned_route *r, struct model_key key,
                 struct gs_problems *problems)
{
    size_t i = r->matches.count - 1;

    while (!r->matches.items[i].entry)
        i--;
    gs_problems_add(problems, GS_SEV_NOTE, CODE_POLICY_OVERRIDE, r->own->file, r->own->place.line,
                    r->own->place.column, NULL,
                    "the weights that a rollout or a split has set stay. In %s, %s",
                    shares_rule_text(r->own, i, p->arena),
                    overrides_shares_text(&r->matches.items[i].rule, p->arena));
    gs_problem_hint(problems, "to use the file's weights: gossamer delete override %.*s -n %.*s",
                    GS_SLICE_FMT(key.name), GS_SLICE_FMT(key.ns));
}

/* Suppose that `split` has edited a route to take a bad version out, and that the route's file is
 * now applied again, for the sake of another object in it. So we describe the edit as splits, with
 * the labels that the subsets have before the change. Those that fit the file go into an override,
 * and the others end as an override would. */
static void
keep_edited_weights(struct planning *p, const struct policy_object *file,
                    struct gs_problems *problems)
{
    const struct override_table *present = &p->m->objects.overrides.table;
    const struct object *stored = objects_named(&p->m->objects, file->kind, file->ns, file->name);
    const struct policy_object *former = stored ? object_version_own(stored->active) : NULL;
    struct override_table edits = { &p->subsets, present->catalog, present->keeps_destinations,
                                    .steps = p->table.steps };
    struct model_key key = override_key_of_route(file, p->arena);
    struct weight_override w = { .splits.count = 0 };
    const struct policy_object *unedited;
    struct planned_route r = { file };
    struct override_matches before;

    if (!former)
        return;
    before = overrides_match(present, former, p->arena);
    if (!(unedited = find_unedited(p, former, file, before.overridden > 0)))
        return;
    overrides_describe(present, unedited, overrides_apply(former, before, p->arena), p->arena, &w);
    r.matches = overrides_match(&edits, file, p->arena);
    GS_VEC_EACH(const struct override_split, s, &w.splits)
        (void)overrides_add(&edits, key.ns, key.name, s, UINT64_MAX);
    overrides_sort(&edits);
    if (may_keep_split(p, file, key))
        r.matches = overrides_match(&edits, file, p->arena);
    if (r.matches.overridden > 0) {
        remove_splits(p, former);
        note_edited(p, key);
        report_kept_edit(p, &r, key, problems);
    }
    GS_VEC_EACH(struct override_entry, e, &edits) {
        if (GS_ANY(i, r.matches.count, r.matches.items[i].entry == e)) {
            e->state = OVERRIDE_IN_EFFECT;
            *GS_VEC_PUSH(&p->table) = *e;
        }
        if (before.overridden == 0) /* otherwise decide_states() reports the end */
            report_lost_edit(p, &r, before, e, problems);
    }
    (void)overrides_spend(&p->table, 16 * p->table.count);
    overrides_sort(&p->table);
    gs_free(edits.items);
}

/* ---- the splits that stay, and those that end ---- */

/* Returns the entry of the planned table that is a copy of e, or NULL. */
static struct override_entry *
find_copy(const struct planning *p, const struct override_entry *e)
{
    for (size_t i = overrides_lower_bound(&p->table, e->ns, e->key);
         i < p->table.count && p->table.items[i].key == e->key; i++) {
        if (p->table.items[i].split == e->split)
            return &p->table.items[i];
    }
    return NULL;
}

/* Marks each entry of the planned table as in effect, unused or ended, and reports the ends. A
 * split whose rule has only been removed stays, because its route may be on its way to a new
 * name. */
static void
decide_states(struct planning *p, const struct routes *all, struct gs_problems *problems)
{
    GS_VEC_EACH(struct override_entry, e, &p->table)
        e->state = OVERRIDE_UNUSED;
    GS_VEC_EACH(const struct planned_route, r, all) {
        GS_VEC_EACH(const struct override_match, m, &r->matches) {
            if (m->entry)
                m->entry->state = OVERRIDE_IN_EFFECT;
        }
    }
    GS_VEC_EACH(const struct override_entry, e, &p->m->objects.overrides.table) {
        struct override_entry *copy = find_copy(p, e);
        bool has_ended = !copy || copy->state != OVERRIDE_IN_EFFECT;

        if (e->service.len == 0 || e->state == OVERRIDE_ENDED)
            continue;
        if (report_successor(p, all, e, has_ended, problems) && has_ended && copy) {
            copy->state = OVERRIDE_ENDED;
        } else if (has_ended && copy && e->state == OVERRIDE_IN_EFFECT) {
            GS_PROBLEM(problems, GS_SEV_NOTE, CODE_POLICY_OVERRIDE,
                       "WeightOverride %.*s/%.*s loses its rule. It applies again if such a rule "
                       "returns within ten minutes",
                       GS_SLICE_FMT(e->ns), GS_SLICE_FMT(e->name));
            gs_problem_hint(problems, "to end it now: gossamer delete override %.*s -n %.*s",
                            GS_SLICE_FMT(e->name), GS_SLICE_FMT(e->ns));
        }
    }
}

/* Sets the objects of *out to those of c with their overridden weights, followed by the stored
 * routes whose weights change with them. */
static void
list_in_effect(const struct planning *p, const struct routes *all, const struct model_change *c,
               struct model_change *out)
{
    const struct policy_object **list =
        gs_arena_alloc(p->arena, (c->object_count + all->count + 1) * sizeof(*list));

    *out = *c;
    out->objects = list;
    for (size_t i = 0; i < c->object_count; i++)
        list[i] = c->objects[i];
    GS_VEC_EACH(const struct planned_route, r, all) {
        const struct policy_object *route = overrides_apply(r->own, r->matches, p->arena);
        const struct object *stored =
            objects_named(&p->m->objects, route->kind, route->ns, route->name);
        size_t at = 0;

        while (at < c->object_count && c->objects[at] != r->own)
            at++;
        if (at < c->object_count)
            list[at] = route;
        else if (!gs_slice_eq(overrides_all_bases(route, p->arena),
                              overrides_all_bases(stored->active->object, p->arena)))
            list[out->object_count++] = route;
    }
}

/* If a route comes from no set, `split` edits it, and so its weights stay with the names of the
 * subsets. Other labels then give those weights to a version that nobody has chosen. */
static void
warn_of_edited_routes(const struct planning *p, struct gs_problems *problems)
{
    GS_VEC_EACH_POINTER(const struct object, o, &p->m->objects) {
        const struct policy_object *own = object_version_own(o->active);
        struct override_matches was, is;
        size_t i;

        if (!own || o->kind != POLICY_VIRTUAL_SERVICE || is_named(p, key_of(o)) ||
            !(policy_annotation(own, SET_GENERATED) ||
              policy_annotation(own, SPLIT_APPLIED_WEIGHTS)))
            continue;
        was = overrides_match(&p->m->objects.overrides.table, own, p->arena);
        is = match_planned(p, own);
        for (i = 0; i < is.count && was.items[i].subject == is.items[i].subject; i++)
            continue;
        if (i == is.count || !overrides_spend(&p->table, 0))
            continue;
        GS_PROBLEM(
            problems, GS_SEV_WARNING, CODE_POLICY_RETURNS,
            "a rollout or a split has written its weights into %s, and this change gives its "
            "subsets other labels: %s",
            shares_rule_text(own, i, p->arena), overrides_shares_text(&is.items[i].rule, p->arena));
        gs_problem_hint(problems, "apply the route with the weights that you want, in one command");
    }
}

/* Suppose that `split` has given the canary all requests, and the next release has given that
 * subset other labels. A `rollback` of the route would then promote the new canary. */
static void
check_restored_split(const struct planning *p, const struct policy_object *route,
                     struct gs_problems *problems)
{
    const struct policy_pair *noted = policy_annotation(route, SPLIT_SUBJECT);
    struct override_matches rules;

    if (!noted || !gs_slice_starts(noted->value, overrides_all_bases(route, p->arena)) ||
        gs_slice_eq(noted->value, overrides_fingerprint(&p->table, route, p->arena)))
        return;
    rules = overrides_match(&p->table, route, p->arena);
    if (rules.count == 0 || !overrides_spend(&p->table, 0))
        return;
    gs_problems_add(problems, p->given->force ? GS_SEV_WARNING : GS_SEV_ERROR, CODE_POLICY_RETURNS,
                    route->file, route->place.line, route->place.column, NULL,
                    "a split has set these weights when the subsets had other labels. Now %s",
                    overrides_shares_text(&rules.items[rules.count - 1].rule, p->arena));
    gs_problem_hint(problems, "name the weights with gossamer split, or add --force");
}

static bool
has_kind(const struct model_change *c, bool (*is_wanted)(enum policy_kind))
{
    return GS_ANY(i, c->object_count, is_wanted(c->objects[i]->kind)) ||
           GS_ANY(i, c->delete_count, is_wanted(c->deletes[i].kind));
}

static bool
has_subsets(enum policy_kind kind)
{
    return kind == POLICY_DESTINATION_RULE;
}

static bool
affects_weights(enum policy_kind kind)
{
    return policy_kind_is_route(kind) || has_subsets(kind) || kind == POLICY_WEIGHT_OVERRIDE;
}

static void
report_too_much(const struct model_change *c, struct gs_problems *problems)
{
    size_t i = 0;
    const struct policy_object *o;

    while (i + 1 < c->object_count && c->objects[i]->kind != POLICY_WEIGHT_OVERRIDE)
        i++;
    o = c->objects[i];
    gs_problems_add(problems, GS_SEV_ERROR, CODE_POLICY_LIMIT, o->file, o->place.line,
                    o->place.column, o->kind == POLICY_WEIGHT_OVERRIDE ? "spec.splits" : "spec",
                    "there are too many routes, subsets and splits of WeightOverrides to compare");
    gs_problem_hint(problems, "apply fewer objects at once, or delete unused WeightOverrides");
}

void
reapply_plan(const struct model *m, struct model_change *c, bool is_deliberate,
             struct model_change *in_effect, struct gs_arena *a, struct gs_problems *problems)
{
    const struct model_change given = *c;
    uint64_t steps = APPLY_OVERRIDE_STEPS_MAX * change_factor(c);
    struct routes routes = { NULL };
    struct planning p;

    *in_effect = *c;
    if (!has_kind(c, affects_weights))
        return;
    planning_init(&p, m, &given, given.object_count > 0 ? &steps : NULL, a);
    for (size_t i = 0; i < given.object_count; i++) {
        if (!policy_kind_is_route(given.objects[i]->kind))
            continue;
        if (!is_deliberate)
            keep_edited_weights(&p, given.objects[i], problems);
        check_restored_split(&p, given.objects[i], problems);
    }
    if (has_kind(c, has_subsets))
        warn_of_edited_routes(&p, problems);
    list_routes(&p, &routes);
    if (steps == 0) {
        report_too_much(&given, problems);
    } else {
        decide_states(&p, &routes, problems);
        for (size_t i = p.table.count; i-- > 0;) {
            if (p.table.items[i].state == OVERRIDE_ENDED)
                remove_entry(&p, &p.table.items[i]);
        }
        add_edited(&p, c);
        list_in_effect(&p, &routes, c, in_effect);
    }
    gs_free(routes.items);
    gs_free(routes.subjects.items);
    planning_fini(&p);
}
