/* trial.c - compiles rulesets as they would be after a change, without making that change. A trial
 * is a shallow copy of the model that has another list of security objects, so rulesets.c builds
 * its rulesets exactly as it builds the real ones. */
#include <gossamer/base/alloc.h>
#include <gossamer/limits/api.h>

#include "mesh/model/compile/build.h"

struct model_trial {
    struct model copy; /* it owns only objects.security and its index */
    struct gs_arena arena;
    struct gs_map written; /* by key */
    size_t deleted;
};

static struct gs_slice
key_of(enum policy_kind kind, struct gs_slice ns, struct gs_slice name, char out[POLICY_KEY_TEXT])
{
    return gs_slice_str(policy_key(kind, ns, name, out));
}

/* Removes the object from the trial's list, and returns it. Returns NULL if it is not there. */
static const struct object *
take(struct model_trial *t, enum policy_kind kind, struct gs_slice ns, struct gs_slice name)
{
    char text[POLICY_KEY_TEXT];
    struct gs_slice key = key_of(kind, ns, name, text);
    size_t at = GS_VEC_LOWER_BOUND(&t->copy.objects.security, o, gs_slice_cmp((*o)->key, key) < 0);
    const struct object *o =
        at < t->copy.objects.security.count ? t->copy.objects.security.items[at] : NULL;

    if (!o || !gs_slice_eq(o->key, key))
        return NULL;
    GS_VEC_REMOVE(&t->copy.objects.security, at);
    return o;
}

/* A changed object keeps its age, and a new one is the youngest. That decides between
 * PeerAuthentications. */
static void
write_object(struct model_trial *t, const struct policy_object *p)
{
    const struct object *former = objects_named(&t->copy.objects, p->kind, p->ns, p->name);
    const struct object_version *active = former ? former->active : NULL;
    struct object_version *v = gs_arena_zalloc(&t->arena, sizeof(*v));
    struct object *o = gs_arena_zalloc(&t->arena, sizeof(*o));
    char key[POLICY_KEY_TEXT];
    GS_BUF_LOCAL(value, OBJECT_BYTES_MAX);
    size_t at;

    if (policy_encode(p, &value) == GS_E_OK && active && active == former->latest &&
        gs_slice_eq(active->value, gs_buf_slice(&value)))
        return;
    (void)take(t, p->kind, p->ns, p->name);
    v->object = (struct policy_object *)(uintptr_t)p;
    v->born_hlc = active ? active->born_hlc : UINT64_MAX;
    v->content = gs_subject_content(gs_buf_slice(&value));
    o->key = gs_arena_copy(&t->arena, gs_slice_str(policy_key(p->kind, p->ns, p->name, key)));
    o->kind = p->kind;
    o->ns = p->ns;
    o->name = p->name;
    o->root_ns = t->copy.o.root_ns;
    o->latest = o->active = v;
    at = GS_VEC_LOWER_BOUND(&t->copy.objects.security, other,
                            gs_slice_cmp((*other)->key, o->key) < 0);
    *GS_VEC_INSERT(&t->copy.objects.security, at) = o;
    (void)gs_map_put(&t->written, o->key, o);
}

struct model_trial *
model_trial_new(const struct model *m, const struct model_change *c)
{
    struct model_trial *t = gs_zalloc(sizeof(*t));

    t->copy = *m;
    memset(&t->copy.objects.security, 0, sizeof(t->copy.objects.security));
    t->copy.objects.selecting = (struct selection_index){ 0 };
    GS_VEC_EACH_POINTER(struct object, o, &m->objects.security)
        *GS_VEC_PUSH(&t->copy.objects.security) = o;
    gs_arena_init(&t->arena, NULL, 0, 4096);
    for (size_t i = 0; i < c->object_count; i++) {
        if (policy_kind_is_security(c->objects[i]->kind))
            write_object(t, c->objects[i]);
    }
    GS_EACH(const struct model_key, k, c->deletes, c->delete_count)
        t->deleted += policy_kind_is_security(k->kind) && take(t, k->kind, k->ns, k->name);
    if (t->written.count + t->deleted > 0) {
        objects_index_security(&t->copy.objects);
        return t;
    }
    model_trial_free(t);
    return NULL;
}

void
model_trial_free(struct model_trial *t)
{
    if (!t)
        return;
    gs_free(t->copy.objects.security.items);
    gs_free(t->copy.objects.selecting.items);
    gs_map_fini(&t->written);
    gs_arena_fini(&t->arena);
    gs_free(t);
}

const struct authz_ruleset *
model_trial_ruleset(const struct model_trial *t, const struct service *s, const struct endpoint *e,
                    struct gs_arena *a)
{
    return model_ruleset(&t->copy, s, e, a);
}

bool
model_trial_writes(const struct model_trial *t, enum policy_kind kind, struct gs_slice ns,
                   struct gs_slice name)
{
    char text[POLICY_KEY_TEXT];

    return gs_map_find(&t->written, key_of(kind, ns, name, text));
}
