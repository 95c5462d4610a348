/* overrides.c - gives the model's routes the weights of the active WeightOverrides, and notes which
 * splits apply to no rule any more. Start reading at overrides_update().
 *
 * An overridden route gets another struct object_version, as if it had been written that way. So no
 * other part of the model needs to know about overrides. */
#include "mesh/model/catalog/overrides.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/catalog/catalog.h"
#include "mesh/model/records/override_name.h"

#define SUCCESSOR_MS UINT64_C(60000) /* a new route may arrive this long before the old one goes */

void
overrides_init(struct overrides *all, struct override_table empty)
{
    *all = (struct overrides){ .table = empty };
    gs_arena_init(&all->arena, NULL, 0, 4096);
}

static void
end_fini(struct override_end *e)
{
    gs_free(e->ns);
    gs_free(e->name);
    gs_free(e->route);
    gs_free(e->text);
}

void
overrides_fini(struct overrides *all)
{
    GS_VEC_EACH(struct override_end, e, &all->ends)
        end_fini(e);
    gs_free(all->ends.items);
    gs_free(all->table.items);
    gs_arena_fini(&all->arena);
}

const struct policy_object *
overrides_namesake(const struct objects *s, struct gs_slice ns, struct gs_slice name)
{
    struct gs_slice route = name;
    enum policy_kind kind = http_route_override_target(&route);
    const struct object *o = objects_named(s, kind, ns, route);

    if (!o || !object_exists(o))
        o = objects_named(s, POLICY_VIRTUAL_SERVICE, ns, name);
    return o ? object_version_own(o->active) : NULL;
}

/* ---- the versions of routes ---- */

static void
note_original(struct object_version *v, struct gs_slice key, const struct model_record *own,
              struct override_matches matches)
{
    struct overridden *out = gs_arena_zalloc(&v->arena, sizeof(*out));

    out->value = gs_arena_copy(&v->arena, own->value);
    out->hash = own->hash;
    out->rules = gs_arena_alloc(&v->arena, matches.overridden * sizeof(*out->rules));
    GS_ASSERT(policy_decode(key, out->value, &v->arena, &out->object, NULL) == GS_E_OK);
    for (uint32_t i = 0; i < matches.count; i++) {
        if (matches.items[i].entry && out->count == 0)
            out->by = gs_arena_copy(&v->arena, matches.items[i].entry->name);
        if (matches.items[i].entry)
            out->rules[out->count++] = i;
    }
    v->overridden = out;
}

/* Sets the value and the hash of *r to those of the overridden route. */
static bool
encode(const struct policy_object *own, struct override_matches matches, struct gs_arena *a,
       struct model_record *r)
{
    uint64_t hash[2] = { gs_hash(&r->hash, sizeof(r->hash), 0) };
    GS_BUF_LOCAL(value, OBJECT_BYTES_MAX);

    if (policy_encode(overrides_apply(own, matches, a), &value) != GS_E_OK)
        return false;
    hash[1] = gs_hash(value.ptr, value.len, 0);
    GS_VEC_EACH(const struct override_match, m, &matches)
        hash[1] = m->entry ? gs_hash(m->entry->name.ptr, m->entry->name.len, hash[1]) : hash[1];
    r->value = gs_arena_copy(a, gs_buf_slice(&value));
    memcpy(&r->hash, hash, sizeof(r->hash));
    return true;
}

static struct object_version *
version_with(const struct object *o, struct object_version *v, struct override_matches matches,
             struct gs_arena *a)
{
    const struct model_record own = object_version_record(o, v);
    struct object_version *next = NULL;
    struct model_record r = own;

    if (matches.overridden > 0 && encode(object_version_own(v), matches, a, &r)) {
        if (gs_digest_eq(&r.hash, &v->hash))
            return v;
        next = object_version_new(&r);
    }
    if (next && !next->rejected) {
        note_original(next, o->key, &own, matches);
    } else {
        if (matches.overridden > 0)
            LOG_WARN("override.not_applied", "object=%.*s why=\"%s\"", GS_SLICE_FMT(o->key),
                     next ? next->rejected : "the route would be too large");
        object_version_unref(next);
        if (!v->overridden)
            return v;
        next = object_version_new(&own);
    }
    next->is_released = v->is_released;
    return next;
}

static bool
may_be_overridden(const struct overrides *all, const struct object *o,
                  const struct object_version *v)
{
    return policy_kind_is_route(o->kind) && object_version_own(v) &&
           (v->overridden || overrides_has_namespace(&all->table, o->ns));
}

struct object_version *
overrides_version(const struct overrides *all, const struct object *o, struct object_version *v)
{
    GS_ARENA_LOCAL(a, 4096);

    if (!may_be_overridden(all, o, v))
        return v;
    return version_with(o, v, overrides_match(&all->table, object_version_own(v), &a), &a);
}

/* Returns whether the route's active version has changed. */
static bool
update_active(struct objects *s, struct object *o, uint64_t now_ms)
{
    struct overrides *all = &s->overrides;
    struct override_matches matches;
    struct object_version *next;
    GS_ARENA_LOCAL(a, 4096);

    o->changed_ms = GS_MIN(o->changed_ms, now_ms);
    if (!may_be_overridden(all, o, o->active))
        return false;
    matches = overrides_match(&all->table, object_version_own(o->active), &a);
    GS_VEC_EACH(const struct override_match, m, &matches) {
        if (!m->entry || m->entry->state == OVERRIDE_IN_EFFECT || o->active->host_count == 0)
            continue;
        m->entry->state = OVERRIDE_IN_EFFECT;
        m->entry->service = gs_arena_copy(&all->arena, o->active->hosts[0]);
    }
    next = version_with(o, o->active, matches, &a);
    if (next == o->active)
        return false;
    objects_replace_version(s, o, o->active, next);
    o->changed_ms = now_ms;
    return true;
}

/* ---- splits that have ceased to apply ---- */

static void
add_end(struct overrides *all, const struct override_entry *e, const struct object *route,
        const char *text, uint64_t now_ms)
{
    uint64_t number = all->ends.count > 0 ? all->ends.items[all->ends.count - 1].number + 1 : 1;

    if (all->ends.count == OVERRIDE_ENDS_MAX) {
        end_fini(&all->ends.items[0]);
        GS_VEC_REMOVE(&all->ends, 0);
    }
    *GS_VEC_PUSH(&all->ends) = (struct override_end){
        .number = number,
        .at_ms = now_ms,
        .ns = gs_slice_dup(e->ns),
        .name = gs_slice_dup(e->name),
        .route = route ? gs_slice_dup(route->key) : NULL,
        .route_generation = route ? route->active->version.generation : 0,
        .route_born_hlc = route ? route->active->born_hlc : 0,
        .text = gs_slice_dup(gs_slice_str(text)),
    };
}

const struct override_end *
overrides_next_end(const struct model *m, uint64_t *after)
{
    const struct overrides *all = &m->objects.overrides;
    size_t at = GS_VEC_LOWER_BOUND(&all->ends, e, e->number <= *after);

    if (at == all->ends.count)
        return NULL;
    *after = all->ends.items[at].number;
    return &all->ends.items[at];
}

/* Looks for a rule that has taken the place of the entry's, in the routes for the same service. If
 * there is one, it records the end of the entry and returns true. e is from the former table.
 *
 * A route that has long stood beside the entry's own is no successor, so only recent changes count.
 * The last rule of a route is the most general one, so its weights are reported. */
static bool
end_if_replaced(struct objects *s, const struct override_entry *e, uint64_t now_ms)
{
    uint64_t recent_ms = e->state == OVERRIDE_IN_EFFECT ? now_ms - GS_MIN(now_ms, SUCCESSOR_MS) : 0;
    const struct object_index *indexes[] = { &s->http_routes, &s->grpc_routes, &s->virtual_services,
                                             &s->connection_routes };
    GS_ARENA_LOCAL(a, 4096);

    for (size_t k = 0; k < GS_COUNT(indexes); k++) {
        struct object_range routes = objects_of_host(indexes[k], e->service);

        GS_EACH(const struct object_host, h, routes.items, routes.count) {
            struct override_matches all = { .count = 0 };

            if (gs_slice_eq(h->o->ns, e->ns) && h->o->changed_ms >= GS_MAX(e->since_ms, recent_ms))
                all = overrides_match(&s->overrides.table, object_version_own(h->o->active), &a);
            for (size_t i = all.count; i-- > 0;) {
                if (!overrides_is_successor(&all.items[i], e->split))
                    continue;
                add_end(&s->overrides, e, h->o, overrides_shares_text(&all.items[i].rule, &a),
                        now_ms);
                return true;
            }
        }
    }
    return false;
}

/* Finds the entry of the same WeightOverride that has the subject of e. Sets *is_in_effect if that
 * subject is overridden by any of them. */
static const struct override_entry *
find_like(const struct override_table *t, const struct override_entry *e, bool *is_in_effect)
{
    const struct override_entry *found = NULL;

    *is_in_effect = false;
    for (size_t i = overrides_lower_bound(t, e->ns, e->key);
         i < t->count && t->items[i].key == e->key && gs_slice_eq(t->items[i].ns, e->ns); i++) {
        if (t->items[i].subject != e->subject)
            continue;
        *is_in_effect = *is_in_effect || t->items[i].state == OVERRIDE_IN_EFFECT;
        found = gs_slice_eq(t->items[i].name, e->name) ? &t->items[i] : found;
    }
    return found;
}

/* A split that this node has never seen in effect does not count as ended, because its route may
 * just be late to arrive. */
static void
carry_state(struct objects *s, const struct override_table *former, struct override_entry *e,
            uint64_t now_ms)
{
    bool is_in_effect;
    const struct override_entry *was = find_like(former, e, &is_in_effect);

    (void)find_like(&s->overrides.table, e, &is_in_effect);
    if (was && e->state != OVERRIDE_IN_EFFECT && was->service.len > 0) {
        e->service = gs_arena_copy(&s->overrides.arena, was->service);
        if (was->state == OVERRIDE_ENDED || (!is_in_effect && end_if_replaced(s, was, now_ms)))
            e->state = OVERRIDE_ENDED;
    }
    e->since_ms = was && was->state == e->state && was->hlc == e->hlc ? was->since_ms : now_ms;
}

static void
note_if_deleted(struct objects *s, const struct override_entry *was, uint64_t now_ms)
{
    bool is_in_effect;

    if (find_like(&s->overrides.table, was, &is_in_effect) || is_in_effect ||
        was->state == OVERRIDE_ENDED || was->service.len == 0)
        return;
    if (!end_if_replaced(s, was, now_ms) && was->state == OVERRIDE_UNUSED)
        add_end(&s->overrides, was, NULL, "no rule divides the requests among its versions",
                now_ms);
}

/* The table outlives the versions of its WeightOverrides, so it decodes them once more. */
static void
read_active(struct objects *s)
{
    struct overrides *all = &s->overrides;

    GS_VEC_EACH_POINTER(const struct object, o, s) {
        struct policy_object *copy;

        if (o->kind != POLICY_WEIGHT_OVERRIDE || !o->active ||
            policy_decode(o->key, o->active->value, &all->arena, &copy, NULL) != GS_E_OK)
            continue;
        GS_WORK_ON(object_subject(o));
        overrides_add_object(&all->table, copy, overrides_namesake(s, o->ns, o->name),
                             o->active->version.hlc, &all->arena);
    }
    overrides_sort(&all->table);
}

uint32_t
overrides_update(struct objects *s, uint64_t now_ms)
{
    struct overrides *all = &s->overrides;
    struct override_table former = all->table;
    struct gs_arena former_arena = all->arena;
    uint32_t changed = 0;

    all->table =
        (struct override_table){ former.subsets, former.catalog, former.keeps_destinations };
    gs_arena_init(&all->arena, NULL, 0, 4096);
    read_active(s);
    GS_VEC_EACH_POINTER(struct object, o, s) {
        changed += update_active(s, o, now_ms);
        if (o->latest != o->active)
            objects_replace_version(s, o, o->latest, overrides_version(all, o, o->latest));
    }
    if (changed > 0)
        objects_index(s);
    GS_VEC_EACH(struct override_entry, e, &all->table)
        carry_state(s, &former, e, now_ms);
    GS_VEC_EACH(const struct override_entry, was, &former)
        note_if_deleted(s, was, now_ms);
    gs_free(former.items);
    gs_arena_fini(&former_arena);
    return changed;
}

/* An ended split is not deleted at once. Other nodes may still wait for the rest of the commit, and
 * would return to the old weights of their old route meanwhile. */
uint64_t
overrides_due_ms(const struct override_entry *e)
{
    if (e->state == OVERRIDE_UNUSED)
        return e->since_ms + OVERRIDE_UNUSED_MS;
    return e->state == OVERRIDE_ENDED || e->is_derived ? e->since_ms + OVERRIDE_COMMIT_MS
                                                       : UINT64_MAX;
}

/* ---- changes from Kubernetes that end a split ----
 *
 * Suppose that v2 was promoted, and that the next commit changes both the route's weights and the
 * labels of its subsets. kubectl writes one object after the other, and the first one ends the
 * override. With the new route and the old labels, v1 would get requests again, although it may be
 * gone. The other way round, v3 would get the weight that was meant for v2. So such objects wait
 * until no further one has arrived in their namespace for a moment, and take effect together. */

static bool
relabels(const struct destination_rule *was, const struct destination_rule *is)
{
    GS_VEC_EACH(const struct dr_subset, a, &was->subsets) {
        GS_VEC_EACH(const struct dr_subset, b, &is->subsets) {
            if (gs_slice_eq(a->name.text, b->name.text) &&
                !policy_labels_equal(&a->labels, &b->labels))
                return true;
        }
    }
    return false;
}

static bool
has_host(const struct override_entry *e, struct gs_slice host)
{
    return GS_ANY(i, e->split->destinations.count,
                  gs_slice_eq(e->split->destinations.items[i].host.text, host));
}

static bool
may_end_a_split(const struct overrides *all, const struct object *o)
{
    const struct override_table *t = &all->table;
    GS_ARENA_LOCAL(a, 256);

    if (!o->active || !o->latest || o->latest == o->active || !o->latest->object ||
        o->latest->is_released || policy_source(o->latest->object).len == 0)
        return false;
    if (o->kind == POLICY_DESTINATION_RULE)
        return relabels(&o->active->object->dr, &o->latest->object->dr) &&
               GS_ANY(i, t->count,
                      t->items[i].state == OVERRIDE_IN_EFFECT &&
                          has_host(&t->items[i], o->active->hosts[0]));
    return o->active->overridden &&
           !gs_slice_eq(overrides_all_bases(object_version_own(o->active), &a),
                        overrides_all_bases(object_version_own(o->latest), &a));
}

uint64_t
overrides_mark_waiting(struct objects *s, uint64_t now_ms)
{
    GS_VEC(struct object *) ending = { NULL };
    uint64_t first_ms = UINT64_MAX;

    GS_VEC_EACH_POINTER(struct object, o, s) {
        bool may_end = s->overrides.table.count > 0 && may_end_a_split(&s->overrides, o);

        o->awaits_commit = false;
        if (!may_end) {
            o->commit_ms = 0;
            continue;
        }
        if (o->commit_ms == 0)
            o->commit_ms = now_ms + OVERRIDE_COMMIT_MS;
        *GS_VEC_PUSH(&ending) = o;
    }
    GS_VEC_EACH_POINTER(struct object, o, &ending) {
        uint64_t until_ms = 0;

        GS_VEC_EACH_POINTER(const struct object, other, &ending)
            until_ms =
                gs_slice_eq(other->ns, o->ns) ? GS_MAX(until_ms, other->commit_ms) : until_ms;
        o->awaits_commit = now_ms < until_ms;
        first_ms = o->awaits_commit ? GS_MIN(first_ms, until_ms) : first_ms;
    }
    gs_free(ending.items);
    return first_ms;
}

bool
model_awaits_commit(const struct model *m)
{
    return GS_ANY(i, m->objects.count, m->objects.items[i]->awaits_commit);
}
