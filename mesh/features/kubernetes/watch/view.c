/* view.c - keeps the objects of each kind sorted by key, and writes and reads them for a file. */
#include "mesh/features/kubernetes/watch/view.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/pulse.h>
#include <gossamer/limits/api.h>

#include "mesh/model/config/json.h"

/* The size of a buffer for a key, or for the start of one: a namespace, a name and two slashes. */
#define KEY_TEXT 400
/* Limits for the JSON text that the view keeps of the objects, so that one namespace cannot use up
 * the memory of all nodes. */
#define OBJECT_TEXT_MAX (TREE_TEXT_MAX / 2)
#define POLICY_TEXT_MAX (4 * OBJECT_BYTES_MAX)
#define NAMESPACE_TEXT_MAX (8u << 20) /* the limit for one kind in one namespace */
#define NAMESPACE_POLICY_MAX (2u << 20)
#define OBJECT_LIMIT(kind) ((kind) < KUBE_POLICY ? OBJECT_TEXT_MAX : POLICY_TEXT_MAX)
#define NAMESPACE_LIMIT(kind) ((kind) < KUBE_POLICY ? NAMESPACE_TEXT_MAX : NAMESPACE_POLICY_MAX)

static size_t
lower_bound(const struct view_range *all, struct gs_slice key)
{
    return GS_VEC_LOWER_BOUND(all, o, gs_slice_cmp((*o)->key, key) < 0);
}

static bool
is_at(const struct view_range *all, size_t at, struct gs_slice key)
{
    return at < all->count && gs_slice_eq(all->items[at]->key, key);
}

struct kube_object *
view_find(const struct view *v, enum kube_kind kind, const char *ns, struct gs_slice name)
{
    const struct view_range *all = &v->kinds[kind];
    char key[KEY_TEXT];
    size_t at;

    (void)snprintf(key, sizeof(key), "%s/%.*s", ns, GS_SLICE_FMT(name));
    at = lower_bound(all, gs_slice_str(key));
    return is_at(all, at, gs_slice_str(key)) ? all->items[at] : NULL;
}

struct view_range
view_within(const struct view *v, enum kube_kind kind, const char *ns, const char *service)
{
    const struct view_range *all = &v->kinds[kind];
    char prefix[KEY_TEXT];
    size_t first;

    (void)snprintf(prefix, sizeof(prefix), "%s/%s%s", ns, service ? service : "",
                   service ? "/" : "");
    first = lower_bound(all, gs_slice_str(prefix));
    prefix[strlen(prefix) - 1]++;
    return (struct view_range){ all->count > 0 ? all->items + first : NULL,
                                lower_bound(all, gs_slice_str(prefix)) - first };
}

static void
remove_at(struct view *v, enum kube_kind kind, size_t at)
{
    struct kube_object *o = v->kinds[kind].items[at];

    gs_pulse_beat();
    GS_VEC_REMOVE(&v->kinds[kind], at);
    v->changed(v, kind, o, NULL);
    kube_object_free(o);
}

/* Removes an older version of the slice that is listed under another Service. The key contains the
 * Service, so a slice that moves gets a new key. */
static void
remove_moved(struct view *v, const struct kube_object *slice)
{
    struct view_range near = view_within(v, KUBE_SLICE, slice->ns, NULL);

    for (size_t i = 0; i < near.count; i++) {
        if (strcmp(near.items[i]->name, slice->name) == 0) {
            remove_at(v, KUBE_SLICE, (size_t)(near.items - v->kinds[KUBE_SLICE].items) + i);
            return;
        }
    }
}

/* Whether o fits into the size limits for its kind and its namespace. An object that does not fit
 * is kept in shortened form, with only its metadata, which can take the namespace over its limit.
 * Even then, a new version that is no larger than the stored one always fits. */
static bool
has_room(const struct view *v, const struct kube_object *o)
{
    struct view_range near = view_within(v, o->kind, o->ns, NULL);
    size_t bytes = o->text.len;

    if (o->kind <= KUBE_NODE)
        return true;
    GS_VEC_EACH_POINTER(const struct kube_object, other, &near) {
        if (strcmp(other->name, o->name) != 0)
            bytes += other->text.len;
        else if (!other->is_too_large && o->text.len <= other->text.len)
            return true;
    }
    return o->text.len <= OBJECT_LIMIT(o->kind) && bytes <= NAMESPACE_LIMIT(o->kind);
}

bool
view_has_room_again(const struct view *v, enum kube_kind kind)
{
    struct view_range near;

    for (size_t at = 0; at < v->kinds[kind].count; at += near.count) {
        size_t bytes = 0;

        near = view_within(v, kind, v->kinds[kind].items[at]->ns, NULL);
        for (size_t i = 0; i < near.count; i++)
            bytes += near.items[i]->text.len;
        GS_VEC_EACH_POINTER(const struct kube_object, o, &near) {
            if (o->wanted_len > 0 && bytes - o->text.len + o->wanted_len <= NAMESPACE_LIMIT(kind))
                return true;
        }
    }
    return false;
}

void
view_put(struct view *v, enum kube_kind kind, const struct tree *t, uint32_t epoch)
{
    struct kube_object *o = kube_object_new(kind, t), *before = NULL;
    struct view_range *all = &v->kinds[kind];
    size_t at, wanted_len = 0;

    gs_pulse_beat();
    if (o && !has_room(v, o)) {
        wanted_len = o->text.len <= OBJECT_LIMIT(kind) ? o->text.len : 0;
        kube_object_free(o);
        o = kube_object_shortened(kind, t);
    }
    if (!o)
        return;
    if (kind == KUBE_SLICE && !is_at(all, lower_bound(all, o->key), o->key))
        remove_moved(v, o);
    at = lower_bound(all, o->key);
    if (is_at(all, at, o->key))
        before = all->items[at];
    else
        (void)GS_VEC_INSERT(all, at);
    if (before && gs_slice_eq(before->text, o->text)) {
        before->epoch = epoch;
        before->wanted_len = wanted_len;
        if (kube_has_status(kind))
            before->status = o->status;
        kube_object_free(o);
        return;
    }
    o->epoch = epoch;
    o->wanted_len = wanted_len;
    all->items[at] = o;
    v->changed(v, kind, before, o);
    kube_object_free(before);
}

void
view_delete(struct view *v, enum kube_kind kind, const struct tree *t)
{
    struct kube_object *o = kube_object_new(kind, t);
    size_t at = o ? lower_bound(&v->kinds[kind], o->key) : 0;

    if (o && is_at(&v->kinds[kind], at, o->key))
        remove_at(v, kind, at);
    kube_object_free(o);
}

void
view_sweep(struct view *v, enum kube_kind kind, uint32_t epoch)
{
    for (size_t i = v->kinds[kind].count; i-- > 0;) {
        if (v->kinds[kind].items[i]->epoch != epoch)
            remove_at(v, kind, i);
    }
}

void
view_fini(struct view *v)
{
    for (struct view_range *all = v->kinds; all < v->kinds + KUBE_KINDS; all++) {
        for (size_t i = 0; i < all->count; i++)
            kube_object_free(all->items[i]);
        gs_free(all->items);
    }
}

void
view_write(const struct view *v, struct state_writer *w)
{
    for (enum kube_kind kind = 0; kind < KUBE_KINDS; kind++) {
        for (size_t i = 0; i < v->kinds[kind].count; i++)
            state_put(w, (uint16_t)(STATE_FRAME_OBJECT + kind), v->kinds[kind].items[i]->text);
    }
}

bool
view_read(struct view *v, const struct state_file *f)
{
    GS_ARENA_LOCAL(arena, 16384);
    bool is_whole = true;

    for (const struct state_frame *at = f->frames; at && at < f->frames + f->count; at++) {
        unsigned kind = (unsigned)at->kind - STATE_FRAME_OBJECT;
        const struct tree *t = tree_from_json(at->bytes, &arena);

        if (t && kind < KUBE_KINDS) /* a later version may have more kinds */
            view_put(v, kind, t, 0);
        is_whole = is_whole && t;
        gs_arena_reset(&arena);
    }
    return is_whole;
}
