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

struct gs_slice
overrides_basis(const struct virtual_service *vs, size_t i, struct gs_arena *a)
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

        if (r->destinations.count > 0 &&
            gs_slice_eq(overrides_basis(&o->vs, *at, a), from->basis.text)) {
            overrides_set_weights(r, r->destinations.items[0].to, weights, from->weights.count, a);
            return true;
        }
    }
    return false;
}

void
overrides_apply(struct object *by, struct object *o, struct model_record *r, struct gs_arena *a)
{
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

bool
overrides_original(struct object *o, struct model_record *r, struct gs_arena *a)
{
    const struct object_version *v = o ? o->latest : NULL;

    if (!v || v->deleted)
        return false;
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
    return true;
}
