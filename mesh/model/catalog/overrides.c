/* overrides.c - a WeightOverride changes the weights of the VirtualService with the same name,
 * without editing it. The model then holds the VirtualService as if it had been written that way.
 *
 * An override names a rule by a hash of its destinations and weights, the basis. So it survives
 * other changes of the object, and ends for good when these change. */
#include <inttypes.h>

#include <gossamer/base/alloc.h>

#include "mesh/model/catalog/catalog.h"

static struct vs_rule *
rule_at(struct policy_object *o, size_t i)
{
    return (struct vs_rule *)(uintptr_t)vs_rule_at(&o->vs, i);
}

static struct gs_slice
basis_of(const struct virtual_service *vs, size_t i, struct gs_arena *a)
{
    const struct vs_rule *r = vs_rule_at(vs, i);
    const char *section = vs_rule_section(vs, &i);
    /* Rules with a match often have the same single destination as the general one. */
    uint64_t hash =
        gs_hash(section, strlen(section), r->destinations.count == 1 && r->matches.count > 0);

    for (size_t k = 0; k < r->destinations.count; k++) {
        const struct vs_destination *d = &r->destinations.items[k];

        hash = gs_hash(d->to.host.text.ptr, d->to.host.text.len, hash + d->weight.n);
        hash = gs_hash(d->to.subset.text.ptr, d->to.subset.text.len, hash + d->to.port.number.n);
    }
    return gs_slice_str(gs_arena_printf(a, "h%016" PRIx64, hash));
}

void
overrides_set_weights(struct vs_rule *r, struct vs_target like, const struct split_weight *weights,
                      size_t weight_count, struct gs_arena *a)
{
    struct vs_destination *out =
        gs_arena_zalloc(a, (r->destinations.count + weight_count + 1) * sizeof(*out));
    size_t count = 0;

    for (size_t i = 0; i < r->destinations.count; i++) {
        out[count] = r->destinations.items[i];
        out[count].weight = policy_int(0);
        count += out[count].to.subset.text.len > 0;
    }
    for (const struct split_weight *w = weights; w < weights + weight_count; w++) {
        bool there = false;

        for (size_t k = 0; k < count; k++) {
            if (gs_slice_eq(out[k].to.subset.text, w->subset)) {
                out[k].weight = policy_int(w->weight);
                there = true;
            }
        }
        like.subset = policy_text(gs_arena_copy(a, w->subset));
        if (!there)
            out[count++] = (struct vs_destination){ .to = like, .weight = policy_int(w->weight) };
    }
    GS_ASSERT(count > 0);
    r->destinations.place.given = true;
    r->destinations.items = out;
    r->destinations.count = count;
}

static struct object *
find_named(const struct objects *s, enum policy_kind kind, struct gs_slice ns, struct gs_slice name)
{
    char key[POLICY_KEY_TEXT];

    return objects_find(s, gs_slice_str(policy_key(kind, ns, name, key)));
}

/* ---- applying an override ---- */

static bool
apply_rule(const struct override_rule *from, struct policy_object *o, struct gs_arena *a,
           uint32_t *at)
{
    struct split_weight *weights = gs_arena_alloc(a, from->weights.count * sizeof(*weights));

    for (size_t i = 0; i < from->weights.count; i++)
        weights[i] =
            (struct split_weight){ from->weights.items[i].name, from->weights.items[i].value.n };
    for (*at = 0; rule_at(o, *at); ++*at) {
        struct vs_rule *r = rule_at(o, *at);

        if (r->destinations.count > 0 && gs_slice_eq(basis_of(&o->vs, *at, a), from->basis.text)) {
            overrides_set_weights(r, r->destinations.items[0].to, weights, from->weights.count, a);
            return true;
        }
    }
    return false;
}

void
overrides_apply(const struct objects *s, struct object *o, struct model_record *r,
                struct gs_arena *a)
{
    struct object *by = find_named(s, POLICY_WEIGHT_OVERRIDE, o->ns, o->name);
    const struct policy_object *with =
        by && by->latest && !by->has_ended ? by->latest->object : NULL;
    struct overridden *was = o->overridden, *is = NULL;
    struct policy_object *vs;
    struct gs_buf value;

    gs_buf_init(&value, OBJECT_BYTES_MAX);
    if (with && !r->deleted && policy_decode(r->key, r->value, a, &vs, NULL) == GS_E_OK) {
        is = gs_zalloc(sizeof(*is) + r->value.len);
        for (size_t i = 0; i < with->override.rules.count; i++)
            is->count += apply_rule(&with->override.rules.items[i], vs, a, &is->rules[is->count]);
        if (is->count == 0 || policy_encode(vs, &value) != GS_E_OK) {
            gs_free(is);
            is = NULL;
        }
    }
    if (is) {
        uint64_t hash[2] = { gs_hash(&r->hash, sizeof(r->hash), 0),
                             gs_hash(value.ptr, value.len, 0) };

        is->value = gs_slice(memcpy(is + 1, r->value.ptr, r->value.len), r->value.len);
        is->hash = r->hash;
        r->value = gs_arena_copy(a, gs_buf_slice(&value));
        memcpy(&r->hash, hash, sizeof(r->hash));
    }
    if (with && was && !is)
        by->has_ended = true;
    o->overridden = is;
    gs_free(was);
    gs_buf_fini(&value);
}

struct object *
overrides_target(const struct objects *s, struct object *by, struct model_record *r,
                 struct gs_arena *a)
{
    struct object *o = find_named(s, POLICY_VIRTUAL_SERVICE, by->ns, by->name);
    const struct object_version *v = o ? o->latest : NULL;

    by->has_ended = false;
    if (!v || v->deleted)
        return NULL;
    *r = (struct model_record){ POLICY_VIRTUAL_SERVICE,
                                o->key,
                                gs_arena_copy(a, o->overridden ? o->overridden->value : v->value),
                                false,
                                v->version,
                                v->born_hlc,
                                v->transaction,
                                v->transaction_count,
                                o->overridden ? o->overridden->hash : v->hash,
                                v->refusal ? gs_arena_strdup(a, gs_slice_str(v->refusal)) : NULL };
    gs_free(o->overridden);
    o->overridden = NULL;
    return o;
}

/* ---- making one ---- */

static void
describe_rule(const struct vs_rule *r, struct override_rule *out, struct gs_arena *a)
{
    out->place.given = out->weights.place.given = true;
    out->weights.items = gs_arena_zalloc(a, r->destinations.count * sizeof(*out->weights.items));
    for (size_t i = 0; i < r->destinations.count; i++) {
        const struct vs_destination *d = &r->destinations.items[i];
        size_t at = 0;

        while (at < out->weights.count &&
               !gs_slice_eq(out->weights.items[at].name, d->to.subset.text))
            at++;
        out->weights.items[at] =
            (struct policy_named_int){ d->to.subset.text, { .given = true }, d->weight };
        out->weights.count += at == out->weights.count;
    }
}

struct policy_object *
model_override(const struct model *m, const struct policy_object *wanted, struct gs_arena *a)
{
    const struct object *o = find_named(&m->objects, wanted->kind, wanted->ns, wanted->name);
    struct policy_object *own, *out = gs_arena_zalloc(a, sizeof(*out));
    const struct object_version *v = o->latest && o->latest->object ? o->latest : o->active;
    struct weight_override *w = &out->override;

    GS_ASSERT(policy_decode(o->key, o->overridden ? o->overridden->value : v->value, a, &own,
                            NULL) == GS_E_OK);
    *out = (struct policy_object){ POLICY_WEIGHT_OVERRIDE, wanted->ns, wanted->name };
    w->place.given = w->rules.place.given = true;
    w->rules.items = gs_arena_zalloc(a, OVERRIDE_RULES_MAX * sizeof(*w->rules.items));
    for (size_t i = 0;
         rule_at(own, i) && vs_rule_at(&wanted->vs, i) && w->rules.count < OVERRIDE_RULES_MAX;
         i++) {
        struct gs_slice basis = basis_of(&own->vs, i, a);

        if (gs_slice_eq(basis, basis_of(&wanted->vs, i, a)))
            continue;
        w->rules.items[w->rules.count].basis = policy_text(basis);
        describe_rule(vs_rule_at(&wanted->vs, i), &w->rules.items[w->rules.count++], a);
    }
    return w->rules.count > 0 ? out : NULL;
}
